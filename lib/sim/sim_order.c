/* The search for an order of operations. See the header for the rules that it follows. */
#include "sim/sim_order.h"

#include <stdlib.h>
#include <string.h>

#include "sim/sim_order_visited.h"
#include "system/base/error.h"

struct kvi_order_event {
    uint64_t at;
    uint32_t node;
};

/** Why an operation was ordered next. FORCED: no other operation needs to be tried. URGENT: the
 *  operation has the earliest end of all that are left, or writes the value that the operation with
 *  the earliest end reads. OPTIONAL: any other operation; these are tried last. */
enum choice { FORCED, URGENT, OPTIONAL };

/** An operation that the search has linearized, and the previous state, which is needed to undo
 *  it. */
struct kvi_order_frame {
    uint32_t op;
    uint32_t value, version;
    /* The version that the context in the operation's answer named before this step. */
    uint32_t named;
    uint64_t fence;
    kvi_order_sum live;
    enum choice choice;
    bool numeric;
    int64_t number;
};

/* --- memory ------------------------------------------------------------------------------- */

int kvi_order_init(kvi_order *o, const kvi_mem *mem, uint32_t ops, uint32_t values,
                   uint32_t contexts)
{
    size_t nodes = (size_t)ops * 2 + 1;

    memset(o, 0, sizeof *o);
    o->mem = mem;
    o->values = kvi_mem_zalloc(mem, values, sizeof *o->values);
    o->contexts = kvi_mem_zalloc(mem, contexts, sizeof *o->contexts);
    o->events = kvi_mem_zalloc(mem, nodes, sizeof *o->events);
    o->next = kvi_mem_zalloc(mem, nodes, sizeof *o->next);
    o->prev = kvi_mem_zalloc(mem, nodes, sizeof *o->prev);
    o->frames = kvi_mem_zalloc(mem, ops, sizeof *o->frames);
    o->visited = kvi_mem_zalloc(mem, KVI_ORDER_VISITED_MIN, sizeof *o->visited);
    o->visited_slots = KVI_ORDER_VISITED_MIN;
    return o->values && o->contexts && o->events && o->next && o->prev && o->frames && o->visited
               ? KV_OK
               : KV_ENOMEM;
}

void kvi_order_deinit(kvi_order *o)
{
    kvi_mem_free(o->mem, o->values);
    kvi_mem_free(o->mem, o->contexts);
    kvi_mem_free(o->mem, o->events);
    kvi_mem_free(o->mem, o->next);
    kvi_mem_free(o->mem, o->prev);
    kvi_mem_free(o->mem, o->frames);
    kvi_mem_free(o->mem, o->visited);
}

/* --- the list of what is left --------------------------------------------------------------- */

static uint32_t head(const kvi_order *o)
{
    return o->count * 2;
}

static uint32_t begin_of(uint32_t op)
{
    return op * 2;
}

static uint32_t end_of(uint32_t op)
{
    return op * 2 + 1;
}

static bool is_end(uint32_t node)
{
    return node & 1;
}

static void unlink_node(kvi_order *o, uint32_t node)
{
    o->next[o->prev[node]] = o->next[node];
    o->prev[o->next[node]] = o->prev[node];
}

static void relink_node(kvi_order *o, uint32_t node)
{
    o->next[o->prev[node]] = node;
    o->prev[o->next[node]] = node;
}

static int compare_events(const void *left, const void *right)
{
    const kvi_order_event *a = left, *b = right;

    if (a->at != b->at)
        return a->at < b->at ? -1 : 1;
    /* At equal times, begins sort before ends, so the operations count as concurrent. */
    if (is_end(a->node) != is_end(b->node))
        return is_end(a->node) ? 1 : -1;
    return (a->node > b->node) - (a->node < b->node);
}

/** Returns whether op is a write with an unknown outcome on which no remaining answer depends. Such
 *  a write is never placed in the linearization (sim_order.h, rule 4). */
static bool is_superfluous(const kvi_order *o, const kvi_order_op *op)
{
    return op->optional && o->unconditional && o->values[op->value].gets == 0;
}

/** Builds the list of the operations' begin and end events, sorted by time. Writes with an unknown
 *  outcome that no answer needs are omitted, because they would stay in the list until the search
 *  ends. So the begin events before the list's first end event all belong to concurrent
 *  operations. */
static void link_all(kvi_order *o)
{
    uint32_t events = 0, last = head(o);

    for (uint32_t i = 0; i < o->count; i++) {
        if (is_superfluous(o, &o->ops[i]))
            continue;
        o->events[events++] = (kvi_order_event){o->ops[i].begin, begin_of(i)};
        if (!o->ops[i].optional)
            o->events[events++] = (kvi_order_event){o->ops[i].end, end_of(i)};
    }
    qsort(o->events, events, sizeof *o->events, compare_events);
    for (uint32_t i = 0; i < events; i++) {
        o->next[last] = o->events[i].node;
        o->prev[o->events[i].node] = last;
        last = o->events[i].node;
    }
    o->next[last] = head(o);
    o->prev[head(o)] = last;
}

/* --- the register --------------------------------------------------------------------------- */

/** Returns whether the write's condition and context match the current version. */
static bool matches(const kvi_order *o, const kvi_order_op *op)
{
    const kvi_order_context *c = &o->contexts[op->given];
    bool absent = o->value == KVI_ORDER_ABSENT;

    if ((op->condition == KV_IF_ABSENT && !absent) || (op->condition == KV_IF_PRESENT && absent))
        return false;
    return !op->given || (c->absent ? absent : c->version == o->version);
}

/** Returns whether the write's condition or context can fail against the key's current version. */
static bool differs(const kvi_order *o, const kvi_order_op *op)
{
    const kvi_order_context *c = &o->contexts[op->given];
    bool absent = o->value == KVI_ORDER_ABSENT;

    if ((op->condition == KV_IF_ABSENT && !absent) || (op->condition == KV_IF_PRESENT && absent))
        return true;
    if (!op->given)
        return false;
    /* The writer got the context from an answer, so that answer must be ordered first. */
    return c->absent ? !absent : c->version && c->version != o->version;
}

/** Returns whether the context in the operation's answer names a version, and some write was given
 *  that context. */
static bool names_version(const kvi_order *o, const kvi_order_op *op)
{
    return op->answer && op->value != KVI_ORDER_ABSENT && o->contexts[op->answer].users > 0;
}

/** Returns whether a write that the search has not ordered yet may give the key this value. */
static bool may_be_written(const kvi_order *o, uint32_t value, bool numeric)
{
    return o->values[value].writes > 0 || (numeric && o->lacks_sums);
}

/** Returns whether the counter addition can be applied to the key's current value. A key without a
 *  value counts as 0. */
static bool can_add(const kvi_order *o, const kvi_order_op *op)
{
    return (o->numeric || o->value == KVI_ORDER_ABSENT) &&
           (op->delta > 0 ? o->number <= INT64_MAX - op->delta
                          : o->number >= INT64_MIN - op->delta);
}

static bool fits_get(const kvi_order *o, const kvi_order_op *op)
{
    uint32_t named = o->contexts[op->answer].version;

    if (op->value == KVI_ORDER_PRESENT)
        return o->value != KVI_ORDER_ABSENT;
    if ((op->condition || op->given) && !differs(o, op))
        return false;
    return (op->value == o->value || (op->numeric && o->numeric && op->number == o->number)) &&
           (!names_version(o, op) || !named || named == o->version);
}

static bool fits_write(const kvi_order *o, const kvi_order_op *op)
{
    const kvi_order_value *now = &o->values[o->value];

    if (op->value != o->value && now->gets > 0 && !may_be_written(o, o->value, o->numeric))
        return false; /* gets still need the current value (rule 2) */
    if (op->adds && (!can_add(o, op) || (op->numeric && op->number != o->number + op->delta)))
        return false;
    if (is_superfluous(o, op) || (op->given_up && op->given_up < o->fence))
        return false;
    if (names_version(o, op) && o->contexts[op->answer].version)
        return false;
    return matches(o, op);
}

/** Returns whether the operation can come next in the linearization. */
static bool fits(const kvi_order *o, const kvi_order_op *op)
{
    if (op->kind == KVI_ORDER_GET)
        return fits_get(o, op);
    if (op->kind == KVI_ORDER_WRITE)
        return fits_write(o, op);
    return op->adds ? matches(o, op) && !can_add(o, op) : differs(o, op);
}

/** Among the operations that are not ordered yet, finds the one that ends first. Returns the list
 *  node of its end, or the list's head if there is none. The operations that begin before that node
 *  can be ordered next. */
static uint32_t find_barrier(kvi_order *o)
{
    uint32_t node = o->next[head(o)];

    for (; node != head(o) && !is_end(node); node = o->next[node])
        o->steps++;
    return node;
}

/** Appends operation i to the linearization that is being built. */
static void linearize(kvi_order *o, uint32_t i, enum choice choice)
{
    const kvi_order_op *op = &o->ops[i];
    kvi_order_context *c = &o->contexts[op->answer];

    o->frames[o->depth++] = (kvi_order_frame){i,       o->value, o->version, c->version, o->fence,
                                              o->live, choice,   o->numeric, o->number};
    unlink_node(o, begin_of(i));
    if (!op->optional) {
        unlink_node(o, end_of(i));
        o->left--;
    }
    kvi_order_toggle(&o->done, KVI_ORDER_PART_OP, i);
    if (op->kind == KVI_ORDER_WRITE) {
        o->values[op->value].writes--;
        o->value = op->value;
        o->number = op->adds ? o->number + op->delta : op->number;
        o->numeric = op->adds || op->numeric;
        o->version = o->depth + 1;
        o->fence = op->optional ? o->fence : kvi_max_u64(o->fence, op->begin);
        o->live = (kvi_order_sum){0, 0};
    } else if (op->kind == KVI_ORDER_GET && op->value != KVI_ORDER_PRESENT) {
        o->values[op->value].gets--;
    }
    if (names_version(o, op) && c->version != o->version) {
        c->version = o->version;
        kvi_order_toggle(&o->live, KVI_ORDER_PART_CONTEXT, op->answer);
    }
}

/** Undoes the last linearize(). Returns its frame. */
static kvi_order_frame undo(kvi_order *o)
{
    kvi_order_frame f = o->frames[--o->depth];
    const kvi_order_op *op = &o->ops[f.op];

    if (op->kind == KVI_ORDER_WRITE)
        o->values[op->value].writes++;
    else if (op->kind == KVI_ORDER_GET && op->value != KVI_ORDER_PRESENT)
        o->values[op->value].gets++;
    kvi_order_toggle(&o->done, KVI_ORDER_PART_OP, f.op);
    o->contexts[op->answer].version = f.named;
    o->value = f.value;
    o->numeric = f.numeric;
    o->number = f.number;
    o->version = f.version;
    o->fence = f.fence;
    o->live = f.live;
    if (!op->optional) {
        relink_node(o, end_of(f.op));
        o->left++;
    }
    relink_node(o, begin_of(f.op));
    return f;
}

/* --- the search ----------------------------------------------------------------------------- */

/** Returns whether the operation changes nothing, so that it can be linearized now without ruling
 *  out any order. */
static bool can_come_now(const kvi_order *o, const kvi_order_op *op)
{
    if (op->kind == KVI_ORDER_WRITE)
        return false;
    /* A get may have to wait although its value matches: its context may name a later version with
     * an equal value. */
    return !names_version(o, op) || o->contexts[op->answer].version == o->version ||
           !may_be_written(o, op->value, op->numeric);
}

/** Linearizes all operations that change nothing and whose answers match the current state (rule
 *  1). Returns the list node for the end of the remaining operation that ends first, or the list's
 *  head if there is none. */
static uint32_t linearize_reads(kvi_order *o)
{
    uint32_t node = o->next[head(o)];

    for (; node != head(o) && !is_end(node); node = o->next[node]) {
        o->steps++;
        if (can_come_now(o, &o->ops[node / 2]) && fits(o, &o->ops[node / 2])) {
            linearize(o, node / 2, FORCED);
            node = o->prev[node]; /* go on from the previous node, which is still listed */
        }
    }
    return node;
}

/** If no get needs the current value, looks for a write such that all gets of its value can
 *  directly follow it, and linearizes that write next (rule 3). Returns whether it has found such a
 *  write. */
static bool linearize_block(kvi_order *o, uint32_t barrier)
{
    /* A write that begins after this would rule out an uncertain write that is needed. */
    uint64_t until = KVI_ORDER_NO_END;

    if (!o->unconditional || o->values[o->value].gets > 0 || barrier == head(o))
        return false;
    for (uint32_t node = o->next[head(o)]; node != barrier; node = o->next[node]) {
        const kvi_order_op *op = &o->ops[node / 2];
        const kvi_order_value *v;

        if (op->kind != KVI_ORDER_WRITE)
            continue;
        if (op->begin > until)
            break;
        if (op->given_up && fits(o, op))
            until = kvi_min_u64(until, op->given_up);
        v = &o->values[op->value];
        if ((v->gets == 0 || (v->writes == 1 && v->last_get <= o->ops[barrier / 2].end)) &&
            fits(o, op)) {
            linearize(o, node / 2, FORCED);
            return true;
        }
    }
    return false;
}

static bool is_plain_uncertain_addition(const kvi_order_op *op)
{
    return op->optional && kvi_order_lacks_sum(op) && !op->condition && !op->given;
}

/** Returns whether another addition with an unknown outcome can be tried instead of addition i. The
 *  other addition must have the same effect, and its `given_up` must be no later than that of i.
 *  Trying the other addition loses nothing, because addition i stays available for later. */
static bool has_substitute(kvi_order *o, uint32_t i, uint32_t barrier)
{
    const kvi_order_op *op = &o->ops[i];

    if (!is_plain_uncertain_addition(op))
        return false;
    for (uint32_t node = o->next[head(o)]; node != barrier; node = o->next[node]) {
        const kvi_order_op *other = &o->ops[node / 2];
        bool earlier = other->given_up == op->given_up
                           ? node / 2 < i
                           : other->given_up && (!op->given_up || other->given_up < op->given_up);

        o->steps++;
        if (earlier && is_plain_uncertain_addition(other) && other->delta == op->delta &&
            fits(o, other))
            return true;
    }
    return false;
}

/** Returns whether operation i is a candidate of the kind `choice` for the next place in the
 *  order. */
static bool is_choice(kvi_order *o, uint32_t i, uint32_t barrier, enum choice choice)
{
    const kvi_order_op *op = &o->ops[i], *first = &o->ops[barrier / 2];
    /* `first` is the operation that ends earliest. An operation is urgent if it is `first`, or if
     * `first` is a get that returned its value. */
    bool urgent = op == first || (first->kind == KVI_ORDER_GET && op->value == first->value);

    return urgent == (choice == URGENT) && fits(o, op) && !has_substitute(o, i, barrier);
}

/** Appends to the linearization the next operation that leads to a search state not visited yet.
 *  The search for that operation begins at list node `node`, with the candidates of kind `choice`.
 *  The list must still contain the end of some operation. KVI_AGAIN: there is no such operation. */
static int branch(kvi_order *o, uint32_t node, enum choice choice)
{
    uint32_t barrier = find_barrier(o);

    for (; choice <= OPTIONAL; choice++, node = o->next[head(o)])
        for (; node != barrier; node = o->next[node]) {
            int err;

            if (!is_choice(o, node / 2, barrier, choice))
                continue;
            linearize(o, node / 2, choice);
            err = kvi_order_visit(o);
            if (err != KVI_STALE)
                return err;
            (void)undo(o);
        }
    return KVI_AGAIN;
}

/** Counts the uses of each value and context of the history. Resets their entries first, because an
 *  earlier search may have used them. */
static void prepare(kvi_order *o)
{
    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_order_op *op = &o->ops[i];

        if (op->value != KVI_ORDER_PRESENT)
            o->values[op->value] = (kvi_order_value){0, 0, 0};
        o->contexts[op->given] = o->contexts[op->answer] = (kvi_order_context){0, 0, false};
    }
    o->values[KVI_ORDER_ABSENT] = (kvi_order_value){0, 0, 0};
    o->unconditional = true;
    o->lacks_sums = o->numeric = false;
    o->number = 0;
    o->left = 0;
    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_order_op *op = &o->ops[i];
        kvi_order_value *v = op->value == KVI_ORDER_PRESENT ? NULL : &o->values[op->value];

        if (!v || op->kind == KVI_ORDER_REFUSED || op->condition || op->given || op->adds)
            o->unconditional = false;
        o->lacks_sums |= kvi_order_lacks_sum(op);
        if (v && op->kind == KVI_ORDER_GET) {
            v->gets++;
            v->last_get = kvi_max_u64(v->last_get, op->begin);
        }
        if (v && op->kind == KVI_ORDER_WRITE)
            v->writes++;
        o->contexts[op->given].users++;
        if (op->value == KVI_ORDER_ABSENT && op->kind != KVI_ORDER_REFUSED)
            o->contexts[op->answer].absent = true;
        o->left += !op->optional;
    }
    o->value = KVI_ORDER_ABSENT;
    o->version = 1;
    o->fence = 0;
    o->depth = 0;
    o->done = o->live = (kvi_order_sum){0, 0};
    link_all(o);
}

/** Goes through the tree of choices, depth first. */
static int search(kvi_order *o, uint64_t steps_max)
{
    /* After backtracking: the undone choice, for which an alternative is tried. */
    kvi_order_frame last = {.choice = FORCED};

    while (o->left > 0) {
        int err;

        if (last.choice == FORCED) { /* not backtracking: the search has reached a new state */
            while (linearize_block(o, linearize_reads(o)) && o->steps < steps_max)
                ;
            if (o->left == 0)
                break;
            err = branch(o, o->next[head(o)], URGENT);
        } else {
            err = branch(o, o->next[begin_of(last.op)], last.choice);
        }
        last.choice = FORCED;
        if (o->steps >= steps_max)
            return KV_EUNCERTAIN;
        if (err && err != KVI_AGAIN)
            return err;
        while (err && last.choice == FORCED) {
            if (o->depth == 0)
                return KV_ECONFLICT;
            last = undo(o);
        }
    }
    return KV_OK;
}

int kvi_order_search(kvi_order *o, const kvi_order_op *ops, uint32_t count, uint64_t steps_max)
{
    int err = kvi_order_visited_clear(o);

    if (err)
        return err;
    o->ops = ops;
    o->count = count;
    o->steps = 0;
    prepare(o);
    return search(o, steps_max);
}
