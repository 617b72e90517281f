/*
 * The seeds of the swarm with planned restarts. A planned restart is no fault, so these are calm
 * seeds (calm.h), with the same workers and the same judge (calm_judge.h).
 *
 * A seed draws 1 to 7 nodes, up to three clients, and keyspaces of all kinds. Each link has its own
 * latency, and a connection needs a name lookup and handshakes. The transport reports resets and
 * refusals as TCP does, or nothing. The seeds of the stores are some members, and perhaps a retired
 * machine, which refuses connections or is silent.
 *
 * One store at a time ends its requests and closes. It opens again at once, or after a pause that
 * may be long enough to declare it dead. A client may return with an empty directory, and a new
 * node may join. The next restart begins when all nodes list all members as alive and know their
 * current sessions, and a message from them has had time to reach the clients. An operator cannot
 * see what the clients know, so the run does not look either. No request spans two absences,
 * because the next one also waits for the older requests. In a hasty seed it waits for nothing
 * else, and each close of a node falls into a burst of requests.
 *
 * 1. A store takes requests from the instant at which kv_open() returns. The judge excuses nothing
 *    for them: no error, no fallback replica, no sibling, no stale read.
 * 2. The other stores make requests all the time, with the same rules. Their writes alone may count
 *    fallback replicas, from the close or the join of a node until the next restart may begin.
 * 3. If a keyspace has no quorum without the node, the other stores make no requests in that time.
 * 4. The first answer comes within the time to set up the connections and a few round trips. A
 *    retired seed adds nothing to that, except at a new store that listens, which asks its seeds
 *    in turn, and at an only member. No other member can vouch for that one, so it waits until the
 *    transport reports the seed's failure, or for a second if the transport reports nothing.
 * 5. In one seed of RESTARTS_DOWN_EVERY, another member is down all the time, which is a fault.
 *    Then all writes may count fallback replicas. If that member is silent, a start may take a
 *    second longer.
 * 6. A node joins only if each keyspace has several replicas. Rebalancing the only replica of a key
 *    can make writes uncertain, or siblings, whether or not a store has just started.
 * 7. Nothing tells the clients of an only member that it has restarted, if the transport reports
 *    no resets (kv_put(3)). They make no requests until they have found out.
 *
 * restarts.c has the run, restarts_cluster.c the plan and the stores, restarts_load.c the requests.
 */
#ifndef KVT_SIM_SWARM_RESTARTS_H
#define KVT_SIM_SWARM_RESTARTS_H

#include "sim/cluster/swarm/calm.h"

#define RESTARTS_DOWN_EVERY   6u
#define RESTARTS_FAR_EVERY    5u /* one seed in this many has round trips of 100 to 140 ms */
#define RESTARTS_CLIENTS_MAX  3u
#define RESTARTS_MACHINES_MAX (CALM_NODES_MAX + RESTARTS_CLIENTS_MAX)
#define RESTARTS_WORKERS      12u /* of each machine */
#define RESTARTS_SPACES_MAX   3u
#define RESTARTS_NONE         RESTARTS_MACHINES_MAX /* instead of a machine */

enum swarm_retired { SWARM_RETIRED_NONE, SWARM_RETIRED_REFUSES, SWARM_RETIRED_SILENT };

typedef struct restarts_run {
    calm_run calm;    /* its nodes include the one that joins late */
    unsigned members; /* the first machines; fewer than calm.nodes until the last one has joined */
    unsigned down;    /* the member that is down all the time, or RESTARTS_NONE */
    bool down_silent; /* no store learns that a connection to it has failed */
    bool hasty;
    enum swarm_retired retired;
    unsigned seed_count; /* the first members are seeds */
    bool listens[RESTARTS_MACHINES_MAX];
    uint8_t durability;
    kv_policy policies[RESTARTS_SPACES_MAX];
    uint64_t round_trip_ns, setup_ns; /* the longest of any link */
    uint32_t asking;                  /* a bit for each machine whose workers make requests */
    unsigned starts;
} restarts_run;

/** Runs a share of SEEDS, from SEED on. The test fails if any seed fails. */
void restarts_run_seeds(void);

/* --- restarts_cluster.c ----------------------------------------------------------------------- */

/** Draws the plan, and creates the simulation. calm_deinit() ends it. */
void restarts_init(restarts_run *r, uint64_t seed);
/** Open the store of a machine, and its other keyspaces. They return false after a violation. */
bool restarts_open(restarts_run *r, unsigned machine);
bool restarts_open_spaces(restarts_run *r, unsigned machine);
/** Makes a machine silent, as if it were switched off. */
void restarts_silence(restarts_run *r, unsigned machine);
/** Returns true if the open stores of the first `machines` list the running members as alive, and
 *  know their sessions. */
bool restarts_all_alive(const restarts_run *r, unsigned machines);
/** Returns true if each keyspace has a quorum without one more node. */
bool restarts_can_spare_node(const restarts_run *r);

/* --- restarts_load.c -------------------------------------------------------------------------- */

/** Lets `count` idle workers of a machine make a request each, as far as they find a key. */
void restarts_ask(restarts_run *r, unsigned machine, unsigned count);
/** Lets a worker of one of the asking machines make a request, and runs for about gap_ns. */
void restarts_step(restarts_run *r, uint64_t gap_ns);
/** Stops the workers of these machines, and waits for their requests. The others continue. */
void restarts_drain(restarts_run *r, uint32_t machines);
/** Returns true if a request before the one with this number is in progress. */
bool restarts_has_older_requests(const restarts_run *r, uint32_t number);

/** Returns the time between two requests that keeps several of them in progress. */
static inline uint64_t restarts_gap_ns(const restarts_run *r)
{
    return r->round_trip_ns / 4;
}

#endif
