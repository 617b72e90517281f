/*
 * The file descriptors of open tables; see the header for the contract.
 */
#include "engine/lsm/table_descriptors.h"

#include "engine/lsm/engine.h"

/* How often a reader tries again although it has found nothing to close or to wait for. */
#define IDLE_RETRIES 50u

/* --- waiting ------------------------------------------------------------------------------ */

/* Requires wait_lock. */
static void wake(kvi_lsm_tables *t)
{
    t->wakeups++;
    kvi_os_cond_broadcast(&t->woken);
}

void kvi_lsm_tables_wake(kvi_lsm_tables *t)
{
    kvi_os_mutex_lock(&t->wait_lock);
    wake(t);
    kvi_os_mutex_unlock(&t->wait_lock);
}

void kvi_lsm_table_set_awaited(kvi_lsm_table *table, bool awaited)
{
    kvi_lsm_tables *t = table->owner;

    kvi_os_mutex_lock(&t->wait_lock);
    awaited = awaited && atomic_load(&table->cursors) == 0;
    t->awaited = t->awaited + awaited - table->awaited;
    if (table->awaited && !awaited)
        wake(t);
    table->awaited = awaited;
    kvi_os_mutex_unlock(&t->wait_lock);
}

/* Sleeps until an awaited table may have been closed or added. Returns false if there is none. */
static bool await_table(kvi_lsm_tables *t)
{
    uint32_t seen;
    bool any;

    kvi_os_mutex_lock(&t->wait_lock);
    any = t->awaited > 0;
    seen = t->wakeups;
    kvi_os_mutex_unlock(&t->wait_lock);
    (void)kvi_epoch_poll(t->epoch); /* if readers delay it, the last one wakes this thread */
    kvi_os_mutex_lock(&t->wait_lock);
    while (any && t->wakeups == seen)
        kvi_os_cond_wait(&t->woken, &t->wait_lock);
    kvi_os_mutex_unlock(&t->wait_lock);
    return any;
}

/* --- the pool ----------------------------------------------------------------------------- */

void kvi_lsm_join_pool(kvi_lsm *l, kvi_os_descriptor_pool *pool, uint32_t max)
{
    kvi_lsm_tables *t = &l->tables;

    if (!pool)
        return;
    kvi_os_mutex_lock(&t->lock);
    kvi_os_mutex_lock(&pool->lock);
    t->pool = pool;
    pool->max = max;
    pool->open += t->open_count;
    pool->member_count++;
    kvi_list_push_back(&pool->members, &t->pool_link);
    kvi_os_mutex_unlock(&pool->lock);
    kvi_os_mutex_unlock(&t->lock);
}

void kvi_lsm_leave_pool(kvi_lsm *l)
{
    kvi_lsm_tables *t = &l->tables;
    kvi_os_descriptor_pool *pool = t->pool;

    if (!pool)
        return;
    kvi_os_mutex_lock(&t->lock);
    t->pool = NULL;
    pool->open -= t->open_count;
    kvi_os_mutex_unlock(&t->lock);
    kvi_os_mutex_lock(&pool->lock);
    pool->member_count--;
    kvi_list_remove(&t->pool_link);
    while (t->visitors > 0)
        kvi_os_cond_wait(&pool->visited, &pool->lock);
    kvi_os_mutex_unlock(&pool->lock);
}

uint32_t kvi_lsm_tables_open_limit(const kvi_lsm_tables *t)
{
    const kvi_os_descriptor_pool *pool = t->pool;
    uint64_t others = pool ? pool->open - t->open_count : 0, max = pool ? pool->max : UINT32_MAX;

    return (uint32_t)kvi_min_u64(t->open_max,
                                 kvi_max_u64(max, others + KVI_LSM_TABLES_OPEN_MIN) - others);
}

/* Closes a table of the next other member that has more than `above`. Returns whether it did.
 * lacks: the caller needs that descriptor, and so waits for it. */
static bool close_elsewhere(kvi_lsm_tables *t, uint32_t above, bool lacks)
{
    kvi_os_descriptor_pool *pool = t->pool;
    bool closed = false, insists = true;

    if (!pool)
        return false;
    kvi_os_mutex_lock(&pool->lock);
    for (uint32_t asked = 0; !closed && insists && asked < pool->member_count; asked++) {
        kvi_lsm_tables *other = KVI_LIST_FIRST(&pool->members, kvi_lsm_tables, pool_link);

        kvi_list_remove(&other->pool_link);
        kvi_list_push_back(&pool->members, &other->pool_link);
        if (other == t || other->open_count <= above)
            continue;
        insists = lacks || t->open_count < kvi_max_u64(other->open_count, KVI_LSM_TABLES_OPEN_MIN);
        other->visitors++;
        kvi_os_mutex_unlock(&pool->lock);
        closed = kvi_lsm_tables_close_one(other, insists);
        if (closed && lacks)
            (void)await_table(other);
        kvi_os_mutex_lock(&pool->lock);
        other->visitors--;
        kvi_os_cond_broadcast(&pool->visited);
    }
    kvi_os_mutex_unlock(&pool->lock);
    return closed;
}

void kvi_lsm_tables_make_space(kvi_lsm_tables *t)
{
    const kvi_os_descriptor_pool *pool = t->pool;

    if (pool && pool->open >= pool->max && t->open_count < KVI_LSM_TABLES_OPEN)
        (void)close_elsewhere(t, 0, false);
}

/* --- a lack of descriptors ---------------------------------------------------------------- */

bool kvi_lsm_tables_free_descriptors(kvi_lsm_tables *t)
{
    return await_table(t) || close_elsewhere(t, t->open_count, true) ||
           kvi_lsm_tables_close_half(t) || close_elsewhere(t, 0, true);
}

bool kvi_lsm_tables_may_retry(kvi_lsm_tables *t, unsigned *idle)
{
    return kvi_lsm_tables_free_descriptors(t) || (*idle)++ < IDLE_RETRIES;
}
