/*
 * The table of peers, and their deadlines; see tcp.h.
 *
 * A peer without messages for limits.idle_ms is forgotten, and its connection is closed. Only the
 * sender closes an idle connection, because only it knows that no message is in flight.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

#define HASH_START  2166136261u /* FNV-1a */
#define HASH_FACTOR 16777619u

/* --- the hash table ----------------------------------------------------------------------- */

uint32_t kvi_tcp_peer_hash(const char *address)
{
    uint32_t hash = HASH_START;

    for (; *address; address++)
        hash = (hash ^ (uint8_t)*address) * HASH_FACTOR;
    return hash ^ hash >> 15;
}

static struct kvi_tcp_peer **bucket_of(kv_tcp *t, uint32_t hash)
{
    return &t->buckets[hash % KVI_TCP_BUCKETS];
}

struct kvi_tcp_peer *kvi_tcp_peer_find(kv_tcp *t, const char *address, uint32_t hash)
{
    struct kvi_tcp_peer *p = *bucket_of(t, hash);

    while (p && (p->hash != hash || strcmp(p->text, address) != 0))
        p = p->next;
    return p;
}

struct kvi_tcp_peer *kvi_tcp_peer_advertising(const kv_tcp *t, const char *address)
{
    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        for (struct kvi_tcp_peer *p = t->buckets[i]; p; p = p->next)
            if (p->advertised[0] != '\0' && strcmp(p->advertised, address) == 0)
                return p;
    return NULL;
}

void kvi_tcp_peer_close_conn(struct kvi_tcp_peer *p)
{
    if (p->state == KVI_TCP_READY)
        kvi_tcp_uncount(p->tcp, KVI_TCP_CONNECTIONS, 1);
    if (p->conn && p->conn->is_shared)
        kvi_tcp_client_unlink(p->conn);
    else if (p->conn)
        kvi_tcp_connection_close(p->conn);
    p->conn = NULL;
    p->advertised[0] = '\0';
    p->blocked = false;
    p->state = KVI_TCP_IDLE;
}

uint32_t kvi_tcp_peer_drop_queue(struct kvi_tcp_peer *p)
{
    kvi_tcp_uncount(p->tcp, KVI_TCP_WAITING_BYTES, p->queue.bytes);
    return kvi_tcp_queue_drop(&p->queue, &p->tcp->pool);
}

/* Removes and frees a peer that is on no list except its bucket's. */
static void forget(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;
    struct kvi_tcp_peer **at = bucket_of(t, p->hash);

    while (*at != p)
        at = &(*at)->next;
    *at = p->next;
    t->peer_count--;
    kvi_tcp_peer_close_conn(p);
    (void)kvi_tcp_peer_drop_queue(p);
    kvi_tcp_release(t, p);
}

uint64_t kvi_tcp_peer_idle_at(const struct kvi_tcp_peer *p)
{
    return p->used_at + KVI_TCP_MS(p->tcp->limits.idle_ms);
}

static bool is_idle(const struct kvi_tcp_peer *p)
{
    if (p->queue.bytes > 0 || p->is_dirty || p->is_silent || p->looking_up)
        return false;
    return p->state == KVI_TCP_IDLE ||
           (p->state == KVI_TCP_READY && !p->is_client && p->tcp->now >= kvi_tcp_peer_idle_at(p));
}

/* Removes the idle peer that has been unused for the longest time. */
static bool make_space(kv_tcp *t)
{
    struct kvi_tcp_peer *oldest = NULL;

    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        for (struct kvi_tcp_peer *p = t->buckets[i]; p; p = p->next)
            if (is_idle(p) && (!oldest || p->used_at < oldest->used_at))
                oldest = p;
    if (oldest)
        forget(oldest);
    return oldest != NULL;
}

int kvi_tcp_peer_add(kv_tcp *t, const char *text, uint32_t hash, struct kvi_tcp_peer **out)
{
    struct kvi_tcp_peer *p;

    if (t->peer_count >= t->limits.peers && !make_space(t)) {
        kvi_tcp_note(t, KVI_TCP_REFUSED_BUSY, KV_LOG_WARN, "tcp-too-many-addresses", NULL);
        return kv_fail(KV_EBUSY, "too many peer addresses are in use");
    }
    p = kvi_tcp_alloc(t, sizeof *p);
    if (!p)
        return kv_fail(KV_ENOMEM, NULL);
    memset(p, 0, sizeof *p);
    p->tcp = t;
    p->hash = hash;
    memcpy(p->text, text, strlen(text) + 1);
    p->next = *bucket_of(t, hash);
    *bucket_of(t, hash) = p;
    t->peer_count++;
    *out = p;
    return KV_OK;
}

int kvi_tcp_peer_create(kv_tcp *t, const char *text, uint32_t hash, struct kvi_tcp_peer **out)
{
    struct kvi_tcp_address address;
    int err;

    if (t->clients_accepted > 0 && kvi_tcp_client_is_name(text))
        return kv_fail(KV_EUNAVAILABLE, "the client has closed its connection");
    if (!kvi_tcp_address_parse(text, &address)) {
        (void)kv_connect_failed(t->inbox, text, KV_EINVAL,
                                "it is not one address like host:port, 1.2.3.4:port or [::1]:port");
        return kv_fail(KV_EINVAL, "the peer's address is invalid: use host:port");
    }
    err = kvi_tcp_peer_add(t, text, hash, out);
    if (!err && *out)
        (*out)->address = address;
    return err;
}

/* --- renewed credentials ------------------------------------------------------------------ */

/* Drops the first chunk if it is partly sent or has the old hello, because a new connection must
 * begin with a hello and a whole frame. */
static void drop_begun_chunk(struct kvi_tcp_peer *p)
{
    const struct kvi_tcp_chunk *head = p->queue.head;

    if (!head || (head->from == 0 && !head->first))
        return;
    kvi_tcp_count(p->tcp, KVI_TCP_LOST, head->messages);
    kvi_tcp_uncount(p->tcp, KVI_TCP_WAITING_BYTES, head->end - head->from);
    kvi_tcp_queue_sent(&p->queue, &p->tcp->pool, head->end - head->from);
}

/* Connects to the same numeric address again, and keeps the queue. The store is told only if that
 * fails. If the peer is a port forward, it keeps getting the messages for the address that its node
 * advertises (tcp/client.c). */
static void reconnect(struct kvi_tcp_peer *p)
{
    char advertised[sizeof p->advertised];

    memcpy(advertised, p->advertised, sizeof advertised);
    kvi_tcp_peer_close_conn(p);
    memcpy(p->advertised, advertised, sizeof advertised);
    drop_begun_chunk(p);
    p->number_next--;
    kvi_tcp_connect_next(p, "");
}

void kvi_tcp_peers_renew(kv_tcp *t)
{
    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        for (struct kvi_tcp_peer *p = t->buckets[i]; p; p = p->next)
            if (p->conn && !p->is_client &&
                (kvi_tls_is_superseded(p->conn->tls) || kvi_tls_is_revoked(p->conn->tls)))
                reconnect(p);
}

/* --- deadlines and closing ---------------------------------------------------------------- */

static void check(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;
    uint64_t at = p->deadline;

    if (p->state == KVI_TCP_IDLE || (p->state == KVI_TCP_READY && !p->blocked))
        return;
    if (p->state == KVI_TCP_READY)
        at = p->moved_at + KVI_TCP_MS(t->limits.slow_ms);
    if (t->now < at)
        kvi_tcp_due(t, at);
    else if (p->state == KVI_TCP_CONNECTING)
        kvi_tcp_connect_next(p, "the connection attempt timed out");
    else if (p->state == KVI_TCP_RESOLVING)
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_RESOLVE, "resolving the host name timed out");
    else
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_SLOW,
                          p->state == KVI_TCP_READY ? "the peer has stopped receiving data"
                                                    : "the peer did not identify itself in time");
}

/* Forgets a peer that has been unused for long. One that is still busy gets the same time again. */
static void expire(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;

    if (t->now >= kvi_tcp_peer_idle_at(p) && is_idle(p)) {
        if (p->state == KVI_TCP_READY)
            kvi_tcp_log(t, KV_LOG_DEBUG, "tcp-idle-closed", "peer", p->text, NULL);
        forget(p);
        return;
    }
    if (t->now >= kvi_tcp_peer_idle_at(p))
        p->used_at = t->now;
    kvi_tcp_due(t, kvi_tcp_peer_idle_at(p));
}

void kvi_tcp_peers_check(kv_tcp *t)
{
    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        for (struct kvi_tcp_peer *p = t->buckets[i], *next; p; p = next) {
            next = p->next;
            check(p);
            expire(p);
        }
}

void kvi_tcp_peers_close(kv_tcp *t)
{
    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        for (struct kvi_tcp_peer *p = t->buckets[i]; p; p = p->next) {
            kvi_tcp_peer_close_conn(p);
            kvi_tcp_count(t, KVI_TCP_LOST, kvi_tcp_peer_drop_queue(p));
            p->looking_up = false;
        }
    t->dirty = t->silent = NULL;
}

void kvi_tcp_peers_free(kv_tcp *t)
{
    for (unsigned i = 0; i < KVI_TCP_BUCKETS; i++)
        while (t->buckets[i])
            forget(t->buckets[i]);
}

#endif
