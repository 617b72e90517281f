/*
 * See restores.h.
 */
#include "sim/cluster/serializable/restores.h"

#include <stdio.h>

#include "system/base/check.h"

#define DIR_MAX 32u

static const char *directory_of(unsigned number, char dir[DIR_MAX])
{
    (void)snprintf(dir, DIR_MAX, "backup-%u", number);
    return dir;
}

void serial_backup_take(serial_backup *b, swarm_cluster *c, kvt_rng *rng)
{
    unsigned machine = (unsigned)kvt_rng_below(rng, c->plan->machines);
    const swarm_machine *m = &c->machines[machine];
    char dir[DIR_MAX];

    if (!m->strong || m->paused)
        return;
    b->machine = machine;
    b->node = kv_checkpoint(m->db, directory_of(++b->number, dir)) == KV_OK ? m->node : 0;
}

bool serial_backup_is_usable(const serial_backup *b, const swarm_cluster *c)
{
    return b->node != 0 && c->machines[b->machine].db && c->machines[b->machine].node == b->node;
}

bool serial_backup_restore(serial_backup *b, swarm_cluster *c, kvt_rng *rng)
{
    swarm_machine *m = &c->machines[b->machine];
    uint64_t how = kvt_rng_below(rng, 4);
    char dir[DIR_MAX];
    int err;

    if (kvt_env_u64("LOG", 0))
        fprintf(stderr, "%.3f m%u gets %s\n", (double)kv_sim_now(c->sim) / 1e9, b->machine,
                how == 0   ? "an empty disk"
                : how == 1 ? "its backup"
                           : "its backup, KV_RESTORED");
    swarm_cluster_kill(c, b->machine, swarm_chance(rng, 30));
    b->node = 0;
    if (how == 0)
        return swarm_cluster_renew(c, b->machine);
    err = kv_sim_restore(c->sim, b->machine, directory_of(b->number, dir), b->machine);
    KVI_ASSERT(err == KV_OK);
    m->renewed = true;
    if (how == 1)
        m->node = 0;
    else
        m->open_flags = KV_RESTORED;
    return swarm_cluster_open(c, b->machine);
}
