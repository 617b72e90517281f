/*
 * The turns of requests, and which of them wait for which; see the header for the contract.
 */
#include "cluster/jobs/turn.h"

#include "system/base/hash.h"

typedef kvi_turn_place place;

/* Tells `next` what has become of t, which ends, and of the requests before t. */
static void hand_on(const kvi_turn *t, kvi_turn *next)
{
    uint64_t now_ns = t->all->jobs->cluster->now_ns;
    bool is_prompt = t->answered && t->started &&
                     (t->is_range || now_ns - t->started_ns < kvi_turn_patience_ns(next));
    uint32_t given_way = t->given_way + (t->gives_way && !next->started);

    next->progress_ns = is_prompt ? now_ns : kvi_max_u64(next->progress_ns, t->progress_ns);
    if (given_way > next->given_way && (t->writes || !t->answered))
        next->given_way = given_way;
    if (t->gives_way && next->waiting)
        kvi_job_wake(&next->job, now_ns);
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

static place *next_place(const kvi_turns *all, const place *p)
{
    return place_of(kvi_key_queue_next(&all->keys, &p->key));
}

/* Returns true if the request at place p of a key's queue need not wait for the requests before
 * it. */
static bool may_grant(const kvi_turns *all, const place *p)
{
    const place *before = place_of(KVI_CONTAINER_OF(p->key.link.prev, kvi_key_place, link));
    const kvi_turn *t = p->key.owner, *other = before->key.owner;

    if (kvi_map_find(&all->keys, p->key.hash) == &p->key)
        return true;
    return t->writes ? other->proposed : !other->writes && before->granted;
}

/* Unblocks the entries of a key's wait queue, from p on, that waited only for `earlier`. */
static void grant_from(const kvi_turn *earlier, place *p)
{
    for (; p && !p->granted && may_grant(earlier->all, p); p = next_place(earlier->all, p)) {
        p->granted = true;
        remove_obstacle(p->key.owner);
    }
}

static void enter_queue(kvi_turn *t, place *p, uint32_t space, kvi_slice key)
{
    kvi_turns *all = t->all;

    p->key.hash = kvi_hash64(key.data, key.len, all->jobs->cluster->session_id ^ space);
    p->granted = !kvi_key_queue_enter(&all->keys, &p->key, t) || may_grant(all, p);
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

static bool covers_batch(const kvi_turn *range, kvi_wire_items items)
{
    kvi_wire_items_iter it;
    kvi_wire_op op;

    for (kvi_wire_items_begin(&it, items); kvi_wire_ops_next(&it, &op);)
        if (op.space == range->space && kvi_slice_has_prefix(op.key, range->prefix))
            return true;
    return false;
}

/* Returns true if the request t may access a key that the range request `range` covers. */
static bool covers(const kvi_turn *range, const kvi_turn *t)
{
    kvi_slice key = t->is_range ? t->prefix : t->request->key;

    if (range->is_barrier)
        return true;
    if (!t->is_range && t->request->call == KVI_REQUEST_BATCH)
        return covers_batch(range, t->request->items);
    return range->space == t->space && (kvi_slice_has_prefix(key, range->prefix) ||
                                        (t->is_range && kvi_slice_has_prefix(range->prefix, key)));
}

static bool must_follow(const kvi_turn *t, const kvi_turn *earlier)
{
    if (!earlier->writes &&
        (!t->writes || (earlier->is_range && t->all->jobs->cluster->now_ns - earlier->entered_ns >=
                                                 kvi_turn_patience_ns(t))))
        return false;
    return t->is_range ? covers(t, earlier) : covers(earlier, t);
}

/* Makes t wait for the newest earlier request (turn) that conflicts with t through a key range. If
 * `from` is not NULL, only turns older than `from` count. Returns false if no turn conflicts. */
static bool depend(kvi_turn *t, const kvi_turn *from)
{
    kvi_list *list = t->is_range ? &t->all->submitted : &t->all->ranges;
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

/* Stops t from waiting for t->blocker. Instead, t waits for the next older request that conflicts
 * with it, if any. */
static void pass_blocker(kvi_turn *t)
{
    const kvi_turn *passed = t->blocker;

    KVI_ASSERT(passed);
    t->blocker = NULL;
    kvi_list_remove(&t->wait_link);
    if (!depend(t, passed))
        remove_obstacle(t);
}

void kvi_turn_pass_pages(kvi_turn *t)
{
    if (t->blocker && !must_follow(t, t->blocker))
        pass_blocker(t);
}

/* --- turns ------------------------------------------------------------------------------------ */

void kvi_turns_init(kvi_turns *all, kvi_jobs *jobs)
{
    all->jobs = jobs;
    kvi_list_init(&all->submitted);
    kvi_list_init(&all->ranges);
    kvi_map_init(&all->keys, jobs->mem);
}

void kvi_turns_deinit(kvi_turns *all)
{
    KVI_ASSERT(kvi_list_empty(&all->submitted));
    kvi_map_deinit(&all->keys);
}

static size_t size_of(uint32_t places)
{
    return sizeof(kvi_turn) + places * sizeof(place);
}

/* Returns a new queue entry (turn) for r that is in no list yet, or NULL if out of memory. */
static kvi_turn *new_turn(kvi_turns *all, kvi_request *r)
{
    bool is_range = r->call >= KVI_REQUEST_SCAN || r->order == KVI_ORDER_PAGE;
    uint32_t count = is_range ? 0 : r->call == KVI_REQUEST_BATCH ? r->items.count : 1;
    kvi_turn *t =
        kvi_map_reserve(&all->keys, count) ? NULL : kvi_mem_alloc(all->jobs->mem, size_of(count));

    if (!t)
        return NULL;
    memset(&t->all, 0, size_of(count) - offsetof(kvi_turn, all));
    t->all = all;
    t->request = r;
    kvi_list_init(&t->link);
    kvi_list_init(&t->range_link);
    kvi_list_init(&t->dependents);
    kvi_list_init(&t->replaced);
    kvi_list_init(&t->wait_link);
    t->entered_ns = all->jobs->cluster->now_ns;
    t->space = r->space;
    t->prefix = r->scan.prefix;
    t->writes = r->call != KVI_REQUEST_GET && r->call != KVI_REQUEST_SCAN;
    t->is_range = is_range;
    t->is_barrier = r->order == KVI_ORDER_BARRIER;
    t->count = count;
    return t;
}

KVI_FLATTEN kvi_turn *kvi_turn_enter(kvi_turns *all, kvi_request *r)
{
    kvi_turn *t = new_turn(all, r);

    if (!t)
        return NULL;
    if (t->is_range || !kvi_list_empty(&all->ranges))
        t->obstacles = depend(t, NULL);
    if (!t->is_range)
        enter_queues(t);
    if (r->order == KVI_ORDER_SUBMITTED || r->order == KVI_ORDER_PAGE) {
        kvi_list_push_back(&all->submitted, &t->link);
        if (t->is_range)
            kvi_list_push_back(&all->ranges, &t->range_link);
    }
    return t;
}

void kvi_turn_leave(kvi_turn *t)
{
    kvi_turns *all = t->all;

    for (place *p = t->places; p < t->places + t->count; p++) {
        place *next = p->key.link.next != &p->key.link ? next_place(all, p) : NULL;

        (void)kvi_key_queue_leave(&all->keys, &p->key);
        if (!next)
            continue;
        hand_on(t, next->key.owner);
        grant_from(t, next);
    }
    while (!kvi_list_empty(&t->dependents)) {
        kvi_turn *next = KVI_LIST_FIRST(&t->dependents, kvi_turn, wait_link);

        hand_on(t, next);
        pass_blocker(next);
    }
    if (t->blocker)
        kvi_list_remove(&t->wait_link);
    kvi_list_remove(&t->link);
    if (t->is_range)
        kvi_list_remove(&t->range_link);
    kvi_mem_free_sized(all->jobs->mem, t, size_of(t->count));
}

void kvi_turn_note_proposed(kvi_turn *t)
{
    t->proposed = true;
    grant_from(t, next_place(t->all, t->places));
}

kvi_turn *kvi_turn_first(const kvi_turn *t, uint32_t i)
{
    return ((const kvi_key_place *)kvi_map_find(&t->all->keys, t->places[i].key.hash))->owner;
}

/* Returns a turn that t waits for, or NULL. If t waits in a key's queue, returns the head of that
 * queue. */
static kvi_turn *obstacle_of(const kvi_turn *t)
{
    if (t->replacer)
        return t->replacer;
    for (uint32_t i = 0; i < t->count; i++)
        if (!t->places[i].granted)
            return kvi_turn_first(t, i);
    return t->blocker;
}

kvi_turn *kvi_turn_head(kvi_turn *t)
{
    for (kvi_turn *earlier; !t->started && (earlier = obstacle_of(t)) != NULL;)
        t = earlier;
    return t;
}

kvi_turn *kvi_turn_next(const kvi_turn *t)
{
    const place *next = next_place(t->all, t->places);

    return next ? next->key.owner : NULL;
}
