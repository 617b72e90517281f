/* Converts values and errors between JavaScript and C, and registers the module's functions. */
#include "addon.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEY_MAX            65535u
#define UTF8_CHARACTER_MAX 4u

void addon_arguments(napi_env env, napi_callback_info info, size_t count, napi_value *out)
{
    napi_get_cb_info(env, info, &count, out, NULL, NULL);
}

napi_value addon_field(napi_env env, napi_value parent, const char *name)
{
    napi_value value = NULL;

    napi_get_named_property(env, parent, name, &value);
    return value;
}

uint64_t addon_number(napi_env env, napi_value value)
{
    double number = 0;

    napi_get_value_double(env, value, &number);
    if (number >= 0x1p64)
        return UINT64_MAX;
    return number > 0 ? (uint64_t)number : 0;
}

bool addon_flag(napi_env env, napi_value value)
{
    bool flag = false;

    napi_get_value_bool(env, value, &flag);
    return flag;
}

void *addon_pointer(napi_env env, napi_value value)
{
    void *pointer = NULL;

    napi_get_value_external(env, value, &pointer);
    return pointer;
}

static bool is_buffer(napi_env env, napi_value value)
{
    bool is = false;

    napi_is_buffer(env, value, &is);
    return is;
}

kv_slice addon_buffer(napi_env env, napi_value value)
{
    void *data = NULL;
    size_t len = 0;

    if (is_buffer(env, value))
        napi_get_buffer_info(env, value, &data, &len);
    return (kv_slice){data, len};
}

napi_value addon_copy(napi_env env, const void *data, size_t len)
{
    napi_value buffer = NULL;

    napi_create_buffer_copy(env, len, len ? data : "", NULL, &buffer);
    return buffer;
}

napi_value addon_copy_values(napi_env env, const kv_result *result)
{
    napi_value array = NULL;

    napi_create_array(env, &array);
    for (uint32_t i = 0; i < result->count; i++) {
        napi_value copy = addon_copy(env, result->values[i].data, result->values[i].len);

        if (napi_set_element(env, array, i, copy) != napi_ok)
            return NULL;
    }
    return array;
}

int addon_bytes_init(bytes *b, napi_env env, napi_value value)
{
    size_t len = 0;

    b->heap = NULL;
    if (napi_get_value_string_utf8(env, value, b->small, sizeof b->small, &len) != napi_ok) {
        b->slice = addon_buffer(env, value);
        return KV_OK;
    }
    b->slice = (kv_slice){b->small, len};
    /* The string is complete if there was room for another character. */
    if (len + UTF8_CHARACTER_MAX < sizeof b->small)
        return KV_OK;
    napi_get_value_string_utf8(env, value, NULL, 0, &len);
    if (!(b->heap = malloc(len + 1)))
        return kv_fail(KV_ENOMEM, "no memory to encode a string");
    napi_get_value_string_utf8(env, value, b->heap, len + 1, &len);
    b->slice = (kv_slice){b->heap, len};
    return KV_OK;
}

void addon_bytes_deinit(bytes *b)
{
    free(b->heap);
}

static void set_text(napi_env env, napi_value parent, const char *name, const char *text,
                     size_t len)
{
    napi_value value = NULL;

    napi_create_string_utf8(env, text, len, &value);
    napi_set_named_property(env, parent, name, value);
}

/* Returns NULL if Level has no code with the same meaning. */
static const char *level_code(int err)
{
    switch (err) {
    case KV_EINUSE:
    case KV_EOPEN:
        return "LEVEL_LOCKED";
    case KV_ECORRUPT:
        return "LEVEL_CORRUPTION";
    case KV_EIO:
    case KV_ENOSPC:
    case KV_EMFILE:
        return "LEVEL_IO_ERROR";
    case KV_ENOTSUP:
        return "LEVEL_NOT_SUPPORTED";
    case KV_EREADONLY:
        return "LEVEL_READONLY";
    case KV_EUNAVAILABLE:
        return "LEVEL_CONNECTION_LOST";
    default:
        return NULL;
    }
}

static void add_result(napi_env env, napi_value error, int err, const kv_result *result)
{
    napi_value value = NULL;

    if (err == KV_EUNCERTAIN) {
        napi_create_uint32(env, result->acks, &value);
        napi_set_named_property(env, error, "acks", value);
    } else if (err == KV_ESIBLINGS) {
        napi_set_named_property(env, error, "siblings", addon_copy_values(env, result));
        napi_set_named_property(env, error, "context",
                                addon_copy(env, result->context.data, result->context.len));
    }
}

napi_value addon_error(napi_env env, int err, const char *detail, const kv_result *result)
{
    const char *meaning = kv_strerror(err), *code = level_code(err);
    size_t name_len = strcspn(meaning, ":");
    napi_value message = NULL, error = NULL;
    char text[1280];

    snprintf(text, sizeof text, "%s (%s)", detail, meaning);
    napi_create_string_utf8(env, text, NAPI_AUTO_LENGTH, &message);
    napi_create_error(env, NULL, message, &error);
    set_text(env, error, "code", code ? code : meaning, code ? strlen(code) : name_len);
    set_text(env, error, "kvCode", meaning, name_len);
    if (result)
        add_result(env, error, err, result);
    return error;
}

napi_value addon_throw(napi_env env, int err)
{
    if (err != KV_OK)
        napi_throw(env, addon_error(env, err, kv_error_detail(), NULL));
    return NULL;
}

napi_value addon_throw_for_key(napi_env env, int err, size_t key_len)
{
    if (err != KV_ETOOBIG)
        return addon_throw(env, err);
    napi_value error = addon_error(env, err, kv_error_detail(), NULL);

    set_text(env, error, "code", key_len > KEY_MAX ? "LEVEL_INVALID_KEY" : "LEVEL_INVALID_VALUE",
             NAPI_AUTO_LENGTH);
    napi_throw(env, error);
    return NULL;
}

#ifdef __clang__ /* Node's macro defines a function that it does not declare */
#pragma clang diagnostic ignored "-Wmissing-prototypes"
#endif
NAPI_MODULE_INIT()
{
    static const napi_property_descriptor functions[] = {
        {.utf8name = "open", .method = addon_open},
        {.utf8name = "close", .method = addon_close},
        {.utf8name = "submit", .method = addon_submit},
        {.utf8name = "step", .method = addon_step},
        {.utf8name = "wait", .method = addon_wait},
        {.utf8name = "tick", .method = addon_tick},
        {.utf8name = "getSync", .method = addon_get_sync},
        {.utf8name = "getNow", .method = addon_get_now},
        {.utf8name = "snapshot", .method = addon_snapshot},
        {.utf8name = "iterator", .method = addon_iterator},
        {.utf8name = "seek", .method = addon_seek},
        {.utf8name = "batch", .method = addon_batch},
        {.utf8name = "batchAdd", .method = addon_batch_add},
        {.utf8name = "batchClear", .method = addon_batch_clear},
        {.utf8name = "transaction", .method = addon_transaction},
        {.utf8name = "watch", .method = addon_watch},
        {.utf8name = "free", .method = addon_free},
    };

    napi_define_properties(env, exports, sizeof functions / sizeof functions[0], functions);
    return exports;
}
