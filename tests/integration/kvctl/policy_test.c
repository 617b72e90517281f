/*
 * kvctl policy, on directories and on nodes that kvctl serves.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>
#include <stdio.h>

#define TEST(...) Test(kvctl_policy, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define ONE   "\treplicas=1 r=most w=most siblings"
#define THREE "\treplicas=3 r=most w=most siblings"
#define KEYS  "a b c d e f"
#define P     "kvctl policy -d n1 "

#define CREATE "kvctl keyspaces -d n1 create "

/** Makes a placed store in n1, with one replica and the keyspaces s0, s1 and so on. */
static void make_placed(unsigned spaces)
{
    const kv_policy one = {.size = sizeof one, .n = 1};
    kv_options o = KV_OPTIONS_INIT;
    char name[16];
    kv *db, *space;

    o.layout = KV_PLACED;
    o.policy = &one;
    OK(kv_open(kvt_shell_path("n1"), &o, &db));
    for (unsigned i = 0; i < spaces; i++) {
        (void)snprintf(name, sizeof name, "s%u", i);
        OK(kv_space(db, name, NULL, &space));
        OK(kv_close(space));
    }
    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(db));
}

static void await_members(unsigned count)
{
    PRINTS("", K AWAIT "await 'k status | grep -c \"alive .* 100 \\|^Ring: settled\" | grep %u'",
           count + 1);
}

TEST(only_the_named_fields_and_keyspaces_change, TAGS(clock))
{
    make_placed(2);
    PRINTS("(default)" ONE "\n", P);
    EXITS(0, "complete", P "s0 --ttl 1h -y");
    EXITS(0, "other keyspaces keep replicas=1", P "s0 '' s0 --replicas 3 -y");
    PRINTS("(default)" THREE "\ns0" THREE " ttl=3600000ms\ns1" ONE "\n", P "--all");
    PRINTS("1\n", "kvctl put -d n1 -k s0 a b && kvctl get -j -d n1 -k s0 a | grep -c expires_ms");
    EXITS(0, "complete", P "s0 --no-ttl --read-quorum 1 --write-quorum all -y");
    PRINTS("{\"name\":\"s0\",\"replicas\":3,\"r\":1,\"w\":3,\"kind\":\"siblings\","
           "\"read_quorum\":\"1\",\"write_quorum\":\"all\"}\n",
           P "s0 -j");
    PRINTS("s0\treplicas=3 r=1 w=all siblings\n", P "s0");
    PRINTS("s0\treplicas=3 r=1 w=3 siblings\n", "kvctl keyspaces -d n1 | grep s0");
    PRINTS("{\"name\":\"s0\",\"replicas\":3,\"r\":1,\"w\":3,\"kind\":\"siblings\"}\n",
           "kvctl keyspaces -d n1 -j | grep s0");
    EXITS(0, "no effect: --replicas (stored 3, requested 5); kvctl policy",
          CREATE "s0 --replicas 5");
    EXITS(0, "requested 1000); kvctl policy", CREATE "s0 --ttl 1s");
    PRINTS("", CREATE "s0 --replicas 3 --write-quorum all 2>err && ! grep 'no effect' err");
    PRINTS("", CREATE "new --read-quorum most --ttl 1s 2>err && ! grep 'no effect' err");
    EXITS(0, "like this already", P "s0 --no-ttl --replicas 3 >plan");
    PRINTS("Keep keyspace s0 at replicas=3 r=1 w=all siblings\nNo data moves.\n", "head -2 plan");
    PRINTS("value", "kvctl get -d n1 key");
}

TEST(plan_is_shown_with_its_risks_and_needs_consent, TAGS(clock))
{
    make_placed(0);
    PRINTS("", "kvctl keyspaces -d n1 create \"$(printf 'x\\033')\" --replicas 3");
    EXITS(1, "keyspace x\\x1b keeps 1 of its 3 replicas", P "--all --replicas 1 >plan");
    PRINTS("Change keyspace x\\x1b\n  from  replicas=3 r=most w=most siblings\n"
           "  to    replicas=1 r=most w=most siblings\n",
           "grep -A2 'keyspace x' plan");
    EXITS(0, "may miss writes", P "--replicas 3 --read-quorum 1 --dry-run --yes --json >plan");
    PRINTS("1\n", "grep -c '\"policy\".*\"from\":{[^}]*\"replicas\":1.*\"to\":{[^}]*\"w\":2' plan");
    PRINTS("(default)" ONE "\nx\\x1b" THREE "\n", P "--all");
}

TEST(mistakes_change_nothing, TAGS(clock))
{
    make_placed(KV_RING_CHANGES_MAX);
    EXITS(2, "not a number from 1 to 8", P "--replicas 0 -y");
    EXITS(2, "exclude each other", P "--ttl 1h --no-ttl -y");
    EXITS(2, "exclude each other", P "s0 --all");
    EXITS(3, "no keyspace \"typo\"", P "typo");
    EXITS(3, "no keyspace \"typo\"", P "s0 typo --replicas 3 -y");
    EXITS(3, "at most 64 keyspaces", P "--all --replicas 3 -y");
    EXITS(3, "--read-quorum is 2, more than --replicas", P "--read-quorum 2 -y");
    EXITS(3, "add nodes first, or use most", P "--replicas 3 --write-quorum 2 -y");
    PRINTS("65\n", P "--all | grep -c '" ONE "$'");
    EXITS(3, "cannot open", "kvctl policy -d missing --replicas 3 -y");
    PRINTS("s\tttl=1000ms\n", "kvctl keyspaces -d o create s --ttl 1s && kvctl policy -d o s");
    EXITS(3, "o is a standalone store", "kvctl policy -d o s --ttl 2s -y");
}

TEST(refusals_name_the_keyspaces, TAGS(clock))
{
    make_placed(0);
    PRINTS("", CREATE "locks --strong --replicas 3");
    EXITS(3, "keyspace locks is strong", P "--all --read-quorum all -y");
    EXITS(3, "keyspace locks is strong", P "locks --write-quorum 1 -y");
    EXITS(3, "(default) has replicas=1\nkvctl: keyspace locks has replicas=3\n",
          P "--all --replicas 2 -y");
    EXITS(3, "once for each number", P "'' locks --replicas 2 -y");
    EXITS(0, "complete", P "--all --read-quorum most --ttl 1h -y");
    EXITS(0, "complete", P "--all --replicas 3 -y");
}

/* The steps of kv_recipes(7). */
TEST(one_node_gets_three_replicas_and_then_two_more_nodes, TAGS(clock))
{
    kvt_nodes_keygen();
    make_placed(1);
    kvt_node_start(1, "--replicas 1");
    await_members(1);
    EXITS(0, "complete", K "k policy --all --replicas 3 --yes && k put -k s0 key other");
    PRINTS("(default)" THREE "\n", K "k policy 2>&1"); /* a listing logs no warning */
    kvt_node_start(2, "--seeds $A1");
    kvt_node_start(3, "--seeds $A1");
    EXITS(0, "", K "k status --wait 60s");
    cr_assert_eq(kvt_node_stop(1, SIGKILL), 128 + SIGKILL);
    PRINTS("valueother", K "k get key && k get -k s0 key");
}

TEST(three_nodes_get_three_replicas_and_start_with_their_old_options, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    kvt_node_start(2, LATER);
    kvt_node_start(3, LATER);
    await_members(3);
    PRINTS("", K "for key in " KEYS "; do k put $key $key || exit; done");
    EXITS(0, "complete", K "k policy --replicas 3 --yes >plan");
    PRINTS("4\n", "grep -c 'further replicas ->\\|(default)  *3 of 3' plan");
    PRINTS("3\n", "grep -c ' 33\\..%% of the moved data ' plan");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    PRINTS("abcdef", "for key in " KEYS "; do kvctl get -d n1 $key || exit; done");
    EXITS(3, "n1 is one of 3 nodes", P "--replicas 1 -y");
    kvt_node_start(1, "--create --replicas 1");
    PRINTS("(default)" THREE "\n", K "k status --wait 60s >status && k policy");
}

TEST(aborted_change_fails_and_leaves_the_old_policy, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --transfer-rate 64K");
    kvt_node_start(2, LATER " --transfer-rate 64K");
    await_members(2);
    PRINTS("", K "seq -f '%%g,'$(printf %%020000d 0) 400 | k import --no-header - >imported");
    EXITS(3, "the plan was aborted",
          K AWAIT "k policy --replicas 2 --yes & await 'k abort --yes'; wait $!");
    PRINTS("(default)" ONE "\n400\n", K "k policy && k scan | wc -l");
}
