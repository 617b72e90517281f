/*
 * Short forms of the calls with which many tests disturb and inspect a cluster of
 * support/sim_builder.h. They add no call and draw no random number, so they do not change the
 * schedule of a seed. A failed call ends the test.
 */
#ifndef KVT_SIM_SIMULATION_H
#define KVT_SIM_SIMULATION_H

#include "support/sim_builder.h"

/** Lets messages travel over connections, whose resets and refusals the senders report, as with TCP
 *  in a LAN. No store may be open yet. */
void kvt_use_connections(kv_sim *sim);

/** Cuts the link between two machines in both directions, or restores it. */
void kvt_cut_link(kv_sim *sim, unsigned a, unsigned b, bool cut);

/** Cuts the links between a machine and each of the first count machines, in both directions. If it
 *  is one of them, that includes the link to its own address. */
void kvt_cut_off(kv_sim *sim, unsigned machine, unsigned count);

/** Lists the members that a store knows in an array of this capacity, which need not be
 *  initialized. Returns their number, as kv_members() counts them. */
size_t kvt_members(kv *db, kv_member *members, size_t capacity);

/** Discards the output of kv_dump(), for a test that needs only its report. */
int kvt_discard(void *user, const void *data, size_t len);

#endif
