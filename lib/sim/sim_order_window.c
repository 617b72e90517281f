/*
 * Reduces operations that cannot be ordered to a few that show why.
 *
 * 1. Nothing that begins after the first inexplicable answer is needed. Writes that were running
 *    then may take effect or not.
 * 2. Then parts are left out, from halves down to single operations (Zeller, Hildebrandt,
 *    "Simplifying and isolating failure-inducing input", 2002), as long as there is no order for
 *    the rest.
 * 3. A part is left out only if that removes reasons for a failure and adds none: if the whole had
 *    an order, so would the rest. So a write stays if another operation depends on it. For the same
 *    reason a successful write may be taken as unconditional, and an addition as a put of its sum.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/sim_order.h"

#define STEPS_MAX UINT64_C(30000000) /* of all searches together */
#define STEPS_OP  200u /* of one search, for each operation: a difficult part is not used */

typedef struct window {
    kvi_order *o;
    kvi_order_op *ops, *trial;
    uint32_t count, trial_count;
    bool *out; /* left out of the trial */
    uint64_t steps;
    /* Operations of the trial whose answers depend on more than a value or a context. */
    uint32_t refused, present;
    uint32_t numeric; /* those that depend on a number, which an unknown sum may be */
} window;

/** Replaces the operations by the trial if there is no order for that either. */
static bool accept(window *w)
{
    int err;

    if (w->steps >= STEPS_MAX || w->trial_count == 0)
        return false;
    err = kvi_order_search(w->o, w->trial, w->trial_count, (uint64_t)w->trial_count * STEPS_OP);
    w->steps += w->o->steps + w->trial_count;
    if (err != KV_ECONFLICT)
        return false;
    memcpy(w->ops, w->trial, w->trial_count * sizeof *w->ops);
    w->count = w->trial_count;
    return true;
}

/* --- the end of the history ------------------------------------------------------------------ */

static int compare_times(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return (*a > *b) - (*a < *b);
}

/** Makes the trial the history up to this time. */
static void cut(window *w, uint64_t until)
{
    w->trial_count = 0;
    for (uint32_t i = 0; i < w->count; i++) {
        kvi_order_op op = w->ops[i];

        if (op.begin > until || (op.end > until && op.kind != KVI_ORDER_WRITE))
            continue;
        if (op.end > until) {
            op.optional = true;
            op.end = KVI_ORDER_NO_END;
        }
        w->trial[w->trial_count++] = op;
    }
}

/** Drops all that follows the first answer without an explanation. ends: memory for count times. */
static void drop_end(window *w, uint64_t *ends)
{
    size_t low = 0, high = w->count;

    for (uint32_t i = 0; i < w->count; i++)
        ends[i] = w->ops[i].end;
    qsort(ends, w->count, sizeof *ends, compare_times);
    while (low < high) {
        size_t middle = low + (high - low) / 2;

        cut(w, ends[middle]);
        if (accept(w))
            high = middle;
        else
            low = middle + 1;
    }
}

/* --- parts of it ------------------------------------------------------------------------------ */

/** Counts what the operation's answer depends on. */
static void count_needs(window *w, const kvi_order_op *op)
{
    kvi_order_value *absent = &w->o->values[KVI_ORDER_ABSENT];

    w->numeric += op->numeric && (op->adds || op->kind == KVI_ORDER_GET);
    if (op->kind == KVI_ORDER_REFUSED || kvi_order_lacks_sum(op) ||
        (op->kind == KVI_ORDER_GET && (op->condition || op->given))) {
        w->refused++;
        w->o->contexts[op->given].users += op->given > 0;
    } else if (op->kind == KVI_ORDER_GET) {
        if (op->value == KVI_ORDER_PRESENT)
            w->present++;
        else
            w->o->values[op->value].gets++;
    } else {
        w->present += op->condition == KV_IF_PRESENT;
        absent->gets += op->condition == KV_IF_ABSENT || (op->adds && op->number == op->delta);
        w->o->values[op->base].gets += op->adds;
        if (op->given) {
            w->o->contexts[op->given].users++;
            absent->gets += w->o->contexts[op->given].absent;
        }
    }
}

/** Returns whether an operation of the trial depends on operation i. Of those that answered a
 *  context, the first is enough. */
static bool is_needed(const window *w, uint32_t i)
{
    const kvi_order_op *op = &w->ops[i];
    const kvi_order_context *c = &w->o->contexts[op->answer];

    if (op->answer && c->users > 0 && c->version == i)
        return true;
    if (kvi_order_lacks_sum(op) && w->numeric > 0)
        return true;
    return op->kind == KVI_ORDER_WRITE && (w->o->values[op->value].gets > 0 || w->refused > 0 ||
                                           (op->value != KVI_ORDER_ABSENT && w->present > 0));
}

/** Uses the tables of the search, which it fills again each time. The `version` of a context is the
 *  operation that answered it first. */
static void count_all_needs(window *w)
{
    static const kvi_order_context unused = {0, UINT32_MAX, false};
    kvi_order_context *contexts = w->o->contexts;

    w->refused = w->present = w->numeric = 0;
    for (uint32_t i = 0; i < w->count; i++) {
        if (w->ops[i].value != KVI_ORDER_PRESENT)
            w->o->values[w->ops[i].value].gets = 0;
        contexts[w->ops[i].given] = contexts[w->ops[i].answer] = unused;
    }
    w->o->values[KVI_ORDER_ABSENT].gets = 0;
    for (uint32_t i = 0; i < w->count; i++) {
        kvi_order_context *c = &contexts[w->ops[i].answer];

        if (w->ops[i].value == KVI_ORDER_ABSENT && w->ops[i].kind != KVI_ORDER_REFUSED)
            c->absent = true;
        if (c->version == UINT32_MAX || w->ops[i].end < w->ops[c->version].end)
            c->version = i;
    }
    for (uint32_t i = 0; i < w->count; i++)
        if (!w->out[i])
            count_needs(w, &w->ops[i]);
}

/** Leaves out those of the operations from, from + 1 … to - 1 that no other depends on. */
static bool leave_out(window *w, uint32_t from, uint32_t to)
{
    bool again = true;

    for (uint32_t i = 0; i < w->count; i++)
        w->out[i] = i >= from && i < to;
    count_all_needs(w);
    while (again) {
        again = false;
        for (uint32_t i = to; i-- > from;)
            if (w->out[i] && is_needed(w, i)) {
                w->out[i] = false;
                count_needs(w, &w->ops[i]);
                again = true;
            }
    }
    w->steps += w->count;
    w->trial_count = 0;
    for (uint32_t i = 0; i < w->count; i++)
        if (!w->out[i])
            w->trial[w->trial_count++] = w->ops[i];
    return w->trial_count < w->count && accept(w);
}

/** Takes the successful writes among these operations as unconditional (3). */
static void lift_conditions(window *w, uint32_t from, uint32_t to)
{
    bool changed = false;

    memcpy(w->trial, w->ops, w->count * sizeof *w->ops);
    w->trial_count = w->count;
    for (kvi_order_op *op = w->trial + from; op < w->trial + to; op++)
        if (op->kind == KVI_ORDER_WRITE &&
            (op->condition || op->given || (op->adds && op->numeric))) {
            op->condition = KV_ALWAYS;
            op->given = 0;
            op->adds = kvi_order_lacks_sum(op);
            changed = true;
        }
    if (changed)
        (void)accept(w);
}

/** Tries all parts of this size. Returns whether one could be left out. */
static bool leave_out_parts(window *w, uint32_t size)
{
    bool any = false;

    for (uint32_t to = w->count; to > 0 && w->steps < STEPS_MAX;) {
        uint32_t from = to > size ? to - size : 0;

        lift_conditions(w, from, to);
        any |= leave_out(w, from, to);
        to = from;
    }
    return any;
}

int kvi_order_shrink(kvi_order *o, kvi_order_op *ops, uint32_t *count)
{
    window w = {.o = o, .ops = ops, .count = *count};
    uint64_t *ends = kvi_mem_zalloc(o->mem, *count, sizeof *ends);
    int err = KV_ENOMEM;

    w.trial = kvi_mem_zalloc(o->mem, *count, sizeof *w.trial);
    w.out = kvi_mem_zalloc(o->mem, *count, sizeof *w.out);
    if (ends && w.trial && w.out) {
        drop_end(&w, ends);
        for (uint32_t size = w.count / 2; size > 1; size /= 2)
            (void)leave_out_parts(&w, size);
        while (leave_out_parts(&w, 1))
            ;
        *count = w.count;
        err = KV_OK;
    }
    kvi_mem_free(o->mem, ends);
    kvi_mem_free(o->mem, w.trial);
    kvi_mem_free(o->mem, w.out);
    return err;
}
