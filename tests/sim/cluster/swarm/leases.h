/*
 * The lease of the swarm: touches, puts, deletes and gets of one key of a strong keyspace, several
 * at a time at each of a few machines.
 *
 * Each put has a value of its own. A put or touch makes the value last, or expire in 1,000 years,
 * or soon. Clocks jump, so the judge knows no time of an expiry. It requires of each answer:
 *
 * 1. It has a *source*: a write that may have taken effect, and has begun before the answer. No
 *    other request proves that the source's effect was gone, by lying wholly between the two.
 * 2. The source of a value is its put. Another put, a delete, or an answer that the key has no
 *    value ends it. So a touch undoes no write, and brings back no deleted or expired value.
 * 3. The source of the expiry that a get returns is a put or touch with such a time to live. The
 *    source of a missing value is a delete, or a short time to live. Any later write ends them. So
 *    a touch takes effect.
 */
#ifndef KVT_SIM_SWARM_LEASES_H
#define KVT_SIM_SWARM_LEASES_H

#include <kv.h>

#include "support/rng.h"

#define SWARM_LEASE_REQUESTS_MAX 400u

typedef struct swarm_lease_request {
    struct swarm_leases *all;
    uint32_t begin, end; /* in events of the lease; an uncertain write has no end */
    uint8_t call;        /* KV_REQUEST_… */
    uint64_t ttl_ms;     /* of a put or touch */
    int err;
    /* The answer of a get. */
    uint32_t put; /* the index of the put that has written the value */
    bool expires;
} swarm_lease_request;

typedef struct swarm_leases {
    kvt_rng rng;
    swarm_lease_request requests[SWARM_LEASE_REQUESTS_MAX];
    unsigned count, running;
    unsigned touches; /* that have succeeded */
    uint32_t now;
    char why[256];
} swarm_leases;

void swarm_leases_init(swarm_leases *l, uint64_t seed);

/** Sends a few requests, unless many are in flight. spaces: the handle of each machine, or NULL. */
void swarm_leases_ask(swarm_leases *l, kv *const *spaces, unsigned machines);

/** Returns which rule the answers break; NULL: none. */
const char *swarm_leases_check(swarm_leases *l);

#endif
