/*
 * A host application may cancel its threads inside any call. The call returns first, and the store
 * stays usable.
 *
 * Each call runs on a thread that is canceled when the library first calls a function of the host
 * there. If the library left a cancellation point open, the thread would end at it. Calls that
 * programs make in a loop also end a thread that was canceled earlier, when they begin.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

static char dir[200], path[256], copy[256];
static kv_options options;
static kv_allocator memory = KV_ALLOCATOR_INIT;
static kv *db;
static char dump[1 << 22];
static size_t dump_len, dump_read;
static atomic_uint ended; /* number of callbacks */
static const uint8_t large[300000];

/* --- functions of the host -------------------------------------------------------------------- */

static thread_local bool to_cancel;

static void visit(void)
{
    if (to_cancel)
        (void)pthread_cancel(pthread_self());
    to_cancel = false;
    pthread_testcancel();
}

static void *give(void *user, size_t bytes)
{
    (void)user;
    visit();
    return malloc(bytes);
}

static void *resize(void *user, void *old, size_t bytes)
{
    (void)user;
    visit();
    return realloc(old, bytes);
}

static void take(void *user, void *old)
{
    (void)user;
    visit();
    free(old);
}

static void note_line(void *user, int level, const char *line)
{
    (void)user, (void)level, (void)line;
    visit();
}

static void note_end(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)result;
    visit();
    atomic_fetch_add(&ended, err ? 1000 : 1);
}

static int write_dump(void *user, const void *data, size_t len)
{
    (void)user;
    visit();
    if (len > sizeof dump - dump_len)
        return KV_ENOSPC;
    memcpy(dump + dump_len, data, len);
    dump_len += len;
    return KV_OK;
}

static int read_dump(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user;
    visit();
    *len = kvi_min_size(capacity, dump_len - dump_read);
    memcpy(out, dump + dump_read, *len);
    dump_read += *len;
    return KV_OK;
}

/* --- the calls -------------------------------------------------------------------------------- */

static int open_it(void)
{
    return kv_open(path, &options, &db);
}

static int put(void)
{
    kv_op disk = KV_OP_INIT;

    disk.durability = KV_DISK;
    return kv_put(db, "k", 1, large, sizeof large, &disk, NULL); /* has to allocate memory */
}

static int get(void)
{
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(db, "k", 1, NULL, &r);

    kv_result_free(&r);
    return err;
}

static int delete_one(void)
{
    return kv_delete(db, "other", 5, NULL, NULL);
}

static kv_batch *batch;

static int fill_batch(void)
{
    int err = kv_batch_new(db, &batch);

    for (int i = 0; i < 10 && !err; i++)
        err = kv_batch_put(batch, &i, sizeof i, large, sizeof large, NULL);
    return err;
}

static int commit_batch(void)
{
    return kv_batch_commit(batch, NULL, NULL);
}

static int free_batch(void)
{
    kv_batch_free(batch);
    return KV_OK;
}

static int walk(void)
{
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *it = NULL;
    int err = kv_iter_open(db, NULL, &it);

    while (!err)
        err = kv_iter_next(it, &entry);
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int sync_it(void)
{
    return kv_sync(db);
}

static int flush(void)
{
    return kv_flush(db);
}

static int checkpoint(void)
{
    return kv_checkpoint(db, copy);
}

static int verify(void)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    return kv_verify(db, &report);
}

static int dump_it(void)
{
    return kv_dump(db, write_dump, NULL, NULL);
}

static int load_it(void)
{
    return kv_load(db, read_dump, NULL, NULL);
}

static int use_space(void)
{
    kv *space = NULL;
    int err = kv_space(db, "space", NULL, &space);

    return err ? err : kv_close(space);
}

static int submit(void)
{
    kv_request r = KV_REQUEST_INIT;

    r.call = KV_REQUEST_PUT;
    r.key = r.value = (kv_slice){"k", 1};
    return kv_submit(db, &r, note_end, NULL, NULL);
}

/** Steps until the callback has run. */
static int step(void)
{
    int err = KV_OK;

    while (!err && atomic_load(&ended) == 0)
        err = kv_step(db, KVI_MS_NS);
    return err;
}

static int get_several(void)
{
    static const kv_slice keys[] = {{"k", 1}, {"l", 1}};
    int codes[2];

    return kv_get_many(db, keys, 2, NULL, NULL, codes);
}

static int delete_several(void)
{
    return kv_delete_range(db, NULL, NULL, NULL);
}

static int look(void)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    return kv_stats(db, &stats);
}

static int take_snapshot(void)
{
    kv_snap *snap = NULL;
    int err = kv_snapshot(db, &snap);

    kv_snapshot_free(snap);
    return err;
}

static int read_deadline(void)
{
    return kv_pollfd(db) < 0 || kv_next_deadline(db) < -1 ? KV_EIO : KV_OK;
}

static int close_it(void)
{
    return kv_close(db);
}

/* --- canceled threads ------------------------------------------------------------------------ */

typedef struct cancelled {
    int (*call)(void);
    int err;
    bool returned, inside;
} cancelled;

static void *call_cancelled(void *arg)
{
    cancelled *c = arg;

    to_cancel = true;
    c->err = c->call();
    c->returned = true;
    if (to_cancel) /* no function of the host was called */
        (void)pthread_cancel(pthread_self());
    c->inside = !to_cancel;
    pthread_testcancel();
    return arg;
}

static void check(const char *name, int (*call)(void))
{
    cancelled c = {.call = call};
    pthread_t thread;
    void *result = NULL;

    cr_assert_eq(pthread_create(&thread, NULL, call_cancelled, &c), 0);
    cr_assert_eq(pthread_join(thread, &result), 0);
    cr_assert(c.returned, "%s was left by its thread", name);
    cr_assert_eq(c.err, KV_OK, "%s: %s", name, kv_strerror(c.err));
    cr_assert_eq(result, PTHREAD_CANCELED, "%s keeps the cancellation", name);
    if (call == open_it || call == put || call == commit_batch || call == close_it)
        /* Other calls may need no memory. */
        cr_assert(c.inside, "%s was not cancelled inside", name);
}

#define CHECK(call) check(#call, call)

static void begin(void)
{
    kvt_tmpdir(dir, sizeof dir);
    (void)snprintf(path, sizeof path, "%s/store", dir);
    (void)snprintf(copy, sizeof copy, "%s/copy", dir);
    memory.alloc = give;
    memory.resize = resize;
    memory.free = take;
    options = (kv_options)KV_OPTIONS_INIT;
    options.allocator = &memory;
    options.log = note_line;
    dump_len = dump_read = 0;
    atomic_store(&ended, 0);
}

static void end(void)
{
    kvt_rmtree(dir);
}

Test(api_cancel, no_call_on_an_ordered_store_is_left, TAGS(clock), .init = begin, .fini = end)
{
    CHECK(open_it);
    CHECK(put);
    CHECK(get);
    CHECK(delete_one);
    CHECK(fill_batch);
    CHECK(commit_batch);
    CHECK(free_batch);
    CHECK(walk);
    CHECK(use_space);
    CHECK(flush);
    CHECK(get); /* from a table */
    CHECK(checkpoint);
    CHECK(verify);
    CHECK(dump_it);
    CHECK(load_it);
    CHECK(submit);
    CHECK(close_it);
}

Test(api_cancel, no_call_on_a_stepped_store_is_left, TAGS(clock), .init = begin, .fini = end)
{
    options.mode = KV_STEPPED;
    options.workers = 0;
    CHECK(open_it);
    CHECK(put);
    CHECK(fill_batch);
    CHECK(commit_batch);
    CHECK(free_batch);
    CHECK(flush);
    CHECK(submit);
    CHECK(read_deadline);
    CHECK(step);
    CHECK(close_it);
}

/** A node over TCP, stepped by the host's thread. */
Test(api_cancel, no_call_on_a_node_is_left, TAGS(clock), .init = begin, .fini = end)
{
    kv_policy one = KV_POLICY_INIT;
    char address[32];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    options.listen = address;
    options.start = KV_CREATE;
    one.n = 1;
    options.policy = &one;
    options.flags = KV_TRUSTED_NETWORK;
    options.mode = KV_STEPPED;
    CHECK(open_it);
    CHECK(put);
    CHECK(get);
    CHECK(submit);
    CHECK(read_deadline);
    CHECK(step);
    CHECK(close_it);
}

/* --- threads that were canceled earlier ------------------------------------------------------- */

static void *call_for_ever(void *arg)
{
    int (*call)(void) = *(int (**)(void))arg;

    (void)pthread_cancel(pthread_self());
    for (;;)
        (void)call();
    return NULL;
}

Test(api_cancel, a_thread_that_makes_no_other_calls_ends, TAGS(clock), .init = begin, .fini = end)
{
    int (*calls[])(void) = {put,           get,  delete_one,     commit_batch, sync_it,
                            get_several,   walk, delete_several, submit,       flush,
                            take_snapshot, look, verify,         checkpoint,   dump_it};

    (void)alarm(15); /* ends the test if its thread does not */
    cr_assert(open_it() == KV_OK && fill_batch() == KV_OK);
    for (size_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
        pthread_t thread;
        void *result = NULL;

        cr_assert_eq(pthread_create(&thread, NULL, call_for_ever, &calls[i]), 0);
        cr_assert_eq(pthread_join(thread, &result), 0);
        cr_assert_eq(result, PTHREAD_CANCELED);
    }
    (void)alarm(0);
    cr_assert_eq(get(), KV_ENOTFOUND, "nothing was written");
    cr_assert(free_batch() == KV_OK && close_it() == KV_OK);
}
