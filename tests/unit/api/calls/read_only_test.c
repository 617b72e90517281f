/*
 * KV_READ_ONLY: after any crash, a read-only store has the same contents as a store opened for
 * writing, and the disk does not change. Tested on a simulated disk, which counts changes. Locks,
 * permissions and processes are tested on a real one.
 */
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/hash.h"
#include "system/base/rng.h"
#include "unit/api/fixture.h"
#include "unit/system/os/in_child.h"

static kvt_store t;
static kv_options options, reading;

static void begin(void)
{
    options = reading = (kv_options)KV_OPTIONS_INIT;
    options.memory = reading.memory = (size_t)4 << 20;
    reading.flags = KV_READ_ONLY;
    kvt_machine_start(&t);
}

static void end(void)
{
    kvi_sim_env_deinit(&t.env);
}

#define SIM_TEST(name) Test(api_read_only, name, .init = begin, .fini = end)

static void open_as(const kv_options *o, const kvi_lsm_sizes *shape)
{
    kvi_sim_env_restart(&t.env);
    OK(kvi_api_open("store", o, &t.env.os, shape, &t.db));
}

static void close_store(void)
{
    OK(kv_close(t.db));
    t.db = NULL;
}

/** Hashes all keys and values of a space, read by an iterator and by gets. */
static uint64_t digest(kv *db)
{
    kv_result r = KV_RESULT_INIT;
    kv_entry e = KV_ENTRY_INIT;
    uint64_t sum = 0;
    kv_iter *it;
    int err;

    OK(kv_iter_open(db, NULL, &it));
    while ((err = kv_iter_next(it, &e)) == KV_OK) {
        err = kv_get(db, e.key.data, e.key.len, NULL, &r);
        cr_assert(err == KV_OK && r.values[0].len == e.value.len &&
                      memcmp(r.values[0].data, e.value.data, e.value.len) == 0,
                  "a get has something else than the walk");
        sum = kvi_hash64(e.key.data, e.key.len, sum + 1);
        sum = kvi_hash64(e.value.data, e.value.len, sum);
    }
    cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
    kv_iter_close(it);
    kv_result_free(&r);
    return sum;
}

/** Deletes the keys with a random prefix of one or two digits. */
static void delete_some(kvi_rng *rng, const kv_op *op)
{
    kv_range range = KV_RANGE_INIT;
    char prefix[16];

    range.prefix.data = prefix;
    range.prefix.len =
        (size_t)snprintf(prefix, sizeof prefix, "%u", (unsigned)kvi_rng_below(rng, 100));
    OK(kv_delete_range(t.db, &range, op, NULL));
}

static void write_some(kvi_rng *rng, unsigned count)
{
    kv_op op = KV_OP_INIT;
    char key[16], value[400];

    for (unsigned i = 0; i < count; i++) {
        size_t key_len = (size_t)snprintf(key, sizeof key, "%u", (unsigned)kvi_rng_below(rng, 300));

        op.durability = kvi_rng_below(rng, 4) == 0 ? KV_DISK : KV_OS;
        memset(value, (int)('a' + kvi_rng_below(rng, 26)), sizeof value);
        if (kvi_rng_below(rng, 50) == 0)
            delete_some(rng, &op);
        else if (kvi_rng_below(rng, 5) == 0)
            OK(kv_delete(t.db, key, key_len, &op, NULL));
        else
            OK(kv_put(t.db, key, key_len, value, kvi_rng_below(rng, sizeof value), &op, NULL));
    }
}

/* --- after a crash -------------------------------------------------------------------------- */

static void crash(uint64_t seed)
{
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)kv_close(t.db);
    t.db = NULL;
    OK(kvi_sim_env_crash(&t.env, (enum kvi_sim_crash)(seed % KVI_SIM_CRASHES), seed));
}

/** Opens the store read-only and returns its digest. Checks that the disk has not changed and that
 *  no change was attempted. */
static uint64_t read_untouched(const kvi_lsm_sizes *shape)
{
    uint64_t before, after, mutations = kvi_sim_fs_get_counts(t.env.fs)->mutations, sum;

    OK(kvi_sim_fs_hash(t.env.fs, &before));
    open_as(&reading, shape);
    sum = digest(t.db);
    close_store();
    OK(kvi_sim_fs_hash(t.env.fs, &after));
    cr_assert_eq(before, after);
    cr_assert_eq(kvi_sim_fs_get_counts(t.env.fs)->mutations, mutations, "reading changed the disk");
    return sum;
}

/* Memtables of 64 KiB. The log may contain three of them. */
SIM_TEST(reader_sees_the_same_data_as_the_next_writer)
{
    for (uint64_t seed = 0; seed < 60; seed++) {
        kvi_rng rng;
        uint64_t read;

        kvi_rng_init(&rng, seed);
        open_as(&options, &kvt_small_sizes);
        write_some(&rng, (unsigned)kvi_rng_below(&rng, 1500));
        if (seed % 4 == 0)
            close_store();
        else
            crash(seed);
        read = read_untouched(&kvt_small_sizes);
        open_as(&options, &kvt_small_sizes);
        cr_assert_eq(digest(t.db), read, "seed %u: a reader saw something else", (unsigned)seed);
        close_store();
    }
}

/** Writes only to the log: the writer's memtable is large enough for everything. */
static void fill_log(size_t bytes)
{
    static const char value[1000] = "value";
    char key[16];

    options.memory = (size_t)64 << 20;
    options.durability = KV_OS;
    options.write_rate = UINT32_MAX; /* so the close leaves the writes in the log */
    open_as(&options, NULL);
    for (size_t i = 0; i < bytes / sizeof value; i++)
        OK(kv_put(t.db, key, (size_t)snprintf(key, sizeof key, "%06zu", i), value, sizeof value,
                  NULL, NULL));
    close_store();
}

SIM_TEST(log_larger_than_the_budget_is_reported)
{
    fill_log((size_t)6 << 20);
    kvi_sim_env_restart(&t.env);
    FAILS(kvi_api_open("store", &reading, &t.env.os, NULL, &t.db), KV_ENOMEM,
          "exceed the memory budget of 4194304 bytes");
    reading.memory = (size_t)16 << 20;
    (void)read_untouched(NULL);
}

/** Puts at most `most` small entries, until a writer has to wait for a flush. Returns their
 *  number. */
static unsigned put_until_stalled(unsigned most)
{
    kv_statistics s = KV_STATISTICS_INIT;
    unsigned n = 0;
    char key[16];

    while (n < most && s.stalls_memtable == 0) {
        OK(kv_put(t.db, key, (size_t)snprintf(key, sizeof key, "%06u", n), "value", 5, NULL, NULL));
        OK(kv_stats(t.db, &s));
        n++;
    }
    return n;
}

/* Small entries need more space in memory than in the log. */
SIM_TEST(reader_opens_with_the_budget_of_the_writer)
{
    kvi_lsm_sizes shape = {.memtable_bytes = 200 << 10, .segment_bytes = 100 << 10};
    unsigned n;

    options.durability = KV_OS;
    open_as(&options, &shape);
    n = put_until_stalled(UINT_MAX);
    cr_assert_gt(n, 3000);
    close_store();
    end();
    begin();
    options.durability = KV_OS;
    open_as(&options, &shape);
    cr_assert_eq(put_until_stalled(n - 1), n - 1);
    crash(KVI_SIM_KEEP); /* with three full memtables */
    (void)read_untouched(&shape);
}

/* --- supported and refused calls -------------------------------------------------------------- */

SIM_TEST(writes_are_refused)
{
    kv_request request = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    kv_batch *b;
    kv *space;

    open_as(&options, NULL);
    kvt_put(t.db, "key", "value");
    close_store();
    open_as(&reading, NULL);
    FAILS(kv_put(t.db, "key", 3, "v", 1, NULL, NULL), KV_EREADONLY, "KV_READ_ONLY");
    op.condition = KV_IF_ABSENT;
    op.durability = KV_DISK;
    FAILS(kv_put(t.db, "key", 3, "v", 1, &op, NULL), KV_EREADONLY, "KV_READ_ONLY");
    FAILS(kv_delete(t.db, "none", 4, NULL, NULL), KV_EREADONLY, "KV_READ_ONLY");
    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_put(b, "key", 3, "v", 1, NULL));
    FAILS(kv_batch_commit(b, NULL, NULL), KV_EREADONLY, "KV_READ_ONLY");
    kv_batch_free(b);
    request.call = KV_REQUEST_DELETE;
    request.key = (kv_slice){"key", 3};
    FAILS(kv_submit(t.db, &request, (kv_done_fn *)(uintptr_t)1, NULL, NULL), KV_EREADONLY,
          "KV_READ_ONLY");
    FAILS(kv_sync(t.db), KV_EREADONLY, "KV_READ_ONLY");
    FAILS(kv_flush(t.db), KV_EREADONLY, "KV_READ_ONLY");
    FAILS(kv_compact(t.db, NULL, NULL, NULL, NULL), KV_EREADONLY, "KV_READ_ONLY");
    FAILS(kv_space(t.db, "new", NULL, &space), KV_ENOENT, "no keyspace \"new\"");
    cr_assert(kvt_has(t.db, "key", "value"));
    close_store();
}

SIM_TEST(all_read_calls_work)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_op op = KV_OP_INIT;
    kv *space;

    open_as(&options, NULL);
    kvt_put(t.db, "table", "value");
    OK(kv_flush(t.db));
    OK(kv_space(t.db, "space", NULL, &space));
    kvt_put(space, "log", "value");
    OK(kv_close(space));
    close_store();
    open_as(&reading, NULL);
    OK(kv_space(t.db, "space", NULL, &space));
    cr_assert(kvt_has(space, "log", "value") && kvt_has(t.db, "table", "value"));
    OK(kv_snapshot(t.db, &op.snapshot));
    OK(kv_get(t.db, "table", 5, &op, NULL));
    kv_snapshot_free(op.snapshot);
    OK(kv_verify(t.db, &report));
    cr_assert(report.tables == 1 && report.problems == 0);
    OK(kv_stats(t.db, &stats));
    cr_assert(stats.table_files[0] == 1 && stats.last_sequence > 0);
    OK(kv_close(space));
    close_store();
}

/* When the last snapshot that sees the data of a deleted range is freed, a writer reclaims that
 * data. A reader does not. */
SIM_TEST(deleted_ranges_stay_as_they_are)
{
    uint64_t mutations;
    kv_snap *snap;

    open_as(&options, &kvt_small_sizes);
    for (unsigned i = 0; i < 300; i++)
        kvt_put(t.db, i % 2 ? "a" : "b", "value");
    OK(kv_flush(t.db));
    OK(kv_delete_range(t.db, NULL, NULL, NULL));
    OK(kv_flush(t.db));
    crash(KVI_SIM_KEEP); /* before the data was reclaimed */
    mutations = kvi_sim_fs_get_counts(t.env.fs)->mutations;
    open_as(&reading, &kvt_small_sizes);
    OK(kv_snapshot(t.db, &snap));
    kv_snapshot_free(snap);
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
    cr_assert(kvt_has(t.db, "a", NULL));
    close_store();
    cr_assert_eq(kvi_sim_fs_get_counts(t.env.fs)->mutations, mutations, "reading changed the disk");
}

/* A checkpoint of a read-only store includes the data that is only in its log. Writes to the
 * copy do not affect the original. */
SIM_TEST(a_checkpoint_has_the_log_too)
{
    kvi_rng rng;
    uint64_t whole;
    kv *copy;

    kvi_rng_init(&rng, 1);
    open_as(&options, &kvt_small_sizes);
    write_some(&rng, 700);
    crash(KVI_SIM_KEEP);
    whole = read_untouched(&kvt_small_sizes);
    open_as(&reading, &kvt_small_sizes);
    OK(kv_checkpoint(t.db, "copy"));
    OK(kvi_api_open("copy", &options, &t.env.os, &kvt_small_sizes, &copy));
    cr_assert_eq(digest(copy), whole);
    for (unsigned i = 0; i < 300; i++)
        kvt_put(copy, "key", "of the copy");
    OK(kv_flush(copy));
    OK(kv_close(copy));
    close_store();
    cr_assert_eq(read_untouched(&kvt_small_sizes), whole, "the copy wrote to the original");
}

static void note_log(void *log, const char *name)
{
    if (strstr(name, ".log"))
        (void)snprintf(log, KVI_OS_NAME_MAX, "%s", name);
}

SIM_TEST(a_checkpoint_fails_if_the_log_has_vanished)
{
    open_as(&options, NULL);
    kvt_put(t.db, "key", "value");
    close_store();
    open_as(&reading, NULL);
    for (;;) {
        char log[KVI_OS_NAME_MAX] = "";

        OK(kvi_sim_fs_each_file(t.env.fs, "store", note_log, log));
        if (!log[0])
            break;
        OK(kvi_sim_fs_remove_file(t.env.fs, "store", log));
    }
    cr_assert_eq(kv_checkpoint(t.db, "copy"), KV_ECORRUPT);
    close_store();
}

static void note_table(void *table, const char *name)
{
    if (strstr(name, ".sst"))
        (void)snprintf(table, KVI_OS_NAME_MAX, "%s", name);
}

/** Writes a table of the store again without a sync, as an archiver does. */
static void unpack_table(void)
{
    kvi_os_fs *fs = t.env.os.fs;
    char name[KVI_OS_NAME_MAX] = "";
    kvi_os_file *file;
    kvi_os_dir *dir;
    kvi_buf bytes;

    kvi_buf_init(&bytes, t.env.os.mem);
    OK(kvi_sim_fs_each_file(t.env.fs, "store", note_table, name));
    OK(kvi_sim_fs_file_bytes(t.env.fs, "store", name, &bytes));
    OK(kvi_sim_fs_remove_file(t.env.fs, "store", name));
    OK(fs->ops->open_dir(fs, "store", false, &(bool){false}, &dir));
    OK(dir->ops->open(dir, name, KVI_OS_CREATE, &file));
    OK(file->ops->write(file, 0, bytes.data, bytes.len));
    OK(file->ops->close(file));
    OK(dir->ops->close(dir));
    kvi_buf_deinit(&bytes);
}

SIM_TEST(a_checkpoint_of_unsynced_tables_survives_a_power_loss)
{
    open_as(&options, NULL);
    kvt_put(t.db, "key", "value");
    OK(kv_flush(t.db));
    close_store();
    unpack_table();
    open_as(&reading, NULL);
    OK(kv_checkpoint(t.db, "copy"));
    crash(KVI_SIM_DROP);
    OK(kvi_api_open("copy", &reading, &t.env.os, NULL, &t.db));
    OK(kv_get(t.db, "key", 3, NULL, NULL));
    close_store();
}

SIM_TEST(a_placed_store_is_read_too)
{
    uint64_t sum;
    kv *space;

    options.layout = KV_PLACED;
    options.mode = reading.mode = KV_STEPPED;
    open_as(&options, NULL);
    kvt_put(t.db, "key", "value");
    OK(kv_space(t.db, "space", NULL, &space));
    kvt_put(space, "key", "another");
    sum = digest(t.db);
    OK(kv_close(space));
    crash(KVI_SIM_KEEP);
    cr_assert_eq(read_untouched(NULL), sum);
    open_as(&reading, NULL);
    FAILS(kv_put(t.db, "key", 3, "v", 1, NULL, NULL), KV_EREADONLY, "KV_READ_ONLY");
    FAILS(kv_space(t.db, "new", NULL, &space), KV_ENOENT, "no keyspace \"new\"");
    OK(kv_space(t.db, "space", NULL, &space));
    cr_assert(kvt_has(space, "key", "another"));
    OK(kv_close(space));
    close_store();
}

SIM_TEST(missing_store_is_not_created)
{
    FAILS(kvi_api_open("store", &reading, &t.env.os, NULL, &t.db), KV_ENOENT, "store");
    reading.flags |= KV_MUST_CREATE;
    FAILS(kv_open("x", &reading, &t.db), KV_EINVAL, "KV_MUST_CREATE");
    reading.flags = KV_READ_ONLY;
    FAILS(kv_open(NULL, &reading, &t.db), KV_EINVAL, "in memory");
    reading.listen = "127.0.0.1:1";
    reading.flags |= KV_TRUSTED_NETWORK;
    FAILS(kv_open("x", &reading, &t.db), KV_EINVAL, "listen");
}

/* --- on a real disk ------------------------------------------------------------------------- */

static char top[200], store[256];

static void begin_disk(void)
{
    kv *db;

    options = reading = (kv_options)KV_OPTIONS_INIT;
    reading.flags = KV_READ_ONLY;
    kvt_tmpdir(top, sizeof top);
    (void)snprintf(store, sizeof store, "%s/store", top);
    OK(kv_open(store, &options, &db));
    kvt_put(db, "key", "value");
    OK(kv_close(db));
}

static void end_disk(void)
{
    kvt_rmtree(top);
}

#define DISK_TEST(...) Test(api_read_only, __VA_ARGS__, .init = begin_disk, .fini = end_disk)

/* Opens the store in another process and returns the error code. */
static int open_elsewhere(void *o)
{
    kv_options quiet = *(const kv_options *)o;
    kv *db;
    int err;

    /* Without threads, which TSan forbids in the child of a process that has some. */
    quiet.mode = KV_STEPPED;
    err = kv_open(store, &quiet, &db);

    if (err)
        return -err;
    return kvt_has(db, "key", "value") && kv_close(db) == KV_OK ? 0 : 100;
}

DISK_TEST(readers_share_and_writers_do_not, TAGS(clock))
{
    kv *first, *second, *writer;

    OK(kv_open(store, &reading, &first));
    OK(kv_open(store, &reading, &second));
    cr_assert(kvt_has(first, "key", "value") && kvt_has(second, "key", "value"));
    cr_assert_eq(kvt_in_child(open_elsewhere, &reading), 0);
    FAILS(kv_open(store, &options, &writer), KV_EOPEN, "this process has already opened it");
    cr_assert_eq(kvt_in_child(open_elsewhere, &options), -KV_EINUSE);
    OK(kv_close(first));
    cr_assert_eq(kvt_in_child(open_elsewhere, &options), -KV_EINUSE);
    OK(kv_close(second));
    OK(kv_open(store, &options, &writer));
    FAILS(kv_open(store, &reading, &first), KV_EOPEN,
          "this process has already opened it for writing");
    cr_assert_eq(kvt_in_child(open_elsewhere, &reading), -KV_EINUSE);
    OK(kv_close(writer));
}

/* Opens the store as a user without write permission, in a read-only directory without a lock
 * file. */
static int open_unprivileged(void *unused)
{
    (void)unused;
    if (geteuid() == 0 && (setegid(65534) != 0 || seteuid(65534) != 0))
        return 101;
    return open_elsewhere(&reading);
}

DISK_TEST(needs_only_read_permission, TAGS(clock))
{
    char command[600], lock[300];

    (void)snprintf(command, sizeof command, "chmod 755 %s && chmod -R a+rX,a-w %s", top, store);
    cr_assert_eq(system(command), 0);
    cr_assert_eq(kvt_in_child(open_unprivileged, NULL), 0);
    cr_assert_eq(chmod(store, 0755), 0);
    (void)snprintf(lock, sizeof lock, "%s/LOCK", store);
    cr_assert_eq(unlink(lock), 0);
    cr_assert_eq(chmod(store, 0555), 0);
    cr_assert_eq(kvt_in_child(open_unprivileged, NULL), 0);
    cr_assert_eq(access(lock, F_OK), -1);
    cr_assert_eq(chmod(store, 0755), 0);
}

/* A single node of a cluster that is opened read-only cannot reach a quorum. */
Test(api_read_only, a_node_answers_from_its_own_replica, TAGS(clock))
{
    static const char *const names[] = {"one", "two"};
    kv_options o = KV_OPTIONS_INIT;
    kv_transport network = KV_TRANSPORT_INIT;
    char dir[PATH_MAX - 8], path[2][PATH_MAX];
    kv_op op = KV_OP_INIT;
    kv *node[2], *alone;
    kv_loop *loop;

    kvt_tmpdir(dir, sizeof dir);
    OK(kv_loop_new(NULL, &loop));
    o.transport = &network;
    o.seeds = names;
    for (unsigned i = 0; i < 2; i++) {
        (void)snprintf(path[i], sizeof path[i], "%s/%s", dir, names[i]);
        OK(kv_loop_transport(loop, &network));
        o.listen = names[i];
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.seed_count = i;
        o.policy = i == 0 ? &(kv_policy){.size = sizeof(kv_policy), .n = 2} : NULL;
        OK(kv_open(path[i], &o, &node[i]));
    }
    op.w = KV_ALL;
    OK(kv_put(node[0], "key", 3, "value", 5, &op, NULL));
    for (unsigned i = 0; i < 2; i++)
        OK(kv_close(node[i]));
    kv_loop_free(loop);

    o = (kv_options)KV_OPTIONS_INIT;
    o.flags = KV_READ_ONLY;
    OK(kv_open(path[1], &o, &alone));
    cr_assert_neq(digest(alone), 0);
    cr_assert(kvt_has(alone, "key", "value"));
    op = (kv_op)KV_OP_INIT;
    op.r = 2;
    op.timeout_ms = 10;
    FAILS(kv_get(alone, "key", 3, &op, NULL), KV_EUNAVAILABLE, "fewer than 2 replicas");
    OK(kv_close(alone));
    kvt_rmtree(dir);
}
