/*
 * Pages of submitted requests; see the header for the contract.
 */
#include "api/page.h"

#include "api/check.h"
#include "api/result.h"

#define SUBMITTED_PAGE_BYTES ((size_t)64 << 10) /* a page ends when it reaches this size */

static int append_to_page(struct kv_result_private *held, const kv_entry *e)
{
    int err = kvi_buf_append(&held->copy, e->key.data, e->key.len);

    if (!err)
        err = kvi_buf_append(&held->copy, e->value.data, e->value.len);
    if (!err)
        err = kvi_buf_append(&held->values, &e->value, sizeof e->value);
    return err ? err : kvi_buf_append(&held->entries, e, sizeof *e);
}

/** Points the entries of a complete page to the copies of their keys and values. This is safe now
 *  that the buffer of those copies no longer moves. */
static void show_page(kv_result *r)
{
    kv_entry *entries = (kv_entry *)(void *)r->held->entries.data;
    kv_value *values = (kv_value *)(void *)r->held->values.data;
    const uint8_t *at = r->held->copy.data;

    for (uint32_t i = 0; i < r->count; i++) {
        entries[i].key.data = at;
        entries[i].value.data = values[i].data = at + entries[i].key.len;
        at += entries[i].key.len + values[i].len;
    }
    r->values = values;
    r->held->is_page = true;
}

int kvi_api_page_fill(kvi_api_submitted *call, kvi_api_move_fn *move, void *iter)
{
    kvi_api_object_call *c = kvi_api_object_call_of(call);
    kvi_api_store *s = call->space.store;
    kv_result *r = &c->result;
    kv_entry e = KV_ENTRY_INIT;
    int err = kvi_api_result_prepare(r, s);

    while (!err && r->count < c->limit &&
           r->held->copy.len + r->held->entries.len < SUBMITTED_PAGE_BYTES &&
           (err = move(iter, &e)) == KV_OK) {
        err = append_to_page(r->held, &e);
        c->skipped = err != KV_OK;
        r->count += !err;
    }
    r->flags = err == KV_ENOTFOUND ? KV_RESULT_LAST : 0;
    if (r->count == 0)
        return err;
    show_page(r);
    call->result_bytes = r->held->copy.cap + r->held->values.cap + r->held->entries.cap;
    return KV_OK;
}

int kv_result_entry(const kv_result *result, uint32_t index, kv_entry *entry)
{
    kv_entry own, *e = KVI_CURRENT_STRUCT(entry, &own);
    int err = kvi_api_check_not_null(e, "entry");

    if (!err)
        err = kvi_api_check_struct("kv_entry", e->size, sizeof *e, e->flags, KVI_API_ENTRY_FLAGS);
    if (err)
        return err;
    if (!result || result->size != sizeof *result || !result->held || !result->held->is_page)
        return kvi_error_set(KV_EINVAL, "result has no entries of a submitted iterator");
    if (index >= result->count)
        return kvi_error_set(KV_EINVAL, "index is %u, but the result has %u entries",
                             (unsigned)index, (unsigned)result->count);
    *e = ((const kv_entry *)(const void *)result->held->entries.data)[index];
    kvi_struct_copy_out(entry, e);
    return KV_OK;
}
