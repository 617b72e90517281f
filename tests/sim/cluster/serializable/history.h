/*
 * A history of calls on a few keys, and a check that it is strictly serializable. The check
 * searches for one order of all events in which a map gives every answer, as that of Wing and Gong
 * does for linearizability. It knows nothing of the store's commits.
 *
 * 1. An event has guards and writes, and takes effect at one moment between its begin and its end.
 *    Its guards must hold at that moment. A read is an event without writes.
 * 2. An uncertain write may take effect after its end, but not after a write that its node has
 *    begun since then. Unless it is known to have taken effect, it may also be left out.
 * 3. Values are positive numbers, and 0 stands for none. A key never has the same value twice,
 *    which keeps the search short.
 * 4. The upper bits of a value are its *expiry*. A touch replaces them, and an addition neither
 *    sees nor changes them. A value with C12_SOON may vanish at any moment, and never returns.
 */
#ifndef KVT_SIM_C12_HISTORY_H
#define KVT_SIM_C12_HISTORY_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#define C12_SPACES  2u
#define C12_KEYS    6u
/* A slot is a key in a keyspace. The last one is the only key of a keyspace that clients drop. */
#define C12_SCRATCH (C12_SPACES * C12_KEYS)
#define C12_SLOTS   (C12_SCRATCH + 1)

#define C12_EXPIRY_SHIFT 51u
#define C12_SOON         INT64_C(4095) /* the greatest expiry; 0: none */

enum c12_fate {
    C12_DONE,    /* it has taken effect before its end */
    C12_LATE,    /* it was uncertain, and has taken effect */
    C12_MAYBE,   /* it was uncertain */
    C12_NOTHING, /* it has had no effect, and the check ignores it */
};

typedef struct c12_event {
    const char *call; /* for reports, like the next two */
    unsigned id, machine;
    uint64_t node;
    uint64_t begin, end; /* of one clock, which never gives the same time twice */
    enum c12_fate fate;
    size_t follows; /* 1 + the index of an event that takes effect before it; 0: none */
    /* Bits of slots. The slot must have the value in `seen`; must have another; gets the value in
     * `written`; grows by that; gets the expiry of that. */
    uint32_t equal, unequal, sets, adds, touches;
    int64_t seen[C12_SLOTS], written[C12_SLOTS];
} c12_event;

typedef struct c12_history {
    c12_event *events; /* owned; a zeroed history is empty */
    size_t count, capacity;
} c12_history;

enum c12_verdict { C12_SERIALIZABLE, C12_VIOLATED, C12_UNDECIDED };

static inline int64_t c12_expiry_of(int64_t value)
{
    return value >> C12_EXPIRY_SHIFT;
}

static inline int64_t c12_with_expiry(int64_t value, int64_t expiry)
{
    return (value & ((INT64_C(1) << C12_EXPIRY_SHIFT) - 1)) | expiry << C12_EXPIRY_SHIFT;
}

/** Returns the bits of the slots that the event writes. */
static inline uint32_t c12_event_writes(const c12_event *e)
{
    return e->sets | e->adds | e->touches;
}

static inline void c12_event_see(c12_event *e, unsigned slot, int64_t value)
{
    e->equal |= 1u << slot;
    e->seen[slot] = value;
}

static inline void c12_event_set(c12_event *e, unsigned slot, int64_t value)
{
    e->sets |= 1u << slot;
    e->written[slot] = value;
}

/** Prints an event on one line. */
void c12_event_print(const c12_event *e, FILE *out);

/** Appends a copy of the event, and returns its index. */
size_t c12_history_add(c12_history *h, const c12_event *e);
void c12_history_deinit(c12_history *h);

/** Searches for an order. If it finds none, it describes the furthest attempt in `report`, which
 *  may be NULL. */
enum c12_verdict c12_history_check(const c12_history *h, FILE *report);

#endif
