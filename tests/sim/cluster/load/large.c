/*
 * The act of a loaded seed in which all machines write and read large values, as fast as
 * kv_submit() accepts them, while disks stall; see load.h.
 */
#include "sim/cluster/load/load.h"
#include "system/base/check.h"

#define BUDGETS     3u /* the large values take this multiple of the memory budget */
#define STALL_NS    (100 * SWARM_MS)
#define STALL_TRIPS 30u
#define TICKS_MAX   5000u
#define FIRST_GETS  5u
#define MIX         6u  /* one of these requests is a large put, one a get, the others small puts */
#define COPIES      16u /* of one value, that the manual allows beyond the budget */

typedef struct press {
    load_cluster *load;
    load_put large;
    enum load { PUTS, GETS, MIXED } kind;
    unsigned left;  /* large puts, or gets if there are no others */
    load_key *read; /* by the gets */
    unsigned accepted[LOAD_MACHINES];
} press;

/* machines: a bit for each disk that stalls. */
static void pause_disks(load_cluster *l, unsigned machines)
{
    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        if (load_is_node(l, i))
            kv_sim_disk_pause(l->sim, i, (int)(machines >> i & 1));
}

/* A machine repeats a request that was refused. Otherwise small ones would crowd out the others. */
static void ask(press *p, unsigned machine)
{
    load_cluster *l = p->load;
    load_put put = p->large;
    unsigned kind = p->kind == MIXED ? p->accepted[machine] % MIX : p->kind, running = l->running;

    if (kind > GETS)
        put.len = LOAD_VALUE_MIN;
    if (kind == GETS)
        load_submit(p->read, machine, KV_REQUEST_GET, 0);
    else
        load_submit_put(l, machine, put);
    p->accepted[machine] += l->running - running;
    if (kind == PUTS || p->kind == GETS)
        p->left -= l->running - running;
}

/* The machines take turns, until none accepts a request. */
static void submit_all(press *p)
{
    load_cluster *l = p->load;
    unsigned before;

    do {
        before = l->running;
        for (unsigned i = 0; i < LOAD_MACHINES && p->left > 0; i++)
            if (l->db[i][p->large.space])
                ask(p, i);
    } while (l->running > before);
}

/* A node cannot know the size of a value before it has read it. The manual promises the limit for
 * gets whose values are like the recent ones. */
static void read_gently(press *p)
{
    for (unsigned round = 0; round < FIRST_GETS; round++) {
        for (unsigned i = 0; i < LOAD_MACHINES; i++)
            if (p->load->db[i][p->large.space])
                load_submit(p->read, i, KV_REQUEST_GET, 0);
        load_drain(p->load);
    }
}

/* Most of these seeds have only a strong keyspace, whose writes take another way. */
static bool add_available_space(load_cluster *l)
{
    l->plan.spaces = 2;
    l->plan.kinds[1] = load_draw(l, 2) ? LOAD_SIBLINGS : LOAD_LWW;
    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        if (l->db[i][0] && !load_open_spaces(l, i))
            return false;
    return true;
}

void load_press_large(load_cluster *l)
{
    static const uint32_t LENGTHS[] = {20000, LOAD_VALUE_MAX, 200000, LOAD_VALUE_HUGE};
    static const enum load KINDS[] = {PUTS, PUTS, MIXED, MIXED, GETS};
    uint64_t stall_ns = STALL_NS + STALL_TRIPS * load_trip_ns(l);
    uint64_t resume_ns;
    press p = {.load = l};

    KVI_ASSERT(l->plan.spaces == 1);
    if (!add_available_space(l))
        return;
    p.large.space = load_draw(l, 4) > 0;
    p.large.len = LENGTHS[load_draw(l, sizeof LENGTHS / sizeof LENGTHS[0])];
    p.large.tagged = load_draw(l, 2);
    p.kind = KINDS[load_draw(l, sizeof KINDS / sizeof KINDS[0])];
    p.left = (unsigned)(BUDGETS * l->plan.memory / p.large.len);
    p.read = &l->keys[l->count];
    l->plan.key_pad = 0;
    l->peak_extra = l->plan.memory / 4 + (size_t)COPIES * p.large.len;
    l->flooded = l->faulty = true;
    (void)load_put_now(l, 0, p.large);
    load_drain(l);
    if (p.kind != PUTS)
        read_gently(&p);
    resume_ns = load_now(l) + kvi_min_u64(stall_ns, l->plan.timeout_ms * SWARM_MS / 2);
    pause_disks(l, load_draw(l, 4) ? 1u << load_draw(l, l->plan.nodes) : UINT32_MAX);
    for (unsigned i = 0; i < TICKS_MAX && (p.left > 0 || load_now(l) < resume_ns); i++) {
        submit_all(&p);
        load_run(l, load_trip_ns(l));
        if (load_now(l) >= resume_ns)
            pause_disks(l, 0);
    }
    pause_disks(l, 0);
    load_drain(l);
    l->flooded = false;
}
