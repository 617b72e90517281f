/*
 * Records for each thread which mutex it holds at each rank; see the header for the contract.
 */
#include "system/os/ranks.h"

#include "system/base/check.h"

#ifdef KVI_CHECK_LOCKS

static thread_local const kvi_os_mutex *held[KVI_RANK_LEAF + 1];
static thread_local uint32_t held_ranks; /* bit n is set if held[n] is a held mutex */

void kvi_os_ranks_lock(const kvi_os_mutex *m)
{
    KVI_ASSERT(held_ranks >> m->rank == 0);
    held_ranks |= UINT32_C(1) << m->rank;
    held[m->rank] = m;
}

void kvi_os_ranks_unlock(const kvi_os_mutex *m)
{
    KVI_ASSERT(held[m->rank] == m);
    held_ranks &= ~(UINT32_C(1) << m->rank);
    held[m->rank] = NULL;
}

bool kvi_os_mutex_held(const kvi_os_mutex *m)
{
    return held[m->rank] == m;
}

#else

bool kvi_os_mutex_held(const kvi_os_mutex *m)
{
    (void)m;
    return true;
}

#endif
