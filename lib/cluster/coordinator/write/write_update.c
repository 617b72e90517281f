/*
 * The updates of this node's replica that a write makes (replica/update.h); see write.h. Each
 * function here runs under the lock of the keys, between the read and the write of the objects.
 *
 * All memory that the write needs until its answer, except for messages, is allocated here. So a
 * lack of memory is noticed before anything is written.
 */
#include "cluster/coordinator/write/write.h"
#include "system/base/error.h"

static int make_version(kvi_update *u, size_t *bytes)
{
    kvi_writer *w = u->user;

    if (!w->on_outcome)
        return kvi_error_set(KV_ECANCELED, "the request was canceled before anything was written");
    return kvi_decision_make(&w->decision, u, bytes);
}

/* Makes and stores the version of a write without witnesses. */
static int make(kvi_update *u)
{
    kvi_writer *w = u->user;
    size_t bytes = 0;
    int err = make_version(u, &bytes);

    if (!err)
        err = kvi_replicator_reserve(&w->replicator, bytes);
    w->decision.decided = err == KV_OK;
    return err;
}

/* Makes one version of the write and its group for the witnesses, and stores nothing. */
static int make_for_offer(kvi_update *u)
{
    kvi_writer *w = u->user;
    size_t bytes = 0;
    int err = kvi_write_offer_merge_theirs(&w->offer, u);

    if (!err)
        err = make_version(u, &bytes);
    if (!err)
        err = kvi_group_decide(w, &u->items[0]);
    if (!err)
        err = kvi_group_describe(w);
    if (!err)
        err = kvi_write_offer_take_version(&w->offer, u);
    w->decision.decided = err == KV_OK;
    return err;
}

static int merge_offered(kvi_writer *w, kvi_update *u, uint32_t index, kvi_slice encoded)
{
    kvi_update_item *item = &u->items[index];
    unsigned merged = 0;
    kvi_object offered;
    int err = kvi_update_decode(item);

    kvi_object_init(&offered, w->job.jobs->mem);
    if (!err)
        err = kvi_object_decode(&offered, encoded);
    if (!err && w->offer.reported > 0) {
        err = kvi_write_offer_replace_theirs(&w->offer, u, index, &offered);
        encoded = kvi_slice_of(NULL, 0); /* the object may have changed, so it is encoded again */
    }
    if (!err)
        err = kvi_update_merge(item, &offered, encoded, &merged);
    if (offered.lww && (merged & KVI_MERGE_AHEAD))
        w->decision.superseded = true;
    kvi_object_deinit(&offered);
    return err;
}

/* Returns true if the fast path applies: the first key still has the object from which the version
 * was made. The version includes that object, so it can be stored without a merge. */
static bool is_unchanged(const kvi_writer *w, const kvi_update *u)
{
    return u->items[0].read.unchanged && w->offer.reported == 0 &&
           kvi_shortcut(w->job.cluster->shortcuts, KVI_SHORTCUT_STORE_UNCHANGED);
}

/* Stores the version that was offered. Other nodes may have changed the objects meanwhile. */
static int store_offered(kvi_update *u)
{
    kvi_writer *w = u->user;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    size_t bytes = 0;
    int err = KV_OK;

    KVI_ASSERT(w->offer.version.count == u->count);
    kvi_wire_items_begin(&it, kvi_write_objects_items(&w->offer.version));
    for (uint32_t i = 0; !err && i < u->count && kvi_wire_objects_next(&it, &from); i++)
        err = i == 0 && is_unchanged(w, u) ? kvi_update_replace(&u->items[i], from.object)
                                           : merge_offered(w, u, i, from.object);
    if (err || kvi_writer_stores_as_offered(u))
        return err;
    for (uint32_t i = 0; i < u->count; i++)
        bytes += kvi_write_object_bytes(&u->items[i]);
    return kvi_replicator_reserve(&w->replicator, bytes);
}

static bool has(const kvi_object *o, const kvi_dot *dot)
{
    return o->lww ? kvi_object_max_stamp(o, NULL) >= dot->counter : kvi_vv_covers(&o->seen, dot);
}

/* Finds the version that this node has taken as a witness, or a later one that has replaced it, and
 * changes nothing. KV_EUNAVAILABLE: the store has lost it. For a batch it is enough to find the dot
 * in any one key, because no other key has the dot's actor (session id and birth number). */
static int find_taken(kvi_update *u)
{
    kvi_writer *w = u->user;
    size_t bytes = 0;
    bool found = false;

    for (uint32_t i = 0; i < u->count; i++) {
        if (kvi_object_empty(&u->items[i].object))
            continue;
        bytes += kvi_write_object_bytes(&u->items[i]);
        found = found || has(&u->items[i].object, &w->decision.dot);
    }
    if (!found)
        return kvi_error_set(KV_EUNAVAILABLE, "this node's store has lost the write");
    return kvi_replicator_reserve(&w->replicator, bytes);
}

int kvi_writer_prepare_update(kvi_writer *w, void (*written)(kvi_update *u))
{
    kvi_update *u = &w->update;
    int err;

    KVI_ASSERT(!w->updating && !kvi_writer_has_written(w));
    /* The ring may have changed since the write began. */
    if (!kvi_write_request_may_store(&w->request))
        return kvi_error_set(KV_EUNAVAILABLE, "the ring no longer assigns the key to this node");
    /* Late answers about the previous version must not count for the next one. */
    if (w->offer.rounds > 0 && !w->offer.may_commit) {
        uint64_t old_id = w->job.id;

        err = kvi_job_renew_id(&w->job);
        if (err)
            return err;
        KVI_STORY(w->job.cluster, kvi_write_subject, &w->request, old_id, "make a new version");
    }
    if (u->repeatable && w->state == KVI_WRITER_OFFERING && w->offer.may_commit) {
        kvi_update_repeat(u);
    } else {
        kvi_update_release(u, w->job.jobs->mem);
        err = kvi_write_request_init_update(&w->request, u);
        if (err)
            return err;
    }
    u->user = w;
    kvi_decision_reset(&w->decision);
    if (kvi_write_offer_is_needed(&w->offer)) {
        kvi_group_gather(w);
        u->durability = KV_MEMORY;
        u->generation = kvi_write_offer_their_generation(&w->offer);
        u->repeatable = true;
        u->decide = make_for_offer;
        return KV_OK;
    }
    u->durability = w->request.durability;
    u->hint_for = kvi_replicator_place_own(&w->replicator);
    u->written = written;
    if (w->request.kind == KVI_WRITE_FINISH)
        u->decide = find_taken;
    else
        u->decide = w->offer.may_commit ? store_offered : make;
    u->decodes = u->decide == store_offered;
    return KV_OK;
}
