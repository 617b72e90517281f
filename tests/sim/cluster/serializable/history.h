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
 *    sees nor changes them. A value with SERIAL_SOON may vanish at any moment, and never returns.
 */
#ifndef KVT_SIM_SERIALIZABLE_HISTORY_H
#define KVT_SIM_SERIALIZABLE_HISTORY_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#define SERIAL_SPACES  2u
#define SERIAL_KEYS    6u
/* A slot is a key in a keyspace. The last one is the only key of a keyspace that clients drop. */
#define SERIAL_SCRATCH (SERIAL_SPACES * SERIAL_KEYS)
#define SERIAL_SLOTS   (SERIAL_SCRATCH + 1)

#define SERIAL_EXPIRY_SHIFT 51u
#define SERIAL_SOON         INT64_C(4095) /* the greatest expiry; 0: none */

enum serial_fate {
    SERIAL_DONE,    /* it has taken effect before its end */
    SERIAL_LATE,    /* it was uncertain, and has taken effect */
    SERIAL_MAYBE,   /* it was uncertain */
    SERIAL_NOTHING, /* it has had no effect, and the check ignores it */
};

typedef struct serial_event {
    const char *call; /* for reports, like the next two */
    unsigned id, machine;
    uint64_t node;
    uint64_t begin, end; /* of one clock, which never gives the same time twice */
    enum serial_fate fate;
    size_t follows; /* 1 + the index of an event that takes effect before it; 0: none */
    /* Bits of slots. The slot must have the value in `seen`; must have another; gets the value in
     * `written`; grows by that; gets the expiry of that. */
    uint32_t equal, unequal, sets, adds, touches;
    int64_t seen[SERIAL_SLOTS], written[SERIAL_SLOTS];
} serial_event;

typedef struct serial_history {
    serial_event *events; /* owned; a zeroed history is empty */
    size_t count, capacity;
} serial_history;

enum serial_verdict { SERIAL_SERIALIZABLE, SERIAL_VIOLATED, SERIAL_UNDECIDED };

static inline int64_t serial_expiry_of(int64_t value)
{
    return value >> SERIAL_EXPIRY_SHIFT;
}

static inline int64_t serial_with_expiry(int64_t value, int64_t expiry)
{
    return (value & ((INT64_C(1) << SERIAL_EXPIRY_SHIFT) - 1)) | expiry << SERIAL_EXPIRY_SHIFT;
}

/** Returns the bits of the slots that the event writes. */
static inline uint32_t serial_event_writes(const serial_event *e)
{
    return e->sets | e->adds | e->touches;
}

static inline void serial_event_see(serial_event *e, unsigned slot, int64_t value)
{
    e->equal |= 1u << slot;
    e->seen[slot] = value;
}

static inline void serial_event_set(serial_event *e, unsigned slot, int64_t value)
{
    e->sets |= 1u << slot;
    e->written[slot] = value;
}

/** Prints an event on one line. */
void serial_event_print(const serial_event *e, FILE *out);

/** Appends a copy of the event, and returns its index. */
size_t serial_history_add(serial_history *h, const serial_event *e);
void serial_history_deinit(serial_history *h);

/** Searches for an order. If it finds none, it describes the furthest attempt in `report`, which
 *  may be NULL. */
enum serial_verdict serial_history_check(const serial_history *h, FILE *report);

#endif
