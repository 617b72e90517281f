/*
 * Helpers of tests and fuzzers of tables: the context that all tables of a store share, on an
 * allocator that can fail, and a model. A model is a sorted array of entries, from which a table is
 * built and with which it is compared.
 */
#ifndef KVT_SUPPORT_SST_H
#define KVT_SUPPORT_SST_H

#include "engine/sstable/block_cache.h"
#include "engine/sstable/codec.h"
#include "engine/sstable/table.h"
#include "engine/sstable/table_builder.h"
#include "support/failmem.h"
#include "support/memfile.h"
#include "support/rng.h"

typedef struct kvt_sst {
    kvt_failmem failmem;
    kvi_mem mem;
    kvi_budget budget; /* reclaims memory from the cache */
    kvi_sst_env ctx;
} kvt_sst;

void kvt_sst_init(kvt_sst *s, size_t limit);

/** Aborts if something is still allocated or charged. */
void kvt_sst_deinit(kvt_sst *s);

typedef struct kvt_entry {
    kvi_slice key;
    uint64_t tag;
    kvi_slice value;
} kvt_entry;

/** Strictly ascending entries, and the bytes that they point to. */
typedef struct kvt_model {
    kvt_entry *entries;
    size_t count;
    uint8_t *bytes;
} kvt_model;

/** The shape of random entries. */
typedef struct kvt_shape {
    size_t keys;
    size_t key_max;      /* in bytes; the shortest has 0 */
    size_t versions_max; /* of a key, at least 1 */
    size_t value_max;    /* in bytes; the shortest has 0 */
    unsigned letters;    /* number of byte values in keys: few make long common prefixes */
} kvt_shape;

void kvt_model_random(kvt_model *m, kvt_rng *rng, const kvt_shape *shape);
/** Random expiring values may be too short for an expiry. Tables accept that, but verification does
 *  not, so this corrects them. */
void kvt_model_mend_expiries(kvt_model *m);
/** Makes keys "key00000000"… with one version each. The values have value_len bytes, are all
 *  different, and compress somewhat. */
void kvt_model_counted(kvt_model *m, size_t keys, size_t value_len);
#define KVT_COUNTED_KEY_LEN 11
void kvt_counted_key(uint8_t *key, size_t n);
void kvt_model_deinit(kvt_model *m);

/** Returns the index of the first entry at or after (key, tag), or m->count. */
size_t kvt_model_seek(const kvt_model *m, kvi_slice key, uint64_t tag);

/** Returns the first entry of key with tag <= max_tag, or NULL. */
const kvt_entry *kvt_model_get(const kvt_model *m, kvi_slice key, uint64_t max_tag);

bool kvt_entry_same(const kvt_entry *e, kvi_slice key, uint64_t tag, kvi_slice value);

/** Builds a table of the model in f. */
int kvt_sst_build(kvt_sst *s, const kvt_model *m, const kvi_sst_builder_options *o, kvt_memfile *f,
                  kvi_sst_built *built);

/** Calls kvi_sst_table_get() with the hash of the key. If it is found, the caller gets a reference
 *  to the block. info may be NULL. */
int kvt_sst_get(kvt_sst *s, kvi_sst_table *t, kvi_slice key, uint64_t max_tag, bool memory_only,
                kvi_sst_found *out, kvi_sst_get_info *info);

#endif
