/*
 * A checkpoint is whole, or an error. Each table of a store is harmed in each way that the store
 * can know of without reading all its data. Then a writer, a reader or a frozen view makes a
 * checkpoint.
 *
 * 1. After KV_OK, the copy opens, and kv_verify() finds no problem in it.
 * 2. Otherwise the result is KV_ECORRUPT, and the detail names a table.
 * 3. A fault that has passed fails no checkpoint.
 *
 * SEED: the first seed. SEEDS / 500 seeds run, and at least two (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "sim/engine/sample_store.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/secrecy.h"

#define WORTH    500u
#define JOBS_MAX 1000u

static const uint32_t FLAGS[] = {0, KV_READ_ONLY, KV_FROZEN};

enum harm {
    REMOVED,         /* the file vanishes during the session */
    TRUNCATED,       /* it loses its last byte during the session */
    VERIFIED,        /* kv_verify() has just found a damaged block */
    READ,            /* gets have just met it, if they need it */
    QUARANTINED,     /* the store has also handled it */
    EARLIER_SESSION, /* an earlier session has, and this one has read nothing */
    PASSED,          /* the disk has failed to read the table, and works again */
    HARMS
};

static void note_table(void *names, const char *name)
{
    kvi_file_name table;

    (void)snprintf(table, sizeof table, "%s", name);
    if (strstr(name, ".sst"))
        OK(kvi_buf_append(names, table, sizeof table));
}

static void open_with(kvt_stage *g, uint32_t flags)
{
    g->sample->plan.options.flags = flags;
    OK(kvt_machine_open(&g->m));
}

static int verify(kv *db)
{
    return kv_verify(db, &(kv_verify_report)KV_VERIFY_REPORT_INIT);
}

/** Returns whether a get has failed. */
static bool read_all(kvt_stage *g)
{
    const kvt_history *h = &g->sample->h;
    bool failed = false;

    for (size_t i = 0; i < h->key_count; i++)
        failed |= kv_get(g->m.db, h->keys[i].data, h->keys[i].len, NULL, NULL) == KV_ECORRUPT;
    return failed;
}

/** Harms the table, and leaves the store open. Returns false if the store cannot know of it. */
static bool harm(kvt_stage *g, const char *table, enum harm how, uint32_t flags)
{
    kvi_sim_fs *disk = g->m.env.fs;
    kvi_buf bytes;
    size_t size;

    kvi_buf_init(&bytes, kvt_machine_mem());
    OK(kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, table, &bytes));
    size = bytes.len;
    bytes.data[0] ^= 1;
    open_with(g, how == EARLIER_SESSION ? 0 : flags);
    if (how == REMOVED)
        OK(kvi_sim_fs_remove_file(disk, KVT_STORE_PATH, table));
    else if (how == TRUNCATED)
        OK(kvi_sim_fs_truncate(disk, KVT_STORE_PATH, table, size - 1));
    else if (how == PASSED)
        OK(kvi_sim_fs_set_bad_range(disk, KVT_STORE_PATH, table, 0, 1));
    else
        OK(kvi_sim_fs_patch(disk, KVT_STORE_PATH, table, 0, bytes.data, 1));
    kvi_buf_deinit(&bytes);
    if (how == READ)
        return read_all(g);
    if (how >= VERIFIED)
        cr_assert_eq(verify(g->m.db), KV_ECORRUPT);
    if (how == PASSED)
        OK(kvi_sim_fs_set_bad_range(disk, KVT_STORE_PATH, table, 0, 0));
    if (how == QUARANTINED || how == EARLIER_SESSION)
        (void)kvi_sim_exec_run_all(&g->m.env.exec, JOBS_MAX);
    if (how == EARLIER_SESSION) {
        OK(kvt_stage_close(g));
        open_with(g, flags);
    }
    return true;
}

/** Returns false, and sets g->why, if the checkpoint breaks a rule. */
static bool judge(kvt_stage *g, enum harm how, unsigned *refused)
{
    kv_options options = g->sample->plan.options;
    kv *copy;
    int r = kv_checkpoint(g->m.db, "copy");

    if (r != KV_OK) {
        ++*refused;
        return (r == KV_ECORRUPT && how != PASSED && strstr(kv_error_detail(), ".sst")) ||
               kvt_stage_fail(g, "the checkpoint says %d (%s)", r, kv_error_detail());
    }
    options.flags = KV_READ_ONLY;
    r = kvi_api_open("copy", &options, &g->m.env.os, &g->sample->plan.shape, &copy);
    if (r == KV_OK) {
        r = verify(copy);
        if (r != KV_OK)
            (void)kvt_stage_fail(g, "the copy is damaged: %s", kv_error_detail());
        OK(kv_close(copy));
        return r == KV_OK;
    }
    return kvt_stage_fail(g, "the copy does not open: %s", kv_error_detail());
}

static void try_table(kvt_sample *sample, const char *table, uint32_t flags, unsigned *refused)
{
    for (unsigned n = 0; n < 2 * HARMS; n++) {
        const kvi_sim_fs_faults no_links = {
            .fail_call = KVI_SIM_CALL_LINK, .fail_with = KV_ENOTSUP, .from_then_on = true};
        enum harm how = (enum harm)(n % HARMS);
        kvt_stage g;

        kvt_stage_begin(&g, sample);
        kvi_sim_fs_set_faults(g.m.env.fs, n / HARMS ? &no_links : NULL);
        if (harm(&g, table, how, flags))
            cr_assert(judge(&g, how, refused), "damage: SEED=%llu, flags %u, case %u of %s: %s",
                      (unsigned long long)sample->seed, (unsigned)flags, n, table, g.why);
        kvt_stage_end(&g);
    }
}

/** Completes the key change of the sample store, without which a reader makes no checkpoint. */
static void convert(kvt_sample *sample)
{
    kvt_stage g;

    kvt_stage_begin(&g, sample);
    open_with(&g, 0);
    OK(kv_checkpoint(g.m.db, "converted"));
    OK(kvt_stage_close(&g));
    kvi_sim_fs_free(sample->disk);
    OK(kvi_sim_fs_crash_copy(g.m.env.fs, KVI_SIM_KEEP, sample->seed, &sample->disk));
    kvt_stage_end(&g);
}

/** sessions: the number of FLAGS to try. Returns how many checkpoints have failed. */
static unsigned try_tables(kvt_sample *sample, unsigned sessions)
{
    unsigned refused = 0;
    kvi_buf names;

    kvi_buf_init(&names, kvt_machine_mem());
    OK(kvi_sim_fs_each_file(sample->disk, KVT_STORE_PATH, note_table, &names));
    for (size_t at = 0; at < names.len; at += sizeof(kvi_file_name))
        for (unsigned i = 0; i < sessions; i++)
            try_table(sample, (const char *)names.data + at, FLAGS[i], &refused);
    kvi_buf_deinit(&names);
    return refused;
}

Test(damage_backup, is_whole_or_an_error)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kvt_sample sample;

        kvt_sample_init(&sample, seed, true);
        if (kvt_secrecy_is_on()) {
            cr_assert_gt(try_tables(&sample, 1), 0);
            convert(&sample);
        }
        cr_assert_gt(try_tables(&sample, sizeof FLAGS / sizeof *FLAGS), 0);
        sample.plan.options.flags = 0;
        kvt_sample_deinit(&sample);
    }
}
