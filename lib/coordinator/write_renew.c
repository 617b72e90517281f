/*
 * Renews a write that is being replicated when a tombstone collection begins
 * (replica/generations.h): replicas no longer accept the object, because it was read before. This
 * node's replica holds the version, or a later one that has replaced it, so the object is read and
 * sent again; see write.h. A version that a witness has taken and this node's store has refused is
 * held (kvi_replication_hold()), and is sent unchanged.
 *
 * If this node has lost a part of the write, it was a fallback replica, and dropped its copy with
 * the hint when the primary had it. The rest must not be acknowledged as the whole write. The other
 * replicas get it from that primary, through anti-entropy.
 */
#include "base/bytes.h"
#include "base/error.h"
#include "coordinator/write.h"

/* Checks the stored objects, and changes nothing. KV_ENOTFOUND: a part of the version is neither
 * here nor replaced by a later one. */
static int look(kvi_update *u)
{
    kvi_writer *w = u->user;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, (kvi_wire_items){w->applied, kvi_buf_slice(&w->apply)});
    for (uint32_t i = 0; !err && kvi_wire_objects_next(&it, &from); i++) {
        unsigned merged = 0;
        kvi_object sent;

        kvi_object_init(&sent, w->job.jobs->mem);
        err = kvi_object_decode(&sent, from.object);
        if (!err)
            err = kvi_object_merge(&sent, &u->items[i].object, &merged);
        if (!err && (merged & KVI_MERGE_AHEAD))
            err = kvi_error_set(KV_ENOTFOUND, "a fallback replica has already delivered its copy");
        w->outrun = w->outrun || (sent.lww && (merged & KVI_MERGE_GAINED));
        kvi_object_deinit(&sent);
    }
    return err;
}

/* Gives up all replicas that do not hold the write yet. */
static void give_up_rest(kvi_writer *w)
{
    w->fallbacks_used = UINT32_MAX; /* no further fallback replicas */
    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_slot *s = &w->slots[i];

        if (&s->primary != w->own && s->primary.state != KVI_HOLDER_HELD)
            s->primary.state = KVI_HOLDER_FAILED;
        if (&s->fallback_holder != w->own && s->fallback_holder.state != KVI_HOLDER_HELD)
            s->fallback_holder.state = KVI_HOLDER_FAILED;
        if (s->marker == KVI_WRITE_HINT_NONE)
            s->marker = KVI_WRITE_HINT_FAILED;
    }
}

static size_t bytes_of(const kvi_update *u)
{
    size_t bytes = 0;

    for (uint32_t i = 0; i < u->count; i++)
        bytes += u->items[i].key.len + u->items[i].bytes.len + (size_t)3 * KVI_VARINT64_MAX;
    return bytes;
}

/* Replaces the version that is sent by the objects that u has read. u has all of them. On failure
 * nothing changes. */
static int take(kvi_writer *w, const kvi_update *u)
{
    int err = kvi_buf_reserve(&w->apply, bytes_of(u));

    if (err)
        return err;
    kvi_buf_clear(&w->apply);
    w->applied = 0;
    w->generation = u->generation;
    for (uint32_t i = 0; i < u->count; i++) {
        const kvi_update_item *item = &u->items[i];
        kvi_wire_object object = {item->space, item->key, kvi_buf_slice(&item->bytes)};

        err = kvi_wire_objects_put(&w->apply, &object);
        KVI_ASSERT(err == KV_OK); /* space was reserved */
        w->applied++;
    }
    return KV_OK;
}

/* Sends the new objects at once to the replicas that were sent the old ones. */
static void send_again(kvi_writer *w)
{
    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_holder *both[2] = {&w->slots[i].primary, &w->slots[i].fallback_holder};

        for (unsigned k = 0; k < 2; k++)
            if (both[k] != w->own && both[k]->state == KVI_HOLDER_SENT)
                both[k]->resend_ns = w->job.cluster->now_ns;
    }
}

static void renewed(kvi_update *u, int err)
{
    kvi_writer *w = u->user;

    w->marking = false;
    if (!err)
        err = take(w, u);
    kvi_update_release(u, w->job.jobs->mem);
    if (err && err != KV_ENOTFOUND && ++w->renewals_failed < KVI_WRITER_HINT_TRIES) {
        kvi_job_wake(&w->job, w->job.cluster->now_ns + KVI_REQUEST_RESEND_NS);
        return;
    }
    if (err)
        give_up_rest(w);
    else
        send_again(w);
    kvi_writer_step(w);
}

bool kvi_writer_renews(kvi_writer *w)
{
    kvi_jobs *jobs = w->job.jobs;
    uint64_t generation = kvi_replication_generation(jobs->replication, w->plan.token);
    kvi_update *u = &w->marker;

    if (w->marking)
        return w->marked == NULL;
    if (w->holds && w->generation < generation) { /* this node's store has refused the version */
        w->generation = generation;
        send_again(w);
    }
    if (w->generation >= generation || w->renewals_failed >= KVI_WRITER_HINT_TRIES ||
        kvi_writer_settled(w))
        return false;
    if (kvi_update_init(u, jobs->mem, w->count)) {
        w->renewals_failed++;
        return true;
    }
    for (uint32_t i = 0; i < w->count; i++) {
        u->items[i].space = w->items[i].space;
        u->items[i].key = w->items[i].key;
    }
    u->token = w->plan.token;
    u->durability = KV_MEMORY;
    u->decide = look;
    u->done = renewed;
    u->user = w;
    w->marking = true;
    w->marked = NULL;
    kvi_update_begin(kvi_replication_updates(jobs->replication), u);
    return true;
}
