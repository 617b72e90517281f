/*
 * Converts a call to a request for the coordinator, and the answer to a kv_result; see placed.h for
 * the contract.
 *
 * The old contents of the result may include the key or value of the request, and the merge
 * callback receives the key. So the old contents are kept until the end: the result first only
 * points to its new contents, and then takes over their buffers. The result of a submitted request
 * takes over no buffers, because the request outlives the result.
 */
#include "api/placed/placed.h"
#include "api/result.h"
#include "cluster/vclock/object.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/* The merge callback is called at most this many times, each time with the buffer size that it last
 * asked for. */
#define MERGE_TRIES_MAX    8u
#define MERGE_CAPACITY_MIN 256u

/* --- the request ------------------------------------------------------------------------------ */

static inline void set_options(kvi_request *q, const kv *db, enum kvi_request_call call,
                               const kv_op *op, const kvi_mem *mem)
{
    static const kv_op all_defaults = KV_OP_INIT;

    if (!op)
        op = &all_defaults;
    q->call = call;
    q->order = KVI_ORDER_BLOCKING;
    q->space = db->space;
    /* This flag is not part of the network protocol. */
    q->flags = op->flags & ~(uint32_t)KV_REQUIRE_CONTEXT;
    /* A read-only store reads its own replica only. */
    q->r = op->r == 0 && db->store->read_only ? 1 : op->r;
    q->alone = db->store->read_only;
    q->w = op->w;
    q->durability = op->durability;
    q->condition = op->condition;
    q->timeout_ns = kvi_api_timeout_ns(db->store, op);
    q->ttl_ms = op->ttl_ms;
    q->context = op->context;
    kvi_buf_init(&q->object, mem);
    kvi_buf_init(&q->sealed, mem);
    kvi_buf_init(&q->entries, mem);
    kvi_buf_init(&q->resume, mem);
    kvi_list_init(&q->link);
}

void kvi_api_request_init_empty(kvi_request *q, const kv *db, enum kvi_request_call call,
                                const kv_op *op, const kvi_mem *mem)
{
    memset(q, 0, sizeof *q);
    set_options(q, db, call, op, mem);
}

void kvi_api_request_init_zeroed(kvi_request *q, const kv *db, const kvi_api_key_op *ask,
                                 const kv_result *result)
{
    static const enum kvi_request_call calls[] = {
        [KV_REQUEST_GET] = KVI_REQUEST_GET,       [KV_REQUEST_PUT] = KVI_REQUEST_PUT,
        [KV_REQUEST_DELETE] = KVI_REQUEST_DELETE, [KV_REQUEST_ADD] = KVI_REQUEST_ADD,
        [KV_REQUEST_WATCH] = KVI_REQUEST_GET,     [KV_REQUEST_TOUCH] = KVI_REQUEST_TOUCH,
    };
    /* The request uses the result's allocator, because the result takes over the answer's
     * buffers. */
    const kvi_mem *mem = result ? &result->held->mem : db->store->env.mem;

    set_options(q, db, calls[ask->call], ask->op, mem);
    q->key = ask->key;
    q->value = ask->value;
}

void kvi_api_request_init(kvi_request *q, const kv *db, const kvi_api_key_op *ask,
                          const kv_result *result)
{
    memset(q, 0, sizeof *q);
    kvi_api_request_init_zeroed(q, db, ask, result);
}

int64_t kvi_api_expiry_ms(const kvi_api_store *s, const kvi_request *q)
{
    if (q->judged)
        return INT64_MIN;
    return q->read_ms ? q->read_ms : kvi_node_stats_cluster_ms(&s->figures, s->env.clock);
}

/* --- the values in the answer ----------------------------------------------------------------- */

/** Makes the store record its current time, so that an expired value stays expired if the machine's
 *  clock is reset. */
static void keep_expired(kvi_lsm *l, int64_t ago_ms)
{
    int64_t now_ms = kvi_lsm_now_ms(l);

    kvi_lsm_expiry_found(l, now_ms - ago_ms, now_ms);
}

static inline int add_value(kvi_api_answer *a, const kvi_sibling *s)
{
    const kv_value v = {s->value.data, s->value.len, s->expires_ms, 0};
    int err = KV_OK;

    if (a->count++ == 0) {
        a->first = v;
        return KV_OK;
    }
    if (a->values.len == 0)
        err = kvi_buf_append(&a->values, &a->first, sizeof v);
    return err ? err : kvi_buf_append(&a->values, &v, sizeof v);
}

int kvi_api_placed_collect(const kvi_api_store *store, const kvi_request *q, kvi_slice encoded,
                           kvi_api_answer *a)
{
    bool timed = false; /* the clock is read only if a value can expire */
    int64_t now_ms = 0;
    kvi_object_room room;
    kvi_object o;
    int err;

    kvi_object_init_in(&o, store->env.mem, &room);
    err = kvi_object_decode(&o, encoded);
    for (uint32_t i = 0; !err && i < o.count; i++) {
        const kvi_sibling *s = &o.siblings[i];

        if (s->expires_ms != 0 && !timed) {
            now_ms = kvi_api_expiry_ms(store, q);
            timed = true;
        }
        if (kvi_sibling_live(s, now_ms))
            err = add_value(a, s);
        else if (s->expires_ms != 0)
            keep_expired(store->lsm, now_ms - s->expires_ms);
    }
    kvi_object_deinit(&o);
    return err;
}

/** Gathers into *a the values that a request on one key has returned. */
static inline int collect(const kvi_api_store *store, const kvi_request *q, kvi_api_answer *a)
{
    if (q->object.len > 0)
        return kvi_api_placed_collect(store, q, kvi_buf_slice(&q->object), a);
    a->count = q->entry_count; /* 0, except after kvi_api_placed_discard() */
    return KV_OK;
}

bool kvi_api_placed_discard(const kvi_api_store *s, kvi_request *q)
{
    kvi_api_answer a;
    bool may;

    kvi_api_answer_init(&a, s->env.mem);
    may = collect(s, q, &a) == KV_OK && (a.count < 2 || !s->merge);
    if (may) {
        q->entry_count = a.count;
        kvi_buf_deinit(&q->object);
    }
    kvi_api_answer_deinit(&a);
    return may;
}

/* --- merging ---------------------------------------------------------------------------------- */

static size_t first_capacity(const kv_value *values, uint32_t count)
{
    size_t capacity = MERGE_CAPACITY_MIN;

    for (uint32_t i = 0; i < count; i++)
        capacity = kvi_max_size(capacity, values[i].len);
    return capacity;
}

/** Returns the expiry time of a merged value: the latest expiry time among its siblings. */
static int64_t last_expiry(const kv_value *values, uint32_t count)
{
    int64_t last = values[0].expires_ms;

    for (uint32_t i = 1; i < count && last != 0; i++)
        if (values[i].expires_ms == 0 || values[i].expires_ms > last)
            last = values[i].expires_ms;
    return last;
}

/** Calls the application's merge callback until its output fits into the buffer. Returns false if
 *  it cannot merge. */
KVI_NOINLINE static bool call_merge(const kv *db, kvi_slice key, kvi_api_answer *a, size_t *len)
{
    const kvi_api_store *s = db->store;
    const kv_value *values = (const kv_value *)(const void *)a->values.data;
    size_t capacity = first_capacity(values, a->count);

    for (unsigned tries = 0; tries < MERGE_TRIES_MAX && capacity <= s->value_max; tries++) {
        int err, cancel;

        if (kvi_buf_reserve(&a->merged, capacity))
            return false;
        *len = 0;
        cancel = kvi_os_cancel_defer();
        err = s->merge(s->user, key, values, a->count, a->merged.data, a->merged.cap, len);
        kvi_os_cancel_restore(cancel);
        if (err == KV_OK)
            return *len <= a->merged.cap && *len <= s->value_max;
        if (err != KV_ETOOBIG || *len <= a->merged.cap)
            return false;
        capacity = *len;
    }
    return false;
}

/** Replaces siblings by one merged value if the application can merge them. */
static inline void merge(const kv *db, kvi_slice key, kvi_api_answer *a)
{
    const kv_value *values = (const kv_value *)(const void *)a->values.data;
    size_t len;

    if (a->count < 2 || a->values.len == 0 || !db->store->merge || !call_merge(db, key, a, &len))
        return;
    a->first.expires_ms = last_expiry(values, a->count);
    a->first.data = a->merged.data;
    a->first.len = a->merged.len = len;
    a->count = 1;
}

void kvi_api_placed_merge(const kv *db, kvi_slice key, kvi_api_answer *a)
{
    merge(db, key, a);
}

/* --- into the result -------------------------------------------------------------------------- */

static void show_values(const kvi_request *q, kvi_api_answer *a, kv_result *result)
{
    a->shown = true;
    result->context = kvi_buf_slice(&q->sealed);
    result->count = a->count;
    if (a->count > 0)
        result->values = a->count == 1 ? &a->first : (const kv_value *)(const void *)a->values.data;
}

static int siblings_error(const kvi_request *q, const kv_result *result)
{
    if (q->call == KVI_REQUEST_GET)
        return kvi_error_set(KV_ESIBLINGS, "the key has %u siblings", (unsigned)result->count);
    return kvi_error_set(KV_ESIBLINGS, "%s", q->detail);
}

/** Answers a get, or a refused write that returns the current values: the key has siblings, or the
 *  write has KV_RETURN_CURRENT. */
static int answer_values(const kv *db, kvi_slice key, const kvi_request *q, kvi_api_answer *a,
                         kv_result *result)
{
    int err = collect(db->store, q, a);

    if (!err && q->call == KVI_REQUEST_GET)
        merge(db, key, a);
    kvi_api_result_clear(result);
    if (err)
        return err;
    show_values(q, a, result);
    if (q->call != KVI_REQUEST_GET || a->count >= 2)
        return q->err == KV_ECONFLICT ? kvi_api_request_code(q) : siblings_error(q, result);
    return a->count == 0 ? KV_ENOTFOUND : KV_OK;
}

int kvi_api_request_code(const kvi_request *q)
{
    if (q->err == KV_OK || (q->err == KV_ENOTFOUND && q->call != KVI_REQUEST_TOUCH))
        return q->err;
    return kvi_error_set(q->err, "%s", q->detail[0] ? q->detail : "the request has failed");
}

void kvi_api_placed_fill_acks(const kvi_request *q, kv_result *result)
{
    if (!result)
        return;
    result->acks = q->acks;
    result->primaries = q->primaries;
    result->fallbacks = q->fallbacks;
    result->durability = q->reached;
}

int kvi_api_placed_show(const kv *db, const kvi_api_key_op *ask, const kvi_request *q,
                        kvi_api_answer *a, kv_result *result)
{
    bool gets = q->call == KVI_REQUEST_GET;
    int err = q->err;

    if (err == KV_ESIBLINGS || (gets && (err == KV_OK || err == KV_ENOTFOUND)) ||
        kvi_api_keeps_result(ask, err)) {
        err = answer_values(db, ask->key, q, a, result);
    } else {
        kvi_api_result_clear(result);
        err = kvi_api_request_code(q);
    }
    if (gets) {
        if (a->shown)
            kvi_api_count(&db->store->counters,
                          a->count == 0 ? KVI_API_GETS_MISSED : KVI_API_GETS_FOUND, 1);
        return err;
    }
    kvi_api_placed_fill_acks(q, result);
    if (err == KV_OK) {
        result->context = kvi_buf_slice(&q->sealed);
        if (q->call == KVI_REQUEST_ADD)
            result->sum = q->sum;
        kvi_api_count_write(db->store, ask);
    }
    return err;
}

/** Makes the result own the values that it points to, by swapping buffers with *a and *q. The
 *  result's old buffers are then freed together with *a and *q. */
static void keep_values(kvi_request *q, kvi_api_answer *a, kv_result *result)
{
    struct kv_result_private *held = result->held;

    kvi_buf_swap(&held->object, &q->object);
    kvi_buf_swap(&held->values, &a->values);
    kvi_buf_swap(&held->copy, &a->merged);
    if (a->count == 1) {
        held->shown = a->first;
        result->values = &held->shown;
    }
}

int kvi_api_placed_fill_result(const kv *db, const kvi_api_key_op *ask, kvi_request *q,
                               kv_result *result)
{
    kvi_api_answer a;
    int err;

    KVI_ASSERT(result->held);
    kvi_api_answer_init(&a, &result->held->mem);
    err = kvi_api_placed_show(db, ask, q, &a, result);
    if (a.shown)
        keep_values(q, &a, result);
    if (a.shown || err == KV_OK)
        kvi_buf_swap(&result->held->sealed, &q->sealed);
    kvi_api_answer_deinit(&a);
    return err;
}
