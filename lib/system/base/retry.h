/*
 * Exponential back-off: how long to pause before something is tried again.
 *
 * A kvi_backoff is a constant that gives the pauses. A kvi_retry is the state of one thing that is
 * being tried. port/resend.h adds what a request to another node needs.
 *
 * 1. The first pause is first_ns. Each further pause is twice the previous one, at most max_ns.
 * 2. A zeroed kvi_retry has not been tried yet, and is due at once.
 * 3. A retry never gives up by itself. Its owner compares `tries` with a limit of its own.
 *
 * Nothing here reads a clock. The functions run on the thread of the kvi_retry's owner.
 */
#ifndef KVI_BASE_RETRY_H
#define KVI_BASE_RETRY_H

#include "system/base/rng.h"

/** The max_ns for a back-off without a cap, which only a timeout or a limit of tries ends. This
 *  value keeps the sum of a pause and a time from overflowing. */
#define KVI_BACKOFF_UNLIMITED_NS (UINT64_MAX / 4)

/** The first and the longest pause of a back-off.
 *  0 < first_ns <= max_ns <= KVI_BACKOFF_UNLIMITED_NS. */
typedef struct kvi_backoff {
    uint64_t first_ns, max_ns;
    bool by_half; /* each pause is 1.5 times the previous one, instead of twice */
} kvi_backoff;

typedef struct kvi_retry {
    /* When the next try is due, monotonic. The owner may move it; UINT64_MAX: never. */
    uint64_t due_ns;
    /* The pause after the last try; 0: the next pause is the first. */
    uint64_t pause_ns;
    /* When the last try was made; 0: there was none, or the next try does not repeat it. */
    uint64_t sent_ns;
    /* The tries since the last reset. The count stops at UINT32_MAX. */
    uint32_t tries;
} kvi_retry;

/** Returns the pause that follows pause_ns, or the first one if pause_ns is 0. */
static inline uint64_t kvi_backoff_next_ns(kvi_backoff b, uint64_t pause_ns)
{
    if (pause_ns == 0)
        return b.first_ns;
    return kvi_min_u64(pause_ns + (b.by_half ? pause_ns / 2 : pause_ns), b.max_ns);
}

/** Returns the length of the next backoff pause, after `earlier` pauses. For callers that store
 *  only the number of their retries. */
static inline uint64_t kvi_backoff_ns(kvi_backoff b, uint64_t earlier)
{
    uint64_t pause_ns = b.first_ns;

    for (; earlier > 0 && pause_ns < b.max_ns; earlier--)
        pause_ns = kvi_backoff_next_ns(b, pause_ns);
    return pause_ns;
}

/** Returns a random pause from a half to one and a half times kvi_backoff_ns(), so that nodes that
 *  have collided do not collide again. Draws one number from rng. */
static inline uint64_t kvi_backoff_jittered_ns(kvi_backoff b, uint64_t earlier, kvi_rng *rng)
{
    uint64_t pause_ns = kvi_backoff_ns(b, earlier);

    return pause_ns / 2 + kvi_rng_next(rng) % pause_ns;
}

/** Forgets all tries. The next one is due at once. */
static inline void kvi_retry_reset(kvi_retry *r)
{
    *r = (kvi_retry){0};
}

/** Forgets all tries, but lets the current pause end as planned. */
static inline void kvi_retry_forgive(kvi_retry *r)
{
    *r = (kvi_retry){.due_ns = r->due_ns};
}

/** Counts a try, and starts the next pause. */
static inline void kvi_retry_tried(kvi_retry *r, kvi_backoff b, uint64_t now_ns)
{
    r->tries += r->tries < UINT32_MAX;
    r->pause_ns = kvi_backoff_next_ns(b, r->pause_ns);
    r->due_ns = now_ns + r->pause_ns;
    r->sent_ns = now_ns;
}

/** Starts the current pause again without counting a try, because none was possible. */
static inline void kvi_retry_postpone(kvi_retry *r, uint64_t now_ns)
{
    r->due_ns = now_ns + r->pause_ns;
}

static inline bool kvi_retry_is_due(const kvi_retry *r, uint64_t now_ns)
{
    return now_ns >= r->due_ns;
}

#endif
