/*
 * Random operations on one store, with everything that changes the disk: puts, deletes, batches,
 * expiry, conditions, both durabilities, syncs, flushes, kv_compact(), open snapshots and
 * iterators, pauses, and background tasks in random portions. Now and then the process ends or the
 * power fails. Each operation is recorded in a history, so that the contents of the disk can be
 * checked at any moment.
 *
 * 1. The same settings and the same seed give the same calls and the same trace.
 * 2. written and synced are states of the history: all writes up to them are acknowledged with
 *    KV_OS and with KV_DISK.
 * One thread.
 */
#ifndef KVT_SIM_WORKLOAD_H
#define KVT_SIM_WORKLOAD_H

#include "sim/engine/history.h"
#include "sim/engine/machine.h"
#include "sim/engine/power.h"

#define KVT_HELD_MAX 4

/** A snapshot or an iterator, and the state that it shows. */
typedef struct kvt_held {
    kv_snap *snap;
    kv_iter *iter;
    uint64_t state;
    int64_t now_ms; /* when the snapshot was taken */
} kvt_held;

typedef struct kvt_workload {
    /* Settings. After init: the tiny plan, without cutting and tracing. */
    kvt_plan plan;
    bool cutting; /* checks the disk as a power loss before each of its changes would leave it */
    bool tracing;
    bool changing; /* each session draws another plan: sizes, durability, how the log is written */
    /* Sessions are stopped, or hit by a disk error, in the middle of any call (session_fault.h).
     * Not together with cutting. */
    bool mishaps;
    bool ingests;         /* some operations are ingestions (sim/engine/ingestion.h) */
    bool transacts;       /* some operations are two transactions that overlap */
    bool adds;            /* some operations are additions */
    uint32_t large_every; /* one value in this many may be larger than a page */
    uint32_t life;        /* average number of operations in a session */
    /* Optional. Called before the first open, after each operation, and after the last close. */
    void (*between)(struct kvt_workload *w, bool last);
    /* State. */
    uint64_t seed;
    kvt_machine m;
    kvt_history h;
    kvt_power power;
    kvt_rng rng;
    uint64_t written, synced;
    uint64_t mutations; /* changes of the disk, in all sessions */
    uint64_t trace;
    bool lax; /* this session asks for no KV_DISK, unless that is the default */
    /* A sync of the directory has failed since the last open. The next open needs disk space to
     * make up for that (kv_production(7)), so it gets no mishap that takes the space away. */
    bool names_hit;
    bool interrupted; /* a call has failed because of this session's mishap */
    kvt_held held[KVT_HELD_MAX];
    uint64_t manifest; /* its file number when this session began */
    uint64_t lives, crashes, flushes, compactions, renames, deepest; /* statistics */
    uint64_t rolls;       /* sessions in which the manifest was rolled, not counting recovery */
    uint64_t mishaps_met; /* sessions in which the mishap has happened */
    uint64_t ingested;    /* keys */
    uint64_t conflicts;   /* of transactions */
    uint64_t additions;   /* to keys that have a number or no value */
    char why[1024];
} kvt_workload;

void kvt_workload_init(kvt_workload *w, uint64_t seed);
/** Replaces the tiny plan by the sizes that a host gets, and draws a disk for them. */
void kvt_workload_fit(kvt_workload *w);
void kvt_workload_deinit(kvt_workload *w);

/** Opens the store, runs this many operations, and closes it. Returns false if something went
 *  wrong, and describes it in why. */
bool kvt_workload_run(kvt_workload *w, uint32_t ops);

#endif
