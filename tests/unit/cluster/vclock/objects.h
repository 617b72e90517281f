/* Dots, siblings and objects for the tests of vclock. */
#ifndef KVT_UNIT_VCLOCK_OBJECTS_H
#define KVT_UNIT_VCLOCK_OBJECTS_H

#include <criterion/criterion.h>

#include <string.h>

#include "cluster/vclock/object.h"
#include "support/check.h"
#include "support/failmem.h"
#include "support/rng.h"
#include "system/base/error.h"

static inline kvi_dot dot_of(uint64_t session_id, uint64_t birth, uint64_t counter)
{
    kvi_dot dot = {{session_id, birth}, counter};

    return dot;
}

/* Makes a sibling. text NULL: a tombstone. */
static inline kvi_sibling sibling_of(kvi_dot dot, const char *text)
{
    kvi_sibling s = {.dot = dot, .written_ms = 1000};

    if (text)
        s.value = kvi_slice_of(text, strlen(text));
    else
        s.flags = KVI_SIBLING_TOMBSTONE;
    return s;
}

static inline void put_text(kvi_object *o, const kvi_vv *context, kvi_dot dot, const char *text)
{
    kvi_sibling s = sibling_of(dot, text);

    OK(kvi_object_put(o, context, &s));
}

/* Requires that o has exactly this sibling at this index. */
static inline void has(const kvi_object *o, uint32_t at, kvi_dot dot, const char *text)
{
    cr_assert_lt(at, o->count);
    cr_assert(kvi_dot_eq(&o->siblings[at].dot, &dot));
    cr_assert_eq(o->siblings[at].flags, text ? 0 : KVI_SIBLING_TOMBSTONE);
    cr_assert(kvi_slice_eq(o->siblings[at].value, kvi_slice_of(text, text ? strlen(text) : 0)));
}

/* Returns a dot that o has not seen: the next one of its first actor, or that of a new actor. */
static inline kvi_dot next_dot(kvt_rng *rng, const kvi_object *o, uint64_t session_id,
                               uint64_t *births)
{
    if (o->seen.count == 0 || kvt_rng_below(rng, 3) > 0)
        return dot_of(session_id, ++*births, 1);
    return (kvi_dot){o->seen.entries[0].actor, o->seen.entries[0].counter + ++*births};
}

/* Fills o, which must be empty, with a random object. Its values are constants. */
static inline void put_random(kvt_rng *rng, kvi_object *o, bool lww)
{
    static const char *const texts[] = {"", "x", "some value", NULL};
    uint64_t births = kvt_rng_below(rng, 200);
    uint64_t puts = 1 + kvt_rng_below(rng, lww ? 3 : 12);

    o->lww = lww;
    for (uint64_t i = 0; i < puts; i++) {
        uint64_t session_id = kvt_rng_below(rng, 3) + (kvt_rng_below(rng, 2) ? UINT64_MAX - 5 : 0);
        uint64_t stamp = kvi_object_empty(o) || !lww ? 0 : kvi_object_max_stamp(o, NULL);
        kvi_dot dot = lww ? dot_of(session_id, 0, stamp + 1 + kvt_rng_below(rng, 1000))
                          : next_dot(rng, o, session_id, &births);
        kvi_sibling s = sibling_of(dot, texts[kvt_rng_below(rng, 4)]);

        if (!s.flags && kvt_rng_below(rng, 3) == 0)
            s.expires_ms = (int64_t)(kvt_rng_next(rng) >> (1 + kvt_rng_below(rng, 60)));
        s.written_ms = (int64_t)kvt_rng_next(rng) >> kvt_rng_below(rng, 60);
        OK(kvi_object_put(o, kvt_rng_below(rng, 4) == 0 ? &o->seen : NULL, &s));
    }
}

#endif
