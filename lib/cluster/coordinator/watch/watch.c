/*
 * The job of a watch: begins its rounds, and turns the results of reads into events. See the header
 * for the contract.
 *
 * The steps of the job return KV_OK if the wait has its event, KVI_AGAIN if the next step may
 * follow, KVI_PENDING if something else wakes the job, or an error for the application.
 */
#include "cluster/coordinator/watch/watch.h"

#include "cluster/coordinator/watch/watch_reads.h"
#include "system/base/error.h"
#include "system/base/key_text.h"
#include "system/base/retry.h"

/* The pause before a poll is this many times as long as the last scan of the watched range took. */
#define POLL_FACTOR   10u
#define RETRY_NS      (100 * KVI_MS_NS)
#define EXPIRY_MAX_MS 60000 /* longest timer for a value's expiry, because clocks drift */
#define TOO_LARGE     "a value is too large for the memory budget of this store (kv_options.memory)"

/* --- events ----------------------------------------------------------------------------------- */

typedef struct found {
    kvi_slice key;
    kvi_object object;
    kvi_object_room room;
    bool strong;
    int64_t now_ms; /* the time against which expiry is judged */
    /* Hash of the values' version ids (dots); a repair does not change it; 0: no value. */
    uint64_t version;
    int64_t expires_ms; /* when a value expires, so that the key must be read again; 0: never */
} found;

/* Decodes the result of a read into *f. In a strong keyspace, a read returns a value until the
 * replicas have agreed that it has expired. If the value has already expired by the local clock,
 * the key is scheduled for another read, after a pause that grows with the time since the
 * expiry. */
static int judge(const kvi_cluster_watch *w, kvi_slice key, kvi_slice encoded, found *f)
{
    const kvi_cluster *c = w->job.cluster;
    const kvi_sibling *s;
    int err;

    *f = (found){.key = key, .strong = !w->alone && kvi_cluster_is_strong(c, w->range.space)};
    f->now_ms = f->strong ? INT64_MIN : c->wall_ms;
    kvi_object_init_in(&f->object, w->job.jobs->mem, &f->room);
    err = encoded.len > 0 ? kvi_object_decode(&f->object, encoded) : KV_OK;
    for (uint32_t at = 0; !err && (s = kvi_object_next_value(&f->object, f->now_ms, &at));) {
        f->version = kvi_hash64(&s->dot, sizeof s->dot, f->version);
        f->version += f->version == 0;
        if (s->expires_ms != 0 && (f->expires_ms == 0 || s->expires_ms < f->expires_ms))
            f->expires_ms = s->expires_ms;
    }
    if (f->expires_ms != 0 && f->expires_ms <= c->wall_ms)
        f->expires_ms = c->wall_ms + 1 +
                        (int64_t)kvi_min_u64((uint64_t)(c->wall_ms - f->expires_ms),
                                             KVI_WATCH_POLL_NS / KVI_MS_NS);
    return err;
}

static void clear_event(kvi_watch_wait *wait)
{
    wait->key_len = 0;
    kvi_buf_clear(&wait->bytes);
    kvi_buf_clear(&wait->values);
    kvi_buf_clear(&wait->sealed);
}

/* Copies the event into w->wait for the reader: the key, and the values and context that a get
 * would return. */
static int copy_event(const kvi_cluster_watch *w, found *f)
{
    kvi_watch_wait *wait = w->wait;
    kvi_vv seen = kvi_object_borrow_context(&f->object);
    size_t bytes = f->key.len;
    const kvi_sibling *s;
    int err;

    clear_event(wait);
    for (uint32_t at = 0; (s = kvi_object_next_value(&f->object, f->now_ms, &at));)
        bytes += s->value.len;
    err = kvi_buf_reserve(&wait->bytes, bytes);
    if (!err)
        err = kvi_buf_append(&wait->bytes, f->key.data, f->key.len);
    wait->key_len = f->key.len;
    for (uint32_t at = 0; !err && (s = kvi_object_next_value(&f->object, f->now_ms, &at));) {
        const kv_value v = {wait->bytes.data + wait->bytes.len, s->value.len, s->expires_ms, 0};

        err = kvi_buf_append(&wait->bytes, s->value.data, s->value.len);
        if (!err)
            err = kvi_buf_append(&wait->values, &v, sizeof v);
    }
    /* A strong keyspace's context is only the version id (dot) of the current value. */
    if (f->strong)
        seen = (kvi_vv){.entries = f->version ? &f->object.siblings->dot : NULL,
                        .count = f->version != 0};
    return err ? err : kvi_seal(w->job.jobs, w->range.space, f->key, &seen, &wait->sealed);
}

/* Reports the result of a read as an event, if the key has changed. Copying the event may fail. So
 * the event is recorded as reported only after it was copied, and no event is lost. */
static int note(kvi_cluster_watch *w, found *f)
{
    int err = copy_event(w, f);

    if (!err)
        err = kvi_watch_rounds_note(&w->rounds, f->key, f->version, f->expires_ms, &w->wait->event);
    return err || w->wait->event ? err : KVI_AGAIN;
}

static int report(kvi_cluster_watch *w, uint8_t event)
{
    clear_event(w->wait);
    w->wait->event = event;
    return KV_OK;
}

/* --- the results of reads --------------------------------------------------------------------- */

/* Returns the error of a read, for the application. KV_ENOENT, KV_ETOOBIG and KV_ECANCELED become
 * KV_EUNAVAILABLE, because from kv_watch_next() they would mean that the watch or the wait has
 * ended. */
static int error_of(const kvi_request *q)
{
    bool misleads = q->err == KV_ENOENT || q->err == KV_ETOOBIG || q->err == KV_ECANCELED;
    bool lists = q->call == KVI_REQUEST_SCAN;
    char key[KVI_KEY_TEXT_MAX];

    return kvi_error_set(misleads ? KV_EUNAVAILABLE : q->err, "the watch cannot %s %s: %s",
                         lists ? "list the prefix" : "read the key",
                         kvi_key_text(lists ? q->scan.prefix : q->key, key),
                         q->err == KV_ETOOBIG ? TOO_LARGE : q->detail);
}

/* Ends the watch's current round of reads after an error. KV_ETOOBIG ends the whole watch. */
static int fail_round(kvi_cluster_watch *w, int err)
{
    kvi_watch_reads_drop(w);
    if (err == KV_ETOOBIG) {
        w->ended = err;
        return err;
    }
    return kvi_watch_rounds_fail(&w->rounds) ? err : KVI_AGAIN;
}

static int take_get(kvi_cluster_watch *w, kvi_watch_read *read)
{
    const kvi_request *q = &read->request;
    bool failed = q->err != KV_OK && q->err != KV_ENOTFOUND;
    int err = KVI_AGAIN;
    found f;

    if (read->probes) {
        w->probed = true;
        if (failed && kvi_watch_rounds_skip_listing(&w->rounds, false))
            err = error_of(q);
    } else if (failed) {
        err = kvi_watch_rounds_skip(&w->rounds, q->key) ? error_of(q) : KVI_AGAIN;
    } else {
        bool absent = q->err && kvi_cluster_is_strong(w->job.cluster, q->space);

        err = judge(w, q->key, absent ? kvi_slice_of(NULL, 0) : kvi_buf_slice(&q->object), &f);
        if (!err)
            err = note(w, &f);
        kvi_object_deinit(&f.object);
        if (err != KV_OK && err != KVI_AGAIN)
            return fail_round(w, err);
    }
    kvi_watch_read_drop(w, read);
    return err;
}

/* Handles one entry of a listed page. If the key's version differs from the last one reported, the
 * event is made from the entry itself, without a further get. */
static int take_entry(kvi_cluster_watch *w, const kvi_wire_entry *e)
{
    found f;
    int err = judge(w, e->key, e->object, &f);

    if (!err && f.version != 0)
        err = kvi_watch_rounds_listed(&w->rounds, e->key, f.version);
    if (!err)
        err = kvi_watch_rounds_step(&w->rounds) == KVI_WATCH_READ ? note(w, &f) : KVI_AGAIN;
    kvi_object_deinit(&f.object);
    return err == KV_OK || err == KVI_AGAIN ? err : fail_round(w, err);
}

static int take_page(kvi_cluster_watch *w, kvi_watch_read *read)
{
    kvi_request *q = &read->request;
    int err = KVI_AGAIN;
    kvi_wire_entry e;
    bool goes_on;

    if (q->entry_count > 0 && kvi_wire_entries_next(&read->left, &e)) {
        bool last = --q->entry_count == 0;

        err = take_entry(w, &e); /* unless this returns KV_OK, `read` may have been freed */
        if (err == KV_OK && last)
            /* Free the page now: the application may ask for the next event much later. */
            kvi_buf_deinit(&q->entries);
        return err;
    }
    /* When a listing ends, the watch issues a get for each known key that the listing has not
     * found. If no part of the range was readable, those gets would fail, too, so the listing is
     * abandoned instead. */
    w->listed = w->listed || q->scan.read_any;
    goes_on = !q->err && (q->more || w->listed || !q->scan.skipped);
    q->err = q->err ? q->err : q->scan.skipped;
    if (q->err && kvi_watch_rounds_skip_listing(&w->rounds, goes_on))
        err = error_of(q);
    kvi_buf_swap(&w->after, &q->resume);
    if (!q->more)
        kvi_buf_deinit(&w->after);
    if (!q->more && goes_on)
        kvi_watch_rounds_end_listing(&w->rounds);
    kvi_watch_read_drop(w, read);
    return err;
}

/* --- rounds ----------------------------------------------------------------------------------- */

/* Returns true if at_ns has passed. Otherwise schedules the job for that time. */
static bool has_come(kvi_cluster_watch *w, uint64_t at_ns)
{
    if (at_ns <= w->job.cluster->now_ns)
        return true;
    kvi_job_wake(&w->job, at_ns);
    return false;
}

static uint64_t pause_ns(kvi_cluster_watch *w)
{
    const kvi_backoff backoff = {.first_ns = RETRY_NS,
                                 .max_ns =
                                     kvi_max_u64(KVI_WATCH_POLL_NS, POLL_FACTOR * w->listing_ns)};

    if (!w->rounds.failing)
        return backoff.max_ns;
    w->retry_ns = kvi_max_u64(kvi_backoff_next_ns(backoff, w->retry_ns), w->listing_ns);
    return w->retry_ns;
}

/* Returns true if it is time for this watch to poll, or to retry failed reads. The polls and
 * retries of all watches of the node are spaced at least KVI_WATCH_PACE_NS apart. */
static bool repeats(kvi_cluster_watch *w)
{
    kvi_watch_hub *hub = w->follower.topic->hub;
    uint64_t now_ns = w->job.cluster->now_ns;

    if (w->again_ns == 0)
        w->again_ns = now_ns + pause_ns(w);
    if (!has_come(w, w->again_ns))
        return false;
    if (w->paced_ns < w->again_ns) {
        w->paced_ns = kvi_max_u64(hub->paced_ns, now_ns);
        hub->paced_ns = w->paced_ns + KVI_WATCH_PACE_NS;
    }
    return has_come(w, w->paced_ns);
}

static void await_expiry(kvi_cluster_watch *w)
{
    const kvi_cluster *c = w->job.cluster;
    int64_t at_ms = kvi_watch_rounds_next_expiry_ms(&w->rounds);

    if (at_ms != KVI_WATCH_NEVER)
        kvi_job_wake(&w->job,
                     c->now_ns + KVI_MS_NS * kvi_min_u64((uint64_t)at_ms - (uint64_t)c->wall_ms,
                                                         EXPIRY_MAX_MS));
}

static int begin_round(kvi_cluster_watch *w)
{
    const kvi_cluster *c = w->job.cluster;
    bool gap = kvi_topic_has_gap(w->follower.topic), failing = w->rounds.failing;
    bool doubts = w->follower.doubts;

    if (!has_come(w, w->round_ns + KVI_WATCH_ROUND_NS))
        return KVI_PENDING;
    if (!gap && !failing)
        w->again_ns = 0;
    else if (!doubts)
        doubts = repeats(w);
    if (doubts)
        kvi_watch_rounds_retry(&w->rounds);
    if (doubts && gap)
        kvi_watch_rounds_mark_all(&w->rounds);
    if (!kvi_watch_rounds_is_due(&w->rounds, c->wall_ms)) {
        await_expiry(w);
        return KVI_PENDING;
    }
    w->lane = !doubts   ? KVI_WATCH_LANE_CHANGES
              : failing ? KVI_WATCH_LANE_RETRIES
                        : KVI_WATCH_LANE_DOUBTS;
    if (doubts)
        w->again_ns = 0;
    if (!failing)
        w->retry_ns = 0;
    w->probed = !w->forgets || !doubts;
    w->follower.doubts = w->yields = w->listed = false;
    w->round_ns = c->now_ns;
    kvi_buf_deinit(&w->after);
    if (kvi_watch_rounds_begin(&w->rounds, c->wall_ms) || doubts)
        w->listing_ns = 0;
    return KVI_AGAIN;
}

/* Takes the next step of the watch's round of reads. If the application is not waiting, the watch
 * stops before any step that could produce an event. */
static int take_step(kvi_cluster_watch *w)
{
    enum kvi_watch_step step = kvi_watch_rounds_step(&w->rounds);

    if (step == KVI_WATCH_IDLE)
        return begin_round(w);
    if (!kvi_list_empty(&w->ended_reads)) {
        kvi_watch_read *read = KVI_LIST_FIRST(&w->ended_reads, kvi_watch_read, link);

        if (!w->wait)
            return KVI_PENDING;
        return read->request.call == KVI_REQUEST_GET ? take_get(w, read) : take_page(w, read);
    }
    if (!kvi_list_empty(&w->reads))
        return KVI_PENDING;
    if (!w->probed || step == KVI_WATCH_READ || step == KVI_WATCH_LIST) {
        int err;

        /* Keys that have changed meanwhile are read before the next page or batch. */
        if (w->yields)
            kvi_watch_rounds_take_changes(&w->rounds);
        w->yields = false;
        err = kvi_watch_reads_begin(w);
        return err && w->wait ? fail_round(w, err) : KVI_PENDING;
    }
    if (!w->wait)
        return KVI_PENDING;
    if (step == KVI_WATCH_END)
        return kvi_watch_rounds_end(&w->rounds) ? report(w, KV_EVENT_CURRENT) : KVI_AGAIN;
    kvi_watch_rounds_note_missed(&w->rounds);
    return report(w, KV_EVENT_MISSED);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void end_wait(kvi_cluster_watch *w, int err)
{
    kvi_watch_wait *wait = w->wait;

    w->wait = NULL;
    if (wait)
        wait->done(wait, err);
}

static void stop(kvi_cluster_watch *w)
{
    if (!w->follower.topic)
        return;
    kvi_watch_reads_drop(w);
    kvi_topic_leave(&w->follower);
    kvi_watch_rounds_deinit(&w->rounds);
    kvi_buf_deinit(&w->after);
}

static void init_rounds(kvi_cluster_watch *w)
{
    uint32_t flags = w->range.prefix ? KV_WATCH_PREFIX : 0;

    kvi_watch_rounds_init(&w->rounds, w->memory, w->range.key,
                          w->forgets ? flags | KV_WATCH_CHANGES : flags, w->limit);
}

/* Returns true once the watch may begin to read: the replicas have confirmed its subscriptions, or
 * that wait has timed out. Change notices received until then are discarded. Even a watch that
 * reports only changes (KV_WATCH_CHANGES) loses nothing: kv_watch_open() has not returned yet. */
static bool settles(kvi_cluster_watch *w)
{
    const kvi_topic *t = w->follower.topic;

    if (w->settled || (kvi_topic_has_gap(t) && !has_come(w, t->settled_ns)))
        return w->settled;
    kvi_watch_rounds_deinit(&w->rounds);
    init_rounds(w);
    w->settled = w->follower.doubts = true;
    return true;
}

static int advance(kvi_cluster_watch *w)
{
    int err;

    if (w->ended == KV_ETOOBIG)
        return kvi_error_set(KV_ETOOBIG, "the watch has ended: its keys exceed its memory; "
                                         "raise kv_watch_options.memory or kv_options.memory");
    if (w->ended)
        return kvi_error_set(w->ended, "the watch has ended: its keyspace is gone");
    err = w->ended = kvi_topic_follow_ring(w->follower.topic);
    if (err)
        return err;
    kvi_watch_hub_check_clock(w->follower.topic->hub);
    if (!settles(w))
        return KVI_PENDING;
    if (w->wait && w->wait->opens)
        return KV_OK;
    for (err = w->wanted ? KVI_AGAIN : KVI_PENDING; err == KVI_AGAIN;)
        err = take_step(w);
    return err;
}

static void due(kvi_job *job)
{
    kvi_cluster_watch *w = KVI_CONTAINER_OF(job, kvi_cluster_watch, job);
    int err = advance(w);

    if (err != KVI_PENDING) {
        w->wanted = false;
        end_wait(w, err);
    } else if (w->wait && has_come(w, w->deadline_ns)) {
        end_wait(w, KV_ENOTFOUND);
    }
    if (w->ended)
        stop(w);
}

static const kvi_job_ops watch_ops = {.due = due};

int kvi_cluster_watch_begin(kvi_coordinator *c, kvi_cluster_watch *w)
{
    int err = kvi_job_begin(&c->jobs, &w->job, &watch_ops, false);

    if (err)
        return err;
    init_rounds(w);
    kvi_watch_reads_init(w);
    kvi_buf_init(&w->after, c->jobs.mem);
    w->follower = (kvi_follower){.job = &w->job, .rounds = &w->rounds};
    err = kvi_topic_join(c, &w->follower, &w->range);
    if (!err)
        err = kvi_topic_follow_ring(w->follower.topic);
    if (err) {
        stop(w);
        kvi_job_end(&w->job);
    }
    return err;
}

void kvi_cluster_watch_wait(kvi_cluster_watch *w, kvi_watch_wait *wait)
{
    uint64_t now_ns = w->job.cluster->now_ns;

    KVI_ASSERT(!w->wait);
    w->wait = wait;
    w->wanted = !wait->opens;
    w->deadline_ns = wait->wait_ns == KVI_NEVER ? KVI_NEVER : now_ns + wait->wait_ns;
    kvi_job_wake(&w->job, now_ns);
}

void kvi_cluster_watch_cancel(kvi_cluster_watch *w)
{
    if (w->wait)
        end_wait(w, kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()"));
}

void kvi_cluster_watch_end(kvi_cluster_watch *w)
{
    kvi_cluster_watch_cancel(w);
    stop(w);
    kvi_job_end(&w->job);
}
