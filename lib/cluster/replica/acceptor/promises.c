/*
 * Promises in memory; see the header for the contract.
 */
#include "cluster/replica/acceptor/promises.h"

#include "cluster/replica/acceptor/ballot_floor.h"

void kvi_promises_init(kvi_promises *p, const kvi_mem *mem, kvi_cluster *cluster)
{
    *p = (kvi_promises){.mem = mem, .cluster = cluster};
    kvi_map_init(&p->ballots, mem);
}

void kvi_promises_deinit(kvi_promises *p)
{
    for (uint32_t i = 0; i < kvi_map_count(&p->ballots); i++)
        kvi_mem_free(p->mem, kvi_map_at(&p->ballots, i)->value);
    kvi_map_deinit(&p->ballots);
}

kvi_paxos_ballot kvi_promises_find(const kvi_promises *p, uint64_t hash)
{
    const kvi_paxos_ballot *ballot = kvi_map_find(&p->ballots, hash);

    return ballot ? *ballot : (kvi_paxos_ballot){0, 0};
}

static void clear(kvi_promises *p)
{
    if (p->cluster->now_ns < p->clear_ns)
        return;
    p->clear_ns = p->cluster->now_ns + KVI_PROMISES_CLEAR_NS;
    kvi_ballot_floor_raise(p->cluster, p->floor);
    p->plan_epoch = 0;
    kvi_promises_deinit(p);
}

static kvi_paxos_ballot *add(kvi_promises *p, uint64_t hash)
{
    kvi_paxos_ballot *entry;

    if (kvi_map_count(&p->ballots) == KVI_PROMISES_MAX) {
        clear(p);
        return NULL;
    }
    entry = kvi_mem_alloc(p->mem, sizeof *entry);
    if (entry && kvi_map_insert(&p->ballots, hash, entry) == KV_OK)
        return entry;
    kvi_mem_free(p->mem, entry);
    return NULL;
}

bool kvi_promises_keep(kvi_promises *p, uint64_t hash, kvi_paxos_ballot ballot, uint64_t generation)
{
    uint64_t first = kvi_register_first_of(generation);
    kvi_paxos_ballot *entry;

    if (ballot.counter < first || !kvi_ballot_floor_covers(p->cluster, generation, ballot.counter))
        return false;
    entry = kvi_map_find(&p->ballots, hash);
    if (!entry)
        entry = add(p, hash);
    if (!entry)
        return false;
    *entry = ballot;
    p->floor = (uint32_t)kvi_max_u64(p->floor, ballot.counter - first + 1);
    return true;
}

void kvi_promises_drop(kvi_promises *p, uint64_t hash, kvi_paxos_ballot stored)
{
    if (kvi_paxos_compare(kvi_promises_find(p, hash), stored) <= 0)
        kvi_mem_free(p->mem, kvi_map_remove(&p->ballots, hash));
}

void kvi_promises_inherit(kvi_promises *p, uint64_t plan_epoch)
{
    p->plan_epoch = plan_epoch;
    p->plan_floor = p->cluster->ballots.own;
    kvi_ballot_floor_inherit(p->cluster);
}
