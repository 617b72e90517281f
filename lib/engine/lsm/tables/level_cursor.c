/*
 * A cursor over adjacent tables; see merge.h for the contract.
 *
 * It is positioned in one table at a time, which stays open until the cursor moves to another one.
 * So a seek within the same table opens nothing. One table cursor is switched from table to table,
 * so that tables that are already open cost no allocation.
 */
#include "engine/lsm/tables/merge.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct level_cursor {
    kvi_cursor c;
    kvi_lsm_tables *tables;
    kvi_version_file *const *files;
    uint32_t count;
    enum kvi_sst_scan how;
    kvi_cursor *table; /* cursor over files[at], or NULL */
    uint32_t at;
} level_cursor;

static level_cursor *self(kvi_cursor *c)
{
    return KVI_CONTAINER_OF(c, level_cursor, c);
}

static void leave(level_cursor *lc)
{
    if (lc->table)
        lc->table->ops->close(lc->table);
    lc->table = NULL;
}

/* Moves the cursor to the table files[at], unless it is there already. */
static int enter(level_cursor *lc, uint32_t at)
{
    int err = KV_EMFILE;

    KVI_ASSERT(at < lc->count);
    if (lc->table && lc->at == at)
        return KV_OK;
    lc->at = at;
    if (lc->table) {
        err = kvi_lsm_tables_cursor_switch(lc->tables, lc->table, lc->files[at]);
        if (err)
            leave(lc);
    }
    /* Retry after a lack of descriptors, because closing the previous table may have freed one. */
    if (err == KV_EMFILE)
        err = kvi_lsm_tables_cursor(lc->tables, lc->files[at], lc->how, &lc->table);
    if (!err)
        lc->table->until = lc->c.until;
    return err;
}

static void lend(level_cursor *lc)
{
    lc->c.valid = true;
    lc->c.key = lc->table->key;
    lc->c.tag = lc->table->tag;
    lc->c.value = lc->table->value;
    lc->c.block = lc->table->block;
    lc->c.cached = lc->table->cached;
    lc->c.weight = lc->table->weight;
}

/* Exposes the table's current entry, if there is one, as this cursor's own. Every move ends with
 * this. */
static int settle(level_cursor *lc, int err)
{
    if (!err && lc->table->valid) {
        lend(lc);
        return KV_OK;
    }
    lc->c.valid = false;
    lc->c.weight = lc->table ? lc->table->weight : KVI_CURSOR_LIGHT;
    return err;
}

/* If the table has no entry left, moves to the first entry of the next table that has one. */
static int cross_forward(level_cursor *lc, int err)
{
    while (!err && !lc->table->valid && lc->at + 1 < lc->count) {
        err = enter(lc, lc->at + 1);
        if (!err)
            err = lc->table->ops->first(lc->table);
    }
    return settle(lc, err);
}

static int cross_backward(level_cursor *lc, int err)
{
    while (!err && !lc->table->valid && lc->at > 0) {
        err = enter(lc, lc->at - 1);
        if (!err)
            err = lc->table->ops->last(lc->table);
    }
    return settle(lc, err);
}

static int op_first(kvi_cursor *c)
{
    level_cursor *lc = self(c);
    int err = enter(lc, 0);

    return cross_forward(lc, err ? err : lc->table->ops->first(lc->table));
}

static int op_last(kvi_cursor *c)
{
    level_cursor *lc = self(c);
    int err = enter(lc, lc->count - 1);

    return cross_backward(lc, err ? err : lc->table->ops->last(lc->table));
}

static int op_seek(kvi_cursor *c, kvi_slice key, uint64_t tag)
{
    level_cursor *lc = self(c);
    uint32_t at = kvi_version_search(lc->files, lc->count, key);
    int err;

    lc->c.valid = false;
    if (at == lc->count)
        return KV_OK;
    err = enter(lc, at);
    return cross_forward(lc, err ? err : lc->table->ops->seek(lc->table, key, tag));
}

static int op_next(kvi_cursor *c)
{
    level_cursor *lc = self(c);
    int err;

    KVI_ASSERT(lc->c.valid);
    err = lc->table->ops->next(lc->table);
    if (KVI_UNLIKELY(err || !lc->table->valid))
        return cross_forward(lc, err);
    lend(lc);
    return KV_OK;
}

static int op_prev(kvi_cursor *c)
{
    level_cursor *lc = self(c);

    KVI_ASSERT(lc->c.valid);
    return cross_backward(lc, lc->table->ops->prev(lc->table));
}

static void op_rest(kvi_cursor *c)
{
    level_cursor *lc = self(c);

    if (!lc->table)
        return;
    lc->table->ops->rest(lc->table);
    /* After a seek past the last file, the table's cursor is still on an entry, but the level's
     * cursor is not. */
    lc->c.weight = lc->table->weight;
    if (lc->c.valid)
        lend(lc);
}

static int op_wake(kvi_cursor *c, bool forward)
{
    level_cursor *lc = self(c);
    int err;

    KVI_ASSERT(lc->c.valid);
    err = lc->table->ops->wake(lc->table, forward);
    return forward ? cross_forward(lc, err) : cross_backward(lc, err);
}

static struct kvi_sst_block *op_hold(kvi_cursor *c)
{
    return self(c)->table->ops->hold(self(c)->table);
}

static void op_close(kvi_cursor *c)
{
    level_cursor *lc = self(c);

    leave(lc);
    kvi_mem_free(lc->tables->sst->mem, lc);
}

int kvi_lsm_level_cursor(kvi_lsm_tables *t, kvi_version_file *const *files, uint32_t count,
                         enum kvi_sst_scan how, kvi_cursor **out)
{
    static const struct kvi_cursor_ops ops = {
        op_first, op_last, op_seek, op_next, op_prev, op_close, op_rest, op_wake, op_hold,
    };
    level_cursor *lc;

    KVI_ASSERT(count > 0);
    if (count == 1)
        return kvi_lsm_tables_cursor(t, files[0], how, out);
    lc = kvi_mem_zalloc(t->sst->mem, 1, sizeof *lc);
    if (!lc)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a cursor");
    lc->c.ops = &ops;
    lc->tables = t;
    lc->files = files;
    lc->count = count;
    lc->how = how;
    *out = &lc->c;
    return KV_OK;
}
