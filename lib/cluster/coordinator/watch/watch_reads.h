/*
 * The reads of a watch; see watch.h for the contract. A read that ends wakes the job of its watch,
 * and stays in kvi_cluster_watch.ended_reads until the job drops it.
 */
#ifndef KVI_COORDINATOR_WATCH_READS_H
#define KVI_COORDINATOR_WATCH_READS_H

#include "cluster/coordinator/watch/watch.h"

typedef struct kvi_watch_read {
    kvi_list link;
    kvi_cluster_watch *watch; /* NULL: the read was canceled, and frees itself when it ends */
    const kvi_mem *mem;
    kvi_request request;
    size_t weight; /* estimated size in bytes; part of watch->flying while the read is in flight */
    bool ended;
    bool probes;              /* the get only tests that the replicas are reachable */
    kvi_wire_items_iter left; /* the entries of a page that the watch has not processed yet */
    uint8_t bytes[]; /* for a get, the key; for a page of a scan, the prefix and the position */
} kvi_watch_read;

void kvi_watch_reads_init(kvi_cluster_watch *w);

/** Starts the watch's next reads, or queues it if too many reads of watches are in flight. The
 *  watch itself must have no read in flight. May fail with KV_ENOMEM. */
int kvi_watch_reads_begin(kvi_cluster_watch *w) KVI_NODISCARD;

/** Frees a read, and cancels it if it has not ended. */
void kvi_watch_read_drop(kvi_cluster_watch *w, kvi_watch_read *read);
/** Frees or cancels all reads of the watch, and releases its permits to read. */
void kvi_watch_reads_drop(kvi_cluster_watch *w);

#endif
