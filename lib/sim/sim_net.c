/*
 * Carries the messages of the simulated network from one endpoint to another; see sim_net.h for the
 * contract.
 */
#include <stdio.h>
#include <string.h>

#include "sim/sim_net_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* --- in flight ---------------------------------------------------------------------------- */

static uint64_t *connection_of(const kvi_sim_parcel *p)
{
    return p->from_client ? kvi_sim_net_connection(p->net, p->from, p->to)
                          : kvi_sim_net_connection(p->net, p->to, p->from);
}

/** Returns whether a message can get through. A client's message may still arrive after its
 *  connection has ended, and so after the messages of the next connection. */
static bool gets_through(const kvi_sim_parcel *p)
{
    if (kvi_sim_net_is_cut(p->net, p->from, p->to, p->len))
        return false;
    return p->serial == 0 || (!kvi_sim_net_is_cut(p->net, p->to, p->from, 1) &&
                              (p->from_client || *connection_of(p) == p->serial));
}

/** Drops a message, and ends its connection. */
static void lose(kvi_sim_parcel *p)
{
    if (p->serial != 0 && *connection_of(p) == p->serial)
        *connection_of(p) = 0;
    p->net->lost++;
    kvi_sim_parcel_free(p);
}

static void arrive(kvi_sim_event *event)
{
    kvi_sim_parcel *p = KVI_CONTAINER_OF(event, kvi_sim_parcel, event);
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

kvi_sim_parcel *kvi_sim_parcel_new(kvi_sim_net *net, unsigned from, const char *address,
                                   unsigned to, size_t len)
{
    size_t address_len = strnlen(address, KVI_SIM_NET_ADDRESS_MAX);
    kvi_sim_parcel *p = kvi_mem_alloc(net->mem, sizeof *p + len);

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

/** Schedules the arrival of the packet p, and returns the arrival time. */
static uint64_t launch(kvi_sim_net *net, kvi_sim_parcel *p, bool urgent)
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
static void dispatch(kvi_sim_endpoint *e, kvi_sim_parcel *p, bool urgent)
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
        kvi_sim_parcel *twin = kvi_sim_parcel_new(net, p->from, p->address, p->to, p->len);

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

/* --- connections that take time to set up ------------------------------------------------- */

/** Ends a connection at the machine that has opened it, and makes that machine's transport report
 *  the end. */
static void notice_arrives(kvi_sim_event *event)
{
    kvi_sim_parcel *p = KVI_CONTAINER_OF(event, kvi_sim_parcel, event);
    kvi_sim_endpoint *e = &p->net->endpoints[p->to];
    kvi_sim_link *link = kvi_sim_links_with_setup(&p->net->links, p->to, p->from);
    bool runs = e->inbox && e->life == p->life;

    if (runs)
        link->ready_ns = link->life = 0;
    if (!runs || !p->net->like_tcp) {
        kvi_sim_parcel_free(p);
        return;
    }
    kvi_list_remove(&p->link);
    kvi_list_push_back(&e->arrived, &p->link);
    e->notify(e->user);
}

static void send_notice(const kvi_sim_endpoint *from, unsigned to, enum kvi_sim_content content,
                        uint64_t after_ns)
{
    kvi_sim_net *net = from->net;
    kvi_sim_parcel *p = kvi_sim_parcel_new(net, from->index, from->address, to, 0);

    KVI_ASSERT(p);
    p->content = content;
    p->event.fn = notice_arrives;
    kvi_sim_schedule(net->world, &p->event, net->world->now_ns + after_ns);
}

/** Continues to send a message that has waited for its connection, once the set-up has succeeded or
 *  failed. */
static void setup_ends(kvi_sim_event *event)
{
    kvi_sim_parcel *p = KVI_CONTAINER_OF(event, kvi_sim_parcel, event);
    kvi_sim_net *net = p->net;
    const kvi_sim_endpoint *to = &net->endpoints[p->to];
    kvi_sim_link *link = kvi_sim_links_with_setup(&net->links, p->from, p->to);
    bool cut = kvi_sim_net_is_cut(net, p->from, p->to, 1);

    if (link->life == 0 && link->ready_ns != UINT64_MAX && to->inbox && !cut)
        link->life = to->life;
    if (link->life == 0) {
        if (link->ready_ns != UINT64_MAX)
            send_notice(to, p->from, KVI_SIM_REFUSAL, cut ? KVI_SIM_NET_CONNECT_NS : 0);
        link->ready_ns = UINT64_MAX; /* the link is unusable until the refusal reaches the sender */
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

void kvi_sim_parcel_send(kvi_sim_endpoint *e, kvi_sim_parcel *p)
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

void kvi_sim_net_reset_connections(const kvi_sim_endpoint *e)
{
    for (unsigned i = 0; i < e->net->count; i++) {
        const kvi_sim_link *link = kvi_sim_links_with_setup(&e->net->links, i, e->index);

        if (link && link->life == e->life)
            send_notice(e, i, KVI_SIM_RESET, link->times.latency_ns + e->net->knobs.delay_max_ns);
    }
}

/* --- for tests ---------------------------------------------------------------------------- */

int kvi_sim_net_inject(kvi_sim_net *net, const char *from, unsigned to, const void *bytes,
                       size_t len)
{
    kvi_sim_parcel *p;

    KVI_ASSERT(to < net->count && len > 0 && len <= KVI_SIM_NET_MESSAGE_MAX);
    p = kvi_sim_parcel_new(net, net->count, from, to, len);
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
        kvi_sim_parcel *p = KVI_LIST_FIRST(&net->flying, kvi_sim_parcel, link);

        kvi_sim_cancel(net->world, &p->event);
        kvi_sim_parcel_free(p);
    }
    for (unsigned i = 0; i < net->count; i++)
        KVI_ASSERT(!net->endpoints[i].inbox);
    kvi_mem_free(net->mem, net->endpoints);
    kvi_mem_free(net->mem, net->cuts);
    kvi_mem_free(net->mem, net->connections);
    kvi_sim_routes_deinit(&net->paths);
    kvi_sim_links_deinit(&net->links);
}
