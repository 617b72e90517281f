/*
 * Fetches what this node's copy lacks: commits, the pages of a transfer, and the keys that the disk
 * has damaged (commit_log.h, "Catching up" and "Recovery").
 *
 * One FETCH is awaited at a time, and the next FETCH is sent when the previous answer has been
 * written. That bounds the memory. The member that answers, the *donor*, reads a page at some
 * commit. This node writes the page right after it has applied that commit.
 */
#include "cluster/commits/impl.h"
#include "cluster/port/background.h"

#define BYTES_MIN     ((size_t)4 << 10)
/* How long to wait before fetching a missing commit, because the commit is usually in transit
 * already. */
#define GRACE_NS      (5 * KVI_MS_NS)
#define POLL_NS       KVI_SECOND_NS
/* A full transfer of the data begins once this many members lack the missing commits. */
#define DONORS_TRIED  2u
#define MEND_FAILURES 20u

static const kvi_backoff timeout_backoff = {200 * KVI_MS_NS, 4 * KVI_SECOND_NS, false};
static const kvi_backoff pause_backoff = {2 * KVI_MS_NS, 500 * KVI_MS_NS, false};

static bool wants_mend_page(const kvi_commit_follower *f)
{
    return f->mend.done && f->mend.from.len > 0;
}

/* --- answers ---------------------------------------------------------------------------------- */

static void note_failure(kvi_commit_log *log)
{
    kvi_commit_follower *f = &log->follower;

    f->continues = false;
    f->due_ns = log->cluster->now_ns + kvi_backoff_ns(pause_backoff, f->failures++);
}

static unsigned count_donors(const kvi_commit_log *log)
{
    unsigned count = 0;

    for (uint32_t i = 0; i < log->member_count; i++)
        count += log->members[i].node != log->cluster->self &&
                 kvi_members_is_reachable(log, log->members[i].node);
    return count;
}

/** Decides whether to refetch all data (a transfer), after member `from` could not supply the
 *  commits that follow this node's last one. */
static void consider_transfer(kvi_commit_log *log, uint64_t from, const kvi_wire_fetched *m)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_commit_follower *f = &log->follower;
    bool must = f->insists && from == f->source;

    if (!m->state.whole || m->state.commit_id == head->id)
        return;
    if (!must && (!kvi_commits_precedes(head->era, head->number, m->state.era, m->state.number) ||
                  ++f->misses < kvi_min_size(DONORS_TRIED, count_donors(log))))
        return;
    if (f->reset || kvi_commit_new(log->mem, log->budget, m->last, &f->reset) != KV_OK)
        return;
    kvi_effects_log(log->effects, KV_LOG_INFO, "copy-transferring", kvi_log_id("from", from),
                    kvi_log_number("had", head->number), kvi_log_number("commit", m->state.number));
    f->misses = 0;
    f->insists = false;
}

static int take_answer(kvi_commit_log *log, const kvi_wire_fetched *m)
{
    kvi_field_reader r = kvi_field_reader_of(m->commits);
    kvi_commit_follower *f = &log->follower;
    int err = KV_OK;

    while (!err && kvi_field_left(&r) > 0) {
        kvi_commit *c = NULL;

        err = kvi_commit_new(log->mem, log->budget, kvi_field_get_bytes(&r, m->commits.len), &c);
        if (!err)
            kvi_copy_add_fetched(log, c);
        f->lags = !err && c->summary.id != m->state.commit_id;
        kvi_commit_hold(&c, NULL);
    }
    if (err || !m->has_page)
        return err;
    err = kvi_buf_set(&f->page, m->page.data, m->page.len);
    if (!err)
        err = kvi_buf_set(&f->page_next, m->next.data, m->next.len);
    f->has_page = !err;
    f->page_number = m->state.number;
    f->copied_bytes += m->page.len;
    kvi_background_pay(log->cluster, 0, m->page.len);
    return err;
}

void kvi_follower_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_fetched *m)
{
    kvi_commit_follower *f = &log->follower;
    bool counts = !m->state.restored || from == f->source;
    bool needed = !kvi_commits_is_whole(log) || wants_mend_page(f) || kvi_commits_is_behind(log);

    if (m->id != f->id || from != f->donor)
        return;
    f->id = 0;
    f->due_ns = 0;
    f->lags = false;
    if (counts && m->err == KV_ENOTFOUND && f->asked_after == kvi_commits_head(log)->id)
        consider_transfer(log, from, m);
    if (counts && !m->err && from == f->source)
        f->insists = false;
    if (f->reset || (counts && !m->err && (m->commits.len > 0 || m->has_page) &&
                     take_answer(log, m) == KV_OK)) {
        f->continues = true;
        f->failures = f->misses = 0;
    } else if (needed || f->insists) {
        note_failure(log);
    } else {
        f->continues = false;
        f->failures = f->misses = 0;
    }
}

/* --- asking ----------------------------------------------------------------------------------- */

/** Returns the member from which to fetch commits, or 0. After a failure, the members are asked in
 *  rotation. */
static uint64_t choose_donor(const kvi_commit_log *log)
{
    const kvi_commit_follower *f = &log->follower;
    const kvi_commit_member *last = kvi_members_find(log, f->donor);
    uint64_t best = f->continues ? f->donor : kvi_commits_is_behind(log) ? log->copy.known_at : 0;
    uint32_t at = last ? (uint32_t)(last - log->members) : 0;

    if (f->insists || (f->failures == 0 && best)) {
        best = f->insists ? f->source : best;
        if (best != log->cluster->self && kvi_members_is_reachable(log, best))
            return best;
    }
    for (uint32_t i = 1; i <= log->member_count; i++) {
        uint64_t node = log->members[(at + i) % log->member_count].node;

        if (node != log->cluster->self && kvi_members_is_reachable(log, node))
            return node;
    }
    return 0;
}

static void ask(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_commit_follower *f = &log->follower;
    kvi_cluster *c = log->cluster;
    kvi_wire_message m = {.kind = KVI_WIRE_FETCH};
    kvi_wire_fetch *q = &m.u.fetch;
    size_t bytes = kvi_commits_fetch_bytes(log);

    f->poll_ns = c->now_ns + POLL_NS;
    f->donor = choose_donor(log);
    if (!f->donor) {
        note_failure(log);
        return;
    }
    *q = (kvi_wire_fetch){.id = kvi_commits_new_id(log),
                          .era = head->era,
                          .number = head->number,
                          .commit_id = head->id,
                          .end = head->end};
    f->page_mends = kvi_commits_is_whole(log);
    if (!f->page_mends || wants_mend_page(f)) {
        q->from = kvi_buf_slice(f->page_mends ? &f->mend.from : &log->copy.cursor);
        q->to = f->page_mends ? kvi_buf_slice(&f->mend.to) : kvi_commit_copy_bound(true);
        q->id |= KVI_BACKGROUND_ID;
        bytes = kvi_max_size(kvi_background_bytes(c, f->donor, bytes), BYTES_MIN);
    }
    q->bytes = (uint32_t)bytes;
    f->id = q->id;
    f->asked_after = head->id;
    f->due_ns = c->now_ns + kvi_backoff_ns(timeout_backoff, f->failures) +
                2 * kvi_members_round_trip_ns(log);
    kvi_commits_send(log, f->donor, &m);
}

static bool is_time_to_ask(kvi_commit_log *log)
{
    kvi_commit_follower *f = &log->follower;
    const kvi_cluster *c = log->cluster;

    /* While the member f->source is unreachable, stop requiring this node's commits to match that
     * member's. That member's next proposal sets f->insists again. */
    f->insists &= kvi_members_is_reachable(log, f->source);
    if (!kvi_commits_is_whole(log) || wants_mend_page(f))
        return kvi_commits_reached(log, c->transfer.rate ? c->transfer.paid_ns : 0);
    if (f->insists)
        return true;
    if (!kvi_commits_is_behind(log)) {
        f->behind_ns = 0;
        f->continues = f->lags = false;
        if (f->poll_ns)
            f->poll_ns = kvi_max_u64(f->poll_ns, log->copy.applied_ns + POLL_NS);
        return log->member_count > 1 && kvi_commits_reached(log, f->poll_ns);
    }
    f->behind_ns = kvi_max_u64(f->behind_ns ? f->behind_ns : c->now_ns, log->copy.applied_ns);
    return f->continues || kvi_commits_reached(log, f->behind_ns + GRACE_NS);
}

/* --- repairing -------------------------------------------------------------------------------- */

int kvi_commit_log_mend(kvi_commit_log *log, kvi_slice from, kvi_slice to,
                        void (*done)(void *user, int err), void *user)
{
    const uint8_t first = from.len > 0 ? *kvi_slice_bytes(from) : 0, last = *kvi_slice_bytes(to);
    kvi_commit_follower *f = &log->follower;
    int err;

    if (log->stopped || log->read_only)
        return KV_ECANCELED;
    if (first > KVI_KEYSPACE_SERIAL || last < KVI_KEYSPACE_SERIAL)
        from.len = 0;
    else if (first < KVI_KEYSPACE_SERIAL)
        from = kvi_commit_copy_bound(false);
    if (last > KVI_KEYSPACE_SERIAL)
        to = kvi_commit_copy_bound(true);
    err = kvi_buf_set(&f->mend.to, to.data, to.len);
    if (!err && last == KVI_KEYSPACE_SERIAL)
        /* Append a 0 byte, because a page's upper bound is exclusive. */
        err = kvi_buf_append(&f->mend.to, "", 1);
    if (!err)
        err = kvi_buf_set(&f->mend.from, from.data, from.len);
    if (err)
        return err;
    f->mend.done = done;
    f->mend.user = user;
    f->mend.err = KV_OK;
    f->failures = 0;
    log->copy.dirty = log->acceptor.dirty = true;
    if (log->acceptor.voted)
        log->acceptor.voted->stored = false;
    kvi_commits_due(log, 0);
    return KV_OK;
}

static void end_mend(kvi_commit_log *log, int err)
{
    kvi_commit_follower *f = &log->follower;
    void (*done)(void *, int) = f->mend.done;

    f->mend.done = NULL;
    if (f->page_mends) {
        f->has_page = false;
        f->id = 0;
    }
    done(f->mend.user, err);
}

/** Keeps only those keys in the fetched page that this node cannot read. For the readable keys,
 *  this node may have newer values than the page. */
static void keep_damaged(kvi_storage_job *job)
{
    kvi_commit_log *log = KVI_CONTAINER_OF(job, kvi_commit_log, follower.mend.job);
    kvi_commit_follower *f = &log->follower;
    kvi_field_reader r = kvi_field_reader_of(kvi_buf_slice(&f->page));
    const uint8_t *from = f->page.data;
    size_t kept = 0;
    kvi_commit_op op;

    while (!f->mend.err && kvi_commit_op_next(&r, &op)) {
        const kvi_lsm_get get = {op.key, KVI_LSM_SEQ_LATEST, INT64_MIN, false};
        size_t len = (size_t)(f->page.data + f->page.len - from) - kvi_field_left(&r);
        kvi_lsm_value v;
        int err = kvi_lsm_get_value(log->lsm, &get, NULL, &v);

        if (err == KV_ECORRUPT || err == KV_EIO) {
            memmove(f->page.data + kept, from, len);
            kept += len;
        } else if (!err) {
            kvi_lsm_value_release(&v);
        } else if (err != KV_ENOTFOUND) {
            f->mend.err = err;
        }
        from += len;
    }
    f->page.len = kept;
}

static void write_damaged(kvi_storage_job *job)
{
    kvi_commit_log *log = KVI_CONTAINER_OF(job, kvi_commit_log, follower.mend.job);
    kvi_commit_follower *f = &log->follower;

    log->copy.writing = KVI_COPY_IDLE;
    kvi_commits_due(log, 0);
    if (f->mend.err || log->stopped) {
        end_mend(log, f->mend.err ? f->mend.err : KV_ECANCELED);
        return;
    }
    kvi_buf_swap(&f->mend.from, &f->page_next);
    log->copy.page_err = KV_OK;
    kvi_copy_write_page(log, kvi_buf_slice(&f->page), kvi_slice_of(NULL, 0));
}

static void check_mend(kvi_commit_log *log)
{
    kvi_commit_follower *f = &log->follower;

    if (f->page_mends && log->copy.page_err)
        end_mend(log, log->copy.page_err);
    else if (kvi_lsm_is_broken(log->lsm))
        end_mend(log, KV_EIO);
    else if (wants_mend_page(f) &&
             (!kvi_commits_is_whole(log) || log->member_count < 2 || f->failures > MEND_FAILURES))
        end_mend(log, KV_EUNAVAILABLE);
    else if (!wants_mend_page(f) && !log->copy.dirty && !log->acceptor.dirty && !log->acceptor.busy)
        end_mend(log, KV_OK);
    log->copy.page_err = KV_OK;
}

/* --- the tick --------------------------------------------------------------------------------- */

static void write_page(kvi_commit_log *log)
{
    kvi_commit_follower *f = &log->follower;
    uint64_t number = kvi_commits_head(log)->number;

    f->has_page = false;
    /* A damaged key stays unreadable even after a range delete. So repairing it from a page that is
     * older than the last range delete could revive a deleted key. Such a page is fetched again
     * instead. */
    if (f->page_mends && wants_mend_page(f) && number >= f->page_number &&
        log->copy.ranged <= f->page_number) {
        /* Blocks commits between the check for damaged keys and their rewrite. */
        log->copy.writing = KVI_COPY_MEND;
        kvi_storage_job_begin(log->storage, &f->mend.job, keep_damaged, write_damaged);
    } else if (!f->page_mends && number == f->page_number) {
        kvi_copy_write_page(log, kvi_buf_slice(&f->page), kvi_buf_slice(&f->page_next));
    }
    kvi_commits_due(log, 0);
}

void kvi_follower_tick(kvi_commit_log *log)
{
    kvi_commit_follower *f = &log->follower;
    const kvi_cluster *c = log->cluster;

    if (log->copy.writing)
        return;
    if (f->mend.done)
        check_mend(log);
    if (kvi_lsm_is_broken(log->lsm) || !kvi_commits_reached(log, log->copy.retry_ns))
        return;
    if (f->reset) {
        f->has_page = false;
        if (f->asked_after == kvi_commits_head(log)->id)
            kvi_copy_reset(log, f->reset);
        kvi_commit_hold(&f->reset, NULL);
        kvi_commits_due(log, 0);
        return;
    }
    if (f->has_page && kvi_list_empty(&log->copy.fetched)) {
        write_page(log);
        return;
    }
    if (f->has_page || kvi_copy_next(log) || !kvi_members_ready(log))
        return;
    if (f->id && kvi_commits_reached(log, f->due_ns)) {
        if (c->in_transit(c->user, f->donor, f->id)) {
            f->due_ns = c->now_ns + timeout_backoff.first_ns;
        } else {
            f->id = 0;
            note_failure(log);
        }
    }
    if (!f->id && is_time_to_ask(log) && kvi_commits_reached(log, f->due_ns))
        ask(log);
    else if (!f->id && kvi_commits_is_whole(log) && !f->mend.done)
        kvi_buf_deinit(&f->page);
    if (f->due_ns > c->now_ns)
        kvi_commits_due(log, f->due_ns);
}
