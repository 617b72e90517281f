/*
 * Ingestion: sorted entries become tables at once. They bypass the log and the memtable, and no
 * compaction has to rewrite them. A node stores the partitions that it receives in this way.
 *
 * 1. The engine ingests only keys for which it has no entry at all, not even a delete or a hidden
 *    value. So their table may lie in any level that has a gap for it, above or below other data.
 *    The caller writes the other entries in the usual way.
 * 2. The caller writes none of the keys until the ingestion has ended. If it deletes a range
 *    meanwhile, the keys in that range may be deleted or not.
 * 3. The entries get the last sequence number that was flushed, because every later number must be
 *    in the log. So an ingestion is not ordered like a write (rule 2 in lsm.h). Open snapshots and
 *    iterators may see its keys, and it may survive a crash that loses earlier unsynced writes.
 * 4. All ingested entries become readable at once, and are durable by then. After a crash either
 *    all of them are present, or none.
 * 5. An ingestion stores nothing if a step fails, or if it would use the reserve of disk space. The
 *    caller then writes the entries in the usual way, and meets the same error there.
 * 6. The compaction task does the work, between the steps of its compactions. So nothing else
 *    changes the levels from 1 on, or removes a range tombstone, while an ingestion runs.
 *
 * Any thread; one ingestion at a time. The store is not closed before the ingestion has ended.
 */
#ifndef KVI_LSM_INGEST_H
#define KVI_LSM_INGEST_H

#include "engine/lsm/lsm.h"

typedef struct kvi_lsm_ingest_entry {
    kvi_slice key, value;
    /* This entry must begin a new table, because other keys will lie between it and the entry
     * before. */
    bool after_gap;
    bool taken; /* out: the entry was ingested */
} kvi_lsm_ingest_entry;

/** Recommended total sizes of the keys and values in one ingestion, in bytes. */
typedef struct kvi_lsm_ingest_sizes {
    /* A run of adjacent entries with fewer bytes is not worth a file, and is not ingested. */
    size_t least;
    size_t usual;
} kvi_lsm_ingest_sizes;

kvi_lsm_ingest_sizes kvi_lsm_ingest_sizes_of(const kvi_lsm *l);

/** Starts to ingest count entries, at least 1, whose keys ascend strictly. The entries belong to
 *  the engine until the waiter is woken. The waiter gets KV_OK or an error; after an error no entry
 *  was taken. If that error has broken the engine, or left the manifest in doubt (doubt.h), the
 *  entries may nevertheless be there after the store is reopened. If this call fails, with
 *  KV_ENOMEM or with KV_ENOTSUP for a store that is read-only, the waiter is not woken. */
int kvi_lsm_ingest(kvi_lsm *l, kvi_lsm_ingest_entry *entries, uint32_t count,
                   kvi_lsm_waiter *waiter) KVI_NODISCARD;

/** Does a step of the ingestion, for the compaction task. busy_level is the level to which the
 *  compaction in progress writes, or 0. Returns false if there is no step to do. */
bool kvi_lsm_ingest_step(kvi_lsm *l, uint32_t busy_level);

#endif
