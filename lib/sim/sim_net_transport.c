/*
 * The kv_transport of an endpoint of the simulated network; see sim_net.h for the contract.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/sim_net_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define NAME_MARK '#'
#define NAME_SIZE (KVI_SIM_NET_ADDRESS_MAX + sizeof "#18446744073709551615")

static int net_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    kvi_sim_endpoint *e = self;

    (void)host;
    if (listen && strcmp(listen, e->address) != 0)
        return kvi_error_set(KV_EINVAL, "the address of this machine is \"%s\", not \"%s\"",
                             e->address, listen);
    for (unsigned i = 0; i < e->net->count; i++)
        if (e->net->endpoints[i].inbox && strcmp(e->net->endpoints[i].address, e->address) == 0)
            return kvi_error_set(KV_EINUSE, "another store already listens at \"%s\"", e->address);
    e->only_connects = !listen;
    e->inbox = inbox;
    e->life++;
    e->woken = e->blocked = false;
    return kv_report_credential(inbox, e->role, 0);
}

void kvi_sim_endpoint_move(kvi_sim_endpoint *e, const char *address)
{
    KVI_ASSERT(!e->inbox && strlen(address) <= KVI_SIM_NET_ADDRESS_MAX);
    (void)snprintf(e->address, sizeof e->address, "%s", address);
}

/** Compares two addresses. Most differ in their first two characters, which saves the strcmp(). */
static bool is_same_address(const char *a, const char *b)
{
    return a[0] == b[0] && (a[0] == '\0' || (a[1] == b[1] && strcmp(a, b) == 0));
}

/** Returns the endpoint that an address leads to; NULL: there is none. */
static kvi_sim_endpoint *endpoint_at(const kvi_sim_endpoint *from, const char *address)
{
    const kvi_sim_redirect *lead = kvi_sim_routes_find(&from->net->paths, from->index, address);
    kvi_sim_endpoint *at = NULL;

    KVI_ASSERT(from->net->endpoints);
    if (lead)
        return lead->to == KVI_SIM_NOWHERE ? NULL : &from->net->endpoints[lead->to];
    for (unsigned i = 0; i < from->net->count; i++) {
        kvi_sim_endpoint *e = &from->net->endpoints[i];

        if (is_same_address(e->address, address) && (!at || e->inbox))
            at = e;
    }
    return at;
}

/** Finds the endpoint that receives messages for `address`. Sets *serial to the number of the
 *  client connection to use; 0: none. */
static int find_receiver(const kvi_sim_endpoint *e, const char *address, kvi_sim_endpoint **out,
                         uint64_t *serial)
{
    const char *mark = strrchr(address, NAME_MARK);
    char client[KVI_SIM_NET_ADDRESS_MAX + 1];
    kvi_sim_endpoint *to = endpoint_at(e, address);

    *serial = 0;
    if (!to && mark) {
        (void)snprintf(client, sizeof client, "%.*s", (int)(mark - address), address);
        to = endpoint_at(e, client);
        to = to && to->only_connects ? to : NULL;
        *serial = strtoull(mark + 1, NULL, 10);
    }
    if (!to)
        return kvi_error_set(KV_EUNAVAILABLE, "no machine has the address \"%s\"", address);
    if (to->only_connects &&
        (*serial == 0 || *serial != *kvi_sim_net_connection(e->net, to->index, e->index))) {
        e->net->unconnected += to->inbox != NULL;
        return kvi_error_set(KV_EUNAVAILABLE, "the client \"%s\" is not connected", address);
    }
    if (e->only_connects) {
        uint64_t *own = kvi_sim_net_connection(e->net, e->index, to->index);

        if (*own == 0)
            *own = ++e->net->opened;
        *serial = *own;
    }
    *out = to;
    return KV_OK;
}

/** Reports that the endpoint cannot connect to an address, if the endpoint is set to report failed
 *  sends. `to` is NULL if the address leads nowhere. */
static void report_failure(const kvi_sim_endpoint *e, const char *address,
                           const kvi_sim_endpoint *to)
{
    if (!to || !to->inbox)
        (void)kv_connect_failed(e->inbox, address, KV_EUNAVAILABLE, "no store listens there");
    else if (kvi_sim_net_is_cut(e->net, e->index, to->index, 1))
        (void)kv_connect_failed(e->inbox, address, KV_EUNAVAILABLE, "the path is cut");
}

static int net_send(void *self, const char *address, const kv_slice *parts, size_t count,
                    int urgency)
{
    kvi_sim_endpoint *e = self;
    kvi_sim_endpoint *to = e;
    size_t len = 0, at = 0;
    uint64_t serial;
    bool urgent = urgency == KV_SEND_URGENT;
    kvi_sim_parcel *p;
    int err = find_receiver(e, address, &to, &serial);

    if (e->reports && !e->net->like_tcp)
        report_failure(e, address, err ? NULL : to);
    if (err)
        return err;
    for (size_t i = 0; i < count; i++)
        len += parts[i].len;
    KVI_ASSERT(len > 0 && len <= KVI_SIM_NET_MESSAGE_MAX);
    if (!urgent &&
        kvi_sim_links_is_full(&e->net->links, e->index, to->index, len, e->net->world->now_ns))
        return KV_EBUSY;
    p = kvi_sim_parcel_new(e->net, e->index, e->address, to->index, len);
    if (!p)
        return KV_EBUSY;
    p->serial = serial;
    p->from_client = e->only_connects;
    p->urgent = urgent;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len > 0)
            memcpy(p->bytes + at, parts[i].data, parts[i].len);
        at += parts[i].len;
    }
    kvi_sim_parcel_send(e, p);
    return KV_OK;
}

bool kvi_sim_endpoint_ready(const kvi_sim_endpoint *e)
{
    return e->inbox && !e->paused && (e->woken || (!e->blocked && !kvi_list_empty(&e->arrived)));
}

static bool ready(void *user)
{
    return kvi_sim_endpoint_ready(user);
}

/** Returns the address to which the receiver can answer. The result may point into the buffer
 *  `name`. */
static const char *sender_name(const kvi_sim_parcel *p, char name[NAME_SIZE])
{
    if (!p->from_client)
        return p->address;
    (void)snprintf(name, NAME_SIZE, "%s%c%llu", p->address, NAME_MARK,
                   (unsigned long long)p->serial);
    return name;
}

static void report_notice(const kvi_sim_endpoint *e, const kvi_sim_parcel *p)
{
    if (p->content == KVI_SIM_REFUSAL)
        (void)kv_connect_failed(e->inbox, p->address, KV_EUNAVAILABLE, "cannot connect");
    (void)kv_unreachable(e->inbox, p->address);
}

static void deliver_all(kvi_sim_endpoint *e)
{
    while (!kvi_list_empty(&e->arrived) && !e->blocked) {
        kvi_sim_parcel *p = KVI_LIST_FIRST(&e->arrived, kvi_sim_parcel, link);
        kv_peer from = KV_PEER_INIT;
        char name[NAME_SIZE];

        from.address = sender_name(p, name);
        from.role = p->role;
        from.identity = kvi_slice_of_text(p->address);
        if (p->content != KVI_SIM_MESSAGE)
            report_notice(e, p);
        if (p->content == KVI_SIM_MESSAGE &&
            kv_deliver(e->inbox, &from, p->bytes, p->len) == KV_EBUSY)
            e->blocked = true; /* the refused message stays first in the queue */
        else
            kvi_sim_parcel_free(p);
    }
}

static int net_step(void *self, uint64_t timeout_ns)
{
    kvi_sim_endpoint *e = self;
    kvi_sim_world *w = e->net->world;

    if (timeout_ns > 0 && !kvi_sim_endpoint_ready(e)) {
        uint64_t end = timeout_ns > UINT64_MAX - w->now_ns ? UINT64_MAX : w->now_ns + timeout_ns;

        kvi_sim_world_run(w, end, ready, e);
    }
    e->woken = false;
    if (e->stepped)
        e->stepped(e->user);
    if (!e->paused)
        deliver_all(e);
    return KV_OK;
}

static int64_t net_next(void *self)
{
    return kvi_sim_endpoint_ready(self) ? 0 : -1;
}

static void net_wake(void *self)
{
    kvi_sim_endpoint *e = self;

    e->woken = true;
    e->notify(e->user);
}

static void net_resume(void *self, const char *from)
{
    kvi_sim_endpoint *e = self;

    (void)from;
    e->blocked = false;
    e->notify(e->user);
}

/** Drops the messages that still wait in the queues of the endpoint. */
static void drop_queued(kvi_sim_endpoint *e)
{
    kvi_sim_net *net = e->net;

    KVI_LIST_EACH_SAFE(at, &net->flying) {
        kvi_sim_parcel *p = KVI_CONTAINER_OF(at, kvi_sim_parcel, link);

        if (p->from != e->index || p->left_ns <= net->world->now_ns)
            continue;
        net->lost++;
        kvi_sim_cancel(net->world, &p->event);
        kvi_sim_parcel_free(p);
    }
    kvi_sim_links_clear(&net->links, e->index);
}

static void net_stop(void *self)
{
    kvi_sim_endpoint *e = self;

    e->inbox = NULL;
    for (unsigned i = 0; i < e->net->count; i++)
        *kvi_sim_net_connection(e->net, e->index, i) =
            *kvi_sim_net_connection(e->net, i, e->index) = 0;
    drop_queued(e);
    kvi_sim_net_reset_connections(e);
    while (!kvi_list_empty(&e->arrived))
        kvi_sim_parcel_free(KVI_LIST_FIRST(&e->arrived, kvi_sim_parcel, link));
}

void kvi_sim_net_transport(kvi_sim_endpoint *e, kv_transport *out)
{
    *out = (kv_transport)KV_TRANSPORT_INIT;
    out->flags = KV_TRANSPORT_ANSWERS |
                 (e->reports || e->net->like_tcp ? (uint32_t)KV_TRANSPORT_REPORTS : 0);
    out->max_message = KVI_SIM_NET_MESSAGE_MAX;
    out->self = e;
    out->start = net_start;
    out->send = net_send;
    out->step = net_step;
    out->next = net_next;
    out->wake = net_wake;
    out->resume = net_resume;
    out->stop = net_stop;
}
