/*
 * Version vectors; see the header for the contract.
 */
#include "vclock/version_vector.h"

#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/field.h"
#include "vclock/object_format.h"

/* Size of the first allocation, enough for the number of actors of most keys. */
#define CLOCK_CAP_MIN 4u

void kvi_vv_clear(kvi_vv *c)
{
    c->count = 0;
}

/* Makes space for a total of count entries. */
static int reserve(kvi_vv *c, size_t count)
{
    kvi_dot *entries;
    uint32_t cap;

    if (count > KVI_VV_ACTORS_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the version vector of a key has %zu actors, more than the limit of "
                             "%u: too many sessions of nodes have written the key",
                             count, KVI_VV_ACTORS_MAX);
    if (count <= c->cap)
        return KV_OK;
    cap = c->cap > 0 ? c->cap * 2 : CLOCK_CAP_MIN;
    if (cap < count)
        cap = (uint32_t)count;
    entries = kvi_mem_resize(c->mem, c->entries, cap * sizeof *entries);
    if (!entries)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a version vector of %zu actors",
                             count);
    c->entries = entries;
    c->cap = cap;
    return KV_OK;
}

int kvi_vv_copy(kvi_vv *c, const kvi_vv *from)
{
    int err;

    if (c == from)
        return KV_OK;
    err = reserve(c, from->count);
    if (err)
        return err;
    if (from->count > 0)
        memcpy(c->entries, from->entries, from->count * sizeof *from->entries);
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
    uint32_t at = find(c, actor);

    return at < c->count && kvi_actor_eq(&c->entries[at].actor, actor) ? c->entries[at].counter : 0;
}

int kvi_vv_add_dot(kvi_vv *c, const kvi_dot *dot)
{
    kvi_dot entry = *dot; /* copied, because dot may point into c */
    uint32_t at = find(c, &entry.actor);
    int err;

    KVI_ASSERT(entry.counter > 0);
    if (at < c->count && kvi_actor_cmp(&c->entries[at].actor, &entry.actor) == 0) {
        c->entries[at].counter = kvi_max_u64(c->entries[at].counter, entry.counter);
        return KV_OK;
    }
    err = reserve(c, (size_t)c->count + 1);
    if (err)
        return err;
    memmove(c->entries + at + 1, c->entries + at, (c->count - at) * sizeof *c->entries);
    c->entries[at] = entry;
    c->count++;
    return KV_OK;
}

/* The counters of one actor in two version vectors. */
typedef struct pair {
    uint64_t a, b; /* 0: the actor is missing */
} pair;

static inline bool next_pair(const kvi_vv *a, const kvi_vv *b, uint32_t *i, uint32_t *j, pair *out)
{
    int c;

    if (*i == a->count && *j == b->count)
        return false;
    if (*i == a->count)
        c = 1;
    else if (*j == b->count)
        c = -1;
    else
        c = kvi_actor_cmp(&a->entries[*i].actor, &b->entries[*j].actor);
    out->a = c <= 0 ? a->entries[(*i)++].counter : 0;
    out->b = c >= 0 ? b->entries[(*j)++].counter : 0;
    return true;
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

int kvi_vv_merge(kvi_vv *c, const kvi_vv *other)
{
    uint32_t i = 0, j = 0, count = 0;
    pair p;
    int err;

    if (c == other)
        return KV_OK;
    while (next_pair(c, other, &i, &j, &p))
        count++;
    err = reserve(c, count);
    if (!err)
        merge_entries(c, other, count);
    return err;
}

enum kvi_vv_order kvi_vv_compare(const kvi_vv *a, const kvi_vv *b)
{
    bool more = false, less = false;
    uint32_t i = 0, j = 0;
    pair p;

    while (next_pair(a, b, &i, &j, &p)) {
        more = more || p.a > p.b;
        less = less || p.a < p.b;
    }
    if (more && less)
        return KVI_VV_CONCURRENT;
    if (more)
        return KVI_VV_AFTER;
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
    p = kvi_put_varint(out->data + out->len, c->count);
    for (uint32_t i = 0; i < c->count; i++) {
        kvi_put_u64(p, c->entries[i].actor.session_id);
        p = kvi_put_varint(p + 8, c->entries[i].actor.birth);
        p = kvi_put_varint(p, c->entries[i].counter);
    }
    KVI_ASSERT(p == out->data + out->len + bytes);
    out->len += bytes;
    return KV_OK;
}

static int decode_entry(kvi_field_reader *in, const kvi_dot *before, kvi_dot *entry)
{
    entry->actor.session_id = kvi_field_get_u64(in);
    entry->actor.birth = kvi_field_get_varint64(in);
    entry->counter = kvi_field_get_varint64(in);
    if (in->why)
        return kvi_error_set(KV_ECORRUPT, "a version vector is truncated or malformed");
    if (entry->counter == 0)
        return kvi_error_set(KV_ECORRUPT, "a version vector has a counter of 0");
    if (before && kvi_actor_cmp(&before->actor, &entry->actor) >= 0)
        return kvi_error_set(KV_ECORRUPT, "the actors of a version vector are out of order");
    return KV_OK;
}

int kvi_vv_decode(kvi_vv *c, kvi_slice *in)
{
    kvi_field_reader rest = kvi_field_reader_of(*in);
    uint64_t count = kvi_field_get_varint64(&rest);
    kvi_vv fresh;
    int err;

    if (rest.why)
        return kvi_error_set(KV_ECORRUPT, "a version vector is truncated or malformed");
    if (count > KVI_VV_ACTORS_MAX || count > kvi_field_left(&rest) / KVI_OBJECT_ENTRY_MIN)
        return kvi_error_set(
            KV_ECORRUPT,
            "a version vector has more actors than its length or the limit of %u allows",
            KVI_VV_ACTORS_MAX);
    kvi_vv_init(&fresh, c->mem);
    err = reserve(&fresh, (size_t)count);
    while (!err && fresh.count < count) {
        uint32_t at = fresh.count;

        err = decode_entry(&rest, at > 0 ? &fresh.entries[at - 1] : NULL, &fresh.entries[at]);
        if (!err)
            fresh.count++;
    }
    if (err) {
        kvi_vv_deinit(&fresh);
        return err;
    }
    kvi_vv_deinit(c);
    *c = fresh;
    *in = kvi_field_rest(&rest);
    return KV_OK;
}
