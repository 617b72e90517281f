/*
 * With real processes: a KV_SERIALIZABLE cluster on TCP is strictly serializable while its
 * members are killed, stopped, closed and cut off (faults.h). serial_clients.h has the clients.
 *
 * SECONDS= total duration of the faults in all tests (12); SEED= another run. The seed decides the
 * planned calls and faults. Their timing and results depend on the machine.
 */
#include <criterion/criterion.h>

#include "integration/processes/faults.h"
#include "integration/processes/serial_clients.h"
#include "support/tags.h"

#define SECONDS_DEFAULT  12
#define TESTS            2
#define ROUND_SECONDS    15u /* the search is recursive, so a long run has several histories */
#define TRANSACTIONS_MIN 20u
#define FLAWED_MIN       40u /* so many steps with a flaw cannot all go unnoticed */

typedef struct run {
    uint64_t seed;
    procs *m;
    procs_nemesis enemy;
    procs_clients clients;
} run;

/* No call of these clients has a time limit that a fault would have to excuse. */
static void disturb(void *, unsigned)
{
}

/** Returns whether enough has happened for a meaningful check, which a short run may need longer
 *  for. */
static bool is_enough(const run *r)
{
    return r->enemy.kills > 0 && r->enemy.cuts > 0 && r->clients.transactions >= TRANSACTIONS_MIN;
}

static void suffer(run *r, uint64_t seconds)
{
    const uint64_t end_ms = procs_now_ms() + 1000 * seconds;

    while (procs_now_ms() < end_ms || !is_enough(r)) {
        if (procs_now_ms() > end_ms + 4 * PROCS_PATIENCE_MS)
            cr_assert_fail("only %u transactions have succeeded", r->clients.transactions);
        nemesis_turn(&r->enemy);
        nemesis_check_opens(&r->enemy);
        /* A stopped member gets steps too. It begins them with what it knew before the stop. */
        for (unsigned node = 0; node < r->m->count; node++)
            if (nemesis_is_up(&r->enemy, node) || r->enemy.troubles[node].stopped)
                procs_clients_turn(&r->clients, node);
        procs_turn(r->m, 2);
    }
}

static bool is_quiet(procs *m, void *user)
{
    run *r = user;

    nemesis_check_opens(&r->enemy);
    return nemesis_ends(&r->enemy) && m->pending_count == 0;
}

static void report(const run *r)
{
    const procs_clients *c = &r->clients;
    unsigned copied = 0;

    for (unsigned node = 0; node < r->m->count; node++)
        copied += procs_logged(r->m, node, "copy-transferred");
    (void)fprintf(stderr,
                  "[----] serializable_processes: seed %llu, %u nodes: %zu events, %u "
                  "transactions, %u conflicts, %u "
                  "unavailable, %u uncertain, %u late; %u kills, %u stops, %u closes, %u cuts; %u "
                  "nodes had a transfer\n",
                  (unsigned long long)r->seed, r->m->count, c->history.count, c->transactions,
                  c->conflicts, c->unavailable, c->uncertain, c->late, r->enemy.kills,
                  r->enemy.stops, r->enemy.closes, r->enemy.cuts, copied);
}

static void begin_run(run *r, unsigned nodes, uint64_t seed)
{
    r->seed = seed;
    r->m = serial_new(nodes);
    r->enemy = (procs_nemesis){.m = r->m, .disturb = disturb};
    kvt_rng_init(&r->enemy.rng, ~seed);
    procs_clients_init(&r->clients, r->m, seed);
    procs_use_proxy(r->m);
    procs_open_all(r->m);
    serial_await_ring(r->m, nodes);
}

static void end_history(run *r)
{
    procs_until(r->m, is_quiet, r, "all to be up again, and steps to end");
    procs_meet(r->m, r->m->count);
    procs_clients_end(&r->clients);
}

static void run_round(unsigned nodes, uint64_t seed, uint64_t seconds)
{
    static run r;
    enum serial_verdict verdict;

    begin_run(&r, nodes, seed);
    suffer(&r, seconds);
    end_history(&r);
    report(&r);
    verdict = serial_history_check(&r.clients.history, stderr);
    cr_assert(verdict == SERIAL_SERIALIZABLE, "seed %llu: %s", (unsigned long long)seed,
              verdict == SERIAL_VIOLATED ? "the history is not strictly serializable"
                                         : "the search has given up");
    procs_free(r.m);
    procs_clients_deinit(&r.clients);
}

/** Runs rounds with `least` to `most` members in turn. */
static void run_rounds(unsigned least, unsigned most)
{
    const uint64_t seconds = kvt_env_u64("SECONDS", SECONDS_DEFAULT) / TESTS;
    const uint64_t rounds = kvi_max_u64(1, (seconds + ROUND_SECONDS - 1) / ROUND_SECONDS);
    const uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + rounds; seed++) {
        unsigned nodes = least + (unsigned)(seed % (most - least + 1));

        run_round(nodes, seed * 10 + nodes, seconds / rounds);
    }
}

Test(serializable_processes, three_processes, TAGS(clock), .fini = procs_fini, .timeout = 3600)
{
    run_rounds(3, 3);
}

/* With the default policy, the further members have copies and take calls, but do not vote. */
Test(serializable_processes, four_or_five_processes, TAGS(clock), .fini = procs_fini,
     .timeout = 3600)
{
    run_rounds(4, 5);
}

static void expect_violation(enum serial_flaw flaw)
{
    static run r;

    begin_run(&r, 3, kvt_env_u64("SEED", 1));
    r.clients.flaw = flaw;
    while (r.clients.flawed < FLAWED_MIN) {
        for (unsigned node = 0; node < r.m->count; node++)
            procs_clients_turn(&r.clients, node);
        procs_turn(r.m, 2);
    }
    end_history(&r);
    cr_assert(serial_history_check(&r.clients.history, NULL) == SERIAL_VIOLATED);
    procs_free(r.m);
    procs_clients_deinit(&r.clients);
}

Test(serializable_processes, the_check_finds_unchecked_commits, TAGS(clock), .fini = procs_fini,
     .timeout = 600)
{
    expect_violation(SERIAL_UNCHECKED_COMMITS);
}

Test(serializable_processes, the_check_finds_stale_snapshots, TAGS(clock), .fini = procs_fini,
     .timeout = 600)
{
    expect_violation(SERIAL_STALE_SNAPSHOTS);
}
