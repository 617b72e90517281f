/*
 * The cluster of the tests of watches: nodes, one client on the machine after them, and a keyspace.
 * Its network can lose the envelopes with some kinds of messages.
 */
#ifndef KVT_SIM_WATCH_WORLD_H
#define KVT_SIM_WATCH_WORLD_H

#include <kv_sim.h>

#include "support/check.h"
#include "system/base/base.h"

#define WATCH_MACHINES_MAX 72u
#define WATCH_ANY          WATCH_MACHINES_MAX /* in place of a machine: all */

enum watch_loss {
    WATCH_LOSE_READS = 1u << 0,
    WATCH_LOSE_WRITES = 1u << 1, /* between replicas, and their comparisons */
    WATCH_LOSE_QUESTIONS = 1u << 2,
    WATCH_LOSE_NOTICES = 1u << 3,
    WATCH_LOSE_ALL = 1u << 4
};

typedef struct watch_world {
    /* Set by the caller; the other fields are 0: */
    unsigned nodes;
    kv_policy policy; /* of the keyspace; size is set by watch_world_begin() */
    size_t memory;
    bool unlisted; /* the client has no address */
    bool unused;   /* it has had no request, so it does not serve yet */
    kv_merge_fn *merge;

    kv_sim *sim;
    unsigned client;
    kv *db[WATCH_MACHINES_MAX], *space[WATCH_MACHINES_MAX];
    uint8_t losses[WATCH_MACHINES_MAX][WATCH_MACHINES_MAX];
    uint64_t watch_messages, reads, surveys; /* that were sent */
    kv_result result;                        /* of the last event */
} watch_world;

void watch_world_begin(watch_world *w);
void watch_world_end(watch_world *w);
/** Opens the store of a machine and its keyspace, or closes them. */
void watch_world_open(watch_world *w, unsigned machine);
void watch_world_close(watch_world *w, unsigned machine);

static inline void watch_world_run(watch_world *w, uint64_t ms)
{
    kv_sim_run(w->sim, ms * KVI_MS_NS);
}

/** Sets which envelopes are lost on the way between two machines: bits of enum watch_loss. */
void watch_world_lose(watch_world *w, unsigned from, unsigned to, unsigned losses);
/** Returns the machine of the first primary of a key. */
unsigned watch_world_owner(const watch_world *w, const char *key);

/** Replaces all values of a key. value NULL: deletes it. */
void watch_world_put(watch_world *w, unsigned machine, const char *key, const char *value);
/** Opens a watch, and does not read it. */
kv_watch *watch_world_watch(kv *space, const char *key, uint32_t flags);

/** Requires these events within wait_ms each, up to KV_EVENT_CURRENT, which is ".". The others are
 *  "key=value", "key=sibling+sibling", "-key" and "?" for KV_EVENT_MISSED; spaces separate them. */
void watch_world_expect(watch_world *w, kv_watch *watch, uint32_t wait_ms, const char *events);
/** Requires that there is no event for a time. */
void watch_world_expect_none(watch_world *w, kv_watch *watch, uint32_t wait_ms);

#endif
