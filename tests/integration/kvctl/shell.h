/*
 * Runs the real kvctl as a user does: in lines of shell, in a directory of the test.
 *
 * 1. The kvctl in PATH is that of the test's profile, so the sanitizers check it, too. Their
 *    reports fail the test, also if the program was a part of a pipeline.
 * 2. The variables KVCTL_… of the caller do not reach it. Its standard input is empty.
 *
 * A test that uses these functions has `.init = kvt_shell_begin, .fini = kvt_shell_end`.
 */
#ifndef KVT_KVCTL_SHELL_H
#define KVT_KVCTL_SHELL_H

#include "support/check.h"

#define KVT_SHELL_OUTPUT_MAX 65536 /* more is cut */

/* Begins a command that limits the size of files. TSan maps a file of its own in TMPDIR, if that
 * exists. With gcc it crashes before main() if the limit has cut that file short. gcov
 * would exceed the limit with its counts at exit, so it gets a path that cannot exist. */
#define KVT_LIMIT_FILES "export TMPDIR=missing GCOV_PREFIX=/dev/null/none; ulimit -f "

/* Runs a script as the first process of new namespaces, so that all its processes end with it. */
#define ISOLATED "unshare --map-root-user --net --pid --mount-proc --kill-child "

/** The result of the last line. Both texts end with a NUL. */
typedef struct kvt_shell_result {
    int code;
    char out[KVT_SHELL_OUTPUT_MAX], err[KVT_SHELL_OUTPUT_MAX];
} kvt_shell_result;

extern kvt_shell_result kvt_shell_last;

void kvt_shell_begin(void);
void kvt_shell_end(void);

/** Returns the absolute path of a file in the test's directory, valid until the next call. */
const char *kvt_shell_path(const char *name);

/** Runs a line with sh, fills kvt_shell_last, and returns the exit code. */
__attribute__((format(printf, 1, 2))) int kvt_shell(const char *format, ...);

/** The same with a terminal as the standard output and error. `out` has both. */
int kvt_shell_on_terminal(const char *line);

/** Requires that the line succeeds, and prints exactly this. */
#define PRINTS(expected, ...)                                                              \
    do {                                                                                   \
        cr_assert_eq(kvt_shell(__VA_ARGS__), 0, "exit code %d: %s", kvt_shell_last.code,   \
                     kvt_shell_last.err);                                                  \
        cr_assert_str_eq(kvt_shell_last.out, expected, "printed: %s", kvt_shell_last.out); \
    } while (0)

/** Requires this exit code, and that the standard error contains text. */
#define EXITS(expected, text, ...)                                                              \
    do {                                                                                        \
        cr_assert_eq(kvt_shell(__VA_ARGS__), expected, "exit code %d: %s", kvt_shell_last.code, \
                     kvt_shell_last.err);                                                       \
        cr_assert(strstr(kvt_shell_last.err, text), "the message is: %s", kvt_shell_last.err);  \
    } while (0)

/** Opens a cluster of one node in this process, on loopback, with the key in the file cluster.key.
 *  In later lines, $CLUSTER has the options that make kvctl its client, and $SEEDS those without
 *  the key. kvt_shell_end() closes the node. Skips the test in a build without TLS. */
kv *kvt_shell_cluster(void);

/** The same with the node's data in the directory "node", and its checkpoints in "backups". */
kv *kvt_shell_cluster_on_disk(void);

#endif
