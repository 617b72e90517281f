/*
 * The check that libkv is a good guest in a program: it keeps to the limits of kv_production(7),
 * and never spins for another thread. One run of guest_worker checks one role in one mode.
 *
 * A *row* is a short use of some public calls. A *variation* runs all rows under one condition.
 * The *meters* compare each run of a row with the limits. A run has these processes:
 *
 *   the guest    has the store, and two actors: the loop's thread and a second thread
 *   the tracer   is its parent. It sees each system call of the guest, and can pause a thread there
 *   the peers    two more nodes on TCP, and clients that visit the guest
 *
 * 1. Rows use only kv.h, and make each call through a macro of this file. A call of kv.h or a kind
 *    of request that no row has used is a violation.
 * 2. Any process or thread may report a violation. The run continues, and then fails.
 * 3. Two actors may run a row at once, on the same keys, unless its flags forbid that.
 */
#ifndef KVT_INTEGRATION_GUEST_H
#define KVT_INTEGRATION_GUEST_H

#include <kv.h>

#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/types.h>

#include "support/rng.h"
#include "system/base/base.h"

#define GUEST_BUDGET      ((size_t)4 << 20)
#define GUEST_WORKERS     2u
#define GUEST_STEP_NS     KVI_MS_NS     /* the budget of each kv_step() */
#define GUEST_TURNS_MAX   100u          /* yields and timed sleeps of a thread while no call ends */
#define GUEST_TIMEOUT_MS  KVI_MINUTE_MS /* of requests: long enough for any machine */
#define GUEST_SCALE       16u
#define GUEST_VALUE       2048u
#define GUEST_LARGE_VALUE (GUEST_SCALE * GUEST_VALUE)
#define GUEST_KEYS        256u
#define GUEST_SYSCALLS    512u /* above the numbers of all system calls */
#define GUEST_PATH_MAX    400u
#define GUEST_SKIPPED     77 /* exit status: this machine cannot run the variation */

/* The role of a client of a KV_SERIALIZABLE cluster on the command line. It has the limits of any
 * client. */
#define GUEST_SERIALIZABLE "serializable-client"

enum guest_role { GUEST_STANDALONE, GUEST_NODE, GUEST_CLIENT, GUEST_ROLES };
enum guest_mode { GUEST_THREADED, GUEST_STEPPED, GUEST_WITH_WORKERS, GUEST_MODES };

/* The inputs that the variation `scale` multiplies, one at a time. */
enum guest_input {
    GUEST_IN_KEYS,
    GUEST_IN_VALUE,
    GUEST_IN_REQUESTS,
    GUEST_IN_WATCHES,
    GUEST_IN_ITERATORS,
    GUEST_IN_CONNECTIONS,
    GUEST_IN_STORES,
    GUEST_INPUTS
};

/* The columns of the manual's table, in their order. */
enum guest_meter {
    GUEST_HEAP, /* percent of the budget */
    GUEST_STACK_KIB,
    GUEST_THREADS,
    GUEST_THREAD_STACK_KIB,
    GUEST_DESCRIPTORS, /* without tables and sockets */
    GUEST_STEP_MS,
    GUEST_REST_DESCRIPTORS,
    GUEST_REST_LOGS,
    GUEST_REST_WAKEUPS, /* per second */
    GUEST_METERS
};

enum guest_victim { GUEST_SECOND_THREAD, GUEST_LIBRARY_THREAD, GUEST_VICTIMS };
enum guest_pause_state { GUEST_OFF, GUEST_COUNTING, GUEST_ARMED, GUEST_PAUSED, GUEST_RESUMED };

/* The place at which the tracer pauses a thread. */
typedef struct guest_pause {
    enum guest_victim victim;
    unsigned syscall;
    unsigned skipped; /* earlier calls with that number */
    bool after;
} guest_pause;

/* The memory that all processes share. */
typedef struct guest_shared {
    char where[200]; /* the row and its condition, for violations */
    _Atomic unsigned violations;
    _Atomic pid_t threads[2]; /* of the actors */
    _Atomic bool in_call[2];
    _Atomic bool in_step;      /* the loop's thread is in kv_step() or kv_submit() */
    _Atomic uint64_t progress; /* calls and requests that have ended */
    _Atomic uint64_t wakeups;  /* waits of any thread that have ended */
    _Atomic int pause_state;
    guest_pause pause;
    _Atomic bool has_polled; /* timers have woken a node's loop too often during the pause */
    _Atomic unsigned counted[GUEST_VICTIMS][GUEST_SYSCALLS]; /* by GUEST_COUNTING */
} guest_shared;

typedef struct guest_actor {
    unsigned number; /* 0: the loop's thread */
    unsigned cursor; /* the next key of the stored data to read */
    kv_result result;
    kv_statistics stats;
    kv_health health;
    sem_t answered;
    _Atomic unsigned pending; /* submitted requests */
    int allowed;              /* the code besides KV_OK that a submitted request may return */
    char key[32];
    char path[GUEST_PATH_MAX];
} guest_actor;

typedef struct guest_run {
    enum guest_role role;
    bool serializable; /* the client's cluster is KV_SERIALIZABLE */
    enum guest_mode mode;
    /* Callbacks run only in kv_step(), also if threaded, and the loop is late for them. */
    bool late;
    guest_shared *shared;
    int event_fd; /* readable when a thread has been paused, or the second thread has finished */
    int peers_fd;
    char dir[256];
    char addresses[3][32]; /* the guest's, then those of the peers */
    kv *db;
    kv *strong; /* a keyspace with conditions and additions */
    uint64_t peer_id, own_id;
    unsigned inputs[GUEST_INPUTS];
    unsigned limits[GUEST_METERS], peaks[GUEST_METERS];
    uint64_t seed;
    kvt_rng rng;
    guest_actor actors[2];
} guest_run;

extern guest_run guest;

#define GUEST_INPUT(name) (guest.inputs[GUEST_IN_##name])
#define GUEST_USES(name)  (1u << GUEST_IN_##name)

enum {
    GUEST_ANY_THREAD = 1u << GUEST_INPUTS, /* only submits, as any thread may in a stepped store */
    GUEST_LAST = 2u << GUEST_INPUTS,       /* changes the ring, so no other row may follow */
    GUEST_RESULTS = 4u << GUEST_INPUTS,    /* its submitted requests return values */
    GUEST_LOOP_ONLY = 8u << GUEST_INPUTS   /* the second thread does not run it */
};

typedef struct guest_row {
    const char *name; /* NULL ends a list */
    void (*run)(guest_actor *a);
    unsigned flags; /* GUEST_USES() of each input, and the values above */
} guest_row;

extern const guest_row guest_key_rows[], guest_request_rows[], guest_store_rows[],
    guest_cluster_rows[];

/* --- Calls of the library, in a function with the actor `a`. Each returns the call's code. --- */

#define EXPECT(code, other, call) guest_leave(a, #call, (guest_enter(a), (call)), code, other)
#define MUST(call)                EXPECT(KV_OK, KV_OK, call)
#define MAY(code, call)           EXPECT(KV_OK, code, call)

/* A call without a code. */
#define DO(call) (guest_enter(a), (void)(call), (void)guest_leave(a, #call, 0, 0, 0))

/* The call must succeed if the condition holds, and must otherwise return `code`. */
#define ONLY_IF(condition, code, call) \
    EXPECT((condition) ? KV_OK : (code), (condition) ? KV_OK : (code), call)
#define IS_ORDERED           (guest.role == GUEST_STANDALONE || guest.serializable)
#define ORDERED_ONLY(call)   ONLY_IF(IS_ORDERED, KV_ENOTSUP, call)
#define WITH_DATA_ONLY(call) ONLY_IF(guest.role != GUEST_CLIENT, KV_ENOTSUP, call)
#define CLUSTER_ONLY(call)   ONLY_IF(guest.role != GUEST_STANDALONE, KV_ENOTSUP, call)

/* --- calls.c --- */

void guest_enter(guest_actor *a);
int guest_leave(guest_actor *a, const char *call, int err, int expected, int other);

/** Records that the call or the kind of request at the start of text, a literal, has been used. */
void guest_note_use(const char *text);

/** Reports each call and each kind of request of kv.h that has not been used. */
void guest_check_uses(void);

/** Submits a request, and waits while there is backpressure. Returns the code of kv_submit(). */
int guest_submit(guest_actor *a, kv *db, const kv_request *request, uint64_t *ticket);

/** Waits for the actor's requests. The loop's thread of a stepped store steps it meanwhile. */
void guest_await(guest_actor *a);

/** Steps or sleeps until fd is readable, for at most ms (-1: no limit). Loop's thread only. */
void guest_await_fd(int fd, int ms);

/* --- meters.c --- */

__attribute__((format(printf, 1, 2))) void guest_violation(const char *format, ...);

/** Reads the limits of the role and the mode from the manual. */
void guest_read_limits(void);

/** Compares a measurement with its limit. */
void guest_measure(enum guest_meter meter, uint64_t value);

/** Measures the threads and descriptors of the process, which has this many stores open. */
void guest_measure_process(unsigned stores, enum guest_meter descriptors);

/** Calls fn for each thread of the library. Returns their number. */
unsigned guest_each_thread(void (*fn)(pid_t thread, const char *name));

/** The allocator whose peak the meter GUEST_HEAP compares with the budget. */
extern const kv_allocator guest_allocator;

/** Runs fn on a new thread, whose stack guest_run_row() can measure. */
pthread_t guest_start_actor(guest_actor *a, void (*fn)(guest_actor *a));

/** Runs a row on the actor's thread under all meters. */
void guest_run_row(guest_actor *a, const guest_row *row);

void guest_note_step(uint64_t cpu_ns);
uint64_t guest_clock_ns(clockid_t clock);
void guest_print_peaks(void);

/* --- setup.c --- */

/** The policy for a cluster of one node. */
extern const kv_policy guest_one_replica;

/** Forks the peers, if the role has any. The guest must not have threads yet. */
void guest_start_peers(void);

/** Returns the options of a store in the guest's mode and in this role. listen is for a node. */
kv_options guest_options(enum guest_role role, const char *listen);

/** Opens the guest's store, waits for its cluster, and stores the data that rows read. */
void guest_open(guest_actor *a);
void guest_close(guest_actor *a);

/** Waits until all nodes have their share of the ring, and no plan runs. */
void guest_await_ring(guest_actor *a);

/** Stores the data for the current size of values. */
void guest_fill(guest_actor *a);

/** Returns the key of the stored data with this number. Valid until the actor's next key. */
kv_slice guest_stored_key(guest_actor *a, unsigned number);

/** Returns a key of the stored data that has not been read lately. */
kv_slice guest_cold_key(guest_actor *a);

/** Returns the key with this number among those that rows overwrite. They have one hash tag. */
kv_slice guest_written_key(guest_actor *a, unsigned number);

/** Returns a value of the current size. Static storage. */
kv_slice guest_value(void);

/** Removes the store's tables from the page cache. */
void guest_evict(void);

/** Returns a path in the run's directory that only this actor uses, valid until its next path. */
const char *guest_path(guest_actor *a, const char *name, unsigned number);

/** Lets clients connect to the guest's node all at once, and make calls on it. */
void guest_receive_visitors(unsigned count);

/** Writes three times the memory budget, or until a paused thread has continued. */
void guest_write_budgets(guest_actor *a);

/* --- tracer.c --- */

/** Traces the child, which has stopped itself, until it ends. Returns its wait status. */
int guest_trace(pid_t child);

/* --- variations.c --- */

typedef struct guest_variation {
    const char *name; /* NULL ends the list */
    void (*run)(guest_actor *a);
    bool traced;
} guest_variation;

extern const guest_variation guest_variations[];

/** Counts a yield or a timed sleep of the calling thread, if no tracer does. */
void guest_note_turn(void);

/** Only the row with this name runs; NULL: all. */
extern const char *guest_only_row;

#endif
