/*
 * APPLY: merges objects that other nodes send into those of this replica, and sends an object of
 * this replica to another node.
 *
 * 1. All objects of a message are decoded before any of them is used. If one cannot be decoded, the
 *    whole message is refused.
 * 2. The message is copied, because it is borrowed and the update outlives it. For a long message,
 *    the job keeps a reference to its envelope instead (base/shared.h).
 * 3. Each APPLY is answered exactly once, whatever its outcome.
 * 4. Other nodes do not wait for a replica whose disk lags, so their objects pile up there. While
 *    the waiting objects take a quarter of the memory budget, further objects are refused with
 *    KV_EBUSY. The sender repeats them, or keeps a hint. This share of the memory shrinks while the
 *    budget is used up. While writes are throttled, the share is at most what the disk writes in
 *    QUEUE_MS, so that no object waits much longer. Hints and repairs are refused first, even if
 *    writes are not throttled: a backlog of them refills the share at once, and would keep out the
 *    writes that clients wait for.
 * 5. While the disk hangs, objects that would wait for it are refused with KV_EUNAVAILABLE. That
 *    counts as shedding load, too.
 * 6. Ring changes do not wait for clients. So this node does not acknowledge a client's objects if
 *    it has adopted another ring document since they arrived. A new owner may have fetched the key
 *    before the objects were written.
 * 7. The acknowledgement of a hint may have to wait until its owner knows of it (hint_poll.h).
 */
#include "cluster/port/story.h"
#include "cluster/replica/answers/behind.h"
#include "cluster/replica/answers/hint_poll.h"
#include "cluster/replica/replica.h"
#include "cluster/replica/stored/key.h"
#include "cluster/vclock/hlc.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/shared.h"

#define NONE        UINT32_MAX
/* For this long after a ring change, objects from former owners may use the disk reserve. */
#define HANDOVER_NS KVI_HOUR_NS

#define OBJECT_COPIES   2u /* a job holds each object twice: as received, and as stored */
#define APPLIES_DIVISOR 4u /* APPLY jobs in progress may use a quarter of the memory budget */
/* Jobs for hints and repairs leave a quarter of the jobs' memory share free. */
#define RESERVE_DIVISOR 4u
/* This many APPLY jobs are always admitted, whatever their size, so that one can arrive while
 * another is written. */
#define APPLIES_ALWAYS  2u

/* While writes are throttled, APPLY requests are admitted only up to the amount of data that the
 * disk writes in this time. */
#define QUEUE_MS            2000u
#define BACKGROUND_QUEUE_MS 500u

typedef struct apply_object {
    kvi_slice encoded;  /* points into the job's items */
    kvi_object decoded; /* its values borrow from `encoded` */
    kvi_object_room room;
} apply_object;

typedef struct apply_job {
    kvi_replica *replica;
    uint64_t from, id, generation;
    uint64_t epoch, came_ns; /* the ring epoch and the time when the APPLY arrived */
    size_t cost;             /* the job's share of kvi_replica.apply_bytes */
    uint8_t flags;
    bool written;       /* the objects are readable */
    kvi_buf bytes;      /* copy of the items, unless they are in `shared` */
    kvi_shared *shared; /* reference to the shared buffer with the items, or NULL */
    uint32_t count;
    /* The index of an item whose stored last-write-wins timestamp beats the incoming one, or NONE.
     * Of several such items, it is the one with the newest stored timestamp. */
    uint32_t newer;
    uint64_t newer_stamp; /* the stored timestamp of the item at index `newer` */
    kvi_held_ack held;
    kvi_update update;
    apply_object incoming[]; /* one for each item */
} apply_job;

static kvi_story_subject subject(const void *of)
{
    const apply_job *job = of;
    const kvi_update_item *first = &job->update.items[0];

    return (kvi_story_subject){
        job->replica->effects, job->replica->cluster, "replica", job->id, first->space, first->key};
}

static void answer(kvi_replica *r, uint64_t to, uint64_t id, int err, uint8_t durability,
                   kvi_slice newer)
{
    kvi_wire_message m;

    m.kind = KVI_WIRE_APPLY_ACK;
    m.u.apply_ack = (kvi_wire_apply_ack){id, err, durability, newer};
    kvi_replica_answer(r, to, &m);
}

static size_t job_bytes(uint32_t count)
{
    return sizeof(apply_job) + count * sizeof(apply_object);
}

static void free_apply_job(apply_job *job)
{
    const kvi_mem *mem = job->replica->mem;

    kvi_update_release(&job->update, mem);
    for (uint32_t i = 0; i < job->count; i++)
        kvi_object_deinit(&job->incoming[i].decoded);
    kvi_buf_deinit(&job->bytes);
    kvi_shared_unref(job->shared);
    job->replica->jobs--;
    job->replica->applies--;
    job->replica->apply_bytes -= job->cost;
    kvi_mem_free_sized(mem, job, job_bytes(job->count));
}

/* --- the update ------------------------------------------------------------------------------ */

static int merge_one(apply_job *job, uint32_t i, bool *newer)
{
    kvi_update_item *item = &job->update.items[i];
    unsigned merged = 0;
    uint64_t stamp;
    int err = kvi_update_merge(item, &job->incoming[i].decoded, job->incoming[i].encoded, &merged);

    if (err)
        return err;
    *newer = item->object.lww && !item->changed && (merged & KVI_MERGE_AHEAD) &&
             !(job->flags & KVI_WIRE_APPLY_HANDOFF);
    if (!*newer)
        return KV_OK;
    stamp = kvi_object_max_stamp(&item->object, NULL);
    if (job->newer == NONE || stamp > job->newer_stamp) {
        job->newer = i;
        job->newer_stamp = stamp;
    }
    return KV_OK;
}

static int apply_decide(kvi_update *u)
{
    apply_job *job = u->user;
    uint32_t refused = 0;

    for (uint32_t i = 0; i < u->count; i++) {
        bool newer = false;
        int err = merge_one(job, i, &newer);

        if (err)
            return err;
        refused += newer;
    }
    if (refused == u->count) /* all objects were refused, so write no hint */
        u->hint_for = 0;
    return KV_OK;
}

/* Reports the current tombstone generation to the sender of an outdated object. For a client's
 * write, also reports it to the other primaries, because the write's coordinator needs those
 * primaries' objects to resend the write with the new generation (write/write_renew.c). */
static void report_generation(const apply_job *job)
{
    kvi_generations *g = &job->replica->generations;
    const kvi_cluster *c = job->replica->cluster;

    if (job->flags == 0)
        kvi_generations_send_between(g, job->update.token, job->update.token);
    if (job->from != c->self)
        kvi_generations_send(g, job->from, job->update.token);
}

/* Handles a failed update. Returns the value for the `durability` field of its
 * kvi_wire_apply_ack. */
KVI_COLD static uint8_t note_failure(const apply_job *job, int err, uint8_t reached)
{
    kvi_replica *r = job->replica;

    if (err == KV_EBUSY && !job->written &&
        job->generation < kvi_generations_floor(&r->generations, job->update.token)) {
        report_generation(job);
        return KVI_WIRE_ACK_OUTDATED;
    }
    if (job->flags == 0)
        kvi_replica_note_absence(r->cluster);
    return job->written || job->update.write.err == KV_EIO ? reached : KVI_WIRE_ACK_UNSTORED;
}

static void apply_written(kvi_update *u)
{
    ((apply_job *)u->user)->written = true;
}

static void finish(apply_job *job, int err)
{
    kvi_update *u = &job->update;
    kvi_replica *r = job->replica;
    const kvi_cluster *c = r->cluster;
    uint8_t reached = !c->logged ? KV_MEMORY : u->durability == KV_DISK ? KV_DISK : KV_OS;
    kvi_slice newer = {NULL, 0};

    r->stats.applied += err ? 0 : u->count;
    if (err) {
        reached = note_failure(job, err, reached);
    } else if (KVI_UNLIKELY(job->epoch != kvi_ring_epoch(c->ring)) && job->from != c->self &&
               !kvi_ring_member_of(c->ring, job->from)) {
        err = KV_EBUSY;
    } else if (job->newer != NONE) {
        newer = kvi_buf_slice(&u->items[job->newer].bytes);
        err = KV_ECONFLICT;
    } else if (r->forward_latency && job->flags == 0 && job->from != c->self) {
        kvi_histogram_add(r->forward_latency, c->now_ns - job->came_ns);
    }
    if (!(job->flags & KVI_WIRE_APPLY_HANDOFF))
        KVI_STORY(c, subject, job, 0, "%s for %s%s%s", err ? "not stored" : "stored",
                  kvi_story_name(c, job->from),
                  err           ? ": "
                  : u->hint_for ? ", with a hint"
                                : "",
                  err ? kvi_error_name(err) : "");
    answer(r, job->from, job->id, err, reached, newer);
    free_apply_job(job);
}

static void release(kvi_held_ack *held, bool answers)
{
    apply_job *job = KVI_CONTAINER_OF(held, apply_job, held);

    if (answers)
        finish(job, KV_OK);
    else
        free_apply_job(job);
}

static void apply_done(kvi_update *u, int err)
{
    apply_job *job = u->user;

    job->held.release = release;
    if (KVI_LIKELY(!u->hint_for) || err ||
        !kvi_hint_poll_holds(job->replica, u->hint_for, &job->held))
        finish(job, err);
}

/* --- receiving ------------------------------------------------------------------------------- */

static int check_apply_memory(kvi_replica *r, const kvi_wire_apply *m)
{
    kvi_cluster *c = r->cluster;
    bool background = m->flags != 0;
    uint64_t share;

    if (r->applies < APPLIES_ALWAYS || r->budget == 0)
        return KV_OK;
    share = kvi_answer_share(r, r->budget / APPLIES_DIVISOR);
    if (background)
        share -= kvi_min_u64(share, share / RESERVE_DIVISOR + OBJECT_COPIES * m->items.bytes.len);
    if (KVI_UNLIKELY(c->backpressure.rate > 0))
        share = kvi_min_u64(share, OBJECT_COPIES * c->backpressure.rate *
                                       (background ? BACKGROUND_QUEUE_MS : QUEUE_MS) / 1000);
    if (r->apply_bytes <= share)
        return KV_OK;
    if (!background)
        c->backpressure.shedding_until_ns = c->now_ns + KVI_BACKPRESSURE_NS;
    r->stats.jobs_refused++;
    return kvi_error_set(KV_EBUSY, "the objects of other nodes use up their share of the memory");
}

static int check_message(kvi_replica *r, const kvi_wire_apply *m)
{
    kvi_cluster *c = r->cluster;
    int err;

    if (kvi_cluster_would_hang(c, m->durability)) {
        c->backpressure.shedding_until_ns = c->now_ns + KVI_BACKPRESSURE_NS;
        return kvi_error_set(KV_EUNAVAILABLE, "the disk of this node hangs");
    }
    err = kvi_answer_check_ready(r);
    if (!err)
        err = check_apply_memory(r, m);
    if (err)
        return err;
    if (m->items.count > KVI_UPDATE_KEYS_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "an APPLY request has %u objects, more than the fixed limit of %u",
                             (unsigned)m->items.count, KVI_UPDATE_KEYS_MAX);
    if (m->items.count == 0 || m->durability > KV_DISK ||
        (m->flags & ~(unsigned)(KVI_WIRE_APPLY_REPAIR | KVI_WIRE_APPLY_HANDOFF)))
        return kvi_error_set(
            KV_EINVAL, "an APPLY request has no objects, unknown flags or an unknown durability");
    /* Refuse a hint for a node that is not in this node's ring, because handoff would discard
     * it. */
    if (m->hint_for && m->hint_for != c->self && !kvi_ring_member_of(c->ring, m->hint_for))
        return kvi_error_set(KV_EBUSY, "a hint is for a node that is not in the ring known here");
    return KV_OK;
}

/* Adds a key to the set, or fails if it is there. If two different keys have the same hash, the
 * later one moves to the next hash. */
static int add_distinct(kvi_map *seen, kvi_update_item *item)
{
    uint64_t hash = kvi_hash64(item->key.data, item->key.len, item->space);
    const kvi_update_item *other;

    while ((other = kvi_map_find(seen, hash)) != NULL) {
        if (other->space == item->space && kvi_slice_eq(other->key, item->key))
            return kvi_error_set(KV_EINVAL, "an APPLY request has the same key twice");
        hash = kvi_mix64(hash + 1);
    }
    return kvi_map_insert(seen, hash, item);
}

KVI_NOINLINE static int check_distinct(apply_job *job)
{
    kvi_map seen;
    int err = KV_OK;

    kvi_map_init(&seen, job->replica->mem);
    for (uint32_t i = 0; !err && i < job->count; i++)
        err = add_distinct(&seen, &job->update.items[i]);
    kvi_map_deinit(&seen);
    return err;
}

static int take_object(apply_job *job, uint32_t i, const kvi_wire_object *from, uint64_t token)
{
    kvi_replica *r = job->replica;

    if (!kvi_key_holds_data(from->space) || kvi_ring_token(r->cluster->ring, from->key) != token)
        return kvi_error_set(KV_EINVAL,
                             "an object is in no data keyspace, or has another token than its key");
    if (kvi_cluster_is_strong(r->cluster, from->space))
        return kvi_error_set(KV_EINVAL, "objects of strong keyspaces are not merged");
    job->update.items[i].space = from->space;
    job->update.items[i].key = from->key;
    job->incoming[i].encoded = from->object;
    kvi_object_init_in(&job->incoming[i].decoded, r->mem, &job->incoming[i].room);
    return kvi_replica_decode(r, &job->incoming[i].decoded, from->object);
}

/* Sets *kept to the message's items, copied or referenced so that they live as long as the job. */
static int keep_items(apply_job *job, const kvi_wire_apply *m, kvi_slice *kept)
{
    int err;

    if (KVI_UNLIKELY(m->shared)) {
        job->shared = kvi_shared_ref(m->shared);
        *kept = m->items.bytes;
        return KV_OK;
    }
    err = kvi_buf_set(&job->bytes, m->items.bytes.data, m->items.bytes.len);
    *kept = kvi_buf_slice(&job->bytes);
    return err;
}

static int take_items(apply_job *job, const kvi_wire_apply *m)
{
    const kvi_mem *mem = job->replica->mem;
    kvi_wire_items items = {m->items.count, {NULL, 0}};
    kvi_wire_items_iter it;
    kvi_wire_object object;
    uint32_t i = 0;
    int err = keep_items(job, m, &items.bytes);

    if (!err)
        err = kvi_update_init(&job->update, mem, m->items.count);
    if (err)
        return err;
    kvi_wire_items_begin(&it, items);
    for (; !err && kvi_wire_objects_next(&it, &object); i++)
        err = take_object(job, i, &object, m->token);
    return err || job->count == 1 ? err : check_distinct(job);
}

static int new_apply_job(kvi_replica *r, uint64_t from, const kvi_wire_apply *m, apply_job **out)
{
    int err = check_message(r, m);
    apply_job *job;

    if (err)
        return err;
    job = kvi_mem_zalloc(r->mem, 1, job_bytes(m->items.count));
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an APPLY request");
    r->jobs++;
    r->applies++;
    job->cost = OBJECT_COPIES * m->items.bytes.len;
    r->apply_bytes += job->cost;
    job->replica = r;
    job->from = from;
    job->id = m->id;
    job->generation = m->generation;
    job->epoch = kvi_ring_epoch(r->cluster->ring);
    job->came_ns = r->cluster->now_ns;
    job->flags = m->flags;
    job->newer = NONE;
    job->count = m->items.count;
    kvi_buf_init(&job->bytes, r->mem);
    err = take_items(job, m);
    if (err) {
        free_apply_job(job);
        return err;
    }
    job->update.token = m->token;
    job->update.durability = kvi_cluster_durability(r->cluster, m->durability);
    job->update.hint_for = m->hint_for;
    job->update.generation = m->generation;
    job->update.for_client = true;
    *out = job;
    return KV_OK;
}

/* Returns true if the sender may have owned the key until a recent ring change. Only then may its
 * objects use the disk reserve. Objects that arrive long after the ring change are hints, which can
 * wait for space. */
static bool is_handed_over(const kvi_replica *r, uint64_t from, const kvi_wire_apply *m)
{
    const kvi_cluster *c = r->cluster;
    const kvi_ring_space *space = kvi_ring_space_of(c->ring, m->space);

    return space && c->plan_ns != 0 && c->now_ns - c->plan_ns < HANDOVER_NS &&
           !kvi_ring_is_holder(c->ring, kvi_ring_partition(c->ring, m->token), space->placement,
                               from);
}

void kvi_apply_receive(kvi_replica *r, uint64_t from, const kvi_wire_apply *m)
{
    apply_job *job = NULL;
    int err = new_apply_job(r, from, m, &job);

    if (m->flags == KVI_WIRE_APPLY_BACKLOG || (err && m->flags == 0))
        kvi_replica_note_absence(r->cluster);
    if (err) {
        answer(r, from, m->id, err, KVI_WIRE_ACK_UNSTORED, kvi_slice_of(NULL, 0));
        return;
    }
    job->update.handed_over = (m->flags & KVI_WIRE_APPLY_HANDOFF) && is_handed_over(r, from, m);
    job->update.decide = apply_decide;
    job->update.written = apply_written;
    job->update.done = apply_done;
    job->update.user = job;
    kvi_update_begin(r->updates, &job->update);
}

/* --- sending --------------------------------------------------------------------------------- */

int kvi_apply_send(kvi_replica *r, uint64_t to, uint64_t id, uint64_t token, uint64_t generation,
                   const kvi_wire_object *object, uint8_t flags)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    kvi_buf items;
    int err;

    if (generation < kvi_generations_own(&r->generations, token))
        return kvi_error_set(KV_EBUSY, "an object is older than the last tombstone collection");
    kvi_buf_init(&items, r->mem);
    err = kvi_wire_objects_put(&items, object);
    if (!err) {
        m.u.apply.id = id;
        m.u.apply.space = object->space;
        m.u.apply.token = token;
        m.u.apply.durability = KV_DISK;
        m.u.apply.flags = flags;
        m.u.apply.generation = generation;
        m.u.apply.items.count = 1;
        m.u.apply.items.bytes = kvi_buf_slice(&items);
        r->effects->ops->send(r->effects, to, &m);
    }
    kvi_buf_deinit(&items);
    return err;
}
