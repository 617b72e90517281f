/*
 * The minimum coverage of the swarm; see the header for the contract.
 */
#include "sim/cluster/swarm/coverage.h"

#include <stdio.h>

#include "sim/cluster/swarm/ranges.h"

#include "system/base/check.h"

typedef struct count_minimum {
    const char *name; /* of the things that are counted */
    uint64_t least;
    unsigned percent;
    bool (*applies)(const swarm_plan *p); /* NULL: to all seeds */
} count_minimum;

static bool has_siblings(const swarm_plan *p)
{
    return !p->lww;
}

static bool sweeps_on_one_ring(const swarm_plan *p)
{
    return p->sweeps && !p->changes; /* there is no collection during a plan */
}

static bool resets_disks(const swarm_plan *p)
{
    return p->backups && p->durability != KV_MEMORY;
}

static bool has_no_logs(const swarm_plan *p)
{
    return p->durability == KV_MEMORY;
}

/* Stores with large values have memtables for which the swarm has too few keys. */
static bool moves_with_logs(const swarm_plan *p)
{
    return p->changes && !p->large && p->durability != KV_MEMORY;
}

static bool has_copies(const swarm_plan *p)
{
    return p->copies;
}

static bool has_calls(const swarm_plan *p)
{
    return p->calls;
}

static bool moves_registers(const swarm_plan *p)
{
    /* Runs with operating problems have no clients of the strong keyspace. */
    return p->changes && !p->days && !p->backups && !p->copies;
}

static bool has_policies(const swarm_plan *p)
{
    return p->policies;
}

static const count_minimum MINIMUMS[SWARM_COUNTS] = {
    [SWARM_COUNT_RECEIPTS] = {"receipts held against the replicas", 30, 90, NULL},
    [SWARM_COUNT_GETS] = {"answers of gets", 50, 90, NULL},
    [SWARM_COUNT_OVERLAPS] = {"writes that a later get must have seen", 20, 85, has_siblings},
    [SWARM_COUNT_FINAL_WRITES] = {"acknowledged writes sought in the final state", 25, 85, NULL},
    [SWARM_COUNT_SPREAD_KEYS] = {"keys with equal primaries before any read", 17, 90,
                                 swarm_plan_keeps_machines},
    [SWARM_COUNT_COLLECTED_IN_FAULTS] = {"keys collected while faults went on", 3, 75,
                                         sweeps_on_one_ring},
    [SWARM_COUNT_COLLECTED_AT_END] = {"keys collected at the end", 8, 90, NULL},
    [SWARM_COUNT_GETS_OF_COLLECTED] = {"gets of collected keys", 10, 75, sweeps_on_one_ring},
    [SWARM_COUNT_BACKUPS] = {"backups and snapshots of disks", 1, 95, resets_disks},
    [SWARM_COUNT_RESETS] = {"nodes that were reset to one", 1, 75, resets_disks},
    [SWARM_COUNT_RESETS_NOTICED] = {"nodes that stopped after that", 1, 75, resets_disks},
    [SWARM_COUNT_INSPECTIONS] = {"inspections of a backup", 1, 40, resets_disks},
    [SWARM_COUNT_COLLECTED_SINCE_BACKUP] = {"tombstones removed since a backup", 1, 25,
                                            resets_disks},
    [SWARM_COUNT_CRASHES_WITHOUT_LOG] = {"crashes of nodes without a log", 1, 75, has_no_logs},
    [SWARM_COUNT_INGESTED] = {"objects that went straight into tables", 1, 30, moves_with_logs},
    [SWARM_COUNT_DRILLS] = {"restore drills", 1, 95, has_copies},
    [SWARM_COUNT_DRILL_PUTS] = {"puts that a drill has acknowledged", 10, 80, has_copies},
    [SWARM_COUNT_CLONES] = {"clones", 1, 95, has_copies},
    [SWARM_COUNT_CLONED_DELETES] = {"deleted keys sought after a clone", 5, 70, has_copies},
    [SWARM_COUNT_RESTORES] = {"restores of the whole cluster", 1, 95, has_copies},
    [SWARM_COUNT_LOST_CONTEXTS] = {"writes with the context of a lost one", 1, 95, has_copies},
    [SWARM_COUNT_LOST_SPACES] = {"writes to a lost keyspace", 1, 30, has_copies},
    [SWARM_COUNT_REGISTERS_COPIED] = {"strong keys that have moved as copies", 1, 80,
                                      moves_registers},
    [SWARM_COUNT_REGISTERS_DECIDED] = {"strong keys that have moved by a round", 1, 50,
                                       moves_registers},
    [SWARM_COUNT_CALLS] = {"calls on other nodes that have succeeded", 3, 70, has_calls},
    [SWARM_COUNT_CHECKPOINTS] = {"checkpoints of such calls after a power loss", 1, 50, has_calls},
    [SWARM_COUNT_SUMS] = {"sums of additions", 15, 75, NULL},
    [SWARM_COUNT_RANGE_GONE] = {"keys that a range delete has deleted", 2, 60,
                                swarm_plan_deletes_ranges},
    [SWARM_COUNT_RANGE_KEPT] = {"keys that range deletes must keep", 5, 60,
                                swarm_plan_deletes_ranges},
    [SWARM_COUNT_TOUCHES] = {"touches that have succeeded", 3, 60, NULL},
    [SWARM_COUNT_EVENTS] = {"events of watches", 8, 70, NULL},
    [SWARM_COUNT_EQUAL_COPIES] = {"copies of watches held against gets", 8, 85, NULL},
    [SWARM_COUNT_PARTIAL_COPIES] = {"copies of which only some keys can be read", 1, 5, NULL},
    [SWARM_COUNT_MORE_REPLICAS] = {"keyspaces whose n has risen", 1, 30, has_policies},
    [SWARM_COUNT_FEWER_REPLICAS] = {"keyspaces whose n has fallen", 1, 30, has_policies},
    [SWARM_COUNT_OTHER_QUORUMS] = {"changes of r or w alone", 1, 15, has_policies},
    [SWARM_COUNT_POLICY_ABORTS] = {"aborted changes of a policy", 1, 15, has_policies},
    [SWARM_COUNT_POLICY_OVERLAPS] = {"writes that a get with another policy must have seen", 10, 35,
                                     has_policies},
};

bool swarm_is_below_minimum(uint64_t reached, uint64_t seeds, unsigned percent)
{
    double odds = percent / (100.0 - percent), few = 1, more = 0, weight = 1;

    KVI_ASSERT(percent < 100 && reached <= seeds);
    if (reached * 100 >= seeds * percent)
        return false;
    /* Adds up both tails of the binomial distribution, in units of its term for `reached`. */
    for (uint64_t k = reached; k > 0; k--) {
        weight *= (double)k / (double)(seeds - k + 1) / odds;
        few += weight;
    }
    weight = 1;
    for (uint64_t k = reached; k < seeds && more <= few * SWARM_COVERAGE_ODDS; k++) {
        weight *= (double)(seeds - k) / (double)(k + 1) * odds;
        more += weight;
    }
    return more > few * SWARM_COVERAGE_ODDS;
}

void swarm_tally_add(swarm_tally *t, const swarm_plan *plan, const uint64_t judged[SWARM_COUNTS])
{
    for (unsigned i = 0; i < SWARM_COUNTS; i++) {
        const count_minimum *f = &MINIMUMS[i];

        KVI_ASSERT(f->name && f->least > 0 && f->percent > 0);
        t->sum[i] += judged[i];
        if (f->applies && !f->applies(plan))
            continue;
        t->seeds[i]++;
        t->reached[i] += judged[i] >= f->least;
    }
}

unsigned swarm_tally_report(const swarm_tally *t)
{
    unsigned below = 0;

    for (unsigned i = 0; i < SWARM_COUNTS; i++) {
        const count_minimum *f = &MINIMUMS[i];
        bool low = swarm_is_below_minimum(t->reached[i], t->seeds[i], f->percent);

        if (t->sum[i] > 0 || t->seeds[i] > 0)
            fprintf(stderr,
                    "swarm: %s %llu %s; %llu or more in %llu of %llu seeds, minimum %u %%\n",
                    low ? "BELOW THE MINIMUM:" : "judged", (unsigned long long)t->sum[i], f->name,
                    (unsigned long long)f->least, (unsigned long long)t->reached[i],
                    (unsigned long long)t->seeds[i], f->percent);
        below += low;
    }
    return below;
}
