/*
 * The messages of a channel between a client and a member of a KV_SERIALIZABLE cluster
 * (channel/channel.h). Each struct is followed by its codec, which defines its bytes (codec.h). The
 * rules of message.h apply.
 *
 * Bodies are opaque here. They consist of the strings and operations of commits/commit_format.h,
 * and their keys are physical. An *entry* is a put whose value ends with its version, or a delete
 * for a key without a value.
 *
 *   call      its body                       the answer's body, and its numbers
 *   OPEN                                     the member's limit for values
 *   GET       the keys                       an entry without a key for each of the first keys
 *   PAGE      the bounds `from` and `to`     the first entries in its direction
 *   ESTIMATE  the bounds                     the keys and the bytes
 *   WATCH     the bytes of a key or prefix
 *   CHANGES                                  the keys that have changed; 1 if any key may have
 *   FENCE     the id of a channel, u64
 *   WRITE     operations                     the version and the sum; after a conflict, the entry
 *                                            of the written key if `wants_current`
 *   CREATE    the name, then the record, of a keyspace (api/keyspace_format.h)
 *   DROP      the same
 */
#ifndef KVI_WIRE_CHANNEL_FORMAT_H
#define KVI_WIRE_CHANNEL_FORMAT_H

#include "cluster/wire/codec.h"

#define KVI_WIRE_RELEASES_MAX 64u /* most snapshots and watches that one call releases */

enum kvi_wire_channel_what {
    /* Asks again about a call that the member has received; omits the body. */
    KVI_WIRE_CHANNEL_POLL,
    KVI_WIRE_CHANNEL_ACK,   /* confirms that the client still uses the channel */
    KVI_WIRE_CHANNEL_CLOSE, /* ends the channel; no answer */
    KVI_WIRE_CHANNEL_OPEN,
    KVI_WIRE_CHANNEL_FOLLOW, /* does nothing, and ends after the channel's earlier calls */
    KVI_WIRE_CHANNEL_GET,
    KVI_WIRE_CHANNEL_PAGE,
    KVI_WIRE_CHANNEL_ESTIMATE,
    KVI_WIRE_CHANNEL_WATCH, /* starts a watch, which collects changed keys at the member */
    /* Fetches a watch's changed keys, and takes a snapshot in which to read them. */
    KVI_WIRE_CHANNEL_CHANGES,
    KVI_WIRE_CHANNEL_FENCE, /* FENCE and the kinds after it go through the commit log */
    KVI_WIRE_CHANNEL_WRITE,
    KVI_WIRE_CHANNEL_CREATE,
    KVI_WIRE_CHANNEL_DROP
};

/** Whether the member keeps the snapshot of a call for later reads: never, only if the answer
 *  leaves more to read, or always. The call's id is then the snapshot's handle. */
enum { KVI_WIRE_KEEP_NEVER, KVI_WIRE_KEEP_IF_MORE, KVI_WIRE_KEEP_ALWAYS };

typedef struct kvi_wire_channel_call {
    uint64_t id;
    uint64_t channel; /* the channel's id; 0 in an OPEN */
    uint8_t what;     /* enum kvi_wire_channel_what */
    uint64_t after;   /* id of the last earlier call that the client still waits for; 0: none */
    uint64_t least;   /* the client no longer waits for any call with a lower id */
    uint32_t timeout_ms;
    /* A time on the commit log's clock. A write is refused from this time on, and a FENCE call
     * expires at this time. */
    uint64_t deadline_ms;
    uint64_t handle; /* the snapshot to read from, or the watch; 0: none */
    uint8_t keep;    /* KVI_WIRE_KEEP_…: whether the member keeps the call's snapshot */
    bool reverse, prefix, wants_current;
    uint32_t limit;     /* most entries in a page; in an OPEN, the client's largest value size */
    kvi_slice releases; /* the handles of the snapshots and watches to release, u64 each */
    kvi_slice body;
} kvi_wire_channel_call;

KVI_WIRE_CODEC kvi_wire_code_channel_call(kvi_wire_io io, kvi_wire_channel_call *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u64(io, &m->channel);
    kvi_wire_u8(io, &m->what);
    kvi_wire_varint64(io, &m->after);
    kvi_wire_varint64(io, &m->least);
    kvi_wire_varint32(io, &m->timeout_ms);
    kvi_wire_varint64(io, &m->deadline_ms);
    kvi_wire_varint64(io, &m->handle);
    kvi_wire_u8(io, &m->keep);
    kvi_wire_bool(io, &m->reverse);
    kvi_wire_bool(io, &m->prefix);
    kvi_wire_bool(io, &m->wants_current);
    kvi_wire_varint32(io, &m->limit);
    kvi_wire_bytes(io, &m->releases, KVI_WIRE_RELEASES_MAX * sizeof(uint64_t));
    kvi_wire_bytes(io, &m->body, KVI_WIRE_ENVELOPE_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->what > KVI_WIRE_CHANNEL_DROP || m->keep > KVI_WIRE_KEEP_ALWAYS)
        return "its request is not defined";
    return m->releases.len % sizeof(uint64_t) != 0 ? "a handle is truncated" : NULL;
}

enum kvi_wire_channel_state {
    KVI_WIRE_CHANNEL_DONE,
    KVI_WIRE_CHANNEL_RUNNING, /* the member has received the call, which has not ended */
    KVI_WIRE_CHANNEL_REFUSED, /* the member has no space for the call now */
    KVI_WIRE_CHANNEL_GONE,    /* the member does not know the channel */
    KVI_WIRE_CHANNEL_PROBE,   /* the member asks whether the client still uses the channel */
    KVI_WIRE_CHANNEL_NEWS     /* the member reports that keys of the watch `id` have changed */
};

typedef struct kvi_wire_channel_answer {
    uint64_t id;
    uint64_t channel;
    uint8_t state; /* enum kvi_wire_channel_state */
    /* The call's result or, if the call is not done yet, why the member cannot serve it now. */
    int32_t err;
    /* time_ms is the present time of the commit log. offset_ms is that time minus the wall clock,
     * in two's complement (commits/commit_format.h). */
    uint64_t time_ms, offset_ms;
    bool has_view; /* the member has taken the call's snapshot; set even if the read has failed */
    bool kept;     /* the member keeps the snapshot or watch, with the call's id as its handle */
    bool more;     /* the body does not have all requested keys */
    uint64_t view_ms; /* the time at which expiry is judged in the call's snapshot */
    uint8_t durability;
    uint64_t numbers[2];
    kvi_slice detail, body;
} kvi_wire_channel_answer;

KVI_WIRE_CODEC kvi_wire_code_channel_answer(kvi_wire_io io, kvi_wire_channel_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u64(io, &m->channel);
    kvi_wire_u8(io, &m->state);
    kvi_wire_err(io, &m->err);
    kvi_wire_varint64(io, &m->time_ms);
    kvi_wire_varint64(io, &m->offset_ms);
    kvi_wire_bool(io, &m->has_view);
    kvi_wire_bool(io, &m->kept);
    kvi_wire_bool(io, &m->more);
    kvi_wire_varint64(io, &m->view_ms);
    kvi_wire_u8(io, &m->durability);
    kvi_wire_varint64(io, &m->numbers[0]);
    kvi_wire_varint64(io, &m->numbers[1]);
    kvi_wire_detail(io, &m->detail);
    kvi_wire_bytes(io, &m->body, KVI_WIRE_ENVELOPE_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->state > KVI_WIRE_CHANNEL_NEWS)
        return "its state is not defined";
    return (m->time_ms | m->view_ms) > INT64_MAX / 4 ? "its time is too late" : NULL;
}

#endif
