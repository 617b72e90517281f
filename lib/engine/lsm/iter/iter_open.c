/*
 * Opens, renews and closes iterators.
 */
#include "engine/lsm/iter/iter_impl.h"
#include "system/base/check.h"

/* A renewed iterator adds its accumulated read cost (read_cost.c) to the store's counter only if
 * the cost is at least this many bytes. That avoids contention, because all threads share the
 * counter. */
#define LOST_PAID ((uint64_t)64 << 10)

/* Returns the current view with a reference. If *seq is KVI_LSM_SEQ_LATEST, adds `own` to the list
 * of snapshots and sets *seq to its sequence. Otherwise the caller keeps a snapshot at *seq, and
 * `own` is not on the list. The view is loaded after the sequence, so that the view has all writes
 * up to that sequence (view.h, rule 2). */
static kvi_lsm_view *pin_view(kvi_lsm *l, uint64_t *seq, kvi_lsm_snapshot *own)
{
    kvi_epoch_section section;
    kvi_lsm_view *view;

    kvi_list_init(&own->link);
    if (*seq == KVI_LSM_SEQ_LATEST) {
        kvi_lsm_snapshot_take(l, own);
        *seq = own->seq;
    }
    KVI_ASSERT(*seq <= KVI_SEQ_MAX);
    section = kvi_epoch_enter(l->epoch);
    view = atomic_load(&l->view);
    kvi_lsm_view_ref(view);
    kvi_epoch_leave(l->epoch, section);
    return view;
}

/* Takes a snapshot off the engine's list of snapshots, if it is on that list. */
static void unlist(kvi_lsm *l, kvi_lsm_snapshot *s)
{
    kvi_os_mutex_lock(&l->snapshot_lock);
    if (!kvi_list_empty(&s->link))
        kvi_list_remove(&s->link);
    kvi_os_mutex_unlock(&l->snapshot_lock);
}

/* Removes the snapshot `to` from the engine's list. If `from` is on the list, `to` then takes its
 * place, at the same sequence and time. Requires `snapshot_lock`. */
static void relist(kvi_lsm_snapshot *to, kvi_lsm_snapshot *from)
{
    if (!kvi_list_empty(&to->link))
        kvi_list_remove(&to->link);
    if (!kvi_list_empty(&from->link)) {
        to->seq = from->seq;
        to->now_ms = from->now_ms;
        kvi_list_push_back(&from->link, &to->link); /* inserts `to` before `from` */
        kvi_list_remove(&from->link);
    }
}

/* If the iterator was opened or renewed at the latest state, makes it judge expiry by the time of
 * its own snapshot.
 */
static void take_time(kvi_lsm_iter *it, uint64_t seq)
{
    it->now_known = seq == KVI_LSM_SEQ_LATEST;
    if (it->now_known)
        it->now_ms = it->own.now_ms;
}

/* --- opening and closing ------------------------------------------------------------------ */

static uint64_t head_of_bound(const kvi_buf *to)
{
    return to->len > 0 ? kvi_slice_head(kvi_buf_slice(to)) : UINT64_MAX;
}

static int copy_bounds(const kvi_lsm_bounds *b, kvi_buf *from, kvi_buf *to)
{
    int err = kvi_buf_set(from, b->from.data, b->from.len);

    return err ? err : kvi_buf_set(to, b->to.data, b->to.len);
}

static int open_iter(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq, enum kvi_sst_scan how,
                     bool lazy, kvi_lsm_iter **out)
{
    kvi_lsm_iter *it = kvi_mem_zalloc(l->mem, 1, sizeof *it);
    kvi_lsm_iter_source o = {.how = how};
    int err;

    if (!it)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an iterator");
    it->l = l;
    it->how = how;
    it->lazy = lazy;
    kvi_buf_init(&it->from, l->mem);
    kvi_buf_init(&it->to, l->mem);
    kvi_buf_init(&it->stretch.start, l->mem);
    kvi_buf_init(&it->key, l->mem);
    kvi_buf_init(&it->value, l->mem);
    kvi_lsm_iter_enter(it);
    it->place = ITER_UNPOSITIONED;
    it->seq = seq;
    it->view = pin_view(l, &it->seq, &it->own);
    take_time(it, seq);
    kvi_os_mutex_lock(&l->snapshot_lock);
    kvi_list_push_back(&l->iters, &it->link);
    kvi_os_mutex_unlock(&l->snapshot_lock);
    kvi_lsm_range_filter_init(&it->filter, l, it->view, it->seq);
    err = copy_bounds(b, &it->from, &it->to);
    if (lazy) {
        kvi_lsm_iter_drop_cursor(it);
    } else if (!err) {
        const kvi_lsm_bounds own = {kvi_buf_slice(&it->from), kvi_buf_slice(&it->to)};

        err = kvi_lsm_iter_open_cursor(l, it->view, &own, &it->filter, &o);
    }
    it->to_head = head_of_bound(&it->to);
    it->filtered_from = it->filter.count > 0 ? it->seq : 0;
    if (err) {
        kvi_lsm_iter_close(it);
        return err;
    }
    kvi_lsm_iter_use_source(it, &o);
    kvi_lsm_iter_leave(it);
    *out = it;
    return KV_OK;
}

static enum kvi_sst_scan unless_salvaged(const kvi_lsm *l, enum kvi_sst_scan how)
{
    return l->salvage.mixed || l->salvage.incomplete ? KVI_SST_SKIP_DAMAGED : how;
}

int kvi_lsm_iter_open(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq, kvi_lsm_iter **out)
{
    return open_iter(l, b, seq, unless_salvaged(l, KVI_SST_CACHED), false, out);
}

int kvi_lsm_iter_open_lazy(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq, kvi_lsm_iter **out)
{
    return open_iter(l, b, seq, unless_salvaged(l, KVI_SST_CACHED), true, out);
}

int kvi_lsm_iter_open_one_pass(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq,
                               kvi_lsm_iter **out)
{
    return open_iter(l, b, seq, unless_salvaged(l, KVI_SST_ONE_PASS), false, out);
}

int kvi_lsm_iter_open_cached(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq, kvi_lsm_iter **out)
{
    enum { SKIPS_MAX = 1024 };
    int err;

    if (unless_salvaged(l, KVI_SST_CACHE_ONLY) != KVI_SST_CACHE_ONLY)
        return KVI_AGAIN;
    err = open_iter(l, b, seq, KVI_SST_CACHE_ONLY, false, out);
    if (!err)
        kvi_lsm_iter_limit_skips(*out, SKIPS_MAX);
    return err;
}

int kvi_lsm_iter_open_around(kvi_lsm *l, const kvi_lsm_bounds *b, kvi_lsm_iter **out)
{
    return open_iter(l, b, KVI_LSM_SEQ_LATEST, KVI_SST_SKIP_DAMAGED, false, out);
}

static void pay(kvi_lsm_iter *it)
{
    kvi_lsm_read_cost_charge(it->l, it->lost);
    /* Charging the cost of reading the memtable may request a flush. So charge it only if there is
     * no immutable memtable. Otherwise a flush is requested already, and readers must not retry a
     * flush that fails. */
    if (it->lost_memtable > 0 && it->how != KVI_SST_ONE_PASS && it->view &&
        it->view->imm_count == 0)
        kvi_lsm_read_cost_charge_memtable(it->l, (uint64_t)it->lost_memtable);
    it->lost = 0;
    it->lost_memtable = 0;
}

/* Renews the iterator in the most common case: the view and the bounds are unchanged, and there was
 * no range tombstone in this session. Comparing view pointers is safe, because the iterator's
 * reference keeps its view allocated. Returns false, and changes nothing, in other cases. */
static bool renew_in_place(kvi_lsm_iter *it, uint64_t seq)
{
    kvi_lsm *l = it->l;
    bool latest = seq == KVI_LSM_SEQ_LATEST, same;
    kvi_lsm_snapshot own = {.seq = seq};

    kvi_list_init(&own.link);
    kvi_os_mutex_lock(&l->snapshot_lock);
    if (latest)
        kvi_lsm_snapshot_add(l, &own); /* must precede the load of the view (view.h, 2) */
    same = atomic_load(&l->view) == it->view && !atomic_load(&l->ranged);
    if (same)
        relist(&it->own, &own);
    else if (latest)
        kvi_list_remove(&own.link);
    kvi_os_mutex_unlock(&l->snapshot_lock);
    if (!same)
        return false;
    KVI_ASSERT(own.seq <= KVI_SEQ_MAX && it->filter.count == 0);
    it->seq = own.seq;
    it->filter.seq = own.seq;
    it->place = ITER_UNPOSITIONED;
    return true;
}

static int renew(kvi_lsm_iter *it, const kvi_lsm_bounds *b, uint64_t seq)
{
    kvi_lsm_bounds bounds = {kvi_buf_slice(&it->from), kvi_buf_slice(&it->to)};
    kvi_lsm_snapshot own;
    kvi_lsm_view *view;
    kvi_lsm_range_filter filter;
    kvi_buf from, to;
    kvi_lsm_iter_source o = {.how = it->how};
    bool outdated;
    int err = KV_OK;

    if (it->lost >= LOST_PAID || it->lost_memtable >= (int64_t)LOST_PAID)
        pay(it);
    if (!b && renew_in_place(it, seq))
        return KV_OK;
    view = pin_view(it->l, &seq, &own);
    kvi_lsm_range_filter_init(&filter, it->l, view, seq);
    kvi_buf_init(&from, it->l->mem);
    kvi_buf_init(&to, it->l->mem);
    if (b) {
        err = copy_bounds(b, &from, &to);
        bounds = (kvi_lsm_bounds){kvi_buf_slice(&from), kvi_buf_slice(&to)};
    }
    /* If the view is unchanged, the existing cursor also returns entries that were written after it
     * was opened. */
    outdated = view != it->view || (b && it->within_bounds_only) || seq < it->filtered_from;
    if (!err && outdated && !it->lazy) {
        err = kvi_lsm_iter_open_cursor(it->l, view, &bounds, &filter, &o);
        if (!err) {
            kvi_lsm_iter_replace_cursor(it, view, &o);
            it->filtered_from = filter.count > 0 ? seq : 0;
            view = NULL;
        }
    }
    if (view)
        kvi_lsm_view_unref(view);
    if (!err) {
        if (b) {
            kvi_buf_swap(&it->from, &from);
            kvi_buf_swap(&it->to, &to);
            it->to_head = head_of_bound(&it->to);
        }
        it->seq = seq;
        it->place = ITER_UNPOSITIONED;
        kvi_lsm_iter_swap_filters(&it->filter, &filter);
        if (outdated && it->lazy)
            kvi_lsm_iter_drop_cursor(it);
        kvi_os_mutex_lock(&it->l->snapshot_lock);
        relist(&it->own, &own);
        kvi_os_mutex_unlock(&it->l->snapshot_lock);
    } else {
        unlist(it->l, &own);
    }
    kvi_lsm_range_filter_deinit(&filter);
    kvi_buf_deinit(&from);
    kvi_buf_deinit(&to);
    return err;
}

int kvi_lsm_iter_renew(kvi_lsm_iter *it, const kvi_lsm_bounds *b, uint64_t seq)
{
    const kvi_lsm_snapshot before = {.seq = it->seq, .now_ms = it->now_ms};
    int err;

    kvi_lsm_iter_enter(it);
    kvi_lsm_iter_claim(it);
    err = renew(it, b, seq);
    if (!err)
        take_time(it, seq);
    if (it->seq != before.seq || it->now_ms != before.now_ms)
        kvi_lsm_garbage_snapshot_ended(it->l, &before);
    if (!err)
        kvi_lsm_iter_end_loan(it);
    kvi_lsm_iter_leave(it);
    return err;
}

/* Takes the iterator off the engine's lists. */
static void leave_lists(kvi_lsm_iter *it)
{
    kvi_lsm *l = it->l;
    bool listed, held;

    kvi_os_mutex_lock(&l->snapshot_lock);
    kvi_list_remove(&it->link);
    held = l->snapshots.next == &it->own.link && it->own.seq < atomic_load(&l->published);
    listed = !kvi_list_empty(&it->own.link);
    if (listed)
        kvi_list_remove(&it->own.link);
    kvi_os_mutex_unlock(&l->snapshot_lock);
    if (listed)
        kvi_lsm_garbage_snapshot_ended(l, &it->own);
    /* Compaction can now drop deleted data that was only visible to this iterator. */
    if (held && !l->read_only && atomic_load(&l->ranged))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_iter_close(kvi_lsm_iter *it)
{
    kvi_lsm *l = it->l;

    kvi_lsm_iter_enter(it);
    kvi_lsm_iter_claim(it);
    leave_lists(it);
    kvi_lsm_iter_end_loan(it);
    if (it->lost > 0 || it->lost_memtable > 0)
        pay(it);
    if (it->c)
        it->c->ops->close(it->c);
    if (it->view)
        kvi_lsm_view_unref(it->view); /* after the cursor, which borrows from the view */
    kvi_lsm_range_filter_deinit(&it->filter);
    kvi_buf_deinit(&it->from);
    kvi_buf_deinit(&it->to);
    kvi_buf_deinit(&it->stretch.start);
    kvi_buf_deinit(&it->key);
    kvi_buf_deinit(&it->value);
    kvi_budget_charge_lent(l->budget, KVI_BUDGET_WORK, it->charged, 0);
    kvi_mem_free(l->mem, it->failure_detail);
    kvi_mem_free(l->mem, it);
}
