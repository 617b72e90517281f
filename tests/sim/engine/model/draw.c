/*
 * Draws the keys, lengths, ranges and sessions of a twin, with sizes from the sources.
 */
#include <stdlib.h>
#include <string.h>

#include "api/options.h"
#include "sim/engine/model/impl.h"
#include "sim/engine/room.h"
#include "system/base/hash.h"

#define HOT_KEYS    20u
#define LARGE_MAX   (300u << 10) /* of the values that a session writes often */
#define FRAMING_MAX 64u          /* bytes that an entry, record or block may add to a value */
#define BUDGET_MAX  ((size_t)1 << 30)
#define FILLED_MAX  ((size_t)64 << 20) /* of a budget whose memtables the test allocates */
#define SHAPE_MAX   (256u << 10)
#define LONG_KEYS   24u
#define KEY_SIDES   4u /* n - 2 to n + 1: the engine adds the prefix of the keyspace */

/* --- numbers ------------------------------------------------------------------------------ */

size_t kvt_twin_numbers(const kvt_twin *m, bool times, uint64_t least, uint64_t most, uint64_t *out)
{
    size_t count = 0;

    for (size_t i = 0; i < m->sources->number_count; i++) {
        const kvt_number *n = &m->sources->numbers[i];

        if (n->is_time == times && n->value >= least && n->value <= most &&
            (count == 0 || out[count - 1] != n->value))
            out[count++] = n->value;
    }
    return count;
}

uint64_t kvt_twin_draw_number(kvt_twin *m, bool times, uint64_t least, uint64_t most)
{
    uint64_t numbers[KVT_SOURCES_NUMBERS_MAX];
    size_t count = kvt_twin_numbers(m, times, least, most, numbers);
    uint64_t n;

    KVI_ASSERT(count > 0 && least > 0);
    n = numbers[kvt_twin_draw(m, count)];
    return kvi_max_u64(least, n - 1 + kvt_twin_draw(m, 3));
}

/* --- keys --------------------------------------------------------------------------------- */

/** Draws the lengths of the long keys. A sweep has all lengths. Returns their count. */
static size_t draw_long_lengths(kvt_twin *m, kvi_slice *keys)
{
    uint64_t numbers[KVT_SOURCES_NUMBERS_MAX];
    uint64_t most = kvt_twin_one_in(m, 4) ? KVT_KEY_MAX : 4096;
    size_t count = 0;

    if (m->kind == KVT_TWIN_SWEEP) {
        size_t all = kvt_twin_numbers(m, false, 1, KVT_KEY_MAX, numbers);

        for (size_t i = 0; i < all * KEY_SIDES; i++)
            keys[count++].len = kvi_max_size(numbers[i / KEY_SIDES] + i % KEY_SIDES, 3) - 2;
    } else if (kvt_twin_one_in(m, 2)) {
        for (; count < LONG_KEYS; count++)
            keys[count].len = kvt_twin_draw_number(m, false, 16, most) - count % 2;
    }
    return count;
}

/** Fills a key. Most keys begin like an earlier one, often in all but their last bytes. */
static void fill_key(kvt_twin *m, uint8_t *p, size_t len, kvi_slice earlier, unsigned letters)
{
    size_t shared = kvi_min_size(len - 1, earlier.len);

    if (kvt_twin_one_in(m, 2))
        shared = (size_t)kvt_twin_draw(m, shared + 1);
    if (shared > 0)
        memcpy(p, earlier.data, shared);
    for (size_t k = shared; k < len; k++)
        p[k] = (uint8_t)(kvt_twin_draw(m, letters) * 255 / (letters - 1));
}

void kvt_twin_draw_keys(kvt_twin *m)
{
    static const size_t counts[] = {60, 500, 500, 2000};
    size_t usual = m->kind == KVT_TWIN_SWEEP ? 2000 : counts[kvt_twin_draw(m, 4)], count, bytes = 0;
    kvi_slice *keys = calloc(usual + (size_t)KEY_SIDES * KVT_SOURCES_NUMBERS_MAX, sizeof *keys);
    unsigned letters = kvt_twin_one_in(m, 2) ? 3 : 7;
    uint64_t len_max = kvt_twin_one_in(m, 2) ? 12 : 40;
    /* With a stem, the usual keys differ only on both sides of that length. */
    size_t stem = kvt_twin_one_in(m, 4) ? kvt_twin_draw_number(m, false, 16, 512) - 6 : 0, first;
    uint8_t *all, *p;

    KVI_ASSERT(keys);
    first = count = draw_long_lengths(m, keys);
    while (count < first + usual)
        keys[count++].len = stem + 1 + (size_t)kvt_twin_draw(m, len_max);
    for (size_t i = 0; i < count; i++)
        bytes += keys[i].len = kvi_min_size(keys[i].len, KVT_KEY_MAX);
    p = all = malloc(bytes + 1);
    KVI_ASSERT(all);
    for (size_t i = 0; i < count; p += keys[i++].len) {
        fill_key(m, p, keys[i].len, i > 0 ? keys[kvt_twin_draw(m, i)] : kvi_slice_of(NULL, 0),
                 letters);
        if (i >= first)
            memset(p, 's', stem);
        keys[i].data = p;
    }
    /* The store's own records: two for the default space, four for each created one. */
    kvt_history_init_on(&m->h, keys, all, count, KVT_SPACES,
                        KVT_SEQ_CREATED + KVT_SEQ_NEW_SPACE * (KVT_SPACES - 1));
}

size_t kvt_twin_draw_key(kvt_twin *m)
{
    if (kvt_twin_one_in(m, 3))
        return (m->habits.hot + (size_t)kvt_twin_draw(m, HOT_KEYS)) % m->h.key_count;
    return (size_t)kvt_twin_draw(m, m->h.key_count);
}

size_t kvt_twin_draw_short_key(kvt_twin *m)
{
    size_t key = kvt_twin_draw_key(m);

    for (unsigned tries = 0; tries < 8 && m->h.keys[key].len > 1024; tries++)
        key = kvt_twin_draw_key(m);
    return key;
}

/* --- values and ranges -------------------------------------------------------------------- */

uint32_t kvt_twin_draw_len(kvt_twin *m)
{
    uint64_t len = m->habits.large_len;

    if (!kvt_twin_one_in(m, m->habits.large_one_in))
        return kvt_twin_one_in(m, 50) ? 0 : (uint32_t)kvt_twin_draw(m, KVT_SMALL_LEN);
    if (kvt_twin_one_in(m, 2))
        return (uint32_t)(len / 2 + kvt_twin_draw(m, len + 1));
    return (uint32_t)(len + 1 - kvt_twin_draw(m, kvi_min_u64(len, FRAMING_MAX)));
}

const kvt_snap_held *kvt_twin_draw_snapshot(kvt_twin *m)
{
    const kvt_snap_held *s = &m->snaps[kvt_twin_draw(m, KVT_SNAPS)];

    return s->snap && kvt_twin_draw(m, 3) > 0 ? s : NULL;
}

kvi_slice kvt_twin_draw_bound(kvt_twin *m, uint8_t *buf)
{
    kvi_slice key = m->h.keys[kvt_twin_draw_key(m)];
    size_t len = key.len;

    if (kvt_twin_one_in(m, 4))
        return kvi_slice_of(NULL, 0);
    memcpy(buf, key.data, len);
    switch (kvt_twin_draw(m, 5)) {
    case 0:
        len = 1 + (size_t)kvt_twin_draw(m, len);
        break;
    case 1:
        if (len < KVT_KEY_MAX)
            buf[len++] = (uint8_t)(kvt_twin_draw(m, 2) * 255);
        break;
    case 2:
        buf[len - 1] = (uint8_t)kvt_twin_draw(m, 256);
        break;
    default:
        break;
    }
    return kvi_slice_of(buf, len);
}

void kvt_twin_draw_range(kvt_twin *m, kv_range *range)
{
    *range = (kv_range)KV_RANGE_INIT;
    if (kvt_twin_draw(m, 3) > 0) {
        kvi_slice a = kvt_twin_draw_bound(m, m->bounds[0]);
        kvi_slice b = kvt_twin_draw_bound(m, m->bounds[1]);
        bool swap = b.len > 0 && kvi_slice_cmp(a, b) > 0 && kvt_twin_draw(m, 8) > 0;

        range->from = swap ? b : a;
        range->to = swap ? a : b;
    }
    if (kvt_twin_one_in(m, 4)) {
        range->prefix = kvt_twin_draw_bound(m, m->bounds[2]);
        if (range->prefix.len > 2 && kvt_twin_draw(m, 4) > 0)
            range->prefix.len = 1 + (size_t)kvt_twin_draw(m, 2);
    }
}

void kvt_twin_keys_of(const kvt_twin *m, const kv_range *range, size_t *low, size_t *high)
{
    const kvt_history *h = &m->h;

    *low = kvt_history_rank(h, range->from);
    *high = range->to.len > 0 ? kvt_history_rank(h, range->to) : h->key_count;
    if (range->prefix.len > 0) {
        size_t end = kvt_history_rank(h, range->prefix);

        *low = kvi_max_size(*low, end);
        while (end < h->key_count && kvi_slice_has_prefix(h->keys[end], range->prefix))
            end++;
        *high = kvi_min_size(*high, end);
    }
    *high = kvi_max_size(*high, *low);
}

/* --- sessions ----------------------------------------------------------------------------- */

/** Many limits of the engine apply to a part of the budget, so a budget is a multiple of a
 *  number. */
static size_t draw_budget(kvt_twin *m)
{
    size_t budget;

    if (kvt_twin_one_in(m, 2))
        return KVI_API_MEMORY_MIN;
    budget = (size_t)kvt_twin_draw_number(m, false, KVI_API_MEMORY_MIN / 64, BUDGET_MAX);
    budget <<= kvt_twin_draw(m, 7);
    while (budget < KVI_API_MEMORY_MIN)
        budget *= 2;
    while (budget > BUDGET_MAX)
        budget /= 8;
    return budget;
}

static void draw_shape(kvt_twin *m)
{
    static const uint32_t blocks[] = {256, 512, 1024, 4096};
    static const size_t memtables[] = {8 << 10, 16 << 10, 64 << 10};
    static const size_t wholes[] = {1, 0, 4 << 10, 32 << 10};
    size_t memory = m->plan.options.memory;
    kvi_lsm_sizes *s = &m->plan.shape;

    s->write_bytes = kvi_min_size(memory / 8, (size_t)512 << 20); /* as kv.h promises */
    s->memtable_bytes = memtables[kvt_twin_draw(m, 3)];
    s->segment_bytes = (size_t)(8 << kvt_twin_draw(m, 3)) << 10;
    s->map_step_bytes = 512u << kvt_twin_draw(m, 6);
    s->map_after = 1 + (uint32_t)kvt_twin_draw(m, 4);
    s->map_in_place = s->map_after > 1;
    s->block_bytes = blocks[kvt_twin_draw(m, 4)];
    s->level0_compact = 2 + (uint32_t)kvt_twin_draw(m, 3);
    s->merge_tables = 2 + (uint32_t)kvt_twin_draw(m, 4);
    s->level_tables = s->level0_compact > 3 ? 0 : 4 * s->level0_compact - 6;
    if (m->kind != KVT_TWIN_IN_MEMORY && s->map_after == 1) /* a quarter of the seeds */
        s->description_bytes = 2 * (uint64_t)s->map_step_bytes;
    if (s->map_after == 2) /* another quarter */
        s->table_entries = s->map_step_bytes / 16;
    s->whole_bytes = wholes[s->merge_tables - 2];
    if (m->kind == KVT_TWIN_TINY || kvt_twin_one_in(m, 4))
        return;
    if (memory <= FILLED_MAX && kvt_twin_one_in(m, m->kind == KVT_TWIN_IN_MEMORY ? 2 : 3)) {
        *s = (kvi_lsm_sizes){0};
        return;
    }
    s->memtable_bytes = (size_t)kvt_twin_draw_number(m, false, 8 << 10, SHAPE_MAX);
    s->block_bytes = (uint32_t)kvt_twin_draw_number(m, false, 64, SHAPE_MAX / 4);
    s->table_bytes = kvt_twin_draw_number(m, false, 2 << 10, SHAPE_MAX);
    s->level0_stall = s->level0_compact + (uint32_t)kvt_twin_draw(m, 20);
}

static void draw_options(kvt_twin *m, size_t memory)
{
    kv_options *o = &m->plan.options;

    o->memory = memory > 0 ? memory : draw_budget(m);
    /* Twice the least budget of kv_production(7), so that the reserve leaves a quarter of it for
     * data. */
    for (size_t i = 0; m->kind == KVT_TWIN_IN_MEMORY && i < m->h.key_count; i++)
        o->memory = kvi_max_size(o->memory, 512 * m->h.keys[i].len);
    o->compression = kvt_twin_one_in(m, 2) ? KV_COMPRESS_NONE : 1;
    if (o->compression == 1 && kvt_twin_one_in(m, 3))
        o->compression = KV_COMPRESS_FAST;
    o->mode = kvt_twin_one_in(m, 2) ? KV_STEPPED : KV_THREADED;
    if (o->mode == KV_THREADED && kvt_twin_one_in(m, 2))
        o->flags |= KV_CALLBACKS_IN_STEP;
    o->workers = (uint8_t)kvt_twin_draw(m, 2); /* a job then runs the requests of a stepped store */
    o->durability = kvt_twin_one_in(m, 8) ? KV_DISK : KV_OS;
    if (m->kind == KVT_TWIN_IN_MEMORY || kvt_twin_draw(m, 8) < (m->kind == KVT_TWIN_NO_LOG ? 6 : 1))
        o->durability = KV_MEMORY;
    if (m->kind == KVT_TWIN_IN_MEMORY)
        return;
    if (kvt_twin_one_in(m, 4))
        o->log_limit = kvt_twin_draw_number(m, false, KVI_API_LOG_LIMIT_MIN, FILLED_MAX);
    if (kvt_twin_one_in(m, 8))
        o->flags |= KV_SALVAGE; /* an undamaged store opens as usual */
    if (kvt_twin_one_in(m, 3))
        o->flags |= KV_MAP_FILES;
}

static void draw_habits(kvt_twin *m)
{
    kvt_habits *h = &m->habits;

    h->left_out = kvt_rng_next(&m->rng);
    h->left_out &= kvt_rng_next(&m->rng);
    h->disk_fails = m->kind != KVT_TWIN_IN_MEMORY && kvt_twin_one_in(m, 3);
    h->hot = (size_t)kvt_twin_draw(m, m->h.key_count);
    h->walks = 1 + (size_t)kvt_twin_draw(m, kvt_twin_one_in(m, 4) ? KVT_WALKS : 4);
    h->large_len = kvt_twin_draw_number(m, false, 2 * KVT_SMALL_LEN, LARGE_MAX);
    if (kvt_twin_one_in(m, 2))
        h->large_len = m->plan.options.memory / kvt_twin_draw_number(m, false, 16, 1024);
    h->large_len = kvi_min_u64(h->large_len, LARGE_MAX);
    h->large_one_in = kvt_twin_one_in(m, 2) ? 300 : 3 + h->large_len / 16384;
}

/** Every other seed of a kind has low limits for range tombstones. They follow from the seed alone,
 *  so that they change no other draw. */
static void lower_range_limits(kvt_twin *m)
{
    kvi_lsm_sizes *s = &m->plan.shape;

    if (m->kind == KVT_TWIN_SWEEP || m->seed / 4 % 2 == 0)
        return;
    s->ranges_urgent = 1 + (uint32_t)(kvi_mix64(m->seed) % 8);
    s->ranges_memtable = 2 * s->ranges_urgent;
    if (kvi_mix64(m->seed) / 8 % 2) /* tombstones outlast many compactions and restarts */
        s->ranges_urgent *= 64;
    s->ranges_stall = 3 * s->ranges_urgent;
}

static void draw_quota(kvt_twin *m)
{
    uint64_t least = kvt_room_for(kvt_twin_live_bytes(m));
    uint64_t most = kvt_twin_one_in(m, 2) ? 2 * least : kvi_max_u64(least, KVT_ROOM_MOST);

    m->plan.shape = (kvi_lsm_sizes){0};
    m->plan.options.disk = kvt_room_draw(&m->rng, least, most);
}

void kvt_twin_draw_session(kvt_twin *m, size_t memory)
{
    kvt_plan_tiny(&m->plan);
    draw_options(m, m->fitted_memory > 0 ? m->fitted_memory : memory);
    draw_shape(m);
    if (m->fitted_memory > 0)
        draw_quota(m);
    lower_range_limits(m);
    /* A file in memory takes at least 64 KiB, so tiny tables need a large budget. */
    if (m->kind == KVT_TWIN_IN_MEMORY && m->plan.shape.table_bytes > 0) {
        m->plan.options.memory = FILLED_MAX;
        m->plan.shape.write_bytes = FILLED_MAX / 8;
    }
    draw_habits(m);
}
