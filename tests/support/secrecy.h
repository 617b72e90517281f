/*
 * Gives the stores of a simulation keys, changes them, and checks what encryption promises. The
 * process aborts, and prints the seed, if
 *
 * 1. a nonce is used twice with one secret, by any machines and on any copies of a disk;
 * 2. a marked key or value, or a store's key, is written to a disk or to the event log, once a
 *    store was opened with a key there. The values of kvt_value_fill() are always marked.
 *
 * Of the seeds 2n - 1 and 2n, one has keys. ENCRYPT=all or ENCRYPT=none overrides that. A third of
 * these runs begin with a plain store, and convert it. Two keys take turns, so that both together
 * open any earlier copy.
 *
 * The state is global, because it spans all machines. Outside a run with keys, no function has an
 * effect. One run, and one thread, at a time.
 */
#ifndef KVT_SUPPORT_SECRECY_H
#define KVT_SUPPORT_SECRECY_H

#include "engine/crypt/crypt.h"
#include "sim/sim_env.h"

/** Returns whichever of this seed and its neighbour has keys. */
uint64_t kvt_secrecy_seed(uint64_t seed);

void kvt_secrecy_begin(uint64_t seed);
void kvt_secrecy_end(void);
bool kvt_secrecy_is_on(void);

/** Marks a key or value. On a disk it is found by 8 bytes in a row that are not 0. */
void kvt_secrecy_mark(kvi_slice bytes);

/** With a chance of one in one_in, lets the next sessions ask for another key. Does nothing while a
 *  change is not settled. */
void kvt_secrecy_change(uint64_t one_in);

/** Notes that the store has got its key, so later sessions have no other. */
void kvt_secrecy_settle(void);

/** Returns the keys of the next session. */
kvi_crypt_keys kvt_secrecy_keys(void);
/** Returns keys that open the store and its copies at any time of the run. */
kvi_crypt_keys kvt_secrecy_all_keys(void);

/** Starts the checks at a machine, if keys has one. Also sets the keys in o, unless it is NULL. */
void kvt_secrecy_apply(kvi_sim_env *env, kvi_crypt_keys keys, kv_options *o);

#endif
