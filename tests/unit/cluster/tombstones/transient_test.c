/* lib/cluster/tombstones/transient.c: the test of an encoded object agrees with its fields. */
#include "cluster/tombstones/transient.h"

#include "cluster/vclock/object.h"
#include "support/check.h"
#include "support/rng.h"

/* Returns a number above 0 whose encoding has any length, and may begin with seven zero bits. */
static uint64_t any_number(kvt_rng *r)
{
    return UINT64_C(1) << kvt_rng_below(r, 62);
}

static void put_any(kvi_object *o, kvt_rng *r, uint64_t session_id)
{
    static const uint8_t value[300];
    uint64_t kind = kvt_rng_below(r, 8);
    kvi_sibling s = {.dot.actor.session_id = session_id};

    s.dot.actor.birth = any_number(r);
    s.dot.counter = any_number(r);
    s.written_ms = (int64_t)any_number(r);
    s.flags = kind == 0 ? KVI_SIBLING_TOMBSTONE : 0;
    s.expires_ms = kind == 1 ? (int64_t)any_number(r) : 0;
    s.value = kvi_slice_of(value, kind == 0 ? 0 : (size_t)kvt_rng_below(r, sizeof value));
    OK(kvi_object_put(o, kvt_rng_below(r, 2) ? &o->seen : NULL, &s));
}

Test(tombstones_transient, encoded_object_is_judged_by_its_fields)
{
    kvi_mem mem;
    kvt_rng r;

    kvi_mem_init(&mem, NULL);
    kvt_rng_init(&r, 1);
    cr_assert_not(kvi_transient_is(kvi_slice_of(NULL, 0)));
    for (unsigned round = 0; round < 2000; round++) {
        bool transient;
        kvi_object o;
        kvi_buf bytes;

        kvi_object_init(&o, &mem);
        kvi_buf_init(&bytes, &mem);
        o.lww = round % 4 == 0;
        for (uint64_t left = o.lww ? 1 : kvt_rng_below(&r, 11); left > 0; left--)
            put_any(&o, &r, left);
        transient = o.count == 0 || o.seen.count >= KVI_GC_PRUNE_ACTORS ||
                    kvi_object_values(&o, INT64_MAX) < o.count;
        OK(kvi_object_encode(&o, &bytes));
        cr_assert_eq(kvi_transient_is(kvi_buf_slice(&bytes)), transient, "round %u", round);
        bytes.len = 1 + (size_t)kvt_rng_below(&r, bytes.len);
        cr_assert(kvi_transient_is(kvi_buf_slice(&bytes)) || !transient);
        kvi_buf_deinit(&bytes);
        kvi_object_deinit(&o);
    }
}
