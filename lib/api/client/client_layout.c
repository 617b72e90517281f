/*
 * The operations of a client, and its mode (sharded or KV_SERIALIZABLE cluster); see layout.h for
 * the contract, and client.h for the design.
 */
#include "api/client/client.h"
#include "api/client/client_watch.h"

/* --- the mode --------------------------------------------------------------------------------- */

static void become_serial(kvi_api_store *s, uint64_t ttl_ms)
{
    /* Give the engine a time, so that it turns each time to live into a relative expiry
     * (kvi_lsm_expiry_after()). The commit log makes that expiry absolute at the commit. */
    kvi_lsm_give_time(s->lsm, 1, 0);
    s->client_state.ttl_ms = ttl_ms;
    s->client_state.mode = KVI_API_MODE_SERIAL;
}

static void become_plain(kvi_api_store *s)
{
    kvi_lsm_give_time(s->lsm, 0, 0);
    s->client_state.mode = KVI_API_MODE_PLAIN;
}

static kvi_api_client *client_of_service(kvi_service *self)
{
    return KVI_CONTAINER_OF(self, kvi_api_client, service);
}

static void client_adopted(kvi_service *self)
{
    kvi_api_client *c = client_of_service(self);
    kvi_api_client_state *state = &c->store->client_state;
    const kvi_ring *ring = self->cluster->ring;
    uint64_t ttl_ms = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->policy.ttl_ms;

    if (state->mode == KVI_API_MODE_SERIAL)
        c->mismatch = !kvi_ring_is_serializable(ring) || ttl_ms != state->ttl_ms;
    else if (state->mode == KVI_API_MODE_UNKNOWN && kvi_ring_is_serializable(ring))
        become_serial(c->store, ttl_ms);
    else if (state->mode == KVI_API_MODE_UNKNOWN)
        become_plain(c->store);
}

/* --- the service ------------------------------------------------------------------------------ */

static void client_receive(kvi_service *self, const kvi_service_peer *from,
                           const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_CHANNEL_ANSWER)
        kvi_channel_receive(&client_of_service(self)->channel, from, &m->u.channel_answer);
}

static void client_tick(kvi_service *self)
{
    kvi_api_client *c = client_of_service(self);

    c->knows_ring |= self->cluster->ring && c->store->client_state.mode != KVI_API_MODE_UNKNOWN;
    if (!kvi_list_empty(&c->held))
        kvi_api_client_release_held(c);
    if (!kvi_list_empty(&c->held))
        kvi_service_due(self, c->held_ns);
    if (!kvi_api_is_serial_client(c->store))
        return;
    if (c->watches)
        kvi_api_client_watches_tick(c);
    kvi_api_client_pages_resume(c);
    kvi_api_client_take_releases(c);
    kvi_channel_tick(&c->channel);
}

static void client_stop(kvi_service *self)
{
    kvi_api_client *c = client_of_service(self);

    c->stopped = true;
    kvi_api_client_release_held(c);
    kvi_channel_stop(&c->channel);
    kvi_api_client_pages_resume(c);
}

static void client_news(kvi_channel *channel, uint64_t handle)
{
    kvi_api_client *c = KVI_CONTAINER_OF(channel, kvi_api_client, channel);

    if (c->watches)
        kvi_api_client_watches_news(c, handle);
}

/* --- snapshots of the application ------------------------------------------------------------- */

static int client_reserve(kvi_api_store *s, const kv_op *op, kv_snap **turn)
{
    kvi_api_client_snap *snap = kvi_api_client_snap_new(s, KVI_WIRE_KEEP_ALWAYS, false);

    (void)op;
    if (!snap)
        return KV_ENOMEM;
    kvi_api_client_snap_reserve(snap);
    *turn = &snap->snap;
    return KV_OK;
}

static int client_await(kvi_api_store *s, const kv_op *op, kv_snap **turn)
{
    kvi_api_client_snap *snap = kvi_api_client_snap_new(s, KVI_WIRE_KEEP_ALWAYS, false);

    (void)op;
    if (!snap)
        return KV_ENOMEM;
    *turn = &snap->snap;
    return kvi_api_client_snap_await(snap);
}

static int client_outcome(const kv_snap *snap, bool waits)
{
    kvi_api_client_snap *own = kvi_api_client_snap_of(snap);

    return waits || own->state == KVI_API_SNAP_TAKEN ? kvi_api_client_snap_await(own) : KVI_PENDING;
}

/* --- the table -------------------------------------------------------------------------------- */

static void client_free(kvi_api_client *c)
{
    const kvi_mem *mem = c->store->env.mem;

    KVI_LIST_EACH_SAFE(l, &c->releases)
        kvi_mem_free(mem, KVI_CONTAINER_OF(l, kvi_channel_release, link));
    c->store->client_state.impl = NULL;
    kvi_mem_free(mem, c);
}

static int client_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
{
    static const kvi_service_ops service_ops = {client_receive, client_tick, client_adopted,
                                                client_stop};
    const kvi_ring_policy policy = kvi_api_policy_convert(set->policy);
    kvi_api_client *c = kvi_mem_zalloc(s->env.mem, 1, sizeof *c);
    int err;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a client", sizeof *c);
    c->store = s;
    c->service.ops = &service_ops;
    c->held_ns = UINT64_MAX;
    kvi_list_init(&c->releases);
    kvi_list_init(&c->held);
    kvi_list_init(&c->ready);
    kvi_list_init(&c->paused);
    kvi_channel_init(&c->channel, &c->service, s->env.mem);
    c->channel.news = client_news;
    s->context_seed = KVI_API_SERIAL_CONTEXT_SEED;
    s->service = &c->service;
    s->client_state.impl = c;
    s->client_state.mode = KVI_API_MODE_UNKNOWN;
    if (policy.mode == KV_SERIALIZABLE)
        become_serial(s, policy.ttl_ms);
    err = kvi_api_placed_open(s, set, ring_bits);
    if (err)
        client_free(c);
    return err;
}

static void client_close(kvi_api_store *s)
{
    kvi_api_placed_close(s);
    kvi_api_client_watches_free(kvi_api_client_of(s));
    client_free(kvi_api_client_of(s));
}

/* Only a sharded cluster has to wait for earlier requests. In a KV_SERIALIZABLE one, the channel
 * keeps all calls in order. */
static void client_follow(kvi_api_store *s, enum kvi_api_access access)
{
    if (s->client_state.mode == KVI_API_MODE_PLAIN)
        kvi_api_placed_follow(s, access);
}

/* Only a sharded cluster restricts the range of a range delete. If the client does not know yet
 * whether its cluster is sharded, client_batch.c checks the range later. */
static int client_check_delete_range(const kvi_api_store *s, const kv_range *range)
{
    return s->client_state.mode == KVI_API_MODE_PLAIN ? kvi_api_placed_check_delete_range(range)
                                                      : KV_OK;
}

static int take_estimate(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kv_size_estimate *estimate = f->target;

    if (!err) {
        estimate->keys = a->numbers[0];
        estimate->bytes = a->numbers[1];
    }
    return err;
}

static int client_estimate(kvi_api_store *s, const kvi_lsm_bounds *b, kv_size_estimate *out)
{
    kvi_api_fetch f;
    kvi_buf body;
    int err;

    kvi_buf_init(&body, s->env.mem);
    err = kvi_api_bounds_encode(&body, b->from, b->to);
    kvi_api_fetch_init(&f, s, KVI_WIRE_CHANNEL_ESTIMATE, NULL);
    f.call.m.body = kvi_buf_slice(&body);
    f.take = take_estimate;
    f.target = out;
    if (!err)
        err = kvi_api_fetch_run(&f);
    kvi_buf_deinit(&body);
    return err;
}

const kvi_api_layout *kvi_api_client_layout(void)
{
    static const kvi_api_layout layout = {
        .traits = {.in_cluster = true,
                   .node_runs_calls = true,
                   .data_is_remote = true,
                   .has_serial_prefix = true},
        .open = client_open,
        .close = client_close,
        .space_open = kvi_api_client_space_open,
        .space_drop = kvi_api_client_space_drop,
        .space_list = kvi_api_client_space_list,
        .watch_open = kvi_api_client_watch_open,
        .delete_range = kvi_api_client_delete_range,
        .batch = &kvi_api_client_batches,
        .reserve_snapshot = client_reserve,
        .await_snapshot = client_await,
        .free_snapshot = kvi_api_client_snap_free,
        .call_init = kvi_api_client_submitted_init,
        .call_deinit = kvi_api_client_submitted_deinit,
        .deliver = kvi_api_client_deliver,
        .follow = client_follow,
        .run = kvi_api_client_run,
        .run_many = kvi_api_client_run_many,
        .check_delete_range = client_check_delete_range,
        .iter = &kvi_api_client_iterators,
        .snapshot_outcome = client_outcome,
        .log_write = kvi_api_client_write,
        .log_prepare = kvi_api_client_prepare,
        .await_mode = kvi_api_client_await_mode,
        .estimate = client_estimate,
        KVI_API_PLACED_NODE_OPS,
    };

    return &layout;
}
