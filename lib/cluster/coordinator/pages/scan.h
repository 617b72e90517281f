/*
 * A repair scan (kvi_request.scan.others): reads from the other replicas one page of the keys that
 * this node has lost. The page includes tombstones, and reports its tombstone generation. Shared by
 * the scan*.c files.
 *
 *   scan.c        the position of the scan, the replicas to ask, the end of the page
 *   scan_merge.c  merges the pages of several replicas
 *
 * 1. The order is (token, key). The position is just after a (token, key); an empty key stands for
 *    the position before the first key of that token.
 * 2. Each round asks all other primaries of one partition for the entries after the position. A
 *    replica may truncate its answer. The merge is complete only up to the earliest point of
 *    truncation, and the position moves there.
 * 3. Fallback replicas are not asked: they have only some of the writes, so they cannot prove that
 *    a key is missing.
 * 4. Each round has its own id, so a late answer is not taken for one of another position.
 * 5. Pages that differ are merged under the same condition as the answers of a read (read.h). A
 *    page from before a tombstone collection is requested again.
 */
#ifndef KVI_COORDINATOR_SCAN_H
#define KVI_COORDINATOR_SCAN_H

#include "cluster/coordinator/impl.h"

#define KVI_SCANNER_PARTITIONS 64u /* partitions per page */
#define KVI_SCANNER_SENDS      4u
#define KVI_SCANNER_CURSOR_LEN 8u /* length of the token that precedes the key in request.resume */

enum kvi_page_state { KVI_PAGE_UNASKED, KVI_PAGE_ASKED, KVI_PAGE_ANSWERED, KVI_PAGE_FAILED };

/** The page of scan results from one replica. */
typedef struct kvi_replica_page {
    uint64_t node;
    uint8_t state;
    bool slow;
    uint64_t slow_ns;
    kvi_retry resend;
    kvi_buf items; /* kvi_wire_entry items */
    uint32_t count;
    bool more;
    uint64_t generation;       /* tombstone generation at which the page was read */
    uint64_t known_generation; /* the latest generation known here when the page was requested */
    bool holes;                /* some keys could not be read */
} kvi_replica_page;

typedef struct kvi_scanner {
    kvi_job job;
    kvi_request *request; /* NULL once the request is finished */
    uint64_t deadline_ns;
    bool begun;  /* the ring is known, and the position is set */
    bool asking; /* a round of requests to the replicas is in progress */
    uint64_t token;
    kvi_buf after;
    uint64_t token_to;           /* the last token of the partition */
    unsigned partitions, rounds; /* partitions finished, and rounds of requests completed */
    kvi_preflist preflist;
    kvi_replica_page pages[KVI_RING_N_MAX];
    int failure;
} kvi_scanner;

enum kvi_scanner_end {
    /* The entries are complete only up to some key; the partition has more keys after it. */
    KVI_SCANNER_FRONTIER,
    KVI_SCANNER_THROUGH, /* all entries of the round are merged */
    KVI_SCANNER_FULL     /* the page is full */
};

/** Merges the replicas' answers in this round, appends the entries to the request's result, and
 *  advances the scan's position. */
int kvi_scanner_merge(kvi_scanner *s, enum kvi_scanner_end *end) KVI_NODISCARD;

/** Returns the highest tombstone generation of the pages received. */
uint64_t kvi_scanner_latest(const kvi_scanner *s);
/** Returns true if the replica's page p differs from the page with the highest tombstone
 *  generation, and may predate a tombstone collection. Merging the two pages could bring deleted
 *  values back. */
bool kvi_scanner_outdated(const kvi_scanner *s, const kvi_replica_page *p);

bool kvi_scanner_page_full(const kvi_request *r);

#endif
