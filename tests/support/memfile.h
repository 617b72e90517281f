/*
 * A file in memory whose bytes a test can damage, cut or inspect. It counts the bytes that are
 * read.
 *
 * 1. The caller owns the struct. Closing through the file interface only marks the file as closed,
 *    so the test can inspect and reuse it.
 * 2. Any number of threads may read at once while no thread writes.
 * Fuzzers use this file too, so it must not include Criterion.
 */
#ifndef KVT_SUPPORT_MEMFILE_H
#define KVT_SUPPORT_MEMFILE_H

#include <stdatomic.h>

#include "system/os/fs.h"

typedef struct kvt_memfile {
    kvi_os_file base;
    uint8_t *data;
    size_t len, cap;
    _Atomic size_t reads, read_bytes;
    size_t writes;
    size_t closed;          /* number of calls of close */
    size_t bad_at, bad_len; /* reads of these bytes fail with KV_EIO */
    int read_err;           /* not 0: the result of every read */
    int write_err;          /* not 0: the result of write number write_err_at */
    size_t write_err_at;
} kvt_memfile;

void kvt_memfile_init(kvt_memfile *f);
void kvt_memfile_deinit(kvt_memfile *f);

/** Replaces the contents of f by a copy of these bytes. */
void kvt_memfile_set(kvt_memfile *f, const void *data, size_t len);

#endif
