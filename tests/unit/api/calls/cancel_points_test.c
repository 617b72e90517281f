/*
 * Each call on a store is made by a thread that has been canceled already. A cancellation point of
 * kv(7) ends the thread before it has done anything. Any other call completes and returns.
 */
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/hash.h"
#include "unit/api/fixture.h"

static char dir[200], path[256], unmade[256];
static kv *db, *space, *opened;
static kv_iter *iter, *other_iter;
static kv_batch *batch, *other_batch;
static kv_txn *txn, *other_txn;
static kv_snap *snap;
static kv_watch *watch, *other_watch;
static kv_result result = KV_RESULT_INIT;
static const kv_slice key = {"k", 1};
static size_t count;
static uint64_t hash;
static int code;

static thread_local unsigned allocations;

static void *resize(void *user, void *old, size_t bytes)
{
    (void)user;
    allocations++;
    return realloc(old, bytes);
}

static void *give(void *user, size_t bytes)
{
    return resize(user, NULL, bytes);
}

static void take(void *user, void *old)
{
    (void)user;
    free(old);
}

static int hash_dump(void *user, const void *data, size_t len)
{
    (void)user;
    hash = kvi_hash64(data, len, hash);
    return KV_OK;
}

static int read_nothing(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user, (void)out, (void)capacity;
    *len = 0;
    return KV_OK;
}

static void ignore_end(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user, (void)ticket, (void)err, (void)r;
}

static int submit_delete(void)
{
    kv_request r = KV_REQUEST_INIT;

    r.call = KV_REQUEST_DELETE;
    r.key = key;
    return kv_submit(db, &r, ignore_end, NULL, NULL);
}

#define NEW(type, INIT) (&(type)INIT)

#define POINTS(X)                                                              \
    X(kv_open(unmade, NULL, &opened))                                          \
    X(kv_remove(path))                                                         \
    X(kv_get(db, "k", 1, NULL, &result))                                       \
    X(kv_put(db, "k", 1, "2", 1, NULL, NULL))                                  \
    X(kv_delete(db, "k", 1, NULL, NULL))                                       \
    X(kv_add(db, "sum", 3, 1, NULL, NULL))                                     \
    X(kv_get_many(db, &key, 1, NULL, NULL, &code))                             \
    X(kv_delete_range(db, NULL, NULL, NULL))                                   \
    X(kv_range_size(db, NULL, NEW(kv_size_estimate, KV_SIZE_ESTIMATE_INIT)))   \
    X(kv_space(db, "new", NULL, &opened))                                      \
    X(kv_spaces(db, NULL, &count))                                             \
    X(kv_space_policy(db, NEW(kv_policy, KV_POLICY_INIT)))                     \
    X(kv_space_drop(db, "closed"))                                             \
    X(kv_snapshot(db, &snap))                                                  \
    X(kv_iter_open(db, NULL, &other_iter))                                     \
    X(kv_iter_renew(iter, NULL))                                               \
    X(kv_iter_seek(iter, "k", 1))                                              \
    X(kv_iter_seek_last(iter))                                                 \
    X(kv_batch_commit(batch, NULL, NULL))                                      \
    X(kv_txn_commit(txn, NULL, NULL))                                          \
    X(kv_watch_open(db, NULL, &other_watch))                                   \
    X(kv_watch_next(watch, 0, &result))                                        \
    X(kv_sync(db))                                                             \
    X(kv_flush(db))                                                            \
    X(kv_compact(db, NULL, NULL, NULL, NULL))                                  \
    X(kv_checkpoint(db, unmade))                                               \
    X(kv_verify(db, NEW(kv_verify_report, KV_VERIFY_REPORT_INIT)))             \
    X(kv_dump(db, hash_dump, NULL, NULL))                                      \
    X(kv_load(db, read_nothing, NULL, NULL))                                   \
    X(kv_load_missing(db, read_nothing, NULL, NULL, NULL))                     \
    X(submit_delete())                                                         \
    X(kv_stats(db, NEW(kv_statistics, KV_STATISTICS_INIT)))                    \
    X(kv_wait_cluster(db, NULL))                                               \
    X(kv_members(db, NULL, &count))                                            \
    X(kv_explain(db, "k", 1, NULL, NULL, &count))                              \
    X(kv_repair(db, NULL, NULL))                                               \
    X(kv_cluster_health(db, NULL, NEW(kv_health, KV_HEALTH_INIT), NULL, NULL)) \
    X(kv_ring_plan(db, NEW(kv_plan, KV_PLAN_INIT), NULL))                      \
    X(kv_ring_redundancy(db, NULL, 0, NULL, NULL, &count))                     \
    X(kv_ring_commit(db, NEW(kv_plan, KV_PLAN_INIT), NULL))                    \
    X(kv_ring_abort(db, 1, NULL))                                              \
    X(kv_ring_progress(db, NULL, NEW(kv_ring_status, KV_RING_STATUS_INIT)))    \
    X(kv_ring_lose(db, 1, NULL))                                               \
    X(kv_leave(db, NULL))                                                      \
    X(kv_node_stats(db, 1, NULL, NEW(kv_statistics, KV_STATISTICS_INIT)))      \
    X(kv_node_repair(db, 1, NULL, NULL))                                       \
    X(kv_node_verify(db, 1, NULL, NULL))                                       \
    X(kv_node_compact(db, 1, NULL, NULL))                                      \
    X(kv_node_checkpoint(db, 1, "copy", NULL))

/* The calls that are no cancellation points, in an order that releases everything. */
#define OTHERS(X)                                              \
    X(kv_iter_next(iter, NULL))                                \
    X(kv_iter_prev(iter, NULL))                                \
    X(kv_batch_new(db, &other_batch))                          \
    X(kv_batch_use(other_batch, space))                        \
    X(kv_batch_put(other_batch, "k", 1, "3", 1, NULL))         \
    X(kv_batch_delete(other_batch, "k", 1))                    \
    X(kv_batch_delete_range(other_batch, NULL))                \
    X(kv_txn_new(db, &other_txn))                              \
    X(kv_result_entry(&result, 0, NULL))                       \
    X(kv_dump_policy(NULL, 0, NEW(kv_policy, KV_POLICY_INIT))) \
    X(kv_cancel(db, 1))                                        \
    X(kv_step(db, 0))                                          \
    X(kv_pollfd(db))                                           \
    X(kv_next_deadline(db))                                    \
    X(kv_batch_free(other_batch))                              \
    X(kv_batch_free(batch))                                    \
    X(kv_txn_free(other_txn))                                  \
    X(kv_txn_free(txn))                                        \
    X(kv_iter_close(iter))                                     \
    X(kv_snapshot_free(snap))                                  \
    X(kv_watch_close(watch))                                   \
    X(kv_result_free(&result))                                 \
    X(kv_close(space))                                         \
    X(code = kv_close(db))

#define NAME(call) #call,
#define CALL(call)  \
    if (row-- == 0) \
        (void)(call);

static const char *const points[] = {POINTS(NAME)};
static const char *const others[] = {OTHERS(NAME)};

#define POINT_COUNT (sizeof points / sizeof points[0])

typedef struct attempt {
    size_t row; /* of POINTS, then of OTHERS */
    bool returned;
    unsigned allocations;
} attempt;

static void call_row(size_t row)
{
    POINTS(CALL)
    OTHERS(CALL)
}

static void note_allocations(void *arg)
{
    ((attempt *)arg)->allocations = allocations;
}

static pthread_key_t at_exit;

static void *call_canceled(void *arg)
{
    attempt *a = arg;

    (void)pthread_setspecific(at_exit, a);
    (void)pthread_cancel(pthread_self());
    call_row(a->row);
    a->returned = true;
    return NULL;
}

static attempt try_row(size_t row)
{
    attempt a = {.row = row};
    pthread_t thread;

    cr_assert_eq(pthread_create(&thread, NULL, call_canceled, &a), 0);
    cr_assert_eq(pthread_join(thread, NULL), 0);
    return a;
}

static uint64_t contents(void)
{
    hash = 0;
    OK(kv_dump(db, hash_dump, NULL, NULL));
    return hash;
}

static void open_objects(bool standalone)
{
    kv_watch_options watched = KV_WATCH_OPTIONS_INIT;
    kv_op op = KV_OP_INIT;

    txn = other_txn = NULL;
    snap = NULL;
    kvt_put(db, "k", "1");
    OK(kv_space(db, "closed", NULL, &space));
    OK(kv_close(space));
    OK(kv_space(db, "open", NULL, &space));
    OK(kv_iter_open(db, NULL, &iter));
    OK(kv_batch_new(db, &batch));
    OK(kv_batch_delete(batch, "k", 1));
    watched.key = key;
    OK(kv_watch_open(db, &watched, &watch));
    if (!standalone)
        return;
    OK(kv_snapshot(db, &snap));
    OK(kv_txn_new(db, &txn));
    op.txn = txn;
    OK(kv_delete(db, "k", 1, &op, NULL));
}

static void check_calls(kv_options o)
{
    static const kv_allocator counting = {sizeof counting, 0, give, resize, take, NULL};
    uint64_t before;

    kvt_tmpdir(dir, sizeof dir);
    (void)snprintf(path, sizeof path, "%s/store", dir);
    (void)snprintf(unmade, sizeof unmade, "%s/unmade", dir);
    cr_assert_eq(pthread_key_create(&at_exit, note_allocations), 0);
    o.allocator = &counting;
    OK(kv_open(path, &o, &db));
    open_objects(!o.listen);
    before = contents();
    for (size_t i = 0; i < POINT_COUNT; i++) {
        attempt a = try_row(i);

        cr_assert_not(a.returned, "%s is no cancellation point", points[i]);
        cr_assert(a.allocations == 0 && contents() == before && access(unmade, F_OK) != 0,
                  "%s has done something before it ended its thread", points[i]);
    }
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
        cr_assert(try_row(POINT_COUNT + i).returned, "%s has ended its thread", others[i]);
    cr_assert_eq(code, KV_OK, "a call has left something open");
    (void)pthread_key_delete(at_exit);
    kvt_rmtree(dir);
}

Test(api_cancel_points, each_call_of_a_standalone_store_keeps_the_rule, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;

    check_calls(o);
    o.mode = KV_STEPPED;
    check_calls(o);
}

Test(api_cancel_points, each_call_of_a_node_keeps_the_rule, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy one = KV_POLICY_INIT;
    char address[32];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    one.n = 1;
    o.listen = address;
    o.start = KV_CREATE;
    o.policy = &one;
    o.flags = KV_TRUSTED_NETWORK;
    check_calls(o);
    o.mode = KV_STEPPED;
    check_calls(o);
}
