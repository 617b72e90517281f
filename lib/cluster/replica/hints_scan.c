/*
 * Counts the stored hints after a start, and then continues the updates that have waited for the
 * counts; see hints.h for the contract.
 */
#include "cluster/replica/hints.h"
#include "cluster/replica/replica.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"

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
    kvi_pager_free_page(&h->pager);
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
    kvi_hints *h = KVI_CONTAINER_OF(s, kvi_hints, pager.scan);
    kvi_page page;
    kvi_slice key, value;
    int err = s->err;

    if (!err) {
        page = kvi_pager_page(&h->pager);
        while (!err && kvi_page_next(&page, &key, &value))
            err = count_one(h, key, value);
        if (!err)
            err = kvi_pager_resume(&h->pager, &page);
    }
    if (!err && s->more && s->count > 0)
        next_page(h);
    else
        ended(h, err);
}

static void next_page(kvi_hints *h)
{
    kvi_pager_read(&h->pager, h->effects, PAGE_LIMIT, PAGE_BYTES_MAX, page_done);
}

void kvi_hints_count(kvi_hints *h)
{
    static const uint8_t prefix[1] = {KVI_KEYSPACE_HINTS};

    if (h->counted || h->counting)
        return;
    reset(h);
    if (kvi_buf_set(&h->pager.from, prefix, sizeof prefix) ||
        kvi_buf_set(&h->pager.to, prefix, sizeof prefix)) {
        h->retry_ns = h->cluster->now_ns + RETRY_NS;
        return;
    }
    kvi_key_end(&h->pager.to);
    h->counting = true;
    h->retry_ns = UINT64_MAX;
    next_page(h);
}

void kvi_hints_recount(kvi_hints *h)
{
    h->recount = true;
}

/* Returns true if a recount is wanted and no update is in progress. A recount would miss the hints
 * that a running update has counted but not yet written. */
static bool may_recount(const kvi_replica *r)
{
    return r->hints.recount && r->hints.counted && r->updates->in_flight == 0;
}

static uint64_t count_due_ns(const void *module)
{
    const kvi_replica *r = module;

    /* The end of any update may allow the recount, so the due time must not be cached. */
    if (r->hints.recount)
        kvi_timers_invalidate(r->cluster);
    return may_recount(r) ? 0 : r->hints.retry_ns;
}

static void count_when_due(void *module)
{
    kvi_replica *r = module;

    if (may_recount(r))
        r->hints.recount = r->hints.counted = false;
    kvi_hints_count(&r->hints);
}

const kvi_timer kvi_hints_timer = {.due_ns = count_due_ns, .run = count_when_due};
