/*
 * The cluster of the tests of watches: nodes, one client on the machine after them, and a keyspace.
 * Its network can lose the envelopes with some kinds of messages.
 */
#ifndef KVT_SIM_WATCH_CLUSTER_H
#define KVT_SIM_WATCH_CLUSTER_H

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

typedef struct watch_cluster {
    /* Set by the caller; the other fields are 0: */
    unsigned nodes;
    kv_policy policy; /* of the keyspace; size is set by watch_cluster_begin() */
    size_t memory;
    uint64_t seed; /* of the simulation; 0: 1 */
    bool unlisted; /* the client has no address */
    bool unused;   /* it has had no request, so it does not serve yet */
    kv_merge_fn *merge;

    kv_sim *sim;
    unsigned client;
    kv *db[WATCH_MACHINES_MAX], *space[WATCH_MACHINES_MAX];
    uint8_t losses[WATCH_MACHINES_MAX][WATCH_MACHINES_MAX];
    uint64_t watch_messages, reads, surveys; /* that were sent */
    kv_result result;                        /* of the last event */
} watch_cluster;

void watch_cluster_begin(watch_cluster *w);
void watch_cluster_end(watch_cluster *w);
/** Opens the store of a machine and its keyspace, or closes them. */
void watch_cluster_open(watch_cluster *w, unsigned machine);
void watch_cluster_close(watch_cluster *w, unsigned machine);

static inline void watch_cluster_run(watch_cluster *w, uint64_t ms)
{
    kv_sim_run(w->sim, ms * KVI_MS_NS);
}

/** Sets which envelopes are lost on the way between two machines: bits of enum watch_loss. */
void watch_cluster_lose(watch_cluster *w, unsigned from, unsigned to, unsigned losses);
/** Changes kv_options.timeout_ms of an open store. A watch keeps the timeout of its opening. */
void watch_cluster_set_timeout(watch_cluster *w, unsigned machine, uint32_t ms);
/** Makes a node report that it may lack writes, as after an absence (replica/answers/behind.h). */
void watch_cluster_fall_behind(watch_cluster *w, unsigned machine);
/** Returns the machine of the first primary of a key. */
unsigned watch_cluster_owner(const watch_cluster *w, const char *key);

/** Replaces all values of a key. value NULL: deletes it. */
void watch_cluster_put(watch_cluster *w, unsigned machine, const char *key, const char *value);
/** Opens a watch, and does not read it. */
kv_watch *watch_cluster_watch(kv *space, const char *key, uint32_t flags);

/** Requires these events within wait_ms each, up to KV_EVENT_CURRENT, which is ".". The others are
 *  "key=value", "key=sibling+sibling", "-key" and "?" for KV_EVENT_MISSED; spaces separate them. */
void watch_cluster_expect(watch_cluster *w, kv_watch *watch, uint32_t wait_ms, const char *events);
/** Requires that there is no event for a time. */
void watch_cluster_expect_none(watch_cluster *w, kv_watch *watch, uint32_t wait_ms);

#endif
