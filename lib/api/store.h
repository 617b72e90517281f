/*
 * The internal struct of a store and of its handles, private to this folder.
 *
 * 1. kvi_api_open_over() makes a store: the engine, its environment and, in a cluster, the node
 *    above the engine. After the open, only `live`, `snapshots`, `counters`, `times`, `figures`,
 *    `calls`, `runner`, `watches`, the lists of keyspaces and the state of a node change.
 * 2. A handle (struct kv) refers to a store and to one of its keyspaces. `root` is the handle that
 *    kv_open() returns, for the default keyspace. kv_space() makes the others.
 * 3. `live` counts the application's objects that borrow from the store. kv_close() fails while any
 *    count is not 0. If only submitted requests still use an object, kv_close() ends these requests
 *    and frees the object, so no object outlives the store.
 * 4. A snapshot is reference-counted: by the caller that made it and by each iterator that reads
 *    it.
 */
#ifndef KVI_API_STORE_H
#define KVI_API_STORE_H

#include <stdatomic.h>

#include "api/counters.h"
#include "api/digests.h"
#include "api/keyspace_format.h"
#include "api/submitted_state.h"
#include "api/watch_state.h"
#include "cluster/node/node.h"
#include "cluster/node/stats.h"
#include "engine/lsm/lsm.h"
#include "system/base/histogram.h"
#include "system/base/key_pool.h"
#include "system/os/fork.h"

typedef struct kvi_api_store kvi_api_store;

/* The longest prefix of physical keys. A KV_SERIALIZABLE member adds one byte to the prefix of a
 * keyspace. */
#define KVI_API_PREFIX_MAX (KVI_KEYSPACE_PREFIX_MAX + 1u)

struct kv {
    kvi_api_store *store;
    /* Keeps a named keyspace from being dropped (space_use.h). NULL for the default keyspace, and
     * in a sharded cluster. */
    struct kvi_api_space_use *use;
    uint64_t ttl_ms; /* standalone: default time to live of puts; 0: no expiry */
    uint32_t space;
    /* Length of the keyspace's prefix in the engine; 0 if all calls go through the cluster node. */
    uint8_t prefix_len;
    uint8_t prefix[KVI_API_PREFIX_MAX];
};

enum kvi_api_borrow_kind {
    KVI_API_LIVE_SPACES, /* from kv_space() */
    KVI_API_LIVE_WATCHES,
    KVI_API_LIVE_ITERATORS,
    KVI_API_LIVE_SNAPSHOTS, /* snapshots that the application has not freed */
    KVI_API_LIVE_BATCHES,
    KVI_API_LIVE_TRANSACTIONS,
    KVI_API_LIVE_PINNED_VALUES, /* values pinned by results */
    KVI_API_LIVE_CALLS, /* blocking calls that run a callback, and use the store again afterwards */
    KVI_API_LIVE_KINDS
};

/** The allocator, file system, workers and network that kv_open() creates for a store. A test or
 *  the simulator brings its own instead. */
struct kvi_api_machine_env;

#define KVI_API_TIME_SHARDS 4u

/** The requests whose latencies are recorded (latency.h). */
enum kvi_api_latency_kind {
    KVI_API_TIME_GET,
    KVI_API_TIME_PUT,
    KVI_API_TIME_DELETE,
    KVI_API_TIME_BATCH,
    KVI_API_TIME_PAGE, /* one page of an iterator of a cluster node */
    KVI_API_TIME_KINDS
};

typedef struct kvi_api_latency_shard {
    kvi_histogram of[KVI_API_TIME_KINDS];
} kvi_api_latency_shard;

/** The state of a KV_SERIALIZABLE member (serial/serial.h). */
typedef struct kvi_api_serial_state {
    /* Under calls.lock: */
    kv_snap *shared; /* a snapshot not yet taken, which the next read may share; or NULL */
    kvi_post cancel;
    bool cancel_posted;
    /* True while a probe is due or running. A probe is a read that checks, for the watches, whether
     * the cluster can be reached (serial_watch.c). */
    bool probing;
    /* When the next read that checks contact with the cluster is due; 0: none is planned. May be
     * read without the lock. */
    _Atomic uint64_t probe_ns;
    /* This step has passed reads to the runner; only the owner thread uses the field. */
    bool reads_ready;
    struct kvi_api_server *server; /* runs the calls of clients (serial/serve.h) */
} kvi_api_serial_state;

/** Whether a client knows that its cluster is KV_SERIALIZABLE (client/client.h). */
enum kvi_api_client_mode {
    KVI_API_MODE_PLAIN, /* the cluster is sharded, or the store is not a client */
    KVI_API_MODE_UNKNOWN,
    KVI_API_MODE_SERIAL
};

/** The state of a client (client/client.h). */
typedef struct kvi_api_client_state {
    _Atomic(enum kvi_api_client_mode) mode;
    /* The time to live of the default keyspace. Is set before `mode` becomes
     * KVI_API_MODE_SERIAL. */
    uint64_t ttl_ms;
    _Atomic int64_t time_ms; /* the commit log's clock minus the monotonic clock; 0: unknown */
    struct kvi_api_client *impl;
} kvi_api_client_state;

/** The rules in which layouts differ. Each layout sets them in its table (layout.h). All are false
 *  in a standalone store. */
typedef struct kvi_api_traits {
    /* The store has a node. Calls have timeouts, values expire by the cluster's clock, and the
     * node's thread also does the work of the runner's thread. */
    bool in_cluster;
    /* The node runs and counts all calls on data. So the store has no runner (the queue that
     * executes submitted requests), and handles have no key prefix. */
    bool node_runs_calls;
    bool data_is_remote;    /* the store's own files have none of the cluster's data */
    bool copies_log;        /* the engine has a copy of all keys, written by the commit log */
    bool has_serial_prefix; /* physical keys begin with KVI_KEYSPACE_SERIAL */
    bool stores_versions;   /* the engine stores each value with its version appended */
    /* Before it reads the engine, each call waits for a snapshot from the commit log. */
    bool reads_need_snapshot;
    /* Each write that is readable in the engine has been synced by a majority of members. */
    bool shows_only_synced;
    bool others_drop_spaces; /* another node may drop a keyspace that is in use here */
} kvi_api_traits;

struct kvi_api_store {
    kvi_api_counters counters;
    kvi_api_latency_shard times[KVI_API_TIME_SHARDS];
    kvi_node_stats figures; /* statistics that a cluster node has published */
    _Atomic uint32_t live[KVI_API_LIVE_KINDS];
    _Atomic uint32_t snapshots; /* all snapshots, including those that only iterators keep */
    kvi_os_env env;
    kvi_budget budget;
    kvi_lsm *lsm;
    struct kvi_lsm_key_files *key_files; /* NULL: the store uses no key file */
    const struct kvi_api_layout *layout; /* layout.h; NULL until the engine is open */
    kvi_os_fork_detector fork;
    uint64_t context_seed;
    kvi_api_digests digests;     /* cached hashes of large values; only in a standalone store */
    size_t value_max, batch_max; /* size limits in bytes */
    uint8_t durability; /* the default durability of requests; KV_MEMORY: the store has no log */
    /* Writes are refused; a cluster node keeps its own metadata records only in memory. */
    bool read_only;
    /* A copy of layout->traits, so that hot paths avoid one pointer dereference. */
    kvi_api_traits traits;
    /* A bit for each kind of request whose latency is measured only for a sample of the requests
     * (latency.h). */
    unsigned sampled;
    bool has_network;       /* a cluster node that listens, or is a client */
    bool stepped;           /* the application runs the store, with kv_step() */
    bool callbacks_in_step; /* kv_step() runs the callbacks */
    bool offloads; /* kv_step(), or the runner's thread, leaves disk I/O to worker threads */
    /** If set, kv_step() and the calls that wait for the node also run jobs of the executor. */
    bool helps;
    /** If set, kv_open() has made an executor without threads. Its jobs run inside the
     *  application's calls. */
    bool host_works;
    kvi_os_fs_mem memory_files; /* used if the store has no path */
    struct kvi_api_machine_env *machine_env;
    const kv_tcp *tcp; /* the network that kv_open() made, owned by `machine_env`; NULL: none */
    struct kv root;
    kvi_os_mutex spaces_lock;
    /* Keyspaces in use, and being dropped (space_use.h); require spaces_lock. */
    kvi_list spaces_used, spaces_dropping;

    /* Cluster nodes only. */
    kvi_node *node; /* NULL again after kv_close() has ended the node */
    kv_merge_fn *merge;
    void *user;
    uint32_t timeout_ms; /* default timeout of calls: see kvi_api_timeout_ns() */
    void (*idle)(void *user, uint64_t wait_ns); /* kvi_api_open_env.idle */
    void *idle_user;
    /* The iterator requests that wait because undelivered results are at their limit
     * (submitted.h): */
    kvi_list paused_pages; /* linked by kvi_api_submitted.link; only the owner thread uses it */
    kvi_post resume;
    atomic_bool resume_posted;
    kvi_api_serial_state serial_state;
    kvi_api_client_state client_state;
    /* The callbacks by which the node drives serial_state or client_state; or NULL. */
    kvi_service *service;

    /* Submitted requests. */
    kvi_api_submitted_state calls;
    kvi_api_runner runner; /* runs the requests of a standalone store */

    kvi_key_pool_group txn_pools; /* the memory of transactions */
    kvi_api_watches watches;
};

struct kv_snap {
    kvi_api_store *store;
    /* view.seq is KVI_LSM_SEQ_LATEST while the snapshot is only reserved, and not taken yet. */
    kvi_lsm_snapshot view;
    uint64_t ticket; /* the runner takes the snapshot after the requests with lower tickets */
    _Atomic uint32_t refs;
};

/** Allocates a snapshot with one reference. The engine's snapshot inside it is not taken yet. If
 *  out of memory, returns NULL and sets the error detail. */
kv_snap *kvi_api_snap_new(kvi_api_store *s);
/** Initializes a zeroed snapshot, and gives it one reference. kvi_api_layout.free_snapshot will
 *  free its memory. */
void kvi_api_snap_init(kv_snap *snap, kvi_api_store *s);
/** Takes and drops a reference to a snapshot. The last drop frees it. */
void kvi_api_snap_ref(kv_snap *snap);
void kvi_api_snap_unref(kv_snap *snap);

static_assert(sizeof(kvi_api_store) < (size_t)64 << 10, "what is counted stays small");

static inline bool kvi_api_logged(const kvi_api_store *s)
{
    return s->durability != KV_MEMORY;
}

/** Returns whether the store is known to be a client of a KV_SERIALIZABLE cluster. */
static inline bool kvi_api_is_serial_client(const kvi_api_store *s)
{
    return s->client_state.mode == KVI_API_MODE_SERIAL;
}

/** Returns whether the writes of the store go to the commit log of a KV_SERIALIZABLE cluster. */
static inline bool kvi_api_has_commit_log(const kvi_api_store *s)
{
    return KVI_UNLIKELY(s->traits.copies_log || kvi_api_is_serial_client(s));
}

/** Returns whether the store's keys are hashed to the partitions of a ring. A client that does not
 *  know its cluster yet assumes so. */
static inline bool kvi_api_hashes_keys(const kvi_api_store *s)
{
    return s->traits.node_runs_calls && !kvi_api_is_serial_client(s);
}

/** Writes the prefix of a keyspace's physical keys to p, which has KVI_API_PREFIX_MAX bytes.
 *  Returns its length. */
static inline size_t kvi_api_put_prefix(const kvi_api_store *s, uint8_t *p, uint32_t space)
{
    size_t at = s->traits.has_serial_prefix;

    p[0] = KVI_KEYSPACE_SERIAL;
    return at + kvi_keyspace_put_prefix(p + at, space);
}

/** Sets the key prefix of a handle whose `store` and `space` are set. */
static inline void kvi_api_set_prefix(kv *db)
{
    db->prefix_len = (uint8_t)kvi_api_put_prefix(db->store, db->prefix, db->space);
}

/** Returns a copy of a handle with its key prefix and time to live filled in. A client's handles
 *  lack these two fields. */
static inline kv kvi_api_prefixed(const kv *db)
{
    kv space = *db;

    kvi_api_set_prefix(&space);
    if (db->space == KVI_KEYSPACE_DEFAULT && kvi_api_is_serial_client(db->store))
        space.ttl_ms = db->store->client_state.ttl_ms;
    return space;
}

/** A KV_SERIALIZABLE member stores a version after each value, because sequence numbers differ from
 *  node to node. In such a store, this removes the version from *value, and returns it in *seq. */
static inline void kvi_api_take_version(const kvi_api_store *s, kvi_slice *value, uint64_t *seq)
{
    if (KVI_UNLIKELY(s->traits.stores_versions))
        kvi_keyspace_take_version(value, seq);
}

/** Returns the durability that a write asks for. op may be NULL. */
static inline uint8_t kvi_api_durability(const kvi_api_store *s, const kv_op *op)
{
    return op && op->durability ? op->durability : s->durability;
}

/** Returns the timeout of a call of a cluster node. op may be NULL. */
static inline uint64_t kvi_api_timeout_ns(const kvi_api_store *s, const kv_op *op)
{
    return (op && op->timeout_ms ? op->timeout_ms : s->timeout_ms) * KVI_MS_NS;
}

static inline void kvi_api_borrow(kvi_api_store *s, enum kvi_api_borrow_kind what)
{
    atomic_fetch_add(&s->live[what], 1);
}

static inline void kvi_api_end_borrow(kvi_api_store *s, enum kvi_api_borrow_kind what)
{
    atomic_fetch_sub(&s->live[what], 1);
}

#endif
