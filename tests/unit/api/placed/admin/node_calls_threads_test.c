/*
 * Calls on another node with real threads and files: the member has one worker, takes writes
 * meanwhile, and closes during a task.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

#define KEYS   300u
#define ROUNDS 4u

static char dir[256];
static kv_loop *loop;
static kv *node, *client;
static uint64_t id;
static atomic_bool stop;
static atomic_uint calls_ended;

static const char *path_of(const char *name)
{
    static char path[sizeof dir + 32];

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    return path;
}

static void open_both(void)
{
    static const char *const seeds[] = {"node"};
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_options o = KV_OPTIONS_INIT, of_client;
    kv_health health = KV_HEALTH_INIT;
    kv_member member = KV_MEMBER_INIT;

    stop = false;
    calls_ended = 0;
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_loop_new(NULL, &loop));
    o.flags = KV_TRUSTED_NETWORK;
    o.transport = &transport;
    o.timeout_ms = 60000;
    of_client = o;
    policy.n = 1;
    o.policy = &policy;
    o.listen = "node";
    o.start = KV_CREATE;
    o.durability = KV_OS;
    o.workers = 1;
    o.checkpoint_dir = dir;
    OK(kv_loop_transport(loop, &transport));
    OK(kv_open(path_of("store"), &o, &node));
    OK(kv_put(node, "first", 5, "", 0, NULL, NULL));
    OK(kv_cluster_health(node, NULL, &health, &member, &(size_t){1}));
    cr_assert_eq(health.problems, 0, "%s", health.why);
    id = member.node;
    of_client.flags |= KV_CLIENT;
    of_client.listen = "client";
    of_client.seeds = seeds;
    of_client.seed_count = 1;
    OK(kv_loop_transport(loop, &transport));
    OK(kv_open(NULL, &of_client, &client));
}

static void close_both(void)
{
    OK(kv_close(client));
    OK(kv_close(node));
    kv_loop_free(loop);
    kvt_rmtree(dir);
}

static void *write_keys(void *failure)
{
    for (unsigned i = 0; !stop && *(int *)failure == KV_OK; i = (i + 1) % KEYS)
        *(int *)failure = kv_put(node, &i, sizeof i, dir, sizeof dir, NULL, NULL);
    return NULL;
}

Test(api_node_calls_threads, tasks_run_beside_writes, TAGS(clock), .init = open_both,
     .fini = close_both)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    int failure = KV_OK;
    char name[16];
    pthread_t writer;
    kv *copy;

    cr_assert_eq(pthread_create(&writer, NULL, write_keys, &failure), 0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        (void)snprintf(name, sizeof name, "copy%u", i);
        OK(kv_node_compact(client, id, NULL, NULL));
        OK(kv_node_verify(client, id, NULL, NULL));
        OK(kv_node_checkpoint(client, id, name, NULL));
        OK(kv_node_stats(client, id, NULL, &stats));
    }
    stop = true;
    cr_assert_eq(pthread_join(writer, NULL), 0);
    cr_assert(failure == KV_OK && stats.flushes > 0);
    o.flags = KV_READ_ONLY;
    OK(kv_open(path_of(name), &o, &copy));
    OK(kv_get(copy, "first", 5, NULL, NULL));
    OK(kv_close(copy));
}

static void *compact_again_and_again(void *unused)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 200;
    while (!stop) {
        (void)kv_node_compact(client, id, &op, NULL);
        calls_ended++;
    }
    return unused;
}

Test(api_node_calls_threads, a_member_closes_during_tasks, TAGS(clock), .init = open_both,
     .fini = close_both)
{
    kv_options o = KV_OPTIONS_INIT;
    pthread_t caller;

    cr_assert_eq(pthread_create(&caller, NULL, compact_again_and_again, NULL), 0);
    for (unsigned i = 0; calls_ended < ROUNDS; i = (i + 1) % KEYS)
        OK(kv_put(node, &i, sizeof i, dir, sizeof dir, NULL, NULL));
    OK(kv_close(node));
    stop = true;
    cr_assert_eq(pthread_join(caller, NULL), 0);
    OK(kv_open(path_of("store"), &o, &node));
    OK(kv_verify(node, &(kv_verify_report)KV_VERIFY_REPORT_INIT));
    OK(kv_get(node, "first", 5, NULL, NULL));
}
