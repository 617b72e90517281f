/*
 * Converts writes and their conditions to the operations of a request
 * (cluster/commits/commit_format.h); see serial.h for the contract.
 */
#include "api/context.h"
#include "api/dropped.h"
#include "api/expiry.h"
#include "api/serial/serial.h"
#include "cluster/commits/commit_format.h"
#include "system/base/bytes.h"
#include "system/base/number.h"

/* A request checks once that each of its keyspaces exists. The request remembers this many checked
 * keyspaces, and repeats checks if its writes alternate between more keyspaces than that. */
#define SPACES_REMEMBERED 16u

void kvi_api_commit_init(kvi_api_commit *c, kvi_api_store *s, const kv_op *op)
{
    *c = (kvi_api_commit){.store = s};
    c->call.kind = KVI_COMMIT_FOLLOW;
    c->call.timeout_ns = kvi_api_timeout_ns(s, op);
    kvi_buf_init(&c->ops, s->env.mem);
}

void kvi_api_commit_deinit(kvi_api_commit *c)
{
    kvi_commit_view_unref(c->call.view);
    kvi_buf_deinit(&c->ops);
    kvi_budget_charge_lent(&c->store->budget, KVI_BUDGET_WORK, c->charged, 0);
}

static int append(kvi_api_commit *c, enum kvi_op_kind kind, int64_t number, kvi_slice key,
                  kvi_slice value)
{
    c->call.op_count++;
    return kvi_commit_op_append(&c->ops, &(kvi_commit_op){(uint8_t)kind, number, key, value}, 0);
}

static int append_condition(kvi_api_commit *c, enum kvi_op_kind kind, int64_t number, kvi_slice key)
{
    return append(c, kind, number, key, kvi_slice_of(NULL, 0));
}

/** Makes the request fail if the keyspace was dropped. Otherwise its writes would stay on disk for
 *  ever. */
static int require_space(kvi_api_commit *c, uint32_t space)
{
    uint8_t marker[KVI_API_MARKER_LEN];

    if (space < KVI_KEYSPACE_NAMED)
        return KV_OK;
    return append_condition(c, KVI_OP_IF_KEYSPACE, 0, kvi_api_marker_key(marker, space));
}

/** Finishes building the commit request. err is the result of appending its operations. Returns
 *  err. */
static int seal(kvi_api_commit *c, int err)
{
    if (err)
        return err;
    if (c->call.op_count > 0)
        c->call.kind = KVI_COMMIT_WRITE;
    c->call.ops = kvi_buf_slice(&c->ops);
    c->charged = c->ops.cap;
    kvi_budget_charge_lent(&c->store->budget, KVI_BUDGET_WORK, 0, c->charged);
    return KV_OK;
}

/* --- batches, transactions and records -------------------------------------------------------- */

static int validate(kvi_commit_call *call)
{
    uint64_t unused;

    return kvi_lsm_read_set_compare(KVI_CONTAINER_OF(call, kvi_api_commit, call)->reads, &unused);
}

static int require_reads(kvi_api_commit *c, const kvi_api_writes *w)
{
    const kvi_key_node *span = w->reads ? kvi_key_map_first(&w->reads->spans) : NULL;
    int err = KV_OK;

    if (!span)
        return KV_OK;
    c->reads = w->reads;
    if (c->store->traits.copies_log) /* a client names its snapshot to the member instead */
        c->call.base = kvi_api_turn_position(w->read_at);
    c->call.validate = validate;
    for (; span && !err; span = kvi_key_node_next(span))
        err = append(c, KVI_OP_IF_UNCHANGED, 0, span->key, span->value);
    if (!err && w->reads->expires_ms != 0)
        err = append_condition(c, KVI_OP_IF_BEFORE, w->reads->expires_ms, kvi_slice_of(NULL, 0));
    return err;
}

static int require_spaces(kvi_api_commit *c, const kvi_api_writes *w)
{
    uint32_t named[SPACES_REMEMBERED] = {0};
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < w->count; i++) {
        kvi_slice key = w->ops[i].key;
        uint32_t space = kvi_keyspace_id(kvi_slice_of(kvi_slice_bytes(key) + 1, key.len - 1));

        if (named[space % SPACES_REMEMBERED] != space)
            err = require_space(c, space);
        named[space % SPACES_REMEMBERED] = space;
    }
    return err;
}

static int require_guards(kvi_api_commit *c, const kvi_api_writes *w)
{
    int err = KV_OK;

    for (size_t i = 0; !err && i < sizeof w->guards / sizeof *w->guards; i++)
        if (w->guards[i].key.len > 0)
            err = append(c, w->guards[i].value.len > 0 ? KVI_OP_IF_VALUE : KVI_OP_IF_ABSENT, 0,
                         w->guards[i].key, w->guards[i].value);
    for (uint32_t i = 0; !err && w->if_absent && i < w->count; i++)
        err = append_condition(c, KVI_OP_IF_ABSENT, 0, w->ops[i].key);
    return err;
}

static int append_write(kvi_api_commit *c, const kvi_lsm_op *op)
{
    enum kvi_op_kind kind = op->kind == KVI_KIND_DELETE         ? KVI_OP_DELETE
                            : op->kind == KVI_KIND_DELETE_RANGE ? KVI_OP_DELETE_RANGE
                                                                : KVI_OP_PUT;

    return append(c, kind, op->expires_ms, op->key, op->value);
}

int kvi_api_commit_set_writes(kvi_api_commit *c, const kvi_api_writes *w)
{
    int err = require_spaces(c, w);

    if (!err)
        err = require_reads(c, w);
    if (!err)
        err = require_guards(c, w);
    if (!err && w->needed)
        err = append_condition(c, KVI_OP_NEEDED, 0, kvi_slice_of(NULL, 0));
    for (uint32_t i = 0; !err && i < w->count; i++)
        err = append_write(c, &w->ops[i]);
    c->call.changes = w->count > 0;
    return seal(c, err);
}

/* --- calls on one key ------------------------------------------------------------------------- */

static int require_op(kvi_api_commit *c, const kv *db, kvi_slice key, const kv_op *op)
{
    kvi_api_version version;
    int err = KV_OK;

    c->call.wants_view = (op->flags & KV_RETURN_CURRENT) != 0;
    if (op->condition != KV_ALWAYS)
        err = append_condition(
            c, op->condition == KV_IF_ABSENT ? KVI_OP_IF_ABSENT : KVI_OP_IF_PRESENT, 0, key);
    if (err || op->context.len == 0)
        return err;
    err = kvi_api_context_open(db, key, op->context, &version);
    return err ? err : append_condition(c, KVI_OP_IF_VERSION, (int64_t)version.seq, key);
}

static int append_key_op(kvi_api_commit *c, const kv *db, kvi_slice key, const kvi_api_key_op *ask)
{
    int64_t expiry = kvi_api_new_expiry(db, ask->op);
    uint8_t delta[sizeof(uint64_t)];

    switch (ask->call) {
    case KV_REQUEST_PUT:
        return append(c, KVI_OP_PUT, expiry, key, ask->value);
    case KV_REQUEST_TOUCH:
        return append(c, KVI_OP_TOUCH, expiry, key, kvi_slice_of(NULL, 0));
    case KV_REQUEST_ADD:
        kvi_put_u64(delta, (uint64_t)kvi_number_delta(ask->value));
        return append(c, KVI_OP_ADD, expiry, key, kvi_slice_of(delta, sizeof delta));
    default:
        return append(c, KVI_OP_DELETE, 0, key, kvi_slice_of(NULL, 0));
    }
}

int kvi_api_commit_set_key_op(kvi_api_commit *c, const kv *db, kvi_slice key,
                              const kvi_api_key_op *ask)
{
    int err = require_space(c, db->space);

    if (!err && ask->op)
        err = require_op(c, db, key, ask->op);
    if (!err)
        err = append_key_op(c, db, key, ask);
    c->call.changes = true;
    return seal(c, err);
}
