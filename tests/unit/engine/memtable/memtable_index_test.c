/*
 * The comparison of keys in a chain of the memtable's hash index.
 */
#include "engine/memtable/memtable.h"

#include "support/check.h"

#define KEY_MAX (KVI_BYTES_SHORT + 20)

/* The get is given the hash of the stored key, as if the two keys collided. */
Test(memtable_index, keys_that_differ_in_one_byte_are_told_apart)
{
    uint8_t key[KEY_MAX] = {0};
    kvi_budget budget;
    kvi_memtable *m;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_budget_init(&budget, (size_t)1 << 20);
    OK(kvi_memtable_new(&mem, &budget, (size_t)64 << 10, &m));
    for (size_t len = 1; len <= KEY_MAX; len++) {
        const kvi_slice k = {key, len};
        uint64_t hash = kvi_memtable_hash(k), tag;
        kvi_slice value;

        cr_assert(kvi_memtable_claim(m, kvi_memtable_need(len, 0)));
        kvi_memtable_add(m, k, kvi_tag(len, KVI_KIND_PUT), 0, kvi_slice_of(NULL, 0));
        cr_assert(kvi_memtable_get(m, k, hash, KVI_TAG_NEWEST, &tag, &value));
        cr_assert_eq(kvi_tag_seq(tag), len);
        for (size_t at = 0; at < len; at++) {
            key[at] = 1;
            cr_assert_not(kvi_memtable_get(m, k, hash, KVI_TAG_NEWEST, &tag, &value),
                          "byte %zu of %zu is ignored", at, len);
            key[at] = 0;
        }
    }
    kvi_memtable_unref(m);
}
