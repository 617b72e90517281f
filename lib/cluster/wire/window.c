/*
 * The congestion window of fragments; see the header for the contract.
 */
#include "cluster/wire/window.h"

#include "cluster/wire/fragment.h"
#include "system/base/check.h"

#define ONE 256u
#define MIB 1048576.0

uint32_t kvi_wire_window_size(const kvi_wire_window *w)
{
    return w->size_256 ? w->size_256 / ONE : KVI_WIRE_WINDOW_START;
}

static void set_size(kvi_wire_window *w, uint32_t size_256)
{
    size_256 = size_256 < KVI_WIRE_WINDOW_MIN * ONE ? KVI_WIRE_WINDOW_MIN * ONE : size_256;
    w->size_256 = size_256 > KVI_WIRE_WINDOW * ONE ? KVI_WIRE_WINDOW * ONE : size_256;
}

/* Shrinks the window to quarters/4 of its size, at most once per round trip. */
static void shrink(kvi_wire_window *w, uint32_t quarters, uint64_t now_ns)
{
    w->steady = true;
    if (w->shrunk_at != 0 && now_ns - w->shrunk_at < w->round_trip_ns)
        return;
    w->shrunk_at = now_ns;
    set_size(w, kvi_wire_window_size(w) * ONE / 4 * quarters);
}

static void grow(kvi_wire_window *w)
{
    uint32_t size = kvi_wire_window_size(w);
    uint32_t size_256 = w->size_256 ? w->size_256 : size * ONE;

    /* One fragment per acknowledgement doubles the window in a round trip (slow start). Later it
     * grows by one fragment per round trip. */
    set_size(w, size_256 + (w->steady ? ONE / size : ONE));
}

static void measure(kvi_wire_window *w, uint64_t took_ns)
{
    uint64_t error_ns =
        took_ns > w->round_trip_ns ? took_ns - w->round_trip_ns : w->round_trip_ns - took_ns;

    if (w->round_trip_ns == 0) {
        w->round_trip_ns = took_ns;
        w->deviation_ns = took_ns / 2;
        return;
    }
    w->deviation_ns = (3 * w->deviation_ns + error_ns) / 4;
    w->round_trip_ns = (7 * w->round_trip_ns + took_ns) / 8;
}

/* Returns the shortest recent round trip. Old ones expire, because a route may become longer. */
static uint64_t shortest(kvi_wire_window *w, uint64_t took_ns, uint64_t now_ns)
{
    if (w->shortest_ns[0] == 0 || now_ns - w->shortest_at >= KVI_WIRE_SHORTEST_RTT_AGE_NS) {
        w->shortest_ns[1] = w->shortest_ns[0];
        w->shortest_ns[0] = took_ns;
        w->shortest_at = now_ns;
    }
    w->shortest_ns[0] = kvi_min_u64(w->shortest_ns[0], took_ns);
    return w->shortest_ns[1] ? kvi_min_u64(w->shortest_ns[0], w->shortest_ns[1])
                             : w->shortest_ns[0];
}

/* If the fragment was sent after the last acknowledgement, the link was idle between the two, and
 * the measurement starts again. */
static void measure_rate(kvi_wire_window *w, uint64_t sent_ns, uint64_t now_ns, size_t bytes)
{
    uint64_t took_ns, ns_per_mib;

    if (sent_ns > w->counted_at) {
        w->counted_from = sent_ns;
        w->counted_bytes = 0;
    }
    w->counted_at = now_ns;
    w->counted_bytes += bytes;
    took_ns = now_ns - w->counted_from;
    if (took_ns < kvi_max_u64(KVI_WIRE_RATE_NS, w->round_trip_ns))
        return;
    ns_per_mib = (uint64_t)((double)took_ns * MIB / (double)w->counted_bytes);
    w->ns_per_mib = w->ns_per_mib ? (3 * w->ns_per_mib + ns_per_mib) / 4 : ns_per_mib;
    w->counted_from = now_ns;
    w->counted_bytes = 0;
}

uint64_t kvi_wire_window_sending_ns(const kvi_wire_window *w, size_t bytes)
{
    return w->ns_per_mib ? (uint64_t)((double)w->ns_per_mib * (double)bytes / MIB)
                         : KVI_WIRE_RATE_UNKNOWN;
}

void kvi_wire_window_acked(kvi_wire_window *w, uint64_t sent_ns, uint64_t now_ns, size_t bytes)
{
    uint64_t took_ns = now_ns > sent_ns ? now_ns - sent_ns : 1;

    measure(w, took_ns);
    measure_rate(w, sent_ns, now_ns, bytes);
    w->repeats = 0;
    if (took_ns - shortest(w, took_ns, now_ns) > KVI_WIRE_QUEUING_DELAY_MAX_NS)
        shrink(w, 3, now_ns);
    else
        grow(w);
}

void kvi_wire_window_resent(kvi_wire_window *w, uint64_t now_ns)
{
    if (w->late_at != 0 && now_ns - w->late_at < kvi_wire_window_timeout_ns(w, 0))
        return; /* a timeout usually hits many fragments of a window at once: count the first one */
    w->late_at = now_ns;
    if (w->repeats > 0)
        shrink(w, 2, now_ns);
    if (w->repeats < KVI_WIRE_RESEND_SHIFT)
        w->repeats++;
}

void kvi_wire_window_refused(kvi_wire_window *w, uint64_t now_ns)
{
    shrink(w, 2, now_ns);
}

uint64_t kvi_wire_window_timeout_ns(const kvi_wire_window *w, uint64_t known_ns)
{
    uint64_t measured_ns = w->round_trip_ns + 4 * w->deviation_ns;
    uint64_t margin_ns =
        w->round_trip_ns ? KVI_WIRE_TIMEOUT_MARGIN_NS : KVI_WIRE_TIMEOUT_UNMEASURED_NS;

    return kvi_max_u64(measured_ns, known_ns) + margin_ns;
}

uint64_t kvi_wire_window_first_timeout_ns(const kvi_wire_window *w, uint64_t known_ns)
{
    return kvi_wire_window_timeout_ns(w, known_ns) << (w->repeats ? w->repeats - 1 : 0);
}
