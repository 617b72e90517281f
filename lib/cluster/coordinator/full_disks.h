/*
 * Which nodes have no disk space for a put, and whether a put can succeed without them.
 *
 * A put that one replica stores and the others refuse is uncertain. So the coordinator refuses a
 * put with KV_ENOSPC before it writes anything, if it can tell that too many disks are full.
 *
 * 1. A node is a *suspect* from when it has failed to store a write until it says that it has
 *    space. If the other nodes suffice for a put, the put goes on at once.
 * 2. Otherwise the put is *checked*: its nodes are asked with DISK. Only answers that arrive after
 *    the check has begun count. So outdated reports never refuse a put.
 * 3. A node finds its answer by a *trial*: a write that the engine admits like a put, and that
 *    leaves no key.
 * 4. A put is refused if w cannot be reached without the full nodes. A fallback replica can replace
 *    a dead primary, but never a full one (write_replicate.h, 6).
 * 5. A node that does not answer in time counts as having space.
 * 6. Concurrent puts share the questions and the trials: at most one question to each node, and one
 *    trial at this node, are in flight.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_FULL_DISKS_H
#define KVI_COORDINATOR_FULL_DISKS_H

#include "cluster/identity/record.h"
#include "cluster/jobs/job.h"
#include "cluster/jobs/preflist.h"

/* A put waits at most this long for the nodes' answers about their disk space, and at most half of
 * its remaining time. */
#define KVI_DISK_CHECK_NS (2 * KVI_SECOND_NS)

typedef struct kvi_full_disks {
    kvi_jobs *jobs;
    kvi_map nodes; /* node -> what is known of its disk */
    uint32_t suspects;
    uint64_t answers; /* number of DISK answers accepted so far */
    kvi_list checks;  /* the checks that wait for answers */
    bool trying;      /* a local trial write, which tests for disk space, is in progress */
    uint8_t key[KVI_RECORD_KEY_LEN];
    kvi_store_put puts[2];
    kvi_store_write trial;
} kvi_full_disks;

/** The state of one put's check for disk space. The owner zeroes it before use. */
typedef struct kvi_disk_check {
    kvi_job *job;      /* the job to wake when a node answers; NULL: no check is in progress */
    kvi_list link;     /* in kvi_full_disks.checks */
    uint64_t since;    /* value of kvi_full_disks.answers when the check began */
    uint64_t until_ns; /* when the check ends; 0: it has not begun */
    bool rejected;     /* set by the owner: the witnesses have failed to store the put */
} kvi_disk_check;

typedef struct kvi_disk_put {
    kvi_job *job;
    const kvi_preflist *preflist;
    uint32_t flags; /* the request's flags */
    uint64_t deadline_ns;
} kvi_disk_put;

void kvi_full_disks_init(kvi_full_disks *d, kvi_jobs *jobs);
/** Frees the memory of d. No check and no effect may be in progress. */
void kvi_full_disks_deinit(kvi_full_disks *d);

/** Records that a node, which may be this one, has failed to store a write. */
void kvi_full_disks_suspect(kvi_full_disks *d, uint64_t node);
bool kvi_full_disks_is_suspect(const kvi_full_disks *d, uint64_t node);

/** Returns true if the put can reach w without the suspects. */
bool kvi_full_disks_suffice(const kvi_full_disks *d, const kvi_disk_put *put);

void kvi_full_disks_receive(kvi_full_disks *d, uint64_t from, const kvi_wire_disk *m);

/** Begins or continues the check of disk space for a put. KV_OK: the put may go on. KVI_PENDING:
 *  the job is woken later. KV_ENOSPC: w cannot be reached without the full nodes. KV_EUNAVAILABLE:
 *  the witnesses have failed to store the put, but another coordinator may succeed. */
int kvi_disk_check_step(kvi_full_disks *d, kvi_disk_check *check, const kvi_disk_put *put)
    KVI_NODISCARD;

static inline void kvi_disk_check_end(kvi_disk_check *check)
{
    if (check->job)
        kvi_list_remove(&check->link);
    check->job = NULL;
}

#endif
