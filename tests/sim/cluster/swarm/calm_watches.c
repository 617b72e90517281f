/*
 * The watches of a calm seed; see calm.h. Each event counts as a get that began at the previous
 * event of its key, so the judge has it among all other requests.
 */
#include <stdio.h>

#include "sim/cluster/swarm/calm.h"
#include "system/base/base.h"

#define WAIT_STEP_NS (50 * KVI_MS_NS)
#define WAIT_STEPS   200u

static void begin_read(calm_watcher *w, unsigned key)
{
    const calm_op op = {.key = w->space * CALM_KEYS_MAX + key, .kind = w->run->kinds[w->space]};
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_GET;
    w->reads[key] = calm_begin(&w->run->judge, op, &q);
}

static void seen(kvt_watcher *host, unsigned key, const kv_result *result)
{
    calm_watcher *w = host->user;
    int err = result->count == 0 ? KV_ENOTFOUND : result->count > 1 ? KV_ESIBLINGS : KV_OK;

    calm_end(&w->run->judge, w->reads[key], err, result);
    begin_read(w, key);
}

/* Returns the first keyspace from a random one on that is strong, or is not; else that one. */
static unsigned draw_space(calm_run *c, bool strong)
{
    unsigned first = calm_draw(c, c->spaces);

    for (unsigned i = 0; i < c->spaces; i++)
        if ((c->kinds[(first + i) % c->spaces] == CALM_STRONG) == strong)
            return (first + i) % c->spaces;
    return first;
}

void calm_watches_begin(calm_run *c)
{
    for (unsigned i = 0; i < CALM_WATCHERS; i++) {
        calm_watcher *w = &c->watchers[i];
        unsigned machine = calm_draw(c, c->nodes);

        if (i >= 2 && c->machines > c->nodes)
            machine = c->nodes + calm_draw(c, c->machines - c->nodes);
        *w = (calm_watcher){.run = c, .space = draw_space(c, i % 2)};
        w->host = (kvt_watcher){.prefix = c->tagged ? CALM_TAG : "",
                                .count = c->keys,
                                .strong = c->kinds[w->space] == CALM_STRONG,
                                .restamps = c->kinds[w->space] == CALM_LWW,
                                .seen = seen,
                                .user = w};
        for (unsigned key = 0; key < c->keys; key++)
            begin_read(w, key);
        kvt_watcher_open(&w->host, c->db[machine][w->space]);
    }
}

static void judge(calm_run *c, calm_watcher *w)
{
    unsigned key = 0;
    int err = KV_ECONFLICT;

    for (unsigned i = 0; i < WAIT_STEPS && err && !w->host.why[0]; i++) {
        kv_sim_run(c->sim, WAIT_STEP_NS);
        err = w->host.current ? kvt_watcher_compare(&w->host, &key) : KV_ECONFLICT;
    }
    if (w->host.why[0])
        calm_fail(&c->judge, "watch: %s", w->host.why);
    else if (err)
        calm_fail(&c->judge, "watch: the copy is stale in the end: key %u of keyspace %u: %s", key,
                  w->space, kv_strerror(err));
    else if (w->host.errors > 0 && !c->judge.far)
        calm_fail(&c->judge, "watch: without a fault, it has reported an error");
}

void calm_watches_end(calm_run *c)
{
    for (unsigned i = 0; i < CALM_WATCHERS; i++) {
        calm_watcher *w = &c->watchers[i];

        judge(c, w);
        kvt_watcher_close(&w->host);
        for (unsigned key = 0; key < c->keys; key++)
            calm_forget(&c->judge, w->reads[key]);
    }
}
