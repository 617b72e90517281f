/*
 * Registers as objects; see the header for the contract.
 */
#include "cluster/replica/stored/register.h"

#include "system/base/check.h"
#include "system/base/error.h"

static int corrupt(void)
{
    return kvi_error_set(KV_ECORRUPT, "an object of a strong keyspace is not a register");
}

static kvi_paxos_ballot ballot_of(const kvi_dot *dot)
{
    return (kvi_paxos_ballot){dot->counter, dot->actor.session_id};
}

static bool is_same(kvi_paxos_ballot a, kvi_paxos_ballot b)
{
    return kvi_paxos_compare(a, b) == 0;
}

int kvi_register_take(kvi_object *o, kvi_register *out)
{
    const kvi_sibling *version = kvi_register_version(o);
    kvi_register r = {{0, 0}, {0, 0}};
    uint32_t kept = 0;

    if (o->lww || o->count > 1 || (version && version->dot.actor.birth != KVI_REGISTER_WRITE))
        return corrupt();
    for (uint32_t i = 0; i < o->seen.count; i++) {
        const kvi_dot *entry = &o->seen.entries[i];
        kvi_paxos_ballot *ballot;

        if (entry->actor.birth == KVI_REGISTER_WRITE) {
            kept++;
            continue;
        }
        ballot = entry->actor.birth == KVI_REGISTER_ACCEPTED ? &r.accepted : &r.promised;
        if (entry->actor.birth > KVI_REGISTER_PROMISED || ballot->counter != 0)
            return corrupt();
        *ballot = ballot_of(entry);
    }
    if ((kept > 0) != (version != NULL) || (!version && r.accepted.counter != 0))
        return corrupt();
    if (version && r.accepted.counter == 0)
        r.accepted = ballot_of(&version->dot);
    if (version && r.promised.counter == 0)
        r.promised = kvi_register_next(r.accepted);
    for (uint32_t i = 0, to = 0; kept < o->seen.count && to < kept; i++)
        if (o->seen.entries[i].actor.birth == KVI_REGISTER_WRITE)
            o->seen.entries[to++] = o->seen.entries[i];
    o->seen.count = kept;
    *out = r;
    return KV_OK;
}

static int add(kvi_object *o, uint64_t birth, kvi_paxos_ballot ballot)
{
    const kvi_dot entry = {{ballot.node, birth}, ballot.counter};

    return kvi_vv_add_dot(&o->seen, &entry);
}

int kvi_register_put(kvi_object *o, const kvi_register *ballots)
{
    const kvi_sibling *version = kvi_register_version(o);
    int err = KV_OK;

    KVI_ASSERT(ballots->promised.counter != 0);
    KVI_ASSERT((version != NULL) == (ballots->accepted.counter != 0));
    if (version && !is_same(ballots->accepted, ballot_of(&version->dot)))
        err = add(o, KVI_REGISTER_ACCEPTED, ballots->accepted);
    if (!err && (!version || !is_same(ballots->promised, kvi_register_next(ballots->accepted))))
        err = add(o, KVI_REGISTER_PROMISED, ballots->promised);
    return err;
}

/* --- the history ------------------------------------------------------------------------------ */

/* The session ids of the two kinds of history entries that are not writers. The horizon shows how
 * far back the history is complete, and a mark dates the entries before it (register.h). The lower
 * half of a mark's id is a time in seconds. If a real session happens to get such an id, the only
 * effect is that its entry leaves the history at a different time. */
#define HORIZON UINT64_C(0x686f72697a6f6e00)
#define MARK    UINT64_C(0x6d61726b00000000)

/* A register's history is never shortened below this many entries. */
#define SHORTEST (KVI_REGISTER_WHOLE + 1)

/* Returns the index of the oldest entry of the register's history, not counting the entry that
 * marks where the history begins (the horizon). Such an entry must exist. */
static uint32_t find_oldest(const kvi_vv *seen)
{
    uint32_t oldest = seen->entries[0].actor.session_id == HORIZON;

    for (uint32_t i = oldest + 1; i < seen->count; i++)
        if (seen->entries[i].actor.session_id != HORIZON &&
            seen->entries[i].counter < seen->entries[oldest].counter)
            oldest = i;
    return oldest;
}

static int raise_horizon(kvi_object *o, uint64_t counter)
{
    return add(o, KVI_REGISTER_WRITE, (kvi_paxos_ballot){kvi_max_u64(counter, 1), HORIZON});
}

/* Returns true if the counter is the first ballot counter of a tombstone generation. The oldest
 * entry of a register's write history (the horizon) has such a counter only while the history has
 * dropped no entry. */
static bool is_beginning(uint64_t counter)
{
    return counter == kvi_register_first_of(counter >> KVI_REGISTER_GENERATION_BITS);
}

static uint32_t seconds_of(int64_t ms)
{
    return (uint32_t)((uint64_t)ms / 1000);
}

/* Returns true if the times are more than KVI_REGISTER_KEEP_MS apart, in either direction.
 * If only past times counted, history entries stamped by a clock that was far ahead would be kept
 * for ever. */
static bool are_far_apart(uint32_t seconds, uint32_t other)
{
    return kvi_min_u64((uint32_t)(seconds - other), (uint32_t)(other - seconds)) >
           KVI_REGISTER_KEEP_MS / 1000;
}

/* Drops the entries of the register's history that are older than KVI_REGISTER_KEEP_MS. Then adds a
 * mark: an entry that records a time for the remaining entries. `now` is in seconds. `last` is the
 * version before the new one. */
static int shorten(kvi_object *o, const kvi_sibling *last, uint32_t now)
{
    kvi_vv *seen = &o->seen;
    uint64_t old = are_far_apart(seconds_of(last->written_ms), now) ? last->dot.counter : 0;
    /* If the last version is old, so are all entries, and none needs a time mark. */
    bool marked = old > 0;
    int err = KV_OK;

    for (uint32_t i = 0; i < seen->count; i++) {
        uint64_t id = seen->entries[i].actor.session_id;

        if (id >> 32 == MARK >> 32 && are_far_apart((uint32_t)id, now))
            old = kvi_max_u64(old, seen->entries[i].counter);
        else if (id >> 32 == MARK >> 32)
            marked = true;
    }
    if (!marked)
        err = add(o, KVI_REGISTER_WRITE, (kvi_paxos_ballot){last->dot.counter, MARK | now});
    while (!err && seen->count > SHORTEST) {
        uint32_t i = find_oldest(seen);
        uint64_t counter = seen->entries[i].counter;

        if (counter > old && seen->count <= KVI_REGISTER_HISTORY_MAX)
            break;
        seen->count--;
        memmove(&seen->entries[i], &seen->entries[i + 1],
                (seen->count - i) * sizeof *seen->entries);
        err = raise_horizon(o, counter + is_beginning(counter));
    }
    return err;
}

int kvi_register_write(kvi_object *o, const kvi_sibling *s)
{
    const kvi_sibling last = o->count > 0 ? o->siblings[0] : (kvi_sibling){0};
    bool whole = o->seen.count < KVI_REGISTER_WHOLE;
    int err;

    KVI_ASSERT(s->dot.actor.birth == KVI_REGISTER_WRITE);
    KVI_ASSERT(last.dot.counter < s->dot.counter);
    err = kvi_object_put(o, &o->seen, s);
    if (!err && whole && o->seen.count == KVI_REGISTER_WHOLE) {
        uint64_t oldest = o->seen.entries[find_oldest(&o->seen)].counter;

        /* The horizon entry shows how far back the history is complete. Add it with the
         * generation's first counter. If the oldest writer has that very counter, the horizon gets
         * the next one. With equal counters, the writer could be dropped and the horizon kept. The
         * horizon would then wrongly claim that no writer was dropped. */
        if (is_beginning(oldest))
            return raise_horizon(o, oldest + 1);
        return raise_horizon(o, kvi_register_first_of(oldest >> KVI_REGISTER_GENERATION_BITS));
    }
    if (!err && o->seen.count > SHORTEST)
        err = shorten(o, &last, seconds_of(s->written_ms));
    return err;
}

enum kvi_register_found kvi_register_find(const kvi_object *o, uint64_t session_id, uint64_t first,
                                          uint64_t next)
{
    bool whole = o->seen.count < KVI_REGISTER_WHOLE &&
                 next >> KVI_REGISTER_GENERATION_BITS == first >> KVI_REGISTER_GENERATION_BITS;
    const kvi_actor writer = {session_id, KVI_REGISTER_WRITE};
    uint64_t oldest = UINT64_MAX;

    if (kvi_vv_get(&o->seen, &writer) >= first)
        return KVI_REGISTER_INCLUDED;
    for (uint32_t i = 0; i < o->seen.count; i++)
        oldest = kvi_min_u64(oldest, o->seen.entries[i].counter);
    return whole || first > oldest ? KVI_REGISTER_ABSENT : KVI_REGISTER_FORGOTTEN;
}

bool kvi_register_is_uncut(const kvi_object *o)
{
    uint64_t horizon = kvi_vv_get(&o->seen, &(kvi_actor){HORIZON, KVI_REGISTER_WRITE});

    return o->seen.count < KVI_REGISTER_WHOLE || (horizon > 0 && is_beginning(horizon));
}

bool kvi_register_is_before(const kvi_object *o, uint64_t generation)
{
    for (uint32_t i = 0; i < o->seen.count; i++)
        if (o->seen.entries[i].counter + 1 >= kvi_register_first_of(generation))
            return false;
    return true;
}
