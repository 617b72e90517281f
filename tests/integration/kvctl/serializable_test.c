/*
 * A KV_SERIALIZABLE cluster of `kvctl serve`: its start, its status, the commands on its data, and
 * its origin in a standalone store.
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

/* A new member takes the number of the last commit when its transfer begins. At the least transfer
 * rate, its 3 MB of data then take another 45 seconds. */
TEST(status_shows_no_lag_for_a_copy_that_lacks_keys, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --transfer-rate 64K" MODE);
    PRINTS("imported 1000 keys\n",
           K "k status --wait 60s >status && head -c 3000000 /dev/urandom | base64 -w 4000 |"
             "sed 's/./,/16' | k import --format csv --no-header --timeout 60s -");
    kvt_node_start(2, "--seeds $A1 --transfer-rate 64K" MODE);
    /* BEHIND is the column before the last. */
    PRINTS("-\n", K AWAIT "lag() { k status >status; grep -q 'copy of the data' status &&"
                          " awk -v a=$A2 '$2 == a { print $(NF - 1) }' status; };"
                          "await 'lag | grep -x -e - -e 0 >lag'; cat lag");
    PRINTS("1\n", K "k status --json | grep -o 'commits_behind.: *null' | wc -l");
}

static void serve_alone(void)
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1" MODE);
    PRINTS("", K "k status --wait 60s >status");
}

/* Each line has the same output and exit code in a directory and with --seeds. */
TEST(commands_on_keys_work_as_in_a_directory, TAGS(clock))
{
    static const char *const LINES[] = {
        "k put b 2 && k put {t}c 3 && k put a 1 && k get a && k get a b",
        "k get missing",
        "k put --if-absent a 0",
        "k put -k new --if-absent a 0 && k add -k counters n 5 && k add -k counters n",
        "k get --context seen a && k put --context seen a 4 && k put --context seen a 5",
        "k touch --ttl 1h b && k touch --no-ttl b && k touch --ttl 1h missing",
        "k scan && k scan --reverse --from b && k scan --to b --count",
        "k keyspaces create s --ttl 12h && k keyspaces drop new --yes && k keyspaces | cut -f1",
        "k get -k new a",
        "k policy --all | cut -f1",
        "seq 2000 | sed 's/.*/n&,&/' | k import --format csv --overwrite - && k export | cksum",
        "k delete --prefix n1 --yes && k delete a && k scan --count",
        "printf 'put x 1\\nadd x\\nscan --prefix x\\n' | k shell",
        "k dump >$T.dump && k delete --all --yes && k put b 9 && k load --if-absent $T.dump",
        "k export | cksum && k export -k counters",
    };

    serve_alone();
    for (size_t i = 0; i < sizeof LINES / sizeof *LINES; i++) {
        kvt_shell("k() { c=$1; shift; kvctl $c -d db \"$@\"; }; T=db;"
                  "{ %s; echo \"exit $?\"; } >expected",
                  LINES[i]);
        cr_assert(!strstr(kvt_shell_last.err, "--help"), "%s: %s", LINES[i], kvt_shell_last.err);
        kvt_shell(K "T=node; { %s; echo \"exit $?\"; } | diff expected -", LINES[i]);
        cr_assert_eq(kvt_shell_last.code, 0, "%s: %s%s", LINES[i], kvt_shell_last.out,
                     kvt_shell_last.err);
    }
    PRINTS("2", K "k load db.dump >report && k get b");
}

TEST(refusals_name_the_options_of_kvctl, TAGS(clock))
{
    serve_alone();
    EXITS(3, "--write-quorum is only for sharded clusters", K "k put --write-quorum 1 a b");
    EXITS(3, "--primaries-only is only for sharded clusters", K "k put --primaries-only a b");
    EXITS(3, "give only --ttl\n", K "k keyspaces create s --strong");
    EXITS(3, "kvctl status says", K "k explain a");
}

TEST(the_default_keyspace_has_locks_and_watches, TAGS(clock))
{
    serve_alone();
    PRINTS("1\n2\n", K "for i in 1 2; do k lock job -- sh -c 'echo $KVCTL_LOCK_TOKEN'; done");
    EXITS(6, "the lock is held by", K "k put job other && k lock --no-wait job -- true");
    PRINTS("value\tjob\tother\ncurrent\ngone\tjob\ncurrent\n",
           K AWAIT "k watch job --rounds 2 >seen & await 'grep current seen';"
                   "k delete job && wait $! && cat seen");
}

TEST(the_replicas_of_all_keyspaces_change_together, TAGS(clock))
{
    serve_alone();
    PRINTS("", K "k put -k s key value");
    EXITS(3, "keeps the --ttl", K "k policy --all --ttl 1h --yes");
    EXITS(3, "use --all", K "k policy s --replicas 3 --yes");
    kvt_node_start(2, "--seeds $A1" MODE);
    kvt_node_start(3, "--seeds $A1" MODE);
    PRINTS("", K AWAIT
           "await '[ $(k status | grep -c \"alive .* 100 \") = 3 ]'; k status --wait 60s >status");
    EXITS(0, "the plan is complete", K "k policy --all --replicas 3 --yes");
    PRINTS("(default)" POLICY "\ns" POLICY "\n", K "k policy --all");
    EXITS(0, "1 instead of 3 members will vote", K "k policy --replicas 1 --dry-run");
    for (unsigned i = 2; i <= 3; i++)
        cr_assert_eq(kvt_node_stop(i, SIGKILL), 128 + SIGKILL);
    PRINTS("(default)" POLICY "\n", K "k policy");
    EXITS(4, "cannot", K "k get key --timeout 300ms");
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
    PRINTS("sessions\treplicas=3 r=2 w=2 serializable ttl=43200000ms\n", K "k keyspaces");
    PRINTS("here", K "k get -k sessions ada");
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
