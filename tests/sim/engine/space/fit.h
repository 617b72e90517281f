/*
 * A store with the sizes that a host gets on a small disk, and a model of its entries. For
 * fit_test.c and empty_test.c. Each function fails the test if the store breaks a rule of theirs.
 */
#ifndef KVT_SIM_FIT_H
#define KVT_SIM_FIT_H

#include <criterion/criterion.h>

#include "sim/engine/machine.h"
#include "sim/engine/room.h"
#include "sim/scale.h"

#define WORTH      25u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS      KVT_SCALED(24u)
#define KEYS       60000u
#define KEY_LEN    16u
#define KEY_MAX    8000u
#define QUICK_ROOM (UINT64_C(6) << 20)

typedef struct fit_run {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    uint64_t seed;
    uint64_t disk;       /* its size; 0: unlimited */
    uint64_t least_room; /* the least that the other program or the quota leaves */
    uint64_t capacity;   /* bytes that the other program leaves now */
    bool hidden;         /* the capacity is a quota that the free space does not show */
    bool allocates_by_writing;
    uint32_t inodes; /* number of files that the disk can have; 0: unlimited */
    uint32_t key_len, value_max, jobs;
    bool in_order;
    uint32_t keys;        /* number of keys that the overwrites draw from */
    uint32_t size[KEYS];  /* of the entry; 0: there is none */
    uint32_t stamp[KEYS]; /* decides the bytes of its value */
    uint64_t live;
    uint64_t erased; /* bytes of the deletes that the running kvt_fit_erase_all() has made */
} fit_run;

#define CHECK(r, condition, what)                                                              \
    cr_assert(condition, "SEED=%llu: %s, with %llu live bytes in a room of at least %llu: %s", \
              (unsigned long long)(r)->seed, what, (unsigned long long)(r)->live,              \
              (unsigned long long)(r)->least_room, kv_error_detail())

/** Draws the disk, the options and the sizes of entries. */
void kvt_fit_draw_run(fit_run *r, uint64_t seed);
/** Creates the store. In a third of the runs it works in slices, as a stepped store does. */
void kvt_fit_begin(fit_run *r);
/** Compares the store with the model, closes it, and frees the machine. */
void kvt_fit_end(fit_run *r);

uint64_t kvt_fit_below(fit_run *r, uint64_t n);
uint32_t kvt_fit_draw_len(fit_run *r);
kv_statistics kvt_fit_stats_of(fit_run *r);

/** Returns the key with this number. It is valid until the next call. */
const char *kvt_fit_name_of(const fit_run *r, uint32_t key);
/** Returns bytes that do not compress. They are valid until the next call. */
const void *kvt_fit_value_of(uint32_t stamp, size_t len);
/** Returns the bytes that an entry with this value counts for the share. */
uint32_t kvt_fit_size_for(uint64_t value_len);

int kvt_fit_put(fit_run *r, uint32_t key, uint32_t len);
void kvt_fit_erase(fit_run *r, uint32_t key);
/** Compares the store with the model. */
void kvt_fit_read_all(fit_run *r);

void kvt_fit_set_capacity(fit_run *r, uint64_t bytes);
/** Ends the session by a close, a kill or a power loss, and begins another. */
void kvt_fit_restart(fit_run *r);
/** Runs what happens between two writes. Background work may keep up, or fall behind. */
void kvt_fit_pass(fit_run *r, bool neighbour);
/** Lets 30 seconds pass, and checks the size of the log. */
void kvt_fit_rest(fit_run *r);

/** Puts keys until one is refused. */
void kvt_fit_fill(fit_run *r);
/** Deletes all keys. Some programs flush or restart after every few deletes. */
void kvt_fit_erase_all(fit_run *r);
/** Empties the store by writes of any size up to all keys, which get smaller after a refusal. */
void kvt_fit_erase_in_batches(fit_run *r, bool disk_is_ample);

#endif
