/*
 * A physical key: the keyspace's prefix followed by the user's key. Short keys are kept on the
 * stack. Owned by the caller, from init to deinit.
 */
#ifndef KVI_API_KEY_H
#define KVI_API_KEY_H

#include "api/store.h"

#define KVI_API_KEY_SHORT 256u /* longest user key, in bytes, that needs no allocation */

typedef struct kvi_api_key {
    uint8_t *data; /* on_stack, or allocated */
    size_t len;
    uint8_t on_stack[KVI_API_KEY_SHORT + KVI_API_PREFIX_MAX];
} kvi_api_key;

/** Makes the physical key for the user's key `user` in db's keyspace. Fails with KV_ENOMEM. */
int kvi_api_key_init(kvi_api_key *k, const kv *db, kvi_slice user) KVI_NODISCARD;
void kvi_api_key_deinit(kvi_api_key *k, const kv *db);

/** Replaces k by the smallest key that is greater than every key with the prefix k. k must not be
 *  all 0xff; the keyspace prefixes ensure that. */
void kvi_api_key_to_prefix_end(kvi_api_key *k);

static inline kvi_slice kvi_api_key_slice(const kvi_api_key *k)
{
    return kvi_slice_of(k->data, k->len);
}

#endif
