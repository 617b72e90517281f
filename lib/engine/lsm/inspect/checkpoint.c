/*
 * Checkpoints: copies the store to another directory.
 *
 * 1. A checkpoint copies one version, with the sequence up to which its tables are complete. The
 *    version is held until the end, so none of its tables is deleted meanwhile.
 * 2. Tables never change, so a hard link is as good as a copy. Bytes are copied, and synced, only
 *    if a link is impossible, or would have the wrong mode.
 * 3. CURRENT is written last, when everything else, including its name, is on disk
 *    (kvi_manifest_roll()). Before that the directory has no store; after it, a complete one.
 * 4. The new directory is locked meanwhile, like that of an open store.
 * 5. The copy of a cluster node's store is marked as a copy, with a number of its own, because the
 *    node identity in it belongs to the original directory (identity/record.h).
 * 6. A store that is open read-only cannot flush. Its logs are included, and the copy replays them.
 *    The logs are copied, not linked, because the next session writes to them.
 * 7. Each table of the copy is opened, which shows whether it is truncated or has missing ranges.
 *    The table's data is read only if the store has met damage there. Damage does not stop the
 *    copy, because a failing disk may allow no later attempt, but the result is then KV_ECORRUPT.
 * 8. No file is taken that is unencrypted or has an earlier key (conversion.h). The caller must
 *    have such tables rewritten first. If such a table is left, nothing is created.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "engine/crypt/crypt_file.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/files/file_proof.h"
#include "engine/sstable/table_verify.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

#define COPY_CHUNK ((size_t)256 << 10)

typedef struct kvi_lsm_copying {
    kvi_lsm *l;
    const char *path;
    kvi_os_dir *to;
    bool locked;
    char found[KVI_OS_NAME_MAX + 1]; /* name of an entry that makes the directory `to` not empty */
    kvi_manifest_state state;        /* holds a reference to its version */
    /* A hard link was refused, so the remaining tables are copied instead of linked. */
    bool no_links;
    kvi_buf chunk;
    kvi_buf logs;                 /* array of kvi_file_name: the names of the copied logs */
    uint32_t level, index;        /* position of the next table */
    kvi_sst_verify_result damage; /* the damage found in the copied tables */
} checkpoint;

/* Returns whether a call that ended with err should be repeated: it lacked a file descriptor, and
 * there may be one now. */
static bool again(const checkpoint *c, int err)
{
    return err == KV_EMFILE && kvi_lsm_tables_free_descriptors(&c->l->tables);
}

/* --- the directory ------------------------------------------------------------------------ */

/* The directory entries that operating systems create in the root of a new volume. */
static const char VOLUME_NAMES[][sizeof "System Volume Information"] = {
    "lost+found",      ".snap",    ".sujournal",
    ".snapshot",       ".zfs",     ".fseventsd",
    ".Spotlight-V100", ".Trashes", "System Volume Information",
    "$RECYCLE.BIN",
};

static void note_name(void *user, const char *name)
{
    checkpoint *c = user;

    for (size_t i = 0; i < sizeof VOLUME_NAMES / sizeof VOLUME_NAMES[0]; i++)
        if (strcmp(name, VOLUME_NAMES[i]) == 0)
            return;
    if (!c->locked || strcmp(name, KVI_FILE_NAME_LOCK) != 0)
        (void)snprintf(c->found, sizeof c->found, "%s", name);
}

/* Returns KV_EEXIST if the directory has any entry other than our own lock file and the entries
 * that a freshly formatted volume has. */
static int check_empty(checkpoint *c)
{
    int err;

    do
        err = c->to->ops->list(c->to, note_name, c);
    while (again(c, err));
    if (!err && c->found[0])
        err = kvi_error_set(
            KV_EEXIST,
            "cannot create a checkpoint in %s: the directory is not empty: it contains %s", c->path,
            c->found);
    return err;
}

static int lock_dir(checkpoint *c)
{
    enum kvi_os_locked locked_by;
    int err;

    do
        err = c->to->ops->lock(c->to, KVI_FILE_NAME_LOCK, &locked_by);
    while (again(c, err));
    c->locked = err == KV_OK;
    return err;
}

static int open_dir(checkpoint *c)
{
    kvi_os_fs *fs = c->l->env.fs;
    bool made;
    int err;

    do
        err = fs->ops->open_dir(fs, c->path, true, &made, &c->to);
    while (again(c, err));
    if (!err)
        err = check_empty(c);
    if (!err)
        err = lock_dir(c);
    if (!err && !made)
        do
            err = kvi_os_dir_sync_name(c->to);
        while (again(c, err));
    /* Checks again that the directory is empty, because another process may have used the directory
     * before it was locked. */
    return err ? err : check_empty(c);
}

/* --- tables ------------------------------------------------------------------------------- */

/* Copies up to size bytes, or to the end of the file. */
static int copy_bytes(checkpoint *c, kvi_os_file *from, kvi_os_file *to, uint64_t size)
{
    size_t got = 1;

    for (uint64_t at = 0; at < size && got > 0; at += got) {
        int err = from->ops->read(from, at, c->chunk.data,
                                  (size_t)kvi_min_u64(size - at, COPY_CHUNK), &got);

        if (!err && got > 0)
            err = to->ops->write(to, at, c->chunk.data, got);
        if (err)
            return err;
    }
    return to->ops->sync(to);
}

static int take_chunk(checkpoint *c)
{
    int err;

    if (c->chunk.cap > 0)
        return KV_OK;
    err = kvi_buf_reserve(&c->chunk, COPY_CHUNK);
    if (!err)
        kvi_budget_charge(c->l->budget, KVI_BUDGET_WORK, c->chunk.cap);
    return err;
}

/* Copies a file. Closes `from`, which was only read. */
static int copy_file(checkpoint *c, kvi_os_file *from, uint64_t size, const char *name)
{
    kvi_os_file *to = NULL;
    int err = take_chunk(c), closed;

    if (!err)
        err = c->to->ops->open(c->to, name, KVI_OS_CREATE, &to);
    if (!err)
        err = copy_bytes(c, from, to, size);
    (void)from->ops->close(from);
    if (!to)
        return err;
    closed = to->ops->close(to);
    return err ? err : closed;
}

static int copy_table(checkpoint *c, const kvi_version_file *f, const char *name)
{
    kvi_os_file *from;
    int err = c->l->dir->ops->open(c->l->dir, name, KVI_OS_READ, &from);

    return err ? err : copy_file(c, from, f->size, name);
}

static int link_or_copy(checkpoint *c, const kvi_version_file *f, const char *name)
{
    kvi_os_dir *dir = c->l->dir;
    int err = KV_ENOTSUP;

    if (dir->ops->link && !c->no_links)
        err = dir->ops->link(dir, name, c->to);
    if (err != KV_ENOTSUP && err != KV_ECONFLICT)
        return err;
    c->no_links = err == KV_ENOTSUP;
    return copy_table(c, f, name);
}

/* Reads the whole table, and closes file. Returns KV_ECORRUPT if it has a problem. */
static int verify_table(const checkpoint *c, const kvi_version_file *f, kvi_os_file *file)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    kvi_sst_verify_result found = {.problems = 0};
    int err = kvi_sst_table_verify(&c->l->sst, file, f->number, &recorded, &found);

    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err || found.problems == 0 ? err : kvi_error_set(KV_ECORRUPT, "%s", found.first);
}

/* Checks a table in the new directory, and returns KV_ECORRUPT if it is damaged. Reads its data
 * only if the store suspects damage. If another program may have written the table, and this
 * session has not synced it, syncs it before the check. */
static int check_table(const checkpoint *c, const kvi_version_file *f, const char *name)
{
    const kvi_sst_env *sst = &c->l->sst;
    kvi_sst_table *table;
    kvi_os_file *file;
    bool suspected = kvi_lsm_damage_is_suspected(&c->l->damage, f);
    int err = c->l->read_only || suspected ? kvi_os_dir_sync_file(c->to, name) : KV_OK;

    if (!err)
        err = c->to->ops->open(c->to, name, KVI_OS_READ, &file);
    if (!err)
        err = kvi_crypt_file_reader(sst->crypt, sst->mem, f->number, &file);
    if (err)
        return err;
    if (suspected)
        return verify_table(c, f, file);
    err = kvi_sst_table_open_within(sst, file, f->number, 0, &table);
    if (err) {
        (void)file->ops->close(file);
        return err;
    }
    if (kvi_sst_table_has_missing_ranges(table))
        err = kvi_error_set(KV_ECORRUPT, "table %s has missing ranges", name);
    kvi_sst_table_close(table);
    return err;
}

/* Adds a table to the checkpoint. Damage in the table is recorded, but does not stop the
 * checkpoint. */
static int take_table(checkpoint *c, const kvi_version_file *f)
{
    kvi_file_name name;
    int err;

    kvi_file_name_table(name, f->number);
    do
        err = link_or_copy(c, f, name);
    while (again(c, err));
    if (err == KV_ENOENT)
        err = kvi_error_set(KV_ECORRUPT, "table %s is missing", name);
    else if (!err)
        do
            err = check_table(c, f, name);
        while (again(c, err));
    if (err != KV_ECORRUPT)
        return err;
    kvi_lsm_damage_report(c->l, f->number);
    return kvi_sst_verify_result_add(&c->damage, err);
}

/* Adds the next table to the copy, and returns KVI_AGAIN. Returns KV_OK if none is left. */
static int take_next_table(checkpoint *c)
{
    const kvi_version *v = c->state.version;

    for (; c->level < KVI_LSM_LEVELS; c->level++, c->index = 0)
        if (c->index < v->level[c->level].count) {
            int err = take_table(c, v->level[c->level].files[c->index++]);

            return err ? err : KVI_AGAIN;
        }
    return KV_OK;
}

/* --- logs, for a store that is open read-only --------------------------------------------- */

/* Sets c->logs to the names of the logs to copy. The store was opened successfully, so its logs are
 * intact enough to be recognized as its own. */
static int find_logs(checkpoint *c)
{
    const kvi_lsm_prover prover = {c->l->mem, c->l->dir, c->l->store.id};
    kvi_dir_listing all;
    int err = kvi_dir_listing_read(&all, c->l->mem, c->l->dir);

    if (err)
        return err;
    kvi_buf_clear(&c->logs);
    for (size_t i = 0; !err && i < all.count; i++) {
        const kvi_dir_entry *f = &all.files[i];
        kvi_file_name name = "";
        bool own = false;

        if (f->kind == KVI_FILE_NAME_IS_LOG && f->number >= c->l->min_log &&
            f->number < c->l->first_file)
            err = kvi_lsm_file_prove(&prover, f, &own);
        kvi_dir_entry_name(f, name);
        if (own)
            err = kvi_buf_append(&c->logs, name, sizeof name);
    }
    kvi_dir_listing_free(&all);
    return err;
}

static int copy_log(checkpoint *c, const char *name)
{
    kvi_os_file *from;
    uint64_t size;
    int err = c->l->dir->ops->open(c->l->dir, name, KVI_OS_READ, &from);

    if (err)
        return err;
    err = from->ops->size(from, &size);
    if (!err)
        return copy_file(c, from, size, name);
    (void)from->ops->close(from);
    return err;
}

/* Reads a log of the checkpoint as recovery would. Advances *seq to the last write found in the
 * checkpoint so far. Sets *named to the number of the log that has to come next, or to 0. */
static int check_log(const checkpoint *c, const char *name, uint64_t *seq, uint64_t *named)
{
    kvi_journal_reader reader;
    kvi_journal_record record;
    kvi_os_file *file;
    uint64_t number = 0;
    int err = c->to->ops->open(c->to, name, KVI_OS_READ, &file);

    if (err)
        return err;
    (void)kvi_file_name_parse(name, &number);
    err = kvi_journal_reader_open(&reader, c->l->mem, file, name, KVI_JOURNAL_LOG, c->l->store.id,
                                  number, c->l->store.crypt);
    if (!err) {
        while ((err = kvi_journal_reader_next(&reader, &record)) == KV_OK)
            if (record.payload.len >= sizeof *seq && kvi_get_u64(record.payload.data) == *seq + 1)
                *seq += record.count;
        if (err == KV_ENOTFOUND && number == *named)
            *named = kvi_journal_reader_next_log(&reader);
        kvi_journal_reader_close(&reader);
    }
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int take_logs(checkpoint *c)
{
    uint64_t seq = c->state.flushed_seq, named = c->l->has_log ? c->l->min_log : 0;
    int err;

    if (!c->l->read_only)
        return KV_OK;
    do
        err = find_logs(c);
    while (again(c, err));
    for (size_t at = 0; !err && at < c->logs.len; at += sizeof(kvi_file_name)) {
        const char *name = (const char *)c->logs.data + at;

        do
            err = copy_log(c, name);
        while (again(c, err));
        if (!err)
            do
                err = check_log(c, name, &seq, &named);
            while (again(c, err));
    }
    if (err == KV_ECORRUPT || (!err && (seq < atomic_load(&c->l->synced_seq) || named > 0)))
        return kvi_error_set(KV_ECORRUPT,
                             "cannot create a checkpoint: a log was deleted or damaged after the "
                             "store was opened; put it back, or use kv_dump() before you close the "
                             "store");
    return err;
}

/* --- the whole checkpoint ----------------------------------------------------------------- */

int kvi_lsm_draw_copy(const kvi_lsm *l, uint64_t *copy)
{
    uint64_t drawn = 0;
    int err = kvi_os_rand_numbers(l->env.rand, &drawn, 1);

    if (!err)
        *copy = drawn ? drawn : 1;
    return err;
}

/* Gives the checkpoint of a cluster node a random number that marks it as a copy. That of a
 * standalone store gets no such number, so older releases can open it. */
static int draw_copy(checkpoint *c)
{
    c->state.store.copy = 0;
    return c->l->traits.marks_copies ? kvi_lsm_draw_copy(c->l, &c->state.store.copy) : KV_OK;
}

/* Takes the current version (the set of tables) and its sequence number for the checkpoint. Both
 * change only under `manifest_lock`. */
static void take_state(checkpoint *c)
{
    kvi_lsm *l = c->l;

    kvi_os_mutex_lock(&l->manifest_lock);
    c->state = (kvi_manifest_state){.store = l->store,
                                    .flushed_seq = atomic_load(&l->flushed_seq),
                                    .version = kvi_lsm_version_current(l)};
    kvi_os_mutex_unlock(&l->manifest_lock);
}

/* Writes the manifest and CURRENT. Sets *begun if the call fails so late that CURRENT may already
 * exist. */
static int write_manifest(checkpoint *c, bool *begun)
{
    kvi_manifest m;
    uint64_t number;
    int err;

    kvi_os_mutex_lock(&c->l->manifest_lock);
    atomic_fetch_add(&c->l->renewal.holds, 1);
    /* Take a file number for the checkpoint's manifest, so that the store's later tables get higher
     * numbers. */
    number = atomic_fetch_add(&c->l->next_file, 1);
    kvi_os_mutex_unlock(&c->l->manifest_lock);
    c->state.min_log = c->l->read_only ? c->l->min_log : number;
    c->state.has_log = c->l->read_only && c->l->has_log;
    c->state.next_file = number + 1;
    c->state.time = kvi_store_time_note(&c->l->time);
    kvi_manifest_init(&m, c->l->mem, c->to);
    err = kvi_manifest_roll(&m, &c->state, number);
    atomic_fetch_sub(&c->l->renewal.holds, 1);
    *begun = err && m.broken;
    if (!err)
        kvi_manifest_finish(&m, &(kvi_manifest_closed){0});
    kvi_manifest_close(&m);
    return err;
}

/* Deletes the files that were created, as far as possible. */
static void undo(checkpoint *c)
{
    const kvi_version *v = c->state.version;

    for (uint32_t level = 0; v && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_file_name name;

            kvi_file_name_table(name, v->level[level].files[i]->number);
            kvi_os_dir_unlink_quietly(c->to, name);
        }
    for (size_t at = 0; at < c->logs.len; at += sizeof(kvi_file_name))
        kvi_os_dir_unlink_quietly(c->to, (const char *)c->logs.data + at);
    kvi_os_dir_unlink_quietly(c->to, KVI_FILE_NAME_LOCK);
}

int kvi_lsm_checkpoint_check(const kvi_lsm *l)
{
    if (l->ephemeral)
        return kvi_error_set(KV_ENOTSUP,
                             "cannot create a checkpoint of a store in memory: use kv_dump()");
    if (l->read_only && l->salvage.begun)
        return kvi_error_set(
            KV_ENOTSUP, "cannot create a checkpoint of a damaged store that is open read-only: "
                        "open it with KV_SALVAGE but without KV_READ_ONLY, or use kv_dump()");
    return KV_OK;
}

static void checkpoint_init(checkpoint *c, kvi_lsm *l, const char *path)
{
    KVI_ASSERT(!l->ephemeral);
    *c = (checkpoint){.l = l, .path = path};
    kvi_buf_init(&c->chunk, l->mem);
    kvi_buf_init(&c->logs, l->mem);
}

/* Fails if the checkpoint would get a file that is unencrypted or has an earlier encryption key.
 * One check is enough, because this session creates no such file. */
static int check_converted(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);
    const kvi_version_file *old = kvi_lsm_old_table(l, v, true);
    int err = KV_OK;

    if (l->read_only && (old || kvi_crypt_needs_change(l->store.crypt)))
        err = kvi_error_set(KV_EREADONLY,
                            "cannot create a checkpoint: the store has files that are plain or "
                            "have an earlier key, and is open read-only; open it for writing, and "
                            "call kv_compact()");
    else if (old)
        err = kvi_error_set(KV_ECORRUPT,
                            "cannot create a checkpoint: table %06" PRIu64 ".sst is plain or has "
                            "an earlier key, and is too damaged to be rewritten; check the disk, "
                            "or open the store with KV_SALVAGE",
                            old->number);
    kvi_version_unref(v);
    return err;
}

/* Opens the directory or copies the next table, and returns KVI_AGAIN. Returns KV_OK if no table is
 * left. */
static int copy_next(checkpoint *c)
{
    int err;

    if (c->state.version)
        return take_next_table(c);
    err = check_converted(c->l);
    if (!err)
        err = open_dir(c);
    if (!err) {
        take_state(c);
        err = draw_copy(c);
    }
    return err ? err : KVI_AGAIN;
}

static int report_damage(const checkpoint *c)
{
    return kvi_error_set(KV_ECORRUPT,
                         "cannot create a checkpoint without damage: %s; keep your older backups, "
                         "and %s",
                         c->damage.first,
                         c->l->traits.repairs_losses
                             ? "try again when the node has repaired the table"
                             : "restore one of them, or open the store with KV_SALVAGE");
}

/* Completes the checkpoint, or deletes it if the last step has failed with err. Releases
 * everything. */
static int finish(checkpoint *c, int err)
{
    char detail[KVI_ERROR_DETAIL_MAX];
    bool begun = false;

    if (!err)
        err = take_logs(c);
    if (!err)
        do
            err = write_manifest(c, &begun);
        while (!begun && again(c, err));
    if (err && c->locked && !begun) {
        (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
        undo(c);
        err = kvi_error_set(err, "%s", detail);
    }
    kvi_version_unref(c->state.version);
    kvi_budget_release(c->l->budget, KVI_BUDGET_WORK, c->chunk.cap);
    kvi_buf_deinit(&c->chunk);
    kvi_buf_deinit(&c->logs);
    if (c->to)
        (void)c->to->ops->close(c->to);
    return err || c->damage.problems == 0 ? err : report_damage(c);
}

int kvi_lsm_checkpoint(kvi_lsm *l, const char *path)
{
    checkpoint c;
    int err;

    checkpoint_init(&c, l, path);
    do
        err = copy_next(&c);
    while (err == KVI_AGAIN);
    return finish(&c, err);
}

int kvi_lsm_checkpoint_step(kvi_lsm *l, const char *path, kvi_lsm_copying **state, bool cancel)
{
    checkpoint *c = *state ? *state : kvi_mem_alloc(l->mem, sizeof *c);
    int err;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a checkpoint");
    if (!*state)
        checkpoint_init(c, l, path);
    err = cancel ? kvi_error_set(KV_ECANCELED, "the checkpoint was canceled") : copy_next(c);
    *state = err == KVI_AGAIN ? c : NULL;
    if (*state)
        return err;
    err = finish(c, err);
    kvi_mem_free(l->mem, c);
    return err;
}
