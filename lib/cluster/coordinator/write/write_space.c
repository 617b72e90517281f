/*
 * A write and the full disks of its nodes (full_disks.h); see write.h.
 *
 * A full disk still takes deletes, and batches that mostly delete. Only the replica can tell
 * whether a batch qualifies. So for a batch with more deletes than puts, the disks are checked only
 * after the witnesses have rejected it.
 */
#include "cluster/coordinator/write/write.h"

static kvi_full_disks *full_disks_of(const kvi_writer *w)
{
    return &kvi_coordinator_of(&w->job)->full_disks;
}

static uint32_t count_puts(const kvi_writer *w)
{
    uint32_t puts = 0;

    for (uint32_t i = 0; i < w->request.count; i++)
        puts += w->request.items[i].op == KVI_WIRE_PUT;
    return puts;
}

static kvi_disk_put put_of(kvi_writer *w)
{
    const kvi_write_request *r = &w->request;

    return (kvi_disk_put){&w->job, &r->preflist, r->ask.flags, r->deadline_ns};
}

int kvi_writer_check_disks(kvi_writer *w)
{
    const kvi_write_request *r = &w->request;
    const kvi_disk_put put = put_of(w);

    if (r->kind == KVI_WRITE_FINISH || (!w->disk_check.rejected && 2 * count_puts(w) < r->count))
        return KV_OK;
    return kvi_disk_check_step(full_disks_of(w), &w->disk_check, &put);
}

int kvi_writer_check_generation(const kvi_writer *w)
{
    const kvi_write_request *r = &w->request;

    if (r->ask.witness_count > 0 && r->kind != KVI_WRITE_FINISH &&
        kvi_generations_is_rising(&w->job.jobs->replica->generations, r->preflist.token) &&
        (kvi_cluster_refuses_puts(w->job.cluster) ||
         kvi_cluster_would_hang(w->job.cluster, KV_DISK)))
        return kvi_error_set(KV_EUNAVAILABLE, "the disk of the node that coordinates the write is "
                                              "full, hangs or has failed; nothing was written");
    return KV_OK;
}

bool kvi_writer_may_skip_witnesses(kvi_writer *w)
{
    const kvi_disk_put put = put_of(w);

    return put.preflist->n <= 1 + KVI_WIRE_WITNESSES && !kvi_cluster_refuses_puts(w->job.cluster) &&
           !kvi_cluster_is_stalled(w->job.cluster) &&
           kvi_full_disks_suffice(full_disks_of(w), &put);
}

void kvi_writer_met_full_disk(kvi_writer *w, uint64_t node)
{
    w->met_full_disk = true;
    kvi_full_disks_suspect(full_disks_of(w), node);
}

bool kvi_writer_may_lack_space(const kvi_writer *w)
{
    for (unsigned i = 0; i < w->request.ask.witness_count; i++)
        if (kvi_full_disks_is_suspect(full_disks_of(w), w->request.ask.witnesses[i].node))
            return count_puts(w) > 0;
    return false;
}
