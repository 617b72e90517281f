/*
 * kvctl dashboard as other programs see it: its page in Chromium, and its metrics in promtool.
 * `make browser` runs these tests, and `make deps-ci` installs both programs.
 */
#include "browser/browse.h"
#include "integration/kvctl/nodes.h"
#include "support/certificates.h"
#include "support/tags.h"

#define TEST(...) Test(kvctl_browser, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define KEY      "<img src=x onerror=alert(1)>&amp;+%41"
#define KEYSPACE "</select><script>alert(2)</script>\""
#define ZONE     "<u>zone</u>\""

#define TO_KEY "press Tab\npress Tab\npress Tab\n" /* past a link and the table of members */

static void promtool_accepts_the_metrics(void)
{
    PRINTS("", GET "get metrics --fail >metrics && promtool check metrics <metrics 2>&1");
}

TEST(page_shows_the_cluster_and_keeps_markup_as_text, TAGS(clock))
{
    kvt_nodes_serve(3);
    PRINTS("", K "k put -k '%s' '%s' value && k zone --yes $A1 '%s' >plan && k repair >repaired",
           KEYSPACE, KEY, ZONE);
    kvt_dashboard_start("-s $NODE_SEEDS --timeout 2s");
    promtool_accepts_the_metrics();
    browse("until text('#verdict') === 'Healthy' && all('option').length === 2\n"
           "until column('#members', 1).join() === ['$A1', '$A2', '$A3'].sort().join()\n"
           "until column('#members', 3)[0] === '" ZONE "'\n"
           "until column('#members', 4).join() === '33.3%,33.3%,33.4%'\n"
           "until all('#ring .up').length === 3\n" TO_KEY "type " KEY "\n"
           "press Tab\npress ArrowDown\npress Tab\npress Tab\npress Enter\n"
           "until text('option:checked') === '" KEYSPACE "'\n"
           "until text('#found') === '" KEY " · The primaries agree.'\n"
           "until column('#replicas', 3).join() === 'value,value,value'\n"
           "until all('body img, body script, body u').length === 0\n"
           "run kill -KILL $P3\n"
           "until text('#verdict') === 'Not healthy' && text('#why').includes('$A3')\n"
           "until /$A3.*Next: .*kvctl lose/.test(text('#findings'))\n"
           "until text('#requests-work').startsWith('Requests: work, but')\n"
           "until column('#members', 2).join() === 'alive,alive,dead'\n"
           "until all('#ring .down').length === 1 && text('#ring .large') === '2 of 3'\n"
           "press Enter\n"
           "until text('#found').endsWith('2 of 3 primaries have answered.')\n"
           "until column('#replicas', 3).join() === 'no answer,value,value'\n");
    promtool_accepts_the_metrics();
}

TEST(page_follows_a_plan, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --transfer-rate 64K");
    /* At that rate, half of these values move for more than a minute. */
    PRINTS("", K "k status --wait 60s >status && head -c 9000000 /dev/urandom | base64 -w 4000 |"
                 " nl | k import --format tsv --no-header - >imported");
    kvt_dashboard_start("-s $A1 --timeout 2s");
    kvt_node_start(2, "-s $A1 --transfer-rate 64K");
    PRINTS("", GET AWAIT "await 'get metrics | grep \"^kv_plan_partitions 512$\"'");
    promtool_accepts_the_metrics();
    browse("until all('progress:not([hidden])')[0]?.value > 0\n"
           "until /^Plan [0-9a-f]{16} has moved [1-9]\\d* of 512 /.test(text('#plan'))\n"
           "until text('#waits').includes('$A2')\n"
           "run kvctl abort --yes -s $A1 --key-file cluster.key >aborted\n"
           "until text('#plan').startsWith('No plan') && all('progress[hidden]').length === 1\n");
}

TEST(page_has_plots_and_fits_every_screen, TAGS(clock))
{
    kv *db = kvt_shell_cluster();

    PRINTS("", "echo $SEEDS >seeds");
    kvt_dashboard_start("$(cat seeds) --interval 500ms");
    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    browse("until all('[aria-label^=\"Latency of writes: at most\"] path[d^=M]').length\n"
           "until all('[aria-label^=\"Messages received: at most\"] path[d*=L]').length\n"
           "until text('#plots').includes('Nothing was read')\n"
           "until !/NaN|undefined|null/.test(document.body.innerHTML)\n" TO_KEY "type other\n"
           "press Enter\n"
           "until text('#found').endsWith('No primary has it.')\n"
           "width 320\n"
           "until innerWidth === 320 && document.documentElement.scrollWidth === 320\n"
           "type \\q\npress Tab\npress Tab\npress Space\npress Tab\npress Enter\n"
           "until text('#found').startsWith('Cannot find the key: a backslash')\n"
           "scheme light\n"
           "until getComputedStyle(document.body).backgroundColor === 'rgb(243, 245, 248)'\n"
           "scheme dark\n"
           "until getComputedStyle(document.body).backgroundColor === 'rgb(17, 21, 27)'\n");
}

#ifndef KV_WITHOUT_TLS
TEST(page_and_metrics_have_the_end_of_a_certificate, TAGS(clock))
{
#define TLS " --tls-ca node.pem --tls-cert node.pem --tls-key node.key"
    struct kvt_leaf leaf = {.hosts = "IP:127.0.0.1", .from_s = -3600, .until_s = 84 * 3600};
    struct kvt_pem pem = kvt_certificate(NULL, &leaf);

    kvt_pem_write(kvt_shell_path("node.pem"), pem.certificate);
    kvt_pem_write(kvt_shell_path("node.key"), pem.key);
    kvt_pem_free(&pem);
    kvt_node_start_bare(1, "-d n1 -l $A1 --create --replicas 1" TLS);
    kvt_dashboard_start("-s $A1" TLS);
    browse("until all('#certificates:not([hidden])').length === 1\n"
           "until text('#members td.warn:last-child small') === 'in 3 days'\n");
    promtool_accepts_the_metrics();
    PRINTS("3\n", "ends=$(sed -n 's/^kv_member_certificate_end_timestamp_seconds{.*} //p' metrics);"
                  " echo $(((ends - $(date +%%s)) / 86400))");
}
#endif

TEST(page_without_the_right_token_says_what_to_do, TAGS(clock))
{
#define REFUSED "until text('#verdict') === 'No access' && /open the address/.test(text('#why'))\n"
    kv *db = kvt_shell_cluster();

    OK(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    PRINTS("", "echo $SEEDS >seeds");
    kvt_dashboard_start("$(cat seeds)");
    PRINTS("", "mv url right; cut -d '#' -f 1 right >url; sed 's/=.*/=0123/' right >wrong");
    browse(REFUSED "until all('#members tr').length === 0\n" TO_KEY "type key\npress Enter\n"
                   "until /^Cannot find the key: .*open the address/.test(text('#found'))\n"
                   "visit right\n"
                   "until column('#members', 2).join() === 'alive'\n"
                   "until text('#found') === 'key · The primaries agree.'\n"
                   "until document.cookie === ''\n"
                   "visit wrong\n" REFUSED);
}

TEST(page_says_who_does_not_answer, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_dashboard_start("-s $A1 --timeout 200ms");
    promtool_accepts_the_metrics();
    browse("until text('#verdict') === 'Cluster unreachable' && text('#why').includes('$A1')\n"
           "until text('#members') === 'No member is known yet.'\n"
           "run kill -TERM $P6\n"
           "until text('#verdict') === 'No connection'\n");
    cr_assert_eq(kvt_node_stop(KVT_DASHBOARD, 0), 0);
}
