/* lib/cluster/membership/seeds.c: what a node makes of the transport's reports about its seeds. */
#include "cluster/membership/impl.h"
#include "support/nodes.h"

#define LONG_MS 12000u /* longer than KVI_SEEDS_REPORT_NS */

/* Opens node 0, which creates a cluster unless m1 or m2 has one. Its own address is a seed, too. */
static nodes *begin_with_creator(void)
{
    static const char *const seeds[] = {"m0", "m1", "m2"};
    nodes *n = nodes_begin(3);
    kvi_node_config config;

    nodes_open_engine(&n->m[0]);
    nodes_identify(&n->m[0]);
    config = nodes_config(n, 0);
    config.seeds = seeds;
    config.seed_count = 3;
    OK(kvi_node_open(&config, &n->m[0].node));
    return n;
}

static void report(nodes *n, unsigned i, const char *address, int err, const char *why)
{
    OK(kv_connect_failed(&n->m[i].node->mailbox.base, address, err, why));
    nodes_run(n, NODES_IDLE_MS);
}

static void must_say(const nodes *n, unsigned i, const char *words)
{
    const char *detail = kvi_node_joining_detail(n->m[i].node);

    cr_assert_not_null(strstr(detail, words), "\"%s\" lacks \"%s\"", detail, words);
}

Test(membership_seeds, detail_names_the_gravest_fault_in_one_line)
{
    nodes *n = begin_with_creator();
    char longest[2000];

    must_say(n, 0, "no answer from \"m1\"");
    report(n, 0, "m2", KV_EUNAVAILABLE, "down");
    must_say(n, 0, "cannot reach \"m2\": down");
    report(n, 0, "m1", KV_EINVAL, "a\r\n\033b");
    report(n, 0, "m2", KV_EUNAVAILABLE, "down");
    report(n, 0, "no seed", KV_EACCES, "other key");
    must_say(n, 0, "cannot use \"m1\": a\\r\\n\\x1bb");
    memset(longest, '\t', sizeof longest - 1);
    longest[sizeof longest - 1] = '\0';
    report(n, 0, "m2", KV_EACCES, longest);
    must_say(n, 0, "the handshake failed with \"m2\": \\x09");
    nodes_end(n);
}

Test(membership_seeds, refusal_prevents_a_cluster_until_a_node_asks_for_admission)
{
    nodes *n = begin_with_creator();

    report(n, 0, "m1", KV_EACCES, "other key");
    report(n, 0, "m1", KV_EUNAVAILABLE, "down");
    nodes_run(n, LONG_MS);
    cr_assert_eq(nodes_epoch(n, 0), 0, "a second cluster was created");
    must_say(n, 0, "other key");
    nodes_open(n, 2);
    nodes_run(n, 1500);
    nodes_close(n, 2);
    nodes_run(n, 100);
    report(n, 0, "m1", KV_EACCES, "other key"); /* node 2 had the same wrong key */
    nodes_run(n, LONG_MS);
    cr_assert_eq(nodes_epoch(n, 0), 0, "a second cluster was created");
    nodes_open(n, 1); /* its key was the wrong one, and is corrected */
    nodes_run(n, LONG_MS);
    cr_assert_not_null(kvi_node_ring(n->m[1].node));
    nodes_end(n);
}

Test(membership_seeds, unusable_seeds_prevent_a_cluster_while_they_are_reported)
{
    nodes *n = begin_with_creator();

    for (unsigned i = 0; i < 3; i++) {
        report(n, 0, "m1", KV_EINVAL, "no such name");
        report(n, 0, "m2", KV_EINVAL, "no such name");
        nodes_run(n, 6000);
        cr_assert_eq(nodes_epoch(n, 0), 0, "a second cluster was created");
    }
    nodes_run(n, 6000);
    cr_assert_eq(nodes_epoch(n, 0), 1);
    nodes_end(n);
}

Test(membership_seeds, first_node_creates_the_cluster_before_its_seeds_have_started)
{
    nodes *n = begin_with_creator();

    report(n, 0, "m1", KV_EINVAL, "no such name");
    report(n, 0, "m2", KV_EUNAVAILABLE, "down");
    nodes_run(n, 3100);
    cr_assert_eq(nodes_epoch(n, 0), 1);
    nodes_end(n);
}

/* The seed is no voter, and the only voter is dead. */
Test(membership_seeds, member_without_a_voter_tells_a_joining_node_of_its_cluster)
{
    static const char *const seed = "m1";
    nodes *n = nodes_begin(3);
    kvi_node_config config;

    nodes_open(n, 0);
    nodes_open(n, 1);
    nodes_run(n, 1000);
    nodes_close(n, 0);
    nodes_run(n, 30000);
    nodes_open_engine(&n->m[2]);
    nodes_identify(&n->m[2]);
    config = nodes_config(n, 2);
    config.seeds = &seed;
    config.seed_count = 1;
    OK(kvi_node_open(&config, &n->m[2].node));
    nodes_run(n, 1000);
    must_say(n, 2, "a seed is in a cluster, but reaches none of its voters");
    nodes_end(n);
}

/* The host opens the store, and begins to step it much later. */
Test(membership_seeds, node_that_runs_late_asks_before_it_creates_a_cluster)
{
    nodes *n = begin_with_creator();

    kvi_sim_clock_advance(&n->m[0].env.clock, 2 * KVI_BOOTSTRAP_ASK_NS);
    nodes_run(n, 1000);
    cr_assert_eq(nodes_epoch(n, 0), 0, "a second cluster was created");
    nodes_run(n, 2000);
    cr_assert_eq(nodes_epoch(n, 0), 1);
    nodes_end(n);
}

Test(membership_seeds, refusal_of_a_member_is_named_until_that_is_heard)
{
    nodes *n = nodes_form(2);
    const kvi_cluster *c = &n->m[0].node->cluster;

    nodes_close(n, 1);
    nodes_run(n, 10);
    report(n, 0, "no member", KV_EACCES, "other key");
    cr_assert_null(c->refusal);
    report(n, 0, "m1", KV_EACCES, "other key");
    cr_assert_str_eq(c->refusal, "; the handshake failed with \"m1\": other key");
    nodes_open(n, 1);
    nodes_run(n, 3000);
    cr_assert_null(c->refusal);
    nodes_end(n);
}
