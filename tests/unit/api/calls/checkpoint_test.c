/* kv_checkpoint(): its arguments, and copies of all kinds of stores during writes. */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "support/rng.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/one_store.h"

Test(api_checkpoint, wrong_arguments_are_named, .init = begin_default, .fini = end)
{
    FAILS(kv_checkpoint(NULL, "copy"), KV_EINVAL, "the handle is NULL");
    FAILS(kv_checkpoint(t.db, NULL), KV_EINVAL, "dir is NULL");
    FAILS(kv_checkpoint(t.db, ""), KV_EINVAL, "dir is empty");
    FAILS(kv_checkpoint(t.db, "store"), KV_EEXIST, "in store: the directory is not empty");
}

Test(api_checkpoint, checkpoint_has_all_acknowledged_writes, .init = begin_default, .fini = end)
{
    kv *copy, *space, *copied;

    kvt_put(t.db, "key", "value"); /* in the memtable and the log */
    OK(kv_space(t.db, "space", NULL, &space));
    kvt_put(space, "key", "another");
    OK(kv_checkpoint(space, "copy")); /* copies the whole store, whichever handle is passed */
    kvt_put(t.db, "key", "later");
    OK(kvi_api_open("copy", NULL, &t.env.os, NULL, &copy));
    OK(kv_space(copy, "space", NULL, &copied));
    cr_assert(kvt_has(copy, "key", "value") && kvt_has(copied, "key", "another"));
    kvt_put(copy, "key", "of the copy");
    cr_assert(kvt_has(t.db, "key", "later"));
    OK(kv_close(copied));
    OK(kv_close(copy));
    OK(kv_close(space));
}

static void count_warnings(void *user, int level, const char *line)
{
    (void)line;
    *(unsigned *)user += level == KV_LOG_WARN || level == KV_LOG_ERROR;
}

Test(api_checkpoint, the_copy_opens_without_a_warning, .init = begin_default, .fini = end)
{
    kvi_os_env env = t.env.os;
    unsigned warnings = 0;
    kv *copy;

    env.log = count_warnings;
    env.log_user = &warnings;
    kvt_put(t.db, "key", "value");
    OK(kv_checkpoint(t.db, "copy"));
    OK(kvi_api_open("copy", NULL, &env, NULL, &copy));
    cr_assert_eq(warnings, 0);
    OK(kv_close(copy));
}

Test(api_checkpoint, an_empty_store_has_a_copy_too, .init = begin_default, .fini = end)
{
    kv *copy;

    OK(kv_checkpoint(t.db, "copy"));
    OK(kvi_api_open("copy", NULL, &t.env.os, NULL, &copy));
    cr_assert(kvt_has(copy, "key", NULL));
    OK(kv_close(copy));
}

Test(api_checkpoint, a_store_in_memory_has_none, TAGS(clock))
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv *db;

    OK(kv_open(NULL, NULL, &db));
    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    FAILS(kv_checkpoint(db, "copy"), KV_ENOTSUP, "in memory");
    OK(kv_stats(db, &stats));
    cr_assert_eq(stats.flushes, 0, "flushed in vain");
    OK(kv_close(db));
}

/* The error names the layout, not the flush before the copy, which has no space. */
Test(api_checkpoint, a_full_store_in_memory_has_none_either, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    uint64_t value[500];
    int err = KV_OK;
    kvt_rng rng;
    kv *db;

    o.memory = (size_t)4 << 20;
    OK(kv_open(NULL, &o, &db));
    kvt_rng_init(&rng, 1);
    for (int i = 0; !err; i++) {
        for (size_t k = 0; k < 500; k++)
            value[k] = kvt_rng_next(&rng); /* cannot be compressed, so the store is soon full */
        err = kv_put(db, &i, sizeof i, value, sizeof value, NULL, NULL);
    }
    cr_assert_eq(err, KV_ENOSPC);
    FAILS(kv_checkpoint(db, "copy"), KV_ENOTSUP, "in memory");
    OK(kv_close(db));
}

/* --- the original ---------------------------------------------------------------------------- */

#define EDITION_KEYS 2000u

static void write_edition(kv *to, uint32_t edition)
{
    uint32_t value[32] = {edition};

    for (uint32_t key = 0; key < EDITION_KEYS; key++)
        OK(kv_put(to, &key, sizeof key, value, sizeof value, NULL, NULL));
    OK(kv_flush(to));
    (void)kvi_sim_exec_run_all(&t.env.exec, 100000);
}

/** Reopens the store, so that its cache cannot hide a change of its files. */
static void expect_edition(const kv_options *o, uint32_t edition)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_result r = KV_RESULT_INIT;

    OK(kv_close(t.db));
    OK(kvi_api_open("store", o, &t.env.os, &kvt_small_sizes, &t.db));
    OK(kv_verify(t.db, &report));
    for (uint32_t key = 0; key < EDITION_KEYS; key++) {
        OK(kv_get(t.db, &key, sizeof key, NULL, &r));
        cr_assert_arr_eq(r.values[0].data, &edition, sizeof edition);
    }
    kv_result_free(&r);
}

/* The copy shares its tables with the original, until it has compacted and deleted all of them. */
Test(api_checkpoint, the_use_of_a_copy_leaves_the_original_alone, .init = begin_default,
     .fini = end)
{
    static const char *const places[] = {"copy", "store/backup"};
    kv_options o = KV_OPTIONS_INIT;
    kv *copy;

    o.durability = KV_OS;
    for (uint32_t i = 0; i < 2; i++) {
        write_edition(t.db, i);
        OK(kv_checkpoint(t.db, places[i]));
        OK(kvi_api_open(places[i], &o, &t.env.os, &kvt_small_sizes, &copy));
        for (uint32_t edition = 10; edition < 14; edition++)
            write_edition(copy, edition);
        cr_assert_gt(kvt_stats(copy).compactions, 0);
        OK(kv_close(copy));
        expect_edition(&o, i);
    }
}

/* --- on disk, during writes ----------------------------------------------------------------- */

static kv *db;
static _Atomic bool stop;
static _Atomic uint32_t written; /* number of keys written, in order */

static size_t key_of(char *key, uint32_t i)
{
    return (size_t)snprintf(key, 24, "key-%08u", (unsigned)i);
}

static void *write_on(void *arg)
{
    static const char value[100] = "value";
    char key[24];

    (void)arg;
    for (uint32_t i = 0; !atomic_load(&stop); i++) {
        OK(kv_put(db, key, key_of(key, i), value, sizeof value, NULL, NULL));
        atomic_store(&written, i + 1);
    }
    return NULL;
}

/* Checks that the copy has a prefix of the keys, with at least `least` of them. */
static void check_copy(const kv_options *o, const char *path, uint32_t least)
{
    kv_verify_report r = KV_VERIFY_REPORT_INIT;
    uint32_t n = 0, most = atomic_load(&written) + 1;
    char key[24];
    kv *copy;

    OK(kv_open(path, o, &copy));
    while (kv_get(copy, key, key_of(key, n), NULL, NULL) == KV_OK)
        n++;
    cr_assert(n >= least && n <= most, "%u of %u to %u", (unsigned)n, (unsigned)least,
              (unsigned)most);
    for (uint32_t i = n; i < most; i++)
        cr_assert_eq(kv_get(copy, key, key_of(key, i), NULL, NULL), KV_ENOTFOUND);
    OK(kv_verify(copy, &r));
    cr_assert_eq(r.problems, 0);
    OK(kv_close(copy));
}

static void check_in_use(kv_options *o)
{
    char dir[200], path[256];
    pthread_t writer;

    kvt_tmpdir(dir, sizeof dir);
    snprintf(path, sizeof path, "%s/store", dir);
    o->flags = 0;
    OK(kv_open(path, o, &db));
    atomic_store(&stop, false);
    atomic_store(&written, 0);
    cr_assert_eq(pthread_create(&writer, NULL, write_on, NULL), 0);
    o->flags = KV_MUST_EXIST;
    for (unsigned i = 0; i < 5; i++) {
        uint32_t least;

        while (atomic_load(&written) < (i + 1) * 300)
            sched_yield();
        least = atomic_load(&written);
        snprintf(path, sizeof path, "%s/copy-%u", dir, i);
        OK(kv_checkpoint(db, path));
        check_copy(o, path, least);
    }
    atomic_store(&stop, true);
    cr_assert_eq(pthread_join(writer, NULL), 0);
    OK(kv_close(db));
    check_copy(o, path, 1500);
    kvt_rmtree(dir);
}

Test(api_checkpoint, a_copy_of_an_ordered_store_in_use, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;

    o.memory = 4 << 20;
    o.durability = KV_OS;
    check_in_use(&o);
}

Test(api_checkpoint, a_copy_of_a_store_without_log, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;

    o.memory = 4 << 20;
    o.durability = KV_MEMORY;
    check_in_use(&o);
}

Test(api_checkpoint, a_copy_of_a_placed_store_in_use, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;

    o.memory = 8 << 20;
    o.durability = KV_OS;
    o.layout = KV_PLACED;
    check_in_use(&o);
}

Test(api_checkpoint, its_errors_on_a_disk, TAGS(clock))
{
    char dir[200], path[256], other[256];
    struct stat st;

    kvt_tmpdir(dir, sizeof dir);
    snprintf(path, sizeof path, "%s/store", dir);
    OK(kv_open(path, NULL, &db));
    kvt_put(db, "key", "value");
    FAILS(kv_checkpoint(db, path), KV_EEXIST, "is not empty");
    snprintf(other, sizeof other, "%s/no/where", dir);
    FAILS(kv_checkpoint(db, other), KV_ENOENT, "no/where");
    snprintf(other, sizeof other, "%s/store/CURRENT", dir);
    FAILS(kv_checkpoint(db, other), KV_ENOTDIR, "CURRENT");
    snprintf(other, sizeof other, "%s/copy", dir);
    OK(kv_checkpoint(db, other));
    cr_assert_eq(stat(other, &st), 0);
    cr_assert_eq(st.st_mode & 0777, 0700);
    OK(kv_close(db));
    kvt_rmtree(dir);
}
