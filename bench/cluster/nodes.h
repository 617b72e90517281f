/*
 * The processes of libkv's nodes (node.h), from the point of view of the program that
 * starts them.
 *
 * One thread. All functions print a message to standard error if they fail.
 */
#ifndef BENCH_CLUSTER_NODES_H
#define BENCH_CLUSTER_NODES_H

#include <sys/types.h>

#include "cluster/node.h"

/** Must be zeroed before its first start. */
typedef struct node_process {
    pid_t pid;  /* 0: not running */
    int socket; /* connected to the node; 0: none */
    node_setup setup;
} node_process;

/** Returns an address with a free port. */
bool node_address(char out[NODE_ADDRESS_MAX]);
/** Starts program with p->setup. */
bool node_start(node_process *p, const char *program);
/** Sends a command to the node. */
bool node_tell(const node_process *p, const node_command *c);
/** Waits for the answer. Returns false also if the command failed. */
bool node_hear(const node_process *p, node_answer *a);
/** Kills the node in any state and removes its store. */
void node_stop(node_process *p);

/** Returns the path of the node program, which is in the directory of this one. */
bool node_find_program(char *out, size_t size);

#endif
