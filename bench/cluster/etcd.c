/*
 * etcd with three nodes and its default settings. Every put is synced by a majority. A get is
 * linearizable, which also requires a majority. Requests use its gRPC interface (etcd_client.h).
 *
 * To measure the loss of a node, the leader is killed. The client is then connected to another
 * node, before and after.
 */
#include "cluster/system.h"

#include <stdio.h>
#include <time.h>

#include "cluster/client.h"
#include "cluster/etcd_client.h"
#include "cluster/process.h"
#include "system/base/base.h"

#define SERVE_LIMIT_NS    (20 * KVI_SECOND_NS)
#define POLL_NS           (2 * (long)KVI_MS_NS)
#define TEXT_MAX          4200
/* etcd drops the requests that it has passed to a dead leader, so they end only by their timeout.
 * With a long one, the outage would be that of the client, and not that of the election. */
#define OUTAGE_TIMEOUT_MS 100

typedef struct etcd {
    unsigned clients[CLUSTER_NODES], peers[CLUSTER_NODES]; /* port numbers */
    unsigned leader;                                       /* index of the node */
    unsigned port;                                         /* of the node with the load */
    load load;
    const char *dir;
    client_run run;
} etcd;

/* ---- the processes ---------------------------------------------------------------------- */

static bool start_node(cluster_system *s, unsigned i)
{
    etcd *e = s->state;
    char name[16], dir[TEXT_MAX], client[64], peer[64], all[256];
    snprintf(name, sizeof name, "n%u", i);
    snprintf(dir, sizeof dir, "%s/etcd-%u", e->dir, i);
    snprintf(client, sizeof client, "http://127.0.0.1:%u", e->clients[i]);
    snprintf(peer, sizeof peer, "http://127.0.0.1:%u", e->peers[i]);
    snprintf(all, sizeof all,
             "n0=http://127.0.0.1:%u,n1=http://127.0.0.1:%u,n2=http://127.0.0.1:%u", e->peers[0],
             e->peers[1], e->peers[2]);
    const char *const argv[] = {"etcd", "--name",
                                name,   "--data-dir",
                                dir,    "--listen-client-urls",
                                client, "--advertise-client-urls",
                                client, "--listen-peer-urls",
                                peer,   "--initial-advertise-peer-urls",
                                peer,   "--initial-cluster",
                                all,    "--initial-cluster-state",
                                "new",  NULL};
    s->pids[i] = process_start(argv, -1, true);
    return s->pids[i] > 0;
}

static bool find_leader(etcd *e)
{
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if (etcd_is_leader(e->clients[i])) {
            e->leader = i;
            return true;
        }
    fprintf(stderr, "kv_bench: etcd has no leader\n");
    return false;
}

static bool etcd_start(cluster_system *s, const char *dir, bool disk)
{
    etcd *e = s->state;
    const struct timespec pause = {0, POLL_NS};
    (void)disk; /* etcd always syncs */
    e->dir = dir;
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if ((e->clients[i] = process_port()) == 0 || (e->peers[i] = process_port()) == 0)
            return false;
    uint64_t begin = clock_ns();
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if (!start_node(s, i))
            return false;
    while (!etcd_serves(e->clients[0])) {
        if (clock_ns() - begin > SERVE_LIMIT_NS) {
            fprintf(stderr, "kv_bench: etcd does not serve\n");
            return false;
        }
        nanosleep(&pause, NULL);
    }
    s->serve_ns = clock_ns() - begin;
    return find_leader(e);
}

static void etcd_stop(cluster_system *s)
{
    const etcd *e = s->state;
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        process_kill(&s->pids[i]);
    for (unsigned i = 0; e->dir != NULL && i < CLUSTER_NODES; i++) {
        char path[TEXT_MAX];
        snprintf(path, sizeof path, "%s/etcd-%u", e->dir, i);
        process_remove_tree(path);
    }
}

/* ---- loads ------------------------------------------------------------------------------ */

static void etcd_client(void *user, const load *l, load_outcome *out)
{
    const etcd *e = user;
    etcd_drive(e->port, l, out);
}

static bool etcd_begin(cluster_system *s, enum cluster_load_mode way, const load *l)
{
    etcd *e = s->state;
    bool at_follower = way == CLUSTER_FOLLOWER || l->tolerates_failures;
    if (!find_leader(e))
        return false;
    e->port = e->clients[(e->leader + at_follower) % CLUSTER_NODES];
    e->load = *l;
    if (l->tolerates_failures)
        e->load.timeout_ms = OUTAGE_TIMEOUT_MS;
    return client_begin(&e->run, etcd_client, e, &e->load);
}

static bool etcd_end(cluster_system *s, load_outcome *out)
{
    etcd *e = s->state;
    if (!client_end(&e->run, out))
        return false;
    if (!(e->load.counts || e->load.transacts) || etcd_read_sum(e->port, &e->load, &out->counter))
        return true;
    fprintf(stderr, "kv_bench: etcd does not return the counters\n");
    return false;
}

static bool etcd_wound(cluster_system *s)
{
    const etcd *e = s->state;
    process_kill(&s->pids[e->leader]);
    return true;
}

cluster_system *cluster_etcd_new(void)
{
    static const cluster_system model = {
        .name = "etcd",
        .note = "one gRPC connection to the leader; gets linearizable",
        .start = etcd_start,
        .begin = etcd_begin,
        .end = etcd_end,
        .wound = etcd_wound,
        .stop = etcd_stop,
    };
    return cluster_system_make(&model, sizeof(etcd));
}
