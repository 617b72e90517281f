/*
 * A register: a key of a strong keyspace (KV_STRONG), as one replica stores it. The replica is a
 * voter of the register (paxos/acceptor.h).
 *
 * A register is stored as an object (vclock/object.h), so all code that compares, counts, copies
 * and removes objects works for registers too. The object is never merged with that of another
 * replica:
 *
 * 1. Its only sibling is the accepted version, which is a value or a tombstone. Without a sibling,
 *    nothing was accepted yet.
 * 2. The dot of a version is the ballot with which it was first proposed: (session of the writer,
 *    birth 0), counter. A version that is proposed again, to complete a write or to bring replicas
 *    up to date, keeps its dot. A tombstone that replaces an expired or missing value has another
 *    writer (kvi_register_sweeper()).
 * 3. `seen` is the history: the last dot of each writer whose version led to this one. The counters
 *    only grow from one version to the next. So a writer that was interrupted by others can find
 *    out whether its version took effect (kvi_register_find()). Entries are dropped in the order of
 *    their counters, so the history has every writer that wrote after its oldest entry. A history
 *    of fewer than KVI_REGISTER_WHOLE entries has dropped none.
 * 4. `seen` also has the ballots of the voter, as entries whose actors have other birth numbers.
 *    The ballots are left out in the usual case: the version was accepted with its own ballot, and
 *    the next ballot is promised to the same writer.
 * 5. Ballots rise with the generation of the partition (generations.h). A deleted register is
 *    removed when a generation begins, with its history. So a history tells nothing about writes
 *    from a generation before that of its oldest entry. The voters report whether the register was
 *    removed (removals.h).
 * 6. A writer stays in the history for at least KVI_REGISTER_KEEP_MS, by the clocks of the writers.
 *    If a clock is wrong, a write may end as uncertain, but no outcome is wrong. A long history
 *    also has two kinds of entries that are not writers. The *horizon* is the oldest entry, with
 *    the counter of the last dropped writer, or with the generation's first counter if no writer
 *    was dropped. A *mark* has a time in its id: the entries up to its counter were written before
 *    that time.
 * 7. A history that 0.1.0 has stored may lack the horizon and the marks, and have only
 *    KVI_REGISTER_WHOLE entries. Even so, it has every writer that wrote after its oldest entry.
 *
 * The functions do no I/O, but may allocate memory.
 */
#ifndef KVI_REPLICA_REGISTER_H
#define KVI_REPLICA_REGISTER_H

#include "cluster/paxos/acceptor.h"
#include "cluster/vclock/object.h"
#include "system/base/hash.h"

/* A register's history with fewer entries than this is complete: no entry was dropped from it.
 * Nodes of all versions rely on this value, so it must not change. */
#define KVI_REGISTER_WHOLE       5u
/* Most entries in a register's history of writes, even if all are recent. */
#define KVI_REGISTER_HISTORY_MAX 4000u
#define KVI_REGISTER_KEEP_MS     20000

static_assert(KVI_REGISTER_HISTORY_MAX + 3 <= KVI_VV_ACTORS_MAX,
              "a full history can take a writer, a mark and a horizon, or the ballots");

/* Each tombstone generation has 2^28 Paxos ballots. A key that needs more ballots continues with
 * those of the next generation, and is not removed before that generation has begun. Each tombstone
 * collection begins a generation, in all keyspaces. At 100 collections per second, the generations
 * last for ten years. */
#define KVI_REGISTER_GENERATION_BITS 28u
#define KVI_REGISTER_GENERATION_MAX  (UINT64_MAX / 2 >> KVI_REGISTER_GENERATION_BITS)

/* The kinds of entries in a register's version vector (`seen`). An entry's kind is stored in the
 * birth number field of its actor. */
enum { KVI_REGISTER_WRITE = 0, KVI_REGISTER_ACCEPTED = 1, KVI_REGISTER_PROMISED = 2 };

/** The ballots of a voter. A counter of 0 means that there is no such ballot. */
typedef struct kvi_register {
    kvi_paxos_ballot accepted, promised;
} kvi_register;

/** Returns the ballot that a voter implicitly promises when it accepts `accepted`: the same
 *  writer's next ballot. That writer's next write then needs no PREPARE. */
static inline kvi_paxos_ballot kvi_register_next(kvi_paxos_ballot accepted)
{
    return (kvi_paxos_ballot){accepted.counter + 1, accepted.node};
}

/** Returns the writer id for the tombstones that replace expired or missing values. The id differs
 *  from the session id, because gets and Paxos repairs (refreshes) may write these tombstones while
 *  a write of the same session is pending. That write must not mistake such a tombstone in the
 *  history for its own version. */
static inline uint64_t kvi_register_sweeper(uint64_t session_id)
{
    return ~session_id;
}

/** Returns true if kvi_register_sweeper() has made this writer id. A session id begins with the
 *  minute of its start, so for decades every real session id has the same highest bit as
 *  own_session_id. */
static inline bool kvi_register_is_sweeper(uint64_t writer, uint64_t own_session_id)
{
    return (writer ^ own_session_id) >> 63 != 0;
}

static inline uint64_t kvi_register_first_of(uint64_t generation)
{
    return generation << KVI_REGISTER_GENERATION_BITS;
}

static inline uint64_t kvi_register_hash(uint32_t space, uint64_t token, kvi_slice key)
{
    return kvi_hash64(key.data, key.len, token ^ space);
}

/** Moves the ballots of a stored register from o to *out, so that o is left with the version and
 *  its history. An empty object has no ballots. KV_ECORRUPT: o is not a register. */
int kvi_register_take(kvi_object *o, kvi_register *out) KVI_NODISCARD;

/** Stores the voter's ballots in o, which holds a version and its history. This is the reverse of
 *  kvi_register_take(). KV_ENOMEM. */
int kvi_register_put(kvi_object *o, const kvi_register *ballots) KVI_NODISCARD;

/** Replaces the version in o by s. o must have no Paxos ballots, and the counter in s->dot must be
 *  greater than that of the old version. o borrows the value. KV_ENOMEM. */
int kvi_register_write(kvi_object *o, const kvi_sibling *s) KVI_NODISCARD;

/** What a register's history of writers tells about a given write. */
enum kvi_register_found {
    KVI_REGISTER_ABSENT,   /* this version does not descend from the write */
    KVI_REGISTER_INCLUDED, /* this version is the write, or descends from it */
    KVI_REGISTER_FORGOTTEN /* unknown: the history was truncated, or the register removed */
};

/** Searches the history for the write that a session has proposed with ballot counters from `first`
 *  on. `next` is the counter of the ballot that a majority has promised since. */
enum kvi_register_found kvi_register_find(const kvi_object *o, uint64_t session_id, uint64_t first,
                                          uint64_t next);

/** Returns true if no writer's entry was dropped from the register's history since the register was
 *  created. */
bool kvi_register_is_uncut(const kvi_object *o);

/** Returns true if all ballots of a stored register belong to tombstone generations before
 *  `generation`. */
bool kvi_register_is_before(const kvi_object *o, uint64_t generation);

static inline const kvi_sibling *kvi_register_version(const kvi_object *o)
{
    return o->count > 0 ? &o->siblings[0] : NULL;
}

#endif
