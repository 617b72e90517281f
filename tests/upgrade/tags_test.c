/*
 * Reverse iteration and range deletes within a hash tag, beside members of the releases. Those
 * answer no reverse page, but they serve a range delete. The test is a client of today.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/check.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS   3u
#define CLIENT    MEMBERS /* only has the address of the test's client */
#define SILENT_MS 3000u   /* timeout of the client, for members that ignore a request */

static const kv_range TAG = {.size = sizeof TAG, .prefix = {"{t}", 3}};

static bool has_all_replicas(metal *m, void *client)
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

/* Puts the keys a to e, and deletes b and c by a range. */
static void delete_a_range(kv *db)
{
    const kv_range range = {
        .size = sizeof range, .prefix = TAG.prefix, .from = {"{t}b", 4}, .to = {"{t}d", 4}};
    const kv_op op = {.size = sizeof op, .timeout_ms = METAL_PATIENCE_MS};
    char key[] = "{t}a", text[8];

    for (; key[3] <= 'e'; key[3]++)
        OK(kv_put(db, key, 4, "", 0, &op, NULL));
    OK(kv_delete_range(db, &range, &op, NULL));
    cr_assert_eq(list_keys(db, kv_iter_next, text), KV_ENOTFOUND, "%s", kv_error_detail());
    cr_assert_str_eq(text, "ade");
}

static bool lists_in_reverse(metal *m, void *db)
{
    char text[8];

    (void)m;
    return list_keys(db, kv_iter_prev, text) == KV_ENOTFOUND && strcmp(text, "eda") == 0;
}

/* Two of the three replicas are old at first, so each page needs one of them. */
static void use_a_tag_beside(const char *release, int refusal)
{
    const kv_policy strong = {.size = sizeof strong, .mode = KV_STRONG};
    metal *m = metal_new(CLIENT + 1);
    const char *seed = m->nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv *db, *registers = NULL;
    char text[8];

    m->nodes[1].release = m->nodes[2].release = release;
    for (unsigned i = 0; i < MEMBERS; i++)
        metal_open(m, i);
    metal_meet(m, MEMBERS);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[CLIENT].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = refusal == KV_ENOTSUP ? METAL_PATIENCE_MS : SILENT_MS;
    OK(kv_open(NULL, &o, &db));
    metal_until(m, has_all_replicas, db, "each member is a replica");
    delete_a_range(db);
    if (refusal == KV_ENOTSUP) { /* the first release has no strong keyspaces */
        OK(kv_space(db, "strong", &strong, &registers));
        delete_a_range(registers);
        FAILS(list_keys(registers, kv_iter_prev, text), KV_ENOTSUP, "upgrade it");
    }
    FAILS(list_keys(db, kv_iter_prev, text), refusal, "older version");
    cr_assert(strstr(kv_error_detail(), m->nodes[1].setup.listen) ||
              strstr(kv_error_detail(), m->nodes[2].setup.listen));
    cr_assert_eq(metal_statistics(m, 2).received_malformed, 0);

    metal_close(m, 1);
    m->nodes[1].release = NULL;
    metal_open(m, 1);
    metal_until(m, lists_in_reverse, db, "the two new replicas answer");
    if (registers)
        metal_until(m, lists_in_reverse, registers, "the two new voters answer");
    OK(kv_close(registers));
    OK(kv_close(db));
    metal_free(m);
}

TEST(a_hash_tag_beside_the_first_release)
{
    use_a_tag_beside(FIRST, KV_EUNAVAILABLE);
}

TEST(a_hash_tag_beside_the_second_release)
{
    use_a_tag_beside(SECOND, KV_ENOTSUP);
}

TEST(a_hash_tag_beside_the_fifth_release)
{
    use_a_tag_beside(FIFTH, KV_ENOTSUP);
}
