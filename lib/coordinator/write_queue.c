/*
 * The queue of a token: which write may be decided next at this node; see write.h.
 *
 * A version that is being offered to witnesses is not in the store yet. A write that was decided
 * meanwhile would not cover it, but could get a dot that does. So the write whose version is
 * offered stays at the head of its token's queue until the version is readable here or given up.
 * The others wait in order. A write without witnesses needs no queue if there is none, because it
 * is decided and written in one step.
 */
#include "coordinator/write.h"

int kvi_write_queue_enter(kvi_writer *w)
{
    kvi_map *turns = &kvi_coordinator_of(&w->job)->turns;
    kvi_writer *holder = kvi_map_find(turns, w->request.preflist.token);
    int err;

    if (w->queue.at_head || w->offer.may_commit || kvi_writer_has_written(w))
        return KV_OK;
    if (holder) {
        kvi_list_push_back(&holder->queue.waiting, &w->queue.link);
        return KVI_PENDING;
    }
    if (!kvi_write_offer_is_needed(&w->offer))
        return KV_OK;
    err = kvi_map_insert(turns, w->request.preflist.token, w);
    w->queue.at_head = err == KV_OK;
    return err;
}

/* Gives later versions of this token at this node new actors. */
static void raise_floor(const kvi_writer *w)
{
    kvi_cluster *cluster = w->job.cluster;

    *kvi_cluster_birth_floor(cluster, w->request.preflist.token) = cluster->next_birth + 1;
}

void kvi_write_queue_leave(kvi_writer *w)
{
    kvi_map *turns = &kvi_coordinator_of(&w->job)->turns;
    kvi_writer *next;
    int err;

    if (!w->queue.at_head)
        return;
    /* Other nodes may have the version, but this one has not. */
    if (w->offer.rounds > 0 && !kvi_writer_has_written(w))
        raise_floor(w);
    w->queue.at_head = false;
    (void)kvi_map_remove(turns, w->request.preflist.token);
    if (kvi_list_empty(&w->queue.waiting))
        return;
    next = KVI_LIST_FIRST(&w->queue.waiting, kvi_writer, queue.link);
    kvi_list_remove(&next->queue.link);
    kvi_list_move(&next->queue.waiting, &w->queue.waiting);
    err = kvi_map_insert(turns, next->request.preflist.token, next);
    KVI_ASSERT(err == KV_OK); /* the map has space, because an entry was just removed */
    next->queue.at_head = true;
    kvi_job_wake(&next->job, next->job.cluster->now_ns);
}
