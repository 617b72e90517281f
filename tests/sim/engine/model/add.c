/*
 * The counters of a twin: additions, and the puts, deletes and touches that come between them. Any
 * of these may have a condition, a context and the flags for these, and may be submitted. After a
 * failure, the next write often has the context of that result, which must permit nothing.
 */
#include <stdio.h>
#include <string.h>

#include "sim/engine/model/impl.h"

#define WRITES_MAX 6u /* to one key in a row */
#define TTL_MAX_MS 3000u

/** The context that the last write has left in its result, if it has failed. */
typedef struct failure {
    bool happened;
    kvt_context context;
} failure;

/** One write, and what the array expects of it. */
typedef struct tally {
    kvt_twin *twin;
    unsigned space;
    size_t key, slot;
    kv_request request;
    kv_op op;
    kvt_context context; /* a copy, because an answer may replace the original */
    bool repeats;        /* the context is that of a failure */
    failure *last;
    char text[KVT_NUMBER_TEXT];
    bool found;
    kvt_version before; /* if found */
    int64_t number, expires_ms;
    int expected;
    unsigned ends; /* calls of its callback */
    bool good;
} tally;

static int64_t draw_number(kvt_twin *m)
{
    int64_t small = (int64_t)kvt_twin_draw(m, 20);

    switch (kvt_twin_draw(m, 12)) {
    case 0:
        return INT64_MAX - small;
    case 1:
        return INT64_MIN + small;
    case 2:
        return (int64_t)(kvt_twin_draw(m, INT64_MAX) >> kvt_twin_draw(m, 63));
    default:
        return small - 8;
    }
}

static void draw_request(kvt_twin *m, tally *t)
{
    const kvt_context *c = &m->contexts[kvt_twin_draw(m, KVT_CONTEXTS)];
    bool numeric = !t->found || t->before.numeric;

    t->request.call = kvt_twin_one_in(m, numeric ? 6 : 2)
                          ? (uint8_t)(KV_REQUEST_PUT + kvt_twin_draw(m, 2))
                          : KV_REQUEST_ADD;
    if (kvt_twin_one_in(m, 4))
        t->request.call = KV_REQUEST_TOUCH;
    t->request.key = m->h.keys[t->key];
    t->request.op = &t->op;
    t->number = draw_number(m);
    if (t->request.call == KV_REQUEST_ADD)
        t->request.delta = t->number;
    if (t->request.call == KV_REQUEST_PUT)
        t->request.value = kvt_number_text(t->number, t->text);
    if (t->request.call != KV_REQUEST_DELETE && kvt_twin_one_in(m, 2))
        t->op.ttl_ms = kvt_twin_one_in(m, 2) ? KV_TTL_NONE : 1 + kvt_twin_draw(m, TTL_MAX_MS);
    if (m->plan.options.durability != KV_MEMORY && kvt_twin_one_in(m, 8))
        t->op.durability = KV_DISK;
    t->op.condition = kvt_twin_one_in(m, 3) ? (uint8_t)kvt_twin_draw(m, 3) : KV_ALWAYS;
    t->op.flags = kvt_twin_one_in(m, 2) ? KV_RETURN_CURRENT : 0;
    for (size_t i = 0; i < KVT_CONTEXTS && kvt_twin_draw(m, 16) > 0; i++, c++) {
        c = c == m->contexts + KVT_CONTEXTS ? m->contexts : c;
        if (c->len > 0 && c->slot == t->slot) {
            t->context = *c;
            t->op.context = (kv_slice){t->context.bytes, c->len};
            break;
        }
    }
    t->repeats = t->last->happened && t->number % 3 != 0;
    if (t->repeats) {
        t->context = t->last->context;
        t->op.context = (kv_slice){t->context.bytes, t->context.len};
    }
    if (t->number % (t->context.len > 0 ? 2 : 16) == 0)
        t->op.flags |= KV_REQUIRE_CONTEXT;
}

/** Sets the code that the write must return, and the version that it must make. */
static void foresee(tally *t)
{
    uint64_t ttl_ms =
        t->op.ttl_ms == 0 && t->space == KVT_SPACE_TTL ? KVT_SPACE_TTL_MS : t->op.ttl_ms;
    int64_t old = 0, delta = t->request.delta;

    t->expires_ms = ttl_ms == 0 || ttl_ms == KV_TTL_NONE
                        ? 0
                        : kvt_machine_now_ms(&t->twin->m) + (int64_t)ttl_ms;
    t->expected = KV_OK;
    if ((t->op.condition == KV_IF_ABSENT && t->found) ||
        (t->op.condition == KV_IF_PRESENT && !t->found) ||
        (t->context.len > 0 && t->context.write != (t->found ? t->before.write : 0)))
        t->expected = KV_ECONFLICT;
    if (t->repeats || ((t->op.flags & KV_REQUIRE_CONTEXT) && t->context.len == 0))
        t->expected = KV_EINVAL;
    if (!t->expected && t->request.call == KV_REQUEST_TOUCH && !t->found)
        t->expected = KV_ENOTFOUND;
    if (t->expected || t->request.call != KV_REQUEST_ADD)
        return;
    if ((t->found && !kvt_version_number(&t->before, t->slot, &old)) ||
        (delta > 0 ? old > INT64_MAX - delta : old < INT64_MIN - delta)) {
        t->expected = KV_ERANGE;
        return;
    }
    t->number = old + delta;
    t->expires_ms = t->found ? t->before.expires_ms : t->expires_ms;
}

static void note_failure(tally *t, int err, const kv_result *r)
{
    kvt_context *c = &t->last->context;

    t->last->happened = err && !(err == KV_ECONFLICT && (t->op.flags & KV_RETURN_CURRENT));
    c->len = r->context.len;
    KVI_ASSERT(c->len <= sizeof c->bytes);
    if (c->len > 0)
        memcpy(c->bytes, r->context.data, c->len);
}

/** Compares the answer, and makes a successful write one of the array. */
static bool take(tally *t, int err, const kv_result *r)
{
    kvt_twin *m = t->twin;
    bool deletes = t->request.call == KV_REQUEST_DELETE;
    int64_t sum = !err && t->request.call == KV_REQUEST_ADD ? t->number : 0;

    note_failure(t, err, r);
    if (t->expected == KV_OK && kvt_twin_is_full(m, err))
        return true;
    if (!kvt_twin_expect(m, "a write to a counter", err, t->expected))
        return false;
    if (r->sum != sum)
        return kvt_twin_fail(m, "the sum is %lld, not %lld", (long long)r->sum, (long long)sum);
    if (err == KV_ECONFLICT && (t->op.flags & KV_RETURN_CURRENT)) {
        m->returned++;
        kvt_twin_keep_context(m, r, t->slot, t->found ? t->before.write : 0);
        return kvt_twin_check_answer(m, "KV_RETURN_CURRENT", r->count ? KV_OK : KV_ENOTFOUND, r,
                                     t->found ? &t->before : NULL, t->slot);
    }
    if (r->count > 0)
        return kvt_twin_fail(m, "the result of a write has a value without a reason");
    m->out_of_range += err == KV_ERANGE;
    if (err)
        return true;
    m->sums += t->request.call == KV_REQUEST_ADD;
    kvt_history_begin(&m->h, 1);
    if (deletes)
        kvt_history_delete(&m->h, t->space, t->key);
    else if (t->request.call == KV_REQUEST_TOUCH)
        kvt_history_set(&m->h, t->slot, kvt_version_touched(t->before, t->expires_ms));
    else
        kvt_history_put_number(&m->h, t->slot, t->number, t->expires_ms);
    kvt_twin_keep_context(m, r, t->slot, deletes ? 0 : m->h.writes);
    return true;
}

static bool call(kvt_twin *m, tally *t)
{
    const kv_request *q = &t->request;
    kv *db = m->spaces[t->space];
    kv_result *r = &m->result;
    int err;

    if (q->call == KV_REQUEST_ADD)
        err = CALL(m, kv_add)(db, q->key.data, q->key.len, q->delta, q->op, r);
    else if (q->call == KV_REQUEST_TOUCH)
        err = CALL(m, kv_touch)(db, q->key.data, q->key.len, q->op, r);
    else if (q->call == KV_REQUEST_PUT)
        err = kv_put(db, q->key.data, q->key.len, q->value.data, q->value.len, q->op, r);
    else
        err = kv_delete(db, q->key.data, q->key.len, q->op, r);
    return take(t, err, r);
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    tally *t = user;

    (void)ticket;
    t->good = take(t, err, result);
    t->ends++;
}

static bool submit(kvt_twin *m, tally *t)
{
    int at_once = t->expected == KV_EINVAL ? KV_EINVAL : KV_OK;
    bool good = EXPECT(m, at_once, kv_submit, m->spaces[t->space], &t->request, on_done, t, NULL);

    if (good && at_once != KV_OK)
        return true;
    good = good && kvt_twin_await(m, &t->ends);
    if (!good)
        (void)kvt_twin_close(m, false); /* ends the request, which refers to t */
    return good && t->good;
}

static bool write_counter(kvt_twin *m, unsigned space, size_t key, failure *last)
{
    const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);
    tally t = {.twin = m,
               .space = space,
               .key = key,
               .slot = kvt_history_slot(&m->h, space, key),
               .request = KV_REQUEST_INIT,
               .op = KV_OP_INIT,
               .last = last,
               .found = v != NULL};
    bool submits;

    if (v)
        t.before = *v;
    draw_request(m, &t);
    foresee(&t);
    /* The time at which a submitted request runs is not known. */
    submits = t.expires_ms == 0 && t.before.expires_ms == 0 && kvt_twin_one_in(m, 2);
    m->work += 1 + t.request.key.len / 512 + t.before.len / 512;
    return (submits ? submit(m, &t) : call(m, &t)) && kvt_twin_check_get(m, space, key);
}

bool kvt_twin_count(kvt_twin *m)
{
    unsigned space = kvt_twin_draw_space(m);
    size_t key = kvt_twin_draw_key(m);
    failure last = {.happened = false};
    bool good = true;

    if (kvt_twin_draw(m, 4) > 0)
        return true;
    for (uint64_t left = 1 + kvt_twin_draw(m, WRITES_MAX); good && left > 0; left--)
        good = write_counter(m, space, key, &last);
    return good;
}
