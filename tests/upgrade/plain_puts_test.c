/*
 * A rolling upgrade from the last release under concurrent plain puts of shared keys, from nodes
 * and clients of both versions (processes/plain_load.h). No acknowledged put is lost at any time.
 * Between the restarts no request fails, and no siblings appear.
 *
 * The keys have different first primaries, so each mixed phase has keys whose dots come from a node
 * of the release, and keys whose dots come from a node of today.
 */
#include <criterion/criterion.h>

#include "integration/processes/plain_load.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define NODES      3u
#define OLD_CLIENT NODES
#define NEW_CLIENT (NODES + 1)
#define WRITERS    3u
#define PUTS       100u /* of each key, between two restarts */
#define FEW_PUTS   20u  /* of each key, while a node is down, and after its return */

/* For a moment after a node's return, origins disagree about the first primary, also if all run the
 * release. No call shows when that ends. */
#define RETURN_MS (KVT_SLOW * 2500u)

static procs *form(void)
{
    procs *m = procs_new(NEW_CLIENT + 1);

    for (unsigned i = 0; i < NODES; i++) {
        m->nodes[i].release = LAST;
        procs_open(m, i);
    }
    procs_meet(m, NODES);
    m->nodes[OLD_CLIENT].release = LAST;
    for (unsigned i = OLD_CLIENT; i <= NEW_CLIENT; i++) {
        procs_setup *s = &m->nodes[i].setup;

        *s->dir = '\0';
        s->durability = KV_DEFAULT;
        s->client = true;
        memcpy(s->seeds[s->seed_count++], m->nodes[1].setup.listen, PROCS_ADDRESS_MAX);
        procs_open(m, i);
    }
    for (unsigned i = 0; i < m->count; i++) {
        const procs_request all = {.w = KV_ALL, .flags = KV_OVERWRITE};

        procs_await_put(m, i, "first", "text", &all);
    }
    return m;
}

/* The node closes with requests in progress. */
static void restart(procs *m, plain_load *load, unsigned node, const char *release)
{
    uint64_t until_ms;

    plain_load_set_lenient(load, true);
    plain_load_avoid(load, node);
    procs_close(m, node);
    plain_load_run(load, FEW_PUTS);
    m->nodes[node].release = release;
    procs_open(m, node);
    plain_load_avoid(load, PROCS_NODES_MAX);
    for (unsigned i = 0; i < m->count; i++)
        for (unsigned k = 0; k < NODES; k++)
            procs_sees(m, i, k, KV_MEMBER_ALIVE);
    until_ms = procs_now_ms() + RETURN_MS;
    while (procs_now_ms() < until_ms)
        plain_load_run(load, FEW_PUTS);
    plain_load_set_lenient(load, false);
    plain_load_run(load, PUTS);
}

/* Node 1 goes back to the release in between. */
TEST(concurrent_plain_puts_beside_the_last_release)
{
    procs *m = form();
    plain_load *load = plain_load_start(m, WRITERS, PROCS_NODES_MAX);

    plain_load_run(load, PUTS);
    restart(m, load, 1, NULL);
    restart(m, load, 0, NULL);
    restart(m, load, 1, LAST);
    restart(m, load, 2, NULL);
    restart(m, load, 1, NULL);
    plain_load_stop(load);
    procs_free(m);
}
