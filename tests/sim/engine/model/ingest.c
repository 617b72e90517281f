/*
 * The ingestions of a twin (lsm/background/ingest.h). No public call of an ordered store makes one,
 * but all calls must treat the ingested keys like others.
 */
#include "sim/engine/ingestion.h"
#include "sim/engine/model/impl.h"

#define STEPS_PER_WRITE 3u

static bool delete_as_range(kvt_twin *m, unsigned space, size_t low, size_t high)
{
    kv_range range = KV_RANGE_INIT;

    range.from = m->h.keys[low];
    if (high < m->h.key_count)
        range.to = m->h.keys[high];
    kvt_history_begin(&m->h, 1);
    kvt_history_delete_range(&m->h, space, low, high);
    if (!EXPECT(m, KV_OK, kv_delete_range, m->spaces[space], &range, NULL, NULL))
        return false;
    (void)kvt_history_count_range(&m->h, m->m.db);
    return true;
}

static bool delete_each(kvt_twin *m, unsigned space, size_t low, size_t high)
{
    bool good = true;

    for (size_t key = low; good && key < high; key++) {
        kvi_slice k = m->h.keys[key];

        kvt_history_begin(&m->h, 1);
        kvt_history_delete(&m->h, space, key);
        good = EXPECT(m, KV_OK, kv_delete, m->spaces[space], k.data, k.len, NULL, NULL);
    }
    return good;
}

/** Deletes the keys, because the engine takes only those that it does not know. Sometimes it has
 *  forgotten them afterwards, and sometimes they are only hidden. */
static bool clear_keys(kvt_twin *m, unsigned space, size_t low, size_t high)
{
    bool no_ranges = (m->left_out | m->habits.left_out) >> 63;

    if (!(no_ranges ? delete_each : delete_as_range)(m, space, low, high))
        return false;
    if (kvt_twin_one_in(m, 2) && !kvt_twin_flush(m, 0))
        return false;
    (void)kvi_sim_exec_run_all(&m->m.env.exec, kvt_twin_one_in(m, 2) ? 1000 : 2);
    return true;
}

/** Writes, and sometimes flushes, a key that is not among those of the ingestion. */
static bool write_beside(kvt_twin *m, const kvt_ingestion *g)
{
    size_t key = kvt_twin_draw_short_key(m);

    if (key >= g->low && key < g->low + g->count)
        return true;
    return kvt_twin_put_lasting(m, g->space, key) && (kvt_twin_draw(m, 4) || kvt_twin_flush(m, 0));
}

static bool ingest(kvt_twin *m, unsigned space, size_t low, uint32_t count)
{
    kvt_ingestion g;
    uint32_t taken;
    bool good = true;

    kvt_ingestion_begin(&g, &m->h, &m->rng, m->spaces[space], space, low, count);
    while (!g.ended) {
        kvt_ingestion_step(&g, &m->m);
        if (good && kvt_twin_one_in(m, STEPS_PER_WRITE))
            good = write_beside(m, &g);
    }
    if (!kvt_ingestion_end(&g, kvt_machine_now_ms(&m->m), false, &taken))
        return kvt_twin_fail(m, "an ingestion has taken a key that has a value");
    m->ingested += taken;
    m->work += count / 4;
    /* An ingestion does not wait for space, because a node can write the entries instead. */
    if (g.result == KV_ENOSPC && m->plan.options.disk > 0)
        return good;
    return good && (m->kind == KVT_TWIN_IN_MEMORY || kvt_twin_expect(m, "ingest", g.result, KV_OK));
}

bool kvt_twin_ingest(kvt_twin *m, uint64_t n)
{
    unsigned space = kvt_twin_draw_space(m);
    size_t low = kvt_twin_draw_short_key(m);
    uint32_t count = (uint32_t)kvi_min_u64(n, m->h.key_count - low);
    bool good = true;

    if (m->watches) /* only nodes ingest, and their watches use no observer */
        return true;
    kvt_twin_release_readers(m); /* older readers may or may not see the ingested keys */
    if (!kvt_twin_one_in(m, 4))
        good = clear_keys(m, space, low, low + count);
    /* An iterator may remember that the keys are deleted. */
    good = good && kvt_twin_walk_over(m, space, low, 2);
    kvt_twin_release_readers(m);
    good = good && ingest(m, space, low, count) && kvt_twin_walk_over(m, space, low, count);
    for (uint32_t i = 0; good && i < count; i++)
        good = kvt_twin_check_get(m, space, low + i);
    return good;
}
