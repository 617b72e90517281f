/*
 * A KV_SERIALIZABLE cluster of `kvctl serve`: its start, its status, and its origin in a standalone
 * store.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>

#define TEST(...) \
    Test(kvctl_serializable, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define MODE   " --serializable"
#define POLICY "\treplicas=3 r=most w=most serializable"

TEST(status_shows_the_lag_of_each_copy, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, FIRST MODE);
    kvt_node_start(2, LATER MODE);
    kvt_node_start(3, LATER MODE);
    PRINTS("1\n", K "k status --wait 60s >status && grep -c 'ENCRYPTED  BEHIND  VERSION' status");
    PRINTS("",
           K AWAIT "await '[ $(k status --json | grep -o \"commits_behind.: *0\" | wc -l) = 3 ]'");
    PRINTS("(default)" POLICY "\n", K "k policy");
    EXITS(3, "quorums can only be most", K "k policy --read-quorum 1 --yes");
}

TEST(options_that_contradict_the_mode_are_refused)
{
    EXITS(2, "exclude each other", "kvctl keyspaces -d db create s --strong" MODE);
    PRINTS("", "kvctl put -d db key value && kvctl dump -d db db.dump >report");
    EXITS(2, "without a store", "kvctl load -d db --if-absent db.dump" MODE);
    EXITS(0, "", "kvctl load -d node --placed db.dump");
    EXITS(3, "the mode is serializable, which", "kvctl keyspaces -d node create s" MODE);
}

/* The steps of kv_serializable(7). */
TEST(a_standalone_store_becomes_a_cluster_with_its_keyspaces_and_expiry, TAGS(clock))
{
    PRINTS("", "kvctl put -d old gold 100 && kvctl put -d old --ttl 10h offer sword &&"
               "kvctl keyspaces -d old create sessions --ttl 12h &&"
               "kvctl put -d old -k sessions ada here");
    EXITS(0, "dumped", "kvctl dump -d old | kvctl load -d n1" MODE);
    kvt_nodes_keygen();
    kvt_node_start(1, "--seeds $A2,$A3" MODE);
    kvt_node_start(2, "--seeds $A1,$A3" MODE);
    kvt_node_start(3, "--seeds $A1,$A2" MODE);
    PRINTS("", K AWAIT
           "await '[ $(k status | grep -c \"alive .* 100 \") = 3 ]'; k status --wait 60s >status");
    EXITS(3, "only the nodes", K "k keyspaces");
    EXITS(3, "only the nodes", K "k get -k sessions ada");
    cr_assert_eq(kvt_node_stop(1, SIGKILL), 128 + SIGKILL);
    for (unsigned i = 2; i <= 3; i++) {
        cr_assert_eq(kvt_node_stop(i, SIGTERM), 0);
        PRINTS("(default)" POLICY "\nsessions" POLICY " ttl=43200000ms\n",
               "kvctl policy -d n%u --all", i);
        /* The export has the time at which each value expires. */
        PRINTS("",
               "for k in '' '-k sessions'; do kvctl export -d old $k >before &&"
               "kvctl export -d n%u $k >after && diff before after || exit; done",
               i);
    }
    EXITS(0, "dumped", "kvctl dump -d n2 | kvctl load -d alone");
    PRINTS("here", "kvctl get -d alone -k sessions ada");
}
