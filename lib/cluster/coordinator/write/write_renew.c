/*
 * Renews a write that is being replicated when a tombstone collection begins
 * (replica/generations.h). Replicas then refuse its object, which was read in the old generation.
 * This node's replica holds the version, or a later one that has replaced it, so the object is read
 * and sent again. If this node's store has refused a version that a witness has taken, its keys are
 * still pinned (kvi_gc_hold_begin()), and it is sent unchanged.
 *
 * A part of the write may be gone from this node: a fallback replica drops its copy once it has
 * delivered the hint to the primary. The remaining part must not be acknowledged as the whole
 * write, so replication stops. The other replicas get the write from that primary, through
 * anti-entropy.
 */
#include "cluster/coordinator/write/write_replicate.h"
#include "system/base/error.h"

/* Checks the stored objects, and changes nothing. KV_ENOTFOUND: for some key, this node has neither
 * the version nor a later one. */
static int check_stored(kvi_update *u)
{
    kvi_replicator *r = u->user;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, kvi_write_objects_items(&r->version));
    for (uint32_t i = 0; !err && kvi_wire_objects_next(&it, &from); i++) {
        unsigned merged = 0;
        kvi_object sent;

        kvi_object_init(&sent, r->job->jobs->mem);
        err = kvi_object_decode(&sent, from.object);
        if (!err)
            err = kvi_object_merge(&sent, &u->items[i].object, &merged);
        if (!err && (merged & KVI_MERGE_AHEAD))
            err = kvi_error_set(KV_ENOTFOUND, "a fallback replica has already delivered its copy");
        if (sent.lww && (merged & KVI_MERGE_GAINED))
            r->decision->superseded = true;
        kvi_object_deinit(&sent);
    }
    return err;
}

static void give_up_rest(kvi_replicator *r)
{
    r->fallbacks_used = UINT32_MAX;
    for (unsigned i = 0; i < r->slot_count; i++) {
        kvi_slot *s = &r->slots[i];

        if (&s->primary != r->own && s->primary.state != KVI_HOLDER_HELD)
            s->primary.state = KVI_HOLDER_FAILED;
        if (&s->fallback != r->own && s->fallback.state != KVI_HOLDER_HELD)
            s->fallback.state = KVI_HOLDER_FAILED;
        if (s->hint == KVI_WRITE_HINT_NONE)
            s->hint = KVI_WRITE_HINT_FAILED;
    }
}

static size_t bytes_of(const kvi_update *u)
{
    size_t bytes = 0;

    for (uint32_t i = 0; i < u->count; i++)
        bytes += u->items[i].key.len + u->items[i].bytes.len + KVI_WRITE_OBJECT_EXTRA;
    return bytes;
}

void kvi_replicator_take_version(kvi_replicator *r, const kvi_update *u)
{
    kvi_write_objects_clear(&r->version);
    r->version.generation = u->generation;
    for (uint32_t i = 0; i < r->request->count; i++) {
        const kvi_update_item *item = &u->items[i];
        kvi_wire_object object = {item->space, item->key, kvi_buf_slice(&item->bytes)};
        int err = kvi_wire_objects_put(&r->version.bytes, &object);

        KVI_ASSERT(err == KV_OK);
        r->version.count++;
    }
}

static void send_again(kvi_replicator *r)
{
    for (unsigned i = 0; i < r->slot_count; i++) {
        kvi_holder *both[2] = {&r->slots[i].primary, &r->slots[i].fallback};

        for (unsigned k = 0; k < 2; k++)
            if (both[k] != r->own && both[k]->state == KVI_HOLDER_SENT)
                both[k]->resend.due_ns = r->job->cluster->now_ns;
    }
}

static void renewed(kvi_update *u, int err)
{
    kvi_replicator *r = u->user;

    r->updating = false;
    if (!err)
        err = kvi_replicator_reserve(r, bytes_of(u));
    if (!err)
        kvi_replicator_take_version(r, u);
    kvi_update_release(u, r->job->jobs->mem);
    if (err && err != KV_ENOTFOUND && ++r->renewals_failed < KVI_REPLICATOR_UPDATE_TRIES) {
        kvi_job_wake(r->job, r->job->cluster->now_ns + KVI_REQUEST_RESEND_NS);
        return;
    }
    if (err)
        give_up_rest(r);
    else
        send_again(r);
    kvi_job_run(r->job);
}

bool kvi_replicator_renews(kvi_replicator *r)
{
    kvi_jobs *jobs = r->job->jobs;
    uint64_t generation = kvi_write_request_generation(r->request);
    kvi_update *u = &r->update;

    if (r->updating)
        return r->hinted == NULL;
    if (r->offer->held > 0 && r->version.generation < generation) {
        r->version.generation = generation;
        send_again(r);
    }
    if (r->version.generation >= generation || r->renewals_failed >= KVI_REPLICATOR_UPDATE_TRIES ||
        kvi_replicator_is_settled(r))
        return false;
    if (kvi_write_request_init_update(r->request, u)) {
        r->renewals_failed++;
        return true;
    }
    u->durability = KV_MEMORY;
    u->decide = check_stored;
    u->done = renewed;
    u->user = r;
    r->updating = true;
    r->hinted = NULL;
    KVI_WRITE_STORY(r->request, "a tombstone collection has begun: read it again");
    kvi_update_begin(jobs->replica->updates, u);
    return true;
}
