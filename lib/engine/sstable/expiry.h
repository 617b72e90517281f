/*
 * Records when the entries of a table expire. If keys increase with time, tables never overlap and
 * no ordinary compaction reads them again. So each table records when it is worth compacting
 * because of its expired entries.
 *
 * 1. The builder determines when the table becomes stale and when it becomes dead (both defined
 *    below), and records both times in the meta block. Tables written by older versions lack these
 *    times, which are then estimated from a sample of their data blocks.
 * 2. A table is dead once every entry is a tombstone or has expired.
 * 3. A table is stale once half of its bytes have expired. Rewriting it without them then costs at
 *    most as many bytes as it frees. Exception: a table that will be dead soon after that time
 *    becomes stale only when it is dead.
 *
 * One thread. Pure, except for the last function.
 */
#ifndef KVI_SSTABLE_EXPIRY_H
#define KVI_SSTABLE_EXPIRY_H

#include "engine/sstable/table_env.h"
#include "system/base/slice.h"
#include "system/os/fs.h"

struct kvi_sst_built; /* table_builder.h */

#define KVI_SST_EXPIRY_NEVER INT64_MAX

/** When a table is worth a rewrite because of expired entries (stale), and when all its entries
 *  have expired (dead). Wall clock times in ms, greater than 0. Both 0: unknown. */
typedef struct kvi_sst_expiry {
    int64_t stale_ms;
    int64_t dead_ms; /* not less than stale_ms, unless stale_ms is KVI_SST_EXPIRY_NEVER */
} kvi_sst_expiry;

typedef struct kvi_sst_expiry_count {
    int64_t begin_ms;
    int64_t last_ms;         /* latest expiry time; 1: none */
    uint64_t entries, bytes; /* the number and the total size of the entries counted so far */
    uint64_t expired;        /* bytes already expired at begin_ms */
    bool lasting;            /* some entry neither is a tombstone nor expires */
    /* A histogram of bytes by their remaining time to live at begin_ms, in ms. The buckets are
     * those of histogram.h. */
    uint64_t expiring[KV_LATENCY_BUCKETS];
} kvi_sst_expiry_count;

void kvi_sst_expiry_begin(kvi_sst_expiry_count *c, int64_t now_ms);
/** Counts an entry. value is as stored, including its expiry time. */
void kvi_sst_expiry_add(kvi_sst_expiry_count *c, kvi_slice key, uint64_t tag, kvi_slice value);
/** Returns a table's expiry times from the counts in c. The table has `entries` entries in all.
 *  Entries that c has not counted are assumed never to expire. */
kvi_sst_expiry kvi_sst_expiry_end(const kvi_sst_expiry_count *c, uint64_t entries);

/** Estimates a table's expiry times from up to KVI_SST_EXPIRY_SAMPLE data blocks. recorded: see
 *  kvi_sst_table_salvage_open(). */
#define KVI_SST_EXPIRY_SAMPLE 8u
int kvi_sst_expiry_sample(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                          const struct kvi_sst_built *recorded, int64_t now_ms, kvi_sst_expiry *out)
    KVI_NODISCARD;

#endif
