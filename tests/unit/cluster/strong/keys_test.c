/*
 * The queue of the writes of a key, and what a node remembers of its last write
 * (strong/keys.c). Three nodes have all keys. The messages of a write tell how many
 * round trips it needed.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/strong/strong.h"
#include "support/cluster.h"

#define MS        KVI_MS_NS
#define ONE_ROUND 2u /* requests to the other two nodes */
#define LONG_KEY  60000u
#define TWO       3u /* one promise is enough, with that of this node */

static kvt_cluster *cl;
static uint32_t space;

static void begin_with(unsigned nodes)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *next = NULL;

    cl = kvt_cluster_new(1, nodes, 3, NULL);
    cl->delay_max_ns = MS / 100; /* no voter is so late that another one is asked */
    space = kvi_ring_next_space_id(cl->ring);
    cr_assert_eq(kvi_ring_add_space(cl->ring, "strong", &policy, &next), KV_OK);
    cl_set_ring(cl, next);
}

static void begin(void)
{
    begin_with(3);
}

static void end(void)
{
    kvt_cluster_free(cl);
}

#define KEYS_TEST(name) Test(strong_keys, name, .init = begin, .fini = end)

static void start(unsigned node, cl_request *q, const char *key, const char *value)
{
    cl_request_init(cl, q, KVI_REQUEST_PUT, key, value);
    q->r.space = space;
    kvt_cluster_begin(cl, node, q);
}

/* Returns the number of requests to voters that have arrived since the last call. */
static uint64_t requests(void)
{
    static uint64_t before;
    uint64_t now, since;

    kvt_cluster_run_ns(cl, 1000 * MS);
    now = cl->delivered[KVI_WIRE_REGISTER];
    since = now - before;
    before = now;
    return since;
}

/* Runs the cluster until the request ends, and returns its error. */
static int finish(cl_request *q)
{
    while (q->dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cl_request_deinit(q);
    return q->r.err;
}

/* Puts a value, and returns the number of requests to voters. */
static uint64_t put(unsigned node, const char *key, const char *value)
{
    cl_request q;

    (void)requests();
    start(node, &q, key, value);
    cr_assert_eq(finish(&q), KV_OK, "%s", q.r.detail);
    return requests();
}

static void has(const char *key, const char *value)
{
    cr_assert_eq(cl_holders(cl, space, kvi_slice_of(key, strlen(key)), value), 3, "%s", value);
}

/* --- what is remembered ----------------------------------------------------------------------- */

KEYS_TEST(long_keys_push_out_older_ones)
{
    static char key[LONG_KEY];

    cr_assert_eq(put(0, "a", "first"), TWO);
    cr_assert_eq(put(0, "a", "second"), ONE_ROUND);
    for (unsigned i = 0; i <= KVI_STRONG_KEYS_BYTES / LONG_KEY; i++) {
        cl_request q;

        key[0] = (char)i;
        cl_request_init(cl, &q, KVI_REQUEST_PUT, "", "value");
        q.r.space = space;
        q.r.key = kvi_slice_of(key, sizeof key);
        kvt_cluster_begin(cl, 0, &q);
        cr_assert_eq(finish(&q), KV_OK, "%s", q.r.detail);
    }
    cr_assert_eq(put(0, "a", "third"), TWO, "the node has forgotten the key");
    has("a", "third");
}

KEYS_TEST(a_node_that_keeps_writing_a_key_needs_one_round_trip)
{
    char value[8];

    cr_assert_eq(put(0, "a", "first"), TWO);
    cr_assert_eq(put(0, "b", "first"), TWO, "another key");
    for (unsigned i = 0; i < 10; i++) {
        (void)snprintf(value, sizeof value, "%u", i);
        cr_assert_eq(put(0, "a", value), ONE_ROUND);
        cr_assert_eq(put(0, "b", value), ONE_ROUND);
    }
    has("a", "9");
    has("b", "9");
}

KEYS_TEST(a_write_of_another_node_takes_the_promise)
{
    cr_assert_eq(put(0, "a", "first"), TWO);
    cr_assert_eq(put(1, "a", "second"), TWO);
    cr_assert_gt(put(0, "a", "third"), TWO, "the voters refuse its ballot first");
    has("a", "third");
    cr_assert_eq(put(0, "a", "fourth"), ONE_ROUND);
}

KEYS_TEST(an_old_promise_is_not_used)
{
    cr_assert_eq(put(0, "a", "first"), TWO);
    kvt_cluster_run_ns(cl, KVI_STRONG_PROMISE_NS);
    cr_assert_eq(put(0, "a", "second"), TWO);
}

/* The promise was given by the voters of the former ring. */
KEYS_TEST(a_new_ring_ends_the_promise)
{
    const kvi_ring_policy policy = {.n = 1, .r = 1, .w = 1};
    kvi_ring *next = NULL;

    cr_assert_eq(put(0, "a", "first"), TWO);
    cr_assert_eq(kvi_ring_add_space(cl->ring, "another", &policy, &next), KV_OK);
    cl_set_ring(cl, next);
    cr_assert_eq(put(0, "a", "second"), TWO);
    cr_assert_eq(put(0, "a", "third"), ONE_ROUND);
}

/* --- the queue -------------------------------------------------------------------------------- */

static unsigned done_count;

static void note_order(cl_request *q)
{
    cr_assert_eq(q->r.err, KV_OK, "%s", q->r.detail);
    cr_assert_eq((unsigned)atoi(q->value), done_count, "another write has overtaken it");
    done_count++;
}

KEYS_TEST(writes_of_a_node_take_turns_instead_of_competing)
{
    enum { WRITES = 20 };
    cl_request q[WRITES];

    done_count = 0;
    (void)put(0, "a", "first");
    for (unsigned i = 0; i < WRITES; i++) {
        char value[8];

        (void)snprintf(value, sizeof value, "%u", i);
        cl_request_init(cl, &q[i], KVI_REQUEST_PUT, "a", value);
        q[i].r.space = space;
        q[i].r.condition = KV_IF_PRESENT; /* without a condition, they share a round */
        q[i].check = note_order;
        kvt_cluster_begin(cl, 0, &q[i]);
    }
    cr_assert_eq(requests(), WRITES * ONE_ROUND);
    cr_assert_eq(done_count, WRITES);
    has("a", "19");
    for (unsigned i = 0; i < WRITES; i++)
        cl_request_deinit(&q[i]);
}

/* The first write has its turn, but no voter answers. The second one gives up while it waits. */
KEYS_TEST(a_write_that_gives_up_does_not_stop_the_next)
{
    const uint64_t timeouts[3] = {200 * MS, 100 * MS, 3000 * MS};
    cl_request q[3];

    for (unsigned other = 1; other < 3; other++)
        cl->cut[0][other] = true;
    for (unsigned i = 0; i < 3; i++) {
        cl_request_init(cl, &q[i], KVI_REQUEST_PUT, "a", i == 2 ? "third" : "lost");
        q[i].r.space = space;
        q[i].r.timeout_ns = timeouts[i];
        kvt_cluster_begin(cl, 0, &q[i]);
    }
    kvt_cluster_run_ns(cl, 150 * MS);
    cr_assert(q[0].dones == 0 && q[1].dones == 1 && q[2].dones == 0);
    cr_assert_eq(q[1].r.err, KV_EUNAVAILABLE);
    for (unsigned other = 1; other < 3; other++)
        cl->cut[0][other] = false;
    kvt_cluster_run_ns(cl, 3000 * MS);
    cr_assert_eq(q[2].r.err, KV_OK, "%s", q[2].r.detail);
    has("a", "third");
    for (unsigned i = 0; i < 3; i++)
        cl_request_deinit(&q[i]);
}

/* --- interrupted writes ----------------------------------------------------------------------- */

/* Runs until this node stores a version with this value; NULL: a tombstone. */
static void wait_for(unsigned node, const char *value)
{
    uint64_t until = cl->now_ns + 10000 * MS;
    bool found = false;

    while (!found) {
        kvi_object o;

        cr_assert(cl_step(cl, until), "no replica accepts the version");
        kvi_object_init(&o, &cl->mem);
        if (cl_object(cl, node, space, kvi_slice_of("a", 1), &o))
            found = value ? cl_copies(&o, value) > 0
                          : o.count > 0 && (o.siblings[0].flags & KVI_SIBLING_TOMBSTONE);
        kvi_object_deinit(&o);
    }
}

/* Deletes "a" at a node without a replica, so that only one replica accepts the tombstone. */
static void delete_halfway(unsigned node, const unsigned replicas[3])
{
    uint64_t promises = cl->delivered[KVI_WIRE_REGISTER_ANSWER] + 2;
    cl_request q;

    cl->cut[node][replicas[2]] = true;
    cl_request_init(cl, &q, KVI_REQUEST_DELETE, "a", NULL);
    q.r.space = space;
    q.r.timeout_ns = 1000 * MS;
    kvt_cluster_begin(cl, node, &q);
    while (cl->delivered[KVI_WIRE_REGISTER_ANSWER] < promises)
        cr_assert(kvt_cluster_step(cl));
    cl->cut[node][replicas[1]] = true;
    wait_for(replicas[0], NULL);
    kvt_cluster_run_ns(cl, 2000 * MS);
    cr_assert_eq(q.r.err, KV_EUNCERTAIN);
    cl_request_deinit(&q);
    cl->cut[node][replicas[1]] = cl->cut[node][replicas[2]] = false;
}

/* Puts "second" at the first replica. All replicas accept it, but their answers are lost. Before
 * they are repeated, another node puts "third". */
static void put_overwritten(unsigned other, const unsigned replicas[3])
{
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "a", "second");
    q.r.space = space;
    q.r.condition = KV_IF_ABSENT;
    q.r.timeout_ns = 20000 * MS;
    kvt_cluster_begin(cl, replicas[0], &q);
    wait_for(replicas[0], "second");
    cl->cut[replicas[1]][replicas[0]] = cl->cut[replicas[2]][replicas[0]] = true;
    wait_for(replicas[1], "second");
    (void)put(other, "a", "third");
    cr_assert_eq(q.dones, 0);
    cl->cut[replicas[1]][replicas[0]] = cl->cut[replicas[2]][replicas[0]] = false;
    kvt_cluster_run_ns(cl, 20000 * MS);
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
}

/* The first replica remembers its promise from "first". Its next write ends without a decision of
 * its own, because another node has written since. */
KEYS_TEST(an_interrupted_write_ends_the_promise)
{
    unsigned replicas[4], other = 0;

    end();
    begin_with(4);
    cr_assert_eq(cl_preflist(cl, "a", 3, replicas), 4);
    other = replicas[3];
    (void)put(replicas[0], "a", "first");
    delete_halfway(other, replicas);
    put_overwritten(other, replicas);
    (void)put(replicas[0], "a", "fourth");
    has("a", "fourth");
}
