/*
 * The failed context (api/context.h, 3): each call that fails leaves it in its result, and each
 * write refuses it, in a standalone store and in both kinds of keyspace of a cluster.
 */
#include "unit/api/placed_fixture.h"

#define STEPS_MAX 1000u

static kv *space;

typedef struct ending {
    bool ended;
    int err;
    kv_slice context;
} ending;

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    *(ending *)user = (ending){true, err, result->context}; /* the failed context is static */
}

static ending submit(kv_request q, bool cancels)
{
    ending e = {.ended = false};
    uint64_t ticket;

    q.size = sizeof q;
    OK(kv_submit(space, &q, on_done, &e, &ticket));
    if (cancels)
        OK(kv_cancel(space, ticket));
    for (unsigned i = 0; i < STEPS_MAX && !e.ended; i++)
        OK(kv_step(t.db, 0));
    cr_assert(e.ended);
    return e;
}

static void check_permits_nothing(kv_slice context)
{
    static const uint8_t calls[] = {KV_REQUEST_PUT, KV_REQUEST_DELETE, KV_REQUEST_ADD,
                                    KV_REQUEST_TOUCH};
    const kv_op with = {.size = sizeof with, .context = context};
    const kv_range tagged = {.size = sizeof tagged, .prefix = {"{k}", 3}};
    kv_batch *batch;

    FAILS(kv_put(space, "k", 1, "2", 1, &with, NULL), KV_EINVAL, "that of a failed call");
    FAILS(kv_delete(space, "k", 1, &with, NULL), KV_EINVAL, "that of a failed call");
    FAILS(kv_add(space, "k", 1, 1, &with, NULL), KV_EINVAL, "that of a failed call");
    FAILS(kv_touch(space, "k", 1, &with, NULL), KV_EINVAL, "that of a failed call");
    for (size_t i = 0; i < sizeof calls; i++) {
        const kv_request q = {.size = sizeof q, .call = calls[i], .key = {"k", 1}, .op = &with};

        FAILS(kv_submit(space, &q, on_done, NULL, NULL), KV_EINVAL, "that of a failed call");
    }
    OK(kv_batch_new(space, &batch));
    FAILS(kv_batch_put(batch, "k", 1, "2", 1, &with), KV_EINVAL, "kv_op.context");
    FAILS(kv_batch_commit(batch, &with, NULL), KV_EINVAL, "kv_op.context");
    kv_batch_free(batch);
    FAILS(kv_delete_range(space, &tagged, &with, NULL), KV_EINVAL, "kv_op.context");
    cr_assert(kvt_has(space, "k", "1"));
}

/** Checks the result of a call that has failed, and gives it a valid context again. */
static void check_failure(int err)
{
    cr_assert_lt(err, 0);
    check_permits_nothing(r.context);
    OK(kv_get(space, "k", 1, NULL, &r));
}

static void check_every_call(void)
{
    const kv_op invalid = {.size = sizeof invalid, .durability = KV_DISK + 1};
    const kv_op if_absent = {.size = sizeof if_absent, .condition = KV_IF_ABSENT};
    const kv_watch_options watched = {.size = sizeof watched, .key = {"none", 4}};
    const kv_slice empty = {"", 0};
    kv_batch *batch;
    kv_watch *watch;
    ending e;
    int err;

    kvt_put(space, "k", "1");
    check_failure(kv_get(space, "", 0, NULL, &r));
    check_failure(kv_get_many(space, &empty, 1, NULL, &r, NULL));
    check_failure(kv_put(space, "k", 1, "2", 1, &if_absent, &r));
    check_failure(kv_delete(space, "k", 1, &if_absent, &r));
    check_failure(kv_add(space, "k", 1, INT64_MAX, NULL, &r));
    check_failure(kv_touch(space, "none", 4, NULL, &r));
    check_failure(kv_delete_range(space, NULL, &invalid, &r));
    check_failure(kv_txn_commit(NULL, NULL, &r));
    OK(kv_batch_new(space, &batch));
    check_failure(kv_batch_commit(batch, &invalid, &r));
    kv_batch_free(batch);

    e = submit((kv_request){.call = KV_REQUEST_TOUCH, .key = {"none", 4}}, false);
    cr_assert_lt(e.err, 0);
    check_permits_nothing(e.context);

    OK(kv_watch_open(space, &watched, &watch));
    while ((err = kv_watch_next(watch, 0, &r)) == KV_OK)
        ;
    check_failure(err);
    e = submit((kv_request){.call = KV_REQUEST_WATCH, .watch = watch}, true);
    cr_assert_eq(e.err, KV_ECANCELED);
    kv_watch_close(watch);
    check_permits_nothing(e.context);
}

static void open_space(uint8_t layout, uint8_t mode)
{
    options.layout = layout;
    policy.mode = mode;
    OK(reopen());
    OK(kv_space(t.db, "space", &policy, &space));
}

static void close_space(void)
{
    OK(kv_close(space));
    end();
}

#define FAILURE_TEST(name) \
    Test(api_failed_context, name, .init = begin_machine, .fini = close_space)

FAILURE_TEST(permits_no_write_in_a_standalone_store)
{
    open_space(KV_ORDERED, KV_AP);
    check_every_call();
}

FAILURE_TEST(permits_no_write_in_an_available_keyspace)
{
    open_space(KV_PLACED, KV_AP);
    check_every_call();
}

FAILURE_TEST(permits_no_write_in_a_strong_keyspace)
{
    open_space(KV_PLACED, KV_STRONG);
    check_every_call();
}

FAILURE_TEST(is_left_by_commits_but_not_by_the_reads_of_a_transaction)
{
    kv_op current = {
        .size = sizeof current, .flags = KV_RETURN_CURRENT, .condition = KV_IF_PRESENT};
    ending e;

    open_space(KV_ORDERED, KV_AP);
    OK(kv_txn_new(space, &op.txn));
    current.txn = op.txn;
    cr_assert(kv_get(space, "k", 1, &op, &r) == KV_ENOTFOUND && r.context.len == 0);
    cr_assert(kv_delete(space, "k", 1, &current, &r) == KV_ECONFLICT && r.context.len == 0);
    e = submit((kv_request){.call = KV_REQUEST_GET, .key = {"k", 1}, .op = &op}, false);
    cr_assert(e.err == KV_ENOTFOUND && e.context.len == 0);

    kvt_put(space, "k", "1");
    check_failure(kv_touch(space, "none", 4, &op, &r));
    check_failure(kv_txn_commit(op.txn, NULL, &r));
    OK(kv_put(space, "k", 1, "2", 1, &op, NULL));
    e = submit((kv_request){.call = KV_REQUEST_COMMIT, .op = &op}, true);
    cr_assert_eq(e.err, KV_ECANCELED);
    check_permits_nothing(e.context);
    op.context = e.context;
    FAILS(kv_put(space, "k", 1, "2", 1, &op, NULL), KV_EINVAL, "kv_op.context");
    kv_txn_free(op.txn);
}
