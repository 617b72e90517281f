/*
 * The batches (api/batch.h) and range deletes of a client.
 *
 * A batch may be filled before the client knows the mode of its cluster. So its entries always have
 * the form for a sharded cluster (placed_batch.c). At the commit, the client checks the hash tags
 * of the entries if the cluster is sharded, or adds the key prefixes if it is KV_SERIALIZABLE.
 */
#include "api/batch.h"
#include "api/client/client.h"
#include "api/expiry.h"
#include "api/range.h"

static bool is_plain(const kvi_api_store *s)
{
    return s->client_state.mode == KVI_API_MODE_PLAIN;
}

/* --- range deletes ---------------------------------------------------------------------------- */

static int delete_bounds(kvi_api_store *s, const kvi_lsm_bounds *b, const kv_op *op,
                         kv_result *receipt)
{
    const kvi_lsm_op entry = {KVI_KIND_DELETE_RANGE, b->from, b->to, 0};
    const kvi_api_writes w = {.ops = &entry, .count = !kvi_slice_eq(b->from, b->to)};

    return kvi_api_client_write(s, &w, op, &receipt->durability);
}

int kvi_api_client_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                kv_result *receipt)
{
    int err = kvi_api_client_learn(db, op);
    kvi_api_bounds b;
    kv space;

    if (!err && is_plain(db->store))
        err = kvi_api_placed_check_delete_range(range);
    if (err || is_plain(db->store))
        return err ? err : kvi_api_placed_delete_range(db, range, op, receipt);
    space = kvi_api_prefixed(db);
    err = kvi_api_bounds_init(&b, &space, range);
    if (err)
        return err;
    err = delete_bounds(db->store, &b.physical, op, receipt);
    kvi_api_bounds_deinit(&b, &space);
    return err;
}

/* --- adding ----------------------------------------------------------------------------------- */

/** Returns whether the next entry can be checked at once by the rules of a sharded cluster. If not,
 *  marks the batch for a check at its commit. */
static bool adds_placed(kv_batch *b)
{
    b->unchecked = (b->unchecked && kvi_api_batch_count(b) > 0) || !is_plain(b->object.store);
    return !b->unchecked;
}

static int client_add(kv_batch *b, enum kvi_kind kind, kvi_slice key, kvi_slice value,
                      const kv_op *op)
{
    uint64_t ttl_ms = op ? op->ttl_ms : 0;

    if (adds_placed(b))
        return kvi_api_placed_batches.add(b, kind, key, value, op);
    /* The client is sure to know the default time to live only for a named keyspace. */
    if (ttl_ms == 0 && b->space.use)
        ttl_ms = b->space.ttl_ms ? b->space.ttl_ms : KV_TTL_NONE;
    return kvi_api_batch_add(b, kind, key, value, ttl_ms);
}

static int client_add_range(kv_batch *b, const kv_range *range)
{
    static const kv_range whole = KV_RANGE_INIT;
    size_t bytes = b->bytes.len, entries = b->entries.len;
    uint64_t user_bytes = b->user_bytes;
    int err;

    if (adds_placed(b)) {
        err = kvi_api_placed_check_delete_range(range);
        return err ? err : kvi_api_placed_batches.add_range(b, range);
    }
    range = range ? range : &whole;
    err = kvi_api_batch_check_ranges(b);
    if (!err)
        err = kvi_api_batch_add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->from, 0);
    if (!err)
        err = kvi_api_batch_add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->to, 0);
    b->ranges += err == KV_OK;
    if (err) {
        b->bytes.len = bytes;
        b->entries.len = entries;
        b->user_bytes = user_bytes;
    }
    return err;
}

/* --- converting ------------------------------------------------------------------------------- */

/** A batch, converted for the commit log. During the conversion, the keys and the ends of ranges in
 *  `ops` have lengths but no pointers yet, because the buffer `keys` may be reallocated. */
typedef struct converted {
    kvi_buf keys, ops;
} converted;

static int convert_range(converted *c, const kv *space, const kv_range *range)
{
    kvi_api_bounds b;
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE_RANGE};
    int err = kvi_api_bounds_init(&b, space, range);

    if (err)
        return err;
    op.key.len = b.physical.from.len;
    op.value.len = b.physical.to.len;
    if (!kvi_slice_eq(b.physical.from, b.physical.to)) {
        err = kvi_buf_append(&c->keys, b.physical.from.data, op.key.len);
        if (!err)
            err = kvi_buf_append(&c->keys, b.physical.to.data, op.value.len);
        if (!err)
            err = kvi_buf_append(&c->ops, &op, sizeof op);
    }
    kvi_api_bounds_deinit(&b, space);
    return err;
}

static int convert_key(converted *c, const kv *space, const kv_batch *b,
                       const kvi_api_batch_entry *e)
{
    const uint8_t *key = b->bytes.data + e->key_at;
    kvi_lsm_op op = {
        e->kind, {NULL, space->prefix_len + e->key_len}, {key + e->key_len, e->value_len}, 0};
    int err = kvi_buf_append(&c->keys, space->prefix, space->prefix_len);

    if (e->kind == KVI_KIND_PUT)
        op.expires_ms = kvi_api_new_expiry(space, &(kv_op){.ttl_ms = e->ttl_ms});
    if (!err)
        err = kvi_buf_append(&c->keys, key, e->key_len);
    return err ? err : kvi_buf_append(&c->ops, &op, sizeof op);
}

static int convert_batch(converted *c, const kv_batch *b, kvi_api_writes *w)
{
    const kvi_api_batch_entry *e = kvi_api_batch_entries(b);
    kvi_lsm_op *ops;
    int err = KV_OK;

    for (size_t i = 0; !err && i < kvi_api_batch_count(b); i++) {
        const kv space = kvi_api_prefixed(&(kv){.store = b->object.store, .space = e[i].space});
        kv_range range;

        if (e[i].kind != KVI_KIND_DELETE_RANGE) {
            err = convert_key(c, &space, b, &e[i]);
            continue;
        }
        range = kvi_api_placed_batch_range(b, i++);
        err = convert_range(c, &space, &range);
    }
    ops = (kvi_lsm_op *)(void *)c->ops.data;
    *w = (kvi_api_writes){.ops = ops, .count = (uint32_t)(c->ops.len / sizeof *ops)};
    for (size_t i = 0, at = 0; !err && i < w->count; i++) {
        ops[i].key.data = c->keys.data + at;
        at += ops[i].key.len;
        if (ops[i].kind == KVI_KIND_DELETE_RANGE) {
            ops[i].value.data = c->keys.data + at;
            at += ops[i].value.len;
        }
    }
    return err;
}

/* --- committing ------------------------------------------------------------------------------- */

/** Passes a batch to the member. If call is NULL, waits for the commit; otherwise only prepares the
 *  submitted request `call`. */
static int pass_batch(kv_batch *b, kvi_api_submitted *call, const kv_op *op, uint8_t *durability)
{
    kvi_api_store *s = b->object.store;
    kvi_api_writes w;
    converted c;
    int err;

    kvi_buf_init(&c.keys, s->env.mem);
    kvi_buf_init(&c.ops, s->env.mem);
    err = convert_batch(&c, b, &w);
    if (!err)
        err = call ? kvi_api_client_prepare(call, &w) : kvi_api_client_write(s, &w, op, durability);
    kvi_buf_deinit(&c.keys);
    kvi_buf_deinit(&c.ops);
    return err;
}

static int check_placed_rules(const kv_batch *b)
{
    return b->unchecked ? kvi_api_placed_check_batch(b) : KV_OK;
}

static int client_commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    int err = kvi_api_client_learn(&b->space, op);

    if (!err && !is_plain(b->object.store))
        return pass_batch(b, NULL, op, result ? &result->durability : NULL);
    if (!err)
        err = check_placed_rules(b);
    return err ? err : kvi_api_placed_batches.commit(b, op, result);
}

static int client_batch_prepare(kvi_api_submitted *call)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    enum kvi_api_client_mode mode = b->object.store->client_state.mode;
    int err;

    if (mode == KVI_API_MODE_PLAIN) {
        err = check_placed_rules(b);
        return err ? err : kvi_api_placed_batches.object.prepare(call);
    }
    kvi_api_object_call_of(call)->batch_bytes = b->bytes.len + b->entries.len;
    return mode == KVI_API_MODE_SERIAL ? pass_batch(b, call, NULL, NULL)
                                       : kvi_api_client_task_add(call, mode);
}

static void client_batch_end(kvi_api_submitted *call, int err)
{
    kvi_api_placed_batches.object.end(call, err);
}

const kvi_api_batch_ops kvi_api_client_batches = {
    .object =
        {
            .name = "batch",
            .prepare = client_batch_prepare,
            .end = client_batch_end,
            .deinit = kvi_api_batch_deinit,
        },
    .add = client_add,
    .add_range = client_add_range,
    .commit = client_commit,
};
