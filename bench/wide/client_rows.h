/*
 * The rows of the wide benchmark for the client of a cluster.
 */
#ifndef BENCH_WIDE_CLIENT_ROWS_H
#define BENCH_WIDE_CLIENT_ROWS_H

#include "wide/client.h"

/** Runs a group of rows on new servers in dir. Returns false if the system is not installed. */
bool client_rows_run(const client_ops *client, const char *group, const char *dir);

#endif
