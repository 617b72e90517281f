/*
 * Finds orphaned data, sends it to its owners and deletes it; see the header for the contract.
 *
 *   PAUSED -> SCANNING (for data) -> SENDING (to all owners) -> DELETING -> SCANNING …
 */
#include "cluster/rebalance/orphans.h"

#include "cluster/handoff/delivery.h"
#include "cluster/rebalance/orphan_owners.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/retry.h"

static const kvi_backoff RESCAN = {.first_ns = 2 * KVI_ORPHANS_RETRY_NS,
                                   .max_ns = KVI_ORPHANS_PERIOD_NS};

static const kvi_cluster *cluster_of(const kvi_orphans *s)
{
    return s->replica->cluster;
}

void kvi_orphans_deinit(kvi_orphans *s)
{
    KVI_ASSERT(!s->busy);
    kvi_pager_deinit(&s->pager);
    kvi_orphan_batch_clear(&s->batch);
}

static bool is_leaving(const kvi_cluster *c)
{
    return kvi_cluster_leaves(c, c->self);
}

static bool may_walk(const kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);

    return !s->replica->closing && !s->sync->trees->closing && c->ring &&
           kvi_ring_stage(c->ring) == KVI_RING_SERVING &&
           (!kvi_ring_target(c->ring) || is_leaving(c));
}

/* Returns true if hints can be delivered, or are not counted yet. The scan for orphaned data then
 * waits, because delivering a hint deletes the hinted object anyway. */
static bool hints_are_deliverable(const kvi_orphans *s)
{
    const kvi_replica *r = s->replica;

    if (!r->hints.counted)
        return true;
    KVI_MAP_EACH(i, &r->hints.owners) {
        const kvi_hint_owner *o = kvi_map_at(&r->hints.owners, i)->value;

        if (o->count > 0 && kvi_delivery_is_possible(s->replica->cluster, o))
            return true;
    }
    return false;
}

bool kvi_orphans_all_sent(const kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);

    return !is_leaving(c) || s->given == kvi_ring_epoch(c->ring);
}

/* --- scanning --------------------------------------------------------------------------------- */

static void rest(kvi_orphans *s, uint64_t ns)
{
    s->state = KVI_ORPHANS_PAUSED;
    kvi_orphan_batch_clear(&s->batch);
    s->resume_ns = cluster_of(s)->now_ns + ns;
}

static void end_walk(kvi_orphans *s)
{
    /* The pause before the next scan grows with the read time of the last two scans, whichever was
     * quicker. The slower one is ignored, because it may only have waited for other reads, such as
     * those of an exchange. */
    uint64_t cost_ns = kvi_min_u64(s->spent_ns, s->spent_before_ns);

    s->spent_before_ns = s->spent_ns;
    if (!s->left) {
        s->given = s->epoch;
        s->retry_ns = 0;
        rest(s, s->arrived
                    ? kvi_orphans_arrival_ns(cluster_of(s))
                    : kvi_max_u64(KVI_ORPHANS_PERIOD_NS, KVI_ORPHANS_PAUSE_FACTOR * cost_ns));
    } else if (is_leaving(cluster_of(s))) {
        /* Retry soon: this node is leaving, and the ring change waits for it. */
        rest(s, KVI_ORPHANS_RETRY_NS);
    } else { /* retry after a short pause that grows: most obstacles, such as a write, are brief */
        s->retry_ns = kvi_backoff_next_ns(RESCAN, s->retry_ns);
        rest(s, s->retry_ns);
    }
}

static void begin_walk(kvi_orphans *s)
{
    if (s->epoch != kvi_ring_epoch(cluster_of(s)->ring))
        s->retry_ns = 0;
    s->state = KVI_ORPHANS_SCANNING;
    s->resume_ns = 0;
    s->epoch = kvi_ring_epoch(cluster_of(s)->ring);
    s->batch.bits = kvi_ring_bits(cluster_of(s)->ring);
    s->spent_ns = 0;
    s->space_at = s->partition = 0;
    kvi_orphan_batch_clear(&s->batch);
    s->left = s->arrived = false;
}

static bool is_foreign(const kvi_cluster *c, uint32_t partition, unsigned placement)
{
    return is_leaving(c) || !kvi_ring_is_holder(c->ring, partition, placement, c->self);
}

static bool is_empty(const kvi_orphans *s, uint32_t space, uint32_t first, uint32_t last)
{
    uint64_t from, to;

    kvi_orphan_batch_tokens(&s->batch, first, last, &from, &to);
    return kvi_trees_is_empty(s->sync->trees, space, from, to);
}

static bool may_have_orphans(const kvi_orphans *s, const kvi_ring_space *space, uint32_t partition)
{
    return !is_empty(s, space->id, partition, partition) &&
           is_foreign(cluster_of(s), partition, space->placement);
}

/* Finds the next adjacent partitions that may have orphaned data, from the position of the scan on.
 * Returns false if there are none left in this keyspace. */
static bool next_run(kvi_orphans *s, const kvi_ring_space *space, uint32_t *first, uint32_t *last)
{
    uint32_t partitions = UINT32_C(1) << s->batch.bits, p = s->partition;

    while (p < partitions && !may_have_orphans(s, space, p))
        p++;
    if (p == partitions)
        return false;
    *first = p;
    while (p < partitions && may_have_orphans(s, space, p))
        p++;
    *last = p - 1;
    return true;
}

static void scan_done(kvi_store_scan *scan)
{
    kvi_orphans *s = KVI_CONTAINER_OF(scan, kvi_orphans, pager.scan);
    kvi_slice key, value;
    uint32_t space;
    uint64_t token;
    int err = scan->err;

    s->busy = false;
    s->resume_ns = cluster_of(s)->now_ns + KVI_ORPHANS_READ_PAUSE_NS;
    s->spent_ns += s->resume_ns - s->read_began_ns;
    if (err == KV_ECANCELED)
        s->replica->closing = true;
    if (!err && !kvi_pager_found(&s->pager, &key))
        return;
    if (err || kvi_key_parse_data(key, &space, &token, &value)) {
        s->left = true; /* retry in the next scan, and continue with the other ranges */
        return;
    }
    s->partition = kvi_orphan_batch_partition(&s->batch, token);
    if (!kvi_orphan_batch_add(&s->batch, space, s->partition++))
        s->left = true;
}

/* Searches the partitions from `first` to `last` for the first stored object. The scan then
 * continues after that object's partition, or after `last` if there is no object. */
static void start_scan(kvi_orphans *s, uint32_t space, uint32_t first, uint32_t last)
{
    uint64_t from, to;

    kvi_orphan_batch_tokens(&s->batch, first, last, &from, &to);
    if (kvi_key_range(&s->pager.from, &s->pager.to, space, from, kvi_slice_of(NULL, 0), to)) {
        rest(s, KVI_ORPHANS_RETRY_NS);
        return;
    }
    s->partition = last + 1;
    s->read_began_ns = cluster_of(s)->now_ns;
    s->busy = true;
    kvi_pager_find(&s->pager, s->replica->effects, scan_done);
}

/* Adds partitions from `first` on to the batch as long as their Merkle trees show that they have
 * objects. Using the trees saves reads of the store, above all on a leaving node. Returns false if
 * it has added none. */
static bool add_by_trees(kvi_orphans *s, uint32_t space, uint32_t first, uint32_t last)
{
    uint32_t p = first;

    for (; p <= last && s->batch.count < 2 * s->sync->steps_max; p++) {
        const kvi_trees_slot *slot = kvi_trees_slot_of(s->sync->trees, space, p);

        if (!slot || !slot->known || slot->tree.keys == 0 ||
            !kvi_orphan_batch_add(&s->batch, space, p))
            break;
        s->partition = p + 1;
    }
    return p > first;
}

static void give(kvi_orphans *s)
{
    s->state = KVI_ORPHANS_SENDING;
    kvi_orphan_batch_watch(&s->batch);
    s->owner = s->unheard = 0;
}

static void run_scanning(kvi_orphans *s)
{
    uint32_t spaces, first = 0, last = 0;
    const kvi_ring_space *space = kvi_ring_spaces(cluster_of(s)->ring, &spaces);

    if (s->batch.count >= 2 * s->sync->steps_max) {
        give(s);
        return;
    }
    while (s->space_at < spaces &&
           is_empty(s, space[s->space_at].id, 0, (UINT32_C(1) << s->batch.bits) - 1)) {
        s->space_at++;
        s->partition = 0;
    }
    if (s->space_at == spaces) {
        if (s->batch.count > 0)
            give(s);
        else
            end_walk(s);
    } else if (next_run(s, &space[s->space_at], &first, &last)) {
        if (!add_by_trees(s, space[s->space_at].id, first, last))
            start_scan(s, space[s->space_at].id, first, last);
    } else {
        s->space_at++;
        s->partition = 0;
    }
}

static void end_batch(kvi_orphans *s)
{
    kvi_orphan_batch_clear(&s->batch);
    s->state = KVI_ORPHANS_SCANNING;
}

/* --- comparing -------------------------------------------------------------------------------- */

/* Returns true if every member is known to have adopted this ring, as required before any
 * comparison. A leaving node does not wait for that. */
static bool all_know(const kvi_orphans *s)
{
    return s->heard == s->epoch || is_leaving(cluster_of(s));
}

/* Notes that this scan leaves orphaned data behind, because an owner may lack it. A leaving node
 * does not record that yet, because it first retries (end_or_repeat()). */
static void note_left(kvi_orphans *s)
{
    s->left = s->left || !is_leaving(cluster_of(s));
}

/* Postpones to the next scan the deletion of the orphaned partitions that belong to `owner`,
 * because no exchange with that owner succeeds now. */
static void pass_over(kvi_orphans *s, uint64_t owner)
{
    note_left(s);
    for (uint32_t i = 0; i < s->batch.count; i++) {
        kvi_orphan *o = &s->batch.entries[i];

        o->stays = o->stays || kvi_orphans_go_to(s, o->space, o->partition, owner);
    }
}

/* --- exchanges -------------------------------------------------------------------------------- */

/* Returns true if this node has so few keys of a keyspace that one page of digests is enough to
 * compare them all. */
static bool is_small(const kvi_orphans *s, uint32_t space_id)
{
    const kvi_trees_space *space = kvi_trees_find_space(s->sync->trees, space_id);

    return space && space->summarized && space->whole.known &&
           space->whole.tree.keys <= KVI_TREES_SUMMARY_KEYS;
}

/* Adds to an anti-entropy exchange the token ranges that must be sent to its peer. Until all
 * members have confirmed that they have this ring, no ranges are added, and the exchange only
 * checks the peer's epoch. */
static int push(kvi_exchange *x)
{
    const kvi_orphans *s = x->user;
    /* Id of the last keyspace that was given to the exchange as a single range. */
    uint32_t whole = 0;
    int err = KV_OK;

    for (uint32_t i = s->batch.count; i-- > 0 && !err && all_know(s);) {
        const kvi_orphan *o = &s->batch.entries[i];
        const kvi_trees_slot *slot = kvi_trees_slot_of(s->sync->trees, o->space, o->partition);
        kvi_exchange_range range = {.space = o->space, .keys = !slot || !slot->known};

        if (o->space == whole || !kvi_orphans_go_to(s, o->space, o->partition, x->peer))
            continue;
        if (is_small(s, o->space)) {
            whole = o->space;
        } else {
            range.level = (uint8_t)s->batch.bits;
            range.index = o->partition;
            range.itself = !range.keys;
        }
        err = kvi_exchange_push(x, &range);
    }
    return err;
}

static bool includes(const kvi_exchange *x, uint32_t space, uint32_t partition)
{
    const kvi_orphans *s = x->user;

    return kvi_orphan_batch_has(&s->batch, space, partition) &&
           kvi_orphans_go_to(s, space, partition, x->peer);
}

static void incomplete(const kvi_exchange *x, uint32_t space, uint64_t first, uint64_t last)
{
    kvi_orphans *s = x->user;

    note_left(s);
    kvi_orphan_batch_keep(&s->batch, space, first, last);
}

static void ended(const kvi_exchange *x)
{
    kvi_orphans *s = x->user;
    const kvi_ring *ring = cluster_of(s)->ring;

    s->running--;
    s->resume_ns = 0;
    if (!x->aborted.err || !ring || s->epoch != kvi_ring_epoch(ring))
        return;
    if (all_know(s))
        pass_over(s, x->peer);
    else if (s->unheard == 0 || x->peer < s->unheard)
        s->unheard = x->peer;
}

static const kvi_exchange_source OUTGOING = {KVI_EXCHANGE_ORPHANS, push, includes, incomplete,
                                             ended};

/* Pauses before a member is asked again whether it has adopted the ring. The batch is kept, so the
 * wait costs no reads. */
static void await_member(kvi_orphans *s)
{
    s->resume_ns = cluster_of(s)->now_ns + KVI_ORPHANS_RETRY_NS;
}

/* Starts the next anti-entropy exchanges. Returns false if they have to wait for a node. */
static bool ask_nodes(kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);

    while (s->running < KVI_EXCHANGE_SOURCE_PEERS) {
        uint64_t node = all_know(s) ? kvi_orphans_next_owner(s) : kvi_orphans_next_member(s);

        if (!node)
            break;
        if (c->reachable(c->user, node) && kvi_exchanges_begin(s->sync, node, &OUTGOING, s))
            s->running++;
        else if (all_know(s) && !is_leaving(c))
            pass_over(s, node);
        else
            return false;
        s->owner = node;
    }
    return true;
}

/* Normally ends the current batch of partitions. But if this node is leaving, and the last attempt
 * has completed only some of them, compares the others with their owners again. */
static void end_or_repeat(kvi_orphans *s)
{
    uint32_t before = s->batch.count;

    kvi_orphan_batch_narrow(&s->batch);
    if (s->batch.count > 0 && s->batch.count < before) {
        give(s);
        return;
    }
    s->left = s->left || s->batch.count > 0;
    end_batch(s);
}

static void run_sending(kvi_orphans *s)
{
    kvi_cluster *c = s->replica->cluster;
    bool told = !all_know(s) && c->adopted_by_all == s->epoch;

    if (!all_know(s) && !told && kvi_ring_splits(c->ring) > 0) {
        /* A ring with split partitions may have too many members to ask each one. */
        c->asks_adopted_by_all = true;
        await_member(s);
    } else if (!told && !ask_nodes(s)) {
        await_member(s);
    } else if (s->running > 0) {
        s->resume_ns = UINT64_MAX;
    } else if (!told && s->unheard) {
        s->owner = s->unheard - 1;
        s->unheard = 0;
        await_member(s);
    } else if (!all_know(s)) {
        s->heard = s->epoch;
        give(s);
    } else if (is_leaving(c)) {
        end_or_repeat(s);
    } else {
        s->state = KVI_ORPHANS_DELETING;
    }
}

/* Shortens the pause before the next scan if the update has stored orphaned data, which belongs to
 * a partition that this node does not own. An object with a hint does not count, because it is
 * deleted with the hint. */
static void note_arrival(kvi_orphans *s, const kvi_update *u)
{
    kvi_cluster *c = s->replica->cluster;
    uint64_t latest_ns = c->now_ns + kvi_orphans_arrival_ns(c);
    bool paused = s->state == KVI_ORPHANS_PAUSED;

    if ((paused && s->resume_ns <= latest_ns) || (u->hint_for && u->hint_for != c->self))
        return;
    for (uint32_t i = 0; i < u->count && !s->arrived; i++)
        s->arrived = u->items[i].changed && !kvi_cluster_holds(c, u->items[i].space, u->token);
    if (paused && s->arrived) {
        s->resume_ns = latest_ns;
        kvi_timers_invalidate(c);
    }
}

void kvi_orphans_updated(void *user, const kvi_update *u)
{
    kvi_orphans *s = user;

    note_arrival(s, u);
    /* A leaving node deletes nothing, so it need not protect keys that were just written. */
    if (s->batch.count == 0 || is_leaving(cluster_of(s)))
        return;
    for (uint32_t i = 0; i < u->count; i++)
        if (u->items[i].changed || u->items[i].drop)
            kvi_orphan_batch_keep(&s->batch, u->items[i].space, u->token, u->token);
}

static void deleted(kvi_store_write *w)
{
    kvi_orphans *s = KVI_CONTAINER_OF(w, kvi_orphans, batch.write);

    s->busy = false;
    kvi_orphan_batch_deleted(&s->batch);
    if (w->err == KV_ECANCELED)
        s->replica->closing = true;
    if (w->err) {
        s->left = true;
        end_walk(s);
    }
}

/* Keeps a partition from being deleted while this node has hints for one of its owners. */
static void spare_hinted(kvi_orphans *s)
{
    const kvi_ring *ring = cluster_of(s)->ring;

    for (kvi_orphan *o = s->batch.entries + s->batch.next; o < s->batch.entries + s->batch.count;
         o++) {
        uint64_t nodes[KVI_RING_N_MAX];
        unsigned placement = kvi_ring_space_of(ring, o->space)->placement;
        unsigned count = kvi_ring_primaries(ring, o->partition, placement, nodes);

        for (unsigned k = 0; k < count; k++)
            o->stays = o->stays || kvi_hints_kept_for(&s->replica->hints, nodes[k]) > 0;
    }
}

static void run_deleting(kvi_orphans *s)
{
    if (kvi_hints_kept_for(&s->replica->hints, 0) > 0)
        spare_hinted(s);
    if (s->batch.next == s->batch.count)
        end_batch(s);
    else
        s->busy = kvi_orphan_batch_delete(&s->batch, deleted, &s->left);
}

void kvi_orphans_init(kvi_orphans *s, kvi_replica *r, kvi_exchanges *sync)
{
    *s = (kvi_orphans){.replica = r, .sync = sync};
    kvi_pager_init(&s->pager, r->mem);
    kvi_orphan_batch_init(&s->batch, r, sync->trees);
}

static uint64_t due_ns(const void *module)
{
    const kvi_orphans *s = module;

    if (s->busy || !may_walk(s))
        return UINT64_MAX;
    return s->epoch != kvi_ring_epoch(cluster_of(s)->ring) ? 0 : s->resume_ns;
}

static void tick(void *module)
{
    kvi_orphans *s = module;
    const kvi_cluster *c = cluster_of(s);

    /* The ring has changed since the scan found the partitions. */
    if (s->epoch != kvi_ring_epoch(c->ring)) {
        kvi_exchanges_cancel(s->sync, &OUTGOING);
        s->running = 0;
        begin_walk(s);
    } else if (s->state == KVI_ORPHANS_PAUSED) {
        if (!is_leaving(c) && hints_are_deliverable(s))
            rest(s, KVI_ORPHANS_RETRY_NS);
        else
            begin_walk(s);
    }
    if (s->state == KVI_ORPHANS_SCANNING)
        run_scanning(s);
    else if (s->state == KVI_ORPHANS_SENDING)
        run_sending(s);
    else if (s->state == KVI_ORPHANS_DELETING)
        run_deleting(s);
}

const kvi_timer kvi_orphans_timer = {.due_ns = due_ns, .run = tick};
