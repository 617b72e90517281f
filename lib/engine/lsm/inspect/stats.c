/*
 * The engine's statistics.
 */
#include "engine/lsm/engine.h"
#include "system/base/check.h"

static uint64_t now_of(const _Atomic uint64_t *counter)
{
    return atomic_load_explicit(counter, memory_order_relaxed);
}

static void fill_memory(kvi_lsm *l, kv_statistics *out)
{
    const kvi_budget *b = l->budget;

    out->memory_limit = b->limit;
    out->memory_used = atomic_load(&b->used);
    out->memory_memtables = kvi_budget_held(b, KVI_BUDGET_MEMTABLE);
    out->memory_cache = kvi_budget_held(b, KVI_BUDGET_CACHE);
    out->memory_tables = kvi_budget_held(b, KVI_BUDGET_TABLE);
    out->memory_other = kvi_budget_held(b, KVI_BUDGET_WORK) +
                        kvi_budget_held(b, KVI_BUDGET_RESULT) +
                        kvi_budget_held(b, KVI_BUDGET_FILE) + kvi_budget_held(b, KVI_BUDGET_TREE) +
                        kvi_budget_held(b, KVI_BUDGET_NET);
}

/** Returns the number of range tombstones. Requires `write_lock`. */
static uint64_t count_ranges(const kvi_lsm_view *v)
{
    uint64_t count = kvi_range_tombstones_count(v->version->ranges);

    count += kvi_range_tombstones_count(kvi_memtable_ranges(v->mem));
    for (uint32_t i = 0; i < v->imm_count; i++)
        count += kvi_range_tombstones_count(kvi_memtable_ranges(v->imm[i]));
    return count;
}

bool kvi_lsm_has_many_ranges(kvi_lsm *l)
{
    uint64_t count;

    kvi_os_mutex_lock(&l->write_lock);
    count = count_ranges(atomic_load(&l->view));
    kvi_os_mutex_unlock(&l->write_lock);
    return 2 * count >= l->shape.ranges_memtable;
}

uint64_t kvi_lsm_size(kvi_lsm *l)
{
    const kvi_lsm_view *v;
    uint64_t size;

    kvi_os_mutex_lock(&l->write_lock);
    v = atomic_load(&l->view);
    size = kvi_memtable_claimed(v->mem);
    for (uint32_t i = 0; i < v->imm_count; i++)
        size += kvi_memtable_claimed(v->imm[i]);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        size += v->version->level[level].bytes;
    kvi_os_mutex_unlock(&l->write_lock);
    return size;
}

static void fill_disk(kvi_lsm *l, kv_statistics *out)
{
    kvi_version *v = kvi_lsm_version_current(l);

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        out->table_files[level] = v->level[level].count;
        out->table_bytes[level] = v->level[level].bytes;
    }
    out->old_secret_bytes = now_of(&l->conversion.left);
    kvi_version_unref(v);
    out->encrypted = kvi_crypt_keyring(l->store.crypt) != NULL;
    out->table_format = l->store.columns ? KVI_SST_FORMAT : 1;
    out->disk_bytes = now_of(&l->disk_space.used) + now_of(&l->disk_space.manifest);
    out->disk_left = now_of(&l->disk_space.left);
    out->disk_reserve = now_of(&l->disk_space.reserve);

    kvi_os_mutex_lock(&l->write_lock);
    out->deleted_ranges = count_ranges(atomic_load(&l->view));
    kvi_os_mutex_unlock(&l->write_lock);
}

static void fill_damage(kvi_lsm *l, kv_statistics *out)
{
    out->damaged_tables = now_of(&l->damage.met);
    out->damaged_mended = now_of(&l->damage.repaired);
    out->damaged_places = kvi_lsm_damage_incomplete_tables(&l->damage);
    out->damaged_files = now_of(&l->damage.kept);
    out->damaged_bytes = now_of(&l->damage.kept_bytes);
}

static void fill_reads(kvi_lsm *l, kv_statistics *out)
{
    kvi_sst_cache_counts(l->cache, &out->cache_hits, &out->cache_misses);
    out->bloom_checked = out->bloom_skipped = out->bloom_false = 0;
    for (uint32_t i = 0; i < KVI_EPOCH_SLOTS; i++) {
        const kvi_lsm_reads *reads = &l->reads[i];

        out->bloom_checked += now_of(&reads->filters_asked);
        out->bloom_skipped += now_of(&reads->filters_no);
        out->bloom_false += now_of(&reads->filters_wrong);
        out->cache_hits += now_of(&reads->peeked);
    }
}

void kvi_lsm_stats(kvi_lsm *l, kv_statistics *out)
{
    KVI_ASSERT(out);
    kvi_lsm_expiry_check(l, kvi_lsm_now_ms(l));
    fill_reads(l, out);
    out->log_bytes = now_of(&l->stats.log_bytes);
    out->log_syncs = now_of(&l->stats.log_syncs);
    kvi_histogram_add_to(&l->stats.syncs, &out->sync_latency);
    out->log_synced_writes = now_of(&l->stats.log_synced_writes);
    out->flushes = now_of(&l->stats.flushes);
    out->flush_bytes = now_of(&l->stats.flush_bytes);
    out->compactions = now_of(&l->stats.compactions);
    out->compaction_read_bytes = now_of(&l->stats.compaction_read_bytes);
    out->compaction_write_bytes = now_of(&l->stats.compaction_write_bytes);
    out->trivial_moves = now_of(&l->stats.trivial_moves);
    out->stalls_memtable = now_of(&l->stats.stalls[KVI_LSM_STALL_MEMTABLE]);
    out->stalls_level0 = now_of(&l->stats.stalls[KVI_LSM_STALL_LEVEL0]);
    out->stalls_log = now_of(&l->stats.stalls[KVI_LSM_STALL_LOG]);
    out->stalls_disk = now_of(&l->stats.stalls[KVI_LSM_STALL_DISK_SPACE]);
    out->slowed = now_of(&l->stats.holds);
    out->slowed_memtable_ns = now_of(&l->stats.throttled_ns[KVI_LSM_THROTTLE_MEMTABLE]);
    out->slowed_level0_ns = now_of(&l->stats.throttled_ns[KVI_LSM_THROTTLE_LEVEL0]);
    out->rate_wait_ns = now_of(&l->rate_limit.waited_ns);
    out->stalls_ranges = now_of(&l->stats.stalls[KVI_LSM_STALL_RANGES]);
    out->last_sequence = atomic_load(&l->published);
    fill_memory(l, out);
    fill_disk(l, out);
    fill_damage(l, out);
}
