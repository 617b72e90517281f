/*
 * Fuzzes the table reader with whole files.
 *
 *   input = what to reseal u8 (reseal.h), key length u8, key, file
 *
 * The file is opened, whole and in pieces. The key is read, and cursors move over it. With
 * corrected checksums the changed bytes are also parsed. Any result is allowed, but no crash and no
 * leak, and memory stays within a small multiple of the size to which such blocks can be unpacked.
 */
#include <string.h>

#include "support/reseal.h"
#include "support/sst.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define FILE_NO   7u
#define STEPS_MAX 10000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool expected(int err)
{
    return err == KV_OK || err == KV_ECORRUPT;
}

static void ask(kvt_sst *s, kvi_sst_table *t, kvi_slice key)
{
    kvi_sst_found found = {.found = false};
    int err = kvt_sst_get(s, t, key, KVI_TAG_NEWEST, false, &found, NULL);

    KVI_ASSERT(expected(err));
    KVI_ASSERT(!found.found || found.block);
    kvi_sst_block_unref(found.block);
}

static void walk(kvi_sst_table *t, enum kvi_sst_scan how, kvi_slice key)
{
    kvi_cursor *c;
    int err = kvi_sst_table_cursor(t, how, &c);
    size_t steps = 0;

    KVI_ASSERT(expected(err));
    if (err)
        return;
    for (err = c->ops->first(c); !err && c->valid && steps < STEPS_MAX; steps++)
        err = c->ops->next(c);
    KVI_ASSERT(expected(err));
    for (err = c->ops->last(c); !err && c->valid && steps < 2 * STEPS_MAX; steps++)
        err = c->ops->prev(c);
    KVI_ASSERT(expected(err));
    err = c->ops->seek(c, key, KVI_TAG_NEWEST);
    KVI_ASSERT(expected(err));
    c->ops->close(c);
}

static void read_and_close(kvt_sst *s, kvi_sst_table *t, kvi_slice key)
{
    ask(s, t, key);
    ask(s, t, kvi_sst_table_meta(t)->smallest);
    walk(t, KVI_SST_CACHED, key);
    walk(t, KVI_SST_BYPASS_CACHE, key);
    kvi_sst_table_close(t);
    kvi_sst_cache_drop_file(s->ctx.cache, FILE_NO);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    kvt_memfile file;
    kvi_sst_built recorded = {.entries = 3};
    kvi_sst_table *t;
    kvi_slice key;
    kvt_sst s;
    int err;

    if (size < 2)
        return 0;
    key = kvi_slice_of(data + 2, kvi_min_size(data[1], size - 2));
    kvt_sst_init(&s, (size_t)16 << 20);
    kvt_memfile_init(&file);
    kvt_memfile_set(&file, data + 2 + key.len, size - 2 - key.len);
    kvt_reseal(&s.ctx, FILE_NO, file.data, file.len, data[0]);
    err = kvi_sst_table_open(&s.ctx, &file.base, FILE_NO, &t);
    KVI_ASSERT(expected(err) || err == KV_EFORMAT);
    if (err == KV_ECORRUPT) {
        recorded.smallest = recorded.largest = key;
        err = kvi_sst_table_open_damaged(&s.ctx, &file.base, FILE_NO, &recorded, &t);
        KVI_ASSERT(expected(err) || err == KV_EFORMAT);
    }
    if (!err)
        read_and_close(&s, t, key);
    if (kvi_sst_table_open_within(&s.ctx, &file.base, FILE_NO, 0, &t) == KV_OK)
        read_and_close(&s, t, key);
    kvt_memfile_deinit(&file);
    kvt_sst_deinit(&s);
    return 0;
}
