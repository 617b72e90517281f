/*
 * The guards of registers; see the header for the contract.
 */
#include "cluster/replica/acceptor/guards.h"

static kvi_guard *guard_of(kvi_guards *g, uint64_t hash, uint64_t now_ns)
{
    if (now_ns >= g->until_ns)
        return NULL;
    for (kvi_guard *slot = g->slots; slot < g->slots + KVI_GUARDS_MAX; slot++)
        if (slot->hash == hash && now_ns < slot->until_ns)
            return slot;
    return NULL;
}

static kvi_guard *unused_guard(kvi_guards *g, uint64_t now_ns)
{
    for (kvi_guard *slot = g->slots; slot < g->slots + KVI_GUARDS_MAX; slot++)
        if (now_ns >= slot->until_ns)
            return slot;
    return NULL;
}

static bool outranks(uint64_t proposer, kvi_guard_wish wish, const kvi_guard *guard)
{
    return wish.hold_ns > 0 &&
           (wish.rank != guard->rank ? wish.rank < guard->rank : proposer < guard->owner);
}

bool kvi_guards_admit(kvi_guards *g, uint64_t hash, uint64_t proposer, kvi_guard_wish wish,
                      uint64_t now_ns)
{
    kvi_guard *guard = guard_of(g, hash, now_ns);

    if (guard && guard->owner != proposer && !outranks(proposer, wish, guard))
        return false;
    if (wish.hold_ns == 0)
        return true;
    guard = guard ? guard : unused_guard(g, now_ns);
    if (guard) {
        *guard = (kvi_guard){hash, proposer, wish.rank,
                             now_ns + kvi_min_u64(wish.hold_ns, KVI_GUARD_MAX_NS)};
        g->until_ns = kvi_max_u64(g->until_ns, guard->until_ns);
    }
    return true;
}

void kvi_guards_end(kvi_guards *g, uint64_t hash, uint64_t proposer, uint64_t now_ns)
{
    kvi_guard *guard = guard_of(g, hash, now_ns);

    if (guard && guard->owner == proposer)
        guard->until_ns = 0;
}
