/*
 * Calls on other nodes; see the header, to which the numbers in parentheses refer.
 */
#include "sim/cluster/swarm/calls.h"

#include <stdio.h>

#include "cluster/storage/traits.h"
#include "sim/cluster/swarm/keys.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define PAUSE_MAX      (4 * SWARM_S)
#define TIMEOUT_MAX_MS 600u
#define LATE_MS        10u /* how late a call may end, besides the drift of clocks */
#define COPY_MEMORY    ((size_t)32 << 20)

enum call { CALL_STATS, CALL_REPAIR, CALL_VERIFY, CALL_COMPACT, CALL_CHECKPOINT, CALL_KINDS };

void swarm_calls_init(swarm_calls *x, swarm_cluster *c, swarm_oracle *o, uint64_t seed)
{
    *x = (swarm_calls){.cluster = c, .oracle = o};
    kvt_rng_init(&x->rng, seed ^ UINT64_C(0xca115));
}

static int call(kv *db, uint64_t node, enum call what, const char *name, const kv_op *op)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    switch (what) {
    case CALL_STATS:
        return kv_node_stats(db, node, op, &stats);
    case CALL_REPAIR:
        return kv_node_repair(db, node, op, NULL);
    case CALL_VERIFY:
        return kv_node_verify(db, node, op, NULL);
    case CALL_COMPACT:
        return kv_node_compact(db, node, op, NULL);
    default:
        return kv_node_checkpoint(db, node, name, op);
    }
}

static bool is_explained(const swarm_plan *p, int err)
{
    switch (err) {
    case KV_OK:
    case KV_EUNAVAILABLE:
    case KV_EBUSY:
        return true;
    case KV_ENOENT: /* the caller does not know the member yet, or no longer */
        return p->changes;
    case KV_ENOSPC:
        return p->fills;
    case KV_EIO:
        return p->disks;
    case KV_ECORRUPT:
        return p->rot || p->unreadable;
    default:
        return false;
    }
}

/* Opens a checkpoint on a copy of the disk that lacks everything that was not synced (2). */
static void judge_checkpoint(swarm_calls *x, unsigned machine, const char *name)
{
    swarm_cluster *c = x->cluster;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kvi_sim_fs *disk;
    kvi_sim_env env;
    kvi_budget budget;
    kvi_lsm *l;
    char path[32];
    kvi_lsm_options o = {.env = &env.os, .path = path, .budget = &budget, .log = true};
    bool created;
    int err = kvi_sim_fs_crash_copy(c->sim->machines[machine].env.fs, KVI_SIM_DROP, 0, &disk);

    KVI_ASSERT(err == KV_OK);
    (void)snprintf(path, sizeof path, SWARM_CHECKPOINTS "/%s", name);
    kvi_sim_env_init_on(&env, &c->mem, c->plan->seed, disk);
    kvi_budget_init(&budget, COPY_MEMORY);
    o.compression = KV_COMPRESS_NONE;
    o.shape = swarm_tiny;
    o.placed = &kvi_storage_traits;
    o.keys = kvt_secrecy_all_keys();
    kvt_secrecy_apply(&env, o.keys, NULL);
    err = kvi_lsm_open(&o, &l, &created);
    if (!err) {
        int verified = kvi_lsm_verify(l, &report);

        err = kvi_lsm_close(l);
        err = verified ? verified : err;
    }
    if (err && !(err == KV_ECORRUPT && is_explained(c->plan, err)))
        oracle_report(x->oracle, "calls: checkpoint %s of machine %u after a power loss: %s", name,
                      machine, kv_error_detail());
    kvi_sim_env_deinit(&env);
    c->judged[SWARM_COUNT_CHECKPOINTS]++;
}

/* Ends a server whose task may still run. swarm_nemesis_return() starts it again. */
static void interrupt(swarm_calls *x, unsigned server)
{
    swarm_cluster *c = x->cluster;
    swarm_machine *m = &c->machines[server];

    if (!c->plan->crashes || swarm_cluster_up(c) < c->plan->machines || m->paused || m->rotten)
        return;
    swarm_cluster_kill(c, server, swarm_chance(&x->rng, 50));
    m->up_at = kv_sim_now(c->sim) + swarm_between(&x->rng, 10 * SWARM_MS, SWARM_S);
}

/* kv_verify() counts a file that cannot be opened as damaged. */
static bool is_result_of(enum call what, const swarm_plan *p, int err)
{
    return is_explained(p, err) || (what == CALL_VERIFY && err == KV_ECORRUPT && p->disks);
}

void swarm_calls_step(swarm_calls *x)
{
    swarm_cluster *c = x->cluster;
    uint64_t begin = kv_sim_now(c->sim), took_ns;
    kv_op op = KV_OP_INIT;
    unsigned caller, server;
    enum call what;
    char name[16];
    int err;

    if (!c->plan->calls || begin < x->next_at)
        return;
    caller = (unsigned)kvt_rng_below(&x->rng, c->plan->machines);
    server = (unsigned)kvt_rng_below(&x->rng, c->plan->machines);
    if (!c->machines[caller].db || c->machines[caller].paused || c->machines[server].node == 0)
        return;
    what = (enum call)kvt_rng_below(&x->rng, CALL_KINDS);
    if (what == CALL_STATS && x->no_stats)
        what = CALL_VERIFY;
    op.timeout_ms =
        (uint32_t)swarm_between(&x->rng, 1, swarm_chance(&x->rng, 40) ? 3 : TIMEOUT_MAX_MS);
    (void)snprintf(name, sizeof name, "%u", x->count++);
    swarm_cluster_blocking(c, caller, true);
    err = call(c->machines[caller].db, c->machines[server].node, what, name, &op);
    swarm_cluster_blocking(c, caller, false);
    took_ns = kv_sim_now(c->sim) - begin;
    if (!is_result_of(what, c->plan, err) || took_ns > (2 * op.timeout_ms + LATE_MS) * SWARM_MS)
        oracle_report(x->oracle, "calls: call %d of machine %u on %u, after %u of %u ms: %s: %s",
                      (int)what, caller, server, (unsigned)(took_ns / SWARM_MS), op.timeout_ms,
                      kv_strerror(err), err ? kv_error_detail() : "");
    c->judged[SWARM_COUNT_CALLS] += err == KV_OK;
    if (err == KV_OK && what == CALL_CHECKPOINT)
        judge_checkpoint(x, server, name);
    if (err == KV_EUNAVAILABLE && swarm_chance(&x->rng, 20))
        interrupt(x, server);
    x->next_at = kv_sim_now(c->sim) + kvt_rng_below(&x->rng, PAUSE_MAX);
}
