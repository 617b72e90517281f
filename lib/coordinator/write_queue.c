/*
 * The queue of a token: which write may be decided next at this node; see write.h.
 *
 * A version that is being offered to witnesses is not in the store yet. A write that was decided
 * meanwhile would not cover it, but could get a dot that does. So the write whose version is
 * offered stays at the head of its token's queue until the version is readable here or given up.
 * The others wait in order. A write without witnesses needs no queue if there is none, because it
 * is decided and written in one step.
 */
#include "base/error.h"
#include "coordinator/write.h"

int kvi_write_queue_enter(kvi_writer *w)
{
    kvi_map *turns = &kvi_coordinator_of(&w->job)->turns;
    kvi_writer *holder = kvi_map_find(turns, w->plan.token);
    int err;

    if (w->turn || w->real || w->round > 0)
        return KV_OK;
    if (holder) {
        kvi_list_push_back(&holder->behind, &w->waits);
        return KVI_PENDING;
    }
    if (!kvi_writer_offers(w))
        return KV_OK;
    err = kvi_map_insert(turns, w->plan.token, w);
    w->turn = err == KV_OK;
    return err;
}

/* Gives later versions of this token at this node new actors. */
static void raise_floor(const kvi_writer *w)
{
    kvi_cluster *cluster = w->job.cluster;

    *kvi_cluster_birth_floor(cluster, w->plan.token) = cluster->next_birth + 1;
}

void kvi_write_queue_leave(kvi_writer *w)
{
    kvi_map *turns = &kvi_coordinator_of(&w->job)->turns;
    kvi_writer *next;
    int err;

    if (!w->turn)
        return;
    if (w->rounds > 0 && w->round == 0) /* other nodes may have the version, but this one has not */
        raise_floor(w);
    w->turn = false;
    (void)kvi_map_remove(turns, w->plan.token);
    if (kvi_list_empty(&w->behind))
        return;
    next = KVI_LIST_FIRST(&w->behind, kvi_writer, waits);
    kvi_list_remove(&next->waits);
    kvi_list_move(&next->behind, &w->behind);
    err = kvi_map_insert(turns, next->plan.token, next);
    KVI_ASSERT(err == KV_OK); /* the map has space, because an entry was just removed */
    next->turn = true;
    kvi_job_wake(&next->job, next->job.cluster->now_ns);
}
