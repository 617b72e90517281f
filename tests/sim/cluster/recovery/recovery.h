/*
 * C10: nothing outlasts its cause.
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
#ifndef KVT_SIM_C10_RECOVERY_H
#define KVT_SIM_C10_RECOVERY_H

#include "sim/sim_cluster.h"
#include "support/rng.h"

#define C10_MS         KVI_MS_NS
#define C10_S          KVI_SECOND_NS
#define C10_MEASURE_NS (10 * C10_S) /* the period of the comparisons of replicas */
#define C10_MACHINES   9u           /* the nodes, then the clients */
#define C10_FAULTS_MAX 3u
#define C10_WATCHERS   2u
#define C10_FEED_MAX   200u /* watched keys */
#define C10_KEY_MAX    4000u
#define C10_VALUE_MAX  200000u
#define C10_DETAIL     400u

/** What is judged. A report begins with the name of the rule. */
enum c10_rule {
    C10_RULE_CALLS,    /* calls succeed before the faults, and nodes restart */
    C10_RULE_SICK,     /* beside one sick node, requests succeed and gets are fast */
    C10_RULE_HANG,     /* puts succeed at a node whose own disk hangs */
    C10_RULE_CATCH_UP, /* small requests succeed while a node catches up over a narrow link */
    C10_RULE_ONCE,     /* that node receives the data of its hints about once */
    C10_RULE_BACKLOG,  /* hints, repairs and moves end */
    /* After the minute: */
    C10_RULE_ERRORS,  /* no request, scan or watch fails */
    C10_RULE_TIME,    /* requests and scans take as long as before */
    C10_RULE_EVENTS,  /* events of watches take as long as before */
    C10_RULE_SENT,    /* the stores send as many bytes as before */
    C10_RULE_WRITTEN, /* the stores write as many bytes as before */
    C10_RULE_HEALTH,  /* kv_cluster_health() reports no problem */
    C10_RULES
};

enum c10_space { C10_AVAILABLE, C10_STRONG, C10_SPACES };

/** What is counted and timed. The kinds before C10_SCAN are submitted requests. */
enum c10_kind {
    C10_GET,
    C10_PUT,
    C10_STRONG_GET,
    C10_STRONG_PUT,
    C10_FEED,    /* a put of a watched key */
    C10_CONTEND, /* a put of the one strong key that several machines write at once */
    C10_ADD,     /* an addition to the one counter that several machines write at once */
    C10_SCAN,
    C10_EVENT, /* from the start of a put until a watch has reported it, or a later one */
    C10_KINDS
};

/** The script has single requests, concurrent writes of one key, and puts of watched keys. */
enum c10_series { C10_BEATS, C10_CONTENTIONS, C10_FEEDS, C10_SERIES };

enum c10_fault_kind {
    C10_RESTART, /* after a close, the end of the process or a power loss */
    C10_PARTITION,
    C10_ONE_WAY,
    C10_SMALL_MTU,
    C10_PAUSE,
    C10_SLOW, /* the node runs only for a moment of each period */
    C10_DISK_HANGS,
    C10_DISK_FULL,
    C10_DISK_FAILS, /* ends with a restart, because a failed sync is final */
    C10_CLOCK,
    C10_CONGESTION,
    C10_LOSS,
    C10_NARROW,
    C10_FLOOD, /* more puts than narrow links carry */
    C10_BURST, /* many requests at one moment */
    C10_MIXED_FAULTS,
    /* The node misses much data, and gets it in this way: */
    C10_HINTS = C10_MIXED_FAULTS,
    C10_REPAIR,
    C10_MOVES,
    C10_FAULT_KINDS
};

typedef struct c10_fault {
    enum c10_fault_kind kind;
    unsigned machine;
    uint64_t amount;           /* plan.c has the unit of each kind */
    uint64_t begin_ns, end_ns; /* since the start of the phase */
} c10_fault;

/** The shape of a seed, by its number. */
enum c10_act { C10_MIXED, C10_SICK, C10_CATCH_UP, C10_BUSY_WATCH };

typedef struct c10_plan {
    uint64_t seed;
    enum c10_act act;
    /* The cluster. */
    unsigned nodes, machines;
    unsigned sites[C10_MACHINES];
    bool zones; /* each site is a zone */
    bool last_write_wins, clients_listen;
    size_t memory;
    kvi_sim_link_shape links;
    /* The workload. */

    uint32_t value_len;
    unsigned writers; /* of the contended key and the counter: the last machines */
    unsigned repeats; /* further writes of each of them, one after the other */
    enum c10_space feed_space;
    unsigned feed_keys, feed_key_len;
    bool feed_tagged;
    uint64_t feed_ns; /* between two puts of watched keys */
    unsigned watchers, watcher_at[C10_WATCHERS];
    bool rests;
    /* The faults. */
    unsigned fault_count;
    c10_fault faults[C10_FAULTS_MAX];
    uint32_t missed_len; /* of each value that a node misses */
} c10_plan;

/** The requests of one kind at one machine. */
typedef struct c10_tally {
    uint64_t count, failed;
    uint64_t slow;        /* requests that took longer than c10_slow_ns() */
    uint64_t total_ns;    /* of all, also the failed ones */
    char why[C10_DETAIL]; /* the first failure */
} c10_tally;

typedef struct c10_measurement {
    c10_tally tallies[C10_KINDS][C10_MACHINES];
    uint64_t sent, logged, rewritten; /* bytes of all stores; rewritten: as tables */
    uint64_t stored;                  /* bytes of their tables and memtables at the end */
    uint64_t repaired;                /* keys that comparisons of replicas have updated */
} c10_measurement;

typedef struct c10_watcher {
    struct c10_run *run;
    unsigned machine;
    kv_watch *watch; /* NULL: its machine is down */
    /* By key: when the first measured put began that the watch has not reported; 0: none. */
    uint64_t unseen_ns[C10_FEED_MAX];
} c10_watcher;

typedef struct c10_run {
    c10_plan plan;
    kv_sim *sim;
    kv *db[C10_MACHINES][C10_SPACES]; /* [m][C10_AVAILABLE] is the store; NULL: not open */
    bool paused[C10_MACHINES];
    kv_sim_network network;
    kvt_rng rng;   /* of the faults */
    uint64_t lost; /* the id of a node whose disk was erased; 0: none */
    /* The size of the hints for a node that has returned, until they are delivered; and when. */
    uint64_t hinted, returned_ns;

    /* The workload. */
    kvt_rng script;
    uint64_t next_ns[C10_SERIES];
    unsigned contentions, feeds;   /* since the script began */
    unsigned running;              /* requests */
    uint64_t fed_ns[C10_FEED_MAX]; /* when the last put of each watched key began */
    c10_watcher watchers[C10_WATCHERS];
    uint8_t value[C10_VALUE_MAX];

    c10_measurement before, during, after;
    c10_measurement *current; /* counts the requests that begin now; NULL: none does */
    uint64_t judged[C10_RULES];
    char why[C10_RULES][2 * C10_DETAIL]; /* empty: no violation */
} c10_run;

static inline uint64_t c10_now(const c10_run *r)
{
    return kv_sim_now(r->sim);
}

static inline uint64_t c10_between(kvt_rng *rng, uint64_t least, uint64_t most)
{
    return least + kvt_rng_below(rng, most - least + 1);
}

/** Returns the longest round trip on idle links, with a sync of a disk. */
static inline uint64_t c10_trip_ns(const c10_plan *p)
{
    return 2 * p->links.far_ns + 3 * C10_MS;
}

/** Returns the time after which a get must have waited for something other than the network. */
static inline uint64_t c10_slow_ns(const c10_plan *p)
{
    return 2 * c10_trip_ns(p) + 50 * C10_MS;
}

/** Returns how long the narrow link of a seed needs for the data that a node misses; 0: none. */
static inline uint64_t c10_catch_up_ns(const c10_plan *p)
{
    return p->act == C10_CATCH_UP ? p->faults[0].amount * C10_S / p->links.rate : 0;
}

/* --- plan.c ----------------------------------------------------------------------------------- */

#define C10_ACTS 24u /* in this many consecutive seeds, each act has an even and an odd one */

void c10_plan_draw(c10_plan *p, uint64_t seed);
void c10_plan_print(const c10_plan *p);

/* --- cluster.c -------------------------------------------------------------------------------- */

/** Creates the simulation, and opens all stores. Returns false after a violation. */
bool c10_form(c10_run *r);
/** Closes all stores, and frees the simulation. */
void c10_dissolve(c10_run *r);
/** Opens the store of a machine, unless it is open. Returns false after a violation. */
bool c10_open(c10_run *r, unsigned machine);
/** Opens the strong keyspace and the watches of a machine, as far as they are not open. */
int c10_attach(c10_run *r, unsigned machine);

enum c10_stop { C10_POWER_LOSS, C10_PROCESS_END, C10_CLOSE };
void c10_stop(c10_run *r, unsigned machine, enum c10_stop how);
/** Returns the id of the member at a machine's address, as another machine knows it; 0: none. */
uint64_t c10_member_at(c10_run *r, unsigned asker, unsigned machine);

/* --- workload.c ------------------------------------------------------------------------------- */

/** Puts each key of the workload once. */
void c10_preload(c10_run *r);
/** Runs the workload for this time. */
void c10_work(c10_run *r, uint64_t ns);
/** Runs the simulation without new requests, until all have ended. */
void c10_finish(c10_run *r);
/** Runs the workload from the start of its script, then the scans, and fills m. */
void c10_measure(c10_run *r, c10_measurement *m);
/** Submits one request, unless the machine is down or paused. */
void c10_submit(c10_run *r, enum c10_kind kind, unsigned machine, unsigned key);
/** Submits a put of a key that the workload does not use. */
void c10_submit_other(c10_run *r, enum c10_space space, unsigned machine, unsigned key, size_t len);
/** Reads the workload's keys in both keyspaces with iterators. */
void c10_scan(c10_run *r, unsigned machine);
/** Counts something that has ended now. m NULL: nothing is counted. */
void c10_count(c10_run *r, c10_measurement *m, enum c10_kind kind, unsigned machine,
               uint64_t began_ns, int err);

/* --- watches.c -------------------------------------------------------------------------------- */

/** Returns the name of a watched key, which it writes to out. */
kv_slice c10_feed_key(const c10_plan *p, unsigned key, char out[C10_KEY_MAX]);
int c10_watch_open(c10_watcher *w);
void c10_watch_close(c10_watcher *w);
/** Takes note that a put of a watched key begins now. Its value begins with this time. */
void c10_watches_expect(c10_run *r, unsigned key);
/** Waits for the events of the measured puts. Counts those that do not come as failures. */
void c10_watches_finish(c10_run *r);

/* --- faults.c --------------------------------------------------------------------------------- */

/** Runs the phase of the faults. Afterwards all stores are open, unless it returns false. */
bool c10_inflict(c10_run *r);

/* --- judge.c ---------------------------------------------------------------------------------- */

/** Counts a case of the rule, and records a violation unless it holds. Returns `holds`. */
bool c10_judge(c10_run *r, enum c10_rule rule, bool holds, const char *format, ...)
    KVI_PRINTF(4, 5);
/** Judges a call that must succeed. */
bool c10_succeeds(c10_run *r, int err, const char *call);
/** Judges that nothing in m has failed. */
void c10_judge_errors(c10_run *r, enum c10_rule rule, const c10_measurement *m);
void c10_measurement_print(const c10_measurement *m, const char *name);
/** Judges the requests beside a sick node, or while a node catches up. */
void c10_judge_during(c10_run *r);
/** Judges the bytes that a node has received, once its hints are delivered. */
void c10_judge_hinted(c10_run *r);
/** Compares the measurements before and after the faults. */
void c10_judge_costs(c10_run *r);
void c10_judge_health(c10_run *r, enum c10_rule rule);

#endif
