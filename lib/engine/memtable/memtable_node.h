/*
 * The internals of a memtable, shared only by the files memtable*.c: memtable.c (creation, space,
 * adding, samples), memtable_list.c (the order: a skip list), memtable_index.c (hash index of keys,
 * getting), memtable_cursor.c.
 *
 * An entry is laid out as: links (one per level, the lowest last), header, key, tag u64, value
 * length u32, value. Its offset is that of the header. So the parts that a search reads, a link and
 * the first bytes of the key, are mostly on one cache line. The height is not stored: a search that
 * reached the entry along a level knows that the entry has a link on that level.
 *
 * 1. Offset 0 is no entry, because the first one has links before it.
 * 2. Keys are aligned to KVI_MEMTABLE_NODE_ALIGN, so they can be compared word by word.
 * 3. A link only ever changes to an entry that is earlier in the order than its previous target.
 * 4. For each key, the index leads to the entry that was added first. That entry leads to the key's
 *    newest entry.
 * 5. An entry that overwrites a key in the index stores links to two of its predecessors in the
 *    skip list. The search for the key's next entry begins there, because no entry is ever removed.
 */
#ifndef KVI_MEMTABLE_MEMTABLE_NODE_H
#define KVI_MEMTABLE_MEMTABLE_NODE_H

#include "engine/memtable/memtable.h"
#include "system/base/bytes.h"

#define KVI_MEMTABLE_NODE_ALIGN 8u

/** Number of levels of the skip list. Half of the entries of a level are on the next one too.
 *  Promoting a half was measured against promoting a quarter: it is equally fast with 60,000
 *  entries, and 25 % faster with a million, because the next candidates on the level below can be
 *  prefetched. */
#define KVI_MEMTABLE_HEIGHT_MAX 20u

typedef _Atomic uint32_t kvi_memtable_link; /* offset of an entry; 0: none */

/** The skip list level that kvi_memtable_node.start_high refers to. One entry in 16 is taller than
 *  this level. To insert such an entry, the search must begin at the list's head. */
#define KVI_MEMTABLE_START_LEVEL 3u

typedef struct kvi_memtable_node {
    union {
        /* Links of the memtable's hash index; only in the first entry that was added for a key. */
        struct {
            kvi_memtable_link newest; /* the entry of this key with the highest tag */
            kvi_memtable_link chain;  /* the next key in the bucket */
        };
        /* Used in every entry of a key but the first: where the skip list search starts when the
         * key is next overwritten. If start_low points to the entry itself, no start is saved. */
        struct {
            kvi_memtable_link start_low; /* an earlier entry, or the head */
            /* A preceding entry on level KVI_MEMTABLE_START_LEVEL of the skip list. */
            kvi_memtable_link start_high;
        };
    };
    uint32_t key_len;
    uint8_t bytes[]; /* key, tag, value length, value */
} kvi_memtable_node;

#define KVI_MEMTABLE_NODE_TAIL (sizeof(uint64_t) + sizeof(uint32_t)) /* tag and value length */

typedef _Atomic uint64_t kvi_memtable_bucket; /* see memtable_index.c */

struct kvi_memtable {
    _Atomic uint32_t refs;
    const kvi_mem *mem;
    kvi_budget *budget;
    kvi_shortcuts *shortcuts; /* NULL except in tests */
    size_t capacity;
    size_t limit; /* limit of the claimed bytes: the capacity, or less */
    size_t charged;
    /* The memtable is flushed, so the budget counts `charged` as memory that only readers hold. */
    _Atomic bool left;
    kvi_memtable_bucket *index; /* owned; the same allocation contains `block` */
    uint8_t *block;
    uint64_t index_mask;
    _Atomic(kvi_range_tombstones *) ranges;
    /* The first entry of each level, laid out like an entry's links. */
    kvi_memtable_link head[KVI_MEMTABLE_HEIGHT_MAX];
    /* Fields that writers change, on another cache line than those that readers use. One word holds
     * claimed << 32 | used, so that an insertion takes its space and releases the rest of its claim
     * in one atomic step. */
    alignas(KVI_CACHE_LINE) _Atomic uint64_t usage;
    _Atomic uint64_t count;
    /* For each level, an entry that was recently linked at that level; 0: the head of the list.
     * These are only hints for searches. */
    kvi_memtable_link recent[KVI_MEMTABLE_HEIGHT_MAX];
};

/* --- entries ------------------------------------------------------------------------------ */

static inline kvi_memtable_node *kvi_memtable_node_at(const kvi_memtable *m, uint32_t at)
{
    return (kvi_memtable_node *)(void *)(m->block + at);
}

static inline kvi_slice kvi_memtable_node_key(const kvi_memtable_node *n)
{
    return kvi_slice_of(n->bytes, n->key_len);
}

static inline uint64_t kvi_memtable_node_tag(const kvi_memtable_node *n)
{
    return kvi_get_u64(n->bytes + n->key_len);
}

static inline kvi_slice kvi_memtable_node_value(const kvi_memtable_node *n)
{
    const uint8_t *tail = n->bytes + n->key_len;

    return kvi_slice_of(tail + KVI_MEMTABLE_NODE_TAIL, kvi_get_u32(tail + sizeof(uint64_t)));
}

/* --- the list: memtable_list.c ------------------------------------------------------------ */

/** Returns the skip list link of the entry at offset `at` on a level. Offset 0 means the list's
 *  head. */
static inline kvi_memtable_link *kvi_memtable_link_of(kvi_memtable *m, uint32_t at, unsigned level)
{
    kvi_memtable_link *end =
        at ? (kvi_memtable_link *)(void *)(m->block + at) : m->head + KVI_MEMTABLE_HEIGHT_MAX;

    return end - 1 - level;
}

/** Returns the entry after at on a level; at 0: the first one. The lowest level has all entries. */
static inline uint32_t kvi_memtable_link_next(const kvi_memtable *m, uint32_t at, unsigned level)
{
    const kvi_memtable_link *end = at ? (const kvi_memtable_link *)(const void *)(m->block + at)
                                      : m->head + KVI_MEMTABLE_HEIGHT_MAX;

    return atomic_load_explicit(end - 1 - level, memory_order_acquire);
}

static inline bool kvi_memtable_list_is_empty(const kvi_memtable *m)
{
    return kvi_memtable_link_next(m, 0, 0) == 0;
}

/** Returns the height of an entry, which depends only on its tag. */
static inline unsigned kvi_memtable_list_height(uint64_t tag)
{
    uint64_t bits = kvi_mix64(kvi_tag_seq(tag)) | UINT64_C(1) << (KVI_MEMTABLE_HEIGHT_MAX - 1);

    return 1 + kvi_trailing_zeros(bits);
}

/** Returns the size of a skip list node's links. It is padded so that the key, which follows the
 *  links and the header, is aligned. */
static inline size_t kvi_memtable_links_len(unsigned height)
{
    size_t bytes = height * sizeof(kvi_memtable_link) + sizeof(kvi_memtable_node);

    return (size_t)kvi_align_up(bytes, KVI_MEMTABLE_NODE_ALIGN) - sizeof(kvi_memtable_node);
}

/** The neighbours of a new entry: on each level of the skiplist, the entry before it and the entry
 *  after it. */
typedef struct kvi_memtable_splice {
    uint32_t before[KVI_MEMTABLE_HEIGHT_MAX], after[KVI_MEMTABLE_HEIGHT_MAX];
} kvi_memtable_splice;

void kvi_memtable_list_find_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                   kvi_memtable_splice *out);

/** An entry that is being inserted into the skip list and the hash index. */
typedef struct kvi_memtable_insertion {
    kvi_slice key;
    uint64_t tag, hash;
    unsigned height;
    uint32_t at;    /* the entry's offset in the memtable's block of memory */
    uint32_t first; /* offset of the key's entry that the hash index points to; 0: none was found */
    /* The entry's neighbours, valid on the levels below `height`. If `first` is set,
     * before[KVI_MEMTABLE_START_LEVEL] is valid, too. */
    kvi_memtable_splice splice;
} kvi_memtable_insertion;

/** Finds the neighbours in the list (splices) of up to KVI_MEMTABLE_ADDITIONS_MAX entries. The
 *  caller must add the entries in array order, because an entry's neighbour may be an earlier entry
 *  of the array. */
void kvi_memtable_list_find_splices(const kvi_memtable *m, kvi_memtable_insertion *all,
                                    unsigned count);

/** Links a written entry, which has space for its links, into the list. Other entries may have been
 *  added since its splice was found. */
void kvi_memtable_list_add(kvi_memtable *m, uint32_t at, kvi_memtable_insertion *e);

/** Returns the offset of the first entry at or after (key, tag), or 0. */
uint32_t kvi_memtable_list_ceiling(const kvi_memtable *m, kvi_slice key, uint64_t tag);

/** Returns the offset of the last entry before (key, tag), or 0. */
uint32_t kvi_memtable_list_below(const kvi_memtable *m, kvi_slice key, uint64_t tag);

uint32_t kvi_memtable_list_last(const kvi_memtable *m);

/* --- the index: memtable_index.c ---------------------------------------------------------- */

/** Returns a suitable number of buckets for a block of capacity bytes: a power of two. */
size_t kvi_memtable_index_buckets(size_t capacity);

static inline kvi_memtable_bucket *kvi_memtable_index_bucket(const kvi_memtable *m, uint64_t hash)
{
    return &m->index[hash & m->index_mask];
}

/** Looks up the key of each entry in the hash index, and sets the entry's `first`. */
void kvi_memtable_index_find(const kvi_memtable *m, kvi_memtable_insertion *all, unsigned count);

/** Adds an entry, which is in the skip list already, to the memtable's hash index. */
void kvi_memtable_index_add(kvi_memtable *m, uint32_t at, const kvi_memtable_insertion *e);

#endif
