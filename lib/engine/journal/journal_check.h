/*
 * Binds the bytes of a journal to their position: the seed of a journal, and the checksums of its
 * slots, notes, records and marks. For the writer, the reader, and tests that forge journals. No
 * side effects.
 *
 * These functions are part of the format, so their results must never change.
 */
#ifndef KVI_JOURNAL_JOURNAL_CHECK_H
#define KVI_JOURNAL_JOURNAL_CHECK_H

#include "engine/journal/journal_format.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

/** Returns the checksum seed of a journal. No two journals of a store have the same kind and
 *  number. */
static inline uint64_t kvi_journal_seed(enum kvi_journal_kind kind, const uint8_t store_id[16],
                                        uint64_t file_no)
{
    uint8_t place[28];

    memcpy(place, store_id, 16);
    kvi_put_u32(place + 16, (uint32_t)kind);
    kvi_put_u64(place + 20, file_no);
    return kvi_hash64(place, sizeof place, KVI_JOURNAL_MAGIC);
}

static inline uint64_t kvi_journal_header_sum(const uint8_t *header)
{
    return kvi_hash64(header, KVI_JOURNAL_AT_CHECKSUM, 0);
}

/** Returns the checksum of the 16 bytes of the watermark slot at file offset `at`. */
static inline uint64_t kvi_journal_slot_sum(uint64_t seed, uint64_t at, const uint8_t *slot)
{
    return kvi_hash64(slot, KVI_JOURNAL_SLOT_AT_CHECKSUM, kvi_mix64(seed + at));
}

/** Returns the checksum of the note at offset at of the file. */
static inline uint64_t kvi_journal_note_sum(uint64_t seed, uint64_t at, const uint8_t *note)
{
    return kvi_hash64(note, KVI_JOURNAL_NOTE_AT_CHECKSUM, kvi_mix64(seed + at));
}

static inline uint64_t kvi_journal_long_note_sum(uint64_t seed, uint64_t at, const uint8_t *note)
{
    return kvi_hash64(note, KVI_JOURNAL_LONG_NOTE_AT_CHECKSUM, kvi_mix64(seed + at));
}

/** Returns the checksum of the record at offset at of the file. */
static inline uint64_t kvi_journal_record_sum(uint64_t seed, uint64_t at, const uint8_t *payload,
                                              uint32_t payload_len, uint32_t count)
{
    uint64_t shape = (uint64_t)count << 32 | payload_len;

    return kvi_hash64(payload, payload_len, kvi_mix64(kvi_mix64(seed + at) ^ shape));
}

/** Returns the checksum of the session mark at the file offset `at`. */
static inline uint64_t kvi_journal_mark_sum(uint64_t seed, uint64_t at, const uint8_t *mark)
{
    return kvi_hash64(mark, KVI_JOURNAL_MARK_AT_CHECKSUM, kvi_mix64(seed + at));
}

/** Returns the end marker at offset at of the file. Arbitrary bytes are mistaken for an end marker
 *  with a probability of at / 2^67. The multiplication scrambles the bits, so a marker that is torn
 *  or has a flipped bit is no more likely to be accepted. */
static inline uint64_t kvi_journal_end_encode(uint64_t seed, uint64_t at, uint64_t distance)
{
    return distance * UINT64_C(0x9e3779b97f4a7c15) ^ kvi_mix64(~seed + at);
}

/** Returns the distance that kvi_journal_end_encode() has encoded. The multiplier here is the
 *  inverse, modulo 2^64, of the one used there. */
static inline uint64_t kvi_journal_end_decode(uint64_t seed, uint64_t at, uint64_t marker)
{
    return (marker ^ kvi_mix64(~seed + at)) * UINT64_C(0xf1de83e19937733d);
}

/** Adds len bytes, a multiple of 8, to a running sum. The result does not depend on how the bytes
 *  are divided among the calls. The sum is never stored. */
static inline uint64_t kvi_journal_tail_sum(uint64_t sum, const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i + sizeof sum <= len; i += sizeof sum)
        sum = ((sum << 29 | sum >> 35) ^ kvi_get_u64(bytes + i)) * UINT64_C(0x9e3779b97f4a7c15);
    return sum;
}

/** Returns the checksum seed of all records after a session mark with this salt. */
static inline uint64_t kvi_journal_seed_after(uint64_t seed, uint64_t salt)
{
    return kvi_mix64(seed ^ salt);
}

#endif
