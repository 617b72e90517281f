/*
 * What a replica knows, as a witness, of writes that other nodes coordinate. The origin of a write
 * is the node where its client is. The origin names one or two witnesses. The coordinator offers
 * them the version that it has made, and writes its own copy once a witness has taken it. So if the
 * coordinator fails, the origin can learn from the witnesses whether the version exists, and have
 * another node finish the write.
 *
 * 1. A version that no witness has taken is in no store, unless the origin has promised not to
 *    retry the write at another coordinator (KEEP).
 * 2. A witness has either taken a write or promised never to take it. Neither ever changes to the
 *    other. If all witnesses have promised, the write was not done and never will be, so the origin
 *    may give it to another coordinator, under a new number.
 * 3. A witness keeps a *least number* for each origin, and forgets the writes below it. That is the
 *    lowest number that the origin still waits for, or a higher one if the witness has too many
 *    writes. For a write below it, the witness answers UNKNOWN: it neither takes the write nor
 *    promises anything.
 * 4. It also answers UNKNOWN for writes of an earlier session of the origin, and of nodes that are
 *    neither members nor clients with a session on this node (clients/client_session.h). The record
 *    of a client may be dropped when its session ends. Only a claim, which comes from the client
 *    itself, creates the record again. The new record covers only the writes since the new session
 *    began.
 * 5. Writes that were decided together are taken or refused together.
 *
 * All this is in memory only. Requests name the session of the witness that they are meant for. A
 * later session answers UNKNOWN without calling this module.
 *
 * The module does no I/O, and runs on the node's owner thread. offer.c calls it for each offer,
 * under the lock of the offer's keys.
 */
#ifndef KVI_REPLICA_WITNESS_H
#define KVI_REPLICA_WITNESS_H

#include "cluster/vclock/version_vector.h"
#include "cluster/wire/message.h"
#include "system/base/map.h"

#define KVI_WITNESS_WRITES_MAX 16384u             /* remembered writes of one origin */
#define KVI_WITNESS_BYTES_MAX  ((size_t)64 << 20) /* approximate memory for all origins */

typedef struct kvi_witness_offer {
    const kvi_wire_offered *writes;
    uint32_t count; /* at most KVI_WIRE_OFFERED_MAX */
} kvi_witness_offer;

enum kvi_witness_origin_kind { KVI_WITNESS_STRANGER, KVI_WITNESS_CLIENT, KVI_WITNESS_MEMBER };

/** Returns the relation of `node` to this node. For a client, sets *first to the number that its
 *  next write had when its session began. */
typedef enum kvi_witness_origin_kind kvi_witness_origin_kind_fn(void *user, uint64_t node,
                                                                uint64_t *first);

typedef struct kvi_witness {
    const kvi_mem *mem; /* borrowed */
    kvi_witness_origin_kind_fn *standing;
    void *user;
    kvi_map origins; /* node id -> the remembered writes of that origin */
    size_t bytes;    /* approximate size of the remembered writes */
    uint32_t sweep_at;
} kvi_witness;

void kvi_witness_init(kvi_witness *w, const kvi_mem *mem, kvi_witness_origin_kind_fn *standing,
                      void *user);
void kvi_witness_deinit(kvi_witness *w);

/** Answers a claim with TAKEN, or with NEVER, which promises that this witness will never take the
 *  write. Returns UNKNOWN if it cannot tell, or if there is no memory. */
enum kvi_wire_verdict kvi_witness_claim(kvi_witness *w, const kvi_wire_write_id *write);

/** Decides on an offer of these writes. 0: none of them is known, so the offer may be taken. TAKEN:
 *  the offer was taken before, and may be merged again. NOT_COVERED: another version of one of the
 *  writes was taken. NEVER, UNKNOWN: the offer is refused; *refused has a bit for each write that
 *  causes the refusal. */
unsigned kvi_witness_check_offer(kvi_witness *w, kvi_witness_offer offered, uint64_t *refused);

/** Records that the offer is taken, after kvi_witness_check_offer() has returned 0. KV_ENOMEM: it
 *  must not be taken. */
int kvi_witness_take(kvi_witness *w, kvi_witness_offer offered) KVI_NODISCARD;

/** Promises never to take these writes. Called when storing their objects has failed for good. */
void kvi_witness_reject(kvi_witness *w, kvi_witness_offer offered);

/** Marks these writes as unknown. Called when their objects may or may not have been stored. */
void kvi_witness_set_unknown(kvi_witness *w, kvi_witness_offer offered);

/** Returns true if a write was taken. Then *dot is its dot, and *context the context for the answer
 *  to its client, borrowed until the next call. */
bool kvi_witness_taken(kvi_witness *w, const kvi_wire_write_id *write, kvi_dot *dot,
                       kvi_slice *context);

#endif
