/*
 * The index of watched ranges; see the header for the contract.
 *
 * Ranges are sorted by keyspace and key, and a prefix comes before the single key with the same
 * bytes. So the ranges that a prefix encloses directly follow it. Each range that contains a key is
 * therefore the last range at or before that key, or a prefix that encloses this last range.
 */
#include "watch/index.h"

#include "system/base/check.h"
#include "system/base/error.h"

#define INDEX_CAP_MIN 8u

void kvi_watch_index_init(kvi_watch_index *x, const kvi_mem *mem)
{
    *x = (kvi_watch_index){.mem = mem};
}

static int compare(const kvi_watch_range *a, const kvi_watch_range *b)
{
    int c = a->space != b->space ? (a->space > b->space ? 1 : -1) : kvi_slice_cmp(a->key, b->key);

    return c != 0 ? c : (int)b->prefix - (int)a->prefix;
}

/** Returns whether outer has all keys of inner. */
static bool encloses(const kvi_watch_range *outer, const kvi_watch_range *inner)
{
    if (outer->space != inner->space)
        return false;
    return outer->prefix ? kvi_slice_has_prefix(inner->key, outer->key)
                         : !inner->prefix && kvi_slice_eq(inner->key, outer->key);
}

/** Returns the number of ranges in the array that sort before r, or are equal to it. */
static size_t count_up_to(kvi_watch_index *x, const kvi_watch_range *r)
{
    size_t low = 0, high = x->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        x->steps++;
        if (compare(x->sorted[middle], r) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/** Returns the smallest range that encloses r, or NULL. upto: the result of count_up_to(). */
static kvi_watch_range *innermost(kvi_watch_index *x, size_t upto, const kvi_watch_range *r)
{
    kvi_watch_range *at = upto > 0 ? x->sorted[upto - 1] : NULL;

    for (; at && !encloses(at, r); at = at->parent)
        x->steps++;
    return at;
}

/** Changes the parent from `old` to `parent` in each range that the range at index i encloses. */
static void replace_parent(kvi_watch_index *x, size_t i, const kvi_watch_range *old,
                           kvi_watch_range *parent)
{
    for (size_t j = i + 1; j < x->count && encloses(x->sorted[i], x->sorted[j]); j++)
        if (x->sorted[j]->parent == old)
            x->sorted[j]->parent = parent;
}

static int grow(kvi_watch_index *x)
{
    size_t cap = kvi_max_size(x->cap * 2, INDEX_CAP_MIN);
    void *sorted = kvi_mem_resize(x->mem, (void *)x->sorted, cap * sizeof(kvi_watch_range *));

    if (!sorted)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu watches", cap);
    x->sorted = (kvi_watch_range **)sorted;
    x->cap = cap;
    return KV_OK;
}

int kvi_watch_index_add(kvi_watch_index *x, kvi_watch_range *range)
{
    size_t i = count_up_to(x, range);
    int err;

    kvi_list_init(&range->twins);
    if (i > 0 && compare(x->sorted[i - 1], range) == 0) {
        kvi_list_push_back(&x->sorted[i - 1]->twins, &range->twins);
        return KV_OK;
    }
    err = x->count < x->cap ? KV_OK : grow(x);
    if (err)
        return err;
    range->parent = innermost(x, i, range);
    memmove((void *)&x->sorted[i + 1], (void *)&x->sorted[i],
            (x->count - i) * sizeof(kvi_watch_range *));
    x->sorted[i] = range;
    x->count++;
    replace_parent(x, i, range->parent, range);
    return KV_OK;
}

static kvi_watch_range *next_twin(const kvi_watch_range *range)
{
    return KVI_CONTAINER_OF(range->twins.next, kvi_watch_range, twins);
}

void kvi_watch_index_remove(kvi_watch_index *x, kvi_watch_range *range)
{
    size_t i = count_up_to(x, range) - 1;
    kvi_watch_range *twin = next_twin(range);

    KVI_ASSERT(i < x->count);
    kvi_list_remove(&range->twins);
    if (x->sorted[i] != range)
        return;
    if (twin != range) {
        twin->parent = range->parent;
        x->sorted[i] = twin;
        replace_parent(x, i, range, twin);
        return;
    }
    replace_parent(x, i, range, range->parent);
    x->count--;
    memmove((void *)&x->sorted[i], (void *)&x->sorted[i + 1],
            (x->count - i) * sizeof(kvi_watch_range *));
    if (x->count == 0) {
        kvi_mem_free(x->mem, (void *)x->sorted);
        x->sorted = NULL;
        x->cap = 0;
    }
}

kvi_watch_range *kvi_watch_index_find(kvi_watch_index *x, const kvi_watch_range *like)
{
    size_t i = count_up_to(x, like);

    return i > 0 && compare(x->sorted[i - 1], like) == 0 ? x->sorted[i - 1] : NULL;
}

static void visit_twins(kvi_watch_index *x, kvi_watch_range *first, kvi_watch_visit_fn *visit,
                        void *user)
{
    kvi_watch_range *at = first;

    do {
        x->steps++;
        visit(user, at);
        at = next_twin(at);
    } while (at != first);
}

void kvi_watch_index_each(kvi_watch_index *x, kvi_watch_visit_fn *visit, void *user)
{
    for (size_t i = 0; i < x->count; i++)
        visit_twins(x, x->sorted[i], visit, user);
}

/** Visits the ranges that contain key. Returns the index of the first range after key. */
static size_t visit_around(kvi_watch_index *x, uint32_t space, kvi_slice key,
                           kvi_watch_visit_fn *visit, void *user)
{
    const kvi_watch_range point = {.key = key, .space = space};
    size_t upto = count_up_to(x, &point);

    for (kvi_watch_range *at = innermost(x, upto, &point); at; at = at->parent)
        visit_twins(x, at, visit, user);
    return upto;
}

void kvi_watch_index_match(kvi_watch_index *x, uint32_t space, kvi_slice key,
                           kvi_watch_visit_fn *visit, void *user)
{
    (void)visit_around(x, space, key, visit, user);
}

void kvi_watch_index_overlap(kvi_watch_index *x, uint32_t space, kvi_slice from, kvi_slice to,
                             kvi_watch_visit_fn *visit, void *user)
{
    for (size_t i = visit_around(x, space, from, visit, user);
         i < x->count && x->sorted[i]->space == space && kvi_slice_cmp(x->sorted[i]->key, to) < 0;
         i++)
        visit_twins(x, x->sorted[i], visit, user);
}
