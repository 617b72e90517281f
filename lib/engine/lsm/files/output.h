/*
 * A table that a flush or compaction is writing: it is created, filled and synced, or else deleted
 * again. Used by one thread.
 *
 * 1. Until kvi_lsm_output_finish() has returned KV_OK nothing refers to the file, and
 *    kvi_lsm_output_abandon() deletes it.
 * 2. The directory is not synced here. One sync covers all outputs of a change, before it is
 *    installed.
 * 3. An ingested table leaves the page cache when it is synced. A node may receive far more data
 *    than the machine has memory, and caching that data would displace the pages that the node and
 *    its application read.
 */
#ifndef KVI_LSM_OUTPUT_H
#define KVI_LSM_OUTPUT_H

#include "engine/lsm/disk_space.h"
#include "engine/manifest/version.h"
#include "engine/sstable/table_builder.h"
#include "system/os/fs.h"

typedef struct kvi_lsm_output {
    kvi_lsm *lsm; /* NULL: no table is open */
    uint64_t number;
    kvi_os_file *file;
    kvi_os_file null_file; /* discards the bytes of a dry run, which has the file number 0 */
    int compression;
    bool paused, was_paused; /* whether compression is paused now, and whether it ever was */
    kvi_sst_builder *builder;
    enum kvi_lsm_building work;
    uint64_t counted;                       /* bytes already added to kvi_lsm_disk_space.used */
    uint64_t delete_seq_min, value_seq_max; /* as in kvi_version_file */
} kvi_lsm_output;

/** Begins a table for a level. */
int kvi_lsm_output_open(kvi_lsm_output *o, kvi_lsm *l, uint32_t level) KVI_NODISCARD;

/** Like kvi_lsm_output_open(), for a compaction's output that lies above older data, and so will be
 *  rewritten later. While there is ample disk space, the table gets KV_COMPRESS_FAST in place of a
 *  zstd level. */
int kvi_lsm_output_open_upper(kvi_lsm_output *o, kvi_lsm *l, uint32_t level) KVI_NODISCARD;

/** Like kvi_lsm_output_open(), for a *loose* table, which is larger but faster to read. It gets
 *  KV_COMPRESS_FAST on a disk, and no compression in memory. */
int kvi_lsm_output_open_loose(kvi_lsm_output *o, kvi_lsm *l, uint32_t level) KVI_NODISCARD;
/** Returns the size limit for a table that is to be rewritten with faster compression, given the
 *  free disk space. Returns 0 unless the store has the default compression, and the disk could hold
 *  the store a second time. */
uint64_t kvi_lsm_output_loosen_bytes(const kvi_lsm *l);
/** Returns whether a store in memory is so small that compression would only cost time. */
bool kvi_lsm_output_stays_plain(const kvi_lsm *l);
/** Returns whether a store in memory is so full that its uncompressed tables must be compressed. */
bool kvi_lsm_output_fills_memory(const kvi_lsm *l);

/** Begins a table for a flush. It gets KV_COMPRESS_FAST in place of a zstd level. The exception is
 *  a table that overlaps no other (`alone`), and so may reach the last level unchanged: it keeps a
 *  low zstd level. */
int kvi_lsm_output_open_flush(kvi_lsm_output *o, kvi_lsm *l, bool alone) KVI_NODISCARD;

/** Stops or resumes the compression of the open table. */
void kvi_lsm_output_pause_compression(kvi_lsm_output *o, bool paused);

/** Begins a dry run: a table for the last level whose bytes are only counted. */
int kvi_lsm_output_open_dry(kvi_lsm_output *o, kvi_lsm *l) KVI_NODISCARD;
/** Ends a dry run, also on failure, and sets *size to the size that the table would have had. */
int kvi_lsm_output_finish_dry(kvi_lsm_output *o, uint64_t *size) KVI_NODISCARD;

/** Adds an entry, like kvi_sst_builder_add(). */
int kvi_lsm_output_add(kvi_lsm_output *o, kvi_slice key, uint64_t tag, kvi_slice value)
    KVI_NODISCARD;

/** Completes and syncs the table. The caller gets one reference to *out. On failure the file is
 *  deleted. Either way no table is open afterwards. */
int kvi_lsm_output_finish(kvi_lsm_output *o, kvi_version_file **out) KVI_NODISCARD;

/** Deletes the unfinished table, if there is one. */
void kvi_lsm_output_abandon(kvi_lsm_output *o);

#endif
