/*
 * kv_get_many(): several gets in one call.
 *
 * 1. Only a window of the keys is in progress at a time, so that the memory of the call does not
 *    grow with their number. A value for which the caller has no result is released at once.
 * 2. If there are results, all keys are copied before anything is read, because a key may point
 *    into a result that is filled before that key is read.
 * 3. In a standalone store, all windows read one view at one sequence number, and judge expiry by
 *    one time. The old values of all results are released before the first read, so that old and
 *    new values are never in memory together.
 */
#include <stdio.h>

#include "api/check.h"
#include "api/dropped.h"
#include "api/key.h"
#include "api/latency.h"
#include "api/order.h"
#include "api/result.h"
#include "api/txn/txn_op.h"
#include "api/txn_state.h"
#include "api/wait.h"
#include "engine/lsm/view.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/* The gets in progress may take 1/32 of the memory budget. That allows more requests than a node
 * admits at once. */
#define WINDOW_DIVISOR 32u

typedef struct many {
    kvi_api_many requests; /* used in a cluster only */
    kv *db;
    const kv_slice *asked;
    size_t count;
    const kv_op *op;
    kv_result *results; /* NULL: the caller wants the codes only */
    int *codes;         /* NULL: the caller wants the results only */
    /* NULL, or copies of all keys, made because the caller's keys may point into `results`. */
    kvi_slice *keys;
    kv_snap *turn; /* the snapshot that the commit log has taken for the call, or NULL */
    int failed;    /* the code of the first key that failed, or KV_OK */
    size_t failed_at;
    char detail[KVI_ERROR_DETAIL_MAX]; /* the error detail of the first key that failed */
} many;

static bool is_answer(int err)
{
    return err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS;
}

/* Records how the get of key i has ended. Must be called while this thread still has the error
 * detail of that get. */
static void end_one(many *m, size_t i, int err)
{
    kvi_api_store *s = m->db->store;

    if (m->codes)
        m->codes[i] = err;
    if (!s->traits.node_runs_calls)
        kvi_api_count_get(kvi_api_own_shard(&s->counters), err);
    kvi_api_latency_end(s, KVI_API_TIME_GET, KVI_API_UNTIMED, err);
    if (KVI_LIKELY(is_answer(err)))
        return;
    (void)kvi_api_result_end(m->results ? &m->results[i] : NULL, err);
    if (m->failed && m->failed_at < i)
        return;
    m->failed = err;
    m->failed_at = i;
    (void)snprintf(m->detail, sizeof m->detail, "%s", kvi_error_detail());
}

static int no_memory(const many *m)
{
    return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu values", m->count);
}

/* Copies count keys, each with its keyspace prefix, into one allocation. Returns NULL on
 * failure. */
static kvi_slice *copy_keys(const kv *db, const kv_slice *asked, size_t count)
{
    uint64_t bytes = count * (sizeof(kvi_slice) + db->prefix_len);
    kvi_slice *keys = NULL;
    uint8_t *at;

    for (size_t i = 0; i < count; i++)
        bytes += asked[i].len;
    /* The sum can exceed PTRDIFF_MAX, because one long key may occur many times. */
    if (bytes <= PTRDIFF_MAX)
        keys = kvi_mem_alloc(db->store->env.mem, (size_t)bytes);
    if (!keys)
        return NULL;
    at = (uint8_t *)(keys + count);
    for (size_t i = 0; i < count; i++) {
        keys[i] = kvi_slice_of(at, db->prefix_len + asked[i].len);
        memcpy(at, db->prefix, db->prefix_len);
        memcpy(at + db->prefix_len, asked[i].data, asked[i].len);
        at += keys[i].len;
    }
    return keys;
}

/* --- a standalone store ------------------------------------------------------------------- */

/* The snapshot of the store from which one call reads all its groups of keys (windows). */
typedef struct moment {
    kvi_lsm_view *view; /* holds a reference; NULL unless the keys are read in several windows */
    uint64_t seq;
    /* The time by which expiry is judged. The clock is read before the view is taken, so the view
     * has every renewal of a time to live up to this time. */
    int64_t now_ms;
} moment;

/* Drops the value if it has expired. */
static void expire(const kvi_api_store *s, const moment *at, kvi_lsm_read *read)
{
    if (read->err || KVI_LIKELY(read->value.expires_ms == 0) || read->value.expires_ms > at->now_ms)
        return;
    kvi_lsm_expiry_found(s->lsm, read->value.expires_ms, at->now_ms);
    kvi_lsm_value_release(&read->value);
    read->err = KV_ENOTFOUND;
}

/* Waits for the sync of the version that was read. If the sync fails, drops the value. */
static void await_sync(kvi_api_store *s, kvi_lsm_read *read)
{
    uint64_t unsynced = kvi_api_unsynced_version(s, read->err, &read->value);
    int err = kvi_api_answer_after_sync(s, read->err, unsynced, NULL);

    if (err && !read->err)
        kvi_lsm_value_release(&read->value);
    read->err = err;
}

static void fill_ordered(const many *m, size_t i, const kvi_lsm_read *read)
{
    kv_result *result = &m->results[i];
    kvi_api_version version = {0, 0};

    if (!is_answer(read->err))
        return;
    if (!read->err) {
        version = kvi_api_version_of(m->db->store, read->key, read->value.seq, read->value.data,
                                     read->value.expires_ms);
        kvi_api_result_set_value(result, m->db->store, &read->value);
    }
    if (!m->op || !m->op->txn)
        kvi_api_result_set_context(result, m->db, read->key, version);
}

/* Reads count keys, beginning with key number `first`. `keys` has copies of them with their
 * keyspace prefix. */
static int read_window(many *m, moment *at, size_t first, const kvi_slice *keys, size_t count)
{
    kvi_api_store *s = m->db->store;
    kv_txn *txn = m->op ? m->op->txn : NULL;
    int err = txn ? kvi_api_txn_begin_reads(txn, keys, count, &at->seq, &at->now_ms) : KV_OK;
    kvi_lsm_read *reads;

    if (err)
        return err;
    reads = kvi_mem_zalloc(s->env.mem, count, sizeof *reads);
    if (!reads)
        return no_memory(m);
    for (size_t i = 0; i < count; i++) {
        reads[i].key = keys[i];
        reads[i].copy = m->results ? &m->results[first + i].held->copy : NULL;
    }
    kvi_lsm_get_many(s->lsm, count < m->count ? &at->view : NULL, &at->seq, reads, count);
    for (size_t i = 0; i < count; i++) {
        await_sync(s, &reads[i]);
        expire(s, at, &reads[i]);
        if (!reads[i].err && m->results)
            kvi_api_take_version(s, &reads[i].value.data, &reads[i].value.seq);
        if (txn)
            kvi_api_txn_end_read(txn, &reads[i]);
        if (reads[i].err == KV_ENOTFOUND)
            reads[i].err = kvi_api_not_found(m->db, at->seq, false);
        if (m->results)
            fill_ordered(m, first + i, &reads[i]);
        end_one(m, first + i, reads[i].err);
    }
    kvi_mem_free(s->env.mem, reads);
    return KV_OK;
}

/* Chooses the state that the call reads. In a transaction, read_window() replaces it by the
 * transaction's snapshot. */
static moment choose_moment(const many *m)
{
    const kv_snap *snap = m->op && m->op->snapshot ? m->op->snapshot : m->turn;

    if (snap)
        return (moment){NULL, snap->view.seq, snap->view.now_ms};
    return (moment){NULL, KVI_LSM_SEQ_LATEST, kvi_lsm_now_ms(m->db->store->lsm)};
}

static int get_ordered(many *m)
{
    const kvi_api_store *s = m->db->store;
    moment at = choose_moment(m);
    int err = KV_OK;

    for (size_t i = 0; m->results && i < m->count; i++)
        kvi_api_result_clear(&m->results[i]);
    for (size_t first = 0, end = 0; !err && first < m->count; first = end) {
        kvi_slice *keys;

        for (size_t bytes = 0; end < m->count && bytes <= s->budget.limit / WINDOW_DIVISOR; end++)
            bytes += sizeof(kvi_lsm_read) + sizeof *keys + (m->keys ? 0 : m->asked[end].len);
        keys = m->keys ? m->keys + first : copy_keys(m->db, m->asked + first, end - first);
        err = keys ? read_window(m, &at, first, keys, end - first) : no_memory(m);
        if (!m->keys)
            kvi_mem_free(s->env.mem, keys);
    }
    if (at.view)
        kvi_lsm_view_unref(at.view);
    return err;
}

/* --- a cluster node ----------------------------------------------------------------------- */

static bool begin_placed(kvi_api_many *requests, size_t i, kvi_api_key_op *ask, kv_op *op)
{
    const many *m = KVI_CONTAINER_OF(requests, many, requests);

    (void)op;
    ask->key = m->keys ? m->keys[i] : m->asked[i];
    ask->op = m->op;
    return true;
}

static int end_placed(kvi_api_many *requests, size_t i, int err, const kv_result *found)
{
    (void)found;
    end_one(KVI_CONTAINER_OF(requests, many, requests), i, err);
    return KV_OK;
}

static int get_placed(many *m)
{
    const kvi_api_store *s = m->db->store;
    size_t window = s->budget.limit / WINDOW_DIVISOR / (sizeof(kvi_request) + sizeof(size_t)) + 1;

    m->requests =
        (kvi_api_many){KV_REQUEST_GET, m->count, window, m->results, 0, begin_placed, end_placed};
    return s->layout->run_many(m->db, &m->requests);
}

/* --- the call ----------------------------------------------------------------------------- */

/* Waits for the earlier submitted requests that write one of the keys. Only for a store that reads
 * from its local engine. */
static int follow(many *m)
{
    kvi_api_store *s = m->db->store;

    if (m->op && m->op->txn) {
        int err = kvi_api_object_check_idle(&m->op->txn->object);

        return err ? err : kvi_api_txn_follow(m->op->txn, m->op);
    }
    if (m->op && m->op->snapshot)
        return kvi_api_snap_outcome(m->op->snapshot, true);
    if (s->traits.reads_need_snapshot)
        return s->layout->await_snapshot(s, m->op, &m->turn);
    for (size_t i = 0; i < m->count && kvi_api_has_earlier(s, KVI_API_READS); i++) {
        kvi_api_key key;
        int err = kvi_api_key_init(&key, m->db, m->asked[i]);

        if (err)
            return err;
        kvi_api_follow_key(s, kvi_api_key_slice(&key), KVI_API_READS);
        kvi_api_key_deinit(&key, m->db);
    }
    return KV_OK;
}

/* Waits until a client knows the mode of its cluster, and checks the op again by the rules of that
 * mode. */
static int learn_mode(const many *m)
{
    int err = kvi_api_learn_mode(m->db->store, m->op);

    return err ? err : kvi_api_check_op(m->db, m->op, KVI_API_OP_OF_GET);
}

/* Reads all keys. Returns an error only if the call has failed as a whole. */
static int run(many *m)
{
    int err = m->db->store->layout->run_many ? learn_mode(m) : follow(m);

    if (err)
        return err;
    if (m->results && !(m->keys = copy_keys(m->db, m->asked, m->count)))
        return no_memory(m);
    for (size_t i = 0; m->results && !err && i < m->count; i++)
        err = kvi_api_result_prepare(&m->results[i], m->db->store);
    if (!err)
        err = m->db->store->layout->run_many ? get_placed(m) : get_ordered(m);
    kvi_mem_free(m->db->store->env.mem, m->keys);
    return err;
}

/* Checks the keys. The error detail names the index of the invalid one. */
static int check_keys(const many *m)
{
    int err = m->count > 0 ? kvi_api_check_not_null(m->asked, "keys") : KV_OK;

    for (size_t i = 0; !err && i < m->count; i++) {
        err = kvi_api_check_key(m->asked[i]);
        if (err)
            kvi_error_note("keys[%zu]: %s", i, kvi_error_detail());
    }
    return err;
}

static int check(const many *m)
{
    int err = kvi_api_check_may_block(m->db);

    if (!err && !m->results && !m->codes)
        err = kvi_error_set(KV_EINVAL, "results and codes are both NULL");
    if (!err)
        err = check_keys(m);
    return err ? err : kvi_api_check_op(m->db, m->op, KVI_API_OP_OF_GET);
}

/* Fails the whole call: clears all results and sets all codes to err. */
static int refuse(const many *m, kv_result *results, int *codes, int err)
{
    for (size_t i = 0; i < m->count; i++) {
        if (results) {
            kvi_api_result_clear(&results[i]);
            (void)kvi_api_result_end(&results[i], err);
        }
        if (codes)
            codes[i] = err;
    }
    return err;
}

/* Does the work of kv_get_many(). results is NULL, or its elements have the size of this version's
 * kv_result. */
static int get_current(kv *db, const kv_slice *keys, size_t count, const kv_op *op,
                       kv_result *results, int *codes)
{
    many m = {
        .db = db, .asked = keys, .count = count, .op = op, .results = results, .codes = codes};
    int err = KV_OK;

    for (size_t i = 0; results && !err && i < count; i++)
        err = kvi_api_result_check(&results[i]);
    if (err) /* the results are unusable, so they are not cleared */
        return refuse(&m, NULL, codes, err);
    err = check(&m);
    if (!err && count > 0)
        err = run(&m);
    if (m.turn)
        kvi_api_snap_unref(m.turn);
    if (err)
        return refuse(&m, results, codes, err);
    return m.failed ? kvi_error_set(m.failed, "%s", m.detail) : KV_OK;
}

/* Reads for a program that was compiled with an older kv.h: uses a temporary array of results,
 * and copies from it. */
static int get_older(kv *db, const kv_slice *keys, size_t count, const kv_op *op,
                     kv_result *results, int *codes)
{
    kv_result *own = NULL;
    int err = kvi_api_check_handle(db);

    if (!err) {
        own = kvi_mem_alloc(db->store->env.mem, count * sizeof *own);
        err =
            own ? KV_OK : kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu values", count);
    }
    for (size_t i = 0; err && codes && i < count; i++)
        codes[i] = err;
    if (err)
        return err;
    for (size_t i = 0; i < count; i++)
        (void)kvi_struct_copy_in(kvi_struct_array_at(results, i), &own[i], sizeof *own);
    err = get_current(db, keys, count, op, own, codes);
    for (size_t i = 0; i < count; i++)
        kvi_struct_copy_out(kvi_struct_array_at(results, i), &own[i]);
    kvi_mem_free(db->store->env.mem, own);
    return err;
}

int kv_get_many(kv *db, const kv_slice *keys, size_t count, const kv_op *op, kv_result *results,
                int *codes)
{
    kv_result own_result;
    kv_op own;

    kvi_os_cancel_point();
    /* This also refuses a negative count that was converted to size_t, before any array is
     * accessed. */
    if (count > KV_GET_MANY_MAX)
        return kvi_error_set(KV_ETOOBIG, "%zu keys are more than the fixed limit of %u", count,
                             KV_GET_MANY_MAX);
    op = KVI_CURRENT_STRUCT(op, &own);
    if (results && count > 0 && kvi_api_result_current(results, &own_result) == &own_result &&
        kvi_api_check_array("kv_result", results, count, sizeof *results) == KV_OK)
        return get_older(db, keys, count, op, results, codes);
    return get_current(db, keys, count, op, results, codes);
}
