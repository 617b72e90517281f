/*
 * The depth of a lane (jobs/depth.h), in a model: a flood meets one server with a queue, at some
 * distance. The server answers one by one, or in batches as a node does.
 */
#include "cluster/jobs/depth.h"

#include <criterion/criterion.h>

#define WINDOW  4096u /* requests that the lane would allow */
#define MS      KVI_MS_NS
#define EACH_NS (MS / 20) /* that the server needs for a request */

static kvi_depth depth;
static struct {
    uint64_t entered_ns, done_ns;
} flying[WINDOW]; /* a ring, in the order of the server */
static uint64_t begun, ended, now_ns, free_ns, deepest;

static void begin(void)
{
    kvi_depth_init(&depth);
    depth.waiting = KVI_DEPTH_FLOOD;
    begun = ended = 0;
    now_ns = free_ns = KVI_MINUTE_NS;
}

/* Answers come at multiples of batch_ns. Returns the percent of the time that the server works. */
static uint64_t run(uint64_t seconds, uint64_t delay_ns, uint64_t batch_ns)
{
    uint64_t end_ns = now_ns + seconds * KVI_SECOND_NS, before = ended;

    for (deepest = 0; now_ns < end_ns;) {
        for (; begun - ended < WINDOW && kvi_depth_has_space(&depth, begun - ended); begun++) {
            free_ns = kvi_max_u64(free_ns, now_ns) + EACH_NS;
            flying[begun % WINDOW].entered_ns = now_ns;
            flying[begun % WINDOW].done_ns = ((free_ns + delay_ns) / batch_ns + 1) * batch_ns;
        }
        deepest = kvi_max_u64(deepest, begun - ended);
        now_ns = kvi_max_u64(now_ns, flying[ended % WINDOW].done_ns);
        for (; ended < begun && flying[ended % WINDOW].done_ns <= now_ns; ended++)
            kvi_depth_count(&depth, begun - ended, now_ns - flying[ended % WINDOW].entered_ns,
                            now_ns);
    }
    return 100 * (ended - before) * EACH_NS / (seconds * KVI_SECOND_NS);
}

Test(jobs_depth, flood_on_a_lan_runs_few_requests_at_a_time, .init = begin)
{
    (void)run(1, MS / 5, 1);
    cr_assert_geq(run(5, MS / 5, 1), 98);
    cr_assert_leq(deepest, 2 * KVI_DEPTH_LEAST);
    depth.waiting = 0;
    cr_assert(kvi_depth_has_space(&depth, KVI_DEPTH_FLOOD), "a burst is no flood");
}

Test(jobs_depth, one_pause_of_the_server_does_not_lift_the_depth, .init = begin)
{
    (void)run(1, MS / 5, 1);
    for (unsigned i = 0; i < 100000 && depth.rounds == 0; i++) {
        now_ns += MS;
        kvi_depth_count(&depth, KVI_DEPTH_LEAST, MS, now_ns);
    }
    cr_assert_gt(depth.rounds, 0, "no measurement has begun");
    for (unsigned i = 0; i < KVI_DEPTH_LEAST; i++)
        kvi_depth_count(&depth, KVI_DEPTH_LEAST, 2 * KVI_DEPTH_SLOW_NS, now_ns);
    cr_assert_eq(depth.most, KVI_DEPTH_LEAST);
}

Test(jobs_depth, flood_keeps_the_server_busy_after_the_distance_has_grown)
{
    for (uint64_t delay_ns = 2 * MS; delay_ns < 3 * KVI_DEPTH_SLOW_NS; delay_ns *= 2)
        for (uint64_t batch_ns = 1; batch_ns <= delay_ns; batch_ns += delay_ns / 2) {
            uint64_t busy;

            begin();
            (void)run(1, MS / 5, 1);
            (void)run(3, delay_ns, batch_ns);
            busy = run(20, delay_ns, batch_ns);
            cr_expect_geq(busy, 93, "%u %% at %u ms, batches of %u us", (unsigned)busy,
                          (unsigned)(delay_ns / MS), (unsigned)(batch_ns / 1000));
        }
}
