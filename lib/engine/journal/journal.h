/*
 * Journals: files of checksummed records in order (format: journal_format.h). A log segment and a
 * manifest are journals. One thread at a time appends.
 *
 * 1. kvi_journal is the file, with the seeds of its checksums. All fields except those of
 *    watermarks are fixed once the journal takes records, so functions on disjoint ranges may run
 *    at once. Watermarks have one writer at a time.
 * 2. A file number is never given to two journals of a kind. A reused file gets a higher number
 *    than it had. So no remains of an earlier journal can pass for a record of this one.
 * 3. Header and name are synced before the first record is written. A new file's header is synced
 *    before its name. So a missing header, or a record after a header or under a name that is not
 *    its own, is corruption, not an interrupted creation.
 * 4. Watermarks and end markers say how far the file is synced. Each is written only after that
 *    sync. So its claim is true whenever it reaches the disk, and stays true in every later
 *    session.
 * 5. A new session continues a journal by writing a session mark where the valid records end. The
 *    mark changes the checksum seed of all later records. A crash may have left complete records
 *    after a torn one. These leftover records use the seed from before the mark, so they stay
 *    invalid as long as the torn record stays torn. But if the mark were lost, new bytes over parts
 *    of the torn record could complete it. So the mark is synced before anything is written after
 *    it, unless the journal was finished (kvi_journal_finish()): then no torn record exists. One
 *    case remains: a later session wrote to a finished journal, and a crash lost its mark. The
 *    records of that session could become valid only if another session drew the same random salt.
 */
#ifndef KVI_JOURNAL_JOURNAL_H
#define KVI_JOURNAL_JOURNAL_H

#include "engine/crypt/crypt.h"
#include "engine/journal/journal_format.h"
#include "system/base/buf.h"
#include "system/os/fs.h"

/** The state for encrypting the records of a journal (a log or a manifest). */
typedef struct kvi_journal_cipher {
    const kvi_crypt *crypt; /* borrowed; NULL: the records are not encrypted */
    enum kvi_journal_kind kind;
    /* Chains a manifest's next record to the previous record (crypt/crypt_format.h). */
    uint64_t link;
} kvi_journal_cipher;

typedef struct kvi_journal {
    kvi_os_file *file; /* owned */
    uint64_t file_no;
    uint64_t slot_seed;  /* checksum seed of the header's watermarks (synced lengths) and notes */
    uint64_t seed;       /* checksum seed of the records */
    uint64_t generation; /* generation that the next watermark gets */
    /* Offset up to which the file is synced, as last recorded in its header; 0: none. */
    uint64_t watermark;
    /* The journal was closed cleanly: both watermark slots of its header hold the newest
     * watermark. */
    bool finished;
    uint64_t next_log; /* file number of the next log, as recorded in this log's header; 0: none */
    /* Salt of the session mark that is still to be written, or 0. While it is set, the journal
     * takes no records: kvi_journal_resume() must come first. */
    uint64_t salt;
    /* For a journal that was taken over from an earlier session: where its valid records ended, and
     * the checksum of the bytes between the watermark and that offset. */
    uint64_t read_end, tail_sum;
    /* For a journal taken over from an earlier session: the highest offset that its end markers
     * report as synced. */
    uint64_t read_proved;
    kvi_journal_cipher cipher;
} kvi_journal;

/** Numbers that the writer of a journal leaves for the next session (journal_format.h). */
typedef struct kvi_journal_note {
    uint64_t numbers[3];
} kvi_journal_note;

/** A position between two records of a log. */
typedef struct kvi_journal_position {
    uint64_t file_no, at;
    uint64_t seq;  /* newest sequence number before the position */
    uint64_t seed; /* checksum seed of the records after the position */
} kvi_journal_position;

/** Writes the header block over a new or reused file, without syncing it. On success the journal
 *  owns file. crypt outlives the journal, or is NULL. */
int kvi_journal_begin(kvi_journal *j, kvi_os_file *file, enum kvi_journal_kind kind,
                      const uint8_t store_id[16], uint64_t file_no, const kvi_crypt *crypt)
    KVI_NODISCARD;

/** Like kvi_journal_begin(), for a log. Also writes an end marker, and a note of the file's size.
 *  The file must have that size on disk before it gets its name. If `syncs` is set, syncs the bytes
 *  that this call writes. The rest of the file is not synced, because in a reused file the records
 *  of earlier logs need never reach the disk. */
int kvi_journal_begin_log(kvi_journal *j, kvi_os_file *file, const uint8_t store_id[16],
                          uint64_t file_no, const kvi_crypt *crypt, uint64_t size, bool syncs)
    KVI_NODISCARD;

/** Returns the size in the file of a record with this payload. */
size_t kvi_journal_record_len(size_t payload_len);

/** Encrypts the payload of a record in place, before kvi_journal_seal() with the same arguments.
 *  payload_len includes KVI_CRYPT_TRAILER_LEN bytes after the plaintext. Returns KV_OK or
 *  KV_EIO. */
int kvi_journal_encrypt(kvi_journal *j, uint8_t *record, uint64_t offset, uint32_t payload_len,
                        uint32_t count) KVI_NODISCARD;

/** Fills in the header and the padding of a record. The payload is already at record +
 *  KVI_JOURNAL_RECORD_HEADER. record has kvi_journal_record_len(payload_len) bytes and will be
 *  written at offset. */
void kvi_journal_seal(const kvi_journal *j, uint8_t *record, uint64_t offset, uint32_t payload_len,
                      uint32_t count);

/** Writes a finished record, with its checksum, at its offset. */
int kvi_journal_write(const kvi_journal *j, uint64_t offset, const uint8_t *record, size_t len)
    KVI_NODISCARD;

/** Stores in out the end marker for offset at of a log. It says that the log is synced up to the
 *  offset `synced`, which may be 0. */
void kvi_journal_put_end(const kvi_journal *j, uint8_t *out, uint64_t at, uint64_t synced);

/** Writes len bytes of sealed (checksummed) records at `offset`, together with the end marker that
 *  follows them in the buffer. The parameters `synced` and `done`, and the errors, are those of the
 *  append operation in os/fs.h. *done reaches len only if the end marker was written, too. */
int kvi_journal_append(const kvi_journal *j, uint64_t offset, const uint8_t *records, size_t len,
                       bool synced, size_t *done) KVI_NODISCARD;

/** Makes sure that no valid record or mark is at `offset` in a log file, even after a power loss.
 *  `end` is the end marker to write at that offset. Returns the errors of a synced append
 *  (os/fs.h). */
int kvi_journal_invalidate(kvi_os_file *file, uint64_t offset, const uint8_t *end) KVI_NODISCARD;

/** Calls fdatasync(). */
int kvi_journal_sync(const kvi_journal *j) KVI_NODISCARD;

/** Writes a watermark: everything before offset, the end of a record, is synced. The watermark
 *  itself is not synced; it reaches the disk with a later sync. After a failure the previous one is
 *  still valid. */
int kvi_journal_watermark(kvi_journal *j, uint64_t offset) KVI_NODISCARD;

/** Records that nothing was ever written after offset, the end of the synced records, so that the
 *  next session can continue there without a sync. Writes nothing if that is recorded already. Does
 *  not sync. */
int kvi_journal_finish(kvi_journal *j, uint64_t offset) KVI_NODISCARD;

/** Appends a byte to the file, if the disk has space, so that backup tools notice a change. A
 *  journal changes in place, and rsync skips a file with the same size and the same modification
 *  time in seconds. */
void kvi_journal_grow(const kvi_journal *j);

/** Returns true if another program has deleted, replaced, truncated or hard-linked the file. The
 *  file should have this name and at least this size. Returns false if the check itself fails. */
bool kvi_journal_is_lost(const kvi_journal *j, kvi_os_dir *dir, const char *name, uint64_t size);

/** Closes the file and zeroes the journal. Safe on a zeroed one. */
int kvi_journal_close(kvi_journal *j);

/** Writes a note into the journal's header, at the offset `at`. Does not sync, so nothing may
 *  depend on the note's presence. */
int kvi_journal_put_note(const kvi_journal *j, uint32_t at, const kvi_journal_note *n)
    KVI_NODISCARD;

/** Writes the long note, a field of KVI_JOURNAL_LONG_NOTE_LEN bytes in a manifest's header that
 *  holds the store's time. Does not sync. */
int kvi_journal_put_long_note(const kvi_journal *j, const uint8_t *contents) KVI_NODISCARD;

/** Writes a note into a cleanly closed log that all records before the position `to` are in tables,
 *  so that the next session can skip those records. Does not sync, because the note only saves
 *  time. */
int kvi_journal_shortcut(const kvi_journal *j, const kvi_journal_position *to) KVI_NODISCARD;

/** Writes the number of the next log (0: none) into this log's header, so that the loss of that log
 *  is noticed. The next log's name must be durable. Does not sync. */
int kvi_journal_link(kvi_journal *j, uint64_t next_log) KVI_NODISCARD;

/* --- reading ------------------------------------------------------------------------------ */

typedef struct kvi_journal_record {
    kvi_slice payload; /* valid until the reader's next call */
    uint32_t count;
    uint64_t offset; /* the record's offset in the file */
} kvi_journal_record;

/** Reads the records of a journal in order. One thread at a time. */
typedef struct kvi_journal_reader {
    const kvi_mem *mem;
    kvi_os_file *file;              /* borrowed */
    char name[KVI_OS_NAME_MAX + 1]; /* for error details */
    uint64_t file_no, file_size;
    uint64_t noted_size;      /* file size that a log's header records; 0: unknown */
    kvi_journal_note link;    /* the note that names the next log; zeros: none */
    uint64_t slot_seed, seed; /* checksum seeds of the watermarks and notes, and of the records */
    uint64_t at;              /* offset of the next record, or where the valid records end */
    /* Offset up to which the file was synced, according to its newest valid watermark; 0: none. */
    uint64_t synced;
    uint64_t generation; /* generation of the watermark `synced`; 0: none */
    uint64_t proved;     /* highest synced offset in the end markers that were read */
    uint64_t tail_sum;   /* checksum of the bytes from offset `synced` up to offset `at` */
    /* The journal was closed cleanly: both watermark slots of its header hold the offset
     * `synced`. */
    bool finished;
    bool begun;    /* the header belongs to this journal; if not, the journal has no records */
    kvi_buf chunk; /* private: bytes that were read ahead, from chunk_at on */
    uint64_t chunk_at;
    kvi_journal_cipher cipher; /* if its crypt is NULL, payloads are returned as stored */
} kvi_journal_reader;

/** Reads the header and the watermarks. If the header belongs to another journal, this journal
 *  counts as empty. That happens if the file was reused but not begun, or renamed but not synced,
 *  or if the new header was torn while it replaced the old one. But if a valid first record or
 *  watermark shows that this journal was begun, or that a later journal uses the file, returns
 *  KV_ECORRUPT. A file gets its header and its size before its name. So KV_ECORRUPT is also
 *  returned if the header is missing or has another kind or store, or if a log is shorter than the
 *  size in its header. Returns KV_EFORMAT for a newer format with a valid checksum. Copies name.
 *  crypt: as for kvi_journal_begin(). */
int kvi_journal_reader_open(kvi_journal_reader *r, const kvi_mem *mem, kvi_os_file *file,
                            const char *name, enum kvi_journal_kind kind,
                            const uint8_t store_id[16], uint64_t file_no, const kvi_crypt *crypt)
    KVI_NODISCARD;

/** Opens a file as the journal that its name indicates, after kvi_journal_reader_open() has found
 *  its header damaged. The checksums of records are bound to that journal (journal_check.h), so no
 *  other records pass the check. */
int kvi_journal_reader_open_headless(kvi_journal_reader *r, const kvi_mem *mem, kvi_os_file *file,
                                     const char *name, enum kvi_journal_kind kind,
                                     const uint8_t store_id[16], uint64_t file_no,
                                     const kvi_crypt *crypt) KVI_NODISCARD;

/** Reads a note (numbers left for the next session) at offset `at`. Sets *there to whether the note
 *  is valid and applies to this journal. The first two notes of the header apply only to a finished
 *  (cleanly closed) journal. If *there is false, *out is zeros. */
int kvi_journal_reader_note(kvi_journal_reader *r, uint32_t at, kvi_journal_note *out, bool *there)
    KVI_NODISCARD;

/** Reads the KVI_JOURNAL_LONG_NOTE_LEN bytes of the long note in the journal's header. Sets *there
 *  to whether that note is valid. */
int kvi_journal_reader_long_note(kvi_journal_reader *r, uint8_t *contents, bool *there)
    KVI_NODISCARD;

/** Skips the records up to seq, if a header note, written by kvi_journal_shortcut(), says where
 *  they end. Called before the first record is read. */
int kvi_journal_reader_skip_flushed(kvi_journal_reader *r, uint64_t seq) KVI_NODISCARD;

/** Reads the next record. Returns KV_ENOTFOUND at the end or at a torn tail, and KV_ECORRUPT for an
 *  invalid record that was synced, or for any encrypted record that is not authentic. */
int kvi_journal_reader_next(kvi_journal_reader *r, kvi_journal_record *out) KVI_NODISCARD;

/** Returns the number of the log that follows this one, or 0. r must have read to the end. */
static inline uint64_t kvi_journal_reader_next_log(const kvi_journal_reader *r)
{
    return r->link.numbers[1] == r->seed ? r->link.numbers[0] : 0;
}

/** Sets *synced to whether this log proves that all earlier logs were synced. May read the whole
 *  log. */
int kvi_journal_reader_follows_synced(kvi_journal_reader *r, bool *synced) KVI_NODISCARD;

/** Moves to the next valid record or mark before the synced offset, after kvi_journal_reader_next()
 *  returned KV_ECORRUPT. If there is none, returns KV_ENOTFOUND, and the journal ends here. Records
 *  after the synced offset are not searched: if a mark was lost, they may be remains of an earlier
 *  session. */
int kvi_journal_reader_skip_damage(kvi_journal_reader *r) KVI_NODISCARD;
void kvi_journal_reader_close(kvi_journal_reader *r);

/* --- continuing a journal ----------------------------------------------------------------- */

/** Prepares j for appending to the journal that r has read. Takes over file, from which r read.
 *  salt: the random number of this session. Writes nothing. */
void kvi_journal_adopt(kvi_journal *j, kvi_os_file *file, const kvi_journal_reader *r,
                       uint64_t salt);

/** Returns whether kvi_journal_finish() has closed the journal at offset `end`, where its valid
 *  records end. */
bool kvi_journal_is_finished(const kvi_journal *j, uint64_t end);

/** Lets a journal from an earlier session take records again: writes the session mark at *end,
 *  where its valid records end, and moves *end past it. A log must have space for an end marker
 *  after the mark. Unless the journal was finished (closed cleanly) at *end,
 *  kvi_journal_rewrite_tail() must follow before anything else is written. */
int kvi_journal_resume(kvi_journal *j, uint64_t *end) KVI_NODISCARD;

/** Makes an adopted journal durable up to end, the end of a record or mark: writes everything after
 *  the watermark again, and syncs. The rewrite is needed because a sync may have failed in the
 *  previous session. The kernel may then hold pages that it considers clean although they are not
 *  on disk. Such pages can be read, but a new sync skips them, and a power failure loses them. The
 *  kernel may also drop them at any time. So this function returns KV_EIO if the bytes are no
 *  longer those that the journal's reader has seen. */
int kvi_journal_rewrite_tail(kvi_journal *j, const kvi_mem *mem, uint64_t end) KVI_NODISCARD;

#endif
