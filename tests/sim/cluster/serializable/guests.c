/* See guests.h. */
#include "sim/cluster/serializable/guests.h"

#include <string.h>

#include "api/serial/serve.h"
#include "cluster/node/impl.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define STEP_MAX_NS  (4 * SWARM_S)
#define NOTICE_NS    (30 * SWARM_S) /* for the end of a connection */
#define SILENCE_NS   (KVI_CLIENT_SESSION_TIMEOUT_NS + NOTICE_NS)
#define GUEST_MEMORY ((size_t)32 << 20) /* enough for the largest value of any plan */

static kv_sim *sim_of(const serial_guests *g)
{
    return g->clients->cluster->sim;
}

static unsigned nodes_of(const serial_guests *g)
{
    return g->clients->cluster->plan->machines;
}

static void trace(const serial_guests *g, unsigned host, const char *what)
{
    if (g->clients->logs)
        fprintf(stderr, "%.3f m%u %s\n", (double)kv_sim_now(sim_of(g)) / 1e9, host, what);
}

static void come(serial_guests *g, unsigned host)
{
    const swarm_cluster *cluster = g->clients->cluster;
    swarm_machine *m = serial_host(g->clients, host);
    const char *seeds[SWARM_MACHINES_MAX];
    const kv_policy policy = {.size = sizeof policy, .mode = KV_SERIALIZABLE};
    const kv_options o = {.size = sizeof o,
                          .flags = KV_CLIENT,
                          .listen = g->listen ? "guest" : NULL,
                          .policy = swarm_chance(&g->rng, 50) ? &policy : NULL,
                          .seeds = seeds,
                          .seed_count = nodes_of(g),
                          .memory = cluster->plan->large ? GUEST_MEMORY : 0,
                          .timeout_ms = cluster->plan->timeout_ms};
    int err = kv_sim_set_role(sim_of(g), host, KV_ROLE_NODE);

    for (unsigned i = 0; i < nodes_of(g); i++)
        seeds[i] = cluster->machines[i].address;
    if (!err)
        err = kvi_sim_open_sized(sim_of(g), host, &o, swarm_cluster_sizes(cluster), &m->db);
    if (err)
        kvi_check_failed(kv_error_detail(), __FILE__, __LINE__);
    m->node = ++g->lives;
    trace(g, host, "is a new guest");
}

static void set_paused(serial_guests *g, unsigned host, bool paused)
{
    swarm_machine *m = serial_host(g->clients, host);

    if (m->paused != paused)
        trace(g, host, paused ? "is paused" : "resumes");
    m->paused = paused;
    kv_sim_pause(sim_of(g), host, paused);
}

static void cut_links(serial_guests *g, unsigned host, uint64_t to_nodes, uint64_t from_nodes)
{
    for (unsigned i = 0; i < nodes_of(g); i++) {
        kv_sim_cut(sim_of(g), host, i, to_nodes >> i & 1);
        kv_sim_cut(sim_of(g), i, host, from_nodes >> i & 1);
    }
}

/* The simulator ends a process only when its objects are freed. A guest that vanishes is cut off
 * before that, so that no node hears of it. */
static void go(serial_guests *g, unsigned host, bool vanishes)
{
    serial_clients *all = g->clients;
    swarm_machine *m = serial_host(all, host);
    kv *db = m->db;
    int err;

    trace(g, host, vanishes ? "vanishes" : "closes");
    if (vanishes)
        cut_links(g, host, UINT64_MAX, UINT64_MAX);
    serial_clients_leave(all, host);
    set_paused(g, host, false);
    m->db = NULL; /* callbacks must not use the store */
    err = kv_close(m->strong);
    m->strong = NULL;
    if (!err)
        err = vanishes ? kv_sim_crash(sim_of(g), host, KV_SIM_PROCESS_END) : kv_close(db);
    KVI_ASSERT(err == KV_OK);
    if (swarm_chance(&g->rng,
                     50)) /* otherwise the next guest finds the ring document of this one */
        (void)kv_sim_wipe(sim_of(g), host);
    cut_links(g, host, 0, 0);
    all->orphans += all->unproven[host];
    all->unproven[host] = 0;
    g->vanished += vanishes;
}

void serial_guests_init(serial_guests *g, serial_clients *clients)
{
    *g = (serial_guests){.clients = clients};
    kvt_rng_init(&g->rng, clients->cluster->plan->seed ^ UINT64_C(0x477565737473));
    g->listen = swarm_chance(&g->rng, 10);
}

bool serial_guests_is_due(const serial_guests *g)
{
    return g->clients->hosts > nodes_of(g) && kv_sim_now(sim_of(g)) >= g->due_ns;
}

void serial_guests_step(serial_guests *g)
{
    const swarm_plan *plan = g->clients->cluster->plan;
    unsigned host = (unsigned)swarm_between(&g->rng, nodes_of(g), g->clients->hosts - 1);
    uint64_t kind = kvt_rng_below(&g->rng, 8), nodes = kvt_rng_next(&g->rng);

    g->due_ns = kv_sim_now(sim_of(g)) + swarm_between(&g->rng, 1, STEP_MAX_NS);
    if (serial_host(g->clients, host)->paused) {
        set_paused(g, host, false);
    } else if (kind == 0) {
        go(g, host, swarm_chance(&g->rng, 70));
        come(g, host);
    } else if (kind == 1 && plan->pauses) {
        set_paused(g, host, true);
    } else if (kind < 6 && plan->cuts) {
        trace(g, host, "loses links");
        cut_links(g, host, kind == 2 ? 0 : nodes, kind == 3 ? 0 : nodes);
    } else {
        cut_links(g, host, 0, 0);
    }
}

void serial_guests_recover(serial_guests *g)
{
    for (unsigned host = nodes_of(g); host < g->clients->hosts; host++)
        if (serial_host(g->clients, host)->db)
            set_paused(g, host, false);
        else
            come(g, host);
}

/* --- the end ---------------------------------------------------------------------------------- */

static void vanish_while_reading(serial_guests *g, unsigned host)
{
    kv *db = serial_host(g->clients, host)->db;
    kv_op in_txn = KV_OP_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_snap *snapshot = NULL;
    kv_iter *it = NULL;
    int err = kv_snapshot(db, &snapshot);

    if (!err)
        err = kv_txn_new(db, &in_txn.txn);
    if (!err)
        err = kv_get(db, "probe", strlen("probe"), &in_txn, NULL);
    if (!err)
        err = kv_iter_open(db, NULL, &it);
    if (!err)
        err = kv_iter_next(it, &e);
    if (err)
        serial_clients_report(g->clients, "m%u cannot read after the faults: %s", host,
                              kv_error_detail());
    cut_links(g, host, UINT64_MAX, UINT64_MAX);
    kv_iter_close(it);
    kv_txn_free(in_txn.txn);
    kv_snapshot_free(snapshot);
    go(g, host, true);
}

void serial_guests_vanish(serial_guests *g)
{
    for (unsigned host = nodes_of(g); host < g->clients->hosts; host++)
        if (serial_host(g->clients, host)->db && g->clients->violation[0])
            go(g, host, true);
        else if (serial_host(g->clients, host)->db)
            vanish_while_reading(g, host);
}

/** Returns what a node still holds, or NULL. A client session without a channel is not probed, so
 *  it ends only after the silence. */
static const char *find_remains(kv *db, bool awaits_silence)
{
    const kvi_api_server *server = db->store->serial_state.server;
    kv_statistics stats = KV_STATISTICS_INIT;
    int err = kv_stats(db, &stats);

    KVI_ASSERT(err == KV_OK);
    if (stats.snapshots > 0 || stats.iterators > 0 || server->snapshots > 0)
        return "a snapshot";
    if (server->channels.bytes > 0)
        return "the memory of a call";
    if (!kvi_list_empty(&server->quiet) || !kvi_list_empty(&server->told))
        return "a watch";
    if (kvi_map_count(&server->channels.channels) > 0)
        return "a channel";
    return awaits_silence && db->store->node->peers.client_count > 0 ? "a client session" : NULL;
}

bool serial_guests_leave_nothing(serial_guests *g)
{
    uint64_t end = kv_sim_now(sim_of(g)) + (g->listen ? SILENCE_NS : NOTICE_NS);

    for (unsigned i = 0; i < nodes_of(g); i++) {
        const char *remains;

        while ((remains = find_remains(serial_host(g->clients, i)->db, g->listen)) != NULL) {
            if (kv_sim_now(sim_of(g)) > end) {
                serial_clients_report(g->clients, "m%u still holds %s", i, remains);
                return false;
            }
            kv_sim_run(sim_of(g), SWARM_S);
        }
    }
    return true;
}
