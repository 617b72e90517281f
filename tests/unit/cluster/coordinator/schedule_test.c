/*
 * Random schedules: clients at all nodes, a network that loses, duplicates and reorders, nodes that
 * are isolated and crash, allocations that fail, disks that are full, a ring that changes, and
 * generations that begin.
 * The stores are then checked against the acknowledgements.
 *
 * SEED=n repeats one schedule; SCHEDULES=n sets their number.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/context.h"
#include "support/cluster.h"
#include "support/driver.h"
#include "support/failmem.h"

#define WRITES    48u
#define SCHEDULES 150u

/* The use of a key. Concurrent writes to PILE keys add siblings and replace nothing. Each write to
 * a CHAIN key replaces what an earlier one wrote. STAMPED keys use last write wins. */
enum kind { PILE, CHAIN, STAMPED };

/* Three of the keys have one hash tag. */
static const char *const keys[] = {"pile0", "{t}pile1", "chain0", "{t}chain1", "{t}stamped0"};

typedef struct attempt {
    cl_request q;
    enum kind kind;
    unsigned held; /* bit mask of the nodes that held the write when it was answered */
    uint64_t ended_ns;
} attempt;

typedef struct fixture {
    kvt_cluster *cl;
    uint64_t seed;
    attempt writes[WRITES];
    unsigned count;
    kvt_failmem fm;
    bool fails;
    bool changes;        /* the ring changes all the time */
    uint64_t generation; /* the highest one that any node knows */
    kvt_driver driver;
} fixture;

#define MUST(x, ...) cr_assert(x, "SEED=%llu: " __VA_ARGS__)
#define SEED(w)      (unsigned long long)(w)->seed

static kvi_vv clock_of(fixture *w, const cl_request *q, kvi_slice sealed)
{
    kvi_buf physical;
    kvi_vv seen;

    kvi_buf_init(&physical, &w->cl->nodes[0].fx.mem);
    kvi_vv_init(&seen, &w->cl->nodes[0].fx.mem);
    KVI_ASSERT(kvi_key_data(&physical, q->r.space, kvi_ring_token(w->cl->ring, q->r.key),
                            q->r.key) == KV_OK);
    KVI_ASSERT(kvi_context_open(sealed, kvi_ring_secret(w->cl->ring), kvi_buf_slice(&physical),
                                &seen) == KV_OK);
    kvi_buf_deinit(&physical);
    return seen;
}

/* Returns true if o includes the versions in `made`. */
static bool holds(const kvi_object *o, const kvi_vv *made)
{
    if (!o->lww) {
        enum kvi_vv_order order = kvi_vv_compare(&o->seen, made);

        return order == KVI_VV_EQUAL || order == KVI_VV_AFTER;
    }
    return o->count == 1 && made->count == 1 &&
           o->siblings[0].dot.counter >= made->entries[0].counter;
}

/* Checks an acknowledgement when it is given. */
static void check_acks(cl_request *q)
{
    attempt *wr = KVI_CONTAINER_OF(q, attempt, q);
    fixture *w = q->user;
    unsigned holders = 0;
    kvi_vv made;

    wr->ended_ns = w->cl->now_ns;
    if (q->r.err && q->r.err != KV_EUNCERTAIN) {
        MUST(q->r.acks == 0, "%s: refused with %d and held by %u", SEED(w), q->value, q->r.err,
             q->r.acks);
        return;
    }
    if (q->r.err == KV_OK && q->r.call == KVI_REQUEST_PUT) /* a delete may find nothing to delete */
        MUST(q->r.acks >= (q->r.w ? q->r.w : 2), "%s: acknowledged by %u", SEED(w), q->value,
             q->r.acks);
    MUST(q->r.acks == q->r.primaries + q->r.fallbacks && q->r.acks <= 3, "%s: counts", SEED(w),
         q->value);
    if (q->r.acks == 0 || (q->r.err && q->r.sealed.len == 0))
        return;
    made = clock_of(w, q, kvi_buf_slice(&q->r.sealed));
    for (unsigned i = 0; i < w->cl->count; i++) {
        kvi_object o;

        kvi_object_init(&o, &w->cl->nodes[0].fx.mem);
        /* The context in the answer may be empty. At PILE keys the value is checked instead. */
        if (cl_object(w->cl, i, q->r.space, q->r.key, &o) && holds(&o, &made) &&
            (wr->kind != PILE || cl_copies(&o, q->value) > 0)) {
            wr->held |= 1u << i;
            holders++;
        }
        kvi_object_deinit(&o);
    }
    if (made.count == 0 && wr->kind != PILE) /* there was nothing to delete */
        holders = q->r.acks;
    kvi_vv_deinit(&made);
    MUST(holders >= q->r.acks, "%s: %u are said to hold it, %u do", SEED(w), q->value, q->r.acks,
         holders);
}

static void begin_write(fixture *w)
{
    kvt_cluster *cl = w->cl;
    unsigned node = (unsigned)kvt_rng_below(&cl->rng, cl->count);
    unsigned k = (unsigned)kvt_rng_below(&cl->rng, 5);
    attempt *wr = &w->writes[w->count];
    char value[32];

    if (!cl->nodes[node].up)
        return;
    snprintf(value, sizeof value, "<%u>", w->count);
    cl_request_init(cl, &wr->q, KVI_REQUEST_PUT, keys[k], value);
    wr->kind = k < 2 ? PILE : k < 4 ? CHAIN : STAMPED;
    wr->q.user = w;
    wr->q.check = check_acks;
    wr->q.r.timeout_ns = 500 * KVI_MS_NS + kvt_rng_below(&cl->rng, 4 * KVI_SECOND_NS);
    wr->q.r.w = (uint8_t)kvt_rng_below(&cl->rng, 4);
    if (kvt_rng_below(&cl->rng, 8) == 0)
        wr->q.r.flags |= KV_PRIMARIES_ONLY;
    if (wr->kind == STAMPED)
        wr->q.r.space = CL_LWW;
    if (wr->kind == PILE)
        cl_empty_context(cl, &wr->q);
    if (wr->kind == CHAIN) { /* uses the latest context of this key */
        for (unsigned i = w->count; i-- > 0;) {
            attempt *before = &w->writes[i];

            if (before->kind != CHAIN || strcmp(before->q.key, wr->q.key) != 0 ||
                before->q.dones == 0 || before->q.r.err || before->q.r.sealed.len == 0)
                continue;
            cr_assert_eq(
                kvi_buf_set(&wr->q.context, before->q.r.sealed.data, before->q.r.sealed.len),
                KV_OK);
            wr->q.r.context = kvi_buf_slice(&wr->q.context);
            break;
        }
        if (kvt_rng_below(&cl->rng, 4) == 0)
            wr->q.r.call = KVI_REQUEST_DELETE;
    }
    w->count++;
    kvt_cluster_begin(cl, node, &wr->q);
}

/* Tells the nodes from `first` to `last` of a new generation of all keys. Does nothing if the ring
 * changes. */
static void begin_generation(fixture *w, unsigned first, unsigned last)
{
    for (unsigned i = first; i <= last && w->generation > 0 && !w->changes; i++)
        for (unsigned k = 0; w->cl->nodes[i].up && k < sizeof keys / sizeof *keys; k++)
            cl_set_generation(w->cl, i, keys[k], w->generation);
}

static void trouble(fixture *w)
{
    kvt_cluster *cl = w->cl;
    unsigned a = (unsigned)kvt_rng_below(&cl->rng, cl->count);
    unsigned b = (unsigned)kvt_rng_below(&cl->rng, cl->count);

    switch (kvt_rng_below(&cl->rng, 10)) {
    case 0:
        cl->cut[a][b] = a != b;
        break;
    case 1:
        cl_isolate(cl, a, kvt_rng_below(&cl->rng, 2));
        break;
    case 2:
        if (cl->nodes[a].up && kvt_rng_below(&cl->rng, 2))
            kvt_cluster_crash(cl, a);
        break;
    case 3:
        (void)kvt_failmem_disarm(&w->fm);
        if (!cl->nodes[a].up && !(w->driver.lost >> a & 1))
            kvt_cluster_reopen(cl, a);
        break;
    case 4:
        cl_set_view(&cl->nodes[a], b, a == b || kvt_rng_below(&cl->rng, 2),
                    cl->nodes[a].known_session_ids[b]);
        break;
    case 5:
        if (w->fails)
            kvt_failmem_arm(&w->fm, kvt_rng_below(&cl->rng, 60), false);
        break;
    case 6:
        if (w->count > 0) {
            cl_request *q = &w->writes[kvt_rng_below(&cl->rng, w->count)].q;

            if (q->dones == 0 && kvt_rng_below(&cl->rng, 4) == 0)
                kvi_coordinator_cancel(cl->nodes[q->node].c, &q->r);
        }
        break;
    case 7:
        w->generation++;
        begin_generation(w, a < b ? a : b, a < b ? b : a);
        break;
    case 8:
        if (cl->compares) /* otherwise no node repeats a generation that could not be written */
            kvt_effects_fail(&cl->nodes[a].fx, KVT_WRITE, 0, kvt_rng_below(&cl->rng, 30),
                             KV_ENOSPC);
        break;
    default:
        kvt_cluster_notice(cl, a);
        break;
    }
    for (unsigned i = 0; i < cl->count; i++)
        cl_post(cl, i);
}

static void heal(fixture *w)
{
    kvt_cluster *cl = w->cl;

    (void)kvt_failmem_disarm(&w->fm);
    cl->loss_ppm = 0;
    for (unsigned i = 0; i < cl->count; i++)
        kvt_effects_fail(&cl->nodes[i].fx, 0, 0, 0, KV_OK);
    memset(cl->cut, 0, sizeof cl->cut);
    for (unsigned i = 0; i < cl->count; i++)
        if (!cl->nodes[i].up && !(w->driver.lost >> i & 1))
            kvt_cluster_reopen(cl, i);
    for (unsigned i = 0; i < cl->count; i++)
        kvt_cluster_notice(cl, i);
    begin_generation(w, 0, cl->count - 1);
    w->driver.stops = true;
    for (unsigned i = 0; w->changes && !kvt_driver_is_quiet(&w->driver); i++) {
        MUST(i < 100000, "the ring does not come to rest", SEED(w));
        kvt_driver_step(&w->driver);
        kvt_cluster_run_ns(cl, 10 * KVI_MS_NS);
    }
    kvt_cluster_run_ns(cl, 2 * KVI_MINUTE_NS);
}

/* Returns true if reads of the key ask this node. */
static bool is_asked(const fixture *w, const cl_request *q, unsigned node)
{
    const kvi_ring *ring = kvt_driver_ring(&w->driver);

    return kvi_ring_is_primary(ring, kvi_ring_partition(ring, kvi_ring_token(ring, q->r.key)), 3,
                               node + 1);
}

/* Merges the objects of all owners of a key into one, which borrows from the stores. */
static void merge_all(fixture *w, const cl_request *q, kvi_object *all)
{
    for (unsigned i = 0; i < w->cl->count; i++) {
        kvi_object o;
        unsigned merged;

        kvi_object_init(&o, &w->cl->nodes[0].fx.mem);
        if (is_asked(w, q, i) && cl_object(w->cl, i, q->r.space, q->r.key, &o))
            MUST(kvi_object_merge(all, &o, &merged) == KV_OK, "a dot has two contents: %s", SEED(w),
                 kvi_error_detail());
        kvi_object_deinit(&o);
    }
}

static void check_end(fixture *w, attempt *wr)
{
    kvi_object all;
    kvi_vv made;
    cl_request *q = &wr->q;
    bool gone = wr->held && !(wr->held & ~w->driver.lost); /* all nodes that held it are lost */
    unsigned copies;

    MUST(q->dones == 1, "%s: done %u times", SEED(w), q->value, q->dones);
    kvi_object_init(&all, &w->cl->nodes[0].fx.mem);
    merge_all(w, q, &all);
    copies = q->r.call == KVI_REQUEST_PUT ? cl_copies(&all, q->value) : 0;
    MUST(copies <= 1, "%s: executed %u times", SEED(w), q->value, copies);
    if (!q->lost && q->r.err && q->r.err != KV_EUNCERTAIN)
        MUST(copies == 0, "%s: refused with %d, and there", SEED(w), q->value, q->r.err);
    if (!q->lost && !gone && q->r.err == KV_OK && q->r.acks > 0 && q->r.sealed.len > 0) {
        made = clock_of(w, q, kvi_buf_slice(&q->r.sealed));
        if (all.count > 0 || q->r.call == KVI_REQUEST_PUT)
            MUST(holds(&all, &made), "%s: acknowledged and lost", SEED(w), q->value);
        if (wr->kind == PILE)
            MUST(copies == 1, "%s: acknowledged and lost", SEED(w), q->value);
        kvi_vv_deinit(&made);
    }
    /* The versions in the context of an acknowledged write must never return. */
    if (!q->lost && !gone && q->r.err == KV_OK && wr->kind == CHAIN && q->context.len > 0) {
        made = clock_of(w, q, kvi_buf_slice(&q->context));
        for (uint32_t i = 0; i < all.count; i++)
            MUST(!kvi_vv_covers(&made, &all.siblings[i].dot), "%s: what it replaced is back",
                 SEED(w), q->value);
        kvi_vv_deinit(&made);
    }
    kvi_object_deinit(&all);
}

static bool is_counted(const attempt *wr)
{
    return !wr->q.lost && wr->q.r.err == KV_OK && wr->q.r.w != 1;
}

/* Of two acknowledged writes with a primary in common, of which one began when the other had ended,
 * the later one wins, whatever the clocks say. */
static void check_order(fixture *w, const attempt *last)
{
    kvi_object all;
    bool wins;

    kvi_object_init(&all, &w->cl->nodes[0].fx.mem);
    merge_all(w, &last->q, &all);
    wins = cl_copies(&all, last->q.value) > 0;
    kvi_object_deinit(&all);
    for (unsigned i = 0; wins && i < w->count; i++) {
        const attempt *wr = &w->writes[i];

        if (wr->kind == STAMPED && is_counted(wr) && wr->q.r.begun_ns > last->ended_ns)
            MUST(wr->q.r.primaries + last->q.r.primaries <= 3, "%s has replaced %s, which is later",
                 SEED(w), last->q.value, wr->q.value);
    }
}

static void schedule(uint64_t seed)
{
    fixture *w = calloc(1, sizeof *w);
    kvi_mem mem;
    kvt_cluster *cl;

    w->seed = seed;
    kvt_failmem_init(&w->fm, &mem);
    cl = w->cl = kvt_cluster_new(seed, 3 + seed % 3, 3, &mem);
    cl->loss_ppm = (unsigned)kvt_rng_below(&cl->rng, 4) * 60000;
    cl->double_ppm = (unsigned)kvt_rng_below(&cl->rng, 4) * 150000;
    cl->delay_max_ns = 1000 + kvt_rng_below(&cl->rng, 20 * KVI_MS_NS);
    w->fails = seed % 4 == 0;
    w->changes = cl->compares = seed % 3 == 0;
    for (unsigned i = 0; seed % 2 == 0 && i < cl->count; i++)
        cl->ahead_ms[i] = (int64_t)kvt_rng_below(&cl->rng, 12000);
    kvt_driver_begin(&w->driver, cl);
    for (unsigned i = 0; i < 4000 && w->count < WRITES; i++) {
        if (kvt_rng_below(&cl->rng, w->changes ? 80 : 12) == 0)
            begin_write(w);
        if (kvt_rng_below(&cl->rng, 40) == 0)
            trouble(w);
        if (w->changes && kvt_rng_below(&cl->rng, 3) == 0)
            kvt_driver_step(&w->driver);
        (void)cl_step(cl, cl->now_ns + 20 * KVI_MS_NS);
    }
    heal(w);
    for (unsigned i = 0; i < w->count; i++)
        check_end(w, &w->writes[i]);
    for (unsigned i = 0; !w->changes && i < w->count; i++)
        if (w->writes[i].kind == STAMPED && is_counted(&w->writes[i]))
            check_order(w, &w->writes[i]);
    for (unsigned i = 0; i < cl->count; i++) {
        if (!cl->nodes[i].up) /* the node is lost */
            continue;
        MUST(kvi_coordinator_idle(cl->nodes[i].c), "node %u is not idle", SEED(w), i);
        MUST(kvi_hints_kept_for(&cl->nodes[i].r->replica.hints, 0) == 0, "node %u has hints",
             SEED(w), i);
    }
    for (unsigned i = 0; i < w->count; i++) {
        cl_request_deinit(&w->writes[i].q);
    }
    if (getenv("SEED"))
        fprintf(stderr, "%u plans, %u aborted\n", w->driver.plans, w->driver.aborts);
    kvt_cluster_stop(cl);
    kvt_driver_end(&w->driver); /* frees its ring documents, which use the cluster's allocator */
    kvt_cluster_free(cl);
    MUST(kvt_failmem_live(&w->fm) == 0, "memory leaked", SEED(w));
    free(w);
}

Test(coordinator_schedule, promises_are_kept)
{
    uint64_t one = kvt_env_u64("SEED", 0), count = kvt_env_u64("SCHEDULES", SCHEDULES);

    if (one) {
        schedule(one);
        return;
    }
    for (uint64_t seed = 1; seed <= count; seed++)
        schedule(seed);
}
