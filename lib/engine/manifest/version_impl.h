/*
 * How versions (version.h) are built, for version_apply.c and version_builder.c.
 *
 * The steps are: allocate, fill in the levels, sort, seal. kvi_version_seal() checks the
 * version and references its files. Until then it holds no reference, and kvi_mem_free() frees it.
 */
#ifndef KVI_MANIFEST_VERSION_IMPL_H
#define KVI_MANIFEST_VERSION_IMPL_H

#include "engine/manifest/version.h"

/** Returns an empty version with one reference and space for cap[level] files in each level.
 *  Returns NULL, with an error detail, if there is no memory. */
kvi_version *kvi_version_alloc(const kvi_mem *mem, const uint32_t cap[KVI_LSM_LEVELS]);

/** Compares two files of a level: by age in level 0 (newest first), by key in the others. */
int kvi_version_file_order(uint32_t level, const kvi_version_file *a, const kvi_version_file *b);
void kvi_version_files_sort(kvi_version_file **files, uint32_t count, uint32_t level);

/** Checks that the sorted levels are disjoint, computes their sizes, then takes a reference to
 *  every file. Returns KV_ECORRUPT and KV_ENOSPC like kvi_version_apply(). */
int kvi_version_seal(kvi_version *v) KVI_NODISCARD;

#endif
