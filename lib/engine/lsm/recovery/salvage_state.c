/*
 * Reconstructs the contents of the manifest from other files; see salvage.h.
 *
 * 1. The checksums of all files depend on the store's identity. The identity is in CURRENT and in
 *    the header of each log and manifest. Without one of these files, nothing can be read. CURRENT
 *    counts as missing if no log or manifest has the identity in CURRENT, and two of them agree on
 *    another identity.
 * 2. The newest manifest can replace the one that CURRENT named if it is intact, all of its tables
 *    exist, and no other file has later writes (salvage_newer.c).
 * 3. Otherwise each table that can be opened belongs to the store. Some may have been compacted but
 *    not deleted yet, or may be incomplete. Merging them by sequence does no harm, except that a
 *    deleted key may reappear if its delete was compacted away.
 * 4. Range tombstones are only in the manifest. The tombstones that can still be read are applied,
 *    because they hide only older entries.
 * 5. The keyring is that of the newest file that has one, because CURRENT may be an older copy. The
 *    key is checked against that keyring before any other file is judged. A CURRENT with an older
 *    keyring counts as missing.
 * 6. Anyone can forge an unencrypted table, and the holder of an old key can forge a table from
 *    before the key change. So a table that no manifest names is accepted only if the options allow
 *    that. An unencrypted table needs KV_ENCRYPT_EXISTING, and a table with an old secret needs
 *    that flag or old_store_key.
 * 7. The table format is the highest that the manifest or a table has. So every release that could
 *    read the store can still read it after the salvage.
 */
#include "engine/journal/journal_check.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/keyspace.h"
#include "engine/lsm/recovery/own_files.h"
#include "engine/lsm/recovery/recover.h"
#include "engine/manifest/manifest.h"
#include "engine/manifest/version_impl.h"
#include "engine/sstable/table.h"
#include "system/base/check.h"

/* --- the store's identity ----------------------------------------------------------------- */

enum { HEADER_LEN = (int)KVI_JOURNAL_AT_KEYRING + KVI_KEYRING_LEN };

static bool is_journal(const kvi_dir_entry *f)
{
    return f->kind == KVI_FILE_NAME_IS_MANIFEST || f->kind == KVI_FILE_NAME_IS_LOG;
}

/** Reads a journal's header. Returns KV_ENOTFOUND unless the file begins with an intact one. */
static int read_header(kvi_os_dir *dir, const kvi_dir_entry *f, uint8_t header[HEADER_LEN])
{
    kvi_os_file *file;
    kvi_file_name name;
    size_t len = 0;
    int r;

    kvi_dir_entry_name(f, name);
    r = dir->ops->open(dir, name, KVI_OS_READ, &file);
    if (r != KV_OK)
        return r == KV_ENOMEM || r == KV_EMFILE ? r : KV_ENOTFOUND;
    memset(header, 0, HEADER_LEN);
    r = file->ops->read(file, 0, header, HEADER_LEN, &len);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    if (r < 0 || len < KVI_JOURNAL_HEADER_USED ||
        kvi_get_u32(header + KVI_JOURNAL_AT_MAGIC) != KVI_JOURNAL_MAGIC ||
        kvi_get_u64(header + KVI_JOURNAL_AT_CHECKSUM) != kvi_journal_header_sum(header))
        return KV_ENOTFOUND;
    return KV_OK;
}

/** Sets l->store.id from the header of any journal. */
static int read_identity(kvi_lsm *l, const kvi_dir_listing *files)
{
    uint8_t header[HEADER_LEN];
    int r = KV_ENOTFOUND;

    for (size_t i = files->count; r == KV_ENOTFOUND && i > 0; i--)
        if (is_journal(&files->files[i - 1]))
            r = read_header(l->dir, &files->files[i - 1], header);
    if (r == KV_OK)
        memcpy(l->store.id, header + KVI_JOURNAL_AT_STORE, sizeof l->store.id);
    if (r != KV_ENOTFOUND)
        return r;
    return kvi_error_set(KV_ECORRUPT,
                         "cannot read the tables: their checksums depend on the store's identity, "
                         "which cannot be read from CURRENT, a manifest or a log");
}

/** Sets *foreign to whether the file CURRENT is from another store. l->store.id was read from
 *  CURRENT. The file is foreign if no log or manifest has that id, and two of them agree on another
 *  id. */
static int check_current(const kvi_lsm *l, const kvi_dir_listing *files, bool *foreign)
{
    uint8_t header[HEADER_LEN], previous[sizeof l->store.id];
    const uint8_t *id = header + KVI_JOURNAL_AT_STORE;
    bool confirmed = false, agree = false;

    memcpy(previous, l->store.id, sizeof previous);
    for (size_t i = 0; !confirmed && i < files->count; i++) {
        const kvi_dir_entry *f = &files->files[i];
        int r = is_journal(f) ? read_header(l->dir, f, header) : KV_ENOTFOUND;

        if (r == KV_ENOTFOUND)
            continue;
        if (r != KV_OK)
            return r;
        confirmed = memcmp(id, l->store.id, sizeof previous) == 0;
        agree = agree || memcmp(id, previous, sizeof previous) == 0;
        memcpy(previous, id, sizeof previous);
    }
    *foreign = agree && !confirmed;
    return KV_OK;
}

/** Unlocks the newest intact keyring in the header of a log or manifest, because CURRENT may be an
 *  older copy. If the keyring of CURRENT is unlocked already, `newest` is the manifest number in
 *  CURRENT. Otherwise `newest` is 0. */
static int find_keyring(kvi_lsm *l, const kvi_dir_listing *files, uint64_t newest)
{
    /* If no keyring is found, the store is unencrypted. */
    int result = newest ? KV_OK : KV_ENOTFOUND;

    for (size_t i = 0; i < files->count; i++) {
        const kvi_dir_entry *f = &files->files[i];
        uint8_t header[HEADER_LEN];
        int r = is_journal(f) && f->number > newest ? read_header(l->dir, f, header) : KV_ENOTFOUND;

        if (r != KV_OK && r != KV_ENOTFOUND)
            return r;
        if (r != KV_OK || kvi_get_u32(header + KVI_JOURNAL_AT_FORMAT) != KVI_CRYPT_FORMAT ||
            memcmp(header + KVI_JOURNAL_AT_STORE, l->store.id, sizeof l->store.id) != 0)
            continue;
        r = kvi_crypt_unlock(l->store.crypt, l->store.id, header + KVI_JOURNAL_AT_KEYRING);
        if (r != KV_ECORRUPT)
            newest = f->number;
        if (r != KV_ECORRUPT || result == KV_ENOTFOUND)
            result = r;
    }
    return result == KV_ENOTFOUND ? kvi_crypt_unlock(l->store.crypt, l->store.id, NULL) : result;
}

/** Sets l->store.id, and lists the files that are recognized without a manifest. Sets *named to the
 *  number of the manifest that CURRENT names, or to 0 if CURRENT or that manifest is missing. */
static int find_identity(kvi_lsm *l, kvi_dir_listing *files, uint64_t *named)
{
    kvi_dir_entry manifest = {0, KVI_FILE_NAME_IS_MANIFEST};
    bool current =
        kvi_current_unlock(l->dir, l->store.crypt, l->store.id, &manifest.number) == KV_OK;
    const kvi_lsm_known known = {.prover = {l->mem, l->dir, current ? l->store.id : NULL},
                                 .manifest_no = manifest.number};
    int r = kvi_lsm_own_files_read(files, &known);
    bool foreign = false;

    if (r == KV_OK && current)
        r = check_current(l, files, &foreign);
    if (foreign)
        manifest.number = 0;
    *named = kvi_dir_entries_have(files->files, files->count, &manifest) ? manifest.number : 0;
    if (r == KV_OK && (!current || foreign))
        r = read_identity(l, files);
    if (r == KV_OK)
        r = find_keyring(l, files, manifest.number);
    if (*named < kvi_crypt_newest_from(l->store.crypt))
        *named = 0;
    return r;
}

/* --- manifests ---------------------------------------------------------------------------- */

/** Reads as much of one manifest as possible, and sets *whole if that is all of it. Returns
 *  KV_ENOTFOUND if nothing can be read. Appends the numbers of the tables that the manifest's edits
 *  have removed to `removed`. */
static int read_manifest(kvi_lsm *l, uint64_t number, kvi_manifest_state *out, kvi_buf *removed,
                         bool *whole)
{
    kvi_file_name name;
    int r;

    kvi_file_name_manifest(name, number);
    out->store = l->store;
    r = kvi_manifest_salvage(l->mem, l->dir, number, kvi_lsm_file_obsolete, l, out, removed, whole);
    if (r != KV_OK) {
        r = kvi_lsm_salvage_accept_loss(l, name, r);
        return r == KV_OK ? KV_ENOTFOUND : r;
    }
    if (!*whole)
        r = kvi_lsm_salvage_accept_loss(
            l, name, kvi_error_set(KV_ECORRUPT, "%s: only a part of it can be read", name));
    if (r != KV_OK)
        kvi_version_unref(out->version);
    return r;
}

/**
 * Reads the manifest that CURRENT named or, if that fails, the newest one that can be read at least
 * in part. Returns KV_ENOTFOUND if there is none. Sets *whole if the manifest that was read can be
 * trusted as much as the one that CURRENT named.
 *
 * A manifest that is newer than the one CURRENT names is from an unfinished salvage, and is not
 * trusted. Such a manifest does not record which tables were removed earlier, and those tables may
 * have data that was deleted since.
 */
static int read_manifests(kvi_lsm *l, const kvi_dir_listing *files, uint64_t named,
                          kvi_manifest_state *out, kvi_buf *removed, bool *whole)
{
    const kvi_dir_entry current = {named, KVI_FILE_NAME_IS_MANIFEST};
    bool newest = true;
    int r = KV_ENOTFOUND;

    if (kvi_dir_entries_have(files->files, files->count, &current))
        r = read_manifest(l, named, out, removed, whole);
    for (size_t i = files->count; r == KV_ENOTFOUND && i > 0; i--) {
        const kvi_dir_entry *f = &files->files[i - 1];

        if (f->kind != KVI_FILE_NAME_IS_MANIFEST || f->number == named)
            continue;
        r = read_manifest(l, f->number, out, removed, whole);
        *whole = *whole && named == 0 && newest;
        newest = false;
    }
    return r;
}

/* --- tables ------------------------------------------------------------------------------- */

/** If the store's layout (its kind, such as standalone) was lost with the manifest, derives it from
 *  the keys of this table. */
static int note_keys(kvi_lsm *l, kvi_sst_table *t)
{
    kvi_cursor *c;
    int r;

    if (!l->salvage.guessed)
        return KV_OK;
    r = kvi_sst_table_cursor(t, KVI_SST_SKIP_DAMAGED, &c);
    if (r != KV_OK)
        return r;
    for (unsigned copy = 0; r == KV_OK && copy < 2; copy++) {
        r = c->ops->seek(c, kvi_keyspace_node_key(copy), KVI_TAG_NEWEST);
        if (r == KV_OK && c->valid)
            kvi_lsm_salvage_note_key(l, c->key);
    }
    c->ops->close(c);
    return r;
}

static int file_of(kvi_lsm *l, kvi_sst_table *t, uint64_t number, uint64_t size,
                   kvi_version_file **out)
{
    const kvi_sst_meta *m = kvi_sst_table_meta(t);
    const kvi_version_file_info info = {number,     size,       m->entries,  m->deletes,
                                        m->seq_min, m->seq_max, m->smallest, m->largest};
    const char *fault = kvi_version_file_info_fault(&info);

    if (fault)
        return kvi_error_set(KV_ECORRUPT, "table %06llu.sst: %s", (unsigned long long)number,
                             fault);
    *out = kvi_version_file_new(l->mem, &info, kvi_lsm_file_obsolete, l);
    return *out ? KV_OK : kvi_error_set(KV_ENOMEM, "cannot allocate memory for a table");
}

/** Returns the entry of v for the table with this file number, or NULL. */
static kvi_version_file *find_known(const kvi_version *v, uint64_t number)
{
    for (uint32_t level = 0; v && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->number == number)
                return v->level[level].files[i];
    return NULL;
}

/** Opens the table. If it is damaged, but a manifest describes it (`known`), opens what can still
 *  be read of it. */
static int open_file(kvi_lsm *l, const char *name, uint64_t number, const kvi_version_file *known,
                     kvi_os_file *file, kvi_sst_table **out)
{
    int r = kvi_sst_table_open(&l->sst, file, number, out);

    if (r == KV_ECORRUPT && known) {
        const kvi_sst_built recorded = kvi_lsm_file_recorded(known);

        r = kvi_lsm_salvage_accept_loss(l, name, r);
        if (r == KV_OK)
            r = kvi_sst_table_open_damaged(&l->sst, file, number, &recorded, out);
    }
    return r;
}

/** Returns whether the store may accept this table although no manifest names it. A table that is
 *  not encrypted with the newest key could be forged, so the options must allow it explicitly. */
static bool accepts_unnamed(const kvi_crypt *crypt, uint64_t number)
{
    const kvi_crypt_keys keys = kvi_crypt_keys_of(crypt);

    return !kvi_crypt_is_old(crypt, number) || keys.accepts_plain ||
           (keys.old_key.len > 0 && kvi_crypt_covers(crypt, number));
}

static int open_table(kvi_lsm *l, uint64_t number, const char *name, kvi_version_file *known,
                      kvi_version_file **out)
{
    kvi_sst_table *t;
    kvi_os_file *file;
    uint64_t size;
    int r;

    if (!known && !accepts_unnamed(l->store.crypt, number))
        return kvi_error_set(KV_EKEY,
                             "cannot salvage %s: it %s, and no manifest names it; "
                             "add KV_ENCRYPT_EXISTING to accept it, or move it away",
                             name,
                             kvi_crypt_covers(l->store.crypt, number) ? "has an earlier key"
                                                                      : "is not encrypted");
    r = l->dir->ops->open(l->dir, name, KVI_OS_READ, &file);
    if (r != KV_OK)
        return r;
    r = file->ops->size(file, &size);
    if (r == KV_OK)
        r = kvi_crypt_file_reader(l->store.crypt, l->mem, number, &file);
    if (r == KV_OK)
        r = open_file(l, name, number, known, file, &t);
    if (r != KV_OK) {
        if (file)
            (void)file->ops->close(file); /* read-only, so an error loses nothing */
        return r;
    }
    l->store.columns = l->store.columns || kvi_sst_table_meta(t)->format == KVI_SST_FORMAT;
    r = note_keys(l, t);
    if (r == KV_OK && known) {
        kvi_version_file_ref(known);
        *out = known;
    } else if (r == KV_OK) {
        r = file_of(l, t, number, size, out);
    }
    kvi_sst_table_close(t);
    return r;
}

static bool is_removed(const kvi_buf *removed, uint64_t table)
{
    for (size_t at = 0; at < removed->len; at += sizeof table)
        if (memcmp(removed->data + at, &table, sizeof table) == 0)
            return true;
    return false;
}

/** Appends a referenced description to `files` for each table that can be opened, unless a manifest
 *  has removed that table. `known` is a manifest's version that may describe some of them, or
 *  NULL. */
static int open_tables(kvi_lsm *l, const kvi_dir_listing *listing, const kvi_buf *removed,
                       const kvi_version *known, kvi_buf *files)
{
    for (size_t i = 0; i < listing->count; i++) {
        const kvi_dir_entry *f = &listing->files[i];
        kvi_version_file *file = NULL;
        kvi_file_name name;
        int r;

        if (f->kind != KVI_FILE_NAME_IS_TABLE || is_removed(removed, f->number))
            continue;
        kvi_dir_entry_name(f, name);
        r = kvi_lsm_salvage_accept_loss(
            l, name, open_table(l, f->number, name, find_known(known, f->number), &file));
        if (r == KV_OK && file)
            r = kvi_buf_append(files, &file, sizeof file);
        if (r != KV_OK) {
            if (file)
                kvi_version_file_unref(file);
            return r;
        }
    }
    return KV_OK;
}

/** Returns the deepest level in which the table overlaps no other, or 0 if there is none. Tables
 *  must come in the order of their keys. */
static uint32_t place(const kvi_version_file *last[KVI_LSM_LEVELS], kvi_version_file *f)
{
    for (uint32_t level = KVI_LSM_LEVELS - 1; level > 0; level--)
        if (!last[level] || kvi_slice_cmp(last[level]->largest, f->smallest) < 0) {
            last[level] = f;
            return level;
        }
    return 0;
}

/** Replaces s->version by a version of these tables, with the range tombstones of the old one.
 *  Takes over the references to the tables. */
static int arrange(kvi_lsm *l, kvi_version_file **files, uint32_t count, kvi_manifest_state *s)
{
    const kvi_version_file *last[KVI_LSM_LEVELS] = {NULL};
    kvi_version *empty, *v;
    kvi_version_edit edit;
    int r = KV_OK;

    kvi_version_edit_init(&edit, l->mem);
    kvi_version_files_sort(files, count, 1);
    for (uint32_t i = 0; i < count; i++) {
        s->flushed_seq = kvi_max_u64(s->flushed_seq, files[i]->seq_max);
        if (r == KV_OK)
            r = kvi_version_edit_add(&edit, place(last, files[i]), files[i]);
        else
            kvi_version_file_unref(files[i]);
    }
    if (r == KV_OK && s->version)
        r = kvi_range_tombstone_edit_add_all(&edit.ranges, s->version->ranges);
    if (r == KV_OK)
        r = kvi_version_new(l->mem, &empty);
    if (r == KV_OK) {
        r = kvi_version_apply(empty, &edit, &v);
        kvi_version_unref(empty);
    }
    kvi_version_edit_deinit(&edit);
    if (r != KV_OK)
        return r;
    if (s->version)
        kvi_lsm_salvage_log_losses(l, s->version, v);
    kvi_version_unref(s->version);
    s->version = v;
    return KV_OK;
}

static int collect_tables(kvi_lsm *l, const kvi_dir_listing *listing, const kvi_buf *removed,
                          kvi_manifest_state *s)
{
    kvi_buf files;
    uint32_t count;
    int r;

    kvi_buf_init(&files, l->mem);
    l->sst.damaged = kvi_lsm_salvage_note_table;
    r = open_tables(l, listing, removed, s->version, &files);
    l->sst.damaged = kvi_lsm_damage_report;
    count = (uint32_t)(files.len / sizeof(kvi_version_file *));
    if (r == KV_OK) {
        r = arrange(l, (kvi_version_file **)(void *)files.data, count, s);
    } else {
        for (uint32_t i = 0; i < count; i++)
            kvi_version_file_unref(((kvi_version_file **)(void *)files.data)[i]);
    }
    kvi_buf_deinit(&files);
    return r;
}

/* --- the whole salvage -------------------------------------------------------------------- */

/** Chooses new hash seeds and a layout for the store, because the old ones were lost with the
 *  manifest. The causal contexts of clients become invalid, because their MACs need the lost
 *  seed. */
static int guess(kvi_lsm *l, kvi_manifest_state *s)
{
    uint64_t seeds[2];
    int r = kvi_os_rand_numbers(l->env.rand, seeds, 2);

    /* Logs from before the last change of the encryption key are not needed, because that change
     * has flushed them. */
    *s = (kvi_manifest_state){.min_log = kvi_crypt_newest_from(l->store.crypt)};
    s->next_file = kvi_max_u64(s->min_log, 1) + 1;
    l->store.filter_seed = seeds[0];
    l->store.context_seed = seeds[1];
    kvi_lsm_set_layout(l, KV_ORDERED);
    l->salvage.guessed = l->sst.ignore_filters = true;
    s->store = l->store;
    return r;
}

/** Lists the store's files again, because the store's id and the state s are now known, and help to
 *  recognize its files. */
static int list_again(kvi_lsm *l, kvi_dir_listing *files, uint64_t named,
                      const kvi_manifest_state *s)
{
    const kvi_lsm_known known = {
        .prover = {l->mem, l->dir, l->store.id}, .manifest_no = named, .state = s};

    return kvi_lsm_own_files_read(files, &known);
}

static int find_state(kvi_lsm *l, kvi_dir_listing *files, kvi_buf *removed, kvi_manifest_state *out)
{
    kvi_manifest_state s = {.next_file = 2};
    uint64_t named;
    bool whole = false;
    int r = find_identity(l, files, &named);

    if (r != KV_OK)
        return r;
    r = read_manifests(l, files, named, &s, removed, &whole);
    if (r == KV_ENOTFOUND)
        r = guess(l, &s);
    if (r != KV_OK)
        return r;
    kvi_lsm_set_identity(l, &s.store);
    r = list_again(l, files, named, &s);
    whole = whole && !l->salvage.outdated && s.version &&
            kvi_manifest_check_tables(files, s.version) == KV_OK;
    if (r == KV_OK && !whole) {
        l->salvage.mixed = true;
        s.closed = (kvi_manifest_closed){0};
        /* A lost manifest edit may have made the log numbered min_log obsolete. */
        s.has_log = false;
        r = kvi_lsm_salvage_accept_loss(
            l, NULL,
            kvi_error_set(
                KV_ECORRUPT,
                "older values and deleted keys may reappear, because later writes may be lost"));
    }
    if (r == KV_OK && !whole)
        r = collect_tables(l, files, removed, &s);
    if (r != KV_OK) {
        kvi_version_unref(s.version);
        return r;
    }
    s.store = l->store;
    *out = s;
    return KV_OK;
}

int kvi_lsm_salvage_state(kvi_lsm *l, kvi_dir_listing *files, int err, kvi_manifest_state *out)
{
    kvi_buf removed; /* the numbers of removed tables, as uint64_t */
    int r;

    if (err == KV_ENOENT)
        err = kvi_error_set(KV_ECORRUPT, "%s is missing", KVI_FILE_NAME_CURRENT);
    r = kvi_lsm_salvage_accept_loss(l, NULL, err);
    if (r != KV_OK)
        return r;
    kvi_buf_init(&removed, l->mem);
    r = find_state(l, files, &removed, out);
    kvi_buf_deinit(&removed);
    return r;
}
