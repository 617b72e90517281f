/*
 * Makes the next commit from the requests that wait at a sequencer (commit_log.h, from "Requests"
 * to "Transactions").
 *
 * Conditions are evaluated on this node's copy of the data, to which the previous commit is already
 * applied. If a read needs the disk, a storage job continues the work. So kvi_admission_run() uses
 * only this struct and the engine, and may run on any thread.
 */
#ifndef KVI_COMMITS_ADMISSION_H
#define KVI_COMMITS_ADMISSION_H

#include "cluster/commits/commit.h"
#include "cluster/commits/priority.h"
#include "cluster/commits/recent.h"
#include "engine/lsm/lsm.h"

/** A request that would make a commit larger than this waits for the next commit, unless it is the
 *  commit's first request. */
#define KVI_COMMIT_USUAL_BYTES ((size_t)384 << 10)

/** The requests of one SUBMIT message. */
typedef struct kvi_submission {
    kvi_list link;
    uint64_t from, id, arrived_ns;
    bool replaced; /* the origin has resent these requests; owner thread only */
    /* The first request in `rest` is admitted only while `after` equals the id of the last admitted
     * request from the same member (that member's slot). */
    uint64_t after;
    /* How long the sending node gets priority on a key after a conflict on that key. */
    uint64_t hold_ns;
    kvi_slice rest; /* the requests that are not admitted yet, in `bytes` */
    size_t size;    /* the size of this struct, including `bytes` */
    uint8_t bytes[];
} kvi_submission;

typedef struct kvi_admission {
    kvi_lsm *lsm;
    kvi_recent_writes recent;
    uint64_t recent_id; /* id of the last commit whose writes are in `recent` */
    kvi_priority priority;
    /* The caller sets the next three fields before kvi_admission_run(). */
    kvi_list submissions;
    uint64_t now_ns;
    /* The error message with which puts are refused on a full disk; NULL: there is disk space. */
    const char *full;
    /* The commit that is being built. */
    kvi_commit_summary summary;
    kvi_buf bytes, slots, value;
    kvi_expiries expiries;
    uint32_t entries;
    bool more; /* some requests were postponed for the next commit */
    /* When to retry a request that was delayed because another node's requests have priority;
     * UINT64_MAX: none. */
    uint64_t retry_ns;
} kvi_admission;

void kvi_admission_init(kvi_admission *a, const kvi_mem *mem, kvi_budget *budget, kvi_lsm *lsm);
void kvi_admission_deinit(kvi_admission *a);

/** Begins to build a commit with the summary `next`. next->slots and next->expiries must still be
 *  those of the previous commit. Returns KV_OK or KV_ENOMEM. */
int kvi_admission_begin(kvi_admission *a, const kvi_commit_summary *next) KVI_NODISCARD;
/** Removes a member's slot (the id of its last request), given its offset in a->slots. */
void kvi_admission_drop_slot(kvi_admission *a, size_t at);

/** Adds the waiting requests to the commit, keeping the order of each sending node's requests.
 *  Returns KVI_AGAIN if memory_only is set and a read needs the disk; then call again without
 *  memory_only. After KV_ENOMEM, the commit must be abandoned. */
int kvi_admission_run(kvi_admission *a, bool memory_only) KVI_NODISCARD;

/** Finishes building the commit, and sets *out to it. Fails with KV_ENOMEM. */
int kvi_admission_finish(kvi_admission *a, kvi_budget *budget, kvi_commit **out) KVI_NODISCARD;
/** Abandons the commit. If the commit has entries, the set of recent writes (recent.h) is cleared,
 *  because the set includes the writes of those entries. */
void kvi_admission_abandon(kvi_admission *a);

#endif
