/*
 * A network within one process, and an example for authors of transports.
 *
 * A transport is an object with the methods of kv_transport (kv.h). A store calls them to send
 * messages, and the transport calls kv_deliver() with the messages that it receives. Like every
 * transport, this file includes kv.h and headers of the system, and none of libkv's internal
 * headers. The table of methods is at the end, so you may want to read from the bottom up. The
 * comment of each method begins with its contract; kv_transport(3) has the details.
 * kv_transport_check() of kv_sim.h tests whether your own transport keeps that contract.
 *
 * The whole network is a list of endpoints, one for each store. Sending copies a message into the
 * queue of the endpoint that listens at the address. That store's step takes it from there.
 *
 * 1. One lock protects the network: the list, and the fields of each endpoint that are marked
 *    below. It is held to move pointers, never while memory is copied or kv_deliver() runs.
 * 2. A message belongs to exactly one queue, or to the step that is delivering it. It carries its
 *    sender's address, because the sender may be gone before it is delivered.
 * 3. An endpoint is due while it was woken or has a message that is ready. Exactly then its
 *    descriptor, if one was requested, is readable, and its step does not wait.
 * 4. The messages that wait at an endpoint are limited in number and in bytes. send refuses further
 *    ones with KV_EBUSY, because the sender knows best how to react.
 * 5. Endpoints live as long as the network. So a sender may find one that is being stopped, and
 *    sees only that nothing listens there.
 *
 * Threads: each endpoint's methods run on the thread of its store, one at a time, except wake,
 * which runs on any thread. Endpoints change each other only under the lock.
 */
#include <kv.h>

#include <stdlib.h>
#include <string.h>

#include "loop/event.h"
#include "loop/queue.h"
#include "struct_size.h"

#define ADDRESS_MAX    255
#define PARTS_MAX      64
#define MESSAGE_MAX    ((size_t)1 << 20)
#define QUEUE_MESSAGES 4096 /* limits of the messages that wait at one endpoint */
#define QUEUE_BYTES    ((size_t)16 << 20)

/* The connection of one store: the `self` of its kv_transport. */
struct endpoint {
    kv_loop *loop;

    /* Protected by the lock: */
    struct endpoint *next;         /* in the list of all endpoints */
    char address[ADDRESS_MAX + 1]; /* empty: not listening. Written only by start and stop, so the
                                      endpoint's own thread reads it without the lock */
    struct queue ready;            /* messages for the next step to deliver */
    size_t count, bytes;           /* of all messages here: ready, held back, or being delivered */
    bool woken;
    struct kvi_loop_event due; /* rung while woken is set or ready is not empty */

    /* Used only by the store's thread: */
    kv_inbox *inbox;
    struct queue held; /* refused by kv_deliver(), and later ones of the same senders */
};

struct kv_loop {
    kvi_transport_mutex lock;
    kv_allocator memory;
    struct endpoint *endpoints;
};

/* --- Memory, the lock and queues -------------------------------------------------------------- */

static void *libc_alloc(void *user, size_t bytes)
{
    (void)user;
    return malloc(bytes);
}

static void libc_free(void *user, void *old)
{
    (void)user;
    free(old);
}

static void *new_bytes(kv_loop *loop, size_t bytes)
{
    return loop->memory.alloc(loop->memory.user, bytes);
}

static void free_bytes(kv_loop *loop, void *old)
{
    loop->memory.free(loop->memory.user, old);
}

/* Locking and unlocking cannot fail on a plain mutex that is used correctly. */
static void lock(kv_loop *loop)
{
    kvi_transport_mutex_lock(&loop->lock);
}

static void unlock(kv_loop *loop)
{
    kvi_transport_mutex_unlock(&loop->lock);
}

static void queue_free(kv_loop *loop, struct queue *q)
{
    for (struct message *m; (m = queue_take(q)) != NULL;)
        free_bytes(loop, m);
}

/* Sets the endpoint's event exactly if it was woken or has a ready message. Called after either has
 * changed. Requires the lock. */
static void settle(struct endpoint *e)
{
    kvi_loop_event_set(&e->due, e->woken || e->ready.head);
}

/* --- The methods ------------------------------------------------------------------------------ */

/* Returns the endpoint that listens at the address, or NULL. Requires the lock. A network of
 * thousands would need a hash table; within one process the list is short enough. */
static struct endpoint *find(kv_loop *loop, const char *address)
{
    for (struct endpoint *e = loop->endpoints; e; e = e->next)
        if (e->address[0] && strcmp(e->address, address) == 0)
            return e;
    return NULL;
}

/* "Starts to deliver messages for the address listen to inbox. It is the first call, and may be
 * repeated only after stop, possibly with another address and store. KV_EINVAL (an impossible
 * address), KV_EINUSE (the address is taken, or this object has been started), KV_EIO, KV_ENOMEM:
 * kv_open() returns the error, nothing has changed, and stop is not called. inbox and host are
 * valid until stop has returned, listen only during the call."
 *
 * The host's allocator and log are not needed here. Messages are shared by several stores, so their
 * memory belongs to the network, and every error is returned to a caller. */
static int loop_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    struct endpoint *e = self;
    size_t len = listen ? strlen(listen) : 0;
    int err = KV_OK;

    (void)host;
    if (!inbox || len == 0 || len > ADDRESS_MAX)
        return KV_EINVAL;
    lock(e->loop);
    if (e->address[0] || find(e->loop, listen)) {
        err = KV_EINUSE;
    } else {
        e->inbox = inbox;
        memcpy(e->address, listen, len + 1); /* from here on senders can find it */
    }
    unlock(e->loop);
    return err;
}

/* Copies the parts into one message, together with the sender's address. */
static int new_message(const struct endpoint *from, const kv_slice *parts, size_t count,
                       struct message **out)
{
    size_t from_size = strlen(from->address) + 1, len = 0;
    struct message *m;
    char *at;

    if (count > PARTS_MAX)
        return KV_EINVAL;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len > MESSAGE_MAX - len)
            return KV_EINVAL;
        len += parts[i].len;
    }
    if (len == 0)
        return KV_EINVAL;
    m = new_bytes(from->loop, sizeof *m + from_size + len);
    if (!m)
        return KV_ENOMEM;
    m->from_size = from_size;
    m->len = len;
    memcpy(m->data, from->address, from_size);
    at = m->data + from_size;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len > 0) /* the data of an empty part may be NULL */
            memcpy(at, parts[i].data, parts[i].len);
        at += parts[i].len;
    }
    *out = m;
    return KV_OK;
}

/* Queues m at the endpoint that listens at the address. On failure m still belongs to the caller.
 * Requires the lock. */
static int enqueue(kv_loop *loop, const char *address, struct message *m)
{
    struct endpoint *to = find(loop, address);

    if (!to)
        return KV_EUNAVAILABLE;
    if (to->count == QUEUE_MESSAGES || m->len > QUEUE_BYTES - to->bytes)
        return KV_EBUSY;
    to->count++;
    to->bytes += m->len;
    queue_put(&to->ready, m);
    settle(to);
    return KV_OK;
}

/* "Sends `count` parts (1 to 64, some possibly empty) as one message of 1 to max_message bytes. The
 * arguments are valid only during the call. address may be the sender's own, one that no node
 * listens at, or any text that a peer made up. Never blocks. KV_OK: accepted, without any promise.
 * KV_EBUSY: too much is queued for that peer; the message was dropped. KV_EUNAVAILABLE: the peer is
 * not there (refused, reset); the node suspects it at once. After other errors, which are logged,
 * the message is lost."
 *
 * Messages do not wait on the sender's side, so urgent ones have nothing to overtake. */
static int loop_send(void *self, const char *address, const kv_slice *parts, size_t count,
                     int urgency)
{
    struct endpoint *e = self;
    struct message *m = NULL;
    int err = new_message(e, parts, count, &m);

    (void)urgency;
    if (err)
        return err;
    lock(e->loop);
    err = enqueue(e->loop, address, m);
    unlock(e->loop);
    if (err)
        free_bytes(e->loop, m);
    if (err == KV_EUNAVAILABLE)
        (void)kv_connect_failed(e->inbox, address, err, "no store listens there");
    return err;
}

/* Frees a message that the store has accepted or rejected for good, and the space that it took
 * here. */
static void forget(struct endpoint *e, struct message *m)
{
    lock(e->loop);
    e->count--;
    e->bytes -= m->len;
    unlock(e->loop);
    free_bytes(e->loop, m);
}

static bool is_held_back(const struct endpoint *e, const char *from)
{
    for (const struct message *m = e->held.head; m; m = m->next)
        if (strcmp(m->data, from) == 0)
            return true;
    return false;
}

/* Delivers one message, or keeps it. KV_EBUSY from kv_deliver() means: stop reading from that peer
 * until resume is called. So further messages of that peer are kept as well, without trying. After
 * any other result the store is done with the message. */
static void deliver(struct endpoint *e, struct message *m)
{
    kv_peer from = KV_PEER_INIT;
    size_t address_len = m->from_size - 1;

    from.address = m->data;
    /* An identity is something that the transport has verified, as TLS does with a certificate.
     * Here the address is as good: the network itself puts it into each message, so no sender can
     * forge it. */
    from.identity.data = m->data;
    from.identity.len = address_len;
    if (is_held_back(e, m->data) ||
        kv_deliver(e->inbox, &from, m->data + m->from_size, m->len) == KV_EBUSY)
        queue_put(&e->held, m);
    else
        forget(e, m);
}

/* "Delivers received messages by calling kv_deliver(). If there are none, waits up to timeout_ns
 * for a message or a wake; UINT64_MAX: no limit. Returns KV_OK, even without a message. NULL: the
 * transport delivers from its own threads."
 *
 * Takes only the messages that are ready now, so a sender that never stops cannot keep the store in
 * here. */
static int loop_step(void *self, uint64_t timeout_ns)
{
    struct endpoint *e = self;
    struct queue arrived;

    queue_init(&arrived);
    lock(e->loop);
    kvi_loop_event_wait(&e->due, &e->loop->lock, timeout_ns);
    e->woken = false;
    queue_move(&arrived, &e->ready);
    settle(e);
    unlock(e->loop);
    for (struct message *m; (m = queue_take(&arrived)) != NULL;)
        deliver(e, m);
    return KV_OK;
}

/* "Makes a waiting step, or the next one, return at once, and pollfd readable until then. Called
 * from any thread, also while another method runs, but not after stop has begun. Required if there
 * is a step." */
static void loop_wake(void *self)
{
    struct endpoint *e = self;

    lock(e->loop);
    e->woken = true;
    settle(e);
    unlock(e->loop);
}

/* "kv_deliver() has refused a message from this address with KV_EBUSY: deliver that message, which
 * the transport has kept, again, and continue to read. If there is no step, this may be called
 * before that kv_deliver() has returned. May be NULL: refused messages are lost."
 *
 * The next step delivers it, before any later message. */
static void loop_resume(void *self, const char *from)
{
    struct endpoint *e = self;
    struct queue again, others;

    queue_init(&again);
    queue_init(&others);
    for (struct message *m; (m = queue_take(&e->held)) != NULL;)
        queue_put(strcmp(m->data, from) == 0 ? &again : &others, m);
    queue_move(&e->held, &others);
    lock(e->loop);
    queue_move(&again, &e->ready);
    queue_move(&e->ready, &again);
    settle(e);
    unlock(e->loop);
}

/* "Returns a file descriptor that is readable while step has messages to deliver or was woken; -1:
 * none. May be NULL. It is the same at each call and valid until stop."
 *
 * It is created when it is first requested: a store with a thread of its own waits in step and
 * needs none. */
static int loop_pollfd(void *self)
{
    struct endpoint *e = self;
    int fd;

    lock(e->loop);
    fd = kvi_loop_event_fd(&e->due);
    unlock(e->loop);
    return fd;
}

/* "Returns the nanoseconds until step is due by time; 0: now; -1: never. May be NULL: never." */
static int64_t loop_next(void *self)
{
    const struct endpoint *e = self;

    return e->due.rung ? 0 : -1;
}

/* "Stops the transport. When it returns, no delivery is in progress or will follow, and the address
 * is free. Messages in transit are lost."
 *
 * No delivery is in progress, because no step is. None will follow, because the endpoint loses,
 * under the lock, both its address, by which senders find it, and all waiting messages. */
static void loop_stop(void *self)
{
    struct endpoint *e = self;
    struct queue lost;

    queue_init(&lost);
    lock(e->loop);
    e->address[0] = '\0';
    queue_move(&lost, &e->ready);
    queue_move(&lost, &e->held);
    e->count = e->bytes = 0;
    e->woken = false;
    kvi_loop_event_reset(&e->due);
    unlock(e->loop);
    e->inbox = NULL;
    queue_free(e->loop, &lost);
}

/* --- Creating a network and its endpoints ----------------------------------------------------- */

int kv_loop_new(const kv_allocator *allocator, kv_loop **out)
{
    kv_allocator memory = KV_ALLOCATOR_INIT, own;
    kv_loop *loop;

    allocator = KVI_TRANSPORT_STRUCT_IN(allocator, &own);
    memory.alloc = libc_alloc;
    memory.free = libc_free;
    if (allocator)
        memory = *allocator;
    if (kvi_transport_struct_check("kv_allocator", &memory, sizeof memory) != KV_OK)
        return KV_EINVAL;
    if (!out || !memory.alloc || !memory.free)
        return kv_fail(KV_EINVAL, out ? "the allocator must have alloc and free" : "out is NULL");
    loop = memory.alloc(memory.user, sizeof *loop);
    if (!loop)
        return KV_ENOMEM;
    loop->memory = memory;
    loop->endpoints = NULL;
    if (!kvi_transport_mutex_init(&loop->lock)) {
        free_bytes(loop, loop);
        return KV_ENOMEM;
    }
    *out = loop;
    return KV_OK;
}

static void fill_transport(struct endpoint *e, kv_transport *out)
{
    out->flags = KV_TRANSPORT_REPORTS;
    out->max_message = MESSAGE_MAX;
    out->self = e;
    out->start = loop_start;
    out->send = loop_send;
    out->flush = NULL; /* send has already delivered the messages */
    out->step = loop_step;
    out->next = loop_next;
    out->wake = loop_wake;
    out->resume = loop_resume;
    out->pollfd = loop_pollfd;
    out->stop = loop_stop;
    out->reroute = NULL; /* an address always leads to the same endpoint */
}

int kv_loop_transport(kv_loop *loop, kv_transport *given)
{
    kv_transport own, *out = KVI_TRANSPORT_STRUCT_IN(given, &own);
    struct endpoint *e;

    if (!loop || !out)
        return kv_fail(KV_EINVAL, loop ? "out is NULL" : "loop is NULL");
    if (out->size == sizeof *out) /* a host may have this call fill one struct several times */
        out->flags &= ~(uint32_t)KV_TRANSPORT_REPORTS;
    if (kvi_transport_struct_check("kv_transport", out, sizeof *out) != KV_OK)
        return KV_EINVAL;
    e = new_bytes(loop, sizeof *e);
    if (!e)
        return KV_ENOMEM;
    memset(e, 0, sizeof *e);
    e->loop = loop;
    queue_init(&e->ready);
    queue_init(&e->held);
    if (!kvi_loop_event_init(&e->due)) {
        free_bytes(loop, e);
        return KV_ENOMEM;
    }
    lock(loop);
    e->next = loop->endpoints;
    loop->endpoints = e;
    unlock(loop);
    fill_transport(e, out);
    kvi_transport_struct_out(given, out);
    return KV_OK;
}

void kv_loop_free(kv_loop *loop)
{
    struct endpoint *e;

    if (!loop)
        return;
    while ((e = loop->endpoints) != NULL) {
        loop->endpoints = e->next;
        loop_stop(e); /* a host may have started it without a store */
        kvi_loop_event_deinit(&e->due);
        free_bytes(loop, e);
    }
    kvi_transport_mutex_deinit(&loop->lock);
    free_bytes(loop, loop);
}
