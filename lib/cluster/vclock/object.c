/*
 * The stored object: initialization, puts and reads; see the header for the contract.
 */
#include "cluster/vclock/object.h"

#include <string.h>

#include "cluster/vclock/object_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

void kvi_object_clear(kvi_object *o)
{
    kvi_vv_clear(&o->seen);
    o->lww = false;
    o->count = 0;
}

int kvi_object_grow(kvi_object *o, size_t count)
{
    kvi_sibling *siblings;

    if (count > KVI_OBJECT_SIBLINGS_MAX)
        return kvi_error_set(
            KV_ETOOBIG,
            "the key has %zu siblings, more than the fixed limit of %u: write it with a "
            "context that covers them",
            count, KVI_OBJECT_SIBLINGS_MAX);
    siblings = o->siblings && !o->in_room
                   ? kvi_mem_resize(o->mem, o->siblings, count * sizeof *siblings)
                   : kvi_mem_alloc(o->mem, count * sizeof *siblings);
    if (!siblings)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu siblings", count);
    if (o->in_room && o->siblings && o->count > 0)
        siblings[0] = o->siblings[0];
    o->in_room = false;
    o->siblings = siblings;
    o->cap = (uint32_t)count;
    return KV_OK;
}

/* --- writing ---------------------------------------------------------------------------------- */

static uint64_t greatest(const kvi_vv *seen, const kvi_vv *context, const kvi_actor *actor)
{
    uint64_t counter = kvi_vv_get(seen, actor);

    return context && context != seen ? kvi_max_u64(counter, kvi_vv_get(context, actor)) : counter;
}

uint64_t kvi_object_max_stamp(const kvi_object *o, const kvi_vv *context)
{
    uint64_t stamp = 0;

    KVI_ASSERT(o->lww || kvi_object_empty(o));
    for (uint32_t i = 0; i < o->count; i++)
        stamp = kvi_max_u64(stamp, o->siblings[i].dot.counter);
    for (uint32_t i = 0; context && i < context->count; i++)
        stamp = kvi_max_u64(stamp, context->entries[i].counter);
    return stamp;
}

static int put_stamped(kvi_object *o, const kvi_sibling *s)
{
    kvi_sibling fresh = *s; /* copied, because s may point into o */
    int err;

    KVI_ASSERT(o->count == 0 || kvi_object_lww_cmp(&o->siblings[0].dot, &s->dot) < 0);
    err = kvi_object_reserve(o, 1);
    if (err)
        return err;
    o->siblings[0] = fresh;
    o->count = 1;
    return KV_OK;
}

/* Drops the siblings that context covers, and inserts s in order. The caller has reserved the
 * memory. */
static void replace(kvi_object *o, const kvi_vv *context, const kvi_sibling *s)
{
    uint32_t kept = 0, at;

    for (uint32_t i = 0; context != &o->seen && i < o->count; i++)
        if (!context || !kvi_vv_covers(context, &o->siblings[i].dot))
            o->siblings[kept++] = o->siblings[i];
    for (at = kept; at > 0 && kvi_dot_cmp(&o->siblings[at - 1].dot, &s->dot) > 0; at--)
        o->siblings[at] = o->siblings[at - 1];
    o->siblings[at] = *s;
    o->count = kept + 1;
}

/* Returns the number of siblings that a put with this context keeps. */
static uint32_t count_uncovered(const kvi_object *o, const kvi_vv *context)
{
    uint32_t count = 0;

    for (uint32_t i = 0; context != &o->seen && i < o->count; i++)
        count += !context || !kvi_vv_covers(context, &o->siblings[i].dot);
    return count;
}

/* Reserves memory for the result of a put. is_new says that the actor of the put's dot is in
 * neither o->seen nor the context. */
static int reserve_for_put(kvi_object *o, const kvi_vv *context, bool is_new)
{
    size_t actors = o->seen.count, kept = count_uncovered(o, context);
    int err;

    if (context && context != &o->seen)
        actors = kvi_vv_count_both(&o->seen, context);
    err = kvi_vv_reserve(&o->seen, actors + is_new);
    return err ? err : kvi_object_reserve(o, kept + 1);
}

int kvi_object_put(kvi_object *o, const kvi_vv *context, const kvi_sibling *s)
{
    uint64_t before;
    int err;

    KVI_ASSERT(s->dot.counter > 0 && s->expires_ms >= 0);
    KVI_ASSERT((s->flags & ~(unsigned)KVI_SIBLING_TOMBSTONE) == 0);
    KVI_ASSERT(s->flags == 0 || (s->value.len == 0 && s->expires_ms == 0));
    if (o->lww)
        return put_stamped(o, s);
    before = greatest(&o->seen, context, &s->dot.actor);
    KVI_ASSERT(before < s->dot.counter);
    err = reserve_for_put(o, context, before == 0);
    if (err)
        return err;
    replace(o, context, s);
    if (context)
        err = kvi_vv_merge(&o->seen, context);
    if (!err)
        err = kvi_vv_add_dot(&o->seen, &s->dot);
    KVI_ASSERT(!err); /* the space was reserved */
    return KV_OK;
}

/* Returns the highest counter of actor among the siblings, or 0 if it has none. */
static uint64_t held_of(const kvi_object *o, const kvi_actor *actor)
{
    uint64_t counter = 0;

    for (uint32_t i = 0; i < o->count; i++)
        if (kvi_actor_cmp(&o->siblings[i].dot.actor, actor) == 0)
            counter = kvi_max_u64(counter, o->siblings[i].dot.counter);
    return counter;
}

uint32_t kvi_object_count_prunable_actors(const kvi_object *o)
{
    uint32_t replaced = 0;

    for (uint32_t i = 0; i < o->seen.count; i++)
        replaced += held_of(o, &o->seen.entries[i].actor) == 0;
    return replaced;
}

void kvi_object_prune_actors(kvi_object *o)
{
    uint32_t kept = 0;

    /* An object without siblings keeps the actors in its version vector. Otherwise it would become
     * empty, and count as absent. */
    if (o->count == 0)
        return;
    for (uint32_t i = 0; i < o->seen.count; i++)
        if (held_of(o, &o->seen.entries[i].actor) > 0)
            o->seen.entries[kept++] = o->seen.entries[i];
    KVI_ASSERT(kept > 0 || o->lww);
    o->seen.count = kept;
}

static bool is_stripped(const kvi_sibling *s, int64_t until_ms, int64_t lifetime_ms)
{
    return s->expires_ms > 0 && s->expires_ms <= until_ms &&
           (lifetime_ms == INT64_MAX || s->expires_ms - lifetime_ms <= s->written_ms);
}

bool kvi_object_strip(kvi_object *o, int64_t until_ms, int64_t lifetime_ms)
{
    uint32_t before = o->count, kept = 0;

    if (o->lww && o->count > 0) {
        kvi_sibling *s = &o->siblings[0];

        if (!is_stripped(s, until_ms, lifetime_ms) || s->dot.actor.birth & KVI_BIRTH_STRIPPED)
            return false;
        *s = (kvi_sibling){
            .dot = s->dot, .flags = KVI_SIBLING_TOMBSTONE, .written_ms = s->expires_ms};
        s->dot.actor.birth |= KVI_BIRTH_STRIPPED;
        return true;
    }
    for (uint32_t i = 0; i < o->count; i++)
        if (!is_stripped(&o->siblings[i], until_ms, lifetime_ms))
            o->siblings[kept++] = o->siblings[i];
    o->count = kept;
    return kept < before;
}

int kvi_object_context(const kvi_object *o, kvi_vv *context)
{
    const kvi_vv seen = kvi_object_borrow_context(o);

    return kvi_vv_copy(context, &seen);
}

/* --- reading ---------------------------------------------------------------------------------- */

const kvi_sibling *kvi_object_next_value(const kvi_object *o, int64_t now_ms, uint32_t *at)
{
    while (*at < o->count) {
        const kvi_sibling *s = &o->siblings[(*at)++];

        if (kvi_sibling_live(s, now_ms))
            return s;
    }
    return NULL;
}

bool kvi_object_has_distinct_values(const kvi_object *o, int64_t now_ms)
{
    uint32_t at = 0;
    const kvi_sibling *first = kvi_object_next_value(o, now_ms, &at), *s;

    do
        s = kvi_object_next_value(o, now_ms, &at);
    while (s && kvi_slice_eq(s->value, first->value));
    return s != NULL;
}

const kvi_sibling *kvi_object_find(const kvi_object *o, const kvi_dot *dot)
{
    uint32_t lo = 0, hi = o->count;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;
        int c = kvi_dot_cmp(&o->siblings[mid].dot, dot);

        if (c == 0)
            return &o->siblings[mid];
        if (c < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    return NULL;
}
