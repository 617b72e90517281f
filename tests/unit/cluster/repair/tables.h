/*
 * Finds and destroys the tables of a simulated machine, for the tests of their repair. The includer
 * defines MACHINES (unit/api/machines.h).
 */
#ifndef KVT_UNIT_REPAIR_TABLES_H
#define KVT_UNIT_REPAIR_TABLES_H

#include "engine/manifest/file_names.h"
#include "sim/sim_cluster.h"
#include "unit/api/machines.h"

#define PATH "store"

typedef struct tables {
    kvi_file_name names[64];
    size_t count;
} tables;

static inline void take_table(void *user, const char *name)
{
    tables *t = user;
    uint64_t number;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE && t->count < 64)
        (void)snprintf(t->names[t->count++], sizeof(kvi_file_name), "%s", name);
}

static inline kvi_sim_fs *disk(unsigned machine)
{
    return sim->machines[machine].env.fs;
}

static inline kv_statistics stats_of(unsigned machine)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(machines[machine], &s));
    return s;
}

static inline void lose_tables(unsigned machine)
{
    tables t = {.count = 0};
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    OK(kv_flush(machines[machine]));
    OK(kvi_sim_fs_each_file(disk(machine), PATH, take_table, &t));
    cr_assert_gt(t.count, 0);
    for (size_t i = 0; i < t.count; i++)
        OK(kvi_sim_fs_truncate(disk(machine), PATH, t.names[i], 0));
    cr_assert_eq(kv_verify(machines[machine], &report), KV_ECORRUPT);
}

static inline bool is_mended(unsigned machine)
{
    return stats_of(machine).damaged_mended > 0 && stats_of(machine).damaged_places == 0;
}

#endif
