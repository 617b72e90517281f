/*
 * The counter of the swarm: additions to one key of a strong keyspace, several at a time at each of
 * a few machines. Some are canceled, and some follow at once on an answer. Touches come between
 * them, and must leave the number alone.
 *
 * Each adder has one addition in flight, and adds 1 to a digit of its own. So a sum tells how many
 * additions of each adder have taken effect, and the sums sort the additions. The judge needs no
 * search then, however many are uncertain. It requires:
 *
 * 1. Each sum is the one before it, plus the delta, plus deltas of uncertain additions. So an
 *    addition takes effect once after KV_OK, and never after an error other than KV_EUNCERTAIN.
 * 2. An uncertain addition takes effect at most once, and not after a later one has succeeded.
 * 3. An addition that has ended before another one began has the lower sum.
 */
#ifndef KVT_SIM_SWARM_COUNTERS_H
#define KVT_SIM_SWARM_COUNTERS_H

#include <kv.h>

#include "support/rng.h"

#define SWARM_ADDERS        9u
#define SWARM_DIGIT_BITS    7u
#define SWARM_ADDITIONS_MAX ((1u << SWARM_DIGIT_BITS) - 1) /* of one adder */

typedef struct swarm_addition {
    uint32_t begin, end; /* in events of the counter */
    unsigned adder;
    int err;
    int64_t sum;
} swarm_addition;

typedef struct swarm_adder {
    struct swarm_counters *all;
    kv *const *space;        /* the handle at its machine, which is NULL while that is down */
    swarm_addition *running; /* NULL: none */
    uint64_t ticket;
    unsigned count;
} swarm_adder;

typedef struct swarm_counters {
    kvt_rng rng;
    bool calm; /* a setting: requests have the default timeout, and none is canceled */
    swarm_adder adders[SWARM_ADDERS];
    swarm_addition additions[SWARM_ADDERS * SWARM_ADDITIONS_MAX];
    unsigned count, running;
    unsigned sums; /* additions that have succeeded */
    uint32_t now;
    char why[256];
} swarm_counters;

void swarm_counters_init(swarm_counters *c, uint64_t seed);

/** Each adder without an addition sends one, at one of up to three machines. spaces: for each
 *  machine, where its handle is kept. */
void swarm_counters_ask(swarm_counters *c, kv *const *const *spaces, unsigned machines);

/** Returns which rule the additions break; NULL: none. Reorders them, so it is the last call. */
const char *swarm_counters_check(swarm_counters *c);

#endif
