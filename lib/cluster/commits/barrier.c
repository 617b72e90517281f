/*
 * Finds the commit that a read has to wait for (commit_log.h, "Reads").
 *
 * A majority has accepted each acknowledged commit. So a *barrier* asks a majority for the highest
 * commit number that they have applied or accepted. That number is at least the number of the last
 * acknowledged commit. A barrier serves only the reads that began before it. Later reads share the
 * next barrier.
 */
#include "cluster/commits/impl.h"

#define TRIES_BEFORE_COMMIT 3u

static const kvi_backoff resend_backoff = {20 * KVI_MS_NS, 500 * KVI_MS_NS, false};

void kvi_barrier_answered(kvi_commit_log *log, uint64_t from, const kvi_wire_head_answer *m)
{
    kvi_barrier *b = &log->barrier;

    if (m->id != b->id || !m->granted || m->state.restored)
        return;
    b->answered |= kvi_members_bit(log, from);
    b->number = kvi_max_u64(b->number, m->state.number + (m->accepted_counter != 0));
}

static void complete(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    kvi_barrier *b = &log->barrier;

    KVI_LIST_EACH(l, &o->calls) {
        kvi_commit_call *call = KVI_CONTAINER_OF(l, kvi_commit_call, link);

        if (call->id - o->first_id >= b->calls_before)
            break;
        if (call->kind == KVI_COMMIT_READ && call->target == 0) {
            call->target = b->number + 1;
            o->unbarred--;
        }
    }
    b->id = 0;
}

static void ask(kvi_commit_log *log)
{
    kvi_barrier *b = &log->barrier;
    kvi_wire_message m = {.kind = KVI_WIRE_HEAD};

    m.u.head = (kvi_wire_head){.id = b->id, .what = KVI_WIRE_HEAD_READ, .epoch = log->voters.epoch};
    for (unsigned i = 0; i < log->voters.count; i++)
        if (!(b->answered >> i & 1) && kvi_members_find(log, log->voters.nodes[i]))
            kvi_commits_send(log, log->voters.nodes[i], &m);
    kvi_retry_tried(&b->resend, resend_backoff, log->cluster->now_ns);
    b->resend.due_ns += 2 * kvi_members_round_trip_ns(log);
    kvi_commits_due(log, b->resend.due_ns);
}

bool kvi_barrier_tick(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    kvi_barrier *b = &log->barrier;

    if (b->id && kvi_members_are_majority(log, b->answered))
        complete(log);
    if (o->unbarred == 0) {
        b->id = 0;
        return false;
    }
    if (!kvi_members_have_majority(log))
        return true;
    if (!b->id)
        *b = (kvi_barrier){.id = kvi_commits_new_id(log), .calls_before = o->next_id - o->first_id};
    if (kvi_commits_reached(log, b->resend.due_ns))
        ask(log);
    return b->resend.tries > TRIES_BEFORE_COMMIT;
}
