/*
 * The reads of a watch, and its turns; see watch.h for the contract, to which the numbers in
 * parentheses refer.
 */
#include "cluster/coordinator/watch/watch_reads.h"

#include "cluster/strong/strong.h"
#include "system/base/error.h"

#define FIRST_PAGE_BYTES (KVI_WATCH_PAGE_BYTES / 4) /* because the links may be narrow */
#define LEAST_PAGE_BYTES (KVI_WATCH_PAGE_BYTES / 32)

/* --- turns (5) -------------------------------------------------------------------------------- */

/* Gives the place of a read in the watch's lane to the watch that has waited longest. */
static void pass_turn(kvi_cluster_watch *w)
{
    kvi_watch_hub *hub = w->follower.topic->hub;
    kvi_list *waiting = &hub->lanes[w->lane].waiting;
    kvi_cluster_watch *next;

    if (kvi_list_empty(waiting)) {
        hub->lanes[w->lane].reading--;
        return;
    }
    next = KVI_LIST_FIRST(waiting, kvi_cluster_watch, turn);
    kvi_list_remove(&next->turn);
    next->granted = true;
    kvi_job_wake(&next->job, next->job.cluster->now_ns);
}

/* Takes a place in the lane, if one is free. Then no watch waits. */
static bool take_turn(kvi_cluster_watch *w)
{
    uint32_t *reading = &w->follower.topic->hub->lanes[w->lane].reading;

    if (w->granted) {
        w->granted = false;
        return true;
    }
    if (*reading == KVI_WATCH_READS)
        return false;
    ++*reading;
    return true;
}

/* --- reads ------------------------------------------------------------------------------------ */

static void free_read(kvi_watch_read *read)
{
    kvi_buf_deinit(&read->request.object);
    kvi_buf_deinit(&read->request.sealed);
    kvi_buf_deinit(&read->request.entries);
    kvi_buf_deinit(&read->request.resume);
    kvi_mem_free(read->mem, read);
}

/* Pages shrink after a failure, which may be a time-out on a narrow link. */
static void measure(kvi_cluster_watch *w, const kvi_request *q)
{
    w->value_bytes = kvi_max_size(w->value_bytes, q->object.len);
    if (q->call != KVI_REQUEST_SCAN)
        return;
    if (q->err) {
        w->page_bytes = kvi_max_size(q->scan.bytes / 4, LEAST_PAGE_BYTES);
    } else {
        uint64_t took_ns = w->job.cluster->now_ns - q->begun_ns;

        w->listing_ns += took_ns;
        if (took_ns < w->timeout_ns / 8)
            w->page_bytes = kvi_min_size(2 * q->scan.bytes, KVI_WATCH_PAGE_BYTES);
    }
}

static void read_ended(kvi_request *q)
{
    kvi_watch_read *read = q->user;
    kvi_cluster_watch *w = read->watch;

    if (!w) {
        free_read(read);
        return;
    }
    read->ended = true;
    kvi_wire_items_begin(&read->left, (kvi_wire_items){q->entry_count, kvi_buf_slice(&q->entries)});
    measure(w, q);
    pass_turn(w);
    kvi_job_wake(&w->job, w->job.cluster->now_ns);
}

/* Copies s to the bytes of a read from *at on. */
static kvi_slice keep(uint8_t **at, kvi_slice s)
{
    uint8_t *copy = *at;

    if (s.len > 0)
        memcpy(copy, s.data, s.len);
    *at += s.len;
    return kvi_slice_of(copy, s.len);
}

/* Starts a get of key, or a page of the keys with that prefix. The watch has taken a turn. */
static int begin_read(kvi_cluster_watch *w, enum kvi_request_call call, kvi_slice key, bool probes)
{
    const kvi_mem *mem = w->job.jobs->mem;
    kvi_slice after = call == KVI_REQUEST_SCAN ? kvi_buf_slice(&w->after) : kvi_slice_of(NULL, 0);
    kvi_watch_read *read = kvi_mem_zalloc(mem, 1, sizeof *read + key.len + after.len);
    kvi_request *q;
    uint8_t *at;

    if (!read) {
        pass_turn(w);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a read of a watch");
    }
    read->watch = w;
    read->mem = mem;
    read->probes = probes;
    at = read->bytes;
    q = &read->request;
    q->call = call;
    q->space = w->range.space;
    q->flags = KV_PRIMARIES_ONLY; /* fallback replicas send no notices */
    if (call == KVI_REQUEST_GET && kvi_cluster_is_strong(w->job.cluster, q->space))
        q->flags |= KVI_STRONG_PATIENT; /* a notice comes while the write is in progress */
    q->r = q->alone = w->alone;
    q->timeout_ns = w->timeout_ns;
    *(call == KVI_REQUEST_SCAN ? &q->scan.prefix : &q->key) = keep(&at, key);
    q->scan.after = keep(&at, after);
    q->scan.has_after = q->scan.after_is_position = after.len > 0;
    q->scan.limit = KVI_WATCH_PAGE_KEYS;
    q->scan.bytes = w->page_bytes > 0 ? w->page_bytes : FIRST_PAGE_BYTES;
    kvi_buf_init(&q->object, mem);
    kvi_buf_init(&q->sealed, mem);
    kvi_buf_init(&q->entries, mem);
    kvi_buf_init(&q->resume, mem);
    kvi_list_init(&q->link);
    q->done = read_ended;
    q->user = read;
    kvi_list_push_back(&w->reads, &read->link);
    w->begin(w->user, q);
    return KV_OK;
}

/* Begins with one get, and goes on with as many as are likely to fill a page (1). */
static int begin_gets(kvi_cluster_watch *w)
{
    kvi_slice keys[KVI_WATCH_GETS];
    size_t fit = w->value_bytes > 0 ? KVI_WATCH_PAGE_BYTES / w->value_bytes : 1;
    size_t count =
        kvi_watch_rounds_peek(&w->rounds, keys, kvi_min_size(kvi_max_size(fit, 1), KVI_WATCH_GETS));
    int err = KV_OK;

    w->value_bytes = kvi_max_size(w->value_bytes / 2, 1);
    for (size_t i = 0; i < count && !err && (i == 0 || take_turn(w)); i++)
        err = begin_read(w, KVI_REQUEST_GET, keys[i], false);
    return err;
}

int kvi_watch_reads_begin(kvi_cluster_watch *w, bool probes)
{
    kvi_slice key = w->range.key;

    if (!kvi_list_empty(&w->turn))
        return KV_OK;
    if (!take_turn(w)) {
        kvi_list_push_back(&w->follower.topic->hub->lanes[w->lane].waiting, &w->turn);
        return KV_OK;
    }
    if (probes)
        return begin_read(w, KVI_REQUEST_GET, key.len > 0 ? key : kvi_slice_of("", 1), true);
    if (kvi_watch_rounds_step(&w->rounds) == KVI_WATCH_LIST)
        return begin_read(w, KVI_REQUEST_SCAN, key, false);
    return begin_gets(w);
}

void kvi_watch_read_drop(kvi_cluster_watch *w, kvi_watch_read *read)
{
    kvi_list_remove(&read->link);
    if (read->ended) {
        free_read(read);
        return;
    }
    read->watch = NULL;
    pass_turn(w);
    kvi_coordinator_cancel(kvi_coordinator_of(&w->job), &read->request);
}

void kvi_watch_reads_drop(kvi_cluster_watch *w)
{
    kvi_list_remove(&w->turn);
    if (w->granted)
        pass_turn(w);
    w->granted = false;
    for (kvi_list *link = w->reads.next; link != &w->reads;) {
        kvi_watch_read *read = KVI_CONTAINER_OF(link, kvi_watch_read, link);

        link = link->next;
        kvi_watch_read_drop(w, read);
    }
}
