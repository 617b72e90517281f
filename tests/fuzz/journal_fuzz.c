/*
 * Fuzzes the journal reader and the decoder of log records with any file.
 *
 * The first byte selects corrections of the input. Bit 0: a valid header and watermark slots are
 * put in front, so the input has only records. Bit 1: the checksums of everything that looks like a
 * record are corrected, so that their contents are decoded. Bit 2: the newest watermark is at the
 * end of these records. Bit 3: the journal is a manifest.
 *
 * Reading must end, within the file. Every returned record has a valid checksum and comes after the
 * previous one. Records that were sealed and not changed are all read.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/journal/journal.h"
#include "engine/journal/journal_check.h"
#include "engine/lsm/write/log_record.h"
#include "support/memfile.h"
#include "support/reseal.h"
#include "system/base/check.h"

#define NUMBER 7u

enum { GOOD_HEADER = 1, SEALED = 2, WATERMARK = 4, MANIFEST = 8 };

[[gnu::nonstring]] static const uint8_t STORE[16] = "a store's number";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void put_slot(uint8_t *bytes, uint64_t seed, uint64_t synced)
{
    uint8_t *slot = bytes + KVI_JOURNAL_SLOT_B;

    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_GENERATION, UINT64_MAX);
    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_OFFSET, synced);
    kvi_put_u64(slot + KVI_JOURNAL_SLOT_AT_CHECKSUM,
                kvi_journal_slot_sum(seed, KVI_JOURNAL_SLOT_B, slot));
}

static void read_ops(kvi_slice payload, uint32_t count)
{
    kvi_lsm_op_reader r;
    kvi_slice key, value;
    uint64_t tag, last = 0;
    uint8_t sum = 0;

    if (kvi_lsm_op_reader_init(&r, payload, count) != KV_OK)
        return;
    while (kvi_lsm_op_reader_next(&r, &tag, &key, &value) == KV_OK) {
        KVI_ASSERT(kvi_tag_seq(tag) > last);
        KVI_ASSERT(kvi_kind_known(kvi_tag_kind(tag)) || kvi_slice_cmp(key, value) < 0);
        KVI_ASSERT(key.len > 0 && key.len <= KVI_LSM_KEY_MAX);
        last = kvi_tag_seq(tag);
        for (size_t i = 0; i < key.len; i++) /* reads every byte */
            sum ^= kvi_slice_bytes(key)[i];
        for (size_t i = 0; i < value.len; i++)
            sum ^= kvi_slice_bytes(value)[i];
    }
    *(volatile uint8_t *)&sum = sum;
}

static void read_file(kvt_memfile *f, enum kvi_journal_kind kind, size_t sealed_end)
{
    uint64_t seed = kvi_journal_seed(kind, STORE, NUMBER), end = KVI_JOURNAL_HEADER_LEN;
    kvi_journal_reader r;
    kvi_journal_record record;
    kvi_mem mem;
    int err;

    kvi_mem_init(&mem, NULL);
    err = kvi_journal_reader_open(&r, &mem, &f->base, "fuzz", kind, STORE, NUMBER, NULL);
    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT || err == KV_EFORMAT);
    KVI_ASSERT(err == KV_OK || sealed_end == 0);
    if (err)
        return;
    while ((err = kvi_journal_reader_next(&r, &record)) == KV_OK) {
        const uint8_t *at = f->data + record.offset;

        KVI_ASSERT(record.offset == end && record.payload.len > 0);
        end += kvi_journal_record_len(record.payload.len);
        KVI_ASSERT(end <= f->len && r.at == end);
        KVI_ASSERT(
            memcmp(at + KVI_JOURNAL_RECORD_HEADER, record.payload.data, record.payload.len) == 0);
        KVI_ASSERT(kvi_get_u64(at + KVI_JOURNAL_RECORD_AT_CHECKSUM) ==
                   kvi_journal_record_sum(seed, record.offset, record.payload.data,
                                          (uint32_t)record.payload.len, record.count));
        read_ops(record.payload, record.count);
    }
    KVI_ASSERT(err == (end < r.synced ? KV_ECORRUPT : KV_ENOTFOUND));
    KVI_ASSERT(sealed_end == 0 || (err == KV_ENOTFOUND && end == sealed_end));
    /* Skips the damage, like a salvage. */
    while (err == KV_ECORRUPT && kvi_journal_reader_skip_damage(&r) == KV_OK) {
        KVI_ASSERT(r.at > end && r.at <= f->len);
        end = r.at;
        while ((err = kvi_journal_reader_next(&r, &record)) == KV_OK)
            read_ops(record.payload, record.count);
    }
    kvi_journal_reader_close(&r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum kvi_journal_kind kind = KVI_JOURNAL_LOG;
    size_t sealed_end = 0;
    kvi_journal j;
    kvt_memfile f;
    uint8_t how;

    if (size == 0)
        return 0;
    how = *data++;
    size--;
    if (how & MANIFEST)
        kind = KVI_JOURNAL_MANIFEST;
    kvt_memfile_init(&f);
    if (how & GOOD_HEADER) {
        if (kvi_journal_begin(&j, &f.base, kind, STORE, NUMBER, NULL) != KV_OK ||
            (size > 0 && f.base.ops->write(&f.base, KVI_JOURNAL_HEADER_LEN, data, size) != KV_OK))
            abort();
    } else {
        kvt_memfile_set(&f, data, size);
        if ((how & SEALED) && size >= KVI_JOURNAL_HEADER_USED)
            kvi_put_u64(f.data + KVI_JOURNAL_AT_CHECKSUM, kvi_journal_header_sum(f.data));
    }
    if ((how & SEALED) && f.len >= KVI_JOURNAL_HEADER_LEN) {
        uint64_t seed = kvi_journal_seed(kind, STORE, NUMBER);
        size_t end = kvt_reseal_records(seed, f.data, f.len);

        if (how & WATERMARK)
            put_slot(f.data, seed, end);
        if (how & GOOD_HEADER)
            sealed_end = end;
    }
    read_file(&f, kind, sealed_end);
    kvt_memfile_deinit(&f);
    return 0;
}
