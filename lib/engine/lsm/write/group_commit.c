/*
 * Group commit: one thread at a time leads the log. It writes the records of all queued writes with
 * one system call, then inserts and publishes them.
 *
 * 1. Records reach the log in sequence order. If a write fails, all writes that were reserved after
 *    it fail too, so the log has no hole. Their sequence numbers and their space in the log are
 *    assigned again.
 * 2. A group with a synced write is on disk before any of it is readable, so no reader has seen
 *    data that a failed sync may have lost. An unsynced write waits for a sync only if it was
 *    reserved while another thread was leading.
 * 3. If there is no disk space for a record, its write fails with KV_ENOSPC, and recovery finds
 *    nothing of it. A write that frees disk space is retried once in the next segment, which
 *    gets its space before it is used.
 * 4. If it is unknown whether a record is in the log, its write fails with KV_EIO. A lack of disk
 *    space then puts the log in doubt (doubt.h). Any other failure breaks the engine.
 * 5. A leader hands over after GROUPS_MAX groups, or if a group needs a sync: it wakes the next
 *    queued writer with KVI_LEAD, and that writer's thread leads from then on.
 * 6. A writer that needs no sync and may wait does not queue at once. It spins until no thread
 *    leads, then leads itself, because sleeping and waking would cost more than the write. A
 *    spinning writer has no sequence number yet, so no other write waits for it, even if its thread
 *    never runs again.
 *
 * Functions that require `write_lock` say so. `logging` is set while a thread leads, or has been
 * told to lead.
 */
#include <stdio.h>

#include "engine/lsm/write/log_record.h"
#include "engine/lsm/write/write_impl.h"
#include "system/base/check.h"

#define GROUPS_MAX  8u
#define GROUP_BYTES ((uint64_t)256 << 10) /* byte limit of a group with more than one record */
#define BYTES_KEPT  ((size_t)512 << 10)   /* a larger log buffer is freed after use */

/** Consecutive writes of the queue with adjacent records in one segment. */
typedef struct group {
    kvi_lsm_write *first, *last; /* last is NULL if the group is empty */
    bool synced;                 /* at least one write of the group needs a sync */
    /* After a failed write to the log, the failed writes up to this sequence may be in the log
     * nevertheless. 0: none of them is in the log. */
    uint64_t doubted_seq;
} group;

static kvi_lsm_write *write_of(kvi_list *n)
{
    return KVI_CONTAINER_OF(n, kvi_lsm_write, order);
}

/** Returns the group that begins with first, the oldest write that is not logged. */
static group take_group(kvi_lsm *l, kvi_lsm_write *first)
{
    group g = {first, first, first->synced, 0};

    /* A write that was reserved while no thread was writing the log is alone in its group. */
    if (first->state == KVI_LSM_WRITE_IN_GROUP)
        return g;
    kvi_os_mutex_lock(&l->write_lock);
    first->state = KVI_LSM_WRITE_IN_GROUP;
    for (kvi_list *n = first->order.next; n != &l->order; n = n->next) {
        kvi_lsm_write *w = write_of(n);

        KVI_ASSERT(w->state == KVI_LSM_WRITE_QUEUED);
        if (w->segment != first->segment || w->record_at != g.last->record_end ||
            w->record_end - first->record_at > GROUP_BYTES)
            break;
        w->state = KVI_LSM_WRITE_IN_GROUP;
        g.last = w;
        g.synced |= w->synced;
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return g;
}

/* --- records ------------------------------------------------------------------------------ */

/** Writes the payload of w, except for the trailer of an encrypted payload. */
static KVI_ALWAYS_INLINE void encode_ops(const kvi_lsm_write *w, uint8_t *record,
                                         size_t trailer_len)
{
    uint8_t *p = record + KVI_JOURNAL_RECORD_HEADER;

    p = kvi_lsm_log_payload_begin(p, w->last_seq - w->count + 1);
    for (uint32_t i = 0; i < w->count; i++) {
        const kvi_lsm_op *op = &w->ops[i];

        p = kvi_lsm_op_encode(p, op->kind, op->key, op->expires_ms, op->value);
    }
    KVI_ASSERT((size_t)(p - record) + trailer_len == KVI_JOURNAL_RECORD_HEADER + w->payload);
}

static void encode(const kvi_lsm_write *w, uint8_t *record)
{
    encode_ops(w, record, 0);
    kvi_journal_seal(&w->segment->journal, record, w->record_at, (uint32_t)w->payload, w->count);
}

static void drop_buffer(kvi_lsm *l)
{
    kvi_mem_free(l->mem, l->log_buffer);
    kvi_budget_charge_lent(l->budget, KVI_BUDGET_WORK, l->log_buffer_len, 0);
    l->log_buffer = NULL;
    l->log_buffer_len = 0;
}

/** Returns the group commit leader's write buffer, with at least len bytes, or NULL if there is no
 *  memory. */
static uint8_t *buffer(kvi_lsm *l, size_t len)
{
    size_t cap = (size_t)kvi_align_up(len, KVI_JOURNAL_HEADER_LEN);

    if (KVI_LIKELY(len <= l->log_buffer_len))
        return l->log_buffer;
    drop_buffer(l);
    kvi_budget_make_space(l->budget, cap);
    l->log_buffer = kvi_mem_alloc(l->mem, cap);
    l->log_buffer_len = l->log_buffer ? cap : 0;
    kvi_budget_charge_lent(l->budget, KVI_BUDGET_WORK, 0, l->log_buffer_len);
    if (!l->log_buffer)
        (void)kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for log records", len);
    return l->log_buffer;
}

static void encode_all(const group *g, uint8_t *bytes)
{
    const kvi_lsm_write *w = g->first;

    encode(w, bytes);
    while (w != g->last) {
        w = write_of(w->order.next);
        encode(w, bytes + (w->record_at - g->first->record_at));
    }
}

/** Like encode_all(), for an encrypted store. It is separate so that an unencrypted store tests for
 *  a key only once per group. */
static KVI_NOINLINE int encode_encrypted(const kvi_lsm_write *first, const kvi_lsm_write *last,
                                         uint8_t *bytes)
{
    kvi_journal *j = &first->segment->journal;

    for (const kvi_lsm_write *w = first;; w = write_of(w->order.next)) {
        uint8_t *record = bytes + (w->record_at - first->record_at);
        int r;

        encode_ops(w, record, KVI_CRYPT_TRAILER_LEN);
        r = kvi_journal_encrypt(j, record, w->record_at, (uint32_t)w->payload, w->count);
        if (r < 0)
            return r;
        kvi_journal_seal(j, record, w->record_at, (uint32_t)w->payload, w->count);
        if (w == last)
            return KV_OK;
    }
}

/** Returns whether err from writing the log fails only this write, and leaves the engine usable. */
static bool is_refusal(int err)
{
    return err == KV_ENOSPC || err == KV_ENOMEM;
}

/** Handles a write of g's records that has failed with err after `done` of their bytes. Shortens g
 *  to the writes that are completely in the log, and returns the first failed write. */
static kvi_lsm_write *split(kvi_lsm *l, group *g, const uint8_t *bytes, size_t done, int err)
{
    uint64_t begin = g->first->record_at, end = begin + done;
    kvi_lsm_write *w = g->first;

    if (!is_refusal(err) || end == g->last->record_end) {
        g->doubted_seq = g->last->last_seq;
        g->last = NULL;
        return w;
    }
    for (g->last = NULL; w->record_end <= end; w = write_of(w->order.next))
        g->last = w;
    if (done > 0 && end > w->record_at &&
        !kvi_lsm_sync_refusal(l, w, bytes + (w->record_at - begin), (size_t)(end - w->record_at)))
        g->doubted_seq = w->last_seq;
    return w;
}

/** Writes the records of g. On failure sets *lost to the first write that is not in the log, and
 *  shortens g to the writes before it. */
static int write_records(kvi_lsm *l, group *g, kvi_lsm_write **lost)
{
    uint64_t at = g->first->record_at;
    size_t len = (size_t)(g->last->record_end - at), done = 0;
    uint8_t *bytes = NULL;
    int r = kvi_lsm_doubt_check_log(l);

    if (r == KV_OK) {
        bytes = buffer(l, len + KVI_JOURNAL_END_LEN);
        r = bytes ? KV_OK : KV_ENOMEM;
    }
    if (r == KV_OK && KVI_UNLIKELY(l->store.crypt))
        r = encode_encrypted(g->first, g->last, bytes);
    else if (r == KV_OK)
        encode_all(g, bytes);
    if (r == KV_OK) {
        kvi_lsm_log_put_end(l, g->first->segment, bytes + len, at + len);
        if (g->synced)
            r = kvi_lsm_sync_records(l, g->first, g->last->last_seq, bytes, len, &done);
        else if (l->map_files)
            r = kvi_lsm_map_records(l, g->first, bytes, len, &done);
        else
            r = kvi_journal_append(&g->first->segment->journal, at, bytes, len, false, &done);
    }
    kvi_lsm_count(&l->stats.log_bytes, done);
    if (KVI_UNLIKELY(r != KV_OK))
        *lost = split(l, g, bytes, done, r);
    if (KVI_UNLIKELY(l->log_buffer_len > BYTES_KEPT))
        drop_buffer(l);
    return r;
}

/* --- failures ----------------------------------------------------------------------------- */

/** Moves first and all writes after it from the queue to failed, and releases their sequence
 *  numbers and their space in the log. Requires `write_lock`. */
static void take_back(kvi_lsm *l, kvi_lsm_write *first, kvi_list *failed)
{
    uint64_t last = first->last_seq - first->count;
    kvi_lsm_write *w;

    do {
        w = write_of(l->order.prev);
        if (w->ranged)
            kvi_lsm_ranges_undo(l, w);
        w->segment->used = w->record_at;
        w->segment->last_seq = w->record_at > KVI_JOURNAL_HEADER_LEN ? w->last_seq - w->count : 0;
        kvi_list_remove(&w->order);
        kvi_list_push_back(failed, &w->order);
    } while (w != first);
    l->next_seq = last + 1;
    kvi_lsm_preconditions_lower(l, last);
    for (uint32_t i = 0; i < l->imm_count; i++) {
        if (l->imm_last_seq[i] <= last)
            continue;
        /* The sequences above `last` are reused by writes to a later memtable. */
        l->imm_last_seq[i] = last;
        l->imm_log_end[i] = kvi_lsm_log_end(l);
    }
    if (l->imm_count > 0 && l->imm_last_seq[l->imm_count - 1] <= atomic_load(&l->published))
        kvi_lsm_task_request(&l->flush_task);
}

/** Returns whether w, which failed with err, gets a second attempt. It does if the disk was full
 *  and w frees disk space. */
static bool is_retried(const kvi_lsm_write *w, int err)
{
    return err == KV_ENOSPC && w->frees && !w->retried;
}

/** Returns whether any write on the list is to be retried after the error err. Requires
 *  `write_lock`. */
static bool any_retried(const kvi_list *failed, int err)
{
    KVI_LIST_EACH(n, failed)
        if (is_retried(write_of(n), err))
            return true;
    return false;
}

/** Wakes the writers on the list `failed` with their results, except this thread's write `own`.
 *  Returns the result of `own`, or KVI_PENDING if `own` is not on the list. */
static int notify_failed(kvi_list *failed, uint64_t doubted_seq, const kvi_lsm_write *own, int err)
{
    int mine = KVI_PENDING;

    while (!kvi_list_empty(failed)) {
        /* Take the oldest write, which is last in the list. */
        kvi_lsm_write *w = write_of(failed->prev);
        int result = w->last_seq <= doubted_seq ? KV_EIO : is_retried(w, err) ? KVI_AGAIN : err;

        kvi_list_remove(&w->order);
        w->retried |= result == KVI_AGAIN;
        if (w == own)
            mine = result;
        else
            w->waiter->wake(w->waiter, result);
    }
    return mine;
}

/** Fails `lost` and all writes after it with err and this thread's error detail, because the log
 *  did not take them. This thread stops being the group commit's leader. Returns the result of this
 *  thread's write `own`, as notify_failed() does. */
static int fail(kvi_lsm *l, kvi_lsm_write *lost, uint64_t doubted_seq, kvi_lsm_write *own, int err)
{
    kvi_list failed, woken;

    if (!is_refusal(err) || kvi_lsm_is_broken(l)) {
        err = KV_EIO; /* the record may be in the log; any other code would mean that it is not */
        if (!kvi_lsm_is_broken(l))
            kvi_lsm_break(l, err);
    } else if (err == KV_ENOSPC && kvi_lsm_disk_space_work_failed(l, err)) {
        kvi_os_log(&l->env, KV_LOG_WARN, "log-not-written",
                   kvi_log_text("error", kvi_error_detail()));
    }
    kvi_list_init(&failed);
    kvi_os_mutex_lock(&l->write_lock);
    (void)snprintf(l->failure, sizeof l->failure, "%s", kvi_error_detail());
    take_back(l, lost, &failed);
    lost->segment->full |= any_retried(&failed, err);
    atomic_store_explicit(&l->logging, false, memory_order_relaxed);
    kvi_lsm_waiters_take(&l->write_waiters, &woken);
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_waiters_wake(&woken, KV_OK);
    return notify_failed(&failed, doubted_seq, own, err);
}

/* --- leading ------------------------------------------------------------------------------ */

void kvi_lsm_write_spin(kvi_lsm *l, const kvi_lsm_write *w)
{
    uint32_t iteration = 0;

    /* A write that needs a sync does not spin. Nor does the next leader of the group commit,
     * because it would wait for itself. */
    if (w->synced || w->state == KVI_LSM_WRITE_NEXT_LEADER)
        return;
    while (atomic_load_explicit(&l->logging, memory_order_relaxed) &&
           kvi_os_spin(l->env.exec, &iteration))
        ;
}

/** Returns the write that this thread logs next if it remains the leader of group commit. Returns
 *  NULL if no write is queued, or after telling the next writer's thread to become the leader. */
static kvi_lsm_write *pass_on(kvi_lsm *l, const group *g, unsigned groups)
{
    kvi_lsm_write *next = NULL;
    bool mine = false;

    kvi_os_mutex_lock(&l->write_lock);
    for (kvi_list *n = l->order.next; n != &l->order && !next; n = n->next)
        if (write_of(n)->state == KVI_LSM_WRITE_QUEUED)
            next = write_of(n);
    if (next) {
        mine = !g->synced && !next->synced && groups < GROUPS_MAX;
        next->state = mine ? KVI_LSM_WRITE_QUEUED : KVI_LSM_WRITE_NEXT_LEADER;
    } else {
        atomic_store_explicit(&l->logging, false, memory_order_relaxed);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    if (next && !mine)
        next->waiter->wake(next->waiter, KVI_LEAD);
    return mine ? next : NULL;
}

/** After syncing a group of writes, the leader wakes that group's writers before it passes the lead
 *  to another thread, so that their next writes can join the next sync. */
int kvi_lsm_group_commit(kvi_lsm *l, kvi_lsm_write *own)
{
    kvi_lsm_write *next = own;
    int result = KVI_PENDING;

    /* Prefetches the memtable's cache lines for the insertion, so that they arrive during the
     * system call for the log. A write that combines several writes is skipped: it has many keys,
     * so prefetching for the first one hardly matters. */
    if (!own->merged)
        kvi_memtable_prefetch(own->memtable, own->ops[0].key, own->ops[0].value.len);
    for (unsigned groups = 1; next; groups++) {
        kvi_lsm_write *lost = NULL;
        group g = take_group(l, next);
        int mine = KVI_PENDING, r = write_records(l, &g, &lost);

        next = NULL;
        if (KVI_UNLIKELY(lost))
            mine = fail(l, lost, g.doubted_seq, own, r);
        else if (!g.synced)
            next = pass_on(l, &g, groups);
        if (mine == KVI_PENDING && g.last)
            mine = kvi_lsm_write_finish(l, g.first, g.last, own);
        else if (g.last)
            (void)kvi_lsm_write_finish(l, g.first, g.last, NULL);
        if (!lost && g.synced)
            next = pass_on(l, &g, groups);
        if (mine != KVI_PENDING)
            result = mine;
    }
    return result;
}
