/*
 * Writing the manifest; see manifest.h for the contract.
 */
#include "engine/manifest/manifest.h"

#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest_record.h"
#include "engine/manifest/new_file.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* On a full disk, the smallest write of zeros that is tried to preallocate the manifest. */
#define PIECE_MIN 512u

void kvi_manifest_init(kvi_manifest *m, const kvi_mem *mem, kvi_os_dir *dir)
{
    *m = (kvi_manifest){.mem = mem, .dir = dir};
    kvi_buf_init(&m->unsure, mem);
}

static int refuse(const kvi_manifest *m)
{
    return kvi_error_set(m->broken, "an earlier write to the manifest failed: reopen the store");
}

/* Returns the length on disk of the record payload in b, including any encryption trailer. */
static size_t stored_len(const kvi_journal *j, const kvi_buf *b)
{
    return b->len - KVI_JOURNAL_RECORD_HEADER + (j->cipher.crypt ? KVI_CRYPT_TRAILER_LEN : 0);
}

/* Fills in the header of the record in b, then writes and syncs the record. b holds space for the
 * header, followed by the payload. */
static int write_record(kvi_journal *j, kvi_buf *b, uint32_t count, uint64_t at)
{
    size_t payload_len = stored_len(j, b);
    size_t len = kvi_journal_record_len(payload_len);
    int err;

    KVI_ASSERT(payload_len > 0 && len <= b->cap);
    err =
        j->cipher.crypt ? kvi_journal_encrypt(j, b->data, at, (uint32_t)payload_len, count) : KV_OK;
    if (err)
        return err;
    kvi_journal_seal(j, b->data, at, (uint32_t)payload_len, count);
    b->len = len;
    err = kvi_journal_write(j, at, b->data, len);
    return err ? err : kvi_journal_sync(j);
}

/* Writes the header's link note: `before` is the oldest log that must exist until the manifest's
 * next record is written, and `after` the oldest one from then on. next_file is the next file
 * number. With both log numbers, the note is true whether or not that record reaches the disk. */
static int put_link(const kvi_journal *j, uint64_t before, uint64_t after, uint64_t next_file)
{
    return kvi_journal_put_note(j, KVI_JOURNAL_LINK_NOTE,
                                &(kvi_journal_note){{before, after, next_file}});
}

/* Records the manifest file's id and change time (ctime) in its header. Called directly after
 * another write to the file, which has set that time. */
static void stamp(kvi_manifest *m)
{
    kvi_file_name name;
    kvi_os_entry file;

    kvi_file_name_manifest(name, m->journal.file_no);
    if (m->dir->ops->stat(m->dir, name, &file) == KV_OK &&
        kvi_journal_put_note(&m->journal, KVI_JOURNAL_FILE_NOTE,
                             &(kvi_journal_note){{file.id, file.changed_ns, 0}}) == KV_OK)
        m->stamp = (kvi_manifest_stamp){file.id, file.changed_ns};
}

/* Writes the stamp (the file's id and change time) twice: the first write updates the file's change
 * time, and the second stores that new time in the stamp. */
void kvi_manifest_put_stamp(kvi_manifest *m)
{
    stamp(m);
    stamp(m);
}

static uint64_t first_log_of(const kvi_manifest_state *state)
{
    return state->has_log ? state->min_log : 0;
}

/* Reserves space for a record's header before the payload. */
static int begin_record(kvi_buf *b, const kvi_mem *mem)
{
    int err;

    kvi_buf_init(b, mem);
    err = kvi_buf_reserve(b, KVI_JOURNAL_RECORD_HEADER);
    if (!err)
        b->len = KVI_JOURNAL_RECORD_HEADER;
    return err;
}

/* Reserves space for the trailer of an encrypted payload, and for the padding. */
static int end_record(kvi_buf *b)
{
    return kvi_buf_reserve(b, KVI_CRYPT_TRAILER_LEN + KVI_JOURNAL_ALIGN);
}

/* --- rolling ------------------------------------------------------------------------------ */

/* Writes a new manifest and syncs its contents, but not its name. */
static int write_manifest(kvi_os_dir *dir, const char *name, const kvi_manifest_state *state,
                          uint64_t manifest_no, kvi_buf *record, uint32_t count, kvi_journal *out)
{
    const kvi_manifest_store *store = &state->store;
    kvi_journal j = {0};
    kvi_os_file *file;
    int err = kvi_new_file_create(dir, manifest_no, &file);

    if (err)
        return err;
    err = kvi_journal_begin(&j, file, KVI_JOURNAL_MANIFEST, store->id, manifest_no, store->crypt);
    if (err) {
        (void)file->ops->close(file);
        return err;
    }
    err = put_link(&j, 0, first_log_of(state), state->next_file);
    if (!err)
        err = kvi_time_note_write(&j, &state->time);
    if (!err)
        err = write_record(&j, record, count, KVI_JOURNAL_HEADER_LEN);
    if (!err)
        err = kvi_journal_watermark(&j, KVI_JOURNAL_HEADER_LEN + record->len);
    if (!err)
        err = kvi_journal_sync(&j);
    if (!err)
        err = kvi_new_file_name(dir, manifest_no, name, file);
    if (err) {
        (void)kvi_journal_close(&j);
        return err;
    }
    *out = j;
    return KV_OK;
}

/* Writes the new manifest, and points CURRENT to it. Sets *switching once CURRENT may have
 * changed. */
static int roll(kvi_manifest *m, const kvi_manifest_state *state, uint64_t manifest_no,
                kvi_buf *record, uint32_t count, kvi_journal *out, bool *switching)
{
    kvi_os_dir *dir = m->dir;
    kvi_journal j = {0};
    kvi_file_name name;
    int err;

    kvi_file_name_manifest(name, manifest_no);
    err = write_manifest(dir, name, state, manifest_no, record, count, &j);
    if (err) {
        kvi_new_file_abandon(dir, manifest_no);
        return err;
    }
    err = dir->ops->sync(dir);
    m->dir_sync_failed = err != KV_OK;
    if (!err)
        err = kvi_current_prepare(dir, state->store.id, manifest_no, state->store.crypt);
    if (!err) {
        *switching = true;
        err = kvi_current_switch(dir);
        m->dir_sync_failed = err != KV_OK;
    }
    if (!err) {
        *out = j;
        return KV_OK;
    }
    (void)kvi_journal_close(&j);
    if (!*switching) { /* if an unlink fails, the next open deletes the file */
        kvi_os_dir_unlink_quietly(dir, name);
        kvi_os_dir_unlink_quietly(dir, KVI_FILE_NAME_CURRENT_NEW);
    }
    return err;
}

/* Preallocates the manifest by writing zeros after its last record: enough for a record of len
 * bytes and, if the disk has space, for later records. A failure does no harm: there are only
 * zeros, or nothing, after the last record. */
static int make_space(kvi_manifest *m, uint64_t len)
{
    static const uint8_t zeros[KVI_MANIFEST_AHEAD / 4];
    uint64_t need = m->end + len, goal = m->prepared;
    size_t piece = sizeof zeros;
    int err = KV_OK;

    while (goal < need + KVI_MANIFEST_AHEAD / 2)
        goal += KVI_MANIFEST_AHEAD;
    while (m->prepared < goal) {
        err = m->journal.file->ops->write(m->journal.file, m->prepared, zeros, piece);
        if (!err)
            m->prepared += piece;
        else if (err == KV_ENOSPC && piece > PIECE_MIN)
            piece /= 2;
        else
            break;
    }
    m->bytes = kvi_max_u64(m->bytes, m->prepared);
    return m->prepared >= need ? KV_OK : err;
}

static void delete_unsure(kvi_manifest *m)
{
    for (size_t at = 0; at < m->unsure.len; at += sizeof(uint64_t)) {
        kvi_file_name name;
        uint64_t number;

        memcpy(&number, m->unsure.data + at, sizeof number);
        kvi_file_name_manifest(name, number);
        kvi_os_dir_unlink_quietly(m->dir, name);
    }
    kvi_buf_clear(&m->unsure);
}

static bool has_old_table(const kvi_crypt *crypt, const kvi_version *v)
{
    for (uint32_t level = 0; crypt && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (kvi_crypt_is_old(crypt, v->level[level].files[i]->number))
                return true;
    return false;
}

int kvi_manifest_roll(kvi_manifest *m, const kvi_manifest_state *state, uint64_t manifest_no)
{
    kvi_journal j;
    bool switching = false;
    uint32_t count = 0;
    kvi_buf record;
    int err;

    KVI_ASSERT(manifest_no > 0 && manifest_no <= KVI_VERSION_FILE_NO_MAX);
    KVI_ASSERT(!m->journal.file || manifest_no > m->journal.file_no);
    m->dir_sync_failed = false;
    if (m->broken && m->broken != KV_ENOSPC)
        return refuse(m);
    err = begin_record(&record, m->mem);
    if (!err)
        err = kvi_manifest_encode_state(state, &record, &count);
    if (!err)
        err = end_record(&record);
    if (!err)
        err = roll(m, state, manifest_no, &record, count, &j, &switching);
    if (!err) {
        (void)kvi_journal_close(&m->journal); /* its contents are no longer needed */
        m->journal = j;
        m->broken = KV_OK;
        m->damaged = false;
        m->first_log = first_log_of(state);
        m->reserved = state->next_file;
        m->names_old_table = has_old_table(j.cipher.crypt, state->version);
        delete_unsure(m);
        m->end = m->full_end = m->prepared = m->bytes = KVI_JOURNAL_HEADER_LEN + record.len;
        /* Allocate space for edits before the disk fills. If this fails, the first edit retries. */
        (void)make_space(m, 0);
        stamp(m);
    } else if (switching) {
        m->broken = err;
        /* Remember the new manifest, so that the next rewrite of the manifest (a roll) deletes it.
         * If there is no memory to remember it, the next open deletes it. */
        (void)!kvi_buf_append(&m->unsure, &manifest_no, sizeof manifest_no);
    }
    kvi_buf_deinit(&record);
    return err;
}

bool kvi_manifest_needs_roll(const kvi_manifest *m, const kvi_version *v, uint64_t bytes,
                             bool low_space)
{
    uint64_t most = low_space ? kvi_min_u64(bytes, KVI_MANIFEST_AHEAD) : bytes;

    if (m->names_old_table && !has_old_table(m->journal.cipher.crypt, v))
        return true;
    if (m->end < most)
        return false;
    /* Also compare with the size of the current state, which may have shrunk since the manifest's
     * first record was written. */
    return m->end / 2 >= m->full_end || m->end / 2 >= kvi_manifest_state_max_len(v);
}

/* --- appending ---------------------------------------------------------------------------- */

/* Writes the marker record that precedes the first manifest edit after the store is opened. */
static int put_mark(kvi_manifest *m)
{
    int err = kvi_journal_resume(&m->journal, &m->end);

    if (!err)
        m->prepared = kvi_max_u64(m->prepared, m->end);
    return err;
}

/* Appends a record with the payload in record. If the write of the record or a later step fails,
 * the manifest takes no more appends. */
static int append_record(kvi_manifest *m, kvi_buf *record, uint32_t count, uint64_t first_log)
{
    int err = m->journal.salt ? put_mark(m) : KV_OK;

    if (!err)
        err = make_space(m, kvi_journal_record_len(stored_len(&m->journal, record)));
    if (!err && first_log != m->first_log)
        err = put_link(&m->journal, m->first_log, first_log, m->reserved);
    if (err)
        return err;
    err = write_record(&m->journal, record, count, m->end);
    if (!err)
        err = kvi_journal_watermark(&m->journal, m->end + record->len);
    if (!err) {
        /* The stamp is in the same page as the watermark, so it adds no I/O to the sync. */
        stamp(m);
        err = kvi_journal_sync(&m->journal);
    }
    if (!err) {
        m->end += record->len;
        m->first_log = first_log;
    }
    m->broken = err;
    return err;
}

int kvi_manifest_append(kvi_manifest *m, const kvi_version_edit *e)
{
    uint32_t count = 0;
    kvi_buf record;
    int err;

    if (m->broken)
        return refuse(m);
    KVI_ASSERT(m->journal.file && m->end >= m->full_end);
    err = begin_record(&record, m->mem);
    if (!err)
        err = kvi_manifest_encode_edit(e, &record, &count);
    if (!err)
        err = end_record(&record);
    if (!err && count > 0)
        err = append_record(m, &record, count,
                            e->min_log == 0 ? m->first_log
                            : e->has_log    ? e->min_log
                                            : 0);
    kvi_buf_deinit(&record);
    return err;
}

int kvi_manifest_reserve(kvi_manifest *m, uint64_t next_file)
{
    int err = m->broken ? refuse(m) : put_link(&m->journal, 0, m->first_log, next_file);

    if (err)
        return err;
    m->reserved = next_file;
    m->broken = kvi_journal_sync(&m->journal);
    return m->broken;
}

int kvi_manifest_put_time(kvi_manifest *m, const kvi_time_note *time)
{
    int err = m->broken ? refuse(m) : kvi_time_note_write(&m->journal, time);

    if (err)
        return err;
    stamp(m);
    return kvi_journal_sync(&m->journal);
}

/* --- between sessions --------------------------------------------------------------------- */

/* Makes sure that CURRENT on disk names this manifest. A session mark or an edit in the manifest
 * proves that an earlier session has made CURRENT durable. Without that proof, CURRENT is written
 * again: its rename may be visible although the directory's sync has failed, and another sync would
 * not write the rename. If the disk is full, the directory is only synced, because the store must
 * still open. */
static int confirm_current(const kvi_manifest *m, const kvi_manifest_store *store)
{
    int err;

    if (m->end > m->full_end)
        return m->dir->ops->sync(m->dir);
    err = kvi_current_prepare(m->dir, store->id, m->journal.file_no, store->crypt);
    if (!err)
        return kvi_current_switch(m->dir);
    kvi_os_dir_unlink_quietly(m->dir, KVI_FILE_NAME_CURRENT_NEW);
    return err == KV_ENOSPC ? m->dir->ops->sync(m->dir) : err;
}

int kvi_manifest_resume(kvi_manifest *m, const kvi_manifest_store *store)
{
    int err;

    KVI_ASSERT(m->journal.salt);
    if (kvi_journal_is_finished(&m->journal, m->end))
        return KV_OK;
    err = confirm_current(m, store);
    if (!err)
        err = put_mark(m);
    if (!err)
        err = kvi_journal_rewrite_tail(&m->journal, m->mem, m->end);
    if (err)
        return err;
    stamp(m);
    /* Sync the new watermark: the one that was read may be only in the page cache. */
    return kvi_journal_sync(&m->journal);
}

bool kvi_manifest_is_finished(const kvi_manifest *m, const kvi_manifest_closed *closed)
{
    return kvi_journal_is_finished(&m->journal, m->end) &&
           memcmp(&m->closed, closed, sizeof *closed) == 0;
}

void kvi_manifest_finish(kvi_manifest *m, const kvi_manifest_closed *closed)
{
    kvi_journal_note note = {{closed->last_log, 0, m->end}};
    kvi_journal_note last = {{closed->last_seq, 0, closed->newest_log}};

    /* Only a fully synced manifest can be marked as finished. The record that marks the start of a
     * session stays unsynced until an edit follows it. */
    if (!m->journal.file || m->broken || m->journal.watermark != m->end)
        return;
    if (kvi_manifest_is_finished(m, closed))
        return;
    kvi_journal_grow(&m->journal);
    if (kvi_journal_finish(&m->journal, m->end) < 0)
        return; /* the next open then syncs the manifest */
    note.numbers[1] = last.numbers[1] = m->journal.generation - 1;
    /* Errors are ignored, because the next session also works without these notes. */
    if (closed->last_log > 0)
        (void)!kvi_journal_put_note(&m->journal, KVI_JOURNAL_NOTE, &note);
    if (closed->last_seq > 0)
        (void)!kvi_journal_put_note(&m->journal, KVI_JOURNAL_LAST_NOTE, &last);
    stamp(m);
}

void kvi_manifest_close(kvi_manifest *m)
{
    (void)kvi_journal_close(&m->journal); /* each edit was synced when it was appended */
    kvi_buf_deinit(&m->unsure);
    kvi_manifest_init(m, m->mem, m->dir);
}
