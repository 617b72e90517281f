/*
 * Voters decide on the ring document while machines lose power, messages are lost and the network
 * is partitioned. Always:
 *
 * 1. For each epoch there is only one document.
 * 2. A change that was reported as done is in the final document of all nodes, exactly once.
 * 3. When the faults have ended, for all nodes or for all but one that never returns, the nodes
 *    agree on one document, and it can be changed.
 *
 * SEED: the first seed. SEEDS / 8 seeds run (sim/scale.h).
 */
#include "sim/scale.h"
#include "support/nodes.h"
#include "system/base/bytes.h"

#define SEEDS      KVT_SCALED(30u)
#define WORTH      8u
#define EPOCHS_MAX 256u
#define ASKS       60u
#define TURN_MS    50u
#define TURNS      120u
#define HEAL_MS    60000u

typedef struct fixture {
    nodes *n;
    kvt_rng rng;
    uint64_t seed;
    uint64_t prints[EPOCHS_MAX]; /* [epoch]: hash of its document; 0: none seen */
    asking asks[ASKS];
    char names[ASKS][8];
    unsigned asked;
    uint64_t tempted[NODES_MAX]; /* [machine]: the last epoch for which a fault was considered */
    unsigned gone;               /* a machine that never returns; NODES_MAX: none */
    bool failed;
} fixture;

static void blame(fixture *w, const char *why, uint64_t which)
{
    if (!w->failed)
        fprintf(stderr, "voters: SEED=%llu: %s (%llu)\n", (unsigned long long)w->seed, why,
                (unsigned long long)which);
    w->failed = true;
}

static bool chance(fixture *w, unsigned percent)
{
    return kvt_rng_below(&w->rng, 100) < percent;
}

/* Requires that every document equals those that any node has or had for its epoch. */
static void look(fixture *w)
{
    for (unsigned i = 0; i < w->n->count; i++) {
        const kvi_ring *ring = w->n->m[i].node ? kvi_node_ring(w->n->m[i].node) : NULL;
        uint64_t epoch = ring ? kvi_ring_epoch(ring) : 0, print;
        kvi_buf bytes;

        if (!ring)
            continue;
        cr_assert_lt(epoch, EPOCHS_MAX);
        kvi_buf_init(&bytes, &w->n->mem);
        OK(kvi_ring_encode(ring, &bytes));
        print = kvi_hash64(bytes.data, bytes.len, 0);
        kvi_buf_deinit(&bytes);
        if (w->prints[epoch] != 0 && w->prints[epoch] != print)
            blame(w, "two documents of one epoch", epoch);
        w->prints[epoch] = print;
    }
}

static void run(fixture *w, unsigned ms)
{
    for (; ms > 0; ms -= TURN_MS / 5) {
        nodes_run(w->n, TURN_MS / 5);
        look(w);
    }
}

/* --- events ------------------------------------------------------------------------------- */

static void loses_power(fixture *w, unsigned i)
{
    machine *m = &w->n->m[i];

    OK(kvi_sim_fs_power_off(m->env.fs));
    kvi_node_close(m->node);
    m->node = NULL;
    (void)kvi_lsm_close(m->lsm);
    OK(kvi_sim_env_crash(&m->env, (enum kvi_sim_crash)kvt_rng_below(&w->rng, KVI_SIM_CRASHES),
                         kvt_rng_next(&w->rng)));
}

static void part(fixture *w, unsigned side)
{
    unsigned count = w->n->count;

    for (unsigned i = 0; i < count; i++)
        for (unsigned k = 0; k < count; k++)
            w->n->net.cuts[i * count + k] = (side >> i & 1) != (side >> k & 1);
}

/* Requests a change; now and then one that was requested before. */
static void ask(fixture *w, unsigned i)
{
    unsigned at = w->asked, name = at > 0 && chance(w, 20) ? at - 1 : at;

    if (at == ASKS || !w->n->m[i].node)
        return;
    (void)snprintf(w->names[at], sizeof w->names[at], "s%u", name);
    w->asked++;
    nodes_ask(w->n, i, &w->asks[at], w->names[at], NULL);
}

/* Returns the epoch of the document that the node has accepted and whose decision it does not know
 * yet; 0: none. */
static uint64_t suspense(const fixture *w, unsigned i)
{
    const kvi_node *node = w->n->m[i].node;
    const kvi_buf *voted = node ? &node->decisions.voted : NULL;
    uint64_t epoch = voted && voted->len > 100 ? kvi_get_u64(voted->data) : 0;

    return epoch > 0 && epoch == nodes_epoch(w->n, i) + 1 ? epoch : 0;
}

/* Causes a fault at the most critical moment: a voter loses power, and the network is
 * partitioned. */
static void strike(fixture *w)
{
    for (unsigned i = 0; i < w->n->count; i++) {
        uint64_t epoch = suspense(w, i);

        if (epoch == 0 || epoch == w->tempted[i])
            continue;
        w->tempted[i] = epoch;
        if (!chance(w, 25))
            continue;
        loses_power(w, i);
        nodes_open(w->n, i);
        part(w, (unsigned)kvt_rng_below(&w->rng, 1u << w->n->count));
    }
}

static void turn(fixture *w)
{
    unsigned i = (unsigned)kvt_rng_below(&w->rng, w->n->count);

    if (chance(w, 6))
        part(w, (unsigned)kvt_rng_below(&w->rng, 1u << w->n->count));
    else if (chance(w, 25))
        part(w, 0);
    if (w->n->m[i].node && chance(w, 8))
        loses_power(w, i);
    else if (!w->n->m[i].node && chance(w, 30))
        nodes_open(w->n, i);
    for (unsigned k = 0; k < w->n->count; k++)
        if (chance(w, 10))
            ask(w, k);
    for (unsigned ms = 0; ms < TURN_MS; ms++) {
        nodes_run(w->n, 1);
        strike(w);
    }
    look(w);
}

/* --- checks ------------------------------------------------------------------------------- */

/* Returns a machine that is present. */
static unsigned witness(const fixture *w)
{
    return w->gone == 0 ? 1 : 0;
}

static bool agree(const fixture *w)
{
    for (unsigned i = 0; i < w->n->count; i++)
        if (i != w->gone && nodes_epoch(w->n, i) != nodes_epoch(w->n, witness(w)))
            return false;
    return true;
}

static void check_asks(fixture *w)
{
    const kvi_ring *ring = kvi_node_ring(w->n->m[witness(w)].node);

    cr_assert_not_null(ring);
    for (unsigned i = 0; i < w->asked; i++) {
        const kvi_ring_space *space = kvi_ring_space_named(ring, w->names[i]);

        if (w->asks[i].ended != 1)
            blame(w, "an ask has not ended once", i);
        else if (!w->asks[i].ask.err && (!space || space->id != w->asks[i].ask.id))
            blame(w, "a space that was made is not there", i);
    }
}

/* Loses one machine for ever, unless the others need it because it may be the only voter that they
 * know. */
static void lose_one(fixture *w)
{
    unsigned i = (unsigned)kvt_rng_below(&w->rng, w->n->count);
    uint32_t voters = 0, count;

    for (unsigned k = 0; k < w->n->count; k++) {
        if (k == i || !w->n->m[k].node || !kvi_node_ring(w->n->m[k].node))
            continue;
        (void)kvi_ring_voters(kvi_node_ring(w->n->m[k].node), &count);
        voters = count > voters ? count : voters;
    }
    if (voters < 3)
        return;
    if (w->n->m[i].node)
        loses_power(w, i);
    w->gone = i;
}

static void recover(fixture *w)
{
    asking last;
    unsigned at;

    w->n->net.knobs.loss_ppm = w->n->net.knobs.duplicate_ppm = 0;
    part(w, 0);
    lose_one(w);
    for (unsigned i = 0; i < w->n->count; i++)
        if (i != w->gone && !w->n->m[i].node)
            nodes_open(w->n, i);
    run(w, 10000);
    do
        at = (unsigned)kvt_rng_below(&w->rng, w->n->count);
    while (at == w->gone);
    nodes_ask(w->n, at, &last, "last", NULL);
    run(w, 2500);
    if (last.ended != 1 || last.ask.err)
        blame(w, "all are well, and the ring cannot be changed", 0);
    for (unsigned ms = 0; ms < HEAL_MS && !agree(w); ms += 1000)
        run(w, 1000);
    if (!agree(w))
        blame(w, "all are well, and do not agree", 0);
    check_asks(w);
}

static bool run_seed(uint64_t seed, unsigned *made)
{
    fixture *w = calloc(1, sizeof *w);
    bool good;

    cr_assert_not_null(w);
    w->seed = seed;
    w->gone = NODES_MAX;
    kvt_rng_init(&w->rng, seed);
    w->n = nodes_begin_drawn(3 + (unsigned)(seed % 3), seed);
    for (unsigned i = 0; i < w->n->count; i++)
        nodes_open(w->n, i);
    run(w, seed % 2 ? 5000 : 50); /* every other cluster forms and elects its voters in this time */
    w->n->net.knobs.loss_ppm = (uint32_t)kvt_rng_below(&w->rng, 150000);
    w->n->net.knobs.duplicate_ppm = (uint32_t)kvt_rng_below(&w->rng, 150000);
    for (unsigned i = 0; i < TURNS && !w->failed; i++)
        turn(w);
    if (!w->failed)
        recover(w);
    for (unsigned i = 0; i < w->asked; i++)
        *made += w->asks[i].ended && !w->asks[i].ask.err;
    good = !w->failed;
    nodes_end(w->n);
    free(w);
    return good;
}

Test(voters, agree_on_every_document)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    unsigned failed = 0, made = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        failed += !run_seed(seed, &made);
    fprintf(stderr, "voters: %llu seeds, %u spaces made, %u failed\n", (unsigned long long)seeds,
            made, failed);
    cr_assert_eq(failed, 0, "%u seeds failed", failed);
}
