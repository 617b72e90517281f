/*
 * One bad disk is invisible to the programs at the other nodes and at a client: no request fails,
 * and no get returns a stale value or siblings. Four nodes and a client are real processes on TCP,
 * and sync their writes. The simulated counterpart is sim/cluster/matrix/matrix.h.
 *
 * Each key has one writer (plain_load.h). The node with the bad disk is a primary of most keys, and
 * the first one of some. The load continues while the fault begins, and after its repair.
 */
#include <criterion/criterion.h>

#include "integration/processes/plain_load.h"
#include "support/tags.h"

#define NODES    4u
#define CLIENT   NODES
#define SICK     1u
#define PUTS     20u   /* of each key, in each phase */
#define FAULT_MS 2000u /* the least duration of the fault, so that the node can notice a hang */

#define TEST(name) Test(processes, name, TAGS(clock), .fini = procs_fini)

/* Returns the number of system calls that have failed or hung so far. */
static uint32_t set_disk(procs *m, uint8_t state)
{
    procs_request q = procs_request_of(PROCS_DISK, "");
    static procs_answer a;

    q.disk = state;
    cr_assert_eq(procs_call(m, SICK, &q, &a), KV_OK);
    return a.u.struck;
}

static bool do_all_own_partitions(procs *m, void *user)
{
    kv_member members[PROCS_MEMBERS_MAX];

    (void)user;
    for (unsigned i = 0; i < m->count; i++) {
        size_t count = procs_members(m, i, members), owners = 0;

        for (size_t k = 0; k < count; k++)
            owners += members[k].partitions > 0 && members[k].state == KV_MEMBER_ALIVE;
        if (owners < NODES)
            return false;
    }
    return true;
}

static procs *form(void)
{
    procs *m = procs_new(NODES + 1);
    procs_setup *client = &m->nodes[CLIENT].setup;

    m->nodes[SICK].has_faulty_disk = true;
    for (unsigned i = 0; i < NODES; i++) {
        m->nodes[i].setup.durability = KV_DISK;
        procs_open(m, i);
    }
    procs_meet(m, NODES);
    *client->dir = '\0';
    client->durability = KV_DEFAULT;
    client->client = true;
    procs_open(m, CLIENT);
    procs_await_put(m, CLIENT, "first", "text", NULL);
    procs_until(m, do_all_own_partitions, NULL, "all nodes to own partitions");
    return m;
}

static void run_beside(uint8_t fault)
{
    procs *m = form();
    plain_load *load = plain_load_start(m, 1, SICK);
    uint64_t until_ms;

    plain_load_run(load, PUTS);
    (void)set_disk(m, fault);
    until_ms = procs_now_ms() + FAULT_MS;
    do
        plain_load_run(load, PUTS);
    while (procs_now_ms() < until_ms);
    cr_assert_gt(set_disk(m, PROCS_DISK_WORKS), 0, "the fault has struck no system call");
    if (fault == PROCS_DISK_FAILS) { /* the store refuses writes until it is opened again */
        procs_kill(m, SICK);
        procs_open(m, SICK);
    }
    plain_load_run(load, PUTS);
    for (unsigned i = 0; i < m->count; i++)
        procs_sees(m, i, SICK, KV_MEMBER_ALIVE);
    plain_load_stop(load);
    procs_free(m);
}

TEST(a_full_disk_disturbs_no_other_node)
{
    run_beside(PROCS_DISK_FULL);
}

TEST(a_failed_disk_disturbs_no_other_node)
{
    run_beside(PROCS_DISK_FAILS);
}

TEST(a_hanging_disk_disturbs_no_other_node)
{
    run_beside(PROCS_DISK_HANGS);
}
