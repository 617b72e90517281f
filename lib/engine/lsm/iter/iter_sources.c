/*
 * The sources of an iterator: the parts of a view that have entries within its bounds, and the
 * cursor over them. See iter_impl.h.
 */
#include "engine/lsm/iter/iter_impl.h"
#include "engine/lsm/tables/merge.h"
#include "system/base/check.h"

typedef struct sources {
    kvi_lsm *l;
    kvi_slice from, to;
    kvi_cursor **list;
    uint32_t count;
    bool within_bounds_only;
    const kvi_lsm_range_filter *filter;
    enum kvi_sst_scan how;
} sources;

static int add_memtable(sources *s, kvi_memtable *m)
{
    int err = kvi_memtable_cursor(m, s->l->mem, &s->list[s->count]);

    s->count += err == KV_OK;
    return err;
}

static int add_memtables(sources *s, const kvi_lsm_view *v)
{
    int err = add_memtable(s, v->mem);

    for (uint32_t i = 0; !err && i < v->imm_count; i++)
        err = add_memtable(s, v->imm[i]);
    return err;
}

static bool within(const sources *s, const kvi_version_file *f)
{
    return (s->from.len == 0 || kvi_slice_cmp(f->largest, s->from) >= 0) &&
           (s->to.len == 0 || kvi_slice_cmp(f->smallest, s->to) < 0);
}

/* Sets up the iterator's next source as a cursor over these files. In a one-pass scan, the cursor
 * gets the scan's upper bound. Such a scan is usually short and has several sources, each of which
 * would otherwise read ahead far past the bound. */
static int add_tables(sources *s, kvi_version_file *const *files, uint32_t count)
{
    int err;

    if (s->how == KVI_SST_ONE_PASS && s->to.len > 0) {
        s->list[s->count]->until = s->to;
        s->within_bounds_only = true;
    }
    err = kvi_lsm_range_filter_cursor(s->l->mem, s->filter, files, count, &s->list[s->count]);
    s->count += err == KV_OK;
    return err;
}

static int add_level0(sources *s, const kvi_version *v)
{
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < v->level[0].count; i++) {
        if (!within(s, v->level[0].files[i])) {
            s->within_bounds_only = true;
            continue;
        }
        err =
            kvi_lsm_tables_cursor(&s->l->tables, v->level[0].files[i], s->how, &s->list[s->count]);
        if (!err)
            err = add_tables(s, &v->level[0].files[i], 1);
    }
    return err;
}

/* Adds one source for the files of a level that overlap the bounds. */
static int add_level(sources *s, const kvi_version *v, uint32_t level)
{
    uint32_t all = v->level[level].count, low = 0, high = all;
    int err;

    if (s->from.len > 0)
        low = kvi_version_find(v, level, s->from);
    if (s->to.len > 0) {
        high = kvi_version_find(v, level, s->to);
        if (high < all && kvi_slice_cmp(v->level[level].files[high]->smallest, s->to) < 0)
            high++;
    }
    if (low > 0 || high < all)
        s->within_bounds_only = true;
    if (low >= high)
        return KV_OK;
    err = kvi_lsm_level_cursor(&s->l->tables, v->level[level].files + low, high - low, s->how,
                               &s->list[s->count]);
    return err ? err : add_tables(s, v->level[level].files + low, high - low);
}

int kvi_lsm_iter_open_cursor(kvi_lsm *l, const kvi_lsm_view *v, const kvi_lsm_bounds *b,
                             const kvi_lsm_range_filter *filter, kvi_lsm_iter_source *out)
{
    size_t most = 1 + v->imm_count + v->version->level[0].count + KVI_LSM_LEVELS - 1;
    sources s = {l, b->from, b->to, NULL, 0, false, filter, out->how};
    uint32_t memtables = 1 + v->imm_count;
    int err;

    s.list = kvi_mem_zalloc(l->mem, most, sizeof *s.list);
    if (!s.list)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an iterator");
    err = add_memtables(&s, v);
    if (!err)
        err = add_level0(&s, v->version);
    for (uint32_t level = 1; !err && level < KVI_LSM_LEVELS; level++)
        err = add_level(&s, v->version, level);
    KVI_ASSERT(s.count <= most);
    if (!err)
        /* Closes the sources if it fails. */
        err = kvi_lsm_merge_cursor(l->mem, s.list, s.count, &out->c);
    else
        for (uint32_t i = 0; i < s.count; i++)
            s.list[i]->ops->close(s.list[i]);
    kvi_mem_free(l->mem, s.list);
    if (!err) {
        out->within_bounds_only = s.within_bounds_only;
        out->spare =
            s.count > memtables && out->how != KVI_SST_ONE_PASS ? s.count - memtables - 1 : 0;
    }
    return err;
}

void kvi_lsm_iter_use_source(kvi_lsm_iter *it, const kvi_lsm_iter_source *o)
{
    it->c = o->c;
    it->within_bounds_only = o->within_bounds_only;
    it->spare = o->spare;
}

void kvi_lsm_iter_replace_cursor(kvi_lsm_iter *it, kvi_lsm_view *view, const kvi_lsm_iter_source *o)
{
    if (it->c) {
        it->c->ops->close(it->c);
        kvi_lsm_view_unref(it->view);
    }
    it->view = view;
    kvi_lsm_iter_use_source(it, o);
}

int kvi_lsm_iter_switch_view(kvi_lsm_iter *it, kvi_lsm_view *view)
{
    kvi_lsm_bounds bounds = {kvi_buf_slice(&it->from), kvi_buf_slice(&it->to)};
    kvi_lsm_iter_source o = {.how = it->how};
    kvi_lsm_range_filter filter;
    int err;

    kvi_lsm_range_filter_init(&filter, it->l, view, it->seq);
    err = kvi_lsm_iter_open_cursor(it->l, view, &bounds, &filter, &o);
    if (!err) {
        kvi_lsm_iter_replace_cursor(it, view, &o);
        it->filtered_from = filter.count > 0 ? it->seq : 0;
        kvi_lsm_iter_swap_filters(&it->filter, &filter);
    }
    kvi_lsm_range_filter_deinit(&filter);
    return err;
}
