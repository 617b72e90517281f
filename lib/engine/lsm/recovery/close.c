/*
 * Closes the engine: makes all writes durable, completes the work that must not be left to the next
 * session, and frees everything. On a full disk, all files that the next session does not need are
 * turned into reserved space (ballast.h).
 *
 * The contents of the manifest and of the log are also in memory. So if another program has taken
 * one of these files away, or the manifest was found damaged, the close writes these contents to
 * new files.
 *
 * Each later open would replay the writes that are only in the log, and a read-only open could
 * never flush them. So the close flushes these writes, unless they are few.
 */
#include "engine/lsm/background/background.h"
#include "engine/lsm/charge.h"
#include "engine/lsm/files/time_record.h"
#include "engine/lsm/iter/deleted_runs.h"
#include "engine/lsm/recovery/recover.h"
#include "engine/lsm/write/write_impl.h"
#include "engine/manifest/file_names.h"

/* When the store is closed, a memtable is flushed if it has more bytes than this. A smaller
 * memtable is not worth the syncs of a flush. */
#define REPLAY_MAX ((size_t)256 << 10)

static void deinit_state(kvi_lsm *l)
{
    kvi_os_mutex_deinit(&l->manifest_lock);
    kvi_os_mutex_deinit(&l->sync_lock);
    kvi_os_mutex_deinit(&l->log_sync_lock);
    kvi_os_mutex_deinit(&l->write_lock);
    kvi_os_mutex_deinit(&l->snapshot_lock);
    kvi_store_time_deinit(&l->time);
    kvi_lsm_damage_deinit(&l->damage);
    kvi_lsm_garbage_deinit(l);
}

static void free_segments(kvi_lsm *l, kvi_list *list, bool delete_files)
{
    while (!kvi_list_empty(list)) {
        kvi_lsm_segment *s = KVI_LIST_FIRST(list, kvi_lsm_segment, link);
        kvi_file_name name;

        kvi_list_remove(&s->link);
        kvi_file_name_log(name, s->journal.file_no);
        kvi_lsm_segment_free(l, s);
        if (delete_files)
            kvi_os_dir_unlink_quietly(l->dir, name); /* a leftover is deleted by the next open */
    }
}

void kvi_lsm_free(kvi_lsm *l)
{
    kvi_lsm_view *view = atomic_load(&l->view);

    kvi_lsm_compact_abandon(l);
    kvi_lsm_flush_abandon(l);
    kvi_lsm_doubt_deinit(&l->doubt);
    if (l->ready)
        kvi_list_push_back(&l->spare, &l->ready->link);
    free_segments(l, &l->segments, false);
    free_segments(l, &l->spare, true);
    if (view) {
        kvi_lsm_charge_version(&l->tables, view->version, NULL);
        kvi_lsm_view_unref(view);
    }
    while (l->epoch && kvi_epoch_poll(l->epoch))
        ;
    kvi_lsm_clean(l);
    if (l->tables.env)
        kvi_lsm_tables_deinit(&l->tables);
    kvi_budget_set_reclaim(l->budget, NULL, NULL);
    kvi_sst_cache_free(l->cache);
    kvi_epoch_free(l->epoch);
    kvi_sst_block_allocator_free(l->arena);
    kvi_sst_codec_free(l->codec);
    kvi_manifest_close(&l->manifest);
    kvi_lsm_preconditions_free(l);
    kvi_lsm_deleted_runs_free(l);
    kvi_mem_free(l->mem, l->log_buffer);
    kvi_budget_charge_lent(l->budget, KVI_BUDGET_WORK, l->log_buffer_len, 0);
    if (l->dir)
        (void)l->dir->ops->close(l->dir);
    kvi_crypt_free(l->store.crypt);
    deinit_state(l);
    kvi_lsm_salvage_deinit(l);
    kvi_mem_free_aligned(l->mem, l);
}

/** Flushes all immutable memtables. No task runs any more. */
static int flush_full(kvi_lsm *l)
{
    int r = KV_OK;

    while (r == KV_OK && l->imm_count > 0)
        r = kvi_lsm_flush_oldest(l);
    return r;
}

/** Flushes all memtables. All background tasks must have stopped. */
static int flush_all(kvi_lsm *l)
{
    int r;

    kvi_lsm_compact_abandon(l); /* the flushes may need the compaction's memory and disk space */
    /* Flush the full memtables first, so that the active one can become immutable. */
    r = flush_full(l);
    if (r < 0)
        return r;
    kvi_os_mutex_lock(&l->write_lock);
    if (atomic_load(&l->flushed_seq) < atomic_load(&l->published))
        r = kvi_lsm_rotate_pressed(l, 0);
    kvi_os_mutex_unlock(&l->write_lock);
    return r < 0 ? r : flush_full(l);
}

static bool has_lost_manifest(kvi_lsm *l)
{
    kvi_manifest *m = &l->manifest;
    kvi_os_entry current;
    kvi_file_name name;

    kvi_file_name_manifest(name, m->journal.file_no);
    return m->damaged || kvi_journal_is_lost(&m->journal, l->dir, name, m->end) ||
           (l->dir->ops->stat(l->dir, KVI_FILE_NAME_CURRENT, &current) == KV_OK &&
            current.size < KVI_CURRENT_LEN);
}

static bool has_lost_log(kvi_lsm *l)
{
    KVI_LIST_EACH(n, &l->segments) {
        const kvi_lsm_segment *s = KVI_CONTAINER_OF(n, kvi_lsm_segment, link);
        kvi_file_name name;

        kvi_file_name_log(name, s->journal.file_no);
        if (kvi_journal_is_lost(&s->journal, l->dir, name, s->file_bytes))
            return true;
    }
    return false;
}

/** Flushes everything and closes the store as if it had been opened without a write-ahead log, so
 *  that the manifest names no log. */
static int give_up_log(kvi_lsm *l)
{
    int r;

    l->log = false;
    r = flush_all(l);
    return r < 0 || kvi_list_empty(&l->segments) ? r : kvi_lsm_install_numbers(l);
}

/** Returns whether the next open would replay much of the log, and a flush can prevent that.
 *  Returns false if the write rate is limited, because a flush during the close cannot obey that
 *  limit. */
static bool leaves_long_replay(kvi_lsm *l)
{
    return l->room.followed && l->rate_limit.rate == 0 &&
           (l->imm_count > 0 || kvi_memtable_claimed(l->active) > REPLAY_MAX) &&
           !kvi_lsm_disk_space_is_low(l) && atomic_load(&l->level0_count) < l->shape.level0_stall;
}

/** Makes all writes durable by a sync of the log. Flushes all memtables instead if there is no log,
 *  or if a full disk has left the log's contents unknown. */
static int sync_writes(kvi_lsm *l)
{
    if (l->log) {
        bool synced = atomic_load(&l->synced_seq) == atomic_load(&l->published);
        int r = synced ? kvi_lsm_check_broken(l) : kvi_lsm_sync_published(l);

        if (r == KV_OK && (kvi_lsm_log_rest_for_close(l) || leaves_long_replay(l)))
            (void)!flush_all(l); /* if that fails, the log keeps the writes */
        if (r != KV_ENOSPC)
            return r;
    }
    return flush_all(l);
}

/** Makes all writes durable at the close, so that the next open finds them. */
static int settle(kvi_lsm *l)
{
    int r;

    if (l->ephemeral || l->read_only)
        return KV_OK;
    l->manifest.damaged = has_lost_manifest(l);
    if (has_lost_log(l))
        kvi_os_log(&l->env, KV_LOG_WARN, "log-taken-away",
                   kvi_log_text("step", "keep other programs away from the store's *.log files"));
    else if (!l->manifest.damaged)
        /* Closing leaves the unflushed writes in the log only if the manifest is intact, because
         * whatever has overwritten the manifest may have overwritten a log, too. */
        return sync_writes(l);
    r = l->manifest.damaged ? kvi_lsm_manifest_renew(l) : KV_OK;
    if (r == KV_OK)
        r = give_up_log(l);
    if (r < 0 && !kvi_list_empty(&l->segments) && !kvi_lsm_is_broken(l))
        /* Sync anyway, so that a salvage can use what is left of the log. */
        (void)!kvi_lsm_sync_published(l);
    return r;
}

/** Deletes the files that the next session does not need, so that the ballast (the filler files
 *  that hold reserved disk space) can take their space. */
static void delete_leftovers(kvi_lsm *l)
{
    kvi_lsm_compact_abandon(l);
    kvi_lsm_flush_abandon(l);
    kvi_lsm_clean(l);
    kvi_lsm_segment_spare_ready(l);
    (void)kvi_lsm_segments_trim(l, 0);
}

/** Writes a time stamp into the manifest after the last change of the directory, so that the next
 *  open sees that no other program has touched the store (changed_files.h). */
static void stamp_manifest(kvi_lsm *l)
{
    kvi_os_entry dir;

    if (l->changes.journal || (l->dir->ops->stat(l->dir, KVI_OS_NAME_SELF, &dir) == KV_OK &&
                               dir.changed_ns > l->manifest.stamp.changed_ns))
        kvi_manifest_put_stamp(&l->manifest);
}

static void grow_logs(const kvi_lsm *l)
{
    KVI_LIST_EACH(n, &l->segments) {
        const kvi_lsm_segment *s = KVI_CONTAINER_OF(n, kvi_lsm_segment, link);

        if (!s->in_doubt)
            kvi_journal_grow(&s->journal);
    }
}

int kvi_lsm_close(kvi_lsm *l)
{
    bool compacting, touched;
    int r;

    KVI_ASSERT(kvi_list_empty(&l->order) && kvi_list_empty(&l->snapshots));
    kvi_lsm_task_group_stop(&l->task_group);
    compacting = l->compaction != NULL;
    r = settle(l);
    if (r == KV_OK)
        kvi_lsm_compact_before_close(l, compacting);
    if (r == KV_OK && !l->read_only && kvi_lsm_check_broken(l) == KV_OK) {
        kvi_manifest_closed closed = {.last_log = kvi_lsm_segments_finish(l)};
        const kvi_lsm_segment *newest = kvi_lsm_segment_newest(l);

        if (!l->ephemeral)
            closed.last_seq = atomic_load(&l->published);
        if (l->log && newest)
            closed.newest_log = newest->journal.file_no;
        touched = !kvi_manifest_is_finished(&l->manifest, &closed);
        if (touched)
            grow_logs(l);
        kvi_lsm_time_record_last(l, touched);
        kvi_manifest_finish(&l->manifest, &closed);
        delete_leftovers(l);
        kvi_lsm_disk_space_stop(l);
        stamp_manifest(l);
    }
    kvi_lsm_free(l);
    return r;
}
