/*
 * A twin at rest: after writes have stopped and the readers are gone, garbage leaves the disk
 * without a call, and the memory is within the budget. Random operations leave little garbage in
 * relation to the constant of that promise, so a twin also makes much of each kind on purpose.
 */
#include "api/options.h"
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/model/impl.h"

#define WAIT_NS  (60000 * KVT_NS_PER_MS) /* every short time to live has ended by then */
#define FAR_NS   (5 * WAIT_NS)           /* a later timer does not count as unrest */
#define JOBS_MAX 200000u
#define WAKES    64u

/* Bytes that the formats add to an entry, to a block beside its key, to a table beside two keys. */
#define ENTRY_FRAME 30u
#define BLOCK_FRAME 48u
#define TABLE_FRAME 320u
#define OWN_RECORDS (4u << 10)

#define LITTER_LEAST        (192u << 10)
#define LITTER_MEMTABLE_MAX (512u << 10)
#define LITTER_KEYS         300u
#define LITTER_TTL_MS       5000u

static const kvi_lsm *engine(const kvt_twin *m)
{
    return m->m.db->store->lsm;
}

/* --- the check ---------------------------------------------------------------------------- */

/** Lets time pass without any call of the store, until it has no work and no near timer. */
static bool wait_for_rest(kvt_twin *m)
{
    kvi_sim_env *env = &m->m.env;
    const kvi_lsm_conversion *conversion = &m->m.db->store->lsm->conversion;
    uint64_t waited_ns = 0;

    for (unsigned wakes = 0, limit = WAKES; wakes < limit; wakes++) {
        uint64_t timer_ns, old_bytes = conversion->left;

        if (kvi_sim_exec_run_all(&env->exec, JOBS_MAX) == JOBS_MAX)
            break;
        limit += conversion->left < old_bytes; /* a conversion wakes once for each table */
        timer_ns = kvi_sim_exec_timer_ns(&env->exec);
        if (timer_ns >= FAR_NS && waited_ns >= WAIT_NS)
            return true;
        timer_ns = kvi_min_u64(timer_ns, WAIT_NS);
        kvi_sim_clock_advance(&env->clock, timer_ns);
        waited_ns += timer_ns;
    }
    return kvt_twin_fail(m, "the store does not come to rest");
}

/** Returns the size of the array's values in tables without compression. */
static uint64_t live_bytes(const kvt_twin *m)
{
    uint64_t sum = 0;

    for (unsigned space = 0; space < KVT_SPACES; space++)
        for (size_t key = 0; key < m->h.key_count; key++) {
            const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);
            uint64_t key_len = m->h.keys[key].len, bytes = v ? ENTRY_FRAME + key_len + v->len : 0;

            sum += bytes + (BLOCK_FRAME + key_len) * kvi_min_u64(bytes, m->least_block_bytes) /
                               m->least_block_bytes;
        }
    return sum;
}

static bool check_tables(kvt_twin *m)
{
    const kvi_version *v = atomic_load(&engine(m)->view)->version;
    uint64_t live = live_bytes(m), bytes = kvi_version_bytes(v);
    uint64_t constant = engine(m)->shape.memtable_bytes * 3 / 4 + OWN_RECORDS;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            live += TABLE_FRAME + v->level[level].files[i]->smallest.len +
                    v->level[level].files[i]->largest.len;
    return bytes <= live + live / 2 + constant ||
           kvt_twin_fail(
               m, "at rest, the tables have %llu bytes for %llu live ones (constant %llu)",
               (unsigned long long)bytes, (unsigned long long)live, (unsigned long long)constant);
}

/* The manifest has two keys of each table and of each deleted range, and as many bytes of edits.
 * Zeros follow its records. */
static bool check_manifest(kvt_twin *m)
{
    const kvi_lsm *l = engine(m);
    const kvi_version *v = atomic_load(&l->view)->version;
    uint64_t state = KVI_JOURNAL_HEADER_LEN + TABLE_FRAME, most;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            state += TABLE_FRAME + v->level[level].files[i]->smallest.len +
                     v->level[level].files[i]->largest.len;
    for (uint32_t i = 0; i < kvi_range_tombstones_count(v->ranges); i++)
        state += TABLE_FRAME + kvi_range_tombstones_at(v->ranges, i)->from.len +
                 kvi_range_tombstones_at(v->ranges, i)->to.len;
    most = kvi_max_u64(2 * state, l->shape.manifest_bytes);
    return (l->manifest.end <= most && l->manifest.bytes <= most + 2 * KVI_MANIFEST_AHEAD) ||
           kvt_twin_fail(m, "at rest, the manifest has %llu bytes in a file of %llu, not %llu",
                         (unsigned long long)l->manifest.end, (unsigned long long)l->manifest.bytes,
                         (unsigned long long)most);
}

/* The log has the writes of one memtable and a few segments, each with space for any write. */
static bool check_other_files(kvt_twin *m, const kv_statistics *s)
{
    const kvi_lsm_sizes *shape = &engine(m)->shape;
    uint64_t bytes = s->disk_bytes, most = 2 * shape->manifest_bytes + 8 * m->most_log_bytes;
    char why[256];

    for (size_t level = 0; level < KV_LEVELS; level++) {
        bytes -= s->table_bytes[level];
        most += s->table_bytes[level] / 4; /* the manifest has two keys of each table */
    }
    if (m->kind != KVT_TWIN_IN_MEMORY && !kvt_machine_is_tidy(&m->m, why, sizeof why))
        return kvt_twin_fail(m, "at rest, %s", why);
    return bytes <= most || kvt_twin_fail(m, "at rest, log and manifest have %llu bytes, not %llu",
                                          (unsigned long long)bytes, (unsigned long long)most);
}

bool kvt_twin_rest(kvt_twin *m, uint64_t n)
{
    kv_statistics s = KV_STATISTICS_INIT;

    (void)n;
    kvt_twin_release_readers(m);
    kvt_twin_release_results(m);
    m->work += m->h.key_count / 8;
    /* The tables come first, because kv_stats() wakes the store. */
    if (!wait_for_rest(m) || !check_tables(m) || !check_manifest(m) ||
        !EXPECT(m, KV_OK, kv_stats, m->m.db, &s) || !check_other_files(m, &s))
        return false;
    return s.memory_used <= s.memory_limit ||
           kvt_twin_fail(m, "at rest, %llu bytes of memory are used, of a budget of %llu",
                         (unsigned long long)s.memory_used, (unsigned long long)s.memory_limit);
}

/* --- garbage on purpose ------------------------------------------------------------------- */

enum fate { DELETED, SHRUNK, OVERWRITTEN, RANGE_DELETED, EXPIRED, PARTLY_EXPIRED };
enum reader { NO_READER, SNAPSHOT, ITERATOR, RENEWED_ITERATOR };

static_assert(KVT_LITTERS == (PARTLY_EXPIRED + 1) * (RENEWED_ITERATOR + 1), "each combination");

/** The first `count` keys of the default keyspace. Every stride-th has a value of len bytes. */
typedef struct litter {
    enum fate fate;
    size_t count, stride;
    uint32_t len;
} litter;

/** Deletes the keys of a keyspace with low <= index < high. */
static bool delete_range(kvt_twin *m, unsigned space, size_t low, size_t high)
{
    kv_range range = KV_RANGE_INIT;

    range.from = m->h.keys[low];
    if (high < m->h.key_count)
        range.to = m->h.keys[high];
    if (!EXPECT(m, KV_OK, kv_delete_range, m->spaces[space], &range, NULL, NULL))
        return false;
    kvt_history_begin(&m->h, 1);
    kvt_history_delete_range(&m->h, space, low, high);
    (void)kvt_history_count_range(&m->h, m->m.db);
    return true;
}

static bool fill(kvt_twin *m, const litter *t)
{
    bool good = true;

    for (size_t key = 0; good && key < t->count; key++) {
        bool large = key % t->stride == 0;
        /* With less than half of its bytes expired, no table is stale (sstable/expiry.h). */
        bool expires = t->fate == EXPIRED || (t->fate == PARTLY_EXPIRED && key % 13 % 2 == 1);

        good = kvt_twin_put_sized(m, key, large ? t->len : 4,
                                  large && expires ? LITTER_TTL_MS : KV_TTL_NONE);
    }
    return good && kvt_twin_flush(m, 0);
}

static bool spoil(kvt_twin *m, const litter *t)
{
    bool good = true;

    for (size_t key = 0; good && key < t->count && t->fate < EXPIRED; key += t->stride) {
        if (t->fate == DELETED)
            good = kvt_twin_delete_key(m, key);
        else if (t->fate != RANGE_DELETED)
            good = kvt_twin_put_sized(m, key, t->fate == SHRUNK ? 4 : t->len, KV_TTL_NONE);
        else if (key % (8 * t->stride) > 0 && (t->stride > 1 || key % 8 == 1))
            good = delete_range(m, 0, key, kvi_min_size(key + (t->stride > 1 ? 1 : 7), t->count));
    }
    return good && (kvt_twin_one_in(m, 2) || kvt_twin_flush(m, 0));
}

/** Makes the garbage under a reader, which stays until the store has come to rest. */
static bool spoil_under(kvt_twin *m, const litter *t, enum reader reader, kv_iter **it)
{
    kv_snap *snap = NULL;
    bool good = reader == SNAPSHOT ? EXPECT(m, KV_OK, kv_snapshot, m->m.db, &snap)
                                   : EXPECT(m, KV_OK, kv_iter_open, m->m.db, NULL, it);

    good = good && spoil(m, t) && (kvt_twin_one_in(m, 2) || kvt_twin_compact(m, 0)) &&
           wait_for_rest(m);
    kv_snapshot_free(snap);
    if (reader == RENEWED_ITERATOR)
        return good && EXPECT(m, KV_OK, kv_iter_renew, *it, NULL);
    kv_iter_close(*it);
    *it = NULL;
    return good;
}

bool kvt_twin_litter(kvt_twin *m, uint64_t n)
{
    enum reader reader = (enum reader)(n % (RENEWED_ITERATOR + 1));
    litter t = {(enum fate)(n / (RENEWED_ITERATOR + 1)), kvi_min_size(m->h.key_count, LITTER_KEYS),
                kvt_twin_one_in(m, 2) ? 1 : 20, 0};
    kv_iter *it = NULL;
    size_t memtable;
    bool good = true;

    if (engine(m)->shape.memtable_bytes > LITTER_MEMTABLE_MAX)
        good = kvt_twin_restart(m, KVI_API_MEMORY_MIN);
    if (!good || (memtable = engine(m)->shape.memtable_bytes) > LITTER_MEMTABLE_MAX)
        return good; /* a store in memory keeps its sizes */
    t.len = (uint32_t)((LITTER_LEAST + 4 * memtable) / (t.count / t.stride + 1));
    t.len = (uint32_t)kvi_min_size(t.len, m->plan.options.memory / 16);
    for (unsigned space = 0; good && space < KVT_SPACES; space++)
        good = delete_range(m, space, 0, m->h.key_count);
    good = good && fill(m, &t) &&
           (t.fate >= EXPIRED || kvt_twin_one_in(m, 2) || wait_for_rest(m)) &&
           (reader == NO_READER ? spoil(m, &t) : spoil_under(m, &t, reader, &it));
    if (good && !it && kvt_twin_one_in(m, 4))
        good = kvt_twin_restart(m, KVI_API_MEMORY_MIN);
    good = good && kvt_twin_rest(m, 0);
    kv_iter_close(it);
    return good && kvt_twin_scan(m, 0);
}
