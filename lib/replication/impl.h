/*
 * The parts of replication; see replication.h. For replication.c and tests.
 */
#ifndef KVI_REPLICATION_IMPL_H
#define KVI_REPLICATION_IMPL_H

#include "handoff/handoff.h"
#include "rebalance/incoming.h"
#include "rebalance/orphans.h"
#include "rebalance/purge.h"
#include "replication/replication.h"
#include "tombstones/gc.h"

struct kvi_replication {
    kvi_replica replica;
    kvi_handoff handoff;
    kvi_trees trees;
    kvi_exchange sync;
    kvi_gc collect;
    kvi_relay relay;
    kvi_incoming moves;
    kvi_orphans orphans;
    kvi_purge purge;
    kvi_timers timers;
    bool recount; /* the hints are to be counted again */
};

#endif
