/*
 * Deletes a range of keys within a hash tag. It reads a page, deletes each key of the page with the
 * context of the version read, and goes on with the next page.
 *
 *   WAITING -> READING -> DELETING -> WAITING ...
 *
 * 1. Pages and deletes are ordinary requests, so replicas of any release can serve them. Each has
 *    the whole timeout, because a range may have any number of keys.
 * 2. Because each delete has a context, versions that were written after the read survive. They
 *    remain as siblings or, in a strong keyspace, make the delete return KV_ECONFLICT, which is no
 *    failure here. With KV_LAST_WRITE_WINS, the stamps decide instead, as for any delete.
 * 3. The first failure ends the job. The result is KV_EUNCERTAIN once a delete may have taken
 *    effect, because any other error promises that nothing was written.
 * 4. A page has at most PAGE_BYTES, and the job keeps only its keys and contexts. So any number of
 *    jobs may read at once, and no job waits for the replicas of another job. Only a page with a
 *    larger entry needs a *turn*: at most READERS jobs read such pages at a time, first come first
 *    served.
 * 5. Before its second page, the job finds the last key of the range with a reverse read, and ends
 *    the range there. So keys that are appended later cannot prolong the job. If the reverse read
 *    fails, the range keeps its original end.
 * 6. A key whose tombstone some replica lacks is deleted again. An uncertain delete may have left
 *    that tombstone on a single replica, which later reads need not ask.
 *
 * The functions never block, and run on the node's owner thread.
 */
#include "cluster/coordinator/impl.h"
#include "cluster/coordinator/pages/iteration.h"
#include "cluster/jobs/context.h"
#include "system/base/error.h"

#define PAGE_KEYS  256u
#define PAGE_BYTES ((size_t)32 << 10)
#define IN_FLIGHT  32u /* most concurrent deletes of one job */
#define READERS    2u

enum state { WAITING, READING, DELETING };

typedef struct deletion {
    kvi_request request;
    bool running;
    uint64_t completed; /* value of range_delete.completed when this delete began */
} deletion;

typedef struct range_delete {
    kvi_job job;
    kvi_request *request;
    enum state state;
    /* In kvi_coordinator.range_readers while the job reads a large page, or waits to read one. */
    kvi_list link;
    /* The next page may exceed PAGE_BYTES, so the job must wait until fewer than READERS jobs read
     * large pages. */
    bool large;
    /* Deadline of the wait to become one of the READERS jobs that may read a large page. */
    uint64_t deadline_ns;
    kvi_request page;
    kvi_request last; /* the reverse read that finds the last key of the range */
    bool asked_last;
    kvi_buf until; /* exclusive end of the range: just above its last existing key */
    kvi_buf after; /* where the next page begins */
    /* kvi_wire_entry items, each with the key's causal context in place of its object. */
    kvi_buf keys;
    kvi_wire_items_iter left;
    size_t charged;     /* bytes of this job that are charged to the memory budget */
    uint32_t running;   /* number of requests in flight, including the read of the page */
    uint64_t completed; /* number of deletes that have ended without failing */
    bool written;       /* a delete may have taken effect */
    int err;            /* the first failure, whose error message is in request->detail */
    deletion deletions[IN_FLIGHT];
} range_delete;

static_assert(sizeof(range_delete) + 2 * PAGE_BYTES <= KVI_REQUEST_RANGE_BYTES,
              "a submitted range delete counts with all of its memory");

static void fail(range_delete *d, int err, const char *detail)
{
    if (d->err)
        return;
    d->err = err;
    memcpy(d->request->detail, detail, strlen(detail) + 1);
}

static void set_charge(range_delete *d, size_t bytes)
{
    kvi_budget_charge_lent(d->job.jobs->budget, KVI_BUDGET_WORK, d->charged, bytes);
    d->charged = bytes;
}

/* --- requests --------------------------------------------------------------------------------- */

static void request_init(range_delete *d, kvi_request *q, enum kvi_request_call call,
                         void (*done)(kvi_request *))
{
    const kvi_request *r = d->request;

    *q = (kvi_request){.call = call,
                       .space = r->space,
                       .flags = r->flags & KV_PRIMARIES_ONLY,
                       .r = r->r,
                       .w = r->w,
                       .durability = r->durability,
                       .done = done,
                       .user = d};
    if (call == KVI_REQUEST_SCAN)
        q->flags |= KVI_ITERATION_PARTLY_DELETED;
    kvi_buf_init(&q->object, d->job.jobs->mem);
    kvi_buf_init(&q->sealed, d->job.jobs->mem);
    kvi_buf_init(&q->entries, d->job.jobs->mem);
    kvi_buf_init(&q->resume, d->job.jobs->mem);
    kvi_list_init(&q->link);
}

/* Refuses the options that the delete of a single key would refuse, even if the range is empty.
 * The check needs the ring document, so a node that has just started can do the check only after it
 * has read the first page. */
static void check_options(range_delete *d)
{
    const kvi_cluster *c = d->job.cluster;
    const kvi_request *r = d->request;
    kvi_preflist unused;
    int err;

    if (!kvi_cluster_serves(c))
        return;
    err = kvi_cluster_is_strong(c, r->space) ? kvi_strong_check(r)
                                             : kvi_preflist_init(c, r->space, r->r, r->w, &unused);
    if (err)
        fail(d, err, kvi_error_detail());
}

static void begin_request(range_delete *d, kvi_request *q)
{
    q->timeout_ns = d->request->timeout_ns;
    q->place.lane = NULL;
    d->running++;
    d->job.jobs->restart(d->job.jobs, q);
}

static void cancel_request(const kvi_request *q)
{
    kvi_job *job = q->state;

    if (!job)
        return;
    job->canceled = true;
    kvi_job_wake(job, job->cluster->now_ns);
}

static void end_request(range_delete *d)
{
    d->running--;
    kvi_job_wake(&d->job, d->job.cluster->now_ns);
}

/* --- pages ------------------------------------------------------------------------------------ */

/* Encodes the client context that a get of this entry would have returned. */
static int seal_entry(const range_delete *d, const kvi_wire_entry *e, kvi_object *o, kvi_buf *out)
{
    uint32_t space = d->request->space;
    int err = kvi_object_decode(o, e->object);
    kvi_vv seen = kvi_object_borrow_context(o);

    /* In a strong keyspace, the context names only the current version. */
    if (!err && o->count > 0 && kvi_cluster_is_strong(d->job.cluster, space))
        seen = (kvi_vv){.entries = &o->siblings[0].dot, .count = 1};
    return err ? err : kvi_seal(d->job.jobs, space, e->key, &seen, out);
}

static int take_keys(range_delete *d)
{
    kvi_request *page = &d->page;
    kvi_wire_items_iter it;
    kvi_wire_entry e;
    kvi_object o;
    uint32_t count = 0;
    int err = kvi_buf_set(&d->after, page->resume.data, page->resume.len);

    kvi_object_init(&o, d->job.jobs->mem);
    kvi_buf_clear(&d->keys);
    kvi_wire_items_begin(&it, (kvi_wire_items){page->entry_count, kvi_buf_slice(&page->entries)});
    while (!err && kvi_wire_entries_next(&it, &e)) {
        err = seal_entry(d, &e, &o, &page->sealed);
        e.object = kvi_buf_slice(&page->sealed);
        if (!err)
            err = kvi_wire_entries_put(&d->keys, &e);
        count += !err;
    }
    kvi_object_deinit(&o);
    kvi_wire_items_begin(&d->left, (kvi_wire_items){count, kvi_buf_slice(&d->keys)});
    page->scan.after_is_position = true;
    return err;
}

static unsigned place_of(const range_delete *d)
{
    const kvi_list *at = kvi_coordinator_of(&d->job)->range_readers.next;
    unsigned place = 0;

    for (; at != &d->link && place < READERS; at = at->next)
        place++;
    return place;
}

static void stop_reading(range_delete *d)
{
    kvi_list *readers = &kvi_coordinator_of(&d->job)->range_readers, *at;

    d->state = DELETING;
    d->request->asking_ns = 0;
    if (!d->large)
        return;
    kvi_list_remove(&d->link);
    at = readers->next;
    for (unsigned place = 0; at != readers && place < READERS; place++, at = at->next)
        kvi_job_wake(&KVI_CONTAINER_OF(at, range_delete, link)->job, d->job.cluster->now_ns);
}

/* If the read q has failed because an entry is larger than PAGE_BYTES, ends q and returns true. The
 * page is then queued to be read again, with large entries allowed. */
static bool awaits_turn(range_delete *d, kvi_request *q)
{
    if (q->err != KV_ETOOBIG || d->large)
        return false;
    kvi_request_deinit(q);
    stop_reading(d);
    d->large = d->page.more = true;
    end_request(d);
    return true;
}

static void page_read(kvi_request *page)
{
    range_delete *d = page->user;
    bool large = page->entries.len > PAGE_BYTES; /* the next value is probably large, too */
    int err = page->err;

    if (awaits_turn(d, page))
        return;
    check_options(d);
    if (!err)
        err = d->job.cluster->ring ? take_keys(d) : kvi_preflist_not_serving_error(d->job.cluster);
    if (err)
        fail(d, err, page->err ? page->detail : kvi_error_detail());
    kvi_request_deinit(page);
    set_charge(d, sizeof *d + d->keys.cap + d->after.cap + d->until.cap);
    stop_reading(d);
    d->large = large;
    end_request(d);
}

/* Returns the last key with a value that the reverse read has found. If the read has stopped after
 * seeing only tombstones, returns the key at which it stopped. Returns an empty slice if no key in
 * the range has a value. */
static kvi_slice last_key_of(const kvi_request *last)
{
    kvi_wire_items_iter it;
    kvi_wire_entry e;

    kvi_wire_items_begin(&it, (kvi_wire_items){last->entry_count, kvi_buf_slice(&last->entries)});
    if (kvi_wire_entries_next(&it, &e))
        return e.key;
    if (!last->more)
        return kvi_slice_of(NULL, 0);
    return kvi_slice_of(last->resume.data + KVI_ITERATION_CURSOR_LEN,
                        last->resume.len - KVI_ITERATION_CURSOR_LEN);
}

static int end_range_after(range_delete *d, kvi_slice key)
{
    kvi_slice to = d->request->scan.until;
    int err;

    if (key.len == 0 || (to.len > 0 && kvi_slice_cmp(key, to) >= 0))
        return KV_OK;
    err = kvi_buf_set(&d->until, key.data, key.len);
    if (!err)
        err = kvi_buf_append(&d->until, "", 1);
    if (!err)
        d->page.scan.until = kvi_buf_slice(&d->until);
    return err;
}

static void last_read(kvi_request *last)
{
    range_delete *d = last->user;
    int err;

    if (awaits_turn(d, last))
        return;
    d->asked_last = true;
    err = last->err ? KV_OK : end_range_after(d, last_key_of(last));
    if (err)
        fail(d, err, kvi_error_detail());
    if (!last->err && !last->more && last->entry_count == 0)
        d->page.more = false; /* the rest of the range has no value */
    kvi_request_deinit(last);
    stop_reading(d);
    end_request(d);
}

static void read_last(range_delete *d)
{
    kvi_request *last = &d->last;

    request_init(d, last, KVI_REQUEST_SCAN, last_read);
    last->scan.prefix = d->request->scan.prefix;
    last->scan.reverse = true;
    last->scan.after = d->request->scan.until;
    last->scan.has_after = last->scan.after.len > 0;
    last->scan.until = d->request->key;
    last->scan.limit = 1;
    last->scan.bytes = PAGE_BYTES;
    last->scan.strict = !d->large;
    begin_request(d, last);
}

static void read_page(range_delete *d)
{
    d->page.scan.after = kvi_buf_slice(&d->after);
    d->page.scan.has_after = d->after.len > 0;
    d->page.scan.strict = !d->large;
    begin_request(d, &d->page);
}

static void begin_waiting(range_delete *d)
{
    d->state = WAITING;
    d->deadline_ns = d->job.cluster->now_ns + kvi_min_u64(d->request->timeout_ns, KVI_NEVER / 2);
    kvi_buf_deinit(&d->keys); /* free the old keys before the next page needs the memory */
    kvi_wire_items_begin(&d->left, (kvi_wire_items){0});
    if (d->large)
        kvi_list_push_back(&kvi_coordinator_of(&d->job)->range_readers, &d->link);
}

static void run_waiting(range_delete *d)
{
    if (!d->large || place_of(d) < READERS) {
        d->state = READING;
        d->request->asking_ns = d->written ? 0 : d->job.cluster->now_ns;
        if (d->page.scan.after_is_position && !d->asked_last)
            read_last(d);
        else
            read_page(d);
    } else if (d->job.cluster->now_ns >= d->deadline_ns) {
        fail(d, KV_EBUSY, "a range delete has waited for its whole timeout behind others");
    } else {
        kvi_job_wake(&d->job, d->deadline_ns);
    }
}

/* --- deletes ---------------------------------------------------------------------------------- */

/* Merges the acknowledgement counts of one delete into the result. The range reports the worst case
 * of its deletes: the fewest acknowledgements, and the most fallback replicas. */
static void add_receipt(kvi_request *r, const kvi_request *q, bool first)
{
    r->acks = first || q->acks < r->acks ? q->acks : r->acks;
    r->primaries = first || q->primaries < r->primaries ? q->primaries : r->primaries;
    r->fallbacks = q->fallbacks > r->fallbacks ? q->fallbacks : r->fallbacks;
    r->reached = first || q->reached < r->reached ? q->reached : r->reached;
}

static void deleted(kvi_request *q)
{
    deletion *one = KVI_CONTAINER_OF(q, deletion, request);
    range_delete *d = q->user;

    end_request(d);
    /* Retry a delete that got KV_EBUSY if other deletes of this job have completed meanwhile. The
     * job's own load may be the only cause of the refusal. */
    if (q->err == KV_EBUSY && d->completed > one->completed && !d->err) {
        one->completed = d->completed;
        begin_request(d, q);
        return;
    }
    one->running = false;
    if (q->err == KV_OK || q->err == KV_EUNCERTAIN) {
        add_receipt(d->request, q, !d->written);
        d->written = true;
    }
    if (q->err == KV_OK || q->err == KV_ECONFLICT)
        d->completed++;
    else
        fail(d, q->err, q->detail);
    kvi_request_deinit(q);
}

static void begin_deletes(range_delete *d)
{
    kvi_wire_entry e;

    for (deletion *one = d->deletions; one < d->deletions + IN_FLIGHT; one++) {
        if (one->running || !kvi_wire_entries_next(&d->left, &e))
            continue;
        request_init(d, &one->request, KVI_REQUEST_DELETE, deleted);
        one->request.key = e.key;
        one->request.context = e.object;
        one->running = true;
        one->completed = d->completed;
        begin_request(d, &one->request);
    }
}

/* Lets the range delete give way (jobs/order.h) while it has written nothing, and all its deletes
 * lack their replicas. They do not wake this job when that changes, so it polls. */
static void follow_deletes(range_delete *d)
{
    uint64_t asking_ns = 0;
    bool all_ask = !d->written;

    for (const deletion *one = d->deletions; all_ask && one < d->deletions + IN_FLIGHT; one++) {
        if (!one->running)
            continue;
        all_ask = one->request.asking_ns != 0;
        asking_ns = kvi_max_u64(asking_ns, one->request.asking_ns);
    }
    d->request->asking_ns = all_ask ? asking_ns : 0;
    if (!d->written)
        kvi_job_wake(&d->job, d->job.cluster->now_ns + KVI_REQUEST_POLL_NS);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void cancel_requests(range_delete *d)
{
    fail(d, KV_ECANCELED, "the request was canceled");
    cancel_request(&d->page);
    cancel_request(&d->last);
    for (deletion *one = d->deletions; one < d->deletions + IN_FLIGHT; one++)
        cancel_request(&one->request);
    d->job.canceled = false;
}

static void end(range_delete *d)
{
    kvi_request *r = d->request;
    kvi_jobs *jobs = d->job.jobs;
    int err = d->err;

    if (err && d->written)
        err = kvi_error_set(KV_EUNCERTAIN, "a part of the range may be deleted, so repeat it: %s",
                            r->detail);
    else if (err)
        err = kvi_error_set(err, "%s", r->detail);
    else if (!d->written)
        r->reached = r->durability ? r->durability : kvi_cluster_durability(jobs->cluster, 0);
    if (d->state == WAITING)
        stop_reading(d);
    set_charge(d, 0);
    kvi_job_end(&d->job);
    kvi_buf_deinit(&d->keys);
    kvi_buf_deinit(&d->after);
    kvi_buf_deinit(&d->until);
    kvi_mem_free(jobs->mem, d);
    kvi_request_finish(jobs, r, err);
}

static void due(kvi_job *job)
{
    range_delete *d = KVI_CONTAINER_OF(job, range_delete, job);

    if (job->canceled)
        cancel_requests(d);
    if (d->state == DELETING && !d->err)
        begin_deletes(d);
    if (d->state == DELETING && d->running > 0)
        follow_deletes(d);
    if (d->state == DELETING && !d->err && d->running == 0 && d->page.more)
        begin_waiting(d);
    if (d->state == WAITING && !d->err)
        run_waiting(d);
    if (d->running == 0 && (d->err || d->state == DELETING))
        end(d);
}

int kvi_range_delete_begin(kvi_coordinator *c, kvi_request *request)
{
    static const kvi_job_ops ops = {.due = due};
    range_delete *d = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *d);
    int err;

    if (!d)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a range delete");
    err = kvi_job_begin(&c->jobs, &d->job, &ops, true);
    if (err) {
        kvi_mem_free(c->jobs.mem, d);
        return err;
    }
    d->request = request;
    d->state = DELETING;
    kvi_buf_init(&d->after, c->jobs.mem);
    kvi_buf_init(&d->until, c->jobs.mem);
    kvi_buf_init(&d->keys, c->jobs.mem);
    kvi_wire_items_begin(&d->left, (kvi_wire_items){0});
    request_init(d, &d->page, KVI_REQUEST_SCAN, page_read);
    d->page.scan.prefix = request->scan.prefix;
    d->page.scan.from = request->key;
    d->page.scan.until = request->scan.until;
    d->page.scan.limit = PAGE_KEYS;
    d->page.scan.bytes = PAGE_BYTES;
    d->page.more = true;
    check_options(d);
    set_charge(d, sizeof *d);
    request->state = &d->job;
    return KV_OK;
}
