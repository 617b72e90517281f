/*
 * Reads the copy for the answers to clients; see serve.h for the contract.
 */
#include "api/serial/serve.h"
#include "cluster/commits/commit_format.h"

#define ANSWER_BYTES  ((size_t)128 << 10) /* limit of an answer, unless its first entry is larger */
#define ANSWER_SHARE  16u /* an answer takes at most 1/16 of the client's limit for values */
#define BACKLOG_BYTES ((size_t)1 << 20) /* limit of the answers queued on a client's link */
#define BODY_KEPT     ((size_t)16 << 10)
#define READ_JOBS_MAX 4u
#define LINK_POLL_NS  (20 * KVI_MS_NS)

/** One attempt to read the data that answers a client's call. */
typedef struct answer_read {
    const kvi_api_served *call;
    kvi_api_store *store;
    const kvi_lsm_snapshot *at;
    bool memory_only; /* the functions return KVI_AGAIN instead of waiting for the disk */
    kvi_buf *body, *copy;
    kvi_wire_channel_answer *answer;
} answer_read;

static int check_space_exists(const answer_read *r, uint32_t space)
{
    const kv handle = {.store = r->store, .space = space};

    return space < KVI_KEYSPACE_NAMED
               ? KV_OK
               : kvi_api_check_not_dropped(&handle, r->at->seq, r->memory_only);
}

/** Appends an entry, or sets `more` if the answer is full. */
static int append_entry(const answer_read *r, const kvi_commit_op *entry)
{
    size_t bytes = entry->key.len + entry->value.len;
    size_t most = kvi_min_size(ANSWER_BYTES, r->call->value_max / ANSWER_SHARE);

    r->answer->more = r->body->len > 0 && r->body->len + bytes > most;
    if (r->answer->more)
        return KV_OK;
    if (bytes > kvi_commit_bytes_max(r->call->value_max))
        return kvi_error_set(KV_ETOOBIG,
                             "a value of %zu bytes is too large for the client; raise its "
                             "kv_options.memory, of which a value may take 1/8",
                             entry->value.len - KVI_KEYSPACE_VERSION_LEN);
    return kvi_commit_op_append(r->body, entry, 0);
}

static int read_value(const answer_read *r, kvi_slice key)
{
    const kvi_lsm_get get = {key, r->at->seq, r->at->now_ms, r->memory_only};
    kvi_lsm_value v;
    int err = kvi_lsm_get_value(r->store->lsm, &get, r->copy, &v);

    if (err == KV_ENOTFOUND) {
        err = check_space_exists(r, kvi_api_space_of_key(key));
        return err ? err : append_entry(r, &(kvi_commit_op){.kind = KVI_OP_DELETE});
    }
    if (err)
        return err;
    err = append_entry(r, &(kvi_commit_op){KVI_OP_PUT, v.expires_ms, {NULL, 0}, v.data});
    kvi_lsm_value_release(&v);
    return err;
}

/** Handles an error in the middle of an answer. If entries were read before it, they are sent, and
 *  the client meets the error in its next call. */
static int end_entries_before(const answer_read *r, int err)
{
    if (err >= 0 || r->body->len == 0)
        return err;
    r->answer->more = true;
    return KV_OK;
}

static int read_values(const answer_read *r, kvi_slice keys)
{
    kvi_field_reader asked = kvi_field_reader_of(keys);
    int err = KV_OK;

    while (!err && !r->answer->more && kvi_field_left(&asked) > 0)
        err = read_value(r, kvi_field_get_bytes(&asked, KVI_LSM_KEY_MAX));
    return end_entries_before(r, err);
}

static kvi_lsm_bounds bounds_in(kvi_slice body)
{
    kvi_field_reader r = kvi_field_reader_of(body);
    kvi_slice from = kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX);

    return (kvi_lsm_bounds){from, kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX)};
}

static int read_asked_page(const answer_read *r, const kvi_lsm_bounds *b)
{
    const kvi_wire_channel_call *m = &r->call->base.m;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = r->memory_only ? kvi_lsm_iter_open_cached(r->store->lsm, b, r->at->seq, &it)
                             : kvi_lsm_iter_open(r->store->lsm, b, r->at->seq, &it);

    if (err)
        return err;
    kvi_lsm_iter_set_time(it, r->at->now_ms);
    for (uint32_t count = 0; !err && !r->answer->more; count++) {
        err = m->reverse ? kvi_lsm_iter_prev(it, &e) : kvi_lsm_iter_next(it, &e);
        r->answer->more = !err && count > 0 && count >= m->limit;
        if (!err && !r->answer->more)
            err = append_entry(r, &(kvi_commit_op){KVI_OP_PUT, e.expires_ms, e.key, e.value});
    }
    kvi_lsm_iter_close(it);
    if (err == KV_ENOTFOUND)
        return r->body->len > 0 ? KV_OK : check_space_exists(r, kvi_api_space_of_key(b->from));
    return end_entries_before(r, err);
}

/** For KV_RETURN_CURRENT: reads the current value of the key whose write was refused. */
static int read_current(const answer_read *r, kvi_slice ops)
{
    kvi_field_reader asked = kvi_field_reader_of(ops);
    kvi_commit_op op = {0};

    while (kvi_commit_op_next(&asked, &op) && op.kind > KVI_OP_TOUCH)
        continue;
    return read_value(r, op.key);
}

static int read_answer(const answer_read *r)
{
    kvi_slice asked = kvi_buf_slice(&r->call->base.body);
    kvi_lsm_bounds b;
    int err;

    switch (r->call->base.m.what) {
    case KVI_WIRE_CHANNEL_GET:
        return read_values(r, asked);
    case KVI_WIRE_CHANNEL_PAGE:
        b = bounds_in(asked);
        return read_asked_page(r, &b);
    case KVI_WIRE_CHANNEL_ESTIMATE:
        b = bounds_in(asked);
        return r->memory_only ? KVI_AGAIN
                              : kvi_lsm_estimate(r->store->lsm, &b, &r->answer->numbers[0],
                                                 &r->answer->numbers[1]);
    case KVI_WIRE_CHANNEL_CHANGES:
        r->answer->numbers[0] = r->call->missed;
        err = check_space_exists(r, r->call->space);
        return err ? err : kvi_buf_set(r->body, asked.data, asked.len);
    case KVI_WIRE_CHANNEL_WRITE:
        return read_current(r, asked);
    default:
        return KV_OK;
    }
}

/* --- sending ---------------------------------------------------------------------------------- */

/** Returns the answer to a call, with the fields that the commit log has determined. */
static kvi_wire_channel_answer outcome_of(const kvi_api_served *c)
{
    const kvi_api_store *s = kvi_api_server_of(c)->store;
    const kvi_commit_call *call = &c->call;
    kvi_wire_channel_answer a = {.id = c->base.m.id, .err = call->err};

    if (call->err)
        a.detail = kvi_slice_of_text(call->detail);
    a.has_view = call->view && !call->err;
    a.view_ms = call->view ? (uint64_t)call->view->snapshot.now_ms : 0;
    a.durability = call->synced || !call->changes ? s->durability : KV_MEMORY;
    a.numbers[0] = c->base.m.what == KVI_WIRE_CHANNEL_OPEN ? s->value_max : call->version;
    a.numbers[1] = (uint64_t)call->sum;
    if (c->base.m.what == KVI_WIRE_CHANNEL_GET && call->view)
        a.numbers[0] = call->view->position;
    return a;
}

/** Sends the answer to a read call. The answer carries err, the result of the read, and this
 *  thread's error detail. body may be NULL. */
static void send_read(kvi_api_served *c, kvi_wire_channel_answer *a, int err, const kvi_buf *body)
{
    kvi_served *call = &c->base;

    if (!call->channel)
        return;
    if (err) {
        a->err = err;
        a->detail = kvi_slice_of_text(kvi_error_detail());
    } else if (body) {
        a->body = kvi_buf_slice(body);
    }
    /* A snapshot that is only needed for further pages is released if there are none. Only the
     * first answer decides on the release, because all resent answers must agree: the client may
     * get any of them. */
    if (c->kept && !c->was_read && !a->err && !a->more && call->m.keep == KVI_WIRE_KEEP_IF_MORE) {
        kvi_server_release_handle(call->server, call->channel, call->m.id);
        c->kept = false;
    }
    c->was_read = true;
    a->kept = c->kept;
    kvi_server_send(call->server, call->channel, a);
}

static void read_in_job(kvi_storage_job *job)
{
    kvi_api_served *c = KVI_CONTAINER_OF(job, kvi_api_served, job);
    kvi_api_store *s = kvi_api_server_of(c)->store;
    kvi_buf copy;

    kvi_buf_init(&copy, s->env.mem);
    c->read_err = read_answer(
        &(answer_read){c, s, &c->call.view->snapshot, false, &c->read, &copy, &c->answer});
    kvi_buf_deinit(&copy);
    if (c->read_err &&
        kvi_buf_set(&c->read, kvi_error_detail(), strlen(kvi_error_detail())) != KV_OK)
        kvi_buf_clear(&c->read);
}

static void end_answer(kvi_api_served *c)
{
    c->reading = false;
    kvi_served_unref(&c->base);
}

static void job_has_read(kvi_storage_job *job)
{
    kvi_api_served *c = KVI_CONTAINER_OF(job, kvi_api_served, job);

    kvi_api_server_of(c)->jobs--;
    if (c->read_err)
        kvi_error_note("%.*s", (int)c->read.len, c->read.len > 0 ? (const char *)c->read.data : "");
    send_read(c, &c->answer, c->read_err, &c->read);
    kvi_buf_deinit(&c->read);
    end_answer(c);
}

static bool waits_for_link(const kvi_api_served *c)
{
    const kvi_cluster *cluster = kvi_api_server_of(c)->service.cluster;

    return cluster->backlog_bytes(cluster->user, c->base.channel->client.node) > BACKLOG_BYTES;
}

/** Answers a call if all data that it reads is in memory. */
static bool answer_from_memory(kvi_api_served *c)
{
    kvi_api_server *server = kvi_api_server_of(c);
    kvi_wire_channel_answer a = outcome_of(c);
    int err = read_answer(&(answer_read){c, server->store, &c->call.view->snapshot, true,
                                         &server->body, &server->copy, &a});

    if (err != KVI_AGAIN)
        send_read(c, &a, err, &server->body);
    kvi_buf_clear(&server->body);
    if (server->body.cap > BODY_KEPT)
        kvi_buf_deinit(&server->body);
    return err != KVI_AGAIN;
}

void kvi_api_serve_answer(kvi_served *call)
{
    kvi_api_served *c = KVI_CONTAINER_OF(call, kvi_api_served, base);
    bool reads = c->call.wants_view ? c->call.err == KV_ECONFLICT : c->call.err == KV_OK;

    if (!reads || !c->call.view) {
        kvi_wire_channel_answer a = outcome_of(c);

        send_read(c, &a, KV_OK, NULL);
    } else if (c->reading) { /* without a reply, the client would assume a failure */
        kvi_server_send(
            call->server, call->channel,
            &(kvi_wire_channel_answer){.id = call->m.id, .state = KVI_WIRE_CHANNEL_RUNNING});
    } else if (waits_for_link(c) || !answer_from_memory(c)) {
        c->reading = true;
        kvi_served_ref(call);
        kvi_list_push_back(&kvi_api_server_of(c)->unread, &c->link);
    }
}

void kvi_api_serve_answers_tick(kvi_api_server *server)
{
    KVI_LIST_EACH_SAFE(l, &server->unread) {
        kvi_api_served *c = KVI_CONTAINER_OF(l, kvi_api_served, link);

        if (c->base.channel && server->jobs == READ_JOBS_MAX)
            continue;
        if (c->base.channel && waits_for_link(c)) {
            kvi_service_due(&server->service, server->service.cluster->now_ns + LINK_POLL_NS);
            continue;
        }
        kvi_list_remove(l);
        if (!c->base.channel) {
            end_answer(c);
            continue;
        }
        server->jobs++;
        c->answer = outcome_of(c);
        kvi_storage_job_begin(server->service.storage, &c->job, read_in_job, job_has_read);
    }
}
