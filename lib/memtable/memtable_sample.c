/*
 * Samples the keys of a memtable. Each level of the skip list is a random sample of the entries,
 * with half as many as the level below. The highest level that has enough entries in the range is
 * used.
 */
#include "memtable/memtable_node.h"

#define ENOUGH 512u /* the standard error of the count is then below 5 % */

static bool is_below(const kvi_memtable *m, uint32_t at, kvi_slice key)
{
    return at != 0 && kvi_slice_cmp(kvi_memtable_node_key(kvi_memtable_node_at(m, at)), key) < 0;
}

static bool has_enough(const kvi_memtable *m, uint32_t at, unsigned level, kvi_slice to)
{
    unsigned count = 0;

    for (; count < ENOUGH && is_below(m, at, to); at = kvi_memtable_link_next(m, at, level))
        count++;
    return count == ENOUGH;
}

void kvi_memtable_sample(const kvi_memtable *m, kvi_slice from, kvi_slice to,
                         kvi_memtable_sample_fn *fn, void *user)
{
    unsigned level = KVI_MEMTABLE_HEIGHT_MAX;
    uint32_t before = 0, at;

    do {
        level--;
        while (is_below(m, at = kvi_memtable_link_next(m, before, level), from))
            before = at;
    } while (level > 0 && !has_enough(m, at, level, to));
    for (; is_below(m, at, to); at = kvi_memtable_link_next(m, at, level)) {
        const kvi_memtable_node *n = kvi_memtable_node_at(m, at);
        kvi_slice key = kvi_memtable_node_key(n);

        if (kvi_memtable_index_get(m, key, kvi_memtable_hash(key), KVI_TAG_NEWEST) == at)
            fn(user, kvi_memtable_node_tag(n), key.len + kvi_memtable_node_value(n).len,
               UINT64_C(1) << level);
    }
}
