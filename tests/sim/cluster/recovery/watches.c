/*
 * The watches of a seed, and the delays of their events; see recovery.h.
 */
#include <stdio.h>
#include <string.h>

#include "sim/cluster/recovery/recovery.h"

#define DIGITS      4u
#define PATIENCE_NS (10 * RECOVERY_S)
#define STEP_NS     (20 * RECOVERY_MS)

static const char *prefix_of(const recovery_plan *p)
{
    return p->feed_tagged ? "{feed}/" : "feed/";
}

kv_slice recovery_feed_key(const recovery_plan *p, unsigned key, char out[RECOVERY_KEY_MAX])
{
    int len = snprintf(out, RECOVERY_KEY_MAX, "%s%0*u", prefix_of(p), (int)DIGITS, key);

    memset(out + len, '.', p->feed_key_len - (size_t)len);
    return (kv_slice){out, p->feed_key_len};
}

static void note_value(recovery_watcher *w, const kv_result *event)
{
    recovery_run *r = w->run;
    const char *digits = (const char *)event->key.data + strlen(prefix_of(&r->plan));
    unsigned key = (unsigned)strtoul(digits, NULL, 10); /* a dot follows the digits */
    uint64_t newest_ns = 0;

    for (uint32_t i = 0; i < event->count; i++) {
        uint64_t put_ns;

        memcpy(&put_ns, event->values[i].data, sizeof put_ns);
        newest_ns = kvi_max_u64(newest_ns, put_ns);
    }
    if (w->unseen_ns[key] == 0 || newest_ns < w->unseen_ns[key])
        return;
    recovery_count(r, r->current, RECOVERY_EVENT, w->machine, w->unseen_ns[key], KV_OK);
    w->unseen_ns[key] = r->fed_ns[key] > newest_ns ? r->fed_ns[key] : 0;
}

static int ask(recovery_watcher *w);

static void on_event(void *user, uint64_t ticket, int err, const kv_result *event)
{
    recovery_watcher *w = user;

    (void)ticket;
    if (!w->watch)
        return;
    if (err)
        recovery_count(w->run, w->run->current, RECOVERY_EVENT, w->machine, recovery_now(w->run),
                       err);
    else if (event->event == KV_EVENT_VALUE)
        note_value(w, event);
    if (err != KV_ETOOBIG && err != KV_ENOENT) /* these end the watch */
        err = ask(w);
    (void)recovery_succeeds(w->run, err, "the request for an event");
}

static int ask(recovery_watcher *w)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_WATCH;
    q.watch = w->watch;
    return kv_submit(w->run->db[w->machine][w->run->plan.feed_space], &q, on_event, w, NULL);
}

int recovery_watch_open(recovery_watcher *w)
{
    const recovery_plan *p = &w->run->plan;
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    int err;

    o.flags = KV_WATCH_PREFIX;
    o.key = (kv_slice){prefix_of(p), strlen(prefix_of(p))};
    err = kv_watch_open(w->run->db[w->machine][p->feed_space], &o, &w->watch);
    return err ? err : ask(w);
}

void recovery_watch_close(recovery_watcher *w)
{
    kv_watch *watch = w->watch;

    w->watch = NULL;
    kv_watch_close(watch);
}

void recovery_watches_expect(recovery_run *r, unsigned key)
{
    r->fed_ns[key] = recovery_now(r);
    if (r->current != &r->before && r->current != &r->after)
        return;
    for (recovery_watcher *w = r->watchers; w < r->watchers + r->plan.watchers; w++)
        if (w->unseen_ns[key] == 0)
            w->unseen_ns[key] = recovery_now(r);
}

void recovery_watches_finish(recovery_run *r)
{
    uint64_t end_ns = recovery_now(r) + PATIENCE_NS;

    for (recovery_watcher *w = r->watchers; w < r->watchers + r->plan.watchers; w++)
        for (unsigned key = 0; key < r->plan.feed_keys; key++) {
            while (w->unseen_ns[key] != 0 && recovery_now(r) < end_ns)
                kv_sim_run(r->sim, STEP_NS);
            if (w->unseen_ns[key] != 0)
                recovery_count(r, r->current, RECOVERY_EVENT, w->machine, w->unseen_ns[key],
                               kv_fail(KV_ENOTFOUND, "the watch has not reported a put"));
            w->unseen_ns[key] = 0;
        }
}
