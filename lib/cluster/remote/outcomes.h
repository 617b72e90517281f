/*
 * The outcomes of clients' requests, in the statistics of the members.
 *
 * Only the origin of a request knows whether it has succeeded, and how long it took. Replicas see
 * only its messages: a write that fails for lack of a quorum looks like any other, and a request
 * for a dead replica reaches no node. But a client cannot be polled, because it may not listen, and
 * may live for only one request. So a client reports its outcomes to a member, which adds them up.
 *
 * 1. A report has the outcomes since the previous one. It is sent once, and not acknowledged. So an
 *    outcome is counted by at most one member, and is lost with its message or with that member.
 * 2. A client reports at most once in KVI_OUTCOMES_PAUSE_NS, and when it closes. It sets no timer
 *    for that, so if the client becomes idle, its last outcomes wait for its next heartbeat.
 * 3. The report goes to the reachable member that was heard last. If no member is reachable, the
 *    report waits.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REMOTE_OUTCOMES_H
#define KVI_REMOTE_OUTCOMES_H

#include "system/base/histogram.h"

/* A tenth of the dashboard's interval, so that a steady load is drawn as a steady line. */
#define KVI_OUTCOMES_PAUSE_NS (200 * KVI_MS_NS)

/** The counts and latencies of one store's requests, as in the client_… fields of kv_statistics. */
typedef struct kvi_outcomes {
    uint64_t gets, writes, failures;
    kv_latency get_latency, write_latency;
} kvi_outcomes;

/** The sums of the reports that a member has received. Any thread may read them. */
typedef struct kvi_outcome_sums {
    _Atomic uint64_t gets, writes, failures;
    kvi_histogram get_latency, write_latency;
} kvi_outcome_sums;

struct kvi_client;
struct kvi_remote;
struct kvi_wire_outcomes;

/** Allocates r->reporter if r->host.outcomes is set. kvi_remote_close() frees it. Fails with
 *  KV_ENOMEM. */
int kvi_outcomes_open(struct kvi_remote *r) KVI_NODISCARD;

/** Sends the statistics of a client's requests to a member, unless nothing new was counted. Sets
 *  the time of the next report, r->report_at_ns. */
void kvi_outcomes_report(struct kvi_remote *r, const struct kvi_client *client);

/** Adds a report to the sums. If a histogram has a malformed number, that number and the rest of
 *  the histogram are ignored. */
void kvi_outcomes_receive(kvi_outcome_sums *sums, const struct kvi_wire_outcomes *m);

#endif
