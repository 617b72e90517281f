/*
 * Ownership, cancellation, kv_close() and misuse of submitted batches, iterators and transactions.
 * The model test and the swarm check their answers.
 */
#include "support/awaited.h"
#include "support/has_cluster.h"
#include "unit/api/fixture.h"

static kvt_store t;
static kvt_awaited a;
static kv_op in_txn;
static kv_request batch, page, get, commit;
static unsigned started, ended, canceled;

static void step(void *unused)
{
    (void)unused;
    OK(kv_step(t.db, 0));
}

static void note_end(void *user, uint64_t ticket, int err, const kv_result *r)
{
    kv_entry e = KV_ENTRY_INIT;

    (void)user, (void)ticket;
    cr_assert(err == KV_OK || err == KV_ECANCELED, "%s", kv_error_detail());
    FAILS(kv_result_entry(r, r->count, &e), KV_EINVAL, "entries");
    ended++;
    canceled += err == KV_ECANCELED;
}

static int submit(const kv_request *q, uint64_t *ticket)
{
    int err = kv_submit(t.db, q, note_end, NULL, ticket);

    started += !err;
    return err;
}

static void step_to_the_end(void)
{
    while (ended < started)
        step(NULL);
}

static void begin(uint8_t layout)
{
    const kv_options o = {
        .size = sizeof o, .memory = 4 << 20, .layout = layout, .mode = KV_STEPPED};
    kv_range range = {.size = sizeof range, .prefix = {"{p}", 3}};

    kvt_store_start(&t, &o);
    a = (kvt_awaited){.db = t.db, .step = step};
    started = ended = canceled = 0;
    kvt_put(t.db, "{p}a", "1");
    kvt_put(t.db, "{p}b", "2");
    in_txn = (kv_op)KV_OP_INIT;
    batch = (kv_request){.size = sizeof batch, .call = KV_REQUEST_BATCH};
    page = (kv_request){.size = sizeof page, .call = KV_REQUEST_NEXT};
    get = commit = (kv_request){.size = sizeof commit, .call = KV_REQUEST_COMMIT, .op = &in_txn};
    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){"{p}a", 4};
    if (layout == KV_ORDERED) {
        OK(kv_snapshot(t.db, &range.snapshot));
        OK(kv_txn_new(t.db, &in_txn.txn));
        OK(kv_put(t.db, "txn", 3, "t", 1, &in_txn, NULL));
    }
    OK(kv_batch_new(t.db, &batch.batch));
    OK(kv_batch_put(batch.batch, "batch", 5, "b", 1, NULL));
    OK(kv_iter_open(t.db, &range, &page.iter));
    kv_snapshot_free(range.snapshot);
}

static void free_objects(void)
{
    kv_batch_free(batch.batch);
    kv_iter_close(page.iter);
    kv_txn_free(in_txn.txn);
    kvt_awaited_clear(&a);
}

static void end(void)
{
    free_objects();
    kvt_store_end(&t);
    cr_assert_eq(ended, started);
}

static void submit_each(uint64_t tickets[3])
{
    OK(submit(&batch, &tickets[0]));
    OK(submit(&page, &tickets[1]));
    cr_assert_eq(submit(&commit, &tickets[2]), in_txn.txn ? KV_OK : KV_ENOTSUP);
}

Test(api_submit_object, borrowed_batch_and_iterator_refuse_other_calls)
{
    for (uint8_t layout = KV_ORDERED; layout <= kvt_last_layout(); layout++) {
        begin(layout);
        submit_each((uint64_t[3]){0});
        FAILS(submit(&batch, NULL), KV_EBUSY, "using the batch");
        FAILS(kv_batch_delete(batch.batch, "batch", 5), KV_EBUSY, "using the batch");
        FAILS(kv_batch_commit(batch.batch, NULL, NULL), KV_EBUSY, "using the batch");
        FAILS(submit(&page, NULL), KV_EBUSY, "using the iterator");
        FAILS(kv_iter_next(page.iter, NULL), KV_EBUSY, "using the iterator");
        FAILS(kv_iter_seek(page.iter, "k", 1), KV_EBUSY, "using the iterator");
        FAILS(kv_iter_renew(page.iter, NULL), KV_EBUSY, "using the iterator");
        FAILS(kv_close(t.db), KV_EBUSY, "1 batches");
        step_to_the_end();
        cr_assert_eq(kv_iter_next(page.iter, NULL), KV_ENOTFOUND);
        kvt_delete(t.db, "batch");
        OK(kvt_await(&a, &batch)); /* it is empty */
        cr_assert(a.result.durability == KV_DISK && kvt_has(t.db, "batch", NULL));
        end();
    }
}

Test(api_submit_object, requests_share_a_transaction_except_for_its_commit)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *other;
    int code;

    begin(KV_ORDERED);
    range.txn = in_txn.txn;
    OK(kv_iter_renew(page.iter, &range));
    OK(submit(&get, NULL));
    FAILS(kv_iter_next(page.iter, NULL), KV_EBUSY, "using the transaction");
    OK(submit(&page, NULL));
    FAILS(submit(&commit, NULL), KV_EBUSY, "using the transaction");
    FAILS(kv_txn_commit(in_txn.txn, NULL, NULL), KV_EBUSY, "using the transaction");
    FAILS(kv_delete(t.db, "k", 1, &in_txn, NULL), KV_EBUSY, "using the transaction");
    FAILS(kv_delete_range(t.db, NULL, &in_txn, NULL), KV_EBUSY, "using the transaction");
    FAILS(kv_get_many(t.db, &get.key, 1, &in_txn, NULL, &code), KV_EBUSY, "using the transaction");
    FAILS(kv_iter_open(t.db, &range, &other), KV_EBUSY, "using the transaction");
    step_to_the_end();
    OK(submit(&commit, NULL));
    FAILS(submit(&get, NULL), KV_EBUSY, "using the transaction");
    FAILS(submit(&page, NULL), KV_EBUSY, "using the transaction");
    step_to_the_end();
    FAILS(kvt_await(&a, &page), KV_EINVAL, "was committed");
    end();
}

Test(api_submit_object, request_outlives_the_reference_of_the_host)
{
    for (uint8_t layout = KV_ORDERED; layout <= kvt_last_layout(); layout++) {
        begin(layout);
        submit_each((uint64_t[3]){0});
        free_objects();
        step_to_the_end();
        cr_assert(canceled == 0 && kvt_has(t.db, "batch", "b"));
        cr_assert(layout == KV_PLACED || kvt_has(t.db, "txn", "t"));
        kvt_store_end(&t);
    }
}

Test(api_submit_object, freed_transaction_ends_with_its_last_request)
{
    const kv_request *const requests[] = {&get, &page, &commit};

    for (unsigned i = 0; i < 3; i++) {
        kv_range range = KV_RANGE_INIT;
        kv_request other;
        kv *space;

        begin(KV_ORDERED);
        OK(kv_space(t.db, "space", NULL, &space));
        OK(kv_put(space, "k", 1, "v", 1, &in_txn, NULL));
        OK(kv_close(space));
        range.txn = in_txn.txn;
        other = page;
        OK(kv_iter_renew(page.iter, &range));
        OK(kv_iter_open(t.db, &range, &other.iter));
        OK(submit(requests[i], NULL));
        kv_txn_free(in_txn.txn);
        in_txn.txn = NULL;
        FAILS(submit(&other, NULL), KV_EINVAL, "freed");
        step_to_the_end();
        FAILS(kv_iter_next(other.iter, NULL), KV_EINVAL, "freed");
        OK(kv_space_drop(t.db, "space"));
        cr_assert(kvt_has(t.db, "txn", requests[i] == &commit ? "t" : NULL));
        kv_iter_close(other.iter);
        end();
    }
}

Test(api_submit_object, canceled_request_changes_only_a_transaction)
{
    for (uint8_t layout = KV_ORDERED; layout <= kvt_last_layout(); layout++) {
        uint64_t tickets[3];

        begin(layout);
        submit_each(tickets);
        for (unsigned i = 0; i < started; i++)
            OK(kv_cancel(t.db, tickets[i]));
        step_to_the_end();
        cr_assert(canceled == started && kvt_has(t.db, "batch", NULL));
        OK(kvt_await(&a, &page));
        cr_assert(a.result.count == 2 && a.result.flags == KV_RESULT_LAST);
        OK(kvt_await(&a, &batch));
        if (in_txn.txn)
            FAILS(kvt_await(&a, &commit), KV_EINVAL, "its last commit has failed");
        cr_assert(kvt_has(t.db, "batch", "b") && kvt_has(t.db, "txn", NULL));
        end();
    }
}

static void write_in_callback(void *user, uint64_t ticket, int err, const kv_result *r)
{
    kv_op op = in_txn;

    FAILS(kv_delete_range(t.db, NULL, NULL, NULL), KV_EDEADLK, "callback");
    OK(kv_put(t.db, "k", 1, "v", 1, &op, NULL));
    OK(kv_delete(t.db, "k", 1, &op, NULL));
    OK(kv_delete_range(t.db, NULL, &op, NULL));
    FAILS(kv_get(t.db, "k", 1, &op, NULL), KV_EDEADLK, "callback");
    FAILS(kv_add(t.db, "k", 1, 1, &op, NULL), KV_EDEADLK, "callback");
    op.condition = KV_IF_ABSENT;
    FAILS(kv_put(t.db, "k", 1, "v", 1, &op, NULL), KV_EDEADLK, "callback");
    FAILS(kv_txn_commit(op.txn, NULL, NULL), KV_EDEADLK, "callback");
    note_end(user, ticket, err, r);
}

Test(api_submit_object, callback_writes_to_a_transaction_unless_that_reads)
{
    begin(KV_ORDERED);
    OK(kv_submit(t.db, &get, write_in_callback, NULL, NULL));
    started++;
    step_to_the_end();
    end();
}

static void create_while_closing(void *user, uint64_t ticket, int err, const kv_result *r)
{
    kv_batch *b;

    FAILS(kv_batch_new(t.db, &b), KV_ECANCELED, "being closed");
    note_end(user, ticket, err, r);
}

Test(api_submit_object, close_ends_requests_and_frees_their_objects)
{
    for (uint8_t layout = KV_ORDERED; layout <= kvt_last_layout(); layout++) {
        begin(layout);
        submit_each((uint64_t[3]){0});
        get.op = NULL;
        OK(kv_submit(t.db, &get, create_while_closing, NULL, NULL));
        started++;
        end();
        cr_assert_eq(canceled, started);
    }
}

Test(api_submit_object, bytes_of_batches_count_for_the_limit)
{
    static const char value[300000];
    kv_request second;

    begin(KV_ORDERED);
    second = batch;
    OK(kv_batch_new(t.db, &second.batch));
    OK(kv_batch_put(batch.batch, "k", 1, value, sizeof value, NULL));
    OK(kv_batch_put(second.batch, "l", 1, value, sizeof value, NULL));
    OK(submit(&batch, NULL));
    FAILS(submit(&second, NULL), KV_EBUSY, "exceed the limit");
    step_to_the_end();
    OK(kvt_await(&a, &second));
    OK(kv_get(t.db, "l", 1, NULL, NULL));
    kv_batch_free(second.batch);
    end();
}

Test(api_submit_object, no_failed_allocation_makes_a_page_skip_an_entry)
{
    for (uint8_t layout = KV_ORDERED; layout <= kvt_last_layout(); layout++) {
        begin(layout);
        for (size_t at = 0; at < 40; at++) {
            unsigned count = 0, failures = 0;
            int err;

            OK(kv_iter_seek(page.iter, "{p}a", 4));
            kvi_sim_alloc_reset(&t.env.alloc, at, false);
            while (failures < 2 && (err = kvt_await(&a, &page)) != KV_ENOTFOUND) {
                count += a.result.count;
                failures += err != KV_OK;
            }
            kvi_sim_alloc_reset(&t.env.alloc, SIZE_MAX, false);
            cr_assert(err == KV_ENOMEM || count == 2, "allocation %zu: %u entries", at, count);
        }
        end();
    }
}

Test(api_submit_object, error_that_ends_a_page_keeps_its_detail)
{
    static const char value[1000];
    const kvi_sim_fs_faults rot = {.rot_ppm = 1000000};

    for (uint8_t call = KV_REQUEST_NEXT; call <= KV_REQUEST_PREV; call++) {
        int err;

        begin(KV_ORDERED);
        for (unsigned key = 0; key < 1000; key++)
            OK(kv_put(t.db, &key, sizeof key, value, sizeof value, NULL, NULL));
        OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
        OK(kv_iter_renew(page.iter, &(kv_range)KV_RANGE_INIT));
        page.call = call;
        page.limit = 1;
        OK(kvt_await(&a, &page));
        kvi_sim_fs_set_faults(t.env.fs, &rot);
        page.limit = 0;
        do
            err = kvt_await(&a, &page);
        while (!err);
        FAILS(err, KV_ECORRUPT, ".sst");
        kvi_sim_fs_set_faults(t.env.fs, NULL);
        end();
    }
}

Test(api_submit_object, misuse_names_the_field)
{
    const kv_options o = {.size = sizeof o, .mode = KV_STEPPED};
    kv *other;

#define REFUSED(detail, ...) \
    FAILS(submit(&(kv_request){.size = sizeof(kv_request), __VA_ARGS__}, NULL), KV_EINVAL, detail)
    begin(KV_ORDERED);
    REFUSED("batch is NULL", .call = KV_REQUEST_BATCH);
    REFUSED("iter is NULL", .call = KV_REQUEST_PREV);
    REFUSED("txn is NULL", .call = KV_REQUEST_COMMIT);
    REFUSED("kv_request.batch", .call = KV_REQUEST_GET, .key = get.key, .batch = batch.batch);
    REFUSED("kv_request.limit", .call = KV_REQUEST_GET, .key = get.key, .limit = 1);
    REFUSED("kv_request.iter", .call = KV_REQUEST_BATCH, .batch = batch.batch, .iter = page.iter);
    REFUSED("kv_request.key", .call = KV_REQUEST_NEXT, .key = get.key, .iter = page.iter);
    REFUSED("kv_request.op", .call = KV_REQUEST_NEXT, .op = &in_txn, .iter = page.iter);
    OK(kv_open(NULL, &o, &other));
    FAILS(kv_submit(other, &page, note_end, NULL, NULL), KV_EINVAL, "another store");
    OK(kv_close(other));
    end();
}
