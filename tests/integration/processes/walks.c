/*
 * See walks.h.
 */
#include "integration/processes/walks.h"

#include <criterion/criterion.h>

#define KEYS     150u
#define PREFIX   "walked-"
#define PAUSE_MS 100u
#define SLOW_MS  1000u

void c7_walks_begin(c7_walks *w)
{
    metal *m = w->m;
    metal_request like = {.w = KV_ALL};
    char key[METAL_KEY_MAX];

    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, PREFIX "%u", i);
        cr_assert(metal_put(m, i % m->count, key, "stays", &like, NULL) == KV_OK);
    }
}

static void walked(void *user, const metal_answer *a)
{
    c7_walks *w = user;

    w->busy = false;
    w->next_ms = metal_now_ms() + PAUSE_MS;
    if (w->m->nodes[w->node].release && metal_now_ms() - w->begin_ms > SLOW_MS)
        w->excuse(w->user, w->node);
    if (a->err != KV_OK) {
        w->failed++;
        return;
    }
    w->good++;
    cr_assert(a->u.walked == KEYS, "a walk has met %llu of %u keys that stay",
              (unsigned long long)a->u.walked, KEYS);
}

void c7_walks_turn(c7_walks *w, unsigned node)
{
    metal_request q = metal_request_of(METAL_WALK, PREFIX);

    if (w->busy || metal_now_ms() < w->next_ms)
        return;
    w->busy = true;
    w->node = node;
    w->begin_ms = metal_now_ms();
    metal_ask(w->m, node, &q, walked, w);
}
