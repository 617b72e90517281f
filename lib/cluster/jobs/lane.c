/*
 * The window of a lane; see the header for the contract.
 */
#include "cluster/jobs/lane.h"

#define GROWTH_MAX       4u /* factor of one step */
#define FEW_REQUESTS     4u /* these may take longer (few_ns), to keep several links busy */
#define HEAVY_FACTOR     6u /* a heavy request may take this many times as long as recent ones */
#define HALF_LIFE_NS     (2 * KVI_SECOND_NS) /* of an unused window, and about that of longest_ns */
#define LATE_ONE_IN      128u /* fewer late requests than one in this many are ignored */
#define SQUARED_NS       (UINT64_C(1) << 16) /* the unit of times that are squared */
#define LONGEST_NS       KVI_MINUTE_NS /* longer times count as this one, so no product overflows */
#define START_TIMEOUT_NS (5 * KVI_SECOND_NS) /* that is enough for the start on a narrow link */
#define SLOW_PART        32u /* of its time-out, after which a request may be on such a link */
#define STRAGGLER_PART   6u  /* of its time-out, by which a straggler exceeds the base */

void kvi_lane_init(kvi_lane *l)
{
    *l = (kvi_lane){.window = KVI_LANE_START_BYTES, .target_ns = KVI_LANE_QUEUE_NS};
    kvi_list_init(&l->flying);
    kvi_list_init(&l->waiting);
}

/* Lets a window that is not used shrink, because the capacity may have changed meanwhile. */
KVI_NOINLINE static void age(kvi_lane *l, uint64_t now_ns)
{
    uint64_t unused_ns = now_ns - l->used_ns;

    if (l->weight == 0 && now_ns - l->round.begun_ns > KVI_LANE_IDLE_NS) {
        l->window = KVI_LANE_START_BYTES;
        l->longest_ns = l->base_ns = 0;
    } else if (l->window > KVI_LANE_START_BYTES) {
        l->window >>= kvi_min_u64(unused_ns / HALF_LIFE_NS, 32);
        l->window = kvi_max_u64(l->window, KVI_LANE_START_BYTES);
    }
    l->used_ns = now_ns;
}

void kvi_lane_enter(kvi_lane *l, kvi_lane_place *place, size_t bytes, uint64_t timeout_ns,
                    uint64_t now_ns)
{
    if (2 * l->weight >= l->window)
        l->used_ns = now_ns;
    else if (now_ns - l->used_ns >= HALF_LIFE_NS)
        age(l, now_ns);
    place->lane = l;
    place->entered_ns = now_ns;
    place->timeout_ns = kvi_min_u64(timeout_ns, LONGEST_NS);
    place->weight = (uint64_t)bytes + KVI_LANE_REQUEST_BYTES;
    place->ahead = l->weight;
    place->stuck = false;
    l->weight += place->weight;
    l->count++;
    kvi_list_push_back(&l->flying, &place->link);
}

/* Returns how long requests may take while few are in flight, or others have caused the queue. */
static uint64_t few_ns(const kvi_lane *l, uint64_t timeout_ns, bool queued)
{
    return kvi_min_u64(timeout_ns / 8 + (queued ? l->base_ns : 0), timeout_ns / 4);
}

/* A request with several round trips meets the queue of a link several times. So a queue that has
 * been found gets less time than one that may not exist. */
static uint64_t target_ns(const kvi_lane *l, uint64_t timeout_ns, bool queued)
{
    uint64_t queue_ns = kvi_min_u64(kvi_max_u64(2 * l->base_ns, KVI_LANE_QUEUE_NS),
                                    timeout_ns / (queued ? 20 : 10));
    uint64_t own_ns = l->base_ns + kvi_max_u64(queue_ns, l->base_ns / 2);
    uint64_t shared_ns = kvi_max_u64(l->shared_ns + l->shared_ns / 4, timeout_ns / 12);

    return kvi_min_u64(
        kvi_max_u64(own_ns, queued ? kvi_min_u64(shared_ns, few_ns(l, timeout_ns, true)) : 0),
        timeout_ns / 3);
}

/* Returns the weight that takes goal_ns, if `weight` took took_ns. */
static uint64_t scaled(uint64_t weight, uint64_t goal_ns, uint64_t took_ns)
{
    return kvi_min_u64(weight, KVI_LANE_MAX_BYTES) * (goal_ns / 1024) / (took_ns / 1024 + 1);
}

static void grow(kvi_lane *l, uint64_t window, uint64_t most)
{
    l->window = kvi_min_u64(kvi_max_u64(l->window, kvi_min_u64(window, most)), KVI_LANE_MAX_BYTES);
}

/* Quick requests may end many rounds before a slow one shows the effect of a step. So a whole step
 * takes as long as the slowest recent request. */
static void grow_slowly(kvi_lane *l, uint64_t window, uint64_t each, uint64_t now_ns)
{
    uint64_t step = l->window / 4 + each / 2, round_ns = now_ns - l->round.begun_ns;

    grow(l, window,
         l->window + (round_ns < l->longest_ns ? scaled(step, round_ns, l->longest_ns) : step));
}

/* Returns true if requests are heavy, and some have taken far longer than others (6). */
static bool is_uneven(const kvi_lane *l, uint64_t each, uint64_t timeout_ns)
{
    return each > KVI_LANE_START_BYTES &&
           l->longest_ns > kvi_max_u64(2 * l->base_ns, timeout_ns / 16);
}

static void shrink(kvi_lane *l, uint64_t window, uint64_t least)
{
    l->window = kvi_min_u64(l->window, kvi_max_u64(window, least));
}

/* Fits a first window that requests have not filled to what they have shown (7). */
static void fit_start(kvi_lane *l, uint64_t weight, uint64_t took_ns, uint64_t timeout_ns)
{
    if (timeout_ns < START_TIMEOUT_NS && took_ns > timeout_ns / SLOW_PART)
        shrink(
            l,
            kvi_max_u64(2 * weight, scaled(KVI_LANE_START_BYTES / 2, timeout_ns, START_TIMEOUT_NS)),
            KVI_LANE_START_BYTES / 4);
}

/* Returns the mean time of the requests that are in flight at any moment (6). */
static uint64_t felt_ns(const kvi_lane_round *r)
{
    return r->squares / (r->took_ns / SQUARED_NS + 1) * SQUARED_NS;
}

KVI_NOINLINE static void end_round(kvi_lane *l, bool queued, uint64_t now_ns)
{
    const kvi_lane_round *r = &l->round;
    uint64_t took_ns = r->took_ns / r->count, timeout_ns = r->timeout_ns / r->count;
    uint64_t ahead = r->ahead / r->count, each = r->weight / r->count, weight = ahead + each;
    uint64_t goal_ns, window;

    if (ahead <= KVI_LANE_SMALL_BYTES && (!queued || l->base_ns == 0))
        l->base_ns = took_ns;
    else if (took_ns < l->base_ns) /* a few requests may all have had near replicas */
        l->base_ns -= (l->base_ns - took_ns) * kvi_min_u64(r->count, 16) / 32;
    if (ahead <= kvi_max_u64(KVI_LANE_SMALL_BYTES, FEW_REQUESTS * each))
        l->shared_ns = took_ns;
    l->longest_ns =
        scaled(l->longest_ns / 1024, 2 * HALF_LIFE_NS, 2 * HALF_LIFE_NS + (now_ns - r->begun_ns)) *
        1024;
    l->longest_ns = kvi_max_u64(l->longest_ns, r->longest_ns);
    if (queued)
        took_ns = kvi_max_u64(took_ns, felt_ns(r));
    goal_ns = target_ns(l, timeout_ns, queued);
    window = kvi_max_u64(
        scaled(weight, goal_ns, took_ns),
        kvi_min_u64(scaled(weight, few_ns(l, timeout_ns, queued), took_ns), FEW_REQUESTS * each));
    if (r->late * LATE_ONE_IN >= r->count)
        shrink(l, scaled(weight, timeout_ns / 4, kvi_max_u64(r->longest_ns, timeout_ns / 3)),
               r->late_done > 0 ? 1 : KVI_LANE_SMALL_BYTES);
    else if (window < weight)
        shrink(l, window, kvi_max_u64(l->window / 2, queued ? 1 : KVI_LANE_SMALL_BYTES));
    else if (r->full && !queued && !is_uneven(l, each, timeout_ns))
        grow(l, window, GROWTH_MAX * weight);
    else if (r->full && !(queued && l->longest_ns > timeout_ns / 4))
        grow_slowly(l, window, each, now_ns);
    if (!r->full && l->window <= KVI_LANE_START_BYTES)
        fit_start(l, weight, took_ns, timeout_ns);
    l->target_ns = goal_ns;
    l->heavy = each > KVI_LANE_START_BYTES;
    l->round = (kvi_lane_round){.begun_ns = now_ns};
}

static void count(kvi_lane_round *r, const kvi_lane_place *place, bool done, uint64_t took_ns)
{
    r->count++;
    r->took_ns += took_ns;
    r->squares += (took_ns / SQUARED_NS) * (took_ns / SQUARED_NS);
    r->timeout_ns += place->timeout_ns;
    r->ahead += place->ahead;
    r->weight += place->weight;
    r->longest_ns = kvi_max_u64(r->longest_ns, took_ns);
    if (3 * took_ns > place->timeout_ns) {
        r->late++;
        r->late_done += done;
    }
}

static void give_back(kvi_lane_place *place)
{
    kvi_list_remove(&place->link);
    place->lane->weight -= place->weight;
    place->lane->count--;
}

void kvi_lane_set_aside(kvi_lane_place *place)
{
    give_back(place);
    place->lane->aside += place->weight;
    place->stuck = true;
}

/* Returns true if the oldest request in flight has taken much of its time-out (8). */
static bool has_straggler(const kvi_lane *l, uint64_t now_ns)
{
    const kvi_lane_place *oldest;

    if (kvi_list_empty(&l->flying))
        return false;
    oldest = KVI_LIST_FIRST(&l->flying, kvi_lane_place, link);
    return now_ns - oldest->entered_ns > l->base_ns + oldest->timeout_ns / STRAGGLER_PART;
}

void kvi_lane_leave(kvi_lane_place *place, bool done, bool queued, uint64_t now_ns)
{
    kvi_lane *l = place->lane;
    uint64_t took_ns = kvi_min_u64(now_ns - place->entered_ns, LONGEST_NS);
    uint64_t weight = place->ahead + place->weight;
    bool oldest = l->flying.next == &place->link, full = !kvi_list_empty(&l->waiting);

    if (place->stuck)
        l->aside -= place->weight;
    else
        give_back(place);
    place->lane = NULL;
    if (place->stuck && !done)
        return;
    if (queued && l->heavy && has_straggler(l, now_ns))
        shrink(l, l->weight, 1);
    count(&l->round, place, done, took_ns);
    l->round.full = l->round.full || full;
    if (kvi_list_empty(&l->flying) ||
        KVI_LIST_FIRST(&l->flying, kvi_lane_place, link)->entered_ns >= l->round.begun_ns)
        end_round(l, queued, now_ns);
    if (full && oldest && done && !queued && took_ns < l->target_ns &&
        !is_uneven(l, place->weight, place->timeout_ns))
        grow(l, scaled(weight, l->target_ns, took_ns), GROWTH_MAX * weight);
}

uint64_t kvi_lane_patience_ns(const kvi_lane *l, uint64_t timeout_ns, bool queued)
{
    /* A single waiting request shows no flood, so it need not expect to meet many heavy ones. */
    bool single = !kvi_list_empty(&l->waiting) && l->waiting.next == l->waiting.prev;
    uint64_t factor = queued && l->heavy && !single ? HEAVY_FACTOR : 3;
    uint64_t needed_ns =
        kvi_max_u64(timeout_ns - timeout_ns / (queued ? 3 : 2), factor * l->longest_ns);

    return kvi_max_u64(timeout_ns - kvi_min_u64(needed_ns, timeout_ns), timeout_ns / 8);
}
