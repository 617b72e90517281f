/*
 * A cursor over tables that skips what range tombstones hide. If a tombstone is newer than all of a
 * table, the cursor continues at the end of the range, or at the next table with newer entries. So
 * iterating over a range that was just deleted costs no more than iterating next to it.
 *
 * If a table mixes hidden entries with newer ones, the iterator must skip the hidden entries
 * itself. One thread.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/range_read.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct range_cursor {
    kvi_cursor c;
    const kvi_mem *mem;
    kvi_cursor *tables;
    kvi_version_file *const *files; /* the tables' files: disjoint, ascending by key */
    uint32_t count, at;             /* number of files, and the index of the one last used */
    kvi_lsm_range_filter filter;
} range_cursor;

static range_cursor *self(kvi_cursor *c)
{
    return KVI_CONTAINER_OF(c, range_cursor, c);
}

/* Finds the file that holds key. */
static void find_file(range_cursor *s, kvi_slice key)
{
    if (kvi_slice_cmp(s->files[s->at]->smallest, key) > 0 ||
        kvi_slice_cmp(key, s->files[s->at]->largest) > 0)
        s->at = kvi_version_search(s->files, s->count - 1, key);
}

/* Returns the part of the filter with a tombstone that covers `key` and is newer than all of the
 * table that contains `key`, or NULL. */
static const struct kvi_lsm_range_filter_part *find_hiding_part(range_cursor *s, kvi_slice key)
{
    for (uint32_t i = 0; i < s->filter.count; i++) {
        if (kvi_lsm_range_filter_newest(&s->filter, i, key) == 0)
            continue;
        find_file(s, key);
        if (s->filter.of[i].newest > s->files[s->at]->seq_max)
            return &s->filter.of[i];
    }
    return NULL;
}

/* Exposes the current entry of the wrapped cursor as this cursor's own. Every move calls this
 * function last. */
static int settle(range_cursor *s, int err)
{
    s->c.valid = !err && s->tables->valid;
    s->c.weight = s->tables->weight;
    if (s->c.valid) {
        s->c.key = s->tables->key;
        s->c.tag = s->tables->tag;
        s->c.value = s->tables->value;
        s->c.block = s->tables->block;
    }
    return err;
}

/* Moves forward from the current entry, and skips each entry that is covered by a range tombstone
 * newer than the entry's whole table. */
static int settle_up(range_cursor *s, int err)
{
    const struct kvi_lsm_range_filter_part *part;

    while (!err && s->tables->valid && (part = find_hiding_part(s, s->tables->key)) != NULL) {
        kvi_slice end = part->ranges->edges[part->place];
        uint32_t next = s->at + 1;

        while (next < s->count && s->files[next]->seq_max < part->newest &&
               kvi_slice_cmp(s->files[next]->smallest, end) < 0)
            next++;
        if (next < s->count && kvi_slice_cmp(s->files[next]->smallest, end) < 0)
            end = s->files[next]->smallest;
        err = s->tables->ops->seek(s->tables, end, KVI_TAG_NEWEST);
    }
    return settle(s, err);
}

/* Like settle_up(), but moves backward. */
static int settle_down(range_cursor *s, int err)
{
    const struct kvi_lsm_range_filter_part *part;

    while (!err && s->tables->valid && (part = find_hiding_part(s, s->tables->key)) != NULL) {
        kvi_slice begin = part->ranges->edges[part->place - 1];
        uint32_t first = s->at;

        while (first > 0 && s->files[first - 1]->seq_max < part->newest &&
               kvi_slice_cmp(s->files[first - 1]->largest, begin) >= 0)
            first--;
        if (first > 0 && kvi_slice_cmp(s->files[first - 1]->largest, begin) >= 0)
            begin = s->files[first]->smallest;
        err = s->tables->ops->seek(s->tables, begin, KVI_TAG_NEWEST);
        if (!err)
            err = s->tables->valid ? s->tables->ops->prev(s->tables)
                                   : s->tables->ops->last(s->tables);
    }
    return settle(s, err);
}

static int op_first(kvi_cursor *c)
{
    range_cursor *s = self(c);

    return settle_up(s, s->tables->ops->first(s->tables));
}

static int op_last(kvi_cursor *c)
{
    range_cursor *s = self(c);

    return settle_down(s, s->tables->ops->last(s->tables));
}

static int op_seek(kvi_cursor *c, kvi_slice key, uint64_t tag)
{
    range_cursor *s = self(c);

    return settle_up(s, s->tables->ops->seek(s->tables, key, tag));
}

static int op_next(kvi_cursor *c)
{
    range_cursor *s = self(c);

    return settle_up(s, s->tables->ops->next(s->tables));
}

static int op_prev(kvi_cursor *c)
{
    range_cursor *s = self(c);

    return settle_down(s, s->tables->ops->prev(s->tables));
}

static void op_rest(kvi_cursor *c)
{
    range_cursor *s = self(c);

    s->tables->ops->rest(s->tables);
    s->c.weight = s->tables->weight;
    if (s->c.valid)
        (void)settle(s, KV_OK);
}

static int op_wake(kvi_cursor *c, bool forward)
{
    range_cursor *s = self(c);
    int err = s->tables->ops->wake(s->tables, forward);

    return forward ? settle_up(s, err) : settle_down(s, err);
}

static struct kvi_sst_block *op_hold(kvi_cursor *c)
{
    return self(c)->tables->ops->hold(self(c)->tables);
}

static void op_close(kvi_cursor *c)
{
    range_cursor *s = self(c);

    s->tables->ops->close(s->tables);
    kvi_lsm_range_filter_deinit(&s->filter);
    kvi_mem_free(s->mem, s);
}

int kvi_lsm_range_filter_cursor(const kvi_mem *mem, const kvi_lsm_range_filter *filter,
                                kvi_version_file *const *files, uint32_t count, kvi_cursor **tables)
{
    static const struct kvi_cursor_ops ops = {
        op_first, op_last, op_seek, op_next, op_prev, op_close, op_rest, op_wake, op_hold,
    };
    range_cursor *s;

    KVI_ASSERT(count > 0);
    if (KVI_LIKELY(filter->count == 0))
        return KV_OK;
    s = kvi_mem_zalloc(mem, 1, sizeof *s);
    if (!s) {
        (*tables)->ops->close(*tables);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a cursor");
    }
    s->c.ops = &ops;
    s->mem = mem;
    s->tables = *tables;
    s->files = files;
    s->count = count;
    kvi_lsm_range_filter_copy(&s->filter, filter);
    *tables = &s->c;
    return KV_OK;
}
