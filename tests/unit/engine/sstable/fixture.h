/*
 * The table `one` (support/one_table.h), and the usual way to set it up and tear it down.
 *
 * Each test file that includes this has its own table, so no other kind of file may include it.
 */
#ifndef KVT_UNIT_SSTABLE_FIXTURE_H
#define KVT_UNIT_SSTABLE_FIXTURE_H

#include "support/one_table.h"

static kvt_one_table one;

/** Leaves the model empty. The test fills it and builds the table. */
static inline void setup_empty(void)
{
    kvt_one_init(&one);
}

static inline void teardown(void)
{
    kvt_one_deinit(&one);
}

#endif
