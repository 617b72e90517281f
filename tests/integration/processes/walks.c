/*
 * See walks.h.
 */
#include "integration/processes/walks.h"

#include <criterion/criterion.h>

#define KEYS     150u
#define PREFIX   "walked-"
#define PAUSE_MS 100u
#define SLOW_MS  1000u

void procs_walks_begin(procs_walks *w)
{
    procs *m = w->m;
    procs_request like = {.w = KV_ALL};
    char key[PROCS_KEY_MAX];

    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, PREFIX "%u", i);
        cr_assert(procs_put(m, i % m->count, key, "stays", &like, NULL) == KV_OK);
    }
}

static void walked(void *user, const procs_answer *a)
{
    procs_walks *w = user;

    w->busy = false;
    w->next_ms = procs_now_ms() + PAUSE_MS;
    if (w->m->nodes[w->node].release && procs_now_ms() - w->begin_ms > SLOW_MS)
        w->excuse(w->user, w->node);
    if (a->err != KV_OK) {
        w->failed++;
        return;
    }
    w->good++;
    cr_assert(a->u.walked == KEYS, "a walk has met %llu of %u keys that stay",
              (unsigned long long)a->u.walked, KEYS);
}

void procs_walks_turn(procs_walks *w, unsigned node)
{
    procs_request q = procs_request_of(PROCS_WALK, PREFIX);

    if (w->busy || procs_now_ms() < w->next_ms)
        return;
    w->busy = true;
    w->node = node;
    w->begin_ms = procs_now_ms();
    procs_ask(w->m, node, &q, walked, w);
}
