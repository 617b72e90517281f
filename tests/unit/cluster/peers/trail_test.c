/*
 * Two random trails with a common beginning, against the knowledge of how they were made.
 */
#include "cluster/peers/trail.h"

#include <criterion/criterion.h>

#include "support/rng.h"

#define PART_MAX 12u

typedef struct trail {
    uint8_t bytes[2 * PART_MAX * KVI_WIRE_TRAIL_ENTRY_LEN];
    size_t len;
    uint64_t epoch;
} trail;

static kvi_slice extend(kvt_rng *rng, trail *t, uint64_t count)
{
    for (; count > 0; count--, t->len += KVI_WIRE_TRAIL_ENTRY_LEN) {
        t->epoch += kvt_rng_below(rng, 6) == 0 ? 10 : 1;
        kvi_put_u64(t->bytes + t->len, t->epoch);
        kvi_put_u64(t->bytes + t->len + 8, kvt_rng_next(rng));
    }
    return kvi_slice_of(t->bytes, t->len);
}

Test(peers_trail, a_verdict_is_never_wrong_and_takes_one_exchange)
{
    kvt_rng rng;

    kvt_rng_init(&rng, kvt_env_u64("SEED", 1));
    for (unsigned round = 0; round < 2000; round++) {
        trail a = {.len = 0}, b;
        size_t common = extend(&rng, &a, 1 + kvt_rng_below(&rng, PART_MAX)).len;
        enum kvi_trail_verdict truth;
        kvi_slice own, other;

        b = a;
        own = extend(&rng, &a, round % 3 == 0 ? 0 : kvt_rng_below(&rng, PART_MAX));
        other = extend(&rng, &b, kvt_rng_below(&rng, PART_MAX));
        truth = own.len > common && other.len > common ? KVI_TRAIL_FORKED : KVI_TRAIL_SAME;
        for (uint64_t shown = 0; shown <= a.epoch + 1; shown++) {
            bool whole = round % 2, tells = shown == a.epoch || (whole && shown < a.epoch);
            kvi_wire_history m = kvi_trail_message(other, shown, whole);
            enum kvi_trail_verdict verdict = kvi_trail_judge(own, &m);

            if (verdict != truth && (tells || verdict != KVI_TRAIL_UNKNOWN))
                cr_assert_fail("round %u: verdict %d instead of %d", round, verdict, truth);
        }
    }
}
