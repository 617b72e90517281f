/*
 * Many concurrent puts and overlapping batches under one hash tag. Writes of different keys do not
 * wait for each other, and those that share keys have one order.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/coordinator/impl.h"
#include "sim/scale.h"
#include "support/cluster.h"

#define WRITES   96u
#define KEYS     12u /* of the overlapping writes */
/* One message in 50 takes 300 times as long. Even that is too short to count as silence. */
#define DELAY_NS (KVI_MS_NS / 50)

typedef struct attempt {
    cl_request q;
    kvi_buf ops;
    unsigned keys; /* bit set */
} attempt;

static kvt_cluster *cl;
static attempt writes[WRITES];

static const char *name_of(unsigned key, char text[16])
{
    (void)snprintf(text, 16, "{tag}%u", key);
    return text;
}

/* Begins write i, whose value is i: a put of key `first`, or a batch that also has the `more`. */
static void begin_write(unsigned i, unsigned node, unsigned first, unsigned more)
{
    attempt *w = &writes[i];
    char key[16], value[16];

    (void)snprintf(value, sizeof value, "%u", i);
    cl_request_init(cl, &w->q, more ? KVI_REQUEST_BATCH : KVI_REQUEST_PUT, name_of(first, key),
                    value);
    w->q.r.order = KVI_ORDER_SUBMITTED;
    kvi_buf_init(&w->ops, &cl->mem);
    w->keys = first < KEYS ? more | 1u << first : 0;
    for (unsigned k = 0; more && k < KEYS; k++)
        if (w->keys >> k & 1)
            cl_batch_add(&w->ops, &w->q.r, KVI_WIRE_PUT, w->q.r.space, name_of(k, key), value);
    kvt_cluster_begin(cl, node, &w->q);
}

static void await_all(uint64_t seed)
{
    for (unsigned i = 0; i < WRITES; i++) {
        while (writes[i].q.dones == 0)
            cr_assert(kvt_cluster_step(cl));
        cr_assert_eq(writes[i].q.r.err, KV_OK, "SEED=%llu: write %u: %s", (unsigned long long)seed,
                     i, writes[i].q.r.detail);
    }
}

static void end(void)
{
    for (unsigned i = 0; i < WRITES; i++) {
        cl_request_deinit(&writes[i].q);
        kvi_buf_deinit(&writes[i].ops);
    }
    kvt_cluster_free(cl);
}

/* Returns the write whose value the node has, which must be the only one; WRITES: it has none. */
static unsigned stored(unsigned node, unsigned key)
{
    char name[16], value[16] = "";
    unsigned found = WRITES;
    kvi_object o;

    name_of(key, name);
    kvi_object_init(&o, &cl->mem);
    if (cl_object(cl, node, writes[0].q.r.space, kvi_slice_of(name, strlen(name)), &o)) {
        cr_assert_eq(o.count, 1, "%s has siblings", name);
        memcpy(value, o.siblings[0].value.data, o.siblings[0].value.len);
        found = (unsigned)strtoul(value, NULL, 10);
    }
    kvi_object_deinit(&o);
    return found;
}

/* Opens the windows as earlier traffic would, so that no write waits for its admission. */
static void open_windows(void)
{
    for (unsigned i = 0; i < cl->count; i++) {
        kvi_jobs *jobs = &cl->nodes[i].c->jobs;

        jobs->lane.window = UINT32_MAX;
        kvi_recent_note_greatest(&jobs->lane.used, UINT32_MAX, jobs->cluster->now_ns);
    }
}

/* Each node is the origin in turn: the first primary, the two others, and a node that is none. */
Test(coordinator_concurrent, writes_of_different_keys_of_a_tag_do_not_wait)
{
    for (unsigned mix = 0; mix <= 4; mix++) {
        unsigned nodes[CL_NODES_MAX], done = 0;

        cl = kvt_cluster_new(mix, 4, 3, NULL);
        cl->delay_max_ns = DELAY_NS;
        open_windows();
        (void)cl_preflist(cl, "{tag}", 3, nodes);
        for (unsigned i = 0; i < WRITES; i++)
            begin_write(i, mix < 4 ? mix : i % 4, i < KEYS / 2 ? 2 * i : KEYS + i,
                        i < KEYS / 2 ? 2u << 2 * i : 0);
        kvt_cluster_run_ns(cl, 5 * DELAY_NS);
        for (unsigned i = 0; i < WRITES; i++)
            done += writes[i].q.dones;
        cr_assert_geq(done, WRITES * 3 / 4, "writes have waited for each other");
        await_all(mix);
        end();
    }
}

/* Begins random writes at one node, or at all of them. */
static void begin_overlapping(unsigned origin)
{
    for (unsigned i = 0; i < WRITES; i++) {
        unsigned more = 0, batch = (unsigned)kvt_rng_below(&cl->rng, 6);
        unsigned node = origin == CL_NONE ? (unsigned)kvt_rng_below(&cl->rng, cl->count) : origin;

        for (unsigned k = 3; k <= batch; k++)
            more |= 1u << kvt_rng_below(&cl->rng, KEYS);
        begin_write(i, node, (unsigned)kvt_rng_below(&cl->rng, KEYS), more);
        kvt_cluster_run_ns(cl, 1 + kvt_rng_below(&cl->rng, DELAY_NS / 2));
    }
}

/* Checks that the writes have one order in which each key has the value of its last write. There is
 * none if two batches have each overwritten a key of the other. */
static void check_one_order(uint64_t seed, const unsigned last[KEYS])
{
    unsigned open = 0;

    for (unsigned k = 0; k < KEYS; k++)
        open |= (unsigned)(last[k] < WRITES) << k;
    while (open != 0) { /* takes away the writes that can be the latest of the rest */
        unsigned before = open;

        for (unsigned k = 0; k < KEYS; k++) {
            bool latest = open >> k & 1;

            for (unsigned j = 0; latest && j < KEYS; j++)
                latest = !((open & writes[last[k]].keys) >> j & 1) || last[j] == last[k];
            if (latest)
                open &= ~writes[last[k]].keys;
        }
        cr_assert_neq(open, before, "SEED=%llu: batches are mixed", (unsigned long long)seed);
    }
}

static void run_overlapping(uint64_t seed)
{
    unsigned nodes[CL_NODES_MAX], last[KEYS], origin;

    cl = kvt_cluster_new(seed, 4, 3, NULL);
    cl->delay_max_ns = DELAY_NS;
    cl->double_ppm = seed % 2 ? 100000 : 0;
    (void)cl_preflist(cl, "{tag}", 3, nodes);
    origin = seed % 4 < 2 ? nodes[seed % 4] : CL_NONE;
    begin_overlapping(origin);
    await_all(seed);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    for (unsigned k = 0; k < KEYS; k++) {
        unsigned latest = WRITES;

        for (unsigned i = 0; i < WRITES; i++)
            latest = writes[i].keys >> k & 1 ? i : latest;
        last[k] = stored(nodes[0], k);
        cr_assert(last[k] == stored(nodes[1], k) && last[k] == stored(nodes[2], k));
        cr_assert_eq(last[k] == WRITES, latest == WRITES);
        cr_assert(origin == CL_NONE || last[k] == latest, "SEED=%llu: write %u has replaced %u",
                  (unsigned long long)seed, last[k], latest);
    }
    check_one_order(seed, last);
    end();
}

Test(coordinator_concurrent, overlapping_batches_and_puts_keep_one_order)
{
    for (uint64_t i = 0; i < kvt_seeds(1, 24); i++)
        run_overlapping(kvt_env_u64("SEED", 1) + i);
}
