/*
 * kvctl dashboard: serves the metrics of a cluster and a page about it, until a signal comes.
 *
 * 1. It serves the page only on loopback, because without TLS the network would show the page's
 *    token. Only --metrics makes it listen elsewhere.
 * 2. A cluster that does not answer is shown as such, also at the start. The command goes on.
 * 3. All threads block the signals that end it, and the main thread takes them between two polls.
 * 4. A client stays with its cluster. But a recovery makes a new cluster of the remaining nodes. So
 *    while no member answers, a second client asks the seeds, and takes over if it finds a cluster.
 */
#include "dashboard.h"
#include "../serve.h"
#include "../system.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define INTERVAL_DEFAULT_MS 2000
#define INTERVAL_MAX_MS     (3600 * 1000)

typedef struct listener {
    const char *option;
    const char *text; /* the address, as the user gave it; NULL: the listener is not wanted */
    dashboard_address address;
    int fd; /* -1: it is not open, or the server has it */
} listener;

typedef struct dashboard {
    listener page, metrics;
    uint64_t interval_ms;
    sigset_t signals;
    dashboard_history history;
    kv *successor; /* the second client; NULL: none is needed */
} dashboard;

static in_port_t *port_of(dashboard_address *a)
{
    return a->any.sa_family == AF_INET6 ? &a->v6.sin6_port : &a->v4.sin_port;
}

static int read_options(kvctl *ctl, dashboard *d)
{
    listener *page = &d->page, *metrics = &d->metrics;
    kv_options unused;
    int port, code = kvctl_duration(ctl, "interval", INTERVAL_MAX_MS, &d->interval_ms);

    if (code != KVCTL_OK)
        return code;
    page->text = kvctl_value(ctl, "http") ? kvctl_value(ctl, "http") : DASHBOARD_HTTP_DEFAULT;
    if (!dashboard_parse_loopback(page->text, &page->address, &port) || port < 0)
        return kvctl_usage(ctl,
                           "--http is \"%s\", not a loopback address with a port, such as %s; "
                           "--metrics serves other machines",
                           page->text, DASHBOARD_HTTP_DEFAULT);
    *port_of(&page->address) = htons((uint16_t)port);
    metrics->text = kvctl_value(ctl, "metrics");
    if (metrics->text) {
        if (!dashboard_parse_address(metrics->text, &metrics->address, &port) || port < 0)
            return kvctl_usage(
                ctl, "--metrics is \"%s\", not an IP address with a port, such as 10.0.0.1:7081",
                metrics->text);
        *port_of(&metrics->address) = htons((uint16_t)port);
    }
    return kvctl_target_options(ctl, &unused);
}

/** Sets the port of l->address to the one that the system has chosen. The caller closes l->fd, also
 *  after a failure. */
static int open_listener(listener *l)
{
    struct sockaddr *address = &l->address.any;
    socklen_t len = address->sa_family == AF_INET6 ? sizeof l->address.v6 : sizeof l->address.v4;
    int on = 1;

    l->fd = kvctl_close_on_exec(socket(address->sa_family, SOCK_STREAM, 0));
    if (l->fd >= 0 && fcntl(l->fd, F_SETFL, O_NONBLOCK) == 0 &&
        setsockopt(l->fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
        bind(l->fd, address, len) == 0 && listen(l->fd, SOMAXCONN) == 0 &&
        getsockname(l->fd, address, &len) == 0)
        return KVCTL_OK;
    return kvctl_fail(KVCTL_FAILED, "cannot listen at %s: %s; %s names another address", l->text,
                      strerror(errno), l->option);
}

/** Returns the socket, which the caller then owns. */
static int take_socket(listener *l)
{
    int fd = l->fd;

    l->fd = -1;
    return fd;
}

static void close_listener(listener *l)
{
    if (l->fd >= 0)
        close(take_socket(l));
}

/** Prints the URL of a path, or adds it to an object of JSON unless that is NULL. */
static void report_url(listener *l, const char *path, json_t *object, const char *member)
{
    char url[128];

    snprintf(url, sizeof url, "http://%.*s:%u%s", (int)(strrchr(l->text, ':') - l->text), l->text,
             (unsigned)ntohs(*port_of(&l->address)), path);
    if (object)
        json_object_set_new(object, member, json_string(url));
    else
        puts(url);
}

/** Prints the URLs. The token is in the fragment, which a browser omits from paths and Referer. */
static void print_urls(const kvctl *ctl, dashboard *d, const char *token)
{
    json_t *object = ctl->json ? json_object() : NULL;
    char page[sizeof "/#token=" + DASHBOARD_TOKEN_LEN];

    snprintf(page, sizeof page, "/#token=%s", token);
    report_url(&d->page, page, object, "url");
    if (d->metrics.text)
        report_url(&d->metrics, "/metrics", object, "metrics_url");
    if (object)
        kvctl_print_json(object);
    fflush(stdout);
}

/** Waits for the time of the next poll. Returns false if a signal has come. */
static bool await_turn(const dashboard *d)
{
    return kvctl_await_signal(&d->signals, (int64_t)d->interval_ms) < 0;
}

static void close_successor(dashboard *d)
{
    kvctl_check(kv_close(d->successor), "close the client");
    d->successor = NULL;
}

static void follow_new_cluster(kvctl *ctl, dashboard *d, dashboard_server *server,
                               const dashboard_poll *last)
{
    kv *old = ctl->store;
    kv_op brief = KV_OP_INIT;

    brief.timeout_ms = 1;
    /* A client that knows no member yet still takes any cluster. */
    if (!last->error[0] || last->members.count == 0) {
        close_successor(d);
    } else if (!d->successor) {
        (void)kvctl_open_second_client(ctl, &d->successor); /* the next poll tries again */
    } else if (kv_wait_cluster(d->successor, &brief) == KV_OK) {
        ctl->store = d->successor;
        d->successor = old;
        dashboard_use(server, ctl->store);
        close_successor(d);
    }
}

static int serve(kvctl *ctl, dashboard *d)
{
    dashboard_server *server = NULL;
    dashboard_poll before, now;
    int code;

    dashboard_poll_init(&now, ctl->store);
    code = dashboard_start(take_socket(&d->page), ctl->store, dashboard_metrics(&now),
                           dashboard_state(&now, &d->history, d->interval_ms), &server);
    if (code == KVCTL_OK && d->metrics.text)
        code = dashboard_export(server, take_socket(&d->metrics));
    if (code == KVCTL_OK) {
        print_urls(ctl, d, dashboard_token(server));
        while (await_turn(d)) {
            before = now;
            follow_new_cluster(ctl, d, server, &before);
            dashboard_poll_init(&now, ctl->store);
            dashboard_history_add(&d->history, &before, &now);
            dashboard_poll_deinit(&before);
            dashboard_publish(server, dashboard_metrics(&now),
                              dashboard_state(&now, &d->history, d->interval_ms));
        }
    }
    if (server)
        dashboard_stop(server);
    close_successor(d);
    dashboard_poll_deinit(&now);
    return code;
}

static int connect_and_serve(kvctl *ctl, dashboard *d)
{
    kv *db;
    int code;

    kvctl_block_signals(&d->signals);
    code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code == KVCTL_UNAVAILABLE && ctl->store)
        kvctl_note("the dashboard keeps trying");
    else if (code != KVCTL_OK)
        return code;
    return serve(ctl, d);
}

const bool dashboard_is_this_program = true;

int dashboard_run(kvctl *ctl)
{
    dashboard d = {.page = {.option = "--http", .fd = -1},
                   .metrics = {.option = "--metrics", .fd = -1},
                   .interval_ms = INTERVAL_DEFAULT_MS};
    int code = read_options(ctl, &d);

    if (code == KVCTL_OK)
        code = open_listener(&d.page);
    if (code == KVCTL_OK && d.metrics.text)
        code = open_listener(&d.metrics);
    if (code == KVCTL_OK)
        code = connect_and_serve(ctl, &d);
    close_listener(&d.page);
    close_listener(&d.metrics);
    return code;
}
