/*
 * The story of a request (KV_LOG_REQUESTS, port/story.h), as a user reads it: the lines that ids
 * and links connect, from the logs of four nodes. The test calls the primaries of the key p1, p2
 * and p3, and the fourth node f, because their machines depend on the seed.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "support/loglines.h"

#define MACHINES  4u
#define LINES_MAX 256u
#define TEXT_MAX  512u
#define MS        UINT64_C(1000000)
#define VALUE     "a-secret-value"

enum { P1, P2, P3, F };

typedef struct line {
    unsigned node; /* P1 to F; F also if the line names no machine */
    uint64_t id, link;
    char key[TEXT_MAX], key_bytes[24], space[TEXT_MAX], space_bytes[24];
    char text[TEXT_MAX]; /* node, role and step */
    bool chosen;
} line;

static const char *const names[MACHINES] = {"p1", "p2", "p3", "f"};
static kv_sim *sim;
static kv *db[MACHINES];
static unsigned machine_of[MACHINES], node_of[MACHINES];
static line lines[LINES_MAX];
static size_t line_count;
static unsigned pending;

/* --- the log ---------------------------------------------------------------------------------- */

static void copy_field(const kvt_logline *from, const char *name, char *out, size_t size)
{
    const char *value = kvt_logline_value(from, name);

    (void)snprintf(out, size, "%s", value ? value : "");
}

static uint64_t id_field(const kvt_logline *from, const char *name)
{
    const char *value = kvt_logline_value(from, name);

    return value ? strtoull(value, NULL, 16) : 0;
}

static void append(char text[TEXT_MAX], const char *more, size_t len)
{
    size_t at = strlen(text);

    cr_assert_lt(at + len, TEXT_MAX);
    memcpy(text + at, more, len);
    text[at + len] = '\0';
}

/* Appends a step, with the test's names in place of the addresses m0 to m3. */
static void append_step(char text[TEXT_MAX], const char *step)
{
    for (const char *p = step; *p; p++) {
        if (p[0] == 'm' && p[1] >= '0' && p[1] < '0' + (int)MACHINES) {
            const char *name = names[node_of[*++p - '0']];

            append(text, name, strlen(name));
        } else {
            append(text, p, 1);
        }
    }
}

static void take_line(void *user, int level, const char *message)
{
    const char *address;
    kvt_logline parsed;
    line *l;

    (void)user;
    cr_assert(kvt_logline_parse(message, &parsed), "malformed: %s", message);
    if (strcmp(parsed.event, "request") != 0)
        return;
    cr_assert_eq(level, KV_LOG_DEBUG);
    cr_assert_null(strstr(message, VALUE), "a value is logged: %s", message);
    for (const char *p = message; *p; p++)
        cr_assert(*p >= ' ' && *p < 0x7f, "not text: %s", message);
    cr_assert_lt(line_count, LINES_MAX);
    l = &lines[line_count++];
    address = kvt_logline_value(&parsed, "at");
    *l = (line){.node = address && address[0] == 'm' ? node_of[address[1] - '0'] : F,
                .id = id_field(&parsed, "id"),
                .link = id_field(&parsed, "link")};
    copy_field(&parsed, "key", l->key, sizeof l->key);
    copy_field(&parsed, "key_bytes", l->key_bytes, sizeof l->key_bytes);
    copy_field(&parsed, "space", l->space, sizeof l->space);
    copy_field(&parsed, "space_bytes", l->space_bytes, sizeof l->space_bytes);
    (void)snprintf(l->text, sizeof l->text, "%s %s: ", names[l->node],
                   kvt_logline_value(&parsed, "role"));
    append_step(l->text, kvt_logline_value(&parsed, "step"));
}

static bool are_connected(const line *a, const line *b)
{
    return a->id == b->id || a->id == b->link || a->link == b->id ||
           (a->link != 0 && a->link == b->link);
}

/* Chooses the lines of the request that lines[first] belongs to. Returns their number. */
static size_t choose(size_t first)
{
    size_t count = 1, before = 0;

    cr_assert_lt(first, line_count, "nothing was logged");
    for (size_t i = 0; i < line_count; i++)
        lines[i].chosen = i == first;
    while (count != before) {
        before = count;
        for (size_t i = 0; i < line_count; i++)
            for (size_t k = 0; k < line_count && !lines[i].chosen; k++)
                if (lines[k].chosen && are_connected(&lines[i], &lines[k])) {
                    lines[i].chosen = true;
                    count++;
                }
    }
    return count;
}

/* Returns the chosen lines, node by node. The order of lines on different nodes is chance. */
static const char *chosen_text(void)
{
    static char text[LINES_MAX * 64];
    size_t len = 0;

    text[0] = '\0';
    for (unsigned k = 0; k < MACHINES; k++)
        for (size_t i = 0; i < line_count; i++)
            if (lines[i].chosen && lines[i].node == (k + F) % MACHINES) {
                len += (size_t)snprintf(text + len, sizeof text - len, "%s\n", lines[i].text);
                cr_assert_lt(len, sizeof text);
            }
    return text;
}

/* Checks that all lines since the last check are of one request, and tell this story. */
static void expect(const char *story)
{
    kv_sim_run(sim, 100 * MS);
    cr_assert_eq(choose(0), line_count, "some lines are not connected with:\n%s", chosen_text());
    cr_expect(strcmp(chosen_text(), story) == 0, "the story is:\n%s", chosen_text());
    line_count = 0;
}

/* Checks that the lines since the last check are of one request, and contain these ones. */
static void expect_part(const char *part)
{
    kv_sim_run(sim, 100 * MS);
    cr_assert_eq(choose(0), line_count, "some lines are not connected with:\n%s", chosen_text());
    cr_expect_not_null(strstr(chosen_text(), part), "the story is:\n%s", chosen_text());
    line_count = 0;
}

/* --- the cluster ------------------------------------------------------------------------------ */

static void find_nodes(void)
{
    kv_replica replicas[MACHINES] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT,
                                     KV_REPLICA_INIT};
    size_t count = MACHINES;

    cr_assert_eq(kv_explain(db[0], "k", 1, NULL, replicas, &count), KV_OK);
    cr_assert_eq(count, MACHINES);
    for (unsigned i = 0; i < MACHINES; i++) {
        machine_of[i] = (unsigned)(replicas[i].address[1] - '0');
        node_of[machine_of[i]] = i;
    }
}

static void open_cluster(uint32_t flags)
{
    const kvt_setup setup = {
        .seeds = MACHINES, .creator_asks = true, .options = {.flags = flags, .durability = KV_OS}};
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    kv_sim_options s = KV_SIM_OPTIONS_INIT;

    network.delay_min_ns = network.delay_max_ns = 2 * MS;
    s.seed = 1;
    s.machines = MACHINES;
    s.partitions_log2 = 7;
    s.log = take_line;
    s.network = &network;
    cr_assert_eq(kv_sim_new(&s, &sim), KV_OK);
    kvt_sim_form(sim, setup, db, MACHINES, 10000 * MS);
    cr_assert_eq(kv_put(db[0], "first", 5, "", 0, NULL, NULL), KV_OK);
    kv_sim_run(sim, 5000 * MS);
    find_nodes();
    line_count = 0;
}

static void begin(void)
{
    open_cluster(KV_LOG_REQUESTS);
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
}

static kv *at(unsigned node)
{
    return db[machine_of[node]];
}

static void put(kv *store)
{
    cr_assert_eq(kv_put(store, "k", 1, VALUE, strlen(VALUE), NULL, NULL), KV_OK, "%s",
                 kv_error_detail());
}

static void get(kv *store, uint8_t r)
{
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    op.r = r;
    cr_assert_eq(kv_get(store, "k", 1, &op, &result), KV_OK, "%s", kv_error_detail());
    kv_result_free(&result);
}

static void isolate(unsigned node)
{
    kvt_cut_off(sim, machine_of[node], MACHINES);
}

/* --- stories ---------------------------------------------------------------------------------- */

Test(story, put_get_and_delete_at_a_replica, .init = begin, .fini = end)
{
    put(at(P2));
    expect("p1 replica: stored for p2\n"
           "p2 writer: put\n"
           "p2 writer: the primaries are p1, this node, p3\n"
           "p2 writer: prepare at p1\n"
           "p2 writer: prepare at this node\n"
           "p2 writer: this node has answered\n"
           "p2 writer: p1 has answered\n"
           "p2 writer: take the dot of p1\n"
           "p2 writer: send to p1\n"
           "p2 writer: send to this node\n"
           "p2 writer: send to p3\n"
           "p2 replica: stored for this node\n"
           "p2 writer: this node holds it\n"
           "p2 writer: p1 holds it\n"
           "p2 writer: answer KV_OK: success\n"
           "p2 writer: p3 holds it\n"
           "p3 replica: stored for p2\n");
    get(at(P2), 0);
    expect("p1 replica: read for p2\n"
           "p2 reader: get\n"
           "p2 reader: ask p1 for its digest\n"
           "p2 reader: this node has given its object\n"
           "p2 reader: p1 has given its digest\n"
           "p2 reader: 2 of 2 agree\n"
           "p2 reader: answer KV_OK: success\n");
    cr_assert_eq(kv_delete(at(P2), "k", 1, NULL, NULL), KV_OK);
    expect("p1 replica: stored for p2\n"
           "p2 writer: delete\n"
           "p2 writer: the primaries are p1, this node, p3\n"
           "p2 writer: prepare at p1\n"
           "p2 writer: prepare at this node\n"
           "p2 writer: this node has answered\n"
           "p2 writer: p1 has answered\n"
           "p2 writer: take the dot of p1\n"
           "p2 writer: send to p1\n"
           "p2 writer: send to this node\n"
           "p2 writer: send to p3\n"
           "p2 replica: stored for this node\n"
           "p2 writer: this node holds it\n"
           "p2 writer: p1 holds it\n"
           "p2 writer: answer KV_OK: success\n"
           "p2 writer: p3 holds it\n"
           "p3 replica: stored for p2\n");
}

Test(story, put_with_a_replica_down, .init = begin, .fini = end)
{
    isolate(P3);
    kv_sim_run(sim, 30000 * MS);
    put(at(F));
    expect("f writer: put\n"
           "f writer: the primaries are p1, p2, p3\n"
           "f writer: prepare at p1\n"
           "f writer: prepare at p2\n"
           "f writer: p1 has answered\n"
           "f writer: p2 has answered\n"
           "f writer: take the dot of p1\n"
           "f writer: send to p1\n"
           "f writer: send to p2\n"
           "f writer: send to this node with a hint for p3\n"
           "f replica: stored for this node, with a hint\n"
           "f writer: this node holds it\n"
           "f writer: p1 holds it\n"
           "f writer: p2 holds it\n"
           "f writer: answer KV_OK: success\n"
           "p1 replica: stored for f\n"
           "p2 replica: stored for f\n");
}

Test(story, put_when_the_first_primary_has_just_failed, .init = begin, .fini = end)
{
    isolate(P1);
    put(at(F));
    expect("f writer: put\n"
           "f writer: the primaries are p1, p2, p3\n"
           "f writer: prepare at p1\n"
           "f writer: prepare at p2\n"
           "f writer: p2 has answered\n"
           "f writer: prepare at p1\n"
           "f writer: prepare at p1\n"
           "f writer: prepare at p3\n"
           "f writer: p3 has answered\n"
           "f writer: prepare at p1\n"
           "f writer: prepare at p1\n"
           "f writer: take the dot of p2\n"
           "f writer: send to p1\n"
           "f writer: send to p2\n"
           "f writer: send to p3\n"
           "f writer: p2 holds it\n"
           "f writer: p3 holds it\n"
           "f writer: answer KV_OK: success\n"
           "p2 replica: stored for f\n"
           "p3 replica: stored for f\n");
}

Test(story, put_when_the_disk_of_a_replica_hangs, .init = begin, .fini = end)
{
    kv_op op = KV_OP_INIT;

    op.durability = KV_DISK;
    kv_sim_disk_pause(sim, machine_of[P2], 1);
    cr_assert_eq(kv_put(at(P1), "k", 1, "", 0, &op, NULL), KV_OK);
    expect_part("p1 writer: p3 holds it\np1 writer: answer KV_OK: success\np3 replica");
    kv_sim_disk_pause(sim, machine_of[P2], 0);
    expect("p1 writer: p2 holds it\np2 replica: stored for p1\n");
}

Test(story, get_when_a_replica_has_just_failed, .init = begin, .fini = end)
{
    put(at(P1));
    kv_sim_run(sim, 100 * MS);
    line_count = 0;
    isolate(P1);
    get(at(P2), 0);
    expect("p2 reader: get\n"
           "p2 reader: ask p1 for its digest\n"
           "p2 reader: this node has given its object\n"
           "p2 reader: p1 is late: do not wait for it\n"
           "p2 reader: ask p3 for its digest\n"
           "p2 reader: p3 has given its digest\n"
           "p2 reader: 2 of 2 agree\n"
           "p2 reader: answer KV_OK: success\n"
           "p3 replica: read for p2\n");
}

Test(story, get_at_a_stale_replica, .init = begin, .fini = end)
{
    isolate(P2);
    put(at(P1));
    kv_sim_run(sim, 20 * MS);
    kv_sim_heal(sim);
    line_count = 0;
    get(at(P2), 0);
    expect_part("p2 reader: the digest of p1 differs from all objects so far\n"
                "p2 reader: ask p1 for its object\n"
                "p2 reader: p1 has given its object\n"
                "p2 reader: 2 of 2 differ: merge their versions\n");
}

Test(story, put_and_get_in_a_strong_keyspace, .init = begin, .fini = end)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *strong;

    policy.mode = KV_STRONG;
    cr_assert_eq(kv_space(at(P1), "locks", &policy, &strong), KV_OK, "%s", kv_error_detail());
    kv_sim_run(sim, 5000 * MS);
    isolate(P3);
    kv_sim_run(sim, 30000 * MS);
    put(strong);
    cr_assert_str_eq(lines[0].space, "locks");
    expect("p1 proposer: put\n"
           "p1 proposer: ask this node for a promise\n"
           "p1 proposer: ask p2 for a promise\n"
           "p1 voter: promised for this node\n"
           "p1 proposer: this node has promised\n"
           "p1 proposer: p2 has promised\n"
           "p1 proposer: ask this node to accept the version\n"
           "p1 proposer: ask p2 to accept the version\n"
           "p1 voter: accepted for this node\n"
           "p1 proposer: this node has accepted it\n"
           "p1 proposer: p2 has accepted it\n"
           "p1 proposer: 2 of 3 voters: answer KV_OK: success\n"
           "p2 voter: promised for p1\n"
           "p2 voter: accepted for p1\n");
    get(strong, 0);
    expect("p1 proposer: get\n"
           "p1 proposer: ask this node for its version\n"
           "p1 proposer: ask p2 for its version\n"
           "p1 voter: read for this node\n"
           "p1 proposer: this node has a version\n"
           "p1 proposer: p2 has a version\n"
           "p1 proposer: 2 of 3 voters: answer KV_OK: success\n"
           "p2 voter: read for p1\n");
    cr_assert_eq(kv_close(strong), KV_OK);
}

Test(story, put_before_the_node_has_a_ring, .init = begin, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;

    o.flags = KV_LOG_REQUESTS | KV_CLIENT;
    o.listen = "anything";
    o.seeds = (const char *[]){machine_of[F] == 0 ? "m1" : "m0"};
    o.seed_count = 1;
    cr_assert_eq(kv_close(at(F)), KV_OK);
    cr_assert_eq(kv_sim_wipe(sim, machine_of[F]), KV_OK);
    cr_assert_eq(kv_sim_move(sim, machine_of[F], "client"), KV_OK);
    isolate(F);
    cr_assert_eq(kv_sim_open(sim, machine_of[F], &o, &db[machine_of[F]]), KV_OK);
    cr_assert_eq(kv_put(at(F), "k", 1, "", 0, NULL, NULL), KV_EUNAVAILABLE);
    expect_part("f origin: wait until the cluster serves\nf origin: stop waiting for the cluster");
    kv_sim_heal(sim);
    put(at(F));
    expect_part("f origin: wait until the cluster serves\nf writer: put\n");
}

static void got(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    cr_assert_eq(err, KV_OK);
    pending--;
}

Test(story, concurrent_requests_for_one_key_can_be_told_apart, .init = begin, .fini = end)
{
    kv_request q = KV_REQUEST_INIT;
    size_t of_put, first_of_get = 0;

    put(at(P1));
    kv_sim_run(sim, 100 * MS);
    line_count = 0;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){"k", 1};
    cr_assert_eq(kv_submit(at(F), &q, got, NULL, NULL), KV_OK);
    q.call = KV_REQUEST_GET;
    cr_assert_eq(kv_submit(at(F), &q, got, NULL, NULL), KV_OK);
    pending = 2;
    kv_sim_run(sim, 100 * MS);
    cr_assert_eq(pending, 0);

    of_put = choose(0);
    cr_assert_not_null(strstr(chosen_text(), "p3 replica: stored for f"));
    cr_assert_null(strstr(chosen_text(), "read"), "%s", chosen_text());
    while (lines[first_of_get].chosen)
        first_of_get++;
    cr_assert_eq(choose(first_of_get), line_count - of_put);
    cr_assert_not_null(strstr(chosen_text(), "p1 replica: read for f"));
    cr_assert_null(strstr(chosen_text(), "stored"), "%s", chosen_text());
}

/* --- keys ------------------------------------------------------------------------------------- */

static void check_key(const void *key, size_t len, const char *logged, const char *key_bytes)
{
    cr_assert_eq(kv_put(at(F), key, len, VALUE, strlen(VALUE), NULL, NULL), KV_OK);
    kv_sim_run(sim, 100 * MS);
    cr_assert_gt(line_count, 0);
    for (size_t i = 0; i < line_count; i++) {
        cr_assert_str_eq(lines[i].key, logged);
        cr_assert_str_eq(lines[i].key_bytes, key_bytes);
    }
    line_count = 0;
}

Test(story, key_is_escaped_and_cut, .init = begin, .fini = end)
{
    static const char odd[] = "a\nb step=\"x\"\\\0%s\x7f\xff";
    char key[1000], logged[3 * 64 + 1] = "";

    check_key(odd, sizeof odd - 1, "a%0Ab%20step%3D%22x%22%5C%00%25s%7F%FF", "");
    memset(key, '\n', sizeof key);
    for (size_t i = 0; i < 64; i++)
        memcpy(logged + 3 * i, "%0A", 4);
    check_key(key, 64, logged, "");
    check_key(key, sizeof key, logged, "1000");
}

Test(story, keyspace_and_address_are_escaped, .init = begin, .fini = end)
{
    char name[256] = "a\tb\n\xc2\x85=", logged[TEXT_MAX] = "a%09b%0A%C2%85%3D";
    kv_policy policy = KV_POLICY_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv *space;

    o.flags = KV_LOG_REQUESTS;
    o.listen = "anything";
    cr_assert_eq(kv_close(at(F)), KV_OK);
    cr_assert_eq(kv_sim_move(sim, machine_of[F], "x=\xff"), KV_OK);
    cr_assert_eq(kv_sim_open(sim, machine_of[F], &o, &db[machine_of[F]]), KV_OK);
    kv_sim_run(sim, 10000 * MS);
    put(at(F));
    expect_part("p1 replica: stored for x%3D%FF\n");
    for (size_t i = strlen(name); i < sizeof name - 1; i++) {
        name[i] = '\xff';
        append(logged, "%FF", i < 64 ? 3 : 0);
    }
    cr_assert_eq(kv_space(at(P1), name, &policy, &space), KV_OK, "%s", kv_error_detail());
    put(space);
    cr_assert_str_eq(lines[0].space, logged);
    cr_assert_str_eq(lines[0].space_bytes, "255");
    cr_assert_eq(kv_close(space), KV_OK);
}

Test(story, siblings_are_told_without_the_key, .init = begin, .fini = end)
{
    kv_result none = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    cr_assert_eq(kv_get(at(P1), "k", 1, NULL, &none), KV_ENOTFOUND);
    expect_part("p1 reader: 2 of 2 agree\np1 reader: answer KV_ENOTFOUND");
    op.context = none.context;
    for (int i = 0; i < 2; i++) {
        cr_assert_eq(kv_put(at(P1), "k", 1, &i, sizeof i, &op, NULL), KV_OK);
        expect_part("p1 writer: put\n");
    }
    cr_assert_eq(kv_put(at(P1), "k", 1, "", 0, NULL, NULL), KV_ESIBLINGS);
    expect_part("p1 writer: answer KV_ESIBLINGS: concurrent writes left several values\n");
    cr_assert_eq(kv_get(at(P1), "k", 1, NULL, &none), KV_ESIBLINGS);
    expect_part("p1 reader: answer 2 siblings: KV_ESIBLINGS");
    kv_result_free(&none);
}

/* --- the flag --------------------------------------------------------------------------------- */

Test(story, placed_store_without_a_network, .init = begin, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;

    cr_assert_eq(kv_sim_crash(sim, 0, KV_SIM_POWER_LOSS), KV_OK);
    cr_assert_eq(kv_sim_wipe(sim, 0), KV_OK);
    o.flags = KV_LOG_REQUESTS;
    o.layout = KV_PLACED;
    cr_assert_eq(kv_sim_open(sim, 0, &o, &db[0]), KV_OK, "%s", kv_error_detail());
    put(db[0]);
    expect_part("replica: stored for this node\n");
    cr_assert_eq(kv_repair(db[0], NULL, NULL), KV_EUNAVAILABLE);
    cr_assert_not_null(strstr(kv_error_detail(), "without a network"), "%s", kv_error_detail());
}

/* Returns the trace of a put, a get and a delete. */
static uint64_t run_requests(uint32_t flags)
{
    uint64_t trace;

    open_cluster(flags);
    put(at(F));
    get(at(P2), 0);
    cr_assert_eq(kv_delete(at(P1), "k", 1, NULL, NULL), KV_OK);
    kv_sim_run(sim, 100 * MS);
    trace = kv_sim_trace(sim);
    end();
    return trace;
}

Test(story, flag_changes_nothing_except_the_log)
{
    uint64_t trace = run_requests(0);

    cr_assert_eq(line_count, 0);
    cr_assert_eq(run_requests(KV_LOG_REQUESTS), trace);
    cr_assert_gt(line_count, 0);
}
