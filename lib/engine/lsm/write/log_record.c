/*
 * The payload of log records; see the header for the contract.
 */
#include "engine/lsm/write/log_record.h"

#include <inttypes.h>

#include "system/base/check.h"
#include "system/base/error.h"

/* Length of the shortest op: kind, both lengths, a key of one byte. */
#define OP_LEN_MIN 4u

static bool fits_kind(unsigned kind, kvi_slice key, kvi_slice value)
{
    switch (kind) {
    case KVI_KIND_DELETE:
        return value.len == 0;
    case KVI_KIND_PUT_EXPIRING:
        return value.len >= KVI_EXPIRES_LEN;
    case KVI_KIND_DELETE_RANGE:
        return value.len <= KVI_LSM_KEY_MAX && kvi_slice_cmp(key, value) < 0;
    default:
        return true;
    }
}

static int corrupt(uint64_t seq, const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "log record at sequence number %" PRIu64 ": %s", seq, why);
}

int kvi_lsm_op_reader_init(kvi_lsm_op_reader *r, kvi_slice payload, uint32_t count)
{
    const uint8_t *p = kvi_slice_bytes(payload);
    uint64_t seq;

    if (payload.len < KVI_LSM_LOG_PAYLOAD_HEADER)
        return corrupt(0, "the payload is too short for a sequence number");
    seq = kvi_get_u64(p);
    if (seq == 0 || seq > KVI_SEQ_MAX || count > KVI_SEQ_MAX - seq + 1)
        return corrupt(seq, "the sequence number is out of range");
    if (count == 0 || count > (payload.len - KVI_LSM_LOG_PAYLOAD_HEADER) / OP_LEN_MIN)
        return corrupt(seq, "the payload is too short for its number of operations");
    r->p = p + KVI_LSM_LOG_PAYLOAD_HEADER;
    r->end = p + payload.len;
    r->seq = seq;
    r->left = count;
    return KV_OK;
}

int kvi_lsm_op_reader_next(kvi_lsm_op_reader *r, uint64_t *tag, kvi_slice *key, kvi_slice *value)
{
    const uint8_t *p = r->p, *end = r->end;
    uint32_t key_len, value_len;
    unsigned kind;

    KVI_ASSERT(p <= end);
    if (r->left == 0)
        return p == end ? KV_ENOTFOUND
                        : corrupt(r->seq, "the payload continues after the last operation");
    if (p == end)
        return corrupt(r->seq, "the payload ends before this operation");
    kind = *p++;
    if (!kvi_kind_known(kind) && kind != KVI_KIND_DELETE_RANGE)
        return corrupt(r->seq, "the operation has an unknown kind");
    p = kvi_get_varint32(p, end, &key_len);
    p = p ? kvi_get_varint32(p, end, &value_len) : NULL;
    if (!p)
        return corrupt(r->seq, "the lengths of key and value are malformed");
    if (key_len == 0 || key_len > KVI_LSM_KEY_MAX || key_len > (size_t)(end - p))
        return corrupt(r->seq, "the length of the key is out of range");
    if (value_len > (size_t)(end - p) - key_len)
        return corrupt(r->seq, "the value extends beyond the payload");
    if (!fits_kind(kind, kvi_slice_of(p, key_len), kvi_slice_of(p + key_len, value_len)))
        return corrupt(r->seq, "the value does not match the kind of operation");

    *tag = kvi_tag(r->seq, (enum kvi_kind)kind);
    *key = kvi_slice_of(p, key_len);
    *value = kvi_slice_of(p + key_len, value_len);
    r->p = p + key_len + value_len;
    r->seq++;
    r->left--;
    return KV_OK;
}
