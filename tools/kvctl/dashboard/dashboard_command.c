/*
 * The options and the help of kvctl dashboard, which both kvctl and kvctl-dashboard have.
 */
#include "dashboard.h"

static const kvctl_option OPTIONS[] = {
    {"http", 0, "HOST:PORT", "serve at this loopback address (" DASHBOARD_HTTP_DEFAULT ")"},
    {"metrics", 0, "IP:PORT", "also serve /metrics, and only that, at any address"},
    {"interval", 0, "DURATION", "between two polls of the cluster (2s)"},
    {0},
};

const kvctl_command kvctl_dashboard_command = {
    .name = "dashboard",
    .summary = "serve a page about a cluster, and its metrics for Prometheus",
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help =
        "Prints the address of a page, and serves it until SIGTERM or SIGINT. The page shows\n"
        "the ring, the health, the plan in progress, throughput, latencies, and a key's\n"
        "replicas. It needs the token in that address, which is new at each start. /metrics has\n"
        "the metrics of all nodes, and every user of this machine can read it. With port 0, the\n"
        "system chooses a free one.\n"
        "\n--metrics is for a Prometheus on another machine. It has no password and no TLS, so\n"
        "name an address in a private network. The page stays on loopback.\n",
    .examples = "kvctl dashboard -s 10.0.0.1:7000 --key-file cluster.key\n"
                "kvctl dashboard --http 127.0.0.1:9000 --interval 10s\n"
                "kvctl dashboard --metrics 10.0.0.1:7081\n"
                "curl -s http://127.0.0.1:7080/metrics | grep '^kv_up'\n",
    .run = dashboard_run,
};
