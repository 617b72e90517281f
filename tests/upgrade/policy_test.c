/*
 * Changes of a policy beside members, clients and programs of the releases. Those before 0.3.0
 * know no such change. The test makes them as a client of today.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/check.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS      3u
#define OUTSIDER     3u   /* a node that joins later, or a client */
#define ADMIN        4u   /* only has the address of the test's client */
#define NO_ANSWER_MS 200u /* timeout of a read that the members ignore */
#define OLD_KEYS     12u  /* keys that the client of a release uses after the change */

/* Sets up members that pass a policy of n replicas at each start. */
static metal *new_cluster(uint8_t n)
{
    metal *m = metal_new(ADMIN + 1);

    for (unsigned i = 0; i < MEMBERS; i++) {
        m->nodes[i].setup.has_policy = true;
        m->nodes[i].setup.n = n;
        m->nodes[i].setup.table_format_1 = true; /* releases open these directories */
    }
    return m;
}

/* Returns true if no plan is in progress, and the first nodes are the only members with data. */
static bool is_settled(metal *m, void *admin)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_member seen[METAL_MEMBERS_MAX];
    size_t count = metal_members(m, 0, seen), owners = 0;

    for (size_t i = 0; i < count; i++)
        owners += seen[i].partitions > 0;
    return owners == MEMBERS && kv_ring_progress(admin, NULL, &status) == KV_OK &&
           status.stage == KV_RING_SETTLED && status.waiting == 0;
}

/* Starts the members, and returns the test's client. */
static kv *start(metal *m)
{
    const char *seed = m->nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv *admin;

    for (unsigned i = 0; i < MEMBERS; i++)
        metal_open(m, i);
    metal_meet(m, MEMBERS);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[ADMIN].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = METAL_PATIENCE_MS;
    OK(kv_open(NULL, &o, &admin));
    OK(kv_put(admin, "first", 5, "", 0, NULL, NULL));
    metal_until(m, is_settled, admin, "the members have their partitions");
    return admin;
}

static uint8_t replicas_at(kv *admin)
{
    kv_policy policy = KV_POLICY_INIT;

    OK(kv_space_policy(admin, &policy));
    return policy.n;
}

static int propose(kv *admin, uint8_t n)
{
    const kv_policy policy = {.size = sizeof policy, .n = n};
    const kv_ring_change change = {
        .size = sizeof change, .what = KV_RING_POLICY, .space = "", .policy = &policy};
    const kv_op op = {.size = sizeof op, .timeout_ms = METAL_TIMEOUT_MS};
    kv_plan plan = {.size = sizeof plan, .changes = &change, .change_count = 1};
    int err = kv_ring_plan(admin, &plan, &op);

    return err ? err : kv_ring_commit(admin, &plan, &op);
}

/* Repeats the plan, because the voters learn of an upgrade a little later. */
static void change_to(metal *m, kv *admin, uint8_t n)
{
    uint64_t until = metal_now_ms() + METAL_PATIENCE_MS;

    while (propose(admin, n) != KV_OK || replicas_at(admin) != n) {
        cr_assert_lt(metal_now_ms(), until, "%s", kv_error_detail());
        metal_turn(m, 20);
    }
    metal_until(m, is_settled, admin, "the policy is changed");
}

static void restart_as(metal *m, unsigned node, const char *release)
{
    metal_close(m, node);
    m->nodes[node].release = release;
    metal_open(m, node);
    for (unsigned i = 0; i < MEMBERS; i++) {
        metal_sees(m, i, node, KV_MEMBER_ALIVE);
        metal_sees(m, node, i, KV_MEMBER_ALIVE);
    }
}

/* Requires that the release can neither join nor open a member's directory. */
static void keep_out(metal *m, const char *release)
{
    m->nodes[OUTSIDER].release = release;
    metal_open(m, OUTSIDER);
    metal_await_log(m, OUTSIDER, "has a keyspace whose policy was changed");
    metal_close(m, OUTSIDER);
    metal_close(m, 2);
    m->nodes[2].release = release;
    cr_assert_eq(metal_try(m, 2), KV_EFORMAT, "%s", m->nodes[2].open_detail);
    m->nodes[2].release = NULL;
    metal_open(m, 2);
}

static void change_beside(const char *release, int refusal)
{
    metal_request like = metal_in_time();
    metal *m = new_cluster(2);
    kv *admin;

    m->nodes[1].release = release;
    admin = start(m);
    metal_write_keys(m, 1, &like);
    cr_assert_eq(propose(admin, 3), refusal, "%s", kv_error_detail());
    cr_assert(strstr(kv_error_detail(), m->nodes[1].setup.listen), "%s", kv_error_detail());
    cr_assert_eq(replicas_at(admin), 2);
    cr_assert_eq(metal_statistics(m, 1).received_malformed, 0);
    restart_as(m, 0, release); /* so the refusal has left no new format */
    metal_read_keys(m, 0, 1, 0, 0);

    restart_as(m, 0, NULL);
    restart_as(m, 1, NULL);
    change_to(m, admin, 3);
    restart_as(m, 1, METAL_OLD_PROGRAM);
    metal_await_log(m, 1, "policy-differs");
    keep_out(m, release);
    for (unsigned i = 0; i < MEMBERS; i++) {
        metal_await_value(m, i, metal_key_of(0), metal_text_of(0, 1), &like);
        metal_read_keys(m, i, 1, 1, KV_PRIMARIES_ONLY);
    }
    OK(kv_close(admin));
    metal_free(m);
}

TEST(a_policy_changes_only_without_the_first_release)
{
    change_beside(FIRST, KV_EUNAVAILABLE);
}

TEST(a_policy_changes_only_without_the_second_release)
{
    change_beside(SECOND, KV_ENOTSUP);
}

TEST(a_policy_changes_only_without_the_third_release)
{
    change_beside(THIRD, KV_ENOTSUP);
}

static void change_with(const char *release)
{
    metal_request like = metal_in_time();
    metal *m = new_cluster(2);
    kv *admin;

    m->nodes[1].release = release;
    admin = start(m);
    metal_write_keys(m, 1, &like);
    change_to(m, admin, 3);
    for (unsigned i = 0; i < MEMBERS; i++)
        metal_read_keys(m, i, 1, 1, KV_PRIMARIES_ONLY);
    OK(kv_close(admin));
    metal_free(m);
}

TEST(a_policy_changes_beside_the_fourth_release)
{
    change_with(FOURTH);
}

TEST(a_policy_changes_beside_the_last_release)
{
    change_with(LAST);
}

/* --- a client that was not upgraded ----------------------------------------------------------- */

static void expect_no_read(metal *m)
{
    metal_request q = metal_request_of(METAL_GET, metal_key_of(0));
    static metal_answer a;

    q.timeout_ms = NO_ANSWER_MS;
    cr_assert_eq(metal_call(m, OUTSIDER, &q, &a), KV_EUNAVAILABLE, "%s", a.detail);
}

/* The client keeps its old ring document. Its reads would use the old quorum, so the members ignore
 * them. A member coordinates its writes, with the new policy. */
static void client_outlives_change(uint8_t from, uint8_t to)
{
    metal_request like = metal_in_time();
    metal *m = new_cluster(from);
    kv *admin = start(m);
    metal_node *client = &m->nodes[OUTSIDER];
    static metal_answer a;

    client->release = THIRD;
    client->setup.client = true;
    client->setup.durability = KV_DEFAULT;
    *client->setup.dir = '\0';
    metal_open(m, OUTSIDER);
    for (unsigned i = 0; i < OLD_KEYS; i++)
        metal_await_put(m, OUTSIDER, metal_key_of(i), metal_text_of(i, 1), &like);
    change_to(m, admin, to);
    expect_no_read(m);
    for (unsigned i = 0; i < OLD_KEYS; i++) {
        const char *key = metal_key_of(i), *text = i % 2 ? metal_text_of(i, 2) : NULL;
        int err = text ? metal_put(m, OUTSIDER, key, text, &like, &a)
                       : metal_delete(m, OUTSIDER, key, &like, &a);

        cr_assert(err == KV_OK && a.u.op.primaries > to / 2, "%s: %s", key, a.detail);
        cr_assert_eq(metal_get(m, i % MEMBERS, key, &like, &a), text ? KV_OK : KV_ENOTFOUND);
        cr_assert(!text || strcmp(a.u.op.values[0].text, text) == 0, "%s has lost a write", key);
    }
    metal_close(m, OUTSIDER);
    metal_open(m, OUTSIDER);
    expect_no_read(m);
    OK(kv_close(admin));
    metal_free(m);
}

TEST(a_client_of_the_third_release_meets_more_replicas)
{
    client_outlives_change(1, 3);
}

TEST(a_client_of_the_third_release_meets_fewer_replicas)
{
    client_outlives_change(3, 1);
}
