/*
 * The test's end of serial_protocol.h: clusters of real processes (nodes.h) whose members run
 * serial_worker.c.
 */
#ifndef KVT_INTEGRATION_SERIAL_MEMBERS_H
#define KVT_INTEGRATION_SERIAL_MEMBERS_H

#include "integration/processes/nodes.h"
#include "integration/processes/serial_protocol.h"

/** Like procs_new(), for a KV_SERIALIZABLE cluster with the default budget, durability, threads and
 *  transport. */
procs *serial_new(unsigned count);

/** Waits until the running members, which are so many, are all in the ring and have their share. */
void serial_await_ring(procs *m, unsigned count);

/** Like procs_ask(). */
void serial_ask(procs *m, unsigned node, const serial_step *step, procs_done *done, void *user);

/** Returns the outcome in an answer. It is valid until the next call. */
const serial_outcome *serial_outcome_of(const procs_answer *a);

/** Makes a step that must succeed, and returns like serial_outcome_of(). */
const serial_outcome *serial_call(procs *m, unsigned node, const serial_step *step);

#endif
