/*
 * Range tombstones; see the header for the contract.
 *
 * The segment tree is stored in an array: the root is node 1, the parent of node i is i / 2, and
 * the leaves are the nodes from places() on. Each tombstone is stored in the fewest nodes that
 * together make up its range. So the tombstones of a fragment are those on the path from its leaf
 * to the root.
 */
#include "engine/memtable/range_tombstones.h"

#include <inttypes.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/sort.h"

/* --- tombstones --------------------------------------------------------------------------- */

int kvi_range_tombstone_new(const kvi_mem *mem, kvi_slice from, kvi_slice to, uint64_t seq,
                            kvi_range_tombstone **out)
{
    kvi_range_tombstone *t;
    uint8_t *keys;

    KVI_ASSERT(seq > 0 && kvi_slice_cmp(from, to) < 0);
    t = kvi_mem_alloc(mem, sizeof *t + from.len + to.len);
    if (!t)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a deleted range");
    keys = (uint8_t *)(t + 1);
    if (from.len > 0)
        memcpy(keys, from.data, from.len);
    memcpy(keys + from.len, to.data, to.len);
    atomic_init(&t->refs, 1);
    t->mem = mem;
    t->seq = seq;
    t->from = kvi_slice_of(keys, from.len);
    t->to = kvi_slice_of(keys + from.len, to.len);
    *out = t;
    return KV_OK;
}

void kvi_range_tombstone_ref(kvi_range_tombstone *t)
{
    uint32_t before = atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);

    KVI_ASSERT(before > 0);
}

void kvi_range_tombstone_unref(kvi_range_tombstone *t)
{
    uint32_t before = atomic_fetch_sub_explicit(&t->refs, 1, memory_order_acq_rel);

    KVI_ASSERT(before > 0);
    if (before == 1)
        kvi_mem_free(t->mem, t);
}

/* --- edits -------------------------------------------------------------------------------- */

void kvi_range_tombstone_edit_init(kvi_range_tombstone_edit *e, const kvi_mem *mem)
{
    kvi_buf_init(&e->added, mem);
    kvi_buf_init(&e->removed, mem);
}

void kvi_range_tombstone_edit_deinit(kvi_range_tombstone_edit *e)
{
    for (uint32_t i = 0; i < kvi_range_tombstone_edit_added(e); i++)
        kvi_range_tombstone_unref(kvi_range_tombstone_edit_at(e, i));
    kvi_buf_deinit(&e->added);
    kvi_buf_deinit(&e->removed);
}

int kvi_range_tombstone_edit_add(kvi_range_tombstone_edit *e, kvi_range_tombstone *t)
{
    int err = KV_OK;

    if (kvi_range_tombstone_edit_added(e) == KVI_RANGE_TOMBSTONES_MAX)
        err = kvi_error_set(KV_ETOOBIG, "the fixed limit of %" PRIu32 " deleted ranges is exceeded",
                            KVI_RANGE_TOMBSTONES_MAX);
    if (!err)
        err = kvi_buf_append(&e->added, &t, sizeof(kvi_range_tombstone *));
    if (err)
        kvi_range_tombstone_unref(t);
    return err;
}

int kvi_range_tombstone_edit_remove(kvi_range_tombstone_edit *e, uint64_t seq)
{
    return kvi_buf_append(&e->removed, &seq, sizeof seq);
}

int kvi_range_tombstone_edit_append(kvi_range_tombstone_edit *e,
                                    const kvi_range_tombstone_edit *more)
{
    int err = KV_OK;

    for (uint32_t i = 0; i < kvi_range_tombstone_edit_added(more) && !err; i++) {
        kvi_range_tombstone *t = kvi_range_tombstone_edit_at(more, i);

        kvi_range_tombstone_ref(t);
        err = kvi_range_tombstone_edit_add(e, t);
    }
    return err ? err : kvi_buf_append(&e->removed, more->removed.data, more->removed.len);
}

int kvi_range_tombstone_edit_add_all(kvi_range_tombstone_edit *e, const kvi_range_tombstones *s)
{
    int err = KV_OK;

    for (uint32_t i = 0; i < kvi_range_tombstones_count(s) && !err; i++) {
        kvi_range_tombstone *t = kvi_range_tombstones_at(s, i);

        kvi_range_tombstone_ref(t);
        err = kvi_range_tombstone_edit_add(e, t);
    }
    return err;
}

/* --- the tree ----------------------------------------------------------------------------- */

static uint32_t places(const kvi_range_tombstones *s)
{
    return s->edge_count - 1;
}

static int edge_cmp(const void *a, const void *b)
{
    return kvi_slice_cmp(*(const kvi_slice *)a, *(const kvi_slice *)b);
}

static void make_edges(kvi_range_tombstones *s)
{
    uint32_t count = 0, kept = 0;

    for (uint32_t i = 0; i < s->count; i++) {
        s->edges[count++] = s->list[i]->from;
        s->edges[count++] = s->list[i]->to;
    }
    kvi_sort(s->edges, count, sizeof *s->edges, edge_cmp);
    for (uint32_t i = 0; i < count; i++)
        if (kept == 0 || !kvi_slice_eq(s->edges[i], s->edges[kept - 1]))
            s->edges[kept++] = s->edges[i];
    s->edge_count = kept;
}

/* Stores one tombstone in the tree nodes that together cover its range. at[node] is the index in
 * seqs for the node's next tombstone, and is advanced. If seqs is NULL, nothing is stored, so `at`
 * only counts. */
static void put(const kvi_range_tombstones *s, const kvi_range_tombstone *t, uint32_t *at,
                uint64_t *seqs)
{
    uint32_t low = kvi_range_tombstones_fragment(s, t->from, 0) - 1 + places(s);
    uint32_t high = kvi_range_tombstones_fragment(s, t->to, 0) - 1 + places(s);

    for (; low < high; low /= 2, high /= 2) {
        if (low & 1) {
            if (seqs)
                seqs[at[low]] = t->seq;
            at[low++]++;
        }
        if (high & 1) {
            high--;
            if (seqs)
                seqs[at[high]] = t->seq;
            at[high]++;
        }
    }
}

/* Builds the segment tree: counts the tombstones of each node, adds up the counts, and fills in the
 * sequences. Filling advances each start offset in `nodes` to its node's end offset. The memmove()
 * restores the start offsets. */
static int make_tree(kvi_range_tombstones *s)
{
    uint32_t node_count = 2 * places(s), total = 0;

    for (uint32_t i = 0; i < s->count; i++)
        put(s, s->list[i], s->nodes, NULL);
    for (uint32_t i = 0; i <= node_count; i++) {
        uint32_t here = s->nodes[i];

        s->nodes[i] = total;
        total += here;
    }
    s->bytes += total * sizeof *s->seqs;
    s->seqs = kvi_mem_alloc(s->mem, total * sizeof *s->seqs);
    if (!s->seqs)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %" PRIu32 " deleted ranges",
                             s->count);
    for (uint32_t i = 0; i < s->count; i++)
        put(s, s->list[i], s->nodes, s->seqs);
    memmove(s->nodes + 1, s->nodes, node_count * sizeof *s->nodes);
    s->nodes[0] = 0;
    return KV_OK;
}

/* --- sets --------------------------------------------------------------------------------- */

/* Creates a set that consists of the runs of `older` and one new run of the tombstones in list.
 * Takes a reference to `older` and to each tombstone. */
static int ranges_new(const kvi_mem *mem, kvi_range_tombstone *const *list, uint32_t count,
                      kvi_range_tombstones *older, kvi_range_tombstones **out)
{
    size_t each = sizeof(kvi_range_tombstone *) + 2 * sizeof(kvi_slice) + 4 * sizeof(uint32_t);
    kvi_range_tombstones *s = NULL;
    uint32_t total = count + kvi_range_tombstones_count(older);
    int err;

    if (total <= KVI_RANGE_TOMBSTONES_MAX && count < (SIZE_MAX - sizeof *s) / each)
        s = kvi_mem_zalloc(mem, 1, sizeof *s + count * each);
    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %" PRIu32 " deleted ranges",
                             count);
    atomic_init(&s->refs, 1);
    s->mem = mem;
    kvi_range_tombstones_ref(older);
    s->older = older;
    s->total = total;
    s->bytes = sizeof *s + count * each + (older ? older->bytes : 0);
    s->edges = (kvi_slice *)(void *)(s + 1);
    s->list = (kvi_range_tombstone **)(void *)(s->edges + (size_t)2 * count);
    s->nodes = (uint32_t *)(void *)(s->list + count);
    for (uint32_t i = 0; i < count; i++) {
        kvi_range_tombstone_ref(list[i]);
        s->list[i] = list[i];
        s->bytes += sizeof *list[i] + list[i]->from.len + list[i]->to.len;
    }
    s->count = count;
    make_edges(s);
    err = make_tree(s);
    if (err) {
        kvi_range_tombstones_unref(s);
        return err;
    }
    *out = s;
    return KV_OK;
}

/* Removes one tombstone from the list, which is ordered by sequence, by setting it to NULL. */
static int remove_by_seq(kvi_range_tombstone **list, uint64_t *seqs, uint32_t count, uint64_t seq)
{
    size_t at = KVI_LOWER_BOUND_OF(seqs, count, seq);

    if (at == count || seqs[at] != seq || !list[at])
        return kvi_error_set(KV_ECORRUPT,
                             "the deleted range with sequence number %" PRIu64
                             " is to be removed, but does not exist",
                             seq);
    list[at] = NULL;
    return KV_OK;
}

/* Fills `list` with the tombstones of `base` from index `first` on, and with those that the edit e
 * adds. Puts their sequences into `seqs`. Then removes from `list` the tombstones that e
 * removes. */
static int change_list(const kvi_range_tombstones *base, uint32_t first,
                       const kvi_range_tombstone_edit *e, kvi_range_tombstone **list,
                       uint64_t *seqs, uint32_t *left)
{
    uint64_t last = base ? kvi_range_tombstones_last(base) : 0;
    uint32_t count = 0, kept = 0;

    for (uint32_t i = first; i < kvi_range_tombstones_count(base); i++)
        list[count++] = kvi_range_tombstones_at(base, i);
    for (uint32_t i = 0; i < kvi_range_tombstone_edit_added(e); i++) {
        kvi_range_tombstone *t = kvi_range_tombstone_edit_at(e, i);

        if (last >= t->seq)
            return kvi_error_set(KV_ECORRUPT,
                                 "the deleted range with sequence number %" PRIu64
                                 " follows the one with %" PRIu64,
                                 t->seq, last);
        last = t->seq;
        list[count++] = t;
    }
    for (uint32_t i = 0; i < count; i++)
        seqs[i] = list[i]->seq;
    for (uint32_t i = 0; i < kvi_range_tombstone_edit_removed(e); i++) {
        int err = remove_by_seq(list, seqs, count, kvi_range_tombstone_edit_removed_at(e, i));

        if (err)
            return err;
    }
    for (uint32_t i = 0; i < count; i++)
        if (list[i])
            list[kept++] = list[i];
    *left = kept;
    return KV_OK;
}

/* Applies e to base. `kept` is the older part of base. The result shares those tombstones instead
 * of rebuilding them, so e must remove none of them. */
static int change_above(const kvi_mem *mem, const kvi_range_tombstones *base,
                        kvi_range_tombstones *kept, const kvi_range_tombstone_edit *e,
                        kvi_range_tombstones **out)
{
    uint32_t first = kvi_range_tombstones_count(kept);
    size_t most =
        (size_t)(kvi_range_tombstones_count(base) - first) + kvi_range_tombstone_edit_added(e);
    kvi_range_tombstone **list = NULL;
    uint64_t *seqs = NULL;
    uint32_t left = 0;
    int err = KV_ENOMEM;

    seqs = kvi_mem_zalloc(mem, most, sizeof *seqs);
    list = kvi_mem_zalloc(mem, most, sizeof *list);
    if (seqs && list)
        err = change_list(base, first, e, list, seqs, &left);
    else
        (void)kvi_error_set(err, "cannot allocate memory for %zu deleted ranges", most);
    if (!err && left > 0) {
        err = ranges_new(mem, list, left, kept, out);
    } else if (!err) {
        kvi_range_tombstones_ref(kept);
        *out = kept;
    }
    kvi_mem_free(mem, seqs);
    kvi_mem_free(mem, list);
    return err;
}

int kvi_range_tombstones_change(const kvi_mem *mem, const kvi_range_tombstones *base,
                                const kvi_range_tombstone_edit *e, kvi_range_tombstones **out)
{
    return change_above(mem, base, NULL, e, out);
}

int kvi_range_tombstones_stack(const kvi_mem *mem, kvi_range_tombstones *base,
                               const kvi_range_tombstone_edit *e, kvi_range_tombstones **out)
{
    uint64_t count = kvi_range_tombstone_edit_added(e), removed = KVI_RANGE_TOMBSTONE_NONE;
    kvi_range_tombstones *kept = base;

    for (uint32_t i = 0; i < kvi_range_tombstone_edit_removed(e); i++)
        removed = kvi_min_u64(removed, kvi_range_tombstone_edit_removed_at(e, i));
    while (kept && (kept->count < KVI_RANGE_RUN_RATIO * count ||
                    kvi_range_tombstones_last(kept) >= removed)) {
        count += kept->count;
        kept = kept->older;
    }
    return change_above(mem, base, kept, e, out);
}

void kvi_range_tombstones_ref(kvi_range_tombstones *s)
{
    uint32_t before;

    if (!s)
        return;
    before = atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
    KVI_ASSERT(before > 0);
}

void kvi_range_tombstones_unref(kvi_range_tombstones *s)
{
    uint32_t before;

    if (!s)
        return;
    before = atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel);
    KVI_ASSERT(before > 0);
    if (before > 1)
        return;
    for (uint32_t i = 0; i < s->count; i++)
        kvi_range_tombstone_unref(s->list[i]);
    kvi_range_tombstones_unref(s->older);
    kvi_mem_free(s->mem, s->seqs);
    kvi_mem_free(s->mem, s);
}

static void release(kvi_retired *retired)
{
    kvi_range_tombstones_unref(KVI_CONTAINER_OF(retired, kvi_range_tombstones, retired));
}

void kvi_range_tombstones_retire(kvi_epoch *e, kvi_range_tombstones *s)
{
    if (s)
        kvi_epoch_retire(e, &s->retired, release);
}

bool kvi_range_tombstones_eq(const kvi_range_tombstones *a, const kvi_range_tombstones *b)
{
    if (a == b)
        return true;
    if (!a || !b || a->total != b->total)
        return false;
    for (uint32_t i = 0; i < a->total; i++) {
        const kvi_range_tombstone *x = kvi_range_tombstones_at(a, i);
        const kvi_range_tombstone *y = kvi_range_tombstones_at(b, i);

        if (x->seq != y->seq || !kvi_slice_eq(x->from, y->from) || !kvi_slice_eq(x->to, y->to))
            return false;
    }
    return true;
}

uint32_t kvi_range_tombstones_upto(const kvi_range_tombstones *s, uint64_t seq)
{
    uint32_t low = 0, high = kvi_range_tombstones_count(s);

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (kvi_range_tombstones_at(s, middle)->seq <= seq)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* --- lookups ------------------------------------------------------------------------------ */

uint32_t kvi_range_tombstones_fragment(const kvi_range_tombstones *s, kvi_slice key, uint32_t hint)
{
    uint32_t low = 0, high = s->edge_count;

    KVI_ASSERT(hint <= s->edge_count);
    if (hint > 0 && kvi_slice_cmp(s->edges[hint - 1], key) <= 0)
        low = hint;
    if (hint < s->edge_count && kvi_slice_cmp(key, s->edges[hint]) < 0)
        high = hint;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (kvi_slice_cmp(s->edges[middle], key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the segment tree's leaf for the key fragment `place`, or 0 if no range tombstone covers
 * the fragment. */
static uint32_t leaf_of(const kvi_range_tombstones *s, uint32_t place)
{
    KVI_ASSERT(place <= s->edge_count);
    return place == 0 || place == s->edge_count ? 0 : place - 1 + places(s);
}

/* Among the tombstones of a tree node, finds the first with a sequence above seq, and returns its
 * index in s->seqs. */
static uint32_t first_above(const kvi_range_tombstones *s, uint32_t node, uint64_t seq)
{
    uint32_t low = s->nodes[node], high = s->nodes[node + 1];

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (s->seqs[middle] <= seq)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint64_t kvi_range_tombstones_newest(const kvi_range_tombstones *s, uint32_t place, uint64_t seq)
{
    uint64_t newest = 0;

    for (uint32_t node = leaf_of(s, place); node > 0; node /= 2) {
        uint32_t i = first_above(s, node, seq);

        if (i > s->nodes[node])
            newest = kvi_max_u64(newest, s->seqs[i - 1]);
    }
    return newest;
}

uint64_t kvi_range_tombstones_next(const kvi_range_tombstones *s, uint32_t place, uint64_t seq)
{
    uint64_t next = KVI_RANGE_TOMBSTONE_NONE;

    for (uint32_t node = leaf_of(s, place); node > 0; node /= 2) {
        uint32_t i = first_above(s, node, seq);

        if (i < s->nodes[node + 1])
            next = kvi_min_u64(next, s->seqs[i]);
    }
    return next;
}
