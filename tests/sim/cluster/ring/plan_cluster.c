/*
 * A simulated cluster for the checks of plans; see the header.
 */
#include "sim/cluster/ring/plan_cluster.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "sim/sim_cluster.h"
#include "support/sim_builder.h"

const char *plan_format(const char *format, ...)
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
    plan_cluster *w = user;

    w->aborts += strncmp(line, "ring-change-aborted ", 20) == 0;
    if (level <= KV_LOG_INFO && kvt_env_u64("LOG", 0))
        fprintf(stderr, "%8.3f %s\n", (double)kv_sim_now(w->sim) / 1e9, line);
}

void plan_init(plan_cluster *w, uint64_t seed)
{
    *w = (plan_cluster){.seed = seed};
    kvt_rng_init(&w->rng, seed);
    w->sim = kvt_sim_new_logged(seed, PLAN_MACHINES, 7, note, w);
}

void plan_form(plan_cluster *w, unsigned old, bool strong)
{
    w->old = old;
    w->spaces = strong ? 2 : 1;
    for (unsigned i = 0; i < old; i++)
        plan_open(w, i, 0);
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
    PLAN_OK(w, kv_put(w->db[0][0], "first", 5, "", 0, NULL, NULL));
    (void)plan_space(w, 0, w->spaces - 1);
    plan_settle(w, 30);
}

void plan_deinit(plan_cluster *w)
{
    for (unsigned i = 0; i < PLAN_MACHINES; i++)
        plan_close(w, i);
    kv_sim_free(w->sim);
}

void plan_open(plan_cluster *w, unsigned machine, uint32_t flags)
{
    const kvt_setup setup = {
        .seeds = 2, .options = {.flags = flags, .policy = w->policy, .transfer_rate = w->rate}};

    PLAN_OK(w, kvt_sim_open(w->sim, setup, machine, &w->db[machine][0]));
    w->node[machine] = kvi_node_id(w->db[machine][0]->store->node);
}

static void close_space(plan_cluster *w, unsigned machine)
{
    PLAN_OK(w, kv_close(w->db[machine][1]));
    w->db[machine][1] = NULL;
}

void plan_close(plan_cluster *w, unsigned machine)
{
    close_space(w, machine);
    PLAN_OK(w, kv_close(w->db[machine][0]));
    w->db[machine][0] = NULL;
}

void plan_crash(plan_cluster *w, unsigned machine)
{
    close_space(w, machine);
    PLAN_OK(w, kv_sim_crash(w->sim, machine, KV_SIM_POWER_LOSS));
    w->db[machine][0] = NULL;
}

void plan_fail(plan_cluster *w, unsigned machine, enum plan_failure failure)
{
    kv_sim_disk_errors(w->sim, machine, failure == PLAN_DISK_ERRORS ? 1000000 : 0);
    kv_sim_disk_pause(w->sim, machine, failure == PLAN_DISK_HANGS);
    if (failure == PLAN_CRASH)
        plan_crash(w, machine);
}

void plan_set_capacity(plan_cluster *w, unsigned machine, uint64_t bytes)
{
    const kvi_sim_fs_faults faults = {.capacity = bytes};

    kvi_sim_fs_set_faults(w->sim->machines[machine].env.fs, &faults);
}

void plan_fill_disk(plan_cluster *w, unsigned machine)
{
    plan_set_capacity(w, machine, kvi_sim_fs_used(w->sim->machines[machine].env.fs) + 4096);
    (void)kv_flush(w->db[machine][0]);
}

void plan_repair(plan_cluster *w, unsigned machine, enum plan_failure failure)
{
    kv_sim_disk_pause(w->sim, machine, 0);
    kv_sim_disk_errors(w->sim, machine, 0);
    if (failure == PLAN_DISK_ERRORS)
        plan_crash(w, machine);
    if (failure != PLAN_DISK_HANGS)
        plan_open(w, machine, 0);
}

bool plan_has_copy(plan_cluster *w, unsigned machine, unsigned space, unsigned key,
                   const unsigned *value)
{
    const kvi_ring *ring = plan_ring(w, machine);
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
    PLAN_OK(w, kvi_key_data(&physical, id, kvi_ring_token(ring, name), name));
    has = !kvi_storage_get(store->lsm, kvi_buf_slice(&physical), false, &bytes) &&
          !kvi_object_decode(&object, kvi_buf_slice(&bytes)) && object.count == 1 &&
          (!value || kvi_slice_eq(object.siblings[0].value, kvi_slice_of(value, sizeof *value)));
    kvi_object_deinit(&object);
    kvi_buf_deinit(&bytes);
    kvi_buf_deinit(&physical);
    return has;
}

kv *plan_space(plan_cluster *w, unsigned machine, unsigned space)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = KV_STRONG;
    if (!w->db[machine][space])
        PLAN_OK(w, kv_space(w->db[machine][0], "strong", &policy, &w->db[machine][space]));
    return w->db[machine][space];
}

const kvi_ring *plan_ring(const plan_cluster *w, unsigned machine)
{
    return kvi_node_ring(w->db[machine][0]->store->node);
}

void plan_remove(plan_cluster *w, unsigned machine, kv_plan *plan)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;

    change.what = KV_RING_REMOVE;
    change.node = w->node[machine];
    *plan = (kv_plan)KV_PLAN_INIT;
    plan->changes = &change;
    plan->change_count = 1;
    PLAN_OK(w, kv_ring_plan(w->db[0][0], plan, NULL));
    PLAN_OK(w, kv_ring_commit(w->db[0][0], plan, NULL));
    plan->changes = NULL;
}

void plan_look(plan_cluster *w)
{
    w->status = (kv_ring_status)KV_RING_STATUS_INIT;
    PLAN_OK(w, kv_ring_progress(w->db[0][0], NULL, &w->status));
}

void plan_settle(plan_cluster *w, unsigned seconds)
{
    uint64_t end_ns = kv_sim_now(w->sim) + seconds * KVI_SECOND_NS;

    while ((kvi_ring_target(plan_ring(w, 0)) || kvi_ring_has_waiting(plan_ring(w, 0))) &&
           kv_sim_now(w->sim) < end_ns)
        kv_sim_run(w->sim, KVI_SECOND_NS / 4);
    plan_look(w);
    PLAN_MUST(w, w->status.stage == KV_RING_SETTLED, "the plan has not ended in %u s: %s", seconds,
              w->status.why);
}
