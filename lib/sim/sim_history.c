/* Recording a history: see the header. */
#include "sim/sim_history.h"

#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/number.h"
#include "system/base/struct_size.h"

#define KEY_LEN_MAX 65535u

int kv_history_new(kv_history **out)
{
    kvi_mem mem;
    kv_history *h;

    if (!out)
        return kvi_error_set(KV_EINVAL, "out is NULL");
    kvi_mem_init(&mem, NULL);
    h = kvi_mem_zalloc(&mem, 1, sizeof *h);
    if (!h || kvi_os_fork_detector_init(&h->fork) != KV_OK) {
        kvi_mem_free(&mem, h);
        return kvi_error_set(KV_ENOMEM, "no memory for a history");
    }
    h->mem = mem;
    kvi_os_mutex_init(&h->lock, KVI_RANK_LEAF, NULL);
    kvi_map_init(&h->texts, &h->mem);
    kvi_map_init(&h->keys, &h->mem);
    kvi_buf_init(&h->message, &h->mem);
    *out = h;
    return KV_OK;
}

void kv_history_free(kv_history *h)
{
    kvi_mem mem;

    if (!h)
        return;
    mem = h->mem;
    KVI_MAP_EACH(i, &h->texts)
        for (kvi_history_text *t = kvi_map_at(&h->texts, i)->value, *next; t; t = next) {
            next = t->next;
            kvi_mem_free(&mem, t);
        }
    KVI_MAP_EACH(i, &h->keys)
        for (kvi_history_key *k = kvi_map_at(&h->keys, i)->value, *next; k; k = next) {
            next = k->next;
            kvi_mem_free(&mem, k);
        }
    kvi_map_deinit(&h->texts);
    kvi_map_deinit(&h->keys);
    kvi_buf_deinit(&h->message);
    kvi_mem_free(&mem, h->ops);
    kvi_os_mutex_deinit(&h->lock);
    kvi_os_fork_detector_deinit(&h->fork);
    kvi_mem_free(&mem, h);
}

/* --- texts and keys: under the lock ----------------------------------------------------------- */

/** Returns the history's shared record (text) for these bytes. NULL: out of memory. */
static kvi_history_text *text_of(kv_history *h, kvi_slice bytes)
{
    uint64_t digest[2];
    kvi_history_text *first, *t;

    kvi_hash128(bytes.data, bytes.len, 0, digest);
    first = kvi_map_find(&h->texts, digest[0]);
    for (t = first; t; t = t->next)
        if (t->digest_high == digest[1] && t->len == bytes.len)
            return t;
    t = kvi_mem_zalloc(&h->mem, 1, sizeof *t);
    if (!t)
        return NULL;
    t->digest_high = digest[1];
    t->len = bytes.len;
    t->kept = (uint8_t)kvi_min_size(bytes.len, sizeof t->head);
    if (t->kept)
        memcpy(t->head, bytes.data, t->kept);
    if (first) {
        t->next = first->next;
        first->next = t;
    } else if (kvi_map_insert(&h->texts, digest[0], t) != KV_OK) {
        kvi_mem_free(&h->mem, t);
        return NULL;
    }
    t->id = ++h->text_count;
    return t;
}

static kvi_history_key *key_of(kv_history *h, kvi_slice bytes)
{
    uint64_t digest = kvi_hash64(bytes.data, bytes.len, 0);
    kvi_history_key *first = kvi_map_find(&h->keys, digest), *k;

    for (k = first; k; k = k->next)
        if (kvi_slice_eq(kvi_slice_of(k->bytes, k->len), bytes))
            return k;
    k = kvi_mem_zalloc(&h->mem, 1, sizeof *k + bytes.len);
    if (!k)
        return NULL;
    k->len = bytes.len;
    memcpy(k->bytes, bytes.data, bytes.len);
    if (first) {
        k->next = first->next;
        first->next = k;
    } else if (kvi_map_insert(&h->keys, digest, k) != KV_OK) {
        kvi_mem_free(&h->mem, k);
        return NULL;
    }
    return k;
}

/* --- operations ------------------------------------------------------------------------------- */

/** Sets *at to the time of this call: the one given, or the number of the call. */
static int read_clock(kv_history *h, uint64_t *at)
{
    enum kvi_history_clock clock = *at ? KVI_HISTORY_TIMES : KVI_HISTORY_CALLS;

    if (h->clock != KVI_HISTORY_NO_CLOCK && h->clock != clock)
        return kvi_error_set(KV_EINVAL, "at is 0 in some calls on this history and not in others");
    if (*at == KVI_ORDER_NO_END)
        return kvi_error_set(KV_EINVAL, "at is UINT64_MAX");
    h->clock = clock;
    if (clock == KVI_HISTORY_CALLS)
        *at = ++h->calls;
    return KV_OK;
}

static int grow(kv_history *h)
{
    uint32_t cap = h->cap ? h->cap * 2 : 1024;
    kvi_history_op *ops;

    if (h->count < h->cap)
        return KV_OK;
    if (h->count >= KVI_HISTORY_OPS_MAX)
        return kvi_error_set(KV_ETOOBIG, "the history has 2^30 operations, the fixed limit");
    ops = kvi_mem_resize(&h->mem, h->ops, cap * sizeof *ops);
    if (!ops)
        return kvi_error_set(KV_ENOMEM, "no memory for %u operations", cap);
    h->ops = ops;
    h->cap = cap;
    return KV_OK;
}

static int append(kv_history *h, const kv_request *request, const kv_op *options, uint64_t at,
                  uint64_t *operation)
{
    kvi_history_op op = {.end = KVI_ORDER_NO_END, .call = request->call, .delta = request->delta};
    kvi_history_key *key;
    int err = grow(h);

    if (err)
        return err;
    key = key_of(h, request->key);
    if (request->call == KV_REQUEST_PUT)
        op.value = text_of(h, request->value);
    if (options) {
        op.condition = options->condition;
        op.wants_current = options->flags & KV_RETURN_CURRENT;
        if (options->context.len > 0)
            op.given = text_of(h, options->context);
    }
    if (!key || (request->call == KV_REQUEST_PUT && !op.value) ||
        (options && options->context.len > 0 && !op.given))
        return kvi_error_set(KV_ENOMEM, "no memory for an operation");
    err = read_clock(h, &at);
    if (err)
        return err;
    op.begin = at;
    h->ops[h->count++] = op;
    *(key->count++ ? &h->ops[key->last - 1].next : &key->first) = h->count;
    key->last = h->count;
    *operation = h->count;
    return KV_OK;
}

static int check_request(const kv_request *request, const kv_op *op)
{
    if (request->size != sizeof *request)
        return kvi_struct_reject("kv_request", request->size, sizeof *request);
    if (request->call < KV_REQUEST_GET || request->call > KV_REQUEST_ADD)
        return kvi_error_set(KV_EINVAL, "kv_request.call is %u", request->call);
    if (!request->key.data || request->key.len == 0 || request->key.len > KEY_LEN_MAX)
        return kvi_error_set(KV_EINVAL, "a key has 1 to %u bytes", KEY_LEN_MAX);
    if (request->value.len > 0 && !request->value.data)
        return kvi_error_set(KV_EINVAL, "kv_request.value is NULL");
    if (!op)
        return KV_OK;
    if (op->size != sizeof *op)
        return kvi_struct_reject("kv_op", op->size, sizeof *op);
    if (op->condition > KV_IF_PRESENT)
        return kvi_error_set(KV_EINVAL, "kv_op.condition is %u", op->condition);
    if (request->call == KV_REQUEST_GET && (op->condition || op->context.len > 0))
        return kvi_error_set(KV_EINVAL, "a get has no condition and no context");
    if (op->txn)
        return kvi_error_set(KV_ENOTSUP, "a history has no transactions");
    if (op->snapshot || (op->ttl_ms && op->ttl_ms != KV_TTL_NONE))
        return kvi_error_set(KV_ENOTSUP, "a history has no snapshots and no values that expire");
    return KV_OK;
}

int kv_history_begin(kv_history *h, const kv_request *request, uint64_t at, uint64_t *operation)
{
    kv_request own_request;
    kv_op own_op;
    const kv_op *op;
    int err;

    if (!h || !request || !operation)
        return kvi_error_set(KV_EINVAL, "history, request or operation is NULL");
    if (kvi_os_forked(&h->fork))
        return kvi_error_set(KV_EFORK, "the history belongs to the parent process: report to it");
    request = KVI_CURRENT_STRUCT(request, &own_request);
    op = request->size == sizeof *request ? KVI_CURRENT_STRUCT(request->op, &own_op) : NULL;
    err = check_request(request, op);
    if (err)
        return err;
    kvi_os_mutex_lock(&h->lock);
    err = append(h, request, op, at, operation);
    kvi_os_mutex_unlock(&h->lock);
    return err;
}

static kvi_history_text *text_of_number(kv_history *h, int64_t value)
{
    kvi_number number;

    kvi_number_set(&number, value);
    return text_of(h, kvi_number_text(&number));
}

/** Records the sum that a successful addition has returned, and computes the counter's previous
 *  value from it. If that computation overflows, any previous value may be recorded, because the
 *  search for a linearization then rejects the addition anyway. */
static int note_sum(kv_history *h, kvi_history_op *op, int64_t sum)
{
    bool possible = op->delta > 0 ? sum >= INT64_MIN + op->delta : sum <= INT64_MAX + op->delta;
    kvi_history_text *value = text_of_number(h, sum);

    op->base = text_of_number(h, possible ? sum - op->delta : 0);
    if (!value || !op->base)
        return kvi_error_set(KV_ENOMEM, "no memory for an answer");
    op->value = value;
    return KV_OK;
}

/** Notes what a refused write with KV_RETURN_CURRENT has found. */
static int note_current(kv_history *h, kvi_history_op *op, const kv_result *result)
{
    kvi_history_text *value = NULL, *answer = NULL;

    if (result->count > 0)
        value = text_of(h, kvi_slice_of(result->values[0].data, result->values[0].len));
    if (result->context.len > 0)
        answer = text_of(h, result->context);
    if ((result->count > 0 && !value) || (result->context.len > 0 && !answer))
        return kvi_error_set(KV_ENOMEM, "no memory for an answer");
    op->found = value;
    op->answer = answer;
    op->current = true;
    return KV_OK;
}

/** Notes the answer of a get or of a successful write, and the context of a write that was refused
 *  because of siblings. */
static int note_answer(kv_history *h, kvi_history_op *op, int err, const kv_result *result)
{
    bool get = op->call == KV_REQUEST_GET;
    kvi_history_text *value = op->value, *answer = NULL;

    if (err == KV_ECONFLICT && op->wants_current && result)
        return note_current(h, op, result);
    if (err && err != KV_ESIBLINGS && !(get && err == KV_ENOTFOUND))
        return KV_OK;
    if (get && !err && result && result->count == 1)
        value = text_of(h, kvi_slice_of(result->values[0].data, result->values[0].len));
    if (result && result->context.len > 0)
        answer = text_of(h, result->context);
    if ((get && !err && result && !value) || (result && result->context.len > 0 && !answer))
        return kvi_error_set(KV_ENOMEM, "no memory for an answer");
    op->value = value;
    op->answer = answer;
    op->unseen = get && !err && !result;
    op->siblings = get && err == KV_ESIBLINGS;
    return op->call == KV_REQUEST_ADD && !err && result ? note_sum(h, op, result->sum) : KV_OK;
}

static int finish(kv_history *h, uint64_t operation, int err, const kv_result *result, uint64_t at)
{
    kvi_history_op *op;
    int failure;

    if (operation == 0 || operation > h->count)
        return kvi_error_set(KV_EINVAL, "there is no operation %llu",
                             (unsigned long long)operation);
    op = &h->ops[operation - 1];
    if (op->end != KVI_ORDER_NO_END)
        return kvi_error_set(KV_EINVAL, "operation %llu has ended before",
                             (unsigned long long)operation);
    failure = read_clock(h, &at);
    if (failure)
        return failure;
    if (op->call == KV_REQUEST_GET && !err && result && result->count != 1)
        return kvi_error_set(KV_EINVAL, "a get of KV_OK has a result with %u values",
                             result->count);
    if (at < op->begin)
        return kvi_error_set(KV_EINVAL, "operation %llu ends before it begins",
                             (unsigned long long)operation);
    failure = note_answer(h, op, err, result);
    if (failure)
        return failure;
    op->err = err;
    op->end = at;
    return KV_OK;
}

int kv_history_end(kv_history *h, uint64_t operation, int err, const kv_result *result, uint64_t at)
{
    kv_result own;
    int failure;

    if (!h)
        return kvi_error_set(KV_EINVAL, "history is NULL");
    if (err > 0)
        return kvi_error_set(KV_EINVAL, "err is %d, which is no return code", err);
    if (kvi_os_forked(&h->fork))
        return kvi_error_set(KV_EFORK, "the history belongs to the parent process: report to it");
    result = KVI_CURRENT_STRUCT(result, &own);
    if (result && result->size != sizeof *result)
        return kvi_struct_reject("kv_result", result->size, sizeof *result);
    kvi_os_mutex_lock(&h->lock);
    failure = finish(h, operation, err, result, at);
    kvi_os_mutex_unlock(&h->lock);
    return failure;
}
