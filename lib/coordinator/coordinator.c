/*
 * The interface of the coordinator: starts requests, passes messages to their jobs, and calls done;
 * see the header for the contract.
 */
#include "coordinator/coordinator.h"

#include "base/error.h"
#include "coordinator/impl.h"
#include "coordinator/strong.h"
#include "replica/ballot_floor.h"

/* Takes the vote of this node's own replica. */
static void voted(void *user, const kvi_wire_message *answer)
{
    kvi_coordinator *c = user;

    kvi_coordinator_receive(c, c->cluster->self, c->cluster->session_id, answer);
}

static int begin_refresh(void *user, kvi_refresh *refresh)
{
    return kvi_strong_refresh(user, refresh);
}

static void begin_again(kvi_coordinator *c, kvi_request *request);

int kvi_coordinator_new(const kvi_coordinator_config *config, kvi_coordinator **out)
{
    kvi_coordinator *c = kvi_mem_zalloc(config->mem, 1, sizeof *c);
    int err;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the coordinator");
    err = kvi_dedup_new(config->mem, &c->dedup);
    if (err) {
        kvi_mem_free(config->mem, c);
        return err;
    }
    c->config = *config;
    c->mem = config->mem;
    c->effects = config->effects;
    c->cluster = config->cluster;
    kvi_list_init(&c->jobs);
    kvi_list_init(&c->backlog.jobs);
    kvi_list_init(&c->untimed);
    kvi_list_init(&c->finished);
    kvi_list_init(&c->numbered);
    kvi_map_init(&c->turns, c->mem);
    kvi_map_init(&c->contended, c->mem);
    kvi_map_init(&c->strong_keys, c->mem);
    kvi_list_init(&c->strong_recent);
    kvi_heap_init(&c->timers, c->mem);
    kvi_map_init(&c->by_id, c->mem);
    kvi_map_init(&c->peers, c->mem);
    /* Answers to requests of an earlier session may still arrive. Ids start at a random number, so
     * no such answer matches a new request. */
    c->last_id = kvi_rng_next(&c->cluster->rng) >> 2;
    kvi_hlc_init(&c->hlc, config->hlc_bound);
    kvi_replication_set_proposer(config->replication,
                                 &(kvi_replica_proposer){voted, begin_refresh, c});
    c->begin = begin_again;
    *out = c;
    return KV_OK;
}

void kvi_coordinator_free(kvi_coordinator *c)
{
    KVI_ASSERT(kvi_coordinator_idle(c));
    KVI_MAP_EACH(i, &c->peers) {
        kvi_coordinator_peer *p = kvi_map_at(&c->peers, i)->value;

        kvi_map_deinit(&p->forwards);
        kvi_mem_free(c->mem, p);
    }
    kvi_map_deinit(&c->peers);
    KVI_ASSERT(kvi_map_count(&c->turns) == 0 && kvi_map_count(&c->contended) == 0);
    kvi_map_deinit(&c->turns);
    kvi_map_deinit(&c->contended);
    kvi_strong_keys_free(c);
    kvi_map_deinit(&c->by_id);
    kvi_heap_deinit(&c->timers);
    kvi_dedup_free(c->dedup);
    kvi_mem_free(c->mem, c);
}

/* Clears the result of a request. */
static void no_answer(kvi_request *r)
{
    r->err = KV_OK;
    r->acks = r->primaries = r->fallbacks = r->reached = 0;
    kvi_buf_clear(&r->object);
    kvi_buf_clear(&r->sealed);
    kvi_buf_clear(&r->entries);
    kvi_buf_clear(&r->resume);
    r->entry_count = 0;
    r->more = false;
    r->detail[0] = 0;
    r->timed = r->judged = false;
    r->state = NULL;
}

static int begin(kvi_coordinator *c, kvi_request *request)
{
    bool one_key = request->call == KVI_REQUEST_GET || request->call == KVI_REQUEST_PUT ||
                   request->call == KVI_REQUEST_DELETE;

    KVI_ASSERT(request->timeout_ns > 0);
    if (c->closing)
        return kvi_error_set(KV_ECANCELED, "the store is being closed");
    /* The ring document says whether the keyspace is strong. */
    if (one_key && !request->alone &&
        (!c->cluster->ring || kvi_cluster_is_strong(c->cluster, request->space)))
        return kvi_strong_begin(c, request);
    if (request->condition != KV_ALWAYS)
        return kvi_error_set(
            KV_ENOTSUP,
            "kv_op.condition is not supported in the KV_AP keyspaces of a placed store");
    switch (request->call) {
    case KVI_REQUEST_GET:
        return kvi_get_begin(c, request);
    case KVI_REQUEST_SCAN:
        return kvi_scanner_begin(c, request);
    case KVI_REQUEST_PUT:
    case KVI_REQUEST_DELETE:
    case KVI_REQUEST_BATCH:
        break;
    }
    return kvi_origin_begin(c, request);
}

static void start(kvi_coordinator *c, kvi_request *request, bool hold)
{
    int err;

    no_answer(request);
    request->begun_ns = c->cluster->now_ns;
    err = hold ? kvi_held_begin(c, request) : begin(c, request);
    if (err)
        kvi_request_finish(c, request, err);
}

static void begin_again(kvi_coordinator *c, kvi_request *request)
{
    start(c, request, false);
}

void kvi_coordinator_begin(kvi_coordinator *c, kvi_request *request)
{
    start(c, request, c->cluster->directory == KVI_DIRECTORY_CHECKING && !c->closing);
}

static void cancel(kvi_job *job)
{
    job->canceled = true;
    kvi_job_wake(job, job->c->cluster->now_ns);
}

void kvi_coordinator_cancel(kvi_coordinator *c, kvi_request *request)
{
    (void)c;
    if (request->state)
        cancel(request->state);
}

void kvi_coordinator_cancel_all(kvi_coordinator *c)
{
    c->closing = true;
    KVI_LIST_EACH(n, &c->jobs)
        cancel(KVI_CONTAINER_OF(n, kvi_job, link));
}

const uint64_t *kvi_coordinator_last_write(const kvi_coordinator *c)
{
    return &c->last_number;
}

const kvi_coordinator_stats *kvi_coordinator_statistics(const kvi_coordinator *c)
{
    return &c->stats;
}

bool kvi_coordinator_idle(const kvi_coordinator *c)
{
    return kvi_list_empty(&c->jobs) && kvi_list_empty(&c->finished) && kvi_list_empty(&c->untimed);
}

/* Finds the id of the request that m answers. Returns false if m is not such an answer. */
static bool answered_id(const kvi_wire_message *m, uint64_t *id)
{
    if (m->kind == KVI_WIRE_APPLY_ACK)
        *id = m->u.apply_ack.id;
    else if (m->kind == KVI_WIRE_READ_ANSWER)
        *id = m->u.read_answer.id;
    else if (m->kind == KVI_WIRE_SCAN_ANSWER)
        *id = m->u.scan_answer.id;
    else if (m->kind == KVI_WIRE_OFFER_ANSWER)
        *id = m->u.offer_answer.id;
    else if (m->kind == KVI_WIRE_CLAIM_ANSWER)
        *id = m->u.claim_answer.id;
    else if (m->kind == KVI_WIRE_KEEP_ANSWER)
        *id = m->u.keep_answer.id;
    else if (m->kind == KVI_WIRE_REGISTER_ANSWER)
        *id = m->u.reg_answer.id;
    else
        return false;
    return true;
}

static void receive_forward_answer(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                                   const kvi_wire_forward_answer *answer)
{
    kvi_coordinator_peer *p = kvi_map_find(&c->peers, from);
    kvi_job *job = p ? kvi_map_find(&p->forwards, answer->seq) : NULL;

    if (job)
        kvi_origin_receive(job, from, from_session_id, answer);
}

/* Answers a coordinator that has reached no witness and asks to keep the write permanently. */
static void receive_keep(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                         const kvi_wire_keep *keep)
{
    kvi_coordinator_peer *p = kvi_map_find(&c->peers, from);
    kvi_job *job = p ? kvi_map_find(&p->forwards, keep->seq) : NULL;
    kvi_wire_message m = {.kind = KVI_WIRE_KEEP_ANSWER};

    m.u.keep_answer.id = keep->id;
    m.u.keep_answer.kept = job && kvi_origin_keep(job, from, from_session_id, keep->seq);
    c->effects->ops->send(c->effects, from, &m);
}

void kvi_coordinator_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                             const kvi_wire_message *m)
{
    kvi_job *job;
    uint64_t id;

    if (m->kind == KVI_WIRE_FORWARD || m->kind == KVI_WIRE_FORWARD_WITNESSED ||
        m->kind == KVI_WIRE_FINISH) {
        kvi_forwarded_receive(c, from, from_session_id, m);
        return;
    }
    if (m->kind == KVI_WIRE_KEEP) {
        receive_keep(c, from, from_session_id, &m->u.keep);
        return;
    }
    if (m->kind == KVI_WIRE_FORWARD_ANSWER) {
        receive_forward_answer(c, from, from_session_id, &m->u.forward_answer);
        return;
    }
    if (m->kind == KVI_WIRE_CLAIM_ANSWER && m->u.claim_answer.id == 0) {
        kvi_origin_introduced(c, from, from_session_id, &m->u.claim_answer);
        return;
    }
    if (m->kind == KVI_WIRE_REGISTER_ANSWER) /* also if its request has ended */
        kvi_ballot_floor_learn(c->cluster, m->u.reg_answer.floor);
    job = answered_id(m, &id) ? kvi_map_find(&c->by_id, id) : NULL;
    if (job && job->ops->receive)
        job->ops->receive(job, from, m);
}

/* Returns when the requests that wait for the time get their answers: at the end of the wait, or at
 * the first time-out of one of them. */
static uint64_t untimed_deadline(const kvi_coordinator *c)
{
    uint64_t next = c->closing ? 0 : c->cluster->time_ns;

    KVI_LIST_EACH(at, &c->untimed) {
        const kvi_request *r = KVI_CONTAINER_OF(at, kvi_request, link);

        next = kvi_min_u64(next, r->begun_ns + kvi_min_u64(r->timeout_ns, KVI_NEVER / 2));
    }
    return next;
}

/* Calls done for the requests that have finished so far. Those that finish meanwhile are left for
 * the next call. */
static void call_done(kvi_coordinator *c)
{
    kvi_list now;

    if (!kvi_list_empty(&c->untimed) && c->cluster->now_ns >= untimed_deadline(c))
        kvi_list_move(&c->finished, &c->untimed);
    if (kvi_list_empty(&c->finished))
        return;
    now = c->finished;
    now.next->prev = now.prev->next = &now;
    kvi_list_init(&c->finished);
    while (!kvi_list_empty(&now)) {
        kvi_request *request = KVI_LIST_FIRST(&now, kvi_request, link);

        kvi_list_remove(&request->link);
        request->done(request);
    }
}

void kvi_coordinator_tick(kvi_coordinator *c)
{
    kvi_heap_node *first;

    while ((first = kvi_heap_peek(&c->timers)) && first->key <= c->cluster->now_ns) {
        kvi_job *job = KVI_CONTAINER_OF(first, kvi_job, timer);

        kvi_heap_change(&c->timers, first, KVI_NEVER);
        job->ops->due(job);
    }
    call_done(c);
}

uint64_t kvi_coordinator_deadline(const kvi_coordinator *c)
{
    const kvi_heap_node *first = kvi_heap_peek(&c->timers);
    uint64_t next = first ? first->key : KVI_NEVER;

    if (!kvi_list_empty(&c->finished))
        return 0;
    if (!kvi_list_empty(&c->untimed))
        next = kvi_min_u64(next, untimed_deadline(c));
    return next;
}

void kvi_coordinator_ring_changed(kvi_coordinator *c)
{
    kvi_jobs_wake_all(c);
}

void kvi_coordinator_peer_changed(kvi_coordinator *c, uint64_t node)
{
    (void)node;
    kvi_jobs_wake_all(c);
}

static bool has_stamps(const kvi_ring *ring)
{
    uint32_t count = 0;
    const kvi_ring_space *spaces = ring ? kvi_ring_spaces(ring, &count) : NULL;

    for (uint32_t i = 0; i < count; i++)
        if (spaces[i].policy.conflict == KV_LAST_WRITE_WINS)
            return true;
    return false;
}

void kvi_coordinator_raise_stamp_bound(kvi_coordinator *c)
{
    int64_t wall_ms = c->cluster->wall_ms;

    if (c->hlc_asked != 0 || kvi_hlc_ms(c->hlc.bound) >= wall_ms - KVI_HLC_DRIFT_MAX_MS ||
        !has_stamps(c->cluster->ring))
        return;
    /* The bound ends at the present, so the stamps of the next session are not ahead. */
    c->hlc_asked = kvi_hlc_next_bound(&c->hlc, wall_ms - KVI_HLC_AHEAD_MS);
    c->config.persist_hlc(c->config.user, c->hlc_asked);
}

void kvi_coordinator_hlc_bounded(kvi_coordinator *c, uint64_t bound)
{
    if (bound > c->hlc.bound)
        kvi_hlc_set_bound(&c->hlc, bound);
    c->hlc_asked = 0;
    kvi_jobs_wake_all(c);
}
