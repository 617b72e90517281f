/*
 * lib/cluster/antientropy/exchange_request.c: when a request for a page is repeated, while the peer
 * answers an earlier one.
 */
#include "cluster/antientropy/exchange.h"
#include "support/replica.h"

#define PAUSE_NS KVI_EXCHANGE_RESEND_NS

static int send_nowhere(kvi_exchange_request *q)
{
    (void)q;
    return KV_OK;
}

static void answered(kvi_exchange_request *q, const kvi_wire_message *m)
{
    (void)q, (void)m;
}

static void failed(kvi_exchange_request *q, kvi_exchange_problem why)
{
    (void)q;
    cr_assert_fail("the request fails: %s", kv_strerror(why.err));
}

/* Asks for two pages. The first arrives just before the second is due, and the second never does.
 * Returns the time from that arrival until the second request is repeated. */
static uint64_t repeated_after(size_t page_bytes)
{
    static const kvi_exchange_request_ops ops = {KVI_WIRE_SCAN_ANSWER, send_nowhere, answered,
                                                 failed};
    kvi_wire_message page = {.kind = KVI_WIRE_SCAN_ANSWER};
    kvi_exchange_request first, second;
    kvi_exchange s = {.peer = 2};
    kvt_replica t;
    kvi_cluster *c = &t.fx.cluster;
    uint64_t waited_ns;

    kvt_replica_start(&t, 1);
    s.all = &t.r->exchange;
    s.replica = &t.r->replica;
    kvi_map_init(&s.requests, &t.mem);
    OK(kvi_exchange_request_begin(&s, &first, &ops));
    OK(kvi_exchange_request_begin(&s, &second, &ops));
    c->now_ns += PAUSE_NS - KVI_MS_NS;
    page.u.scan_answer.id = first.id;
    page.u.scan_answer.items.bytes.len = page_bytes;
    cr_assert(kvi_exchange_request_answer(&s, &page));
    for (waited_ns = 0; !second.repeated; waited_ns += KVI_MS_NS) {
        cr_assert_lt(waited_ns, 3 * PAUSE_NS, "a lost request is not repeated");
        c->now_ns += KVI_MS_NS;
        kvi_exchange_request_tick(&s);
    }
    kvi_map_deinit(&s.requests);
    kvt_replica_end(&t);
    return waited_ns;
}

Test(antientropy_exchange_request, only_a_long_page_delays_the_copy_of_a_later_request)
{
    cr_assert_lt(repeated_after(1000), PAUSE_NS / 2);
    cr_assert_geq(repeated_after(1u << 20), PAUSE_NS, "its answer may wait behind the long page");
}
