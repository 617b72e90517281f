/*
 * The calls on keys within a transaction; see the header for the contract.
 */
#include "api/txn/txn_op.h"

#include "api/check.h"
#include "api/dropped.h"
#include "api/expiry.h"
#include "api/order.h"
#include "api/range.h"
#include "api/result.h"
#include "api/space_use.h"
#include "api/txn_state.h"
#include "api/wait.h"
#include "engine/lsm/condition.h"
#include "system/base/error.h"
#include "system/base/number.h"

/* --- reading ------------------------------------------------------------------------------ */

int kvi_api_txn_follow(kv_txn *t, const kv_op *op)
{
    kvi_api_store *s = t->object.store;
    int err;

    if (t->reads.has_snapshot)
        return KV_OK;
    if (!s->traits.reads_need_snapshot) { /* a request for a snapshot is queued like a read */
        kvi_api_follow(s, t->turn ? KVI_API_WRITES : KVI_API_READS);
        return KV_OK;
    }
    err = s->layout->await_snapshot(s, op, &t->turn);
    t->reads.borrowed = t->turn ? &t->turn->view : NULL;
    return err;
}

/** Returns whether the transaction has written the key. *own: the put that gives it a value, or
 *  NULL. */
static bool has_written(kv_txn *t, kvi_slice key, const kvi_key_node **own)
{
    const kvi_key_node *n = kvi_key_map_find(&t->values, key);

    *own = n && !kvi_api_txn_is_past(t, n->note) ? n : NULL;
    return n || kvi_key_map_find(&t->tombstones, key) || kvi_key_spans_have(&t->deleted, key);
}

/** Answers a read with the transaction's own put, or with KV_ENOTFOUND if own is NULL. If copy is
 *  NULL, *out points into the transaction. */
static int read_own(const kvi_key_node *own, kvi_buf *copy, kvi_lsm_value *out)
{
    int err;

    if (!own)
        return KV_ENOTFOUND;
    err = copy ? kvi_buf_set(copy, own->value.data, own->value.len) : KV_OK;
    if (!err)
        *out = (kvi_lsm_value){.data = copy ? kvi_buf_slice(copy) : own->value,
                               .expires_ms = own->note};
    return err;
}

bool kvi_api_txn_reads_snapshot(const kvi_api_key_op *ask, kvi_slice key)
{
    kv_txn *t = ask->op->txn;
    const kvi_key_node *own;

    if ((ask->call == KV_REQUEST_PUT || ask->call == KV_REQUEST_DELETE) &&
        ask->op->condition == KV_ALWAYS)
        return false;
    return !t->reads.has_snapshot || !has_written(t, key, &own);
}

/** Answers a read with the entry that a client has fetched, like kvi_lsm_read_set_get(). */
static int read_fetched(kv_txn *t, kvi_slice key, kvi_buf *copy, kvi_lsm_value *out)
{
    const kvi_lsm_entry *e = t->fetched;
    int err = kvi_lsm_read_set_add_key(&t->reads, key);

    if (!err && e->seq == 0)
        return KV_ENOTFOUND;
    if (!err && copy)
        err = kvi_buf_set(copy, e->value.data, e->value.len);
    if (err)
        return err;
    kvi_lsm_read_set_add_expiry(&t->reads, e->expires_ms);
    *out =
        (kvi_lsm_value){.data = copy ? kvi_buf_slice(copy) : e->value, .expires_ms = e->expires_ms};
    return KV_OK;
}

/** Reads a physical key. If copy is NULL, the value is valid until the transaction's next call. */
static int find(kv_txn *t, kvi_slice key, kvi_buf *copy, kvi_lsm_value *out)
{
    const kvi_key_node *own;
    int err;

    /* A transaction's first read takes its snapshot, even for a key that it has written. */
    (void)kvi_lsm_read_set_seq(&t->reads);
    if (has_written(t, key, &own))
        return read_own(own, copy, out);
    if (t->fetched)
        return read_fetched(t, key, copy, out);
    err = kvi_lsm_read_set_get(&t->reads, key, copy, out);
    t->unsynced = kvi_api_unsynced_version(t->object.store, err, out);
    if (!err)
        kvi_api_take_version(t->object.store, &out->data, &out->seq);
    return err;
}

static int get(kv_txn *t, kvi_slice key, kv_result *result)
{
    kvi_lsm_value v;
    int err;

    kvi_api_result_clear(result);
    err = find(t, key, result ? &result->held->copy : NULL, &v);
    if (!err && result)
        kvi_api_result_set_value(result, t->object.store, &v);
    else if (!err)
        kvi_lsm_value_release(&v);
    return err;
}

int kvi_api_txn_begin_reads(kv_txn *t, const kvi_slice *keys, size_t count, uint64_t *seq,
                            int64_t *now_ms)
{
    const kvi_key_node *own;
    int err = kvi_api_object_check_idle(&t->object);

    if (!err) {
        *seq = kvi_lsm_read_set_seq(&t->reads);
        *now_ms = kvi_lsm_read_set_snapshot(&t->reads)->now_ms;
    }
    for (size_t i = 0; !err && i < count; i++)
        if (!has_written(t, keys[i], &own))
            err = kvi_lsm_read_set_add_key(&t->reads, keys[i]);
    return err;
}

void kvi_api_txn_end_read(kv_txn *t, kvi_lsm_read *read)
{
    const kvi_key_node *own;

    if (has_written(t, read->key, &own)) {
        if (!read->err)
            kvi_lsm_value_release(&read->value);
        read->err = read_own(own, read->copy, &read->value);
    } else if (!read->err) {
        kvi_lsm_read_set_add_expiry(&t->reads, read->value.expires_ms);
    }
}

/* --- writing ------------------------------------------------------------------------------ */

/** Keeps the keyspace from being dropped until the transaction is empty (space_use.h). */
static int keep_use(kv_txn *t, const kv *db)
{
    kvi_api_space_use *const *uses = (kvi_api_space_use *const *)(const void *)t->uses.data;
    int err;

    if (!db->use)
        return KV_OK;
    for (size_t i = t->uses.len / sizeof(void *); i-- > 0;)
        if (uses[i] == db->use)
            return KV_OK;
    err = kvi_buf_append(&t->uses, (const void *)&db->use, sizeof(void *));
    if (!err)
        kvi_api_space_use_ref(db->use);
    return err;
}

/** Records a write in the transaction. note: the value's expiry, or KVI_API_TXN_DELETE. */
static int record(kv_txn *t, const kv *db, kvi_slice key, kvi_slice value, int64_t note)
{
    int err = keep_use(t, db);

    if (!err && note == KVI_API_TXN_DELETE)
        err = kvi_key_map_put_moving(&t->tombstones, &t->values, key, value, note);
    else if (!err)
        err = kvi_key_map_put_moving(&t->values, &t->tombstones, key, value, note);
    if (err)
        return err;
    if (note == KVI_API_TXN_DELETE)
        t->deletes++;
    else
        t->puts++;
    t->user_bytes += (uint64_t)key.len - db->prefix_len + value.len;
    return KV_OK;
}

/** Returns the expiry of a value that is put now; 0: it has none. The time to live must count from
 *  this call. So the expiry is computed here, and not by the commit log, which would count from the
 *  commit. */
static int64_t new_expiry(const kv *db, const kv_op *op)
{
    kvi_api_store *s = db->store;
    uint64_t ttl_ms = kvi_api_ttl(db, op);
    int64_t time_ms = atomic_load_explicit(&s->client_state.time_ms, memory_order_relaxed);

    /* A client knows the time of the commit log only after the first answer from a member. Until
     * then, the expiry is computed at the commit. */
    if (time_ms != 0 && ttl_ms != 0)
        return time_ms + (int64_t)(kvi_os_mono_ns(s->env.clock) / KVI_MS_NS + ttl_ms);
    if (!s->traits.copies_log || ttl_ms == 0)
        return kvi_api_new_expiry(db, op);
    return kvi_lsm_expiry_at(s->lsm, kvi_node_stats_cluster_ms(&s->figures, s->env.clock) +
                                         (int64_t)ttl_ms);
}

static int check_condition(kv_txn *t, kvi_slice key, uint8_t condition)
{
    int err = condition == KV_ALWAYS ? KV_OK : get(t, key, NULL);

    return err && err != KV_ENOTFOUND ? err : kvi_condition_check(condition, !err);
}

/* Runs an addition. An existing value keeps its expiry; a new one gets the time to live of the
 * call. */
static int add(kv_txn *t, const kv *db, kvi_slice key, const kvi_api_key_op *ask, kvi_number *sum)
{
    kvi_lsm_value old = {.unpin = NULL};
    int err = find(t, key, NULL, &old);
    bool found = err == KV_OK;

    if (!found && err != KV_ENOTFOUND)
        return err;
    err = kvi_number_add(found ? &old.data : NULL, kvi_number_delta(ask->value), sum);
    kvi_lsm_value_release(&old);
    if (err)
        return err;
    return record(t, db, key, kvi_number_text(sum),
                  found ? old.expires_ms : new_expiry(db, ask->op));
}

/* Renews the expiry of a value. The value is copied, because it may come from the transaction's own
 * put, which the new write replaces. */
static int touch(kv_txn *t, const kv *db, kvi_slice key, const kv_op *op)
{
    kvi_lsm_value old = {.unpin = NULL};
    kvi_buf copy;
    int err;

    kvi_buf_init(&copy, db->store->env.mem);
    err = find(t, key, &copy, &old);
    if (!err) {
        err = kvi_api_check_value(db->store, old.data);
        if (!err)
            err = record(t, db, key, old.data, new_expiry(db, op));
        kvi_lsm_value_release(&old);
    }
    kvi_buf_deinit(&copy);
    return err == KV_ENOTFOUND ? kvi_condition_touch_error() : err;
}

static int write_key(kv_txn *t, const kv *db, kvi_slice key, const kvi_api_key_op *ask,
                     kv_result *result)
{
    kvi_number sum = {.value = 0};
    int err = check_condition(t, key, ask->op->condition);

    if (err == KV_ECONFLICT && (ask->op->flags & KV_RETURN_CURRENT)) {
        err = get(t, key, result);
        return err && err != KV_ENOTFOUND ? err : KV_ECONFLICT;
    }
    if (!err && ask->call == KV_REQUEST_ADD)
        err = add(t, db, key, ask, &sum);
    else if (!err && ask->call == KV_REQUEST_TOUCH)
        err = touch(t, db, key, ask->op);
    else if (!err)
        err = record(t, db, key, ask->value,
                     ask->call == KV_REQUEST_PUT ? new_expiry(db, ask->op) : KVI_API_TXN_DELETE);
    /* Cleared only now, because the value may point into the result. */
    kvi_api_result_clear(result);
    if (!err && result)
        result->sum = sum.value;
    return err;
}

int kvi_api_txn_run(kv *db, const kvi_api_key_op *ask, kv_result *result, uint64_t *sync_seq)
{
    kv_txn *t = ask->op->txn;
    kvi_api_key key;
    int err = kvi_api_result_prepare(result, db->store);

    if (!err)
        err = kvi_api_key_init(&key, db, ask->key);
    if (err) {
        kvi_api_result_clear(result);
        return err;
    }
    t->unsynced = 0;
    if (ask->call == KV_REQUEST_GET) {
        err = get(t, kvi_api_key_slice(&key), result);
        if (err == KV_ENOTFOUND)
            err = kvi_api_not_found(db, kvi_lsm_read_set_seq(&t->reads), false);
        kvi_api_count_get(kvi_api_own_shard(&db->store->counters), err);
    } else {
        err = write_key(t, db, kvi_api_key_slice(&key), ask, result);
    }
    kvi_api_key_deinit(&key, db);
    err = kvi_api_answer_after_sync(db->store, err, t->unsynced, sync_seq);
    if (err == KV_EIO)
        kvi_api_result_clear(result);
    return err;
}

/* --- ranges ------------------------------------------------------------------------------- */

static int delete_span(kv_txn *t, const kv *db, const kvi_lsm_bounds *b)
{
    int err;

    if (kvi_slice_eq(b->from, b->to)) {
        /* After a failed commit, even an empty range delete allows the next commit. */
        t->failed = false;
        return KV_OK;
    }
    if (t->ranges == KV_BATCH_RANGES_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the transaction deletes %u ranges already, which is the fixed limit",
                             KV_BATCH_RANGES_MAX);
    err = keep_use(t, db);
    if (!err)
        err = kvi_key_spans_add(&t->deleted, b->from, b->to);
    if (err)
        return err;
    kvi_key_map_remove(&t->values, b->from, b->to);
    kvi_key_map_remove(&t->tombstones, b->from, b->to);
    t->ranges++;
    t->deletes++;
    t->user_bytes += (uint64_t)b->from.len + b->to.len;
    return KV_OK;
}

int kvi_api_txn_delete_range(kv_txn *t, const kv *db, const kv_range *range)
{
    const kv space = kvi_api_prefixed(db);
    kvi_api_bounds b;
    int err = kvi_api_check_writable(db->store);

    if (!err)
        err = kvi_api_object_check_idle(&t->object);
    if (!err)
        err = kvi_api_bounds_init(&b, &space, range);
    if (err)
        return err;
    err = delete_span(t, db, &b.physical);
    kvi_api_bounds_deinit(&b, db);
    return err;
}
