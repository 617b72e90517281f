/*
 * The intake, with random pages beside other updates and the building of trees. The engine takes
 * any part of an ingestion, at any moment, and shows it to all snapshots.
 */
#include <stdlib.h>

#include "cluster/replica/stored/sum.h"
#include "support/replica.h"

#define KEYS     48u
#define PAGES    6u
#define SESSIONS 3u /* each has written one sibling of each key */
#define SEEDS    150u

typedef struct key {
    char text[16];
    uint64_t token;
    unsigned sessions; /* a bit for each sibling that the replica was given */
} key;

typedef struct page {
    kvi_intake_page page;
    kvi_buf items;
    bool done;
} page;

static kvt_replica t;
static struct kvi_effects_ops ops;
static key keys[KEYS];
static page pages[PAGES];
static kvi_store_ingest *ingestion; /* in progress */
static bool installed;
static uint64_t installed_seq; /* the last write before the last installation */
static uint64_t gaps;

static uint64_t draw(uint64_t n)
{
    return kvt_rng_below(&t.fx.rng, n);
}

static void ask_ingest(kvi_effects *e, kvi_store_ingest *g)
{
    kvi_slice found;

    (void)e;
    cr_assert_null(ingestion);
    cr_assert_geq(t.fx.durable, t.r->replica.intake.write.seq, "earlier writes are not durable");
    for (uint32_t i = 1; i < g->count; i++) {
        cr_assert_lt(kvi_slice_cmp(g->entries[i - 1].key, g->entries[i].key), 0);
        gaps += g->entries[i].after_gap;
    }
    for (uint32_t i = 0; i < g->count; i++) /* the engine looks the keys up first */
        g->entries[i].taken = draw(8) > 0 && !kvt_effects_get(&t.fx, g->entries[i].key, &found);
    ingestion = g;
    installed = false;
}

static void step_ingestion(void)
{
    kvi_store_ingest *g = ingestion;

    if (installed) {
        ingestion = NULL;
        g->done(g);
        return;
    }
    for (uint32_t i = 0; i < g->count; i++)
        if (g->entries[i].taken)
            cr_assert(kvt_effects_ingest(&t.fx, g->entries[i].key, g->entries[i].value),
                      "a key was written during its ingestion");
    installed = true;
    installed_seq = t.fx.seq;
}

static int by_token(const void *a, const void *b)
{
    const key *x = a, *y = b;

    return (x->token > y->token) - (x->token < y->token);
}

static bool expects_all(void *user, uint32_t space, uint64_t from, uint64_t to)
{
    (void)user;
    return space == KVI_KEYSPACE_DEFAULT && from <= to;
}

static void start(uint64_t seed)
{
    kvt_replica_start(&t, seed);
    kvi_replication_free(t.r);
    t.config.sync_period_ns = 0; /* with trees */
    kvt_replica_open(&t);
    ops = *t.fx.port.ops;
    ops.ingest = ask_ingest;
    t.fx.port.ops = &ops;
    t.r->replica.intake.batch_bytes = 1 + (size_t)draw(1500);
    t.r->replica.intake.ingest_bytes = seed % 8 > 0;
    t.r->replica.intake.expects = seed % 2 ? expects_all : NULL;
    installed_seq = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        keys[i].token = kvt_token(&t, kvt_key_where(&t, true, 1, i, keys[i].text));
        keys[i].sessions = 0;
    }
    qsort(keys, KEYS, sizeof *keys, by_token);
}

static kvi_buf sibling_of(key *k, unsigned session)
{
    return kvt_object(&t, false, 7 + session, 1, k->text);
}

static void page_done(kvi_intake_page *done)
{
    page *p = KVI_CONTAINER_OF(done, page, page);

    cr_assert(!p->done);
    p->done = true;
    cr_assert(done->err || installed_seq == 0 || t.fx.durable > installed_seq,
              "the watermark has not risen since the ingestion");
    kvi_buf_deinit(&p->items);
}

static void add_page(page *p, unsigned first, unsigned count)
{
    unsigned session = (unsigned)draw(SESSIONS);

    *p = (page){.page = {.space = KVI_KEYSPACE_DEFAULT, .done = page_done}};
    kvi_buf_init(&p->items, &t.fx.mem);
    for (key *k = keys + first; k < keys + first + count; k++) {
        kvi_buf object = sibling_of(k, session);

        OK(kvi_wire_entries_put(
            &p->items, &(kvi_wire_entry){k->token, kvt_text(k->text), kvi_buf_slice(&object)}));
        kvi_buf_deinit(&object);
        k->sessions |= 1u << session;
    }
    p->page.items = (kvi_wire_items){count, kvi_buf_slice(&p->items)};
    kvi_intake_add(&t.r->replica.intake, &p->page);
    cr_assert(!p->done);
}

static void apply_some_key(void)
{
    unsigned session = (unsigned)draw(SESSIONS);
    key *k = &keys[draw(KEYS)];
    kvi_buf object = sibling_of(k, session);

    (void)kvt_apply(&t, kvt_text(k->text), &object, 0, 0, KV_MEMORY);
    kvi_buf_deinit(&object);
    k->sessions |= 1u << session;
}

/* Returns false if the trees have nothing to do but to verify themselves. */
static bool step_trees(void)
{
    uint64_t due = kvi_trees_timer.due_ns(&t.r->trees);

    if (due > t.fx.cluster.now_ns + KVT_SECOND)
        return false;
    t.fx.cluster.now_ns = kvi_max_u64(t.fx.cluster.now_ns, due);
    kvi_trees_timer.run(&t.r->trees);
    return true;
}

static void finish(void)
{
    kvi_intake_push(&t.r->replica.intake);
    for (kvt_effects_run(&t.fx); ingestion || step_trees(); kvt_effects_run(&t.fx))
        if (ingestion)
            step_ingestion();
}

static void run_at_random(void)
{
    for (unsigned added = 0; added < PAGES || (t.r->replica.intake.busy && draw(100) > 0);) {
        uint64_t dice = draw(64);
        unsigned first = (unsigned)draw(KEYS);

        if (dice < 2 && added < PAGES)
            add_page(&pages[added++], first, (unsigned)draw(KEYS - first + 1));
        else if (dice == 2 || (dice < 8 && ingestion))
            apply_some_key();
        else if (dice < 11)
            kvi_trees_invalidate(&t.r->trees, KVI_KEYSPACE_DEFAULT, keys[first].token);
        else if (dice < 13 && ingestion)
            step_ingestion();
        else if (dice == 13)
            kvi_trees_expect(&t.r->trees, KVI_KEYSPACE_DEFAULT, keys[first].token, draw(1000));
        else if (dice < 32)
            (void)step_trees();
        else
            (void)kvt_effects_step(&t.fx);
    }
    finish();
}

static void check_object(key *k, uint64_t seed)
{
    kvi_buf all = {0};
    kvi_slice stored;

    for (unsigned s = 0; s < SESSIONS; s++)
        if (k->sessions >> s & 1 && all.len > 0)
            kvt_merge(&t, &all, sibling_of(k, s));
        else if (k->sessions >> s & 1)
            all = sibling_of(k, s);
    if (all.len == 0) {
        cr_assert(!kvt_stored(&t, kvt_text(k->text), &stored));
        return;
    }
    cr_assert(kvt_holds(&t, kvt_text(k->text), &all), "seed %u: a sibling is lost", (unsigned)seed);
    kvi_buf_deinit(&all);
}

static void check_tree(uint32_t partition, uint64_t seed)
{
    const kvi_trees_slot *slot = kvi_trees_slot_of(&t.r->trees, KVI_KEYSPACE_DEFAULT, partition);
    kvi_sum sum = {0, 0};
    kvi_slice stored;
    kvi_buf physical;

    kvi_buf_init(&physical, &t.fx.mem);
    for (key *k = keys; k < keys + KEYS; k++) {
        if (kvi_trees_partition(&t.r->trees, k->token) != partition ||
            !kvt_stored(&t, kvt_text(k->text), &stored))
            continue;
        kvi_buf_clear(&physical);
        OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, k->token, kvt_text(k->text)));
        sum = kvi_sum_add(sum, kvi_sum_of(t.r->trees.seed, kvi_buf_slice(&physical), stored));
    }
    kvi_buf_deinit(&physical);
    cr_assert(slot && slot->known && kvi_sum_eq(slot->tree.root, sum), "seed %u: a tree is wrong",
              (unsigned)seed);
}

Test(intake, loses_no_sibling_and_keeps_the_trees_exact)
{
    uint64_t ingested = 0;

    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        start(seed);
        run_at_random();
        for (unsigned i = 0; i < PAGES; i++)
            cr_assert(pages[i].done && !pages[i].page.err && pages[i].page.failed == 0);
        for (key *k = keys; k < keys + KEYS; k++) {
            check_object(k, seed);
            check_tree(kvi_trees_partition(&t.r->trees, k->token), seed);
        }
        ingested += t.r->replica.intake.ingested;
        kvt_replica_end(&t);
    }
    cr_assert_gt(ingested, SEEDS);
    cr_assert_gt(gaps, 0);
}

Test(intake, refuses_objects_from_before_a_collection)
{
    kvi_slice stored;

    start(1);
    t.r->replica.intake.batch_bytes = SIZE_MAX;
    add_page(&pages[0], 0, 2);
    for (unsigned i = 0; i < 2; i++)
        OK(kvi_generations_raise(&t.r->replica.generations,
                                 kvi_ring_range(t.fx.cluster.ring, keys[i].token), 9));
    finish();
    cr_assert(pages[0].done && !pages[0].page.err);
    cr_assert_eq(pages[0].page.failed, 2, "an outdated object was stored");
    cr_assert(!kvt_stored(&t, kvt_text(keys[0].text), &stored));
    kvt_replica_end(&t);
}

/* Each request of the store fails in turn, and each allocation. */
Test(intake, reports_each_object_that_it_has_not_stored)
{
    for (unsigned n = 0; n < 120; n++) {
        unsigned stored = 0;
        kvi_slice object;

        start(1 + n % 8);
        finish();
        t.r->replica.intake.batch_bytes = SIZE_MAX;
        add_page(&pages[0], 0, 8);
        if (n % 2)
            kvt_effects_fail(&t.fx, KVT_WRITE | KVT_SYNC, n / 2 % 6, 1, KV_ENOSPC);
        else
            kvt_failmem_arm(&t.fail, n / 2, false);
        finish();
        (void)kvt_failmem_disarm(&t.fail);
        for (unsigned i = 0; i < 8; i++)
            stored += kvt_stored(&t, kvt_text(keys[i].text), &object);
        cr_assert(pages[0].done);
        cr_assert_eq(pages[0].page.received, stored);
        cr_assert_eq(pages[0].page.failed, 8 - stored);
        kvt_replica_end(&t);
    }
}
