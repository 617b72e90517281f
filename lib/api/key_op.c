/*
 * Checks and counts the calls on one key, in a store of either layout; see the header for the
 * contract.
 */
#include "api/key_op.h"

#include "api/check.h"
#include "system/base/error.h"

static int check_value(const kv *db, const kvi_api_key_op *ask)
{
    if (ask->call == KV_REQUEST_PUT)
        return kvi_api_check_value(db->store, ask->value);
    if (ask->value.len > 0 && ask->call != KV_REQUEST_ADD)
        return kvi_error_set(KV_EINVAL, "kv_request.value has no meaning for this call");
    return KV_OK;
}

int kvi_api_check_key_op(const kv *db, const kvi_api_key_op *ask, unsigned also)
{
    static const unsigned known[] = {
        [KV_REQUEST_GET] = KVI_API_OP_OF_GET,       [KV_REQUEST_PUT] = KVI_API_OP_OF_PUT,
        [KV_REQUEST_DELETE] = KVI_API_OP_OF_DELETE, [KV_REQUEST_ADD] = KVI_API_OP_OF_PUT,
        [KV_REQUEST_TOUCH] = KVI_API_OP_OF_PUT,
    };
    int err = ask->call == KV_REQUEST_GET ? KV_OK : kvi_api_check_writable(db->store);

    if (!err)
        err = kvi_api_check_key(ask->key);
    if (!err)
        err = check_value(db, ask);
    if (!err)
        err = kvi_api_check_op(db, ask->op, known[ask->call] | also);
    return err;
}

void kvi_api_count_write(kvi_api_store *s, const kvi_api_key_op *ask)
{
    bool put = ask->call != KV_REQUEST_DELETE;

    kvi_api_count(&s->counters, put ? KVI_API_PUTS : KVI_API_DELETES, 1);
    kvi_api_count(&s->counters, KVI_API_USER_BYTES, (uint64_t)ask->key.len + ask->value.len);
}
