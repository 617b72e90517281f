/*
 * A put without a context replaces a value that one witness reports only if that loses no write.
 */
#include <criterion/criterion.h>

#include "cluster/coordinator/impl.h"
#include "support/cluster.h"

#define MS KVI_MS_NS

static kvt_cluster *cl;
static unsigned nodes[16];

/* Loses nothing, but delays each answer of a witness that has taken a version. */
static void run_with_late_takers(uint64_t ns)
{
    uint64_t until_ns = cl->now_ns + ns;

    while (cl_step(cl, until_ns)) {
        for (unsigned i = 0; i < cl->count; i++)
            cl_post(cl, i);
        for (size_t i = 0; i < cl->parcel_count; i++) {
            const kvi_wire_message *m = &cl->parcels[i].sent.m;

            if (m->kind == KVI_WIRE_OFFER_ANSWER &&
                m->u.offer_answer.said == KVI_WIRE_VERDICT_TAKEN)
                cl->parcels[i].at_ns = until_ns + MS;
        }
    }
}

/* Witnesses take versions without the knowledge of their coordinators, and report them to the other
 * coordinators (write_offer.h, 7). */
Test(coordinator_offer, concurrent_blind_puts_never_all_replace_each_other)
{
    static const char *const values[] = {"a", "b", "c", "d", "e"};

    for (uint64_t seed = 1; seed <= 200; seed++) {
        unsigned n = seed % 2 ? 3 : 5, first = n == 3 ? 0 : 3;
        cl_request puts[5];
        kvi_object all, one;

        cl = kvt_cluster_new(seed, n, (uint8_t)n, NULL);
        for (unsigned i = 0; i < n; i++) { /* each node coordinates its own put */
            for (unsigned k = 0; k < n; k++) {
                cr_assert_not_null(kvi_jobs_peer_of(&cl->nodes[i].c->jobs, k + 1));
                if (k != i)
                    kvi_jobs_peer_lost_write(&cl->nodes[i].c->jobs, k + 1);
            }
            cl_request_init(cl, &puts[i], KVI_REQUEST_PUT, "key", values[i]);
        }
        cl_preflist(cl, "key", n, nodes);
        for (unsigned i = first; i < n; i++)
            kvt_cluster_begin(cl, nodes[i], &puts[i]);
        run_with_late_takers(400 * MS);
        kvt_cluster_run_ns(cl, 6000 * MS);
        kvi_object_init(&all, &cl->mem);
        for (unsigned i = 0; i < n; i++) {
            unsigned merged;

            kvi_object_init(&one, &cl->mem);
            cr_assert(cl_object(cl, i, 1, puts[i].r.key, &one));
            cr_assert_eq(kvi_object_merge(&all, &one, &merged), KV_OK);
            kvi_object_deinit(&one);
            cl_request_deinit(&puts[i]);
        }
        cr_assert_gt(all.count, 0, "seed %u leaves no value", (unsigned)seed);
        kvi_object_deinit(&all);
        kvt_cluster_free(cl);
    }
}

/* The refusal reports a value that has replaced the put itself. */
Test(coordinator_offer, a_blind_put_does_not_replace_its_successor)
{
    cl_request earlier, q;

    cl = kvt_cluster_new(91, 3, 3, NULL);
    cl_preflist(cl, "key", 3, nodes);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    cl_request_init(cl, &earlier, KVI_REQUEST_PUT, "key", "earlier");
    cl->cut[nodes[1]][nodes[0]] = cl->cut[nodes[0]][nodes[2]] = true;
    kvt_cluster_begin(cl, nodes[0], &earlier);
    kvt_cluster_run_ns(cl, 20 * MS);
    cl_set_view(&cl->nodes[nodes[1]], nodes[0], false, cl->nodes[nodes[0]].fx.cluster.session_id);
    q.r.flags = KV_PRIMARIES_ONLY;
    cr_assert_eq(kvt_cluster_call(cl, nodes[1], &q), KV_OK);
    cl->cut[nodes[0]][nodes[2]] = false;
    kvt_cluster_run_ns(cl, 1000 * MS);
    cr_assert_geq(cl_holders(cl, 1, q.r.key, "value"), 2);
    cl_request_deinit(&earlier);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}
