/*
 * Inbound connections; see tcp.h.
 *
 * 1. Bytes are received into a buffer that all connections share, and complete messages are
 *    delivered straight from there. A connection keeps only the rest: the start of a message, or
 *    messages that the store had no space for. Otherwise it needs no buffer.
 * 2. The rest goes into a small chunk. It gets a large one only when it no longer fits, whatever
 *    length a frame announces.
 * 3. Until a connection has authenticated itself (TLS, hello), it may send only a little, for a
 *    short time, and nothing of it is delivered.
 * 4. A connection that is held back is not read from until resume. TCP's flow control then stops
 *    the sender.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

/* Least free space in a chunk into which the rest of a message is received. */
#define FREE_SPACE_MIN ((size_t)16 << 10)

struct kvi_tcp_inbound {
    kv_tcp *tcp;
    struct kvi_tcp_inbound *next, *prev; /* in the order in which they were accepted */
    struct kvi_tcp_inbound *next_resumed;
    struct kvi_tcp_connection *conn;
    struct kvi_tcp_chunk *kept; /* received bytes that are still to be processed, from `from` to
                                   `end`; NULL: none */
    bool proved, is_resumed;
    size_t received;   /* bytes received before it was authenticated */
    uint64_t deadline; /* deadline of the authentication, later of the current message; 0: none */
    enum kvi_tcp_counter fault;
    char from[KVI_TCP_SOCKADDR_TEXT];      /* the numeric address that it comes from */
    char address[KVI_TCP_ADDRESS_MAX + 1]; /* the address that the peer claims; with TLS its
                                              certificate confirms it */
};

/* --- opening and closing ------------------------------------------------------------------ */

static void link_last(kv_tcp *t, struct kvi_tcp_inbound *c)
{
    c->prev = t->last_inbound;
    if (c->prev)
        c->prev->next = c;
    else
        t->inbound = c;
    t->last_inbound = c;
    t->inbound_count++;
    t->unproved_count++;
}

static void unlink_it(kv_tcp *t, struct kvi_tcp_inbound *c)
{
    struct kvi_tcp_inbound **at = &t->resumed;

    *(c->prev ? &c->prev->next : &t->inbound) = c->next;
    *(c->next ? &c->next->prev : &t->last_inbound) = c->prev;
    t->inbound_count--;
    if (!c->proved)
        t->unproved_count--;
    else if (!c->conn->is_shared)
        kvi_tcp_uncount(t, KVI_TCP_CONNECTIONS, 1);
    while (c->is_resumed && *at != c)
        at = &(*at)->next_resumed;
    if (c->is_resumed)
        *at = c->next_resumed;
}

static void keep_nothing(struct kvi_tcp_inbound *c)
{
    if (c->kept)
        kvi_tcp_pool_give(&c->tcp->pool, c->kept);
    c->kept = NULL;
}

static void finish(struct kvi_tcp_inbound *c)
{
    unlink_it(c->tcp, c);
    keep_nothing(c);
    kvi_tcp_connection_close(c->conn);
    kvi_tcp_release(c->tcp, c);
}

static void end(struct kvi_tcp_inbound *c, enum kvi_tcp_counter what, const char *why)
{
    if (c->conn->writer)
        kvi_tcp_peer_fail(c->conn->writer, what, why);
    else if (!c->conn->is_shared)
        kvi_tcp_note(c->tcp, what, KV_LOG_WARN,
                     c->proved ? "tcp-connection-ended" : "tcp-connection-refused",
                     c->proved ? "peer" : "from", c->proved ? c->address : c->from, "error", why,
                     NULL);
    finish(c);
}

/* --- messages ----------------------------------------------------------------------------- */

static int refuse_hello(struct kvi_tcp_inbound *c, const char *why)
{
    c->fault = KVI_TCP_FAILED_HANDSHAKE;
    c->conn->why = why;
    return KV_EACCES;
}

/* Accepts a hello. With TLS, the peer's certificate must cover the address. In plain text there is
 * no proof. A client that does not listen has no address to prove. */
static int is_greeted(struct kvi_tcp_inbound *c, const struct kvi_tcp_address *address)
{
    kv_tcp *t = c->tcp;

    if (c->address[0] != '\0') {
        if (c->conn->tls && !kvi_tls_covers_host(c->conn->tls, address->host))
            return refuse_hello(
                c, "the peer's certificate does not cover the host name in its address");
    } else if (!t->listens) {
        return refuse_hello(c, "the peer has no address: it is not a libkv node");
    } else {
        kvi_tcp_client_name(t, c->from, c->address);
        if (kvi_tcp_peer_accept(t, c->address, c->conn))
            return refuse_hello(c, "there is no space for another client");
    }
    c->proved = true;
    c->deadline = 0;
    t->unproved_count--;
    if (!c->conn->is_shared)
        kvi_tcp_count(t, KVI_TCP_CONNECTIONS, 1);
    if (!t->listens) {
        if (c->conn->writer)
            memcpy(c->conn->writer->advertised, c->address, sizeof c->address);
        return KV_OK;
    }
    kvi_tcp_count(t, KVI_TCP_ACCEPTED, 1);
    kvi_tcp_peer_end_backoff(t, c->address);
    kvi_tcp_log(t, KV_LOG_DEBUG, "tcp-accepted", "peer", c->address, "from", c->from, NULL);
    return KV_OK;
}

static int take_hello(struct kvi_tcp_inbound *c, const uint8_t *bytes, size_t len, size_t *used)
{
    struct kvi_tcp_address address;

    switch (kvi_tcp_hello_scan(bytes, len, used, c->address, &address, &c->conn->why)) {
    case KVI_TCP_WHOLE:
        return is_greeted(c, &address);
    case KVI_TCP_WRONG:
        c->fault = KVI_TCP_FAILED_HANDSHAKE;
        return KV_EACCES;
    case KVI_TCP_MORE:
        break;
    }
    return KV_OK;
}

static kv_peer sender_of(const struct kvi_tcp_inbound *c)
{
    kv_peer from = KV_PEER_INIT;

    from.address = c->address;
    if (c->conn->tls) {
        from.identity = kvi_tls_identity(c->conn->tls);
        from.role = (uint64_t)kvi_tls_role(c->conn->tls);
    }
    return from;
}

/* Delivers complete messages until there are no more, or the store has no space. */
static int take_messages(struct kvi_tcp_inbound *c, const uint8_t *bytes, size_t len, size_t *used)
{
    kv_tcp *t = c->tcp;
    kv_peer from = sender_of(c);
    uint64_t taken = 0;
    int err = KV_OK;

    while (*used < len) {
        size_t message_len;
        enum kvi_tcp_scan found = kvi_tcp_frame_scan(bytes + *used, len - *used, &message_len);

        if (found == KVI_TCP_WRONG) {
            c->fault = KVI_TCP_FAILED_FRAME;
            c->conn->why = message_len ? "the peer sent a message that exceeds the limit"
                                       : "the peer sent an empty message";
            err = KV_EACCES;
        }
        if (found != KVI_TCP_WHOLE)
            break;
        /* After any other error the store is done with the message. */
        if (kv_deliver(t->inbox, &from, bytes + *used + KVI_TCP_FRAME_HEAD, message_len) ==
            KV_EBUSY) {
            c->conn->is_held = true;
            kvi_tcp_count(t, KVI_TCP_HELD_BACK, 1);
            break;
        }
        *used += KVI_TCP_FRAME_HEAD + message_len;
        taken++;
    }
    if (taken > 0)
        kvi_tcp_count(t, KVI_TCP_MESSAGES_RECEIVED, taken);
    return err;
}

/* Sets the deadline for the rest of a message that has begun to arrive. */
static void time_message(struct kvi_tcp_inbound *c, bool any_whole, bool any_left)
{
    if (!c->proved)
        return;
    if (!any_left || c->conn->is_held)
        c->deadline = 0;
    else if (any_whole || c->deadline == 0)
        c->deadline = c->tcp->now + KVI_TCP_MS(c->tcp->limits.frame_ms);
    if (c->deadline)
        kvi_tcp_due(c->tcp, c->deadline);
}

static int digest(struct kvi_tcp_inbound *c, const uint8_t *bytes, size_t len, size_t *used)
{
    int err = KV_OK;

    *used = 0;
    if (!c->proved)
        err = take_hello(c, bytes, len, used);
    if (!err && c->proved)
        err = take_messages(c, bytes, len, used);
    if (!err)
        time_message(c, *used > 0, *used < len);
    return err;
}

/* --- unprocessed bytes -------------------------------------------------------------------- */

static int keep(struct kvi_tcp_inbound *c, const uint8_t *bytes, size_t len)
{
    struct kvi_tcp_chunk *kept = kvi_tcp_pool_take(&c->tcp->pool, len);

    if (!kept)
        return KV_ENOMEM;
    memcpy(kept->data, bytes, len);
    kept->end = len;
    c->kept = kept;
    return KV_OK;
}

static int digest_kept(struct kvi_tcp_inbound *c)
{
    struct kvi_tcp_chunk *kept = c->kept;
    size_t used;
    int err = digest(c, kept->data + kept->from, kept->end - kept->from, &used);

    kept->from += used;
    if (kept->from == kept->end)
        keep_nothing(c);
    return err;
}

/* Makes space after the kept bytes: moves them to the start of their chunk, or to a large chunk. */
static int make_space(struct kvi_tcp_inbound *c)
{
    struct kvi_tcp_chunk *old = c->kept, *kept = old;
    size_t len = old->end - old->from;

    if (old->size - old->end >= FREE_SPACE_MIN)
        return KV_OK;
    if (old->size - len < FREE_SPACE_MIN && old->size < KVI_TCP_CHUNK_LARGE) {
        kept = kvi_tcp_pool_take(&c->tcp->pool, KVI_TCP_CHUNK_LARGE);
        if (!kept)
            return KV_ENOMEM;
    } else if (old->from == 0) {
        return KV_OK;
    }
    memmove(kept->data, old->data + old->from, len);
    kept->from = 0;
    kept->end = len;
    if (kept != old)
        kvi_tcp_pool_give(&c->tcp->pool, old);
    c->kept = kept;
    return KV_OK;
}

/* --- reading ------------------------------------------------------------------------------ */

static int take(struct kvi_tcp_inbound *c, void *out, size_t capacity, size_t *got)
{
    size_t limit = c->tcp->limits.handshake_bytes - c->received;
    int err;

    if (!c->proved && capacity > limit)
        capacity = limit;
    if (capacity == 0) {
        c->fault = KVI_TCP_FAILED_HANDSHAKE;
        c->conn->why = "the peer sent too much data before it identified itself";
        return KV_EACCES;
    }
    err = kvi_tcp_connection_receive(c->conn, out, capacity, got);
    if (!err && !c->proved)
        c->received += *got;
    return err;
}

static int read_some(struct kvi_tcp_inbound *c, size_t *got)
{
    uint8_t *scratch = c->tcp->scratch;
    size_t used;
    int err;

    if (c->kept) {
        err = make_space(c);
        if (!err)
            err = take(c, c->kept->data + c->kept->end, c->kept->size - c->kept->end, got);
        if (err || *got == 0)
            return err;
        c->kept->end += *got;
        return digest_kept(c);
    }
    err = take(c, scratch, KVI_TCP_SCRATCH, got);
    if (err || *got == 0)
        return err;
    err = digest(c, scratch, *got, &used);
    return err || used == *got ? err : keep(c, scratch + used, *got - used);
}

/* Reads plain text once per step, so that other connections get their turn. With TLS reads
 * everything that was fetched, because no event reports the rest. */
static int read_all(struct kvi_tcp_inbound *c)
{
    size_t got;
    int err;

    do
        err = read_some(c, &got);
    while (!err && got > 0 && c->conn->tls && !c->conn->is_held);
    if (!err && c->conn->is_held)
        err = kvi_tcp_connection_watch(c->conn, 0);
    return err;
}

static int on_readable(struct kvi_tcp_inbound *c, int events)
{
    int err = kvi_tcp_connection_fetch(c->conn);

    /* Under overload, peers give up while they wait to be accepted. Their handshakes would delay
     * the next peers until these give up, too. */
    if (!err && !c->conn->proved && (events & c->conn->events & UV_DISCONNECT)) {
        c->conn->why = "the peer closed the connection before the handshake";
        return KV_EIO; /* counts as a reset, because no credential was wrong */
    }
    if (!err && !c->conn->proved) {
        err = kvi_tcp_connection_handshake(c->conn);
        if (err == KV_EBUSY)
            return KV_OK;
    }
    return err ? err : read_all(c);
}

static void finish_by(struct kvi_tcp_inbound *c, int err)
{
    if (err == KV_ENOTFOUND && c->proved && !c->kept && !c->conn->is_shared) {
        kvi_tcp_log(c->tcp, KV_LOG_DEBUG, "tcp-connection-closed", "peer", c->address, NULL);
        finish(c);
    } else if (err == KV_EACCES) {
        end(c, c->fault, c->conn->why);
    } else {
        end(c, KVI_TCP_FAILED_RESET, err == KV_ENOMEM ? "out of memory" : c->conn->why);
    }
}

static void on_event(void *owner, int status, int events)
{
    struct kvi_tcp_inbound *c = owner;
    int err = KV_OK;

    c->tcp->now = uv_hrtime();
    c->fault = c->proved ? KVI_TCP_FAILED_FRAME : KVI_TCP_FAILED_HANDSHAKE;
    if ((events & UV_WRITABLE) && c->conn->is_sending)
        kvi_tcp_peer_event(c->conn->writer, KV_OK, UV_WRITABLE);
    else if (events & UV_WRITABLE)
        err = kvi_tcp_connection_watch_read(c->conn);
    if (!err && !c->conn->is_held && (status || (events & UV_READABLE)))
        err = on_readable(c, events);
    if (!err && status) {
        c->conn->why = "the connection failed";
        err = KV_EIO;
    }
    if (err)
        finish_by(c, err);
}

static struct kvi_tcp_inbound *inbound_new(kv_tcp *t, const union kvi_tcp_sockaddr *from)
{
    struct kvi_tcp_inbound *c = kvi_tcp_alloc(t, sizeof *c);

    if (!c)
        return NULL;
    memset(c, 0, sizeof *c);
    c->tcp = t;
    kvi_tcp_sockaddr_text(from, c->from);
    c->deadline = t->now + KVI_TCP_MS(t->limits.handshake_ms);
    kvi_tcp_due(t, c->deadline);
    return c;
}

void kvi_tcp_inbound_open(kv_tcp *t, int fd, const union kvi_tcp_sockaddr *from)
{
    struct kvi_tcp_inbound *c = inbound_new(t, from);

    if (!c) {
        kvi_tcp_close_socket(fd);
        return;
    }
    if (kvi_tcp_connection_open(t, fd, false, on_event, c, &c->conn)) {
        kvi_tcp_release(t, c);
        return;
    }
    link_last(t, c);
    if (kvi_tcp_connection_watch(c->conn, t->tls ? UV_READABLE | UV_DISCONNECT : UV_READABLE))
        end(c, KVI_TCP_FAILED_RESET, c->conn->why);
}

int kvi_tcp_inbound_share(struct kvi_tcp_peer *writer)
{
    struct kvi_tcp_inbound *c = inbound_new(writer->tcp, &writer->numbers[writer->number_next - 1]);

    if (!c)
        return KV_ENOMEM;
    c->conn = writer->conn;
    c->conn->on_event = on_event;
    c->conn->owner = c;
    kvi_tcp_client_link(writer, c->conn);
    link_last(c->tcp, c);
    return KV_OK;
}

/* --- flow control ------------------------------------------------------------------------- */

void kvi_tcp_inbound_resume(kv_tcp *t, const char *from)
{
    for (struct kvi_tcp_inbound *c = t->inbound; c; c = c->next) {
        if (!c->conn->is_held || c->is_resumed || strcmp(c->address, from) != 0)
            continue;
        c->is_resumed = true;
        c->next_resumed = t->resumed;
        t->resumed = c;
        kvi_tcp_loop_touch(t);
    }
}

static void again(struct kvi_tcp_inbound *c)
{
    int err = KV_OK;

    c->conn->is_held = false;
    c->fault = KVI_TCP_FAILED_FRAME;
    if (c->kept)
        err = digest_kept(c);
    if (!err && !c->conn->is_held && c->conn->tls)
        err = read_all(c);
    if (!err && !c->conn->is_held)
        err = kvi_tcp_connection_watch_read(c->conn);
    if (err)
        finish_by(c, err);
}

bool kvi_tcp_inbound_deliver_kept(kv_tcp *t)
{
    struct kvi_tcp_inbound *c, *last = NULL;
    bool any = t->resumed != NULL;

    /* Reverse the list: the connection that was resumed first comes first. */
    while ((c = t->resumed) != NULL) {
        t->resumed = c->next_resumed;
        c->next_resumed = last;
        last = c;
    }
    while ((c = last) != NULL) {
        last = c->next_resumed;
        c->is_resumed = false;
        again(c);
    }
    return any;
}

/* --- limits ------------------------------------------------------------------------------- */

void kvi_tcp_inbound_evict(kv_tcp *t)
{
    struct kvi_tcp_inbound *c = t->inbound;

    while (c && c->proved)
        c = c->next;
    if (c)
        end(c, KVI_TCP_REFUSED_CONNECTIONS, "too many other peers are connecting");
}

void kvi_tcp_inbound_end_revoked(kv_tcp *t)
{
    for (struct kvi_tcp_inbound *c = t->inbound, *next; c; c = next) {
        next = c->next;
        if (kvi_tls_is_revoked(c->conn->tls))
            end(c, KVI_TCP_FAILED_HANDSHAKE, KVI_TLS_REVOKED);
    }
}

void kvi_tcp_inbound_check(kv_tcp *t)
{
    for (struct kvi_tcp_inbound *c = t->inbound, *next; c; c = next) {
        next = c->next;
        if (c->deadline == 0)
            continue;
        if (t->now < c->deadline)
            kvi_tcp_due(t, c->deadline);
        else
            end(c, KVI_TCP_FAILED_SLOW,
                c->proved ? "the peer did not finish a message in time"
                          : "the peer did not identify itself in time");
    }
}

void kvi_tcp_inbound_close(kv_tcp *t)
{
    while (t->inbound)
        finish(t->inbound);
    t->resumed = NULL;
}

#endif
