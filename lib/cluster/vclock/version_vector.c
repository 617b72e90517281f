/*
 * Version vectors; see the header for the contract.
 */
#include "cluster/vclock/version_vector.h"

#include <string.h>

#include "cluster/vclock/version_vector_format.h"
#include "system/base/check.h"

/* Size of the first allocation, enough for the number of actors of most keys. */
#define CLOCK_CAP_MIN 4u

/* Up to this number of entries, comparing each is quicker than a binary search. */
#define FEW 4u

KVI_NOINLINE static int enlarge(kvi_vv *c, size_t count)
{
    size_t cap = kvi_max_size(c->cap > 0 ? (size_t)c->cap * 2 : CLOCK_CAP_MIN, count);
    kvi_dot *entries;

    if (count > KVI_VV_ACTORS_MAX)
        return kvi_error_set(
            KV_ETOOBIG,
            "the version vector of a key has %zu actors, more than the fixed limit of "
            "%u: too many sessions of nodes have written the key",
            count, KVI_VV_ACTORS_MAX);
    cap = kvi_min_size(cap, KVI_VV_ACTORS_MAX); /* so kvi_vv_reserve() need not check the limit */
    entries = kvi_mem_resize(c->mem, c->in_room ? NULL : c->entries, cap * sizeof *entries);
    if (!entries)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a version vector of %zu actors",
                             count);
    if (c->in_room)
        memcpy(entries, c->entries, c->count * sizeof *entries);
    c->in_room = false;
    c->entries = entries;
    c->cap = (uint32_t)cap;
    return KV_OK;
}

int kvi_vv_grow(kvi_vv *c, size_t count)
{
    if (c->cap > 0 || count > CLOCK_CAP_MIN)
        return enlarge(c, count);
    c->entries = kvi_mem_alloc(c->mem, CLOCK_CAP_MIN * sizeof *c->entries);
    if (!c->entries)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a version vector");
    c->cap = CLOCK_CAP_MIN;
    return KV_OK;
}

int kvi_vv_copy(kvi_vv *c, const kvi_vv *from)
{
    int err = kvi_vv_reserve(c, from->count);

    if (err)
        return err;
    for (uint32_t i = 0; i < from->count; i++)
        c->entries[i] = from->entries[i];
    c->count = from->count;
    return KV_OK;
}

/* Returns the index of the first entry whose actor is not less than actor. */
static inline uint32_t find(const kvi_vv *c, const kvi_actor *actor)
{
    uint32_t lo = 0, hi = c->count;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (kvi_actor_is_less(&c->entries[mid].actor, actor))
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

uint64_t kvi_vv_get(const kvi_vv *c, const kvi_actor *actor)
{
    size_t at = 0, end = c->count;

    if (KVI_UNLIKELY(end > FEW)) {
        at = find(c, actor);
        end = kvi_min_size(at + 1, end);
    }
    for (; at < end; at++)
        if (kvi_actor_eq(&c->entries[at].actor, actor))
            return c->entries[at].counter;
    return 0;
}

int kvi_vv_add_dot(kvi_vv *c, const kvi_dot *dot)
{
    kvi_dot entry = *dot; /* copied, because dot may point into c's entries */
    uint32_t at = find(c, &entry.actor);
    int err;

    KVI_ASSERT(entry.counter > 0);
    if (at < c->count && kvi_actor_cmp(&c->entries[at].actor, &entry.actor) == 0) {
        c->entries[at].counter = kvi_max_u64(c->entries[at].counter, entry.counter);
        return KV_OK;
    }
    err = kvi_vv_reserve(c, (size_t)c->count + 1);
    if (err)
        return err;
    memmove(c->entries + at + 1, c->entries + at, (c->count - at) * sizeof *c->entries);
    c->entries[at] = entry;
    c->count++;
    return KV_OK;
}

/* Merges `other` into c. c has space for count entries, the number of distinct actors in both.
 * Merges from the end, so that no entry is overwritten before it is read. */
static void merge_entries(kvi_vv *c, const kvi_vv *other, uint32_t count)
{
    uint32_t i = c->count, j = other->count, at = count;

    KVI_ASSERT(c->entries || count == 0);
    while (j > 0) { /* when `other` is exhausted, the remaining entries of c are in place */
        const kvi_dot *theirs = &other->entries[j - 1];
        int order = i > 0 ? kvi_actor_cmp(&c->entries[i - 1].actor, &theirs->actor) : -1;
        kvi_dot entry = order > 0 ? c->entries[i - 1] : *theirs;

        if (order == 0)
            entry.counter = kvi_max_u64(c->entries[i - 1].counter, theirs->counter);
        c->entries[--at] = entry;
        i -= order >= 0;
        j -= order <= 0;
    }
    KVI_ASSERT(at == i);
    c->count = count;
}

uint32_t kvi_vv_count_both(const kvi_vv *a, const kvi_vv *b)
{
    uint32_t i = 0, j = 0, shared = 0;

    while (i < a->count && j < b->count) {
        int order = kvi_actor_cmp(&a->entries[i].actor, &b->entries[j].actor);

        shared += order == 0;
        i += order <= 0;
        j += order >= 0;
    }
    return a->count + b->count - shared;
}

int kvi_vv_merge(kvi_vv *c, const kvi_vv *other)
{
    uint32_t count;
    int err;

    if (c == other)
        return KV_OK;
    count = kvi_vv_count_both(c, other);
    err = kvi_vv_reserve(c, count);
    if (!err)
        merge_entries(c, other, count);
    return err;
}

enum kvi_vv_order kvi_vv_compare(const kvi_vv *a, const kvi_vv *b)
{
    bool more = false, less = false;
    size_t i = 0, j = 0;

    while (i < a->count && j < b->count) {
        const kvi_dot *x = &a->entries[i], *y = &b->entries[j];

        if (kvi_actor_eq(&x->actor, &y->actor)) {
            more |= x->counter > y->counter;
            less |= x->counter < y->counter;
            i++;
            j++;
        } else if (kvi_actor_is_less(&x->actor, &y->actor)) {
            more = true;
            i++;
        } else {
            less = true;
            j++;
        }
    }
    more |= i < a->count;
    less |= j < b->count;
    if (more)
        return less ? KVI_VV_CONCURRENT : KVI_VV_AFTER;
    return less ? KVI_VV_BEFORE : KVI_VV_EQUAL;
}

/* --- bytes ------------------------------------------------------------------------------------ */

size_t kvi_vv_bytes(const kvi_vv *c)
{
    size_t bytes = kvi_varint_len(c->count);

    for (uint32_t i = 0; i < c->count; i++)
        bytes +=
            8 + kvi_varint_len(c->entries[i].actor.birth) + kvi_varint_len(c->entries[i].counter);
    return bytes;
}

int kvi_vv_encode(const kvi_vv *c, kvi_buf *out)
{
    size_t bytes = kvi_vv_bytes(c);
    int err = kvi_buf_reserve(out, bytes);
    uint8_t *p;

    if (err)
        return err;
    p = kvi_vv_put(out->data + out->len, c);
    KVI_ASSERT(p == out->data + out->len + bytes);
    out->len += bytes;
    return KV_OK;
}

int kvi_vv_decode(kvi_vv *c, kvi_slice *in)
{
    kvi_field_reader rest = kvi_field_reader_of(*in);
    kvi_vv fresh;
    int err;

    kvi_vv_init(&fresh, c->mem);
    err = kvi_vv_take(&fresh, &rest);
    if (err) {
        kvi_vv_deinit(&fresh);
        return err;
    }
    kvi_vv_deinit(c);
    *c = fresh;
    *in = kvi_field_rest(&rest);
    return KV_OK;
}
