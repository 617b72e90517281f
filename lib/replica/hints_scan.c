/*
 * Counts the stored hints after a start, and then continues the updates that have waited for the
 * counts; see hints.h for the contract.
 */
#include "base/check.h"
#include "base/error.h"
#include "replica/hints.h"
#include "replica/key.h"
#include "replica/page.h"

#define PAGE_LIMIT     1024u
#define PAGE_BYTES_MAX (UINT32_C(1) << 20)
#define RETRY_NS       KVI_SECOND_NS

static void reset(kvi_hints *h)
{
    h->count = h->bytes = 0;
    KVI_MAP_EACH(i, &h->owners) {
        kvi_hint_owner *o = kvi_map_at(&h->owners, i)->value;

        o->count = o->bytes = 0;
        o->oldest_ms = INT64_MAX;
    }
}

static void ended(kvi_hints *h, int err)
{
    h->counting = false;
    h->counted = err == KV_OK;
    kvi_buf_deinit(&h->entries);
    /* No retry while the store is closing. */
    h->retry_ns = err && err != KV_ECANCELED ? h->cluster->now_ns + RETRY_NS : UINT64_MAX;
    if (err && err != KV_ECANCELED)
        kvi_effects_log(h->effects, KV_LOG_WARN, "hints-not-counted",
                        kvi_log_text("error", kvi_error_name(err)),
                        kvi_log_number("retry_ms", RETRY_NS / KVI_MS_NS));
    while (!kvi_list_empty(&h->parked)) {
        kvi_update *u = KVI_LIST_FIRST(&h->parked, kvi_update, parked);

        kvi_list_remove(&u->parked);
        kvi_update_unpark(u, err);
    }
    if (!err)
        h->on_counted(h->handoff);
}

/* Counts one hint. An unreadable hint is logged, but neither counted nor delivered: it stays in the
 * store for inspection. */
static int count_one(kvi_hints *h, kvi_slice physical, kvi_slice value)
{
    uint64_t node = 0, token = 0, bytes = 0;
    int64_t made_ms = 0;
    uint32_t space = 0;
    kvi_slice key = {NULL, 0};

    if (kvi_key_parse_hint(physical, &node, &space, &token, &key) ||
        kvi_key_parse_hint_value(value, &made_ms, &bytes)) {
        kvi_effects_log(h->effects, KV_LOG_ERROR, "hint-damaged",
                        kvi_log_number("key_bytes", physical.len),
                        kvi_log_text("error", kvi_error_detail()));
        return KV_OK;
    }
    return kvi_hints_add_stored(h, node, made_ms, bytes);
}

static void next_page(kvi_hints *h);

static void page_done(kvi_store_scan *s)
{
    kvi_hints *h = KVI_CONTAINER_OF(s, kvi_hints, scan);
    kvi_page page;
    kvi_slice key, value;
    int err = s->err;

    if (!err) {
        kvi_page_begin(&page, &h->entries, s->count);
        while (!err && kvi_page_next(&page, &key, &value))
            err = count_one(h, key, value);
        if (!err)
            err = kvi_page_resume(&page, &h->from);
    }
    if (!err && s->more && s->count > 0)
        next_page(h);
    else
        ended(h, err);
}

static void next_page(kvi_hints *h)
{
    h->scan.from = kvi_buf_slice(&h->from);
    h->scan.to = kvi_buf_slice(&h->to);
    h->scan.limit = PAGE_LIMIT;
    h->scan.bytes_max = PAGE_BYTES_MAX;
    h->scan.entries = &h->entries;
    h->scan.done = page_done;
    h->effects->ops->scan(h->effects, &h->scan);
}

void kvi_hints_count(kvi_hints *h)
{
    static const uint8_t prefix[1] = {KVI_KEYSPACE_HINTS};

    if (h->counted || h->counting)
        return;
    reset(h);
    if (kvi_buf_set(&h->from, prefix, sizeof prefix) ||
        kvi_buf_set(&h->to, prefix, sizeof prefix)) {
        h->retry_ns = h->cluster->now_ns + RETRY_NS;
        return;
    }
    kvi_key_end(&h->to);
    h->counting = true;
    h->retry_ns = UINT64_MAX;
    next_page(h);
}
