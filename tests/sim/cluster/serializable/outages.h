/*
 * The faults of a KV_SERIALIZABLE cluster under the program of a single writer
 * (single_writer/program.h). They come one after the other, and begin at any moment of a call.
 *
 * 1. Most of them hit the member to which the writer has last sent the most messages.
 * 2. A program takes little virtual time. So its operations pace the faults, and one ends after a
 *    number of them or after a time, whichever comes first.
 * 3. Now and then the cluster rests, and is then calm: no call may fail. That includes times in
 *    which one of three or more members is away, and times in which the writer is idle for long.
 */
#ifndef KVT_SIM_SERIALIZABLE_OUTAGES_H
#define KVT_SIM_SERIALIZABLE_OUTAGES_H

#include "sim/cluster/serializable/operated.h"
#include "sim/sim_cluster.h"

typedef struct kvt_outages {
    kvt_operated *cluster;  /* borrowed */
    unsigned members;       /* the first machines */
    unsigned writer;        /* one of them, or the machine after them, which is a client */
    kv_sim_network network; /* between the faults: it duplicates and delays, but loses nothing */
    unsigned sent[OPERATED_MACHINES]; /* by the writer, since the last fault */
    kvi_sim_event event;              /* begins or ends the fault */
    unsigned phase, kind, operations_left;
    uint32_t victims; /* bits of members */
    bool calm;
    uint64_t faults;
} kvt_outages;

/** The cluster is formed. Call kvt_outages_step() with `ends` before it is closed. */
void kvt_outages_init(kvt_outages *o, kvt_operated *cluster, unsigned members, unsigned writer);

/** Implements kvt_stage.disturb. */
bool kvt_outages_step(kvt_outages *o, bool ends);

#endif
