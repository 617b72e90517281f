/*
 * The link to a peer; see the header for the contract.
 */
#include "cluster/peers/link.h"

/* Slack that is added to the expected round trip of a probe (receipt) before it counts as late. */
#define MARGIN_NS  (10 * KVI_MS_NS)
/* The bytes of a ping and its answer together. */
#define PING_BYTES 256u

/* Returns the interval over which the link's capacity is measured: the least round trip plus the
 * target queueing delay. */
static uint64_t span_ns(const kvi_link *l, uint64_t now_ns)
{
    uint64_t least_ns = kvi_recent_least(&l->least_ns, now_ns, 0);

    return least_ns + kvi_max_u64(least_ns / 4, KVI_LINK_QUEUE_NS);
}

static uint64_t carried(const kvi_link *l, uint64_t now_ns)
{
    return kvi_max_u64(kvi_recent_greatest(&l->carried, now_ns, 0), KVI_LINK_MIN_BYTES);
}

static bool is_narrow(const kvi_link *l, uint64_t span, uint64_t now_ns)
{
    return kvi_recent_greatest(&l->longest_ns, now_ns, 0) > span + KVI_LINK_QUEUE_NS;
}

bool kvi_link_is_narrow(const kvi_link *l, uint64_t now_ns)
{
    return is_narrow(l, span_ns(l, now_ns), now_ns);
}

uint64_t kvi_link_window(const kvi_link *l, uint64_t now_ns)
{
    uint64_t least_ns = kvi_recent_least(&l->least_ns, now_ns, 0), span = span_ns(l, now_ns);
    uint64_t aim_ns = span - least_ns, window = carried(l, now_ns);

    if (kvi_recent_greatest(&l->longest_ns, now_ns, 0) < least_ns + aim_ns / 2)
        return 2 * window;
    if (l->took_ns > span)
        window = window * 2 * aim_ns / (aim_ns + l->took_ns - least_ns);
    /* Halve the window periodically to drain the queue. Otherwise even the shortest round trip
     * would include a standing queue, which would then be mistaken for the link's latency. */
    if (now_ns % KVI_RECENT_NS < span)
        window /= 2;
    return kvi_max_u64(window, KVI_LINK_MIN_BYTES);
}

/* A link that was never saturated may be much faster than measured. So assume that it carries at
 * least PING_BYTES per round trip, and return at most the transmission time at that rate. */
uint64_t kvi_link_time_ns(const kvi_link *l, uint64_t bytes, uint64_t known_ns, uint64_t now_ns)
{
    uint64_t span = span_ns(l, now_ns), ns = bytes * span / carried(l, now_ns);

    return is_narrow(l, span, now_ns) ? ns : kvi_min_u64(ns, bytes * known_ns / PING_BYTES);
}

void kvi_link_sample(kvi_link *l, uint64_t sent_ns, uint64_t bytes, uint64_t now_ns)
{
    uint64_t span, elapsed_ns;

    if (sent_ns > l->sampled_ns + l->took_ns + KVI_LINK_LONG_QUEUE_NS) { /* the link was idle */
        l->counted = 0;
        l->counted_ns = sent_ns;
    }
    l->took_ns = kvi_min_u64(now_ns - sent_ns + 1, KVI_MINUTE_NS);
    l->sampled_ns = now_ns;
    kvi_recent_note_least(&l->distance_ns, l->took_ns, now_ns);
    kvi_recent_note_least(&l->least_ns, l->took_ns, now_ns);
    kvi_recent_note_greatest(&l->longest_ns, l->took_ns, now_ns);
    span = span_ns(l, now_ns);
    elapsed_ns = kvi_max_u64(now_ns - l->counted_ns, span);
    l->counted = kvi_min_u64(l->counted + bytes, UINT32_MAX);
    if (elapsed_ns >= l->took_ns && l->took_ns > span + KVI_LINK_QUEUE_NS)
        /* Drop older samples: the link was saturated, so this one is its capacity. */
        l->carried = (kvi_recent){0};
    kvi_recent_note_greatest(
        &l->carried, l->counted * (span / 1024) / (kvi_max_u64(elapsed_ns, l->took_ns) / 1024),
        now_ns);
    if (now_ns - l->counted_ns >= kvi_max_u64(span, l->took_ns - 1)) {
        l->counted = 0;
        l->counted_ns = now_ns;
    }
}

void kvi_link_count(kvi_link *l, size_t bytes, enum kvi_link_traffic traffic, uint64_t known_ns,
                    uint64_t now_ns)
{
    uint64_t ns = kvi_link_time_ns(l, bytes, known_ns, now_ns);

    l->unasked += bytes;
    l->busy_ns =
        kvi_min_u64(kvi_max_u64(l->busy_ns, now_ns) + 2 * ns, now_ns + KVI_LINK_STALLED_NS);
    if (traffic == KVI_LINK_ENVELOPE) {
        l->sent += bytes;
    } else if (traffic == KVI_LINK_RECEIVED) { /* these bytes may delay the awaited receipt */
        l->counted += bytes;
        l->awaited_ns = kvi_min_u64(l->awaited_ns + ns, l->stalled_ns);
    }
}

static bool awaits_receipt(const kvi_link *l)
{
    return l->confirmed_ns < l->asked_ns || l->confirmed_bytes < l->asked_bytes;
}

/* Sets the deadline for a receipt to return. arrival_ns: when the bytes that are queued ahead of
 * the receipt are expected to have arrived. */
static void await(kvi_link *l, uint64_t arrival_ns, uint64_t now_ns)
{
    /* Use the last round trip, took_ns, only if it is recent. It is recent as long as longest_ns
     * has not expired. least_ns cannot serve for this test, because urgent receipts renew least_ns
     * without updating took_ns. */
    uint64_t took_ns = kvi_recent_greatest(&l->longest_ns, now_ns, 0) ? l->took_ns : 0;

    l->stalled_ns = now_ns + KVI_LINK_STALLED_NS;
    l->awaited_ns = kvi_min_u64(arrival_ns + 2 * (took_ns + MARGIN_NS), l->stalled_ns);
}

kvi_wire_receipt kvi_link_ask(kvi_link *l, uint64_t now_ns)
{
    /* Start the timeout only once, or each probe would extend the wait for a dead peer. */
    if (!awaits_receipt(l))
        await(l, kvi_max_u64(l->busy_ns, now_ns), now_ns);
    l->asked_ns = now_ns;
    l->asked_bytes = l->sent;
    l->unasked = 0;
    return (kvi_wire_receipt){.sent_ns = now_ns, .bytes = l->sent};
}

kvi_wire_receipt kvi_link_ask_urgently(kvi_link *l, bool probe, uint64_t now_ns)
{
    l->urgent_ns = now_ns;
    l->probed_ns = probe ? now_ns : l->probed_ns;
    l->alive = l->alive && !probe;
    return (kvi_wire_receipt){.sent_ns = now_ns, .urgent = true};
}

void kvi_link_confirm(kvi_link *l, const kvi_wire_receipt *receipt, uint64_t known_ns,
                      uint64_t now_ns)
{
    uint64_t left;

    if (receipt->urgent && receipt->sent_ns <= l->urgent_ns && receipt->sent_ns > 0) {
        uint64_t took_ns = kvi_min_u64(now_ns - receipt->sent_ns + 1, KVI_LINK_STALLED_NS);

        l->distance_ns = (kvi_recent){0};
        kvi_recent_note_least(&l->distance_ns, took_ns, now_ns);
        kvi_recent_note_least(&l->least_ns, took_ns, now_ns);
        l->alive = l->alive || receipt->sent_ns == l->probed_ns;
    }
    if (receipt->urgent || !awaits_receipt(l) || receipt->sent_ns < l->confirmed_ns ||
        receipt->sent_ns > l->asked_ns || receipt->bytes < l->confirmed_bytes ||
        receipt->bytes > l->asked_bytes)
        return;
    kvi_link_sample(l, receipt->sent_ns, receipt->bytes - l->confirmed_bytes, now_ns);
    l->confirmed_ns = receipt->sent_ns;
    l->confirmed_bytes = receipt->bytes;
    l->returned_ns = now_ns;
    left = kvi_min_u64(l->sent - l->confirmed_bytes + l->flying, 2 * KVI_LINK_MANY_BYTES);
    l->busy_ns =
        now_ns + kvi_min_u64(2 * kvi_link_time_ns(l, left, known_ns, now_ns), KVI_LINK_STALLED_NS);
    /* At most `left` bytes are queued before the next probe (receipt). */
    await(l, l->busy_ns, now_ns);
}

enum kvi_link_verdict kvi_link_judge(const kvi_link *l, uint64_t sent_ns, uint64_t known_ns,
                                     uint64_t now_ns)
{
    uint64_t idle_ns = kvi_link_distance_ns(l, known_ns, now_ns), age_ns = now_ns - l->probed_ns;
    uint64_t queue_ns = kvi_link_queue_ns(l, known_ns, now_ns);
    uint64_t wait_ns = idle_ns + idle_ns / 8 + MARGIN_NS;
    uint64_t pause_ns = kvi_max_u64(wait_ns, KVI_LINK_LONG_QUEUE_NS);

    /* A probe (receipt) was sent after the message, and has returned. So the message has arrived or
     * is lost. If there was a queue, the message has only just arrived, so the peer gets some more
     * time to answer. */
    if (sent_ns < l->confirmed_ns)
        return queue_ns > 0 && now_ns < sent_ns + idle_ns + queue_ns +
                                            kvi_min_u64(queue_ns, 2 * KVI_LINK_LONG_QUEUE_NS)
                   ? KVI_LINK_QUEUED
                   : KVI_LINK_GONE;
    if (now_ns >= kvi_max_u64(sent_ns, l->returned_ns) + 2 * KVI_LINK_STALLED_NS)
        return KVI_LINK_GONE;
    if (queue_ns > KVI_LINK_LONG_QUEUE_NS &&
        now_ns < l->returned_ns + 2 * KVI_LINK_LONG_QUEUE_NS + idle_ns + queue_ns)
        return l->asked_ns <= sent_ns && kvi_link_needs_receipt(l, now_ns, true) ? KVI_LINK_ASK
                                                                                 : KVI_LINK_QUEUED;
    if (age_ns < wait_ns)
        return KVI_LINK_QUEUED;
    /* The echo of the non-urgent probe is late or lost. */
    if (l->alive && l->confirmed_ns < l->probed_ns)
        return age_ns >= kvi_max_u64(pause_ns, (now_ns - sent_ns) / 4) ? KVI_LINK_PROBE
                                                                       : KVI_LINK_QUEUED;
    if (l->confirmed_ns >= l->probed_ns) /* the last probe has returned, but predates the message */
        return age_ns >= 2 * MARGIN_NS ? KVI_LINK_PROBE : KVI_LINK_QUEUED;
    if (l->probed_ns <= sent_ns && age_ns >= pause_ns)
        return KVI_LINK_PROBE;
    return now_ns < l->awaited_ns ? KVI_LINK_QUEUED : KVI_LINK_GONE;
}
