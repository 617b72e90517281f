/*
 * The private part of a kv_result: the buffer for copies of small values, the pin of a large value,
 * and the bytes of the context.
 *
 * 1. The private part is allocated at the first use of the result, with the allocator of the store
 *    that is called, and freed by kv_result_free().
 * 2. The old contents are released only when the new answer is ready, because the key, value or
 *    context of the request may point into them.
 * 3. A pinned value counts as borrowed from its store, so kv_close() fails while it is held. This
 *    does not apply to the results of submitted requests, which kv_close() itself ends.
 * 4. Answers of a sharded cluster are always in the result's own memory. The result takes over the
 *    object and the context from the request, without a copy, and keeps them until the next answer.
 *    These buffers are not charged to the memory budget and do not prevent kv_close().
 *
 * Used by one thread at a time, the caller's.
 */
#ifndef KVI_API_RESULT_H
#define KVI_API_RESULT_H

#include "api/context.h"
#include "system/base/struct_size.h"

struct kv_result_private {
    kvi_mem mem;
    kvi_buf copy;
    kvi_lsm_value value;   /* points into `copy`, or is pinned */
    kvi_api_store *lender; /* the store of the pinned value; NULL: none */
    kv_value shown;
    uint8_t context[KVI_API_CONTEXT_LEN];
    bool submitted; /* the result belongs to a kvi_api_submitted */
    bool is_page;   /* the result is a page: `copy` has the bytes of `entries` and `values` */
    union {
        kvi_buf entries;     /* kv_entry[] of a page */
        kvi_buf ordered_key; /* the key of a watch event in a standalone store */
        /* The encoded siblings; the values point here, unless they were merged into `copy`. */
        kvi_buf object;
    };
    /* Only a cluster node uses `object` and the fields below. */
    kvi_buf sealed; /* in a sharded cluster: the encoded causal context that the result returns */
    /* kv_value[] if the key has several values (siblings); a single value is in `shown`. */
    kvi_buf values;
};

/** Converts a kv_result of a program compiled with an older kv.h, like KVI_CURRENT_STRUCT(). A
 *  struct that is too short to have the field `held` cannot point to its private part. Such a
 *  struct stays unconverted, and kvi_api_result_check() refuses it. */
static inline kv_result *kvi_api_result_current(kv_result *given, kv_result *own)
{
    if (KVI_LIKELY(!given || given->size == sizeof *own) ||
        given->size < offsetof(kv_result, held) + sizeof given->held)
        return given;
    return KVI_CURRENT_STRUCT(given, own);
}

/** Checks that result, which may be NULL, is initialized. If this returns KV_EINVAL, the caller
 *  must not write to the result. */
int kvi_api_result_check(const kv_result *result) KVI_NODISCARD;

/** Allocates the result's private part before the request starts, so that the request's answer can
 *  always be stored. result may be NULL. Fails with KV_ENOMEM. */
int kvi_api_result_prepare(kv_result *result, const kvi_api_store *s) KVI_NODISCARD;

/** Releases the contents and resets the fields, but keeps the buffers. result may be NULL. */
void kvi_api_result_clear(kv_result *result);

/** Completes the result, which may be NULL, of a call that ends with err, and returns err. If the
 *  call has failed without setting a context, the result gets a special context with which every
 *  write fails (context.h). */
static inline int kvi_api_result_end(kv_result *result, int err)
{
    if (err && result && result->context.len == 0)
        result->context = kvi_api_failed_context();
    return err;
}

/** Stores a value in a cleared result, and takes over the pin that keeps the value's memory
 *  alive. */
void kvi_api_result_set_value(kv_result *result, kvi_api_store *s, const kvi_lsm_value *value);

/** Stores in `result`, which must have been cleared, the context that names this version of a
 *  physical key. */
void kvi_api_result_set_context(kv_result *result, const kv *db, kvi_slice key,
                                kvi_api_version version);

#endif
