/* Submits requests, and collects their outcomes in one array for each step. */
#include "addon.h"

#include <poll.h>

#define STEP_BUDGET_NS NS_PER_MS
#define WAIT_MS        1

/* The outcomes of the step that runs on this thread. */
typedef struct outcomes {
    napi_env env; /* NULL: the outcomes are discarded */
    store *store;
    napi_value array;
    uint32_t length;
} outcomes;

static thread_local outcomes *collected;

static uint32_t *counter_of(store *s, unsigned form)
{
    return form == EVENT ? &s->watching : &s->pending;
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    outcomes *o = collected;
    int32_t id = (int32_t)((uintptr_t)user / FORMS);
    unsigned form = (unsigned)((uintptr_t)user % FORMS);
    napi_value label = NULL, outcome = NULL;

    (void)ticket;
    if (!o) /* kv_close() cancels the request, and no JavaScript is left to be told. */
        return;
    (*counter_of(o->store, form))--;
    if (!o->env)
        return;
    bool ok = addon_outcome(o->env, err, result, form, &outcome);

    napi_create_int32(o->env, ok ? id : ~id, &label);
    napi_set_element(o->env, o->array, o->length++, label);
    napi_set_element(o->env, o->array, o->length++, outcome);
}

static void wait_for_work(const store *s)
{
    struct pollfd ready = {.fd = kv_pollfd(s->db), .events = POLLIN};

    poll(&ready, 1, WAIT_MS);
}

/* wait(store) */
napi_value addon_wait(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;

    addon_arguments(env, info, 1, &handle);
    wait_for_work(addon_pointer(env, handle));
    return NULL;
}

void addon_finish_requests(store *s)
{
    outcomes discarded = {.store = s};

    collected = &discarded;
    while (s->pending > 0 && kv_step(s->db, STEP_BUDGET_NS) == KV_OK && s->pending > 0)
        wait_for_work(s);
    collected = NULL;
}

/* step(store) */
napi_value addon_step(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;
    outcomes o = {.env = env};

    addon_arguments(env, info, 1, &handle);
    o.store = addon_pointer(env, handle);
    napi_create_array(env, &o.array);
    collected = &o;
    int err = kv_step(o.store->db, STEP_BUDGET_NS);

    collected = NULL;
    if (o.store->pending + o.store->watching == 0)
        uv_unref((uv_handle_t *)&o.store->poll);
    if (err != KV_OK)
        return addon_throw(env, err);
    addon_schedule_step(o.store);
    return o.array;
}

/* Reads the options of a write. */
static void read_settings(napi_env env, napi_value from, kv_op *op)
{
    napi_valuetype type = napi_undefined;

    napi_typeof(env, from, &type);
    if (type != napi_object)
        return;
    op->durability = addon_durability(env, from);
    op->flags = (uint32_t)addon_number(env, addon_field(env, from, "flags"));
    op->condition = (uint8_t)addon_number(env, addon_field(env, from, "condition"));
    op->ttl_ms = addon_number(env, addon_field(env, from, "ttl"));
    op->context = addon_buffer(env, addon_field(env, from, "context"));
}

/* Reads the snapshot or the transaction of a call. */
static void read_view(napi_env env, napi_value from, kv_op *op)
{
    const object *view = addon_pointer(env, from);

    if (view) {
        op->snapshot = view->snapshot;
        op->txn = view->txn;
    }
}

/* submit(store, id, call, form, subject, argument, settings, view) */
napi_value addon_submit(napi_env env, napi_callback_info info)
{
    napi_value args[8], accepted = NULL;
    kv_request r = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    bytes key, value;
    bool lossless;

    addon_arguments(env, info, 8, args);
    store *s = addon_pointer(env, args[0]);
    unsigned form = (unsigned)addon_number(env, args[3]);
    uintptr_t user = (uintptr_t)(addon_number(env, args[1]) * FORMS + form);
    const object *o = addon_pointer(env, args[4]);
    int key_err = addon_bytes_init(&key, env, args[4]);
    int err = addon_bytes_init(&value, env, args[5]);

    r.call = (uint8_t)addon_number(env, args[2]);
    r.key = key.slice;
    r.value = value.slice;
    r.batch = o ? o->batch : NULL;
    if (r.call == KV_REQUEST_ADD)
        napi_get_value_bigint_int64(env, args[5], &r.delta, &lossless);
    if (o && o->iter) {
        r.iter = o->iter;
        r.limit = addon_number(env, args[5]);
    } else if (o && o->watch) {
        r.watch = o->watch;
    } else {
        read_settings(env, args[6], &op);
        read_view(env, args[7], &op);
        r.op = &op;
    }
    if (err == KV_OK)
        err = key_err != KV_OK ? key_err : kv_submit(s->space, &r, on_done, (void *)user, NULL);
    addon_bytes_deinit(&key);
    addon_bytes_deinit(&value);
    /* Backpressure ends when a request completes, so it is an error if none is pending. */
    if (err != KV_OK && (err != KV_EBUSY || s->pending == 0 || r.watch))
        return addon_throw_for_key(env, err, r.key.len);
    if (err == KV_OK && (*counter_of(s, form))++ == 0)
        uv_ref((uv_handle_t *)&s->poll);
    napi_get_boolean(env, err == KV_OK, &accepted);
    return accepted;
}

/* Makes a get for (store, form, key, snapshot). With KV_NO_WAIT, each failure returns null. */
static napi_value get(napi_env env, napi_callback_info info, uint32_t flags)
{
    napi_value args[4], outcome = NULL;
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    bytes key;

    addon_arguments(env, info, 4, args);
    const store *s = addon_pointer(env, args[0]);
    unsigned form = (unsigned)addon_number(env, args[1]);
    int err = addon_bytes_init(&key, env, args[2]);

    read_view(env, args[3], &op);
    op.flags = flags;
    if (err == KV_OK)
        err =
            kv_get(s->space, key.slice.data, key.slice.len, &op, form == PRESENCE ? NULL : &result);
    if ((flags & KV_NO_WAIT) && err != KV_OK && err != KV_ENOTFOUND)
        napi_get_null(env, &outcome);
    else if (err == KV_ETOOBIG)
        addon_throw_for_key(env, err, key.slice.len);
    else if (!addon_outcome(env, err, &result, form, &outcome))
        napi_throw(env, outcome);
    kv_result_free(&result);
    addon_bytes_deinit(&key);
    return outcome;
}

napi_value addon_get_sync(napi_env env, napi_callback_info info)
{
    return get(env, info, 0);
}

napi_value addon_get_now(napi_env env, napi_callback_info info)
{
    return get(env, info, KV_NO_WAIT);
}
