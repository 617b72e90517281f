/*
 * A batch: writes collected in memory. The store's layout commits them as one write of the engine
 * (ordered_batch.c), or as one request to the coordinator (placed_batch.c).
 *
 * 1. Entries refer to their bytes by offset, because the buffer that holds the bytes moves as it
 *    grows. Slices are made at the commit.
 * 2. The buffers are charged to the store's budget as lent memory, for which no writer waits. So
 *    batches that the application leaves idle do not stall writes. An empty batch keeps only small
 *    buffers.
 * 3. A failed call leaves the batch unchanged.
 *
 * Used by one thread at a time: the caller's, or the one that has its request (object.h).
 */
#ifndef KVI_API_BATCH_H
#define KVI_API_BATCH_H

#include "api/object.h"

typedef struct kvi_api_batch_entry {
    enum kvi_kind kind;
    uint32_t space;
    /* key_at is an offset in `bytes`; the value follows the key. */
    size_t key_at, key_len, value_len;
    uint64_t ttl_ms; /* 0: no expiry; in a cluster node, as in kv_op.ttl_ms */
} kvi_api_batch_entry;

struct kv_batch {
    kvi_api_object object;
    kv space;        /* keyspace of the next additions: a copy of its handle */
    kvi_buf bytes;   /* physical keys and values, end to end */
    kvi_buf entries; /* an array of kvi_api_batch_entry */
    /** The entries as kvi_lsm_op[], or as encoded kvi_wire_op items. The buffer is kept between
     *  commits, so that a reused batch allocates nothing. */
    kvi_buf ops;
    /* kvi_api_space_use *[]: the keyspaces selected earlier that have entries in the batch. */
    kvi_buf uses;
    size_t charged; /* bytes charged to the budget for the three buffers */
    uint64_t user_bytes, puts, deletes;
    uint32_t ranges; /* number of range deletes */
    bool unchecked;  /* a client has added entries without checking their hash tags */
};

/** The batch operations of one kind of store (layout). The public call has checked their
 *  arguments. */
typedef struct kvi_api_batch_ops {
    kvi_api_object_ops object;
    /* Adds a put or a delete. For a delete, value is empty and op is NULL. */
    int (*add)(kv_batch *b, enum kvi_kind kind, kvi_slice key, kvi_slice value, const kv_op *op);
    int (*add_range)(kv_batch *b, const kv_range *range);
    /* Commits a batch that is not empty, and waits for the outcome. result is NULL, or has been
     * cleared. */
    int (*commit)(kv_batch *b, const kv_op *op, kv_result *result);
} kvi_api_batch_ops;

static inline size_t kvi_api_batch_count(const kv_batch *b)
{
    return b->entries.len / sizeof(kvi_api_batch_entry);
}

static inline const kvi_api_batch_entry *kvi_api_batch_entries(const kv_batch *b)
{
    return (const void *)b->entries.data;
}

/** Appends an entry in the selected keyspace. Fails with KV_ETOOBIG or KV_ENOMEM. */
int kvi_api_batch_add(kv_batch *b, enum kvi_kind kind, kvi_slice user_key, kvi_slice value,
                      uint64_t ttl_ms) KVI_NODISCARD;
/** Checks that the batch may have another range delete. Fails with KV_ETOOBIG. */
int kvi_api_batch_check_ranges(const kv_batch *b) KVI_NODISCARD;
/** Selects the keyspace of the entries that are added next. Fails with KV_ENOMEM. */
int kvi_api_batch_select(kv_batch *b, const kv *space) KVI_NODISCARD;
/** Empties b->ops, and reserves `bytes` bytes in it. Fails with KV_ENOMEM. */
int kvi_api_batch_reserve_ops(kv_batch *b, size_t bytes) KVI_NODISCARD;
/** Updates the batch's charge to the memory budget, to match the current capacity of its
 *  buffers. */
void kvi_api_batch_settle(kv_batch *b);
void kvi_api_batch_empty(kv_batch *b);
/** Records the commit of a non-empty batch in the statistics. Empties the batch if the commit has
 *  succeeded. */
void kvi_api_batch_end_commit(kv_batch *b, uint64_t begin, int err);
void kvi_api_batch_deinit(kvi_api_object *o);

#endif
