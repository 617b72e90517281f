/*
 * The calls on keys of a client, and its writes of several keys; see client.h for the contract.
 */
#include "api/client/client.h"
#include "api/result.h"
#include "api/txn/txn_op.h"
#include "api/txn_state.h"
#include "cluster/commits/commit_format.h"

int kvi_api_client_fill(kv_result *result, const kv *space, kvi_slice key, const kvi_lsm_entry *e)
{
    kvi_api_result_clear(result);
    if (result && e->seq != 0) {
        kvi_buf *copy = &result->held->copy;
        int err = kvi_buf_set(copy, e->value.data, e->value.len);

        if (err)
            return err;
        kvi_api_result_set_value(result, space->store,
                                 &(kvi_lsm_value){.data = kvi_buf_slice(copy),
                                                  .expires_ms = e->expires_ms,
                                                  .seq = e->seq});
    }
    if (result)
        kvi_api_result_set_context(result, space, key, (kvi_api_version){e->seq, 0});
    return e->seq != 0 ? KV_OK : KV_ENOTFOUND;
}

int kvi_api_client_run_with_entry(kv *space, const kvi_api_key_op *ask, const kvi_lsm_entry *e,
                                  kv_result *result)
{
    kv_txn *t = ask->op->txn;
    int err;

    t->fetched = e;
    err = kvi_api_txn_run(space, ask, result, NULL);
    t->fetched = NULL;
    return err;
}

/* --- answers ---------------------------------------------------------------------------------- */

static kvi_api_client_call *client_call_of(kvi_api_fetch *f)
{
    return KVI_CONTAINER_OF(f, kvi_api_client_call, fetch);
}

static int take_read(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_call *c = client_call_of(f);
    kvi_field_reader r = kvi_field_reader_of(a->body);
    kvi_lsm_entry e;

    if (!err)
        err = kvi_api_entry_next(&r, &e);
    if (err)
        return err;
    kvi_error_clear();
    if (c->ask->op && c->ask->op->txn)
        return kvi_api_client_run_with_entry(&c->space, c->ask, &e, c->result);
    err = kvi_api_client_fill(c->result, &c->space, kvi_api_key_slice(&c->key), &e);
    kvi_api_count_get(kvi_api_own_shard(&f->store->counters), err);
    return err;
}

static int take_commit(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_call *c = client_call_of(f);

    if (c->durability == KV_DEFAULT || a->durability == KV_MEMORY)
        c->durability = a->durability;
    return err;
}

/** For KV_RETURN_CURRENT: fills the result with the current value after a conflict, and keeps the
 *  conflict's error detail. */
static int take_current(kvi_api_client_call *c, const kvi_wire_channel_answer *a)
{
    kvi_field_reader r = kvi_field_reader_of(a->body);
    kvi_lsm_entry e;
    int err = kvi_api_entry_next(&r, &e);

    if (!err)
        err = kvi_api_client_fill(c->result, &c->space, kvi_api_key_slice(&c->key), &e);
    return err && err != KV_ENOTFOUND ? err : KV_ECONFLICT;
}

static int take_written(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_call *c = client_call_of(f);

    if (take_commit(f, err, a) == KV_OK)
        kvi_api_count_write(f->store, c->ask);
    kvi_api_result_clear(c->result);
    if (c->result && kvi_api_keeps_result(c->ask, err))
        return take_current(c, a);
    if (err || !c->result)
        return err;
    kvi_api_result_set_context(c->result, &c->space, kvi_api_key_slice(&c->key),
                               (kvi_api_version){a->numbers[0], 0});
    c->result->durability = c->durability;
    c->result->sum = c->ask->call == KV_REQUEST_ADD ? (int64_t)a->numbers[1] : 0;
    return KV_OK;
}

/* --- making calls ----------------------------------------------------------------------------- */

void kvi_api_client_call_init(kvi_api_client_call *c, kvi_api_store *s, const kv_op *op)
{
    kvi_api_fetch_init(&c->fetch, s, KVI_WIRE_CHANNEL_GET, op);
    kvi_api_commit_init(&c->commit, s, op);
    c->durability = op ? op->durability : KV_DEFAULT;
    c->ask = NULL;
}

void kvi_api_client_call_deinit(kvi_api_client_call *c)
{
    if (c->ask)
        kvi_api_key_deinit(&c->key, &c->space);
    kvi_api_commit_deinit(&c->commit);
}

static void set_request(kvi_api_client_call *c)
{
    const kvi_commit_call *request = &c->commit.call;

    c->fetch.call.m.what = request->op_count > 0 ? KVI_WIRE_CHANNEL_WRITE : KVI_WIRE_CHANNEL_FOLLOW;
    c->fetch.call.m.body = request->ops;
    c->fetch.call.m.wants_current = request->wants_view;
    c->fetch.call.changes = request->changes;
}

int kvi_api_client_call_set_writes(kvi_api_client_call *c, const kvi_api_writes *w)
{
    int err = kvi_api_commit_set_writes(&c->commit, w);

    set_request(c);
    c->fetch.snap = c->commit.reads ? kvi_api_client_snap_of(w->read_at) : NULL;
    c->fetch.take = take_commit;
    return err;
}

/** Sets up the call's request to the member so that it reads the key at the snapshot `snap`, which
 *  may be NULL. */
static int set_read(kvi_api_client_call *c, kvi_api_client_snap *snap)
{
    int err = kvi_commit_string_append(&c->commit.ops, kvi_api_key_slice(&c->key));

    c->fetch.call.m.body = kvi_buf_slice(&c->commit.ops);
    c->fetch.snap = snap;
    c->fetch.take = take_read;
    return err;
}

int kvi_api_client_call_set_key_op(kvi_api_client_call *c, const kv *db, const kvi_api_key_op *ask,
                                   kv_result *result)
{
    int err = kvi_api_result_prepare(result, db->store);

    c->space = kvi_api_prefixed(db);
    if (!err)
        err = kvi_api_key_init(&c->key, &c->space, ask->key);
    if (err)
        return err;
    c->ask = ask;
    c->result = result;
    if (ask->op && ask->op->txn)
        return KV_OK;
    if (ask->call == KV_REQUEST_GET)
        return set_read(c, kvi_api_client_snap_of(ask->op ? ask->op->snapshot : NULL));
    err = kvi_api_commit_set_key_op(&c->commit, &c->space, kvi_api_key_slice(&c->key), ask);
    set_request(c);
    c->fetch.take = take_written;
    return err;
}

int kvi_api_client_call_try(kvi_api_client_call *c)
{
    kv_txn *t = c->ask && c->ask->op ? c->ask->op->txn : NULL;
    kvi_api_client_snap *snap;
    int err;

    if (!t)
        return KVI_AGAIN;
    if (!kvi_api_txn_reads_snapshot(c->ask, kvi_api_key_slice(&c->key)))
        return kvi_api_txn_run(&c->space, c->ask, c->result, NULL);
    err = kvi_api_client_txn_snap(t, &snap);
    if (!err)
        err = set_read(c, snap);
    return err ? err : KVI_AGAIN;
}

/* --- blocking calls --------------------------------------------------------------------------- */

static int run_at_member(const kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kvi_api_client_call c;
    int err;

    kvi_api_client_call_init(&c, db->store, ask->op);
    err = kvi_api_client_call_set_key_op(&c, db, ask, result);
    if (!err)
        err = kvi_api_client_call_try(&c);
    if (err == KVI_AGAIN)
        err = kvi_api_fetch_run(&c.fetch);
    kvi_api_client_call_deinit(&c);
    return err;
}

static int run_in_mode(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    int err;

    if (!kvi_api_is_serial_client(db->store))
        return kvi_api_placed_run(db, ask, result);
    err = run_at_member(db, ask, result);
    if (err && err != KV_ENOTFOUND && !kvi_api_keeps_result(ask, err))
        kvi_api_result_clear(result);
    return err;
}

/** While the client does not know the cluster's mode (sharded or KV_SERIALIZABLE), tries a call
 *  with the code for sharded clusters. That code waits for the cluster, and logs the wait if
 *  KV_LOG_REQUESTS is set. Does not try while submitted requests wait for the mode, because the
 *  call would overtake them. KVI_AGAIN: the call has had no effect, and must wait for the mode. */
static int try_placed(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    int err;

    if (db->store->client_state.mode != KVI_API_MODE_UNKNOWN || !kvi_api_submitted_none(db->store))
        return KVI_AGAIN;
    err = kvi_api_placed_run(db, ask, result);
    return err == KV_ENOTSUP || err == KV_EINVAL ? KVI_AGAIN : err;
}

/** Waits until the client knows whether its cluster is KV_SERIALIZABLE, and then runs the call with
 *  the rest of its timeout. */
KVI_COLD static int run_first(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kvi_api_store *s = db->store;
    uint64_t end_ns = kvi_os_mono_ns(s->env.clock) + kvi_api_timeout_ns(s, ask->op), now_ns;
    kv_op op = ask->op ? *ask->op : (kv_op)KV_OP_INIT;
    int err = try_placed(db, ask, result);

    if (err != KVI_AGAIN)
        return err;
    err = kvi_api_client_learn(db, ask->op);
    if (err) {
        kvi_api_result_clear(result);
        return err;
    }
    now_ns = kvi_os_mono_ns(s->env.clock);
    op.timeout_ms =
        (uint32_t)((kvi_max_u64(end_ns, now_ns + 1) - now_ns + KVI_MS_NS - 1) / KVI_MS_NS);
    return run_in_mode(db, &(kvi_api_key_op){ask->call, ask->key, ask->value, &op}, result);
}

int kvi_api_client_run(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    /* The client may have learned its cluster's mode only after the arguments were checked, so they
     * may need another check. */
    bool is_checked = !ask->op || (ask->op->r | ask->op->w | ask->op->flags) == 0;
    enum kvi_api_client_mode mode = db->store->client_state.mode;

    if (KVI_UNLIKELY(mode == KVI_API_MODE_UNKNOWN || (mode == KVI_API_MODE_SERIAL && !is_checked)))
        return run_first(db, ask, result);
    return run_in_mode(db, ask, result);
}

int kvi_api_client_write(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                         uint8_t *durability)
{
    kvi_api_client_call c;
    int err;

    kvi_api_client_call_init(&c, s, op);
    err = kvi_api_client_call_set_writes(&c, w);
    if (!err)
        err = kvi_api_fetch_run(&c.fetch);
    if (!err && durability)
        *durability = c.durability;
    kvi_api_client_call_deinit(&c);
    return err;
}
