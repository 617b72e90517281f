/*
 * Decides whether the operations on one key can be put in an order that explains all answers and
 * keeps real time: an operation that ended before another began comes first. Such a history is
 * linearizable (Herlihy, Wing, "Linearizability: a correctness condition for concurrent objects",
 * 1990).
 *
 * The search is that of Wing and Gong ("Testing and verifying concurrent objects", 1993) with the
 * cache of visited configurations by Lowe ("Testing for linearizability", 2017). A configuration is
 * the set of ordered operations and the state that they leave. Its hash is the sum of one random
 * number of 128 bits for each operation, so an entry costs 16 bytes however long the history is.
 * Four rules save most of the search. If any valid order exists, the rules leave at least one.
 *
 * 1. An operation that changes nothing is ordered as soon as its answer is right. Exception: if a
 *    write uses the context that a get has returned, the get may have read a later version with an
 *    equal value, so the get may have to wait.
 * 2. A value is not replaced while gets that return it are left, unless it will be written again.
 * 3. If no get needs the current value any more, a write comes next if all gets that return its
 *    value can follow it at once. With unique values this leaves no choice at all, as in the
 *    algorithm of Gibbons and Korach ("Testing shared memories", 1997). Rule 3 needs a history
 *    whose writes are unconditional.
 * 4. An *uncertain* write, whose outcome is unknown, is ordered only if a later answer may depend
 *    on it.
 *
 * An uncertain write may be fenced (`given_up`): then it precedes every successful write that began
 * after it had returned, or it never takes effect. Rule 3 does not choose a write that would rule
 * out a needed uncertain write in this way.
 *
 * An addition is a write that requires the key to have a number, or no value. If the addition's sum
 * is known, only one previous number fits. Otherwise the addition may write any number, so rules 1
 * and 2 expect each number to be written again. Of uncertain additions that differ only in their
 * times, the one that is fenced first is tried.
 *
 * The state is a value, and the contexts that name this version of it. Contexts that no write uses
 * are ignored. The context of an answer without a value matches whenever the key has no value.
 *
 * One thread.
 */
#ifndef KVI_SIM_ORDER_H
#define KVI_SIM_ORDER_H

#include "system/base/mem.h"

#define KVI_ORDER_ABSENT  0u /* a special value id: the key has no value */
/* As the value of a get: the key has some value, no matter which. */
#define KVI_ORDER_PRESENT UINT32_MAX
#define KVI_ORDER_NO_END  UINT64_MAX

enum kvi_order_kind {
    KVI_ORDER_GET,   /* a get, or a refused write that has returned the current value */
    KVI_ORDER_WRITE, /* a put or an addition; with the value KVI_ORDER_ABSENT, a delete */
    /* A write whose condition or context did not match, or an addition that got KV_ERANGE. */
    KVI_ORDER_REFUSED
};

typedef struct kvi_order_op {
    uint64_t begin, end;
    /* When a write with an unknown outcome returned; 0: it may take effect even after later
     * writes. */
    uint64_t given_up;
    /* `number` is the value, if `numeric` is set; `delta` is the amount added, if `adds` is set. */
    int64_t number, delta;
    /* Id of the value returned or written; an addition with an unknown result gets an id that no
     * known value has. */
    uint32_t value;
    uint32_t base;     /* for an addition whose result is known: the value before the addition */
    uint32_t given;    /* context that the write was given; 0: none */
    uint32_t answer;   /* the causal context that the operation returned; 0: none */
    uint32_t source;   /* the caller's number for the operation */
    uint8_t kind;      /* KVI_ORDER_GET … */
    uint8_t condition; /* KV_IF_… */
    bool optional;     /* a write that may never take effect; its end is KVI_ORDER_NO_END */
    bool numeric;      /* the value is known, and is a number */
    bool adds;
} kvi_order_op;

static inline bool kvi_order_lacks_sum(const kvi_order_op *op)
{
    return op->kind == KVI_ORDER_WRITE && op->adds && !op->numeric;
}

typedef struct kvi_order_sum {
    uint64_t a, b;
} kvi_order_sum;

/** What the search knows about one value of the key. */
typedef struct kvi_order_value {
    uint32_t gets, writes; /* gets and writes of this value that the search has not ordered yet */
    uint64_t last_get;     /* the latest start time among the gets of this value */
} kvi_order_value;

/** What the linearizability search knows about one context, the token that names a version of the
 *  key. */
typedef struct kvi_order_context {
    uint32_t users; /* number of writes that were given this context */
    /* Linearization position of the write that this context names; 0: not known yet. */
    uint32_t version;
    bool absent; /* the context was returned when the key had no value */
} kvi_order_context;

typedef struct kvi_order_frame kvi_order_frame;
typedef struct kvi_order_event kvi_order_event;

typedef struct kvi_order {
    const kvi_mem *mem;
    kvi_order_value *values;
    kvi_order_context *contexts;
    kvi_order_event *events; /* begins and ends, for sorting */
    /* Links of the event list: index 2i is the begin of operation i, and 2i + 1 its end; the list's
     * head has an index too. */
    uint32_t *next, *prev;
    kvi_order_frame *frames; /* a stack of the operations that the search has ordered so far */
    kvi_order_sum *visited;  /* a hash table of visited search states; an all-zero slot is free */
    size_t visited_count, visited_slots;
    uint64_t steps; /* candidates that were tried as the next operation */

    /* The history and the current configuration. */
    const kvi_order_op *ops;
    uint32_t count, depth;
    uint32_t left;      /* operations that must still be ordered */
    bool unconditional; /* no conditions, contexts or additions: only values matter */
    bool lacks_sums;    /* the results of some additions are not known */
    uint32_t value, version;
    bool numeric; /* the key's current value is a number, which is in `number` */
    int64_t number;
    uint64_t fence; /* the latest start time among the non-optional writes linearized so far */
    kvi_order_sum done, live;
} kvi_order;

/** Prepares for histories of up to `ops` operations, whose ids of values and of contexts are below
 *  `values` and `contexts`. KV_ENOMEM; call deinit in any case. */
int kvi_order_init(kvi_order *o, const kvi_mem *mem, uint32_t ops, uint32_t values,
                   uint32_t contexts) KVI_NODISCARD;
void kvi_order_deinit(kvi_order *o);

/** Searches for a linearization of ops. The key has no value at first. KV_OK: there is one.
 *  KV_ECONFLICT: there is none. KV_EUNCERTAIN: not decided after about steps_max steps, or with a
 *  million visited configurations. KV_ENOMEM. Sets no error detail; o->steps is the number of
 *  steps. */
int kvi_order_search(kvi_order *o, const kvi_order_op *ops, uint32_t count, uint64_t steps_max)
    KVI_NODISCARD;

/** Shrinks ops, a history that cannot be linearized, to a small subset that shows the violation.
 *  The subset cannot be linearized either, whatever the omitted operations did. The work is
 *  bounded, so the subset may not be the smallest. KV_ENOMEM: ops are unchanged.
 *  (sim_order_shrink.c) */
int kvi_order_shrink(kvi_order *o, kvi_order_op *ops, uint32_t *count) KVI_NODISCARD;

#endif
