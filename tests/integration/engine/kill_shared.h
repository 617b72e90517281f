/*
 * Shared by the writer process and the test that kills it: a page of memory that outlives the
 * writer, and the names of the keys.
 *
 * Writer thread t writes versions 1, 2, 3 … in order. Version v is one atomic batch that sets the
 * thread's counter to v and adds an entry for v. The thread sets begun[t] = v before the write, and
 * acked[t] = v after its acknowledgement.
 */
#ifndef KVT_INTEGRATION_KILL_SHARED_H
#define KVT_INTEGRATION_KILL_SHARED_H

#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>

#define KILL_THREADS   4
#define KILL_KEY_MAX   64
#define KILL_VALUE_MAX 600
#define KILL_KEEP      1000 /* versions that are kept; the same batch deletes older ones */

typedef struct kill_shared {
    _Atomic uint64_t begun[KILL_THREADS];
    _Atomic uint64_t acked[KILL_THREADS];
    _Atomic int failed; /* a KV_E code */
    char detail[512];
} kill_shared;

static inline size_t kill_counter_key(char *out, int thread)
{
    return (size_t)snprintf(out, KILL_KEY_MAX, "counter-%d", thread);
}

static inline size_t kill_entry_key(char *out, int thread, uint64_t version)
{
    return (size_t)snprintf(out, KILL_KEY_MAX, "entry-%d-%012llu", thread,
                            (unsigned long long)version);
}

/* Writes the value of a version: its number, and bytes that follow from it. Returns the length. */
static inline size_t kill_value(char *out, int thread, uint64_t version)
{
    size_t len = 20 + (size_t)(version * 7919 % (KILL_VALUE_MAX - 20));

    for (size_t i = 0; i < len; i++)
        out[i] = (char)('a' + (version + i + (size_t)thread) % 26);
    (void)snprintf(out, 20, "%018llu", (unsigned long long)version);
    out[18] = out[19] = '.';
    return len;
}

#endif
