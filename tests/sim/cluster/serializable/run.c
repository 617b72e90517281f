/*
 * See run.h. Clients work in bursts, most of which begin just before a fault. So faults meet
 * commits in flight, and a seed needs few operations.
 */
#include "sim/cluster/serializable/run.h"

#include <string.h>

#include "api/serial/serve.h"
#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/serializable/clients.h"
#include "sim/cluster/serializable/guests.h"
#include "sim/cluster/serializable/restores.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/swarm/changes.h"
#include "sim/cluster/swarm/nemesis.h"
#include "support/secrecy.h"
#include "system/base/check.h"

#define MACHINES_MAX   6u
#define FAULTY_NS      (40 * SWARM_S)
#define OPERATIONS_MAX 2500u
#define BURST_MAX      12u             /* operations of a client */
#define BURST_NS       (20 * SWARM_MS) /* about how long it takes without faults */
#define BURST_PAUSE_NS (2 * SWARM_S)
#define BUSY_STEP_NS   (SWARM_MS / 2)
#define IDLE_STEP_NS   (10 * SWARM_MS)
#define CALM_STEP_NS   (100 * SWARM_MS)
#define TIMEOUT_MS     500u /* nothing else begins during a call that takes no timeout of its own */
#define REOPEN_NS      (3 * SWARM_S)   /* the longest pause in attempts to open a keyspace */
#define RESTORE_NS     (8 * SWARM_S)   /* the longest pause between backups and restores */
#define SETTLE_NS      (240 * SWARM_S) /* as in the safety swarm */
#define REQUESTS_NS    (30 * SWARM_S)
#define SERVES_NS      (30 * SWARM_S)
#define IN_FLIGHT_NS   (3 * SWARM_S) /* longer than the network delays a message */

typedef struct run {
    swarm_plan plan;
    bool calm, restores, like_tcp;
    swarm_cluster cluster;
    swarm_nemesis nemesis;
    swarm_changes changes;
    unsigned guest_count;
    serial_clients clients;
    serial_guests guests;
    serial_backup backup;
    kvt_rng rng;
    uint64_t change_at, restore_at, burst_at, reopen_at, busy_until;
    serial_totals *totals;
} run;

/* --- the plan --------------------------------------------------------------------------------- */

static void remove_faults(swarm_plan *p)
{
    p->cuts = p->crashes = p->pauses = p->clocks = p->weather = p->disks = p->fills = false;
    p->rot = p->changes = false;
    p->network = (kv_sim_network)KV_SIM_NETWORK_INIT;
    p->links = (kvi_sim_link_shape){};
    p->slow_disks = 0;
}

/* Disks lose data only where a majority of the voters remains, and for one cause in each run. */
static void draw_plan(run *r, uint64_t seed)
{
    static const unsigned VOTERS[] = {1, 2, 3, 3, 3, 3, 3, 5},
                          MACHINES[] = {1, 2, 3, 3, 3, 4, 4, 5, MACHINES_MAX};
    swarm_plan *p = &r->plan;
    bool redundant;

    kvt_rng_init(&r->rng, seed ^ UINT64_C(0x53657269616c));
    swarm_plan_draw(p, seed);
    swarm_plan_mode(p, SWARM_PLAIN);
    p->serializable = true;
    p->lww = p->calls = p->watches = p->sweeps = p->splits = false;
    p->days = 0;
    p->ring_bits = 7;
    p->machines = MACHINES[kvt_rng_below(&r->rng, sizeof MACHINES / sizeof *MACHINES)];
    p->n = VOTERS[kvt_rng_below(&r->rng, sizeof VOTERS / sizeof *VOTERS)];
    p->n = p->n < p->machines ? p->n : p->machines; /* a cluster forms only with n nodes */
    redundant = p->n >= 3;
    r->like_tcp = swarm_chance(&r->rng, 50);
    r->calm = swarm_chance(&r->rng, 8);
    r->restores = !r->calm && redundant && swarm_chance(&r->rng, 30);
    p->changes = r->restores || (p->machines >= 3 && swarm_chance(&r->rng, 40));
    p->single = !redundant;
    p->rot = p->rot && redundant && !r->restores;
    p->unreadable = p->unreadable && redundant && !r->restores && swarm_chance(&r->rng, 50);
    p->timeout_ms = r->calm ? 0 : TIMEOUT_MS;
    r->guest_count = (unsigned)kvt_env_u64("GUESTS", swarm_between(&r->rng, 0, SWARM_GUESTS));
    KVI_ASSERT(r->guest_count <= SWARM_GUESTS);
    if (r->calm)
        remove_faults(p);
}

static void print_plan(const run *r)
{
    const swarm_plan *p = &r->plan;
    const struct {
        bool is_set;
        const char *name;
    } FEATURES[] = {
        {r->calm, "calm"},
        {r->like_tcp, "resets"},
        {swarm_plan_tiny(p), "tiny"},
        {p->durability == KV_OS, "KV_OS"},
        {p->cuts, "cuts"},
        {p->crashes, "crashes"},
        {p->pauses, "pauses"},
        {p->clocks, "clocks"},
        {p->weather, "storms"},
        {p->disks, "failing disks"},
        {p->unreadable, "failing reads"},
        {p->rot, "flipped bits"},
        {p->fills, "full disks"},
        {p->slow_disks != 0, "slow disks"},
        {p->links.far_ns > 0, "far"},
        {p->links.rate > 0, "narrow"},
        {p->changes, "changes"},
        {r->restores, "restores"},
        {r->clients.has_watches, "watches"},
        {r->clients.soon_percent > 0, "short lives"},
    };

    fprintf(stderr, "serializable_swarm: SEED=%llu: %u machines, n %u, %u clients, %u guests",
            (unsigned long long)p->seed, p->machines, p->n, r->clients.count, r->guest_count);
    for (size_t i = 0; i < sizeof FEATURES / sizeof *FEATURES; i++)
        if (FEATURES[i].is_set)
            fprintf(stderr, ", %s", FEATURES[i].name);
    fprintf(stderr, "\n");
}

/* --- time ------------------------------------------------------------------------------------- */

static uint64_t now_of(const run *r)
{
    return kv_sim_now(r->cluster.sim);
}

/** Returns whether the run goes on. `worked` is the result of a step of the cluster. */
static bool goes_on(run *r, bool worked)
{
    if (!worked)
        serial_clients_report(&r->clients, "%s", r->cluster.why);
    return !r->clients.violation[0];
}

static bool change_ring(run *r)
{
    uint64_t pause;

    if (!r->plan.changes || now_of(r) < r->change_at)
        return true;
    pause = swarm_changes_step(&r->changes);
    r->change_at = now_of(r) + pause;
    return pause != UINT64_MAX;
}

/* That needs a majority. Until it succeeds, the clients of a node use only the first keyspace. */
static void open_second_space(run *r, unsigned machine)
{
    swarm_machine *m = serial_host(&r->clients, machine);

    if (m->db && !m->strong && !m->paused &&
        kv_space(m->db, SWARM_STRONG, NULL, &m->strong) != KV_OK)
        r->reopen_at = now_of(r) + swarm_between(&r->rng, 0, REOPEN_NS);
}

static void begin_burst(run *r)
{
    serial_clients_allow(&r->clients, (unsigned)swarm_between(&r->rng, 1, BURST_MAX));
    r->burst_at = now_of(r) + swarm_between(&r->rng, BURST_NS, BURST_PAUSE_NS);
}

/** Lets the clients and the machines run for a moment, which is short while calls are made. Returns
 *  whether a client has more to do. */
static bool step(run *r)
{
    uint64_t clock = r->clients.clock;
    bool busy;

    if (now_of(r) >= r->reopen_at && swarm_chance(&r->rng, 5))
        open_second_space(r, (unsigned)kvt_rng_below(&r->rng, r->clients.hosts));
    busy = serial_clients_step(&r->clients);
    if (clock != r->clients.clock)
        r->busy_until = now_of(r) + BURST_NS;
    kv_sim_run(r->cluster.sim,
               swarm_between(&r->rng, 1, now_of(r) < r->busy_until ? BUSY_STEP_NS : IDLE_STEP_NS));
    return busy;
}

static void run_burst(run *r, uint64_t ns)
{
    uint64_t end = now_of(r) + ns;

    begin_burst(r);
    while (now_of(r) < end)
        (void)step(r);
}

/* --- recovery --------------------------------------------------------------------------------- */

static bool settle_ring(run *r)
{
    char why[256] = "";

    for (uint64_t end = now_of(r) + SETTLE_NS; r->plan.changes && now_of(r) < end;) {
        if (!goes_on(r, change_ring(r)))
            return false;
        if (swarm_changes_settled(&r->changes, why, sizeof why))
            return true;
        (void)serial_clients_step(&r->clients);
        kv_sim_run(r->cluster.sim, 5 * CALM_STEP_NS);
    }
    if (r->plan.changes)
        serial_clients_report(&r->clients, "the ring does not settle: %s", why);
    return !r->plan.changes;
}

static bool end_requests(run *r)
{
    uint64_t end = now_of(r) + REQUESTS_NS;

    serial_clients_allow(&r->clients, 0);
    while (step(r))
        if (now_of(r) > end) {
            serial_clients_report(&r->clients, "a request does not end");
            break;
        }
    return goes_on(r, true);
}

/** Returns how long kv_options.transfer_rate has made the transfers of these sessions take. */
static uint64_t throttled_ns(const run *r)
{
    uint64_t ns = 0;

    for (unsigned i = 0; i < r->plan.machines; i++) {
        kv *db = r->cluster.machines[i].db;
        uint64_t rate = db->store->node->cluster.transfer.rate;
        kv_statistics stats = KV_STATISTICS_INIT;

        if (rate > 0 && kv_stats(db, &stats) == KV_OK)
            ns += stats.copied_bytes * SWARM_S / rate;
    }
    return ns;
}

/* A call also keeps its snapshot, until its guest acknowledges the answer. */
static bool has_snapshots_of_guests(const kv *db)
{
    const kvi_api_server *server = db->store->serial_state.server;

    return server && (server->snapshots > 0 || server->channels.bytes > 0);
}

/* The put is not part of the history. It also ends the uncertain writes of its node. */
static bool all_serve(run *r)
{
    uint64_t end = now_of(r) + SERVES_NS, latest = end + KVI_CLIENT_SESSION_TIMEOUT_NS;

    for (unsigned i = 0; i < r->clients.hosts;) {
        const swarm_machine *m = serial_host(&r->clients, i);
        int err = kv_put(m->db, "probe", strlen("probe"), "", 0, NULL, NULL);
        bool is_late = now_of(r) > end + throttled_ns(r);

        if (is_late)
            serial_clients_report(&r->clients, "m%u does not serve after the faults: %s", i,
                                  err ? kv_error_detail() : "it is late, or has damaged data");
        open_second_space(r, i);
        if (is_late)
            return false;
        if (!err && m->strong &&
            (i >= r->plan.machines || swarm_cluster_is_repaired(&r->cluster, i)))
            i++;
        else
            kv_sim_run(r->cluster.sim, CALM_STEP_NS);
        /* A repaired table stays until older snapshots end, also those of a vanished guest. */
        if (!err && (r->plan.rot || r->plan.unreadable) && has_snapshots_of_guests(m->db))
            end = kvi_min_u64(kvi_max_u64(end, now_of(r) + SWARM_S), latest);
    }
    return true;
}

/** Ends the faults, and waits until all nodes are members that serve. */
static bool recover(run *r)
{
    if (!goes_on(r, swarm_nemesis_end(&r->nemesis)))
        return false;
    serial_guests_recover(&r->guests);
    swarm_nemesis_set_network(&r->nemesis, false);
    swarm_changes_end(&r->changes);
    return settle_ring(r) && end_requests(r) && all_serve(r);
}

/* --- faults ----------------------------------------------------------------------------------- */

static void cut_off_one(run *r)
{
    unsigned count = r->plan.machines;

    kv_sim_heal(r->cluster.sim);
    if (swarm_chance(&r->rng, 75))
        kvt_cut_off(r->cluster.sim, (unsigned)kvt_rng_below(&r->rng, count), count);
}

/* One member misses commits, and then another one is cut off. So a majority may consist of two that
 * lack them. */
static bool back_up_or_restore(run *r)
{
    bool ends = r->changes.ends;

    if (!serial_backup_is_usable(&r->backup, &r->cluster)) {
        serial_backup_take(&r->backup, &r->cluster, &r->rng);
        return true;
    }
    if (!recover(r))
        return false;
    if (serial_backup_is_usable(&r->backup, &r->cluster)) {
        cut_off_one(r);
        run_burst(r, swarm_between(&r->rng, 1, 2 * BURST_NS));
        r->totals->restores++;
        if (!goes_on(r, serial_backup_restore(&r->backup, &r->cluster, &r->rng)))
            return false;
        cut_off_one(r);
    }
    r->changes.ends = ends;
    swarm_nemesis_set_network(&r->nemesis, true);
    return true;
}

static bool run_faults(run *r)
{
    uint64_t end = now_of(r) + FAULTY_NS, fault_at = now_of(r) + r->plan.pause_ms * SWARM_MS;

    swarm_nemesis_set_network(&r->nemesis, true);
    while (now_of(r) < end && goes_on(r, swarm_nemesis_return(&r->nemesis) && change_ring(r))) {
        swarm_nemesis_fill(&r->nemesis);
        if (now_of(r) >= fault_at) {
            run_burst(r, swarm_between(&r->rng, 1, BURST_NS));
            fault_at = now_of(r) + swarm_nemesis_step(&r->nemesis);
        }
        if (r->restores && now_of(r) >= r->restore_at) {
            if (!back_up_or_restore(r))
                return false;
            r->restore_at = now_of(r) + swarm_between(&r->rng, SWARM_S, RESTORE_NS);
        }
        if (now_of(r) >= r->burst_at)
            begin_burst(r);
        if (serial_guests_is_due(&r->guests)) {
            run_burst(r, swarm_between(&r->rng, 1, BURST_NS));
            serial_guests_step(&r->guests);
        }
        (void)step(r);
    }
    return goes_on(r, true);
}

/* --- the verdict ------------------------------------------------------------------------------ */

static bool compare_copies(run *r)
{
    uint64_t first = 0, digest, end;

    kv_sim_run(r->cluster.sim, IN_FLIGHT_NS);
    end = now_of(r) + SERVES_NS;
    for (unsigned i = 0; i < r->clients.hosts && goes_on(r, true); i++) {
        int err;

        /* A block that could not be read is fetched again, which takes a moment. */
        while ((err = serial_clients_audit(&r->clients, i, i == 0, &digest)) == KV_ECORRUPT &&
               r->plan.unreadable && now_of(r) < end)
            kv_sim_run(r->cluster.sim, CALM_STEP_NS);
        if (i == 0)
            first = digest;
        /* A sequencer with another clock shifts all dates of expiry. Copies that differ stay so. */
        if (!err && digest != first && r->plan.clocks)
            err = serial_clients_audit(&r->clients, 0, false, &first);
        if (err)
            serial_clients_report(&r->clients, "m%u cannot read its data: %s", i,
                                  kv_error_detail());
        else if (digest != first)
            serial_clients_report(&r->clients, "m%u has other data than m0", i);
    }
    return goes_on(r, true);
}

static bool end_watches(run *r)
{
    uint64_t end = now_of(r) + SERVES_NS;
    unsigned late;

    while ((late = serial_clients_find_late_watch(&r->clients)) < r->clients.hosts &&
           goes_on(r, true)) {
        if (now_of(r) > end)
            serial_clients_report(&r->clients, "the watch of m%u does not catch up", late);
        (void)step(r);
    }
    serial_guests_vanish(&r->guests);
    serial_clients_end_watches(&r->clients);
    return goes_on(r, true);
}

static void check_history(run *r)
{
    enum serial_verdict verdict = serial_history_check(&r->clients.history, stderr);

    serial_clients_judge_conflicts(&r->clients);
    if (verdict == SERIAL_VIOLATED)
        serial_clients_report(&r->clients, "the history is not strictly serializable");
    else if (verdict == SERIAL_UNDECIDED)
        serial_clients_report(&r->clients, "the search has found no serial order within its limit");
}

static void add_totals(const run *r)
{
    const serial_history *h = &r->clients.history;
    const uint64_t *outcomes = r->clients.outcomes;
    serial_totals *t = r->totals;

    t->seeds++;
    t->events += h->count;
    t->acknowledged += outcomes[-KV_OK];
    t->conflicts += outcomes[-KV_ECONFLICT];
    t->uncertain += outcomes[-KV_EUNCERTAIN];
    t->unavailable += outcomes[-KV_EUNAVAILABLE];
    for (size_t i = 0; i < h->count; i++)
        t->late += h->events[i].fate == SERIAL_LATE;
    t->crashes += r->cluster.crashes;
    t->plans += r->changes.plans;
    t->deaths += r->changes.deaths;
    t->rounds += r->clients.rounds;
    t->drops += r->clients.drops;
    t->vanished += r->guests.vanished;
    t->transfers += r->clients.transfers;
}

static bool form(run *r)
{
    if (!goes_on(r, swarm_cluster_form(&r->cluster)))
        return false;
    serial_guests_recover(&r->guests);
    return all_serve(r);
}

static void begin_secrecy(uint64_t seed)
{
    char filling[8];

    kvt_secrecy_begin(seed);
    memset(filling, SERIAL_FILLING, sizeof filling);
    kvt_secrecy_mark(kvi_slice_of(filling, sizeof filling));
    kvt_secrecy_mark(kvi_slice_of(SERIAL_RECEIPTS, strlen(SERIAL_RECEIPTS)));
}

bool serial_run(uint64_t seed, serial_totals *totals)
{
    run r = {.totals = totals};
    bool passed;

    draw_plan(&r, seed);
    begin_secrecy(seed);
    passed = swarm_cluster_init(&r.cluster, &r.plan);
    KVI_ASSERT(passed);
    if (r.like_tcp)
        kvt_use_connections(r.cluster.sim);
    swarm_nemesis_init(&r.nemesis, &r.cluster, seed);
    swarm_changes_init(&r.changes, &r.cluster, seed);
    r.changes.died = r.restores;
    serial_clients_init(&r.clients, &r.cluster, r.calm, r.guest_count, OPERATIONS_MAX);
    serial_guests_init(&r.guests, &r.clients);
    if (r.clients.logs)
        print_plan(&r);
    if (form(&r) && run_faults(&r) && recover(&r) && compare_copies(&r) && end_watches(&r) &&
        serial_guests_leave_nothing(&r.guests))
        check_history(&r);
    serial_guests_vanish(&r.guests);
    totals->traces = totals->traces * 31 + kv_sim_trace(r.cluster.sim);
    swarm_cluster_deinit(&r.cluster);
    kvt_secrecy_end();
    add_totals(&r);
    passed = goes_on(&r, true);
    if (!passed) {
        print_plan(&r);
        fprintf(stderr, "serializable_swarm:   %s\n", r.clients.violation);
    }
    swarm_changes_deinit(&r.changes);
    serial_clients_deinit(&r.clients);
    return passed;
}
