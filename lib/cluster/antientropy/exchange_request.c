/*
 * The requests of an exchange that are in flight, and when further ones may begin; see exchange.h.
 *
 * 1. Each request has its own resend timer. While the peer answers other requests, a missing answer
 *    means a lost message. The pause between resends then does not grow, and the count of tries
 *    starts again.
 * 2. The receipt for a probe of the link (peers/link.h) may overtake an answer that waits for the
 *    peer's disk. So while background work yields to clients, an overdue request is resent only
 *    after a probe that was sent since then has returned.
 * 3. Receipts also overtake long answers that are queued at the peer. So while a long answer is
 *    arriving, and for a pause afterwards, later requests are not resent.
 */
#include "cluster/antientropy/exchange.h"
#include "cluster/port/background.h"

#define SILENT_SENDS 3u
#define LONG_BYTES   (64u << 10) /* an answer of this size may arrive in fragments */
/* One peer may be asked for at most 1 / PEER_DIVISOR of bytes_max, because it has to queue the
 * answers within its own memory budget. */
#define PEER_DIVISOR 3u

static const kvi_backoff BACKOFF = {.first_ns = KVI_EXCHANGE_RESEND_NS,
                                    .max_ns = 8 * KVI_EXCHANGE_RESEND_NS};

/* --- the link -------------------------------------------------------------------------------- */

uint64_t kvi_exchange_allowed(const kvi_exchange *s)
{
    return kvi_background_bytes(s->replica->cluster, s->peer,
                                (size_t)(s->all->bytes_max / PEER_DIVISOR));
}

bool kvi_exchange_admit(kvi_exchanges *all, uint64_t bytes)
{
    kvi_cluster *c = all->replica->cluster;
    uint64_t due_ns = kvi_max_u64(c->transfer.paid_ns, kvi_background_turn_ns(c));

    if (c->now_ns < due_ns) {
        all->resume_ns = kvi_min_u64(all->resume_ns, due_ns);
        return false;
    }
    kvi_background_pay(c, 0, bytes);
    return true;
}

/* --- requests -------------------------------------------------------------------------------- */

static int send_copy(kvi_exchange_request *q)
{
    kvi_exchange *s = q->exchange;

    q->answers = s->answers;
    q->doubted = false;
    kvi_retry_sent(&q->resend, BACKOFF, s->replica->cluster, s->peer);
    s->silent = s->silent || q->resend.tries >= SILENT_SENDS;
    return q->ops->send(q);
}

int kvi_exchange_request_begin(kvi_exchange *s, kvi_exchange_request *q,
                               const kvi_exchange_request_ops *ops)
{
    int err;

    *q = (kvi_exchange_request){.exchange = s,
                                .ops = ops,
                                .id = kvi_replica_new_id(s->replica),
                                .sent_ns = s->replica->cluster->now_ns};
    err = kvi_map_insert(&s->requests, q->id, q);
    if (err)
        return err;
    err = send_copy(q);
    if (err) {
        (void)kvi_map_remove(&s->requests, q->id);
        return err;
    }
    s->resend_ns = kvi_min_u64(s->resend_ns, q->resend.due_ns);
    kvi_timers_invalidate(s->replica->cluster);
    return KV_OK;
}

bool kvi_exchange_request_answer(kvi_exchange *s, const kvi_wire_message *m)
{
    kvi_exchange_request *q = kvi_map_find(&s->requests, kvi_wire_id_of(m));

    if (!q || q->ops->answer != m->kind)
        return false;
    (void)kvi_map_remove(&s->requests, q->id);
    s->answers++;
    s->silent = false;
    if (m->kind == KVI_WIRE_SCAN_ANSWER && m->u.scan_answer.items.bytes.len >= LONG_BYTES) {
        s->long_sent_ns = q->sent_ns;
        s->long_until_ns =
            kvi_resend_answer_ns(s->replica->cluster, s->peer) + KVI_EXCHANGE_RESEND_NS;
    }
    kvi_exchange_wake(s);
    q->ops->answered(q, m);
    return true;
}

/* Resends an overdue request. If the request has failed, returns a kvi_exchange_problem with `err`
 * set instead. */
static kvi_exchange_problem repeat(kvi_exchange_request *q)
{
    if (q->answers != q->exchange->answers)
        kvi_retry_reset(&q->resend);
    if (q->resend.tries >= KVI_EXCHANGE_SENDS)
        return kvi_exchange_there(KV_EUNAVAILABLE);
    q->repeated = true;
    return kvi_exchange_here(send_copy(q));
}

/* Returns the send time of the oldest request whose large answer is arriving in fragments, or has
 * just arrived; UINT64_MAX: there is none. The answers to later requests may be queued behind that
 * answer. */
static uint64_t arriving_ns(const kvi_exchange *s)
{
    const kvi_cluster *c = s->replica->cluster;
    uint64_t oldest_ns = c->now_ns < s->long_until_ns ? s->long_sent_ns : UINT64_MAX;

    KVI_MAP_EACH(i, &s->requests) {
        const kvi_exchange_request *q = kvi_map_at(&s->requests, i)->value;

        if (q->sent_ns < oldest_ns && c->in_transit(c->user, s->peer, q->id))
            oldest_ns = q->sent_ns;
    }
    return oldest_ns;
}

static bool is_overdue(kvi_exchange_request *q, uint64_t ahead_ns)
{
    const kvi_cluster *c = q->exchange->replica->cluster;

    if (kvi_retry_is_due(&q->resend, c->now_ns) && q->sent_ns >= ahead_ns)
        q->resend.due_ns = c->now_ns + KVI_EXCHANGE_RESEND_NS;
    if (kvi_retry_is_due(&q->resend, c->now_ns) && !q->doubted && kvi_background_yields(c)) {
        q->doubted = true;
        /* The peer may still be reading its disk. So wait for a new probe of the link. The request
         * counts as lost only if that probe returns before the answer. */
        q->resend.sent_ns = c->now_ns - 1;
    }
    return kvi_retry_is_overdue(&q->resend, c, q->exchange->peer, q->id);
}

void kvi_exchange_request_tick(kvi_exchange *s)
{
    const kvi_cluster *c = s->replica->cluster;
    uint64_t ahead_ns;

    if (c->now_ns < s->resend_ns && !s->aborted.err)
        return;
    ahead_ns = arriving_ns(s);
    s->resend_ns = UINT64_MAX;
    KVI_MAP_EACH_BACK(i, &s->requests) {
        kvi_exchange_request *q = kvi_map_at(&s->requests, i)->value;
        kvi_exchange_problem why = s->aborted;

        if (!why.err && is_overdue(q, ahead_ns))
            why = repeat(q);
        if (why.err) {
            (void)kvi_map_remove(&s->requests, q->id);
            q->ops->failed(q, why);
        } else {
            s->resend_ns = kvi_min_u64(s->resend_ns, q->resend.due_ns);
        }
    }
}
