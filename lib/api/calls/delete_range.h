/*
 * The argument check that kv_delete_range() and kv_batch_delete_range() share.
 */
#ifndef KVI_API_DELETE_RANGE_H
#define KVI_API_DELETE_RANGE_H

#include "api/range.h"

/** Checks that the store can delete range, which may be NULL. KV_ENOTSUP if the store is placed. */
int kvi_api_check_delete_range(const kvi_api_store *s, const kv_range *range) KVI_NODISCARD;

#endif
