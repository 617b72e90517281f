/*
 * Writes that are being replicated while tombstones are collected.
 */
#include <criterion/criterion.h>

#include "cluster/coordinator/impl.h"
#include "cluster/replica/stored/key.h"
#include "support/check.h"
#include "support/cluster.h"

/* The new generation is not yet on the origin's disk. */
Test(coordinator_renew, does_not_wait_for_a_generation_that_begins)
{
    kvt_cluster *cl = kvt_cluster_new(15, 3, 3, NULL);
    uint64_t begun_ns;
    cl_request q;

    kvt_effects_fail(&cl->nodes[0].fx, KVT_SYNC, 0, 1, KV_EIO); /* the first attempt fails */
    for (unsigned node = 0; node < 3; node++)
        cl_set_generation(cl, node, "key", 1);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    begun_ns = cl->now_ns;
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, 0, &q);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cr_assert_lt(cl->now_ns - begun_ns, 20 * KVI_MS_NS);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* Returns three nodes. A generation is rising at node 0, and node 2 is away. */
static kvt_cluster *rising_without_a_replica(void)
{
    kvt_cluster *cl = kvt_cluster_new(16, 3, 3, NULL);

    kvt_effects_fail(&cl->nodes[0].fx, KVT_SYNC, 0, 1, KV_EIO); /* the first attempt fails */
    cl_set_generation(cl, 0, "key", 1);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    cl_isolate(cl, 2, true);
    return cl;
}

/* A hint is written although a generation is just beginning. */
Test(coordinator_renew, keeps_a_hint_while_a_generation_begins)
{
    kvt_cluster *cl = rising_without_a_replica();
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, 0, &q);
    kvt_cluster_run_ns(cl, 5 * KVI_MS_NS);
    cl_set_generation(cl, 0, "key", 1);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(kvi_hints_kept_for(&cl->nodes[0].r->replica.hints, 3), 1);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* --- a generation that begins between the two phases ------------------------------------------ */

#define RENEW_TEST(name) Test(coordinator_renew, name, .fini = end_write)

static struct {
    kvt_cluster *cl;
    unsigned nodes[16]; /* the three primaries, and then the origin */
    cl_request q;
    kvi_buf ops;
    kvi_dot dot; /* of the version that was sent first */
} t;

/* Runs a put until its version is in flight to all primaries. batch: it has a second key. */
static void begin_write(bool batch)
{
    kvi_wire_items_iter it;
    kvi_wire_object sent;
    kvi_object o;

    t.cl = kvt_cluster_new(17, 4, 3, NULL);
    t.cl->delay_max_ns = 10000;
    cl_preflist(t.cl, "key", 3, t.nodes);
    cl_request_init(t.cl, &t.q, batch ? KVI_REQUEST_BATCH : KVI_REQUEST_PUT, "key", "value");
    kvi_buf_init(&t.ops, &t.cl->mem);
    for (unsigned i = 0; batch && i < 2; i++)
        cl_batch_add(&t.ops, &t.q.r, KVI_WIRE_PUT, 1, i == 0 ? "key" : "{key}2", "value");
    t.q.r.flags = KV_PRIMARIES_ONLY;
    kvt_cluster_begin(t.cl, t.nodes[3], &t.q);
    kvi_wire_items_begin(&it, cl_run_until_sent(t.cl, KVI_WIRE_APPLY)->sent.m.u.apply.items);
    cr_assert(kvi_wire_objects_next(&it, &sent));
    kvi_object_init(&o, &t.cl->mem);
    OK(kvi_object_decode(&o, sent.object));
    t.dot = o.siblings[0].dot;
    kvi_object_deinit(&o);
}

static void end_write(void)
{
    kvi_buf_deinit(&t.ops);
    cl_request_deinit(&t.q);
    kvt_cluster_free(t.cl);
}

static void begin_generation(void)
{
    for (unsigned i = 0; i < 3; i++) {
        cl_set_generation(t.cl, t.nodes[i], "key", 1);
        kvt_effects_run(&t.cl->nodes[t.nodes[i]].fx);
    }
}

/* Lets only the first primary store the version. Its acknowledgement is lost. */
static void store_at_one_primary(void)
{
    bool *out = t.cl->cut[t.nodes[3]], *back = &t.cl->cut[t.nodes[0]][t.nodes[3]];

    out[t.nodes[1]] = out[t.nodes[2]] = *back = true;
    kvt_cluster_run_ns(t.cl, 10 * KVI_MS_NS);
    out[t.nodes[1]] = out[t.nodes[2]] = *back = false;
    cr_assert_eq(cl_holders(t.cl, 1, t.q.r.key, "value"), 1);
}

/* Requires that the put succeeds, and that each primary then has only this value. Returns true if
 * it has the dot that was sent first. */
static bool ends_with(const char *value)
{
    bool has_dot = false;
    kvi_object o;

    cr_assert_eq(cl_await(t.cl, &t.q), KV_OK, "%s", t.q.r.detail);
    kvt_cluster_run_ns(t.cl, 5 * KVI_SECOND_NS);
    kvi_object_init(&o, &t.cl->mem);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert(cl_object(t.cl, t.nodes[i], 1, t.q.r.key, &o));
        cr_assert(o.count == 1 && cl_copies(&o, value) == 1);
        has_dot |= kvi_object_find(&o, &t.dot) != NULL;
    }
    kvi_object_deinit(&o);
    return has_dot;
}

RENEW_TEST(version_that_a_replica_has_keeps_its_dot)
{
    begin_write(false);
    store_at_one_primary();
    begin_generation();
    cr_assert(ends_with("value"));
}

RENEW_TEST(version_that_was_replaced_gives_way_to_its_successor)
{
    cl_request later;

    begin_write(false);
    store_at_one_primary();
    cl_request_init(t.cl, &later, KVI_REQUEST_PUT, "key", "later");
    OK(kvt_cluster_call(t.cl, t.nodes[0], &later));
    cl_request_deinit(&later);
    begin_generation();
    cr_assert_not(ends_with("later"));
}

RENEW_TEST(version_that_all_have_refused_begins_again_with_a_new_dot)
{
    begin_write(false);
    begin_generation();
    cr_assert_not(ends_with("value"));
    cr_assert_lt(t.cl->now_ns - t.q.r.begun_ns, 5 * KVI_SECOND_NS + 50 * KVI_MS_NS);
}

static void ignore(kvi_store_write *w)
{
    OK(w->err);
}

/* A client may have read and deleted the value before the collection. */
static void collect_before_renewal(void)
{
    kvt_effects *fx = &t.cl->nodes[t.nodes[0]].fx;
    kvi_store_put removal = {.remove = true};
    kvi_store_write write = {.puts = &removal, .count = 1, .done = ignore};
    kvi_buf physical;

    store_at_one_primary();
    kvi_buf_init(&physical, &t.cl->mem);
    OK(kvi_key_data(&physical, 1, kvi_ring_token(t.cl->ring, t.q.r.key), t.q.r.key));
    removal.key = kvi_buf_slice(&physical);
    fx->port.ops->write(&fx->port, &write);
    begin_generation();
    cl_set_generation(t.cl, t.nodes[3], "key", 1); /* a removal needs every possible holder */
    cr_assert_eq(cl_await(t.cl, &t.q), KV_EUNCERTAIN, "%s", t.q.r.detail);
    kvt_cluster_run_ns(t.cl, KVI_MINUTE_NS);
    cr_assert_eq(cl_holders(t.cl, 1, t.q.r.key, "value"), 0);
    kvi_buf_deinit(&physical);
}

RENEW_TEST(version_that_was_collected_does_not_return)
{
    begin_write(false);
    collect_before_renewal();
}

RENEW_TEST(batch_is_renewed_as_a_whole)
{
    begin_write(true);
    store_at_one_primary();
    begin_generation();
    cr_assert(ends_with("value"));
    cr_assert_eq(cl_holders(t.cl, 1, kvi_slice_of("{key}2", 6), "value"), 3);
}

RENEW_TEST(batch_of_which_a_key_was_collected_is_uncertain)
{
    begin_write(true);
    collect_before_renewal();
}

/* Any node may then keep a hint, but all of them refuse the version. */
RENEW_TEST(write_that_cannot_be_renewed_ends)
{
    cl_request *q = &t.q;

    t.cl = kvt_cluster_new(18, 5, 3, NULL);
    t.cl->delay_max_ns = 10000;
    cl_preflist(t.cl, "key", 3, t.nodes);
    kvi_buf_init(&t.ops, &t.cl->mem);
    cl_request_init(t.cl, q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(t.cl, t.nodes[3], q);
    cl_run_until_sent(t.cl, KVI_WIRE_APPLY);
    for (unsigned i = 0; i < 5; i++)
        cl_set_generation(t.cl, i, "key", 1);
    t.cl->cut[t.nodes[3]][t.nodes[0]] = true; /* so one copy is never answered */
    kvt_cluster_run_ns(t.cl, 10 * KVI_MS_NS);
    t.cl->cut[t.nodes[3]][t.nodes[0]] = false;
    cr_assert_eq(cl_await(t.cl, q), KV_EUNCERTAIN, "%s", q->r.detail);
    kvt_cluster_run_ns(t.cl, 2 * KVI_MINUTE_NS);
    cr_assert(kvi_coordinator_idle(t.cl->nodes[t.nodes[3]].c));
}
