/*
 * A cluster with more members than a bounded preference list has (ring/preference.h), and an oracle
 * for keys that are put once and deleted once. For the checks of holders_test.c.
 *
 * 1. A delete has the context of its put. So a key whose delete was acknowledged must never have a
 *    value again, once the faults are over.
 * 2. holders_run() checks every few seconds that no node is wrong about the keys that another may
 *    hold.
 *
 * A failed check ends the test, and names the seed.
 */
#ifndef KVT_SIM_HOLDERS_CLUSTER_H
#define KVT_SIM_HOLDERS_CLUSTER_H

#include <kv_sim.h>

#include "cluster/ring/ring.h"
#include "support/rng.h"

#define HOLDERS_FOUNDERS 14u
#define HOLDERS_MACHINES 20u
#define HOLDERS_KEYS     400u
#define HOLDERS_S        KVI_SECOND_NS

enum holders_state { HOLDERS_UNUSED, HOLDERS_UNCERTAIN, HOLDERS_PUT, HOLDERS_DELETED };

typedef struct holders_key {
    enum holders_state state;
    uint8_t context[128];
    size_t context_len;
} holders_key;

typedef struct holders_cluster {
    kv_sim *sim;
    uint64_t seed;
    kvt_rng rng;
    kv *db[HOLDERS_MACHINES]; /* NULL: down */
    holders_key keys[HOLDERS_KEYS];
    unsigned key_count;
    uint64_t asked_unlisted; /* COLLECT messages to nodes that the key's list does not name */
    uint64_t asked_listed;
} holders_cluster;

/** Forms a cluster of HOLDERS_FOUNDERS members that serves. */
void holders_begin(holders_cluster *w, uint64_t seed);
void holders_end(holders_cluster *w);

void holders_open(holders_cluster *w, unsigned machine);
void holders_crash(holders_cluster *w, unsigned machine);
uint64_t holders_node(const holders_cluster *w, unsigned machine);
/** Returns a running machine that is a member. */
unsigned holders_any(holders_cluster *w);
/** Returns the newest document of the running machines. */
const kvi_ring *holders_ring(const holders_cluster *w);
uint32_t holders_partition(const kvi_ring *ring, unsigned key);

void holders_run(holders_cluster *w, unsigned seconds);
/** Runs until all running machines are members with the same document, and no plan is due. */
void holders_settle(holders_cluster *w);
/** Moves all clocks on, so that every tombstone is old enough. */
void holders_ripen(holders_cluster *w);

/** Starts to put new keys with this w, each at another machine. */
void holders_put(holders_cluster *w, unsigned count, uint8_t quorum);
/** Starts to delete this percentage of the keys that were put. */
void holders_delete(holders_cluster *w, unsigned percent);

/** Sets has[key] for each key of which a running machine has a tombstone. Returns their number. */
unsigned holders_tombstones(const holders_cluster *w, bool has[HOLDERS_KEYS]);
/** Runs until all tombstones are removed. Then requires that the stores have every key that was
 *  put, and none that was deleted. */
void holders_judge(holders_cluster *w);

#endif
