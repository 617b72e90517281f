/*
 * Hostile holders of a credential: no role can do what only a stronger one may (KV_ROLE_…).
 *
 * The lists in this file say what each role may send. They are not made from the table of
 * wire/kinds.h. The effects are judged without any list, by digests of the ring documents, the
 * members' states and the data.
 *
 * SEED: the first seed. SEEDS / 10 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/identity/watermarks.h"
#include "cluster/node/impl.h"
#include "sim/cluster/hostile/lies.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/hash.h"
#include "unit/cluster/wire/messages.h"

#define NODES    3u
#define OUTSIDER NODES /* the machine of a client, or of a node that would join */
#define STRANGER "m3"  /* its address: a node ends the session of a client that it cannot reach */
#define SECOND   KVI_SECOND_NS
#define CALM_NS  (4 * SECOND + 2 * KVI_WATERMARKS_SAVE_NS)
#define WORTH    10u
#define DRAWS    4u /* messages of each kind in each guise */

typedef struct fixture {
    kv_sim *sim;
    kv *db[NODES + 1];
    uint32_t strong; /* the id of the strong keyspace, which an admin's message may have dropped */
    kvi_mem mem;
    kvt_messages draw;
    kvi_buf envelope, outer;
} fixture;

static fixture w;

/* --- the cluster ------------------------------------------------------------------------------ */

static kvi_node *node_at(unsigned machine)
{
    return w.db[machine]->store->node;
}

static int open_at(unsigned machine, uint32_t flags)
{
    const kvt_setup setup = {.creator_asks = true, .options = {.flags = flags, .timeout_ms = 1000}};

    return kvt_sim_open(w.sim, setup, machine, &w.db[machine]);
}

static void begin(uint64_t seed)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *strong;

    memset(&w, 0, sizeof w);
    kvi_mem_init(&w.mem, NULL);
    kvt_messages_init(&w.draw, &w.mem, seed);
    kvi_buf_init(&w.envelope, &w.mem);
    kvi_buf_init(&w.outer, &w.mem);
    w.sim = kvt_sim_new(seed, NODES + 1, 0);
    for (unsigned i = 0; i < NODES; i++)
        OK(open_at(i, 0));
    kv_sim_run(w.sim, 10 * SECOND);
    policy.mode = KV_STRONG;
    OK(kv_space(w.db[0], "strong", &policy, &strong));
    OK(kv_put(strong, "k", 1, "v", 1, NULL, NULL));
    OK(kv_close(strong));
    w.strong = kvi_ring_space_named(node_at(0)->cluster.ring, "strong")->id;
    OK(kv_put(w.db[0], "k", 1, "v", 1, NULL, NULL));
    kv_sim_run(w.sim, CALM_NS);
}

static void end(void)
{
    kvt_sim_end(w.sim, w.db, NODES + 1);
    kvi_buf_deinit(&w.envelope);
    kvi_buf_deinit(&w.outer);
    kvt_messages_deinit(&w.draw);
}

/** Returns a digest of all that the role must not change. */
static uint64_t digest_for(int role)
{
    uint64_t digest = 0;

    for (unsigned i = 0; i < NODES; i++) {
        const kvi_node *n = node_at(i);
        uint32_t count;
        const kvi_ring_member *members = kvi_ring_members(n->cluster.ring, &count);

        digest = kvi_mix64(digest ^ count);
        for (uint32_t k = 0; role != KV_ROLE_ADMIN && k < count; k++)
            digest = kvi_mix64(digest ^ members[k].weight ^ (uint64_t)members[k].lost << 32 ^
                               (uint64_t)kvi_node_member_state(n, members[k].node_id) << 40);
        if (role != KV_ROLE_ADMIN)
            digest = kvi_mix64(digest ^ (kvi_ring_space_named(n->cluster.ring, "strong") != NULL) ^
                               (uint64_t)(n->remote.tasks != NULL) << 1 ^
                               (uint64_t)(kvi_ring_target(n->cluster.ring) != NULL) << 2);
        if (role == KV_ROLE_READER)
            digest = kvi_mix64(digest ^ kvi_node_digest(n) ^ n->cluster.ballots.highest) +
                     hostile_digest_of_engine(w.db[i]->store->lsm);
    }
    return digest;
}

static uint64_t denied(void)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < NODES; i++)
        sum += node_at(i)->local.counters.denied;
    return sum;
}

/* --- each role tries each kind ---------------------------------------------------------------- */

/** Returns the weakest role that may send the message. */
static int weakest_for(const kvi_wire_message *m)
{
    static const enum kvi_wire_kind reader[] = {
        KVI_WIRE_OUTCOMES,       KVI_WIRE_SESSION,     KVI_WIRE_RING_ASK, KVI_WIRE_READ,
        KVI_WIRE_SCAN,           KVI_WIRE_SURVEY,      KVI_WIRE_FEATURES, KVI_WIRE_IDENTIFY,
        KVI_WIRE_RECEIPT,        KVI_WIRE_FRAGMENT,    KVI_WIRE_INQUIRY,  KVI_WIRE_FRAGMENT_ACK,
        KVI_WIRE_PROGRESS_ASK,   KVI_WIRE_PROXY_GET,   KVI_WIRE_WATCH,    KVI_WIRE_HISTORY,
        KVI_WIRE_REVERSE_SURVEY, KVI_WIRE_CHANNEL_CALL};
    static const enum kvi_wire_kind writer[] = {KVI_WIRE_APPLY, KVI_WIRE_PREPARE};

    for (size_t i = 0; i < sizeof reader / sizeof *reader; i++)
        if (m->kind == reader[i])
            return KV_ROLE_READER;
    for (size_t i = 0; i < sizeof writer / sizeof *writer; i++)
        if (m->kind == writer[i])
            return KV_ROLE_WRITER;
    if (m->kind == KVI_WIRE_REGISTER)
        return m->u.reg.what == KVI_WIRE_REGISTER_READ ? KV_ROLE_READER : KV_ROLE_WRITER;
    if (m->kind == KVI_WIRE_CHANGE)
        return m->u.change.what == KVI_WIRE_CHANGE_DROP_SPACE ? KV_ROLE_ADMIN : KV_ROLE_READER;
    if (m->kind == KVI_WIRE_CLOCK)
        return m->u.clock.answer ? KV_ROLE_NODE : KV_ROLE_READER;
    return m->kind == KVI_WIRE_PLAN || m->kind == KVI_WIRE_TASK ? KV_ROLE_ADMIN : KV_ROLE_NODE;
}

enum guise {
    CLIENT,    /* with a session */
    FRAGMENTS, /* a client whose envelope has two fragments */
    APPLICANT, /* of no cluster */
    MEMBER,    /* with the id, the session and the address of a member */
    NEWER,     /* an unknown node with a newer ring document */
    GUISES
};

static kvi_wire_header header_for(enum guise guise, unsigned to)
{
    const kvi_cluster *c = &node_at(to)->cluster, *other = &node_at((to + 1) % NODES)->cluster;
    kvi_wire_header h = {.from_node = 7, .from_session_id = 7, .epoch = kvi_ring_epoch(c->ring)};

    if (guise != APPLICANT)
        memcpy(h.uuid, kvi_ring_uuid(c->ring), sizeof h.uuid);
    if (guise == MEMBER) {
        h.from_node = other->self;
        h.from_session_id = other->session_id;
    } else if (guise == NEWER) {
        h.from_node = 8;
        h.epoch++;
    }
    return h;
}

static void enclose(kvi_buf *out, const kvi_wire_header *h, bool session, const kvi_wire_message *m)
{
    const kvi_wire_message first = {.kind = KVI_WIRE_SESSION,
                                    .u.session = {.address = {STRANGER, 2}, .next = 1}};

    OK(kvi_wire_begin(out, h));
    if (session)
        OK(kvi_wire_add(out, &first));
    OK(kvi_wire_add(out, m));
    kvi_wire_finish(out);
}

static void inject(int role, const char *from, unsigned to, const kvi_buf *envelope)
{
    w.sim->net.injected_role = (uint8_t)role;
    OK(kvi_sim_net_inject(&w.sim->net, from, to, envelope->data, envelope->len));
    kv_sim_run(w.sim, 10 * KVI_MS_NS);
}

/** Sends one of the two halves of w.envelope. */
static void inject_half(int role, unsigned to, uint64_t id, uint32_t index)
{
    kvi_wire_header h = header_for(CLIENT, to);
    kvi_wire_message m = {.kind = KVI_WIRE_FRAGMENT};
    uint32_t at = 0, len = 0;

    cr_assert(kvi_wire_fragment_range(index, 2, (uint32_t)w.envelope.len, &at, &len));
    m.u.fragment = (kvi_wire_fragment){id, index, 2, (uint32_t)w.envelope.len,
                                       kvi_slice_of(w.envelope.data + at, len)};
    enclose(&w.outer, &h, true, &m);
    inject(role, STRANGER, to, &w.outer);
}

static void try_message(int role, enum guise guise, const kvi_wire_message *m)
{
    unsigned to = (unsigned)kvt_rng_below(&w.draw.rng, NODES);
    kvi_wire_header h = header_for(guise, to);
    uint64_t before = denied(), id = kvt_rng_next(&w.draw.rng);
    char member[8];

    (void)snprintf(member, sizeof member, "m%u", (to + 1) % NODES);
    enclose(&w.envelope, &h, guise == CLIENT || guise == FRAGMENTS, m);
    if (guise == FRAGMENTS) {
        inject_half(role, to, id, 0);
        inject_half(role, to, id, 1);
    } else {
        inject(role, guise == MEMBER ? member : STRANGER, to, &w.envelope);
    }
    if (guise != NEWER) /* the envelope of an unknown node is not read */
        cr_assert_eq(denied() - before, guise == MEMBER || role > weakest_for(m),
                     "role %d, guise %d, %s: denied %llu times", role, (int)guise,
                     kvi_wire_kind_name(m->kind), (unsigned long long)(denied() - before));
}

/** Draws a message. Half of those that name a key name one that exists. */
static kvi_wire_message draw_message(enum kvi_wire_kind kind)
{
    const kvi_ring *ring = node_at(0)->cluster.ring;
    kvi_wire_message m = kvt_message(&w.draw, kind);
    const kvi_slice key = {"k", 1};

    if (kind == KVI_WIRE_FEATURES) /* or the session would be refused as too old */
        m.u.features.features |= KVI_FEATURES;
    if (kvt_rng_below(&w.draw.rng, 2))
        return m;
    if (kind == KVI_WIRE_WATCH) { /* the message asks for a new stream */
        m.u.watch.stream = 0;
        m.u.watch.ends = false;
    } else if (kind == KVI_WIRE_REGISTER) {
        m.u.reg.space = w.strong;
        m.u.reg.key = key;
        m.u.reg.token = kvi_ring_token(ring, key);
        m.u.reg.epoch = kvi_ring_epoch(ring);
    } else if (kind == KVI_WIRE_PROXY_GET) {
        m.u.proxy_get.space = w.strong;
        m.u.proxy_get.key = key;
    }
    return m;
}

static void try_all_kinds(uint64_t seed, int role)
{
    uint64_t before;

    begin(seed);
    before = digest_for(role);
    for (size_t k = 0; k < KVT_KIND_COUNT; k++) {
        for (unsigned i = 0; i < DRAWS * GUISES; i++) {
            kvi_wire_message m = draw_message(KVT_KINDS[k]);

            try_message(role, (enum guise)(i % GUISES), &m);
        }
        cr_assert_eq(digest_for(role), before, "SEED=%llu: role %d has changed something by %s",
                     (unsigned long long)seed, role, kvi_wire_kind_name(KVT_KINDS[k]));
    }
    kv_sim_run(w.sim, CALM_NS);
    cr_assert_eq(digest_for(role), before, "SEED=%llu: role %d has changed something",
                 (unsigned long long)seed, role);
    end();
}

Test(hostile_roles, each_role_tries_each_kind)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 1);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        for (int role = KV_ROLE_ADMIN; role <= KV_ROLE_READER; role++)
            try_all_kinds(seed, role);
}

Test(hostile_roles, a_reader_cannot_add_to_the_fragments_of_an_admin)
{
    kvi_wire_message drop = {.kind = KVI_WIRE_CHANGE};
    kvi_wire_header h;

    begin(1);
    h = header_for(CLIENT, 0);
    drop.u.change.id = 1;
    drop.u.change.what = KVI_WIRE_CHANGE_DROP_SPACE;
    drop.u.change.space = w.strong;
    enclose(&w.envelope, &h, true, &drop);
    inject_half(KV_ROLE_READER, 0, 1, 1);
    inject_half(KV_ROLE_ADMIN, 0, 1, 0);
    kv_sim_run(w.sim, SECOND);
    cr_assert_not_null(kvi_ring_space_named(node_at(0)->cluster.ring, "strong"));
    inject_half(KV_ROLE_ADMIN, 0, 1, 1);
    kv_sim_run(w.sim, SECOND);
    cr_assert_null(kvi_ring_space_named(node_at(0)->cluster.ring, "strong"));
    end();
}

/* --- real stores ------------------------------------------------------------------------------ */

/** Requires success if the role is strong enough. Otherwise an honest store names the role, and a
 *  store that ignores its role gets no answer. */
static void expect(int err, int role, int needed, bool honest, const char *call)
{
    if (role <= needed)
        cr_assert_eq(err, KV_OK, "role %d: %s: %s", role, call, kv_error_detail());
    else if (honest)
        cr_assert(err == KV_EACCES && strstr(kv_error_detail(), "role"), "role %d: %s: %s (%s)",
                  role, call, kv_strerror(err), kv_error_detail());
    else
        cr_assert_neq(err, KV_OK, "role %d: %s succeeds", role, call);
}

#define EXPECT(needed, call) expect((call), role, KV_ROLE_##needed, honest, #call)

/** A replica reports a write at once. A watch that had to poll would take a second. */
static void use_watch(kv *space, int role, bool honest, const char *name)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_result result = KV_RESULT_INIT;
    kv_watch *watch;
    kv *written = w.db[0];

    if (name)
        OK(kv_space(w.db[0], name, NULL, &written));
    o.key = (kv_slice){"watched", 7};
    EXPECT(READER, kv_watch_open(space, &o, &watch));
    EXPECT(READER, kv_watch_next(watch, 100, &result));
    OK(kv_put(written, "watched", 7, "v", 1, NULL, NULL));
    EXPECT(READER, kv_watch_next(watch, 25, &result));
    cr_assert_eq(result.event, KV_EVENT_VALUE);
    kv_watch_close(watch);
    kv_result_free(&result);
    if (name)
        OK(kv_close(written));
}

Test(hostile_roles, a_reader_may_watch)
{
    kv *space;

    begin(1);
    OK(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_READER));
    OK(open_at(OUTSIDER, KV_CLIENT));
    OK(kv_space(w.db[OUTSIDER], "strong", NULL, &space));
    use_watch(w.db[OUTSIDER], KV_ROLE_READER, true, NULL);
    use_watch(space, KV_ROLE_READER, true, "strong");
    cr_assert_eq(denied(), 0);
    OK(kv_close(space));
    end();
}

static void use_keys(kv *space, int role, bool honest)
{
    kv_result result = KV_RESULT_INIT;
    kv_entry entry = KV_ENTRY_INIT;
    size_t count = 0;
    kv_iter *it;

    EXPECT(READER, kv_get(space, "k", 1, NULL, &result));
    kv_result_free(&result);
    EXPECT(READER, kv_iter_open(space, NULL, &it));
    EXPECT(READER, kv_iter_next(it, &entry));
    kv_iter_close(it);
    EXPECT(READER, kv_explain(space, "k", 1, NULL, NULL, &count));
    EXPECT(WRITER, kv_put(space, "new", 3, "v", 1, NULL, NULL));
    EXPECT(WRITER, kv_delete(space, "k", 1, NULL, NULL));
}

static void use_cluster(kv *db, int role, bool honest)
{
    uint64_t node = kvi_node_id(node_at(NODES - 1));
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_health health = KV_HEALTH_INIT;
    kv_plan plan = KV_PLAN_INIT;

    EXPECT(READER, kv_cluster_health(db, NULL, &health, NULL, NULL));
    cr_assert_eq(health.problems, 0, "%s", health.why);
    EXPECT(READER, kv_node_stats(db, node, NULL, &stats));
    EXPECT(READER, kv_ring_progress(db, NULL, &status));
    EXPECT(ADMIN, kv_node_verify(db, node, NULL, NULL));
    EXPECT(ADMIN, kv_node_compact(db, node, NULL, NULL));
    EXPECT(ADMIN, kv_space_drop(db, "strong"));
    change.what = KV_RING_WEIGHT;
    change.node = node;
    change.weight = 50;
    plan.changes = &change;
    plan.change_count = 1;
    EXPECT(READER, kv_ring_plan(db, &plan, NULL));
    EXPECT(ADMIN, kv_ring_commit(db, &plan, NULL));
}

/** Makes the calls of all roles. honest false: the store takes itself for a node, but its transport
 *  has the weaker credential. */
static void make_all_calls(int role, bool honest)
{
    uint64_t before;
    kv *db, *space = NULL;

    begin(1);
    before = digest_for(role);
    OK(kv_sim_set_role(w.sim, OUTSIDER, honest ? role : KV_ROLE_NODE));
    OK(open_at(OUTSIDER, KV_CLIENT));
    w.sim->net.endpoints[OUTSIDER].role = (uint8_t)role;
    db = w.db[OUTSIDER];
    use_keys(db, role, honest);
    EXPECT(READER, kv_space(db, "strong", NULL, &space));
    use_keys(space, role, honest);
    OK(kv_close(space));
    space = NULL;
    EXPECT(WRITER, kv_space(db, "new", NULL, &space));
    if (space)
        OK(kv_close(space));
    use_cluster(db, role, honest);
    kv_sim_run(w.sim, CALM_NS);
    cr_assert_eq(digest_for(role), before, "role %d has changed something", role);
    /* An admin may send all that a client ever sends. */
    cr_assert_eq(denied() == 0, honest || role == KV_ROLE_ADMIN,
                 "role %d: %llu messages were denied", role, (unsigned long long)denied());
    end();
}

Test(hostile_roles, a_client_refuses_what_its_role_does_not_allow)
{
    for (int role = KV_ROLE_ADMIN; role <= KV_ROLE_READER; role++)
        make_all_calls(role, true);
}

Test(hostile_roles, the_nodes_refuse_a_client_that_ignores_its_role)
{
    for (int role = KV_ROLE_ADMIN; role <= KV_ROLE_READER; role++)
        make_all_calls(role, false);
}

Test(hostile_roles, a_reader_leaves_a_stale_replica_to_the_nodes)
{
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    begin(1);
    OK(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_READER));
    OK(open_at(OUTSIDER, KV_CLIENT));
    for (unsigned i = 0; i + 1 < NODES; i++)
        kv_sim_cut(w.sim, i, NODES - 1, 1);
    OK(kv_put(w.db[0], "new", 3, "v", 1, NULL, NULL));
    op.r = NODES;
    OK(kv_get(w.db[OUTSIDER], "new", 3, &op, &result));
    kv_result_free(&result);
    kv_sim_run(w.sim, SECOND);
    cr_assert_eq(denied(), 0);
    end();
}

Test(hostile_roles, only_the_credential_of_a_node_makes_a_member)
{
    uint64_t before;

    begin(1);
    before = digest_for(KV_ROLE_READER);
    OK(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_ADMIN));
    FAILS(open_at(OUTSIDER, 0), KV_EACCES, "cannot run a node");
    FAILS(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_READER + 1), KV_EINVAL, "not defined");
    OK(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_NODE));
    OK(open_at(OUTSIDER, 0));
    FAILS(kv_sim_set_role(w.sim, OUTSIDER, KV_ROLE_ADMIN), KV_EOPEN, "open store");
    w.sim->net.endpoints[OUTSIDER].role = KV_ROLE_ADMIN;
    kv_sim_run(w.sim, CALM_NS);
    cr_assert_gt(denied(), 0);
    cr_assert_eq(digest_for(KV_ROLE_READER), before);
    end();
}

/* Node 2 sends all that a member sends, but with an admin's role. That must not keep it alive. */
Test(hostile_roles, messages_in_the_name_of_a_member_are_no_sign_of_life)
{
    begin(1);
    w.sim->net.endpoints[2].role = KV_ROLE_ADMIN;
    kv_sim_run(w.sim, 30 * SECOND);
    cr_assert_eq(kvi_node_member_state(node_at(0), kvi_node_id(node_at(2))), KV_MEMBER_DEAD);
    cr_assert_eq(kvi_node_member_state(node_at(0), kvi_node_id(node_at(1))), KV_MEMBER_ALIVE);
    end();
}
