/*
 * The last two steps of a write (write.c): inserts it into the memtable, and publishes it when all
 * earlier writes are complete.
 */
#include "engine/lsm/observer.h"
#include "engine/lsm/write/write_impl.h"
#include "system/base/check.h"

/** Inserts the ops of w into its memtable, except range tombstones, which were inserted when w was
 *  reserved. Returns whether w has range tombstones. */
static bool insert(kvi_lsm *l, kvi_lsm_write *w)
{
    uint64_t seq = w->last_seq - w->count + 1;
    bool ranged = w->ranged;
    kvi_memtable_addition entries[KVI_MEMTABLE_ADDITIONS_MAX];
    unsigned count = 0;

    for (uint32_t i = 0; i < w->count; i++, seq++) {
        const kvi_lsm_op *op = &w->ops[i];

        if (KVI_LIKELY(op->kind != KVI_KIND_DELETE_RANGE))
            entries[count++] =
                (kvi_memtable_addition){op->key, op->value, kvi_tag(seq, op->kind), op->expires_ms};
        if (count == KVI_MEMTABLE_ADDITIONS_MAX || i + 1 == w->count) {
            kvi_memtable_add_many(w->memtable, entries, count);
            count = 0;
        }
    }
    if (ranged)
        kvi_lsm_ranges_commit(l, w);
    return ranged;
}

/** Makes the write w visible to readers. w must be complete, and the oldest in the queue. Requires
 *  `write_lock`. */
static void publish_one(kvi_lsm *l, kvi_lsm_write *w)
{
    KVI_ASSERT(w->state == KVI_LSM_WRITE_DONE &&
               w->last_seq - w->count == atomic_load_explicit(&l->published, memory_order_relaxed));
    kvi_list_remove(&w->order);
    if (w->segment)
        w->segment->published = w->record_end;
    atomic_store(&l->published, w->last_seq);
    if (KVI_UNLIKELY(!kvi_list_empty(&l->observers)))
        kvi_lsm_observers_tell(l, w);
}

/** Publishes all complete writes up to the first incomplete one. Moves their waiters to the list
 *  `woken`, except the waiter of the caller's write `own`. Also moves the callers of
 *  kvi_lsm_await_write() that wait for these writes. Requires `write_lock`. */
static void publish_ready(kvi_lsm *l, const kvi_lsm_write *own, kvi_list *woken)
{
    while (!kvi_list_empty(&l->order)) {
        kvi_lsm_write *w = KVI_LIST_FIRST(&l->order, kvi_lsm_write, order);

        if (w->state != KVI_LSM_WRITE_DONE)
            break;
        publish_one(l, w);
        if (w != own) {
            KVI_ASSERT(w->waiting);
            kvi_list_push_back(woken, &w->waiter->link);
        }
    }
    if (KVI_UNLIKELY(!kvi_list_empty(&l->write_waiters)))
        kvi_lsm_waiters_take_upto(&l->write_waiters, atomic_load(&l->published), woken);
    if (l->imm_count > 0 && l->imm_last_seq[l->imm_count - 1] <= atomic_load(&l->published))
        kvi_lsm_task_request(&l->flush_task);
}

static kvi_lsm_write *after(const kvi_lsm_write *w)
{
    return KVI_CONTAINER_OF(w->order.next, kvi_lsm_write, order);
}

int kvi_lsm_write_finish(kvi_lsm *l, kvi_lsm_write *first, kvi_lsm_write *last, kvi_lsm_write *own)
{
    bool pending = false, among = false, ranges;
    kvi_list woken;

    kvi_list_init(&woken);
    ranges = insert(l, first);
    for (kvi_lsm_write *w = first; w != last;)
        ranges |= insert(l, w = after(w));
    kvi_os_mutex_lock(&l->write_lock);
    for (kvi_lsm_write *w = first;; w = after(w)) {
        w->state = KVI_LSM_WRITE_DONE;
        among |= w == own;
        if (w == last)
            break;
    }
    publish_ready(l, among ? own : NULL, &woken);
    if (among)
        own->waiting = pending =
            atomic_load_explicit(&l->published, memory_order_relaxed) < own->last_seq;
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_waiters_wake(&woken, KV_OK);
    if (ranges)
        kvi_lsm_task_request(&l->compact_task); /* the deleted ranges may hide whole tables */
    return among && !pending ? KV_OK : KVI_PENDING;
}
