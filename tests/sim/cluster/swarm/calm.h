/*
 * The calm seeds of the swarm: nothing fails, so every request must succeed, unless it has earned
 * its error (calm_judge.h).
 *
 * A seed draws 1 to 7 nodes, up to 64 stores with KV_CLIENT, up to 40 keyspaces of all kinds, and 1
 * to 64 workers with one request each. They use a few hot keys or many, with one hash tag or none.
 * A run has several bursts of requests, at once or in turn, with pauses between them. A burst may
 * begin just when a tombstone collection does. Batches and scans run meanwhile. One seed in
 * CALM_CROWD_EVERY has a crowd instead: 100 to 200 clients, and one key of a strong keyspace.
 * One seed in CALM_FAR_EVERY has round trips of up to 250 ms, and half of those narrow links.
 * At the end, a few machines add to a counter (counters.h), in a strong keyspace of its own.
 *
 * During a last, short burst, nodes and clients watch the keys. They have the rules of watcher.h,
 * and their copies must become equal to the store.
 *
 * calm.c has the cluster and the run, calm_workers.c the requests, calm_watches.c the
 * watches.
 */
#ifndef KVT_SIM_SWARM_CALM_H
#define KVT_SIM_SWARM_CALM_H

#include "sim/cluster/swarm/calm_judge.h"
#include "sim/cluster/swarm/counters.h"
#include "sim/cluster/watches/watcher.h"
#include "support/rng.h"

#define CALM_CROWD_EVERY 16u
#define CALM_LONG_EVERY  64u /* a crowd whose first burst lasts for a timeout */
#define CALM_FAR_EVERY   5u
#define CALM_NODES_MAX   7u
#define CALM_WORKERS_MAX 200u
#define CALM_SPACES_MAX  40u
#define CALM_KEYS_MAX    64u /* of a keyspace */
#define CALM_VALUE_MAX   2000u
#define CALM_WATCHERS    4u
#define CALM_TAG         "{tag}"

/** How the workers use a key of a strong keyspace. */
enum calm_use {
    CALM_STATUS,  /* writes without conditions, and gets */
    CALM_COUNTER, /* a get, then a put with its context */
    CALM_LOCK,    /* KV_IF_ABSENT; after a success, a delete with the context */
    CALM_ANY,     /* everything; only with few workers, because it is hard to judge */
    CALM_USES
};

typedef struct calm_worker {
    struct calm_run *run;
    unsigned machine, space, key;
    uint32_t number;  /* of its last request */
    bool goes_on;     /* its next request is a write with the context of its last one */
    bool only_reads;  /* restarts_load.c: another worker held the key when this one drew it */
    uint8_t *context; /* owned */
    size_t context_len;
} calm_worker;

typedef struct calm_watcher {
    kvt_watcher host;
    struct calm_run *run;
    unsigned space;
    /* For each key, the number of the get that is its next event. */
    uint32_t reads[CALM_KEYS_MAX];
} calm_watcher;

typedef struct calm_run {
    kvt_rng rng;
    kv_sim *sim;
    calm_judge judge;

    unsigned nodes, machines, workers, spaces, keys; /* the machines after the nodes are clients */
    unsigned value_len, get_percent, delete_percent;
    bool tagged;
    enum calm_kind kinds[CALM_SPACES_MAX];
    enum calm_use uses[CALM_SPACES_MAX];
    /* By machine and keyspace. Keyspace 0 is the default one, and its handle is the store. */
    kv *db[CALM_NODES_MAX + CALM_WORKERS_MAX][CALM_SPACES_MAX];

    swarm_counters counters;
    calm_worker worker[CALM_WORKERS_MAX];
    calm_watcher watchers[CALM_WATCHERS];
    unsigned left;    /* requests of this burst that follow at once on an answer */
    uint64_t end_ns;  /* when the burst ends at the latest */
    unsigned running; /* requests */
    bool collects;    /* a collection has begun while the run waited for one */
} calm_run;

/** Runs a share of SEEDS, from SEED on. The test fails if any seed fails. */
void calm_run_seeds(void);

/** Returns true if err is KV_OK. Otherwise it records a violation by this call. */
bool calm_succeeds(calm_run *c, int err, const char *call);
/** Prints the log of all machines. For kv_sim_options.log, with the calm_run as its user. */
void calm_print_event(void *user, int level, const char *line);
/** Closes the keyspaces and the store of a machine, as far as they are open. */
void calm_close(calm_run *c, unsigned machine);
/** Closes all stores, and frees what the run holds. judge.why stays. */
void calm_deinit(calm_run *c);

/* --- calm_workers.c ------------------------------------------------------------------------ */

static inline unsigned calm_draw(calm_run *c, unsigned n)
{
    return (unsigned)kvt_rng_below(&c->rng, n);
}

/** Sends the next request of a worker that has none. */
void calm_ask(calm_worker *w);
/** The two steps of calm_ask(), for a caller that chooses the keyspace and the key itself. */
uint8_t calm_draw_call(calm_worker *w);
void calm_send(calm_worker *w, uint8_t call);
/** Commits a batch, if the keyspace has batches. */
void calm_batch(calm_run *c, unsigned machine, unsigned space);
/** Reads all keys of a keyspace with an iterator. */
void calm_scan(calm_run *c, unsigned machine, unsigned space);

/* --- calm_watches.c ------------------------------------------------------------------------ */

void calm_watches_begin(calm_run *c);
/** Judges the copies, and closes the watches. No request is in progress. */
void calm_watches_end(calm_run *c);

#endif
