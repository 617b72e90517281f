/*
 * The requests of a calm seed; see calm.h.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/cluster/swarm/calm.h"
#include "sim/cluster/swarm/submitted.h"
#include "system/base/check.h"

#define TAG       CALM_TAG
#define BATCH_MAX 8u

/* A request, with all that it refers to. */
typedef struct request {
    kv_request q;
    kv_op op;
    char key[16], value[CALM_VALUE_MAX + 16];
} request;

static bool chance(calm_run *c, unsigned percent)
{
    return calm_draw(c, 100) < percent;
}

/* Prepares the request that is recorded next. */
static void prepare(const calm_run *c, request *r, uint8_t call, unsigned key)
{
    int len = snprintf(r->key, sizeof r->key, "%s%02u", c->tagged ? TAG : "", key);

    r->q = (kv_request)KV_REQUEST_INIT;
    r->op = (kv_op)KV_OP_INIT;
    r->q.call = call;
    r->q.key = (kv_slice){r->key, (size_t)len};
    r->q.op = &r->op;
    if (call != KV_REQUEST_PUT)
        return;
    len = snprintf(r->value, sizeof r->value, "%u", calm_next(&c->judge));
    memset(r->value + len, '.', c->value_len);
    r->q.value = (kv_slice){r->value, (size_t)len + c->value_len};
}

static uint32_t record(calm_run *c, const request *r, unsigned machine, unsigned space,
                       unsigned key, uint32_t read)
{
    const calm_op op = {.key = space * CALM_KEYS_MAX + key,
                        .kind = c->kinds[space],
                        .machine = machine,
                        .read = read};

    return calm_begin(&c->judge, op, &r->q);
}

static uint8_t draw_write(calm_run *c)
{
    return chance(c, c->delete_percent) ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
}

/* --- workers ---------------------------------------------------------------------------------- */

static enum calm_use use_of(const calm_worker *w)
{
    return w->run->kinds[w->space] == CALM_STRONG ? w->run->uses[w->space] : CALM_ANY;
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    calm_worker *w = user;
    calm_run *c = w->run;
    uint8_t call = c->judge.ops[w->number].call;
    bool read = call == KV_REQUEST_GET && result &&
                (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS);

    (void)ticket;
    calm_end(&c->judge, w->number, err, result);
    if (call == KV_REQUEST_PUT && err == KV_OK && (!result || result->acks == 0))
        calm_fail(&c->judge, "acks: no replica has acknowledged put %u", w->number);
    if (err == KV_ECONFLICT && result && (result->acks > 0 || result->durability > 0))
        calm_fail(&c->judge, "acks: the refused write %u was acknowledged", w->number);
    c->running--;
    if (use_of(w) == CALM_LOCK)
        w->goes_on = call == KV_REQUEST_PUT && err == KV_OK;
    else
        w->goes_on =
            read && (use_of(w) == CALM_COUNTER || (use_of(w) == CALM_ANY && chance(c, 70)));
    if (w->goes_on) {
        KVI_ASSERT(result);
        free(w->context);
        w->context_len = result->context.len;
        w->context = malloc(w->context_len);
        KVI_ASSERT(w->context);
        memcpy(w->context, result->context.data, w->context_len);
    }
    if (c->left > 0 && !c->judge.why[0]) {
        c->left--;
        calm_ask(w);
    }
}

uint8_t calm_draw_call(calm_worker *w)
{
    calm_run *c = w->run;

    if (w->goes_on)
        return use_of(w) == CALM_LOCK ? KV_REQUEST_DELETE : draw_write(c);
    if (use_of(w) == CALM_COUNTER || chance(c, c->get_percent))
        return KV_REQUEST_GET;
    return use_of(w) == CALM_LOCK ? KV_REQUEST_PUT : draw_write(c);
}

void calm_ask(calm_worker *w)
{
    if (!w->goes_on) {
        w->space = calm_draw(w->run, w->run->spaces);
        w->key = calm_draw(w->run, w->run->keys);
    }
    calm_send(w, calm_draw_call(w));
}

void calm_send(calm_worker *w, uint8_t call)
{
    calm_run *c = w->run;
    bool strong = c->kinds[w->space] == CALM_STRONG;
    request r;
    int err;

    prepare(c, &r, call, w->key);
    if (w->goes_on)
        r.op.context = (kv_slice){w->context, w->context_len};
    else if (r.q.call != KV_REQUEST_GET && use_of(w) == CALM_LOCK)
        r.op.condition = KV_IF_ABSENT;
    else if (r.q.call != KV_REQUEST_GET && strong && use_of(w) == CALM_ANY)
        r.op.condition = (uint8_t)calm_draw(c, 3);
    else if (r.q.call == KV_REQUEST_PUT && chance(c, 50))
        r.op.flags = KV_OVERWRITE;
    w->number = record(c, &r, w->machine, w->space, w->key, w->goes_on ? w->number : 0);
    err = kv_submit(c->db[w->machine][w->space], &r.q, answered, w, NULL);
    if (err)
        calm_end(&c->judge, w->number, err, NULL);
    else
        c->running++;
}

/* --- blocking calls --------------------------------------------------------------------------- */

void calm_batch(calm_run *c, unsigned machine, unsigned space)
{
    unsigned first = calm_draw(c, c->keys), count = 0;
    unsigned most = c->tagged ? 1 + calm_draw(c, BATCH_MAX) : 1;
    uint32_t number = calm_next(&c->judge);
    kvt_awaited a = swarm_awaited(c->sim, c->db[machine][space], number);
    kv_batch *batch = NULL;
    request r;
    int err;

    if (c->kinds[space] == CALM_STRONG)
        return;
    err = kv_batch_new(c->db[machine][space], &batch);
    KVI_ASSERT(err == KV_OK);
    for (; !err && count < most && first + count < c->keys; count++) {
        prepare(c, &r, draw_write(c), first + count);
        r.op.flags = KV_OVERWRITE;
        (void)record(c, &r, machine, space, first + count, 0);
        if (r.q.call == KV_REQUEST_PUT)
            err = kv_batch_put(batch, r.key, r.q.key.len, r.value, r.q.value.len, NULL);
        else
            err = kv_batch_delete(batch, r.key, r.q.key.len);
    }
    if (!err)
        err = swarm_commit_batch(&a, batch, &r.op);
    for (unsigned i = 0; i < count; i++)
        calm_end(&c->judge, number + i, err, NULL);
    kv_batch_free(batch);
}

/* Copies of the values of the key that a scan has reached. */
typedef struct scanned {
    kv_value *values;
    uint32_t count;
} scanned;

static void keep_value(scanned *s, kv_value value)
{
    void *copy = malloc(value.len + 1);

    s->values = realloc(s->values, (s->count + 1) * sizeof *s->values);
    KVI_ASSERT(copy && s->values);
    value.data = memcpy(copy, value.data, value.len);
    s->values[s->count++] = value;
}

static void drop_values(scanned *s)
{
    for (uint32_t i = 0; i < s->count; i++)
        free((void *)(uintptr_t)s->values[i].data);
    free(s->values);
    *s = (scanned){NULL, 0};
}

/* Records the entries of a key as the answer to its get. first: the number of the get of key 0. */
static void take_entry(calm_run *c, uint32_t first, const kv_entry *e, scanned *s)
{
    const char *digits = (const char *)e->key.data + e->key.len - 2;
    unsigned key = (unsigned)(digits[0] - '0') * 10 + (unsigned)(digits[1] - '0');
    kv_result result = KV_RESULT_INIT;

    if (key >= c->keys || c->judge.ops[first + key].end) {
        calm_fail(&c->judge, "a scan returns the key %u twice, or has made it up", key);
        return;
    }
    keep_value(s, e->value);
    if (e->flags & KV_ENTRY_MORE_SIBLINGS)
        return;
    result.values = s->values;
    result.count = s->count;
    calm_end(&c->judge, first + key, s->count > 1 ? KV_ESIBLINGS : KV_OK, &result);
    drop_values(s);
}

void calm_scan(calm_run *c, unsigned machine, unsigned space)
{
    uint32_t first = calm_next(&c->judge);
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kvt_awaited a = swarm_awaited(c->sim, c->db[machine][space], first);
    scanned values = {NULL, 0};
    kv_iter *it = NULL;
    request r;
    int err;

    for (unsigned key = 0; key < c->keys; key++) {
        prepare(c, &r, KV_REQUEST_GET, key);
        (void)record(c, &r, machine, space, key, 0);
    }
    if (c->tagged && chance(c, 50))
        range.prefix = (kv_slice){TAG, strlen(TAG)};
    err = kv_iter_open(c->db[machine][space], &range, &it);
    while (!err && (err = swarm_next_entry(&a, it, &e)) == KV_OK)
        take_entry(c, first, &e, &values);
    drop_values(&values);
    if (err != KV_ENOTFOUND && !(c->judge.far && err == KV_EBUSY) && /* like a get */
        !(c->judge.past_limit && err == KV_EUNAVAILABLE))
        calm_fail(&c->judge, "without a fault, a scan is %s: %s", kv_strerror(err),
                  kv_error_detail());
    for (unsigned key = 0; key < c->keys; key++)
        if (!c->judge.ops[first + key].end)
            calm_end(&c->judge, first + key, err, NULL);
    kv_iter_close(it);
}
