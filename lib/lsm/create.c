/*
 * Creates a store: its identity, an empty version, and the first manifest; see recover.h.
 */
#include "base/hash.h"
#include "lsm/file_names.h"
#include "lsm/recover.h"

static void find_remains(void *user, const char *name)
{
    uint64_t number;
    enum kvi_lsm_name_kind kind = kvi_lsm_name_parse(name, &number);

    if (kind == KVI_LSM_NAME_IS_LOG || kind == KVI_LSM_NAME_IS_TABLE)
        *(bool *)user = true;
}

static int draw_identity(kvi_lsm *l, uint8_t layout)
{
    uint64_t drawn[4];
    int r = kvi_os_rand_numbers(l->env.rand, drawn, 4);

    if (r < 0)
        return r;
    kvi_put_u64(l->store.id, drawn[0]);
    kvi_put_u64(l->store.id + 8, drawn[1]);
    l->store.filter_seed = drawn[2];
    l->store.context_seed = drawn[3];
    l->store.layout = layout;
    return KV_OK;
}

void kvi_lsm_set_identity(kvi_lsm *l, const kvi_lsm_store *store)
{
    l->store = *store;
    l->sst.store_seed = kvi_hash64(l->store.id, sizeof l->store.id, 0);
    l->sst.filter_seed = l->store.filter_seed;
}

int kvi_lsm_find_store_files(kvi_lsm *l, bool *remains)
{
    *remains = false;
    return l->dir->ops->list(l->dir, find_remains, remains);
}

int kvi_lsm_create(kvi_lsm *l, uint8_t layout)
{
    kvi_lsm_state state = {.next_file = 2};
    bool remains;
    int r = kvi_lsm_find_store_files(l, &remains);

    if (r < 0)
        return r;
    if (remains)
        return kvi_error_set(
            KV_ECORRUPT,
            "the directory contains tables or logs of a store, but CURRENT is missing");
    r = draw_identity(l, layout);
    if (r < 0)
        return r;
    r = kvi_lsm_version_new(l->mem, &state.version);
    if (r < 0)
        return r;
    state.store = l->store;
    r = kvi_lsm_manifest_roll(&l->manifest, &state, 1);
    if (r == KV_OK) { /* it is opened next, like any other store */
        kvi_lsm_manifest_finish(&l->manifest, &(kvi_lsm_closed){0});
        kvi_lsm_manifest_close(&l->manifest);
    }
    kvi_lsm_version_unref(state.version);
    return r;
}
