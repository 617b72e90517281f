/*
 * The operations of a standalone store, for its table; layout.h has their contracts.
 */
#ifndef KVI_API_ORDERED_H
#define KVI_API_ORDERED_H

#include "api/layout.h"

/* ordered_batch.c */
int kvi_api_ordered_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                 kv_result *receipt) KVI_NODISCARD;
extern const struct kvi_api_batch_ops kvi_api_ordered_batches;

#endif
