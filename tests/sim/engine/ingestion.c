/*
 * See ingestion.h.
 */
#include "sim/engine/ingestion.h"

#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "system/base/check.h"

#define VALUE_MAX  300u
#define GAP_ONE_IN 16u

static void ended(kvi_lsm_waiter *self, int result)
{
    kvt_ingestion *g = KVI_CONTAINER_OF(self, kvt_ingestion, waiter);

    KVI_ASSERT(!g->ended);
    g->ended = true;
    g->result = result;
}

void kvt_ingestion_begin(kvt_ingestion *g, kvt_history *h, kvt_rng *rng, kv *db, unsigned space,
                         size_t low, uint32_t count)
{
    int err;

    *g = (kvt_ingestion){.h = h, .space = space, .low = low, .count = count, .waiter.wake = ended};
    g->write = kvt_history_begin(h, 0);
    g->entries = calloc(count, sizeof *g->entries);
    g->chosen = calloc(count, sizeof *g->chosen);
    KVI_ASSERT(g->entries && g->chosen && low + count <= h->key_count);
    for (uint32_t i = 0; i < count; i++) {
        kvi_slice key = h->keys[low + i];
        size_t key_len = db->prefix_len + key.len;
        uint32_t len = (uint32_t)kvt_rng_below(rng, VALUE_MAX);
        uint8_t *bytes = malloc(key_len + len);

        KVI_ASSERT(bytes);
        memcpy(bytes, db->prefix, db->prefix_len);
        memcpy(bytes + db->prefix_len, key.data, key.len);
        kvt_value_fill(bytes + key_len, g->write, kvt_history_slot(h, space, low + i), len);
        g->entries[i] =
            (kvi_lsm_ingest_entry){kvi_slice_of(bytes, key_len), kvi_slice_of(bytes + key_len, len),
                                   kvt_rng_below(rng, GAP_ONE_IN) == 0, false};
    }
    err = kvi_lsm_ingest(db->store->lsm, g->entries, count, &g->waiter);
    KVI_ASSERT(err == KV_OK);
}

void kvt_ingestion_step(kvt_ingestion *g, kvt_machine *m)
{
    size_t ran;

    if (g->ended)
        return;
    for (uint32_t i = 0; i < g->count; i++)
        g->chosen[i] = g->entries[i].taken;
    ran = kvi_sim_exec_run_all(&m->env.exec, 1);
    KVI_ASSERT(ran == 1); /* otherwise it would never end */
}

bool kvt_ingestion_end(kvt_ingestion *g, int64_t now_ms, bool doubtful, uint32_t *taken)
{
    uint64_t newest = g->h->writes;
    bool good = true;

    KVI_ASSERT(g->ended);
    *taken = 0;
    g->h->writes = g->write; /* the later writes have other keys */
    for (uint32_t i = 0; i < g->count; i++) {
        const kvi_lsm_ingest_entry *e = &g->entries[i];

        if (doubtful ? g->chosen[i] : e->taken) {
            good = good && !kvt_history_get(g->h, g->space, g->low + i, g->write, now_ms);
            kvt_history_put(g->h, g->space, g->low + i, (uint32_t)e->value.len, 0);
            ++*taken;
        }
        free((void *)(uintptr_t)e->key.data);
    }
    g->h->writes = newest;
    if (*taken == 0 && newest == g->write) /* two equal states could not be told apart */
        kvt_history_cut(g->h, newest - 1);
    free(g->entries);
    free(g->chosen);
    return good;
}
