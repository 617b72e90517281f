/*
 * Prints the results of kv_bench --alone to standard output, as a table or as tab-separated values.
 */
#ifndef BENCH_REPORT_H
#define BENCH_REPORT_H

#include "alone/workload.h"
#include "common/options.h"

void report_begin(const options *o, const place *p);
void report_outcome(const options *o, const outcome *out);
void report_end(const options *o);

#endif
