/*
 * The cluster of consistency_test.c and consistency_strong_test.c, which show what a client gets
 * during network partitions. Each ROW of these files verifies a statement of
 * man/kv_consistency.md.
 *
 * A key has three replicas. A place is the position of a node in the key's order: 0 to 2 are its
 * primaries, from 3 on come the fallback replicas. When a row begins, all primaries have the value
 * "old". At the end of a row the network is healed, and all replicas must be equal.
 *
 * SEED: the first seed. SEEDS / 32 seeds run (sim/scale.h).
 */
#ifndef KVT_SIM_ROWS_H
#define KVT_SIM_ROWS_H

#include <criterion/criterion.h>

#include "sim/cluster/swarm/cluster.h"

#define KNOWN_NS (20 * SWARM_S) /* by then all nodes know which others they can reach */

/* Sets of places, one bit for each. */
#define FIRST          (1u << 0)
#define LAST           (1u << 2) /* the last primary */
#define PRIMARIES      7u
/* One side of a network partition. The other two primaries are on the other side, "right". */
#define LEFT           (1u << 0 | 1u << 3 | 1u << 4)
#define OTHERS(places) (~(places))

typedef struct row_cluster {
    swarm_plan plan;
    swarm_cluster cluster;
    uint32_t timeout_ms;                   /* timeout of requests */
    unsigned machines[SWARM_MACHINES_MAX]; /* [place]: machine */
    const struct row_setting *shown;       /* reads the value after row_heal(); NULL: ONE */
    uint8_t context[128];                  /* that of the last get */
    size_t context_len;
    bool with_context; /* puts pass it */
} row_cluster;

/** A column of the manual. */
typedef struct row_setting {
    const char *name;
    uint8_t replicas; /* for r and w */
    uint32_t flags;
    bool strong; /* in the strong keyspace */
} row_setting;

extern const row_setting ONE, QUORUM, ALL, MAJORITY, UNANIMOUS, STRONG;

int row_try_put(row_cluster *w, unsigned place, const row_setting *s, const char *value);
void row_put(row_cluster *w, unsigned place, const row_setting *s, const char *value, int expected);
/** Requires that a get returns this. expected: the value, or two siblings as "a+b"; NULL:
 *  KV_EUNAVAILABLE. */
void row_get(row_cluster *w, unsigned place, const row_setting *s, const char *expected);

/** Makes messages slow. */
void row_slow_down(row_cluster *w);
/** Drops all messages from any place of the first set to any of the second. */
void row_cut(row_cluster *w, unsigned from, unsigned to);
/** Separates these places from the others. */
void row_part(row_cluster *w, unsigned places);
/** Does the same, and waits until all nodes know it. */
void row_part_known(row_cluster *w, unsigned places);
/** Heals the network. Requires that all replicas become equal without any reads. */
void row_heal_to_any(row_cluster *w);
/** Does the same, and requires that every client gets this value. */
void row_heal(row_cluster *w, const char *expected);

/** Runs a row for each seed, in a cluster of this many machines. */
void row_play(void (*row)(row_cluster *), unsigned machines, bool lww);

#define ROW(name, machines, lww)             \
    static void run_##name(row_cluster *w);  \
    Test(consistency, name)                  \
    {                                        \
        row_play(run_##name, machines, lww); \
    }                                        \
    static void run_##name(row_cluster *w)

#endif
