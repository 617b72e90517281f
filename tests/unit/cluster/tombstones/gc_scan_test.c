/* lib/cluster/tombstones/gc_scan.c: when a deleted key may be removed. */
#include "cluster/tombstones/gc_scan.h"

#include <criterion/criterion.h>

#include "cluster/vclock/hlc.h"

#define NOW     INT64_C(1700000000000)
#define YEAR_MS (365 * KVI_DAY_MS)

static bool ripe(bool lww, int64_t stamp_ms, int64_t at_ms)
{
    kvi_sibling s = {.flags = KVI_SIBLING_TOMBSTONE, .written_ms = NOW};
    kvi_object o;
    kvi_mem mem;
    bool is;

    kvi_mem_init(&mem, NULL);
    kvi_object_init(&o, &mem);
    o.lww = lww;
    s.dot = (kvi_dot){{1, 0}, lww ? (uint64_t)stamp_ms << KVI_HLC_LOGICAL_BITS : 1};
    cr_assert_eq(kvi_object_put(&o, NULL, &s), KV_OK);
    is = kvi_gc_is_removable(&o, at_ms);
    kvi_object_deinit(&o);
    return is;
}

Test(tombstones_gc_scan, a_tombstone_goes_when_it_is_old_enough)
{
    cr_assert_not(ripe(false, 0, NOW + KVI_GC_GRACE_MS - 1));
    cr_assert(ripe(false, 0, NOW + KVI_GC_GRACE_MS));
    cr_assert(ripe(true, NOW, NOW + KVI_GC_GRACE_MS));
}

/* The tombstone has the stamp of a clock that is ahead. If it was removed now, a later put would
 * get a lower stamp, and would lose against a copy of the tombstone that a crash has left. */
Test(tombstones_gc_scan, tombstone_with_a_future_stamp_stays_until_then)
{
    cr_assert_not(ripe(true, NOW + YEAR_MS, NOW + KVI_GC_GRACE_MS));
    cr_assert_not(ripe(true, NOW + YEAR_MS, NOW + YEAR_MS));
    cr_assert(ripe(true, NOW + YEAR_MS, NOW + YEAR_MS + KVI_GC_GRACE_MS));
}
