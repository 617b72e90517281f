/*
 * The parts of kvctl serve. The rules of kvctl.h hold.
 */
#ifndef KVCTL_SERVE_H
#define KVCTL_SERVE_H

#include "kvctl.h"

#include <signal.h>

/** Blocks SIGTERM, and also SIGINT and SIGHUP unless they are ignored, as under nohup. */
void kvctl_block_signals(sigset_t *signals);

/** Sends a state such as "READY=1" to systemd, if that has asked for it. */
void kvctl_notify(const char *state);

/** Adds the options in a file of JSON to ctl, except those that the command line has. */
int kvctl_read_config(kvctl *ctl, const char *path);

/** The log of a node, on the standard error. */
typedef struct kvctl_node_log {
    int level; /* KV_LOG_…: the last one that is printed */
    bool json;
    bool journal; /* systemd reads the lines, and adds their time */
} kvctl_node_log;

/** Sets up the log from --log-level, --log-requests and --json. */
int kvctl_node_log_init(kvctl_node_log *log, const kvctl *ctl);

/** Starts the thread that writes the log, and all messages of kvctl. It inherits the blocked
 *  signals of the caller. At most once in a process. */
int kvctl_node_log_start(const kvctl_node_log *log);

/** Waits until the lines are written, but not long for a standard error that takes none. */
void kvctl_node_log_finish(void);

/** Adds an event to the log, as one line. Never waits for the standard error. Any thread. */
void kvctl_node_log_write(int level, const char *message);

#endif
