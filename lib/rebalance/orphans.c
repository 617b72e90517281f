/*
 * Finds orphaned data, sends it to its owners and deletes it; see the header for the contract.
 *
 *   PAUSED -> SCANNING (for data) -> SENDING (to each owner) -> DELETING -> SCANNING …
 */
#include "rebalance/orphans.h"

#include "base/check.h"
#include "base/error.h"
#include "base/retry.h"
#include "handoff/delivery.h"
#include "replica/key.h"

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
    for (unsigned i = 0; i < 2 * KVI_EXCHANGE_REQUEST_RANGES; i++)
        kvi_buf_deinit(&s->bounds[i]);
}

/* --- conditions ------------------------------------------------------------------------------ */

static bool is_leaving(const kvi_cluster *c)
{
    return kvi_cluster_leaves(c, c->self);
}

/* Returns the ring that names the future owners: the target of a plan, if there is one. */
static const kvi_ring *final_ring(const kvi_ring *ring)
{
    const kvi_ring *target = kvi_ring_target(ring);

    return target ? target : ring;
}

static bool may_walk(const kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);

    return !s->replica->closing && !s->sync->trees->closing && c->ring &&
           kvi_ring_stage(c->ring) == KVI_RING_SERVING &&
           (!kvi_ring_target(c->ring) || is_leaving(c));
}

/* Returns true if hints can be delivered, or are not counted yet. The scan waits for them, because
 * their objects are deleted with them. */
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
    s->count = 0;
    s->resume_ns = cluster_of(s)->now_ns + ns;
}

static void end_walk(kvi_orphans *s)
{
    if (!s->left) {
        s->given = s->epoch;
        s->retry_ns = 0;
        rest(s, kvi_max_u64(KVI_ORPHANS_PERIOD_NS, KVI_ORPHANS_PAUSE_FACTOR * s->spent_ns));
    } else if (is_leaving(cluster_of(s))) { /* the ring waits for this node */
        rest(s, KVI_ORPHANS_RETRY_NS);
    } else { /* most obstacles are brief, such as a write to the partition */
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
    s->bits = kvi_ring_bits(cluster_of(s)->ring);
    s->spent_ns = 0;
    s->space_at = s->partition = s->count = 0;
    s->asked = 0;
    s->left = false;
}

/* Returns the partition of a token in the ring that the scan is for. */
static uint32_t partition_of(const kvi_orphans *s, uint64_t token)
{
    return s->bits > 0 ? (uint32_t)(token >> (64 - s->bits)) : 0;
}

/* Returns true if the data in this partition belongs to other nodes. */
static bool is_foreign(const kvi_cluster *c, uint32_t partition, unsigned n)
{
    return is_leaving(c) || !kvi_ring_is_holder(c->ring, partition, n, c->self);
}

static void tokens_of(const kvi_orphans *s, uint32_t first, uint32_t last, uint64_t *from,
                      uint64_t *to)
{
    uint64_t unused;
    kvi_exchange_range range = {.level = (uint8_t)s->bits, .index = first};

    kvi_exchange_tokens(&range, from, &unused);
    range.index = last;
    kvi_exchange_tokens(&range, &unused, to);
}

/* Returns true if the summary of a keyspace shows that these partitions have no objects. */
static bool is_empty(const kvi_orphans *s, uint32_t space, uint32_t first, uint32_t last)
{
    uint64_t from, to;

    tokens_of(s, first, last, &from, &to);
    return kvi_trees_is_empty(s->sync->trees, space, from, to);
}

static bool may_have_orphans(const kvi_orphans *s, const kvi_ring_space *space, uint32_t partition)
{
    return !is_empty(s, space->id, partition, partition) &&
           is_foreign(cluster_of(s), partition, space->policy.n);
}

/* Finds the next adjacent partitions that may have orphaned data, from the position of the scan on.
 * Returns false if there are none left in this keyspace. */
static bool next_run(kvi_orphans *s, const kvi_ring_space *space, uint32_t *first, uint32_t *last)
{
    uint32_t partitions = UINT32_C(1) << s->bits, p = s->partition;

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
    if (err) {
        rest(s, KVI_ORPHANS_RETRY_NS);
        return;
    }
    if (!kvi_pager_found(&s->pager, &key))
        return;
    if (kvi_key_parse_data(key, &space, &token, &value)) {
        rest(s, KVI_ORPHANS_PERIOD_NS);
        return;
    }
    s->space = space;
    s->partition = partition_of(s, token);
    s->partitions[s->count++] = s->partition++;
}

/* Searches these partitions for their first object. The position of the scan is then after its
 * partition, or after all of them if there is no object. */
static void start_scan(kvi_orphans *s, uint32_t space, uint32_t first, uint32_t last)
{
    uint64_t from, to;

    tokens_of(s, first, last, &from, &to);
    if (kvi_key_range(&s->pager.from, &s->pager.to, space, from, kvi_slice_of(NULL, 0), to)) {
        rest(s, KVI_ORPHANS_RETRY_NS);
        return;
    }
    s->partition = last + 1;
    s->read_began_ns = cluster_of(s)->now_ns;
    s->busy = true;
    kvi_pager_find(&s->pager, s->replica->effects, scan_done);
}

static void give(kvi_orphans *s)
{
    s->state = KVI_ORPHANS_SENDING;
    s->changed = 0;
    s->owner = s->asked = 0;
}

static void run_scanning(kvi_orphans *s)
{
    uint32_t spaces, first = 0, last = 0;
    const kvi_ring_space *space = kvi_ring_spaces(cluster_of(s)->ring, &spaces);

    if (s->count == KVI_EXCHANGE_REQUEST_RANGES) {
        give(s);
        return;
    }
    while (s->count == 0 && s->space_at < spaces &&
           is_empty(s, space[s->space_at].id, 0, (UINT32_C(1) << s->bits) - 1)) {
        s->space_at++;
        s->partition = 0;
    }
    if (s->space_at < spaces && next_run(s, &space[s->space_at], &first, &last)) {
        start_scan(s, space[s->space_at].id, first, last);
        return;
    }
    if (s->space_at < spaces) {
        s->space_at++;
        s->partition = 0;
    }
    if (s->count > 0)
        give(s);
    else if (s->space_at == spaces)
        end_walk(s);
}

/* --- comparing -------------------------------------------------------------------------------- */

/* Returns true if every member is known to have adopted this ring, as required before any
 * comparison. A leaving node does not wait for that. */
static bool all_know(const kvi_orphans *s)
{
    return s->heard == s->epoch || is_leaving(cluster_of(s));
}

/* Returns true if a future owner fetches the partition itself, in pages, because it is new to it
 * and this node still owns it. */
static bool takes_over(const kvi_orphans *s, uint32_t partition, unsigned n, uint64_t owner)
{
    const kvi_ring *ring = cluster_of(s)->ring;

    return kvi_ring_is_primary(ring, partition, n, cluster_of(s)->self) &&
           !kvi_ring_is_primary(ring, partition, n, owner);
}

static uint32_t ranges_of(const kvi_orphans *s, uint64_t owner,
                          kvi_exchange_range out[KVI_EXCHANGE_REQUEST_RANGES])
{
    const kvi_ring *ring = cluster_of(s)->ring;
    const kvi_ring_space *space = kvi_ring_space_of(ring, s->space);
    uint32_t count = 0;

    if (s->epoch != kvi_ring_epoch(ring)) /* its partitions may have been split */
        return 0;
    for (uint32_t i = 0; i < s->count && all_know(s); i++) {
        uint32_t p = s->partitions[i];
        unsigned n = space->policy.n;
        const kvi_trees_slot *slot = kvi_trees_slot_of(s->sync->trees, s->space, p);
        bool known = slot && slot->known;

        if (kvi_ring_is_primary(final_ring(ring), p, n, owner) && !takes_over(s, p, n, owner))
            out[count++] = (kvi_exchange_range){.space = s->space,
                                                .level = (uint8_t)kvi_ring_bits(ring),
                                                .itself = known,
                                                .keys = !known,
                                                .index = p};
    }
    return count;
}

/* Returns true if a lost or missed member may be skipped. If it owns some of these partitions,
 * their data stays here until it has returned or another node has its place; only a leaving node
 * cannot wait for that. If it owns none, only its ring document matters: a missed member is heard
 * again only after it has adopted the newest one (decisions/missed.c). */
static bool is_passed_over(const kvi_ring *ring, uint64_t node, bool owns, bool leaving)
{
    return kvi_ring_is_lost_or_missed(ring, node) && (leaving || !owns);
}

/* Returns the lowest owner of these partitions above the last one; 0: none is left. */
static uint64_t next_owner(const kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);
    unsigned n = kvi_ring_space_of(c->ring, s->space)->policy.n;
    uint64_t lowest = 0;

    for (uint32_t i = 0; i < s->count; i++) {
        uint64_t nodes[KVI_RING_N_MAX];
        unsigned count = kvi_ring_walk(final_ring(c->ring), s->partitions[i], n, nodes, n);

        for (unsigned k = 0; k < count; k++)
            if (nodes[k] > s->owner && (lowest == 0 || nodes[k] < lowest) && nodes[k] != c->self &&
                !takes_over(s, s->partitions[i], n, nodes[k]) &&
                !is_passed_over(c->ring, nodes[k], true, is_leaving(c)))
                lowest = nodes[k];
    }
    return lowest;
}

/* Returns the lowest member above the last one that has to show its ring document; 0: none is
 * left. */
static uint64_t next_member(const kvi_orphans *s)
{
    const kvi_cluster *c = cluster_of(s);
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        uint64_t node = members[i].node_id;

        if (node > s->owner && node != c->self && !is_passed_over(c->ring, node, false, false))
            return node;
    }
    return 0;
}

/* Leaves these partitions for the next scan, and continues with others. */
static void pass_over(kvi_orphans *s)
{
    s->left = true;
    s->count = 0;
    s->state = KVI_ORPHANS_SCANNING;
}

/* --- deleting --------------------------------------------------------------------------------- */

static void mark_changed(kvi_orphans *s, uint32_t space, uint64_t token)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (s->space == space && s->partitions[i] == partition_of(s, token))
            s->changed |= UINT32_C(1) << i;
}

void kvi_orphans_updated(void *user, const kvi_update *u)
{
    for (uint32_t i = 0; i < u->count; i++)
        if (u->items[i].changed || u->items[i].drop)
            mark_changed(user, u->items[i].space, u->token);
}

/* Spares partitions with updates in progress. Those were decided on the basis of the stored
 * objects, and the deletion would include them. */
static void spare_updates(kvi_orphans *s)
{
    const kvi_map *holders = &s->replica->updates->holders;

    KVI_MAP_EACH(i, holders)
        mark_changed(s, s->space, kvi_map_at(holders, i)->key);
}

static void raise_floors(const kvi_orphans *s, uint64_t from, uint64_t to)
{
    kvi_cluster *c = s->replica->cluster;

    for (uint64_t *floor = kvi_cluster_birth_floor(c, from);
         floor <= kvi_cluster_birth_floor(c, to); floor++)
        *floor = c->next_birth + 1;
}

static void cleared(kvi_store_write *w)
{
    kvi_orphans *s = KVI_CONTAINER_OF(w, kvi_orphans, write);

    for (uint32_t i = 0; i < s->count; i++) {
        uint64_t first, last;

        tokens_of(s, s->partitions[i], s->partitions[i], &first, &last);
        kvi_trees_invalidate_between(s->sync->trees, s->space, first, last);
    }
    s->busy = false;
    s->count = 0;
    if (w->err == KV_ECANCELED)
        s->replica->closing = true;
    if (w->err) {
        s->left = true;
        end_walk(s);
        return;
    }
    s->replica->stats.orphans_deleted += w->count;
    s->state = KVI_ORPHANS_SCANNING;
}

/* Deletes the partitions, because every owner has their data. */
static void clear(kvi_orphans *s)
{
    kvi_replica *r = s->replica;
    uint32_t n = 0;

    spare_updates(s);
    for (uint32_t i = 0; i < s->count; i++) {
        kvi_buf *from = &s->bounds[(size_t)2 * n], *after = from + 1;
        uint64_t first, last;

        if (s->changed >> i & 1)
            continue;
        tokens_of(s, s->partitions[i], s->partitions[i], &first, &last);
        if (kvi_key_range(from, after, s->space, first, kvi_slice_of(NULL, 0), last))
            break;
        raise_floors(s, first, last);
        s->puts[n++] = (kvi_store_put){
            .key = kvi_buf_slice(from), .value = kvi_buf_slice(after), .remove = true};
    }
    if (n < s->count)
        s->left = true;
    if (n == 0) {
        pass_over(s);
        return;
    }
    s->state = KVI_ORPHANS_DELETING;
    s->busy = true;
    s->write = (kvi_store_write){.puts = s->puts, .count = n, .needed = true, .done = cleared};
    r->effects->ops->write(r->effects, &s->write);
}

/* --- exchanges -------------------------------------------------------------------------------- */

/* Waits for a member. The partitions that were found stay, so the wait costs no reads. */
static void await_member(kvi_orphans *s)
{
    s->resume_ns = cluster_of(s)->now_ns + KVI_ORPHANS_RETRY_NS;
}

static uint64_t next(void *user)
{
    kvi_orphans *s = user;
    const kvi_cluster *c = cluster_of(s);
    uint64_t node;

    if (s->state != KVI_ORPHANS_SENDING || !may_walk(s) || s->epoch != kvi_ring_epoch(c->ring) ||
        c->now_ns < s->resume_ns)
        return 0;
    if (!all_know(s) && kvi_ring_splits(c->ring) > 0 && c->adopted_by_all != s->epoch) {
        /* There may be too many members to ask each. */
        s->replica->cluster->asks_adopted_by_all = true;
        await_member(s);
        return 0;
    }
    node = all_know(s) ? next_owner(s) : c->adopted_by_all == s->epoch ? 0 : next_member(s);
    if (!node && !all_know(s)) {
        s->heard = s->epoch;
        give(s);
        node = next_owner(s);
    }
    if (node && c->reachable(c->user, node)) {
        s->asked = node;
        return node;
    }
    if (!all_know(s) || (node && is_leaving(c))) {
        await_member(s);
    } else if (node) {
        pass_over(s);
    } else if (is_leaving(c)) {
        s->count = 0;
        s->state = KVI_ORPHANS_SCANNING;
    } else {
        clear(s);
    }
    return 0;
}

static void ended(void *user, uint64_t owner, int err, const kvi_exchange_counts *counts)
{
    kvi_orphans *s = user;

    if (s->asked != owner) /* it belongs to an earlier scan */
        return;
    s->asked = 0;
    if (!err && counts->failed == 0)
        s->owner = owner;
    else if (all_know(s))
        pass_over(s);
    else
        await_member(s);
}

static uint32_t ranges(void *user, uint64_t owner,
                       kvi_exchange_range out[KVI_EXCHANGE_REQUEST_RANGES])
{
    return ranges_of(user, owner, out);
}

void kvi_orphans_init(kvi_orphans *s, kvi_replica *r, kvi_exchange *sync)
{
    memset(s, 0, sizeof *s);
    s->replica = r;
    s->sync = sync;
    sync->outgoing =
        (kvi_exchange_source){.user = s, .next = next, .ranges = ranges, .ended = ended};
    kvi_pager_init(&s->pager, r->mem);
    for (unsigned i = 0; i < 2 * KVI_EXCHANGE_REQUEST_RANGES; i++)
        kvi_buf_init(&s->bounds[i], r->mem);
}

/* --- time ------------------------------------------------------------------------------------- */

static uint64_t due_ns(const void *module)
{
    const kvi_orphans *s = module;

    if (s->busy || !may_walk(s))
        return UINT64_MAX;
    if (s->epoch != kvi_ring_epoch(cluster_of(s)->ring))
        return 0;
    if (s->state == KVI_ORPHANS_PAUSED || s->state == KVI_ORPHANS_SCANNING)
        return s->resume_ns;
    return s->sync->peer ? UINT64_MAX : s->resume_ns;
}

static void tick(void *module)
{
    kvi_orphans *s = module;
    const kvi_cluster *c = cluster_of(s);

    if (s->epoch != kvi_ring_epoch(c->ring)) { /* the partitions were found for another ring */
        begin_walk(s);
    } else if (s->state == KVI_ORPHANS_PAUSED && c->now_ns >= s->resume_ns) {
        if (!is_leaving(c) && hints_are_deliverable(s))
            rest(s, KVI_ORPHANS_RETRY_NS);
        else
            begin_walk(s);
    }
    if (s->state == KVI_ORPHANS_SCANNING && c->now_ns >= s->resume_ns)
        run_scanning(s);
}

const kvi_timer kvi_orphans_timer = {.due_ns = due_ns, .run = tick};
