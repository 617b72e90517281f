/* lib/cluster/jobs/nearest.c: all kinds of reads stay in their zone while it has enough
 * replicas. */
#include "cluster/jobs/nearest.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "support/check.h"
#include "support/cluster.h"
#include "system/base/recent.h"

#define NODES  6u
#define EAST   4u /* the nodes before this one; each of the others is a zone of its own */
#define STRONG (CL_LWW + 1)
#define KEYS   40u
#define FAR_NS (100 * KVI_MS_NS)

static kvt_cluster *cl;

/* The last node is nearer than the one before it. */
static uint64_t round_trip_ns(void *user, uint64_t node)
{
    (void)user;
    return node <= EAST ? 0 : node == NODES ? FAR_NS / 4 : FAR_NS;
}

static uint64_t always_far_ns(void *user, uint64_t node)
{
    (void)user;
    (void)node;
    return FAR_NS;
}

/* With five replicas, the east has a majority of each key. */
static void begin_zones(void)
{
    const kvi_ring_policy strong = {.n = 5, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *ring;

    cl = kvt_cluster_new(1, NODES, 3, NULL);
    cl->delay_max_ns = 1000;
    OK(kvi_ring_add_space(cl->ring, "strong", &strong, &ring));
    cl_set_ring(cl, ring);
    for (unsigned i = 0; i < NODES; i++) {
        OK(kvi_ring_rezone(cl->ring, i + 1, i < EAST ? "east" : i == EAST ? "far" : "near", &ring));
        cl_set_ring(cl, ring);
        cl->nodes[i].fx.cluster.round_trip_ns = round_trip_ns;
    }
    kvt_cluster_run_ns(cl, KVI_SECOND_NS); /* nodes read their stores when they start */
}

static void end_zones(void)
{
    kvt_cluster_free(cl);
}

/* Reads each key at node 0. Returns a bit for each node outside the east that was asked. */
static unsigned read_all(enum kvi_request_call call, uint32_t space, uint8_t r)
{
    size_t before[2] = {cl->nodes[EAST].fx.asked, cl->nodes[EAST + 1].fx.asked};

    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        cl_request q;
        int err;

        (void)snprintf(key, sizeof key, "{%u}", i);
        cl_request_init(cl, &q, call, key, NULL);
        q.r.space = space;
        q.r.r = r;
        q.r.scan.prefix = kvi_slice_of(key, i > 0 ? strlen(key) : 0);
        q.r.scan.limit = 10;
        q.r.scan.bytes = 1000;
        err = kvt_cluster_call(cl, 0, &q);
        cr_assert_eq(err, call == KVI_REQUEST_GET ? KV_ENOTFOUND : KV_OK, "%s", q.r.detail);
        cl_request_deinit(&q);
    }
    return (unsigned)(cl->nodes[EAST].fx.asked > before[0]) |
           (unsigned)(cl->nodes[EAST + 1].fx.asked > before[1]) << 1;
}

Test(jobs_nearest, reads_leave_their_zone_only_if_they_must, .init = begin_zones, .fini = end_zones)
{
    static const enum kvi_request_call CALLS[] = {KVI_REQUEST_GET, KVI_REQUEST_SCAN};

    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(read_all(CALLS[i], CL_LWW, 1), 0, "a read leaves its zone");
        cr_assert_eq(read_all(CALLS[i], STRONG, 0), 0, "a strong read leaves its zone");
        cr_assert_eq(read_all(CALLS[i], CL_LWW, 2), 2, "a read asks the farther zone");
    }
    for (unsigned i = 1; i < EAST; i++)
        cl->cut[i][0] = true;
    for (unsigned i = 0; i < 2; i++)
        cr_assert_eq(read_all(CALLS[i], CL_LWW, 1), 2, "a silent replica is not replaced");
}

Test(jobs_nearest, distant_replica_is_not_late_within_its_round_trip, .init = begin_zones,
     .fini = end_zones)
{
    const kvi_request_stats *stats = kvi_coordinator_statistics(cl->nodes[EAST].c);

    for (unsigned i = 0; i < NODES; i++)
        cl->cut[i][EAST] = true;
    for (uint32_t space = CL_LWW; space <= STRONG; space++) {
        uint64_t before = stats->hedged_reads;
        cl_request q;

        cl_request_init(cl, &q, KVI_REQUEST_GET, "key", NULL);
        q.r.space = space;
        cl->nodes[EAST].fx.cluster.round_trip_ns = always_far_ns;
        kvt_cluster_begin(cl, EAST, &q);
        kvt_cluster_run_ns(cl, FAR_NS - KVI_MS_NS);
        cr_assert_eq(stats->hedged_reads, before, "a replica is late before it can answer");
        kvt_cluster_run_ns(cl, 2 * KVI_MS_NS);
        cr_assert_gt(stats->hedged_reads, before);
        while (q.dones == 0)
            cr_assert(kvt_cluster_step(cl));
        cl_request_deinit(&q);
        kvt_cluster_run_ns(cl, 2 * KVI_RECENT_NS); /* late replicas get more time until then */
    }
}
