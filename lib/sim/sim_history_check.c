/*
 * kv_history_check(): judges each key by itself, because linearizability is local (Herlihy, Wing
 * 1990): a history is linearizable if the history of each key is linearizable.
 */
#include <stdlib.h>

#include "sim/sim_history.h"
#include "system/base/error.h"
#include "system/base/number.h"
#include "system/base/struct_size.h"

/** Limit of the steps of all searches together. The search for one key may use half of the
 *  remaining steps, so that a key that is too difficult leaves steps for the other keys. */
#define STEPS_MAX UINT64_C(400000000)

typedef struct judge {
    kv_history *h;
    kvi_order order;
    kvi_order_op *ops, *plain; /* the current key's operations, with and without conditions */
    uint32_t count, plain_count;
    uint64_t steps; /* steps that the searches may still take */
    const kvi_history_key *undecided;
    kv_history_report report;
} judge;

/* --- from records to operations that can be ordered ------------------------------------------- */

enum outcome { NOTHING, DONE, REFUSED, UNKNOWN };

static enum outcome outcome_of_get(const kvi_history_op *op)
{
    bool answered = op->err == KV_OK || op->err == KV_ENOTFOUND || op->err == KV_ESIBLINGS;

    return op->end != KVI_ORDER_NO_END && answered ? DONE : NOTHING;
}

static enum outcome outcome_of_write(const kvi_history_op *op)
{
    if (op->end == KVI_ORDER_NO_END)
        return UNKNOWN;
    switch (op->err) {
    case KV_OK:
        return DONE;
    case KV_ECONFLICT:
        return op->condition || op->given ? REFUSED : NOTHING;
    case KV_ERANGE:
        return op->call == KV_REQUEST_ADD ? REFUSED : NOTHING;
    case KV_EINVAL:
    case KV_ETOOBIG:
    case KV_ENOMEM:
    case KV_ENOSPC:
    case KV_EBUSY:
    case KV_EFORK:
    case KV_ENOTSUP:
    case KV_ESIBLINGS:
    case KV_EUNAVAILABLE:
    case KV_ECANCELED:
    case KV_EDEADLK:
    case KV_EREADONLY:
        return NOTHING;
    default:
        return UNKNOWN;
    }
}

static uint32_t id_of(const kvi_history_text *text)
{
    return text ? text->id : 0;
}

static uint32_t value_of(const judge *j, const kvi_history_op *op)
{
    if (op->unseen)
        return KVI_ORDER_PRESENT;
    if (op->siblings) /* siblings are not linearizable, so use a value that no write has written */
        return j->h->text_count + 1;
    /* An addition whose result is unknown also gets a special value, which no get returns. */
    if (op->call == KV_REQUEST_ADD && !op->value && !op->current)
        return j->h->text_count + 2;
    return id_of(op->current ? op->found : op->value);
}

/** Sets the fields of out that describe a counter: its number, and what an addition adds. */
static void set_numbers(const kvi_history_op *op, kvi_order_op *out)
{
    const kvi_history_text *text = op->current ? op->found : op->value;

    out->numeric = text && text->kept == text->len &&
                   kvi_number_parse(kvi_slice_of(text->head, text->len), &out->number);
    out->adds = op->call == KV_REQUEST_ADD && op->err != KV_ECONFLICT;
    out->delta = op->delta;
    out->base = id_of(op->base);
}

/** Adds operation `number` to the current key's operations, unless the operation neither changed
 *  the key nor returned a result. */
static void add(judge *j, uint32_t number)
{
    const kvi_history_op *op = &j->h->ops[number - 1];
    bool get = op->call == KV_REQUEST_GET;
    enum outcome outcome = get ? outcome_of_get(op) : outcome_of_write(op);
    kvi_order_op *out = &j->ops[j->count];

    if (outcome == NOTHING)
        return;
    *out = (kvi_order_op){.begin = op->begin,
                          .end = op->end,
                          .value = value_of(j, op),
                          .given = id_of(op->given),
                          .answer = id_of(op->answer),
                          .source = number,
                          .kind = get || op->current   ? KVI_ORDER_GET
                                  : outcome == REFUSED ? KVI_ORDER_REFUSED
                                                       : KVI_ORDER_WRITE,
                          .condition = op->condition};
    set_numbers(op, out);
    if (outcome == UNKNOWN) {
        out->given_up = j->h->strong && op->end != KVI_ORDER_NO_END ? op->end : 0;
        out->end = KVI_ORDER_NO_END;
        out->optional = true;
    }
    j->count++;
}

static int compare_begins(const void *left, const void *right)
{
    const kvi_order_op *a = left, *b = right;

    if (a->begin != b->begin)
        return a->begin < b->begin ? -1 : 1;
    return (a->source > b->source) - (a->source < b->source);
}

/** Checks that each causal context that a write was given comes from the answer to an earlier
 *  operation. */
static int check_contexts(const kv_history *h, const kvi_history_key *key)
{
    const kvi_history_op *op;

    for (uint32_t n = key->first; n; n = op->next) {
        op = &h->ops[n - 1];
        if (op->given)
            op->given->answered = KVI_ORDER_NO_END;
    }
    for (uint32_t n = key->first; n; n = op->next) {
        op = &h->ops[n - 1];
        if (op->answer)
            op->answer->answered = kvi_min_u64(op->answer->answered, op->end);
    }
    for (uint32_t n = key->first; n; n = op->next) {
        op = &h->ops[n - 1];
        if (op->given && op->given->answered > op->begin)
            return kvi_error_set(KV_EINVAL,
                                 "operation %u was given a context that no earlier answer for its "
                                 "key has: record all operations, with their results",
                                 n);
    }
    return KV_OK;
}

/* --- judging ---------------------------------------------------------------------------------- */

/** Sets the thread's error message to `text`, joined into one line. */
static int fail(const char *text)
{
    char line[KVI_ERROR_DETAIL_MAX];
    size_t len = 0;

    for (; *text && len < sizeof line - 2; text++) {
        if (*text == '\n' && text[-1] != ':')
            line[len++] = ';';
        line[len++] = (char)(*text == '\n' ? ' ' : *text);
    }
    line[len] = '\0';
    return kvi_error_set(KV_ECONFLICT, "%s", line);
}

static int report_violation(judge *j, const kvi_history_key *key, kvi_order_op *ops, uint32_t count)
{
    int err = kvi_order_shrink(&j->order, ops, &count);

    if (!err)
        err = kvi_history_describe(j->h, key, ops, count);
    if (err)
        return kvi_error_set(KV_ENOMEM, "no memory to describe a violation");
    j->report.key = kvi_slice_of(key->bytes, key->len);
    j->report.text = (const char *)j->h->message.data;
    return fail(j->report.text);
}

/** Searches for a valid order of the operations, using at most half of the remaining step
 *  budget. */
static int search(judge *j, const kvi_order_op *ops, uint32_t count)
{
    int err = kvi_order_search(&j->order, ops, count, j->steps / 2);

    j->steps -= kvi_min_u64(j->steps, j->order.steps);
    return err;
}

/** Copies the key's operations to j->plain, with their conditions and contexts removed. Returns
 *  whether there was any condition or context to remove. Returns false if there are additions,
 *  which always depend on the old value. */
static bool make_plain(judge *j)
{
    bool any = false;

    j->plain_count = 0;
    for (uint32_t i = 0; i < j->count; i++) {
        kvi_order_op op = j->ops[i];

        if (op.adds)
            return false;
        any |= op.kind == KVI_ORDER_REFUSED || op.value == KVI_ORDER_PRESENT || op.condition ||
               op.given;
        op.condition = KV_ALWAYS;
        op.given = 0;
        if (op.kind != KVI_ORDER_REFUSED && op.value != KVI_ORDER_PRESENT)
            j->plain[j->plain_count++] = op;
    }
    return any;
}

static int judge_key(judge *j, const kvi_history_key *key)
{
    int err = check_contexts(j->h, key);

    if (err)
        return err;
    j->count = 0;
    for (uint32_t n = key->first; n; n = j->h->ops[n - 1].next)
        add(j, n);
    qsort(j->ops, j->count, sizeof *j->ops, compare_begins);
    /* First search for a linearization that ignores the writes' conditions, because that finds most
     * violations fast. */
    if (make_plain(j) && search(j, j->plain, j->plain_count) == KV_ECONFLICT)
        return report_violation(j, key, j->plain, j->plain_count);
    err = search(j, j->ops, j->count);
    if (err == KV_ECONFLICT)
        return report_violation(j, key, j->ops, j->count);
    if (err == KV_ENOMEM)
        return kvi_error_set(KV_ENOMEM, "no memory to judge %u operations", j->count);
    if (err == KV_EUNCERTAIN) {
        j->undecided = key;
        j->report.undecided++;
    }
    return KV_OK;
}

static int judge_all(judge *j)
{
    KVI_MAP_EACH(i, &j->h->keys)
        for (const kvi_history_key *k = kvi_map_at(&j->h->keys, i)->value; k; k = k->next) {
            int err = judge_key(j, k);

            if (err)
                return err;
        }
    if (!j->undecided)
        return KV_OK;
    return kvi_error_set(KV_EUNCERTAIN,
                         "%llu keys were not decided; one has %u operations: too many of them are "
                         "concurrent writes",
                         (unsigned long long)j->report.undecided, j->undecided->count);
}

/** Fills in the counts of the report. Returns the largest number of operations on a key. */
static uint32_t count_keys(judge *j)
{
    uint32_t most = 1;

    j->report = (kv_history_report)KV_HISTORY_REPORT_INIT;
    j->report.text = "";
    j->report.operations = j->h->count;
    KVI_MAP_EACH(i, &j->h->keys)
        for (const kvi_history_key *k = kvi_map_at(&j->h->keys, i)->value; k; k = k->next) {
            /* Skip a key without operations, left by a refused call. */
            j->report.keys += k->count > 0;
            most = k->count > most ? k->count : most;
        }
    return most;
}

int kv_history_check(kv_history *h, kv_history_report *report)
{
    judge j = {.h = h, .steps = STEPS_MAX};
    kv_history_report own, *out = KVI_CURRENT_STRUCT(report, &own);
    uint32_t most;
    int err;

    if (!h)
        return kvi_error_set(KV_EINVAL, "history is NULL");
    if (out && out->size != sizeof *out)
        return kvi_struct_reject("kv_history_report", out->size, sizeof *out);
    if (kvi_os_forked(&h->fork))
        return kvi_error_set(KV_EFORK, "the history belongs to the parent process");
    most = count_keys(&j);
    j.ops = kvi_mem_zalloc(&h->mem, most, sizeof *j.ops);
    j.plain = kvi_mem_zalloc(&h->mem, most, sizeof *j.plain);
    err = kvi_order_init(&j.order, &h->mem, most, h->text_count + 3, h->text_count + 2);
    if (err || !j.ops || !j.plain)
        err = kvi_error_set(KV_ENOMEM, "no memory to judge %u operations", h->count);
    else
        err = judge_all(&j);
    kvi_order_deinit(&j.order);
    kvi_mem_free(&h->mem, j.ops);
    kvi_mem_free(&h->mem, j.plain);
    if (out && (!err || err == KV_ECONFLICT || err == KV_EUNCERTAIN)) {
        *out = j.report;
        kvi_struct_copy_out(report, out);
    }
    return err;
}
