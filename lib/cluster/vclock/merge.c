/*
 * Merges two objects; see object.h for the contract.
 *
 * A sibling survives if both objects have it, or if only one object has it and the other object has
 * not seen its dot. If the other object has seen the dot but does not have the sibling, the version
 * was replaced there. Before anything is changed, one pass over the siblings of both objects
 * determines the number of survivors and the bits of enum kvi_object_merged.
 */
#include "cluster/vclock/object.h"
#include "cluster/vclock/object_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* The next dot in a merge of both objects' sorted siblings. */
typedef struct step {
    int side;                /* <0: only in `into`, 0: in both, >0: only in `from` */
    const kvi_sibling *s;    /* the sibling; if both objects have it, the one in `into` */
    const kvi_sibling *twin; /* the sibling of `from` if both have it, otherwise equal to s */
} step;

static inline bool next_step(const kvi_object *into, const kvi_object *from, uint32_t *i,
                             uint32_t *j, step *out)
{
    if (*i == into->count && *j == from->count)
        return false;
    if (*i == into->count)
        out->side = 1;
    else if (*j == from->count)
        out->side = -1;
    else
        out->side = kvi_dot_cmp(&into->siblings[*i].dot, &from->siblings[*j].dot);
    out->s = out->side > 0 ? &from->siblings[*j] : &into->siblings[*i];
    out->twin = out->side == 0 ? &from->siblings[*j] : out->s;
    *i += out->side <= 0;
    *j += out->side >= 0;
    return true;
}

/* Returns whether the sibling at merge step t survives the merge, and adds the resulting
 * kvi_object_merged bits to *merged. */
static inline bool survives(const kvi_object *into, const kvi_object *from, const step *t,
                            unsigned *merged)
{
    bool ours = t->side < 0, replaced;

    if (t->side == 0)
        return true;
    replaced = kvi_vv_covers(ours ? &from->seen : &into->seen, &t->s->dot);
    *merged |= ours == replaced ? KVI_MERGE_GAINED : KVI_MERGE_AHEAD;
    return !replaced;
}

/* A dot identifies one write. If it has two different contents, it was issued twice or one copy is
 * damaged. Neither may be dropped silently. */
KVI_NOINLINE static int check_same(const kvi_sibling *a, const kvi_sibling *b)
{
    if (a->flags == b->flags && a->expires_ms == b->expires_ms && a->written_ms == b->written_ms &&
        kvi_slice_eq(a->value, b->value))
        return KV_OK;
    return kvi_error_set(KV_ECORRUPT, "two replicas have different contents for the same version");
}

static unsigned compare_seen(const kvi_object *into, const kvi_object *from)
{
    switch (kvi_vv_compare(&into->seen, &from->seen)) {
    case KVI_VV_BEFORE:
        return KVI_MERGE_GAINED;
    case KVI_VV_AFTER:
        return KVI_MERGE_AHEAD;
    case KVI_VV_CONCURRENT:
        return KVI_MERGE_GAINED | KVI_MERGE_AHEAD;
    case KVI_VV_EQUAL:
    default:
        return 0;
    }
}

/* Copies the siblings that survive the merge to out, in order. out is empty and has space for
 * them. */
static void collect(const kvi_object *into, const kvi_object *from, kvi_object *out)
{
    unsigned merged = 0;
    uint32_t i = 0, j = 0;
    step t;

    while (next_step(into, from, &i, &j, &t))
        if (survives(into, from, &t, &merged)) {
            KVI_ASSERT(out->count < out->cap);
            out->siblings[out->count++] = *t.s;
        }
}

int kvi_object_copy(kvi_object *into, const kvi_object *from)
{
    int err = kvi_object_reserve(into, from->count);

    if (!err)
        err = kvi_vv_copy(&into->seen, &from->seen);
    if (err)
        return err;
    for (uint32_t i = 0; i < from->count; i++)
        into->siblings[i] = from->siblings[i];
    into->count = from->count;
    into->lww = from->lww;
    return KV_OK;
}

KVI_NOINLINE static int combine(kvi_object *into, const kvi_object *from, uint32_t count)
{
    kvi_object result;
    int err;

    kvi_object_init(&result, into->mem);
    err = kvi_object_reserve(&result, count);
    if (!err) {
        collect(into, from, &result);
        err = kvi_vv_merge(&into->seen, &from->seen);
    }
    if (err) {
        kvi_object_deinit(&result);
        return err;
    }
    if (!into->in_room)
        kvi_mem_free(into->mem, into->siblings);
    into->in_room = false;
    into->siblings = result.siblings;
    into->count = result.count;
    into->cap = result.cap;
    return KV_OK;
}

static int merge_siblings(kvi_object *into, const kvi_object *from, unsigned *out)
{
    unsigned merged = compare_seen(into, from);
    uint32_t i = 0, j = 0, count = 0;
    step t;
    int err = KV_OK;

    while (next_step(into, from, &i, &j, &t)) {
        err = t.side == 0 ? check_same(t.s, t.twin) : KV_OK;
        if (err)
            return err;
        count += survives(into, from, &t, &merged);
    }
    /* The result equals `from`, unless `into` has something that `from` lacks. */
    if (merged & KVI_MERGE_GAINED)
        err = merged & KVI_MERGE_AHEAD ? combine(into, from, count) : kvi_object_copy(into, from);
    if (!err)
        *out = merged;
    return err;
}

static int merge_stamped(kvi_object *into, const kvi_object *from, unsigned *out)
{
    int c, err;

    KVI_ASSERT(into->count == 1 && from->count == 1);
    c = kvi_object_lww_cmp(&into->siblings[0].dot, &from->siblings[0].dot);
    if (c == 0) {
        err = check_same(&into->siblings[0], &from->siblings[0]);
        if (err)
            return err;
    }
    if (c < 0)
        into->siblings[0] = from->siblings[0];
    *out = 0;
    if (c != 0)
        *out = c < 0 ? KVI_MERGE_GAINED : KVI_MERGE_AHEAD;
    return KV_OK;
}

int kvi_object_merge(kvi_object *into, const kvi_object *from, unsigned *out)
{
    int err;

    if (kvi_object_empty(from)) {
        *out = kvi_object_empty(into) ? 0 : KVI_MERGE_AHEAD;
        return KV_OK;
    }
    if (kvi_object_empty(into)) {
        err = kvi_object_copy(into, from);
        if (!err)
            *out = KVI_MERGE_GAINED;
        return err;
    }
    if (into->lww != from->lww)
        return kvi_error_set(KV_ECORRUPT, "one replica has timestamps for this key, another has "
                                          "version vectors: the keyspace has two policies");
    return into->lww ? merge_stamped(into, from, out) : merge_siblings(into, from, out);
}

bool kvi_object_replaces(const kvi_object *from, const kvi_object *into)
{
    if (kvi_object_empty(into))
        return !kvi_object_empty(from);
    if (into->lww || from->lww)
        return into->lww && from->lww && from->count > 0 &&
               kvi_object_lww_cmp(&into->siblings[0].dot, &from->siblings[0].dot) < 0;
    for (uint32_t i = 0; i < from->count; i++)
        if (kvi_vv_covers(&into->seen, &from->siblings[i].dot))
            return false;
    return kvi_vv_compare(&into->seen, &from->seen) == KVI_VV_BEFORE;
}

int kvi_object_merge_encoded(kvi_object *into, kvi_slice from, unsigned *out)
{
    kvi_object decoded;
    int err;

    kvi_object_init(&decoded, into->mem);
    err = kvi_object_decode(&decoded, from);
    if (!err)
        err = kvi_object_merge(into, &decoded, out);
    kvi_object_deinit(&decoded);
    return err;
}
