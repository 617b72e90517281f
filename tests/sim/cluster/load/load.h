/*
 * The loaded seeds of the swarm, for truths 11 and 12: clusters over distance, on narrow links,
 * with more load than they can carry, and with full disks.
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
#ifndef KVT_SIM_C1_LOAD_H
#define KVT_SIM_C1_LOAD_H

#include "sim/cluster/swarm/plan.h"
#include "sim/sim_cluster.h"

#define C1_LOAD_MACHINES   9u /* nodes, clients and newcomers */
#define C1_LOAD_SPACES     3u
#define C1_LOAD_KEYS       999999u
#define C1_LOAD_PAD_MAX    6000u
#define C1_LOAD_KEY_MAX    (C1_LOAD_PAD_MAX + 24u)
#define C1_LOAD_VALUE_MIN  16u
#define C1_LOAD_VALUE_MAX  70000u       /* more than a message of the network */
#define C1_LOAD_VALUE_HUGE (512u << 10) /* the limit of the least budget */
#define C1_LOAD_NOISE      (256u << 10)
#define C1_LOAD_FLIGHTS    (1u << 16)
#define C1_LOAD_MARK_LEN   6u
#define C1_LOAD_KEY_MARK   "#kEy#:"
#define C1_LOAD_VALUE_MARK "#vAl#:"
#define C1_LOAD_DIGITS     6u /* after a mark */
#define C1_LOAD_TAG        "{tag}"
#define C1_LOAD_TTL_MS     120000u
#define C1_LOAD_OVERHEAD   200u /* bytes that a key may add to its value, in a message */

/** What is judged. A report begins with the name of the rule. */
enum c1_rule {
    C1_RULE_CALLS,      /* without a fault or a flood, calls succeed */
    C1_RULE_DATA,       /* reads return all acknowledged values, and no dead or refused one */
    C1_RULE_UNCERTAIN,  /* without a fault no request is KV_EUNCERTAIN */
    C1_RULE_REFUSAL,    /* a request that fails in a flood is KV_EBUSY, and was not sent */
    C1_RULE_GOODPUT,    /* in a flood the cluster completes 70 % of its best */
    C1_RULE_RESENT,     /* nothing is sent again while its first copy is on its way */
    C1_RULE_COPIES,     /* a put sends its value once for each replica, with rare exceptions */
    C1_RULE_TAG,        /* puts to different keys of a hash tag do not wait for each other */
    C1_RULE_ZONE,       /* a get stays in a zone that has enough replicas */
    C1_RULE_SCAN,       /* scans and dumps take round trips by their bytes */
    C1_RULE_SCAN_DEAD,  /* a scan does not send dead keys that the replicas agree on */
    C1_RULE_MOVE,       /* a change of the ring takes round trips by its bytes */
    C1_RULE_FULL,       /* a put to a full cluster is KV_ENOSPC at once, and gets go on */
    C1_RULE_GROW,       /* a full cluster can grow, and then takes puts again */
    C1_RULE_VALUES,     /* dead values leave the disks, even while a member is away */
    C1_RULE_TOMBSTONES, /* no replica keeps anything of a dead key */
    C1_RULE_COMPARED,   /* the replicas of all keyspaces become equal without reads */
    C1_RULE_MEMORY,     /* a store has allocated at most its budget when it is at rest */
    C1_RULE_PEAK,       /* and a quarter more under load; see also peak_extra */
    C1_RULES
};

enum c1_load_kind { C1_LOAD_SIBLINGS, C1_LOAD_LWW, C1_LOAD_STRONG };
enum c1_load_change { C1_LOAD_STAYS, C1_LOAD_JOIN, C1_LOAD_LEAVE, C1_LOAD_WIPE };

typedef struct c1_load_plan {
    uint64_t seed;
    /* The cluster. Machines are the nodes, then the clients, then two for newcomers. */
    unsigned nodes, clients, zones, spaces, n;
    enum c1_load_kind kinds[C1_LOAD_SPACES];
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
    enum c1_load_change change;
    bool lossy;             /* the network loses a tenth of the messages during the change */
    uint64_t transfer_rate; /* kv_options.transfer_rate */
    unsigned dead;          /* keys that are deleted or expire */
    uint32_t dead_len;
    unsigned expiring_percent;
    bool away;  /* a member is away while they die */
    bool fills; /* the disks fill up */
    uint64_t disk_option;
} c1_load_plan;

enum c1_load_state {
    C1_LOAD_OPEN,    /* a write is in progress */
    C1_LOAD_STORED,  /* the put was acknowledged */
    C1_LOAD_REFUSED, /* the put has written nothing */
    C1_LOAD_DEAD,    /* deleted or expired */
    C1_LOAD_UNKNOWN
};

/** A key, and what has happened to it. */
typedef struct c1_load_key {
    struct c1_load *run;
    enum c1_load_state state;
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
} c1_load_key;

/** What a put is to write. */
typedef struct c1_load_put {
    unsigned space; /* C1_LOAD_SPACES: any */
    uint32_t len;
    bool tagged, expires;
    uint32_t flags; /* of kv_op */
} c1_load_put;

/** Something that is on its way from one machine to another. */
typedef struct c1_load_flight {
    uint64_t hash, arrival_ns;
} c1_load_flight;

/** What the judge has seen on the network. */
typedef struct c1_load_wire {
    c1_load_flight flights[C1_LOAD_FLIGHTS]; /* by hash; a collision hides a repetition */
    uint64_t messages, repeated;             /* without a fault, and not urgent */
    uint64_t repeated_kinds[256];
    uint64_t crossed;       /* values, without those of pages (wire.c) */
    uint64_t values_end_ns; /* when the last value arrives */
    /* [a][b]: when the last request of machine a for a page arrives at machine b */
    uint64_t fetched_ns[C1_LOAD_MACHINES][C1_LOAD_MACHINES];
    uint64_t dead_keys; /* keys and values that were sent during scans */
    uint64_t far_keys;  /* sent to another zone */
    uint64_t traced;    /* KEY=: the number of a key that is printed whenever it is sent */
} c1_load_wire;

typedef struct c1_load {
    c1_load_plan plan;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[C1_LOAD_MACHINES][C1_LOAD_SPACES]; /* [m][0] is the store; NULL: it is down */
    unsigned newcomers;                       /* machines that have joined */
    uint64_t former;                          /* the node that leaves or is wiped */

    /* What excuses errors and messages at the moment. */
    bool faulty, flooded, scanning;
    uint64_t change_begin_ns, change_end_ns; /* of the last change; end UINT64_MAX: in progress */

    size_t peak_extra; /* what the manual allows beyond C1_RULE_PEAK for large values */

    c1_load_key keys[C1_LOAD_KEYS];
    unsigned count, running;
    uint64_t good, failed; /* requests */
    uint8_t noise[C1_LOAD_NOISE + C1_LOAD_VALUE_HUGE], value[C1_LOAD_VALUE_HUGE];

    /* A closed loop: an answer starts the next of `left` requests. */
    void (*ask)(struct c1_load *l);
    unsigned left, cursor;
    unsigned gets; /* of the loops and the flood */
    c1_load_put put;
    /* An open loop: each tick offers requests. */
    kvi_sim_event tick;
    double per_tick, owed;
    uint64_t measure_ns, good_before; /* when the goodput of a flood begins to count */
    uint64_t flood_end_ns, good_after;

    c1_load_wire wire;
    uint64_t judged[C1_RULES];
    char why[C1_RULES][400]; /* empty: no violation */
} c1_load;

/** Runs the even seeds (half 0) or the odd ones, of a share of SEEDS from SEED on. The test fails
 *  if any seed fails, or if a rule was never judged although a plan called for it. */
void c1_load_swarm(uint64_t half);

/* --- plan.c --------------------------------------------------------------------------- */

#define C1_LOAD_ACTS 7u /* consecutive seeds, or even or odd ones, among which is each act */

void c1_load_plan_draw(c1_load_plan *p, uint64_t seed);
/** Returns true if the manual promises throughput for the plan (4). */
bool c1_load_is_within_limits(const c1_load_plan *p);
void c1_load_plan_print(const c1_load_plan *p);

static inline unsigned c1_load_draw(c1_load *l, unsigned n)
{
    return (unsigned)kvt_rng_below(&l->rng, n);
}

static inline uint64_t c1_load_now(const c1_load *l)
{
    return kv_sim_now(l->sim);
}

/** Returns the longest round trip on idle links, with a sync of a disk. */
static inline uint64_t c1_load_trip_ns(const c1_load *l)
{
    return 2 * l->plan.links.far_ns + 3 * C1_MS;
}

/** Returns how long a link takes to send the bytes. */
static inline uint64_t c1_load_sending_ns(const c1_load *l, uint64_t bytes)
{
    return l->plan.links.rate ? bytes * C1_S / l->plan.links.rate : 0;
}

/** Returns true if requests may be late now, and be repeated for that reason (4). */
static inline bool c1_load_may_be_late(const c1_load *l)
{
    return l->faulty || (l->flooded && !c1_load_is_within_limits(&l->plan));
}

static inline double c1_load_seconds(uint64_t ns)
{
    return (double)ns / (double)C1_S;
}

/* --- cluster.c ------------------------------------------------------------------------ */

/** Counts a case of the rule, and records a violation unless it holds. Returns `holds`. Ignores a
 *  rule of throughput if the plan is beyond the limits (4). */
bool c1_load_judge(c1_load *l, enum c1_rule rule, bool holds, const char *format, ...)
    KVI_PRINTF(4, 5);
/** Judges a call that must succeed. */
bool c1_load_succeeds(c1_load *l, int err, const char *call);

/** Opens the nodes, the clients and the keyspaces. Returns false after a violation. */
bool c1_load_form(c1_load *l);
/** Opens the store of a machine, without its keyspaces. */
bool c1_load_open(c1_load *l, unsigned machine);
bool c1_load_open_spaces(c1_load *l, unsigned machine);
void c1_load_close(c1_load *l, unsigned machine);

bool c1_load_is_client(const c1_load *l, unsigned machine);
/** Returns true for a node that is up. */
bool c1_load_is_node(const c1_load *l, unsigned machine);
/** Returns the zone of a machine. Without zones each machine is alone at its site. */
unsigned c1_load_site(const c1_load *l, unsigned machine);
/** Returns one of these machines whose keyspaces are open; C1_LOAD_MACHINES: there is none. */
unsigned c1_load_any(c1_load *l, unsigned machines);

/** Runs the simulation, and judges C1_RULE_PEAK. */
void c1_load_run(c1_load *l, uint64_t ns);
/** Runs until all requests have ended, and all values have arrived. */
void c1_load_drain(c1_load *l);
void c1_load_judge_memory(c1_load *l);

/* --- requests.c ----------------------------------------------------------------------- */

/** Returns the name of a key, which it writes to out. */
kv_slice c1_load_name(const c1_load_key *k, char out[C1_LOAD_KEY_MAX]);
/** Returns the key whose number is in the C1_LOAD_DIGITS bytes; NULL: there is none. */
c1_load_key *c1_load_key_at(c1_load *l, const uint8_t *digits);
/** Judges the answer to a read of a key. value NULL: it has none. */
void c1_load_judge_value(c1_load_key *k, const kv_value *value);

void c1_load_submit_put(c1_load *l, unsigned machine, c1_load_put put);
/** Submits a get or a delete. r: of kv_op. */
void c1_load_submit(c1_load_key *k, unsigned machine, uint8_t call, uint8_t r);
/** Puts a value with a blocking call, and returns its error. */
int c1_load_put_now(c1_load *l, unsigned machine, c1_load_put put);
/** Commits a batch of keys with one hash tag, unless the keyspace is strong. */
void c1_load_batch(c1_load *l, unsigned machine, unsigned space, unsigned keys);

/** Calls ask `count` times, with `window` requests in progress, and drains. */
void c1_load_loop(c1_load *l, void (*ask)(c1_load *l), unsigned count, unsigned window);
/** Returns a number of requests with such values that cannot overload the cluster. */
unsigned c1_load_gentle_window(const c1_load *l, uint32_t len);
/** Puts keys at the origins, without overload. */
void c1_load_put_many(c1_load *l, c1_load_put put, unsigned count);
/** Returns the bytes of the keys of a keyspace that may have a value; C1_LOAD_SPACES: of all. */
uint64_t c1_load_live_bytes(const c1_load *l, unsigned space);

/* --- wire.c --------------------------------------------------------------------------- */

/** A kvi_sim_flight_fn. */
void c1_load_watch(void *load, const kvi_sim_flight *f);
/** Judges the repetitions of messages other than values, at the end of a run. */
void c1_load_judge_wire(c1_load *l);

/* --- the acts --------------------------------------------------------------------------------- */

/* flood.c */
void c1_load_write_one_tag(c1_load *l);
/** All machines put small values to the same replicas, which must keep to their budgets. Ends a
 *  run, because it changes the names of keys. */
void c1_load_crowd_one_tag(c1_load *l);
/** Returns the most requests a second that the cluster completes, of several closed loops. */
double c1_load_find_best(c1_load *l);
void c1_load_flood(c1_load *l, double best);

/* large.c */
/** All machines put and get large values, and must keep to their budgets. Ends a run, too. */
void c1_load_press_large(c1_load *l);

/* reads.c */
void c1_load_read_in_zones(c1_load *l);
/** Scans each keyspace, and sometimes dumps all. */
void c1_load_scan(c1_load *l);

/* changes.c: these return false if the run cannot continue. */
bool c1_load_begin_change(c1_load *l, enum c1_load_change change);
/** rule: the one that is violated if the change does not end. */
bool c1_load_await_change(c1_load *l, enum c1_load_change change, enum c1_rule rule);
bool c1_load_fill_and_grow(c1_load *l);

/* rest.c */
bool c1_load_let_data_die(c1_load *l);
void c1_load_judge_compared(c1_load *l);

#endif
