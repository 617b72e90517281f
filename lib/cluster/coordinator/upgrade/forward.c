/*
 * Forwards a write, and passes the answer to its client; see the header for the contract.
 */
#include "cluster/coordinator/upgrade/forward.h"

#include "system/base/error.h"

#define QUEUE_NS KVI_MS_NS /* the pause between checks for a free sequence number */

typedef struct forwarder {
    kvi_job job;
    kvi_request *request;
    uint64_t deadline_ns;
    uint64_t node, session_id;
    unsigned index; /* the node's index in the preference list */
    uint64_t seq;   /* 0: nothing was sent yet */
    kvi_retry resend;
} forwarder;

static kvi_upgrade *upgrade_of(const forwarder *f)
{
    return kvi_coordinator_of(&f->job)->upgrade;
}

/* Ends the job. KVI_AGAIN: nothing was written, and the request begins again without using the node
 * to which it was forwarded. */
static void end(forwarder *f, int err)
{
    kvi_jobs *jobs = f->job.jobs;
    kvi_request *r = f->request;
    uint64_t now_ns = jobs->cluster->now_ns;

    if (err == KVI_AGAIN && (f->job.canceled || now_ns >= f->deadline_ns))
        err = kvi_error_set(f->job.canceled ? KV_ECANCELED : KV_EUNAVAILABLE,
                            "no node has executed the write in time; nothing was written");
    if (err == KVI_AGAIN) {
        r->declined |= UINT32_C(1) << f->index;
        r->timeout_ns = f->deadline_ns - now_ns;
    }
    (void)kvi_map_remove(&upgrade_of(f)->forwards, f->seq);
    kvi_job_end(&f->job);
    kvi_mem_free(jobs->mem, f);
    if (err == KVI_AGAIN)
        jobs->restart(jobs, r);
    else
        kvi_request_finish(jobs, r, err);
}

static void send(forwarder *f)
{
    const kvi_request *r = f->request;
    const kvi_cluster *c = f->job.cluster;
    uint64_t left_ns = f->deadline_ns - c->now_ns;
    kvi_wire_message m = {.kind = KVI_WIRE_FORWARD};

    m.u.forward = (kvi_wire_forward){.seq = f->seq,
                                     .op = r->call == KVI_REQUEST_PUT      ? KVI_WIRE_PUT
                                           : r->call == KVI_REQUEST_DELETE ? KVI_WIRE_DELETE
                                                                           : KVI_WIRE_BATCH,
                                     .flags = r->flags,
                                     .r = r->r,
                                     .w = r->w,
                                     .durability = kvi_cluster_asks(c, r->durability),
                                     .timeout_ns = left_ns - kvi_request_margin(left_ns),
                                     .space = r->space};
    if (r->call == KVI_REQUEST_BATCH) {
        m.u.forward.items = r->items;
    } else {
        m.u.forward.key = r->key;
        m.u.forward.context = r->context;
    }
    if (r->call == KVI_REQUEST_PUT) {
        m.u.forward.value = r->value;
        m.u.forward.ttl_ms = r->ttl_ms;
    }
    kvi_retry_sent(&f->resend, KVI_REQUEST_BACKOFF, c, f->node);
    f->job.jobs->effects->ops->send(f->job.jobs->effects, f->node, &m);
}

/* Gives the write its sequence number. Returns false if none is free, or there is no memory. */
static bool take_seq(forwarder *f)
{
    kvi_upgrade *u = upgrade_of(f);

    if (u->next_seq == 0)
        u->next_seq = u->least_seq = (kvi_rng_next(&f->job.cluster->rng) >> 2) + 1;
    while (u->least_seq < u->next_seq && !kvi_map_find(&u->forwards, u->least_seq))
        u->least_seq++;
    if (u->next_seq - u->least_seq >= KVI_DEDUP_NUMBERS ||
        kvi_map_insert(&u->forwards, u->next_seq, f))
        return false;
    f->seq = u->next_seq++;
    f->job.jobs->stats.forwards++;
    return true;
}

static void due(kvi_job *job)
{
    forwarder *f = KVI_CONTAINER_OF(job, forwarder, job);
    const kvi_cluster *c = job->cluster;

    if (job->canceled || c->now_ns >= f->deadline_ns || kvi_node_dead(c, f->node) ||
        c->session_id_of(c->user, f->node) != f->session_id) {
        end(f, f->seq == 0 ? KVI_AGAIN
                           : kvi_error_set(KV_EUNCERTAIN, "the write was sent to a node of 0.5.0, "
                                                          "but no answer has arrived"));
        return;
    }
    if (f->seq == 0 && !take_seq(f)) {
        kvi_job_wake(job, c->now_ns + QUEUE_NS);
        return;
    }
    if (kvi_retry_is_overdue(&f->resend, c, f->node, f->seq))
        send(f);
    kvi_job_wake(job, kvi_min_u64(f->resend.due_ns, f->deadline_ns));
}

static const kvi_job_ops forwarder_ops = {due, NULL};

static bool runs_last_release(const kvi_cluster *c, uint64_t node)
{
    return node != c->self && !kvi_cluster_has(c, node, KVI_FEATURE_AFTER_0_5) &&
           kvi_cluster_has(c, node, KVI_FEATURES) && kvi_node_reachable(c, node);
}

bool kvi_upgrade_forward(kvi_coordinator *c, kvi_request *request, const kvi_preflist *list,
                         uint64_t deadline_ns)
{
    const kvi_cluster *cluster = c->jobs.cluster;
    unsigned i = 0;
    forwarder *f;

    while (i < list->holders &&
           (request->declined >> i & 1 || !runs_last_release(cluster, list->nodes[i])))
        i++;
    f = i < list->holders ? kvi_mem_zalloc(c->jobs.mem, 1, sizeof *f) : NULL;
    if (!f || kvi_job_begin(&c->jobs, &f->job, &forwarder_ops, false)) {
        kvi_mem_free(c->jobs.mem, f);
        return false;
    }
    kvi_job_count(&f->job);
    f->request = request;
    f->deadline_ns = deadline_ns;
    f->node = list->nodes[i];
    f->session_id = cluster->session_id_of(cluster->user, f->node);
    f->index = i;
    request->state = &f->job;
    return true;
}

/* Returns true if any other node would refuse the write with this error, too. */
static bool is_verdict(int err)
{
    return err == KV_EINVAL || err == KV_ETOOBIG || err == KV_ENOTSUP || err == KV_ESIBLINGS ||
           err == KV_ENOSPC || err == KV_EBUSY;
}

void kvi_upgrade_take_answer(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                             const kvi_wire_forward_answer *a)
{
    forwarder *f = kvi_map_find(&c->upgrade->forwards, a->seq);
    kvi_request *r = f ? f->request : NULL;
    int err = a->err;

    if (!f || f->node != from || f->session_id != from_session_id)
        return;
    if (err && a->definitive && !is_verdict(err)) {
        end(f, KVI_AGAIN);
        return;
    }
    r->acks = a->acks;
    r->primaries = a->primaries;
    r->fallbacks = a->fallbacks;
    r->reached = a->durability;
    if (kvi_buf_set(&r->sealed, a->context.data, a->context.len) ||
        kvi_buf_set(&r->object, a->object.data, a->object.len)) {
        kvi_buf_clear(&r->sealed);
        err = kvi_error_set(a->definitive ? KV_ENOMEM : KV_EUNCERTAIN,
                            "cannot allocate memory for the answer, which was: %s",
                            kvi_error_name(err));
    } else if (err) {
        kvi_error_note("%.*s", (int)a->detail.len,
                       a->detail.len ? (const char *)a->detail.data : "");
    }
    end(f, err);
}
