/*
 * Fetches the objects of one keyspace that a damaged table has lost, between two tokens; see
 * table_repair.h.
 *
 * The tokens are divided into slices, which are repaired at the same time:
 *
 *   a page from all other replicas -> its objects, several at once -> the next page …
 *
 * 1. A page has keys of one partition, so it has one tombstone generation
 *    (replica/stored/generations.h). If that generation is below this node's, the node sends its
 *    generation to the replicas, and requests the page again.
 * 2. The pages in memory take about a sixteenth of the budget. A page may exceed its size by one
 *    object. So few pages are requested at first, and later the largest page so far determines how
 *    many may be in memory.
 * 3. The pages of all replicas are background work (port/background.h). Each is charged to the rate
 *    limit when it is requested, so that no burst of them exceeds the rate.
 * 4. The first failure ends all slices, and the next pass starts over. So the request for a page
 *    has a long timeout if the replica is reachable. A replica with a slow disk pauses between
 *    pages (storage/scan.c), and may have the requests of all slices in its queue. For an
 *    unreachable replica the timeout is short, so that the repair of other tables is not delayed.
 * 5. Nothing is synced here.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPAIR_REFETCH_H
#define KVI_REPAIR_REFETCH_H

#include "cluster/coordinator/coordinator.h"
#include "cluster/repair/table_repair_registers.h"

#define KVI_REFETCH_SLICES          32u
/* Objects of one token range (slice) that are repaired at once. */
#define KVI_REFETCH_OBJECTS         8u
#define KVI_REFETCH_BUDGET_DIVISOR  16u
#define KVI_REFETCH_PAGE_ENTRIES    1024u
#define KVI_REFETCH_PAGE_BYTES_MAX  ((size_t)256 << 10)
#define KVI_REFETCH_PAGE_TIMEOUT_NS KVI_MINUTE_NS
/* The timeout for fetching a page of keys while one of the replicas is unreachable. */
#define KVI_REFETCH_OFFLINE_NS      (10 * KVI_SECOND_NS)
/* A page with an earlier tombstone generation than this node's is requested again after
 * OUTDATED_NS, at most OUTDATED_TRIES times. Before each retry, this node sends the replicas its
 * tombstone generations for OUTDATED_AHEAD partitions. */
#define KVI_REFETCH_OUTDATED_NS     (300 * KVI_MS_NS)
#define KVI_REFETCH_OUTDATED_TRIES  10u
#define KVI_REFETCH_OUTDATED_AHEAD  32u

struct kvi_refetch_slice;

typedef struct kvi_refetch {
    /* Set by the caller. */
    const kvi_mem *mem;
    kvi_replica *replica;
    kvi_coordinator *coordinator;
    size_t budget; /* bytes of the store's memory budget */
    uint32_t space;
    /* In a strong keyspace: the tombstone generation that was begun to fence off older Paxos
     * ballots. */
    uint64_t fence;
    uint64_t objects; /* number of objects that were written again */
    /** Called once, never from inside kvi_refetch_begin(). */
    void (*done)(struct kvi_refetch *f, int err);

    /* private */
    struct kvi_refetch_slice *slices; /* NULL: nothing is in progress */
    uint32_t count;
    /** `pages` counts the slices of the token range that hold or await a page. pages_max limits
     *  that count, to bound the memory. */
    uint32_t pages, pages_max;
    size_t largest;     /* size of the largest page so far */
    size_t usual;       /* mean size of the recent pages */
    uint64_t resume_ns; /* no page is requested before this time */
    int err;
} kvi_refetch;

/** Starts to repair the tokens from first to last. KV_ENOMEM: `done` is not called. */
int kvi_refetch_begin(kvi_refetch *f, uint64_t first, uint64_t last) KVI_NODISCARD;
/** Releases a repair without calling `done`. No request of the repair may be in progress. */
void kvi_refetch_deinit(kvi_refetch *f);

/** Returns when kvi_refetch_tick() is due. */
uint64_t kvi_refetch_deadline(const kvi_refetch *f);
void kvi_refetch_tick(kvi_refetch *f);

#endif
