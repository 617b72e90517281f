/*
 * Keeps the records of an import on disk, so that all of them are checked before the first one is
 * stored. The records are in a file without a name. To find duplicates in bounded memory, each key
 * is in a hash table of fixed size, or else in a temporary store. The file and the store are below
 * $TMPDIR.
 *
 * For an encrypted target, no plaintext may reach the disk. The store then has a random key, and
 * holds the bytes of the file, too, in numbered chunks.
 *
 * A function that returns int returns an exit code, as in kvctl.h.
 */
#ifndef KVCTL_IMPORT_SPOOL_H
#define KVCTL_IMPORT_SPOOL_H

#include "../kvctl.h"
#include "record.h"

struct spool {
    FILE *file; /* NULL: the spool is encrypted, and has chunks */
    struct {
        kv *space;
        char *bytes;     /* of the current chunk */
        size_t len, at;  /* at: the first byte that was not read */
        uint64_t number; /* of the next chunk in the keyspace */
    } chunks;
    uint64_t unread; /* number of records */
    char *dir;
    /* The line of the record that counts, for each key. */
    struct spool_key **table;
    char *entries; /* the memory that table points into */
    size_t entries_len;
    kv *keys; /* NULL until it is needed */
    kv_result found;
    uint64_t replaced; /* records in the file that a later one has replaced */
};

/* spool is all zero. The caller calls spool_close() also after a failure. */
int spool_open(struct spool *spool, bool encrypted);
void spool_close(struct spool *spool);

/* Adds a record. If its key is already there, sets *earlier to the line of that record, else to 0.
   In the first case, replace says which of the two records stays. */
int spool_add(struct spool *spool, const struct record *record, bool replace, uint64_t *earlier);

/* Ends the adding. */
int spool_rewind(struct spool *spool);

/* Reads the next record, in the order of adding. Its bytes replace those of data. At the end,
   record->line is 0. */
int spool_next(struct spool *spool, struct record *record, struct bytes *data);

#endif
