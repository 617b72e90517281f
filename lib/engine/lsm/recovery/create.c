/*
 * Creates a store: its identity, an empty version, and the first manifest; see recover.h.
 */
#include "engine/lsm/recovery/own_files.h"
#include "engine/lsm/recovery/recover.h"
#include "system/base/hash.h"

void kvi_lsm_set_layout(kvi_lsm *l, uint8_t layout)
{
    l->store.layout = layout;
    l->traits = layout == KV_PLACED && l->placed ? *l->placed : (kvi_lsm_traits){0};
    if (l->placed_given_ms != 0)
        atomic_store(&l->given_ms, layout == KV_PLACED ? l->placed_given_ms : 0);
}

static int draw_identity(kvi_lsm *l, const kvi_lsm_options *o)
{
    uint64_t drawn[4];
    int r = kvi_os_rand_numbers(l->env.rand, drawn, 4);

    if (r < 0)
        return r;
    kvi_put_u64(l->store.id, drawn[0]);
    kvi_put_u64(l->store.id + 8, drawn[1]);
    l->store.filter_seed = drawn[2];
    l->store.context_seed = drawn[3];
    kvi_lsm_set_layout(l, o->layout ? o->layout : KV_ORDERED);
    l->store.columns = o->table_format != 1;
    return KV_OK;
}

void kvi_lsm_set_identity(kvi_lsm *l, const kvi_manifest_store *store)
{
    l->store = *store;
    kvi_lsm_set_layout(l, store->layout);
    l->sst.store_seed = kvi_hash64(l->store.id, sizeof l->store.id, 0);
    l->sst.filter_seed = l->store.filter_seed;
    l->sst.columns = l->store.columns;
}

uint8_t kvi_lsm_layout(const kvi_lsm *l)
{
    return l->store.layout;
}

uint64_t kvi_lsm_context_seed(const kvi_lsm *l)
{
    return l->store.context_seed;
}

uint64_t kvi_lsm_copy(const kvi_lsm *l)
{
    return l->store.copy;
}

int kvi_lsm_find_store_files(const kvi_mem *mem, kvi_os_dir *dir, bool *remains)
{
    const kvi_lsm_known nothing = {.prover = {mem, dir, NULL}};
    kvi_dir_listing own;
    int r;

    kvi_dir_listing_init(&own, mem);
    r = kvi_lsm_own_files_read(&own, &nothing);
    *remains = false;
    for (const kvi_dir_entry *f = own.files; r == KV_OK && !*remains && f < own.files + own.count;
         f++) {
        uint8_t id[16];

        *remains = f->kind == KVI_FILE_NAME_IS_LOG || f->kind == KVI_FILE_NAME_IS_TABLE;
        if (f->kind == KVI_FILE_NAME_IS_MANIFEST)
            r = kvi_lsm_manifest_was_used(mem, dir, f->number, id, remains);
    }
    kvi_dir_listing_free(&own);
    return r;
}

/** Raises the first file number past other programs' files that are named like logs. Recovery could
 *  otherwise take them for damaged logs (own_files.h). */
static int avoid_other_logs(kvi_lsm *l, kvi_manifest_state *state)
{
    kvi_dir_listing all;
    int r = kvi_dir_listing_read(&all, l->mem, l->dir);

    if (r < 0)
        return r;
    for (size_t i = 0; i < all.count; i++)
        if (all.files[i].kind == KVI_FILE_NAME_IS_LOG &&
            all.files[i].number <= state->next_file + 2 * (uint64_t)KVI_LSM_LOG_DISTANCE_MAX) {
            state->next_file = kvi_max_u64(state->next_file, all.files[i].number + 1);
            state->min_log = state->next_file;
        }
    kvi_dir_listing_free(&all);
    return KV_OK;
}

int kvi_lsm_create(kvi_lsm *l, const kvi_lsm_options *o)
{
    _Atomic uint64_t first = 1;
    uint64_t manifest_no = kvi_new_file_number(l->dir, &first, kvi_file_name_manifest);
    kvi_manifest_state state = {.next_file = manifest_no + 1};
    bool remains;
    int r = kvi_lsm_find_store_files(l->mem, l->dir, &remains);

    if (r < 0)
        return r;
    if (remains)
        return kvi_error_set(KV_ECORRUPT,
                             "the directory contains files of a store, but CURRENT is missing");
    r = avoid_other_logs(l, &state);
    if (r == KV_OK)
        r = draw_identity(l, o);
    if (r == KV_OK && l->store.crypt)
        r = kvi_crypt_create(l->store.crypt, l->store.id);
    if (r < 0)
        return r;
    r = kvi_version_new(l->mem, &state.version);
    if (r < 0)
        return r;
    state.store = l->store;
    state.time = kvi_store_time_note(&l->time);
    r = kvi_manifest_roll(&l->manifest, &state, manifest_no);
    if (r == KV_OK) { /* the caller then opens the new store like any other */
        kvi_manifest_finish(&l->manifest, &(kvi_manifest_closed){0});
        kvi_manifest_close(&l->manifest);
    }
    kvi_version_unref(state.version);
    return r;
}
