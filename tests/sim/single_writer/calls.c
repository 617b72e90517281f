/*
 * Makes the calls of a program, keeps their answers, and compares these with the map's.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define STEPS_MAX 1000000u

void kvt_program_fail(kvt_program *p, const kvt_call *c, const char *format, ...)
{
    static const char *const KINDS[] = {"standalone", "siblings", "last write wins",
                                        "strong", [KVT_SERIALIZABLE] = "serializable"};
    const kvt_stage *s = p->stage;
    char what[512];
    va_list args;

    if (p->failed)
        return;
    p->failed = true;
    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args);
    va_end(args);
    for (uint64_t n = p->made - kvi_min_u64(p->made, KVT_TRACED) + 1; n <= p->made; n++)
        (void)fprintf(stderr, "    %s\n", p->trace[n % KVT_TRACED]);
    (void)fprintf(stderr, "SEED=%llu (%s%s, %s): call %s: %s\n", (unsigned long long)p->seed,
                  KINDS[s->kind], s->client ? ", client" : "", s->mode, c->text, what);
}

/* --- answers ------------------------------------------------------------------------------ */

static kv_slice copy_of(const void *bytes, size_t len)
{
    void *copy = malloc(len + 1);

    KVI_ASSERT(copy);
    return kvi_slice_of(len > 0 ? memcpy(copy, bytes, len) : copy, len);
}

static void free_copy(const void *copy)
{
    free((void *)(uintptr_t)copy);
}

static void keep_code(kvt_answer *a, int err, uint32_t count)
{
    *a = (kvt_answer){.err = err, .count = count, .entries = calloc(count + 1, sizeof(kv_entry))};
    KVI_ASSERT(a->entries);
    if (err != KV_OK && err != KV_ENOTFOUND)
        (void)snprintf(a->detail, sizeof a->detail, "%s", kv_error_detail());
}

static void keep_entry(kvt_answer *a, uint32_t i, kv_entry e)
{
    e.key = copy_of(e.key.data, e.key.len);
    e.value.data = copy_of(e.value.data, e.value.len).data;
    a->entries[i] = e;
}

static void keep_result(kvt_answer *a, int err, const kv_result *r)
{
    keep_code(a, err, r ? r->count : 0);
    if (!r)
        return;
    a->flags = r->flags;
    a->sum = r->sum;
    a->context = copy_of(r->context.data, r->context.len);
    for (uint32_t i = 0; i < r->count; i++) {
        kv_entry e = {.size = sizeof e, .value = r->values[i]};

        (void)kv_result_entry(r, i, &e); /* only a page has keys */
        keep_entry(a, i, e);
    }
}

static void free_answer(kvt_answer *a)
{
    for (uint32_t i = 0; i < a->count; i++) {
        free_copy(a->entries[i].key.data);
        free_copy(a->entries[i].value.data);
    }
    free(a->entries);
    free_copy(a->context.data);
}

/* --- judging ------------------------------------------------------------------------------ */

bool kvt_program_is_value(const kv_value *value, const kvt_version *v, size_t slot)
{
    int64_t late_ms = value->expires_ms - v->expires_ms;

    return kvt_value_is(kvi_slice_of(value->data, value->len), v, slot) &&
           late_ms > -KVT_DAY_MS / 2 && late_ms < KVT_DAY_MS / 2;
}

void kvt_call_expect_value(kvt_call *c, size_t slot, const kvt_version *v)
{
    c->slot = slot;
    c->shows = v != NULL;
    if (v)
        c->version = *v;
}

static void keep_context(kvt_program *p, kvt_call *c)
{
    kvt_known *known = &p->known[c->slot];
    kv_slice old = known->context;

    if (c->answer.context.len == 0)
        kvt_program_fail(p, c, "it has returned no context");
    *known = (kvt_known){c->answer.context, c->state};
    c->answer.context = old;
}

static void compare(kvt_program *p, kvt_call *c)
{
    const kvt_answer *a = &c->answer;
    const kv_entry *e = a->entries;

    if (c->cursor && c->expected == KV_OK && (a->err == KV_OK || a->err == KV_ENOTFOUND))
        kvt_cursor_judge(p, c);
    else if (c->may_be_refused)
        KVI_ASSERT(a->count == 0);
    else if (a->err != c->expected)
        kvt_program_fail(p, c, "it has returned \"%s\" (%s), not \"%s\"", kv_strerror(a->err),
                         a->detail, kv_strerror(c->expected));
    else if (a->count != (c->shows ? 1 : 0))
        kvt_program_fail(p, c, "it has returned %u values", (unsigned)a->count);
    else if (c->shows && c->shows_key && !kvi_slice_eq(e->key, kvt_key_of(p, c->slot)))
        kvt_program_fail(p, c, "it has returned another key than that of slot %zu", c->slot);
    else if (c->shows && !kvt_program_is_value(&e->value, &c->version, c->slot))
        kvt_program_fail(p, c, "it has returned another value or expiry than the map has");
    else if (a->err == KV_OK && a->sum != c->sum)
        kvt_program_fail(p, c, "its sum is %lld, not %lld", (long long)a->sum, (long long)c->sum);
    else if (c->has_context)
        keep_context(p, c);
}

static void await_earlier(kvt_program *p, const kvt_call *c);

/* Under faults, an answer depends on the outcomes of the earlier writes. */
static void judge(kvt_program *p, kvt_call *c)
{
    if (p->stage->disturb)
        await_earlier(p, c);
    if (!p->stage->disturb || !kvt_failures_judge(p, c))
        compare(p, c);
    free_answer(&c->answer);
    c->number = 0;
}

/* --- blocking calls ----------------------------------------------------------------------- */

kvt_call *kvt_call_begin(kvt_program *p, int expected, const char *format, ...)
{
    kvt_call *c = p->calls;
    va_list args;
    int len;

    while (c->number != 0)
        c++;
    KVI_ASSERT(c < p->calls + KVT_COUNT(p->calls));
    *c = (kvt_call){.number = ++p->made, .expected = expected, .state = p->h.writes, .program = p};
    c->in_txn = p->in_txn;
    len = snprintf(c->text, sizeof c->text, "%llu ", (unsigned long long)c->number);
    va_start(args, format);
    (void)vsnprintf(c->text + len, sizeof c->text - (size_t)len, format, args);
    va_end(args);
    memcpy(p->trace[c->number % KVT_TRACED], c->text, sizeof c->text);
    if (p->logs)
        (void)fprintf(stderr, "    %s\n", c->text);
    return c;
}

bool kvt_call_end(kvt_program *p, kvt_call *c, int err, const kv_result *r)
{
    kvt_results_note_blocking(p, c);
    keep_result(&c->answer, err, r);
    judge(p, c);
    return err == KV_OK;
}

bool kvt_program_end_last(kvt_program *p, int err)
{
    kvt_call *c = p->calls;

    while (c->number != p->made)
        c++;
    return kvt_call_end(p, c, err, NULL);
}

void kvt_call_end_move(kvt_program *p, kvt_call *c, int err, const kv_entry *e)
{
    kvt_results_note_blocking(p, c);
    keep_code(&c->answer, err, err == KV_OK);
    if (err == KV_OK)
        keep_entry(&c->answer, 0, *e);
    judge(p, c);
}

/* --- submitted requests ------------------------------------------------------------------- */

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kvt_call *c = user;

    KVI_ASSERT(ticket != 0 && !c->ended);
    keep_result(&c->answer, err, result);
    kvt_results_note_delivered(c->program, c);
    c->ended = true;
    kvi_os_event_set(&c->event, KV_OK);
}

static void await(kvt_program *p, kvt_call *c)
{
    for (unsigned steps = 0; p->stage->step && !c->ended; steps++) {
        if (steps == STEPS_MAX)
            kvt_program_fail(p, c, "it does not end");
        KVI_ASSERT(steps < STEPS_MAX);
        p->stage->step(p->stage->user);
    }
    (void)kvi_os_event_wait(&c->event, NULL);
    kvi_os_event_deinit(&c->event);
    judge(p, c);
}

/** Returns the oldest request besides `except` that uses the object, if that is not NULL. Counts
 *  all such requests. */
static kvt_call *find_oldest(kvt_program *p, const void *object, const kvt_call *except,
                             unsigned *count)
{
    kvt_call *oldest = NULL;

    *count = 0;
    for (kvt_call *c = p->calls; c < p->calls + KVT_COUNT(p->calls); c++) {
        if (c->number == 0 || c == except || (object && c->object != object))
            continue;
        ++*count;
        if (!oldest || c->number < oldest->number)
            oldest = c;
    }
    return oldest;
}

static void await_earlier(kvt_program *p, const kvt_call *c)
{
    unsigned count;
    kvt_call *oldest;

    while ((oldest = find_oldest(p, NULL, c, &count)) != NULL && oldest->number < c->number)
        await(p, oldest);
}

void kvt_program_await(kvt_program *p, const void *object)
{
    unsigned count;
    kvt_call *c;

    while ((c = find_oldest(p, object, NULL, &count)) != NULL)
        await(p, c);
}

void kvt_call_submit(kvt_program *p, kvt_call *c, kv *db, const kv_request *q)
{
    kvt_call *oldest;
    unsigned count;
    int err;

    kvi_os_event_init(&c->event);
    while ((err = kv_submit(db, q, on_done, c, NULL)) == KV_EBUSY &&
           (oldest = find_oldest(p, NULL, c, &count)) != NULL)
        await(p, oldest); /* backpressure */
    if (err)
        (void)kvt_call_end(p, c, err, NULL);
    while ((oldest = find_oldest(p, NULL, NULL, &count)) != NULL && count > p->pending_max)
        await(p, oldest);
}
