/*
 * Forwards the writes of this node to a primary that runs release 0.5.0 (see upgrade.h).
 *
 * 1. A FORWARD is repeated only to the same session of the same node, which executes each sequence
 *    number at most once. That node tracks only the last KVI_DEDUP_NUMBERS numbers, so fewer than
 *    that many may be in use.
 * 2. The node may answer that it has not executed the write, and never will. The request then
 *    begins again without that node, unless any other node would refuse the write too.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_UPGRADE_FORWARD_H
#define KVI_UPGRADE_FORWARD_H

#include "cluster/coordinator/upgrade/upgrade.h"

/** Forwards a write to a primary that runs release 0.5.0, if necessary. Implements
 *  kvi_coordinator.divert. */
bool kvi_upgrade_forward(kvi_coordinator *c, kvi_request *request, const kvi_preflist *list,
                         uint64_t deadline_ns);
void kvi_upgrade_take_answer(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                             const kvi_wire_forward_answer *answer);

#endif
