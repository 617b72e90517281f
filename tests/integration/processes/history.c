/*
 * See history.h.
 */
#include "integration/processes/history.h"

#include <criterion/criterion.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void history_blame(client_history *h, unsigned key, const char *format, ...)
{
    va_list args;

    if (h->violations++ > 0)
        return;
    h->why_key = key;
    va_start(args, format);
    (void)vsnprintf(h->why, sizeof h->why, format, args);
    va_end(args);
}

/* --- sets ------------------------------------------------------------------------------------- */

bool history_set_has(const history_set *set, uint32_t id)
{
    for (unsigned i = 0; i < set->count; i++)
        if (set->ids[i] == id)
            return true;
    return false;
}

void history_set_add(history_set *set, uint32_t id)
{
    if (history_set_has(set, id))
        return;
    cr_assert(set->count < HISTORY_SHOWN_MAX, "more than %u writes in a set", HISTORY_SHOWN_MAX);
    set->ids[set->count++] = id;
}

static bool set_same(const history_set *a, const history_set *b)
{
    for (unsigned i = 0; i < a->count; i++)
        if (!history_set_has(b, a->ids[i]))
            return false;
    return a->count == b->count;
}

/* --- recording -------------------------------------------------------------------------------- */

client_history *history_new(unsigned nodes, unsigned n, unsigned keys, uint64_t grace_ms)
{
    client_history *h = calloc(1, sizeof *h);

    cr_assert(h && nodes <= HISTORY_NODES_MAX && keys <= HISTORY_KEYS_MAX);
    h->nodes = nodes;
    h->n = n;
    h->keys = keys;
    h->grace_ms = grace_ms;
    return h;
}

void history_free(client_history *h)
{
    free(h->ops);
    free(h);
}

history_op *history_op_of(client_history *h, uint32_t id)
{
    cr_assert(id >= 1 && id <= h->count);
    return &h->ops[id - 1];
}

history_op *history_begin(client_history *h, uint8_t call, unsigned key, unsigned node,
                          uint64_t now_ms)
{
    history_op *op;

    if (h->count == h->cap) {
        h->cap = h->cap ? 2 * h->cap : 1024;
        h->ops = realloc(h->ops, h->cap * sizeof *h->ops);
        cr_assert(h->ops);
    }
    op = &h->ops[h->count++];
    memset(op, 0, sizeof *op);
    op->id = h->count;
    op->call = call;
    op->key = key;
    op->node = node;
    op->begin_ms = now_ms;
    op->err = HISTORY_UNENDED;
    if (h->last[key])
        h->ops[h->last[key] - 1].next = op->id;
    else
        h->first[key] = op->id;
    h->last[key] = op->id;
    return op;
}

void history_text(const history_op *put, char *out, size_t cap)
{
    (void)snprintf(out, cap, "write %u of key %u", put->id, put->key);
}

uint32_t history_id_of(const char *text, unsigned *key)
{
    unsigned id;
    int end = 0;

    if (sscanf(text, "write %u of key %u%n", &id, key, &end) != 2 || text[end] != '\0')
        return 0;
    return id;
}

static bool is_refused(const history_op *op)
{
    return op->call != KV_REQUEST_GET && op->err != KV_OK && op->err != KV_EUNCERTAIN &&
           op->err != HISTORY_UNKNOWN && op->err != HISTORY_UNENDED;
}

void history_show(client_history *h, history_set *set, unsigned key, const char *text, bool intact)
{
    unsigned of = 0;
    uint32_t id = history_id_of(text, &of);

    if (!intact || id == 0 || id > h->count || of != key || h->ops[id - 1].key != key ||
        h->ops[id - 1].call != KV_REQUEST_PUT)
        history_blame(h, key, "read: key %u has a value that nobody has put: \"%.40s\"", key, text);
    else
        history_set_add(set, id);
}

/** Iterates over the requests of a key, in the order in which they began. */
#define EACH_OF_KEY(op, h, key)                                                              \
    for (const history_op *op = (h)->first[key] ? &(h)->ops[(h)->first[key] - 1] : NULL; op; \
         op = op->next ? &(h)->ops[op->next - 1] : NULL)

/* --- checks ----------------------------------------------------------------------------------- */

static bool is_write(const history_op *op)
{
    return op->call != KV_REQUEST_GET;
}

static bool is_read(const history_op *op)
{
    return op->call == KV_REQUEST_GET &&
           (op->err == KV_OK || op->err == KV_ESIBLINGS || op->err == KV_ENOTFOUND);
}

static bool is_acknowledged(const history_op *op)
{
    return is_write(op) && op->err == KV_OK;
}

/** Returns whether later must have seen the write, which was acknowledged before later began. */
static bool is_after(const client_history *h, const history_op *later, const history_op *write)
{
    unsigned met = is_write(later) && later->call == KV_REQUEST_PUT ? later->primaries : later->r;

    return later->key == write->key && is_acknowledged(write) && write->end_ms < later->begin_ms &&
           write->primaries + met > h->n;
}

static bool is_blind_delete(const history_op *op)
{
    return op->call == KV_REQUEST_DELETE && !op->has_context;
}

/** Returns whether q has certainly replaced p. */
static bool replaces(const client_history *h, const history_op *q, const history_op *p)
{
    if (history_set_has(&q->seen, p->id))
        return true;
    return is_blind_delete(q) && q->primaries_only && is_after(h, q, p);
}

/** Returns whether q may have replaced p. For writes without a context, only the times tell. */
static bool may_replace(const client_history *h, const history_op *q, const history_op *p)
{
    if (q == p || q->key != p->key || !is_write(q) || is_refused(q))
        return false;
    if (h->classes[p->key] == HISTORY_CONTEXTS)
        return replaces(h, q, p) || history_set_has(&q->maybe, p->id);
    return q->err == HISTORY_UNKNOWN || q->err == HISTORY_UNENDED || q->err == KV_EUNCERTAIN ||
           q->end_ms >= p->begin_ms;
}

/** Returns whether p is accounted for: it is present, or it was replaced by a write that took
 *  effect and is itself accounted for. before_ms: only writes that began before it count, and then
 *  their own fate does not matter. */
static bool is_accounted(const client_history *h, const history_op *p, const history_set *there,
                         uint64_t before_ms, unsigned depth)
{
    if (history_set_has(there, p->id))
        return true;
    cr_assert(depth < 10000);
    EACH_OF_KEY(q, h, p->key)
    {
        if (q->begin_ms > before_ms || !may_replace(h, q, p))
            continue;
        if (before_ms != UINT64_MAX || h->classes[p->key] != HISTORY_CONTEXTS ||
            q->call == KV_REQUEST_DELETE || is_accounted(h, q, there, before_ms, depth + 1))
            return true;
    }
    return false;
}

static void judge_refused(client_history *h, const history_set *shown, const char *where)
{
    for (unsigned i = 0; i < shown->count; i++) {
        const history_op *op = history_op_of(h, shown->ids[i]);

        if (is_refused(op))
            history_blame(h, op->key, "refusal: write %u of key %u ended as %s, and %s shows it",
                          op->id, op->key, kv_strerror(op->err), where);
    }
}

static void judge_receipt(client_history *h, const history_op *op)
{
    if (op->err != KV_OK && op->err != KV_EUNCERTAIN)
        return;
    if (op->acks != op->primaries + op->fallbacks || (op->primaries_only && op->fallbacks > 0) ||
        op->acks > h->n)
        history_blame(h, op->key,
                      "refusal: write %u of key %u counts %u, %u primaries and %u others", op->id,
                      op->key, op->acks, op->primaries, op->fallbacks);
    if (op->err == KV_OK && op->call == KV_REQUEST_PUT && op->acks < op->w)
        history_blame(h, op->key, "acks: write %u of key %u is KV_OK with %u of %u", op->id,
                      op->key, op->acks, op->w);
}

static void judge_time(client_history *h, const history_op *op)
{
    if (op->err == HISTORY_UNENDED)
        history_blame(h, op->key, "live: request %u at node %u has never ended", op->id, op->node);
    else if (!op->disturbed && op->err != HISTORY_UNKNOWN &&
             op->end_ms - op->begin_ms > 2u * op->timeout_ms + h->grace_ms)
        history_blame(h, op->key, "live: request %u at node %u with %u ms took %llu ms", op->id,
                      op->node, op->timeout_ms, (unsigned long long)(op->end_ms - op->begin_ms));
}

/** Checks a get against a write that it must have seen. */
static void judge_pair(client_history *h, const history_op *get, const history_op *write)
{
    enum history_class class = h->classes[get->key];

    if ((class == HISTORY_KEPT || class == HISTORY_LAST) && get->shown.count == 0 &&
        write->fallbacks == 0)
        history_blame(h, get->key, "nothing: get %u of key %u finds nothing after write %u",
                      get->id, get->key, write->id);
    if (class == HISTORY_LAST || !get->primaries_only)
        return;
    for (unsigned i = 0; i < get->shown.count; i++) {
        const history_op *old = history_op_of(h, get->shown.ids[i]);

        if (replaces(h, write, old))
            history_blame(h, get->key,
                          "replaced: get %u of key %u shows write %u, which write %u has replaced",
                          get->id, get->key, old->id, write->id);
    }
    if (write->call == KV_REQUEST_PUT && !is_accounted(h, write, &get->shown, get->end_ms, 0))
        history_blame(h, get->key,
                      "seen: get %u of key %u does not show write %u, and nobody has replaced it",
                      get->id, get->key, write->id);
}

static void judge_get(client_history *h, const history_op *get)
{
    EACH_OF_KEY(write, h, get->key)
    if (is_after(h, get, write))
        judge_pair(h, get, write);
}

/** Checks that values which an acknowledged write has replaced are absent. */
static void judge_gone(client_history *h, const history_op *write, const history_set *there)
{
    for (unsigned i = 0; i < there->count; i++) {
        const history_op *old = history_op_of(h, there->ids[i]);

        if (old != write && old->key == write->key && replaces(h, write, old))
            history_blame(h, write->key,
                          "replaced: key %u has write %u in the end, which write %u has replaced",
                          old->key, old->id, write->id);
    }
}

static void judge_last(client_history *h, const history_op *write, const history_set *there)
{
    if (there->count != 1)
        history_blame(h, write->key,
                      "latest: key %u has %u values in the end, and write %u was acknowledged",
                      write->key, there->count, write->id);
    for (unsigned i = 0; i < there->count; i++) {
        const history_op *last = history_op_of(h, there->ids[i]);

        if (is_acknowledged(last) && last->end_ms < write->begin_ms &&
            last->primaries + write->primaries > h->n)
            history_blame(h, write->key,
                          "latest: key %u has write %u in the end, write %u is younger", last->key,
                          last->id, write->id);
    }
}

static void judge_acknowledged(client_history *h, const history_op *write)
{
    const history_set *there = &h->final[0][write->key];

    if (h->classes[write->key] == HISTORY_LAST) {
        judge_last(h, write, there);
        return;
    }
    judge_gone(h, write, there);
    if (write->call == KV_REQUEST_PUT && !is_accounted(h, write, there, UINT64_MAX, 0))
        history_blame(h, write->key,
                      "durable: write %u of key %u was acknowledged (%u primaries, %u others) "
                      "and is not there in the end; nobody has replaced it",
                      write->id, write->key, write->primaries, write->fallbacks);
}

static void judge_final(client_history *h)
{
    for (unsigned key = 0; key < h->keys; key++) {
        judge_refused(h, &h->final[0][key], "the final state");
        for (unsigned node = 1; node < h->nodes; node++)
            if (!set_same(&h->final[0][key], &h->final[node][key]))
                history_blame(
                    h, key,
                    "equal: nodes 0 and %u have %u and %u values of key %u in the end, or "
                    "others",
                    node, h->final[0][key].count, h->final[node][key].count, key);
    }
}

static void tell_set(const char *what, const history_set *set)
{
    if (set->count > 0)
        (void)fprintf(stderr, " %s", what);
    for (unsigned i = 0; i < set->count; i++)
        (void)fprintf(stderr, " %u", set->ids[i]);
}

void history_tell(const client_history *h, unsigned key)
{
    static const char *const calls[] = {"", "get", "put", "delete"};

    EACH_OF_KEY(op, h, key)
    {
        (void)fprintf(
            stderr,
            "[----] process_faults: %6u %-6s at %u, %llu to %llu ms, r %u w %u%s%s: %s, %u+%u",
            op->id, calls[op->call], op->node, (unsigned long long)op->begin_ms,
            (unsigned long long)op->end_ms, op->r, op->w, op->primaries_only ? ", primaries" : "",
            op->has_context ? ", context" : "", op->err > 0 ? "unanswered" : kv_strerror(op->err),
            op->primaries, op->fallbacks);
        tell_set("replaces", &op->seen);
        tell_set("perhaps", &op->maybe);
        tell_set("shows", &op->shown);
        (void)fputc('\n', stderr);
    }
    for (unsigned node = 0; node < h->nodes; node++) {
        (void)fprintf(stderr, "[----] process_faults: the end at %u:", node);
        tell_set("shows", &h->final[node][key]);
        (void)fputc('\n', stderr);
    }
}

unsigned history_judge(client_history *h)
{
    judge_final(h);
    for (uint32_t i = 0; i < h->count; i++) {
        const history_op *op = &h->ops[i];

        judge_time(h, op);
        judge_refused(h, &op->shown, "an answer");
        if (is_read(op))
            judge_get(h, op);
        else if (is_write(op))
            judge_receipt(h, op);
        if (is_acknowledged(op))
            judge_acknowledged(h, op);
    }
    return h->violations;
}
