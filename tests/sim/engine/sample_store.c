/*
 * See sample_store.h.
 */
#include "sim/engine/sample_store.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "system/base/check.h"

#define VALUE_MAX 120u
#define ROUNDS    3u

static const kvt_key_shape key_shape = {.count = 60, .len_max = 12, .long_len = 150, .letters = 4};

/* --- making a sample ---------------------------------------------------------------------- */

static void need(int result, const char *what)
{
    if (result == KV_OK)
        return;
    (void)fprintf(stderr, "sample: %s: %d: %s\n", what, result, kv_error_detail());
    KVI_ASSERT(false);
}

static void put_other(kvt_stage *g, size_t key, uint32_t len)
{
    kvt_history *h = &g->sample->h;
    uint8_t value[VALUE_MAX];

    kvt_history_begin(h, 1);
    kvt_history_put(h, 1, key, len, 0);
    kvt_value_fill(value, h->writes, kvt_history_slot(h, 1, key), len);
    need(kv_put(g->other, h->keys[key].data, h->keys[key].len, value, len, NULL, NULL), "put");
    kvt_stage_settle(g, KV_OK);
}

/* Leaves the key in the plan, for tests that open the store by themselves. */
static void change_key(kvt_stage *g)
{
    need(kvt_stage_close(g), "close");
    kvt_secrecy_change(1);
    need(kvt_stage_open(g), "open with a new key");
    kvt_secrecy_settle();
    g->sample->plan.options.store_key = kvt_secrecy_keys().key;
}

static void upgrade_tables(kvt_stage *g)
{
    need(kvt_stage_close(g), "close");
    kvt_table_formats_draw(&g->sample->plan.formats, 1);
    need(kvt_stage_open(g), "open with an upgrade");
    kvt_table_formats_settle(&g->sample->plan.formats, g->m.db);
}

/* Each round overwrites some keys, so that there are versions in several levels. */
static void fill(kvt_stage *g, kvt_rng *rng)
{
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (size_t key = KVT_SAMPLE_KEY_LOGGED + 1; key < g->sample->h.key_count; key++) {
            uint32_t len = (uint32_t)kvt_rng_below(rng, VALUE_MAX);

            if (round > 0 && kvt_rng_below(rng, 2) == 0)
                continue;
            kvt_stage_settle(g, kvt_stage_put(g, key, len, NULL));
            if (key % 3 == 0)
                put_other(g, key, len);
        }
        if (round == 0) {
            kvt_stage_settle(g, kvt_stage_put(g, KVT_SAMPLE_KEY_LARGE, KVT_SAMPLE_LARGE, NULL));
            kvt_stage_settle(g, kvt_stage_put(g, KVT_SAMPLE_KEY_MISSING, 10, NULL));
        }
        kvt_stage_settle(g, kvt_stage_delete(g, KVT_SAMPLE_KEY_MISSING, NULL));
        need(kv_flush(g->m.db), "flush");
        (void)kvi_sim_exec_run_all(&g->m.env.exec, SIZE_MAX);
        if (round == 1 && kvt_secrecy_is_on())
            change_key(g);
        if (round == 1 && g->sample->plan.formats.upgrades)
            upgrade_tables(g);
    }
    for (size_t key = KVT_SAMPLE_KEY_LOGGED; key < g->sample->h.key_count; key += 5)
        kvt_stage_settle(g, kvt_stage_put(g, key, VALUE_MAX, NULL));
}

/** Makes the current state of the stage the sample's state. */
static void keep(kvt_sample *s, kvt_stage *g)
{
    KVI_ASSERT(g->acked == s->h.writes);
    if (!kvt_stage_check(g))
        need(KV_ECORRUPT, g->why);
    need(kvt_stage_close(g), "close");
    kvi_sim_fs_free(s->disk);
    need(kvi_sim_fs_crash_copy(g->m.env.fs, KVI_SIM_KEEP, s->seed, &s->disk), "copy");
    s->writes = s->h.writes;
    s->now_ns = g->m.env.clock.now_ns;
    kvt_stage_end(g);
}

void kvt_sample_init(kvt_sample *s, uint64_t seed, bool synced)
{
    kvt_stage g;
    kvt_rng rng;

    memset(s, 0, sizeof *s);
    s->seed = seed;
    kvt_plan_tiny(&s->plan);
    s->plan.options.durability = synced ? KV_DISK : KV_OS;
    /* Otherwise submitted requests would run on another thread. */
    s->plan.options.mode = KV_STEPPED;
    s->plan.shape.table_bytes = 4 << 10;
    kvt_rng_init(&rng, seed);
    /* The store's own records: two for the default space, four for the other. */
    kvt_history_init(&s->h, &rng, &key_shape, KVT_SAMPLE_SPACES,
                     KVT_SEQ_CREATED + KVT_SEQ_NEW_SPACE);
    /* Duplicate keys are dropped, so there may be too few. */
    while (s->h.key_count < KVT_SAMPLE_KEYS) {
        kvt_history_deinit(&s->h);
        kvt_history_init(&s->h, &rng, &key_shape, KVT_SAMPLE_SPACES,
                         KVT_SEQ_CREATED + KVT_SEQ_NEW_SPACE);
    }
    kvt_machine_begin_secrecy(seed, &s->h);
    need(kvi_sim_fs_new(kvt_machine_mem(), seed, &s->disk), "disk");
    kvt_table_formats_begin(&s->plan.formats, seed);
    kvt_stage_begin(&g, s);
    need(kvt_stage_open(&g), "open");
    kvt_table_formats_settle(&s->plan.formats, g.m.db);
    fill(&g, &rng);
    s->plan.formats = (kvt_table_formats){0}; /* a salvage may lose all tables of format 2 */
    keep(s, &g);
}

/* Flushes before and after that moment, so that the manifest is written as well. */
void kvt_sample_go_on(kvt_sample *s, kvi_sim_fs **earlier)
{
    kvt_stage g;

    kvt_stage_begin(&g, s);
    need(kvt_stage_open(&g), "open");
    for (size_t key = 10; key < KVT_SAMPLE_KEYS; key++) {
        kvt_stage_settle(&g, kvt_stage_put(&g, key, VALUE_MAX, NULL));
        if (key == 20 || key == 40)
            need(kv_flush(g.m.db), "flush");
        if (key == 30)
            need(kvi_sim_fs_crash_copy(g.m.env.fs, KVI_SIM_KEEP, s->seed, earlier), "copy");
    }
    keep(s, &g);
}

void kvt_sample_deinit(kvt_sample *s)
{
    kvi_sim_fs_free(s->disk);
    kvt_history_deinit(&s->h);
    kvt_secrecy_end();
}

/* --- stages ------------------------------------------------------------------------------- */

void kvt_stage_begin(kvt_stage *g, kvt_sample *sample)
{
    kvi_sim_fs *copy;

    memset(g, 0, sizeof *g);
    g->sample = sample;
    g->acked = g->synced = sample->writes;
    g->result = (kv_result)KV_RESULT_INIT;
    need(kvi_sim_fs_crash_copy(sample->disk, KVI_SIM_KEEP, sample->seed, &copy), "copy");
    kvt_machine_init_on(&g->m, &sample->plan, sample->seed, copy, sample->now_ns);
    kvt_secrecy_apply(&g->m.env, kvt_secrecy_keys(), NULL);
}

void kvt_stage_end(kvt_stage *g)
{
    if (g->m.db)
        (void)kvt_stage_close(g);
    kvt_machine_deinit(&g->m);
    kvt_history_cut(&g->sample->h, g->sample->writes);
}

int kvt_stage_open(kvt_stage *g)
{
    int r = kvt_machine_open(&g->m);

    return r < 0 ? r : kv_space(g->m.db, KVT_SAMPLE_OTHER, NULL, &g->other);
}

void kvt_stage_release(kvt_stage *g)
{
    kv_result_free(&g->result);
    kv_batch_free(g->batch);
    kv_iter_close(g->iter);
    kv_snapshot_free(g->snap);
    (void)kv_close(g->extra);
    g->batch = NULL;
    g->iter = NULL;
    g->snap = NULL;
    g->extra = NULL;
}

int kvt_stage_close(kvt_stage *g)
{
    kvt_stage_release(g);
    (void)kv_close(g->other);
    g->other = NULL;
    return kvt_machine_close(&g->m);
}

bool kvt_stage_fail(kvt_stage *g, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(g->why, sizeof g->why, format, args);
    va_end(args);
    return false;
}

bool kvt_stage_is_clean(kvt_stage *g)
{
    size_t blocks = atomic_load(&g->m.env.alloc.blocks);
    size_t open = kvi_sim_fs_open_count(g->m.env.fs);

    if (blocks == 0 && open == 0)
        return true;
    return kvt_stage_fail(g, "%zu blocks of memory and %zu open files are left", blocks, open);
}

/* --- writes and checks -------------------------------------------------------------------- */

int kvt_stage_put(kvt_stage *g, size_t key, uint32_t len, const kv_op *op)
{
    kvt_history *h = &g->sample->h;
    uint8_t value[KVT_SAMPLE_LARGE];

    KVI_ASSERT(len <= sizeof value);
    kvt_history_begin(h, 1);
    kvt_history_put(h, 0, key, len, 0);
    kvt_value_fill(value, h->writes, key, len);
    return kv_put(g->m.db, h->keys[key].data, h->keys[key].len, value, len, op, &g->result);
}

int kvt_stage_delete(kvt_stage *g, size_t key, const kv_op *op)
{
    kvt_history *h = &g->sample->h;

    kvt_history_begin(h, 1);
    kvt_history_delete(h, 0, key);
    return kv_delete(g->m.db, h->keys[key].data, h->keys[key].len, op, &g->result);
}

void kvt_stage_settle(kvt_stage *g, int result)
{
    kvt_history *h = &g->sample->h;

    if (result == KV_OK)
        g->acked = h->writes;
    else if (result != KV_EIO && h->writes > g->acked)
        kvt_history_cut(h, h->writes - 1);
    if (g->sample->plan.options.durability == KV_DISK)
        g->synced = g->acked;
}

bool kvt_stage_look(kvt_stage *g, unsigned how)
{
    kv *spaces[KVT_SAMPLE_SPACES] = {g->m.db, g->other};
    uint64_t seq = kvt_machine_last_seq(&g->m);
    const char *wrong = NULL;
    char why[384];

    if (!kvt_history_find_seq(&g->sample->h, seq, &g->shown) || g->shown < g->acked)
        return kvt_stage_fail(g, "at sequence %llu it holds state %llu, not %llu to %llu",
                              (unsigned long long)seq, (unsigned long long)g->shown,
                              (unsigned long long)g->acked,
                              (unsigned long long)g->sample->h.writes);
    how |= g->shown > g->acked ? KVT_SCAN_UNSYNCED : 0;
    for (unsigned i = 0; !wrong && i < KVT_SAMPLE_SPACES; i++)
        if (spaces[i] || !(how & KVT_SCAN_DAMAGED)) /* the damage may be in the space's record */
            wrong = kvt_history_compare(&g->sample->h, i, g->shown, kvt_machine_now_ms(&g->m),
                                        spaces[i], NULL, how, why, sizeof why);
    return wrong ? kvt_stage_fail(g, "it does not hold what it held: %s", wrong) : true;
}
