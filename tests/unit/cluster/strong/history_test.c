/*
 * Histories of a strong keyspace are linearizable (strong/strong.h), with two to five
 * replicas, and with writers that have none. Messages get lost, or are up to half an hour late.
 * Meanwhile deleted keys are removed, nodes crash, and replicas fail to read a register. An
 * uncertain write takes no effect after a later write has succeeded. Additions take effect once,
 * and return the right sums.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "sim/sim_history.h"
#include "support/cluster.h"

#define MS      KVI_MS_NS
#define MINUTE  (60000 * MS)
#define SEEDS   60u
#define CLIENTS 10u
#define STEPS   160u

typedef struct client {
    cl_request q;
    bool busy;
    uint64_t operation;
    uint8_t context[256]; /* of the last answer */
    size_t context_len;
} client;

typedef struct fixture {
    kvt_cluster *cl;
    uint32_t space;
    kv_history *history;
    unsigned keys;
    bool hasty;              /* half of the writes are given up after a few round trips */
    uint8_t kinds[4];        /* of requests, equally likely: 0 is a get, 1 a delete, more a put */
    unsigned nodes;          /* that the clients of a counter use */
    unsigned sums, refusals; /* additions that have succeeded; those with KV_ERANGE */
    uint64_t undecided;      /* keys */
    client clients[CLIENTS];
} fixture;

static uint64_t draw(fixture *s, uint64_t n)
{
    return kvt_rng_below(&s->cl->rng, n);
}

/* --- clients ---------------------------------------------------------------------------------- */

/* Records the answer to a request that is done. */
static void end(fixture *s, client *c)
{
    int err = c->q.lost ? KV_EUNCERTAIN : c->q.r.err;
    bool known = err == KV_OK || err == KV_ENOTFOUND ||
                 (err == KV_ECONFLICT && (c->q.r.flags & KV_RETURN_CURRENT));
    kv_result result = KV_RESULT_INIT;
    kv_value value = {0};
    kvi_object o;

    kvi_object_init(&o, &s->cl->mem);
    if (known && c->q.r.object.len > 0) {
        cr_assert_eq(kvi_object_decode(&o, kvi_buf_slice(&c->q.r.object)), KV_OK);
        cr_assert_eq(o.count, 1);
        value.data = o.siblings[0].value.data;
        value.len = o.siblings[0].value.len;
        result.values = &value;
        result.count = !(o.siblings[0].flags & KVI_SIBLING_TOMBSTONE);
    }
    result.sum = c->q.r.sum;
    s->sums += err == KV_OK && c->q.r.call == KVI_REQUEST_ADD;
    s->refusals += err == KV_ERANGE;
    c->context_len = known ? c->q.r.sealed.len : 0;
    cr_assert_leq(c->context_len, sizeof c->context);
    if (c->context_len > 0)
        memcpy(c->context, c->q.r.sealed.data, c->context_len);
    result.context = (kv_slice){c->context, c->context_len};
    cr_assert_eq(kv_history_end(s->history, c->operation, err, &result, 0), KV_OK);
    kvi_object_deinit(&o);
    cl_request_deinit(&c->q);
    c->busy = false;
}

static void end_all(fixture *s)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        if (s->clients[i].busy && s->clients[i].q.dones > 0)
            end(s, &s->clients[i]);
}

/* Sends a request of a random kind. Half of the writes use the context of the client's last answer,
 * and keep the key. */
static void ask(fixture *s, unsigned i, unsigned number)
{
    static const enum kvi_request_call calls[] = {KVI_REQUEST_GET, KVI_REQUEST_DELETE,
                                                  KVI_REQUEST_PUT, KVI_REQUEST_PUT};
    static const uint32_t public_calls[] = {KV_REQUEST_GET, KV_REQUEST_DELETE, KV_REQUEST_PUT,
                                            KV_REQUEST_PUT};
    client *c = &s->clients[i];
    unsigned kind = s->kinds[draw(s, 4)];
    bool goes_on = c->context_len > 0 && draw(s, 2) == 0;
    char key[sizeof c->q.key] = "a", value[16];
    kv_request request = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    if (goes_on)
        memcpy(key, c->q.key, sizeof key);
    else
        key[0] = (char)('a' + draw(s, s->keys));
    snprintf(value, sizeof value, "%u", number);
    cl_request_init(s->cl, &c->q, calls[kind], key, kind >= 2 ? value : NULL);
    c->q.r.space = s->space;
    c->q.r.timeout_ns = (100 + draw(s, 2000)) * (draw(s, 10) == 0 ? 1000 : 1) * MS;
    if (s->hasty && kind > 0 && draw(s, 2) == 0)
        c->q.r.timeout_ns = (3 + draw(s, 4)) * s->cl->delay_max_ns;
    if (kind > 0 && goes_on)
        op.context = (kv_slice){c->context, c->context_len};
    else if (kind > 0)
        op.condition = (uint8_t)draw(s, 3);
    c->q.r.context = kvi_slice_of(op.context.data, op.context.len);
    c->q.r.condition = op.condition;
    request.call = public_calls[kind];
    request.key = (kv_slice){c->q.key, 1};
    request.value = (kv_slice){c->q.value, strlen(c->q.value)};
    request.op = &op;
    cr_assert_eq(kv_history_begin(s->history, &request, 0, &c->operation), KV_OK);
    c->busy = true;
    kvt_cluster_begin(s->cl, i % s->cl->count, &c->q);
}

/* Sends a request to the counter "a". Most are additions. Some puts make it refuse them. */
static void ask_counter(fixture *s, unsigned i, unsigned number)
{
    static const char *const odd_values[] = {"text", "9223372036854775800"};
    client *c = &s->clients[i];
    unsigned dice = (unsigned)draw(s, 20);
    kv_request request = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char value[32];

    snprintf(value, sizeof value, "%u", 1000 * number);
    if (dice < 14) {
        request.call = KV_REQUEST_ADD;
        request.delta = (int64_t)(1 + draw(s, 3) * 5) * (draw(s, 8) ? 1 : -1);
        cl_addition_init(s->cl, &c->q, "a", request.delta);
    } else if (dice < 17) {
        request.call = KV_REQUEST_PUT;
        cl_request_init(s->cl, &c->q, KVI_REQUEST_PUT, "a",
                        draw(s, 6) ? value : odd_values[draw(s, 2)]);
        request.value = c->q.r.value;
    } else {
        request.call = dice < 19 ? KV_REQUEST_GET : KV_REQUEST_DELETE;
        cl_request_init(s->cl, &c->q, dice < 19 ? KVI_REQUEST_GET : KVI_REQUEST_DELETE, "a", NULL);
    }
    if (request.call != KV_REQUEST_GET && draw(s, 4) == 0) {
        op.condition = (uint8_t)draw(s, 3);
        op.context = (kv_slice){c->context, op.condition ? 0 : c->context_len};
        op.flags = draw(s, 2) ? KV_RETURN_CURRENT : 0;
    }
    c->q.r.space = s->space;
    c->q.r.timeout_ns = draw(s, 8) ? 3000 * MS : (3 + draw(s, 20)) * s->cl->delay_max_ns;
    c->q.r.context = op.context;
    c->q.r.condition = op.condition;
    c->q.r.flags = op.flags;
    request.key = c->q.r.key;
    request.op = &op;
    cr_assert_eq(kv_history_begin(s->history, &request, 0, &c->operation), KV_OK);
    c->busy = true;
    kvt_cluster_begin(s->cl, i % s->nodes, &c->q);
}

/* --- what happens to the cluster -------------------------------------------------------------- */

static void heal(kvt_cluster *cl)
{
    memset(cl->cut, 0, sizeof cl->cut);
    for (unsigned i = 0; i < cl->count; i++)
        if (!cl->nodes[i].up)
            kvt_cluster_reopen(cl, i);
    for (unsigned i = 0; i < cl->count; i++)
        kvt_cluster_notice(cl, i);
}

static void disturb(fixture *s)
{
    kvt_cluster *cl = s->cl;
    unsigned a = (unsigned)draw(s, cl->count), b = (unsigned)draw(s, cl->count);
    unsigned loss_ppm = cl->loss_ppm;

    switch (draw(s, 40)) {
    case 0:
        if (cl->nodes[a].up)
            kvt_cluster_crash(cl, a);
        break;
    case 1:
    case 2:
        heal(cl);
        break;
    case 3: /* the node does not notice it */
    case 4:
        cl->cut[a][b] = a != b;
        break;
    case 5:
        cl->cut[a][b] = a != b;
        kvt_cluster_notice(cl, a);
        break;
    case 6:
    case 7:
        if (cl->parcel_count > 0)
            cl->parcels[draw(s, cl->parcel_count)].at_ns += draw(s, 30) * MINUTE;
        break;
    case 8: /* deleted keys are removed */
        heal(cl);
        if (s->hasty) /* in that time the replicas would complete what writes have left */
            break;
        cl->loss_ppm = 0;
        kvt_cluster_run_ns(cl, (8 + draw(s, 30)) * MINUTE);
        cl->loss_ppm = loss_ppm;
        break;
    case 9:
        kvt_effects_fail(&cl->nodes[a].fx, KVT_READ, 0, 1, KV_ECORRUPT);
        break;
    default:
        break;
    }
}

/* --- a run ------------------------------------------------------------------------------------ */

static void begin(fixture *s, uint64_t seed)
{
    static const uint8_t sizes[][2] = {{3, 3}, {4, 3}, {6, 5}, {6, 3}, {5, 4}, {3, 2}};
    const uint8_t *size = sizes[seed % (sizeof sizes / sizeof *sizes)];
    const kvi_ring_policy policy = {
        .n = size[1], .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *ring = NULL;
    uint32_t count;

    *s = (fixture){.keys = 2, .kinds = {0, 1, 2, 3}};
    s->cl = kvt_cluster_new(seed, size[0], size[1], NULL);
    cr_assert_eq(kvi_ring_add_space(s->cl->ring, "strong", &policy, &ring), KV_OK);
    cl_set_ring(s->cl, ring);
    (void)kvi_ring_spaces(ring, &count);
    s->space = kvi_ring_spaces(ring, &count)[count - 1].id;
    s->cl->collects = true;
    for (unsigned i = 0; i < s->cl->count; i++)
        kvt_cluster_crash(s->cl, i);
    heal(s->cl);
    s->cl->loss_ppm = (unsigned)draw(s, 4) * 100000;
    s->cl->double_ppm = 50000;
    s->cl->delay_max_ns = draw(s, 2) ? MS : 30 * MS;
    cr_assert_eq(kv_history_new(&s->history), KV_OK);
    kvi_history_set_strong(s->history);
}

/* Returns the number of tombstones that were removed. */
static uint64_t finish(fixture *s, uint64_t seed)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    uint64_t removed = 0;

    heal(s->cl);
    for (unsigned i = 0; i < CLIENTS; i++)
        while (s->clients[i].busy && s->clients[i].q.dones == 0)
            cr_assert(kvt_cluster_step(s->cl));
    end_all(s);
    cr_assert_neq(kv_history_check(s->history, &report), KV_ECONFLICT, "seed %llu: %s",
                  (unsigned long long)seed, report.text);
    s->undecided = report.undecided;
    for (unsigned i = 0; i < s->cl->count; i++)
        removed += kvi_gc_statistics(&s->cl->nodes[i].r->gc).removed;
    kv_history_free(s->history);
    kvt_cluster_free(s->cl);
    return removed;
}

static void play(fixture *s, unsigned steps)
{
    for (unsigned number = 0; number < steps; number++) {
        unsigned i = (unsigned)draw(s, CLIENTS);

        end_all(s);
        if (!s->clients[i].busy && s->cl->nodes[i % s->cl->count].up)
            ask(s, i, number);
        kvt_cluster_run_ns(s->cl, draw(s, 40) * MS);
        disturb(s);
    }
}

Test(strong_history, it_is_linearizable)
{
    uint64_t first = kvt_env_u64("SEED", 1), removed = 0;

    for (uint64_t seed = first; seed < first + SEEDS; seed++) {
        fixture s;

        begin(&s, seed);
        play(&s, STEPS);
        removed += finish(&s, seed);
    }
    cr_assert_gt(removed, 0);
}

/* Frequent puts soon replace whatever an interrupted write has left. Here many writes are
 * interrupted, and their versions stay for long. */
Test(strong_history, it_is_so_with_any_mix_of_requests)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + SEEDS; seed++) {
        fixture s;

        begin(&s, seed);
        s.keys = 8 + (unsigned)draw(&s, 18);
        s.kinds[3] = (uint8_t)draw(&s, 2);
        s.hasty = true;
        s.cl->loss_ppm = 300000;
        play(&s, 8 * STEPS);
        (void)finish(&s, seed);
    }
}

/* Several requests wait at each of two or three nodes, so bundles compete. Some are canceled. */
static void count(fixture *s)
{
    for (unsigned number = 0; number < 4 * STEPS; number++) {
        unsigned i = (unsigned)draw(s, CLIENTS);
        client *c = &s->clients[i];
        const cl_node *node = &s->cl->nodes[i % s->nodes];

        end_all(s);
        if (!c->busy && node->up)
            ask_counter(s, i, number);
        else if (node->up && draw(s, 30) == 0)
            kvi_coordinator_cancel(node->c, &c->q.r);
        kvt_cluster_run_ns(s->cl, draw(s, 4) * draw(s, s->cl->delay_max_ns));
        if (draw(s, 4) == 0)
            disturb(s);
    }
}

Test(strong_history, it_is_so_with_additions)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = SEEDS / 2;
    unsigned sums = 0, refusals = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        fixture s;

        begin(&s, seed);
        s.nodes = 2 + (unsigned)draw(&s, 2);
        s.hasty = draw(&s, 4) > 0;
        s.cl->loss_ppm /= 4;
        count(&s);
        (void)finish(&s, seed);
        cr_assert_eq(s.undecided, 0, "seed %llu is not decided", (unsigned long long)seed);
        sums += s.sums;
        refusals += s.refusals;
    }
    cr_assert(sums > 10 * seeds && refusals > 0, "%u sums, %u refusals", sums, refusals);
}
