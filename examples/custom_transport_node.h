/*
 * The second use of the example custom_transport: one node as a process of its own.
 */
#ifndef CUSTOM_TRANSPORT_NODE_H
#define CUSTOM_TRANSPORT_NODE_H

/** Runs the node that the arguments describe, until SIGINT or SIGTERM. Returns the exit status. */
int serve_node(int argc, char **argv);

#endif
