/*
 * Two sites with two nodes each. Every node has every key, and a write needs three nodes. So each
 * acknowledged write is at both sites, and the two nodes of one site can answer a bulk get.
 *
 * A site cannot tell the failure of the other from that of the link. So writes and strong gets
 * stop in both cases, until the host lowers w or an operator gives the other site up. Each scene
 * below runs in the simulator.
 */
#include <stdio.h>

#include "rehearsal.h"

enum { EAST = 0, WEST = 2, MACHINES = 4 }; /* a site is named by its first machine */

#define SITE(first) (3u << (first))
#define W_ONE_SITE  2

/* KV_QUORUM is 3, and becomes 2 when a site is given up. A w of 3 would stay. */
static const layout two_sites = {
    .machines = MACHINES,
    .zone = {"east", "east", "west", "west"},
    .policy[BULK] = {.size = sizeof(kv_policy), .n = 4, .r = 2, .w = KV_QUORUM},
    .policy[STRONG] = {.size = sizeof(kv_policy), .n = 4, .mode = KV_STRONG},
    .delay_ms = 20,
};

static void any_one_node_may_stop(rehearsal *r)
{
    for (unsigned off = 0; off < MACHINES; off++) {
        rehearsal_crash(r, 1u << off);
        rehearsal_expect_service(r, (off + 1) % MACHINES);
        rehearsal_start(r, 1u << off, 0);
        rehearsal_wait(r);
    }
}

static void expect_only_bulk_gets(rehearsal *r, unsigned site)
{
    EXPECT(rehearsal_read(r, site, BULK).current == KEYS);
    EXPECT(rehearsal_read(r, site, STRONG).refused == KEYS);
    EXPECT(rehearsal_write(r, site, BULK, 0) == 0);
    EXPECT(rehearsal_write(r, site, STRONG, 0) == 0);
}

static void writes_without_the_link_become_siblings(rehearsal *r)
{
    rehearsal_isolate(r, SITE(EAST));
    rehearsal_wait(r);
    expect_only_bulk_gets(r, EAST);
    expect_only_bulk_gets(r, WEST);
    EXPECT(rehearsal_write(r, EAST, BULK, W_ONE_SITE) == KEYS);
    EXPECT(rehearsal_read(r, WEST, BULK).old == KEYS);
    EXPECT(rehearsal_write(r, WEST, BULK, W_ONE_SITE) == KEYS);

    kv_sim_heal(r->sim);
    rehearsal_wait(r);
    EXPECT(rehearsal_read(r, EAST, BULK).with_siblings == KEYS);
    rehearsal_expect_service(r, EAST);
}

/* One site has two of the three voters. The other needs KV_RESTORED to go on alone. */
static void give_up_the_other_site(rehearsal *r, unsigned site)
{
    if (rehearsal_lose_dead(r, site)) {
        rehearsal_remove_lost(r, site);
    } else {
        (void)rehearsal_lose_dead(r, site + 1);
        rehearsal_crash(r, SITE(site));
        rehearsal_start(r, SITE(site), KV_RESTORED);
    }
    rehearsal_wait(r);
}

static void lose_site(rehearsal *r, unsigned lost, unsigned left)
{
    /* Only one node of the remaining site gets the last writes. */
    rehearsal_crash(r, 1u << left);
    rehearsal_expect_service(r, lost);
    rehearsal_crash(r, SITE(lost));
    rehearsal_start(r, 1u << left, 0);
    rehearsal_wait(r);
    expect_only_bulk_gets(r, left);
    give_up_the_other_site(r, left);
    rehearsal_expect_service(r, left);

    MUST(kv_sim_wipe(r->sim, lost));
    MUST(kv_sim_wipe(r->sim, lost + 1));
    rehearsal_start(r, SITE(lost), 0);
    rehearsal_wait(r);
    rehearsal_wait(r);
    rehearsal_isolate(r, SITE(lost));
    rehearsal_wait(r);
    expect_only_bulk_gets(r, lost); /* the new site has all keys again */
}

static void east_may_be_lost(rehearsal *r)
{
    lose_site(r, EAST, WEST);
}

static void west_may_be_lost(rehearsal *r)
{
    lose_site(r, WEST, EAST);
}

int main(void)
{
    REHEARSE(&two_sites, any_one_node_may_stop);
    REHEARSE(&two_sites, writes_without_the_link_become_siblings);
    REHEARSE(&two_sites, east_may_be_lost);
    REHEARSE(&two_sites, west_may_be_lost);
    REHEARSE(&two_sites, rehearsal_random_faults);
    puts("either site continues with every acknowledged write");
    return 0;
}
