/*
 * The public functions of the simulator (kv_sim.h).
 */
#include "sim/sim_cluster.h"

#include <stdio.h>
#include <string.h>

#include "cluster/ring/ring.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/struct_size.h"

#define DELAY_MIN_NS 200000u
#define DELAY_MAX_NS KVI_MS_NS
#define DELAY_LIMIT  KVI_HOUR_NS
#define PPM          1000000u
#define MEMORY       ((size_t)4 << 20)
#define PATH         "store"

/** Small sizes for the engine, because tests open thousands of stores. */
static const kvi_lsm_sizes SMALL = {
    .memtable_bytes = 64 << 10,
    .segment_bytes = 64 << 10,
    .block_bytes = 1024,
    .table_bytes = 64 << 10,
    .merge_tables = 4,
    .level0_compact = 4,
    .level0_stall = 12,
};

/* --- the network -------------------------------------------------------------------------- */

int kv_sim_set_network(kv_sim *sim, const kv_sim_network *network)
{
    kvi_sim_net_knobs k = {.delay_min_ns = DELAY_MIN_NS, .delay_max_ns = DELAY_MAX_NS};
    kv_sim_network own;

    network = KVI_CURRENT_STRUCT(network, &own);
    if (!sim)
        return kvi_error_set(KV_EINVAL, "sim is NULL");
    if (network) {
        if (network->size != sizeof *network)
            return kvi_struct_reject("kv_sim_network", network->size, sizeof *network);
        if (network->flags != 0)
            return kvi_error_set(KV_EINVAL, "kv_sim_network.flags is not 0");
        if (network->delay_min_ns > network->delay_max_ns || network->delay_max_ns > DELAY_LIMIT ||
            network->slow_ns > DELAY_LIMIT)
            return kvi_error_set(KV_EINVAL, "kv_sim_network: a delay is more than an hour, or "
                                            "delay_min_ns is more than delay_max_ns");
        if (network->loss_ppm > PPM || network->duplicate_ppm > PPM || network->slow_ppm > PPM)
            return kvi_error_set(KV_EINVAL,
                                 "kv_sim_network: a probability is more than 1000000 ppm");
        if (network->delay_max_ns > 0) {
            k.delay_min_ns = network->delay_min_ns;
            k.delay_max_ns = network->delay_max_ns;
        }
        k.slow_ns = network->slow_ns;
        k.loss_ppm = network->loss_ppm;
        k.duplicate_ppm = network->duplicate_ppm;
        k.slow_ppm = network->slow_ppm;
    }
    sim->net.knobs = k;
    return KV_OK;
}

void kv_sim_cut(kv_sim *sim, unsigned from, unsigned to, int cut)
{
    KVI_ASSERT(from < sim->count && to < sim->count);
    sim->net.cuts[(size_t)from * sim->count + to] = cut != 0;
}

void kv_sim_heal(kv_sim *sim)
{
    for (size_t i = 0; i < (size_t)sim->count * sim->count; i++)
        sim->net.cuts[i] = false;
    kvi_sim_routes_reset(&sim->net.paths);
}

void kv_sim_narrow(kv_sim *sim, unsigned from, unsigned to, uint32_t bytes)
{
    kvi_sim_routes_limit_size(&sim->net.paths, from, to, bytes);
}

/* --- creation and destruction ------------------------------------------------------------- */

static int check_options(const kv_sim_options *o)
{
    if (o->size != sizeof *o)
        return kvi_struct_reject("kv_sim_options", o->size, sizeof *o);
    if (o->flags != 0)
        return kvi_error_set(KV_EINVAL, "kv_sim_options.flags is not 0");
    if (o->machines == 0 || o->machines > KV_SIM_MACHINES_MAX)
        return kvi_error_set(KV_EINVAL, "kv_sim_options.machines is %u, not 1 to %u",
                             (unsigned)o->machines, KV_SIM_MACHINES_MAX);
    if (o->partitions_log2 > KVI_RING_BITS_MAX)
        return kvi_error_set(KV_EINVAL,
                             "kv_sim_options.partitions_log2 is %u, more than the limit of %u",
                             (unsigned)o->partitions_log2, KVI_RING_BITS_MAX);
    for (size_t i = 0; i < sizeof o->reserved; i++)
        if (o->reserved[i] != 0)
            return kvi_error_set(KV_EINVAL, "kv_sim_options.reserved is not 0");
    return KV_OK;
}

static void sim_free(kv_sim *sim)
{
    kvi_mem mem = sim->mem;

    for (unsigned i = 0; i < sim->count; i++)
        kvi_sim_machine_deinit(&sim->machines[i]);
    kvi_sim_net_deinit(&sim->net);
    kvi_sim_world_deinit(&sim->world);
    kvi_mem_free(&mem, sim->machines);
    kvi_mem_free(&mem, sim);
}

int kv_sim_new(const kv_sim_options *options, kv_sim **out)
{
    kv_sim_options own;
    kv_sim *sim;
    kvi_mem mem;
    int err;

    options = KVI_CURRENT_STRUCT(options, &own);
    err = options && out ? check_options(options)
                         : kvi_error_set(KV_EINVAL, "%s is NULL", options ? "out" : "options");
    if (err)
        return err;
    kvi_mem_init(&mem, NULL);
    sim = kvi_mem_zalloc(&mem, 1, sizeof *sim);
    if (!sim)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a simulation");
    sim->mem = mem;
    sim->seed = options->seed;
    sim->ring_bits = options->partitions_log2;
    sim->log = options->log;
    sim->log_user = options->user;
    kvi_sim_world_init(&sim->world, &sim->mem, options->seed);
    err = kvi_sim_net_init(&sim->net, &sim->world, &sim->mem, options->machines);
    if (err) {
        kvi_sim_world_deinit(&sim->world);
        kvi_mem_free(&mem, sim);
        return err;
    }
    sim->machines = kvi_mem_zalloc(&sim->mem, options->machines, sizeof *sim->machines);
    if (!sim->machines)
        err = kvi_error_set(KV_ENOMEM, "cannot allocate %u machines", (unsigned)options->machines);
    if (!err)
        err = kv_sim_set_network(sim, options->network);
    for (unsigned i = 0; i < options->machines && !err; i++) {
        err = kvi_sim_machine_init(&sim->machines[i], sim, i);
        sim->count += err ? 0 : 1;
    }
    if (err) {
        sim_free(sim);
        return err;
    }
    *out = sim;
    return KV_OK;
}

void kv_sim_free(kv_sim *sim)
{
    if (sim)
        sim_free(sim);
}

/* --- time --------------------------------------------------------------------------------- */

void kv_sim_run(kv_sim *sim, uint64_t ns)
{
    uint64_t end = ns > UINT64_MAX - sim->world.now_ns ? UINT64_MAX : sim->world.now_ns + ns;

    for (unsigned i = 0; i < sim->count; i++)
        kvi_sim_machine_schedule_events(&sim->machines[i]);
    kvi_sim_world_run(&sim->world, end, NULL, NULL);
}

uint64_t kv_sim_now(const kv_sim *sim)
{
    return sim->world.now_ns;
}

uint64_t kv_sim_trace(const kv_sim *sim)
{
    return sim->world.trace;
}

uint64_t kv_sim_events(const kv_sim *sim)
{
    return sim->world.ran;
}

/* --- machines ----------------------------------------------------------------------------- */

static int check_machine(const kv_sim *sim, unsigned machine)
{
    if (!sim)
        return kvi_error_set(KV_EINVAL, "sim is NULL");
    if (machine >= sim->count)
        return kvi_error_set(KV_EINVAL, "machine %u does not exist: the simulation has only %u",
                             machine, sim->count);
    return KV_OK;
}

static int check_closed(kv_sim *sim, unsigned machine)
{
    int err = check_machine(sim, machine);

    if (err)
        return err;
    kvi_sim_machine_detect_close(&sim->machines[machine]);
    if (sim->machines[machine].db)
        return kvi_error_set(KV_EOPEN, "machine %u has an open store", machine);
    return KV_OK;
}

static int check_address(const char *address)
{
    size_t len = address ? strlen(address) : 0;

    if (len == 0 || len > KVI_SIM_ADDRESS_MAX)
        return kvi_error_set(KV_EINVAL, "an address must have 1 to %u bytes, not %zu",
                             KVI_SIM_ADDRESS_MAX, len);
    return KV_OK;
}

int kv_sim_lead(kv_sim *sim, unsigned from, const char *address, unsigned to)
{
    int err = check_machine(sim, from);

    if (!err)
        err = check_address(address);
    if (!err && to != KV_SIM_NOWHERE && to != KV_SIM_LISTENER)
        err = check_machine(sim, to);
    if (err)
        return err;
    if (to == KV_SIM_LISTENER) {
        kvi_sim_routes_end_redirect(&sim->net.paths, from, address);
        return KV_OK;
    }
    return kvi_sim_routes_redirect(&sim->net.paths, from, address, to);
}

int kv_sim_set_role(kv_sim *sim, unsigned machine, int role)
{
    kvi_sim_machine *m;
    int err = check_machine(sim, machine);

    if (err)
        return err;
    if (role < KV_ROLE_NODE || role > KV_ROLE_READER)
        return kvi_error_set(KV_EINVAL, "role is %d, which is not defined", role);
    m = &sim->machines[machine];
    err = check_closed(sim, machine);
    if (err)
        return err;
    m->endpoint->role = (uint8_t)role;
    return KV_OK;
}

int kv_sim_move(kv_sim *sim, unsigned machine, const char *address)
{
    char first[KVI_SIM_ADDRESS_MAX + 1];
    kvi_sim_machine *m;
    int err = check_machine(sim, machine);

    (void)snprintf(first, sizeof first, "m%u", machine);
    if (!err && address)
        err = check_address(address);
    if (err)
        return err;
    m = &sim->machines[machine];
    err = check_closed(sim, machine);
    if (err)
        return err;
    kvi_sim_endpoint_move(m->endpoint, address ? address : first);
    return KV_OK;
}

/** Returns the machine, which must exist. For functions that cannot return an error. */
static kvi_sim_machine *machine_of(kv_sim *sim, unsigned machine)
{
    KVI_ASSERT(sim && machine < sim->count);
    return &sim->machines[machine];
}

int kvi_sim_open_sized(kv_sim *sim, unsigned machine, const kv_options *options,
                       const kvi_lsm_sizes *shape, kv **out)
{
    kvi_sim_machine *m = machine_of(sim, machine);
    kv_options own, o = KV_OPTIONS_INIT;
    kvi_api_open_env open_env = {.env = &m->env.os,
                                 .shape = shape ? shape : &SMALL,
                                 .ring_bits = sim->ring_bits,
                                 .external_exec = true,
                                 .idle = kvi_sim_machine_wait,
                                 .idle_user = m};
    kv_transport transport;
    int err;

    options = KVI_CURRENT_STRUCT(options, &own);
    if (options && options->size != sizeof o)
        return kvi_struct_reject("kv_options", options->size, sizeof o);
    if (options)
        o = *options;
    err = check_closed(sim, machine);
    if (err)
        return err;
    if (m->lived) {
        kvi_sim_machine_check_released(m);
        kvi_sim_env_restart(&m->env);
    }
    m->lived = true;
    m->env.alloc.one_thread = true;
    o.mode = KV_STEPPED;
    o.workers = sim->workers;
    o.memory = o.memory ? o.memory : MEMORY;
    o.transport = NULL;
    o.allocator = NULL;
    if (o.listen || (o.flags & KV_CLIENT)) {
        /* Only a node that joins a cluster gets reports of failed sends. */
        m->endpoint->reports = o.start == KV_CREATE && o.seed_count > 0;
        kvi_sim_net_transport(m->endpoint, &transport);
        o.listen = o.listen ? m->endpoint->address : NULL;
        o.transport = &transport;
    }
    m->stepping = true;
    err = kvi_api_open_over(PATH, &o, &open_env, out);
    m->stepping = false;
    if (err)
        return err;
    m->db = *out;
    kvi_sim_machine_schedule_events(m);
    return KV_OK;
}

int kv_sim_open(kv_sim *sim, unsigned machine, const kv_options *options, kv **out)
{
    int err = check_machine(sim, machine);

    if (!err && !out)
        err = kvi_error_set(KV_EINVAL, "out is NULL");
    if (err)
        return err;
    return kvi_sim_open_sized(sim, machine, options, NULL, out);
}

int kv_sim_crash(kv_sim *sim, unsigned machine, int how)
{
    enum kvi_sim_crash variant = KVI_SIM_DROP;
    kvi_sim_machine *m;
    uint64_t seed;
    int err = check_machine(sim, machine);

    if (!err && how != KV_SIM_POWER_LOSS && how != KV_SIM_PROCESS_END)
        err = kvi_error_set(KV_EINVAL, "how is %d, which is no kind of crash", how);
    if (err)
        return err;
    m = machine_of(sim, machine);
    err = kvi_sim_fs_power_off(m->env.fs);
    if (err)
        return err;
    seed = kvi_sim_rng_next(&sim->world.rng);
    if (how == KV_SIM_POWER_LOSS)
        variant = (enum kvi_sim_crash)kvi_sim_rng_below(&sim->world.rng, KVI_SIM_CRASHES);
    kvi_sim_machine_detect_close(m);
    kvi_sim_machine_pause_disk(m, false);
    if (m->db) {
        m->stepping = true;
        /* The close is expected to fail, because the disk is off. Only two errors are the
         * application's fault: KV_EBUSY (handles are still open) and KV_EDEADLK. */
        err = kv_close(m->db);
        m->stepping = false;
        if (err == KV_EBUSY || err == KV_EDEADLK)
            kvi_sim_machine_abort(m, kvi_error_detail());
        m->db = NULL;
    }
    kvi_sim_machine_check_released(m);
    kvi_sim_cancel(&sim->world, &m->step);
    kvi_sim_cancel(&sim->world, &m->job);
    m->step_due = m->job_due = false;
    kvi_sim_machine_pause(m, false);
    kvi_sim_trace_add(&sim->world, seed);
    m->lived = false;
    if (how == KV_SIM_POWER_LOSS)
        return kvi_sim_env_crash(&m->env, variant, seed);
    kvi_sim_fs_restart(m->env.fs, seed);
    kvi_sim_env_restart(&m->env);
    return KV_OK;
}

/** Gives the machine a new disk, which it then owns. The machine must have no open store. */
static void replace_disk(kvi_sim_machine *m, kvi_sim_fs *disk)
{
    kvi_sim_machine_check_released(m);
    kvi_sim_fs_free(m->env.fs);
    m->env.fs = disk;
    kvi_sim_env_restart(&m->env);
    m->lived = false;
}

static int snapshot_disk(kv_sim *sim, unsigned machine, kvi_sim_fs **out)
{
    return kvi_sim_fs_crash_copy(machine_of(sim, machine)->env.fs, KVI_SIM_KEEP,
                                 kvi_sim_rng_next(&sim->world.rng), out);
}

int kv_sim_wipe(kv_sim *sim, unsigned machine)
{
    kvi_sim_fs *disk;
    int err = check_closed(sim, machine);

    if (!err)
        err = kvi_sim_fs_new(&sim->mem, kvi_sim_rng_next(&sim->world.rng), &disk);
    if (!err)
        replace_disk(machine_of(sim, machine), disk);
    return err;
}

int kv_sim_copy_disk(kv_sim *sim, unsigned from, unsigned to)
{
    kvi_sim_fs *disk;
    int err = check_machine(sim, from);

    if (!err)
        err = check_closed(sim, to);
    if (!err)
        err = snapshot_disk(sim, from, &disk);
    if (!err)
        replace_disk(machine_of(sim, to), disk);
    return err;
}

/* Works on a snapshot of the target's disk, so that a failure changes nothing. */
int kv_sim_restore(kv_sim *sim, unsigned from, const char *dir, unsigned to)
{
    kvi_sim_fs *disk = NULL;
    int err = dir ? check_machine(sim, from) : kvi_error_set(KV_EINVAL, "dir is NULL");

    if (!err)
        err = check_closed(sim, to);
    if (!err)
        err = snapshot_disk(sim, to, &disk);
    if (!err)
        err = kvi_sim_fs_copy_dir(machine_of(sim, from)->env.fs, dir, disk, PATH);
    if (err)
        kvi_sim_fs_free(disk);
    else
        replace_disk(machine_of(sim, to), disk);
    return err;
}

void kv_sim_pause(kv_sim *sim, unsigned machine, int paused)
{
    kvi_sim_machine_pause(machine_of(sim, machine), paused != 0);
}

void kv_sim_disk_pause(kv_sim *sim, unsigned machine, int paused)
{
    kvi_sim_machine_pause_disk(machine_of(sim, machine), paused != 0);
}

void kv_sim_clock_jump(kv_sim *sim, unsigned machine, int64_t delta_ms)
{
    machine_of(sim, machine)->wall_offset_ms += delta_ms;
}

void kv_sim_clock_drift(kv_sim *sim, unsigned machine, int32_t ppm)
{
    kvi_sim_machine_set_drift(machine_of(sim, machine), ppm);
}

void kv_sim_disk_errors(kv_sim *sim, unsigned machine, uint32_t ppm)
{
    kvi_sim_fs_faults faults = {.error_ppm = {[KVI_SIM_CALL_ANY] = ppm}};

    kvi_sim_fs_set_faults(machine_of(sim, machine)->env.fs, &faults);
}
