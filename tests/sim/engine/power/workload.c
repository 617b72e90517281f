/*
 * See workload.h.
 */
#include "sim/engine/power/workload.h"

#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/ingestion.h"
#include "sim/engine/power/session_fault.h"
#include "sim/engine/power/workload_impl.h"
#include "sim/engine/room.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define KEYS             500u
#define INGEST_EVERY     16u /* operations */
#define INGEST_KEYS      40u
#define COMPACT_STEPS    6u
#define REST_SECONDS     3u
#define LOG_REST_SECONDS 12u /* the log of a host's store shrinks within that time */
#define ROOM_LEAST       (UINT64_C(640) << 10) /* enough for the live data, and that of snapshots */
#define REST_JOBS        60u

static const kvt_key_shape key_shape = {
    .count = KEYS, .len_max = 20, .long_len = 200, .letters = 5};

void kvt_workload_init(kvt_workload *w, uint64_t seed)
{
    *w = (kvt_workload){.seed = seed, .life = 300, .large_every = 50};
    kvt_plan_tiny(&w->plan);
    kvt_rng_init(&w->rng, seed);
    kvt_history_init(&w->h, &w->rng, &key_shape, 1, KVT_SEQ_CREATED);
    kvt_power_init(&w->power, &w->plan, &w->h, seed);
}

void kvt_workload_fit(kvt_workload *w)
{
    w->plan = (kvt_plan){.options = KV_OPTIONS_INIT};
    w->power.room = w->power.disk = kvt_room_draw(&w->rng, ROOM_LEAST, KVT_ROOM_MOST);
}

void kvt_workload_deinit(kvt_workload *w)
{
    kvt_power_deinit(&w->power);
    kvt_history_deinit(&w->h);
}

/* --- checks of the disk --------------------------------------------------------------------- */

static void cut(kvt_workload *w, kvi_sim_fs *disk)
{
    kvt_power_cut(&w->power, disk, w->mutations, w->m.env.clock.now_ns, w->synced, w->written,
                  w->h.writes);
}

static void on_mutation(void *user, kvi_sim_fs *disk, uint64_t n)
{
    kvt_workload *w = user;
    uint64_t hash = n;

    if (w->cutting)
        cut(w, disk);
    if (w->tracing) {
        int err = kvi_sim_fs_hash(disk, &hash);

        KVI_ASSERT(err == KV_OK);
    }
    note(w, hash);
    w->mutations++;
}

/** Checks the copies of the disk after an operation. */
static bool judge(kvt_workload *w)
{
    if (!w->cutting)
        return true;
    return kvt_power_judge(&w->power) ? true : fail(w, "%s", w->power.why);
}

/* --- open snapshots and iterators --------------------------------------------------------- */

static bool release(kvt_workload *w, kvt_held *held, bool look)
{
    const char *wrong = NULL;
    char why[384];

    if (held->snap && look)
        wrong = kvt_history_compare(&w->h, 0, held->state, held->now_ms, w->m.db, held->snap,
                                    KVT_SCAN_GETS, why, sizeof why);
    kv_iter_close(held->iter);
    kv_snapshot_free(held->snap);
    *held = (kvt_held){0};
    return wrong ? fail(w, "a snapshot: %s", wrong) : true;
}

static bool do_hold(kvt_workload *w)
{
    kvt_held *held = &w->held[draw(w, KVT_HELD_MAX)];
    kv_entry e = KV_ENTRY_INIT;

    if (held->snap || held->iter)
        return release(w, held, true);
    held->state = w->h.writes;
    held->now_ms = kvt_machine_now_ms(&w->m);
    if (draw(w, 2) == 0)
        return expect(w, "snapshot", kv_snapshot(w->m.db, &held->snap), KV_OK);
    if (!expect(w, "iterator", kv_iter_open(w->m.db, NULL, &held->iter), KV_OK))
        return false;
    note(w, (uint64_t)(int64_t)kv_iter_next(held->iter, &e));
    return true;
}

static void release_all(kvt_workload *w)
{
    for (size_t i = 0; i < KVT_HELD_MAX; i++)
        (void)release(w, &w->held[i], false);
}

/* --- restarts ----------------------------------------------------------------------------- */

static void count_life(kvt_workload *w)
{
    kv_statistics s = KV_STATISTICS_INIT;

    if (w->mishaps && kvt_mishap_has_happened(w->m.env.fs)) {
        w->mishaps_met++;
        w->names_hit |= kvt_mishap_has_hit_names(w->m.env.fs);
        if (!kvt_mishap_has_stopped(w->m.env.fs)) /* a failed sync may lose what was only written */
            w->written = w->synced;
    }
    if (!w->m.db || kv_stats(w->m.db, &s) < 0)
        return;
    w->renames += kvi_sim_fs_get_counts(w->m.env.fs)->calls[KVI_SIM_CALL_RENAME];
    kvi_sim_fs_reset_counts(w->m.env.fs);
    w->rolls += kvt_machine_manifest(&w->m) != w->manifest;
    w->flushes += s.flushes;
    w->compactions += s.compactions;
    for (uint64_t level = 0; level < KV_LEVELS; level++)
        if (s.table_files[level] > 0 && level > w->deepest)
            w->deepest = level;
}

static void draw_plan(kvt_workload *w)
{
    static const uint8_t durabilities[] = {KV_MEMORY, KV_OS, KV_DISK};
    kvi_lsm_sizes unused, *s = w->power.disk > 0 ? &unused : &w->plan.shape;

    s->memtable_bytes = (size_t)(6 + draw(w, 12)) << 10;
    s->segment_bytes = (size_t)(8 + draw(w, 16)) << 10;
    if (w->mishaps && draw(w, 3) == 0) /* far from a segment's end, few syncs write a watermark */
        s->segment_bytes *= 4;
    s->block_bytes = (uint32_t)(200 + draw(w, 800));
    s->level0_compact = 2 + (uint32_t)draw(w, 3);
    w->plan.options.durability = durabilities[draw(w, sizeof durabilities)];
    w->plan.options.compression = draw(w, 2) ? 1 : KV_COMPRESS_NONE;
    w->plan.options.flags = (w->seed + w->lives) % 3 == 0 ? KV_MAP_FILES : 0;
}

/** The other program takes or frees space. */
static void move_neighbour(kvt_workload *w)
{
    uint64_t room = draw(w, 2) ? ROOM_LEAST : kvt_room_draw(&w->rng, ROOM_LEAST, w->power.disk);

    w->power.room = kvi_min_u64(w->power.disk, kvi_max_u64(room, kvt_room_needed(&w->m)));
    kvt_room_set(w->m.env.fs, w->power.room);
}

/** Returns whether the mishap has stopped the process, even if no call has reported that. */
static bool is_stopped(kvt_workload *w)
{
    w->interrupted = w->mishaps && kvt_mishap_has_stopped(w->m.env.fs);
    return w->interrupted;
}

/** Opens the existing store, which must have at least state `written`, and continues from the state
 *  that it has. */
static bool begin_life(kvt_workload *w, uint64_t synced, uint64_t written)
{
    const char *wrong;
    char why[384];
    uint64_t state;
    int err;

    kvt_table_formats_draw(&w->plan.formats, 3);
    if (w->changing)
        draw_plan(w);
    if (w->lives++ > 0)
        kvt_secrecy_change(w->mishaps ? 3 : 2);
    w->synced = synced;
    w->written = written;
    kvi_sim_fs_set_hook(w->m.env.fs, on_mutation, w);
    if (w->mishaps) {
        w->lax = draw(w, 2) == 0;
        kvt_mishap_draw(w->m.env.fs, &w->rng, !w->names_hit);
    }
    if (w->power.disk > 0)
        kvt_room_set(w->m.env.fs, w->power.room);
    err = kvt_machine_open(&w->m);
    w->plan.formats.flags &= ~(uint32_t)KV_UPGRADE_TABLES; /* the copies show how far it has come */
    if (!expect(w, "open", err, KV_OK) || is_stopped(w))
        return false;
    w->names_hit = false;
    w->manifest = kvt_machine_manifest(&w->m);
    if (!kvt_machine_find_state(&w->m, &w->h, &state) || state < written)
        return fail(w, "opened at sequence %llu, which is no state from %llu on",
                    (unsigned long long)kvt_machine_last_seq(&w->m), (unsigned long long)written);
    note(w, state);
    wrong = kvt_history_compare(&w->h, 0, state, kvt_machine_now_ms(&w->m), w->m.db, NULL,
                                KVT_SCAN_BACK, why, sizeof why);
    if (wrong)
        return fail(w, "opened: %s", wrong);
    if (!judge(w)) /* before the history is cut */
        return false;
    kvt_secrecy_settle();
    kvt_table_formats_settle(&w->plan.formats, w->m.db);
    if (state > 0 && state == w->h.uncounted)
        (void)kvt_history_count_range(&w->h, w->m.db);
    kvt_history_cut(&w->h, state);
    kvt_power_forget(&w->power);
    w->written = w->synced = state;
    return true;
}

static bool end_life(kvt_workload *w)
{
    release_all(w);
    if (!w->mishaps) /* otherwise the close is still a part of the session */
        count_life(w);
    if (!expect(w, "close", kvt_machine_close(&w->m), KV_OK))
        return false;
    w->written = w->synced = w->h.writes;
    return judge(w);
}

static bool close_and_open(kvt_workload *w)
{
    if (!end_life(w))
        return false;
    if (is_stopped(w))
        return false;
    if (w->mishaps)
        count_life(w);
    kvi_sim_env_restart(&w->m.env);
    return begin_life(w, w->h.writes, w->h.writes);
}

/** Kills the process. The next one finds unsynced writes only in the page cache. */
static bool die_and_open(kvt_workload *w)
{
    release_all(w);
    count_life(w);
    kvt_machine_kill(&w->m);
    w->crashes++;
    return begin_life(w, w->synced, w->written);
}

static bool lose_power_and_open(kvt_workload *w)
{
    enum kvi_sim_crash variant = (enum kvi_sim_crash)draw(w, KVI_SIM_CRASHES);
    uint64_t low;
    int err;

    release_all(w);
    count_life(w);
    low = variant == KVI_SIM_KEEP ? w->written : w->synced;
    err = kvi_sim_fs_power_off(w->m.env.fs);
    KVI_ASSERT(err == KV_OK);
    note(w, (uint64_t)(int64_t)kvt_machine_close(&w->m));
    err = kvi_sim_env_crash(&w->m.env, variant, draw(w, UINT64_MAX));
    KVI_ASSERT(err == KV_OK);
    if (w->power.disk > 0)
        w->power.room = kvt_room_set_after_crash(w->m.env.fs, w->power.room, w->power.disk);
    w->crashes++;
    return begin_life(w, low, low);
}

static bool do_reopen(kvt_workload *w)
{
    switch (draw(w, 3)) {
    case 0:
        return close_and_open(w);
    case 1:
        return die_and_open(w);
    default:
        return lose_power_and_open(w);
    }
}

/** Closes a store after a disk error, whatever the result, and opens it again. */
static bool give_up_and_open(kvt_workload *w)
{
    release_all(w);
    (void)kvt_machine_close(&w->m);
    return die_and_open(w);
}

/** Starts new sessions as long as mishaps end them. good: the result of the last operation. Returns
 *  false if something else went wrong. */
static bool survive(kvt_workload *w, bool good)
{
    if (good)
        good = !is_stopped(w);
    while (!good && w->interrupted) {
        uint64_t dice = draw(w, 4);

        w->interrupted = false;
        if (dice == 0)
            good = lose_power_and_open(w);
        else
            good = dice == 1 ? give_up_and_open(w) : die_and_open(w);
    }
    return good;
}

/* --- operations --------------------------------------------------------------------------- */

static bool do_sync(kvt_workload *w)
{
    int expected = w->plan.options.durability == KV_MEMORY ? KV_ENOTSUP : KV_OK;

    if (!expect(w, "sync", kv_sync(w->m.db), expected))
        return false;
    if (expected == KV_OK)
        w->synced = w->h.writes;
    return true;
}

static bool do_flush(kvt_workload *w)
{
    if (!expect(w, "flush", kv_flush(w->m.db), KV_OK))
        return false;
    w->written = w->synced = w->h.writes;
    return true;
}

static int count_down(void *steps, const kv_compact_report *report)
{
    (void)report;
    return --*(uint64_t *)steps > 0 ? KV_OK : KV_ECANCELED;
}

/** Compacts the store or the keys from one on, and cancels that after a few steps. */
static bool do_compact(kvt_workload *w)
{
    uint64_t steps = 1 + draw(w, COMPACT_STEPS);
    kv_range range = KV_RANGE_INIT;
    int err;

    range.from = key_of(w, draw_key(w));
    err = kv_compact(w->m.db, draw(w, 2) ? &range : NULL, count_down, &steps, NULL);
    if (!expect(w, "compact", err, steps > 0 ? KV_OK : KV_ECANCELED))
        return false;
    w->written = w->synced = w->h.writes;
    return true;
}

/** Writes nothing for a while, so that the store may begin to collect its garbage. */
static bool do_rest(kvt_workload *w)
{
    for (unsigned second = 0; second < (w->power.disk > 0 ? LOG_REST_SECONDS : REST_SECONDS);
         second++) {
        kvi_sim_clock_advance(&w->m.env.clock, KVI_SECOND_NS);
        note(w, kvi_sim_exec_run_all(&w->m.env.exec, 1 + (size_t)draw(w, REST_JOBS)));
    }
    return true;
}

/** Like a node, makes the earlier writes durable first. */
static bool do_ingest(kvt_workload *w)
{
    size_t low = (size_t)draw(w, w->h.key_count - INGEST_KEYS);
    kvi_lsm *l = w->m.db->store->lsm;
    kvt_ingestion g;
    uint32_t taken;
    bool doubtful;

    release_all(w); /* older readers may or may not see the ingested keys */
    if (!(w->plan.options.durability == KV_MEMORY ? do_flush(w) : do_sync(w)))
        return false;
    kvt_ingestion_begin(&g, &w->h, &w->rng, w->m.db, 0, low, 1 + (uint32_t)draw(w, INGEST_KEYS));
    while (!g.ended)
        kvt_ingestion_step(&g, &w->m);
    doubtful = g.result < 0 && (kvi_lsm_is_broken(l) || atomic_load(&l->doubt.manifest));
    if (!kvt_ingestion_end(&g, kvt_machine_now_ms(&w->m), doubtful, &taken) && !doubtful)
        return fail(w, "an ingestion has taken a key that has a value");
    if (g.result < 0 && !doubtful && w->mishaps && kvt_mishap_explains(w->m.env.fs, g.result))
        return true;
    if (!expect(w, "ingest", g.result, KV_OK))
        return false;
    w->ingested += taken;
    w->written = w->synced = w->h.writes;
    return true;
}

static bool do_get(kvt_workload *w)
{
    size_t key = draw_key(w);
    const kvt_version *v = kvt_history_get(&w->h, 0, key, w->h.writes, kvt_machine_now_ms(&w->m));
    kvi_slice k = key_of(w, key);
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(w->m.db, k.data, k.len, NULL, &r);
    bool good = expect(w, "get", err, v ? KV_OK : KV_ENOTFOUND);

    if (good && v && !kvt_value_is(kvi_slice_of(r.values[0].data, r.values[0].len), v, key))
        good =
            fail(w, "get gave another value than that of write %llu", (unsigned long long)v->write);
    kv_result_free(&r);
    return good;
}

static bool step(kvt_workload *w)
{
    uint64_t dice = draw(w, 1000);

    if (draw(w, w->life) == 0)
        return do_reopen(w);
    if (w->power.disk > 0 && draw(w, 50) == 0)
        move_neighbour(w);
    if (w->power.disk > 0 && draw(w, 100) == 0)
        return do_rest(w);
    if (w->ingests && draw(w, INGEST_EVERY) == 0)
        return do_ingest(w);
    if (w->transacts && draw(w, 3) == 0)
        return kvt_workload_transactions(w);
    if (w->adds && draw(w, 2) == 0)
        return kvt_workload_add(w);
    if (dice < 450)
        return kvt_workload_put(w, 0, KV_ALWAYS);
    if (dice < 530)
        return kvt_workload_put(w, 1 + draw(w, 2000), KV_ALWAYS);
    if (dice < 600)
        return kvt_workload_put(w, 0, (uint8_t)(KV_IF_ABSENT + draw(w, 2)));
    if (dice < 700)
        return kvt_workload_delete(w);
    if (dice < 800)
        return kvt_workload_batch(w);
    if (dice < 820)
        return do_sync(w);
    if (dice < 826)
        return do_flush(w);
    if (dice < 860)
        return do_hold(w);
    if (dice < 890) {
        kvi_sim_clock_advance(&w->m.env.clock, draw(w, 400) * KVI_MS_NS);
        return true;
    }
    if (dice < 960) {
        note(w, kvi_sim_exec_run_all(&w->m.env.exec, 1 + (size_t)draw(w, 6)));
        return true;
    }
    if (dice < 966)
        return kvt_workload_delete_range(w);
    if (dice < 969)
        return do_compact(w);
    if (dice < 973)
        return do_rest(w);
    return do_get(w);
}

static bool pause_between(kvt_workload *w, bool last)
{
    if (w->between)
        w->between(w, last);
    return true;
}

bool kvt_workload_run(kvt_workload *w, uint32_t ops)
{
    bool good;

    kvt_machine_begin_secrecy(w->seed, &w->h);
    kvt_table_formats_begin(&w->plan.formats, w->seed);
    kvt_machine_init(&w->m, &w->plan, w->seed);
    if (w->seed % 2 == 1) { /* the host has just created the directory */
        int err = kvi_sim_fs_make_dir(w->m.env.fs, KVT_STORE_PATH);

        KVI_ASSERT(err == KV_OK);
    }
    good = pause_between(w, false) && survive(w, begin_life(w, 0, 0));
    for (uint32_t i = 0; good && i < ops; i++)
        good = survive(w, step(w) && judge(w)) && pause_between(w, false);
    if (good)
        good =
            w->mishaps ? survive(w, lose_power_and_open(w)) : end_life(w) && pause_between(w, true);
    release_all(w);
    if (w->m.db)
        (void)kvt_machine_close(&w->m);
    kvt_machine_deinit(&w->m);
    kvt_secrecy_end();
    return good;
}
