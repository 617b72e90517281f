/*
 * This node's votes on commits (commit_log.h, "Order" and "The gate").
 *
 * A promise covers all later commits. Only the commit after the last applied one can be accepted,
 * so the whole state is a single vote. One vote is written to disk at a time. Of the requests that
 * arrive during that write, only the last is kept, because the sequencer has stopped waiting for
 * the earlier ones.
 */
#include "cluster/commits/impl.h"

#define RETRY_NS (100 * KVI_MS_NS)

int kvi_acceptor_open(kvi_commit_log *log, bool *salvaged)
{
    kvi_acceptor *a = &log->acceptor;
    int err = kvi_storage_get(log->lsm, kvi_commit_vote_key(), false, &a->record);

    if (!err)
        err = kvi_vote_record_decode(kvi_buf_slice(&a->record), &a->vote);
    if (err && err != KV_ENOTFOUND && err != KV_ECORRUPT)
        return err;
    if (err)
        a->vote = (kvi_vote_record){.restored = err == KV_ECORRUPT};
    *salvaged = *salvaged && (err || a->vote.copy != kvi_lsm_copy(log->lsm));
    a->dirty = err || a->vote.copy != kvi_lsm_copy(log->lsm);
    a->vote.copy = kvi_lsm_copy(log->lsm);
    return KV_OK;
}

int kvi_acceptor_load_commit(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_acceptor *a = &log->acceptor;
    kvi_buf bytes;
    int err;

    if (a->vote.number != head->number + 1)
        return KV_OK;
    kvi_buf_init(&bytes, log->mem);
    err = kvi_storage_get(log->lsm, kvi_commit_key(a->key, head->end), false, &bytes);
    if (!err)
        err = kvi_commit_take(log->budget, &bytes, &a->voted);
    kvi_buf_deinit(&bytes);
    if (!err && a->voted->summary.id == a->vote.id) {
        a->voted->stored = true;
        a->synced_number = a->vote.number;
        return KV_OK;
    }
    kvi_commit_hold(&a->voted, NULL);
    if (err && err != KV_ENOTFOUND && err != KV_ECORRUPT)
        return err;
    a->vote.number = 0;
    kvi_acceptor_set_restored(log, true);
    return KV_OK;
}

void kvi_acceptor_close(kvi_commit_log *log)
{
    kvi_commit_hold(&log->acceptor.voted, NULL);
    kvi_commit_hold(&log->acceptor.asked.commit, NULL);
    kvi_buf_deinit(&log->acceptor.record);
}

void kvi_acceptor_set_restored(kvi_commit_log *log, bool restored)
{
    log->acceptor.dirty |= log->acceptor.vote.restored != restored;
    log->acceptor.vote.restored = restored;
}

static void raise_promise(kvi_commit_log *log, kvi_paxos_ballot ballot)
{
    kvi_acceptor *a = &log->acceptor;

    if (kvi_paxos_compare(ballot, a->vote.promised) <= 0)
        return;
    a->vote.promised = ballot;
    a->promised_ns = log->cluster->now_ns;
}

void kvi_acceptor_hear(kvi_commit_log *log, uint64_t from, const kvi_wire_copy_state *state)
{
    const kvi_commit_summary *head = kvi_commits_head(log);

    raise_promise(log, (kvi_paxos_ballot){state->promised_counter, state->promised_node});
    /* The sender's era is the ballot counter of its last recovery. Raise the promised ballot to at
     * least that era, so that the next recovery gets a higher one. After a crash, the sender's copy
     * may be the only record of that era. */
    raise_promise(log, (kvi_paxos_ballot){state->era, 0});
    if (state->restored || from == log->cluster->self)
        return;
    /* Two different commits have the same number only if a disk has silently lost votes. Neither
     * history is longer, so the one with the higher commit id survives. */
    if (state->era == head->era && state->number == head->number && state->commit_id > head->id &&
        state->whole && !log->acceptor.vote.restored && !log->follower.insists) {
        kvi_effects_log(log->effects, KV_LOG_ERROR, "copy-diverged", kvi_log_id("from", from),
                        kvi_log_number("commit", head->number));
        log->follower.source = from;
        log->follower.insists = true;
    }
    kvi_copy_learn(log, from, state->era, state->number, state->commit_id);
}

/* --- answers ---------------------------------------------------------------------------------- */

static bool has_open_vote(const kvi_commit_log *log)
{
    const kvi_commit *voted = log->acceptor.voted;

    return voted && voted->summary.previous == kvi_commits_head(log)->id;
}

static void answer(kvi_commit_log *log, uint64_t to, uint64_t id, bool granted, uint8_t what)
{
    const kvi_acceptor *a = &log->acceptor;
    kvi_wire_message m = {.kind = KVI_WIRE_HEAD_ANSWER};
    kvi_wire_head_answer *r = &m.u.head_answer;

    *r = (kvi_wire_head_answer){.id = id,
                                .granted = granted,
                                .full = kvi_storage_disk_is_low(log->storage),
                                .logged = log->cluster->logged,
                                .synced_end = a->synced_end,
                                .state = kvi_members_own_state(log)};
    /* A reader need not wait for a vote that is not on disk yet, because such a vote cannot have
     * decided a commit. */
    if (has_open_vote(log) &&
        (what != KVI_WIRE_HEAD_READ || a->synced_number == a->voted->summary.number)) {
        r->accepted_counter = a->vote.accepted.counter;
        r->accepted_node = a->vote.accepted.node;
        if (granted && what == KVI_WIRE_HEAD_PREPARE)
            r->commit = kvi_buf_slice(&a->voted->bytes);
    }
    kvi_commits_send(log, to, &m);
}

void kvi_acceptor_refuse(kvi_commit_log *log, uint64_t to, uint64_t id)
{
    answer(log, to, id, false, KVI_WIRE_HEAD_ACCEPT);
}

static void end_request(kvi_commit_log *log, kvi_acceptor_request *q, bool granted)
{
    kvi_acceptor_request ended = *q;

    *q = (kvi_acceptor_request){.id = 0};
    if (ended.id)
        answer(log, ended.ballot.node, ended.id, granted,
               ended.commit ? KVI_WIRE_HEAD_ACCEPT : KVI_WIRE_HEAD_PREPARE);
    kvi_commit_hold(&ended.commit, NULL);
}

/* --- requests --------------------------------------------------------------------------------- */

/** Returns the proposed commit with a reference, or NULL. Also notes that the proposer has applied
 *  the previous commit, so that this node can catch up from the proposer. */
static kvi_commit *take_proposal(kvi_commit_log *log, uint64_t from, const kvi_wire_head *m)
{
    kvi_commit *c = NULL, *voted = log->acceptor.voted;
    const kvi_commit_summary *s;
    bool continues;

    kvi_commit_hold(
        &c, voted && voted->summary.id == m->commit_id ? voted : kvi_copy_find(log, m->commit_id));
    if (!c && kvi_commit_new(log->mem, log->budget, m->commit, &c) != KV_OK)
        return NULL;
    s = &c->summary;
    continues = s->previous == kvi_commits_head(log)->id;
    kvi_copy_add_proposed(log, c);
    /* If the proposed commit is the first after a recovery, it begins a new era, and the era of the
     * previous commit is unknown. In that case, use the era of this node's last commit. */
    kvi_copy_learn(log, from, s->era < m->counter ? s->era : kvi_commits_head(log)->era,
                   s->number - 1, s->previous);
    log->follower.source = from;
    log->follower.insists = m->recovers && !continues && s->id != kvi_commits_head(log)->id &&
                            kvi_commits_head(log)->era < m->counter;
    return c;
}

void kvi_acceptor_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_head *m)
{
    const kvi_paxos_ballot ballot = {m->counter, from};
    kvi_acceptor *a = &log->acceptor;
    bool current = log->cluster->ring && m->epoch == kvi_ring_epoch(log->cluster->ring);
    kvi_commit *c = NULL;

    if (m->what == KVI_WIRE_HEAD_READ) {
        answer(log, from, m->id, current, m->what);
        return;
    }
    if (!current || kvi_paxos_compare(ballot, a->vote.promised) < 0) {
        if (m->what < KVI_WIRE_HEAD_DECIDED)
            kvi_acceptor_refuse(log, from, m->id);
        return;
    }
    raise_promise(log, ballot);
    if (m->what == KVI_WIRE_HEAD_BUSY) {
        log->origin.busy_ns = log->cluster->now_ns;
        return;
    }
    if (m->what == KVI_WIRE_HEAD_DECIDED) {
        c = kvi_copy_find(log, m->commit_id);
        kvi_copy_learn(log, from, c ? c->summary.era : log->copy.known_era, m->number,
                       m->commit_id);
        return;
    }
    if (a->storing.id == m->id && a->storing.ballot.node == from)
        return;
    if (m->what == KVI_WIRE_HEAD_ACCEPT && !(c = take_proposal(log, from, m)))
        return;
    kvi_commit_hold(&a->asked.commit, NULL);
    a->asked = (kvi_acceptor_request){m->id, ballot, c};
}

/* --- storing ---------------------------------------------------------------------------------- */

static void end_storing(kvi_commit_log *log, int err)
{
    kvi_acceptor *a = &log->acceptor;

    a->busy = false;
    if (err) {
        a->dirty = true;
        log->lacks_memory |= err == KV_ENOMEM;
        a->retry_ns = log->cluster->now_ns + RETRY_NS;
    } else {
        a->synced_end = a->end;
        a->synced_number = a->vote.number;
    }
    if (log->stopped)
        a->storing.id = 0;
    end_request(log, &a->storing, !err);
    kvi_commits_due(log, 0);
}

static void synced(kvi_store_sync *y)
{
    end_storing(KVI_CONTAINER_OF(y, kvi_commit_log, acceptor.sync), y->err);
}

static void written(kvi_store_write *w)
{
    kvi_commit_log *log = KVI_CONTAINER_OF(w, kvi_commit_log, acceptor.write);
    kvi_acceptor *a = &log->acceptor;

    if (!w->err && w->count == 2)
        a->voted->stored = true;
    if (w->err || !log->cluster->logged) {
        end_storing(log, w->err);
        return;
    }
    a->sync = (kvi_store_sync){.seq = w->seq, .for_client = true, .done = synced};
    log->effects->ops->sync(log->effects, &a->sync);
}

/** Writes this acceptor's Paxos vote to disk. The accepted commit is written too, unless the log
 *  already has it. */
static void store(kvi_commit_log *log)
{
    kvi_acceptor *a = &log->acceptor;
    uint32_t count = 0;
    int err;

    a->busy = true;
    a->dirty = false;
    a->end = kvi_commits_head(log)->end;
    err = kvi_vote_record_encode(&a->vote, &a->record);
    if (err) {
        end_storing(log, err);
        return;
    }
    a->puts[count++] =
        (kvi_store_put){.key = kvi_commit_vote_key(), .value = kvi_buf_slice(&a->record)};
    if (a->voted && !a->voted->stored)
        a->puts[count++] = (kvi_store_put){.key = kvi_commit_key(a->key, a->voted->summary.start),
                                           .value = kvi_buf_slice(&a->voted->bytes)};
    a->write = (kvi_store_write){
        .puts = a->puts, .count = count, .needed = true, .for_client = true, .done = written};
    log->effects->ops->write(log->effects, &a->write);
}

/** Grants, refuses or postpones the waiting request. Returns true if it was granted, in which case
 *  the vote must be stored. */
static bool consider(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_acceptor *a = &log->acceptor;
    kvi_commit *c = a->asked.commit;

    if (kvi_paxos_compare(a->asked.ballot, a->vote.promised) < 0 || kvi_lsm_is_broken(log->lsm) ||
        (c && (!kvi_commits_is_whole(log) || c->summary.number <= head->number))) {
        end_request(log, &a->asked, false);
        return false;
    }
    if (c && c->summary.previous != head->id)
        /* The request waits until this node's copy of the data has the previous commit. */
        return false;
    if (c && c != a->voted) {
        if (a->voted)
            a->voted->stored = false; /* the new commit takes its place in the log */
        kvi_commit_hold(&a->voted, c);
    }
    if (c) {
        a->vote.accepted = a->asked.ballot;
        a->vote.number = c->summary.number;
        a->vote.id = c->summary.id;
        a->voted_ns = log->cluster->now_ns;
    }
    a->storing = a->asked;
    a->asked = (kvi_acceptor_request){.id = 0};
    return true;
}

/* No vote is stored while a write to this member's copy of the data runs, because that write may
 * still fail. */
void kvi_acceptor_tick(kvi_commit_log *log)
{
    kvi_acceptor *a = &log->acceptor;

    if (a->busy || log->copy.writing || (log->copy.dirty && !kvi_lsm_is_broken(log->lsm)))
        return;
    if (!has_open_vote(log)) {
        kvi_commit_hold(&a->voted, NULL);
        a->vote.number = 0;
    }
    if ((a->asked.id && consider(log)) ||
        (a->dirty && !kvi_lsm_is_broken(log->lsm) && kvi_commits_reached(log, a->retry_ns)))
        store(log);
}
