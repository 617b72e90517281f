/*
 * Writes new table files; see output.h.
 */
#include "engine/lsm/files/output.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/keyspace.h"
#include "engine/manifest/file_names.h"
#include "engine/sstable/block_entry.h"
#include "system/base/check.h"

#define COUNT_STEP          (64u << 10)
/* A block grows at most by this factor if it is rewritten without Huffman codes, because a Huffman
 * code takes at least a bit per byte. */
#define GROWTH_MAX          8u
/* Data blocks may have half the usual size while the store is smaller than this many times the
 * memory budget. The limit exists because halved blocks double the memory of the indexes. */
#define HALF_BLOCKS_BUDGETS 16u
/* Flushes avoid higher zstd levels, which cannot keep up with a writer. */
#define FLUSH_LEVEL_MAX     3
/* Tables are rewritten for faster reads only at this zstd level. A program that sets a higher level
 * prefers small files to speed. */
#define LOOSEN_LEVEL        1
/* A store in memory compresses new tables once its files take 1 / PLAIN_PART of the budget. Below
 * that size, the block cache has space for a second copy of the tables. From 1 / FULL_PART on, the
 * store also compresses its existing tables. */
#define PLAIN_PART          3u
#define FULL_PART           2u

/* Groups of entries that must not share a block or page: the store's own records, and their second
 * copies (keyspace.h, 4). The copies are also kept apart from the table's filter. If the copies and
 * the filter were lost together, a get could fail for both a record and its copy, even if the
 * record is in an older table. */
enum { RECORDS = 1, COPIES };

/** Counts the growth of the file to `size`, including data that is not written yet, as used disk
 *  space and against the rate limit. A flush may sleep here. */
static void count(kvi_lsm_output *o, uint64_t size)
{
    uint64_t more = size - o->counted;

    KVI_ASSERT(size >= o->counted);
    kvi_lsm_disk_space_add(o->lsm, more);
    atomic_fetch_add(&o->lsm->disk_space.building[o->work], more);
    o->counted = size;
    kvi_lsm_rate_limit_charge(o->lsm, more);
    while (o->work == KVI_LSM_BUILDING_FLUSH &&
           kvi_lsm_rate_limit_wait(o->lsm, KVI_LSM_RATE_LIMIT_FLUSH_DEBT_NS))
        ;
}

/** Returns whether tables may take more disk space for the sake of faster reads. They may if the
 *  disk could hold a second copy of the store. */
static bool has_space_for_speed(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *d = &l->disk_space;

    return !l->ephemeral &&
           atomic_load(&d->left) >= atomic_load(&d->reserve) + atomic_load(&d->used);
}

/** Returns the size of data blocks. A get that misses the cache decompresses a whole block. So
 *  compressed blocks have half the usual size in two cases: if each put needs a get, and if the
 *  store prefers speed to size. But a table that is only rewritten for faster reads keeps the usual
 *  block size. With smaller blocks, the allocator would not reuse the memory of the cache's old
 *  blocks, and the process would exceed its budget. */
static uint32_t block_bytes(const kvi_lsm *l, int compression)
{
    bool for_speed = l->traits.reads_before_puts || l->compression == KV_COMPRESS_FAST;
    bool half = compression != KV_COMPRESS_NONE && for_speed && has_space_for_speed(l) &&
                atomic_load(&l->disk_space.used) / HALF_BLOCKS_BUDGETS < l->budget->limit;

    return half ? (l->shape.block_bytes + 1) / 2 : l->shape.block_bytes;
}

static int new_builder(kvi_lsm_output *o, kvi_lsm *l, uint64_t number, int compression,
                       kvi_os_file *file)
{
    const kvi_sst_builder_options options = {number, block_bytes(l, compression), compression};
    int r = kvi_sst_builder_new(&l->sst, &options, file, &o->builder);

    /* Aligned blocks need padding. A small disk is likely to fill up, and the padding would waste
     * space then. */
    if (r == KV_OK && has_space_for_speed(l) && !atomic_load(&l->room.tight))
        kvi_sst_builder_align_blocks(o->builder);
    return r;
}

static int open_output(kvi_lsm_output *o, kvi_lsm *l, uint32_t level, int wanted)
{
    /* An in-memory store compacts level 0 so soon that compressing it is not worthwhile. */
    int compression = level == 0 && l->ephemeral ? KV_COMPRESS_NONE : wanted;
    uint64_t number = kvi_lsm_new_file_no(l, kvi_file_name_table);
    int r;

    KVI_ASSERT(!o->lsm && level < KVI_LSM_LEVELS);
    r = kvi_new_file_create(l->dir, number, &o->file);
    if (r < 0)
        return r;
    r = kvi_crypt_file_writer(l->store.crypt, l->mem, l->budget, number, &o->file);
    if (r == KV_OK)
        r = new_builder(o, l, number, compression, o->file);
    if (r < 0) {
        if (o->file)
            (void)o->file->ops->close(o->file);
        kvi_new_file_abandon(l->dir, number);
        return r;
    }
    kvi_sst_builder_set_time(o->builder, kvi_lsm_now_ms(l));
    o->lsm = l;
    o->number = number;
    o->work = level == 0 ? KVI_LSM_BUILDING_FLUSH : KVI_LSM_BUILDING_COMPACTION;
    o->compression = compression;
    o->paused = o->was_paused = false;
    o->counted = 0;
    o->delete_seq_min = UINT64_MAX;
    o->value_seq_max = 0;
    return KV_OK;
}

int kvi_lsm_output_open(kvi_lsm_output *o, kvi_lsm *l, uint32_t level)
{
    return open_output(o, l, level, l->compression);
}

/** Returns whether the disk has enough space to let the running compaction write more than it
 *  reads. The reserved disk space does not cover such growth. */
static bool may_grow(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *d = &l->disk_space;

    return !l->ephemeral && atomic_load(&d->left) / GROWTH_MAX >
                                atomic_load(&d->reserve) + atomic_load(&d->compacting);
}

int kvi_lsm_output_open_upper(kvi_lsm_output *o, kvi_lsm *l, uint32_t level)
{
    bool fast = l->compression != KV_COMPRESS_NONE && may_grow(l);

    return open_output(o, l, level, fast ? KV_COMPRESS_FAST : l->compression);
}

int kvi_lsm_output_open_loose(kvi_lsm_output *o, kvi_lsm *l, uint32_t level)
{
    int r = open_output(o, l, level, l->ephemeral ? KV_COMPRESS_NONE : KV_COMPRESS_FAST);

    if (r == KV_OK)
        kvi_sst_builder_mark_loose(o->builder);
    return r;
}

uint64_t kvi_lsm_output_loosen_bytes(const kvi_lsm *l)
{
    uint64_t share = atomic_load(&l->disk_space.left) / GROWTH_MAX;

    if (l->compression != LOOSEN_LEVEL || !has_space_for_speed(l) || atomic_load(&l->room.tight))
        return 0;
    return share - kvi_min_u64(share, atomic_load(&l->disk_space.reserve));
}

bool kvi_lsm_output_stays_plain(const kvi_lsm *l)
{
    return l->ephemeral && l->compression != KV_COMPRESS_NONE &&
           atomic_load(&l->disk_space.used) < l->budget->limit / PLAIN_PART;
}

bool kvi_lsm_output_fills_memory(const kvi_lsm *l)
{
    return l->ephemeral && atomic_load(&l->disk_space.used) > l->budget->limit / FULL_PART;
}

int kvi_lsm_output_open_flush(kvi_lsm_output *o, kvi_lsm *l, bool alone)
{
    bool fast = l->compression != KV_COMPRESS_NONE && (!alone || l->compression > FLUSH_LEVEL_MAX);

    return open_output(o, l, 0, fast ? KV_COMPRESS_FAST : l->compression);
}

void kvi_lsm_output_pause_compression(kvi_lsm_output *o, bool paused)
{
    if (paused == o->paused)
        return;
    kvi_sst_builder_pause_compression(o->builder, paused);
    o->paused = paused;
    o->was_paused = true;
}

static int write_nothing(kvi_os_file *f, uint64_t offset, const void *data, size_t len)
{
    (void)f;
    (void)offset;
    (void)data;
    (void)len;
    return KV_OK;
}

int kvi_lsm_output_open_dry(kvi_lsm_output *o, kvi_lsm *l)
{
    static const struct kvi_os_file_ops ops = {.write = write_nothing};
    int r;

    KVI_ASSERT(!o->lsm);
    *o = (kvi_lsm_output){.null_file = {.ops = &ops}};
    r = new_builder(o, l, 0, l->compression, &o->null_file);
    if (r == KV_OK)
        o->lsm = l;
    return r;
}

int kvi_lsm_output_finish_dry(kvi_lsm_output *o, uint64_t *size)
{
    kvi_sst_built built;
    int r = kvi_sst_builder_finish(o->builder, &built);

    if (r == KV_OK)
        *size =
            kvi_crypt_file_stored_size(o->lsm->store.crypt, o->lsm->first_file, built.file_size);
    kvi_lsm_output_abandon(o);
    return r;
}

int kvi_lsm_output_add(kvi_lsm_output *o, kvi_slice key, uint64_t tag, kvi_slice value)
{
    uint64_t size;
    int r;

    if (KVI_UNLIKELY(kvi_keyspace_has_copies(key, o->lsm->traits.copied_keyspace)))
        kvi_sst_builder_group_next(o->builder, RECORDS);
    else if (KVI_UNLIKELY(kvi_keyspace_is_copy(key)))
        kvi_sst_builder_group_next(o->builder, COPIES);
    r = kvi_sst_builder_add(o->builder, key, tag, value);
    size = kvi_sst_builder_size(o->builder);
    if (kvi_tag_kind(tag) == KVI_KIND_DELETE)
        o->delete_seq_min = kvi_min_u64(o->delete_seq_min, kvi_tag_seq(tag));
    else
        o->value_seq_max = kvi_max_u64(o->value_seq_max, kvi_tag_seq(tag));
    if (size >= o->counted + COUNT_STEP && o->number != 0)
        count(o, size);
    return r;
}

void kvi_lsm_output_abandon(kvi_lsm_output *o)
{
    if (!o->lsm)
        return;
    if (o->builder && kvi_sst_builder_has_cached(o->builder))
        kvi_sst_cache_drop_file(o->lsm->cache, o->number);
    kvi_sst_builder_free(o->builder);
    if (o->file)
        (void)o->file->ops->close(o->file);
    if (o->number != 0)
        kvi_new_file_abandon(o->lsm->dir, o->number);
    kvi_lsm_disk_space_sub(o->lsm, o->counted);
    *o = (kvi_lsm_output){0};
}

int kvi_lsm_output_finish(kvi_lsm_output *o, kvi_version_file **out)
{
    kvi_lsm *l = o->lsm;
    kvi_os_file *file = o->file;
    kvi_sst_built built;
    kvi_version_file_info info;
    kvi_file_name name;
    kvi_version_file *f;
    const char *fault;
    int r;

    KVI_ASSERT(l && o->builder);
    r = kvi_sst_builder_finish(o->builder, &built);
    if (r == KV_OK)
        r = file->ops->sync(file);
    if (r == KV_OK && o->work == KVI_LSM_BUILDING_INGESTION && file->ops->evict)
        file->ops->evict(file);
    if (r == KV_OK) {
        o->file = NULL;
        r = file->ops->close(file);
    }
    if (r < 0)
        goto fail;
    built.file_size = kvi_crypt_file_stored_size(l->store.crypt, o->number, built.file_size);
    info = (kvi_version_file_info){o->number,     built.file_size, built.entries,  built.deletes,
                                   built.seq_min, built.seq_max,   built.smallest, built.largest};
    fault = kvi_version_file_info_fault(&info);
    if (fault) { /* an input had wrong contents, although its checksums were right */
        r = kvi_error_set(KV_ECORRUPT, "cannot make a table from damaged ones: %s", fault);
        goto fail;
    }
    f = kvi_version_file_new(l->mem, &info, kvi_lsm_file_obsolete, l);
    if (!f) {
        r = kvi_error_set(KV_ENOMEM, "cannot allocate memory for a table");
        goto fail;
    }
    kvi_file_name_table(name, o->number);
    r = kvi_new_file_name(l->dir, o->number, name, NULL);
    if (r < 0) {
        kvi_mem_free(l->mem, f); /* nothing refers to f yet */
        goto fail;
    }
    f->delete_seq_min = o->delete_seq_min;
    f->value_seq_max = o->value_seq_max;
    f->new_keys = o->work == KVI_LSM_BUILDING_INGESTION ? f->entries : 0;
    f->has_compression = o->compression == l->compression && !o->was_paused;
    f->loose = built.loose;
    if (o->compression != KV_COMPRESS_NONE)
        f->plain_size = built.raw_bytes + built.entries * (KVI_SST_SLOT_LEN + KVI_SST_ENTRY_MIN);
    f->read_cost_before = atomic_load(&l->read_cost);
    f->stale_at_once = built.expiry.stale_ms <= kvi_lsm_now_ms(l);
    atomic_store(&f->stale_ms, built.expiry.stale_ms);
    atomic_store(&f->dead_ms, built.expiry.dead_ms);
    count(o, kvi_max_u64(o->counted, built.file_size));
    /* The count may be too high, because the last block was counted before it was compressed. */
    kvi_lsm_disk_space_sub(l, o->counted - built.file_size);
    kvi_sst_builder_free(o->builder);
    *o = (kvi_lsm_output){0};
    *out = f;
    return KV_OK;
fail:
    kvi_lsm_output_abandon(o);
    return r;
}
