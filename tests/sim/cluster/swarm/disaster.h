/*
 * Disaster recovery in the swarm: a cluster has one history, whatever old directories are started.
 *
 * A seed has a random past, in which a cluster of one to four nodes grows, shrinks, creates
 * keyspaces, changes n and deletes keys. Meanwhile each node is backed up by a checkpoint, a copy
 * of its files or a snapshot. Then some nodes, the victims, lose their disks. They and the former
 * members may start from their backups: with or without KV_RESTORED and seeds, at any address, and
 * while the intact nodes run, are stopped or are out of reach. Their application opens its
 * keyspaces, writes and tries to take a lock at once. A client works throughout.
 *
 * A run is *informed* if a seed of each such start leads to a running intact node.
 *
 *   intact    No intact node stops, or adopts a ring document that lacks one of its keyspaces.
 *   keyspace  No get returns a value that was put into another keyspace.
 *   fork      Nodes that know each other have one document in the end, or both report a fork. An
 *             informed run has no fork.
 *   trail     Each node knows the whole history of its document, by which it detects forks.
 *   lock      In an informed run, no second holder gets a lock that an intact node knows of.
 *   lost      In an informed run, the keys that an intact node had can be read in the end, and so
 *             can the puts that the victims have acknowledged since.
 *   member    In an informed run, the survivors admit no node that then refuses to join them.
 *   deleted   In an informed run without KV_RESTORED, no key returns whose deletion an intact node
 *             knew of.
 *
 * The oracle of the other seeds (oracle.h) cannot judge these runs, because it follows one history.
 */
#ifndef KVT_SIM_SWARM_DISASTER_H
#define KVT_SIM_SWARM_DISASTER_H

#include <criterion/criterion.h>
#include <kv_sim.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "support/rng.h"

/* Machine DISASTER_NODES + i keeps the backup of machine i. */
#define DISASTER_NODES  7u
#define DISASTER_CLIENT (2 * DISASTER_NODES)
#define DISASTER_SPACES 5u
#define DISASTER_KEYS   12u /* of the past, in each keyspace */

#define DISASTER_ASSERT(d, holds, format, ...) \
    cr_assert(holds, "SEED=%llu: " format, (d)->seed, ##__VA_ARGS__)
#define DISASTER_OK(d, call) DISASTER_ASSERT(d, (call) == KV_OK, "%s: %s", #call, kv_error_detail())

enum disaster_backup { DISASTER_NONE, DISASTER_CHECKPOINT, DISASTER_FILES, DISASTER_SNAPSHOT };

typedef struct disaster_machine {
    kv *db;
    char address[8];
    enum disaster_backup backup;
    bool intact, has_seeds;
    uint32_t flags; /* of its next start */
} disaster_machine;

typedef struct disaster {
    unsigned long long seed;
    kvt_rng rng;
    kv_sim *sim;
    disaster_machine machines[DISASTER_NODES];
    kv *client;
    unsigned joined, members; /* machines that were ever started; those that are members */
    unsigned spaces;          /* the first ones of disaster_space() exist */
    uint8_t n;                /* of each available keyspace */
    bool locked;
    bool exists[DISASTER_SPACES][DISASTER_KEYS];
} disaster;

static inline unsigned disaster_draw(disaster *d, unsigned below)
{
    return (unsigned)kvt_rng_below(&d->rng, below);
}

static inline const kvi_node *disaster_node(const kv *db)
{
    return db->store->node;
}

/** Opens a machine with its flags, which count once. */
void disaster_start(disaster *d, unsigned machine);
/** Closes or crashes a machine, if it runs. */
void disaster_stop(disaster *d, unsigned machine);
/** Returns a random machine that runs. There is one. */
unsigned disaster_any(disaster *d);

/** Opens or creates a keyspace. Each of its values is its number. Returns NULL after a failure. */
kv *disaster_space(kv *db, unsigned space);
/** Returns true if this call has taken the lock, which nothing releases. */
bool disaster_lock(kv *db);

/** Creates the cluster in d->sim, and runs its past. A node may be joining at the end. */
void disaster_past(disaster *d);

#endif
