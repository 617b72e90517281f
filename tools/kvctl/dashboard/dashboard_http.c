/*
 * The HTTP server of kvctl dashboard, which is libmicrohttpd. No other file knows that library.
 *
 * 1. A request is answered only if its Host header names loopback. Otherwise a foreign page could
 *    read the answers, after its owner has made its name point to this machine.
 * 2. Each connection has a thread, so a lookup that waits for a node delays no other request.
 * 3. The browser may load, run and ask nothing but what this server sends.
 * 4. The *exporter* is a second server, for other machines, to which 1 and 2 do not apply. It has
 *    only the metrics, and shares no thread and no limit with the page. Its one thread waits for no
 *    scraper, and closes each connection after one answer. If it has too many, it closes the
 *    oldest. So idle and slow ones keep no scraper out, and hold a bounded number of texts.
 * 5. Every user of the machine can connect. So the state and lookups need a token, which is random
 *    for each server, and which no answer contains. It comes in the header Authorization, and not
 *    in a cookie, because a browser sends the cookies of a host to all its ports.
 */
#include "dashboard.h"

#include <errno.h>
#include <microhttpd.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define CONNECTIONS_MAX 64u
#define IDLE_S          30u          /* until a connection is closed */
#define REQUEST_BYTES   (512u << 10) /* half of it holds the longest key, percent-encoded */

#define SCRAPES_MAX  32u         /* connections of the exporter */
#define SCRAPE_BYTES (16u << 10) /* for the request of one of them */

#define PLAIN   "text/plain; charset=utf-8"
#define METRICS "text/plain; version=0.0.4; charset=utf-8"
#define SCRIPT  "text/javascript; charset=utf-8"
#define JSON    "application/json"

#define NO_TOKEN                                                                         \
    "{\"error\":\"the token is missing or from an earlier start: open the address that " \
    "kvctl dashboard has printed, including its #token=\"}"

struct dashboard_server {
    struct MHD_Daemon *daemon;
    char token[DASHBOARD_TOKEN_LEN + 1];
    pthread_rwlock_t db_lock; /* lookups hold it for reading */
    kv *db;
    pthread_mutex_t lock; /* protects the texts */
    char *metrics, *state;
    struct MHD_Daemon *exporter; /* NULL: there is none */
    /* The exporter's connections, oldest first. Only its thread uses them. */
    struct MHD_Connection *scrapes[SCRAPES_MAX];
    size_t scrape_count;
};

typedef struct reply {
    unsigned status;
    const char *type;
    char *body; /* owned */
} reply;

static const struct file {
    const char *path, *type;
    const unsigned char *text;
} FILES[] = {
    {"/", "text/html; charset=utf-8", dashboard_html},
    {"/dashboard.css", "text/css; charset=utf-8", dashboard_css},
    {"/dashboard.js", SCRIPT, dashboard_js},
    {"/dashboard_parts.js", SCRIPT, dashboard_parts_js},
    {"/dashboard_plots.js", SCRIPT, dashboard_plots_js},
};

static const char *const HEADERS[][2] = {
    {"Content-Security-Policy",
     "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
     "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
     "require-trusted-types-for 'script'"},
    {"X-Content-Type-Options", "nosniff"},
    {"Cross-Origin-Resource-Policy", "same-origin"},
    {"Referrer-Policy", "no-referrer"},
    {"Cache-Control", "no-store"},
    {"Allow", "GET, HEAD"},
};

static reply copy_of(unsigned status, const char *type, const char *text)
{
    return (reply){status, type, kvctl_copy(text, strlen(text))};
}

static reply published(dashboard_server *s, const char *type, char *const *text)
{
    reply r;

    pthread_mutex_lock(&s->lock);
    r = copy_of(MHD_HTTP_OK, type, *text);
    pthread_mutex_unlock(&s->lock);
    return r;
}

/** Returns a parameter of the query, which may have any bytes. A missing one is empty. */
static kv_slice parameter(struct MHD_Connection *c, const char *name)
{
    const char *value = NULL;
    size_t len = 0;

    MHD_lookup_connection_value_n(c, MHD_GET_ARGUMENT_KIND, name, strlen(name), &value, &len);
    return value ? (kv_slice){value, len} : (kv_slice){"", 0};
}

/** Returns whether the request has the token. Its duration does not tell which digits are right. */
static bool has_token(const dashboard_server *s, struct MHD_Connection *c)
{
    static const char scheme[] = "Bearer ";
    const size_t start = sizeof scheme - 1;
    const char *given =
        MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_AUTHORIZATION);
    volatile unsigned char difference = 0; /* so that the compiler cannot end the loop early */

    if (!given || strlen(given) != start + DASHBOARD_TOKEN_LEN || memcmp(given, scheme, start) != 0)
        return false;
    for (size_t i = 0; i < DASHBOARD_TOKEN_LEN; i++)
        difference |= (unsigned char)(given[start + i] ^ s->token[i]);
    return difference == 0;
}

static reply answer(dashboard_server *s, struct MHD_Connection *c, const char *path)
{
    reply r = {.type = JSON};

    for (const struct file *f = FILES; f < FILES + sizeof FILES / sizeof *FILES; f++)
        if (strcmp(path, f->path) == 0)
            return copy_of(MHD_HTTP_OK, f->type, (const char *)f->text);
    if (strcmp(path, "/metrics") == 0)
        return published(s, METRICS, &s->metrics);
    if (strcmp(path, "/state") != 0 && strcmp(path, "/explain") != 0)
        return copy_of(MHD_HTTP_NOT_FOUND, PLAIN, "There is no such page. See / and /metrics.\n");
    if (!has_token(s, c))
        return copy_of(MHD_HTTP_FORBIDDEN, JSON, NO_TOKEN);
    if (strcmp(path, "/state") == 0)
        return published(s, JSON, &s->state);
    pthread_rwlock_rdlock(&s->db_lock);
    r.status = dashboard_explain(s->db, parameter(c, "keyspace"), parameter(c, "key"),
                                 parameter(c, "escaped").len > 0, &r.body);
    pthread_rwlock_unlock(&s->db_lock);
    return r;
}

static enum MHD_Result send_reply(struct MHD_Connection *c, reply r)
{
    struct MHD_Response *response =
        MHD_create_response_from_buffer_with_free_callback(strlen(r.body), r.body, free);
    enum MHD_Result result;

    if (!response) {
        free(r.body);
        return MHD_NO;
    }
    result = MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, r.type);
    for (size_t i = 0; result == MHD_YES && i < sizeof HEADERS / sizeof *HEADERS; i++)
        result = MHD_add_response_header(response, HEADERS[i][0], HEADERS[i][1]);
    if (result == MHD_YES)
        result = MHD_queue_response(c, r.status, response);
    MHD_destroy_response(response);
    return result;
}

static bool only_reads(const char *method)
{
    return strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0;
}

static reply wrong_method(void)
{
    return copy_of(MHD_HTTP_METHOD_NOT_ALLOWED, PLAIN, "The method must be GET or HEAD.\n");
}

/** libmicrohttpd calls this after the header, for each part of a body, and at the end. An answer to
 *  the first call closes the connection. */
static enum MHD_Result on_request(void *user, struct MHD_Connection *c, const char *path,
                                  const char *method, const char *version, const char *body,
                                  size_t *body_len, void **request)
{
    const char *host = MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST);
    dashboard_address address;
    int port;

    (void)version, (void)body;
    if (!host || !dashboard_parse_loopback(host, &address, &port))
        return send_reply(c, copy_of(MHD_HTTP_FORBIDDEN, PLAIN,
                                     "The host must be localhost or a loopback address.\n"));
    if (!only_reads(method))
        return send_reply(c, wrong_method());
    if (*request && *body_len == 0)
        return send_reply(c, answer(user, c, path));
    *request = user;
    *body_len = 0;
    return MHD_YES;
}

/** Answers a request to the exporter at the first call, which closes the connection (4). */
static enum MHD_Result on_scrape(void *user, struct MHD_Connection *c, const char *path,
                                 const char *method, const char *version, const char *body,
                                 size_t *body_len, void **request)
{
    dashboard_server *s = user;

    (void)version, (void)body, (void)body_len, (void)request;
    if (!only_reads(method))
        return send_reply(c, wrong_method());
    if (strcmp(path, "/metrics") != 0)
        return send_reply(c, copy_of(MHD_HTTP_NOT_FOUND, PLAIN, "There is only /metrics here.\n"));
    return send_reply(c, published(s, METRICS, &s->metrics));
}

static void forget_scrape(dashboard_server *s, const struct MHD_Connection *c)
{
    size_t kept = 0;

    for (size_t i = 0; i < s->scrape_count; i++)
        if (s->scrapes[i] != c)
            s->scrapes[kept++] = s->scrapes[i];
    s->scrape_count = kept;
}

/** Lists the exporter's connections. libmicrohttpd closes one whose socket was shut down. */
static void on_scraper(void *user, struct MHD_Connection *c, void **context,
                       enum MHD_ConnectionNotificationCode what)
{
    dashboard_server *s = user;

    (void)context;
    if (what != MHD_CONNECTION_NOTIFY_STARTED) {
        forget_scrape(s, c);
        return;
    }
    if (s->scrape_count == SCRAPES_MAX) {
        struct MHD_Connection *oldest = s->scrapes[0];

        (void)shutdown(
            MHD_get_connection_info(oldest, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
            SHUT_RDWR);
        forget_scrape(s, oldest);
    }
    s->scrapes[s->scrape_count++] = c;
}

static int draw_token(dashboard_server *s)
{
    unsigned char bytes[DASHBOARD_TOKEN_LEN / 2];

    if (getentropy(bytes, sizeof bytes) != 0)
        return kvctl_fail(KVCTL_FAILED, "cannot get random bytes: %s", strerror(errno));
    for (size_t i = 0; i < sizeof bytes; i++)
        snprintf(s->token + 2 * i, 3, "%02x", bytes[i]);
    return KVCTL_OK;
}

int dashboard_start(int listener, kv *db, char *metrics, char *state, dashboard_server **out)
{
    dashboard_server *s = kvctl_resize(NULL, sizeof *s);
    int code;

    *s = (dashboard_server){.db = db, .metrics = metrics, .state = state};
    pthread_mutex_init(&s->lock, NULL);
    pthread_rwlock_init(&s->db_lock, NULL);
    code = draw_token(s);
    if (code != KVCTL_OK) {
        close(listener);
        dashboard_stop(s);
        return code;
    }
    s->daemon = MHD_start_daemon(
        MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION | MHD_USE_ITC, 0, NULL, NULL,
        on_request, s, MHD_OPTION_LISTEN_SOCKET, listener, MHD_OPTION_CONNECTION_LIMIT,
        CONNECTIONS_MAX, MHD_OPTION_CONNECTION_TIMEOUT, IDLE_S, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)REQUEST_BYTES, MHD_OPTION_END);
    if (!s->daemon) {
        dashboard_stop(s);
        return kvctl_fail(KVCTL_FAILED, "cannot start the HTTP server");
    }
    *out = s;
    return KVCTL_OK;
}

const char *dashboard_token(const dashboard_server *s)
{
    return s->token;
}

int dashboard_export(dashboard_server *s, int listener)
{
    /* The limit leaves space for the connections that were shut down and are not closed yet. */
    s->exporter = MHD_start_daemon(
        MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL, NULL, on_scrape, s,
        MHD_OPTION_LISTEN_SOCKET, listener, MHD_OPTION_NOTIFY_CONNECTION, on_scraper, s,
        MHD_OPTION_CONNECTION_LIMIT, 2 * SCRAPES_MAX, MHD_OPTION_CONNECTION_TIMEOUT, IDLE_S,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)SCRAPE_BYTES, MHD_OPTION_END);
    return s->exporter ? KVCTL_OK : kvctl_fail(KVCTL_FAILED, "cannot start the HTTP server");
}

void dashboard_publish(dashboard_server *s, char *metrics, char *state)
{
    pthread_mutex_lock(&s->lock);
    free(s->metrics);
    free(s->state);
    s->metrics = metrics;
    s->state = state;
    pthread_mutex_unlock(&s->lock);
}

void dashboard_use(dashboard_server *s, kv *db)
{
    pthread_rwlock_wrlock(&s->db_lock);
    s->db = db;
    pthread_rwlock_unlock(&s->db_lock);
}

void dashboard_stop(dashboard_server *s)
{
    if (s->exporter)
        MHD_stop_daemon(s->exporter);
    if (s->daemon)
        MHD_stop_daemon(s->daemon);
    dashboard_publish(s, NULL, NULL);
    pthread_mutex_destroy(&s->lock);
    pthread_rwlock_destroy(&s->db_lock);
    free(s);
}
