/*
 * The cost of the steps of background scans; see the header for the contract.
 */
#include "cluster/port/scan_budget.h"

#include "cluster/port/background.h"

/* A step costs these multiples of the time that it took (2). */
#define USED_FACTOR   2u
#define VERIFY_FACTOR 4u
#define YIELD_FACTOR  8u

#define STEP_BYTES_MIN 4096u             /* a step that finds nothing reads a block, too */
#define CREDIT_NS      (5 * KVI_MS_NS)   /* of unused time, because timers are not exact */
#define DISK_BEHIND_NS (100 * KVI_MS_NS) /* for which it has kept a request waiting */
/* Limits the pause for the time of one step, which a hanging disk or a suspend makes very long. */
#define PAUSE_MAX_NS   (2 * KVI_SECOND_NS)

static const uint64_t RATES[] = {[KVI_SCAN_REBUILD] = KVI_SCAN_REBUILD_RATE,
                                 [KVI_SCAN_GARBAGE] = KVI_SCAN_GARBAGE_RATE,
                                 [KVI_SCAN_VERIFY] = KVI_SCAN_VERIFY_RATE};

static unsigned time_factor(const kvi_cluster *c, enum kvi_scan_kind kind)
{
    if (kvi_background_yields(c) || c->disk_wait_ns >= DISK_BEHIND_NS)
        return YIELD_FACTOR;
    if (kind == KVI_SCAN_VERIFY)
        return c->now_ns < c->scans.repairs_until_ns ? YIELD_FACTOR : VERIFY_FACTOR;
    return c->now_ns < c->load.used_until_ns ? USED_FACTOR : 1;
}

void kvi_scan_budget_pay(kvi_cluster *c, enum kvi_scan_kind kind, uint64_t began_ns, uint64_t bytes)
{
    uint64_t *paid_ns = kind == KVI_SCAN_VERIFY ? &c->scans.verify_paid_ns : &c->scans.paid_ns;
    uint64_t from_ns = kvi_max_u64(*paid_ns, began_ns - kvi_min_u64(began_ns, CREDIT_NS));
    uint64_t bytes_ns = kvi_max_u64(bytes, STEP_BYTES_MIN) * KVI_SECOND_NS / RATES[kind];
    unsigned factor = time_factor(c, kind);
    uint64_t time_ns = factor * (c->now_ns - began_ns);

    if (kind == KVI_SCAN_VERIFY && factor == YIELD_FACTOR)
        bytes_ns *= YIELD_FACTOR;
    *paid_ns =
        kvi_max_u64(from_ns + bytes_ns, kvi_min_u64(from_ns + time_ns, c->now_ns + PAUSE_MAX_NS));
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
