/*
 * Finds files that are newer than the recovered state; see the header for the contract.
 */
#include "engine/lsm/recovery/newer_files.h"

#include <string.h>

#include "engine/crypt/crypt_file.h"
#include "engine/lsm/files/file_proof.h"
#include "engine/sstable/table.h"
#include "system/base/bytes.h"

#define ID_LEN 16u

static int report(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_entry *f,
                  const char *relation)
{
    kvi_file_name name, manifest;

    kvi_dir_entry_name(f, name);
    kvi_file_name_manifest(manifest, state->manifest_no);
    l->changes.mixed = true;
    return kvi_lsm_salvage_accept_loss(
        l, name, kvi_error_set(KV_ECORRUPT, "%s %s %s", name, relation, manifest));
}

int kvi_lsm_check_other_manifests(kvi_lsm *l, const kvi_manifest_state *state,
                                  const kvi_dir_listing *files)
{
    int err = KV_OK;

    for (const kvi_dir_entry *f = files->files; !err && f < files->files + files->count; f++) {
        uint8_t id[ID_LEN];
        bool used = false;

        if (f->kind != KVI_FILE_NAME_IS_MANIFEST || f->number == state->manifest_no)
            continue;
        err = kvi_lsm_manifest_was_used(l->mem, l->dir, f->number, id, &used);
        if (!err && used && memcmp(id, l->store.id, ID_LEN) != 0)
            err = report(l, state, f, "belongs to another store than");
        else if (!err && used && f->number > state->manifest_no)
            err = report(l, state, f, "is newer than");
    }
    return err;
}

/** What was found in a table or a log. */
typedef struct contents {
    uint64_t seq; /* sequence of the file's last write; 0: none, or unknown */
    bool has_missing_ranges;
    bool synced_only; /* input: in a log, count only the synced records */
} contents;

static int read_table(kvi_lsm *l, uint64_t number, kvi_os_file **file, contents *out)
{
    kvi_sst_env env = l->sst;
    kvi_sst_table *t;
    int err = kvi_crypt_file_reader(l->store.crypt, l->mem, number, file);

    env.damaged = NULL; /* do not report damage: the table may not be part of the store */
    if (!err)
        err = kvi_sst_table_open_within(&env, *file, number, 0, &t);
    if (err)
        return err;
    *file = NULL;
    out->seq = kvi_sst_table_meta(t)->seq_max;
    out->has_missing_ranges = kvi_sst_table_has_missing_ranges(t);
    kvi_sst_table_close(t);
    return KV_OK;
}

/** Sets out->seq from the log's records before the offset *synced. Then sets *synced to the offset
 *  up to which the log is known to be synced. */
static int read_records(kvi_lsm *l, const char *name, uint64_t number, kvi_os_file *file,
                        uint64_t *synced, contents *out)
{
    kvi_journal_reader reader;
    kvi_journal_record record;
    int err = kvi_journal_reader_open(&reader, l->mem, file, name, KVI_JOURNAL_LOG, l->store.id,
                                      number, l->store.crypt);

    if (err)
        return err;
    while ((err = kvi_journal_reader_next(&reader, &record)) == KV_OK)
        if (record.offset < *synced && record.payload.len >= sizeof out->seq)
            out->seq = kvi_get_u64(record.payload.data); /* the sequence of the record's first op */
    *synced = kvi_max_u64(reader.synced, reader.proved);
    kvi_journal_reader_close(&reader);
    return err == KV_ENOTFOUND || err == KV_ECORRUPT ? KV_OK : err;
}

/* Reads a log into *out. If only synced records count, reads it twice, because the end marker that
 * shows which records were synced comes after these records. */
static int read_log(kvi_lsm *l, const char *name, uint64_t number, kvi_os_file *file, contents *out)
{
    uint64_t synced = out->synced_only ? 0 : UINT64_MAX;
    int err = read_records(l, name, number, file, &synced, out);

    return err || !out->synced_only ? err : read_records(l, name, number, file, &synced, out);
}

/** Reads a table or a log into *out. Leaves *out as it is if the file cannot be understood. */
static int read_contents(kvi_lsm *l, const kvi_dir_entry *f, contents *out)
{
    kvi_os_file *file;
    kvi_file_name name;
    int err;

    kvi_dir_entry_name(f, name);
    err = l->dir->ops->open(l->dir, name, KVI_OS_READ, &file);
    if (err)
        return err;
    err = f->kind == KVI_FILE_NAME_IS_TABLE ? read_table(l, f->number, &file, out)
                                            : read_log(l, name, f->number, file, out);
    if (file)
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err == KV_ECORRUPT || err == KV_EFORMAT || err == KV_ENOTFOUND ? KV_OK : err;
}

int kvi_lsm_check_other_data(kvi_lsm *l, const kvi_manifest_state *state,
                             const kvi_dir_listing *files, uint64_t last_seq)
{
    /* Only synced records count, because a log of the store itself may end with refused writes
     * (doubt.h). A checkpoint has no such log, so there all records count. */
    const bool is_checkpoint = state->finished && state->closed.last_seq == 0;
    int err = KV_OK;

    if (!state->has_link || l->salvage.mixed)
        return KV_OK;
    for (const kvi_dir_entry *f = files->files; !err && f < files->files + files->count; f++) {
        contents found = {.synced_only = !is_checkpoint};

        if ((f->kind == KVI_FILE_NAME_IS_TABLE && f->number >= state->next_file) ||
            (f->kind == KVI_FILE_NAME_IS_LOG && f->number < state->min_log && l->changes.copied))
            err = read_contents(l, f, &found);
        if (!err && found.seq > last_seq)
            err = report(l, state, f, "has later writes than");
    }
    return err;
}

/* A damaged table is replaced by a table that marks key ranges as missing, and has the same
 * sequence range (damage.h, rule 1). So comparing sequence ranges shows whether f is such a
 * replaced table. */
bool kvi_lsm_table_is_missed(kvi_lsm *l, const kvi_version *v, const kvi_dir_entry *f)
{
    contents orphan = {.seq = 0}, placeholder = {.seq = 0};

    if (f->kind != KVI_FILE_NAME_IS_TABLE || read_contents(l, f, &orphan) < 0 ||
        orphan.has_missing_ranges)
        return false;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *used = v->level[level].files[i];

            if (used->seq_max == orphan.seq && used->number > f->number &&
                read_contents(l, &(kvi_dir_entry){used->number, f->kind}, &placeholder) == KV_OK &&
                placeholder.has_missing_ranges)
                return true;
        }
    return false;
}
