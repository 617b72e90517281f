/*
 * The puts, deletes and batches of a twin. The array takes a write after the store has acknowledged
 * it, so a refused write must leave no trace.
 */
#include <stdlib.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/model/impl.h"
#include "sim/engine/room.h"

#define TTL_MAX_MS 6000u
#define VALUE_MAX  ((size_t)64 << 20) /* as kv.h promises */
#define BATCH_MORE ((size_t)64 << 10) /* a batch may exceed the limit of a value by this */
#define PREFIX_MAX 5u                 /* bytes that the engine adds to a key */

/** One put, delete or deleted range. */
typedef struct change {
    enum { PUT, DELETE, RANGE } what;
    unsigned space;
    size_t key, end; /* RANGE: key <= index < end */
    uint32_t len;
    uint64_t ttl_ms; /* as in kv_op */
    bool counted;    /* it takes a sequence number */
} change;

/* --- helpers ------------------------------------------------------------------------------ */

const uint8_t *kvt_twin_value(kvt_twin *m, uint64_t write, size_t slot, uint32_t len)
{
    int err = kvi_buf_reserve(&m->value, (size_t)len + 1);

    KVI_ASSERT(err == KV_OK);
    kvt_value_fill(m->value.data, write, slot, len);
    m->longest = kvi_max_size(m->longest, len);
    m->work += len / 512;
    return m->value.data;
}

uint64_t kvt_twin_live_bytes(const kvt_twin *m)
{
    uint64_t sum = 0;

    for (unsigned space = 0; space < KVT_SPACES; space++)
        for (size_t key = 0; key < m->h.key_count; key++) {
            const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);

            sum += v ? KVT_ROOM_ENTRY + m->h.keys[key].len + v->len : 0;
        }
    return sum;
}

static bool has_readers(const kvt_twin *m)
{
    bool any = m->transacts;

    for (size_t i = 0; i < KVT_SNAPS; i++)
        any |= m->snaps[i].snap != NULL;
    for (size_t i = 0; i < KVT_WALKS; i++)
        any |= m->walks[i].it != NULL;
    return any;
}

/** Readers keep replaced values and tables, and the share holds only for short keys and small
 *  writes. So this only bounds refusals roughly; space/fit_test.c checks the share itself. */
static bool quota_may_be_full(kvt_twin *m)
{
    uint64_t stored = m->m.db->store->lsm->disk_space.manifest; /* has long keys, too */
    kv_statistics s = KV_STATISTICS_INIT;

    if (strstr(kv_error_detail(), "write less at once") ||
        (strstr(kv_error_detail(), "close older") && has_readers(m)))
        return true;
    if (kv_stats(m->m.db, &s) < 0)
        return false;
    for (size_t level = 0; level < KV_LEVELS; level++)
        stored += s.table_bytes[level];
    return stored > kvt_room_share(m->plan.options.disk) / 2;
}

bool kvt_twin_is_full(kvt_twin *m, int err)
{
    kv_statistics s = KV_STATISTICS_INIT;

    if (err == KV_ENOSPC && m->plan.options.disk > 0)
        return quota_may_be_full(m);
    return err == KV_ENOSPC && m->kind == KVT_TWIN_IN_MEMORY && kv_stats(m->m.db, &s) == KV_OK &&
           s.memory_used - s.memory_cache > s.memory_limit / 4;
}

static size_t value_max(const kvt_twin *m)
{
    return kvi_min_size(VALUE_MAX, m->plan.options.memory / 8);
}

static uint64_t draw_ttl(kvt_twin *m)
{
    uint64_t dice = kvt_twin_draw(m, 64);

    if (dice < 8)
        return dice == 0 ? KV_TTL_MAX : KV_TTL_NONE;
    return dice < 16 ? 1 + kvt_twin_draw(m, TTL_MAX_MS) : 0;
}

static kv_op draw_op(kvt_twin *m)
{
    kv_op op = KV_OP_INIT;

    if (m->plan.options.durability != KV_MEMORY && kvt_twin_one_in(m, 10))
        op.durability = kvt_twin_one_in(m, 2) ? KV_DISK : KV_OS;
    return op;
}

static change draw_put(kvt_twin *m, unsigned space, size_t key, uint32_t len)
{
    return (change){PUT, space, key, 0, len, draw_ttl(m), true};
}

static change deletion(unsigned space, size_t key)
{
    return (change){DELETE, space, key, 0, 0, 0, true};
}

/** Draws a range with at most span keys between existing ones, or sometimes any range. */
static change draw_deleted_range(kvt_twin *m, kv_range *range, size_t span)
{
    change c = {RANGE, kvt_twin_draw_space(m), 0, 0, 0, 0, false};
    size_t low = kvt_twin_draw_short_key(m);

    *range = (kv_range)KV_RANGE_INIT;
    range->from = m->h.keys[low];
    range->to = m->h.keys[kvi_min_size(low + (size_t)kvt_twin_draw(m, span), m->h.key_count - 1)];
    if (span > 4 && kvt_twin_one_in(m, 8))
        kvt_twin_draw_range(m, range);
    kvt_twin_keys_of(m, range, &c.key, &c.end);
    /* A range that no key can lie in is not written. */
    c.counted = range->to.len == 0 || (kvi_slice_cmp(range->from, range->to) < 0 &&
                                       kvi_slice_cmp(range->prefix, range->to) < 0);
    if (range->prefix.len > 0 && kvi_slice_cmp(range->from, range->prefix) > 0 &&
        !kvi_slice_has_prefix(range->from, range->prefix))
        c.counted = false;
    return c;
}

/** Makes the changes one write of the array. now_ms: when the call began. */
static void apply(kvt_twin *m, const change *changes, size_t count, int64_t now_ms)
{
    uint32_t counted = 0;

    for (size_t i = 0; i < count; i++)
        counted += changes[i].counted;
    kvt_history_begin(&m->h, counted);
    for (const change *c = changes; c < changes + count; c++) {
        uint64_t ttl_ms =
            c->ttl_ms == 0 && c->space == KVT_SPACE_TTL ? KVT_SPACE_TTL_MS : c->ttl_ms;

        if (c->what == PUT)
            kvt_history_put(&m->h, c->space, c->key, c->len,
                            ttl_ms == 0 || ttl_ms == KV_TTL_NONE ? 0 : now_ms + (int64_t)ttl_ms);
        else
            kvt_history_delete_range(&m->h, c->space, c->key,
                                     c->what == RANGE ? c->end : c->key + 1);
    }
}

/* --- single keys -------------------------------------------------------------------------- */

static int expected_of(const kvt_twin *m, const change *c, uint8_t condition,
                       const kvt_context *context)
{
    const kvt_version *v = kvt_twin_lookup(m, c->space, c->key, NULL);

    if (c->len > value_max(m))
        return KV_ETOOBIG;
    if ((condition == KV_IF_ABSENT && v) || (condition == KV_IF_PRESENT && !v))
        return KV_ECONFLICT;
    return !context || context->write == (v ? v->write : 0) ? KV_OK : KV_ECONFLICT;
}

/** Puts or deletes one key, possibly with a condition or a context, and reads it. */
static bool write_if(kvt_twin *m, change c, uint8_t condition, const kvt_context *context)
{
    size_t slot = kvt_history_slot(&m->h, c.space, c.key);
    const uint8_t *value = kvt_twin_value(m, m->h.writes + 1, slot, c.len);
    int expected = expected_of(m, &c, condition, context), r;
    int64_t now_ms = kvt_machine_now_ms(&m->m);
    kvi_slice k = m->h.keys[c.key];
    kv *db = m->spaces[c.space];
    kv_op op = draw_op(m);

    op.condition = condition;
    op.ttl_ms = c.ttl_ms;
    if (context)
        op.context = (kv_slice){context->bytes, context->len};
    m->work += k.len / 512;
    r = c.what == PUT ? CALL(m, kv_put)(db, k.data, k.len, value, c.len, &op, &m->result)
                      : CALL(m, kv_delete)(db, k.data, k.len, &op, &m->result);
    if (!kvt_twin_is_full(m, r) &&
        !kvt_twin_expect(m, c.what == PUT ? "kv_put" : "kv_delete", r, expected))
        return false;
    if (r == KV_OK) {
        apply(m, &c, 1, now_ms);
        kvt_twin_keep_context(m, &m->result, slot, c.what == PUT ? m->h.writes : 0);
    }
    return kvt_twin_check_get(m, c.space, c.key);
}

static bool write_one(kvt_twin *m, change c)
{
    return write_if(m, c, KV_ALWAYS, NULL);
}

static change draw_put_of(kvt_twin *m, size_t key)
{
    unsigned space = kvt_twin_draw_space(m);

    return draw_put(m, space, key, kvt_twin_draw_len(m));
}

bool kvt_twin_put_lasting(kvt_twin *m, unsigned space, size_t key)
{
    return write_one(m, (change){PUT, space, key, 0, 16, KV_TTL_NONE, true});
}

bool kvt_twin_put_sized(kvt_twin *m, size_t key, uint32_t len, uint64_t ttl_ms)
{
    return write_one(m, (change){PUT, 0, key, 0, len, ttl_ms, true});
}

bool kvt_twin_delete_key(kvt_twin *m, size_t key)
{
    return write_one(m, deletion(0, key));
}

bool kvt_twin_put(kvt_twin *m, uint64_t n)
{
    (void)n;
    return write_one(m, draw_put_of(m, kvt_twin_draw_key(m)));
}

/** Writes a key, and reads it by every way from the memtable and sometimes from a table. */
static bool write_and_visit(kvt_twin *m, change c)
{
    if (!write_one(m, c) || !kvt_twin_walk_over(m, c.space, c.key, 2))
        return false;
    if (m->kind != KVT_TWIN_SWEEP && kvt_twin_draw(m, 4) > 0)
        return true;
    return kvt_twin_flush(m, 0) && kvt_twin_check_get(m, c.space, c.key) &&
           kvt_twin_walk_over(m, c.space, c.key, 2);
}

bool kvt_twin_put_value(kvt_twin *m, uint64_t n)
{
    change c = draw_put_of(m, kvt_twin_draw_key(m));

    c.len = (uint32_t)n;
    if (!write_and_visit(m, c))
        return false;
    /* Compactions would copy a very large value again and again. */
    return n < (256u << 10) || write_one(m, deletion(c.space, c.key));
}

bool kvt_twin_put_key(kvt_twin *m, uint64_t n)
{
    if (n == 0 || n > KVT_KEY_MAX)
        return EXPECT(m, n == 0 ? KV_EINVAL : KV_ETOOBIG, kv_put, m->m.db,
                      kvt_twin_value(m, 0, 0, (uint32_t)n), n, "", 0, NULL, NULL);
    for (size_t key = 0; key < m->h.key_count; key++)
        if (m->h.keys[key].len == n)
            return write_and_visit(m, draw_put_of(m, key));
    return true;
}

bool kvt_twin_overwrite(kvt_twin *m, uint64_t n)
{
    size_t key = kvt_twin_draw_short_key(m);
    unsigned space = kvt_twin_draw_space(m);
    bool good = true;

    for (uint64_t i = 0; good && i < n; i++)
        good = write_one(m, draw_put(m, space, key, (uint32_t)kvt_twin_draw(m, 16))) &&
               (kvt_twin_draw(m, 16) > 0 || kvt_twin_snapshot(m, 0));
    m->work += n;
    /* Many scans over these versions make the store flush its memtable. */
    for (unsigned scans = kvt_twin_one_in(m, 2) ? 64 : 1; good && scans > 0; scans--)
        good = kvt_twin_walk_over(m, space, key, 2);
    return good;
}

bool kvt_twin_delete(kvt_twin *m, uint64_t n)
{
    unsigned space = kvt_twin_draw_space(m);

    (void)n;
    return write_one(m, deletion(space, kvt_twin_draw_key(m)));
}

/* Iterators remember rows of deleted keys, so a put into the row follows. */
bool kvt_twin_delete_row(kvt_twin *m, uint64_t n)
{
    size_t count = kvi_min_size(n, m->h.key_count);
    size_t first = (size_t)kvt_twin_draw(m, m->h.key_count - count + 1);
    unsigned space = kvt_twin_draw_space(m);
    bool good = true;

    for (size_t key = first; good && key < first + count; key++)
        good = write_one(m, deletion(space, key));
    m->work += count;
    for (unsigned i = 0; good && count > 0 && i < 3; i++)
        good = kvt_twin_walk_over(m, space, first, 2) &&
               write_one(m, draw_put(m, space, first + (size_t)kvt_twin_draw(m, count), 8));
    return good;
}

bool kvt_twin_conditional(kvt_twin *m, uint64_t n)
{
    const kvt_context *context = &m->contexts[kvt_twin_draw(m, KVT_CONTEXTS)];
    uint8_t condition = (uint8_t)(KV_IF_ABSENT + kvt_twin_draw(m, 2));
    change c = draw_put_of(m, kvt_twin_draw_key(m));

    (void)n;
    if (context->len > 0 && kvt_twin_one_in(m, 2)) {
        c.space = (unsigned)(context->slot / m->h.key_count);
        c.key = context->slot % m->h.key_count;
        condition = kvt_twin_one_in(m, 8) ? condition : KV_ALWAYS;
    } else {
        context = NULL;
    }
    return write_if(m, kvt_twin_one_in(m, 4) ? deletion(c.space, c.key) : c, condition, context);
}

/* --- ranges ------------------------------------------------------------------------------- */

bool kvt_twin_delete_ranges(kvt_twin *m, uint64_t n)
{
    for (uint64_t i = 0; i < n; i++) {
        kv_range range;
        change c = draw_deleted_range(m, &range, n > 1 ? 3 : 12);
        kv_op op = draw_op(m);
        int r = CALL(m, kv_delete_range)(m->spaces[c.space], &range, &op, NULL);

        if (kvt_twin_is_full(m, r))
            return true;
        if (!kvt_twin_expect(m, "kv_delete_range", r, KV_OK))
            return false;
        apply(m, &c, 1, 0);
        (void)kvt_history_count_range(&m->h, m->m.db);
        m->work += 4;
        if (!kvt_twin_check_get(m, c.space, kvi_min_size(c.key, m->h.key_count - 1)) ||
            !kvt_twin_check_get(m, c.space, kvi_min_size(c.end, m->h.key_count - 1)))
            return false;
    }
    return true;
}

/* --- batches ------------------------------------------------------------------------------ */

typedef struct filling {
    change *changes; /* that the batch has accepted */
    size_t count, bytes, ranges;
} filling;

static bool begin_batch(kvt_twin *m, filling *f, size_t most)
{
    *f = (filling){calloc(most + 1, sizeof *f->changes), 0, 0, 0};
    KVI_ASSERT(f->changes);
    m->work += most / 2;
    return m->batch || EXPECT(m, KV_OK, kv_batch_new, m->m.db, &m->batch);
}

/** Adds a change. It must be refused if the batch would be too large, and only then. */
static bool add(kvt_twin *m, filling *f, change c, const kv_range *range)
{
    kvi_slice k = range ? range->from : m->h.keys[c.key];
    size_t bytes = f->bytes + k.len + c.len + (range ? range->to.len + 2 * range->prefix.len : 0);
    size_t limit = kvi_min_size(m->plan.options.memory / 8, (size_t)512 << 20) + BATCH_MORE;
    bool too_many = range && c.counted && f->ranges == KV_BATCH_RANGES_MAX;
    kv_op op = KV_OP_INIT;
    int r;

    op.ttl_ms = c.ttl_ms;
    if (!EXPECT(m, KV_OK, kv_batch_use, m->batch, m->spaces[c.space]))
        return false;
    if (c.what == PUT)
        r = CALL(m, kv_batch_put)(
            m->batch, k.data, k.len,
            kvt_twin_value(m, m->h.writes + 1, kvt_history_slot(&m->h, c.space, c.key), c.len),
            c.len, &op);
    else
        r = range ? CALL(m, kv_batch_delete_range)(m->batch, range)
                  : CALL(m, kv_batch_delete)(m->batch, k.data, k.len);
    if (r == KV_ETOOBIG && (bytes + (f->count + 1) * 2 * PREFIX_MAX > limit ||
                            (range && f->ranges == KV_BATCH_RANGES_MAX)))
        return true;
    if (too_many || c.len > value_max(m) || (f->ranges == 0 && !range && bytes > limit + 1024))
        return kvt_twin_expect(m, "an addition to a full batch", r, KV_ETOOBIG);
    f->changes[f->count++] = c;
    f->bytes = bytes;
    f->ranges += range && c.counted;
    return kvt_twin_expect(m, "an addition to a batch", r, KV_OK);
}

/** Commits the batch if all has been good so far, and reads some of its keys. */
static bool end_batch(kvt_twin *m, filling *f, bool good)
{
    kv_op op = draw_op(m);
    bool submits = good && kvt_twin_draw_submitted(m, m->m.db, true);
    int64_t now_ms;
    int r;

    if (kvt_twin_one_in(m, 8)) /* a time to live counts from the commit */
        kvi_sim_clock_advance(&m->m.env.clock, 3 * KVT_NS_PER_MS);
    now_ms = kvt_machine_now_ms(&m->m);
    if (submits)
        r = kvt_await_batch(&m->awaited, m->batch, &op);
    else
        r = good ? CALL(m, kv_batch_commit)(m->batch, &op, NULL) : KV_ECANCELED;
    good = good && (kvt_twin_is_full(m, r) || kvt_twin_expect(m, "kv_batch_commit", r, KV_OK));
    if (r == KV_OK)
        apply(m, f->changes, f->count, now_ms);
    if (r != KV_OK || kvt_twin_one_in(m, 4)) {
        kv_batch_free(m->batch);
        m->batch = NULL;
    }
    for (size_t i = 0; good && i < f->count; i += 1 + f->count / 4)
        good = kvt_twin_check_get(m, f->changes[i].space,
                                  kvi_min_size(f->changes[i].key, m->h.key_count - 1));
    free(f->changes);
    return good;
}

static bool add_any(kvt_twin *m, filling *f, bool small)
{
    change c = draw_put_of(m, small ? kvt_twin_draw_short_key(m) : kvt_twin_draw_key(m));

    if (small)
        c.len %= KVT_SMALL_LEN;
    return add(m, f, kvt_twin_one_in(m, 4) ? deletion(c.space, c.key) : c, NULL);
}

bool kvt_twin_batch(kvt_twin *m, uint64_t n)
{
    filling f;
    bool good = begin_batch(m, &f, n);

    for (uint64_t i = 0; good && i < n; i++)
        good = add_any(m, &f, n > 16);
    return end_batch(m, &f, good);
}

bool kvt_twin_batch_bytes(kvt_twin *m, uint64_t n)
{
    const unsigned parts = 4;
    filling f;
    bool good = begin_batch(m, &f, parts);

    for (unsigned left = parts; good && left > 0; left--) {
        change c = draw_put_of(m, kvt_twin_draw_short_key(m));
        size_t share = (n - kvi_min_size(n, f.bytes + f.count)) / left;

        /* With the byte of its keyspace, the last key completes the n bytes. */
        c.len = (uint32_t)(share - kvi_min_size(share, m->h.keys[c.key].len + 1));
        good = add(m, &f, c, NULL);
    }
    return end_batch(m, &f, good);
}

bool kvt_twin_batch_ranges(kvt_twin *m, uint64_t n)
{
    filling f;
    bool good = begin_batch(m, &f, 4 * n);

    for (uint64_t tries = 0; good && f.ranges < n && tries < 2 * n; tries++) {
        kv_range range;
        change c = draw_deleted_range(m, &range, n > 3 ? 4 : 12);

        good = add(m, &f, c, &range) && (kvt_twin_one_in(m, 2) || add_any(m, &f, true));
    }
    m->work += 4 * n;
    return end_batch(m, &f, good);
}
