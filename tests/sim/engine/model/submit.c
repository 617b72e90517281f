/*
 * The asynchronous requests of a twin. An ordered store runs them in the order of their submission,
 * so the array takes them in that order when all have ended. A blocking write after a step has its
 * place in that order, too.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/engine/model/impl.h"

#define STEPS_MAX 1000000u

typedef struct submitted {
    kvt_twin *twin;
    kv_request request;
    unsigned space;
    size_t key;
    uint64_t ticket; /* 0: it was refused */
    bool canceled;
    unsigned ends; /* calls of its callback */
    int err;
    bool full;      /* it was refused, and the store was full then */
    kv_value value; /* of a get; it lies in `copy` */
    void *copy;
    uint32_t count;
} submitted;

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    submitted *s = user;

    s->ends += ticket == s->ticket ? 1 : 2;
    s->err = err;
    s->full = kvt_twin_is_full(s->twin, err); /* later requests may free memory */
    s->count = result->count;
    if (s->request.call != KV_REQUEST_GET || result->count == 0)
        return;
    s->copy = malloc(result->values[0].len + 1);
    KVI_ASSERT(s->copy);
    s->value = result->values[0];
    if (s->value.len > 0)
        memcpy(s->copy, s->value.data, s->value.len);
    s->value.data = s->copy;
}

/** Submits the request that becomes write number `write` of the array. */
static bool submit_one(kvt_twin *m, submitted *s, uint64_t write, bool small)
{
    uint32_t len = kvt_twin_draw_len(m);
    kv_op op = KV_OP_INIT;
    int r;

    s->twin = m;
    s->request = (kv_request)KV_REQUEST_INIT;
    s->request.call = (uint8_t)(KV_REQUEST_GET + kvt_twin_draw(m, 3));
    s->space = kvt_twin_draw_space(m);
    s->key = kvt_twin_draw_short_key(m);
    s->request.key = m->h.keys[s->key];
    s->request.op = &op;
    if (s->request.call == KV_REQUEST_PUT) {
        len = small ? len % KVT_SMALL_LEN : len;
        op.ttl_ms = KV_TTL_NONE; /* the time at which the request runs is not known */
        s->request.value = kvi_slice_of(
            kvt_twin_value(m, write, kvt_history_slot(&m->h, s->space, s->key), len), len);
    }
    if (s->request.call != KV_REQUEST_GET && m->plan.options.durability != KV_MEMORY &&
        kvt_twin_one_in(m, 4))
        op.durability = KV_DISK;
    r = CALL(m, kv_submit)(m->spaces[s->space], &s->request, on_done, s, &s->ticket);
    s->request.op = NULL;
    return r == KV_EBUSY || kvt_twin_expect(m, "kv_submit", r, KV_OK);
}

/** Steps once, and then makes a blocking write to the key of an earlier request. The write becomes
 *  number `write` of the array, and s describes it like a request that has ended. */
static bool write_after_step(kvt_twin *m, submitted *s, const submitted *earlier, uint64_t write)
{
    uint32_t len = (uint32_t)kvt_twin_draw(m, KVT_SMALL_LEN);
    kv *db = m->spaces[earlier->space];
    kv_request *q = &s->request;
    kv_op op = KV_OP_INIT;

    if (!EXPECT(m, KV_OK, kv_step, m->m.db, 0))
        return false;
    *s = (submitted){.space = earlier->space, .key = earlier->key, .ticket = UINT64_MAX, .ends = 1};
    q->key = m->h.keys[s->key];
    q->call = kvt_twin_one_in(m, 3) ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
    if (q->call == KV_REQUEST_PUT) {
        op.ttl_ms = KV_TTL_NONE;
        q->value = kvi_slice_of(
            kvt_twin_value(m, write, kvt_history_slot(&m->h, s->space, s->key), len), len);
        s->err = CALL(m, kv_put)(db, q->key.data, q->key.len, q->value.data, len, &op, NULL);
    } else {
        s->err = CALL(m, kv_delete)(db, q->key.data, q->key.len, NULL, NULL);
    }
    s->full = kvt_twin_is_full(m, s->err);
    return true;
}

static bool cancel_one(kvt_twin *m, submitted *s)
{
    int r;

    if (s->ticket == 0 || s->canceled)
        return true;
    r = CALL(m, kv_cancel)(m->m.db, s->ticket);
    s->canceled = r == KV_OK;
    return (s->canceled && s->ends == 0) || kvt_twin_expect(m, "kv_cancel", r, KV_ENOTFOUND);
}

/** Runs the host's loop until the request has ended. */
static bool await(kvt_twin *m, const submitted *s)
{
    for (unsigned steps = 0; s->ticket != 0 && s->ends == 0; steps++) {
        int64_t wait_ns = CALL(m, kv_next_deadline)(m->m.db);

        if (steps == STEPS_MAX)
            return kvt_twin_fail(m, "a submitted request does not end");
        if (wait_ns > 0)
            kvi_sim_clock_advance(&m->m.env.clock, (uint64_t)wait_ns);
        if (!EXPECT(m, KV_OK, kv_step, m->m.db, kvt_twin_draw(m, 2) * KVT_NS_PER_MS))
            return false;
    }
    return true;
}

/** Makes the request the next write of the array. Gets and refused requests are empty writes. */
static bool take(kvt_twin *m, const submitted *s, int64_t begin_ms)
{
    bool done = s->ticket != 0 && s->err != KV_ECANCELED && !s->full;
    const kvt_version *v = kvt_history_get(&m->h, s->space, s->key, m->h.writes, begin_ms);
    kv_result r = KV_RESULT_INIT;

    if (s->ends != (s->ticket != 0 ? 1 : 0) || (s->err == KV_ECANCELED && !s->canceled))
        return kvt_twin_fail(m, "a submitted request ended %u times, with %d", s->ends, s->err);
    kvt_history_begin(&m->h, done && s->request.call != KV_REQUEST_GET);
    if (!done)
        return true;
    if (s->request.call == KV_REQUEST_GET) {
        if (s->err == KV_ENOTFOUND) /* the value may have expired while the request waited */
            v = kvt_twin_lookup(m, s->space, s->key, NULL);
        r.count = s->count;
        r.values = &s->value;
        return kvt_twin_check_answer(m, "a submitted get", s->err, &r, v,
                                     kvt_history_slot(&m->h, s->space, s->key));
    }
    if (s->request.call == KV_REQUEST_PUT)
        kvt_history_put(&m->h, s->space, s->key, (uint32_t)s->request.value.len, 0);
    else
        kvt_history_delete(&m->h, s->space, s->key);
    return kvt_twin_expect(m, "a submitted write", s->err, KV_OK);
}

bool kvt_twin_submit(kvt_twin *m, uint64_t n)
{
    int64_t begin_ms = kvt_machine_now_ms(&m->m);
    bool stepped = m->plan.options.mode == KV_STEPPED, good = true;
    submitted *all;

    if ((CALL(m, kv_pollfd)(m->m.db) >= 0) != stepped)
        return kvt_twin_fail(m, "only a stepped store must have a descriptor to poll");
    if (!stepped) /* it would start a thread */
        return EXPECT(m, KV_ENOTSUP, kv_step, m->m.db, 0);
    all = calloc(n + 1, sizeof *all);
    KVI_ASSERT(all);
    for (uint64_t i = 0; good && i < n; i++) {
        if (i > 0 && kvt_twin_one_in(m, n))
            good = write_after_step(m, &all[i], &all[kvt_twin_draw(m, i)], m->h.writes + 1 + i);
        else
            good = submit_one(m, &all[i], m->h.writes + 1 + i, n > 16);
        if (good && i == 0 && all[i].ticket == 0)
            good = kvt_twin_fail(m, "an idle store refuses a request: %s", kv_error_detail());
        if (good && kvt_twin_one_in(m, 16))
            good = cancel_one(m, &all[kvt_twin_draw(m, i + 1)]);
        if (good && kvt_twin_one_in(m, 2 * n))
            good = EXPECT(m, KV_OK, kv_step, m->m.db, 0);
    }
    for (uint64_t i = 0; good && i < n; i++)
        good = await(m, &all[i]);
    if (!good)
        (void)kvt_twin_close(m, false); /* ends the requests, which refer to `all` */
    for (uint64_t i = 0; i < n; i++) {
        good = good && take(m, &all[i], begin_ms);
        free(all[i].copy);
    }
    free(all);
    m->work += n;
    return good;
}

static void step_once(void *twin)
{
    kvt_twin *m = twin;
    int64_t wait_ns = kv_next_deadline(m->m.db);
    int err;

    if (wait_ns > 0 && m->m.env.exec.waiting_count == 0) /* a watch has deadlines, too */
        kvi_sim_clock_advance(&m->m.env.clock, (uint64_t)wait_ns);
    err = kv_step(m->m.db, 0);
    KVI_ASSERT(err == KV_OK);
}

bool kvt_twin_draw_submitted(kvt_twin *m, kv *db, bool writes)
{
    kv_batch *empty = NULL;
    int err = KV_OK;

    if (m->plan.options.mode != KV_STEPPED || !kvt_twin_one_in(m, 3))
        return false;
    kvt_awaited_clear(&m->awaited);
    m->awaited = (kvt_awaited){.db = db, .step = step_once, .user = m, .limit = 1};
    if (writes && (err = kv_batch_new(db, &empty)) == KV_OK)
        err = kvt_await_batch(&m->awaited, empty, NULL);
    KVI_ASSERT(err == KV_OK);
    kv_batch_free(empty);
    return true;
}
