/*
 * The state that all tables of a store share. The engine owns it, and it outlives every table.
 */
#ifndef KVI_SSTABLE_TABLE_ENV_H
#define KVI_SSTABLE_TABLE_ENV_H

#include "engine/crypt/crypt_file.h"
#include "system/base/budget.h"
#include "system/base/epoch.h"
#include "system/base/mem.h"
#include "system/base/slice.h"
#include "system/os/lock.h"

typedef struct kvi_sst_block_allocator kvi_sst_block_allocator;
typedef struct kvi_sst_chunk kvi_sst_chunk; /* part of a block allocator */
typedef struct kvi_sst_cache kvi_sst_cache;
typedef struct kvi_sst_codec kvi_sst_codec;

typedef struct kvi_sst_env {
    const kvi_mem *mem;
    kvi_budget *budget;
    kvi_sst_block_allocator *arena; /* allocates blocks; NULL: they come from mem */
    kvi_sst_cache *cache;
    kvi_sst_codec *codec;
    kvi_epoch *epoch;     /* for readers that access cached blocks without a reference */
    uint64_t store_seed;  /* derived from the store's identity; binds checksums to the store */
    uint64_t filter_seed; /* secret; for the key hashes of filters */
    bool columns;         /* new tables use format 2, which can store data blocks in columns */
    bool ignore_filters;  /* the filter seed was lost, so reads do not use the filters */
    bool map_files;       /* the engine maps the tables that it opens for reads */
    bool always_in_place; /* for tests: gets never copy a mapped block into the cache */
    uint32_t readahead;   /* bytes that a bulk reader reads at once; 0: KVI_SST_READAHEAD */
    /* If the store has worker threads and the application is in kv_step(): the kvi_thread_id() of
     * the application's thread. Otherwise 0. That thread does not prefetch, because a file server
     * that hangs can block a prefetch. */
    _Atomic uintptr_t stepping_thread;
    /* Reports a table by its file number each time that it is found damaged, and each time that a
     * table with missing ranges is opened. Called on the thread that finds it, possibly within an
     * epoch, while no lock of this module is held. Must keep the thread's error detail. NULL: not
     * reported. */
    void (*damaged)(void *user, uint64_t file_no);
    /* Called when a table's blocks have been decoded so often that kvi_sst_table_count_decoding()
     * reaches its limit. The rules for the callback `damaged` apply. */
    void (*decoded_often)(void *user);
    /* Returns the length of a key's internal prefix, which error details omit. If this pointer is
     * NULL, keys have no such prefix. */
    size_t (*internal_prefix_len)(kvi_slice key);
    void *user;
    const kvi_crypt *crypt; /* NULL: the store was opened without a key */
} kvi_sst_env;

/** Returns the store's checksum seed as it applies to the table file_no. */
static inline uint64_t kvi_sst_store_seed(const kvi_sst_env *env, uint64_t file_no)
{
    return env->crypt ? env->store_seed ^ kvi_crypt_seed_mask(env->crypt, file_no)
                      : env->store_seed;
}

#endif
