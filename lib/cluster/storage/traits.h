/*
 * What the engine has to know about the way in which a node uses it. These traits also apply when a
 * node's directory is opened read-only or salvaged.
 */
#ifndef KVI_STORAGE_TRAITS_H
#define KVI_STORAGE_TRAITS_H

#include "engine/lsm/keyspace.h"
#include "engine/lsm/lsm.h"

static const kvi_lsm_traits kvi_storage_traits = {
    .repairs_losses = true, /* a node refetches lost data (repair/table_repair.h) */
    .marks_copies = true,   /* a node must detect copied stores (identity/directory.h) */
    .copied_keyspace = KVI_KEYSPACE_GENERATIONS,
    .deletes_by_puts = true,
    .reads_before_puts = true,
    .refuses_puts = true,
    .limits_writes = true,
    .needs_free_memory = true,
};

#endif
