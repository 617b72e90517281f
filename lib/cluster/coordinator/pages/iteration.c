/*
 * The job that reads one page of an iterator: where the page starts, how many partitions it covers,
 * and its result; see iteration.h for the contract.
 */
#include "cluster/coordinator/pages/iteration.h"

#include "system/base/bytes.h"
#include "system/base/error.h"

/* The next page covers as many partitions as are expected to fill this percentage of it. So a page
 * seldom overflows. */
#define FILL_PERCENT 80u
#define PADDING      8u /* 0xff bytes that are appended to make a key just below another */

/* --- the result ------------------------------------------------------------------------------- */

static void finish(kvi_iteration *it, int err)
{
    kvi_request *r = it->request;

    it->request = NULL;
    it->state = KVI_ITERATION_ENDING;
    if (err) {
        kvi_buf_clear(&r->entries);
        r->entry_count = 0;
    }
    r->judged = it->strong;
    r->timed = r->entry_count > 0 && !it->strong;
    kvi_request_finish(it->job.jobs, r, err);
}

/* Returns how many partitions the next page probably needs to be full, assuming that the keys are
 * as dense there as in this page. */
static uint16_t next_span(const kvi_iteration *it)
{
    const kvi_request *r = it->request;
    uint64_t fill = kvi_max_u64(UINT64_C(100) * it->keys / r->scan.limit,
                                UINT64_C(100) * it->bytes / kvi_max_u64(r->scan.bytes, 1));
    uint64_t cells = it->merged;

    if (cells == 1 && it->start.key.len > 0)
        return 1; /* the page began mid-partition, so it cannot tell how full partitions are */
    if (cells < it->cell_count)
        cells = cells * FILL_PERCENT / 100;
    else
        cells = cells * FILL_PERCENT / kvi_max_u64(fill, FILL_PERCENT / KVI_ITERATION_GROWTH);
    return (uint16_t)kvi_min_u64(kvi_max_u64(cells, 1), KVI_ITERATION_SPAN_MAX);
}

static void finish_page(kvi_iteration *it)
{
    kvi_request *r = it->request;
    uint8_t cursor[KVI_ITERATION_CURSOR_LEN];
    int err = KV_OK;

    if (!it->through) {
        kvi_put_be64(cursor, it->at.token);
        kvi_put_u16(cursor + sizeof it->at.token, next_span(it));
        err = kvi_buf_set(&r->resume, cursor, sizeof cursor);
        if (!err)
            err = kvi_buf_append(&r->resume, it->at.key.data, it->at.key.len);
        r->more = err == KV_OK;
    }
    finish(it, err);
}

/* --- the position ----------------------------------------------------------------------------- */

/* Sets *out to a key that sorts just before `key`. `key` must not be empty. */
static int make_key_below(kvi_slice key, kvi_buf *out)
{
    int err = kvi_buf_set(out, key.data, key.len);

    if (err)
        return err;
    if (out->data[key.len - 1]-- == 0) {
        out->len--;
        return KV_OK;
    }
    while (!err && out->len < kvi_min_size(key.len + PADDING, KVI_WIRE_KEY_MAX))
        err = kvi_buf_append(out, "\xff", 1);
    return err;
}

/* Finds the position after which the request begins. The position's key may point into the buffer
 * `below`. */
static int position_of(kvi_iteration *it, kvi_buf *below, kvi_position *out)
{
    const kvi_request *r = it->request;
    kvi_slice after = r->scan.after;

    if (!r->scan.has_after) {
        int err = it->from.key.len > 0 ? make_key_below(it->from.key, below) : KV_OK;

        *out = (kvi_position){it->from.token, kvi_buf_slice(below)};
        return err;
    }
    if (!r->scan.after_is_position) {
        *out = (kvi_position){kvi_ring_token(it->job.cluster->ring, after), after};
        return KV_OK;
    }
    if (after.len < KVI_ITERATION_CURSOR_LEN ||
        after.len > KVI_ITERATION_CURSOR_LEN + KVI_WIRE_KEY_MAX)
        return kvi_error_set(
            KV_EINVAL, "the position to continue an iteration from was not returned by a page");
    out->token = kvi_get_be64(after.data);
    it->span = kvi_get_u16(kvi_slice_bytes(after) + sizeof out->token);
    if (it->span == 0 || it->span > KVI_ITERATION_SPAN_MAX)
        it->span = KVI_ITERATION_SPAN_FIRST;
    out->key = kvi_slice_of(kvi_slice_bytes(after) + KVI_ITERATION_CURSOR_LEN,
                            after.len - KVI_ITERATION_CURSOR_LEN);
    return KV_OK;
}

/* Clamps a position to the keys with the scan's prefix. The prefix has a hash tag, so all these
 * keys share one token. at->token is ignored, because it is arbitrary if at->key has another hash
 * tag. KV_ENOTFOUND: the position is past all keys with the prefix. */
static int clamp_to_prefix(const kvi_iteration *it, kvi_position *at)
{
    kvi_slice prefix = it->request->scan.prefix;
    bool above = kvi_slice_cmp(at->key, prefix) > 0;

    at->token = kvi_ring_token(it->job.cluster->ring, prefix);
    if (it->reverse && at->key.len > 0 && !above)
        return KV_ENOTFOUND;
    if (kvi_slice_has_prefix(at->key, prefix))
        return KV_OK;
    if (!it->reverse && above)
        return KV_ENOTFOUND;
    if (it->reverse)
        at->key.len = 0;
    else if (kvi_slice_cmp(at->key, kvi_slice_of(prefix.data, prefix.len - 1)) < 0)
        at->key = kvi_slice_of(prefix.data, prefix.len - 1); /* before all keys with the prefix */
    return KV_OK;
}

/* Sets the start of the page. KV_ENOTFOUND: no key with the prefix can follow. */
static int set_start(kvi_iteration *it)
{
    kvi_slice prefix = it->request->scan.prefix, from = it->request->scan.from;
    kvi_position start = {0, kvi_slice_of("", 0)};
    kvi_buf below;
    int err;

    it->one_token = kvi_ring_hash_tag(prefix).len != prefix.len;
    KVI_ASSERT(it->one_token || (!it->reverse && it->request->scan.until.len == 0));
    if (from.len > 0)
        it->from = (kvi_position){
            kvi_ring_token(it->job.cluster->ring, it->one_token ? prefix : from), from};
    kvi_buf_init(&below, it->job.jobs->mem);
    err = position_of(it, &below, &start);
    if (!err && it->one_token)
        err = clamp_to_prefix(it, &start);
    if (!err)
        err = kvi_buf_set(&it->after, start.key.data, start.key.len);
    it->start = (kvi_position){start.token, kvi_buf_slice(&it->after)};
    kvi_buf_deinit(&below);
    return err;
}

/* --- rounds ----------------------------------------------------------------------------------- */

/* Returns the time against which the replicas judge expiry for this page. Special values apply
 * until this node has checked its clock. A KV_AP keyspace then uses 0, so that all values are
 * returned, and the caller judges their expiry. A strong keyspace uses INT64_MAX, so that each
 * value with a TTL looks expired, and is read again by a get. */
static uint64_t expiry_time_ms(const kvi_iteration *it)
{
    const kvi_cluster *c = it->job.cluster;

    if (it->strong && kvi_cluster_time_trust(c) == KVI_TIME_AWAITED)
        return INT64_MAX;
    if (c->wall_ms < 0 || (!it->strong && c->now_ns < c->time_ns))
        return 0;
    return (uint64_t)c->wall_ms;
}

static int begin_round(kvi_iteration *it)
{
    const kvi_cluster *c = it->job.cluster;
    const kvi_request *r = it->request;
    uint32_t left =
        (UINT32_C(1) << kvi_ring_bits(c->ring)) - kvi_ring_partition(c->ring, it->start.token);
    int err = kvi_preflist_init(c, r->space, r->r, 0, &it->preflist);

    if (!err)
        err = kvi_job_renew_id(&it->job);
    if (err)
        return err;
    kvi_iteration_clear_asks(it);
    it->cell_count = it->one_token ? 1 : (uint32_t)kvi_min_size(it->span, left);
    it->cells = kvi_mem_zalloc(it->job.jobs->mem, it->cell_count, sizeof *it->cells);
    if (!it->cells)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a page of an iteration");
    it->strong = !r->alone && kvi_cluster_is_strong(c, r->space);
    it->now_ms = expiry_time_ms(it);
    it->bits = kvi_ring_bits(c->ring);
    it->token_to = it->one_token ? it->start.token : UINT64_MAX;
    it->token_to = kvi_iteration_cell_end(it, it->cell_count - 1);
    it->request->scan.skipped = KV_OK;
    it->ready = 0;
    it->failure = KV_OK;
    it->replans = true;
    it->state = KVI_ITERATION_ASKING;
    return KV_OK;
}

static void run_waiting(kvi_iteration *it)
{
    const kvi_cluster *c = it->job.cluster;
    int err = KV_OK;

    if (!kvi_cluster_serves(c)) {
        c->want_serving(c->user);
        return;
    }
    if (!it->begun)
        err = set_start(it);
    it->begun = true;
    if (!err)
        err = begin_round(it);
    if (err)
        finish(it, err == KV_ENOTFOUND ? KV_OK : err);
}

static void repeat_round(kvi_iteration *it)
{
    it->state = KVI_ITERATION_WAITING;
    kvi_job_wake(&it->job, it->job.cluster->now_ns);
}

static void end_round(kvi_iteration *it)
{
    int err = kvi_iteration_merge(it);
    bool moved = it->through || kvi_iteration_cmp(it, it->at, it->start) > 0;

    if (err == KVI_AGAIN && !moved && !it->names_deleted) {
        it->names_deleted = true; /* replicas differ in deleted keys: ask for each such key */
        repeat_round(it);
    } else if (err && err != KVI_AGAIN) {
        finish(it, err);
    } else if (!moved && it->request->scan.strict) {
        finish(it, kvi_error_set(KV_ETOOBIG, "an entry exceeds the fixed size of its page"));
    } else if (!moved) {
        finish(it, kvi_error_set(KV_ECORRUPT,
                                 "a node has sent an empty page, although more entries follow"));
    } else {
        it->state = KVI_ITERATION_GETTING;
        kvi_iteration_begin_gets(it);
    }
}

static void set_deadline(kvi_iteration *it)
{
    it->deadline_ns = it->job.cluster->now_ns + kvi_min_u64(it->request->timeout_ns, KVI_NEVER / 2);
}

static void run_asking(kvi_iteration *it)
{
    int err;

    /* After a ring change, the nodes that were asked may have dropped keys, so ask again. */
    if (it->preflist.epoch != kvi_ring_epoch(it->job.cluster->ring) ||
        kvi_preflist_spans_absence(it->job.cluster, &it->preflist)) {
        repeat_round(it);
        return;
    }
    err = kvi_iteration_gather(it);
    if (!err) {
        if (it->request->scan.skips)
            /* Waiting for skipped partitions may have used up the time, so the gets that follow
             * need a new deadline. */
            set_deadline(it);
        end_round(it);
    } else if (err == KV_ETOOBIG && it->request->scan.skips && !it->no_objects) {
        it->no_objects = true;
        repeat_round(it);
    } else if (err == it->failure && it->cell_count > 1) {
        /* A replica fails its whole request for one bad partition, and each replica may have failed
         * on a different partition. The first partitions may still be readable, so retry with
         * fewer. */
        it->span = (uint32_t)kvi_max_u64(it->cell_count / KVI_ITERATION_GROWTH, 1);
        repeat_round(it);
    } else if (err != KVI_PENDING) {
        finish(it, err);
    }
}

static void run_getting(kvi_iteration *it)
{
    int err;

    if (it->getting > 0) {
        if (it->job.canceled)
            kvi_iteration_cancel_gets(it);
        return;
    }
    err = kvi_iteration_end_gets(it);
    if (err)
        finish(it, err);
    else
        finish_page(it);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void give_up(kvi_iteration *it)
{
    if (it->job.canceled)
        finish(it, kvi_error_set(KV_ECANCELED, "the request was canceled"));
    else if (!it->begun)
        finish(it, kvi_preflist_not_serving_error(it->job.cluster));
    else
        finish(it, kvi_iteration_timeout_error(it));
}

static void end(kvi_iteration *it)
{
    kvi_job_end(&it->job);
    kvi_iteration_clear_disputes(it);
    kvi_iteration_clear_asks(it);
    kvi_buf_deinit(&it->after);
    kvi_mem_free(it->job.jobs->mem, it);
}

static void step(kvi_iteration *it)
{
    bool makes_holes = it->state == KVI_ITERATION_ASKING && it->request->scan.skips;

    if (it->state < KVI_ITERATION_GETTING &&
        (it->job.canceled || (it->job.cluster->now_ns >= it->deadline_ns && !makes_holes)))
        give_up(it);
    if (it->state == KVI_ITERATION_WAITING)
        run_waiting(it);
    if (it->state == KVI_ITERATION_ASKING)
        run_asking(it);
    if (it->state == KVI_ITERATION_GETTING)
        run_getting(it);
    /* After its deadline a page can still await the last answers of silent primaries. That wait
     * sets its own timer. */
    if (it->state < KVI_ITERATION_GETTING && it->job.cluster->now_ns < it->deadline_ns)
        kvi_job_wake(&it->job, it->deadline_ns);
    else if (it->state == KVI_ITERATION_ENDING && it->own_id == 0)
        end(it);
}

static void due(kvi_job *job)
{
    kvi_iteration *it = KVI_CONTAINER_OF(job, kvi_iteration, job);

    it->replans = true; /* other nodes may be reachable now */
    step(it);
}

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    kvi_iteration *it = KVI_CONTAINER_OF(job, kvi_iteration, job);

    if (it->state != KVI_ITERATION_ASKING)
        return;
    kvi_iteration_take(it, from, m);
    step(it);
}

static const kvi_job_ops iteration_ops = {.due = due, .receive = receive};

int kvi_iteration_begin(kvi_coordinator *c, kvi_request *request)
{
    kvi_iteration *it = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *it);
    int err;

    if (!it)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a page of an iteration");
    KVI_ASSERT(request->scan.limit > 0);
    it->request = request;
    it->reverse = request->scan.reverse;
    it->span = KVI_ITERATION_SPAN_FIRST;
    kvi_buf_init(&it->after, c->jobs.mem);
    kvi_buf_init(&it->asks, c->jobs.mem);
    kvi_buf_init(&it->disputes, c->jobs.mem);
    err = kvi_job_begin(&c->jobs, &it->job, &iteration_ops, true);
    if (err) {
        kvi_mem_free(c->jobs.mem, it);
        return err;
    }
    set_deadline(it);
    request->state = &it->job;
    return KV_OK;
}
