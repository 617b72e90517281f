/*
 * Scrubbing: reads tables only to find damage, while replicas still have the lost data. It reads a
 * little at a time and bypasses the cache, so that it disturbs no other work.
 *
 * 1. A pass covers the tables that exist at its start, so it ends however fast others are written.
 * 2. The index of a large table takes more reading than one step allows, so the scrubber keeps it
 *    between steps. It keeps no file open, and no table from being deleted.
 *
 * One thread at a time.
 */
#ifndef KVI_LSM_SCRUB_H
#define KVI_LSM_SCRUB_H

#include "engine/lsm/lsm.h"

/** The position of a scrub pass over all tables. Zeroed, it is at the start. `table`, `last_table`
 *  and `block` may also be restored from an earlier session; any values are safe. */
typedef struct kvi_lsm_scrubber {
    uint64_t table, last_table; /* file numbers of the current and the last table of the pass */
    uint32_t block;
    bool begun;                           /* this session has already worked on the scrub pass */
    struct kvi_sst_table_salvage *reader; /* reads `table`; owned; may be NULL */
} kvi_lsm_scrubber;

/** Reads about `bytes` more of one table, and sets *read to the bytes that it has read. Returns
 *  false if the scrub pass has ended; the next call then starts a new pass. Blocks on the disk. */
bool kvi_lsm_scrubber_step(kvi_lsm *l, kvi_lsm_scrubber *s, uint64_t bytes, uint64_t *read);

/** Ends the scrub pass, and frees its memory. Must be called before the engine closes. */
void kvi_lsm_scrubber_stop(kvi_lsm_scrubber *s);

#endif
