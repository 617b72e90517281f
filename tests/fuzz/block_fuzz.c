/*
 * Fuzzes the search in a block and the block cursor, with any payload and any key.
 *
 *   input = tag u8, key length u8, key, payload
 *
 * There must be no crash and no read outside of the block. A get finds the entry at which a seek
 * stops. Moving backwards returns the entries of moving forwards. If the entries are sorted, a seek
 * finds the same entry as a scan.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/block_cursor.h"
#include "engine/sstable/block_search.h"
#include "engine/sstable/table_index.h"
#include "system/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The entries of one scan as a number that does not depend on the direction, and whether it reached
 * the end. */
typedef struct walk {
    size_t entries;
    uint64_t sum;
    bool through;
} walk;

static walk walk_all(kvi_sst_block_cursor *bc, bool up)
{
    walk w = {0, 0, false};
    int err = up ? kvi_sst_block_cursor_first(bc) : kvi_sst_block_cursor_last(bc);

    while (!err && bc->c.valid) {
        const kvi_cursor *e = &bc->c;

        w.entries++;
        w.sum += e->tag * 31 + e->key.len * 7 + e->value.len;
        err = up ? kvi_sst_block_cursor_next(bc) : kvi_sst_block_cursor_prev(bc);
    }
    w.through = err == KV_OK;
    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT);
    return w;
}

/* Returns whether the entries are sorted and their slots are correct, as in a block that the
 * builder has made. If so, *at is the index of the first entry at or after (key, tag). */
static bool is_sound(const kvi_sst_layout *l, kvi_slice key, uint64_t tag, uint32_t *at)
{
    kvi_sst_entry first = {.tag = 0}, before = first, e;

    *at = l->count;
    for (uint32_t i = 0; i < l->count; before = e, i++) {
        if (!kvi_sst_layout_entry(l, i, &e))
            return false;
        if (i == 0)
            first = e;
        if (e.key.len < l->skip || memcmp(first.key.data, e.key.data, l->skip) != 0 ||
            kvi_sst_head(e.key, l->skip) != kvi_sst_layout_slot(l, i) >> 32 ||
            (i > 0 && kvi_entry_cmp(before.key, before.tag, e.key, e.tag) >= 0))
            return false;
        if (*at == l->count && kvi_entry_cmp(e.key, e.tag, key, tag) >= 0)
            *at = i;
    }
    return true;
}

/* Requires that a get finds the entry at which a seek stops. */
static void ask(kvi_sst_block_cursor *bc, kvi_slice raw, kvi_slice key, uint64_t tag)
{
    const kvi_cursor *e = &bc->c;
    bool found = false;
    uint64_t found_tag = 0;
    kvi_slice value;
    int seek_err = kvi_sst_block_cursor_seek(bc, key, tag);
    int get_err = kvi_sst_block_get(raw, key, tag, &found, &found_tag, &value);
    uint32_t at;

    KVI_ASSERT(seek_err == get_err);
    KVI_ASSERT(found == (bc->c.valid && kvi_slice_eq(e->key, key)));
    if (found)
        KVI_ASSERT(found_tag == e->tag && value.data == e->value.data && value.len == e->value.len);
    if (is_sound(&bc->layout, key, tag, &at))
        KVI_ASSERT(!seek_err && (bc->c.valid ? bc->at : bc->layout.count) == at);
}

/* Reads the payload as an index block. If it is accepted, its answers must equal those of a search
 * in the block. */
static void ask_index(kvi_sst_block_cursor *bc, kvi_slice raw, kvi_slice key, uint64_t tag)
{
    kvi_mem mem;
    kvi_budget budget;
    kvi_sst_env ctx = {.mem = &mem, .budget = &budget};
    kvi_sst_index index;
    kvi_sst_handle last;
    uint32_t i, at;

    kvi_mem_init(&mem, NULL);
    kvi_budget_init(&budget, SIZE_MAX / 2);
    if (kvi_sst_block_cursor_last(bc) != KV_OK || !bc->c.valid ||
        !kvi_sst_index_value(bc->c.value, UINT32_MAX, &last) ||
        kvi_sst_index_init(&index, &ctx, raw, last.offset + last.len) != KV_OK)
        return;
    i = kvi_sst_index_search(&index, key, tag);
    KVI_ASSERT(!is_sound(&bc->layout, key, tag, &at) || i == at);
    kvi_sst_index_deinit(&index, &ctx);
    KVI_ASSERT(atomic_load(&budget.used) == 0);
}

static void fuzz(kvi_slice raw, kvi_slice key, uint64_t tag)
{
    kvi_sst_block_cursor bc;
    walk up, down;

    if (kvi_sst_block_cursor_set(&bc, raw) != KV_OK || raw.len == 0)
        return;
    ask(&bc, raw, key, tag);
    ask(&bc, raw, key, KVI_TAG_NEWEST);
    ask_index(&bc, raw, key, tag);
    up = walk_all(&bc, true);
    down = walk_all(&bc, false);
    KVI_ASSERT(up.through == down.through);
    if (up.through)
        KVI_ASSERT(up.entries == bc.layout.count && up.entries == down.entries &&
                   up.sum == down.sum);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t key_len, raw_len;
    uint8_t *raw; /* an exact allocation, so that a sanitizer sees reads past the end */

    if (size < 2)
        return 0;
    key_len = kvi_min_size(data[1], size - 2);
    raw_len = size - 2 - key_len;
    raw = malloc(raw_len + !raw_len);
    if (!raw)
        return 0;
    memcpy(raw, data + 2 + key_len, raw_len);
    fuzz(kvi_slice_of(raw, raw_len), kvi_slice_of(data + 2, key_len), data[0]);
    free(raw);
    return 0;
}
