/*
 * Estimating replaced entries; see the header for the contract.
 */
#include "engine/lsm/background/overwrites.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"
#include "system/base/hash.h"

/* Returns whether a key belongs to the sample. Mixes the hash first, because a filter's probes
 * depend on the lower bits of the hash itself. */
static bool is_in(const kvi_lsm_overwrites *g, uint64_t hash)
{
    return (kvi_mix64(hash) & g->mask) == 0;
}

/** Halves the fraction of keys that are sampled. */
static void thin_out(kvi_lsm_overwrites *g)
{
    uint32_t kept = 0;

    g->mask = g->mask * 2 + 1;
    for (uint32_t i = 0; i < g->count; i++)
        if (is_in(g, g->hashes[i]))
            g->hashes[kept++] = g->hashes[i];
    g->count = kept;
}

void kvi_lsm_overwrites_sample(kvi_lsm_overwrites *g, uint64_t hash)
{
    if (KVI_LIKELY(!is_in(g, hash)))
        return;
    while (g->count == KVI_LSM_OVERWRITES_SAMPLE && g->mask < UINT64_MAX)
        thin_out(g);
    if (g->count < KVI_LSM_OVERWRITES_SAMPLE && is_in(g, hash))
        g->hashes[g->count++] = hash;
}

/** Removes from the sample the keys that the older table may contain. */
static void look_up(kvi_lsm_overwrites *g, kvi_lsm *l, kvi_version_file *older)
{
    kvi_lsm_table *t;

    /* If background work runs in short time slices, uses only tables that are open already, because
     * opening one may take longer than a slice. */
    if (kvi_lsm_tables_get(&l->tables, older, kvi_lsm_sliced(l), &t) == KV_OK) {
        uint32_t kept = 0;

        for (uint32_t i = 0; i < g->count; i++)
            if (!kvi_sst_table_filter_has(t->table, g->hashes[i], kvi_lsm_sliced(l)))
                g->hashes[kept++] = g->hashes[i];
        g->count = kept;
        kvi_lsm_table_unref(t);
    }
}

static uint32_t count_overlapping(const kvi_version *v, const kvi_version_file *f)
{
    uint32_t count = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            count += kvi_version_files_overlap(v->level[level].files[i], f);
    return count;
}

uint64_t kvi_lsm_overwrites_new_keys(kvi_lsm_overwrites *g, kvi_lsm *l, const kvi_version *beneath,
                                     const kvi_version_file *f)
{
    uint32_t sampled = g->count, lookups = count_overlapping(beneath, f), absent;
    size_t keys_len = lookups > 0 ? f->smallest.len + f->largest.len : 0;

    /* Skips the lookups if too many tables would have to be opened, or if keys are long. Each open
     * table holds its first and last key, so long keys would exceed the budget. */
    if (lookups > KVI_LSM_OVERWRITES_TABLES ||
        keys_len > l->shape.description_bytes / KVI_LSM_OVERWRITES_TABLES)
        g->count = 0;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < beneath->level[level].count && g->count > 0; i++) {
            kvi_version_file *older = beneath->level[level].files[i];

            if (kvi_version_files_overlap(older, f))
                look_up(g, l, older);
        }
    absent = g->count;
    *g = (kvi_lsm_overwrites){.count = 0};
    return sampled ? f->entries * absent / sampled : 0;
}
