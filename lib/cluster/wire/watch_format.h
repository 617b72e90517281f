/*
 * The messages of watches: a node opens and polls its stream of changes at a replica
 * (replica/streams.h). Each struct is followed by its codec, which defines its bytes (codec.h). The
 * rules of message.h apply.
 */
#ifndef KVI_WIRE_WATCH_FORMAT_H
#define KVI_WIRE_WATCH_FORMAT_H

#include "cluster/wire/codec.h"

typedef struct kvi_wire_watch {
    uint64_t id;          /* the watching node raises this id to get a new stream */
    uint64_t stream;      /* the replica's id for the stream of changes; 0: none yet */
    uint64_t number;      /* acknowledges all reported changes up to this number */
    uint64_t batch;       /* the sequence number of `edits`, from 1 */
    bool ends;            /* closes the stream; the replica does not answer */
    kvi_wire_items edits; /* kvi_wire_edit: watches to add or drop; resent until confirmed */
} kvi_wire_watch;

KVI_WIRE_CODEC kvi_wire_code_watch(kvi_wire_io io, kvi_wire_watch *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u64(io, &m->stream);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_varint64(io, &m->batch);
    kvi_wire_bool(io, &m->ends);
    kvi_wire_list(io, &m->edits);
    if (!kvi_wire_checks(io))
        return NULL;
    return kvi_wire_edits_valid(m->edits) ? NULL : "its edits are malformed";
}

typedef struct kvi_wire_watch_answer {
    uint64_t id;
    uint64_t stream; /* 0: the replica does not have the stream, or has no memory for a new one */
    uint64_t batch;  /* the latest kvi_wire_watch.batch that the replica has received */
    uint32_t taken;  /* number of subscription edits applied, from the start of `batch` */
    uint64_t number; /* the serial number of the last change in `changes`; 0: `changes` is empty */
    kvi_wire_items changes; /* the oldest unacknowledged changes, as kvi_wire_notice */
} kvi_wire_watch_answer;

KVI_WIRE_CODEC kvi_wire_code_watch_answer(kvi_wire_io io, kvi_wire_watch_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u64(io, &m->stream);
    kvi_wire_varint64(io, &m->batch);
    kvi_wire_varint32(io, &m->taken);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_list(io, &m->changes);
    if (!kvi_wire_checks(io))
        return NULL;
    return kvi_wire_notices_valid(m->changes) ? NULL : "its changes are malformed";
}

#endif
