/*
 * A change of a policy beside a member of the last release. The test makes it as a client of today.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/check.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS 3u
#define ADMIN   3u /* only has the address of the test's client */

/* Returns true if no plan is in progress, and the first nodes are the only members with data. */
static bool is_settled(procs *m, void *admin)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_member seen[PROCS_MEMBERS_MAX];
    size_t count = procs_members(m, 0, seen), owners = 0;

    for (size_t i = 0; i < count; i++)
        owners += seen[i].partitions > 0;
    return owners == MEMBERS && kv_ring_progress(admin, NULL, &status) == KV_OK &&
           status.stage == KV_RING_SETTLED && status.waiting == 0;
}

/* Starts the members, and returns the test's client. */
static kv *start(procs *m)
{
    const char *seed = m->nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv *admin;

    for (unsigned i = 0; i < MEMBERS; i++)
        procs_open(m, i);
    procs_meet(m, MEMBERS);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[ADMIN].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = PROCS_PATIENCE_MS;
    OK(kv_open(NULL, &o, &admin));
    OK(kv_put(admin, "first", 5, "", 0, NULL, NULL));
    procs_until(m, is_settled, admin, "the members have their partitions");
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
    const kv_op op = {.size = sizeof op, .timeout_ms = PROCS_TIMEOUT_MS};
    kv_plan plan = {.size = sizeof plan, .changes = &change, .change_count = 1};
    int err = kv_ring_plan(admin, &plan, &op);

    return err ? err : kv_ring_commit(admin, &plan, &op);
}

/* Repeats the plan if its short timeout has passed on a busy machine. */
static void change_to(procs *m, kv *admin, uint8_t n)
{
    uint64_t until = procs_now_ms() + PROCS_PATIENCE_MS;

    while (propose(admin, n) != KV_OK || replicas_at(admin) != n) {
        cr_assert_lt(procs_now_ms(), until, "%s", kv_error_detail());
        procs_turn(m, 20);
    }
    procs_until(m, is_settled, admin, "the policy is changed");
}

/* The members pass the first policy at each start. */
TEST(a_policy_changes_beside_the_last_release)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(ADMIN + 1);
    kv *admin;

    for (unsigned i = 0; i < MEMBERS; i++) {
        m->nodes[i].setup.has_policy = true;
        m->nodes[i].setup.n = 2;
    }
    m->nodes[1].release = LAST;
    admin = start(m);
    procs_write_keys(m, 1, &like);
    change_to(m, admin, 3);
    for (unsigned i = 0; i < MEMBERS; i++)
        procs_read_keys(m, i, 1, 1, KV_PRIMARIES_ONLY);

    procs_close(m, 1);
    m->nodes[1].todays_library = true; /* without recompilation */
    procs_open(m, 1);
    procs_await_log(m, 1, "policy-differs");
    procs_await_value(m, 1, procs_key_of(0), procs_text_of(0, 1), &like);
    procs_read_keys(m, 1, 1, 1, KV_PRIMARIES_ONLY);
    OK(kv_close(admin));
    procs_free(m);
}
