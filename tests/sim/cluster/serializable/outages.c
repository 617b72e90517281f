/* See outages.h. */
#include "sim/cluster/serializable/outages.h"

#include <stdio.h>

#include "sim/cluster/simulation.h"

#define ONSET_NS         (4 * KVI_MS_NS) /* a few round trips */
#define REST_NS          (30 * OPERATED_SECOND)
#define IDLE_NS          (150 * OPERATED_SECOND)
#define SHORT_TIMEOUT_MS 1000u
#define OPERATIONS_MAX   60u /* of a phase */

enum phase { BETWEEN, ARMED, ACTIVE, OUTLASTED };

enum kind { CRASH, CLOSE, PAUSE, ISOLATION, CUT, LOST_REQUESTS, LOST_ANSWERS, STORM, STALL, KINDS };

static uint64_t draw(kvt_outages *o, uint64_t n)
{
    return kvt_rng_below(&o->cluster->rng, n);
}

/** Returns a time of any order of magnitude, up to `most`. */
static uint64_t draw_time(kvt_outages *o, uint64_t most)
{
    return 1 + draw(o, most >> draw(o, 12));
}

static void note_message(void *user, unsigned from, unsigned to, kvi_slice)
{
    kvt_outages *o = user;

    if (from == o->writer && to < o->members)
        o->sent[to]++;
}

static void trace(const kvt_outages *o, const char *what)
{
    static const char *const NAMES[KINDS] = {"crash",        "close", "pause",
                                             "isolation",    "cut",   "lost requests",
                                             "lost answers", "storm", "stall"};

    if (kvt_env_u64("LOG", 0))
        fprintf(stderr, "%.3f %s: %s of the members %#x\n",
                (double)kv_sim_now(o->cluster->sim) / 1e9, what, NAMES[o->kind], o->victims);
}

/* --- faults ----------------------------------------------------------------------------------- */

static uint32_t draw_victims(kvt_outages *o)
{
    unsigned busiest = 0, how = (unsigned)draw(o, 10);

    for (unsigned i = 1; i < o->members; i++)
        if (o->sent[i] > o->sent[busiest])
            busiest = i;
    memset(o->sent, 0, sizeof o->sent);
    if (how == 0)
        return (1u << o->members) - 1;
    return 1u << (how < 3 ? draw(o, o->members) : busiest);
}

static void hit(kvt_outages *o, unsigned member)
{
    kvt_operated *w = o->cluster;

    if (o->kind == CRASH)
        kvt_operated_crash(w, member);
    else if (o->kind == CLOSE)
        kvt_operated_close(w, member);
    else if (o->kind == PAUSE)
        kv_sim_pause(w->sim, member, true);
    for (unsigned i = 0; o->kind == ISOLATION && i < o->members; i++)
        if (i != member)
            kvt_cut_link(w->sim, member, i, true);
    if (o->kind == CUT || o->kind == LOST_REQUESTS)
        kv_sim_cut(w->sim, o->writer, member, true);
    if (o->kind == CUT || o->kind == LOST_ANSWERS)
        kv_sim_cut(w->sim, member, o->writer, true);
}

static void begin_storm(kvt_outages *o)
{
    kv_sim_network storm = KV_SIM_NETWORK_INIT;

    storm.loss_ppm = (uint32_t)draw(o, 400000);
    storm.duplicate_ppm = (uint32_t)draw(o, 300000);
    storm.slow_ppm = (uint32_t)draw(o, 300000);
    storm.slow_ns = draw_time(o, 10 * OPERATED_SECOND);
    MUST(o->cluster, kv_sim_set_network(o->cluster->sim, &storm));
}

static void begin_fault(kvt_outages *o)
{
    kv_sim *sim = o->cluster->sim;

    o->victims = draw_victims(o) & ~(1u << o->writer);
    o->phase = ACTIVE;
    o->faults++;
    trace(o, "begin");
    if (o->kind == STORM)
        begin_storm(o);
    for (unsigned i = 0; i < o->members; i++)
        if (o->victims >> i & 1)
            hit(o, i);
    kvi_sim_schedule(&sim->world, &o->event, kv_sim_now(sim) + draw_time(o, 2 * REST_NS));
}

/* Members that are down stay so until the next operation, because an open may block. */
static void end_fault(kvt_outages *o)
{
    kv_sim *sim = o->cluster->sim;

    trace(o, "end");
    kvi_sim_cancel(&sim->world, &o->event);
    kv_sim_heal(sim);
    MUST(o->cluster, kv_sim_set_network(sim, &o->network));
    for (unsigned i = 0; i < o->members; i++)
        kv_sim_pause(sim, i, false);
    o->phase = BETWEEN;
}

static void on_event(kvi_sim_event *event)
{
    kvt_outages *o = KVI_CONTAINER_OF(event, kvt_outages, event);

    (o->phase == ARMED ? begin_fault : end_fault)(o);
}

/* The process of the writer is stopped, perhaps for longer than the others remember it. */
static void stall(kvt_outages *o)
{
    kv_sim *sim = o->cluster->sim;

    trace(o, "begin");
    kv_sim_pause(sim, o->writer, true);
    kv_sim_run(sim, draw(o, 3) ? draw_time(o, IDLE_NS) : IDLE_NS);
    kv_sim_pause(sim, o->writer, false);
}

static void arm(kvt_outages *o)
{
    kv_sim *sim = o->cluster->sim;

    o->calm = false;
    o->kind = (unsigned)draw(o, KINDS);
    if (o->kind == STALL) {
        stall(o);
    } else if (o->kind == CLOSE) { /* which may block, and so cannot be an event */
        begin_fault(o);
    } else {
        o->phase = ARMED;
        kvi_sim_schedule(&sim->world, &o->event, kv_sim_now(sim) + draw(o, ONSET_NS));
    }
}

/* --- phases ----------------------------------------------------------------------------------- */

static void restart_members(kvt_outages *o)
{
    for (unsigned i = 0; i < o->members; i++)
        if (!o->cluster->db[i])
            MUST(o->cluster, kvt_operated_open(o->cluster, i, 0));
}

static void rest(kvt_outages *o)
{
    kv_sim_run(o->cluster->sim, o->calm ? IDLE_NS : REST_NS);
    o->calm = true;
}

/* Beside a broken link between members, a write may wait for several changes of the sequencer. That
 * can take more than a second. */
static bool can_be_outlasted(const kvt_outages *o)
{
    uint32_t timeout_ms = o->cluster->options.timeout_ms;
    bool is_link = o->kind == CUT || o->kind == LOST_REQUESTS || o->kind == LOST_ANSWERS;

    if (is_link && o->writer < o->members && timeout_ms > 0 && timeout_ms <= SHORT_TIMEOUT_MS)
        return false;
    return o->members >= 3 && o->kind != STORM && (o->victims & (o->victims - 1)) == 0;
}

static void next_phase(kvt_outages *o)
{
    o->operations_left = 1 + (unsigned)draw(o, OPERATIONS_MAX);
    if (o->phase == BETWEEN && draw(o, o->calm ? 12 : 4) == 0) {
        rest(o);
    } else if (o->phase == BETWEEN) {
        arm(o);
    } else if (o->phase == ACTIVE && can_be_outlasted(o) && draw(o, 3) == 0) {
        kvi_sim_cancel(&o->cluster->sim->world, &o->event);
        o->phase = OUTLASTED;
        rest(o);
    } else if (o->phase != ARMED) {
        o->calm = false;
        end_fault(o);
    }
}

bool kvt_outages_step(kvt_outages *o, bool ends)
{
    if (ends) {
        o->calm = o->calm && o->phase == BETWEEN;
        end_fault(o);
    }
    if (o->phase == BETWEEN)
        restart_members(o);
    if (ends && !o->calm)
        rest(o);
    else if (!ends && o->operations_left-- == 0)
        next_phase(o);
    return o->calm;
}

void kvt_outages_init(kvt_outages *o, kvt_operated *cluster, unsigned members, unsigned writer)
{
    *o = (kvt_outages){.cluster = cluster,
                       .members = members,
                       .writer = writer,
                       .network = KV_SIM_NETWORK_INIT,
                       .event.fn = on_event,
                       .calm = true};
    if (draw(o, 2)) {
        o->network.duplicate_ppm = o->network.slow_ppm = 100000;
        o->network.slow_ns = 10 * KVI_MS_NS;
    }
    MUST(cluster, kv_sim_set_network(cluster->sim, &o->network));
    kvi_sim_net_tap(&cluster->sim->net, note_message, o);
}
