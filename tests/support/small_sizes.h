/*
 * Sizes of a storage engine that are so small that a few hundred entries reach the tables.
 */
#ifndef KVT_SUPPORT_SMALL_SIZES_H
#define KVT_SUPPORT_SMALL_SIZES_H

#include "engine/lsm/engine.h"

static const kvi_lsm_sizes kvt_small_sizes = {
    .memtable_bytes = 64 << 10,
    .segment_bytes = 32 << 10,
    .block_bytes = 1 << 10,
    .table_bytes = 32 << 10,
    .merge_tables = 4,
    .level0_compact = 2,
    .level0_stall = 6,
};

#endif
