/*
 * The acts of a loaded seed that submit many requests at once; see load.h.
 */
#include "sim/cluster/load/load.h"
#include "system/base/check.h"

#define TAG_PUTS           48u
#define TAG_TRIPS          12u /* for all of them */
#define LONG_QUEUE_NS      (50 * SWARM_MS)
#define CROWD_PUTS         300u /* in progress at each machine */
#define CROWD_ROUNDS       3u
#define CROWD_PAUSE_NS     (200 * SWARM_MS)
#define CROWD_PAUSE_TRIPS  10u
#define TICK_NS            (20 * SWARM_MS)
#define LOOP_ROUNDS        5u  /* requests of a closed loop, for each one in progress */
#define LOOP_MIN           30u /* each loop is a multiple of ten, so it has the mix of the flood */
#define WINDOW_MAX         256u
#define GOODPUT_PERCENT    70u
#define CHANGE_PERCENT     40u /* while the ring changes, a write goes to more replicas */
#define LONG_GETS_PERCENT  50u /* of a flood of mostly gets with long values */
#define LONG_VALUE_LEN     20000u
#define MOVED_GETS_PERCENT 10u /* of a flood of mostly gets while strong keys move */
#define GOODPUT_SLACK      2u  /* requests that end just outside the measured time */
#define BATCH_BYTES        8000u
#define BATCH_KEYS         8u
#define KEYS_SPARE         2000u /* for the acts after a flood */

static void ask_tagged(load_cluster *l)
{
    load_submit_put(l, l->cursor, l->put);
}

void load_write_one_tag(load_cluster *l)
{
    uint64_t bytes = (uint64_t)TAG_PUTS * l->plan.n * 2 * LOAD_OVERHEAD;
    uint64_t limit_ns = TAG_TRIPS * load_trip_ns(l) + load_sending_ns(l, bytes) + 20 * SWARM_MS;
    uint64_t begin_ns, took_ns;

    if (limit_ns > l->plan.timeout_ms * SWARM_MS)
        return; /* the puts would be a flood */
    if (load_sending_ns(l, l->plan.value_len) > LONG_QUEUE_NS)
        load_run(l, SWARM_S); /* the first puts have caused a queue, which counts for that long */
    begin_ns = load_now(l);
    l->cursor = load_any(l, UINT32_MAX);
    l->put = (load_put){load_draw(l, l->plan.spaces), LOAD_VALUE_MIN, true, false, 0};
    load_loop(l, ask_tagged, TAG_PUTS, TAG_PUTS);
    took_ns = load_now(l) - begin_ns;
    (void)load_judge(l, LOAD_RULE_TAG, took_ns <= limit_ns,
                     "%u puts with one hash tag at machine %u take %.3f s, not %.3f s", TAG_PUTS,
                     l->cursor, load_seconds(took_ns), load_seconds(limit_ns));
}

static void ask_anywhere(load_cluster *l)
{
    load_submit_put(l, load_any(l, UINT32_MAX), l->put);
}

static void resume_disk(kvi_sim_event *event)
{
    load_cluster *l = KVI_CONTAINER_OF(event, load_cluster, tick);

    kv_sim_disk_pause(l->sim, l->cursor, 0);
}

/* One disk stalls for a while. The other replicas answer for it, so nothing slows the origins. */
void load_crowd_one_tag(load_cluster *l)
{
    unsigned window = CROWD_PUTS * (l->plan.nodes + l->plan.clients);

    l->flooded = true;
    l->plan.key_pad = 0;
    l->put = (load_put){load_draw(l, l->plan.spaces), LOAD_VALUE_MIN, true, false, 0};
    l->faulty = true;
    l->cursor = load_draw(l, l->plan.nodes);
    l->tick.fn = resume_disk;
    kv_sim_disk_pause(l->sim, l->cursor, 1);
    kvi_sim_schedule(&l->sim->world, &l->tick,
                     load_now(l) + CROWD_PAUSE_NS + CROWD_PAUSE_TRIPS * load_trip_ns(l));
    load_loop(l, ask_anywhere, CROWD_ROUNDS * window, window);
    kvi_sim_cancel(&l->sim->world, &l->tick);
    resume_disk(&l->tick);
    l->flooded = false;
}

/* --- the flood -------------------------------------------------------------------------------- */

/* Returns true if the next request is a get. The two kinds alternate evenly, because a short loop
 * that happens to draw few puts would reach a rate that the links cannot carry for the mix. */
static bool is_get_next(load_cluster *l)
{
    l->cursor = l->cursor % 100 + l->plan.get_percent;
    return l->cursor >= 100;
}

/* Gets read only the keys that were put first, so that they excuse no message of the other puts.
 * They take these in turn, because a short loop might draw few keys of the busiest link. */
static void ask_mixed(load_cluster *l)
{
    const load_plan *p = &l->plan;
    unsigned machine = load_any(l, p->origins);

    if (is_get_next(l))
        load_submit(&l->keys[1 + l->gets++ % p->keys], machine, KV_REQUEST_GET, 0);
    else if (l->count + KEYS_SPARE < LOAD_KEYS)
        load_submit_put(l, machine, (load_put){LOAD_SPACES, p->value_len, p->tagged, false, 0});
    kvi_sim_machine_schedule_step(&l->sim->machines[machine]);
}

/* Each loop is timed from idle links to idle links, so no rate is higher than the cluster can keep
 * up. The loops end when a request takes an eighth of its timeout, apart from the distance. */
double load_find_best(load_cluster *l)
{
    uint64_t slow_ns = l->plan.timeout_ms * SWARM_MS / 8 + 2 * load_trip_ns(l);
    double best = 0;

    l->flooded = true;
    for (unsigned window = 2; window <= WINDOW_MAX; window *= 2) {
        unsigned count = (unsigned)kvi_max_u64((uint64_t)LOOP_ROUNDS * window, LOOP_MIN);
        uint64_t begin_ns = load_now(l), good = l->good, failed = l->failed, took_ns;
        double rate;

        load_loop(l, ask_mixed, count, window);
        took_ns = kvi_max_u64(load_now(l) - begin_ns, 1);
        rate = (double)(l->good - good) / load_seconds(took_ns);
        best = rate > best ? rate : best;
        if (l->failed > failed || took_ns * window / count > slow_ns)
            break;
    }
    l->flooded = false;
    return best;
}

/* An event offers the load, so that it goes on while a batch blocks the test. */
static void tick(kvi_sim_event *event)
{
    load_cluster *l = KVI_CONTAINER_OF(event, load_cluster, tick);
    uint64_t now_ns = load_now(l);

    if (now_ns <= l->measure_ns)
        l->good_before = l->good;
    l->good_after = l->good;
    if (now_ns >= l->flood_end_ns)
        return;
    l->owed += l->per_tick;
    for (unsigned i = (unsigned)l->owed; i > 0; i--)
        ask_mixed(l);
    l->owed -= (unsigned)l->owed;
    kvi_sim_schedule(&l->sim->world, event, now_ns + TICK_NS);
}

/* Returns the goodput that lib/OVERLOAD.md promises. */
static unsigned promised_percent(const load_plan *p)
{
    bool mostly_gets = p->get_percent > 50, strong = false;

    for (unsigned i = 0; i < p->spaces; i++)
        strong = strong || p->kinds[i] == LOAD_STRONG;
    if (p->change)
        return mostly_gets && strong ? MOVED_GETS_PERCENT : CHANGE_PERCENT;
    if (mostly_gets && p->value_len >= LONG_VALUE_LEN)
        return LONG_GETS_PERCENT;
    return GOODPUT_PERCENT;
}

/* The queues fill for one timeout. The goodput of the next two counts. Batches come from a machine
 * that submits nothing, because a blocking call delays the callbacks of its store. */
void load_flood(load_cluster *l, double best)
{
    uint64_t timeout_ns = l->plan.timeout_ms * SWARM_MS;
    unsigned others = ((1u << (l->plan.nodes + l->plan.clients)) - 1) & ~l->plan.origins;
    unsigned batcher = l->plan.change || load_draw(l, 2) ? LOAD_MACHINES : load_any(l, others);
    unsigned keys = (unsigned)kvi_min_u64(1 + BATCH_BYTES / l->plan.value_len, BATCH_KEYS);
    unsigned percent = promised_percent(&l->plan);
    double seconds = load_seconds(2 * timeout_ns), good;

    l->flooded = true;
    l->owed = l->plan.flood_burst;
    l->per_tick = best * l->plan.flood * load_seconds(TICK_NS);
    l->measure_ns = load_now(l) + timeout_ns;
    l->flood_end_ns = l->measure_ns + 2 * timeout_ns;
    l->tick.fn = tick;
    kvi_sim_schedule(&l->sim->world, &l->tick, load_now(l));
    while (load_now(l) <= l->flood_end_ns) {
        if (batcher < LOAD_MACHINES)
            load_batch(l, batcher, load_draw(l, l->plan.spaces), keys);
        load_run(l, timeout_ns / 5);
    }
    good = (double)(l->good_after - l->good_before);
    (void)load_judge(l, LOAD_RULE_GOODPUT, (good + GOODPUT_SLACK) * 100 >= best * seconds * percent,
                     "%.1f requests a second succeed in the flood, and %.1f at best",
                     good / seconds, best);
    load_drain(l);
    for (unsigned i = 0; i < 60 && l->wire.values_end_ns + SWARM_S > load_now(l); i++)
        load_run(l, SWARM_S);
    l->flooded = false;
}
