/*
 * A store and a sorted array with the same random operations. Each result of the store must match
 * the array.
 *
 * 1. After every write its key is read. Now and then the whole store is read.
 * 2. Snapshots, iterators, lent values and contexts are kept over any number of writes, flushes and
 *    compactions, and compared with the state and the time at which they were taken.
 * 3. Time passes only in some operations, often to the last millisecond of a value and then to the
 *    next one. The array knows only the true time, however the wall clock is set (model/clock.c).
 * 4. Lengths, counts, budgets and times lie on both sides of the numbers in the engine's sources
 *    (model/sources.h). The twin does not know the meaning of a number, so it tries it as each.
 * 5. Each run and each session leaves out some operations. Otherwise a frequent one would hide the
 *    code that runs only without it, as a deleted range hides the short cuts of iterators.
 * 6. Now and then, and at the end, the store is left alone. Then its tables must shrink to 1.5
 *    times the live data plus a constant, and its memory must be within the budget.
 * One thread.
 */
#ifndef KVT_SIM_TWIN_H
#define KVT_SIM_TWIN_H

#include "sim/engine/history.h"
#include "sim/engine/machine.h"
#include "sim/engine/model/sources.h"
#include "support/awaited.h"

#define KVT_SPACES       3u
#define KVT_SPACE_TTL    2u /* its puts expire after KVT_SPACE_TTL_MS by default */
#define KVT_SPACE_TTL_MS 4000u
#define KVT_SNAPS        4u
#define KVT_WALKS        20u
#define KVT_CONTEXTS     32u
#define KVT_LENT         4u
#define KVT_CONTEXT_MAX  64u
#define KVT_KEY_MAX      65535u /* as kv.h promises */
#define KVT_NS_PER_MS    KVI_MS_NS
#define KVT_CALL_SLOTS   1024u

enum kvt_twin_kind {
    KVT_TWIN_TINY,      /* tiny memtables and tables */
    KVT_TWIN_ANY_SHAPE, /* the default sizes, or sizes from the numbers */
    KVT_TWIN_NO_LOG,    /* most sessions have no log */
    KVT_TWIN_IN_MEMORY,
    KVT_TWIN_SWEEP /* for kvt_twin_sweep() */
};

/** The writes of one keyspace that a reader sees. Dropping a keyspace ends its life. */
typedef struct kvt_life {
    uint64_t born;    /* it has only writes above this one */
    uint64_t dropped; /* it is empty from this state on; 0: it exists */
} kvt_life;

/** An iterator and its expected position. */
typedef struct kvt_walk {
    kv_iter *it; /* NULL: none */
    unsigned space;
    kvt_life life;
    uint64_t state;
    int64_t now_ms;
    bool on_snap;                                 /* reads a snapshot of `state` */
    size_t low, high;                             /* keys within its bounds: low <= k < high */
    enum { KVT_FRESH, KVT_AT, KVT_BEFORE } where; /* fresh: unpositioned; at or before key `key` */
    size_t key;
    uint32_t failures; /* bit -err: a move has failed with err since the last seek or renewal */
    bool lends;        /* its last call returned `entry`, which is that of `key` and `version` */
    kv_entry entry;
    kvt_version version;
} kvt_walk;

/** A context that a call returned. write: the version of the key; 0: there was none. */
typedef struct kvt_context {
    size_t slot, len;
    uint64_t write;
    uint8_t bytes[KVT_CONTEXT_MAX];
} kvt_context;

typedef struct kvt_snap_held {
    kv_snap *snap; /* NULL: none */
    uint64_t state;
    int64_t now_ms;
} kvt_snap_held;

typedef struct kvt_lent {
    kv_result result; /* count 0: none */
    kvt_version version;
    size_t slot;
} kvt_lent;

/** The habits of one session. */
typedef struct kvt_habits {
    uint64_t left_out;     /* bits of operations */
    uint64_t large_len;    /* large values have about this length */
    uint64_t large_one_in; /* one value in this many is large */
    size_t hot;            /* first of the keys that are used most */
    bool disk_fails;       /* now and then, one read of the disk fails */
    size_t walks;          /* number of iterators, at most KVT_WALKS */
} kvt_habits;

/** How the wall clock was set, in milliseconds ahead of the true time. */
typedef struct kvt_clock_settings {
    uint64_t count;
    int64_t lowest_ms; /* of all settings except those to 1970 */
    int64_t before_ms; /* the setting before the last one */
    /* 0, or the session that began with a clock that had gone back: kvt_twin.reopened + 1. */
    uint64_t behind_in;
    bool in_1970;
} kvt_clock_settings;

/** Writes that run in the middle of another call, as if from another thread. */
typedef struct kvt_interruption {
    kvi_os_jitter hook;
    unsigned countdown; /* calls of the hook until the writes run; 0: none are due */
    unsigned space;
    size_t key;
    bool good;
} kvt_interruption;

typedef struct kvt_twin {
    enum kvt_twin_kind kind;
    uint64_t seed;
    const kvt_sources *sources;
    kvt_plan plan; /* of this session */
    kvt_table_formats formats;
    kvt_habits habits;
    uint64_t left_out; /* bits of the operations that no session makes */
    kvt_machine m;
    kv *spaces[KVT_SPACES]; /* the first is the store's handle */
    uint64_t born[KVT_SPACES];
    kvt_history h;
    kvt_rng rng;
    kvt_snap_held snaps[KVT_SNAPS];
    kvt_walk walks[KVT_WALKS];
    kvt_context contexts[KVT_CONTEXTS];
    kvt_lent lent[KVT_LENT];
    kv_batch *batch;    /* empty between operations; NULL: none */
    kvi_buf value;      /* of the current write */
    uint8_t *bounds[3]; /* each has space for any key */
    size_t longest;     /* length of the longest value so far */
    /* Of all sessions: the smallest block size, and the largest memtable, segment or write. */
    uint64_t least_block_bytes, most_log_bytes;
    kv_result result;
    uint64_t thread_due_ns; /* when the thread of a threaded store wakes by itself (loop.c) */
    kvt_awaited awaited;    /* of kvt_twin_draw_submitted() */
    bool transacts;         /* a setting: transactions are among the random operations */
    struct kvt_txns *txns;  /* NULL before the first one */
    uint64_t commits, conflicts, disturbed; /* statistics of the transactions */
    bool watches;                           /* a setting: watches follow the random operations */
    struct kvt_watchers *watchers;          /* NULL before the first one */
    uint64_t events, currents;              /* statistics of the watches */
    bool counts; /* a setting: writes to counters follow the random operations */
    uint64_t sums, out_of_range, returned; /* counts of their KV_OK, KV_ERANGE and KV_ECONFLICT */
    bool submits; /* a setting: submitted requests follow each random operation */
    /* A setting: later sessions have the sizes of a host, this budget, and a small quota. */
    size_t fitted_memory;
    bool freezes; /* a setting: frozen views are opened during the random operations */
    struct kvt_readers *readers; /* NULL: none */
    uint64_t views, spoiled;     /* statistics: judged views, repeated attempts to open one */
    bool sets_clock;             /* a setting: the wall clock is set among the random operations */
    kvt_clock_settings clock;
    kvt_interruption interruption;
    int disk_error;                     /* the error that the current call may get, or KV_OK */
    const char *called[KVT_CALL_SLOTS]; /* names of the calls made, hashed by their address */
    uint64_t work;                      /* operations, weighted by their size */
    uint64_t ops, checks, reopened, scans, failures, flushes, compactions, deepest; /* statistics */
    uint64_t ingested;                                                              /* keys */
    char why[768];
} kvt_twin;

void kvt_twin_init(kvt_twin *m, enum kvt_twin_kind kind, uint64_t seed);
void kvt_twin_deinit(kvt_twin *m);

/** Runs random operations on a new store until they amount to this much work. Returns false if a
 *  result differs, and describes it in why. */
bool kvt_twin_run(kvt_twin *m, uint64_t work);

/** Runs each operation that has a size with n - 1, n and n + 1, for each number n of the sources
 *  within the operation's limits, and random operations in between. full false: leaves out the
 *  largest sizes of slow operations. Prints the numbers of sizes. Returns like kvt_twin_run(). */
bool kvt_twin_sweep(kvt_twin *m, bool full);

/** Returns whether a full sweep has an operation for this number. */
bool kvt_twin_reaches(const kvt_number *n);

/** Returns whether the twin has made this public call. */
bool kvt_twin_has_called(const kvt_twin *m, const char *name);

#endif
