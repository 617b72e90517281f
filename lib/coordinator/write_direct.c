/*
 * A direct write: one that its origin coordinates, although another primary comes first
 * (origin_direct.c). That primary is its only witness, and is called its arbiter.
 *
 * Writes without a context must replace each other, also if they are concurrent. Forwarding
 * achieves that because one node decides them all. Here the same node checks them all:
 *
 * 1. The arbiter takes a version only if it covers all that the arbiter has stored, and if the
 *    arbiter is not offering a version of the token itself (replica/offer.c). So the version is one
 *    that the arbiter could have decided at that moment. No other node gets it before.
 * 2. Otherwise the arbiter promises never to take it. The write then gives way: it is refused, and
 *    its origin forwards it. So do the direct writes that are queued after it, in their order.
 * 3. If the arbiter does not answer, the version is written without it, as after any silence of
 *    witnesses (write_offer.c). It may then become the sibling of a concurrent write, as if two
 *    nodes had taken over from a failed coordinator. Later writes avoid the arbiter.
 */
#include "base/error.h"
#include "coordinator/write.h"

void kvi_writer_make_direct(kvi_job *job)
{
    kvi_writer *w = KVI_CONTAINER_OF(job, kvi_writer, job);

    KVI_ASSERT(w->state == KVI_WRITER_WAITING && w->witness_count == 1 && kvi_writer_is_own(w));
    w->direct = true;
}

static void refuse(kvi_writer *w)
{
    kvi_writer_refuse(w, kvi_error_set(KV_EUNAVAILABLE, "another node is writing the same key"));
}

/* Refuses the direct writes of a group or a queue. Their origins may begin other writes meanwhile,
 * which do not run before the next tick. */
static void refuse_waiting(kvi_list *writes)
{
    for (kvi_list *n = writes->next, *next; n != writes; n = next) {
        kvi_writer *w = KVI_CONTAINER_OF(n, kvi_writer, waits);

        next = n->next;
        if (!w->direct)
            continue;
        kvi_list_remove(n);
        w->leader = NULL;
        refuse(w);
        kvi_job_wake(&w->job, w->job.cluster->now_ns);
    }
}

void kvi_writer_give_way(kvi_writer *w)
{
    w->rounds = 0; /* no node has the version, so its dot may be issued again */
    refuse(w);
    refuse_waiting(&w->group);
    refuse_waiting(&w->behind);
}

bool kvi_writer_lost_arbiter(const kvi_writer *w)
{
    return w->direct && !kvi_node_reachable(w->job.cluster, w->ask.witnesses[0].node);
}

void kvi_writer_pass_arbiter(kvi_writer *w)
{
    kvi_jobs *jobs = w->job.jobs;
    uint64_t arbiter = w->ask.witnesses[0].node;
    const kvi_jobs_peer *peer = kvi_jobs_peer_of(jobs, arbiter);

    if (peer && peer->answered_ns <= w->offered_ns)
        kvi_jobs_peer_lost_write(jobs, arbiter);
    refuse_waiting(&w->behind);
}
