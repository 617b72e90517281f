/*
 * See calls_many.h. Calls for many keys.
 */
#include "sim/engine/faults/calls_many.h"

#include <string.h>

#include "system/base/check.h"

#define RANGE_LOW  15u
#define RANGE_HIGH 35u

static kvi_slice key_of(const kvt_stage *g, size_t key)
{
    return g->sample->h.keys[key];
}

static const kvt_version *version_of(kvt_stage *g, unsigned space, size_t key)
{
    const kvt_history *h = &g->sample->h;

    return kvt_history_get(h, space, key, h->writes, kvt_machine_now_ms(&g->m));
}

/* --- get many ----------------------------------------------------------------------------- */

/* Checks the result of one key of many: the value, that there is none, or the error. If the key has
 * an error, r, the result of the call, must be one too. */
static bool is_right(kvt_stage *g, size_t key, int r, int code, const kv_result *result)
{
    const kvt_version *v = version_of(g, 0, key);

    if (r == KV_OK && code != KV_OK && code != KV_ENOTFOUND)
        return false;
    if (code == KV_OK && v && result->count == 1)
        return kvt_value_is(kvi_slice_of(result->values[0].data, result->values[0].len), v, key);
    return code < 0 && result->count == 0 && !result->values && (code != KV_ENOTFOUND || !v);
}

int kvt_deed_get_many(kvt_stage *g)
{
    kv_slice keys[KVT_SAMPLE_KEYS];
    kv_result results[KVT_SAMPLE_KEYS];
    int codes[KVT_SAMPLE_KEYS], r;
    size_t wrong = KVT_SAMPLE_KEYS;

    for (size_t key = 0; key < KVT_SAMPLE_KEYS; key++) {
        keys[key] = (kv_slice){key_of(g, key).data, key_of(g, key).len};
        results[key] = (kv_result)KV_RESULT_INIT;
        codes[key] = KVT_DEED_WRONG;
    }
    r = kv_get_many(g->m.db, keys, KVT_SAMPLE_KEYS, NULL, results, codes);
    for (size_t key = 0; key < KVT_SAMPLE_KEYS; key++) {
        if (!is_right(g, key, r, codes[key], &results[key]))
            wrong = key;
        kv_result_free(&results[key]);
    }
    if (wrong == KVT_SAMPLE_KEYS)
        return r;
    (void)kvt_stage_fail(g, "of many gets, which came to %d, that of key %zu answered %d, not so",
                         r, wrong, codes[wrong]);
    return KVT_DEED_WRONG;
}

/* --- ranges ------------------------------------------------------------------------------- */

static kv_range some_range(const kvt_stage *g)
{
    kv_range range = KV_RANGE_INIT;

    range.from = (kv_slice){key_of(g, RANGE_LOW).data, key_of(g, RANGE_LOW).len};
    range.to = (kv_slice){key_of(g, RANGE_HIGH).data, key_of(g, RANGE_HIGH).len};
    return range;
}

int kvt_deed_delete_range(kvt_stage *g)
{
    kv_range range = some_range(g);

    kvt_history_begin(&g->sample->h, 1);
    kvt_history_delete_range(&g->sample->h, 0, RANGE_LOW, RANGE_HIGH);
    return kvt_deed_answered(g, kv_delete_range(g->m.db, &range, NULL, &g->result));
}

void kvt_deed_begin_batch(kvt_stage *g)
{
    int r = kv_batch_new(g->m.db, &g->batch);

    KVI_ASSERT(r == KV_OK);
}

/* Commits a batch with a deleted range and a put inside of it, or with those of the two for which
 * there was memory. */
int kvt_deed_commit_range(kvt_stage *g)
{
    enum { VALUE_LEN = 30 };
    kvt_history *h = &g->sample->h;
    kv_range range = some_range(g);
    uint8_t value[VALUE_LEN];
    bool cleared = kv_batch_delete_range(g->batch, &range) == KV_OK, put;

    kvt_value_fill(value, h->writes + 1, RANGE_LOW + 1, VALUE_LEN);
    put = kv_batch_put(g->batch, key_of(g, RANGE_LOW + 1).data, key_of(g, RANGE_LOW + 1).len, value,
                       VALUE_LEN, NULL) == KV_OK;
    if (cleared || put)
        kvt_history_begin(h, (uint32_t)cleared + put);
    if (cleared)
        kvt_history_delete_range(h, 0, RANGE_LOW, RANGE_HIGH);
    if (put)
        kvt_history_put(h, 0, RANGE_LOW + 1, VALUE_LEN, 0);
    return kvt_deed_answered(g, kv_batch_commit(g->batch, NULL, &g->result));
}

/* --- dump and load ------------------------------------------------------------------------ */

typedef struct stream {
    uint8_t bytes[32 << 10];
    size_t len, at;
    bool differs;
} stream;

static stream kept;

static int keep(void *user, const void *data, size_t len)
{
    stream *s = user;

    KVI_ASSERT(len <= sizeof s->bytes - s->len);
    memcpy(s->bytes + s->len, data, len);
    s->len += len;
    return KV_OK;
}

static int compare(void *user, const void *data, size_t len)
{
    stream *s = user;

    s->differs |= len > s->len - s->at || memcmp(s->bytes + s->at, data, len) != 0;
    s->at += len;
    return KV_OK;
}

static int give(void *user, void *out, size_t capacity, size_t *len)
{
    stream *s = user;

    *len = capacity < s->len - s->at ? capacity : s->len - s->at;
    memcpy(out, s->bytes + s->at, *len);
    s->at += *len;
    return KV_OK;
}

void kvt_deed_keep_dump(kvt_stage *g)
{
    int r;

    kept.len = 0;
    r = kv_dump(g->m.db, keep, &kept, NULL);
    KVI_ASSERT(r == KV_OK);
}

/* Dumps the store again and compares it with the first dump. After a failure, only a part of it
 * must be there. */
int kvt_deed_dump(kvt_stage *g)
{
    int r;

    kept.at = 0;
    kept.differs = false;
    r = kv_dump(g->m.db, compare, &kept, NULL);
    if (!kept.differs && (r < 0 || kept.at == kept.len))
        return r;
    (void)kvt_stage_fail(g, "a dump that came to %d is another one, at %zu of %zu bytes", r,
                         kept.at, kept.len);
    return KVT_DEED_WRONG;
}

static uint32_t keys_in(kvt_stage *g, unsigned space)
{
    uint32_t count = 0;

    for (size_t key = 0; key < g->sample->h.key_count; key++)
        count += version_of(g, space, key) != NULL;
    return count;
}

/* Loads the dump into the store, which writes every key with its current value, one write for each
 * space. So the state stays the same. Of the refused writes, the history gets only the first; of
 * the uncertain ones, it gets all. */
int kvt_deed_load(kvt_stage *g)
{
    kvt_history *h = &g->sample->h;
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    uint32_t counts[KVT_SAMPLE_SPACES] = {keys_in(g, 0), keys_in(g, 1)};
    uint64_t loaded = 0;
    int r;

    kept.at = 0;
    r = kv_load(g->m.db, give, &kept, &report);
    for (unsigned i = 0; i < KVT_SAMPLE_SPACES; i++) {
        bool refused = loaded == report.entries && r < 0 && r != KV_EIO;

        loaded += counts[i];
        kvt_history_begin(h, counts[i]);
        if (refused)
            return r;
    }
    if (r < 0 && r != KV_EIO)
        kvt_history_begin(h, 1); /* everything is loaded, and only the last sync failed */
    return r;
}

/* --- estimates and keyspaces -------------------------------------------------------------- */

/* Checks a number that a call sets if it succeeds, and otherwise leaves at `unset`. */
static int check_output(kvt_stage *g, int r, uint64_t output, uint64_t unset)
{
    if ((r == KV_OK) == (output != unset))
        return r;
    (void)kvt_stage_fail(g, "a call that came to %d has left the output %llu", r,
                         (unsigned long long)output);
    return KVT_DEED_WRONG;
}

int kvt_deed_range_size(kvt_stage *g)
{
    kv_size_estimate estimate = KV_SIZE_ESTIMATE_INIT;
    kv_range range = some_range(g);
    int r;

    estimate.keys = UINT64_MAX;
    r = kv_range_size(g->m.db, &range, &estimate);
    return check_output(g, r, estimate.keys, UINT64_MAX);
}

int kvt_deed_list_spaces(kvt_stage *g)
{
    kv_space_info spaces[2] = {KV_SPACE_INFO_INIT, KV_SPACE_INFO_INIT};
    size_t count = 2;
    int r = kv_spaces(g->m.db, spaces, &count);

    return check_output(g, r, count, 2);
}

void kvt_deed_make_space(kvt_stage *g)
{
    kv *space = NULL;
    size_t count = 0;
    int r = kv_spaces(g->m.db, NULL, &count);

    KVI_ASSERT(r == KV_OK);
    if (count == KVT_SAMPLE_SPACES) /* a drop that failed has left it */
        return;
    kvt_history_begin(&g->sample->h, KVT_SEQ_NEW_SPACE);
    r = kv_space(g->m.db, "doomed", NULL, &space);
    KVI_ASSERT(r == KV_OK && kv_close(space) == KV_OK);
    kvt_stage_settle(g, r);
}

int kvt_deed_drop_space(kvt_stage *g)
{
    kvt_history_begin(&g->sample->h, KVT_SEQ_DROP_SPACE);
    return kv_space_drop(g->m.db, "doomed");
}
