/*
 * Draws and prints the cell of a seed; see matrix.h.
 *
 * The load first runs without a fault, except that a node of C11_RESTARTED is down. The other
 * faults begin at ONSET_NS. In a third of the cells the load pauses meanwhile, until the failure
 * detector has noticed them. After the last repair, the load continues for AFTERMATH_NS.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"

#define EARLY_NS     (300 * C11_MS)
#define ONSET_NS     (2500 * C11_MS)
#define DETECTION_NS (12 * C11_S)
#define LASTING_NS   (7 * C11_S)
#define AFTERMATH_NS (7 * C11_S)

const char *c11_style_name(enum c11_style style)
{
    static const char *const NAMES[C11_STYLES] = {"plain", "context", "lww", "plain puts",
                                                  "lww batches"};

    return NAMES[style];
}

const char *c11_fault_name(enum c11_fault_kind kind)
{
    static const char *const NAMES[C11_FAULT_KINDS] = {"stopped", "crashed",   "frozen",
                                                       "cut off", "restarted", "full",
                                                       "failed",  "hanging",   "slow"};

    return NAMES[kind];
}

/* Half of the events are simultaneous with that of the other fault. */
static uint64_t draw_jitter(kvt_rng *rng)
{
    return c11_draw(rng, 2) ? 0 : c11_draw(rng, 400) * C11_MS;
}

static void draw_faults(c11_cell *c, kvt_rng *rng)
{
    unsigned share = c11_draw(rng, 16), place = c11_draw(rng, C11_PRIMARIES);
    bool before = c11_draw(rng, 3) == 0, brief = !before && c11_draw(rng, 4) == 0;
    uint64_t lasting_ns = brief ? (500 + c11_draw(rng, 1500)) * C11_MS : LASTING_NS;

    c->fault_count = share == 0 ? 0 : share < 4 ? 1 : 2;
    c->pause_ns = before ? ONSET_NS - EARLY_NS : ONSET_NS;
    c->resume_ns = before ? ONSET_NS + DETECTION_NS : ONSET_NS;
    c->end_ns = c->resume_ns + lasting_ns + AFTERMATH_NS;
    for (c11_fault *f = c->faults; f < c->faults + c->fault_count; f++) {
        f->kind = (enum c11_fault_kind)c11_draw(rng, C11_FAULT_KINDS);
        f->place = place;
        f->begin_ns = (f->kind == C11_RESTARTED ? EARLY_NS : ONSET_NS) + draw_jitter(rng);
        f->end_ns = c->resume_ns + (f->kind == C11_RESTARTED ? 0 : lasting_ns) + draw_jitter(rng);
        place = (place + 1 + c11_draw(rng, C11_PRIMARIES - 1)) % C11_PRIMARIES;
    }
}

static unsigned draw_home(const c11_cell *c, kvt_rng *rng)
{
    unsigned home = c11_draw(rng, C11_PRIMARIES + 4);

    if (home < C11_PRIMARIES)
        return home;
    if (home == C11_PRIMARIES && c->nodes > C11_PRIMARIES)
        return C11_PRIMARIES + c11_draw(rng, c->nodes - C11_PRIMARIES);
    return home == C11_PRIMARIES + 1 ? C11_AT_CLIENT : C11_MOVING;
}

void c11_cell_draw(c11_cell *c, uint64_t seed, kvt_rng *rng)
{
    static const unsigned NODES[] = {3, 4, 5, 5, 6};

    *c = (c11_cell){.seed = seed, .nodes = NODES[c11_draw(rng, sizeof NODES / sizeof *NODES)]};
    draw_faults(c, rng);
    for (unsigned i = 0; i < C11_SOLE_GROUPS; i++)
        c->styles[i] = (enum c11_style)(i % (C11_LWW + 1));
    c->styles[C11_SOLE_GROUPS] = C11_PLAIN_PUTS;
    c->styles[C11_SOLE_GROUPS + 1] = C11_LWW_BATCHES;
    c->styles[C11_SOLE_GROUPS + 2] = (enum c11_style)c11_draw(rng, C11_LWW + 1);
    for (unsigned i = 0; i < C11_WRITERS; i++)
        c->homes[i] = draw_home(c, rng);
}

void c11_cell_print(const c11_cell *c)
{
    fprintf(stderr, "c11: SEED=%llu: %u nodes", (unsigned long long)c->seed, c->nodes);
    for (const c11_fault *f = c->faults; f < c->faults + c->fault_count; f++)
        fprintf(stderr, "; P%u %s", f->place + 1, c11_fault_name(f->kind));
    fprintf(stderr, "; %s\n",
            c->fault_count == 0          ? "no fault"
            : c->pause_ns < c->resume_ns ? "before the load"
                                         : "during the load");
}
