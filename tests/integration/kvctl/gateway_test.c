/*
 * kvctl at a cluster of three processes of the example custom_transport. Only node 1 listens on
 * TCP, so everything that concerns the other two is relayed.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>
#include <stdio.h>

#define TEST(...) Test(kvctl_gateway, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

/* Begins a line of shell that uses `k`, and `as NAME COMMAND …` for the key in NAME.key. */
#define GATEWAY                \
    K AWAIT "NODE_SEEDS=$A1; " \
            "as() { r=$1 c=$2; shift 2; kvctl $c -s $A1 --key-file $r.key \"$@\"; }; "

/* The ports of the test make the names of the Unix sockets unique. */
static void start(unsigned i, const char *options)
{
    char all[200];

    snprintf(all, sizeof all, "%s %s n%u @$A%u %s", options, i == 1 ? "-t $A1 -k cluster.key" : "",
             i, i, strstr(options, "-c") ? "" : "@$A1 @$A2 @$A3");
    kvt_node_start_program(i, "custom_transport", all);
}

static void is_healthy(void)
{
    PRINTS("", GATEWAY "await '[ $(k status --wait 60s | grep -c \" alive \") = 3 ]'");
    PRINTS("Healthy\n", GATEWAY "k status --wait 60s | tail -n 1");
}

static void begin(bool serializable)
{
    kvt_nodes_keygen();
    PRINTS("", "for r in admin writer reader; do"
               " kvctl keygen --role $r $r.key && cat $r.key >>cluster.key; done");
    start(1, serializable ? "-c -s" : "-c");
    start(2, serializable ? "-s" : "");
    start(3, serializable ? "-s" : "");
    is_healthy();
}

static void back_up_and_restore(bool serializable)
{
    begin(serializable);
    PRINTS("", GATEWAY "head -c 1000000 /dev/urandom >large && k put large <large");
    PRINTS("", GATEWAY "k put key old %s", serializable ? "" : "--write-quorum all");
    PRINTS("3\n", GATEWAY "k backup monday | grep -c 'backed up as monday'");
    PRINTS("", GATEWAY "k put key new && k put later value");
    for (unsigned i = 1; i <= 3; i++)
        cr_assert_eq(kvt_node_stop(i, SIGKILL), 128 + SIGKILL);
    EXITS(4, "kv_options.client_listen", GATEWAY "k status --timeout 200ms");
    for (unsigned i = 1; i <= 3; i++) {
        EXITS(0, "", "rm -r n%u && kvctl restore --for cluster -d n%u n%u.backups/monday", i, i, i);
        start(i, serializable ? "-r -s" : "-r");
    }
    is_healthy();
    PRINTS("old", GATEWAY "k get key");
    PRINTS("2\n", GATEWAY "k get large | cmp - large && k scan --count");
    EXITS(0, "", GATEWAY "k verify");
    for (unsigned i = 1; i <= 3; i++)
        cr_assert_eq(kvt_node_stop(i, SIGTERM), 0);
}

TEST(backs_up_and_restores_a_sharded_cluster, TAGS(clock))
{
    back_up_and_restore(false);
}

TEST(backs_up_and_restores_a_serializable_cluster, TAGS(clock))
{
    back_up_and_restore(true);
}

TEST(keys_and_roles_decide_who_may_do_what, TAGS(clock))
{
    begin(false);
    PRINTS("", GATEWAY "as writer put k v --write-quorum all && kvctl keygen other.key");
    PRINTS("v", GATEWAY "as reader get k --read-quorum all");
    EXITS(8, "the cluster key differs", GATEWAY "as other get k --timeout 500ms");
    EXITS(8, "needs the role \"writer\"", GATEWAY "as reader put k w");
    EXITS(8, "needs the role \"admin\"", GATEWAY "as writer backup monday");
    EXITS(0, "", GATEWAY "as admin repair");

    /* A node with the cluster's key asks to join at the gateway's TCP address. */
    kvt_node_start(4, "--seeds $A1");
    PRINTS("", AWAIT "await 'grep \"a seed is a gateway\" n4.log'");
    PRINTS("3\n", GATEWAY "k status | grep -c '^[0-9a-f]\\{16\\} '");

    kvt_dashboard_start("--seeds $A1");
    PRINTS("",
           GET AWAIT "await '[ $(get metrics | grep -c \"^kv_puts_total{.*address=.@\") = 3 ]'");
}

TEST(replaces_a_lost_machine, TAGS(slow, clock))
{
    begin(false);
    PRINTS("", GATEWAY "k put key value");
    cr_assert_eq(kvt_node_stop(3, SIGKILL), 128 + SIGKILL);
    PRINTS("", GATEWAY "await 'k status | grep \"@$A3 .* dead \"'");
    EXITS(0, "", GATEWAY "k lose --yes @$A3 && k remove --yes @$A3");
    start(4, "");
    is_healthy();
    PRINTS("value", GATEWAY "k get key --read-quorum all");
}
