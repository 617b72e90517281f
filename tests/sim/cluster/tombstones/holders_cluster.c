/*
 * See holders_cluster.h.
 */
#include "sim/cluster/tombstones/holders_cluster.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "cluster/replica/stored/key.h"
#include "cluster/ring/preference.h"
#include "cluster/vclock/hlc.h"
#include "cluster/wire/envelope.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define CHECK_S    5u
#define SETTLE_S   600u
#define COLLECT_S  900u
#define TIMEOUT_MS 3000u

#define REQUIRE(w, condition, format, ...)                                            \
    cr_assert(condition, "SEED=%llu at %u s: " format, (unsigned long long)(w)->seed, \
              (unsigned)(kv_sim_now((w)->sim) / HOLDERS_S), __VA_ARGS__)

static kvi_slice name_of(unsigned key, char text[16])
{
    return kvi_slice_of(text, (size_t)snprintf(text, 16, "%u", key));
}

static const kvi_ring *ring_of(const holders_cluster *w, unsigned machine)
{
    return w->db[machine] ? kvi_node_ring(w->db[machine]->store->node) : NULL;
}

uint64_t holders_node(const holders_cluster *w, unsigned machine)
{
    return w->db[machine]->store->node->cluster.self;
}

const kvi_ring *holders_ring(const holders_cluster *w)
{
    const kvi_ring *newest = NULL;

    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        if (ring_of(w, i) && (!newest || kvi_ring_epoch(ring_of(w, i)) > kvi_ring_epoch(newest)))
            newest = ring_of(w, i);
    return newest;
}

uint32_t holders_partition(const kvi_ring *ring, unsigned key)
{
    char text[16];

    return kvi_ring_partition(ring, kvi_ring_token(ring, name_of(key, text)));
}

unsigned holders_any(holders_cluster *w)
{
    unsigned machine;

    do
        machine = (unsigned)kvt_rng_below(&w->rng, HOLDERS_MACHINES);
    while (!ring_of(w, machine));
    return machine;
}

/* --- the stores ------------------------------------------------------------------------------- */

enum { NOTHING, TOMBSTONE, VALUE };

static unsigned key_of(kvi_slice name)
{
    char text[16] = {0};

    cr_assert_lt(name.len, sizeof text);
    memcpy(text, name.data, name.len);
    return (unsigned)strtoul(text, NULL, 10);
}

/* Finds what the store of a machine has of each key. */
static void read_store(const holders_cluster *w, unsigned machine, uint8_t has[HOLDERS_KEYS])
{
    const kvi_node *node = w->db[machine]->store->node;
    kvi_lsm_bounds all = {0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    kvi_object o;

    memset(has, NOTHING, HOLDERS_KEYS);
    kvi_object_init(&o, node->env->mem);
    OK(kvi_lsm_iter_open(w->db[machine]->store->lsm, &all, KVI_LSM_SEQ_LATEST, &it));
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        kvi_slice name;
        uint64_t token;
        uint32_t space;

        if (kvi_key_parse_data(e.key, &space, &token, &name))
            continue;
        OK(kvi_object_decode(&o, e.value));
        has[key_of(name)] = kvi_gc_has_value(&o) ? VALUE : TOMBSTONE;
    }
    kvi_lsm_iter_close(it);
    kvi_object_deinit(&o);
}

/* Requires that a leader would ask the machine about each key that it has. */
static void check_knowledge(const holders_cluster *w, unsigned leader, unsigned machine,
                            const uint8_t has[HOLDERS_KEYS])
{
    const kvi_ring *ring = ring_of(w, leader);
    const kvi_holders *h = &w->db[leader]->store->node->replication->gc.reports.holders;
    const kvi_ring_member *member = kvi_ring_member_of(ring, holders_node(w, machine));
    uint32_t count;

    if (!member || kvi_ring_target(ring) || h->epoch != kvi_ring_epoch(ring) ||
        h->epoch < kvi_ring_epoch(ring_of(w, machine)))
        return;
    for (unsigned key = 0; key < w->key_count; key++) {
        uint32_t p = has[key] == NOTHING ? 0 : holders_partition(ring, key);

        if (has[key] != NOTHING && !kvi_preference_names(ring, p, member->node_id) &&
            !kvi_holders_may_hold(h, (uint32_t)(member - kvi_ring_members(ring, &count)), p))
            REQUIRE(w, false, "machine %u has key %u, and machine %u would not ask it", machine,
                    key, leader);
    }
}

void holders_run(holders_cluster *w, unsigned seconds)
{
    for (unsigned passed = 0; passed < seconds; passed += CHECK_S) {
        unsigned leader;

        kv_sim_run(w->sim, kvi_min_u64(CHECK_S, seconds - passed) * HOLDERS_S);
        leader = holders_any(w);
        for (unsigned i = 0; i < HOLDERS_MACHINES; i++) {
            uint8_t has[HOLDERS_KEYS];

            if (!ring_of(w, i))
                continue;
            read_store(w, i, has);
            check_knowledge(w, leader, i, has);
        }
    }
}

/* Finds the greatest of NOTHING, TOMBSTONE and VALUE that the running machines have of each key. */
static void read_stores(const holders_cluster *w, uint8_t all[HOLDERS_KEYS])
{
    memset(all, NOTHING, HOLDERS_KEYS);
    for (unsigned i = 0; i < HOLDERS_MACHINES; i++) {
        uint8_t has[HOLDERS_KEYS];

        if (!ring_of(w, i))
            continue;
        read_store(w, i, has);
        for (unsigned key = 0; key < HOLDERS_KEYS; key++)
            all[key] = has[key] > all[key] ? has[key] : all[key];
    }
}

unsigned holders_tombstones(const holders_cluster *w, bool has[HOLDERS_KEYS])
{
    unsigned count = 0;

    memset(has, 0, HOLDERS_KEYS);
    for (unsigned i = 0; i < HOLDERS_MACHINES; i++) {
        uint8_t own[HOLDERS_KEYS];

        if (!ring_of(w, i))
            continue;
        read_store(w, i, own);
        for (unsigned key = 0; key < HOLDERS_KEYS; key++) {
            count += own[key] == TOMBSTONE && !has[key];
            has[key] = has[key] || own[key] == TOMBSTONE;
        }
    }
    return count;
}

void holders_judge(holders_cluster *w)
{
    bool tombstones[HOLDERS_KEYS];
    uint8_t has[HOLDERS_KEYS];
    unsigned left;

    for (unsigned passed = 0; (left = holders_tombstones(w, tombstones)) > 0; passed += CHECK_S) {
        REQUIRE(w, passed < COLLECT_S, "%u tombstones are never removed", left);
        holders_run(w, CHECK_S);
    }
    read_stores(w, has);
    for (unsigned key = 0; key < w->key_count; key++) {
        REQUIRE(w, w->keys[key].state != HOLDERS_DELETED || has[key] == NOTHING,
                "a deleted value is back: key %u", key);
        REQUIRE(w, w->keys[key].state != HOLDERS_PUT || has[key] == VALUE, "key %u is lost", key);
    }
}

/* --- the machines ----------------------------------------------------------------------------- */

static void count_requests(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    holders_cluster *w = user;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    if (to >= HOLDERS_MACHINES || !w->db[to] || kvi_wire_open(envelope, &header, &reader))
        return;
    while (kvi_wire_next(&reader, &m) == KV_OK) {
        const kvi_ring *ring = m.kind == KVI_WIRE_COLLECT ? ring_of(w, from) : NULL;
        kvi_wire_items_iter it;
        kvi_wire_digest item;

        if (!ring)
            continue;
        kvi_wire_items_begin(&it, m.u.collect.items);
        cr_assert(kvi_wire_digests_next(&it, &item));
        if (kvi_preference_names(ring, holders_partition(ring, key_of(item.key)),
                                 holders_node(w, to)))
            w->asked_listed++;
        else
            w->asked_unlisted++;
    }
}

void holders_open(holders_cluster *w, unsigned machine)
{
    const kvt_setup setup = {.seeds = 3,
                             .joins = kv_sim_now(w->sim) > 0,
                             .options = {.memory = 16u << 20, .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(w->sim, setup, machine, &w->db[machine]));
}

void holders_crash(holders_cluster *w, unsigned machine)
{
    OK(kv_sim_crash(w->sim, machine, KV_SIM_POWER_LOSS));
    w->db[machine] = NULL;
}

static bool is_settled(const holders_cluster *w)
{
    const kvi_ring *ring = holders_ring(w);

    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        if (w->db[i] && (!ring_of(w, i) || kvi_ring_epoch(ring_of(w, i)) != kvi_ring_epoch(ring) ||
                         kvi_ring_is_missed(ring, holders_node(w, i))))
            return false;
    return !kvi_ring_target(ring) && !kvi_ring_has_waiting(ring);
}

void holders_settle(holders_cluster *w)
{
    for (unsigned passed = 0; !is_settled(w); passed++) {
        REQUIRE(w, passed < SETTLE_S, "the ring does not settle at epoch %u",
                (unsigned)kvi_ring_epoch(holders_ring(w)));
        holders_run(w, 1);
    }
}

void holders_ripen(holders_cluster *w)
{
    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        kv_sim_clock_jump(w->sim, i, KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS);
}

void holders_begin(holders_cluster *w, uint64_t seed)
{
    memset(w, 0, sizeof *w);
    w->seed = seed;
    kvt_rng_init(&w->rng, seed);
    w->sim = kvt_sim_new(seed, HOLDERS_MACHINES, 7); /* The partitions suffice for 8 members. */
    kvi_sim_net_tap(&w->sim->net, count_requests, w);
    for (unsigned i = 0; i < HOLDERS_FOUNDERS; i++)
        holders_open(w, i);
    kv_sim_run(w->sim, HOLDERS_S);
    holders_settle(w);
    cr_assert(kvi_preference_is_bounded(holders_ring(w)));
    holders_put(w, 1, 0);
    holders_run(w, 10);
}

void holders_end(holders_cluster *w)
{
    kvi_sim_net_tap(&w->sim->net, NULL, NULL);
    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        if (w->db[i])
            holders_crash(w, i);
    kv_sim_free(w->sim);
}

/* --- clients ---------------------------------------------------------------------------------- */

static void was_put(void *user, uint64_t ticket, int err, const kv_result *result)
{
    holders_key *key = user;

    (void)ticket;
    if (err)
        return;
    cr_assert_leq(result->context.len, sizeof key->context);
    memcpy(key->context, result->context.data, result->context.len);
    key->context_len = result->context.len;
    key->state = HOLDERS_PUT;
}

static void was_deleted(void *user, uint64_t ticket, int err, const kv_result *result)
{
    holders_key *key = user;

    (void)ticket;
    (void)result;
    if (!err)
        key->state = HOLDERS_DELETED;
}

static void submit(holders_cluster *w, unsigned key, uint8_t quorum)
{
    holders_key *k = &w->keys[key];
    bool puts = k->state == HOLDERS_UNUSED;
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char text[16];

    q.call = puts ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
    q.key = name_of(key, text);
    q.op = &op;
    if (puts)
        q.value = q.key;
    else
        op.context = kvi_slice_of(k->context, k->context_len);
    op.w = quorum;
    op.durability = KV_DISK;
    op.timeout_ms = TIMEOUT_MS;
    k->state = HOLDERS_UNCERTAIN;
    OK(kv_submit(w->db[holders_any(w)], &q, puts ? was_put : was_deleted, k, NULL));
}

void holders_put(holders_cluster *w, unsigned count, uint8_t quorum)
{
    cr_assert_leq(w->key_count + count, HOLDERS_KEYS);
    while (count-- > 0)
        submit(w, w->key_count++, quorum);
}

void holders_delete(holders_cluster *w, unsigned percent)
{
    for (unsigned key = 0; key < w->key_count; key++)
        if (w->keys[key].state == HOLDERS_PUT && kvt_rng_below(&w->rng, 100) < percent)
            submit(w, key, 0);
}
