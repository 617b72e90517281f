/*
 * The memory of jobs that go on after their answer, while one replica is silent but not yet
 * suspected.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/coordinator/impl.h"
#include "support/cluster.h"

#define MS     KVI_MS_NS
#define KEYS   40u
#define VALUE  20000u
#define BUDGET (2u << 20)
#define SHARE  (BUDGET / 8)
#define SILENT 2u

static kvt_cluster *cl;
static char keys[KEYS][16];

/* Chooses keys whose first replica is node 0, so that no request waits for the silent node. */
static void begin(size_t budget)
{
    unsigned nodes[16];

    cl = kvt_cluster_new(1, 3, 3, NULL);
    cl->delay_max_ns = MS / 10;
    cl->nodes[0].budget.limit = budget;
    for (unsigned found = 0, i = 0; found < KEYS; i++) {
        (void)snprintf(keys[found], sizeof keys[found], "key-%u", i);
        cl_preflist(cl, keys[found], 3, nodes);
        found += nodes[0] == 0 && nodes[2] == SILENT;
    }
}

/* Returns the memory of the jobs that have entered the backlog, also of hurried ones. */
static size_t used(void)
{
    size_t bytes = 0;

    KVI_LIST_EACH(l, &cl->nodes[0].c->jobs.all)
        bytes += KVI_CONTAINER_OF(l, kvi_job, link)->backlog_bytes;
    return bytes;
}

/* The silent node answers gets, but receives no write and no repair. Returns the most memory that
 * the backlog held after a request and the hints that it caused. */
static size_t request_all(enum kvi_request_call call, unsigned count)
{
    static const char value[VALUE];
    size_t most = 0;

    for (unsigned i = 0; i < count; i++) {
        cl_request q;

        cl_request_init(cl, &q, call, keys[i], NULL);
        if (call == KVI_REQUEST_PUT)
            q.r.value = kvi_slice_of(value, sizeof value);
        else
            q.r.r = KV_ALL;
        cl->cut[0][SILENT] = call == KVI_REQUEST_PUT;
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "%s", q.r.detail);
        cl_request_deinit(&q);
        cl->cut[0][SILENT] = true;
        kvt_cluster_run_ns(cl, MS);
        most = kvi_max_size(most, used());
    }
    return most;
}

static uint64_t hints(void)
{
    return kvi_hints_kept_for(&cl->nodes[0].r->replica.hints, SILENT + 1);
}

static unsigned keys_at(unsigned node)
{
    unsigned found = 0;

    for (unsigned i = 0; i < KEYS; i++) {
        kvi_object o;

        kvi_object_init(&o, &cl->mem);
        found += cl_object(cl, node, 1, kvi_slice_of(keys[i], strlen(keys[i])), &o);
        kvi_object_deinit(&o);
    }
    return found;
}

Test(jobs_backlog, writes_beyond_the_share_become_hints_and_arrive_later)
{
    size_t most;

    begin(BUDGET);
    most = request_all(KVI_REQUEST_PUT, KEYS);
    cr_assert(most > SHARE / 2 && most <= SHARE, "the backlog held %zu bytes", most);
    cr_assert_geq(hints(), KEYS - SHARE / VALUE);
    cl->cut[0][SILENT] = false;
    kvt_cluster_run_ns(cl, 60000 * MS);
    cr_assert_eq(keys_at(SILENT), KEYS);
    cr_assert_eq(hints(), 0);
    cr_assert_eq(used(), 0);
    kvt_cluster_free(cl);
}

Test(jobs_backlog, the_newest_writes_wait_even_if_they_exceed_the_share)
{
    begin(VALUE);
    cr_assert_geq(request_all(KVI_REQUEST_PUT, 2), 2 * VALUE);
    cr_assert_eq(hints(), 0);
    kvt_cluster_free(cl);
}

Test(jobs_backlog, read_repairs_beyond_the_share_are_given_up)
{
    size_t most;

    begin(SIZE_MAX);
    request_all(KVI_REQUEST_PUT, KEYS);
    kvt_cluster_crash(cl, 0); /* the writes end without a hint */
    kvt_cluster_reopen(cl, 0);
    cl_isolate(cl, SILENT, false);
    cl->nodes[0].budget.limit = BUDGET;
    most = request_all(KVI_REQUEST_GET, KEYS);
    cr_assert(most > SHARE / 2 && most <= SHARE, "the backlog held %zu bytes", most);
    kvt_cluster_run_ns(cl, 60000 * MS);
    cr_assert_eq(used(), 0);
    kvt_cluster_free(cl);
}

/* Starts many puts at once, while other memory of the store has `held` bytes. All must succeed.
 * Returns how many of them ran at first. */
static uint64_t puts_that_run(enum kvi_budget_consumer consumer, size_t held)
{
    static cl_request q[KEYS];
    kvi_lane *lane;
    uint64_t running;

    begin(BUDGET / 2);
    kvi_budget_charge(&cl->nodes[0].budget, consumer, held);
    lane = &cl->nodes[0].c->jobs.lane;
    lane->window = BUDGET;
    kvi_recent_note_greatest(&lane->used, BUDGET, cl->now_ns);
    for (unsigned i = 0; i < KEYS; i++) {
        cl_request_init(cl, &q[i], KVI_REQUEST_PUT, keys[i], "value");
        kvt_cluster_begin(cl, 0, &q[i]);
    }
    running = lane->count;
    kvt_cluster_run_ns(cl, 1000 * MS);
    for (unsigned i = 0; i < KEYS; i++) {
        cr_assert(q[i].dones == 1 && q[i].r.err == KV_OK, "%s", q[i].r.detail);
        cl_request_deinit(&q[i]);
    }
    kvi_budget_release(&cl->nodes[0].budget, consumer, held);
    kvt_cluster_free(cl);
    return running;
}

Test(jobs_backlog, fewer_requests_run_while_the_budget_is_used_up)
{
    uint64_t usual = puts_that_run(KVI_BUDGET_NET, 0);

    cr_assert_lt(puts_that_run(KVI_BUDGET_NET, BUDGET / 2), usual / 2, "as many requests run");
    cr_assert_eq(puts_that_run(KVI_BUDGET_CACHE, BUDGET / 2), usual);
    cr_assert_eq(puts_that_run(KVI_BUDGET_RESULT, BUDGET / 2), usual);
}
