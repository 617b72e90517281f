/*
 * The payload of a log record: ops in sequence order (format: journal/journal_format.h). The write
 * path encodes it, recovery decodes it. No side effects.
 */
#ifndef KVI_LSM_LOG_RECORD_H
#define KVI_LSM_LOG_RECORD_H

#include "engine/lsm/lsm.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

/* Length of the header of a log record's payload, which precedes the first op. */
#define KVI_LSM_LOG_PAYLOAD_HEADER 8u

/** Writes the header of a log record's payload, which precedes the ops. Returns where the first op
 *  goes. */
static inline uint8_t *kvi_lsm_log_payload_begin(uint8_t *p, uint64_t first_seq)
{
    kvi_put_u64(p, first_seq);
    return p + KVI_LSM_LOG_PAYLOAD_HEADER;
}

/** Returns how many bytes kvi_lsm_op_encode() writes. value_len includes the expiry. */
static inline size_t kvi_lsm_op_len(size_t key_len, size_t value_len)
{
    return 1 + kvi_varint_len(key_len) + kvi_varint_len(value_len) + key_len + value_len;
}

/** Writes an op at p and returns its end. expires_ms is used only for KVI_KIND_PUT_EXPIRING. value
 *  is empty for KVI_KIND_DELETE, and greater than key for KVI_KIND_DELETE_RANGE. */
static inline uint8_t *kvi_lsm_op_encode(uint8_t *p, enum kvi_kind kind, kvi_slice key,
                                         int64_t expires_ms, kvi_slice value)
{
    size_t expiry_len = kind == KVI_KIND_PUT_EXPIRING ? KVI_EXPIRES_LEN : 0;

    KVI_ASSERT(key.len > 0 && key.len <= KVI_LSM_KEY_MAX);
    KVI_ASSERT(kind != KVI_KIND_DELETE || value.len == 0);
    *p++ = (uint8_t)kind;
    p = kvi_put_varint(p, key.len);
    p = kvi_put_varint(p, (uint64_t)value.len + expiry_len);
    memcpy(p, key.data, key.len);
    p += key.len;
    if (expiry_len > 0) {
        kvi_put_u64(p, (uint64_t)expires_ms);
        p += expiry_len;
    }
    if (value.len > 0)
        memcpy(p, value.data, value.len);
    return p + value.len;
}

typedef struct kvi_lsm_op_reader {
    const uint8_t *p, *end;
    uint64_t seq; /* sequence of the next op */
    uint32_t left;
} kvi_lsm_op_reader;

/** Begins to read a payload, which must outlive the reader. Returns KV_ECORRUPT if it cannot
 *  contain count ops, or count is 0. */
int kvi_lsm_op_reader_init(kvi_lsm_op_reader *r, kvi_slice payload, uint32_t count) KVI_NODISCARD;

/** Reads the next op: its tag, key and value, borrowed from the payload. The value begins with the
 *  expiry if the kind says so; for KVI_KIND_DELETE_RANGE it is the end of the range. Returns
 *  KV_ENOTFOUND after the last op, and KV_ECORRUPT for malformed or surplus bytes. */
int kvi_lsm_op_reader_next(kvi_lsm_op_reader *r, uint64_t *tag, kvi_slice *key, kvi_slice *value)
    KVI_NODISCARD;

#endif
