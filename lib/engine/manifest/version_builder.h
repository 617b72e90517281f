/*
 * Builds a version from many edits, for opening a store. To apply the edits one by one would cost
 * the number of edits times the number of tables. A hash table finds tables by number.
 *
 * 1. After each edit, the builder holds the same tables as a version to which the edits were
 *    applied one by one. Only kvi_version_builder_finish() checks that levels are disjoint, and
 *    applies the changes of range tombstones.
 * 2. The builder holds references to its files.
 *
 * One thread.
 */
#ifndef KVI_MANIFEST_VERSION_BUILDER_H
#define KVI_MANIFEST_VERSION_BUILDER_H

#include "engine/manifest/version.h"

#define KVI_VERSION_BUILDER_MAX (UINT32_C(1) << 26) /* limit of the distinct tables in all edits */

typedef struct kvi_version_builder {
    const kvi_mem *mem;
    struct kvi_version_builder_entry {
        uint64_t number;
        kvi_version_file *file; /* NULL: an edit has removed the table */
        uint32_t level;
    } * entries; /* in the order in which their file numbers first appeared in an edit */
    uint32_t count, cap;
    uint32_t live; /* entries with a file */
    /* Hash table; a slot has 1 + an index into `entries`, or 0 if it is free. There are 2 * cap
     * slots, a power of two. */
    uint32_t *slots;
    kvi_range_tombstone_edit ranges; /* the changes of all edits, in order */
} kvi_version_builder;

void kvi_version_builder_init(kvi_version_builder *b, const kvi_mem *mem);
void kvi_version_builder_deinit(kvi_version_builder *b);

/** Applies an edit. Returns KV_ECORRUPT if e removes a table that does not exist, adds one that
 *  does, or makes too many tables. After a failure, only deinit is allowed. */
int kvi_version_builder_apply(kvi_version_builder *b, const kvi_version_edit *e) KVI_NODISCARD;

/** Creates a version from the builder's state, with one reference. Returns KV_ECORRUPT if tables of
 *  a level overlap, and the errors of kvi_range_tombstones_change(). */
int kvi_version_builder_finish(const kvi_version_builder *b, kvi_version **out) KVI_NODISCARD;

#endif
