/*
 * Nodes for the tests of kvctl: processes of `kvctl serve` on loopback.
 *
 * Node i has the directory n<i>, the log n<i>.log and the key in cluster.key. In lines of shell,
 * $A<i> is its address, $P<i> its process, and `k` runs a command of kvctl as a client of the
 * nodes. No node outlives its test. A test has `.init = kvt_nodes_begin, .fini = kvt_nodes_end`.
 */
#ifndef KVT_KVCTL_NODES_H
#define KVT_KVCTL_NODES_H

#include "integration/kvctl/shell.h"

#define KVT_NODES 6 /* numbered from 1 */

void kvt_nodes_begin(void);
void kvt_nodes_end(void);

/** Makes the key. Skips the test in a build without TLS. */
void kvt_nodes_keygen(void);

/** Starts node i with its directory, address and key, and these further words of shell. */
void kvt_node_start(unsigned i, const char *options);

/** Starts node i with nothing but these words of shell. */
void kvt_node_start_bare(unsigned i, const char *options);

/** Starts another program of the tests as node i, with these words of shell. */
void kvt_node_start_program(unsigned i, const char *program, const char *options);

/** Sends node i a signal, unless that is 0, and waits for its end. Returns its exit code, or 128
 *  and the number of the signal that has ended it. */
int kvt_node_stop(unsigned i, int signal);

/** Makes the key, starts the nodes 1 to count, and waits until their cluster is healthy. */
void kvt_nodes_serve(unsigned count);

/** Starts `kvctl dashboard` with these further words of shell, in the place of node KVT_DASHBOARD.
 *  Waits until its address is in the file `url`, and the header with its token in `authorization`.
 *  Skips the test if kvctl has no dashboard. */
void kvt_dashboard_start(const char *options);
#define KVT_DASHBOARD 6

/** Begins a line of shell that uses `get PATH [OPTION OF CURL]...`, which asks the dashboard, or
 *  `get_without_token` with the same arguments. */
#define GET                                                                  \
    "get_without_token() { p=$1; shift;"                                     \
    " curl -q -sS -g --noproxy '*' \"$@\" \"$(cut -d '#' -f 1 url)$p\"; }; " \
    "get() { get_without_token \"$@\" -H @authorization; }; "

/** Begins a line of shell that uses `k`. */
#define K "k() { c=$1; shift; kvctl $c -s $NODE_SEEDS --key-file cluster.key \"$@\"; }; "

/** Begins a line of shell that uses `await LINE`, which repeats LINE until it succeeds. */
#define AWAIT "await() { until eval \"$1\" >/dev/null 2>>await.err; do sleep 0.1; done; }; "

/** The options with which a node starts a cluster, or joins it. */
#define FIRST "--create --seeds $A2"
#define LATER "--seeds $A1,$A2"

#endif
