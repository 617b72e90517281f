/*
 * The random program of a single writer, against the sorted map of sim/engine/history.h. It makes
 * blocking calls, and submits requests that it does not await. It uses only kv.h, so it runs on any
 * store, simulated or real.
 *
 * 1. A call changes the map when it is made. Its answer must be that of the map at this moment,
 *    whenever it arrives.
 * 2. A call is refused if, and only if, the table "Where calls work" of kv(7) says so. The one
 *    exception is a cluster's limit of undelivered results (results.c).
 * 3. A cluster's iterator is no snapshot. It may show each key as it was at any moment from its
 *    first move in this direction to the current one, but from no later moment.
 * 4. The seed alone decides which calls are made, because answers are judged only when the program
 *    awaits them.
 * 5. Times to live are whole days, so no value expires.
 * 6. A node or client of a KV_SERIALIZABLE cluster must answer like a standalone store. The
 *    exception in 2, and 3, do not apply to it. It may also run under faults (failures.c), and
 *    there the answers decide which calls follow.
 *
 * LOG=1 prints each call. PENDING=n limits the requests that are not awaited; with 0, a failure
 * is not one of order. One thread, besides that of the callbacks.
 */
#ifndef KVT_SIM_PROGRAM_H
#define KVT_SIM_PROGRAM_H

#include <kv.h>

/** The kinds of keyspace. Each has a column in the table of the manual (table.h). */
enum kvt_column { KVT_STANDALONE, KVT_SIBLINGS, KVT_LAST_WRITE_WINS, KVT_STRONG, KVT_SERIALIZABLE };

/** The numbers of calls that faults have ended. */
typedef struct kvt_failures {
    uint64_t unavailable, uncertain;
    uint64_t readers; /* calls of a snapshot, an iterator or a transaction, with any code */
} kvt_failures;

/** The store on which a program runs. */
typedef struct kvt_stage {
    kv *db; /* empty, and with the policy of kvt_policy_of(kind) */
    enum kvt_column kind;
    bool client;
    const char *mode;    /* for reports */
    int64_t now_ms;      /* the wall clock of the store at the start */
    const char *dir;     /* the path of each checkpoint begins with this */
    const char *address; /* of the writer, if it is a node that may lack keys; otherwise NULL */
    void *user;
    /** Lets the store and its callbacks run for a moment. NULL: it has its own thread for that. */
    void (*step)(void *user);
    /** Opens a standalone store from a checkpoint, or an empty one if that is NULL. The program
     *  closes it before the next call. */
    int (*open_copy)(void *user, const char *checkpoint, kv **out);
    /** Causes and ends faults between the operations; with `ends`, it ends them all. Returns
     *  whether the store is calm: no call may fail before the next such step. NULL: no faults. */
    bool (*disturb)(void *user, bool ends);
    kvt_failures *failures; /* with `disturb`: the program adds to these */
} kvt_stage;

/** Returns the default policy with this kind of keyspace. */
kv_policy kvt_policy_of(enum kvt_column kind);

/** Makes about this many calls, and then compares the whole store with the map. Returns false if an
 *  answer differs, and prints it with the calls before it. */
bool kvt_program_run(const kvt_stage *stage, uint64_t seed, unsigned calls);

#endif
