/*
 * The write path: reserve -> log -> insert -> publish.
 *
 * 1. Reserve: under `write_lock`, a write gets its sequence numbers, its space in the log segment
 *    and its space in the memtable, or none of them.
 * 2. Log: one thread at a time writes records, in sequence order (group_commit.c). A store without
 *    a log skips this step.
 * 3. Insert: logged writes go into the memtable. Several threads can insert at once
 *    (write_publish.c).
 * 4. Publish: under `write_lock`, `published` moves past all complete writes, strictly in sequence
 *    order. No write is readable, and no caller is told of it, before all earlier ones are
 *    complete. So when a write is acknowledged, all earlier ones are in the log before it, and a
 *    crash leaves a prefix of them.
 */
#include "engine/lsm/iter/deleted_runs.h"
#include "engine/lsm/write/admission.h"
#include "engine/lsm/write/log_record.h"
#include "engine/lsm/write/write_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define EXPIRY_WRITES 256u /* writes between two checks for expired tables; a power of two */

size_t kvi_lsm_write_max(const kvi_lsm *l)
{
    return l->shape.write_bytes + KVI_LSM_KEY_MAX;
}

static int measure(const kvi_lsm *l, const kvi_lsm_write *w, kvi_lsm_write_size *out)
{
    size_t max = w->merged ? KVI_MEMTABLE_MAX : kvi_lsm_write_max(l), sum = 0;
    uint64_t memtable = 0, payload = KVI_LSM_LOG_PAYLOAD_HEADER;

    payload += l->store.crypt ? KVI_CRYPT_TRAILER_LEN : 0;
    out->deletes = out->ranges = 0;
    for (const kvi_lsm_op *op = w->ops, *end = op + w->count; op < end; op++) {
        size_t value_len = op->value.len;

        KVI_ASSERT(op->key.len > 0 && op->key.len <= KVI_LSM_KEY_MAX);
        if (value_len > max || (sum += op->key.len + value_len) > max)
            return kvi_error_set(KV_ETOOBIG,
                                 "a write has at least %zu bytes, more than the limit of %zu; "
                                 "raise kv_options.memory, or write less at once",
                                 sum, max);
        if (op->kind == KVI_KIND_PUT_EXPIRING) {
            value_len += KVI_EXPIRES_LEN;
        } else if (op->kind != KVI_KIND_PUT) {
            KVI_ASSERT(op->kind == KVI_KIND_DELETE || op->kind == KVI_KIND_DELETE_RANGE);
            out->deletes++;
            out->ranges += op->kind == KVI_KIND_DELETE_RANGE;
        }
        memtable += kvi_memtable_need(op->key.len, value_len);
        payload += kvi_lsm_op_len(op->key.len, value_len);
    }
    if (memtable > KVI_MEMTABLE_MAX || payload > KVI_JOURNAL_PAYLOAD_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "a write of %u operations exceeds the fixed limit of a memtable or "
                             "a log record",
                             w->count);
    out->memtable = (size_t)memtable;
    out->payload = (size_t)payload;
    out->record = l->log ? kvi_journal_record_len(out->payload) : 0;
    return KV_OK;
}

static int reserve(kvi_lsm *l, kvi_lsm_write *w, const kvi_lsm_write_size *size)
{
    kvi_lsm_segment *s;
    int r;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    w->waits_for_segment = w->waiting = false;
    r = kvi_lsm_check_broken(l);
    if (r < 0)
        return r;
    if (!kvi_lsm_precondition_holds(l, w))
        return KVI_STALE;
    if (l->next_seq + w->count > KVI_SEQ_MAX)
        return kvi_error_set(KV_ENOTSUP, "the store has no sequence numbers left");
    r = kvi_lsm_admit_write(l, w, size);
    if (r == KV_OK && size->ranges > 0)
        r = kvi_lsm_ranges_write(l, w);
    if (r != KV_OK)
        return r;

    w->delay = (kvi_lsm_delay){.until = kvi_lsm_throttle_charge(l, size->payload)};
    w->memtable = l->active;
    l->next_seq += w->count;
    w->last_seq = l->next_seq - 1;
    if (KVI_UNLIKELY((w->last_seq ^ (w->last_seq - w->count)) >= EXPIRY_WRITES))
        kvi_lsm_expiry_check(l, kvi_lsm_now_ms(l));
    if (KVI_UNLIKELY(l->garbage.asleep))
        kvi_lsm_garbage_wake(l);
    l->disk_space.freeing |= size->deletes > 0 || w->needed;
    w->frees = w->needed || size->deletes == w->count;
    if (size->deletes > 0)
        kvi_lsm_disk_space_note_delete(l);
    w->segment = NULL;
    w->payload = size->payload;
    if (size->record) {
        s = kvi_lsm_segment_newest(l);
        w->segment = s;
        w->record_at = s->used;
        w->record_end = s->used += size->record;
        s->last_seq = w->last_seq;
        KVI_ASSERT(s->used <= s->capacity);
    }
    if (KVI_UNLIKELY(w->synced_later) && l->log)
        kvi_lsm_unsynced_note(l, w);
    kvi_lsm_precondition_note(l, w);
    kvi_lsm_deleted_runs_note(l, w);
    w->stalled = 0;
    /* If another thread is writing the log, the write is queued. That thread takes ownership of the
     * write as soon as `write_lock` is released. */
    w->waiting = w->segment && atomic_load_explicit(&l->logging, memory_order_relaxed);
    w->state = w->waiting ? KVI_LSM_WRITE_QUEUED : KVI_LSM_WRITE_IN_GROUP;
    if (w->segment)
        atomic_store_explicit(&l->logging, true, memory_order_relaxed);
    kvi_list_push_back(&l->order, &w->order);
    return w->waiting ? KVI_PENDING : KV_OK;
}

int kvi_lsm_write_ops(kvi_lsm *l, kvi_lsm_write *w)
{
    kvi_lsm_write_size size;
    int r;

    KVI_ASSERT(w->count > 0 && w->waiter);
    if (w->state == KVI_LSM_WRITE_NEXT_LEADER)
        return kvi_lsm_group_commit(l, w);
    r = measure(l, w, &size);
    if (r < 0)
        return r;
    kvi_os_mutex_lock(&l->write_lock);
    r = reserve(l, w, &size);
    kvi_os_mutex_unlock(&l->write_lock);
    if (r != KV_OK)
        return r;
    return w->segment ? kvi_lsm_group_commit(l, w) : kvi_lsm_write_finish(l, w, w, w);
}

void kvi_lsm_write_prepare_segment(kvi_lsm *l, const kvi_lsm_write *w)
{
    KVI_ASSERT(w->waiter);
    if (w->waits_for_segment)
        kvi_lsm_segment_run(l);
}

uint64_t kvi_lsm_last_seq(const kvi_lsm *l)
{
    return atomic_load(&((kvi_lsm *)(uintptr_t)l)->published);
}
