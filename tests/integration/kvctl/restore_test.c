/*
 * The steps of kvctl restore --help, on a cluster of three processes: a drill, and the loss of one
 * disk, of two, and of all. The nodes always start with their usual options, as a service does.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>
#include <stdio.h>

#define TEST(...) Test(kvctl_restore, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define LIVE  K AWAIT "NODE_SEEDS=$A1,$A2,$A3; "
#define DRILL K AWAIT "NODE_SEEDS=$A4,$A5,$A6; "

static void start(unsigned i)
{
    char options[80];

    snprintf(options, sizeof options, "--checkpoint-dir b%u --seeds %s %s", i,
             i <= 3 ? "$A1,$A2,$A3" : "$A4,$A5,$A6", i % 3 == 1 ? "--create" : "");
    kvt_node_start(i, options);
}

/** Requires three healthy members, and this value in an available and a strong keyspace. */
static void serves(const char *cluster, const char *value)
{
    PRINTS("3\n",
           "%s k status --wait 60s >status || cat status;"
           " grep -c '^[0-9a-f]\\{16\\} ' status",
           cluster);
    PRINTS(value, "%s k get --read-quorum all key", cluster);
    PRINTS(value, "%s await 'k get -k strong key'; k get -k strong key", cluster);
    PRINTS("", "%s k put other value && ! ls n?/RESTORED*", cluster);
}

static void put(const char *cluster, const char *value)
{
    PRINTS("", "%s k put --write-quorum all key %s && k put -k strong key %s", cluster, value,
           value);
}

/** The backups have the value "old", and the cluster has "new". */
static void begin(void)
{
    kvt_nodes_keygen();
    PRINTS("", "mkdir b1 b2 b3 b4 b5 b6");
    kvt_node_start(1, "--create --checkpoint-dir b1");
    start(2);
    start(3);
    EXITS(0, "", LIVE "k status --wait 60s && k keyspaces create strong --strong");
    put(LIVE, "old");
    EXITS(0, "", LIVE "k backup monday");
    put(LIVE, "new");
}

static void lose_disks(unsigned count)
{
    for (unsigned i = 1; i <= count; i++) {
        cr_assert_eq(kvt_node_stop(i, SIGKILL), 128 + SIGKILL);
        PRINTS("", "rm -r n%u", i);
    }
}

static void restore(unsigned count, const char *option, const char *warning)
{
    for (unsigned i = 1; i <= count; i++) {
        EXITS(0, warning, "kvctl restore %s -d n%u b%u/monday", option, i, i);
        start(i);
    }
}

TEST(drill_leaves_the_live_cluster_alone, TAGS(clock))
{
    begin();
    for (unsigned i = 1; i <= 3; i++)
        EXITS(0, "second cluster", "kvctl restore --for drill -d n%u b%u/monday", i + 3, i);
    /* After failed starts, the restored directory must still start as a drill. */
    EXITS(2, "leave out", "kvctl serve -d n4 -l $A4 --key-file cluster.key --new-cluster");
    EXITS(0, "listen", "! kvctl serve -d n4 -l $A1 --key-file cluster.key");
    start(4);
    PRINTS("",
           DRILL "await 'k get key --timeout 500ms 2>&1 | grep \"waits for those of the other\"'");
    start(5);
    start(6);
    serves(DRILL, "old");
    put(DRILL, "drill");
    cr_assert_eq(kvt_node_stop(4, SIGTERM), 0);
    start(4);
    serves(DRILL, "drill");
    serves(LIVE, "new");
}

TEST(drill_works_with_one_backup, TAGS(slow, clock))
{
    begin();
    EXITS(0, "", "kvctl restore --for drill -d n4 b1/monday");
    kvt_node_start(4, "--lost $A2 --lost $A3");
    PRINTS("", AWAIT "await 'grep \"serve-begins\\|^kvctl:\" n4.log'; ! grep ^kvctl: n4.log");
    start(5);
    start(6);
    serves(DRILL, "old");
    put(DRILL, "drill");
    serves(LIVE, "new");
}

TEST(one_lost_disk_loses_no_write, TAGS(slow, clock))
{
    begin();
    lose_disks(1);
    restore(1, "--for node", "kvctl lose");
    EXITS(0, "is lost", LIVE "await 'k status | grep \"$A1  *dead\"'; k lose --yes $A1");
    serves(LIVE, "new");
}

TEST(two_lost_disks_lose_no_write_of_the_third, TAGS(slow, clock))
{
    begin();
    lose_disks(2);
    restore(2, "--for cluster", "writes since the backup are lost unless");
    serves(LIVE, "new");
}

TEST(two_copies_without_a_majority_name_the_step, TAGS(slow, clock))
{
    begin();
    lose_disks(2);
    restore(2, "--for node", "if most members run");
    PRINTS("", AWAIT "await 'grep \"waits-to-join .*restore --for cluster\" n2.log'");
    PRINTS("", LIVE "! k get key 2>&1 | grep strangers");
    lose_disks(2);
    PRINTS("", AWAIT "await 'grep \"no-majority .*restore --help\" n3.log'");
    /* A request to join outlasts its node by seconds, and would add a dead member. */
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    start(3);
    restore(2, "--for cluster", "");
    serves(LIVE, "new");
}

TEST(copies_that_the_survivor_has_left_behind_name_the_step, TAGS(slow, clock))
{
    begin();
    lose_disks(2);
    restore(1, "--for node", "");
    EXITS(0, "", "kvctl restore -d n2 b2/monday");
    start(2);
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    kvt_node_start(3, "--lost $A1 --lost $A2");
    PRINTS("",
           AWAIT "for i in 1 2; do await 'grep \"waits-to-join .*start it empty\" n$i.log'; done");
    PRINTS("alive\n", LIVE "k status | awk '$2 ~ /^127/ { print $3 }'"); /* neither is admitted */
    lose_disks(2);
    start(1);
    start(2);
    PRINTS("", LIVE "await 'k status --timeout 1s | grep -c \" alive \" | grep 3'");
    serves(LIVE, "new");
}

TEST(two_empty_nodes_without_a_majority_name_the_step, TAGS(slow, clock))
{
    begin();
    lose_disks(2);
    start(1);
    start(2);
    PRINTS("",
           AWAIT "for i in 1 2; do await 'grep \"waits-to-join .*restore --help\" n$i.log'; done");
    EXITS(4, "kvctl restore --help", K "k get key --timeout 2s");
    lose_disks(2);
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    kvt_node_start(3, "--lost $A1 --lost $A2");
    PRINTS("", AWAIT "await 'grep goes-on-without-majority n3.log'");
    start(1);
    start(2);
    serves(LIVE, "new");
}

TEST(three_lost_disks_return_to_the_backups, TAGS(clock))
{
    begin();
    lose_disks(3);
    restore(3, "", "join the LIVE cluster");
    PRINTS("", LIVE "await 'k status --timeout 500ms 2>&1 | grep \"restore --for cluster\"'");
    lose_disks(3);
    restore(3, "--for cluster", "deleted keys may return");
    serves(LIVE, "old");
}

TEST(only_node_is_restored_for_any_purpose, TAGS(slow, clock))
{
    static const char *const OPTIONS[] = {"", "--for node", "--for cluster", "--for drill"};

    kvt_nodes_serve(1);
    PRINTS("", K "k put key old");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(0, "", "kvctl backup -d n1 saved");
    for (size_t i = 0; i < sizeof OPTIONS / sizeof *OPTIONS; i++) {
        EXITS(0, "cluster", "rm -rf n2; kvctl restore %s -d n2 saved", OPTIONS[i]);
        kvt_node_start(2, "");
        PRINTS("old", K "k get key --timeout 60s && k put key new");
        cr_assert_eq(kvt_node_stop(2, SIGTERM), 0);
    }
}

TEST(backup_from_before_the_growth_waits_for_its_seeds, TAGS(slow, clock))
{
    kvt_nodes_serve(1);
    EXITS(0, "", K "k put key old && kvctl backup -d n1 saved");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(0, "has grown", "kvctl restore --for node -d n2 saved");
    kvt_node_start(2, "--seeds $A1");
    PRINTS("", AWAIT "await 'grep waits-to-join n2.log'");
    kvt_node_start(1, "--create");
    PRINTS("", LIVE "await 'k status | grep \"$A2  *alive\"'");
    PRINTS("old", LIVE "k get key");
}

/* The steps of "A fork" in kv_recovery(7). */
TEST(fork_is_reported_and_both_sides_keep_their_data, TAGS(slow, clock))
{
    begin();
    EXITS(0, "", LIVE "k keyspaces create ann && k put -k ann --write-quorum all key Ann");
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    lose_disks(2);
    restore(2, "--for cluster", "");
    PRINTS("", LIVE "await 'k keyspaces create bob'; await 'k put -k bob key Bob'");
    start(3);
    PRINTS("", AWAIT "await 'grep history-forked n3.log'; await 'grep history-forked n1.log'");
    PRINTS("", LIVE "await 'k status --timeout 1s | grep \"Next: .*A fork in\"'");

    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    EXITS(0, "", "mv n3 forked && kvctl restore --for drill -d n4 forked");
    kvt_node_start(4, "--lost $A1 --lost $A2");
    PRINTS("", AWAIT "await 'grep \"serve-begins\\|^kvctl:\" n4.log'; ! grep ^kvctl: n4.log");
    PRINTS("", DRILL "await 'k dump side.dump'");
    PRINTS("", LIVE "await 'k lose --yes $A3'");
    start(3);
    EXITS(0, "", LIVE "k status --wait 90s");
    PRINTS("differs\t\tkey\ndiffers\tstrong\tkey\n",
           LIVE "k load --if-absent side.dump >out && grep ^differs out");
    serves(LIVE, "old");
    PRINTS("AnnBob", LIVE "k get -k ann key && k get -k bob key");
}

TEST(keyspaces_with_one_replica_are_named, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    kvt_node_start(2, LATER);
    PRINTS("",
           K AWAIT "await 'k status | grep \"$A2 .* 100 \"';"
                   " k keyspaces create one --replicas 1 && k keyspaces create two --replicas 2");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(0, "", "kvctl backup -d n1 saved");
    EXITS(0, "keyspace one has one replica", "kvctl restore --for node -d a saved");
    EXITS(0, "the default keyspace has one replica", "kvctl restore -d b saved");
    cr_assert_not(strstr(kvt_shell_last.err, "keyspace two"));
    EXITS(0, "", "kvctl restore --for drill -d c saved");
    cr_assert_not(strstr(kvt_shell_last.err, "one replica"));
}

TEST(purpose_is_checked_and_means_nothing_without_a_cluster, TAGS(clock))
{
    EXITS(0, "", "kvctl put -d db key value && kvctl backup -d db saved");
    EXITS(2, "not node, cluster or drill", "kvctl restore --for test -d copy saved");
    EXITS(0, "has no effect", "kvctl restore --for drill -d copy saved && ! ls copy/RESTORED*");
    PRINTS("value", "kvctl restore -d plain saved 2>&1 >out && kvctl get -d plain key 2>&1");
}
