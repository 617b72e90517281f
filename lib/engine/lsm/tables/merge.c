/*
 * A merge of overlapping sources; see merge.h for the contract.
 *
 * The valid sources are in an array, `sorted`, ordered by their current entries. The first of them
 * has the current entry of the merge. While the direction stays the same, only that source moves,
 * and is then put back in order. All other sources are positioned after the current entry in that
 * direction. So a change of direction moves each of them to the other side of the current entry.
 *
 * A source that returns several entries in a row costs one comparison for each. With as few sources
 * as a store has, a sorted array needs fewer comparisons than a heap. With many, the position is
 * found by binary search, and only pointers are moved.
 *
 * A large block is only in memory while its source is the first: the other sources release theirs
 * (they *rest*). So a merge of many tables needs the memory of one or two large blocks.
 */
#include "engine/lsm/tables/merge.h"

#include "system/base/check.h"
#include "system/base/error.h"

typedef struct merge {
    kvi_cursor c;
    const kvi_mem *mem;
    bool forward;   /* direction in which `sorted` is ordered and the sources are positioned */
    uint32_t live;  /* length of `sorted` */
    uint32_t count; /* number of sources */
    kvi_cursor **sorted;
    kvi_cursor *sources[];
} merge;

static merge *self(kvi_cursor *c)
{
    return KVI_CONTAINER_OF(c, merge, c);
}

/* --- the sorted array --------------------------------------------------------------------- */

static bool comes_before(const merge *m, const kvi_cursor *a, const kvi_cursor *b)
{
    int order = kvi_entry_cmp(a->key, a->tag, b->key, b->tag);

    return m->forward ? order < 0 : order > 0;
}

/* Returns the first index from low on whose source comes after c, or high. */
static uint32_t find_place(const merge *m, const kvi_cursor *c, uint32_t low, uint32_t high)
{
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (comes_before(m, c, m->sorted[middle]))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* Builds `sorted` from all valid sources, wherever they are positioned. */
KVI_FLATTEN static void sort_sources(merge *m, bool forward)
{
    m->forward = forward;
    m->live = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        kvi_cursor *c = m->sources[i];
        uint32_t at;

        if (!c->valid)
            continue;
        at = find_place(m, c, 0, m->live);
        memmove(m->sorted + at + 1, m->sorted + at, (m->live - at) * sizeof(kvi_cursor *));
        m->sorted[at] = c;
        m->live++;
    }
}

/* Returns whether c, the first source in `sorted`, still comes first after it has moved. */
static bool stays_first(const merge *m, const kvi_cursor *c)
{
    return c->valid && (m->live == 1 || comes_before(m, c, m->sorted[1]));
}

/* Moves the first source to its new position in `sorted`. */
static void reorder(merge *m)
{
    kvi_cursor *c = m->sorted[0];
    uint32_t at = c->valid ? find_place(m, c, 2, m->live) : m->live;

    /* Swaps the pointers instead of shifting them, because compilers turn a shift into a call of
     * memmove(), although there are only a few. */
    for (uint32_t i = 1; i < at; i++) {
        m->sorted[i - 1] = m->sorted[i];
        m->sorted[i] = c;
    }
    if (!c->valid)
        m->live--;
}

static inline void let_rest(kvi_cursor *c)
{
    if (KVI_UNLIKELY(c->weight == KVI_CURSOR_HEAVY))
        c->ops->rest(c);
}

/* Called for each source that a seek has moved, before `sorted` is built. Among the sources that
 * hold a large block, only the one whose entry comes first in the merge keeps its block in memory.
 * *awake is the first such source found so far, or NULL. */
static void rest_unless_first(const merge *m, kvi_cursor *c, kvi_cursor **awake)
{
    if (KVI_LIKELY(c->weight != KVI_CURSOR_HEAVY))
        return;
    if (!c->valid || (*awake && comes_before(m, *awake, c))) {
        c->ops->rest(c);
        return;
    }
    if (*awake)
        (*awake)->ops->rest(*awake);
    *awake = c;
}

static void lend(merge *m, const kvi_cursor *first)
{
    m->c.key = first->key;
    m->c.tag = first->tag;
    m->c.value = first->value;
    m->c.block = first->block;
    m->c.cached = first->cached;
}

/* Reloads the block that the merge's first source (the one with the next entry) has released to
 * save memory. If the block has become damaged, that source skips it, and another source may become
 * the first. The new first source may have released its block as well. */
KVI_COLD static int wake_first(merge *m)
{
    int err = KV_OK;

    while (!err && m->live > 0 && m->sorted[0]->weight == KVI_CURSOR_RESTING) {
        kvi_cursor *c = m->sorted[0];

        err = c->ops->wake(c, m->forward);
        /* stays_first() would not do here: a salvage merges tables with equal entries, which would
         * swap places for ever. */
        if (!err && (!c->valid || (m->live > 1 && comes_before(m, m->sorted[1], c)))) {
            reorder(m);
            let_rest(c);
        }
    }
    return err;
}

/* Exposes the current entry of the first source, if there is one, as the merge cursor's current
 * entry. Every move ends by calling this. */
static int settle(merge *m, int err)
{
    if (!err && m->live > 0 && KVI_UNLIKELY(m->sorted[0]->weight == KVI_CURSOR_RESTING))
        err = wake_first(m);
    m->c.valid = !err && m->live > 0;
    m->c.second = m->live > 1 ? m->sorted[1] : NULL;
    if (m->c.valid)
        lend(m, m->sorted[0]);
    return err;
}

/* --- moves -------------------------------------------------------------------------------- */

static int op_first(kvi_cursor *c)
{
    merge *m = self(c);
    kvi_cursor *awake = NULL;
    int err = KV_OK;

    m->forward = true;
    for (uint32_t i = 0; !err && i < m->count; i++) {
        err = m->sources[i]->ops->first(m->sources[i]);
        rest_unless_first(m, m->sources[i], &awake);
    }
    if (!err)
        sort_sources(m, true);
    return settle(m, err);
}

static int op_last(kvi_cursor *c)
{
    merge *m = self(c);
    kvi_cursor *awake = NULL;
    int err = KV_OK;

    m->forward = false;
    for (uint32_t i = 0; !err && i < m->count; i++) {
        err = m->sources[i]->ops->last(m->sources[i]);
        rest_unless_first(m, m->sources[i], &awake);
    }
    if (!err)
        sort_sources(m, false);
    return settle(m, err);
}

static int op_seek(kvi_cursor *c, kvi_slice key, uint64_t tag)
{
    merge *m = self(c);
    kvi_cursor *awake = NULL;
    int err = KV_OK;

    m->forward = true;
    for (uint32_t i = 0; !err && i < m->count; i++) {
        err = m->sources[i]->ops->seek(m->sources[i], key, tag);
        rest_unless_first(m, m->sources[i], &awake);
    }
    if (!err)
        sort_sources(m, true);
    return settle(m, err);
}

/* Completes a move of the first source, which returned err. */
static int step(merge *m, int err)
{
    if (KVI_LIKELY(!err && stays_first(m, m->sorted[0]))) {
        lend(m, m->sorted[0]);
        return KV_OK;
    }
    if (!err) {
        kvi_cursor *before = m->sorted[0];

        reorder(m);
        let_rest(before);
    }
    return settle(m, err);
}

int kvi_lsm_seek_below(kvi_cursor *c, kvi_slice key, uint64_t tag)
{
    int err = c->ops->seek(c, key, tag);

    if (err)
        return err;
    err = c->valid ? c->ops->prev(c) : c->ops->last(c);
    while (!err && c->valid && kvi_entry_cmp(c->key, c->tag, key, tag) >= 0)
        err = c->ops->prev(c);
    return err;
}

/* Changes the direction: moves all sources except the current one to the other side of the current
 * entry. */
KVI_NOINLINE static int turn(merge *m, bool forward)
{
    const kvi_cursor *first = m->sorted[0];
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < m->count; i++) {
        kvi_cursor *c = m->sources[i];

        if (c == first)
            continue;
        err = forward ? c->ops->seek(c, first->key, first->tag)
                      : kvi_lsm_seek_below(c, first->key, first->tag);
        let_rest(c);
    }
    if (!err) {
        sort_sources(m, forward);
        KVI_ASSERT(m->sorted[0] == first);
    }
    return settle(m, err);
}

/* All calls are inlined, because a scan over several sorted runs calls this function for most
 * entries. */
KVI_FLATTEN static int op_next(kvi_cursor *c)
{
    merge *m = self(c);
    int err = KV_OK;

    KVI_ASSERT(m->c.valid);
    if (KVI_UNLIKELY(!m->forward))
        err = turn(m, true);
    return err ? err : step(m, m->sorted[0]->ops->next(m->sorted[0]));
}

static int op_prev(kvi_cursor *c)
{
    merge *m = self(c);
    int err = KV_OK;

    KVI_ASSERT(m->c.valid);
    if (KVI_UNLIKELY(m->forward))
        err = turn(m, false);
    return err ? err : step(m, m->sorted[0]->ops->prev(m->sorted[0]));
}

/* --- opening and closing ------------------------------------------------------------------ */

static void close_all(kvi_cursor *const *sources, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        sources[i]->ops->close(sources[i]);
}

static struct kvi_sst_block *op_hold(kvi_cursor *c)
{
    kvi_cursor *first = self(c)->sorted[0];

    KVI_ASSERT(c->valid);
    return first->ops->hold(first);
}

static void op_close(kvi_cursor *c)
{
    merge *m = self(c);

    close_all(m->sources, m->count);
    kvi_mem_free(m->mem, m);
}

int kvi_lsm_merge_cursor(const kvi_mem *mem, kvi_cursor **sources, uint32_t count, kvi_cursor **out)
{
    static const struct kvi_cursor_ops ops = {
        op_first, op_last, op_seek, op_next, op_prev, op_close, NULL, NULL, op_hold,
    };
    merge *m = NULL;

    if (count == 1) {
        *out = sources[0];
        return KV_OK;
    }
    if (count <= KVI_LSM_MERGE_MAX)
        m = kvi_mem_zalloc(mem, 1, sizeof *m + 2 * (size_t)count * sizeof *sources);
    if (!m) {
        close_all(sources, count);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to merge %u sources",
                             (unsigned)count);
    }
    m->c.ops = &ops;
    m->mem = mem;
    m->count = count;
    m->sorted = m->sources + count;
    for (uint32_t i = 0; i < count; i++)
        m->sources[i] = sources[i];
    *out = &m->c;
    return KV_OK;
}
