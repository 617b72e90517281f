/*
 * The markers of keyspaces; see the header for the contract.
 */
#include "api/dropped.h"

#include "engine/lsm/condition.h"
#include "system/base/bytes.h"

kvi_slice kvi_api_marker_key(uint8_t key[KVI_API_MARKER_LEN], uint32_t space)
{
    key[0] = KVI_KEYSPACE_SERIAL;
    key[1] = KVI_KEYSPACE_OWN;
    key[2] = KVI_KEYSPACE_MARKER_KEY;
    kvi_put_u32(key + 3, space);
    return kvi_slice_of(key, KVI_API_MARKER_LEN);
}

/** Reads the next free keyspace id as of g->seq. */
static int read_next_id(kvi_api_store *s, kvi_lsm_get *g, uint32_t *next)
{
    static const uint8_t key[] = {KVI_KEYSPACE_SERIAL, KVI_KEYSPACE_OWN, KVI_KEYSPACE_COUNTER_KEY};
    kvi_lsm_value v;
    kvi_buf copy;
    int err;

    *next = KVI_KEYSPACE_NAMED;
    g->key = kvi_slice_of(key, sizeof key);
    kvi_buf_init(&copy, s->env.mem);
    err = kvi_lsm_get_value(s->lsm, g, &copy, &v);
    if (!err) {
        if (v.data.len >= KVI_KEYSPACE_COUNTER_LEN)
            *next = kvi_get_u32(kvi_slice_bytes(v.data) + KVI_KEYSPACE_ID_AT);
        kvi_lsm_value_release(&v);
    }
    kvi_buf_deinit(&copy);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/* A keyspace without a marker record was dropped, unless its id was still unused at the snapshot.
 * If the id was unused, the snapshot is older than the keyspace, and just shows no keys. */
int kvi_api_check_not_dropped(const kv *db, uint64_t seq, uint8_t memory_only)
{
    uint8_t key[KVI_API_MARKER_LEN];
    kvi_lsm_get g = {kvi_api_marker_key(key, db->space), seq, 0, memory_only};
    kvi_lsm_value v;
    uint32_t next;
    int err = kvi_lsm_get_value(db->store->lsm, &g, NULL, &v);

    if (err != KV_ENOTFOUND)
        return err;
    err = read_next_id(db->store, &g, &next);
    return err || db->space >= next ? err : kvi_condition_dropped_error();
}
