/*
 * What a node knows of the queues of a link (peers/link.h).
 */
#include "peers/link.h"

#include <criterion/criterion.h>

#define START_NS KVI_MINUTE_NS

/* Sends an envelope with a receipt. */
static kvi_wire_receipt send(kvi_link *l, size_t bytes, uint64_t now_ns)
{
    kvi_link_count(l, bytes, now_ns);
    return kvi_link_ask(l, bytes, now_ns);
}

Test(peers_link, few_bytes_need_no_receipt_and_are_in_no_queue)
{
    kvi_link l = {0};

    kvi_link_count(&l, 300, START_NS);
    cr_assert_not(kvi_link_needs_receipt(&l, START_NS, false));
    cr_assert_not(kvi_link_holds(&l, START_NS, START_NS + KVI_MS_NS));
    kvi_link_count(&l, KVI_LINK_FEW_BYTES, START_NS);
    cr_assert(kvi_link_needs_receipt(&l, START_NS, false));
}

Test(peers_link, message_is_queued_until_a_later_receipt_returns)
{
    enum { ENVELOPES = 50, BYTES = 64000 };
    const uint64_t each_ns = 160 * KVI_MS_NS; /* 400 KB/s */
    kvi_wire_receipt receipts[ENVELOPES];
    kvi_link l = {0};

    for (unsigned i = 0; i < ENVELOPES; i++)
        receipts[i] = send(&l, BYTES, START_NS + i);
    for (unsigned i = 0; i < ENVELOPES; i++) {
        uint64_t now_ns = START_NS + (i + 1) * each_ns;

        cr_assert(kvi_link_holds(&l, START_NS + ENVELOPES - 2, now_ns), "before receipt %u", i);
        kvi_link_confirm(&l, &receipts[i], now_ns);
        cr_assert_not(kvi_link_holds(&l, START_NS + i - 1, now_ns));
    }
}

Test(peers_link, silence_of_a_fast_link_is_no_queue)
{
    kvi_link l = {0};
    kvi_wire_receipt first = send(&l, 64000, START_NS);
    uint64_t failed_ns = START_NS + KVI_MS_NS;

    kvi_link_confirm(&l, &first, failed_ns);
    for (uint64_t ms = 0; ms < 100; ms++)
        (void)send(&l, 64000, failed_ns + ms * KVI_MS_NS);
    cr_assert_not(kvi_link_holds(&l, failed_ns, failed_ns + 100 * KVI_MS_NS));
}

Test(peers_link, receipt_is_awaited_behind_answers_but_not_for_ever)
{
    kvi_link l = {0};

    (void)send(&l, 100, START_NS);
    for (uint64_t at_ns = 0; at_ns < 2 * KVI_LINK_STALLED_NS; at_ns += 10 * KVI_MS_NS) {
        cr_assert_eq(kvi_link_holds(&l, START_NS, START_NS + at_ns), at_ns < KVI_LINK_STALLED_NS);
        kvi_link_received(&l, 4000, START_NS + at_ns);
    }
}

Test(peers_link, receipt_that_was_never_sent_confirms_nothing)
{
    kvi_link l = {0};
    kvi_wire_receipt sent = send(&l, 64000, START_NS), later = sent, longer = sent;

    later.sent_ns = longer.bytes = UINT64_MAX;
    kvi_link_confirm(&l, &later, START_NS + 1);
    kvi_link_confirm(&l, &longer, START_NS + 1);
    cr_assert(kvi_link_holds(&l, START_NS - 1, START_NS + 1));
}
