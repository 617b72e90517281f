/*
 * Recovery: nothing outlasts its cause.
 *
 * A seed draws a cluster, a light workload and up to three faults (plan.c). A run has five phases:
 *
 *   before    the workload is measured
 *   faults    it goes on, while the faults begin and end (faults.c)
 *   backlog   hints, repairs and moves are completed
 *   minute    one more minute passes; in half of the seeds the workload rests
 *   after     the same requests are measured again, and compared (judge.c)
 *
 * 1. The judge knows only the calls of kv.h. It takes no limit from the library.
 * 2. Clients and their watches stay open. So does each node that no fault stops.
 * 3. Both measurements have the same requests, at the same machines and times.
 * 4. If a seed has a single sick node, or a node that catches up over a narrow link, the requests
 *    are measured meanwhile, too.
 * 5. A violation does not end the run. The first one of each rule is reported.
 */
#ifndef KVT_SIM_RECOVERY_H
#define KVT_SIM_RECOVERY_H

#include "sim/sim_cluster.h"
#include "support/rng.h"

#define RECOVERY_MS         KVI_MS_NS
#define RECOVERY_S          KVI_SECOND_NS
#define RECOVERY_MEASURE_NS (10 * RECOVERY_S) /* the period of the comparisons of replicas */
#define RECOVERY_MACHINES   9u                /* the nodes, then the clients */
#define RECOVERY_FAULTS_MAX 3u
#define RECOVERY_WATCHERS   2u
#define RECOVERY_FEED_MAX   200u /* watched keys */
#define RECOVERY_KEY_MAX    4000u
#define RECOVERY_VALUE_MAX  200000u
#define RECOVERY_DETAIL     400u

/** What is judged. A report begins with the name of the rule. */
enum recovery_rule {
    RECOVERY_RULE_CALLS,    /* calls succeed before the faults, and nodes restart */
    RECOVERY_RULE_SICK,     /* beside one sick node, requests succeed and gets are fast */
    RECOVERY_RULE_HANG,     /* puts succeed at a node whose own disk hangs */
    RECOVERY_RULE_CATCH_UP, /* small requests succeed while a node catches up over a narrow link */
    RECOVERY_RULE_ONCE,     /* that node receives the data of its hints about once */
    RECOVERY_RULE_BACKLOG,  /* hints, repairs and moves end */
    /* After the minute: */
    RECOVERY_RULE_ERRORS,  /* no request, scan or watch fails */
    RECOVERY_RULE_TIME,    /* requests and scans take as long as before */
    RECOVERY_RULE_EVENTS,  /* events of watches take as long as before */
    RECOVERY_RULE_SENT,    /* the stores send as many bytes as before */
    RECOVERY_RULE_WRITTEN, /* the stores write as many bytes as before */
    RECOVERY_RULE_HEALTH,  /* kv_cluster_health() reports no problem */
    RECOVERY_RULES
};

enum recovery_space { RECOVERY_AVAILABLE, RECOVERY_STRONG, RECOVERY_SPACES };

/** What is counted and timed. The kinds before RECOVERY_SCAN are submitted requests. */
enum recovery_kind {
    RECOVERY_GET,
    RECOVERY_PUT,
    RECOVERY_STRONG_GET,
    RECOVERY_STRONG_PUT,
    RECOVERY_FEED,    /* a put of a watched key */
    RECOVERY_CONTEND, /* a put of the one strong key that several machines write at once */
    RECOVERY_ADD,     /* an addition to the one counter that several machines write at once */
    RECOVERY_SCAN,
    RECOVERY_EVENT, /* from the start of a put until a watch has reported it, or a later one */
    RECOVERY_KINDS
};

/** The script has single requests, concurrent writes of one key, and puts of watched keys. */
enum recovery_series { RECOVERY_BEATS, RECOVERY_CONTENTIONS, RECOVERY_FEEDS, RECOVERY_SERIES };

enum recovery_fault_kind {
    RECOVERY_RESTART, /* after a close, the end of the process or a power loss */
    RECOVERY_PARTITION,
    RECOVERY_ONE_WAY,
    RECOVERY_SMALL_MTU,
    RECOVERY_PAUSE,
    RECOVERY_SLOW, /* the node runs only for a moment of each period */
    RECOVERY_DISK_HANGS,
    RECOVERY_DISK_FULL,
    RECOVERY_DISK_FAILS, /* ends with a restart, because a failed sync is final */
    RECOVERY_CLOCK,
    RECOVERY_CONGESTION,
    RECOVERY_LOSS,
    RECOVERY_NARROW,
    RECOVERY_FLOOD, /* more puts than narrow links carry */
    RECOVERY_BURST, /* many requests at one moment */
    RECOVERY_MIXED_FAULTS,
    /* The node misses much data, and gets it in this way: */
    RECOVERY_HINTS = RECOVERY_MIXED_FAULTS,
    RECOVERY_REPAIR,
    RECOVERY_MOVES,
    RECOVERY_FAULT_KINDS
};

typedef struct recovery_fault {
    enum recovery_fault_kind kind;
    unsigned machine;
    uint64_t amount;           /* plan.c has the unit of each kind */
    uint64_t begin_ns, end_ns; /* since the start of the phase */
} recovery_fault;

/** The shape of a seed, by its number. */
enum recovery_act { RECOVERY_MIXED, RECOVERY_SICK, RECOVERY_CATCH_UP, RECOVERY_BUSY_WATCH };

typedef struct recovery_plan {
    uint64_t seed;
    enum recovery_act act;
    /* The cluster. */
    unsigned nodes, machines;
    unsigned sites[RECOVERY_MACHINES];
    bool zones; /* each site is a zone */
    bool last_write_wins, clients_listen;
    size_t memory;
    kvi_sim_link_shape links;
    /* The workload. */

    uint32_t value_len;
    unsigned writers; /* of the contended key and the counter: the last machines */
    unsigned repeats; /* further writes of each of them, one after the other */
    enum recovery_space feed_space;
    unsigned feed_keys, feed_key_len;
    bool feed_tagged;
    uint64_t feed_ns; /* between two puts of watched keys */
    unsigned watchers, watcher_at[RECOVERY_WATCHERS];
    bool rests;
    /* The faults. */
    unsigned fault_count;
    recovery_fault faults[RECOVERY_FAULTS_MAX];
    uint32_t missed_len; /* of each value that a node misses */
} recovery_plan;

/** The requests of one kind at one machine. */
typedef struct recovery_tally {
    uint64_t count, failed;
    uint64_t slow;             /* requests that took longer than recovery_slow_ns() */
    uint64_t total_ns;         /* of all, also the failed ones */
    char why[RECOVERY_DETAIL]; /* the first failure */
} recovery_tally;

typedef struct recovery_measurement {
    recovery_tally tallies[RECOVERY_KINDS][RECOVERY_MACHINES];
    uint64_t sent, logged, rewritten; /* bytes of all stores; rewritten: as tables */
    uint64_t stored;                  /* bytes of their tables and memtables at the end */
    uint64_t repaired;                /* keys that comparisons of replicas have updated */
} recovery_measurement;

typedef struct recovery_watcher {
    struct recovery_run *run;
    unsigned machine;
    kv_watch *watch; /* NULL: its machine is down */
    /* By key: when the first measured put began that the watch has not reported; 0: none. */
    uint64_t unseen_ns[RECOVERY_FEED_MAX];
} recovery_watcher;

typedef struct recovery_run {
    recovery_plan plan;
    kv_sim *sim;
    /* [m][RECOVERY_AVAILABLE] is the store; NULL: not open */
    kv *db[RECOVERY_MACHINES][RECOVERY_SPACES];
    bool paused[RECOVERY_MACHINES];
    kv_sim_network network;
    kvt_rng rng;   /* of the faults */
    uint64_t lost; /* the id of a node whose disk was erased; 0: none */
    /* The size of the hints for a node that has returned, until they are delivered; and when. */
    uint64_t hinted, returned_ns;

    /* The workload. */
    kvt_rng script;
    uint64_t next_ns[RECOVERY_SERIES];
    unsigned contentions, feeds;        /* since the script began */
    unsigned running;                   /* requests */
    uint64_t fed_ns[RECOVERY_FEED_MAX]; /* when the last put of each watched key began */
    recovery_watcher watchers[RECOVERY_WATCHERS];
    uint8_t value[RECOVERY_VALUE_MAX];

    recovery_measurement before, during, after;
    recovery_measurement *current; /* counts the requests that begin now; NULL: none does */
    uint64_t judged[RECOVERY_RULES];
    char why[RECOVERY_RULES][2 * RECOVERY_DETAIL]; /* empty: no violation */
} recovery_run;

static inline uint64_t recovery_now(const recovery_run *r)
{
    return kv_sim_now(r->sim);
}

static inline uint64_t recovery_between(kvt_rng *rng, uint64_t least, uint64_t most)
{
    return least + kvt_rng_below(rng, most - least + 1);
}

/** Returns the longest round trip on idle links, with a sync of a disk. */
static inline uint64_t recovery_trip_ns(const recovery_plan *p)
{
    return 2 * p->links.far_ns + 3 * RECOVERY_MS;
}

/** Returns the time after which a get must have waited for something other than the network. */
static inline uint64_t recovery_slow_ns(const recovery_plan *p)
{
    return 2 * recovery_trip_ns(p) + 50 * RECOVERY_MS;
}

/** Returns how long the narrow link of a seed needs for the data that a node misses; 0: none. */
static inline uint64_t recovery_catch_up_ns(const recovery_plan *p)
{
    return p->act == RECOVERY_CATCH_UP ? p->faults[0].amount * RECOVERY_S / p->links.rate : 0;
}

/* --- plan.c ----------------------------------------------------------------------------------- */

#define RECOVERY_ACTS 24u /* in this many consecutive seeds, each act has an even and an odd one */

void recovery_plan_draw(recovery_plan *p, uint64_t seed);
void recovery_plan_print(const recovery_plan *p);

/* --- cluster.c -------------------------------------------------------------------------------- */

/** Creates the simulation, and opens all stores. Returns false after a violation. */
bool recovery_form(recovery_run *r);
/** Closes all stores, and frees the simulation. */
void recovery_dissolve(recovery_run *r);
/** Opens the store of a machine, unless it is open. Returns false after a violation. */
bool recovery_open(recovery_run *r, unsigned machine);
/** Opens the strong keyspace and the watches of a machine, as far as they are not open. */
int recovery_attach(recovery_run *r, unsigned machine);

enum recovery_stop { RECOVERY_POWER_LOSS, RECOVERY_PROCESS_END, RECOVERY_CLOSE };
void recovery_stop(recovery_run *r, unsigned machine, enum recovery_stop how);
/** Returns the id of the member at a machine's address, as another machine knows it; 0: none. */
uint64_t recovery_member_at(recovery_run *r, unsigned asker, unsigned machine);

/* --- workload.c ------------------------------------------------------------------------------- */

/** Puts each key of the workload once. */
void recovery_preload(recovery_run *r);
/** Runs the workload for this time. */
void recovery_work(recovery_run *r, uint64_t ns);
/** Runs the simulation without new requests, until all have ended. */
void recovery_finish(recovery_run *r);
/** Runs the workload from the start of its script, then the scans, and fills m. */
void recovery_measure(recovery_run *r, recovery_measurement *m);
/** Submits one request, unless the machine is down or paused. */
void recovery_submit(recovery_run *r, enum recovery_kind kind, unsigned machine, unsigned key);
/** Submits a put of a key that the workload does not use. */
void recovery_submit_other(recovery_run *r, enum recovery_space space, unsigned machine,
                           unsigned key, size_t len);
/** Reads the workload's keys in both keyspaces with iterators. */
void recovery_scan(recovery_run *r, unsigned machine);
/** Counts something that has ended now. m NULL: nothing is counted. */
void recovery_count(recovery_run *r, recovery_measurement *m, enum recovery_kind kind,
                    unsigned machine, uint64_t began_ns, int err);

/* --- watches.c -------------------------------------------------------------------------------- */

/** Returns the name of a watched key, which it writes to out. */
kv_slice recovery_feed_key(const recovery_plan *p, unsigned key, char out[RECOVERY_KEY_MAX]);
int recovery_watch_open(recovery_watcher *w);
void recovery_watch_close(recovery_watcher *w);
/** Takes note that a put of a watched key begins now. Its value begins with this time. */
void recovery_watches_expect(recovery_run *r, unsigned key);
/** Waits for the events of the measured puts. Counts those that do not come as failures. */
void recovery_watches_finish(recovery_run *r);

/* --- faults.c --------------------------------------------------------------------------------- */

/** Runs the phase of the faults. Afterwards all stores are open, unless it returns false. */
bool recovery_inflict(recovery_run *r);

/* --- judge.c ---------------------------------------------------------------------------------- */

/** Counts a case of the rule, and records a violation unless it holds. Returns `holds`. */
bool recovery_judge(recovery_run *r, enum recovery_rule rule, bool holds, const char *format, ...)
    KVI_PRINTF(4, 5);
/** Judges a call that must succeed. */
bool recovery_succeeds(recovery_run *r, int err, const char *call);
/** Judges that nothing in m has failed. */
void recovery_judge_errors(recovery_run *r, enum recovery_rule rule, const recovery_measurement *m);
void recovery_measurement_print(const recovery_measurement *m, const char *name);
/** Judges the requests beside a sick node, or while a node catches up. */
void recovery_judge_during(recovery_run *r);
/** Judges the bytes that a node has received, once its hints are delivered. */
void recovery_judge_hinted(recovery_run *r);
/** Compares the measurements before and after the faults. */
void recovery_judge_costs(recovery_run *r);
void recovery_judge_health(recovery_run *r, enum recovery_rule rule);

#endif
