/*
 * A guard is a proposer's short hold on a register, which keeps proposers from duelling. A proposer
 * needs one round trip between its promises and its proposal, and any other promise in that time
 * makes the proposal fail. A write that was proposed and interrupted knows its outcome only when
 * some later version is decided. If distant proposers keep interrupting each other, no version is
 * decided. So an interrupted write asks for a guard in its PREPARE (strong/strong.h).
 *
 * 1. While a register is guarded, this replica refuses the promises of other proposers. Paxos lets
 *    a voter refuse any request, and a guard only causes refusals. So safety depends neither on
 *    guards nor on their clocks, and a restart may lose them.
 * 2. A proposer with a lower rank takes the guard over. All voters compare the same ranks, so the
 *    same proposer gets the guard at every voter.
 * 3. A proposer gets the guard even if its ballot is too low. The refusal reports the promised
 *    ballot, and the guard keeps that promise from rising, so the proposer's next attempt succeeds.
 * 4. A guard ends with the proposal of its owner, or after the time that the owner has asked for.
 *    So a proposer that fails delays the others by at most KVI_GUARD_MAX_NS.
 * 5. If KVI_GUARDS_MAX registers are guarded, further ones get no guard.
 *
 * Registers are identified by a hash with a secret seed. The module does no I/O. Times are
 * monotonic.
 */
#ifndef KVI_REPLICA_GUARDS_H
#define KVI_REPLICA_GUARDS_H

#include "system/base/base.h"

#define KVI_GUARDS_MAX   64u
#define KVI_GUARD_MAX_NS (2 * KVI_SECOND_NS)

/** A proposer's request for a guard: a period in which the voter refuses other proposers of the
 *  register. */
typedef struct kvi_guard_wish {
    uint64_t rank;
    uint64_t hold_ns; /* how long voters should refuse rival proposers; 0: not at all */
} kvi_guard_wish;

typedef struct kvi_guard {
    uint64_t hash, owner, rank, until_ns;
} kvi_guard;

/** The guards of all registers. A zeroed struct has none. */
typedef struct kvi_guards {
    uint64_t until_ns; /* when the last guard ends */
    kvi_guard slots[KVI_GUARDS_MAX];
} kvi_guards;

/** Checks whether a proposer may get a promise. Returns false if another proposer keeps its guard
 *  (exclusive hold) on the register. Otherwise grants the guard that `wish` asks for, if any. */
bool kvi_guards_admit(kvi_guards *g, uint64_t hash, uint64_t proposer, kvi_guard_wish wish,
                      uint64_t now_ns) KVI_NODISCARD;

void kvi_guards_end(kvi_guards *g, uint64_t hash, uint64_t proposer, uint64_t now_ns);

#endif
