/*
 * Reads the versions that a delete without a context replaces, from r replicas; see write.h.
 *
 * If there are none, nothing is written, and the delete has succeeded. A tombstone replaces only
 * the versions that its context covers. This context is empty, so a tombstone would have no effect.
 * The read can miss an acknowledged write if r + w <= n, or if only a fallback replica has the
 * write. Such a tombstone would not delete that write either. A write that is still in progress is
 * concurrent, so either order is correct.
 *
 * If any version is found, even only tombstones, the delete is written to w replicas, because
 * another replica may still hold the versions that these tombstones replaced.
 *
 * A last-write-wins delete reads nothing and is always written, because its stamp also wins over
 * versions that this node does not know.
 */
#include "base/error.h"
#include "coordinator/write.h"

bool kvi_writer_needs_context(const kvi_writer *w)
{
    for (uint32_t i = 0; i < w->count; i++)
        if (w->items[i].collect)
            return true;
    return false;
}

static void collected(void *user, const kvi_read_result *result)
{
    kvi_writer_item *item = user;
    kvi_writer *w = item->writer;
    int err = result->err;

    KVI_ASSERT(w->reads > 0);
    w->reads--;
    if (!err)
        err = kvi_object_context(result->merged, &item->seen);
    if (err) {
        w->context_read_err = w->context_read_err ? w->context_read_err : err;
    } else {
        item->collected = true;
        item->nothing = kvi_object_empty(result->merged);
        w->context_read_acks = result->answered;
        w->context_read_primaries = result->primaries;
    }
    kvi_job_wake(&w->job, w->job.cluster->now_ns);
}

static int begin_read(kvi_writer *w, kvi_writer_item *item)
{
    kvi_read_ask ask = {0};
    kvi_job *job;
    int err;

    ask.space = item->space;
    ask.key = item->key;
    ask.r = w->ask.r;
    ask.flags = w->ask.flags;
    ask.deadline_ns = w->deadline_ns;
    ask.told = collected;
    ask.user = item;
    err = kvi_reader_begin(kvi_coordinator_of(&w->job), &ask, &job);
    w->reads += !err;
    return err;
}

/* Removes the items that have nothing to delete. */
static void settle(kvi_writer *w)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < w->count; i++) {
        kvi_writer_item *item = &w->items[i];

        if (item->collected && item->nothing)
            kvi_vv_deinit(&item->seen);
        else
            w->items[kept++] = *item;
    }
    w->count = kept;
}

bool kvi_writer_read_context(kvi_writer *w)
{
    while (w->context_read_next < w->count && w->reads < KVI_WRITER_CONTEXT_READS &&
           !w->context_read_err) {
        kvi_writer_item *item = &w->items[w->context_read_next++];

        if (item->collect)
            w->context_read_err = begin_read(w, item);
    }
    if (w->reads > 0)
        return false;
    if (!w->context_read_err && w->ask.op == KVI_WIRE_DELETE && w->items[0].nothing)
        w->context_read_err =
            kvi_seal(w->job.jobs, w->items[0].space, w->items[0].key, &w->items[0].seen, &w->made);
    if (!w->context_read_err)
        settle(w);
    return true;
}
