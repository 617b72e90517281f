/*
 * A node *reports* when it holds only keys of the partitions whose preference lists name it.
 * Tombstones of all other partitions can then be collected without asking it (holders.h). This file
 * makes that report, and spreads and stores those of all nodes. Does nothing in a ring whose
 * preference lists are not bounded.
 *
 *   PAUSED -> SCANNING (for an object of another partition) -> SYNCING -> report
 *
 * 1. The scan waits until all updates have ended in the partitions that do not list this node. None
 *    can begin later (replica/placement.h). Hinted handoff and rebalance/orphans.h delete the
 *    objects that the scan finds. The scan repeats until it finds none.
 * 2. The node reports after a sync, because a crash must not bring back a deleted object. A new
 *    ring document starts the scan again. There is no report while a plan is in progress.
 * 3. The node exchanges its knowledge with one of its neighbours on the ring at a time. The pause
 *    between two exchanges doubles while nothing changes.
 * 4. The knowledge is stored, so that it survives if all nodes restart and one of them does not
 *    return. Losing the record is safe: members then count as unknown.
 *
 * Used by gc.c alone, on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_REPORTS_H
#define KVI_TOMBSTONES_REPORTS_H

#include "cluster/port/pager.h"
#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"
#include "cluster/tombstones/holders.h"
#include "engine/lsm/keyspace.h"

#define KVI_REPORTS_RESCAN_NS    (2 * KVI_SECOND_NS) /* pause after finding orphaned data */
#define KVI_REPORTS_PAUSE_NS     (500 * KVI_MS_NS)   /* pause between exchanges after a change */
#define KVI_REPORTS_PAUSE_MAX_NS (32 * KVI_SECOND_NS)
#define KVI_REPORTS_SAVE_NS      (5 * KVI_SECOND_NS) /* least pause between saves of the reports */
#define KVI_REPORTS_SENT_MAX     4096u               /* most `former` entries in a message */
#define KVI_REPORTS_SAVED_MAX    65536u              /* most `former` entries in the record */

/* The record: key = prefix of KVI_KEYSPACE_HOLDERS; value = format u8, epoch u64, generation u64,
 * then the bytes of `known` and of `former` as in HOLDERS (wire/kinds.h); little-endian. */
#define KVI_REPORTS_FORMAT   1u
#define KVI_REPORTS_HEAD_LEN 17u

enum kvi_reports_state { KVI_REPORTS_PAUSED, KVI_REPORTS_SCANNING, KVI_REPORTS_SYNCING };

typedef struct kvi_reports {
    kvi_replica *replica;
    kvi_holders holders;
    bool busy;   /* a read, scan, write or sync is in progress */
    bool loaded; /* the stored reports were read from the disk */

    enum kvi_reports_state state;
    uint64_t epoch;   /* epoch of the document that the scan is for */
    uint64_t scan_ns; /* when PAUSED ends */
    kvi_pager pager;

    uint64_t sent_changes; /* holders.changes when the reports were last sent */
    uint64_t sent_ns, pause_ns;

    uint64_t saved; /* holders.changes when the reports were last stored */
    uint64_t save_ns;
    uint8_t key[KVI_KEYSPACE_PREFIX_MAX];
    kvi_buf record;
    kvi_store_read read;
    kvi_store_put put;
    kvi_store_write write;
    kvi_store_sync sync;
} kvi_reports;

void kvi_reports_init(kvi_reports *s, kvi_replica *r);
/** Frees the memory of s. No effect may be pending. */
void kvi_reports_deinit(kvi_reports *s);

/** The timer that makes, exchanges and saves the reports, and reacts to new ring documents. Its
 *  module is the kvi_reports. */
extern const kvi_timer kvi_reports_timer;

void kvi_reports_receive(kvi_reports *s, uint64_t from, const kvi_wire_holders *m);

#endif
