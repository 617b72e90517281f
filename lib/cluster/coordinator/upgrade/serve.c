/*
 * Answers the messages of nodes that run 0.5.0, and executes the writes that they forward (see
 * upgrade.h).
 *
 * A write is executed only the first time that its sequence number is seen. Its answer is stored,
 * so a repetition gets the same answer. If the stored answer was evicted, the origin gets no
 * answer, and its write correctly ends as uncertain. These writes may use a limited share of the
 * memory budget; further writes are refused with KV_EBUSY.
 */
#include "cluster/coordinator/upgrade/forward.h"
#include "system/base/error.h"

/* Forwarded writes may use this many times kvi_admission_share(): once for the running writes, and
 * once for those that wait. */
#define SHARES 2u

/* A write that another node has forwarded. The bytes of its slices follow the struct. */
typedef struct served {
    /* Active only while this node asks the forwarding node to give up its right to retry the write
     * at another node. */
    kvi_job job;
    kvi_coordinator *c;
    uint64_t origin, session_id, seq;
    uint64_t deadline_ns;
    size_t cost; /* the bytes that this write adds to kvi_upgrade.served_bytes */
    kvi_retry resend;
    kvi_request request;
} served;

int kvi_upgrade_open(kvi_coordinator *c, const kvi_mem *mem,
                     void (*begin)(kvi_coordinator *c, kvi_request *request))
{
    kvi_upgrade *u = kvi_mem_zalloc(mem, 1, sizeof *u);

    if (!u || kvi_dedup_new(mem, &u->dedup)) {
        kvi_mem_free(mem, u);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the coordinator");
    }
    kvi_map_init(&u->forwards, mem);
    u->begin = begin;
    c->upgrade = u;
    c->divert = kvi_upgrade_forward;
    return KV_OK;
}

void kvi_upgrade_close(kvi_coordinator *c)
{
    kvi_map_deinit(&c->upgrade->forwards);
    kvi_dedup_free(c->upgrade->dedup);
    kvi_mem_free(c->jobs.mem, c->upgrade);
}

static void send(kvi_coordinator *c, uint64_t to, const kvi_wire_message *m)
{
    c->jobs.effects->ops->send(c->jobs.effects, to, m);
}

/* --- answers ---------------------------------------------------------------------------------- */

/* Sends the answer only if the origin has not restarted since it sent the write. */
static void send_answer(kvi_coordinator *c, uint64_t origin, uint64_t session_id,
                        const kvi_wire_forward_answer *a)
{
    if (c->jobs.cluster->session_id_of(c->jobs.cluster->user, origin) == session_id)
        send(c, origin,
             &(kvi_wire_message){.kind = KVI_WIRE_FORWARD_ANSWER, .u.forward_answer = *a});
}

static void answer(kvi_coordinator *c, uint64_t origin, uint64_t session_id,
                   const kvi_wire_forward_answer *a)
{
    kvi_dedup_keep_answer(c->upgrade->dedup, origin, session_id, a);
    send_answer(c, origin, session_id, a);
}

static void finish(kvi_request *r)
{
    served *s = KVI_CONTAINER_OF(r, served, request);
    kvi_coordinator *c = s->c;

    answer(c, s->origin, s->session_id,
           &(kvi_wire_forward_answer){.seq = s->seq,
                                      .err = r->err,
                                      .definitive = r->err && r->err != KV_EUNCERTAIN,
                                      .acks = r->acks,
                                      .primaries = r->primaries,
                                      .fallbacks = r->fallbacks,
                                      .durability = r->reached,
                                      .context = kvi_buf_slice(&r->sealed),
                                      .object = kvi_buf_slice(&r->object),
                                      .detail = {r->detail, r->err ? strlen(r->detail) : 0}});
    c->upgrade->served_bytes -= s->cost;
    kvi_request_deinit(r);
    kvi_mem_free(c->jobs.mem, s);
}

/* --- writes ----------------------------------------------------------------------------------- */

static void execute(served *s, bool allowed)
{
    uint64_t now_ns = s->c->jobs.cluster->now_ns;

    if (!allowed || now_ns >= s->deadline_ns) {
        kvi_request_finish(&s->c->jobs, &s->request,
                           kvi_error_set(KV_EUNAVAILABLE, "the write was not executed in time"));
        return;
    }
    s->request.timeout_ns = s->deadline_ns - now_ns;
    s->c->upgrade->begin(s->c, &s->request);
}

static void ask_origin(kvi_job *job)
{
    served *s = KVI_CONTAINER_OF(job, served, job);

    if (job->canceled || job->cluster->now_ns >= s->deadline_ns) {
        kvi_job_end(job);
        execute(s, false);
        return;
    }
    if (kvi_retry_is_overdue(&s->resend, job->cluster, s->origin, job->id)) {
        kvi_retry_sent(&s->resend, kvi_peer_ask_backoff(&s->resend), job->cluster, s->origin);
        send(s->c, s->origin,
             &(kvi_wire_message){.kind = KVI_WIRE_KEEP, .u.keep = {job->id, s->seq}});
    }
    kvi_job_wake(job, kvi_min_u64(s->resend.due_ns, s->deadline_ns));
}

static void take_promise(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    served *s = KVI_CONTAINER_OF(job, served, job);

    if (m->kind != KVI_WIRE_KEEP_ANSWER || from != s->origin)
        return;
    kvi_job_end(job);
    execute(s, m->u.keep_answer.kept);
}

static const kvi_job_ops promise_ops = {ask_origin, take_promise};

static void fill_request(served *s, const kvi_wire_forward *f)
{
    const kvi_mem *mem = s->c->jobs.mem;
    uint8_t *at = (uint8_t *)(s + 1);
    kvi_request *r = &s->request;

    r->call = f->op == KVI_WIRE_PUT      ? KVI_REQUEST_PUT
              : f->op == KVI_WIRE_DELETE ? KVI_REQUEST_DELETE
                                         : KVI_REQUEST_BATCH;
    r->space = f->space;
    r->flags = f->flags & (KV_OVERWRITE | KV_PRIMARIES_ONLY);
    r->r = f->r;
    r->w = f->w;
    r->order = KVI_ORDER_SUBMITTED;
    r->durability = f->durability;
    r->timeout_ns = f->timeout_ns;
    r->begun_ns = s->c->jobs.cluster->now_ns;
    r->ttl_ms = f->ttl_ms;
    r->key = kvi_dedup_copy(&at, f->key);
    r->value = kvi_dedup_copy(&at, f->value);
    r->context = kvi_dedup_copy(&at, f->context);
    r->items = (kvi_wire_items){f->items.count, kvi_dedup_copy(&at, f->items.bytes)};
    if (r->call == KVI_REQUEST_BATCH)
        r->key = kvi_request_first_op(r).key;
    r->object.mem = r->sealed.mem = r->entries.mem = r->resume.mem = mem;
    r->done = finish;
}

static int check_write(const kvi_coordinator *c, const kvi_wire_message *m)
{
    const kvi_wire_forward *f = &m->u.forward;

    if (m->kind == KVI_WIRE_FINISH || c->jobs.closing || !c->jobs.cluster->ring ||
        !kvi_cluster_space_of(c->jobs.cluster, f->space))
        return kvi_error_set(KV_EUNAVAILABLE, "this node cannot execute the write now");
    if (f->condition != KV_ALWAYS || f->durability > KV_DISK ||
        (f->op != KVI_WIRE_BATCH && kvi_cluster_is_strong(c->jobs.cluster, f->space)))
        return kvi_error_set(KV_EINVAL, "a forwarded write has a condition, an unknown durability "
                                        "or a strong keyspace");
    if (c->upgrade->served_bytes > SHARES * kvi_admission_share(&c->jobs))
        return kvi_error_set(KV_EBUSY, "the writes in progress use up the memory of the node that "
                                       "executes this one; nothing was written; try again");
    return KV_OK;
}

static int begin_write(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                       const kvi_wire_message *m)
{
    const kvi_wire_forward *f = &m->u.forward;
    size_t bytes = sizeof(served) + f->key.len + f->value.len + f->context.len + f->items.bytes.len;
    int err = check_write(c, m);
    served *s = err ? NULL : kvi_mem_zalloc(c->jobs.mem, 1, bytes);

    if (!s)
        return err ? err : kvi_error_set(KV_ENOMEM, "cannot allocate memory for a forwarded write");
    s->c = c;
    s->origin = from;
    s->session_id = from_session_id;
    s->seq = f->seq;
    s->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(f->timeout_ns, KVI_NEVER / 2);
    s->cost = bytes;
    c->upgrade->served_bytes += bytes;
    fill_request(s, f);
    if (m->kind == KVI_WIRE_FORWARD)
        execute(s, true);
    else if (kvi_job_begin(&c->jobs, &s->job, &promise_ops, true))
        execute(s, false);
    return KV_OK;
}

static void take_write(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                       const kvi_wire_message *m)
{
    kvi_wire_forward_answer a = {.seq = m->u.forward.seq, .definitive = true};
    kvi_dedup *dedup = c->upgrade->dedup;

    switch (kvi_dedup_check(dedup, from, from_session_id, a.seq, c->jobs.cluster->now_ns)) {
    case KVI_DEDUP_NEW:
        a.err = begin_write(c, from, from_session_id, m);
        a.detail = kvi_slice_of(kvi_error_detail(), strlen(kvi_error_detail()));
        if (a.err)
            answer(c, from, from_session_id, &a);
        break;
    case KVI_DEDUP_SEEN:
        c->jobs.stats.forwards_repeated++;
        if (kvi_dedup_find_answer(dedup, from, from_session_id, a.seq, &a))
            send_answer(c, from, from_session_id, &a);
        break;
    case KVI_DEDUP_BELOW:
        c->jobs.stats.forwards_refused++;
        break;
    }
}

/* --- other messages --------------------------------------------------------------------------- */

static void take_offer(kvi_coordinator *c, uint64_t from, const kvi_wire_offer *offer)
{
    kvi_wire_message m = {.kind = KVI_WIRE_OFFER_ANSWER, .u.offer_answer.id = offer->apply.id};
    kvi_wire_offer_answer *a = &m.u.offer_answer;

    /* If the offer names an earlier session of this node, the verdict is unknown: that session may
     * have run release 0.5.0 and accepted the write. */
    a->said = offer->witness_session_id != c->jobs.cluster->session_id ? KVI_WIRE_VERDICT_UNKNOWN
              : offer->direct                                          ? KVI_WIRE_VERDICT_NEVER
                                                                       : KVI_WIRE_VERDICT_TAKEN;
    a->refused = a->said == KVI_WIRE_VERDICT_NEVER;
    send(c, from, &m);
    if (a->said == KVI_WIRE_VERDICT_TAKEN)
        kvi_apply_receive(c->jobs.replica, from, &offer->apply);
}

bool kvi_upgrade_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                         const kvi_wire_message *m)
{
    kvi_wire_message reply = {0};

    if (m->kind == KVI_WIRE_FORWARD || m->kind == KVI_WIRE_FORWARD_WITNESSED ||
        m->kind == KVI_WIRE_FINISH) {
        take_write(c, from, from_session_id, m);
    } else if (m->kind == KVI_WIRE_FORWARD_ANSWER) {
        kvi_upgrade_take_answer(c, from, from_session_id, &m->u.forward_answer);
    } else if (m->kind == KVI_WIRE_OFFER) {
        take_offer(c, from, &m->u.offer);
    } else if (m->kind == KVI_WIRE_CLAIM) {
        reply.kind = KVI_WIRE_CLAIM_ANSWER;
        reply.u.claim_answer = (kvi_wire_claim_answer){m->u.claim.id, m->u.claim.write.number,
                                                       KVI_WIRE_VERDICT_UNKNOWN};
    } else if (m->kind == KVI_WIRE_DISK && !m->u.disk.answer) {
        /* Claim to have disk space; if the disk is full after all, the put ends with an uncertain
         * outcome. */
        reply.kind = KVI_WIRE_DISK;
        reply.u.disk = (kvi_wire_disk){.id = m->u.disk.id, .answer = true};
    } else {
        return false;
    }
    if (reply.kind != 0)
        send(c, from, &reply);
    return true;
}
