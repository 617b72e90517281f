/*
 * The turns of the requests at their origin; see the header for the contract.
 */
#include "cluster/jobs/order.h"

#include "cluster/jobs/admission.h"
#include "cluster/jobs/context.h"
#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/key_queue.h"

#define POLL_NS       (25 * KVI_MS_NS) /* how often a blocking call checks whether results are full */
#define PATIENCE_PART 8u

typedef struct place {
    kvi_key_place key;
    bool granted; /* no earlier request of the key is in the way */
} place;

struct kvi_turn {
    kvi_job job; /* exists while `waiting` is set */
    kvi_order *order;
    kvi_request *request;               /* NULL: the request has ended, and a page keeps the turn */
    void (*done)(kvi_request *request); /* the caller's, which the turn has replaced */
    kvi_list link, range_link;          /* in kvi_order.submitted and kvi_order.ranges */
    kvi_list dependents; /* wait_link of the turns that wait for this one because of a range */
    kvi_list replaced;   /* wait_link of the puts that this one replaces */
    kvi_list wait_link;
    kvi_turn *blocker;               /* the turn of which this one is a dependent, or NULL */
    uint64_t entered_ns, started_ns; /* started_ns is valid if `started` is set */
    uint32_t obstacles;              /* places that are not granted, plus 1 as a dependent */
    uint32_t space;
    kvi_slice prefix; /* of a range */
    bool writes, is_range, is_barrier, waiting, started;
    bool proposed;    /* the write is at the proposer of its strong key */
    bool is_replaced; /* a later put is being sent in its place */
    bool alone;       /* the put that was to replace this one has failed */
    uint32_t count;
    place places[];
};

void kvi_order_init(kvi_order *o, kvi_jobs *jobs, void (*begin)(kvi_jobs *, kvi_request *))
{
    *o = (kvi_order){.jobs = jobs, .begin = begin};
    kvi_list_init(&o->submitted);
    kvi_list_init(&o->ranges);
    kvi_map_init(&o->keys, jobs->mem);
}

void kvi_order_deinit(kvi_order *o)
{
    KVI_ASSERT(kvi_list_empty(&o->submitted) && o->blocked == 0);
    kvi_map_deinit(&o->keys);
}

static bool is_blocking(const kvi_turn *t)
{
    return kvi_list_empty(&t->link);
}

static void remove_obstacle(kvi_turn *t)
{
    if (--t->obstacles == 0 && t->waiting)
        kvi_job_wake(&t->job, t->job.cluster->now_ns);
}

/* --- the queues of the keys ------------------------------------------------------------------- */

static place *place_of(kvi_key_place *key)
{
    return key ? KVI_CONTAINER_OF(key, place, key) : NULL;
}

static place *next_place(const kvi_order *o, const place *p)
{
    return place_of(kvi_key_queue_next(&o->keys, &p->key));
}

/* Returns true if the request of a place need not wait for those before it. */
static bool may_grant(const kvi_order *o, const place *p)
{
    const place *before = place_of(KVI_CONTAINER_OF(p->key.link.prev, kvi_key_place, link));
    const kvi_turn *t = p->key.owner, *other = before->key.owner;

    if (kvi_map_find(&o->keys, p->key.hash) == &p->key)
        return true;
    return t->writes ? other->proposed : !other->writes && before->granted;
}

static void grant_from(kvi_order *o, place *p)
{
    for (; p && !p->granted && may_grant(o, p); p = next_place(o, p)) {
        p->granted = true;
        remove_obstacle(p->key.owner);
    }
}

static void enter_queue(kvi_turn *t, place *p, uint32_t space, kvi_slice key)
{
    kvi_order *o = t->order;

    p->key.hash = kvi_hash64(key.data, key.len, o->jobs->cluster->session_id ^ space);
    p->granted = !kvi_key_queue_enter(&o->keys, &p->key, t) || may_grant(o, p);
    t->obstacles += !p->granted;
}

static void enter_queues(kvi_turn *t)
{
    const kvi_request *r = t->request;
    kvi_wire_items_iter it;
    kvi_wire_op op;

    if (r->call != KVI_REQUEST_BATCH) {
        enter_queue(t, t->places, r->space, r->key);
        return;
    }
    kvi_wire_items_begin(&it, r->items);
    for (place *p = t->places; kvi_wire_ops_next(&it, &op); p++)
        enter_queue(t, p, op.space, op.key);
}

/* --- ranges ----------------------------------------------------------------------------------- */

static bool has_tag(kvi_slice prefix)
{
    return kvi_ring_hash_tag(prefix).len < prefix.len;
}

/* Returns true if t may have a key within the range. A batch counts as its whole hash tag. */
static bool covers(const kvi_turn *range, const kvi_turn *t)
{
    kvi_slice key = t->is_range ? t->prefix : t->request->key;

    if (range->is_barrier)
        return true;
    if (!t->is_range && t->request->call == KVI_REQUEST_BATCH)
        return !has_tag(range->prefix) ||
               kvi_slice_eq(kvi_ring_hash_tag(range->prefix), kvi_ring_hash_tag(key));
    return range->space == t->space && (kvi_slice_has_prefix(key, range->prefix) ||
                                        (t->is_range && kvi_slice_has_prefix(range->prefix, key)));
}

/* Returns the age up to which a page holds up the write of t (order.h, 2). */
static uint64_t patience_ns(const kvi_turn *t)
{
    return t->request->timeout_ns / PATIENCE_PART;
}

static bool must_follow(const kvi_turn *t, const kvi_turn *earlier)
{
    if (!earlier->writes &&
        (!t->writes || (earlier->is_range &&
                        t->order->jobs->cluster->now_ns - earlier->entered_ns >= patience_ns(t))))
        return false;
    return t->is_range ? covers(t, earlier) : covers(earlier, t);
}

/* Makes t a dependent of the newest turn that it must follow because of a range, among those that
 * are older than `from`. NULL: among all. Returns false if there is none. */
static bool depend(kvi_turn *t, const kvi_turn *from)
{
    kvi_list *list = t->is_range ? &t->order->submitted : &t->order->ranges;
    const kvi_list *begin = !from ? list : t->is_range ? &from->link : &from->range_link;

    for (kvi_list *n = begin->prev; n != list; n = n->prev) {
        kvi_turn *earlier = t->is_range ? KVI_CONTAINER_OF(n, kvi_turn, link)
                                        : KVI_CONTAINER_OF(n, kvi_turn, range_link);

        if (must_follow(t, earlier)) {
            kvi_list_push_back(&earlier->dependents, &t->wait_link);
            t->blocker = earlier;
            return true;
        }
    }
    return false;
}

/* Makes t stop waiting for its blocker. */
static void pass_blocker(kvi_turn *t)
{
    const kvi_turn *passed = t->blocker;

    t->blocker = NULL;
    kvi_list_remove(&t->wait_link);
    if (!depend(t, passed))
        remove_obstacle(t);
}

/* --- results that are full -------------------------------------------------------------------- */

static bool is_awaited(const kvi_turn *t)
{
    for (const place *p = t->places; p < t->places + t->count; p++)
        for (const place *next = p; (next = next_place(t->order, next)) != NULL;)
            if (!next->granted)
                return true;
    return !kvi_list_empty(&t->dependents);
}

/* Lets one request that others wait for begin although results are full (order.h, 6). */
KVI_COLD static void hurry_one(kvi_order *o)
{
    ptrdiff_t space = o->result_space ? *o->result_space : 1;

    if (o->hurried || space > 0 ||
        (size_t)-space >= o->jobs->budget->limit / KVI_RESULTS_BUDGET_DIVISOR)
        return;
    KVI_LIST_EACH(n, &o->submitted) {
        kvi_turn *t = KVI_CONTAINER_OF(n, kvi_turn, link);

        if (t->request && is_awaited(t) && kvi_admission_hurry(o->jobs, t->request)) {
            o->hurried = t;
            return;
        }
    }
}

/* --- the end of a turn ------------------------------------------------------------------------ */

static size_t size_of(uint32_t places)
{
    return sizeof(kvi_turn) + places * sizeof(place);
}

static void end_wait(kvi_turn *t)
{
    if (!t->waiting)
        return;
    t->waiting = false;
    t->blocker = NULL;
    t->order->blocked -= is_blocking(t);
    t->request->state = NULL;
    kvi_list_remove(&t->wait_link);
    kvi_job_end(&t->job);
}

static void leave(kvi_turn *t)
{
    kvi_order *o = t->order;

    for (place *p = t->places; p < t->places + t->count; p++) {
        place *next = next_place(o, p);

        (void)kvi_key_queue_leave(&o->keys, &p->key);
        grant_from(o, next);
    }
    while (!kvi_list_empty(&t->dependents))
        pass_blocker(KVI_LIST_FIRST(&t->dependents, kvi_turn, wait_link));
    kvi_list_remove(&t->wait_link);
    kvi_list_remove(&t->link);
    kvi_list_remove(&t->range_link);
    if (o->hurried == t)
        o->hurried = NULL;
    kvi_mem_free_sized(o->jobs->mem, t, size_of(t->count));
}

void kvi_order_leave(kvi_turn **turn)
{
    if (*turn)
        leave(*turn);
    *turn = NULL;
}

/* Gives a replaced put the outcome of the one that was sent, and a context without a version. */
static void share_outcome(kvi_turn *t, const kvi_request *sent)
{
    kvi_request *r = t->request;
    kvi_vv none;

    end_wait(t);
    r->acks = sent->acks;
    r->primaries = sent->primaries;
    r->fallbacks = sent->fallbacks;
    r->reached = sent->reached;
    kvi_vv_init(&none, t->order->jobs->mem);
    r->err = sent->err ? sent->err : kvi_seal(t->order->jobs, r->space, r->key, &none, &r->sealed);
    memcpy(r->detail, sent->detail, strlen(sent->detail) + 1);
    r->done(r);
}

/* Ends the puts that t was to replace. If the failure may be that of t alone, they run instead. */
static void end_replaced(kvi_turn *t)
{
    int err = t->request->err;

    while (!kvi_list_empty(&t->replaced)) {
        kvi_turn *put = KVI_LIST_FIRST(&t->replaced, kvi_turn, wait_link);

        kvi_list_remove(&put->wait_link);
        put->is_replaced = false;
        put->alone = true;
        if (err == KV_OK || err == KV_EUNCERTAIN || err == KV_EUNAVAILABLE)
            share_outcome(put, t->request);
        else
            kvi_job_wake(&put->job, put->job.cluster->now_ns);
    }
}

static void request_done(kvi_request *r)
{
    kvi_turn *t = r->turn;
    kvi_order *o = t->order;

    end_replaced(t);
    r->done = t->done;
    if (r->kept_turn && t->obstacles == 0) {
        t->request = NULL;
        *r->kept_turn = t;
    } else {
        leave(t);
    }
    r->done(r);
    if (KVI_UNLIKELY(o->blocked > 0))
        hurry_one(o);
}

/* --- the beginning of a turn ------------------------------------------------------------------ */

static bool is_plain_put(const kvi_turn *t)
{
    const kvi_request *r = t->request;

    return r->call == KVI_REQUEST_PUT && r->context.len == 0 && r->condition == KV_ALWAYS &&
           t->waiting && !t->job.canceled && !t->alone && !is_blocking(t);
}

/* Returns true if the put of t may replace that of `first`, which is all that it waits for. */
static bool may_replace(const kvi_turn *t, const kvi_turn *first)
{
    const kvi_request *a = t->request, *b = first->request;

    return is_plain_put(t) && t->obstacles == 1 && a->space == b->space && a->flags == b->flags &&
           a->w == b->w && a->r == b->r && a->durability == b->durability &&
           a->timeout_ns == b->timeout_ns && kvi_slice_eq(a->key, b->key);
}

/* Returns the put that replaces `first` and the ones in between, or `first` itself. */
static kvi_turn *last_put(kvi_turn *first)
{
    const kvi_cluster *c = first->order->jobs->cluster;
    kvi_turn *last = first;
    place *p;

    if (!is_plain_put(first) || !c->ring || kvi_cluster_is_strong(c, first->space))
        return first;
    while ((p = next_place(first->order, last->places)) && may_replace(p->key.owner, first))
        last = p->key.owner;
    for (kvi_turn *t = first; t != last; t = next_place(t->order, t->places)->key.owner) {
        t->is_replaced = true;
        kvi_list_push_back(&last->replaced, &t->wait_link);
    }
    last->request->begun_ns = first->request->begun_ns;
    last->places->granted = true;
    last->obstacles = 0;
    return last;
}

static void start(kvi_turn *t)
{
    kvi_order *o = t->order;
    kvi_request *r = t->request;
    bool is_barrier = t->is_barrier;

    end_wait(t);
    t->started = true;
    t->started_ns = o->jobs->cluster->now_ns;
    r->timeout_ns -= o->jobs->cluster->now_ns - r->begun_ns;
    if (is_blocking(t)) {
        r->done = t->done;
        r->turn = NULL;
        leave(t);
    }
    if (is_barrier)
        kvi_request_finish(o->jobs, r, KV_OK);
    else
        o->begin(o->jobs, r);
}

void kvi_order_note_proposed(kvi_turn *t)
{
    t->proposed = true;
    grant_from(t->order, next_place(t->order, t->places));
}

/* Returns a turn that t waits for, or NULL. Of a key's queue, that is the first one. */
static const kvi_turn *obstacle_of(const kvi_turn *t)
{
    for (const place *p = t->places; p < t->places + t->count; p++)
        if (!p->granted)
            return ((const kvi_key_place *)kvi_map_find(&t->order->keys, p->key.hash))->owner;
    return t->blocker;
}

/* Returns true if the requests before t are being answered promptly (order.h, 5). Each step of a
 * range delete has a timeout of its own, so one that runs is making progress. */
static bool is_advancing(const kvi_turn *t)
{
    const kvi_turn *first = t, *earlier;

    while (!first->started && (earlier = obstacle_of(first)) != NULL)
        first = earlier;
    if (!first->started || (first->is_range && first->writes))
        return true;
    return t->job.cluster->now_ns - first->started_ns < patience_ns(t);
}

/* Returns when a turn that waits is due again, unless its obstacles go earlier. */
static uint64_t next_ns(const kvi_turn *t)
{
    uint64_t now_ns = t->job.cluster->now_ns, patient_ns = t->entered_ns + patience_ns(t);
    uint64_t next = kvi_admission_limit_ns(t->job.jobs, t->request);

    if (t->blocker && now_ns < patient_ns)
        next = kvi_min_u64(next, patient_ns);
    return is_blocking(t) ? kvi_min_u64(next, now_ns + POLL_NS) : next;
}

static void due(kvi_job *job)
{
    kvi_turn *t = KVI_CONTAINER_OF(job, kvi_turn, job);
    kvi_order *o = t->order;
    kvi_request *r = t->request;
    int err;

    if (t->is_replaced && !job->canceled)
        return;
    if (t->blocker && !must_follow(t, t->blocker))
        pass_blocker(t);
    if (job->cluster->now_ns >= kvi_admission_limit_ns(o->jobs, r) && is_advancing(t))
        r->begun_ns = job->cluster->now_ns;
    err = kvi_admission_refusal(job, r);
    if (err) {
        end_wait(t);
        kvi_request_finish(o->jobs, r, err);
    } else if (t->obstacles == 0) {
        start(last_put(t));
    } else {
        kvi_job_wake(job, next_ns(t));
    }
    if (o->blocked > 0)
        hurry_one(o);
}

static const kvi_job_ops turn_ops = {due, NULL};

/* Returns a turn that has entered no list yet, or NULL. */
static kvi_turn *turn_new(kvi_order *o, kvi_request *r)
{
    bool is_range = r->call >= KVI_REQUEST_SCAN || r->order == KVI_ORDER_PAGE;
    uint32_t count = is_range ? 0 : r->call == KVI_REQUEST_BATCH ? r->items.count : 1;
    kvi_turn *t =
        kvi_map_reserve(&o->keys, count) ? NULL : kvi_mem_alloc(o->jobs->mem, size_of(count));

    if (!t)
        return NULL;
    memset(&t->order, 0, size_of(count) - offsetof(kvi_turn, order));
    t->order = o;
    t->request = r;
    t->done = r->done;
    kvi_list_init(&t->link);
    kvi_list_init(&t->range_link);
    kvi_list_init(&t->dependents);
    kvi_list_init(&t->replaced);
    kvi_list_init(&t->wait_link);
    t->entered_ns = o->jobs->cluster->now_ns;
    t->space = r->space;
    t->prefix = r->scan.prefix;
    t->writes = r->call != KVI_REQUEST_GET && r->call != KVI_REQUEST_SCAN;
    t->is_range = is_range;
    t->is_barrier = r->order == KVI_ORDER_BARRIER;
    t->count = count;
    return t;
}

static void enter(kvi_turn *t)
{
    kvi_order *o = t->order;
    kvi_request *r = t->request;

    r->turn = t;
    r->done = request_done;
    t->obstacles = depend(t, NULL);
    if (!t->is_range)
        enter_queues(t);
    if (r->order != KVI_ORDER_SUBMITTED && r->order != KVI_ORDER_PAGE)
        return;
    kvi_list_push_back(&o->submitted, &t->link);
    if (t->is_range)
        kvi_list_push_back(&o->ranges, &t->range_link);
    if (r->result_space)
        o->result_space = r->result_space;
}

KVI_NOINLINE static void begin_wait(kvi_turn *t)
{
    kvi_jobs *jobs = t->order->jobs;
    int err = jobs->closing ? kvi_error_set(KV_ECANCELED, "the store is being closed")
                            : kvi_job_begin(jobs, &t->job, &turn_ops, false);

    if (err) {
        kvi_request_finish(jobs, t->request, err);
        return;
    }
    t->waiting = true;
    t->order->blocked += is_blocking(t);
    t->request->state = &t->job;
}

void kvi_order_begin(kvi_order *o, kvi_request *request)
{
    kvi_turn *t = turn_new(o, request);

    request->begun_ns = o->jobs->cluster->now_ns;
    if (!t) {
        kvi_request_finish(o->jobs, request,
                           kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request"));
        return;
    }
    enter(t);
    if (t->obstacles == 0)
        start(t);
    else
        begin_wait(t);
}
