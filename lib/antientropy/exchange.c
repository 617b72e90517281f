/*
 * The exchange with a peer, from the sum of everything down to the ranges that differ; see the
 * header for the contract.
 *
 * The pending ranges are a stack. Ranges found last are compared first, so that few are pending,
 * however much differs.
 */
#include "antientropy/exchange.h"

#include "antientropy/partners.h"
#include "base/check.h"
#include "base/error.h"

static void advance(kvi_exchange *s, int err);

static const kvi_cluster *cluster_of(const kvi_exchange *s)
{
    return s->replica->cluster;
}

/* Returns the time `ns` from now, or never if there are no regular exchanges. */
static uint64_t later(const kvi_exchange *s, uint64_t ns)
{
    uint64_t now = cluster_of(s)->now_ns;

    return s->period_ns == UINT64_MAX ? UINT64_MAX : now + ns;
}

void kvi_exchange_init(kvi_exchange *s, kvi_replica *r, kvi_trees *trees, uint64_t period_ns)
{
    memset(s, 0, sizeof *s);
    s->replica = r;
    s->trees = trees;
    s->step_done = advance;
    s->period_ns = period_ns ? period_ns : KVI_EXCHANGE_PERIOD_NS;
    kvi_list_init(&s->repairs);
    kvi_list_init(&s->key_repairs);
    kvi_buf_init(&s->keys.after, r->mem);
    kvi_buf_init(&s->keys.theirs, r->mem);
    kvi_digests_init(&s->keys.own, r->mem);
    kvi_buf_init(&s->fetch.after, r->mem);
    kvi_buf_init(&s->fetch.page, r->mem);
    s->fetch.resume_ns = UINT64_MAX;
    /* Spreads the first rounds of a cluster's nodes over time, and leaves the cluster time to
     * settle. */
    s->round_ns = later(s, s->period_ns / 2 + kvi_mix64(r->cluster->session_id) % s->period_ns / 2);
}

void kvi_exchange_deinit(kvi_exchange *s)
{
    KVI_ASSERT(kvi_list_empty(&s->repairs));
    KVI_ASSERT(s->fetch.in_flight == 0 && !s->fetch.syncing);
    kvi_key_repair_drop_waiting(s);
    kvi_buf_deinit(&s->fetch.after);
    kvi_buf_deinit(&s->fetch.page);
    kvi_buf_deinit(&s->keys.after);
    kvi_buf_deinit(&s->keys.theirs);
    kvi_digests_deinit(&s->keys.own);
    kvi_mem_free(s->replica->mem, s->ranges);
}

/* --- the end of an exchange ------------------------------------------------------------------ */

static void log_result(const kvi_exchange *s)
{
    const kvi_exchange_counts *c = &s->counts;

    if (c->received + c->sent + c->failed > 0)
        kvi_effects_log(s->replica->effects, KV_LOG_INFO, "replicas-mended",
                        kvi_log_id("node", s->peer), kvi_log_number("received", c->received),
                        kvi_log_number("sent", c->sent), kvi_log_number("failed", c->failed));
}

static void end_session(kvi_exchange *s)
{
    kvi_replication_stats *stats = &s->replica->stats;
    kvi_exchange_counts counts = s->counts;
    uint64_t peer = s->peer;
    int err = s->err;

    stats->syncs += err == KV_OK;
    stats->syncs_failed += err != KV_OK;
    stats->sync_received += s->counts.received;
    stats->sync_sent += s->counts.sent;
    log_result(s);
    s->peer = 0;
    s->err = KV_OK;
    s->range_count = 0;
    s->keys.active = s->keys.ready = s->fetch.active = false;
    s->fetch.resume_ns = UINT64_MAX;
    if (s->purpose == KVI_EXCHANGE_REPAIR)
        kvi_repair_exchange_ended(s, peer, err);
    else if (s->purpose == KVI_EXCHANGE_INCOMING)
        s->incoming.ended(s->incoming.user, peer, err, &counts);
    else if (s->purpose == KVI_EXCHANGE_ORPHANS)
        s->outgoing.ended(s->outgoing.user, peer, err, &counts);
}

/* --- ranges ---------------------------------------------------------------------------------- */

static int push(kvi_exchange *s, const kvi_exchange_range *range)
{
    if (s->range_count == s->range_cap) {
        uint32_t cap = s->range_cap ? 2 * s->range_cap : 64;
        kvi_exchange_range *grown;

        if (cap > KVI_EXCHANGE_RANGES_MAX)
            return kvi_error_set(KV_EBUSY,
                                 "two replicas differ in too many ranges at the same time");
        grown = kvi_mem_resize(s->replica->mem, s->ranges, cap * sizeof *grown);
        if (!grown)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %u ranges", (unsigned)cap);
        s->ranges = grown;
        s->range_cap = cap;
    }
    s->ranges[s->range_count++] = *range;
    return KV_OK;
}

/* Returns the level of the parts whose sums are requested for a range. If it is the level of the
 * range itself, there are no parts, only keys. */
static unsigned level_below(const kvi_exchange *s, const kvi_exchange_range *range)
{
    unsigned bits = kvi_ring_bits(cluster_of(s)->ring), end = bits;

    if (range->level >= bits)
        end = kvi_trees_leaf_level(s->trees, range->space, range->level, range->index);
    return (unsigned)kvi_min_size(range->level + KVI_EXCHANGE_SPLIT_BITS, end);
}

/* Compares the two sums of a range, and pushes the range if more has to be compared. */
static int judge(kvi_exchange *s, kvi_exchange_range range, const kvi_wire_sum *theirs)
{
    kvi_trees *trees = s->trees;
    bool strong = kvi_cluster_is_strong(cluster_of(s), range.space); /* has no pages to merge */
    unsigned bits = kvi_ring_bits(cluster_of(s)->ring);
    bool split = range.level < bits; /* it has several partitions */
    kvi_sum own, other = {theirs->low, theirs->high};
    enum kvi_trees_say say =
        kvi_trees_sum(trees, s->peer, range.space, range.level, range.index, &own);

    if (range.level == bits && s->purpose <= KVI_EXCHANGE_REPAIR &&
        !kvi_trees_compares(trees, s->peer, range.space, (uint32_t)range.index))
        return KV_OK;
    if (split && say != KVI_TREES_UNKNOWN && kvi_trees_is_summarized(trees, range.space)) {
        /* A summary has no sums of parts, unless they are empty. */
        bool known = say == KVI_TREES_KNOWN && theirs->say == KVI_WIRE_SUM_KNOWN;

        range.keys = !known || !kvi_sum_none(own);
        return known && kvi_sum_eq(own, other) ? KV_OK : push(s, &range);
    }
    if (say == KVI_TREES_UNKNOWN || theirs->say == KVI_WIRE_SUM_UNKNOWN) {
        range.keys = s->purpose == KVI_EXCHANGE_ORPHANS ||
                     (s->purpose == KVI_EXCHANGE_INCOMING && s->incoming.by_keys(s->incoming.user));
        range.fetch = range.keys && s->purpose == KVI_EXCHANGE_INCOMING && say == KVI_TREES_KNOWN &&
                      kvi_sum_none(own) && !strong;
        s->counts.unknown += !split && !range.keys;
        return split || range.keys ? push(s, &range) : KV_OK;
    }
    if (say == KVI_TREES_KNOWN && theirs->say == KVI_WIRE_SUM_KNOWN) {
        if (kvi_sum_eq(own, other) || (s->purpose == KVI_EXCHANGE_ORPHANS && kvi_sum_none(own)))
            return KV_OK;
        /* One node has nothing, so there is no need to compare parts. */
        range.keys = !split && (kvi_sum_none(own) || kvi_sum_none(other));
        range.fetch = range.keys && kvi_sum_none(own) && !strong;
    } else {
        range.keys = true;
        range.fetch = range.level == bits && say == KVI_TREES_KNOWN && kvi_sum_none(own) &&
                      s->purpose != KVI_EXCHANGE_ORPHANS && !strong;
    }
    return push(s, &range);
}

/* The peer knows this ring, since it has answered. Pushes the ranges of orphaned data that it may
 * lack. */
static int push_given(kvi_exchange *s)
{
    kvi_exchange_range ranges[KVI_EXCHANGE_REQUEST_RANGES];
    uint32_t count = s->outgoing.ranges(s->outgoing.user, s->peer, ranges);
    int err = KV_OK;

    for (uint32_t i = 0; i < count && !err; i++)
        err = push(s, &ranges[i]);
    return err;
}

/* Compares the sums of everything that is shared. */
static int judge_all(kvi_exchange *s, const kvi_wire_sum *theirs)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(cluster_of(s)->ring, &count);
    kvi_sum own;
    int err = KV_OK;

    if (s->purpose == KVI_EXCHANGE_ORPHANS)
        return push_given(s);
    if (kvi_trees_sum(s->trees, s->peer, 0, 0, 0, &own) == KVI_TREES_KNOWN &&
        theirs->say == KVI_WIRE_SUM_KNOWN &&
        kvi_sum_eq(own, (kvi_sum){theirs->low, theirs->high})) {
        s->replica->stats.exchanges_equal++;
        return KV_OK;
    }
    /* Each round begins with another keyspace, so that exchanges that are often aborted reach
     * all. */
    for (uint32_t i = count; i-- > 0 && !err;) {
        uint64_t at = (i + kvi_mix64(s->rounds) % count) % count;
        kvi_exchange_range range = {.space = spaces[at].id, .itself = count > 1};

        err = push(s, &range);
    }
    return err;
}

static int judge_answer(kvi_exchange *s, const kvi_wire_tree_answer *m)
{
    kvi_wire_items_iter it;
    kvi_wire_sum sum;
    int err = KV_OK;

    kvi_wire_items_begin(&it, m->sums);
    for (uint32_t i = 0; i < s->asked_count && !err; i++) {
        const kvi_exchange_range *range = &s->asked[i];
        unsigned bits = s->asked_levels[i] - range->level;

        for (uint64_t part = 0; part < UINT64_C(1) << bits && !err; part++) {
            kvi_exchange_range of = {.space = range->space,
                                     .level = s->asked_levels[i],
                                     .index = (range->index << bits) + part};

            if (!kvi_wire_sums_next(&it, &sum))
                return kvi_error_set(
                    KV_ECORRUPT,
                    "a node has sent fewer hashes of its Merkle tree than were requested");
            err = range->space == 0 ? judge_all(s, &sum) : judge(s, of, &sum);
        }
    }
    return err;
}

/* Takes ranges off the stack for one request. A range of which only keys are left ends the request,
 * and stays on top of the stack. */
static void take_ranges(kvi_exchange *s)
{
    s->asked_count = 0;
    while (s->range_count > 0 && s->asked_count < KVI_EXCHANGE_REQUEST_RANGES) {
        kvi_exchange_range *range = &s->ranges[s->range_count - 1];
        unsigned below = range->itself ? range->level : level_below(s, range);

        range->keys = range->keys || (!range->itself && below == range->level);
        if (range->keys)
            break;
        s->asked[s->asked_count] = *range;
        s->asked_levels[s->asked_count++] = (uint8_t)below;
        s->range_count--;
    }
}

/* Continues with the next ranges, while keys are still being repaired. If nothing is left, ends the
 * exchange. */
static int next_ranges(kvi_exchange *s)
{
    take_ranges(s);
    if (s->asked_count > 0) {
        kvi_exchange_send_request(s);
    } else if (s->range_count > 0) {
        kvi_exchange_range range = s->ranges[--s->range_count];

        if (!range.fetch)
            return kvi_exchange_keys_begin(s, &range);
        kvi_exchange_fetch_begin(s, &range);
    } else if (s->repair_count == 0) {
        end_session(s);
    }
    return KV_OK;
}

/* Does whatever can be done after a step has ended with err. An error aborts the exchange, which
 * ends as soon as nothing is in progress. */
static void advance(kvi_exchange *s, int err)
{
    KVI_ASSERT(s->peer);
    if (!s->err) {
        if (!err && s->keys.ready)
            err = kvi_exchange_keys_pump(s);
        if (!err && !s->id && !s->keys.active && !s->fetch.active)
            err = next_ranges(s);
        if (!err)
            return;
        s->err = err;
    }
    if (err) {
        s->id = 0;
        kvi_key_repair_drop_waiting(s);
    }
    if (!s->keys.reading && s->repair_count == 0 && s->fetch.in_flight == 0 && !s->fetch.syncing)
        end_session(s);
}

/* --- rounds ---------------------------------------------------------------------------------- */

static void begin_session(kvi_exchange *s, uint64_t peer, enum kvi_exchange_purpose purpose)
{
    s->peer = peer;
    s->purpose = purpose;
    s->counts = (kvi_exchange_counts){0};
    s->asked[0] = (kvi_exchange_range){.itself = true};
    s->asked_count = 1;
    if (purpose == KVI_EXCHANGE_INCOMING)
        s->asked_count = s->incoming.ranges(s->incoming.user, peer, s->asked);
    for (uint32_t i = 0; i < s->asked_count; i++)
        s->asked_levels[i] = s->asked[i].level;
    kvi_exchange_send_request(s);
}

/* Returns the next node of this round with which this node starts an exchange; 0: the round is
 * over. */
static uint64_t next_of_round(kvi_exchange *s)
{
    uint64_t after = kvi_max_u64(cluster_of(s)->self, s->round_last_node);

    s->round_last_node = kvi_partners_next(s->trees, after, s->rounds);
    s->rounds += s->round_last_node == 0;
    return s->round_last_node;
}

static void begin_next(kvi_exchange *s)
{
    enum kvi_exchange_purpose purpose = KVI_EXCHANGE_REPAIR;
    uint64_t peer;

    kvi_trees_follow_ring(s->trees);
    peer = kvi_repair_next(s);
    if (!peer && cluster_of(s)->now_ns >= s->round_ns) {
        purpose = KVI_EXCHANGE_REGULAR;
        peer = next_of_round(s);
        if (!peer)
            s->round_ns = later(s, s->period_ns);
    }
    if (!peer && s->incoming.next) {
        purpose = KVI_EXCHANGE_INCOMING;
        peer = s->incoming.next(s->incoming.user);
    }
    if (!peer && s->outgoing.next) {
        purpose = KVI_EXCHANGE_ORPHANS;
        peer = s->outgoing.next(s->outgoing.user);
    }
    if (peer)
        begin_session(s, peer, purpose);
}

static bool is_ready(const kvi_exchange *s)
{
    const kvi_ring *ring = cluster_of(s)->ring;

    return ring && kvi_ring_stage(ring) == KVI_RING_SERVING;
}

static uint64_t due_ns(const void *module)
{
    const kvi_exchange *s = module;
    uint64_t due = kvi_repair_deadline(s);

    if (!is_ready(s))
        return due;
    if (!s->peer) {
        due = kvi_min_u64(due, s->round_ns);
        return s->incoming.next ? kvi_min_u64(due, s->incoming.deadline(s->incoming.user)) : due;
    }
    if (s->id)
        due = kvi_min_u64(due, s->resend.due_ns);
    due = kvi_min_u64(due, s->fetch.resume_ns);
    return kvi_min_u64(due, kvi_key_repair_deadline(s));
}

static void tick(void *module)
{
    kvi_exchange *s = module;
    const kvi_cluster *c = cluster_of(s);

    kvi_repair_tick(s);
    if (!is_ready(s))
        return;
    if (!s->peer) {
        begin_next(s);
        return;
    }
    if (!c->reachable(c->user, s->peer)) {
        advance(s, KV_EUNAVAILABLE);
        return;
    }
    kvi_key_repair_tick(s);
    kvi_exchange_fetch_tick(s);
    if (s->id && kvi_retry_is_overdue(&s->resend, c, s->peer, s->id)) {
        if (s->resend.tries >= KVI_EXCHANGE_SENDS)
            advance(s, KV_EUNAVAILABLE);
        else
            kvi_exchange_repeat_request(s);
    }
}

const kvi_timer kvi_exchange_timer = {.due_ns = due_ns, .run = tick, .follows = true};

void kvi_exchange_receive(kvi_exchange *s, uint64_t from, const kvi_wire_message *m)
{
    if (from != s->peer || s->err)
        return;
    switch ((int)m->kind) {
    case KVI_WIRE_TREE_ANSWER:
        if (m->u.tree_answer.id != s->id || s->keys.active || s->fetch.active)
            return;
        s->id = 0;
        advance(s, m->u.tree_answer.err ? KV_EUNAVAILABLE : judge_answer(s, &m->u.tree_answer));
        break;
    case KVI_WIRE_DIGESTS_ANSWER:
        if (m->u.digests_answer.id != s->id || !s->keys.active)
            return;
        s->id = 0;
        advance(s, kvi_exchange_keys_answered(s, &m->u.digests_answer));
        break;
    case KVI_WIRE_SCAN_ANSWER:
        if (m->u.scan_answer.id != s->id || !s->fetch.active)
            return;
        s->id = 0;
        advance(s, kvi_exchange_fetch_answered(s, &m->u.scan_answer));
        break;
    case KVI_WIRE_READ_ANSWER:
        kvi_key_repair_answered(s, &m->u.read_answer);
        break;
    case KVI_WIRE_APPLY_ACK:
        kvi_key_repair_acked(s, &m->u.apply_ack);
        break;
    default:
        KVI_ASSERT(false);
    }
}
