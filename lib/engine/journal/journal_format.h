/*
 * The format of a journal, which is a log segment or a manifest. Format 1. All numbers are
 * little-endian. Format 2 is that of an encrypted store: see crypt/crypt_format.h.
 *
 *   journal = header block (4096 bytes), records…
 *   header  = magic u32, format u32, kind u32, zero u32, store id [16], file number u64,
 *             zero u64, checksum u64 (XXH3-64 of the 48 bytes before, seed 0), zeros
 *   watermark slot (at 1024 and at 2048, 24 bytes)
 *           = generation u64 (from 1), synced offset u64, checksum u64 (of the 16 bytes before)
 *   notes (at 3072, 3104, 3136 and 3168, 32 bytes)
 *           = three numbers u64, checksum u64 (of the 24 bytes before)
 *   long note (of a manifest, at 3456 and at 3584, 128 bytes)
 *           = contents [88], zeros [32], checksum u64 (of the 120 bytes before)
 *   record  = payload length u32 (never 0), count u32, checksum u64, payload,
 *             zeros up to a multiple of 8
 *   mark    = salt u64 (bit 31 set: no record is that long), checksum u64 (of the salt)
 *   end marker = u64: the distance back to a synced offset, scrambled (journal_check.h)
 *
 * The checksums of slots, notes, records and marks are XXH3-64. Their seeds depend on store, kind,
 * file number and offset. The checksum of a record also covers its length and count
 * (journal_check.h). So remains of an earlier use of the file, and data that belongs elsewhere,
 * fail the check.
 *
 * A mark takes the place of a record, and says that a new session continued the journal here. Its
 * salt is random and changes the seed of everything after it, except the slots and notes. An
 * earlier session may have left complete records after a torn one, beyond the mark. With the new
 * seed, their checksums do not match.
 *
 * The synced offset is the end of a record: everything before it was on disk when the watermark was
 * written. An invalid record at or after the newest valid watermark is a torn tail; before it, an
 * invalid record is corruption. The two slots are written in turn, odd generations to the first, so
 * that one always survives.
 *
 * A watermark adds a page to a sync, so a log gets one only now and then. Instead, each write to a
 * log ends with an end marker, which the next write overwrites. The marker names an offset up to
 * which the log was synced before that write. All earlier logs were synced by then, too. An offset
 * of 0 says nothing. An invalid record is corruption if an end marker after it has a higher offset.
 * Releases before 0.6.0 write no end markers, and mistake an end marker for a torn tail.
 *
 * If both slots have the same offset, the journal was closed there and nothing was written after
 * it. Only then do the first two notes count. The first note of a log has an offset, a sequence and
 * a seed: no record before the offset has a higher sequence, and the seed is that of the records
 * from there on. The first note of a manifest has the number of the newest log with data that is in
 * no table, the generation of the watermark that it was written with, and the manifest's end; if
 * the newest watermark has another generation, the note is out of date. The second note of a
 * manifest has the store's last sequence, the same watermark generation, and the number of the
 * newest log, or 0. Release 0.1.0a writes no notes.
 *
 * The third note, the *link*, names the log that comes next, so that the loss of that log is
 * noticed. A log's link has the number of the next log or 0, and the seed of the records at the
 * log's end. With another seed it is out of date, because a session has continued the log. A
 * manifest's link has two log numbers: if MIN_LOG is one of them, that log exists. The third number
 * of a manifest's link counts as a value of NEXT_FILE. The fourth note of a log has the minimum
 * size of its file. The fourth note of a manifest, the *stamp*, has the id of its file and the time
 * of its last change before the stamp (os/fs.h). Releases before 0.6.0 neither write nor read these
 * notes.
 *
 * The long note has the store's time (manifest/time_note.h). It is written to both places, which
 * lie in different sectors. The first valid one counts. Releases before 0.6.0 ignore it.
 *
 * Payload of a log record (count = number of ops): sequence of the first op u64, ops…
 *   op = kind u8 (sstable/tag.h), key length varint, value length varint, key, value
 * The value of an expiring put begins with the 8 bytes of its expiry, which the length includes.
 * The value of a deleted range is its exclusive end.
 *
 * Payload of a manifest record: see manifest/manifest_format.h.
 */
#ifndef KVI_JOURNAL_JOURNAL_FORMAT_H
#define KVI_JOURNAL_JOURNAL_FORMAT_H

#include "system/base/base.h"

#define KVI_JOURNAL_MAGIC          UINT32_C(0x6c6a766b) /* "kvjl" */
#define KVI_JOURNAL_FORMAT         1u
#define KVI_JOURNAL_HEADER_LEN     4096u
#define KVI_JOURNAL_HEADER_USED    56u
#define KVI_JOURNAL_SLOT_A         1024u
#define KVI_JOURNAL_SLOT_B         2048u
#define KVI_JOURNAL_SLOT_LEN       24u
#define KVI_JOURNAL_NOTE           3072u
#define KVI_JOURNAL_LAST_NOTE      3104u
#define KVI_JOURNAL_LINK_NOTE      3136u
#define KVI_JOURNAL_FILE_NOTE      3168u
#define KVI_JOURNAL_NOTE_LEN       32u
#define KVI_JOURNAL_LONG_NOTE      3456u
#define KVI_JOURNAL_LONG_NOTE_LEN  88u
#define KVI_JOURNAL_LONG_NOTE_SLOT 128u
#define KVI_JOURNAL_RECORD_HEADER  16u
#define KVI_JOURNAL_ALIGN          8u
#define KVI_JOURNAL_MARK_LEN       16u
#define KVI_JOURNAL_END_LEN        8u
/* This bit is set in the salt of every session mark. */
#define KVI_JOURNAL_MARK_BIT       (UINT64_C(1) << 31)
#define KVI_JOURNAL_PAYLOAD_MAX    (UINT32_C(1) << 30)

enum kvi_journal_kind { KVI_JOURNAL_LOG = 1, KVI_JOURNAL_MANIFEST = 2 };

/* Offsets in a header. */
enum {
    KVI_JOURNAL_AT_MAGIC = 0,
    KVI_JOURNAL_AT_FORMAT = 4,
    KVI_JOURNAL_AT_KIND = 8,
    KVI_JOURNAL_AT_ZERO = 12,
    KVI_JOURNAL_AT_STORE = 16,
    KVI_JOURNAL_AT_NUMBER = 32,
    KVI_JOURNAL_AT_ZERO_TOO = 40,
    KVI_JOURNAL_AT_CHECKSUM = 48,
    KVI_JOURNAL_AT_KEYRING = 64 /* only in format 2 */
};

/* Offsets in a watermark slot, in a note, in a record's header, and in a mark. */
enum {
    KVI_JOURNAL_SLOT_AT_GENERATION = 0,
    KVI_JOURNAL_SLOT_AT_OFFSET = 8,
    KVI_JOURNAL_SLOT_AT_CHECKSUM = 16
};
enum { KVI_JOURNAL_NOTE_AT_CHECKSUM = 24, KVI_JOURNAL_LONG_NOTE_AT_CHECKSUM = 120 };
enum {
    KVI_JOURNAL_RECORD_AT_LEN = 0,
    KVI_JOURNAL_RECORD_AT_COUNT = 4,
    KVI_JOURNAL_RECORD_AT_CHECKSUM = 8
};
enum { KVI_JOURNAL_MARK_AT_SALT = 0, KVI_JOURNAL_MARK_AT_CHECKSUM = 8 };

#endif
