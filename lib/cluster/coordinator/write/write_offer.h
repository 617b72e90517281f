/*
 * The offer of a write: sends a new version to its witnesses (replica/witness.h) before it is
 * stored here, and tells write.c what follows from their answers. write.h has the reason.
 *
 *   take_version -> begin -> check: OPEN -> send -> check ...
 *                                   TAKEN
 *                                   UNANSWERED -> waive, once the origin has agreed
 *                                   REFUSED -> retry -> take_version ...
 *                                   OVERRULED
 *
 * 1. The version is stored here when the first witness has taken it, or when the origin has
 *    promised never to retry the write elsewhere. From then on everything is as without witnesses.
 * 2. A witness refuses the version if the witness holds a version that neither the new one covers
 *    nor the client has seen. If all witnesses have refused, none will ever take the version, and
 *    the write is decided again, based on the versions that they hold. After a second refusal, they
 *    are asked to store the write as a sibling instead. A last-write-wins version always gets a new
 *    stamp instead.
 * 3. A witness *bars* a write if it has promised never to take it. If all witnesses do, the origin
 *    has given the write to another node, so it is refused here.
 * 4. If the witnesses do not answer, the origin is asked never to retry the write elsewhere. Other
 *    writes of the same key then wait no longer. Their versions get new actors, so that they do not
 *    cover the unanswered version, which a witness may have taken.
 * 5. The offer pins the keys against tombstone collection until the version is stored here
 *    (kvi_gc_hold_begin()). So if a collection begins meanwhile, the version remains valid in the
 *    new generation.
 * 6. The first witness of a direct write is its arbiter (origin_direct.c). Its refusal is final.
 * 7. If one witness has refused a put and the other is silent, the put cannot be decided again: the
 *    silent one may have shown it to a reader. So the put keeps its dot. When it is stored without
 *    a witness, its version vector is extended to cover the object that the refusing witness has
 *    reported. Concurrent puts must not cover each other in this way, because no value would
 *    remain. So the reported object must lack the put, and must include all that this node has
 *    stored. A majority has then had exactly that state. Such states are totally ordered, and so
 *    are the puts that cover them. Otherwise the put becomes a sibling. A restart may lose a state,
 *    so the reporting witness must have run since the round began. A restart of any other node does
 *    not matter, because it is not part of that majority.
 * 8. Under backpressure a witness may delay or drop offers for seconds, and this node may lack the
 *    last value for the same reason. Stored without a witness, a put without a context would then
 *    become a sibling of that value. So silent witnesses are *probed*, and awaited for as long as
 *    they respond. A witness that does not answer the probes is given up after the usual time.
 */
#ifndef KVI_COORDINATOR_WRITE_OFFER_H
#define KVI_COORDINATOR_WRITE_OFFER_H

#include "cluster/coordinator/write/write_decide.h"
#include "system/base/retry.h"

enum kvi_offer_result {
    KVI_OFFER_OPEN,       /* answers are still awaited */
    KVI_OFFER_TAKEN,      /* a witness has taken the version, so it may be stored here */
    KVI_OFFER_UNANSWERED, /* the witnesses are silent: ask the origins not to retry elsewhere */
    KVI_OFFER_REFUSED,    /* all witnesses have refused the version */
    KVI_OFFER_OVERRULED   /* the first primary has refused a direct write: no further offer */
};

typedef struct kvi_offer_witness {
    uint8_t verdict;   /* enum kvi_wire_verdict; 0: no answer yet */
    bool held;         /* the witness has the version with the requested durability */
    uint64_t alive_ns; /* when the witness last answered a liveness probe; 0: never */
} kvi_offer_witness;

typedef struct kvi_write_offer {
    kvi_job *job;
    const kvi_write_request *request;
    kvi_decision *decision;

    uint8_t witness_count; /* 0: the write needs no offer */
    bool may_commit;       /* a witness has the version, or the offer was waived: store it */
    bool forced;     /* witnesses must take the version, as a sibling of theirs if necessary */
    uint32_t held;   /* number of keys that are pinned against tombstone collection */
    uint32_t rounds; /* number of versions that were offered, and that a witness may have seen */

    kvi_write_objects version;
    kvi_buf writes; /* kvi_wire_offered items: the writes in the version */
    uint32_t writes_count;

    /* The state of the current round, that is, of the offer of one version: */
    kvi_offer_witness witnesses[KVI_WIRE_WITNESSES]; /* indexed like request->ask.witnesses */
    kvi_write_objects theirs; /* the conflicting objects that refusing witnesses have sent */
    /** A bit for each write in the version that some witness, or every witness, has promised never
     *  to take. */
    uint64_t barred_by_any, barred_by_all;
    bool outdated;      /* a witness is in a later tombstone generation, and needs a new offer */
    bool origins_asked; /* the witnesses were silent, so the origins were asked not to retry */
    /* Number of objects at the start of `theirs` that the version may replace if it is stored
     * without a witness (kvi_write_offer_replace_theirs()). */
    uint32_t reported;
    bool extended; /* the stored version vector was extended beyond the one that was offered */
    /** The session id, at the start of the round, of the primary that becomes the second witness if
     *  the first is silent. */
    uint64_t spare_session_id;
    bool spare_restarted; /* that second witness has restarted, so it may have lost writes */
    uint64_t begun_ns;
    kvi_retry resend;
    uint64_t sending_ns;    /* estimated time to transmit the version to the witnesses */
    uint64_t unanswered_ns; /* when the witnesses count as silent (KVI_OFFER_UNANSWERED) */
    uint64_t probe_ns;      /* when the silent witnesses are probed next */
} kvi_write_offer;

/** Initializes *o, which must be zeroed. Allocates nothing. */
void kvi_write_offer_init(kvi_write_offer *o, kvi_decision *decision);
/** Frees the memory of an offer. kvi_write_offer_release() must have unpinned its keys. */
void kvi_write_offer_deinit(kvi_write_offer *o);

static inline bool kvi_write_offer_is_needed(const kvi_write_offer *o)
{
    return o->witness_count > 0 && !o->may_commit;
}

/* --- in the update that makes the version ----------------------------------------------------- */

/** Returns the tombstone generation of the objects that refusing witnesses have sent. */
static inline uint64_t kvi_write_offer_their_generation(const kvi_write_offer *o)
{
    return o->theirs.count > 0 ? o->theirs.generation : KVI_GENERATION_FRESH;
}

/** Merges into u the objects that witnesses have sent when they refused the previous version. */
int kvi_write_offer_merge_theirs(const kvi_write_offer *o, kvi_update *u) KVI_NODISCARD;
/** Returns true if err means that the witnesses' objects predate a tombstone collection. It then
 *  drops these objects, so that the next update runs without them. */
bool kvi_write_offer_drop_outdated(kvi_write_offer *o, int err);

static inline void kvi_write_offer_clear_writes(kvi_write_offer *o)
{
    kvi_buf_clear(&o->writes);
    o->writes_count = 0;
}

/** Adds the id, the dot and the context of a write to the offer's list of writes. KV_ENOMEM. */
int kvi_write_offer_add_write(kvi_write_offer *o, const kvi_decision *d) KVI_NODISCARD;
/** Copies the objects of u as the version to offer, and stops u from storing them. KV_ENOMEM. */
int kvi_write_offer_take_version(kvi_write_offer *o, kvi_update *u) KVI_NODISCARD;

/* --- a round ---------------------------------------------------------------------------------- */

void kvi_write_offer_begin(kvi_write_offer *o);

/** Returns true if each witness that has answered has failed to store the version. */
static inline bool kvi_write_offer_none_could_store(const kvi_write_offer *o)
{
    return (o->barred_by_any & o->barred_by_all) == UINT64_MAX;
}

/** Returns the offer's state, from the witnesses' answers so far and the timers. Sends nothing. If
 *  `skip` is set, a refusal by all witnesses counts as KVI_OFFER_UNANSWERED. */
enum kvi_offer_result kvi_write_offer_check(kvi_write_offer *o, bool skip) KVI_NODISCARD;
/** Sends the offers that are due, and schedules the job for the next check. `blind` says that no
 *  write in the version has a context. */
void kvi_write_offer_send(kvi_write_offer *o, bool blind);
/** Records a witness's answer, which may arrive after the round has ended. Returns false if it is
 *  ignored; otherwise sets *witness to the index of the witness. */
bool kvi_write_offer_receive(kvi_write_offer *o, uint64_t from, const kvi_wire_offer_answer *answer,
                             unsigned *witness);
void kvi_write_offer_note_alive(kvi_write_offer *o, uint64_t from);

/* --- after a round ---------------------------------------------------------------------------- */

/** Lets the version be stored without a witness, because all its origins have promised not to retry
 *  their writes elsewhere. */
static inline void kvi_write_offer_waive(kvi_write_offer *o)
{
    o->may_commit = true;
}

/** Adds a second witness after the first has stayed silent, and extends the wait. `out` is the
 *  request's array of witnesses. Returns false if no primary is available. Use it only for a write
 *  of this node's own client: a remote origin would not know of the added witness, and could retry
 *  the write without asking it. */
bool kvi_write_offer_add_witness(kvi_write_offer *o, kvi_wire_witness *out);
/** Extends the version vector of item `index` to cover the object that a refusing witness has
 *  reported, so that the put replaces it and does not become its sibling. Does nothing unless a
 *  majority of the primaries has stored exactly that object. Called in the update that stores the
 *  version. */
int kvi_write_offer_replace_theirs(kvi_write_offer *o, const kvi_update *u, uint32_t index,
                                   kvi_object *version) KVI_NODISCARD;

/** Makes later writes avoid the first witness of a direct write, if it was silent in this round. */
void kvi_write_offer_avoid_arbiter(const kvi_write_offer *o);

/** After KVI_OFFER_REFUSED: true if some witness will never take the write with this index. */
static inline bool kvi_write_offer_any_bars(const kvi_write_offer *o, unsigned index)
{
    return o->barred_by_any >> index & 1;
}

/** After KVI_OFFER_REFUSED: true if no witness will ever take the write with this index. */
static inline bool kvi_write_offer_all_bar(const kvi_write_offer *o, unsigned index)
{
    return o->barred_by_all >> index & 1;
}

/** Prepares for the next version after a refusal. If `kept` is set, the origin has promised not to
 *  retry the write elsewhere, so the next version needs no witnesses. */
void kvi_write_offer_retry(kvi_write_offer *o, bool kept);
/** Lets tombstone collection touch the keys again, because the version is in this node's store, or
 *  never will be. */
void kvi_write_offer_release(kvi_write_offer *o);
/** Frees the objects, when no further version will be offered or stored. */
void kvi_write_offer_shrink(kvi_write_offer *o);

#endif
