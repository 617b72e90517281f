/*
 * Reads and scans in a small cluster, one situation at a time.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "support/cluster.h"

static void put(kvt_cluster *cl, unsigned node, const char *key, const char *value)
{
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, key, value);
    cr_assert_eq(kvt_cluster_call(cl, node, &q), KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
}

static int get(kvt_cluster *cl, unsigned node, const char *key, uint8_t r, uint32_t flags,
               char *out)
{
    kvi_object o;
    cl_request q;
    int err;

    cl_request_init(cl, &q, KVI_REQUEST_GET, key, NULL);
    q.r.r = r;
    q.r.flags = flags;
    err = kvt_cluster_call(cl, node, &q);
    out[0] = 0;
    kvi_object_init(&o, &cl->nodes[0].fx.mem);
    if (!err) {
        cr_assert_eq(kvi_object_decode(&o, kvi_buf_slice(&q.r.object)), KV_OK);
        for (uint32_t i = 0; i < o.count; i++) {
            memcpy(out + strlen(out) + 0, o.siblings[i].value.data, o.siblings[i].value.len + 0);
            out[i + 1] = 0; /* each value has one byte */
        }
    }
    kvi_object_deinit(&o);
    cl_request_deinit(&q);
    return err;
}

Test(coordinator_read, repairs_stale_replicas)
{
    kvt_cluster *cl = kvt_cluster_new(23, 3, 3, NULL);
    char out[64] = {0};
    kvi_buf physical;
    unsigned nodes[16];
    kvi_slice key = kvi_slice_of("key", 3), value;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, nodes[0], "key", "a");
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    kvi_buf_init(&physical, &cl->mem);
    cr_assert_eq(kvi_key_data(&physical, 1, kvi_ring_token(cl->ring, key), key), KV_OK);
    cr_assert(kvt_effects_get(&cl->nodes[nodes[1]].fx, kvi_buf_slice(&physical), &value));
    /* Two replicas return to an earlier state: one lacks a later write, the other all of them. */
    {
        kvi_buf old;

        kvi_buf_init(&old, &cl->mem);
        cr_assert_eq(kvi_buf_set(&old, value.data, value.len), KV_OK);
        put(cl, nodes[0], "key", "b");
        kvt_cluster_run_ns(cl, KVI_SECOND_NS);
        kvt_effects_put(&cl->nodes[nodes[1]].fx, kvi_buf_slice(&physical), kvi_buf_slice(&old));
        kvt_effects_put(&cl->nodes[nodes[0]].fx, kvi_buf_slice(&physical), kvi_buf_slice(&old));
        kvi_buf_deinit(&old);
    }
    cr_assert_eq(get(cl, nodes[0], "key", 3, 0, out), KV_OK);
    cr_assert_str_eq(out, "b");
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(cl_holders(cl, 1, key, "b"), 3);
    cr_assert_eq(cl_holders(cl, 1, key, "a"), 0);
    kvi_buf_deinit(&physical);
    kvt_cluster_free(cl);
}

Test(coordinator_read, a_replica_that_cannot_read_is_replaced)
{
    kvt_cluster *cl = kvt_cluster_new(24, 3, 3, NULL);
    char out[64] = {0};
    unsigned nodes[16];

    cl_preflist(cl, "key", 3, nodes);
    put(cl, nodes[0], "key", "a");
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, 1, KV_ECORRUPT);
    cr_assert_eq(get(cl, nodes[0], "key", 2, 0, out), KV_OK);
    cr_assert_str_eq(out, "a");
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, 1, KV_ECORRUPT);
    cr_assert_eq(get(cl, nodes[0], "key", 3, 0, out), KV_ECORRUPT, "never nothing");
    kvt_cluster_free(cl);
}

/* Scans all pages and checks their order. Returns the number of entries. */
static unsigned walk(kvt_cluster *cl, unsigned node, const char *prefix, uint32_t limit)
{
    kvi_buf resume;
    kvi_buf seen;
    cl_request q;
    uint64_t token = 0;
    unsigned count = 0, pages = 0;

    kvi_buf_init(&resume, &cl->nodes[0].fx.mem);
    kvi_buf_init(&seen, &cl->nodes[0].fx.mem);
    do {
        kvi_wire_items_iter it;
        kvi_wire_entry e;

        cl_request_init(cl, &q, KVI_REQUEST_SCAN, "", NULL);
        q.r.scan.prefix = kvi_slice_of(prefix, strlen(prefix));
        q.r.scan.limit = limit;
        q.r.scan.bytes = 100000;
        q.r.scan.has_after = q.r.scan.after_is_position = pages++ > 0;
        q.r.scan.after = kvi_buf_slice(&resume);
        cr_assert_eq(kvt_cluster_call(cl, node, &q), KV_OK, "%s", q.r.detail);
        cr_assert(q.r.entry_count <= limit);
        kvi_wire_items_begin(&it, (kvi_wire_items){q.r.entry_count, kvi_buf_slice(&q.r.entries)});
        while (kvi_wire_entries_next(&it, &e)) {
            cr_assert(kvi_slice_has_prefix(e.key, kvi_slice_of(prefix, strlen(prefix))));
            cr_assert_eq(e.token, kvi_ring_token(cl->ring, e.key));
            cr_assert(e.token > token ||
                      (e.token == token && kvi_slice_cmp(e.key, kvi_buf_slice(&seen)) > 0));
            token = e.token;
            cr_assert_eq(kvi_buf_set(&seen, e.key.data, e.key.len), KV_OK);
            count++;
        }
        cr_assert_eq(kvi_buf_set(&resume, q.r.resume.data, q.r.resume.len), KV_OK);
        cr_assert(!q.r.more || resume.len >= 8);
        cl_request_deinit(&q);
        node = (node + 1) % cl->count; /* any node can continue the scan */
    } while (resume.len > 0);
    kvi_buf_deinit(&resume);
    kvi_buf_deinit(&seen);
    return count;
}

Test(coordinator_read, walks_see_every_key_once_in_order)
{
    kvt_cluster *cl = kvt_cluster_new(26, 5, 3, NULL);
    char key[32];

    cr_assert_eq(walk(cl, 0, "", 10), 0);
    cr_assert_eq(walk(cl, 0, "{p}", 10), 0);
    for (unsigned i = 0; i < 40; i++) {
        snprintf(key, sizeof key, "key%u", i);
        put(cl, i % 5, key, "v");
        snprintf(key, sizeof key, "{p}%u", i);
        put(cl, i % 5, key, "w");
        snprintf(key, sizeof key, "x{p}%u", i);
        put(cl, i % 5, key, "w");
    }
    for (uint32_t limit = 1; limit < 60; limit = limit * 3 + 1) {
        cr_assert_eq(walk(cl, 1, "", limit), 120);
        cr_assert_eq(walk(cl, 2, "{p}", limit), 40);
        cr_assert_eq(walk(cl, 3, "{p}1", limit), 11);
        cr_assert_eq(walk(cl, 3, "x{p}", limit), 40);
        cr_assert_eq(walk(cl, 4, "key", limit), 40);
        cr_assert_eq(walk(cl, 4, "none", limit), 0);
        cr_assert_eq(walk(cl, 4, "{none}", limit), 0);
    }
    cl_isolate(cl, 4, true);
    cl_isolate(cl, 4, false);
    kvt_cluster_free(cl);
}

/* --- tombstone collection --------------------------------------------------------------------- */

/* Stores a node's object of one key under another key. */
static void give(kvt_cluster *cl, unsigned node, const char *key, const char *other)
{
    kvi_slice to = kvi_slice_of(key, strlen(key)), from = kvi_slice_of(other, strlen(other));
    kvi_buf physical, object;
    kvi_object o;

    kvi_buf_init(&physical, &cl->mem);
    kvi_buf_init(&object, &cl->mem);
    kvi_object_init(&o, &cl->mem);
    for (unsigned i = 0; i < cl->count && kvi_object_empty(&o); i++)
        (void)cl_object(cl, i, 1, from, &o);
    cr_assert_eq(kvi_object_encode(&o, &object), KV_OK);
    cr_assert_eq(kvi_key_data(&physical, 1, kvi_ring_token(cl->ring, to), to), KV_OK);
    kvt_effects_put(&cl->nodes[node].fx, kvi_buf_slice(&physical), kvi_buf_slice(&object));
    kvi_object_deinit(&o);
    kvi_buf_deinit(&object);
    kvi_buf_deinit(&physical);
}

#define KEY "{key}1"

/* One replica has missed a delete when it is read. The others are read after all replicas had the
 * tombstone and it was removed. Returns when q is done. */
static void read_around_a_collection(kvt_cluster *cl, cl_request *q)
{
    cl_request dead;
    unsigned nodes[16], origin;

    cl_preflist(cl, KEY, 3, nodes);
    origin = nodes[q->r.scan.others ? 2 : 3];
    put(cl, 0, "other", "a");
    give(cl, nodes[0], KEY, "other");
    cl_request_init(cl, &dead, KVI_REQUEST_DELETE, "other", NULL);
    cr_assert_eq(kvt_cluster_call(cl, 0, &dead), KV_OK);
    cl_request_deinit(&dead);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cl->cut[nodes[1]][origin] = cl->cut[nodes[2]][origin] = true;
    q->r.r = 2;
    kvt_cluster_begin(cl, origin, q);
    kvt_cluster_run_ns(cl, 20 * KVI_MS_NS);
    give(cl, nodes[0], KEY, "other");
    for (unsigned i = 0; i < 3; i++)
        cl_set_generation(cl, nodes[i], KEY, 1);
    kvt_cluster_run_ns(cl, 20 * KVI_MS_NS);
    cl->cut[nodes[1]][origin] = cl->cut[nodes[2]][origin] = false;
    cr_assert_eq(q->dones, 0);
    while (q->dones == 0)
        cr_assert(kvt_cluster_step(cl));
}

Test(coordinator_read, key_collected_during_a_get_does_not_return)
{
    kvt_cluster *cl = kvt_cluster_new(27, 5, 3, NULL);
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_GET, KEY, NULL);
    read_around_a_collection(cl, &q);
    cr_assert_eq(q.r.err, KV_ENOTFOUND, "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

static void scan_around_a_collection(bool others)
{
    kvt_cluster *cl = kvt_cluster_new(28, 5, 3, NULL);
    uint8_t token[8];
    kvi_wire_items_iter it;
    kvi_wire_entry e;
    kvi_object o;
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_SCAN, "", NULL);
    kvi_put_be64(token, kvi_ring_token(cl->ring, kvi_slice_of(KEY, 5)));
    q.r.scan.prefix = kvi_slice_of(KEY, others ? 0 : 5);
    q.r.scan.has_after = q.r.scan.after_is_position = q.r.scan.has_last = q.r.scan.others = others;
    q.r.scan.after = kvi_slice_of(token, sizeof token);
    q.r.scan.last = kvi_get_be64(token);
    q.r.scan.limit = 10;
    q.r.scan.bytes = 100000;
    read_around_a_collection(cl, &q);
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    kvi_object_init(&o, &cl->mem);
    kvi_wire_items_begin(&it, (kvi_wire_items){q.r.entry_count, kvi_buf_slice(&q.r.entries)});
    while (kvi_wire_entries_next(&it, &e)) {
        cr_assert_eq(kvi_object_decode(&o, e.object), KV_OK);
        cr_assert_eq(kvi_object_values(&o, 0), 0);
    }
    kvi_object_deinit(&o);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_read, key_collected_during_a_scan_does_not_return)
{
    scan_around_a_collection(false);
    scan_around_a_collection(true);
}

/* Reads the objects of the other nodes, for a node that has lost its own. */
static int walk_others(kvt_cluster *cl)
{
    cl_request q;
    int err;

    cl_request_init(cl, &q, KVI_REQUEST_SCAN, "", NULL);
    q.r.timeout_ns = 500 * KVI_MS_NS;
    q.r.scan.others = true;
    q.r.scan.limit = 10;
    q.r.scan.bytes = 100000;
    err = kvt_cluster_call(cl, 0, &q);
    cl_request_deinit(&q);
    return err;
}

Test(coordinator_read, read_of_all_others_skips_lost_members)
{
    kvt_cluster *cl = kvt_cluster_new(29, 3, 3, NULL);
    kvi_ring *without;

    put(cl, 0, "key", "1");
    kvt_cluster_crash(cl, 2);
    cr_assert_eq(walk_others(cl), KV_EUNAVAILABLE, "it may come back");
    cr_assert_eq(kvi_ring_mark_lost(cl->ring, 3, &without), KV_OK);
    cl_set_ring(cl, without);
    cr_assert_eq(walk_others(cl), KV_OK);
    kvt_cluster_free(cl);
}

/* The plan that replaces the missed member may need the keys that this scan finds. */
Test(coordinator_read, read_of_all_others_skips_missed_members)
{
    static const kvi_ring_member newcomer = {9, 0, "", "m9", 100, false, false};
    static const kvi_ring_step step = {
        .what = KVI_RING_STEP_REPLACE_MISSED, .node_id = 3, .newcomer = 9, .zone = ""};
    kvt_cluster *cl = kvt_cluster_new(29, 3, 3, NULL);
    kvi_ring *joined, *begun;

    put(cl, 0, "key", "1");
    kvt_cluster_crash(cl, 2);
    cr_assert_eq(kvi_ring_join(cl->ring, &newcomer, &joined), KV_OK);
    cr_assert_eq(kvi_ring_plan(joined, 7, &step, 1, &begun), KV_OK);
    kvi_ring_free(joined);
    cl_set_ring(cl, begun);
    cr_assert_eq(walk_others(cl), KV_OK, "the plan would never end");
    kvt_cluster_free(cl);
}
