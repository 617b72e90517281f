/*
 * Submits requests, and collects their outcomes in one array for each step.
 *
 * A page is one buffer, because JavaScript makes strings faster than Node-API does. Each entry has
 * the lengths of its key and value as 32 bits in little-endian order, and then their bytes. The
 * last byte of the buffer is 1 if the iterator has ended. A key with siblings has one entry, as it
 * has one error in a get. libkv's page may end before the last of them, so a page can be empty.
 */
#include "addon.h"

#include <poll.h>
#include <string.h>

#define STEP_BUDGET_NS NS_PER_MS
#define WAIT_MS        1
#define ENTRY_HEAD     8u
#define HAS_SIBLINGS   0xffffffffu /* in place of the length of a value, which then has no bytes */

/* What JavaScript wants of a result. src/native.js has the same numbers. */
enum { NOTHING, TEXT, BUFFER, PRESENCE, ENTRIES, KEYS, FORMS };

/* The outcomes of the step that runs on this thread. */
typedef struct outcomes {
    napi_env env; /* NULL: the outcomes are discarded */
    store *store;
    napi_value array;
    uint32_t length;
} outcomes;

static thread_local outcomes *collected;

static uint8_t *put_length(uint8_t *at, size_t len)
{
    for (unsigned shift = 0; shift < 32; shift += 8)
        *at++ = (uint8_t)(len >> shift);
    return at;
}

static uint8_t *put_bytes(uint8_t *at, const void *data, size_t len)
{
    if (len > 0)
        memcpy(at, data, len);
    return at + len;
}

static kv_entry entry_of(const kv_result *page, uint32_t index, unsigned form)
{
    kv_entry e = KV_ENTRY_INIT;

    kv_result_entry(page, index, &e);
    if (form == KEYS || e.flags & KV_ENTRY_SIBLINGS)
        e.value.len = 0;
    return e;
}

static napi_value page_of(napi_env env, const kv_result *page, unsigned form)
{
    napi_value buffer = NULL;
    void *data = NULL;
    size_t size = 1;

    for (uint32_t i = 0; i < page->count; i++) {
        kv_entry e = entry_of(page, i, form);

        if (!(e.flags & KV_ENTRY_MORE_SIBLINGS))
            size += ENTRY_HEAD + e.key.len + e.value.len;
    }
    if (napi_create_buffer(env, size, &data, &buffer) != napi_ok)
        return NULL;
    uint8_t *at = data;

    for (uint32_t i = 0; i < page->count; i++) {
        kv_entry e = entry_of(page, i, form);

        if (e.flags & KV_ENTRY_MORE_SIBLINGS)
            continue;
        at = put_length(at, e.key.len);
        at = put_length(at, e.flags & KV_ENTRY_SIBLINGS ? HAS_SIBLINGS : e.value.len);
        at = put_bytes(at, e.key.data, e.key.len);
        at = put_bytes(at, e.value.data, e.value.len);
    }
    *at = (page->flags & KV_RESULT_LAST) != 0;
    return buffer;
}

/* Converts the result of a request. Returns false if *out is an error. */
static bool outcome_of(napi_env env, int err, const kv_result *r, unsigned form, napi_value *out)
{
    if (form == PRESENCE && (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS)) {
        napi_get_boolean(env, err != KV_ENOTFOUND, out);
    } else if (err == KV_ENOTFOUND || (err == KV_OK && form == NOTHING)) {
        napi_get_undefined(env, out);
    } else if (err != KV_OK) {
        *out = addon_error(env, err, kv_error_detail(), r);
        return false;
    } else if (form == TEXT) {
        napi_create_string_utf8(env, r->values->len ? r->values->data : "", r->values->len, out);
    } else {
        *out = form == BUFFER ? addon_copy(env, r->values->data, r->values->len)
                              : page_of(env, r, form);
    }
    if (*out)
        return true;
    napi_get_and_clear_last_exception(env, out);
    *out = addon_error(env, KV_ENOMEM, "no memory for the result in JavaScript", NULL);
    return false;
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    outcomes *o = collected;
    int32_t id = (int32_t)((uintptr_t)user / FORMS);
    napi_value label = NULL, outcome = NULL;

    (void)ticket;
    if (!o) /* kv_close() cancels the request, and no JavaScript is left to be told. */
        return;
    o->store->pending--;
    if (!o->env)
        return;
    bool ok = outcome_of(o->env, err, result, (unsigned)((uintptr_t)user % FORMS), &outcome);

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
    if (o.store->pending == 0)
        uv_unref((uv_handle_t *)&o.store->poll);
    if (err != KV_OK)
        return addon_throw(env, err);
    addon_schedule_step(o.store);
    return o.array;
}

/* Reads the options of a write, or the snapshot of a get. */
static void read_op(napi_env env, napi_value from, kv_op *op)
{
    napi_valuetype type = napi_undefined;

    napi_typeof(env, from, &type);
    if (type == napi_external) {
        op->snapshot = ((const object *)addon_pointer(env, from))->snapshot;
    } else if (type == napi_object) {
        op->durability = addon_durability(env, from);
        op->flags = addon_flag(env, addon_field(env, from, "overwrite")) ? KV_OVERWRITE : 0;
        op->ttl_ms = addon_number(env, addon_field(env, from, "ttl"));
        op->context = addon_buffer(env, addon_field(env, from, "context"));
    }
}

/* submit(store, id, call, form, subject, argument, op) */
napi_value addon_submit(napi_env env, napi_callback_info info)
{
    napi_value args[7], accepted = NULL;
    kv_request r = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    bytes key, value;

    addon_arguments(env, info, 7, args);
    store *s = addon_pointer(env, args[0]);
    uintptr_t user = (uintptr_t)(addon_number(env, args[1]) * FORMS + addon_number(env, args[3]));
    const object *o = addon_pointer(env, args[4]);
    int key_err = addon_bytes_init(&key, env, args[4]);
    int err = addon_bytes_init(&value, env, args[5]);

    r.call = (uint8_t)addon_number(env, args[2]);
    r.key = key.slice;
    r.value = value.slice;
    r.batch = o ? o->batch : NULL;
    if (o && o->iter) {
        r.iter = o->iter;
        r.limit = addon_number(env, args[5]);
    } else {
        read_op(env, args[6], &op);
        r.op = &op;
    }
    if (err == KV_OK)
        err = key_err != KV_OK ? key_err : kv_submit(s->space, &r, on_done, (void *)user, NULL);
    addon_bytes_deinit(&key);
    addon_bytes_deinit(&value);
    /* Backpressure ends when a request completes, so it is an error if none is pending. */
    if (err != KV_OK && (err != KV_EBUSY || s->pending == 0))
        return addon_throw_for_key(env, err, r.key.len);
    if (err == KV_OK && s->pending++ == 0)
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

    read_op(env, args[3], &op);
    op.flags = flags;
    if (err == KV_OK)
        err =
            kv_get(s->space, key.slice.data, key.slice.len, &op, form == PRESENCE ? NULL : &result);
    if ((flags & KV_NO_WAIT) && err != KV_OK && err != KV_ENOTFOUND)
        napi_get_null(env, &outcome);
    else if (err == KV_ETOOBIG)
        addon_throw_for_key(env, err, key.slice.len);
    else if (!outcome_of(env, err, &result, form, &outcome))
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
