/*
 * The scoreboards and stored answers by which a forwarded write is executed at most once.
 */
#include "cluster/coordinator/upgrade/dedup.h"

#include <criterion/criterion.h>

Test(upgrade_dedup, scoreboard_knows_each_sequence_once)
{
    kvi_dedup *r = NULL;
    kvi_wire_forward_answer kept;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_dedup_new(&mem, &r), KV_OK);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_SEEN);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 3, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 11, 5, 0), KVI_DEDUP_NEW, "another session");
    cr_assert_eq(kvi_dedup_check(r, 2, 10, 5, 0), KVI_DEDUP_NEW, "another origin");
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5 + KVI_DEDUP_NUMBERS - 1, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_SEEN);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 6, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 4, 0), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 3, 0), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, UINT64_C(1) << 40, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, (UINT64_C(1) << 40) - 7, 0), KVI_DEDUP_NEW);
    cr_assert_not(kvi_dedup_find_answer(r, 1, 10, 5, &kept));
    kvi_dedup_keep_answer(
        r, 1, 10, &(kvi_wire_forward_answer){.seq = 5, .acks = 2, .context = {"answer", 6}});
    cr_assert(kvi_dedup_find_answer(r, 1, 10, 5, &kept));
    cr_assert(kept.acks == 2 && kvi_slice_eq(kept.context, kvi_slice_of("answer", 6)));
    for (unsigned i = 0; i < KVI_DEDUP_ANSWERS; i++)
        kvi_dedup_keep_answer(r, 2, 10, &(kvi_wire_forward_answer){.seq = i});
    cr_assert_not(kvi_dedup_find_answer(r, 1, 10, 5, &kept), "the oldest goes first");
    kvi_dedup_free(r);
}

Test(upgrade_dedup, scoreboards_are_bounded_and_forgotten_only_when_quiet)
{
    kvi_dedup *r = NULL;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_dedup_new(&mem, &r), KV_OK);
    for (uint64_t i = 0; i < KVI_DEDUP_ORIGINS; i++)
        cr_assert_eq(kvi_dedup_check(r, i + 1, 10, 1, i), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1u << 30, 10, 1, KVI_DEDUP_QUIET_NS - 1), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1u << 30, 10, 1, KVI_DEDUP_QUIET_NS), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 2, 10, 1, KVI_DEDUP_QUIET_NS), KVI_DEDUP_SEEN);
    kvi_dedup_free(r);
}
