/*
 * An engine whose views the test builds (support/lsm_fixture.h) and a model of its entries, for the
 * tests of iterators.
 *
 * Each test file that includes this has its own engine and model, so no other kind of file may
 * include it.
 */
#ifndef KVT_UNIT_LSM_ITER_FIXTURE_H
#define KVT_UNIT_LSM_ITER_FIXTURE_H

#include <criterion/criterion.h>

#include <string.h>

#include "engine/lsm/iter/iter_impl.h"
#include "support/lsm_fixture.h"

static kvt_lsm f;
static kvt_model model;

static const kvi_lsm_bounds everything = {{NULL, 0}, {NULL, 0}};

static inline void setup(void)
{
    kvt_lsm_init(&f, (size_t)64 << 20);
    memset(&model, 0, sizeof model);
}

static inline void teardown(void)
{
    kvt_model_deinit(&model);
    kvt_lsm_deinit(&f);
}

static inline kvi_lsm_iter *open_iter(const kvi_lsm_bounds *b, uint64_t seq)
{
    kvi_lsm_iter *it = NULL;

    cr_assert_eq(kvi_lsm_iter_open(f.l, b, seq, &it), KV_OK);
    return it;
}

/** Loads twelve keys into a table, and leaves free space in the memtable. */
static inline void load_small(void)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 3);
    kvt_model_counted(&model, 12, 20);
    kvt_lsm_load(&f, &model, &rng, 100000);
}

#endif
