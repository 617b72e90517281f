/*
 * See world.h.
 */
#include "sim/cluster/space/world.h"

#include "sim/cluster/simulation.h"
#include "unit/api/fixture.h"

void c9_open(c9_world *w, unsigned machine)
{
    static const char *const seeds[] = {"m0", "m1"}, *const zones[] = {"a", "b", "c"};
    kv_options o = KV_OPTIONS_INIT;
    bool creates = machine == 0 && kv_sim_now(w->sim) == w->begun_ns;

    o.listen = "anything";
    o.policy = creates ? &w->policy : NULL;
    o.start = creates ? KV_CREATE : KV_JOIN;
    o.flags = machine == w->nodes ? KV_CLIENT : 0;
    o.zone = w->zones ? zones[machine % w->zones] : NULL;
    o.seeds = seeds;
    o.seed_count = creates ? 0 : 2;
    o.memory = 4u << 20;
    C9_REQUIRE(w, kv_sim_open(w->sim, machine, &o, &w->db[machine]) == KV_OK, "open: %s",
               kv_error_detail());
}

void c9_close(c9_world *w, unsigned machine)
{
    C9_REQUIRE(w, kv_close(w->db[machine]) == KV_OK, "close: %s", kv_error_detail());
    w->db[machine] = NULL;
}

void c9_begin(c9_world *w, uint64_t seed, unsigned nodes, const kv_policy *policy)
{
    c9_begin_zoned(w, seed, nodes, 0, policy);
}

void c9_begin_zoned(c9_world *w, uint64_t seed, unsigned nodes, unsigned zones,
                    const kv_policy *policy)
{
    *w = (c9_world){.seed = seed, .nodes = nodes, .zones = zones, .policy = *policy};
    kvt_rng_init(&w->rng, seed ^ 0xc9);
    w->sim = kvt_sim_new(seed, C9_MACHINES, 7);
    w->begun_ns = kv_sim_now(w->sim);
    for (unsigned i = 0; i <= nodes; i++) {
        c9_open(w, i);
        kv_sim_run(w->sim, 2 * C9_S);
    }
    C9_REQUIRE(w, c9_stats(w, 0).members_alive == nodes, "no cluster of %u", nodes);
}

void c9_end(c9_world *w)
{
    for (unsigned i = C9_MACHINES; i-- > 0;)
        if (w->db[i])
            c9_close(w, i);
    kv_sim_free(w->sim);
}

kv_statistics c9_stats(const c9_world *w, unsigned machine)
{
    return kvt_stats(w->db[machine]);
}

kv_slice c9_value(c9_world *w, size_t len)
{
    cr_assert_leq(len, sizeof w->value);
    for (size_t i = 0; i < sizeof w->value / sizeof *w->value; i++)
        w->value[i] = kvt_rng_next(&w->rng);
    return (kv_slice){w->value, len};
}
