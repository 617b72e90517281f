/*
 * Splits in the swarm; see the header.
 */
#include "sim/cluster/swarm/splits.h"

#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "support/receive.h"

#define PAUSE_MAX_NS (25 * SWARM_S)

static unsigned wanted_bits; /* kvi_change_decide has no argument for it */

static int decide(const kvi_decisions *d, kvi_ring **out)
{
    *out = NULL;
    return kvi_ring_bits(d->cluster->ring) < wanted_bits ? kvi_ring_split(d->cluster->ring, out)
                                                         : KV_OK;
}

static uint64_t token_of(const kvi_node *n, unsigned key)
{
    const char *name = swarm_key_name(key);

    return kvi_ring_token(n->cluster.ring, kvi_slice_of(name, strlen(name)));
}

/* Tells a node the next generation of a key's partition, as another node does that has begun it. */
static void raise_generation(kvi_node *n, unsigned key)
{
    uint64_t token = token_of(n, key);
    const kvi_wire_message m = {
        .kind = KVI_WIRE_GENERATION,
        .u.generation = {kvi_ring_range(n->cluster.ring, token),
                         kvi_generations_own(&n->replication->replica.generations, token) + 1}};

    kvt_receive(n->replication, n->cluster.self, &m);
}

static void queue_split(kvi_post *post, kvi_node *n)
{
    swarm_splits *s = KVI_CONTAINER_OF(post, swarm_splits, post);

    s->posted = false;
    if (n->closing || !kvi_local_is_voter(&n->local) || kvi_local_is_out(&n->local))
        return;
    raise_generation(n, (unsigned)kvt_rng_below(&s->rng, SWARM_KEYS));
    wanted_bits = (unsigned)kvi_min_size(kvi_ring_bits(n->cluster.ring) + 1, SWARM_SPLIT_BITS_MAX);
    if (!kvi_changes_queue_own(&n->decisions, decide))
        s->split_at = kv_sim_now(s->cluster->sim) + kvt_rng_below(&s->rng, PAUSE_MAX_NS);
}

void swarm_splits_init(swarm_splits *s, swarm_cluster *c, uint64_t seed)
{
    *s = (swarm_splits){.cluster = c};
    kvt_rng_init(&s->rng, seed ^ UINT64_C(0x53706c6974));
    s->split_at = kvt_rng_below(&s->rng, PAUSE_MAX_NS);
}

void swarm_splits_step(swarm_splits *s)
{
    const swarm_cluster *c = s->cluster;
    const kv *db;

    if (!c->plan->splits || s->posted || kv_sim_now(c->sim) < s->split_at)
        return;
    db = c->machines[kvt_rng_below(&s->rng, c->plan->machines)].db;
    if (!db)
        return;
    s->posted = true;
    s->post = (kvi_post){.run = queue_split};
    kvi_list_init(&s->post.link);
    kvi_node_post(db->store->node, &s->post);
}

/* Hashes the keys again only for a ring with another seed. */
static void update_tokens(swarm_splits *s, const kvi_node *n)
{
    if (s->has_tokens && s->token_seed == kvi_ring_token_seed(n->cluster.ring))
        return;
    s->has_tokens = true;
    s->token_seed = kvi_ring_token_seed(n->cluster.ring);
    for (unsigned key = 0; key < SWARM_KEYS; key++)
        s->tokens[key] = token_of(n, key);
}

static void check_machine(swarm_splits *s, unsigned machine, swarm_oracle *oracle)
{
    const swarm_machine *m = &s->cluster->machines[machine];
    const kvi_node *n = m->db ? m->db->store->node : NULL;
    uint64_t *seen = s->generations[machine];

    if (!n || !n->cluster.ring)
        return;
    if (s->nodes[machine] != m->node)
        memset(seen, 0, sizeof s->generations[machine]);
    s->nodes[machine] = m->node;
    update_tokens(s, n);
    for (unsigned key = 0; key < SWARM_KEYS; key++) {
        uint64_t generation =
            kvi_generations_own(&n->replication->replica.generations, s->tokens[key]);

        if (generation < seen[key])
            oracle_report(oracle, "the generation of %s at machine %u fell from %llu to %llu",
                          swarm_key_name(key), machine, (unsigned long long)seen[key],
                          (unsigned long long)generation);
        seen[key] = generation;
    }
}

void swarm_splits_check(swarm_splits *s, swarm_oracle *oracle)
{
    for (unsigned i = 0; i < s->cluster->plan->machines; i++)
        check_machine(s, i, oracle);
}
