/*
 * The load that --cluster applies to each system, and the meter that measures it.
 *
 * 1. A load keeps a fixed number of requests in flight until its time is over: when one ends, the
 *    next begins. Measurement starts after a warm-up and counts only whole requests.
 * 2. The record of the i-th request depends only on the load. So each system writes and reads the
 *    same records, and the result of every get is verified.
 * 3. A failed request ends the load, unless `tolerates_failures` is set. Then it is counted and the
 *    load continues.
 * 4. In a counter load, each request adds 1 to the record `base`: it gets the counter, then
 *    replaces it if no other client has done so meanwhile, and repeats both until it succeeds. So
 *    the counter is the number of successful requests of all loads.
 * 5. In a load of additions, each request is one kv_add() of 1 to the record `base`. Only libkv
 *    takes it.
 * 6. In a load of transactions, each request gets two records, adds 1 to the counter in each, and
 *    puts both. It is repeated after a conflict. So the sum of all counters is twice the number of
 *    successful requests of all loads.
 *
 * A meter is used by one thread at a time. Loads and outcomes contain no pointers, so processes
 * exchange them as plain bytes.
 */
#ifndef BENCH_CLUSTER_LOAD_H
#define BENCH_CLUSTER_LOAD_H

#include <kv.h>

#include "common/latency.h"
#include "common/record.h"

#define LOAD_IN_FLIGHT_MAX 256u
#define LOAD_VALUE_MAX     1024u
#define LOAD_ERROR_MAX     256u

typedef struct load {
    bool put;           /* put, otherwise get */
    bool counts;        /* a counter load; `put` is set too */
    bool adds;          /* a load of additions; `put` is set too */
    bool transacts;     /* a load of transactions; `put` is set too */
    bool random_values; /* of puts and scans of libkv: no part of them can be compressed */
    bool serializable;  /* libkv has that mode, in which puts take no KV_OVERWRITE */
    bool tolerates_failures;
    bool traced;         /* a client process counts its own system calls */
    unsigned timeout_ms; /* timeout of each request; 0: the system's default */
    uint8_t w;           /* kv_op.w of the puts of libkv */
    uint8_t r;           /* kv_op.r of its gets */
    unsigned in_flight;
    unsigned stride, offset; /* for the share of this load if several loads divide the records */
    size_t value_size;
    uint64_t seed;
    uint64_t base;  /* number of the first record */
    uint64_t count; /* number of records */
    uint64_t keys;  /* only this many are used, the first ones of a shuffled order */
    uint64_t first; /* index in that order at which the load begins */
    uint64_t warm_ns, run_ns;
    uint64_t requests; /* the load ends early after this many, of all its shares; 0: no limit */
    /* Requests per second, sent regardless of whether earlier ones have ended
     * (fixed_rate.h). 0: not limited. */
    uint64_t rate;
    bool floods; /* with a rate: the requests are submitted puts, and KV_EBUSY is no failure */
    /* Not 0: all requests in flight are begun at the start of each frame of this length. The
     * latencies of the outcome are then the times of frames that were spent in libkv. */
    uint64_t frame_ns;
    size_t large_bytes; /* of values that are put beside the load (large_puts.h); 0: none */
} load;

typedef struct load_outcome {
    uint64_t ops, ns;  /* during the measurement */
    uint64_t all;      /* successful requests, including the warm-up */
    uint64_t failed;   /* failed requests */
    uint64_t gap_ns;   /* longest time without a successful request */
    uint64_t cpu_ns;   /* processor time of the client process, if it is not also a server */
    uint64_t syscalls; /* system calls of the same process */
    uint64_t counter;  /* counter loads, additions and transactions: the sum afterwards */
    bool silent;       /* no request succeeded for some time before the end */
    latency latency;
    char error[LOAD_ERROR_MAX]; /* of the first failure; empty: none failed */
} load_outcome;

typedef struct meter {
    const load *load;
    load_outcome *out;
    shuffle order;
    uint64_t next;              /* number of requests begun */
    uint64_t from_ns, until_ns; /* start and end of the measurement */
    uint64_t now_ns;            /* the time passed to the last call */
    /* Start of the first measured request; end of the last successful one. */
    uint64_t counted_ns, ended_ns;
} meter;

/** Clears out and starts the clock. load and out must outlive the meter. */
void meter_start(meter *m, const load *l, load_outcome *out);

/** Updates the time if no request has ended. Returns false if the load is over. */
bool meter_tick(meter *m, uint64_t now_ns);

/** Returns the record number of the next request, or false if no more requests may begin. */
bool meter_next(meter *m, uint64_t *number);

/** Returns the second record of the transaction to which meter_next() has just given `number`. */
uint64_t meter_partner(const meter *m, uint64_t number);

/** Records that a request has ended at now_ns. error is NULL if it succeeded. */
void meter_done(meter *m, uint64_t begun_ns, uint64_t now_ns, const char *error);

/** Completes the outcome after all requests have ended. */
void meter_stop(meter *m);

/** Returns the counter at the start of a value; 0: the value is absent. */
uint64_t load_counter_in(kv_slice value);
/** Writes the value of a record whose counter is 1 more than in `old`, which is empty if the record
 *  is absent. Returns false if the rest of `old` is not that of the record. */
bool load_increment(const load *l, uint64_t number, kv_slice old, unsigned char *value);

/** Returns requests per second. */
double load_outcome_rate(const load_outcome *out);
/** Adds the outcome of a load that ran at the same time. */
void load_outcome_merge(load_outcome *into, const load_outcome *from);

#endif
