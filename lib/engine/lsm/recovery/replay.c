/*
 * Replaying the log; see replay.h.
 */
#include "engine/lsm/recovery/replay.h"

#include <stdio.h>

#include "engine/lsm/background/background.h"
#include "engine/lsm/recovery/newer_files.h"
#include "engine/lsm/recovery/own_files.h"
#include "engine/lsm/write/log_record.h"
#include "engine/lsm/write/write_impl.h"
#include "engine/manifest/file_names.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

#define FIRST_BYTES ((size_t)256 << 10) /* size of the first memtable */
#define OWN_BYTES   ((size_t)64 << 10)  /* memtable for a read-only session's own writes */

/* A budget of this many times kvi_lsm_replay.need is enough. It holds two memtables of that size
 * with their indexes, and the buffers that write one of them to a table. */
#define NEED_FACTOR 4u
#define MIB_SHIFT   20

static bool compaction_is_behind(const kvi_lsm_replay *r)
{
    return r->version->level[0].count >= r->lsm->shape.level0_compact;
}

/** Returns the size of the first memtable. The first memtable is usually small. But if compaction
 *  is behind, it has the full size, because flushing small tables would add to the backlog. The log
 *  then grows instead. */
static size_t first_bytes(const kvi_lsm_replay *r)
{
    const kvi_lsm_sizes *shape = &r->lsm->shape;

    if (r->lsm->read_only || compaction_is_behind(r))
        return shape->memtable_bytes;
    return kvi_min_size(shape->memtable_bytes, FIRST_BYTES);
}

int kvi_lsm_replay_init(kvi_lsm_replay *r, kvi_lsm *l, const kvi_dir_listing *files,
                        const kvi_manifest_state *state)
{
    *r = (kvi_lsm_replay){.lsm = l,
                          .files = files,
                          .min_log = state->min_log,
                          .named = l->has_log ? state->min_log : 0,
                          .last_seq = state->flushed_seq,
                          .flushed = state->flushed_seq,
                          .settled = state->flushed_seq,
                          .closed_seq = state->closed.last_seq,
                          .version = state->version};
    kvi_list_init(&r->segments);
    kvi_version_ref(r->version);
    return kvi_lsm_memtable_new(l, first_bytes(r), &r->memtable);
}

static void free_segments(kvi_lsm_replay *r)
{
    while (!kvi_list_empty(&r->segments)) {
        kvi_lsm_segment *s = KVI_LIST_FIRST(&r->segments, kvi_lsm_segment, link);

        kvi_list_remove(&s->link);
        kvi_lsm_disk_space_sub(r->lsm, s->file_bytes);
        kvi_lsm_segment_free(r->lsm, s);
    }
}

void kvi_lsm_replay_deinit(kvi_lsm_replay *r)
{
    free_segments(r);
    kvi_memtable_unref(r->memtable);
    for (uint32_t i = 0; i < r->full_count; i++)
        kvi_memtable_unref(r->full[i]);
    kvi_version_unref(r->version);
}

/** Makes the current memtable the newest full one, and creates a new one of this capacity. */
static int set_aside(kvi_lsm_replay *r, size_t capacity)
{
    kvi_lsm *l = r->lsm;
    kvi_memtable *fresh = NULL;
    int result = kvi_lsm_memtable_new(l, capacity, &fresh);

    if (result < 0)
        return result;
    KVI_ASSERT(r->full_count < KVI_LSM_FULL_MAX);
    for (uint32_t i = r->full_count; i > 0; i--) {
        r->full[i] = r->full[i - 1];
        r->full_last_seq[i] = r->full_last_seq[i - 1];
    }
    r->full[0] = r->memtable;
    r->full_last_seq[0] = r->last_seq;
    r->full_count++;
    r->memtable = fresh;
    return KV_OK;
}

/** Writes the oldest full memtable to a table, so that the replay stays within the budget, whatever
 *  the size of the log. */
static int spill(kvi_lsm_replay *r)
{
    kvi_lsm *l = r->lsm;
    kvi_memtable *oldest = r->full[r->full_count - 1];
    kvi_version_file *f = NULL;
    kvi_version *next = NULL;
    kvi_version_edit edit;
    int result;

    kvi_version_edit_init(&edit, l->mem);
    /* The code that decides which entries to keep (retention.h) reads the newest sequence from
     * here. */
    atomic_store(&l->published, r->last_seq);
    result = kvi_range_tombstone_edit_add_all(&edit.ranges, kvi_memtable_ranges(oldest));
    /* Records the file numbers in the manifest before a table gets writes that may be unsynced. A
     * salvage skips this step, because it is repeated after a crash. The step is also skipped if
     * the manifest is hard-linked, because such a file must not change. */
    if (result == KV_OK && r->last_seq > r->closed_seq && !l->salvage.begun && !l->changes.shared)
        result = kvi_manifest_reserve(&l->manifest,
                                      atomic_load(&l->next_file) + KVI_LSM_LOG_DISTANCE_MAX);
    if (result == KV_OK)
        result = kvi_lsm_build_level0(l, oldest, r->version, &f);
    if (result == KV_OK && f) {
        /* The table is deleted if no manifest names it. But a salvage without a manifest keeps the
         * table, because if this salvage fails, the next one uses the table. */
        atomic_store(&f->doomed, !l->salvage.mixed);
        result = kvi_version_edit_add(&edit, 0, f);
    }
    /* Syncs the directory before the next table is written, because a salvage that finds a table
     * assumes that all older tables exist too. */
    if (result == KV_OK)
        result = l->dir->ops->sync(l->dir);
    if (result == KV_OK)
        result = kvi_version_apply(r->version, &edit, &next);
    if (result == KV_OK) {
        r->flushed = r->full_last_seq[--r->full_count];
        kvi_version_unref(r->version);
        kvi_memtable_unref(oldest);
        r->version = next;
    }
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_FLUSH], 0);
    kvi_version_edit_deinit(&edit);
    return result;
}

/** Replaces the current memtable, which is empty. Frees it first, so that the budget need not hold
 *  both. On failure there is no current memtable. */
static int replace_empty(kvi_lsm_replay *r, size_t capacity)
{
    kvi_memtable_unref(r->memtable);
    r->memtable = NULL;
    return kvi_lsm_memtable_new(r->lsm, capacity, &r->memtable);
}

/** Creates a memtable with space for need bytes, in a read-only session. */
static int make_space_reading(kvi_lsm_replay *r, size_t need)
{
    const kvi_lsm *l = r->lsm;
    size_t capacity = kvi_max_size(l->shape.memtable_bytes, need);

    if (r->last_seq == r->flushed) /* the first record is too large for the first memtable */
        return replace_empty(r, capacity);
    /* One slot of KVI_LSM_FULL_MAX is kept for the current memtable. */
    if (r->full_count + 1 < KVI_LSM_FULL_MAX)
        return set_aside(r, capacity);
    return kvi_error_set(KV_ENOMEM, "the log needs too many memtables; raise kv_options.memory");
}

/** Creates a memtable with space for need bytes. */
static int make_space(kvi_lsm_replay *r, size_t need)
{
    size_t capacity = kvi_max_size(r->lsm->shape.memtable_bytes, need);
    int result;

    if (r->lsm->read_only)
        return make_space_reading(r, need);
    result = r->full_count == KVI_LSM_IMM_MAX ? spill(r) : KV_OK;
    while (result == KV_OK) {
        result = set_aside(r, capacity);
        if (result != KV_ENOMEM || r->full_count == 0)
            break;
        result = spill(r); /* frees memory */
    }
    return result;
}

/** Checks each op of a record, and computes the space that they need in the memtable. */
static int measure_ops(kvi_slice payload, uint32_t count, size_t *need)
{
    kvi_lsm_op_reader ops;
    kvi_slice key, value;
    uint64_t tag;
    int result = kvi_lsm_op_reader_init(&ops, payload, count);

    *need = 0;
    while (result == KV_OK) {
        result = kvi_lsm_op_reader_next(&ops, &tag, &key, &value);
        if (result == KV_OK)
            *need += kvi_memtable_need(key.len, value.len);
    }
    return result == KV_ENOTFOUND ? KV_OK : result;
}

static int take_range(kvi_range_tombstone_edit *ranges, uint64_t tag, kvi_slice from, kvi_slice to)
{
    kvi_range_tombstone *t;
    int result = kvi_range_tombstone_new(ranges->added.mem, from, to, kvi_tag_seq(tag), &t);

    return result < 0 ? result : kvi_range_tombstone_edit_add(ranges, t);
}

/** Adds deleted ranges to ranges, and all other ops to the memtable. Skips ops that are already in
 *  tables. */
static int insert_ops(kvi_lsm_replay *r, kvi_slice payload, uint32_t count,
                      kvi_range_tombstone_edit *ranges)
{
    kvi_lsm_op_reader ops;
    kvi_slice key, value;
    uint64_t tag;
    int result = kvi_lsm_op_reader_init(&ops, payload, count);

    while (result == KV_OK) {
        int64_t expires_ms = 0;

        result = kvi_lsm_op_reader_next(&ops, &tag, &key, &value);
        if (result != KV_OK)
            break;
        if (kvi_tag_seq(tag) <= r->last_seq)
            continue;
        if (kvi_tag_kind(tag) == KVI_KIND_DELETE_RANGE) {
            result = take_range(ranges, tag, key, value);
            continue;
        }
        if (kvi_tag_kind(tag) == KVI_KIND_PUT_EXPIRING) {
            expires_ms = (int64_t)kvi_get_u64(value.data);
            if (atomic_load(&r->lsm->given_ms) == 0)
                kvi_store_time_recover_expiry(&r->lsm->time, expires_ms);
            value =
                kvi_slice_of(kvi_slice_bytes(value) + KVI_EXPIRES_LEN, value.len - KVI_EXPIRES_LEN);
        }
        kvi_lsm_salvage_note_key(r->lsm, key);
        kvi_memtable_batch_add(&r->batch, r->memtable,
                               &(kvi_memtable_addition){key, value, tag, expires_ms});
    }
    return result == KV_ENOTFOUND ? KV_OK : result;
}

static int insert_record(kvi_lsm_replay *r, const kvi_journal_record *record)
{
    kvi_range_tombstone_edit ranges;
    int result;

    kvi_range_tombstone_edit_init(&ranges, r->lsm->mem);
    result = insert_ops(r, record->payload, record->count, &ranges);
    if (result == KV_OK)
        result = kvi_lsm_ranges_insert(r->lsm, r->memtable, &ranges);
    kvi_range_tombstone_edit_deinit(&ranges);
    return result;
}

/** Replays one record. If sequence numbers are missing before it, sets *end instead. */
static int replay_record(kvi_lsm_replay *r, const kvi_journal_record *record, bool *end)
{
    kvi_lsm_op_reader ops;
    uint64_t first, last;
    size_t need;
    int result = kvi_lsm_op_reader_init(&ops, record->payload, record->count);

    if (result < 0)
        return result;
    first = ops.seq;
    last = first + record->count - 1;
    *end = first > r->last_seq + 1;
    if (*end || last <= r->last_seq)
        return KV_OK;
    /* If the manifest is lost, the replay begins after the newest entry in any table. That point
     * may be inside a batch, if the batch's last ops were range tombstones or have been compacted
     * away. */
    if (first <= r->last_seq && !r->lsm->salvage.mixed)
        return kvi_error_set(
            KV_ECORRUPT,
            "a log record with sequence numbers %llu to %llu follows sequence number %llu",
            (unsigned long long)first, (unsigned long long)last, (unsigned long long)r->last_seq);
    result = measure_ops(record->payload, record->count, &need);
    if (result != KV_OK)
        return result;
    r->need = r->lsm->read_only ? r->need + need : kvi_max_u64(r->need, need);
    if (!r->exceeds_budget && !kvi_memtable_claim(r->memtable, need)) {
        kvi_memtable_batch_end(&r->batch, r->memtable);
        result = make_space(r, need);
        if (result == KV_OK) {
            bool claimed = kvi_memtable_claim(r->memtable, need);

            KVI_ASSERT(claimed); /* the new memtable was created with enough space */
        }
        /* KV_ENOMEM is tolerated only if the memory budget is too small for r->need. Otherwise the
         * allocator has failed, and that stays an error. */
        r->exceeds_budget = result == KV_ENOMEM && r->need * NEED_FACTOR > r->lsm->budget->limit;
    }
    if (r->exceeds_budget)
        result = KV_OK;
    else if (result == KV_OK)
        result = insert_record(r, record);
    if (result == KV_OK)
        r->last_seq = last;
    return result;
}

/** Returns the usable size of a log. It excludes the bytes that were appended when the store was
 *  closed (kvi_journal_grow()), because those bytes were not synced. */
static uint64_t usable_size(const kvi_journal_reader *reader)
{
    return reader->noted_size > 0 ? reader->noted_size
                                  : reader->file_size - reader->file_size % KVI_JOURNAL_HEADER_LEN;
}

/** Keeps a replayed log as a segment, which takes no records yet. On success the segment owns its
 *  file. `records` says whether the log has any records. */
static int keep_segment(kvi_lsm_replay *r, const kvi_journal_reader *reader, bool records)
{
    kvi_lsm_segment *s = kvi_mem_zalloc(r->lsm->mem, 1, sizeof *s);

    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a log segment");
    kvi_journal_adopt(&s->journal, reader->file, reader, r->lsm->salt);
    s->capacity = s->used = s->published = reader->at;
    s->file_bytes = usable_size(reader);
    s->synced = kvi_max_u64(reader->synced, KVI_JOURNAL_HEADER_LEN);
    s->last_seq = records ? r->last_seq : 0;
    kvi_lsm_disk_space_add(r->lsm, s->file_bytes);
    kvi_list_push_back(&r->segments, &s->link);
    return KV_OK;
}

/** Opens a reader for a log. A salvage reads the records even if the header is damaged. */
static int open_reader(kvi_lsm_replay *r, kvi_os_file *file, const char *name, uint64_t number,
                       kvi_journal_reader *out)
{
    kvi_lsm *l = r->lsm;
    int result = kvi_journal_reader_open(out, l->mem, file, name, KVI_JOURNAL_LOG, l->store.id,
                                         number, l->store.crypt);

    if (result != KV_ECORRUPT)
        return result;
    result = kvi_lsm_salvage_accept_loss(l, name, result);
    return result < 0 ? result
                      : kvi_journal_reader_open_headless(out, l->mem, file, name, KVI_JOURNAL_LOG,
                                                         l->store.id, number, l->store.crypt);
}

/** Fails if the manifest or a log links to a log that is missing, unless records in a later log
 *  show that nothing is lost. During a salvage, records the loss instead of failing. */
static int check_missing(kvi_lsm_replay *r)
{
    uint64_t missing = r->missing;

    r->missing = 0;
    if (missing <= r->last_with_records || missing == r->files->ambiguous)
        return KV_OK;
    return kvi_lsm_salvage_accept_loss(
        r->lsm, NULL,
        kvi_error_set(KV_ECORRUPT, "log %06llu.log is missing", (unsigned long long)missing));
}

/** Handles a log record that follows a gap in the sequence numbers. A salvage records the loss and
 *  replays the record. Any other open fails. */
static int replay_after_gap(kvi_lsm_replay *r, const kvi_journal_record *record, const char *name,
                            bool *end)
{
    kvi_lsm_changes *changes = &r->lsm->changes;
    /* If there is no earlier log, or it was closed cleanly, damage cannot explain a gap. The gap in
     * the sequence numbers then means that the directory mixes files from different times. */
    bool is_mixed = record->offset == KVI_JOURNAL_HEADER_LEN && !r->last_log_continued;
    uint64_t first = kvi_get_u64(record->payload.data);
    char after[sizeof " after " + sizeof(kvi_file_name)] = "";
    int result;

    if (record->offset == KVI_JOURNAL_HEADER_LEN && r->last_log > 0)
        (void)snprintf(after, sizeof after, " after %06llu.log", (unsigned long long)r->last_log);
    result = kvi_error_set(KV_ECORRUPT,
                           "%s: the record at offset %llu has sequence number %llu, but those from "
                           "%llu on are missing%s%s",
                           name, (unsigned long long)record->offset, (unsigned long long)first,
                           (unsigned long long)r->last_seq + 1, after,
                           changes->copied && !is_mixed ? "; " KVI_LSM_RESTORE_REMEDY : "");
    changes->mixed = is_mixed;
    result = kvi_lsm_salvage_accept_loss(r->lsm, NULL, result);
    if (result < 0)
        return result;
    r->last_seq = first - 1;
    return replay_record(r, record, end);
}

static int open_log(kvi_lsm_replay *r, uint64_t number, kvi_journal_reader *out)
{
    kvi_lsm *l = r->lsm;
    kvi_os_file *file;
    kvi_file_name name;
    int result;

    kvi_file_name_log(name, number);
    result = l->dir->ops->open(l->dir, name, l->read_only ? KVI_OS_READ : KVI_OS_WRITE, &file);
    if (result < 0)
        return result;
    result = open_reader(r, file, name, number, out);
    if (result < 0)
        (void)file->ops->close(file);
    return result;
}

/** Sets *synced if the log with this number, or a later log, proves that the earlier logs were
 *  synced. */
static int follows_synced(kvi_lsm_replay *r, uint64_t number, bool *synced)
{
    const kvi_dir_entry *end = r->files->files + r->files->count;
    int result = KV_OK;

    for (const kvi_dir_entry *f = r->files->files; result == KV_OK && !*synced && f < end; f++) {
        kvi_journal_reader reader;

        if (f->kind != KVI_FILE_NAME_IS_LOG || f->number < number)
            continue;
        result = open_log(r, f->number, &reader);
        if (result < 0)
            break;
        result = kvi_journal_reader_follows_synced(&reader, synced);
        (void)reader.file->ops->close(reader.file); /* read-only, so an error loses nothing */
        kvi_journal_reader_close(&reader);
    }
    return result;
}

/** Replays the next record of a log. `records` says whether the log had earlier records. Sets *end
 *  if a gap in the sequence numbers ends the replay. */
static int replay_next(kvi_lsm_replay *r, kvi_journal_reader *reader, bool records, bool *end)
{
    kvi_lsm *l = r->lsm;
    kvi_journal_record record;
    int result = kvi_journal_reader_next(reader, &record);

    if (result == KV_ECORRUPT) {
        result = kvi_lsm_salvage_accept_loss(l, reader->name, result);
        return result < 0 ? result : kvi_journal_reader_skip_damage(reader);
    }
    if (result == KV_OK)
        result = replay_record(r, &record, end);
    if (result == KV_OK && *end)
        result = check_missing(r);
    if (result == KV_OK && *end) {
        /* A gap in the sequence numbers is harmless only before a log's first record, where a crash
         * may have torn the unsynced tail of an earlier log. */
        bool is_loss = records || r->last_log == 0 || l->salvage.begun ||
                       r->files->ambiguous > r->last_with_records;

        result = follows_synced(r, reader->file_no, &is_loss);
        if (result == KV_OK && is_loss)
            result = replay_after_gap(r, &record, reader->name, end);
    }
    return kvi_lsm_salvage_accept_loss(l, reader->name, result);
}

/** Replays one log. Sets *end if later logs are not needed. */
static int replay_log(kvi_lsm_replay *r, uint64_t number, bool *end)
{
    kvi_lsm *l = r->lsm;
    kvi_journal_reader reader;
    bool records = false, named, used, kept;
    int result = open_log(r, number, &reader);

    if (result < 0)
        return result;
    named = number == r->named && reader.begun;
    if (r->named > 0 && number >= r->named && !named)
        r->missing = r->named;
    result = kvi_journal_reader_skip_flushed(&reader, r->last_seq);
    while (result == KV_OK && !*end) {
        result = replay_next(r, &reader, records, end);
        records |= result == KV_OK;
    }
    if (result == KV_ENOTFOUND)
        result = KV_OK;
    used = reader.at > KVI_JOURNAL_HEADER_LEN || reader.finished || named;
    /* r->named is the log that is expected next. Each log names its successor. Ignore that link in
     * a log numbered below r->named, because an earlier recovery may have emptied this log and
     * deleted its successor. */
    if (number >= r->named)
        r->named = used ? kvi_journal_reader_next_log(&reader) : 0;
    if (!*end && used)
        r->last_used = number;
    r->last_log = number;
    r->last_log_continued =
        !reader.finished || reader.at != reader.synced ||
        reader.at + KVI_JOURNAL_MARK_LEN + KVI_JOURNAL_END_LEN > usable_size(&reader);
    if (records && !*end)
        r->last_with_records = number;
    /* An empty log is kept only if it was closed cleanly or another file links to it. Otherwise its
     * directory entry may not be on disk, so it is dropped. */
    kept = result == KV_OK && !*end && (records || reader.finished || named) && !l->read_only;
    if (kept)
        result = keep_segment(r, &reader, records);
    if (!kept || result < 0)
        (void)reader.file->ops->close(reader.file);
    kvi_journal_reader_close(&reader);
    return result;
}

/** Arranges an early flush of a memtable that took long to replay. Otherwise each session would
 *  replay it again, until there are enough writes to fill it. */
static int flush_soon(kvi_lsm_replay *r)
{
    size_t usual = r->lsm->shape.memtable_bytes;
    size_t long_bytes = kvi_max_size(compaction_is_behind(r) ? usual / 4 : 0, FIRST_BYTES);
    int result = KV_OK;

    if (kvi_memtable_claimed(r->memtable) > long_bytes && r->full_count < KVI_LSM_IMM_MAX)
        result = set_aside(r, usual);
    return result == KV_ENOMEM ? KV_OK : result;
}

/** Adds a memtable for the records that a read-only session writes in memory. If the replayed log
 *  fills the memory budget, these records use the rest of the current memtable instead. */
static int add_own_memtable(kvi_lsm_replay *r)
{
    int result = set_aside(r, OWN_BYTES);

    return result == KV_ENOMEM ? KV_OK : result;
}

static int budget_error(const kvi_lsm_replay *r)
{
    return kvi_error_set(KV_ENOMEM,
                         "the writes in the log exceed the memory budget of %zu bytes%s raise "
                         "kv_options.memory to %llu MiB",
                         r->lsm->budget->limit,
                         r->lsm->read_only ? ", and a store that is open read-only cannot flush "
                                             "them; open it for writing, or"
                                           : ";",
                         (unsigned long long)(r->need * NEED_FACTOR >> MIB_SHIFT) + 1);
}

int kvi_lsm_replay_run(kvi_lsm_replay *r)
{
    unsigned logs = 0;
    bool end = false;
    int result = KV_OK;

    for (size_t i = 0; result == KV_OK && !end && i < r->files->count; i++) {
        const kvi_dir_entry *f = &r->files->files[i];

        if (f->kind != KVI_FILE_NAME_IS_LOG || f->number < r->min_log)
            continue;
        if (++logs > KVI_LSM_LOGS_MAX)
            return kvi_error_set(KV_ECORRUPT, "the directory contains more than %u logs",
                                 KVI_LSM_LOGS_MAX);
        result = replay_log(r, f->number, &end);
    }
    kvi_memtable_batch_end(&r->batch, r->memtable);
    if (!end && r->named > 0)
        r->missing = r->named;
    if (result == KV_OK)
        result = check_missing(r);
    if (result == KV_OK && r->exceeds_budget)
        return budget_error(r);
    if (result == KV_OK)
        result = r->lsm->read_only ? add_own_memtable(r) : flush_soon(r);
    return result;
}

int kvi_lsm_replay_flush(kvi_lsm_replay *r)
{
    int result = make_space(r, 0);

    while (result == KV_OK && r->full_count > 0)
        result = spill(r);
    if (result < 0)
        return result;
    r->flushed = r->last_seq; /* also covers the sequences of records that a salvage has lost */
    free_segments(r);
    return KV_OK;
}
