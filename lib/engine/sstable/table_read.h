/*
 * Declarations shared by the files that implement an open table: table_parts.c reads its parts,
 * table_open.c opens it, table.c and table_cursor.c read it, table_verify.c verifies it. Private to
 * this folder.
 */
#ifndef KVI_SSTABLE_TABLE_READ_H
#define KVI_SSTABLE_TABLE_READ_H

#include "engine/sstable/bloom.h"
#include "engine/sstable/table.h"
#include "engine/sstable/table_builder.h"
#include "engine/sstable/table_index.h"

/** The state of a block in an index that was rebuilt by kvi_sst_table_rebuild_index(). */
enum kvi_sst_gap {
    KVI_SST_NO_GAP,    /* the block was found */
    KVI_SST_GAP,       /* no block was found there */
    KVI_SST_GAP_UNREAD /* the disk failed to read these bytes */
};

/* Longest block or piece that is read for a caller that must not wait. A longer one takes too long
 * to verify and decompress. */
#define KVI_SST_AT_ONCE_MAX 8192u

/* Longest block or piece that is read from a mapping. With a mapping, each page that the page cache
 * lacks causes its own disk request, whereas a system call reads all pages at once. */
#define KVI_SST_MAPPED_MAX 16384u

/* Limit of the data that one reader prefetches. Reading this much takes a disk about as long as one
 * seek. */
#define KVI_SST_PREFETCH_MAX (UINT64_C(1) << 20)

/** What a reader does if a piece of the index or the filter is not in the cache. */
enum kvi_sst_read {
    KVI_SST_READ_CACHED,   /* reads the piece, and offers it to the cache */
    KVI_SST_READ_UNCACHED, /* reads the piece, and does not cache it */
    KVI_SST_READ_AT_ONCE,  /* like CACHED, but returns KVI_AGAIN instead of waiting for the disk */
    KVI_SST_READ_NOTHING   /* reads nothing, and returns KVI_AGAIN */
};

typedef struct kvi_sst_pieces kvi_sst_pieces;

struct kvi_sst_table {
    const kvi_sst_env *ctx;
    kvi_os_file *file; /* owned */
    uint64_t file_no;
    uint64_t data_end;       /* data blocks end here */
    kvi_sst_handle index_at; /* location of the index block, for error messages */
    kvi_sst_block *index_block;
    /* Borrows index_block. Set only by kvi_sst_table_open() and kvi_sst_table_rebuild_index(). */
    kvi_sst_index index;
    kvi_sst_block *filter; /* NULL: the table has no filter */
    kvi_sst_block *meta_block;
    kvi_sst_bloom bloom;
    kvi_sst_meta meta; /* points into meta_block */
    uint8_t *gaps;     /* kvi_sst_gap for each block, if the index was rebuilt; otherwise NULL */
    /* Set if the index and the filter are read in pieces on demand; index_block, index and filter
     * are then unused. NULL: the whole index and filter are in memory. */
    kvi_sst_pieces *pieces;
    const struct kvi_os_map_ops *mapping; /* NULL: the file is read only by system calls */
    _Atomic uint64_t *decoded;            /* see kvi_sst_table_count_decoding(); may be NULL */
    uint64_t decoded_limit;
};

/** Returns the address of these bytes in the table's mapping, or NULL if a system call must read
 *  them. */
static inline const uint8_t *kvi_sst_table_mapped(const kvi_sst_table *t, uint64_t offset,
                                                  uint64_t len)
{
    return t->mapping && len <= KVI_SST_MAPPED_MAX ? t->mapping->bytes(t->file, offset, (size_t)len)
                                                   : NULL;
}

/** The location of a data block. */
typedef struct kvi_sst_place {
    uint32_t block;
    kvi_sst_handle at;
    /* Points to the cached block; NULL if the table's index is loaded in pieces. */
    kvi_sst_slot *slot;
} kvi_sst_place;

/** Returns the location of a data block. The table's whole index must be in memory. */
static inline kvi_sst_place kvi_sst_table_place(const kvi_sst_table *t, uint32_t block)
{
    return (kvi_sst_place){block, kvi_sst_index_handle(&t->index, block),
                           &t->index.places[block].slot};
}

/** The locations of a table's parts, from its footer. */
typedef struct kvi_sst_parts {
    uint64_t at; /* offset of the footer */
    kvi_sst_handle index, filter, meta;
} kvi_sst_parts;

/* The steps of opening a table. Before the first one, ctx, file and file_no are set and all other
 * fields are zero. Each function sets the fields that its part provides (the footer: data_end,
 * index_at). If it fails, that part must not be used. */
int kvi_sst_table_read_footer(kvi_sst_table *t, kvi_sst_parts *out) KVI_NODISCARD;
int kvi_sst_table_read_meta(kvi_sst_table *t, kvi_sst_handle at) KVI_NODISCARD;
int kvi_sst_table_read_index(kvi_sst_table *t, kvi_sst_handle at) KVI_NODISCARD;
int kvi_sst_table_read_filter(kvi_sst_table *t, kvi_sst_handle at) KVI_NODISCARD;
void kvi_sst_table_release_parts(kvi_sst_table *t);

/** Opens a damaged table. Call it instead of the functions that read the footer, meta block, index
 *  and filter. Sets the index, data_end, and the filter if it is intact. If the footer or the index
 *  is damaged, searches the file for blocks and builds an index of them. Bytes that belong to no
 *  block become gaps, and reading them returns KV_ECORRUPT. recorded: the known number of entries,
 *  smallest and largest key. */
int kvi_sst_table_rebuild_index(kvi_sst_table *t, const kvi_sst_built *recorded) KVI_NODISCARD;

/** Reports a table whose index is loaded in pieces as damaged, and returns its substitute: a second
 *  instance with a rebuilt index (table_pieces.h). The table owns the substitute. */
int kvi_sst_table_substitute(const kvi_sst_table *t, const kvi_sst_table **out) KVI_NODISCARD;

/** Returns whether this thread may prefetch. The application's thread in kv_step() may not, because
 *  a prefetch can block. */
bool kvi_sst_table_may_hint(const kvi_sst_table *t);

/** Reads bytes from the system's page cache. That costs less than handing the read to another
 *  thread. If the bytes are not in the page cache, returns false, and prefetches them if
 *  kvi_sst_table_may_hint() allows it. */
bool kvi_sst_table_read_at_once(const kvi_sst_table *t, uint64_t offset, uint8_t *to, size_t len);

/** Returns KV_ECORRUPT or KV_EIO if the block is a gap: a range of a damaged table in which no
 *  intact block was found. */
int kvi_sst_table_check_gap(const kvi_sst_table *t, uint32_t block) KVI_NODISCARD;

typedef struct kvi_sst_readahead kvi_sst_readahead;

/** Returns a data block through the cache, with a reference for the caller. memory_only: returns
 *  KVI_AGAIN instead of reading the disk. ahead: reads through this buffer, for callers that will
 *  need the next blocks too; or NULL. */
int kvi_sst_table_block(const kvi_sst_table *t, const kvi_sst_place *p, bool memory_only,
                        kvi_sst_readahead *ahead, kvi_sst_block **out) KVI_NODISCARD;

/** Reads a data block from the disk, and does not add it to the cache. The caller gets the only
 *  reference. `ahead` has the same meaning as in kvi_sst_table_block(). */
int kvi_sst_table_block_once(const kvi_sst_table *t, const kvi_sst_place *p,
                             kvi_sst_readahead *ahead, kvi_sst_block **out) KVI_NODISCARD;

/** Reports the table to the engine if err means damage. Returns err. Every read that fails must end
 *  with this call. */
int kvi_sst_table_report_damage(const kvi_sst_table *t, int err);

/** Like kvi_sst_table_report_damage(), for a data block that could not be read. Also adds the range
 *  of affected keys to the thread's error detail. If err means damage, the table must have its
 *  whole index in memory. */
int kvi_sst_table_report_block(const kvi_sst_table *t, uint32_t block, int err);

/** Return KV_ECORRUPT, and set the thread's error detail to say that the entries of the index, or
 *  of the data block at offset, are malformed. */
int kvi_sst_table_bad_index(const kvi_sst_table *t);
int kvi_sst_table_bad_data(const kvi_sst_table *t, uint64_t offset);

#endif
