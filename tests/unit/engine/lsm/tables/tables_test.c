/*
 * Open tables: they are opened on demand and closed when there are too many, but never while a
 * reader uses them.
 */
#include "engine/lsm/tables/tables.h"

#include <criterion/criterion.h>

#include <pthread.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "support/lsm_fixture.h"
#include "support/tags.h"
#include "system/base/hash.h"

#define FILES   20u
#define ENTRIES 60u

static kvt_lsm f;
static kvt_model model; /* every file has the same entries */
static kvi_version_file *files[KVI_LSM_TABLES_OPEN + 50];
static uint32_t file_count;

static void setup(void)
{
    kvt_lsm_init(&f, (size_t)64 << 20);
    kvt_model_counted(&model, ENTRIES, 50);
    file_count = 0;
}

static void make(uint32_t count)
{
    for (; file_count < count; file_count++)
        files[file_count] = kvt_lsm_file(&f, &model);
}

static void teardown(void)
{
    for (uint32_t i = 0; i < file_count; i++)
        kvi_version_file_unref(files[i]);
    file_count = 0;
    kvt_model_deinit(&model);
    kvt_lsm_deinit(&f);
}

/* Gets an entry of a table. Returns the error of the open or of the get. */
static int use(uint32_t i, uint64_t n)
{
    const kvt_entry *e = &model.entries[n % model.count];
    kvi_sst_found found;
    kvi_lsm_table *table;
    int err = kvi_lsm_tables_get(&f.l->tables, files[i], false, &table);

    if (err)
        return err;
    err = kvt_sst_get(&f.s, table->table, e->key, KVI_TAG_NEWEST, false, &found, NULL);
    if (!err) {
        if (!found.found || !kvt_entry_same(e, e->key, found.tag, found.value))
            err = KV_ENOTFOUND;
        else
            kvi_sst_block_unref(found.block);
    }
    kvi_lsm_table_unref(table);
    return err;
}

static bool is_open(uint32_t i)
{
    return atomic_load(&files[i]->table) != NULL;
}

Test(lsm_tables, a_table_is_opened_once, .init = setup, .fini = teardown)
{
    kvi_lsm_table *table = NULL, *again = NULL;

    make(1);
    cr_assert_eq(kvi_lsm_tables_get(&f.l->tables, files[0], true, &table), KVI_AGAIN);
    cr_assert_null(table);
    cr_assert_not(is_open(0));
    cr_assert_eq(kvi_lsm_tables_get(&f.l->tables, files[0], false, &table), KV_OK);
    cr_assert_eq(kvi_lsm_tables_get(&f.l->tables, files[0], true, &again), KV_OK);
    cr_assert(table == again);
    cr_assert_eq(f.l->tables.open_count, 1);
    cr_assert_eq(f.l->tables.memory, kvi_sst_table_memory(table->table));
    kvi_lsm_table_unref(table);
    kvi_lsm_table_unref(again);

    kvi_lsm_tables_forget(&f.l->tables, files[0]);
    cr_assert_not(is_open(0));
    cr_assert_eq(f.l->tables.open_count, 0);
    cr_assert_eq(kvi_budget_held(&f.s.budget, KVI_BUDGET_TABLE), 0);
    kvi_lsm_tables_forget(&f.l->tables, files[0]);
    cr_assert_eq(use(0, 7), KV_OK, "and opened again");
}

Test(lsm_tables, one_that_is_missing_is_corrupt_and_a_damaged_one_is_read, .init = setup,
     .fini = teardown)
{
    kvi_file_name name;
    kvi_os_file *file;
    uint64_t size;

    make(2);
    kvi_file_name_table(name, files[0]->number);
    cr_assert_eq(f.dir->ops->unlink(f.dir, name), KV_OK);
    cr_assert_eq(use(0, 0), KV_ECORRUPT);
    cr_assert(strstr(kvi_error_detail(), "table 000001.sst is missing; it has the keys from \""),
              "%s", kvi_error_detail());

    kvi_file_name_table(name, files[1]->number);
    cr_assert_eq(f.dir->ops->open(f.dir, name, KVI_OS_WRITE, &file), KV_OK);
    cr_assert_eq(file->ops->size(file, &size), KV_OK);
    cr_assert_eq(file->ops->write(file, size - 3, "x", 1), KV_OK);
    cr_assert_eq(file->ops->close(file), KV_OK);
    cr_assert_eq(use(1, 0), KV_OK, "what its blocks hold is there");
    cr_assert_eq(f.l->tables.open_count, 1);
    kvi_lsm_tables_forget(&f.l->tables, files[1]);
    cr_assert_eq(kvi_budget_held(&f.s.budget, KVI_BUDGET_TABLE), 0);
}

Test(lsm_tables, open_tables_are_limited, .init = setup, .fini = teardown)
{
    make(KVI_LSM_TABLES_OPEN + 50);
    for (uint32_t i = 0; i < file_count; i++) {
        cr_assert_eq(use(i, i), KV_OK);
        cr_assert(is_open(i), "what was just opened stays");
        cr_assert(f.l->tables.open_count <= KVI_LSM_TABLES_OPEN);
    }
    cr_assert_eq(f.l->tables.open_count, KVI_LSM_TABLES_OPEN);
    for (uint32_t i = 0; i < file_count; i++)
        cr_assert_eq(use(i, i), KV_OK);
}

static void limit_memory(uint32_t tables)
{
    cr_assert_eq(use(0, 0), KV_OK);
    f.l->tables.memory_max = tables * f.l->tables.memory / f.l->tables.open_count;
}

Test(lsm_tables, most_stay_open_if_a_few_too_many_are_used_in_turn, .init = setup, .fini = teardown)
{
    unsigned opened = 0;

    f.l->tables.open_max = 48;
    make(53);
    for (uint32_t i = 0; i < 20 * file_count; i++) {
        opened += !is_open(i % file_count);
        cr_assert_eq(use(i % file_count, i), KV_OK);
    }
    cr_assert_lt(opened, 10 * file_count, "%u uses have opened their table", opened);
}

Test(lsm_tables, indexes_and_filters_stay_within_their_share, .init = setup, .fini = teardown)
{
    make(FILES);
    limit_memory(5);
    for (uint32_t i = 0; i < FILES; i++) {
        cr_assert_eq(use(i, i), KV_OK);
        cr_assert(f.l->tables.memory <= f.l->tables.memory_max);
    }
    cr_assert(f.l->tables.open_count >= 4 && f.l->tables.open_count < FILES);
    cr_assert_geq(f.l->tables.memory, f.l->tables.memory_max / 5 * 4, "too many were closed");
    f.l->tables.memory_max = 1;
    cr_assert_eq(use(3, 0), KV_OK, "one that is larger than the share by itself");
    cr_assert_eq(f.l->tables.open_count, 1);
}

Test(lsm_tables, a_lack_of_descriptors_is_retried_after_a_close, .init = setup, .fini = teardown)
{
    unsigned idle = 0, retries = 0;

    make(1);
    cr_assert_eq(use(0, 0), KV_OK);
    kvi_lsm_tables_reopen(&f.l->tables, files[0]);
    while (kvi_epoch_poll(f.l->epoch)) /* as another thread may, just after the failed attempt */
        ;
    while (kvi_lsm_tables_may_retry(&f.l->tables, &idle))
        cr_assert_lt(++retries, 100);
    cr_assert_gt(retries, 0);
}

Test(lsm_tables, those_in_use_stay_before_others, .init = setup, .fini = teardown)
{
    make(FILES);
    limit_memory(4);
    for (uint32_t i = 1; i < FILES; i++) {
        cr_assert_eq(use(0, i), KV_OK);
        cr_assert_eq(use(i, i), KV_OK);
        cr_assert(is_open(0), "the one that is asked each time, after %u", i);
    }
}

Test(lsm_tables, a_cursor_keeps_its_table, .init = setup, .fini = teardown)
{
    kvi_cursor *c[2];
    uint32_t met = 0;

    make(FILES);
    limit_memory(3);
    for (uint32_t i = 0; i < 2; i++) {
        cr_assert_eq(kvi_lsm_tables_cursor(&f.l->tables, files[i],
                                           i ? KVI_SST_BYPASS_CACHE : KVI_SST_CACHED, &c[i]),
                     KV_OK);
        cr_assert_eq(c[i]->ops->first(c[i]), KV_OK);
    }
    for (uint32_t i = 2; i < FILES; i++)
        cr_assert_eq(use(i, i), KV_OK);
    cr_assert(is_open(0) && is_open(1), "closing them would free nothing");
    kvi_lsm_tables_forget(&f.l->tables, files[0]);
    for (; c[0]->valid && c[1]->valid; met++) {
        for (uint32_t i = 0; i < 2; i++) {
            cr_assert(kvt_entry_same(&model.entries[met], c[i]->key, c[i]->tag, c[i]->value));
            cr_assert_eq(c[i]->ops->next(c[i]), KV_OK);
        }
    }
    cr_assert_eq(met, ENTRIES);
    c[0]->ops->close(c[0]);
    c[1]->ops->close(c[1]);
    for (uint32_t i = 2; i < FILES; i++)
        cr_assert_eq(use(i, i), KV_OK);
    cr_assert_not(is_open(1), "nobody holds it any more");
}

Test(lsm_tables, one_that_is_evicted_stays_good_within_the_epoch, .init = setup, .fini = teardown)
{
    kvi_epoch_section section;
    kvi_sst_found found;
    kvi_lsm_table *table;

    make(FILES);
    limit_memory(2);
    cr_assert_eq(use(0, 0), KV_OK);
    section = kvi_epoch_enter(f.l->epoch);
    table = atomic_load(&files[0]->table);
    for (uint32_t i = 1; i < FILES; i++)
        cr_assert_eq(use(i, i), KV_OK);
    cr_assert_not(is_open(0));
    cr_assert_eq(
        kvt_sst_get(&f.s, table->table, model.entries[5].key, KVI_TAG_NEWEST, false, &found, NULL),
        KV_OK);
    cr_assert(found.found);
    kvi_sst_block_unref(found.block);
    kvi_epoch_leave(f.l->epoch, section);
    cr_assert_not(kvi_epoch_poll(f.l->epoch));
    cr_assert_eq(kvi_budget_held(&f.s.budget, KVI_BUDGET_TABLE), f.l->tables.memory);
}

Test(lsm_tables, no_memory_leaves_nothing_behind, .init = setup, .fini = teardown)
{
    size_t live;

    make(1);
    cr_assert_eq(use(0, 0), KV_OK, "what is pooled is there from now on");
    kvi_lsm_tables_forget(&f.l->tables, files[0]);
    live = kvt_failmem_live(&f.s.failmem);
    for (size_t n = 0;; n++) {
        kvi_cursor *c = NULL;
        int err;

        kvt_failmem_arm(&f.s.failmem, n, false);
        err = kvi_lsm_tables_cursor(&f.l->tables, files[0], KVI_SST_CACHED, &c);
        if (!kvt_failmem_disarm(&f.s.failmem)) {
            cr_assert_eq(err, KV_OK);
            c->ops->close(c);
            break;
        }
        cr_assert_eq(err, KV_ENOMEM);
        kvi_lsm_tables_forget(&f.l->tables, files[0]);
        cr_assert_eq(kvt_failmem_live(&f.s.failmem), live, "after failure %zu", n);
    }
}

/* --- the allowance for whole tables ------------------------------------------------------- */

#define LAST (KVI_LSM_LEVELS - 1u)

static bool is_whole(uint32_t i)
{
    return is_open(i) && kvi_sst_table_can_shrink(atomic_load(&files[i]->table)->table);
}

static bool opens_whole(uint32_t i, uint32_t level)
{
    kvi_lsm_tables_set_level(&f.l->tables, files[i], level);
    cr_assert_eq(use(i, i), KV_OK);
    return is_whole(i);
}

/* Makes tables that have pieces. The first two take the allowance, in the last level. */
static void setup_allowance(void)
{
    setup();
    kvt_model_deinit(&model);
    kvt_model_counted(&model, 5000, 50);
    make(FILES);
    cr_assert(opens_whole(0, LAST) && opens_whole(1, LAST));
    f.l->tables.whole_max = f.l->tables.memory * 7 / 5;
}

Test(lsm_tables, upper_levels_take_the_allowance_from_the_deepest, .init = setup_allowance,
     .fini = teardown)
{
    cr_assert(opens_whole(2, 3));
    cr_assert(!is_open(0) && is_whole(1), "one is enough");
    cr_assert(opens_whole(3, 0));
    cr_assert(!is_open(1) && is_whole(2));
    cr_assert_leq(f.l->tables.memory, f.l->tables.whole_max);
    cr_assert_not(opens_whole(0, 3), "a level takes nothing from itself");
    kvi_lsm_tables_set_level(&f.l->tables, files[3], LAST);
    cr_assert(opens_whole(4, 3));
    cr_assert(!is_open(3) && is_whole(2), "a table that has moved counts at its new level");
}

Test(lsm_tables, a_table_with_a_cursor_keeps_its_allowance, .init = setup_allowance,
     .fini = teardown)
{
    kvi_cursor *c;

    cr_assert_eq(kvi_lsm_tables_cursor(&f.l->tables, files[0], KVI_SST_CACHED, &c), KV_OK);
    cr_assert(opens_whole(2, 0));
    cr_assert(is_whole(0) && !is_open(1));
    c->ops->close(c);
}

Test(lsm_tables, at_the_limit_of_open_tables_only_small_levels_open_whole, .init = setup_allowance,
     .fini = teardown)
{
    f.l->tables.whole_max = SIZE_MAX;
    f.l->tables.open_max = 8;
    for (uint32_t i = 2; i < 10; i++)
        cr_assert_eq(opens_whole(i, LAST), i < 8);
    cr_assert(opens_whole(10, 0));
    cr_assert_not(opens_whole(11, 0));
}

/* --- threads ------------------------------------------------------------------------------ */

static void *use_many(void *arg)
{
    uintptr_t bad = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, (uint64_t)(uintptr_t)arg);
    for (int n = 0; n < 3000; n++) {
        uint32_t i = (uint32_t)kvt_rng_below(&rng, FILES);
        kvi_cursor *c;

        if (n % 16) {
            bad += use(i, kvt_rng_next(&rng)) != KV_OK;
            continue;
        }
        if (kvi_lsm_tables_cursor(&f.l->tables, files[i], KVI_SST_CACHED, &c) != KV_OK) {
            bad++;
            continue;
        }
        bad += c->ops->last(c) != KV_OK || !c->valid;
        c->ops->close(c);
    }
    return (void *)bad;
}

Test(lsm_tables, threads_open_and_evict_side_by_side, TAGS(clock), .init = setup, .fini = teardown)
{
    pthread_t threads[4];

    make(FILES);
    limit_memory(2);
    for (size_t i = 0; i < 4; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, use_many, (void *)(uintptr_t)(i + 1)), 0);
    for (size_t i = 0; i < 4; i++) {
        void *bad = NULL;

        pthread_join(threads[i], &bad);
        cr_assert_null(bad, "thread %zu", i);
    }
    while (kvi_epoch_poll(f.l->epoch))
        ;
    cr_assert_eq(kvi_budget_held(&f.s.budget, KVI_BUDGET_TABLE), f.l->tables.memory);
}
