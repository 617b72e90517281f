/*
 * Two machines that survive the loss of either, with a small third. The third votes, stores the
 * strong keyspaces, and keeps the writes that an absent machine misses. It has almost no bulk data.
 *
 * The cluster does not survive two failures at once, and a machine that has just returned may give
 * old bulk values. Each scene below runs in the simulator.
 */
#include <stdio.h>

#include "rehearsal.h"

enum { FIRST, SECOND, SMALL, MACHINES };

static const layout two_and_a_small_one = {
    .machines = MACHINES,
    .weight = {1000, 1000, 1},
    .policy[BULK] = {.size = sizeof(kv_policy), .n = 2, .r = 1, .w = 2},
    .policy[STRONG] = {.size = sizeof(kv_policy), .n = 3, .mode = KV_STRONG},
    .delay_ms = 1,
};

static void any_one_machine_may_stop(rehearsal *r)
{
    for (unsigned off = 0; off < MACHINES; off++) {
        unsigned other = (off + 1) % MACHINES;
        char name[] = {(char)('a' + off), '\0'};
        kv *created;

        rehearsal_crash(r, 1u << off);
        rehearsal_expect_service(r, other); /* before the failure is detected */
        rehearsal_wait(r);
        rehearsal_expect_service(r, other);
        MUST(kv_space(r->node[other], name, NULL, &created));
        MUST(kv_close(created));

        rehearsal_start(r, 1u << off, 0);
        EXPECT(rehearsal_read(r, off, STRONG).old == 0);
        rehearsal_wait(r);
        rehearsal_expect_service(r, off);
    }
}

static void any_one_disk_may_be_lost(rehearsal *r)
{
    for (unsigned lost = 0; lost < MACHINES; lost++) {
        rehearsal_crash(r, 1u << lost);
        MUST(kv_sim_wipe(r->sim, lost));
        rehearsal_start(r, 1u << lost, 0);
        rehearsal_wait(r);
        EXPECT(rehearsal_lose_dead(r, (lost + 1) % MACHINES));
        rehearsal_wait(r);
        rehearsal_expect_service(r, lost);
    }
}

static void small_machine_has_almost_no_bulk_keys(rehearsal *r)
{
    rehearsal_crash(r, 1u << FIRST | 1u << SECOND);
    rehearsal_wait(r);
    EXPECT(rehearsal_read(r, SMALL, BULK).current <= KEYS / 20);
}

/* A machine cannot tell this from the failure of both others. */
static void isolated_machine_refuses_reads_and_writes(rehearsal *r)
{
    rehearsal_isolate(r, 1u << FIRST);
    rehearsal_wait(r);
    rehearsal_expect_service(r, SECOND);
    EXPECT(rehearsal_write(r, FIRST, BULK, 0) == 0);
    EXPECT(rehearsal_write(r, FIRST, STRONG, 0) == 0);
    EXPECT(rehearsal_read(r, FIRST, STRONG).refused == KEYS);
    EXPECT(rehearsal_read(r, FIRST, BULK).refused == KEYS);

    /* The small machine has the second copy of the writes that the first one has missed. */
    rehearsal_crash(r, 1u << SECOND);
    kv_sim_heal(r->sim);
    rehearsal_wait(r);
    rehearsal_expect_service(r, FIRST);
}

int main(void)
{
    REHEARSE(&two_and_a_small_one, any_one_machine_may_stop);
    REHEARSE(&two_and_a_small_one, any_one_disk_may_be_lost);
    REHEARSE(&two_and_a_small_one, small_machine_has_almost_no_bulk_keys);
    REHEARSE(&two_and_a_small_one, isolated_machine_refuses_reads_and_writes);
    REHEARSE(&two_and_a_small_one, rehearsal_random_faults);
    puts("two machines and a small one survive the loss of any one");
    return 0;
}
