/*
 * Membership with whole nodes: a member refutes its death although its disk has failed, is full or
 * hangs. Its next session starts below the incarnations that it has announced, and is still taken
 * for the same node. But a copy that starts beside it stops.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/liveness/sick_cluster.h"
#include "sim/sim_fs.h"
#include "support/sim_builder.h"

#define SEEDS      KVT_SCALED(6u)
#define WORTH      2u
#define SICK       2u /* no seed of the other nodes */
#define DEATHS     5u
#define NOTICED_NS (40 * SECOND) /* dead members are probed every 30 s */

enum fault { FAILS, FULL, HANGS, FAULTS };

static const char *const NAMES[FAULTS] = {"disk fails", "disk full", "disk hangs"};

static void set_fault(sick_cluster *w, enum fault fault, bool on)
{
    if (fault == FAILS)
        kv_sim_disk_errors(w->sim, SICK, on ? 1000000 : 0);
    else if (fault == FULL)
        kvi_sim_fs_set_faults(w->sim->machines[SICK].env.fs,
                              &(kvi_sim_fs_faults){.capacity = on, .copies_on_write = true});
    else
        kv_sim_disk_pause(w->sim, SICK, on);
}

static const kvi_cluster *cluster_of(const sick_cluster *w, unsigned machine)
{
    return &w->db[machine]->store->node->cluster;
}

/* Requires that all other members know the sick one's current session, in this state. */
static void expect(const sick_cluster *w, enum kvi_gossip_state state, const char *when)
{
    const kvi_cluster *sick = cluster_of(w, SICK);

    SICK_ASSERT(w, sick->status != KVI_STATUS_DUPLICATE, "%s, the member has stopped", when);
    for (unsigned i = 0; i < w->nodes; i++) {
        kvi_gossip_member m;

        if (i == SICK)
            continue;
        cr_assert(kvi_gossip_find(w->db[i]->store->node->gossip, sick->self, &m));
        SICK_ASSERT(w, m.state == state && m.session_id == sick->session_id,
                    "%s, node %u has state %d for the member, or another session", when, i,
                    (int)m.state);
    }
}

static void die_and_return(sick_cluster *w)
{
    kvt_cut_off(w->sim, SICK, w->nodes + 1);
    kv_sim_run(w->sim, NOTICED_NS);
    expect(w, KVI_GOSSIP_DEAD, "while cut off");
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, NOTICED_NS);
    expect(w, KVI_GOSSIP_ALIVE, "after its return");
}

static enum fault begin(sick_cluster *w, uint64_t seed)
{
    enum fault fault = (enum fault)(seed % FAULTS);

    sick_init(w, seed);
    w->has_visitor = true;
    sick_begin(w);
    sick_note(w, NAMES[fault], SICK, 0);
    set_fault(w, fault, true);
    for (unsigned i = 0; i <= sick_draw(w, DEATHS); i++)
        die_and_return(w);
    return fault;
}

static void restart(uint64_t seed)
{
    sick_cluster w;
    enum fault fault = begin(&w, seed);
    uint64_t node = cluster_of(&w, SICK)->self;

    OK(kv_sim_crash(w.sim, SICK, KV_SIM_POWER_LOSS));
    set_fault(&w, fault, false);
    if (seed / FAULTS % 2)
        OK(kv_sim_move(w.sim, SICK, "elsewhere"));
    kv_sim_run(w.sim, sick_draw(&w, 2) * NOTICED_NS);
    sick_open(&w, SICK);
    kv_sim_run(w.sim, 5 * SECOND);
    cr_assert_eq(cluster_of(&w, SICK)->self, node);
    expect(&w, KVI_GOSSIP_ALIVE, "after its restart");
    for (unsigned key = 0; key < 20; key++)
        sick_submit(&w, key % 2 ? SICK : w.nodes, KV_REQUEST_PUT, key, 10);
    sick_await(&w);
    SICK_ASSERT(&w, w.failed == 0, "a put has failed: %s", w.error);
    sick_end(&w);
}

/* The copy has all that the member has synced, so only gossip can tell. */
static void copy(uint64_t seed)
{
    sick_cluster w;
    enum fault fault = begin(&w, seed);
    unsigned spare = w.nodes + 1;
    kv *db;

    OK(kv_sim_copy_disk(w.sim, SICK, spare));
    OK(kvt_sim_open(w.sim, (kvt_setup){}, spare, &db));
    kv_sim_run(w.sim, NOTICED_NS);
    SICK_ASSERT(&w, db->store->node->cluster.status == KVI_STATUS_DUPLICATE,
                "the copy has status %d", (int)db->store->node->cluster.status);
    expect(&w, KVI_GOSSIP_ALIVE, "beside its copy");
    OK(kv_close(db));
    OK(kv_sim_crash(w.sim, SICK, KV_SIM_POWER_LOSS));
    set_fault(&w, fault, false);
    w.db[SICK] = NULL;
    sick_end(&w);
}

Test(membership_bad_disk, member_refutes_its_death_and_restarts)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(WORTH, SEEDS); seed++)
        restart(seed);
}

Test(membership_bad_disk, copy_of_the_member_stops)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(WORTH, SEEDS); seed++)
        copy(seed);
}
