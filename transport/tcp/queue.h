/*
 * The send queue of one peer: frames, copied into chunks.
 *
 * 1. A chunk holds many frames, but no frame is split over two chunks. Most chunks have 64 KiB; a
 *    longer frame has one of its own. They come from a pool, because new memory costs more than
 *    copying the frames into it: a peer that is sent to all the time needs no allocations. While a
 *    peer accepts no data, its new chunks are only as large as needed, in steps of 4 KiB.
 * 2. Urgent frames have chunks of their own, which overtake all others, except one that is partly
 *    sent and the hello.
 * 3. Short frames overtake long ones that are not partly sent. So a small request waits for at most
 *    one fragment of a large value, not for all that are queued. After KVI_TCP_PASSED_MAX bytes of
 *    short frames one long frame has its turn.
 * 4. `bytes` is the total of the unsent bytes in all chunks.
 *
 * Pure except for the allocator. One thread at a time.
 */
#ifndef KVI_TCP_QUEUE_H
#define KVI_TCP_QUEUE_H

#include <kv.h>

#include "tcp/format.h"
#include "tcp_native.h"

#define KVI_TCP_CHUNK_BYTES ((size_t)64 << 10) /* a small chunk, including its header */
#define KVI_TCP_CHUNK_LARGE ((size_t)KVI_TCP_FRAME_HEAD + KVI_TCP_MESSAGE_MAX) /* holds any frame */
#define KVI_TCP_POOL_FREE   16u /* free chunks of each size that the pool keeps */
#define KVI_TCP_POOL_IDLE   4u  /* free small chunks that the pool keeps while little is sent */
#define KVI_TCP_PASSED_MAX  ((size_t)256 << 10)

/** The classes of frames, in the order in which they are sent. */
enum kvi_tcp_class { KVI_TCP_URGENT, KVI_TCP_SHORT, KVI_TCP_LONG };

struct kvi_tcp_chunk {
    struct kvi_tcp_chunk *next;
    size_t size, from, end; /* of data: its size; start and end of the unsent bytes */
    uint32_t messages;
    uint8_t class; /* enum kvi_tcp_class */
    bool first;    /* holds the hello, which nothing overtakes */
    uint8_t data[];
};

/** Free chunks of one kind. */
struct kvi_tcp_free_chunks {
    struct kvi_tcp_chunk *first;
    unsigned count;
    unsigned least; /* minimum of count since the last trim: this many were not needed */
};

struct kvi_tcp_pool {
    const kv_allocator *memory; /* belongs to the owner */
    struct kvi_tcp_free_chunks small, large;
    size_t queued; /* memory of the chunks in all queues, bytes */
    size_t kept;   /* memory of the free chunks, bytes */
    size_t keep;   /* limit of `kept`; 0: none */
};

struct kvi_tcp_queue {
    struct kvi_tcp_chunk *head, *tail;
    struct kvi_tcp_chunk *last_short; /* the last chunk of short frames; NULL: there is none */
    size_t passed; /* bytes of short frames that have overtaken the same long one */
    size_t bytes;
    size_t memory;     /* of its chunks, bytes */
    bool thrifty;      /* new frames may wait for long, so their chunks are no larger than needed */
    uint32_t messages; /* in chunks that are not completely sent */
};

/** Returns a chunk for at least size bytes, at most KVI_TCP_CHUNK_LARGE; NULL: no memory. */
struct kvi_tcp_chunk *kvi_tcp_pool_take(struct kvi_tcp_pool *pool, size_t size);
void kvi_tcp_pool_give(struct kvi_tcp_pool *pool, struct kvi_tcp_chunk *chunk);
/** Frees chunks that were not needed since the last call. Returns true if more may be freed
 *  later. */
bool kvi_tcp_pool_trim(struct kvi_tcp_pool *pool);
/** Frees all free chunks. The pool can be used again. */
void kvi_tcp_pool_clear(struct kvi_tcp_pool *pool);

/** Adds a frame with a message of len bytes, the sum of the parts. KV_ENOMEM: nothing was added. */
int kvi_tcp_queue_add(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, const kv_slice *parts,
                      size_t count, size_t len, bool urgent);

/** Inserts a hello before all frames. No frame may be partly sent. */
int kvi_tcp_queue_greet(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, const void *hello,
                        size_t len);

/** Finds the bytes to send next. Returns the number of vectors that are set. */
unsigned kvi_tcp_queue_vectors(const struct kvi_tcp_queue *q, kvi_tcp_vector *out, unsigned max);

/** Removes the first `bytes` bytes, which were sent. */
void kvi_tcp_queue_sent(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, size_t bytes);

/** Removes everything, and returns the number of lost messages. */
uint32_t kvi_tcp_queue_drop(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool);

#endif
