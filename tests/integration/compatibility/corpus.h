/*
 * The parts of the format corpus's generator (corpus_worker.c), and how tests read the corpus.
 *
 * Each kind is a directory with the files of a store and the list of its contents. The lists come
 * from the generator's own record of its writes.
 *
 * FORMAT is that of CURRENT: 1 for plain stores, 2 for encrypted ones. It is not the table format.
 * tests/corpus/FORMAT has what the first library of that format wrote. tests/corpus/FORMAT-COMMIT
 * has what the library of that commit wrote. CHANGELOG.md has the commit of each release:
 *
 *   1          release 0.1.0a
 *   1-e9a7010  release 0.1.0b: strong keyspaces, and a cluster whose ring was split
 *   1-6ae4130  release 0.2.0: tables have pieces (sstable/table_format.h); a node records its
 *              sessions and the watermarks of others (identity/record.h)
 *   1-a96fbfc  release 0.3.0: a record of losses (membership/losses.c), and changed policies
 *   1-a0b5217  release 0.4.0: a node keeps the trail of its ring (peers/trail.h)
 *   2-a0b5217  release 0.4.0: encrypted stores (crypt/crypt_format.h)
 *   1-8ae4e9c  release 0.5.0: table format 2; the positions of background scans (repair/scrub.h)
 *   2-8ae4e9c  release 0.5.0: encrypted stores
 *   1-6e07e6b  release 0.6.0: logs have end markers, and logs and manifests have links
 *              (journal/journal_format.h); manifests record the store's time
 *              (manifest/time_note.h); ring format 7; the commit log of a serializable cluster
 *              (commits/commit_format.h), and the fence keys of its clients (api/keyspace_format.h)
 *   2-6e07e6b  release 0.6.0: encrypted stores, and encrypted serializable clusters
 */
#ifndef KVT_CORPUS_H
#define KVT_CORPUS_H

#include <stdio.h>
#include <string.h>

#include "sim/engine/machine.h"

#define CORPUS_PATH_MAX 512

/* The key of the encrypted stores. */
#define CORPUS_KEY ((kv_slice){"no secret: the key of the corpus", 32})

/** Ends the process unless err is KV_OK. */
void corpus_check(int err, const char *what);
[[noreturn]] void corpus_fail(const char *what, const char *why);

/** Makes a directory; false: it exists. */
bool corpus_make_dir(const char *path);
/** Opens dir/name for writing; the file must not exist. */
FILE *corpus_new_file(const char *dir, const char *name);
/** Writes the bytes in hexadecimal ("-": none), then a space. */
void corpus_write_hex(FILE *f, kv_slice bytes);
/** Copies every file of a simulated store into the new directory dir, except LOCK, which names its
 *  holder. */
void corpus_copy_store(kvi_sim_fs *disk, const char *dir);

/** Makes ordered stores, closed and killed, in dir/<kind>. Skips kinds that exist.
 *  (corpus_ordered.c) */
void corpus_make_ordered(const char *dir);

/** Makes clusters of three nodes in dir/cluster*. Skips those that exist. (corpus_cluster.c) */
void corpus_make_cluster(const char *dir);
/** Makes KV_SERIALIZABLE clusters, closed and killed, in dir/cluster-serializable*. With a key they
 *  are encrypted. Skips those that exist. (corpus_serializable.c) */
void corpus_make_serializable(const char *dir, kv_slice store_key);

/* --- for tests (corpus_read.c): a failure ends the test --------------------------------------- */

#define CORPUS "tests/corpus"

static inline bool corpus_is_cluster(const char *kind)
{
    return strncmp(kind, "cluster", strlen("cluster")) == 0;
}

/** Joins dir and name to a path of CORPUS_PATH_MAX bytes. */
void corpus_join(char *out, const char *dir, const char *name);
/** Calls fn for each name in dir except hidden ones; returns their number. */
unsigned corpus_each(const char *dir, void (*fn)(void *user, const char *dir, const char *name),
                     void *user);
/** Reads a file into out, which the call initializes and the caller frees. */
void corpus_read_file(const char *path, kvi_buf *out);
/** Decodes the next word of a list's line in place, moves *line past it, and returns the bytes. */
kv_slice corpus_take_bytes(char **line);

#endif
