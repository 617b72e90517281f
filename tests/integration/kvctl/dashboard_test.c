/*
 * The HTTP server and the metrics of kvctl dashboard. browser/dashboard_test.c has the page.
 */
#include "integration/kvctl/nodes.h"

#include "support/ports.h"
#include "support/skip.h"
#include "support/tags.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#define TEST(...) Test(kvctl_dashboard, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define STATUS " -o body -w '%%{http_code} '"

/* Prints the values of the samples in the file `metrics` that match an expression of grep. */
#define VALUES "values() { grep \"^$1\" metrics | sed 's/.* //' | paste -s -d ' ' -; }; "

/** Waits for a line that matches the expression of grep, and keeps these metrics in a file. */
static void await_metric(const char *line)
{
    PRINTS("", GET AWAIT "await 'get metrics >metrics && grep \"^%s$\" metrics'", line);
}

/** Starts a dashboard for a node in this process. */
static kv *watch_own_node(void)
{
    kv *db = kvt_shell_cluster();

    PRINTS("", "echo $SEEDS >seeds");
    kvt_dashboard_start("$(cat seeds)");
    return db;
}

static void dashboard_ends_on(int signal)
{
    cr_assert_eq(kvt_node_stop(KVT_DASHBOARD, signal), 0);
}

TEST(metrics_have_the_figures_of_the_node_in_base_units, TAGS(clock))
{
    kv *db = watch_own_node();
    kv_statistics stats = KV_STATISTICS_INIT;
    char expected[64];
    uint64_t quick = 0;

    for (int i = 0; i < 7; i++)
        OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    OK(kv_stats(db, &stats));
    await_metric("kv_put_latency_seconds_count{.*} 7");
    await_metric("kv_puts_total{node=.[0-9a-f]\\{16\\}.,address=.127.0.0.1:[0-9]*.} 7");
    await_metric("kv_user_written_bytes_total{.*} 56");
    snprintf(expected, sizeof expected, "%.15g\n", (double)stats.put_latency.sum_ns / 1e9);
    PRINTS(expected, VALUES "values kv_put_latency_seconds_sum");
    /* By kv.h, bucket i of a kv_latency begins at (8 + i % 8) << (i / 8 + 3) ns. */
    for (unsigned i = 0; i <= 224; quick += stats.put_latency.buckets[i++]) {
        snprintf(expected, sizeof expected, "%u\n", (unsigned)quick);
        if (i >= 64 && i % 8 == 0)
            PRINTS(expected, VALUES "values 'kv_put_latency_seconds_bucket.*le=.%.15g\"'",
                   (double)(UINT64_C(8) << (i / 8 + 3)) / 1e9);
    }
    PRINTS("0 0 0 0 0 0 0\n", VALUES "values 'kv_table_files{.*level=.[0-6].}'");
    PRINTS("1 1 1\n", VALUES "values 'kv_\\(up{\\|cluster_up \\|cluster_healthy \\)'");
    /* No metric and no sample is there twice, and no name has another unit. */
    PRINTS("", "awk '/^# TYPE/ { print $3 } !/^#/ { print $1 \"{}\" }' metrics | sort | uniq -d");
    PRINTS("", "! grep '^# TYPE [a-z_]*_\\(ns\\|ms\\)[_ ]' metrics");
    dashboard_ends_on(SIGTERM);
}

TEST(names_stay_text_in_labels_and_lookups, TAGS(clock))
{
    kv *db = watch_own_node(), *space;

    OK(kv_space(db, "a\"} 1\n\\\xff", NULL, &space));
    OK(kv_put(space, "k\0\xff", 3, "secret", 6, NULL, NULL));
    OK(kv_close(space));
    await_metric("kv_keyspace_replicas.*");
    PRINTS("kv_keyspace_replicas{keyspace=\"a\\\"} 1\\\\n\\\\\\\\\\\\xff\"} 1\n",
           "grep ^kv_keyspace_replicas metrics");
#define IN_SPACE " -G --data-urlencode 'keyspace=a\"} 1\\n\\\\\\xff'"
    PRINTS("200 1\n", GET "get 'explain?key=k%%00%%ff'" IN_SPACE STATUS
                          "; grep -c '\"key\":\"k..x00..xff\".*\"has\":\"value\"' body");
    PRINTS("200 1\n", GET "get 'explain?escaped=1&key=k%%5Cx00%%5Cxff'" IN_SPACE STATUS
                          "; grep -v secret body | grep -c '\"has\":\"value\"'");
    PRINTS("200 1\n",
           GET "get explain?key=k%%00%%ff" STATUS "; grep -c '\"has\":\"nothing\"' body");
    dashboard_ends_on(SIGTERM);
}

TEST(bad_lookup_is_refused_and_creates_no_keyspace, TAGS(clock))
{
    kv *db = watch_own_node();
    size_t spaces = 1;

    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL)); /* the cluster now serves */
    PRINTS("404 {\"error\":\"there is no such keyspace\"}",
           GET "get 'explain?key=a&keyspace=typo'" STATUS "; cat body");
    PRINTS("400 400 400 400 ",
           GET "for query in '' key 'key=%%5Cq&escaped=1' 'key=a&keyspace=%%00';"
               " do get \"explain?$query\"" STATUS "; done");
    PRINTS("200 400 ", GET "for len in 65535 65536; do head -c $len /dev/zero | tr '\\0' / >key;"
                           " get explain -G --data-urlencode key@key" STATUS "; done");
    OK(kv_spaces(db, NULL, &spaces));
    cr_assert_eq(spaces, 0);
    dashboard_ends_on(SIGTERM);
}

TEST(only_reading_requests_for_loopback_are_answered, TAGS(clock))
{
    watch_own_node();
    PRINTS("200 200 200 200 ", GET "for host in localhost LOCALHOST:1 127.0.0.9:80 '[::1]:7080';"
                                   " do get state -H \"Host: $host\"" STATUS "; done");
    PRINTS("", GET "for host in '' a.invalid localhost.invalid 127.0.0.1.invalid localhost: '[::1'"
                   " '[::1]x' '[::]' 127.0.0.1:80@a.invalid 127.0.0.1:65536 $(printf %%099d 0); do"
                   " get state -H \"Host: $host\"" STATUS " | grep -q '^40[03] ' &&"
                   " ! grep -q members body || echo \"<$host>\"; done");
    PRINTS("405 405 405 ", GET "for m in POST PUT DELETE; do get '' -X $m" STATUS "; done");
    PRINTS("200 200 404 ", GET "get metrics --head" STATUS "; get state -X GET -d body" STATUS
                               "; get ../cluster.key --path-as-is" STATUS);
    PRINTS("2\n", GET
           "get '' --head | grep -c \"^Content-Security-Policy: default-src 'none'\\|nosniff\"");
    PRINTS("1\n", GET "get metrics --head | grep -c '^Content-Type: text/plain; version=0.0.4'");
    dashboard_ends_on(SIGTERM);
}

/* Prints the statuses of the state and of a lookup, by the command and options in $1 and after. */
#define STATUSES                                                                                 \
    "statuses() { how=$1; shift; for page in state explain?key=key; do $how $page \"$@\"" STATUS \
    "; done; }; "

TEST(state_and_lookups_need_the_token_and_metrics_do_not, TAGS(clock))
{
    kv *db = watch_own_node();

    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    PRINTS("200 200 ", GET STATUSES "statuses get");
    PRINTS("403 403 1\n", GET STATUSES "statuses get_without_token;"
                                       " grep -c '^{.error.:.*open the address that' body");
    PRINTS("403 403 ", GET STATUSES "statuses get_without_token --head");
    /* The token is empty, too short, too long, or wrong in its first or last digit. */
    PRINTS("", GET STATUSES "for edit in 's/Bearer .*/Bearer /' 's/.$//' 's/$/0/'"
                            " 's/Bearer ./Bearer x/' 's/.$/x/'; do"
                            " sed \"$edit\" authorization >wrong;"
                            " [ \"$(statuses get_without_token -H @wrong)\" = '403 403 ' ] ||"
                            " echo \"$edit\"; done");
    /* What is served without the token does not reveal it, and no answer sets a cookie. */
    PRINTS("0\n", GET "sed 's/.*#token=//' url >token; for page in '' dashboard.js metrics; do"
                      " get_without_token \"$page\" --fail -i || exit; done >open;"
                      " get state -i >>open; grep -c -i -f token -e '^Set-Cookie' open || true");
    dashboard_ends_on(SIGTERM);
}

TEST(each_start_has_a_new_token, TAGS(clock))
{
    kv *db = watch_own_node();

    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    PRINTS("1\n", "cp authorization earlier; grep -c '/#token=[0-9a-f]\\{32\\}$' url");
    dashboard_ends_on(SIGTERM);
    kvt_dashboard_start("$(cat seeds)");
    PRINTS("403 403 200 200 ", GET STATUSES "statuses get_without_token -H @earlier; statuses get");
    dashboard_ends_on(SIGTERM);
}

TEST(it_listens_only_on_loopback, TAGS(clock))
{
    watch_own_node();
    /* These have no seeds, so nothing would listen even if the address were accepted. */
    PRINTS("",
           "for a in 0.0.0.0:0 '[::]:0' :0 7080 127.0.0.1 127.0.0.1:65536 a.invalid:0; do"
           " kvctl dashboard --http $a 2>&1 | grep -q 'not a loopback address' || echo $a; done");
    EXITS(2, "needs --seeds", "kvctl dashboard --http localhost:0");
    EXITS(2, "not from 1ms", "kvctl dashboard --http localhost:0 --interval 0s");
    EXITS(2, "needs --key-file", "kvctl dashboard --http localhost:0 $SEEDS");
    EXITS(3, "cannot listen at 127.0.0.1:", "kvctl dashboard $CLUSTER --http $(cut -d / -f 3 url)");
    dashboard_ends_on(SIGTERM);
    if (kvt_has_ipv6()) {
        kvt_dashboard_start("$(cat seeds) --http [::1]:0");
        await_metric("kv_cluster_up 1");
        dashboard_ends_on(SIGTERM);
    }
}

TEST(address_of_the_metrics_is_checked, TAGS(clock))
{
    watch_own_node();
    /* These have no seeds, so nothing would listen even if the address were accepted. */
    PRINTS("", "for a in '' :0 7081 127.0.0.1 127.0.0.1:65536 a.invalid:0; do kvctl dashboard"
               " --metrics \"$a\" 2>&1 | grep -q 'not an IP address' || echo \"<$a>\"; done");
    EXITS(3, "--metrics names another address",
          "kvctl dashboard $CLUSTER --http localhost:0 --metrics $(cut -d / -f 3 url)");
    dashboard_ends_on(SIGTERM);
}

/* Joins this network namespace, 192.0.2.1, to a second one, in which `there` runs a command. */
#define TWO_MACHINES                                                             \
    "set -e; PATH=$PATH:/usr/sbin:/sbin; ip link set lo up\n"                    \
    "unshare --net sh -c ': >apart; exec sleep 600' & other=$!\n" AWAIT "\n"     \
    "await 'test -e apart'; there() { nsenter --target $other --net \"$@\"; }\n" \
    "ip link add near type veth peer name far netns $other\n"                    \
    "ip address add 192.0.2.1/24 dev near; ip link set near up\n"                \
    "there ip address add 192.0.2.2/24 dev far; there ip link set far up\n"

/* Its argument is the host of --metrics. `ask` prints the status, or 000 without a connection. */
static const char SCRAPE_FROM_AFAR[] = TWO_MACHINES
    "ask='curl -q -s --noproxy * -m 20 -o body -w %{http_code},'; set -f\n"
    "kvctl serve -d node -l 127.0.0.1:7000 --key-file cluster.key --create >log 2>&1 & node=$!\n"
    "kvctl dashboard -s 127.0.0.1:7000 --key-file cluster.key --interval 100ms"
    " --metrics $1:7081 >urls & dashboard=$!\n"
    "m=http://192.0.2.1:7081\n"
    "await 'there $ask $m/metrics && grep \"^kv_up.* 1$\" body'\n"
    "await 'grep metrics urls'; cut -d '#' -f 1 urls\n"
    "sed -n 's/.*#token=/Authorization: Bearer /p' urls >authorization\n"
    "there $ask -H 'Host: monitored.invalid' $m/metrics; there $ask --head $m/metrics\n"
    "there $ask -X POST $m/metrics; echo\n"
    "for path in '' state 'explain?key=a' dashboard.js metrics/../state; do\n"
    "    there $ask --path-as-is -H 'Host: localhost' $m/$path; done; echo\n"
    "there $ask http://192.0.2.1:7080/metrics || true\n"
    "$ask -H @authorization http://127.0.0.1:7080/state; echo\n"
    /* The connections are idle, stop within their request, or read no answer. */
    "there bash -c 'trap \"\" PIPE; for i in {1..100}; do"
    " for text in \"\" \"GET /met\" \"GET /metrics HTTP/1.0\\r\\n\\r\\n\"; do"
    " exec {fd}<>/dev/tcp/192.0.2.1/7081; printf \"$text\" >&$fd; done; done;"
    " : >held; exec sleep 600' &\n"
    "await 'test -e held'; there $ask $m/metrics; grep -c '^kv_cluster_up 1' body\n"
    "$ask -H @authorization http://127.0.0.1:7080/state; echo\n"
    "[ $(ls /proc/$dashboard/fd | wc -l) -lt 100 ]\n"
    "kill $dashboard; wait $dashboard; kill $node; wait $node\n";

static void write_script(const char *name, const char *text)
{
    FILE *out = fopen(kvt_shell_path(name), "we");

    cr_assert(out && fputs(text, out) >= 0 && fclose(out) == 0);
}

TEST(another_machine_gets_the_metrics_and_nothing_else, TAGS(clock))
{
    static const char *const hosts[] = {"192.0.2.1", "0.0.0.0"};
    char expected[256];

    if (kvt_shell("kvctl dashboard --http none 2>&1 | grep -q 'has no dashboard'") == 0)
        SKIP("kvctl was built without libmicrohttpd");
    write_script("probe", TWO_MACHINES "there bash -c true\n");
    if (kvt_shell(ISOLATED "sh probe") != 0)
        SKIP("network namespaces are not permitted, or util-linux, iproute2 or bash is missing");
    kvt_nodes_keygen();
    write_script("scrape", SCRAPE_FROM_AFAR);
    for (size_t i = 0; i < 2; i++) {
        snprintf(expected, sizeof expected,
                 "http://127.0.0.1:7080/\nhttp://%s:7081/metrics\n"
                 "200,200,405,\n404,404,404,404,404,\n000,200,\n200,1\n200,\n",
                 hosts[i]);
        PRINTS(expected, "rm -rf apart held node && " ISOLATED "sh scrape %s", hosts[i]);
    }
}

TEST(silent_nodes_are_down_and_stall_nothing, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k put a b");
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1s");
    await_metric("kv_cluster_healthy 1");
    PRINTS("", "kill -STOP $P3");
    await_metric("kv_cluster_problem{problem=.unreachable.} 1");
    PRINTS("0\n", VALUES "values kv_cluster_healthy");
    await_metric("kv_up{.*$A3.} 0");
    PRINTS("", "! grep \"^kv_gets_total.*$A3\" metrics");
    await_metric("kv_gets_total{.*$A1.} 0");
    PRINTS("", "kill -CONT $P3");
    await_metric("kv_cluster_healthy 1");
    dashboard_ends_on(SIGTERM);

    /* This dashboard would wait an hour for a node, in its poll and in a lookup. */
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 1h");
    PRINTS("200 200 200 ", GET "kill -STOP $P1 $P2 $P3; get explain?key=a -m 0.5 >replicas;"
                               " for p in metrics state ''; do get \"$p\" -m 30" STATUS "; done");
}

TEST(it_waits_for_a_cluster_and_outlives_it, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_dashboard_start("-s $A1 --timeout 500ms");
    await_metric("kv_cluster_up 0");
    PRINTS("1\n", GET "get state | grep -c \"reachable.:false.*$A1\"");
    PRINTS("503 ", GET "get explain?key=a" STATUS);
    kvt_node_start(1, "--create --replicas 1");
    await_metric("kv_cluster_healthy 1");
    cr_assert_eq(kvt_node_stop(1, SIGKILL), 128 + SIGKILL);
    await_metric("kv_cluster_up 0");
    PRINTS("0\n", VALUES "values 'kv_up{'");
    dashboard_ends_on(SIGTERM);
}

TEST(key_of_a_reader_is_enough_and_a_wrong_one_is_named, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("", "kvctl keygen --role reader reader.key && cat reader.key >>cluster.key");
    kvt_node_start(1, "--create --replicas 1");
    PRINTS("", K "k status --wait 60s >status && k keyspaces create locks --strong >created &&"
                 " k put -k locks a b");
    kvt_dashboard_start("-s $A1 --key-file reader.key");
    await_metric("kv_forwards_served_total{.*} [0-9]*");
    await_metric("kv_cluster_stage{stage=.settled.} 1");
    PRINTS("200 1\n",
           GET "get 'explain?key=a&keyspace=locks'" STATUS "; grep -c '\"has\":\"value\"' body");
    dashboard_ends_on(SIGTERM);
    EXITS(8, "handshake failed",
          "kvctl keygen wrong.key &&"
          " kvctl dashboard --http 127.0.0.1:0 -s $A1 --key-file wrong.key --timeout 2s");
}

TEST(work_for_clients_is_counted_and_timed, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    PRINTS("bb", K "k status --wait 60s >status && k keyspaces create locks --strong >created &&"
                   " k put a b && k get a && k put -k locks a b && k get -k locks a");
    kvt_dashboard_start("-s $A1 --key-file cluster.key");
    await_metric("kv_forward_latency_seconds_count{.*} 1");
    await_metric("kv_reads_served_total{.*} [2-9]");
    await_metric("kv_proposals_served_total{.*} [1-9]");
    await_metric("kv_encrypted{.*} 0");
    PRINTS("1\n", GET "get state | grep -c '\"encrypted\": *false'");
    dashboard_ends_on(SIGINT);
}

TEST(history_has_what_happened_between_two_polls, TAGS(clock))
{
/* Prints the points of a series that are neither 0 nor unknown. */
#define SERIES                                                                              \
    "series() { get state | sed \"s/.*\\\"$1\\\":.\\([^]]*\\)].*/\\1/\" | tr , '\\n' >all;" \
    " grep -v '^0.0$\\|null' all; }; "
    kv *db = watch_own_node();
    kv_statistics stats = KV_STATISTICS_INIT;
    double p99_ns;

    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    OK(kv_stats(db, &stats));
    PRINTS("", GET AWAIT SERIES "await 'series writes && [ $(tail -n 1 all) = 0.0 ]';"
                                " await 'series put_p99 && [ $(tail -n 1 all) = null ]'");
    PRINTS("1 1 0\n", GET SERIES "echo $(series writes | grep -c .) $(series put_p99 | grep -c .)"
                                 " $(series gets | grep -c .)");
    cr_assert_eq(kvt_shell(GET SERIES "series put_p99"), 0);
    p99_ns = strtod(kvt_shell_last.out, NULL) * 1e9;
    cr_assert(p99_ns > 0.8 * (double)stats.put_latency.sum_ns &&
                  p99_ns < 1.2 * (double)stats.put_latency.sum_ns,
              "%s", kvt_shell_last.out);
    dashboard_ends_on(SIGTERM);
}

TEST(history_is_bounded, TAGS(clock))
{
#define POINTS "get state | sed 's/.*time_ms.:.\\([0-9,]*\\)].*/\\1/' | tr , '\\n' >times"
    kvt_shell_cluster();
    PRINTS("", "echo $SEEDS >seeds");
    kvt_dashboard_start("$(cat seeds) --interval 1ms");
    PRINTS("",
           GET AWAIT "look() { " POINTS "; }; await 'look && [ $(grep -c . times) -ge 300 ]';"
                     " first=$(head -n 1 times); await 'look && [ $(head -n 1 times) != $first ]'");
    PRINTS("300\n", "sort -n -c times && grep -c . times");
    dashboard_ends_on(SIGTERM);
}
