/*
 * The member's end of channels; see the header for the contract.
 */
#include "cluster/channel/server.h"

#include "system/base/bytes.h"

#define CALLS_DIVISOR    8u /* calls get 1/8 of the memory budget */
/* The number of channels is limited to the memory budget divided by this. */
#define CHANNEL_SHARE    ((size_t)8 << 10)
#define SMALL_BODY       ((size_t)4 << 10) /* a call with a longer body is large */
#define CHANNEL_SWEEP_NS KVI_SECOND_NS
/* Time that a client has to send a call that the member has asked for. */
#define INVITATION_NS    (300 * KVI_MS_NS)

static uint64_t map_key(const kvi_server *s, uint64_t number)
{
    return kvi_mix64(number ^ s->seed);
}

static kvi_served *served_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_served, link);
}

void kvi_server_init(kvi_server *s, uint64_t seed)
{
    s->seed = seed;
    kvi_map_init(&s->channels, s->mem);
}

/* --- messages --------------------------------------------------------------------------------- */

static void send_to(kvi_server *s, uint64_t node, kvi_wire_channel_answer *a)
{
    kvi_wire_message m;
    int64_t offset_ms;

    a->time_ms = (uint64_t)kvi_commit_log_time_ms(s->service->log, &offset_ms);
    a->offset_ms = (uint64_t)offset_ms;
    m.kind = KVI_WIRE_CHANNEL_ANSWER;
    m.u.channel_answer = *a;
    s->service->effects->ops->send(s->service->effects, node, &m);
}

void kvi_server_send(kvi_server *s, const kvi_server_channel *channel, kvi_wire_channel_answer *a)
{
    a->channel = channel->id;
    send_to(s, channel->client.node, a);
}

/** Sends a probe, or says that call `id` has no outcome yet. If the commit log cannot serve, the
 *  message includes the reason. */
static void send_state(kvi_server *s, const kvi_server_channel *channel, uint64_t id, uint8_t state)
{
    kvi_wire_channel_answer a = {.id = id, .state = state};

    a.err = kvi_commit_log_check(s->service->log);
    if (a.err)
        a.detail = kvi_slice_of_text(kvi_error_detail());
    kvi_server_send(s, channel, &a);
}

/* --- handles ---------------------------------------------------------------------------------- */

kvi_server_handle *kvi_server_find_handle(const kvi_server *s, const kvi_server_channel *channel,
                                          uint64_t id)
{
    return kvi_map_find(&channel->handles, map_key(s, id));
}

int kvi_served_add_handle(kvi_served *call, kvi_server_handle *handle)
{
    return kvi_map_insert(&call->channel->handles, map_key(call->server, call->m.id), handle);
}

void kvi_server_release_handle(kvi_server *s, kvi_server_channel *channel, uint64_t id)
{
    kvi_server_handle *handle = kvi_map_remove(&channel->handles, map_key(s, id));

    if (handle) {
        handle->release(handle);
        return;
    }
    KVI_LIST_EACH(l, &channel->calls)
        served_of(l)->released |= served_of(l)->m.id == id;
}

/* --- the life of a call ----------------------------------------------------------------------- */

static size_t large_part(const kvi_served *call)
{
    return call->charged > call->server->ops->call_bytes + 3 * SMALL_BODY ? call->charged : 0;
}

static void charge_call(kvi_served *call, size_t bytes)
{
    kvi_server *s = call->server;

    kvi_budget_charge_lent(s->budget, KVI_BUDGET_WORK, call->charged, bytes);
    s->bytes = s->bytes - call->charged + bytes;
    s->large_bytes -= large_part(call);
    call->charged = bytes;
    s->large_bytes += large_part(call);
}

void kvi_served_settle(kvi_served *call)
{
    charge_call(call, call->server->ops->call_bytes + call->m.releases.len + call->body.cap);
}

void kvi_served_ref(kvi_served *call)
{
    call->refs++;
}

void kvi_served_unref(kvi_served *call)
{
    if (--call->refs > 0)
        return;
    call->server->ops->deinit(call);
    charge_call(call, 0);
    kvi_buf_deinit(&call->body);
    kvi_mem_free(call->server->mem, call);
}

/** Removes a call that its client no longer waits for. */
static void forget_call(kvi_served *call)
{
    kvi_list_remove(&call->link);
    call->channel = NULL;
    if (call->begun && !call->ended)
        call->server->ops->abandon(call);
    kvi_served_unref(call);
}

static void close_channel(kvi_server *s, kvi_server_channel *channel)
{
    (void)kvi_map_remove(&s->channels, map_key(s, channel->client.node));
    KVI_LIST_EACH_SAFE(l, &channel->calls)
        forget_call(served_of(l));
    KVI_MAP_EACH(i, &channel->handles) {
        kvi_server_handle *handle = kvi_map_at(&channel->handles, i)->value;

        handle->release(handle);
    }
    kvi_map_deinit(&channel->handles);
    kvi_mem_free(s->mem, channel);
    kvi_budget_charge_lent(s->budget, KVI_BUDGET_WORK, sizeof *channel, 0);
}

void kvi_served_end(kvi_served *call, bool failed)
{
    call->ended = true;
    if (call->channel)
        call->server->ops->answer(call);
    if (call->channel && failed && call->m.what == KVI_WIRE_CHANNEL_OPEN)
        close_channel(call->server, call->channel);
    kvi_served_unref(call);
}

/** Begins the calls that are next in the channel's order. If one is an OPEN that fails, this closes
 *  the channel. */
static void begin_next_calls(kvi_server *s, kvi_server_channel *channel)
{
    kvi_list *l = &channel->calls;

    while (l->prev != &channel->calls && !served_of(l->prev)->begun)
        l = l->prev;
    for (bool more = l != &channel->calls; more && served_of(l)->m.after <= channel->last;) {
        kvi_served *call = served_of(l);
        const uint8_t *releases = call->m.releases.data;

        l = l->next;
        more = l != &channel->calls && call->m.what != KVI_WIRE_CHANNEL_OPEN;
        for (size_t at = 0; at < call->m.releases.len; at += sizeof(uint64_t))
            kvi_server_release_handle(s, channel, kvi_get_u64(releases + at));
        channel->last = call->m.id;
        call->begun = true;
        kvi_served_ref(call);
        s->ops->begin(call);
    }
}

/* --- arriving --------------------------------------------------------------------------------- */

/** Forgets the calls that the client no longer waits for, according to m. Returns the position of
 *  m's call in channel->calls: its link if the call is listed, or else the link before which to
 *  insert the call. */
static kvi_list *acknowledge(kvi_server_channel *channel, const kvi_wire_channel_call *m)
{
    kvi_list *calls = &channel->calls, *place = calls;

    while (!kvi_list_empty(calls) && served_of(calls->next)->m.id < m->least)
        forget_call(served_of(calls->next));
    while (place->prev != calls && served_of(place->prev)->m.id >= m->id)
        place = place->prev;
    while (place->prev != calls && served_of(place->prev)->m.id > m->after)
        forget_call(served_of(place->prev));
    return place;
}

static bool has_space(const kvi_server *s, const kvi_server_channel *channel,
                      const kvi_wire_channel_call *m, size_t len)
{
    size_t limit = s->budget->limit / CALLS_DIVISOR;
    size_t bytes = s->bytes + s->ops->call_bytes + len;

    /* An out-of-order call must leave memory for the earlier call that is still missing. */
    if (m->after > channel->last)
        return bytes <= limit / 2;
    return bytes <= limit || (m->after == 0 && (len <= SMALL_BODY || s->large_bytes == 0));
}

static int admit_call(kvi_server *s, kvi_server_channel *channel, const kvi_wire_channel_call *m,
                      kvi_list *place)
{
    kvi_served *call = NULL;
    int err;

    if (has_space(s, channel, m, m->body.len))
        call = kvi_mem_zalloc(s->mem, 1, s->ops->call_bytes + m->releases.len);
    if (!call)
        return KV_ENOMEM;
    *call = (kvi_served){.server = s, .channel = channel, .m = *m, .refs = 1};
    call->m.body = kvi_slice_of(NULL, 0);
    call->m.releases.data = (uint8_t *)call + s->ops->call_bytes;
    if (m->releases.len > 0)
        memcpy((uint8_t *)call + s->ops->call_bytes, m->releases.data, m->releases.len);
    kvi_buf_init(&call->body, s->mem);
    err = s->ops->take(call, &channel->client, m->body);
    if (err) {
        kvi_served_unref(call);
        return err;
    }
    kvi_served_settle(call);
    kvi_list_push_back(place, &call->link);
    if (m->body.len > SMALL_BODY)
        s->invite_ns = 0;
    return KV_OK;
}

/** Answers a client's POLL about a call that was refused for lack of memory. If there is memory
 *  now, invites the client to resend the call. */
static void consider_inviting(kvi_server *s, const kvi_server_channel *channel,
                              const kvi_wire_channel_call *m)
{
    uint64_t now_ns = s->service->cluster->now_ns;

    if (now_ns < s->invite_ns || m->after > channel->last || !has_space(s, channel, m, m->limit)) {
        send_state(s, channel, m->id, KVI_WIRE_CHANNEL_REFUSED);
        return;
    }
    s->invite_ns = now_ns + INVITATION_NS;
    kvi_server_send(
        s, channel,
        &(kvi_wire_channel_answer){.id = m->id, .state = KVI_WIRE_CHANNEL_REFUSED, .more = true});
}

static void receive_call(kvi_server *s, kvi_server_channel *channel, const kvi_wire_channel_call *m)
{
    kvi_list *place = acknowledge(channel, m);
    kvi_served *known = place != &channel->calls ? served_of(place) : NULL;

    if (known && known->m.id == m->id) {
        known->m.after = kvi_min_u64(known->m.after, m->after);
        if (known->ended)
            s->ops->answer(known);
        else
            send_state(s, channel, m->id, KVI_WIRE_CHANNEL_RUNNING);
    } else if (m->id > channel->last && m->what == KVI_WIRE_CHANNEL_POLL && m->limit > 0) {
        consider_inviting(s, channel, m);
    } else if (m->id > channel->last && m->what >= KVI_WIRE_CHANNEL_OPEN &&
               admit_call(s, channel, m, place) != KV_OK) {
        send_state(s, channel, m->id, KVI_WIRE_CHANNEL_REFUSED);
    }
    begin_next_calls(s, channel);
}

static kvi_server_channel *open_channel(kvi_server *s, const kvi_service_peer *from,
                                        const kvi_wire_channel_call *m)
{
    static const char full[] = "it has no memory for another client: raise its kv_options.memory";
    kvi_server_channel *channel = NULL;

    if (kvi_map_count(&s->channels) < s->budget->limit / CHANNEL_SHARE)
        channel = kvi_mem_alloc(s->mem, sizeof *channel);
    if (!channel || kvi_map_insert(&s->channels, map_key(s, from->node), channel) != KV_OK) {
        kvi_mem_free(s->mem, channel);
        send_to(s, from->node,
                &(kvi_wire_channel_answer){
                    .id = m->id, .err = KV_EBUSY, .detail = kvi_slice_of_text(full)});
        return NULL;
    }
    *channel = (kvi_server_channel){.id = map_key(s, kvi_rng_next(&s->service->cluster->rng)) | 1,
                                    .client = *from,
                                    .value_max = kvi_min_size(m->limit, KVI_WIRE_VALUE_MAX),
                                    .opened_by = m->id};
    kvi_list_init(&channel->calls);
    kvi_map_init(&channel->handles, s->mem);
    kvi_budget_charge_lent(s->budget, KVI_BUDGET_WORK, 0, sizeof *channel);
    return channel;
}

static bool is_of(const kvi_server_channel *channel, const kvi_service_peer *from)
{
    return channel && channel->client.session_id == from->session_id &&
           channel->client.role == from->role;
}

/** Returns the channel that an OPEN message asks for, and creates it if needed. May return NULL. */
static kvi_server_channel *find_or_open(kvi_server *s, kvi_server_channel *old,
                                        const kvi_service_peer *from,
                                        const kvi_wire_channel_call *m)
{
    if (is_of(old, from) && m->id <= old->opened_by)
        return m->id == old->opened_by ? old : NULL;
    if (old)
        close_channel(s, old);
    return open_channel(s, from, m);
}

void kvi_server_receive(kvi_server *s, const kvi_service_peer *from, const kvi_wire_channel_call *m)
{
    kvi_server_channel *channel = kvi_map_find(&s->channels, map_key(s, from->node));

    if (s->stopped)
        return;
    if (m->what == KVI_WIRE_CHANNEL_OPEN) {
        channel = find_or_open(s, channel, from, m);
    } else if (!is_of(channel, from) || channel->id != m->channel) {
        if (m->what != KVI_WIRE_CHANNEL_CLOSE)
            send_to(
                s, from->node,
                &(kvi_wire_channel_answer){.channel = m->channel, .state = KVI_WIRE_CHANNEL_GONE});
        return;
    }
    if (!channel)
        return;
    channel->heard_ns = s->service->cluster->now_ns;
    if (m->what == KVI_WIRE_CHANNEL_CLOSE)
        close_channel(s, channel);
    else if (m->what == KVI_WIRE_CHANNEL_ACK)
        (void)acknowledge(channel, &(kvi_wire_channel_call){.least = m->least});
    else
        receive_call(s, channel, m);
}

/* --- time ------------------------------------------------------------------------------------- */

static void sweep_channels(kvi_server *s)
{
    const kvi_cluster *c = s->service->cluster;

    KVI_MAP_EACH_BACK(i, &s->channels) {
        kvi_server_channel *channel = kvi_map_at(&s->channels, i)->value;

        if (c->now_ns >= channel->heard_ns + 2 * KVI_CHANNEL_PROBE_NS &&
            c->session_id_of(c->user, channel->client.node) != channel->client.session_id) {
            close_channel(s, channel);
        } else if (c->now_ns >=
                   kvi_max_u64(channel->heard_ns, channel->probed_ns) + KVI_CHANNEL_PROBE_NS) {
            channel->probed_ns = c->now_ns;
            send_state(s, channel, 0, KVI_WIRE_CHANNEL_PROBE);
        }
    }
}

void kvi_server_tick(kvi_server *s)
{
    uint64_t now_ns = s->service->cluster->now_ns;

    if (kvi_map_count(&s->channels) == 0) {
        kvi_map_trim(&s->channels);
        return;
    }
    if (now_ns >= s->sweep_ns) {
        s->sweep_ns = now_ns + CHANNEL_SWEEP_NS;
        sweep_channels(s);
    }
    kvi_service_due(s->service, s->sweep_ns);
}

void kvi_server_stop(kvi_server *s)
{
    s->stopped = true;
    KVI_MAP_EACH_BACK(i, &s->channels) {
        kvi_server_channel *channel = kvi_map_at(&s->channels, i)->value;

        kvi_server_send(s, channel, &(kvi_wire_channel_answer){.state = KVI_WIRE_CHANNEL_GONE});
        close_channel(s, channel);
    }
    kvi_map_deinit(&s->channels);
    kvi_map_init(&s->channels, s->mem);
}
