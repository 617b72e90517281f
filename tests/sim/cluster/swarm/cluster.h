/*
 * The simulated cluster of the swarm: it forms a ring, its machines crash, pause and restart, and
 * the oracle reads their engines.
 *
 * 1. Reading an engine changes nothing. It happens between the steps of the stores.
 * 2. Crashes and pauses are recorded, so that the oracle knows which machines could not answer.
 * 3. A caller announces a blocking call with swarm_cluster_blocking(), because callbacks are
 *    delayed meanwhile.
 * 4. With LOG=1 in the environment, the logs of all machines are printed. LOG=2 adds the
 *    decisions about each request.
 */
#ifndef KVT_SIM_SWARM_CLUSTER_H
#define KVT_SIM_SWARM_CLUSTER_H

#include "cluster/ring/ring.h"
#include "engine/lsm/lsm.h"
#include "sim/cluster/swarm/coverage.h"
#include "sim/cluster/swarm/plan.h"
#include "system/base/buf.h"

/** The shape of stores that flush and compact all the time: see swarm_plan_tiny(). */
extern const kvi_lsm_sizes swarm_tiny;

#define SWARM_GUESTS      2u /* additional machines for clients: guests.h */
#define SWARM_SPACES      2u /* the default keyspace, and SWARM_STRONG */
#define SWARM_STRONG      "strong"
#define SWARM_CHECKPOINTS "calls" /* kv_options.checkpoint_dir: calls.h */

typedef struct swarm_machine {
    char address[16];
    kv *db;     /* NULL: the machine is down */
    kv *strong; /* its handle for the strong keyspace; NULL: none yet */
    uint64_t node;
    bool paused;
    uint64_t idle_since; /* start of a pause or of a blocking call; 0: it runs */
    uint64_t idle_ns;    /* total before that */
    uint64_t downs;      /* number of crashes and closes */
    uint64_t down_at;    /* time of the last one */
    uint64_t up_at;      /* when it is to restart */
    int64_t jumped_ms;
    uint32_t open_flags; /* further kv_options.flags for its next start only */
    bool ailing;         /* its disk returns errors */
    bool full;           /* other files have taken the space of its disk */
    bool rotten;         /* bits of its tables have flipped, and not all is repaired yet */
    bool dead;           /* its node never returns; the machine waits for a new one */
    bool gone;           /* its node knew that it was removed when it went down */
    bool renewed;        /* its node is not the original one */
    bool unwarned;       /* its disk was reset, and it could reach no member when it started */
} swarm_machine;

typedef struct swarm_cluster {
    const swarm_plan *plan; /* borrowed */
    kv_sim *sim;
    kvi_mem mem;
    swarm_machine machines[SWARM_MACHINES_MAX];
    kvi_buf physical; /* buffer for a physical key */
    kvi_ring *formed; /* the first complete ring document, for its constant parts; NULL: none yet */
    uint64_t opens, crashes, closes, rots, renames;
    int64_t aged_ms;    /* how far all wall clocks were set forward together: collector.h */
    uint64_t forgot_at; /* when a node without a log has last crashed; 0: never */
    uint64_t judged[SWARM_COUNTS]; /* coverage.h */
    char why[256];                 /* the step that failed unexpectedly */
    /** Closes what borrows from the store of a machine. May be NULL. */
    void (*before_kill)(void *user, unsigned machine);
    void *before_kill_user;
} swarm_cluster;

/** Counts the machines of the nodes, of the guests, and then of the newcomer of backups.h. */
static inline unsigned swarm_plan_all_machines(const swarm_plan *plan)
{
    bool has_guests = plan->backups || plan->serializable || plan->days & 1u << SWARM_DAY_CLIENTS;

    return plan->machines + (has_guests ? SWARM_GUESTS : 0) + plan->backups;
}

/** Returns false on failure; then c->why has the reason. */
bool swarm_cluster_init(swarm_cluster *c, const swarm_plan *plan);
/** Crashes the machines that are still up. */
void swarm_cluster_deinit(swarm_cluster *c);

/** Runs until every node knows all others as members. */
bool swarm_cluster_form(swarm_cluster *c);

/** Returns the sizes of the plan's stores, for kvi_sim_open_sized(). */
const kvi_lsm_sizes *swarm_cluster_sizes(const swarm_cluster *c);
bool swarm_cluster_open(swarm_cluster *c, unsigned machine);
/** Opens the strong keyspace on each machine that is up and knows it. */
void swarm_cluster_open_strong(swarm_cluster *c);
/** Wipes the disk of a machine that is down, and starts it as a new node. */
bool swarm_cluster_renew(swarm_cluster *c, unsigned machine);
/** Adds what a machine has counted in its current session: the moved keys. */
void swarm_cluster_count_session(const swarm_cluster *c, unsigned machine,
                                 uint64_t judged[SWARM_COUNTS]);
/** Ends a machine's store: closes it, or simulates a power loss or the end of its process. */
void swarm_cluster_kill(swarm_cluster *c, unsigned machine, bool closes);
/** Gives a machine that is down another address; NULL: an unused one. */
bool swarm_cluster_rename(swarm_cluster *c, unsigned machine, const char *address);
/** Moves each machine to the address of the one `places` further; 0: to unused addresses. All must
 *  be down. */
bool swarm_cluster_rotate(swarm_cluster *c, unsigned places);
/** On machine `from`, makes the address of machine `of` lead to machine `to`. */
void swarm_cluster_misroute(swarm_cluster *c, unsigned from, unsigned of, unsigned to);
void swarm_cluster_pause(swarm_cluster *c, unsigned machine, bool paused);
void swarm_cluster_blocking(swarm_cluster *c, unsigned machine, bool begins);
/** Returns the total time in nanoseconds in which the machine was paused or blocked. */
uint64_t swarm_cluster_idle_ns(const swarm_cluster *c, unsigned machine);
unsigned swarm_cluster_up(const swarm_cluster *c);

/** Flips a bit in one of the machine's tables, and lets the store verify itself. */
void swarm_cluster_corrupt(swarm_cluster *c, unsigned machine, kvt_rng *rng);
/** Returns true if the machine has recovered all its data. */
bool swarm_cluster_is_repaired(swarm_cluster *c, unsigned machine);

/** Returns true if each machine considers all others alive. *hints: the number of hints that they
 *  keep. */
bool swarm_cluster_quiet(swarm_cluster *c, uint64_t *hints);

/** Returns the newest ring document; NULL: no machine that is up has one. */
const kvi_ring *swarm_cluster_ring(const swarm_cluster *c);
/** Returns true if a node was reset or replaced, and no member could tell it at its start. */
bool swarm_cluster_is_unwarned(const swarm_cluster *c, unsigned machine);
/** Returns the n of a keyspace by the newest ring document. */
unsigned swarm_cluster_n(const swarm_cluster *c, uint32_t space);
/** Writes the machines of a key: its primaries, then the possible fallback replicas, without those
 *  that never return. Returns their number. */
unsigned swarm_cluster_preflist_in(const swarm_cluster *c, uint32_t space, kvi_slice key,
                                   unsigned *out_machines, unsigned *primaries);
/** The same for the default keyspace. */
unsigned swarm_cluster_preflist(const swarm_cluster *c, kvi_slice key, unsigned *out_machines,
                                unsigned *primaries);

/** Reads the object of a key in this keyspace from a machine that is up. KV_ENOTFOUND. */
int swarm_cluster_object(swarm_cluster *c, unsigned machine, uint32_t space, kvi_slice key,
                         kvi_buf *out);

#endif
