/*
 * Shared buffers; see the header for the contract.
 */
#include "system/base/shared.h"

#include "system/base/check.h"

kvi_shared *kvi_shared_take(kvi_buf *b)
{
    kvi_shared *s = kvi_mem_alloc(b->mem, sizeof *s);

    if (!s)
        return NULL;
    *s = (kvi_shared){*b, 1};
    kvi_buf_init(b, s->buf.mem);
    return s;
}

void kvi_shared_drop(kvi_shared *s)
{
    KVI_ASSERT(s->refs > 0);
    if (--s->refs > 0)
        return;
    kvi_buf_deinit(&s->buf);
    kvi_mem_free(s->buf.mem, s);
}

bool kvi_shared_has(const kvi_shared *s, kvi_slice bytes)
{
    uintptr_t at = (uintptr_t)bytes.data - (uintptr_t)s->buf.data;

    return at <= s->buf.len && bytes.len <= s->buf.len - at;
}
