/*
 * The table format of a store over the sessions of a run, and what each open must find.
 *
 * 1. Of the seeds 6n + 1 to 6n + 6, two keep format 1, two have format 2, and two upgrade. One of
 *    each pair has keys (support/secrecy.h).
 * 2. Only an open with KV_UPGRADE_TABLES changes the format. If it is interrupted, the store may
 *    have either one until the next open has succeeded.
 * 3. A store of format 1 has no table of format 2, not even as an orphan: an earlier release could
 *    not salvage it.
 *
 * A zeroed struct adds no flag and checks nothing.
 */
#ifndef KVT_SIM_TABLE_FORMATS_H
#define KVT_SIM_TABLE_FORMATS_H

#include <kv.h>

#include "sim/sim_env.h"
#include "support/rng.h"

typedef struct kvt_table_formats {
    uint32_t flags;       /* for the next open */
    uint64_t least, most; /* bounds of the format that the next open may find */
    bool exists;          /* an open has succeeded */
    bool upgrades;        /* some session of this run upgrades the tables */
    kvt_rng rng;
} kvt_table_formats;

void kvt_table_formats_begin(kvt_table_formats *f, uint64_t seed);

/** Draws the flags of the next session. A run that upgrades does so with a chance of one in
 *  one_in. */
void kvt_table_formats_draw(kvt_table_formats *f, uint64_t one_in);

/** Returns whether the store in path has a plain table of format 2, if it may be of format 1. Call
 * it before an open, which deletes orphans. */
bool kvt_table_formats_find_columns(const kvt_table_formats *f, kvi_sim_fs *fs, const char *path);

/** Checks the format of a store that was just opened. Returns KV_EFORMAT with a detail if it is
 *  wrong. had_columns: the result of the function above. */
int kvt_table_formats_check(const kvt_table_formats *f, kv *db, bool had_columns);

/** Notes that an open for writing has made the format of db durable. */
void kvt_table_formats_settle(kvt_table_formats *f, kv *db);

#endif
