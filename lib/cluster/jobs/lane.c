/*
 * The window of the lane; see the header for the contract.
 */
#include "cluster/jobs/lane.h"

#define GROWTH_MAX  4u
/* The target for the queueing delay is 1/TARGET_PART of the timeout. It rises to 1/FEW_PART as the
 * number of requests in flight falls to FEW. So a few large requests can keep several links busy,
 * and a small window can grow again. */
#define TARGET_PART 20
#define FEW_PART    8
#define FEW         4
/* The admission window allows more than this many requests only while the additional ones add
 * little latency, because thousands of requests evict each other from the CPU caches. */
#define MANY        256
/* A round counts as free of queueing if its latency is at most BASE_SLACK times the base latency.
 * The base latency is that of an unloaded cluster. A base latency below LINK_TRIPS round trips is
 * caused mainly by the network, not by the CPUs. */
#define BASE_SLACK  1.25
#define LINK_TRIPS  4

static uint64_t oldest_ns(const kvi_lane *l)
{
    return KVI_LIST_FIRST(&l->flying, kvi_lane_place, link)->entered_ns;
}

void kvi_lane_init(kvi_lane *l)
{
    *l = (kvi_lane){.window = KVI_LANE_START_BYTES,
                    .target_ns = KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS / FEW_PART};
    kvi_list_init(&l->flying);
}

bool kvi_lane_has_space(kvi_lane *l, uint64_t now_ns)
{
    uint64_t used = kvi_recent_greatest(&l->used, now_ns, 0);
    uint64_t most = kvi_max_u64(GROWTH_MAX * used, KVI_LANE_START_BYTES);

    if (used == 0 || l->window > most)
        l->window = most;
    if (used == 0)
        l->base_ns = 0;
    return l->weight < l->window &&
           (l->weight < KVI_LANE_START_BYTES || now_ns - oldest_ns(l) <= 2 * l->target_ns);
}

void kvi_lane_enter(kvi_lane *l, kvi_lane_place *place, uint64_t now_ns)
{
    l->count++;
    l->weight += place->weight;
    l->weights[place->kind] += place->weight;
    kvi_recent_note_greatest(&l->used, l->weight, now_ns);
    kvi_list_push_back(&l->flying, &place->link);
    place->lane = l;
    place->entered_ns = now_ns;
    place->ahead = l->weight;
    place->stuck = false;
}

static uint64_t target_ns(const struct kvi_lane_round *r, uint64_t base_ns)
{
    uint64_t timeout_ns = (uint64_t)(r->timeout_ns / r->took_ns);
    double few = r->ahead > FEW * r->each ? FEW * r->each / r->ahead : 1;
    double queue_ns = (double)kvi_min_u64(timeout_ns, KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS) *
                      (few / FEW_PART + (1 - few) / TARGET_PART);

    return kvi_min_u64((uint64_t)queue_ns + 2 * base_ns, timeout_ns / 3);
}

/* Returns the factor by which the total size (weight) of the requests in flight should change to
 * meet the target latency. Growth beyond MANY requests is limited to what adds little latency. */
static double factor_of(kvi_lane *l, uint64_t base_ns, uint64_t now_ns)
{
    const struct kvi_lane_round *r = &l->round;
    double took_ns = r->squares / r->took_ns, factor = (double)l->target_ns / took_ns;
    double many = MANY * r->each / r->ahead, useful;

    if (many > 0.8 && many < 2)
        kvi_recent_note_least(&l->many_ns, (uint64_t)took_ns, now_ns);
    useful = (double)kvi_max_u64(kvi_recent_least(&l->many_ns, now_ns, 0) * 3 / 2, 4 * base_ns) /
             took_ns;
    useful = useful > many ? useful : many;
    return factor < useful ? factor : useful;
}

KVI_NOINLINE static void end_round(kvi_lane *l, kvi_lane_load load, uint64_t now_ns)
{
    const struct kvi_lane_round *r = &l->round;
    double took_ns = r->squares / r->took_ns, weight = r->ahead / r->took_ns;
    bool queued = kvi_recent_greatest(&l->queued, now_ns, false);
    double most = queued ? 1.25 : GROWTH_MAX, factor;
    uint64_t base_ns, fitting;

    if (queued || weight <= KVI_LANE_START_BYTES * 1.25 || took_ns < (double)l->base_ns)
        l->base_ns = queued ? 0 : (uint64_t)took_ns;
    base_ns = kvi_max_u64(load.distance_ns, l->base_ns);
    l->target_ns = target_ns(r, base_ns);
    factor = factor_of(l, base_ns, now_ns);
    /* In a burst, the mean weight in flight is only half of the peak. If nothing has queued, the
     * measured latency holds for the whole burst, so size the window from the peak. */
    if (!queued && took_ns <= BASE_SLACK * (double)l->base_ns &&
        base_ns < LINK_TRIPS * load.distance_ns)
        weight = (double)kvi_recent_greatest(&l->used, now_ns, 0);
    fitting = (uint64_t)(weight * (factor < most ? factor : most));
    if (factor < 1) {
        l->window = kvi_min_u64(l->window, kvi_max_u64(fitting, l->window / GROWTH_MAX + 1));
    } else if (r->full) {
        uint64_t limit = (uint64_t)(most * (double)l->window) + KVI_LANE_REQUEST_BYTES;

        l->window = kvi_max_u64(l->window, kvi_min_u64(fitting, limit));
    }
    if (!load.queued)
        l->window = kvi_max_u64(l->window, KVI_LANE_START_BYTES);
    l->round = (struct kvi_lane_round){.begun_ns = now_ns};
}

static void give_back(kvi_lane *l, kvi_lane_place *place)
{
    kvi_list_remove(&place->link);
    l->count--;
    l->weight -= place->weight;
    l->weights[place->kind] -= place->weight;
}

void kvi_lane_set_aside(kvi_lane_place *place)
{
    give_back(place->lane, place);
    place->lane->aside += place->weight;
    place->stuck = true;
}

void kvi_lane_leave(kvi_lane_place *place, bool done, kvi_lane_load load, uint64_t now_ns)
{
    kvi_lane *l = place->lane;
    struct kvi_lane_round *r = &l->round;
    double took_ns = (double)(now_ns - place->entered_ns + 1);

    if (place->stuck)
        l->aside -= place->weight;
    else
        give_back(l, place);
    place->lane = NULL;
    if (place->stuck && !done)
        return;
    if (done)
        kvi_recent_note_greatest(&l->longest_ns, now_ns - place->entered_ns, now_ns);
    r->took_ns += took_ns;
    r->squares += took_ns * took_ns;
    r->ahead += took_ns * (double)place->ahead;
    r->each += took_ns * (double)place->weight;
    r->timeout_ns += took_ns * (double)kvi_min_u64(place->timeout_ns, KVI_MINUTE_NS);
    r->full = r->full || load.waiting;
    if (load.queued)
        kvi_recent_note_greatest(&l->queued, true, now_ns);
    if (load.queued && now_ns - r->begun_ns < l->target_ns)
        return;
    if (l->count == 0 || oldest_ns(l) >= r->begun_ns)
        end_round(l, load, now_ns);
}
