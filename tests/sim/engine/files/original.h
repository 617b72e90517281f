/*
 * A store with a random past, on whose directory files_test.c tries what people do to files.
 *
 * It has had up to three sessions of any durability. The last one was closed, was killed at some
 * call of the disk, or lost its power. Or the directory is a checkpoint of that session. Half of
 * the seeds encrypt the store. One thread.
 */
#ifndef KVT_SIM_FILES_ORIGINAL_H
#define KVT_SIM_FILES_ORIGINAL_H

#include "sim/engine/files/tools.h"
#include "sim/engine/machine.h"

#define KVT_ORIGINAL_WRITES_MAX 1024u

enum kvt_ending { KVT_CLOSED, KVT_KILLED, KVT_POWER_LOST, KVT_CHECKPOINTED, KVT_ENDINGS };

/** The bytes that a write has added to a log. */
typedef struct kvt_logged {
    uint64_t log, from, to; /* log 0: none */
} kvt_logged;

typedef struct kvt_original {
    uint64_t seed;
    kvt_rng rng;
    kvt_plan plan;
    kvt_history h;
    enum kvt_ending ending;
    enum kvi_sim_crash crash; /* what the end has left of unsynced changes */
    uint64_t first_log;       /* the log that the manifest has named last, or 0 */
    /* States of the history that survive the end of the process, and a power loss. */
    uint64_t acked, synced;
    uint64_t log_synced, log_synced_before; /* the states at the last two syncs of the log */
    /* The state up to which damage must be noticed. That is log_synced if a close has written its
     * watermark since, and no power loss has dropped that. Otherwise it is log_synced_before. */
    uint64_t log_checked;
    kvt_logged logged[KVT_ORIGINAL_WRITES_MAX + 1]; /* by write */
    kvi_sim_fs *disk;                               /* has the store at KVT_STORE_PATH */
    kvt_files files;                                /* those of that directory */
    /* A backup from an earlier moment: a checkpoint, or a copy of the closed or open store. */
    kvt_files backup;
    uint64_t backup_acked;
    bool backup_is_checkpoint;
} kvt_original;

void kvt_original_init(kvt_original *o, uint64_t seed);
void kvt_original_deinit(kvt_original *o);

static inline uint64_t kvt_original_draw(kvt_original *o, uint64_t below)
{
    return kvt_rng_below(&o->rng, below);
}

/** Makes a random put or delete, and adds it to the history. op may be NULL. */
int kvt_original_write(kvt_original *o, kv *db, const kv_op *op);

#endif
