/*
 * Reverse iteration and range deletes within a hash tag, beside members of the last release. The
 * test is a client of today.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/check.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS 3u
#define CLIENT  MEMBERS /* only has the address of the test's client */

static const kv_range TAG = {.size = sizeof TAG, .prefix = {"{t}", 3}};

static bool has_all_replicas(procs *m, void *client)
{
    const kv_op op = {.size = sizeof op, .w = KV_ALL, .flags = KV_PRIMARIES_ONLY | KV_OVERWRITE};
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_result result = KV_RESULT_INIT;
    bool all = kv_put(client, "first", 5, "", 0, &op, &result) == KV_OK && result.acks == MEMBERS;

    (void)m;
    kv_result_free(&result);
    return all && kv_ring_progress(client, NULL, &status) == KV_OK &&
           status.stage == KV_RING_SETTLED;
}

/* Lists the last bytes of the keys in `text`. Returns the code that has ended the iteration. */
static int list_keys(kv *db, int (*move)(kv_iter *, kv_entry *), char text[8])
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    int err;

    memset(text, 0, 8);
    OK(kv_iter_open(db, &TAG, &it));
    for (size_t len = 0; (err = move(it, &e)) == KV_OK && len < 7; len++)
        text[len] = ((const char *)e.key.data)[3];
    kv_iter_close(it);
    return err;
}

/* Puts the keys a to e, deletes b and c by a range, and lists the rest in both directions. */
static void delete_a_range(kv *db)
{
    const kv_range range = {
        .size = sizeof range, .prefix = TAG.prefix, .from = {"{t}b", 4}, .to = {"{t}d", 4}};
    const kv_op op = {.size = sizeof op, .timeout_ms = PROCS_PATIENCE_MS};
    char key[] = "{t}a", text[8];

    for (; key[3] <= 'e'; key[3]++)
        OK(kv_put(db, key, 4, "", 0, &op, NULL));
    OK(kv_delete_range(db, &range, &op, NULL));
    cr_assert_eq(list_keys(db, kv_iter_next, text), KV_ENOTFOUND, "%s", kv_error_detail());
    cr_assert_str_eq(text, "ade");
    cr_assert_eq(list_keys(db, kv_iter_prev, text), KV_ENOTFOUND, "%s", kv_error_detail());
    cr_assert_str_eq(text, "eda");
}

/* Two of the three replicas run the release, so each page needs one of them. */
TEST(a_hash_tag_beside_the_last_release)
{
    const kv_policy strong = {.size = sizeof strong, .mode = KV_STRONG};
    procs *m = procs_new(CLIENT + 1);
    const char *seed = m->nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv *db, *registers;

    m->nodes[1].release = m->nodes[2].release = LAST;
    for (unsigned i = 0; i < MEMBERS; i++)
        procs_open(m, i);
    procs_meet(m, MEMBERS);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[CLIENT].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = PROCS_PATIENCE_MS;
    OK(kv_open(NULL, &o, &db));
    procs_until(m, has_all_replicas, db, "each member is a replica");
    delete_a_range(db);
    OK(kv_space(db, "strong", &strong, &registers));
    delete_a_range(registers);
    cr_assert_eq(procs_statistics(m, 2).received_malformed, 0);
    OK(kv_close(registers));
    OK(kv_close(db));
    procs_free(m);
}
