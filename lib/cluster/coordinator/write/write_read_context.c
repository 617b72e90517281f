/*
 * Reads the versions that a delete without a context replaces; see the header for the contract.
 */
#include "cluster/coordinator/write/write_read_context.h"

#include "system/base/error.h"

static void on_result(void *user, const kvi_read_result *result)
{
    kvi_write_item *item = user;
    kvi_context_read *read = item->read;
    int err = result->err;

    KVI_ASSERT(read->pending > 0);
    read->pending--;
    if (!err)
        err = kvi_object_context(result->merged, &item->seen);
    if (err) {
        read->err = read->err ? read->err : err;
    } else {
        item->was_read = true;
        item->missing = kvi_object_empty(result->merged);
        read->answered = result->answered;
        read->primaries = result->primaries;
    }
    kvi_job_wake(read->job, read->job->cluster->now_ns);
}

static int begin_read(kvi_context_read *read, const kvi_write_request *r, kvi_write_item *item)
{
    kvi_read_ask ask = {0};
    kvi_job *job;
    int err;

    ask.space = item->space;
    ask.key = item->key;
    ask.r = r->ask.r;
    ask.flags = r->ask.flags;
    ask.deadline_ns = r->deadline_ns;
    ask.on_result = on_result;
    ask.user = item;
    ask.link = r->job->id;
    item->read = read;
    err = kvi_reader_begin(kvi_coordinator_of(r->job), &ask, &job);
    read->pending += !err;
    return err;
}

static void drop_missing(kvi_write_request *r)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->count; i++) {
        kvi_write_item *item = &r->items[i];

        if (item->was_read && item->missing)
            kvi_vv_deinit(&item->seen);
        else
            r->items[kept++] = *item;
    }
    r->count = kept;
}

int kvi_context_read_step(kvi_context_read *read, kvi_write_request *r, kvi_buf *sealed)
{
    read->job = r->job;
    while (read->next < r->count && read->pending < KVI_CONTEXT_READS_MAX && !read->err) {
        kvi_write_item *item = &r->items[read->next++];

        if (item->needs_read)
            read->err = begin_read(read, r, item);
    }
    if (read->pending > 0)
        return KVI_PENDING;
    if (!read->err && r->ask.op == KVI_WIRE_DELETE && r->items[0].missing)
        read->err =
            kvi_seal(r->job->jobs, r->items[0].space, r->items[0].key, &r->items[0].seen, sealed);
    if (!read->err)
        drop_missing(r);
    else
        kvi_error_note(
            "the values to delete could not be read from %u replicas, and nothing was written",
            r->preflist.r);
    return read->err;
}
