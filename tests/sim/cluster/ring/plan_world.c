/*
 * A simulated cluster for the checks of plans; see the header.
 */
#include "sim/cluster/ring/plan_world.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "sim/sim_cluster.h"

const char *pw_format(const char *format, ...)
{
    static char text[800];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return text;
}

static void note(void *user, int level, const char *line)
{
    plan_world *w = user;

    w->aborts += strncmp(line, "ring-change-aborted ", 20) == 0;
    if (level <= KV_LOG_INFO && kvt_env_u64("LOG", 0))
        fprintf(stderr, "%8.3f %s\n", (double)kv_sim_now(w->sim) / 1e9, line);
}

void pw_init(plan_world *w, uint64_t seed)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    *w = (plan_world){.seed = seed};
    kvt_rng_init(&w->rng, seed);
    o.seed = seed;
    o.machines = PW_MACHINES;
    o.partitions_log2 = 7;
    o.log = note;
    o.user = w;
    PW_OK(w, kv_sim_new(&o, &w->sim));
}

void pw_form(plan_world *w, unsigned old, bool strong)
{
    w->old = old;
    w->spaces = strong ? 2 : 1;
    for (unsigned i = 0; i < old; i++)
        pw_open(w, i, 0);
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
    PW_OK(w, kv_put(w->db[0][0], "first", 5, "", 0, NULL, NULL));
    (void)pw_space(w, 0, w->spaces - 1);
    pw_settle(w, 30);
}

void pw_deinit(plan_world *w)
{
    for (unsigned i = 0; i < PW_MACHINES; i++)
        pw_close(w, i);
    kv_sim_free(w->sim);
}

void pw_open(plan_world *w, unsigned machine, uint32_t flags)
{
    static const char *const seeds[] = {"m0", "m1"};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.start = machine == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = seeds;
    o.seed_count = machine == 0 ? 0 : 2;
    o.flags = flags;
    o.policy = w->policy;
    o.transfer_rate = w->rate;
    PW_OK(w, kv_sim_open(w->sim, machine, &o, &w->db[machine][0]));
    w->node[machine] = kvi_node_id(w->db[machine][0]->store->node);
}

static void close_space(plan_world *w, unsigned machine)
{
    PW_OK(w, kv_close(w->db[machine][1]));
    w->db[machine][1] = NULL;
}

void pw_close(plan_world *w, unsigned machine)
{
    close_space(w, machine);
    PW_OK(w, kv_close(w->db[machine][0]));
    w->db[machine][0] = NULL;
}

void pw_crash(plan_world *w, unsigned machine)
{
    close_space(w, machine);
    PW_OK(w, kv_sim_crash(w->sim, machine, KV_SIM_POWER_LOSS));
    w->db[machine][0] = NULL;
}

void pw_fail(plan_world *w, unsigned machine, enum pw_failure failure)
{
    kv_sim_disk_errors(w->sim, machine, failure == PW_DISK_ERRORS ? 1000000 : 0);
    kv_sim_disk_pause(w->sim, machine, failure == PW_DISK_HANGS);
    if (failure == PW_CRASH)
        pw_crash(w, machine);
}

void pw_set_capacity(plan_world *w, unsigned machine, uint64_t bytes)
{
    const kvi_sim_fs_faults faults = {.capacity = bytes};

    kvi_sim_fs_set_faults(w->sim->machines[machine].env.fs, &faults);
}

void pw_fill_disk(plan_world *w, unsigned machine)
{
    pw_set_capacity(w, machine, kvi_sim_fs_used(w->sim->machines[machine].env.fs) + 4096);
    (void)kv_flush(w->db[machine][0]);
}

void pw_repair(plan_world *w, unsigned machine, enum pw_failure failure)
{
    kv_sim_disk_pause(w->sim, machine, 0);
    kv_sim_disk_errors(w->sim, machine, 0);
    if (failure == PW_DISK_ERRORS)
        pw_crash(w, machine);
    if (failure != PW_DISK_HANGS)
        pw_open(w, machine, 0);
}

bool pw_has_copy(plan_world *w, unsigned machine, unsigned space, unsigned key,
                 const unsigned *value)
{
    const kvi_ring *ring = pw_ring(w, machine);
    const kvi_api_store *store = w->db[machine][0]->store;
    uint32_t id = space == 0 ? KVI_RING_SPACE_DEFAULT : kvi_ring_space_named(ring, "strong")->id;
    const kvi_mem *mem = store->node->replication->replica.mem;
    kvi_slice name = kvi_slice_of(&key, sizeof key);
    kvi_buf physical, bytes;
    kvi_object object;
    bool has;

    kvi_buf_init(&physical, mem);
    kvi_buf_init(&bytes, mem);
    kvi_object_init(&object, mem);
    PW_OK(w, kvi_key_data(&physical, id, kvi_ring_token(ring, name), name));
    has = !kvi_storage_get(store->lsm, kvi_buf_slice(&physical), false, &bytes) &&
          !kvi_object_decode(&object, kvi_buf_slice(&bytes)) && object.count == 1 &&
          (!value || kvi_slice_eq(object.siblings[0].value, kvi_slice_of(value, sizeof *value)));
    kvi_object_deinit(&object);
    kvi_buf_deinit(&bytes);
    kvi_buf_deinit(&physical);
    return has;
}

kv *pw_space(plan_world *w, unsigned machine, unsigned space)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = KV_STRONG;
    if (!w->db[machine][space])
        PW_OK(w, kv_space(w->db[machine][0], "strong", &policy, &w->db[machine][space]));
    return w->db[machine][space];
}

const kvi_ring *pw_ring(const plan_world *w, unsigned machine)
{
    return kvi_node_ring(w->db[machine][0]->store->node);
}

void pw_remove(plan_world *w, unsigned machine, kv_plan *plan)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;

    change.what = KV_RING_REMOVE;
    change.node = w->node[machine];
    *plan = (kv_plan)KV_PLAN_INIT;
    plan->changes = &change;
    plan->change_count = 1;
    PW_OK(w, kv_ring_plan(w->db[0][0], plan, NULL));
    PW_OK(w, kv_ring_commit(w->db[0][0], plan, NULL));
    plan->changes = NULL;
}

void pw_look(plan_world *w)
{
    w->status = (kv_ring_status)KV_RING_STATUS_INIT;
    PW_OK(w, kv_ring_progress(w->db[0][0], NULL, &w->status));
}

void pw_settle(plan_world *w, unsigned seconds)
{
    uint64_t end_ns = kv_sim_now(w->sim) + seconds * KVI_SECOND_NS;

    while ((kvi_ring_target(pw_ring(w, 0)) || kvi_ring_has_waiting(pw_ring(w, 0))) &&
           kv_sim_now(w->sim) < end_ns)
        kv_sim_run(w->sim, KVI_SECOND_NS / 4);
    pw_look(w);
    PW_MUST(w, w->status.stage == KV_RING_SETTLED, "the plan has not ended in %u s: %s", seconds,
            w->status.why);
}
