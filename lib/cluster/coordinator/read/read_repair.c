/*
 * Read repair: after the answer of a read, sends the merged object to replicas that had another
 * version; see read.h. A repair may fail, and is then left to anti-entropy. A client that may only
 * read repairs nothing, because a replica cannot tell a repair from a write.
 */
#include "cluster/coordinator/read/read.h"
#include "system/base/error.h"

/* Marks the primaries whose version differs from `merged`. A fallback replica is not repaired: its
 * copy is delivered to the primary by hinted handoff. */
static bool mark_stale(kvi_reader *r)
{
    uint64_t digest = kvi_object_digest(kvi_buf_slice(&r->merged));
    bool any = false;

    for (unsigned i = 0; i < r->preflist.n; i++) {
        kvi_read_replica *p = &r->replicas[i];

        p->stale =
            p->primary && (p->state == KVI_REPLICA_NOTHING ||
                           ((p->state == KVI_REPLICA_DIGEST || p->state == KVI_REPLICA_OBJECT) &&
                            p->digest != digest));
        any = any || p->stale;
    }
    return any;
}

static void add_others(kvi_reader *r)
{
    const kvi_cluster *cluster = r->job.cluster;
    kvi_preflist preflist;

    if (!kvi_ring_target(cluster->ring) || kvi_preflist_init(cluster, r->space, r->r, 0, &preflist))
        return;
    kvi_preflist_fill(cluster, r->preflist.token, &preflist);
    kvi_preflist_add_fallbacks(cluster, &preflist);
    for (unsigned i = 0; i < preflist.holders; i++)
        if (preflist.lists[i] == KVI_PREFLIST_OTHER &&
            kvi_preflist_index(&r->preflist, preflist.nodes[i]) >= r->preflist.n)
            r->others[r->other_count++] = (kvi_reader_other){preflist.nodes[i], true, 0};
}

/* Returns the tombstone generation of the merged object: the lowest generation among the objects
 * that were merged. */
static uint64_t oldest(const kvi_reader *r)
{
    uint64_t least = KVI_GENERATION_FRESH;

    for (unsigned i = 0; i < r->preflist.count; i++)
        if (r->replicas[i].state == KVI_REPLICA_OBJECT)
            least = kvi_min_u64(least, r->replicas[i].generation);
    return least;
}

static int decide(kvi_update *u)
{
    kvi_reader *r = u->user;
    unsigned merged;
    int err = kvi_object_merge(&u->items[0].object, &r->fresh, &merged);

    u->items[0].changed = !err && (merged & KVI_MERGE_GAINED);
    return err;
}

static void updated(kvi_update *u, int err)
{
    kvi_reader *r = u->user;

    (void)err;
    r->updating = false;
    kvi_job_run(&r->job);
}

static void repair_own(kvi_reader *r)
{
    kvi_jobs *jobs = r->job.jobs;
    kvi_update *u = &r->update;

    if (kvi_object_decode(&r->fresh, kvi_buf_slice(&r->merged)) || kvi_update_init(u, jobs->mem, 1))
        return;
    u->items[0].space = r->space;
    u->items[0].key = r->key;
    u->token = r->preflist.token;
    u->durability = kvi_cluster_durability(jobs->cluster, 0);
    u->generation = r->generation;
    u->decide = decide;
    u->done = updated;
    u->user = r;
    r->updating = true;
    KVI_READ_STORY(r, "repair this node");
    kvi_update_begin(jobs->replica->updates, u);
}

static size_t bytes_held(const kvi_reader *r)
{
    size_t bytes = sizeof *r + r->merged.cap + r->objects.cap;

    for (unsigned i = 0; i < r->preflist.count; i++)
        bytes += kvi_max_size(r->replicas[i].copy.cap, r->replicas[i].object.len);
    return bytes;
}

bool kvi_reader_repair_begin(kvi_reader *r, const kvi_object *merged)
{
    kvi_coordinator *c = kvi_coordinator_of(&r->job);
    kvi_wire_object object;

    if (kvi_object_empty(merged) || c->jobs.closing || c->jobs.cluster->role == KV_ROLE_READER ||
        c->repairs >= KVI_READER_REPAIRS_MAX)
        return false;
    kvi_buf_init(&r->merged, c->jobs.mem);
    kvi_buf_init(&r->objects, c->jobs.mem);
    if (kvi_object_encode(merged, &r->merged) || !mark_stale(r))
        return false;
    object.space = r->space;
    object.key = r->key;
    object.object = kvi_buf_slice(&r->merged);
    if (kvi_wire_objects_put(&r->objects, &object))
        return false;
    r->generation = oldest(r);
    r->repairing = true;
    kvi_object_init(&r->fresh, c->jobs.mem);
    c->repairs++;
    kvi_backlog_enter(&r->job, bytes_held(r));
    c->jobs.stats.read_repairs++;
    r->repair.due_ns = c->jobs.cluster->now_ns;
    add_others(r);
    for (unsigned i = 0; i < r->preflist.n; i++) {
        if (!r->replicas[i].stale || r->replicas[i].node != c->jobs.cluster->self)
            continue;
        r->replicas[i].stale = false;
        repair_own(r);
    }
    for (unsigned i = 0; i < r->other_count; i++) {
        if (r->others[i].node != c->jobs.cluster->self)
            continue;
        r->others[i].stale = false;
        repair_own(r);
    }
    return true;
}

void kvi_reader_repair_end(kvi_reader *r)
{
    if (r->repairing) {
        kvi_coordinator_of(&r->job)->repairs--;
        kvi_update_release(&r->update, r->job.jobs->mem);
        kvi_object_deinit(&r->fresh);
    }
    kvi_buf_deinit(&r->merged);
    kvi_buf_deinit(&r->objects);
}

static void send(kvi_reader *r, uint64_t node)
{
    kvi_jobs *jobs = r->job.jobs;
    kvi_wire_message m = {0};

    KVI_READ_STORY(r, "repair %s", kvi_job_name(&r->job, node));
    m.kind = KVI_WIRE_APPLY;
    m.u.apply.id = r->job.id;
    m.u.apply.space = r->space;
    m.u.apply.token = r->preflist.token;
    m.u.apply.durability = kvi_cluster_durability(jobs->cluster, 0);
    m.u.apply.flags = KVI_WIRE_APPLY_REPAIR;
    m.u.apply.generation = r->generation;
    m.u.apply.items.count = 1;
    m.u.apply.items.bytes = kvi_buf_slice(&r->objects);
    jobs->effects->ops->send(jobs->effects, node, &m);
}

static void repair(kvi_reader *r, uint64_t node, bool *stale, uint8_t *repairs)
{
    if (*repairs >= KVI_READER_REPAIR_SENDS) {
        *stale = false;
        return;
    }
    (*repairs)++;
    send(r, node);
}

static bool awaits_answer(kvi_reader *r)
{
    for (unsigned i = 0; i < r->preflist.n; i++)
        if (r->replicas[i].stale && r->replicas[i].repairs > 0 &&
            kvi_retry_awaits_answer(&r->repair, r->job.cluster, r->replicas[i].node, r->job.id))
            return true;
    for (unsigned i = 0; i < r->other_count; i++)
        if (r->others[i].stale && r->others[i].repairs > 0 &&
            kvi_retry_awaits_answer(&r->repair, r->job.cluster, r->others[i].node, r->job.id))
            return true;
    return false;
}

bool kvi_reader_repair(kvi_reader *r)
{
    kvi_jobs *jobs = r->job.jobs;
    uint64_t now_ns = jobs->cluster->now_ns;
    bool due = kvi_retry_is_due(&r->repair, now_ns) && !awaits_answer(r), waits = false;

    if (r->generation < kvi_generations_own(&jobs->replica->generations, r->preflist.token))
        /* Give up: the object predates a tombstone collection, and could revive deleted values. */
        return true;
    for (unsigned i = 0; i < r->preflist.n; i++) {
        kvi_read_replica *p = &r->replicas[i];

        if (p->stale && due)
            repair(r, p->node, &p->stale, &p->repairs);
        waits = waits || p->stale;
    }
    for (unsigned i = 0; i < r->other_count; i++) {
        kvi_reader_other *p = &r->others[i];

        if (p->stale && due)
            repair(r, p->node, &p->stale, &p->repairs);
        waits = waits || p->stale;
    }
    if (due)
        kvi_retry_tried(&r->repair, KVI_REQUEST_BACKOFF, now_ns);
    if (waits)
        kvi_job_wake(&r->job, r->repair.due_ns);
    return !waits;
}

void kvi_reader_repaired(kvi_reader *r, uint64_t from, const kvi_wire_apply_ack *ack)
{
    for (unsigned i = 0; i < r->preflist.n; i++)
        if (r->replicas[i].node == from && !kvi_error_is_temporary(ack->err))
            r->replicas[i].stale = false;
    for (unsigned i = 0; i < r->other_count; i++)
        if (r->others[i].node == from && !kvi_error_is_temporary(ack->err))
            r->others[i].stale = false;
}
