/*
 * The votes of this replica on registers (register.h): the answers to the proposers of a strong
 * keyspace, which are the nodes that clients send their requests to (strong/strong.h).
 *
 * 1. Accepted versions are durable before any answer shows them, whatever durability the client has
 *    asked for. No crash breaks a promise that was answered: the promise is durable, or later
 *    sessions refuse all ballots up to it (ballot_floor.h).
 * 2. A replica votes only on keys that the ring document known here, or its target, assigns to it,
 *    and only for proposers that know the same document or a newer one. So after every old owner
 *    has adopted a plan, no write is decided without the new owners (rebalance/incoming.h).
 * 3. A register that cannot be read has no vote: the replica may have forgotten a promise. The
 *    proposer of this node regains it (`regains`), after a generation has begun here that is
 *    above every promise (repair/table_repair_registers.h).
 * 4. This replica refuses the ballots of earlier generations (generations.h,
 *    kvi_register_first_of()). Tombstones are removed at the beginning of a generation. So a late
 *    message cannot bring back what was deleted.
 * 5. A full disk refuses versions with a value. From then on it also refuses the promises for puts,
 *    until it takes one again. So a put fails with KV_ENOSPC before anything is proposed.
 *    Exception: it takes a version without which a key cannot move (`needed`), because only the
 *    move frees its disk. It takes one without which a key cannot be read (`awaited`) while it
 *    lends its reserve (update.h, 7). Deletes need the rest.
 * 6. While the votes in progress take a quarter of the memory budget, this replica refuses further
 *    ones with KV_EBUSY, and their proposers ask again. It takes versions up to three
 *    eighths, so that writes which have their promises end first. If the cache has given way and
 *    the budget is still nearly used up, both shares shrink to a quarter.
 * 7. While another proposer has the guard of a register, this replica refuses promises (guards.h).
 *
 * Step functions of the node's owner thread.
 */
#ifndef KVI_REPLICA_VOTE_H
#define KVI_REPLICA_VOTE_H

#include "replica/register.h"
#include "replica/replica.h"

/** A request of a proposer, with the answer. All that it points to belongs to the caller, and stays
 *  unchanged until `done` has begun. */
typedef struct kvi_vote {
    uint32_t space;
    uint64_t epoch; /* of the proposer's ring document */
    uint64_t token;
    kvi_slice key;
    kvi_paxos_request request; /* the value of an ACCEPT is an encoded version with its history */
    int64_t expired_ms;        /* the answer omits a value that has expired by then; 0: none */
    kvi_guard_wish guard;      /* of a PREPARE */
    bool brief;                /* a READ that needs only the ballot */
    bool bare;                 /* a READ that needs no value */
    bool puts;                 /* a PREPARE of a put */
    bool needed;               /* an ACCEPT that a move waits for */
    bool awaited;              /* an ACCEPT that the answer to a request waits for */
    bool regains; /* an ACCEPT of this node's proposer that replaces a register that was lost */

    /* The answer. The value is valid until `done` returns. */
    int err; /* not KV_OK: there is no vote */
    kvi_paxos_answer answer;
    uint8_t durability;

    /** Called once, never from inside kvi_vote_begin(). */
    void (*done)(struct kvi_vote *vote);
    void *user;

    /* private */
    kvi_replica *replica;
    const kvi_mem *mem;
    uint64_t hash; /* of the register, for promises.h */
    kvi_update update;
    kvi_object proposed;
    kvi_buf physical, value;
    kvi_store_read read;
    bool updates; /* update is initialized */
    bool counted; /* in kvi_replica.voting */
} kvi_vote;

/** Prepares an empty vote. The caller sets the fields of the request. mem: that of r, or an arena
 *  over it. */
void kvi_vote_init(kvi_vote *v, kvi_replica *r, const kvi_mem *mem);
/** Not while the vote is in progress. */
void kvi_vote_deinit(kvi_vote *v);

/** Starts to vote. On failure `done` is not called: KV_EBUSY (the proposer has to learn of a newer
 *  ring document), KV_EUNAVAILABLE (this node need not store the key), KV_EINVAL, KV_ENOMEM. */
int kvi_vote_begin(kvi_vote *v) KVI_NODISCARD;

/** Handles a REGISTER request of another node. */
void kvi_vote_receive(kvi_replica *r, uint64_t from, const kvi_wire_register *m);
/** Handles a REGISTER request of this node's own proposer, which gets the answer later. On failure
 *  it gets none. Errors: see kvi_vote_begin(); KV_EBUSY also if there are too many requests.
 *  regains: see kvi_vote. No other node may ask for it, because its message may be late. */
int kvi_vote_request(kvi_replica *r, const kvi_wire_register *m, bool regains) KVI_NODISCARD;

#endif
