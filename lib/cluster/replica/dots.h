/*
 * Issues the dots of writes (vclock/object.h). A dot alone is no write: nothing is stored, and a
 * dot that is never used does no harm. A dot covers all earlier dots of its actor, so the choice of
 * the actor decides which concurrent writes replace each other.
 *
 * 1. All writes without a context share one actor: this session, with birth 0. So the later dot
 *    replaces the earlier one, in whichever order they reach a replica.
 * 2. A write with a context must replace only the versions that the context covers. So it reuses an
 *    actor only if the context covers every dot of that actor, and otherwise gets a new actor. To
 *    check that, the last dot of a reused actor stays *pending* in memory until the store has seen
 *    the dot.
 * 3. If a key has many actors, a write may also reuse an actor whose values were all replaced.
 *    Otherwise each conflict would add an actor.
 * 4. If too many dots are pending, the oldest is forgotten. The keys near its token then get new
 *    actors (kvi_cluster.min_births), as they do when this node drops an object.
 * 5. Counters rise with every dot of the session, whatever its key. So no dot is issued twice,
 *    even if an old context restores an actor that was pruned.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_DOTS_H
#define KVI_REPLICA_DOTS_H

#include "cluster/replica/update.h"
#include "system/base/map.h"

typedef struct kvi_dots {
    const kvi_mem *mem;
    kvi_cluster *cluster;
    kvi_map by_birth; /* the pending dots, by the birth number of their actor */
    kvi_list by_age;  /* the pending dots, the oldest first */
} kvi_dots;

void kvi_dots_init(kvi_dots *d, const kvi_mem *mem, kvi_cluster *cluster);
void kvi_dots_deinit(kvi_dots *d);

/** Returns the dot for a write without a context. Its counter is at least 2. */
static inline kvi_dot kvi_dots_plain(kvi_dots *d)
{
    return (kvi_dot){{d->cluster->session_id, 0}, ++d->cluster->next_birth + 1};
}

/** Creates a new actor (a writer id in version vectors), and returns its first dot. */
static inline kvi_dot kvi_dots_of_new_actor(kvi_dots *d)
{
    return (kvi_dot){{d->cluster->session_id, ++d->cluster->next_birth}, 1};
}

/** Returns the dot for a write that comes with a client's causal context. The caller holds the lock
 *  of the key, whose object is `stored`. pending_max limits the number of dots that are issued but
 *  not yet stored. */
kvi_dot kvi_dots_for_context(kvi_dots *d, uint64_t token, const kvi_object *stored,
                             const kvi_vv *context, size_t pending_max);

/** Removes the dots that update u has stored from the set of issued but not yet stored dots. This
 *  is a listener for kvi_updates_listen(). `user` is the kvi_dots. */
void kvi_dots_updated(void *user, const kvi_update *u);

#endif
