/*
 * Cursors that keep their table open; see tables.h for the contract.
 */
#include "engine/lsm/tables/table_descriptors.h"
#include "system/base/error.h"

/* A copy of a table cursor's operations. Only `close` is replaced, by a function that also releases
 * the table. The other operations are not wrapped, so moves cost nothing extra. */
typedef struct pinning_ops {
    struct kvi_cursor_ops ops; /* must be first, because the cursor points to it */
    void (*close)(kvi_cursor *c);
    kvi_lsm_table *table; /* holds a reference */
    bool opens;           /* the cursor may open a table */
    const kvi_mem *mem;
    struct pinning_ops *self; /* a non-const pointer to this struct, for changing and freeing it */
} pinning_ops;

static pinning_ops *pinning_of(const kvi_cursor *c)
{
    return ((const pinning_ops *)(const void *)c->ops)->self;
}

static void release_table(kvi_lsm_table *table)
{
    atomic_fetch_sub(&table->cursors, 1);
    kvi_lsm_table_unref(table);
}

static void pinning_close(kvi_cursor *c)
{
    pinning_ops *ops = pinning_of(c);

    ops->close(c);
    release_table(ops->table);
    kvi_mem_free(ops->mem, ops);
}

/* Returns the file's table, with a reference for the caller. */
int kvi_lsm_tables_pin(kvi_lsm_tables *t, kvi_version_file *f, kvi_lsm_table **out)
{
    int err;
    unsigned idle = 0;

    do
        err = kvi_lsm_tables_get(t, f, false, out);
    while (err == KV_EMFILE && kvi_lsm_tables_may_retry(t, &idle));
    return err;
}

/* Returns the file's table for a cursor. A thread that needs a free file descriptor must not wait
 * for this table to close, because the cursor keeps it open. If the table has just been evicted,
 * either the evicting thread sees the cursor, or this thread sees the eviction and marks the table
 * as not to be waited for. */
static int hold_table(kvi_lsm_tables *t, kvi_version_file *f, bool opens, kvi_lsm_table **out)
{
    int err = opens ? kvi_lsm_tables_pin(t, f, out) : kvi_lsm_tables_get(t, f, true, out);

    if (err)
        return err;
    atomic_fetch_add(&(*out)->cursors, 1);
    if (KVI_UNLIKELY(atomic_load(&f->table) != *out))
        kvi_lsm_table_set_awaited(*out, false);
    return KV_OK;
}

int kvi_lsm_tables_cursor(kvi_lsm_tables *t, kvi_version_file *f, enum kvi_sst_scan how,
                          kvi_cursor **out)
{
    const kvi_mem *mem = t->sst->mem;
    pinning_ops *ops = kvi_mem_alloc(mem, sizeof *ops);
    kvi_lsm_table *table = NULL;
    bool opens = how != KVI_SST_CACHE_ONLY;
    kvi_cursor *c;
    int err;

    if (!ops)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a cursor");
    err = hold_table(t, f, opens, &table);
    if (err)
        goto fail;
    err = kvi_sst_table_cursor(table->table, how, &c);
    if (err)
        goto fail;
    *ops = (pinning_ops){*c->ops, c->ops->close, table, opens, mem, ops};
    ops->ops.close = pinning_close;
    c->ops = &ops->ops;
    *out = c;
    return KV_OK;

fail:
    if (table)
        release_table(table);
    kvi_mem_free(mem, ops);
    return err;
}

int kvi_lsm_tables_cursor_switch(kvi_lsm_tables *t, kvi_cursor *c, kvi_version_file *f)
{
    pinning_ops *ops = pinning_of(c);
    kvi_lsm_table *table;
    int err = hold_table(t, f, ops->opens, &table);

    if (err)
        return err;
    kvi_sst_table_cursor_set_table(c, table->table);
    release_table(ops->table);
    ops->table = table;
    return KV_OK;
}
