/*
 * The plan, the network and the stores of a seed with planned restarts; see restarts.h.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/swarm/restarts.h"
#include "sim/sim_cluster.h"

#define MS KVI_MS_NS

/* A peer answers only after both have set up a connection. With these limits that takes less than
 * the second for which a starting node waits for a silent member. */
#define LATENCY_MAX_NS (25 * MS)
#define LOOKUP_MAX_NS  (250 * MS)
#define FAR_MIN_NS     (50 * MS) /* the latencies of a far seed, whose lookups take no time */
#define FAR_MAX_NS     (70 * MS)

/* --- the plan --------------------------------------------------------------------------------- */

static void draw_machines(restarts_run *r, uint64_t seed)
{
    calm_run *c = &r->calm;
    bool has_down = seed % RESTARTS_DOWN_EVERY == 0;

    c->nodes = calm_draw(c, 3) ? 1 + calm_draw(c, CALM_NODES_MAX) : 3;
    if (has_down && c->nodes < 3)
        c->nodes += 3;
    c->machines = c->nodes + calm_draw(c, RESTARTS_CLIENTS_MAX + 1);
    r->members = c->nodes - (!has_down && c->nodes > 2 && calm_draw(c, 4) == 0);
    r->down = has_down ? calm_draw(c, c->nodes) : RESTARTS_NONE;
    r->seed_count = 1 + calm_draw(c, r->members);
    if (r->down == 0 && r->seed_count == 1)
        r->seed_count = 2;
    r->retired = calm_draw(c, 2) ? SWARM_RETIRED_NONE : (enum swarm_retired)(1 + calm_draw(c, 2));
    r->durability = calm_draw(c, 4) ? KV_DISK : calm_draw(c, 2) ? KV_OS : KV_MEMORY;
    for (unsigned i = 0; i < c->machines; i++)
        r->listens[i] = i < c->nodes || calm_draw(c, 3) == 0;
}

static void draw_requests(restarts_run *r)
{
    calm_run *c = &r->calm;

    c->spaces = 1 + calm_draw(c, RESTARTS_SPACES_MAX);
    for (unsigned i = 0; i < c->spaces; i++) {
        kv_policy *policy = &r->policies[i];

        c->kinds[i] = (enum calm_kind)(calm_draw(c, CALM_KINDS + 1) % CALM_KINDS);
        c->uses[i] = (enum calm_use)calm_draw(c, CALM_ANY);
        *policy = (kv_policy)KV_POLICY_INIT;
        policy->mode = c->kinds[i] == CALM_STRONG ? KV_STRONG : KV_AP;
        if (c->kinds[i] == CALM_LWW)
            policy->conflict = KV_LAST_WRITE_WINS;
        policy->n = 3;
        if (r->down == RESTARTS_NONE && calm_draw(c, 5) == 0)
            policy->n = (uint8_t)(1 + calm_draw(c, 5));
        if (policy->n == 1 && r->members < c->nodes)
            policy->n = 2;
        if (i == 0) /* a new cluster waits for that many nodes */
            policy->n = (uint8_t)kvi_min_size(policy->n, r->members);
    }
    c->keys = 16 + calm_draw(c, 33);
    c->tagged = calm_draw(c, 8) == 0;
    c->get_percent = 30 + calm_draw(c, 3) * 10;
    c->delete_percent = calm_draw(c, 3) * 10;
    c->workers = c->machines * RESTARTS_WORKERS;
    for (unsigned i = 0; i < c->workers; i++)
        c->worker[i] = (calm_worker){.run = c, .machine = i / RESTARTS_WORKERS};
}

/* Returns up to most_ns. Half of the results are below a tenth of that. */
static uint64_t draw_unequal_ns(calm_run *c, uint64_t most_ns)
{
    return kvt_rng_below(&c->rng, (calm_draw(c, 2) ? most_ns : most_ns / 10) + 1);
}

static void draw_links(restarts_run *r, uint64_t jitter_ns)
{
    calm_run *c = &r->calm;
    kvi_sim_links *links = &c->sim->net.links;
    bool far = c->judge.far;
    uint64_t latency_max_ns = LATENCY_MAX_NS >> 2 * calm_draw(c, 3);
    uint64_t lookup_max_ns = calm_draw(c, 3) && !far ? LOOKUP_MAX_NS >> 2 * calm_draw(c, 3) : 0;
    unsigned handshakes = 1 + calm_draw(c, 2); /* of TCP, and of TLS */

    cr_assert_eq(kvi_sim_links_shape(links, &(kvi_sim_link_shape){0}), KV_OK);
    for (unsigned a = 0; a <= c->machines; a++)
        for (unsigned b = 0; b <= a; b++) {
            kvi_sim_link_times times = {
                .latency_ns = far ? FAR_MIN_NS + kvt_rng_below(&c->rng, FAR_MAX_NS - FAR_MIN_NS)
                                  : 1 + draw_unequal_ns(c, latency_max_ns)};
            uint64_t round_trip_ns = 2 * (times.latency_ns + jitter_ns);

            for (unsigned back = 0; back < 2; back++) {
                times.setup_ns = draw_unequal_ns(c, lookup_max_ns) + handshakes * round_trip_ns;
                kvi_sim_links_set_times(links, back ? b : a, back ? a : b, times);
                r->setup_ns = kvi_max_u64(r->setup_ns, times.setup_ns);
            }
            r->round_trip_ns = kvi_max_u64(r->round_trip_ns, round_trip_ns);
        }
}

void restarts_silence(restarts_run *r, unsigned machine)
{
    for (unsigned i = 0; i < r->calm.machines; i++)
        kv_sim_cut(r->calm.sim, i, machine, 1);
}

void restarts_init(restarts_run *r, uint64_t seed)
{
    calm_run *c = &r->calm;
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    kvt_rng_init(&c->rng, seed);
    calm_judge_init(&c->judge);
    c->judge.restarts = true;
    c->judge.far = seed % RESTARTS_FAR_EVERY == 0;
    draw_machines(r, seed);
    draw_requests(r);
    network.delay_max_ns = calm_draw(c, 2) ? MS : MS / 5;
    network.delay_min_ns = network.delay_max_ns / 5;
    o.seed = seed;
    o.machines = c->machines + 1; /* the last one is the retired seed */
    o.partitions_log2 = 7;
    o.network = &network;
    o.log = getenv("LOG") ? calm_print_event : NULL;
    o.user = c;
    cr_assert_eq(kv_sim_new(&o, &c->sim), KV_OK);
    c->sim->workers = calm_draw(c, 4) == 0;
    c->sim->net.like_tcp = calm_draw(c, 4) > 0;
    r->down_silent = !c->sim->net.like_tcp || calm_draw(c, 2);
    draw_links(r, network.delay_max_ns);
    r->hasty = calm_draw(c, 2);
    if (r->retired == SWARM_RETIRED_SILENT)
        restarts_silence(r, c->machines);
}

/* --- the stores ------------------------------------------------------------------------------- */

bool restarts_open(restarts_run *r, unsigned machine)
{
    calm_run *c = &r->calm;
    const char *seeds[CALM_NODES_MAX + 1];
    kv_options o = KV_OPTIONS_INIT;

    o.seeds = seeds;
    if (r->retired != SWARM_RETIRED_NONE)
        seeds[o.seed_count++] = c->sim->net.endpoints[c->machines].address;
    for (unsigned i = 0; i < r->seed_count; i++)
        seeds[o.seed_count++] = c->sim->net.endpoints[i].address;
    o.listen = r->listens[machine] ? "anything" : NULL;
    if (r->members == 1 && r->retired == SWARM_RETIRED_SILENT) /* it waits for the silent seed */
        o.timeout_ms = KV_TIMEOUT_DEFAULT_MS + KVI_SIM_NET_CONNECT_NS / MS;
    o.policy = &r->policies[0];
    o.start = machine == 0 ? KV_CREATE : KV_JOIN;
    o.flags = machine < c->nodes ? 0 : KV_CLIENT;
    o.flags |= kvt_env_u64("LOG", 0) > 1 ? KV_LOG_REQUESTS : 0;
    o.durability = machine < c->nodes ? r->durability : KV_DEFAULT;
    return calm_succeeds(c, kv_sim_open(c->sim, machine, &o, &c->db[machine][0]), "kv_open()");
}

bool restarts_open_spaces(restarts_run *r, unsigned machine)
{
    calm_run *c = &r->calm;
    kv **db = c->db[machine];

    for (unsigned space = 1; space < c->spaces; space++) {
        char name[16];

        (void)snprintf(name, sizeof name, "s%u", space);
        if (!calm_succeeds(c, kv_space(db[0], name, &r->policies[space], &db[space]), "kv_space()"))
            return false;
    }
    return true;
}

static unsigned count_alive(kv *db)
{
    kv_member members[CALM_NODES_MAX];
    size_t count = CALM_NODES_MAX;
    unsigned alive = 0;

    for (size_t i = 0; i < count; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    if (kv_members(db, members, &count))
        return 0;
    for (size_t i = 0; i < count; i++)
        alive += members[i].state == KV_MEMBER_ALIVE;
    return alive;
}

static bool knows_sessions(const restarts_run *r, const kv *db)
{
    const kvi_cluster *own = &db->store->node->cluster;

    for (unsigned i = 0; i < r->members; i++) {
        const kv *member = r->calm.db[i][0];
        const kvi_cluster *its = member ? &member->store->node->cluster : own;

        if (its != own && own->session_id_of(own->user, its->self) != its->session_id)
            return false;
    }
    return true;
}

bool restarts_all_alive(const restarts_run *r, unsigned machines)
{
    const calm_run *c = &r->calm;
    unsigned running = 0;

    for (unsigned i = 0; i < r->members; i++)
        running += c->db[i][0] != NULL;
    for (unsigned i = 0; i < machines; i++)
        if (c->db[i][0] && (count_alive(c->db[i][0]) != running || !knows_sessions(r, c->db[i][0])))
            return false;
    return true;
}

bool restarts_can_spare_node(const restarts_run *r)
{
    for (unsigned i = 0; i < r->calm.spaces; i++)
        if (r->policies[i].n < 3)
            return false;
    return r->members >= 3 && r->down == RESTARTS_NONE;
}
