/*
 * Reduces operations that cannot be ordered to a few that show why.
 *
 * 1. Nothing that begins after the first inexplicable answer is needed. Writes that were running
 *    then may take effect or not.
 * 2. Then parts are left out, from halves down to single operations (Zeller, Hildebrandt,
 *    "Simplifying and isolating failure-inducing input", 2002), as long as there is no order for
 *    the rest.
 * 3. Leaving out a part must never create a violation: if the whole history had a valid order, the
 *    rest must have one too. So a write stays if another operation depends on it. For the same
 *    reason a successful write may be taken as unconditional, and an addition as a put of its sum.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/sim_order.h"

#define STEPS_MAX UINT64_C(30000000) /* limit of the steps of all searches together */
#define STEPS_OP  200u /* steps that a search may take per operation before it is given up */

typedef struct shrinker {
    kvi_order *o;
    kvi_order_op *ops, *trial;
    uint32_t count, trial_count;
    bool *out; /* for each operation: it is left out of the trial */
    uint64_t steps;
    /* Counts of the trial's operations whose answers are not tied to one value or context.
     * `refused` counts the refused writes, and `present` the operations that only need the key to
     * have some value. */
    uint32_t refused, present;
    /* Operations that need a numeric value, which any addition with an unknown result may
     * supply. */
    uint32_t numeric;
} shrinker;

/** Replaces the operations by the smaller trial set, if that cannot be linearized either. */
static bool accept(shrinker *sh)
{
    int err;

    if (sh->steps >= STEPS_MAX || sh->trial_count == 0)
        return false;
    err = kvi_order_search(sh->o, sh->trial, sh->trial_count, (uint64_t)sh->trial_count * STEPS_OP);
    sh->steps += sh->o->steps + sh->trial_count;
    if (err != KV_ECONFLICT)
        return false;
    memcpy(sh->ops, sh->trial, sh->trial_count * sizeof *sh->ops);
    sh->count = sh->trial_count;
    return true;
}

/* --- the end of the history ------------------------------------------------------------------ */

static int compare_times(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return (*a > *b) - (*a < *b);
}

/** Sets the trial history to the operations up to the time `until`. */
static void cut(shrinker *sh, uint64_t until)
{
    sh->trial_count = 0;
    for (uint32_t i = 0; i < sh->count; i++) {
        kvi_order_op op = sh->ops[i];

        if (op.begin > until || (op.end > until && op.kind != KVI_ORDER_WRITE))
            continue;
        if (op.end > until) {
            op.optional = true;
            op.end = KVI_ORDER_NO_END;
        }
        sh->trial[sh->trial_count++] = op;
    }
}

/** Drops all operations after the first answer that no valid order explains. `ends` is scratch
 *  space for sh->count times. */
static void drop_end(shrinker *sh, uint64_t *ends)
{
    size_t low = 0, high = sh->count;

    for (uint32_t i = 0; i < sh->count; i++)
        ends[i] = sh->ops[i].end;
    qsort(ends, sh->count, sizeof *ends, compare_times);
    while (low < high) {
        size_t middle = low + (high - low) / 2;

        cut(sh, ends[middle]);
        if (accept(sh))
            high = middle;
        else
            low = middle + 1;
    }
}

/* --- parts of it ------------------------------------------------------------------------------ */

/** Adds the values and contexts that op's result depends on to the shrinker's counts. */
static void count_needs(shrinker *sh, const kvi_order_op *op)
{
    kvi_order_value *absent = &sh->o->values[KVI_ORDER_ABSENT];

    sh->numeric += op->numeric && (op->adds || op->kind == KVI_ORDER_GET);
    if (op->kind == KVI_ORDER_REFUSED || kvi_order_lacks_sum(op) ||
        (op->kind == KVI_ORDER_GET && (op->condition || op->given))) {
        sh->refused++;
        sh->o->contexts[op->given].users += op->given > 0;
    } else if (op->kind == KVI_ORDER_GET) {
        if (op->value == KVI_ORDER_PRESENT)
            sh->present++;
        else
            sh->o->values[op->value].gets++;
    } else {
        sh->present += op->condition == KV_IF_PRESENT;
        absent->gets += op->condition == KV_IF_ABSENT || (op->adds && op->number == op->delta);
        sh->o->values[op->base].gets += op->adds;
        if (op->given) {
            sh->o->contexts[op->given].users++;
            absent->gets += sh->o->contexts[op->given].absent;
        }
    }
}

/** Returns whether any operation of the reduced history that is being tried depends on operation i.
 *  If several operations have returned the same context, only the first of them is needed. */
static bool is_needed(const shrinker *sh, uint32_t i)
{
    const kvi_order_op *op = &sh->ops[i];
    const kvi_order_context *c = &sh->o->contexts[op->answer];

    if (op->answer && c->users > 0 && c->version == i)
        return true;
    if (kvi_order_lacks_sum(op) && sh->numeric > 0)
        return true;
    return op->kind == KVI_ORDER_WRITE && (sh->o->values[op->value].gets > 0 || sh->refused > 0 ||
                                           (op->value != KVI_ORDER_ABSENT && sh->present > 0));
}

/** Counts the values and contexts on which the answers in the trial history depend. The counts are
 *  kept in the tables of the search; that is safe because each search fills them again. Here the
 *  `version` of a context is the first operation that has returned the context. */
static void count_all_needs(shrinker *sh)
{
    static const kvi_order_context unused = {0, UINT32_MAX, false};
    kvi_order_context *contexts = sh->o->contexts;

    sh->refused = sh->present = sh->numeric = 0;
    for (uint32_t i = 0; i < sh->count; i++) {
        if (sh->ops[i].value != KVI_ORDER_PRESENT)
            sh->o->values[sh->ops[i].value].gets = 0;
        contexts[sh->ops[i].given] = contexts[sh->ops[i].answer] = unused;
    }
    sh->o->values[KVI_ORDER_ABSENT].gets = 0;
    for (uint32_t i = 0; i < sh->count; i++) {
        kvi_order_context *c = &contexts[sh->ops[i].answer];

        if (sh->ops[i].value == KVI_ORDER_ABSENT && sh->ops[i].kind != KVI_ORDER_REFUSED)
            c->absent = true;
        if (c->version == UINT32_MAX || sh->ops[i].end < sh->ops[c->version].end)
            c->version = i;
    }
    for (uint32_t i = 0; i < sh->count; i++)
        if (!sh->out[i])
            count_needs(sh, &sh->ops[i]);
}

/** Removes each operation with an index in [from, to) on which no other operation depends. */
static bool leave_out(shrinker *sh, uint32_t from, uint32_t to)
{
    bool again = true;

    for (uint32_t i = 0; i < sh->count; i++)
        sh->out[i] = i >= from && i < to;
    count_all_needs(sh);
    while (again) {
        again = false;
        for (uint32_t i = to; i-- > from;)
            if (sh->out[i] && is_needed(sh, i)) {
                sh->out[i] = false;
                count_needs(sh, &sh->ops[i]);
                again = true;
            }
    }
    sh->steps += sh->count;
    sh->trial_count = 0;
    for (uint32_t i = 0; i < sh->count; i++)
        if (!sh->out[i])
            sh->trial[sh->trial_count++] = sh->ops[i];
    return sh->trial_count < sh->count && accept(sh);
}

/** Treats the successful writes among these operations as unconditional. That cannot make a valid
 *  history fail the check. */
static void lift_conditions(shrinker *sh, uint32_t from, uint32_t to)
{
    bool changed = false;

    memcpy(sh->trial, sh->ops, sh->count * sizeof *sh->ops);
    sh->trial_count = sh->count;
    for (kvi_order_op *op = sh->trial + from; op < sh->trial + to; op++)
        if (op->kind == KVI_ORDER_WRITE &&
            (op->condition || op->given || (op->adds && op->numeric))) {
            op->condition = KV_ALWAYS;
            op->given = 0;
            op->adds = kvi_order_lacks_sum(op);
            changed = true;
        }
    if (changed)
        (void)accept(sh);
}

/** Tries to shrink the history by leaving out each run of `size` operations. Returns whether any
 *  run could be left out. */
static bool leave_out_parts(shrinker *sh, uint32_t size)
{
    bool any = false;

    for (uint32_t to = sh->count; to > 0 && sh->steps < STEPS_MAX;) {
        uint32_t from = to > size ? to - size : 0;

        lift_conditions(sh, from, to);
        any |= leave_out(sh, from, to);
        to = from;
    }
    return any;
}

int kvi_order_shrink(kvi_order *o, kvi_order_op *ops, uint32_t *count)
{
    shrinker sh = {.o = o, .ops = ops, .count = *count};
    uint64_t *ends = kvi_mem_zalloc(o->mem, *count, sizeof *ends);
    int err = KV_ENOMEM;

    sh.trial = kvi_mem_zalloc(o->mem, *count, sizeof *sh.trial);
    sh.out = kvi_mem_zalloc(o->mem, *count, sizeof *sh.out);
    if (ends && sh.trial && sh.out) {
        drop_end(&sh, ends);
        for (uint32_t size = sh.count / 2; size > 1; size /= 2)
            (void)leave_out_parts(&sh, size);
        while (leave_out_parts(&sh, 1))
            ;
        *count = sh.count;
        err = KV_OK;
    }
    kvi_mem_free(o->mem, ends);
    kvi_mem_free(o->mem, sh.trial);
    kvi_mem_free(o->mem, sh.out);
    return err;
}
