/*
 * Executes writes that other nodes forward to this one, each at most once.
 *
 * The sequence number is checked first, and is NEW only once. If the write is refused after that,
 * for any reason, the refusal is definitive: nothing was done and nothing ever will be. The answer
 * is stored, so a repetition gets the same one. If the stored answer was evicted, the origin gets
 * no answer, and its write correctly ends as uncertain.
 *
 * Any number of origins may choose this node, each within its own limits. So this node limits the
 * running writes to a share of its memory budget. Further writes wait in a queue, which is limited
 * to a second share. A write is refused with KV_EBUSY if the queue is full, or after it has waited
 * for a third of its timeout. A FINISH never waits: its write has begun long ago.
 */
#include "cluster/coordinator/impl.h"
#include "cluster/jobs/admission.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

typedef struct served {
    kvi_coordinator *c;
    uint64_t origin, session_id, seq;
    uint64_t came_ns;
    size_t cost; /* part of kvi_forwarded.running_bytes while the write runs */
} served;

#define WAIT_DIVISOR     3u
#define OVERFULL_POLL_NS (5 * KVI_MS_NS) /* the first waiting write retries this often */

/* A write that waits for memory. The bytes of its slices follow the struct. */
typedef struct waiter {
    kvi_job job;
    kvi_list link; /* in kvi_forwarded.waiting */
    served served;
    kvi_wire_forward forward;
} waiter;

/* Layout of a stored answer: numbers, then context, object and detail. */
enum {
    AT_ERR = 0,
    AT_DEFINITIVE = 4,
    AT_ACKS = 5,
    AT_PRIMARIES = 6,
    AT_FALLBACKS = 7,
    AT_DURABILITY = 8,
    AT_CONTEXT_LEN = 9,
    AT_OBJECT_LEN = 13,
    AT_DETAIL_LEN = 17,
    AT_BYTES = 21
};

static void append(uint8_t **p, kvi_slice s)
{
    if (s.len > 0)
        memcpy(*p, s.data, s.len);
    *p += s.len;
}

static void keep(kvi_coordinator *c, const served *s, const kvi_wire_forward_answer *a)
{
    size_t len = AT_BYTES + a->context.len + a->object.len + a->detail.len;
    uint8_t *bytes, *p;

    if (len > KVI_DEDUP_BYTES)
        return;
    bytes = kvi_mem_alloc(c->jobs.mem, len);
    if (!bytes)
        return;
    kvi_put_u32(bytes + AT_ERR, (uint32_t)-a->err);
    bytes[AT_DEFINITIVE] = a->definitive;
    bytes[AT_ACKS] = a->acks;
    bytes[AT_PRIMARIES] = a->primaries;
    bytes[AT_FALLBACKS] = a->fallbacks;
    bytes[AT_DURABILITY] = a->durability;
    kvi_put_u32(bytes + AT_CONTEXT_LEN, (uint32_t)a->context.len);
    kvi_put_u32(bytes + AT_OBJECT_LEN, (uint32_t)a->object.len);
    kvi_put_u32(bytes + AT_DETAIL_LEN, (uint32_t)a->detail.len);
    p = bytes + AT_BYTES;
    append(&p, a->context);
    append(&p, a->object);
    append(&p, a->detail);
    kvi_dedup_keep_answer(c->dedup, s->origin, s->session_id, s->seq, kvi_slice_of(bytes, len));
    kvi_mem_free(c->jobs.mem, bytes);
}

static void unpack(kvi_slice kept, kvi_wire_forward_answer *a)
{
    const uint8_t *bytes = kept.data, *p = bytes + AT_BYTES;

    KVI_ASSERT(kept.len >= AT_BYTES);
    a->err = -(int32_t)kvi_get_u32(bytes + AT_ERR);
    a->definitive = bytes[AT_DEFINITIVE];
    a->acks = bytes[AT_ACKS];
    a->primaries = bytes[AT_PRIMARIES];
    a->fallbacks = bytes[AT_FALLBACKS];
    a->durability = bytes[AT_DURABILITY];
    a->context = kvi_slice_of(p, kvi_get_u32(bytes + AT_CONTEXT_LEN));
    a->object = kvi_slice_of(p + a->context.len, kvi_get_u32(bytes + AT_OBJECT_LEN));
    a->detail =
        kvi_slice_of(p + a->context.len + a->object.len, kvi_get_u32(bytes + AT_DETAIL_LEN));
}

/* Sends the answer only to the session of the origin that has sent the write. After a restart, the
 * origin would not recognize it. */
static void send(const served *s, const kvi_wire_forward_answer *answer)
{
    kvi_coordinator *c = s->c;
    kvi_wire_message m = {0};

    if (c->jobs.cluster->session_id_of(c->jobs.cluster->user, s->origin) != s->session_id)
        return;
    m.kind = KVI_WIRE_FORWARD_ANSWER;
    m.u.forward_answer = *answer;
    c->jobs.effects->ops->send(c->jobs.effects, s->origin, &m);
}

static void answer(const served *s, const kvi_write_outcome *outcome)
{
    kvi_wire_forward_answer a = *outcome;

    a.seq = s->seq;
    keep(s->c, s, &a);
    send(s, &a);
}

static size_t bytes_of(const kvi_wire_forward *f)
{
    return f->key.len + f->value.len + f->context.len + f->items.bytes.len;
}

static bool has_memory(const kvi_coordinator *c)
{
    return c->forwarded.running_bytes <= kvi_admission_share(&c->jobs) &&
           !kvi_coordinator_is_overfull(c);
}

static void wake_first(kvi_coordinator *c)
{
    if (!kvi_list_empty(&c->forwarded.waiting))
        kvi_job_wake(&KVI_LIST_FIRST(&c->forwarded.waiting, waiter, link)->job,
                     c->jobs.cluster->now_ns);
}

static void on_outcome(void *user, const kvi_write_outcome *outcome)
{
    served *s = user;

    if (!outcome->err && s->c->config.forward_latency)
        kvi_histogram_add(s->c->config.forward_latency, s->c->jobs.cluster->now_ns - s->came_ns);
    answer(s, outcome);
    s->c->forwarded.running_bytes -= s->cost;
    wake_first(s->c);
    kvi_mem_free(s->c->jobs.mem, s);
}

static void refuse(const served *s, int err)
{
    kvi_write_outcome outcome = {0};

    outcome.err = err;
    outcome.definitive = true;
    outcome.detail = kvi_slice_of(kvi_error_detail(), strlen(kvi_error_detail()));
    answer(s, &outcome);
}

/* Returns true if a forwarded write should be refused because this node's disk is stalled. Without
 * witnesses the origin could not retry it elsewhere later, so any stall suffices. With witnesses
 * the disk must hang (KVI_DISK_HANGS_NS); refusing is then faster than a takeover by the origin. */
static bool would_strand(const kvi_cluster *c, enum kvi_write_kind kind,
                         const kvi_wire_forward *forward)
{
    const kvi_ring_space *space;

    if (!kvi_cluster_is_stalled(c) || kind != KVI_WRITE_ORDINARY ||
        (forward->witness_count > 0 && !kvi_cluster_would_hang(c, forward->durability)))
        return false;
    space = c->ring ? kvi_ring_space_of(c->ring, forward->space) : NULL;
    return space && space->policy.n > 1;
}

static void execute(const served *s, enum kvi_write_kind kind, const kvi_wire_forward *forward)
{
    kvi_coordinator *c = s->c;
    kvi_write_ask ask = {.kind = kind,
                         .message = forward,
                         .origin = s->origin,
                         .link = s->seq,
                         .counted = true,
                         .on_outcome = on_outcome};
    served *kept;
    kvi_job *job;
    int err;

    if (c->jobs.closing) {
        refuse(s, kvi_error_set(KV_EUNAVAILABLE,
                                "the node that coordinates the write is closing its store"));
        return;
    }
    if (would_strand(c->jobs.cluster, kind, forward)) {
        refuse(s, kvi_error_set(KV_EUNAVAILABLE, "the disk of the node that coordinates the write "
                                                 "does not answer, and nothing was written"));
        return;
    }
    kept = kvi_mem_dup(c->jobs.mem, s, sizeof *s);
    if (!kept) {
        refuse(s, kvi_error_set(KV_ENOMEM, "cannot allocate memory for a forwarded write"));
        return;
    }
    kept->cost = (size_t)kvi_jobs_cost(1, bytes_of(forward));
    ask.user = kept;
    err = kvi_writer_begin(c, &ask, &job);
    c->jobs.stats.forwards_served += err == KV_OK;
    if (err) {
        refuse(s, err);
        kvi_mem_free(c->jobs.mem, kept);
        return;
    }
    c->forwarded.running_bytes += kept->cost;
}

/* --- writes that wait for memory -------------------------------------------------------------- */

static int busy(void)
{
    return kvi_error_set(KV_EBUSY,
                         "the writes in progress use up the memory of the node that coordinates "
                         "this one; nothing was written; keep fewer requests in progress, or try "
                         "again");
}

int kvi_coordinator_check_memory(const kvi_coordinator *c)
{
    if (c->writers <= KVI_WRITERS_FEW || !kvi_budget_is_scarce(c->jobs.budget) ||
        kvi_jobs_cost(c->writers, c->writer_bytes) <= KVI_WRITERS_SHARES * kvi_jobs_share(&c->jobs))
        return KV_OK;
    return busy();
}

static void waiter_due(kvi_job *job)
{
    waiter *w = KVI_CONTAINER_OF(job, waiter, job);
    kvi_coordinator *c = w->served.c;
    uint64_t waited_ns = job->cluster->now_ns - w->served.came_ns;
    uint64_t limit_ns = w->forward.timeout_ns / WAIT_DIVISOR;
    bool first = c->forwarded.waiting.next == &w->link;

    if (!(first && has_memory(c)) && !job->canceled && waited_ns < limit_ns) {
        kvi_job_wake(job, kvi_min_u64(w->served.came_ns + limit_ns,
                                      first ? job->cluster->now_ns + OVERFULL_POLL_NS : KVI_NEVER));
        return;
    }
    kvi_list_remove(&w->link);
    c->forwarded.waiting_bytes -= sizeof *w + bytes_of(&w->forward);
    kvi_job_end(job);
    if (waited_ns < limit_ns) {
        w->forward.timeout_ns -= waited_ns;
        execute(&w->served, KVI_WRITE_ORDINARY, &w->forward);
    } else {
        refuse(&w->served, busy());
    }
    kvi_mem_free(c->jobs.mem, w);
    wake_first(c);
}

static const kvi_job_ops forwarded_waiter_ops = {waiter_due, NULL};

static void move_to(uint8_t **p, kvi_slice *s)
{
    const uint8_t *copy = *p;

    append(p, *s);
    *s = kvi_slice_of(copy, s->len);
}

static int wait_for_memory(const served *s, const kvi_wire_forward *forward)
{
    kvi_coordinator *c = s->c;
    size_t bytes = sizeof(waiter) + bytes_of(forward);
    uint8_t *p;
    waiter *w;
    int err;

    if (c->forwarded.waiting_bytes > kvi_admission_share(&c->jobs))
        return busy();
    w = kvi_mem_alloc(c->jobs.mem, bytes);
    if (!w)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a forwarded write");
    *w = (waiter){.served = *s, .forward = *forward};
    err = kvi_job_begin(&c->jobs, &w->job, &forwarded_waiter_ops, true);
    if (err) {
        kvi_mem_free(c->jobs.mem, w);
        return err;
    }
    p = (uint8_t *)(w + 1);
    move_to(&p, &w->forward.key);
    move_to(&p, &w->forward.value);
    move_to(&p, &w->forward.context);
    move_to(&p, &w->forward.items.bytes);
    kvi_list_push_back(&c->forwarded.waiting, &w->link);
    c->forwarded.waiting_bytes += bytes;
    return KV_OK;
}

/* --- receiving -------------------------------------------------------------------------------- */

static void take_new(const served *s, const kvi_wire_message *m)
{
    const kvi_coordinator *c = s->c;
    int err = KV_OK;

    if (m->kind == KVI_WIRE_FINISH)
        execute(s, KVI_WRITE_FINISH, &m->u.forward);
    else if (c->jobs.closing || (has_memory(c) && kvi_list_empty(&c->forwarded.waiting)))
        execute(s, KVI_WRITE_ORDINARY, &m->u.forward);
    else
        err = wait_for_memory(s, &m->u.forward);
    if (err)
        refuse(s, err);
}

void kvi_forwarded_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                           const kvi_wire_message *m)
{
    const kvi_wire_forward *forward = &m->u.forward;
    served s = {c, from, from_session_id, forward->seq, c->jobs.cluster->now_ns, 0};
    kvi_wire_forward_answer again = {0};
    kvi_slice kept;

    switch (
        kvi_dedup_check(c->dedup, from, from_session_id, forward->seq, c->jobs.cluster->now_ns)) {
    case KVI_DEDUP_NEW:
        take_new(&s, m);
        break;
    case KVI_DEDUP_SEEN:
        c->jobs.stats.forwards_repeated++;
        if (!kvi_dedup_find_answer(c->dedup, from, from_session_id, forward->seq, &kept))
            break;
        unpack(kept, &again);
        again.seq = forward->seq;
        send(&s, &again);
        break;
    case KVI_DEDUP_BELOW:
        c->jobs.stats.forwards_refused++;
        break;
    }
}
