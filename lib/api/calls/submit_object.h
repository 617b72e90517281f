/*
 * The part of kv_submit() for requests with a batch, an iterator or a transaction (object.h). Any
 * thread.
 */
#ifndef KVI_API_SUBMIT_OBJECT_H
#define KVI_API_SUBMIT_OBJECT_H

#include "api/store.h"

/** Checks and submits a request for a batch, a commit or a page, or a request on a key within a
 *  transaction. A request on a key is already fully checked by the caller. For the other requests,
 *  the caller has only checked that no inapplicable field is set. */
int kvi_api_submit_object(kv *db, const kv_request *request, kv_done_fn *done, void *user,
                          uint64_t *ticket) KVI_NODISCARD;

#endif
