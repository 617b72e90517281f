/*
 * Judges the answers of a calm seed; see the header.
 */
#include "sim/cluster/swarm/calm_judge.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/sim_history.h"
#include "system/base/check.h"

void calm_judge_init(calm_judge *j)
{
    int err;

    *j = (calm_judge){0};
    err = kv_history_new(&j->history);
    KVI_ASSERT(err == KV_OK);
    kvi_history_set_strong(j->history);
}

void calm_judge_deinit(calm_judge *j)
{
    for (uint32_t i = 1; i <= j->count; i++)
        free(j->ops[i].values);
    free(j->ops);
    kv_history_free(j->history);
}

void calm_fail(calm_judge *j, const char *format, ...)
{
    va_list args;

    if (j->why[0])
        return;
    va_start(args, format);
    (void)vsnprintf(j->why, sizeof j->why, format, args);
    va_end(args);
    if (getenv("LOG"))
        fprintf(stderr, "violation: %s\n", j->why);
}

/* --- records ---------------------------------------------------------------------------------- */

uint32_t calm_begin(calm_judge *j, calm_op op, const kv_request *q)
{
    if (j->count + 1 >= j->cap) {
        j->cap = j->cap ? 2 * j->cap : 1024;
        j->ops = realloc(j->ops, j->cap * sizeof *j->ops);
        KVI_ASSERT(j->ops);
    }
    op.call = q->call;
    op.conditional = q->op && (q->op->condition || q->op->context.len > 0);
    op.overwrites = q->op && q->op->flags & KV_OVERWRITE;
    op.begin = ++j->now;
    if (op.kind == CALM_STRONG) {
        kv_request named = *q;
        int err;

        named.key = (kv_slice){&op.key, sizeof op.key};
        err = kv_history_begin(j->history, &named, 0, &op.recorded);
        KVI_ASSERT(err == KV_OK);
    }
    j->ops[++j->count] = op;
    return j->count;
}

static bool is_refusal(const calm_op *op, int err)
{
    return err == KV_EBUSY || (err == KV_EUNAVAILABLE && op->kind == CALM_STRONG);
}

static bool is_earned(const calm_op *op, int err, const kv_result *result)
{
    bool get = op->call == KV_REQUEST_GET;

    if (err == KV_ECONFLICT)
        return op->kind == CALM_STRONG && op->conditional;
    if (err != KV_ESIBLINGS)
        return err == KV_OK || (get && err == KV_ENOTFOUND);
    if (op->kind != CALM_SIBLINGS || op->call == KV_REQUEST_DELETE || op->overwrites || !result)
        return false;
    /* A tombstone can be a sibling, too, but the result does not count it. */
    return op->conditional || result->count > 1;
}

/* Returns the number of the put that has written the value; 0: the value has none. */
static uint32_t number_in(const kv_value *value)
{
    const char *text = value->data;
    uint32_t number = 0;

    for (size_t i = 0; i < value->len && text[i] >= '0' && text[i] <= '9'; i++)
        number = number * 10 + (uint32_t)(text[i] - '0');
    return number;
}

static bool may_use_fallbacks(const calm_judge *j, const calm_op *op)
{
    return op->machine != j->absent && op->begin <= j->back_at;
}

void calm_end(calm_judge *j, uint32_t number, int err, const kv_result *result)
{
    static const char *const CALLS[] = {"", "get", "put", "delete"};
    static const char *const KINDS[] = {"siblings", "last-write-wins", "strong"};
    calm_op *op = &j->ops[number];

    op->end = ++j->now;
    op->err = err;
    if (j->restarts && err == KV_ESIBLINGS)
        calm_fail(j, "false sibling: request %u (%s) of key %u at machine %u", number,
                  CALLS[op->call], op->key, op->machine);
    if (j->restarts && result && result->fallbacks > 0 && !may_use_fallbacks(j, op))
        calm_fail(j, "fallback: request %u (%s) of key %u at machine %u counts a fallback replica",
                  number, CALLS[op->call], op->key, op->machine);
    if (!is_earned(op, err, result) && !(j->far && is_refusal(op, err)) &&
        !(j->past_limit && err == KV_EUNCERTAIN && op->call != KV_REQUEST_GET))
        calm_fail(j, "without a fault, request %u (%s, %s) at machine %u is %s: %s", number,
                  CALLS[op->call], KINDS[op->kind], op->machine, kv_strerror(err),
                  kv_error_detail());
    if (op->kind == CALM_STRONG) {
        int recorded = kv_history_end(j->history, op->recorded, err, result, 0);

        KVI_ASSERT(recorded == KV_OK);
    } else if (op->call == KV_REQUEST_GET && (err == KV_OK || err == KV_ESIBLINGS)) {
        op->count = result->count;
        op->values = calloc(op->count, sizeof *op->values);
        KVI_ASSERT(op->values);
        for (uint32_t i = 0; i < op->count; i++)
            op->values[i] = number_in(&result->values[i]);
    }
}

void calm_forget(calm_judge *j, uint32_t number)
{
    j->ops[number].end = ++j->now;
    j->ops[number].err = KV_EBUSY;
}

/* --- available keyspaces ---------------------------------------------------------------------- */

static bool has_written(const calm_op *op, uint32_t key)
{
    return op->key == key && op->call != KV_REQUEST_GET && op->err == KV_OK;
}

static void lower(uint64_t *at, uint64_t to)
{
    *at = *at == 0 || to < *at ? to : *at;
}

/* Notes which puts a successful write replaces. */
static void note_replaced(calm_judge *j, const calm_op *write)
{
    const calm_op *read = write->read ? &j->ops[write->read] : NULL;

    for (uint32_t i = 0; read && i < read->count; i++)
        if (read->values[i] > 0 && read->values[i] <= j->count) {
            lower(&j->ops[read->values[i]].seen_at, write->begin);
            lower(&j->ops[read->values[i]].gone_at, write->end);
        }
    if (write->kind == CALM_SIBLINGS && (read || write->call == KV_REQUEST_PUT))
        return;
    for (calm_op *put = j->ops + 1; put < write; put++)
        if (put->key == write->key && put->end < write->begin)
            lower(&put->gone_at, write->end);
}

static bool shows(const calm_op *read, uint32_t put)
{
    for (uint32_t i = 0; i < read->count; i++)
        if (read->values[i] == put)
            return true;
    return false;
}

static void check_values(calm_judge *j, uint32_t number)
{
    const calm_op *read = &j->ops[number];

    for (uint32_t i = 0; i < read->count; i++) {
        uint32_t v = read->values[i];
        const calm_op *put = v > 0 && v <= j->count ? &j->ops[v] : NULL;

        if (!put || !has_written(put, read->key) || put->key != read->key || put->begin > read->end)
            calm_fail(j, "read %u returns the value %u, which was not written", number, v);
        else if (put->gone_at && put->gone_at < read->begin)
            calm_fail(j, "read %u returns the value %u, which was replaced", number, v);
    }
}

/* Goes through the writes that began before the read had ended. A write can replace a put if it has
 * ended after the put began, unless its context tells what it replaces. */
static void check_losses(calm_judge *j, uint32_t number)
{
    const calm_op *read = &j->ops[number];
    uint64_t last = 0, second = 0, last_delete = 0; /* ends of such writes */

    for (uint32_t i = 1; i <= j->count && j->ops[i].begin < read->end; i++) {
        const calm_op *w = &j->ops[i];

        if (has_written(w, read->key) && w->call == KV_REQUEST_DELETE)
            last_delete = kvi_max_u64(last_delete, w->end);
        if (has_written(w, read->key) && (!w->read || w->kind == CALM_LWW)) {
            second = kvi_max_u64(second, kvi_min_u64(last, w->end));
            last = kvi_max_u64(last, w->end);
        }
    }
    for (uint32_t i = 1; i < number; i++) {
        const calm_op *put = &j->ops[i];
        bool replaced = (put->seen_at && put->seen_at < read->end) ||
                        (last == put->end ? second : last) > put->begin;

        if (!has_written(put, read->key) || put->call != KV_REQUEST_PUT || put->end > read->begin)
            continue;
        if ((read->count == 0 && last_delete < put->begin) || (!replaced && !shows(read, i)))
            calm_fail(j, "read %u lacks the acknowledged value %u", number, i);
    }
}

void calm_check(calm_judge *j)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    int err;

    if (j->why[0])
        return;
    for (uint32_t i = 1; i <= j->count; i++)
        if (j->ops[i].kind != CALM_STRONG && has_written(&j->ops[i], j->ops[i].key))
            note_replaced(j, &j->ops[i]);
    for (uint32_t i = 1; i <= j->count; i++)
        if (j->ops[i].kind != CALM_STRONG && j->ops[i].call == KV_REQUEST_GET &&
            j->ops[i].err != KV_EBUSY) {
            check_values(j, i);
            check_losses(j, i);
        }
    err = kv_history_check(j->history, &report);
    if (err)
        calm_fail(j, "%s", err == KV_ECONFLICT ? report.text : kv_error_detail());
}
