/*
 * The bytes of one connection, with or without TLS; see tcp.h.
 *
 * 1. libuv uses a watcher until its loop has run once more after uv_close(). So a line has its own
 *    memory, and its owner may be gone before it is freed.
 * 2. The descriptor is closed at once, after libuv has stopped using it.
 * 3. Nothing raises SIGPIPE: all data is sent by kvi_tcp_socket_send().
 * 4. All connections receive ciphertext into one buffer, and lend it to their session. Usually the
 *    session has read all of it before the next one needs the buffer, so nothing is copied.
 */
#include "tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

#define VECTORS_MAX 64
#define CIPHER_MAX  ((size_t)64 << 10)
#define ROUNDS_MAX  64u /* writes per flush; each fills the kernel's send buffer */

/* --- open, watch, close ------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct kvi_tcp_connection *line = handle->data;

    kvi_tcp_release(line->tcp, line);
}

static void enqueue(struct kvi_tcp_connection *line, int status, int events)
{
    kv_tcp *t = line->tcp;

    (void)uv_poll_stop(&line->poll);
    line->is_queued = true;
    line->queued_status = status;
    line->queued_events = events;
    line->next = NULL;
    line->prev = t->last_handshake;
    *(line->prev ? &line->prev->next : &t->handshakes) = line;
    t->last_handshake = line;
}

static void dequeue(struct kvi_tcp_connection *line)
{
    kv_tcp *t = line->tcp;

    *(line->prev ? &line->prev->next : &t->handshakes) = line->next;
    *(line->next ? &line->next->prev : &t->last_handshake) = line->prev;
    if (t->accept_after == line)
        t->accept_after = line->prev;
    line->is_queued = false;
}

static void on_event(uv_poll_t *poll, int status, int events)
{
    struct kvi_tcp_connection *line = poll->data;
    int err = status < 0 ? KV_EIO : KV_OK;

    if (err)
        line->events = 0; /* libuv has stopped watching the descriptor */
    if (line->proved)
        line->on_event(line->owner, err, events);
    else
        enqueue(line, err, events);
}

void kvi_tcp_connections_serve_handshakes(kv_tcp *t)
{
    uint64_t end = uv_hrtime() + UINT64_C(1000) * t->limits.handshake_step_us;

    if (!t->accept_after)
        t->accept_after = t->last_handshake;
    do {
        struct kvi_tcp_connection *line = t->handshakes;

        dequeue(line);
        if (line->events && uv_poll_start(&line->poll, line->events, on_event) != 0)
            line->queued_status = KV_EIO;
        line->on_event(line->owner, line->queued_status, line->queued_events);
    } while (t->handshakes && uv_hrtime() < end);
    kvi_tcp_loop_touch(t); /* also makes the next step due, for the rest of the queue */
}

int kvi_tcp_connection_open(kv_tcp *t, int fd, bool client, kvi_tcp_connection_fn *fn, void *owner,
                            struct kvi_tcp_connection **out)
{
    struct kvi_tcp_connection *line = kvi_tcp_alloc(t, sizeof *line);
    int err = line ? KV_OK : KV_ENOMEM;

    if (!err) {
        memset(line, 0, sizeof *line);
        line->tcp = t;
        line->fd = fd;
        line->on_event = fn;
        line->owner = owner;
        line->proved = !t->tls;
        line->why = "";
        if (t->tls)
            err = kvi_tls_session_new(t->tls, client, &line->tls);
    }
    if (!err && uv_poll_init_socket(&t->loop, &line->poll, (uv_os_sock_t)fd) != 0)
        err = KV_EIO;
    if (err) {
        if (line && line->tls)
            kvi_tls_session_free(line->tls);
        kvi_tcp_release(t, line);
        kvi_tcp_close_socket(fd);
        return err;
    }
    line->poll.data = line;
    *out = line;
    return KV_OK;
}

void kvi_tcp_connection_close(struct kvi_tcp_connection *line)
{
    line->owner = NULL;
    if (line->is_queued)
        dequeue(line);
    uv_close((uv_handle_t *)&line->poll, on_closed);
    kvi_tcp_close_socket(line->fd);
    line->fd = -1;
    if (line->tcp->borrower == line->tls)
        line->tcp->borrower = NULL;
    if (line->tls)
        kvi_tls_session_free(line->tls);
    line->tls = NULL;
    kvi_tcp_loop_touch(line->tcp);
}

int kvi_tcp_connection_watch(struct kvi_tcp_connection *line, int events)
{
    int err;

    if (line->is_held)
        events &= ~UV_READABLE;
    if (line->is_sending)
        events |= UV_WRITABLE;
    if (line->events == events)
        return KV_OK;
    err = events ? uv_poll_start(&line->poll, events, on_event) : uv_poll_stop(&line->poll);
    if (err) {
        line->why = uv_strerror(err);
        return KV_EIO;
    }
    line->events = events;
    kvi_tcp_loop_touch(line->tcp);
    return KV_OK;
}

/* --- the socket --------------------------------------------------------------------------- */

static int receive(struct kvi_tcp_connection *line, void *out, size_t capacity, size_t *got)
{
    ptrdiff_t n = kvi_tcp_socket_receive(line->fd, out, capacity);

    *got = 0;
    if (n > 0) {
        *got = (size_t)n;
        kvi_tcp_count(line->tcp, KVI_TCP_READS, 1);
        kvi_tcp_count(line->tcp, KVI_TCP_BYTES_RECEIVED, (uint64_t)n);
        return KV_OK;
    }
    if (n == UV_EAGAIN)
        return KV_OK;
    line->why = n == 0 ? "the peer closed the connection" : uv_strerror((int)n);
    return n == 0 ? KV_ENOTFOUND : KV_EIO;
}

/* *sent is 0 if the kernel's send buffer is full. */
static int transmit(struct kvi_tcp_connection *line, kvi_tcp_vector *vectors, unsigned count,
                    size_t *sent)
{
    ptrdiff_t n = kvi_tcp_socket_send(line->fd, vectors, count);

    *sent = 0;
    if (n >= 0) {
        *sent = (size_t)n;
        kvi_tcp_count(line->tcp, KVI_TCP_WRITES, 1);
        kvi_tcp_count(line->tcp, KVI_TCP_BYTES_SENT, (uint64_t)n);
        return KV_OK;
    }
    if (n == UV_EAGAIN) /* after ENOBUFS, some of the bytes may have been sent */
        return KV_OK;
    line->why = uv_strerror((int)n);
    return KV_EIO;
}

/* --- TLS ---------------------------------------------------------------------------------- */

static int tls_failed(struct kvi_tcp_connection *line, int err)
{
    line->why = kv_error_detail();
    return err;
}

/* Sends ciphertext. KV_EBUSY: some of it has to wait. */
static int push(struct kvi_tcp_connection *line, bool *moved)
{
    for (;;) {
        kv_slice pending = kvi_tls_pending(line->tls);
        kvi_tcp_vector v = {.iov_base = (void *)(uintptr_t)pending.data, .iov_len = pending.len};
        size_t sent;
        int err;

        if (pending.len == 0)
            return KV_OK;
        err = transmit(line, &v, 1, &sent);
        if (err)
            return err;
        if (sent == 0)
            return KV_EBUSY;
        *moved = true;
        kvi_tls_sent(line->tls, sent);
    }
}

/* After reading: sends data that TLS itself has produced, or waits until that is possible. */
static int answer(struct kvi_tcp_connection *line)
{
    bool moved = false;
    int err = push(line, &moved);

    if (err == KV_EBUSY)
        return kvi_tcp_connection_watch(line, line->events | UV_WRITABLE);
    return err;
}

int kvi_tcp_connection_watch_read(struct kvi_tcp_connection *line)
{
    bool moved = false;
    int err = line->tls ? push(line, &moved) : KV_OK;

    if (err && err != KV_EBUSY)
        return err;
    return kvi_tcp_connection_watch(line, err ? UV_READABLE | UV_WRITABLE : UV_READABLE);
}

int kvi_tcp_connection_handshake(struct kvi_tcp_connection *line)
{
    int err, sent;

    if (line->proved)
        return KV_OK;
    err = kvi_tls_handshake(line->tls);
    if (err && err != KV_EBUSY) {
        bool moved = false;

        (void)tls_failed(line, err);
        (void)push(line, &moved); /* an alert tells the peer the reason */
        return err;
    }
    sent = kvi_tcp_connection_watch_read(line);
    if (sent)
        return sent;
    line->proved = err == KV_OK;
    return err;
}

int kvi_tcp_connection_fetch(struct kvi_tcp_connection *line)
{
    kv_tcp *t = line->tcp;
    size_t got, capacity = KVI_TCP_CIPHER;
    int err;

    if (!line->tls)
        return KV_OK;
    if (t->borrower)
        kvi_tls_end_lend(t->borrower);
    t->borrower = NULL;
    if (!line->proved && capacity > t->limits.handshake_bytes - line->received)
        capacity = t->limits.handshake_bytes - line->received;
    err = capacity > 0 ? receive(line, t->cipher, capacity, &got) : KV_EACCES;
    if (err) {
        if (err == KV_EACCES)
            line->why = "the peer sent too much data before the end of the handshake";
        return err;
    }
    if (!line->proved)
        line->received += (uint32_t)got;
    kvi_tls_lend(line->tls, (kv_slice){t->cipher, got});
    t->borrower = line->tls;
    return KV_OK;
}

int kvi_tcp_connection_receive(struct kvi_tcp_connection *line, void *out, size_t capacity,
                               size_t *got)
{
    int err;

    *got = 0;
    if (!line->tls)
        return receive(line, out, capacity, got);
    err = kvi_tls_read(line->tls, out, capacity, got);
    if (err == KV_ENOTFOUND)
        line->why = "the peer closed the connection";
    else if (err)
        return tls_failed(line, err);
    return err ? err : answer(line);
}

/* Encrypts messages from the head of the queue, until CIPHER_MAX bytes of ciphertext are waiting.
 * No later message can overtake these. */
static int encrypt_queued(struct kvi_tcp_connection *line, struct kvi_tcp_queue *q)
{
    kvi_tcp_vector v;
    size_t taken = 1;

    while (taken > 0 && kvi_tls_pending(line->tls).len < CIPHER_MAX &&
           kvi_tcp_queue_vectors(q, &v, 1) == 1) {
        int err = kvi_tls_write(line->tls, v.iov_base, v.iov_len, &taken);

        if (err)
            return tls_failed(line, err);
        kvi_tcp_queue_sent(q, &line->tcp->pool, taken);
    }
    return KV_OK;
}

/* --- sending ------------------------------------------------------------------------------ */

static int send_plain(struct kvi_tcp_connection *line, struct kvi_tcp_queue *q, bool *moved)
{
    for (unsigned round = 0; q->bytes > 0; round++) {
        kvi_tcp_vector vectors[VECTORS_MAX];
        unsigned count = kvi_tcp_queue_vectors(q, vectors, VECTORS_MAX);
        size_t sent, offered = 0;
        int err;

        for (unsigned i = 0; i < count; i++)
            offered += vectors[i].iov_len;
        if (round == ROUNDS_MAX)
            return KV_EBUSY; /* give other connections a turn */
        err = transmit(line, vectors, count, &sent);
        if (err)
            return err;
        *moved |= sent > 0;
        kvi_tcp_queue_sent(q, &line->tcp->pool, sent);
        if (sent < offered)
            return KV_EBUSY;
    }
    return KV_OK;
}

static int send_secret(struct kvi_tcp_connection *line, struct kvi_tcp_queue *q, bool *moved)
{
    for (unsigned round = 0; round < ROUNDS_MAX; round++) {
        int err = encrypt_queued(line, q);

        if (!err)
            err = push(line, moved);
        if (err || q->bytes == 0)
            return err;
    }
    return KV_EBUSY;
}

int kvi_tcp_connection_send(struct kvi_tcp_connection *line, struct kvi_tcp_queue *q, bool *moved)
{
    size_t before = q->bytes;
    int err = line->tls ? send_secret(line, q, moved) : send_plain(line, q, moved), watch;

    kvi_tcp_uncount(line->tcp, KVI_TCP_WAITING_BYTES, before - q->bytes);
    if (err && err != KV_EBUSY)
        return err;
    line->is_sending = line->is_shared && err;
    watch = kvi_tcp_connection_watch(line, err ? UV_READABLE | UV_WRITABLE : UV_READABLE);
    return watch ? watch : err;
}

#endif
