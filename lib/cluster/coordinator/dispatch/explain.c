/*
 * Asks all nodes of a key what they store of it; see the header for the contract.
 */
#include "cluster/coordinator/dispatch/explain.h"

#include "cluster/coordinator/impl.h"
#include "cluster/replica/stored/key.h"
#include "cluster/replica/stored/register.h"
#include "cluster/vclock/object.h"
#include "system/base/error.h"

typedef struct question {
    bool answered;
    kvi_retry resend; /* counts the requests since the node last became reachable */
} question;

typedef struct explainer {
    kvi_job job;
    kvi_explain *ask; /* the caller's request; NULL after its `done` was called */
    uint64_t deadline_ns;
    bool placed; /* the nodes are chosen */
    uint64_t token;
    unsigned asked; /* the first `asked` nodes of ask->replicas are to be asked */
    question questions[KVI_EXPLAIN_MAX];

    /* The next three fields are for reading this node's own replica. */
    kvi_buf physical, object;
    kvi_store_read read;
    bool reading;
} explainer;

/* --- answers ---------------------------------------------------------------------------------- */

static int64_t youngest_ms(const kvi_object *o)
{
    int64_t youngest = 0;

    for (uint32_t i = 0; i < o->count; i++)
        if (o->siblings[i].written_ms > youngest)
            youngest = o->siblings[i].written_ms;
    return youngest;
}

/* Returns true if a register's tombstone has replaced an expired value. A tombstone of a delete, or
 * for a key that never had a value, gives false. */
static bool was_swept(const kvi_cluster *c, const kvi_object *o, const kvi_sibling *tombstone)
{
    if (!kvi_register_is_sweeper(tombstone->dot.actor.session_id, c->session_id))
        return false;
    for (uint32_t i = 0; i < o->seen.count; i++)
        if (!kvi_register_is_sweeper(o->seen.entries[i].actor.session_id, c->session_id))
            return true;
    return false;
}

/* For an object without a live value, returns true if the value has expired, and false if it was
 * deleted. A delete leaves a plain tombstone. An expired value stays in the object, vanishes, or
 * leaves a tombstone that is marked as an expiry. */
static bool has_ended_by_expiry(const kvi_cluster *c, const kvi_object *o, bool is_register)
{
    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_sibling *s = &o->siblings[i];

        if (!(s->flags & KVI_SIBLING_TOMBSTONE) || s->dot.actor.birth & KVI_BIRTH_STRIPPED ||
            (is_register && was_swept(c, o, s)))
            return true;
    }
    return o->count == 0;
}

/* Returns the digest of a register's version, which does not depend on the ballots of the replica.
 * KV_ENOTFOUND: the replica has only promised a ballot. KV_ECORRUPT, KV_ENOMEM. */
static int digest_register(const kvi_jobs *jobs, kvi_object *o, uint64_t *out)
{
    kvi_register ballots;
    kvi_buf version;
    int err = kvi_register_take(o, &ballots);

    if (!err && !kvi_register_version(o))
        err = KV_ENOTFOUND;
    if (err)
        return err;
    kvi_buf_init(&version, jobs->mem);
    err = kvi_object_encode(o, &version);
    *out = kvi_object_digest(kvi_buf_slice(&version));
    kvi_buf_deinit(&version);
    return err;
}

/* Fills in the description of an encoded object. Fails with KV_ENOTFOUND, KV_ECORRUPT or
 * KV_ENOMEM. */
static int describe(const kvi_jobs *jobs, uint32_t space, kvi_slice encoded, kvi_explained *out)
{
    bool is_register = kvi_cluster_is_strong(jobs->cluster, space);
    uint64_t digest = kvi_object_digest(encoded);
    kvi_object o;
    int err;

    kvi_object_init(&o, jobs->mem);
    err = kvi_object_decode(&o, encoded);
    if (!err && is_register)
        err = digest_register(jobs, &o, &digest);
    if (!err) {
        out->values = kvi_object_values(&o, jobs->cluster->wall_ms);
        out->expired = out->values == 0 && has_ended_by_expiry(jobs->cluster, &o, is_register);
        out->digest = digest;
        out->bytes = encoded.len;
        out->written_ms = youngest_ms(&o);
    }
    kvi_object_deinit(&o);
    return err;
}

static void take(explainer *x, unsigned i, int err, kvi_slice encoded)
{
    kvi_explained *replica = &x->ask->replicas[i];

    replica->err = err ? err : describe(x->job.jobs, x->ask->space, encoded, replica);
    x->questions[i].answered = true;
}

static void take_answer(explainer *x, unsigned i, const kvi_wire_read_answer *a)
{
    if (kvi_error_is_temporary(a->err) && x->questions[i].resend.tries < KVI_EXPLAIN_SENDS)
        x->ask->replicas[i].err = a->err; /* the error is temporary, so the node is asked again */
    else if (a->err)
        take(x, i, a->err, a->object);
    else if (a->holds == KVI_WIRE_HOLDS_NONE || a->holds == KVI_WIRE_HOLDS_NOT_OWNED)
        take(x, i, KV_ENOTFOUND, a->object);
    else if (a->holds == KVI_WIRE_HOLDS_OBJECT)
        take(x, i, KV_OK, a->object);
    /* Any other answer is a digest, which was not requested and is ignored. */
}

/* Returns the index of `node` if its answer is expected; otherwise x->asked. */
static unsigned place_of(const explainer *x, uint64_t node)
{
    unsigned i = 0;

    while (i < x->asked && (x->ask->replicas[i].node != node || x->questions[i].answered))
        i++;
    return i;
}

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    explainer *x = KVI_CONTAINER_OF(job, explainer, job);
    unsigned i;

    if (!x->ask || m->kind != KVI_WIRE_READ_ANSWER)
        return;
    i = place_of(x, from);
    if (i < x->asked)
        take_answer(x, i, &m->u.read_answer);
    kvi_job_wake(job, job->cluster->now_ns);
}

static void own_read(kvi_store_read *read)
{
    explainer *x = KVI_CONTAINER_OF(read, explainer, read);

    x->reading = false;
    if (x->ask) {
        unsigned own = place_of(x, x->job.cluster->self);

        KVI_ASSERT(own < x->asked);
        take(x, own, read->err, kvi_buf_slice(&x->object));
    }
    kvi_job_wake(&x->job, x->job.cluster->now_ns);
}

/* --- requests --------------------------------------------------------------------------------- */

static void read_own(explainer *x)
{
    kvi_jobs *jobs = x->job.jobs;

    KVI_ASSERT(!x->reading);
    x->reading = true;
    x->read.key = kvi_buf_slice(&x->physical);
    x->read.value = &x->object;
    x->read.done = own_read;
    jobs->effects->ops->read(jobs->effects, &x->read);
}

static void send(explainer *x, uint64_t node)
{
    kvi_jobs *jobs = x->job.jobs;
    kvi_wire_message m = {0};

    m.kind = KVI_WIRE_READ;
    m.u.read.id = x->job.id;
    m.u.read.space = x->ask->space;
    m.u.read.token = x->token;
    m.u.read.key = x->ask->key;
    jobs->effects->ops->send(jobs->effects, node, &m);
}

static void put_question(explainer *x, unsigned i)
{
    const kvi_cluster *cluster = x->job.cluster;
    question *q = &x->questions[i];
    bool own = x->ask->replicas[i].node == cluster->self;

    if (own || q->resend.tries >= KVI_EXPLAIN_SENDS) {
        q->resend.due_ns = KVI_NEVER;
    } else {
        kvi_retry_sent(&q->resend, KVI_REQUEST_BACKOFF, cluster, x->ask->replicas[i].node);
        send(x, x->ask->replicas[i].node);
    }
    if (own)
        read_own(x);
}

/* Sends the requests that are due. Returns false if no answer is expected any more. */
static bool ask_all(explainer *x)
{
    const kvi_cluster *cluster = x->job.cluster;
    uint64_t next = x->deadline_ns;
    bool open = false;

    for (unsigned i = 0; i < x->asked; i++) {
        question *q = &x->questions[i];

        if (q->answered)
            continue;
        if (!kvi_node_reachable(cluster, x->ask->replicas[i].node)) {
            x->ask->replicas[i].err = KV_EUNAVAILABLE;
            kvi_retry_reset(&q->resend); /* ask the replica again as soon as it is reachable */
            continue;
        }
        open = true;
        if (kvi_retry_is_overdue(&q->resend, cluster, x->ask->replicas[i].node, x->job.id))
            put_question(x, i);
        next = kvi_min_u64(next, q->resend.due_ns);
    }
    if (open)
        kvi_job_wake(&x->job, next);
    return open;
}

/* --- the job ---------------------------------------------------------------------------------- */

static void report(explainer *x, int err)
{
    kvi_explain *ask = x->ask;

    x->ask = NULL;
    ask->err = err;
    ask->done(ask);
}

static void end(explainer *x)
{
    const kvi_mem *mem = x->job.jobs->mem;

    KVI_ASSERT(!x->ask && !x->reading);
    kvi_job_end(&x->job);
    kvi_buf_deinit(&x->physical);
    kvi_buf_deinit(&x->object);
    kvi_mem_free(mem, x);
}

static int place(explainer *x, kvi_explain *e)
{
    const kvi_cluster *cluster = x->job.cluster;
    kvi_preflist preflist;
    int err = kvi_preflist_init(cluster, e->space, 0, 0, &preflist);

    if (err)
        return err;
    kvi_preflist_fill(cluster, kvi_ring_token(cluster->ring, e->key), &preflist);
    x->token = preflist.token;
    e->count = preflist.n;
    if (!(e->flags & KV_PRIMARIES_ONLY) && !kvi_cluster_is_strong(cluster, e->space))
        e->count = (unsigned)kvi_min_size(preflist.count, 2 * (size_t)preflist.n);
    x->asked = (unsigned)kvi_min_size(e->capacity, e->count);
    memset(e->replicas, 0, sizeof e->replicas);
    for (unsigned i = 0; i < x->asked; i++) {
        e->replicas[i].node = preflist.nodes[i];
        e->replicas[i].primary = i < preflist.n;
        e->replicas[i].err = KV_EUNAVAILABLE;
    }
    return kvi_key_data(&x->physical, e->space, preflist.token, e->key);
}

/* Chooses the nodes to ask, once this node has started and the cluster serves requests. Until then
 * the ring document may name the wrong nodes, and the states of the members are unknown. */
static void await_start(explainer *x)
{
    const kvi_cluster *cluster = x->job.cluster;
    int err = KV_OK;

    if (cluster->ring && kvi_ring_is_serializable(cluster->ring)) {
        err = kvi_error_set(KV_ENOTSUP, "each member of a KV_SERIALIZABLE cluster has all keys: "
                                        "kv_cluster_health() says how far its copy is behind");
    } else if (kvi_status_allows(cluster->status, KVI_STARTS_REQUESTS) &&
               kvi_cluster_serves(cluster)) {
        x->placed = true;
        err = place(x, x->ask);
    } else if (cluster->now_ns < x->deadline_ns) {
        kvi_job_wake(&x->job, x->deadline_ns);
    } else if (cluster->ring && kvi_ring_stage(cluster->ring) == KVI_RING_FORMING) {
        err = kvi_error_set(KV_EUNAVAILABLE, "the cluster does not serve yet, as far as this node "
                                             "knows: it starts serving with the first get or put");
    } else {
        err = kvi_preflist_not_serving_error(cluster);
    }
    if (err)
        report(x, err);
}

static void due(kvi_job *job)
{
    explainer *x = KVI_CONTAINER_OF(job, explainer, job);

    if (x->ask && job->canceled)
        report(x, kvi_error_set(KV_ECANCELED, "the request was canceled"));
    if (x->ask && !x->placed)
        await_start(x);
    if (x->ask && x->placed && (job->cluster->now_ns >= x->deadline_ns || !ask_all(x)))
        report(x, KV_OK);
    if (!x->ask && !x->reading)
        end(x);
}

static const kvi_job_ops explainer_ops = {due, receive};

int kvi_explain_begin(kvi_coordinator *c, kvi_explain *e)
{
    explainer *x;
    int err;

    KVI_ASSERT(e->timeout_ns > 0);
    if (c->jobs.closing)
        return kvi_error_set(KV_ECANCELED, "the store is being closed");
    x = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *x);
    if (!x)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to explain a key");
    kvi_buf_init(&x->physical, c->jobs.mem);
    kvi_buf_init(&x->object, c->jobs.mem);
    x->ask = e;
    x->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(e->timeout_ns, KVI_NEVER / 2);
    err = kvi_job_begin(&c->jobs, &x->job, &explainer_ops, true);
    if (err)
        kvi_mem_free(c->jobs.mem, x);
    return err;
}
