/*
 * Checks the cost of work, and that a cluster comes to rest: clusters over distance, on narrow
 * links, with more load than they can carry, and with full disks.
 *
 * A seed draws a cluster, its links and a workload (plan.c). It has one act by its number,
 * and others by chance: a flood, a change of the ring, data that dies, more data than fits in
 * memory, and disks that fill up. Every seed writes keys with one hash tag at once, commits
 * batches, scans, and reads in its zones.
 *
 * 1. The judge knows only what a host or an operator can see: the calls of kv.h, the bytes on the
 *    network, the allocator and the size of the files. It takes no limit from the library.
 * 2. Each key is put once. Keys and values carry the key's number after a mark, so the judge finds
 *    them in messages of any kind.
 * 3. A violation does not end the run. The first one of each rule is reported.
 * 4. Most plans are within the limits that "Overload" in kv_cluster(7) states. The others have less
 *    bandwidth or a shorter timeout. The rules of throughput are not judged for them, and the
 *    requests of their floods may be late. All other rules hold for every plan, and every change of
 *    the ring must end.
 * 5. As the manual says, a put in a flood may be uncertain if its value takes a link for a fifth of
 *    a second.
 */
#ifndef KVT_SIM_LOAD_H
#define KVT_SIM_LOAD_H

#include "sim/cluster/swarm/plan.h"
#include "sim/sim_cluster.h"

#define LOAD_MACHINES   9u /* nodes, clients and newcomers */
#define LOAD_SPACES     3u
#define LOAD_KEYS       999999u
#define LOAD_PAD_MAX    6000u
#define LOAD_KEY_MAX    (LOAD_PAD_MAX + 24u)
#define LOAD_VALUE_MIN  16u
#define LOAD_VALUE_MAX  70000u       /* more than a message of the network */
#define LOAD_VALUE_HUGE (512u << 10) /* the limit of the least budget */
#define LOAD_NOISE      (256u << 10)
#define LOAD_FLIGHTS    (1u << 16)
#define LOAD_MARK_LEN   6u
#define LOAD_KEY_MARK   "#kEy#:"
#define LOAD_VALUE_MARK "#vAl#:"
#define LOAD_DIGITS     6u /* after a mark */
#define LOAD_TAG        "{tag}"
#define LOAD_TTL_MS     120000u
#define LOAD_OVERHEAD   200u /* bytes that a key may add to its value, in a message */

/** What is judged. A report begins with the name of the rule. */
enum load_rule {
    LOAD_RULE_CALLS,      /* without a fault or a flood, calls succeed */
    LOAD_RULE_DATA,       /* reads return all acknowledged values, and no dead or refused one */
    LOAD_RULE_UNCERTAIN,  /* without a fault no request is KV_EUNCERTAIN */
    LOAD_RULE_REFUSAL,    /* a request that fails in a flood is KV_EBUSY, and was not sent */
    LOAD_RULE_GOODPUT,    /* in a flood the cluster completes 70 % of its best */
    LOAD_RULE_RESENT,     /* nothing is sent again while its first copy is on its way */
    LOAD_RULE_COPIES,     /* a put sends its value once for each replica, with rare exceptions */
    LOAD_RULE_TAG,        /* puts to different keys of a hash tag do not wait for each other */
    LOAD_RULE_ZONE,       /* a get stays in a zone that has enough replicas */
    LOAD_RULE_SCAN,       /* scans and dumps take round trips by their bytes */
    LOAD_RULE_SCAN_DEAD,  /* a scan does not send dead keys that the replicas agree on */
    LOAD_RULE_MOVE,       /* a change of the ring takes round trips by its bytes */
    LOAD_RULE_FULL,       /* a put to a full cluster is KV_ENOSPC at once, and gets go on */
    LOAD_RULE_GROW,       /* a full cluster can grow, and then takes puts again */
    LOAD_RULE_VALUES,     /* dead values leave the disks, even while a member is away */
    LOAD_RULE_TOMBSTONES, /* no replica keeps anything of a dead key */
    LOAD_RULE_COMPARED,   /* the replicas of all keyspaces become equal without reads */
    LOAD_RULE_MEMORY,     /* a store has allocated at most its budget when it is at rest */
    LOAD_RULE_PEAK,       /* and a quarter more under load; see also peak_extra */
    LOAD_RULES
};

enum load_kind { LOAD_SIBLINGS, LOAD_LWW, LOAD_STRONG };
enum load_change { LOAD_STAYS, LOAD_JOIN, LOAD_LEAVE, LOAD_WIPE };

typedef struct load_plan {
    uint64_t seed;
    /* The cluster. Machines are the nodes, then the clients, then two for newcomers. */
    unsigned nodes, clients, zones, spaces, n;
    enum load_kind kinds[LOAD_SPACES];
    uint8_t ring_bits;
    size_t memory;
    bool real_sizes; /* the engine has a host's sizes, not the simulator's small ones */
    uint32_t timeout_ms;
    kvi_sim_link_shape links;
    /* The workload. */
    unsigned origins; /* a bit for each machine that submits requests */
    unsigned keys;    /* that are put first */
    uint32_t value_len;
    unsigned key_pad; /* bytes that make each key longer */
    bool tagged;      /* all keys have one hash tag */
    /* The acts. */
    unsigned flood;       /* the offered load, as a multiple of the best; 0: no flood */
    unsigned flood_burst; /* requests at its start */
    unsigned get_percent; /* of a flood */
    enum load_change change;
    bool lossy;             /* the network loses a tenth of the messages during the change */
    uint64_t transfer_rate; /* kv_options.transfer_rate */
    unsigned dead;          /* keys that are deleted or expire */
    uint32_t dead_len;
    unsigned expiring_percent;
    bool away;  /* a member is away while they die */
    bool fills; /* the disks fill up */
    uint64_t disk_option;
} load_plan;

enum load_state {
    LOAD_OPEN,    /* a write is in progress */
    LOAD_STORED,  /* the put was acknowledged */
    LOAD_REFUSED, /* the put has written nothing */
    LOAD_DEAD,    /* deleted or expired */
    LOAD_UNKNOWN
};

/** A key, and what has happened to it. */
typedef struct load_key {
    struct load_cluster *run;
    enum load_state state;
    uint32_t len;
    unsigned space;
    bool tagged, expires;
    bool listed;      /* by the current scan */
    bool undecided;   /* it has expired in a strong keyspace, and no scan has ended it yet */
    bool missed;      /* a node was away when it was put */
    bool busy;        /* its put was KV_EBUSY */
    bool sent;        /* its value was in a message */
    unsigned copies;  /* of its value in messages, while only the put had a reason to send it */
    uint64_t put_ns;  /* when its put began */
    uint64_t read_ns; /* when its last get began; 0: never */
} load_key;

/** What a put is to write. */
typedef struct load_put {
    unsigned space; /* LOAD_SPACES: any */
    uint32_t len;
    bool tagged, expires;
    uint32_t flags; /* of kv_op */
} load_put;

/** Something that is on its way from one machine to another. */
typedef struct load_flight {
    uint64_t hash, arrival_ns;
} load_flight;

/** What the judge has seen on the network. */
typedef struct load_wire {
    load_flight flights[LOAD_FLIGHTS]; /* by hash; a collision hides a repetition */
    uint64_t messages, repeated;       /* without a fault, and not urgent */
    uint64_t repeated_kinds[256];
    uint64_t crossed;       /* values, without those of pages (wire.c) */
    uint64_t values_end_ns; /* when the last value arrives */
    /* [a][b]: when the last request of machine a for a page arrives at machine b */
    uint64_t fetched_ns[LOAD_MACHINES][LOAD_MACHINES];
    uint64_t dead_keys; /* keys and values that were sent during scans */
    uint64_t far_keys;  /* sent to another zone */
    uint64_t traced;    /* KEY=: the number of a key that is printed whenever it is sent */
} load_wire;

typedef struct load_cluster {
    load_plan plan;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[LOAD_MACHINES][LOAD_SPACES]; /* [m][0] is the store; NULL: it is down */
    unsigned newcomers;                 /* machines that have joined */
    uint64_t former;                    /* the node that leaves or is wiped */

    /* What excuses errors and messages at the moment. */
    bool faulty, flooded, scanning;
    uint64_t change_begin_ns, change_end_ns; /* of the last change; end UINT64_MAX: in progress */

    size_t peak_extra; /* what the manual allows beyond LOAD_RULE_PEAK for large values */

    load_key keys[LOAD_KEYS];
    unsigned count, running;
    uint64_t good, failed; /* requests */
    uint8_t noise[LOAD_NOISE + LOAD_VALUE_HUGE], value[LOAD_VALUE_HUGE];

    /* A closed loop: an answer starts the next of `left` requests. */
    void (*ask)(struct load_cluster *l);
    unsigned left, cursor;
    unsigned gets; /* of the loops and the flood */
    load_put put;
    /* An open loop: each tick offers requests. */
    kvi_sim_event tick;
    double per_tick, owed;
    uint64_t measure_ns, good_before; /* when the goodput of a flood begins to count */
    uint64_t flood_end_ns, good_after;

    load_wire wire;
    uint64_t judged[LOAD_RULES];
    char why[LOAD_RULES][400]; /* empty: no violation */
} load_cluster;

/** Runs the even seeds (half 0) or the odd ones, of a share of SEEDS from SEED on. The test fails
 *  if any seed fails, or if a rule was never judged although a plan called for it. */
void load_run_seeds(uint64_t half);

/* --- plan.c --------------------------------------------------------------------------- */

#define LOAD_ACTS 7u /* consecutive seeds, or even or odd ones, among which is each act */

void load_plan_draw(load_plan *p, uint64_t seed);
/** Returns true if the manual promises throughput for the plan (4). */
bool load_is_within_limits(const load_plan *p);
void load_plan_print(const load_plan *p);

static inline unsigned load_draw(load_cluster *l, unsigned n)
{
    return (unsigned)kvt_rng_below(&l->rng, n);
}

static inline uint64_t load_now(const load_cluster *l)
{
    return kv_sim_now(l->sim);
}

/** Returns the longest round trip on idle links, with a sync of a disk. */
static inline uint64_t load_trip_ns(const load_cluster *l)
{
    return 2 * l->plan.links.far_ns + 3 * SWARM_MS;
}

/** Returns how long a link takes to send the bytes. */
static inline uint64_t load_sending_ns(const load_cluster *l, uint64_t bytes)
{
    return l->plan.links.rate ? bytes * SWARM_S / l->plan.links.rate : 0;
}

/** Returns true if requests may be late now, and be repeated for that reason (4). */
static inline bool load_may_be_late(const load_cluster *l)
{
    return l->faulty || (l->flooded && !load_is_within_limits(&l->plan));
}

static inline double load_seconds(uint64_t ns)
{
    return (double)ns / (double)SWARM_S;
}

/* --- cluster.c ------------------------------------------------------------------------ */

/** Counts a case of the rule, and records a violation unless it holds. Returns `holds`. Ignores a
 *  rule of throughput if the plan is beyond the limits (4). */
bool load_judge(load_cluster *l, enum load_rule rule, bool holds, const char *format, ...)
    KVI_PRINTF(4, 5);
/** Judges a call that must succeed. */
bool load_succeeds(load_cluster *l, int err, const char *call);

/** Opens the nodes, the clients and the keyspaces. Returns false after a violation. */
bool load_form(load_cluster *l);
/** Opens the store of a machine, without its keyspaces. */
bool load_open(load_cluster *l, unsigned machine);
bool load_open_spaces(load_cluster *l, unsigned machine);
void load_close(load_cluster *l, unsigned machine);

bool load_is_client(const load_cluster *l, unsigned machine);
/** Returns true for a node that is up. */
bool load_is_node(const load_cluster *l, unsigned machine);
/** Returns the zone of a machine. Without zones each machine is alone at its site. */
unsigned load_site(const load_cluster *l, unsigned machine);
/** Returns one of these machines whose keyspaces are open; LOAD_MACHINES: there is none. */
unsigned load_any(load_cluster *l, unsigned machines);

/** Runs the simulation, and judges LOAD_RULE_PEAK. */
void load_run(load_cluster *l, uint64_t ns);
/** Runs until all requests have ended, and all values have arrived. */
void load_drain(load_cluster *l);
void load_judge_memory(load_cluster *l);

/* --- requests.c ----------------------------------------------------------------------- */

/** Returns the name of a key, which it writes to out. */
kv_slice load_name(const load_key *k, char out[LOAD_KEY_MAX]);
/** Returns the key whose number is in the LOAD_DIGITS bytes; NULL: there is none. */
load_key *load_key_at(load_cluster *l, const uint8_t *digits);
/** Judges the answer to a read of a key. value NULL: it has none. */
void load_judge_value(load_key *k, const kv_value *value);

void load_submit_put(load_cluster *l, unsigned machine, load_put put);
/** Submits a get or a delete. r: of kv_op. */
void load_submit(load_key *k, unsigned machine, uint8_t call, uint8_t r);
/** Puts a value with a blocking call, and returns its error. */
int load_put_now(load_cluster *l, unsigned machine, load_put put);
/** Commits a batch of keys with one hash tag, unless the keyspace is strong. */
void load_batch(load_cluster *l, unsigned machine, unsigned space, unsigned keys);

/** Calls ask `count` times, with `window` requests in progress, and drains. */
void load_loop(load_cluster *l, void (*ask)(load_cluster *l), unsigned count, unsigned window);
/** Returns a number of requests with such values that cannot overload the cluster. */
unsigned load_gentle_window(const load_cluster *l, uint32_t len);
/** Puts keys at the origins, without overload. */
void load_put_many(load_cluster *l, load_put put, unsigned count);
/** Returns the bytes of the keys of a keyspace that may have a value; LOAD_SPACES: of all. */
uint64_t load_live_bytes(const load_cluster *l, unsigned space);

/* --- wire.c --------------------------------------------------------------------------- */

/** A kvi_sim_flight_fn. */
void load_watch(void *load, const kvi_sim_flight *f);
/** Judges the repetitions of messages other than values, at the end of a run. */
void load_judge_wire(load_cluster *l);

/* --- the acts --------------------------------------------------------------------------------- */

/* flood.c */
void load_write_one_tag(load_cluster *l);
/** All machines put small values to the same replicas, which must keep to their budgets. Ends a
 *  run, because it changes the names of keys. */
void load_crowd_one_tag(load_cluster *l);
/** Returns the most requests a second that the cluster completes, of several closed loops. */
double load_find_best(load_cluster *l);
void load_flood(load_cluster *l, double best);

/* large.c */
/** All machines put and get large values, and must keep to their budgets. Ends a run, too. */
void load_press_large(load_cluster *l);

/* reads.c */
void load_read_in_zones(load_cluster *l);
/** Scans each keyspace, and sometimes dumps all. */
void load_scan(load_cluster *l);

/* changes.c: these return false if the run cannot continue. */
bool load_begin_change(load_cluster *l, enum load_change change);
/** rule: the one that is violated if the change does not end. */
bool load_await_change(load_cluster *l, enum load_change change, enum load_rule rule);
bool load_fill_and_grow(load_cluster *l);

/* rest.c */
bool load_let_data_die(load_cluster *l);
void load_judge_compared(load_cluster *l);

#endif
