/*
 * The reads of a watch, and the permits (*turns*) that limit the concurrent reads of all watches;
 * see watch.h for the contract.
 */
#include "cluster/coordinator/watch/watch_reads.h"

#include "cluster/strong/strong.h"
#include "system/base/error.h"

/* The first read is small, because the links may have low bandwidth. */
#define FIRST_BYTES   (KVI_WATCH_PAGE_BYTES / 4)
#define LEAST_BYTES   (KVI_WATCH_PAGE_BYTES / 32)
#define GET_BYTES     256u  /* estimated overhead of a get, in addition to key and value */
#define GUESSED_BYTES 1024u /* assumed size of a key with its value, until the watch has read one */
#define POOL_DIVISOR  8u    /* a batch uses at most 1/POOL_DIVISOR of the memory for changed keys */
#define QUICK_DIVISOR 8u    /* a read is quick if it takes less than timeout / QUICK_DIVISOR */
#define SLOW_DIVISOR  4u

/* --- turns ------------------------------------------------------------------------------------ */

/* Releases the read permits (turns) that w no longer needs, to the longest-waiting watches. */
static void pass_turns(kvi_cluster_watch *w)
{
    kvi_watch_hub *hub = w->follower.topic->hub;
    kvi_list *waiting = &hub->lanes[w->lane].waiting;

    for (; w->turns * KVI_WATCH_TURN_BYTES >= w->flying + KVI_WATCH_TURN_BYTES; w->turns--) {
        kvi_cluster_watch *next;

        if (kvi_list_empty(waiting)) {
            hub->lanes[w->lane].taken--;
            continue;
        }
        next = KVI_LIST_FIRST(waiting, kvi_cluster_watch, turn);
        kvi_list_remove(&next->turn);
        next->turns++;
        kvi_job_wake(&next->job, next->job.cluster->now_ns);
    }
}

/* Returns true if the watch may start a further read of `weight` bytes. Each permit (turn) allows
 * KVI_WATCH_TURN_BYTES in flight, and the watch takes another one if necessary. Taking a free
 * permit overtakes no other watch, because watches queue only while no permit is free. */
static bool has_turn(kvi_cluster_watch *w, size_t weight)
{
    uint32_t *taken = &w->follower.topic->hub->lanes[w->lane].taken;

    if (w->flying + weight <= w->turns * KVI_WATCH_TURN_BYTES)
        return true;
    if (*taken == KVI_WATCH_TURNS)
        return false;
    ++*taken;
    w->turns++;
    return true;
}

/* --- the sizes of pages and batches ----------------------------------------------------------- */

static size_t batch_bytes_max(const kvi_cluster_watch *w)
{
    return kvi_min_size(KVI_WATCH_BATCH_BYTES, w->memory->changed.limit / POOL_DIVISOR);
}

/* Adapts the size of the next page. The size shrinks if the request for this page was slow and
 * returned nothing, because the page may be too large for the link. The size doubles if this page
 * was quick. It also doubles if the page has skipped unreadable keys, because the failures then
 * explain the delay. */
static void measure_page(kvi_cluster_watch *w, const kvi_request *q, uint64_t took_ns)
{
    bool quick = took_ns < w->timeout_ns / QUICK_DIVISOR;

    if (q->err || !q->scan.read_any) {
        if (!quick)
            w->page_bytes = kvi_max_size(q->scan.bytes / 4, LEAST_BYTES);
        return;
    }
    w->received += q->entries.len;
    w->received_count += q->entry_count;
    if (quick || !q->scan.skipped)
        w->listing_ns += took_ns;
    if (quick || q->scan.skipped)
        w->page_bytes = kvi_min_size(2 * q->scan.bytes, KVI_WATCH_PAGE_BYTES);
}

/* Adapts the size of the next batch. The size doubles after a full batch of quick gets, and is
 * halved after a batch of slow gets. Failures other than KV_EBUSY do not count, because they
 * concern only some keys. */
static void measure_get(kvi_cluster_watch *w, const kvi_watch_read *read, uint64_t took_ns)
{
    const kvi_request *q = &read->request;
    bool answered = q->err == KV_OK || q->err == KV_ENOTFOUND;

    if (answered) {
        w->received += q->key.len + q->object.len;
        w->received_count++;
    }
    if (q->err == KV_EBUSY || (answered && took_ns > w->timeout_ns / SLOW_DIVISOR))
        w->batch_bytes -= kvi_min_size(read->weight / 2, w->batch_bytes - LEAST_BYTES);
    else if (answered && w->batch_is_full && took_ns < w->timeout_ns / QUICK_DIVISOR)
        w->batch_bytes = kvi_min_size(w->batch_bytes + read->weight, KVI_WATCH_BATCH_BYTES);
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

static void drop_all(kvi_cluster_watch *w, kvi_list *reads)
{
    KVI_LIST_EACH_SAFE(link, reads)
        kvi_watch_read_drop(w, KVI_CONTAINER_OF(link, kvi_watch_read, link));
}

static void read_ended(kvi_request *q)
{
    kvi_watch_read *read = q->user;
    kvi_cluster_watch *w = read->watch;
    uint64_t now_ns;

    if (!w) {
        free_read(read);
        return;
    }
    now_ns = w->job.cluster->now_ns;
    read->ended = true;
    kvi_list_remove(&read->link);
    kvi_list_push_back(&w->ended_reads, &read->link);
    kvi_wire_items_begin(&read->left, (kvi_wire_items){q->entry_count, kvi_buf_slice(&q->entries)});
    if (q->call == KVI_REQUEST_SCAN)
        measure_page(w, q, now_ns - q->begun_ns);
    else
        measure_get(w, read, now_ns - q->begun_ns);
    w->flying -= read->weight;
    pass_turns(w);
    /* Larger values than expected: drop the reads to save memory. */
    if (w->received > 2 * batch_bytes_max(w))
        drop_all(w, &w->reads);
    kvi_job_wake(&w->job, now_ns);
}

static kvi_slice keep(uint8_t **at, kvi_slice s)
{
    uint8_t *copy = *at;

    if (s.len > 0)
        memcpy(copy, s.data, s.len);
    *at += s.len;
    return kvi_slice_of(copy, s.len);
}

/* Starts a get of `key`, or a scan of one page of the keys that begin with `key`. The watch must
 * hold a read permit. */
static int begin_read(kvi_cluster_watch *w, enum kvi_request_call call, kvi_slice key,
                      size_t weight)
{
    const kvi_mem *mem = w->job.jobs->mem;
    kvi_slice after = call == KVI_REQUEST_SCAN ? kvi_buf_slice(&w->after) : kvi_slice_of(NULL, 0);
    kvi_watch_read *read = kvi_mem_zalloc(mem, 1, sizeof *read + key.len + after.len);
    kvi_request *q;
    uint8_t *at;

    if (!read)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a read of a watch");
    read->watch = w;
    read->mem = mem;
    read->probes = !w->probed;
    read->weight = weight;
    w->flying += weight;
    at = read->bytes;
    q = &read->request;
    q->call = call;
    q->space = w->range.space;
    q->flags = KVI_READ_GOES_ON;
    if (call == KVI_REQUEST_GET && kvi_cluster_is_strong(w->job.cluster, q->space))
        /* The write that caused the change notice may still be in progress: avoid interrupting
         * it. */
        q->flags |= KVI_STRONG_PATIENT;
    q->r = q->alone = w->alone;
    q->timeout_ns = w->timeout_ns;
    *(call == KVI_REQUEST_SCAN ? &q->scan.prefix : &q->key) = keep(&at, key);
    q->scan.after = keep(&at, after);
    q->scan.has_after = q->scan.after_is_position = after.len > 0;
    q->scan.skips = true;
    q->scan.limit = KVI_WATCH_PAGE_KEYS;
    q->scan.bytes = w->page_bytes;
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

/* Starts a batch of as many gets as are likely to fit its size limit. expected: the likely size of
 * a key with its value. */
static int begin_gets(kvi_cluster_watch *w, size_t expected)
{
    const kvi_mem *mem = w->job.jobs->mem;
    size_t bytes = kvi_min_size(w->batch_bytes, batch_bytes_max(w));
    size_t fit = kvi_max_size(bytes / (expected + GET_BYTES), 1), count;
    size_t weight = kvi_min_size(expected + GET_BYTES, KVI_WATCH_TURN_BYTES);
    kvi_slice *keys = kvi_mem_alloc(mem, fit * sizeof *keys);
    int err = KV_OK;

    if (!keys)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a read of a watch");
    count = kvi_watch_rounds_peek(&w->rounds, keys, fit);
    w->batch_is_full = count == fit;
    for (size_t i = 0; i < count && !err && has_turn(w, weight); i++)
        err = begin_read(w, KVI_REQUEST_GET, keys[i], weight);
    kvi_mem_free(mem, keys);
    return err;
}

/* Starts the next read: a reachability test, a page or a batch of gets. Needs a read permit. */
static int begin_reads(kvi_cluster_watch *w)
{
    size_t expected = w->received_count > 0 ? w->received / w->received_count : GUESSED_BYTES;
    kvi_slice key = w->range.key;

    /* Begin a new average of the result size. The old average counts as its first sample. */
    w->received = kvi_min_size(expected, batch_bytes_max(w));
    w->received_count = 1;
    w->yields = !kvi_watch_rounds_has_changes(&w->rounds);
    if (!w->probed)
        return begin_read(w, KVI_REQUEST_GET, key.len > 0 ? key : kvi_slice_of("", 1), GET_BYTES);
    if (kvi_watch_rounds_step(&w->rounds) == KVI_WATCH_LIST)
        return begin_read(w, KVI_REQUEST_SCAN, key, KVI_WATCH_TURN_BYTES);
    return begin_gets(w, expected);
}

void kvi_watch_reads_init(kvi_cluster_watch *w)
{
    kvi_list_init(&w->reads);
    kvi_list_init(&w->ended_reads);
    kvi_list_init(&w->turn);
    w->page_bytes = w->batch_bytes = FIRST_BYTES;
}

int kvi_watch_reads_begin(kvi_cluster_watch *w)
{
    int err;

    if (!kvi_list_empty(&w->turn))
        return KV_OK;
    if (kvi_job_pauses(&w->job, w->wait ? w->wait->result_space : NULL)) {
        pass_turns(w);
        return KV_OK;
    }
    if (!has_turn(w, KVI_WATCH_TURN_BYTES)) {
        kvi_list_push_back(&w->follower.topic->hub->lanes[w->lane].waiting, &w->turn);
        return KV_OK;
    }
    err = begin_reads(w);
    pass_turns(w);
    return err;
}

void kvi_watch_read_drop(kvi_cluster_watch *w, kvi_watch_read *read)
{
    kvi_list_remove(&read->link);
    if (read->ended) {
        free_read(read);
        return;
    }
    read->watch = NULL;
    w->flying -= read->weight;
    pass_turns(w);
    kvi_coordinator_cancel(kvi_coordinator_of(&w->job), &read->request);
}

void kvi_watch_reads_drop(kvi_cluster_watch *w)
{
    kvi_list_remove(&w->turn);
    drop_all(w, &w->reads);
    drop_all(w, &w->ended_reads);
    pass_turns(w);
}
