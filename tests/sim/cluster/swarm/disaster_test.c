/*
 * The disaster, the starts from backups, and their judge (swarm/disaster.h).
 *
 * SEED: the first seed. SEEDS / 2 seeds run. LOG=1 prints the logs of the machines.
 */
#include <stdio.h>

#include "sim/cluster/swarm/disaster.h"
#include "sim/cluster/swarm/keys.h"
#include "sim/scale.h"

#define SECOND KVI_SECOND_NS
#define WORTH  2u
#define KEYS   (DISASTER_KEYS + DISASTER_NODES + 1) /* also one of each node and the client */

enum reach { REACHED, STOPPED, CUT_OFF }; /* the intact nodes, while the backups start */

typedef struct totals {
    unsigned seeds, starts, informed, forks, keys;
} totals;

typedef struct run {
    disaster d;
    totals *totals;
    unsigned witness, victims; /* an intact machine; the members that have lost their disks */
    uint32_t ids[DISASTER_SPACES + 2], id_count; /* of the keyspaces before the disaster */
    char names[DISASTER_SPACES + 2];             /* their first letters */
    bool informed, restored;
    bool acknowledged[DISASTER_SPACES][KEYS];
} run;

static const kvi_ring *ring_of(const run *r, unsigned machine)
{
    const kv *db = r->d.machines[machine].db;

    return db && !kvi_local_is_out(&disaster_node(db)->local) ? kvi_node_ring(disaster_node(db))
                                                              : NULL;
}

/* --- the judge -------------------------------------------------------------------------------- */

static void judge_intact(const run *r)
{
    for (unsigned i = 0; i < r->d.joined; i++) {
        const kvi_ring *ring = ring_of(r, i);

        if (!r->d.machines[i].intact || !r->d.machines[i].db)
            continue;
        DISASTER_ASSERT(&r->d, ring, "intact: m%u has stopped", i);
        for (uint32_t k = 0; k < r->id_count; k++) {
            const kvi_ring_space *space = kvi_ring_space_of(ring, r->ids[k]);

            DISASTER_ASSERT(&r->d, space && space->name[0] == r->names[k],
                            "intact: m%u has dropped keyspace %c", i, r->names[k]);
        }
    }
}

static int get(const run *r, kv *db, unsigned space, unsigned key, uint8_t replicas)
{
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    op.r = replicas;
    op.timeout_ms = 500;
    err = kv_get(db, &key, sizeof key, &op, &result);
    for (size_t i = 0; i < result.count; i++)
        DISASTER_ASSERT(&r->d, memcmp(result.values[i].data, &space, sizeof space) == 0,
                        "keyspace: key %u of keyspace %u has the value of another", key, space);
    kv_result_free(&result);
    return err == KV_ESIBLINGS ? KV_OK : err;
}

static void judge_keyspaces(const run *r, kv *db)
{
    for (unsigned space = 0; space < r->d.spaces; space++) {
        kv *opened = disaster_space(db, space);

        for (unsigned key = 0; opened && key < KEYS; key++)
            (void)get(r, opened, space, key, 1);
        if (opened)
            DISASTER_OK(&r->d, kv_close(opened));
    }
}

/* Returns true if machine a takes b for a member at its present address, but has another ring. */
static bool disagrees(const run *r, unsigned a, unsigned b)
{
    const kvi_ring *own = ring_of(r, a), *other = ring_of(r, b);
    const kvi_ring_member *member;
    kvi_buf bytes[2];
    bool same;

    if (!own || !other ||
        memcmp(disaster_node(r->d.machines[a].db)->peers.header.uuid,
               disaster_node(r->d.machines[b].db)->peers.header.uuid, 16) != 0)
        return false;
    member = kvi_ring_member_of(own, kvi_node_id(disaster_node(r->d.machines[b].db)));
    if (!member || member->lost || strcmp(member->address, r->d.machines[b].address) != 0)
        return false;
    for (unsigned i = 0; i < 2; i++) {
        kvi_buf_init(&bytes[i], disaster_node(r->d.machines[a].db)->env->mem);
        DISASTER_OK(&r->d, kvi_ring_encode(i ? other : own, &bytes[i]));
    }
    same = kvi_slice_eq(kvi_buf_slice(&bytes[0]), kvi_buf_slice(&bytes[1]));
    for (unsigned i = 0; i < 2; i++)
        kvi_buf_deinit(&bytes[i]);
    return !same;
}

static bool reports_fork(const run *r, unsigned machine)
{
    kv_health health = KV_HEALTH_INIT;
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 500;
    DISASTER_OK(&r->d, kv_cluster_health(r->d.machines[machine].db, &op, &health, NULL, NULL));
    return health.problems & KV_HEALTH_FORK && strstr(health.why, "fork");
}

/* A copy that has become another cluster begins a trail of its own. */
static void judge_trails(const run *r)
{
    const uint8_t *uuid = kvi_ring_uuid(ring_of(r, r->witness));

    for (unsigned i = 0; i < r->d.joined; i++)
        if (ring_of(r, i) && memcmp(kvi_ring_uuid(ring_of(r, i)), uuid, KVI_WIRE_UUID_LEN) == 0)
            DISASTER_ASSERT(
                &r->d, kvi_trail_at(disaster_node(r->d.machines[i].db)->peers.trail, 0).epoch == 1,
                "trail: m%u has forgotten the first ring documents", i);
}

static void judge_forks(run *r)
{
    bool forked = false;

    for (unsigned i = 0; i < r->d.joined; i++) {
        if (disagrees(r, r->witness, i) || disagrees(r, i, r->witness))
            kv_sim_run(r->d.sim, 5 * SECOND); /* a new document may be on its way */
        if (!disagrees(r, r->witness, i) && !disagrees(r, i, r->witness))
            continue;
        forked = true;
        DISASTER_ASSERT(&r->d, !r->informed, "fork: m%u has not asked first", i);
        DISASTER_ASSERT(&r->d, reports_fork(r, i) && reports_fork(r, r->witness),
                        "fork: m%u and m%u differ, and do not say so", i, r->witness);
    }
    DISASTER_ASSERT(&r->d, !r->informed || !reports_fork(r, r->witness), "fork: a false report");
    r->totals->forks += forked;
}

static void judge_members(const run *r)
{
    for (unsigned i = 0; i < r->d.joined; i++) {
        const kvi_node *n = r->d.machines[i].db ? disaster_node(r->d.machines[i].db) : NULL;

        DISASTER_ASSERT(&r->d,
                        !n || kvi_node_ring(n) ||
                            !kvi_ring_member_of(ring_of(r, r->witness), kvi_node_id(n)),
                        "member: m%u was admitted, but does not join", i);
    }
}

static void judge_keys(run *r, uint8_t replicas)
{
    for (unsigned space = 0; space < r->d.spaces; space++) {
        kv *db = disaster_space(r->d.machines[r->witness].db, space);

        DISASTER_ASSERT(&r->d, db, "lost: keyspace %u: %s", space, kv_error_detail());
        for (unsigned key = 0; key < KEYS; key++) {
            bool old = key < DISASTER_KEYS;
            int err = get(r, db, space, key, replicas);

            if (old ? r->d.exists[space][key] : r->acknowledged[space][key])
                DISASTER_ASSERT(&r->d, err == KV_OK, "lost: key %u of keyspace %u: %s: %s", key,
                                space, kv_strerror(err), kv_error_detail());
            else if (old && !r->restored)
                DISASTER_ASSERT(&r->d, err != KV_OK, "deleted: key %u is back", key);
            r->totals->keys++;
        }
        DISASTER_OK(&r->d, kv_close(db));
    }
}

/* --- the application and its operator --------------------------------------------------------- */

/* Opens the keyspaces, beginning with any, and writes its own key to each. */
static void work(run *r, kv *db, unsigned key)
{
    unsigned first = disaster_draw(&r->d, r->d.spaces);

    for (unsigned i = 0; i < r->d.spaces; i++) {
        unsigned space = (first + i) % r->d.spaces;
        kv *opened = disaster_space(db, space);

        if (!opened)
            continue;
        if (kv_put(opened, &key, sizeof key, &space, sizeof space, NULL, NULL) == KV_OK)
            r->acknowledged[space][key] = true;
        DISASTER_OK(&r->d, kv_close(opened));
    }
    if (r->d.locked && disaster_lock(db))
        DISASTER_ASSERT(&r->d, !r->informed || r->victims >= 3, "lock: it has two holders");
    judge_intact(r);
}

/* Restarts the nodes that have stopped, as a service manager does, and now and then another one. */
static void supervise(run *r, unsigned rounds)
{
    while (rounds-- > 0) {
        kv_sim_run(r->d.sim, 10 * SECOND);
        judge_intact(r);
        for (unsigned i = 0; i < r->d.joined; i++) {
            disaster_machine *m = &r->d.machines[i];

            if (!m->db ||
                (!kvi_local_is_out(&disaster_node(m->db)->local) && disaster_draw(&r->d, 16) > 0))
                continue;
            disaster_stop(&r->d, i);
            m->has_seeds = true;
            disaster_start(&r->d, i);
            work(r, m->db, DISASTER_KEYS + i);
        }
        work(r, r->d.client, KEYS - 1);
    }
}

/* Gives up the members that do not run. Without a majority, the others continue by themselves.
 * Returns true in that case, in which no lost member stays a replica. */
static bool give_up_the_dead(run *r)
{
    kv_member members[4 * DISASTER_NODES];
    size_t count = 4 * DISASTER_NODES;
    bool decided = true;

    for (size_t k = 0; k < count; k++)
        members[k] = (kv_member)KV_MEMBER_INIT;
    DISASTER_OK(&r->d, kv_members(r->d.machines[r->witness].db, members, &count));
    for (unsigned i = 0; i < r->d.joined; i++)
        for (size_t k = 0; ring_of(r, i) && k < count; k++)
            if (members[k].state != KV_MEMBER_ALIVE && members[k].state != KV_MEMBER_LOST &&
                kv_ring_lose(r->d.machines[i].db, members[k].node, NULL) == KV_EUNAVAILABLE)
                decided = false;
    for (unsigned i = 0; !decided && i < r->d.joined; i++) {
        if (!ring_of(r, i))
            continue;
        disaster_stop(&r->d, i);
        r->d.machines[i].flags = KV_RESTORED;
        disaster_start(&r->d, i);
    }
    kv_sim_run(r->d.sim, 60 * SECOND);
    judge_members(r);
    return !decided;
}

/* --- the disaster ----------------------------------------------------------------------------- */

static void open_client(disaster *d)
{
    const char *seeds[DISASTER_NODES];
    kv_options o = KV_OPTIONS_INIT;

    for (unsigned i = 0; i < d->joined; i++)
        seeds[o.seed_count++] = d->machines[i].address;
    o.seeds = seeds;
    o.listen = "anything";
    o.flags = KV_CLIENT;
    DISASTER_OK(d, kv_sim_open(d->sim, DISASTER_CLIENT, &o, &d->client));
}

static bool has_share(const run *r, unsigned machine)
{
    const kvi_ring *ring = ring_of(r, machine);

    return ring &&
           kvi_ring_member_of(ring, kvi_node_id(disaster_node(r->d.machines[machine].db)))->weight >
               0;
}

static void lose_disks(run *r, enum reach reach)
{
    disaster *d = &r->d;
    unsigned share = disaster_draw(d, 5); /* of the other members, in quarters */
    const kvi_ring_space *spaces;

    do
        r->witness = disaster_any(d);
    while (!has_share(r, r->witness));
    if (kvi_ring_target(ring_of(r, r->witness)) && disaster_draw(d, 2))
        share = 4; /* a plan is most at risk if it loses its majority and its new owners */
    spaces = kvi_ring_spaces(ring_of(r, r->witness), &r->id_count);
    for (uint32_t k = 0; k < r->id_count; k++) {
        r->ids[k] = spaces[k].id;
        r->names[k] = spaces[k].name[0];
    }
    for (unsigned i = 0; i < d->joined; i++) {
        disaster_machine *m = &d->machines[i];

        m->intact = ring_of(r, i) && (i == r->witness || disaster_draw(d, 4) >= share);
        r->victims += !m->intact && has_share(r, i);
        if (!m->intact || reach == STOPPED)
            disaster_stop(d, i);
    }
    for (unsigned i = 0; reach == CUT_OFF && i < d->joined; i++)
        for (unsigned k = 0; k < d->joined; k++)
            kv_sim_cut(d->sim, i, k, d->machines[i].intact != d->machines[k].intact);
    open_client(d);
    kv_sim_run(d->sim, disaster_draw(d, 3) * 40 * SECOND);
}

static void start_backups(run *r)
{
    disaster *d = &r->d;
    bool seeds = disaster_draw(d, 4) > 0, together = disaster_draw(d, 2);
    unsigned restored = disaster_draw(d, 3), starts = disaster_draw(d, 5) ? 9 : 0;

    r->informed = starts == 0 || (r->informed && seeds);
    for (unsigned i = 0; i < d->joined; i++) {
        disaster_machine *m = &d->machines[i];

        if (m->intact || !m->backup || disaster_draw(d, 10) >= starts)
            continue;
        DISASTER_OK(d, m->backup == DISASTER_SNAPSHOT
                           ? kv_sim_copy_disk(d->sim, DISASTER_NODES + i, i)
                           : kv_sim_restore(d->sim, DISASTER_NODES + i, "backup", i));
        if (disaster_draw(d, 4) == 0) {
            m->address[0] = 'x';
            DISASTER_OK(d, kv_sim_move(d->sim, i, m->address));
        }
        m->has_seeds = seeds;
        m->flags = disaster_draw(d, 2) < restored ? KV_RESTORED : 0;
        r->restored = r->restored || m->flags;
        r->totals->starts++;
        disaster_start(d, i);
        if (!together)
            work(r, m->db, DISASTER_KEYS + i);
    }
    for (unsigned i = 0; i < d->joined; i++)
        if (!d->machines[i].intact && d->machines[i].db)
            work(r, d->machines[i].db, DISASTER_KEYS + i);
}

static void print_line(void *user, int level, const char *line)
{
    (void)user;
    (void)level;
    fprintf(stderr, "%s\n", line);
}

static void run_seed(uint64_t seed, totals *t)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    run r = {.d.seed = seed, .totals = t};
    disaster *d = &r.d;
    enum reach reach;

    kvt_rng_init(&d->rng, seed);
    o.seed = seed;
    o.machines = DISASTER_CLIENT + 1;
    o.partitions_log2 = 8;
    o.log = kvt_env_u64("LOG", 0) ? print_line : NULL;
    DISASTER_OK(d, kv_sim_new(&o, &d->sim));
    swarm_keys_begin(seed);
    disaster_past(d);
    reach = (enum reach)(disaster_draw(d, 4) % 3);
    r.informed = reach == REACHED;
    lose_disks(&r, reach);
    start_backups(&r);
    supervise(&r, disaster_draw(d, 3));
    kv_sim_heal(d->sim);
    for (unsigned i = 0; i < d->joined; i++)
        if (d->machines[i].intact && !d->machines[i].db)
            disaster_start(d, i);
    supervise(&r, 4);
    kv_sim_run(d->sim, 80 * SECOND);
    judge_trails(&r);
    judge_forks(&r);
    for (unsigned i = 0; i < d->joined; i++)
        if (ring_of(&r, i))
            judge_keyspaces(&r, d->machines[i].db);
    judge_keyspaces(&r, d->client);
    if (r.informed && r.victims < d->n)
        judge_keys(&r, give_up_the_dead(&r) ? KV_QUORUM : 1);
    else if (r.informed)
        (void)give_up_the_dead(&r);
    judge_intact(&r);
    t->seeds++;
    t->informed += r.informed;
    DISASTER_OK(d, kv_close(d->client));
    for (unsigned i = 0; i < d->joined; i++)
        disaster_stop(d, i);
    kv_sim_free(d->sim);
    kvt_secrecy_end();
}

static void run_half(uint64_t half)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, KVT_SCALED(40u));
    totals t = {0};

    for (uint64_t seed = first; seed < first + seeds; seed++)
        if (seed % 2 == half)
            run_seed(seed, &t);
    fprintf(stderr, "disasters: %u seeds, %u informed, %u with a fork; %u starts, %u keys\n",
            t.seeds, t.informed, t.forks, t.starts, t.keys);
    cr_assert(t.seeds < 300 || (t.forks > 0 && t.keys > 0), "the swarm has judged too little");
}

Test(swarm, even_disasters)
{
    run_half(0);
}

Test(swarm, odd_disasters)
{
    run_half(1);
}

/* Of three members, m0 is lost, and m1 starts from a backup that lacks the last ring documents. It
 * asks to join until m2 goes on alone, while messages of m2's old session are still in flight. */
static void go_on_beside_a_copy(uint64_t wait_ns)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    run r = {.d = {.seed = kvt_env_u64("SEED", 1), .n = 3, .joined = 3}, .witness = 2};
    disaster *d = &r.d;
    uint64_t lost[2];

    o.seed = d->seed;
    o.machines = DISASTER_CLIENT + 1;
    DISASTER_OK(d, kv_sim_new(&o, &d->sim));
    kvt_rng_init(&d->rng, d->seed);
    swarm_keys_begin(d->seed);
    for (unsigned i = 0; i < d->joined; i++)
        (void)snprintf(d->machines[i].address, sizeof d->machines[i].address, "m%u", i % 10);
    for (unsigned i = 0; i < d->joined; i++) {
        d->machines[i].has_seeds = i > 0;
        disaster_start(d, i);
    }
    kv_sim_run(d->sim, 30 * SECOND);
    DISASTER_OK(d, kv_checkpoint(d->machines[1].db, "backup"));
    DISASTER_OK(d, kv_sim_copy_disk(d->sim, 1, DISASTER_NODES + 1));
    while (d->spaces < DISASTER_SPACES)
        DISASTER_OK(d, kv_close(disaster_space(d->machines[2].db, d->spaces++)));
    for (unsigned i = 0; i < 2; i++) {
        lost[i] = kvi_node_id(disaster_node(d->machines[i].db));
        disaster_stop(d, i);
    }
    far.delay_min_ns = far.delay_max_ns = 100 * KVI_MS_NS;
    DISASTER_OK(d, kv_sim_set_network(d->sim, &far));
    DISASTER_OK(d, kv_sim_restore(d->sim, DISASTER_NODES + 1, "backup", 1));
    disaster_start(d, 1);
    kv_sim_run(d->sim, 30 * SECOND);
    for (unsigned i = 0; i < 2; i++)
        cr_assert_eq(kv_ring_lose(d->machines[2].db, lost[i], NULL), KV_EUNAVAILABLE);
    kv_sim_run(d->sim, wait_ns);
    disaster_stop(d, 2);
    d->machines[2].flags = KV_RESTORED;
    disaster_start(d, 2);
    kv_sim_run(d->sim, 10 * SECOND);
    judge_members(&r);
    for (unsigned i = 0; i < d->joined; i++)
        disaster_stop(d, i);
    kv_sim_free(d->sim);
    kvt_secrecy_end();
}

Test(swarm, survivor_admits_no_copy_whenever_it_goes_on)
{
    for (uint64_t wait_ns = 0; wait_ns < 5 * SECOND; wait_ns += 100 * KVI_MS_NS)
        go_on_beside_a_copy(wait_ns);
}
