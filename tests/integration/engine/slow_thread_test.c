/*
 * One thread is stopped in a call of the file system, while another uses the store. A call that
 * depends on the stopped thread sleeps once, and then succeeds. Writers do not depend on a stopped
 * reader, and stay within the memory budget.
 */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "api/calls/open.h"
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "support/check.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define BUDGET    ((size_t)4 << 20)
#define COLD_KEYS 3000u

static struct {
    char dir[256];
    kvi_mem mem;
    kvi_os_fs_posix fs;
    kvi_os_env env;
    kv *db;
    /* The real functions, and the copies in which some are replaced. */
    struct kvi_os_fs_ops real_fs, gated_fs;
    struct kvi_os_dir_ops real_dir, gated_dir;
    struct kvi_os_file_ops real_file, gated_file;
    struct kvi_os_map_ops real_map, gated_map;
    struct kvi_os_executor_ops exec;
    kvi_os_event open; /* lets the stopped thread go on */
    int log_error;     /* the result of the stopped append */
} s;

/** A thread that makes one call. */
typedef struct caller {
    int (*call)(void);
    unsigned calls_left; /* of the file system, until it is stopped; 0: it is not stopped */
    unsigned sleeps;
    int result;
    kvi_os_event halted; /* KVI_PENDING: it is stopped or about to sleep; KV_OK: it has returned */
    bool has_halted;
    pthread_t thread;
} caller;

static thread_local caller *self;

static void halt(int why)
{
    if (!self->has_halted)
        kvi_os_event_set(&self->halted, why);
    self->has_halted = true;
}

static void *caller_main(void *user)
{
    self = user;
    self->result = self->call();
    halt(KV_OK);
    return NULL;
}

/** Returns true when the thread is stopped or asleep, or false when its call has returned. */
static bool caller_start(caller *c, int (*call)(void), unsigned stop_at)
{
    *c = (caller){.call = call, .calls_left = stop_at};
    kvi_os_event_init(&c->halted);
    if (stop_at > 0)
        kvi_os_event_init(&s.open);
    cr_assert_eq(pthread_create(&c->thread, NULL, caller_main, c), 0);
    return kvi_os_event_wait(&c->halted, NULL) == KVI_PENDING;
}

static int caller_join(caller *c)
{
    pthread_join(c->thread, NULL);
    return c->result;
}

/* --- the file system and the executor --------------------------------------------------------- */

/** Returns whether it has stopped this thread. */
static bool gate(void)
{
    if (!self || self->calls_left == 0 || --self->calls_left > 0)
        return false;
    halt(KVI_PENDING);
    (void)kvi_os_event_wait(&s.open, NULL);
    return true;
}

/* A thread calls this directly before it sleeps on an event. */
static bool help(kvi_os_executor *e)
{
    (void)e;
    if (self) {
        self->sleeps++;
        halt(KVI_PENDING);
    }
    return false;
}

static int file_read(kvi_os_file *f, uint64_t offset, void *buf, size_t len, size_t *got)
{
    (void)gate();
    return s.real_file.read(f, offset, buf, len, got);
}

static bool file_read_cached(kvi_os_file *f, uint64_t offset, void *buf, size_t len)
{
    (void)f, (void)offset, (void)buf, (void)len;
    (void)gate();
    return false;
}

static const uint8_t *file_bytes(kvi_os_file *f, uint64_t offset, size_t len)
{
    (void)gate();
    return s.real_map.bytes(f, offset, len);
}

static int file_append(kvi_os_file *f, uint64_t offset, const void *data, size_t len, bool synced,
                       size_t *done)
{
    *done = 0;
    if (gate() && s.log_error)
        return kvi_error_set(s.log_error, "the test refuses the record");
    return s.real_file.append(f, offset, data, len, synced, done);
}

/* The first file is opened before there are other threads. */
static int open_file(kvi_os_dir *d, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    int err;

    (void)gate();
    err = s.real_dir.open(d, name, how, out);
    if (!err && !s.real_file.read) {
        s.gated_file = s.real_file = *(*out)->ops;
        s.gated_map = s.real_map = *s.real_file.mapping;
        s.gated_map.bytes = file_bytes;
        s.gated_file.read = file_read;
        s.gated_file.read_cached = file_read_cached;
        s.gated_file.append = file_append;
        s.gated_file.mapping = &s.gated_map;
    }
    if (!err)
        (*out)->ops = &s.gated_file;
    return err;
}

static int open_dir(kvi_os_fs *fs, const char *path, bool create, bool *created, kvi_os_dir **out)
{
    int err = s.real_fs.open_dir(fs, path, create, created, out);

    if (err)
        return err;
    s.gated_dir = s.real_dir = *(*out)->ops;
    s.gated_dir.open = open_file;
    (*out)->ops = &s.gated_dir;
    return KV_OK;
}

static void store_open(uint32_t flags, const kvi_lsm_sizes *shape)
{
    kv_options o = KV_OPTIONS_INIT;

    memset(&s, 0, sizeof s);
    kvt_tmpdir(s.dir, sizeof s.dir);
    kvi_mem_init(&s.mem, NULL);
    kvi_os_fs_posix_init(&s.fs, &s.mem);
    s.gated_fs = s.real_fs = *s.fs.base.ops;
    s.gated_fs.open_dir = open_dir;
    s.fs.base.ops = &s.gated_fs;
    s.env = (kvi_os_env){
        .mem = &s.mem, .fs = &s.fs.base, .clock = kvi_os_clock_real(), .rand = kvi_os_rand_real()};
    OK(kvi_os_pool_new(&s.mem, 2, &s.env.exec));
    s.exec = *s.env.exec->ops;
    s.exec.help = help;
    s.env.exec->ops = &s.exec;
    o.durability = KV_OS;
    o.memory = BUDGET;
    o.flags = flags;
    o.compression = KV_COMPRESS_NONE;
    OK(kvi_api_open(s.dir, &o, &s.env, shape, &s.db));
}

static void store_close(void)
{
    cr_assert_eq(kv_close(s.db), s.log_error == KV_EIO ? KV_EIO : KV_OK);
    kvi_os_pool_free(s.env.exec);
    kvt_rmtree(s.dir);
}

static int delete_prefix(const char *prefix)
{
    const kv_range range = {.size = sizeof range, .prefix = {prefix, strlen(prefix)}};

    return kv_delete_range(s.db, &range, NULL, NULL);
}

/* --- a slow writer ---------------------------------------------------------------------------- */

static kv_txn *txn;

/* Makes every precondition wait. */
static int delete_range(void)
{
    return delete_prefix("old");
}

static int put_old(void)
{
    return kv_put(s.db, "old", 3, "1", 1, NULL, NULL);
}

static int add(void)
{
    return kv_add(s.db, "new", 3, 1, NULL, NULL);
}

static int put_if_absent(void)
{
    const kv_op op = {.size = sizeof op, .condition = KV_IF_ABSENT};

    return kv_put(s.db, "new", 3, "1", 1, &op, NULL);
}

static int create_space(void)
{
    kv *space;
    int err = kv_space(s.db, "space", NULL, &space);

    return err ? err : kv_close(space);
}

static int commit(void)
{
    return kv_txn_commit(txn, NULL, NULL);
}

/** Returns the result of `call`, which waits for the write of `slow`. That write gets `error`. */
static int call_during(int (*slow)(void), int error, int (*call)(void))
{
    kv_op op = KV_OP_INIT;
    caller writer, waiter;
    bool waits;

    store_open(0, NULL);
    s.log_error = error;
    OK(kv_txn_new(s.db, &txn));
    op.txn = txn;
    cr_assert_eq(kv_get(s.db, "old", 3, &op, NULL), KV_ENOTFOUND);
    OK(kv_put(s.db, "new", 3, "1", 1, &op, NULL));
    cr_assert(caller_start(&writer, slow, 1));
    waits = caller_start(&waiter, call, 0);
    kvi_os_event_set(&s.open, KV_OK);
    cr_assert_eq(caller_join(&writer), error);
    (void)caller_join(&waiter);
    cr_assert(waits, "it has returned %s without sleeping", kv_strerror(waiter.result));
    cr_assert_leq(waiter.sleeps, 2, "one for the other write, and one for the log");
    kv_txn_free(txn);
    store_close();
    return waiter.result;
}

Test(slow_thread, conditional_writes_sleep_until_a_write_ends, TAGS(clock), .timeout = 120)
{
    int (*const calls[])(void) = {add, put_if_absent, create_space, commit};

    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++)
        OK(call_during(delete_range, KV_OK, calls[i]));
}

Test(slow_thread, commit_gets_the_outcome_of_the_write_that_blocks_it, TAGS(clock), .timeout = 120)
{
    cr_assert_eq(call_during(put_old, KV_OK, commit), KV_ECONFLICT);
    OK(call_during(put_old, KV_ENOMEM, commit));
}

Test(slow_thread, write_that_breaks_the_log_wakes_its_waiters, TAGS(clock), .timeout = 120)
{
    cr_assert_eq(call_during(delete_range, KV_EIO, add), KV_EIO);
}

/* --- a slow reader ---------------------------------------------------------------------------- */

static const char filler[1000];

static int check_cold(int err, kv_result *r)
{
    if (!err &&
        (r->count != 1 || r->values[0].len != 8 || memcmp(r->values[0].data, "cold1500", 8)))
        err = KV_ECORRUPT;
    kv_result_free(r);
    return err;
}

static int get(void)
{
    kv_result r = KV_RESULT_INIT;

    return check_cold(kv_get(s.db, "cold1500", 8, NULL, &r), &r);
}

/* The key's range tombstone is in a memtable that the get does not keep. */
static int get_deleted(void)
{
    return kv_get(s.db, "cold2500", 8, NULL, NULL) == KV_ENOTFOUND ? KV_OK : KV_ECORRUPT;
}

static int get_many(void)
{
    const kv_slice keys[] = {{"cold1500", 8}, {"cold2500", 8}};
    kv_result r[] = {KV_RESULT_INIT, KV_RESULT_INIT};
    int errs[2], err = kv_get_many(s.db, keys, 2, NULL, r, errs);

    kv_result_free(&r[1]);
    return check_cold(err ? err : errs[1] == KV_ENOTFOUND ? errs[0] : KV_ECORRUPT, &r[0]);
}

/** Makes one table, which is closed, and deletes a part of it. */
static void write_cold(void)
{
    char key[16];

    for (unsigned i = 0; i < COLD_KEYS; i++) {
        size_t len = (size_t)snprintf(key, sizeof key, "cold%04u", i);

        OK(kv_put(s.db, key, len, key, len, NULL, NULL));
    }
    OK(kv_flush(s.db));
    OK(delete_prefix("cold2"));
    kvi_lsm_tables_close_unused(&s.db->store->lsm->tables);
}

/** Replaces all that the reader has seen, and writes this many bytes. */
static void write_beside(size_t bytes)
{
    kvi_api_store *store = s.db->store;

    OK(delete_prefix("cold"));
    for (size_t i = 0; i < bytes / sizeof filler; i++) {
        OK(kv_put(s.db, &i, sizeof i, filler, sizeof filler, NULL, NULL));
        cr_assert_leq(kvi_budget_held(&store->budget, KVI_BUDGET_MEMTABLE), BUDGET);
    }
    OK(kv_flush(s.db));
    OK(kv_compact(s.db, NULL, NULL, NULL, NULL));
}

static void note_release(kvi_retired *retired)
{
    (void)retired;
    kvi_os_event_set(&s.open, KV_OK);
}

/** Stops the reader at each of its calls in turn. It goes on only after a grace period, which it
 *  would delay for ever from within an epoch. */
static void stop_at_each_call(int (*call)(void), uint32_t flags, const kvi_lsm_sizes *shape)
{
    bool stopped = true;

    for (unsigned stop_at = 1; stopped; stop_at++) {
        kvi_retired grace;
        caller reader;

        store_open(flags, shape);
        write_cold();
        stopped = caller_start(&reader, call, stop_at);
        cr_assert(stopped || stop_at > 2, "the reader has not used the table");
        if (stopped) {
            write_beside(0);
            kvi_epoch_retire(s.db->store->lsm->epoch, &grace, note_release);
        }
        cr_assert_eq(caller_join(&reader), KV_OK, "stopped at call %u", stop_at);
        store_close();
    }
}

static void stop_each_reader(uint32_t flags, const kvi_lsm_sizes *shape)
{
    stop_at_each_call(get, flags, shape);
    stop_at_each_call(get_deleted, flags, shape);
    stop_at_each_call(get_many, flags, shape);
}

Test(slow_thread, reader_of_a_whole_table_holds_no_epoch, TAGS(clock), .timeout = 120)
{
    stop_each_reader(0, NULL);
}

Test(slow_thread, reader_of_pieces_holds_no_epoch, TAGS(clock), .timeout = 120)
{
    stop_each_reader(0, &(kvi_lsm_sizes){.block_bytes = 64, .whole_bytes = 1});
}

Test(slow_thread, reader_of_a_mapping_holds_no_epoch, TAGS(clock), .timeout = 120)
{
    stop_each_reader(KV_MAP_FILES, &(kvi_lsm_sizes){.map_in_place = true});
}

Test(slow_thread, writer_keeps_the_budget_beside_a_reader, TAGS(clock), .timeout = 120)
{
    int (*const calls[])(void) = {get, get_many};

    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        caller reader;

        store_open(0, NULL);
        write_cold();
        cr_assert(caller_start(&reader, calls[i], 1));
        write_beside(3 * BUDGET);
        kvi_os_event_set(&s.open, KV_OK);
        OK(caller_join(&reader));
        store_close();
    }
}
