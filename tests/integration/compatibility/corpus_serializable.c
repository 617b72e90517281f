/*
 * Three nodes of a KV_SERIALIZABLE cluster for the format corpus, which were all closed or all
 * killed. m2 stopped first, so it needs the commit log of the others. The list has the format of
 * corpus_cluster.c. Every third key is deleted, and the space "leases" has times to live. A client
 * has changed its member after an uncertain write, which leaves a fence key (channel/channel.h).
 */
#include "integration/compatibility/corpus.h"
#include "sim/sim_cluster.h"

#define NODES        3u
#define CLIENT       NODES /* its machine */
#define KEYS         30u
#define YEARS_100_MS (UINT64_C(36525) * 24 * 3600 * 1000)

static void open_node(kv_sim *sim, unsigned node, kv_slice store_key, kv **db)
{
    static const char *const seeds[] = {"m0"};
    const kv_policy policy = {.size = sizeof policy, .mode = KV_SERIALIZABLE};
    kv_options o = {.size = sizeof o, .listen = "simulated", .seeds = seeds, .policy = &policy};
    kvt_plan plan;

    kvt_plan_tiny(&plan);
    plan.shape.segment_bytes = 16 << 10;
    o.seed_count = node ? 1 : 0;
    o.start = node ? KV_JOIN : KV_CREATE;
    o.flags = node == CLIENT ? KV_CLIENT : 0;
    o.store_key = store_key;
    corpus_check(kvi_sim_open_sized(sim, node, &o, &plan.shape, db), "open");
    kv_sim_run(sim, 3 * KVI_SECOND_NS);
}

/** Writes all keys of a space. If there is a list, this is the last round. */
static void write_keys(kv *db, const char *space, FILE *list)
{
    for (unsigned number = 0; number < KEYS; number++) {
        bool is_deleted = list && number % 3 == 0;
        char key[16], value[32];

        (void)snprintf(key, sizeof key, "key-%02u", number);
        (void)snprintf(value, sizeof value, "%s value of key %u", list ? "last" : "first", number);
        corpus_check(is_deleted ? kv_delete(db, key, strlen(key), NULL, NULL)
                                : kv_put(db, key, strlen(key), value, strlen(value), NULL, NULL),
                     key);
        if (!list)
            continue;
        fprintf(list, "%s ", space);
        corpus_write_hex(list, (kv_slice){key, strlen(key)});
        if (!is_deleted)
            corpus_write_hex(list, (kv_slice){value, strlen(value)});
        fputc('\n', list);
    }
}

static void save_node(kv_sim *sim, const char *dir, unsigned node)
{
    char path[CORPUS_PATH_MAX];

    if (snprintf(path, sizeof path, "%s/m%u", dir, node) >= (int)sizeof path)
        corpus_fail(dir, "too long");
    corpus_copy_store(sim->machines[node].env.fs, path);
}

static void make_uncertain_write(kv_sim *sim, kv *client)
{
    corpus_check(kv_put(client, "key-01", 6, "certain", 7, NULL, NULL), "put");
    for (unsigned node = 0; node < NODES; node++)
        kv_sim_cut(sim, node, CLIENT, 1);
    if (kv_put(client, "key-01", 6, "uncertain", 9, NULL, NULL) != KV_EUNCERTAIN)
        corpus_fail("a put without an answer", "it is not uncertain");
    kv_sim_heal(sim);
    kv_sim_run(sim, KVI_SECOND_NS);
}

static void stop_node(kv_sim *sim, unsigned node, kv *db, bool killed)
{
    corpus_check(killed ? kv_sim_crash(sim, node, KV_SIM_PROCESS_END) : kv_close(db), "stop");
}

static void make_cluster(const char *corpus, bool killed, kv_slice store_key)
{
    const kv_sim_options machines = {
        .size = sizeof machines, .seed = 5, .machines = NODES + 1, .partitions_log2 = 6};
    const kv_policy expiring = {.size = sizeof expiring, .ttl_ms = YEARS_100_MS};
    char dir[CORPUS_PATH_MAX];
    kv *db[NODES + 1], *leases;
    kv_sim *sim;
    FILE *list;

    (void)snprintf(dir, sizeof dir, "%s/cluster-serializable-%s%s", corpus,
                   store_key.data ? "encrypted-" : "", killed ? "killed" : "closed");
    if (!corpus_make_dir(dir))
        return;
    list = corpus_new_file(dir, "entries");
    corpus_check(kv_sim_new(&machines, &sim), "simulation");
    for (unsigned node = 0; node <= CLIENT; node++)
        open_node(sim, node, store_key, &db[node]);
    corpus_check(kv_space(db[0], "leases", &expiring, &leases), "space");
    write_keys(db[2], "-", NULL);
    write_keys(leases, "leases", NULL);
    corpus_check(kv_flush(db[1]), "flush");
    stop_node(sim, 2, db[2], killed);
    kv_sim_run(sim, 3 * KVI_SECOND_NS);
    make_uncertain_write(sim, db[CLIENT]);
    write_keys(db[CLIENT], "-", list);
    write_keys(leases, "leases", list);
    fprintf(list, "%lld\n", (long long)kvi_os_wall_ms(sim->machines[0].env.os.clock));
    if (fclose(list) != 0)
        corpus_fail(dir, "cannot write the list");
    corpus_check(kv_close(leases), "close");
    stop_node(sim, CLIENT, db[CLIENT], killed);
    stop_node(sim, 1, db[1], killed);
    stop_node(sim, 0, db[0], killed);
    for (unsigned node = 0; node < NODES; node++)
        save_node(sim, dir, node);
    kv_sim_free(sim);
}

void corpus_make_serializable(const char *corpus, kv_slice store_key)
{
    make_cluster(corpus, false, store_key);
    make_cluster(corpus, true, store_key);
}
