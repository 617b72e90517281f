/*
 * Checks the calls of clients; see serve.h for the contract.
 *
 * A client may read any key of the member's copy of the data. It may write only user keys within
 * keyspaces. It may not write the records that describe keyspaces, which only the calls to create
 * and drop a keyspace change.
 */
#include "api/serial/serve.h"
#include "cluster/commits/commit_format.h"
#include "cluster/port/role.h"

#define DEADLINE_MAX_MS (UINT64_C(1) << 60)

static int malformed_call(void)
{
    return kvi_error_set(KV_EINVAL, "the call of the client is malformed");
}

static int require_role(unsigned role, unsigned needed)
{
    if (role <= needed)
        return KV_OK;
    return kvi_error_set(KV_EACCES, "the call needs the role \"%s\", but the client has \"%s\"",
                         kvi_role_name(needed), kvi_role_name(role));
}

static bool is_bound(kvi_slice key)
{
    return key.len > 1 && *kvi_slice_bytes(key) == KVI_KEYSPACE_SERIAL;
}

/** Returns the length of the keyspace prefix at the start of key, or 0 if key has no such
 *  prefix. */
static size_t prefix_len_of(kvi_slice key)
{
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];
    const uint8_t *rest;
    size_t len;

    if (!is_bound(key))
        return 0;
    rest = kvi_slice_bytes(key) + 1;
    len = kvi_keyspace_prefix_len(kvi_slice_of(rest, SIZE_MAX));
    if (len >= key.len || len > sizeof prefix || kvi_api_space_of_key(key) == KVI_KEYSPACE_COPIES ||
        kvi_keyspace_put_prefix(prefix, kvi_api_space_of_key(key)) != len ||
        memcmp(prefix, rest, len) != 0)
        return 0;
    return 1 + len;
}

static bool is_in_data(kvi_slice key)
{
    return prefix_len_of(key) > 0 && kvi_slice_bytes(key)[1] != KVI_KEYSPACE_OWN;
}

static bool is_data_key(kvi_slice key)
{
    size_t len = key.len - prefix_len_of(key);

    return is_in_data(key) && len > 0 && len <= KVI_API_KEY_MAX;
}

/* --- reads ------------------------------------------------------------------------------------ */

static int check_asked_keys(kvi_slice body)
{
    kvi_field_reader r = kvi_field_reader_of(body);

    while (kvi_field_left(&r) > 0)
        if (prefix_len_of(kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX)) == 0)
            return malformed_call();
    return KV_OK;
}

static int check_asked_bounds(kvi_slice body)
{
    kvi_field_reader r = kvi_field_reader_of(body);
    kvi_slice from = kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX);
    kvi_slice to = kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX);

    if (!kvi_field_reader_finish(&r) || prefix_len_of(from) == 0 || !is_bound(to) ||
        kvi_slice_cmp(from, to) > 0)
        return malformed_call();
    return KV_OK;
}

static int check_watched(const kvi_wire_channel_call *m)
{
    bool is_all = m->prefix && is_in_data(m->body) && m->body.len == prefix_len_of(m->body);

    return is_all || is_data_key(m->body) ? KV_OK : malformed_call();
}

/* --- writes ----------------------------------------------------------------------------------- */

/** Counts the writes that the check of a request has seen so far. */
typedef struct write_tally {
    uint32_t writes, ranges;
    bool updates;
} write_tally;

/* Returns whether a request may have this operation. An addition or a touch must be the request's
 * only write, because the size of the resulting log entry is not known here. */
static bool is_allowed(const kvi_wire_channel_call *m, const kvi_commit_op *op, write_tally *t)
{
    if (op->kind > KVI_OP_TOUCH)
        return t->writes == 0 && op->kind < KVI_OP_NEEDED &&
               (op->kind != KVI_OP_IF_UNCHANGED || m->handle != 0);
    t->writes++;
    t->updates |= op->kind >= KVI_OP_ADD;
    if (t->writes > 1 && (t->updates || m->wants_current))
        return false;
    if (op->kind != KVI_OP_DELETE_RANGE)
        return is_data_key(op->key);
    return is_in_data(op->key) && ++t->ranges <= KV_BATCH_RANGES_MAX;
}

static int check_asked_ops(const kvi_wire_channel_call *m, size_t value_max, kvi_api_checked *out)
{
    kvi_field_reader r = kvi_field_reader_of(m->body);
    write_tally t = {0};
    kvi_commit_op op;

    if (kvi_commit_check_ops(m->body, &out->op_count) != KV_OK)
        return malformed_call();
    while (kvi_commit_op_next(&r, &op)) {
        if (!is_allowed(m, &op, &t))
            return malformed_call();
        if (op.kind == KVI_OP_PUT && op.value.len > value_max)
            return kvi_error_set(KV_ETOOBIG,
                                 "the value has %zu bytes, more than the member's limit of %zu; "
                                 "raise kv_options.memory there",
                                 op.value.len, value_max);
    }
    out->changes = t.writes > 0;
    return m->wants_current && !out->changes ? malformed_call() : KV_OK;
}

static int check_asked_space(kvi_slice body, kvi_api_checked *out)
{
    kvi_field_reader r = kvi_field_reader_of(body);
    kvi_slice record;

    out->name = kvi_field_get_bytes(&r, KVI_API_NAME_MAX);
    record = kvi_field_get_bytes(&r, KVI_KEYSPACE_RECORD_LEN);
    out->changes = true;
    if (!kvi_field_reader_finish(&r) || out->name.len == 0 ||
        memchr(out->name.data, '\0', out->name.len) ||
        !kvi_api_space_record_decode(record, &out->record))
        return malformed_call();
    return KV_OK;
}

static int check_creation(const kvi_wire_channel_call *m, kvi_api_checked *out)
{
    int err = check_asked_space(m->body, out);

    if (!err && (m->limit < KVI_KEYSPACE_NAMED || m->limit > out->record.id ||
                 out->record.id - m->limit > KVI_API_SPACE_SKIP_MAX))
        return malformed_call();
    return err;
}

static int check_body(const kvi_wire_channel_call *m, size_t value_max, kvi_api_checked *out)
{
    switch (m->what) {
    case KVI_WIRE_CHANNEL_GET:
        return check_asked_keys(m->body);
    case KVI_WIRE_CHANNEL_PAGE:
    case KVI_WIRE_CHANNEL_ESTIMATE:
        return check_asked_bounds(m->body);
    case KVI_WIRE_CHANNEL_WATCH:
        return check_watched(m);
    case KVI_WIRE_CHANNEL_FENCE:
        out->changes = true;
        return m->body.len == sizeof(uint64_t) && m->deadline_ms > 0 ? KV_OK : malformed_call();
    case KVI_WIRE_CHANNEL_WRITE:
        return check_asked_ops(m, value_max, out);
    case KVI_WIRE_CHANNEL_CREATE:
        return check_creation(m, out);
    case KVI_WIRE_CHANNEL_DROP:
        return check_asked_space(m->body, out);
    default:
        return m->body.len == 0 ? KV_OK : malformed_call();
    }
}

int kvi_api_serve_check(const kvi_wire_channel_call *m, unsigned role, size_t value_max,
                        kvi_api_checked *out)
{
    int err;

    *out = (kvi_api_checked){0};
    if (m->deadline_ms > DEADLINE_MAX_MS || (m->wants_current && m->what != KVI_WIRE_CHANNEL_WRITE))
        return malformed_call();
    err = check_body(m, value_max, out);
    if (err || !out->changes)
        return err;
    return require_role(role, m->what == KVI_WIRE_CHANNEL_DROP ? KV_ROLE_ADMIN : KV_ROLE_WRITER);
}
