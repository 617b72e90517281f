/*
 * The limit of this process's file descriptors, and the part of it that all stores share for their
 * open tables. Any thread.
 */
#ifndef KVI_OS_DESCRIPTORS_H
#define KVI_OS_DESCRIPTORS_H

#include <stdatomic.h>

#include "system/base/list.h"
#include "system/os/lock.h"

/** The state that stores share to limit their open tables
 *  (engine/lsm/tables/table_descriptors.h). */
typedef struct kvi_os_descriptor_pool {
    _Atomic uint32_t open, max;
    kvi_os_mutex lock; /* rank LEAF; protects the rest */
    kvi_os_cond visited;
    kvi_list members; /* the stores, in the order in which they are asked to close a table */
    uint32_t member_count;
} kvi_os_descriptor_pool;

static inline void kvi_os_descriptor_pool_init(kvi_os_descriptor_pool *pool)
{
    pool->open = pool->max = pool->member_count = 0;
    kvi_os_mutex_init(&pool->lock, KVI_RANK_LEAF, NULL);
    kvi_os_cond_init(&pool->visited);
    kvi_list_init(&pool->members);
}

/** Returns the pool of this process, which is empty again in a forked child. Returns NULL if the
 *  system does not limit descriptors. */
kvi_os_descriptor_pool *kvi_os_process_pool(void);

/** Returns the current limit (RLIMIT_NOFILE). UINT32_MAX: unlimited or unknown. */
uint32_t kvi_os_descriptors_max(void);

#endif
