/*
 * Takes a consistent snapshot of the files of a store that a writer has open (KV_FROZEN); see the
 * header for the order of the steps, and for their reasons.
 */
#include "engine/lsm/recovery/freeze.h"

#include "engine/lsm/recovery/frozen_dir.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

typedef struct freezer {
    kvi_lsm *l;
    kvi_lsm_race *race;
    kvi_lsm_frozen_dir *dir;
    uint8_t header[KVI_JOURNAL_HEADER_LEN]; /* header of the file being copied */
    size_t header_len;
    kvi_slice copy; /* the contents of the last file that was copied completely */
    /* State of the last manifest copied; state.version is NULL until the first copy. */
    kvi_manifest_state state;
    uint64_t manifest_hash;
    kvi_dir_entry sought; /* the file that was opened last */
    uint64_t begun_log;   /* the number in the header of the last log that was copied */
    bool disturbed;
} freezer;

/** Opens a live file, and copies its header. Reads the file's size only after the header, because a
 *  manifest may grow meanwhile. */
static int begin_copy(freezer *z, const kvi_dir_entry *f, kvi_os_file **file, uint64_t *size)
{
    kvi_os_dir *live = z->dir->live;
    kvi_file_name name;
    int err;

    z->sought = *f;
    kvi_dir_entry_name(f, name);
    err = live->ops->open(live, name, KVI_OS_READ, file);
    if (err)
        return err;
    err = (*file)->ops->read(*file, 0, z->header, sizeof z->header, &z->header_len);
    if (!err)
        err = (*file)->ops->size(*file, size);
    if (err)
        (void)(*file)->ops->close(*file);
    return err;
}

/** Adds the file to the frozen directory, with its bytes up to the offset end. */
static int finish_copy(freezer *z, kvi_os_file *file, uint64_t end, uint64_t size)
{
    /* If more than half of the file is needed, allocate memory for the whole file. That allocation
     * can use huge pages, which is cheaper than holding most of the file in small pages. */
    size_t len = (size_t)kvi_min_u64(end > size / 2 ? size : end, SIZE_MAX);
    size_t wanted = (size_t)kvi_min_u64(end, len);
    size_t at = kvi_min_size(z->header_len, wanted), got = 0;
    uint8_t *bytes;
    int err = kvi_lsm_frozen_dir_put(z->dir, &z->sought, len, size, &bytes);

    if (!err && at < wanted)
        err = file->ops->read(file, at, bytes + at, wanted - at, &got);
    if (err)
        return err;
    memcpy(bytes, z->header, at);
    memset(bytes + at + got, 0, len - at - got);
    z->copy = kvi_slice_of(bytes, len);
    return KV_OK;
}

static int copy_whole(freezer *z, const kvi_dir_entry *f)
{
    kvi_os_file *file;
    uint64_t size;
    int err = begin_copy(z, f, &file, &size);

    if (err)
        return err;
    err = finish_copy(z, file, size, size);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

/** Lowers *end to the offset just after the log's records and their end marker. Later bytes are
 *  unused, or the writer is changing them. If the log seems damaged, or a writer has encrypted the
 *  store meanwhile, leaves *end unchanged, so that recovery can judge the whole file. */
static int find_end(const freezer *z, kvi_os_file *file, uint64_t number, uint64_t *end)
{
    kvi_journal_reader reader;
    kvi_journal_record record;
    kvi_file_name name;
    int err;

    kvi_file_name_log(name, number);
    err = kvi_journal_reader_open(&reader, z->l->mem, file, name, KVI_JOURNAL_LOG,
                                  z->state.store.id, number, z->l->store.crypt);
    if (!err) {
        reader.cipher.crypt = NULL; /* skip decryption, because the payloads are not needed */
        while (!err)
            err = kvi_journal_reader_next(&reader, &record);
        if (err == KV_ENOTFOUND)
            *end = kvi_min_u64(reader.at + KVI_JOURNAL_END_LEN, *end);
        kvi_journal_reader_close(&reader);
    }
    return err == KV_ENOTFOUND || err == KV_ECORRUPT || err == KV_EFORMAT ? KV_OK : err;
}

/** A log's header names the next log. Removes that link from the copied header if the next log
 *  exists but was not copied, so that recovery does not report the next log as missing (freeze.h,
 *  rule 7). */
static void cut_link(freezer *z)
{
    uint8_t *link = z->header + KVI_JOURNAL_LINK_NOTE;
    kvi_file_name name;

    if (kvi_get_u64(link) == 0 || kvi_get_u64(link) == z->begun_log)
        return;
    kvi_file_name_log(name, kvi_get_u64(link));
    if (kvi_os_dir_lookup(z->dir->live, name) != KV_ENOENT)
        memset(link, 0, KVI_JOURNAL_NOTE_LEN);
}

/** Completes the copy of a log. Omits the log from the frozen directory if its header has changed
 *  meanwhile. Such a log was either flushed, or begun after the directory was listed. */
static int copy_records(freezer *z, const kvi_dir_entry *f, kvi_os_file *file, uint64_t size)
{
    uint8_t header[KVI_JOURNAL_HEADER_USED] = {0};
    uint64_t end = size;
    size_t got;
    int err = find_end(z, file, f->number, &end);

    if (!err)
        err = file->ops->read(file, 0, header, sizeof header, &got);
    if (err || memcmp(header, z->header, got) != 0)
        return err;
    cut_link(z);
    z->begun_log = kvi_get_u64(header + KVI_JOURNAL_AT_NUMBER);
    return finish_copy(z, file, end, size);
}

/** Copies a log. A file that only has the name of a log is not copied, because it may belong to
 *  another program and have any size. Recovery decides whether such a file is the store's
 *  (own_files.h). */
static int take_log(freezer *z, const kvi_dir_entry *f)
{
    kvi_os_entry entry;
    kvi_file_name name;
    kvi_os_file *file;
    uint64_t size;
    int err;

    kvi_dir_entry_name(f, name);
    err = z->dir->live->ops->stat(z->dir->live, name, &entry);
    if (err || entry.type != KVI_OS_REGULAR)
        return err;
    err = begin_copy(z, f, &file, &size);
    if (err == KV_EACCES)
        return kvi_lsm_frozen_dir_pass(z->dir, f);
    if (err)
        return err == KV_ENOENT ? KV_OK : err;
    if (z->header_len == KVI_JOURNAL_HEADER_LEN &&
        kvi_get_u32(z->header + KVI_JOURNAL_AT_MAGIC) == KVI_JOURNAL_MAGIC)
        err = copy_records(z, f, file, size);
    else
        err = kvi_lsm_frozen_dir_pass(z->dir, f);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

static bool has_logs_of(const kvi_dir_listing *a, const kvi_dir_listing *b)
{
    for (size_t i = 0; i < b->count; i++)
        if (b->files[i].kind == KVI_FILE_NAME_IS_LOG &&
            !kvi_dir_entries_have(a->files, a->count, &b->files[i]))
            return false;
    return true;
}

/** Copies the logs that were listed before, and then lists the directory again into *after. */
static int take_logs(freezer *z, const kvi_dir_listing *before, kvi_dir_listing *after)
{
    int err = KV_OK;

    for (size_t i = before->count; !err && i-- > 0;)
        if (before->files[i].kind == KVI_FILE_NAME_IS_LOG &&
            before->files[i].number >= z->state.min_log)
            err = take_log(z, &before->files[i]);
    if (!err)
        err = kvi_dir_listing_read(after, z->l->mem, z->dir->live);
    if (!err)
        z->disturbed |= !has_logs_of(before, after) || !has_logs_of(after, before);
    return err;
}

/* --- the manifest and its tables ---------------------------------------------------------- */

static void free_description(kvi_version_file *f, void *user)
{
    kvi_mem_free(((const freezer *)user)->l->mem, f);
}

/** Copies CURRENT and the manifest that it names. Loads the manifest's state if that has changed
 *  since the last copy. */
static int take_manifest(freezer *z)
{
    kvi_dir_entry f = {0, KVI_FILE_NAME_IS_CURRENT};
    uint8_t id[16];
    uint64_t hash;
    int err = copy_whole(z, &f);

    if (!err)
        err = kvi_current_read(&z->dir->base, id, &f.number);
    f.kind = KVI_FILE_NAME_IS_MANIFEST;
    if (!err)
        err = copy_whole(z, &f);
    if (err)
        return err;
    hash = kvi_hash64(z->copy.data, z->copy.len, 0);
    if (z->state.version && hash == z->manifest_hash)
        return KV_OK;
    kvi_lsm_frozen_dir_retain(z->dir, f.kind, &(kvi_dir_listing){.files = &f, .count = 1}, 0);
    z->disturbed |= z->state.version != NULL;
    z->manifest_hash = hash;
    kvi_version_unref(z->state.version);
    z->state.version = NULL;
    return kvi_manifest_load(z->l->mem, &z->dir->base, z->l->store.crypt, free_description, z,
                             &z->state);
}

/** Keeps exactly the tables of z->state open. Opens the newest first, because the writer deletes
 *  those soonest. */
static int hold_tables(freezer *z)
{
    const kvi_version *v = z->state.version;
    kvi_dir_listing tables;
    int err = KV_OK;

    kvi_dir_listing_init(&tables, z->l->mem);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; !err && i < v->level[level].count; i++) {
            const kvi_dir_entry f = {v->level[level].files[i]->number, KVI_FILE_NAME_IS_TABLE};

            err = kvi_buf_append(&tables.bytes, &f, sizeof f);
        }
    kvi_dir_listing_sort(&tables);
    kvi_lsm_frozen_dir_retain(z->dir, KVI_FILE_NAME_IS_TABLE, &tables, 0);
    for (size_t i = tables.count; !err && i-- > 0;) {
        z->sought = tables.files[i];
        err = kvi_lsm_frozen_dir_hold(z->dir, &z->sought, z->l->map_files);
    }
    if (err == KV_EMFILE)
        kvi_error_note("cannot keep all %zu tables open, as a reader beside a writer must: raise "
                       "the limit of open files (ulimit -n)",
                       tables.count);
    kvi_dir_listing_free(&tables);
    return err;
}

static int take_manifest_and_tables(freezer *z)
{
    int err = take_manifest(z);

    return err ? err : hold_tables(z);
}

static int copy_header(freezer *z, const kvi_dir_entry *f)
{
    kvi_os_file *file;
    uint64_t size;
    int err = begin_copy(z, f, &file, &size);

    if (err)
        return err;
    err = finish_copy(z, file, z->header_len, size);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

/** Adds the listed files that are not in the copied manifest and may prove that the manifest is
 *  outdated (freeze.h, 9). */
static int take_newer_files(freezer *z, const kvi_dir_listing *before)
{
    kvi_os_dir *live = z->dir->live;
    uint8_t id[16];
    uint64_t manifest_no = z->state.manifest_no;
    int err = KV_OK;

    for (const kvi_dir_entry *f = before->files; !err && f < before->files + before->count; f++) {
        bool has_data = (f->kind == KVI_FILE_NAME_IS_TABLE && f->number >= z->state.next_file) ||
                        (f->kind == KVI_FILE_NAME_IS_LOG && f->number < z->state.min_log);
        bool is_manifest =
            f->kind == KVI_FILE_NAME_IS_MANIFEST && f->number != z->state.manifest_no;
        kvi_os_entry entry = {.type = KVI_OS_ABSENT};
        kvi_file_name name;

        kvi_dir_entry_name(f, name);
        if (has_data || is_manifest)
            err = live->ops->stat(live, name, &entry);
        if (!err && entry.type == KVI_OS_REGULAR)
            err = has_data ? kvi_lsm_frozen_dir_hold(z->dir, f, false) : copy_header(z, f);
        if (!err && is_manifest) /* the writer may have switched to this manifest meanwhile */
            err = kvi_current_read(live, id, &manifest_no);
        if (err == KV_ENOENT || err == KV_EACCES)
            err = KV_OK;
    }
    z->disturbed |= manifest_no != z->state.manifest_no;
    return err;
}

/* --- the whole freezing ------------------------------------------------------------------- */

int kvi_lsm_freeze_spoiled(const kvi_lsm *l, kvi_lsm_race *race)
{
    race->spoiled++;
    kvi_os_log(&l->env, KV_LOG_DEBUG, "freeze-spoiled", kvi_log_number("attempt", race->spoiled),
               kvi_log_text("error", kvi_error_detail()));
    if (race->spoiled < KVI_LSM_FREEZE_ATTEMPTS_MAX)
        return KVI_AGAIN;
    return kvi_error_set(KV_EBUSY,
                         "cannot read the store beside its writer: the files changed during each "
                         "of %u attempts; try again",
                         race->spoiled);
}

/** Repeats a step while it fails on a missing file, which the writer may have deleted. If the same
 *  file is missing twice in a row, the store is damaged. */
static int repeat(freezer *z, int (*step)(freezer *))
{
    kvi_dir_entry missed = {0, KVI_FILE_NAME_OTHER};
    kvi_file_name name;
    int err;

    while ((err = step(z)) == KV_ENOENT && z->sought.kind != KVI_FILE_NAME_IS_CURRENT) {
        kvi_dir_entry_name(&z->sought, name);
        if (kvi_dir_entry_cmp(&missed, &z->sought) == 0)
            return kvi_error_set(KV_ECORRUPT, "%s is missing", name);
        missed = z->sought;
        err = kvi_lsm_freeze_spoiled(z->l, z->race);
        if (err != KVI_AGAIN)
            break;
    }
    return err;
}

int kvi_lsm_freeze(kvi_lsm *l, kvi_lsm_race *race)
{
    freezer z = {.l = l, .race = race};
    kvi_dir_listing before, remaining;
    int err = kvi_lsm_frozen_dir_new(l->mem, l->dir, &z.dir);

    if (err)
        return err;
    l->dir = &z.dir->base;
    kvi_dir_listing_init(&before, l->mem);
    kvi_dir_listing_init(&remaining, l->mem);
    err = repeat(&z, take_manifest);
    if (!err)
        err = kvi_dir_listing_read(&before, l->mem, z.dir->live);
    if (!err)
        err = take_logs(&z, &before, &remaining);
    if (!err)
        err = repeat(&z, take_manifest_and_tables);
    if (!err)
        kvi_lsm_frozen_dir_retain(z.dir, KVI_FILE_NAME_IS_LOG, &remaining, z.state.min_log);
    if (!err && !z.disturbed && !l->salvage.wanted)
        err = take_newer_files(&z, &before);
    if (!err)
        l->raced = race->disturbed = z.disturbed;
    kvi_dir_listing_free(&before);
    kvi_dir_listing_free(&remaining);
    kvi_version_unref(z.state.version);
    return err;
}
