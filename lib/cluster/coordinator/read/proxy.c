/*
 * Gets that a replica executes for a read-only client; see the header for the contract.
 */
#include "cluster/coordinator/read/proxy.h"

#include <stdio.h>

#include "cluster/jobs/nearest.h"
#include "cluster/strong/electorate.h"
#include "system/base/error.h"

static const kvi_backoff RESEND = {.first_ns = KVI_REQUEST_RESEND_NS,
                                   .max_ns = 4 * KVI_REQUEST_RESEND_NS};

/* --- the reader ------------------------------------------------------------------------------- */

typedef struct asker {
    kvi_job job;
    kvi_request *request;
    uint64_t deadline_ns;
    kvi_electorate voters;
    uint32_t asked, failed; /* bit masks of the voters that were asked, and that have failed */
    uint64_t proxy;         /* the voter that was asked last; 0: no answer is awaited */
    kvi_retry resend;
    int err; /* error of the last voter that has failed; request->detail has its text */
} asker;

static void finish(asker *a, int err)
{
    kvi_jobs *jobs = a->job.jobs;

    kvi_request_finish(jobs, a->request, err);
    kvi_job_end(&a->job);
    kvi_mem_free(jobs->mem, a);
}

static int last_failure(const asker *a)
{
    if (a->err)
        return kvi_error_set(a->err, "%s", a->request->detail);
    return kvi_error_set(KV_EUNAVAILABLE, "the key has a write in progress, and no replica has "
                                          "completed it for this reader in time");
}

static int follow_ring(asker *a)
{
    const kvi_cluster *c = a->job.cluster;
    const kvi_request *r = a->request;

    if (!c->ring)
        return kvi_preflist_not_serving_error(c);
    if (!kvi_cluster_is_strong(c, r->space))
        return kvi_cluster_no_space_error(c, r->space);
    if (a->voters.epoch == kvi_ring_epoch(c->ring))
        return KV_OK;
    a->asked = a->failed = 0;
    return kvi_electorate_find(c, r->space, kvi_ring_token(c->ring, r->key), &a->voters);
}

/** Sends the get to the nearest voter that has neither been asked nor failed. When all were asked,
 *  it starts over. Returns false if no voter can be asked now. */
static bool ask_next(asker *a)
{
    const kvi_cluster *c = a->job.cluster;
    uint32_t able = kvi_electorate_all(&a->voters) & ~a->failed;
    unsigned i = kvi_nearest(a->job.jobs, a->voters.nodes, able & ~a->asked);
    uint64_t left_ns = a->deadline_ns - c->now_ns;
    kvi_wire_message m = {.kind = KVI_WIRE_PROXY_GET};

    if (i == KVI_NEAREST_NONE) {
        a->asked = 0;
        i = kvi_nearest(a->job.jobs, a->voters.nodes, able);
    }
    if (i == KVI_NEAREST_NONE)
        return false;
    left_ns =
        kvi_min_u64(left_ns - kvi_request_margin(left_ns), KVI_PROXY_TIMEOUT_MAX_MS * KVI_MS_NS);
    m.u.proxy_get = (kvi_wire_proxy_get){a->job.id, a->request->space,
                                         (uint32_t)(left_ns / KVI_MS_NS), a->request->key};
    a->asked |= UINT32_C(1) << i;
    a->proxy = a->voters.nodes[i];
    kvi_retry_sent(&a->resend, RESEND, c, a->proxy);
    a->job.jobs->effects->ops->send(a->job.jobs->effects, a->proxy, &m);
    return true;
}

static void due(kvi_job *job)
{
    asker *a = KVI_CONTAINER_OF(job, asker, job);
    const kvi_cluster *c = job->cluster;
    int err = job->canceled ? kvi_error_set(KV_ECANCELED, "the request was canceled")
              : c->now_ns >= a->deadline_ns ? last_failure(a)
                                            : follow_ring(a);

    if (!err && a->proxy != 0 &&
        (!kvi_node_reachable(c, a->proxy) ||
         kvi_retry_is_overdue(&a->resend, c, a->proxy, job->id)))
        a->proxy = 0;
    if (!err && a->proxy == 0 && !ask_next(a) && a->failed != 0)
        err = last_failure(a);
    if (err)
        finish(a, err);
    else
        kvi_job_wake(job, kvi_min_u64(a->deadline_ns, a->proxy ? a->resend.due_ns
                                                               : c->now_ns + KVI_REQUEST_POLL_NS));
}

static int take_result(kvi_request *r, const kvi_wire_proxy_answer *answer)
{
    int err = kvi_buf_set(&r->sealed, answer->context.data, answer->context.len);

    if (!err)
        err = kvi_buf_set(&r->object, answer->object.data, answer->object.len);
    r->judged = true;
    r->acks = r->primaries = answer->acks;
    r->reached = answer->durability;
    return err ? err : answer->err;
}

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    asker *a = KVI_CONTAINER_OF(job, asker, job);
    const kvi_wire_proxy_answer *answer = &m->u.proxy_answer;
    kvi_request *r = a->request;

    if (m->kind != KVI_WIRE_PROXY_ANSWER)
        return;
    if (answer->err == KV_OK || answer->err == KV_ENOTFOUND) {
        finish(a, take_result(r, answer));
        return;
    }
    /* A replica that runs the get for this client, and is closing, returns KV_ECANCELED. The client
     * has canceled nothing, so it gets KV_EUNAVAILABLE. */
    a->err = answer->err == KV_ECANCELED ? KV_EUNAVAILABLE : answer->err;
    (void)snprintf(r->detail, sizeof r->detail, "the get failed at a replica (%s): %.*s",
                   kvi_error_name(answer->err), (int)answer->detail.len,
                   answer->detail.len > 0 ? (const char *)answer->detail.data : "");
    for (unsigned i = 0; i < a->voters.count; i++)
        a->failed |= a->voters.nodes[i] == from ? UINT32_C(1) << i : 0;
    if (a->proxy == from)
        a->proxy = 0;
    due(job);
}

static const kvi_job_ops asker_ops = {due, receive};

int kvi_proxy_begin(kvi_coordinator *c, kvi_request *request)
{
    asker *a = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *a);
    int err;

    request->needs_proxy = false;
    if (!a)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request");
    err = kvi_job_begin(&c->jobs, &a->job, &asker_ops, true);
    if (err) {
        kvi_mem_free(c->jobs.mem, a);
        return err;
    }
    a->request = request;
    a->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(request->timeout_ns, KVI_NEVER / 2);
    request->state = &a->job;
    return KV_OK;
}

/* --- the proxy -------------------------------------------------------------------------------- */

typedef struct proxied {
    kvi_request get;
    kvi_coordinator *coordinator;
    uint64_t from, id;
    uint8_t key[];
} proxied;

/* Returns the key under which the map kvi_coordinator.proxied stores a get. If two gets collide,
 * the later one is ignored until its client retransmits it. */
static uint64_t hash_of(uint64_t from, uint64_t id)
{
    return kvi_mix64(from) ^ id;
}

static void send_answer(kvi_coordinator *c, uint64_t to, kvi_wire_proxy_answer answer,
                        const char *detail)
{
    kvi_wire_message m = {.kind = KVI_WIRE_PROXY_ANSWER, .u.proxy_answer = answer};

    m.u.proxy_answer.detail = kvi_slice_of_text(detail);
    c->jobs.effects->ops->send(c->jobs.effects, to, &m);
}

static void got(kvi_request *get)
{
    proxied *p = KVI_CONTAINER_OF(get, proxied, get);
    kvi_coordinator *c = p->coordinator;

    send_answer(c, p->from,
                (kvi_wire_proxy_answer){.id = p->id,
                                        .err = get->err,
                                        .acks = get->acks,
                                        .durability = get->reached,
                                        .context = kvi_buf_slice(&get->sealed),
                                        .object = kvi_buf_slice(&get->object)},
                get->detail);
    kvi_map_remove(&c->proxied, hash_of(p->from, p->id));
    kvi_map_trim(&c->proxied);
    kvi_buf_deinit(&get->object);
    kvi_buf_deinit(&get->sealed);
    kvi_mem_free(c->jobs.mem, p);
}

static int begin_get(kvi_coordinator *c, uint64_t from, const kvi_wire_proxy_get *m)
{
    const kvi_cluster *cluster = c->jobs.cluster;
    uint64_t timeout_ms = kvi_min_u64(kvi_max_u64(m->timeout_ms, 1), KVI_PROXY_TIMEOUT_MAX_MS);
    proxied *p;

    if (c->jobs.closing || !cluster->ring || !kvi_cluster_is_strong(cluster, m->space))
        return kvi_error_set(KV_EUNAVAILABLE, "it does not serve the keyspace now");
    p = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *p + m->key.len);
    if (!p || kvi_map_insert(&c->proxied, hash_of(from, m->id), p)) {
        kvi_mem_free(c->jobs.mem, p);
        return kvi_error_set(KV_EBUSY, "it has no memory for the request");
    }
    memcpy(p->key, m->key.data, m->key.len);
    p->coordinator = c;
    p->from = from;
    p->id = m->id;
    p->get.call = KVI_REQUEST_GET;
    p->get.space = m->space;
    p->get.timeout_ns = timeout_ms * KVI_MS_NS;
    p->get.key = kvi_slice_of(p->key, m->key.len);
    p->get.done = got;
    kvi_buf_init(&p->get.object, c->jobs.mem);
    kvi_buf_init(&p->get.sealed, c->jobs.mem);
    kvi_list_init(&p->get.link);
    c->jobs.restart(&c->jobs, &p->get);
    return KV_OK;
}

void kvi_proxy_serve(kvi_coordinator *c, uint64_t from, const kvi_wire_proxy_get *m)
{
    int err = kvi_map_find(&c->proxied, hash_of(from, m->id)) ? KV_OK : begin_get(c, from, m);

    if (err)
        send_answer(c, from, (kvi_wire_proxy_answer){.id = m->id, .err = err}, kvi_error_detail());
}
