/*
 * The temporary directory in which a benchmark keeps its stores, and the clock. Any thread, but
 * only one at a time for each place.
 */
#ifndef BENCH_TEMP_STORE_H
#define BENCH_TEMP_STORE_H

#include <stddef.h>
#include <stdint.h>

#define PLACE_PATH_MAX 4096u

/** A new temporary directory for stores. */
typedef struct place {
    char dir[PLACE_PATH_MAX];
} place;

/** Returns the monotonic time in nanoseconds. */
uint64_t clock_ns(void);
void clock_sleep_until(uint64_t at_ns);

/** Creates the directory in parent; NULL: in $TMPDIR or /tmp. Returns false, with a message, if it
 *  fails. */
bool place_make(place *p, const char *parent);
/** Removes the directory, in which no store may be left. */
bool place_remove(const place *p);

/** Writes the path of the store with this number to out, which has PLACE_PATH_MAX bytes. */
void place_store(const place *p, unsigned number, char *out);
/** Deletes a closed store. */
bool place_remove_store(const char *store);

#endif
