/*
 * Opens and closes the commit log, and passes messages and ticks to its parts.
 */
#include "cluster/commits/impl.h"

#define TICK_ROUNDS 8u

static void init(kvi_commit_log *log)
{
    kvi_buf *const buffers[] = {&log->copy.cursor,        &log->copy.puts,
                                &log->copy.record,        &log->copy.next_cursor,
                                &log->acceptor.record,    &log->origin.requests,
                                &log->follower.page,      &log->follower.page_next,
                                &log->follower.mend.from, &log->follower.mend.to};
    kvi_origin *o = &log->origin;

    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++)
        kvi_buf_init(buffers[i], log->mem);
    kvi_list_init(&log->copy.fetched);
    kvi_list_init(&log->copy.ahead);
    kvi_list_init(&log->sequencer.arrived);
    kvi_admission_init(&log->sequencer.admission, log->mem, log->budget, log->lsm);
    log->sequencer.admission.retry_ns = UINT64_MAX;
    kvi_list_init(&o->calls);
    o->unsent = &o->calls;
    o->timeout_ns = UINT64_MAX;
    /* Each session starts at a random id, so the ids of two sessions do not overlap. An id alone
     * then tells which session an entry or answer belongs to. */
    o->first_id = o->sent_id = kvi_rng_next(&log->cluster->rng) / 2 + 1;
    o->next_id = o->first_id + 1;
    log->last_id = kvi_rng_next(&log->cluster->rng) >> 8;
}

int kvi_commit_log_open(const kvi_commit_log_config *config, kvi_commit_log **out)
{
    const kvi_mem *mem = config->storage->env->mem;
    kvi_commit_log *log = kvi_mem_zalloc(mem, 1, sizeof *log);
    bool salvaged = config->salvaged, unreadable = false;
    int err;

    if (!log)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the commit log");
    log->cluster = config->cluster;
    log->effects = config->effects;
    log->storage = config->storage;
    log->budget = config->budget;
    log->read_only = config->read_only;
    log->mem = mem;
    log->lsm = config->storage->lsm;
    log->receive = kvi_commit_log_receive;
    init(log);
    err = kvi_acceptor_open(log, &salvaged);
    if (!err)
        err = kvi_copy_open(log, salvaged, &unreadable);
    if (!err)
        err = kvi_acceptor_load_commit(log);
    if (err) {
        kvi_commit_log_close(log);
        return err;
    }
    if (salvaged || unreadable || log->cluster->restored)
        kvi_acceptor_set_restored(log, true);
    *out = log;
    return KV_OK;
}

void kvi_commit_log_close(kvi_commit_log *log)
{
    if (!log)
        return;
    kvi_sequencer_step_down(log);
    kvi_maker_clear(log);
    kvi_admission_deinit(&log->sequencer.admission);
    kvi_acceptor_close(log);
    kvi_copy_close(log);
    kvi_commit_hold(&log->follower.reset, NULL);
    kvi_buf_deinit(&log->origin.requests);
    kvi_buf_deinit(&log->follower.page);
    kvi_buf_deinit(&log->follower.page_next);
    kvi_buf_deinit(&log->follower.mend.from);
    kvi_buf_deinit(&log->follower.mend.to);
    kvi_mem_free(log->mem, log->members);
    kvi_mem_free(log->mem, log);
}

/** Marks this node as restored if its stored votes cannot be trusted: the directory was restored,
 *  or the node id or the cluster's UUID has changed. A cluster gets a new UUID when it continues
 *  without its majority. */
static void check_identity(kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;
    kvi_vote_record *vote = &log->acceptor.vote;
    uint64_t cluster = c->ring ? kvi_get_u64(kvi_ring_uuid(c->ring)) : vote->cluster;
    bool changed = vote->node != c->self || vote->cluster != cluster;
    bool has_history = kvi_commits_head(log)->number > 0 || log->acceptor.voted;

    if ((c->restored && !log->node_restored) || (changed && has_history)) {
        kvi_acceptor_set_restored(log, true);
        kvi_sequencer_step_down(log);
        log->copy.verified = false;
    }
    log->node_restored = c->restored;
    log->acceptor.dirty |= changed;
    if (changed)
        log->voters.epoch = 0;
    vote->node = c->self;
    vote->cluster = cluster;
}

static void drop_asked(kvi_commit_log *log)
{
    log->acceptor.asked.id = 0;
    kvi_commit_hold(&log->acceptor.asked.commit, NULL);
}

static void follow_ring(kvi_commit_log *log)
{
    check_identity(log);
    if (!kvi_members_update(log))
        return;
    /* The ring epoch has changed. Votes count only in their own epoch, so restart all rounds. */
    kvi_sequencer_step_down(log);
    log->barrier.id = 0;
    drop_asked(log);
    kvi_calls_unchain(log);
}

void kvi_commit_log_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_message *m)
{
    if (log->stopped || log->read_only)
        return;
    kvi_commits_due(log, 0);
    if (from != log->cluster->self) {
        follow_ring(log);
        if (!log->cluster->ring || kvi_ring_is_lost(log->cluster->ring, from))
            return;
    }
    if (m->kind == KVI_WIRE_HEAD) {
        kvi_acceptor_receive(log, from, &m->u.head);
    } else if (m->kind == KVI_WIRE_HEAD_ANSWER) {
        kvi_acceptor_hear(log, from, &m->u.head_answer.state);
        kvi_barrier_answered(log, from, &m->u.head_answer);
        kvi_sequencer_answered(log, from, &m->u.head_answer);
    } else if (m->kind == KVI_WIRE_FETCH) {
        kvi_donor_receive(log, from, &m->u.fetch);
    } else if (m->kind == KVI_WIRE_FETCHED) {
        kvi_acceptor_hear(log, from, &m->u.fetched.state);
        kvi_follower_receive(log, from, &m->u.fetched);
    } else if (log->acceptor.vote.promised.node == log->cluster->self) {
        kvi_maker_submit(log, from, &m->u.submit);
    } else {
        kvi_acceptor_refuse(log, from, m->u.submit.id); /* the answer names the sequencer */
    }
}

/** Called after a write has failed for lack of memory. Frees all commits and requests that can be
 *  fetched or sent again. The failed write has priority, because a commit's memory is freed only
 *  once the commit is written. */
static void shed(kvi_commit_log *log)
{
    log->lacks_memory = false;
    if (log->sequencer.state != KVI_SEQUENCER_LEADING &&
        log->sequencer.state != KVI_SEQUENCER_PROPOSING)
        kvi_sequencer_step_down(log);
    kvi_maker_clear(log);
    kvi_copy_shed(log);
    drop_asked(log);
}

/* kvi_origin_tick() runs before kvi_copy_tick(), which starts to write the next commit. Otherwise,
 * under a steady flow of commits, kvi_origin_tick() would always find a write in progress. */
void kvi_commit_log_tick(kvi_commit_log *log)
{
    uint64_t now_ns = log->cluster->now_ns;

    /* A late tick means that this process was paused. Do not count that time as a stall of the
     * sequencer. */
    if (log->planned_ns > 0 && now_ns > log->planned_ns)
        log->origin.stalled_ns =
            kvi_min_u64(log->origin.stalled_ns + (now_ns - log->planned_ns), now_ns);
    for (unsigned round = 0; round < TICK_ROUNDS && !log->stopped; round++) {
        log->due_ns = UINT64_MAX;
        if (!log->read_only)
            follow_ring(log);
        if (log->lacks_memory)
            shed(log);
        kvi_origin_tick(log);
        if (!log->read_only) {
            kvi_sequencer_tick(log);
            kvi_follower_tick(log);
            kvi_acceptor_tick(log);
            kvi_copy_tick(log);
        }
        if (log->due_ns > 0)
            break;
    }
    log->planned_ns = log->due_ns;
}

uint64_t kvi_commit_log_deadline(const kvi_commit_log *log)
{
    return log->stopped ? UINT64_MAX : log->due_ns;
}

int64_t kvi_commit_log_time_ms(const kvi_commit_log *log, int64_t *offset_ms)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    int64_t time_ms = log->cluster->wall_ms + head->offset_ms;

    *offset_ms = head->offset_ms;
    return time_ms > head->time_ms ? time_ms : head->time_ms;
}

uint64_t kvi_commit_log_generation(const kvi_commit_log *log)
{
    return atomic_load(&log->copy.generation);
}

bool kvi_commit_log_allows_plan(const kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;

    return kvi_cluster_leaves(c, c->self) ||
           (kvi_commits_is_whole(log) && log->copy.verified &&
            kvi_commits_head(log)->epoch >= kvi_ring_epoch(c->ring));
}

kvi_commit_log_stats kvi_commit_log_stats_of(const kvi_commit_log *log)
{
    uint64_t applied = kvi_commits_head(log)->number;

    return (kvi_commit_log_stats){.applied = applied,
                                  .behind = log->copy.known - kvi_min_u64(log->copy.known, applied),
                                  .serves = kvi_commits_is_whole(log) &&
                                            !log->acceptor.vote.restored &&
                                            !kvi_commits_is_stuck(log),
                                  .sequencer = log->acceptor.vote.promised.node,
                                  .copied_bytes = log->follower.copied_bytes,
                                  .timeouts = log->origin.timeouts};
}
