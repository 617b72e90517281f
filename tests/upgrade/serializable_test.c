/*
 * A KV_SERIALIZABLE cluster of real processes is upgraded from the last release node by node, and
 * rolled back. All the while its members, and a client of each version, read, write and run
 * transactions (processes/serial_clients.h). Their history must be strictly serializable.
 *
 * SEED= another run.
 */
#include <criterion/criterion.h>

#include "integration/processes/serial_clients.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define MEMBERS      3u
#define OLD_CLIENT   MEMBERS
#define NEW_CLIENT   (MEMBERS + 1)
#define TRANSACTIONS 2u /* that each running process commits, at least, between two changes */
#define ROWS         2000u
#define BATCH_ROWS   250u

static procs_clients clients;

static procs *form(unsigned count, const char *release)
{
    procs *m = serial_new(count);

    for (unsigned i = 0; i < MEMBERS; i++) {
        m->nodes[i].release = release;
        procs_open(m, i);
    }
    serial_await_ring(m, MEMBERS);
    return m;
}

static void open_client(procs *m, unsigned node, const char *release)
{
    procs_setup *s = &m->nodes[node].setup;

    m->nodes[node].release = release;
    *s->dir = '\0';
    s->client = true;
    for (s->seed_count = 0; s->seed_count < MEMBERS; s->seed_count++)
        memcpy(s->seeds[s->seed_count], m->nodes[s->seed_count].setup.listen, PROCS_ADDRESS_MAX);
    procs_open(m, node);
}

static bool all_have_committed(procs *m, void *user)
{
    const unsigned *before = user;
    bool all = true;

    for (unsigned node = 0; node < m->count; node++) {
        if (!m->nodes[node].pid)
            continue;
        procs_clients_turn(&clients, node);
        all = all && clients.transactions_at[node] >= before[node] + TRANSACTIONS;
    }
    return all;
}

/* A member whose messages are refused proposes its commits itself, so progress alone does not show
 * that the versions understand each other. */
static void work(procs *m)
{
    unsigned before[PROCS_NODES_MAX];

    memcpy(before, clients.transactions_at, sizeof before);
    procs_until(m, all_have_committed, before, "each process to commit transactions");
    for (unsigned node = 0; node < m->count; node++)
        if (m->nodes[node].pid)
            cr_assert_eq(procs_statistics(m, node).received_malformed, 0,
                         "node %u has received malformed messages", node);
}

/* The member stops with calls in progress. While it is away, each commit needs both of the others,
 * whichever versions they run. */
static void restart(procs *m, unsigned node, const char *release, bool crashes)
{
    (crashes ? procs_kill : procs_close)(m, node);
    work(m);
    m->nodes[node].release = release;
    procs_open(m, node);
    work(m);
}

static bool is_quiet(procs *m, void *)
{
    return m->pending_count == 0;
}

TEST(a_serializable_cluster_leaves_the_last_release_and_returns)
{
    const uint64_t seed = kvt_env_u64("SEED", 1);
    procs *m = form(NEW_CLIENT + 1, LAST);

    open_client(m, OLD_CLIENT, LAST);
    open_client(m, NEW_CLIENT, NULL);
    procs_clients_init(&clients, m, seed);
    work(m);
    for (unsigned step = 0; step < 2 * MEMBERS; step++)
        restart(m, (unsigned)((seed + step) % MEMBERS), step < MEMBERS ? NULL : LAST, step % 2);
    procs_until(m, is_quiet, NULL, "the steps to end");
    procs_clients_end(&clients);
    cr_assert_eq(serial_history_check(&clients.history, stderr), SERIAL_SERIALIZABLE);
    procs_free(m);
    procs_clients_deinit(&clients);
}

/* A member of the other version joins, and then reads all rows from its own copy. */
static void copy_between(const char *first, const char *other)
{
    serial_step step = {.call = SERIAL_WRITE_ROWS, .id = 1, .timeout_ms = PROCS_PATIENCE_MS / 2};
    procs *m = form(MEMBERS + 1, first);
    uint64_t digest = 0;

    for (step.low = 0; step.low < ROWS; step.low = step.high) {
        step.high = step.low + BATCH_ROWS;
        (void)serial_call(m, step.low / BATCH_ROWS % MEMBERS, &step);
    }
    for (uint32_t row = 0; row < ROWS; row++)
        digest += serial_row_digest(row, step.id);
    m->nodes[MEMBERS].release = other;
    procs_open(m, MEMBERS);
    procs_await_log(m, MEMBERS, "copy-transferred");
    step.call = SERIAL_READ_ROWS;
    step.low = 0;
    cr_assert_eq(serial_call(m, MEMBERS, &step)->digest, digest);
    procs_free(m);
}

TEST(a_serializable_copy_comes_from_the_last_release)
{
    copy_between(LAST, NULL);
}

TEST(a_serializable_copy_goes_to_the_last_release)
{
    copy_between(NULL, LAST);
}
