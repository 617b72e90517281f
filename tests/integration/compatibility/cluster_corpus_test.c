/*
 * The three nodes of a cluster, as each released format has left them,
 * tests/corpus/<format>/cluster* (corpus_cluster.c). They start together, and each returns every
 * key as listed. Deleted keys stay deleted, and hints reach the node they were kept for.
 *
 * The cluster runs in the simulator, with its clocks at the time of the corpus. A build without
 * encryption leaves out the encrypted clusters.
 */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/crypt/cipher.h"
#include "integration/compatibility/corpus.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/tags.h"

#define NODES  3u
#define SECOND KVI_SECOND_NS

typedef struct cluster {
    kv_sim *sim;
    kv *db[NODES];
    kv_slice store_key;
    bool is_serializable; /* it has a commit log instead of hints and replicas of keys */
} cluster;

static void load_file(void *disk, const char *dir, const char *name)
{
    char path[CORPUS_PATH_MAX];
    kvi_buf bytes;

    corpus_join(path, dir, name);
    corpus_read_file(path, &bytes);
    OK(kvi_sim_fs_put_file(disk, KVT_STORE_PATH, name, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
}

/** Returns the time in the last line of the list. */
static int64_t time_of(const char *list)
{
    const char *last;
    int64_t now_ms;
    kvi_buf bytes;

    corpus_read_file(list, &bytes);
    OK(kvi_buf_append(&bytes, "", 1));
    last = (const char *)bytes.data + bytes.len - 2;
    while (last > (const char *)bytes.data && last[-1] != '\n')
        last--;
    now_ms = strtoll(last, NULL, 10);
    kvi_buf_deinit(&bytes);
    return now_ms;
}

static void open_nodes(cluster *c, const char *dir, const char *list)
{
    static const char *const seeds[] = {"m0"};
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_options options = KV_OPTIONS_INIT;
    int64_t now_ms = time_of(list);

    o.seed = 1;
    o.machines = NODES;
    OK(kv_sim_new(&o, &c->sim));
    options.flags = KV_MUST_EXIST;
    options.store_key = c->store_key;
    options.listen = "simulated";
    options.seeds = seeds;
    options.seed_count = 1;
    for (unsigned node = 0; node < NODES; node++) {
        const kvi_sim_env *env = &c->sim->machines[node].env;
        char store[CORPUS_PATH_MAX], name[8];

        (void)snprintf(name, sizeof name, "m%u", node);
        corpus_join(store, dir, name);
        cr_assert_gt(corpus_each(store, load_file, env->fs), 3, "%s has hardly a file", store);
        kv_sim_clock_jump(c->sim, node, now_ms - kvi_os_wall_ms(env->os.clock));
        OK(kv_sim_open(c->sim, node, &options, &c->db[node]));
    }
    kv_sim_run(c->sim, 10 * SECOND);
}

static void check_hints(cluster *c)
{
    for (unsigned node = 0; node < NODES; node++) {
        kv_statistics stats = KV_STATISTICS_INIT;

        OK(kv_stats(c->db[node], &stats));
        cr_assert_eq(stats.members_alive, NODES);
        cr_assert_eq(stats.hints, 0, "node %u still keeps hints", node);
        if (node < 2)
            cr_assert_gt(stats.hints_delivered, 0, "node %u has delivered no hint", node);
    }
}

static void check_replicas(kv *db, kv_slice key)
{
    kv_replica replicas[NODES] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
    kv_op op = KV_OP_INIT;
    size_t count = NODES;

    op.flags = KV_PRIMARIES_ONLY;
    OK(kv_explain(db, key.data, key.len, &op, replicas, &count));
    cr_assert_eq(count, NODES);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert(replicas[i].answer == KV_OK && replicas[i].version == replicas[0].version,
                  "%.*s: the replicas differ", (int)key.len, (const char *)key.data);
}

/** Checks a key. The rest of the line has its values, in any order. */
static void check_key(kv *db, kv_slice key, char *line)
{
    static const int codes[] = {KV_ENOTFOUND, KV_OK, KV_ESIBLINGS};
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(db, key.data, key.len, NULL, &r);
    unsigned listed = 0;

    for (; *line != '\n'; listed++) {
        kv_slice value = corpus_take_bytes(&line);
        bool found = false;

        for (uint32_t i = 0; i < r.count; i++)
            found |= r.values[i].len == value.len &&
                     memcmp(r.values[i].data, value.data, value.len) == 0;
        cr_assert(found, "%.*s has lost a value", (int)key.len, (const char *)key.data);
    }
    cr_assert(listed < 3 && listed == r.count && err == codes[listed],
              "%.*s: %u values, not %u: %d", (int)key.len, (const char *)key.data,
              (unsigned)r.count, listed, err);
    kv_result_free(&r);
}

static void check_keys(cluster *c, const char *list)
{
    char *line = NULL;
    size_t cap = 0;
    unsigned count = 0;
    FILE *f = fopen(list, "r");

    cr_assert(f, "%s is missing", list);
    while (getline(&line, &cap, f) > 0 && strchr(line, ' ')) {
        char *rest = line;
        const char *space = strsep(&rest, " ");
        kv_slice key = corpus_take_bytes(&rest);
        kv *node = c->db[count++ / 3 % NODES], *db = node;

        if (strcmp(space, "-") != 0)
            OK(kv_space(node, space, NULL, &db));
        check_key(db, key, rest);
        /* A register or a commit needs only a majority. */
        if (!c->is_serializable && strcmp(space, "strong") != 0)
            check_replicas(db, key);
        if (db != node)
            OK(kv_close(db));
    }
    cr_assert_gt(count, 0, "%s is empty", list);
    free(line);
    (void)fclose(f);
}

/** Requires that a changed keyspace accepts its first policy, and has the new one. */
static void check_changed_policy(kv *db)
{
    kv_policy policy = {.size = sizeof policy, .n = 1, .mode = KV_STRONG};
    kv *space;

    OK(kv_space(db, "strong", &policy, &space));
    OK(kv_space_policy(space, &policy));
    cr_assert(policy.n == NODES && policy.mode == KV_STRONG);
    OK(kv_close(space));
}

static void try_kind(void *clusters, const char *format, const char *kind)
{
    char dir[CORPUS_PATH_MAX], list[CORPUS_PATH_MAX];
    cluster c = {0};

    if (strstr(kind, "encrypted"))
        c.store_key = CORPUS_KEY;
    if (!corpus_is_cluster(kind) || (c.store_key.data && kvi_cipher_check()))
        return;
    ++*(unsigned *)clusters;
    corpus_join(dir, format, kind);
    corpus_join(list, dir, "entries");
    open_nodes(&c, dir, list);
    c.is_serializable = strstr(kind, "serializable") != NULL;
    if (!c.is_serializable)
        check_hints(&c);
    check_keys(&c, list);
    if (strcmp(kind, "cluster-policy") == 0)
        check_changed_policy(c.db[0]);
    OK(kv_put(c.db[0], "new", 3, "value", 5, NULL, NULL));
    OK(kv_get(c.db[2], "new", 3, NULL, NULL));
    for (unsigned node = 0; node < NODES; node++)
        OK(kv_close(c.db[node]));
    kv_sim_free(c.sim);
}

static void try_format(void *user, const char *corpus, const char *format)
{
    char dir[CORPUS_PATH_MAX];
    unsigned clusters = 0;

    (void)user;
    corpus_join(dir, corpus, format);
    (void)corpus_each(dir, try_kind, &clusters);
    cr_assert(clusters > 0 || *format == '2' /* encrypted */, "%s has no cluster", dir);
}

Test(corpus, a_cluster_of_each_format, TAGS(clock))
{
    (void)corpus_each(CORPUS, try_format, NULL);
}
