/*
 * Replicates a write; see write.h. Each step evaluates the whole state again: which replicas hold
 * the write, which must be sent it again, and which fallback replicas can hold it for those that
 * are unavailable.
 */
#include "base/error.h"
#include "coordinator/write.h"

static bool reachable(const kvi_writer *w, uint64_t node)
{
    return kvi_node_reachable(w->job.cluster, node);
}

static bool has(const kvi_holder *h)
{
    return h->state == KVI_HOLDER_HELD || h->state == KVI_HOLDER_WEAK;
}

static bool slot_settled(const kvi_slot *s)
{
    return s->lists == 0 || has(&s->primary) || has(&s->fallback_holder) ||
           s->marker == KVI_WRITE_HINT_WRITTEN || s->marker == KVI_WRITE_HINT_FAILED;
}

/* --- rounds ----------------------------------------------------------------------------------- */

static void anew(kvi_holder *h)
{
    if (h->state == KVI_HOLDER_FAILED)
        return;
    h->state = KVI_HOLDER_NONE;
    h->sends = 0;
    h->newer = false;
}

/* Requests the hint again, because that of the previous round lacks the new version. */
static void mark_anew(kvi_slot *s)
{
    if (s->marker == KVI_WRITE_HINT_FAILED)
        return;
    if (s->marker == KVI_WRITE_HINT_WRITTEN)
        s->marker = KVI_WRITE_HINT_NONE;
    s->marks = 0;
    s->mark_ns = 0;
}

static void begin_round(kvi_writer *w)
{
    for (unsigned i = 0; i < w->slot_count; i++) {
        anew(&w->slots[i].primary);
        anew(&w->slots[i].fallback_holder);
        mark_anew(&w->slots[i]);
    }
    for (unsigned i = 0; i < w->witness_count; i++)
        kvi_writer_count_witness(w, i);
}

void kvi_writer_replicate_begin(kvi_writer *w)
{
    w->applied = 0;
    w->generation = w->update.generation;
    kvi_buf_clear(&w->apply);
    for (uint32_t i = 0; i < w->count; i++) {
        const kvi_update_item *item = &w->update.items[i];
        kvi_wire_object object = {item->space, item->key, kvi_buf_slice(&item->bytes)};
        int err = kvi_wire_objects_put(&w->apply, &object);

        KVI_ASSERT(err == KV_OK); /* decide has reserved the space, and checked the size */
        w->applied++;
    }
    begin_round(w);
    w->own->state = KVI_HOLDER_SENT;
    w->own->resend_ns = KVI_NEVER;
}

void kvi_writer_replicate_offered(kvi_writer *w)
{
    kvi_buf offered = w->offered;

    w->offered = w->apply;
    w->apply = offered;
    w->applied = w->offered_count;
    w->generation = w->offered_generation;
    (void)kvi_writer_own_primary(w);
    begin_round(w);
    w->own->state = KVI_HOLDER_FAILED;
}

/* Takes the answer of a witness as that of a replica, because it was sent the same object. */
void kvi_writer_count_witness(kvi_writer *w, unsigned i)
{
    const kvi_cluster *cluster = w->job.cluster;

    for (unsigned k = 0; k < w->slot_count; k++) {
        kvi_holder *h = &w->slots[k].primary;
        uint8_t said = w->witnesses[i].said;

        if (w->slots[k].lists == 0 || h->node != w->ask.witnesses[i].node || h == w->own ||
            (has(h) && !(h->newer && w->witnesses[i].held)) || h->state == KVI_HOLDER_FAILED)
            continue;
        if (w->witnesses[i].held) {
            h->state = KVI_HOLDER_HELD;
            h->newer = false; /* that came after it */
        } else if (said == 0 || said == KVI_WIRE_VERDICT_TAKEN) {
            h->state = KVI_HOLDER_SENT;
            h->sends = h->sends ? h->sends : 1;
            h->pause_ns = KVI_REQUEST_RESEND_NS;
            h->resend_ns =
                cluster->now_ns + h->pause_ns + kvi_transmission_ns(cluster, h->node, w->apply.len);
        } else if (h->sends <= 1) { /* it has refused the offer, but not the object that is sent
                                       now */
            h->state = KVI_HOLDER_NONE;
        }
    }
}

/* --- sending ---------------------------------------------------------------------------------- */

static void send(kvi_writer *w, kvi_holder *h, uint64_t hint_for)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_wire_message m = {0};

    m.kind = KVI_WIRE_APPLY;
    m.u.apply.id = w->job.id;
    m.u.apply.space = w->items[0].space;
    m.u.apply.token = w->plan.token;
    m.u.apply.durability = w->durability;
    m.u.apply.hint_for = hint_for;
    m.u.apply.generation = w->generation;
    m.u.apply.items.count = w->applied;
    m.u.apply.items.bytes = kvi_buf_slice(&w->apply);
    h->pause_ns = h->sends == 0 ? KVI_REQUEST_RESEND_NS : h->pause_ns * 2;
    if (h->sends < KVI_REQUEST_RESENDS)
        h->sends++;
    else
        h->pause_ns /= 2; /* the pause has reached its maximum */
    h->state = KVI_HOLDER_SENT;
    h->resend_ns = kvi_cluster_repeat_ns(jobs->cluster, h->node, h->pause_ns);
    jobs->effects->ops->send(jobs->effects, h->node, &m);
}

/* Returns true if an answer is overdue. A request that is still being transmitted is never
 * overdue. */
static bool late(const kvi_writer *w, kvi_holder *h)
{
    const kvi_cluster *cluster = w->job.cluster;

    if (h->state != KVI_HOLDER_SENT || cluster->now_ns < h->resend_ns)
        return false;
    if (!cluster->in_transit(cluster->user, h->node, w->job.id))
        return true;
    h->resend_ns = kvi_cluster_repeat_ns(cluster, h->node, h->pause_ns);
    return false;
}

static void step_primary(kvi_writer *w, kvi_holder *h)
{
    if (h == w->own)
        return;
    if (h->state == KVI_HOLDER_NONE && reachable(w, h->node)) {
        send(w, h, 0);
    } else if (late(w, h)) {
        if (!kvi_group_waits(w) && h->sends >= KVI_REQUEST_RESENDS)
            h->state = KVI_HOLDER_FAILED;
        else if (reachable(w, h->node))
            send(w, h, 0);
        else
            h->resend_ns = w->job.cluster->now_ns + h->pause_ns;
    }
}

/* Returns true if a fallback replica should hold the write for this primary. */
static bool is_away(const kvi_writer *w, const kvi_holder *h)
{
    return h->state == KVI_HOLDER_FAILED || !reachable(w, h->node) ||
           h->sends > KVI_WRITER_SENDS_BEFORE_FALLBACK;
}

/* Finds the next node that was not used as a fallback replica yet. Returns false if there is
 * none. */
static bool pick(kvi_writer *w, kvi_holder *h)
{
    uint64_t self = w->job.cluster->self;

    if (w->ask.flags & KV_PRIMARIES_ONLY)
        return false;
    for (unsigned i = w->plan.holders; i < w->plan.count; i++) {
        uint64_t node = w->plan.nodes[i];

        if (node == self || (w->fallbacks_used & UINT32_C(1) << i) || !reachable(w, node))
            continue;
        w->fallbacks_used |= UINT32_C(1) << i;
        h->node = node;
        h->state = KVI_HOLDER_NONE;
        h->sends = 0;
        return true;
    }
    return false;
}

/* Sends the write to the slot's fallback replica. Returns false if no node is left for that. */
static bool step_fallback(kvi_writer *w, kvi_slot *s)
{
    kvi_holder *h = &s->fallback_holder;

    if (h == w->own && h->state != KVI_HOLDER_FAILED)
        return true;
    if (h->state == KVI_HOLDER_SENT && reachable(w, h->node)) {
        if (!late(w, h))
            return true;
        if (h->sends < KVI_WRITER_FALLBACK_SENDS) {
            send(w, h, s->primary.node);
            return true;
        }
    }
    if (h->state != KVI_HOLDER_NONE || h->node == 0 || !reachable(w, h->node)) {
        if (h == w->own) { /* this node's store has failed; another node takes its place in the
                              slot */
            w->lost = *h;
            w->own = &w->lost;
        }
        if (!pick(w, h)) {
            h->state = KVI_HOLDER_FAILED;
            return false;
        }
    }
    send(w, h, s->primary.node);
    return true;
}

/* --- hints ------------------------------------------------------------------------------------ */

/* Merges the version again, because this node's copy may be gone: a fallback replica drops its copy
 * with the hint, when the owner has it. */
static int keep_all(kvi_update *u)
{
    kvi_writer *w = u->user;
    kvi_wire_items items = {w->applied, kvi_buf_slice(&w->apply)};
    kvi_wire_items_iter it;
    kvi_wire_object from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, items);
    for (uint32_t i = 0; !err && kvi_wire_objects_next(&it, &from); i++) {
        unsigned merged = 0;

        err = kvi_object_merge_encoded(&u->items[i].object, from.object, &merged);
        u->items[i].changed = merged & KVI_MERGE_GAINED;
    }
    return err;
}

static void marked(kvi_update *u, int err)
{
    kvi_writer *w = u->user;
    kvi_slot *s = w->marked;

    w->marking = false;
    w->marked = NULL;
    kvi_update_release(u, w->job.jobs->mem);
    if (!err)
        s->marker = w->hint_round == w->round ? KVI_WRITE_HINT_WRITTEN : KVI_WRITE_HINT_NONE;
    else
        s->marker =
            err == KV_ENOMEM || err == KV_EBUSY ? KVI_WRITE_HINT_NONE : KVI_WRITE_HINT_FAILED;
    if (err) /* a lack of memory, or a generation that begins: not again at once */
        s->mark_ns = w->job.cluster->now_ns + KVI_REQUEST_RESEND_NS;
    kvi_writer_step(w);
}

/* Writes a hint for the slot on this node, with its copy of the object. One at a time. */
static void mark(kvi_writer *w, kvi_slot *s)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_update *u = &w->marker;

    if (w->marking || s->marker != KVI_WRITE_HINT_NONE ||
        (jobs->cluster->now_ns < s->mark_ns && !jobs->closing))
        return;
    if (s->marks++ >= KVI_WRITER_HINT_TRIES) {
        s->marker = KVI_WRITE_HINT_FAILED;
        return;
    }
    if (kvi_update_init(u, jobs->mem, w->count))
        return; /* tried again when the job is next due */
    for (uint32_t i = 0; i < w->count; i++) {
        u->items[i].space = w->items[i].space;
        u->items[i].key = w->items[i].key;
    }
    u->token = w->plan.token;
    u->durability = w->durability;
    u->hint_for = s->primary.node;
    u->generation = w->generation;
    u->decide = keep_all;
    u->done = marked;
    u->user = w;
    w->marking = true;
    w->marked = s;
    w->hint_round = w->round;
    s->marker = KVI_WRITE_HINT_WRITING;
    kvi_update_begin(kvi_replication_updates(jobs->replication), u);
}

void kvi_writer_hint_rest(kvi_writer *w)
{
    if (kvi_writer_renews(w))
        return;
    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_slot *s = &w->slots[i];
        bool own = w->own == &s->primary || w->own == &s->fallback_holder;

        if (slot_settled(s) || (own && w->updating))
            continue;
        if (own) /* this node's store has failed, so it cannot keep a hint for itself */
            s->marker = KVI_WRITE_HINT_FAILED;
        else
            mark(w, s);
    }
}

/* --- steps ------------------------------------------------------------------------------------ */

static uint64_t step_slot(kvi_writer *w, kvi_slot *s)
{
    uint64_t now_ns = w->job.cluster->now_ns, next = KVI_NEVER;

    if (s->lists == 0 || has(&s->primary) || (!kvi_group_waits(w) && slot_settled(s)))
        return next;
    step_primary(w, &s->primary);
    if (s->primary.state == KVI_HOLDER_SENT)
        next = s->primary.resend_ns;
    if (is_away(w, &s->primary) && !has(&s->fallback_holder)) {
        if (!step_fallback(w, s))
            mark(w, s);
        else
            next = kvi_min_u64(next, s->fallback_holder.resend_ns);
    }
    if (s->marker == KVI_WRITE_HINT_NONE && s->marks > 0)
        next = kvi_min_u64(next, now_ns + KVI_REQUEST_RESEND_NS);
    return next;
}

uint64_t kvi_writer_replicate(kvi_writer *w)
{
    const kvi_jobs *jobs = w->job.jobs;
    uint64_t next = KVI_NEVER;

    if (jobs->closing || kvi_writer_renews(w))
        return jobs->cluster->now_ns + KVI_REQUEST_RESEND_NS;
    for (unsigned i = 0; i < w->slot_count; i++)
        next = kvi_min_u64(next, step_slot(w, &w->slots[i]));
    /* Other nodes refuse the object while a generation begins. Check soon whether it can be
     * renewed, without waiting for the next retransmission. */
    if (next != KVI_NEVER && kvi_replication_generation_is_rising(jobs->replication, w->plan.token))
        next = kvi_min_u64(next, jobs->cluster->now_ns + KVI_WRITER_RENEW_NS);
    return next;
}

bool kvi_writer_settled(const kvi_writer *w)
{
    if (w->marking)
        return false;
    for (unsigned i = 0; i < w->slot_count; i++)
        if (!slot_settled(&w->slots[i]))
            return false;
    return true;
}

bool kvi_writer_has_no_more_acks(const kvi_writer *w)
{
    if (w->updating || w->again)
        return false;
    for (unsigned i = 0; i < w->slot_count; i++) {
        const kvi_slot *s = &w->slots[i];

        if (s->lists == 0)
            continue;
        if (s->primary.state == KVI_HOLDER_SENT || s->primary.state == KVI_HOLDER_NONE ||
            s->fallback_holder.state == KVI_HOLDER_SENT)
            return false;
    }
    return true;
}

/* --- acknowledgements ------------------------------------------------------------------------- */

/* Returns true if two primaries have taken the write over everything that they had, this node when
 * it decided. With three or four replicas, one of the two has whatever a majority acknowledged
 * before, so a newer stamp elsewhere was written later. With five replicas that is not certain. But
 * of several writes at the same time, few are taken by three replicas before the next one arrives,
 * and the others would end as uncertain. */
static bool is_latest(const kvi_writer *w)
{
    unsigned taken = 0;

    for (unsigned i = 0; i < w->slot_count; i++) {
        const kvi_holder *h = &w->slots[i].primary;

        taken += (w->slots[i].lists & KVI_PLAN_READS) &&
                 (h == w->own || (h->state == KVI_HOLDER_HELD && !h->newer));
    }
    return taken >= 2 || w->finishes;
}

/* Replicas that have a newer stamp confirm the write: a primary if it is known that its version was
 * written later, a fallback replica in any case. What a fallback replica confirms says nothing
 * about the order of writes, because a later read may not ask it. */
static void count_newer(kvi_writer *w)
{
    bool latest = is_latest(w);

    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_holder *primary = &w->slots[i].primary, *fallback = &w->slots[i].fallback_holder;

        if (latest && primary->newer && primary->state == KVI_HOLDER_WEAK)
            primary->state = KVI_HOLDER_HELD;
        if (fallback->newer && fallback->state == KVI_HOLDER_WEAK)
            fallback->state = KVI_HOLDER_HELD;
    }
}

static bool was_taken_by(const kvi_writer *w, uint64_t node)
{
    for (unsigned i = 0; i < w->witness_count; i++)
        if (w->ask.witnesses[i].node == node)
            return w->witnesses[i].said == KVI_WIRE_VERDICT_TAKEN;
    return false;
}

/* Returns true if a write that meets a newer stamp gets a new stamp itself, while its client waits.
 * A version that is readable here may have been read and deleted already, and would return with a
 * new stamp. Nodes that do not support witnesses always had this risk. */
static bool is_stamped_again(const kvi_writer *w, const kvi_holder *h)
{
    return !w->real && !kvi_cluster_has(w->job.cluster, h->node, KVI_FEATURE_WITNESSES);
}

/* Handles a replica's newer stamp: the write is stamped again above it while its client waits. If
 * it was acknowledged already, it has correctly lost to a later write. */
static void take_newer(kvi_writer *w, kvi_holder *h, const kvi_wire_apply_ack *ack)
{
    h->state = KVI_HOLDER_WEAK;
    if (ack->newer.len > 0)
        kvi_writer_learn_stamp(w, ack->newer);
    if (ack->newer.len == 0 || !is_stamped_again(w, h))
        h->newer = ack->durability >= w->durability;
    else if (w->told && w->round < KVI_WRITER_ROUNDS)
        w->again = true;
}

static void take_ack(kvi_writer *w, kvi_holder *h, const kvi_wire_apply_ack *ack)
{
    if (ack->err && ack->newer.len == 0) {
        if (h->state == KVI_HOLDER_SENT && !kvi_error_is_temporary(ack->err))
            h->state = KVI_HOLDER_FAILED;
    } else if ((ack->newer.len > 0 || w->outrun) && !was_taken_by(w, h->node)) {
        take_newer(w, h, ack);
    } else {
        h->state = ack->durability >= w->durability ? KVI_HOLDER_HELD : KVI_HOLDER_WEAK;
        h->newer = false;
    }
}

static void take_acks(kvi_writer *w, uint64_t from, const kvi_wire_apply_ack *ack)
{
    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_holder *both[2] = {&w->slots[i].primary, &w->slots[i].fallback_holder};

        for (unsigned k = 0; k < 2; k++)
            if (both[k] != w->own && both[k]->node == from && both[k]->sends > 0 &&
                both[k]->state != KVI_HOLDER_HELD)
                take_ack(w, both[k], ack);
    }
}

void kvi_writer_receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    kvi_writer *w = KVI_CONTAINER_OF(job, kvi_writer, job);

    if (m->kind == KVI_WIRE_OFFER_ANSWER)
        kvi_writer_offered(w, from, &m->u.offer_answer);
    else if (m->kind == KVI_WIRE_KEEP_ANSWER)
        kvi_writer_kept(w, m->u.keep_answer.kept);
    else if (m->kind == KVI_WIRE_APPLY_ACK && w->state == KVI_WRITER_REPLICATING)
        take_acks(w, from, &m->u.apply_ack);
    else
        return;
    count_newer(w);
    kvi_writer_step(w);
}
