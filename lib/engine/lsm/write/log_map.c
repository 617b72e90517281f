/*
 * Writes unsynced records through a mapping of their segment (KV_MAP_FILES), which saves the system
 * call. Only the leader of the log calls it.
 *
 * 1. A record is stored only into a range that was *populated*: its pages were faulted in for
 *    writing. All other records are written by a system call, which can report a full or failed
 *    disk.
 * 2. A segment is populated ahead of the writers, one step of shape.map_step_bytes at a time. If
 *    that fails, the records of that step use system calls.
 * 3. A sync writes all populated pages, and the next store to each one faults. So the mapping is
 *    not used until many operations are unsynced: a caller that syncs often does not pay for these
 *    page faults.
 * 4. A long record is written by a system call, which costs less than populating its pages.
 */
#include "engine/lsm/write/write_impl.h"

#define RECORD_DIVISOR 4u /* a record is long if it exceeds 1 / this of shape.map_step_bytes */

/** Faults in the mapped pages of the len bytes at offset `at`, unless that was tried already.
 *  Returns whether these pages are faulted in. `at` is never below the offset of an earlier call
 *  whose records were written. */
static bool populate(const kvi_lsm *l, kvi_lsm_segment *s, uint64_t at, size_t len)
{
    kvi_os_file *file = s->journal.file;

    if (at + len > s->populate_end) {
        s->populate_end = kvi_min_u64(at + l->shape.map_step_bytes, s->file_bytes);
        s->populated = file->ops->mapping &&
                       file->ops->mapping->populate(file, at, (size_t)(s->populate_end - at));
    }
    return s->populated;
}

int kvi_lsm_map_records(kvi_lsm *l, const kvi_lsm_write *first, const uint8_t *bytes, size_t len,
                        size_t *done)
{
    kvi_lsm_segment *s = first->segment;
    kvi_os_file *file = s->journal.file;
    uint64_t synced = atomic_load_explicit(&l->synced_seq, memory_order_relaxed);
    int r;

    if (first->last_seq - synced < l->shape.map_after ||
        len > l->shape.map_step_bytes / RECORD_DIVISOR ||
        !populate(l, s, first->record_at, len + KVI_JOURNAL_END_LEN))
        return kvi_journal_append(&s->journal, first->record_at, bytes, len, false, done);
    r = file->ops->mapping->store(file, first->record_at, bytes, len + KVI_JOURNAL_END_LEN);
    *done = r == KV_OK ? len : 0;
    return r;
}
