/*
 * Makes idle iterators release memtables, and tables that were compacted. An iterator is opened
 * over a view (view.h), and would otherwise keep all of it until it is closed.
 *
 * 1. When the view is replaced, all iterators are asked to release their views. An iterator in use
 *    does so at its next move. An idle iterator's view is taken away by the thread that replaced
 *    the view.
 * 2. The next move opens a cursor over the current view, at the iterator's own sequence. Flushes
 *    and compactions keep what the iterator sees, because a snapshot at that sequence is on the
 *    engine's list: the iterator's own, or the caller's.
 * 3. A lent entry stays valid: the iterator keeps the one block that contains it.
 * 4. A move sets `busy`, then reads `asked`. The thread that takes views sets `asked` for all
 *    iterators, then reads `busy`. Both sides need a memory barrier in between. Moves are frequent
 *    and new views are rare, so the thread that takes views executes the costly half of the barrier
 *    (os/thread.h). If the kernel refuses the barrier, nothing is taken from idle iterators.
 * 5. A flush and a compaction may take views at the same time. A thread's barrier covers only an
 *    `asked` that was set before the barrier. If the iterator has cleared `asked` since, and the
 *    other thread has set it again, the first thread may read a stale `busy`. So requests are
 *    numbered, and a thread skips each iterator whose `asked` was set by a later request.
 */
#include "engine/lsm/iter/iter_impl.h"
#include "system/base/check.h"
#include "system/os/thread.h"

#define TAKEN_MAX 8u /* most iterators handled each time that the lock is taken */

typedef struct taken {
    kvi_cursor *c;
    kvi_lsm_view *view;
    kvi_lsm_range_filter filter;
} taken;

void kvi_lsm_iter_begin_loan(kvi_lsm_iter *it)
{
    KVI_ASSERT(!it->lent);
    it->lent = it->c->ops->hold(it->c);
    kvi_budget_lend(it->l->budget, it->lent->charged);
}

void kvi_lsm_iter_end_loan(kvi_lsm_iter *it)
{
    if (!it->lent)
        return;
    kvi_budget_end_lend(it->l->budget, it->lent->charged);
    kvi_sst_block_unref(it->lent);
    it->lent = NULL;
}

/* --- on the iterator's thread ------------------------------------------------------------- */

/* Makes the iterator's position depend only on the key of its entry, not on the cursor. If
 * `lending` is set, the application may still use the returned entry, so the entry's block is kept.
 * Returns false if there is no memory. */
static bool position_on_key(kvi_lsm_iter *it, bool lending)
{
    if (it->place == ITER_ON_ENTRY && !it->c->cached) {
        kvi_slice key = kvi_lsm_iter_key(it);

        if (kvi_buf_set(&it->key, key.data, key.len) != KV_OK)
            return false;
        if (lending && !it->lent)
            kvi_lsm_iter_begin_loan(it);
    }
    if (it->place == ITER_ON_ENTRY || it->place == ITER_ON_SAVED)
        it->place = ITER_ON_KEY;
    return true;
}

void kvi_lsm_iter_drop_cursor(kvi_lsm_iter *it)
{
    KVI_ASSERT(it->place != ITER_ON_ENTRY);
    if (it->place == ITER_ON_SAVED)
        it->place = ITER_ON_KEY;
    if (it->c)
        it->c->ops->close(it->c);
    it->c = NULL;
    if (it->view)
        kvi_lsm_view_unref(it->view);
    it->view = NULL;
    kvi_lsm_range_filter_deinit(&it->filter);
}

void kvi_lsm_iter_keep_view(kvi_lsm_iter *it)
{
    kvi_os_mutex_lock(&it->l->snapshot_lock);
    atomic_store(&it->asked, false);
    kvi_os_mutex_unlock(&it->l->snapshot_lock);
}

int kvi_lsm_iter_resume(kvi_lsm_iter *it)
{
    kvi_lsm *l = it->l;
    kvi_epoch_section section;
    kvi_lsm_view *view;
    int err;

    kvi_lsm_iter_claim(it);
    if (it->c && (it->view == atomic_load(&l->view) || !position_on_key(it, false))) {
        kvi_lsm_iter_end_loan(it);
        return KV_OK;
    }
    section = kvi_epoch_enter(l->epoch);
    view = atomic_load(&l->view);
    kvi_lsm_view_ref(view);
    kvi_epoch_leave(l->epoch, section);
    err = kvi_lsm_iter_switch_view(it, view);
    if (err)
        kvi_lsm_view_unref(view);
    if (err && !it->c)
        return err; /* the next move tries again */
    kvi_lsm_iter_end_loan(it);
    return KV_OK;
}

/* --- on the thread that replaced the view ------------------------------------------------- */

uint64_t kvi_lsm_iters_ask(kvi_lsm *l)
{
    uint64_t request;

    kvi_os_mutex_lock(&l->snapshot_lock);
    request = kvi_list_empty(&l->iters) ? 0 : ++l->release_requests;
    KVI_LIST_EACH(n, &l->iters) {
        kvi_lsm_iter *it = KVI_CONTAINER_OF(n, kvi_lsm_iter, link);

        if (!atomic_exchange(&it->asked, true))
            it->asked_by = request;
    }
    kvi_os_mutex_unlock(&l->snapshot_lock);
    return request;
}

/* Returns whether the iterator was asked to release its view by this request or an earlier one, is
 * idle, and has a view that is not current. Requires `snapshot_lock`. */
static bool can_take(kvi_lsm *l, kvi_lsm_iter *it, uint64_t request)
{
    return atomic_load(&it->asked) && it->asked_by <= request &&
           !atomic_load_explicit(&it->busy, memory_order_acquire) && it->c &&
           it->view != atomic_load(&l->view);
}

static uint32_t take_some(kvi_lsm *l, uint64_t request, taken *out)
{
    uint32_t count = 0;

    kvi_os_mutex_lock(&l->snapshot_lock);
    KVI_LIST_EACH(n, &l->iters) {
        kvi_lsm_iter *it = KVI_CONTAINER_OF(n, kvi_lsm_iter, link);

        if (count == TAKEN_MAX) {
            /* Rotates the list to begin here, so that the next call does not scan the earlier
             * iterators again. */
            kvi_list_remove(&l->iters);
            kvi_list_push_back(n, &l->iters);
            break;
        }
        if (!can_take(l, it, request) || !position_on_key(it, true))
            continue;
        out[count++] = (taken){it->c, it->view, it->filter};
        it->c = NULL;
        it->view = NULL;
        it->filter.count = 0;
    }
    kvi_os_mutex_unlock(&l->snapshot_lock);
    return count;
}

void kvi_lsm_iters_take_views(kvi_lsm *l, uint64_t request)
{
    taken list[TAKEN_MAX];
    uint32_t count;

    do {
        count = take_some(l, request, list);
        for (uint32_t i = 0; i < count; i++) {
            list[i].c->ops->close(list[i].c);
            kvi_lsm_view_unref(list[i].view);
            kvi_lsm_range_filter_deinit(&list[i].filter);
        }
    } while (count == TAKEN_MAX);
}

void kvi_lsm_iters_release_views(kvi_lsm *l)
{
    uint64_t request = kvi_lsm_iters_ask(l);

    if (request != 0 && kvi_os_thread_barrier())
        kvi_lsm_iters_take_views(l, request);
}
