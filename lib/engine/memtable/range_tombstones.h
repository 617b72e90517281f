/*
 * Range tombstones: each deletes all keys of a range in one write. A tombstone of sequence t covers
 * from <= key < to, and hides entries older than t from every reader at t or later.
 *
 * There are few range tombstones, so they are not stored in tables. A memtable has a set of those
 * written to it (memtable.h). A version has a set of those that were flushed (manifest/version.h),
 * and the manifest records it. A tombstone is removed when it no longer hides anything
 * (lsm/background/range_reclaim.c).
 *
 * 1. A set is immutable and reference-counted; a change creates a new one.
 * 2. Its tombstones are ordered by sequence, and no two have the same.
 * 3. The bounds of all ranges (`edges`) split the keys into fragments. Within a fragment (`place`),
 *    the same tombstones apply to all keys. A segment tree over the fragments finds those
 *    tombstones (Bentley, "Solutions to Klee's rectangle problems", 1977): n tombstones take O(n
 *    log n) space, however they overlap, and a lookup takes O(log² n) steps.
 * 4. A snapshot can keep any number of tombstones in a version. So a set is a stack of runs, each
 *    with its own fragments, and a change builds only the newest runs again (Bentley and Saxe,
 *    "Decomposable searching problems", 1980). A run has at least KVI_RANGE_RUN_RATIO times as many
 *    tombstones as the next newer one. The set of a memtable is one run.
 */
#ifndef KVI_MEMTABLE_RANGE_TOMBSTONES_H
#define KVI_MEMTABLE_RANGE_TOMBSTONES_H

#include <stdatomic.h>

#include "system/base/buf.h"
#include "system/base/epoch.h"

/* Limit of the tombstones in a set, and in the edits of a manifest. */
#define KVI_RANGE_TOMBSTONES_MAX (UINT32_C(1) << 24)

#define KVI_RANGE_RUN_RATIO 8u
#define KVI_RANGE_RUNS_MAX  9u /* follows from the ratio and KVI_RANGE_TOMBSTONES_MAX */

#define KVI_RANGE_TOMBSTONE_NONE UINT64_MAX

/** A tombstone. Immutable and reference-counted; the sets that contain it share it. */
typedef struct kvi_range_tombstone {
    _Atomic uint32_t refs;
    const kvi_mem *mem;
    uint64_t seq;
    kvi_slice from, to; /* from < to; their bytes are allocated together with this struct */
} kvi_range_tombstone;

/** Creates a tombstone with copies of the keys. The caller gets one reference. KV_ENOMEM. */
int kvi_range_tombstone_new(const kvi_mem *mem, kvi_slice from, kvi_slice to, uint64_t seq,
                            kvi_range_tombstone **out) KVI_NODISCARD;
void kvi_range_tombstone_ref(kvi_range_tombstone *t);
void kvi_range_tombstone_unref(kvi_range_tombstone *t);

/* --- changes ------------------------------------------------------------------------------ */

struct kvi_range_tombstones;

typedef struct kvi_range_tombstone_edit {
    kvi_buf added;   /* an array of kvi_range_tombstone pointers, each of which holds a reference */
    kvi_buf removed; /* the sequence numbers (uint64_t) of the removed tombstones */
} kvi_range_tombstone_edit;

void kvi_range_tombstone_edit_init(kvi_range_tombstone_edit *e, const kvi_mem *mem);
void kvi_range_tombstone_edit_deinit(kvi_range_tombstone_edit *e);
/** Adds t to the edit. Takes over the caller's reference to t, even on failure. */
int kvi_range_tombstone_edit_add(kvi_range_tombstone_edit *e, kvi_range_tombstone *t) KVI_NODISCARD;
int kvi_range_tombstone_edit_remove(kvi_range_tombstone_edit *e, uint64_t seq) KVI_NODISCARD;
/** Adds all tombstones of s. */
int kvi_range_tombstone_edit_add_all(kvi_range_tombstone_edit *e,
                                     const struct kvi_range_tombstones *s) KVI_NODISCARD;
/** Appends the changes of more, which stays unchanged, to e. */
int kvi_range_tombstone_edit_append(kvi_range_tombstone_edit *e,
                                    const kvi_range_tombstone_edit *more) KVI_NODISCARD;

static inline uint32_t kvi_range_tombstone_edit_added(const kvi_range_tombstone_edit *e)
{
    return (uint32_t)(e->added.len / sizeof(kvi_range_tombstone *));
}

static inline uint32_t kvi_range_tombstone_edit_removed(const kvi_range_tombstone_edit *e)
{
    return (uint32_t)(e->removed.len / sizeof(uint64_t));
}

static inline kvi_range_tombstone *kvi_range_tombstone_edit_at(const kvi_range_tombstone_edit *e,
                                                               uint32_t i)
{
    kvi_range_tombstone *t;

    memcpy(&t, e->added.data + i * sizeof(kvi_range_tombstone *), sizeof(kvi_range_tombstone *));
    return t;
}

static inline uint64_t kvi_range_tombstone_edit_removed_at(const kvi_range_tombstone_edit *e,
                                                           uint32_t i)
{
    uint64_t seq;

    memcpy(&seq, e->removed.data + i * sizeof seq, sizeof seq);
    return seq;
}

/* --- sets --------------------------------------------------------------------------------- */

/** A set of range tombstones is a stack of sorted runs. This struct is one run, and the newest run
 *  represents the whole set. */
typedef struct kvi_range_tombstones {
    kvi_retired retired;
    _Atomic uint32_t refs;
    const kvi_mem *mem;
    /* The set of all older runs, or NULL; this run holds a reference to it. */
    struct kvi_range_tombstones *older;
    uint32_t total; /* number of tombstones in this sorted run and all older runs */
    size_t bytes;   /* memory of this run and the older ones, with their tombstones */
    uint32_t count, edge_count;
    kvi_range_tombstone **list; /* ascending by sequence */
    kvi_slice *edges;           /* bounds of all ranges: ascending, distinct */
    /* Segment tree: node i has seqs[nodes[i]] up to, not including, seqs[nodes[i + 1]]. */
    uint32_t *nodes;
    uint64_t *seqs; /* ascending within a node */
} kvi_range_tombstones;

/** Creates the set that results from e and base (NULL: the empty set), with one reference. *out is
 *  NULL if no tombstone is left. Returns KV_ECORRUPT if e adds a tombstone that is not newer than
 *  all others, or removes one that does not exist; KV_ENOMEM. */
int kvi_range_tombstones_change(const kvi_mem *mem, const kvi_range_tombstones *base,
                                const kvi_range_tombstone_edit *e, kvi_range_tombstones **out)
    KVI_NODISCARD;
/** Like kvi_range_tombstones_change(), but shares the older runs with base, and rebuilds only the
 *  newest runs. kvi_range_tombstones_change() rebuilds the whole set as a single run. */
int kvi_range_tombstones_stack(const kvi_mem *mem, kvi_range_tombstones *base,
                               const kvi_range_tombstone_edit *e, kvi_range_tombstones **out)
    KVI_NODISCARD;
/** These two take and release a reference to a set. Here and below, s may be NULL, which stands for
 *  the empty set. */
void kvi_range_tombstones_ref(kvi_range_tombstones *s);
void kvi_range_tombstones_unref(kvi_range_tombstones *s);
/** Releases the caller's reference to a set that is already unlinked, once no reader of the current
 *  epoch can still use it. */
void kvi_range_tombstones_retire(kvi_epoch *e, kvi_range_tombstones *s);

static inline uint32_t kvi_range_tombstones_count(const kvi_range_tombstones *s)
{
    return s ? s->total : 0;
}

/** Returns tombstone i of the set, in the order of their sequences. */
static inline kvi_range_tombstone *kvi_range_tombstones_at(const kvi_range_tombstones *s,
                                                           uint32_t i)
{
    while (i < s->total - s->count)
        s = s->older;
    return s->list[i - (s->total - s->count)];
}

/** Returns the number of tombstones of the set with a sequence up to seq. */
uint32_t kvi_range_tombstones_upto(const kvi_range_tombstones *s, uint64_t seq);

/** Returns the sequence of the newest tombstone. */
static inline uint64_t kvi_range_tombstones_last(const kvi_range_tombstones *s)
{
    return s->list[s->count - 1]->seq;
}

/** Returns whether both sets have the same tombstones. */
bool kvi_range_tombstones_eq(const kvi_range_tombstones *a, const kvi_range_tombstones *b);

/* --- lookups in one run, without the older ones --------------------------------------------- */

/** Returns the index of the fragment that contains key, which is the number of range bounds at or
 *  below key. hint is a fragment of s to try first. */
uint32_t kvi_range_tombstones_fragment(const kvi_range_tombstones *s, kvi_slice key, uint32_t hint);

/** Among the range tombstones that cover the key fragment with index `place`, returns the highest
 *  sequence that is at most seq. Returns 0 if there is none. */
uint64_t kvi_range_tombstones_newest(const kvi_range_tombstones *s, uint32_t place, uint64_t seq);

/** Among the tombstones that cover fragment `place`, returns the lowest sequence above seq, or
 *  KVI_RANGE_TOMBSTONE_NONE. */
uint64_t kvi_range_tombstones_next(const kvi_range_tombstones *s, uint32_t place, uint64_t seq);

#endif
