/*
 * What is still on its way to a peer; see the header for the contract.
 */
#include "cluster/peers/link.h"

/* A receipt that takes this long may show that the link has become slower. */
#define SLOW_NS         (50 * KVI_MS_NS)
/* An urgent receipt may take this much longer than usual. */
#define PROBE_MARGIN_NS (10 * KVI_MS_NS)
/* A queue from which nothing returns for this long is stuck. */
#define STUCK_NS        (2 * KVI_LINK_STALLED_NS)
/* For this long after a check, a slow receipt counts as a queue without another one. */
#define BELIEF_NS       (30 * KVI_SECOND_NS)

static bool awaits_receipt(const kvi_link *l)
{
    return l->confirmed_ns < l->asked_ns || l->confirmed_bytes < l->asked_bytes;
}

/* Begins to wait for a receipt whose bytes have arrived at arrival_ns. */
static void await(kvi_link *l, uint64_t arrival_ns, uint64_t now_ns)
{
    uint64_t took_ns = l->returned_ns - l->confirmed_ns;

    l->stalled_ns = now_ns + KVI_LINK_STALLED_NS;
    l->awaited_ns = kvi_min_u64(arrival_ns + 2 * took_ns + KVI_LINK_QUEUE_NS, l->stalled_ns);
}

kvi_wire_receipt kvi_link_ask(kvi_link *l, size_t envelope_bytes, uint64_t now_ns)
{
    if (!awaits_receipt(l)) /* a peer that has failed gains no time by further receipts */
        await(l, kvi_max_u64(l->busy_ns, now_ns), now_ns);
    l->asked_ns = now_ns;
    l->asked_bytes = l->bytes;
    return (kvi_wire_receipt){
        .sent_ns = now_ns, .bytes = l->bytes, .envelope_bytes = (uint32_t)envelope_bytes};
}

/* The link has carried the receipt's envelope since that was sent, and all bytes after the previous
 * receipt since that one was sent. It may be faster than both show, because it may have been idle.
 * So only a slow receipt lowers the rate. */
static void measure(kvi_link *l, const kvi_wire_receipt *receipt, uint64_t now_ns)
{
    uint64_t took_ns = now_ns - receipt->sent_ns;
    uint64_t since_ns = kvi_min_u64(now_ns - l->confirmed_ns, 60 * KVI_MINUTE_NS);
    uint64_t ns =
        kvi_min_u64(kvi_min_u64(took_ns, since_ns) * 1024 / kvi_max_u64(receipt->envelope_bytes, 1),
                    since_ns * 1024 / (receipt->bytes - l->confirmed_bytes + 1));

    ns = kvi_min_u64(2 * ns + 1, KVI_LINK_SLOWEST_NS);
    if (l->ns_per_kib == 0 || ns < l->ns_per_kib || took_ns >= SLOW_NS)
        l->ns_per_kib = ns;
}

void kvi_link_confirm(kvi_link *l, const kvi_wire_receipt *receipt, uint64_t now_ns)
{
    uint64_t left;

    if (receipt->urgent) {
        if (receipt->sent_ns <= l->probed_ns && receipt->sent_ns > 0) {
            /* It only doubles, because a pause of the peer may have delayed the receipt. */
            uint64_t most_ns = l->idle_ns ? 2 * l->idle_ns + PROBE_MARGIN_NS : KVI_LINK_STALLED_NS;

            l->idle_ns = kvi_min_u64(now_ns - receipt->sent_ns + 1,
                                     kvi_min_u64(most_ns, KVI_LINK_STALLED_NS));
            l->alive = l->alive || receipt->sent_ns == l->probed_ns;
        }
        if (receipt->sent_ns <= kvi_max_u64(l->probed_ns, l->doubted_ns) && receipt->sent_ns > 0) {
            l->urgent_ns = kvi_min_u64(now_ns - receipt->sent_ns, KVI_LINK_STALLED_NS);
            l->urgent_until_ns = now_ns + KVI_LINK_STALLED_NS;
        }
        return;
    }
    if (!awaits_receipt(l) || receipt->sent_ns < l->confirmed_ns ||
        receipt->sent_ns > l->asked_ns || receipt->bytes < l->confirmed_bytes ||
        receipt->bytes > l->asked_bytes)
        return;
    measure(l, receipt, now_ns);
    l->confirmed_ns = receipt->sent_ns;
    l->confirmed_bytes = receipt->bytes;
    l->returned_ns = now_ns;
    left = l->bytes - l->confirmed_bytes;
    l->busy_ns = now_ns + kvi_min_u64(kvi_link_time_ns(l, left), KVI_LINK_STALLED_NS);
    left = kvi_min_u64(left, 2 * KVI_LINK_MANY_BYTES); /* the next receipt is within these */
    await(l, now_ns + kvi_link_time_ns(l, left), now_ns);
}

kvi_wire_receipt kvi_link_probe(kvi_link *l, uint64_t now_ns)
{
    l->probed_ns = now_ns;
    l->alive = false;
    return (kvi_wire_receipt){.sent_ns = now_ns, .urgent = true};
}

bool kvi_link_doubt(kvi_link *l, uint64_t known_ns, uint64_t now_ns)
{
    uint64_t last_ns = kvi_max_u64(l->doubted_ns, l->probed_ns);
    bool risen = l->urgent_ns > 2 * known_ns + KVI_LINK_QUEUE_NS;

    if (last_ns != 0 && now_ns - last_ns < (risen ? KVI_LINK_STALLED_NS : BELIEF_NS))
        return false;
    l->doubted_ns = now_ns;
    return true;
}

/* A message that has waited in a queue has only just arrived when its receipt returns. So the peer
 * gets the time of the queue once more for its answer. */
static bool has_just_arrived(const kvi_link *l, uint64_t sent_ns, uint64_t idle_ns, uint64_t now_ns)
{
    uint64_t took_ns = kvi_link_round_trip_ns(l, now_ns);

    return took_ns > idle_ns &&
           now_ns < sent_ns + took_ns + kvi_min_u64(took_ns - idle_ns, 2 * KVI_LINK_PERIOD_NS);
}

/* Returns true if the last receipt has waited in a queue, and the next one is not overdue (6). */
static bool has_known_queue(const kvi_link *l, uint64_t idle_ns, uint64_t now_ns)
{
    uint64_t took_ns = kvi_link_round_trip_ns(l, now_ns);

    return took_ns > kvi_link_distance_ns(l, idle_ns, now_ns) + KVI_LINK_PERIOD_NS &&
           now_ns < l->returned_ns + KVI_LINK_EAGER_NS + took_ns;
}

enum kvi_link_verdict kvi_link_judge(const kvi_link *l, uint64_t sent_ns, uint64_t idle_ns,
                                     uint64_t now_ns)
{
    uint64_t wait_ns = idle_ns + idle_ns / 8 + PROBE_MARGIN_NS, age_ns = now_ns - l->probed_ns;
    uint64_t pause_ns = kvi_max_u64(wait_ns, KVI_LINK_PERIOD_NS);

    if (sent_ns < l->confirmed_ns)
        return has_just_arrived(l, sent_ns, idle_ns, now_ns) ? KVI_LINK_QUEUED : KVI_LINK_GONE;
    if (now_ns >= kvi_max_u64(sent_ns, l->returned_ns) + STUCK_NS)
        return KVI_LINK_GONE;
    if (has_known_queue(l, idle_ns, now_ns))
        return l->asked_ns > sent_ns || now_ns - l->asked_ns < KVI_LINK_EAGER_NS ? KVI_LINK_QUEUED
                                                                                 : KVI_LINK_ASK;
    if (age_ns < wait_ns)
        return KVI_LINK_QUEUED;
    if (l->alive && l->confirmed_ns < l->probed_ns) /* the other receipt may also be lost */
        return age_ns >= kvi_max_u64(pause_ns, (now_ns - sent_ns) / 4) ? KVI_LINK_PROBE
                                                                       : KVI_LINK_QUEUED;
    if (l->confirmed_ns >= l->probed_ns) /* the last probe has returned, and was too early */
        return age_ns >= KVI_LINK_QUEUE_NS ? KVI_LINK_PROBE : KVI_LINK_QUEUED;
    if (l->probed_ns <= sent_ns && age_ns >= pause_ns)
        return KVI_LINK_PROBE;
    return now_ns < l->awaited_ns ? KVI_LINK_QUEUED : KVI_LINK_GONE;
}
