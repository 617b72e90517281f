/*
 * The dots of writes with a context; see the header for the contract.
 */
#include "cluster/replica/dots.h"

#include "cluster/replica/stored/register.h"

/* Once a key's version vector has this many actors, writes also reuse the actors whose values were
 * all replaced. */
#define ACTORS_MANY 8u

typedef struct pending_dot {
    kvi_list link; /* in kvi_dots.by_age */
    uint64_t birth, counter, token;
} pending_dot;

void kvi_dots_init(kvi_dots *d, const kvi_mem *mem, kvi_cluster *cluster)
{
    d->mem = mem;
    d->cluster = cluster;
    /* An actor in a version vector is a session id plus a birth number. Skip the lowest birth
     * numbers, because strong keys store this session's ballots under those actors. If a write's
     * dot used such an actor, storing a ballot would make the write seem stored too. */
    cluster->next_birth = kvi_max_u64(cluster->next_birth, KVI_REGISTER_PROMISED);
    kvi_map_init(&d->by_birth, mem);
    kvi_list_init(&d->by_age);
}

static void remove_pending(kvi_dots *d, pending_dot *p)
{
    (void)kvi_map_remove(&d->by_birth, p->birth);
    kvi_list_remove(&p->link);
    kvi_mem_free_sized(d->mem, p, sizeof *p);
}

void kvi_dots_deinit(kvi_dots *d)
{
    while (!kvi_list_empty(&d->by_age))
        remove_pending(d, KVI_LIST_FIRST(&d->by_age, pending_dot, link));
    kvi_map_deinit(&d->by_birth);
}

void kvi_dots_updated(void *user, const kvi_update *u)
{
    kvi_dots *d = user;

    for (uint32_t i = 0; !kvi_list_empty(&d->by_age) && !u->write.err && i < u->count; i++) {
        const kvi_vv *seen = &u->items[i].object.seen;

        for (uint32_t k = 0; k < seen->count; k++) {
            const kvi_dot *e = &seen->entries[k];
            pending_dot *p = e->actor.session_id == d->cluster->session_id
                                 ? kvi_map_find(&d->by_birth, e->actor.birth)
                                 : NULL;

            if (p && p->counter <= e->counter)
                remove_pending(d, p);
        }
    }
}

static void forget_oldest(kvi_dots *d)
{
    pending_dot *oldest = KVI_LIST_FIRST(&d->by_age, pending_dot, link);

    *kvi_cluster_min_birth(d->cluster, oldest->token) = d->cluster->next_birth + 1;
    remove_pending(d, oldest);
}

/* Records a dot as issued but not yet stored. Returns false if there is no memory. */
static bool add_pending(kvi_dots *d, uint64_t token, const kvi_dot *dot)
{
    pending_dot *p = kvi_map_find(&d->by_birth, dot->actor.birth);

    if (p) {
        kvi_list_remove(&p->link);
    } else {
        p = kvi_mem_alloc(d->mem, sizeof *p);
        if (!p || kvi_map_insert(&d->by_birth, dot->actor.birth, p)) {
            kvi_mem_free(d->mem, p);
            return false;
        }
    }
    *p = (pending_dot){.birth = dot->actor.birth, .counter = dot->counter, .token = token};
    kvi_list_push_back(&d->by_age, &p->link);
    return true;
}

/* Returns true if a write may reuse this actor (a writer id in the version vector) for its new
 * version. That is so if either the write's context covers the actor's last dot, or the key has
 * many actors and this actor has no value left. */
static bool is_reusable(const kvi_dots *d, const kvi_object *stored, const kvi_vv *context,
                        const kvi_actor *actor)
{
    const pending_dot *p = kvi_map_find(&d->by_birth, actor->birth);
    kvi_dot last = {*actor, p ? p->counter : kvi_vv_get(&stored->seen, actor)};

    return kvi_vv_covers(context, &last) ||
           (stored->seen.count >= ACTORS_MANY && !p && !kvi_object_find(stored, &last));
}

/* Among the actors (writer ids) in the version vector `among`, returns this session's newest one
 * that the write may reuse, or NULL. */
static const kvi_actor *find_reusable(kvi_dots *d, uint64_t token, const kvi_object *stored,
                                      const kvi_vv *context, const kvi_vv *among)
{
    uint64_t least = kvi_max_u64(*kvi_cluster_min_birth(d->cluster, token), 1);

    for (uint32_t i = among->count; i-- > 0;) {
        const kvi_actor *actor = &among->entries[i].actor;

        if (actor->session_id == d->cluster->session_id && actor->birth >= least &&
            is_reusable(d, stored, context, actor))
            return actor;
    }
    return NULL;
}

kvi_dot kvi_dots_for_context(kvi_dots *d, uint64_t token, const kvi_object *stored,
                             const kvi_vv *context, size_t pending_max)
{
    const kvi_actor *actor;

    if (!kvi_list_empty(&d->by_age) && kvi_map_count(&d->by_birth) >= pending_max)
        forget_oldest(d);
    actor = find_reusable(d, token, stored, context, context);
    if (!actor && stored->seen.count >= ACTORS_MANY)
        actor = find_reusable(d, token, stored, context, &stored->seen);
    if (actor) {
        kvi_dot dot = {*actor, kvi_dots_plain(d).counter};

        if (add_pending(d, token, &dot))
            return dot;
    }
    return kvi_dots_of_new_actor(d);
}
