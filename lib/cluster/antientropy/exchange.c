/*
 * An anti-entropy exchange with a peer. It compares Merkle hashes, from the hash of all data down
 * to the ranges that differ; see the header for the contract.
 *
 * The pending ranges are a stack. Comparing depth-first keeps it small, however much differs.
 */
#include "cluster/antientropy/exchange.h"

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/sort.h"

/* At most SUM_REQUESTS requests for Merkle tree sums are in flight. More than one is sent only
 * while fewer than SUMS_AHEAD ranges are pending or requested. */
#define SUM_REQUESTS 16u
#define SUMS_AHEAD   (KVI_EXCHANGE_RANGES_MAX / 4)

typedef struct sum_request {
    kvi_exchange_request request;
    uint32_t count, sums;
    struct {
        kvi_exchange_range range;
        uint8_t level; /* the level of the parts into which the range is split */
    } asked[];
} sum_request;

static const kvi_cluster *cluster_of(const kvi_exchange *s)
{
    return s->replica->cluster;
}

/* --- comparing sums -------------------------------------------------------------------------- */

/* Returns the Merkle tree level of the subranges whose hashes are requested next for this range.
 * Returns the range's own level if the range cannot be divided further, and must be compared key by
 * key. */
static unsigned level_below(const kvi_exchange *s, const kvi_exchange_range *range)
{
    unsigned bits = kvi_ring_bits(cluster_of(s)->ring), end = bits;

    if (range->level >= bits)
        end = kvi_trees_leaf_level(s->trees, range->space, range->level, range->index);
    return (unsigned)kvi_min_size(range->level + KVI_EXCHANGE_SPLIT_BITS, end);
}

static int fetch(kvi_exchange *s, const kvi_exchange_range *range)
{
    uint64_t first, last;

    kvi_exchange_tokens(range, &first, &last);
    return kvi_exchange_fetch(s, range->space, first, last, range->density);
}

/* Returns true if this node has only a small fraction of the keys that the peer is expected to have
 * in an incoming partition. A new owner has only the keys written since the plan began. */
static bool has_few_keys(const kvi_exchange *s, const kvi_exchange_range *range)
{
    const kvi_trees_slot *slot;

    if (s->purpose != KVI_EXCHANGE_INCOMING || range->level != s->bits ||
        range->density.keys < KVI_EXCHANGE_BULK_KEYS)
        return false;
    slot = kvi_trees_slot_of(s->trees, range->space, (uint32_t)range->index);
    return slot && slot->known && slot->tree.keys <= range->density.keys / KVI_EXCHANGE_BULK_FACTOR;
}

/* Handles a range within one partition for which one of the two nodes has no tree. `by_peer` means
 * that the peer lacks the tree. `empty` means that this node has no object in the range. */
static int judge_unknown(kvi_exchange *s, kvi_exchange_range range, bool empty, bool by_peer)
{
    uint64_t first, last;

    range.keys = s->purpose == KVI_EXCHANGE_ORPHANS || s->without_trees;
    if (range.keys)
        return empty && kvi_exchange_may_fetch(s, range.space) ? fetch(s, &range)
                                                               : kvi_exchange_push(s, &range);
    s->counts.unknown++;
    kvi_exchange_tokens(&range, &first, &last);
    kvi_exchange_note_incomplete(s, range.space, first, last,
                                 (kvi_exchange_problem){KV_EBUSY, by_peer});
    return KV_OK;
}

/* Compares this node's hash sum of a range with the peer's. Unless they are known to be equal,
 * queues the range for a finer comparison or for a fetch. */
static int judge(kvi_exchange *s, kvi_exchange_range range, const kvi_wire_sum *theirs)
{
    kvi_trees *trees = s->trees;
    bool split = range.level < s->bits; /* the range spans several partitions */
    kvi_sum own, other = {theirs->low, theirs->high};
    enum kvi_trees_say say =
        kvi_trees_sum(trees, s->peer, range.space, range.level, range.index, &own);
    bool known = say == KVI_TREES_KNOWN && theirs->say == KVI_WIRE_SUM_KNOWN;
    bool empty = say == KVI_TREES_KNOWN && kvi_sum_none(own);
    bool empty_there = theirs->say == KVI_WIRE_SUM_KNOWN && kvi_sum_none(other);

    if (range.level == s->bits && !kvi_exchange_includes(s, range.space, (uint32_t)range.index))
        return KV_OK;
    if ((known && kvi_sum_eq(own, other)) || (s->purpose == KVI_EXCHANGE_ORPHANS && empty) ||
        (empty_there && kvi_exchange_only_takes(s, range.space)))
        return KV_OK;
    if (split && say != KVI_TREES_UNKNOWN && kvi_trees_is_summarized(trees, range.space)) {
        /* This keyspace has only one overall hash, and no hashes for subranges. So compare key by
         * key, unless this node's range is known to be empty. */
        range.keys = !known || !empty;
        return kvi_exchange_push(s, &range);
    }
    if (say == KVI_TREES_UNKNOWN || theirs->say == KVI_WIRE_SUM_UNKNOWN)
        return split ? kvi_exchange_push(s, &range)
                     : judge_unknown(s, range, empty, say != KVI_TREES_UNKNOWN);
    if (!split && (known || range.level == s->bits) && (empty || has_few_keys(s, &range)) &&
        kvi_exchange_may_fetch(s, range.space))
        return fetch(s, &range);
    /* Compare key by key if a sum is not available. Also do so if one node has nothing in the
     * range, because the sums of smaller ranges would then not help. */
    range.keys = !known || (!split && (empty || empty_there));
    return kvi_exchange_push(s, &range);
}

/* Compares the two nodes' hash sums of all data that they share, and queues the ranges to compare
 * next. */
static int judge_all(kvi_exchange *s, const kvi_wire_sum *theirs)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(cluster_of(s)->ring, &count);
    kvi_sum own;
    int err = KV_OK;

    if (s->source)
        return s->source->push(s);
    if (kvi_trees_sum(s->trees, s->peer, 0, 0, 0, &own) == KVI_TREES_KNOWN &&
        theirs->say == KVI_WIRE_SUM_KNOWN && kvi_sum_eq(own, (kvi_sum){theirs->low, theirs->high}))
        return KV_OK;
    /* Each round begins with a different keyspace, so that all keyspaces are compared even if
     * exchanges are often aborted. */
    for (uint32_t i = count; i-- > 0 && !err;) {
        uint64_t at = (i + kvi_mix64(s->all->rounds) % count) % count;
        kvi_exchange_range range = {.space = spaces[at].id, .itself = count > 1};

        err = kvi_exchange_push(s, &range);
    }
    return err;
}

static int judge_answer(kvi_exchange *s, const sum_request *q, const kvi_wire_tree_answer *m)
{
    kvi_wire_items_iter it;
    kvi_wire_sum sum;
    int err = KV_OK;

    kvi_wire_items_begin(&it, m->sums);
    for (uint32_t i = 0; i < q->count && !err; i++) {
        const kvi_exchange_range *range = &q->asked[i].range;
        unsigned bits = q->asked[i].level - range->level;

        for (uint64_t part = 0; part < UINT64_C(1) << bits && !err; part++) {
            kvi_exchange_range of = {.space = range->space,
                                     .level = q->asked[i].level,
                                     .index = (range->index << bits) + part,
                                     .density = range->density};

            if (!kvi_wire_sums_next(&it, &sum))
                return kvi_error_set(
                    KV_ECORRUPT,
                    "a node has sent fewer hashes of its Merkle tree than were requested");
            err = range->space == 0 ? judge_all(s, &sum) : judge(s, of, &sum);
        }
    }
    return err;
}

/* --- requests for sums ----------------------------------------------------------------------- */

static int send_sums(kvi_exchange_request *request)
{
    const sum_request *q = KVI_CONTAINER_OF(request, sum_request, request);
    kvi_exchange *s = request->exchange;
    kvi_effects *e = s->replica->effects;
    kvi_wire_message m = {.kind = KVI_WIRE_TREE};
    kvi_buf spans;
    int err = KV_OK;

    kvi_buf_init(&spans, s->replica->mem);
    for (uint32_t i = 0; i < q->count && !err; i++) {
        const kvi_exchange_range *range = &q->asked[i].range;
        unsigned bits = q->asked[i].level - range->level;
        kvi_wire_span span = {range->space, q->asked[i].level, range->index << bits, 1u << bits};

        err = kvi_wire_spans_put(&spans, &span);
    }
    m.u.tree.id = request->id;
    m.u.tree.epoch = kvi_ring_epoch(cluster_of(s)->ring);
    m.u.tree.spans = (kvi_wire_items){q->count, kvi_buf_slice(&spans)};
    if (!err) /* after an error, the resend timer tries again */
        e->ops->send(e, s->peer, &m);
    kvi_buf_deinit(&spans);
    return KV_OK;
}

static void end_sums(kvi_exchange_request *request, kvi_exchange_problem why)
{
    sum_request *q = KVI_CONTAINER_OF(request, sum_request, request);
    kvi_exchange *s = request->exchange;

    s->sum_requests--;
    s->sums_asked -= q->sums;
    kvi_mem_free(s->replica->mem, q);
    if (why.err)
        kvi_exchange_abort(s, why);
}

static void sums_answered(kvi_exchange_request *request, const kvi_wire_message *m)
{
    const sum_request *q = KVI_CONTAINER_OF(request, sum_request, request);
    const kvi_wire_tree_answer *answer = &m->u.tree_answer;
    int err = answer->err ? answer->err : judge_answer(request->exchange, q, answer);

    end_sums(request, (kvi_exchange_problem){err, answer->err || err == KV_ECORRUPT});
}

static const kvi_exchange_request_ops SUMS_OPS = {KVI_WIRE_TREE_ANSWER, send_sums, sums_answered,
                                                  end_sums};

/* Returns the first partition from p on that the exchange may include; UINT64_MAX: there is none.
 * An exchange includes only partitions that have a Merkle tree on this node, unless it sends
 * orphaned data. So a search in the list of trees skips most partitions of a large ring. */
static uint64_t next_candidate(const kvi_exchange *s, uint32_t space_id, uint64_t p)
{
    const kvi_trees_space *space = kvi_trees_find_space(s->trees, space_id);
    const kvi_trees_placement *held = space ? &s->trees->placements[space->placement] : NULL;
    size_t at;

    if (!held || s->purpose == KVI_EXCHANGE_ORPHANS || !kvi_trees_match_ring(s->trees))
        return p;
    at = KVI_LOWER_BOUND_OF(held->partitions, held->count, p);
    return at < held->count ? held->partitions[at] : UINT64_MAX;
}

/* `list` is a range of partitions. Takes from it the next partition that belongs to the exchange.
 * Returns false if there is none. */
static bool take_listed(const kvi_exchange *s, kvi_exchange_range *list, kvi_exchange_range *out)
{
    uint64_t p = next_candidate(s, list->space, list->index);

    while (p <= list->last && !kvi_exchange_includes(s, list->space, (uint32_t)p))
        p = next_candidate(s, list->space, p + 1);
    if (p > list->last)
        return false;
    *out = (kvi_exchange_range){.space = list->space,
                                .level = list->level,
                                .itself = true,
                                .index = p,
                                .density = list->density};
    list->index = p + 1;
    return true;
}

/* Moves ranges from the stack into one request for their hash sums. Stops at a range that must be
 * compared key by key, which stays on top of the stack. */
static void take_ranges(kvi_exchange *s, sum_request *q, uint32_t most)
{
    while (s->range_count > 0 && q->count < most) {
        kvi_exchange_range *top = &s->ranges[s->range_count - 1], range = *top;
        unsigned below = top->itself || top->listed ? top->level : level_below(s, top);

        top->keys = top->keys || (!top->itself && !top->listed && below == top->level);
        if (top->keys)
            break;
        if (!top->listed || !take_listed(s, top, &range))
            s->range_count--;
        if (range.listed) /* take_listed() has found no further partition */
            continue;
        q->asked[q->count].range = range;
        q->asked[q->count++].level = (uint8_t)below;
        q->sums += 1u << (below - range.level);
    }
}

static int ask_sums(kvi_exchange *s, uint32_t most)
{
    sum_request *q = kvi_mem_zalloc(s->replica->mem, 1, sizeof *q + most * sizeof *q->asked);
    int err = KV_OK;

    if (!q)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request for sums");
    take_ranges(s, q, most);
    if (q->count > 0)
        err = kvi_exchange_request_begin(s, &q->request, &SUMS_OPS);
    if (err || q->count == 0) {
        kvi_mem_free(s->replica->mem, q);
        return err;
    }
    s->sum_requests++;
    s->sums_asked += q->sums;
    return KV_OK;
}

/* --- the next steps -------------------------------------------------------------------------- */

/* Returns true if more Merkle tree sums may be requested. That requires space for the token ranges
 * that the answers may add to the queue. */
static bool wants_sums(const kvi_exchange *s)
{
    return s->waiting_count + s->sum_requests * KVI_WIRE_SPANS_MAX < 2 * s->all->steps_max &&
           (s->sum_requests == 0 ||
            (s->sum_requests < SUM_REQUESTS && s->range_count + s->sums_asked < SUMS_AHEAD));
}

static int next_ranges(kvi_exchange *s)
{
    int err = KV_OK;

    while (!err && s->range_count > 0) {
        kvi_exchange_range top = s->ranges[s->range_count - 1];

        if (!(top.keys ? kvi_exchange_keys_admit(s) : wants_sums(s)))
            break;
        s->range_count -= top.keys;
        err = top.keys ? kvi_exchange_keys_begin(s, &top) : ask_sums(s, KVI_WIRE_SPANS_MAX);
    }
    return err;
}

int kvi_exchange_start(kvi_exchange *s)
{
    const kvi_exchange_range everything = {.itself = true};
    int err = kvi_exchange_push(s, &everything);

    return err ? err : ask_sums(s, 1);
}

static bool has_steps(const kvi_exchange *s)
{
    return s->sum_requests + s->key_range_count + s->piece_count + s->repair_count > 0;
}

bool kvi_exchange_advance(kvi_exchange *s)
{
    int err = KV_OK;

    if (kvi_exchange_is_live(s)) {
        kvi_exchange_request_tick(s);
        kvi_exchange_keys_advance(s);
    }
    if (!s->aborted.err)
        err = next_ranges(s);
    if (!err && !s->aborted.err && s->again && s->range_count == 0 && !has_steps(s)) {
        s->again = false;
        s->repeated = true;
        err = kvi_exchange_start(s);
    }
    if (err)
        kvi_exchange_abort(s, kvi_exchange_here(err));
    if (s->aborted.err) {
        s->range_count = 0;
        kvi_exchange_request_tick(s);
        kvi_exchange_keys_advance(s);
        kvi_exchange_fetch_drop(s);
    }
    return s->range_count == 0 && !has_steps(s);
}
