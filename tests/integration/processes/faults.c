/*
 * See faults.h.
 */
#include "integration/processes/faults.h"

#include <criterion/criterion.h>

#include "integration/processes/proxy.h"

#define STEP_REST_MS (KVT_SLOW * 1500u) /* time between two steps, once the node is up */

static bool chance(procs_nemesis *e, unsigned percent)
{
    return kvt_rng_below(&e->rng, 100) < percent;
}

static uint64_t between(procs_nemesis *e, uint64_t least, uint64_t most)
{
    return least + kvt_rng_below(&e->rng, most - least + 1);
}

/* --- nodes ------------------------------------------------------------------------------------ */

static void closed(void *user, const procs_answer *a)
{
    (void)user;
    cr_assert(a->err == KV_OK, "kv_close: %s: %s", kv_strerror(a->err), a->detail);
}

static void bring_down(procs_nemesis *e, unsigned node, uint64_t until_ms)
{
    procs_kill(e->m, node);
    e->troubles[node].down = true;
    e->troubles[node].until_ms = until_ms;
    e->kills++;
}

static void shut(procs_nemesis *e, unsigned node, uint64_t until_ms)
{
    procs_request q = procs_request_of(PROCS_CLOSE, "");

    e->troubles[node].closing = true;
    e->troubles[node].until_ms = until_ms;
    procs_ask(e->m, node, &q, closed, NULL);
    e->closes++;
}

static void trouble_begin(procs_nemesis *e, unsigned node)
{
    unsigned what = (unsigned)kvt_rng_below(&e->rng, 10);
    uint64_t now = procs_now_ms();

    e->disturb(e->user, node);
    if (what < 4) {
        bring_down(e, node, now + between(e, 50, 2500));
    } else if (what < 8) {
        procs_stop(e->m, node);
        e->troubles[node].stopped = true;
        e->troubles[node].until_ms = now + between(e, 50, 4000);
        e->stops++;
    } else {
        shut(e, node, now + between(e, 300, 2500));
    }
}

static void trouble_end(procs_nemesis *e, unsigned node)
{
    nemesis_fault *t = &e->troubles[node];

    if (t->closing && e->m->nodes[node].pid)
        return; /* the last step is still in progress */
    if (t->stopped)
        procs_continue(e->m, node);
    else
        procs_start(e->m, node);
    *t = (nemesis_fault){false, false, false, 0};
}

static bool is_troubled(const nemesis_fault *t)
{
    return t->down || t->stopped || t->closing;
}

bool nemesis_holds(const procs_nemesis *e, unsigned node)
{
    return e->troubles[node].stopped || e->troubles[node].closing;
}

bool nemesis_is_up(const procs_nemesis *e, unsigned node)
{
    const procs_node *n = &e->m->nodes[node];

    return !is_troubled(&e->troubles[node]) && n->pid && n->open_reported && !n->open_err;
}

/* --- links ------------------------------------------------------------------------------------ */

static void link_begin(procs_nemesis *e)
{
    unsigned from = (unsigned)kvt_rng_below(&e->rng, e->m->count), what;
    uint64_t until = procs_now_ms() + between(e, 50, 4000);
    bool both = chance(e, 60), all = chance(e, 40);

    what = (unsigned)kvt_rng_below(&e->rng, 3);
    for (unsigned to = 0; to < e->m->count; to++) {
        if (to == from || (!all && to != (from + 1) % e->m->count))
            continue;
        for (unsigned way = 0; way < (both ? 2u : 1u); way++) {
            unsigned a = way ? to : from, b = way ? from : to;

            if (what == 0)
                proxy_reset(e->m->proxy, a, b);
            else if (what == 1)
                proxy_stall(e->m->proxy, a, b);
            else
                proxy_cut(e->m->proxy, a, b);
            e->links_until_ms[a][b] = until;
        }
    }
    e->cuts++;
}

static void links_end(procs_nemesis *e, uint64_t now)
{
    for (unsigned i = 0; i < e->m->count; i++)
        for (unsigned k = 0; k < e->m->count; k++)
            if (e->links_until_ms[i][k] && now >= e->links_until_ms[i][k]) {
                proxy_heal(e->m->proxy, i, k);
                e->links_until_ms[i][k] = 0;
            }
}

/* --- the fault loop --------------------------------------------------------------------------- */

static void upgrade_turn(procs_nemesis *e, uint64_t now)
{
    const nemesis_step *step = &e->steps[e->stepped];

    for (unsigned i = 0; i < e->m->count; i++)
        if (!nemesis_is_up(e, i)) {
            e->next_ms = now + STEP_REST_MS;
            return;
        }
    if (now < e->next_ms || e->steps_wait || e->stepped == e->step_count)
        return;
    e->stepped++;
    e->disturb(e->user, step->node);
    if (step->killed)
        bring_down(e, step->node, now);
    else
        shut(e, step->node, now);
    e->m->nodes[step->node].release = step->release;
    e->next_ms = now + STEP_REST_MS;
}

bool nemesis_stepped(const procs_nemesis *e)
{
    return e->stepped == e->step_count && procs_now_ms() >= e->next_ms;
}

void nemesis_turn(procs_nemesis *e)
{
    unsigned node = (unsigned)kvt_rng_below(&e->rng, e->m->count);
    uint64_t now = procs_now_ms();

    for (unsigned i = 0; i < e->m->count; i++)
        if (is_troubled(&e->troubles[i]) && now >= e->troubles[i].until_ms)
            trouble_end(e, i);
    if (e->m->proxy)
        links_end(e, now);
    if (e->steps) {
        upgrade_turn(e, now);
        return;
    }
    if (now < e->next_ms)
        return;
    e->next_ms = now + between(e, 50, 1200) * KVT_SLOW;
    if (e->m->proxy && chance(e, 40))
        link_begin(e);
    else if (nemesis_is_up(e, node))
        trouble_begin(e, node);
}

bool nemesis_ends(procs_nemesis *e)
{
    if (e->m->proxy)
        proxy_heal_all(e->m->proxy);
    for (unsigned i = 0; i < e->m->count; i++) {
        if (is_troubled(&e->troubles[i]))
            trouble_end(e, i);
        if (!nemesis_is_up(e, i))
            return false;
    }
    return true;
}

void nemesis_check_opens(procs_nemesis *e)
{
    for (unsigned i = 0; i < e->m->count; i++) {
        procs_node *n = &e->m->nodes[i];

        cr_assert(!n->open_reported || !n->open_err, "node %u: kv_open: %s: %s", i,
                  kv_strerror(n->open_err), n->open_detail);
    }
}
