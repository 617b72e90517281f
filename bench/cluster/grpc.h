/*
 * A client for unary gRPC calls, on libnghttp2. Like etcd's own client, it sends all calls over
 * one connection, and writes those that are ready with one system call.
 *
 * One thread.
 */
#ifndef BENCH_CLUSTER_GRPC_H
#define BENCH_CLUSTER_GRPC_H

#include "cluster/load.h"
#include "cluster/protobuf.h"

typedef struct grpc_channel grpc_channel;

/** Must be zeroed before its first use, and stay in place until its channel is closed. */
typedef struct grpc_call {
    protobuf request;
    /* Runs inside grpc_turn(), and may begin the call again. May be NULL. */
    void (*done)(struct grpc_call *call);

    /* The outcome. The answer is valid until the call begins again, or its channel is closed. */
    kv_slice answer;
    char error[LOAD_ERROR_MAX]; /* empty: the call has succeeded */

    /* private */
    bool is_ok;
    unsigned char *in;
    size_t sent, got, capacity;
    struct grpc_call *next; /* of those that have a buffer */
} grpc_call;

/** Returns whether this program was built with libnghttp2. Otherwise no connection succeeds. */
bool grpc_is_available(void);

/** Connects to a port on 127.0.0.1. Returns NULL if that fails. */
grpc_channel *grpc_connect(unsigned port);
/** Abandons the calls in flight. ch may be NULL. */
void grpc_close(grpc_channel *ch);

/** Queues call->request for a method, such as "/etcdserverpb.KV/Put". The server ends the call
 *  after timeout_ms, unless that is 0. */
void grpc_begin(grpc_channel *ch, grpc_call *call, const char *method, unsigned timeout_ms);

/** Sends what is queued, waits for the server, and ends the calls that it has answered. Returns
 *  false if no call is in flight, or if the connection has failed. */
bool grpc_turn(grpc_channel *ch);

/** Returns whether the connection has ended, or has been silent for ten seconds. */
bool grpc_has_failed(const grpc_channel *ch);

#endif
