/*
 * The cluster and the run of a calm seed; see the header.
 */
#include "sim/cluster/swarm/calm.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/replica/stored/register.h"
#include "cluster/tombstones/gc_scan.h"
#include "cluster/wire/envelope.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/sim_builder.h"

#define MS               KVI_MS_NS
#define SECOND           (1000 * MS)
#define SEEDS            KVT_SCALED(24u)
#define WORTH            6u /* seeds of the swarm for one calm seed */
#define COUNTING         4u /* machines that add to the counter */
#define COUNT_BURSTS     5u
#define LONG_REQUESTS    4000u /* at most, in a long burst: refusals take little time */
#define WATCHED_WORKERS  12u
#define WATCHED_REQUESTS 60u

/* Returns 1 to 2^log2_most. All magnitudes are equally likely. */
static unsigned draw_scale(calm_run *c, unsigned log2_most)
{
    unsigned most = 1u << calm_draw(c, log2_most + 1);

    return most - calm_draw(c, (most + 1) / 2);
}

/* --- the plan --------------------------------------------------------------------------------- */

static void draw_spaces(calm_run *c, bool crowd)
{
    c->spaces = crowd ? 1 : 1 + calm_draw(c, 3);
    if (!crowd && calm_draw(c, 6) == 0)
        c->spaces = 1 + calm_draw(c, CALM_SPACES_MAX);
    for (unsigned i = 0; i < c->spaces; i++) {
        unsigned kind = calm_draw(c, CALM_KINDS + 1);

        c->kinds[i] = crowd || kind >= CALM_KINDS ? CALM_STRONG : (enum calm_kind)kind;
        c->uses[i] = (enum calm_use)calm_draw(c, c->workers > 8 ? CALM_ANY : CALM_USES);
    }
}

static void draw_plan(calm_run *c, bool crowd)
{
    unsigned clients, first;

    c->nodes = calm_draw(c, 2) ? 3 : 1 + calm_draw(c, CALM_NODES_MAX);
    c->workers = calm_draw(c, 2) ? draw_scale(c, 6) : 1 + calm_draw(c, 64);
    if (crowd)
        c->workers = CALM_WORKERS_MAX - calm_draw(c, 3) * CALM_WORKERS_MAX / 4;
    clients = crowd || calm_draw(c, 3) == 0 ? c->workers : draw_scale(c, 4) - 1;
    c->machines = c->nodes + clients;
    first = clients > 0 && calm_draw(c, 2) ? c->nodes : 0; /* the first machine with workers */
    for (unsigned i = 0; i < c->workers; i++)
        c->worker[i] = (calm_worker){.run = c, .machine = first + i % (c->machines - first)};
    draw_spaces(c, crowd);
    c->keys = crowd || calm_draw(c, 3) == 0 ? 1 : draw_scale(c, 6);
    c->tagged = calm_draw(c, 2);
    c->value_len = calm_draw(c, 4) ? 0 : calm_draw(c, CALM_VALUE_MAX);
    c->get_percent = calm_draw(c, 4) * 20;
    c->delete_percent = calm_draw(c, 4) * 10;
}

/* --- the cluster ------------------------------------------------------------------------------ */

static kv_policy policy_of(calm_run *c, unsigned space)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.n = (uint8_t)(calm_draw(c, 4) ? 3 : 1 + calm_draw(c, 5));
    if (space == 0) /* a new cluster waits for that many nodes */
        policy.n = (uint8_t)kvi_min_size(policy.n, c->nodes);
    if (c->kinds[space] == CALM_STRONG)
        policy.mode = KV_STRONG;
    if (c->kinds[space] == CALM_LWW)
        policy.conflict = KV_LAST_WRITE_WINS;
    return policy;
}

bool calm_succeeds(calm_run *c, int err, const char *call)
{
    if (err)
        calm_fail(&c->judge, "without a fault, %s is %s: %s", call, kv_strerror(err),
                  kv_error_detail());
    return err == KV_OK;
}

static bool open_stores(calm_run *c, uint8_t durability)
{
    const kv_policy policy = policy_of(c, 0);
    kvt_setup setup = {.nodes = c->nodes, .creator_asks = true, .options.policy = &policy};

    for (unsigned i = 0; i < c->machines; i++) {
        setup.options.durability = i < c->nodes ? durability : KV_DEFAULT;
        if (!calm_succeeds(c, kvt_sim_open(c->sim, setup, i, &c->db[i][0]), "kv_open()"))
            return false;
        if (i + 1 == c->nodes)
            kv_sim_run(c->sim, 10 * SECOND);
    }
    kv_sim_run(c->sim, 3 * SECOND);
    return true;
}

static bool open_spaces(calm_run *c)
{
    for (unsigned space = 1; space < c->spaces; space++) {
        kv_policy policy = policy_of(c, space);
        char name[16];

        (void)snprintf(name, sizeof name, "s%u", space);
        for (unsigned i = 0; i < c->machines; i++)
            if (!calm_succeeds(c, kv_space(c->db[i][0], name, &policy, &c->db[i][space]),
                               "kv_space()"))
                return false;
    }
    return true;
}

/* Keeps the values within the limit of "Overload" in kv_cluster(7): a link carries one request of
 * each machine in a second. A request carries all siblings of its key, one for each writer. */
static void shorten_siblings(calm_run *c, uint64_t rate)
{
    uint64_t senders = kvi_min_u64(c->workers, c->machines);
    uint64_t siblings = kvi_max_u64(1, c->workers / (c->spaces * c->keys));

    for (unsigned i = 0; i < c->spaces; i++)
        if (c->kinds[i] == CALM_SIBLINGS)
            c->value_len = (unsigned)kvi_min_u64(c->value_len, rate / (senders * siblings));
}

/* The shape applies from the start, so that no round trip grows suddenly. */
static void stretch_links(calm_run *c)
{
    kvi_sim_link_shape links = {.far_ns = (1 + calm_draw(c, 125)) * MS, .queue_bytes = 1u << 20};

    if (calm_draw(c, 2)) {
        links.rate = 100000u << calm_draw(c, 4);
        shorten_siblings(c, links.rate);
    }
    cr_assert_eq(kvi_sim_links_shape(&c->sim->net.links, &links), KV_OK);
    c->judge.far = true;
    c->judge.past_limit = c->workers > CALM_STRONG_WRITERS; /* only a crowd has more */
}

void calm_print_event(void *user, int level, const char *line)
{
    const calm_run *c = user;

    if (level <= KV_LOG_INFO || strstr(line, "request id="))
        fprintf(stderr, "%.3f %s\n", (double)kv_sim_now(c->sim) / 1e9, line);
}

static void begin(calm_run *c, uint64_t seed)
{
    static const uint64_t DELAYS_NS[] = {MS / 10, MS, MS, 3 * MS};
    bool crowd = seed % CALM_CROWD_EVERY == 0;
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    kvt_rng_init(&c->rng, seed);
    calm_judge_init(&c->judge);
    draw_plan(c, crowd);
    network.delay_max_ns = DELAYS_NS[calm_draw(c, crowd ? 3 : 4)];
    network.delay_min_ns = network.delay_max_ns / 5;
    o.seed = seed;
    o.machines = c->machines;
    o.partitions_log2 = 7;
    o.network = &network;
    o.log = getenv("LOG") ? calm_print_event : NULL;
    o.user = c;
    cr_assert_eq(kv_sim_new(&o, &c->sim), KV_OK);
    if (seed % CALM_FAR_EVERY == 0)
        stretch_links(c);
}

void calm_close(calm_run *c, unsigned machine)
{
    for (unsigned space = c->spaces; space-- > 0;) {
        (void)calm_succeeds(c, kv_close(c->db[machine][space]), "kv_close()");
        c->db[machine][space] = NULL;
    }
}

void calm_deinit(calm_run *c)
{
    for (unsigned i = c->machines; i-- > 0;)
        calm_close(c, i);
    kv_sim_free(c->sim);
    for (unsigned i = 0; i < c->workers; i++)
        free(c->worker[i].context);
    calm_judge_deinit(&c->judge);
}

/* --- the run ---------------------------------------------------------------------------------- */

/* Runs until all requests have ended. Now and then a machine makes a blocking call meanwhile. */
static void drain(calm_run *c)
{
    while (c->running > 0) {
        unsigned what = c->left > 0 ? calm_draw(c, 50) : 2;
        unsigned machine = calm_draw(c, c->machines);

        if (kv_sim_now(c->sim) >= c->end_ns)
            c->left = 0;
        if (what == 0)
            calm_batch(c, machine, calm_draw(c, c->spaces));
        if (what == 1)
            calm_scan(c, machine, calm_draw(c, c->spaces));
        kv_sim_run(c->sim, MS);
    }
}

/* A long burst goes on until a request that is passed over again and again has timed out. */
static void ask_at_once(calm_run *c, bool is_long)
{
    c->left = is_long ? LONG_REQUESTS : c->workers + calm_draw(c, 300);
    c->end_ns = kv_sim_now(c->sim) + KV_TIMEOUT_DEFAULT_MS * MS;
    for (unsigned i = 0; i < c->workers; i++)
        calm_ask(&c->worker[i]);
    drain(c);
}

static void ask_in_turn(calm_run *c)
{
    unsigned count = c->workers + 20 + calm_draw(c, c->workers);
    uint64_t pause_ns = calm_draw(c, 2) ? 0 : calm_draw(c, 20000) * MS / count;

    c->left = 0;
    for (unsigned i = 0; i < count && !c->judge.why[0]; i++) {
        calm_ask(&c->worker[i % c->workers]);
        drain(c);
        kv_sim_run(c->sim, pause_ns);
    }
}

static void notice_collection(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    calm_run *c = user;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)from;
    (void)to;
    if (kvi_wire_open(envelope, &header, &reader) == KV_OK)
        while (kvi_wire_next(&reader, &m) == KV_OK)
            c->collects = c->collects || m.kind == KVI_WIRE_COLLECT;
}

static bool collects(void *user)
{
    return ((const calm_run *)user)->collects;
}

/* Runs until a node begins to collect the tombstones of the last burst, if there are any. */
static void await_collection(calm_run *c)
{
    kv_sim_run(c->sim, KVI_GC_GRACE_MS * MS - SECOND);
    c->collects = false;
    kvi_sim_net_tap(&c->sim->net, notice_collection, c);
    kvi_sim_world_run(&c->sim->world, kv_sim_now(c->sim) + 2 * KVI_GC_SCAN_PAUSE_NS, collects, c);
    kvi_sim_net_tap(&c->sim->net, NULL, NULL);
}

/* Pauses for no time, or until histories are shortened, or until a collection begins. */
static void rest(calm_run *c)
{
    unsigned what = calm_draw(c, 6);

    if (what < 2 && c->machines <= 10 && c->delete_percent > 0)
        await_collection(c);
    else if (what < 4)
        kv_sim_run(c->sim, calm_draw(c, 2 * KVI_REGISTER_KEEP_MS) * MS);
}

static void ask_while_watched(calm_run *c)
{
    calm_watches_begin(c);
    kv_sim_run(c->sim, calm_draw(c, 2) * SECOND);
    c->left = calm_draw(c, WATCHED_REQUESTS);
    c->end_ns = kv_sim_now(c->sim) + KV_TIMEOUT_DEFAULT_MS * MS;
    for (unsigned i = 0; i < c->workers && i < WATCHED_WORKERS; i++)
        calm_ask(&c->worker[i]);
    drain(c);
    calm_watches_end(c);
}

static void play(calm_run *c, bool is_long)
{
    unsigned bursts = 2 + calm_draw(c, 3);

    for (unsigned i = 0; i < bursts && !c->judge.why[0]; i++) {
        if (i > 0)
            rest(c);
        if (i == 0 && is_long)
            ask_at_once(c, true);
        else if (calm_draw(c, 3) == 0)
            ask_in_turn(c);
        else
            ask_at_once(c, false);
    }
    for (unsigned space = 0; space < c->spaces; space++)
        calm_scan(c, calm_draw(c, c->machines), space);
    if (!c->judge.why[0])
        ask_while_watched(c);
    calm_check(&c->judge);
}

static void judge_counter(calm_run *c)
{
    const char *wrong = swarm_counters_check(&c->counters);

    if (wrong)
        calm_fail(&c->judge, "%s", wrong);
    for (unsigned i = 0; i < c->counters.count; i++) {
        int err = c->counters.additions[i].err;

        if (err && !(c->judge.far && (err == KV_EBUSY || err == KV_EUNAVAILABLE)))
            calm_fail(&c->judge, "without a fault, an addition is %s", kv_strerror(err));
    }
    if (c->counters.sums == 0)
        calm_fail(&c->judge, "without a fault, no addition succeeds");
}

/* Lets nodes and clients add to a counter. */
static void count(calm_run *c, uint64_t seed)
{
    unsigned machines = (unsigned)kvi_min_size(c->machines, COUNTING), opened = 0;
    kv_policy policy = KV_POLICY_INIT;
    kv *const *spaces[COUNTING];
    kv *handles[COUNTING];

    swarm_counters_init(&c->counters, seed);
    c->counters.calm = true;
    policy.mode = KV_STRONG;
    for (; opened < machines; opened++) {
        kv *db = c->db[opened * c->machines / machines][0];

        spaces[opened] = &handles[opened];
        if (!calm_succeeds(c, kv_space(db, "counters", &policy, &handles[opened]), "kv_space()"))
            break;
    }
    for (unsigned i = 0; opened == machines && i < COUNT_BURSTS; i++) {
        swarm_counters_ask(&c->counters, spaces, machines);
        while (c->counters.running > 0)
            kv_sim_run(c->sim, MS);
    }
    judge_counter(c);
    while (opened > 0)
        (void)calm_succeeds(c, kv_close(handles[--opened]), "kv_close()");
}

/* Returns true if the seed has no violation. */
static bool run_seed(uint64_t seed, uint64_t *requests)
{
    /* The durability of the nodes. */
    uint8_t durability = seed % 10 == 7 ? KV_MEMORY : seed % 10 == 9 ? KV_OS : KV_DISK;
    calm_run *c = calloc(1, sizeof *c);
    bool good;

    cr_assert_not_null(c);
    begin(c, seed);
    if (open_stores(c, durability) && open_spaces(c))
        play(c, seed % CALM_LONG_EVERY == 0);
    if (!c->judge.why[0])
        count(c, seed);
    *requests += c->judge.count + c->counters.count;
    calm_deinit(c);
    good = !c->judge.why[0];
    if (!good)
        fprintf(
            stderr,
            "swarm: SEED=%llu calm (%u nodes, %u clients, %u workers, %u keyspaces of %u keys): "
            "%s\nswarm: again: make sim SEEDS=1 SEED=%llu\n",
            (unsigned long long)seed, c->nodes, c->machines - c->nodes, c->workers, c->spaces,
            c->keys, c->judge.why, (unsigned long long)seed);
    free(c);
    return good;
}

void calm_run_seeds(void)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), requests = 0;
    uint64_t failed = 0, failed_max = kvt_env_u64("FAILURES", 5), seed = first;

    for (; seed < first + seeds && failed < failed_max; seed++)
        failed += !run_seed(seed, &requests);
    fprintf(stderr, "swarm: %llu calm seeds, %llu requests judged\n",
            (unsigned long long)(seed - first), (unsigned long long)requests);
    cr_assert_eq(failed, 0, "%llu calm seeds failed", (unsigned long long)failed);
}
