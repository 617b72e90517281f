/*
 * Fuzzes the bodies of the messages between a client and a member (wire/channel_format.h).
 *
 *   input = what u8, flags u8, the body of a call; the body is also read as that of an answer
 *
 * There must be no crash and no read outside of the input. No accepted call of a reader changes
 * anything, and an accepted write changes only the keys of keyspaces.
 */
#include "api/client/client.h"
#include "api/serial/serve.h"
#include "cluster/commits/commit_format.h"

#define VALUE_MAX 64u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_writes(kvi_slice ops, const kvi_api_checked *checked)
{
    kvi_field_reader r = kvi_field_reader_of(ops);
    uint32_t count = 0;
    kvi_commit_op op;

    for (; kvi_commit_op_next(&r, &op); count++) {
        if (op.kind > KVI_OP_TOUCH)
            continue;
        KVI_ASSERT(checked->changes && *kvi_slice_bytes(op.key) == KVI_KEYSPACE_SERIAL);
        KVI_ASSERT(kvi_slice_bytes(op.key)[1] != KVI_KEYSPACE_OWN);
        KVI_ASSERT(op.kind != KVI_OP_PUT || op.value.len <= VALUE_MAX);
        KVI_ASSERT(op.kind != KVI_OP_DELETE_RANGE ||
                   *kvi_slice_bytes(op.value) == KVI_KEYSPACE_SERIAL);
    }
    KVI_ASSERT(count == checked->op_count);
}

static void try_call(const kvi_wire_channel_call *m)
{
    kvi_api_checked checked;
    int as_reader = kvi_api_serve_check(m, KV_ROLE_READER, VALUE_MAX, &checked);

    if (kvi_api_serve_check(m, KV_ROLE_ADMIN, VALUE_MAX, &checked) != KV_OK) {
        KVI_ASSERT(as_reader != KV_OK);
        return;
    }
    KVI_ASSERT(as_reader == (checked.changes ? KV_EACCES : KV_OK));
    if (m->what == KVI_WIRE_CHANNEL_WRITE)
        check_writes(m->body, &checked);
    else
        KVI_ASSERT(checked.changes == (m->what >= KVI_WIRE_CHANNEL_FENCE));
}

static void try_answer(kvi_slice body)
{
    kvi_field_reader r = kvi_field_reader_of(body);
    kvi_lsm_entry e;

    while (kvi_field_left(&r) > 0 && kvi_api_entry_next(&r, &e) == KV_OK)
        KVI_ASSERT(e.expires_ms >= 0 && e.key.len + e.value.len < body.len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2)
        return 0;
    try_call(&(kvi_wire_channel_call){.what = data[0] % (KVI_WIRE_CHANNEL_DROP + 1),
                                      .handle = data[1] & 1,
                                      .prefix = data[1] & 2,
                                      .wants_current = data[1] & 4,
                                      .deadline_ms = data[1] >> 3,
                                      .limit = data[1] >> 2,
                                      .body = kvi_slice_of(data + 2, size - 2)});
    try_answer(kvi_slice_of(data + 2, size - 2));
    return 0;
}
