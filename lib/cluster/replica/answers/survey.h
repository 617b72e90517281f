/*
 * A survey tells an iterator (coordinator/pages/iteration.h) which keys of some partitions have a
 * value on this replica. One pass over the store serves all of these partitions, which are its
 * *cells*. The result is a list of *findings* in the order of (token, key).
 *
 * 1. Each key with a value is a finding, with the digest of its object. The finding includes the
 *    object itself only if the request marks its cell as `full`, and the object fits into the
 *    answer.
 * 2. The survey *passes* keys without the prefix, and keys whose values are all deleted or expired.
 *    A *mark* is a finding that only gives a position. A mark follows each long run of passed keys,
 *    so that a survey can end there.
 * 3. With KVI_WIRE_SURVEY_REGISTERS, each finding has a `gap`: the sum of the hashes of the deleted
 *    registers that were passed since the previous finding. If deleted registers follow the last
 *    finding of a cell, a mark ends the cell and carries their sum. So two replicas have the same
 *    findings exactly if they have the same registers. An expired value is a finding without its
 *    object, because the value counts as present until a tombstone is decided. The bytes of such a
 *    value do not count, because it is never sent.
 * 4. As with a vote (vote.h), a survey shows only durable registers, and is refused if its sender
 *    has an older ring document.
 * 5. A survey fails if a key cannot be read, or if it covers a cell that this node is not a replica
 *    of. So the absence of a finding means that the replica has no value.
 * 6. The work and the memory of a survey are bounded by the limits of its request. With
 *    KVI_WIRE_SURVEY_LEADS the last object may exceed the limits, so that the survey always makes
 *    progress.
 * 7. A reverse survey covers one token, and has its findings in descending order of their keys.
 * 8. A survey of one token reads only the keys that have the prefix, and precede `until`.
 * 9. A survey of one token also skips the runs of keys without a value that earlier surveys have
 *    found (port/tombstone_runs.h). Such a run counts as one key. But the voters of a strong
 *    keyspace must report the same marks, whichever runs they know. So in such a keyspace a run
 *    counts with the work and the sum of all its keys, and is skipped only if no mark would fall
 *    inside it.
 *
 * Runs on the node's owner thread, except that the store's executor may make the findings.
 */
#ifndef KVI_REPLICA_SURVEY_H
#define KVI_REPLICA_SURVEY_H

#include "cluster/port/tombstone_runs.h"
#include "cluster/replica/replica.h"
#include "cluster/vclock/object.h"

/* Most keys in the answer to a survey (an iterator's scan of a replica). */
#define KVI_SURVEY_LIMIT_MAX     16384u
/* Size of one item of the answer, without its key and object. */
#define KVI_SURVEY_FINDING_BYTES 24u

typedef struct kvi_survey {
    /** Called once after kvi_survey_begin(), never from inside it. Set by the caller. */
    void (*done)(struct kvi_survey *survey);
    /* The result. answer.findings borrows from `findings`, which the caller may take. */
    kvi_wire_survey_answer answer;
    kvi_buf findings;

    /* private */
    kvi_replica *replica;
    kvi_wire_survey ask; /* the request; its slices point into `asked` */
    kvi_buf asked;
    kvi_wire_items_iter cells; /* the requested partitions (cells) after the current one */
    uint64_t partition_next;
    uint64_t first, last; /* the token range of the current partition */
    bool full;            /* the current partition's objects are wanted, not only digests */
    bool ended;
    uint32_t keys;    /* number of keys found, not counting entries that only mark a position */
    uint32_t visited; /* number of entries that the scan has read from the store */
    /* Size that the answer's entries would have if each included its whole object. */
    uint64_t weight;
    uint64_t work, run; /* cost of the reading so far: in total, and since the last reported item */
    uint64_t gap;       /* sum of the hashes of deleted registers since the last reported item */
    uint64_t passed_token;
    kvi_buf passed; /* the key of the last deleted register that `gap` includes */
    kvi_object object;
    kvi_buf from, to, skip; /* keys in the engine's encoding (physical keys) */
    kvi_run_reader runs;
    kvi_store_scan scan;
    kvi_store_sync sync;
} kvi_survey;

/** Prepares to answer a SURVEY request, and copies the request. Fails with KV_EINVAL or KV_ENOMEM.
 *  The caller calls kvi_survey_deinit() also after a failure. */
int kvi_survey_init(kvi_survey *s, kvi_replica *r, const kvi_wire_survey *ask) KVI_NODISCARD;
/** Frees the memory of s. Must not be called between kvi_survey_begin() and `done`. */
void kvi_survey_deinit(kvi_survey *s);

void kvi_survey_begin(kvi_survey *s);

/** Computes the survey's result synchronously, on behalf of a node that has refused the survey.
 *  `page` is that node's answer to a SCAN of the survey's whole range. Unlike in a real survey, the
 *  Paxos registers in the page might not be durable. */
void kvi_survey_page(kvi_survey *s, const kvi_wire_scan_answer *page);

void kvi_survey_receive(kvi_replica *r, uint64_t from, const kvi_wire_message *m);

#endif
