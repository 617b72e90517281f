/*
 * A pager reads a range of physical keys from the store, page by page, or finds its first key. It
 * owns the bounds, the page and the scan request.
 *
 *   set `from` and `to` -> kvi_pager_read() -> `done` -> kvi_pager_page(), kvi_page_next() …
 *                       -> kvi_pager_resume() -> kvi_pager_read() …
 *
 * 1. One page is read at a time. The pager is not changed or released until `done` is called.
 * 2. The result is in `scan` (effects.h): err, count, more and holes. The caller may set scan.at
 *    and scan.around, which stay set for later pages.
 * 3. A length that does not fit the page is a bug in the code that filled the page, and fails an
 *    assertion.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_PAGER_H
#define KVI_PORT_PAGER_H

#include "cluster/port/effects.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

typedef struct kvi_pager {
    kvi_buf from, to; /* from <= key < to */
    kvi_buf entries;  /* the page that was read last */
    kvi_store_scan scan;
    uint64_t began_ns; /* when a background scan began to read the last page (scan_budget.h) */
} kvi_pager;

/** Called when a page is read. KVI_CONTAINER_OF() on `scan` finds the pager's owner. */
typedef void kvi_pager_done_fn(kvi_store_scan *scan);

void kvi_pager_init(kvi_pager *p, const kvi_mem *mem);
void kvi_pager_deinit(kvi_pager *p);

/** Frees the last page, which may be as long as the largest object. The bounds stay. */
void kvi_pager_free_page(kvi_pager *p);

/** Reads a page of at most limit entries and bytes_max bytes. It has at least one entry, unless the
 *  range is empty. */
void kvi_pager_read(kvi_pager *p, kvi_effects *e, uint32_t limit, size_t bytes_max,
                    kvi_pager_done_fn *done);

/** Starts to read the first key of the range. In `done`, kvi_pager_found() returns it. */
void kvi_pager_find(kvi_pager *p, kvi_effects *e, kvi_pager_done_fn *done);
/** Looks for the first key between `from` and `to`, which are borrowed until `done`. The pager's
 *  own bounds are not used. */
void kvi_pager_find_between(kvi_pager *p, kvi_effects *e, kvi_slice from, kvi_slice to,
                            kvi_pager_done_fn *done);
/** Returns whether the last scan has found a key. *key borrows from the page. */
bool kvi_pager_found(const kvi_pager *p, kvi_slice *key);

/* --- the entries of a page ---------------------------------------------------------------- */

typedef struct kvi_page {
    const uint8_t *p, *end;
    uint32_t left;
    kvi_slice last; /* the key that was returned last */
} kvi_page;

/** Returns a position before the first entry of the page that was read last. */
static inline kvi_page kvi_pager_page(const kvi_pager *p)
{
    const kvi_buf *b = &p->entries;

    return (kvi_page){b->data, b->len > 0 ? b->data + b->len : b->data, p->scan.count, {NULL, 0}};
}

static inline kvi_slice kvi_page_take(kvi_page *page)
{
    uint64_t len = 0;
    kvi_slice s;

    page->p = kvi_get_varint64(page->p, page->end, &len);
    KVI_ASSERT(page->p && len <= (uint64_t)(page->end - page->p));
    s = kvi_slice_of(page->p, (size_t)len);
    page->p += len;
    return s;
}

/** Returns the next entry; key and value borrow from the page. false: there are no more. */
static inline bool kvi_page_next(kvi_page *page, kvi_slice *key, kvi_slice *value)
{
    if (page->left == 0) {
        KVI_ASSERT(page->p == page->end);
        return false;
    }
    page->left--;
    *key = page->last = kvi_page_take(page);
    *value = kvi_page_take(page);
    return true;
}

/** Sets `from` to just after the last entry that kvi_page_next() has returned, so that the next
 *  page starts there. If no entry was returned, `from` is unchanged. KV_ENOMEM. */
int kvi_pager_resume(kvi_pager *p, const kvi_page *page) KVI_NODISCARD;

#endif
