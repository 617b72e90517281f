/*
 * What the rows of kv_wide share. kv_wide is a worker of wide.py, whose head explains laps and the
 * file of records. A failed call or a wrong answer ends the process, with a message.
 */
#ifndef BENCH_WIDE_WORKER_H
#define BENCH_WIDE_WORKER_H

#include "engines/interface.h"

#define REQUIRE(condition) ((condition) ? (void)0 : worker_fail(__FILE__, __LINE__, #condition))
#define MUST(call)         REQUIRE((call) == KV_OK)

[[noreturn]] void worker_fail(const char *file, int line, const char *condition);

/** Reads the file of records, and notes the factor of worker_scaled(). */
void worker_init(const char *records, double scale);
/** Returns count times the scale, but at least 2. */
uint64_t worker_scaled(uint64_t count);

/** Ends a lap. It was the row with this name, and did `count` operations; "": it was no row. */
void worker_lap(const char *row, uint64_t count);

/** Returns the value with this number. Static storage. */
kv_slice worker_value(uint64_t number, size_t len);

static inline bool worker_same(kv_slice a, kv_slice b)
{
    return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

#endif
