/*
 * Renews a version that replicas refuse because a tombstone collection has begun since the write's
 * first phase (replica/stored/generations.h). The version cannot simply get the new generation: a
 * replica may have stored it, a client deleted it, and the collection removed that tombstone. So
 * the origin asks the nodes that were sent the version for their objects, until one of two rules
 * applies.
 *
 * 1. If a node of a newer generation has the version, or a later one that has replaced it, the
 *    origin replicates that node's objects, with that node's generation. The origin also marks in
 *    those objects the versions that the write replaces, because a later version whose dot the same
 *    replica has issued need not have seen them.
 * 2. No node can ever store the version if every copy was refused, and each node that was sent a
 *    copy has moved to a newer generation without storing it. The write then begins again, with a
 *    new dot. The count of refusals alone proves nothing, because the network may duplicate a
 *    refusal. A node that cannot read its objects, or is still writing a copy, does not count as
 *    having moved on without the version (replica/answers/prepare.c).
 *
 * Neither rule depends on a clock. If neither applies in time, the write is uncertain. The second
 * rule could be wrong only if the network duplicated a copy, lost its acknowledgement, and
 * delivered the duplicate after the version was replaced and collected, all within the request's
 * timeout.
 */
#include "cluster/coordinator/write/write.h"

static const kvi_backoff POLL = {.first_ns = 10 * KVI_MS_NS, .max_ns = KVI_REQUEST_RESEND_NS};

/* Returns true if an object includes this write's version id (dot) or, with last-write-wins, a
 * later timestamp. */
static bool covers(const kvi_writer *w, const kvi_object *o)
{
    const kvi_dot *newest = o->lww && o->count > 0 ? &o->siblings[0].dot : NULL;

    if (!newest)
        return kvi_vv_covers(&o->seen, &w->dot);
    return newest->counter != w->dot.counter ? newest->counter > w->dot.counter
                                             : kvi_actor_cmp(&newest->actor, &w->dot.actor) >= 0;
}

/* Appends a node's object to `out`, without the versions that this write replaces. */
static int add_renewed(const kvi_writer *w, const kvi_write_item *item, kvi_wire_object from,
                       kvi_object *o, kvi_buf *out)
{
    uint32_t kept = 0;
    uint8_t *at = NULL;
    int err;

    for (uint32_t i = 0; i < o->count; i++)
        if (kvi_dot_eq(&o->siblings[i].dot, &w->dot) ||
            !kvi_vv_covers(&item->object.seen, &o->siblings[i].dot))
            o->siblings[kept++] = o->siblings[i];
    o->count = kept;
    err = kvi_vv_merge(&o->seen, &item->object.seen);
    if (!err)
        err = kvi_wire_objects_put_later(out, from.space, from.key, kvi_object_bytes(o), &at);
    if (!err)
        (void)kvi_object_write(o, at);
    return err;
}

/* Appends to `out` those of another node's `objects` that include or supersede this write, and
 * counts them. */
static int find_covering(const kvi_writer *w, kvi_wire_items objects, kvi_buf *out, uint32_t *count)
{
    const kvi_write_item *item = w->items;
    kvi_wire_items_iter keys, theirs;
    kvi_wire_object from = {0};
    kvi_wire_op key;
    kvi_object o;
    bool more;
    int err = KV_OK;

    kvi_object_init(&o, w->job.jobs->mem);
    kvi_wire_items_begin(&keys, (kvi_wire_items){w->count, kvi_buf_slice(&w->keys)});
    kvi_wire_items_begin(&theirs, objects);
    more = kvi_wire_objects_next(&theirs, &from);
    for (; !err && more && kvi_wire_ops_next(&keys, &key); item++) {
        if (from.space != key.space || !kvi_slice_eq(from.key, key.key))
            continue;
        err = kvi_object_decode(&o, from.object);
        if (!err && item->object.count > 0 && o.lww == w->lww && covers(w, &o)) {
            err = add_renewed(w, item, from, &o, out);
            ++*count;
        }
        more = kvi_wire_objects_next(&theirs, &from);
    }
    kvi_object_deinit(&o);
    return err;
}

static void take_objects(kvi_writer *w, kvi_buf *objects, uint64_t generation)
{
    uint32_t count = w->objects;

    KVI_WRITE_STORY(w, "a tombstone collection has begun: go on with a replica's objects");
    kvi_write_drop_version(w);
    kvi_buf_swap(&w->version, objects);
    w->objects = count;
    w->generation = generation;
    w->may_be_stored = w->untracked = true;
    kvi_write_share_version(w);
    kvi_retry_reset(&w->renewal);
    for (kvi_slot *s = w->slots; s < w->slots + w->slot_count; s++) {
        s->primary.outdated = s->keeper.outdated = false;
        if (s->primary.state == KVI_HOLDER_OPEN)
            kvi_retry_reset(&s->primary.resend);
        if (s->keeper.state == KVI_HOLDER_OPEN)
            kvi_retry_reset(&s->keeper.resend);
    }
}

void kvi_renew_take(kvi_writer *w, uint64_t from, const kvi_wire_prepared *m)
{
    uint32_t covering = 0;
    kvi_buf objects;

    kvi_buf_init(&objects, w->job.jobs->mem);
    if (m->flags & KVI_WIRE_PREPARE_FINAL && !m->err &&
        find_covering(w, m->objects, &objects, &covering) == KV_OK) {
        if (covering == w->objects && m->generation > w->generation)
            take_objects(w, &objects, m->generation);
        else if (covering < w->objects && m->floor > w->generation)
            w->passed |= UINT32_C(1) << kvi_preflist_index(&w->list, from);
    }
    kvi_buf_deinit(&objects);
}

/* Returns the nodes that were sent the version. Sets *refused if these nodes have refused the
 * version every time that it was sent. */
static uint32_t find_sent(const kvi_writer *w, bool *refused)
{
    uint32_t sent = 0;

    *refused = !w->untracked;
    for (unsigned i = 0; i < 2u * w->slot_count; i++) {
        const kvi_holder *h = i % 2 ? &w->slots[i / 2].keeper : &w->slots[i / 2].primary;

        if (h->resend.tries > 0)
            sent |= UINT32_C(1) << kvi_preflist_index(&w->list, h->node);
        *refused = *refused && h->unanswered == 0;
    }
    return sent;
}

bool kvi_renew_step(kvi_writer *w)
{
    const kvi_cluster *c = w->job.cluster;
    bool refused;
    uint32_t sent = find_sent(w, &refused);

    if (w->request && refused && (sent & ~w->passed) == 0)
        return true;
    if (kvi_retry_is_due(&w->renewal, c->now_ns)) {
        uint64_t answer_ns = c->now_ns;

        for (; sent != 0; sent &= sent - 1) {
            uint64_t node = w->list.nodes[kvi_trailing_zeros(sent)];

            answer_ns = kvi_max_u64(answer_ns, kvi_resend_answer_ns(c, node));
            if (kvi_node_reachable(c, node))
                kvi_prepare_send(w, node, KVI_WIRE_PREPARE_WHOLE | KVI_WIRE_PREPARE_FINAL);
        }
        kvi_retry_tried(&w->renewal, POLL, answer_ns);
    }
    kvi_job_wake(&w->job, w->renewal.due_ns);
    return false;
}
