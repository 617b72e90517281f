/*
 * Carries the state of the node's replica from one session to the next. The Merkle trees
 * (antientropy/trees.h) are saved as the last writes of a closing node. Before the node runs again,
 * this file reads the trees and the tombstone generations of the partitions
 * (replica/stored/generations.h).
 */
#include "cluster/antientropy/trees.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "engine/sstable/table.h"
#include "system/base/check.h"

typedef struct keeping {
    kvi_node *node;
    kvi_trees_position at;
    kvi_buf key, value;
    kvi_store_put put;
    kvi_store_write write;
    bool done;
} keeping;

static void keep_next(keeping *k);

/* After an error, such as a full disk, the remaining Merkle trees are not saved. The next session
 * builds them again. */
static void written(kvi_store_write *w)
{
    keeping *k = KVI_CONTAINER_OF(w, keeping, write);

    if (w->err)
        k->done = true;
    else
        keep_next(k);
}

static void keep_next(keeping *k)
{
    const kvi_node *n = k->node;

    k->done = kvi_trees_save(&n->replication->trees, &k->at, n->identity.stored.incarnation,
                             &k->key, &k->value) != KV_OK;
    if (k->done)
        return;
    k->put = (kvi_store_put){kvi_buf_slice(&k->key), kvi_buf_slice(&k->value), false, 0};
    k->write = (kvi_store_write){.puts = &k->put, .count = 1, .done = written};
    kvi_storage_write(&k->node->storage, &k->write);
}

void kvi_node_save_trees(kvi_node *n)
{
    keeping k = {.node = n};

    if (!n->cluster.ring || !n->replication || !n->has_transport || n->ephemeral)
        return;
    kvi_buf_init(&k.key, n->env->mem);
    kvi_buf_init(&k.value, n->env->mem);
    keep_next(&k);
    kvi_node_drain(n);
    KVI_ASSERT(k.done);
    kvi_buf_deinit(&k.key);
    kvi_buf_deinit(&k.value);
}

/* Restores the tombstone generations from their records, or from the backup copies of the records
 * if `copies` is set. Skips damaged ones. */
static int restore_generations(kvi_node *n, kvi_lsm *lsm, bool copies)
{
    uint8_t from[2 * KVI_KEYSPACE_PREFIX_MAX] = {0}, to[2 * KVI_KEYSPACE_PREFIX_MAX];
    size_t skip = copies ? kvi_keyspace_put_prefix(from, KVI_KEYSPACE_COPIES) : 0;
    kvi_lsm_bounds bounds = {{from, skip}, {to, skip}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err, restored = KV_OK;

    memcpy(to, from, skip);
    bounds.from.len += kvi_keyspace_put_prefix(from + skip, KVI_KEYSPACE_GENERATIONS);
    bounds.to.len += kvi_keyspace_put_prefix(to + skip, KVI_KEYSPACE_GENERATIONS + 1);
    err = kvi_lsm_iter_open_around(lsm, &bounds, &it);
    if (err)
        return kvi_sst_is_damage(err) ? KV_OK : err;
    while (!restored && (err = kvi_lsm_iter_next(it, &e)) == KV_OK)
        restored = kvi_generations_restore(
            &n->replication->replica.generations,
            kvi_slice_of(kvi_slice_bytes(e.key) + skip, e.key.len - skip), e.value);
    kvi_lsm_iter_close(it);
    if (kvi_sst_is_damage(err))
        return KV_OK;
    return err == KV_ENOTFOUND ? KV_OK : err ? err : restored;
}

/* It is no error if both the record of a tombstone generation and its copy are lost. Other nodes
 * send the generation again, and the stored objects are already valid in it. */
int kvi_node_restore_generations(kvi_node *n, kvi_lsm *lsm)
{
    int err = restore_generations(n, lsm, false);

    return err ? err : restore_generations(n, lsm, true);
}

int kvi_node_restore_trees(kvi_node *n, kvi_lsm *lsm)
{
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX], to[KVI_KEYSPACE_PREFIX_MAX];
    kvi_lsm_bounds bounds = {{from, kvi_keyspace_put_prefix(from, KVI_KEYSPACE_TREES)},
                             {to, kvi_keyspace_put_prefix(to, KVI_KEYSPACE_TREES + 1)}};
    uint64_t since = kvi_lsm_last_seq(lsm);
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err;

    if (!n->cluster.ring || !n->has_transport)
        return KV_OK;
    err = kvi_lsm_iter_open(lsm, &bounds, KVI_LSM_SEQ_LATEST, &it);
    if (err) /* Merkle trees that cannot be read are built again */
        return kvi_sst_is_damage(err) ? KV_OK : err;
    while (kvi_lsm_iter_next(it, &e) == KV_OK)
        kvi_trees_restore(&n->replication->trees, e.key, e.value, n->identity.stored.incarnation,
                          since);
    kvi_lsm_iter_close(it);
    return KV_OK;
}
