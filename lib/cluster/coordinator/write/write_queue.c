/*
 * The queues of keys: which writes may be decided next at this node; see write.h.
 *
 * A version that is being offered to witnesses is not in the store yet. A write of the same key
 * that was decided meanwhile would not have seen that version, but could get a dot that covers it.
 * So the write whose version is offered stays at the head of the queues of its keys until the
 * version is readable here or given up. The others wait in order (base/key_queue.h). Writes of
 * other keys do not wait, even if they have the same hash tag. A write without witnesses skips the
 * queues if they are empty, because it is decided and written in one step.
 */
#include "cluster/coordinator/write/write.h"

static kvi_map *turns_of(const kvi_writer *w)
{
    return &kvi_coordinator_of(&w->job)->turns;
}

static bool has_busy_key(const kvi_writer *w)
{
    for (uint32_t i = 0; i < w->request.count; i++)
        if (kvi_map_find(turns_of(w), w->request.items[i].place.hash))
            return true;
    return false;
}

int kvi_write_queue_enter(kvi_writer *w)
{
    int err;

    if (w->queue.at_head || w->offer.may_commit)
        return KV_OK;
    if (w->queue.number != 0)
        return KVI_PENDING;
    if (!kvi_write_offer_is_needed(&w->offer) && !has_busy_key(w))
        return KV_OK;
    err = kvi_map_reserve(turns_of(w), w->request.count);
    if (err)
        return err;
    w->queue.number = ++kvi_coordinator_of(&w->job)->entered;
    for (uint32_t i = 0; i < w->request.count; i++)
        w->queue.behind += kvi_key_queue_enter(turns_of(w), &w->request.items[i].place, w);
    w->queue.at_head = w->queue.behind == 0;
    return w->queue.at_head ? KV_OK : KVI_PENDING;
}

/* Makes later writes of this token use new version vector actors. A higher counter of the old actor
 * would cover, and so replace, an offered version that this node has not stored. */
static void raise_min_birth(const kvi_writer *w)
{
    kvi_cluster *cluster = w->job.cluster;

    *kvi_cluster_min_birth(cluster, w->request.preflist.token) = cluster->next_birth + 1;
}

static void leave_places(kvi_writer *w)
{
    w->queue = (kvi_write_queue){0};
    for (uint32_t i = 0; i < w->request.count; i++) {
        kvi_writer *next = kvi_key_queue_leave(turns_of(w), &w->request.items[i].place);

        if (next && --next->queue.behind == 0) {
            next->queue.at_head = true;
            kvi_job_wake(&next->job, next->job.cluster->now_ns);
        }
    }
}

void kvi_write_queue_leave(kvi_writer *w)
{
    if (w->queue.number == 0)
        return;
    /* A witness may hold the offered version, although this node has not stored it. */
    if (w->queue.at_head && w->offer.rounds > 0 && !kvi_writer_has_written(w))
        raise_min_birth(w);
    /* The members leave before the leader, so that none of them reaches the head of the queue. */
    KVI_LIST_EACH(n, &w->group.members)
        leave_places(kvi_writer_of_link(n));
    leave_places(w);
}

kvi_writer *kvi_write_queue_next(const kvi_writer *w, uint32_t key)
{
    const kvi_key_place *next = kvi_key_queue_next(turns_of(w), &w->request.items[key].place);

    return next ? next->owner : NULL;
}

/* --- direct writes that give way -------------------------------------------------------------- */

static kvi_writer *next_direct(const kvi_writer *w, uint32_t key, bool members)
{
    const kvi_key_place *place = &w->request.items[key].place;

    while ((place = kvi_key_queue_next(turns_of(w), place)) != NULL) {
        kvi_writer *next = place->owner;

        if (next->request.kind == KVI_WRITE_DIRECT && next->state == KVI_WRITER_QUEUED &&
            (members || !next->group.leader))
            return next;
    }
    return NULL;
}

/* For each key of w, adds the first direct write (origin_direct.c) that is queued behind w to
 * `list`, which stays sorted by queue.number. */
static void list_next_direct(const kvi_writer *w, bool members, kvi_list *list)
{
    for (uint32_t i = 0; i < w->request.count; i++) {
        kvi_writer *next = next_direct(w, i, members);
        kvi_list *at = list;

        if (next && next->group.leader)
            kvi_group_remove(next);
        if (!next || !kvi_list_empty(&next->group.link))
            continue;
        while (at->prev != list && kvi_writer_of_link(at->prev)->queue.number > next->queue.number)
            at = at->prev;
        kvi_list_push_back(at, &next->group.link);
    }
}

void kvi_write_queue_take_direct(kvi_writer *w, bool members, kvi_list *out)
{
    list_next_direct(w, members, out);
    KVI_LIST_EACH(n, out) /* new entries sort after n, so this loop visits them, too */
        list_next_direct(kvi_writer_of_link(n), members, out);
    KVI_LIST_EACH(n, out)
        leave_places(kvi_writer_of_link(n));
}
