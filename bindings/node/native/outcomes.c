/*
 * Converts the result of a request to the form that JavaScript wants. src/types.d.ts describes the
 * objects.
 *
 * A page is one buffer, because JavaScript makes strings faster than Node-API does. Each entry has
 * the lengths of its key and value as 32 bits in little-endian order, and then their bytes. The
 * last byte of the buffer is 1 if the iterator has ended. A key with siblings has one entry, as it
 * has one error in a get. libkv's page may end before the last of them, so a page can be empty.
 */
#include "addon.h"

#include <string.h>

#define ENTRY_HEAD   8u
#define HAS_SIBLINGS 0xffffffffu /* in place of the length of a value, which then has no bytes */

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

/* An event is a version with a key and a kind. */
static napi_value version_of(napi_env env, const kv_result *r, bool is_event)
{
    napi_value version = NULL, expires = NULL, kind = NULL;

    napi_create_object(env, &version);
    napi_create_int64(env, r->count > 0 ? r->values->expires_ms : 0, &expires);
    napi_create_uint32(env, r->event, &kind);
    const napi_property_descriptor fields[] = {
        {.utf8name = "values", .value = addon_copy_values(env, r)},
        {.utf8name = "context", .value = addon_copy(env, r->context.data, r->context.len)},
        {.utf8name = "expires", .value = expires},
        {.utf8name = "key", .value = is_event ? addon_copy(env, r->key.data, r->key.len) : NULL},
        {.utf8name = "kind", .value = kind},
    };
    size_t count = is_event ? 5 : 3;

    for (size_t i = 0; i < count; i++) {
        if (!fields[i].value)
            return NULL;
    }
    return napi_define_properties(env, version, count, fields) == napi_ok ? version : NULL;
}

/* Returns NULL if JavaScript has no memory for the result. */
static napi_value value_of(napi_env env, const kv_result *r, unsigned form)
{
    napi_value value = NULL;

    switch (form) {
    case TEXT:
        napi_create_string_utf8(env, r->values->len ? r->values->data : "", r->values->len, &value);
        return value;
    case BUFFER:
        return addon_copy(env, r->values->data, r->values->len);
    case VERSION:
    case EVENT:
        return version_of(env, r, form == EVENT);
    case CONTEXT:
        return addon_copy(env, r->context.data, r->context.len);
    case SUM:
        napi_create_bigint_int64(env, r->sum, &value);
        return value;
    default:
        return page_of(env, r, form);
    }
}

bool addon_outcome(napi_env env, int err, const kv_result *result, unsigned form, napi_value *out)
{
    if (form == PRESENCE && (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS)) {
        napi_get_boolean(env, err != KV_ENOTFOUND, out);
    } else if (err == KV_ENOTFOUND ? form != VERSION : err == KV_OK && form == NOTHING) {
        napi_get_undefined(env, out);
    } else if (err != KV_OK && err != KV_ENOTFOUND) {
        *out = addon_error(env, err, kv_error_detail(), result);
        return false;
    } else {
        *out = value_of(env, result, form);
    }
    if (*out)
        return true;
    napi_get_and_clear_last_exception(env, out);
    *out = addon_error(env, KV_ENOMEM, "no memory for the result in JavaScript", NULL);
    return false;
}
