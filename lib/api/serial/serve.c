/*
 * Passes the calls of clients to the commit log, and keeps their snapshots; see the header for the
 * contract.
 */
#include "api/serial/serve.h"

#include "api/serial/serial.h"
#include "cluster/channel/channel.h"
#include "cluster/commits/commit_format.h"

static kvi_api_served *api_served_of(kvi_served *call)
{
    return KVI_CONTAINER_OF(call, kvi_api_served, base);
}

/** Records the result code of a call and, after an error, this thread's error message. */
static void set_outcome(kvi_api_served *c, int err)
{
    c->call.err = err;
    if (err)
        (void)snprintf(c->call.detail, sizeof c->call.detail, "%s", kvi_error_detail());
}

/* --- snapshots -------------------------------------------------------------------------------- */

typedef struct kept_view {
    kvi_server_handle handle;
    kvi_api_server *server;
    kvi_server_channel *channel;
    kvi_commit_view *view;
} kept_view;

static void release_view(kvi_server_handle *handle)
{
    kept_view *kept = KVI_CONTAINER_OF(handle, kept_view, handle);

    kept->server->snapshots--;
    kept->channel->snapshots--;
    kvi_commit_view_unref(kept->view);
    kvi_mem_free(kept->server->channels.mem, kept);
}

static int check_snapshots(const kvi_api_server *server, const kvi_server_channel *channel)
{
    if (channel->snapshots >= KVI_API_CLIENT_SNAPSHOTS_MAX)
        return kvi_error_set(KV_EBUSY,
                             "the client has %u snapshots, iterators and transactions open, which "
                             "is the fixed limit; end some first",
                             KVI_API_CLIENT_SNAPSHOTS_MAX);
    if (server->snapshots >= server->store->budget.limit / KVI_API_SNAPSHOT_SHARE)
        return kvi_error_set(KV_EBUSY,
                             "the clients of the member have %zu snapshots, iterators and "
                             "transactions open; end some, or raise its kv_options.memory",
                             server->snapshots);
    return KV_OK;
}

static int keep_snapshot(kvi_api_served *c)
{
    kvi_api_server *server = kvi_api_server_of(c);
    kvi_server_channel *channel = c->base.channel;
    int err = check_snapshots(server, channel);
    kept_view *kept = err ? NULL : kvi_mem_alloc(server->channels.mem, sizeof *kept);

    if (!kept || kvi_served_add_handle(&c->base, &kept->handle) != KV_OK) {
        kvi_mem_free(server->channels.mem, kept);
        return err ? err : kvi_error_set(KV_ENOMEM, "the member has no memory for a snapshot");
    }
    *kept = (kept_view){{release_view}, server, channel, kvi_commit_view_ref(c->call.view)};
    server->snapshots++;
    channel->snapshots++;
    c->kept = true;
    return KV_OK;
}

/** Gives *view a reference to the snapshot that a call names. */
static int find_view(const kvi_api_served *c, kvi_commit_view **view)
{
    kvi_server_handle *handle =
        kvi_server_find_handle(c->base.server, c->base.channel, c->base.m.handle);

    if (!handle || handle->release != release_view)
        return kvi_channel_lost_error(c->base.m.what);
    *view = kvi_commit_view_ref(KVI_CONTAINER_OF(handle, kept_view, handle)->view);
    return KV_OK;
}

/* --- the operations of writes ----------------------------------------------------------------- */

/** Returns the key that fences off a client's channel. Once that key exists, writes that arrive
 *  late through the channel are refused (channel.h). */
static kvi_slice fence_key(uint8_t key[KVI_API_OWN_KEY_MAX], uint64_t client, uint64_t channel)
{
    uint8_t name[sizeof client + sizeof channel];

    kvi_put_u64(name, client);
    kvi_put_u64(name + sizeof client, channel);
    return kvi_api_own_key(key, KVI_KEYSPACE_FENCE_KEY, kvi_slice_of(name, sizeof name));
}

static int append_api_writes(kvi_api_served *c, const kvi_api_writes *w)
{
    kvi_api_commit commit;
    int err;

    kvi_api_commit_init(&commit, kvi_api_server_of(c)->store, NULL);
    err = kvi_api_commit_set_writes(&commit, w);
    if (!err)
        err = kvi_buf_append(&c->base.body, commit.ops.data, commit.ops.len);
    c->call.op_count += commit.call.op_count;
    kvi_api_commit_deinit(&commit);
    return err;
}

static int make_request(kvi_api_served *c, kvi_slice body, const kvi_api_checked *checked)
{
    const kvi_wire_channel_call *m = &c->base.m;
    uint64_t client = c->base.channel->client.node;
    uint8_t key[KVI_API_OWN_KEY_MAX];
    kvi_api_space_change change;
    int err;

    if (m->what == KVI_WIRE_CHANNEL_FENCE) {
        const kvi_lsm_op put = {.kind = KVI_KIND_PUT_EXPIRING,
                                .key = fence_key(key, client, kvi_get_u64(body.data)),
                                .expires_ms = (int64_t)m->deadline_ms};

        return append_api_writes(c, &(kvi_api_writes){.ops = &put, .count = 1, .needed = true});
    }
    c->call.op_count = checked->op_count + 1;
    err = kvi_commit_op_append(&c->base.body,
                               &(kvi_commit_op){.kind = KVI_OP_IF_UNFENCED,
                                                .number = (int64_t)m->deadline_ms,
                                                .key = fence_key(key, client, m->channel)},
                               0);
    if (err || m->what == KVI_WIRE_CHANNEL_WRITE)
        return err ? err : kvi_buf_append(&c->base.body, body.data, body.len);
    if (m->what == KVI_WIRE_CHANNEL_CREATE)
        kvi_api_space_creation(&change, checked->name, &checked->record, m->limit);
    else
        kvi_api_space_removal(&change, checked->name, &checked->record);
    return append_api_writes(c, &change.writes);
}

/** Checks that the data that a transaction has read is unchanged in the latest state. Runs in a
 *  job. */
static int validate_reads(kvi_commit_call *call)
{
    const kvi_api_served *c = KVI_CONTAINER_OF(call, kvi_api_served, call);
    kvi_api_store *s = kvi_api_server_of(c)->store;
    kvi_field_reader r = kvi_field_reader_of(call->ops);
    kvi_lsm_read_set reads;
    kvi_key_pool pool;
    kvi_commit_op op;
    uint64_t unused;
    int err = KV_OK;

    kvi_key_pool_init(&pool, s->env.mem, &s->budget, s->txn_pools.each);
    kvi_lsm_read_set_init(&reads, s->lsm, &pool);
    reads.borrowed = &c->read_at->snapshot;
    (void)kvi_lsm_read_set_snapshot(&reads);
    while (!err && kvi_commit_op_next(&r, &op))
        if (op.kind == KVI_OP_IF_UNCHANGED)
            err = kvi_lsm_read_set_add(&reads, op.key, op.value);
    if (!err)
        err = kvi_lsm_read_set_compare(&reads, &unused);
    kvi_lsm_read_set_deinit(&reads);
    kvi_key_pool_deinit(&pool);
    return err;
}

/* --- the life of a call ----------------------------------------------------------------------- */

static int serve_take(kvi_served *call, const kvi_service_peer *from, kvi_slice body)
{
    kvi_api_served *c = api_served_of(call);
    size_t value_max = kvi_api_server_of(c)->store->value_max;
    kvi_wire_channel_call m = call->m;
    kvi_api_checked checked;

    kvi_list_init(&c->link);
    kvi_buf_init(&c->read, call->server->mem);
    c->value_max = call->channel->value_max;
    m.body = body;
    set_outcome(c, kvi_api_serve_check(&m, from->role, value_max, &checked));
    *call->server->service->denied += c->call.err == KV_EACCES;
    if (c->call.err)
        return KV_OK;
    c->call.changes = checked.changes;
    if (m.what >= KVI_WIRE_CHANNEL_FENCE)
        return make_request(c, body, &checked);
    return kvi_buf_set(&call->body, body.data, body.len);
}

/** Completes a read after the commit log has fixed its position among the commits. */
static int complete_read(kvi_api_served *c)
{
    const kvi_wire_channel_call *m = &c->base.m;
    int err = KV_OK;

    if (!c->base.channel || c->base.released)
        return kvi_error_set(KV_ECANCELED, "the client has given up the call");
    if (m->what == KVI_WIRE_CHANNEL_WATCH)
        return kvi_api_serve_watch(c);
    if (m->what == KVI_WIRE_CHANNEL_CHANGES)
        err = kvi_api_serve_changes(c);
    return err || m->keep == KVI_WIRE_KEEP_NEVER ? err : keep_snapshot(c);
}

static void served_done(kvi_commit_call *call)
{
    kvi_api_served *c = KVI_CONTAINER_OF(call, kvi_api_served, call);

    if (call->err == KV_ECANCELED)
        call->err = KV_EUNAVAILABLE; /* this member is closing; another may take the call */
    else if (!call->err && call->kind == KVI_COMMIT_READ)
        set_outcome(c, complete_read(c));
    if (call->kind == KVI_COMMIT_WRITE && !(call->err == KV_ECONFLICT && call->view)) {
        kvi_buf_deinit(&c->base.body);
        kvi_served_settle(&c->base);
    }
    kvi_commit_view_unref(c->read_at);
    c->read_at = NULL;
    kvi_served_end(&c->base, call->err != KV_OK);
}

static void serve_begin(kvi_served *served)
{
    kvi_api_served *c = api_served_of(served);
    const kvi_wire_channel_call *m = &served->m;
    kvi_commit_call *call = &c->call;

    if (!call->err && !kvi_channel_passes_log(m))
        set_outcome(c, find_view(c, &call->view));
    else if (!call->err && m->what == KVI_WIRE_CHANNEL_WRITE && m->handle != 0)
        set_outcome(c, find_view(c, &c->read_at));
    if (call->err || call->view) {
        kvi_served_end(served, call->err != KV_OK);
        return;
    }
    call->kind = m->what >= KVI_WIRE_CHANNEL_FENCE    ? KVI_COMMIT_WRITE
                 : m->what == KVI_WIRE_CHANNEL_FOLLOW ? KVI_COMMIT_FOLLOW
                                                      : KVI_COMMIT_READ;
    if (call->kind == KVI_COMMIT_WRITE)
        call->ops = kvi_buf_slice(&served->body);
    if (c->read_at) {
        call->base = c->read_at->position;
        call->validate = validate_reads;
    }
    call->wants_view = m->wants_current;
    call->timeout_ns = m->timeout_ms * KVI_MS_NS;
    call->done = served_done;
    kvi_commit_log_begin(kvi_api_server_of(c)->service.log, call);
}

static void serve_abandon(kvi_served *call)
{
    kvi_api_served *c = api_served_of(call);

    c->call.canceled = true;
    kvi_api_server_of(c)->cancels = true;
}

static void serve_deinit(kvi_served *call)
{
    kvi_commit_view_unref(api_served_of(call)->call.view);
}

/* --- the service ------------------------------------------------------------------------------ */

static kvi_api_server *server_of_service(kvi_service *self)
{
    return KVI_CONTAINER_OF(self, kvi_api_server, service);
}

static void server_receive(kvi_service *self, const kvi_service_peer *from,
                           const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_CHANNEL_CALL)
        kvi_server_receive(&server_of_service(self)->channels, from, &m->u.channel_call);
}

static void server_tick(kvi_service *self)
{
    kvi_api_server *server = server_of_service(self);

    kvi_server_tick(&server->channels);
    if (server->cancels) {
        server->cancels = false;
        kvi_commit_log_cancel_due(self->log);
    }
    kvi_api_serve_answers_tick(server);
    kvi_api_serve_watches_tick(server);
}

static void server_stop(kvi_service *self)
{
    kvi_server_stop(&server_of_service(self)->channels);
    kvi_api_serve_answers_tick(server_of_service(self));
}

int kvi_api_server_new(kvi_api_store *s, uint64_t seed, kvi_api_server **out)
{
    static const kvi_service_ops service_ops = {
        .receive = server_receive, .tick = server_tick, .stop = server_stop};
    static const kvi_server_ops ops = {.call_bytes = sizeof(kvi_api_served),
                                       .take = serve_take,
                                       .begin = serve_begin,
                                       .answer = kvi_api_serve_answer,
                                       .abandon = serve_abandon,
                                       .deinit = serve_deinit};
    kvi_api_server *server = kvi_mem_zalloc(s->env.mem, 1, sizeof *server);

    if (!server)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the calls of clients");
    server->store = s;
    server->service.ops = &service_ops;
    server->channels = (kvi_server){
        .service = &server->service, .ops = &ops, .mem = s->env.mem, .budget = &s->budget};
    kvi_server_init(&server->channels, seed);
    kvi_list_init(&server->unread);
    kvi_list_init(&server->quiet);
    kvi_list_init(&server->told);
    kvi_buf_init(&server->body, s->env.mem);
    kvi_buf_init(&server->copy, s->env.mem);
    *out = server;
    return KV_OK;
}

void kvi_api_server_free(kvi_api_server *server)
{
    if (!server)
        return;
    kvi_buf_deinit(&server->body);
    kvi_buf_deinit(&server->copy);
    kvi_mem_free(server->channels.mem, server);
}
