/*
 * Reads the manifest that CURRENT names; see manifest.h for the contract.
 *
 * While edits are read, file objects are created and freed without calls of the caller's
 * on_obsolete. The files that remain at the end are handed to the caller.
 */
#include <inttypes.h>

#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest.h"
#include "engine/manifest/manifest_record.h"
#include "engine/manifest/version_builder.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct loader {
    const kvi_mem *mem;
    /* The manifest that takes over the open file after the load; NULL: the file is closed. */
    kvi_manifest *keep;
    uint64_t salt;
    bool salvage; /* on damage, do not fail, but load the state before the first damaged record */
    bool cut;     /* there was a damaged record */
    kvi_buf *removed; /* receives the numbers of removed tables, or NULL */
    kvi_file_name name;
    bool has_first;
    kvi_manifest_state state; /* state.version is set only when loading ends */
    kvi_version_builder builder;
} loader;

static void free_file(kvi_version_file *f, void *user)
{
    const loader *l = user;

    kvi_mem_free(l->mem, f);
}

static int take_record(loader *l, const kvi_manifest_record *r)
{
    kvi_manifest_state *s = &l->state;

    if (r->has_store == l->has_first)
        return kvi_error_set(KV_ECORRUPT, l->has_first ? "the store's identity is recorded twice"
                                                       : "the store's identity is missing");
    if (r->has_store) {
        s->store.layout = r->store.layout;
        s->store.filter_seed = r->store.filter_seed;
        s->store.context_seed = r->store.context_seed;
        s->store.copy = r->store.copy;
        s->store.columns = r->store.columns;
        l->has_first = true;
    }
    s->flushed_seq = kvi_max_u64(s->flushed_seq, r->edit.flushed_seq);
    s->min_log = kvi_max_u64(s->min_log, r->edit.min_log);
    s->next_file = kvi_max_u64(s->next_file, r->edit.next_file);
    for (uint32_t i = 0; i < r->edit.add_count; i++)
        s->next_file = kvi_max_u64(s->next_file, r->edit.adds[i].file->number + 1);
    return kvi_version_builder_apply(&l->builder, &r->edit);
}

static int load_record(loader *l, const kvi_journal_record *record)
{
    kvi_manifest_record r;
    int err = kvi_manifest_decode(l->mem, record->payload, record->count, free_file, l, &r);

    if (!err) {
        err = take_record(l, &r);
        kvi_version_edit_deinit(&r.edit);
    }
    if (err == KV_ECORRUPT || err == KV_EFORMAT)
        return kvi_error_set(err, "%s: record at offset %" PRIu64 ": %s", l->name, record->offset,
                             kvi_error_detail());
    return err;
}

/* Hands the open file of a manifest that was read to its end over to l->keep. */
static void keep(const loader *l, kvi_os_file *file, const kvi_journal_reader *reader,
                 uint64_t full_end)
{
    kvi_journal_adopt(&l->keep->journal, file, reader, l->salt);
    l->keep->full_end = full_end;
    l->keep->bytes = reader->file_size;
    l->keep->closed = l->state.closed;
    l->keep->stamp = l->state.stamp;
    l->keep->reserved = l->state.next_file;
    l->keep->first_log = l->state.has_log ? l->state.min_log : 0;
    for (uint32_t i = 0; reader->cipher.crypt && i < l->builder.count; i++)
        l->keep->names_old_table |=
            kvi_crypt_is_old(reader->cipher.crypt, l->builder.entries[i].number);
    /* Space after the last record does not count as preallocated, even if the file is longer. A
     * power failure may lose the zeros that preallocated it, but keep the file's size. */
    l->keep->end = l->keep->prepared = reader->at;
}

/* Reads the notes in a manifest's header, after all of its records were read. */
static int load_notes(loader *l, kvi_journal_reader *reader)
{
    kvi_manifest_closed *closed = &l->state.closed;
    kvi_journal_note note;
    bool there;
    int err = kvi_journal_reader_note(reader, KVI_JOURNAL_FILE_NOTE, &note, &there);

    l->state.manifest_no = reader->file_no;
    l->state.stamp = (kvi_manifest_stamp){note.numbers[0], note.numbers[1]};
    if (!err)
        err = kvi_time_note_read(reader, &l->state.time);
    if (!err)
        err = kvi_journal_reader_note(reader, KVI_JOURNAL_NOTE, &note, &there);
    l->state.has_log = l->state.min_log > 0 && (reader->link.numbers[0] == l->state.min_log ||
                                                reader->link.numbers[1] == l->state.min_log);
    l->state.has_link = reader->link.numbers[2] > 0;
    l->state.next_file = kvi_max_u64(l->state.next_file, reader->link.numbers[2]);
    l->state.finished = reader->finished && reader->at == reader->synced;
    if (err || !l->state.finished)
        return err;
    if (there && note.numbers[1] == reader->generation && note.numbers[2] == reader->synced)
        closed->last_log = note.numbers[0];
    err = kvi_journal_reader_note(reader, KVI_JOURNAL_LAST_NOTE, &note, &there);
    if (!err && there && note.numbers[1] == reader->generation) {
        closed->last_seq = note.numbers[0];
        closed->newest_log = note.numbers[2];
    }
    return err;
}

static int open_reader(const loader *l, kvi_os_file *file, uint64_t manifest_no,
                       kvi_journal_reader *out)
{
    int err = kvi_journal_reader_open(out, l->mem, file, l->name, KVI_JOURNAL_MANIFEST,
                                      l->state.store.id, manifest_no, l->state.store.crypt);

    if (err != KV_ECORRUPT || !l->salvage)
        return err;
    return kvi_journal_reader_open_headless(out, l->mem, file, l->name, KVI_JOURNAL_MANIFEST,
                                            l->state.store.id, manifest_no, l->state.store.crypt);
}

static int load_records(loader *l, kvi_os_file *file, uint64_t manifest_no)
{
    kvi_journal_reader reader;
    kvi_journal_record record;
    uint64_t full_end = 0;
    int err = open_reader(l, file, manifest_no, &reader);

    if (err)
        return err;
    do {
        err = kvi_journal_reader_next(&reader, &record);
        l->cut = err == KV_ECORRUPT && l->salvage;
        if (l->cut)
            err = KV_ENOTFOUND;
        if (!err)
            err = load_record(l, &record);
        if (!err && full_end == 0)
            full_end = reader.at;
    } while (!err);
    /* This is corruption, because CURRENT never names an incomplete manifest. */
    if (err == KV_ENOTFOUND && !l->has_first)
        err = kvi_error_set(KV_ECORRUPT, "%s: its first record is missing or damaged", l->name);
    if (err == KV_ENOTFOUND)
        err = load_notes(l, &reader);
    if (!err && l->keep)
        keep(l, file, &reader, full_end);
    kvi_journal_reader_close(&reader);
    return err;
}

static int load_file(loader *l, kvi_os_dir *dir, uint64_t manifest_no)
{
    kvi_os_file *file;
    int err;

    kvi_file_name_manifest(l->name, manifest_no);
    if (manifest_no < kvi_crypt_newest_from(l->state.store.crypt))
        return kvi_error_set(KV_ECORRUPT, "%s is older than the store's key", l->name);
    err = dir->ops->open(dir, l->name, l->keep ? KVI_OS_WRITE : KVI_OS_READ, &file);
    if (err == KV_ENOENT)
        return kvi_error_set(KV_ECORRUPT, "%s names %s, which is missing", KVI_FILE_NAME_CURRENT,
                             l->name);
    if (err)
        return err;
    err = load_records(l, file, manifest_no);
    if (err || !l->keep)
        (void)file->ops->close(file); /* nothing was written */
    if (err)
        return err;
    l->state.next_file = kvi_max_u64(l->state.next_file, manifest_no + 1);
    err = kvi_version_builder_finish(&l->builder, &l->state.version);
    if (err == KV_ECORRUPT)
        return kvi_error_set(err, "%s: %s", l->name, kvi_error_detail());
    return err;
}

/* Collects the tables that an edit removed and no later one added again. */
static int note_removed(const loader *l)
{
    int err = KV_OK;

    for (uint32_t i = 0; l->removed && !err && i < l->builder.count; i++)
        if (!l->builder.entries[i].file)
            err = kvi_buf_append(l->removed, &l->builder.entries[i].number, sizeof(uint64_t));
    return err;
}

static void hand_over(kvi_version *v, kvi_version_obsolete_fn *on_obsolete, void *user)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            v->level[level].files[i]->on_obsolete = on_obsolete;
            v->level[level].files[i]->user = user;
        }
}

static int load_number(loader *l, kvi_os_dir *dir, uint64_t manifest_no,
                       kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_state *out)
{
    int err;

    KVI_ASSERT(on_obsolete);
    kvi_version_builder_init(&l->builder, l->mem);
    err = load_file(l, dir, manifest_no);
    if (!err)
        err = note_removed(l);
    kvi_version_builder_deinit(&l->builder); /* the version has its own references */
    if (err)
        return err;
    hand_over(l->state.version, on_obsolete, user);
    *out = l->state;
    return KV_OK;
}

static int load(loader *l, kvi_os_dir *dir, kvi_version_obsolete_fn *on_obsolete, void *user,
                kvi_manifest_state *out)
{
    uint64_t manifest_no;
    int err = kvi_current_unlock(dir, l->state.store.crypt, l->state.store.id, &manifest_no);

    if (err)
        return err;
    if (manifest_no > KVI_VERSION_FILE_NO_MAX)
        return kvi_error_set(KV_ECORRUPT, "%s: the manifest's number is out of range",
                             KVI_FILE_NAME_CURRENT);
    return load_number(l, dir, manifest_no, on_obsolete, user, out);
}

int kvi_manifest_salvage(const kvi_mem *mem, kvi_os_dir *dir, uint64_t manifest_no,
                         kvi_version_obsolete_fn *on_obsolete, void *user,
                         kvi_manifest_state *state, kvi_buf *removed, bool *whole)
{
    loader l = {.mem = mem, .salvage = true, .removed = removed};
    int err;

    memcpy(l.state.store.id, state->store.id, sizeof l.state.store.id);
    l.state.store.crypt = state->store.crypt;
    err = load_number(&l, dir, manifest_no, on_obsolete, user, state);
    if (!err)
        *whole = !l.cut;
    return err;
}

int kvi_manifest_load(const kvi_mem *mem, kvi_os_dir *dir, kvi_crypt *crypt,
                      kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_state *out)
{
    loader l = {.mem = mem, .state.store.crypt = crypt};

    return load(&l, dir, on_obsolete, user, out);
}

int kvi_manifest_open(kvi_manifest *m, kvi_crypt *crypt, uint64_t salt,
                      kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_state *out)
{
    loader l = {.mem = m->mem, .keep = m, .salt = salt, .state.store.crypt = crypt};
    int err;

    KVI_ASSERT(!m->journal.file);
    err = load(&l, m->dir, on_obsolete, user, out);
    if (err)
        kvi_manifest_close(m); /* m may already have the manifest file open */
    return err;
}

/* --- the tables in the directory ---------------------------------------------------------- */

bool kvi_manifest_table_exists(const kvi_dir_listing *files, const kvi_version_file *f)
{
    const kvi_dir_entry table = {f->number, KVI_FILE_NAME_IS_TABLE};

    return kvi_dir_entries_have(files->files, files->count, &table);
}

int kvi_manifest_check_tables(const kvi_dir_listing *files, const kvi_version *v)
{
    const kvi_version_file *missing = NULL;
    uint64_t there = 0, listed = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            if (kvi_manifest_table_exists(files, v->level[level].files[i]))
                there++;
            else
                missing = v->level[level].files[i];
        }
    for (size_t i = 0; i < files->count; i++)
        listed += files->files[i].kind == KVI_FILE_NAME_IS_TABLE;
    if (!missing || listed == there)
        return KV_OK;
    return kvi_error_set(KV_ECORRUPT,
                         "the manifest lists table %06llu.sst, which is missing, but not all "
                         "tables that exist: MANIFEST or CURRENT may be an older copy",
                         (unsigned long long)missing->number);
}
