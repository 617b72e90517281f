/*
 * Encodes and decodes the store's time as it is saved in the manifest; see the header for the
 * format.
 */
#include "engine/manifest/time_note.h"

#include "system/base/bytes.h"

enum {
    TIME,
    LAST_EXPIRY,
    GUARDED,
    SKIP_AT,
    SKIP,
    COUNT,
    OFFSETS,
    NUMBERS = OFFSETS + KVI_TIME_NOTE_OFFSETS
};

static_assert(NUMBERS * sizeof(int64_t) == KVI_JOURNAL_LONG_NOTE_LEN, "the note fills its place");

int kvi_time_note_write(const kvi_journal *j, const kvi_time_note *n)
{
    int64_t numbers[NUMBERS] = {n->time_ms,    n->last_expiry_ms, n->guarded_ms,
                                n->skip_at_ms, n->skip_ms,        n->count};
    uint8_t bytes[KVI_JOURNAL_LONG_NOTE_LEN];

    if (n->count == 0)
        return KV_OK;
    memcpy(numbers + OFFSETS, n->offsets_ms, n->count * sizeof *numbers);
    for (size_t i = 0; i < NUMBERS; i++)
        kvi_put_u64(bytes + i * sizeof *numbers, (uint64_t)numbers[i]);
    return kvi_journal_put_long_note(j, bytes);
}

int kvi_time_note_read(kvi_journal_reader *r, kvi_time_note *out)
{
    uint8_t bytes[KVI_JOURNAL_LONG_NOTE_LEN];
    int64_t n[NUMBERS];
    bool valid;
    int err = kvi_journal_reader_long_note(r, bytes, &valid);

    *out = (kvi_time_note){0};
    for (size_t i = 0; !err && valid && i < NUMBERS; i++) {
        n[i] = (int64_t)kvi_get_u64(bytes + i * sizeof *n);
        valid = n[i] <= KVI_TIME_NOTE_LIMIT && n[i] >= (i < OFFSETS ? 0 : -KVI_TIME_NOTE_LIMIT);
    }
    if (err || !valid || n[COUNT] > KVI_TIME_NOTE_OFFSETS)
        return err;
    *out = (kvi_time_note){n[TIME], n[LAST_EXPIRY],     n[GUARDED], n[SKIP_AT],
                           n[SKIP], (uint32_t)n[COUNT], {0}};
    memcpy(out->offsets_ms, n + OFFSETS, sizeof out->offsets_ms);
    return KV_OK;
}
