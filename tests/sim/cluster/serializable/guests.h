/*
 * The guests of the serializable swarm: stores with KV_CLIENT, on the machines after those of the
 * nodes. The clients (clients.h) use them like nodes.
 *
 * 1. A guest is closed, or vanishes with its snapshots, transactions and requests. A new one takes
 *    its place. That is no fault, so it also happens in a calm run.
 * 2. Where the plan has such faults, a guest is paused, or loses its links to some of the nodes.
 * 3. Half of the guests know the mode from their options. In a few seeds they also listen. A node
 *    then notices only by their silence that they have vanished, which takes minutes.
 */
#ifndef KVT_SIM_SERIALIZABLE_GUESTS_H
#define KVT_SIM_SERIALIZABLE_GUESTS_H

#include "sim/cluster/serializable/clients.h"

typedef struct serial_guests {
    serial_clients *clients; /* borrowed; it has their stores */
    kvt_rng rng;
    uint64_t due_ns; /* of the next step */
    bool listen;
    uint64_t lives, vanished;
} serial_guests;

void serial_guests_init(serial_guests *g, serial_clients *clients);

bool serial_guests_is_due(const serial_guests *g);
/** Replaces a guest, or begins or ends one of its faults. */
void serial_guests_step(serial_guests *g);
/** Opens the guests that do not run, and resumes those that are paused. */
void serial_guests_recover(serial_guests *g);

/** Lets all guests vanish. Each first opens a snapshot, an iterator and a transaction. */
void serial_guests_vanish(serial_guests *g);
/** Waits until no node holds anything for a guest, and otherwise reports a violation and returns
 *  false. The guests have vanished, and the clients have ended their operations and watches. */
bool serial_guests_leave_nothing(serial_guests *g);

#endif
