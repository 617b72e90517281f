/*
 * Keeps a write on this node for a primary that does not have it: a hint, with this node's copy of
 * the objects. One hint is written at a time; see write_replicate.h.
 */
#include "cluster/coordinator/write/write_replicate.h"

/* Merges the version into the local objects again, because this node's copy may be gone: a fallback
 * replica drops its copy together with a hint that it has delivered. */
static int keep_all(kvi_update *u)
{
    kvi_replicator *r = u->user;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, kvi_write_objects_items(&r->version));
    for (uint32_t i = 0; !err && kvi_wire_objects_next(&it, &from); i++) {
        unsigned merged = 0;

        err = kvi_object_merge_encoded(&u->items[i].object, from.object, &merged);
        u->items[i].changed = merged & KVI_MERGE_GAINED;
    }
    return err;
}

/* Returns true if the hint was refused only because this node is still persisting a new tombstone
 * generation, and the write can wait for that. A slow disk may need more time than the usual
 * retries allow. */
static bool awaits_generation(const kvi_replicator *r, const kvi_slot *s, int err)
{
    const kvi_jobs *jobs = r->job->jobs;

    return err == KV_EBUSY && s->hint_waits < KVI_REPLICATOR_RISING_TRIES && !jobs->closing &&
           !r->job->hurried &&
           kvi_generations_is_rising(&jobs->replica->generations, r->request->preflist.token);
}

static void hint_done(kvi_update *u, int err)
{
    kvi_replicator *r = u->user;
    kvi_slot *s = r->hinted;

    r->updating = false;
    r->hinted = NULL;
    kvi_update_release(u, r->job->jobs->mem);
    if (!err)
        s->hint = KVI_WRITE_HINT_WRITTEN;
    else
        s->hint = err == KV_ENOMEM || err == KV_EBUSY ? KVI_WRITE_HINT_NONE : KVI_WRITE_HINT_FAILED;
    if (err) /* an immediate retry would probably fail in the same way */
        s->hint_ns = r->job->cluster->now_ns + KVI_REQUEST_RESEND_NS;
    /* An attempt that only has to wait for a new tombstone generation does not count against the
     * limit. The first one is the exception, because step_slot() retries only if hint_tries > 0. */
    if (s->hint_tries > 1 && awaits_generation(r, s, err)) {
        s->hint_waits++;
        s->hint_tries--;
    }
    kvi_job_run(r->job);
}

void kvi_replicator_hint(kvi_replicator *r, kvi_slot *s)
{
    kvi_jobs *jobs = r->job->jobs;
    kvi_update *u = &r->update;

    if (r->updating || s->hint != KVI_WRITE_HINT_NONE ||
        (jobs->cluster->now_ns < s->hint_ns && !jobs->closing))
        return;
    if (s->hint_tries++ >= KVI_REPLICATOR_UPDATE_TRIES) {
        s->hint = KVI_WRITE_HINT_FAILED;
        return;
    }
    if (kvi_write_request_init_update(r->request, u))
        return; /* tried again when the job is next due */
    u->durability = r->request->durability;
    u->hint_for = s->primary.node;
    u->generation = r->version.generation;
    u->decide = keep_all;
    u->done = hint_done;
    u->user = r;
    r->updating = true;
    r->hinted = s;
    s->hint = KVI_WRITE_HINT_WRITING;
    KVI_WRITE_STORY(r->request, "keep a hint for %s", kvi_job_name(r->job, s->primary.node));
    kvi_update_begin(jobs->replica->updates, u);
}

void kvi_replicator_hint_rest(kvi_replicator *r)
{
    if (kvi_replicator_renews(r))
        return;
    for (unsigned i = 0; i < r->slot_count; i++) {
        kvi_slot *s = &r->slots[i];
        bool own = r->own == &s->primary || r->own == &s->fallback;

        if (kvi_slot_is_settled(s) || (own && kvi_replicator_is_syncing(r)))
            continue;
        if (own) /* this node's store has failed, so it cannot keep a hint for itself */
            s->hint = KVI_WRITE_HINT_FAILED;
        else
            kvi_replicator_hint(r, s);
    }
}
