/*
 * The calls on data in a KV_SERIALIZABLE cluster. What one node has written, another must read at
 * once. sim/single_writer compares all calls with a model; this test has what needs several nodes
 * or threads.
 */
#ifndef KV_WITHOUT_TCP

#include <stdlib.h>

#include "integration/cluster/serializable.h"
#include "support/awaited.h"

Test(serializable, conditions_and_contexts_hold_across_nodes, FIXTURE)
{
    kv_result first = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    OK(kv_put(nodes[0], "k", 1, "1", 1, NULL, &first));
    op.context = first.context;
    OK(put(nodes[1], "k", "2", &op));
    op.flags = KV_RETURN_CURRENT;
    cr_assert_eq(put(nodes[2], "k", "3", &op), KV_ECONFLICT);
    cr_assert(shows(&got, "2"));
    op.context = got.context;
    OK(kv_add(nodes[0], "k", 1, 40, &op, &first));
    cr_assert_eq(first.sum, 42);
    op = (kv_op)KV_OP_INIT;
    op.condition = KV_IF_ABSENT;
    cr_assert_eq(put(nodes[1], "k", "4", &op), KV_ECONFLICT);
    cr_assert_eq(kv_touch(nodes[2], "none", 4, NULL, NULL), KV_ENOTFOUND);
    expect(nodes[2], "k", "42", NULL);
    op = (kv_op)KV_OP_INIT;
    op.flags = KV_NO_WAIT;
    cr_assert_eq(kv_get(nodes[2], "k", 1, &op, NULL), KV_EBUSY);
    OK(kv_delete(nodes[1], "k", 1, NULL, NULL));
    expect(nodes[0], "k", NULL, NULL);
    kv_result_free(&first);
}

Test(serializable, snapshots_and_iterators_keep_their_state_without_a_majority, FIXTURE)
{
    const kv_slice keys[] = {{"a", 1}, {"b", 1}};
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    int codes[2];
    kv_batch *batch;
    kv_iter *it;

    OK(kv_batch_new(nodes[0], &batch));
    OK(kv_batch_put(batch, "c", 1, "3", 1, NULL));
    OK(kv_batch_put(batch, "a", 1, "1", 1, NULL));
    OK(kv_batch_put(batch, "b", 1, "", 0, NULL));
    OK(kv_batch_commit(batch, NULL, NULL));
    kv_batch_free(batch);
    OK(kv_snapshot(nodes[1], &op.snapshot));
    OK(kv_iter_open(nodes[1], NULL, &it));
    range.from = keys[1];
    OK(kv_delete_range(nodes[2], &range, NULL, NULL));
    expect_all(nodes[2], "a=1 ");
    OK(kv_get_many(nodes[0], keys, 2, NULL, NULL, codes));
    cr_assert(codes[0] == KV_OK && codes[1] == KV_ENOTFOUND);
    close_node(0);
    close_node(2);
    expect(nodes[1], "c", "3", &op);
    OK(kv_iter_seek_last(it));
    expect_rest(it, kv_iter_prev, "c=3 b= a=1 ");
    kv_snapshot_free(op.snapshot);
    op = (kv_op)KV_OP_INIT;
    op.timeout_ms = 100;
    cr_assert_eq(kv_get(nodes[1], "a", 1, &op, NULL), KV_EUNAVAILABLE);
    open_node(0);
    expect_all(nodes[0], "a=1 ");
}

Test(serializable, the_snapshot_of_an_event_loop_is_taken_without_waiting, FIXTURE)
{
    kvt_awaited a = {.db = nodes[2], .step = step, .user = nodes[2]};
    kv_request q = KV_REQUEST_INIT;
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    kv_entry e = KV_ENTRY_INIT;
    int codes[2] = {KV_EBUSY, KV_EBUSY};
    kv_iter *it;

    OK(put(nodes[0], "k", "old", NULL));
    close_node(0);
    close_node(1);
    OK(kv_snapshot(nodes[2], &op.snapshot));
    range.snapshot = op.snapshot;
    OK(kv_iter_open(nodes[2], &range, &it));
    q.call = KV_REQUEST_DELETE;
    q.key = (kv_slice){"k", 1};
    OK(kv_submit(nodes[2], &q, kvt_keep_code, &codes[0], NULL));
    q.call = KV_REQUEST_GET;
    q.op = &op;
    OK(kv_submit(nodes[2], &q, kvt_keep_code, &codes[1], NULL));
    op.flags = KV_NO_WAIT;
    FAILS(kv_get(nodes[2], "k", 1, &op, NULL), KV_EBUSY, "the cluster");
    op.flags = 0;
    open_node(0);
    OK(kvt_await_entry(&a, it, KV_REQUEST_NEXT, &e));
    while (codes[0] == KV_EBUSY || codes[1] == KV_EBUSY)
        step(nodes[2]);
    cr_assert(codes[0] == KV_OK && codes[1] == KV_OK);
    expect(nodes[2], "k", "old", &op);
    expect(nodes[2], "k", NULL, NULL);
    kvt_awaited_clear(&a);
    kv_iter_close(it);
    kv_snapshot_free(op.snapshot);
}

Test(serializable, reads_without_a_majority_fail_and_a_transaction_goes_on_later, FIXTURE)
{
    kvt_awaited a = {.step = step};
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT, at_snapshot = KV_OP_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    OK(put(nodes[0], "k", "v", NULL));
    for (int i = 0; i < NODES; i++)
        close_node(i);
    open_node_with(2, 100);
    a.user = a.db = nodes[2];
    OK(kv_txn_new(nodes[2], &op.txn));
    OK(kv_snapshot(nodes[2], &at_snapshot.snapshot));
    OK(kv_iter_open(nodes[2], NULL, &it));
    cr_assert_eq(kvt_await_entry(&a, it, KV_REQUEST_NEXT, &e), KV_EUNAVAILABLE);
    q.call = KV_REQUEST_GET;
    q.key = (kv_slice){"k", 1};
    q.op = &op;
    cr_assert_eq(kvt_await(&a, &q), KV_EUNAVAILABLE);
    open_node(0);
    op.timeout_ms = PATIENT_MS;
    OK(kvt_await(&a, &q));
    OK(kv_txn_commit(op.txn, &op, NULL));
    while (kv_iter_next(it, &e) == KV_EUNAVAILABLE)
        continue;
    cr_assert_eq(e.value.len, 1);
    q.op = &at_snapshot; /* it must not show a later state */
    cr_assert_eq(kvt_await(&a, &q), KV_EUNAVAILABLE);
    cr_assert_eq(kv_get(nodes[2], "k", 1, &at_snapshot, NULL), KV_EUNAVAILABLE);
    kvt_awaited_clear(&a);
    kv_iter_close(it);
    kv_snapshot_free(at_snapshot.snapshot);
    kv_txn_free(op.txn);
}

Test(serializable, a_keyspace_that_another_node_has_dropped_refuses_calls, FIXTURE)
{
    const kv_watch_options all = {.size = sizeof all, .flags = KV_WATCH_PREFIX};
    kv_policy policy = KV_POLICY_INIT;
    kv *here, *there;
    kv_watch *watch;
    kv_iter *it;
    int err;

    policy.ttl_ms = 3600000;
    OK(kv_space(nodes[0], "s", &policy, &here));
    OK(kv_space(nodes[1], "s", NULL, &there));
    OK(kv_space_policy(there, &policy));
    cr_assert(policy.mode == KV_SERIALIZABLE && policy.ttl_ms == 3600000);
    OK(put(here, "k", "v", NULL));
    expect(there, "k", "v", NULL);
    cr_assert_gt(got.values[0].expires_ms, 0);
    expect(nodes[1], "k", NULL, NULL);
    OK(kv_watch_open(there, &all, &watch));
    OK(kv_close(here));
    OK(kv_space_drop(nodes[0], "s"));
    cr_assert_eq(kv_get(there, "k", 1, NULL, NULL), KV_ENOENT);
    cr_assert_eq(put(there, "k", "w", NULL), KV_ENOENT);
    OK(kv_iter_open(there, NULL, &it));
    cr_assert_eq(kv_iter_next(it, NULL), KV_ENOENT);
    while ((err = kv_watch_next(watch, PATIENT_MS, &got)) == KV_OK)
        continue;
    cr_assert_eq(err, KV_ENOENT);
    kv_watch_close(watch);
    kv_iter_close(it);
    OK(kv_close(there));
    policy = (kv_policy)KV_POLICY_STRONG_INIT;
    cr_assert_eq(kv_space(nodes[2], "s", &policy, &here), KV_EINVAL);
    OK(kv_space(nodes[2], "s", NULL, &here));
    expect_all(here, "");
    OK(kv_close(here));
}

Test(serializable, a_watch_reports_writes_and_expiries_of_another_node, FIXTURE)
{
    const kv_watch_options key = {.size = sizeof key, .key = {"lease", 5}};
    kvt_awaited a = {.db = nodes[1]};
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    OK(put(nodes[0], "lease", "mine", NULL));
    OK(kv_watch_open(nodes[1], &key, &q.watch));
    OK(kv_watch_next(q.watch, PATIENT_MS, &got));
    cr_assert(got.event == KV_EVENT_VALUE && shows(&got, "mine"));
    op.context = got.context;
    op.ttl_ms = 200;
    OK(kv_touch(nodes[2], "lease", 5, &op, NULL));
    q.call = KV_REQUEST_WATCH;
    do
        OK(kvt_await(&a, &q));
    while (a.result.event != KV_EVENT_GONE);
    expect(nodes[0], "lease", NULL, NULL);
    kvt_awaited_clear(&a);
    kv_watch_close(q.watch);
}

Test(serializable, a_watch_that_loses_its_majority_wakes_its_thread, FIXTURE)
{
    const kv_watch_options o = {.size = sizeof o, .key = {"k", 1}};
    const kv_op patient = {.size = sizeof patient, .timeout_ms = PATIENT_MS};
    kv_watch *watch;

    close_node(0);
    open_node_with(0, 2000);
    OK(put(nodes[0], "other", "", &patient));
    OK(kv_watch_open(nodes[0], &o, &watch));
    OK(kv_watch_next(watch, PATIENT_MS, &got));
    close_node(1);
    close_node(2);
    cr_assert_eq(kv_watch_next(watch, PATIENT_MS, &got), KV_EUNAVAILABLE);
    open_node(1);
    OK(kv_watch_next(watch, PATIENT_MS, &got));
    cr_assert_eq(got.event, KV_EVENT_CURRENT);
    kv_watch_close(watch);
}

Test(serializable, a_directory_shows_its_copy_to_a_reader_without_options, FIXTURE)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_op op = KV_OP_INIT;
    char path[300];

    OK(put(nodes[1], "k", "v", NULL));
    close_node(1);
    (void)snprintf(path, sizeof path, "%s/1", dir);
    o.flags = KV_READ_ONLY;
    OK(kv_open(path, &o, &nodes[1]));
    expect_all(nodes[1], "k=v ");
    cr_assert_eq(put(nodes[1], "k", "w", NULL), KV_EREADONLY);
    cr_assert_eq(kv_delete_range(nodes[1], NULL, NULL, NULL), KV_EREADONLY);
    OK(kv_txn_new(nodes[1], &op.txn));
    expect(nodes[1], "k", "v", &op);
    OK(kv_txn_commit(op.txn, NULL, NULL));
    kv_txn_free(op.txn);
}

static kv *open_client(size_t memory)
{
    const char *seed = addresses[0];
    kv_options o = KV_OPTIONS_INIT;
    kv *client;

    o.memory = memory;
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = PATIENT_MS;
    OK(kv_open(NULL, &o, &client));
    return client;
}

Test(serializable, a_value_must_fit_the_member_and_the_client, FIXTURE)
{
    const size_t len = (size_t)8 << 20; /* an eighth of the members' budget */
    kv *large = open_client((size_t)256 << 20), *small = open_client((size_t)8 << 20);
    const kv_watch_options all = {.size = sizeof all, .flags = KV_WATCH_PREFIX};
    uint8_t *bytes = calloc(4, len);
    kv_result r = KV_RESULT_INIT;
    kv_watch *watch;

    cr_assert(bytes);
    FAILS(kv_put(large, "k", 1, bytes, len + 1, NULL, NULL), KV_ETOOBIG, "kv_options.memory there");
    FAILS(kv_put(large, "k", 1, bytes, 4 * len, NULL, NULL), KV_ETOOBIG, "kv_options.memory there");
    OK(kv_put(large, "k", 1, bytes, len, NULL, NULL));
    OK(kv_get(large, "k", 1, NULL, &r));
    cr_assert_eq(r.values[0].len, len);
    FAILS(kv_get(small, "k", 1, NULL, NULL), KV_ETOOBIG, "too large for the client");
    OK(kv_watch_open(small, &all, &watch));
    FAILS(kv_watch_next(watch, PATIENT_MS, &r), KV_ETOOBIG, "too large for the client");
    OK(put(small, "k", "v", NULL));
    while (r.event != KV_EVENT_VALUE)
        OK(kv_watch_next(watch, PATIENT_MS, &r));
    kv_watch_close(watch);
    kv_result_free(&r);
    free(bytes);
    OK(kv_close(large));
    OK(kv_close(small));
}

Test(serializable, a_client_administers_and_has_the_calls_on_data, FIXTURE)
{
    kv *client = open_client(0), *space;
    size_t count = 0;

    OK(kv_wait_cluster(client, NULL));
    OK(kv_members(client, NULL, &count));
    cr_assert_eq(count, NODES);
    OK(put(client, "k", "v", NULL));
    expect(nodes[1], "k", "v", NULL);
    expect(client, "k", "v", NULL);
    OK(kv_space(client, "s", NULL, &space));
    OK(kv_close(space));
    OK(kv_close(client));
}

Test(serializable, a_value_of_the_largest_size_keeps_its_bytes, FIXTURE)
{
    const size_t len = (size_t)8 << 20; /* an eighth of the default budget */
    char *value = malloc(len + 1);

    cr_assert(value);
    memset(value, 'v', len);
    value[len] = '\0';
    OK(put(nodes[1], "k", value, NULL));
    OK(kv_touch(nodes[2], "k", 1, NULL, NULL));
    expect(nodes[0], "k", value, NULL);
    cr_assert_eq(kv_put(nodes[1], "k", 1, value, len + 1, NULL, NULL), KV_ETOOBIG);
    free(value);
}

Test(serializable, a_batch_that_is_full_of_tiny_entries_can_be_committed, FIXTURE)
{
    uint32_t key = 0;
    kv_batch *batch;
    int err;

    OK(kv_batch_new(nodes[1], &batch));
    while ((err = kv_batch_put(batch, &key, sizeof key, "", 0, NULL)) == KV_OK)
        key++;
    cr_assert_eq(err, KV_ETOOBIG);
    OK(kv_batch_commit(batch, NULL, NULL));
    kv_batch_free(batch);
    key--;
    OK(kv_get(nodes[2], &key, sizeof key, NULL, NULL));
}

Test(serializable, a_checkpoint_has_the_writes_of_other_nodes, FIXTURE)
{
    kv_options o = KV_OPTIONS_INIT;
    char path[300];
    kv *copy;

    close_node(1);
    OK(put(nodes[0], "k", "v", NULL));
    open_node(1);
    (void)snprintf(path, sizeof path, "%s/copy", dir);
    OK(kv_checkpoint(nodes[1], path));
    o.flags = KV_READ_ONLY;
    OK(kv_open(path, &o, &copy));
    expect_all(copy, "k=v ");
    OK(kv_close(copy));
}

/* --- dumps ------------------------------------------------------------------------------------ */

static int write_file(void *file, const void *data, size_t len)
{
    return fwrite(data, 1, len, file) == len ? KV_OK : KV_EIO;
}

static int read_file(void *file, void *out, size_t capacity, size_t *len)
{
    *len = fread(out, 1, capacity, file);
    return KV_OK;
}

static void copy_store(kv *from, kv *to, bool keeps)
{
    char path[300];
    FILE *file;

    (void)snprintf(path, sizeof path, "%s/dump", dir);
    file = fopen(path, "w+b");
    cr_assert(file);
    OK(kv_dump(from, write_file, file, NULL));
    rewind(file);
    OK(keeps ? kv_load_missing(to, read_file, NULL, file, NULL)
             : kv_load(to, read_file, file, NULL));
    cr_assert_eq(fclose(file), 0);
}

Test(serializable, a_standalone_store_becomes_a_cluster_and_back, FIXTURE)
{
    kv_policy policy = KV_POLICY_INIT, alone = KV_POLICY_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv *before, *after, *space;
    int64_t expires_ms;

    policy.ttl_ms = 3600000;
    alone.mode = KV_SERIALIZABLE; /* a standalone store ignores it */
    o.policy = &alone;
    OK(kv_open(NULL, &o, &before));
    OK(put(before, "a", "1", NULL));
    OK(put(before, "b", "2", NULL));
    OK(kv_space(before, "s", &policy, &space));
    OK(put(space, "k", "v", NULL));
    expect(space, "k", "v", NULL);
    expires_ms = got.values[0].expires_ms;
    OK(kv_close(space));
    OK(put(nodes[0], "a", "kept", NULL));
    copy_store(before, nodes[1], true);
    expect_all(nodes[2], "a=kept b=2 ");
    copy_store(before, nodes[2], false);
    OK(kv_open(NULL, NULL, &after));
    copy_store(nodes[0], after, false);
    expect_all(after, "a=1 b=2 ");
    OK(kv_space(after, "s", &policy, &space));
    expect(space, "k", "v", NULL);
    cr_assert_lt(llabs(got.values[0].expires_ms - expires_ms), 1000);
    OK(kv_close(space));
    OK(kv_close(after));
    OK(kv_close(before));
}

#endif
