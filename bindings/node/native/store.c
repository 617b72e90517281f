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

    addon_free_objects(s);
    if (s->space != s->db)
        kv_close(s->space);
    err = kv_close(s->db);
    s->db = s->space = NULL;
    return err;
}

static int choose_keyspace(store *s)
{
    const open_options *o = &s->options;

    if (o->keyspace)
        return kv_space(s->db, o->keyspace, o->has_policy ? &o->policy : NULL, &s->space);
    if (o->policy_conflict[0])
        return kv_fail(KV_ECONFLICT, o->policy_conflict);
    s->space = s->db;
    return KV_OK;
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
    return err != KV_OK ? err : choose_keyspace(s);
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
    return o->awaits_cluster ? attach_locked(s) : choose_keyspace(s);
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
                          (uv_handle_t *)&s->idle};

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

static void call_on_ready(store *s)
{
    napi_handle_scope scope = NULL;
    napi_value host = NULL, exception = NULL;

    napi_open_handle_scope(s->env, &scope);
    napi_get_reference_value(s->env, s->host, &host);
    if (napi_make_callback(s->env, s->context, host, addon_field(s->env, host, "onReady"), 0, NULL,
                           NULL) == napi_pending_exception &&
        napi_get_and_clear_last_exception(s->env, &exception) == napi_ok)
        napi_fatal_exception(s->env, exception);
    napi_close_handle_scope(s->env, scope);
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    call_on_ready(poll->data);
}

static void on_step_due(uv_timer_t *timer)
{
    call_on_ready(timer->data);
}

static void on_idle(uv_idle_t *idle)
{
    uv_idle_stop(idle);
    call_on_ready(idle->data);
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

static void queue_work(store *s, napi_async_execute_callback run);

static void on_attach_due(uv_timer_t *timer)
{
    store *s = timer->data;
    napi_handle_scope scope = NULL;

    uv_unref((uv_handle_t *)timer);
    napi_open_handle_scope(s->env, &scope);
    queue_work(s, open_in_pool);
    napi_close_handle_scope(s->env, scope);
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
    if (s->err == KV_OK)
        napi_resolve_deferred(env, s->promise, handle);
    else
        napi_reject_deferred(env, s->promise, addon_error(env, s->err, s->detail, NULL));
    free_if_unused(s);
}

static napi_value resource_name(napi_env env)
{
    napi_value name = NULL;

    napi_create_string_utf8(env, "libkv", NAPI_AUTO_LENGTH, &name);
    return name;
}

static void queue_work(store *s, napi_async_execute_callback run)
{
    if (napi_create_async_work(s->env, NULL, resource_name(s->env), run, on_work_done, s,
                               &s->work) == napi_ok)
        napi_queue_async_work(s->env, s->work);
}

static napi_value start_work(store *s, napi_async_execute_callback run)
{
    napi_value promise = NULL;

    if (napi_create_promise(s->env, &s->promise, &promise) == napi_ok)
        queue_work(s, run);
    return promise;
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
    napi_create_reference(env, host, 1, &s->host);
    napi_async_init(env, host, resource_name(env), &s->context);
    napi_add_async_cleanup_hook(env, on_environment_end, s, &s->hook);
    return start_work(s, open_in_pool);
}

/* close(store) */
napi_value addon_close(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    close_handles(s);
    return start_work(s, close_in_pool);
}
