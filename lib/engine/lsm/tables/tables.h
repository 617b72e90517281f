/*
 * The open tables of a store (a table cache). A table file is opened at its first use, and closed
 * when too many are open or it is no longer needed.
 *
 * 1. f->table is the open table or NULL. Readers within an epoch use the table without a reference.
 *    To keep the table longer, a reader takes a reference within the epoch.
 * 2. An evicted table is first unlinked from its file, then retired through the epoch. The last
 *    reference closes it.
 * 3. Beyond the tables in use, at most open_max are open, and their indexes and filters use at most
 *    half of the budget.
 * 4. A table is opened *whole*, with its index and filter in memory, as long as all open tables
 *    stay within whole_max bytes. Otherwise it is opened in *pieces*, which are read through the
 *    block cache (sstable/table.h).
 * 5. Upper levels get the memory for whole tables first, because lookups consult each of their
 *    tables more often. To make space, whole tables of deeper levels are closed, the deepest first,
 *    and are opened again at their next use.
 * 6. The stores of a process also share a limit of open tables (table_descriptors.h).
 * 7. An evicted table is *closing* until its epoch ends, which a preempted reader can delay for any
 *    time. While a few tables are closing, no table is added to the eviction list (the *clock*). A
 *    reader then opens a table only for itself, and the table is closed with its last reference. So
 *    no reader waits for another.
 */
#ifndef KVI_LSM_TABLES_H
#define KVI_LSM_TABLES_H

#include "engine/manifest/version.h"
#include "engine/sstable/table.h"
#include "system/base/epoch.h"
#include "system/os/descriptors.h"
#include "system/os/env.h"

#define KVI_LSM_TABLES_OPEN 256u

typedef struct kvi_lsm_table {
    kvi_retired retired;
    _Atomic uint32_t refs;
    /* Number of references held by cursors, which may keep them indefinitely. */
    _Atomic uint32_t cursors;
    /* Threads that lack a file descriptor may wait for this table to be opened or closed
     * (table_descriptors.h, 4). wait_lock protects this flag. */
    bool awaited;
    _Atomic bool used; /* used since the hand of the CLOCK eviction last passed this table */
    kvi_sst_table *table;
    /* Holds no reference: the table is closed before its kvi_version_file is freed. */
    kvi_version_file *file;
    kvi_list link; /* in the clock (the eviction list) */
    /* In kvi_lsm_open_level.whole, if the table's index could be loaded in pieces instead. */
    kvi_list whole_link;
    struct kvi_lsm_tables *owner;
} kvi_lsm_table;

/** The open tables of one level. */
typedef struct kvi_lsm_open_level {
    uint32_t count;
    /* Tables with their whole index in memory, although they could read it in pieces instead. */
    kvi_list whole;
    size_t whole_memory; /* memory of the tables in `whole` */
} kvi_lsm_open_level;

typedef struct kvi_lsm_tables {
    const kvi_os_env *env;
    const kvi_sst_env *sst;
    kvi_os_dir *dir;  /* borrowed */
    kvi_epoch *epoch; /* borrowed */
    /* Lock rank TABLES; protects the eviction list `clock`; never held during I/O. */
    kvi_os_mutex lock;
    kvi_list clock;
    _Atomic uint32_t open_count; /* number of open tables; other stores read it without the lock */
    _Atomic uint32_t closing;    /* evicted tables that readers may still use; written under lock */
    uint32_t open_max;
    uint32_t open_max_before;  /* open_max before file descriptors ran out; 0: they never did */
    uint64_t changed_ns;       /* when open_max last changed because descriptors had run out */
    size_t memory, memory_max; /* bytes of open tables' indexes and filters, and their limit */
    size_t whole_max;
    kvi_lsm_open_level level[KVI_LSM_LEVELS];

    /* The state for the shared limit of descriptors (table_descriptors.h): */
    _Atomic(kvi_os_descriptor_pool *) pool; /* written under `lock`; NULL: no shared limit */
    kvi_list pool_link;                     /* under the pool's lock */
    /* Number of threads of other stores that are closing a table of this store; under the pool's
     * lock. */
    uint32_t visitors;
    kvi_os_mutex wait_lock; /* rank LEAF; protects the rest */
    kvi_os_cond woken;
    uint32_t awaited, wakeups;
} kvi_lsm_tables;

/** How far a lookup has got in the tables of a version, so that it can be resumed after KVI_AGAIN.
 *  If a lookup uses this struct, kvi_lsm_get.memory_only means only that the lookup opens no
 *  table. */
typedef struct kvi_lsm_progress {
    uint32_t passed;        /* number of tables that the lookup has searched */
    enum kvi_sst_wait wait; /* which disk reads the search of the next table may wait for */
} kvi_lsm_progress;

void kvi_lsm_tables_init(kvi_lsm_tables *t, const kvi_os_env *env, const kvi_sst_env *sst,
                         kvi_os_dir *dir, kvi_epoch *epoch);
/** Handles a lack of file descriptors. If tables are being opened or closed, sleeps until one of
 *  these operations has ended. Otherwise closes unused tables of this store or another. Returns
 *  whether to try again. The caller holds no lock, is not within an epoch, and holds no references
 *  to tables except through cursors. */
bool kvi_lsm_tables_free_descriptors(kvi_lsm_tables *t);
/** Like kvi_lsm_tables_free_descriptors(), for a reader. Returns true even if nothing is left to
 *  close, because other threads may have closed tables just after the reader's failed attempt.
 *  *idle counts the retries for which nothing was closed, and must start at 0. */
bool kvi_lsm_tables_may_retry(kvi_lsm_tables *t, unsigned *idle);

/** Closes one table, and returns whether it did. Unless `insists` is set, tries only the next table
 *  of the eviction list. The caller holds no lock and is not within a memory reclamation epoch. */
bool kvi_lsm_tables_close_one(kvi_lsm_tables *t, bool insists);

/** Closes the open tables that no reader references, to free their memory. The caller holds no lock
 *  and is not within an epoch. */
void kvi_lsm_tables_close_unused(kvi_lsm_tables *t);

/** Destroys the table cache. All tables must be closed. */
void kvi_lsm_tables_deinit(kvi_lsm_tables *t);

/** Records that the table file f was added to this level, or moved there. The table may already be
 *  open. */
void kvi_lsm_tables_set_level(kvi_lsm_tables *t, kvi_version_file *f, uint32_t level);

/** Returns the file's open table, or NULL. The table stays valid only until the caller leaves its
 *  epoch section. */
static inline kvi_lsm_table *kvi_lsm_tables_peek(kvi_version_file *f)
{
    kvi_lsm_table *table = atomic_load(&f->table);

    /* Tests the flag first, so that readers write this cache line only once per sweep of the CLOCK
     * eviction, not with every get. */
    if (table && KVI_UNLIKELY(!atomic_load_explicit(&table->used, memory_order_relaxed)))
        atomic_store_explicit(&table->used, true, memory_order_relaxed);
    return table;
}

/** Returns the file's table with a reference, and opens it if necessary. The caller is not within
 *  an epoch. If memory_only is set, returns KVI_AGAIN instead of opening it. */
int kvi_lsm_tables_get(kvi_lsm_tables *t, kvi_version_file *f, bool memory_only,
                       kvi_lsm_table **out) KVI_NODISCARD;

/** Prefetches the indexes and filters of closed tables, with reads that overlap, and opens the
 *  tables that can stay open. Does nothing if the file system cannot prefetch. Leaves errors to the
 *  reader that needs the table. The caller is not within an epoch. */
void kvi_lsm_tables_open_ahead(kvi_lsm_tables *t, kvi_version_file *const *files, size_t count);

/** Opens the file itself, for reading it without the table cache. The caller closes it. Returns
 *  KV_ECORRUPT if it is missing. */
int kvi_lsm_tables_open_file(const kvi_lsm_tables *t, const kvi_version_file *f, kvi_os_file **out)
    KVI_NODISCARD;

static inline bool kvi_lsm_file_may_hold(const kvi_version_file *f, kvi_slice key)
{
    return kvi_slice_cmp(f->smallest, key) <= 0 && kvi_slice_cmp(key, f->largest) <= 0;
}

/** Returns the table's description from the manifest. The keys in the result point into f. */
static inline kvi_sst_built kvi_lsm_file_recorded(const kvi_version_file *f)
{
    return (kvi_sst_built){
        .file_size = f->size,
        .entries = f->entries,
        .deletes = f->deletes,
        .seq_min = f->seq_min,
        .seq_max = f->seq_max,
        .smallest = f->smallest,
        .largest = f->largest,
    };
}

/** Like kvi_lsm_tables_get(), but tries again after a lack of file descriptors. */
int kvi_lsm_tables_pin(kvi_lsm_tables *t, kvi_version_file *f, kvi_lsm_table **out) KVI_NODISCARD;

void kvi_lsm_table_ref(kvi_lsm_table *t);
void kvi_lsm_table_unref(kvi_lsm_table *t);

/** Makes the next reader open the file again. Used after a suspect file has proved intact. Its open
 *  table may date from a time when the file could not be read. */
void kvi_lsm_tables_reopen(kvi_lsm_tables *t, kvi_version_file *f);

/** Closes the table of a file that is about to be freed: no reader uses it. */
void kvi_lsm_tables_forget(kvi_lsm_tables *t, kvi_version_file *f);

/** Opens a cursor over one table file, which keeps the table open until the cursor is closed. */
int kvi_lsm_tables_cursor(kvi_lsm_tables *t, kvi_version_file *f, enum kvi_sst_scan how,
                          kvi_cursor **out) KVI_NODISCARD;

/** Switches a cursor of kvi_lsm_tables_cursor() to another file. The cursor then has no position.
 *  After a failure, the cursor can only be closed or switched again. */
int kvi_lsm_tables_cursor_switch(kvi_lsm_tables *t, kvi_cursor *c, kvi_version_file *f)
    KVI_NODISCARD;

#endif
