/*
 * Three nodes in one process on a kv_loop, and the threads of a host application that call them.
 *
 *     s = threaded_cluster_new(on_disk, stepped);      the nodes see each other
 *     call(&s->actors[i], node, &request);  any thread, with its own actor
 *     submit_one(&s->actors[i], node, cancel);
 *     close_in_flight(s, node); open_node(s, node);
 *     why = threaded_cluster_free(s);                  NULL, or the first violation
 *
 * 1. Threads only record violations, of which the first one counts. Only the test's own thread,
 *    actor number HOST, may end the test.
 * 2. Every wait is for a condition, and ends at the latest LIMIT_MS after the cluster's start.
 * 3. While `closing` is set, and only then, a request may fail because its node is gone.
 */
#ifndef KVT_INTEGRATION_THREADED_CLUSTER_H
#define KVT_INTEGRATION_THREADED_CLUSTER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include <kv.h>

#include "support/rng.h"

#define NODES       3
#define LAST        (NODES - 1) /* the node that is stepped or closed */
#define THREADS     6
#define HOST        THREADS
#define KEYS        6   /* of each actor */
#define TICKETS     400 /* of each actor */
#define BURST       64  /* requests in progress when a node is closed */
#define CONTEXT_MAX 1024
#define PATIENT_MS  30000 /* timeout of requests without faults: long enough for any machine */
#define HASTY_MS    400   /* timeout while a node is closed */
#define LIMIT_MS    60000

struct threaded_cluster;

typedef struct state {
    uint64_t version; /* of the last write */
    bool present;
} state;

/* The state of a key, as its only writer knows it. */
typedef struct record {
    state now, before;
    bool unsure; /* the state is `now` or `before`; the key is not written again */
    size_t context_len;
    uint8_t context[CONTEXT_MAX];
} record;

/* A submitted request, which writes version 1 of a key of its own. */
typedef struct ticket {
    struct threaded_cluster *threaded_cluster;
    int node;
    _Atomic int runs;
    int err; /* valid once runs is not 0 */
    bool canceled;
} ticket;

/* A thread, and the last result that it got. */
typedef struct actor {
    struct threaded_cluster *threaded_cluster;
    int number;
    kvt_rng rng;
    record records[KEYS];
    ticket tickets[TICKETS];
    int ticket_count;
    int settled; /* number of tickets from before the thread was started */
    pthread_mutex_t lock;
    pthread_cond_t replied;
    bool has_reply;
    int err;
    uint32_t count;
    uint8_t acks;
    uint64_t version; /* the version that was read */
    size_t context_len;
    uint8_t context[CONTEXT_MAX];
} actor;

typedef struct threaded_cluster {
    bool on_disk, stepped; /* stepped: HOST steps the last node */
    char dir[256];
    kv_loop *loop;
    kv_transport transports[NODES];
    kv *nodes[NODES];
    uint64_t ids[NODES]; /* node ids when all nodes last saw each other */
    uint64_t deadline_ms;
    int usable, steps; /* threads use the first `usable` nodes, and make this many steps */
    int left;          /* stepped: threads that have not finished; only HOST uses it */
    _Atomic bool go_on, failed, closing;
    char why[400]; /* written only by the thread that set `failed` */
    pthread_t threads[THREADS];
    actor actors[THREADS + 1];
} threaded_cluster;

#define VIOLATION(s, ...)                                          \
    do {                                                           \
        if (!atomic_exchange(&(s)->failed, true))                  \
            (void)snprintf((s)->why, sizeof(s)->why, __VA_ARGS__); \
    } while (0)

/* Starts the nodes. A failure is recorded as a violation. */
threaded_cluster *threaded_cluster_new(bool on_disk, bool stepped);

/* Closes everything. Returns a copy of the first violation, which the caller frees, or NULL. */
char *threaded_cluster_free(threaded_cluster *s);

/* Waits until every node sees all nodes as alive. */
void see_each_other(threaded_cluster *s);

void open_node(threaded_cluster *s, int node);

/* Closes a node with many requests in progress. When it returns, all requests that HOST submitted
 * to the node have ended, and all that the threads submitted before their start. */
void close_in_flight(threaded_cluster *s, int node);

/* Starts the threads, each with its actor. They use the first `usable` nodes. */
void start(threaded_cluster *s, int usable, int steps, void *(*what)(void *actor));
void join(threaded_cluster *s);

/* HOST only: steps the node once, as a host application's event loop would. Waits for at most
 * most_ms. */
void turn(threaded_cluster *s, int most_ms);

/* Returns whether the time limit has passed. */
bool is_late(const threaded_cluster *s);

/* Makes a request and waits for the result, which is then in the actor. */
void call(actor *a, int node, const kv_request *q);

/* Submits a write without waiting for it. cancel: cancels it, unless it has already ended. */
void submit_one(actor *a, int node, bool cancel);

/* HOST only: waits until all submitted requests have ended. */
void wait_for_tickets(threaded_cluster *s);

static inline uint32_t patience(const threaded_cluster *s)
{
    return atomic_load(&s->closing) ? HASTY_MS : PATIENT_MS;
}

static inline size_t key_of(char *out, size_t cap, const char *kind, int owner, int number)
{
    return (size_t)snprintf(out, cap, "%s-%d-%d", kind, owner, number);
}

#endif
