/*
 * Installs a change of the tables: first in the manifest, on disk, then in the view, for readers.
 *
 * 1. All memory for the change is allocated before the manifest is written. From then on only the
 *    disk can fail.
 * 2. Removed files are marked for deletion only after the manifest is written, and deleted when the
 *    last version that contains them is freed.
 * 3. The manifest is *rolled*, or rewritten as a new file, when it has grown, or when the state has
 *    shrunk. A failed roll does no harm: the old manifest stays in use. A manifest that is damaged
 *    or in doubt (doubt.h) is rolled before the next edit.
 * 4. A store in memory records no edits, because no later session reads them. With long keys they
 *    would take much of its budget.
 */
#include "engine/lsm/charge.h"
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "system/base/check.h"

/** Clears the deletion flag `doomed` for the files that the edit adds, and sets it for those that
 *  it removes. A file that only moved to another level stays. */
static void settle_files(const kvi_version_edit *edit, const kvi_version *before)
{
    for (uint32_t i = 0; i < edit->add_count; i++)
        atomic_store(&edit->adds[i].file->doomed, false);
    for (uint32_t i = 0; i < edit->remove_count; i++) {
        uint32_t level = edit->removes[i].level;
        bool moved = false;

        for (uint32_t k = 0; k < edit->add_count && !moved; k++)
            moved = edit->adds[k].file->number == edit->removes[i].number;
        for (uint32_t k = 0; k < before->level[level].count && !moved; k++) {
            kvi_version_file *f = before->level[level].files[k];

            if (f->number == edit->removes[i].number)
                atomic_store(&f->doomed, true);
        }
    }
}

/** Replaces the view by one with the new version. If `flushed` is set, drops the oldest immutable
 *  memtable. Requires `manifest_lock` and `write_lock`. */
static void replace_view(kvi_lsm *l, kvi_lsm_view *next, kvi_version *version, bool flushed)
{
    kvi_lsm_view *old;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    old = atomic_load(&l->view);
    KVI_ASSERT(!flushed || old->imm_count > 0);
    kvi_lsm_view_fill(next, old->mem, old->imm, old->imm_count - (flushed ? 1 : 0), version);
    atomic_store(&l->view, next);
    if (flushed) {
        /* Idle iterators may still hold the memtable. */
        kvi_memtable_mark_flushed(old->imm[old->imm_count - 1]);
        l->flushed_log_end = l->imm_log_end[--l->imm_count];
    }
    atomic_store(&l->level0_count, version->level[0].count);
    kvi_lsm_read_cost_count_runs(l, version);
    kvi_lsm_throttle_update(l);
    kvi_lsm_view_retire(l->epoch, old);
}

/** Wakes callers that wait for a flush up to the current flushed_seq or less. */
static void wake_flushed(kvi_lsm *l)
{
    uint64_t flushed = atomic_load(&l->flushed_seq);
    kvi_list woken;

    kvi_list_init(&woken);
    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_waiters_take_upto(&l->flush_waiters, flushed, &woken);
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_waiters_wake(&woken, KV_OK);
}

/** Replaces the manifest by a new one with the current state, and sets *no to its number. If
 *  `renewed` is not NULL, the new manifest gets the encryption secrets in `renewed`, and the caller
 *  has already set *no. Requires `manifest_lock`. */
static int roll(kvi_lsm *l, kvi_version *version, kvi_crypt *renewed, uint64_t *no)
{
    kvi_manifest_state state = {
        .store = l->store, .flushed_seq = atomic_load(&l->flushed_seq), .version = version};
    uint64_t old_no = l->manifest.journal.file_no;
    kvi_file_name name;
    int r;

    if (renewed)
        state.store.crypt = renewed;
    else
        *no = kvi_lsm_new_file_no(l, kvi_file_name_manifest);
    state.min_log = kvi_lsm_segments_min_log(l, state.flushed_seq, &state.has_log);
    state.next_file = kvi_max_u64(atomic_load(&l->next_file), *no + 1);
    state.time = kvi_store_time_note(&l->time);
    r = kvi_manifest_roll(&l->manifest, &state, *no);
    if (r < 0) {
        if (l->manifest.dir_sync_failed)
            kvi_lsm_dir_sync_failed(l, r);
        return r;
    }
    kvi_file_name_manifest(name, old_no);
    kvi_os_dir_unlink_quietly(l->dir, name); /* if this fails, the next open deletes the file */
    kvi_version_unref(l->doubt.version);
    l->doubt.version = NULL;
    return KV_OK;
}

/** Rewrites the manifest if it has grown too long. A failure is only logged. Requires
 *  `manifest_lock`. */
static void roll_if_long(kvi_lsm *l, kvi_version *version)
{
    uint64_t no;

    if (kvi_manifest_needs_roll(&l->manifest, version, l->shape.manifest_bytes,
                                atomic_load(&l->disk_space.low)) &&
        roll(l, version, NULL, &no) < 0)
        kvi_os_log(&l->env, KV_LOG_WARN, "manifest-not-renewed", kvi_log_number("manifest", no),
                   kvi_log_text("error", kvi_error_detail()));
}

/** Switches to a new encryption secret, with a new manifest, if that is due (renewal.h). Requires
 *  `manifest_lock`. */
static void renew_if_due(kvi_lsm *l, kvi_version *version)
{
    kvi_crypt *renewed = NULL;
    uint64_t no = 0, next;
    int r = kvi_lsm_renewal_prepare(l, &renewed, &no);

    if (r == KV_OK)
        r = roll(l, version, renewed, &no);
    if (r == KV_OK) {
        kvi_crypt_use(l->store.crypt, renewed);
        next = atomic_exchange(&l->next_file, no + 1);
        KVI_ASSERT(next <= no);
        kvi_os_log(&l->env, KV_LOG_INFO, "secret-renewed", kvi_log_number("first-file", no));
    } else if (r != KV_ENOTFOUND) {
        kvi_os_log(&l->env, KV_LOG_WARN, "secret-not-renewed",
                   kvi_log_text("error", kvi_error_detail()));
    }
}

/** Rewrites the manifest if it is damaged, or if a full disk has left its contents unknown.
 *  Requires `manifest_lock`. */
static int roll_if_in_doubt(kvi_lsm *l, kvi_version *version)
{
    uint64_t no;

    if (l->manifest.broken != KV_ENOSPC && !l->manifest.damaged)
        return KV_OK;
    return roll(l, version, NULL, &no);
}

/** Publishes the size and the state of the manifest, and releases `manifest_lock`. `result` is the
 *  outcome of the work under the lock. If that work has failed and left the manifest unusable, the
 *  engine stops accepting writes. */
static void unlock_manifest(kvi_lsm *l, int result)
{
    int broken = l->manifest.broken;

    atomic_store(&l->disk_space.manifest, l->manifest.bytes);
    atomic_store(&l->doubt.manifest, broken == KV_ENOSPC);
    kvi_os_mutex_unlock(&l->manifest_lock);
    if (result < 0 && broken < 0 && broken != KV_ENOSPC)
        kvi_lsm_break(l, broken);
}

void kvi_lsm_manifest_shorten(kvi_lsm *l)
{
    kvi_version *version;

    kvi_os_mutex_lock(&l->manifest_lock);
    version = kvi_lsm_version_current(l);
    roll_if_long(l, version);
    unlock_manifest(l, KV_OK);
    kvi_version_unref(version);
}

int kvi_lsm_manifest_renew(kvi_lsm *l)
{
    kvi_version *version;
    int r;

    kvi_os_mutex_lock(&l->manifest_lock);
    version = kvi_lsm_version_current(l);
    r = roll_if_in_doubt(l, version);
    unlock_manifest(l, r);
    kvi_version_unref(version);
    return r;
}

int kvi_lsm_manifest_reserve(kvi_lsm *l)
{
    int r = kvi_lsm_manifest_renew(l);

    if (r < 0)
        return r;
    kvi_os_mutex_lock(&l->manifest_lock);
    r = kvi_manifest_reserve(&l->manifest, atomic_load(&l->next_file));
    if (r == KV_OK)
        kvi_manifest_put_stamp(&l->manifest);
    unlock_manifest(l, r);
    return r;
}

/** Appends the edit that leads to `version` to the manifest. If a failure leaves it unknown whether
 *  the edit is on disk, keeps the tables of `version` from being deleted. Requires
 *  `manifest_lock`. */
static int record(kvi_lsm *l, const kvi_version_edit *edit, kvi_version *version)
{
    int r = kvi_lsm_disk_space_claim_manifest(l);

    if (r == KV_OK && !l->ephemeral)
        r = kvi_manifest_append(&l->manifest, edit);
    if (r < 0 && l->manifest.broken < 0 && !l->doubt.version) {
        kvi_version_ref(version);
        l->doubt.version = version;
    }
    return r;
}

int kvi_lsm_install(kvi_lsm *l, kvi_version_edit *edit, bool flushed)
{
    kvi_version *base, *version = NULL;
    kvi_lsm_view *next = kvi_lsm_view_new(l->mem);
    uint64_t skipped;
    int r;

    if (!next)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a new version");
    kvi_os_mutex_lock(&l->manifest_lock);
    base = kvi_lsm_version_current(l);
    r = roll_if_in_doubt(l, base);
    edit->min_log = kvi_lsm_segments_min_log(
        l, kvi_max_u64(edit->flushed_seq, atomic_load(&l->flushed_seq)), &edit->has_log);
    skipped = kvi_lsm_renewal_skip(l);
    edit->next_file = atomic_load(&l->next_file) + skipped;
    if (r == KV_OK)
        r = kvi_version_apply(base, edit, &version);
    if (r == KV_OK)
        r = record(l, edit, version);
    if (r < 0) {
        unlock_manifest(l, r);
        kvi_version_unref(base);
        kvi_version_unref(version);
        kvi_lsm_view_unref(next);
        return r;
    }

    kvi_lsm_renewal_skipped(l, skipped);
    settle_files(edit, base);
    for (uint32_t i = 0; i < edit->add_count; i++)
        kvi_lsm_tables_set_level(&l->tables, edit->adds[i].file, edit->adds[i].level);
    kvi_lsm_charge_version(&l->tables, base, version);
    if (flushed) /* counted first: kv_flush() may return once flushed_seq is stored */
        kvi_lsm_count(&l->stats.flushes, 1);
    kvi_os_mutex_lock(&l->write_lock);
    if (edit->flushed_seq)
        atomic_store(&l->flushed_seq, edit->flushed_seq);
    replace_view(l, next, version, flushed);
    kvi_lsm_segments_retire(l, edit->min_log);
    kvi_os_mutex_unlock(&l->write_lock);
    renew_if_due(l, version);
    roll_if_long(l, version);
    unlock_manifest(l, KV_OK);
    kvi_version_unref(base);
    kvi_version_unref(version); /* the view holds a reference */
    wake_flushed(l);
    kvi_lsm_iters_release_views(l);
    kvi_lsm_unstall(l);
    return KV_OK;
}

int kvi_lsm_install_numbers(kvi_lsm *l)
{
    kvi_version_edit edit;
    int r;

    kvi_version_edit_init(&edit, l->mem);
    r = kvi_lsm_install(l, &edit, false);
    kvi_version_edit_deinit(&edit);
    return r;
}
