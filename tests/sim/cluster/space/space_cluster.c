/*
 * See space_cluster.h.
 */
#include "sim/cluster/space/space_cluster.h"

#include "support/sim_builder.h"
#include "unit/api/fixture.h"

void space_open(space_cluster *w, unsigned machine)
{
    static const char *const ZONES[] = {"a", "b", "c"};
    const kvt_setup setup = {.seeds = 2,
                             .joins = kv_sim_now(w->sim) != w->begun_ns,
                             .policy = &w->policy,
                             .options = {.flags = machine == w->nodes ? KV_CLIENT : 0,
                                         .zone = w->zones ? ZONES[machine % w->zones] : NULL,
                                         .memory = 4u << 20}};

    SPACE_REQUIRE(w, kvt_sim_open(w->sim, setup, machine, &w->db[machine]) == KV_OK, "open: %s",
                  kv_error_detail());
}

void space_close(space_cluster *w, unsigned machine)
{
    SPACE_REQUIRE(w, kv_close(w->db[machine]) == KV_OK, "close: %s", kv_error_detail());
    w->db[machine] = NULL;
}

void space_begin(space_cluster *w, uint64_t seed, unsigned nodes, const kv_policy *policy)
{
    space_begin_zoned(w, seed, nodes, 0, policy);
}

void space_begin_zoned(space_cluster *w, uint64_t seed, unsigned nodes, unsigned zones,
                       const kv_policy *policy)
{
    *w = (space_cluster){.seed = seed, .nodes = nodes, .zones = zones, .policy = *policy};
    kvt_rng_init(&w->rng, seed ^ 0xc9);
    w->sim = kvt_sim_new(seed, SPACE_MACHINES, 7);
    w->begun_ns = kv_sim_now(w->sim);
    for (unsigned i = 0; i <= nodes; i++) {
        space_open(w, i);
        kv_sim_run(w->sim, 2 * SPACE_S);
    }
    SPACE_REQUIRE(w, space_stats(w, 0).members_alive == nodes, "no cluster of %u", nodes);
}

void space_end(space_cluster *w)
{
    for (unsigned i = SPACE_MACHINES; i-- > 0;)
        if (w->db[i])
            space_close(w, i);
    kv_sim_free(w->sim);
}

kv_statistics space_stats(const space_cluster *w, unsigned machine)
{
    return kvt_stats(w->db[machine]);
}

kv_slice space_value(space_cluster *w, size_t len)
{
    cr_assert_leq(len, sizeof w->value);
    for (size_t i = 0; i < sizeof w->value / sizeof *w->value; i++)
        w->value[i] = kvt_rng_next(&w->rng);
    return (kv_slice){w->value, len};
}
