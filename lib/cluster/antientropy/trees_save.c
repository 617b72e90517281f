/*
 * Saves the Merkle trees at a clean close (tree_format.h), so that the next session need not read
 * all objects to build them again. See trees.h.
 */
#include "cluster/antientropy/tree_format.h"
#include "cluster/antientropy/trees.h"
#include "cluster/replica/stored/key.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

static void put_sum(uint8_t *p, kvi_sum sum)
{
    kvi_put_u64(p, sum.low);
    kvi_put_u64(p + 8, sum.high);
}

static int encode(const kvi_tree *tree, uint32_t incarnation, kvi_buf *out)
{
    size_t sums = (size_t)1 << tree->depth;
    int err;

    kvi_buf_clear(out);
    err = kvi_buf_reserve(out, KVI_TREE_AT_SUMS + sums * KVI_TREE_SUM_LEN);
    if (err)
        return err;
    out->data[KVI_TREE_AT_FORMAT] = KVI_TREE_FORMAT;
    out->data[KVI_TREE_AT_BITS] = tree->bits;
    out->data[KVI_TREE_AT_DEPTH] = tree->depth;
    kvi_put_u32(out->data + KVI_TREE_AT_INCARNATION, incarnation);
    kvi_put_u64(out->data + KVI_TREE_AT_KEYS, tree->keys);
    out->len = KVI_TREE_AT_SUMS;
    for (size_t i = 0; i < sums; i++, out->len += KVI_TREE_SUM_LEN)
        put_sum(out->data + out->len, tree->depth > 0 ? tree->buckets[i] : tree->root);
    return KV_OK;
}

int kvi_trees_save(const kvi_trees *t, kvi_trees_position *at, uint32_t incarnation, kvi_buf *key,
                   kvi_buf *value)
{
    for (; at->space < t->count; at->space++, at->slot = 0)
        while (at->slot < t->spaces[at->space].count) {
            const kvi_trees_slot *slot = &t->spaces[at->space].slots[at->slot++];
            int err;

            if (!slot->known || slot->doubted)
                continue;
            err = kvi_key_tree(key, t->spaces[at->space].space, slot->partition);
            return err ? err : encode(&slot->tree, incarnation, value);
        }
    return KV_ENOTFOUND;
}

static bool is_of_use(const kvi_trees *t, kvi_slice value, uint32_t incarnation)
{
    const uint8_t *p = kvi_slice_bytes(value);

    return value.len >= KVI_TREE_AT_SUMS && p[KVI_TREE_AT_FORMAT] == KVI_TREE_FORMAT &&
           p[KVI_TREE_AT_BITS] == kvi_ring_bits(t->cluster->ring) &&
           p[KVI_TREE_AT_DEPTH] <= KVI_TREE_DEPTH_MAX &&
           value.len == KVI_TREE_AT_SUMS + ((size_t)KVI_TREE_SUM_LEN << p[KVI_TREE_AT_DEPTH]) &&
           incarnation - kvi_get_u32(p + KVI_TREE_AT_INCARNATION) == 1;
}

static int decode(kvi_trees *t, const uint8_t *p, kvi_tree *out)
{
    unsigned depth = p[KVI_TREE_AT_DEPTH], reserved = kvi_trees_reserve(t, depth);
    int err = KV_ENOMEM;

    if (reserved == depth)
        err = kvi_tree_init(out, t->mem, p[KVI_TREE_AT_BITS], depth);
    if (err) {
        kvi_trees_release(t, kvi_tree_bytes(reserved));
        return err;
    }
    out->keys = kvi_get_u64(p + KVI_TREE_AT_KEYS);
    out->lacks_bytes = out->keys > 0;
    for (size_t i = 0; i < (size_t)1 << depth; i++) {
        const uint8_t *at = p + KVI_TREE_AT_SUMS + i * KVI_TREE_SUM_LEN;
        kvi_sum sum = {kvi_get_u64(at), kvi_get_u64(at + 8)};

        out->root = kvi_sum_add(out->root, sum);
        if (depth > 0)
            out->buckets[i] = sum;
    }
    return KV_OK;
}

void kvi_trees_restore(kvi_trees *t, kvi_slice key, kvi_slice value, uint32_t incarnation,
                       uint64_t since)
{
    uint32_t space = 0, partition = 0;
    kvi_trees_space *of;
    kvi_trees_slot *slot;

    kvi_trees_follow_ring(t);
    if (!kvi_trees_match_ring(t) || kvi_key_parse_tree(key, &space, &partition) ||
        !is_of_use(t, value, incarnation))
        return;
    of = kvi_trees_find_space(t, space);
    if (of && of->summarized && !kvi_trees_give_slots(t, of))
        return;
    slot = kvi_trees_slot_of(t, space, partition);
    if (!slot || slot->known || decode(t, value.data, &slot->tree))
        return;
    slot->known = true;
    slot->since = since;
    t->unknown--;
}
