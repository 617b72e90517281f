/*
 * Iterators of a real cluster, at nodes and at a client, in all kinds of keyspace. One replica has
 * missed puts and deletes, and a hash tag begins with a long run of tombstones. Between any two
 * entries a node may join, leave, hang or get a damaged table, and the iteration may move to
 * another store. Each key with a value is returned exactly once, and no other. The hash tag is read
 * in both directions.
 *
 * SEED: the first seed. SEEDS / 3 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rot.h"
#include "support/sim_builder.h"
#include "system/base/slice.h"

#define NODES    4u /* at the beginning */
#define NEWCOMER NODES
#define CLIENT   (NODES + 1)
#define MACHINES (NODES + 2)
#define KEYS     400u
#define QUEUE    1100u /* deleted keys of the tag; more than one run of a survey */
#define BATCH    100u
#define SECOND   KVI_SECOND_NS
#define TRIES    20u

enum event { JOIN, LEAVE, HANG, DAMAGE, EVENTS };

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES];
    kv_policy policy;
    unsigned stale; /* the node that has missed writes */
    enum event event;
    uint8_t editions[KEYS]; /* of the values; 0: none */
    bool listed[KEYS];
} fixture;

static unsigned draw(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

static void open_machine(fixture *w, unsigned i)
{
    const kvt_setup setup = {.nodes = CLIENT, .seeds = 2, .policy = &w->policy};

    if (i == CLIENT && w->seed % 2) /* a reader can neither repair nor propose */
        OK(kv_sim_set_role(w->sim, i, KV_ROLE_READER));
    OK(kvt_sim_open(w->sim, setup, i, &w->db[i]));
}

/* --- the data --------------------------------------------------------------------------------- */

static void write_key(fixture *w, unsigned key, uint8_t edition)
{
    uint8_t value[600];
    kv_op op = KV_OP_INIT;
    kv_result old = KV_RESULT_INIT;
    char name[16];
    size_t len = (size_t)snprintf(name, sizeof name, "%s%03u", key % 4 ? "key" : "{q}z", key);

    op.flags = KV_PRIMARIES_ONLY;
    if (w->editions[key] && edition) {
        OK(kv_get(w->db[0], name, len, &op, &old));
        op.flags |= KV_REQUIRE_CONTEXT;
        op.context = old.context;
    }
    memset(value, edition, sizeof value);
    if (edition)
        OK(kv_put(w->db[0], name, len, value, 1 + draw(w, sizeof value), &op, NULL));
    else
        OK(kv_delete(w->db[0], name, len, &op, NULL));
    w->editions[key] = edition;
    kv_result_free(&old);
}

static void delete_queue(fixture *w)
{
    for (unsigned first = 0; first < 2 * QUEUE; first += BATCH) {
        kv_batch *batch;

        OK(kv_batch_new(w->db[0], &batch));
        for (unsigned i = first; i < first + BATCH; i++) {
            char name[16];
            size_t len = (size_t)snprintf(name, sizeof name, "{q}a%04u", i % QUEUE);

            OK(i < QUEUE ? kv_batch_put(batch, name, len, "job", 3, NULL)
                         : kv_batch_delete(batch, name, len));
        }
        OK(kv_batch_commit(batch, NULL, NULL));
        kv_batch_free(batch);
    }
}

static void begin_fixture(fixture *w, uint64_t seed)
{
    *w = (fixture){.seed = seed, .policy = KV_POLICY_INIT, .event = seed % EVENTS};
    kvt_rng_init(&w->rng, seed);
    w->policy.mode = seed % 3 == 0 ? KV_STRONG : KV_AP;
    w->policy.conflict = seed % 3 == 1 ? KV_LAST_WRITE_WINS : 0;
    w->stale = 2 + draw(w, NODES - 2);
    w->sim = kvt_sim_new(seed, MACHINES, (uint8_t)(7 + draw(w, 2)));
    for (unsigned i = 0; i < NODES; i++)
        open_machine(w, i);
    kv_sim_run(w->sim, 5 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        write_key(w, key, 1);
    open_machine(w, CLIENT);
    if (w->policy.mode == KV_AP)
        delete_queue(w);
    OK(kv_sim_crash(w->sim, w->stale, KV_SIM_POWER_LOSS));
    kv_sim_run(w->sim, 2 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        if (draw(w, 4) == 0)
            write_key(w, key, draw(w, 3) ? 0 : 2);
    open_machine(w, w->stale);
}

/* --- iterations ------------------------------------------------------------------------------- */

static void begin_event(fixture *w)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 1;
    if (w->event == JOIN) {
        open_machine(w, NEWCOMER);
    } else if (w->event == LEAVE) {
        cr_assert_eq(kv_leave(w->db[1], &op), KV_EUNAVAILABLE, "the plan goes on by itself");
    } else if (w->event == HANG) {
        kv_sim_pause(w->sim, 1, 1);
    } else {
        OK(kv_flush(w->db[1]));
        cr_assert(kvt_rot_any(w->sim->machines[1].env.fs, "store", &w->rng));
    }
}

static void judge_entry(fixture *w, const kv_entry *e)
{
    const char *name = e->key.data;
    unsigned key = (unsigned)atoi(memcpy((char[4]){0}, name + e->key.len - 3, 3));

    cr_assert(name[3] != 'a' && w->editions[key], "SEED=%llu: the deleted key %.*s is listed",
              (unsigned long long)w->seed, (int)e->key.len, name);
    cr_assert(!w->listed[key] && !e->flags && *(const uint8_t *)e->value.data == w->editions[key],
              "SEED=%llu: key %u is listed twice, or is stale", (unsigned long long)w->seed, key);
    w->listed[key] = true;
}

/* Opens an iterator at any store that the event leaves alone, after the key `last`. */
static kv_iter *open_iterator(fixture *w, const kv_range *range, kv_slice last)
{
    const unsigned machines[] = {0, w->stale, w->stale, CLIENT};
    kv_iter *it;

    OK(kv_iter_open(w->db[machines[draw(w, 4)]], range, &it));
    OK(kv_iter_seek(it, last.data, last.len));
    return it;
}

static void iterate(fixture *w, bool by_tag, bool reverse)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    char name[16];
    kv_slice last = {name, 0};
    unsigned failures = 0;
    kv_iter *it;
    int err;

    memset(w->listed, 0, sizeof w->listed);
    range.prefix = kvi_slice_of("{q}", by_tag ? 3 : 0);
    it = open_iterator(w, &range, last);
    if (reverse)
        OK(kv_iter_seek_last(it));
    while ((err = reverse ? kv_iter_prev(it, &e) : kv_iter_next(it, &e)) != KV_ENOTFOUND) {
        cr_assert(!err || (err == KV_EUNAVAILABLE && ++failures < TRIES), "SEED=%llu: %s",
                  (unsigned long long)w->seed, kv_error_detail());
        if (err || kvi_slice_eq(e.key, last))
            continue;
        judge_entry(w, &e);
        last = kvi_slice_of(memcpy(name, e.key.data, e.key.len), e.key.len);
        if (draw(w, 40) > 0)
            continue;
        kv_iter_close(it);
        kv_sim_run(w->sim, draw(w, 200) * KVI_MS_NS);
        it = open_iterator(w, &range, last);
    }
    kv_iter_close(it);
    for (unsigned key = 0; key < KEYS; key++)
        cr_assert(w->listed[key] || !w->editions[key] || (by_tag && key % 4),
                  "SEED=%llu: key %u is missing", (unsigned long long)w->seed, key);
}

static void run_seed(uint64_t seed)
{
    fixture w;
    unsigned calm;

    begin_fixture(&w, seed);
    calm = draw(&w, 2);
    for (unsigned round = 0; round < 6; round++) {
        if (round == calm)
            begin_event(&w);
        iterate(&w, round % 3 == 1, round % 3 == 1 && (round + seed / EVENTS) % 2);
    }
    kv_sim_pause(w.sim, 1, 0);
    for (unsigned i = 0; i < MACHINES; i++)
        if (w.db[i])
            OK(kv_sim_crash(w.sim, i, KV_SIM_PROCESS_END));
    kv_sim_free(w.sim);
}

Test(iteration, each_value_is_returned_once_whatever_happens_meanwhile)
{
    kvt_each_seed(3, KVT_STRIDE > 1 ? 1 : 4, run_seed);
}

/* --- dumps ------------------------------------------------------------------------------------ */

static int count_values(void *user, const void *data, size_t len)
{
    for (size_t i = 0; i + 7 <= len; i++)
        *(unsigned *)user += memcmp((const char *)data + i, "sibling", 7) == 0;
    return KV_OK;
}

Test(iteration, dump_needs_no_round_trip_for_a_key_with_siblings)
{
    const unsigned machines = 3;
    fixture w = {.policy = KV_POLICY_INIT};
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    unsigned values = 0;
    uint64_t begin_ns;

    w.sim = kvt_sim_new(0, machines, 6);
    for (unsigned i = 0; i < machines; i++)
        open_machine(&w, i);
    kv_sim_run(w.sim, 5 * SECOND);
    for (unsigned key = 0; key < 30; key++) {
        kv_result none = KV_RESULT_INIT;
        kv_op op = KV_OP_INIT;

        cr_assert_eq(kv_get(w.db[0], &key, sizeof key, NULL, &none), KV_ENOTFOUND);
        op.context = none.context;
        OK(kv_put(w.db[0], &key, sizeof key, "sibling 1", 9, &op, NULL));
        OK(kv_put(w.db[0], &key, sizeof key, "sibling 2", 9, &op, NULL));
        kv_result_free(&none);
    }
    far.delay_min_ns = far.delay_max_ns = 40 * KVI_MS_NS;
    OK(kv_sim_set_network(w.sim, &far));
    begin_ns = kv_sim_now(w.sim);
    OK(kv_dump(w.db[0], count_values, &values, NULL));
    cr_assert_eq(values, 60);
    cr_assert_lt(kv_sim_now(w.sim) - begin_ns, SECOND / 2, "a dump takes many round trips");
    kvt_sim_end(w.sim, w.db, machines);
}

/* --- narrow links ----------------------------------------------------------------------------- */

/* Pages that the node answers by itself are fast, so the iterator lets them grow. The next ones
 * come over a link that carries less in a timeout. Each hash tag is one long run of keys. */
Test(iteration, a_page_fits_the_link_after_fast_local_pages)
{
    const kvi_sim_link_shape narrow = {.rate = 16000, .queue_bytes = 1u << 20, .per_peer = true};
    static const uint8_t value[4000];
    const unsigned tags = 6, keys = 40 * tags;
    const unsigned machines = 2;
    fixture w = {.policy = KV_POLICY_INIT};
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    w.policy.n = 1;
    w.sim = kvt_sim_new(0, machines, 6);
    for (unsigned i = 0; i < machines; i++)
        open_machine(&w, i);
    kv_sim_run(w.sim, 5 * SECOND);
    for (unsigned key = 0; key < keys; key++) {
        char name[16];
        size_t len = (size_t)snprintf(name, sizeof name, "{%u}%u", key % tags, key);

        OK(kv_put(w.db[0], name, len, value, sizeof value, NULL, NULL));
    }
    OK(kvi_sim_links_shape(&w.sim->net.links, &narrow));
    for (unsigned i = 0; i < machines; i++) {
        OK(kv_iter_open(w.db[i], NULL, &it));
        for (unsigned key = 0; key < keys; key++)
            cr_assert_eq(kv_iter_next(it, &e), KV_OK, "a page fails: %s", kv_error_detail());
        kv_iter_close(it);
    }
    kvt_sim_end(w.sim, w.db, machines);
}

/* --- a new client ----------------------------------------------------------------------------- */

static void count_dead_keys(void *user, const kvi_sim_flight *f)
{
    for (size_t i = 0; i + 4 <= f->message.len; i++)
        *(unsigned *)user += memcmp((const char *)f->message.data + i, "dead", 4) == 0;
}

/* The client has not heard of most nodes yet, so it does not know that they answer surveys. */
Test(iteration, a_new_client_is_sent_no_tombstones)
{
    fixture w = {.policy = KV_POLICY_INIT};
    unsigned dead = 0;
    kv_iter *it;

    w.sim = kvt_sim_new(0, MACHINES, 7);
    for (unsigned i = 0; i < CLIENT; i++)
        open_machine(&w, i);
    kv_sim_run(w.sim, 5 * SECOND);
    for (unsigned key = 0; key < 40; key++) {
        char name[16];
        size_t len = (size_t)snprintf(name, sizeof name, "dead%u", key);

        OK(kv_put(w.db[0], name, len, "", 0, NULL, NULL));
        OK(kv_delete(w.db[0], name, len, NULL, NULL));
    }
    kv_sim_run(w.sim, SECOND / 10);
    w.sim->net.watch = count_dead_keys;
    w.sim->net.watch_user = &dead;
    open_machine(&w, CLIENT);
    OK(kv_iter_open(w.db[CLIENT], NULL, &it));
    cr_assert_eq(kv_iter_next(it, NULL), KV_ENOTFOUND);
    kv_iter_close(it);
    cr_assert_eq(dead, 0, "deleted keys were sent %u times", dead);
    for (unsigned i = MACHINES; i-- > 0;)
        OK(kv_close(w.db[i]));
    kv_sim_free(w.sim);
}
