/*
 * Outbound connections: one peer for each address that messages are sent to; see tcp.h.
 *
 * The first message to an address starts to connect, and messages are queued meanwhile. If no
 * connection can be established, the queued messages are lost. The next attempt is made by the
 * first message after a pause, which doubles from one attempt to the next. Without messages there
 * are no attempts.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdio.h>
#include <string.h>

#define PARTS_MAX 64
#define WHY_MAX   256
#define SHORT_MAX ((size_t)16 << 10)
#define OWN_NS    KVI_TCP_MS(1000) /* age at which a connection to this node itself is closed */

/* --- failures ----------------------------------------------------------------------------- */

/* Returns a random pause between ms/2 and ms. The generator is xorshift64*. */
static uint64_t back_off_ns(kv_tcp *t, uint32_t ms)
{
    uint64_t whole = KVI_TCP_MS(ms);

    t->chance ^= t->chance >> 12;
    t->chance ^= t->chance << 25;
    t->chance ^= t->chance >> 27;
    return whole / 2 + t->chance * UINT64_C(2685821657736338717) % (whole / 2 + 1);
}

static void back_off(struct kvi_tcp_peer *p, bool was_steady)
{
    const struct kvi_tcp_limits *limits = &p->tcp->limits;

    if (was_steady) {
        p->backoff_ms = 0;
        p->retry_at = p->tcp->now;
        return;
    }
    p->backoff_ms = p->backoff_ms ? 2 * p->backoff_ms : limits->backoff_min_ms;
    if (p->backoff_ms > limits->backoff_max_ms)
        p->backoff_ms = limits->backoff_max_ms;
    p->retry_at = p->tcp->now + back_off_ns(p->tcp, p->backoff_ms);
}

/* Tells the store the cause of a failure. A peer that requires TLS closes a connection in plain
 * text without a reason. A peer that has accepted the connection and is silent can be reached, so
 * it is not reported (KV_TRANSPORT_REPORTS). */
static void report(const struct kvi_tcp_peer *p, enum kvi_tcp_counter what, const char *why)
{
    const kv_tcp *t = p->tcp;
    int err = KV_EUNAVAILABLE;

    if (what == KVI_TCP_FAILED_SLOW)
        return;
    if (what == KVI_TCP_FAILED_HANDSHAKE || what == KVI_TCP_FAILED_FRAME) {
        err = KV_EACCES;
    } else if (what == KVI_TCP_FAILED_RESOLVE) {
        err = KV_EINVAL;
    } else if (what == KVI_TCP_FAILED_RESET &&
               t->now < p->ready_at + KVI_TCP_MS(t->limits.steady_ms)) {
        err = t->tls ? KV_EUNAVAILABLE : KV_EACCES;
        if (!t->tls)
            why = "the peer closed the connection at once: it may require cluster_key or tls";
    }
    (void)kv_connect_failed(t->inbox, p->text, err, why);
}

void kvi_tcp_peer_fail(struct kvi_tcp_peer *p, enum kvi_tcp_counter what, const char *why)
{
    kv_tcp *t = p->tcp;
    bool was_ready = p->state == KVI_TCP_READY;

    kvi_tcp_count(t, KVI_TCP_LOST, kvi_tcp_peer_drop_queue(p));
    if (p->is_client && what == KVI_TCP_FAILED_RESET) /* a client may end at any time */
        kvi_tcp_log(t, KV_LOG_DEBUG, "tcp-connection-closed", "peer", p->text, NULL);
    else
        kvi_tcp_note(t, what, KV_LOG_WARN, was_ready ? "tcp-connection-lost" : "tcp-connect-failed",
                     "peer", p->text, "error", why, NULL);
    if (!p->is_client)
        report(p, what, why);
    back_off(p, was_ready && t->now >= p->ready_at + KVI_TCP_MS(t->limits.steady_ms));
    kvi_tcp_peer_close_conn(p);
    if (!t->listens && kvi_tcp_peer_advertising(t, p->text)) /* a port forward still reaches it */
        p->promised = false;
    if (p->promised && !p->is_silent) {
        p->is_silent = true;
        p->next_silent = t->silent;
        t->silent = p;
        kvi_tcp_loop_touch(t);
    }
    p->promised = false;
}

bool kvi_tcp_peers_report_unreachable(kv_tcp *t)
{
    bool any = t->silent != NULL;

    for (struct kvi_tcp_peer *p; (p = t->silent) != NULL;) {
        t->silent = p->next_silent;
        p->is_silent = false;
        (void)kv_unreachable(t->inbox, p->text);
    }
    return any;
}

/* --- sending ------------------------------------------------------------------------------ */

static void conn_failed(struct kvi_tcp_peer *p, int err, const char *why)
{
    kvi_tcp_peer_fail(p, err == KV_EACCES ? KVI_TCP_FAILED_HANDSHAKE : KVI_TCP_FAILED_RESET,
                      err == KV_ENOMEM ? "out of memory" : why);
}

/* Checks whether the peer has closed the connection. It must not send anything on a connection that
 * this node opened. */
static void check_for_end(struct kvi_tcp_peer *p)
{
    struct kvi_tcp_connection *conn = p->conn;
    size_t got = 0;
    int err = kvi_tcp_connection_fetch(conn);

    if (!err)
        err = kvi_tcp_connection_receive(conn, p->tcp->scratch, KVI_TCP_SCRATCH, &got);
    if (err)
        conn_failed(p, err, conn->why);
    else if (got > 0)
        kvi_tcp_peer_fail(
            p, KVI_TCP_FAILED_FRAME,
            "the peer sent data on a connection that this node opened: it is not a libkv node");
}

/* Handles a failed write. A peer that refuses this node by TLS sends the reason before it closes,
 * so that is read first. */
static void write_failed(struct kvi_tcp_peer *p, int err)
{
    char why[WHY_MAX];

    (void)snprintf(why, sizeof why, "%s", p->conn->why);
    if (p->conn->tls && err == KV_EIO)
        check_for_end(p);
    if (p->state == KVI_TCP_READY)
        conn_failed(p, err, why);
}

static void write_queue(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;
    bool moved = false;
    int err = kvi_tcp_connection_send(p->conn, &p->queue, &moved);

    if (err == KV_EIO && p->conn->is_shared) { /* its reader finds the reason, and reports it */
        kvi_tcp_client_shut_down(p->conn);
        err = KV_EBUSY;
    }
    if (err && err != KV_EBUSY) {
        write_failed(p, err);
        return;
    }
    if (moved || !p->blocked)
        p->moved_at = t->now;
    p->blocked = err == KV_EBUSY;
    if (p->blocked)
        kvi_tcp_due(t, p->moved_at + KVI_TCP_MS(t->limits.slow_ms));
}

static int measure(const kv_slice *parts, size_t count, size_t *len)
{
    size_t sum = 0;

    if (count > PARTS_MAX)
        return kv_fail(KV_EINVAL, "a message has more than 64 parts");
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len > KVI_TCP_MESSAGE_MAX - sum)
            return kv_fail(KV_EINVAL, "a message is longer than max_message");
        sum += parts[i].len;
    }
    *len = sum;
    return sum > 0 ? KV_OK : kv_fail(KV_EINVAL, "a message is empty");
}

/* Returns true if a message added now is sent with the next flush. */
static bool is_moving(const struct kvi_tcp_peer *p)
{
    return p->state == KVI_TCP_READY && !p->blocked;
}

/* Checks the share of a peer in limits.pool_bytes, which the queues of all peers have in common. A
 * queue may hold up to three times the memory that is left. So a single slow peer gets three
 * quarters, enough for the largest value, and something is left however many peers are slow. A peer
 * with an empty queue may always add one message if it is short or can be sent at once, so a full
 * pool does not block the other peers. */
static bool is_over_share(const struct kvi_tcp_peer *p, size_t len, bool urgent)
{
    const kv_tcp *t = p->tcp;
    size_t limit = t->limits.pool_bytes + (urgent ? KVI_TCP_URGENT_RESERVE : 0);
    size_t left = limit > t->pool.queued ? limit - t->pool.queued : 0;

    if (t->limits.pool_bytes == 0 || t->pool.queued == 0)
        return false;
    if (p->queue.bytes == 0 && (is_moving(p) || len <= SHORT_MAX))
        return false;
    return len > left || p->queue.memory / 3 > left;
}

static bool is_full(const struct kvi_tcp_peer *p, size_t len, bool urgent)
{
    size_t limit = p->tcp->limits.queue_bytes + (urgent ? KVI_TCP_URGENT_RESERVE : 0);

    return (p->queue.bytes > 0 && p->queue.bytes + KVI_TCP_FRAME_HEAD + len > limit) ||
           is_over_share(p, len, urgent);
}

/* Closes a connection to this node itself. Its host name stands for several nodes, and may have led
 * here because the others were down. The next message looks it up again. */
static void disconnect_from_self(struct kvi_tcp_peer *p)
{
    if (p->state != KVI_TCP_READY || !p->is_own || p->queue.bytes > 0 ||
        uv_hrtime() < p->ready_at + OWN_NS)
        return;
    kvi_tcp_peer_close_conn(p);
    p->retry_at = 0;
}

/* Returns true if the peer is connected, or is being connected. */
static bool is_reachable(struct kvi_tcp_peer *p)
{
    disconnect_from_self(p);
    if (p->state != KVI_TCP_IDLE)
        return true;
    p->tcp->now = uv_hrtime();
    if (!p->is_client && p->tcp->now >= p->retry_at)
        kvi_tcp_connect(p);
    return p->state != KVI_TCP_IDLE;
}

static int enqueue(struct kvi_tcp_peer *p, const kv_slice *parts, size_t count, size_t len,
                   bool urgent)
{
    kv_tcp *t = p->tcp;
    int err;

    p->queue.thrifty = !is_moving(p);
    err = kvi_tcp_queue_add(&p->queue, &t->pool, parts, count, len, urgent);
    if (err)
        return kv_fail(err, NULL);
    kvi_tcp_count(t, KVI_TCP_MESSAGES_SENT, 1);
    kvi_tcp_count(t, KVI_TCP_WAITING_BYTES, KVI_TCP_FRAME_HEAD + len);
    p->promised = true;
    if (!p->is_dirty) {
        p->is_dirty = true;
        p->next_dirty = t->dirty;
        t->dirty = p;
    }
    return KV_OK;
}

int kvi_tcp_peer_send(kv_tcp *t, const char *address, const kv_slice *parts, size_t count,
                      bool urgent)
{
    uint32_t hash = kvi_tcp_peer_hash(address);
    struct kvi_tcp_peer *p = kvi_tcp_peer_find(t, address, hash);
    size_t len = 0;
    int err = measure(parts, count, &len);

    if (!t->listens && !(p && p->state == KVI_TCP_READY)) {
        struct kvi_tcp_peer *other = kvi_tcp_peer_advertising(t, address);

        p = other ? other : p;
    }
    if (!err && !p)
        err = kvi_tcp_peer_create(t, address, hash, &p);
    if (err || !p)
        return err;
    p->used_at = t->now;
    kvi_tcp_due(t, kvi_tcp_peer_idle_at(p));
    if (!is_reachable(p)) {
        kvi_tcp_count(t, KVI_TCP_REFUSED_UNREACHABLE, 1);
        return kv_fail(KV_EUNAVAILABLE, "the peer is unreachable");
    }
    if (is_moving(p) && is_full(p, len, urgent)) { /* send at once, without waiting for the flush */
        t->now = uv_hrtime();
        write_queue(p);
        if (p->state == KVI_TCP_IDLE)
            return kv_fail(KV_EUNAVAILABLE, "the connection has just closed");
    }
    if (is_full(p, len, urgent)) {
        kvi_tcp_note(t, KVI_TCP_REFUSED_BUSY, KV_LOG_WARN, "tcp-queue-full", "peer", p->text, NULL);
        return kv_fail(KV_EBUSY, "too much data is queued for this peer");
    }
    err = enqueue(p, parts, count, len, urgent);
    if (!err && p->queue.bytes >= KVI_TCP_WRITE_AT && p->state == KVI_TCP_READY && !p->blocked) {
        t->now = uv_hrtime();
        write_queue(p);
    }
    return err;
}

void kvi_tcp_peers_flush(kv_tcp *t)
{
    if (t->dirty)
        t->now = uv_hrtime();
    for (struct kvi_tcp_peer *p; (p = t->dirty) != NULL;) {
        t->dirty = p->next_dirty;
        p->is_dirty = false;
        if (p->state == KVI_TCP_READY && !p->blocked)
            write_queue(p);
    }
}

void kvi_tcp_peer_end_backoff(kv_tcp *t, const char *address)
{
    struct kvi_tcp_peer *p = kvi_tcp_peer_find(t, address, kvi_tcp_peer_hash(address));

    if (!p || p->state != KVI_TCP_IDLE)
        return;
    p->retry_at = 0;
    p->backoff_ms = 0;
}

/* Closes the connection. Then connects to the next numeric address, if there is one; otherwise the
 * next attempt follows after a pause. */
static void leave(struct kvi_tcp_peer *p)
{
    kvi_tcp_count(p->tcp, KVI_TCP_LOST, kvi_tcp_peer_drop_queue(p));
    kvi_tcp_log(p->tcp, KV_LOG_DEBUG, "tcp-rerouted", "peer", p->text, NULL);
    kvi_tcp_peer_close_conn(p);
    if (p->number_next < p->number_count)
        kvi_tcp_connect_next(p, "");
    else
        back_off(p, false);
}

/* Ignores peers that are connecting, because the request concerns an earlier connection. */
void kvi_tcp_peer_reroute(kv_tcp *t, const char *address, bool certain)
{
    struct kvi_tcp_peer *p = kvi_tcp_peer_find(t, address, kvi_tcp_peer_hash(address));

    if (!p || p->state != KVI_TCP_READY || p->is_client)
        return;
    t->now = uv_hrtime();
    if (certain)
        leave(p);
    else if (!p->address.is_number && !p->looking_up)
        (void)kvi_tcp_lookup(p); /* if memory is short, the next reroute tries again */
}

void kvi_tcp_peer_compare(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                          unsigned count)
{
    const union kvi_tcp_sockaddr *current = &p->numbers[p->number_next - 1];

    for (unsigned i = 0; i < count; i++)
        if (kvi_tcp_sockaddr_equal(current, &numbers[i]))
            return;
    if (count == 0)
        return; /* the name service is unavailable, which proves nothing */
    kvi_tcp_connect_set_numbers(p, numbers, count);
    leave(p);
}

/* --- events ------------------------------------------------------------------------------- */

void kvi_tcp_peer_ready(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;

    if ((!t->listens && kvi_tcp_inbound_share(p)) ||
        kvi_tcp_queue_greet(&p->queue, &t->pool, t->hello, t->hello_len)) {
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_CONNECT, "out of memory");
        return;
    }
    kvi_tcp_count(t, KVI_TCP_WAITING_BYTES, t->hello_len);
    kvi_tcp_count(t, KVI_TCP_CONNECTIONS, 1);
    if (!p->is_client) {
        kvi_tcp_count(t, KVI_TCP_CONNECTED, 1);
        kvi_tcp_log(t, KV_LOG_DEBUG, "tcp-connected", "peer", p->text, NULL);
        p->is_own = !p->address.is_number && kvi_tcp_is_own(t, &p->numbers[p->number_next - 1]);
    }
    p->state = KVI_TCP_READY;
    p->ready_at = t->now;
    write_queue(p);
}

int kvi_tcp_peer_accept(kv_tcp *t, const char *name, struct kvi_tcp_connection *conn)
{
    struct kvi_tcp_peer *p = NULL;
    int err = kvi_tcp_peer_add(t, name, kvi_tcp_peer_hash(name), &p);

    if (err || !p)
        return err;
    p->is_client = true;
    p->used_at = t->now;
    kvi_tcp_due(t, kvi_tcp_peer_idle_at(p));
    kvi_tcp_client_link(p, conn);
    kvi_tcp_peer_ready(p);
    return KV_OK;
}

void kvi_tcp_peer_event(void *owner, int status, int events)
{
    struct kvi_tcp_peer *p = owner;

    p->tcp->now = uv_hrtime();
    if (p->state != KVI_TCP_READY) {
        kvi_tcp_connect_event(p, status, events);
        return;
    }
    if (status || (events & UV_READABLE))
        check_for_end(p);
    if (p->state == KVI_TCP_READY && status)
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_RESET, "the connection failed");
    if (p->state == KVI_TCP_READY && (events & UV_WRITABLE))
        write_queue(p);
}

#endif
