/*
 * Observers; see the header for the contract.
 */
#include "engine/lsm/observer.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

void kvi_lsm_observers_lock(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
}

void kvi_lsm_observers_unlock(kvi_lsm *l)
{
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_observer_add_locked(kvi_lsm *l, kvi_lsm_observer *o)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    kvi_list_push_back(&l->observers, &o->link);
}

uint64_t kvi_lsm_observer_add(kvi_lsm *l, kvi_lsm_observer *o)
{
    uint64_t seq;

    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_observer_add_locked(l, o);
    seq = atomic_load_explicit(&l->published, memory_order_relaxed);
    kvi_os_mutex_unlock(&l->write_lock);
    return seq;
}

void kvi_lsm_observer_remove(kvi_lsm *l, kvi_lsm_observer *o)
{
    kvi_os_mutex_lock(&l->write_lock);
    kvi_list_remove(&o->link);
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_observers_tell(kvi_lsm *l, const kvi_lsm_write *w)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    for (kvi_list *n = l->observers.next; n != &l->observers;) {
        kvi_lsm_observer *o = KVI_CONTAINER_OF(n, kvi_lsm_observer, link);

        n = n->next; /* the callback may remove o from the list */
        o->published(o, w);
    }
}
