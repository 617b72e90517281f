/*
 * Draws the keys, ranges and values of a program's calls.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define KEY_BYTES 4u
#define TAG_BYTES 3u
#define SMALL_LEN 60u

void kvt_program_init_keys(kvt_program *p)
{
    static const char PREFIXES[KVT_GROUPS][TAG_BYTES + 1] = {"key", "{a}", "{b}", "{c}"};
    kvi_slice *keys = calloc(KVT_KEYS, sizeof *keys);
    uint8_t *bytes = calloc(KVT_KEYS, KEY_BYTES);

    KVI_ASSERT(keys && bytes);
    for (size_t i = 0; i < KVT_KEYS; i++) {
        uint8_t *key = bytes + i * KEY_BYTES;

        memcpy(key, PREFIXES[i / KVT_GROUP_KEYS], TAG_BYTES);
        key[TAG_BYTES] = (uint8_t)('0' + i % KVT_GROUP_KEYS);
        keys[i] = kvi_slice_of(key, KEY_BYTES);
    }
    kvt_history_init_on(&p->h, keys, bytes, KVT_KEYS, KVT_KEYSPACES, 0);
}

size_t kvt_draw_slot(kvt_program *p)
{
    size_t *recent = &p->recent[kvt_draw(p, KVT_COUNT(p->recent))];

    if (kvt_one_in(p, 4))
        *recent = kvt_draw(p, KVT_SLOTS);
    return *recent;
}

static bool is_in_range(const kv_range *r, kvi_slice key)
{
    return kvi_slice_has_prefix(key, r->prefix) && kvi_slice_cmp(key, r->from) >= 0 &&
           (r->to.len == 0 || kvi_slice_cmp(key, r->to) < 0);
}

kvt_span kvt_draw_span(kvt_program *p, bool wide)
{
    size_t slot = kvt_draw_slot(p), reach = wide ? KVT_KEYS / 2 : KVT_GROUP_KEYS / 2;
    kvt_span s = {.range = KV_RANGE_INIT, .space = (unsigned)(slot / KVT_KEYS), .wide = wide};
    size_t key = slot % KVT_KEYS, first = slot - key;

    if (!wide && key < KVT_GROUP_KEYS)
        key += KVT_GROUP_KEYS;
    s.range.prefix = p->h.keys[key];
    if (wide)
        s.range.prefix.len = kvt_one_in(p, 3) ? 1 : 0;
    else if (!kvt_one_in(p, 6))
        s.range.prefix.len = TAG_BYTES;
    if (kvt_one_in(p, 3))
        s.range.from = p->h.keys[key - kvi_min_size(key, kvt_draw(p, reach))];
    if (kvt_one_in(p, 3))
        s.range.to = p->h.keys[kvi_min_size(key + kvt_draw(p, reach), KVT_KEYS - 1)];
    s.bounded = s.range.from.len > 0 || s.range.to.len > 0;
    s.low = first;
    while (s.low < first + KVT_KEYS && !is_in_range(&s.range, kvt_key_of(p, s.low)))
        s.low++;
    s.high = s.low;
    while (s.high < first + KVT_KEYS && is_in_range(&s.range, kvt_key_of(p, s.high)))
        s.high++;
    return s;
}

int64_t kvt_draw_expiry(kvt_program *p, kv_op *op)
{
    int64_t ttl_ms = kvt_one_in(p, 2) ? 0 : (int64_t)(1 + kvt_draw(p, 1000)) * KVT_DAY_MS;

    op->ttl_ms = (uint64_t)ttl_ms;
    return ttl_ms ? p->stage->now_ms + ttl_ms : 0;
}

kvt_version kvt_draw_value(kvt_program *p, size_t slot, bool may_be_large, kv_op *op,
                           kv_slice *bytes)
{
    kvt_version v = {.maker = ++p->values, .expires_ms = kvt_draw_expiry(p, op)};
    bool large = may_be_large && kvt_draw(p, 100) < p->large_share;

    if (!large && kvt_one_in(p, 3)) {
        v.numeric = true;
        v.number = (int64_t)v.maker * 1000;
        *bytes = kvt_number_text(v.number, (char *)p->value);
        v.len = (uint32_t)bytes->len;
        return v;
    }
    v.len = (uint32_t)(large ? KVT_VALUE_MAX - kvt_draw(p, KVT_VALUE_MAX * 3 / 4)
                             : kvt_draw(p, SMALL_LEN));
    kvt_value_fill(p->value, v.maker, slot, v.len);
    *bytes = kvi_slice_of(p->value, v.len);
    return v;
}

bool kvt_draw_blocking(kvt_program *p)
{
    return kvt_draw(p, 100) < p->blocking_share;
}
