/*
 * A page: the entries that one submitted request fetches from an iterator. The entries are copied
 * into the request's result, because the callback may submit the iterator again while it still
 * reads them.
 *
 * These functions run on the thread that is executing the request.
 */
#ifndef KVI_API_PAGE_H
#define KVI_API_PAGE_H

#include "api/object.h"

/** The flags that an earlier move may have left in a kv_entry that the caller passes again. */
#define KVI_API_ENTRY_FLAGS (KV_ENTRY_SIBLINGS | KV_ENTRY_MORE_SIBLINGS)

/** Moves an iterator like kv_iter_next(). It may also return KVI_AGAIN. */
typedef int kvi_api_move_fn(void *iter, kv_entry *entry);

/** Fills a call's empty page by moving the iterator. Returns KV_OK if the page got an entry, and
 *  otherwise the result of the first move, or KV_ENOMEM. */
int kvi_api_page_fill(kvi_api_submitted *call, kvi_api_move_fn *move, void *iter) KVI_NODISCARD;

#endif
