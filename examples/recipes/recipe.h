/*
 * Helpers that let the recipes run by themselves: a scratch directory, free addresses, and checks.
 * A real host has its own configuration and error handling instead. kv_recipes(7) explains the
 * recipes.
 */
#ifndef EXAMPLES_RECIPES_RECIPE_H
#define EXAMPLES_RECIPES_RECIPE_H

#include <kv.h>
#include <stdbool.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

/** End the program with status 1 if a call of libkv fails, or a condition does not hold. */
#define MUST(call)        recipe_check((call) == KV_OK, #call, __LINE__)
#define EXPECT(condition) recipe_check((condition), #condition, __LINE__)
void recipe_check(bool holds, const char *text, int line);

/** Begins the message of a failed check, for example with the seed of a simulation. */
extern char recipe_case[96];

/** Changes to a new, empty directory, which is removed when this process exits. Further calls do
 *  nothing. */
void recipe_begin(void);

/** Returns a loopback address with a TCP port that no other program gets. */
const char *recipe_address(void);

/** Returns the options of a node at this address. seed NULL: it creates the cluster. */
kv_options recipe_node(const char *address, const char *const *seed);

/** Returns the time of the monotonic clock. */
int64_t recipe_now_ns(void);

/** Waits until db sees this many members, all alive, keeps no hints, and no data is moving. */
void recipe_await_members(kv *db, size_t count);

typedef struct recipe_key {
    char text[96]; /* ends with a NUL */
    size_t len;
} recipe_key;

/** Formats a key as printf() does. */
[[gnu::format(printf, 1, 2)]] recipe_key recipe_key_of(const char *format, ...);

/** Returns the number of keys with this prefix. */
size_t recipe_count_keys(kv *db, const char *prefix);

/** Write, and expect, the keys "player/0" to "player/99" with this value. */
void recipe_put_players(kv *db, const char *value);
void recipe_expect_players(kv *db, const char *value);

#endif
