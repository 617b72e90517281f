/*
 * A client of today learns the limit for values from members of a release, whose budgets are
 * smaller than its own.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/check.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS 3u
#define CLIENT  MEMBERS /* only has the address of the test's client */

static char value[4 << 20];

static void check_limit(const procs *m, kv *db)
{
    const kv_op op = {.size = sizeof op, .timeout_ms = PROCS_PATIENCE_MS};
    size_t limit = m->nodes[0].setup.memory / 8;
    kv_result r = KV_RESULT_INIT;

    OK(kv_put(db, "key", 3, value, limit, &op, NULL));
    FAILS(kv_put(db, "key", 3, value, limit + 1, &op, NULL), KV_ETOOBIG, "kv_options.memory of");
    OK(kv_get(db, "key", 3, &op, &r));
    cr_assert_eq(r.values[0].len, limit);
    kv_result_free(&r);
}

TEST(a_large_value_beside_the_last_release)
{
    const kv_policy strong = KV_POLICY_STRONG_INIT;
    procs *m = procs_new(CLIENT + 1);
    const char *seed = m->nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv *db, *registers;

    for (unsigned i = 0; i < MEMBERS; i++) {
        m->nodes[i].release = LAST;
        procs_open(m, i);
    }
    procs_meet(m, MEMBERS);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[CLIENT].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = PROCS_PATIENCE_MS;
    OK(kv_open(NULL, &o, &db));
    OK(kv_space(db, "strong", &strong, &registers));
    check_limit(m, registers);
    check_limit(m, db);
    OK(kv_close(registers));
    OK(kv_close(db));
    procs_free(m);
}
