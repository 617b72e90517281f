/*
 * Stores the records of a spool. The puts of a group run at once, so that they share syncs and
 * round trips. No two records of a spool have the same key, so their order does not matter.
 */
#ifndef KVCTL_IMPORT_PUT_H
#define KVCTL_IMPORT_PUT_H

#include "import_spool.h"

#include <signal.h>

struct import_puts {
    /* Set by the caller. */
    kv *db;
    kv_op op;                          /* its ttl_ms is for records without an expiry */
    bool is_ordered;                   /* db is not sharded, so a batch may have any keys */
    bool overwrite;                    /* replace siblings */
    uint64_t total;                    /* records in the spool */
    const volatile sig_atomic_t *stop; /* not 0: end after the current group */
    /* Counted by import_put_all(). */
    uint64_t stored, expired;
};

/* Returns an exit code. After a failure it has also printed which records are stored. */
int import_put_all(struct import_puts *puts, struct spool *spool);

/* Counts like import_put_all(), but stores nothing and does not use puts->db. */
int import_count_all(struct import_puts *puts, struct spool *spool);

/* Returns the wall clock, in milliseconds since 1970. */
int64_t import_now_ms(void);

#endif
