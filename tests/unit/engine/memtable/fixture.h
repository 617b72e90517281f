/*
 * One memtable for each test, with memory that can fail and a budget.
 */
#ifndef KVT_UNIT_MEMTABLE_FIXTURE_H
#define KVT_UNIT_MEMTABLE_FIXTURE_H

#include <criterion/criterion.h>
#include <stdatomic.h>

#include "engine/memtable/memtable.h"
#include "engine/memtable/memtable_node.h"
#include "support/lsm_fixture.h"

static kvt_failmem failmem;
static kvi_mem mem;
static kvi_budget budget;
static kvi_memtable *table;

static inline void setup(void)
{
    kvt_failmem_init(&failmem, &mem);
    kvi_budget_init(&budget, (size_t)256 << 20);
    table = NULL;
}

static inline void teardown(void)
{
    kvi_memtable_unref(table);
    table = NULL;
    cr_assert_eq(kvt_failmem_live(&failmem), 0);
    cr_assert_eq(atomic_load(&budget.used), 0);
}

static inline void start(size_t capacity)
{
    cr_assert_eq(kvi_memtable_new(&mem, &budget, capacity, &table), KV_OK);
}

static inline bool get(kvi_slice key, uint64_t max_tag, uint64_t *tag, kvi_slice *value)
{
    return kvi_memtable_get(table, key, kvi_memtable_hash(key), max_tag, tag, value);
}

/* Each level has exactly the entries that are high enough, in the order of the lowest level. So the
 * list does not depend on the way in which its splices were found. */
static inline void check_levels(void)
{
    uint32_t last[KVI_MEMTABLE_HEIGHT_MAX] = {0};
    bool linked = true;

    for (uint32_t at = 0; (at = kvi_memtable_link_next(table, at, 0)) != 0;) {
        uint64_t tag = kvi_memtable_node_tag(kvi_memtable_node_at(table, at));

        for (unsigned level = 0; level < kvi_memtable_list_height(tag); level++) {
            linked &= kvi_memtable_link_next(table, last[level], level) == at;
            last[level] = at;
        }
    }
    for (unsigned level = 0; level < KVI_MEMTABLE_HEIGHT_MAX; level++)
        linked &= kvi_memtable_link_next(table, last[level], level) == 0;
    cr_assert(linked, "a level differs from the lowest one");
}

#endif
