/*
 * Reading journals; see journal.h for the contract, journal_format.h for the format.
 *
 * Nothing is used before it is checked. A length is compared with the rest of the file before
 * memory is allocated for it.
 */
#include <inttypes.h>
#include <string.h>

#include "engine/journal/journal.h"
#include "engine/journal/journal_check.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Size of one read, unless a record needs more. */
#define READ_AHEAD ((size_t)256 << 10)

static int corrupt(const kvi_journal_reader *r, const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "%s: %s", r->name, why);
}

/* Returns how many bytes to read ahead from offset at. Reading stops at the end of the header
 * block. In a finished journal it stops just after the last record, with enough bytes to notice a
 * session mark there. */
static uint64_t ahead(const kvi_journal_reader *r, uint64_t at)
{
    if (at < KVI_JOURNAL_HEADER_LEN)
        return KVI_JOURNAL_HEADER_LEN - at;
    if (r->finished && at <= r->synced)
        return kvi_min_u64(r->synced - at + KVI_JOURNAL_MARK_LEN, READ_AHEAD);
    return READ_AHEAD;
}

/* Returns the bytes [at, at + len), which exist in the file. They are valid until the next
 * fetch. */
static int fetch(kvi_journal_reader *r, uint64_t at, size_t len, const uint8_t **out)
{
    uint64_t left = r->file_size - at;
    size_t want, got;
    int err;

    KVI_ASSERT(at <= r->file_size && len > 0 && len <= left);
    if (at < r->chunk_at || at - r->chunk_at > r->chunk.len ||
        len > r->chunk.len - (size_t)(at - r->chunk_at)) {
        want = kvi_max_size(len, (size_t)kvi_min_u64(left, ahead(r, at)));
        kvi_buf_clear(&r->chunk);
        err = kvi_buf_reserve(&r->chunk, want);
        if (err)
            return err;
        err = r->file->ops->read(r->file, at, r->chunk.data, want, &got);
        if (err)
            return err;
        if (got < len)
            return kvi_error_set(KV_EIO,
                                 "%s: the file shrank below %" PRIu64 " bytes while it was read",
                                 r->name, r->file_size);
        r->chunk.len = got;
        r->chunk_at = at;
    }
    *out = r->chunk.data + (size_t)(at - r->chunk_at);
    return KV_OK;
}

/* Reads the record at offset at, with this seed. If the record is valid, sets *out, and sets *why
 * to NULL. Otherwise sets *why to the reason. Returns KV_OK in both cases. */
static int record_at(kvi_journal_reader *r, uint64_t seed, uint64_t at, kvi_journal_record *out,
                     const char **why)
{
    uint64_t left = r->file_size - at, sum;
    uint32_t payload_len, count;
    const uint8_t *p;
    size_t len;
    int err;

    *why = "the file ends there";
    if (left < KVI_JOURNAL_RECORD_HEADER)
        return KV_OK;
    err = fetch(r, at, KVI_JOURNAL_RECORD_HEADER, &p);
    if (err)
        return err;
    payload_len = kvi_get_u32(p + KVI_JOURNAL_RECORD_AT_LEN);
    count = kvi_get_u32(p + KVI_JOURNAL_RECORD_AT_COUNT);
    sum = kvi_get_u64(p + KVI_JOURNAL_RECORD_AT_CHECKSUM);
    *why = "there is no valid record";
    if (payload_len == 0 || payload_len > KVI_JOURNAL_PAYLOAD_MAX)
        return KV_OK;
    len = kvi_journal_record_len(payload_len);
    *why = "the record extends beyond the end of the file";
    if (len > left)
        return KV_OK;
    err = fetch(r, at, len, &p);
    if (err)
        return err;
    p += KVI_JOURNAL_RECORD_HEADER;
    *why = "the record's checksum does not match";
    if (sum != kvi_journal_record_sum(seed, at, p, payload_len, count))
        return KV_OK;

    *why = NULL;
    out->payload = kvi_slice_of(p, payload_len);
    out->count = count;
    out->offset = at;
    return KV_OK;
}

/* The newest watermark (record of the synced length) whose checksum is valid with a given seed. */
typedef struct newest {
    /* The synced offset, and the watermark's generation; 0: no watermark. */
    uint64_t synced, generation;
    /* Both watermark slots have the offset `synced`: the journal was closed cleanly. */
    bool finished;
} newest;

static int newest_watermark(kvi_journal_reader *r, uint64_t seed, newest *out)
{
    static const uint32_t places[] = {KVI_JOURNAL_SLOT_A, KVI_JOURNAL_SLOT_B};

    *out = (newest){0, 0, false};
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        uint64_t generation, offset;
        const uint8_t *slot;
        int err;

        if (r->file_size < places[i] + KVI_JOURNAL_SLOT_LEN)
            continue;
        err = fetch(r, places[i], KVI_JOURNAL_SLOT_LEN, &slot);
        if (err)
            return err;
        if (kvi_get_u64(slot + KVI_JOURNAL_SLOT_AT_CHECKSUM) !=
            kvi_journal_slot_sum(seed, places[i], slot))
            continue;
        generation = kvi_get_u64(slot + KVI_JOURNAL_SLOT_AT_GENERATION);
        offset = kvi_get_u64(slot + KVI_JOURNAL_SLOT_AT_OFFSET);
        if (generation == 0 || offset < KVI_JOURNAL_HEADER_LEN || offset % KVI_JOURNAL_ALIGN != 0)
            continue;
        out->finished = offset == out->synced;
        if (generation <= out->generation)
            continue;
        out->generation = generation;
        out->synced = offset;
    }
    return KV_OK;
}

/* Checks whether the journal with this checksum seed has used the file: a watermark or a first
 * record that is valid with the seed proves it. If so, returns KV_ECORRUPT with the error message
 * `why`. */
static int deny(kvi_journal_reader *r, uint64_t seed, const char *why)
{
    kvi_journal_record record;
    const char *none;
    newest watermark;
    int err = newest_watermark(r, seed, &watermark);

    if (err)
        return err;
    if (watermark.synced > 0)
        return corrupt(r, why);
    err = record_at(r, seed, KVI_JOURNAL_HEADER_LEN, &record, &none);
    if (err)
        return err;
    return none ? KV_OK : corrupt(r, why);
}

/* Returns whether an invalid header may be a torn write over another header of the same store.
 * Both headers would have the same magic, kind and store id, so a torn write leaves these fields
 * intact. */
static bool may_be_torn(const uint8_t *header, enum kvi_journal_kind kind,
                        const uint8_t store_id[16])
{
    return kvi_get_u32(header + KVI_JOURNAL_AT_MAGIC) == KVI_JOURNAL_MAGIC &&
           kvi_get_u32(header + KVI_JOURNAL_AT_KIND) == (uint32_t)kind &&
           memcmp(header + KVI_JOURNAL_AT_STORE, store_id, 16) == 0;
}

/* Reads and checks the header. *number: the file number in it; 0: the header is torn. */
static int read_header(kvi_journal_reader *r, enum kvi_journal_kind kind,
                       const uint8_t store_id[16], uint64_t *number)
{
    const uint8_t *header;
    uint32_t format, expected = r->cipher.crypt ? KVI_CRYPT_FORMAT : KVI_JOURNAL_FORMAT;
    int err;

    *number = 0;
    /* A journal file gets its name only after its header is written. */
    if (r->file_size < KVI_JOURNAL_HEADER_LEN)
        return corrupt(r, "the file is truncated");
    err = fetch(r, 0, KVI_JOURNAL_HEADER_USED, &header);
    if (err)
        return err;
    if (kvi_get_u32(header + KVI_JOURNAL_AT_MAGIC) != KVI_JOURNAL_MAGIC ||
        kvi_get_u64(header + KVI_JOURNAL_AT_CHECKSUM) != kvi_journal_header_sum(header))
        return may_be_torn(header, kind, store_id) ? KV_OK : corrupt(r, "its header is damaged");
    format = kvi_get_u32(header + KVI_JOURNAL_AT_FORMAT);
    if (format > expected)
        return kvi_error_set(KV_EFORMAT,
                             "%s: the file has format %" PRIu32
                             ", but this libkv supports formats up to %" PRIu32
                             " in such a store: use a newer version",
                             r->name, format, expected);
    if (format != expected || kvi_get_u32(header + KVI_JOURNAL_AT_ZERO) != 0 ||
        kvi_get_u64(header + KVI_JOURNAL_AT_ZERO_TOO) != 0)
        return corrupt(r, r->cipher.crypt ? "its header is not that of an encrypted file"
                                          : "its header is not valid in format 1");
    if (kvi_get_u32(header + KVI_JOURNAL_AT_KIND) != (uint32_t)kind)
        return corrupt(r, "its header belongs to another kind of file");
    if (memcmp(header + KVI_JOURNAL_AT_STORE, store_id, 16) != 0)
        return corrupt(r, "it belongs to another store");
    *number = kvi_get_u64(header + KVI_JOURNAL_AT_NUMBER);
    return *number > 0 ? KV_OK : corrupt(r, "its header has no file number");
}

int kvi_journal_reader_note(kvi_journal_reader *r, uint32_t at, kvi_journal_note *out, bool *there)
{
    const uint8_t *note;
    int err;

    *there = false;
    *out = (kvi_journal_note){{0}};
    if (!r->begun || (!r->finished && at < KVI_JOURNAL_LINK_NOTE))
        return KV_OK;
    err = fetch(r, at, KVI_JOURNAL_NOTE_LEN, &note);
    if (err)
        return err;
    *there = kvi_get_u64(note + KVI_JOURNAL_NOTE_AT_CHECKSUM) ==
             kvi_journal_note_sum(r->slot_seed, at, note);
    for (size_t i = 0; *there && i < 3; i++)
        out->numbers[i] = kvi_get_u64(note + i * sizeof(uint64_t));
    return KV_OK;
}

int kvi_journal_reader_long_note(kvi_journal_reader *r, uint8_t *contents, bool *there)
{
    *there = false;
    for (uint32_t i = 0; r->begun && !*there && i < 2; i++) {
        const kvi_crypt_position at = {r->file_no,
                                       KVI_JOURNAL_LONG_NOTE + i * KVI_JOURNAL_LONG_NOTE_SLOT,
                                       r->cipher.kind, 0, 0};
        uint8_t slot[KVI_JOURNAL_LONG_NOTE_SLOT];
        const uint8_t *stored;
        int err = fetch(r, at.offset, sizeof slot, &stored);

        if (err)
            return err;
        memcpy(slot, stored, sizeof slot);
        if (kvi_get_u64(slot + KVI_JOURNAL_LONG_NOTE_AT_CHECKSUM) !=
            kvi_journal_long_note_sum(r->slot_seed, at.offset, slot))
            continue;
        if (r->cipher.crypt)
            err = kvi_crypt_decrypt(r->cipher.crypt, &at, slot, KVI_JOURNAL_LONG_NOTE_LEN);
        if (err && err != KV_ECORRUPT)
            return err;
        *there = !err;
        memcpy(contents, slot, KVI_JOURNAL_LONG_NOTE_LEN);
    }
    return KV_OK;
}

/* Sets r->begun, and reads the watermarks, the note that names the next log, and the recorded size
 * of a log. */
static int begin_records(kvi_journal_reader *r)
{
    kvi_journal_note file = {{0}};
    newest watermark;
    bool there;
    int err = newest_watermark(r, r->slot_seed, &watermark);

    if (err)
        return err;
    r->begun = true;
    r->synced = watermark.synced;
    r->generation = watermark.generation;
    r->finished = watermark.finished;
    err = kvi_journal_reader_note(r, KVI_JOURNAL_LINK_NOTE, &r->link, &there);
    if (!err && r->cipher.kind == KVI_JOURNAL_LOG)
        err = kvi_journal_reader_note(r, KVI_JOURNAL_FILE_NOTE, &file, &there);
    r->noted_size = file.numbers[0];
    return err;
}

/* Checks the header, then reads the watermarks if the header belongs to the journal. */
static int begin_reading(kvi_journal_reader *r, enum kvi_journal_kind kind,
                         const uint8_t store_id[16], uint64_t file_no)
{
    uint64_t number;
    int err = read_header(r, kind, store_id, &number);

    if (err)
        return err;
    if (number == file_no) {
        err = begin_records(r);
        return !err && r->file_size < r->noted_size ? corrupt(r, "the file is truncated") : err;
    }
    /* The header is torn or belongs to another journal. So this journal counts as empty, unless a
     * watermark or a record proves that it was in use. Remains of an earlier journal do not matter.
     * If a later journal had been in use in this file, the file would have that journal's name. */
    err = deny(r, r->seed, "its header is damaged, but the file was in use");
    if (!err && number > file_no)
        err = deny(r, kvi_journal_seed(kind, store_id, number),
                   "its header belongs to a later file: the file was replaced");
    return err;
}

/* Sets up a reader that has read nothing yet. */
static int init_reader(kvi_journal_reader *n, const kvi_mem *mem, kvi_os_file *file,
                       const char *name, enum kvi_journal_kind kind, const uint8_t store_id[16],
                       uint64_t file_no, const kvi_crypt *crypt)
{
    *n = (kvi_journal_reader){.mem = mem,
                              .file = file,
                              .file_no = file_no,
                              .at = KVI_JOURNAL_HEADER_LEN,
                              .cipher = {kvi_crypt_covers(crypt, file_no) ? crypt : NULL, kind, 0}};
    KVI_ASSERT(strlen(name) <= KVI_OS_NAME_MAX);
    memcpy(n->name, name, strlen(name) + 1);
    n->slot_seed = n->seed = kvi_journal_seed(kind, store_id, file_no);
    kvi_buf_init(&n->chunk, mem);
    return file->ops->size(file, &n->file_size);
}

/* Moves n to *r, or frees it if opening has failed with err. */
static int end_opening(kvi_journal_reader *r, kvi_journal_reader *n, int err)
{
    if (err)
        kvi_buf_deinit(&n->chunk);
    else
        *r = *n;
    return err;
}

int kvi_journal_reader_open(kvi_journal_reader *r, const kvi_mem *mem, kvi_os_file *file,
                            const char *name, enum kvi_journal_kind kind,
                            const uint8_t store_id[16], uint64_t file_no, const kvi_crypt *crypt)
{
    kvi_journal_reader n;
    int err = init_reader(&n, mem, file, name, kind, store_id, file_no, crypt);

    if (!err)
        err = begin_reading(&n, kind, store_id, file_no);
    return end_opening(r, &n, err);
}

int kvi_journal_reader_open_headless(kvi_journal_reader *r, const kvi_mem *mem, kvi_os_file *file,
                                     const char *name, enum kvi_journal_kind kind,
                                     const uint8_t store_id[16], uint64_t file_no,
                                     const kvi_crypt *crypt)
{
    kvi_journal_reader n;
    int err = init_reader(&n, mem, file, name, kind, store_id, file_no, crypt);

    if (!err && n.file_size >= KVI_JOURNAL_HEADER_LEN)
        err = begin_records(&n);
    return end_opening(r, &n, err);
}

int kvi_journal_reader_skip_flushed(kvi_journal_reader *r, uint64_t seq)
{
    kvi_journal_note note;
    bool there;
    int err = kvi_journal_reader_note(r, KVI_JOURNAL_NOTE, &note, &there);
    uint64_t at;

    KVI_ASSERT(r->at == KVI_JOURNAL_HEADER_LEN);
    if (err || !there)
        return err;
    at = note.numbers[0];
    /* Ignore the header's note of a position if that position is not valid for this file. A
     * truncated file is reported when its records are read. */
    if (note.numbers[1] > seq || at > r->synced || at < KVI_JOURNAL_HEADER_LEN ||
        at % KVI_JOURNAL_ALIGN != 0 || at > r->file_size)
        return KV_OK;
    r->at = at;
    r->seed = note.numbers[2];
    return KV_OK;
}

/* Moves past the session mark at r->at, if there is one, and sets *passed to whether there was. */
static int pass_mark(kvi_journal_reader *r, bool *passed)
{
    uint64_t end = r->at + KVI_JOURNAL_MARK_LEN, salt;
    const uint8_t *mark;
    int err;

    *passed = false;
    if (end > r->file_size || (r->at < r->synced && end > r->synced))
        return KV_OK;
    err = fetch(r, r->at, KVI_JOURNAL_MARK_LEN, &mark);
    if (err)
        return err;
    salt = kvi_get_u64(mark + KVI_JOURNAL_MARK_AT_SALT);
    if (!(salt & KVI_JOURNAL_MARK_BIT) || kvi_get_u64(mark + KVI_JOURNAL_MARK_AT_CHECKSUM) !=
                                              kvi_journal_mark_sum(r->seed, r->at, mark))
        return KV_OK;
    if (r->at >= r->synced)
        r->tail_sum = kvi_journal_tail_sum(r->tail_sum, mark, KVI_JOURNAL_MARK_LEN);
    r->seed = kvi_journal_seed_after(r->seed, salt);
    r->at = end;
    *passed = true;
    return KV_OK;
}

/* Decrypts the last fetched record in place, in r->chunk. That is safe because the reader never
 * parses a record twice. */
static int decrypt_record(kvi_journal_reader *r, kvi_journal_record *record)
{
    const kvi_crypt_position at = {r->file_no, record->offset, r->cipher.kind, record->count,
                                   r->cipher.link};
    uint8_t *payload = r->chunk.data + (kvi_slice_bytes(record->payload) - r->chunk.data);
    int err = KV_ECORRUPT;

    if (record->payload.len > KVI_CRYPT_TRAILER_LEN) {
        record->payload.len -= KVI_CRYPT_TRAILER_LEN;
        err = kvi_crypt_decrypt(r->cipher.crypt, &at, payload, record->payload.len);
    }
    if (err == KV_ECORRUPT)
        return kvi_error_set(err, "%s: offset %" PRIu64 ": the record is not authentic", r->name,
                             record->offset);
    if (!err && r->cipher.kind == KVI_JOURNAL_MANIFEST)
        r->cipher.link = kvi_get_u64(payload + record->payload.len);
    return err;
}

/* Returns whether bytes are the end marker for offset at. If so, raises r->proved to the synced
 * offset that the marker names. */
static bool take_end(kvi_journal_reader *r, const uint8_t *bytes, uint64_t at)
{
    uint64_t distance = kvi_journal_end_decode(r->slot_seed, at, kvi_get_u64(bytes));

    if (distance > at || distance % KVI_JOURNAL_ALIGN != 0)
        return false;
    r->proved = kvi_max_u64(r->proved, at - distance);
    return true;
}

/* Reads the end markers of a log from r->at on. A marker at r->at itself is the last one that was
 * written, so the search ends there. If no marker is at r->at, the write at that offset was torn or
 * damaged, and the rest of the file is searched. */
static int read_ends(kvi_journal_reader *r)
{
    for (uint64_t at = r->at; at + KVI_JOURNAL_END_LEN <= r->file_size;) {
        const uint8_t *bytes;
        int err = fetch(r, at, KVI_JOURNAL_END_LEN, &bytes);

        if (err)
            return err;
        for (; at + KVI_JOURNAL_END_LEN <= r->chunk_at + r->chunk.len; at += KVI_JOURNAL_ALIGN) {
            if (take_end(r, bytes, at) && at == r->at)
                return KV_OK;
            bytes += KVI_JOURNAL_ALIGN;
        }
    }
    return KV_OK;
}

/* Returns the offset up to which the journal is known to have been synced. */
static uint64_t known_synced(const kvi_journal_reader *r)
{
    return kvi_max_u64(r->synced, r->proved);
}

int kvi_journal_reader_follows_synced(kvi_journal_reader *r, bool *synced)
{
    int err = r->begun && known_synced(r) == 0 ? read_ends(r) : KV_OK;

    *synced = known_synced(r) > 0;
    return err;
}

/* Skips session marks, and reads the record after them as record_at() does. If that record is
 * invalid although an end marker shows that it was synced, reads the record again: a writer may
 * have completed it meanwhile. */
static int find_record(kvi_journal_reader *r, kvi_journal_record *out, const char **why)
{
    bool again = true;
    int err = KV_OK;

    while (!err && again) {
        KVI_ASSERT(r->at <= r->file_size);
        err = record_at(r, r->seed, r->at, out, why);
        if (err || !*why)
            return err;
        err = pass_mark(r, &again);
        if (err || again || r->at < known_synced(r) || r->cipher.kind != KVI_JOURNAL_LOG)
            continue;
        err = read_ends(r);
        again = r->at < r->proved;
        kvi_buf_clear(&r->chunk);
    }
    return err;
}

int kvi_journal_reader_next(kvi_journal_reader *r, kvi_journal_record *out)
{
    kvi_journal_record record;
    const char *why;
    uint64_t end = 0;
    int err;

    if (!r->begun)
        return KV_ENOTFOUND;
    err = find_record(r, &record, &why);
    if (err)
        return err;
    if (!why) {
        end = r->at + kvi_journal_record_len(record.payload.len);
        /* The synced offset (watermark) is always the end of a record. So a record that extends
         * beyond it did not exist when the watermark was written. */
        if (r->at < r->synced && end > r->synced)
            why = "the record extends beyond the synced part";
    }
    if (why && r->at >= known_synced(r))
        return KV_ENOTFOUND;
    if (why)
        return kvi_error_set(KV_ECORRUPT,
                             "%s: offset %" PRIu64
                             ": %s, although the file was synced up to offset %" PRIu64,
                             r->name, r->at, why, known_synced(r));
    if (r->at >= r->synced)
        r->tail_sum = kvi_journal_tail_sum(
            r->tail_sum, kvi_slice_bytes(record.payload) - KVI_JOURNAL_RECORD_HEADER,
            (size_t)(end - r->at));
    err = r->cipher.crypt ? decrypt_record(r, &record) : KV_OK;
    if (err)
        return err;
    r->at = end;
    *out = record;
    return KV_OK;
}

/* Returns whether a record may begin here. Without this check, the search after damage would take
 * arbitrary bytes of a value for a length, and read and hash that many bytes. */
static bool may_begin(kvi_journal_reader *r, uint64_t at, uint64_t end)
{
    uint32_t payload_len, count;
    const uint8_t *p;

    if (end - at < KVI_JOURNAL_RECORD_HEADER ||
        fetch(r, at, KVI_JOURNAL_RECORD_HEADER, &p) != KV_OK)
        return false;
    payload_len = kvi_get_u32(p + KVI_JOURNAL_RECORD_AT_LEN);
    count = kvi_get_u32(p + KVI_JOURNAL_RECORD_AT_COUNT);
    return payload_len > 0 && payload_len <= end - at - KVI_JOURNAL_RECORD_HEADER && count > 0 &&
           count <= payload_len;
}

int kvi_journal_reader_skip_damage(kvi_journal_reader *r)
{
    uint64_t from = r->at, end;
    int err = r->cipher.kind == KVI_JOURNAL_LOG ? read_ends(r) : KV_OK;

    if (err)
        return err;
    end = kvi_min_u64(known_synced(r), r->file_size);
    for (uint64_t at = from + KVI_JOURNAL_ALIGN; at < end; at += KVI_JOURNAL_ALIGN) {
        kvi_journal_record record;
        const char *why = "";
        bool passed = false;

        err = may_begin(r, at, end) ? record_at(r, r->seed, at, &record, &why) : KV_OK;
        r->at = at;
        if (!err && why)
            err = pass_mark(r, &passed);
        if (err || !why || passed)
            return err;
    }
    /* If the synced offset is the one that an end marker names, it is a record boundary, so
     * continue reading there. */
    r->at = end == r->proved && end > from ? end : from;
    return r->at > from ? KV_OK : KV_ENOTFOUND;
}

void kvi_journal_reader_close(kvi_journal_reader *r)
{
    kvi_buf_deinit(&r->chunk);
    r->begun = false;
}
