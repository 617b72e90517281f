/* See messages.h. */
#include "unit/cluster/wire/messages.h"

#include <criterion/criterion.h>

#include "system/base/error.h"
#include "unit/cluster/wire/messages_draw.h"

void kvt_messages_init(kvt_messages *d, const kvi_mem *mem, uint64_t seed)
{
    kvt_rng_init(&d->rng, seed);
    kvi_buf_init(&d->items, mem);
    for (size_t i = 0; i < sizeof d->bytes; i++)
        d->bytes[i] = (uint8_t)kvt_rng_next(&d->rng);
}

void kvt_messages_deinit(kvt_messages *d)
{
    kvi_buf_deinit(&d->items);
}

static void ok(int err)
{
    cr_assert_eq(err, KV_OK, "%d: %s", err, kvi_error_detail());
}

static void any_tree_item(kvt_messages *d, enum kvi_wire_kind kind)
{
    kvi_wire_span span = {any32(d), (uint8_t)below(d, 64), 0, 1 + (uint32_t)below(d, 16)};
    kvi_wire_sum sum = {(uint8_t)below(d, 3), any(d), any(d)};
    kvi_wire_digest digest = {some(d, 1, KVI_WIRE_KEY_MAX), any(d), any(d)};

    if (kind == KVI_WIRE_TREE) {
        if (span.space == 0 || span.level < 4)
            span = (kvi_wire_span){span.space, 0, 0, 1};
        else
            span.first = below(d, (UINT64_C(1) << span.level) - span.count + 1);
        ok(kvi_wire_spans_put(&d->items, &span));
    } else if (kind == KVI_WIRE_TREE_ANSWER) {
        if (sum.say != KVI_WIRE_SUM_KNOWN)
            sum.low = sum.high = 0;
        ok(kvi_wire_sums_put(&d->items, &sum));
    } else {
        ok(kvi_wire_digests_put(&d->items, &digest));
    }
}

static kvi_wire_items any_tree_items(kvt_messages *d, enum kvi_wire_kind kind, uint32_t count)
{
    kvi_buf_clear(&d->items);
    for (uint32_t i = 0; i < count; i++)
        any_tree_item(d, kind);
    return (kvi_wire_items){count, kvi_buf_slice(&d->items)};
}

static kvi_wire_items any_items(kvt_messages *d, enum kvi_wire_kind kind, uint32_t min)
{
    uint32_t count = min + (uint32_t)below(d, 6);

    kvi_buf_clear(&d->items);
    for (uint32_t i = 0; i < count; i++) {
        kvi_slice key = some(d, 1, KVI_WIRE_KEY_MAX);

        if (kind == KVI_WIRE_PREPARE) {
            kvi_wire_op op = {KVI_WIRE_DELETE, any32(d), 0, key, {NULL, 0}};

            if (below(d, 2)) {
                op.op = KVI_WIRE_PUT;
                op.ttl_ms = any(d);
                op.value = some(d, 0, KVI_WIRE_VALUE_MAX);
            }
            ok(kvi_wire_ops_put(&d->items, &op));
        } else if (kind == KVI_WIRE_APPLY) {
            kvi_wire_object object = {any32(d), key, some(d, 1, KVI_WIRE_VALUE_MAX)};

            ok(kvi_wire_objects_put(&d->items, &object));
        } else {
            kvi_wire_entry entry = {any(d), key, some(d, 1, KVI_WIRE_VALUE_MAX)};

            ok(kvi_wire_entries_put(&d->items, &entry));
        }
    }
    return (kvi_wire_items){count, kvi_buf_slice(&d->items)};
}

static kvi_wire_propose any_propose(kvt_messages *d)
{
    kvi_wire_propose p = {any(d), below(d, 2), 1 + any(d) % KVI_WIRE_COUNTER_MAX, {NULL, 0}};

    if (p.accept)
        p.document = some(d, 1, KVI_WIRE_DOCUMENT_MAX);
    return p;
}

static kvi_wire_vote any_vote(kvt_messages *d)
{
    kvi_wire_vote v = {.epoch = any(d),
                       .accept = below(d, 2),
                       .counter = 1 + any(d) % KVI_WIRE_COUNTER_MAX,
                       .granted = below(d, 2)};

    if (!v.granted || (!v.accept && below(d, 2))) {
        v.seen_counter = 1 + any(d) % KVI_WIRE_COUNTER_MAX;
        v.seen_node = any(d);
        if (v.granted)
            v.document = some(d, 1, KVI_WIRE_DOCUMENT_MAX);
    }
    return v;
}

static kvi_wire_change any_change(kvt_messages *d)
{
    kvi_wire_change c = {.id = any(d), .what = KVI_WIRE_CHANGE_SERVE};

    if (below(d, 2)) {
        c.what = KVI_WIRE_CHANGE_ADD_SPACE;
        c.name = some(d, 1, KVI_WIRE_NAME_MAX);
        c.policy = (kvi_wire_policy){(uint8_t)any(d), (uint8_t)any(d), (uint8_t)any(d),
                                     (uint8_t)any(d), (uint8_t)any(d), any(d)};
    } else if (below(d, 2)) {
        c.what = KVI_WIRE_CHANGE_DROP_SPACE;
        c.space = (uint32_t)any(d);
    }
    return c;
}

static kvi_wire_proxy_answer any_proxy_answer(kvt_messages *d)
{
    kvi_wire_proxy_answer a = {.id = any(d), .err = any_err(d)};

    a.acks = (uint8_t)any(d);
    a.durability = (uint8_t)any(d);
    a.context = some(d, 0, KVI_WIRE_CONTEXT_MAX);
    a.object = some(d, 0, KVI_WIRE_VALUE_MAX);
    a.detail = some(d, 0, KVI_WIRE_DETAIL_MAX);
    return a;
}

static kvi_wire_read_answer any_read_answer(kvt_messages *d)
{
    kvi_wire_read_answer a = {.id = any(d), .err = any_err(d)};

    if (!a.err)
        a.holds = (uint8_t)below(d, 3);
    a.generation = any(d);
    a.behind = below(d, 2);
    if (a.holds == KVI_WIRE_HOLDS_DIGEST)
        a.digest = any(d);
    if (a.holds == KVI_WIRE_HOLDS_OBJECT)
        a.object = some(d, 1, KVI_WIRE_VALUE_MAX);
    return a;
}

static kvi_wire_scan any_scan(kvt_messages *d)
{
    kvi_wire_scan s = {.id = any(d),
                       .space = any32(d),
                       .token_from = any(d),
                       .key_after = some(d, 0, KVI_WIRE_KEY_MAX),
                       .limit = any32(d),
                       .bytes = any32(d),
                       .around = below(d, 2)};

    s.token_to = s.token_from + below(d, UINT64_MAX - s.token_from);
    return s;
}

static kvi_wire_tree_answer any_tree_answer(kvt_messages *d)
{
    kvi_wire_tree_answer a = {.id = any(d), .err = any_err(d)};

    if (!a.err)
        a.sums = any_tree_items(d, KVI_WIRE_TREE_ANSWER, 1 + (uint32_t)below(d, 40));
    return a;
}

static kvi_wire_digests any_digests(kvt_messages *d)
{
    kvi_wire_scan s = any_scan(d);

    return (kvi_wire_digests){s.id, s.space, s.token_from, s.token_to, s.key_after, s.limit};
}

static kvi_wire_digests_answer any_digests_answer(kvt_messages *d)
{
    kvi_wire_digests_answer a = {.id = any(d), .err = any_err(d), .more = below(d, 2)};

    a.items = any_tree_items(d, KVI_WIRE_DIGESTS_ANSWER, a.more + (uint32_t)below(d, 6));
    return a;
}

static kvi_wire_collect any_collect(kvt_messages *d)
{
    return (kvi_wire_collect){
        any(d),   any(d),      1 + any(d) % KVI_WIRE_COUNTER_MAX,
        any32(d), below(d, 2), any_tree_items(d, KVI_WIRE_COLLECT, 1 + (uint32_t)below(d, 6))};
}

static kvi_wire_collect_answer any_collect_answer(kvt_messages *d)
{
    static const uint8_t has[] = {KVI_WIRE_HAS_OTHER, KVI_WIRE_HAS_NOTHING, KVI_WIRE_HAS_IT};
    kvi_wire_collect_answer a = {.id = any(d), .err = any_err(d)};

    if (a.err)
        a.generation = any(d) % KVI_WIRE_COUNTER_MAX;
    else
        a.has = kvi_slice_of(has, 1 + (size_t)below(d, sizeof has));
    return a;
}

static kvi_wire_fragment any_fragment(kvt_messages *d)
{
    kvi_wire_fragment f = {.id = any(d)};
    uint32_t at, len = 0;

    do {
        f.total_len = 2 + (uint32_t)below(d, 10000);
        f.count = 2 + (uint32_t)below(d, f.total_len);
        f.index = (uint32_t)below(d, f.count);
    } while (!kvi_wire_fragment_range(f.index, f.count, f.total_len, &at, &len) ||
             len > sizeof d->bytes);
    f.bytes = kvi_slice_of(d->bytes, len);
    return f;
}

static void draw_of_collections(kvt_messages *d, kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_COLLECT)
        m->u.collect = any_collect(d);
    else if (m->kind == KVI_WIRE_COLLECT_ANSWER)
        m->u.collect_answer = any_collect_answer(d);
    else if (m->kind == KVI_WIRE_GENERATIONS)
        m->u.generations = kvt_draw_generations(d);
    else if (m->kind == KVI_WIRE_HOLDERS)
        m->u.holders = kvt_draw_holders(d);
    else if (m->kind == KVI_WIRE_HANDOVER)
        m->u.handover = kvt_draw_handover(d);
    else
        m->u.generation = (kvi_wire_generation){any32(d), 1 + any(d) % KVI_WIRE_COUNTER_MAX};
}

static void draw_of_replicas(kvt_messages *d, kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_TREE)
        m->u.tree =
            (kvi_wire_tree){any(d), any(d), any_tree_items(d, m->kind, 1 + (uint32_t)below(d, 6))};
    else if (m->kind == KVI_WIRE_TREE_ANSWER)
        m->u.tree_answer = any_tree_answer(d);
    else if (m->kind == KVI_WIRE_DIGESTS)
        m->u.digests = any_digests(d);
    else if (m->kind == KVI_WIRE_DIGESTS_ANSWER)
        m->u.digests_answer = any_digests_answer(d);
    else
        draw_of_collections(d, m);
}

static kvi_wire_apply any_apply(kvt_messages *d)
{
    return (kvi_wire_apply){any(d),
                            any32(d),
                            any(d),
                            (uint8_t)any(d),
                            (uint8_t)below(d, 4),
                            any(d),
                            any(d),
                            any_items(d, KVI_WIRE_APPLY, 1),
                            NULL};
}

static kvi_wire_prepare any_prepare(kvt_messages *d)
{
    kvi_wire_prepare p = {any(d),
                          any(d),
                          (uint8_t)any(d),
                          (uint8_t)any(d),
                          any(d),
                          {NULL, 0},
                          any_items(d, KVI_WIRE_PREPARE, 1)};

    if (p.keys.count == 1)
        p.context = some(d, 0, KVI_WIRE_CONTEXT_MAX);
    return p;
}

static kvi_wire_prepared any_prepared(kvt_messages *d)
{
    kvi_wire_prepared p = {any(d),          any_err(d),  any_err(d),
                           (uint8_t)any(d), below(d, 2), (uint8_t)any(d),
                           any(d),          any(d),      any(d),
                           any(d),          any(d),      any_items(d, KVI_WIRE_APPLY, 0)};

    p.counter += p.counter == 1 && p.birth == 0;
    return p;
}

static kvi_wire_change_answer any_change_answer(kvt_messages *d)
{
    return (kvi_wire_change_answer){any(d), any_err(d), some(d, 0, KVI_WIRE_DETAIL_MAX),
                                    some(d, 0, KVI_WIRE_DOCUMENT_MAX)};
}

static kvi_wire_join any_join(kvt_messages *d)
{
    return (kvi_wire_join){any(d), (uint16_t)any(d), some(d, 0, KVI_WIRE_NAME_MAX),
                           some(d, 0, KVI_WIRE_ADDRESS_MAX), any(d)};
}

static kvi_wire_session_answer any_session_answer(kvt_messages *d)
{
    uint32_t count = (uint32_t)below(d, 6);

    kvi_buf_clear(&d->items);
    for (uint32_t i = 0; i < count; i++) {
        const kvi_wire_contact contact = {1 + any(d) / 2, 1 + any(d) / 2, any32(d),
                                          (uint8_t)(1 + below(d, KVI_WIRE_STATE_LAST)),
                                          some(d, 0, KVI_WIRE_CONTACT_MAX)};

        ok(kvi_wire_contacts_put(&d->items, &contact));
    }
    return (kvi_wire_session_answer){1 + any(d) / 2, {count, kvi_buf_slice(&d->items)}};
}

/* Draws the fields of messages about members and the ring. */
static void draw_of_members(kvt_messages *d, kvi_wire_message *m)
{
    switch ((int)m->kind) {
    case KVI_WIRE_JOIN:
        m->u.join = any_join(d);
        break;
    case KVI_WIRE_JOIN_ANSWER:
        m->u.join_answer = (kvi_wire_join_answer){any_err(d), some(d, 0, KVI_WIRE_DETAIL_MAX),
                                                  some(d, 0, KVI_WIRE_DOCUMENT_MAX), any(d)};
        break;
    case KVI_WIRE_RING_ASK:
        m->u.ring_ask.epoch_have = any(d);
        break;
    case KVI_WIRE_RING_DELTA:
        m->u.ring_delta = (kvi_wire_ring_delta){any(d), any(d), some(d, 0, KVI_WIRE_DOCUMENT_MAX)};
        break;
    case KVI_WIRE_RING:
        m->u.ring.document = some(d, 0, KVI_WIRE_DOCUMENT_MAX);
        break;
    case KVI_WIRE_CHANGE:
        m->u.change = any_change(d);
        break;
    case KVI_WIRE_CHANGE_ANSWER:
        m->u.change_answer = any_change_answer(d);
        break;
    case KVI_WIRE_PROPOSE:
        m->u.propose = any_propose(d);
        break;
    case KVI_WIRE_VOTE:
        m->u.vote = any_vote(d);
        break;
    case KVI_WIRE_PLAN:
    case KVI_WIRE_PROGRESS_ASK:
    case KVI_WIRE_PROGRESS:
        kvt_draw_of_plans(d, m);
        break;
    case KVI_WIRE_FEATURES:
        m->u.features = (kvi_wire_features){any(d), below(d, 2) == 1};
        break;
    case KVI_WIRE_IDENTIFY:
        m->u.identify = (kvi_wire_identify){any(d), below(d, 2) == 1};
        break;
    case KVI_WIRE_FORMER:
        m->u.former = (kvi_wire_former){any(d), below(d, 2) == 1};
        break;
    case KVI_WIRE_COMPARE:
        m->u.compare = (kvi_wire_compare){any(d), any(d), any(d)};
        break;
    case KVI_WIRE_COMPARED:
        m->u.compared = (kvi_wire_compared){any(d), any_err(d)};
        break;
    case KVI_WIRE_PROGRESS_VIA:
        m->u.progress_via =
            (kvi_wire_progress_via){any(d),           any(d), below(d, 2) == 1,
                                    below(d, 2) == 1, any(d), {.epoch = any(d), .stored = any(d)}};
        break;
    case KVI_WIRE_WATERMARKS:
        m->u.watermarks = (kvi_wire_watermarks){
            any(d), any(d), any(d), {any(d), any(d), any(d)}, below(d, 2) == 1};
        break;
    case KVI_WIRE_ADOPTED:
        m->u.adopted = (kvi_wire_adopted){any(d), below(d, 2) == 1};
        break;
    case KVI_WIRE_UNREACHED:
        m->u.unreached = (kvi_wire_unreached){any(d), any(d)};
        break;
    case KVI_WIRE_CLOCK:
        m->u.clock = (kvi_wire_clock){any(d), any(d), any(d), below(d, 2) == 1};
        break;
    case KVI_WIRE_SESSION:
        m->u.session = (kvi_wire_session){some(d, 0, 99), below(d, 2), any(d), any(d)};
        break;
    case KVI_WIRE_SESSION_ANSWER:
        m->u.session_answer = any_session_answer(d);
        break;
    case KVI_WIRE_GOSSIP:
        m->u.gossip.body = some(d, 0, KVI_WIRE_GOSSIP_MAX);
        break;
    default:
        kvt_draw_by_codec(d, m);
        break;
    }
}

kvi_wire_message kvt_message(kvt_messages *d, enum kvi_wire_kind kind)
{
    kvi_wire_message m = {.kind = kind};

    switch ((int)kind) {
    case KVI_WIRE_BEHIND:
        m.u.behind.id = any(d);
        break;
    case KVI_WIRE_PROXY_ANSWER:
        m.u.proxy_answer = any_proxy_answer(d);
        break;
    case KVI_WIRE_PREPARE:
        m.u.prepare = any_prepare(d);
        break;
    case KVI_WIRE_PREPARED:
        m.u.prepared = any_prepared(d);
        break;
    case KVI_WIRE_APPLY:
        m.u.apply = any_apply(d);
        break;
    case KVI_WIRE_APPLY_ACK:
        m.u.apply_ack = (kvi_wire_apply_ack){any(d), any_err(d), (uint8_t)any(d),
                                             some(d, 0, KVI_WIRE_VALUE_MAX)};
        break;
    case KVI_WIRE_REGISTER:
        m.u.reg = kvt_draw_register(d);
        break;
    case KVI_WIRE_REGISTER_ANSWER:
        m.u.reg_answer = kvt_draw_register_answer(d);
        break;
    case KVI_WIRE_READ:
        m.u.read = (kvi_wire_read){any(d), any32(d), any(d), (uint8_t)below(d, 2),
                                   some(d, 1, KVI_WIRE_KEY_MAX)};
        break;
    case KVI_WIRE_READ_ANSWER:
        m.u.read_answer = any_read_answer(d);
        break;
    case KVI_WIRE_SCAN:
        m.u.scan = any_scan(d);
        break;
    case KVI_WIRE_SCAN_ANSWER:
        m.u.scan_answer = (kvi_wire_scan_answer){any(d), any_err(d),  below(d, 2),
                                                 any(d), below(d, 2), any_items(d, kind, 0)};
        break;
    case KVI_WIRE_FRAGMENT:
        m.u.fragment = any_fragment(d);
        break;
    case KVI_WIRE_HISTORY:
        m.u.history.since = any(d);
        m.u.history.older = kvi_slice_of(d->bytes, below(d, 3) * KVI_WIRE_TRAIL_ENTRY_LEN);
        m.u.history.recent = kvi_slice_of(d->bytes, (1 + below(d, 4)) * KVI_WIRE_TRAIL_ENTRY_LEN);
        break;
    case KVI_WIRE_FRAGMENT_ACK:
        m.u.fragment_ack = (kvi_wire_fragment_ack){any(d), any32(d)};
        break;
    case KVI_WIRE_TREE:
    case KVI_WIRE_TREE_ANSWER:
    case KVI_WIRE_DIGESTS:
    case KVI_WIRE_DIGESTS_ANSWER:
    case KVI_WIRE_COLLECT:
    case KVI_WIRE_COLLECT_ANSWER:
    case KVI_WIRE_GENERATION:
    case KVI_WIRE_GENERATIONS:
    case KVI_WIRE_HOLDERS:
    case KVI_WIRE_HANDOVER:
        draw_of_replicas(d, &m);
        break;
    default:
        draw_of_members(d, &m);
        break;
    }
    return m;
}
