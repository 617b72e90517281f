/*
 * A cluster with more members than a bounded preference list has (ring/preference.h), and an oracle
 * for keys that are put once and deleted once. For the checks of holders_test.c.
 *
 * 1. A delete has the context of its put. So a key whose delete was acknowledged must never have a
 *    value again, once the faults are over.
 * 2. c3_run() checks every few seconds that no node is wrong about the keys that another may hold.
 *
 * A failed check ends the test, and names the seed.
 */
#ifndef KVT_SIM_C3_WORLD_H
#define KVT_SIM_C3_WORLD_H

#include <kv_sim.h>

#include "cluster/ring/ring.h"
#include "support/rng.h"

#define C3_FOUNDERS 14u
#define C3_MACHINES 20u
#define C3_KEYS     400u
#define C3_S        KVI_SECOND_NS

enum c3_state { C3_UNUSED, C3_UNCERTAIN, C3_PUT, C3_DELETED };

typedef struct c3_key {
    enum c3_state state;
    uint8_t context[128];
    size_t context_len;
} c3_key;

typedef struct c3_world {
    kv_sim *sim;
    uint64_t seed;
    kvt_rng rng;
    kv *db[C3_MACHINES]; /* NULL: down */
    c3_key keys[C3_KEYS];
    unsigned key_count;
    uint64_t asked_unlisted; /* COLLECT messages to nodes that the key's list does not name */
    uint64_t asked_listed;
} c3_world;

/** Forms a cluster of C3_FOUNDERS members that serves. */
void c3_begin(c3_world *w, uint64_t seed);
void c3_end(c3_world *w);

void c3_open(c3_world *w, unsigned machine);
void c3_crash(c3_world *w, unsigned machine);
uint64_t c3_node(const c3_world *w, unsigned machine);
/** Returns a running machine that is a member. */
unsigned c3_any(c3_world *w);
/** Returns the newest document of the running machines. */
const kvi_ring *c3_ring(const c3_world *w);
uint32_t c3_partition(const kvi_ring *ring, unsigned key);

void c3_run(c3_world *w, unsigned seconds);
/** Runs until all running machines are members with the same document, and no plan is due. */
void c3_settle(c3_world *w);
/** Moves all clocks on, so that every tombstone is old enough. */
void c3_ripen(c3_world *w);

/** Starts to put new keys with this w, each at another machine. */
void c3_put(c3_world *w, unsigned count, uint8_t quorum);
/** Starts to delete this percentage of the keys that were put. */
void c3_delete(c3_world *w, unsigned percent);

/** Sets has[key] for each key of which a running machine has a tombstone. Returns their number. */
unsigned c3_tombstones(const c3_world *w, bool has[C3_KEYS]);
/** Runs until all tombstones are removed. Then requires that the stores have every key that was
 *  put, and none that was deleted. */
void c3_judge(c3_world *w);

#endif
