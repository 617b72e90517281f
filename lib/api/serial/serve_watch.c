/*
 * The member's part of a client's watch; see serve.h for the contract.
 *
 * The client runs the rounds of reads (client/client_watch.h). The member only follows the change
 * feed of the watched range, and tells the client when the feed has changes. The message may be
 * lost, so it is repeated until the client takes the changes.
 */
#include "api/ordered/watch_feed.h"
#include "api/serial/serve.h"
#include "api/watch.h"
#include "cluster/commits/commit_format.h"
#include "system/base/retry.h"

/* Limit of the changed keys in one answer. If they take more bytes, the client lists the whole
 * watched range instead. */
#define CHANGED_BYTES_MAX ((size_t)256 << 10)

static const kvi_backoff remind_backoff = {200 * KVI_MS_NS, 3 * KVI_SECOND_NS, false};

typedef struct served_watch {
    kvi_server_handle handle;
    kvi_api_server *server;
    const kvi_server_channel *channel;
    uint64_t id;
    kvi_api_follower follower;
    kvi_list link;
    kvi_retry reminder;
} served_watch;

static void release_watch(kvi_server_handle *handle)
{
    served_watch *w = KVI_CONTAINER_OF(handle, served_watch, handle);
    kvi_api_store *s = w->server->store;

    kvi_list_remove(&w->link);
    if (w->follower.feed)
        kvi_api_feed_leave(s, &w->follower);
    kvi_api_watch_free(s, w, sizeof *w);
}

int kvi_api_serve_watch(kvi_api_served *c)
{
    kvi_api_server *server = kvi_api_server_of(c);
    served_watch *w;
    void *block;
    int err = kvi_api_watch_alloc(server->store, sizeof *w, &block);

    if (err)
        return err;
    w = block;
    *w = (served_watch){.handle = {release_watch},
                        .server = server,
                        .channel = c->base.channel,
                        .id = c->base.m.id};
    kvi_list_push_back(&server->quiet, &w->link);
    err = kvi_api_feed_follow(server->store, &w->follower, kvi_buf_slice(&c->base.body),
                              c->base.m.prefix);
    if (!err)
        err = kvi_served_add_handle(&c->base, &w->handle);
    if (err)
        release_watch(&w->handle);
    c->kept = !err;
    return err;
}

/** Encodes the changed keys from kvi_api_feed_take_keys() into body. Returns false if they do not
 *  fit into an answer. */
static bool encode_changed(const kvi_buf *keys, kvi_buf *body)
{
    kvi_slice key;

    if (keys->len > CHANGED_BYTES_MAX)
        return false;
    for (size_t at = 0; kvi_api_feed_next_key(keys, &at, &key);)
        if (kvi_commit_string_append(body, key) != KV_OK)
            return false;
    return true;
}

int kvi_api_serve_changes(kvi_api_served *c)
{
    kvi_api_server *server = kvi_api_server_of(c);
    kvi_server_handle *handle =
        kvi_server_find_handle(&server->channels, c->base.channel, c->base.m.handle);
    kvi_commit_view *view;
    served_watch *w;
    kvi_buf keys;

    if (!handle || handle->release != release_watch)
        return kvi_error_set(KV_EINVAL, "the call of the client names no watch");
    view = kvi_commit_view_new(server->service.log);
    if (!view)
        return KV_ENOMEM;
    w = KVI_CONTAINER_OF(handle, served_watch, handle);
    c->space = kvi_api_space_of_key(w->follower.feed->range.key);
    kvi_buf_init(&keys, server->channels.mem);
    c->missed = !kvi_api_feed_take_keys(server->store, &w->follower, CHANGED_BYTES_MAX, &keys,
                                        &view->snapshot) ||
                !encode_changed(&keys, &c->base.body);
    kvi_buf_deinit(&keys);
    if (c->missed)
        kvi_buf_deinit(&c->base.body);
    kvi_served_settle(&c->base);
    kvi_commit_view_unref(c->call.view);
    c->call.view = view;
    kvi_list_remove(&w->link);
    kvi_list_push_back(&server->quiet, &w->link);
    return KV_OK;
}

static void tell_news(kvi_api_server *server, served_watch *w)
{
    kvi_server_send(&server->channels, w->channel,
                    &(kvi_wire_channel_answer){.id = w->id, .state = KVI_WIRE_CHANNEL_NEWS});
    kvi_retry_tried(&w->reminder, remind_backoff, server->service.cluster->now_ns);
}

static void remind(kvi_api_server *server)
{
    uint64_t now_ns = server->service.cluster->now_ns;

    server->remind_ns = now_ns + remind_backoff.first_ns;
    KVI_LIST_EACH(l, &server->told) {
        served_watch *w = KVI_CONTAINER_OF(l, served_watch, link);

        if (kvi_retry_is_due(&w->reminder, now_ns))
            tell_news(server, w);
    }
}

/** Returns a number that rises after the watches' change feeds have seen a write. The engine's
 *  sequence number would not do, because a job's thread may raise it before the feeds see the
 *  write. */
static uint64_t progress_of(const kvi_api_server *server)
{
    return kvi_lsm_last_seq(server->store->lsm) +
           kvi_commit_log_stats_of(server->service.log).applied;
}

void kvi_api_serve_watches_tick(kvi_api_server *server)
{
    uint64_t seq = kvi_list_empty(&server->quiet) ? 0 : progress_of(server);

    if (seq != server->watched_seq) {
        server->watched_seq = seq;
        KVI_LIST_EACH_SAFE(l, &server->quiet) {
            served_watch *w = KVI_CONTAINER_OF(l, served_watch, link);

            if (!kvi_api_feed_has_news(&w->follower))
                continue;
            kvi_list_remove(l);
            kvi_list_push_back(&server->told, l);
            kvi_retry_reset(&w->reminder);
            tell_news(server, w);
        }
    }
    if (kvi_list_empty(&server->told))
        return;
    if (server->service.cluster->now_ns >= server->remind_ns)
        remind(server);
    kvi_service_due(&server->service, server->remind_ns);
}
