/*
 * One hash tag of a cluster against a sorted array, at nodes and at a client, in all kinds of
 * keyspace. Iterators with random bounds move in both directions, seek and fetch submitted pages.
 * Range deletes, blocking and submitted, come between them.
 * One replica has missed puts and deletes, and the keys have long runs of tombstones.
 *
 * SEED: the first seed. SEEDS / 3 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/cluster/swarm/submitted.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/awaited.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/slice.h"

#define NODES      4u
#define STALE      3u /* the node that misses writes */
#define CLIENT     NODES
#define KEYS       2000
#define RUN        1200 /* deleted keys in a row; more than one run of a survey */
#define NAME_BYTES 16u
#define ITERATORS  12u
#define STEPS      25u
#define BRIEF      12u /* short iterations after each long one, so that many bounds occur */
#define SHORT      4u  /* the edition whose values have one byte, so that a page has many */
#define RUNNING    1   /* in place of the code of a request that has not ended */

#define EXPECT(w, holds)                                                             \
    cr_assert(holds, "SEED=%llu: not %s; %s", (unsigned long long)(w)->seed, #holds, \
              kv_error_detail())

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[NODES + 1];
    kv_policy policy;
    uint8_t editions[KEYS]; /* of the values; 0: none */
} fixture;

static const kv_range TAG = {.size = sizeof TAG, .prefix = {"{t}", 3}};

/* A range, and the keys from <= key < to that it selects. */
typedef struct bounds {
    kv_range range;
    char names[3][NAME_BYTES];
    int from, to;
    int first, width; /* of the keys with the prefix */
} bounds;

/* An iterator, and its model: the first key that each direction may return. */
typedef struct cursor {
    kv *db;
    kv_iter *it;
    bounds b;
    int next, previous;
} cursor;

static int draw(fixture *w, int n)
{
    return (int)kvt_rng_below(&w->rng, (uint64_t)n);
}

static kv_slice name_of(char name[NAME_BYTES], int key)
{
    return kvi_slice_of(name, (size_t)snprintf(name, NAME_BYTES, "{t}%04d", key));
}

/* --- the cluster and its data ----------------------------------------------------------------- */

static void open_machine(fixture *w, unsigned i)
{
    const kvt_setup setup = {.nodes = NODES, .seeds = 2, .policy = &w->policy};

    OK(kvt_sim_open(w->sim, setup, i, &w->db[i]));
}

static void write_key(fixture *w, int key, uint8_t edition)
{
    const kv_op op = {.size = sizeof op, .flags = KV_PRIMARIES_ONLY};
    char name[NAME_BYTES];
    kv_slice k = name_of(name, key);
    uint8_t value[400];
    size_t len = edition == SHORT ? 1 : 1 + (size_t)draw(w, sizeof value);

    memset(value, edition, sizeof value);
    if (w->editions[key])
        OK(kv_delete(w->db[0], k.data, k.len, &op, NULL));
    if (edition)
        OK(kv_put(w->db[0], k.data, k.len, value, len, &op, NULL));
    w->editions[key] = edition;
}

static void begin_fixture(fixture *w, uint64_t seed)
{
    int run;

    *w = (fixture){.seed = seed, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->policy.mode = seed % 3 == 0 ? KV_STRONG : KV_AP;
    w->policy.conflict = seed % 3 == 1 ? KV_LAST_WRITE_WINS : 0;
    w->sim = kvt_sim_new(seed, NODES + 1, 6);
    for (unsigned i = 0; i < NODES; i++)
        open_machine(w, i);
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
    OK(kv_put(w->db[0], "{s}", 3, "", 0, NULL, NULL));
    OK(kv_put(w->db[0], "{u}", 3, "", 0, NULL, NULL));
    run = draw(w, 3) * (KEYS - RUN) / 2;
    for (int key = 0; key < KEYS; key++) {
        write_key(w, key, 1);
        if (key >= run && key < run + RUN)
            write_key(w, key, 0);
    }
    open_machine(w, CLIENT);
    OK(kv_sim_crash(w->sim, STALE, KV_SIM_POWER_LOSS));
    kv_sim_run(w->sim, 2 * KVI_SECOND_NS);
    for (int key = 0; key < KEYS; key++)
        if (draw(w, w->editions[key] ? 6 : 600) == 0)
            write_key(w, key, draw(w, 2) ? 0 : 2);
    open_machine(w, STALE);
}

static void end_fixture(fixture *w)
{
    for (unsigned i = 0; i <= CLIENT; i++)
        OK(kv_sim_crash(w->sim, i, KV_SIM_PROCESS_END));
    kv_sim_free(w->sim);
}

/* Returns the first key of the array that is not below a position. */
static int key_at(kv_slice position)
{
    char name[NAME_BYTES];
    int key = 0;

    while (key < KEYS && kvi_slice_cmp(name_of(name, key), position) < 0)
        key++;
    return key;
}

/* Draws a key to seek or a bound, and returns key_at() of it. It is before, inside or after the tag
 * and the prefix of b. Many other tags occur, because the order of tokens is not that of keys. */
static int draw_position(fixture *w, const bounds *b, char name[NAME_BYTES], kv_slice *out)
{
    static const char *const EDGES[] = {"a", "{t", "{t}", "{t}/", "{t}9", "{t~", "~"};
    int kind = draw(w, 12);

    if (kind < 3) {
        *out = name_of(name, draw(w, KEYS));
        name[1] = (char)(draw(w, 2) ? 't' - 1 - draw(w, 6) : 't' + 1 + draw(w, 6));
        out->len = draw(w, 2) ? 3 : out->len;
    } else if (kind < 5) {
        const char *edge = EDGES[draw(w, sizeof EDGES / sizeof *EDGES)];

        *out = kvi_slice_of(edge, strlen(edge));
    } else {
        *out = name_of(name, kind < 8 ? draw(w, KEYS) : b->first + draw(w, b->width));
        if (draw(w, 3) == 0)
            name[out->len++] = '+';
        else if (draw(w, 3) == 0)
            out->len -= 1 + (size_t)draw(w, 3);
    }
    return key_at(*out);
}

static void draw_bounds(fixture *w, bounds *b)
{
    int key = draw(w, KEYS), open = draw(w, 3) ? 4 : draw(w, 4), width = 1, at;

    *b = (bounds){.range = KV_RANGE_INIT};
    b->range.prefix = name_of(b->names[0], key);
    for (; open > 0; open--, width *= 10)
        b->range.prefix.len--;
    b->first = b->from = key / width * width;
    b->to = b->from + width < KEYS ? b->from + width : KEYS;
    b->width = b->to - b->from;
    if (draw(w, 2) && (at = draw_position(w, b, b->names[1], &b->range.from)) > b->from)
        b->from = at;
    if (draw(w, 3) == 0)
        (void)draw_position(w, b, b->names[2], &b->range.to);
    else if (draw(w, 8) == 0)
        b->range.to = b->range.from;
    if (b->range.to.len > 0 && (at = key_at(b->range.to)) < b->to)
        b->to = at;
}

/* --- iterators -------------------------------------------------------------------------------- */

/* Moves the model, and requires that the iterator has returned the same. e: NULL at the end. */
static void judge_move(fixture *w, cursor *c, bool reverse, const kv_entry *e)
{
    int key = reverse ? (c->previous < c->b.to ? c->previous : c->b.to - 1)
                      : (c->next > c->b.from ? c->next : c->b.from);
    char name[NAME_BYTES];

    while (key >= c->b.from && key < c->b.to && !w->editions[key])
        key += reverse ? -1 : 1;
    if (key < c->b.from || key >= c->b.to) {
        EXPECT(w, e == NULL);
        key = reverse ? -1 : KEYS;
    } else {
        EXPECT(w, e && kvi_slice_eq(e->key, name_of(name, key)));
        EXPECT(w, !e->flags && *(const uint8_t *)e->value.data == w->editions[key]);
    }
    c->next = key + 1;
    c->previous = key - 1;
}

static void move(fixture *w, cursor *c, bool reverse, int count)
{
    kv_entry e = KV_ENTRY_INIT;
    int err = KV_OK;

    while (!err && count-- > 0) {
        err = reverse ? kv_iter_prev(c->it, &e) : kv_iter_next(c->it, &e);
        EXPECT(w, err == KV_OK || err == KV_ENOTFOUND);
        judge_move(w, c, reverse, err ? NULL : &e);
    }
}

static void fetch_page(fixture *w, cursor *c, bool reverse)
{
    kvt_awaited a = swarm_awaited(w->sim, c->db, 1 + 2 * (uint64_t)draw(w, 4));
    kv_entry e = KV_ENTRY_INIT;
    uint32_t taken = 0;
    int err;

    do {
        err = kvt_await_entry(&a, c->it, reverse ? KV_REQUEST_PREV : KV_REQUEST_NEXT, &e);
        EXPECT(w, err == KV_OK || err == KV_ENOTFOUND);
        judge_move(w, c, reverse, err ? NULL : &e);
    } while (!err && (++taken < a.result.count || (a.result.flags & KV_RESULT_LAST)));
    kvt_awaited_clear(&a);
}

static void step_cursor(fixture *w, cursor *c)
{
    int kind = draw(w, 16);
    char name[NAME_BYTES];
    kv_slice key;

    if (kind < 7) {
        move(w, c, draw(w, 2), draw(w, 6) ? 1 + draw(w, 3) : draw(w, KEYS / 2));
    } else if (kind < 11) {
        fetch_page(w, c, draw(w, 2));
    } else if (kind < 14) {
        c->next = draw_position(w, &c->b, name, &key);
        c->previous = c->next - 1;
        OK(kv_iter_seek(c->it, key.data, key.len));
    } else {
        OK(kind == 14 ? kv_iter_seek_last(c->it) : kv_iter_renew(c->it, NULL));
        c->next = kind == 14 ? KEYS : 0;
        c->previous = KEYS;
    }
}

static void run_cursor(fixture *w, unsigned steps)
{
    cursor c = {.db = w->db[draw(w, CLIENT + 1)], .previous = KEYS};

    draw_bounds(w, &c.b);
    OK(kv_iter_open(c.db, &c.b.range, &c.it));
    for (unsigned i = 0; i < steps; i++)
        step_cursor(w, &c);
    kv_iter_close(c.it);
}

/* --- range deletes ---------------------------------------------------------------------------- */

static void delete_range(fixture *w)
{
    kv *db = w->db[draw(w, CLIENT + 1)];
    kvt_awaited a = swarm_awaited(w->sim, db, (uint64_t)draw(w, 2));
    cursor all = {.b = {.range = TAG, .to = KEYS}, .previous = KEYS};
    bool any = false;
    kv_batch *batch;
    bounds b;

    draw_bounds(w, &b);
    OK(kv_batch_new(db, &batch));
    OK(kv_batch_delete_range(batch, &b.range));
    EXPECT(w, (draw(w, 3) ? swarm_commit_batch(&a, batch, NULL)
                          : kv_delete_range(db, &b.range, NULL, &a.result)) == KV_OK);
    kv_batch_free(batch);
    for (int key = b.from; key < b.to; key++) {
        any = any || w->editions[key];
        w->editions[key] = 0;
    }
    EXPECT(w, any ? a.result.acks >= 2 : a.result.acks == 0);
    OK(kv_iter_open(w->db[draw(w, CLIENT + 1)], &all.b.range, &all.it));
    move(w, &all, draw(w, 2), KEYS + 1);
    kv_iter_close(all.it);
    OK(kv_get(db, "{s}", 3, NULL, NULL));
    OK(kv_get(db, "{u}", 3, NULL, NULL));
    for (int key = b.from; key < b.to; key += 1 + draw(w, 6))
        write_key(w, key, 3);
}

Test(tag_model, iterators_and_range_deletes_agree_with_a_sorted_array)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(3, KVT_STRIDE > 1 ? 1 : 3);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        fixture w;

        begin_fixture(&w, seed);
        for (unsigned i = 0; i < ITERATORS; i++) {
            run_cursor(&w, STEPS);
            for (unsigned k = 0; k < BRIEF; k++)
                run_cursor(&w, 3);
            if (i >= ITERATORS / 2 || seed % 2)
                delete_range(&w);
        }
        end_fixture(&w);
    }
}

/* Submits a delete of the whole tag at the client, and runs until the first key is gone. */
static uint64_t begin_delete(fixture *w, int *code)
{
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_BATCH};
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    uint64_t ticket;

    for (int key = 0; key < 300; key++)
        write_key(w, key, SHORT);
    far.delay_min_ns = far.delay_max_ns = 20 * KVI_MS_NS; /* so that the deletes take a while */
    OK(kv_sim_set_network(w->sim, &far));
    *code = RUNNING;
    OK(kv_batch_new(w->db[CLIENT], &q.batch));
    OK(kv_batch_delete_range(q.batch, &TAG));
    OK(kv_submit(w->db[CLIENT], &q, kvt_keep_code, code, &ticket));
    kv_batch_free(q.batch);
    while (kv_get(w->db[0], "{t}0000", 7, NULL, NULL) == KV_OK)
        kv_sim_run(w->sim, KVI_MS_NS / 10);
    return ticket;
}

static int await_code(fixture *w, const int *code)
{
    while (*code == RUNNING)
        kv_sim_run(w->sim, KVI_MS_NS);
    return *code;
}

/* The client has read key 199 in its first page, and pauses before it deletes that key. */
Test(tag_model, a_range_delete_keeps_a_version_that_it_has_not_seen)
{
    for (uint64_t seed = 2; seed <= 3; seed++) { /* with siblings, and strong */
        kv_result result = KV_RESULT_INIT;
        int code;
        fixture w;

        begin_fixture(&w, seed);
        (void)begin_delete(&w, &code);
        kv_sim_pause(w.sim, CLIENT, 1);
        OK(kv_get(w.db[0], "{t}0199", 7, NULL, NULL));
        OK(kv_put(w.db[0], "{t}0199", 7, "new", 3, NULL, NULL));
        kv_sim_pause(w.sim, CLIENT, 0);
        OK(await_code(&w, &code));
        OK(kv_get(w.db[1], "{t}0199", 7, NULL, &result));
        cr_assert_eq(result.values[0].len, 3);
        cr_assert_eq(kv_get(w.db[1], "{t}0200", 7, NULL, NULL), KV_ENOTFOUND);
        kv_result_free(&result);
        end_fixture(&w);
    }
}

/* The client is paused for each burst of puts, so it never reaches the last key. */
Test(tag_model, a_range_delete_does_not_follow_an_appender)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        const kv_range old = {.size = sizeof old, .prefix = TAG.prefix, .to = {"{t}a", 4}};
        kv_sim_network near = KV_SIM_NETWORK_INIT, far = KV_SIM_NETWORK_INIT;
        char name[NAME_BYTES];
        int code, appended = 0;
        kv_iter *it;
        fixture w;

        begin_fixture(&w, seed);
        (void)begin_delete(&w, &code);
        far.delay_min_ns = far.delay_max_ns = 20 * KVI_MS_NS;
        while (code == RUNNING) {
            cr_assert_lt(appended, 8000, "the range delete does not end");
            kv_sim_pause(w.sim, CLIENT, 1);
            OK(kv_sim_set_network(w.sim, &near));
            for (int i = 0; i < 200; i++)
                OK(kv_put(w.db[0], name,
                          (size_t)snprintf(name, sizeof name, "{t}a%05d", appended++), "", 0, NULL,
                          NULL));
            OK(kv_sim_set_network(w.sim, &far));
            kv_sim_pause(w.sim, CLIENT, 0);
            kv_sim_run(w.sim, 400 * KVI_MS_NS);
        }
        OK(code);
        OK(kv_get(w.db[0], name, strlen(name), NULL, NULL));
        OK(kv_iter_open(w.db[0], &old, &it));
        cr_assert_eq(kv_iter_next(it, NULL), KV_ENOTFOUND);
        kv_iter_close(it);
        end_fixture(&w);
    }
}

static void cut_client(fixture *w, int cut)
{
    for (unsigned i = 0; i < NODES; i++)
        kv_sim_cut(w->sim, CLIENT, i, cut);
}

Test(tag_model, an_interrupted_range_delete_is_uncertain_and_can_be_repeated)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        uint64_t ticket;
        kv_iter *it;
        int code;
        fixture w;

        begin_fixture(&w, seed);
        ticket = begin_delete(&w, &code);
        OK(kv_cancel(w.db[CLIENT], ticket));
        cr_assert_eq(await_code(&w, &code), KV_EUNCERTAIN);
        kv_sim_run(w.sim, KVI_SECOND_NS);
        (void)begin_delete(&w, &code);
        cut_client(&w, 1);
        cr_assert_eq(await_code(&w, &code), KV_EUNCERTAIN);
        cr_assert_eq(kv_delete_range(w.db[CLIENT], &TAG, NULL, NULL), KV_EUNAVAILABLE);
        OK(kv_get(w.db[0], "{t}0299", 7, NULL, NULL));
        cut_client(&w, 0);
        kv_sim_run(w.sim, 10 * KVI_SECOND_NS);
        OK(kv_delete_range(w.db[CLIENT], &TAG, NULL, NULL));
        OK(kv_iter_open(w.db[0], &TAG, &it));
        cr_assert_eq(kv_iter_next(it, NULL), KV_ENOTFOUND);
        kv_iter_close(it);
        end_fixture(&w);
    }
}

static void expect_refusals(fixture *w, kv *db)
{
    const kv_range ranges[] = {TAG,
                               {.size = sizeof TAG, .prefix = {"{empty}", 7}},
                               {.size = sizeof TAG, .prefix = TAG.prefix, .from = {"{u}", 3}}};
    const uint8_t wrong = w->policy.mode == KV_STRONG ? 1 : 7;
    const kv_op ops[] = {{.size = sizeof *ops, .r = wrong}, {.size = sizeof *ops, .w = wrong}};

    for (unsigned i = 0; i < 6; i++) {
        char detail[512];

        EXPECT(w, kv_delete_range(db, &ranges[i / 2], &ops[i % 2], NULL) == KV_EINVAL);
        (void)snprintf(detail, sizeof detail, "%s", kv_error_detail());
        FAILS(kv_delete(db, "{t}", 3, &ops[i % 2], NULL), KV_EINVAL, detail);
    }
}

Test(tag_model, a_range_delete_refuses_the_quorums_that_a_delete_refuses)
{
    for (uint64_t seed = 2; seed <= 3; seed++) { /* with siblings, and strong */
        fixture w;

        begin_fixture(&w, seed);
        expect_refusals(&w, w.db[CLIENT]);
        for (unsigned i = 1; i < NODES; i++)
            OK(kv_sim_crash(w.sim, i, KV_SIM_POWER_LOSS));
        kv_sim_run(w.sim, 20 * KVI_SECOND_NS);
        expect_refusals(&w, w.db[0]);
        for (unsigned i = 1; i < NODES; i++)
            open_machine(&w, i);
        OK(kv_close(w.db[CLIENT]));
        open_machine(&w, CLIENT);
        expect_refusals(&w, w.db[CLIENT]); /* it has no ring document yet */
        end_fixture(&w);
    }
}

/* --- cost ------------------------------------------------------------------------------------- */

static void count_bytes(void *user, const kvi_sim_flight *f)
{
    *(uint64_t *)user += f->message.len;
}

/* Reads 20 keys through a client that has just started. Returns the time that this takes. */
static uint64_t read_twenty(fixture *w, bool reverse, uint64_t *bytes)
{
    cursor c = {.b = {.range = TAG, .to = KEYS}, .previous = KEYS};
    uint64_t begin_ns;

    OK(kv_close(w->db[CLIENT]));
    open_machine(w, CLIENT);
    begin_ns = kv_sim_now(w->sim);
    w->sim->net.watch = count_bytes;
    w->sim->net.watch_user = bytes;
    OK(kv_iter_open(w->db[CLIENT], &c.b.range, &c.it));
    move(w, &c, reverse, 20);
    kv_iter_close(c.it);
    w->sim->net.watch = NULL;
    return kv_sim_now(w->sim) - begin_ns;
}

Test(tag_model, the_last_keys_cost_what_the_first_ones_cost)
{
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    uint64_t bytes[2] = {0}, took_ns[2];
    fixture w;

    begin_fixture(&w, 2);
    for (int key = 0; key < 300; key++) {
        write_key(&w, key, 3);
        write_key(&w, KEYS - 1 - key, 3);
    }
    kv_sim_run(w.sim, KVI_MINUTE_NS);
    far.delay_min_ns = far.delay_max_ns = 20 * KVI_MS_NS;
    OK(kv_sim_set_network(w.sim, &far));
    for (int reverse = 0; reverse < 2; reverse++)
        took_ns[reverse] = read_twenty(&w, reverse, &bytes[reverse]);
    cr_assert_lt(took_ns[1], took_ns[0] + far.delay_min_ns, "it takes more round trips");
    cr_assert_lt(bytes[1], bytes[0] * 5 / 4, "%llu bytes, against %llu forwards",
                 (unsigned long long)bytes[1], (unsigned long long)bytes[0]);
    end_fixture(&w);
}
