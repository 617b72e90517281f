/*
 * The list of damaged tables; see the header for the contract.
 */
#include "engine/lsm/damage.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/files/file_proof.h"
#include "engine/manifest/file_names.h"
#include "system/base/check.h"

/* Time until a table is checked again: RETRY_NS if the disk failed to read it, and
 * RETRY_INCOMPLETE_NS if its file is missing or incomplete. */
#define RETRY_NS            KVI_MINUTE_NS
#define RETRY_INCOMPLETE_NS (100 * KVI_MS_NS)
/* Pause between checks whether older snapshots still need a damaged table that has been
 * repaired. */
#define RETRY_SNAPSHOTS_NS  (250 * KVI_MS_NS)

void kvi_lsm_damage_init(kvi_lsm_damage *d, kvi_os_jitter *jitter)
{
    kvi_os_mutex_init(&d->lock, KVI_RANK_LEAF, jitter);
    atomic_store(&d->recheck_ns, UINT64_MAX);
}

void kvi_lsm_damage_deinit(kvi_lsm_damage *d)
{
    kvi_os_mutex_deinit(&d->lock);
}

/* --- the list, protected by the lock ------------------------------------------------------ */

static kvi_lsm_damaged *find(kvi_lsm_damage *d, uint64_t table)
{
    KVI_ASSERT(kvi_os_mutex_held(&d->lock));
    for (uint32_t i = 0; i < d->count; i++)
        if (d->list[i].table == table)
            return &d->list[i];
    return NULL;
}

static void recount(kvi_lsm_damage *d)
{
    uint64_t recheck_ns = UINT64_MAX;
    uint32_t lost = 0;

    for (uint32_t i = 0; i < d->count; i++) {
        lost += d->list[i].state == KVI_LSM_DAMAGE_LOST;
        if (d->list[i].retry_ns > 0)
            recheck_ns = kvi_min_u64(recheck_ns, d->list[i].retry_ns);
    }
    atomic_store(&d->lost, lost);
    atomic_store(&d->recheck_ns, recheck_ns);
}

/** Finds the listed table with the lowest number above `after`. If `lost` is set, considers only
 *  tables that have missing ranges and await their repair. Otherwise considers only the remaining
 *  tables, which the compaction task has to process. */
static bool next(kvi_lsm_damage *d, uint64_t after, bool lost, kvi_lsm_damaged *out)
{
    bool any = false;

    kvi_os_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->count; i++) {
        const kvi_lsm_damaged *x = &d->list[i];

        if (x->table <= after || (x->state == KVI_LSM_DAMAGE_LOST) != lost ||
            (any && x->table > out->table))
            continue;
        *out = *x;
        any = true;
    }
    kvi_os_mutex_unlock(&d->lock);
    return any;
}

/** In the list of damaged tables, replaces `table` by the table `other` with the given state. If
 *  `other` is 0, only removes `table`. */
static void settle(kvi_lsm_damage *d, uint64_t table, uint64_t other,
                   enum kvi_lsm_damage_state state)
{
    kvi_lsm_damaged *x;

    kvi_os_mutex_lock(&d->lock);
    x = find(d, table);
    KVI_ASSERT(x);
    *x = d->list[--d->count];
    /* A reader may have put `other` on the list of damaged tables already. */
    x = other ? find(d, other) : NULL;
    if (other)
        *(x ? x : &d->list[d->count++]) = (kvi_lsm_damaged){.table = other, .state = state};
    recount(d);
    kvi_os_mutex_unlock(&d->lock);
}

uint32_t kvi_lsm_damage_incomplete_tables(kvi_lsm_damage *d)
{
    uint32_t places = 0;

    kvi_os_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->count; i++)
        places += d->list[i].state != KVI_LSM_DAMAGE_FOUND;
    kvi_os_mutex_unlock(&d->lock);
    return places;
}

/* --- noticing damage ---------------------------------------------------------------------- */

void kvi_lsm_damage_report(void *lsm, uint64_t table)
{
    kvi_lsm *l = lsm;
    kvi_lsm_damage *d = &l->damage;
    bool fresh;

    kvi_os_mutex_lock(&d->lock);
    fresh = d->count < KVI_LSM_DAMAGED_MAX && !find(d, table);
    if (fresh)
        d->list[d->count++] = (kvi_lsm_damaged){.table = table, .state = KVI_LSM_DAMAGE_FOUND};
    kvi_os_mutex_unlock(&d->lock);
    /* A read-only store repairs nothing; only checkpoints use its list of damaged tables. */
    if (l->read_only)
        return;
    if (fresh)
        atomic_store(&d->fresh, true);
    if (fresh || kvi_os_mono_ns(l->env.clock) >= kvi_lsm_recheck_deadline(l))
        kvi_lsm_recheck(l);
}

bool kvi_lsm_damage_is_suspected(kvi_lsm_damage *d, const kvi_version_file *f)
{
    bool listed;

    kvi_os_mutex_lock(&d->lock);
    listed = find(d, f->number) != NULL;
    kvi_os_mutex_unlock(&d->lock);
    /* The flags `kept` and `incomplete` identify damaged tables that are no longer on the list. A
     * quarantine sets these flags before it takes the table off the list. */
    return listed || atomic_load(&f->kept) || atomic_load(&f->incomplete);
}

/* --- processing the list ------------------------------------------------------------------ */

static bool find_table(kvi_lsm_damage_work *w, uint64_t table)
{
    const kvi_version *v = w->version;

    for (w->level = 0; w->level < KVI_LSM_LEVELS; w->level++)
        for (w->at = 0; w->at < v->level[w->level].count; w->at++) {
            w->f = v->level[w->level].files[w->at];
            if (w->f->number == table)
                return true;
        }
    return false;
}

/** Records that the handling of a damaged table has failed, for lack of space or memory, or because
 *  of the disk. Compactions then avoid the table, and the first run of the compaction task after
 *  wait_ns tries again. */
static void failed(kvi_lsm *l, const kvi_lsm_damage_work *w, int err, uint64_t wait_ns)
{
    kvi_lsm_damaged *x;
    kvi_file_name name;
    bool logged;

    atomic_store(&w->f->incomplete, true);
    kvi_os_mutex_lock(&l->damage.lock);
    x = find(&l->damage, w->f->number);
    logged = !x || x->logged;
    if (x) {
        x->logged = true;
        x->retry_ns = wait_ns > 0 ? kvi_os_mono_ns(l->env.clock) + wait_ns : 0;
    }
    recount(&l->damage);
    kvi_os_mutex_unlock(&l->damage.lock);
    kvi_file_name_table(name, w->f->number);
    if (!logged)
        kvi_os_log(&l->env, KV_LOG_WARN, "damage-left", kvi_log_text("file", name),
                   kvi_log_text("reason", kvi_error_name(err)),
                   kvi_log_text("error", kvi_error_detail()));
}

/** Handles one damaged table. Returns false if the table has to be tried again. */
static bool work_on(kvi_lsm *l, const kvi_lsm_damaged *x)
{
    kvi_lsm_damage_work w = {
        .l = l, .version = kvi_lsm_version_current(l), .rechecked = x->retry_ns > 0};
    uint64_t incomplete = 0;
    bool again = false;
    int err;

    if (!find_table(&w, x->table)) { /* the table is gone: it was compacted or deleted */
        settle(&l->damage, x->table, 0, x->state);
        kvi_version_unref(w.version);
        return true;
    }
    if (!l->traits.repairs_losses && kvi_lsm_file_check_complete(l->dir, w.f) == KV_ECORRUPT) {
        failed(l, &w, KV_ECORRUPT, RETRY_INCOMPLETE_NS);
        kvi_version_unref(w.version);
        return false;
    }
    err = kvi_lsm_tables_open_file(&l->tables, w.f, &w.file);
    if (err == KV_ECORRUPT && l->traits.repairs_losses) /* the file is missing */
        err = KV_OK;
    if (!err)
        err = x->state == KVI_LSM_DAMAGE_FOUND ? kvi_lsm_damage_quarantine(&w, &incomplete)
                                               : kvi_lsm_damage_repair(&w, &again);
    if (again)
        settle(&l->damage, x->table, x->table, KVI_LSM_DAMAGE_FOUND);
    else if (err)
        failed(l, &w, err, err == KV_EIO || err == KV_EACCES ? RETRY_NS : 0);
    else
        settle(&l->damage, x->table, incomplete, KVI_LSM_DAMAGE_LOST);
    if (w.file)
        (void)w.file->ops->close(w.file); /* read-only, so an error loses nothing */
    kvi_version_unref(w.version);
    return err == KV_OK;
}

/** Removes a table with missing ranges from the list of damaged tables if the current version no
 *  longer has it, for example after a range delete. */
static void forget_gone(kvi_lsm *l)
{
    kvi_lsm_damage_work w = {.l = l, .version = kvi_lsm_version_current(l)};
    kvi_lsm_damaged x = {.table = 0};

    while (next(&l->damage, x.table, true, &x))
        if (!find_table(&w, x.table))
            settle(&l->damage, x.table, 0, x.state);
    kvi_version_unref(w.version);
}

/** Returns whether it is too early for another attempt to process the damaged table. On a failing
 *  disk, each attempt may take seconds. */
static bool has_to_wait(const kvi_lsm *l, const kvi_lsm_damaged *x)
{
    return kvi_os_mono_ns(l->env.clock) < x->retry_ns;
}

/** Returns whether a repaired table must be kept for a snapshot from before the repair. Without the
 *  table, its lost keys would seem absent to that snapshot. Updates the time of the next attempt,
 *  also in *x. */
static bool stays_for_snapshot(kvi_lsm *l, kvi_lsm_damaged *x)
{
    kvi_lsm_damaged *listed;

    if (x->repaired_seq == 0)
        return false;
    if (!kvi_lsm_has_snapshots(l, x->repaired_seq))
        x->repaired_seq = 0;
    x->retry_ns = x->repaired_seq ? kvi_os_mono_ns(l->env.clock) + RETRY_SNAPSHOTS_NS : 0;
    kvi_os_mutex_lock(&l->damage.lock);
    listed = find(&l->damage, x->table);
    KVI_ASSERT(listed); /* only this task removes tables from the list */
    listed->repaired_seq = x->repaired_seq;
    listed->retry_ns = x->retry_ns;
    recount(&l->damage);
    kvi_os_mutex_unlock(&l->damage.lock);
    return x->repaired_seq != 0;
}

/** Handles each table on the list of damaged tables once. Returns whether some succeeded and others
 *  failed, so that another pass may help. */
static bool handle_all(kvi_lsm *l)
{
    kvi_lsm_damaged x = {.table = 0};
    bool done = false, left = false;

    while (!kvi_lsm_task_group_is_stopping(&l->task_group) &&
           next(&l->damage, x.table, false, &x)) {
        if (stays_for_snapshot(l, &x) || has_to_wait(l, &x))
            continue;
        if (work_on(l, &x))
            done = true;
        else
            left = true;
    }
    return done && left;
}

void kvi_lsm_damage_process(kvi_lsm *l)
{
    if (atomic_load(&l->damage.kept) > 0 && atomic_load(&l->disk_space.low))
        kvi_lsm_damage_drop_kept(l);
    atomic_store(&l->damage.fresh, false);
    if (atomic_load(&l->damage.lost) > 0)
        forget_gone(l);
    /* Repeat, because a damaged table may have to wait until one beneath it is handled. */
    while (handle_all(l))
        ;
}

/* --- for the node ------------------------------------------------------------------------- */

uint32_t kvi_lsm_lost_count(const kvi_lsm *l)
{
    return atomic_load_explicit(&l->damage.lost, memory_order_relaxed);
}

uint64_t kvi_lsm_recheck_deadline(const kvi_lsm *l)
{
    return atomic_load_explicit(&l->damage.recheck_ns, memory_order_relaxed);
}

void kvi_lsm_recheck(kvi_lsm *l)
{
    atomic_store(&l->damage.recheck_ns, UINT64_MAX); /* the check sets the next deadline */
    kvi_lsm_task_request(&l->compact_task);
}

int kvi_lsm_lost_next(kvi_lsm *l, uint64_t after, kvi_buf *from, kvi_buf *to, uint64_t *table)
{
    kvi_lsm_damaged x = {.table = after};
    int err = KV_ENOTFOUND;

    while (err == KV_ENOTFOUND && next(&l->damage, x.table, true, &x)) {
        kvi_lsm_damage_work w = {.l = l, .version = kvi_lsm_version_current(l)};

        if (find_table(&w, x.table)) {
            err = kvi_buf_set(from, w.f->smallest.data, w.f->smallest.len);
            if (!err)
                err = kvi_buf_set(to, w.f->largest.data, w.f->largest.len);
        }
        kvi_version_unref(w.version);
    }
    if (!err)
        *table = x.table;
    return err;
}

void kvi_lsm_lost_repaired(kvi_lsm *l, uint64_t table)
{
    kvi_lsm_damaged *x;

    kvi_os_mutex_lock(&l->damage.lock);
    x = find(&l->damage, table);
    if (x && x->state == KVI_LSM_DAMAGE_LOST) {
        x->state = KVI_LSM_DAMAGE_REPAIRED;
        x->repaired_seq = atomic_load(&l->published);
    }
    recount(&l->damage);
    kvi_os_mutex_unlock(&l->damage.lock);
    kvi_lsm_task_request(&l->compact_task);
}
