/*
 * The bytes of one connection, with or without TLS; see tcp.h.
 *
 * 1. libuv uses a watcher until its loop has run once more after uv_close(). So a connection has
 *    its own memory, and its owner may be gone before it is freed.
 * 2. The descriptor is closed at once, after libuv has stopped using it.
 * 3. Nothing raises SIGPIPE: all data is sent by kvi_tcp_socket_send().
 * 4. All connections receive ciphertext into one buffer, and lend it to their session. Usually the
 *    session has read all of it before the next one needs the buffer, so nothing is copied.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

#define VECTORS_MAX 64
#define CIPHER_MAX  ((size_t)64 << 10)
#define ROUNDS_MAX  64u /* writes per flush; each fills the kernel's send buffer */

/* --- open, watch, close ------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct kvi_tcp_connection *conn = handle->data;

    kvi_tcp_release(conn->tcp, conn);
}

static void enqueue(struct kvi_tcp_connection *conn, int status, int events)
{
    kv_tcp *t = conn->tcp;

    (void)uv_poll_stop(&conn->poll);
    conn->is_queued = true;
    conn->queued_status = status;
    conn->queued_events = events;
    conn->next = NULL;
    conn->prev = t->last_handshake;
    *(conn->prev ? &conn->prev->next : &t->handshakes) = conn;
    t->last_handshake = conn;
}

static void dequeue(struct kvi_tcp_connection *conn)
{
    kv_tcp *t = conn->tcp;

    *(conn->prev ? &conn->prev->next : &t->handshakes) = conn->next;
    *(conn->next ? &conn->next->prev : &t->last_handshake) = conn->prev;
    if (t->accept_after == conn)
        t->accept_after = conn->prev;
    conn->is_queued = false;
}

static void on_event(uv_poll_t *poll, int status, int events)
{
    struct kvi_tcp_connection *conn = poll->data;
    int err = status < 0 ? KV_EIO : KV_OK;

    if (err)
        conn->events = 0; /* libuv has stopped watching the descriptor */
    if (conn->proved)
        conn->on_event(conn->owner, err, events);
    else
        enqueue(conn, err, events);
}

void kvi_tcp_connections_serve_handshakes(kv_tcp *t)
{
    uint64_t end = uv_hrtime() + UINT64_C(1000) * t->limits.handshake_step_us;

    if (!t->accept_after)
        t->accept_after = t->last_handshake;
    do {
        struct kvi_tcp_connection *conn = t->handshakes;

        dequeue(conn);
        if (conn->events && uv_poll_start(&conn->poll, conn->events, on_event) != 0)
            conn->queued_status = KV_EIO;
        conn->on_event(conn->owner, conn->queued_status, conn->queued_events);
    } while (t->handshakes && uv_hrtime() < end);
    kvi_tcp_loop_touch(t); /* also makes the next step due, for the rest of the queue */
}

int kvi_tcp_connection_open(kv_tcp *t, int fd, bool client, kvi_tcp_connection_fn *fn, void *owner,
                            struct kvi_tcp_connection **out)
{
    struct kvi_tcp_connection *conn = kvi_tcp_alloc(t, sizeof *conn);
    int err = conn ? KV_OK : KV_ENOMEM;

    if (!err) {
        memset(conn, 0, sizeof *conn);
        conn->tcp = t;
        conn->fd = fd;
        conn->on_event = fn;
        conn->owner = owner;
        conn->proved = !t->tls;
        conn->why = "";
        if (t->tls)
            err = kvi_tls_session_new(t->tls, client, &conn->tls);
    }
    if (!err && uv_poll_init_socket(&t->loop, &conn->poll, (uv_os_sock_t)fd) != 0)
        err = KV_EIO;
    if (err) {
        if (conn && conn->tls)
            kvi_tls_session_free(conn->tls);
        kvi_tcp_release(t, conn);
        kvi_tcp_close_socket(fd);
        return err;
    }
    conn->poll.data = conn;
    *out = conn;
    return KV_OK;
}

void kvi_tcp_connection_close(struct kvi_tcp_connection *conn)
{
    conn->owner = NULL;
    if (conn->is_queued)
        dequeue(conn);
    uv_close((uv_handle_t *)&conn->poll, on_closed);
    kvi_tcp_close_socket(conn->fd);
    conn->fd = -1;
    if (conn->tcp->borrower == conn->tls)
        conn->tcp->borrower = NULL;
    if (conn->tls)
        kvi_tls_session_free(conn->tls);
    conn->tls = NULL;
    kvi_tcp_loop_touch(conn->tcp);
}

int kvi_tcp_connection_watch(struct kvi_tcp_connection *conn, int events)
{
    int err;

    if (conn->is_held)
        events &= ~UV_READABLE;
    if (conn->is_sending)
        events |= UV_WRITABLE;
    if (conn->events == events)
        return KV_OK;
    err = events ? uv_poll_start(&conn->poll, events, on_event) : uv_poll_stop(&conn->poll);
    if (err) {
        conn->why = uv_strerror(err);
        return KV_EIO;
    }
    conn->events = events;
    kvi_tcp_loop_touch(conn->tcp);
    return KV_OK;
}

/* --- the socket --------------------------------------------------------------------------- */

static int receive(struct kvi_tcp_connection *conn, void *out, size_t capacity, size_t *got)
{
    ptrdiff_t n = kvi_tcp_socket_receive(conn->fd, out, capacity);

    *got = 0;
    if (n > 0) {
        *got = (size_t)n;
        kvi_tcp_count(conn->tcp, KVI_TCP_READS, 1);
        kvi_tcp_count(conn->tcp, KVI_TCP_BYTES_RECEIVED, (uint64_t)n);
        return KV_OK;
    }
    if (n == UV_EAGAIN)
        return KV_OK;
    conn->why = n == 0 ? "the peer closed the connection" : uv_strerror((int)n);
    return n == 0 ? KV_ENOTFOUND : KV_EIO;
}

/* Writes to the socket. *sent is 0 if the kernel's send buffer is full. */
static int transmit(struct kvi_tcp_connection *conn, kvi_tcp_vector *vectors, unsigned count,
                    size_t *sent)
{
    ptrdiff_t n = kvi_tcp_socket_send(conn->fd, vectors, count);

    *sent = 0;
    if (n >= 0) {
        *sent = (size_t)n;
        kvi_tcp_count(conn->tcp, KVI_TCP_WRITES, 1);
        kvi_tcp_count(conn->tcp, KVI_TCP_BYTES_SENT, (uint64_t)n);
        return KV_OK;
    }
    if (n == UV_EAGAIN) /* after ENOBUFS, some of the bytes may have been sent */
        return KV_OK;
    conn->why = uv_strerror((int)n);
    return KV_EIO;
}

/* --- TLS ---------------------------------------------------------------------------------- */

static int tls_failed(struct kvi_tcp_connection *conn, int err)
{
    conn->why = kv_error_detail();
    return err;
}

/* Sends ciphertext. KV_EBUSY: some of it has to wait. */
static int push(struct kvi_tcp_connection *conn, bool *moved)
{
    for (;;) {
        kv_slice pending = kvi_tls_pending(conn->tls);
        kvi_tcp_vector v = {.iov_base = (void *)(uintptr_t)pending.data, .iov_len = pending.len};
        size_t sent;
        int err;

        if (pending.len == 0)
            return KV_OK;
        err = transmit(conn, &v, 1, &sent);
        if (err)
            return err;
        if (sent == 0)
            return KV_EBUSY;
        *moved = true;
        kvi_tls_sent(conn->tls, sent);
    }
}

/* After reading: sends data that TLS itself has produced, or waits until that is possible. */
static int answer(struct kvi_tcp_connection *conn)
{
    bool moved = false;
    int err = push(conn, &moved);

    if (err == KV_EBUSY)
        return kvi_tcp_connection_watch(conn, conn->events | UV_WRITABLE);
    return err;
}

int kvi_tcp_connection_watch_read(struct kvi_tcp_connection *conn)
{
    bool moved = false;
    int err = conn->tls ? push(conn, &moved) : KV_OK;

    if (err && err != KV_EBUSY)
        return err;
    return kvi_tcp_connection_watch(conn, err ? UV_READABLE | UV_WRITABLE : UV_READABLE);
}

int kvi_tcp_connection_handshake(struct kvi_tcp_connection *conn)
{
    int err, sent;

    if (conn->proved)
        return KV_OK;
    err = kvi_tls_handshake(conn->tls);
    if (err && err != KV_EBUSY) {
        bool moved = false;

        (void)tls_failed(conn, err);
        (void)push(conn, &moved); /* an alert tells the peer the reason */
        return err;
    }
    sent = kvi_tcp_connection_watch_read(conn);
    if (sent)
        return sent;
    conn->proved = err == KV_OK;
    return err;
}

int kvi_tcp_connection_fetch(struct kvi_tcp_connection *conn)
{
    kv_tcp *t = conn->tcp;
    size_t got, capacity = KVI_TCP_CIPHER;
    int err;

    if (!conn->tls)
        return KV_OK;
    if (t->borrower)
        kvi_tls_end_lend(t->borrower);
    t->borrower = NULL;
    if (!conn->proved && capacity > t->limits.handshake_bytes - conn->received)
        capacity = t->limits.handshake_bytes - conn->received;
    err = capacity > 0 ? receive(conn, t->cipher, capacity, &got) : KV_EACCES;
    if (err) {
        if (err == KV_EACCES)
            conn->why = "the peer sent too much data before the end of the handshake";
        return err;
    }
    if (!conn->proved)
        conn->received += (uint32_t)got;
    kvi_tls_lend(conn->tls, (kv_slice){t->cipher, got});
    t->borrower = conn->tls;
    return KV_OK;
}

int kvi_tcp_connection_receive(struct kvi_tcp_connection *conn, void *out, size_t capacity,
                               size_t *got)
{
    int err;

    *got = 0;
    if (!conn->tls)
        return receive(conn, out, capacity, got);
    err = kvi_tls_read(conn->tls, out, capacity, got);
    if (err == KV_ENOTFOUND)
        conn->why = "the peer closed the connection";
    else if (err)
        return tls_failed(conn, err);
    return err ? err : answer(conn);
}

/* Encrypts messages from the head of the queue, until CIPHER_MAX bytes of ciphertext are waiting.
 * No later message can overtake these. */
static int encrypt_queued(struct kvi_tcp_connection *conn, struct kvi_tcp_queue *q)
{
    kvi_tcp_vector v;
    size_t taken = 1;

    while (taken > 0 && kvi_tls_pending(conn->tls).len < CIPHER_MAX &&
           kvi_tcp_queue_vectors(q, &v, 1) == 1) {
        int err = kvi_tls_write(conn->tls, v.iov_base, v.iov_len, &taken);

        if (err)
            return tls_failed(conn, err);
        kvi_tcp_queue_sent(q, &conn->tcp->pool, taken);
    }
    return KV_OK;
}

/* --- sending ------------------------------------------------------------------------------ */

static int send_plain(struct kvi_tcp_connection *conn, struct kvi_tcp_queue *q, bool *moved)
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
        err = transmit(conn, vectors, count, &sent);
        if (err)
            return err;
        *moved |= sent > 0;
        kvi_tcp_queue_sent(q, &conn->tcp->pool, sent);
        if (sent < offered)
            return KV_EBUSY;
    }
    return KV_OK;
}

static int send_secret(struct kvi_tcp_connection *conn, struct kvi_tcp_queue *q, bool *moved)
{
    for (unsigned round = 0; round < ROUNDS_MAX; round++) {
        int err = encrypt_queued(conn, q);

        if (!err)
            err = push(conn, moved);
        if (err || q->bytes == 0)
            return err;
    }
    return KV_EBUSY;
}

int kvi_tcp_connection_send(struct kvi_tcp_connection *conn, struct kvi_tcp_queue *q, bool *moved)
{
    size_t before = q->bytes;
    int err = conn->tls ? send_secret(conn, q, moved) : send_plain(conn, q, moved), watch;

    kvi_tcp_uncount(conn->tcp, KVI_TCP_WAITING_BYTES, before - q->bytes);
    if (err && err != KV_EBUSY)
        return err;
    conn->is_sending = conn->is_shared && err;
    watch = kvi_tcp_connection_watch(conn, err ? UV_READABLE | UV_WRITABLE : UV_READABLE);
    return watch ? watch : err;
}

#endif
