/*
 * Clusters of real processes on loopback TCP, for tests.
 *
 *     m = procs_new(3);                          sets up three nodes, starts none
 *     m->nodes[1].setup.durability = KV_OS;      ... each may have other settings
 *     procs_open_all(m); procs_meet(m);          starts them; all see all as alive
 *     procs_put(m, 0, "key", "text", NULL, &a);  makes a request at node 0
 *     procs_kill(m, 1); procs_open(m, 1);        kill -9, and a restart
 *     procs_free(m);                             closes all nodes, which must succeed
 *
 * 1. The test has one thread. It waits only in procs_turn(), which delivers answers and forwards
 *    the bytes of m->proxy. Every wait has a deadline (PROCS_PATIENCE_MS).
 * 2. Answers that a node sent before it was killed are still delivered. Its other requests end with
 *    PROCS_DIED.
 * 3. No process outlives its test. procs_fini(), the test's .fini, kills them by id; if the test
 *    process itself dies, the kernel does. When a test fails, the ends of the nodes' logs are
 *    printed.
 * 4. Ports are reserved by the kernel: each is bound, without listening, for the whole test, so
 *    that no other program gets it. SO_REUSEADDR lets the node bind it as well.
 *
 * An unexpected failure is a failed assertion.
 */
#ifndef KVT_INTEGRATION_PROCESSES_NODES_H
#define KVT_INTEGRATION_PROCESSES_NODES_H

#include <stddef.h>
#include <stdio.h>
#include <sys/types.h>

#include "integration/processes/protocol.h"
#include "sim/scale.h"

#define PROCS_NODES_MAX   5
#define PROCS_PATIENCE_MS (KVT_SLOW * 20000u) /* longest wait for anything that must happen */

#ifdef KVT_SANITIZED
#define KVT_SLOW 4u /* factor for time limits */
#else
#define KVT_SLOW 1u
#endif

/** A value of procs_answer.err besides those of libkv: the node died before it answered. */
#define PROCS_DIED 1

struct procs_proxy;

typedef void procs_done(void *user, const procs_answer *a);

typedef struct procs_node {
    procs_setup setup;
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
    char open_detail[PROCS_DETAIL_MAX];
} procs_node;

/** A request in progress. */
typedef struct procs_pending {
    uint32_t id;
    unsigned node;
    procs_done *done;
    void *user;
} procs_pending;

typedef struct procs {
    char dir[PROCS_PATH_MAX - 64];
    unsigned count;
    procs_node nodes[PROCS_NODES_MAX];
    struct procs_proxy *proxy; /* NULL: the nodes connect to each other directly */
    uint32_t last_id;
    procs_pending *pending;
    size_t pending_count, pending_cap;
} procs;

/** Sets up nodes, each with a directory and an address. Node 0 creates the cluster, the others join
 *  through it (KV_TRUSTED_NETWORK, KV_OS, own_tcp). Skips the test if the build has no TCP. */
procs *procs_new(unsigned count);
/** Puts a proxy between the nodes. Call it before they are started. */
void procs_use_proxy(procs *m);
/** Closes all running nodes and checks how they ended. */
void procs_free(procs *m);
/** For .fini: kills the processes that a failed test has left. */
void procs_fini(void);

uint64_t procs_now_ms(void);
/** Returns a free port. It stays reserved until the descriptor *held is closed. */
unsigned procs_port(int *held);

/** Delivers the answers that arrive within wait_ms. Returns as soon as something has arrived. */
void procs_turn(procs *m, unsigned wait_ms);
/** Waits until the condition holds. what: describes it if the test fails. */
void procs_until(procs *m, bool (*holds)(procs *m, void *user), void *user, const char *what);

/* --- processes -------------------------------------------------------------------------------- */

/** Starts a node's process without waiting for it to open. */
void procs_start(procs *m, unsigned node);
/** Starts a node and returns the result of its kv_open(). */
int procs_try(procs *m, unsigned node);
/** Starts a node, whose kv_open() must return KV_OK. */
void procs_open(procs *m, unsigned node);
void procs_open_all(procs *m);
void procs_kill(procs *m, unsigned node);
void procs_stop(procs *m, unsigned node);
void procs_continue(procs *m, unsigned node);
/** Closes a node. kv_close() must return KV_OK, and the process must end without an error. */
void procs_close(procs *m, unsigned node);

/** Lists the members as a node sees them, whichever kv.h it has. Returns their number. */
size_t procs_members(procs *m, unsigned node, kv_member out[PROCS_MEMBERS_MAX]);
/** Waits until all running nodes see count members, all alive. */
void procs_meet(procs *m, unsigned count);
/** The same, but ignores dead members whose place another member has taken. */
void procs_meet_again(procs *m, unsigned count);
/** Waits until node sees other in this state. */
void procs_sees(procs *m, unsigned node, unsigned other, unsigned state);
/** Returns the number of hints that node has for other. PROCS_NODES_MAX: for all nodes. */
uint64_t procs_hints(procs *m, unsigned node, unsigned other);
/** Waits until no running node has any hints. */
void procs_hints_delivered(procs *m);

/** Returns whether the node's log contains this text. */
bool procs_logged(const procs *m, unsigned node, const char *text);
/** Waits until the node's log contains this text. */
void procs_await_log(procs *m, unsigned node, const char *text);

/* --- requests --------------------------------------------------------------------------------- */

/** Makes a request at a running node. A later procs_turn() calls done. */
void procs_ask(procs *m, unsigned node, procs_request *q, procs_done *done, void *user);
/** Makes a request and waits for the answer. */
int procs_call(procs *m, unsigned node, procs_request *q, procs_answer *a);

procs_request procs_request_of(uint8_t call, const char *key);
/** Puts or gets a key and returns the result. like (may be NULL) gives flags, r, w, timeout_ms,
 *  durability, value_len and context. */
int procs_put(procs *m, unsigned node, const char *key, const char *text, const procs_request *like,
              procs_answer *a);
int procs_get(procs *m, unsigned node, const char *key, const procs_request *like, procs_answer *a);
int procs_delete(procs *m, unsigned node, const char *key, const procs_request *like,
                 procs_answer *a);
/** Copies the context of an answer, for later requests. */
void procs_take_context(procs_request *like, const procs_answer *a);

/** Repeats a get until it returns exactly this value. text NULL: none. */
void procs_await_value(procs *m, unsigned node, const char *key, const char *text,
                       const procs_request *like);
/** Repeats a put until it returns KV_OK. */
void procs_await_put(procs *m, unsigned node, const char *key, const char *text,
                     const procs_request *like);

kv_tcp_statistics procs_tcp(procs *m, unsigned node);
kv_statistics procs_statistics(procs *m, unsigned node);

/** Waits until a counter is at least `least`. name: its field in the struct. */
#define PROCS_AWAIT_TCP(m, node, name, least) \
    procs_await_count(m, node, PROCS_TCP, offsetof(kv_tcp_statistics, name), least, #name)
#define PROCS_AWAIT(m, node, name, least) \
    procs_await_count(m, node, PROCS_STATISTICS, offsetof(kv_statistics, name), least, #name)
void procs_await_count(procs *m, unsigned node, uint8_t call, size_t field, uint64_t least,
                       const char *name);

#endif
