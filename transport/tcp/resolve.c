/*
 * Looks up host names without blocking the store's thread; see tcp.h.
 *
 * getaddrinfo() blocks until the name servers have answered or its own timeout has passed, and
 * cannot be interrupted. So each lookup has a thread of its own, which ends with it. Names that no
 * server answers for delay neither other names nor kv_close().
 *
 * 1. At most LOOK_UPS_MAX lookups of a network run at a time, and at most half of these are of
 *    names whose last lookup was slow. The others are queued.
 * 2. The network and its threads share a struct kvi_tcp_resolver. The last one that uses it frees
 *    it. Its memory comes from the C library, because it may outlive the network and the host's
 *    allocator.
 * 3. A thread accesses the network only under the resolver's lock, and only while `tcp` is set.
 * 4. A program may unload libkv (dlclose) while an abandoned thread is still in getaddrinfo(). So a
 *    network that ends before its lookups keeps the library in memory.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdlib.h>
#include <string.h>

#define LOOK_UPS_MAX 64u
#define SLOW_NS      KVI_TCP_MS(1000) /* a lookup that takes longer is slow */

struct kvi_tcp_lookup {
    struct kvi_tcp_resolver *resolver;
    struct kvi_tcp_lookup *next; /* in `waiting` or `done` */
    struct kvi_tcp_peer *peer;   /* used by the store's thread only */
    bool slow;                   /* the last lookup of this name was slow */
    uint64_t begun_at;
    struct kvi_tcp_address address;

    /* Result: */
    union kvi_tcp_sockaddr numbers[KVI_TCP_SOCKADDRS_MAX];
    unsigned count;
    const char *why; /* the reason if count is 0; static storage */
};

struct kvi_tcp_resolver {
    kvi_transport_mutex lock;
    kv_tcp *tcp;                 /* NULL: the network has ended */
    struct kvi_tcp_lookup *done; /* completed, for the store's thread to take */
    unsigned refs;               /* one for the network and one for each thread */

    /* Used by the store's thread only: */
    struct kvi_tcp_lookup *waiting, **waiting_end;
    unsigned running, slow;
};

/* Releases one reference, and the lock, which the caller holds. The last one frees the resolver. */
static void unref(struct kvi_tcp_resolver *r)
{
    bool last = --r->refs == 0;

    kvi_transport_mutex_unlock(&r->lock);
    if (!last)
        return;
    kvi_transport_mutex_deinit(&r->lock);
    free(r);
}

/* --- lookup threads ---------------------------------------------------------------------- */

static void *look_up_main(void *arg)
{
    struct kvi_tcp_lookup *l = arg;
    struct kvi_tcp_resolver *r = l->resolver;

    kvi_tcp_thread_begin("kv-resolve");
    l->count = kvi_tcp_resolve(&l->address, l->numbers, &l->why);
    kvi_transport_mutex_lock(&r->lock);
    if (r->tcp) {
        l->next = r->done;
        r->done = l;
        kvi_tcp_loop_wake(r->tcp);
    } else {
        free(l);
    }
    unref(r);
    return NULL;
}

/* --- the store's thread ------------------------------------------------------------------- */

static bool may_start(const struct kvi_tcp_resolver *r, const struct kvi_tcp_lookup *l)
{
    return r->running < LOOK_UPS_MAX && (!l->slow || r->slow < LOOK_UPS_MAX / 2);
}

/* Starts a lookup. If no thread can be created, it has failed and goes to `done`. */
static void start(struct kvi_tcp_resolver *r, struct kvi_tcp_lookup *l)
{
    r->running++;
    r->slow += l->slow;
    l->begun_at = uv_hrtime();
    kvi_transport_mutex_lock(&r->lock);
    r->refs++;
    kvi_transport_mutex_unlock(&r->lock);
    if (kvi_tcp_thread_start(look_up_main, l, NULL))
        return;
    l->why = "cannot start a thread to resolve the host name";
    kvi_transport_mutex_lock(&r->lock);
    l->next = r->done;
    r->done = l;
    r->refs--; /* not the last one: the network has its own */
    kvi_tcp_loop_wake(r->tcp);
    kvi_transport_mutex_unlock(&r->lock);
}

static void start_waiting(struct kvi_tcp_resolver *r)
{
    struct kvi_tcp_lookup **at = &r->waiting;

    while (*at && r->running < LOOK_UPS_MAX) {
        struct kvi_tcp_lookup *l = *at;

        if (!may_start(r, l)) {
            at = &l->next;
            continue;
        }
        *at = l->next;
        if (!*at)
            r->waiting_end = at;
        l->next = NULL;
        start(r, l);
    }
}

int kvi_tcp_resolver_open(kv_tcp *t)
{
    struct kvi_tcp_resolver *r = calloc(1, sizeof *r);

    if (!r || !kvi_transport_mutex_init(&r->lock)) {
        free(r);
        return kv_fail(KV_ENOMEM, NULL);
    }
    r->tcp = t;
    r->refs = 1;
    r->waiting_end = &r->waiting;
    t->resolver = r;
    return KV_OK;
}

int kvi_tcp_lookup(struct kvi_tcp_peer *p)
{
    struct kvi_tcp_resolver *r = p->tcp->resolver;
    struct kvi_tcp_lookup *l = calloc(1, sizeof *l);

    if (!l)
        return KV_ENOMEM;
    l->resolver = r;
    l->peer = p;
    l->slow = p->slow_name;
    l->address = p->address;
    l->why = "";
    p->looking_up = true;
    if (may_start(r, l)) {
        start(r, l);
        return KV_OK;
    }
    *r->waiting_end = l;
    r->waiting_end = &l->next;
    return KV_OK;
}

void kvi_tcp_resolver_take(kv_tcp *t)
{
    struct kvi_tcp_resolver *r = t->resolver;
    struct kvi_tcp_lookup *l, *next;

    if (!r)
        return;
    kvi_transport_mutex_lock(&r->lock);
    l = r->done;
    r->done = NULL;
    kvi_transport_mutex_unlock(&r->lock);
    for (; l; l = next) {
        next = l->next;
        r->running--;
        r->slow -= l->slow;
        l->peer->looking_up = false;
        l->peer->slow_name = uv_hrtime() - l->begun_at > SLOW_NS;
        kvi_tcp_connect_resolved(l->peer, l->numbers, l->count, l->why);
        free(l);
    }
    start_waiting(r);
}

static void free_all(struct kvi_tcp_lookup *l)
{
    while (l) {
        struct kvi_tcp_lookup *next = l->next;

        free(l);
        l = next;
    }
}

void kvi_tcp_resolver_close(kv_tcp *t)
{
    struct kvi_tcp_resolver *r = t->resolver;

    if (!r)
        return;
    t->resolver = NULL;
    free_all(r->waiting);
    kvi_transport_mutex_lock(&r->lock);
    r->tcp = NULL;
    free_all(r->done);
    r->done = NULL;
    if (r->refs > 1)
        kvi_tcp_keep_library(); /* a lookup may outlive a dlclose() */
    unref(r);
}

#endif
