/*
 * One server that grows to three. The layout must be KV_PLACED from the first day. The policy asks
 * for three replicas by default, so each server that joins gets a copy of the data.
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
