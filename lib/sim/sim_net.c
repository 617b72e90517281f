/*
 * The simulated network; see the header for the contract.
 */
#include "sim/sim_net.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define NAME_MARK '#'
#define NAME_SIZE (KVI_SIM_NET_ADDRESS_MAX + sizeof "#18446744073709551615")

/** The end of a connection (9) travels like a message, to the machine that has opened it. */
enum content { MESSAGE, RESET, REFUSAL };

/** A message in flight, or waiting at its receiver. */
typedef struct parcel {
    kvi_sim_event event;
    kvi_list link;
    kvi_sim_net *net;
    unsigned from; /* net->count: not from a machine */
    unsigned to;
    uint8_t role;  /* of the sender */
    uint64_t life; /* receiver's `life` at the time of sending */
    size_t len;
    uint64_t left_ns;                          /* when it has left the sender's queue */
    char address[KVI_SIM_NET_ADDRESS_MAX + 1]; /* of the sender */
    uint64_t serial;                           /* of the client's connection; 0: it uses none */
    bool from_client;                          /* with a serial: the sender is the client */
    bool urgent;
    enum content content;
    uint8_t bytes[];
} parcel;

/* --- in flight ---------------------------------------------------------------------------- */

static void parcel_free(parcel *p)
{
    kvi_list_remove(&p->link);
    kvi_mem_free(p->net->mem, p);
}

/** Returns whether messages of this length cannot get through. */
static bool is_cut(const kvi_sim_net *net, unsigned from, unsigned to, size_t len)
{
    return from < net->count && (net->cuts[(size_t)from * net->count + to] ||
                                 !kvi_sim_routes_fits(&net->paths, from, to, len));
}

/** Returns the serial number of the connection from a client that does not listen to a machine. */
static uint64_t *connection(const kvi_sim_net *net, unsigned client, unsigned to)
{
    return &net->connections[(size_t)client * net->count + to];
}

static uint64_t *connection_of(const parcel *p)
{
    return p->from_client ? connection(p->net, p->from, p->to) : connection(p->net, p->to, p->from);
}

/** Returns whether a message can get through. One of a client may still arrive after the end of its
 *  connection, and so after those of the next one. */
static bool gets_through(const parcel *p)
{
    if (is_cut(p->net, p->from, p->to, p->len))
        return false;
    return p->serial == 0 || (!is_cut(p->net, p->to, p->from, 1) &&
                              (p->from_client || *connection_of(p) == p->serial));
}

/** Drops a message, and ends its connection. */
static void lose(parcel *p)
{
    if (p->serial != 0 && *connection_of(p) == p->serial)
        *connection_of(p) = 0;
    p->net->lost++;
    parcel_free(p);
}

static void arrive(kvi_sim_event *event)
{
    parcel *p = KVI_CONTAINER_OF(event, parcel, event);
    kvi_sim_endpoint *e = &p->net->endpoints[p->to];

    if (!e->inbox || e->life != p->life || !gets_through(p)) {
        lose(p);
        return;
    }
    kvi_sim_trace_add(p->net->world, kvi_hash64(p->bytes, p->len, p->to));
    kvi_list_remove(&p->link);
    kvi_list_push_back(&e->arrived, &p->link);
    e->notify(e->user);
}

static parcel *parcel_new(kvi_sim_net *net, unsigned from, const char *address, unsigned to,
                          size_t len)
{
    size_t address_len = strnlen(address, KVI_SIM_NET_ADDRESS_MAX);
    parcel *p = kvi_mem_alloc(net->mem, sizeof *p + len);

    if (!p)
        return NULL;
    memset(p, 0, sizeof *p);
    p->event.fn = arrive;
    p->net = net;
    p->from = from;
    p->to = to;
    p->role = from < net->count ? net->endpoints[from].role : net->injected_role;
    p->life = net->endpoints[to].life;
    p->len = len;
    memcpy(p->address, address, address_len);
    kvi_list_push_back(&net->flying, &p->link);
    return p;
}

/** Schedules the arrival, and returns its time. */
static uint64_t launch(kvi_sim_net *net, parcel *p, bool urgent)
{
    const kvi_sim_net_knobs *k = &net->knobs;
    kvi_sim_rng *rng = &net->world->rng;
    uint64_t delay =
        k->delay_min_ns + kvi_sim_rng_below(rng, k->delay_max_ns - k->delay_min_ns + 1);
    uint64_t now_ns = net->world->now_ns;
    kvi_sim_passage times = {now_ns, now_ns + delay};

    if (p->from < net->count)
        times = kvi_sim_links_pass(&net->links, p->from, p->to, p->len, urgent, now_ns, delay);
    if (kvi_sim_rng_chance(rng, k->slow_ppm))
        times.arrival_ns += kvi_sim_rng_below(rng, k->slow_ns + 1);
    p->left_ns = times.left_ns;
    kvi_sim_schedule(net->world, &p->event, times.arrival_ns);
    return times.arrival_ns;
}

/** Decides randomly whether the message is lost, duplicated or delayed. Takes ownership of p. */
static void dispatch(kvi_sim_endpoint *e, parcel *p, bool urgent)
{
    kvi_sim_flight flight = {e->index, p->to, kvi_slice_of(p->bytes, p->len), urgent, 0};
    kvi_sim_net *net = e->net;
    kvi_sim_rng *rng = &net->world->rng;

    net->sent++;
    if (net->tap)
        net->tap(net->tap_user, e->index, p->to, flight.message);
    if (!gets_through(p) || kvi_sim_rng_chance(rng, net->knobs.loss_ppm)) {
        lose(p);
        return;
    }
    if (kvi_sim_rng_chance(rng, net->knobs.duplicate_ppm)) {
        parcel *twin = parcel_new(net, p->from, p->address, p->to, p->len);

        if (twin) {
            memcpy(twin->bytes, p->bytes, p->len);
            twin->serial = p->serial;
            twin->from_client = p->from_client;
            (void)launch(net, twin, urgent);
        }
    }
    flight.arrival_ns = launch(net, p, urgent);
    if (net->watch)
        net->watch(net->watch_user, &flight);
}

/* --- connections that take time to set up (9) --------------------------------------------- */

/** Ends a connection at the machine that has opened it, and has its transport report that. */
static void notice_arrives(kvi_sim_event *event)
{
    parcel *p = KVI_CONTAINER_OF(event, parcel, event);
    kvi_sim_endpoint *e = &p->net->endpoints[p->to];
    kvi_sim_link *link = kvi_sim_links_with_setup(&p->net->links, p->to, p->from);
    bool runs = e->inbox && e->life == p->life;

    if (runs)
        link->ready_ns = link->life = 0;
    if (!runs || !p->net->like_tcp) {
        parcel_free(p);
        return;
    }
    kvi_list_remove(&p->link);
    kvi_list_push_back(&e->arrived, &p->link);
    e->notify(e->user);
}

static void send_notice(const kvi_sim_endpoint *from, unsigned to, enum content content,
                        uint64_t after_ns)
{
    kvi_sim_net *net = from->net;
    parcel *p = parcel_new(net, from->index, from->address, to, 0);

    KVI_ASSERT(p);
    p->content = content;
    p->event.fn = notice_arrives;
    kvi_sim_schedule(net->world, &p->event, net->world->now_ns + after_ns);
}

/** Sends a message whose connection has been set up, or has failed. */
static void setup_ends(kvi_sim_event *event)
{
    parcel *p = KVI_CONTAINER_OF(event, parcel, event);
    kvi_sim_net *net = p->net;
    const kvi_sim_endpoint *to = &net->endpoints[p->to];
    kvi_sim_link *link = kvi_sim_links_with_setup(&net->links, p->from, p->to);
    bool cut = is_cut(net, p->from, p->to, 1);

    if (link->life == 0 && link->ready_ns != UINT64_MAX && to->inbox && !cut)
        link->life = to->life;
    if (link->life == 0) {
        if (link->ready_ns != UINT64_MAX)
            send_notice(to, p->from, REFUSAL, cut ? KVI_SIM_NET_CONNECT_NS : 0);
        link->ready_ns = UINT64_MAX; /* until the notice arrives */
        lose(p);
        return;
    }
    if (p->from_client && *connection_of(p) == 0)
        *connection_of(p) = ++net->opened;
    p->serial = p->from_client ? *connection_of(p) : 0;
    p->life = link->life;
    p->event.fn = arrive;
    dispatch(&net->endpoints[p->from], p, p->urgent);
}

/** Sends a message over the connection of its link, if it needs one. Takes ownership of p. */
static void connect_and_dispatch(kvi_sim_endpoint *e, parcel *p)
{
    kvi_sim_link *link = kvi_sim_links_with_setup(&e->net->links, p->from, p->to);
    uint64_t now_ns = e->net->world->now_ns;

    if (!link || e->net->endpoints[p->to].only_connects) {
        dispatch(e, p, p->urgent);
        return;
    }
    if (link->ready_ns == 0)
        link->ready_ns = now_ns + link->times.setup_ns;
    p->left_ns = UINT64_MAX;
    p->event.fn = setup_ends;
    if (link->life != 0 || link->ready_ns == UINT64_MAX)
        setup_ends(&p->event);
    else
        kvi_sim_schedule(e->net->world, &p->event, link->ready_ns);
}

/** Resets the connections that other machines have to an endpoint that stops. */
static void reset_connections(const kvi_sim_endpoint *e)
{
    for (unsigned i = 0; i < e->net->count; i++) {
        const kvi_sim_link *link = kvi_sim_links_with_setup(&e->net->links, i, e->index);

        if (link && link->life == e->life)
            send_notice(e, i, RESET, link->times.latency_ns + e->net->knobs.delay_max_ns);
    }
}

static void report_notice(const kvi_sim_endpoint *e, const parcel *p)
{
    if (p->content == REFUSAL)
        (void)kv_connect_failed(e->inbox, p->address, KV_EUNAVAILABLE, "cannot connect");
    (void)kv_unreachable(e->inbox, p->address);
}

/* --- the transport ------------------------------------------------------------------------ */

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

/** Most addresses differ in their first two characters, and then strcmp() is not called. */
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

/** Finds the receiver of a send, and the connection to use (7); *serial 0: none. */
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
        (*serial == 0 || *serial != *connection(e->net, to->index, e->index))) {
        e->net->unconnected += to->inbox != NULL;
        return kvi_error_set(KV_EUNAVAILABLE, "the client \"%s\" is not connected", address);
    }
    if (e->only_connects) {
        uint64_t *own = connection(e->net, e->index, to->index);

        if (*own == 0)
            *own = ++e->net->opened;
        *serial = *own;
    }
    *out = to;
    return KV_OK;
}

/** Reports that the endpoint cannot connect to an address (8). to NULL: it leads nowhere. */
static void report_failure(const kvi_sim_endpoint *e, const char *address,
                           const kvi_sim_endpoint *to)
{
    if (!to || !to->inbox)
        (void)kv_connect_failed(e->inbox, address, KV_EUNAVAILABLE, "no store listens there");
    else if (is_cut(e->net, e->index, to->index, 1))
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
    parcel *p;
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
    p = parcel_new(e->net, e->index, e->address, to->index, len);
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
    connect_and_dispatch(e, p);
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

/** Returns the address to which the receiver can answer. It may be in `name`. */
static const char *sender_name(const parcel *p, char name[NAME_SIZE])
{
    if (!p->from_client)
        return p->address;
    (void)snprintf(name, NAME_SIZE, "%s%c%llu", p->address, NAME_MARK,
                   (unsigned long long)p->serial);
    return name;
}

static void deliver_all(kvi_sim_endpoint *e)
{
    while (!kvi_list_empty(&e->arrived) && !e->blocked) {
        parcel *p = KVI_LIST_FIRST(&e->arrived, parcel, link);
        kv_peer from = KV_PEER_INIT;
        char name[NAME_SIZE];

        from.address = sender_name(p, name);
        from.role = p->role;
        from.identity = kvi_slice_of(p->address, strlen(p->address));
        if (p->content != MESSAGE)
            report_notice(e, p);
        if (p->content == MESSAGE && kv_deliver(e->inbox, &from, p->bytes, p->len) == KV_EBUSY)
            e->blocked = true; /* keep it first in the queue */
        else
            parcel_free(p);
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
    kvi_list *next;

    for (kvi_list *at = net->flying.next; at != &net->flying; at = next) {
        parcel *p = KVI_CONTAINER_OF(at, parcel, link);

        next = at->next;
        if (p->from != e->index || p->left_ns <= net->world->now_ns)
            continue;
        net->lost++;
        kvi_sim_cancel(net->world, &p->event);
        parcel_free(p);
    }
    kvi_sim_links_clear(&net->links, e->index);
}

static void net_stop(void *self)
{
    kvi_sim_endpoint *e = self;

    e->inbox = NULL;
    for (unsigned i = 0; i < e->net->count; i++)
        *connection(e->net, e->index, i) = *connection(e->net, i, e->index) = 0;
    drop_queued(e);
    reset_connections(e);
    while (!kvi_list_empty(&e->arrived))
        parcel_free(KVI_LIST_FIRST(&e->arrived, parcel, link));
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

/* --- for tests ---------------------------------------------------------------------------- */

int kvi_sim_net_inject(kvi_sim_net *net, const char *from, unsigned to, const void *bytes,
                       size_t len)
{
    parcel *p;

    KVI_ASSERT(to < net->count && len > 0 && len <= KVI_SIM_NET_MESSAGE_MAX);
    p = parcel_new(net, net->count, from, to, len);
    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a message", len);
    memcpy(p->bytes, bytes, len);
    (void)launch(net, p, false);
    return KV_OK;
}

void kvi_sim_net_tap(kvi_sim_net *net, kvi_sim_tap_fn *tap, void *user)
{
    net->tap = tap;
    net->tap_user = user;
}

/* --- creation and destruction ------------------------------------------------------------- */

static void unheard(void *user)
{
    (void)user;
}

int kvi_sim_net_init(kvi_sim_net *net, kvi_sim_world *world, const kvi_mem *mem, unsigned count)
{
    KVI_ASSERT(count > 0);
    *net = (kvi_sim_net){.world = world, .mem = mem, .count = count};
    kvi_list_init(&net->flying);
    kvi_sim_links_init(&net->links, mem, count);
    net->endpoints = kvi_mem_zalloc(mem, count, sizeof *net->endpoints);
    net->cuts = kvi_mem_zalloc(mem, (size_t)count * count, sizeof *net->cuts);
    net->connections = kvi_mem_zalloc(mem, (size_t)count * count, sizeof *net->connections);
    if (!net->endpoints || !net->cuts || !net->connections ||
        kvi_sim_routes_init(&net->paths, mem, count)) {
        kvi_mem_free(mem, net->connections);
        kvi_mem_free(mem, net->endpoints);
        kvi_mem_free(mem, net->cuts);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a network of %u machines",
                             count);
    }
    for (unsigned i = 0; i < count; i++) {
        kvi_sim_endpoint *e = &net->endpoints[i];

        e->net = net;
        e->index = i;
        (void)snprintf(e->address, sizeof e->address, "m%u", i);
        kvi_list_init(&e->arrived);
        e->notify = unheard;
    }
    return KV_OK;
}

void kvi_sim_net_deinit(kvi_sim_net *net)
{
    while (!kvi_list_empty(&net->flying)) {
        parcel *p = KVI_LIST_FIRST(&net->flying, parcel, link);

        kvi_sim_cancel(net->world, &p->event);
        parcel_free(p);
    }
    for (unsigned i = 0; i < net->count; i++)
        KVI_ASSERT(!net->endpoints[i].inbox);
    kvi_mem_free(net->mem, net->endpoints);
    kvi_mem_free(net->mem, net->cuts);
    kvi_mem_free(net->mem, net->connections);
    kvi_sim_routes_deinit(&net->paths);
    kvi_sim_links_deinit(&net->links);
}
