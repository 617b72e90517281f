/*
 * The watches of the hosts; see clients.h. A watch stays open for as long as its store, through all
 * faults.
 */
#include <string.h>

#include "sim/cluster/serializable/impl.h"

#define SLOW_NS (3 * SWARM_S) /* longer than a round keeps its snapshot */

/* A round may show any state since the watch was opened, but none before that of the last one. */
static void end_round(serial_watch *w)
{
    serial_clients *all = w->all;

    w->copy.end = ++all->clock;
    if (all->logs)
        serial_event_print(&w->copy, stderr);
    w->copy.follows = 1 + serial_history_add(&all->history, &w->copy);
    all->rounds++;
}

static void note_event(serial_watch *w, const kv_result *r)
{
    unsigned key = serial_key_named(r->key);

    if (r->event == KV_EVENT_CURRENT)
        end_round(w);
    else if (key < SERIAL_KEYS && r->event == KV_EVENT_VALUE)
        w->copy.seen[key] = serial_number_of(w->all, r->values);
    else if (key < SERIAL_KEYS && r->event == KV_EVENT_GONE && w->copy.seen[key] != 0)
        w->copy.seen[key] = 0;
    else
        serial_clients_report(w->all, "the watch of m%u has the event %u of the key \"%.*s\"",
                              w->host, r->event, (int)r->key.len, (const char *)r->key.data);
}

static void on_event(void *user, uint64_t, int err, const kv_result *r)
{
    serial_watch *w = user;
    serial_clients *all = w->all;

    w->waiting = false;
    if (!w->watch)
        return;
    w->is_current = !err && r->event == KV_EVENT_CURRENT;
    if (err && all->logs)
        fprintf(stderr, "    watch at m%u: %s: %s\n", w->host, kv_strerror(err), kv_error_detail());
    if (!err)
        note_event(w, r);
    else if (!serial_is_explained_at(all, w->host, err))
        serial_clients_report(all, "the watch of m%u has failed without cause: %s: %s", w->host,
                              kv_strerror(err), kv_error_detail());
    if (kvt_rng_below(&all->rng, 200) == 0)
        w->due_ns = kv_sim_now(all->cluster->sim) + kvt_rng_below(&all->rng, SLOW_NS);
}

static void open_watch(serial_clients *all, unsigned host)
{
    const kv_watch_options o = {
        .size = sizeof o, .flags = KV_WATCH_PREFIX, .key = {"key", strlen("key")}};
    serial_watch *w = &all->watches[host];
    int err;

    *w = (serial_watch){.all = all,
                        .host = host,
                        .copy = {.call = "round of a watch",
                                 .machine = host,
                                 .begin = ++all->clock,
                                 .equal = (1u << SERIAL_KEYS) - 1}};
    err = kv_watch_open(serial_host(all, host)->db, &o, &w->watch);
    if (err && !serial_is_explained_at(all, host, err))
        serial_clients_report(all, "the watch of m%u does not open: %s", host, kv_error_detail());
}

void serial_watches_step(serial_clients *all)
{
    for (unsigned host = 0; all->has_watches && host < all->hosts; host++) {
        const swarm_machine *m = serial_host(all, host);
        serial_watch *w = &all->watches[host];
        kv_request q = {.size = sizeof q, .call = KV_REQUEST_WATCH};
        int err;

        if (!m->db || m->paused || w->waiting || kv_sim_now(all->cluster->sim) < w->due_ns)
            continue;
        if (!w->watch)
            open_watch(all, host);
        q.watch = w->watch;
        w->waiting = w->watch != NULL;
        if (w->waiting && (err = kv_submit(m->db, &q, on_event, w, NULL)) != KV_OK)
            on_event(w, 0, err, NULL);
    }
}

void serial_watch_close(serial_watch *w)
{
    kv_watch *watch = w->watch;

    w->watch = NULL;
    kv_watch_close(watch);
}

/* A short-lived value may have expired since the audit. */
static bool has_caught_up(const serial_clients *all, const serial_watch *w)
{
    for (unsigned key = 0; key < SERIAL_KEYS; key++)
        if (w->copy.seen[key] != all->last_state[key] &&
            (w->copy.seen[key] != 0 || serial_expiry_of(all->last_state[key]) != SERIAL_SOON))
            return false;
    return w->watch && w->is_current;
}

unsigned serial_clients_find_late_watch(const serial_clients *all)
{
    unsigned host = 0;

    while (host < all->hosts && (!all->has_watches || has_caught_up(all, &all->watches[host])))
        host++;
    return host;
}

void serial_clients_end_watches(serial_clients *all)
{
    for (unsigned host = 0; host < all->hosts; host++)
        serial_watch_close(&all->watches[host]);
}
