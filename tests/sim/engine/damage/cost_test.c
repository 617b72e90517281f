/*
 * The cost of a damaged table: only the damaged data are lost.
 *
 * A bit flips anywhere in a table, or the file is missing, empty, truncated, or another file. The
 * store still opens; without a whole file, at least read-only. Each key has the correct value or
 * returns KV_ECORRUPT, from single gets, from gets of many keys, and from iterators. A wrong bit
 * costs at most the keys of one block. A checkpoint reports the loss, and has lost nothing more.
 *
 * SEED: the seed of the store. One byte in EACH is tried; other seeds try other bytes.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "sim/engine/sample_store.h"
#include "sim/scale.h"

#define WORTH      2000u
#define EACH       24u
#define FILES_MAX  64u
#define BLOCK_KEYS 32u /* more than any block in the sample store has */

typedef struct tables {
    kvi_file_name names[FILES_MAX];
    size_t count;
} tables;

static void note_table(void *user, const char *name)
{
    tables *t = user;
    uint64_t number;

    if (kvi_file_name_parse(name, &number) != KVI_FILE_NAME_IS_TABLE)
        return;
    cr_assert_lt(t->count, FILES_MAX);
    (void)snprintf(t->names[t->count++], sizeof t->names[0], "%s", name);
}

/** Returns the number of lost keys in both spaces, or SIZE_MAX if a result is wrong. */
static size_t lost_keys(kvt_stage *g, kv *const spaces[KVT_SAMPLE_SPACES])
{
    const kvt_history *h = &g->sample->h;
    const char *keys_from =
        kvt_secrecy_is_on() ? "it has the keys from (" : "it has the keys from \"";
    size_t lost = 0;

    for (unsigned s = 0; s < KVT_SAMPLE_SPACES; s++)
        for (size_t i = 0; i < h->key_count; i++) {
            const kv_slice key = {h->keys[i].data, h->keys[i].len};
            int alone = kv_get(spaces[s], key.data, key.len, NULL, NULL), code;

            if (alone == KV_ECORRUPT &&
                (!strstr(kv_error_detail(), ".sst") || !strstr(kv_error_detail(), keys_from))) {
                (void)kvt_stage_fail(g, "a detail lacks table or keys: %s", kv_error_detail());
                return SIZE_MAX;
            }
            (void)kv_get_many(spaces[s], &key, 1, NULL, NULL, &code);
            if (code != alone) {
                (void)kvt_stage_fail(g, "one get says %d, many say %d", alone, code);
                return SIZE_MAX;
            }
            lost += alone == KV_ECORRUPT;
        }
    return lost;
}

/** Takes a checkpoint and opens it. It must have lost the same number of keys. */
static bool check_copy(kvt_stage *g, size_t lost)
{
    const kvt_plan *plan = g->m.plan;
    kv_options options = plan->options;
    kv *spaces[KVT_SAMPLE_SPACES];
    size_t also;
    kv_statistics stats = KV_STATISTICS_INIT;
    int r = kv_checkpoint(g->m.db, "copy");

    /* A copy has no table with an earlier key. Only a writer can rewrite one, and only if its file
     * is whole (kv_checkpoint(3)). */
    if ((r == KV_EREADONLY || (r == KV_ECORRUPT && strstr(kv_error_detail(), "be rewritten"))) &&
        kv_stats(g->m.db, &stats) == KV_OK && stats.old_secret_bytes > 0)
        return true;
    if (r == KV_OK && lost > 0)
        return kvt_stage_fail(g, "a checkpoint hides that %zu keys are lost", lost);
    options.flags = r == KV_OK ? 0 : KV_READ_ONLY; /* a writer refuses an incomplete table */
    if (r == KV_OK || r == KV_ECORRUPT)
        r = kvi_api_open("copy", &options, &g->m.env.os, &plan->shape, &spaces[0]);
    if (r == KV_OK)
        r = kv_space(spaces[0], KVT_SAMPLE_OTHER, NULL, &spaces[1]);
    if (r != KV_OK)
        return kvt_stage_fail(g, "a checkpoint came to %d (%s)", r, kv_error_detail());
    also = lost_keys(g, spaces);
    (void)kv_close(spaces[1]);
    (void)kv_close(spaces[0]);
    return also == lost || kvt_stage_fail(g, "%zu keys are lost, and %zu in the copy", lost, also);
}

/** most: the number of keys that may be lost. */
static bool judge(kvt_stage *g, size_t most, size_t trial)
{
    size_t lost, later;
    int r = kvt_stage_open(g);

    if (r != KV_OK)
        return kvt_stage_fail(g, "it does not open: %d (%s)", r, kv_error_detail());
    lost = lost_keys(g, (kv *const[]){g->m.db, g->other});
    if (lost > most)
        return lost != SIZE_MAX && kvt_stage_fail(g, "%zu keys are lost", lost);
    if (!kvt_stage_look(g, KVT_SCAN_BACK | KVT_SCAN_GETS | KVT_SCAN_DAMAGED))
        return false;
    if (trial % 4 == 0 && !check_copy(g, lost))
        return false;
    (void)kvi_sim_exec_run_all(&g->m.env.exec, 1000);
    later = lost_keys(g, (kv *const[]){g->m.db, g->other});
    return later == lost || kvt_stage_fail(g, "first %zu keys are lost, then %zu", lost, later);
}

static void read_table(kvi_sim_fs *disk, const char *name, kvi_buf *out)
{
    cr_assert_eq(kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, name, out), KV_OK);
}

static void try_bits(kvt_sample *sample, const char *name, size_t *trials)
{
    /* A page of an encrypted table has several of the sample's small blocks. Its cost is
     * bounded by encryption/tampering_test.c. */
    size_t most = kvt_secrecy_is_on() ? SIZE_MAX - 1 : BLOCK_KEYS;
    kvi_buf bytes;

    kvi_buf_init(&bytes, kvt_machine_mem());
    read_table(sample->disk, name, &bytes);
    for (size_t at = sample->seed % EACH; at < bytes.len; at += (size_t)EACH * KVT_STRIDE) {
        uint8_t byte = bytes.data[at] ^ (uint8_t)(1u << at % 8);
        kvt_stage g;

        sample->plan.options.flags = ++*trials % 2 ? 0 : KV_READ_ONLY;
        sample->plan.options.flags |= *trials % 3 ? 0 : KV_MAP_FILES;
        kvt_stage_begin(&g, sample);
        cr_assert_eq(kvi_sim_fs_patch(g.m.env.fs, KVT_STORE_PATH, name, at, &byte, 1), KV_OK);
        cr_assert(judge(&g, most, *trials / 2), "damage: SEED=%llu, byte %zu of %zu of %s: %s",
                  (unsigned long long)sample->seed, at, bytes.len, name, g.why);
        kvt_stage_end(&g);
    }
    kvi_buf_deinit(&bytes);
}

enum { MISSING, EMPTY, HALF, FOREIGN, KINDS };

static void damage_file(kvi_sim_fs *disk, const char *name, const char *other, unsigned kind)
{
    kvi_buf bytes;
    int r;

    kvi_buf_init(&bytes, kvt_machine_mem());
    read_table(disk, kind == FOREIGN ? other : name, &bytes);
    if (kind == MISSING)
        r = kvi_sim_fs_remove_file(disk, KVT_STORE_PATH, name);
    else if (kind == FOREIGN)
        r = kvi_sim_fs_put_file(disk, KVT_STORE_PATH, name, bytes.data, bytes.len);
    else
        r = kvi_sim_fs_truncate(disk, KVT_STORE_PATH, name, kind == HALF ? bytes.len / 2 : 0);
    cr_assert_eq(r, KV_OK);
    kvi_buf_deinit(&bytes);
}

/** A writer waits for a table that is missing, or was replaced by a shorter file. */
static bool is_incomplete(kvt_stage *g, const char *name)
{
    kvi_buf before, now;
    bool shorter;

    kvi_buf_init(&before, kvt_machine_mem());
    kvi_buf_init(&now, kvt_machine_mem());
    read_table(g->sample->disk, name, &before);
    shorter = kvi_sim_fs_file_bytes(g->m.env.fs, KVT_STORE_PATH, name, &now) != KV_OK ||
              now.len < before.len;
    kvi_buf_deinit(&before);
    kvi_buf_deinit(&now);
    return shorter;
}

static void try_files(kvt_sample *sample, const tables *t, size_t i)
{
    for (unsigned n = 0; n < 2 * KINDS; n++) {
        kvt_stage g;

        sample->plan.options.flags = n % 2 ? KV_MAP_FILES : KV_READ_ONLY;
        kvt_stage_begin(&g, sample);
        damage_file(g.m.env.fs, t->names[i], t->names[(i + 1) % t->count], n / 2);
        if (is_incomplete(&g, t->names[i]) && n / 2 != EMPTY && n / 2 != HALF)
            sample->plan.options.flags |= KV_READ_ONLY;
        cr_assert(judge(&g, SIZE_MAX - 1, 0), "damage: SEED=%llu, damage %u of %s: %s",
                  (unsigned long long)sample->seed, n / 2, t->names[i], g.why);
        kvt_stage_end(&g);
    }
}

Test(damage_cost, of_a_damaged_table)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 1);
    size_t trials = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        tables t = {.count = 0};
        kvt_sample sample;

        kvt_sample_init(&sample, seed, true);
        cr_assert_eq(kvi_sim_fs_each_file(sample.disk, KVT_STORE_PATH, note_table, &t), KV_OK);
        cr_assert_gt(t.count, 1);
        for (size_t i = 0; i < t.count; i++) {
            try_bits(&sample, t.names[i], &trials);
            try_files(&sample, &t, i);
        }
        sample.plan.options.flags = 0;
        kvt_sample_deinit(&sample);
    }
    fprintf(stderr, "damage: cost: SEED=%llu to %llu: %zu bits\n", (unsigned long long)first,
            (unsigned long long)(first + seeds - 1), trials);
}
