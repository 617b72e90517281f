/*
 * Records what each replica of a read has answered, and whether that is complete; see read.h.
 */
#include "cluster/coordinator/read/read.h"
#include "cluster/replica/incomplete.h"

static inline void take_failure(kvi_reader *r, kvi_read_replica *p, int err)
{
    p->state = KVI_REPLICA_FAILED;
    r->failure = err;
}

/* Records that a replica has no object. `owned` is true if the replica is a primary by its own ring
 * document. Otherwise it may have deleted the object, so its answer does not count. */
static void take_nothing(kvi_read_replica *p, bool owned)
{
    p->state = KVI_REPLICA_NOTHING;
    p->primary = p->primary && owned;
}

static inline void take_object(kvi_reader *r, kvi_read_replica *p)
{
    int err = kvi_object_decode(&r->decoded, kvi_buf_slice(&p->object));

    if (err) {
        take_failure(r, p, err);
        return;
    }
    r->decoded_of = p;
    p->state = KVI_REPLICA_OBJECT;
    p->digest = kvi_object_digest(kvi_buf_slice(&p->object));
}

KVI_NOINLINE static void copy_object(kvi_reader *r, kvi_read_replica *p, kvi_slice object)
{
    int err = kvi_buf_set(&p->object, object.data, object.len);

    if (err)
        take_failure(r, p, err);
    else
        take_object(r, p);
}

static const char *standing(const kvi_read_replica *p)
{
    switch (p->state) {
    case KVI_REPLICA_NOTHING:
        return p->primary ? "has nothing" : "has nothing, which does not count";
    case KVI_REPLICA_DIGEST:
        return "has given its digest";
    case KVI_REPLICA_OBJECT:
        return "has given its object";
    case KVI_REPLICA_FAILED:
        return "has failed";
    default:
        return "has not given its object yet";
    }
}

static void note_time(const kvi_reader *r, const kvi_read_replica *p)
{
    if (p->peer)
        kvi_latency_took(&p->peer->latency, p->asked_ns, r->job.cluster->now_ns);
}

void kvi_reader_take_warning(kvi_reader *r, kvi_read_replica *p)
{
    KVI_READ_STORY(r, "%s refuses puts, and may lack writes", kvi_job_name(&r->job, p->node));
    p->incomplete = r->any_incomplete = true;
}

void kvi_reader_take_own(kvi_reader *r)
{
    kvi_read_replica *p = r->own;

    r->heard = true;
    note_time(r, p);
    if (kvi_replica_is_incomplete(r->job.cluster, r->space))
        kvi_reader_take_warning(r, p);
    if (r->read.err == KV_ENOTFOUND)
        take_nothing(p, kvi_cluster_holds(r->job.cluster, r->space, r->preflist.token));
    else if (r->read.err)
        take_failure(r, p, r->read.err);
    else
        take_object(r, p);
    KVI_READ_STORY(r, "this node %s", standing(p));
}

void kvi_reader_take_answer(kvi_reader *r, kvi_read_replica *p, const kvi_wire_read_answer *a)
{
    if (p->resend.tries == 1)
        note_time(r, p);
    r->heard = true;
    p->generation = a->generation;
    if (a->err && kvi_error_is_temporary(a->err)) {
        p->slow = true; /* the error is temporary, so the replica is asked again later */
    } else if (a->err) {
        take_failure(r, p, a->err);
    } else if (a->holds == KVI_WIRE_HOLDS_NONE || a->holds == KVI_WIRE_HOLDS_NOT_OWNED) {
        take_nothing(p, a->holds == KVI_WIRE_HOLDS_NONE);
    } else if (a->holds == KVI_WIRE_HOLDS_OBJECT) {
        copy_object(r, p, a->object);
    } else if (!p->full) {
        p->state = KVI_REPLICA_DIGEST;
        p->digest = a->digest;
    } /* a digest is ignored if the replica has since been asked for its object */
    KVI_READ_STORY(r, "%s %s", kvi_job_name(&r->job, p->node), standing(p));
}

void kvi_reader_drop_answers(kvi_reader *r)
{
    KVI_ASSERT(!r->reading);
    for (unsigned i = 0; i < r->preflist.count; i++)
        kvi_buf_deinit(&r->replicas[i].object);
    memset(r->replicas, 0, sizeof r->replicas);
    r->decoded_of = r->own = NULL;
    r->any_incomplete = false;
    r->failure = KV_OK;
    r->preflist.count = 0;
}

bool kvi_reader_needs_more(kvi_reader *r, uint32_t settled, uint32_t *unasked)
{
    const kvi_cluster *cluster = r->job.cluster;
    unsigned complete = 0, hoped = 0;
    uint32_t open = 0;

    *unasked = 0;
    if (r->further_until_ns == 0)
        r->further_until_ns = cluster->now_ns + (r->deadline_ns - cluster->now_ns) / 2;
    for (unsigned i = 0; i < r->preflist.count; i++) {
        const kvi_read_replica *p = &r->replicas[i];

        if (settled >> i & 1) {
            complete += p->primary && !p->incomplete;
        } else if (p->state != KVI_REPLICA_FAILED && kvi_node_reachable(cluster, p->node)) {
            hoped += p->primary && !p->incomplete && !p->slow;
            *(p->state == KVI_REPLICA_UNASKED ? unasked : &open) |= UINT32_C(1) << i;
        }
    }
    if (complete + hoped >= r->r || (r->flags & KV_PRIMARIES_ONLY))
        *unasked &= (UINT32_C(1) << r->preflist.n) - 1;
    return complete < r->r && (open | *unasked) != 0 && cluster->now_ns < r->further_until_ns;
}

static bool has_answered(const kvi_read_replica *p)
{
    return p->state == KVI_REPLICA_NOTHING || p->state == KVI_REPLICA_DIGEST ||
           p->state == KVI_REPLICA_OBJECT;
}

uint64_t kvi_reader_latest(const kvi_reader *r)
{
    uint64_t generation = 0;

    for (unsigned i = 0; i < r->preflist.count; i++)
        if (has_answered(&r->replicas[i]))
            generation = kvi_max_u64(generation, r->replicas[i].generation);
    return generation;
}

uint32_t kvi_reader_outdated(const kvi_reader *r)
{
    uint64_t generation = kvi_reader_latest(r);
    uint32_t outdated = 0;

    for (unsigned i = 0; i < r->preflist.count; i++) {
        const kvi_read_replica *p = &r->replicas[i];

        if (has_answered(p) && p->generation < generation && p->known_generation < generation)
            outdated |= UINT32_C(1) << i;
    }
    return outdated;
}

int kvi_reader_merge_all(const kvi_reader *r, kvi_object *into)
{
    int err = KV_OK;

    for (unsigned i = 0; i < r->preflist.count && !err; i++) {
        const kvi_read_replica *p = &r->replicas[i];
        unsigned merged;

        if (p->state == KVI_REPLICA_OBJECT)
            err = kvi_object_merge_encoded(into, kvi_buf_slice(&p->object), &merged);
    }
    return err;
}
