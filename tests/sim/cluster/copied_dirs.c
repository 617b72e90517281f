/*
 * Copies of directories on a simulated disk; see the header.
 */
#include "sim/cluster/copied_dirs.h"

#include <stdio.h>

#include "sim/sim_cluster.h"
#include "system/base/check.h"

typedef struct names {
    char list[256][KVI_OS_NAME_MAX + 1];
    unsigned count;
} names;

static void take_name(void *user, const char *name)
{
    names *n = user;

    KVI_ASSERT(n->count < 256);
    (void)snprintf(n->list[n->count++], sizeof n->list[0], "%s", name);
}

void kvt_each_file(kv_sim *sim, unsigned machine, const char *dir,
                   void (*each)(kv_sim *sim, unsigned machine, const char *dir, const char *name))
{
    names n = {.count = 0};

    if (kvi_sim_fs_each_file(sim->machines[machine].env.fs, dir, take_name, &n))
        return; /* there is no such directory yet */
    for (unsigned i = 0; i < n.count; i++)
        each(sim, machine, dir, n.list[i]);
}

void kvt_copy_dir(kv_sim *sim, unsigned machine, const char *from, const char *to)
{
    kvt_copy_dir_to(sim, machine, from, machine, to);
}

void kvt_copy_dir_to(kv_sim *sim, unsigned machine, const char *from, unsigned other,
                     const char *to)
{
    int err =
        kvi_sim_fs_copy_dir(sim->machines[machine].env.fs, from, sim->machines[other].env.fs, to);

    KVI_ASSERT(err == KV_OK);
}
