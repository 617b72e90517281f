/*
 * Replay: inserts the log's records into a memtable again, in sequence order.
 *
 * 1. Records at or below `flushed` are in tables already and are skipped.
 * 2. A record must follow the previous one without a gap. A segment that begins after a gap ends
 *    the log, because the end of the previous segment was torn: later records were never
 *    acknowledged as durable, and are dropped. A gap within a segment, or before a position that is
 *    known to be synced, is corruption, because older segments were synced first.
 * 3. A full memtable becomes immutable and is flushed in the background, like any other. The first
 *    memtable is small. So opening a store with a short log does not need the memory of a large
 *    memtable, and a log that grows from session to session is flushed before it is long. If too
 *    many memtables are full, the replay writes the oldest to a table, to which no manifest refers
 *    yet. Otherwise the replay changes nothing on disk.
 * 4. A read-only replay writes nothing. It sizes each memtable as a writer does: the usual size, or
 *    that of a larger write. So the log of a writable store fits into the same budget. The replay
 *    may keep more memtables than a writer, to hold a log that was written with a larger budget.
 *    The last memtable is empty if the budget has space for it.
 * 5. The log is continued in the newest segment that has a record, was closed cleanly, or is
 *    referred to by another file (rule 7 in log_segment.c), because the directory entry of such a
 *    segment is known to be on disk. A named segment that is missing is corruption, unless a later
 *    one continues the sequence without a gap.
 * 6. If a record does not fit into the budget, the rest of the log is only measured, so that the
 *    error can name a budget that is enough for all of it.
 */
#ifndef KVI_LSM_REPLAY_H
#define KVI_LSM_REPLAY_H

#include "engine/lsm/engine.h"
#include "engine/manifest/dir_listing.h"
#include "engine/memtable/memtable.h"

#define KVI_LSM_LOGS_MAX 65536u /* limit of log files in a directory */

typedef struct kvi_lsm_replay {
    kvi_lsm *lsm;
    const kvi_dir_listing *files; /* borrowed */
    uint64_t min_log;             /* logs with lower numbers are not needed */
    uint64_t last_seq;            /* newest sequence that was replayed or flushed */
    uint64_t flushed;             /* all writes up to this sequence are in tables */
    uint64_t settled; /* all writes up to here are in tables that the manifest on disk names */
    kvi_memtable *memtable;   /* the memtable into which the replayed records are inserted */
    kvi_memtable_batch batch; /* entries that are not inserted yet */
    kvi_memtable *full[KVI_LSM_FULL_MAX]; /* full memtables, newest first */
    uint64_t full_last_seq[KVI_LSM_FULL_MAX];
    uint32_t full_count;
    kvi_version *version; /* includes the tables written by the replay */
    kvi_list segments;    /* the log segments that the store keeps using, oldest first */
    uint64_t named; /* number of the next log, according to the link in the file read last; or 0 */
    uint64_t missing; /* number of the last log that a file refers to, but that is missing; or 0 */
    /* Number of the newest used log before any gap; 0: none. A log is used if it has a record or a
     * session mark, was closed cleanly, or another file refers to it. All later logs are
     * dropped. */
    uint64_t last_used;
    uint64_t last_log; /* number of the newest log that was read; 0: none */
    /* Like last_log, but counts only logs that have a record before any sequence gap. */
    uint64_t last_with_records;
    /* A session may have written to `last_log`, or to a later log, since `last_log` was closed
     * cleanly. */
    bool last_log_continued;
    /* Memtable bytes that must be in memory at once: those of the largest record or, in a read-only
     * session, of all records. */
    uint64_t need;
    uint64_t closed_seq; /* the last close has synced the log up to this sequence */
    bool exceeds_budget; /* a record does not fit, so the rest of the log is only measured */
} kvi_lsm_replay;

/** Prepares the replay of those logs in `files` that are still needed according to the manifest's
 *  `state`. `files` must outlive r. Takes a reference to the state's version. */
int kvi_lsm_replay_init(kvi_lsm_replay *r, kvi_lsm *l, const kvi_dir_listing *files,
                        const kvi_manifest_state *state) KVI_NODISCARD;
void kvi_lsm_replay_deinit(kvi_lsm_replay *r);
int kvi_lsm_replay_run(kvi_lsm_replay *r) KVI_NODISCARD;

/** Flushes everything that was replayed to new tables, so that no log is needed any more. No
 *  manifest refers to these tables yet. Used for a salvage, for a key change, and if the store's
 *  files are hard-linked. */
int kvi_lsm_replay_flush(kvi_lsm_replay *r) KVI_NODISCARD;

#endif
