/*
 * The port of replication and coordinator (port/effects.h) for tests: a store in memory,
 * messages that are only recorded, and completions in an order drawn from a seed.
 *
 * 1. A request waits until kvt_effects_step() completes it. Which one is next is drawn. A read or
 *    scan sees the store either as it was at the request or as it is at the completion, which is
 *    drawn too. Writes take effect in the order of the requests. A scan of a snapshot sees the
 *    snapshot's contents.
 * 2. The caller must not change what it passed in before the completion: keys and writes are
 *    compared.
 * 3. Nothing in here fails unless kvt_effects_fail() requests it. A failed request has no effect.
 * 4. A message is encoded and decoded before it is recorded. One that no peer would accept ends the
 *    test.
 *
 * It also has a kvi_cluster: a node that can reach all others, with a ring if one was set.
 */
#ifndef KVT_SUPPORT_FAKE_EFFECTS_H
#define KVT_SUPPORT_FAKE_EFFECTS_H

#include "cluster/port/cluster.h"
#include "cluster/port/effects.h"
#include "support/rng.h"

#define KVT_NODES_MAX 64u

enum kvt_effect { KVT_READ = 1, KVT_WRITE = 2, KVT_SYNC = 4, KVT_SCAN = 8, KVT_ANY = 15 };

typedef struct kvt_sent {
    uint64_t to;
    kvi_buf bytes;
    kvi_wire_message m; /* borrows from bytes */
} kvt_sent;

typedef struct kvt_effects {
    kvi_effects port;
    kvi_cluster cluster;
    kvi_mem mem; /* allocator of the fake itself */
    kvt_rng rng;

    struct kvt_entry *entries; /* sorted */
    size_t entry_count, entry_cap;
    struct kvt_change *log; /* all writes in order, for crashes and snapshots */
    size_t log_count, log_cap;
    uint64_t seq, durable;
    uint64_t promised;  /* the last write with kvi_store_write.durable */
    unsigned snapshots; /* snapshots that are held */

    struct kvt_op *ops; /* pending, in the order of the requests */
    size_t op_count, op_cap;
    size_t asked; /* total number of requests */
    bool closing;

    unsigned fail_kinds;
    size_t fail_after; /* requests of the chosen kinds that still succeed */
    size_t fail_times; /* requests that fail after them */
    int fail_err;

    kvt_sent *sent;
    size_t sent_count, sent_cap;
    size_t logged; /* number of lines for the host application's log */

    uint64_t unreachable[KVT_NODES_MAX];
    uint32_t unreachable_count;
} kvt_effects;

/** Sets the callbacks that answer questions about other nodes. Called by kvt_effects_init(). */
void kvt_effects_know(kvt_effects *e);

/** Initializes cluster as well: node 1, session id 101, a store with a log, KV_DISK, wall clock
 *  1,000,000,000 ms. */
void kvt_effects_init(kvt_effects *e, uint64_t seed);
/** Requires that nothing is pending. Frees the ring, if one was set. */
void kvt_effects_deinit(kvt_effects *e);

/** Completes one request. Returns false if none is pending. */
bool kvt_effects_step(kvt_effects *e);
/** Completes all requests, and those that their callers make because of that. */
void kvt_effects_run(kvt_effects *e);

/** Makes requests fail with err: after `after` more requests of these kinds (enum kvt_effect), the
 *  next `times`. */
void kvt_effects_fail(kvt_effects *e, unsigned kinds, size_t after, size_t times, int err);

/** Closes the store: all pending and all later requests complete with KV_ECANCELED. */
void kvt_effects_cancel(kvt_effects *e);
/** After kvt_effects_cancel(): drops the unsynced writes from a drawn point on, and accepts
 *  requests again, for the next session of the node. */
void kvt_effects_reopen(kvt_effects *e);

/* Reads the store directly. */
bool kvt_effects_get(kvt_effects *e, kvi_slice key, kvi_slice *value);
void kvt_effects_put(kvt_effects *e, kvi_slice key, kvi_slice value);
/** Puts a key as lsm/background/ingest.h does: durably, and visible in all snapshots. Returns false
 *  if the key exists. */
bool kvt_effects_ingest(kvt_effects *e, kvi_slice key, kvi_slice value);
/** Returns the number of keys with this prefix. */
size_t kvt_effects_count(kvt_effects *e, kvi_slice prefix);

/** Returns the i-th recorded message. */
static inline const kvt_sent *kvt_effects_sent(const kvt_effects *e, size_t i)
{
    return &e->sent[i];
}
const kvt_sent *kvt_effects_last(const kvt_effects *e, uint64_t to, enum kvi_wire_kind kind);
void kvt_effects_forget_sent(kvt_effects *e);

/** Sets whether cluster.reachable reports this node as reachable. */
void kvt_effects_reachable(kvt_effects *e, uint64_t node, bool is);

/** Returns a ring of nodes 1 to `nodes`, which does not serve yet. The caller owns it. */
kvi_ring *kvt_ring_new(const kvi_mem *mem, uint32_t nodes, unsigned bits, kvi_ring_policy policy);
/** Sets cluster.ring: nodes 1 to `nodes`, 2^bits partitions, the default space with n replicas. */
void kvt_effects_ring(kvt_effects *e, uint32_t nodes, unsigned bits, uint8_t n);
/** Replaces and frees the ring document. The port owns the new one. */
void kvt_effects_set_ring(kvt_effects *e, kvi_ring *ring);

#endif
