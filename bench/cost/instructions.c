/*
 * Lets callgrind count a load, and write a profile that has the load's name and its number of
 * requests.
 */
#include <stdio.h>
#include <valgrind/callgrind.h>

#include "cost/counter.h"

void cost_counter_start(void)
{
    CALLGRIND_START_INSTRUMENTATION;
    CALLGRIND_ZERO_STATS;
}

void cost_counter_stop(const char *load, unsigned requests, size_t value_bytes)
{
    char label[32];

    (void)value_bytes;
    (void)snprintf(label, sizeof label, "%s %u", load, requests);
    CALLGRIND_DUMP_STATS_AT(label);
    CALLGRIND_STOP_INSTRUMENTATION;
}
