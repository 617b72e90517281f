/*
 * The members of a KV_SERIALIZABLE cluster change: nodes join, leave, lose their disks, or are
 * refused for their mode. No acknowledged write is lost, and writes go on while a majority runs.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include "sim/cluster/serializable/operated.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"

#define WORTH  4u
#define NOBODY OPERATED_MACHINES
#define SECOND OPERATED_SECOND

#define SEEDED_TEST(name)              \
    static void name(uint64_t seed);   \
    Test(serializable_members, name)   \
    {                                  \
        kvt_each_seed(WORTH, 3, name); \
    }                                  \
    static void name(uint64_t seed)

static kvt_operated fixture, *const w = &fixture;

static void form(uint64_t seed, unsigned count)
{
    kvt_operated_begin(w, seed);
    kvt_operated_form(w, count);
}

static void leave(unsigned machine)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 60000;
    MUST(w, kv_leave(w->db[machine], &op));
    kvt_operated_close(w, machine);
}

/* Returns the health, and in *member the report on one node. */
static kv_health health_at(unsigned machine, uint64_t node, kv_member *member)
{
    kv_member members[OPERATED_MACHINES];
    kv_health health = KV_HEALTH_INIT;
    size_t count = OPERATED_MACHINES;

    (void)kvt_members(w->db[machine], members, count);
    MUST(w, kv_cluster_health(w->db[machine], NULL, &health, members, &count));
    for (size_t i = 0; i < count; i++)
        if (members[i].node == node)
            *member = members[i];
    return health;
}

SEEDED_TEST(all_members_are_replaced_one_by_one)
{
    form(seed, 3);
    for (unsigned i = 0; i < 3; i++) {
        MUST(w, kvt_operated_open(w, 3 + i, 0));
        kvt_operated_settle(w, 4, i + 1);
        kvt_operated_check(w);
        leave(i);
        kvt_operated_settle(w, 3, i + 1);
        kvt_operated_check(w);
    }
    kvt_operated_end(w);
}

SEEDED_TEST(one_member_grows_to_five_voters_and_shrinks_again)
{
    kvt_operated_begin(w, seed);
    w->policy.n = 1;
    kvt_operated_form(w, 1);
    for (unsigned i = 1; i < 5; i++)
        MUST(w, kvt_operated_open(w, i, 0));
    kvt_operated_settle(w, 5, 0);
    w->policy.n = 5;
    kvt_operated_change(
        w, 1, (kv_ring_change){.what = KV_RING_POLICY, .space = "", .policy = &w->policy});
    kvt_operated_settle(w, 5, 2);
    kvt_operated_crash(w, 0);
    kvt_operated_crash(w, 1);
    kvt_operated_check(w);
    MUST(w, kvt_operated_open(w, 0, 0));
    MUST(w, kvt_operated_open(w, 1, 0));
    for (unsigned i = 0; i < 4; i++) {
        kvt_operated_settle(w, 5 - i, 4);
        leave(i);
    }
    kvt_operated_check(w);
    kvt_operated_end(w);
}

/* As a voter without a copy, the newcomer could not stand in for the member that then fails. */
SEEDED_TEST(a_newcomer_gets_its_weight_only_with_a_whole_copy)
{
    kv_member members[4];
    unsigned weighted = 0;

    form(seed, 3);
    for (unsigned i = 0; i < 100; i++)
        kvt_operated_write(w, i % 3);
    MUST(w, kvt_operated_open(w, 3, 0));
    for (unsigned ms = 0; weighted < 4; ms++) {
        kv_ring_status status = KV_RING_STATUS_INIT;
        size_t count = kvt_members(w->db[0], members, 4);

        REQUIRE(w, ms < 60000, "the newcomer gets no weight");
        MUST(w, kv_ring_progress(w->db[0], NULL, &status));
        if (status.stage == KV_RING_MOVING || status.stage == KV_RING_TURNED)
            REQUIRE(w,
                    kvt_operated_stats(w, 3).waits_for != KV_WAITS_FOR_COPY &&
                        kvt_operated_stats(w, 3).last_commit > 0,
                    "the plan has begun before the copy");
        weighted = 0;
        for (size_t i = 0; i < count; i++)
            weighted += members[i].weight > 0;
        kv_sim_run(w->sim, SECOND / 1000);
    }
    kvt_operated_check(w);
    kvt_operated_end(w);
}

SEEDED_TEST(a_node_with_an_empty_disk_takes_the_place_of_its_predecessor)
{
    form(seed, 3);
    for (unsigned i = 0; i < 3; i++) {
        uint64_t node = kvt_operated_id(w, i);
        kv_member member = KV_MEMBER_INIT;

        kvt_operated_crash(w, i);
        MUST(w, kv_sim_wipe(w->sim, i));
        kvt_operated_check(w);
        kv_sim_run(w->sim, 20 * SECOND);
        MUST(w, kv_ring_lose(w->db[(i + 1) % 3], node, NULL));
        MUST(w, kvt_operated_open(w, i, 0));
        kv_sim_run(w->sim, 5 * SECOND);
        kvt_operated_settle(w, 3, (i + 1) % 3);
        REQUIRE(w, health_at(i, 0, &member).problems == 0, "%s", health_at(i, 0, &member).why);
        kvt_operated_check(w);
    }
    kvt_operated_end(w);
}

/* With n = 1 the lost member may be the only voter. Each other member has a copy all the same. */
SEEDED_TEST(members_that_do_not_vote_keep_the_data_of_a_lost_voter)
{
    kv_redundancy left = KV_REDUNDANCY_INIT;
    unsigned lost = (unsigned)(seed % 3), other = (lost + 1) % 3;
    size_t count = 1;
    uint64_t node;

    kvt_operated_begin(w, seed);
    w->policy.n = 1;
    kvt_operated_form(w, 3);
    kvt_operated_check(w);
    kv_sim_run(w->sim, 20 * SECOND);
    node = kvt_operated_id(w, lost);
    kvt_operated_crash(w, lost);
    kv_sim_run(w->sim, 20 * SECOND);
    MUST(w, kv_ring_lose(w->db[other], node, NULL));
    MUST(w, kv_ring_redundancy(w->db[other], NULL, 0, NULL, &left, &count));
    REQUIRE(w, left.replicas == 2 && left.partitions_lost == 0 && left.last_loss_ms == 0,
            "%u replicas, %u partitions lost", left.replicas, left.partitions_lost);
    kvt_operated_change(w, other, (kv_ring_change){.what = KV_RING_REMOVE, .node = node});
    kvt_operated_settle(w, 2, NOBODY);
    kvt_operated_check(w);
    kvt_operated_end(w);
}

SEEDED_TEST(the_health_says_how_far_a_copy_is_behind)
{
    kv_member member = KV_MEMBER_INIT;
    uint64_t node;

    form(seed, 3);
    node = kvt_operated_id(w, 2);
    REQUIRE(w, health_at(0, node, &member).tolerated_failures == 1, "%s",
            health_at(0, node, &member).why);
    for (unsigned i = 0; i < 2; i++) /* the reports are short enough, but no commit is */
        kv_sim_narrow(w->sim, i, 2, 900);
    for (unsigned i = 0; i < 10; i++)
        kvt_operated_write(w, 0);
    (void)health_at(1, node, &member);
    REQUIRE(w, member.answered && member.commits_behind >= 10, "it is %u commits behind",
            (unsigned)member.commits_behind);
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, 30 * SECOND);
    REQUIRE(w, health_at(1, node, &member).problems == 0 && member.commits_behind == 0,
            "it is %u commits behind", (unsigned)member.commits_behind);
    REQUIRE(w, kvt_operated_stats(w, 2).last_commit > 10, "the statistics have no commits");
    kvt_operated_end(w);
}

SEEDED_TEST(a_node_of_another_mode_is_refused_with_the_reason)
{
    for (uint8_t mode = KV_AP; mode <= KV_STRONG; mode++) {
        form(seed, 3);
        w->policy.mode = mode;
        MUST(w, kvt_operated_open(w, 3, 0));
        FAILS(kv_put(w->db[3], "a", 1, "b", 1, NULL, NULL), KV_EUNAVAILABLE, "this node does not");
        REQUIRE(w, kvt_operated_stats(w, 0).members == 3, "it was admitted");
        kvt_operated_close(w, 3);
        kvt_operated_close(w, 2);
        FAILS(kvt_operated_open(w, 2, 0), KV_ECONFLICT, "KV_SERIALIZABLE");
        kvt_operated_end(w);

        kvt_operated_begin(w, seed);
        w->policy.mode = mode;
        w->policy.n = 1;
        w->options.start = KV_CREATE;
        MUST(w, kvt_operated_open(w, 0, 0));
        kv_sim_run(w->sim, 10 * SECOND);
        MUST(w, kv_put(w->db[0], "a", 1, "b", 1, NULL, NULL));
        w->policy.mode = KV_SERIALIZABLE;
        MUST(w, kvt_operated_open(w, 1, 0));
        FAILS(kv_put(w->db[1], "a", 1, "b", 1, NULL, NULL), KV_EUNAVAILABLE, "cluster does not");
        REQUIRE(w, kvt_operated_stats(w, 0).members == 1, "it was admitted");
        kvt_operated_close(w, 0);
        FAILS(kvt_operated_open(w, 0, 0), KV_ECONFLICT, "KV_SERIALIZABLE");
        kvt_operated_end(w);
    }
}

/* Its puts would expire at other times than those of the other members. */
SEEDED_TEST(a_node_with_another_time_to_live_joins_once_that_is_corrected)
{
    form(seed, 3);
    w->policy.ttl_ms = 1000;
    MUST(w, kvt_operated_open(w, 3, 0));
    FAILS(kv_put(w->db[3], "a", 1, "b", 1, NULL, NULL), KV_EUNAVAILABLE, "ttl_ms (stored 0");
    kvt_operated_close(w, 3);
    w->policy.ttl_ms = 0;
    MUST(w, kvt_operated_open(w, 3, 0));
    kvt_operated_settle(w, 4, 0);
    kvt_operated_check(w);
    kvt_operated_end(w);
}

SEEDED_TEST(a_client_administers_the_cluster)
{
    kv_member member = KV_MEMBER_INIT;
    size_t count = 0;

    form(seed, 3);
    w->options.policy = NULL;
    MUST(w, kvt_operated_open(w, 3, KV_CLIENT));
    REQUIRE(w, health_at(3, 0, &member).answered == 3, "%s", health_at(3, 0, &member).why);
    kvt_operated_change(
        w, 3,
        (kv_ring_change){.what = KV_RING_WEIGHT, .node = kvt_operated_id(w, 0), .weight = 50});
    kvt_operated_check(w);
    kvt_operated_close(w, 3);
    FAILS(kv_explain(w->db[0], "a", 1, NULL, NULL, &count), KV_ENOTSUP, "has all keys");
    kvt_operated_settle(w, 3, 0);
    kvt_operated_check(w);
    kvt_operated_end(w);
}
