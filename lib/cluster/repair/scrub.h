/*
 * Scrubbing: a node that has peers reads all its tables, slowly and again and again. So damage is
 * found while other replicas still have the lost data (table_repair.h), also in data that no client
 * reads. The scan budget sets the rate and the period of scrubbing (port/scan_budget.h).
 *
 * 1. A session may be shorter than a pass. So a record (identity/record.h) stores the position of
 *    the scrubber, and the positions of the scans that build and verify Merkle trees. The next
 *    session continues there. Any position is safe, so a record that cannot be read or written is
 *    ignored.
 * 2. The record is written at a close, and in between after pauses that double from a minute up to
 *    an hour. The pauses are long, because each write also makes the engine sample its tables.
 * 3. The record is written only if it has changed. A complete scan has the position zero, so a node
 *    whose scans take less than a minute writes nothing.
 *
 * All functions run on the node's owner thread. The reads are jobs of the executor.
 */
#ifndef KVI_REPAIR_SCRUB_H
#define KVI_REPAIR_SCRUB_H

#include "cluster/antientropy/trees.h"
#include "cluster/identity/identity.h"
#include "cluster/port/timer.h"
#include "cluster/storage/job.h"
#include "cluster/storage/storage.h"
#include "engine/lsm/inspect/scrub.h"

typedef struct kvi_scrub {
    kvi_storage_job job;
    kvi_identity *identity;
    kvi_cluster *cluster; /* the same pointer as identity->cluster */
    kvi_storage *storage;
    kvi_trees *trees;          /* NULL until kvi_scrub_open() */
    kvi_lsm_scrubber scrubber; /* belongs to the job while `busy` */
    kvi_lsm_scrubber reached;  /* a copy of `scrubber` as the last job left it */
    uint64_t bytes;            /* result of the job: the bytes that it has read */
    bool more;                 /* result of the job: some tables remain to be verified */
    bool busy, saving;
    /* When the current scrub pass began or, between passes, when the next begins. */
    uint64_t pass_ns;
    uint64_t step_ns; /* when the job started */
    kvi_retry save;   /* when the scrub's progress record is next written */
    uint8_t saved[KVI_RECORD_SCANS_LEN];
    kvi_record_write write;
} kvi_scrub;

void kvi_scrub_init(kvi_scrub *s, kvi_identity *identity, kvi_storage *storage);
/** Frees the memory of s. No job or write may be in progress. */
void kvi_scrub_deinit(kvi_scrub *s);
/** Loads the positions of the background verification scans, as the last session saved them. Must
 *  be called before any scan. Borrows `trees`, and waits for the disk. */
void kvi_scrub_open(kvi_scrub *s, kvi_trees *trees, kvi_lsm *lsm);
/** Begins to write the record of the positions of the background scans, unless they are unchanged
 *  or being written. */
void kvi_scrub_save(kvi_scrub *s);
extern const kvi_timer kvi_scrub_timer;

#endif
