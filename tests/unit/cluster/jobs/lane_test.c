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
    kvi_list waiters[ORIGINS_MAX][2]; /* stand for the waiting requests; one would be no flood */
    request flying[FLYING_MAX];       /* a ring, in the order of the server */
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
    for (unsigned i = 0; i < s.origins; i++) {
        kvi_lane_init(&m->lanes[i]);
        kvi_list_push_back(&m->lanes[i].waiting, &m->waiters[i][0]);
        kvi_list_push_back(&m->lanes[i].waiting, &m->waiters[i][1]);
    }
    return m;
}

static void fill(model *m, kvi_lane *l)
{
    while (kvi_lane_has_space(l)) {
        request *r = &m->flying[m->begun++ % FLYING_MAX];

        cr_assert_leq(m->begun - m->ended, FLYING_MAX);
        m->free_ns = kvi_max_u64(m->free_ns, m->now_ns) + m->shape.each_ns;
        r->done_ns = m->free_ns + m->shape.delay_ns;
        kvi_lane_enter(l, &r->place, m->shape.bytes, TIMEOUT_NS, m->now_ns);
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
        kvi_lane_leave(&r->place, true, m->shape.is_link && m->free_ns > m->now_ns + 100 * MS,
                       m->now_ns);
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

    cr_assert_lt(run(m, 20).longest_ns, 2 * KVI_LANE_QUEUE_NS);
    free(m);
}

Test(jobs_lane, window_follows_the_capacity_and_the_distance)
{
    model *m = model_new((shape){1, MS, MS / 10, 100, false});

    (void)run(m, 2);
    m->shape.each_ns = 2 * MS;
    (void)run(m, 8);
    cr_assert_lt(run(m, 2).longest_ns, 500 * MS);
    m->shape = (shape){1, 300 * MS, MS / 2, 100, false};
    (void)run(m, 8);
    cr_assert_geq(run(m, 4).busy_percent, 95);
    free(m);
}

Test(jobs_lane, requests_that_are_set_aside_and_fail_leave_the_window_alone)
{
    kvi_lane_place place;
    kvi_lane l;

    kvi_lane_init(&l);
    kvi_lane_enter(&l, &place, KVI_LANE_START_BYTES, TIMEOUT_NS, 1);
    cr_assert_not(kvi_lane_has_space(&l));
    kvi_lane_set_aside(&place);
    cr_assert(kvi_lane_has_space(&l));
    kvi_lane_leave(&place, false, false, 1 + TIMEOUT_NS);
    cr_assert(l.window == KVI_LANE_START_BYTES && l.weight == 0 && l.aside == 0);
}

/* --- requests that take different times ------------------------------------------------------- */

/* Lets requests begin together, while others wait. The first `slow` ones take slow_ns, and the rest
 * 20 ms. */
static void run_round(model *m, unsigned count, unsigned slow, uint64_t slow_ns, bool queued)
{
    for (unsigned i = 0; i < count; i++)
        kvi_lane_enter(m->lanes, &m->flying[i].place, m->shape.bytes, TIMEOUT_NS, m->now_ns);
    for (unsigned i = slow; i < count; i++)
        kvi_lane_leave(&m->flying[i].place, true, queued, m->now_ns + 20 * MS);
    m->now_ns += slow > 0 ? slow_ns : 20 * MS;
    for (unsigned i = 0; i < slow; i++)
        kvi_lane_leave(&m->flying[i].place, true, queued, m->now_ns);
    m->now_ns++;
}

/* Returns a model whose lane has measured its base, and has a window for `count` requests. */
static model *model_with_window(size_t bytes, unsigned count)
{
    model *m = model_new((shape){.origins = 1, .bytes = bytes});

    run_round(m, 1, 0, 0, false);
    m->lanes->window = count * (bytes + KVI_LANE_REQUEST_BYTES);
    m->lanes->round.begun_ns = m->now_ns + 1; /* the next requests are one round */
    return m;
}

Test(jobs_lane, quick_requests_do_not_hide_the_queue_of_one_link)
{
    model *m = model_with_window(1000, 40);
    uint64_t before = m->lanes->window;

    run_round(m, 40, 4, 1500 * MS, true);
    cr_assert_lt(m->lanes->window, before);
    free(m);
}

Test(jobs_lane, quick_rounds_do_not_outrun_a_slow_request)
{
    for (unsigned queued = 0; queued < 2; queued++) {
        model *m = model_with_window(70000, 2);
        uint64_t before;

        run_round(m, 1, 1, 1000 * MS, true);
        before = m->lanes->window;
        for (unsigned i = 0; i < 10; i++)
            run_round(m, 2, 0, 0, queued);
        cr_assert(m->lanes->window > before && m->lanes->window < before + 70000, "%u", queued);
        free(m);
    }
}

Test(jobs_lane, heavy_requests_keep_more_of_their_time)
{
    model *light = model_with_window(100, 1), *heavy = model_with_window(70000, 1);

    run_round(light, 1, 1, 700 * MS, true);
    run_round(heavy, 1, 1, 700 * MS, true);
    cr_assert_lt(kvi_lane_patience_ns(heavy->lanes, TIMEOUT_NS, true),
                 kvi_lane_patience_ns(light->lanes, TIMEOUT_NS, true));
    free(light);
    free(heavy);
}

Test(jobs_lane, a_single_heavy_request_may_wait_for_the_one_before_it)
{
    model *m = model_with_window(70000, 1);

    run_round(m, 1, 1, 800 * MS, true);
    cr_assert_lt(kvi_lane_patience_ns(m->lanes, TIMEOUT_NS, true), 800 * MS);
    kvi_list_remove(&m->waiters[0][1]);
    cr_assert_gt(kvi_lane_patience_ns(m->lanes, TIMEOUT_NS, true), 800 * MS);
    free(m);
}

static uint64_t window_after(uint64_t took_ns, uint64_t timeout_ns)
{
    kvi_lane_place place;
    kvi_lane l;

    kvi_lane_init(&l);
    kvi_lane_enter(&l, &place, 100, timeout_ns, 1);
    kvi_lane_leave(&place, true, false, 1 + took_ns);
    return l.window;
}

Test(jobs_lane, first_window_fits_a_short_time_out)
{
    cr_assert_leq(window_after(200 * MS, 2 * KVI_SECOND_NS), KVI_LANE_START_BYTES / 2);
    cr_assert_eq(window_after(200 * MS, TIMEOUT_NS), KVI_LANE_START_BYTES);
    cr_assert_eq(window_after(MS, 2 * KVI_SECOND_NS), KVI_LANE_START_BYTES);
}

Test(jobs_lane, no_heavy_request_follows_while_one_is_slow)
{
    model *m = model_with_window(70000, 3);

    for (unsigned i = 0; i < 3; i++)
        kvi_lane_enter(m->lanes, &m->flying[i].place, 70000, TIMEOUT_NS, m->now_ns);
    kvi_lane_leave(&m->flying[1].place, true, true, m->now_ns + 100 * MS);
    cr_assert(kvi_lane_has_space(m->lanes));
    kvi_lane_leave(&m->flying[2].place, true, true, m->now_ns + 1000 * MS);
    cr_assert_not(kvi_lane_has_space(m->lanes));
    kvi_lane_leave(&m->flying[0].place, true, true, m->now_ns + 1500 * MS);
    cr_assert(kvi_lane_has_space(m->lanes));
    free(m);
}
