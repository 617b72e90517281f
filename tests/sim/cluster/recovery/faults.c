/*
 * The faults of a seed; see recovery.h. Each one begins, may act at each tick, and ends.
 */
#include "sim/cluster/recovery/recovery.h"

#define TICK_NS       (50 * RECOVERY_MS)
#define TURN_NS       (2 * RECOVERY_MS) /* how long a slow node runs in each period */
#define CLOCK_MID_MS  20000             /* the recovery_fault.amount that means no clock jump */
#define FLOOD_NS      (4 * RECOVERY_S)  /* length of a flood; the narrow links outlast it */
#define FLOOD_PUTS    4u                /* in a tick */
#define QUEUE_SECONDS 20u               /* time to drain the full queue of a narrow link */
#define OTHER_KEYS    32u
#define NOTICE_NS     (10 * RECOVERY_S) /* time for all stores to notice a slow node */
#define RETURN_NS     (3 * RECOVERY_S)  /* time for all to notice that a node is gone or back */
#define COMPARE_NS    (10 * RECOVERY_S) /* until a repair begins */

static kvi_sim_fs *disk_of(recovery_run *r, unsigned machine)
{
    return r->sim->machines[machine].env.fs;
}

static void set_paused(recovery_run *r, unsigned machine, bool paused)
{
    r->paused[machine] = paused;
    kv_sim_pause(r->sim, machine, paused);
}

/* The keyspace and the watches may have to wait until the other faults have ended. */
static void restart(recovery_run *r, unsigned machine)
{
    if (recovery_open(r, machine))
        (void)recovery_attach(r, machine);
}

/* --- the network ------------------------------------------------------------------------------ */

static void set_paths(recovery_run *r, const recovery_fault *f, bool on)
{
    uint64_t side = f->amount | 1u << f->machine;

    if (f->kind == RECOVERY_PARTITION && (~side & ((1u << r->plan.nodes) - 1)) == 0)
        side = 1u << f->machine;
    for (unsigned a = 0; a < r->plan.machines; a++)
        for (unsigned b = 0; b < r->plan.machines; b++) {
            bool out = a == f->machine && a != b, in = b == f->machine && a != b;

            if (f->kind == RECOVERY_SMALL_MTU && (out || in))
                kv_sim_narrow(r->sim, a, b, on ? (uint32_t)f->amount : 0);
            if (f->kind == RECOVERY_PARTITION && (side >> a ^ side >> b) & 1)
                kv_sim_cut(r->sim, a, b, on);
            if (f->kind == RECOVERY_ONE_WAY &&
                ((out && f->amount >> b & 1) || (in && f->amount >> (RECOVERY_MACHINES + a) & 1)))
                kv_sim_cut(r->sim, a, b, on);
        }
}

/* Congestion and loss hit all links. */
static void set_network(recovery_run *r, const recovery_fault *f, bool on)
{
    kv_sim_network *n = &r->network;
    uint64_t amount = on ? f->amount : 0;

    if (f->kind == RECOVERY_CONGESTION) {
        n->delay_max_ns = amount * RECOVERY_MS;
        n->delay_min_ns = n->delay_max_ns / 2;
    } else {
        n->loss_ppm = n->duplicate_ppm = n->slow_ppm = (uint32_t)amount;
        n->slow_ns = RECOVERY_S;
    }
    (void)recovery_succeeds(r, kv_sim_set_network(r->sim, n), "kv_sim_set_network()");
}

static void set_rate(recovery_run *r, const recovery_fault *f, bool on)
{
    kvi_sim_link_shape links = r->plan.links;

    links.rate = on ? f->amount : 0;
    links.queue_bytes = kvi_min_u64(links.queue_bytes, QUEUE_SECONDS * f->amount);
    (void)recovery_succeeds(r, kvi_sim_links_shape(&r->sim->net.links, &links),
                            "a change of the links");
}

/* Messages keep their times when a link becomes fast, and later ones wait behind them. */
static void empty_queues(recovery_run *r)
{
    const kvi_sim_links *l = &r->sim->net.links;
    uint64_t end_ns = recovery_now(r);

    for (unsigned i = 0; i < l->count * l->count; i++)
        end_ns = kvi_max_u64(end_ns, l->links[i].arrival_ns);
    recovery_work(r, end_ns - recovery_now(r));
}

/* --- disks ------------------------------------------------------------------------------------ */

/* Reads do not fail, because a node takes a block that it cannot read for lost. */
static void set_disk(recovery_run *r, const recovery_fault *f, bool on)
{
    kvi_sim_fs *disk = disk_of(r, f->machine);
    kvi_sim_fs_faults faults = {0};

    if (f->kind == RECOVERY_DISK_FULL)
        faults.capacity = kvi_sim_fs_used(disk) + f->amount;
    for (unsigned call = KVI_SIM_CALL_ANY + 1; call < KVI_SIM_CALLS; call++)
        if (f->kind == RECOVERY_DISK_FAILS && call != KVI_SIM_CALL_READ)
            faults.error_ppm[call] = (uint32_t)f->amount;
    kvi_sim_fs_set_faults(disk, on ? &faults : NULL);
    if (f->kind == RECOVERY_DISK_FAILS && !on) {
        recovery_stop(r, f->machine, RECOVERY_PROCESS_END);
        restart(r, f->machine);
    }
}

/* --- load ------------------------------------------------------------------------------------- */

static void burst(recovery_run *r, const recovery_fault *f)
{
    enum recovery_kind kind = (enum recovery_kind)kvt_rng_below(&r->rng, RECOVERY_SCAN);

    for (unsigned i = 0; i < f->amount; i++)
        recovery_submit(r, kind, f->machine, i);
}

/* Offers about ten times the rate of the links. */
static void flood(recovery_run *r, const recovery_fault *f)
{
    size_t len = (size_t)(f->amount * 5 * TICK_NS / RECOVERY_S / FLOOD_PUTS);

    for (unsigned i = 0; i < FLOOD_PUTS; i++)
        recovery_submit_other(r, (enum recovery_space)(f->amount % RECOVERY_SPACES), f->machine,
                              (unsigned)kvt_rng_below(&r->rng, OTHER_KEYS), len);
}

/* --- a node that misses much data ------------------------------------------------------------- */

/* The simulated link would carry messages to a node that is down, which no connection does. */
static void set_absent(recovery_run *r, unsigned machine, bool absent)
{
    for (unsigned i = 0; i < r->plan.machines; i++)
        kv_sim_cut(r->sim, i, machine, absent && i != machine);
}

/* Strong keyspaces have no hints. */
static void leave(recovery_run *r, const recovery_fault *f)
{
    unsigned writer = (f->machine + 1) % r->plan.nodes;
    uint64_t id = recovery_member_at(r, writer, f->machine);

    recovery_stop(r, f->machine, RECOVERY_CLOSE);
    set_absent(r, f->machine, true);
    recovery_work(r, RETURN_NS);
    for (unsigned key = 0; key < f->amount / r->plan.missed_len; key++) {
        recovery_submit_other(r, f->kind == RECOVERY_REPAIR ? RECOVERY_STRONG : RECOVERY_AVAILABLE,
                              writer, key, r->plan.missed_len);
        recovery_work(r, 5 * RECOVERY_MS + (uint64_t)r->plan.missed_len * 100);
    }

    if (f->kind != RECOVERY_MOVES)
        return;
    r->lost = id;
    (void)recovery_succeeds(r, kv_sim_wipe(r->sim, f->machine), "kv_sim_wipe()");
    (void)recovery_succeeds(r, kv_ring_lose(r->db[writer][RECOVERY_AVAILABLE], id, NULL),
                            "kv_ring_lose()");
}

static void come_back(recovery_run *r, const recovery_fault *f)
{
    for (unsigned i = 0; f->kind == RECOVERY_HINTS && i < r->plan.nodes; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        if (i != f->machine && kv_stats(r->db[i][RECOVERY_AVAILABLE], &s) == KV_OK)
            r->hinted += s.hint_bytes;
    }
    r->returned_ns = recovery_now(r);
    set_absent(r, f->machine, false);
    restart(r, f->machine);
}

/* --- the phase -------------------------------------------------------------------------------- */

static void set_fault(recovery_run *r, const recovery_fault *f, bool on)
{
    int64_t jump_ms = (int64_t)f->amount - CLOCK_MID_MS;

    switch (f->kind) {
    case RECOVERY_PARTITION:
    case RECOVERY_ONE_WAY:
    case RECOVERY_SMALL_MTU:
        set_paths(r, f, on);
        break;
    case RECOVERY_PAUSE:
    case RECOVERY_SLOW:
        set_paused(r, f->machine, on);
        break;
    case RECOVERY_DISK_HANGS:
        kv_sim_disk_pause(r->sim, f->machine, on);
        break;
    case RECOVERY_DISK_FULL:
    case RECOVERY_DISK_FAILS:
        set_disk(r, f, on);
        break;
    case RECOVERY_CLOCK:
        kv_sim_clock_jump(r->sim, f->machine, on ? jump_ms : -jump_ms);
        break;
    case RECOVERY_CONGESTION:
    case RECOVERY_LOSS:
        set_network(r, f, on);
        break;
    case RECOVERY_NARROW:
    case RECOVERY_FLOOD:
        set_rate(r, f, on);
        break;
    case RECOVERY_BURST:
        if (on)
            burst(r, f);
        break;
    case RECOVERY_RESTART:
        if (on)
            recovery_stop(r, f->machine, (enum recovery_stop)f->amount);
        else
            restart(r, f->machine);
        break;
    default:
        if (on)
            leave(r, f);
        else
            come_back(r, f);
    }
}

/* at_ns: the time of the tick in the phase. A blocking call makes a tick longer. */
static void tick_fault(recovery_run *r, const recovery_fault *f, uint64_t at_ns)
{
    uint64_t first = f->begin_ns / TICK_NS, last = f->end_ns / TICK_NS, tick = at_ns / TICK_NS;

    if (tick == first || tick == last)
        set_fault(r, f, tick == first);
    if (tick < first || tick >= last)
        return;
    if (f->kind == RECOVERY_FLOOD && at_ns < f->begin_ns + FLOOD_NS)
        flood(r, f);
    if (f->kind == RECOVERY_SLOW && tick % (f->amount * RECOVERY_MS / TICK_NS) == 0) {
        set_paused(r, f->machine, false);
        recovery_work(r, TURN_NS);
        set_paused(r, f->machine, true);
    }
}

bool recovery_inflict(recovery_run *r)
{
    const recovery_plan *p = &r->plan;
    unsigned scanner = (unsigned)kvt_rng_below(&r->rng, p->machines);
    uint64_t end_ns = 0, scan_ns = p->faults[0].begin_ns / TICK_NS * TICK_NS;

    for (unsigned i = 0; i < p->fault_count; i++)
        end_ns = kvi_max_u64(end_ns, p->faults[i].end_ns);
    for (uint64_t at_ns = 0; at_ns <= end_ns; at_ns += TICK_NS) {
        r->current =
            p->act == RECOVERY_SICK && at_ns >= NOTICE_NS && at_ns < end_ns ? &r->during : NULL;
        for (unsigned i = 0; i < p->fault_count; i++)
            tick_fault(r, &p->faults[i], at_ns);
        if (p->act == RECOVERY_MIXED && at_ns == scan_ns && !r->paused[scanner])
            recovery_scan(r, scanner);
        recovery_work(r, TICK_NS);
    }
    if (p->act != RECOVERY_CATCH_UP) {
        empty_queues(r);
    } else {
        recovery_work(r, RETURN_NS);
        r->current = &r->during;
        recovery_work(r, COMPARE_NS + recovery_catch_up_ns(p));
        r->current = NULL;
    }
    for (unsigned i = 0; i < p->nodes; i++)
        if (!r->db[i][RECOVERY_AVAILABLE])
            return false;
    return true;
}
