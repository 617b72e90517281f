/*
 * The states of a write at its coordinator; see write.h for the contract.
 */
#include "coordinator/write.h"

#include "base/error.h"

/* The legal transitions from each state. */
static const uint16_t legal[] = {
    [KVI_WRITER_WAITING] = 1u << KVI_WRITER_READING_CONTEXT | 1u << KVI_WRITER_QUEUED |
                           1u << KVI_WRITER_DECIDING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_READING_CONTEXT] =
        1u << KVI_WRITER_QUEUED | 1u << KVI_WRITER_DECIDING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_QUEUED] =
        1u << KVI_WRITER_JOINED | 1u << KVI_WRITER_DECIDING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_JOINED] = 1u << KVI_WRITER_QUEUED | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_DECIDING] = 1u << KVI_WRITER_QUEUED | 1u << KVI_WRITER_BOUNDING |
                            1u << KVI_WRITER_OFFERING | 1u << KVI_WRITER_REPLICATING |
                            1u << KVI_WRITER_ENDING,
    [KVI_WRITER_BOUNDING] = 1u << KVI_WRITER_QUEUED | 1u << KVI_WRITER_DECIDING |
                            1u << KVI_WRITER_REPLICATING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_OFFERING] = 1u << KVI_WRITER_QUEUED | 1u << KVI_WRITER_DECIDING |
                            1u << KVI_WRITER_REPLICATING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_REPLICATING] = 1u << KVI_WRITER_DECIDING | 1u << KVI_WRITER_ENDING,
    [KVI_WRITER_ENDING] = 0,
};

void kvi_writer_set_state(kvi_writer *w, enum kvi_writer_state to)
{
    KVI_ASSERT(legal[w->state] & 1u << to);
    w->state = to;
}

/* --- the answer ------------------------------------------------------------------------------- */

void kvi_writer_answer(kvi_writer *w, int err, bool definitive)
{
    const kvi_writer *lead = w->leader ? w->leader : w;
    kvi_write_outcome_fn *told = w->told;
    kvi_write_outcome out = {0};

    if (!told)
        return;
    w->told = NULL;
    out.err = err;
    out.definitive = definitive;
    if (lead->round > 0) {
        kvi_write_acks tally = kvi_writer_count(lead);

        out.acks = tally.acks;
        out.primaries = tally.primaries;
        out.fallbacks = tally.fallbacks;
        out.context = kvi_buf_slice(w->leader ? &w->making : &w->made);
    } else if (err == KV_OK) { /* there was nothing to delete */
        out.acks = w->context_read_acks;
        out.primaries = w->context_read_primaries;
        out.fallbacks = (uint8_t)(out.acks - out.primaries);
        out.context = kvi_buf_slice(&w->made);
    } else if (err == KV_ESIBLINGS) {
        out.object = kvi_buf_slice(&w->refused_by);
        out.context = kvi_buf_slice(&w->refused_seen);
    }
    out.durability = out.acks > 0 ? w->durability : 0;
    if (err)
        out.detail = kvi_slice_of(kvi_error_detail(), strlen(kvi_error_detail()));
    kvi_job_count(&w->job);
    told(w->user, &out);
}

int kvi_writer_uncertain(const kvi_writer *w, const char *why)
{
    kvi_write_acks tally = kvi_writer_count(w->leader ? w->leader : w);

    return kvi_error_set(KV_EUNCERTAIN, "%s: %u of %u replicas have confirmed the write", why,
                         tally.acks, tally.wanted);
}

void kvi_writer_refuse(kvi_writer *w, int err)
{
    KVI_ASSERT(w->round == 0 && err);
    kvi_writer_answer(w, err, true);
    kvi_writer_set_state(w, KVI_WRITER_ENDING);
}

/* Ends the client's wait. If nothing was written, that is definitive: decide refuses a write whose
 * `told` was called. */
static void give_up(kvi_writer *w, int err, const char *why)
{
    if (w->round > 0 || w->decided || w->real || w->leader) {
        kvi_writer_answer(w, kvi_writer_uncertain(w, why), false);
        return;
    }
    err = kvi_error_set(err, "%s, and nothing was written", why);
    if (w->updating)
        kvi_writer_answer(w, err, true);
    else
        kvi_writer_refuse(w, err);
}

/* --- this node's replica ---------------------------------------------------------------------- */

/* Starts to replicate a version that now exists. */
static void begin_replicating(kvi_writer *w)
{
    kvi_buf made = w->making;

    w->making = w->made;
    w->made = made;
    w->round++;
    w->again = false;
    kvi_writer_set_state(w, KVI_WRITER_REPLICATING);
}

static void own_written(kvi_update *u)
{
    kvi_writer *w = u->user;

    begin_replicating(w);
    kvi_writer_release(w);
    kvi_write_queue_leave(w);
    if (w->finishes)
        kvi_writer_drop_missing_keys(w);
    kvi_writer_replicate_begin(w);
    kvi_writer_step(w); /* does not free w before `done` was called */
}

/* Handles an update that has failed before its write was readable. */
static void own_failed(kvi_writer *w, int err)
{
    kvi_coordinator *c = kvi_coordinator_of(&w->job);

    if (w->wants_bound && w->told) {
        w->bound = kvi_hlc_next_bound(&c->hlc, c->jobs.cluster->wall_ms);
        kvi_writer_set_state(w, KVI_WRITER_BOUNDING);
        return;
    }
    if (kvi_writer_drops_witness_objects(w, err)) {
        kvi_writer_set_state(w, KVI_WRITER_QUEUED);
        return;
    }
    if (w->round > 0) {
        kvi_writer_answer(
            w,
            kvi_writer_uncertain(
                w, "a replica has a newer timestamp, and this node could not issue a higher one"),
            false);
        kvi_writer_set_state(w, KVI_WRITER_REPLICATING);
        return;
    }
    if (w->real && !w->finishes) { /* a witness has the version, or may have it */
        kvi_write_queue_leave(w);
        begin_replicating(w);
        kvi_writer_replicate_offered(w);
        return;
    }
    if (w->decided && err == KV_EIO) { /* the write may be in the log */
        kvi_writer_answer(
            w,
            kvi_error_set(
                KV_EUNCERTAIN,
                "the store of the node that coordinates the write failed during the write"),
            false);
        kvi_writer_set_state(w, KVI_WRITER_ENDING);
        return;
    }
    kvi_writer_refuse(w, err);
}

static void own_done(kvi_update *u, int err)
{
    kvi_writer *w = u->user;

    w->updating = false;
    if (w->state == KVI_WRITER_REPLICATING)
        w->own->state = err ? KVI_HOLDER_FAILED
                        : kvi_cluster_durability(w->job.cluster, w->durability) < w->durability
                            ? KVI_HOLDER_WEAK
                            : KVI_HOLDER_HELD;
    else if (!err)
        kvi_writer_offer(w);
    else
        own_failed(w, err);
    kvi_writer_step(w);
}

/* Prepares the update: it creates a version and offers it to witnesses, or writes the version that
 * was offered, or creates and writes one in a single step. */
static void own_prepare(kvi_writer *w)
{
    kvi_update *u = &w->update;

    u->token = w->plan.token;
    if (kvi_writer_offers(w)) {
        kvi_group_gather(w);
        u->durability = KV_MEMORY;
        u->generation = w->theirs_count > 0 ? w->theirs_generation : KVI_GENERATION_FRESH;
        u->decide = kvi_writer_decide_offer;
        return;
    }
    u->durability = w->durability;
    u->hint_for = kvi_writer_own_primary(w);
    u->written = own_written;
    u->decide = kvi_writer_decide;
    if (w->finishes) {
        u->decide = kvi_writer_decide_finish;
    } else if (w->real) {
        u->decide = kvi_writer_decide_taken;
    }
}

/* Starts the update of a new round or a new offer. */
static int own_begin(kvi_writer *w)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_update *u = &w->update;
    int err;

    KVI_ASSERT(!w->updating);
    if (w->round > 0 || (w->rounds > 0 && !w->real)) {
        err = kvi_job_renew_id(&w->job);
        if (err)
            return err;
    }
    kvi_update_release(u, jobs->mem);
    err = kvi_update_init(u, jobs->mem, w->count);
    if (err)
        return err;
    for (uint32_t i = 0; i < w->count; i++) {
        u->items[i].space = w->items[i].space;
        u->items[i].key = w->items[i].key;
    }
    own_prepare(w);
    u->done = own_done;
    u->user = w;
    w->decided = w->wants_bound = w->outrun = false;
    w->updating = true;
    kvi_update_begin(kvi_replication_updates(jobs->replication), u);
    return KV_OK;
}

static void decide_now(kvi_writer *w)
{
    int err = kvi_write_queue_enter(w);

    if (err == KVI_PENDING) {
        kvi_writer_set_state(w, KVI_WRITER_QUEUED);
        return;
    }
    if (!err && w->round == 0 && !kvi_writer_may_keep(w)) /* the ring has changed meanwhile */
        err = kvi_error_set(KV_EUNAVAILABLE, "the ring no longer assigns the key to this node");
    if (!err)
        err = own_begin(w);
    if (!err)
        kvi_writer_set_state(w, KVI_WRITER_DECIDING);
    else if (w->round == 0)
        own_failed(w, err);
    else if (w->state != KVI_WRITER_REPLICATING)
        kvi_writer_set_state(w, KVI_WRITER_REPLICATING);
}

/* --- the states ------------------------------------------------------------------------------- */

static int unavailable(const kvi_writer *w)
{
    return kvi_error_set(KV_EUNAVAILABLE,
                         "fewer than %u nodes that may hold the key can be reached; nothing was "
                         "written",
                         (unsigned)kvi_max_size(w->plan.w, w->plan.other_w));
}

/* Returns true if a wrong clock would do harm, through a stamp or an early expiry. */
static bool needs_time(const kvi_writer *w)
{
    for (uint32_t i = 0; i < w->count; i++)
        if (w->items[i].lww || w->items[i].expires_ms > 0)
            return true;
    return false;
}

static bool is_dropped(const kvi_writer *w)
{
    for (uint32_t i = 0; i < w->count; i++)
        if (kvi_ring_is_dropped(w->job.cluster->ring, w->items[i].space))
            return true;
    return false;
}

/* Waits for another ring document, but only as long as a client waits. A write that is to be
 * finished here is not refused when its client gives up, and would wait for ever. */
static void await_ring(kvi_writer *w)
{
    if (!w->told)
        kvi_writer_set_state(w, KVI_WRITER_ENDING);
}

static void run_waiting(kvi_writer *w)
{
    const kvi_cluster *cluster = w->job.cluster;
    int err;

    if (!cluster->ring || kvi_ring_stage(cluster->ring) != KVI_RING_SERVING) {
        cluster->want_serving(cluster->user);
        await_ring(w);
        return;
    }
    err = kvi_writer_init_preflist(w);
    if (err == KV_ENOENT) { /* the forwarding node knows the keyspace */
        await_ring(w);
        return;
    }
    if (!err && !kvi_writer_can_reach_w(w))
        err = unavailable(w);
    if (err) {
        kvi_writer_refuse(w, err);
        return;
    }
    if (cluster->now_ns < cluster->time_ns && needs_time(w)) {
        kvi_job_wake(&w->job, cluster->time_ns);
        return;
    }
    if (!w->finishes && kvi_writer_needs_context(w))
        kvi_writer_set_state(w, KVI_WRITER_READING_CONTEXT);
    else
        decide_now(w);
}

static void run_reading_context(kvi_writer *w)
{
    if (!kvi_writer_read_context(w))
        return;
    if (w->context_read_err) {
        kvi_error_note(
            "the values to delete could not be read from %u replicas, and nothing was written",
            w->plan.r);
        kvi_writer_refuse(w, w->context_read_err);
    } else if (w->count == 0) {
        kvi_writer_answer(w, KV_OK, false);
        kvi_writer_set_state(w, KVI_WRITER_ENDING);
    } else if (!kvi_writer_can_reach_w(w)) {
        kvi_writer_refuse(w, unavailable(w));
    } else {
        decide_now(w);
    }
}

static void run_bounding(kvi_writer *w)
{
    kvi_coordinator *c = kvi_coordinator_of(&w->job);

    if (c->hlc.bound >= w->bound) {
        w->bound = 0;
        decide_now(w);
        return;
    }
    if (c->hlc_asked == 0 && !w->wants_bound) { /* persisting the bound has failed */
        int err = kvi_error_set(KV_EIO, "the upper bound of timestamps could not be stored");

        if (w->round == 0) {
            kvi_writer_refuse(w, err);
            return;
        }
        kvi_writer_answer(
            w, kvi_writer_uncertain(w, "the upper bound of timestamps could not be stored"), false);
        kvi_writer_set_state(w, KVI_WRITER_REPLICATING);
        return;
    }
    w->wants_bound = false;
    if (c->hlc_asked == 0) {
        c->hlc_asked = w->bound;
        c->config.persist_hlc(c->config.user, w->bound);
    } else {
        w->bound = c->hlc_asked;
    }
}

/* Frees the copies of the objects that only a new decision would need. */
static void enter_backlog(kvi_writer *w)
{
    kvi_update_release(&w->update, w->job.jobs->mem);
    kvi_buf_deinit(&w->offered);
    kvi_buf_deinit(&w->theirs);
    kvi_backlog_enter(&w->job,
                      sizeof *w + w->count * sizeof *w->items + w->bytes.cap + w->apply.cap);
}

static void run_replicating(kvi_writer *w)
{
    kvi_write_acks tally = kvi_writer_count(w);

    if (tally.acks >= tally.wanted) {
        kvi_writer_answer(w, KV_OK, false);
        kvi_group_answer(w, KV_OK, NULL);
    }
    if (w->job.jobs->closing || w->job.hurried)
        kvi_writer_hint_rest(w);
    if (w->again && w->told && !w->updating) {
        decide_now(w);
        if (w->state != KVI_WRITER_REPLICATING)
            return;
        w->again = false;
    }
    kvi_job_wake(&w->job, kvi_writer_replicate(w));
    if (kvi_group_waits(w) && kvi_writer_has_no_more_acks(w)) {
        kvi_writer_answer(w, kvi_writer_uncertain(w, "the replicas have refused the write"), false);
        kvi_group_answer(w, KV_EUNCERTAIN, "the replicas have refused the write");
    }
    if (kvi_group_waits(w) || w->updating)
        return;
    if (kvi_writer_settled(w))
        kvi_writer_set_state(w, KVI_WRITER_ENDING);
    else if (w->job.backlog_bytes == 0)
        enter_backlog(w);
}

static void end(kvi_writer *w)
{
    kvi_jobs *jobs = w->job.jobs;

    KVI_ASSERT(!w->told);
    kvi_group_refused(w); /* if the version was not offered */
    kvi_writer_release(w);
    kvi_write_queue_leave(w);
    kvi_list_remove(&w->waits);
    kvi_job_end(&w->job);
    kvi_update_release(&w->update, jobs->mem);
    kvi_writer_deinit(w);
    kvi_mem_free(jobs->mem, w);
}

void kvi_writer_step(kvi_writer *w)
{
    enum kvi_writer_state before;

    kvi_writer_follow_ring(w);
    if (w->told && w->job.canceled)
        give_up(w, KV_ECANCELED, "the request was canceled");
    else if (w->told && w->job.cluster->now_ns >= w->deadline_ns)
        give_up(w, KV_EUNAVAILABLE, "the time-out is over");
    else if (w->told && is_dropped(w))
        give_up(w, KV_ENOENT, "the keyspace was dropped");
    if (w->state == KVI_WRITER_JOINED && !w->told)
        kvi_group_leave(w);
    do {
        before = w->state;
        if (w->state == KVI_WRITER_WAITING)
            run_waiting(w);
        else if (w->state == KVI_WRITER_READING_CONTEXT)
            run_reading_context(w);
        else if ((w->state == KVI_WRITER_QUEUED && w->turn) ||
                 (w->state == KVI_WRITER_OFFERING && kvi_writer_run_offering(w)))
            decide_now(w);
        else if (w->state == KVI_WRITER_BOUNDING)
            run_bounding(w);
        else if (w->state == KVI_WRITER_REPLICATING)
            run_replicating(w);
    } while (w->state != before);
    if (w->told)
        kvi_job_wake(&w->job, w->deadline_ns);
    if (w->state == KVI_WRITER_ENDING && !w->updating && !w->marking && w->reads == 0)
        end(w);
}

static void due(kvi_job *job)
{
    kvi_writer_step(KVI_CONTAINER_OF(job, kvi_writer, job));
}

static const kvi_job_ops writer_ops = {due, kvi_writer_receive};

int kvi_writer_begin(kvi_coordinator *c, const kvi_wire_forward *ask, bool counted,
                     kvi_write_outcome_fn *told, void *user, kvi_job **out)
{
    kvi_writer *w = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *w);
    int err;

    if (!w)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a write");
    w->job.jobs = &c->jobs;
    kvi_buf_init(&w->bytes, c->jobs.mem);
    kvi_buf_init(&w->apply, c->jobs.mem);
    kvi_buf_init(&w->made, c->jobs.mem);
    kvi_buf_init(&w->making, c->jobs.mem);
    kvi_buf_init(&w->refused_by, c->jobs.mem);
    kvi_buf_init(&w->refused_seen, c->jobs.mem);
    kvi_buf_init(&w->offered, c->jobs.mem);
    kvi_buf_init(&w->theirs, c->jobs.mem);
    kvi_list_init(&w->behind);
    kvi_list_init(&w->waits);
    kvi_list_init(&w->group);
    kvi_buf_init(&w->writes, c->jobs.mem);
    w->witness_count = ask->witness_count;
    w->told = told;
    w->user = user;
    w->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(ask->timeout_ns, KVI_NEVER / 2);
    err = kvi_writer_copy_request(w, ask);
    if (!err)
        err = kvi_job_begin(&c->jobs, &w->job, &writer_ops, counted);
    if (err) {
        kvi_writer_deinit(w);
        kvi_mem_free(c->jobs.mem, w);
        return err;
    }
    *out = &w->job;
    return KV_OK;
}

void kvi_writer_detach(kvi_job *job)
{
    KVI_CONTAINER_OF(job, kvi_writer, job)->told = NULL;
}
