/*
 * Last write wins, with stamps that a wrong clock has left behind.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/hlc.h"
#include "support/cluster.h"

#define YEAR_MS (365 * KVI_DAY_MS)

static void put(kvt_cluster *cl, cl_request *q, const char *key, const char *value)
{
    cl_request_init(cl, q, KVI_REQUEST_PUT, key, value);
    q->r.space = CL_LWW;
}

/* Stores a value with this stamp on one node only. */
static void plant(kvt_cluster *cl, unsigned node, const char *key, uint64_t stamp)
{
    kvi_sibling s = {.dot = {{99, 0}, stamp}, .value = kvi_slice_of("planted", 7)};
    kvi_slice name = kvi_slice_of(key, strlen(key));
    kvi_buf physical, bytes;
    kvi_object o;

    kvi_buf_init(&physical, &cl->mem);
    kvi_buf_init(&bytes, &cl->mem);
    kvi_object_init(&o, &cl->mem);
    o.lww = true;
    cr_assert_eq(kvi_object_put(&o, NULL, &s), KV_OK);
    cr_assert_eq(kvi_object_encode(&o, &bytes), KV_OK);
    cr_assert_eq(kvi_key_data(&physical, CL_LWW, kvi_ring_token(cl->ring, name), name), KV_OK);
    kvt_effects_put(&cl->nodes[node].fx, kvi_buf_slice(&physical), kvi_buf_slice(&bytes));
    kvi_object_deinit(&o);
    kvi_buf_deinit(&bytes);
    kvi_buf_deinit(&physical);
}

static uint64_t year_ahead(const kvt_cluster *cl)
{
    return (uint64_t)(cl->nodes[0].fx.cluster.wall_ms + YEAR_MS) << KVI_HLC_LOGICAL_BITS;
}

static kvi_dot dot_at(kvt_cluster *cl, unsigned node, kvi_slice key)
{
    kvi_object o;
    kvi_dot dot;

    kvi_object_init(&o, &cl->mem);
    cr_assert(cl_object(cl, node, CL_LWW, key, &o));
    dot = o.siblings[0].dot;
    kvi_object_deinit(&o);
    return dot;
}

/* The origin may hold the stamp itself or learn of it from the two other nodes. Two of three
 * nodes hold it, as after an acknowledged write. */
Test(coordinator_stamp, wins_over_a_stamp_of_a_wrong_clock_for_this_key_alone)
{
    for (unsigned holder = 0; holder < 3; holder++) {
        kvt_cluster *cl = kvt_cluster_new(14, 3, 3, NULL);
        unsigned nodes[16];
        uint64_t planted = year_ahead(cl);
        cl_request q;

        cl_preflist(cl, "key", 3, nodes);
        put(cl, &q, "key", "value");
        q.r.w = KV_ALL;
        plant(cl, nodes[holder], "key", planted);
        plant(cl, nodes[(holder + 1) % 3], "key", planted);
        cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_OK, "%s", q.r.detail);
        cr_assert_eq(cl_holders(cl, CL_LWW, q.r.key, "value"), 3);
        cr_assert_eq(dot_at(cl, nodes[0], q.r.key).counter, planted + 1);
        cl_request_deinit(&q);
        put(cl, &q, "other{key}", "value");
        cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_OK, "%s", q.r.detail);
        cr_assert_lt(kvi_hlc_ms(dot_at(cl, nodes[0], q.r.key).counter),
                     cl->nodes[0].fx.cluster.wall_ms + 1000);
        cl_request_deinit(&q);
        kvt_cluster_free(cl);
    }
}

/* A node may drop what it has written, as a fallback replica does, and get the old value again. */
Test(coordinator_stamp, no_version_has_two_values_above_a_stamp_of_a_wrong_clock)
{
    kvt_cluster *cl = kvt_cluster_new(15, 1, 1, NULL);
    uint64_t planted = year_ahead(cl);
    kvi_dot dots[2];

    for (unsigned i = 0; i < 2; i++) {
        cl_request q;

        plant(cl, 0, "key", planted);
        put(cl, &q, "key", i == 0 ? "first" : "second");
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK);
        dots[i] = dot_at(cl, 0, q.r.key);
        cr_assert_eq(dots[i].counter, planted + 1);
        cl_request_deinit(&q);
    }
    cr_assert_not(kvi_dot_eq(&dots[0], &dots[1]));
    kvt_cluster_free(cl);
}

/* The clock was a year ahead while a key was written, and is correct again. */
Test(coordinator_stamp, stamps_follow_a_clock_that_is_set_right)
{
    kvt_cluster *cl = kvt_cluster_new(16, 1, 1, NULL);
    const char *const keys[] = {"ahead", "right", "ahead"};
    int64_t wall_ms = cl->nodes[0].fx.cluster.wall_ms;
    kvi_dot dots[3];

    for (unsigned i = 0; i < 3; i++) {
        cl_request q;

        put(cl, &q, keys[i], "value");
        kvt_cluster_begin(cl, 0, &q);
        while (q.dones == 0) {
            cl->nodes[0].fx.cluster.wall_ms = wall_ms + (i == 0 ? YEAR_MS : 0);
            kvi_coordinator_tick(cl->nodes[0].c);
            kvt_effects_run(&cl->nodes[0].fx);
        }
        cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
        dots[i] = dot_at(cl, 0, q.r.key);
        cl_request_deinit(&q);
    }
    cr_assert_eq(kvi_hlc_ms(dots[0].counter), wall_ms + YEAR_MS);
    cr_assert_eq(kvi_hlc_ms(dots[1].counter), wall_ms);
    cr_assert_neq(dots[1].actor.birth, dots[0].actor.birth, "the stamp may come again");
    cr_assert_eq(dots[2].counter, dots[0].counter + 1);
    kvt_cluster_free(cl);
}

/* One replica holds a newer stamp. The write may have been read and deleted since another
 * replica stored it, so it must not get a new stamp. */
Test(coordinator_stamp, a_version_that_was_sent_is_not_stamped_again)
{
    kvt_cluster *cl = kvt_cluster_new(18, 3, 3, NULL);
    unsigned nodes[16];
    uint64_t planted = year_ahead(cl);
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, &q, "key", "value");
    q.r.w = KV_ALL;
    plant(cl, nodes[2], "key", planted);
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_OK, "%s", q.r.detail);
    kvt_cluster_run_ns(cl, 5 * KVI_SECOND_NS);
    cr_assert_lt(dot_at(cl, nodes[1], q.r.key).counter, planted);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}
