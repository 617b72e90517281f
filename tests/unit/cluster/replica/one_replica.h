/*
 * The replica `t` (support/replica.h), and the usual way to begin and end a test of it.
 *
 * Each test file that includes this has its own replica, so only tests and their fixtures may
 * include it.
 */
#ifndef KVT_UNIT_REPLICA_ONE_REPLICA_H
#define KVT_UNIT_REPLICA_ONE_REPLICA_H

#include "support/replica.h"

static kvt_replica t;

static inline void begin_default(void)
{
    kvt_replica_start(&t, 1);
}

static inline void end(void)
{
    kvt_replica_end(&t);
}

#endif
