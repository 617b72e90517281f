/*
 * A small store with data in every place where a store can have them, and copies of it on which
 * failures are tried.
 *
 *     kvt_sample_init                      fills it once: tables in levels, a log, two spaces
 *     kvt_stage_begin, …, kvt_stage_end   a machine with a copy of its disk, any number of times
 *
 * 1. The same seed makes the same sample. The same calls on a stage make the same allocations and
 *    the same file system calls.
 * 2. The writes of a stage are recorded in the sample's history, and removed from it at the end of
 *    the stage. So there can be only one stage at a time.
 * 3. States of the history: all writes up to acked are acknowledged; later ones may be present or
 *    not.
 * 4. Half of the seeds make an encrypted store, whose key was changed once (support/secrecy.h).
 * One thread.
 */
#ifndef KVT_SIM_SAMPLE_STORE_H
#define KVT_SIM_SAMPLE_STORE_H

#include "sim/engine/history.h"
#include "sim/engine/machine.h"

#define KVT_SAMPLE_SPACES 2u
#define KVT_SAMPLE_OTHER  "other" /* name of the second space */
/* In bytes. A value of this length is lent, not copied, and is larger than the rest of a log
 * segment. */
#define KVT_SAMPLE_LARGE  6000u

typedef struct kvt_sample {
    kvt_plan plan;
    kvt_history h;
    uint64_t seed, writes, now_ns;
    kvi_sim_fs *disk; /* of a closed store */
} kvt_sample;

/** Keys of the first space with a special purpose. There are at least KVT_SAMPLE_KEYS keys. */
enum {
    KVT_SAMPLE_KEY_LARGE,   /* has a value of KVT_SAMPLE_LARGE bytes, in a table */
    KVT_SAMPLE_KEY_MISSING, /* deleted, in a table */
    KVT_SAMPLE_KEY_LOGGED,  /* only in the log */
    KVT_SAMPLE_KEYS = 52
};

typedef struct kvt_stage {
    kvt_sample *sample;
    kvt_machine m;
    kv *other;              /* the second space; NULL: not open */
    uint64_t acked, synced; /* acked: survives the end of the process; synced: also a power loss */
    uint64_t shown;         /* the state that kvt_stage_check() found */
    /* Objects that calls got or returned. kvt_stage_release() frees them. */
    kv_result result;
    kv_batch *batch;
    kv_snap *snap;
    kv_iter *iter;
    kv *extra;
    char why[768];
} kvt_stage;

/** synced: the durability is KV_DISK, otherwise KV_OS. */
void kvt_sample_init(kvt_sample *s, uint64_t seed, bool synced);
void kvt_sample_deinit(kvt_sample *s);

/** Runs the store for another session. *earlier becomes the disk as it was in the middle of that
 *  session, with all written data. The caller owns it. */
void kvt_sample_go_on(kvt_sample *s, kvi_sim_fs **earlier);

/** Starts a machine with a copy of the disk. The store is not open. */
void kvt_stage_begin(kvt_stage *g, kvt_sample *sample);
/** Closes everything, and removes the stage's writes from the history. */
void kvt_stage_end(kvt_stage *g);

/** Opens the store and its second space. */
int kvt_stage_open(kvt_stage *g);
/** Closes the store and all objects that calls returned. Returns the result of kv_close(). */
int kvt_stage_close(kvt_stage *g);
void kvt_stage_release(kvt_stage *g);

/** Puts a key of the first space and records the write. op may be NULL. */
int kvt_stage_put(kvt_stage *g, size_t key, uint32_t len, const kv_op *op);
int kvt_stage_delete(kvt_stage *g, size_t key, const kv_op *op);

/** Settles the last write by its result: KV_OK acknowledges it, KV_EIO leaves it uncertain, and any
 *  other code means that it was not made. */
void kvt_stage_settle(kvt_stage *g, int result);

/** Requires that both spaces have the same state, at least acked, and sets shown to it. Returns
 *  false and sets why if not. how: flags of kvt_history_compare(). */
bool kvt_stage_look(kvt_stage *g, unsigned how);

/** Does the same in all ways of reading. */
static inline bool kvt_stage_check(kvt_stage *g)
{
    return kvt_stage_look(g, KVT_SCAN_BACK | KVT_SCAN_GETS);
}

/** Sets why. Returns false. */
bool kvt_stage_fail(kvt_stage *g, const char *format, ...);

/** Returns whether a closed store has left nothing in the process. If not, sets why. */
bool kvt_stage_is_clean(kvt_stage *g);

#endif
