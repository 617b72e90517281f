/*
 * A recorded history (kv_sim.h): operations, in the order in which they were recorded, by key.
 *
 * 1. A *text* is the bytes of a value or of a causal context. Equal texts are stored once, and are
 *    compared by their digest of 128 bits and their length. Only their beginning is kept, for
 *    messages.
 * 2. The lock protects everything while operations are recorded. kv_history_check() runs alone.
 *
 * sim_history.c records, sim_history_check.c judges, sim_history_text.c describes.
 */
#ifndef KVI_SIM_HISTORY_H
#define KVI_SIM_HISTORY_H

#include <kv_sim.h>

#include "sim/sim_order.h"
#include "system/base/buf.h"
#include "system/base/map.h"
#include "system/os/fork.h"
#include "system/os/lock.h"

#define KVI_HISTORY_OPS_MAX   (UINT32_C(1) << 30)
#define KVI_HISTORY_TEXT_KEPT 24u

typedef struct kvi_history_text {
    struct kvi_history_text *next; /* the next text whose digest has the same low half */
    uint64_t digest_high;
    size_t len;
    uint32_t id; /* ids count from 1 */
    /* If this text is a causal context: time of the first answer that returned it. */
    uint64_t answered;
    uint8_t kept, head[KVI_HISTORY_TEXT_KEPT];
} kvi_history_text;

typedef struct kvi_history_op {
    uint64_t begin, end; /* `end` is KVI_ORDER_NO_END until the operation's end is recorded */
    uint32_t next;       /* the key's next operation; 0: none. Numbers are indexes + 1 */
    int err;
    kvi_history_text *value;  /* written or returned; NULL: none */
    kvi_history_text *given;  /* context that a write was given; NULL: none */
    kvi_history_text *answer; /* context in the result; NULL: none */
    /* For an addition whose result is known: the value before the addition. */
    kvi_history_text *base;
    /* The key's current value, as returned by a refused write; NULL: none. */
    kvi_history_text *found;
    int64_t delta;
    uint8_t call, condition;
    bool wants_current; /* the operation has the flag KV_RETURN_CURRENT */
    bool current;       /* the write was refused, and has returned the current value in `found` */
    bool unseen;        /* a get whose value was not recorded */
    bool siblings;      /* a get that returned several values */
} kvi_history_op;

typedef struct kvi_history_key {
    struct kvi_history_key *next; /* the next key with the same low half of the digest */
    uint32_t first, last, count;
    size_t len;
    uint8_t bytes[];
} kvi_history_key;

enum kvi_history_clock { KVI_HISTORY_NO_CLOCK, KVI_HISTORY_CALLS, KVI_HISTORY_TIMES };

struct kv_history {
    kvi_mem mem;
    kvi_os_fork_detector fork;
    kvi_os_mutex lock;
    /* Whether the first recorded call passed its own time; all calls must do the same. */
    enum kvi_history_clock clock;
    bool strong; /* see kvi_history_set_strong() */
    uint64_t calls;
    kvi_history_op *ops;
    uint32_t count, cap;
    kvi_map texts, keys;
    uint32_t text_count;
    kvi_buf message; /* describes the violation that the last check has found */
};

/** Makes kv_history_check() require what kv_consistency(7) adds to linearizability in a strong
 *  keyspace: a write whose outcome is unknown cannot take effect after a later write of its key has
 *  succeeded. */
static inline void kvi_history_set_strong(kv_history *h)
{
    h->strong = true;
}

/** Describes the operations on a key that cannot be linearized, one on each line. KV_ENOMEM. */
int kvi_history_describe(kv_history *h, const kvi_history_key *key, const kvi_order_op *ops,
                         uint32_t count) KVI_NODISCARD;

/** Appends bytes in quotes; unprintable ones are escaped. len is the full length, but only the
 *  first `kept` bytes are given. KV_ENOMEM. */
int kvi_history_quote(kvi_buf *out, const uint8_t *bytes, size_t kept, size_t len) KVI_NODISCARD;

#endif
