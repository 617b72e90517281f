/*
 * What a member accepts from a client (api/serial/serve.h). The physical keys here begin with 6,
 * for the copy, and then with their keyspace: 0 has the store's own records, and 1 is the default.
 */
#include "api/serial/serve.h"
#include "cluster/commits/commit_format.h"
#include "support/check.h"

#define VALUE_MAX     4u
#define S(text)       ((kvi_slice){text, sizeof(text) - 1})
#define KEY           S("\6\1k")
#define OP(name, ...) ((kvi_commit_op){.kind = KVI_OP_##name, __VA_ARGS__})
#define CHECK_OPS(m, role, ...)                              \
    check_ops(m, role, (const kvi_commit_op[]){__VA_ARGS__}, \
              sizeof((const kvi_commit_op[]){__VA_ARGS__}) / sizeof(kvi_commit_op))
#define WRITE(...) CHECK_OPS((kvi_wire_channel_call){0}, KV_ROLE_WRITER, __VA_ARGS__)

static int check_call(uint8_t what, kvi_slice body, unsigned role)
{
    kvi_api_checked checked;

    return kvi_api_serve_check(
        &(kvi_wire_channel_call){.what = what, .body = body, .deadline_ms = 1}, role, VALUE_MAX,
        &checked);
}

static int check_ops(kvi_wire_channel_call m, unsigned role, const kvi_commit_op *ops, size_t count)
{
    kvi_api_checked checked;
    kvi_buf body;
    kvi_mem mem;
    int err;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&body, &mem);
    for (size_t i = 0; i < count; i++)
        OK(kvi_commit_op_append(&body, &ops[i], 0));
    m.what = KVI_WIRE_CHANNEL_WRITE;
    m.body = kvi_buf_slice(&body);
    err = kvi_api_serve_check(&m, role, VALUE_MAX, &checked);
    kvi_buf_deinit(&body);
    return err;
}

Test(serve_check, reads_stay_within_the_copy)
{
    OK(check_call(KVI_WIRE_CHANNEL_GET, S("\3\6\1k"), KV_ROLE_READER));
    OK(check_call(KVI_WIRE_CHANNEL_PAGE, S("\2\6\1\2\6\2"), KV_ROLE_READER));
    FAILS(check_call(KVI_WIRE_CHANNEL_GET, S("\2\7v"), KV_ROLE_NODE), KV_EINVAL, "malformed");
    FAILS(check_call(KVI_WIRE_CHANNEL_GET, S("\4\6\1k"), KV_ROLE_NODE), KV_EINVAL, "malformed");
    FAILS(check_call(KVI_WIRE_CHANNEL_GET, S("\2\6\363"), KV_ROLE_NODE), KV_EINVAL, "malformed");
    FAILS(check_call(KVI_WIRE_CHANNEL_PAGE, S("\2\6\1\2\7z"), KV_ROLE_NODE), KV_EINVAL, "");
    FAILS(check_call(KVI_WIRE_CHANNEL_PAGE, S("\2\6\2\2\6\1"), KV_ROLE_NODE), KV_EINVAL, "");
    FAILS(check_call(KVI_WIRE_CHANNEL_WATCH, S("\6\0n"), KV_ROLE_NODE), KV_EINVAL, "malformed");
}

Test(serve_check, writes_stay_within_the_keys_of_keyspaces)
{
    OK(WRITE(OP(PUT, 0, KEY, S("1234")), OP(DELETE_RANGE, 0, S("\6\1"), S("\6\2"))));
    FAILS(WRITE(OP(PUT, 0, KEY, S("12345"))), KV_ETOOBIG, "kv_options.memory");
    FAILS(WRITE(OP(PUT, 0, S("\7v"))), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(PUT, 0, S("\6\1"))), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(DELETE, 0, S("\6\0nname"))), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(DELETE_RANGE, 0, S("\6\0"), S("\6\1"))), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(DELETE_RANGE, 0, KEY, S("\7z"))), KV_EINVAL, "malformed");
}

Test(serve_check, a_request_has_the_form_that_the_api_makes)
{
    const kvi_commit_op unchanged = OP(IF_UNCHANGED, 0, KEY, S("\6\1l"));

    OK(CHECK_OPS((kvi_wire_channel_call){.handle = 1}, KV_ROLE_READER, unchanged));
    FAILS(WRITE(unchanged), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(PUT, 0, KEY), OP(IF_ABSENT, 0, KEY)), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(PUT, 0, KEY), OP(TOUCH, 0, KEY)), KV_EINVAL, "malformed");
    FAILS(WRITE(OP(NEEDED, 0), OP(PUT, 0, KEY)), KV_EINVAL, "malformed");
}

Test(serve_check, a_reader_can_neither_write_nor_fence)
{
    FAILS(CHECK_OPS((kvi_wire_channel_call){0}, KV_ROLE_READER, OP(DELETE, 0, KEY)), KV_EACCES,
          "writer");
    OK(check_call(KVI_WIRE_CHANNEL_FENCE, S("12345678"), KV_ROLE_WRITER));
    FAILS(check_call(KVI_WIRE_CHANNEL_FENCE, S("12345678"), KV_ROLE_READER), KV_EACCES, "writer");
    FAILS(check_call(KVI_WIRE_CHANNEL_FENCE, S("1234"), KV_ROLE_WRITER), KV_EINVAL, "malformed");
}
