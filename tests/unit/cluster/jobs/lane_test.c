/*
 * The window of a lane (jobs/lane.h), in a model: origins that always have requests waiting share
 * one server with a queue, at some distance. The server stands for a link, a processor or a disk.
 */
#include "cluster/jobs/lane.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#define ORIGINS_MAX 40u
#define FLYING_MAX  (1u << 16)
#define TIMEOUT_NS  (5 * KVI_SECOND_NS)
#define MS          KVI_MS_NS

typedef struct shape {
    unsigned origins;
    uint64_t delay_ns; /* of each request, apart from the server */
    uint64_t each_ns;  /* that the server needs for a request */
    size_t bytes;
    bool is_link; /* receipts show its queue */
} shape;

typedef struct request {
    kvi_lane_place place;
    uint64_t done_ns;
} request;

typedef struct model {
    shape shape;
    kvi_lane lanes[ORIGINS_MAX];
    request flying[FLYING_MAX]; /* a ring, in the order of the server */
    uint64_t begun, ended, now_ns, free_ns;
} model;

typedef struct figures {
    uint64_t busy_percent, longest_ns;
    uint64_t fewest; /* requests of one origin, in percent of an equal share */
} figures;

static model *model_new(shape s)
{
    model *m = calloc(1, sizeof *m);

    cr_assert_not_null(m);
    m->shape = s;
    m->now_ns = KVI_MINUTE_NS;
    for (unsigned i = 0; i < s.origins; i++)
        kvi_lane_init(&m->lanes[i]);
    return m;
}

static void enter(model *m, kvi_lane *l, kvi_lane_place *place)
{
    *place = (kvi_lane_place){.weight = m->shape.bytes + KVI_LANE_REQUEST_BYTES,
                              .timeout_ns = TIMEOUT_NS};
    kvi_lane_enter(l, place, m->now_ns);
}

static kvi_lane_load load_of(const model *m)
{
    return (kvi_lane_load){.waiting = true,
                           .queued = m->shape.is_link && m->free_ns > m->now_ns + 100 * MS,
                           .distance_ns = m->shape.is_link ? m->shape.delay_ns : 0};
}

static void fill(model *m, kvi_lane *l)
{
    while (kvi_lane_has_space(l, m->now_ns)) {
        request *r = &m->flying[m->begun++ % FLYING_MAX];

        cr_assert_leq(m->begun - m->ended, FLYING_MAX);
        m->free_ns = kvi_max_u64(m->free_ns, m->now_ns) + m->shape.each_ns;
        r->done_ns = m->free_ns + m->shape.delay_ns;
        enter(m, l, &r->place);
    }
}

static figures run(model *m, uint64_t seconds)
{
    uint64_t end_ns = m->now_ns + seconds * KVI_SECOND_NS, done[ORIGINS_MAX] = {0}, all = 0;
    figures f = {.fewest = UINT64_MAX};

    for (unsigned i = 0; i < m->shape.origins; i++)
        fill(m, &m->lanes[i]);
    for (; m->now_ns < end_ns; all++) {
        request *r = &m->flying[m->ended++ % FLYING_MAX];
        kvi_lane *l = r->place.lane;

        m->now_ns = kvi_max_u64(m->now_ns, r->done_ns);
        f.longest_ns = kvi_max_u64(f.longest_ns, m->now_ns - r->place.entered_ns);
        done[l - m->lanes]++;
        kvi_lane_leave(&r->place, true, load_of(m), m->now_ns);
        fill(m, l);
    }
    f.busy_percent = 100 * all * m->shape.each_ns / (seconds * KVI_SECOND_NS);
    for (unsigned i = 0; i < m->shape.origins; i++)
        f.fewest = kvi_min_u64(f.fewest, 100 * done[i] * m->shape.origins / all);
    return f;
}

Test(jobs_lane, server_is_busy_and_requests_are_done_in_time)
{
    static const shape SHAPES[] = {
        {1, MS / 5, MS / 20, 100, false},    /* a processor on a LAN */
        {40, MS / 5, MS / 20, 100, false},   /* and many origins */
        {1, 500 * MS, MS / 10, 1000, true},  /* a long, fat link */
        {5, 500 * MS, MS / 10, 1000, true},  /* and several origins */
        {1, 4 * MS, 60 * MS, 1000, true},    /* a narrow link */
        {40, 80 * MS, 3 * MS, 1000, true},   /* and many origins */
        {1, 600 * MS, MS, 100, false},       /* a slow disk */
        {40, 20 * MS, MS, 100, false},       /* a disk, and many origins */
        {3, 100 * MS, 200 * MS, 70000, true} /* large values */
    };

    for (unsigned i = 0; i < sizeof SHAPES / sizeof *SHAPES; i++) {
        model *m = model_new(SHAPES[i]);
        figures first = run(m, 8), then = run(m, 12);

        cr_expect_lt(kvi_max_u64(first.longest_ns, then.longest_ns), TIMEOUT_NS / 2, "shape %u", i);
        cr_expect_geq(then.busy_percent, 95, "shape %u", i);
        cr_expect_geq(then.fewest, 5, "shape %u", i);
        free(m);
    }
}

Test(jobs_lane, one_origin_keeps_the_queue_of_a_lan_short)
{
    model *m = model_new((shape){1, MS, MS / 10, 100, false});

    cr_assert_lt(run(m, 20).longest_ns, TIMEOUT_NS / 10);
    free(m);
}

Test(jobs_lane, flood_of_a_processor_runs_a_few_hundred_requests)
{
    model *m = model_new((shape){1, MS / 5, MS / 50, 100, false});

    for (unsigned i = 0; i < 20; i++) {
        cr_assert_geq(run(m, 1).busy_percent, 95);
        cr_assert_lt(m->lanes->count, 512);
    }
    free(m);
}

Test(jobs_lane, window_follows_the_capacity_and_the_distance)
{
    model *m = model_new((shape){1, MS, MS / 10, 100, false});

    (void)run(m, 2);
    m->shape.each_ns = 2 * MS;
    (void)run(m, 8);
    cr_assert_lt(run(m, 2).longest_ns, 500 * MS);
    m->shape = (shape){1, 300 * MS, MS / 2, 100, true};
    (void)run(m, 8);
    cr_assert_geq(run(m, 4).busy_percent, 95);
    free(m);
}

Test(jobs_lane, window_returns_to_its_start_after_a_rest)
{
    static const shape SHAPES[] = {{1, MS, MS / 10, 100, false}, {10, MS, 20 * MS, 1000, true}};

    for (unsigned i = 0; i < 2; i++) {
        model *m = model_new(SHAPES[i]);

        (void)run(m, 20);
        cr_assert_neq(m->lanes->window, KVI_LANE_START_BYTES);
        (void)kvi_lane_has_space(m->lanes, m->now_ns + 2 * KVI_RECENT_NS);
        cr_assert_eq(m->lanes->window, KVI_LANE_START_BYTES);
        free(m);
    }
}

Test(jobs_lane, requests_that_are_set_aside_and_fail_leave_the_window_alone)
{
    kvi_lane_place place = {.weight = KVI_LANE_START_BYTES, .timeout_ns = TIMEOUT_NS};
    kvi_lane l;

    kvi_lane_init(&l);
    kvi_lane_enter(&l, &place, 1);
    cr_assert_not(kvi_lane_has_space(&l, 1));
    kvi_lane_set_aside(&place);
    cr_assert(kvi_lane_has_space(&l, 1));
    kvi_lane_leave(&place, false, (kvi_lane_load){.queued = true}, 1 + TIMEOUT_NS);
    cr_assert(l.window == KVI_LANE_START_BYTES && l.weight == 0 && l.aside == 0);
}

/* --- requests that take different times ------------------------------------------------------- */

static const kvi_lane_load QUEUED = {.waiting = true, .queued = true};

/* Returns a model whose lane is full with `count` requests, which are one round. */
static model *model_with_window(size_t bytes, unsigned count)
{
    model *m = model_new((shape){.origins = 1, .bytes = bytes});

    for (unsigned i = 0; i < count; i++)
        enter(m, m->lanes, &m->flying[i].place);
    m->lanes->window = m->lanes->weight;
    m->lanes->round.begun_ns = m->now_ns + 1;
    return m;
}

Test(jobs_lane, quick_requests_do_not_hide_the_queue_of_one_link)
{
    model *m = model_with_window(1000, 40);
    uint64_t before = m->lanes->window;

    for (unsigned i = 40; i-- > 0;)
        kvi_lane_leave(&m->flying[i].place, true, QUEUED, m->now_ns + (i < 4 ? 1500 : 20) * MS);
    cr_assert_lt(m->lanes->window, before);
    free(m);
}

Test(jobs_lane, no_request_follows_while_one_is_slow)
{
    model *m = model_with_window(70000, 3);

    kvi_lane_leave(&m->flying[1].place, true, QUEUED, m->now_ns + 100 * MS);
    cr_assert(kvi_lane_has_space(m->lanes, m->now_ns + 100 * MS));
    cr_assert_not(kvi_lane_has_space(m->lanes, m->now_ns + 1500 * MS));
    free(m);
}
