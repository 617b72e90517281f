/*
 * The compaction task: runs one compaction at a time (compact.h), and handles its failure. Between
 * compactions it handles damaged tables, and removes those that are deleted or expired as a whole.
 *
 * 1. While level 0 stalls writers, the task must either begin a compaction or report a failure.
 *    Otherwise the writers would be woken, and request the task again, without end. The task may
 *    first wait for a running flush (disk_space.h, 8).
 * 2. A close abandons the running compaction. The exception is a session that has flushed writes,
 *    and in which compactions have been due ever since the open. Such a session completes one
 *    compaction at its close, and goes on while level 0 would stall writers. Otherwise short
 *    sessions would begin the same work for ever. A session that lacks disk space, or has tables
 *    without the newest secret, completes one compaction even without writes.
 */
#include "engine/lsm/background/background.h"
#include "engine/lsm/background/compact.h"
#include "engine/lsm/background/ingest.h"
#include "engine/lsm/expiry.h"
#include "engine/lsm/files/time_record.h"
#include "engine/lsm/policy/table_size.h"

#define PARTS KVI_LSM_THROTTLE_TABLE_PARTS

static void count_compaction(kvi_lsm *l, const struct kvi_lsm_compaction *c)
{
    if (c->pick.trivial) {
        kvi_lsm_count(&l->stats.trivial_moves, 1);
        return;
    }
    kvi_lsm_count(&l->stats.compactions, !c->pick.if_garbage);
    kvi_lsm_count(&l->stats.compaction_read_bytes, kvi_lsm_pick_bytes(&c->pick));
}

/** Returns whether another attempt may need fewer file descriptors than the one that has just
 *  failed. Each attempt closes unused tables. From the third on, each attempt takes half as many
 *  tables of level 0 as the one before. */
static bool can_need_fewer(kvi_lsm *l)
{
    bool closed = kvi_lsm_tables_free_descriptors(&l->tables);
    uint32_t tables = atomic_load(&l->level0_count);

    if (closed && !l->compaction_lacked_fds)
        return true;
    if (l->level0_max_inputs > 0 && l->level0_max_inputs < tables)
        tables = l->level0_max_inputs;
    l->level0_max_inputs = tables / 2 + tables % 2;
    return tables > 1;
}

static void compaction_done(kvi_lsm *l)
{
    l->compaction_lacked_fds = false;
    l->level0_max_inputs =
        l->level0_max_inputs < atomic_load(&l->level0_count) ? 2 * l->level0_max_inputs : 0;
}

/** Handles a failed compaction. The compaction has had no effect, and is already cleaned up. */
static void compaction_failed(kvi_lsm *l, int err)
{
    bool again = err == KV_EMFILE && can_need_fewer(l);

    l->compaction_lacked_fds = again;
    /* Retries at once if space was freed, or after KV_EEXIST, which means that another program has
     * taken the name of a table. */
    if (err == KV_EEXIST ||
        (err == KV_ENOSPC && kvi_lsm_disk_space_make_way(l, KVI_LSM_FOR_COMPACTION))) {
        kvi_lsm_task_request(&l->compact_task);
        return;
    }
    if (kvi_lsm_disk_space_work_failed(l, err))
        kvi_os_log(&l->env, KV_LOG_ERROR, "compaction-failed",
                   kvi_log_text("error", kvi_error_detail()));
    if (again || (kvi_sst_is_damage(err) && atomic_load(&l->damage.fresh))) {
        /* The retry opens fewer files, or avoids the damaged table. */
        kvi_lsm_task_request(&l->compact_task);
        return;
    }
    kvi_lsm_fail_stalled(l, err);
    kvi_lsm_requested_fail(l, err);
    kvi_lsm_garbage_failed(l);
}

/** Returns true if the executor asks for work in short time slices, and replaced tables wait to be
 *  deleted. Each deletion then takes a slice of its own. */
static bool has_obsolete_tables(kvi_lsm *l)
{
    if (!kvi_lsm_sliced(l))
        return false;
    (void)kvi_epoch_poll(l->epoch);
    return atomic_load(&l->obsolete_files) != NULL;
}

/** Begins a compaction if there is something to compact. */
static void begin_next(kvi_lsm *l)
{
    int r;

    kvi_lsm_damage_process(l);
    r = kvi_lsm_ranges_reclaim(l);
    if (r == KV_OK)
        r = kvi_lsm_expiry_remove_dead(l);
    if (r == KV_OK && has_obsolete_tables(l)) {
        kvi_lsm_task_request(&l->compact_task);
        return;
    }
    if (r == KV_OK)
        r = kvi_lsm_compaction_begin(l, &l->compaction);
    if (r < 0)
        compaction_failed(l, r);
}

/** Does a step of the compaction in progress. Returns false if it has failed. */
static bool advance(kvi_lsm *l)
{
    struct kvi_lsm_compaction *c = l->compaction;
    bool done;
    int r = kvi_lsm_compaction_continue(c, &done);

    if (r == KV_OK && !done) {
        kvi_lsm_compaction_report(
            c, kvi_min_u64(c->read_entries * PARTS / (c->expected_entries + 1),
                           PARTS - 1)); /* a damaged table may have more entries than expected */
        return true;
    }
    if (done) {
        compaction_done(l);
        kvi_lsm_compaction_report(c, PARTS);
        count_compaction(l, c);
        if (c->pick.join && c->outputs > 1)
            l->join_after = kvi_lsm_join_postponed(c->version);
        if (c->request)
            kvi_lsm_requested_done(
                l, c->request, c->pick.if_garbage ? 0 : kvi_lsm_pick_bytes(&c->pick), c->written);
    } else {
        kvi_lsm_throttle_compacted(l, 0, 0, 0, 0);
        compaction_failed(l, r);
    }
    l->compaction = NULL;
    kvi_lsm_compaction_free(c);
    return done;
}

void kvi_lsm_compact_run(void *lsm)
{
    kvi_lsm *l = lsm;
    bool fresh = !l->compaction;

    if (kvi_lsm_time_record_if_due(l)) {
        kvi_lsm_task_request(&l->compact_task);
        return;
    }
    if (kvi_lsm_rate_limit_postpone(l, 0, &l->compact_task))
        return;
    if (kvi_lsm_rate_limit_wait(l, 0) || (fresh && kvi_lsm_sliced(l) && kvi_lsm_clean_some(l)) ||
        kvi_lsm_ingest_step(l, fresh ? 0 : l->compaction->pick.to)) {
        kvi_lsm_task_request(&l->compact_task);
        return;
    }
    if (fresh)
        begin_next(l);
    if (l->compaction && ((fresh && kvi_lsm_sliced(l)) || advance(l)))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_compact_before_close(kvi_lsm *l, bool begun)
{
    bool flushed = atomic_load(&l->stats.flushes) > 0;
    bool lacks_files = kvi_lsm_disk_space_lacks_files(l) && flushed;
    bool owes = kvi_lsm_disk_space_is_low(l) ||
                (flushed && (!l->log || atomic_load(&l->stats.log_bytes) > 0));
    bool due = l->conversion.overdue || lacks_files ||
               (owes && (begun || atomic_load(&l->level0_count) >= l->shape.level0_compact));

    /* If the disk limits the number of files, the last flush has used up a file, so a compaction
     * must reduce the number of files again (disk_space.h, 15). */
    l->caught_up &= !lacks_files;
    if (l->caught_up || l->read_only || l->ephemeral)
        return;
    /* The last flushes may have abandoned the re-encryption of a table with a new secret. */
    if (l->conversion.overdue)
        l->conversion.due_ns = 0;
    /* An unfinished flush pins an old set of tables, so replaced ones would stay on disk. */
    kvi_lsm_flush_abandon(l);
    while (due) {
        if (kvi_lsm_is_broken(l) ||
            (!l->compaction && kvi_lsm_compaction_begin(l, &l->compaction) < 0))
            return;
        if (!l->compaction || l->caught_up || !advance(l))
            return;
        due = l->compaction || atomic_load(&l->level0_count) >= l->shape.level0_stall;
    }
}

void kvi_lsm_compact_abandon(kvi_lsm *l)
{
    kvi_lsm_compaction_free(l->compaction);
    l->compaction = NULL;
}
