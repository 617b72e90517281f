/*
 * One flipped bit in a table leaves one copy of each record that has two (lsm/keyspace.h): those of
 * keyspaces, of a node, and its generations.
 *
 * The stores are plain or encrypted, and standalone or a node. Each flush has new records, and a
 * different amount of data between them and their copies. The check takes the list of records from
 * the store, so it covers every kind. A standalone store must also list and open all its keyspaces
 * after a salvage. SEED: other amounts, and other bits.
 */
#include <kv_sim.h>

#include "api/calls/open.h"
#include "api/store.h"
#include "cluster/storage/traits.h"
#include "engine/crypt/cipher.h"
#include "engine/lsm/keyspace.h"
#include "engine/manifest/file_names.h"
#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/has_cluster.h"

#define STRIDE      509u /* bytes between two bits */
#define FLUSHES     12u
#define RECORDS_MAX 128u
#define FILES_MAX   64u

typedef struct record {
    kvi_buf own, copy, value;
} record;

static kv_sim *sim;
static kv_options options;
static kvt_rng rng;
static record records[RECORDS_MAX];
static kvi_file_name tables[FILES_MAX];
static size_t record_count, table_count, space_count;
static bool has_generation;

static void note_table(void *user, const char *name)
{
    uint64_t number;

    (void)user;
    cr_assert_lt(table_count, FILES_MAX);
    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE)
        (void)snprintf(tables[table_count++], sizeof tables[0], "%s", name);
}

static void list_records(kvi_lsm *l)
{
    static const uint8_t own = KVI_KEYSPACE_OWN;
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];
    const kvi_lsm_bounds copies = {{prefix, kvi_keyspace_put_prefix(prefix, KVI_KEYSPACE_COPIES)},
                                   {NULL, 0}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;

    OK(kvi_lsm_iter_open(l, &copies, KVI_LSM_SEQ_LATEST, &it));
    for (record_count = 0; kvi_lsm_iter_next(it, &e) == KV_OK; record_count++) {
        const uint8_t *rest = kvi_slice_bytes(e.key) + sizeof prefix;
        record *r = &records[record_count];

        cr_assert_lt(record_count, RECORDS_MAX);
        has_generation |= *rest == KVI_KEYSPACE_GENERATIONS;
        OK(kvi_buf_set(&r->own, &own, *rest != KVI_KEYSPACE_GENERATIONS));
        OK(kvi_buf_append(&r->own, rest, e.key.len - sizeof prefix));
        OK(kvi_buf_set(&r->copy, e.key.data, e.key.len));
        OK(kvi_buf_set(&r->value, e.value.data, e.value.len));
    }
    kvi_lsm_iter_close(it);
    cr_assert_gt(record_count, 2);
}

static bool has_value(kvi_lsm *l, const kvi_buf *key, const kvi_buf *value, kvi_buf *found)
{
    const kvi_lsm_get g = {kvi_buf_slice(key), KVI_LSM_SEQ_LATEST, 0, false};

    return kvi_lsm_get_copy(l, &g, found, NULL) == KV_OK &&
           kvi_slice_eq(kvi_buf_slice(found), kvi_buf_slice(value));
}

static void check_keyspaces(kvi_sim_env *env, uint32_t flags)
{
    kv_space_info spaces[FLUSHES + 1];
    kv_options o = options;
    size_t count = FLUSHES + 1;
    kv *db, *space;

    for (size_t i = 0; i < count; i++)
        spaces[i] = (kv_space_info)KV_SPACE_INFO_INIT;
    o.flags = flags;
    o.mode = KV_STEPPED;
    OK(kvi_api_open(KVT_STORE_PATH, &o, &env->os, NULL, &db));
    OK(kv_spaces(db, spaces, &count));
    cr_assert_eq(count, space_count, "damage: %zu of %zu keyspaces are listed", count, space_count);
    for (size_t i = 0; i < count; i++) {
        cr_assert(i == 0 || strcmp(spaces[i - 1].name, spaces[i].name) < 0);
        OK(kv_space(db, spaces[i].name, NULL, &space));
        OK(kv_close(space));
    }
    OK(kv_close(db));
    kvi_sim_env_restart(env);
}

/** Opens the engine on a copy of the disk, in which one byte of a table is replaced. */
static void try_byte(const char *table, size_t at, uint8_t byte)
{
    kvi_sim_env env;
    kvi_budget budget;
    const kvi_lsm_options o = {.env = &env.os,
                               .budget = &budget,
                               .path = KVT_STORE_PATH,
                               .read_only = true,
                               .placed = &kvi_storage_traits,
                               .keys.key = options.store_key};
    kvi_sim_fs *disk;
    kvi_buf found;
    kvi_lsm *l;

    OK(kvi_sim_fs_crash_copy(sim->machines[0].env.fs, KVI_SIM_KEEP, 1, &disk));
    OK(kvi_sim_fs_patch(disk, KVT_STORE_PATH, table, at, &byte, 1));
    kvi_sim_env_init_on(&env, kvt_machine_mem(), 1, disk);
    kvi_budget_init(&budget, 16 << 20);
    kvi_buf_init(&found, kvt_machine_mem());
    OK(kvi_lsm_open(&o, &l, &(bool){false}));
    for (const record *r = records; r < records + record_count; r++)
        cr_assert(has_value(l, &r->own, &r->value, &found) ||
                      has_value(l, &r->copy, &r->value, &found),
                  "damage: byte %zu of %s takes both copies of record %#x: %s", at, table,
                  r->copy.data[KVI_KEYSPACE_PREFIX_MAX], kv_error_detail());
    OK(kvi_lsm_close(l));
    kvi_buf_deinit(&found);
    if (!options.listen) {
        kvi_sim_env_restart(&env);
        check_keyspaces(&env, KV_SALVAGE);
        check_keyspaces(&env, KV_READ_ONLY);
    }
    kvi_sim_env_deinit(&env);
}

static void try_tables(kv *db, uint64_t *tried_below)
{
    kvi_sim_fs *disk = sim->machines[0].env.fs;
    uint64_t from = *tried_below, number;
    kvi_buf bytes;

    list_records(db->store->lsm);
    table_count = 0;
    OK(kvi_sim_fs_each_file(disk, KVT_STORE_PATH, note_table, NULL));
    kvi_buf_init(&bytes, kvt_machine_mem());
    for (size_t i = 0; i < table_count; i++) {
        (void)kvi_file_name_parse(tables[i], &number);
        *tried_below = kvi_max_u64(*tried_below, number + 1);
        OK(kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, tables[i], &bytes));
        for (size_t at = (size_t)kvt_rng_below(&rng, 100); number >= from && at < bytes.len;
             at += STRIDE)
            try_byte(tables[i], at, bytes.data[at] ^ (uint8_t)(1u << at % 8));
    }
    kvi_buf_deinit(&bytes);
}

/** Writes records, and about this many bytes of data. A node collects a tombstone meanwhile. */
static void add_records(kv *db, unsigned round, size_t bytes)
{
    uint8_t value[400];
    char name[16];
    kv *space;

    (void)snprintf(name, sizeof name, "space%u", round);
    OK(kv_space(db, name, NULL, &space));
    space_count = round + 1;
    OK(kv_put(db, name, strlen(name), "", 0, NULL, NULL));
    OK(kv_delete(db, name, strlen(name), NULL, NULL));
    if (options.listen && round % 6 == 0)
        kv_sim_run(sim, 12 * KVI_MINUTE_NS);
    for (size_t done = 0; done < bytes; done += sizeof value) {
        for (size_t i = 0; i < sizeof value; i++)
            value[i] = (uint8_t)kvt_rng_next(&rng);
        OK(kv_put(space, value, 8, value, sizeof value, NULL, NULL));
    }
    OK(kv_close(space));
}

static void check_store(bool encrypted, bool node)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    uint64_t tried_below = 0;
    kv *db, *peer = NULL;

    if (encrypted && kvi_cipher_check())
        SKIP("this build has no encryption");
    if (node)
        NEEDS_CLUSTER();
    o.seed = kvt_env_u64("SEED", 1);
    o.machines = 2;
    o.partitions_log2 = 6;
    OK(kv_sim_new(&o, &sim));
    kvt_rng_init(&rng, o.seed);
    for (record *r = records; r < records + RECORDS_MAX; r++) {
        kvi_buf_init(&r->own, kvt_machine_mem());
        r->copy = r->value = r->own;
    }
    options = (kv_options)KV_OPTIONS_INIT;
    options.store_key = encrypted ? (kv_slice){"the key of this store", 21} : (kv_slice){NULL, 0};
    policy.n = 2;
    options.policy = node ? &policy : NULL;
    options.listen = node ? "anything" : NULL;
    options.start = node ? KV_CREATE : 0;
    OK(kv_sim_open(sim, 0, &options, &db));
    if (node) {
        kv_options joins = KV_OPTIONS_INIT;

        joins.listen = "anything";
        joins.seeds = (const char *const[]){"m0"};
        joins.seed_count = 1;
        OK(kv_sim_open(sim, 1, &joins, &peer));
        kv_sim_run(sim, 10 * KVI_SECOND_NS);
    }
    for (unsigned round = 0; round <= FLUSHES; round++) {
        add_records(db, round, round == 0 ? 0 : (size_t)kvt_rng_below(&rng, 9000));
        OK(round < FLUSHES ? kv_flush(db) : kv_compact(db, NULL, NULL, NULL, NULL));
        try_tables(db, &tried_below);
    }
    cr_assert(has_generation || !node);
    OK(kv_close(peer));
    OK(kv_close(db));
    kv_sim_free(sim);
    for (record *r = records; r < records + RECORDS_MAX; r++) {
        kvi_buf_deinit(&r->own);
        kvi_buf_deinit(&r->copy);
        kvi_buf_deinit(&r->value);
    }
}

Test(damage_copies, of_a_plain_store)
{
    check_store(false, false);
}

Test(damage_copies, of_an_encrypted_store)
{
    check_store(true, false);
}

Test(damage_copies, of_a_plain_node)
{
    check_store(false, true);
}

Test(damage_copies, of_an_encrypted_node)
{
    check_store(true, true);
}
