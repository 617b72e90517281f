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
        buckets = kvi_mem_zalloc(mem, 1, kvi_tree_bytes(depth));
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

/* Returns the index of a token's bucket. The tree's depth must be above 0. */
static size_t bucket_of(const kvi_tree *t, uint64_t token)
{
    return (size_t)(token << t->bits >> (64 - t->depth));
}

static uint32_t *counts_of(const kvi_tree *t)
{
    return (uint32_t *)(t->buckets + ((size_t)1 << t->depth));
}

void kvi_tree_change(kvi_tree *t, uint64_t token, kvi_sum old, kvi_sum new)
{
    kvi_sum change = kvi_sum_sub(new, old);

    t->keys += !kvi_sum_none(new);
    t->keys -= !kvi_sum_none(old);
    t->root = kvi_sum_add(t->root, change);
    if (t->depth > 0) {
        kvi_sum *bucket = &t->buckets[bucket_of(t, token)];

        *bucket = kvi_sum_add(*bucket, change);
    }
}

void kvi_tree_add_transient(kvi_tree *t, uint64_t token, int change)
{
    t->transient += (uint32_t)change;
    if (t->depth > 0)
        counts_of(t)[bucket_of(t, token)] += (uint32_t)change;
}

uint32_t kvi_tree_transient_at(const kvi_tree *t, uint64_t token)
{
    return t->depth > 0 ? counts_of(t)[bucket_of(t, token)] : t->transient;
}

void kvi_tree_take_counts(kvi_tree *t, const kvi_tree *coarse)
{
    KVI_ASSERT(coarse->depth < t->depth);
    for (uint64_t i = 0; i >> t->depth == 0; i++)
        counts_of(t)[i] = kvi_tree_transient_at(coarse, i << (64 - t->bits - t->depth));
    t->transient = coarse->transient;
    t->keys = coarse->keys;
    t->bytes = coarse->bytes;
    t->lacks_bytes = false;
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
    uint32_t *counts;

    if (t->depth <= depth)
        return;
    if (depth == 0) {
        kvi_tree_deinit(t, mem);
        return;
    }
    for (counts = counts_of(t); t->depth > depth; t->depth--)
        for (size_t i = 0; i < (size_t)1 << (t->depth - 1); i++) {
            t->buckets[i] = kvi_sum_add(t->buckets[2 * i], t->buckets[2 * i + 1]);
            counts[i] = counts[2 * i] + counts[2 * i + 1];
        }
    memmove(counts_of(t), counts, sizeof *counts << depth);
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
