/* Compares two messages, and builds an envelope with a single message; see messages.h. */
#include "unit/cluster/wire/messages_draw.h"

#include "system/base/check.h"

#define SAME(field)       (a->field == b->field)
#define SAME_BYTES(field) kvi_slice_eq(a->field, b->field)
#define SAME_ITEMS(field) (SAME(field.count) && SAME_BYTES(field.bytes))

static bool same_proxy_answer(const kvi_wire_proxy_answer *a, const kvi_wire_proxy_answer *b)
{
    return SAME(id) && SAME(err) && SAME(acks) && SAME(durability) && SAME_BYTES(context) &&
           SAME_BYTES(object) && SAME_BYTES(detail);
}

static bool same_change(const kvi_wire_change *a, const kvi_wire_change *b)
{
    return SAME(id) && SAME(what) && SAME_BYTES(name) && SAME(policy.n) && SAME(policy.r) &&
           SAME(policy.w) && SAME(policy.mode) && SAME(policy.conflict) && SAME(policy.ttl_ms);
}

static bool same_apply(const kvi_wire_apply *a, const kvi_wire_apply *b)
{
    return SAME(id) && SAME(space) && SAME(token) && SAME(durability) && SAME(flags) &&
           SAME(hint_for) && SAME(generation) && SAME_ITEMS(items);
}

static bool same_prepare(const kvi_wire_prepare *a, const kvi_wire_prepare *b)
{
    return SAME(id) && SAME(token) && SAME(flags) && SAME(durability) && SAME(bytes) &&
           SAME_BYTES(context) && SAME_ITEMS(keys);
}

static bool same_prepared(const kvi_wire_prepared *a, const kvi_wire_prepared *b)
{
    return SAME(id) && SAME(err) && SAME(refusal) && SAME(durability) && SAME(behind) &&
           SAME(flags) && SAME(generation) && SAME(floor) && SAME(session_id) && SAME(birth) &&
           SAME(counter) && SAME_ITEMS(objects);
}

static bool same_collect(const kvi_wire_collect *a, const kvi_wire_collect *b)
{
    return SAME(id) && SAME(epoch) && SAME(generation) && SAME(space) && SAME(remove) &&
           SAME_ITEMS(items);
}

static bool same_vote(const kvi_wire_vote *a, const kvi_wire_vote *b)
{
    return SAME(epoch) && SAME(accept) && SAME(counter) && SAME(granted) && SAME(seen_counter) &&
           SAME(seen_node) && SAME_BYTES(document);
}

static bool same_register(const kvi_wire_register *a, const kvi_wire_register *b)
{
    return SAME(expired_ms) && SAME(id) && SAME(epoch) && SAME(space) && SAME(token) &&
           SAME(what) && SAME(flags) && SAME(floor) && SAME(counter) && SAME(node) &&
           SAME_BYTES(key) && SAME_BYTES(version) && SAME(rank) && SAME(hold_ms);
}

static bool same_register_answer(const kvi_wire_register_answer *a,
                                 const kvi_wire_register_answer *b)
{
    return SAME(id) && SAME(err) && SAME(epoch) && SAME(floor) && SAME(counter) && SAME(granted) &&
           SAME(restored) && SAME(durability) && SAME(seen_counter) && SAME(seen_node) &&
           SAME_BYTES(version);
}

static bool same_plan(const kvi_wire_plan *a, const kvi_wire_plan *b)
{
    return SAME(id) && SAME(what) && SAME(plan) && SAME(epoch) && SAME_ITEMS(steps);
}

static bool same_progress(const kvi_wire_progress *a, const kvi_wire_progress *b)
{
    return SAME(epoch) && SAME(complete) && SAME(err) && SAME(bytes_done) && SAME(bytes) &&
           SAME(partitions_done) && SAME(partitions) && SAME(stored);
}

static bool same_read_answer(const kvi_wire_read_answer *a, const kvi_wire_read_answer *b)
{
    return SAME(id) && SAME(err) && SAME(holds) && SAME(digest) && SAME(generation) &&
           SAME(behind) && SAME_BYTES(object);
}

static bool same_scan(const kvi_wire_scan *a, const kvi_wire_scan *b)
{
    return SAME(id) && SAME(space) && SAME(token_from) && SAME(token_to) && SAME_BYTES(key_after) &&
           SAME(limit) && SAME(bytes) && SAME(around);
}

static bool same_digests(const kvi_wire_digests *a, const kvi_wire_digests *b)
{
    return SAME(id) && SAME(space) && SAME(token_from) && SAME(token_to) && SAME_BYTES(key_after) &&
           SAME(limit);
}

/* Compares messages of the remaining kinds. */
static bool same_later(const kvi_wire_message *a, const kvi_wire_message *b)
{
    switch ((int)a->kind) {
    case KVI_WIRE_IDENTIFY:
        return SAME(u.identify.token) && SAME(u.identify.answer);
    case KVI_WIRE_GENERATIONS:
        return SAME(u.generations.answer) && SAME_BYTES(u.generations.list);
    case KVI_WIRE_HOLDERS:
        return SAME(u.holders.epoch) && SAME(u.holders.answer) && SAME(u.holders.generation) &&
               SAME_BYTES(u.holders.known) && SAME_BYTES(u.holders.former);
    case KVI_WIRE_HANDOVER:
        return SAME(u.handover.epoch) && SAME(u.handover.answer) && SAME_BYTES(u.handover.list);
    case KVI_WIRE_FEATURES:
        return SAME(u.features.features) && SAME(u.features.answer);
    case KVI_WIRE_FORMER:
        return SAME(u.former.node) && SAME(u.former.gone);
    case KVI_WIRE_COMPARE:
        return SAME(u.compare.id) && SAME(u.compare.epoch) && SAME(u.compare.node);
    case KVI_WIRE_COMPARED:
        return SAME(u.compared.id) && SAME(u.compared.err);
    case KVI_WIRE_RING_DELTA:
        return SAME(u.ring_delta.base) && SAME(u.ring_delta.last) && SAME_BYTES(u.ring_delta.bytes);
    case KVI_WIRE_PROGRESS_VIA:
        return SAME(u.progress_via.asker) && SAME(u.progress_via.member) &&
               SAME(u.progress_via.answer) && SAME(u.progress_via.move) &&
               SAME(u.progress_via.unreached) && SAME(u.progress_via.progress.epoch) &&
               SAME(u.progress_via.progress.stored);
    case KVI_WIRE_WATERMARKS:
        return SAME(u.watermarks.era) && SAME(u.watermarks.seq) && SAME(u.watermarks.ask) &&
               SAME(u.watermarks.to) && SAME(u.watermarks.yours.session_id) &&
               SAME(u.watermarks.yours.era) && SAME(u.watermarks.yours.seq);
    case KVI_WIRE_ADOPTED:
        return SAME(u.adopted.epoch) && SAME(u.adopted.answer);
    case KVI_WIRE_UNREACHED:
        return SAME(u.unreached.epoch) && SAME(u.unreached.node);
    case KVI_WIRE_CLOCK:
        return SAME(u.clock.asked_ns) && SAME(u.clock.wall_ms) && SAME(u.clock.time_ms) &&
               SAME(u.clock.answer);
    case KVI_WIRE_SESSION:
        return SAME_BYTES(u.session.address) && SAME(u.session.ask) && SAME(u.session.known) &&
               SAME(u.session.next);
    case KVI_WIRE_SESSION_ANSWER:
        return SAME(u.session_answer.known) && SAME_ITEMS(u.session_answer.items);
    default:
        return kvt_same_by_codec(a, b);
    }
}

static bool same_of_ring(const kvi_wire_message *a, const kvi_wire_message *b)
{
    switch ((int)a->kind) {
    case KVI_WIRE_JOIN:
        return SAME(u.join.node_id) && SAME(u.join.weight) && SAME_BYTES(u.join.zone) &&
               SAME_BYTES(u.join.address) && SAME(u.join.proof);
    case KVI_WIRE_JOIN_ANSWER:
        return SAME(u.join_answer.err) && SAME_BYTES(u.join_answer.detail) &&
               SAME_BYTES(u.join_answer.document) && SAME(u.join_answer.proof);
    case KVI_WIRE_PLAN:
        return same_plan(&a->u.plan, &b->u.plan);
    case KVI_WIRE_PROGRESS_ASK:
        return SAME(u.progress_ask.epoch) && SAME(u.progress_ask.move);
    case KVI_WIRE_PROGRESS:
        return same_progress(&a->u.progress, &b->u.progress);
    case KVI_WIRE_RING_ASK:
        return SAME(u.ring_ask.epoch_have);
    case KVI_WIRE_RING:
        return SAME_BYTES(u.ring.document);
    case KVI_WIRE_CHANGE:
        return same_change(&a->u.change, &b->u.change);
    case KVI_WIRE_CHANGE_ANSWER:
        return SAME(u.change_answer.id) && SAME(u.change_answer.err) &&
               SAME_BYTES(u.change_answer.detail) && SAME_BYTES(u.change_answer.document);
    case KVI_WIRE_PROPOSE:
        return SAME(u.propose.epoch) && SAME(u.propose.accept) && SAME(u.propose.counter) &&
               SAME_BYTES(u.propose.document);
    case KVI_WIRE_VOTE:
        return same_vote(&a->u.vote, &b->u.vote);
    default:
        return same_later(a, b);
    }
}

bool kvt_message_same(const kvi_wire_message *a, const kvi_wire_message *b)
{
    if (a->kind != b->kind)
        return false;
    switch ((int)a->kind) {
    case KVI_WIRE_GOSSIP:
        return SAME_BYTES(u.gossip.body);
    case KVI_WIRE_PROXY_ANSWER:
        return same_proxy_answer(&a->u.proxy_answer, &b->u.proxy_answer);
    case KVI_WIRE_PREPARE:
        return same_prepare(&a->u.prepare, &b->u.prepare);
    case KVI_WIRE_PREPARED:
        return same_prepared(&a->u.prepared, &b->u.prepared);
    case KVI_WIRE_APPLY:
        return same_apply(&a->u.apply, &b->u.apply);
    case KVI_WIRE_APPLY_ACK:
        return SAME(u.apply_ack.id) && SAME(u.apply_ack.err) && SAME(u.apply_ack.durability) &&
               SAME_BYTES(u.apply_ack.newer);
    case KVI_WIRE_REGISTER:
        return same_register(&a->u.reg, &b->u.reg);
    case KVI_WIRE_REGISTER_ANSWER:
        return same_register_answer(&a->u.reg_answer, &b->u.reg_answer);
    case KVI_WIRE_READ:
        return SAME(u.read.id) && SAME(u.read.space) && SAME(u.read.token) && SAME(u.read.flags) &&
               SAME_BYTES(u.read.key);
    case KVI_WIRE_READ_ANSWER:
        return same_read_answer(&a->u.read_answer, &b->u.read_answer);
    case KVI_WIRE_SCAN:
        return same_scan(&a->u.scan, &b->u.scan);
    case KVI_WIRE_SCAN_ANSWER:
        return SAME(u.scan_answer.id) && SAME(u.scan_answer.err) && SAME(u.scan_answer.more) &&
               SAME(u.scan_answer.generation) && SAME(u.scan_answer.holes) &&
               SAME_ITEMS(u.scan_answer.items);
    case KVI_WIRE_FRAGMENT:
        return SAME(u.fragment.id) && SAME(u.fragment.index) && SAME(u.fragment.count) &&
               SAME(u.fragment.total_len) && SAME_BYTES(u.fragment.bytes);
    case KVI_WIRE_FRAGMENT_ACK:
        return SAME(u.fragment_ack.id) && SAME(u.fragment_ack.index);
    case KVI_WIRE_TREE:
        return SAME(u.tree.id) && SAME(u.tree.epoch) && SAME_ITEMS(u.tree.spans);
    case KVI_WIRE_TREE_ANSWER:
        return SAME(u.tree_answer.id) && SAME(u.tree_answer.err) && SAME_ITEMS(u.tree_answer.sums);
    case KVI_WIRE_DIGESTS:
        return same_digests(&a->u.digests, &b->u.digests);
    case KVI_WIRE_DIGESTS_ANSWER:
        return SAME(u.digests_answer.id) && SAME(u.digests_answer.err) &&
               SAME(u.digests_answer.more) && SAME_ITEMS(u.digests_answer.items);
    case KVI_WIRE_COLLECT:
        return same_collect(&a->u.collect, &b->u.collect);
    case KVI_WIRE_COLLECT_ANSWER:
        return SAME(u.collect_answer.id) && SAME(u.collect_answer.err) &&
               SAME(u.collect_answer.generation) && SAME_BYTES(u.collect_answer.has);
    case KVI_WIRE_GENERATION:
        return SAME(u.generation.range) && SAME(u.generation.generation);
    default:
        return same_of_ring(a, b);
    }
}

kvi_wire_header kvt_header(kvt_rng *rng)
{
    kvi_wire_header h = {
        {0}, kvt_rng_next(rng), kvt_rng_next(rng), kvt_rng_next(rng), kvt_rng_next(rng)};

    for (size_t i = 0; i < sizeof h.uuid; i++)
        h.uuid[i] = (uint8_t)kvt_rng_next(rng);
    return h;
}

void kvt_envelope_of(kvi_buf *b, const kvi_wire_message *m)
{
    kvi_wire_header h = {{1, 2, 3}, 4, 5, 6, 7};
    int err = kvi_wire_begin(b, &h);

    if (!err)
        err = kvi_wire_add(b, m);
    KVI_ASSERT(err == KV_OK);
    kvi_wire_finish(b);
}
