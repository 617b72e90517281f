/*
 * A dump as a stream of chunks (dump_format.h), written or read by a callback of the application.
 * This layer encodes entries, and does not interpret them.
 *
 * One thread. Only the application's callback may block.
 */
#ifndef KVI_API_DUMP_STREAM_H
#define KVI_API_DUMP_STREAM_H

#include "api/dump/dump_format.h"
#include "system/base/budget.h"
#include "system/base/buf.h"

/** The payload size of a chunk of entries. A single entry that exceeds this size gets a larger
 *  chunk. */
#define KVI_DUMP_CHUNK ((size_t)128 << 10)

/** Checks the arguments of kv_dump() and kv_load(). `given` says whether the callback is set, and
 *  `function` is its name. Defined in load.c. */
int kvi_api_check_dump_args(const kv *db, bool given, const char *function,
                            const kv_dump_report *report) KVI_NODISCARD;

/** A dump that is being written or read. Exactly one of `write` and `read` is set. */
typedef struct kvi_dump_stream {
    kv_write_fn *write;
    kv_read_fn *read;
    void *user;
    kvi_budget *budget; /* charged for the capacity of `chunk` */
    size_t charged;
    kvi_buf chunk;  /* the current chunk: header and payload */
    uint64_t sum;   /* hash that seeds the next chunk's checksum */
    uint64_t bytes; /* bytes written or read so far */
} kvi_dump_stream;

/** An entry whose key and value point into the stream's chunk. */
typedef struct kvi_dump_entry {
    kvi_slice key, value;
    int64_t expires_ms;
} kvi_dump_entry;

/** Initializes a stream, without calling the application's write or read callback. */
void kvi_dump_stream_init(kvi_dump_stream *s, const kvi_mem *mem, kvi_budget *budget, void *user);
void kvi_dump_stream_deinit(kvi_dump_stream *s);

/** Returns the error for the application's callback `what`, which has returned err. Keeps the
 *  thread's error detail if the callback has set one with kv_fail(). So the caller must clear the
 *  error detail before it runs the callback. */
int kvi_dump_callback_error(const kvi_dump_stream *s, const char *what, int err) KVI_NODISCARD;

/* --- writing ------------------------------------------------------------------------------ */

int kvi_dump_begin(kvi_dump_stream *s) KVI_NODISCARD;
/** Appends to the current chunk. */
int kvi_dump_add(kvi_dump_stream *s, const void *data, size_t len) KVI_NODISCARD;
int kvi_dump_add_entry(kvi_dump_stream *s, const kvi_dump_entry *e) KVI_NODISCARD;
/** Returns the payload size of the current chunk in bytes. */
size_t kvi_dump_pending(const kvi_dump_stream *s);
/** Writes the current chunk and starts the next. */
int kvi_dump_end_chunk(kvi_dump_stream *s, enum kvi_dump_kind kind) KVI_NODISCARD;

/* --- reading ------------------------------------------------------------------------------ */

/** Reads the preamble. KV_ECORRUPT: not a dump; KV_EFORMAT: from a newer version. */
int kvi_dump_open(kvi_dump_stream *s) KVI_NODISCARD;
/** Reads and verifies the next chunk. payload is valid until the next call. Fails with KV_ECORRUPT,
 *  or with KV_ETOOBIG if the chunk needs more than half of the budget. */
int kvi_dump_next(kvi_dump_stream *s, uint32_t *kind, kvi_slice *payload) KVI_NODISCARD;
/** Removes the first entry from payload and returns it. KV_ENOTFOUND: payload is empty. */
int kvi_dump_next_entry(const kvi_dump_stream *s, kvi_slice *payload, kvi_dump_entry *out)
    KVI_NODISCARD;
/** Decodes the payload of a KVI_DUMP_SPACE. Fails with KV_ECORRUPT if the payload is invalid, or if
 *  the name with its terminator has more than name_size bytes. */
int kvi_dump_decode_space(const kvi_dump_stream *s, kvi_slice payload, kv_policy *policy,
                          char *name, size_t name_size) KVI_NODISCARD;
/** Returns KV_ECORRUPT for the chunk that was read last. */
int kvi_dump_corrupt_error(const kvi_dump_stream *s, const char *why);

#endif
