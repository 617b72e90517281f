/*
 * Writes and reads while the ring changes, by the ring documents that nodes know
 * (tests/support/change.h).
 */
#include <criterion/criterion.h>
#include <string.h>

#include "support/change.h"
#include "support/check.h"
#include "system/base/bytes.h"

#define SECOND KVI_SECOND_NS

Test(coordinator_change, a_write_is_held_by_w_of_both_lists)
{
    cl_request q;
    char key[16];
    kvt_change c;

    kvt_change_begin(&c, 1, 5, 3);
    for (enum kvt_stage stage = KVT_BEGUN; stage <= KVT_TURNED; stage++) {
        kvt_change_adopt_all(&c, stage);
        for (unsigned i = 0; i < 20; i++) {
            kvt_change_moving_key(&c, i, key);
            OK(kvt_change_put(&c, i % 5, key, "value", KV_OVERWRITE, &q));
            cr_assert(q.r.acks == q.r.primaries && q.r.acks >= 2 && q.r.acks <= 3);
            cr_assert_geq(kvt_change_count(&c, KVT_BEFORE, key, "value"), 2);
            cr_assert_geq(kvt_change_count(&c, KVT_AFTER, key, "value"), 2);
        }
    }
    kvt_change_end(&c);
}

/* The ring grows from two members to three, so KV_ALL means two nodes of one list and three of the
 * other. */
Test(coordinator_change, reports_the_acks_of_the_larger_list)
{
    cl_request q;
    kvt_change c;

    kvt_change_begin(&c, 7, 3, 3);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    cl_request_init(c.cl, &q, KVI_REQUEST_PUT, "key", "value");
    q.r.w = KV_ALL;
    OK(kvt_cluster_call(c.cl, c.newcomer == 0 ? 1 : 0, &q));
    cr_assert_eq(q.r.acks, 3);
    cl_request_deinit(&q);
    kvt_change_end(&c);
}

/* Writes while the coordinator reaches no other node of one list, but w nodes of the other. */
static void put_beside(enum kvt_stage stage, enum kvt_stage silent, enum kvt_stage there)
{
    unsigned coordinator = CL_NONE, both = 0;
    char key[16];
    cl_request q;
    kvt_change c;

    kvt_change_begin(&c, 6, 5, 3);
    kvt_change_adopt_all(&c, stage);
    kvt_change_moving_key(&c, 0, key);
    for (unsigned i = 0; i < 5; i++)
        if (kvt_change_owns(&c, silent, key, i) && kvt_change_owns(&c, there, key, i) &&
            both++ == 0)
            coordinator = i;
    cr_assert_eq(both, 2);
    cl_request_init(c.cl, &q, KVI_REQUEST_PUT, key, "value");
    q.r.flags = KV_PRIMARIES_ONLY;
    kvt_cluster_begin(c.cl, coordinator, &q);
    cl_run_until_sent(c.cl, KVI_WIRE_APPLY);
    for (unsigned i = 0; i < 5; i++)
        if (i != coordinator && kvt_change_owns(&c, silent, key, i))
            c.cl->cut[coordinator][i] = true; /* no node notices */
    cr_assert_eq(cl_await(c.cl, &q), KV_EUNCERTAIN);
    cr_assert(q.r.acks == 1 && q.r.primaries == 1);
    cl_request_deinit(&q);
    kvt_change_end(&c);
}

Test(coordinator_change, w_of_one_list_is_not_enough)
{
    for (enum kvt_stage stage = KVT_BEGUN; stage <= KVT_TURNED; stage++) {
        put_beside(stage, KVT_BEFORE, KVT_AFTER);
        put_beside(stage, KVT_AFTER, KVT_BEFORE);
    }
}

Test(coordinator_change, node_missing_in_either_list_gets_a_fallback_replica)
{
    cl_request q;
    char key[16];
    kvt_change c;

    kvt_change_begin(&c, 2, 4, 1);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    kvt_change_moving_key(&c, 0, key);
    cl_isolate(c.cl, c.newcomer, true);
    cr_assert_eq(kvt_change_put(&c, 0, key, "no", KV_PRIMARIES_ONLY, &q), KV_EUNAVAILABLE);
    cr_assert_eq(cl_holders(c.cl, 1, kvi_slice_of(key, strlen(key)), "no"), 0);
    OK(kvt_change_put(&c, 0, key, "value", 0, &q));
    cr_assert(q.r.acks == 1 && q.r.fallbacks == 1, "the new list has none but a stand-in");
    cl_isolate(c.cl, c.newcomer, false);
    kvt_cluster_run_ns(c.cl, 60 * SECOND);
    cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "value"), 1);
    kvt_change_end(&c);
}

/* The ring changes between the stages of a write, so the new document decides about its
 * acknowledgement. */
Test(coordinator_change, write_in_flight_follows_the_ring)
{
    unsigned overtaken = 0;
    cl_request q;
    char key[16];
    kvt_change c;

    for (uint64_t seed = 1; seed <= 60; seed++) {
        enum kvt_stage from = (enum kvt_stage)(seed % 3);

        kvt_change_begin(&c, seed, 5, 3);
        kvt_change_adopt_all(&c, from);
        kvt_change_moving_key(&c, (unsigned)seed % 10, key);
        cl_request_init(c.cl, &q, KVI_REQUEST_PUT, key, "value");
        kvt_cluster_begin(c.cl, (unsigned)seed % 5, &q);
        for (unsigned i = 0; i < seed && q.dones == 0; i++)
            kvt_cluster_step(c.cl);
        overtaken += q.dones == 0;
        kvt_change_adopt_all(&c, from + 1);
        if (q.dones == 0) {
            while (q.dones == 0)
                kvt_cluster_step(c.cl);
            OK(q.r.err);
            cr_assert_geq(kvt_change_count(&c, KVT_AFTER, key, "value"), 2, "seed %u",
                          (unsigned)seed);
        }
        kvt_cluster_run_ns(c.cl, 2 * SECOND);
        cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "value"), 3, "seed %u: it goes on",
                     (unsigned)seed);
        cl_request_deinit(&q);
        kvt_change_end(&c);
    }
    cr_assert_gt(overtaken, 20);
}

Test(coordinator_change, reads_ask_the_old_owners_until_it_has_turned)
{
    cl_request q;
    char key[16];
    kvt_change c;

    kvt_change_begin(&c, 3, 4, 1);
    c.cl->compares = false; /* no data is moved */
    kvt_change_moving_key(&c, 0, key);
    OK(kvt_change_put(&c, 0, key, "value", 0, &q));
    kvt_change_adopt_all(&c, KVT_BEGUN);
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(kvt_change_get(&c, i, key, "value", 1), 1);
    kvt_change_adopt_all(&c, KVT_TURNED);
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(kvt_change_get(&c, i, key, "value", 1), 0);
    kvt_change_end(&c);
}

/* If the disk loses keys that the node has fetched, they would be missing as soon as the ring
 * turns. */
Test(coordinator_change, new_owner_can_read_from_all_owners)
{
    uint8_t token[8];
    char key[16];
    cl_request q;
    kvt_change c;

    for (uint8_t n = 1; n <= 3; n++) {
        kvt_change_begin(&c, n, 4, n);
        c.cl->compares = false;
        kvt_change_moving_key(&c, 0, key);
        OK(kvt_change_put(&c, 0, key, "value", 0, &q));
        kvt_change_adopt_all(&c, KVT_BEGUN);
        kvi_put_be64(token, kvi_ring_token(c.docs[KVT_BEGUN], kvi_slice_of(key, strlen(key))));
        cl_request_init(c.cl, &q, KVI_REQUEST_SCAN, key, NULL);
        q.r.scan.has_after = q.r.scan.after_is_position = q.r.scan.others = true;
        q.r.scan.after = kvi_slice_of(token, sizeof token);
        q.r.scan.limit = 1;
        q.r.scan.bytes = 1000;
        OK(kvt_cluster_call(c.cl, c.newcomer, &q));
        cr_assert_eq(q.r.entry_count, 1);
        cl_request_deinit(&q);
        kvt_change_end(&c);
    }
}

/* A node that is not an owner by its own document may have deleted the key, so its answer without
 * an object does not count. */
Test(coordinator_change, empty_answer_of_a_former_owner_does_not_count)
{
    char key[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 4, 4, 1);
    kvt_change_moving_key(&c, 0, key);
    kvt_change_adopt_all(&c, KVT_AFTER);
    for (unsigned i = 0; i < 3; i++) {
        if (!kvt_change_owns(&c, KVT_BEFORE, key, i))
            continue;
        kvt_change_adopt(&c, (i + 1) % 3, KVT_BEGUN); /* further behind than a member ever is */
        cl_request_init(c.cl, &q, KVI_REQUEST_GET, key, NULL);
        q.r.timeout_ns = SECOND;
        cr_assert_eq(kvt_cluster_call(c.cl, (i + 1) % 3, &q), KV_EUNAVAILABLE);
        cl_request_deinit(&q);
    }
    kvt_change_end(&c);
}

/* A ring change does not wait for clients, so a client may be any number of documents behind. */
Test(coordinator_change, a_read_of_a_client_begins_again_by_the_new_ring)
{
    unsigned client = 0;
    char key[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 5, 4, 1);
    kvt_change_moving_key(&c, 0, key);
    while (kvt_change_owns(&c, KVT_BEFORE, key, client))
        client++;
    kvt_change_adopt_all(&c, KVT_AFTER);
    OK(kvt_change_put(&c, c.newcomer, key, "value", 0, &q));
    kvt_change_adopt(&c, client, KVT_BEFORE);
    c.cl->nodes[client].fx.cluster.outside = true;
    cl_request_init(c.cl, &q, KVI_REQUEST_GET, key, NULL);
    kvt_cluster_begin(c.cl, client, &q);
    kvt_cluster_run_ns(c.cl, SECOND / 10);
    cr_assert_eq(q.dones, 0, "the former owner has answered for the present one");
    kvt_change_adopt(&c, client, KVT_AFTER);
    kvt_cluster_run_ns(c.cl, SECOND / 10);
    cr_assert(q.dones == 1 && q.r.err == KV_OK, "a read of a client went on by an old ring");
    cl_request_deinit(&q);
    kvt_change_end(&c);
}

/* Nor does a ring change wait for a missed member. The former owner still has an object. */
static void read_across_a_change(bool at_new_owner)
{
    unsigned reader, former = 0;
    kvi_object found;
    char key[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 5, 4, 1);
    kvt_change_moving_key(&c, 0, key);
    while (!kvt_change_owns(&c, KVT_BEFORE, key, former))
        former++;
    reader = at_new_owner ? c.newcomer : former == 0;
    c.cl->compares = false; /* so the former owner deletes nothing */
    OK(kvt_change_put(&c, former, key, "old", 0, &q));
    kvt_change_adopt_all(&c, KVT_AFTER);
    OK(kvt_change_put(&c, c.newcomer, key, "new", 0, &q));
    kvt_change_adopt(&c, reader, KVT_BEFORE);
    cl_request_init(c.cl, &q, KVI_REQUEST_GET, key, NULL);
    q.r.flags = KV_PRIMARIES_ONLY;
    c.cl->cut[reader][former] = true;
    kvt_cluster_begin(c.cl, reader, &q);
    kvt_cluster_run_ns(c.cl, SECOND / 100);
    kvt_change_adopt(&c, reader, KVT_AFTER);
    c.cl->cut[reader][former] = false;
    kvt_cluster_run_ns(c.cl, SECOND);
    cr_assert(q.dones == 1 && q.r.err == KV_OK, "%s", q.r.detail);
    kvi_object_init(&found, &c.cl->mem);
    OK(kvi_object_decode(&found, kvi_buf_slice(&q.r.object)));
    cr_assert_eq(cl_copies(&found, "new"), 1, "a read has missed an acknowledged write");
    kvi_object_deinit(&found);
    cl_request_deinit(&q);
    kvt_change_end(&c);
}

Test(coordinator_change, a_read_of_a_member_that_returns_does_not_end_by_its_old_ring)
{
    read_across_a_change(false);
    read_across_a_change(true);
}

/* A lost node never fetches its hints, and they would use up the space for other hints. */
Test(coordinator_change, no_hints_are_kept_for_a_lost_member)
{
    kvt_cluster *cl = kvt_cluster_new(5, 5, 3, NULL);
    unsigned nodes[CL_NODES_MAX];
    kvi_ring *made;
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    OK(kvi_ring_mark_lost(cl->ring, nodes[1] + 1, &made));
    cl_set_ring(cl, made);
    cl_isolate(cl, nodes[1], true);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    OK(kvt_cluster_call(cl, nodes[0], &q));
    cl_request_deinit(&q);
    kvt_cluster_run_ns(cl, 5 * SECOND);
    cr_assert_eq(cl_holders(cl, KVI_RING_SPACE_DEFAULT, kvi_slice_of("key", 3), "value"), 2);
    for (unsigned i = 0; i < cl->count; i++)
        cr_assert_eq(kvi_hints_kept_for(&cl->nodes[i].r->replica.hints, 0), 0);
    kvt_cluster_free(cl);
}

/* The coordinator offers the write to witnesses, and is no longer a primary when the first one
 * answers. */
Test(coordinator_change, former_primary_does_not_count_with_primaries_only)
{
    unsigned nodes[16], former;
    char key[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 7, 5, 3);
    for (unsigned nth = 0; nth == 0 || kvt_change_owns(&c, KVT_AFTER, key, nodes[0]); nth++) {
        kvt_change_moving_key(&c, nth, key);
        cl_preflist(c.cl, key, 3, nodes);
    }
    former = nodes[0];
    for (unsigned i = 0; i < 5; i++)
        c.cl->cut[i][former] = i != former; /* no node notices */
    cl_request_init(c.cl, &q, KVI_REQUEST_PUT, key, "value");
    q.r.flags = KV_PRIMARIES_ONLY;
    kvt_cluster_begin(c.cl, former, &q);
    kvt_cluster_run_ns(c.cl, SECOND / 50);
    for (enum kvt_stage stage = KVT_BEGUN; stage < KVT_STAGES; stage++)
        kvt_change_adopt_all(&c, stage);
    c.cl->cut[nodes[1]][former] = false;
    kvt_cluster_run_ns(c.cl, SECOND / 2);
    cr_assert_eq(q.dones, 0);
    memset(c.cl->cut, 0, sizeof c.cl->cut);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(c.cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cr_assert_geq(q.r.primaries, 2);
    cr_assert_eq(q.r.fallbacks, 0);
    cl_request_deinit(&q);
    kvt_change_end(&c);
}
