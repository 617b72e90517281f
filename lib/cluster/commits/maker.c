/*
 * Queues the requests at a sequencer, and has admission.c make commits of them. This file chooses
 * the rest of each commit: the commit's time, how much of the log is kept, and whether there is
 * disk space for puts (commit_log.h, "Time" and "Full disks").
 */
#include <stdio.h>

#include "cluster/commits/impl.h"

#define QUEUE_DIVISOR 8u            /* waiting requests get 1/8 of the memory budget */
#define AGE_NS        KVI_SECOND_NS /* a request that cannot be admitted is dropped after this */
/* A larger step of the wall clock counts as a clock change, not as elapsed time. */
#define JUMP_MS       1000
#define FULL_FRESH_NS (200 * KVI_MS_NS)
#define RETRY_NS      (20 * KVI_MS_NS)

static void drop(kvi_commit_log *log, kvi_submission *q)
{
    kvi_list_remove(&q->link);
    log->sequencer.queued_bytes -= q->size;
    kvi_budget_release(log->budget, KVI_BUDGET_WORK, q->size);
    kvi_mem_free(log->mem, q);
}

void kvi_maker_clear(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;

    KVI_LIST_EACH_SAFE(l, &s->arrived)
        drop(log, KVI_CONTAINER_OF(l, kvi_submission, link));
    if (s->building)
        return;
    KVI_LIST_EACH_SAFE(l, &s->admission.submissions)
        drop(log, KVI_CONTAINER_OF(l, kvi_submission, link));
}

/** Drops the queued SUBMIT messages of node `from` that are older than message `id`, so that
 *  resends do not fill the queue. */
static void drop_replaced(kvi_commit_log *log, kvi_list *list, uint64_t from, uint64_t id)
{
    bool in_use = log->sequencer.building && list != &log->sequencer.arrived;

    KVI_LIST_EACH_SAFE(l, list) {
        kvi_submission *q = KVI_CONTAINER_OF(l, kvi_submission, link);

        q->replaced |= q->from == from && q->id < id;
        if (q->replaced && !in_use)
            drop(log, q);
    }
}

void kvi_maker_submit(kvi_commit_log *log, uint64_t from, const kvi_wire_submit *m)
{
    const kvi_cluster *c = log->cluster;
    kvi_sequencer *s = &log->sequencer;
    size_t size = sizeof(kvi_submission) + m->requests.len;
    uint64_t trip_ns = kvi_members_round_trip_ns(log);
    kvi_submission *q;

    if (m->replaces) {
        drop_replaced(log, &s->arrived, from, m->id);
        drop_replaced(log, &s->admission.submissions, from, m->id);
    }
    /* Set has_work even if the queue is full, because building a commit drops old requests from the
     * queue. */
    s->has_work = true;
    if (m->requests.len == 0 || s->queued_bytes > log->budget->limit / QUEUE_DIVISOR ||
        (from != c->self && kvi_commit_check_requests(m->requests) != KV_OK))
        return;
    q = kvi_mem_alloc(log->mem, size);
    if (!q)
        return;
    *q = (kvi_submission){.from = from,
                          .id = m->id,
                          .arrived_ns = c->now_ns,
                          .after = m->after,
                          .hold_ns = KVI_CLAIM_NS + 4 * trip_ns,
                          .size = size};
    q->rest = kvi_slice_of(memcpy(q->bytes, m->requests.data, m->requests.len), m->requests.len);
    kvi_budget_charge_reclaiming(log->budget, KVI_BUDGET_WORK, size);
    s->queued_bytes += size;
    kvi_list_push_back(&s->arrived, &q->link);
}

/* --- the summary ------------------------------------------------------------------------------ */

static void choose_time(const kvi_commit_log *log, kvi_commit_summary *next)
{
    const kvi_sequencer *s = &log->sequencer;
    const kvi_cluster *c = log->cluster;
    int64_t last_ms = next->time_ms, time_ms = c->wall_ms + next->offset_ms;
    bool is_own = s->made_id == next->previous && s->made_id != 0;
    int64_t expected_ms = last_ms + (is_own ? (int64_t)((c->now_ns - s->made_ns) / KVI_MS_NS) : 0);

    if (time_ms < expected_ms - JUMP_MS || (is_own && time_ms > expected_ms + JUMP_MS)) {
        next->offset_ms = expected_ms - c->wall_ms;
        time_ms = expected_ms;
    }
    next->time_ms = time_ms > last_ms ? time_ms : last_ms;
}

static kvi_commit_summary next_summary(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_commit_summary next = *head;

    next.number++;
    next.previous = head->id;
    next.id = kvi_rng_next(&log->cluster->rng) | 1;
    if (log->sequencer.begins_era)
        next.era = kvi_max_u64(next.era, log->sequencer.ballot.counter);
    next.keep = next.start = head->end;
    next.epoch = log->voters.epoch;
    next.synced = true;
    for (const kvi_commit_member *m = log->members; m < log->members + log->member_count; m++) {
        next.keep = kvi_min_u64(next.keep, m->synced_end);
        next.synced &= !m->unlogged || !kvi_members_bit(log, m->node);
    }
    choose_time(log, &next);
    return next;
}

/** Returns a member whose disk has no space for puts, or NULL. */
static const kvi_commit_member *find_full(kvi_commit_log *log)
{
    for (kvi_commit_member *m = log->members; m < log->members + log->member_count; m++) {
        if (m->node == log->cluster->self) {
            m->full = kvi_storage_disk_is_low(log->storage);
            m->heard_ns = log->cluster->now_ns;
        }
        if (m->full && !m->partial && kvi_members_is_reachable(log, m->node) &&
            !kvi_cluster_leaves(log->cluster, m->node))
            return m;
    }
    return NULL;
}

/* --- making ----------------------------------------------------------------------------------- */

static void run(kvi_storage_job *job)
{
    kvi_sequencer *s = KVI_CONTAINER_OF(job, kvi_sequencer, job);

    s->build_err = kvi_admission_run(&s->admission, false);
}

static void back(kvi_storage_job *job)
{
    kvi_commit_log *log = KVI_CONTAINER_OF(job, kvi_commit_log, sequencer.job);

    log->sequencer.building = false;
    log->sequencer.built = true;
    kvi_commits_due(log, 0);
}

static void begin(kvi_commit_log *log)
{
    const kvi_commit_summary next = next_summary(log);
    const kvi_commit_member *full = find_full(log);
    kvi_sequencer *s = &log->sequencer;
    kvi_admission *a = &s->admission;
    uint64_t now_ns = log->cluster->now_ns;

    s->built_for = s->ballot.counter;
    s->built = true;
    s->has_work = false;
    s->build_err = kvi_admission_begin(a, &next);
    for (size_t at = a->slots.len; !s->build_err && at > 0;) {
        at -= KVI_COMMIT_SLOT_LEN;
        if (!kvi_ring_member_of(log->cluster->ring, kvi_get_u64(a->slots.data + at)))
            kvi_admission_drop_slot(a, at);
    }
    kvi_list_move(&a->submissions, &s->arrived);
    a->now_ns = now_ns;
    a->full = full ? s->full : NULL;
    /* The first commit of a recovery is empty, because a commit from before the recovery can still
     * be decided in its place. */
    if (s->recovers) {
        a->more = true;
        return;
    }
    if (full && now_ns > kvi_max_u64(full->heard_ns, s->refreshed_ns) + FULL_FRESH_NS)
        s->refreshed_ns = now_ns;
    /* Force an empty commit, because the answers to it tell whether the disk of member `full` is
     * still full. A quorum may decide the commit before that member has answered, so more empty
     * commits follow for a while. */
    if (full && full->heard_ns < s->refreshed_ns && now_ns < s->refreshed_ns + FULL_FRESH_NS / 2) {
        s->forced = a->more = true;
        return;
    }
    if (full)
        snprintf(s->full, sizeof s->full, "the disk of node %016llx is full; deletes are accepted",
                 (unsigned long long)full->node);
    if (!s->build_err)
        s->build_err = kvi_admission_run(a, true);
    if (s->build_err == KVI_AGAIN) {
        s->built = false;
        s->building = true;
        kvi_storage_job_begin(log->storage, &s->job, run, back);
    }
}

static kvi_commit *finish(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    kvi_admission *a = &s->admission;
    bool is_current =
        s->built_for == s->ballot.counter && a->summary.previous == kvi_commits_head(log)->id;
    kvi_commit *c = NULL;

    s->built = false;
    KVI_LIST_EACH_SAFE(l, &a->submissions) {
        kvi_submission *q = KVI_CONTAINER_OF(l, kvi_submission, link);

        if (q->rest.len == 0 || q->replaced || (!a->more && a->now_ns > q->arrived_ns + AGE_NS))
            drop(log, q);
    }
    if (s->build_err || !is_current || (a->entries == 0 && !s->forced))
        kvi_admission_abandon(a);
    else
        s->build_err = kvi_admission_finish(a, log->budget, &c);
    if (s->build_err) {
        a->retry_ns = log->cluster->now_ns + RETRY_NS;
    } else if (a->more || !is_current) {
        s->has_work = true;
        kvi_commits_due(log, 0);
    }
    kvi_commits_due(log, a->retry_ns);
    if (c) {
        s->made_id = c->summary.id;
        s->made_ns = a->now_ns;
    }
    return c;
}

kvi_commit *kvi_maker_tick(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;

    if (s->building)
        return NULL;
    if (!s->built) {
        s->forced = s->begins_era && kvi_commits_head(log)->era < s->ballot.counter;
        if (!s->forced && !s->has_work && !kvi_commits_reached(log, s->admission.retry_ns))
            return NULL;
        if (s->build_err && !kvi_commits_reached(log, s->admission.retry_ns))
            return NULL;
        if (kvi_cluster_time_trust(log->cluster) == KVI_TIME_AWAITED) {
            kvi_commits_due(log, log->cluster->now_ns + RETRY_NS);
            return NULL;
        }
        begin(log);
    }
    return s->built ? finish(log) : NULL;
}
