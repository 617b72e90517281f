/*
 * kv_wide: the worker of the wide benchmark for C, C++ and a cluster's client. wide.py explains its
 * command line and its output.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engines/sqlite.h"
#include "wide/store_rows.h"
#include "wide/worker.h"

#define MISSING 77

int main(int argc, char **argv)
{
    const engine_ops *const engines[] = {&engine_kv, &engine_lmdb, &engine_leveldb, &engine_rocksdb,
                                         &engine_sqlite_wal};
    if (argc != 7) {
        fputs("usage: kv_wide INTERFACE SYSTEM GROUP DIRECTORY RECORDS SCALE\n", stderr);
        return 2;
    }
    const char *system = argv[2], *group = argv[3], *dir = argv[4];
    worker_init(argv[5], strtod(argv[6], NULL));
    for (size_t i = 0; i < sizeof engines / sizeof *engines; i++) {
        const engine_ops *e = engines[i];
        if (strcmp(system, e->name) == 0 && e->open != NULL) {
            REQUIRE(store_rows_run(e, group, dir));
            return 0;
        }
    }
    return MISSING;
}
