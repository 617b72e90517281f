/*
 * The relayed messages that wait for the transport; see the header for the contract.
 */
#include "cluster/node/relay_queue.h"

#include <stdio.h>
#include <string.h>

typedef struct relay_queue {
    kvi_list link, messages;
    size_t bytes;
    uint64_t moved_ns; /* when the transport last accepted a message of this queue */
    char address[KVI_PEERS_ADDRESS_MAX + 1];
} relay_queue;

typedef struct relay_queued {
    kvi_list link;
    size_t len;
    uint8_t data[];
} relay_queued;

void kvi_relay_queues_init(kvi_relay_queues *q, kvi_peers *peers, size_t bytes_max)
{
    *q = (kvi_relay_queues){.peers = peers, .bytes_max = bytes_max, .retry_ns = UINT64_MAX};
    kvi_list_init(&q->queues);
}

static void drop_first_relayed(kvi_relay_queues *q, relay_queue *queue)
{
    relay_queued *m = KVI_LIST_FIRST(&queue->messages, relay_queued, link);

    kvi_list_remove(&m->link);
    queue->bytes -= sizeof *m + m->len;
    q->bytes -= sizeof *m + m->len;
    kvi_mem_free(q->peers->mem, m);
}

static void relay_queue_free(kvi_relay_queues *q, relay_queue *queue)
{
    for (; !kvi_list_empty(&queue->messages); q->peers->dropped++)
        drop_first_relayed(q, queue);
    kvi_list_remove(&queue->link);
    kvi_mem_free(q->peers->mem, queue);
}

void kvi_relay_queues_deinit(kvi_relay_queues *q)
{
    while (!kvi_list_empty(&q->queues))
        relay_queue_free(q, KVI_LIST_FIRST(&q->queues, relay_queue, link));
}

static int offer_relayed(kvi_relay_queues *q, const char *address, kvi_slice message)
{
    const kv_transport *t = q->peers->transport;
    int err = t->send(t->self, address, &message, 1, KV_SEND_NORMAL);

    q->peers->unflushed |= err == KV_OK;
    return err;
}

static relay_queue *relay_queue_of(kvi_relay_queues *q, const char *address)
{
    KVI_LIST_EACH(l, &q->queues) {
        relay_queue *queue = KVI_CONTAINER_OF(l, relay_queue, link);

        if (strcmp(queue->address, address) == 0)
            return queue;
    }
    return NULL;
}

static relay_queue *relay_queue_new(kvi_relay_queues *q, const char *address)
{
    relay_queue *queue = kvi_mem_zalloc(q->peers->mem, 1, sizeof *queue);

    if (!queue)
        return NULL;
    kvi_list_init(&queue->link);
    kvi_list_init(&queue->messages);
    queue->moved_ns = q->peers->now_ns;
    (void)snprintf(queue->address, sizeof queue->address, "%s", address);
    kvi_list_push_back(&q->queues, &queue->link);
    q->retry_ns = kvi_min_u64(q->retry_ns, q->peers->now_ns + KVI_RELAY_QUEUE_PAUSE_NS);
    return queue;
}

int kvi_relay_queues_send(kvi_relay_queues *q, const char *address, kvi_slice message)
{
    relay_queue *queue = relay_queue_of(q, address);
    size_t bytes = sizeof(relay_queued) + message.len;
    int err = queue ? KV_EBUSY : offer_relayed(q, address, message);
    relay_queued *m;

    if (err != KV_EBUSY)
        return err;
    if (!queue)
        queue = relay_queue_new(q, address);
    if (!queue || queue->bytes + bytes > q->bytes_max - q->bytes)
        return KV_EBUSY;
    m = kvi_mem_alloc(q->peers->mem, bytes);
    if (!m)
        return KV_EBUSY;
    m->len = message.len;
    memcpy(m->data, message.data, message.len);
    kvi_list_init(&m->link);
    kvi_list_push_back(&queue->messages, &m->link);
    queue->bytes += bytes;
    q->bytes += bytes;
    return KV_OK;
}

/** Sends as many messages of a queue as the transport accepts. Returns true if some are left that
 *  it may accept later. */
static bool relay_queue_advance(kvi_relay_queues *q, relay_queue *queue)
{
    while (!kvi_list_empty(&queue->messages)) {
        const relay_queued *m = KVI_LIST_FIRST(&queue->messages, relay_queued, link);
        int err = offer_relayed(q, queue->address, kvi_slice_of(m->data, m->len));

        if (err)
            return err == KV_EBUSY &&
                   q->peers->now_ns < queue->moved_ns + KVI_RELAY_QUEUE_STALLED_NS;
        queue->moved_ns = q->peers->now_ns;
        drop_first_relayed(q, queue);
    }
    return false;
}

void kvi_relay_queues_retry(kvi_relay_queues *q)
{
    for (kvi_list *l = q->queues.next, *next; l != &q->queues; l = next) {
        relay_queue *queue = KVI_CONTAINER_OF(l, relay_queue, link);

        next = l->next;
        if (!relay_queue_advance(q, queue))
            relay_queue_free(q, queue);
    }
    q->retry_ns =
        kvi_list_empty(&q->queues) ? UINT64_MAX : q->peers->now_ns + KVI_RELAY_QUEUE_PAUSE_NS;
}
