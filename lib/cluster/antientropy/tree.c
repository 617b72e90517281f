/*
 * The tree of one partition; see the header for the contract.
 */
#include "cluster/antientropy/tree.h"

#include "system/base/check.h"
#include "system/base/error.h"

int kvi_tree_init(kvi_tree *t, const kvi_mem *mem, unsigned bits, unsigned depth)
{
    kvi_sum *buckets = NULL;

    KVI_ASSERT(depth <= KVI_TREE_DEPTH_MAX && bits + depth < 64);
    if (depth > 0) {
        buckets = kvi_mem_zalloc(mem, (size_t)1 << depth, sizeof *buckets);
        if (!buckets)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a Merkle tree of depth %u",
                                 depth);
    }
    *t = (kvi_tree){.bits = (uint8_t)bits, .depth = (uint8_t)depth, .buckets = buckets};
    return KV_OK;
}

void kvi_tree_deinit(kvi_tree *t, const kvi_mem *mem)
{
    kvi_mem_free(mem, t->buckets);
    t->buckets = NULL;
    t->depth = 0;
}

void kvi_tree_change(kvi_tree *t, uint64_t token, kvi_sum old, kvi_sum new)
{
    kvi_sum change = kvi_sum_sub(new, old);

    t->keys += !kvi_sum_none(new);
    t->keys -= !kvi_sum_none(old);
    t->root = kvi_sum_add(t->root, change);
    if (t->depth > 0) {
        kvi_sum *bucket = &t->buckets[token << t->bits >> (64 - t->depth)];

        *bucket = kvi_sum_add(*bucket, change);
    }
}

kvi_sum kvi_tree_range(const kvi_tree *t, unsigned level, uint64_t index)
{
    unsigned below;
    size_t first;
    kvi_sum sum = {0, 0};

    KVI_ASSERT(level >= t->bits && level <= (unsigned)t->bits + t->depth);
    if (level == t->bits)
        return t->root;
    below = t->bits + t->depth - level;
    first = (size_t)(index & ((UINT64_C(1) << (level - t->bits)) - 1)) << below;
    for (size_t i = 0; i < (size_t)1 << below; i++)
        sum = kvi_sum_add(sum, t->buckets[first + i]);
    return sum;
}

void kvi_tree_coarsen(kvi_tree *t, const kvi_mem *mem, unsigned depth)
{
    kvi_sum *less;

    if (t->depth <= depth)
        return;
    if (depth == 0) {
        kvi_tree_deinit(t, mem);
        return;
    }
    for (; t->depth > depth; t->depth--)
        for (size_t i = 0; i < (size_t)1 << (t->depth - 1); i++)
            t->buckets[i] = kvi_sum_add(t->buckets[2 * i], t->buckets[2 * i + 1]);
    less = kvi_mem_resize(mem, t->buckets, kvi_tree_bytes(depth));
    if (less)
        t->buckets = less;
}

int kvi_tree_part(const kvi_tree *whole, const kvi_mem *mem, unsigned splits, uint32_t index,
                  kvi_tree *out)
{
    unsigned depth = kvi_tree_part_depth(whole, splits);
    int err;

    KVI_ASSERT(whole->depth >= splits || kvi_sum_none(whole->root));
    err = kvi_tree_init(out, mem, whole->bits + splits, depth);
    if (err || whole->depth < splits)
        return err;
    for (size_t i = 0; i < (size_t)1 << depth; i++) {
        kvi_sum sum = whole->buckets[((size_t)index << depth) + i];

        out->root = kvi_sum_add(out->root, sum);
        if (depth > 0)
            out->buckets[i] = sum;
    }
    out->keys = kvi_sum_none(out->root) ? 0 : (whole->keys >> splits) + 1;
    out->lacks_bytes = true;
    return KV_OK;
}

unsigned kvi_tree_depth_for(uint64_t weight)
{
    unsigned depth = 0;

    while (depth < KVI_TREE_DEPTH_MAX && weight >> depth > KVI_TREE_BUCKET_KEYS)
        depth++;
    return depth;
}
