/*
 * Runs one seed of the swarm; see the header.
 */
#include "sim/cluster/swarm/run.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "sim/cluster/equal_replicas.h"
#include "sim/cluster/register_clients.h"
#include "sim/cluster/swarm/backups.h"
#include "sim/cluster/swarm/calls.h"
#include "sim/cluster/swarm/changes.h"
#include "sim/cluster/swarm/clients.h"
#include "sim/cluster/swarm/collector.h"
#include "sim/cluster/swarm/copies.h"
#include "sim/cluster/swarm/counters.h"
#include "sim/cluster/swarm/days.h"
#include "sim/cluster/swarm/keys.h"
#include "sim/cluster/swarm/leases.h"
#include "sim/cluster/swarm/nemesis.h"
#include "sim/cluster/swarm/policies.h"
#include "sim/cluster/swarm/ranges.h"
#include "sim/cluster/swarm/splits.h"
#include "sim/cluster/swarm/watches.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define CALM_STEP_NS (500 * SWARM_MS)
#define CALM_STEPS   240u /* two minutes, for the long pauses between retries */
/* Steps until a client is forgotten that died before any node knew its version. */
#define LATER_STEPS  1300u
#define LOSSY_STEPS  10u
#define SETTLE_STEPS 480u /* for changes to end, and old owners to delete data */
#define DISK_PASSES  12u  /* I/Os of a value: log, flush, compactions, rebalancing */
#define PAGE_PASSES  4u   /* the time of a page and of the pause after it, in times of the page */
#define REPAIR_NS    (2 * SWARM_S)
#define REQUESTS_NS  (15 * SWARM_S) /* more than twice the longest timeout */
#define RETURN_NS    (50 * SWARM_MS)

typedef struct run {
    swarm_plan plan;
    swarm_cluster cluster;
    swarm_oracle oracle;
    swarm_clients clients;
    swarm_nemesis nemesis;
    swarm_changes changes;
    swarm_policies policies;
    swarm_copies copies;
    swarm_days days;
    swarm_calls calls;
    swarm_watches watches;
    swarm_splits splits;
    swarm_collector collector;
    swarm_backups backups;
    kvt_register_clients registers; /* clients of the strong keyspace */
    swarm_counters counters;
    swarm_ranges ranges;
    swarm_leases leases;
    kvi_shortcuts shortcuts;
} run;

static void broken(run *r)
{
    oracle_report(&r->oracle, "%s", r->cluster.why);
}

/* Changes the ring when that is due. Returns false if a machine does not start. */
static bool change(run *r, uint64_t *at)
{
    uint64_t now = kv_sim_now(r->cluster.sim), pause;

    if (!r->plan.changes || now < *at)
        return true;
    pause = swarm_changes_step(&r->changes);
    *at = now + pause;
    return pause != UINT64_MAX;
}

/* Steps of the other clients for each step of those of the strong keyspace, which have few keys and
 * so conflict in every run. */
#define REGISTERS_EVERY 8u

/* Lets the clients of the strong keyspace ask. The runs with operating problems have none:
 * strong_test moves machines and their disks, too. */
static void ask_registers(run *r)
{
    kv *spaces[SWARM_MACHINES_MAX];

    if (r->plan.days)
        return;
    swarm_cluster_open_strong(&r->cluster);
    for (unsigned i = 0; i < r->plan.machines; i++)
        spaces[i] = r->cluster.machines[i].strong;
    kvt_register_clients_ask(&r->registers, spaces);
}

static void judge_registers(run *r)
{
    const char *wrong;

    ask_registers(r);
    for (uint64_t ns = 0; ns < REQUESTS_NS && kvt_register_clients_busy(&r->registers);
         ns += CALM_STEP_NS)
        kv_sim_run(r->cluster.sim, CALM_STEP_NS);
    if (kvt_register_clients_busy(&r->registers))
        oracle_report(&r->oracle, "live: a request to the strong keyspace has not ended");
    wrong = kvt_register_clients_check(&r->registers);
    if (wrong)
        oracle_report(&r->oracle, "linearizable: the strong keyspace: %s", wrong);
}

/* Steps of the other clients for each step of the adders. */
#define COUNTERS_EVERY 40u

static void ask_counters(run *r)
{
    kv *const *spaces[SWARM_MACHINES_MAX];

    swarm_cluster_open_strong(&r->cluster);
    for (unsigned i = 0; i < r->plan.machines; i++)
        spaces[i] = &r->cluster.machines[i].strong;
    swarm_counters_ask(&r->counters, spaces, r->plan.machines);
}

/* The last additions show what has become of all earlier ones. */
static void judge_counters(run *r)
{
    const char *wrong;

    ask_counters(r);
    for (uint64_t ns = 0; ns < REQUESTS_NS && r->counters.running > 0; ns += RETURN_NS)
        kv_sim_run(r->cluster.sim, RETURN_NS);
    wrong = swarm_counters_check(&r->counters);
    if (wrong)
        oracle_report(&r->oracle, "linearizable: %s", wrong);
    r->cluster.judged[SWARM_COUNT_SUMS] += r->counters.sums;
}

/* Steps of the other clients for each step of the clients of the lease. */
#define LEASES_EVERY 12u

static void ask_leases(run *r)
{
    kv *spaces[SWARM_MACHINES_MAX];

    swarm_cluster_open_strong(&r->cluster);
    for (unsigned i = 0; i < r->plan.machines; i++)
        spaces[i] = r->cluster.machines[i].strong;
    swarm_leases_ask(&r->leases, spaces, r->plan.machines);
}

static void judge_leases(run *r)
{
    const char *wrong;

    ask_leases(r);
    for (uint64_t ns = 0; ns < REQUESTS_NS && r->leases.running > 0; ns += RETURN_NS)
        kv_sim_run(r->cluster.sim, RETURN_NS);
    wrong = swarm_leases_check(&r->leases);
    if (wrong)
        oracle_report(&r->oracle, "linearizable: %s", wrong);
    r->cluster.judged[SWARM_COUNT_TOUCHES] += r->leases.touches;
}

/* Alternates between clients, faults and simulated time. */
static bool faulty(run *r)
{
    uint64_t begin = kv_sim_now(r->cluster.sim), end = begin + SWARM_FAULTY_NS;
    uint64_t pause = 2 * SWARM_FAULTY_NS / r->plan.ops;
    uint64_t client_at = begin, fault_at = begin + r->plan.pause_ms * SWARM_MS, now = begin;
    uint64_t change_at = 0;

    while (now < end && r->oracle.violations == 0) {
        uint64_t next = client_at < fault_at ? client_at : fault_at;

        next = next < now + RETURN_NS ? next : now + RETURN_NS;
        if (next > now)
            kv_sim_run(r->cluster.sim, next - now);
        now = kv_sim_now(r->cluster.sim);
        if (!swarm_nemesis_return(&r->nemesis))
            return false;
        swarm_nemesis_fill(&r->nemesis);
        if (now >= fault_at)
            fault_at = now + swarm_nemesis_step(&r->nemesis);
        if (!swarm_days_step(&r->days) || !swarm_backups_step(&r->backups))
            return false;
        swarm_policies_step(&r->policies);
        if (!change(r, &change_at))
            return false;
        swarm_collector_step(&r->collector);
        swarm_copies_step(&r->copies);
        swarm_calls_step(&r->calls);
        swarm_watches_step(&r->watches);
        if (now >= client_at) {
            swarm_splits_check(&r->splits, &r->oracle);
            swarm_splits_step(&r->splits);
            swarm_clients_step(&r->clients);
            swarm_ranges_step(&r->ranges);
            if (kvt_rng_below(&r->registers.rng, REGISTERS_EVERY) == 0)
                ask_registers(r);
            if (kvt_rng_below(&r->counters.rng, COUNTERS_EVERY) == 0)
                ask_counters(r);
            if (kvt_rng_below(&r->leases.rng, LEASES_EVERY) == 0)
                ask_leases(r);
            client_at = now + kvt_rng_below(&r->clients.rng, pause + 1);
        }
        now = kv_sim_now(r->cluster.sim);
    }
    return true;
}

static bool all_repaired(run *r)
{
    bool all = true;

    for (unsigned i = 0; i < r->plan.machines; i++)
        all = swarm_cluster_is_repaired(&r->cluster, i) && all;
    return all;
}

/* Returns the steps that a slow disk needs for the values of the maximum length. It may take ten
 * seconds to read or write one of them once. */
static unsigned disk_steps(const run *r)
{
    uint64_t bytes = 0;

    if (r->plan.slow_disks == 0)
        return 0;
    for (unsigned i = 0; i < r->days.guests.count; i++)
        if (r->days.guests.puts[i].len > swarm_plan_longest(&r->plan) / 2)
            bytes += r->days.guests.puts[i].len;
    return (unsigned)(bytes * DISK_PASSES / r->plan.disk_rate * (SWARM_S / CALM_STEP_NS));
}

/* Returns the steps that slow disks need for the repair of a damaged table, which a plan may have
 * to await. Its replicas read a block of each partition of each keyspace, and pause in between. */
static unsigned repair_steps(const run *r)
{
    const kvi_ring *ring = swarm_cluster_ring(&r->cluster);
    bool damaged = false;
    uint32_t spaces;
    uint64_t bytes;

    for (unsigned i = 0; i < r->plan.machines; i++)
        damaged = damaged || r->cluster.machines[i].rotten;
    if (!damaged || r->plan.slow_disks == 0 || !ring)
        return 0;
    (void)kvi_ring_spaces(ring, &spaces);
    bytes = (uint64_t)spaces * swarm_tiny.block_bytes << kvi_ring_bits(ring);
    return (unsigned)(bytes * PAGE_PASSES * (SWARM_S / CALM_STEP_NS) / r->plan.disk_rate);
}

/* Checks that the ring settles in a limited time, in whatever state the faults have left it. */
static bool settle(run *r)
{
    char why[256] = "";
    uint64_t change_at = 0;
    unsigned steps = r->plan.days & 1u << SWARM_DAY_CLIENTS ? LATER_STEPS : SETTLE_STEPS;

    if (!r->plan.changes)
        return true;
    steps += disk_steps(r) + repair_steps(r);
    swarm_changes_end(&r->changes);
    for (unsigned i = 0; i < steps; i++) {
        if (!swarm_backups_watch(&r->backups) || !change(r, &change_at))
            return false;
        oracle_watch_only_member(&r->oracle);
        if (swarm_changes_settled(&r->changes, why, sizeof why))
            return true;
        kv_sim_run(r->cluster.sim, CALM_STEP_NS);
    }
    oracle_report(&r->oracle, "stuck: the ring is not settled: %s", why);
    return true;
}

/* Ends faults and writes, and waits until all hints are delivered, at first over the unreliable
 * network. */
static bool calm(run *r)
{
    uint64_t hints = 0, end = kv_sim_now(r->cluster.sim) + REQUESTS_NS;
    unsigned steps = r->plan.days & 1u << SWARM_DAY_CLIENTS ? LATER_STEPS : CALM_STEPS;

    swarm_days_end(&r->days);
    if (!swarm_nemesis_end(&r->nemesis) || !settle(r))
        return false;
    for (unsigned i = 0; i < steps; i++) {
        kv_sim_run(r->cluster.sim, CALM_STEP_NS);
        if (i == LOSSY_STEPS)
            swarm_nemesis_set_network(&r->nemesis, false);
        if ((r->oracle.open > 0 || r->cluster.crashes + r->cluster.closes == 0) &&
            kv_sim_now(r->cluster.sim) < end)
            continue; /* writes in progress may take this long */
        if (swarm_cluster_quiet(&r->cluster, &hints) && hints == 0 && all_repaired(r))
            break;
    }
    swarm_nemesis_set_network(&r->nemesis, false); /* the loop may have ended before that */
    return true;
}

/* Sets when the next round of anti-entropy begins, in seeds that check `spread` (oracle.h). An
 * earlier round would deliver the writes that their coordinators have failed to deliver. */
static void set_next_round(run *r, uint64_t at_ns)
{
    for (unsigned i = 0; i < r->plan.machines && swarm_plan_keeps_machines(&r->plan); i++)
        if (r->cluster.machines[i].db) {
            kvi_node *n = r->cluster.machines[i].db->store->node;

            n->replication->exchange.round_ns = at_ns;
            kvi_timers_invalidate(&n->cluster);
        }
}

/* Checks that replicas become equal without any reads. */
static void converge(run *r)
{
    char why[256];

    kv_sim_run(r->cluster.sim, REPAIR_ROUNDS_NS);
    if (!settle(r)) /* a late message may have left an object on a node that does not own it */
        broken(r);
    /* Writes with a clock that was ahead become recent once more when their time comes. */
    if (r->plan.days && !replicas_are_equal(&r->cluster, why, sizeof why))
        kv_sim_run(r->cluster.sim, REPAIR_ROUNDS_NS);
    if (replicas_are_equal(&r->cluster, why, sizeof why))
        return;
    if (replicas_is_stripping(&r->cluster))
        kv_sim_run(r->cluster.sim, REPAIR_ROUNDS_NS);
    if (!replicas_are_equal(&r->cluster, why, sizeof why))
        oracle_report(&r->oracle, "convergence: %s", why);
}

static void play(run *r)
{
    if (!swarm_cluster_form(&r->cluster)) {
        broken(r);
        return;
    }
    if (!r->plan.cold && !swarm_clients_warm(&r->clients)) {
        oracle_report(&r->oracle, "a cluster without faults takes no put");
        return;
    }
    swarm_watches_begin(&r->watches);
    swarm_copies_begin(&r->copies);
    swarm_nemesis_set_network(&r->nemesis, true);
    set_next_round(r, UINT64_MAX);
    if (!faulty(r) || r->oracle.violations > 0 || !calm(r) || r->oracle.violations > 0) {
        if (r->oracle.violations == 0)
            broken(r);
        return;
    }
    if (!all_repaired(r))
        oracle_report(&r->oracle, "repaired: a disk has lost something, and it does not come back");
    if (r->cluster.crashes + r->cluster.closes + r->cluster.rots == 0 && !r->plan.changes &&
        !r->plan.fills)
        oracle_spread(&r->oracle);
    swarm_watches_finish(&r->watches);
    set_next_round(r, 0);
    swarm_copies_clone(&r->copies);
    if (r->plan.copies && r->oracle.violations > 0)
        return; /* machines may be down */
    converge(r);
    swarm_clients_read_all(&r->clients, false);
    kv_sim_run(r->cluster.sim, REPAIR_NS);
    swarm_clients_read_all(&r->clients, true);
    replicas_await_removals(&r->cluster);
    swarm_splits_check(&r->splits, &r->oracle);
    oracle_final(&r->oracle);
    swarm_guests_judge(&r->days.guests, &r->oracle);
    judge_registers(r);
    judge_counters(r);
    swarm_ranges_judge(&r->ranges);
    judge_leases(r);
    if (r->oracle.violations == 0)
        swarm_collector_finish(&r->collector);
    swarm_copies_restore(&r->copies);
}

static void add(swarm_totals *f, const run *r)
{
    const kvi_ring *ring = swarm_cluster_ring(&r->cluster);
    uint64_t judged[SWARM_COUNTS];

    f->seeds++;
    memcpy(judged, r->cluster.judged, sizeof judged);
    for (unsigned i = 0; i < r->plan.machines; i++)
        swarm_cluster_count_session(&r->cluster, i, judged);
    swarm_tally_add(&f->judged, &r->plan, judged);
    f->splits += ring ? kvi_ring_splits(ring) : 0;
    f->events += kv_sim_events(r->cluster.sim);
    f->messages += r->oracle.messages;
    f->looks += r->oracle.looks;
    f->violations += r->oracle.violations;
    f->ops += r->oracle.count;
    f->batches += r->clients.batches;
    f->walks += r->clients.walks;
    for (unsigned i = 0; i < SWARM_OUTCOMES; i++)
        f->outcomes[i] += r->oracle.outcomes[i];
    f->cuts += r->nemesis.cuts;
    f->heals += r->nemesis.heals;
    f->crashes += r->cluster.crashes;
    f->pauses += r->nemesis.pauses;
    f->jumps += r->nemesis.jumps;
    f->storms += r->nemesis.storms;
    f->disks += r->nemesis.disks;
    f->closes += r->cluster.closes;
    f->rots += r->cluster.rots;
    f->plans += r->changes.plans;
    f->aborts += r->changes.aborts;
    f->leaves += r->changes.leaves;
    f->deaths += r->changes.deaths;
    f->joins += r->changes.joins;
    f->heirs += r->changes.heirs;
    for (unsigned i = 0; i < SWARM_DAYS; i++)
        f->days[i] += r->days.days[i];
    for (unsigned i = 0; i < KVI_SHORTCUTS; i++)
        f->shortcuts[i] += r->shortcuts.applied[i];
    f->guests += r->days.guests.lives;
    f->guest_puts += r->days.guests.count;
    for (unsigned i = 0; i < r->days.guests.count; i++)
        f->guest_good += r->days.guests.puts[i].ended && r->days.guests.puts[i].err == KV_OK;
    if (r->oracle.most_siblings > f->most_siblings)
        f->most_siblings = r->oracle.most_siblings;
}

static uint64_t hash_stored(run *r)
{
    kvi_buf *object = &r->oracle.look;
    uint64_t hash = 0;

    for (unsigned i = 0; i < r->plan.machines; i++)
        for (unsigned key = 0; r->cluster.machines[i].db && key < SWARM_KEYS; key++)
            if (swarm_cluster_object(&r->cluster, i, KVI_RING_SPACE_DEFAULT, swarm_key_slice(key),
                                     object) == KV_OK)
                hash = kvi_hash64(object->data, object->len, hash + (uint64_t)i * SWARM_KEYS + key);
    return hash;
}

void swarm_run(uint64_t seed, enum swarm_mode mode, enum swarm_turn turn, swarm_totals *figures,
               swarm_verdict *out)
{
    run *r = calloc(1, sizeof *r);

    KVI_ASSERT(r);
    memset(out, 0, sizeof *out);
    swarm_plan_draw(&r->plan, seed);
    swarm_plan_mode(&r->plan, mode);
    if (!swarm_cluster_init(&r->cluster, &r->plan)) {
        (void)snprintf(out->why, sizeof out->why, "%s", r->cluster.why);
        free(r);
        return;
    }
    swarm_keys_begin(seed);
    r->shortcuts.off = turn == SWARM_WITHOUT_SHORTCUTS;
    for (unsigned i = 0; i < r->cluster.sim->count; i++)
        r->cluster.sim->machines[i].env.os.shortcuts = &r->shortcuts;
    oracle_init(&r->oracle, &r->cluster);
    swarm_clients_init(&r->clients, &r->cluster, &r->oracle, seed);
    swarm_collector_init(&r->collector, &r->clients, seed);
    swarm_nemesis_init(&r->nemesis, &r->cluster, seed);
    swarm_days_init(&r->days, &r->nemesis, seed);
    swarm_calls_init(&r->calls, &r->cluster, &r->oracle, seed);
    r->calls.no_stats = turn != SWARM_ONLY_RUN;
    swarm_watches_init(&r->watches, &r->cluster, &r->oracle, seed);
    swarm_changes_init(&r->changes, &r->cluster, seed);
    swarm_policies_init(&r->policies, &r->changes);
    swarm_splits_init(&r->splits, &r->cluster, seed);
    kvt_register_clients_init(&r->registers, seed, r->plan.machines);
    swarm_counters_init(&r->counters, seed);
    swarm_ranges_init(&r->ranges, &r->oracle, seed);
    swarm_leases_init(&r->leases, seed);
    r->backups = (swarm_backups){.clients = &r->clients,
                                 .collector = &r->collector,
                                 .nemesis = &r->nemesis,
                                 .changes = &r->changes,
                                 .policies = &r->policies,
                                 .registers = &r->registers};
    swarm_backups_init(&r->backups);
    kvi_sim_net_tap(&r->cluster.sim->net, oracle_tap, &r->oracle);
    swarm_copies_init(&r->copies, &r->plan, &r->oracle, &r->policies);
    play(r);
    out->good = r->oracle.violations == 0;
    out->trace = kv_sim_trace(r->cluster.sim);
    out->digest = r->oracle.digest;
    out->events = kv_sim_events(r->cluster.sim);
    (void)snprintf(out->why, sizeof out->why, "%s", r->oracle.why);
    add(figures, r);
    out->stored = hash_stored(r);
    swarm_watches_end(&r->watches);
    swarm_guests_end(&r->days.guests);
    swarm_copies_deinit(&r->copies);
    swarm_backups_deinit(&r->backups);
    swarm_cluster_deinit(&r->cluster); /* requests in progress end here */
    swarm_watches_deinit(&r->watches);
    swarm_days_deinit(&r->days);
    swarm_changes_deinit(&r->changes);
    kvt_register_clients_deinit(&r->registers);
    swarm_clients_deinit(&r->clients);
    oracle_deinit(&r->oracle);
    kvt_secrecy_end();
    free(r);
}
