/*
 * The intake stores pages of objects that this node has fetched from other replicas. It gathers
 * them into batches, and handles one batch at a time:
 *
 *   mark, sync -> reserve the tokens -> ingest -> mark -> release them      (intake_ingest.c)
 *              -> an update for each other object -> sync -> done           (intake.c)
 *
 * 1. An object goes straight into a table if the engine has no entry for its key
 *    (lsm/background/ingest.h). All other objects, including any that the engine declines, are
 *    merged by updates, with the same result. Registers of strong keyspaces are not merged, but
 *    copied (register_copy.h).
 * 2. An ingestion holds the locks of its tokens, and its objects pass the checks of an update
 *    (update.h). The listeners of updates are notified of each object before the lock is released.
 * 3. A mark is a write that changes nothing. The first mark is synced, so that no ingested object
 *    survives a crash without the earlier writes, such as the write of its tombstone generation.
 *    The second mark gives the ingestion a sequence number. So this node's watermark (its synced
 *    sequence number) rises before it acknowledges an ingested object (identity/watermarks.h).
 * 4. Snapshots do not isolate a reader from an ingestion; see kvi_intake_is_ingesting().
 * 5. Pages may come in any order, and may overlap. They are cheapest in ascending order.
 * 6. The intake has no timer. Pages wait until `batch_bytes` have gathered, or for
 *    kvi_intake_push().
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_INTAKE_H
#define KVI_REPLICA_INTAKE_H

#include "cluster/replica/update.h"

#define KVI_INTAKE_BATCH_BYTES   ((size_t)1 << 20) /* size of a batch if the store cannot ingest */
/* A batch is full when it has this many objects, whatever their size. */
#define KVI_INTAKE_BATCH_OBJECTS 16384u
#define KVI_INTAKE_UPDATES       256u /* most updates in progress at once */

struct kvi_replica;

/** A page of fetched objects. The caller owns the page and its items, and must not change them
 *  until `done` is called. */
typedef struct kvi_intake_page {
    uint32_t space;
    uint64_t generation; /* the tombstone generation of the objects at their sender */
    /* The page's kvi_wire_entry items; there may be none. The caller has checked their order and
     * their tokens. */
    kvi_wire_items items;
    /* Out: KV_OK, or the reason why more pages would be useless: the store refuses writes
     * (KV_ENOSPC, KV_EIO, KV_EUNAVAILABLE), or the node closes (KV_ECANCELED). */
    int err;
    /* out: the number and total size of the objects that have changed this replica. */
    uint64_t received, bytes;
    uint64_t failed; /* out: objects that were not merged */
    /** Called when all objects except the `failed` ones are merged and durable. Never called
     *  synchronously from kvi_intake_add() or kvi_intake_push(). */
    void (*done)(struct kvi_intake_page *page);
    /* private */
    kvi_list link;
    uint64_t token_first, token_last;
    size_t key_bytes; /* total size of the page's keys */
} kvi_intake_page;

/** A position among the objects of the batch. */
typedef struct kvi_intake_cursor {
    kvi_intake_page *page; /* NULL: the cursor is before the first page */
    kvi_wire_items_iter items;
    /* Number of objects before the cursor that were offered to the engine for ingestion. */
    uint32_t offered;
} kvi_intake_cursor;

typedef struct kvi_intake {
    struct kvi_replica *replica;
    size_t batch_bytes;
    size_t ingest_bytes; /* least size of a batch that is ingested; 0: never ingest */
    /** Optional. Returns true if further pages with tokens in this range are still to arrive.
     *  Ingested tables then leave a gap there for the tables of those pages. */
    bool (*expects)(void *user, uint32_t space, uint64_t token_from, uint64_t token_to);
    void *user;
    uint64_t ingested; /* number of objects ingested since the replica was created */

    kvi_list waiting; /* the pages that wait for a batch, in the order of their first keys */
    uint64_t waiting_bytes, waiting_objects;
    bool pushed; /* kvi_intake_push() was called: do not wait for a full batch */

    kvi_list batch; /* the pages in progress, ordered by their first keys */
    bool busy;
    int err;                /* the batch's error, as in kvi_intake_page */
    kvi_intake_cursor next; /* the next object to merge */
    uint32_t updates;       /* number of updates in progress */
    kvi_store_sync sync;

    /* The next fields belong to intake_ingest.c. */
    void (*resume)(struct kvi_intake *in); /* continues the batch after the ingestion */
    bool ingested_all; /* all objects of the batch were ingested, so none is left to merge */
    bool ingesting; /* an ingestion is in progress, and has reserved the ring tokens of its keys */
    kvi_store_ingest ingest; /* the objects offered to the engine */
    kvi_buf keys;            /* the physical keys of the offered objects */
    kvi_store_put mark;
    kvi_store_write write;
} kvi_intake;

/** Initializes the intake without allocating. An intake without pages holds no memory. */
static inline void kvi_intake_init(kvi_intake *in, struct kvi_replica *r, const kvi_mem *mem,
                                   kvi_effects *e)
{
    *in = (kvi_intake){.replica = r, .batch_bytes = KVI_INTAKE_BATCH_BYTES};
    if (e->ops->ingest_sizes) {
        kvi_lsm_ingest_sizes sizes = e->ops->ingest_sizes(e);

        in->batch_bytes = sizes.usual;
        in->ingest_bytes = sizes.least;
    }
    kvi_list_init(&in->waiting);
    kvi_list_init(&in->batch);
    kvi_buf_init(&in->keys, mem);
}

void kvi_intake_add(kvi_intake *in, kvi_intake_page *page);
/** Starts to store the waiting pages as soon as possible, even if they do not fill a batch. Called
 *  when the caller will add no page until the waiting ones are done. */
void kvi_intake_push(kvi_intake *in);

/** Returns true while an ingestion covers some token from first to last. The ingested objects can
 *  become readable, even in existing snapshots, before the listeners of updates are called. */
bool kvi_intake_is_ingesting(const kvi_intake *in, uint32_t space, uint64_t first, uint64_t last);

/* --- intake_ingest.c, for intake.c ------------------------------------------------------------ */

/** Ingests as many objects of the batch as possible, then calls in->resume. May set in->err. */
void kvi_intake_ingest(kvi_intake *in);
void kvi_intake_end_ingest(kvi_intake *in);

/** Moves to the next object of the batch. Returns false if there is none. Sets *offered to the
 *  object's entry in the ingestion, or to NULL if it was not offered to the engine. */
bool kvi_intake_next(const kvi_intake *in, kvi_intake_cursor *c, kvi_wire_entry *out,
                     const kvi_lsm_ingest_entry **offered);

#endif
