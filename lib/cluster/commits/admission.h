/*
 * Makes the next commit from the requests that wait at a sequencer (commit_log.h, 4 to 6).
 *
 * It reads the copy, which has the previous commit. If a read needs the disk, a job continues the
 * work. So kvi_admission_run() uses only this struct and the engine, and may run on any thread.
 */
#ifndef KVI_COMMITS_ADMISSION_H
#define KVI_COMMITS_ADMISSION_H

#include "cluster/commits/commit.h"
#include "cluster/commits/priority.h"
#include "cluster/commits/recent.h"
#include "engine/lsm/lsm.h"

/** A commit takes no request that would make it larger than this, except as its first. */
#define KVI_COMMIT_USUAL_BYTES ((size_t)384 << 10)

/** The requests of one SUBMIT message. */
typedef struct kvi_submission {
    kvi_list link;
    uint64_t from, id, arrived_ns;
    bool replaced;    /* only the owner thread uses this */
    uint64_t after;   /* the value of the slot that the first of `rest` follows */
    uint64_t hold_ns; /* the time of a claim of this origin */
    kvi_slice rest;   /* the requests that are not admitted yet, in `bytes` */
    size_t size;      /* of this struct with its bytes */
    uint8_t bytes[];
} kvi_submission;

typedef struct kvi_admission {
    kvi_lsm *lsm;
    kvi_recent_writes recent;
    uint64_t recent_id; /* `recent` ends with the commit that has this id */
    kvi_priority priority;
    /* The caller sets these before a run. */
    kvi_list submissions;
    uint64_t now_ns;
    const char *full; /* the error detail for puts; NULL: there is disk space */
    /* The commit. */
    kvi_commit_summary summary;
    kvi_buf bytes, slots, value;
    kvi_expiries expiries;
    uint32_t entries;
    bool more;         /* requests were left for the next commit */
    uint64_t retry_ns; /* when a request that waits for a claim is due; UINT64_MAX: none waits */
} kvi_admission;

void kvi_admission_init(kvi_admission *a, const kvi_mem *mem, kvi_budget *budget, kvi_lsm *lsm);
void kvi_admission_deinit(kvi_admission *a);

/** Begins the commit `next`, whose slots and expiries are still those of the previous one.
 *  KV_ENOMEM. */
int kvi_admission_begin(kvi_admission *a, const kvi_commit_summary *next) KVI_NODISCARD;
/** Removes a slot, by its offset in a->slots. */
void kvi_admission_drop_slot(kvi_admission *a, size_t at);

/** Admits the requests whose turn it is. KVI_AGAIN: memory_only is set, and a read needs the disk;
 *  call it again without. KV_ENOMEM: the commit must be abandoned. */
int kvi_admission_run(kvi_admission *a, bool memory_only) KVI_NODISCARD;

/** Completes the commit. KV_ENOMEM. */
int kvi_admission_finish(kvi_admission *a, kvi_budget *budget, kvi_commit **out) KVI_NODISCARD;
/** Gives up the commit. If it has entries, the recent writes are forgotten. */
void kvi_admission_abandon(kvi_admission *a);

#endif
