/*
 * Builds a block's payload; see the header for the contract.
 */
#include "engine/sstable/block_builder.h"

#include <string.h>

#include "engine/sstable/block_entry.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define ENTRY_HEAD_MAX ((size_t)KVI_VARINT32_MAX + sizeof(uint64_t))
/* Room for the header and the slots of 63 entries; few blocks of 4 KiB have more. */
#define GAP_MIN        ((size_t)512)

void kvi_sst_block_builder_init(kvi_sst_block_builder *b, const kvi_mem *mem)
{
    kvi_buf_init(&b->bytes, mem);
    kvi_buf_init(&b->places, mem);
    b->gap = 0;
    b->count = 0;
}

void kvi_sst_block_builder_deinit(kvi_sst_block_builder *b)
{
    kvi_buf_deinit(&b->bytes);
    kvi_buf_deinit(&b->places);
}

void kvi_sst_block_builder_reset(kvi_sst_block_builder *b)
{
    b->bytes.len = b->gap;
    kvi_buf_clear(&b->places);
    b->count = 0;
}

static size_t head_len(uint32_t count)
{
    return KVI_SST_PAYLOAD_HEAD + (size_t)count * KVI_SST_SLOT_LEN;
}

size_t kvi_sst_block_builder_len(const kvi_sst_block_builder *b)
{
    return head_len(b->count) + b->bytes.len - b->gap;
}

/* Enlarges the space reserved for the block's slots by at least one slot. */
static int widen_gap(kvi_sst_block_builder *b)
{
    size_t more = kvi_max_size(b->gap, GAP_MIN);
    int err = kvi_buf_reserve(&b->bytes, more);

    if (err)
        return err;
    memmove(b->bytes.data + b->gap + more, b->bytes.data + b->gap, b->bytes.len - b->gap);
    b->gap += more;
    b->bytes.len += more;
    return KV_OK;
}

/* Allocates the space for one more entry, so that adding it cannot fail. */
static int make_space(kvi_sst_block_builder *b, kvi_slice key, kvi_slice value)
{
    int err = KV_OK;

    if (key.len > KVI_SST_BLOCK_MAX || value.len > KVI_SST_BLOCK_MAX ||
        (uint64_t)kvi_sst_block_builder_len(b) + key.len + value.len + ENTRY_HEAD_MAX +
                KVI_SST_SLOT_LEN >
            KVI_SST_BLOCK_MAX)
        return kvi_error_set(
            KV_ETOOBIG,
            "a block of %zu bytes has no space for a key of %zu and a value of %zu; "
            "its limit is fixed",
            kvi_sst_block_builder_len(b), key.len, value.len);
    if (head_len(b->count + 1) > b->gap)
        err = widen_gap(b);
    if (!err)
        err =
            kvi_buf_reserve(&b->bytes, ENTRY_HEAD_MAX + key.len + value.len + KVI_SST_TRAILER_LEN);
    return err ? err : kvi_buf_reserve(&b->places, sizeof(uint32_t));
}

/* Copies n bytes. If n is 0, data may be NULL. */
static uint8_t *put_bytes(uint8_t *p, const void *data, size_t n)
{
    if (n > 0)
        memcpy(p, data, n);
    return p + n;
}

int kvi_sst_block_builder_add(kvi_sst_block_builder *b, kvi_slice key, uint64_t tag,
                              kvi_slice value)
{
    int err = make_space(b, key, value);
    uint8_t *p;

    if (err)
        return err;
    kvi_put_u32(b->places.data + b->places.len, (uint32_t)(b->bytes.len - b->gap));
    b->places.len += sizeof(uint32_t);
    p = kvi_put_varint(b->bytes.data + b->bytes.len, key.len);
    kvi_put_u64(p, tag);
    p = put_bytes(p + sizeof tag, key.data, key.len);
    p = put_bytes(p, value.data, value.len);
    b->bytes.len = (size_t)(p - b->bytes.data);
    b->count++;
    KVI_ASSERT(b->bytes.len <= b->bytes.cap);
    return KV_OK;
}

/* Returns the key of entry i. Sets *place to the entry's offset counted from the end of the space
 * reserved for the header and the slots. */
static kvi_slice key_of(const kvi_sst_block_builder *b, uint32_t i, uint32_t *place)
{
    const uint8_t *p;
    uint32_t len;

    *place = kvi_get_u32(b->places.data + (size_t)i * sizeof *place);
    p = kvi_get_varint32(b->bytes.data + b->gap + *place, b->bytes.data + b->bytes.len, &len);
    KVI_ASSERT(p);
    return kvi_slice_of(p + sizeof(uint64_t), len);
}

kvi_slice kvi_sst_block_builder_finish(kvi_sst_block_builder *b)
{
    static const uint8_t without_entries[KVI_SST_PAYLOAD_HEAD];
    size_t len = kvi_sst_block_builder_len(b), head = head_len(b->count), skip;
    kvi_slice first, last;
    uint8_t *payload;
    uint32_t place;

    if (b->count == 0)
        return kvi_slice_of(without_entries, sizeof without_entries);
    KVI_ASSERT(head <= b->gap && len <= KVI_SST_BLOCK_MAX);
    first = key_of(b, 0, &place);
    last = key_of(b, b->count - 1, &place);
    /* Keys are sorted, so a common prefix of the first and the last one is common to all. */
    skip = kvi_sst_common_prefix(first.data, last.data, kvi_min_size(first.len, last.len));
    payload = b->bytes.data + b->gap - head;
    kvi_put_u32(payload, b->count);
    kvi_put_u32(payload + sizeof b->count, (uint32_t)skip);
    for (uint32_t i = 0; i < b->count; i++) {
        kvi_slice key = key_of(b, i, &place);

        kvi_put_u64(payload + head_len(i),
                    (uint64_t)kvi_sst_head(key, skip) << 32 | (head + place));
    }
    return kvi_slice_of(payload, len);
}

bool kvi_sst_shorten_key(kvi_buf *key, kvi_slice next)
{
    const uint8_t *above = next.data;
    size_t n = kvi_min_size(key->len, next.len);
    size_t differ = n > 0 ? kvi_sst_common_prefix(key->data, above, n) : 0;

    if (differ == n)
        return false; /* one key is a prefix of the other */
    KVI_ASSERT(key->data[differ] < above[differ]);
    for (size_t i = differ; i + 1 < key->len; i++) {
        /* The byte at `differ` can be incremented if the result stays below the key `next`, or
         * becomes a proper prefix of `next`. After `differ`, any byte below the maximum can be
         * incremented. */
        bool can_rise = i == differ ? key->data[i] + 1 < above[i] || i + 1 < next.len
                                    : key->data[i] < UINT8_MAX;

        if (can_rise) {
            key->data[i]++;
            key->len = i + 1;
            return true;
        }
    }
    return false;
}

int kvi_sst_block_pad(kvi_slice raw, size_t pad, kvi_buf *out)
{
    size_t head = head_len(kvi_get_u32(raw.data));
    int err = kvi_buf_set(out, raw.data, head);

    if (!err)
        err = kvi_buf_reserve(out, pad + raw.len - head);
    if (err)
        return err;
    for (uint8_t *slot = out->data + head_len(0); slot < out->data + head; slot += KVI_SST_SLOT_LEN)
        kvi_put_u64(slot, kvi_get_u64(slot) + pad);
    memset(out->data + head, 0, pad);
    out->len += pad;
    return kvi_buf_append(out, kvi_slice_bytes(raw) + head, raw.len - head);
}
