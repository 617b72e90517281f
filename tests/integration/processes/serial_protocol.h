/*
 * The calls on data that a test has made by a member of a KV_SERIALIZABLE cluster
 * (serial_worker.c). A *step* is one blocking call of one client, on a thread of that member. It
 * travels in a PROCS_STEP request, and its outcome in the answer.
 *
 * 1. A client has one step at a time. Its *view*, a transaction or a snapshot, stays open between
 *    its steps, so that faults also strike in the middle of one.
 * 2. The slots and their numbers are those of sim/cluster/serializable/history.h. A batch or commit
 *    also puts a *receipt*, so the final state shows whether it has taken effect.
 * 3. *Rows* are the bulk data of a transfer. The bytes of a row follow from its index and version,
 *    and do not compress.
 */
#ifndef KVT_INTEGRATION_SERIAL_PROTOCOL_H
#define KVT_INTEGRATION_SERIAL_PROTOCOL_H

#include <time.h>

#include "integration/processes/protocol.h"
#include "sim/cluster/serializable/history.h"
#include "system/base/base.h"
#include "system/base/hash.h"

/* These clients drop no keyspace, so they use all slots except the last. */
#define PROCS_SERIAL_SLOTS SERIAL_SCRATCH

#define SERIAL_CLIENTS           4u /* of each member */
#define SERIAL_IDS               (1u << 16)
#define PROCS_SERIAL_PADDING_MAX (512u << 10)
#define SERIAL_ROW_BYTES         1000u

enum serial_call {
    SERIAL_GET,        /* the first slot of the span */
    SERIAL_SCAN,       /* the span */
    SERIAL_PUT,        /* the first slot of the span; the value 0 deletes it */
    SERIAL_ADD,        /* to the first slot of the span */
    SERIAL_COMMIT,     /* all slots in `sets`: in the transaction, or without one as a batch */
    SERIAL_AUDIT,      /* reads all slots and receipts; it needs a view */
    SERIAL_WRITE_ROWS, /* a batch of the rows in the span; the version 0 deletes them */
    SERIAL_READ_ROWS,  /* the rows in the span */
};

enum serial_view { SERIAL_NO_VIEW, SERIAL_TXN, SERIAL_SNAPSHOT };

typedef struct serial_step {
    enum serial_call call;
    unsigned client;
    enum serial_view view;
    bool continues;     /* it uses the view of the client's previous step */
    bool reverse;       /* of a scan */
    uint32_t low, high; /* the span, without `high`: slots of one keyspace, or indexes of rows */
    uint32_t timeout_ms;
    uint32_t sets;
    int64_t written[SERIAL_SLOTS];
    uint32_t id;      /* of the receipt, or the version of the rows */
    uint32_t padding; /* the length of the receipt's value */
} serial_step;

typedef struct serial_outcome {
    uint64_t begin_ns, end_ns;  /* of serial_now_ns(), around the call */
    int64_t seen[SERIAL_SLOTS]; /* the slots that it has read; after an addition, the sum */
    uint64_t digest;            /* the sum of serial_row_digest() for the rows that it has read */
    uint8_t receipts[SERIAL_IDS / 8];
} serial_outcome;

static_assert(sizeof(serial_step) <= PROCS_CONTEXT_MAX &&
              sizeof(serial_outcome) <= PROCS_ANSWER_MAX);

/** A value of procs_answer.err besides those of libkv: a read has returned what nobody wrote. */
#define SERIAL_GARBAGE 2

/** All processes of a machine share this clock, so their times can be compared. */
static inline uint64_t serial_now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

static inline uint64_t serial_row_digest(uint32_t index, uint32_t version)
{
    return version == 0 ? 0 : kvi_mix64((uint64_t)index << 32 | version);
}

#endif
