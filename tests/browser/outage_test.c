/*
 * The page of kvctl dashboard while nodes fail, return and join. It agrees with kvctl status, and
 * draws what clients get.
 */
#include "browser/browse.h"
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <signal.h>

/* In an outage the client has a long backlog of commands, so it would outlive the test. */
static void end_test(void)
{
    kvt_shell("[ ! -e client ] || kill -KILL $(cat client)");
    kvt_nodes_end();
}

#define TEST(...) Test(kvctl_outage, __VA_ARGS__, .init = kvt_nodes_begin, .fini = end_test)

#define CLUSTER " -s $NODE_SEEDS --key-file cluster.key"

/* figure() is the latest one of a line in a plot, or NaN. moved() is the part of a plan's bytes. */
#define HELPERS                                                                      \
    "define const figure = (plot, line) => parseFloat(all('#plots section')"         \
    ".find((section) => section.firstChild.textContent === plot)"                    \
    "?.innerText.match(new RegExp(`^${line} ([0-9.]+)`, 'm'))?.[1])\n"               \
    "define const rate = (line) => figure('Requests', line)\n"                       \
    "define const flows = (line) => rate(line) > 5 && rate(line) < 25\n"             \
    "define const isAmber = (css) =>"                                                \
    " all(css).map((e) => getComputedStyle(e).color).join() === 'rgb(143, 90, 0)'\n" \
    "define const moved = () => { const [, a, u, b, v] ="                            \
    " text('#plan').match(/([0-9.]+) (.)\\w* of about ([0-9.]+) (.)/) ?? [];"        \
    " return a / b * 1024 ** ('BKM'.indexOf(u) - 'BKM'.indexOf(v)); }\n"             \
    "scheme light\n"

/* The page has the last line of kvctl status. */
#define AGREES_WITH_STATUS                                    \
    "keep kvctl status --timeout 1s" CLUSTER " | tail -n 1\n" \
    "until [text('#verdict'), text('#why')].filter(Boolean).join(': ') === kept\n"

/** Starts a client that runs these commands of kvctl shell 20 times a second. */
static void start_client(const char *commands)
{
    PRINTS("",
           "while [ -e cluster.key ] && printf '%s'; do sleep 0.05; done 2>/dev/null |"
           " kvctl shell --keep-going --timeout 500ms" CLUSTER " >/dev/null 2>&1 & echo $! >client",
           commands);
}

static void serve_serializable(void)
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --serializable");
    kvt_node_start(2, "--seeds $A1 --serializable");
    kvt_node_start(3, "--seeds $A1 --serializable");
    PRINTS("", K AWAIT "await '[ $(k status --wait 60s | grep -c \" alive \") = 3 ]'");
}

static void lose_disk(unsigned i)
{
    cr_assert_eq(kvt_node_stop(i, SIGKILL), 128 + SIGKILL);
    PRINTS("", "rm -r n%u", i);
}

TEST(page_names_the_keys_that_are_unreadable, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k keyspaces create '<b>one' --replicas 1 && k put -k '<b>one' a b");
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s");
    browse("until text('#verdict') === 'Healthy'\n"
           "run kill -KILL $P3\n"
           "until /33.[34]% of the keys of keyspace <b>one are unreadable/.test(text('header'))\n"
           "until column('#members', 2).includes('dead')\n" AGREES_WITH_STATUS
           "keep kvctl status" CLUSTER
           " | sed -n 's/^Problem: //p; s/^  Next/Next/p' | tr -d '\\n'\n"
           "until text('#findings') === kept\n"
           "until column('#spaces', 1).join() === '(default),<b>one'\n"
           "until /^0.0%,33.[34]%$/.test(column('#spaces', 4))\n"
           "until column('#spaces', 3).join() === '0,2' && all('#spaces b').length === 0\n");
}

TEST(writes_that_fail_are_drawn_as_failures, TAGS(clock))
{
    kvt_nodes_serve(3);
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s --interval 1s");
    start_client("put key value\\n");
    browse(HELPERS "until flows('writes')\n"
                   "run kill -KILL $P2 $P3\n"
                   "until column('#members', 2).join() === 'alive,dead,dead'\n"
                   "until rate('writes') === 0 && rate('failed') > 1\n"
                   "until all('#plots path.failing[d*=L]').length === 1\n" AGREES_WITH_STATUS);
}

TEST(strong_requests_have_a_rate_and_a_latency, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k keyspaces create locks --strong");
    kvt_dashboard_start("-s $NODE_SEEDS --interval 1s");
    start_client("put -k locks key value\\nget -k locks key\\n");
    browse(HELPERS "until flows('writes')\n"
                   "until flows('gets') && rate('failed') === 0\n"
                   "until figure('Latency of writes', 'p50') > 0\n"
                   "until figure('Latency of gets', 'p99') > 0\n");
}

TEST(page_follows_the_recovery_that_it_advises, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k keyspaces create one --replicas 1 && k put -k one a b && k put a b &&"
                 " k repair >repaired");
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s");
    lose_disk(2);
    lose_disk(3);
    browse(
        "until /--lost \\w{16} --lost/.test(text('#findings'))\n"
        "save lost all('#findings code').map((c) => c.textContent).find((t) => /^--lost/.test(t))\n"
        "until all('#findings code').some((c) => /^kvctl lose --dry-run( \\w{16}){2}$/"
        ".test(c.textContent))\n"
        "until getComputedStyle(all('#findings code')[0]).borderTopStyle === 'solid'\n");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    kvt_node_start(1, "$(cat lost)");
    PRINTS("", AWAIT "await 'grep goes-on-without-majority n1.log'");
    kvt_node_start(2, "--seeds $A1");
    kvt_node_start(3, "--seeds $A1");
    browse(HELPERS
           "until text('#verdict') === 'Healthy' && text('#ring .large') === '3 of 3'\n"
           "until /^DATA LOSS.* 66.[67]% of the keys of keyspace one/.test(text('#findings'))\n"
           "until isAmber('#findings strong')\n" AGREES_WITH_STATUS
           "until (all('#key')[0].focus(), true)\ntype a\npress Enter\n"
           "until text('#found').endsWith('The primaries agree.')\n");
}

TEST(bar_of_a_join_follows_the_bytes, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --transfer-rate 64K");
    PRINTS("", K "k status --wait 60s >status && head -c 3000000 /dev/urandom | base64 -w 4000 |"
                 " nl | k import --format tsv --no-header - >imported &&"
                 " for name in a b c d; do k keyspaces create $name --replicas 1; done");
    kvt_dashboard_start("-s $A1 --timeout 2s");
    kvt_node_start(2, "-s $A1 --transfer-rate 64K");
    browse(
        HELPERS
        "until moved() > 0.4 && moved() < 0.95 &&"
        " Math.abs(all('progress')[0].value - moved()) < 0.02\n"
        "until text('#why') === 'the ring is changing' && isAmber('#verdict')\n" AGREES_WITH_STATUS
        "until text('#verdict') === 'Healthy'\n");
}

TEST(lookup_tells_expiry_and_does_not_outlive_its_nodes, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k put --ttl 1ms brief value && k put gone value && k delete gone &&"
                 " k put key value && k repair >repaired");
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s");
    browse("until text('#verdict') === 'Healthy' && (all('#key')[0].focus(), true)\n"
           "paste gone\npress Enter\n"
           "until column('#replicas', 3).join() === 'deleted,deleted,deleted'\n"
           "paste brief\npress Enter\n"
           "until column('#replicas', 3).join() === 'expired,expired,expired'\n"
           "paste key\npress Enter\n"
           "until text('#found') === 'key · The primaries agree.'\n"
           "until text('#looked').startsWith('As of ')\n"
           "paste other\n"
           "run kill -KILL $P1 $P2 $P3\n"
           "until text('#found') === 'key · 0 of 3 primaries have answered.'\n"
           "until column('#replicas', 3).join() === 'no answer,no answer,no answer'\n");
}

TEST(serializable_cluster_shows_its_requests, TAGS(clock))
{
    serve_serializable();
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s --interval 1s");
    /* The client and the member that runs its request must not both count it. */
    PRINTS("value 1 1\n", K GET AWAIT
           "k put key value && k get key &&"
           " sum() { awk \"/^kv_($1)_total/\"' { n += $2 } END { printf \" %%d\", n }' metrics; };"
           " await 'get metrics >metrics && [ $(sum \"client_gets|client_writes\") = 2 ]';"
           " sum 'puts|client_writes'; sum 'gets|client_gets'; echo");
    start_client("put key value\\nget key\\n");
    browse(HELPERS
           "until flows('writes')\n"
           "until flows('gets') && rate('failed') === 0\n"
           "until figure('Latency of writes', 'p50') > 0\n"
           "until figure('Latency of gets', 'p50') > 0\n"
           "until text('#backlog') === 'Commits behind' && all('#where[hidden]').length === 1\n"
           "until column('#members', 7).join() === '0,0,0'\n"
           "run kill -KILL $P2 $P3\n"
           "until rate('writes') === 0 && rate('gets') === 0 && rate('failed') > 0\n"
           "until column('#members', 2).join() === 'alive,dead,dead'\n" AGREES_WITH_STATUS);
}

/* A member cannot catch up past a value that is too large for its memory budget. */
TEST(copy_that_is_behind_shows_its_lag, TAGS(clock))
{
    serve_serializable();
    PRINTS("", K "k put key value");
    cr_assert_eq(kvt_node_stop(3, SIGTERM), 0);
    PRINTS("",
           K "head -c 8000000 /dev/zero | k put large && for i in 1 2 3; do k put key $i; done");
    kvt_node_start(3, "--seeds $A1 --memory 4M");
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s");
    browse(HELPERS
           "keep kvctl status --timeout 1s" CLUSTER " | awk '$2 == \"$A3\" { print $(NF - 1) }'\n"
           "until kept >= 4 && column('#members', 7).join() === '0,0,' + kept\n"
           "until figure('Lag', 'commits that the slowest copy lacks') >= 4\n" AGREES_WITH_STATUS);
}

TEST(new_copy_is_incomplete_until_its_transfer_ends, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("", "head -c 1000000 /dev/urandom | base64 -w 4000 | nl |"
               " kvctl import -d alone --format tsv --no-header - >imported &&"
               " kvctl dump -d alone | kvctl load -d n1 --serializable >loaded");
    kvt_node_start(1, "--serializable --transfer-rate 64K");
    kvt_dashboard_start("-s $A1 --timeout 1s");
    kvt_node_start(2, "--seeds $A1 --serializable --transfer-rate 64K");
    browse(HELPERS
           "until column('#members', 7).join() === '0,incomplete'\n"
           "until text('#findings').includes('transfer') && text('#plots').includes('lacks –')\n"
           "until column('#members', 7).join() === '0,0'\n");
}
