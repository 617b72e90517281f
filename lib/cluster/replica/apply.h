/*
 * The objects of an APPLY or an OFFER, checked and decoded, with the update that merges them into
 * this replica. apply.c merges all that it receives. offer.c first checks that this replica may
 * take the offer (witness.h).
 *
 * Private to this folder. Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_APPLY_H
#define KVI_REPLICA_APPLY_H

#include "cluster/port/story.h"
#include "cluster/replica/replica.h"
#include "system/base/shared.h"

typedef struct kvi_apply_object {
    kvi_slice encoded;  /* points into the job's items */
    kvi_object decoded; /* its values borrow from `encoded` */
    kvi_object_room room;
} kvi_apply_object;

typedef struct kvi_apply_job {
    kvi_replica *replica;
    uint64_t from, id, generation;
    size_t cost; /* the job's share of kvi_replica.apply_bytes */
    uint8_t flags;
    kvi_buf bytes;      /* copy of the items, unless they are in `shared` */
    kvi_shared *shared; /* a counted reference, or NULL */
    uint32_t count;
    /* Of the items whose stored stamp beats the incoming one, the newest; UINT32_MAX: none. */
    uint32_t newer;
    uint64_t newer_stamp; /* the stamp of `newer` */
    kvi_update update;
    kvi_apply_object incoming[]; /* one for each item */
} kvi_apply_job;

/** Merges the incoming object of item i into that item (kvi_update_merge()). Called from the
 *  update's `decide`. */
static inline int kvi_apply_job_merge(kvi_apply_job *job, uint32_t i, unsigned *merged)
{
    const kvi_apply_object *from = &job->incoming[i];

    return kvi_update_merge(&job->update.items[i], &from->decoded, from->encoded, merged);
}

/** Checks the message, keeps its objects, and prepares the job's update. The caller sets the
 *  update's callbacks and `user`, and begins it. The job counts towards the replica's limits until
 *  it is freed. */
int kvi_apply_job_new(kvi_replica *r, uint64_t from, const kvi_wire_apply *m, kvi_apply_job **out)
    KVI_NODISCARD;
void kvi_apply_job_free(kvi_apply_job *job);

/** Returns true if the objects of a failed update predate a tombstone collection. In that case it
 *  also sends the current generation to their sender, which has missed that collection. */
bool kvi_apply_job_report_outdated(const kvi_apply_job *job);

/** Logs a step of the job (port/story.h), unless it delivers a hint or serves anti-entropy. */
#define KVI_APPLY_STORY(job, ...)                                     \
    do {                                                              \
        if (KVI_UNLIKELY(kvi_story_is_on((job)->replica->cluster)) && \
            !((job)->flags & KVI_WIRE_APPLY_HANDOFF))                 \
            kvi_story_tell(kvi_apply_subject, job, 0, __VA_ARGS__);   \
    } while (0)

static inline kvi_story_subject kvi_apply_subject(const void *apply_job)
{
    const kvi_apply_job *job = apply_job;
    const kvi_update_item *first = &job->update.items[0];

    return (kvi_story_subject){
        job->replica->effects, job->replica->cluster, "replica", job->id, first->space, first->key};
}

#endif
