/*
 * A KV_SERIALIZABLE cluster for tests that operate it, and the data that it must keep: KEYS keys in
 * a named keyspace, which are always written together, with the number of an *edition*.
 *
 * There is one such cluster at a time. A failed check ends the test, and names the seed.
 */
#ifndef KVT_SIM_SERIALIZABLE_OPERATED_H
#define KVT_SIM_SERIALIZABLE_OPERATED_H

#include <kv_sim.h>

#include "support/check.h"
#include "support/rng.h"

#define OPERATED_MACHINES 7u
#define OPERATED_KEYS     40u
#define OPERATED_SECOND   UINT64_C(1000000000)

typedef struct kvt_operated {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[OPERATED_MACHINES]; /* NULL: closed */
    kv_policy policy;
    kv_options options; /* of each store that is opened next; `flags` and `start` are ignored */
    bool real_sizes;    /* the engine's sizes and the limit for values follow the budget */
    unsigned edition;   /* the last one that was written */
} kvt_operated;

#define REQUIRE(w, holds, format, ...) \
    cr_assert(holds, "SEED=%llu: " format, (unsigned long long)(w)->seed __VA_OPT__(, ) __VA_ARGS__)
#define MUST(w, call) REQUIRE(w, (call) == KV_OK, "%s: %s", #call, kv_error_detail())

/** Creates the machines. No store is open yet. */
void kvt_operated_begin(kvt_operated *w, uint64_t seed);
/** Opens the first `count` machines as a new cluster, and writes the first edition. */
void kvt_operated_form(kvt_operated *w, unsigned count);
void kvt_operated_end(kvt_operated *w);

/** Opens the store of a machine, with all machines as its seeds. Returns the result of the open. */
int kvt_operated_open(kvt_operated *w, unsigned machine, uint32_t flags);
void kvt_operated_close(kvt_operated *w, unsigned machine);
void kvt_operated_crash(kvt_operated *w, unsigned machine);

/** Writes the next edition at a machine. */
void kvt_operated_write(kvt_operated *w, unsigned machine);
/** Reads all keys at a machine, and requires that they have one edition. Returns the error of the
 *  read. */
int kvt_operated_read(kvt_operated *w, unsigned machine, unsigned *edition);
/** Requires that each open store has the last edition, and can write the next one. */
void kvt_operated_check(kvt_operated *w);

kv_statistics kvt_operated_stats(kvt_operated *w, unsigned machine);
uint64_t kvt_operated_id(kvt_operated *w, unsigned machine);
/** Waits until all open stores serve, and the ring is settled with this many members. writer: a
 *  machine that writes meanwhile, and must not fail; OPERATED_MACHINES: none. */
void kvt_operated_settle(kvt_operated *w, unsigned members, unsigned writer);
/** Begins a plan of one change, at a machine. */
void kvt_operated_change(kvt_operated *w, unsigned machine, kv_ring_change change);

#endif
