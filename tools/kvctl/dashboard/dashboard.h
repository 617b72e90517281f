/*
 * The parts of kvctl dashboard. The rules of kvctl.h hold.
 *
 * A poll is what the cluster has answered at one time. The main thread takes one after the other,
 * and publishes each as two texts: the metrics, and the state that the page shows.
 *
 * 1. The threads of the HTTP server send the texts that were published last. So a silent node
 *    delays the next poll, but no scrape and no page.
 * 2. The dashboard only reads, and shows no value of a key.
 * 3. It is a program of its own, kvctl-dashboard, because its HTTP server needs ten shared
 *    libraries. Loading them would take longer than all the rest of `kvctl get`.
 */
#ifndef KVCTL_DASHBOARD_H
#define KVCTL_DASHBOARD_H

#include "../cluster.h"

#include <netinet/in.h>
#include <sys/socket.h>

/* --- The command: dashboard.c in kvctl-dashboard, and dashboard_exec.c in kvctl ------------ */

#define DASHBOARD_HTTP_DEFAULT "127.0.0.1:7080"

extern const bool dashboard_is_this_program;

int dashboard_run(kvctl *ctl);

/* --- Polls (dashboard_poll.c) -------------------------------------------------------------- */

typedef struct dashboard_node {
    bool up;              /* it has sent its statistics; otherwise the other fields are 0 */
    uint64_t answered_ns; /* by the monotonic clock */
    uint64_t answer_ns;   /* how long it took */
    kv_statistics stats;
} dashboard_node;

typedef struct dashboard_poll {
    int64_t time_ms;  /* of its end, since 1970 */
    char error[1024]; /* why the cluster is unreachable; empty: a member has answered */
    kv_health health;
    kv_ring_status ring; /* stage 0: unknown */
    kvctl_members members;
    dashboard_node *nodes; /* one for each member */
    kv_space_info *spaces;
    size_t space_count;
    kvctl_redundancy redundancy;
    bool has_copies; /* the cluster is serializable; `spaces` is then empty */
} dashboard_poll;

/** Asks the cluster, and fills *poll, also if no member answers. */
void dashboard_poll_init(dashboard_poll *poll, kv *db);
void dashboard_poll_deinit(dashboard_poll *poll);

/** Returns true if no number of commits says what the member's copy lacks. A copy in a transfer has
 *  the last commit, but only a part of the keys. */
bool dashboard_is_incomplete(const kv_member *member, const dashboard_node *node);

/* --- Texts (dashboard_text.c). Any thread. ------------------------------------------------- */

/** A text that grows in memory. The struct must not move while it is open. */
typedef struct dashboard_text {
    FILE *out;
    char *data;
    size_t len;
} dashboard_text;

FILE *dashboard_text_open(dashboard_text *text);

/** Returns what was printed, with a NUL. The caller frees it. */
char *dashboard_text_close(dashboard_text *text);

/** Returns any text as printable UTF-8, like kvctl_print_text(). The caller frees it. */
char *dashboard_printable(const char *text);

/** Like dashboard_printable(), but returns a JSON string. */
json_t *dashboard_json_text(const char *text);

/** Returns the value as text, and releases it. The caller frees the text. */
char *dashboard_json_dump(json_t *value);

/* --- Metrics (dashboard_metrics.c) --------------------------------------------------------- */

/** Returns the poll in the text format of Prometheus. The caller frees it. */
char *dashboard_metrics(const dashboard_poll *poll);

/* --- The history of the plots (dashboard_history.c) ---------------------------------------- */

#define DASHBOARD_POINTS 300 /* a newer point replaces the oldest one */
#define DASHBOARD_SERIES 18

/** Figures of the whole cluster, so its size does not depend on the members. It starts as {0}. */
typedef struct dashboard_history {
    uint64_t added;
    struct dashboard_point {
        int64_t time_ms;
        double values[DASHBOARD_SERIES]; /* NaN: nothing was measured */
    } points[DASHBOARD_POINTS];
} dashboard_history;

/** Adds a point for the time between two polls. */
void dashboard_history_add(dashboard_history *history, const dashboard_poll *before,
                           const dashboard_poll *now);

/** Returns an object with an array for each series, and for "time_ms", oldest point first. */
json_t *dashboard_history_json(const dashboard_history *history);

/* --- What the page asks for (dashboard_state.c) -------------------------------------------- */

/** Returns the State of dashboard.js. The caller frees it. */
char *dashboard_state(const dashboard_poll *poll, const dashboard_history *history,
                      uint64_t interval_ms);

/** Sets *json to the Placement of dashboard.js, which the caller frees, and returns a status of
 *  HTTP. keyspace has the escapes of kvctl_print_escaped(), and so has key if `escaped`. An empty
 *  keyspace is the default one. Any thread. */
unsigned dashboard_explain(kv *db, kv_slice keyspace, kv_slice key, bool escaped, char **json);

/* --- HTTP (dashboard_http.c) --------------------------------------------------------------- */

typedef union dashboard_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
} dashboard_address;

/** Parses HOST or HOST:PORT, and returns whether HOST is "localhost" or an IP address. Sets *port
 *  to -1 if there is none, and leaves the port of *address 0. It asks no resolver. Any thread.
 *  (dashboard_address.c) */
bool dashboard_parse_address(const char *text, dashboard_address *address, int *port);

/** Like dashboard_parse_address(), but returns false for an address that is not loopback. */
bool dashboard_parse_loopback(const char *text, dashboard_address *address, int *port);

#define DASHBOARD_TOKEN_LEN 32 /* hexadecimal digits */

typedef struct dashboard_server dashboard_server;

/** Serves the listening socket, which the server then owns, also after a failure. It takes the
 *  texts as dashboard_publish() does. db must stay open while it uses it. */
int dashboard_start(int listener, kv *db, char *metrics, char *state, dashboard_server **out);

/** Returns the random text without which the server refuses the state and lookups. The server owns
 *  it. */
const char *dashboard_token(const dashboard_server *server);

/** Also serves the metrics, and nothing else, to any host at this listening socket. The server then
 *  owns the socket, also after a failure. */
int dashboard_export(dashboard_server *server, int listener);

/** Replaces the texts that the server sends. It owns them afterwards. */
void dashboard_publish(dashboard_server *server, char *metrics, char *state);

/** Makes the server use another client. When it returns, no lookup uses the old one any more. */
void dashboard_use(dashboard_server *server, kv *db);

/** Waits for the requests in progress, and frees the server. */
void dashboard_stop(dashboard_server *server);

/** The files of these names, each with a NUL. */
extern const unsigned char dashboard_html[], dashboard_css[], dashboard_js[], dashboard_parts_js[],
    dashboard_plots_js[];

#endif
