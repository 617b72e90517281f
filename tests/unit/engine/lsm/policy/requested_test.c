/*
 * The steps of requested compactions (lsm/policy/requested.h).
 */
#include "engine/lsm/policy/requested.h"

#include "engine/lsm/engine.h"
#include "unit/engine/lsm/made_version.h"

#define TABLE UINT64_C(10000)

/* Picks a step for the keys of the first table of three levels, each with eight tables. */
static kvi_lsm_pick step_of(bool wide, uint64_t usual_bytes)
{
    static kvi_lsm l;
    const kvi_lsm_pick_limits limits = {
        .usual_bytes = usual_bytes, .max_bytes = UINT64_MAX, .inputs = UINT32_MAX};
    const kvi_lsm_request r = {.keys = {key_of(0), key_of(5)}, .seq = KVI_SEQ_MAX, .wide = wide};
    kvi_lsm_pick pick = {.level = KVI_LSM_PICK_NONE};

    l.shape = (kvi_lsm_sizes){.table_bytes = TABLE,
                              .merge_tables = 2,
                              .level_tables = 100,
                              .description_bytes = UINT64_MAX};
    kvi_lsm_request_pick(&l, &r, version(), &limits, &pick);
    return pick;
}

Test(lsm_requested, wide_step_reaches_the_last_level_and_takes_neighbours_along, .init = setup,
     .fini = teardown)
{
    for (uint32_t level = LAST; level > LAST - 3; level--)
        for (uint64_t i = 0; i < 8; i++)
            add(level, 10 * i, 10 * i + 9, TABLE);
    ASSERT_PICK(step_of(false, UINT64_MAX), 4, 5, "0000110");
    ASSERT_PICK(step_of(true, UINT64_MAX), 4, LAST, "0000888");
    ASSERT_PICK(step_of(true, 12 * TABLE), 4, LAST, "0000444");
}
