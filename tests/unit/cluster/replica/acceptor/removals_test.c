/* The notes on registers that a collection may have removed (replica/acceptor/removals.h). */
#include <criterion/criterion.h>

#include "cluster/replica/acceptor/removals.h"
#include "support/check.h"
#include "support/replica.h"

#define TOKEN       UINT64_C(0)
#define OTHER_TOKEN UINT64_MAX /* of another partition */

static kvt_replica t;
static kvi_generations generations;
static kvi_removals removals;

static void begin(void)
{
    kvt_replica_start(&t, 1);
    kvi_generations_init(&generations, &t.fx.mem, NULL, &t.fx.cluster);
    kvi_removals_init(&removals, &generations);
}

static void end(void)
{
    kvi_removals_deinit(&removals);
    kvi_generations_deinit(&generations);
    kvt_replica_end(&t);
}

#define REMOVALS_TEST(name) Test(replica_removals, name, .init = begin, .fini = end)

static void collect(uint64_t token, uint64_t generation)
{
    uint32_t range = kvi_ring_range(t.fx.cluster.ring, token);

    kvi_removals_prepare(&removals, range);
    OK(kvi_generations_raise(&generations, range, generation));
}

REMOVALS_TEST(an_earlier_session_may_have_removed_anything_before_its_generation)
{
    OK(kvi_generations_raise(&generations, kvi_ring_range(t.fx.cluster.ring, TOKEN), 3));
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 1), kvi_register_first_of(3));
    collect(TOKEN, 4);
    collect(TOKEN, 5);
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 1), kvi_register_first_of(3));
}

REMOVALS_TEST(a_note_concerns_one_key_until_there_are_too_many)
{
    collect(TOKEN, 1);
    collect(OTHER_TOKEN, 1);
    for (uint64_t hash = 1; hash <= KVI_REMOVALS_KEYS_MAX; hash++)
        OK(kvi_removals_note(&removals, TOKEN, hash, hash == 7 ? 90 : 20));
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 7), 90);
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 0), 0);
    OK(kvi_removals_note(&removals, TOKEN, KVI_REMOVALS_KEYS_MAX + 1, 30));
    cr_assert_eq(kvi_map_count(&removals.keys), 1);
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 7), 90);
    cr_assert_eq(kvi_removals_bound(&removals, TOKEN, 0), 90);
    cr_assert_eq(kvi_removals_bound(&removals, OTHER_TOKEN, 0), 0);
}

Test(replica_removals, the_vote_of_an_older_node_tells_nothing)
{
    cr_assert_eq(kvi_removals_reported(12), UINT64_MAX);
    cr_assert_eq(kvi_removals_reported(KVI_REMOVALS_REPORTED | 12), 12);
}
