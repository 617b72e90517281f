/*
 * A KV_SERIALIZABLE cluster at its limits: the largest values from all nodes at once, a write that
 * is canceled without a majority, and a disk that loses votes unnoticed.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "sim/cluster/serializable/operated.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"

#define WORTH  20u
#define NODES  3u
#define SPARE  (OPERATED_MACHINES - 1)
#define SECOND OPERATED_SECOND
#define MEMORY ((size_t)4 << 20)

static kvt_operated fixture, *const w = &fixture;

static void form(uint64_t seed)
{
    kvt_operated_begin(w, seed);
    w->options.memory = MEMORY;
    w->real_sizes = true;
    kvt_operated_form(w, NODES);
    kvt_operated_check(w);
}

static void cut_off(unsigned machine)
{
    for (unsigned other = 0; other < NODES; other++)
        if (other != machine)
            kvt_cut_link(w->sim, machine, other, true);
}

#define PUTS_EACH 8u

/** Puts one value again and again, from its callback. */
typedef struct repeater {
    kv *db;
    kv_slice value;
    unsigned done;
} repeater;

static kv_done_fn on_repeated;

static void repeat(repeater *r)
{
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_PUT, .key = {"large", 5}, .value = r->value};

    MUST(w, kv_submit(r->db, &q, on_repeated, r, NULL));
}

static void on_repeated(void *user, uint64_t, int err, const kv_result *)
{
    repeater *r = user;

    MUST(w, err);
    if (++r->done < PUTS_EACH)
        repeat(r);
}

/* Resent requests and waiting commits must leave the memory that applying a commit needs. */
static void put_largest(uint64_t seed)
{
    kv_statistics stats;
    repeater repeaters[NODES];
    size_t len = MEMORY / 8;
    uint8_t *bytes = malloc(len);

    form(seed);
    REQUIRE(w, bytes, "no memory");
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)kvt_rng_next(&w->rng);
    kvt_cut_link(w->sim, seed % NODES, (seed + 1) % NODES, seed % 2);
    for (unsigned i = 0; i < NODES; i++) {
        repeaters[i] = (repeater){.db = w->db[i], .value = {bytes, len}};
        repeat(&repeaters[i]);
    }
    kv_sim_run(w->sim, 60 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        stats = kvt_operated_stats(w, i);
        REQUIRE(w, repeaters[i].done == PUTS_EACH && stats.commits_behind == 0, "m%u is stuck", i);
    }
    free(bytes);
    kvt_operated_end(w);
}

Test(serializable_limits, all_nodes_put_the_largest_values_at_once)
{
    kvt_each_seed(WORTH, 4, put_largest);
}

/* The others take a value while m2 is away that is too large for its budget. */
static void outgrow_member(uint64_t seed)
{
    kv_health health = KV_HEALTH_INIT;
    uint8_t *bytes = calloc(2, MEMORY);

    form(seed);
    REQUIRE(w, bytes, "no memory");
    for (unsigned i = 0; i < NODES; i++)
        kvt_operated_close(w, i);
    w->options.memory = 32 * MEMORY;
    for (unsigned i = 0; i < NODES - 1; i++)
        MUST(w, kvt_operated_open(w, i, 0));
    kv_sim_run(w->sim, 30 * SECOND);
    MUST(w, kv_put(w->db[0], "large", 5, bytes, 2 * MEMORY, NULL, NULL));
    w->options.memory = MEMORY;
    MUST(w, kvt_operated_open(w, NODES - 1, 0));
    kv_sim_run(w->sim, 60 * SECOND);
    MUST(w, kv_cluster_health(w->db[0], NULL, &health, NULL, &(size_t){0}));
    REQUIRE(w, health.tolerated_failures == 0, "%d failures: %s", health.tolerated_failures,
            health.why);
    free(bytes);
    kvt_operated_end(w);
}

Test(serializable_limits, the_health_counts_no_member_that_cannot_catch_up)
{
    kvt_each_seed(WORTH, 1, outgrow_member);
}

static void note_outcome(void *user, uint64_t, int err, const kv_result *)
{
    *(int *)user = err;
}

static void cancel_sent(uint64_t seed)
{
    const kv_op patient = {.size = sizeof patient, .timeout_ms = 60000};
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_PUT, .key = {"key", 3}, .op = &patient};
    int outcome = KV_OK;
    uint64_t ticket;

    form(seed);
    cut_off(seed % NODES);
    MUST(w, kv_submit(w->db[seed % NODES], &q, note_outcome, &outcome, &ticket));
    kv_sim_run(w->sim, SECOND / 100);
    MUST(w, kv_cancel(w->db[seed % NODES], ticket));
    kv_sim_run(w->sim, 3 * SECOND);
    REQUIRE(w, outcome == KV_EUNCERTAIN, "the canceled put has ended with %d", outcome);
    kvt_operated_end(w);
}

Test(serializable_limits, a_canceled_write_does_not_wait_for_a_majority)
{
    kvt_each_seed(WORTH, 3, cancel_sent);
}

#define ADDITIONS 150u

static int64_t count_at(unsigned machine)
{
    kv_result r = KV_RESULT_INIT;
    char text[32] = "0";

    if (kv_get(w->db[machine], "count", 5, NULL, &r) == KV_OK)
        (void)snprintf(text, sizeof text, "%.*s", (int)r.values[0].len,
                       (const char *)r.values[0].data);
    kv_result_free(&r);
    return strtoll(text, NULL, 10);
}

static void read_after_uncertain(uint64_t seed)
{
    const kv_op hasty = {.size = sizeof hasty, .timeout_ms = 2};
    const kv_sim_network delays = {.size = sizeof delays, .delay_max_ns = 30 * SECOND / 1000};
    unsigned uncertain = 0;

    form(seed);
    MUST(w, kv_sim_set_network(w->sim, &delays));
    for (unsigned i = 0; i < ADDITIONS; i++) {
        int64_t seen;

        uncertain += kv_add(w->db[i % NODES], "count", 5, 1, &hasty, NULL) == KV_EUNCERTAIN;
        seen = count_at(i % NODES);
        kv_sim_run(w->sim, SECOND / 2);
        REQUIRE(w, count_at(i % NODES) == seen, "addition %u took effect after a read", i);
    }
    REQUIRE(w, uncertain > 0, "no write was uncertain");
    kvt_operated_end(w);
}

Test(serializable_limits, a_read_shows_whether_an_uncertain_write_takes_effect)
{
    kvt_each_seed(WORTH, 1, read_after_uncertain);
}

/* m2 forgets a commit that only m0 knows, and then decides another one with m1. Either may be lost,
 * but the nodes that still serve must agree, and go on. */
static void fork_history(uint64_t seed)
{
    unsigned editions[2];

    form(seed);
    kv_sim_run(w->sim, SECOND);
    MUST(w, kv_sim_copy_disk(w->sim, 2, SPARE));
    cut_off(1);
    kvt_operated_write(w, 0);
    kvt_operated_close(w, 2);
    MUST(w, kv_sim_copy_disk(w->sim, SPARE, 2));
    kv_sim_heal(w->sim);
    cut_off(0);
    MUST(w, kvt_operated_open(w, 2, 0));
    kv_sim_run(w->sim, 100 * SECOND);
    kvt_operated_write(w, 1);
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, 60 * SECOND);
    for (unsigned i = 0; i < 2; i++)
        MUST(w, kvt_operated_read(w, i, &editions[i]));
    REQUIRE(w, editions[0] == editions[1], "the copies differ");
    kvt_operated_write(w, 0);
    kvt_operated_end(w);
}

Test(serializable_limits, the_nodes_agree_again_after_a_disk_has_lost_votes)
{
    kvt_each_seed(WORTH, 3, fork_history);
}
