/* lib/cluster/tombstones/garbage.c: the pause between two scans of a range. */
#include "cluster/tombstones/garbage.h"

#include <criterion/criterion.h>

/* Returns the scans of a range in a week, if something in it is always ripe. */
static unsigned scans_in_a_week(uint64_t keys, uint64_t bytes, bool paid_off)
{
    kvi_retry rescan = {0};
    unsigned scans = 0;

    for (; rescan.due_ns < 7 * KVI_DAY_NS; scans++)
        (void)kvi_garbage_pause(&rescan, rescan.due_ns, kvi_scan_weight(keys, bytes), paid_off);
    return scans;
}

Test(tombstones_garbage, wasteful_scans_get_rarer_with_their_bytes)
{
    const unsigned most = 7 * KVI_DAY_NS / KVI_GC_SCAN_PAUSE_NS;

    cr_assert_eq(scans_in_a_week(100, 100 << 20, true), most);
    cr_assert_eq(scans_in_a_week(100, 10000, false), most);
    cr_assert_leq(scans_in_a_week(100, 2 << 20, false), 7 * 24 + 7);
    cr_assert_leq(scans_in_a_week(100, 100 << 20, false), 7 + 7);
    cr_assert_geq(scans_in_a_week(100, UINT64_C(100) << 30, false), 7);
}

static bool is_full(void *user)
{
    return user != NULL;
}

Test(tombstones_garbage, full_disk_shortens_the_pause)
{
    static kvi_cluster c = {.now_ns = KVI_GC_SCAN_PAUSE_NS, .refuses_puts = is_full};
    kvi_retry rescan = {0};

    cr_assert(kvi_garbage_pause(&rescan, 0, 1000000, false));
    cr_assert_not(kvi_garbage_has_paused(&rescan, &c));
    c.user = &c;
    cr_assert(kvi_garbage_has_paused(&rescan, &c));
    c.now_ns--;
    cr_assert_not(kvi_garbage_has_paused(&rescan, &c));
}
