/*
 * One server that grows to three. Two things must be right on the first day, because neither can be
 * changed later: the layout is KV_PLACED, and the policy has the replicas that the cluster is to
 * have.
 */
#include <stdio.h>

#include "recipe.h"

static void run_alone(void)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy three = KV_POLICY_INIT;
    kv *db;

    three.n = 3; /* without `listen`, the store serves with the one replica that it has */
    o.layout = KV_PLACED;
    o.policy = &three;
    MUST(kv_open("first", &o, &db));
    recipe_put_players(db, "from the first day");
    MUST(kv_close(db));
}

int main(void)
{
    const char *seed = recipe_address();
    kv_options o = recipe_node(seed, NULL);
    kv *first, *second, *third;

    recipe_begin();
    run_alone();

    MUST(kv_open("first", &o, &first)); /* the same directory, now with an address */
    o = recipe_node(recipe_address(), &seed);
    MUST(kv_open("second", &o, &second));
    o = recipe_node(recipe_address(), &seed);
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
