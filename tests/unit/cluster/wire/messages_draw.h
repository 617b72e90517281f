/*
 * Draws the parts of messages; see messages.h.
 */
#ifndef KVT_UNIT_WIRE_MESSAGES_DRAW_H
#define KVT_UNIT_WIRE_MESSAGES_DRAW_H

#include "unit/cluster/wire/messages.h"

static inline uint64_t below(kvt_messages *d, uint64_t n)
{
    return kvt_rng_below(&d->rng, n);
}

/* Draws a number of any magnitude. */
static inline uint64_t any(kvt_messages *d)
{
    return kvt_rng_next(&d->rng) >> below(d, 64);
}

static inline uint32_t any32(kvt_messages *d)
{
    return (uint32_t)any(d);
}

/* Draws a slice of min to max bytes, mostly a short one. */
static inline kvi_slice some(kvt_messages *d, size_t min, size_t max)
{
    size_t most = below(d, 10) ? 30 : sizeof d->bytes / 2;
    size_t len = min + (size_t)below(d, kvi_min_size(max, most) - min + 1);

    return kvi_slice_of(d->bytes + below(d, sizeof d->bytes - len + 1), len);
}

static inline int32_t any_err(kvt_messages *d)
{
    return below(d, 2) ? KV_OK : -(int32_t)(1 + below(d, 200));
}

kvi_wire_generations kvt_draw_generations(kvt_messages *d);
kvi_wire_holders kvt_draw_holders(kvt_messages *d);
kvi_wire_handover kvt_draw_handover(kvt_messages *d);
kvi_wire_register kvt_draw_register(kvt_messages *d);
kvi_wire_register_answer kvt_draw_register_answer(kvt_messages *d);
/** Fills in a PLAN, PROGRESS_ASK or PROGRESS. */
void kvt_draw_of_plans(kvt_messages *d, kvi_wire_message *m);

/** Fills in a message of m->kind with any fields that its codec accepts. */
void kvt_draw_by_codec(kvt_messages *d, kvi_wire_message *m);
/** Returns true if both messages have the same encoding. */
bool kvt_same_by_codec(const kvi_wire_message *a, const kvi_wire_message *b);

#endif
