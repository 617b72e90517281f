/*
 * The safety swarm: the plan that a seed determines before anything runs.
 *
 * All sizes that affect the duration of a seed are here.
 */
#ifndef KVT_SIM_SWARM_PLAN_H
#define KVT_SIM_SWARM_PLAN_H

#include <kv_sim.h>

#include "sim/sim_links.h"
#include "support/rng.h"
#include "system/base/base.h"

#define SWARM_MACHINES_MAX 7u
#define SWARM_N_MAX        5u /* the most replicas that a change of a policy draws */
#define SWARM_MS           KVI_MS_NS
#define SWARM_S            (1000 * SWARM_MS)

/* With SWARM_COPIES: the most nodes before a clone joins, and the first of the machines for a drill
 * or for clients. There is one more of these than there are nodes. */
#define SWARM_COPIES_NODES 4u
#define SWARM_COPIES_FIRST SWARM_MACHINES_MAX

#define SWARM_FAULTY_NS (60 * SWARM_S) /* simulated time with clients and faults */
#define SWARM_OPS_MIN   300u
#define SWARM_OPS_MAX   900u

/* Classes of keys, which differ in the properties that are checked; see oracle.h. */
enum swarm_class { SWARM_CONTEXTS, SWARM_BLIND, SWARM_NEVER_DELETED };

#define SWARM_KEYS       20u
#define SWARM_KEYS_A     10u /* SWARM_CONTEXTS: 0 to 9 */
#define SWARM_KEYS_B     6u  /* SWARM_BLIND: 10 to 15 */
#define SWARM_PART_FIRST 12u /* the first key with the hash tag {p} */
#define SWARM_PART_COUNT 4u  /* keys with that hash tag, in byte order */
#define SWARM_PART       "{p}"

/** The focus of a swarm, in addition to the faults that all have. One seed in five of the first two
 *  modes also has operating problems. Two in five of the third also change the ring. */
enum swarm_mode {
    SWARM_PLAIN,
    SWARM_CHANGES,   /* the ring changes all the time */
    SWARM_OPERATORS, /* operating problems: days.h */
    SWARM_BACKUPS,   /* nodes that forget: backups.h */
    SWARM_COPIES     /* backups are tested, cloned and restored: copies.h */
};

/** Bits of swarm_plan.days. Their names for DAYS= are in plan.c. */
enum swarm_day {
    SWARM_DAY_RESTARTS, /* a rolling restart */
    SWARM_DAY_LINKS,    /* a link is broken, in one or both directions */
    SWARM_DAY_HANGS,    /* a machine hangs */
    SWARM_DAY_DISKS,    /* a disk hangs */
    SWARM_DAY_NARROW,   /* a path drops large messages */
    SWARM_DAY_CLOCKS,   /* a clock is a minute to a year off */
    SWARM_DAY_STAMPS,   /* the same with last write wins */
    SWARM_DAY_MOVES,    /* machines return at other addresses, or at each other's */
    SWARM_DAY_NAMES,    /* a host name leads to another machine, or to none */
    SWARM_DAY_CLIENTS,  /* clients start, put and vanish */
    SWARM_DAY_LONG,     /* values of the maximum length */
    SWARM_DAYS
};

typedef struct swarm_plan {
    uint64_t seed;
    unsigned machines, n; /* n: at first */
    uint8_t durability;   /* KV_DISK; KV_OS: crashes end processes only; KV_MEMORY: no log */
    uint8_t ring_bits;
    bool lww;      /* the keyspace is KV_LAST_WRITE_WINS */
    bool cold;     /* faults begin before the first write */
    bool blocking; /* clients also use batches and scans */
    bool large;    /* some values are longer than a message of the network */
    unsigned ops;
    uint32_t timeout_ms; /* kv_options.timeout_ms */
    kv_sim_network network;
    kvi_sim_link_shape links; /* from the first fault until the network is reliable again */
    uint32_t slow_disks;      /* in the same time; a bit for each machine */
    uint64_t disk_rate, disk_latency_ns;
    unsigned sites; /* over which the machines are spread */
    /* The nemesis: the mean pause between faults, and their types. */
    unsigned pause_ms;
    bool cuts, crashes, pauses, clocks, weather, disks, rot;
    /* Failing disks also fail to read. A store then gives up the block and gets it from the other
     * replicas (lsm/damage.h), so no machine may die permanently: it may have the only other
     * copy. */
    bool unreadable;
    bool fills;        /* disks are full for a while */
    bool sweeps;       /* tombstones are collected while the faults go on: collector.h */
    bool splits;       /* the partitions are split: splits.h */
    bool calls;        /* nodes make calls on each other: calls.h */
    bool copies;       /* SWARM_COPIES */
    bool changes;      /* the ring changes all the time */
    bool policies;     /* n, r and w change, too: policies.h */
    bool single;       /* n or w may become 1, so no fault destroys a replica */
    bool backups;      /* nodes forget: backups.h */
    bool watches;      /* a client on one more machine watches keys: watches.h */
    bool serializable; /* the cluster is KV_SERIALIZABLE: ../serializable/run.h */
    uint32_t days;     /* bits of enum swarm_day */
} swarm_plan;

/* the longest value that any store of the swarm accepts */
#define SWARM_LONGEST (UINT32_C(2) << 20)

/** Returns true for seeds whose stores have tiny memtables, which are full all the time, and no
 *  large values. */
static inline bool swarm_plan_tiny(const swarm_plan *p)
{
    return p->seed % 4 == 0;
}

/** Returns the length of the longest value that the stores of this seed accept. One fills a
 *  memtable. */
static inline uint32_t swarm_plan_longest(const swarm_plan *p)
{
    return swarm_plan_tiny(p) ? 8 << 10 : p->large ? SWARM_LONGEST : 64 << 10;
}

/** Returns true if no machine goes down, loses data or refuses it, and the ring stays. */
static inline bool swarm_plan_keeps_machines(const swarm_plan *p)
{
    return !p->crashes && !p->disks && !p->fills && !p->rot && !p->changes && !p->days;
}

void swarm_plan_draw(swarm_plan *p, uint64_t seed);
/** Adds the focus of a mode to the plan. */
void swarm_plan_mode(swarm_plan *p, enum swarm_mode mode);

/** Returns true if the environment excludes the seed: policies.h. */
bool swarm_plan_is_skipped(uint64_t seed, enum swarm_mode mode);

const char *swarm_day_name(unsigned day);

static inline enum swarm_class swarm_class_of(unsigned key)
{
    return key < SWARM_KEYS_A                  ? SWARM_CONTEXTS
           : key < SWARM_KEYS_A + SWARM_KEYS_B ? SWARM_BLIND
                                               : SWARM_NEVER_DELETED;
}

/** Returns the key as a C string. */
const char *swarm_key_name(unsigned key);
/** Returns the index of a key; SWARM_KEYS: unknown. */
unsigned swarm_key_named(kv_slice name);

static inline uint64_t swarm_between(kvt_rng *r, uint64_t least, uint64_t most)
{
    return least + kvt_rng_below(r, most - least + 1);
}

static inline bool swarm_chance(kvt_rng *r, unsigned percent)
{
    return kvt_rng_below(r, 100) < percent;
}

#endif
