/*
 * lib/cluster/node/relay_queue.c, on a transport whose peer "slow" accepts only what a test allows.
 */
#include <criterion/criterion.h>

#include <string.h>

#include "cluster/node/relay_queue.h"
#include "support/check.h"

#define BYTES_MAX 100000u

#define TEST(name) Test(node_relay_queue, name, .init = begin, .fini = end)

static kvi_mem mem;
static kvi_peers peers;
static kvi_relay_queues queues;
static unsigned allowed;
static char accepted[64]; /* the first byte of each message */

static int send_some(void *self, const char *address, const kv_slice *parts, size_t count,
                     int urgency)
{
    (void)self, (void)count, (void)urgency;
    if (strncmp(address, "slow", 4) == 0) {
        if (allowed == 0)
            return KV_EBUSY;
        allowed--;
    }
    strncat(accepted, parts->data, 1);
    return KV_OK;
}

static void begin(void)
{
    static const kv_transport transport = {.send = send_some};

    kvi_mem_init(&mem, NULL);
    kvi_peers_init(&peers, &mem, 0);
    peers.transport = &transport;
    kvi_relay_queues_init(&queues, &peers, BYTES_MAX);
    allowed = 0;
    accepted[0] = '\0';
}

static void end(void)
{
    kvi_relay_queues_deinit(&queues);
    kvi_peers_deinit(&peers);
}

static void retry(void)
{
    cr_assert_neq(queues.retry_ns, UINT64_MAX);
    peers.now_ns = queues.retry_ns;
    kvi_relay_queues_retry(&queues);
}

TEST(refused_messages_keep_their_order_and_delay_no_other_member)
{
    OK(kvi_relay_queues_send(&queues, "slow", kvi_slice_of_text("1")));
    OK(kvi_relay_queues_send(&queues, "fast", kvi_slice_of_text("f")));
    allowed = 1;
    OK(kvi_relay_queues_send(&queues, "slow", kvi_slice_of_text("2")));
    cr_assert_str_eq(accepted, "f");
    retry();
    cr_assert_str_eq(accepted, "f1");
    allowed = 1;
    retry();
    cr_assert_str_eq(accepted, "f12");
    cr_assert(queues.retry_ns == UINT64_MAX && queues.bytes == 0 && peers.dropped == 0);
}

TEST(a_stalled_member_gets_half_of_the_memory_for_a_second)
{
    static const char message[1000];
    unsigned queued = 0;

    while (kvi_relay_queues_send(&queues, "slow", kvi_slice_of(message, sizeof message)) == KV_OK)
        cr_assert_lt(++queued * sizeof message, BYTES_MAX / 2);
    OK(kvi_relay_queues_send(&queues, "slow too", kvi_slice_of(message, sizeof message)));
    while (queues.bytes > 0) {
        cr_assert_lt(peers.now_ns, KVI_RELAY_QUEUE_STALLED_NS);
        retry();
    }
    cr_assert_eq(peers.now_ns, KVI_RELAY_QUEUE_STALLED_NS);
    cr_assert_eq(peers.dropped, queued + 1);
}
