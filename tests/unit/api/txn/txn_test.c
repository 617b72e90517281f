/*
 * Transactions (api/txn*.c): the known anomalies, keyspaces, limits and refusals. The model test
 * compares all their calls with a model (model/txn.c).
 */
#include <stdlib.h>

#include "api/store.h"
#include "support/awaited.h"
#include "support/has_cluster.h"
#include "unit/api/fixture.h"

static kvt_store t;
static kv_op a, b; /* each names a transaction */
static kv_result r;

static void new_txns(void)
{
    a = b = (kv_op)KV_OP_INIT;
    r = (kv_result)KV_RESULT_INIT;
    OK(kv_txn_new(t.db, &a.txn));
    OK(kv_txn_new(t.db, &b.txn));
}

static void free_txns(void)
{
    kv_txn_free(a.txn);
    kv_txn_free(b.txn);
    kv_result_free(&r);
}

static void begin(void)
{
    kvt_store_start(&t, NULL);
    new_txns();
}

static void end(void)
{
    free_txns();
    kvt_store_end(&t);
}

#define TXN_TEST(name) Test(api_txn, name, .init = begin, .fini = end)

static int get(const kv_op *op, const char *key)
{
    return kv_get(t.db, key, strlen(key), op, &r);
}

static int put(const kv_op *op, const char *key, const char *value)
{
    return kv_put(t.db, key, strlen(key), value, strlen(value), op, &r);
}

static int commit(const kv_op *op)
{
    return kv_txn_commit(op->txn, NULL, &r);
}

static bool result_is(const char *value)
{
    return r.count == 1 && kvt_slice_is((kv_slice){r.values[0].data, r.values[0].len}, value);
}

static kv_iter *iterate(const kv_op *op, const char *prefix)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *it;

    range.prefix = (kv_slice){prefix, strlen(prefix)};
    range.txn = op->txn;
    OK(kv_iter_open(t.db, &range, &it));
    return it;
}

static unsigned count_keys(const kv_op *op, const char *prefix)
{
    kv_iter *it = iterate(op, prefix);
    unsigned count = 0;
    int err;

    while ((err = kv_iter_next(it, NULL)) == KV_OK)
        count++;
    cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
    kv_iter_close(it);
    return count;
}

/* --- isolation ---------------------------------------------------------------------------- */

TXN_TEST(only_the_transaction_sees_its_writes_before_the_commit)
{
    OK(put(&a, "k", "mine"));
    kvt_put(t.db, "before", "1"); /* the first read takes the snapshot */
    OK(get(&a, "k"));
    cr_assert(result_is("mine") && r.context.len == 0 && kvt_has(t.db, "k", NULL));
    kvt_put(t.db, "after", "1");
    kvt_put(t.db, "k", "theirs");
    OK(get(&a, "before"));
    OK(commit(&a));
    cr_assert(r.durability == KV_DISK && kvt_has(t.db, "k", "mine"));
    cr_assert(kvt_stats(t.db).batches == 1 && kvt_stats(t.db).puts == 4);
}

TXN_TEST(write_skew_conflicts_and_the_loser_is_empty)
{
    kvt_put(t.db, "x", "on");
    kvt_put(t.db, "y", "on");
    OK(get(&a, "x"));
    OK(get(&b, "y"));
    OK(put(&a, "y", "off"));
    OK(put(&b, "x", "off"));
    OK(commit(&a));
    FAILS(commit(&b), KV_ECONFLICT, "was written");
    FAILS(commit(&b), KV_EINVAL, "its last commit has failed");
    FAILS(commit(&b), KV_EINVAL, "its last commit has failed");
    OK(get(&b, "y"));
    OK(commit(&b));
    OK(commit(&b));
    cr_assert(kvt_has(t.db, "x", "on") && kvt_has(t.db, "y", "off"));
}

TXN_TEST(two_inserts_into_an_empty_range_conflict)
{
    cr_assert(count_keys(&a, "room/") == 0 && count_keys(&b, "room/") == 0);
    OK(put(&a, "room/ann", ""));
    OK(put(&b, "room/bob", ""));
    OK(commit(&a));
    FAILS(commit(&b), KV_ECONFLICT, "was written");
}

TXN_TEST(key_that_was_deleted_and_put_again_conflicts)
{
    kvt_put(t.db, "k", "v");
    OK(get(&a, "k"));
    OK(put(&a, "other", "v"));
    kvt_delete(t.db, "k");
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    kvt_put(t.db, "k", "v");
    FAILS(commit(&a), KV_ECONFLICT, "was written");
}

TXN_TEST(durable_commit_without_writes_syncs_what_it_has_read)
{
    kv_op lax = KV_OP_INIT;
    uint64_t syncs;

    lax.durability = KV_OS;
    OK(put(&lax, "k", "v"));
    syncs = kvt_stats(t.db).log_syncs;
    OK(get(&a, "k"));
    OK(kv_txn_commit(a.txn, &lax, NULL));
    cr_assert_eq(kvt_stats(t.db).log_syncs, syncs);
    for (unsigned i = 0; i < 2; i++) {
        OK(get(&a, "k"));
        OK(kv_txn_commit(a.txn, &a, &r));
        cr_assert(r.durability == KV_DISK && kvt_stats(t.db).log_syncs == syncs + 1);
    }
}

TXN_TEST(keyspace_with_writes_is_in_use_and_one_that_was_only_read_may_be_dropped)
{
    kv *space;

    OK(kv_space(t.db, "s", NULL, &space));
    kvt_put(space, "k", "v");
    OK(kv_put(space, "new", 3, "v", 1, &a, NULL));
    OK(kv_get(space, "k", 1, &b, NULL));
    OK(kv_close(space));
    FAILS(kv_space_drop(t.db, "s"), KV_EBUSY, "transaction");
    OK(commit(&a));
    OK(kv_space_drop(t.db, "s"));
    FAILS(commit(&b), KV_ECONFLICT, "was written");
}

TXN_TEST(iterator_of_an_ended_transaction_keeps_its_entry_and_can_be_renewed)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it = iterate(&a, "");

    OK(put(&a, "k", "first"));
    OK(kv_iter_next(it, &e));
    OK(put(&a, "k", "other"));
    OK(commit(&a));
    cr_assert(kvt_slice_is(e.key, "k") && memcmp(e.value.data, "first", 5) == 0);
    FAILS(kv_iter_next(it, &e), KV_EINVAL, "committed or freed");
    FAILS(kv_iter_seek_last(it), KV_EINVAL, "committed or freed");
    FAILS(kv_iter_renew(it, NULL), KV_EINVAL, "committed or freed");
    range.txn = b.txn;
    OK(kv_iter_renew(it, &range));
    kv_txn_free(b.txn);
    b.txn = NULL;
    FAILS(kv_iter_prev(it, &e), KV_EINVAL, "committed or freed");
    range.txn = NULL;
    OK(kv_iter_renew(it, &range));
    OK(kv_iter_next(it, &e));
    kv_iter_close(it);
}

/* --- additions and conditions ------------------------------------------------------------- */

static int add(const kv_op *op, const char *key, int64_t delta)
{
    return kv_add(t.db, key, strlen(key), delta, op, &r);
}

TXN_TEST(addition_reads_its_key_and_sees_earlier_ones)
{
    kvt_put(t.db, "n", "10");
    OK(add(&a, "n", 5));
    OK(add(&a, "n", -20));
    cr_assert(r.sum == -5 && r.context.len == 0 && kvt_has(t.db, "n", "10"));
    FAILS(add(&a, "n", INT64_MIN), KV_ERANGE, "does not fit");
    OK(put(&a, "text", "ten"));
    FAILS(add(&a, "text", 1), KV_ERANGE, "not an int64_t");
    OK(add(&b, "n", 1));
    OK(commit(&a));
    FAILS(commit(&b), KV_ECONFLICT, "was written");
    cr_assert(kvt_has(t.db, "n", "-5") && kvt_has(t.db, "text", "ten"));
}

TXN_TEST(addition_sets_the_expiry_only_if_it_creates_the_key)
{
    kv_op expiring = a;

    expiring.ttl_ms = 100;
    kvt_put(t.db, "lasting", "1");
    OK(add(&expiring, "lasting", 1));
    OK(add(&expiring, "n", 1));
    kvt_pass_ms(&t, 50);
    OK(add(&expiring, "n", 1));
    OK(commit(&a));
    OK(add(&expiring, "n", 1));
    OK(commit(&a));
    kvt_pass_ms(&t, 49);
    OK(add(&expiring, "n", 1));
    cr_assert_eq(r.sum, 4);
    kvt_pass_ms(&t, 1);
    FAILS(commit(&a), KV_ECONFLICT, "has expired");
    cr_assert(kvt_has(t.db, "n", NULL) && kvt_has(t.db, "lasting", "2"));
}

TXN_TEST(failed_condition_can_return_what_the_transaction_sees)
{
    kv_op op = a;

    op.flags = KV_RETURN_CURRENT;
    op.condition = KV_IF_ABSENT;
    OK(add(&op, "k", 7));
    FAILS(put(&op, "k", "v"), KV_ECONFLICT, "KV_IF_ABSENT");
    cr_assert(result_is("7") && r.context.len == 0);
    op.condition = KV_IF_PRESENT;
    FAILS(add(&op, "other", 1), KV_ECONFLICT, "KV_IF_PRESENT");
    cr_assert_eq(r.count, 0);
}

/* --- limits and memory -------------------------------------------------------------------- */

static void transfer(void)
{
    OK(get(&a, "x"));
    OK(get(&a, "y"));
    OK(put(&a, "x", "1"));
    OK(put(&a, "y", "2"));
    kvt_put(t.db, "beside", "v");
    OK(commit(&a));
}

TXN_TEST(reused_transaction_allocates_nothing)
{
    size_t calls;

    kvt_put(t.db, "x", "0");
    kvt_put(t.db, "y", "0");
    transfer();
    calls = atomic_load(&t.env.alloc.calls);
    for (unsigned i = 0; i < 10; i++)
        transfer();
    cr_assert_eq(atomic_load(&t.env.alloc.calls), calls);
}

TXN_TEST(reads_and_writes_have_the_limit_of_a_batch)
{
    size_t most = t.db->store->value_max, rest = t.db->store->batch_max - (2 + most) - 2;
    uint64_t used = kvt_stats(t.db).memory_used;
    char *large = calloc(most, 1);

    cr_assert_not_null(large);
    OK(kv_put(t.db, "a", 1, large, most, &a, NULL));
    cr_assert_gt(kvt_stats(t.db).memory_used, used + most - 1);
    FAILS(kv_put(t.db, "b", 1, large, rest + 1, &a, NULL), KV_ETOOBIG, "transaction");
    OK(kv_put(t.db, "b", 1, large, rest, &a, NULL));
    FAILS(get(&a, "c"), KV_ETOOBIG, "transaction");
    OK(commit(&a));
    OK(get(NULL, "b"));
    cr_assert_eq(r.values[0].len, rest);
    free(large);
}

/** Puts or gets short keys until a call fails. Returns its error. */
static int fill(const kv_op *op, bool writes)
{
    int err = KV_OK;

    for (unsigned i = 0; err == KV_OK || err == KV_ENOTFOUND; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "%08u", i);
        err = writes ? put(op, key, "12345678") : get(op, key);
    }
    return err;
}

TXN_TEST(full_transactions_leave_space_for_writers_and_can_be_committed)
{
    static const char large[512 << 10];
    kv_options o = KV_OPTIONS_INIT;

    o.memory = 4 << 20;
    for (unsigned in_memory = 0; in_memory < 2; in_memory++) {
        size_t before;

        free_txns();
        OK(kv_close(t.db));
        OK(kvi_api_open(in_memory ? NULL : "small", &o, &t.env.os, NULL, &t.db));
        new_txns();
        before = t.env.alloc.bytes;
        FAILS(fill(&a, true), KV_ETOOBIG, "the transaction has");
        FAILS(fill(&b, false), KV_EBUSY, "all transactions together");
        cr_assert_leq(t.env.alloc.bytes - before, o.memory / 4 + 8192);
        for (unsigned i = 0; i < 2000; i++)
            OK(kv_put(t.db, "other", 5, large, 1000, NULL, NULL));
        OK(commit(&a));
        cr_assert(kvt_has(t.db, "00005000", "12345678"));
        FAILS(fill(&b, false), KV_ETOOBIG, "the transaction has");
        FAILS(commit(&b), KV_ECONFLICT, "was written");
        OK(kv_put(t.db, "k", 1, large, sizeof large, &a, NULL));
        OK(commit(&a));
        cr_assert_leq(t.db->store->txn_pools.used, o.memory / 32);
    }
}

TXN_TEST(commit_without_memory_writes_nothing_and_leaves_the_transaction_empty)
{
    static const char large[20000];
    int err = KV_ENOMEM;
    size_t at = 0;

    kvt_put(t.db, "room/ann", "");
    for (; err == KV_ENOMEM; at++) {
        cr_assert(kvt_has(t.db, "k", NULL));
        cr_assert_eq(count_keys(&a, "room/"), 1);
        OK(kv_put(t.db, "k", 1, large, sizeof large, &a, NULL));
        kvt_put(t.db, "beside", "v");
        kvi_sim_alloc_reset(&t.env.alloc, at, false);
        err = commit(&a);
        kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        cr_assert_eq(commit(&a), err ? KV_EINVAL : KV_OK);
    }
    cr_assert(err == KV_OK && at > 2, "%s", kv_error_detail());
    OK(get(NULL, "k"));
}

/* The engine reserves such a write a second time, in the next segment of the log. */
TXN_TEST(commit_that_only_deletes_survives_a_full_disk)
{
    kvi_sim_fs_faults full = {.fail_call = KVI_SIM_CALL_WRITE, .fail_with = KV_ENOSPC};

    kvt_put(t.db, "k", "v");
    (void)kvi_sim_exec_run_all(&t.env.exec, 100);
    OK(get(&a, "k"));
    OK(kv_delete(t.db, "k", 1, &a, NULL));
    kvi_sim_fs_reset_counts(t.env.fs);
    kvi_sim_fs_set_faults(t.env.fs, &full);
    OK(commit(&a));
    cr_assert(kvi_sim_fs_get_counts(t.env.fs)->failed == 1 && kvt_has(t.db, "k", NULL));
}

TXN_TEST(number_of_deleted_ranges_is_limited)
{
    for (unsigned i = 0; i < KV_BATCH_RANGES_MAX; i++)
        OK(kv_delete_range(t.db, NULL, &a, NULL));
    FAILS(kv_delete_range(t.db, NULL, &a, NULL), KV_ETOOBIG, "ranges");
    OK(commit(&a));
}

/* --- refusals ----------------------------------------------------------------------------- */

static void never_called(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    abort();
}

TXN_TEST(other_calls_refuse_a_transaction)
{
    kv_request request = KV_REQUEST_INIT;
    kv_size_estimate estimate = KV_SIZE_ESTIMATE_INIT;
    kv_range range = KV_RANGE_INIT;
    kv_batch *batch;

    request.call = KV_REQUEST_BATCH;
    request.op = &a;
    FAILS(kv_submit(t.db, &request, never_called, NULL, NULL), KV_EINVAL, "kv_op.txn");
    range.txn = a.txn;
    OK(kv_batch_new(t.db, &batch));
    FAILS(kv_batch_put(batch, "k", 1, "v", 1, &a), KV_EINVAL, "kv_op.txn");
    FAILS(kv_batch_commit(batch, &a, NULL), KV_EINVAL, "kv_op.txn");
    FAILS(kv_batch_delete_range(batch, &range), KV_EINVAL, "kv_range.txn");
    kv_batch_free(batch);
    FAILS(kv_delete_range(t.db, &range, NULL, NULL), KV_EINVAL, "kv_range.txn");
    FAILS(kv_range_size(t.db, &range, &estimate), KV_EINVAL, "kv_range.txn");
    FAILS(kv_compact(t.db, &range, NULL, NULL, NULL), KV_EINVAL, "kv_range.txn");
    FAILS(kv_close(t.db), KV_EBUSY, "2 transactions");
}

TXN_TEST(fields_without_a_meaning_are_refused_and_nothing_is_lost)
{
    kv_range range = KV_RANGE_INIT;
    kv_op op = a;
    kv_iter *it;

    OK(put(&a, "k", "v"));
    op.durability = KV_OS;
    FAILS(put(&op, "k", "w"), KV_EINVAL, "kv_op.durability");
    op = a;
    op.context = (kv_slice){"c", 1};
    FAILS(put(&op, "k", "w"), KV_EINVAL, "kv_op.context");
    FAILS(kv_txn_commit(a.txn, &op, NULL), KV_EINVAL, "kv_op.context");
    FAILS(kv_txn_commit(a.txn, &b, NULL), KV_EINVAL, "kv_op.txn");
    op = a;
    OK(kv_snapshot(t.db, &op.snapshot));
    FAILS(get(&op, "k"), KV_EINVAL, "kv_op.snapshot");
    range.txn = a.txn;
    range.snapshot = op.snapshot;
    FAILS(kv_iter_open(t.db, &range, &it), KV_EINVAL, "kv_range.snapshot");
    kv_snapshot_free(op.snapshot);
    op = (kv_op)KV_OP_INIT;
    range = (kv_range)KV_RANGE_INIT;
    op.reserved = range.reserved = UINT64_C(1) << 40;
    FAILS(get(&op, "k"), KV_EINVAL, "kv_op.reserved");
    FAILS(kv_iter_open(t.db, &range, &it), KV_EINVAL, "kv_range.reserved");
    FAILS(kv_txn_new(t.db, NULL), KV_EINVAL, "out");
    FAILS(kv_txn_commit(NULL, NULL, NULL), KV_EINVAL, "txn");
    kv_txn_free(NULL);
    OK(commit(&a));
    cr_assert(kvt_has(t.db, "k", "v"));
}

TXN_TEST(other_stores_refuse_it_and_a_placed_one_has_none)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_range range = KV_RANGE_INIT;
    kvi_api_open_env open_env = {.env = NULL};
    kvt_store other;
    kv_iter *it;
    kv_txn *txn;

    range.txn = a.txn;
    kvt_store_start(&other, NULL);
    FAILS(kv_get(other.db, "k", 1, &a, NULL), KV_EINVAL, "another store");
    FAILS(kv_iter_open(other.db, &range, &it), KV_EINVAL, "another store");
    kvt_store_end(&other);
    NEEDS_CLUSTER();
    o.layout = KV_PLACED;
    o.mode = KV_STEPPED;
    kvt_machine_start(&other);
    open_env.env = &other.env.os;
    OK(kvi_api_open_over("store", &o, &open_env, &other.db));
    FAILS(kv_txn_new(other.db, &txn), KV_ENOTSUP, "KV_STRONG");
    FAILS(kv_put(other.db, "k", 1, "v", 1, &a, NULL), KV_ENOTSUP, "no transactions");
    FAILS(kv_iter_open(other.db, &range, &it), KV_ENOTSUP, "no transactions");
    kvt_store_end(&other);
}

TXN_TEST(read_only_store_has_transactions_that_read)
{
    kv_options o = KV_OPTIONS_INIT;

    kvt_put(t.db, "k", "v");
    free_txns();
    o.flags = KV_READ_ONLY;
    kvt_store_reopen(&t, &o);
    new_txns();
    OK(get(&a, "k"));
    FAILS(put(&a, "k", "w"), KV_EREADONLY, "reading only");
    FAILS(kv_delete_range(t.db, NULL, &a, NULL), KV_EREADONLY, "reading only");
    b.durability = KV_DISK;
    FAILS(kv_txn_commit(b.txn, &b, NULL), KV_ENOTSUP, "reading only");
    OK(commit(&a));
}

TXN_TEST(an_iterator_that_was_opened_behind_a_request_ends_with_the_commit)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_request q = KV_REQUEST_INIT;
    kv_range range = KV_RANGE_INIT;
    int code = KV_EBUSY;
    kv_iter *it;
    kv *db;

    o.mode = KV_STEPPED;
    OK(kv_open(NULL, &o, &db));
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){"k", 1};
    OK(kv_submit(db, &q, kvt_keep_code, &code, NULL));
    OK(kv_txn_new(db, &range.txn));
    OK(kv_iter_open(db, &range, &it));
    OK(kv_txn_commit(range.txn, NULL, NULL));
    FAILS(kv_iter_next(it, NULL), KV_EINVAL, "was committed or freed");
    kv_iter_close(it);
    kv_txn_free(range.txn);
    OK(kv_close(db));
    OK(code);
}
