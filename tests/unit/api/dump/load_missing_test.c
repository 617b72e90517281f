/*
 * kv_load_missing(): it adds the keys that a store lacks, changes no other, and reports those that
 * differ. That holds in every kind of keyspace, and while other writers put the same keys.
 */
#define MACHINES 4

#include <pthread.h>

#include "support/tags.h"
#include "system/base/buf.h"
#include "unit/api/machines.h"

#define KEYS   600u /* more than two windows */
#define BUDGET ((size_t)4 << 20)

static kvt_store t;
static kvi_mem real;
static kvi_buf dump, told; /* told: "space/key " for each key that differs */
static size_t read_at;
static kv_dump_report report;

/* The first is that of a standalone store. */
static const kv_policy POLICIES[] = {
    {.size = sizeof(kv_policy)},
    {.size = sizeof(kv_policy), .n = 1},
    {.size = sizeof(kv_policy), .n = 1, .conflict = KV_LAST_WRITE_WINS},
    {.size = sizeof(kv_policy), .n = 1, .mode = KV_STRONG},
};
#define FOR_POLICIES(p) for (const kv_policy *p = POLICIES; p < POLICIES + 4; p++)

static void begin(void)
{
    kvi_mem_init(&real, NULL);
    kvi_buf_init(&dump, &real);
    kvi_buf_init(&told, &real);
}

static void end(void)
{
    kvi_buf_deinit(&dump);
    kvi_buf_deinit(&told);
}

#define TEST(...) Test(api_load_missing, __VA_ARGS__, .init = begin, .fini = end)

static int take(void *user, const void *data, size_t len)
{
    (void)user;
    return kvi_buf_append(&dump, data, len);
}

static int give(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user;
    *len = kvi_min_size(capacity, dump.len - read_at);
    memcpy(out, dump.data + read_at, *len);
    read_at += *len;
    return KV_OK;
}

static int note(void *user, const char *space, const void *key, size_t key_len)
{
    char text[32];

    cr_assert_eq(user, &told);
    (void)snprintf(text, sizeof text, "%s/%.*s ", space, (int)key_len, (const char *)key);
    return kvi_buf_append(&told, text, strlen(text));
}

static int load_with(kv *db, kv_differs_fn *differs)
{
    read_at = 0;
    kvi_buf_clear(&told);
    report = (kv_dump_report)KV_DUMP_REPORT_INIT;
    return kv_load_missing(db, give, differs, &told, &report);
}

static void loads(kv *db, uint64_t written, uint64_t kept, uint64_t differing)
{
    OK(load_with(db, note));
    cr_assert(report.entries == written && report.kept == kept && report.differing == differing,
              "written %u, kept %u, differing %u", (unsigned)report.entries, (unsigned)report.kept,
              (unsigned)report.differing);
}

static const char *key_of(unsigned i, char key[16])
{
    (void)snprintf(key, 16, "key%03u", i);
    return key;
}

static kv_options options_of(const kv_policy *policy)
{
    kv_options o = KV_OPTIONS_INIT;

    o.mode = KV_STEPPED;
    o.memory = BUDGET;
    o.durability = KV_OS;
    o.layout = policy->n ? KV_PLACED : KV_ORDERED;
    o.policy = policy;
    return o;
}

static void start_store(const kv_policy *policy)
{
    kv_options o = options_of(policy);

    kvt_store_start(&t, &o);
}

/* Dumps the store, and ends it. Each simulated machine begins at the same time. */
static void dump_store(void)
{
    kvi_buf_clear(&dump);
    OK(kv_dump(t.db, take, NULL, NULL));
    kvt_store_end(&t);
}

static void dump_old_keys(void)
{
    char key[16];

    start_store(&POLICIES[0]);
    for (unsigned i = 0; i < KEYS; i++)
        kvt_put(t.db, key_of(i, key), "old");
    dump_store();
}

/* --- keys that exist -------------------------------------------------------------------------- */

TEST(only_keys_without_a_value_are_written)
{
    static const char *const VALUES[] = {"old", "old", "old", "new", "", "old"};
    char key[16];

    dump_old_keys();
    FOR_POLICIES(policy)
    {
        start_store(policy);
        for (unsigned i = 0; i < KEYS; i++) {
            if (i % 6 != 0)
                kvt_put(t.db, key_of(i, key), VALUES[i % 6]);
            if (i % 6 == 1)
                kvt_delete(t.db, key);
        }
        loads(t.db, KEYS / 3, KEYS / 3 * 2, KEYS / 3);
        cr_assert(told.len == KEYS / 3 * 8 && memcmp(told.data, "/key003 /key004 ", 16) == 0);
        for (unsigned i = 0; i < KEYS; i++)
            cr_assert(kvt_has(t.db, key_of(i, key), VALUES[i % 6]), "%s", key);
        loads(t.db, 0, KEYS, KEYS / 3);
        OK(load_with(t.db, NULL));
        cr_assert_eq(report.differing, KEYS / 3);
        kvt_store_end(&t);
    }
}

TEST(counter_in_a_named_keyspace_does_not_go_back)
{
    kv_result r = KV_RESULT_INIT;
    kv *space;

    start_store(&POLICIES[0]);
    OK(kv_space(t.db, "locks", NULL, &space));
    OK(kv_add(space, "token", 5, 5, NULL, NULL));
    OK(kv_add(space, "other", 5, 7, NULL, NULL));
    OK(kv_close(space));
    dump_store();
    for (size_t i = 0; i < 4; i += 3) {
        start_store(&POLICIES[i]);
        OK(kv_space(t.db, "locks", &POLICIES[i], &space));
        OK(kv_add(space, "token", 5, 105, NULL, NULL));
        loads(t.db, 1, 1, 1);
        cr_assert(kvt_slice_is(kvi_buf_slice(&told), "locks/token "));
        OK(kv_add(space, "other", 5, 1, NULL, &r));
        cr_assert(r.sum == 8 && kvt_has(space, "token", "105"));
        kv_result_free(&r);
        OK(kv_close(space));
        kvt_store_end(&t);
    }
}

TEST(expired_values_count_on_neither_side)
{
    start_store(&POLICIES[0]);
    kvt_put_for(t.db, "a", "old", 1000);
    kvt_put_for(t.db, "b", "old", 1000);
    kvt_put_for(t.db, "c", "old", 9000);
    kvt_put_for(t.db, "d", "old", 9000);
    dump_store();
    FOR_POLICIES(policy)
    {
        start_store(policy);
        kvt_put_for(t.db, "b", "new", KV_TTL_NONE);
        kvt_put_for(t.db, "c", "new", 1000);
        kvt_put_for(t.db, "d", "old", KV_TTL_NONE);
        kvt_pass_ms(&t, 5000);
        loads(t.db, 1, 1, 0);
        cr_assert(kvt_has(t.db, "a", NULL) && kvt_has(t.db, "b", "new"));
        cr_assert(kvt_has(t.db, "c", "old"));
        kvt_pass_ms(&t, 5000);
        cr_assert(kvt_has(t.db, "c", NULL) && kvt_has(t.db, "d", "old"));
        kvt_store_end(&t);
    }
}

/* Each letter of `values` becomes a sibling. */
static void put_siblings(const char *key, const char *values)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    cr_assert_eq(kv_get(t.db, key, strlen(key), NULL, &r), KV_ENOTFOUND);
    op.context = r.context;
    for (; *values; values++)
        OK(kv_put(t.db, key, strlen(key), values, 1, &op, NULL));
    kv_result_free(&r);
}

TEST(siblings_are_compared_as_sets)
{
    static const struct {
        const char *dumped, *stored;
        bool differs;
    } CASES[] = {{"ab", "", false}, {"ab", "ba", false}, {"a", "aa", false}, {"aa", "a", false},
                 {"ab", "a", true}, {"a", "ab", true},   {"ab", "ac", true}};
    kv_result r = KV_RESULT_INIT;

    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        bool exists = *CASES[i].stored != 0;

        start_store(&POLICIES[1]);
        put_siblings("key", CASES[i].dumped);
        dump_store();
        start_store(&POLICIES[1]);
        put_siblings("key", CASES[i].stored);
        loads(t.db, !exists, exists, CASES[i].differs);
        loads(t.db, 0, 1, CASES[i].differs);
        (void)kv_get(t.db, "key", 3, NULL, &r);
        cr_assert(exists || r.count == 2);
        kv_result_free(&r);
        kvt_store_end(&t);
    }
}

TEST(siblings_are_refused_only_if_their_key_is_missing)
{
    start_store(&POLICIES[1]);
    put_siblings("key", "ab");
    dump_store();
    for (size_t i = 0; i < 4; i += 3) {
        start_store(&POLICIES[i]);
        FAILS(load_with(t.db, note), KV_ESIBLINGS, "\"key\"");
        kvt_put(t.db, "key", "new");
        loads(t.db, 0, 1, 1);
        cr_assert(kvt_has(t.db, "key", "new"));
        kvt_store_end(&t);
    }
}

TEST(large_values_of_the_store_stay_within_the_budget)
{
    static const char large[100000];
    char key[16];

    dump_old_keys();
    for (size_t k = 0; k < 2; k++) {
        start_store(&POLICIES[k]);
        for (unsigned i = 0; i < 100; i++)
            OK(kv_put(t.db, key_of(i, key), 6, large, sizeof large, NULL, NULL));
        t.env.alloc.peak = 0;
        loads(t.db, KEYS - 100, 100, 100);
        cr_assert_leq(t.env.alloc.peak, BUDGET + BUDGET / 4, "%zu", (size_t)t.env.alloc.peak);
        kvt_store_end(&t);
    }
}

/* --- failures --------------------------------------------------------------------------------- */

static int refuse(void *user, const char *space, const void *key, size_t key_len)
{
    (void)user, (void)space, (void)key, (void)key_len;
    FAILS(kv_close(t.db), KV_EBUSY, "after that call has returned");
    cr_assert(kvt_has(t.db, "key300", "new"));
    return 7;
}

TEST(callback_may_use_the_store_and_end_the_load)
{
    dump_old_keys();
    FOR_POLICIES(policy)
    {
        start_store(policy);
        kvt_put(t.db, "key300", "new");
        FAILS(load_with(t.db, refuse), KV_EIO, "differs function failed with 7");
        cr_assert(report.entries == 300 && report.differing == 1 && kvt_has(t.db, "key599", NULL));
        FAILS(kv_load_missing(t.db, NULL, note, NULL, NULL), KV_EINVAL, "read is NULL");
        kvt_store_end(&t);
    }
}

TEST(repeated_load_syncs_the_keys_of_a_failed_one)
{
    kv_options o = options_of(&POLICIES[0]);

    dump_old_keys();
    start_store(&POLICIES[0]);
    dump.len--;
    FAILS(load_with(t.db, note), KV_ECORRUPT, "truncated");
    dump.len++;
    loads(t.db, 0, KEYS, 0);
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)kv_close(t.db);
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    OK(kvi_api_open("store", &o, &t.env.os, NULL, &t.db));
    cr_assert(kvt_has(t.db, "key599", "old"));
    kvt_store_end(&t);
}

/* With the real clock, because a node waits before it repeats a step that lacked memory. */
TEST(no_failed_allocation_changes_a_key, TAGS(clock))
{
    start_store(&POLICIES[0]);
    kvt_put(t.db, "a", "old");
    kvt_put(t.db, "b", "old");
    dump_store();
    FOR_POLICIES(policy)
    {
        kv_options o = options_of(policy);
        bool failed = true;

        for (size_t nth = 0; failed; nth++) {
            kvt_machine_start(&t);
            o.durability = KV_MEMORY;
            o.allocator = &t.env.alloc.host;
            OK(kv_open(NULL, &o, &t.db));
            kvt_put(t.db, "a", "new");
            kvi_sim_alloc_reset(&t.env.alloc, nth, false);
            (void)load_with(t.db, note);
            failed = t.env.alloc.calls > nth;
            kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
            OK(load_with(t.db, note));
            cr_assert(kvt_has(t.db, "a", "new") && kvt_has(t.db, "b", "old"), "allocation %zu",
                      nth);
            kvt_store_end(&t);
        }
    }
}

/* --- concurrent puts -------------------------------------------------------------------------- */

static void *put_new_keys(void *db)
{
    char key[16];

    for (unsigned i = KEYS; i-- > 0;)
        kvt_put(db, key_of(i, key), "new");
    return NULL;
}

TEST(puts_of_another_thread_are_not_replaced, TAGS(clock))
{
    char key[16];
    kv *db;

    dump_old_keys();
    OK(kv_open(NULL, NULL, &db));
    for (unsigned round = 0; round < 50; round++) {
        pthread_t writer;

        for (unsigned i = 0; i < KEYS; i++)
            kvt_delete(db, key_of(i, key));
        cr_assert_eq(pthread_create(&writer, NULL, put_new_keys, db), 0);
        OK(load_with(db, NULL));
        cr_assert_eq(pthread_join(writer, NULL), 0);
        cr_assert(report.entries + report.kept == KEYS && report.differing == report.kept);
        for (unsigned i = 0; i < KEYS; i++)
            if (!kvt_has(db, key_of(i, key), "new"))
                cr_assert_fail("%s was replaced", key);
    }
    OK(kv_close(db));
}

#define WRITERS 32u

static unsigned puts_begun, puts_ended;

static void put_next(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kv_request q = KV_REQUEST_INIT;
    char key[16];

    (void)user, (void)ticket;
    cr_assert_eq(err, KV_OK);
    puts_ended += result != NULL;
    if (puts_begun == KEYS)
        return;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){key_of(puts_begun++, key), 6};
    q.value = (kv_slice){"new", 3};
    OK(kv_submit(machines[1], &q, put_next, NULL, NULL));
}

/* Returns the number of keys with siblings. */
static unsigned check_new_values(void)
{
    kv_result r = KV_RESULT_INIT;
    unsigned with_siblings = 0;
    char key[16];

    for (unsigned i = 0; i < KEYS; i++) {
        bool found = false;

        with_siblings += kv_get(machines[2], key_of(i, key), 6, NULL, &r) == KV_ESIBLINGS;
        for (uint32_t k = 0; k < r.count; k++)
            found |= memcmp(r.values[k].data, "new", 3) == 0;
        cr_assert(found, "%s was replaced", key);
    }
    kv_result_free(&r);
    return with_siblings;
}

static void begin_cluster_with_client(uint8_t mode)
{
    static const char *const seeds[] = {"m0"};
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;

    so.machines = MACHINES;
    so.partitions_log2 = 6;
    OK(kv_sim_new(&so, &sim));
    machines_mode = mode;
    for (unsigned i = 0; i < 3; i++)
        open_machine(i);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.seeds = seeds;
    o.seed_count = 1;
    OK(kv_sim_open(sim, 3, &o, &machines[3]));
    kv_sim_run(sim, 10 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        kvt_put(machines[i], "other", "value");
}

TEST(puts_at_another_node_are_not_replaced_by_a_node_or_a_client)
{
    dump_old_keys();
    for (unsigned run = 0; run < 4; run++) {
        uint8_t mode = run % 2 ? KV_STRONG : KV_AP;

        begin_cluster_with_client(mode);
        puts_begun = puts_ended = 0;
        for (unsigned i = 0; i < WRITERS; i++)
            put_next(NULL, 0, KV_OK, NULL);
        OK(load_with(machines[run < 2 ? 0 : 3], note));
        kv_sim_run(sim, 5 * SECOND);
        cr_assert(puts_ended == KEYS && report.entries + report.kept == KEYS);
        cr_assert(report.entries > 0 && report.differing == report.kept);
        cr_assert_eq(check_new_values() > 0, mode == KV_AP, "siblings show that the writes met");
        end_cluster();
    }
}

TEST(last_write_wins_needs_every_replica_that_may_have_the_key)
{
    const kv_policy latest = {
        .size = sizeof latest, .r = 1, .w = 1, .conflict = KV_LAST_WRITE_WINS};
    kv *space;

    start_store(&POLICIES[0]);
    OK(kv_space(t.db, "latest", NULL, &space));
    kvt_put(space, "key", "old");
    OK(kv_close(space));
    dump_store();
    begin_cluster_with_client(KV_AP);
    OK(kv_space(machines[2], "latest", &latest, &space));
    kv_sim_run(sim, SECOND);
    for (unsigned i = 0; i < 2; i++) {
        kv_sim_cut(sim, i, 2, 1);
        kv_sim_cut(sim, 2, i, 1);
    }
    kv_sim_run(sim, 20 * SECOND);
    kvt_put(space, "key", "new");
    kv_sim_run(sim, SECOND);
    cr_assert_eq(load_with(machines[0], note), KV_EUNAVAILABLE);
    kv_sim_heal(sim);
    kv_sim_run(sim, 20 * SECOND);
    loads(machines[0], 0, 1, 1);
    cr_assert(kvt_has(space, "key", "new"));
    OK(kv_close(space));
    end_cluster();
}
