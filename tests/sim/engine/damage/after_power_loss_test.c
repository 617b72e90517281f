/*
 * Damage after a power loss. Recovery takes a bad record at the end of the log for a torn one, and
 * drops it with everything after it. That is allowed only for the last synced write, or for the
 * newest ones if the next write was torn. Damage to an older synced write must be reported,
 * whatever the length of the log and the number of sessions.
 *
 * SEED: the first seed. SEEDS / WORTH runs (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH      300u
#define WRITES     300u
#define VALUE_MAX  1000u
#define LABEL_LEN  16u
#define TAIL_BYTES (16u << 10) /* kv_open(3): before a torn write, damage in these may pass */

typedef struct victim {
    kvi_sim_fs *disk;
    char label[LABEL_LEN + 1]; /* the value of the write begins with it */
    char log[KVI_OS_NAME_MAX + 1];
    uint64_t at; /* offset of the label in that log; 0: not found */
} victim;

static void label_of(char out[LABEL_LEN + 1], unsigned write)
{
    (void)snprintf(out, LABEL_LEN + 1, "write %010u", write);
}

static void search_log(void *user, const char *name)
{
    victim *v = user;
    uint64_t number;
    kvi_buf bytes;

    if (kvi_file_name_parse(name, &number) != KVI_FILE_NAME_IS_LOG)
        return;
    kvi_buf_init(&bytes, kvt_machine_mem());
    OK(kvi_sim_fs_file_bytes(v->disk, KVT_STORE_PATH, name, &bytes));
    for (size_t at = 0; at + LABEL_LEN <= bytes.len && v->at == 0; at++)
        if (bytes.data[at] == 'w' && memcmp(bytes.data + at, v->label, LABEL_LEN) == 0) {
            (void)snprintf(v->log, sizeof v->log, "%s", name);
            v->at = at;
        }
    kvi_buf_deinit(&bytes);
}

/** Cuts the power of a copy of the machine, and damages the record of a write there. torn: the next
 *  write has overwritten the end marker. */
static void damage(kvt_machine *m, uint64_t seed, unsigned write, unsigned newest, bool torn)
{
    const kvi_journal_position end = kvi_lsm_log_end(m->db->store->lsm);
    victim v = {.at = 0};
    kvt_machine copy;
    int err;

    label_of(v.label, write);
    OK(kvi_sim_fs_crash_copy(m->env.fs, KVI_SIM_DROP, seed, &v.disk));
    OK(kvi_sim_fs_each_file(v.disk, KVT_STORE_PATH, search_log, &v));
    cr_assert(v.at > 0, "SEED=%llu: write %u is in no log", (unsigned long long)seed, write);
    OK(kvi_sim_fs_patch(v.disk, KVT_STORE_PATH, v.log, v.at, "W", 1));
    kvi_file_name_log(v.log, end.file_no);
    OK(kvi_sim_fs_patch(v.disk, KVT_STORE_PATH, v.log, end.at, "torn", torn ? 4 : 0));
    kvt_machine_init_on(&copy, m->plan, seed, v.disk, m->env.clock.now_ns);
    err = kvt_machine_open(&copy);
    if (err == KV_OK)
        OK(kvt_machine_close(&copy));
    kvt_machine_deinit(&copy);
    cr_assert_eq(err, KV_ECORRUPT, "SEED=%llu: damage to write %u of %u was not reported",
                 (unsigned long long)seed, write, newest);
}

static void run(uint64_t seed)
{
    kvt_plan plan = {.options = KV_OPTIONS_INIT, .shape = {.memtable_bytes = 1 << 20}};
    uint64_t end[WRITES] = {0}; /* total size of the values up to each write */
    char value[VALUE_MAX] = {0};
    unsigned old = 0;
    kvt_machine m;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    plan.shape.segment_bytes = (size_t)(32 + kvt_rng_below(&rng, 200)) << 10;
    kvt_machine_init(&m, &plan, seed);
    OK(kvt_machine_open(&m));
    for (unsigned i = 0; i < WRITES; i++) {
        size_t len = LABEL_LEN + (size_t)kvt_rng_below(&rng, VALUE_MAX - LABEL_LEN);

        label_of(value, i);
        OK(kv_put(m.db, &i, sizeof i, value, len, NULL, NULL));
        end[i] = (i > 0 ? end[i - 1] : 0) + len;
        while (i > 0 && end[i - 1] - end[old] >= TAIL_BYTES)
            old++;
        if (old > 0 && kvt_rng_below(&rng, 4) == 0)
            damage(&m, seed, old - 1, i, true);
        if (i > 0 && kvt_rng_below(&rng, 4) == 0)
            damage(&m, seed, i - 1, i, false);
        if (kvt_rng_below(&rng, 150) == 0) {
            OK(kvt_machine_close(&m));
            kvi_sim_env_restart(&m.env);
            OK(kvt_machine_open(&m));
        }
    }
    OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
}

Test(damage_after_power_loss, damage_before_the_newest_synced_writes_is_reported)
{
    kvt_each_seed(WORTH, 4, run);
}
