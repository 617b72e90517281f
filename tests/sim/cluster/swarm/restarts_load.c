/*
 * The requests of a seed with planned restarts; see restarts.h.
 *
 * Outside strong keyspaces, one worker at a time writes a key, so that each sibling is a false one.
 * A worker holds the key during its write, and from a get until the write with that get's context.
 * Other workers may read the key meanwhile.
 */
#include "sim/cluster/swarm/restarts.h"
#include "system/base/base.h"

static bool is_busy(const calm_worker *w)
{
    return w->number != 0 && w->run->judge.ops[w->number].end == 0;
}

static bool is_held(const calm_run *c, unsigned space, unsigned key)
{
    for (const calm_worker *w = c->worker; w < c->worker + c->workers; w++)
        if (w->space == space && w->key == key && !w->only_reads && (w->goes_on || is_busy(w)))
            return true;
    return false;
}

static void ask(restarts_run *r, calm_worker *w)
{
    calm_run *c = &r->calm;
    uint8_t call;

    if (w->goes_on && !w->only_reads) {
        calm_send(w, calm_draw_call(w));
        return;
    }
    w->goes_on = false;
    w->space = calm_draw(c, c->spaces);
    if (!c->db[w->machine][w->space])
        w->space = 0;
    w->key = calm_draw(c, c->keys);
    w->only_reads = c->kinds[w->space] != CALM_STRONG && is_held(c, w->space, w->key);
    call = calm_draw_call(w);
    if (w->only_reads)
        call = KV_REQUEST_GET;
    calm_send(w, call);
}

void restarts_ask(restarts_run *r, unsigned machine, unsigned count)
{
    calm_worker *workers = &r->calm.worker[(size_t)machine * RESTARTS_WORKERS];

    for (unsigned i = 0; i < RESTARTS_WORKERS && count > 0; i++)
        if (!is_busy(&workers[i])) {
            ask(r, &workers[i]);
            count--;
        }
}

void restarts_step(restarts_run *r, uint64_t gap_ns)
{
    calm_run *c = &r->calm;
    unsigned machine = calm_draw(c, c->machines);

    if (r->asking >> machine & 1)
        restarts_ask(r, machine, 1);
    kv_sim_run(c->sim, 1 + kvt_rng_below(&c->rng, 2 * gap_ns));
}

void restarts_drain(restarts_run *r, uint32_t machines)
{
    calm_run *c = &r->calm;

    r->asking &= ~machines;
    for (calm_worker *w = c->worker; w < c->worker + c->workers; w++) {
        if (!(machines >> w->machine & 1))
            continue;
        while (is_busy(w))
            restarts_step(r, restarts_gap_ns(r));
        w->goes_on = false;
    }
}

bool restarts_has_older_requests(const restarts_run *r, uint32_t number)
{
    for (const calm_worker *w = r->calm.worker; w < r->calm.worker + r->calm.workers; w++)
        if (w->number < number && is_busy(w))
            return true;
    return false;
}
