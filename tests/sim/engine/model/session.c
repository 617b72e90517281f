/*
 * The sessions and keyspaces of a twin: opening, closing, killing, and dropping.
 */
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/model/impl.h"
#include "sim/sim_disk.h"

#define READ_ONLY_MEMORY_MAX (64u << 20) /* the simulator fills each memtable that it allocates */

static const char *const space_names[KVT_SPACES] = {NULL, "plain", "expiring"};

int kvt_twin_open_space(kvt_twin *m, kv *db, unsigned space, kv **out)
{
    kv_policy expiring = KV_POLICY_INIT;

    expiring.ttl_ms = KVT_SPACE_TTL_MS;
    return CALL(m, kv_space)(db, space_names[space], space == KVT_SPACE_TTL ? &expiring : NULL,
                             out);
}

/** Notes the sizes of this session, which its files keep in later ones. */
static void note_sizes(kvt_twin *m)
{
    const kvi_lsm_sizes *s = &m->m.db->store->lsm->shape;

    if (m->least_block_bytes == 0 || s->block_bytes < m->least_block_bytes)
        m->least_block_bytes = s->block_bytes;
    m->most_log_bytes =
        kvi_max_u64(m->most_log_bytes, kvi_max_u64(s->memtable_bytes, s->segment_bytes));
    m->most_log_bytes = kvi_max_u64(m->most_log_bytes, s->write_bytes);
}

bool kvt_twin_open(kvt_twin *m)
{
    bool had_columns = kvt_table_formats_find_columns(&m->formats, m->m.env.fs, KVT_STORE_PATH);
    bool writes = !(m->plan.options.flags & KV_READ_ONLY);
    kv_options o;
    int r;

    m->interruption.hook.yield = kvt_twin_at_lock;
    m->m.env.os.jitter = &m->interruption.hook;
    kvt_secrecy_apply(&m->m.env, kvt_secrecy_keys(), &m->plan.options);
    if (writes)
        kvt_table_formats_draw(&m->formats, 2);
    o = m->plan.options;
    o.flags |= writes ? m->formats.flags : KV_UPGRADE_TABLES; /* a reader must not upgrade */
    r = kvi_api_open(m->kind == KVT_TWIN_IN_MEMORY ? NULL : KVT_STORE_PATH, &o, &m->m.env.os,
                     &m->plan.shape, &m->m.db);
    m->spaces[0] = m->m.db;
    if (!writes && kvt_secrecy_keys().accepts_plain)
        m->m.env.fs->on_write = NULL; /* the store and its checkpoint are still plain */
    if (r == KV_OK) {
        kvt_twin_play_thread(m, true);
        note_sizes(m);
        r = kvt_table_formats_check(&m->formats, m->m.db, had_columns);
        kvt_table_formats_settle(&m->formats, m->m.db);
    }
    for (unsigned s = 1; r == KV_OK && s < KVT_SPACES; s++)
        r = kvt_twin_open_space(m, m->m.db, s, &m->spaces[s]);
    return kvt_twin_expect(m, "kv_open", r, KV_OK);
}

static void free_batch(kvt_twin *m)
{
    CALL(m, kv_batch_free)(m->batch);
    m->batch = NULL;
}

void kvt_twin_release_readers(kvt_twin *m)
{
    kvt_twin_release_txns(m);
    for (size_t i = 0; i < KVT_WALKS; i++)
        kvt_twin_walk_close(m, &m->walks[i]);
    for (size_t i = 0; i < KVT_SNAPS; i++) {
        kv_snapshot_free(m->snaps[i].snap);
        m->snaps[i].snap = NULL;
    }
}

void kvt_twin_release_results(kvt_twin *m)
{
    for (size_t i = 0; i < KVT_LENT; i++)
        kv_result_free(&m->lent[i].result);
    kvt_awaited_clear(&m->awaited);
    CALL(m, kv_result_free)(&m->result);
    free_batch(m);
}

/** Releases everything that keeps the store from closing. */
static void let_go(kvt_twin *m)
{
    kvt_twin_release_readers(m);
    kvt_twin_release_results(m);
    for (unsigned s = 1; s < KVT_SPACES; s++) {
        (void)kv_close(m->spaces[s]);
        m->spaces[s] = NULL;
    }
}

static void count_session(kvt_twin *m)
{
    kv_statistics s = KV_STATISTICS_INIT;

    if (kv_stats(m->m.db, &s) < 0)
        return;
    m->flushes += s.flushes;
    m->compactions += s.compactions;
    for (uint64_t level = 0; level < KV_LEVELS; level++)
        if (s.table_files[level] > 0 && level > m->deepest)
            m->deepest = level;
}

/** Checks that the open tables know the level of each file, by which they share their memory. */
static bool check_levels(kvt_twin *m)
{
    const kvi_version *v = atomic_load(&m->m.db->store->lsm->view)->version;

    for (unsigned level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->level != level)
                return kvt_twin_fail(m, "a table of level %u counts for another level", level);
    return true;
}

bool kvt_twin_close(kvt_twin *m, bool kill)
{
    bool good = kvt_twin_close_watches(m) && check_levels(m);

    let_go(m);
    count_session(m);
    kvt_twin_play_thread(m, false);
    if (kill) {
        kvt_machine_kill(&m->m);
        return good;
    }
    if (!kvt_twin_expect(m, "kv_close", kvt_machine_close(&m->m), KV_OK))
        return false;
    kvi_sim_env_restart(&m->m.env);
    return good;
}

/** Reads the closed store with the budget of its last writer. Nothing may change on the disk. */
static bool read_only_session(kvt_twin *m)
{
    uint64_t before = kvi_sim_fs_get_counts(m->m.env.fs)->mutations;
    bool good;

    if (m->plan.options.memory > READ_ONLY_MEMORY_MAX)
        return true;
    m->plan.options.flags |= KV_READ_ONLY;
    /* The log is promised to fit into memtables of the default size. No option changes that size in
     * a read-only store. */
    m->plan.shape.memtable_bytes = 0;
    good = kvt_twin_open(m) &&
           kvt_twin_check_copy(m, "a read-only store", m->m.db, kvt_machine_now_ms(&m->m)) &&
           EXPECT(m, KV_EREADONLY, kv_delete, m->m.db, "k", 1, NULL, NULL) &&
           kvt_twin_walk_on(m, 50) && kvt_twin_get_many(m, 20);
    if (good && kvi_sim_fs_get_counts(m->m.env.fs)->mutations != before)
        return kvt_twin_fail(m, "a read-only store has changed the disk");
    return good && kvt_twin_checkpoint(m, 0) && kvt_twin_close(m, false);
}

/** Makes a few writes of any size, which are still only in the log at a crash. */
static bool fill_log(kvt_twin *m)
{
    bool good = true;

    for (uint64_t left = kvt_twin_draw(m, 5); good && left > 0; left--)
        good = kvt_twin_batch_bytes(m, kvt_twin_draw_number(m, false, 4 << 10, 512 << 10));
    return good;
}

bool kvt_twin_restart(kvt_twin *m, uint64_t n)
{
    bool kill = m->plan.options.durability != KV_MEMORY && kvt_twin_one_in(m, 3);

    if (m->kind == KVT_TWIN_IN_MEMORY) {
        kvt_plan plan = m->plan;

        kvt_twin_draw_session(m, plan.options.memory); /* only for new habits */
        m->plan = plan;
        return true;
    }
    if (kill && (m->fitted_memory == 0 || m->plan.options.disk > 0) && !fill_log(m))
        return false;
    kvt_secrecy_change(2);
    return kvt_twin_close(m, kill) && kvt_twin_reopen(m, n, kill);
}

bool kvt_twin_reopen(kvt_twin *m, uint64_t n, bool killed)
{
    if (kvt_twin_one_in(m, killed ? 2 : 8) && !read_only_session(m))
        return false;
    m->reopened++;
    kvt_twin_draw_session(m, (size_t)n); /* a store must be readable under any plan */
    if (!kvt_twin_open(m))
        return false;
    kvt_secrecy_settle();
    if (kvt_machine_last_seq(&m->m) != m->h.last_seq[m->h.writes])
        return kvt_twin_fail(m, "opened at sequence %llu, not %llu",
                             (unsigned long long)kvt_machine_last_seq(&m->m),
                             (unsigned long long)m->h.last_seq[m->h.writes]);
    return kvt_twin_scan(m, 0);
}

/* --- dropping keyspaces ------------------------------------------------------------------- */

static void end_life(kvt_twin *m, unsigned space)
{
    m->born[space] = kvt_history_begin(&m->h, KVT_SEQ_DROP_SPACE + KVT_SEQ_NEW_SPACE);
    kvt_history_delete_range(&m->h, space, 0, m->h.key_count);
    for (size_t i = 0; i < KVT_WALKS; i++)
        if (m->walks[i].space == space && m->walks[i].life.dropped == 0)
            m->walks[i].life.dropped = m->h.writes;
    for (size_t i = 0; i < KVT_CONTEXTS; i++)
        if (m->contexts[i].slot / m->h.key_count == space)
            m->contexts[i].len = 0;
}

/* Each new keyspace has the next id, so many of them cross the ids at which the prefix grows. */
bool kvt_twin_recreate(kvt_twin *m, uint64_t n)
{
    kvt_twin_release_txns(m);
    free_batch(m);
    for (uint64_t i = 0; i < n; i++) {
        unsigned space = 1 + (unsigned)kvt_twin_draw(m, KVT_SPACES - 1);
        const char *name = space_names[space];

        if (kvt_twin_is_full(m, KV_ENOSPC))
            return true;
        if (!EXPECT(m, KV_EBUSY, kv_space_drop, m->m.db, name) ||
            !EXPECT(m, KV_OK, kv_close, m->spaces[space]))
            return false;
        m->spaces[space] = NULL;
        if (!EXPECT(m, KV_OK, kv_space_drop, m->m.db, name) ||
            !EXPECT(m, KV_ENOENT, kv_space_drop, m->m.db, name) ||
            !kvt_twin_expect(m, "kv_space",
                             kvt_twin_open_space(m, m->m.db, space, &m->spaces[space]), KV_OK))
            return false;
        end_life(m, space);
        m->work += 50;
        if (!kvt_twin_batch(m, 8) || !kvt_twin_walk_over(m, space, 0, 8))
            return false;
        free_batch(m);
    }
    return true;
}
