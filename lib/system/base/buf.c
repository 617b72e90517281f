/*
 * A growable byte buffer; see the header for the contract.
 */
#include "system/base/buf.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"

/* Size of the first allocation, so that short contents do not grow byte by byte. */
#define BUF_CAP_MIN 64

/* Capacity up to which a buffer doubles. A larger one grows by an eighth, because its unused part
 * could take a large share of a store's memory. */
#define BUF_DOUBLES_MAX ((size_t)1 << 20)

static size_t next_cap(size_t cap, size_t need)
{
    size_t more = cap <= BUF_DOUBLES_MAX ? kvi_max_size(cap, BUF_CAP_MIN) : cap / 8;

    return more <= SIZE_MAX - cap ? kvi_max_size(cap + more, need) : need;
}

KVI_COLD static int no_memory(size_t bytes)
{
    return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes", bytes);
}

KVI_NOINLINE static int enlarge(kvi_buf *b, size_t extra)
{
    size_t cap;
    uint8_t *data;

    KVI_ASSERT(b->len <= b->cap);
    if (extra > SIZE_MAX - b->len)
        return kvi_error_set(KV_ENOMEM, "cannot extend a buffer of %zu bytes by %zu", b->len,
                             extra);
    cap = next_cap(b->cap, b->len + extra);
    data = kvi_mem_resize(b->mem, b->data, cap);
    if (!data)
        return no_memory(cap);
    b->data = data;
    b->cap = cap;
    return KV_OK;
}

/* Makes the first allocation of a buffer. It is inline, because most buffers never grow again. */
static inline int allocate(kvi_buf *b, size_t bytes)
{
    size_t cap = kvi_max_size(bytes, BUF_CAP_MIN);

    b->data = kvi_mem_alloc(b->mem, cap);
    if (!b->data)
        return no_memory(cap);
    b->cap = cap;
    return KV_OK;
}

int kvi_buf_grow(kvi_buf *b, size_t extra)
{
    return b->data ? enlarge(b, extra) : allocate(b, extra);
}

int kvi_buf_append(kvi_buf *b, const void *data, size_t len)
{
    int err = kvi_buf_reserve(b, len);

    if (err)
        return err;
    if (len > 0)
        memcpy(b->data + b->len, data, len);
    b->len += len;
    return KV_OK;
}

KVI_NOINLINE static int set_longer(kvi_buf *b, const void *data, size_t len)
{
    size_t old = b->len;
    int err;

    b->len = 0;
    err = kvi_buf_append(b, data, len);
    if (err)
        b->len = old;
    return err;
}

int kvi_buf_set(kvi_buf *b, const void *data, size_t len)
{
    if (len > b->cap) {
        if (KVI_UNLIKELY(b->data))
            return set_longer(b, data, len);
        if (KVI_UNLIKELY(allocate(b, len) != KV_OK))
            return KV_ENOMEM;
    }
    b->len = len;
    if (len > 0)
        memcpy(b->data, data, len);
    return KV_OK;
}
