/*
 * Recovery; see recover.h.
 *
 * After a clean close nothing is written or synced. Otherwise the order on disk is: sync the files
 * that other programs have changed -> rewrite and sync log segments, adding a session mark to those
 * whose end may be torn -> do the same with the manifest, or write a new one that includes the
 * tables written by the replay -> empty the unused logs -> delete orphans. A crash between any two
 * steps leaves a directory from which the same state is recovered. A read-only session does none of
 * this: the replayed writes stay in memory.
 *
 * An upgrade to table format 2 is a new manifest, so it is atomic. Tables get that format only once
 * the manifest is in force. After a crash before that, earlier releases can read all files.
 */
#include "engine/lsm/recovery/recover.h"
#include "engine/lsm/charge.h"

#include "engine/lsm/recovery/changed_files.h"
#include "engine/lsm/recovery/key_change.h"
#include "engine/lsm/recovery/newer_files.h"
#include "engine/lsm/recovery/own_files.h"
#include "engine/lsm/recovery/replay.h"
#include "engine/lsm/space/ballast.h"
#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest.h"
#include "system/base/sort.h"

/** Continues a log segment that was not closed cleanly. Writes a session mark first, which
 *  invalidates anything that a crash may have left after the last valid record. A segment without
 *  space for the mark is left unchanged. */
static int continue_segment(kvi_lsm_segment *s)
{
    uint64_t segment_bytes = kvi_lsm_segment_bytes(s);

    if (kvi_journal_is_finished(&s->journal, s->used) ||
        segment_bytes - s->used < KVI_JOURNAL_MARK_LEN)
        return KV_OK;
    s->capacity = segment_bytes;
    return kvi_journal_resume(&s->journal, &s->used);
}

/** Makes the header of a segment name next_log as its successor. If the header named another log
 *  before, syncs the change, because that other log will be deleted. */
static int link_segment(kvi_lsm_segment *s, uint64_t next_log)
{
    uint64_t before = s->journal.next_log;
    int r = before == next_log ? KV_OK : kvi_journal_link(&s->journal, next_log);

    if (before == 0 || before == next_log)
        return r == KV_ENOSPC ? KV_OK : r;
    return r < 0 ? r : kvi_journal_sync(&s->journal);
}

/** Makes the replayed log durable, so that what readers see now also exists after the next crash.
 *  The segment with the last record, and each later segment, may have a torn tail. */
static int settle_segments(const kvi_lsm *l, kvi_lsm_replay *replay)
{
    KVI_LIST_EACH(n, &replay->segments) {
        kvi_lsm_segment *s = KVI_CONTAINER_OF(n, kvi_lsm_segment, link);
        const kvi_lsm_segment *next =
            n->next == &replay->segments ? NULL : KVI_CONTAINER_OF(n->next, kvi_lsm_segment, link);
        bool continues = l->log && s->journal.file_no >= replay->last_with_records;
        int r = continues ? continue_segment(s) : KV_OK;

        if (r == KV_OK)
            r = link_segment(s, next ? next->journal.file_no : 0);
        if (r == KV_OK && s->journal.watermark < s->used)
            r = kvi_journal_rewrite_tail(&s->journal, l->mem, s->used);
        else if (r == KV_OK && l->changes.journal && !l->changes.copied)
            /* Another program may have restored the log file without syncing it. */
            r = kvi_journal_sync(&s->journal);
        if (r < 0)
            return r;
        s->synced = s->published = s->used;
    }
    return KV_OK;
}

/* Makes sure that a log is empty on disk. Syncs the whole file, because the file may be an unsynced
 * copy. A power loss could leave such a copy without its header, and it would then look like a
 * destroyed log. A log up to `last_used` is not overwritten: it has no record, but it may begin
 * with a session mark that its watermark covers, and the loss of that mark would be corruption. */
static int empty_log(const kvi_lsm *l, const kvi_dir_entry *f, uint64_t last_used)
{
    static const uint8_t no_record[KVI_JOURNAL_RECORD_HEADER];
    kvi_os_file *file;
    kvi_file_name name;
    int r;

    kvi_dir_entry_name(f, name);
    r = l->dir->ops->open(l->dir, name, KVI_OS_WRITE, &file);
    if (r < 0)
        return r;
    if (f->number > last_used)
        r = file->ops->write(file, KVI_JOURNAL_HEADER_LEN, no_record, sizeof no_record);
    if (r == KV_OK)
        r = file->ops->sync(file);
    (void)file->ops->close(file); /* already synced, so an error loses nothing */
    return r;
}

/** Empties the logs that the store does not keep, before new records reuse their sequence numbers.
 *  These are the logs after a gap, and those that look empty, perhaps only in the page cache.
 *  Deleting these logs is not enough: if the directory is not synced afterwards, a later session no
 *  longer sees the logs, and cannot tell that their deletion still needs a sync. */
static int empty_unused_logs(const kvi_lsm *l, const kvi_lsm_replay *replay)
{
    kvi_list *kept = replay->segments.next; /* ordered by number, like the files */
    int r = KV_OK;

    for (size_t i = 0; r == KV_OK && i < replay->files->count; i++) {
        const kvi_dir_entry *f = &replay->files->files[i];

        if (f->kind != KVI_FILE_NAME_IS_LOG || f->number < replay->min_log)
            continue;
        if (kept != &replay->segments &&
            KVI_CONTAINER_OF(kept, kvi_lsm_segment, link)->journal.file_no == f->number)
            kept = kept->next;
        else
            r = empty_log(l, f, replay->last_used);
    }
    return r;
}

/** Writes the state to a new manifest that includes the tables written by the replay. */
static int roll(kvi_lsm *l, const kvi_lsm_replay *replay)
{
    kvi_manifest_state state = {
        .store = l->store, .flushed_seq = replay->flushed, .version = replay->version};
    uint64_t no = kvi_lsm_new_file_no(l, kvi_file_name_manifest);
    int r;

    state.next_file = atomic_load(&l->next_file);
    state.time = kvi_store_time_note(&l->time);
    state.has_log = !kvi_list_empty(&replay->segments);
    state.min_log = state.has_log
                        ? KVI_LIST_FIRST(&replay->segments, kvi_lsm_segment, link)->journal.file_no
                        : no;
    r = kvi_manifest_roll(&l->manifest, &state, no);
    if (r < 0 && l->manifest.broken == KV_OK)
        return r;
    /* The new manifest is in force, or may be: keep the tables written by the replay. */
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < replay->version->level[level].count; i++)
            atomic_store(&replay->version->level[level].files[i]->doomed, false);
    return r;
}

/** Completes a salvage. Afterwards nothing refers to a damaged or missing file. */
static int make_salvage_durable(kvi_lsm *l, kvi_lsm_replay *replay)
{
    int r = kvi_lsm_replay_flush(replay);

    if (r == KV_OK && l->salvage.mixed)
        r = kvi_lsm_salvage_merge(l, &replay->version);
    else if (r == KV_OK && l->salvage.incomplete)
        r = kvi_lsm_salvage_rewrite(l, &replay->version);
    if (r == KV_OK)
        r = kvi_lsm_salvage_mark_as_copy(l);
    return r < 0 ? r : roll(l, replay);
}

static bool upgrades_tables(const kvi_lsm *l)
{
    return l->store.columns && !l->sst.columns;
}

static int make_durable(kvi_lsm *l, kvi_lsm_replay *replay)
{
    int r;

    if (l->salvage.begun)
        return make_salvage_durable(l, replay);
    if (kvi_lsm_key_change_is_begun(l) || l->changes.shared) {
        r = kvi_lsm_replay_flush(replay);
        return r < 0 ? r : roll(l, replay);
    }
    r = settle_segments(l, replay);
    if (r == KV_OK)
        r = replay->flushed > replay->settled || upgrades_tables(l)
                ? roll(l, replay)
                : kvi_manifest_resume(&l->manifest, &l->store);
    return r == KV_OK ? empty_unused_logs(l, replay) : r;
}

/** Initializes the engine's state from the result of the log replay. */
static int adopt(kvi_lsm *l, kvi_lsm_replay *replay)
{
    kvi_lsm_view *view = kvi_lsm_view_new(l->mem);

    if (!view)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to open the store");
    kvi_lsm_view_fill(view, replay->memtable, replay->full, replay->full_count, replay->version);
    kvi_lsm_charge_version(&l->tables, NULL, replay->version);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < replay->version->level[level].count; i++)
            kvi_lsm_tables_set_level(&l->tables, replay->version->level[level].files[i], level);
    atomic_store(&l->view, view);
    l->active = replay->memtable;
    if (!l->read_only) { /* in a read-only store, no task flushes the full memtables */
        l->imm_count = replay->full_count;
        memcpy(l->imm_last_seq, replay->full_last_seq, sizeof l->imm_last_seq);
    }
    l->disk_space.freeing = kvi_memtable_claimed(l->active) > 0; /* the memtable may have deletes */
    l->next_seq = replay->last_seq + 1;
    l->renewal.counted = replay->settled - replay->last_seq;
    atomic_store(&l->published, replay->last_seq);
    atomic_store(&l->synced_seq, replay->last_seq);
    atomic_store(&l->flushed_seq, replay->flushed);
    atomic_store(&l->level0_count, replay->version->level[0].count);
    kvi_lsm_read_cost_count_runs(l, replay->version);
    if (replay->version->ranges)
        atomic_store(&l->ranged, true);
    kvi_lsm_waiters_take(&replay->segments, &l->segments);
    if (l->imm_count > 0 && kvi_memtable_claimed(l->active) == 0)
        /* Everything that was replayed is in immutable memtables. */
        l->imm_log_end[0] = kvi_lsm_log_end(l);
    return KV_OK;
}

/* --- orphans ------------------------------------------------------------------------------ */

/** Collects all numbered files that the store refers to, sorted like a directory listing (by kind,
 *  then by number). */
static int refer(const kvi_lsm *l, kvi_buf *files)
{
    const kvi_version *v = atomic_load(&l->view)->version;
    kvi_dir_entry f = {l->manifest.journal.file_no, KVI_FILE_NAME_IS_MANIFEST};
    int r = kvi_buf_append(files, &f, sizeof f);

    f.kind = KVI_FILE_NAME_IS_TABLE;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; r == KV_OK && i < v->level[level].count; i++) {
            f.number = v->level[level].files[i]->number;
            r = kvi_buf_append(files, &f, sizeof f);
        }
    f.kind = KVI_FILE_NAME_IS_LOG;
    KVI_LIST_EACH(n, &l->segments) {
        f.number = KVI_CONTAINER_OF(n, kvi_lsm_segment, link)->journal.file_no;
        if (r == KV_OK)
            r = kvi_buf_append(files, &f, sizeof f);
    }
    if (r == KV_OK)
        kvi_sort(files->data, files->len / sizeof f, sizeof f, kvi_dir_entry_cmp);
    return r;
}

static bool is_orphan(const kvi_dir_entry *f, const kvi_buf *referred)
{
    const kvi_dir_entry *all = (const void *)referred->data;

    if (f->kind == KVI_FILE_NAME_IS_TMP || f->kind == KVI_FILE_NAME_IS_NEW)
        return true;
    return f->number > 0 && !kvi_dir_entries_have(all, referred->len / sizeof *all, f);
}

/** Returns whether the unreferenced f is a lost table that was put back after a quarantine or a
 *  salvage, and so must not be deleted. Renames such a table over its NAME.damaged file. But if too
 *  little is left of NAME.damaged to prove that it belongs to the store, both files stay as they
 *  are. */
static bool keep_missed_table(kvi_lsm *l, const kvi_dir_listing *files, const kvi_dir_entry *f,
                              const char *name)
{
    const kvi_dir_entry earlier = {f->number, KVI_FILE_NAME_IS_KEPT};
    bool missed = kvi_lsm_table_is_missed(l, atomic_load(&l->view)->version, f), renamed;
    kvi_file_name kept;

    if (!missed && !kvi_lsm_salvage_came_back(l, f))
        return false;
    kvi_file_name_kept(kept, f->number);
    renamed = (missed || kvi_dir_entries_have(files->files, files->count, &earlier)) &&
              l->dir->ops->rename(l->dir, name, kept) == KV_OK;
    kvi_os_log(&l->env, KV_LOG_WARN, "table-came-back",
               kvi_log_text("file", renamed ? kept : name));
    return true;
}

/** Deletes files that nothing refers to. The next open tries again to delete those that remain. */
static void delete_orphans(kvi_lsm *l, const kvi_dir_listing *files)
{
    kvi_buf referred;
    int r;

    kvi_buf_init(&referred, l->mem);
    r = refer(l, &referred);
    for (size_t i = 0; r == KV_OK && i < files->count; i++) {
        kvi_file_name name;
        int gone;

        kvi_dir_entry_name(&files->files[i], name);
        if (files->files[i].kind == KVI_FILE_NAME_IS_KEPT) {
            kvi_lsm_damage_count_kept_file(l, name);
            continue;
        }
        if (!is_orphan(&files->files[i], &referred) || kvi_lsm_salvage_keep_file(l, name))
            continue;
        if (keep_missed_table(l, files, &files->files[i], name))
            continue;
        gone = kvi_lsm_key_change_unlink(l, &files->files[i], name);
        if (gone < 0 && gone != KV_ENOENT) /* recovery has deleted some of the files already */
            kvi_os_log(&l->env, KV_LOG_WARN, "orphan-not-deleted", kvi_log_text("file", name),
                       kvi_log_text("error", kvi_error_detail()));
    }
    kvi_buf_deinit(&referred);
}

/* --- the whole recovery ------------------------------------------------------------------- */

static int check_layout(const kvi_lsm *l, uint8_t wanted)
{
    const kvi_manifest_store *store = &l->store;

    if (store->layout != KV_ORDERED && store->layout != KV_PLACED)
        return kvi_error_set(
            KV_ELAYOUT,
            "the store has layout %u, which this libkv does not support: use a newer version",
            store->layout);
    if (store->layout == KV_PLACED && !l->placed)
        return kvi_error_set(KV_ENOTSUP, "cannot open a cluster node: " KVI_ERROR_NO_CLUSTER);
    if (wanted != KV_LAYOUT_DEFAULT && wanted != store->layout)
        return kvi_error_set(KV_ELAYOUT,
                             "the store was created as %s, and its layout cannot be changed: copy "
                             "its data to a new store with kv_dump() and kv_load()",
                             store->layout == KV_ORDERED ? "KV_ORDERED" : "KV_PLACED");
    return KV_OK;
}

/** Applies kvi_lsm_options.table_format to the next manifest. */
static int choose_table_format(kvi_lsm *l, uint8_t wanted)
{
    if (wanted == 1 && l->store.columns)
        return kvi_error_set(KV_EFORMAT,
                             "the store has table format 2, so it cannot be opened with "
                             "KV_TABLE_FORMAT_1: copy its data to a new store with kv_dump() and "
                             "kv_load()");
    l->store.columns = l->store.columns || (wanted == KVI_SST_FORMAT && !l->read_only);
    return KV_OK;
}

/** Returns whether no session has written to the store since it was closed. */
static bool is_as_closed(const kvi_manifest_state *state, const kvi_lsm_replay *replay)
{
    return state->finished && state->closed.last_seq > 0 &&
           replay->last_log == state->closed.newest_log && !replay->last_log_continued;
}

bool kvi_lsm_has_crashed(const kvi_lsm *l)
{
    return l->crashed;
}

/** A file that is named like a log but has no valid header may be a destroyed log (own_files.h, 3).
 *  If the directory has such a file, this checks that no write is missing. */
static int check_ambiguous(kvi_lsm *l, const kvi_manifest_state *state,
                           const kvi_lsm_replay *replay)
{
    if (replay->files->ambiguous <= replay->last_with_records || is_as_closed(state, replay))
        return KV_OK;
    return kvi_lsm_salvage_accept_loss(
        l, NULL,
        kvi_error_set(KV_ECORRUPT,
                      "%06llu.log: the log is truncated or overwritten, unless another program has "
                      "made this file: then move it away",
                      (unsigned long long)replay->files->ambiguous));
}

/** Checks that the write-ahead logs contain all writes that the store had when it was closed. */
static int check_last_seq(kvi_lsm *l, const kvi_manifest_state *state, const kvi_lsm_replay *replay)
{
    if (replay->last_seq >= state->closed.last_seq)
        return KV_OK;
    return kvi_lsm_salvage_accept_loss(
        l, NULL,
        kvi_error_set(KV_ECORRUPT,
                      "the logs end at sequence number %llu, but the store was closed at %llu: "
                      "%06llu.log may be an older copy",
                      (unsigned long long)replay->last_seq,
                      (unsigned long long)state->closed.last_seq,
                      (unsigned long long)kvi_max_u64(replay->last_used, state->min_log)));
}

static int recover_from(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
{
    kvi_lsm_replay replay;
    int r = kvi_lsm_replay_init(&replay, l, files, state);

    if (r == KV_OK)
        r = kvi_lsm_replay_run(&replay);
    if (r == KV_OK) {
        l->crashed = replay.last_seq > 0 && !is_as_closed(state, &replay);
        r = check_ambiguous(l, state, &replay);
    }
    if (r == KV_OK)
        r = check_last_seq(l, state, &replay);
    if (r == KV_OK)
        r = kvi_lsm_check_other_data(l, state, files, replay.last_seq);
    if (r == KV_OK && l->salvage.begun)
        r = kvi_lsm_salvage_keep_newer(l, files, state);
    if (r == KV_OK && l->salvage.guessed)
        r = check_layout(l, l->salvage.layout);
    if (r == KV_OK && !l->read_only)
        r = kvi_lsm_changes_sync(l, state, files);
    if (r == KV_OK && !l->read_only)
        r = make_durable(l, &replay);
    if (r == KV_OK && upgrades_tables(l)) {
        l->sst.columns = true;
        kvi_os_log(&l->env, KV_LOG_INFO, "table-format-upgraded",
                   kvi_log_number("format", KVI_SST_FORMAT));
    }
    if (r == KV_OK)
        r = adopt(l, &replay);
    kvi_lsm_replay_deinit(&replay);
    return r;
}

/** Checks that the log files named in the manifest at the last close still exist. A manifest from
 *  before release 0.6.0 names no other logs. The newest log that such a manifest records may since
 *  have been deleted in favour of an earlier one, so any needed log is accepted in its place. */
static int check_last_log(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
{
    kvi_dir_entry log = {state->closed.newest_log, KVI_FILE_NAME_IS_LOG};

    for (size_t i = 0; i < files->count; i++)
        if (files->files[i].kind == KVI_FILE_NAME_IS_LOG &&
            files->files[i].number >= state->min_log)
            log.number = 0;
    if (state->closed.last_log > 0)
        log.number = state->closed.last_log;
    if (log.number == 0 || kvi_dir_entries_have(files->files, files->count, &log))
        return KV_OK;
    return kvi_lsm_salvage_accept_loss(
        l, NULL,
        kvi_error_set(KV_ECORRUPT, "log %06llu.log, with the newest writes, is missing",
                      (unsigned long long)log.number));
}

static int recover_state(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
{
    const kvi_dir_entry first_log = {state->min_log, KVI_FILE_NAME_IS_LOG};
    /* A file's number selects the secret that encrypts it, and new files must use the newest
     * secret. The highest existing number may be below that secret's range, because a salvage may
     * have found a keyring, but no file encrypted with that secret. */
    uint64_t used = kvi_max_u64(files->highest, kvi_crypt_secret_from(l->store.crypt));
    int r = l->salvage.guessed ? KV_OK : kvi_lsm_check_other_manifests(l, state, files);

    if (r == KV_OK)
        r = kvi_lsm_changes_find(l, state, files);
    if (r < 0)
        return r;
    atomic_store(&l->next_file,
                 kvi_max_u64(state->next_file, kvi_max_u64(used, files->ambiguous) + 1) +
                     (l->changes.directory ? KVI_LSM_LOG_DISTANCE_MAX / 2 : 0));
    l->first_file = atomic_load(&l->next_file);
    l->min_log = state->min_log;
    l->has_log = state->has_log &&
                 !(l->raced && !kvi_dir_entries_have(files->files, files->count, &first_log));
    r = check_last_log(l, state, files);
    if (r == KV_OK)
        r = kvi_lsm_key_change_begin(l, state->version);
    if (r == KV_OK)
        r = recover_from(l, state, files);
    if (r == KV_OK)
        kvi_lsm_conversion_start(l, atomic_load(&l->view)->version);
    if (r == KV_OK && !l->read_only) {
        delete_orphans(l, files);
        kvi_lsm_salvage_leave_stand_ins(l);
    }
    if (r == KV_OK)
        r = kvi_lsm_key_change_finish(l, files);
    if (r == KV_OK)
        kvi_lsm_salvage_report(l);
    return r;
}

/** Loads the manifest, and lists the store's files. During a salvage, an unreadable table must not
 *  be ignored, because the salvage may need it even if the manifest does not list it. */
static int load_manifest(kvi_lsm *l, kvi_dir_listing *files, kvi_manifest_state *state)
{
    kvi_lsm_known known = {.prover = {l->mem, l->dir, state->store.id},
                           .state = state,
                           .whole = !l->salvage.wanted,
                           .logged = l->log || l->read_only};
    int r;

    r = l->read_only ? KV_OK : kvi_os_rand_numbers(l->env.rand, &l->salt, 1);
    if (r < 0)
        return r;
    r = l->read_only
            ? kvi_manifest_load(l->mem, l->dir, l->store.crypt, kvi_lsm_file_obsolete, l, state)
            : kvi_manifest_open(&l->manifest, l->store.crypt, l->salt, kvi_lsm_file_obsolete, l,
                                state);
    if (r != KV_OK)
        return r;
    known.manifest_no = l->manifest.journal.file_no;
    r = kvi_lsm_own_files_read(files, &known);
    if (r == KV_OK)
        r = kvi_manifest_check_tables(files, state->version);
    if (r < 0) {
        kvi_version_unref(state->version);
        kvi_manifest_close(&l->manifest);
    }
    return r;
}

/** Loads the manifest, or the state that a salvage finds instead. */
static int load_state(kvi_lsm *l, kvi_dir_listing *files, kvi_manifest_state *state)
{
    int r = load_manifest(l, files, state);

    if (r == KV_ECORRUPT || r == KV_ENOENT)
        r = kvi_lsm_salvage_state(l, files, r, state);
    if (r < 0)
        return r;
    kvi_lsm_set_identity(l, &state->store);
    kvi_store_time_resume(&l->time, &state->time);
    if (l->salvage.wanted && !l->salvage.mixed)
        r = kvi_lsm_salvage_use_newer(l, files, state);
    if (r == KV_OK && l->salvage.wanted && !l->salvage.mixed)
        r = kvi_lsm_salvage_tables(l, files, &state->version);
    if (r < 0)
        kvi_version_unref(state->version);
    return r;
}

static int recover(kvi_lsm *l, const kvi_lsm_options *o, kvi_dir_listing *files)
{
    kvi_manifest_state state;
    int r = load_state(l, files, &state);

    if (r < 0)
        return r;
    r = l->salvage.guessed ? KV_OK : check_layout(l, o->layout);
    if (r == KV_OK)
        r = choose_table_format(l, o->table_format);
    if (r == KV_OK) {
        kvi_lsm_disk_space_add(l, kvi_version_bytes(state.version));
        r = recover_state(l, &state, files);
    }
    kvi_version_unref(state.version);
    return r;
}

int kvi_lsm_recover(kvi_lsm *l, const kvi_lsm_options *o)
{
    kvi_dir_listing files;
    int r;

    kvi_dir_listing_init(&files, l->mem);
    r = recover(l, o, &files);
    if (r == KV_ENOSPC && kvi_lsm_ballast_release_old(l, &files))
        r = KVI_AGAIN;
    kvi_dir_listing_free(&files);
    return r;
}
