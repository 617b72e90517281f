/*
 * The I/O budget of a node's background scans, which build and verify Merkle trees, scrub tables,
 * and look for tombstones and expired values. A scan reads in steps of KVI_SCAN_STEP_BYTES. It pays
 * for each step with time, and no step begins until the earlier ones are paid for.
 *
 * 1. Each kind of scan has a rate limit. A step costs at least the time that its bytes take at that
 *    rate.
 * 2. A step also costs a multiple of its duration, so the budget adapts to a slow or busy disk.
 *    Scans may use all the time of an idle node, and half while it serves requests. Scans get an
 *    eighth of the time if requests wait (background.h), the disk is slow, the engine throttles
 *    writers, or a step has taken half a second while requests were served. Verification gets at
 *    most a quarter. The duration of one step causes a pause of at most ten seconds.
 * 3. Steps are ordinary jobs of the executor. They wait behind the jobs of requests and flushes,
 *    and take turns with compactions. That wait counts towards their duration.
 * 4. Verification waits for the other scans, but they do not wait for verification. Verification
 *    slows to an eighth of its speed while requests wait, trees are rebuilt or replicas are
 *    repaired.
 * 5. No scan starves, because all scans that wait for the budget resume together.
 *
 * The budget changes only when a step ends, so the `due_ns` of a timer may query the budget. Runs
 * on the node's owner thread.
 */
#ifndef KVI_PORT_SCAN_BUDGET_H
#define KVI_PORT_SCAN_BUDGET_H

#include "cluster/port/cluster.h"
#include "cluster/port/pager.h"

#define KVI_SCAN_STEP_BYTES (size_t)(256u << 10)

/* The rate limits, in bytes per second. */
#define KVI_SCAN_REBUILD_RATE (UINT64_C(512) << 20)
#define KVI_SCAN_GARBAGE_RATE (UINT64_C(64) << 20)
#define KVI_SCAN_VERIFY_RATE  (UINT64_C(2) << 20)

/* The time from a node's start to its first pass of verification, and the least time between the
 * starts of two passes. */
#define KVI_SCAN_VERIFY_FIRST_NS  (20 * KVI_SECOND_NS)
#define KVI_SCAN_VERIFY_PERIOD_NS KVI_DAY_NS

enum kvi_scan_kind {
    KVI_SCAN_REBUILD, /* builds a Merkle tree that is needed */
    KVI_SCAN_GARBAGE, /* looks for tombstones and expired values */
    KVI_SCAN_VERIFY   /* checks tables or Merkle trees that are believed to be right */
};

/** Returns the *weight* of some objects, which is what a scan of them costs: their number or their
 *  size in KiB, whichever is greater. The thresholds of scans are given as weights, so that they
 *  hold for any size of value. */
static inline uint64_t kvi_scan_weight(uint64_t keys, uint64_t bytes)
{
    return kvi_max_u64(keys, bytes >> 10);
}

/** Returns the earliest time at which the next scan step of this kind may begin. */
static inline uint64_t kvi_scan_budget_due_ns(const kvi_cluster *c, enum kvi_scan_kind kind)
{
    return kvi_max_u64(c->scans.paid_ns, kind == KVI_SCAN_VERIFY ? c->scans.verify_paid_ns : 0);
}

/** Charges a scan step that has just ended to the budget. */
void kvi_scan_budget_pay(kvi_cluster *c, enum kvi_scan_kind kind, uint64_t began_ns,
                         uint64_t bytes);

/** Reads a page of at most `limit` entries as one scan step. `done` must charge the step with
 *  kvi_scan_budget_pay_page(). */
void kvi_scan_budget_read(const kvi_cluster *c, kvi_pager *p, kvi_effects *e, uint32_t limit,
                          kvi_pager_done_fn *done);

static inline void kvi_scan_budget_pay_page(kvi_cluster *c, enum kvi_scan_kind kind,
                                            const kvi_pager *p)
{
    kvi_scan_budget_pay(c, kind, p->began_ns, p->entries.len);
}

#endif
