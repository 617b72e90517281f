/*
 * Many gets of a client, which read one snapshot in few round trips; see client.h for the contract.
 */
#include "api/client/client.h"
#include "api/result.h"
#include "api/txn_state.h"
#include "cluster/commits/commit_format.h"

#define KEYS_AT_ONCE 1024u /* most keys in one fetch; KEY_BYTES limits their total size */
#define KEY_BYTES    ((size_t)64 << 10)

/** The gets of a kvi_api_many, which all read one snapshot. */
typedef struct many_gets {
    kvi_api_fetch fetch;
    kvi_api_many *many;
    kv space;
    kvi_api_client_snap *snap;
    kvi_buf keys, entries; /* the bodies of the last request to the member, and of its answer */
    bool answered;         /* the member's answer to the last fetch had a snapshot */
    size_t next;           /* index of the first get that has not ended */
    kv_result spare;
} many_gets;

static int take_entries_of_many(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    many_gets *g = KVI_CONTAINER_OF(f, many_gets, fetch);

    g->answered = a->has_view;
    return err ? err : kvi_buf_set(&g->entries, a->body.data, a->body.len);
}

/** Encodes the next group of keys to get. *op receives the options for that group. *all is set if
 *  no keys remain after the group. */
static int encode_keys(many_gets *g, kv_op *op, bool *all)
{
    size_t i = g->next;
    int err = KV_OK;

    kvi_buf_clear(&g->keys);
    for (size_t n = 0; !err && i < g->many->count && n < KEYS_AT_ONCE && g->keys.len < KEY_BYTES;) {
        kvi_api_key_op ask = {.call = KV_REQUEST_GET};
        kvi_api_key key;

        if (!g->many->begin(g->many, i++, &ask, op))
            continue;
        n++;
        *op = ask.op ? *ask.op : (kv_op)KV_OP_INIT;
        err = kvi_api_key_init(&key, &g->space, ask.key);
        if (!err) {
            err = kvi_commit_string_append(&g->keys, kvi_api_key_slice(&key));
            kvi_api_key_deinit(&key, &g->space);
        }
    }
    *all = i == g->many->count;
    return err;
}

static int choose_snapshot(many_gets *g, const kv_op *op, bool all)
{
    int err = op->txn ? kvi_api_object_check_idle(&op->txn->object) : KV_OK;

    if (!err && op->txn)
        err = kvi_api_client_txn_snap(op->txn, &g->snap);
    else if (op->snapshot)
        g->snap = kvi_api_client_snap_of(op->snapshot);
    if (g->snap)
        kvi_api_snap_ref(&g->snap->snap);
    else if (!err)
        g->snap = kvi_api_client_snap_new(
            g->space.store, all ? KVI_WIRE_KEEP_IF_MORE : KVI_WIRE_KEEP_ALWAYS, false);
    return err || g->snap ? err : KV_ENOMEM;
}

/** Completes the next get of the batch with the entry e, or with err if e is NULL. */
static int end_next_get(many_gets *g, kvi_slice key, const kvi_lsm_entry *e, int err)
{
    kvi_api_key_op ask = {.call = KV_REQUEST_GET};
    kv_result *result;
    kv_op op;

    while (!g->many->begin(g->many, g->next, &ask, &op))
        g->next++;
    result = g->many->results ? &g->many->results[g->next] : &g->spare;
    if (!e) {
        kvi_api_result_clear(result);
    } else if (ask.op && ask.op->txn) {
        err = kvi_api_client_run_with_entry(&g->space, &ask, e, result);
    } else {
        err = kvi_api_client_fill(result, &g->space, key, e);
        kvi_api_count_get(kvi_api_own_shard(&g->space.store->counters), err);
    }
    return g->many->end(g->many, g->next++, err, result);
}

static int fetch_next_gets(many_gets *g, const kv_op *op)
{
    kvi_field_reader keys = kvi_field_reader_of(kvi_buf_slice(&g->keys)), entries;
    int err;

    kvi_api_fetch_init(&g->fetch, g->space.store, KVI_WIRE_CHANNEL_GET, op);
    g->fetch.call.m.body = kvi_buf_slice(&g->keys);
    g->fetch.snap = g->snap;
    g->fetch.take = take_entries_of_many;
    g->answered = false;
    err = kvi_api_fetch_run(&g->fetch);
    /* If the member has answered with a read error, fail only the get of the first requested key.
     * This does not apply if the keyspace is gone or memory is short. */
    if (err && g->answered && err != KV_ENOENT && err != KV_ENOMEM)
        return end_next_get(g, kvi_slice_of(NULL, 0), NULL, err);
    entries = kvi_field_reader_of(kvi_buf_slice(&g->entries));
    for (bool more = true; !err && more;) {
        kvi_lsm_entry e;

        err = kvi_api_entry_next(&entries, &e);
        if (!err)
            err = end_next_get(g, kvi_field_get_bytes(&keys, SIZE_MAX), &e, KV_OK);
        more = kvi_field_left(&entries) > 0 && kvi_field_left(&keys) > 0;
    }
    return err;
}

static int get_many_at_member(many_gets *g)
{
    int err = kvi_api_result_prepare(&g->spare, g->space.store);

    while (!err) {
        kv_op op = KV_OP_INIT;
        bool all;

        err = encode_keys(g, &op, &all);
        if (err || g->keys.len == 0)
            break;
        if (!g->snap)
            err = choose_snapshot(g, &op, all);
        if (!err)
            err = fetch_next_gets(g, &op);
    }
    return err;
}

/* The caller must have waited until the client knows its cluster's mode (sharded or
 * KV_SERIALIZABLE). */
int kvi_api_client_run_many(const kv *db, kvi_api_many *many)
{
    many_gets g = {.many = many, .spare = KV_RESULT_INIT};
    int err;

    if (!kvi_api_is_serial_client(db->store))
        return kvi_api_placed_run_many(db, many);
    KVI_ASSERT(many->call == KV_REQUEST_GET && many->end);
    g.space = kvi_api_prefixed(db);
    kvi_buf_init(&g.keys, db->store->env.mem);
    kvi_buf_init(&g.entries, db->store->env.mem);
    err = get_many_at_member(&g);
    if (g.snap)
        kvi_api_snap_unref(&g.snap->snap);
    kvi_buf_deinit(&g.keys);
    kvi_buf_deinit(&g.entries);
    kv_result_free(&g.spare);
    return err;
}
