/*
 * Measuring and printing for the demos: a clock, latencies of single calls and a table of them, a
 * progress line, and readable numbers. One thread.
 */
#ifndef MEASURE_H
#define MEASURE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

/** Returns monotonic time in nanoseconds. */
uint64_t now_ns(void);

/** Returns the next pseudo-random number (splitmix64). The same state gives the same numbers. */
uint64_t random_next(uint64_t *state);

/** Handles SIGINT and SIGTERM by setting a flag, so that a demo can clean up. Ignores SIGPIPE, so
 *  that a demo continues if its output is closed. */
void catch_interrupts(void);
bool interrupted(void);

/* ---- samples ---------------------------------------------------------------------------- */

/** The durations of the calls in a phase, in nanoseconds. */
typedef struct samples {
    uint64_t *ns;
    size_t count;
    size_t cap;
} samples;

/** Makes space for cap samples and drops the old ones. False: out of memory. */
bool samples_begin(samples *s, size_t cap);
void samples_add(samples *s, uint64_t ns);
void samples_free(samples *s);

/** A row of the latency table. */
typedef struct row {
    char name[48];
    uint64_t ops;
    double per_second; /* calls per second of the time spent in calls */
    uint64_t p50, p99, p999, max;
} row;

/** Sorts the samples and calculates the row. */
row row_of(samples *s, const char *name);
void print_rows(const row *rows, size_t count);

/* ---- progress --------------------------------------------------------------------------- */

/** A progress bar on a terminal; otherwise, if `tenths` is set, one line for each tenth. */
typedef struct progress {
    const char *what;
    size_t total;
    size_t done;
    size_t next; /* value of done at which to redraw */
    bool bar;
    bool tenths;
    uint64_t begin_ns;
} progress;

void progress_begin(progress *p, const char *what, size_t total, bool tenths);
/** Counts one more as done. Returns false if the user has interrupted the demo. */
bool progress_step(progress *p);
/** Sets both done and total, for work whose size is not known at the start. */
void progress_move(progress *p, size_t done, size_t total);
/** Prints a line above the bar. */
void progress_say(const progress *p, const char *line);
/** Replaces the bar by a line with the outcome. */
void progress_end(progress *p, const char *outcome);

/* ---- numbers ---------------------------------------------------------------------------- */

#define NUMBER_MAX 32
typedef char number[NUMBER_MAX];

/** Each function formats a number into out and returns out. */
const char *show_count(number out, uint64_t n);    /* 63,666 */
const char *show_bytes(number out, uint64_t n);    /* 49.2 MB; 1 MB is 10^6 bytes */
const char *show_micros(number out, uint64_t ns);  /* 3.27 or 1,204 */
const char *show_seconds(number out, uint64_t ns); /* 2.41 s or 3.1 ms */
/** Formats a percentage, or a dash if whole is 0. */
const char *show_share(number out, uint64_t part, uint64_t whole);

#endif
