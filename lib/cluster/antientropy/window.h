/*
 * The window of a node limits what all its exchanges and the repair of its tables move together. A
 * step is a page that is fetched, a key that is repaired, or a page of digests that is requested.
 *
 * 1. The pages that are requested or being stored have about `bytes_max` bytes at most, or are a
 *    single one. The objects of single keys have half of that.
 * 2. With a rate, a step begins only when the bytes of all earlier ones are paid for.
 * 3. While background work yields to clients (port/background.h), steps begin in small bursts. A
 *    burst begins when the one before it has ended, and a pause has passed.
 *
 * The node's owner thread.
 */
#ifndef KVI_ANTIENTROPY_WINDOW_H
#define KVI_ANTIENTROPY_WINDOW_H

#include "cluster/port/cluster.h"
#include "system/base/budget.h"

#define KVI_WINDOW_BUDGET_DIVISOR 8u
#define KVI_WINDOW_BYTES_DEFAULT  (UINT64_C(8) << 20) /* without a budget */
#define KVI_WINDOW_BYTES_MAX      (UINT64_C(32) << 20)
#define KVI_WINDOW_STEP_BYTES     4096u /* the window has one step for each of these … */
#define KVI_WINDOW_STEPS_MAX      1024u /* … up to this number */
#define KVI_WINDOW_BURST_STEPS    64u
#define KVI_WINDOW_BURST_BYTES    (UINT64_C(256) << 10)
#define KVI_WINDOW_BURST_NS       (100 * KVI_MS_NS) /* then a burst begins no further step */
/* The rate makes up for this much time without steps, because timers are not exact. */
#define KVI_WINDOW_CREDIT_NS      (50 * KVI_MS_NS)

typedef struct kvi_window {
    const kvi_cluster *cluster;
    uint64_t bytes_max;
    uint32_t steps_max; /* of pages in flight */
    uint64_t rate;      /* bytes a second; 0: unlimited */
    uint64_t paid_ns;   /* when all bytes so far are paid for */
    uint32_t busy;      /* steps in progress; kept by their owners */
    /* When a step that was refused may begin; UINT64_MAX: when another one ends. The timer of the
     * exchanges resets it. */
    uint64_t resume_ns;
    struct {
        uint64_t began_ns, bytes;
        uint32_t steps;
        uint64_t next_ns;
    } burst;
} kvi_window;

/** cluster is borrowed. budget may be NULL. rate: bytes a second; 0: unlimited. */
void kvi_window_init(kvi_window *w, const kvi_cluster *cluster, const kvi_budget *budget,
                     uint64_t rate);

/** Returns true if a step that is expected to move this many bytes may begin now, and pays for
 *  them (2, 3). */
bool kvi_window_admit(kvi_window *w, uint64_t bytes);
/** Corrects a payment, when it is known how many bytes were moved. */
void kvi_window_settle(kvi_window *w, uint64_t expected, uint64_t bytes);

#endif
