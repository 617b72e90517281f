/*
 * Opens and closes stores, and connects them to the event loop.
 *
 * A store is closed by the first of these: addon_close(), the end of its environment, or exit().
 * The last two end its requests, and block their thread until libkv's threads have ended.
 * The struct is freed when the store is closed, no work runs, and libuv has released its handles.
 */
#include "addon.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ATTACH_INTERVAL_MS 20

static thread_local store *stores;

static void set_outcome(store *s, int err)
{
    s->err = err;
    snprintf(s->detail, sizeof s->detail, "%s", err == KV_OK ? "" : kv_error_detail());
}

/* The caller holds the lock. Returns the result of the final sync. */
static int close_locked(store *s)
{
    int err;

    kv_watch_close(s->opened_watch);
    s->opened_watch = NULL;
    addon_free_objects(s);
    if (s->space != s->db)
        kv_close(s->space);
    err = kv_close(s->db);
    s->db = s->space = NULL;
    return err;
}

/* Completes the open if the store knows its cluster. Nothing can interrupt a blocking call, and a
   long one would delay exit() and occupy a thread of the pool. So a timer repeats this. */
static int attach_locked(store *s)
{
    kv_op briefly = KV_OP_INIT;

    briefly.timeout_ms = 1;
    int err = kv_wait_cluster(s->db, &briefly);

    if (err == KV_EUNAVAILABLE && uv_hrtime() < s->deadline_ns)
        return KV_OK;
    return err != KV_OK ? err : addon_choose_keyspace(s);
}

static int open_locked(store *s)
{
    const open_options *o = &s->options;
    uint64_t timeout_ms = o->store.timeout_ms ? o->store.timeout_ms : KV_TIMEOUT_DEFAULT_MS;
    int err = kv_open(o->path, &o->store, &s->db);

    if (err == KV_OK && kv_pollfd(s->db) < 0)
        err = kv_fail(KV_EMFILE, "no descriptor is left for the event loop");
    s->deadline_ns = uv_hrtime() + timeout_ms * NS_PER_MS;
    if (err != KV_OK)
        return err;
    return o->awaits_cluster ? attach_locked(s) : addon_choose_keyspace(s);
}

static void open_in_pool(napi_env env, void *data)
{
    store *s = data;

    (void)env;
    pthread_mutex_lock(&s->lock);
    if (!s->ending)
        set_outcome(s, s->db ? attach_locked(s) : open_locked(s));
    if (s->err != KV_OK)
        close_locked(s);
    pthread_mutex_unlock(&s->lock);
}

static void close_in_pool(napi_env env, void *data)
{
    store *s = data;

    (void)env;
    pthread_mutex_lock(&s->lock);
    set_outcome(s, close_locked(s));
    pthread_mutex_unlock(&s->lock);
}

static void close_for_good(store *s)
{
    pthread_mutex_lock(&s->lock);
    s->ending = true;
    close_locked(s);
    pthread_mutex_unlock(&s->lock);
}

static void free_if_unused(store *s)
{
    if (s->work || s->handles > 0 || s->db)
        return;
    if ((*s->link = s->next))
        s->next->link = s->link;
    napi_async_destroy(s->env, s->context);
    napi_delete_reference(s->env, s->host);
    napi_remove_async_cleanup_hook(s->hook);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

static void on_handle_closed(uv_handle_t *handle)
{
    store *s = handle->data;

    s->handles--;
    free_if_unused(s);
}

static void adopt_handle(store *s, uv_handle_t *handle)
{
    handle->data = s;
    s->handles++;
    uv_unref(handle);
}

/* This must precede the kv_close() of a store that is polled, which closes the descriptor. */
static void close_handles(store *s)
{
    uv_handle_t *all[] = {(uv_handle_t *)&s->poll, (uv_handle_t *)&s->timer,
                          (uv_handle_t *)&s->idle, (uv_handle_t *)&s->tick};

    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        if (all[i]->data && !uv_is_closing(all[i]))
            uv_close(all[i], on_handle_closed);
    }
}

static void on_environment_end(napi_async_cleanup_hook_handle hook, void *data)
{
    store *s = data;

    (void)hook;
    close_handles(s);
    close_for_good(s);
    free_if_unused(s);
}

/* process.exit() and uncaught exceptions end the workers, but run no cleanup hook of the main
   thread. OpenSSL's exit handler, which runs after this one, frees what libkv's threads use. */
static void on_process_exit(void)
{
    for (store *s = stores; s; s = s->next)
        close_for_good(s);
}

static void register_exit_handler(void)
{
    atexit(on_process_exit);
}

static void call_host(store *s, const char *function)
{
    napi_handle_scope scope = NULL;
    napi_value host = NULL, exception = NULL;

    napi_open_handle_scope(s->env, &scope);
    napi_get_reference_value(s->env, s->host, &host);
    if (napi_make_callback(s->env, s->context, host, addon_field(s->env, host, function), 0, NULL,
                           NULL) == napi_pending_exception &&
        napi_get_and_clear_last_exception(s->env, &exception) == napi_ok)
        napi_fatal_exception(s->env, exception);
    napi_close_handle_scope(s->env, scope);
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    call_host(poll->data, "onReady");
}

static void on_step_due(uv_timer_t *timer)
{
    call_host(timer->data, "onReady");
}

static void on_idle(uv_idle_t *idle)
{
    uv_idle_stop(idle);
    call_host(idle->data, "onReady");
}

void addon_schedule_step(store *s)
{
    int64_t due_ns = kv_next_deadline(s->db);

    /* Before libuv 1.45, a timer that keeps restarting itself without a delay starves all I/O. */
    if (due_ns == 0)
        uv_idle_start(&s->idle, on_idle);
    else if (due_ns > 0)
        uv_timer_start(&s->timer, on_step_due, ((uint64_t)due_ns + NS_PER_MS - 1) / NS_PER_MS, 0);
    else
        uv_timer_stop(&s->timer);
}

static void on_tick(uv_timer_t *tick)
{
    call_host(tick->data, "onTick");
}

/* tick(store) */
napi_value addon_tick(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    uv_ref((uv_handle_t *)&s->tick);
    uv_timer_start(&s->tick, on_tick, 1, 0);
    return NULL;
}

static void start_polling(store *s)
{
    uv_loop_t *loop = NULL;

    napi_get_uv_event_loop(s->env, &loop);
    if (uv_poll_init(loop, &s->poll, kv_pollfd(s->db)) != 0) {
        set_outcome(s, kv_fail(KV_ENOMEM, "the event loop cannot poll the store"));
        close_for_good(s);
        return;
    }
    adopt_handle(s, (uv_handle_t *)&s->poll);
    uv_poll_start(&s->poll, UV_READABLE, on_readable);
}

static void queue_work(store *s, napi_async_execute_callback run,
                       napi_async_complete_callback done);
static void on_work_done(napi_env env, napi_status status, void *data);

static void on_attach_due(uv_timer_t *timer)
{
    store *s = timer->data;
    napi_handle_scope scope = NULL;

    uv_unref((uv_handle_t *)timer);
    napi_open_handle_scope(s->env, &scope);
    queue_work(s, open_in_pool, on_work_done);
    napi_close_handle_scope(s->env, scope);
}

static void settle(store *s, napi_value result)
{
    if (s->err == KV_OK)
        napi_resolve_deferred(s->env, s->promise, result);
    else
        napi_reject_deferred(s->env, s->promise, addon_error(s->env, s->err, s->detail, NULL));
    free_if_unused(s);
}

/* Settles the promise of addon_open() or addon_close(), unless the open waits for its cluster. */
static void on_work_done(napi_env env, napi_status status, void *data)
{
    store *s = data;
    napi_value handle = NULL;

    (void)status;
    napi_delete_async_work(env, s->work);
    s->work = NULL;
    if (s->db && !s->space) {
        uv_ref((uv_handle_t *)&s->timer);
        uv_timer_start(&s->timer, on_attach_due, ATTACH_INTERVAL_MS, 0);
        return;
    }
    if (s->db)
        start_polling(s);
    if (s->db) {
        napi_create_external(env, s, NULL, NULL, &handle);
    } else {
        napi_get_undefined(env, &handle);
        close_handles(s);
    }
    settle(s, handle);
}

static napi_value resource_name(napi_env env)
{
    napi_value name = NULL;

    napi_create_string_utf8(env, "libkv", NAPI_AUTO_LENGTH, &name);
    return name;
}

static void queue_work(store *s, napi_async_execute_callback run, napi_async_complete_callback done)
{
    if (napi_create_async_work(s->env, NULL, resource_name(s->env), run, done, s, &s->work) ==
        napi_ok)
        napi_queue_async_work(s->env, s->work);
}

static napi_value start_work(store *s, napi_async_execute_callback run,
                             napi_async_complete_callback done)
{
    napi_value promise = NULL;

    if (napi_create_promise(s->env, &s->promise, &promise) == napi_ok)
        queue_work(s, run, done);
    return promise;
}

static void watch_in_pool(napi_env env, void *data)
{
    store *s = data;

    (void)env;
    pthread_mutex_lock(&s->lock);
    if (!s->ending)
        set_outcome(s, kv_watch_open(s->space, &s->watch_options, &s->opened_watch));
    pthread_mutex_unlock(&s->lock);
}

static void on_watch_opened(napi_env env, napi_status status, void *data)
{
    store *s = data;
    napi_value handle = NULL;

    (void)status;
    napi_delete_async_work(env, s->work);
    s->work = NULL;
    free(s->watch_key);
    if (s->ending)
        set_outcome(s, kv_fail(KV_ECANCELED, "the store is closed"));
    else if (s->err == KV_OK &&
             !(handle = addon_adopt(env, s, &(object){.watch = s->opened_watch})))
        set_outcome(s, kv_fail(KV_ENOMEM, "no memory for a watch"));
    s->opened_watch = NULL;
    settle(s, handle);
}

napi_value addon_open_watch_in_pool(store *s, const kv_watch_options *options)
{
    if (!(s->watch_key = malloc(options->key.len + 1)))
        return addon_throw(s->env, kv_fail(KV_ENOMEM, "no memory for a watch"));
    if (options->key.len > 0)
        memcpy(s->watch_key, options->key.data, options->key.len);
    s->watch_options = *options;
    s->watch_options.key.data = s->watch_key;
    return start_work(s, watch_in_pool, on_watch_opened);
}

/* open(host) */
napi_value addon_open(napi_env env, napi_callback_info info)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    store *s = calloc(1, sizeof *s);
    napi_value host = NULL;
    uv_loop_t *loop = NULL;

    if (!s)
        return addon_throw(env, kv_fail(KV_ENOMEM, "no memory for a store"));
    pthread_once(&once, register_exit_handler);
    addon_arguments(env, info, 1, &host);
    addon_read_options(env, host, &s->options);
    pthread_mutex_init(&s->lock, NULL);
    s->env = env;
    s->link = &stores;
    if ((s->next = stores))
        s->next->link = &s->next;
    stores = s;
    napi_get_uv_event_loop(env, &loop);
    uv_timer_init(loop, &s->timer);
    adopt_handle(s, (uv_handle_t *)&s->timer);
    uv_idle_init(loop, &s->idle);
    adopt_handle(s, (uv_handle_t *)&s->idle);
    uv_timer_init(loop, &s->tick);
    adopt_handle(s, (uv_handle_t *)&s->tick);
    napi_create_reference(env, host, 1, &s->host);
    napi_async_init(env, host, resource_name(env), &s->context);
    napi_add_async_cleanup_hook(env, on_environment_end, s, &s->hook);
    return start_work(s, open_in_pool, on_work_done);
}

/* close(store) */
napi_value addon_close(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    close_handles(s);
    return start_work(s, close_in_pool, on_work_done);
}
