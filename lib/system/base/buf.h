/*
 * A growable byte buffer. The owner calls init and deinit. Others get a slice of it, which is valid
 * until the next call that may grow the buffer.
 *
 * 1. `data` has `cap` bytes, of which the first `len` are in use. If cap is 0, data is NULL,
 *    or the content is borrowed (kvi_buf_borrow()).
 * 2. A failed append leaves the content unchanged.
 */
#ifndef KVI_BASE_BUF_H
#define KVI_BASE_BUF_H

#include "system/base/mem.h"
#include "system/base/slice.h"

typedef struct kvi_buf {
    const kvi_mem *mem; /* borrowed, outlives the buf */
    uint8_t *data;
    size_t len, cap;
} kvi_buf;

static inline void kvi_buf_init(kvi_buf *b, const kvi_mem *mem)
{
    b->mem = mem;
    b->data = NULL;
    b->len = b->cap = 0;
}

static inline void kvi_buf_deinit(kvi_buf *b)
{
    if (b->cap > 0)
        kvi_mem_free_sized(b->mem, b->data, b->cap);
    b->data = NULL;
    b->len = b->cap = 0;
}

/** Makes b point to `bytes`, without copying them. Until its deinit, b may only be read. */
static inline void kvi_buf_borrow(kvi_buf *b, kvi_slice bytes)
{
    kvi_buf_deinit(b);
    b->data = (uint8_t *)(uintptr_t)bytes.data;
    b->len = bytes.len;
}

/** Exchanges the contents of two bufs, and their memory. */
static inline void kvi_buf_swap(kvi_buf *a, kvi_buf *b)
{
    kvi_buf of_a = *a;

    *a = *b;
    *b = of_a;
}

/** The slow path of kvi_buf_reserve(): enlarges a buffer that lacks space for `extra` more
 *  bytes. */
int kvi_buf_grow(kvi_buf *b, size_t extra) KVI_NODISCARD;

/** Makes space for `extra` more bytes. Returns KV_OK or KV_ENOMEM. Grows geometrically. */
KVI_NODISCARD static inline int kvi_buf_reserve(kvi_buf *b, size_t extra)
{
    return extra <= b->cap - b->len ? KV_OK : kvi_buf_grow(b, extra);
}

/** Appends a copy of data, which must not point into b. data may be NULL if len is 0. */
int kvi_buf_append(kvi_buf *b, const void *data, size_t len) KVI_NODISCARD;

/** Replaces the content. The rules of kvi_buf_append() apply to data. */
int kvi_buf_set(kvi_buf *b, const void *data, size_t len) KVI_NODISCARD;

static inline void kvi_buf_clear(kvi_buf *b)
{
    b->len = 0;
}

static inline kvi_slice kvi_buf_slice(const kvi_buf *b)
{
    return kvi_slice_of(b->data, b->len);
}

#endif
