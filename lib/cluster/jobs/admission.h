/*
 * Admission: lets the gets and writes of this node's clients begin only as fast as the cluster
 * completes them. The others wait here, at their origin, where they cost no other node anything.
 *
 * 1. Each request belongs to one lane (lane.h). Gets, writes, large writes and writes to strong
 *    keyspaces have a lane each, so that a kind that is slow by nature holds up no other.
 * 2. The requests of a lane begin in the order in which they came. Its window limits those in
 *    flight, and in a flood so does its depth (depth.h).
 * 3. A waiting request ends with KV_EBUSY when too little of its time-out is left.
 *    Nothing of it was sent or written.
 * 4. A request that waits for members that cannot be reached gives up its place, so that requests
 *    for other keys go on. So do a few that are slow although no link has a queue, because a member
 *    may have failed that is not suspected yet.
 * 5. A running request takes several times the memory of a waiting one. So requests also wait while
 *    those of their lane exceed its share of the memory budget (kvi_jobs_share()).
 * 6. The shares of all modules add up to more than the budget, because few are used at once. If the
 *    cache has given way and the budget is still used up, the shares of requests shrink.
 *    A lane without a running request always admits one, so nothing waits for ever.
 * 7. A write puts several copies into the queue of a link, and the gets behind them shrink their
 *    window although they cost little. So while gets wait and a link has a queue, no greater part
 *    of the writes is admitted than of the gets. A lane of rare writes may always run one.
 *
 * Scans are not admitted here: an iterator has only a few pages in flight.
 *
 * Step functions of the node's owner thread.
 */
#ifndef KVI_JOBS_ADMISSION_H
#define KVI_JOBS_ADMISSION_H

#include "cluster/jobs/job.h"

/** A write of this many bytes or more is large. */
#define KVI_ADMISSION_LARGE_BYTES (16u << 10)

/** Returns the memory that the running requests of one lane may take now (5, 6). The forwarded
 *  writes that run have the same share, and so have those that wait. */
size_t kvi_admission_share(const kvi_jobs *jobs);

/** Returns true if a link has a long queue, or had one so recently that the requests of the lane
 *  may have made a new one. A receipt shows that only after it has passed through. */
bool kvi_admission_expects_queue(const kvi_cluster *c, const kvi_lane *lane);

/** KV_OK: the request may begin now. KVI_PENDING: it waits, and is then started by jobs->restart or
 *  finished. KV_EBUSY, KV_ENOMEM: it is refused. */
int kvi_admission_ask(kvi_jobs *jobs, kvi_request *request) KVI_NODISCARD;

#endif
