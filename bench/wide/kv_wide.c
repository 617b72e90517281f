/*
 * kv_wide: the worker of the wide benchmark for C, C++ and a cluster's client. wide.py explains its
 * command line and its output.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engines/sqlite.h"
#include "wide/client_rows.h"
#include "wide/store_rows.h"

#define MISSING 77 /* as in laps.py */

extern const engine_ops engine_kv_cpp; /* libkv_cpp.cpp */

int main(int argc, char **argv)
{
    if (argc != 7) {
        fputs("usage: kv_wide INTERFACE SYSTEM GROUP DIRECTORY RECORDS SCALE\n", stderr);
        return 2;
    }
    const char *interface = argv[1], *system = argv[2], *group = argv[3], *dir = argv[4];
    const engine_ops *const engines[] = {
        strcmp(interface, "cpp") == 0 ? &engine_kv_cpp : &engine_kv, &engine_lmdb, &engine_leveldb,
        &engine_rocksdb, &engine_sqlite_wal};
    worker_init(argv[5], strtod(argv[6], NULL));
    if (strcmp(interface, "cluster") == 0) {
        const client_ops *client = strcmp(system, "redis") == 0 ? &client_redis : &client_kv;
        return client_rows_run(client, group, dir) ? 0 : MISSING;
    }
    for (size_t i = 0; i < sizeof engines / sizeof *engines; i++) {
        const engine_ops *e = engines[i];
        if (strcmp(system, e->name) == 0 && e->open != NULL) {
            REQUIRE(store_rows_run(e, group, dir));
            return 0;
        }
    }
    return MISSING;
}
