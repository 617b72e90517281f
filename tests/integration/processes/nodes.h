/*
 * Clusters of real processes on loopback TCP, for tests.
 *
 *     m = metal_new(3);                          sets up three nodes, starts none
 *     m->nodes[1].setup.durability = KV_OS;      ... each may have other settings
 *     metal_open_all(m); metal_meet(m);          starts them; all see all as alive
 *     metal_put(m, 0, "key", "text", NULL, &a);  makes a request at node 0
 *     metal_kill(m, 1); metal_open(m, 1);        kill -9, and a restart
 *     metal_free(m);                             closes all nodes, which must succeed
 *
 * 1. The test has one thread. It waits only in metal_turn(), which delivers answers and forwards
 *    the bytes of m->proxy. Every wait has a deadline (METAL_PATIENCE_MS).
 * 2. Answers that a node sent before it was killed are still delivered. Its other requests end with
 *    METAL_DIED.
 * 3. No process outlives its test. metal_fini(), the test's .fini, kills them by id; if the test
 *    process itself dies, the kernel does. When a test fails, the ends of the nodes' logs are
 *    printed.
 * 4. Ports are reserved by the kernel: each is bound, without listening, for the whole test, so
 *    that no other program gets it. SO_REUSEADDR lets the node bind it as well.
 *
 * An unexpected failure is a failed assertion.
 */
#ifndef KVT_INTEGRATION_METAL_H
#define KVT_INTEGRATION_METAL_H

#include <stddef.h>
#include <stdio.h>
#include <sys/types.h>

#include "integration/processes/protocol.h"
#include "sim/scale.h"

#define METAL_NODES_MAX   5
#define METAL_PATIENCE_MS (KVT_SLOW * 20000u) /* longest wait for anything that must happen */

#ifdef KVT_SANITIZED
#define KVT_SLOW 4u /* factor for time limits */
#else
#define KVT_SLOW 1u
#endif

/** A value of metal_answer.err besides those of libkv: the node died before it answered. */
#define METAL_DIED 1

struct metal_proxy;

typedef void metal_done(void *user, const metal_answer *a);

typedef struct metal_node {
    metal_setup setup;
    const char *release;  /* commit of the libkv version that the node runs; NULL: today's */
    bool todays_library;  /* the program of that release runs with today's shared library */
    bool has_faulty_disk; /* it runs disk_worker.c */
    bool is_serializable; /* it runs serial_worker.c */
    unsigned port;
    int held;           /* the socket that reserves the port */
    pid_t pid;          /* 0: not running */
    int fd;             /* socket to the process */
    bool stopped;       /* by SIGSTOP */
    bool open_reported; /* it has reported the result of its open, which is in open_err */
    int open_err;
    char open_detail[METAL_DETAIL_MAX];
} metal_node;

/** A request in progress. */
typedef struct metal_pending {
    uint32_t id;
    unsigned node;
    metal_done *done;
    void *user;
} metal_pending;

typedef struct metal {
    char dir[METAL_PATH_MAX - 64];
    unsigned count;
    metal_node nodes[METAL_NODES_MAX];
    struct metal_proxy *proxy; /* NULL: the nodes connect to each other directly */
    uint32_t last_id;
    metal_pending *pending;
    size_t pending_count, pending_cap;
} metal;

/** Sets up nodes, each with a directory and an address. Node 0 creates the cluster, the others join
 *  through it (KV_TRUSTED_NETWORK, KV_OS, own_tcp). Skips the test if the build has no TCP. */
metal *metal_new(unsigned count);
/** Puts a proxy between the nodes. Call it before they are started. */
void metal_use_proxy(metal *m);
/** Closes all running nodes and checks how they ended. */
void metal_free(metal *m);
/** For .fini: kills the processes that a failed test has left. */
void metal_fini(void);

uint64_t metal_now_ms(void);
/** Returns a free port. It stays reserved until the descriptor *held is closed. */
unsigned metal_port(int *held);

/** Delivers the answers that arrive within wait_ms. Returns as soon as something has arrived. */
void metal_turn(metal *m, unsigned wait_ms);
/** Waits until the condition holds. what: describes it if the test fails. */
void metal_until(metal *m, bool (*holds)(metal *m, void *user), void *user, const char *what);

/* --- processes -------------------------------------------------------------------------------- */

/** Starts a node's process without waiting for it to open. */
void metal_start(metal *m, unsigned node);
/** Starts a node and returns the result of its kv_open(). */
int metal_try(metal *m, unsigned node);
/** Starts a node, whose kv_open() must return KV_OK. */
void metal_open(metal *m, unsigned node);
void metal_open_all(metal *m);
void metal_kill(metal *m, unsigned node);
void metal_stop(metal *m, unsigned node);
void metal_continue(metal *m, unsigned node);
/** Closes a node. kv_close() must return KV_OK, and the process must end without an error. */
void metal_close(metal *m, unsigned node);

/** Lists the members as a node sees them, whichever kv.h it has. Returns their number. */
size_t metal_members(metal *m, unsigned node, kv_member out[METAL_MEMBERS_MAX]);
/** Waits until all running nodes see count members, all alive. */
void metal_meet(metal *m, unsigned count);
/** The same, but ignores dead members whose place another member has taken. */
void metal_meet_again(metal *m, unsigned count);
/** Waits until node sees other in this state. */
void metal_sees(metal *m, unsigned node, unsigned other, unsigned state);
/** Returns the number of hints that node has for other. METAL_NODES_MAX: for all nodes. */
uint64_t metal_hints(metal *m, unsigned node, unsigned other);
/** Waits until no running node has any hints. */
void metal_hints_delivered(metal *m);

/** Returns whether the node's log contains this text. */
bool metal_logged(const metal *m, unsigned node, const char *text);
/** Waits until the node's log contains this text. */
void metal_await_log(metal *m, unsigned node, const char *text);

/* --- requests --------------------------------------------------------------------------------- */

/** Makes a request at a running node. A later metal_turn() calls done. */
void metal_ask(metal *m, unsigned node, metal_request *q, metal_done *done, void *user);
/** Makes a request and waits for the answer. */
int metal_call(metal *m, unsigned node, metal_request *q, metal_answer *a);

metal_request metal_request_of(uint8_t call, const char *key);
/** Puts or gets a key and returns the result. like (may be NULL) gives flags, r, w, timeout_ms,
 *  durability, value_len and context. */
int metal_put(metal *m, unsigned node, const char *key, const char *text, const metal_request *like,
              metal_answer *a);
int metal_get(metal *m, unsigned node, const char *key, const metal_request *like, metal_answer *a);
int metal_delete(metal *m, unsigned node, const char *key, const metal_request *like,
                 metal_answer *a);
/** Copies the context of an answer, for later requests. */
void metal_take_context(metal_request *like, const metal_answer *a);

/** Repeats a get until it returns exactly this value. text NULL: none. */
void metal_await_value(metal *m, unsigned node, const char *key, const char *text,
                       const metal_request *like);
/** Repeats a put until it returns KV_OK. */
void metal_await_put(metal *m, unsigned node, const char *key, const char *text,
                     const metal_request *like);

kv_tcp_statistics metal_tcp(metal *m, unsigned node);
kv_statistics metal_statistics(metal *m, unsigned node);

/** Waits until a counter is at least `least`. name: its field in the struct. */
#define METAL_AWAIT_TCP(m, node, name, least) \
    metal_await_count(m, node, METAL_TCP, offsetof(kv_tcp_statistics, name), least, #name)
#define METAL_AWAIT(m, node, name, least) \
    metal_await_count(m, node, METAL_STATISTICS, offsetof(kv_statistics, name), least, #name)
void metal_await_count(metal *m, unsigned node, uint8_t call, size_t field, uint64_t least,
                       const char *name);

#endif
