/*
 * fork(): the child has copies of the parent's handles, but not its threads, locks and files. Every
 * call in the child is refused.
 */
#include <fcntl.h>
#include <sched.h>
#include <stdatomic.h>
#include <unistd.h>

#include "api/store.h"
#include "support/ports.h"
#include "support/readable.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/watch_fixture.h"
#include "unit/system/os/descriptors.h"
#include "unit/system/os/in_child.h"

static char top[200], store[256];
static kv *db, *space;
static kv_iter *it;
static kv_snap *snap;
static kv_batch *batch;
static kv_txn *txn;
static kv_watch *watch;
static kv_result r, lent;

static void begin_handles(void)
{
    static uint8_t large[5000];

    r = lent = (kv_result)KV_RESULT_INIT;
    OK(kv_space(db, "s", NULL, &space));
    kvt_put(db, "k", "v");
    OK(kv_put(db, "large", 5, large, sizeof large, NULL, NULL));
    OK(kv_get(db, "large", 5, NULL, &lent));
    OK(kv_get(db, "k", 1, NULL, &r));
    OK(kv_iter_open(db, NULL, &it));
    watch = kvt_watch(db, "k", 0);
    snap = NULL;
    if (!db->store->traits.node_runs_calls)
        OK(kv_snapshot(db, &snap));
    txn = NULL;
    if (!db->store->traits.node_runs_calls)
        OK(kv_txn_new(db, &txn));
    OK(kv_batch_new(db, &batch));
    OK(kv_batch_put(batch, "b", 1, "v", 1, NULL));
}

static void begin_as(const kv_options *o)
{
    kvt_tmpdir(top, sizeof top);
    (void)snprintf(store, sizeof store, "%s/store", top);
    OK(kv_open(store, o, &db));
    begin_handles();
}

static void begin(void)
{
    begin_as(NULL);
}

static void end_handles(void)
{
    kv_result_free(&r);
    kv_result_free(&lent);
    kv_iter_close(it);
    kv_snapshot_free(snap);
    kv_txn_free(txn);
    kv_batch_free(batch);
    kv_watch_close(watch);
    OK(kv_close(space));
}

static void end(void)
{
    end_handles();
    OK(kv_close(db));
    kvt_rmtree(top);
}

#define MUST(call)                                                      \
    do {                                                                \
        at++;                                                           \
        if ((call) != KV_EFORK || !strstr(kv_error_detail(), "parent")) \
            return at;                                                  \
    } while (0)

static void not_called(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    _exit(202);
}

/** Like call_everything(), for maintenance, submitted requests and clusters. Counts from 101. The
 *  arguments that are NULL would be KV_EINVAL in the parent. */
static int call_the_rest(void)
{
    kv_request get = KV_REQUEST_INIT;
    kv_range all = KV_RANGE_INIT;
    size_t count = 0;
    int at = 100, code;

    get.call = KV_REQUEST_GET;
    get.key = kvi_slice_of("k", 1);
    MUST(kv_spaces(db, NULL, &count));
    MUST(kv_space_drop(db, "s"));
    MUST(kv_get_many(db, &get.key, 1, NULL, &r, &code));
    MUST(kv_delete_range(db, &all, NULL, NULL));
    MUST(kv_range_size(db, &all, &(kv_size_estimate)KV_SIZE_ESTIMATE_INIT));
    MUST(kv_batch_delete_range(batch, &all));
    MUST(kv_iter_seek_last(it));
    MUST(kv_checkpoint(db, store));
    MUST(kv_verify(db, &(kv_verify_report)KV_VERIFY_REPORT_INIT));
    MUST(kv_dump(db, NULL, NULL, NULL));
    MUST(kv_load(db, NULL, NULL, NULL));
    MUST(kv_load_missing(db, NULL, NULL, NULL, NULL));
    MUST(kv_submit(db, &get, not_called, NULL, NULL));
    MUST(kv_cancel(db, 1));
    MUST(kv_watch_open(db, NULL, NULL));
    MUST(kv_watch_next(watch, 0, &r));
    kv_watch_close(watch);
    MUST(kv_step(db, 0));
    MUST(kv_members(db, NULL, &count));
    MUST(kv_explain(db, "k", 1, NULL, NULL, &count));
    MUST(kv_repair(db, NULL, &(kv_repair_report)KV_REPAIR_REPORT_INIT));
    MUST(kv_node_stats(db, 1, NULL, NULL));
    MUST(kv_node_repair(db, 1, NULL, NULL));
    MUST(kv_node_verify(db, 1, NULL, NULL));
    MUST(kv_node_compact(db, 1, NULL, NULL));
    MUST(kv_node_checkpoint(db, 1, "name", NULL));
    MUST(kv_cluster_health(db, NULL, NULL, NULL, NULL));
    MUST(kv_ring_plan(db, &(kv_plan)KV_PLAN_INIT, NULL));
    MUST(kv_ring_redundancy(db, NULL, 0, NULL, NULL, NULL));
    MUST(kv_ring_commit(db, &(kv_plan)KV_PLAN_INIT, NULL));
    MUST(kv_ring_abort(db, 1, NULL));
    MUST(kv_ring_progress(db, NULL, &(kv_ring_status)KV_RING_STATUS_INIT));
    MUST(kv_ring_lose(db, 1, NULL));
    MUST(kv_leave(db, NULL));
    return kv_pollfd(db) == -1 && kv_next_deadline(db) == -1 ? 0 : 203;
}

/** Returns the number of the first call that does not return KV_EFORK; 0: all do. */
static int call_everything(void *unused)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_batch *b = NULL;
    kv_snap *s = NULL;
    kv_iter *i = NULL;
    kv *d = NULL;
    int at = call_the_rest();

    (void)unused;
    if (at != 0)
        return at;
    MUST(kv_get(db, "k", 1, NULL, &r));
    if (r.count != 0 || r.values)
        return 200;
    MUST(kv_get(db, "k", 1, NULL, &lent));
    MUST(kv_get(db, "k", 1, NULL, NULL));
    MUST(kv_put(db, "k", 1, "v", 1, NULL, &r));
    MUST(kv_delete(space, "k", 1, NULL, &r));
    MUST(kv_space(db, "s", NULL, &d));
    MUST(kv_batch_new(db, &b));
    MUST(kv_batch_use(batch, space));
    MUST(kv_batch_put(batch, "k", 1, "v", 1, NULL));
    MUST(kv_batch_delete(batch, "k", 1));
    MUST(kv_batch_commit(batch, NULL, NULL));
    MUST(kv_txn_new(db, &txn));
    if (txn)
        MUST(kv_txn_commit(txn, NULL, NULL));
    MUST(kv_snapshot(db, &s));
    MUST(kv_iter_open(db, NULL, &i));
    MUST(kv_iter_renew(it, NULL));
    MUST(kv_iter_next(it, NULL));
    MUST(kv_iter_prev(it, NULL));
    MUST(kv_iter_seek(it, "k", 1));
    MUST(kv_sync(db));
    MUST(kv_flush(db));
    MUST(kv_compact(db, NULL, NULL, NULL, NULL));
    MUST(kv_stats(db, &stats));
    MUST(kv_close(space));
    MUST(kv_close(db));
    kv_iter_close(it);
    kv_snapshot_free(snap);
    kv_txn_free(txn);
    kv_batch_free(batch);
    kv_result_free(&r);
    kv_result_free(&lent);
    return b || s || i || d ? 201 : 0;
}

Test(api_fork, a_child_can_use_nothing_of_the_parents, TAGS(clock), .init = begin, .fini = end)
{
    cr_assert_eq(kvt_in_child(call_everything, NULL), 0);
    cr_assert(kvt_has(db, "k", "v"), "the parent goes on");
    OK(kv_batch_commit(batch, NULL, NULL));
    cr_assert(kvt_has(db, "b", "v"));
    OK(kv_iter_next(it, NULL));
    kvt_put(space, "k", "w");
}

Test(api_fork, a_child_can_use_nothing_of_a_node, TAGS(clock), .fini = end)
{
    begin_as(&(kv_options){.size = sizeof(kv_options), .layout = KV_PLACED});
    cr_assert_eq(kvt_in_child(call_everything, NULL), 0);
    OK(kv_batch_commit(batch, NULL, NULL));
    cr_assert(kvt_has(db, "b", "v") && kvt_has(db, "k", "v"));
}

static void ignore(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
}

/** Returns 0 if the descriptor is open, and neither readable nor hung up. */
static int poll_inherited(void *fd)
{
    struct pollfd p = {.fd = *(int *)fd, .events = POLLIN};

    return poll(&p, 1, 0) != 0 || fcntl(p.fd, F_GETFD) < 0;
}

/** Forks while the descriptor of a stepped store is readable. */
static void fork_while_readable(kv_options o)
{
    kv_request get = KV_REQUEST_INIT;
    kv *stepped;
    int fd;

    o.mode = KV_STEPPED;
    get.call = KV_REQUEST_GET;
    get.key = kvi_slice_of("k", 1);
    OK(kv_open(NULL, &o, &stepped));
    fd = kv_pollfd(stepped);
    OK(kv_step(stepped, 0));
    OK(kv_submit(stepped, &get, ignore, NULL, NULL));
    cr_assert(fd >= 0 && readable(fd));
    cr_assert_eq(kvt_in_child(poll_inherited, &fd), 0, "listen %s", o.listen ? o.listen : "none");
    cr_assert(readable(fd), "the child has changed the parent's descriptor");
    OK(kv_close(stepped));
}

Test(api_fork, the_descriptor_of_a_store_is_silent_in_a_child, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_loop *loop;

    fork_while_readable(o);
    o.layout = KV_PLACED;
    fork_while_readable(o);
    OK(kv_loop_new(NULL, &loop));
    OK(kv_loop_transport(loop, &transport));
    o.listen = "loop";
    o.start = KV_CREATE;
    o.transport = &transport;
    fork_while_readable(o);
    kv_loop_free(loop);
#ifndef KV_WITHOUT_TCP
    {
        char address[32];
        uint16_t port;

        kvt_free_ports(&port, 1);
        (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
        o.listen = address;
        o.flags = KV_TRUSTED_NETWORK;
        o.transport = NULL;
        fork_while_readable(o);
    }
#endif
}

/** Opens path on the real disk without threads, which a sanitizer may not allow in a child. */
static int open_in_child(kvt_store *t, const char *path)
{
    static kvi_os_fs_posix files;

    kvi_mem_init(&t->real, NULL);
    if (kvi_sim_env_init(&t->env, &t->real, 2))
        return KV_ENOMEM;
    kvi_os_fs_posix_init(&files, &t->real);
    t->env.os.fs = &files.base;
    return kvi_api_open(path, NULL, &t->env.os, NULL, &t->db);
}

/** Returns 0 if the child can use a store of its own. */
static int use_own(void *unused)
{
    kvt_store t;
    char own[300];
    int err;

    (void)unused;
    (void)snprintf(own, sizeof own, "%s/own", top);
    err = open_in_child(&t, own);
    if (!err)
        err = kv_put(t.db, "k", 1, "child", 5, NULL, NULL);
    if (!err)
        err = kv_get(t.db, "k", 1, NULL, NULL);
    if (!err)
        err = kv_close(t.db);
    return -err;
}

Test(api_fork, a_child_may_open_a_store_of_its_own, TAGS(clock), .init = begin, .fini = end)
{
    cr_assert_eq(kvt_in_child(use_own, NULL), 0);
}

Test(api_fork, reopens_while_a_child_lives, TAGS(clock), .init = begin, .fini = end)
{
    pid_t child = kvt_bystander();

    end_handles();
    OK(kv_close(db));
    OK(kv_open(store, NULL, &db));
    kvt_bystander_end(child);
    cr_assert(kvt_has(db, "k", "v"));
    begin_handles();
}

/** Simulates a server that forks a worker and crashes. The worker writes its process id to tell. */
static void crash_with_worker(int tell)
{
    kvt_store t;

    if (open_in_child(&t, store) || kv_put(t.db, "last", 4, "words", 5, NULL, NULL))
        _exit(1);
    if (fork() == 0) {
        pid_t worker = getpid();

        (void)!write(tell, &worker, sizeof worker);
    }
    (void)alarm(KVT_BYSTANDER_S);
    for (;;)
        (void)pause();
}

Test(api_fork, restarts_after_a_crash_while_a_worker_lives, TAGS(clock), .init = begin, .fini = end)
{
    int ends[2], status = 0;
    pid_t server, worker = 0;

    end_handles();
    OK(kv_close(db));
    cr_assert_eq(pipe(ends), 0);
    fflush(NULL);
    server = fork();
    if (server == 0)
        crash_with_worker(ends[1]);
    cr_assert_eq(read(ends[0], &worker, sizeof worker), (ssize_t)sizeof worker);
    cr_assert_eq(kill(server, SIGKILL), 0);
    cr_assert_eq(waitpid(server, &status, 0), server);
    cr_assert(WIFSIGNALED(status));
    OK(kv_open(store, NULL, &db));
    cr_assert(kvt_has(db, "last", "words"));
    cr_assert_eq(kill(worker, SIGKILL), 0, "it lived all the time");
    cr_assert(close(ends[0]) == 0 && close(ends[1]) == 0);
    begin_handles();
}

static int count_kept(void *unused)
{
    (void)unused;
    return kvt_open_fds(top);
}

static void fork_in_callback(void *kept, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    atomic_store((atomic_int *)kept, err ? KVT_CHILD_DIED : kvt_in_child(count_kept, NULL));
}

/** The callback runs on a thread of the library, while a copy of the store is open for reading. */
Test(api_fork, a_callback_may_fork, TAGS(clock), .init = begin, .fini = end)
{
    kv_options reading = KV_OPTIONS_INIT;
    kv_request put = KV_REQUEST_INIT;
    atomic_int kept = -1;
    char copy[256];
    kv *reader;

    (void)snprintf(copy, sizeof copy, "%s/copy", top);
    OK(kv_checkpoint(db, copy));
    reading.flags = KV_READ_ONLY;
    OK(kv_open(copy, &reading, &reader));
    put.call = KV_REQUEST_PUT;
    put.key = put.value = (kv_slice){"k", 1};
    OK(kv_submit(db, &put, fork_in_callback, &kept, NULL));
    while (atomic_load(&kept) < 0)
        (void)sched_yield();
    cr_assert_eq(atomic_load(&kept), 0, "the child has descriptors of %d files",
                 atomic_load(&kept));
    cr_assert(kvt_has(reader, "k", "v"));
    OK(kv_close(reader));
}

static int open_same(void *unused)
{
    kvt_store t;

    (void)unused;
    return -open_in_child(&t, store);
}

Test(api_fork, a_child_finds_the_parents_store_in_use, TAGS(clock), .init = begin, .fini = end)
{
    cr_assert_eq(kvt_in_child(open_same, NULL), -KV_EINUSE);
    kvt_put(db, "k", "still locked, still open");
}
