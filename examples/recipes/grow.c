/*
 * One server that grows to three. The layout must be KV_PLACED from the first day. The store begins
 * with one replica, and gets three before the other servers join, so that the data moves only once.
 */
#include <stdio.h>

#include "recipe.h"

static void run_alone(void)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.layout = KV_PLACED;
    MUST(kv_open("first", &o, &db));
    recipe_put_players(db, "from the first day");
    MUST(kv_close(db));
}

static void ask_for_three_replicas(kv *db)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    MUST(kv_space_policy(db, &policy));
    policy.n = 3;
    change.what = KV_RING_POLICY;
    change.space = ""; /* the default keyspace; each named one needs a change of its own */
    change.policy = &policy;
    plan.changes = &change;
    plan.change_count = 1;
    MUST(kv_ring_plan(db, &plan, NULL));
    MUST(kv_ring_commit(db, &plan, NULL));
}

int main(void)
{
    const char *seed = recipe_address(), *others[] = {recipe_address(), recipe_address()};
    kv_options o = recipe_node(seed, NULL);
    kv *first, *second, *third;

    recipe_begin();
    run_alone();

    o.seeds = others; /* by these, an old backup of this node learns of the growth */
    o.seed_count = 2;
    MUST(kv_open("first", &o, &first)); /* the same directory, now with an address */
    recipe_await_members(first, 1);
    ask_for_three_replicas(first);
    o = recipe_node(others[0], &seed);
    MUST(kv_open("second", &o, &second));
    o = recipe_node(others[1], &seed);
    MUST(kv_open("third", &o, &third));
    recipe_await_members(first, 3); /* meanwhile the first one serves */
    recipe_await_members(third, 3);

    MUST(kv_close(first));
    recipe_expect_players(third, "from the first day");
    puts("the data survives the first server");
    MUST(kv_close(second));
    MUST(kv_close(third));
    return 0;
}
