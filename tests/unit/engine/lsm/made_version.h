/*
 * A version that a test makes up table by table, without files.
 */
#ifndef KVT_LSM_MADE_VERSION_H
#define KVT_LSM_MADE_VERSION_H

#include "engine/lsm/policy/pick.h"
#include "support/check.h"
#include "unit/engine/manifest/versions.h"

#define LAST KVI_LSM_LAST_LEVEL

typedef struct fixture {
    kvi_mem mem;
    owner owner;
    kvi_version_edit edit;
    kvi_version *base, *version;
    uint64_t next_number;
} fixture;

static fixture w;

static inline void setup(void)
{
    memset(&w, 0, sizeof w);
    kvi_mem_init(&w.mem, NULL);
    w.owner.mem = &w.mem;
    w.next_number = 1;
    kvi_version_edit_init(&w.edit, &w.mem);
    OK(kvi_version_new(&w.mem, &w.base));
}

static inline void teardown(void)
{
    kvi_version_edit_deinit(&w.edit);
    kvi_version_unref(w.version);
    kvi_version_unref(w.base);
    cr_assert_eq(w.owner.obsolete, w.next_number - 1);
}

/* Adds a table of ten entries. Numbers ascend, and in level 0 higher numbers are newer. */
static inline uint64_t add_with(uint32_t level, uint64_t from, uint64_t to, uint64_t size,
                                uint64_t deletes)
{
    const kvi_version_file_info info = {
        .number = w.next_number,
        .size = size,
        .entries = 10,
        .deletes = deletes,
        .seq_min = 100 * w.next_number,
        .seq_max = 100 * w.next_number + 50,
        .smallest = key_of(from),
        .largest = key_of(to),
    };
    kvi_version_file *f = kvi_version_file_new(&w.mem, &info, owner_obsolete, &w.owner);

    cr_assert_not_null(f);
    OK(kvi_version_edit_add(&w.edit, level, f));
    return w.next_number++;
}

static inline uint64_t add(uint32_t level, uint64_t from, uint64_t to, uint64_t size)
{
    return add_with(level, from, to, size, 0);
}

static inline kvi_version_file *table(uint64_t number)
{
    return w.edit.adds[number - 1].file;
}

/** Gives a table missing ranges. */
static inline void lose(uint64_t number)
{
    atomic_store(&table(number)->incomplete, true);
}

/** Returns the version of all tables so far. Earlier picks become invalid. */
static inline const kvi_version *version(void)
{
    kvi_version_unref(w.version);
    w.version = NULL;
    OK(kvi_version_apply(w.base, &w.edit, &w.version));
    return w.version;
}

/** Checks the levels of a pick, and its numbers of tables: a digit for each level. */
#define ASSERT_PICK(pick, from, down_to, tables)                                        \
    do {                                                                                \
        const kvi_lsm_pick p_ = (pick);                                                 \
        char is_[KVI_LSM_LEVELS + 1] = "";                                              \
        for (uint32_t i_ = 0; i_ < KVI_LSM_LEVELS; i_++)                                \
            is_[i_] = (char)('0' + p_.run[i_].count);                                   \
        cr_assert(p_.level == (from) && p_.to == (down_to) && strcmp(is_, tables) == 0, \
                  "from %u to %u with %s", p_.level, p_.to, is_);                       \
    } while (0)

#endif
