/*
 * The program of a node process. It opens a store as the test requests over the socket PROCS_FD,
 * and then serves the test's requests (protocol.h). Programs differ in how they open a store:
 *
 *   node_worker.c               today's kv.h and library, also with a wrong clock
 *   disk_worker.c               the same, with a disk that is full, fails or hangs
 *   serial_worker.c             a member of a KV_SERIALIZABLE cluster, with threads that block
 *   upgrade/released_worker.c   the kv.h and the shared library of a release
 *
 * Gets, puts and deletes are submitted, so any number can be in progress. Their callbacks send the
 * answers: on the node's thread, or, if the node is stepped, from this program's own event loop,
 * which polls the socket and kv_pollfd() together.
 */
#ifndef KVT_INTEGRATION_PROCESSES_NODE_H
#define KVT_INTEGRATION_PROCESSES_NODE_H

#include "integration/processes/protocol.h"

typedef struct procs_node_kind {
    /** Opens a store like kv_open(). All options are set, except those that only newer versions
     *  have. */
    int (*open)(const procs_setup *setup, const char *path, kv_options *o, kv **out);
    void (*closed)(void); /* called when the store is closed or did not open; may be NULL */
    /** Answers PROCS_STORED, PROCS_SWEEP and PROCS_DISK. May be NULL. */
    void (*inspect)(kv *db, const procs_request *q, procs_answer *a);
} procs_node_kind;

/** For a program whose own threads use the store. */
typedef struct procs_steps {
    void (*begin)(kv *db, const procs_request *q); /* a PROCS_STEP, which it answers later */
    void (*end_all)(void);                         /* called before the store is closed */
} procs_steps;

/** Call it before procs_node_main(). */
void procs_node_serve_steps(const procs_steps *steps);

/** Sends an answer. Any thread may call it. */
void procs_node_say(const procs_answer *a);

/** Does everything that main() has to do. */
int procs_node_main(const procs_node_kind *kind);

#endif
