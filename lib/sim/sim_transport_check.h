/*
 * The internals of kv_transport_check(). It tests a transport with three endpoints. Each has an
 * inbox that distinguishes intact messages from damaged ones. A clause is one check, for one
 * requirement of the kv_transport contract.
 *
 * 1. A message contains its sender, its id and its length, so the inbox can verify it without other
 *    knowledge, and recognizes late duplicates from an earlier clause.
 * 2. An endpoint is used by one thread at a time, usually the one that called kv_transport_check().
 *    If a clause runs an endpoint on a thread of its own, it joins the thread before it returns.
 *    The inbox has a lock.
 * 3. All memory that an endpoint was ever started with stays valid until all endpoints are
 *    released. So a transport that uses that memory for too long is reported and does not crash the
 *    check.
 */
#ifndef KVI_SIM_TRANSPORT_CHECK_H
#define KVI_SIM_TRANSPORT_CHECK_H

#include <stdatomic.h>

#include <kv_sim.h>

#include "cluster/node/inbox.h"
#include "system/base/mem.h"
#include "system/os/lock.h"
#include "system/os/notifier.h"

#define KVI_TCHECK_ENDPOINTS   KV_TRANSPORT_CHECK_ENDPOINTS
#define KVI_TCHECK_PARTS       64u
#define KVI_TCHECK_IDS         16384u /* most messages in the check of one contract clause */
/** Larger messages are not tried, whatever max_message is. */
#define KVI_TCHECK_LARGEST     ((size_t)16 << 20)
#define KVI_TCHECK_ADDRESS     256u
#define KVI_TCHECK_DETAIL      256u
/** A check fails if at least this many sends are slow. Fewer slow sends may be due to a busy
 *  machine. */
#define KVI_TCHECK_SLOW_SENDS  3u
#define KVI_TCHECK_HEADER      8u /* messages of at least this length have an id */
#define KVI_TCHECK_NS(ms)      ((uint64_t)(ms)*KVI_MS_NS)
#define KVI_TCHECK_NOT_APPLIES (-1)

typedef struct kvi_tcheck kvi_tcheck;

/** The store's side of the transport interface. */
typedef struct kvi_tcheck_inbox {
    struct kv_inbox base;
    kvi_tcheck *check;
    /* The transport has a step function, so it must deliver messages inside that function. */
    bool stepped;

    kvi_os_mutex lock; /* protects all fields below */
    bool open;         /* true between the transport's start() and stop() */
    bool in_step;
    int refuse;             /* the endpoint whose messages are refused with KV_EBUSY; -1: none */
    unsigned refused;       /* number of refused messages */
    uint32_t first_refused; /* id of the first refused message */
    char from[KVI_TCHECK_ADDRESS]; /* sender of the last message; empty: unknown */
    /* For each sending endpoint, the sender name that came with its newest message. */
    char names[KVI_TCHECK_ENDPOINTS][KVI_TCHECK_ADDRESS];
    uint32_t newest[KVI_TCHECK_ENDPOINTS]; /* by endpoint: id of its newest message */
    /** Numbers of messages that were damaged, arrived after the transport's stop(), or arrived
     *  outside a call of its step(). */
    unsigned damaged, late, outside;
    char fault[KVI_TCHECK_DETAIL]; /* describes the first damaged message */
    /* small[n]: a message of n bytes, too short to have an id, was received. */
    bool small[KVI_TCHECK_HEADER];
    uint32_t first_id;         /* first message id of the contract clause being checked */
    bool seen[KVI_TCHECK_IDS]; /* whether each message was received, indexed by id - first_id */
    unsigned count[KVI_TCHECK_ENDPOINTS]; /* number of intact messages with an id, by sender */
} kvi_tcheck_inbox;

/** One endpoint: the transport, and the check's inbox in the place of a store. */
typedef struct kvi_tcheck_endpoint {
    kv_transport transport;
    kvi_tcheck_inbox inbox;
    bool made, started;

    /* Buffers that are passed to the transport's send(). */
    uint8_t *buffer; /* its size is check->largest bytes */
    kv_slice parts[KVI_TCHECK_PARTS];
    char address[KVI_TCHECK_ADDRESS];

    atomic_uint sends; /* number of sends that have returned */
    unsigned slow;     /* number of sends that took longer than slack_ms */
    uint64_t slowest_ns;
} kvi_tcheck_endpoint;

struct kvi_tcheck {
    kv_transport_check_config config;
    kvi_mem mem;
    kv_host host;
    size_t largest; /* length of the largest message to try */
    kvi_tcheck_endpoint end[KVI_TCHECK_ENDPOINTS];
    kvi_os_notifier arrival; /* set by each delivery, to wait on if the transport has no step */
    atomic_uint next_id;
    char detail[KVI_TCHECK_DETAIL]; /* reason why the current clause failed */
    char first[KVI_TCHECK_DETAIL];  /* name and reason of the first failed clause */
};

/** How to send a message. */
typedef struct kvi_tcheck_message {
    unsigned from;
    const char *address;
    uint32_t id; /* used if len is at least KVI_TCHECK_HEADER */
    size_t len;
    size_t parts;   /* number of parts in which the message is passed to send(); 0 means 1 */
    int urgency;    /* KV_SEND_NORMAL, KV_SEND_URGENT */
    bool scramble;  /* overwrite the borrowed memory as soon as send has returned */
    bool unflushed; /* the caller calls kvi_tcheck_flush() */
} kvi_tcheck_message;

/* --- The inbox (sim_transport_check_inbox.c) -------------------------------------------------- */

void kvi_tcheck_inbox_init(kvi_tcheck_inbox *in, kvi_tcheck *check);
void kvi_tcheck_inbox_deinit(kvi_tcheck_inbox *in);

/** Generates a message of len bytes in out. */
void kvi_tcheck_generate(uint8_t *out, unsigned from, uint32_t id, size_t len);

/** Prepares the inbox for a new clause (one check), whose message ids start at first_id. */
void kvi_tcheck_inbox_begin(kvi_tcheck_inbox *in, uint32_t first_id);

void kvi_tcheck_inbox_set_open(kvi_tcheck_inbox *in, bool open);
void kvi_tcheck_inbox_set_in_step(kvi_tcheck_inbox *in, bool in_step);
/** Sets the endpoint whose messages are refused; -1: none. */
void kvi_tcheck_inbox_refuse(kvi_tcheck_inbox *in, int from);

bool kvi_tcheck_inbox_has(kvi_tcheck_inbox *in, uint32_t id, size_t len);
unsigned kvi_tcheck_inbox_refused(kvi_tcheck_inbox *in, uint32_t *first);
/** Returns the number of messages from this sender that were long enough to carry an id. */
unsigned kvi_tcheck_inbox_count(kvi_tcheck_inbox *in, unsigned from);
/** Copies the address of the last sender to out, which has KVI_TCHECK_ADDRESS bytes. */
void kvi_tcheck_inbox_from(kvi_tcheck_inbox *in, char *out);
/** Copies to `out` the sender name of the newest message from the endpoint `from`. */
void kvi_tcheck_inbox_name_of(kvi_tcheck_inbox *in, unsigned from, char *out);

/* --- Helpers for clauses (sim_transport_check_util.c) ----------------------------------------- */

/** Starts a clause: clears the results of earlier clauses. */
void kvi_tcheck_begin(kvi_tcheck *c);

/** Records why the current clause fails, and returns 0. */
int kvi_tcheck_fail(kvi_tcheck *c, const char *fmt, ...) KVI_PRINTF(2, 3);

uint64_t kvi_tcheck_now(void);
uint64_t kvi_tcheck_patience_ns(const kvi_tcheck *c);
uint64_t kvi_tcheck_slack_ns(const kvi_tcheck *c);

/** Starts endpoint i at `address`, or as a client if `address` is NULL. Returns the result of the
 *  transport. */
int kvi_tcheck_start(kvi_tcheck *c, unsigned i, const char *address) KVI_NODISCARD;
void kvi_tcheck_stop(kvi_tcheck *c, unsigned i);
/** Starts all stopped endpoints at their configured addresses. On failure returns 0, with the
 *  reason in c->detail. */
int kvi_tcheck_start_all(kvi_tcheck *c) KVI_NODISCARD;

uint32_t kvi_tcheck_new_id(kvi_tcheck *c);

/** Sends a message, and flushes unless letter->unflushed is set. Returns the result of send. */
int kvi_tcheck_send(kvi_tcheck *c, const kvi_tcheck_message *letter);
void kvi_tcheck_flush(kvi_tcheck *c, unsigned i);

/** Steps endpoint i once if it is started and has a step function. Returns the result of step. */
int kvi_tcheck_step(kvi_tcheck *c, unsigned i, uint64_t timeout_ns);

/** Steps all endpoints once. Waits for up to a millisecond at endpoint i if it has nothing to
 *  do. */
void kvi_tcheck_step_all(kvi_tcheck *c, unsigned i);
void kvi_tcheck_step_all_times(kvi_tcheck *c, unsigned i, unsigned count);

/** Sends a message repeatedly until it has arrived at endpoint to. Returns 1, or 0 with the reason
 *  in c->detail. */
int kvi_tcheck_send_until_received(kvi_tcheck *c, unsigned to, const kvi_tcheck_message *letter)
    KVI_NODISCARD;

/** Like kvi_tcheck_send_until_received(), for a new message of len bytes between two endpoints. */
int kvi_tcheck_transfer(kvi_tcheck *c, unsigned from, unsigned to, size_t len) KVI_NODISCARD;

/** Returns 1 if no inbox received a damaged message; otherwise 0, with the reason in c->detail. */
int kvi_tcheck_none_damaged(kvi_tcheck *c) KVI_NODISCARD;
/** Returns 1 if no send blocked; otherwise 0, with the reason in c->detail. */
int kvi_tcheck_no_send_blocked(kvi_tcheck *c) KVI_NODISCARD;

/* --- The clauses: 1: passed; 0: failed, with a detail; -1: does not apply --------------------- */

/* Messages: sim_transport_check_message.c */
int kvi_tcheck_content(kvi_tcheck *c);
int kvi_tcheck_parts(kvi_tcheck *c);
int kvi_tcheck_borrowing(kvi_tcheck *c);
int kvi_tcheck_loopback(kvi_tcheck *c);
int kvi_tcheck_sender(kvi_tcheck *c);
int kvi_tcheck_unreachable(kvi_tcheck *c);
int kvi_tcheck_reroute(kvi_tcheck *c);
int kvi_tcheck_batch(kvi_tcheck *c);
int kvi_tcheck_flood(kvi_tcheck *c);

/* Clients without an address: sim_transport_check_client.c */
int kvi_tcheck_answers(kvi_tcheck *c);

/* Blocking steps: sim_transport_check_block.c */
int kvi_tcheck_timeout(kvi_tcheck *c);
int kvi_tcheck_wake(kvi_tcheck *c);
int kvi_tcheck_arrival(kvi_tcheck *c);

/* Polling hosts: sim_transport_check_poll.c */
int kvi_tcheck_pollfd(kvi_tcheck *c);
int kvi_tcheck_backlog(kvi_tcheck *c);

/* Lifecycle and threads: sim_transport_check_lifecycle.c */
int kvi_tcheck_fields(kvi_tcheck *c);
int kvi_tcheck_starting(kvi_tcheck *c);
int kvi_tcheck_busy(kvi_tcheck *c);
int kvi_tcheck_stopping(kvi_tcheck *c);
int kvi_tcheck_restart(kvi_tcheck *c);
int kvi_tcheck_threads(kvi_tcheck *c);
int kvi_tcheck_inside(kvi_tcheck *c);

#endif
