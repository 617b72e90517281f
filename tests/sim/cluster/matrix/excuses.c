/*
 * All that the oracle excuses, each with the reason why no design avoids it; see matrix.h.
 *
 * Two further limits of sloppy quorums need no excuse here. Reads may be stale during a network
 * partition with w nodes on each side, and a put may become a sibling of one that no reachable node
 * has. But a cell cuts off only single nodes, and one primary receives every write (invariant 1).
 */
#include "sim/cluster/matrix/matrix.h"

#define UNNOTICED_NS (2500 * MATRIX_MS) /* a node notices only a longer silence of the members */
#define HANDOFF_NS   (500 * MATRIX_MS)  /* for the hints of such a short absence */
#define NEWS_NS      (5 * MATRIX_S)     /* until all machines have noticed a fault or a repair */

static bool overlaps(const matrix_call *call, uint64_t from_ns, uint64_t until_ns)
{
    return call->ended_ns >= from_ns && call->begun_ns <= until_ns;
}

/* Returns whether a fault was in effect during a call, or its repair was still news. */
static bool affects(const matrix_run *r, unsigned fault, const matrix_call *call)
{
    return overlaps(call, r->spans[fault].from_ns, r->spans[fault].until_ns + NEWS_NS);
}

/* An uncertain write may be on a single replica, which later writes need not ask. So its value may
 * appear beside theirs, or after a delete. It still must not replace a later write. */
bool matrix_is_uncertain(const matrix_write *w)
{
    return w->call.err == KV_EUNCERTAIN || w->call.err == KV_EIO;
}

/* An absence too short to notice. Fallback replicas have replaced two primaries, and one of these
 * does not know that it was cut off. The two form a quorum until their hints arrive. A write that
 * reads from them leaves the value that they lack. */
bool matrix_may_miss(const matrix_run *r, const matrix_call *call)
{
    if (r->cell.fault_count < 2 || r->cell.nodes == MATRIX_PRIMARIES)
        return false;
    for (unsigned i = 0; i < 2; i++) {
        const matrix_span *s = &r->spans[i];

        if (r->cell.faults[i].kind == MATRIX_CUT_OFF && s->until_ns - s->from_ns < UNNOTICED_NS &&
            overlaps(call, s->until_ns, s->until_ns + HANDOFF_NS))
            return true;
    }
    return false;
}

/* Returns whether a fault separates its machine from all others. */
static bool isolates(const matrix_run *r, unsigned fault, unsigned machine)
{
    const matrix_fault *f = &r->cell.faults[fault];

    return r->machine_at[f->place] == machine &&
           (f->kind == MATRIX_CUT_OFF || f->kind == MATRIX_FROZEN);
}

/* Returns whether the first primary that answers the origin may change during a call. To an origin
 * that is isolated, its own fault looks like one of the first primary. */
static bool is_order_in_doubt(const matrix_run *r, const matrix_call *call)
{
    for (unsigned i = 0; i < r->cell.fault_count; i++) {
        const matrix_span *s = &r->spans[i];
        unsigned place = r->cell.faults[i].place, other = 1 - i;
        bool is_first = place == 0 || (place == 1 && r->cell.fault_count == 2 &&
                                       r->cell.faults[other].place == 0 && affects(r, other, call));

        if ((is_first || isolates(r, i, call->machine)) &&
            (overlaps(call, s->from_ns, s->from_ns + NEWS_NS) ||
             overlaps(call, s->until_ns, s->until_ns + NEWS_NS)))
            return true;
    }
    return false;
}

/* The first primary that answers orders overlapping plain puts. When a fault of it begins or ends,
 * two origins can take different nodes for that one, and only consensus could prevent it. */
bool matrix_may_race(const matrix_run *r, const matrix_write *a, const matrix_write *b)
{
    return matrix_is_uncertain(a) || matrix_is_uncertain(b) || is_order_in_doubt(r, &a->call) ||
           is_order_in_doubt(r, &b->call);
}

/* Returns whether the origin ran, and was connected to w healthy nodes, during the whole call. A
 * slow disk is healthy, and the origin needs no disk of its own. */
static bool has_quorum(const matrix_run *r, const matrix_call *call)
{
    unsigned healthy = r->cell.nodes;

    for (unsigned i = 0; i < r->cell.fault_count; i++) {
        if (r->cell.faults[i].kind == MATRIX_SLOW || !affects(r, i, call))
            continue;
        if (isolates(r, i, call->machine))
            return false;
        healthy--;
    }
    return !call->abandoned && healthy >= MATRIX_W;
}

/* Returns whether a call may report the error of a failed disk, while a second primary is away. If
 * the disk cannot be read, too few replicas are left. If only its syncs fail, it may hold a write
 * that is not durable. A get must not report that write, but iterators and watches go on. */
static bool lacks_disk(const matrix_run *r, const matrix_call *call, bool is_get)
{
    if (r->cell.fault_count < 2 || !affects(r, 0, call) || !affects(r, 1, call))
        return false;
    for (unsigned i = 0; i < 2; i++)
        if (r->cell.faults[i].kind == MATRIX_FAILED && (is_get || !r->cell.only_syncs_fail) &&
            overlaps(call, r->spans[i].from_ns, r->spans[i].until_ns))
            return true;
    return false;
}

/* Without a quorum, any call may fail. With one, a call that reads may still fail after two
 * primaries were away: if only replicas that may have missed writes answer for the key, the
 * alternative to KV_EUNAVAILABLE is a stale value. */
bool matrix_may_fail(const matrix_run *r, const matrix_call *call, enum matrix_need need)
{
    if (need != MATRIX_WRITES && call->err == KV_EIO)
        return lacks_disk(r, call, need == MATRIX_GETS);
    if (!has_quorum(r, call))
        return true;
    if (need == MATRIX_WRITES || call->err != KV_EUNAVAILABLE)
        return false;
    return r->cell.fault_count == 2 && call->ended_ns >= r->spans[0].from_ns &&
           call->ended_ns >= r->spans[1].from_ns && (affects(r, 0, call) || affects(r, 1, call));
}
