/*
 * The steps of kv_operations(7), taken with kvctl alone, on nodes that kvctl serves.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>

#define TEST(...) Test(kvctl_cluster, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define KEYS    "a b c d e f"
#define VALUES  "1a1b1c1d1e1f"
#define HEALTHY K "k status --wait 60s >status && "
#define MEMBERS "grep -c '^[0-9a-f]\\{16\\} ' status"

static void put_keys(void)
{
    PRINTS("", K "for key in " KEYS "; do k put $key 1$key || exit; done");
}

static void cluster_has_keys(void)
{
    PRINTS(VALUES, K "for key in " KEYS "; do k get $key || exit; done");
}

/** Stops a node, and reads the keys from its directory alone. */
static void directory_has_keys(unsigned i)
{
    cr_assert_eq(kvt_node_stop(i, SIGTERM), 0);
    PRINTS(VALUES, "for key in " KEYS "; do kvctl get -d n%u $key || exit; done", i);
}

/** Each node reaches its own verdict, and kvctl takes that of the seed that answers first. So this
 *  waits for all `survivors`, which are words of shell. */
static void await_dead(unsigned i, const char *survivors)
{
    PRINTS("",
           AWAIT "for a in %s; do await 'kvctl status -s $a --key-file cluster.key |"
                 " grep \"$A%u  *dead\"'; done",
           survivors, i);
}

static void lose_disk(unsigned i)
{
    cr_assert_eq(kvt_node_stop(i, SIGKILL), 128 + SIGKILL);
    PRINTS("", "rm -r n%u", i);
}

TEST(node_with_a_lost_disk_is_replaced_and_has_all_data, TAGS(clock))
{
    kvt_nodes_serve(3);
    put_keys();
    /* The code is 3 if the node itself is asked, and 4 if another voter is. */
    EXITS(0, "is not lost", K "k lose --yes $A1; [ $? -ge 3 ]");
    lose_disk(1);
    kvt_node_start(1, FIRST);
    PRINTS("", K AWAIT "await '[ $(k status | grep -c \"$A1  *\\(alive\\|dead\\)\") = 2 ] &&"
                       " k status | grep \"$A1  *dead\"'");
    EXITS(1, "", K "k status >status");
    PRINTS("1\n", "grep -c '^Not healthy: .*kvctl lose' status");
    PRINTS("1\n", "grep -c '^  Next: .*restore --for node.*kvctl lose' status");
    EXITS(3, "2 members have the address", K "k remove --yes $A1");
    EXITS(1, "nothing was changed", K "k lose $A1");
    EXITS(0, "is lost", K "k lose --yes $A1");
    PRINTS("3\n", HEALTHY MEMBERS);
    PRINTS("1\n", K "k status --json | grep -c '\"healthy\":true.*\"refuses_writes\":false'");
    PRINTS("3\n", K "k repair | grep -c ': complete, compared with 2 of 2 nodes'");
    PRINTS("1\n", K "k repair --json --node $A1 | grep -c '\"complete\":true'");
    PRINTS("3\n", K "k stats | grep -c ' disk_bytes [1-9]'");
    PRINTS("1\n", K "k stats --json --node $A1 | grep -c '\"tombstones_held_by\":null'");
    cluster_has_keys();
    PRINTS("3 primary alive value\n",
           K "k explain a | awk 'NR > 1 { print $3, $4, $5, $6 }' | uniq -c |"
             " awk '{ print $1, $2, $3, $4 }'");
    directory_has_keys(1);
}

TEST(dead_node_is_replaced_by_one_at_another_address, TAGS(clock))
{
    kvt_nodes_serve(3);
    put_keys();
    lose_disk(3);
    await_dead(3, "$A1 $A2");
    PRINTS("1\n", K "k explain --json a | grep -c '\"has\":\"unknown\"'");
    PRINTS("1a", K "k put --write-quorum most a 1a && k get --read-quorum 2 a");
    EXITS(4, "cannot get", K "k get --read-quorum all a");
    EXITS(4, "cannot put", K "k put --write-quorum 3 a lost");
    EXITS(4, "cannot delete", K "k delete --write-quorum all a");
    EXITS(4, "cannot store", K "echo a,lost | k import --no-header --write-quorum all -");
    EXITS(4, "cannot repair node", K "k repair --node $A3");
    EXITS(4, "cannot get the statistics", K "k stats >stats");
    PRINTS("2\n", "grep -c ' disk_bytes ' stats");
    EXITS(0, "go on with kvctl replace", K "k lose --yes $A3");
    kvt_node_start(4, LATER " --weight 50");
    PRINTS("",
           K AWAIT "await 'k status | grep -c \"$A4  *alive .* 50 \\|^Ring: settled\" | grep 2'");
    EXITS(0, "complete", K "k replace --yes $A3 $A4");
    PRINTS("3\n", HEALTHY "grep -c 'alive .* 100 ' status");
    directory_has_keys(4);
}

TEST(plan_that_does_not_fit_on_a_disk_is_shown_with_a_warning, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    kvt_node_start(2, LATER " --memory 4M --disk 4M --weight 1");
    PRINTS("", K AWAIT "await 'k status | grep -c \"$A2  *alive .* 1 \\|^Healthy\" | grep 2'");
    PRINTS("1\n", K "k policy -n --json --replicas 2 2>notes | grep -c '\"full_node\":null'");
    EXITS(0, "",
          K "head -c 6000000 /dev/urandom | base64 | tr -d '\\n' | fold -w 8000 |"
            " awk '{ print NR \",\" $0 }' | k import --no-header -");
    PRINTS("", K AWAIT "await 'k policy -n --replicas 2 2>&1 | grep \"lacks about .* of disk\"'");
}

TEST(only_primaries_are_used_on_request, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    kvt_node_start(2, LATER);
    PRINTS("", K AWAIT "await 'k status | grep -c \"$A2 .* 100 \\|^Healthy\" | grep 2'");
    PRINTS("", K "k put a b || exit; i=0; until k explain $i | grep -q \"$A2  *primary\"; do "
                 "i=$((i + 1)); done;"
                 "echo $i >key");
    lose_disk(2);
    await_dead(2, "$A1");
    EXITS(4, "cannot put", K "k put --primaries-only $(cat key) v");
    PRINTS("v", K "k put $(cat key) v && k get $(cat key)");
    EXITS(4, "cannot get", K "k get --primaries-only $(cat key)");
}

TEST(loss_of_keys_is_shown_before_and_after, TAGS(clock))
{
    kvt_nodes_serve(3);
    put_keys();
    PRINTS("", K "k keyspaces create \"$(printf 'one\\033')\" --replicas 1");
    EXITS(0, "fewer replicas", K "k remove -n $A2 $A3 | grep '(default)  *1 of 3  *1  *0.0%%'");
    EXITS(0, "fewer replicas", K "k weight -n --json $A3 0 | grep '\"replicas_left\":2'");
    lose_disk(3);
    await_dead(3, "$A1 $A2");
    EXITS(0, "is dead, so the cluster refuses", K "k remove --dry-run $A3");
    EXITS(1, "of keyspace one\\x1b are left with no replica", K "k lose $A3 >plan");
    PRINTS("2\n", "grep -c '2 of 3  *2  *0.0%%\\|0 of 1  *0  *33.[34]%%' plan");
    EXITS(0, "DATA LOSS: up to 33.",
          K "k lose --yes --json $A3 | grep '\"partitions_lost\":34[12]'");
    EXITS(3, "which is lost: remove or replace it", K "k remove --dry-run $A2");
    PRINTS("1\n", K "id=$(k status | awk '$3 == \"lost\" { print $1 }');"
                    " k weight -n $A2 50 2>&1 | grep -c \"would give keys to node $id\"");
    kvt_node_start(3, LATER);
    PRINTS("1\n", HEALTHY "grep -c '^Problem: DATA LOSS on .* 33.[34]%% .* one.x1b ' status");
}

TEST(plan_is_shown_first_and_needs_consent, TAGS(clock))
{
    kvt_nodes_serve(4);
    put_keys();
    PRINTS("", K "k keyspaces create second && k status --wait 60s | grep ^Ring: >before");
    EXITS(3, "no member has", K "k remove --yes $A5");
    EXITS(2, "not a number", K "k weight --yes $A4 65536");
    EXITS(2, "the same member", K "k replace --yes $A4 $A4");
    EXITS(1, "no plan is in progress", K "k abort --yes");
    EXITS(0, "like this already", K "k weight --yes $A4 100");
    EXITS(1, "--yes carries out", K "echo y | k remove $A4");
    cr_assert(strstr(kvt_shell_last.out, "Remove ") && strstr(kvt_shell_last.out, " -> "));
    PRINTS("100\n", K "k remove --dry-run $A4 |"
                      " awk '/ -> / { sum += $1 } END { printf \"%%.0f\\n\", sum }'");
    PRINTS("1\n", K "k weight --yes --dry-run --json $A4 200 | grep -c '\"moves\":\\[{\"from\"'");
    PRINTS("", K "k status | grep ^Ring: | cmp - before");

    EXITS(0, "complete", K "k weight --yes $A4 0");
    EXITS(0, "complete", K "k zone --yes $A1 east");
    PRINTS("2\n", HEALTHY "grep -c \"$A4 .* 0  *0.0%%\\|$A1 .* east \" status");
    EXITS(0, "complete", K "k replace --yes $A3 $A4");
    cr_assert(strstr(kvt_shell_last.out, "Replace "));
    cr_assert_eq(kvt_node_stop(3, 0), 0);
    PRINTS("1\n", "grep -c 'serve-ends reason=removed' n3.log");
    directory_has_keys(4);
}

TEST(removed_node_hands_over_its_data_and_ends, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --transfer-rate 64K");
    PRINTS("", HEALTHY ":");
    kvt_node_start(2, LATER " --transfer-rate 64K");
    PRINTS("", K AWAIT "await 'k status | grep -c \"$A2 .* 100 \\|^Healthy\" | grep 2'");
    put_keys();
    /* At that rate, these values move for long enough to abort the plan. */
    PRINTS("", K "head -c 1000000 /dev/urandom >big; i=0; n=0; while [ $n -lt 3 ]; do i=$((i + 1));"
                 " k explain big$i | grep -q \"$A1  *primary\" || continue;"
                 " k put big$i <big || exit; n=$((n + 1)); done");
    EXITS(0, "", K "k remove --yes --no-wait $A1");
    PRINTS("", K AWAIT "await 'k status | grep \"^Plan .*%% done\"'");
    EXITS(0, "", K "k abort --yes");
    for (unsigned i = 1; i <= 2; i++) {
        cr_assert_eq(kvt_node_stop(i, SIGTERM), 0);
        kvt_node_start(i, "");
    }
    PRINTS("2\n", HEALTHY "grep -c 'alive .* 100 ' status");

    EXITS(0, "complete", K "k remove --yes $A1");
    cr_assert_eq(kvt_node_stop(1, 0), 0);
    directory_has_keys(2);

    kvt_node_start(2, "");
    kvt_node_start(1, "--create");
    PRINTS("", K AWAIT "await 'k status | grep \"$A1  *alive\"'");
}

TEST(last_node_goes_on_after_the_majority_is_lost, TAGS(slow, clock))
{
    kvt_nodes_serve(3);
    put_keys();
    PRINTS("",
           K AWAIT "for key in " KEYS "; do await 'k explain $key | grep \"$A1 .* value \"'; done");
    lose_disk(2);
    lose_disk(3);
    await_dead(2, "$A1");
    await_dead(3, "$A1");
    EXITS(1, "", K "k status >status");
    PRINTS("2\n", "grep '^Problem: \\|^Not healthy: ' status | grep $A2 | grep -c $A3");
    PRINTS("2\n", "grep -c '^\\(  Next: .*--for cluster\\|Not healthy\\).*restore --help' status");
    PRINTS("2\n", "grep -o -e '--lost [0-9a-f]*' status | wc -l");
    EXITS(4, "kvctl serve --lost", K "k lose --yes $A2 $A3");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(3, "no member has", "kvctl serve -d n1 -l $A1 --key-file cluster.key --lost $A4");
    kvt_node_start(1, "--lost $A2 --lost $A3");
    PRINTS("", AWAIT "await 'grep goes-on-without-majority n1.log'");
    PRINTS("", K AWAIT "await 'k status | grep \"^Ring: settled\"'");
    cluster_has_keys();
    kvt_node_start(4, LATER);
    kvt_node_start(5, LATER);
    PRINTS("3\n", HEALTHY MEMBERS);
    directory_has_keys(5);
}

TEST(wait_for_health_follows_the_survivor_to_its_new_cluster, TAGS(slow, clock))
{
    kvt_nodes_serve(3);
    put_keys();
    lose_disk(2);
    lose_disk(3);
    PRINTS("", K "(k status --wait 40s; echo $? >code) >status 2>&1 &");
    await_dead(2, "$A1");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    kvt_node_start(1, "--lost $A2 --lost $A3");
    PRINTS("", AWAIT "await 'grep goes-on-without-majority n1.log'");
    kvt_node_start(2, LATER);
    kvt_node_start(3, LATER);
    PRINTS("0\n", AWAIT "await '[ -s code ]'; grep -x 0 code || cat status");
}

TEST(backups_of_all_nodes_go_on_as_their_cluster, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("", "mkdir b1 b2");
    kvt_node_start(1, "--create --replicas 2 --checkpoint-dir b1");
    kvt_node_start(2, LATER " --checkpoint-dir b2");
    put_keys();
    EXITS(0, "", HEALTHY "cut -c-16 status | grep '^[0-9a-f]*$' | sort >ids && k backup monday");
    PRINTS("", K "k put a later");
    lose_disk(1);
    lose_disk(2);
    EXITS(0, "", "kvctl restore -d n1 b1/monday && kvctl restore -d n2 b2/monday");
    kvt_node_start(1, "--restored");
    kvt_node_start(2, "--restored");
    PRINTS("2\n", HEALTHY "cut -c-16 status | grep '^[0-9a-f]*$' | sort | cmp - ids && " MEMBERS);
    cluster_has_keys();
}

/** Gives the nodes and the clients a key file with these keys, and waits until the nodes use it. */
static void install_keys(const char *keys, unsigned step)
{
    PRINTS("",
           AWAIT "cat %s >next.key && mv next.key cluster.key && for i in 1 2 3; do"
                 " await '[ $(grep -c tcp-credentials-renewed n$i.log) -ge %u ]'; done",
           keys, step);
}

TEST(key_is_changed_while_the_nodes_serve, TAGS(clock))
{
    kvt_nodes_serve(3);
    put_keys();
    PRINTS("", "cp cluster.key old.key && kvctl keygen new.key");
    install_keys("old.key new.key", 1);
    PRINTS("1a1a", K "k get a --key-file old.key && k get a --key-file new.key");
    install_keys("new.key old.key", 2);
    install_keys("new.key", 3);
    EXITS(8, "", K "k get a --key-file old.key --timeout 1s");
    /* Its new connections show that the other nodes accept the new key. */
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    kvt_node_start(3, LATER);
    PRINTS("3\n", HEALTHY MEMBERS);
    cluster_has_keys();
}

TEST(backups_become_a_second_cluster_beside_the_first, TAGS(clock))
{
    kvt_nodes_serve(2);
    put_keys();
    PRINTS("", "mkdir b1 b2");
    for (unsigned i = 1; i <= 2; i++) {
        cr_assert_eq(kvt_node_stop(i, SIGTERM), 0);
        kvt_node_start(i, i == 1 ? "--checkpoint-dir b1" : "--checkpoint-dir b2");
    }
    EXITS(0, "", HEALTHY "k backup monday && mv b1/monday n3 && mv b2/monday n4");
    kvt_node_start(3, "--new-cluster --seeds $A4");
    kvt_node_start(4, "--new-cluster --seeds $A3");
    PRINTS("", K AWAIT
           "NODE_SEEDS=$A3; await 'k status | grep -c \"\\($A3\\|$A4\\)  *alive\" | grep 2'");
    PRINTS(VALUES, K "NODE_SEEDS=$A3; for key in " KEYS "; do k get $key || exit; done");
    PRINTS("second", K "NODE_SEEDS=$A3; k put a second && k get a");
    PRINTS("2\n", HEALTHY "grep -c \"$A1 \\|$A2 \" status");
    cluster_has_keys();
}
