/*
 * A simulated machine with one store. The store's limits are so small that a few hundred writes
 * make several levels of tables and many log segments.
 *
 * 1. The machine must not move in memory. The store has the same shape and options in all sessions.
 * 2. Only the seed and the calls decide what happens.
 * 3. The clock advances while a call waits for it.
 * One thread.
 */
#ifndef KVT_SIM_MACHINE_H
#define KVT_SIM_MACHINE_H

#include "api/calls/open.h"
#include "sim/engine/history.h"
#include "sim/engine/table_formats.h"
#include "sim/sim_env.h"
#include "support/secrecy.h"

#define KVT_STORE_PATH "store"

typedef struct kvt_plan {
    kv_options options;
    kvi_lsm_sizes shape;
    kvt_table_formats formats;
    /* Optional. Returns whether another program has made this file in the store's directory. */
    bool (*is_foreign)(const void *user, const char *name);
    const void *foreign_user;
} kvt_plan;

/** Sets memtables of 8 KiB, log segments of two pages, five levels within 100 KiB, and a manifest
 *  that rolls as soon as most of it is edits. */
void kvt_plan_tiny(kvt_plan *p);

typedef struct kvt_machine {
    kvi_sim_env env;
    const kvt_plan *plan; /* borrowed */
    kv *db;               /* NULL: not open */
    int64_t skew_ms;      /* how far the wall clock was set ahead of the true time */
} kvt_machine;

const kvi_mem *kvt_machine_mem(void);

/** Starts a machine with an empty disk. */
void kvt_machine_init(kvt_machine *m, const kvt_plan *plan, uint64_t seed);

/** Starts a machine at this time with this disk, which it takes over. */
void kvt_machine_init_on(kvt_machine *m, const kvt_plan *plan, uint64_t seed, kvi_sim_fs *disk,
                         uint64_t now_ns);

/** Requires that the store is closed, and that it left nothing in memory. */
void kvt_machine_deinit(kvt_machine *m);

/** Begins a run that may have keys (support/secrecy.h), and marks the keys of its history. */
void kvt_machine_begin_secrecy(uint64_t seed, const kvt_history *h);

/** Opens the store, with the keys of the run if it has some. Checks its table format. */
int kvt_machine_open(kvt_machine *m);
int kvt_machine_close(kvt_machine *m);

/** Kills the process. The next one finds all written data, synced or not. Everything that the store
 *  has lent must be released before. */
void kvt_machine_kill(kvt_machine *m);

/** Returns the true time. */
static inline int64_t kvt_machine_now_ms(const kvt_machine *m)
{
    return kvi_os_wall_ms(m->env.os.clock) - m->skew_ms;
}

/** Returns the store's newest sequence number. */
uint64_t kvt_machine_last_seq(const kvt_machine *m);

/** Finds the state of a history with one keyspace in which the store has its sequence number.
 *  Returns false if there is none. An ingestion takes no sequence number, so there may be several:
 *  then it is the first one whose keys the store has, or the last one. */
bool kvt_machine_find_state(const kvt_machine *m, const kvt_history *h, uint64_t *n);

/** Returns the file number of the open store's manifest. It changes with each roll. */
uint64_t kvt_machine_manifest(const kvt_machine *m);

/** Returns whether the directory has exactly the files that the open store refers to, and otherwise
 *  writes the difference to why. Call it right after an open, or when no background task is
 *  left. */
bool kvt_machine_is_tidy(const kvt_machine *m, char *why, size_t why_len);

#endif
