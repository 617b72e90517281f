/*
 * The bytes of requests and commits, in messages and on disk, and the records of the commit log
 * (commit_log.h). Fixed-width numbers are little-endian. A varint is LEB128, and a string is its
 * length as a varint, followed by its bytes.
 *
 *   operation  kind u8, number varint (two's complement), key string, value string
 *   request    id u64, base u64, its operations as one string
 *   entry      id u64, result u8, length u32, and that many bytes. The result is 0, an error code
 *              without its sign, or KVI_ENTRY_VALIDATE. With 0 the bytes are operations, otherwise
 *              the error detail.
 *   commit     the entries, the summary, the length of the summary u32
 *   summary    version u8, then the fields of kvi_commit_summary in their order, as u64 each,
 *              except: synced u8, slots and expiries as strings
 *   page       operations of the kind KVI_OP_PUT, in the order of their keys
 *
 * A request has its conditions before its writes. Entries and pages have only puts, deletes and
 * range deletes, and their values end with a *version*, u64: the position of the put in the log.
 * A member's copy of the data stores the values with their versions. Its keys are the physical keys
 * of a standalone store, prefixed with the byte KVI_KEYSPACE_SERIAL.
 *
 * The keyspace KVI_KEYSPACE_COMMITS has these records:
 *
 *   'c', start u64 big-endian  a commit. The one after the last applied is only accepted.
 *   's'  the state of the copy: version u8; the offset below which the log is deleted, u64; the key
 *        at which a transfer continues as a string, empty if the copy is whole; the last applied
 *        commit without its entries, as a string
 *   'v'  the vote: version u8, restored u8, then the other fields of kvi_vote_record as u64 each
 */
#ifndef KVI_COMMITS_COMMIT_FORMAT_H
#define KVI_COMMITS_COMMIT_FORMAT_H

#include "cluster/paxos/acceptor.h"
#include "engine/lsm/keyspace.h"
#include "system/base/field.h"

#define KVI_COMMIT_FORMAT     1u
#define KVI_COMMIT_RECORD     'c'
#define KVI_COMMIT_STATE      's'
#define KVI_COMMIT_VOTE       'v'
#define KVI_COMMIT_RECORD_LEN 10u /* bytes of the key of a commit */
/* Bytes of a slot: a node id, and the value that is stored for that node. */
#define KVI_COMMIT_SLOT_LEN   16u
#define KVI_COMMIT_SPAN_LEN   16u /* bytes of an encoded time interval: its start and its end */
#define KVI_COMMIT_SPANS_MAX  16u
#define KVI_ENTRY_HEAD_LEN    13u
/* The result of a request whose reads the sequencer could not validate. The node that sent the
 * request must validate them itself. */
#define KVI_ENTRY_VALIDATE    255u

enum kvi_op_kind {
    KVI_OP_PUT = 1, /* `number` is the expiry as kvi_lsm_expiry_after() returns it, or 0 */
    KVI_OP_DELETE,
    KVI_OP_DELETE_RANGE, /* value: the end of the range, exclusive */
    KVI_OP_ADD,          /* `value` is the delta (u64). A new key gets `number` as in KVI_OP_PUT */
    KVI_OP_TOUCH,        /* renews the expiry; `number` has the same meaning as in KVI_OP_PUT */
    KVI_OP_IF_ABSENT,
    KVI_OP_IF_PRESENT,
    KVI_OP_IF_VERSION,   /* the key must have the version `number`; 0: it must have no value */
    KVI_OP_IF_KEYSPACE,  /* a condition: `key`, the key of a keyspace's record, must exist */
    KVI_OP_IF_UNCHANGED, /* no key in [key, value) has changed since the request's `base` */
    /* The commit's time is below `number`, the expiry time of a value that was read. */
    KVI_OP_IF_BEFORE,
    KVI_OP_NEEDED,     /* the request is accepted on a full disk, too */
    KVI_OP_IF_VALUE,   /* the key has this value */
    KVI_OP_IF_UNFENCED /* the key has no value, and the commit's time is below the number */
};

typedef struct kvi_commit_op {
    uint8_t kind; /* enum kvi_op_kind */
    int64_t number;
    kvi_slice key, value;
} kvi_commit_op;

typedef struct kvi_commit_request {
    uint64_t id;
    uint64_t base; /* the log position at which the request's reads were made or validated */
    kvi_slice ops;
} kvi_commit_request;

typedef struct kvi_commit_entry {
    uint64_t id;
    uint8_t result;
    kvi_slice body;
} kvi_commit_entry;

/** The summary of a commit. It is all that a node needs to keep of its last commit after applying
 *  the commit's entries. */
typedef struct kvi_commit_summary {
    uint64_t number;       /* counts commits from 1; 0: the state of a new cluster */
    uint64_t id, previous; /* the random ids of this commit and of the previous one */
    /* Paxos ballot counter of the last recovery (commit_log.h, "Recovery"); 0: there was none. */
    uint64_t era;
    uint64_t start, end; /* the commit's log offsets; `end` is the `start` of the next commit */
    uint64_t keep;       /* every member has durably applied the log up to this offset */
    uint64_t epoch;      /* the ring epoch in which this commit was first proposed */
    /* time_ms decides which values have expired, and never goes back. It is the wall clock plus
     * offset_ms. */
    int64_t time_ms, offset_ms;
    bool synced; /* the voters have write-ahead logs */
    /* For each member that has written, the request id that the member's next request must name as
     * its predecessor. */
    kvi_slice slots;
    kvi_slice expiries; /* ascending time intervals that cover all expiry times after time_ms */
} kvi_commit_summary;

typedef struct kvi_state_record {
    uint64_t trimmed;
    kvi_slice cursor, last;
} kvi_state_record;

typedef struct kvi_vote_record {
    bool restored;
    /* The node id, a hash of the cluster's UUID, and kvi_lsm_copy() when the record was written. If
     * the current values differ, the directory was restored or has a new identity. */
    uint64_t node, cluster, copy;
    kvi_paxos_ballot promised, accepted;
    uint64_t number, id; /* the number and id of the accepted commit */
} kvi_vote_record;

/* The functions that append return KV_OK or KV_ENOMEM. Those that read the next item return false
 * at the end of the bytes, and for a malformed item, which also sets r->why. */

/** Appends an operation. If `version` is not 0, it is encoded after the operation's value. */
int kvi_commit_op_append(kvi_buf *out, const kvi_commit_op *op, uint64_t version) KVI_NODISCARD;
bool kvi_commit_op_next(kvi_field_reader *r, kvi_commit_op *op) KVI_NODISCARD;
int kvi_commit_request_append(kvi_buf *out, const kvi_commit_request *q) KVI_NODISCARD;
bool kvi_commit_request_next(kvi_field_reader *r, kvi_commit_request *q) KVI_NODISCARD;
bool kvi_commit_entry_next(kvi_field_reader *r, kvi_commit_entry *e) KVI_NODISCARD;
int kvi_commit_string_append(kvi_buf *out, kvi_slice string) KVI_NODISCARD;

/** Appends the summary s to a commit's entries in out, which completes the commit. */
int kvi_commit_summary_append(kvi_buf *out, const kvi_commit_summary *s) KVI_NODISCARD;

/* The decoding functions return KV_ECORRUPT or KV_EFORMAT for invalid bytes. Their outputs borrow
 * from the input. */

/** Decodes a commit, and checks its summary but not its entries. */
int kvi_commit_decode(kvi_slice bytes, kvi_commit_summary *s, kvi_slice *entries) KVI_NODISCARD;
int kvi_state_record_decode(kvi_slice bytes, kvi_state_record *out) KVI_NODISCARD;
int kvi_vote_record_decode(kvi_slice bytes, kvi_vote_record *out) KVI_NODISCARD;

/** These two functions check that a member can apply the entries of a commit, or a page of keys, to
 *  its data. They set *count to the number of operations. */
int kvi_commit_check_entries(kvi_slice entries, uint32_t *count) KVI_NODISCARD;
int kvi_commit_check_page(kvi_slice page, uint32_t *count) KVI_NODISCARD;
/** Checks that the sequencer can evaluate these requests. */
int kvi_commit_check_requests(kvi_slice requests) KVI_NODISCARD;
/** Checks that the sequencer can evaluate the operations of one request, and counts them. */
int kvi_commit_check_ops(kvi_slice ops, uint32_t *count) KVI_NODISCARD;

/** These two functions replace the contents of `out` with the encoded record. */
int kvi_state_record_encode(const kvi_state_record *record, kvi_buf *out) KVI_NODISCARD;
int kvi_vote_record_encode(const kvi_vote_record *record, kvi_buf *out) KVI_NODISCARD;

/** Writes the key of the commit that begins at an offset. */
static inline kvi_slice kvi_commit_key(uint8_t key[KVI_COMMIT_RECORD_LEN], uint64_t start)
{
    key[0] = KVI_KEYSPACE_COMMITS;
    key[1] = KVI_COMMIT_RECORD;
    kvi_put_be64(key + 2, start);
    return kvi_slice_of(key, KVI_COMMIT_RECORD_LEN);
}

static inline kvi_slice kvi_commit_state_key(void)
{
    static const uint8_t key[] = {KVI_KEYSPACE_COMMITS, KVI_COMMIT_STATE};

    return kvi_slice_of(key, sizeof key);
}

static inline kvi_slice kvi_commit_vote_key(void)
{
    static const uint8_t key[] = {KVI_KEYSPACE_COMMITS, KVI_COMMIT_VOTE};

    return kvi_slice_of(key, sizeof key);
}

/** Returns a bound of the physical keys that hold a member's copy of the data: the inclusive start
 *  or, with `end`, the exclusive end. */
static inline kvi_slice kvi_commit_copy_bound(bool end)
{
    static const uint8_t bounds[] = {KVI_KEYSPACE_SERIAL, KVI_KEYSPACE_SERIAL + 1};

    return kvi_slice_of(&bounds[end], 1);
}

#endif
