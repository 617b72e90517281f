/*
 * The file descriptors of open tables; see the header for the contract.
 */
#include "engine/lsm/tables/table_descriptors.h"

/* Wakes the threads that wait for a file descriptor. Requires wait_lock. */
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

bool kvi_lsm_tables_await(kvi_lsm_tables *t)
{
    uint32_t seen;
    bool any;

    kvi_os_mutex_lock(&t->wait_lock);
    any = t->awaited > 0;
    seen = t->wakeups;
    kvi_os_mutex_unlock(&t->wait_lock);
    /* Closes evicted tables. If readers delay that, the last reader to leave the epoch wakes this
     * thread. */
    (void)kvi_epoch_poll(t->epoch);
    kvi_os_mutex_lock(&t->wait_lock);
    while (any && t->wakeups == seen)
        kvi_os_cond_wait(&t->woken, &t->wait_lock);
    kvi_os_mutex_unlock(&t->wait_lock);
    return any;
}

uint32_t kvi_lsm_tables_open_limit(const kvi_lsm_tables *t)
{
    const kvi_os_descriptor_pool *pool = t->pool;
    uint64_t others = pool ? pool->open - t->open_count - t->closing : 0;
    uint64_t max = pool ? pool->max : UINT32_MAX;

    return (uint32_t)kvi_min_u64(t->open_max,
                                 kvi_max_u64(max, others + KVI_LSM_TABLES_OPEN_MIN) - others);
}
