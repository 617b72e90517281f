/*
 * Checks that the installed kv-dump keeps the policy of the default keyspace. For each policy, it
 * creates a store, copies it with the tool into both layouts, and compares. kv-dump must be in
 * PATH, and the current directory empty.
 */
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>

static void need(int holds, const char *what)
{
    if (holds)
        return;
    printf("kv-dump: %s: %s\n", what, kv_error_detail());
    exit(1);
}

static void create(const kv_policy *policy)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.policy = policy;
    o.layout = policy->n ? KV_PLACED : KV_ORDERED;
    need(kv_open("from", &o, &db) == KV_OK, "cannot create a store");
    need(kv_put(db, "key", 3, "value", 5, NULL, NULL) == KV_OK && kv_close(db) == KV_OK,
         "cannot fill a store");
}

/* A store refuses to open with another policy than its own. */
static void copy(const char *command, const kv_policy *expected)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.policy = expected;
    o.layout = expected->n ? KV_PLACED : KV_ORDERED;
    need(system(command) == 0, command);
    need(kv_open("to", &o, &db) == KV_OK, "the copy does not open with the policy");
    need(kv_get(db, "key", 3, NULL, NULL) == KV_OK, "the copy lacks the key");
    need(kv_close(db) == KV_OK && kv_remove("to") == KV_OK, "cannot remove the copy");
}

int main(void)
{
    for (unsigned i = 0; i < 8; i++) {
        kv_policy policy = KV_POLICY_INIT, ordered = KV_POLICY_INIT;

        ordered.ttl_ms = policy.ttl_ms = i % 2 ? 3600000 : 0;
        policy.n = (uint8_t)(i / 2 * 2); /* 0: an ordered store */
        policy.mode = policy.n == 2 ? KV_STRONG : KV_AP;
        policy.conflict = policy.n == 4 ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
        policy.w = policy.n == 6 ? KV_ALL : 0;
        create(&policy);
        policy.n = policy.n ? policy.n : 3;
        copy("kv-dump save from | kv-dump load to placed", &policy);
        copy("kv-dump save from | kv-dump load to", &ordered);
        need(kv_remove("from") == KV_OK, "cannot remove a store");
    }
    return 0;
}
