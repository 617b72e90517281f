/*
 * See worker.h.
 */
#include "wide/worker.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define VALUE_STARTS 3000017u /* as in worker.py */
#define VALUE_MAX    1000000u

static char text[VALUE_STARTS + VALUE_MAX];
static double factor;

void worker_fail(const char *file, int line, const char *condition)
{
    fprintf(stderr, "kv_wide: %s:%d: not true: %s\nkv_wide: libkv's last error: %s\n", file, line,
            condition, kv_error_detail());
    _Exit(1); /* the threads of a store may still run */
}

void worker_init(const char *records, double scale)
{
    FILE *f = fopen(records, "re");
    REQUIRE(f != NULL && fread(text, sizeof text, 1, f) == 1);
    fclose(f);
    factor = scale;
}

uint64_t worker_scaled(uint64_t count)
{
    uint64_t scaled = (uint64_t)((double)count * factor);
    return scaled < 2 ? 2 : scaled;
}

void worker_lap(const char *row, uint64_t count)
{
    printf("%s\t%" PRIu64 "\n", row, count);
    fflush(stdout);
    (void)getchar();
}

kv_slice worker_value(uint64_t number, size_t len)
{
    return (kv_slice){text + number * (len + 1) % VALUE_STARTS, len};
}
