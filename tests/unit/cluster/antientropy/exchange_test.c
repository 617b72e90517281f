/*
 * Exchanges between two replicas: their cost, lost messages, and invalid answers. Whole clusters:
 * tests/sim/cluster/repair/heal_test.c.
 *
 * KEYS: size of the partition whose differences are measured in bytes (100,000). If it is set, the
 * test prints the results.
 */
#include "cluster/antientropy/exchange.h"

#include <stdlib.h>

#include "cluster/antientropy/trees.h"
#include "support/replica.h"

#define SYNC_TEST(name) Test(antientropy_exchange, name, .init = begin, .fini = end)

#define PARTITION 0u

static kvt_replica side[2]; /* nodes 1 and 2 */
static uint64_t features;   /* of node 2 */
static uint64_t bytes, messages;
static unsigned lose;  /* loses one of this many messages; 0: none */
static size_t longest; /* message, or page that was asked for */

/* --- two nodes -------------------------------------------------------------------------------- */

static bool has(void *user, uint64_t node, uint64_t wanted)
{
    (void)user;
    return node == 2 && wanted == features;
}

static void open_side(unsigned i)
{
    kvt_replica *t = &side[i];

    memset(t, 0, sizeof *t);
    kvt_effects_init(&t->fx, i + 1);
    kvt_effects_ring(&t->fx, 2, 5, 2);
    t->fx.cluster.self = i + 1;
    t->fx.cluster.session_id = 101 + i;
    kvt_failmem_init(&t->fail, &t->mem);
    t->config.mem = &t->mem;
    t->config.effects = &t->fx.port;
    t->config.cluster = &t->fx.cluster;
}

static void begin(void)
{
    features = lose = 0;
    for (unsigned i = 0; i < 2; i++)
        open_side(i);
    side[0].fx.cluster.has = has;
}

static void end(void)
{
    for (unsigned i = 0; i < 2; i++)
        kvt_replica_end(&side[i]);
}

static void start(void)
{
    for (unsigned i = 0; i < 2; i++)
        kvt_replica_open(&side[i]);
}

/* Delivers the messages of one node to the other. Returns true if there were any. */
static bool deliver(unsigned from)
{
    kvt_replica *t = &side[from], *to = &side[!from];
    bool any = t->fx.sent_count > 0;

    for (size_t i = 0; i < t->fx.sent_count; i++) {
        messages++;
        longest = kvi_max_size(longest, t->fx.sent[i].bytes.len);
        if (t->fx.sent[i].m.kind == KVI_WIRE_SCAN)
            longest = kvi_max_size(longest, t->fx.sent[i].m.u.scan.bytes);
        bytes += t->fx.sent[i].bytes.len;
        if (lose == 0 || kvt_rng_below(&t->fx.rng, lose) > 0)
            kvt_receive(to->r, from + 1, &t->fx.sent[i].m);
    }
    kvt_effects_forget_sent(&t->fx);
    return any;
}

static void settle(void)
{
    bool any = true;

    while (any) {
        for (unsigned i = 0; i < 2; i++)
            kvt_effects_run(&side[i].fx);
        any = deliver(0);
        any = deliver(1) || any;
    }
}

static void tick_at(uint64_t now)
{
    for (unsigned i = 0; i < 2; i++) {
        kvi_cluster *c = &side[i].fx.cluster;

        c->wall_ms += (int64_t)((now - c->now_ns) / KVI_MS_NS);
        c->now_ns = now;
        kvi_replication_tick(side[i].r);
    }
    settle();
}

static void pass(uint64_t ns)
{
    uint64_t now = side[0].fx.cluster.now_ns, until = now + ns;

    while (now < until) {
        tick_at(now);
        now = kvi_max_u64(now + 1000, kvi_min_u64(kvi_replication_deadline(side[0].r),
                                                  kvi_replication_deadline(side[1].r)));
    }
    tick_at(until);
}

/* --- data ------------------------------------------------------------------------------------- */

typedef struct item {
    uint64_t token;
    char key[16];
} item;

static int by_token(const void *a, const void *b)
{
    uint64_t x = ((const item *)a)->token, y = ((const item *)b)->token;

    return (x > y) - (x < y);
}

static void store(unsigned i, const item *of, uint64_t counter)
{
    kvt_replica *t = &side[i];
    kvi_buf physical, object = kvt_object(t, false, 7, counter, "a value");

    kvi_buf_init(&physical, &t->fx.mem);
    OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, of->token, kvt_text(of->key)));
    kvt_effects_put(&t->fx, kvi_buf_slice(&physical), kvi_buf_slice(&object));
    kvi_buf_deinit(&physical);
    kvi_buf_deinit(&object);
}

/* Returns keys of one partition, in the order of the store. The caller frees them. */
static item *make_items(size_t count)
{
    const kvi_ring *ring = side[0].fx.cluster.ring;
    item *items = calloc(count, sizeof *items);
    size_t n = 0;

    cr_assert_not_null(items);
    for (unsigned i = 0; n < count; i++) {
        (void)snprintf(items[n].key, sizeof items[n].key, "%u", i);
        items[n].token = kvi_ring_token(ring, kvt_text(items[n].key));
        n += kvi_ring_partition(ring, items[n].token) == PARTITION;
    }
    qsort(items, count, sizeof *items, by_token);
    return items;
}

static bool same_sum(void)
{
    kvi_sum a, b;

    return kvi_trees_sum(&side[0].r->trees, 2, 0, 0, 0, &a) == KVI_TREES_KNOWN &&
           kvi_trees_sum(&side[1].r->trees, 1, 0, 0, 0, &b) == KVI_TREES_KNOWN && kvi_sum_eq(a, b);
}

typedef struct asked {
    kvi_repair repair;
    unsigned done;
} asked;

static void repaired(kvi_repair *repair)
{
    KVI_CONTAINER_OF(repair, asked, repair)->done++;
}

static void repair_within(asked *a, uint64_t ns)
{
    memset(a, 0, sizeof *a);
    a->repair.timeout_ns = ns;
    a->repair.done = repaired;
    bytes = messages = longest = 0;
    OK(kvi_repair_begin(&side[0].r->exchange, &a->repair));
    for (unsigned i = 0; i < 1000 && a->done == 0; i++)
        pass(KVT_SECOND / 100);
    cr_assert_eq(a->done, 1);
}

/* --- cost ------------------------------------------------------------------------------------- */

static void ignore_answer(void *user, const kvi_wire_message *answer)
{
    (void)user, (void)answer;
}

/* d differences among n keys cost O(d log n) bytes. Without differences there is a single
 * request. */
SYNC_TEST(bytes_follow_differences_not_keys)
{
    size_t count = (size_t)kvt_env_u64("KEYS", 100000);
    item *items = make_items(count);
    asked a;

    for (size_t i = 0; i < count; i++)
        for (unsigned s = 0; s < 2; s++)
            store(s, &items[i], 1);
    start();
    pass(5 * KVT_SECOND);
    cr_assert(same_sum());
    repair_within(&a, KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && a.repair.nodes_done == 1 && messages == 2);
    cr_assert_lt(bytes, 250);
    side[1].r->replica.proposer.answered = ignore_answer; /* node 2 applies its own writes */
    for (size_t d = 1; d <= 1000; d *= 10) {
        for (size_t i = 0; i < d; i++) { /* evenly spread; node 2 has the newer version */
            char key[16];
            kvi_buf object = kvt_object(&side[1], false, 7, 1 + d, "a value");

            memcpy(key, items[i * (count / d)].key, sizeof key);
            (void)kvt_apply(&side[1], kvt_text(key), &object, 0, 0, KV_MEMORY);
            kvi_buf_deinit(&object);
        }
        kvt_effects_run(&side[1].fx);
        kvt_effects_forget_sent(&side[1].fx);
        cr_assert(!same_sum());
        repair_within(&a, 10 * KVT_SECOND);
        if (getenv("KEYS"))
            fprintf(stderr,
                    "sync: %zu keys, %zu differ: %llu bytes, %llu messages, %llu compared\n", count,
                    d, (unsigned long long)bytes, (unsigned long long)messages,
                    (unsigned long long)a.repair.counts.compared);
        cr_assert(a.repair.err == KV_OK && a.repair.counts.received == d);
        cr_assert(a.repair.counts.different == d && a.repair.counts.sent == 0 && same_sum());
        cr_assert_lt(bytes, 8000 * d + 1000);
    }
    free(items);
}

/* A node that lacks most keys of a range fetches it in pages, and still sends its own. */
SYNC_TEST(a_range_that_is_mostly_missing_is_fetched_in_pages)
{
    item *items = make_items(3000);
    asked a;

    for (unsigned i = 0; i < 3000; i++)
        store(i % 300 != 0, &items[i], 1);
    start();
    pass(KVT_SECOND);
    repair_within(&a, 5 * KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && same_sum(), "the nodes still differ");
    cr_assert(a.repair.counts.received == 2990 && a.repair.counts.sent == 10);
    cr_assert_lt(messages, 200);
    free(items);
}

/* --- failures --------------------------------------------------------------------------------- */

SYNC_TEST(lost_messages_are_repeated)
{
    item *items = make_items(3000);
    asked a;

    for (unsigned i = 0; i < 3000; i++)
        store(i % 2, &items[i], 1);
    start();
    lose = 5;
    for (unsigned i = 0; i < 20 && !same_sum(); i++)
        pass(10 * KVT_SECOND);
    cr_assert(same_sum());
    lose = 0;
    repair_within(&a, KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && a.repair.counts.different == 0);
    free(items);
}

/* A new owner adopts the partition's generation, and then accepts no older objects of it. */
SYNC_TEST(new_owner_adopts_the_generation_of_the_partition)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION, .u.generation = {PARTITION, 5}};
    item *one = make_items(1);
    asked a;

    store(1, one, 1);
    start();
    for (unsigned i = 0; i < 2; i++)
        kvt_begin_plan(&side[i]);
    kvt_receive(side[1].r, 1, &m);
    pass(5 * KVT_SECOND);
    repair_within(&a, KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && same_sum());
    cr_assert_eq(kvi_generations_own(&side[0].r->replica.generations, one->token), 5);
    free(one);
}

/* All keys with the same hash tag have one token, so only pages can divide them, not ranges. */
SYNC_TEST(keys_of_one_token_are_compared_by_pages)
{
    unsigned count = 2 * KVI_DIGESTS_LIMIT_MAX + 100, missed = 0;
    asked a;
    item one;

    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(one.key, sizeof one.key, "{part}%05u", i);
        one.token = kvi_ring_token(side[0].fx.cluster.ring, kvt_text(one.key));
        if (i % 700 != 699)
            store(0, &one, 1);
        if (i < 1500 || i > 1600)
            store(1, &one, 1);
        missed += i % 700 == 699 || (i >= 1500 && i <= 1600);
    }
    start();
    pass(KVT_SECOND);
    repair_within(&a, 5 * KVT_SECOND);
    cr_assert_eq(a.repair.err, KV_OK);
    cr_assert_eq(a.repair.counts.different, missed);
    cr_assert_eq(a.repair.counts.received + a.repair.counts.sent, missed);
    cr_assert(same_sum());
}

/* Each node in turn lacks the first key, one in between, or the last one, or has an old version. */
Test(antientropy_exchange, one_key_of_a_large_hash_tag_costs_few_pages)
{
    const unsigned count = 12 * KVI_DIGESTS_LIMIT_MAX, keys[] = {0, count / 2, count - 1};

    for (unsigned trial = 0; trial < 8; trial++) {
        unsigned stale = trial % 2, key = keys[trial / 2 % 3];
        item one;
        asked a;

        begin();
        for (unsigned i = 0; i < count; i++) {
            (void)snprintf(one.key, sizeof one.key, "{part}%05u", i);
            one.token = kvi_ring_token(side[0].fx.cluster.ring, kvt_text(one.key));
            store(!stale, &one, 2);
            if (i != key || trial >= 6)
                store(stale, &one, i == key ? 1 : 2);
        }
        start();
        side[0].r->replica.budget = trial % 3 == 2 ? 512u << 10 : 0; /* its pages are shorter */
        pass(KVT_SECOND);
        repair_within(&a, 5 * KVT_SECOND);
        cr_assert(a.repair.err == KV_OK && a.repair.counts.different == 1 && same_sum());
        cr_assert_geq(a.repair.counts.compared, count);
        cr_assert_lt(bytes, 3 * 22 * KVI_DIGESTS_LIMIT_MAX, "more than the digests of two pages");
        end();
    }
}

/* A partition whose tree the peer does not know is not equal, even if this node has nothing of it.
 * A repair reports it. */
SYNC_TEST(unknown_is_not_equal)
{
    asked a;

    start();
    pass(KVT_SECOND);
    kvt_replica_close(&side[1]);
    kvt_effects_reopen(&side[1].fx);
    kvt_replica_open(&side[1]);
    kvt_effects_fail(&side[1].fx, KVT_SCAN, 0, 1000, KV_EIO);
    repair_within(&a, KVT_SECOND);
    cr_assert_eq(a.repair.err, KV_EUNAVAILABLE);
    cr_assert(a.repair.nodes_done == 0 && a.repair.counts.unknown > 0);
    kvt_effects_fail(&side[1].fx, KVT_SCAN, 0, 0, KV_OK);
    pass(20 * KVT_SECOND);
    repair_within(&a, KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && a.repair.nodes_done == 1);
}

/* Writes a key to side 0 alone, with a time that is ahead_ms from now. */
static void write_at_one(const char *key, int64_t ahead_ms)
{
    kvi_sibling s = {.dot = {{7, 1}, 5}, .value = kvt_text("value")};
    kvi_object o;
    kvi_buf b;

    kvi_object_init(&o, &side[0].fx.mem);
    kvi_buf_init(&b, &side[0].fx.mem);
    s.written_ms = side[0].fx.cluster.wall_ms + ahead_ms;
    OK(kvi_object_put(&o, NULL, &s));
    OK(kvi_object_encode(&o, &b));
    (void)kvt_apply(&side[0], kvt_text(key), &b, 0, 0, KV_MEMORY);
    kvt_effects_run(&side[0].fx);
    kvt_effects_forget_sent(&side[0].fx);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&b);
}

/* The key was written by a node whose clock was ahead. */
SYNC_TEST(keys_with_future_timestamps_are_compared)
{
    item *items = make_items(2);
    kvi_slice found;

    start();
    pass(KVT_SECOND);
    write_at_one(items[0].key, 3600000);
    pass(3 * KVI_EXCHANGE_PERIOD_NS);
    cr_assert(kvt_stored(&side[1], kvt_text(items[0].key), &found) && same_sum());
    free(items);
}

/* A write in progress reaches the other replicas by itself. Only a repair does not wait for
 * that. */
SYNC_TEST(young_keys_are_left_alone)
{
    item *items = make_items(2);
    kvi_slice found;

    start();
    pass(9 * KVT_SECOND);
    write_at_one(items[0].key, 0);
    pass(2 * KVT_SECOND);
    cr_assert(!kvt_stored(&side[1], kvt_text(items[0].key), &found));
    pass(2 * KVI_EXCHANGE_PERIOD_NS);
    cr_assert(kvt_stored(&side[1], kvt_text(items[0].key), &found) && same_sum());
    free(items);
}

static bool refuse_all(void *user, uint64_t node, uint64_t size)
{
    (void)user, (void)size;
    return node == 2;
}

/* The peer has less memory than before. It still sends the long objects that it has. */
SYNC_TEST(objects_too_long_to_send_are_still_received)
{
    item *items = make_items(3);
    kvi_slice found;
    asked a;

    store(0, &items[0], 1);
    store(1, &items[0], 1);
    store(0, &items[1], 1);
    store(1, &items[2], 1);
    side[0].fx.cluster.too_long = refuse_all;
    start();
    pass(KVT_SECOND);
    repair_within(&a, KVT_SECOND);
    cr_assert(kvt_stored(&side[0], kvt_text(items[2].key), &found), "an object was not received");
    cr_assert(!kvt_stored(&side[1], kvt_text(items[1].key), &found), "an object was sent");
    cr_assert(a.repair.counts.received == 1 && a.repair.counts.failed == 1);
    free(items);
}

/* Stores keys of this length at node 1, and starts the nodes. */
static void store_keys(unsigned count, size_t len)
{
    static char key[5000];
    kvt_replica *t = &side[0];
    kvi_buf physical, object = kvt_object(t, false, 7, 1, "a value");

    kvi_buf_init(&physical, &t->fx.mem);
    for (uint64_t token = 0; token < count; token++) {
        kvi_buf_clear(&physical);
        OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, token, kvi_slice_of(key, len)));
        kvt_effects_put(&t->fx, kvi_buf_slice(&physical), kvi_buf_slice(&object));
    }
    kvi_buf_deinit(&physical);
    kvi_buf_deinit(&object);
    start();
}

/* Returns the answer of node 1 to a request for the longest page of digests. */
static const kvt_sent *longest_page(void)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_DIGESTS,
                                .u.digests = {.id = 1,
                                              .space = KVI_KEYSPACE_DEFAULT,
                                              .token_to = KVI_DIGESTS_LIMIT_MAX,
                                              .limit = KVI_DIGESTS_LIMIT_MAX}};
    const kvt_sent *answer;

    kvt_receive(side[0].r, 2, &m);
    kvt_effects_run(&side[0].fx);
    answer = kvt_effects_last(&side[0].fx, 2, KVI_WIRE_DIGESTS_ANSWER);
    cr_assert_not_null(answer);
    return answer;
}

SYNC_TEST(a_page_of_long_keys_keeps_to_the_memory_budget)
{
    enum { BUDGET = 1 << 20 };
    const kvt_sent *answer;

    store_keys(100, 5000);
    side[0].r->replica.budget = BUDGET;
    answer = longest_page();
    cr_assert(answer->m.u.digests_answer.more, "the page has all keys");
    cr_assert_leq(answer->bytes.len, BUDGET / 8);
}

/* --- while requests wait ---------------------------------------------------------------------- */

#define LINK_BYTES 8192u

static size_t narrow(void *user, uint64_t node)
{
    (void)user, (void)node;
    return LINK_BYTES;
}

/* Node 1 has one key of many. So it asks for a page of digests, and then fetches the objects. */
SYNC_TEST(pages_fit_the_link)
{
    const unsigned count = 3000;
    item *items = make_items(count);
    asked a;

    for (unsigned i = 0; i < count; i++)
        store(1, &items[i], 1);
    store(0, &items[0], 1);
    start();
    pass(KVT_SECOND);
    side[0].fx.cluster.link_bytes = narrow;
    side[0].fx.cluster.load.crowded_until_ns = UINT64_MAX;
    repair_within(&a, 5 * KVT_SECOND);
    cr_assert(a.repair.err == KV_OK && same_sum());
    cr_assert_lt(longest, LINK_BYTES / 2);
    free(items);
}

static uint64_t confirmed_ns; /* when the last receipt that has returned was sent */

static bool after_receipt(void *user, uint64_t node, uint64_t sent_ns)
{
    (void)user, (void)node;
    return sent_ns >= confirmed_ns;
}

/* A receipt has overtaken the answer while the peer read its disk. */
SYNC_TEST(request_is_repeated_only_after_a_later_receipt)
{
    kvi_cluster *c = &side[0].fx.cluster;
    asked a = {.repair = {.timeout_ns = 60 * KVT_SECOND, .done = repaired}};

    start();
    pass(KVT_SECOND);
    c->queued = after_receipt;
    c->load.crowded_until_ns = UINT64_MAX;
    confirmed_ns = c->now_ns + KVI_EXCHANGE_RESEND_NS / 2;
    lose = 1;
    messages = 0;
    OK(kvi_repair_begin(&side[0].r->exchange, &a.repair));
    pass(3 * KVI_EXCHANGE_RESEND_NS);
    cr_assert_eq(messages, 1);
    lose = 0;
    confirmed_ns = UINT64_MAX;
    pass(3 * KVI_EXCHANGE_RESEND_NS);
    cr_assert(a.done == 1 && a.repair.err == KV_OK);
}

SYNC_TEST(rounds_wait_for_long_queues_but_go_on)
{
    kvi_cluster *c = &side[0].fx.cluster;
    item *items = make_items(1);

    store(1, &items[0], 1);
    c->load.crowded_until_ns = c->load.queued_until_ns = UINT64_MAX;
    start();
    pass(3 * KVI_EXCHANGE_PERIOD_NS);
    cr_assert_not(same_sum());
    pass(4 * KVI_EXCHANGE_PERIOD_NS);
    cr_assert(same_sum());
    free(items);
}

SYNC_TEST(rounds_wait_for_endless_hints_but_go_on)
{
    item *items = make_items(1);

    store(1, &items[0], 1);
    features = KVI_FEATURE_CATCHING_UP;
    start();
    pass(50 * KVI_MINUTE_NS);
    cr_assert_not(same_sum());
    pass(15 * KVI_MINUTE_NS);
    cr_assert(same_sum());
    free(items);
}

SYNC_TEST(a_congested_node_shortens_the_page_that_it_is_asked_for)
{
    kvi_cluster *c = &side[0].fx.cluster;

    store_keys(500, 16);
    c->link_bytes = narrow;
    cr_assert_not(longest_page()->m.u.digests_answer.more);
    c->load.crowded_until_ns = c->load.used_until_ns = c->load.queued_until_ns = UINT64_MAX;
    cr_assert_leq(longest_page()->bytes.len, LINK_BYTES / 4, "the page blocks the link");
}
