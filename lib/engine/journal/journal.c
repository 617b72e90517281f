/*
 * Writing journals; see journal.h for the contract, journal_format.h for the format.
 */
#include "engine/journal/journal.h"

#include <string.h>

#include "engine/journal/journal_check.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define SETTLE_BYTES (64u << 10) /* size of the pieces in which a journal's bytes are rewritten */

static void encode_note(const kvi_journal *j, uint32_t at, const kvi_journal_note *n, uint8_t *out)
{
    for (size_t i = 0; i < 3; i++)
        kvi_put_u64(out + i * sizeof(uint64_t), n->numbers[i]);
    kvi_put_u64(out + KVI_JOURNAL_NOTE_AT_CHECKSUM, kvi_journal_note_sum(j->slot_seed, at, out));
}

/** Writes the header block. size is the file size of a log, or 0 for a manifest. */
static int begin(kvi_journal *j, kvi_os_file *file, enum kvi_journal_kind kind,
                 const uint8_t store_id[16], uint64_t file_no, const kvi_crypt *crypt,
                 uint64_t size, bool synced)
{
    /* If the file is reused, the zeros clear the old header's watermark slots and notes. */
    uint8_t block[KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_END_LEN] = {0};
    const size_t len = size > 0 ? sizeof block : KVI_JOURNAL_HEADER_LEN;
    const uint64_t seed = kvi_journal_seed(kind, store_id, file_no);
    const uint8_t *keyring = kvi_crypt_keyring(crypt);
    const kvi_journal begun = {
        .file = file,
        .file_no = file_no,
        .slot_seed = seed,
        .seed = seed,
        .generation = 1,
        .cipher = {keyring ? crypt : NULL, kind, 0},
    };
    size_t done;
    int err;

    KVI_ASSERT(file_no > 0);
    kvi_put_u32(block + KVI_JOURNAL_AT_MAGIC, KVI_JOURNAL_MAGIC);
    kvi_put_u32(block + KVI_JOURNAL_AT_FORMAT, keyring ? KVI_CRYPT_FORMAT : KVI_JOURNAL_FORMAT);
    kvi_put_u32(block + KVI_JOURNAL_AT_KIND, (uint32_t)kind);
    memcpy(block + KVI_JOURNAL_AT_STORE, store_id, 16);
    kvi_put_u64(block + KVI_JOURNAL_AT_NUMBER, file_no);
    kvi_put_u64(block + KVI_JOURNAL_AT_CHECKSUM, kvi_journal_header_sum(block));
    if (keyring)
        memcpy(block + KVI_JOURNAL_AT_KEYRING, keyring, KVI_KEYRING_LEN);
    if (size > 0)
        encode_note(&begun, KVI_JOURNAL_FILE_NOTE, &(kvi_journal_note){{size, 0, 0}},
                    block + KVI_JOURNAL_FILE_NOTE);
    kvi_journal_put_end(&begun, block + KVI_JOURNAL_HEADER_LEN, KVI_JOURNAL_HEADER_LEN, 0);
    err = synced ? file->ops->append(file, 0, block, len, true, &done)
                 : file->ops->write(file, 0, block, len);
    if (!err)
        *j = begun;
    return err;
}

int kvi_journal_begin(kvi_journal *j, kvi_os_file *file, enum kvi_journal_kind kind,
                      const uint8_t store_id[16], uint64_t file_no, const kvi_crypt *crypt)
{
    return begin(j, file, kind, store_id, file_no, crypt, 0, false);
}

int kvi_journal_begin_log(kvi_journal *j, kvi_os_file *file, const uint8_t store_id[16],
                          uint64_t file_no, const kvi_crypt *crypt, uint64_t size, bool syncs)
{
    return begin(j, file, KVI_JOURNAL_LOG, store_id, file_no, crypt, size, syncs);
}

size_t kvi_journal_record_len(size_t payload_len)
{
    KVI_ASSERT(payload_len <= KVI_JOURNAL_PAYLOAD_MAX);
    return (size_t)kvi_align_up(KVI_JOURNAL_RECORD_HEADER + payload_len, KVI_JOURNAL_ALIGN);
}

int kvi_journal_encrypt(kvi_journal *j, uint8_t *record, uint64_t offset, uint32_t payload_len,
                        uint32_t count)
{
    const kvi_crypt_position at = {j->file_no, offset, j->cipher.kind, count, j->cipher.link};
    uint8_t *payload = record + KVI_JOURNAL_RECORD_HEADER;
    size_t len = payload_len - KVI_CRYPT_TRAILER_LEN;
    int err = kvi_crypt_encrypt(j->cipher.crypt, &at, payload, len);

    if (!err && j->cipher.kind == KVI_JOURNAL_MANIFEST)
        j->cipher.link = kvi_get_u64(payload + len);
    return err;
}

void kvi_journal_seal(const kvi_journal *j, uint8_t *record, uint64_t offset, uint32_t payload_len,
                      uint32_t count)
{
    uint8_t *payload = record + KVI_JOURNAL_RECORD_HEADER;
    size_t record_len = kvi_journal_record_len(payload_len);

    KVI_ASSERT(payload_len > 0 && !j->salt);
    KVI_ASSERT(offset >= KVI_JOURNAL_HEADER_LEN && offset % KVI_JOURNAL_ALIGN == 0);
    memset(payload + payload_len, 0, record_len - KVI_JOURNAL_RECORD_HEADER - payload_len);
    kvi_put_u32(record + KVI_JOURNAL_RECORD_AT_LEN, payload_len);
    kvi_put_u32(record + KVI_JOURNAL_RECORD_AT_COUNT, count);
    kvi_put_u64(record + KVI_JOURNAL_RECORD_AT_CHECKSUM,
                kvi_journal_record_sum(j->seed, offset, payload, payload_len, count));
}

int kvi_journal_write(const kvi_journal *j, uint64_t offset, const uint8_t *record, size_t len)
{
    KVI_ASSERT(offset >= KVI_JOURNAL_HEADER_LEN && offset % KVI_JOURNAL_ALIGN == 0 &&
               len % KVI_JOURNAL_ALIGN == 0);
    return j->file->ops->write(j->file, offset, record, len);
}

void kvi_journal_put_end(const kvi_journal *j, uint8_t *out, uint64_t at, uint64_t synced)
{
    kvi_put_u64(out, kvi_journal_end_encode(j->slot_seed, at, at - synced));
}

int kvi_journal_append(const kvi_journal *j, uint64_t offset, const uint8_t *records, size_t len,
                       bool synced, size_t *done)
{
    int err;

    KVI_ASSERT(offset >= KVI_JOURNAL_HEADER_LEN && (offset | len) % KVI_JOURNAL_ALIGN == 0);
    err = j->file->ops->append(j->file, offset, records, len + KVI_JOURNAL_END_LEN, synced, done);
    *done = *done == len + KVI_JOURNAL_END_LEN ? len : kvi_min_size(*done, len - 1);
    return err;
}

int kvi_journal_invalidate(kvi_os_file *file, uint64_t offset, const uint8_t *end)
{
    uint8_t header[KVI_JOURNAL_RECORD_HEADER] = {0};
    size_t done;

    memcpy(header, end, KVI_JOURNAL_END_LEN);
    return file->ops->append(file, offset, header, sizeof header, true, &done);
}

int kvi_journal_sync(const kvi_journal *j)
{
    return j->file->ops->sync(j->file);
}

static int put(const kvi_journal *j, uint64_t at, const uint8_t *bytes, size_t len)
{
    return j->file->ops->write(j->file, at, bytes, len);
}

int kvi_journal_watermark(kvi_journal *j, uint64_t offset)
{
    uint32_t at = j->generation % 2 == 1 ? KVI_JOURNAL_SLOT_A : KVI_JOURNAL_SLOT_B;
    uint8_t slot[KVI_JOURNAL_SLOT_LEN];
    int err;

    KVI_ASSERT(offset >= KVI_JOURNAL_HEADER_LEN && offset % KVI_JOURNAL_ALIGN == 0);
    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_GENERATION, j->generation);
    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_OFFSET, offset);
    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_CHECKSUM, kvi_journal_slot_sum(j->slot_seed, at, slot));
    err = put(j, at, slot, sizeof slot);
    if (err)
        return err; /* the next attempt writes to the same slot, so the other slot stays valid */
    j->generation++;
    j->finished = offset == j->watermark;
    j->watermark = offset;
    return KV_OK;
}

bool kvi_journal_is_finished(const kvi_journal *j, uint64_t end)
{
    return j->finished && j->watermark == end;
}

int kvi_journal_finish(kvi_journal *j, uint64_t offset)
{
    int err = KV_OK;

    while (!err && !kvi_journal_is_finished(j, offset))
        err = kvi_journal_watermark(j, offset);
    return err;
}

int kvi_journal_put_note(const kvi_journal *j, uint32_t at, const kvi_journal_note *n)
{
    uint8_t note[KVI_JOURNAL_NOTE_LEN];

    KVI_ASSERT(j->finished || at >= KVI_JOURNAL_LINK_NOTE);
    encode_note(j, at, n, note);
    return put(j, at, note, sizeof note);
}

int kvi_journal_put_long_note(const kvi_journal *j, const uint8_t *contents)
{
    uint8_t slots[2 * KVI_JOURNAL_LONG_NOTE_SLOT] = {0};

    for (uint32_t i = 0; i < sizeof slots; i += KVI_JOURNAL_LONG_NOTE_SLOT) {
        const kvi_crypt_position at = {j->file_no, KVI_JOURNAL_LONG_NOTE + i, j->cipher.kind, 0, 0};
        int err = KV_OK;

        memcpy(slots + i, contents, KVI_JOURNAL_LONG_NOTE_LEN);
        if (j->cipher.crypt)
            err = kvi_crypt_encrypt(j->cipher.crypt, &at, slots + i, KVI_JOURNAL_LONG_NOTE_LEN);
        if (err)
            return err;
        kvi_put_u64(slots + i + KVI_JOURNAL_LONG_NOTE_AT_CHECKSUM,
                    kvi_journal_long_note_sum(j->slot_seed, at.offset, slots + i));
    }
    return put(j, KVI_JOURNAL_LONG_NOTE, slots, sizeof slots);
}

int kvi_journal_shortcut(const kvi_journal *j, const kvi_journal_position *to)
{
    const kvi_journal_note note = {{to->at, to->seq, to->seed}};

    KVI_ASSERT(to->file_no == j->file_no && to->at <= j->watermark);
    return kvi_journal_put_note(j, KVI_JOURNAL_NOTE, &note);
}

int kvi_journal_link(kvi_journal *j, uint64_t next_log)
{
    const kvi_journal_note note = {{next_log, j->seed, 0}};
    int err = kvi_journal_put_note(j, KVI_JOURNAL_LINK_NOTE, &note);

    if (!err)
        j->next_log = next_log;
    return err;
}

/* --- continuing a journal ----------------------------------------------------------------- */

void kvi_journal_adopt(kvi_journal *j, kvi_os_file *file, const kvi_journal_reader *r,
                       uint64_t salt)
{
    KVI_ASSERT(r->begun);
    *j = (kvi_journal){.file = file,
                       .file_no = r->file_no,
                       .slot_seed = r->slot_seed,
                       .seed = r->seed,
                       .generation = r->generation + 1,
                       .watermark = r->synced,
                       .finished = r->finished,
                       .next_log = kvi_journal_reader_next_log(r),
                       .salt = salt | KVI_JOURNAL_MARK_BIT,
                       .read_end = r->at,
                       .tail_sum = r->tail_sum,
                       .read_proved = r->proved,
                       .cipher = r->cipher};
}

int kvi_journal_resume(kvi_journal *j, uint64_t *end)
{
    uint8_t mark[KVI_JOURNAL_MARK_LEN + KVI_JOURNAL_END_LEN];
    int err;

    KVI_ASSERT(j->salt && *end >= KVI_JOURNAL_HEADER_LEN && *end % KVI_JOURNAL_ALIGN == 0);
    kvi_put_u64(mark + KVI_JOURNAL_MARK_AT_SALT, j->salt);
    kvi_put_u64(mark + KVI_JOURNAL_MARK_AT_CHECKSUM, kvi_journal_mark_sum(j->seed, *end, mark));
    kvi_journal_put_end(j, mark + KVI_JOURNAL_MARK_LEN, *end + KVI_JOURNAL_MARK_LEN,
                        j->read_proved);
    err =
        put(j, *end, mark, j->cipher.kind == KVI_JOURNAL_LOG ? sizeof mark : KVI_JOURNAL_MARK_LEN);
    if (err)
        return err;
    j->seed = kvi_journal_seed_after(j->seed, j->salt);
    j->salt = j->next_log = 0;
    *end += KVI_JOURNAL_MARK_LEN;
    return KV_OK;
}

/** Writes the bytes [at, end) of the file again, and returns KV_EIO if they differ from the bytes
 *  that were read there earlier. */
static int rewrite(const kvi_journal *j, const kvi_mem *mem, uint64_t at, uint64_t end)
{
    size_t capacity = (size_t)kvi_min_u64(end - at, SETTLE_BYTES), got;
    uint8_t *bytes = kvi_mem_alloc(mem, capacity);
    uint64_t sum = 0;
    int err = KV_OK;

    if (!bytes)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to open the store");
    for (; !err && at < end; at += got) {
        err = j->file->ops->read(j->file, at, bytes, (size_t)kvi_min_u64(end - at, capacity), &got);
        if (!err && got == 0)
            err =
                kvi_error_set(KV_EIO, "log or manifest %llu ended at offset %llu while it was read",
                              (unsigned long long)j->file_no, (unsigned long long)at);
        if (!err && at < j->read_end)
            sum = kvi_journal_tail_sum(sum, bytes, (size_t)kvi_min_u64(got, j->read_end - at));
        if (!err)
            err = j->file->ops->write(j->file, at, bytes, got);
    }
    kvi_mem_free(mem, bytes);
    if (!err && sum != j->tail_sum)
        return kvi_error_set(KV_EIO,
                             "cannot recover log or manifest %llu: it changed while it was read, "
                             "as it may after a failed sync; open the store again",
                             (unsigned long long)j->file_no);
    return err;
}

int kvi_journal_rewrite_tail(kvi_journal *j, const kvi_mem *mem, uint64_t end)
{
    uint64_t from = kvi_max_u64(j->watermark, KVI_JOURNAL_HEADER_LEN);
    int err;

    KVI_ASSERT(from <= end);
    if (from == end)
        return KV_OK;
    err = rewrite(j, mem, from, end);
    if (!err)
        err = kvi_journal_sync(j);
    return err ? err : kvi_journal_watermark(j, end);
}

void kvi_journal_grow(const kvi_journal *j)
{
    static const uint8_t zero;
    uint64_t size;

    if (j->file->ops->size(j->file, &size) == KV_OK)
        (void)!put(j, size, &zero, sizeof zero);
}

/* Checks the header as well as the size, because a truncated file grows again with the next write,
 * but then lacks its header. */
bool kvi_journal_is_lost(const kvi_journal *j, kvi_os_dir *dir, const char *name, uint64_t size)
{
    uint8_t header[KVI_JOURNAL_HEADER_USED] = {0};
    uint64_t id = j->file->ops->id ? j->file->ops->id(j->file) : 0, own_size;
    kvi_os_entry named;
    size_t got;

    if (dir->ops->stat(dir, name, &named) < 0 || j->file->ops->size(j->file, &own_size) < 0 ||
        j->file->ops->read(j->file, 0, header, sizeof header, &got) < 0)
        return false;
    return named.size < size || named.size != own_size || named.links > 1 ||
           (id != 0 && id != named.id) ||
           kvi_get_u64(header + KVI_JOURNAL_AT_CHECKSUM) != kvi_journal_header_sum(header);
}

int kvi_journal_close(kvi_journal *j)
{
    kvi_os_file *file = j->file;

    *j = (kvi_journal){0};
    return file ? file->ops->close(file) : KV_OK;
}
