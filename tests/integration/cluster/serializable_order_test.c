/*
 * The order of concurrent calls in a KV_SERIALIZABLE cluster: transactions on several nodes, and
 * submitted requests, also while they are canceled or their node is closed.
 */
#ifndef KV_WITHOUT_TCP

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "integration/cluster/serializable.h"
#include "support/awaited.h"

#define TRANSFERS 40 /* of each thread */
#define BURST     200

/* --- transactions ----------------------------------------------------------------------------- */

static int transfer_once(kv *db, kv_txn *txn)
{
    kv_op op = KV_OP_INIT;
    int err;

    op.txn = txn;
    err = kv_add(db, "from", 4, -1, &op, NULL);
    if (!err)
        err = kv_add(db, "to", 2, 1, &op, NULL);
    return err ? err : kv_txn_commit(txn, NULL, NULL);
}

/** Returns the first error, as a pointer. */
static void *transfer(void *db)
{
    kv_txn *txn = NULL;
    int err = kv_txn_new(db, &txn);

    for (int i = 0; !err && i < TRANSFERS; i++)
        while ((err = transfer_once(db, txn)) == KV_ECONFLICT)
            continue;
    kv_txn_free(txn);
    return (void *)(intptr_t)err;
}

static void transfer_at(int first, int count)
{
    pthread_t threads[2 * NODES];
    void *err;

    for (int i = 0; i < 2 * count; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, transfer, nodes[first + i / 2]), 0);
    for (int i = 0; i < 2 * count; i++) {
        cr_assert_eq(pthread_join(threads[i], &err), 0);
        cr_assert_eq((intptr_t)err, KV_OK, "%s", kv_strerror((int)(intptr_t)err));
    }
}

Test(serializable_order, transactions_on_hot_keys_lose_no_update_while_a_node_is_closed, FIXTURE)
{
    transfer_at(0, NODES);
    expect_all(nodes[0], "from=-240 to=240 ");
    close_node(0);
    transfer_at(1, NODES - 1);
    open_node(0);
    expect_all(nodes[0], "from=-400 to=400 ");
}

Test(serializable_order, a_time_to_live_in_a_transaction_counts_from_its_call, FIXTURE)
{
    const kv_watch_options key = {.size = sizeof key, .key = {"later", 5}};
    kv_op op = KV_OP_INIT;
    kv_watch *watch;
    kv_txn *txn;

    OK(kv_txn_new(nodes[1], &txn));
    op.txn = txn;
    op.ttl_ms = 300;
    OK(put(nodes[1], "k", "v", &op));
    OK(put(nodes[1], "later", "v", NULL));
    OK(kv_watch_open(nodes[1], &key, &watch));
    OK(kv_watch_next(watch, PATIENT_MS, &got));
    op.txn = NULL;
    op.ttl_ms = 400;
    OK(kv_touch(nodes[1], "later", 5, &op, NULL));
    while (got.event != KV_EVENT_GONE)
        OK(kv_watch_next(watch, PATIENT_MS, &got));
    OK(kv_txn_commit(txn, NULL, NULL));
    expect(nodes[0], "k", NULL, NULL);
    kv_watch_close(watch);
    kv_txn_free(txn);
}

Test(serializable_order, a_transaction_conflicts_with_an_insert_into_its_range, FIXTURE)
{
    kvt_awaited a = {.db = nodes[2], .step = step, .user = nodes[2]};
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    OK(kv_txn_new(nodes[2], &op.txn));
    range.txn = op.txn;
    OK(put(nodes[2], "mine", "1", &op));
    OK(kv_iter_open(nodes[2], &range, &it));
    OK(kvt_await_entry(&a, it, KV_REQUEST_NEXT, &e));
    cr_assert_eq(kvt_await_entry(&a, it, KV_REQUEST_NEXT, &e), KV_ENOTFOUND);
    OK(put(nodes[0], "theirs", "2", NULL));
    cr_assert_eq(kvt_await_commit(&a, op.txn, KV_DEFAULT), KV_ECONFLICT);
    cr_assert_eq(kvt_await_commit(&a, op.txn, KV_DEFAULT), KV_EINVAL);
    expect(nodes[2], "theirs", "2", &op);
    OK(put(nodes[2], "mine", "3", &op));
    OK(kvt_await_commit(&a, op.txn, KV_DEFAULT));
    expect_all(nodes[1], "mine=3 theirs=2 ");
    kvt_awaited_clear(&a);
    kv_iter_close(it);
    kv_txn_free(op.txn);
}

/* --- submitted requests ----------------------------------------------------------------------- */

static struct outcome {
    atomic_int runs;
    int err;
    int64_t number;
} outcomes[2 * BURST];

static void keep_outcome(void *user, uint64_t ticket, int err, const kv_result *r)
{
    struct outcome *o = user;
    char text[32] = "";

    (void)ticket;
    if (r->count > 0)
        (void)snprintf(text, sizeof text, "%.*s", (int)r->values[0].len,
                       (const char *)r->values[0].data);
    o->number = r->count > 0 ? strtoll(text, NULL, 10) : r->sum;
    o->err = err;
    o->runs++;
}

/** Submits additions, each followed by a get. cancels: cancels some of both. */
static void submit_burst(kv *db, bool cancels)
{
    kv_request q = KV_REQUEST_INIT;
    uint64_t ticket;

    q.key = (kv_slice){"n", 1};
    for (int i = 0; i < 2 * BURST; i++) {
        q.call = i % 2 ? KV_REQUEST_GET : KV_REQUEST_ADD;
        q.delta = q.call == KV_REQUEST_ADD;
        outcomes[i].runs = 0;
        OK(kv_submit(db, &q, keep_outcome, &outcomes[i], &ticket));
        if (cancels && i % 7 == 0)
            (void)kv_cancel(db, ticket);
    }
}

Test(serializable_order, submitted_requests_keep_their_order, FIXTURE)
{
    submit_burst(nodes[2], false);
    expect(nodes[2], "n", "200", NULL);
    for (int i = 0; i < 2 * BURST; i++) {
        while (outcomes[i].runs == 0)
            step(nodes[2]);
        OK(outcomes[i].err);
        cr_assert_eq(outcomes[i].number, i / 2 + 1, "request %d", i);
    }
}

Test(serializable_order, canceling_and_closing_end_each_request_once_and_truthfully, FIXTURE)
{
    int64_t certain = 0, uncertain = 0;

    submit_burst(nodes[1], true);
    close_node(1);
    for (int i = 0; i < 2 * BURST; i++) {
        int err = outcomes[i].err;

        cr_assert_eq(outcomes[i].runs, 1);
        cr_assert(!err || err == KV_ECANCELED || err == (i % 2 ? KV_ENOTFOUND : KV_EUNCERTAIN),
                  "request %d: %s", i, kv_strerror(err));
        certain += i % 2 == 0 && !err;
        uncertain += err == KV_EUNCERTAIN;
    }
    OK(kv_add(nodes[0], "n", 1, 0, NULL, &got));
    cr_assert(got.sum >= certain && got.sum <= certain + uncertain);
}

#endif
