/*
 * Ballast: a file that occupies disk space while the disk is full, even while the store is closed,
 * so that other programs cannot take that space. Deletes make a full disk usable again, but they
 * need a little space for the tables that free the rest.
 *
 * 1. Created when the disk has less free space than the reserve of disk_space.h. It takes most of
 *    what is left, but no more than a few tables need.
 * 2. Released when a flush, a compaction, the log or a recovery finds no space, and when the disk
 *    is no longer full, except for (5). While the disk stays full, it is created again only if more
 *    is free than before, so that work that keeps failing does not go on forever.
 * 3. The file is named like an unfinished log segment of libkv 0.1.0, so that version deletes or
 *    adopts it when it opens the store. If another program has taken the name, there is no ballast.
 * 4. It is created and released under `manifest_lock`. So work that finds no space because the
 *    ballast is just taking it, or is not deleted yet, waits and then gets that space.
 * 5. The small log of a tight room (sizes.h) holds few deletes. So there, a store with some tables
 *    keeps a *standing* ballast before the disk is full: no more than its tables, its reserve, or
 *    two log segments of an ample room. It is sized after a flush, if twice the reserve is left.
 *    With less, compactions need its space all the time, so it returns only at rest and at a close.
 * 6. In a tight room, the store's own limit counts like the size of the disk. The ballast stays
 *    within that limit, and is released when other files reach it.
 *
 * Any thread that holds no lock may call these functions.
 */
#ifndef KVI_LSM_BALLAST_H
#define KVI_LSM_BALLAST_H

#include "system/base/base.h"

#define KVI_LSM_BALLAST_NO    1u          /* the number in its file name; no log has it */
#define KVI_LSM_BALLAST_CHUNK (16u << 10) /* its size is a multiple of this */

typedef struct kvi_lsm kvi_lsm;
struct kvi_dir_entry;
struct kvi_dir_listing;

/** Creates the ballast, or enlarges a standing one, unless background work is writing tables. left:
 *  free bytes on the disk. */
void kvi_lsm_ballast_create(kvi_lsm *l, uint64_t left);

/** Creates, resizes or releases the ballast of a store that is not low on space (2 and 5). */
void kvi_lsm_ballast_adjust(kvi_lsm *l, uint64_t left, uint64_t reserve);

/** Returns whether the store has written tables in this session, and lacks its standing ballast
 *  (5). */
bool kvi_lsm_ballast_is_used_up(kvi_lsm *l);

/** Creates a used-up standing ballast again, for a store that is at rest or closing. */
void kvi_lsm_ballast_rest(kvi_lsm *l);

/** Releases the ballast. Returns whether there was any. */
bool kvi_lsm_ballast_release(kvi_lsm *l);

/** Returns whether the file is the ballast of an earlier session, and takes it over. For
 *  opening. */
bool kvi_lsm_ballast_adopt(kvi_lsm *l, const struct kvi_dir_entry *file);

/** Like kvi_lsm_ballast_release(), for the ballast of an earlier session. For opening. */
bool kvi_lsm_ballast_release_old(kvi_lsm *l, const struct kvi_dir_listing *files);

#endif
