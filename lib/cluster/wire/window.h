/*
 * Decides how many fragments may be in flight to one peer, and when an unacknowledged one is sent
 * again (fragment.h).
 *
 * 1. The window follows the round trips that acknowledgements show, as in LEDBAT (Shalunov et al.,
 *    RFC 6817, 2012). It grows while they stay near the shortest one, and shrinks when messages
 *    begin to queue on the link. So a large value is sent at the rate of the link, and other
 *    messages wait for at most about KVI_WIRE_QUEUING_DELAY_MAX_NS meanwhile.
 * 2. The retransmission timeout is that of TCP (Paxson et al., RFC 6298, 2011), so a slow link is
 *    not taken for a lossy one. A fragment that was sent more than once says nothing about the
 *    round trip, and the timeout stays longer until a fragment that was sent once is acknowledged
 *    (Karn and Partridge, "Improving round-trip time estimates in reliable transport protocols",
 *    1987).
 * 3. The rate of the link is the number of bytes acknowledged during a round trip or longer in
 *    which there was always a fragment in flight.
 *
 * Pure. Used by node, on its owner thread.
 */
#ifndef KVI_WIRE_WINDOW_H
#define KVI_WIRE_WINDOW_H

#include "system/base/base.h"

#define KVI_WIRE_WINDOW_MIN            2u /* in fragments */
#define KVI_WIRE_WINDOW_START          4u
#define KVI_WIRE_QUEUING_DELAY_MAX_NS  (100 * KVI_MS_NS)
/* Margin of the timeout above the longest usual round trip. */
#define KVI_WIRE_TIMEOUT_MARGIN_NS     (100 * KVI_MS_NS)
/* The margin while no round trip was measured. */
#define KVI_WIRE_TIMEOUT_UNMEASURED_NS (500 * KVI_MS_NS)
#define KVI_WIRE_SHORTEST_RTT_AGE_NS   KVI_MINUTE_NS /* age limit of the shortest round trip */

#define KVI_WIRE_RATE_UNKNOWN UINT64_MAX
#define KVI_WIRE_RATE_NS      (10 * KVI_MS_NS) /* the rate is measured over at least this time */

/** The state of one link. Zeroed: nothing is known of it. */
typedef struct kvi_wire_window {
    uint64_t round_trip_ns, deviation_ns; /* smoothed; 0: not measured */
    uint64_t shortest_ns[2]; /* [0]: since shortest_at, [1]: in the period before; 0: none */
    uint64_t shortest_at;
    uint64_t shrunk_at; /* the window shrinks at most once per round trip */
    uint64_t late_at;   /* when a repetition was last counted; at most once per timeout */
    uint32_t repeats;  /* since a round trip was measured; see kvi_wire_window_first_timeout_ns() */
    uint32_t size_256; /* the window, in 1/256 of a fragment; 0: KVI_WIRE_WINDOW_START */
    uint64_t counted_from, counted_bytes; /* the bytes acknowledged since that time */
    uint64_t counted_at;                  /* the time of the last acknowledgement */
    uint64_t ns_per_mib;                  /* smoothed; 0: not measured */
    bool steady; /* the window has reached the link's capacity once, and now grows slowly */
} kvi_wire_window;

/** Returns the number of fragments that may be in flight. */
uint32_t kvi_wire_window_size(const kvi_wire_window *w);

/** Takes the acknowledgement of a fragment of this many bytes that was sent once, at sent_ns. */
void kvi_wire_window_acked(kvi_wire_window *w, uint64_t sent_ns, uint64_t now_ns, size_t bytes);
/** Returns how long this many bytes take at the measured rate of the link.
 *  KVI_WIRE_RATE_UNKNOWN: no rate was measured. */
uint64_t kvi_wire_window_sending_ns(const kvi_wire_window *w, size_t bytes);
/** Takes note that a fragment is sent again. If no round trip was measured since the last time, the
 *  link has become worse, and the window shrinks. */
void kvi_wire_window_resent(kvi_wire_window *w, uint64_t now_ns);
/** Shrinks the window, because the transport has refused a fragment. */
void kvi_wire_window_refused(kvi_wire_window *w, uint64_t now_ns);

/** Returns the timeout of a fragment that was sent more than once. known_ns: the longest usual
 *  round trip as measured by other means, perhaps more recently; 0: unknown. */
uint64_t kvi_wire_window_timeout_ns(const kvi_wire_window *w, uint64_t known_ns);
/** Returns the timeout of a fragment that was sent once. It is longer after repetitions: perhaps
 *  the round trip has become longer, and only such a fragment can show that. */
uint64_t kvi_wire_window_first_timeout_ns(const kvi_wire_window *w, uint64_t known_ns);

#endif
