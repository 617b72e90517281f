/*
 * kv_compact() on several threads at once, beside a writer that keeps compactions busy.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

#define KEYS   500u
#define ROUNDS 6u

static kv *db;
static _Atomic unsigned compactors;

static void *compact(void *result)
{
    for (unsigned i = 0; i < ROUNDS && *(int *)result == KV_OK; i++)
        *(int *)result = kv_compact(db, NULL, NULL, NULL, NULL);
    compactors--;
    return NULL;
}

Test(api_compact_threads, all_calls_end_and_no_write_is_lost, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    kv_result found = KV_RESULT_INIT;
    uint32_t value[250] = {0};
    int results[2] = {KV_OK, KV_OK};
    pthread_t threads[2];
    char dir[256];

    kvt_tmpdir(dir, sizeof dir);
    o.durability = KV_MEMORY;
    o.memory = 4 << 20;
    OK(kv_open(dir, &o, &db));
    compactors = 2;
    do {
        value[0]++;
        for (uint32_t key = 0; key < KEYS; key++)
            OK(kv_put(db, &key, sizeof key, value, sizeof value, NULL, NULL));
        for (unsigned i = 0; i < 2 && value[0] == 1; i++)
            cr_assert_eq(pthread_create(&threads[i], NULL, compact, &results[i]), 0);
    } while (compactors > 0);
    for (unsigned i = 0; i < 2; i++)
        cr_assert(pthread_join(threads[i], NULL) == 0 && results[i] == KV_OK, "%d", results[i]);
    for (uint32_t key = 0; key < KEYS; key++) {
        OK(kv_get(db, &key, sizeof key, NULL, &found));
        cr_assert_arr_eq(found.values[0].data, value, sizeof value);
        kv_result_free(&found);
    }
    OK(kv_close(db));
    kvt_rmtree(dir);
}

/* The flush of the call wakes the worker, which finds the same garbage. */
Test(api_compact_threads, reports_the_space_of_a_delete_that_it_flushes, TAGS(clock))
{
    static const uint8_t value[20000];
    kv_options o = KV_OPTIONS_INIT;
    char dir[256];

    kvt_tmpdir(dir, sizeof dir);
    o.durability = KV_MEMORY;
    o.compression = KV_COMPRESS_NONE;
    OK(kv_open(dir, &o, &db));
    for (unsigned i = 0; i < 2 * ROUNDS; i++) {
        kv_compact_report report = KV_COMPACT_REPORT_INIT;

        OK(kv_put(db, "a", 1, value, sizeof value, NULL, NULL));
        OK(kv_compact(db, NULL, NULL, NULL, NULL));
        OK(kv_delete(db, "a", 1, NULL, NULL));
        OK(kv_compact(db, NULL, NULL, NULL, &report));
        cr_assert_gt(report.bytes_read, report.bytes_written + sizeof value, "round %u", i);
    }
    OK(kv_close(db));
    kvt_rmtree(dir);
}
