/*
 * Preconditions detect whether another write touched a key between the read and the write of a
 * conditional write. This is optimistic concurrency control (Kung, Robinson, "On Optimistic Methods
 * for Concurrency Control", 1981), with hash slots as read sets.
 *
 * Each key hashes to one of PRECONDITION_SLOTS slots. A slot holds the last sequence reserved for
 * any of its keys. A precondition is that sequence, taken before the key is read, at a moment when
 * all writes up to that sequence are readable. The write succeeds if the slot is unchanged when the
 * write is reserved. Keys that share a slot only cause retries.
 *
 * 1. The slots are allocated by the first conditional write. Until then, each write pays only one
 *    memory load, to see that they do not exist.
 * 2. A deleted range writes to every key in it, and so changes all slots.
 * 3. If a full disk fails writes, their sequence numbers are released. Slots that hold a released
 *    number are lowered to the newest remaining one. At worst a writer retries needlessly.
 * 4. The slots are created under `write_lock`, each with the newest reserved sequence, which covers
 *    everything reserved before.
 */
#include "engine/lsm/read/read_set.h"
#include "engine/lsm/write/write_impl.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define PRECONDITION_SLOTS 4096u /* a power of two */

struct kvi_lsm_preconditions {
    _Atomic uint64_t last[PRECONDITION_SLOTS];
};

static uint32_t slot_of(const kvi_lsm *l, kvi_slice key)
{
    return (uint32_t)(kvi_hash64(key.data, key.len, l->sst.filter_seed) & (PRECONDITION_SLOTS - 1));
}

static int preconditions_make(kvi_lsm *l)
{
    struct kvi_lsm_preconditions *g = kvi_mem_alloc(l->mem, sizeof *g);

    if (!g)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for conditional writes");
    kvi_os_mutex_lock(&l->write_lock);
    if (!atomic_load(&l->preconditions)) {
        for (uint32_t i = 0; i < PRECONDITION_SLOTS; i++)
            atomic_init(&g->last[i], l->next_seq - 1);
        atomic_store(&l->preconditions, g);
        g = NULL;
    }
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_mem_free(l->mem, g);
    return KV_OK;
}

int kvi_lsm_precondition_take(kvi_lsm *l, kvi_slice key, kvi_lsm_precondition *out)
{
    struct kvi_lsm_preconditions *g = atomic_load(&l->preconditions);
    uint32_t slot = slot_of(l, key);

    if (!g) {
        int r = preconditions_make(l);

        if (r < 0)
            return r;
        g = atomic_load(&l->preconditions);
    }
    out->slot = slot;
    out->expires_ms = 0;
    out->seen = atomic_load(&g->last[slot]);
    if (out->seen > atomic_load(&l->published)) {
        /* A write whose log append has failed fatally is never published, so the caller must not
         * wait for it. */
        int r = kvi_lsm_check_broken(l);

        return r < 0 ? r : KVI_AGAIN;
    }
    return KV_OK;
}

bool kvi_lsm_precondition_holds(kvi_lsm *l, const kvi_lsm_write *w)
{
    struct kvi_lsm_preconditions *g = atomic_load(&l->preconditions);

    if (!w->conditional)
        return true;
    if (w->precondition.slot == KVI_LSM_PRECONDITION_READS)
        return kvi_lsm_read_set_holds(w->precondition.reads);
    KVI_ASSERT(g && w->precondition.slot < PRECONDITION_SLOTS);
    if (w->precondition.expires_ms != 0 && w->precondition.expires_ms <= kvi_lsm_now_ms(l))
        return false;
    return atomic_load(&g->last[w->precondition.slot]) == w->precondition.seen;
}

void kvi_lsm_precondition_note(kvi_lsm *l, const kvi_lsm_write *w)
{
    struct kvi_lsm_preconditions *g = atomic_load_explicit(&l->preconditions, memory_order_relaxed);

    if (KVI_LIKELY(!g))
        return;
    for (uint32_t i = 0; i < w->count; i++) {
        if (KVI_UNLIKELY(w->ops[i].kind == KVI_KIND_DELETE_RANGE)) {
            /* These stores need no full memory fence. If a writer bases its precondition on a stale
             * value of a slot, its later check under `write_lock` fails. */
            for (uint32_t slot = 0; slot < PRECONDITION_SLOTS; slot++)
                atomic_store_explicit(&g->last[slot], w->last_seq, memory_order_release);
            return; /* every slot is updated, so the other ops do not matter */
        }
        atomic_store(&g->last[slot_of(l, w->ops[i].key)], w->last_seq);
    }
}

void kvi_lsm_preconditions_lower(kvi_lsm *l, uint64_t last)
{
    struct kvi_lsm_preconditions *g = atomic_load(&l->preconditions);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    for (uint32_t i = 0; g && i < PRECONDITION_SLOTS; i++)
        if (atomic_load(&g->last[i]) > last)
            atomic_store(&g->last[i], last);
}

void kvi_lsm_preconditions_free(kvi_lsm *l)
{
    kvi_mem_free(l->mem, atomic_load(&l->preconditions));
    atomic_store(&l->preconditions, NULL);
}
