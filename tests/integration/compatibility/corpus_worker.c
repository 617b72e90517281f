/*
 * Makes the stores of the format corpus with this version of libkv (see corpus_test.c).
 *
 *   corpus_worker DIR ENCRYPTED-DIR
 *
 * For each kind of store it makes DIR/<kind>/store, the directory of a closed or killed store, and
 * DIR/<kind>/entries, the list of its contents. Each line has an entry: the name of the space ("-":
 * the default one), key and value in hexadecimal ("-": empty, "!": lost by damage), and the expiry.
 * DIR/cluster has the stores of three nodes, m0 to m2, and a list in a format of its own
 * (corpus_cluster.c).
 *
 * Existing kinds are never replaced. All stores come from simulated machines, so the same libkv
 * makes the same bytes.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "integration/compatibility/corpus.h"
#include "sim/engine/sample_store.h"
#include "sim/sim_cluster.h"
#include "system/base/hash.h"

#define SEED         7u
#define YEARS_100_MS (UINT64_C(36525) * 24 * 3600 * 1000)

[[noreturn]] void corpus_fail(const char *what, const char *why)
{
    fprintf(stderr, "corpus: %s: %s\n", what, why);
    exit(1);
}

void corpus_check(int err, const char *what)
{
    if (err)
        corpus_fail(what, kv_error_detail());
}

bool corpus_make_dir(const char *path)
{
    if (mkdir(path, 0755) == 0)
        return true;
    if (errno != EEXIST)
        corpus_fail(path, strerror(errno));
    return false;
}

/* --- the lists ---------------------------------------------------------------------------- */

FILE *corpus_new_file(const char *dir, const char *name)
{
    char path[CORPUS_PATH_MAX];
    FILE *f;

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    f = fopen(path, "wbx");
    if (!f)
        corpus_fail(path, strerror(errno));
    return f;
}

void corpus_write_hex(FILE *f, kv_slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        fprintf(f, "%02x", ((const uint8_t *)bytes.data)[i]);
    fputs(bytes.len == 0 ? "- " : " ", f);
}

static void write_entries(FILE *f, kv *db, const char *space)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    int err;

    corpus_check(kv_iter_open(db, NULL, &it), "an iterator");
    while ((err = kv_iter_next(it, &e)) == KV_OK) {
        fprintf(f, "%s ", space);
        corpus_write_hex(f, e.key);
        corpus_write_hex(f, (kv_slice){e.value.data, e.value.len});
        fprintf(f, "%lld\n", (long long)e.value.expires_ms);
    }
    if (err != KV_ENOTFOUND)
        corpus_check(err, "a walk");
    kv_iter_close(it);
}

typedef struct target {
    kvi_sim_fs *disk;
    const char *path;
} target;

static void write_file(void *user, const char *name)
{
    const target *t = user;
    kvi_buf bytes;
    FILE *f;

    if (strcmp(name, "LOCK") == 0)
        return;
    kvi_buf_init(&bytes, kvt_machine_mem());
    corpus_check(kvi_sim_fs_file_bytes(t->disk, KVT_STORE_PATH, name, &bytes), name);
    f = corpus_new_file(t->path, name);
    if (fwrite(bytes.data, 1, bytes.len, f) != bytes.len || fclose(f) != 0)
        corpus_fail(name, strerror(errno));
    kvi_buf_deinit(&bytes);
}

void corpus_copy_store(kvi_sim_fs *disk, const char *dir)
{
    target t = {disk, dir};

    if (!corpus_make_dir(dir))
        corpus_fail(dir, "it exists");
    corpus_check(kvi_sim_fs_each_file(disk, KVT_STORE_PATH, write_file, &t), dir);
}

static void end_kind(FILE *entries, kvi_sim_fs *disk, const char *dir)
{
    char store[CORPUS_PATH_MAX];

    if (fclose(entries) != 0)
        corpus_fail(dir, strerror(errno));
    (void)snprintf(store, sizeof store, "%s/store", dir);
    corpus_copy_store(disk, store);
}

/* --- the kinds ---------------------------------------------------------------------------- */

/** Makes a store with two spaces, tables in several levels, compressed and uncompressed, deletes, a
 *  large value, and a log. */
static void make_ordered(const char *dir)
{
    FILE *entries = corpus_new_file(dir, "entries");
    kv_op op = KV_OP_INIT;
    kvt_sample fixture;
    kvt_stage g;

    kvt_sample_init(&fixture, SEED, false);
    fixture.plan.options.compression = KV_COMPRESS_NONE;
    kvt_stage_begin(&g, &fixture);
    corpus_check(kvt_stage_open(&g), "open");
    op.ttl_ms = YEARS_100_MS;
    corpus_check(kvt_stage_put(&g, 5, 100, &op), "put");
    corpus_check(kv_flush(g.m.db), "flush");
    corpus_check(kvt_stage_put(&g, 6, 0, &op), "put");
    corpus_check(kvt_stage_delete(&g, 7, NULL), "delete");
    write_entries(entries, g.m.db, "-");
    write_entries(entries, g.other, KVT_SAMPLE_OTHER);
    corpus_check(kvt_stage_close(&g), "close");
    end_kind(entries, g.m.env.fs, dir);
    kvt_stage_end(&g);
    kvt_sample_deinit(&fixture);
}

/** Makes the only node of a cluster, with its identity, its ring document, and stored objects. */
static void make_node(const char *dir, kv_slice store_key)
{
    FILE *entries = corpus_new_file(dir, "entries");
    char key[16], value[64];
    kvi_api_open_env open_env = {.ring_bits = 4};
    kvt_machine m;
    kvt_plan plan;

    kvt_plan_tiny(&plan);
    plan.options.layout = KV_PLACED;
    plan.options.mode = KV_STEPPED;
    plan.options.store_key = store_key;
    kvt_machine_init(&m, &plan, SEED);
    open_env.env = &m.env.os;
    open_env.shape = &plan.shape;
    corpus_check(kvi_api_open_over(KVT_STORE_PATH, &plan.options, &open_env, &m.db), "open");
    for (int i = 0; i < 40; i++) {
        (void)snprintf(key, sizeof key, "key-%02d", i % 30);
        (void)snprintf(value, sizeof value, "value %d of a placed store", i);
        corpus_check(kv_put(m.db, key, strlen(key), value, strlen(value), NULL, NULL), "put");
        if (i == 20)
            corpus_check(kv_flush(m.db), "flush");
    }
    corpus_check(kv_delete(m.db, "key-03", 6, NULL, NULL), "delete");
    write_entries(entries, m.db, "-");
    corpus_check(kvt_machine_close(&m), "close");
    end_kind(entries, m.env.fs, dir);
    kvt_machine_deinit(&m);
}

static void make_placed(const char *dir)
{
    make_node(dir, (kv_slice){NULL, 0});
}

static void make_encrypted_placed(const char *dir)
{
    make_node(dir, CORPUS_KEY);
}

/** Writes a table of several pages, and then a record of the log. Lists the entries. */
static void write_session(kv *db, unsigned session, FILE *entries)
{
    uint8_t value[1500];

    for (unsigned i = 0; i < 5; i++) {
        const uint8_t key[] = {'k', (uint8_t)session, (uint8_t)i};
        size_t len = i < 4 ? sizeof value : 10;

        for (size_t at = 0; at < len; at++)
            value[at] = (uint8_t)kvi_hash64(key, sizeof key, at);
        if (i == 4)
            corpus_check(kv_flush(db), "flush");
        corpus_check(kv_put(db, key, sizeof key, value, len, NULL, NULL), "put");
        fputs("- ", entries);
        corpus_write_hex(entries, (kv_slice){key, sizeof key});
        corpus_write_hex(entries, (kv_slice){value, len});
        fputs("0\n", entries);
    }
}

/** Makes a store in three sessions, which have these keys. */
static void make_with_keys(const char *dir, const kv_slice keys[3], bool killed)
{
    FILE *entries = corpus_new_file(dir, "entries");
    kvt_machine m;
    kvt_plan plan;

    kvt_plan_tiny(&plan);
    plan.shape.level0_compact = 20; /* the old tables stay */
    plan.shape.level0_stall = 40;
    kvt_machine_init(&m, &plan, SEED);
    for (unsigned i = 0; i < 3; i++) {
        plan.options.old_store_key = plan.options.store_key;
        plan.options.store_key = keys[i];
        plan.options.flags = keys[i].data ? KV_ENCRYPT_EXISTING : 0;
        corpus_check(kvt_machine_open(&m), "open");
        write_session(m.db, i, entries);
        if (killed)
            kvt_machine_kill(&m);
        else
            corpus_check(kvt_machine_close(&m), "close");
    }
    end_kind(entries, m.env.fs, dir);
    kvt_machine_deinit(&m);
}

static void make_encrypted_closed(const char *dir)
{
    make_with_keys(dir, (kv_slice[]){CORPUS_KEY, CORPUS_KEY, CORPUS_KEY}, false);
}

/** Makes a killed store with plain tables, and with tables of two secrets. */
static void make_encrypted_converted(const char *dir)
{
    make_with_keys(dir, (kv_slice[]){{NULL, 0}, {"an earlier key of it", 20}, CORPUS_KEY}, true);
}

/** Writes a table with each kind of item that columns have, and lists the entries. */
static void write_columns(kv *db, uint8_t session, FILE *entries)
{
    uint8_t key[160], value[200];

    for (unsigned i = 0; i < 300; i++) {
        unsigned n = i * 7 % 300; /* so that sequence numbers also fall */
        size_t key_len = n < 290 ? 6 + n / 100 : sizeof key;
        size_t len = n < 240 ? n % 9 : n < 280 ? 40 : sizeof value;

        memset(key, 'k', sizeof key);
        key[1] = session;
        key[4] = (uint8_t)(n * 50 >> 8);
        key[5] = (uint8_t)(n * 50);
        for (size_t at = 0; at < len; at++) /* zstd cannot compress the longer ones */
            value[at] = (uint8_t)(n < 240 ? n % 3 : kvi_hash64(key, key_len, at));
        corpus_check(kv_put(db, key, key_len, value, len, NULL, NULL), "put");
        if (n % 11 == 0) {
            corpus_check(kv_delete(db, key, key_len, NULL, NULL), "delete");
            continue;
        }
        fputs("- ", entries);
        corpus_write_hex(entries, (kv_slice){key, key_len});
        corpus_write_hex(entries, (kv_slice){value, len});
        fputs("0\n", entries);
    }
    corpus_check(kv_flush(db), "flush");
    corpus_check(
        kv_compact(db, &(kv_range){.size = sizeof(kv_range), .prefix = {key, 2}}, NULL, NULL, NULL),
        "compact");
}

/** Makes a store in table format 1, upgrades it, and writes tables of format 2. */
static void make_upgraded(const char *dir, kv_slice store_key)
{
    FILE *entries = corpus_new_file(dir, "entries");
    kvt_machine m;
    kvt_plan plan;

    kvt_plan_tiny(&plan);
    plan.shape.memtable_bytes = 64 << 10;
    plan.shape.block_bytes = 1024;
    plan.options.store_key = store_key;
    kvt_machine_init(&m, &plan, SEED);
    for (uint8_t session = 0; session < 2; session++) {
        plan.options.flags = session == 0 ? KV_TABLE_FORMAT_1 : KV_UPGRADE_TABLES;
        corpus_check(kvt_machine_open(&m), "open");
        write_columns(m.db, session, entries);
        corpus_check(kvt_machine_close(&m), "close");
    }
    end_kind(entries, m.env.fs, dir);
    kvt_machine_deinit(&m);
}

static void make_columns(const char *dir)
{
    make_upgraded(dir, (kv_slice){NULL, 0});
}

static void make_encrypted_columns(const char *dir)
{
    make_upgraded(dir, CORPUS_KEY);
}

/** Creates the keyspace "spared" with two replicas. In the mask of a loss, it has the same bit as
 *  the default keyspace. */
static void create_spared(kv *db)
{
    const kv_policy policy = {.size = sizeof policy, .n = 2};

    for (;;) {
        kv *space;
        uint64_t bit;

        corpus_check(kv_space(db, "spared", &policy, &space), "space");
        bit = kvi_wire_loss_bit(space->space);
        corpus_check(kv_close(space), "close");
        if (bit == kvi_wire_loss_bit(db->space))
            return;
        corpus_check(kv_space_drop(db, "spared"), "drop");
    }
}

/** Declares the last of three nodes lost, removes all nodes except the first, and then leaves
 *  "spared" one replica. */
static void lose_and_shrink(kv_sim *sim, kv *db, const uint64_t ids[3])
{
    const kv_policy one = {.size = sizeof one, .n = 1};
    const kv_ring_change changes[] = {
        {.size = sizeof *changes, .what = KV_RING_REMOVE, .node = ids[1]},
        {.size = sizeof *changes, .what = KV_RING_REMOVE, .node = ids[2]},
        {.size = sizeof *changes, .what = KV_RING_POLICY, .space = "spared", .policy = &one}};

    kv_sim_run(sim, 20 * KVI_SECOND_NS);
    corpus_check(kv_ring_lose(db, ids[2], NULL), "lose");
    for (size_t i = 0; i < 3; i += 2) {
        kv_plan plan = {.size = sizeof plan, .changes = &changes[i], .change_count = i ? 1 : 2};

        corpus_check(kv_ring_plan(db, &plan, NULL), "plan");
        corpus_check(kv_ring_commit(db, &plan, NULL), "commit");
        kv_sim_run(sim, 60 * KVI_SECOND_NS);
    }
}

/** Runs a node that has just been opened until its scrubber has begun a pass, and closes it before
 *  the pass ends. Writes the scrubber's table, last table and block to dir/scrubber. */
static void close_while_scrubbing(kv_sim *sim, kv *db, const char *dir)
{
    const kvi_lsm_scrubber *at = &db->store->node->scrub.reached;
    FILE *f = corpus_new_file(dir, "scrubber");

    for (unsigned ms = 0; at->table == 0; ms++) {
        if (ms == 60000)
            corpus_fail(dir, "the scrubber was never seen within a pass");
        kv_sim_run(sim, KVI_MS_NS);
    }
    fprintf(f, "%u %u %u\n", (unsigned)at->table, (unsigned)at->last_table, (unsigned)at->block);
    if (fclose(f) != 0)
        corpus_fail(dir, strerror(errno));
    corpus_check(kv_close(db), "close");
}

/** Makes the last node of a cluster with one replica, which has lost a third of its partitions.
 *  dir/loss has their number, and the time of the loss in ms. The record of the loss has an
 *  exception for "spared", and the node has saved the positions of its scans. */
static void make_after_loss(const char *dir)
{
    static const char *const seeds[] = {"m0"};
    const kv_sim_options machines = {
        .size = sizeof machines, .seed = SEED, .machines = 3, .partitions_log2 = 6};
    const kv_policy policy = {.size = sizeof policy, .n = 1};
    FILE *entries = corpus_new_file(dir, "entries"), *loss = corpus_new_file(dir, "loss");
    kv_options o = {.size = sizeof o, .listen = "simulated", .seeds = seeds, .policy = &policy};
    kv_redundancy r = KV_REDUNDANCY_INIT;
    uint64_t ids[3];
    kvt_plan plan;
    kv_sim *sim;
    kv *db[3];

    kvt_plan_tiny(&plan);
    corpus_check(kv_sim_new(&machines, &sim), "simulation");
    for (unsigned i = 0; i < 3; i++) {
        o.seed_count = i ? 1 : 0;
        o.start = i ? KV_JOIN : KV_CREATE;
        corpus_check(kvi_sim_open_sized(sim, i, &o, &plan.shape, &db[i]), "open");
        kv_sim_run(sim, 10 * KVI_SECOND_NS);
        ids[i] = kvi_node_id(db[i]->store->node);
    }
    for (const char *key = "abcdefghijkl"; *key; key++)
        corpus_check(kv_put(db[0], key, 1, "value", 5, NULL, NULL), "put");
    create_spared(db[0]);
    corpus_check(kv_close(db[2]), "close");
    lose_and_shrink(sim, db[0], ids);
    corpus_check(kv_ring_redundancy(db[0], NULL, 0, NULL, &r, &(size_t){1}), "redundancy");
    fprintf(loss, "%u %lld\n", (unsigned)r.last_loss_partitions, (long long)r.last_loss_ms);
    if (fclose(loss) != 0)
        corpus_fail(dir, strerror(errno));
    write_entries(entries, db[0], "-");
    corpus_check(kv_flush(db[0]), "flush");
    corpus_check(kv_close(db[1]), "close");
    corpus_check(kv_close(db[0]), "close");
    o = (kv_options){.size = sizeof o, .listen = "simulated", .flags = KV_MUST_EXIST};
    corpus_check(kvi_sim_open_sized(sim, 0, &o, &plan.shape, &db[0]), "open");
    close_while_scrubbing(sim, db[0], dir);
    end_kind(entries, sim->machines[0].env.fs, dir);
    kv_sim_free(sim);
}

static void make_kind(const char *dir, const char *kind, void (*make)(const char *dir))
{
    char path[CORPUS_PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/%s", dir, kind);
    if (corpus_make_dir(path))
        make(path);
}

int main(int argc, char **argv)
{
    if (argc != 3)
        corpus_fail("usage", "corpus_worker DIR ENCRYPTED-DIR");
    (void)corpus_make_dir(argv[1]);
    make_kind(argv[1], "ordered", make_ordered);
    make_kind(argv[1], "placed", make_placed);
    make_kind(argv[1], "after-loss", make_after_loss);
    make_kind(argv[1], "columns", make_columns);
    corpus_make_ordered(argv[1]);
    corpus_make_cluster(argv[1]);
    corpus_make_serializable(argv[1], (kv_slice){NULL, 0});
    (void)corpus_make_dir(argv[2]);
    make_kind(argv[2], "encrypted-closed", make_encrypted_closed);
    make_kind(argv[2], "encrypted-converted", make_encrypted_converted);
    make_kind(argv[2], "encrypted-placed", make_encrypted_placed);
    make_kind(argv[2], "encrypted-columns", make_encrypted_columns);
    corpus_make_serializable(argv[2], CORPUS_KEY);
    return 0;
}
