/*
 * The file descriptors and the memory that a store uses. Each test runs in a child process with a
 * low limit.
 */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "kv.h"
#include "sim/scale.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/pages.h"
#include "system/os/descriptors.h"
#include "unit/system/os/in_child.h"

#define MUST(call)                                                                    \
    do {                                                                              \
        int must_ = (call);                                                           \
        if (must_ != KV_OK) {                                                         \
            fprintf(stderr, "%s:%d: %s: %d (%s)\n", __FILE__, __LINE__, #call, must_, \
                    kv_error_detail());                                               \
            return 1;                                                                 \
        }                                                                             \
    } while (0)

static char dir[256];

static void setup(void)
{
    kvt_tmpdir(dir, sizeof dir);
}

static void teardown(void)
{
    kvt_rmtree(dir);
}

/** Writes key number n, 16 bytes. Consecutive numbers are spread over all tables. */
static void key_text(uint32_t n, char out[17])
{
    (void)snprintf(out, 17, "%016llx", (unsigned long long)n * UINT64_C(0x9e3779b97f4a7c15));
}

static int put(kv *db, uint32_t n, size_t value_len)
{
    static uint8_t value[4096];
    char key[17];

    key_text(n, key);
    for (size_t i = 0; i + sizeof n <= value_len; i += 64)
        memcpy(value + i, &n, sizeof n);
    return kv_put(db, key, 16, value, value_len, NULL, NULL);
}

/* --- descriptors -------------------------------------------------------------------------- */

#define FILES 32u
#define KEYS  KVT_SCALED(60000u)
#define VALUE 1400u /* makes more tables than there may be open files */

static int read_some(kv *db, uint32_t upto, uint32_t step)
{
    kv_result r = KV_RESULT_INIT;
    char key[17];

    for (uint32_t n = 0; n < upto; n += step) {
        key_text(n, key);
        MUST(kv_get(db, key, 16, NULL, &r));
    }
    kv_result_free(&r);
    return 0;
}

static int walk(kv *db, uint32_t expected)
{
    uint32_t found = 0;
    kv_iter *it;
    int err;

    MUST(kv_iter_open(db, NULL, &it));
    while ((err = kv_iter_next(it, NULL)) == KV_OK)
        found++;
    kv_iter_close(it);
    MUST(err == KV_ENOTFOUND ? KV_OK : err);
    if (found != expected)
        fprintf(stderr, "a walk found %u of %u\n", found, expected);
    return found != expected;
}

static int live_with_few_files(void *unused)
{
    const struct rlimit few = {FILES, FILES};
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    (void)unused;
    for (int fd = 3; fd < 1024; fd++)
        (void)close(fd); /* opened by the test runner */
    if (setrlimit(RLIMIT_NOFILE, &few) < 0)
        return 2;
    o.memory = 4 << 20;
    o.durability = KV_OS;
    o.compression = KV_COMPRESS_NONE;
    MUST(kv_open(dir, &o, &db));
    for (uint32_t n = 0; n < KEYS; n++) {
        MUST(put(db, n, VALUE));
        if (n % 5000 == 4999 && (read_some(db, n, 97) || walk(db, n + 1)))
            return 3;
    }
    MUST(kv_close(db));
    MUST(kv_open(dir, &o, &db));
    if (read_some(db, KEYS, 7) || walk(db, KEYS))
        return 4;
    MUST(kv_verify(db, &(kv_verify_report)KV_VERIFY_REPORT_INIT));
    MUST(kv_close(db));
    return 0;
}

Test(limits, lives_with_32_descriptors, TAGS(clock), .init = setup, .fini = teardown)
{
    cr_assert_eq(kvt_in_child(live_with_few_files, NULL), 0);
}

/* --- descriptors of several stores -------------------------------------------------------- */

#define STORES     6u
#define LIMIT      96u /* a quarter of it is less than the tables of three stores */
#define STORE_KEYS 16000u
#define READ_STEP  50u
#define OWN_FILES  6u /* of a store beside its tables, at most */
#define CLIENTS    4u

static kv *stores[STORES];

static unsigned free_descriptors(void)
{
    unsigned count = 0;

    for (int fd = 0; fd < (int)LIMIT; fd++)
        count += fcntl(fd, F_GETFD) < 0;
    return count;
}

/** Half of the stores have no thread that could close their tables. */
static int open_store(unsigned i)
{
    kv_options o = KV_OPTIONS_INIT;
    char path[sizeof dir + 16];

    (void)snprintf(path, sizeof path, "%s/%u", dir, i);
    o.memory = 4 << 20;
    o.durability = KV_OS;
    o.compression = KV_COMPRESS_NONE;
    o.mode = i % 2 ? KV_STEPPED : KV_THREADED;
    o.flags = i == 2 ? KV_READ_ONLY : 0;
    return kv_open(path, &o, &stores[i]);
}

static int make_stores(void)
{
    char path[sizeof dir + 16];

    MUST(open_store(0));
    for (uint32_t n = 0; n < STORE_KEYS; n++)
        MUST(put(stores[0], n, VALUE));
    MUST(kv_compact(stores[0], NULL, NULL, NULL, NULL));
    for (unsigned i = 1; i < STORES; i++) {
        (void)snprintf(path, sizeof path, "%s/%u", dir, i);
        MUST(kv_checkpoint(stores[0], path));
    }
    return kv_close(stores[0]);
}

/** Opens, reads and closes one store repeatedly, while other threads close its tables. */
static void *use_own_store(void *arg)
{
    unsigned i = (unsigned)((kv **)arg - stores);

    for (unsigned round = 0; round < 5; round++)
        if (read_some(stores[i], STORE_KEYS, READ_STEP) || kv_close(stores[i]) || open_store(i))
            return arg;
    return NULL;
}

/** Reads one of the first two stores, which another thread also reads. */
static void *read_shared_store(void *arg)
{
    return read_some(stores[((kv **)arg - stores) % 2], STORE_KEYS, 7) ? arg : NULL;
}

static int run_threads(void *(*fn)(void *))
{
    pthread_t threads[CLIENTS];
    void *failed = NULL;
    int code = 0;

    for (unsigned i = 0; i < CLIENTS; i++)
        MUST(pthread_create(&threads[i], NULL, fn, &stores[i]));
    for (unsigned i = 0; i < CLIENTS; i++)
        code |= pthread_join(threads[i], &failed) || failed;
    return code;
}

/** The pool of a child has no store of its parent. */
static int check_empty_pool(void *unused)
{
    (void)unused;
    return kvi_os_process_pool()->open > 0 || kvi_os_process_pool()->member_count > 0;
}

static int share_descriptors(void *unused)
{
    const struct rlimit few = {LIMIT, LIMIT};

    (void)unused;
    for (int fd = 3; fd < 1024; fd++)
        (void)close(fd); /* opened by the test runner */
    if (setrlimit(RLIMIT_NOFILE, &few) < 0 || make_stores())
        return 2;
    for (unsigned i = 0; i < STORES; i++) {
        MUST(open_store(i));
        if (read_some(stores[i], STORE_KEYS, READ_STEP))
            return 3;
        if (LIMIT - 3 - free_descriptors() > LIMIT / 4 + (i + 1) * OWN_FILES)
            return 4;
    }
    if (run_threads(use_own_store) || kvt_in_child(check_empty_pool, NULL))
        return 5;
    if (read_some(stores[4], STORE_KEYS, READ_STEP) || kv_close(stores[2]) || open_store(2))
        return 6;
    while (dup(0) >= 0) /* now only idle stores have descriptors to give */
        ;
    if (read_some(stores[2], STORE_KEYS, READ_STEP) || run_threads(read_shared_store))
        return 7;
    for (unsigned i = 0; i < STORES; i++)
        MUST(kv_close(stores[i]));
    return check_empty_pool(NULL);
}

Test(limits, stores_share_a_quarter_of_the_descriptors, TAGS(clock), .init = setup,
     .fini = teardown)
{
    int code = kvt_in_child(share_descriptors, NULL);

    cr_assert_eq(code, 0, "step %d has failed", code);
}

#ifndef KVT_SANITIZED /* sanitizers keep freed memory */

/* --- memory -------------------------------------------------------------------------------
 *
 * The budget counts requested bytes. Resident memory is higher: there are gaps between the blocks
 * of the cache, and the C library's allocator keeps freed buffers of the two workers, which matters
 * with a small budget. Mapped pages of the log do not count, because the kernel can reclaim them.
 * */

#define ABOVE(budget) ((budget) / 8 + (UINT64_C(10) << 20))

typedef struct producer {
    uint64_t budget, total; /* in bytes: the budget of the store, and the limit of the process */
} producer;

/** Reads how many bytes of resident memory are private, and how many belong to mapped files. */
static void resident(uint64_t *own, uint64_t *files)
{
    unsigned long long size = 0, all = 0, shared = 0;
    FILE *f = fopen("/proc/self/statm", "r");

    if (f && fscanf(f, "%llu %llu %llu", &size, &all, &shared) != 3)
        all = shared = 0;
    if (f)
        (void)fclose(f);
    *own = (all - shared) * (uint64_t)sysconf(_SC_PAGESIZE);
    *files = shared * (uint64_t)sysconf(_SC_PAGESIZE);
}

static int produce(void *arg)
{
    const producer *p = arg;
    uint64_t own, files, own_before, files_before, most = 0, most_files = 0;
    kv_statistics s = KV_STATISTICS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    char key[17];
    kv *db;

    resident(&own_before, &files_before);
    o.memory = (size_t)p->budget;
    o.durability = KV_OS;
    MUST(kv_open(dir, &o, &db));
    for (uint32_t n = 0; n < p->total / 1024; n++) {
        MUST(put(db, n, 1000));
        key_text((uint32_t)((n * UINT64_C(2654435761)) % (n + 1)), key);
        MUST(kv_get(db, key, 16, NULL, &r));
        if (n % 256 > 0)
            continue;
        resident(&own, &files);
        if (own - own_before > most) {
            most = own - own_before;
            MUST(kv_stats(db, &s));
        }
        if (files - files_before > most_files)
            most_files = files - files_before;
    }
    fprintf(stderr,
            "limits: budget %llu KiB: %llu KiB resident at most, and %llu KiB of the log; then "
            "memtables %llu, cache %llu, tables %llu, other %llu KiB\n",
            (unsigned long long)p->budget >> 10, (unsigned long long)most >> 10,
            (unsigned long long)most_files >> 10, (unsigned long long)s.memory_memtables >> 10,
            (unsigned long long)s.memory_cache >> 10, (unsigned long long)s.memory_tables >> 10,
            (unsigned long long)s.memory_other >> 10);
    kv_result_free(&r);
    MUST(kv_close(db));
    return most > p->budget + ABOVE(p->budget);
}

Test(limits, keeps_a_small_budget_under_a_fast_producer, TAGS(clock), .init = setup,
     .fini = teardown)
{
    producer p = {16 << 20, 60 << 20};

    cr_assert_eq(kvt_in_child(produce, &p), 0);
}

Test(limits, keeps_a_large_budget_under_a_fast_producer, TAGS(slow, clock), .init = setup,
     .fini = teardown)
{
    producer p = {1 << 30, UINT64_C(1600) << 20};

    cr_assert_eq(kvt_in_child(produce, &p), 0);
}

#define READERS     8
#define READ_VALUES 60000u /* of 1000 bytes each: several times the budget */
#define READ_BUDGET (UINT64_C(16) << 20)

typedef struct reader {
    pthread_t thread;
    kv *db;
    uint32_t number;
    int err;
} reader;

static int read_all_over(const reader *r)
{
    kv_result result = KV_RESULT_INIT;
    char key[17];

    for (uint32_t i = 0; i < READ_VALUES; i++) {
        key_text((uint32_t)((i * UINT64_C(2654435761) + r->number) % READ_VALUES), key);
        MUST(kv_get(r->db, key, 16, NULL, &result));
    }
    kv_result_free(&result);
    return 0;
}

static void *reader_thread(void *arg)
{
    reader *r = arg;

    r->err = read_all_over(r);
    return NULL;
}

/** Each thread evicts blocks that other threads have cached. The new blocks must reuse that
 *  memory. */
static int consume(void *unused)
{
    static reader readers[READERS];
    uint64_t own, files, own_before;
    kv_options o = KV_OPTIONS_INIT;
    int failed = 0;
    kv *db;

    (void)unused;
    o.memory = READ_BUDGET;
    o.durability = KV_OS;
    MUST(kv_open(dir, &o, &db));
    for (uint32_t n = 0; n < READ_VALUES; n++)
        MUST(put(db, n, 1000));
    /* The first reader must fill the cache. A compaction that ends later would empty it again. */
    MUST(kv_compact(db, NULL, NULL, NULL, NULL));
    failed = read_all_over(&(reader){.db = db});
    resident(&own_before, &files);
    for (uint32_t i = 0; i < READERS; i++) {
        readers[i] = (reader){.db = db, .number = i * 7919};
        if (pthread_create(&readers[i].thread, NULL, reader_thread, &readers[i]) != 0)
            return 1;
    }
    for (uint32_t i = 0; i < READERS; i++) {
        (void)pthread_join(readers[i].thread, NULL);
        failed |= readers[i].err;
    }
    resident(&own, &files);
    fprintf(stderr,
            "limits: budget %llu KiB: %llu KiB resident after one reader, %llu after %d more\n",
            (unsigned long long)READ_BUDGET >> 10, (unsigned long long)own_before >> 10,
            (unsigned long long)own >> 10, READERS);
    MUST(kv_close(db));
    return failed || own > own_before + READ_BUDGET / 4;
}

Test(limits, keeps_its_budget_under_many_readers, TAGS(clock), .init = setup, .fini = teardown)
{
    cr_assert_eq(kvt_in_child(consume, NULL), 0);
}

#define LEVEL0_FEW 8u /* with this many tables in level 0, compaction merges them */

/** Waits until compaction has caught up. If it never does, the time limit ends the test. */
static int settle(kv *db)
{
    kv_statistics s = KV_STATISTICS_INIT;

    do {
        (void)sched_yield();
        MUST(kv_stats(db, &s));
    } while (s.table_files[0] >= LEVEL0_FEW);
    return 0;
}

/** Open iterators must not take the memory that writers need. An iterator holds a block of each
 *  table that may have the next key, so there must be few such tables. */
static int write_beside_iterators(void *unused)
{
    static kv_iter *iters[400];
    kv_options o = KV_OPTIONS_INIT;
    kv_entry e = KV_ENTRY_INIT;
    char key[17];
    int err = KV_OK;
    kv *db;

    (void)unused;
    o.memory = READ_BUDGET;
    o.durability = KV_OS;
    MUST(kv_open(dir, &o, &db));
    for (uint32_t n = 0; n < READ_VALUES; n++)
        MUST(put(db, n, 1000));
    MUST(kv_flush(db)); /* iterators hold memtables as well */
    MUST(settle(db));
    for (size_t i = 0; i < sizeof iters / sizeof *iters; i++) {
        MUST(kv_iter_open(db, NULL, &iters[i]));
        key_text((uint32_t)i, key); /* each at another place, so that it must read a block */
        MUST(kv_iter_seek(iters[i], key, 16));
        for (int step = 0; step < 100 && err == KV_OK; step++)
            err = kv_iter_next(iters[i], &e);
        if (err != KV_ENOTFOUND)
            MUST(err);
        err = KV_OK;
    }
    for (uint32_t n = 0; n < 20000; n++)
        MUST(put(db, n, 1000));
    for (size_t i = 0; i < sizeof iters / sizeof *iters; i++)
        kv_iter_close(iters[i]);
    MUST(kv_close(db));
    return 0;
}

Test(limits, open_iterators_leave_memory_to_writers, TAGS(clock), .init = setup, .fini = teardown)
{
    cr_assert_eq(kvt_in_child(write_beside_iterators, NULL), 0);
}

/** The kernel merges adjacent blocks into one mapping. Freeing one of them splits the mapping,
 *  which needs another one. */
static int free_without_maps(void *unused)
{
    enum { BLOCKS = 100, LEN = 64 << 10 };
    const long page = sysconf(_SC_PAGESIZE);
    uint8_t *blocks[BLOCKS];
    kvi_mem mem;

    (void)unused;
    kvi_mem_init(&mem, NULL);
    for (size_t i = 0; i < BLOCKS; i++)
        blocks[i] = kvi_pages_alloc(&mem, LEN, 0);
    for (int i = 0; mmap(NULL, (size_t)page, i % 2 ? PROT_READ : PROT_NONE,
                         MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED;)
        i++;
    for (size_t i = 0; i < BLOCKS; i += 2)
        kvi_pages_free(&mem, blocks[i], LEN);
    return 0;
}

Test(limits, frees_memory_if_the_process_has_too_many_maps, TAGS(clock))
{
    cr_assert_eq(kvt_in_child(free_without_maps, NULL), 0);
}

#endif
