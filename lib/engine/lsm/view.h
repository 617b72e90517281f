/*
 * A view is everything that a reader needs at one moment: the active memtable, the immutable
 * memtables that wait for their flush, and the version of the tables. RocksDB calls it a
 * superversion. A view is immutable and replaced as a whole. The old one is freed when no reader
 * uses it.
 *
 * 1. The current view is loaded within an epoch (base/epoch.h). A reader that needs the view after
 *    leaving the epoch takes a reference before it leaves.
 * 2. A get loads the view first and the published sequence after it. So every entry that
 *    compactions have dropped from the view's version was already hidden at that sequence. Also,
 *    whatever a newer memtable contains was written after the call began. An iterator differs,
 *    because it later moves to newer views, which have those writes. So an iterator first puts its
 *    sequence on the list of snapshots, and then loads the view. Each of its views then has all
 *    writes up to that sequence.
 * 3. imm[0] is the newest. For each key, data in mem is newer than data in imm[0], which is newer
 *    than that in imm[1], and so on; data in the version is the oldest.
 */
#ifndef KVI_LSM_VIEW_H
#define KVI_LSM_VIEW_H

#include "engine/manifest/version.h"
#include "engine/memtable/memtable.h"
#include "system/base/epoch.h"

#define KVI_LSM_IMM_MAX  2u /* immutable memtables that wait for their flush */
/* Limit of the immutable memtables in a read-only store, which replays its whole log into memtables
 * (replay.h). */
#define KVI_LSM_FULL_MAX 7u

typedef struct kvi_lsm_view {
    kvi_retired retired;
    _Atomic uint32_t refs;
    const kvi_mem *mem_alloc;
    kvi_memtable *mem;
    kvi_memtable *imm[KVI_LSM_FULL_MAX];
    uint32_t imm_count;
    kvi_version *version;
} kvi_lsm_view;

/** Returns an empty view with one reference, or NULL if there is no memory. Callers allocate the
 *  view before their change takes effect, so that the change cannot fail afterwards. */
kvi_lsm_view *kvi_lsm_view_new(const kvi_mem *mem) KVI_NODISCARD;

/** Fills an empty view, which takes its own references to the memtables and the version. */
void kvi_lsm_view_fill(kvi_lsm_view *v, kvi_memtable *active, kvi_memtable *const *imm,
                       uint32_t imm_count, kvi_version *version);
void kvi_lsm_view_ref(kvi_lsm_view *v);
void kvi_lsm_view_unref(kvi_lsm_view *v);

/** Retires a view that is no longer current: releases its reference once the current readers have
 *  left the epoch. */
void kvi_lsm_view_retire(kvi_epoch *e, kvi_lsm_view *v);

/** Returns the bytes of the entries in the view's memtables. */
uint64_t kvi_lsm_view_unflushed_bytes(const kvi_lsm_view *v);

#endif
