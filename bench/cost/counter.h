/*
 * What counts the cost of a load of kv_cost.c. That file is linked twice: with instructions.c
 * it is the program kv_cost, with copies.c it is kv_copies.
 */
#ifndef BENCH_COST_COUNTER_H
#define BENCH_COST_COUNTER_H

#include <stddef.h>

void cost_counter_start(void);

/** Reports what was counted since the start. */
void cost_counter_stop(const char *load, unsigned requests, size_t value_bytes);

#endif
