/*
 * Stores share a limit of open tables, and a thread that lacks a descriptor sleeps for the threads
 * that are about to free one.
 */
#include "engine/lsm/tables/table_descriptors.h"

#include <criterion/criterion.h>

#include <pthread.h>
#include <sched.h>

#include "support/check.h"
#include "support/lsm_fixture.h"
#include "support/tags.h"

#define STORES 3u
#define FILES  24u
#define LIMIT  24u

typedef struct store {
    kvt_lsm f;
    kvi_lsm_tables *tables;
    kvi_version_file *files[FILES];
} store;

static store stores[STORES];
static kvi_os_descriptor_pool pool;

static void setup(void)
{
    kvt_model model;

    kvt_model_counted(&model, 10, 50);
    kvi_os_descriptor_pool_init(&pool);
    for (store *s = stores; s < stores + STORES; s++) {
        kvt_lsm_init(&s->f, (size_t)64 << 20);
        kvi_epoch_set_notify(s->f.l->epoch, kvi_lsm_clean_request, s->f.l);
        s->tables = &s->f.l->tables;
        for (uint32_t i = 0; i < FILES; i++)
            s->files[i] = kvt_lsm_file(&s->f, &model);
        kvi_lsm_join_pool(s->f.l, &pool, LIMIT);
    }
    kvt_model_deinit(&model);
}

static void teardown(void)
{
    for (store *s = stores; s < stores + STORES; s++) {
        kvi_lsm_leave_pool(s->f.l);
        for (uint32_t i = 0; i < FILES; i++)
            kvi_version_file_unref(s->files[i]);
        kvt_lsm_deinit(&s->f);
    }
    cr_assert(pool.open == 0 && pool.member_count == 0);
}

/** Uses the first count tables of a store. Returns how many of them it had to open. */
static unsigned use_tables(store *s, uint32_t count)
{
    unsigned opened = 0;

    for (uint32_t i = 0; i < count; i++) {
        kvi_lsm_table *table;

        opened += atomic_load(&s->files[i]->table) == NULL;
        OK(kvi_lsm_tables_pin(s->tables, s->files[i], &table));
        kvi_lsm_table_unref(table);
    }
    return opened;
}

Test(lsm_table_descriptors, idle_stores_give_all_tables_to_a_busy_one, .init = setup,
     .fini = teardown)
{
    for (store *s = stores; s < stores + STORES; s++) {
        for (unsigned rounds = 0; use_tables(s, FILES) > 0; rounds++) {
            cr_assert_lt(rounds, 20, "the store is starved");
            cr_assert_leq(pool.open, LIMIT);
        }
        cr_assert_eq(s->tables->open_count, LIMIT);
    }
}

Test(lsm_table_descriptors, a_busier_store_leaves_others_their_share, .init = setup,
     .fini = teardown)
{
    for (unsigned round = 0; round < 20; round++) {
        for (unsigned i = 0; i < 10; i++)
            (void)use_tables(&stores[0], FILES);
        (void)use_tables(&stores[1], LIMIT / 2);
        cr_assert_leq(pool.open, LIMIT);
    }
    cr_assert_geq(stores[1].tables->open_count, LIMIT / 3);
}

Test(lsm_table_descriptors, cursors_of_another_store_stop_no_reader, .init = setup,
     .fini = teardown)
{
    kvi_cursor *c[FILES];
    unsigned idle = 0;

    for (uint32_t i = 0; i < FILES; i++)
        OK(kvi_lsm_tables_cursor(stores[0].tables, stores[0].files[i], KVI_SST_CACHED, &c[i]));
    (void)use_tables(&stores[1], FILES);
    cr_assert_eq(stores[1].tables->open_count, KVI_LSM_TABLES_OPEN_MIN);
    kvi_lsm_tables_reopen(stores[0].tables, stores[0].files[0]);
    while (kvi_lsm_tables_may_retry(stores[0].tables, &idle)) /* it must not wait for a cursor */
        ;
    cr_assert_eq(stores[1].tables->open_count, 0);
    for (uint32_t i = 0; i < FILES; i++)
        c[i]->ops->close(c[i]);
}

/* --- a slow thread ------------------------------------------------------------------------ */

/** Returns the memory of all tables that are not closed. All have the same size. */
static size_t memory_of_tables(void)
{
    size_t bytes = 0;

    for (store *s = stores; s < stores + STORES; s++)
        bytes += kvi_budget_held(&s->f.s.budget, KVI_BUDGET_TABLE);
    return bytes;
}

/* A reader that is preempted within an epoch keeps evicted tables from being closed. The bits of
 * `paused` are the stores that have such a reader. */
Test(lsm_table_descriptors, paused_readers_neither_lift_the_limit_nor_stop_others, .init = setup,
     .fini = teardown)
{
    size_t each, most = 0;

    (void)use_tables(&stores[0], 1);
    each = memory_of_tables();
    for (unsigned paused = 1; paused < 1u << STORES; paused++) {
        kvi_epoch_section sections[STORES];

        for (unsigned i = 0; i < STORES; i++)
            if (paused >> i & 1)
                sections[i] = kvi_epoch_enter(stores[i].f.l->epoch);
        for (unsigned round = 0; round < 10 * STORES; round++) {
            (void)use_tables(&stores[round % STORES], FILES);
            most = kvi_max_size(most, memory_of_tables() / each);
        }
        for (unsigned i = 0; i < STORES; i++)
            if (paused >> i & 1)
                kvi_epoch_leave(stores[i].f.l->epoch, sections[i]);
        cr_assert_leq(most, LIMIT + 2 * KVI_LSM_TABLES_OPEN_MIN, "%zu tables were open", most);
        /* Each store caches tables again, without help from its background tasks. */
        for (store *s = stores; s < stores + STORES; s++)
            for (unsigned rounds = 0; use_tables(s, LIMIT / 4) > 0; rounds++)
                cr_assert_lt(rounds, 20, "the store is starved");
    }
}

Test(lsm_table_descriptors, a_paused_reader_does_not_empty_the_table_cache, .init = setup,
     .fini = teardown)
{
    kvi_epoch_section section;

    (void)use_tables(&stores[0], FILES);
    section = kvi_epoch_enter(stores[0].f.l->epoch);
    for (unsigned round = 0; round < 10; round++)
        (void)use_tables(&stores[1], FILES);
    kvi_epoch_leave(stores[0].f.l->epoch, section);
    cr_assert_geq(stores[0].tables->open_count, LIMIT * 3 / 4);
}

static _Atomic bool has_resumed;

static size_t table_memory(void)
{
    return kvi_budget_held(&stores[0].f.s.budget, KVI_BUDGET_TABLE);
}

/** Retries until the slow thread's table is closed. Returns NULL if that took few attempts. */
static void *lack_descriptor(void *failed)
{
    unsigned idle = 0, attempts = 0;

    do
        if (!kvi_lsm_tables_may_retry(stores[0].tables, &idle) || !has_resumed || ++attempts > 5)
            return failed;
    while (table_memory() > 0);
    return NULL;
}

/** The table is evicted while a reader has a reference to it, or else is within an epoch. */
static void wait_for_reader(bool in_epoch)
{
    store *s = &stores[0];
    kvi_epoch_section section = {0, 0};
    kvi_lsm_table *table;
    pthread_t thread;
    void *failed;

    has_resumed = false;
    OK(kvi_lsm_tables_pin(s->tables, s->files[0], &table));
    if (in_epoch) {
        section = kvi_epoch_enter(s->f.l->epoch);
        kvi_lsm_table_unref(table);
    }
    cr_assert(kvi_lsm_tables_close_one(s->tables, true));
    cr_assert_eq(pthread_create(&thread, NULL, lack_descriptor, s), 0);
    for (unsigned i = 0; i < 200; i++)
        (void)sched_yield();
    has_resumed = true;
    if (in_epoch)
        kvi_epoch_leave(s->f.l->epoch, section);
    else
        kvi_lsm_table_unref(table);
    cr_assert_eq(pthread_join(thread, &failed), 0);
    cr_assert_null(failed);
}

Test(lsm_table_descriptors, a_thread_without_a_descriptor_sleeps_for_a_slow_reader, TAGS(clock),
     .init = setup, .fini = teardown)
{
    for (unsigned i = 0; i < 10; i++)
        wait_for_reader(i % 2);
}
