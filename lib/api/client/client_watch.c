/*
 * The calls and requests of a client's watch, and the timers of all watches; see the header for the
 * contract.
 */
#include "api/client/client_watch.h"

#include "api/result.h"

#define WATCH_PROBE_NS KVI_SECOND_NS
/* After its timeout, a call that waits for a watch event still waits this long for a running round
 * of reads, which may find one. */
#define ROUND_GRACE_NS (500 * KVI_MS_NS)
/* If the application does not read a watch for this long, the watch abandons its current round of
 * reads and releases its snapshot. */
#define ABSENT_NS      (5 * KVI_SECOND_NS)

static kvi_api_client_watch *side_of(const kv_watch *w)
{
    return w->client_side;
}

static size_t side_bytes(const kv_watch *w)
{
    return sizeof(kvi_api_client_watch) + KVI_API_PREFIX_MAX + w->key.len;
}

static bool uses_placed(const kv_watch *w)
{
    return !kvi_api_is_serial_client(w->space.store);
}

static void init_side(kvi_api_client_watch *w, kv_watch *watch)
{
    kvi_api_store *s = watch->space.store;
    uint8_t *key = (uint8_t *)(w + 1);

    w->of = watch;
    w->space = watch->space;
    kvi_api_set_prefix(&w->space);
    memcpy(key, w->space.prefix, w->space.prefix_len);
    memcpy(key + w->space.prefix_len, watch->key.data, watch->key.len);
    w->key = kvi_slice_of(key, w->space.prefix_len + watch->key.len);
    w->result = (kv_result)KV_RESULT_INIT;
    w->has_missed = watch->side && (watch->flags & KV_WATCH_CHANGES);
    kvi_list_init(&w->link);
    kvi_list_init(&w->woken);
    kvi_buf_init(&w->asked, s->env.mem);
    kvi_buf_init(&w->answered, s->env.mem);
    kvi_buf_init(&w->listed, s->env.mem);
    kvi_watch_rounds_init(&w->rounds, &s->watches.memory, w->key, watch->flags, watch->memory);
}

/** Allocates the watch's state for a KV_SERIALIZABLE cluster, unless it exists. Fails with
 *  KV_ENOMEM, or with KV_ECANCELED if the watch is closed. */
static int need_side(kv_watch *watch)
{
    kvi_api_store *s = watch->space.store;
    void *side = NULL;
    int err = side_of(watch) ? KV_OK : kvi_api_watch_alloc(s, side_bytes(watch), &side);

    if (!side)
        return err;
    init_side(side, watch);
    kvi_os_mutex_lock(&s->calls.lock);
    if (!watch->closed)
        watch->client_side = side;
    kvi_os_mutex_unlock(&s->calls.lock);
    if (side_of(watch))
        return KV_OK;
    kvi_api_watch_free(s, side, side_bytes(watch));
    return kvi_error_set(KV_ECANCELED, "the watch was closed");
}

/* --- readers ---------------------------------------------------------------------------------- */

static void end_reader(kvi_api_client_watch *w, int err)
{
    kvi_api_watch_reader *reader = w->reader;

    w->reader = NULL;
    w->left_ns = kvi_api_client_of(w->space.store)->service.cluster->now_ns;
    kvi_list_remove(&w->woken);
    reader->done(reader, err);
}

/** Passes the watch's next event to the call that waits for it. If there is none yet, notes when to
 *  try again. */
static void serve_reader(kvi_api_client *c, kvi_api_client_watch *w)
{
    uint64_t end_ns = w->reader->end_ns, due_ns = UINT64_MAX;
    int err = kvi_api_client_watch_read(w);

    if (err == KVI_PENDING && !w->rounds.failing && end_ns != UINT64_MAX)
        end_ns += ROUND_GRACE_NS;
    if (err == KV_ENOTFOUND)
        due_ns = kvi_api_client_watch_due_ns(w);
    if (err != KVI_PENDING && (err != KV_ENOTFOUND || w->reader->opens))
        end_reader(w, err);
    else if (c->service.cluster->now_ns >= end_ns)
        end_reader(w, KV_ENOTFOUND);
    else
        c->watches->due_ns = kvi_min_u64(c->watches->due_ns, kvi_min_u64(due_ns, end_ns));
}

static int start_watches(kvi_api_client *c)
{
    const kvi_mem *mem = c->store->env.mem;

    if (c->watches)
        return KV_OK;
    c->watches = kvi_mem_zalloc(mem, 1, sizeof *c->watches);
    if (!c->watches)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for watches");
    kvi_list_init(&c->watches->all);
    kvi_list_init(&c->watches->woken);
    kvi_map_init(&c->watches->subscribed, mem);
    return KV_OK;
}

static void begin_reader(kvi_api_client_watch *w, kvi_api_watch_reader *reader)
{
    kvi_api_client *c = kvi_api_client_of(w->space.store);
    int err = start_watches(c);

    w->reader = reader;
    if (err) {
        end_reader(w, err);
        return;
    }
    if (kvi_list_empty(&w->link))
        kvi_list_push_back(&c->watches->all, &w->link);
    serve_reader(c, w);
}

/* --- all watches ------------------------------------------------------------------------------ */

static kvi_api_client_watch *watch_at(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_api_client_watch, link);
}

void kvi_api_client_watches_news(kvi_api_client *c, uint64_t handle)
{
    kvi_api_client_watch *w = kvi_map_find(&c->watches->subscribed, handle);

    if (w) {
        w->news = true;
        kvi_api_client_watch_wake(w);
    }
    for (kvi_list *l = c->watches->all.next; handle == 0 && l != &c->watches->all; l = l->next)
        kvi_api_client_watch_wake(watch_at(l));
}

static void watches_probed(kvi_api_fetch *f, int err)
{
    kvi_api_client *c = f->user;
    uint64_t now_ns = c->service.cluster->now_ns;
    char detail[KVI_ERROR_DETAIL_MAX];

    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    c->watches->probing = false;
    c->watches->probe_ns = now_ns + WATCH_PROBE_NS;
    KVI_LIST_EACH(l, &c->watches->all) {
        kvi_api_client_watch *w = watch_at(l);

        if (w->fetching || w->err)
            continue;
        if (err && !w->rounds.failing) {
            kvi_api_client_watch_fail(w, kvi_error_set(err, "%s", detail));
            kvi_api_client_watch_wake(w);
        } else if (w->snap && !w->reader && now_ns >= w->left_ns + ABSENT_NS) {
            kvi_api_client_watch_put_back(w);
        }
    }
}

static void probe_for_watches(kvi_api_client *c)
{
    kvi_api_client_watches *ws = c->watches;

    if (ws->probing || kvi_list_empty(&ws->all))
        return;
    if (c->service.cluster->now_ns < ws->probe_ns) {
        kvi_service_due(&c->service, ws->probe_ns);
        return;
    }
    ws->probing = true;
    kvi_api_fetch_init(&ws->probe, c->store, KVI_WIRE_CHANNEL_GET, NULL);
    ws->probe.done = watches_probed;
    ws->probe.user = c;
    kvi_api_fetch_begin(&ws->probe);
}

void kvi_api_client_watches_tick(kvi_api_client *c)
{
    kvi_api_client_watches *ws = c->watches;

    if (c->service.cluster->now_ns >= ws->due_ns) {
        ws->due_ns = UINT64_MAX;
        KVI_LIST_EACH(l, &ws->all)
            kvi_api_client_watch_wake(watch_at(l));
    }
    while (!kvi_list_empty(&ws->woken)) {
        kvi_api_client_watch *w = KVI_LIST_FIRST(&ws->woken, kvi_api_client_watch, woken);

        kvi_list_remove(&w->woken);
        if (w->reader)
            serve_reader(c, w);
    }
    probe_for_watches(c);
    kvi_service_due(&c->service, ws->due_ns);
}

void kvi_api_client_watches_free(kvi_api_client *c)
{
    if (c->watches)
        kvi_map_deinit(&c->watches->subscribed);
    kvi_mem_free(c->store->env.mem, c->watches);
}

/* --- blocking calls --------------------------------------------------------------------------- */

typedef struct blocking_reader {
    kvi_api_owner_call owner;
    kvi_api_watch_reader reader;
    kvi_api_client_watch *side;
    uint64_t wait_ns;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
} blocking_reader;

static void blocking_reader_done(kvi_api_watch_reader *reader, int err)
{
    blocking_reader *b = KVI_CONTAINER_OF(reader, blocking_reader, reader);

    b->err = err;
    if (err && err != KV_ENOTFOUND)
        (void)snprintf(b->detail, sizeof b->detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&b->owner);
}

/* A notification of changes may still be in flight. So a blocking call always asks the member, and
 * finds every write that came before it. */
static void blocking_reader_arrived(kvi_post *post, kvi_node *n)
{
    blocking_reader *b = KVI_CONTAINER_OF(post, blocking_reader, owner.post);
    uint64_t now_ns = kvi_api_client_of(b->owner.store)->service.cluster->now_ns;

    (void)n;
    b->reader.end_ns = b->reader.opens ? UINT64_MAX : now_ns + b->wait_ns;
    b->side->news = true;
    begin_reader(b->side, &b->reader);
}

static int wait_as_reader(kv_watch *w, uint64_t wait_ns, bool opens, kv_result *result)
{
    blocking_reader b = {.owner.post = {.run = blocking_reader_arrived, .for_client = true},
                         .reader = {.result = result, .opens = opens, .done = blocking_reader_done},
                         .side = side_of(w),
                         .wait_ns = wait_ns};

    kvi_api_owner_call_post(w->space.store, &b.owner);
    return b.err && b.err != KV_ENOTFOUND ? kvi_error_set(b.err, "%s", b.detail) : b.err;
}

static int client_watch_next(kv_watch *w, uint64_t wait_ns, kv_result *result)
{
    int err = uses_placed(w) ? kvi_api_placed_watches.next(w, wait_ns, result) : KV_ENOTSUP;

    if (err != KV_ENOTSUP || uses_placed(w))
        return err;
    err = need_side(w);
    return err ? err : wait_as_reader(w, wait_ns, false, result);
}

/* --- submitted requests ----------------------------------------------------------------------- */

static void watch_request_done(kvi_api_watch_reader *reader, int err)
{
    kvi_api_client_watch *w = KVI_CONTAINER_OF(reader, kvi_api_client_watch, request);

    if (w->result.count > 0)
        w->call->result_bytes = w->result.held->copy.cap;
    kvi_api_placed_end(w->call, err);
}

static void cancel_watch_request(kvi_api_submitted *call)
{
    end_reader(side_of(call->watch), kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()"));
}

static bool client_watch_redirect(kvi_api_submitted *call)
{
    kvi_api_client_watch *w;
    int err;

    if (uses_placed(call->watch))
        return false;
    call->placed.cancel_elsewhere = cancel_watch_request;
    err = need_side(call->watch);
    if (err) {
        kvi_api_placed_end(call, err);
        return true;
    }
    w = side_of(call->watch);
    w->call = call;
    w->request = (kvi_api_watch_reader){&w->result, UINT64_MAX, false, watch_request_done};
    begin_reader(w, &w->request);
    return true;
}

static void watch_request_arrived(kvi_post *post, kvi_node *n)
{
    (void)n;
    (void)client_watch_redirect(KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin));
}

static bool client_watch_begin(kvi_api_submitted *call)
{
    if (uses_placed(call->watch))
        return kvi_api_placed_watches.begin(call);
    call->placed.begin = (kvi_post){.run = watch_request_arrived, .for_client = true};
    return kvi_node_post_locked(call->space.store->node, &call->placed.begin);
}

/* Moves the event out of the watch first, because the callback may submit the next request. */
static void client_watch_deliver(kvi_api_submitted *call)
{
    kvi_api_client_watch *w = side_of(call->watch);
    kv_result result = KV_RESULT_INIT;

    if (!call->placed.cancel_elsewhere) {
        kvi_api_placed_watches.deliver(call);
        return;
    }
    if (w) {
        result = w->result;
        w->result = (kv_result)KV_RESULT_INIT;
    }
    kvi_api_watch_call_back(call, kvi_api_request_code(&call->placed.request), &result);
    kv_result_free(&result);
}

/* --- opening and closing ---------------------------------------------------------------------- */

static void watch_close_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_client_watch *w = KVI_CONTAINER_OF(post, kvi_api_client_watch, close);

    (void)n;
    kvi_api_client_watch_stop(w);
    kvi_list_remove(&w->link);
    kvi_api_watch_unref(w->of);
}

static void client_watch_close(kv_watch *watch)
{
    kvi_api_client_watch *w = side_of(watch);

    if (watch->side)
        kvi_api_placed_watches.close(watch);
    if (!w)
        return;
    kvi_api_watch_ref(watch);
    w->close = (kvi_post){.run = watch_close_arrived, .for_client = true};
    kvi_node_post(watch->space.store->node, &w->close);
}

static void client_watch_free(kv_watch *watch)
{
    if (watch->side)
        kvi_api_placed_watches.free(watch);
    kvi_api_watch_free(watch->space.store, side_of(watch), side_bytes(watch));
}

int kvi_api_client_watch_open(kv_watch *w)
{
    static const kvi_api_watch_ops ops = {client_watch_next,    client_watch_begin,
                                          client_watch_deliver, client_watch_close,
                                          client_watch_free,    client_watch_redirect};
    enum kvi_api_client_mode mode = w->space.store->client_state.mode;
    kv_result unused = KV_RESULT_INIT;
    int err = mode == KVI_API_MODE_SERIAL ? KV_ENOTSUP : kvi_api_placed_watch_open(w);

    if (err == KV_ENOTSUP && !uses_placed(w)) {
        w->side = NULL;
        err = need_side(w);
    }
    if (err || mode == KVI_API_MODE_PLAIN)
        return err;
    w->ops = &ops;
    /* A watch with KV_WATCH_CHANGES does not list its range first, so the open waits until the
     * member has begun to collect the changed keys. If that subscription fails, the watch's first
     * round reports that changes were missed. */
    if ((w->flags & KV_WATCH_CHANGES) && !uses_placed(w) && need_side(w) == KV_OK) {
        side_of(w)->has_missed = false;
        if (wait_as_reader(w, 0, true, &unused) != KV_ENOTFOUND)
            side_of(w)->has_missed = true;
    }
    return KV_OK;
}
