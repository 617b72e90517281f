/*
 * Epoch-based reclamation with counters; see the header for the contract and the terms.
 *
 * Why it is safe: consider an object X that was unlinked by a seq_cst store, and a reader that
 * found X. In the single total order of seq_cst operations, the reader's increment precedes its
 * load of the pointer, and that load precedes the unlinking store. The poller reads the counters
 * after the unlinking, so it sees the increment until the reader has left. If a counter is zero at
 * any such read, it counts no reader of X, whatever other readers entered and left in between. Once
 * *each* counter has been zero at such a read, no reader holds X. (The poller's load of zero also
 * reads from the release sequence of every decrement, so everything that the reader did happens
 * before the release.)
 *
 * Safety does not depend on which of the two counters of its slot a reader uses. The parity exists
 * only for progress: under a steady stream of readers a single counter would never be seen at zero,
 * so new readers are directed to one counter while the other drains. A reader that is delayed
 * between loading the parity and its increment may increment the draining counter. That costs the
 * poller one more check, and the reader's next section uses the new parity.
 *
 * Phases: the poller stamps incoming objects with the current phase, then checks all counters of
 * the idle parity. If all are zero, it advances to the next phase, which swaps the parities. All of
 * this happens while the poller holds `polling`, so the checks of a step come after the stamping.
 * Two steps after an object was stamped, all counters of both parities have been seen at zero.
 *
 * A thread never waits for `polling`. If another thread holds `polling`, the objects are left to
 * that thread. That thread may be past the point where it would see them, so it asks the epoch's
 * owner for another poll. `polling` stays set while objects are released, so a release function
 * that retires further objects does not recurse.
 */
#include "system/base/epoch.h"

#include <stdatomic.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/thread_id.h"

/* Number of phase changes after which a retired object can be released. */
#define EPOCH_GRACE_STEPS 2

/* The most rounds in one poll. Each further round handles the objects that were retired during the
 * previous round. */
#define EPOCH_POLL_ROUNDS 4

/* Each slot of reader counters has its own cache line, so that readers on different slots do not
 * contend. */
typedef struct epoch_slot {
    alignas(KVI_CACHE_LINE) _Atomic uint32_t inside[2];
} epoch_slot;

struct kvi_epoch {
    epoch_slot slots[KVI_EPOCH_SLOTS];
    /* Index of the counter that new readers use: phase & 1. */
    alignas(KVI_CACHE_LINE) _Atomic uint32_t parity;
    /* A poll has found readers inside the epoch, and no reader has seen this flag yet. */
    _Atomic bool held_up;
    /* Stack of newly retired objects. Any thread pushes; the poller takes all of it at once. */
    alignas(KVI_CACHE_LINE) _Atomic(kvi_retired *) incoming;
    _Atomic size_t unreleased; /* objects whose release function has not returned */
    _Atomic size_t undeferred; /* unreleased objects, not counting those of kvi_epoch_defer() */
    /* A poll gave up because another was running, while `undeferred` was not 0. */
    _Atomic bool missed;
    atomic_flag polling;
    /* Protected by `polling`: */
    uint64_t phase;
    kvi_retired *waiting;       /* retired objects that have an epoch stamp, oldest first */
    kvi_retired **waiting_tail; /* the link at the end of the list */
    const kvi_mem *mem;
    void (*notify)(void *user); /* may be NULL */
    void *user;
};

kvi_epoch *kvi_epoch_new(const kvi_mem *mem)
{
    kvi_epoch *e = kvi_mem_zalloc_aligned(mem, sizeof *e);

    if (!e)
        return NULL;
    for (int i = 0; i < KVI_EPOCH_SLOTS; i++) {
        atomic_init(&e->slots[i].inside[0], 0);
        atomic_init(&e->slots[i].inside[1], 0);
    }
    atomic_init(&e->parity, 0);
    atomic_init(&e->incoming, NULL);
    atomic_init(&e->unreleased, 0);
    atomic_init(&e->undeferred, 0);
    atomic_flag_clear(&e->polling);
    e->waiting_tail = &e->waiting;
    e->mem = mem;
    return e;
}

void kvi_epoch_set_notify(kvi_epoch *e, void (*notify)(void *user), void *user)
{
    e->notify = notify;
    e->user = user;
}

static uint32_t slot_of_this_thread(void)
{
    return (uint32_t)(kvi_mix64(kvi_thread_id()) % KVI_EPOCH_SLOTS);
}

kvi_epoch_section kvi_epoch_enter(kvi_epoch *e)
{
    kvi_epoch_section section = {slot_of_this_thread(), atomic_load(&e->parity)};

    atomic_fetch_add(&e->slots[section.slot].inside[section.parity], 1);
    return section;
}

void kvi_epoch_leave(kvi_epoch *e, kvi_epoch_section section)
{
    uint32_t before = atomic_fetch_sub(&e->slots[section.slot].inside[section.parity], 1);

    KVI_ASSERT(before > 0);
    if (KVI_UNLIKELY(atomic_load(&e->held_up)) && atomic_exchange(&e->held_up, false))
        kvi_epoch_poll_deferred(e);
}

static bool drained(kvi_epoch *e, uint32_t parity)
{
    for (int i = 0; i < KVI_EPOCH_SLOTS; i++)
        if (atomic_load(&e->slots[i].inside[parity]) != 0)
            return false;
    return true;
}

/* Stamps the newly retired objects with the current phase, and appends them to the waiting list. */
static void stamp_incoming(kvi_epoch *e)
{
    kvi_retired *thing = atomic_exchange(&e->incoming, NULL);

    while (thing) {
        kvi_retired *next = thing->next;

        thing->stamp = e->phase;
        thing->next = NULL;
        *e->waiting_tail = thing;
        e->waiting_tail = &thing->next;
        thing = next;
    }
}

static bool is_due(const kvi_epoch *e, const kvi_retired *thing)
{
    return thing && e->phase - thing->stamp >= EPOCH_GRACE_STEPS;
}

/* Removes and returns the retired objects that are due for release: all of them, or only the
 * deferred ones. The objects' epoch stamps increase along the list, so the due objects are at its
 * front. */
static kvi_retired *take_due(kvi_epoch *e, bool all)
{
    kvi_retired **at = &e->waiting;
    kvi_retired *due = NULL, **due_tail = &due;

    while (is_due(e, *at)) {
        kvi_retired *thing = *at;

        if (!all && !thing->deferred) {
            at = &thing->next;
            continue;
        }
        *at = thing->next;
        thing->next = NULL;
        *due_tail = thing;
        due_tail = &thing->next;
    }
    if (!*at)
        e->waiting_tail = at;
    return due;
}

static void release_all(kvi_epoch *e, kvi_retired *thing)
{
    while (thing) {
        kvi_retired *next = thing->next;

        if (!thing->deferred)
            atomic_fetch_sub(&e->undeferred, 1);
        thing->release(thing);
        atomic_fetch_sub(&e->unreleased, 1);
        thing = next;
    }
}

/* Returns whether all counters of this parity are zero. If a reader is still inside the epoch, that
 * reader will see `held_up`, because it checks the flag after it has left, and this function checks
 * the counters again after setting the flag. */
static bool drained_or_will_notify(kvi_epoch *e, uint32_t parity)
{
    if (drained(e, parity))
        return true;
    atomic_store(&e->held_up, true);
    return drained(e, parity);
}

/* Runs one round of a poll: advances the phase if it can, and releases the objects that are due.
 * The caller holds `polling`. Returns whether any object was released. */
static bool poll_round(kvi_epoch *e, bool all)
{
    kvi_retired *due;

    stamp_incoming(e);
    for (int step = 0; step < EPOCH_GRACE_STEPS; step++) {
        if (!e->waiting || !drained_or_will_notify(e, (e->phase + 1) & 1))
            break;
        e->phase++;
        atomic_store(&e->parity, (uint32_t)(e->phase & 1));
    }
    due = take_due(e, all);
    release_all(e, due);
    return due != NULL;
}

/* Tries to take the lock flag `polling`. If another thread holds it and `undeferred` is not 0, sets
 * `missed` and tries once more. The holder checks `missed` after it has cleared `polling`, so it
 * notices a poll that has given up. */
static bool begin_poll(kvi_epoch *e)
{
    if (!atomic_flag_test_and_set(&e->polling))
        return true;
    if (atomic_load(&e->undeferred) == 0)
        return false;
    atomic_store(&e->missed, true);
    return !atomic_flag_test_and_set(&e->polling);
}

static void poll(kvi_epoch *e, bool all)
{
    bool left;

    if (atomic_load(&e->unreleased) == 0 || !begin_poll(e))
        return;
    for (int round = 0; round < EPOCH_POLL_ROUNDS; round++)
        if (!poll_round(e, all))
            break;
    left = is_due(e, e->waiting);
    atomic_flag_clear(&e->polling);
    left |= atomic_load(&e->missed) && atomic_exchange(&e->missed, false);
    if (left && e->notify && atomic_load(&e->undeferred) != 0)
        e->notify(e->user);
}

bool kvi_epoch_poll(kvi_epoch *e)
{
    poll(e, true);
    return atomic_load(&e->unreleased) != 0;
}

void kvi_epoch_poll_deferred(kvi_epoch *e)
{
    poll(e, false);
}

static void push(kvi_epoch *e, kvi_retired *thing, void (*release)(kvi_retired *self))
{
    KVI_ASSERT(release);
    thing->release = release;
    atomic_fetch_add(&e->unreleased, 1);
    thing->next = atomic_load(&e->incoming);
    while (!atomic_compare_exchange_weak(&e->incoming, &thing->next, thing))
        ;
}

void kvi_epoch_defer(kvi_epoch *e, kvi_retired *thing, void (*release)(kvi_retired *self))
{
    thing->deferred = true;
    push(e, thing, release);
}

void kvi_epoch_retire(kvi_epoch *e, kvi_retired *thing, void (*release)(kvi_retired *self))
{
    thing->deferred = false;
    atomic_fetch_add(&e->undeferred, 1);
    push(e, thing, release);
    (void)kvi_epoch_poll(e);
}

void kvi_epoch_free(kvi_epoch *e)
{
    if (!e)
        return;
    KVI_ASSERT(drained(e, 0) && drained(e, 1));
    while (kvi_epoch_poll(e))
        ;
    kvi_mem_free_aligned(e->mem, e);
}
