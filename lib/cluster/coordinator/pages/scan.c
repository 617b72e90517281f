/*
 * Tracks the position of a scan, chooses the replicas to ask, and ends the scan's page; see scan.h
 * for the contract.
 */
#include "cluster/coordinator/pages/scan.h"

#include "cluster/jobs/value_limits.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

/* --- the result ------------------------------------------------------------------------------- */

static void finish(kvi_scanner *s, int err)
{
    kvi_request *r = s->request;

    s->request = NULL;
    s->asking = false;
    if (err) {
        kvi_buf_clear(&r->entries);
        r->entry_count = 0;
    }
    kvi_request_finish(s->job.jobs, r, err);
}

static void finish_here(kvi_scanner *s)
{
    kvi_buf *resume = &s->request->resume;
    int err = kvi_buf_reserve(resume, KVI_SCANNER_CURSOR_LEN + s->after.len);

    if (!err) {
        kvi_put_be64(resume->data, s->token);
        resume->len = KVI_SCANNER_CURSOR_LEN;
        err = kvi_buf_append(resume, s->after.data, s->after.len);
    }
    s->request->more = err == KV_OK;
    finish(s, err);
}

static void end(kvi_scanner *s)
{
    const kvi_mem *mem = s->job.jobs->mem;

    kvi_job_end(&s->job);
    for (unsigned i = 0; i < KVI_RING_N_MAX; i++)
        kvi_buf_deinit(&s->pages[i].items);
    kvi_buf_deinit(&s->after);
    kvi_mem_free(mem, s);
}

/* --- positions -------------------------------------------------------------------------------- */

static uint64_t partition_end(const kvi_ring *ring, uint64_t token)
{
    unsigned bits = kvi_ring_bits(ring);

    return bits == 0 ? UINT64_MAX : token | UINT64_MAX >> bits;
}

static uint64_t last_token(const kvi_scanner *s)
{
    return s->request->scan.has_last ? s->request->scan.last : UINT64_MAX;
}

static int start(kvi_scanner *s)
{
    const kvi_request *r = s->request;
    kvi_slice after = r->scan.has_after ? r->scan.after : kvi_slice_of(NULL, 0);

    KVI_ASSERT(r->scan.prefix.len == 0 && r->scan.has_after == r->scan.after_is_position);
    s->token = 0;
    if (r->scan.has_after) {
        if (after.len < KVI_SCANNER_CURSOR_LEN ||
            after.len > KVI_SCANNER_CURSOR_LEN + KVI_WIRE_KEY_MAX)
            return kvi_error_set(
                KV_EINVAL, "the position to continue an iteration from was not returned by a page");
        s->token = kvi_get_be64(after.data);
        after = kvi_slice_of(kvi_slice_bytes(after) + KVI_SCANNER_CURSOR_LEN,
                             after.len - KVI_SCANNER_CURSOR_LEN);
    }
    return kvi_buf_set(&s->after, after.data, after.len);
}

/* --- requests --------------------------------------------------------------------------------- */

static uint32_t entries_left(const kvi_scanner *s)
{
    const kvi_request *r = s->request;

    return (uint32_t)kvi_min_size(r->scan.limit - r->entry_count, KVI_SCAN_LIMIT_MAX);
}

static uint32_t bytes_left(const kvi_scanner *s)
{
    const kvi_request *r = s->request;
    size_t left = r->scan.bytes > r->entries.len ? r->scan.bytes - r->entries.len : 1;

    return (uint32_t)kvi_min_size(left, KVI_SCAN_BYTES_MAX);
}

static void send(kvi_scanner *s, kvi_replica_page *p)
{
    kvi_jobs *jobs = s->job.jobs;
    kvi_wire_message m = {0};

    m.kind = KVI_WIRE_SCAN;
    m.u.scan.id = s->job.id;
    m.u.scan.space = s->request->space;
    m.u.scan.token_from = s->token;
    m.u.scan.token_to = s->token_to;
    m.u.scan.key_after = kvi_buf_slice(&s->after);
    m.u.scan.limit = entries_left(s);
    m.u.scan.bytes = bytes_left(s);
    m.u.scan.around = true;
    kvi_retry_sent(&p->resend, KVI_REQUEST_BACKOFF, jobs->cluster, p->node);
    jobs->effects->ops->send(jobs->effects, p->node, &m);
}

static void step(kvi_scanner *s);

static void ask(kvi_scanner *s, kvi_replica_page *p)
{
    kvi_jobs *jobs = s->job.jobs;
    kvi_jobs_peer *known_peer = kvi_jobs_peer_of(jobs, p->node);
    uint64_t usual_ns =
        kvi_latency_usual_ns(known_peer ? &known_peer->latency : NULL, jobs->cluster->now_ns);

    p->known_generation = kvi_scanner_latest(s);
    p->state = KVI_PAGE_ASKED;
    p->slow = false;
    kvi_retry_forgive(&p->resend);
    /* usual_ns is the latency of reading a single key. A page takes longer, so allow more. */
    p->slow_ns = jobs->cluster->now_ns + 4 * kvi_max_u64(usual_ns, KVI_REQUEST_HEDGE_MIN_NS);
    send(s, p);
}

static kvi_replica_page *pick(kvi_scanner *s)
{
    const kvi_cluster *cluster = s->job.cluster;

    for (unsigned i = 0; i < s->preflist.n; i++)
        if (s->pages[i].node != cluster->self && s->pages[i].state == KVI_PAGE_UNASKED &&
            kvi_node_reachable(cluster, s->pages[i].node))
            return &s->pages[i];
    return NULL;
}

static void take_answer(kvi_scanner *s, kvi_replica_page *p, const kvi_wire_scan_answer *a)
{
    int err = a->err;

    if (kvi_error_is_temporary(err)) {
        p->slow = true;
        return;
    }
    if (!err && a->more && a->items.count == 0)
        err = kvi_error_set(KV_ECORRUPT,
                            "a node has sent an empty page, although more entries follow");
    if (!err)
        err = kvi_buf_set(&p->items, a->items.bytes.data, a->items.bytes.len);
    p->count = a->items.count;
    p->more = a->more;
    p->generation = a->generation;
    p->holes = a->holes;
    p->state = err ? KVI_PAGE_FAILED : KVI_PAGE_ANSWERED;
    s->failure = err ? err : s->failure;
}

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    kvi_scanner *s = KVI_CONTAINER_OF(job, kvi_scanner, job);

    if (m->kind != KVI_WIRE_SCAN_ANSWER || !s->asking)
        return;
    for (unsigned i = 0; i < s->preflist.n; i++)
        if (s->pages[i].node == from && s->pages[i].state == KVI_PAGE_ASKED)
            take_answer(s, &s->pages[i], &m->u.scan_answer);
    step(s);
}

static uint64_t step_page(kvi_scanner *s, kvi_replica_page *p)
{
    const kvi_cluster *cluster = s->job.cluster;
    uint64_t now_ns = cluster->now_ns;

    if (p->state != KVI_PAGE_ASKED)
        return KVI_NEVER;
    if (p->node != cluster->self && cluster->in_transit(cluster->user, p->node, s->job.id))
        s->deadline_ns = kvi_max_u64(s->deadline_ns, now_ns + KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS);
    if (now_ns >= kvi_min_u64(p->slow_ns, p->resend.due_ns) &&
        kvi_retry_awaits_transit(&p->resend, cluster, p->node, s->job.id))
        p->slow_ns = kvi_max_u64(p->slow_ns, now_ns + KVI_REQUEST_POLL_NS);
    if (now_ns >= p->slow_ns || !kvi_node_reachable(s->job.cluster, p->node))
        p->slow = true;
    if (kvi_retry_is_due(&p->resend, now_ns)) {
        if (p->resend.tries >= KVI_SCANNER_SENDS)
            kvi_retry_forgive(&p->resend); /* keep trying, because all replicas must answer */
        send(s, p);
    }
    return p->slow ? p->resend.due_ns : kvi_min_u64(p->slow_ns, p->resend.due_ns);
}

/* --- rounds ----------------------------------------------------------------------------------- */

static void pass_through(kvi_scanner *s)
{
    if (s->token_to == last_token(s)) {
        finish(s, KV_OK);
        return;
    }
    s->token = s->token_to + 1;
    kvi_buf_clear(&s->after);
    if (++s->partitions >= KVI_SCANNER_PARTITIONS)
        finish_here(s);
}

/* Counts the other primaries that must answer. Members that were declared permanently lost, or were
 * replaced while away, are left out. The ring change that replaces them may wait for this scan, so
 * waiting for them could deadlock. */
static unsigned count_others(const kvi_scanner *s)
{
    const kvi_cluster *cluster = s->job.cluster;
    unsigned count = 0;

    for (unsigned i = 0; i < s->preflist.n; i++)
        count += s->preflist.nodes[i] != cluster->self &&
                 !kvi_ring_is_lost_or_missed(cluster->ring, s->preflist.nodes[i]);
    return count;
}

static void begin_round(kvi_scanner *s)
{
    const kvi_cluster *cluster = s->job.cluster;
    const kvi_request *r = s->request;
    int err = kvi_preflist_init(cluster, r->space, r->r, 0, &s->preflist);

    if (!err)
        err = kvi_job_renew_id(&s->job);
    if (err) {
        finish(s, err);
        return;
    }
    kvi_preflist_fill(cluster, s->token, &s->preflist);
    s->token_to = partition_end(cluster->ring, s->token);
    s->token_to = kvi_min_u64(s->token_to, last_token(s));
    /* Skip partitions that this node need not store. A partition that the node is still receiving
     * is scanned. Otherwise the keys that the store has lost would be missing when the node becomes
     * the owner. */
    if (!kvi_cluster_holds(cluster, r->space, s->token)) {
        pass_through(s);
        return;
    }
    s->preflist.r = (uint8_t)count_others(s);
    if (s->preflist.r == 0) {
        finish(s, kvi_error_set(KV_EUNAVAILABLE, "no other node has replicas of these keys"));
        return;
    }
    for (unsigned i = 0; i < s->preflist.n; i++) {
        s->pages[i].node = s->preflist.nodes[i];
        s->pages[i].state = KVI_PAGE_UNASKED;
        kvi_buf_clear(&s->pages[i].items);
        s->pages[i].count = 0;
        s->pages[i].more = s->pages[i].holes = false;
    }
    s->failure = KV_OK;
    s->asking = true;
}

/* A replica's page is outdated if a tombstone collection may have run after it was read, but before
 * another replica's page was read. Requests such pages again. Returns false if no page is outdated
 * in this way. */
static bool ask_outdated(kvi_scanner *s)
{
    uint64_t now_ns = s->job.cluster->now_ns;
    bool outdated[KVI_RING_N_MAX] = {false}, any = false;

    for (unsigned i = 0; i < s->preflist.n; i++) {
        outdated[i] = kvi_scanner_outdated(s, &s->pages[i]);
        any = any || outdated[i];
    }
    if (!any)
        return false;
    /* The job needs a new id, so that late answers to the first request are ignored. If the id
     * cannot be renewed, try again later. */
    if (kvi_job_renew_id(&s->job)) {
        kvi_job_wake(&s->job, now_ns + KVI_REQUEST_POLL_NS);
        return true;
    }
    for (unsigned i = 0; i < s->preflist.n; i++) {
        kvi_replica_page *p = &s->pages[i];

        if (outdated[i]) {
            kvi_buf_clear(&p->items);
            ask(s, p);
        } else if (p->state == KVI_PAGE_ASKED) {
            send(s, p);
        }
    }
    kvi_job_wake(&s->job, now_ns);
    return true;
}

static uint64_t least_generation(const kvi_scanner *s)
{
    uint64_t least = UINT64_MAX;

    for (unsigned i = 0; i < s->preflist.n; i++)
        if (s->pages[i].state == KVI_PAGE_ANSWERED)
            least = kvi_min_u64(least, s->pages[i].generation);
    return least;
}

/* Fails if every replica has skipped unreadable keys. These keys may be lost everywhere, so they
 * must not be reported as absent. */
static int check_holes(const kvi_scanner *s)
{
    for (unsigned i = 0; i < s->preflist.n; i++)
        if (s->pages[i].state == KVI_PAGE_ANSWERED && !s->pages[i].holes)
            return KV_OK;
    return kvi_error_set(KV_ECORRUPT, "every other node has lost some of these keys too");
}

static void end_round(kvi_scanner *s)
{
    enum kvi_scanner_end how = KVI_SCANNER_THROUGH;
    int err = check_holes(s);

    s->request->scan.generation = least_generation(s);
    if (!err)
        err = kvi_scanner_merge(s, &how);
    s->asking = false;
    s->rounds++;
    if (err)
        finish(s, err);
    else if (how == KVI_SCANNER_THROUGH)
        pass_through(s);
    if (s->request && s->request->entry_count > 0)
        finish_here(s);
}

static void run_round(kvi_scanner *s)
{
    unsigned done = 0, hoped = 0, open = 0;
    uint64_t next = KVI_NEVER;
    kvi_replica_page *p;

    for (unsigned i = 0; i < s->preflist.n; i++) {
        p = &s->pages[i];
        next = kvi_min_u64(next, step_page(s, p));
        done += p->state == KVI_PAGE_ANSWERED;
        hoped += p->state == KVI_PAGE_ASKED && !p->slow;
        open += p->state == KVI_PAGE_ASKED;
    }
    if (done >= s->preflist.r) {
        if (!ask_outdated(s))
            end_round(s);
        return;
    }
    while (done + hoped < s->preflist.r && (p = pick(s))) {
        ask(s, p);
        hoped++;
        open++;
        next = kvi_min_u64(next, kvi_min_u64(p->slow_ns, p->resend.due_ns));
    }
    if (open > 0)
        kvi_job_wake(&s->job, next);
    else if (s->failure)
        finish(s,
               kvi_error_set(s->failure, "the replicas could not read a page of an iteration: %s",
                             kvi_value_read_error_text(s->failure)));
    else /* wait until a replica returns or the timeout passes */
        kvi_job_wake(&s->job, s->job.cluster->now_ns + KVI_REQUEST_POLL_NS);
}

static void begin_walk(kvi_scanner *s)
{
    int err = start(s);

    s->begun = true;
    if (err)
        finish(s, err);
}

static void give_up(kvi_scanner *s)
{
    if (s->job.canceled)
        finish(s, kvi_error_set(KV_ECANCELED, "the request was canceled"));
    else if (s->rounds > 0)
        finish_here(s); /* timed out: return the entries of the finished rounds */
    else if (!s->begun)
        finish(s, kvi_preflist_not_serving_error(s->job.cluster));
    else
        finish(s, kvi_error_set(KV_EUNAVAILABLE, "too few replicas have answered in time%s",
                                kvi_cluster_disk_advice(s->job.cluster)));
}

static void step(kvi_scanner *s)
{
    kvi_jobs *jobs = s->job.jobs;

    if (s->request && (s->job.canceled || jobs->cluster->now_ns >= s->deadline_ns))
        give_up(s);
    if (s->request && !s->begun) {
        if (kvi_cluster_serves(jobs->cluster))
            begin_walk(s);
        else
            jobs->cluster->want_serving(jobs->cluster->user);
    }
    while (s->request && s->begun) {
        /* After a ring change, start over and ask the new owners, because former owners may have
         * deleted their entries. */
        if (s->asking && s->preflist.epoch != kvi_ring_epoch(jobs->cluster->ring))
            s->asking = false;
        if (!s->asking)
            begin_round(s);
        if (s->asking)
            run_round(s);
        if (s->asking)
            break;
    }
    if (s->request)
        kvi_job_wake(&s->job, s->deadline_ns);
    else
        end(s);
}

static void due(kvi_job *job)
{
    step(KVI_CONTAINER_OF(job, kvi_scanner, job));
}

static const kvi_job_ops scanner_ops = {due, receive};

int kvi_scanner_begin(kvi_coordinator *c, kvi_request *request)
{
    kvi_scanner *s = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *s);
    int err;

    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a page of an iteration");
    KVI_ASSERT(request->scan.limit > 0);
    s->request = request;
    s->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(request->timeout_ns, KVI_NEVER / 2);
    for (unsigned i = 0; i < KVI_RING_N_MAX; i++)
        kvi_buf_init(&s->pages[i].items, c->jobs.mem);
    kvi_buf_init(&s->after, c->jobs.mem);
    err = kvi_job_begin(&c->jobs, &s->job, &scanner_ops, true);
    if (err) {
        kvi_mem_free(c->jobs.mem, s);
        return err;
    }
    s->job.background = true;
    request->state = &s->job;
    return KV_OK;
}
