/*
 * The machines of a loaded seed, their memory, and the record of violations; see load.h.
 */
#include <stdarg.h>
#include <stdio.h>

#include "sim/cluster/load/load.h"
#include "support/sim_builder.h"

#define RUN_STEP_NS   (100 * SWARM_MS)
#define DRAIN_STEP_NS (5 * SWARM_MS)
#define FORM_STEPS    600u

static bool is_about_throughput(enum load_rule rule)
{
    return rule == LOAD_RULE_GOODPUT || rule == LOAD_RULE_RESENT || rule == LOAD_RULE_COPIES ||
           rule == LOAD_RULE_TAG || rule == LOAD_RULE_SCAN || rule == LOAD_RULE_MOVE;
}

bool load_judge(load_cluster *l, enum load_rule rule, bool holds, const char *format, ...)
{
    char *why = l->why[rule];
    va_list args;
    size_t at;

    if (is_about_throughput(rule) && !load_is_within_limits(&l->plan))
        return holds;
    l->judged[rule]++;
    if (holds || why[0])
        return holds;
    at = (size_t)snprintf(why, sizeof l->why[rule], "at %.3f s: ", load_seconds(load_now(l)));
    va_start(args, format);
    (void)vsnprintf(why + at, sizeof l->why[rule] - at, format, args);
    va_end(args);
    return false;
}

bool load_succeeds(load_cluster *l, int err, const char *call)
{
    return load_judge(l, LOAD_RULE_CALLS, err == KV_OK, "%s is %s: %s", call, kv_strerror(err),
                      kv_error_detail());
}

/* --- machines --------------------------------------------------------------------------------- */

bool load_is_client(const load_cluster *l, unsigned machine)
{
    return machine >= l->plan.nodes && machine < l->plan.nodes + l->plan.clients;
}

bool load_is_node(const load_cluster *l, unsigned machine)
{
    return l->db[machine][0] && !load_is_client(l, machine);
}

unsigned load_site(const load_cluster *l, unsigned machine)
{
    return l->plan.zones ? machine % l->plan.zones : machine;
}

unsigned load_any(load_cluster *l, unsigned machines)
{
    unsigned ready[LOAD_MACHINES], count = 0;

    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        if (machines >> i & 1 && l->db[i][l->plan.spaces - 1])
            ready[count++] = i;
    return count ? ready[load_draw(l, count)] : LOAD_MACHINES;
}

static kv_policy policy_of(const load_cluster *l, unsigned space)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.n = (uint8_t)l->plan.n;
    if (l->plan.kinds[space] == LOAD_STRONG)
        policy.mode = KV_STRONG;
    if (l->plan.kinds[space] == LOAD_LWW)
        policy.conflict = KV_LAST_WRITE_WINS;
    return policy;
}

bool load_open(load_cluster *l, unsigned machine)
{
    static const char *const ZONES[] = {"east", "west", "north"};
    const kv_policy policy = policy_of(l, 0);
    const kvt_setup setup = {
        .creator_asks = true,
        .real_sizes = l->plan.real_sizes,
        .options = {.flags = load_is_client(l, machine) ? KV_CLIENT : 0,
                    .policy = &policy,
                    .zone = l->plan.zones ? ZONES[load_site(l, machine)] : NULL,
                    .memory = l->plan.memory,
                    .transfer_rate = l->plan.transfer_rate,
                    .timeout_ms = l->plan.timeout_ms,
                    .disk = machine < l->plan.nodes ? l->plan.disk_option : 0}};

    return load_succeeds(l, kvt_sim_open(l->sim, setup, machine, &l->db[machine][0]), "kv_open()");
}

bool load_open_spaces(load_cluster *l, unsigned machine)
{
    for (unsigned space = 1; space < l->plan.spaces; space++) {
        kv_policy policy = policy_of(l, space);
        char name[16];

        (void)snprintf(name, sizeof name, "s%u", space);
        if (!load_succeeds(l, kv_space(l->db[machine][0], name, &policy, &l->db[machine][space]),
                           "kv_space()"))
            return false;
    }
    return true;
}

void load_close(load_cluster *l, unsigned machine)
{
    for (unsigned space = l->plan.spaces; space-- > 0;) {
        kv *db = l->db[machine][space];

        l->db[machine][space] = NULL;
        (void)load_succeeds(l, kv_close(db), "kv_close()");
    }
}

static bool is_formed(load_cluster *l)
{
    for (unsigned i = 0; i < l->plan.nodes; i++) {
        size_t count = 0;

        if (kv_members(l->db[i][0], NULL, &count) || count != l->plan.nodes)
            return false;
    }
    return true;
}

bool load_form(load_cluster *l)
{
    unsigned machines = l->plan.nodes + l->plan.clients;

    for (unsigned i = 0; i < l->plan.nodes; i++)
        if (!load_open(l, i))
            return false;
    for (unsigned i = 0; i < FORM_STEPS && !is_formed(l); i++)
        load_run(l, RUN_STEP_NS);
    if (!load_judge(l, LOAD_RULE_CALLS, is_formed(l), "the cluster does not form"))
        return false;
    load_run(l, 3 * SWARM_S);
    if (load_put_now(l, 0, (load_put){.len = LOAD_VALUE_MIN}))
        return false;
    for (unsigned i = l->plan.nodes; i < machines; i++)
        if (!load_open(l, i))
            return false;
    load_run(l, 3 * SWARM_S);
    for (unsigned i = 0; i < machines; i++)
        if (!load_open_spaces(l, i))
            return false;
    return true;
}

/* --- time and memory -------------------------------------------------------------------------- */

static void judge_allocated(load_cluster *l, enum load_rule rule, size_t limit)
{
    for (unsigned i = 0; i < l->sim->count; i++) {
        size_t bytes = atomic_load(&l->sim->machines[i].env.alloc.bytes);

        (void)load_judge(l, rule, bytes <= limit,
                         "machine %u has allocated %zu KiB with a budget of %zu KiB", i,
                         bytes >> 10, l->plan.memory >> 10);
    }
}

void load_judge_memory(load_cluster *l)
{
    /* The fixed structs of a store, its ring, its log buffer and its table of tickets. */
    size_t unshown = (256u << 10) + l->plan.memory / 128;

    judge_allocated(l, LOAD_RULE_MEMORY, l->plan.memory);
    for (unsigned i = 0; i < LOAD_MACHINES; i++) {
        kv_statistics s = KV_STATISTICS_INIT;
        uint64_t bytes;

        if (!l->db[i][0] || !load_succeeds(l, kv_stats(l->db[i][0], &s), "kv_stats()"))
            continue;
        bytes = atomic_load(&l->sim->machines[i].env.alloc.bytes);
        (void)load_judge(l, LOAD_RULE_MEMORY, bytes <= s.memory_used + unshown,
                         "machine %u has allocated %llu KiB, but kv_stats() shows %llu KiB", i,
                         (unsigned long long)bytes >> 10, (unsigned long long)s.memory_used >> 10);
    }
}

void load_run(load_cluster *l, uint64_t ns)
{
    uint64_t end_ns = load_now(l) + ns;

    while (load_now(l) < end_ns) {
        kv_sim_run(l->sim, kvi_min_u64(end_ns - load_now(l), l->running ? RUN_STEP_NS : SWARM_S));
        judge_allocated(l, LOAD_RULE_PEAK, l->plan.memory + l->plan.memory / 4 + l->peak_extra);
    }
}

void load_drain(load_cluster *l)
{
    uint64_t answers = UINT64_MAX, end_ns = 0;

    while (l->running > 0) {
        if (answers != l->good + l->failed)
            end_ns = load_now(l) + 2 * SWARM_MS * l->plan.timeout_ms;
        answers = l->good + l->failed;
        if (!load_judge(l, LOAD_RULE_CALLS, load_now(l) <= end_ns,
                        "%u requests have not ended after twice their timeout", l->running))
            return;
        load_run(l, DRAIN_STEP_NS);
    }
    if (l->wire.values_end_ns > load_now(l))
        load_run(l, l->wire.values_end_ns - load_now(l));
}
