/*
 * The messages of calls on another node (remote/remote.h): an inquiry, a task, and the report that
 * answers both. Also the outcomes that a client reports (remote/outcomes.h). Each struct is
 * followed by its codec, which defines its bytes (codec.h). The rules of message.h apply.
 *
 * A report has a list of numbers, whose meaning depends on the call. A later version may append
 * numbers: the reader ignores those that it does not know, and takes missing ones for 0.
 */
#ifndef KVI_WIRE_REMOTE_FORMAT_H
#define KVI_WIRE_REMOTE_FORMAT_H

#include "cluster/wire/codec.h"

#define KVI_WIRE_CALL_NAME_MAX     128u
#define KVI_WIRE_NUMBERS_BYTES_MAX (64u << 10)

/** kvi_wire_call.what. A node answers an unknown call with KV_ENOTSUP. */
enum {
    /* The calls of an INQUIRY, which only read. */
    KVI_WIRE_CALL_STATUS = 1,
    KVI_WIRE_CALL_STATS = 2, /* reports the fields of kv_statistics, from `gets` on */
    /* The calls that a TASK message can start. Each returns the fields after `flags` in the call's
     * public report struct. */
    KVI_WIRE_CALL_REPAIR = 3,
    KVI_WIRE_CALL_VERIFY = 4,
    KVI_WIRE_CALL_COMPACT = 5,
    KVI_WIRE_CALL_CHECKPOINT = 6
};

#define KVI_WIRE_UNREACHED_MAX 64u
#define KVI_WIRE_TOO_OLD_MAX   8u

/** A *loss* is the loss of all replicas of some partitions. For each replication factor n, a
 *  member's status has a group of numbers about the last loss. These are the indexes within such a
 *  group. All numbers of the group are 0 if there was no loss. */
enum {
    KVI_WIRE_LOSS_MS, /* the time of the loss, in ms since 1970 */
    /* The fraction of the ring whose keys were lost, in units of 1 / KVI_WIRE_LOSS_WHOLE. */
    KVI_WIRE_LOSS_SHARE,
    KVI_WIRE_LOSS_NEXT_SPACE, /* the keyspaces from this id on were created after the loss */
    KVI_WIRE_LOSS_NUMBERS,
    /* A status has one group of the numbers above for each replication factor n from 1 to 8. From
     * this index on, one bit mask for each n follows. If a keyspace's kvi_wire_loss_bit() is set in
     * the mask for n, the last data loss with that n has spared the keyspace. */
    KVI_WIRE_LOSSES_SPARED = 8 * KVI_WIRE_LOSS_NUMBERS,
    KVI_WIRE_LOSSES_NUMBERS = KVI_WIRE_LOSSES_SPARED + 8
};

#define KVI_WIRE_LOSS_WHOLE  (UINT32_C(1) << 16)
/* Most keyspaces for which a status report can describe data loss. */
#define KVI_WIRE_LOSS_SPACES 1024u

static inline uint64_t kvi_wire_loss_bit(uint32_t space)
{
    return UINT64_C(1) << space % 64;
}

static inline size_t kvi_wire_loss_at(size_t n)
{
    return (n - 1) * KVI_WIRE_LOSS_NUMBERS;
}

/** The indexes of the numbers in the answer to KVI_WIRE_CALL_STATUS. Most are fields of
 *  kv_statistics or kv_member. */
enum {
    KVI_WIRE_STATUS_REFUSES_WRITES,
    KVI_WIRE_STATUS_DISK_BYTES,
    KVI_WIRE_STATUS_DISK_LEFT,
    KVI_WIRE_STATUS_DAMAGED_PLACES,
    KVI_WIRE_STATUS_CLOCK_AHEAD_MS,
    KVI_WIRE_STATUS_CLOCK_BEHIND_MS,
    KVI_WIRE_STATUS_MEMBERS_ALIVE,
    KVI_WIRE_STATUS_HINTS,
    KVI_WIRE_STATUS_CERTIFICATE_ENDS,
    KVI_WIRE_STATUS_CERTIFICATE_HAS_ENDED, /* the certificate has expired, by the cluster's time */
    KVI_WIRE_STATUS_DISK_HANGS,            /* the disk hangs, so the node also refuses writes */
    KVI_WIRE_STATUS_STUCK_HINTS_FOR,       /* a member that is alive, but takes no hints; 0: none */
    /* The first KVI_WIRE_UNREACHED_MAX members that the node does not reach, then zeros. */
    KVI_WIRE_STATUS_UNREACHED,
    KVI_WIRE_STATUS_EPOCH = KVI_WIRE_STATUS_UNREACHED + KVI_WIRE_UNREACHED_MAX, /* ring epoch */
    KVI_WIRE_STATUS_LOSSES,
    KVI_WIRE_STATUS_DISK_RESERVE = KVI_WIRE_STATUS_LOSSES + KVI_WIRE_LOSSES_NUMBERS,
    /* A node on the other side of a split brain that the sender has recently heard from; 0:
     * none. */
    KVI_WIRE_STATUS_FORKED,
    KVI_WIRE_STATUS_BEHIND, /* the node waits for a newer ring document before it serves */
    KVI_WIRE_STATUS_ENCRYPTED,
    KVI_WIRE_STATUS_MEETS, /* the node holds its requests until it knows which members run */
    /* The number of dropped keyspaces plus 1, or 0 if the bitmap LOSS_EXCEPTIONS is empty. That
     * bitmap uses the keyspaces' indexes in the ring document, and dropping a keyspace changes
     * these indexes. So the bitmap is valid only for a receiver whose ring document has the same
     * number of dropped keyspaces. */
    KVI_WIRE_STATUS_DROPPED,
    /* A bitmap of keyspaces that were not affected when some keys lost all their replicas. It
     * supplements the mask LOSSES_SPARED, in which each of these keyspaces shares its bit with an
     * affected keyspace. */
    KVI_WIRE_STATUS_LOSS_EXCEPTIONS,
    /* The ids of up to KVI_WIRE_TOO_OLD_MAX members that the node refuses because their release is
     * too old, padded with zeros. */
    KVI_WIRE_STATUS_TOO_OLD = KVI_WIRE_STATUS_LOSS_EXCEPTIONS + KVI_WIRE_LOSS_SPACES / 8,
    /* The next three numbers describe how current a KV_SERIALIZABLE member's data is, as in its
     * statistics. */
    KVI_WIRE_STATUS_LAST_COMMIT = KVI_WIRE_STATUS_TOO_OLD + KVI_WIRE_TOO_OLD_MAX,
    KVI_WIRE_STATUS_COMMITS_BEHIND,
    KVI_WIRE_STATUS_AWAITS_COPY,
    KVI_WIRE_STATUS_WAS_AWAY, /* the node was recently down or unreachable, and may lack writes */
    KVI_WIRE_STATUS_NUMBERS
};

/** Returns the bit that marks the keyspace with this index as unaffected by the data loss that is
 *  reported for the replication factor n. The bit is in the status number
 *  KVI_WIRE_STATUS_LOSS_EXCEPTIONS + index / 8. */
static inline uint64_t kvi_wire_exception_bit(size_t index, unsigned n)
{
    return UINT64_C(1) << (index % 8 * 8 + n - 1);
}

typedef struct kvi_wire_call {
    uint64_t id;
    uint8_t what;
    uint32_t timeout_ms; /* how much longer the sender waits */
    kvi_slice name;      /* the name of a checkpoint */
} kvi_wire_call;

KVI_WIRE_CODEC kvi_wire_code_call(kvi_wire_io io, kvi_wire_call *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u8(io, &m->what);
    kvi_wire_varint32(io, &m->timeout_ms);
    kvi_wire_bytes(io, &m->name, KVI_WIRE_CALL_NAME_MAX);
    return NULL;
}

typedef struct kvi_wire_report {
    uint64_t id;
    bool running; /* the task has not ended; err, text and numbers are empty */
    int32_t err;
    kvi_slice text;    /* the error detail; in a status without an error, the version of libkv */
    kvi_slice numbers; /* the reported numbers, as consecutive varints */
} kvi_wire_report;

KVI_WIRE_CODEC kvi_wire_code_report(kvi_wire_io io, kvi_wire_report *m)
{
    kvi_field_reader numbers;

    kvi_wire_varint64(io, &m->id);
    kvi_wire_bool(io, &m->running);
    kvi_wire_err(io, &m->err);
    kvi_wire_detail(io, &m->text);
    kvi_wire_bytes(io, &m->numbers, KVI_WIRE_NUMBERS_BYTES_MAX);
    if (!kvi_wire_checks(io) || m->numbers.len == 0)
        return NULL;
    numbers = kvi_field_reader_of(m->numbers);
    while (!numbers.why && kvi_field_left(&numbers) > 0)
        (void)kvi_field_get_varint64(&numbers);
    return numbers.why ? "its numbers are malformed" : NULL;
}

/* The most bytes of an encoded histogram. A histogram is empty, or a sequence of varints. The first
 * two are the sum of its samples and the longest sample, in nanoseconds. Then follow the index and
 * the count of each bucket of kv_latency that has samples. */
#define KVI_WIRE_LATENCY_BYTES_MAX (2 * 10 + KV_LATENCY_BUCKETS * (2 + 10))

typedef struct kvi_wire_outcomes {
    uint64_t gets, writes, failures;
    kvi_slice get_latency, write_latency; /* encoded histograms of the requests' latencies */
} kvi_wire_outcomes;

KVI_WIRE_CODEC kvi_wire_code_outcomes(kvi_wire_io io, kvi_wire_outcomes *m)
{
    kvi_wire_varint64(io, &m->gets);
    kvi_wire_varint64(io, &m->writes);
    kvi_wire_varint64(io, &m->failures);
    kvi_wire_bytes(io, &m->get_latency, KVI_WIRE_LATENCY_BYTES_MAX);
    kvi_wire_bytes(io, &m->write_latency, KVI_WIRE_LATENCY_BYTES_MAX);
    return NULL;
}

#endif
