/*
 * A sick node: it is alive, but starved of processor time, or its disk hangs. In most seeds,
 * the keys are then in tables that no cache has yet.
 *
 * 1. Gets at the other nodes and at a client do not wait for it, and few are even sent to it.
 * 2. If its disk hangs, its own gets and puts succeed, also those in progress at that moment. Only
 *    the first ones wait for the disk. Nor do puts wait that need a fallback replica for it.
 * 3. Half a minute after it is well again, it gets its share of the gets, with or without traffic
 *    in between.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include "cluster/port/cluster.h"
#include "sim/cluster/liveness/sick_cluster.h"

#define SEEDS    KVT_SCALED(20u)
#define WORTH    2u
#define KEYS     300u
#define BURST    200u /* keys */
#define LATE     (50 * MS)
#define STARVED  400u /* ms between two moments in which a starved node runs */
#define LATE_MAX (KEYS / 30)

typedef struct trial {
    sick_cluster w;
    unsigned sick, asker;
    bool starves;
    unsigned ms;       /* time that has passed in run_ms() */
    unsigned messages; /* from the asker to the sick node */
} trial;

static void count_message(void *user, unsigned from, unsigned to, kvi_slice message)
{
    trial *t = user;

    (void)message;
    t->messages += from == t->asker && to == t->sick;
}

static void run_ms(trial *t, unsigned count)
{
    for (; count > 0; count--) {
        kv_sim_pause(t->w.sim, t->sick, t->starves && ++t->ms % STARVED > 2);
        kv_sim_run(t->w.sim, MS);
    }
}

/* Makes one request for each key, one after the other. Returns how many were late. */
static unsigned request_all(trial *t, unsigned machine, uint8_t call, size_t value_len)
{
    sick_cluster *w = &t->w;
    unsigned late = 0;

    t->messages = 0;
    for (unsigned key = 0; key < KEYS; key++) {
        uint64_t began_ns = kv_sim_now(w->sim);

        sick_submit(w, machine, call, key, value_len);
        while (w->running > 0)
            run_ms(t, 1);
        SICK_ASSERT(w, w->failed == 0, "a request at %u fails: %s", machine, w->error);
        late += kv_sim_now(w->sim) - began_ns > LATE;
        run_ms(t, sick_draw(w, 20));
    }
    return late;
}

static void move_keys_to_disk(trial *t)
{
    OK(kv_flush(t->w.db[t->sick]));
    OK(kv_close(t->w.db[t->sick]));
    sick_open(&t->w, t->sick);
    kv_sim_run(t->w.sim, 15 * SECOND);
}

/* The order of puts and gets decides whether the first puts wait for a read, or for a write. */
static void use_own_disk(trial *t)
{
    bool puts_first = sick_draw(&t->w, 2);

    for (unsigned i = 0; i < 2; i++) {
        bool puts = puts_first == (i == 0);
        unsigned late = request_all(t, t->sick, puts ? KV_REQUEST_PUT : KV_REQUEST_GET, 4000);

        SICK_ASSERT(&t->w, late <= LATE_MAX, "%u %s wait for the own disk", late,
                    puts ? "puts" : "gets");
    }
}

/* The disk hangs again. The sick node still coordinates the first puts, and refuses the later. */
static void need_fallback(trial *t)
{
    sick_cluster *w = &t->w;
    kv_op op = KV_OP_INIT;
    unsigned late;

    op.w = KV_ALL;
    w->op = &op;
    kv_sim_disk_pause(w->sim, t->sick, 1);
    for (unsigned i = 0; i < KEYS / 5; i++)
        sick_submit(w, i % (w->nodes + 1), KV_REQUEST_PUT, i, 20);
    sick_await(w);
    SICK_ASSERT(w, w->failed == 0, "%u puts get no fallback replica: %s", w->failed, w->error);
    kv_sim_run(w->sim, KVI_DISK_HANGS_NS);
    late = request_all(t, t->asker, KV_REQUEST_PUT, 20);
    kv_sim_disk_pause(w->sim, t->sick, 0);
    w->op = NULL;
    SICK_ASSERT(w, late <= LATE_MAX, "%u puts are late to use a fallback replica", late);
}

/* New keys, every fourth twice. They fill the log before the node notices that its disk hangs. */
static void put_burst(trial *t)
{
    sick_cluster *w = &t->w;

    for (unsigned i = 0; i < BURST + BURST / 4; i++) {
        sick_submit(w, t->sick, KV_REQUEST_PUT, KEYS + i - i / 5, 4000);
        do
            kv_sim_run(w->sim, MS / 4);
        while (w->running >= BURST / 4);
    }
    sick_await(w);
    SICK_ASSERT(w, w->failed == 0, "%u puts in progress fail: %s", w->failed, w->error);
}

static void expect_burst(trial *t)
{
    for (unsigned i = 0; i < BURST; i++) {
        char key[16];
        int err = kv_get(t->w.db[t->sick], key, (size_t)snprintf(key, sizeof key, "%u", KEYS + i),
                         NULL, NULL);

        SICK_ASSERT(&t->w, err == KV_OK || (err == KV_ESIBLINGS && i % 4 == 0),
                    "the put of key %s was not done once: %s", key, kv_strerror(err));
    }
}

static void run_seed(uint64_t seed)
{
    trial t = {0};
    sick_cluster *w = &t.w;
    bool starves, is_cold, bursts;
    unsigned usual, late;

    sick_init(w, seed);
    sick_begin(w);
    starves = sick_draw(w, 2);
    is_cold = !starves && sick_draw(w, 4) > 0;
    bursts = !starves && sick_draw(w, 2);
    t.sick = sick_draw(w, w->nodes);
    t.asker = (t.sick + 1 + sick_draw(w, w->nodes)) % (w->nodes + 1);
    sick_note(w, starves ? "starved, asker" : "disk hangs, asker", t.sick, t.asker);
    kvi_sim_net_tap(&w->sim->net, count_message, &t);
    (void)request_all(&t, t.asker, KV_REQUEST_PUT, 2000);
    kv_sim_run(w->sim, 10 * SECOND);
    (void)request_all(&t, t.asker, KV_REQUEST_GET, 0);
    usual = t.messages;
    if (is_cold)
        move_keys_to_disk(&t);

    t.starves = starves;
    kv_sim_disk_pause(w->sim, t.sick, !starves);
    if (bursts)
        put_burst(&t);
    run_ms(&t, starves ? sick_draw(w, 20000) : 0);
    late = request_all(&t, t.asker, KV_REQUEST_GET, 0);
    SICK_ASSERT(w, late <= LATE_MAX, "%u gets wait for the sick node", late);
    /* After a burst, the asker may repeat the writes that the sick node has not confirmed. */
    SICK_ASSERT(w, !(starves || is_cold) || bursts || t.messages <= KEYS / 6,
                "gets still ask the sick node: %u messages", t.messages);
    if (!starves)
        use_own_disk(&t);

    t.starves = false;
    kv_sim_pause(w->sim, t.sick, 0);
    kv_sim_disk_pause(w->sim, t.sick, 0);
    if (sick_draw(w, 2))
        (void)request_all(&t, t.asker, KV_REQUEST_GET, 0);
    kv_sim_run(w->sim, 30 * SECOND);
    (void)request_all(&t, t.asker, KV_REQUEST_GET, 0);
    SICK_ASSERT(w, t.messages + KEYS / 15 >= usual * 3 / 4,
                "gets still avoid a node that is well: %u messages instead of %u", t.messages,
                usual);
    if (bursts)
        expect_burst(&t);
    if (!starves && w->policy.mode == KV_AP && w->nodes > w->policy.n)
        need_fallback(&t);
    sick_end(w);
}

Test(liveness, one_sick_node_stays_one)
{
    kvt_each_seed(WORTH, SEEDS, run_seed);
}

static void expect_disk_is_named(sick_cluster *w, const char *call, int err)
{
    SICK_ASSERT(w, err == KV_OK || err == KV_ENOTFOUND || strstr(kv_error_detail(), "disk"),
                "%s is %s: %s", call, kv_strerror(err), kv_error_detail());
}

static void use_old_ring(sick_cluster *w, kv *db)
{
    kv_iter *iter = NULL;
    kv *space = NULL;
    int err;

    expect_disk_is_named(w, "a put", kv_put(db, "0", 1, "", 0, NULL, NULL));
    expect_disk_is_named(w, "the next put", kv_put(db, "1", 1, "", 0, NULL, NULL));
    expect_disk_is_named(w, "a get", kv_get(db, "first", 5, NULL, NULL));
    expect_disk_is_named(w, "a delete", kv_delete(db, "0", 1, NULL, NULL));
    err = kv_iter_open(db, NULL, &iter);
    expect_disk_is_named(w, "a scan", err ? err : kv_iter_next(iter, NULL));
    kv_iter_close(iter);
    expect_disk_is_named(w, "opening the keyspace", kv_space(db, "other", NULL, &space));
    expect_disk_is_named(w, "creating a keyspace", kv_space(db, "third", NULL, &space));
    expect_disk_is_named(w, "dropping a keyspace", kv_space_drop(db, "doomed"));
    cr_assert_null(space);
}

static void create_space(sick_cluster *w, const char *name)
{
    kv *space = NULL;

    OK(kv_space(w->db[0], name, NULL, &space));
    OK(kv_close(space));
    kv_sim_run(w->sim, SECOND / 2);
}

/* The node cannot store the new ring document, and the other nodes may refuse its old one. */
Test(liveness, calls_name_the_disk_that_keeps_their_node_on_an_old_ring)
{
    for (unsigned i = 0; i < 4; i++) {
        bool hangs = i % 2;
        sick_cluster w;

        sick_init(&w, kvt_env_u64("SEED", 1));
        w.policy.mode = i / 2 ? KV_STRONG : KV_AP;
        sick_begin(&w);
        sick_note(&w, hangs ? "disk hangs" : "disk fails", 1, 0);
        create_space(&w, "doomed");
        OK(kv_put(w.db[1], "0", 1, "", 0, NULL, NULL)); /* so the next put is proposed at once */
        kv_sim_disk_pause(w.sim, 1, hangs);
        kv_sim_disk_errors(w.sim, 1, hangs ? 0 : 1000000);
        create_space(&w, "other");
        use_old_ring(&w, w.db[1]);
        kv_sim_disk_pause(w.sim, 1, 0);
        kv_sim_disk_errors(w.sim, 1, 0);
        if (!hangs) {
            OK(kv_sim_crash(w.sim, 1, KV_SIM_PROCESS_END));
            sick_open(&w, 1);
        }
        OK(kv_put(w.db[1], "2", 1, "", 0, NULL, NULL));
        sick_end(&w);
    }
}
