/*
 * Applies a delta (delta_format.h) to its base; see ring.h for the contract. The delta is
 * untrusted, and may be malformed. Only the checksum of the result is checked here, and
 * kvi_ring_decode() checks the rest.
 */
#include <string.h>

#include "cluster/ring/delta_format.h"
#include "cluster/ring/ring_format.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/field.h"
#include "system/base/hash.h"

typedef struct reader {
    kvi_field_reader in; /* the delta */
    const kvi_ring *base;
    kvi_slice encoded; /* the encoding of `base` */
    kvi_buf *out;
} reader;

/* Returns the next number; 0 if there is none, or it is above max. */
static uint32_t get_number(reader *r, size_t max)
{
    return kvi_field_get_padded32(&r->in, max);
}

static int append_literal(reader *r)
{
    kvi_slice bytes = kvi_field_get_raw(&r->in, get_number(r, KVI_DELTA_RESULT_MAX));

    return r->in.why ? KV_ECORRUPT : kvi_buf_append(r->out, bytes.data, bytes.len);
}

static int append_copy(reader *r)
{
    uint32_t from = get_number(r, r->encoded.len), len = get_number(r, r->encoded.len - from);

    return kvi_buf_append(r->out, kvi_slice_bytes(r->encoded) + from, len);
}

static void get_runs(reader *r, uint32_t members, uint16_t *index)
{
    /* `left` caps the total length of the runs, because no member is in two runs. */
    uint32_t count, left = members;

    while ((count = get_number(r, left)) > 0) {
        uint32_t from = get_number(r, members - count), to = get_number(r, KVI_RING_MEMBERS_MAX);

        for (uint32_t i = 0; i < count; i++)
            index[from + i] = (uint16_t)(to + i);
        left -= count;
    }
}

static void set_owner(uint8_t *table, uint32_t width, uint32_t place, uint32_t owner)
{
    if (width == 1)
        table[place] = (uint8_t)owner;
    else
        kvi_put_u16(table + 2 * (size_t)place, (uint16_t)owner);
}

static int append_owners(reader *r)
{
    const kvi_ring *source = get_number(r, 1) ? r->base->target : r->base;
    uint32_t places = get_number(r, UINT32_C(1) << KVI_RING_BITS_MAX), width = get_number(r, 2);
    uint32_t distance, passed = 0;
    uint16_t *index;
    uint8_t *table;

    if (!source || places == 0 || width == 0)
        return KV_ECORRUPT;
    if (kvi_buf_reserve(r->out, (size_t)places * width))
        return KV_ENOMEM;
    index = kvi_mem_zalloc(r->base->mem, source->member_count, sizeof *index);
    if (!index)
        return KV_ENOMEM;
    table = r->out->data + r->out->len;
    r->out->len += (size_t)places * width;
    get_runs(r, source->member_count, index);
    for (uint32_t p = 0; p < places; p++)
        set_owner(table, width, p, index[source->owners[p & (source->partitions - 1)]]);
    kvi_mem_free(r->base->mem, index);
    while ((distance = get_number(r, places - passed)) > 0) {
        passed += distance;
        set_owner(table, width, passed - 1, get_number(r, KVI_RING_MEMBERS_MAX));
    }
    return KV_OK;
}

static int run_instruction(reader *r)
{
    uint32_t what = get_number(r, KVI_DELTA_OWNERS);
    int err = what == KVI_DELTA_LITERAL ? append_literal(r)
              : what == KVI_DELTA_COPY  ? append_copy(r)
                                        : append_owners(r);

    return !err && (r->in.why || r->out->len > KVI_DELTA_RESULT_MAX) ? KV_ECORRUPT : err;
}

static bool has_checksum(const kvi_buf *document)
{
    size_t len = document->len - KVI_RING_CHECKSUM_LEN;

    return document->len > KVI_RING_CHECKSUM_LEN &&
           kvi_get_u64(document->data + len) == kvi_hash64(document->data, len, 0);
}

int kvi_ring_patch(const kvi_ring *base, kvi_slice delta, kvi_buf *document)
{
    reader r = {.in = kvi_field_reader_of(delta), .base = base, .out = document};
    kvi_buf encoded;
    int err;

    if (delta.len == 0)
        return kvi_error_set(KV_ECORRUPT, "the delta of a ring document is empty");
    kvi_buf_init(&encoded, base->mem);
    kvi_buf_clear(document);
    err = kvi_ring_encode(base, &encoded);
    r.encoded = kvi_buf_slice(&encoded);
    while (!err && kvi_field_left(&r.in) > 0)
        err = run_instruction(&r);
    kvi_buf_deinit(&encoded);
    if (err == KV_ECORRUPT || (!err && !has_checksum(document)))
        return kvi_error_set(KV_ECORRUPT,
                             "the delta of a ring document is corrupt, or has another base");
    return err;
}
