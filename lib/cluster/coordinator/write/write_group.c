/*
 * Decides queued writes of the same key together: one version contains them all, and the witnesses
 * take or refuse it as a whole; see write.h.
 *
 * The write at the head of the key's queue is the leader. The others, its members, contribute to
 * the version, and stay QUEUED until the leader answers for them. They stay in the queue as long as
 * the leader does. So if the witnesses refuse the version, they are decided again in their order. A
 * write that caused the refusal is then decided alone. No write overtakes a batch to join a group.
 */
#include "cluster/coordinator/write/write.h"

#define BYTES_MAX ((size_t)1 << 20) /* no more writes join a version above this size */

static bool has_same_witnesses(const kvi_writer *a, const kvi_writer *b)
{
    const kvi_wire_witness *of_a = a->request.ask.witnesses, *of_b = b->request.ask.witnesses;
    bool same =
        a->offer.witness_count == b->offer.witness_count && a->request.kind == b->request.kind;

    for (unsigned i = 0; same && i < a->offer.witness_count; i++)
        same = of_a[i].node == of_b[i].node && of_a[i].session_id == of_b[i].session_id;
    return same;
}

static bool may_share(const kvi_writer *w)
{
    return !w->group.alone && w->request.count == 1 && w->request.ask.op != KVI_WIRE_BATCH;
}

/* Returns true if w needs the same replicas and acknowledgements as the leader's write. */
static bool may_join(const kvi_writer *leader, const kvi_writer *w)
{
    const kvi_write_request *a = &leader->request, *b = &w->request;

    return w->on_outcome && !w->job.canceled && may_share(w) &&
           a->items[0].space == b->items[0].space &&
           kvi_slice_eq(a->items[0].key, b->items[0].key) &&
           kvi_write_request_is_own(a) == kvi_write_request_is_own(b) &&
           a->durability == b->durability && a->preflist.w == b->preflist.w &&
           a->preflist.other_w == b->preflist.other_w && a->preflist.epoch == b->preflist.epoch &&
           ((a->ask.flags ^ b->ask.flags) & KV_PRIMARIES_ONLY) == 0 &&
           has_same_witnesses(leader, w);
}

void kvi_group_gather(kvi_writer *w)
{
    kvi_writer *other = w;
    unsigned count = 1;

    KVI_ASSERT(w->queue.at_head);
    if (!may_share(w))
        return;
    KVI_LIST_EACH(n, &w->group.members) /* members may remain from a failed decision */
        count++;
    while (count < KVI_WIRE_OFFERED_MAX && (other = kvi_write_queue_next(other, 0)) != NULL &&
           other->request.ask.op != KVI_WIRE_BATCH) {
        if (other->group.leader || !may_join(w, other))
            continue;
        kvi_list_push_back(&w->group.members, &other->group.link);
        other->group.leader = w;
        KVI_STORY(w->job.cluster, kvi_write_subject, &other->request, w->job.id,
                  "join the version of an earlier write");
        count++;
    }
}

int kvi_group_decide(kvi_writer *w, kvi_update_item *item)
{
    kvi_list *next;
    unsigned index = 1; /* the leader has index 0 */

    for (kvi_list *n = w->group.members.next; n != &w->group.members; n = next) {
        kvi_writer *other = kvi_writer_of_link(n);
        bool full = kvi_object_bytes(&item->object) > BYTES_MAX, part = false;
        int err = full ? KV_ETOOBIG : kvi_decision_add(&other->decision, item, &part);

        next = n->next;
        if (err && part)
            return err;
        other->group.index = (uint8_t)index;
        if (err) {
            other->group.alone = !full;
            kvi_group_remove(other);
        } else {
            index++;
        }
    }
    return KV_OK;
}

int kvi_group_describe(kvi_writer *w)
{
    kvi_list *members = &w->group.members;
    int err;

    kvi_write_offer_clear_writes(&w->offer);
    err = kvi_write_offer_add_write(&w->offer, &w->decision);
    for (kvi_list *n = members->next; !err && n != members; n = n->next)
        err = kvi_write_offer_add_write(&w->offer, &kvi_writer_of_link(n)->decision);
    return err;
}

bool kvi_group_has_no_context(const kvi_writer *w)
{
    if (w->request.context.len > 0)
        return false;
    KVI_LIST_EACH(n, &w->group.members)
        if (kvi_writer_of_link(n)->request.context.len > 0)
            return false;
    return true;
}

/* --- the origins ------------------------------------------------------------------------------ */

static void ask_origin(const kvi_writer *w)
{
    kvi_effects *effects = w->job.jobs->effects;
    kvi_wire_message m = {.kind = KVI_WIRE_KEEP};

    m.u.keep = (kvi_wire_keep){w->job.id, w->request.ask.seq};
    if (w->on_outcome && !w->group.kept)
        effects->ops->send(effects, w->request.ask.write.origin, &m);
}

void kvi_group_ask_origins(kvi_writer *w)
{
    if (kvi_write_request_is_own(&w->request)) {
        w->group.kept = true;
        return;
    }
    kvi_write_queue_leave(w);
    ask_origin(w);
    KVI_LIST_EACH(n, &w->group.members)
        ask_origin(kvi_writer_of_link(n));
}

bool kvi_group_is_kept(const kvi_writer *w)
{
    bool kept = w->group.kept && !w->group.keep_denied;

    KVI_LIST_EACH(n, &w->group.members)
        kept = kept && (kvi_writer_of_link(n)->group.kept || kvi_write_request_is_own(&w->request));
    return kept;
}
