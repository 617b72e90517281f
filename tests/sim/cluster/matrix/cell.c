/*
 * Draws and prints the cell of a seed; see matrix.h.
 *
 * The load first runs without a fault, except that a node of MATRIX_RESTARTED is down. The other
 * faults begin at ONSET_NS. In a third of the cells the load pauses meanwhile, until the failure
 * detector has noticed them. After the last repair, the load continues for AFTERMATH_NS.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"

#define EARLY_NS     (300 * MATRIX_MS)
#define ONSET_NS     (2500 * MATRIX_MS)
#define DETECTION_NS (12 * MATRIX_S)
#define LASTING_NS   (7 * MATRIX_S)
#define AFTERMATH_NS (7 * MATRIX_S)

const char *matrix_style_name(enum matrix_style style)
{
    static const char *const NAMES[MATRIX_STYLES] = {"plain", "context", "lww", "plain puts",
                                                     "lww batches"};

    return NAMES[style];
}

const char *matrix_fault_name(enum matrix_fault_kind kind)
{
    static const char *const NAMES[MATRIX_FAULT_KINDS] = {"stopped", "crashed",   "frozen",
                                                          "cut off", "restarted", "full",
                                                          "failed",  "hanging",   "slow"};

    return NAMES[kind];
}

/* Half of the events are simultaneous with that of the other fault. */
static uint64_t draw_jitter(kvt_rng *rng)
{
    return matrix_draw(rng, 2) ? 0 : matrix_draw(rng, 400) * MATRIX_MS;
}

static void draw_faults(matrix_cell *c, kvt_rng *rng)
{
    unsigned share = matrix_draw(rng, 16), place = matrix_draw(rng, MATRIX_PRIMARIES);
    bool before = matrix_draw(rng, 3) == 0, brief = !before && matrix_draw(rng, 4) == 0;
    uint64_t lasting_ns = brief ? (500 + matrix_draw(rng, 1500)) * MATRIX_MS : LASTING_NS;

    c->fault_count = share == 0 ? 0 : share < 4 ? 1 : 2;
    c->pause_ns = before ? ONSET_NS - EARLY_NS : ONSET_NS;
    c->resume_ns = before ? ONSET_NS + DETECTION_NS : ONSET_NS;
    c->end_ns = c->resume_ns + lasting_ns + AFTERMATH_NS;
    for (matrix_fault *f = c->faults; f < c->faults + c->fault_count; f++) {
        f->kind = (enum matrix_fault_kind)matrix_draw(rng, MATRIX_FAULT_KINDS);
        f->place = place;
        f->begin_ns = (f->kind == MATRIX_RESTARTED ? EARLY_NS : ONSET_NS) + draw_jitter(rng);
        f->end_ns =
            c->resume_ns + (f->kind == MATRIX_RESTARTED ? 0 : lasting_ns) + draw_jitter(rng);
        place = (place + 1 + matrix_draw(rng, MATRIX_PRIMARIES - 1)) % MATRIX_PRIMARIES;
    }
}

static unsigned draw_home(const matrix_cell *c, kvt_rng *rng)
{
    unsigned home = matrix_draw(rng, MATRIX_PRIMARIES + 4);

    if (home < MATRIX_PRIMARIES)
        return home;
    if (home == MATRIX_PRIMARIES && c->nodes > MATRIX_PRIMARIES)
        return MATRIX_PRIMARIES + matrix_draw(rng, c->nodes - MATRIX_PRIMARIES);
    return home == MATRIX_PRIMARIES + 1 ? MATRIX_AT_CLIENT : MATRIX_MOVING;
}

void matrix_cell_draw(matrix_cell *c, uint64_t seed, kvt_rng *rng)
{
    static const unsigned NODES[] = {3, 4, 5, 5, 6};

    *c =
        (matrix_cell){.seed = seed, .nodes = NODES[matrix_draw(rng, sizeof NODES / sizeof *NODES)]};
    draw_faults(c, rng);
    c->only_syncs_fail = seed / 2 % 2 == 0;
    for (unsigned i = 0; i < MATRIX_SOLE_GROUPS; i++)
        c->styles[i] = (enum matrix_style)(i % (MATRIX_LWW + 1));
    c->styles[MATRIX_SOLE_GROUPS] = MATRIX_PLAIN_PUTS;
    c->styles[MATRIX_SOLE_GROUPS + 1] = MATRIX_LWW_BATCHES;
    c->styles[MATRIX_SOLE_GROUPS + 2] = (enum matrix_style)matrix_draw(rng, MATRIX_LWW + 1);
    for (unsigned i = 0; i < MATRIX_WRITERS; i++)
        c->homes[i] = draw_home(c, rng);
}

void matrix_cell_print(const matrix_cell *c)
{
    fprintf(stderr, "fault_matrix: SEED=%llu: %u nodes", (unsigned long long)c->seed, c->nodes);
    for (const matrix_fault *f = c->faults; f < c->faults + c->fault_count; f++)
        fprintf(stderr, "; P%u %s%s", f->place + 1, matrix_fault_name(f->kind),
                f->kind == MATRIX_FAILED && c->only_syncs_fail ? " to sync" : "");
    fprintf(stderr, "; %s\n",
            c->fault_count == 0          ? "no fault"
            : c->pause_ns < c->resume_ns ? "before the load"
                                         : "during the load");
}
