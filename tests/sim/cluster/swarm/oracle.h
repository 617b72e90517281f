/*
 * The oracle of the swarm. It records every request with its answer, sees every message, reads
 * every engine, and reports which of the properties below is violated. A report begins with the
 * name of the property. The oracle uses the library's decoders to read objects, but not its merge.
 *
 * Each put writes a unique value, which identifies its request. From the objects in messages and
 * engines the oracle learns which dot belongs to which request.
 *
 * For all keys:
 *   twice    A request has one dot that is ever stored: if it were executed twice, it would have
 *            two. A dot has one value.
 *   acks     When a write returns KV_OK, the number of machines in its receipt is at least w, and
 *            as many hold an object that includes the receipt's context and the write. This is
 *            checked at the answer. A machine may lack the object if it went down,
 *            has a failing disk, or has delivered its copy to the owner since the request began.
 *            The counts of KV_EUNCERTAIN must be true as well, but may be below w.
 *   fallback A write with KV_PRIMARIES_ONLY counts no fallback replica.
 *   refusal  The value of a request that was refused, canceled or timed out before it was executed
 *            never appears anywhere.
 *   read     A value that is read was put to this key.
 *   seen     A get from primaries only that begins after a write was acknowledged has seen the
 *            write, if their primaries overlap (the receipt's primaries + r > n). At the end every
 *            replica has seen it, whatever the receipt says.
 *   live     A request at a machine that stays up ends within twice its timeout, not counting the
 *            time in which the machine was paused or blocked.
 *   the end  All primaries hold the same bytes, and there are no hints.
 *   spread   If no machine went down and no disk was full, the primaries are equal without read or
 *            anti-entropy: a write continues until each has it, acknowledged or not. The exception
 *            is an unacknowledged write that ends while all disks hang (oracle_final.c).
 *
 * Keys of SWARM_CONTEXTS are written and deleted only with the context of an earlier call. So the
 * oracle knows which requests each write replaces: those whose dots its context covers.
 *   durable  A value that was seen and is gone was covered by the context of a request that was not
 *            refused. In the final state that request must be included in the object, or be a
 *            delete, or be forgotten by a collection (see below).
 *   context  The context in the answer to a write covers the write itself, and otherwise only
 *            what the write had seen, and versions that are replaced already.
 *   replaced A version that the context of an acknowledged request covers is not in the final
 *            state, nor in the result of a get that must have seen that request. No version in the
 *            final state covers another one there.
 *
 * Keys of SWARM_BLIND and SWARM_NEVER_DELETED are written without contexts. A put replaces the
 * versions that its first phase finds, which the client does not learn.
 *   durable  If an acknowledged put is missing at the end, there is a write to its key that did not
 *            end before it began.
 *   unseen   A put without KV_OVERWRITE replaces at most one value. The object with the put shows
 *            what its origin knew: if the put's value is the only one, the origin had
 *            seen everything in that object except the put. Objects that have seen the same have
 *            the same siblings. So if any object was found in that state with several values, the
 *            put has replaced them all, which is a violation. States that were never found are not
 *            checked, nor are puts that overlap with another write at their issuer.
 *   deleted  A delete that reads primaries only has seen every write that was acknowledged before
 *            it began, if their primaries overlap. A later get from primaries only shows nothing
 *            that an acknowledged delete has seen, if their primaries overlap.
 *   nothing  A get finds a value of a key that is never deleted if it begins after a put was
 *            acknowledged by primaries only, and w + r > n: the r replicas of a get are primaries,
 *            or fallback replicas that hold something.
 *
 * When a tombstone collection asks about an object (tombstones/gc.h), replicas may forget the
 * actors that have no value in it. Where a property says that a write was seen, it may be forgotten
 * in this way instead. All other writes of the key are checked as before.
 *   buried   After all members have agreed on an object, no get that begins later and no final
 *            state shows a value that the object had replaced.
 *
 * While the ring changes, a receipt may refer to the owners before or after the change. Then only
 * the number of holders is checked, and properties that need overlapping primaries only for writes
 * with KV_PRIMARIES_ONLY. If a node has died permanently, `spread` is not checked.
 *
 * If the policy changes, a request may have used each one that a machine had while it ran. The
 * primaries overlap if they do so by each policy of the read. A write is on w primaries of each of
 * its own policies, and on all primaries of a later one.
 *
 * Last-write-wins keyspaces: twice (a dot is a stamp), acks, refusal, read, live, the end and
 * spread, and also:
 *   durable  The final version, or a tombstone that was collected, has at least the stamp of each
 *            acknowledged write. The answer to a batch has no context, so the oracle learns its
 *            stamp from the messages, or from the engines at the answer. If a put appears in
 *            neither, its stamp is at least the time of its origin's clock.
 *
 * One oracle per run. It keeps the text of the first violation, and counts the others.
 */
#ifndef KVT_SIM_SWARM_ORACLE_H
#define KVT_SIM_SWARM_ORACLE_H

#include "cluster/vclock/object.h"
#include "cluster/wire/envelope.h"
#include "sim/cluster/swarm/cluster.h"
#include "system/base/hash.h"

#define SWARM_OPS_LIMIT    4096u
#define SWARM_KNOWN_LIMIT  8192u /* objects whose dots were learned already */
#define SWARM_CROWDED_MAX  4096u /* remembered states with several values */
#define SWARM_POLICIES_MAX 64u
#define SWARM_OUTCOMES     32u
#define SWARM_VALUE_MAX    65500u

/** A request with its result. */
typedef struct swarm_op {
    uint32_t id;  /* its number, from 1 */
    uint8_t call; /* KV_REQUEST_… */
    unsigned key, machine;
    uint8_t asked_r, asked_w; /* as in its kv_op */
    uint64_t policies;        /* a bit for each of swarm_oracle.policies that it may have used */
    uint8_t r, w;             /* as numbers of replicas: the lowest by those policies */
    bool primaries_only, overwrite;
    bool canceled; /* kv_cancel() was called */
    uint32_t timeout_ms;
    uint64_t ticket;
    uint64_t begin_ns, end_ns; /* end_ns 0: in progress */
    uint64_t idle_ns, downs;   /* of its machine, at the start of the request */
    bool has_given;            /* the request had a context */
    kvi_vv given, made;        /* the context of the request, and that of its result */
    int err;
    uint8_t acks, primaries, fallbacks;
    bool forbidden;     /* it was refused, so its value must never appear */
    uint64_t buried_ns; /* when a collection has agreed that its value is replaced; 0: never */
    bool dot_known;
    bool stored; /* its value was seen elsewhere than in the messages of its origin */
    kvi_dot dot; /* the latest one */
    /* Last write wins: a lower bound of its stamp, by its machine's clock meanwhile. */
    kvi_dot least;
} swarm_op;

/** The value that a dot stands for. */
typedef struct swarm_content {
    kvi_dot dot;
    uint32_t id;  /* of the request; 0: a tombstone */
    bool dropped; /* its origin has sent the request with another dot since */
    bool unkept;  /* all disks hung when its origin last sent it, so no node could keep a hint */
} swarm_content;

typedef struct swarm_contents {
    swarm_content *items;
    unsigned count, cap;
} swarm_contents;

/** What tombstone collections have done with a key. */
typedef struct swarm_collected {
    kvi_vv dead;     /* the dots that replicas may forget */
    kvi_vv asked;    /* those of the last object that was asked about */
    uint64_t digest; /* of that object */
    bool removed;    /* its removal was ordered */
    bool unknown;    /* a removal named an object that the oracle could not read: any dot may go */
} swarm_collected;

/** A policy of the default keyspace, in numbers of replicas. */
typedef struct swarm_quorums {
    uint8_t n, r, w;
    uint64_t seen_ns; /* when a machine last had it in its ring document, or in the target */
} swarm_quorums;

typedef struct swarm_oracle {
    swarm_cluster *cluster;
    swarm_op *ops;
    unsigned count;
    unsigned open;                              /* requests in progress */
    swarm_quorums policies[SWARM_POLICIES_MAX]; /* up to one with n = 0 */
    swarm_contents contents[SWARM_KEYS];
    uint64_t known[SWARM_KNOWN_LIMIT];
    uint64_t crowded[SWARM_CROWDED_MAX]; /* hashes of the version vectors of objects with several
                                         values */
    /* when it last delivered a hint for the key */
    uint64_t handed_ns[SWARM_KEYS][SWARM_MACHINES_MAX];
    swarm_collected collected[SWARM_KEYS];
    uint64_t removals; /* of deleted keys, ordered by collections */
    kvi_buf look;
    bool final; /* the final state is being checked */
    uint64_t violations;
    uint64_t outcomes[SWARM_OUTCOMES]; /* by -err */
    uint64_t looks, messages, digest;
    unsigned most_siblings;
    char why[512];
} swarm_oracle;

void oracle_init(swarm_oracle *o, swarm_cluster *c);
void oracle_deinit(swarm_oracle *o);

/** Writes the value of a put to out, and returns its length. */
size_t swarm_value_of(const swarm_plan *p, uint32_t id, uint8_t out[SWARM_VALUE_MAX]);

/** Records a request that is about to begin. NULL: there are too many. The oracle owns the
 *  result. */
swarm_op *oracle_begin(swarm_oracle *o, uint8_t call, unsigned key, unsigned machine,
                       const kv_op *options);
/** Records that kv_submit() has refused the request. */
void oracle_refused(swarm_oracle *o, swarm_op *op, int err);
/** Records the result of a request, and checks it. */
void oracle_end(swarm_oracle *o, swarm_op *op, int err, const kv_result *result);

/** oracle_tap.c: checks a message. For kvi_sim_net_tap(). */
void oracle_tap(void *oracle, unsigned from, unsigned to, kvi_slice message);

/** Checks an entry that a scan has returned. */
void oracle_scanned(swarm_oracle *o, kvi_slice key, const kv_value *value);

/** oracle_final.c: checks `spread`. All faults have ended, nothing was read since, and no
 *  machine has crashed in this run. */
void oracle_spread(swarm_oracle *o);
/** oracle_final.c: checks the final state. All faults have ended, and every key was read from
 *  all replicas. */
void oracle_final(swarm_oracle *o);

/* --- shared by the files of the oracle -------------------------------------------------------- */

/** The answer to a write, for the property `acks`. */
typedef struct swarm_receipt {
    unsigned key;
    const kvi_vv *made;
    const kvi_dot *dot;
    unsigned acks, primaries, fallbacks;
    uint64_t since_ns; /* when the request began */
} swarm_receipt;

/** Checks the property `acks`. what: the kind of write, for the report. */
void oracle_check_receipt(swarm_oracle *o, const swarm_receipt *r, const char *what);
/** Decodes a context that a client holds for a key. */
void oracle_open_context(swarm_oracle *o, unsigned key, kvi_slice context, kvi_vv *out);

/** oracle_quorums.c: records the policies that a machine has now. */
void oracle_note_policies(swarm_oracle *o, unsigned machine);
/** oracle_quorums.c: sets `policies`, r and w of a request, when it begins and when it ends. */
void oracle_set_quorums(swarm_oracle *o, swarm_op *op);
/** oracle_quorums.c: returns true if `later` must have read a primary that has the write. */
bool oracle_overlaps(const swarm_oracle *o, const swarm_op *later, const swarm_op *write);

/** Returns the dot that an object with the write must have seen, beside the context of the answer.
 *  For a write whose stamp is unknown, that is `least`. NULL: there is none. */
const kvi_dot *oracle_dot_of(const swarm_oracle *o, const swarm_op *write);

/** Called when a machine sends a write of this key. A node's time can go back for a while when it
 *  hears the clocks of others, so this lowers `least` of the machine's requests for the key. */
void oracle_note_clock(swarm_oracle *o, unsigned machine, unsigned key);

/** Reports a violation. */
void oracle_report(swarm_oracle *o, const char *format, ...) KVI_PRINTF(2, 3);

/** oracle_learn.c: learns all dots of an object. Returns false if the object cannot be decoded.
 *  */
bool oracle_learn(swarm_oracle *o, unsigned key, kvi_slice encoded);
/** oracle_learn.c: the same for an object that the origin of a write sends now. */
void oracle_learn_sent(swarm_oracle *o, unsigned key, kvi_slice encoded);
/** oracle_learn.c: returns what a dot stands for. NULL: the dot was never seen. */
swarm_content *oracle_content(const swarm_oracle *o, unsigned key, const kvi_dot *dot);
/** oracle_learn.c: reads the object of a machine to o->look, and learns its dots. Returns false
 *  if there is none. */
bool oracle_look(swarm_oracle *o, unsigned machine, unsigned key);
/** Returns the request that put this value to the key. NULL: there is none, which is reported as a
 *  violation. */
swarm_op *oracle_op_of(swarm_oracle *o, unsigned key, kvi_slice value);

/** The same without a check. NULL: no request has put this value. */
swarm_op *swarm_op_by_value(swarm_oracle *o, kvi_slice value);

/** Returns true if b covers every dot of a. */
bool swarm_clock_within(const kvi_vv *a, const kvi_vv *b);
/** Last write wins: orders dots by stamp, then by actor. */
static inline bool swarm_is_older(const kvi_dot *a, const kvi_dot *b)
{
    return a->counter != b->counter ? a->counter < b->counter
                                    : kvi_actor_cmp(&a->actor, &b->actor) < 0;
}

/** oracle_collect.c: learns from a COLLECT. */
void oracle_saw_collect(swarm_oracle *o, unsigned from, const kvi_wire_collect *m);
/** oracle_collect.c: learns what the only member of the ring may collect, if all others are
 *  lost. It asks no other node, so no message shows its collections. */
void oracle_watch_only_member(swarm_oracle *o);
/** oracle_collect.c: returns true if a collection allows replicas to forget the dot. */
bool oracle_may_forget(const swarm_oracle *o, unsigned key, const kvi_dot *dot);
/** oracle_collect.c: return true if the object has seen the dot, or each dot of the version
 *  vector, or may have forgotten it. */
bool oracle_has_dot(const swarm_oracle *o, unsigned key, const kvi_object *object,
                    const kvi_dot *dot);
bool oracle_has(const swarm_oracle *o, unsigned key, const kvi_object *object, const kvi_vv *clock);
/** oracle_collect.c: checks `buried` for a value that a read has found. since_ns: when the read
 *  began. */
void oracle_check_buried(swarm_oracle *o, const swarm_op *put, uint64_t since_ns);

/** oracle_final.c: returns true if the final object of a last-write-wins key satisfies `durable`
 *  for an acknowledged write. */
bool oracle_keeps_stamp(const swarm_oracle *o, const swarm_op *write, const kvi_object *object);

/** Returns true if a request whose context covers the dot may have replaced it. Unless `applied` is
 *  NULL, a put counts only if `applied` covers it, or if a collection allows replicas to forget it.
 *  An old context can bring a forgotten actor back without the put that has replaced its value. */
bool oracle_covered(const swarm_oracle *o, unsigned key, const kvi_dot *dot, const kvi_vv *applied);

/** Returns true for the keys of guests.h, which checks them itself. */
static inline bool swarm_is_guest_key(kvi_slice key)
{
    return key.len > 0 && *(const char *)key.data == '~';
}

static inline kvi_slice swarm_key_slice(unsigned key)
{
    return kvi_slice_of(swarm_key_name(key), strlen(swarm_key_name(key)));
}

#endif
