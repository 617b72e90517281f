/*
 * The messages of tombstone collection (tombstones/gc.h).
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_TOMBSTONES_FORMAT_H
#define KVI_WIRE_TOMBSTONES_FORMAT_H

#include "cluster/wire/codec.h"

/** Asks a member which versions of some keys it has. Once all members have agreed to remove these
 *  versions, the message is sent again with `remove`, and the member removes them. For an item with
 *  an object size of 0, the member keeps the object, and only prunes its version vector
 *  (kvi_object_prune_actors()). */
typedef struct kvi_wire_collect {
    uint64_t id, epoch, generation;
    uint32_t space;
    bool remove;
    kvi_wire_items items; /* kvi_wire_digest, 1 to KVI_WIRE_COLLECT_MAX */
} kvi_wire_collect;

KVI_WIRE_CODEC kvi_wire_code_collect(kvi_wire_io io, kvi_wire_collect *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_varint64(io, &m->generation);
    kvi_wire_varint32(io, &m->space);
    kvi_wire_bool(io, &m->remove);
    kvi_wire_list(io, &m->items);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->generation == 0 || m->generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    if (m->items.count == 0 || m->items.count > KVI_WIRE_COLLECT_MAX)
        return "it has no keys or too many";
    return kvi_wire_digests_valid(m->items) ? NULL : "its keys are malformed";
}

enum {
    KVI_WIRE_HAS_NOTHING = 0,
    /* The member has the version that the request names, and agrees to its removal. */
    KVI_WIRE_HAS_IT = 1,
    KVI_WIRE_HAS_OTHER = 2 /* the member has another version, or one that is too recent */
};

typedef struct kvi_wire_collect_answer {
    uint64_t id;
    int32_t err;
    uint64_t generation; /* with KV_ECONFLICT: the member's latest tombstone generation; else 0 */
    kvi_slice has;       /* one byte per key, KVI_WIRE_HAS_…; empty with an error */
} kvi_wire_collect_answer;

KVI_WIRE_CODEC kvi_wire_code_collect_answer(kvi_wire_io io, kvi_wire_collect_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_varint64(io, &m->generation);
    kvi_wire_bytes(io, &m->has, KVI_WIRE_COLLECT_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if ((m->err != 0) == (m->has.len > 0))
        return "it must have either an error or keys";
    if (m->generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    for (size_t i = 0; i < m->has.len; i++)
        if (kvi_slice_bytes(m->has)[i] > KVI_WIRE_HAS_OTHER)
            return "the state of a key is unknown";
    return NULL;
}

typedef struct kvi_wire_generation {
    uint32_t range; /* the partition's token range, as kvi_ring_range() returns it */
    uint64_t generation;
} kvi_wire_generation;

KVI_WIRE_CODEC kvi_wire_code_generation(kvi_wire_io io, kvi_wire_generation *m)
{
    kvi_wire_varint32(io, &m->range);
    kvi_wire_varint64(io, &m->generation);
    if (!kvi_wire_checks(io))
        return NULL;
    return m->generation == 0 || m->generation > KVI_WIRE_COUNTER_MAX
               ? "its generation is out of range"
               : NULL;
}

#define KVI_WIRE_GENERATION_LEN 12u /* length of an item of GENERATIONS or HANDOVER */
#define KVI_WIRE_FORMER_LEN     4u  /* length of an item of kvi_wire_holders.former */

typedef struct kvi_wire_generations {
    bool answer;
    /* Empty in a request. An answer has an item (token range u32, generation u64) for each range
     * whose tombstone generation is higher than that of its parent, the range from which it was
     * split. */
    kvi_slice list;
} kvi_wire_generations;

KVI_WIRE_CODEC kvi_wire_code_generations(kvi_wire_io io, kvi_wire_generations *m)
{
    kvi_wire_bool(io, &m->answer);
    kvi_wire_bytes(io, &m->list, KVI_WIRE_GENERATIONS_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    return m->list.len % KVI_WIRE_GENERATION_LEN != 0 || (!m->answer && m->list.len > 0)
               ? "its list is malformed"
               : NULL;
}

/** Tells which members may still hold keys of a partition although they are no longer in its
 *  preference list (tombstones/holders.h). The receiver answers with its own knowledge. */
typedef struct kvi_wire_holders {
    uint64_t epoch; /* epoch of the ring document that the indexes below refer to */
    bool answer;
    uint64_t generation; /* the highest tombstone generation that any member has reported */
    /* A bit for each member of the ring document, the lowest bit first. It is set if the sender
     * knows which partitions that member may hold. */
    kvi_slice known;
    /* The partitions that members may still hold from earlier rings. The items (member index u16,
     * partition u16) are sorted by member. */
    kvi_slice former;
} kvi_wire_holders;

KVI_WIRE_CODEC kvi_wire_code_holders(kvi_wire_io io, kvi_wire_holders *m)
{
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_bool(io, &m->answer);
    kvi_wire_varint64(io, &m->generation);
    kvi_wire_bytes(io, &m->known, KVI_WIRE_KNOWN_MAX);
    kvi_wire_bytes(io, &m->former, (size_t)KVI_WIRE_FORMER_MAX * KVI_WIRE_FORMER_LEN);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    return m->former.len % KVI_WIRE_FORMER_LEN != 0 ? "its list is malformed" : NULL;
}

/** Requests or returns the tombstone generations of partitions. The requesting node is being added
 *  to the preference lists of these partitions (tombstones/handover.h). */
typedef struct kvi_wire_handover {
    uint64_t epoch; /* epoch of the ring document that contains the ring change */
    bool answer;
    /* The items (partition u32, generation u64), sorted by partition. In a request, each generation
     * is 0. */
    kvi_slice list;
} kvi_wire_handover;

KVI_WIRE_CODEC kvi_wire_code_handover(kvi_wire_io io, kvi_wire_handover *m)
{
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_bool(io, &m->answer);
    kvi_wire_bytes(io, &m->list, KVI_WIRE_GENERATIONS_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->list.len % KVI_WIRE_GENERATION_LEN != 0)
        return "its list is malformed";
    for (size_t at = 0; at < m->list.len; at += KVI_WIRE_GENERATION_LEN)
        if (kvi_get_u64(kvi_slice_bytes(m->list) + at + 4) > KVI_WIRE_COUNTER_MAX)
            return "a generation is out of range";
    return NULL;
}

#endif
