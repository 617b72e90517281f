/*
 * The cost of the steps of background scans; see the header for the contract.
 */
#include "cluster/port/scan_budget.h"

#include "cluster/port/background.h"

/* The duration of a scan step is multiplied by a factor when it is charged. USED_FACTOR applies
 * while the node serves requests, VERIFY_FACTOR to verification scans, and YIELD_FACTOR while scans
 * yield to waiting requests or a slow disk. */
#define USED_FACTOR   2u
#define VERIFY_FACTOR 4u
#define YIELD_FACTOR  8u

/* Least cost of a scan step: even one that finds nothing reads a block. */
#define STEP_BYTES_MIN 4096u
/* Limit on the unused scan time that carries over to the next step. The carry-over makes up for
 * inexact timers. */
#define CREDIT_NS      (5 * KVI_MS_NS)
/* Scans yield to a disk that has kept a request waiting this long. */
#define DISK_BEHIND_NS (100 * KVI_MS_NS)
#define PAUSE_MAX_NS   (10 * KVI_SECOND_NS)
/* If a step takes HUNG_NS or more, the disk hung or the process was suspended. Its duration then
 * says nothing about its cost, so the pause after it is only HUNG_PAUSE_NS. */
#define HUNG_NS        (4 * KVI_SECOND_NS)
#define HUNG_PAUSE_NS  (2 * KVI_SECOND_NS)

static const uint64_t RATES[] = {[KVI_SCAN_REBUILD] = KVI_SCAN_REBUILD_RATE,
                                 [KVI_SCAN_GARBAGE] = KVI_SCAN_GARBAGE_RATE,
                                 [KVI_SCAN_VERIFY] = KVI_SCAN_VERIFY_RATE};

/* Returns the factor by which a step's duration is multiplied to get its cost. Client load at any
 * time since the step began counts, because a long step may itself have held requests back. */
static unsigned time_factor(const kvi_cluster *c, enum kvi_scan_kind kind, uint64_t began_ns)
{
    bool used = began_ns < c->load.used_until_ns;

    if (began_ns < c->load.crowded_until_ns ||
        (used && c->now_ns - began_ns >= KVI_BACKGROUND_MEMORY_NS) ||
        c->disk_wait_ns >= DISK_BEHIND_NS || c->backpressure.rate > 0)
        return YIELD_FACTOR;
    if (kind == KVI_SCAN_VERIFY)
        return c->now_ns < c->scans.repairs_until_ns ? YIELD_FACTOR : VERIFY_FACTOR;
    return used ? USED_FACTOR : 1;
}

void kvi_scan_budget_pay(kvi_cluster *c, enum kvi_scan_kind kind, uint64_t began_ns, uint64_t bytes)
{
    uint64_t *paid_ns = kind == KVI_SCAN_VERIFY ? &c->scans.verify_paid_ns : &c->scans.paid_ns;
    uint64_t from_ns = kvi_max_u64(*paid_ns, began_ns - kvi_min_u64(began_ns, CREDIT_NS));
    uint64_t bytes_ns = kvi_max_u64(bytes, STEP_BYTES_MIN) * KVI_SECOND_NS / RATES[kind];
    unsigned factor = time_factor(c, kind, began_ns);
    uint64_t step_ns = c->now_ns - began_ns;
    uint64_t until_ns = from_ns + factor * step_ns;

    if (kind == KVI_SCAN_VERIFY && factor == YIELD_FACTOR)
        bytes_ns *= YIELD_FACTOR;
    until_ns =
        kvi_min_u64(until_ns, c->now_ns + (step_ns < HUNG_NS ? PAUSE_MAX_NS : HUNG_PAUSE_NS));
    *paid_ns = kvi_max_u64(from_ns + bytes_ns, until_ns);
    if (kind == KVI_SCAN_REBUILD)
        c->scans.repairs_until_ns = *paid_ns + KVI_BACKGROUND_MEMORY_NS;
}

void kvi_scan_budget_read(const kvi_cluster *c, kvi_pager *p, kvi_effects *e, uint32_t limit,
                          kvi_pager_done_fn *done)
{
    p->began_ns = c->now_ns;
    p->scan.background = p->scan.one_pass = true;
    kvi_pager_read(p, e, limit, KVI_SCAN_STEP_BYTES, done);
}
