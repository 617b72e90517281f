/* See operated.h. */
#include "sim/cluster/serializable/operated.h"

#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"

#define PATIENCE_S 120u
#define VALUE_LEN  300u

static const char *const SEEDS[OPERATED_MACHINES] = {"m0", "m1", "m2", "m3", "m4", "m5", "m6"};

void kvt_operated_begin(kvt_operated *w, uint64_t seed)
{
    *w = (kvt_operated){.seed = seed, .policy = KV_POLICY_INIT, .options = KV_OPTIONS_INIT};
    kvt_rng_init(&w->rng, seed);
    w->sim = kvt_sim_new(seed, OPERATED_MACHINES, 7);
    w->policy.mode = KV_SERIALIZABLE;
    w->options.policy = &w->policy;
    w->options.listen = "anything";
    w->options.seeds = SEEDS;
    w->options.seed_count = OPERATED_MACHINES;
}

static int open_with(kvt_operated *w, unsigned machine, const kv_options *o)
{
    static const kvi_lsm_sizes by_budget;

    return kvi_sim_open_sized(w->sim, machine, o, w->real_sizes ? &by_budget : NULL,
                              &w->db[machine]);
}

int kvt_operated_open(kvt_operated *w, unsigned machine, uint32_t flags)
{
    kv_options o = w->options;

    o.flags = flags;
    return open_with(w, machine, &o);
}

void kvt_operated_form(kvt_operated *w, unsigned count)
{
    kv_options first = w->options;

    first.start = KV_CREATE;
    first.seed_count = 0;
    MUST(w, open_with(w, 0, &first));
    for (unsigned i = 1; i < count; i++)
        MUST(w, kvt_operated_open(w, i, 0));
    kvt_operated_settle(w, count, OPERATED_MACHINES);
    kvt_operated_write(w, 0);
    kvt_operated_settle(w, count, OPERATED_MACHINES);
}

void kvt_operated_close(kvt_operated *w, unsigned machine)
{
    MUST(w, kv_close(w->db[machine]));
    w->db[machine] = NULL;
}

void kvt_operated_crash(kvt_operated *w, unsigned machine)
{
    MUST(w, kv_sim_crash(w->sim, machine, KV_SIM_POWER_LOSS));
    w->db[machine] = NULL;
}

void kvt_operated_end(kvt_operated *w)
{
    kvt_sim_end(w->sim, w->db, OPERATED_MACHINES);
}

void kvt_operated_write(kvt_operated *w, unsigned machine)
{
    uint32_t value[VALUE_LEN / sizeof(uint32_t)] = {++w->edition};
    kv_batch *batch;
    kv *space;

    MUST(w, kv_space(w->db[machine], "editions", NULL, &space));
    MUST(w, kv_batch_new(space, &batch));
    for (uint8_t key = 0; key < OPERATED_KEYS; key++) {
        for (size_t i = 1; i < sizeof value / sizeof *value; i++) /* it must not compress */
            value[i] = (uint32_t)kvt_rng_below(&w->rng, UINT32_MAX);
        MUST(w, kv_batch_put(batch, &key, 1, value, sizeof value, NULL));
    }
    MUST(w, kv_batch_commit(batch, NULL, NULL));
    kv_batch_free(batch);
    MUST(w, kv_close(space));
}

int kvt_operated_read(kvt_operated *w, unsigned machine, unsigned *edition)
{
    kv_entry e = KV_ENTRY_INIT;
    unsigned count = 0;
    kv_iter *it = NULL;
    kv *space = NULL;
    int err = kv_space(w->db[machine], "editions", NULL, &space);

    if (!err)
        err = kv_iter_open(space, NULL, &it);
    while (!err && (err = kv_iter_next(it, &e)) == KV_OK) {
        uint32_t found;

        memcpy(&found, e.value.data, sizeof found);
        REQUIRE(w, count++ == 0 || found == *edition, "m%u has the editions %u and %u", machine,
                found, *edition);
        *edition = found;
    }
    REQUIRE(w, err != KV_ENOTFOUND || count == OPERATED_KEYS, "m%u has %u keys", machine, count);
    kv_iter_close(it);
    MUST(w, kv_close(space));
    return err == KV_ENOTFOUND ? KV_OK : err;
}

void kvt_operated_check(kvt_operated *w)
{
    for (unsigned i = 0; i < OPERATED_MACHINES; i++) {
        unsigned edition = 0;

        if (!w->db[i])
            continue;
        MUST(w, kvt_operated_read(w, i, &edition));
        REQUIRE(w, edition == w->edition, "m%u has edition %u, not %u", i, edition, w->edition);
        kvt_operated_write(w, i);
    }
}

kv_statistics kvt_operated_stats(kvt_operated *w, unsigned machine)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    MUST(w, kv_stats(w->db[machine], &stats));
    return stats;
}

uint64_t kvt_operated_id(kvt_operated *w, unsigned machine)
{
    kv_member members[OPERATED_MACHINES];
    size_t count = kvt_members(w->db[machine], members, OPERATED_MACHINES), i = 0;

    while (i < count && strcmp(members[i].address, SEEDS[machine]) != 0)
        i++;
    REQUIRE(w, i < count, "m%u is no member", machine);
    return members[i].node;
}

/* Returns true if the store is ready. Otherwise describes it. */
static bool is_settled(kvt_operated *w, unsigned machine, unsigned members, char *why, size_t size)
{
    const kv_statistics stats = kvt_operated_stats(w, machine);
    kv_ring_status status = KV_RING_STATUS_INIT;
    int err = stats.members ? kv_ring_progress(w->db[machine], NULL, &status) : KV_EUNAVAILABLE;

    (void)snprintf(why, size, "m%u has %u members, waits for %u, and is in stage %u: %s", machine,
                   (unsigned)stats.members, (unsigned)stats.waits_for, status.stage, status.why);
    return !err && stats.waits_for == 0 && stats.members == members &&
           status.stage == KV_RING_SETTLED;
}

void kvt_operated_settle(kvt_operated *w, unsigned members, unsigned writer)
{
    uint64_t until = kv_sim_now(w->sim) + PATIENCE_S * OPERATED_SECOND;
    char why[600];

    for (unsigned i = 0; i < OPERATED_MACHINES; i++)
        while (w->db[i] && !is_settled(w, i, members, why, sizeof why)) {
            REQUIRE(w, kv_sim_now(w->sim) < until, "%s", why);
            if (writer < OPERATED_MACHINES)
                kvt_operated_write(w, writer);
            kv_sim_run(w->sim, kvt_rng_below(&w->rng, OPERATED_SECOND / 4));
        }
}

void kvt_operated_change(kvt_operated *w, unsigned machine, kv_ring_change change)
{
    kv_plan plan = KV_PLAN_INIT;

    change.size = sizeof change;
    plan.changes = &change;
    plan.change_count = 1;
    MUST(w, kv_ring_plan(w->db[machine], &plan, NULL));
    MUST(w, kv_ring_commit(w->db[machine], &plan, NULL));
}
