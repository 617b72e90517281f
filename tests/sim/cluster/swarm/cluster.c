/*
 * The cluster of the swarm; see the header for the contract.
 */
#include "sim/cluster/swarm/cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/options.h"
#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/node.h"
#include "cluster/replica/stored/key.h"
#include "sim/cluster/swarm/keys.h"
#include "sim/sim_cluster.h"
#include "support/rot.h"
#include "system/base/check.h"

#define FORM_STEP_NS (200 * SWARM_MS)
#define FORM_STEPS   300u

const kvi_lsm_sizes swarm_tiny = {
    .memtable_bytes = 8 << 10,
    .segment_bytes = 8 << 10,
    .block_bytes = 512,
    .table_bytes = 8 << 10,
    .level_tables = 4,
    .merge_tables = 4,
    .level0_compact = 3,
    .level0_stall = 8,
    .whole_bytes = 4 << 10,
};

/* A write must be able to hold several siblings with large values. */
static const kvi_lsm_sizes ROOMY = {
    .memtable_bytes = 2 << 20,
    .segment_bytes = 1 << 20,
    .block_bytes = 4096,
    .table_bytes = 1 << 20,
    .merge_tables = 4,
    .level0_compact = 4,
    .level0_stall = 12,
};
#define ROOMY_MEMORY ((size_t)32 << 20)

/* --- machines --------------------------------------------------------------------------------- */

static bool failed(swarm_cluster *c, unsigned machine, const char *what, int err)
{
    (void)snprintf(c->why, sizeof c->why, "machine %u: %s: %s: %s", machine, what, kv_strerror(err),
                   kv_error_detail());
    return false;
}

/* A node may learn of its removal only while it closes, so the ring of the others counts too. */
static bool was_removed(const swarm_cluster *c, const swarm_machine *m)
{
    const kvi_ring *ring = swarm_cluster_ring(c);

    return m->gone || (ring && !kvi_ring_member_of(ring, m->node));
}

bool swarm_cluster_is_unwarned(const swarm_cluster *c, unsigned machine)
{
    const kv *db = c->machines[machine].db;
    const kvi_node *n = db ? db->store->node : NULL;
    const kvi_ring *newest = swarm_cluster_ring(c);

    return c->machines[machine].unwarned ||
           (n && newest && kvi_ring_is_missed(newest, n->cluster.self) &&
            n->membership.startup.informant == 0 &&
            kvi_ring_epoch(n->cluster.ring) == n->identity.opened_epoch);
}

const kvi_lsm_sizes *swarm_cluster_sizes(const swarm_cluster *c)
{
    return c->plan->large ? &ROOMY : swarm_plan_tiny(c->plan) ? &swarm_tiny : NULL;
}

bool swarm_cluster_open(swarm_cluster *c, unsigned machine)
{
    swarm_machine *m = &c->machines[machine];
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    const char *seeds[SWARM_MACHINES_MAX];
    uint64_t node;
    int err;

    for (unsigned i = 0; i < c->plan->machines; i++)
        seeds[i] = c->machines[i].address;
    policy.n = (uint8_t)c->plan->n;
    policy.mode = c->plan->serializable ? KV_SERIALIZABLE : KV_AP;
    policy.conflict = c->plan->lww ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
    o.durability = c->plan->durability;
    o.timeout_ms = c->plan->timeout_ms;
    o.listen = m->address;
    o.seeds = seeds;
    o.seed_count =
        c->plan->changes || c->plan->days || c->plan->serializable ? c->plan->machines : 2;
    o.compression = KV_COMPRESS_NONE;
    if (machine == 0 && !m->renewed)
        o.start = KV_CREATE;
    if (o.start == KV_CREATE || c->plan->policies || c->plan->serializable)
        o.policy = &policy;
    o.memory = c->plan->large ? ROOMY_MEMORY : 0;
    if (!c->plan->large && c->opens % 4 == 3)
        o.transfer_rate = KVI_API_TRANSFER_RATE_MIN;
    if (c->plan->calls) {
        o.checkpoint_dir = SWARM_CHECKPOINTS;
        err = m->node ? KV_OK
                      : kvi_sim_fs_make_dir(c->sim->machines[machine].env.fs, SWARM_CHECKPOINTS);
        if (err)
            return failed(c, machine, "make a directory", err);
    }
    swarm_keys_set(c->sim, machine, &o);
    o.flags |= kvt_env_u64("LOG", 0) > 1 ? KV_LOG_REQUESTS : 0;
    o.flags |= m->open_flags;
    m->open_flags = 0;
    err = kvi_sim_open_sized(c->sim, machine, &o, swarm_cluster_sizes(c), &m->db);
    if (err)
        return failed(c, machine, "open", err);
    c->opens++;
    m->up_at = 0;
    node = kvi_node_id(m->db->store->node);
    if (m->node && m->node != node && was_removed(c, m)) {
        m->renewed = true; /* a new node with the data of the removed one */
    } else if (m->node && m->node != node) {
        (void)snprintf(c->why, sizeof c->why, "machine %u has come back as another node", machine);
        return false;
    }
    m->node = node;
    m->gone = false;
    return true;
}

static kv_policy strong_policy(const swarm_cluster *c)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = c->plan->serializable ? KV_SERIALIZABLE : KV_STRONG;
    policy.n = (uint8_t)c->plan->n;
    return policy;
}

void swarm_cluster_open_strong(swarm_cluster *c)
{
    const kv_policy policy = strong_policy(c);

    for (unsigned i = 0; i < c->plan->machines; i++) {
        swarm_machine *m = &c->machines[i];
        const kvi_ring *ring = m->db ? kvi_node_ring(m->db->store->node) : NULL;
        int err;

        if (m->strong || !ring || !kvi_ring_space_named(ring, SWARM_STRONG))
            continue;
        err = kv_space(m->db, SWARM_STRONG, c->plan->policies ? &policy : NULL, &m->strong);
        KVI_ASSERT(err != KV_ECONFLICT);
        if (err)
            m->strong = NULL;
    }
}

bool swarm_cluster_renew(swarm_cluster *c, unsigned machine)
{
    swarm_machine *m = &c->machines[machine];
    int err = kv_sim_wipe(c->sim, machine);

    if (err)
        return failed(c, machine, "wipe", err);
    m->dead = false;
    m->renewed = true;
    m->node = 0;
    return swarm_cluster_open(c, machine);
}

void swarm_cluster_count_session(const swarm_cluster *c, unsigned machine,
                                 uint64_t judged[SWARM_COUNTS])
{
    const kv *db = c->machines[machine].db;
    const kvi_replication *r = db ? kvi_node_replication(db->store->node) : NULL;

    if (!r)
        return;
    judged[SWARM_COUNT_REGISTERS_COPIED] += r->replica.stats.registers_copied;
    judged[SWARM_COUNT_REGISTERS_DECIDED] += r->replica.stats.registers_decided;
    judged[SWARM_COUNT_INGESTED] += r->replica.intake.ingested;
}

void swarm_cluster_kill(swarm_cluster *c, unsigned machine, bool closes)
{
    swarm_machine *m = &c->machines[machine];
    kv *db = m->db;
    int err;

    KVI_ASSERT(db);
    if (c->before_kill)
        c->before_kill(c->before_kill_user, machine);
    swarm_cluster_count_session(c, machine, c->judged);
    swarm_cluster_pause(c, machine, false);
    kv_sim_disk_pause(c->sim, machine, 0);
    m->gone = kvi_local_is_out(&db->store->node->local);
    m->db = NULL; /* callbacks must not use the store */
    if (m->strong && kv_close(m->strong))
        KVI_ASSERT(false);
    m->strong = NULL;
    m->down_at = kv_sim_now(c->sim);
    m->downs++;
    if (closes) {
        c->closes++;
        err = kv_close(db);
        KVI_ASSERT(err == KV_OK || m->ailing || (m->full && err == KV_ENOSPC));
    } else {
        c->crashes++;
        err = kv_sim_crash(c->sim, machine,
                           c->plan->durability == KV_OS ? KV_SIM_PROCESS_END : KV_SIM_POWER_LOSS);
        KVI_ASSERT(err == KV_OK);
    }
    kv_sim_disk_errors(c->sim, machine, 0);
    m->ailing = m->full = false;
}

bool swarm_cluster_rename(swarm_cluster *c, unsigned machine, const char *address)
{
    swarm_machine *m = &c->machines[machine];
    int err;

    if (address)
        (void)snprintf(m->address, sizeof m->address, "%s", address);
    else
        (void)snprintf(m->address, sizeof m->address, "new%u", (unsigned)c->renames);
    c->renames++;
    err = kv_sim_move(c->sim, machine, m->address);
    return err ? failed(c, machine, "kv_sim_move", err) : true;
}

bool swarm_cluster_rotate(swarm_cluster *c, unsigned places)
{
    char old[SWARM_MACHINES_MAX][sizeof c->machines->address];
    unsigned count = c->plan->machines;

    for (unsigned i = 0; i < count; i++)
        memcpy(old[i], c->machines[i].address, sizeof old[i]);
    for (unsigned i = 0; i < count; i++)
        if (!swarm_cluster_rename(c, i, places ? old[(i + places) % count] : NULL))
            return false;
    return true;
}

void swarm_cluster_misroute(swarm_cluster *c, unsigned from, unsigned of, unsigned to)
{
    int err = kv_sim_lead(c->sim, from, c->machines[of].address, to);

    KVI_ASSERT(err == KV_OK);
}

static void set_idle(swarm_cluster *c, swarm_machine *m, bool idle)
{
    uint64_t now = kv_sim_now(c->sim);

    if (idle && !m->idle_since)
        m->idle_since = now;
    if (!idle && m->idle_since) {
        m->idle_ns += now - m->idle_since;
        m->idle_since = 0;
    }
}

void swarm_cluster_pause(swarm_cluster *c, unsigned machine, bool paused)
{
    swarm_machine *m = &c->machines[machine];

    if (m->paused == paused)
        return;
    m->paused = paused;
    set_idle(c, m, paused);
    kv_sim_pause(c->sim, machine, paused);
}

void swarm_cluster_blocking(swarm_cluster *c, unsigned machine, bool begins)
{
    set_idle(c, &c->machines[machine], begins);
}

uint64_t swarm_cluster_idle_ns(const swarm_cluster *c, unsigned machine)
{
    const swarm_machine *m = &c->machines[machine];

    return m->idle_ns + (m->idle_since ? kv_sim_now(c->sim) - m->idle_since : 0);
}

unsigned swarm_cluster_up(const swarm_cluster *c)
{
    unsigned up = 0;

    for (unsigned i = 0; i < c->plan->machines; i++)
        up += c->machines[i].db != NULL;
    return up;
}

/* The reads of this check cost no time, because they alone would saturate a slow disk. */
static bool is_whole(swarm_cluster *c, unsigned machine)
{
    kv *db = c->machines[machine].db;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics s = KV_STATISTICS_INIT;
    int err = kv_verify(db, &report);

    (void)kvi_sim_fs_take_traffic(c->sim->machines[machine].env.fs);
    return err == KV_OK && kv_stats(db, &s) == KV_OK && s.damaged_places == 0;
}

/* Returns true if no dead or leaving member still has to be replaced. */
static bool has_all_replicas(const swarm_cluster *c)
{
    const kvi_ring *ring = swarm_cluster_ring(c);
    uint32_t count = 0;

    if (ring)
        (void)kvi_ring_members(ring, &count);
    for (unsigned i = 0; i < c->plan->machines; i++)
        if (c->machines[i].dead)
            return false;
    return count == c->plan->machines && kvi_ring_weighted(ring) == count && !kvi_ring_target(ring);
}

void swarm_cluster_corrupt(swarm_cluster *c, unsigned machine, kvt_rng *rng)
{
    kvi_sim_fs *fs = c->sim->machines[machine].env.fs;
    swarm_machine *m = &c->machines[machine];
    kvt_rng same_draws = *rng;

    KVI_ASSERT(m->db && !m->rotten);
    if (!has_all_replicas(c))
        return; /* this machine may have the last copy of some data */
    if (!kvt_rot_any(fs, "store", rng))
        return;
    m->rotten = !is_whole(c, machine);
    /* The table is not in use yet, so nothing would keep a second disk from being corrupted. */
    if (!m->rotten)
        (void)kvt_rot_any(fs, "store", &same_draws); /* flips the bit back */
    c->rots += m->rotten;
}

bool swarm_cluster_is_repaired(swarm_cluster *c, unsigned machine)
{
    swarm_machine *m = &c->machines[machine];

    if (m->rotten && m->db && is_whole(c, machine))
        m->rotten = false;
    return !m->rotten;
}

static void print_event(void *user, int level, const char *line)
{
    const swarm_cluster *c = user;

    if (level <= KV_LOG_INFO || kvt_env_u64("LOG", 0) > 1)
        fprintf(stderr, "%.3f %s\n", (double)kv_sim_now(c->sim) / 1e9, line);
}

bool swarm_cluster_init(swarm_cluster *c, const swarm_plan *plan)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    int err;

    memset(c, 0, sizeof *c);
    c->plan = plan;
    kvi_mem_init(&c->mem, NULL);
    kvi_buf_init(&c->physical, &c->mem);
    for (unsigned i = 0; i < plan->machines; i++)
        (void)snprintf(c->machines[i].address, sizeof c->machines[i].address, "m%u", i);
    o.seed = plan->seed;
    o.machines = swarm_plan_all_machines(plan);
    if (plan->copies)
        o.machines = SWARM_COPIES_FIRST + SWARM_COPIES_NODES + 1;
    o.machines += plan->watches;
    o.partitions_log2 = plan->ring_bits;
    o.log = getenv("LOG") ? print_event : NULL;
    o.user = c;
    err = kv_sim_new(&o, &c->sim);
    if (err)
        return failed(c, 0, "kv_sim_new", err);
    c->sim->workers = kvi_mix64(plan->seed) % 4 == 0; /* then jobs append to the logs */
    return true;
}

void swarm_cluster_deinit(swarm_cluster *c)
{
    for (unsigned i = 0; c->sim && i < c->plan->machines; i++)
        if (c->machines[i].db)
            swarm_cluster_kill(c, i, false);
    kv_sim_free(c->sim);
    kvi_ring_free(c->formed);
    kvi_buf_deinit(&c->physical);
}

/* --- the ring --------------------------------------------------------------------------------- */

const kvi_ring *swarm_cluster_ring(const swarm_cluster *c)
{
    const kvi_ring *best = NULL;

    for (unsigned i = 0; i < c->plan->machines; i++) {
        const kvi_ring *ring =
            c->machines[i].db ? kvi_node_ring(c->machines[i].db->store->node) : NULL;

        if (ring && (!best || kvi_ring_epoch(ring) > kvi_ring_epoch(best)))
            best = ring;
    }
    return best;
}

/* Returns the machine of a node; plan->machines: the node never returns. */
static unsigned machine_of(const swarm_cluster *c, uint64_t node)
{
    unsigned i = 0;

    while (i < c->plan->machines && c->machines[i].node != node)
        i++;
    KVI_ASSERT(i < c->plan->machines || c->plan->changes);
    return i;
}

unsigned swarm_cluster_n(const swarm_cluster *c, uint32_t space)
{
    return c->plan->policies ? kvi_ring_space_of(swarm_cluster_ring(c), space)->policy.n
                             : c->plan->n;
}

unsigned swarm_cluster_preflist_in(const swarm_cluster *c, uint32_t space, kvi_slice key,
                                   unsigned *out_machines, unsigned *primaries)
{
    const kvi_ring *ring = swarm_cluster_ring(c);
    uint64_t nodes[KVI_RING_LIST_MAX];
    unsigned count, here = 0, n;

    KVI_ASSERT(ring);
    *primaries = n = kvi_ring_effective_n(ring, swarm_cluster_n(c, space));
    count = kvi_ring_walk(ring, kvi_ring_partition(ring, kvi_ring_token(ring, key)),
                          swarm_cluster_n(c, space), nodes, SWARM_MACHINES_MAX);
    for (unsigned i = 0; i < count; i++) {
        unsigned machine = machine_of(c, nodes[i]);

        if (machine < c->plan->machines)
            out_machines[here++] = machine;
        else if (i < n)
            --*primaries;
    }
    return here;
}

unsigned swarm_cluster_preflist(const swarm_cluster *c, kvi_slice key, unsigned *out_machines,
                                unsigned *primaries)
{
    return swarm_cluster_preflist_in(c, KVI_RING_SPACE_DEFAULT, key, out_machines, primaries);
}

static bool all_members(swarm_cluster *c)
{
    for (unsigned i = 0; i < c->plan->machines; i++) {
        size_t count = 0;

        if (kv_members(c->machines[i].db, NULL, &count) || count != c->plan->machines)
            return false;
    }
    return true;
}

static bool keep_document(swarm_cluster *c)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, &c->mem);
    err = kvi_ring_encode(swarm_cluster_ring(c), &bytes);
    if (!err)
        err = kvi_ring_decode(&c->mem, kvi_buf_slice(&bytes), &c->formed);
    kvi_buf_deinit(&bytes);
    return err ? failed(c, 0, "its ring", err) : true;
}

/* Creates the strong keyspace as soon as all members have announced that they support it. */
static bool create_strong(swarm_cluster *c)
{
    const kv_policy policy = strong_policy(c);

    for (unsigned i = 0; i < FORM_STEPS; i++) {
        if (kv_space(c->machines[0].db, SWARM_STRONG, &policy, &c->machines[0].strong) == KV_OK)
            return true;
        kv_sim_run(c->sim, FORM_STEP_NS);
    }
    return failed(c, 0, "its strong keyspace", KV_EUNAVAILABLE);
}

bool swarm_cluster_form(swarm_cluster *c)
{
    for (unsigned i = 0; i < c->plan->machines; i++)
        if (!swarm_cluster_open(c, i))
            return false;
    for (unsigned i = 0; i < FORM_STEPS; i++) {
        kv_sim_run(c->sim, FORM_STEP_NS);
        if (all_members(c))
            return create_strong(c) && keep_document(c);
    }
    (void)snprintf(c->why, sizeof c->why, "the cluster does not form");
    return false;
}

bool swarm_cluster_quiet(swarm_cluster *c, uint64_t *hints)
{
    bool quiet = true;

    *hints = 0;
    for (unsigned i = 0; i < c->plan->machines; i++) {
        kv_member members[SWARM_MACHINES_MAX];
        size_t count = SWARM_MACHINES_MAX;

        for (unsigned k = 0; k < SWARM_MACHINES_MAX; k++)
            members[k] = (kv_member)KV_MEMBER_INIT;
        if (!c->machines[i].db || kv_members(c->machines[i].db, members, &count) ||
            count != c->plan->machines) {
            quiet = false;
            continue;
        }
        for (unsigned k = 0; k < count; k++) {
            quiet = quiet && members[k].state == KV_MEMBER_ALIVE;
            *hints += members[k].hints;
        }
    }
    return quiet;
}

/* --- contents of stores ----------------------------------------------------------------------- */

int swarm_cluster_object(swarm_cluster *c, unsigned machine, uint32_t space, kvi_slice key,
                         kvi_buf *out)
{
    const kvi_ring *ring = swarm_cluster_ring(c);
    kvi_sim_machine *m = &c->sim->machines[machine];
    uint64_t uses = kvi_sim_machine_disk_uses(m);
    kvi_lsm_get get = {.seq = KVI_LSM_SEQ_LATEST};
    kvi_lsm_value value = {0};
    kvi_buf copy;
    int err;

    KVI_ASSERT(ring && c->machines[machine].db);
    kvi_buf_clear(&c->physical);
    err = kvi_key_data(&c->physical, space, kvi_ring_token(ring, key), key);
    if (err)
        return err;
    kvi_buf_init(&copy, &c->mem);
    get.key = kvi_buf_slice(&c->physical);
    err = kvi_lsm_get_value(c->machines[machine].db->store->lsm, &get, &copy, &value);
    m->inspections += kvi_sim_machine_disk_uses(m) - uses;
    if (!err) {
        err = kvi_buf_set(out, value.data.data, value.data.len);
        kvi_lsm_value_release(&value);
    }
    kvi_buf_deinit(&copy);
    return err;
}
