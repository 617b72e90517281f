/*
 * Leads a collection: finds a batch of garbage, asks its holders about it, and has them remove it.
 * See the header for the contract.
 *
 * The leader is a member, too. Its question to itself and the answer are calls instead of messages,
 * so this file and gc_member.c call each other.
 */
#include "cluster/tombstones/gc.h"

#include "cluster/port/resend.h"
#include "cluster/replica/stored/register.h"
#include "cluster/ring/preference.h"
#include "system/base/check.h"
#include "system/base/error.h"

static const kvi_backoff RESEND = {.first_ns = KVI_GC_RESEND_NS,
                                   .max_ns = KVI_BACKOFF_UNLIMITED_NS};

static void gathered(kvi_gc_scan *g);

static void found_siblings(kvi_gc_scan *g, const kvi_object *o)
{
    kvi_sweep_note(&KVI_CONTAINER_OF(g, kvi_gc, garbage)->sweep, g->scanner.space,
                   g->scanner.partition, o);
}

void kvi_gc_init(kvi_gc *c, kvi_replica *r, bool off)
{
    c->replica = r;
    c->off = off;
    kvi_gc_scan_init(&c->garbage, r);
    c->resume_ns = r->cluster->now_ns + KVI_GC_SCAN_FIRST_NS;
    kvi_buf_init(&c->items, r->mem);
    kvi_list_init(&c->checks);
    kvi_map_init(&c->answers, r->mem);
    kvi_reports_init(&c->reports, r);
    kvi_handover_init(&c->handover, r);
    kvi_sweep_init(&c->sweep, r, &c->garbage, &c->blocked_by);
    c->garbage.gathered = gathered;
    c->garbage.found_siblings = found_siblings;
}

void kvi_gc_deinit(kvi_gc *c)
{
    kvi_gc_forget_answers(c);
    kvi_handover_deinit(&c->handover);
    kvi_reports_deinit(&c->reports);
    kvi_sweep_deinit(&c->sweep);
    kvi_gc_scan_deinit(&c->garbage);
    kvi_mem_free(c->replica->mem, c->members);
    kvi_buf_deinit(&c->items);
}

static void rest(kvi_gc *c, uint64_t ns)
{
    kvi_mem_free(c->replica->mem, c->members);
    c->members = NULL;
    c->member_count = c->waiting = 0;
    c->id = 0;
    c->state = KVI_GC_PAUSED;
    c->resume_ns = c->replica->cluster->now_ns + ns;
}

/* Records the member that blocks collection; 0: none. Logs the member when it changes, and again
 * every KVI_GC_LOG_BLOCKED_NS. */
static void hold_up(kvi_gc *c, uint64_t node)
{
    uint64_t now_ns = c->replica->cluster->now_ns;

    if (node != 0 && (c->blocked_by != node || now_ns >= c->complain_ns)) {
        kvi_effects_log(c->replica->effects, KV_LOG_INFO, "collection-held-up",
                        kvi_log_id("node", node));
        c->complain_ns = now_ns + KVI_GC_LOG_BLOCKED_NS;
    }
    c->blocked_by = node;
}

/* Returns true if a collection needs this member's answer. A member that was replaced while
 * offline is needed, too: its disk may have a value that was deleted since, or the only copy of a
 * write. */
static bool is_asked(const kvi_ring_member *member)
{
    return !member->lost; /* a lost member is ignored, so it cannot revive a deleted key */
}

/* Returns true if a member can take part in a collection. One that was replaced while away
 * (`missed`) cannot, even if it is reachable, because it may still have an older ring document. */
static bool is_here(const kvi_cluster *cluster, const kvi_ring_member *member)
{
    return !member->missed && cluster->reachable(cluster->user, member->node_id);
}

/* Returns true if collections need the answer of this node, but it cannot take part. */
static bool is_away(const kvi_cluster *cluster, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(cluster->ring, node);

    return member && is_asked(member) && !is_here(cluster, member);
}

/* Records `node` as the member that blocks collection, unless the recorded member is still away.
 * Otherwise batches of different partitions would keep changing the record, and flood the log. */
static void hold_up_next(kvi_gc *c, uint64_t node)
{
    hold_up(c, is_away(c->replica->cluster, c->blocked_by) ? c->blocked_by : node);
}

static void give_up(kvi_gc *c, uint64_t node)
{
    hold_up(c, node);
    kvi_gc_scan_postpone(&c->garbage);
    rest(c, KVI_GC_RETRY_NS);
}

static uint64_t missing(const kvi_gc *c)
{
    for (uint32_t i = 0; i < c->member_count; i++)
        if (!c->members[i].answered)
            return c->members[i].node;
    return 0;
}

/* Sends the request to each member that has not answered. The caller must not use the batch
 * afterwards: this node answers itself by a direct call, which may end the batch. */
static void send_question(kvi_gc *c)
{
    kvi_replica *r = c->replica;
    const kvi_gc_scan *g = &c->garbage;
    bool remove = c->state == KVI_GC_REMOVING, own = false;
    kvi_wire_message m = {.kind = KVI_WIRE_COLLECT,
                          .u.collect = {.id = c->id,
                                        .epoch = c->epoch,
                                        .generation = c->generation,
                                        .space = g->item_space,
                                        .remove = remove}};

    m.u.collect.items.count = remove ? c->item_count : g->item_count;
    m.u.collect.items.bytes = kvi_buf_slice(remove ? &c->items : &g->items);
    kvi_retry_tried(&c->resend, RESEND, r->cluster->now_ns);
    for (uint32_t i = 0; i < c->member_count; i++) {
        if (c->members[i].answered)
            continue;
        if (c->members[i].node == r->cluster->self)
            own = true;
        else
            r->effects->ops->send(r->effects, c->members[i].node, &m);
    }
    if (own)
        kvi_gc_asked(c, r->cluster->self, &m.u.collect);
}

static void ask(kvi_gc *c, enum kvi_gc_state state)
{
    c->state = state;
    c->id = kvi_replica_new_id(c->replica);
    kvi_retry_forgive(&c->resend);
    send_question(c);
}

/* Returns a generation above those of all partitions in the batch, and above all that members have
 * reported: a member that is not asked about the batch may have begun a higher one (holders.h). */
static uint64_t next_generation(const kvi_gc *c)
{
    const kvi_replica *r = c->replica;
    uint64_t last = kvi_max_u64(c->least, c->reports.holders.generation);
    kvi_wire_items_iter it;
    kvi_wire_digest item;

    kvi_wire_items_begin(&it,
                         (kvi_wire_items){c->garbage.item_count, kvi_buf_slice(&c->garbage.items)});
    while (kvi_wire_digests_next(&it, &item))
        last = kvi_max_u64(last, kvi_generations_floor(&r->generations,
                                                       kvi_ring_token(r->cluster->ring, item.key)));
    return last + 1;
}

/* Enters each possible holder of a partition into c->members, at its index in the ring. */
static void mark_holders(kvi_gc *c, uint32_t partition)
{
    const kvi_ring *ring = c->replica->cluster->ring;
    kvi_preference list = kvi_preference_of(ring, partition);
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (kvi_preference_has(&list, members[i].node_id) ||
            kvi_holders_may_hold(&c->reports.holders, i, partition))
            c->members[i].node = members[i].node_id;
}

/* Calls mark_holders() for each partition of the batch. A batch has several partitions if the
 * ring was split while the batch was gathered. */
static void mark_holders_of_batch(kvi_gc *c)
{
    const kvi_ring *ring = c->replica->cluster->ring;
    uint32_t last = UINT32_MAX;
    kvi_wire_items_iter it;
    kvi_wire_digest item;

    kvi_wire_items_begin(&it,
                         (kvi_wire_items){c->garbage.item_count, kvi_buf_slice(&c->garbage.items)});
    while (kvi_wire_digests_next(&it, &item)) {
        uint32_t partition = kvi_ring_partition(ring, kvi_ring_token(ring, item.key));

        if (partition != last)
            mark_holders(c, partition);
        last = partition;
    }
}

static int list_members(kvi_gc *c)
{
    const kvi_ring *ring = c->replica->cluster->ring;
    bool all = !kvi_holders_follow(&c->reports.holders);
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    kvi_mem_free(c->replica->mem, c->members);
    c->member_count = 0;
    c->members = kvi_mem_zalloc(c->replica->mem, count, sizeof *c->members);
    if (!c->members)
        return kvi_error_set(KV_ENOMEM,
                             "cannot allocate memory for the members of a tombstone collection");
    if (!all)
        mark_holders_of_batch(c);
    for (uint32_t i = 0; i < count; i++)
        if (is_asked(&members[i]) && (all || c->members[i].node != 0))
            c->members[c->member_count++].node = members[i].node_id;
    c->waiting = c->member_count;
    c->epoch = kvi_ring_epoch(ring);
    return KV_OK;
}

/* Returns true if a member that may hold the batch's keys is away, or there are too many to ask. */
static bool is_blocked(kvi_gc *c)
{
    for (uint32_t i = 0; i < c->member_count; i++)
        if (is_away(c->replica->cluster, c->members[i].node)) {
            hold_up_next(c, c->members[i].node);
            return true;
        }
    return c->member_count > KVI_GC_ASKED_MAX;
}

static void begin_batch(kvi_gc *c)
{
    c->generation = next_generation(c);
    if (c->generation > KVI_REGISTER_GENERATION_MAX || list_members(c)) {
        give_up(c, 0);
        return;
    }
    if (kvi_preference_is_bounded(c->replica->cluster->ring) && is_blocked(c)) {
        kvi_gc_scan_postpone(&c->garbage);
        rest(c, 0); /* go on at once: other partitions may not need the blocking member */
        return;
    }
    for (uint32_t i = 0; i < KVI_GC_BATCH_KEYS; i++)
        c->agreed[i] = true;
    ask(c, KVI_GC_ASKING);
}

static void gathered(kvi_gc_scan *g)
{
    kvi_gc *c = KVI_CONTAINER_OF(g, kvi_gc, garbage);
    const kvi_replica *r = c->replica;

    KVI_ASSERT(c->state == KVI_GC_GATHERING);
    if (r->closing || g->item_count == 0) {
        kvi_buf_deinit(&c->items); /* the lists of keys are large if the keys are long */
        kvi_buf_deinit(&g->items);
        g->item_count = 0;
        rest(c, KVI_GC_PAUSE_NS);
        return;
    }
    c->tries = 0;
    c->asked_ns = r->cluster->now_ns;
    begin_batch(c);
}

static int list_agreed(kvi_gc *c)
{
    const kvi_gc_scan *g = &c->garbage;
    kvi_wire_items_iter it;
    kvi_wire_digest item;
    int err = KV_OK;

    kvi_buf_clear(&c->items);
    c->item_count = c->prune_count = 0;
    kvi_wire_items_begin(&it, (kvi_wire_items){g->item_count, kvi_buf_slice(&g->items)});
    for (uint32_t i = 0; !err && kvi_wire_digests_next(&it, &item); i++) {
        if (!c->agreed[i])
            continue;
        err = kvi_wire_digests_put(&c->items, &item);
        c->item_count += !err;
        c->prune_count += !err && item.bytes == 0;
    }
    return err;
}

/* Returns the pause after a batch: 0, unless the batch has interrupted a strong write. Such a write
 * gets time to end, because the next batch could interrupt it again. */
static uint64_t yield_ns(const kvi_gc *c)
{
    const kvi_cluster *cluster = c->replica->cluster;
    uint64_t longest = 0;

    if (c->replica->interrupted_ns <= c->asked_ns)
        return 0;
    for (uint32_t i = 0; i < c->member_count; i++)
        if (c->members[i].node != cluster->self)
            longest =
                kvi_max_u64(longest, cluster->round_trip_ns(cluster->user, c->members[i].node));
    return kvi_min_u64(KVI_GC_YIELD_TRIPS * longest, KVI_GC_RETRY_NS);
}

/* Pauses after a batch of which nothing may be removed. A member may be catching up on many keys,
 * and further COLLECT requests would slow it down. */
static void pass_over(kvi_gc *c)
{
    uint64_t took_ns = c->replica->cluster->now_ns - c->asked_ns;

    rest(c, kvi_min_u64(KVI_GC_FUTILE_PAUSE_FACTOR * took_ns, KVI_GC_RETRY_NS));
}

static void all_answered(kvi_gc *c)
{
    const kvi_gc_scan *g = &c->garbage;

    if (c->state == KVI_GC_REMOVING) {
        c->removed += c->item_count - c->prune_count;
        c->pruned += c->prune_count;
        if (c->item_count == g->item_count)
            hold_up_next(c, 0);
        rest(c, yield_ns(c));
        return;
    }
    if (list_agreed(c) || c->item_count == 0) {
        pass_over(c);
        return;
    }
    for (uint32_t i = 0; i < c->member_count; i++) {
        c->members[i].answered = !c->members[i].has_some;
        c->waiting += c->members[i].has_some;
    }
    /* Before any key is removed, save each member's watermark, which is its last synced write. It
     * exposes a member whose directory is later replaced by an older copy (gc.h, 9). */
    if (c->replica->cluster->save_watermarks)
        c->replica->cluster->save_watermarks(c->replica->cluster->user);
    ask(c, KVI_GC_REMOVING);
}

static void take(kvi_gc *c, kvi_gc_member *member, kvi_slice has)
{
    const uint8_t *of = has.data;

    for (uint32_t i = 0; i < has.len; i++) {
        member->has_some = member->has_some || of[i] == KVI_WIRE_HAS_IT;
        if (of[i] != KVI_WIRE_HAS_OTHER)
            continue;
        c->agreed[i] = false;
        hold_up(c, member->node);
    }
}

/* Tries the batch again with a higher generation. A member had reached the batch's generation
 * before it checked the keys, so its check would prove nothing. */
static void try_again(kvi_gc *c, uint64_t generation)
{
    c->least = kvi_max_u64(c->least, generation);
    if (++c->tries < KVI_GC_TRIES)
        begin_batch(c);
    else
        give_up(c, 0);
}

void kvi_gc_answered(kvi_gc *c, uint64_t from, const kvi_wire_collect_answer *m)
{
    bool removing = c->state == KVI_GC_REMOVING;
    uint32_t count = removing ? c->item_count : c->garbage.item_count;
    kvi_gc_member *member = c->members;

    if (c->id == 0 || m->id != c->id)
        return;
    while (member < c->members + c->member_count && member->node != from)
        member++;
    if (member == c->members + c->member_count || member->answered)
        return;
    if (m->err == KV_ECONFLICT && !removing) {
        try_again(c, m->generation);
        return;
    }
    if (m->err || m->has.len != count) /* ignore the answer: the request will be sent again */
        return;
    member->answered = true;
    if (!removing)
        take(c, member, m->has);
    if (--c->waiting == 0)
        all_answered(c);
}

/* Returns true if a collection can begin: the cluster has formed, no plan is in progress, and each
 * member that is not known to hold only certain partitions is reachable. */
static bool is_ready(kvi_gc *c)
{
    const kvi_cluster *cluster = c->replica->cluster;
    const kvi_ring *ring = cluster->ring;
    const kvi_ring_member *members;
    uint32_t count;

    if (!ring || kvi_ring_stage(ring) != KVI_RING_SERVING || kvi_ring_target(ring))
        return false;
    members = kvi_ring_members(ring, &count);
    /* If this fails, every member is assumed to hold any key, which is safe. */
    (void)kvi_holders_follow(&c->reports.holders);
    for (uint32_t i = 0; i < count; i++)
        if (is_asked(&members[i]) && kvi_holders_is_unknown(&c->reports.holders, i) &&
            !is_here(cluster, &members[i])) {
            hold_up(c, members[i].node_id);
            return false;
        }
    return true;
}

static void resume(kvi_gc *c)
{
    kvi_gc_scan_follow(&c->garbage);
    if (!kvi_gc_scan_may_find(&c->garbage))
        return;
    kvi_sweep_watch_disk(&c->sweep);
    if (!is_ready(c)) {
        rest(c, KVI_GC_RETRY_NS);
        return;
    }
    c->state = KVI_GC_GATHERING;
    if (!kvi_gc_scan_gather(&c->garbage))
        rest(c, KVI_GC_PAUSE_NS);
}

/* Returns true if the ring has changed since the batch began. Members then refuse the batch. */
static bool is_outdated(const kvi_gc *c)
{
    const kvi_ring *ring = c->replica->cluster->ring;

    return !ring || kvi_ring_epoch(ring) != c->epoch;
}

static uint64_t due_ns(const void *module)
{
    const kvi_gc *c = module;
    const kvi_gc_scan *g = &c->garbage;

    if (c->off)
        return UINT64_MAX;
    if (c->state == KVI_GC_PAUSED)
        return kvi_gc_scan_may_find(g) ? c->resume_ns : UINT64_MAX;
    return c->state == KVI_GC_GATHERING ? kvi_gc_scan_deadline(g) : c->resend.due_ns;
}

/* Returns true if the answer of a member is missing, but not overdue yet. */
static bool awaits_answer(kvi_gc *c)
{
    for (uint32_t i = 0; i < c->member_count; i++)
        if (!c->members[i].answered &&
            kvi_retry_awaits_answer(&c->resend, c->replica->cluster, c->members[i].node, c->id))
            return true;
    return false;
}

static void tick(void *module)
{
    kvi_gc *c = module;

    if (c->state == KVI_GC_PAUSED)
        resume(c);
    else if (c->state == KVI_GC_GATHERING)
        kvi_gc_scan_tick(&c->garbage);
    else if (is_outdated(c))
        give_up(c, 0);
    else if (awaits_answer(c))
        return;
    else if (c->resend.tries < KVI_GC_SENDS)
        send_question(c);
    else
        give_up(c, missing(c));
}

const kvi_timer kvi_gc_timer = {.due_ns = due_ns, .run = tick};
