/*
 * Reads the store page by page; see the header for the contract.
 */
#include "cluster/port/pager.h"

void kvi_pager_init(kvi_pager *p, const kvi_mem *mem)
{
    kvi_buf_init(&p->from, mem);
    kvi_buf_init(&p->to, mem);
    kvi_buf_init(&p->entries, mem);
    p->scan = (kvi_store_scan){.at = NULL};
}

void kvi_pager_deinit(kvi_pager *p)
{
    kvi_buf_deinit(&p->from);
    kvi_buf_deinit(&p->to);
    kvi_buf_deinit(&p->entries);
}

void kvi_pager_free_page(kvi_pager *p)
{
    kvi_buf_deinit(&p->entries);
}

static void start(kvi_pager *p, kvi_effects *e, uint32_t limit, size_t bytes_max,
                  kvi_pager_done_fn *done)
{
    p->scan.limit = limit;
    p->scan.bytes_max = bytes_max;
    p->scan.entries = &p->entries;
    p->scan.err = KV_OK;
    p->scan.done = done;
    e->ops->scan(e, &p->scan);
}

void kvi_pager_read(kvi_pager *p, kvi_effects *e, uint32_t limit, size_t bytes_max,
                    kvi_pager_done_fn *done)
{
    p->scan.from = kvi_buf_slice(&p->from);
    p->scan.to = kvi_buf_slice(&p->to);
    start(p, e, limit, bytes_max, done);
}

void kvi_pager_find_between(kvi_pager *p, kvi_effects *e, kvi_slice from, kvi_slice to,
                            kvi_pager_done_fn *done)
{
    p->scan.from = from;
    p->scan.to = to;
    start(p, e, 1, 1, done);
}

void kvi_pager_find(kvi_pager *p, kvi_effects *e, kvi_pager_done_fn *done)
{
    kvi_pager_find_between(p, e, kvi_buf_slice(&p->from), kvi_buf_slice(&p->to), done);
}

bool kvi_pager_found(const kvi_pager *p, kvi_slice *key)
{
    kvi_page page = kvi_pager_page(p);
    kvi_slice value;

    return kvi_page_next(&page, key, &value);
}

int kvi_pager_resume(kvi_pager *p, const kvi_page *page)
{
    kvi_buf *from = &p->from;
    int err;

    if (page->last.len == 0)
        return KV_OK;
    err = kvi_buf_reserve(from, page->last.len + 1);
    if (err)
        return err;
    kvi_buf_clear(from);
    memcpy(from->data, page->last.data, page->last.len);
    from->data[page->last.len] = 0;
    from->len = page->last.len + 1;
    return KV_OK;
}
