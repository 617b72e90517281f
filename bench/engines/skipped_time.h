/*
 * Moves the clocks of this process forward, so that minutes of a workload take no time. The linker
 * passes the calls of clock_gettime() in kv_bench and in libkv through skipped_time.c. The other
 * engines are shared libraries, and keep the real time.
 *
 * The kernel does not know of the skipped time. So after a skip no thread of the process may wait
 * until an absolute time, and libkv must run as a stepped store.
 */
#ifndef BENCH_ENGINE_SKIPPED_TIME_H
#define BENCH_ENGINE_SKIPPED_TIME_H

#include <stdint.h>

void engine_skip_time(uint64_t ns);

#endif
