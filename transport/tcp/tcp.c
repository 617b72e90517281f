/*
 * The TCP transport: creation, and the methods of kv_transport; see tcp.h for the rest.
 *
 * Threads: as kv.h requires of transports. Everything runs on the store's thread, except wake and
 * kv_tcp_stats(), which any thread may call.
 */
#include "tcp/tcp.h"
#include "struct_size.h"

#ifndef KV_WITHOUT_TCP

#include <stdlib.h>
#include <string.h>

#define WANTED "use host:port, 1.2.3.4:port or [::1]:port"

static const struct kvi_tcp_limits default_limits = {
    .connect_ms = 5000,
    .handshake_ms = 5000,
    .handshake_bytes = 64 << 10,
    .handshake_step_us = 250,
    .frame_ms = 30000,
    .slow_ms = 10000,
    .idle_ms = 60000,
    .backoff_min_ms = 20,
    .backoff_max_ms = 1000,
    .steady_ms = 1000,
    .accept_pause_ms = 100,
    .credentials_ms = 1000,
    .inbound = 8192, /* 4,096 members and as many clients */
    .unproved = 64,
    .peers = 8192,
    .queue_bytes = KVI_TCP_QUEUE_DEFAULT,
};

/* --- memory ------------------------------------------------------------------------------- */

static void *libc_alloc(void *user, size_t bytes)
{
    (void)user;
    return malloc(bytes);
}

static void *libc_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    return realloc(old, bytes);
}

static void libc_free(void *user, void *old)
{
    (void)user;
    free(old);
}

void *kvi_tcp_alloc(kv_tcp *t, size_t bytes)
{
    return t->memory.alloc(t->memory.user, bytes);
}

void kvi_tcp_release(kv_tcp *t, void *old)
{
    if (old)
        t->memory.free(t->memory.user, old);
}

/* --- the methods -------------------------------------------------------------------------- */

static bool is_forked(const kv_tcp *t)
{
    return t->owner != uv_os_getpid();
}

/* Resets the transport's state for the next store. Only the counters keep their values. */
static void reset(kv_tcp *t, kv_inbox *inbox, const kv_host *host, const char *advertised)
{
    t->owner = uv_os_getpid();
    t->pool.memory = host->allocator ? host->allocator : &t->memory;
    t->limits.pool_bytes = t->has_own_limit ? 0 : (size_t)host->memory;
    t->pool.keep = (size_t)host->memory / 4;
    t->inbox = inbox;
    t->log = host->log;
    t->log_user = host->log_user;
    t->hello_len = kvi_tcp_hello_write(t->hello, advertised);
    t->chance = (uv_hrtime() ^ (uint64_t)(uintptr_t)t) | 1;
    memset(t->notes, 0, sizeof t->notes);
    kvi_tcp_credentials_start(t, advertised);
}

/* Chooses the address that peers are told: from the options, from the store, or the listen
 * address. */
static int choose_advertised(const kv_tcp *t, const kv_host *host, const char *listen,
                             const char **out)
{
    struct kvi_tcp_address address;

    *out = NULL;
    if (!listen)
        return t->advertise[0] ? kv_fail(KV_EINVAL, "advertise has no meaning without listen")
                               : KV_OK;
    *out = t->advertise[0] ? t->advertise : host->advertise ? host->advertise : listen;
    if (strcmp(*out, listen) == 0 ||
        (kvi_tcp_address_parse(*out, &address) &&
         !(address.is_number && kvi_tcp_sockaddr_is_any(&address.number))))
        return KV_OK;
    return kvi_tcp_fail(
        KV_EINVAL, "advertise \"%.300s\" is not an address that peers can reach: " WANTED, *out);
}

static int tcp_start(void *self, kv_inbox *inbox, const kv_host *given, const char *listen)
{
    kv_tcp *t = self;
    kv_host own;
    const kv_host *host = KVI_TRANSPORT_STRUCT_IN(given, &own);
    const char *advertised;
    int err;

    if (!inbox || !host)
        return kv_fail(KV_EINVAL, "inbox or host is NULL");
    if (t->started)
        return kv_fail(KV_EINUSE, "this TCP transport is in use by another store");
    err = choose_advertised(t, host, listen, &advertised);
    if (!err && listen)
        err = kvi_tcp_credentials_check_listen(t);
    if (err)
        return err;
    err = kvi_tcp_loop_open(t);
    if (err)
        return err;
    err = kvi_tcp_resolver_open(t);
    if (!err && listen)
        err = kvi_tcp_listen(t, listen, advertised);
    if (err) {
        kvi_tcp_resolver_close(t);
        kvi_tcp_loop_close(t);
        return err;
    }
    reset(t, inbox, host, advertised);
    t->started = true;
    t->listens = listen != NULL;
    if (listen)
        kvi_tcp_listen_log(t, listen, advertised);
    return KV_OK;
}

static int tcp_send(void *self, const char *address, const kv_slice *parts, size_t count,
                    int urgency)
{
    return kvi_tcp_peer_send(self, address, parts, count, urgency == KV_SEND_URGENT);
}

static void tcp_flush(void *self)
{
    kvi_tcp_peers_flush(self);
}

static void check_deadlines(kv_tcp *t)
{
    if (t->now < t->due)
        return;
    t->due = KVI_TCP_NEVER;
    kvi_tcp_credentials_check(t);
    kvi_tcp_listen_check(t);
    kvi_tcp_inbound_check(t);
    kvi_tcp_peers_check(t);
    if (t->trim_at != 0 && t->now >= t->trim_at)
        t->trim_at = kvi_tcp_pool_trim(&t->pool) ? t->now + KVI_TCP_TRIM_NS : 0;
    if (t->trim_at != 0)
        kvi_tcp_due(t, t->trim_at);
}

/* Arranges that chunks left over from a burst are freed after a while. */
static void plan_trim(kv_tcp *t)
{
    if (t->trim_at != 0 || (t->pool.large.count == 0 && t->pool.small.count <= KVI_TCP_POOL_IDLE))
        return;
    t->trim_at = t->now + KVI_TCP_TRIM_NS;
    kvi_tcp_due(t, t->trim_at);
}

static int tcp_step(void *self, uint64_t timeout_ns)
{
    kv_tcp *t = self;
    bool any;

    t->now = uv_hrtime();
    any = kvi_tcp_inbound_deliver_kept(t);
    any |= kvi_tcp_peers_report_unreachable(t);
    kvi_tcp_loop_run(t, any ? 0 : timeout_ns);
    plan_trim(t);
    check_deadlines(t);
    (void)kvi_tcp_peers_report_unreachable(t);
    return KV_OK;
}

static int64_t tcp_next(void *self)
{
    kv_tcp *t = self;
    uint64_t now;

    if (t->resumed || t->silent || t->touched)
        return 0;
    if (t->due == KVI_TCP_NEVER)
        return -1;
    now = uv_hrtime();
    return t->due > now ? (int64_t)(t->due - now) : 0;
}

static void tcp_wake(void *self)
{
    kvi_tcp_loop_wake(self);
}

static void tcp_resume(void *self, const char *from)
{
    kvi_tcp_inbound_resume(self, from);
}

static void tcp_reroute(void *self, const char *address, int certain)
{
    kvi_tcp_peer_reroute(self, address, certain != 0);
}

static int tcp_pollfd(void *self)
{
    kv_tcp *t = self;

    return uv_backend_fd(&t->loop);
}

static void tcp_stop(void *self)
{
    kv_tcp *t = self;

    if (!t->started || is_forked(t))
        return;
    kvi_tcp_credentials_stop(t);
    kvi_tcp_listen_stop(t);
    kvi_tcp_peers_close(t); /* before the readers, which own the connections of clients */
    kvi_tcp_inbound_close(t);
    kvi_tcp_resolver_close(t);
    kvi_tcp_loop_close(t);
    kvi_tcp_peers_free(t);
    kvi_tcp_pool_clear(&t->pool);
    t->pool.memory = &t->memory;
    t->started = false;
    t->trim_at = 0;
    t->inbox = NULL;
    t->log = NULL;
}

/* --- creation ----------------------------------------------------------------------------- */

/* Checks the options o and their allocator a, both as returned by KVI_TRANSPORT_STRUCT_IN(). */
static int check_options(const kv_tcp_options *o, const kv_allocator *a)
{
    struct kvi_tcp_address address;

    if (kvi_transport_struct_check("kv_tcp_options", o, sizeof *o) != KV_OK ||
        (a && kvi_transport_struct_check("kv_allocator", a, sizeof *a) != KV_OK))
        return KV_EINVAL;
    if (a && (!a->alloc || !a->resize || !a->free))
        return kv_fail(KV_EINVAL, "the allocator must have alloc, resize and free");
    if (o->advertise && (!kvi_tcp_address_parse(o->advertise, &address) ||
                         (address.is_number && kvi_tcp_sockaddr_is_any(&address.number))))
        return kvi_tcp_fail(KV_EINVAL,
                            "advertise \"%.300s\" is not an address that peers can reach: " WANTED,
                            o->advertise);
    if (o->tls && o->cluster_key.len > 0)
        return kv_fail(KV_EINVAL, "tls and cluster_key are both set: use only one of them");
    if (o->cluster_key_file && (o->tls || o->cluster_key.len > 0))
        return kvi_tcp_fail(KV_EINVAL, "%s and cluster_key_file are both set: use only one of them",
                            o->tls ? "tls" : "cluster_key");
    if (o->reserved != 0)
        return kv_fail(KV_EINVAL, "kv_tcp_options.reserved must be 0");
    if (o->cluster_key.len > 0 && !o->cluster_key.data)
        return kv_fail(KV_EINVAL, "cluster_key has a length, but its data is NULL");
    if (o->queue_bytes > 0 && o->queue_bytes < KVI_TCP_QUEUE_MIN)
        return kvi_tcp_fail(KV_EINVAL, "queue_bytes is %zu, less than the minimum of %zu",
                            o->queue_bytes, KVI_TCP_QUEUE_MIN);
    return KV_OK;
}

static int set_up(kv_tcp *t, const kv_tcp_options *o)
{
    t->limits = default_limits;
    t->pool.memory = &t->memory;
    for (unsigned i = 0; i < KVI_TCP_COUNTERS; i++)
        atomic_init(&t->count[i], 0);
    if (o->queue_bytes)
        t->limits.queue_bytes = o->queue_bytes;
    t->has_own_limit = o->queue_bytes > 0;
    if (o->advertise)
        memcpy(t->advertise, o->advertise, strlen(o->advertise) + 1);
    t->scratch = kvi_tcp_alloc(t, KVI_TCP_SCRATCH);
    if (!t->scratch)
        return kv_fail(KV_ENOMEM, NULL);
    if (!o->tls && o->cluster_key.len == 0 && !o->cluster_key_file)
        return KV_OK;
    t->cipher = kvi_tcp_alloc(t, KVI_TCP_CIPHER);
    if (!t->cipher)
        return kv_fail(KV_ENOMEM, NULL);
    if (o->cluster_key_file)
        return kvi_tls_new_with_key_file(&t->memory, o->cluster_key_file, &t->tls);
    return kvi_tls_new(&t->memory, o->tls, o->cluster_key, &t->tls);
}

static int make(const kv_tcp_options *options, kv_tcp **out)
{
    static const kv_tcp_options defaults = KV_TCP_OPTIONS_INIT;
    kv_allocator memory = KV_ALLOCATOR_INIT, own_allocator;
    const kv_allocator *allocator;
    kv_tcp_options own;
    kv_tcp *t;
    int err;

    options = KVI_TRANSPORT_STRUCT_IN(options, &own);
    if (!options)
        options = &defaults;
    if (!out)
        return kv_fail(KV_EINVAL, "out is NULL");
    allocator = KVI_TRANSPORT_STRUCT_IN(options->allocator, &own_allocator);
    err = check_options(options, allocator);
    if (err)
        return err;
    memory.alloc = libc_alloc;
    memory.resize = libc_resize;
    memory.free = libc_free;
    if (allocator)
        memory = *allocator;
    t = memory.alloc(memory.user, sizeof *t);
    if (!t)
        return kv_fail(KV_ENOMEM, NULL);
    memset(t, 0, sizeof *t);
    t->memory = memory;
    err = set_up(t, options);
    if (err) {
        kv_tcp_free(t);
        return err;
    }
    *out = t;
    return KV_OK;
}

/* Disables cancellation of the calling thread meanwhile, because reading a certificate is a
 * cancellation point. */
int kv_tcp_new(const kv_tcp_options *options, kv_tcp **out)
{
    int cancel = kvi_transport_cancel_defer(), err = make(options, out);

    kvi_transport_cancel_restore(cancel);
    return err;
}

int kv_tcp_transport(kv_tcp *tcp, kv_transport *given)
{
    kv_transport own, *out = KVI_TRANSPORT_STRUCT_IN(given, &own);

    if (!tcp || !out)
        return kv_fail(KV_EINVAL, tcp ? "out is NULL" : "tcp is NULL");
    if (kvi_transport_struct_check("kv_transport", out, sizeof *out) != KV_OK)
        return KV_EINVAL;
    out->flags = KV_TRANSPORT_ANSWERS | KV_TRANSPORT_REPORTS;
    out->max_message = KVI_TCP_MESSAGE_MAX;
    out->self = tcp;
    out->start = tcp_start;
    out->send = tcp_send;
    out->flush = tcp_flush;
    out->step = tcp_step;
    out->next = tcp_next;
    out->wake = tcp_wake;
    out->resume = tcp_resume;
    out->pollfd = tcp_pollfd;
    out->stop = tcp_stop;
    out->reroute = tcp_reroute;
    kvi_transport_struct_out(given, out);
    return KV_OK;
}

void kv_tcp_free(kv_tcp *tcp)
{
    kv_allocator memory;
    int cancel;

    if (!tcp || (tcp->started && is_forked(tcp)))
        return;
    cancel = kvi_transport_cancel_defer();
    tcp_stop(tcp); /* a host may have started it without a store */
    memory = tcp->memory;
    kvi_tls_free(tcp->tls);
    kvi_tcp_release(tcp, tcp->cipher);
    kvi_tcp_release(tcp, tcp->scratch);
    memory.free(memory.user, tcp);
    kvi_transport_cancel_restore(cancel);
}

#endif
