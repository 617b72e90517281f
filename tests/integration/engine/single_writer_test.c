/*
 * The program of a single writer (sim/single_writer/program.h) with real threads and files, in each
 * mode. A cluster has three threaded nodes on the network within the process. The options are the
 * defaults, except that a busy machine causes no timeout.
 *
 * SEED: the first seed. SEEDS / 100 seeds run in each mode. A seed fixes the calls, but not how the
 * threads interleave.
 */
#include <criterion/criterion.h>
#include <poll.h>
#include <stdio.h>

#include "sim/scale.h"
#include "sim/single_writer/program.h"
#include "support/check.h"
#include "support/has_cluster.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODES         3u
#define CALLS         1000u /* in a standalone store */
#define CLUSTER_CALLS 300u
#define TIMEOUT_MS    120000u
#define PATH_BYTES    400u

typedef struct mode {
    const char *name;
    uint8_t mode, workers;
    uint32_t flags;
} mode;

static const mode MODES[] = {{"threaded", KV_THREADED, 0, 0},
                             {"callbacks in step", KV_THREADED, 0, KV_CALLBACKS_IN_STEP},
                             {"stepped", KV_STEPPED, 0, 0},
                             {"stepped with workers", KV_STEPPED, 2, 0}};

typedef struct fixture {
    char dir[PATH_BYTES];
    enum kvt_column kind;
    kv_loop *loop;
    kv *stores[NODES + 1]; /* the last one that is open is the writer's */
    unsigned count;
} fixture;

static void step(void *user)
{
    const fixture *w = user;
    kv *db = w->stores[w->count - 1];
    struct pollfd p = {.fd = kv_pollfd(db), .events = POLLIN};

    OK(kv_step(db, 0));
    (void)poll(&p, 1, kv_next_deadline(db) == 0 ? 0 : 1);
}

static int open_copy(void *user, const char *checkpoint, kv **out)
{
    const fixture *w = user;
    const kv_options o = {.size = sizeof o,
                          .flags = checkpoint && w->kind == KVT_SERIALIZABLE ? KV_READ_ONLY : 0};

    return kv_open(checkpoint, &o, out);
}

static void open_store(fixture *w, const kvt_stage *stage, const mode *m)
{
    static const char *const ADDRESSES[NODES] = {"n0", "n1", "n2"};
    const kv_policy policy = kvt_policy_of(stage->kind);
    kv_options o = {.size = sizeof o, .flags = m->flags, .mode = m->mode, .workers = m->workers};
    kv_transport transport = KV_TRANSPORT_INIT;
    unsigned i = w->count++;
    char path[PATH_BYTES + 16];

    (void)snprintf(path, sizeof path, "%s%u", w->dir, i);
    if (w->loop) {
        OK(kv_loop_transport(w->loop, &transport));
        o.transport = &transport;
        o.listen = i < NODES ? ADDRESSES[i] : "client";
        o.flags |= i < NODES ? 0 : KV_CLIENT;
        o.start = i ? KV_JOIN : KV_CREATE;
        o.policy = i == 0 || (i < NODES && w->kind == KVT_SERIALIZABLE) ? &policy : NULL;
        o.seeds = ADDRESSES;
        o.seed_count = i ? 1 : 0;
        o.timeout_ms = TIMEOUT_MS;
    }
    OK(kv_open(i < NODES ? path : NULL, &o, &w->stores[i]));
    if (w->loop && w->kind != KVT_SERIALIZABLE) /* which serves only when all nodes have joined */
        OK(kv_wait_cluster(w->stores[i], NULL));
}

static void run_seed(uint64_t seed, enum kvt_column kind, bool client, const mode *m)
{
    fixture w = {.kind = kind};
    kvt_stage stage = {.kind = kind,
                       .client = client,
                       .mode = m->name,
                       .now_ms = (int64_t)time(NULL) * 1000,
                       .dir = w.dir,
                       .user = &w,
                       .step = m == MODES ? NULL : step,
                       .open_copy = open_copy};
    bool passed;

    kvt_tmpdir(w.dir, sizeof w.dir - 1);
    memcpy(w.dir + strlen(w.dir), "/", 2);
    if (kind != KVT_STANDALONE)
        OK(kv_loop_new(NULL, &w.loop));
    while (w.loop && w.count < NODES - 1 + client)
        open_store(&w, &stage, MODES);
    open_store(&w, &stage, m);
    stage.db = w.stores[w.count - 1];
    passed = kvt_program_run(&stage, seed, w.loop ? CLUSTER_CALLS : CALLS);
    while (w.count > 0)
        OK(kv_close(w.stores[--w.count]));
    if (w.loop)
        kv_loop_free(w.loop);
    kvt_rmtree(w.dir);
    cr_assert(passed, "an answer differs from that of the map");
}

static void run_modes(enum kvt_column kind, bool client)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(100, 1);

    if (kind != KVT_STANDALONE)
        NEEDS_CLUSTER();
    for (uint64_t seed = first; seed < first + seeds; seed++)
        for (size_t i = 0; i < sizeof MODES / sizeof *MODES; i++)
            run_seed(seed, kind, client, &MODES[i]);
}

Test(single_writer_threads, a_standalone_store_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_STANDALONE, false);
}

Test(single_writer_threads, a_node_with_siblings_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_SIBLINGS, false);
}

Test(single_writer_threads, a_node_with_last_write_wins_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_LAST_WRITE_WINS, false);
}

Test(single_writer_threads, a_node_with_strong_keys_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_STRONG, false);
}

Test(single_writer_threads, a_client_with_siblings_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_SIBLINGS, true);
}

Test(single_writer_threads, a_client_with_last_write_wins_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_LAST_WRITE_WINS, true);
}

Test(single_writer_threads, a_client_with_strong_keys_answers_like_a_map, TAGS(clock))
{
    run_modes(KVT_STRONG, true);
}

Test(single_writer_threads, a_serializable_node_answers_like_a_standalone_store, TAGS(clock))
{
    run_modes(KVT_SERIALIZABLE, false);
}

Test(single_writer_threads, a_serializable_client_answers_like_a_standalone_store, TAGS(clock))
{
    run_modes(KVT_SERIALIZABLE, true);
}
