/*
 * A store shares its directory with another program. During whole workloads, with restarts and
 * power losses, that program creates files with every kind of name that the store uses: with
 * numbers that the store has used, is using, will use next, or will never reach.
 *
 * 1. The workload's own checks hold (power/workload.h): the store opens with all its writes, and
 *    deletes what a crash left of its own files.
 * 2. No foreign file is changed, renamed or deleted: not by the workload, a checkpoint, a salvage
 *    or the removal of the store. The removal leaves only foreign files.
 * 3. The store does not take its own logs for foreign files. If one is emptied or overwritten after
 *    a crash, opening returns KV_ECORRUPT or finds every acknowledged write.
 *
 * Files that cannot be told from a damaged log (kv(7), FILES) appear only in a closed store
 * whose newest log is not full.
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "sim/engine/power/workload.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH     40u
#define FILES_MAX 400u
#define PAGE      4096u
#define BYTES_MAX (3u * PAGE)
#define NEAR      8u /* numbers on each side of the next one */

enum filling { TEXT, NOISE, ZEROS, FILLINGS };

typedef struct foreign_file {
    kvi_file_name name;
    enum filling filling;
    size_t len;
} foreign_file;

typedef struct sharing {
    kvt_workload w;
    kvt_rng rng;
    uint64_t next; /* the store's next file number */
    foreign_file files[FILES_MAX];
    size_t count;
    uint64_t refused; /* damaged logs that were found */
} sharing;

/* --- the other program -------------------------------------------------------------------- */

static uint64_t draw(sharing *s, uint64_t n)
{
    return kvt_rng_below(&s->rng, n);
}

static void fill(uint8_t *bytes, size_t len, enum filling how)
{
    static const char line[] = "request served\n";
    kvt_rng rng;

    kvt_rng_init(&rng, len);
    for (size_t i = 0; i < len; i++)
        bytes[i] = how == TEXT    ? (uint8_t)line[i % (sizeof line - 1)]
                   : how == NOISE ? (uint8_t)kvt_rng_below(&rng, 256)
                                  : 0;
}

static bool is_foreign(const void *user, const char *name)
{
    const sharing *s = user;

    for (size_t i = 0; i < s->count; i++)
        if (strcmp(s->files[i].name, name) == 0)
            return true;
    return false;
}

typedef struct names {
    kvi_file_name at[FILES_MAX + 200];
    size_t count;
} names;

static void note_name(void *user, const char *name)
{
    names *all = user;

    cr_assert_lt(all->count, sizeof all->at / sizeof all->at[0]);
    (void)snprintf(all->at[all->count++], sizeof all->at[0], "%s", name);
}

static void list(names *all, kvi_sim_fs *disk)
{
    all->count = 0;
    OK(kvi_sim_fs_each_file(disk, KVT_STORE_PATH, note_name, all));
}

static bool exists(kvi_sim_fs *disk, const char *name)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, kvt_machine_mem());
    err = kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, name, &bytes);
    kvi_buf_deinit(&bytes);
    return err == KV_OK;
}

static kvi_sim_fs *copy_of(kvi_sim_fs *disk, enum kvi_sim_crash variant)
{
    kvi_sim_fs *copy;

    OK(kvi_sim_fs_crash_copy(disk, variant, 1, &copy));
    return copy;
}

/** Creates the file durably, unless the name is in use, or would be after a power loss. */
static void create(sharing *s, kvi_sim_fs *disk, const foreign_file *f)
{
    kvi_sim_fs *durable = copy_of(disk, KVI_SIM_DROP);
    uint8_t bytes[BYTES_MAX];

    if (s->count < FILES_MAX && !exists(disk, f->name) && !exists(durable, f->name)) {
        fill(bytes, f->len, f->filling);
        OK(kvi_sim_fs_put_file(disk, KVT_STORE_PATH, f->name, bytes, f->len));
        s->files[s->count++] = *f;
    }
    kvi_sim_fs_free(durable);
}

static void create_any(sharing *s, kvi_sim_fs *disk)
{
    static const char *const forms[][2] = {
        {"", ".log"},     {"", ".log"},         {"", ".sst"},
        {"", ".sst"},     {"MANIFEST-", ""},    {"", ".tmp"},
        {"", ".log.tmp"}, {"", ".sst.damaged"}, {"", ".log.damaged"},
    };
    static const uint64_t far[] = {20261226, 20261226235959, INT64_MAX, UINT64_MAX - 2 * NEAR};
    const char *const *form = forms[draw(s, sizeof forms / sizeof forms[0])];
    uint64_t near = kvi_max_u64(s->next + draw(s, 2 * NEAR), NEAR + 1) - NEAR;
    uint64_t place = draw(s, 6), number = near;
    foreign_file f = {.filling = (enum filling)draw(s, FILLINGS)};

    if (place < 2)
        number = place ? far[draw(s, 4)] + draw(s, NEAR) : 1 + draw(s, s->next);
    f.len = draw(s, 2) ? PAGE * draw(s, 4) : 4 + draw(s, BYTES_MAX - 4);
    if (strcmp(form[1], ".log") == 0 && number < far[0] && f.len % PAGE == 0)
        f.len = 100;
    if (draw(s, 40) == 0)
        (void)snprintf(f.name, sizeof f.name, "%s", draw(s, 2) ? "CURRENT.tmp" : "PLACE");
    else
        (void)snprintf(f.name, sizeof f.name, "%s%06" PRIu64 "%s", form[0], number, form[1]);
    if (strcmp(f.name, "PLACE") == 0 || strcmp(f.name, "000001.log.tmp") == 0)
        f.len = 100; /* otherwise it may equal the store's file of this name */
    create(s, disk, &f);
}

/** Makes the directory durably, and creates files in it. */
static void fill_directory(sharing *s, kvi_sim_fs *disk)
{
    kvi_os_fs *fs = kvi_sim_fs_os(disk);
    kvi_os_dir *dir;
    bool made;

    OK(fs->ops->open_dir(fs, KVT_STORE_PATH, true, &made, &dir));
    OK(kvi_os_dir_sync_name(dir));
    OK(dir->ops->close(dir));
    for (unsigned i = 0; i < 30; i++)
        create_any(s, disk);
}

static void check_untouched(const sharing *s, kvi_sim_fs *disk, const char *when)
{
    uint8_t bytes[BYTES_MAX];
    kvi_buf found;

    kvi_buf_init(&found, kvt_machine_mem());
    for (size_t i = 0; i < s->count; i++) {
        const foreign_file *f = &s->files[i];

        kvi_buf_clear(&found);
        fill(bytes, f->len, f->filling);
        cr_assert(kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, f->name, &found) == KV_OK &&
                      found.len == f->len && (!f->len || memcmp(found.data, bytes, f->len) == 0),
                  "SEED=%" PRIu64 ": the foreign file %s was changed or deleted %s", s->w.seed,
                  f->name, when);
    }
    kvi_buf_deinit(&found);
}

/* --- copies of the store ------------------------------------------------------------------ */

static void start_copy(sharing *s, kvt_machine *m, const kvt_plan *plan)
{
    kvt_machine_init_on(m, plan, s->w.seed, copy_of(s->w.m.env.fs, KVI_SIM_KEEP),
                        s->w.m.env.clock.now_ns);
}

static void check_contents(sharing *s, kv *db, const char *what)
{
    char why[384];
    const char *wrong = kvt_history_compare(&s->w.h, 0, s->w.h.writes, kvt_machine_now_ms(&s->w.m),
                                            db, NULL, 0, why, sizeof why);

    cr_assert(!wrong, "SEED=%" PRIu64 ": %s: %s", s->w.seed, what, wrong);
}

static void open_copy(sharing *s, kvt_machine *m, const char *what)
{
    int err = kvt_machine_open(m);

    cr_assert_eq(err, KV_OK, "SEED=%" PRIu64 ": %s does not open: %s", s->w.seed, what,
                 kv_error_detail());
}

/** Removes the store, and ends the machine. */
static void remove_copy(sharing *s, kvt_machine *m)
{
    names left;

    OK(kvi_lsm_remove(m->env.os.fs, kvt_machine_mem(), KVT_STORE_PATH));
    check_untouched(s, m->env.fs, "by the removal");
    list(&left, m->env.fs);
    for (size_t i = 0; i < left.count; i++)
        cr_assert(is_foreign(s, left.at[i]), "SEED=%" PRIu64 ": the removal left %s", s->w.seed,
                  left.at[i]);
    kvt_machine_deinit(m);
}

/** Kills the process, destroys one log, and opens the store. */
static void destroy_log(sharing *s, const char *name)
{
    uint64_t state = 0;
    kvt_machine m;
    kvi_buf bytes;
    int err;

    start_copy(s, &m, &s->w.plan);
    kvi_buf_init(&bytes, kvt_machine_mem());
    OK(kvi_sim_fs_file_bytes(m.env.fs, KVT_STORE_PATH, name, &bytes));
    fill(bytes.data, bytes.len, (enum filling)draw(s, FILLINGS));
    OK(kvi_sim_fs_put_file(m.env.fs, KVT_STORE_PATH, name, bytes.data,
                           draw(s, 2) ? bytes.len : draw(s, 4)));
    kvi_buf_deinit(&bytes);
    err = kvt_machine_open(&m);
    s->refused += err == KV_ECORRUPT;
    cr_assert(err == KV_ECORRUPT ||
                  (!err && kvt_history_find_seq(&s->w.h, kvt_machine_last_seq(&m), &state) &&
                   state >= s->w.written),
              "SEED=%" PRIu64 ": %s was destroyed, and writes are silently lost: %d", s->w.seed,
              name, err);
    if (!err)
        OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
}

static void destroy_each_log(sharing *s)
{
    uint64_t number;
    names all;

    list(&all, s->w.m.env.fs);
    for (size_t i = 0; i < all.count; i++)
        if (kvi_file_name_parse(all.at[i], &number) == KVI_FILE_NAME_IS_LOG &&
            !is_foreign(s, all.at[i]))
            destroy_log(s, all.at[i]);
}

/** Salvages a copy in which a file is missing, or so damaged that the salvage keeps it. */
static void salvage_without(sharing *s, const char *lost, bool missing)
{
    size_t at = strstr(lost, ".log") ? KVI_JOURNAL_AT_MAGIC : KVI_JOURNAL_HEADER_LEN;
    kvt_plan plan = s->w.plan;
    kvt_machine m;

    plan.options.flags |= KV_SALVAGE;
    if (kvt_secrecy_keys().key.len > 0) /* a lost manifest names no plain table */
        plan.options.flags |= KV_ENCRYPT_EXISTING;
    start_copy(s, &m, &plan);
    if (missing)
        OK(kvi_sim_fs_remove_file(m.env.fs, KVT_STORE_PATH, lost));
    else
        OK(kvi_sim_fs_patch(m.env.fs, KVT_STORE_PATH, lost, at, "????", 4));
    open_copy(s, &m, "a salvage");
    if (strcmp(lost, KVI_FILE_NAME_CURRENT) == 0)
        check_contents(s, m.db, "a salvage");
    OK(kvt_machine_close(&m));
    check_untouched(s, m.env.fs, "by a salvage");
    kvi_sim_env_restart(&m.env);
    plan.options.flags = 0;
    open_copy(s, &m, "a salvaged store");
    OK(kvt_machine_close(&m));
    remove_copy(s, &m);
}

static void read_and_copy(sharing *s, uint32_t flag)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics stats = KV_STATISTICS_INIT;
    kvt_plan plan = s->w.plan;
    kvt_machine m;
    names copied = {.count = 0};
    kv *copy;
    int err;

    plan.options.flags |= flag;
    start_copy(s, &m, &plan);
    open_copy(s, &m, "a reader");
    OK(kv_verify(m.db, &report));
    OK(kv_stats(m.db, &stats));
    err = kv_checkpoint(m.db, "copy");
    if (err == KV_EREADONLY && stats.old_secret_bytes > 0) { /* only a writer can convert */
        OK(kvt_machine_close(&m));
        plan.options.flags &= ~flag;
        open_copy(s, &m, "a writer");
        err = kv_checkpoint(m.db, "copy");
        plan.options.flags |= flag;
    }
    OK(err);
    OK(kvt_machine_close(&m));
    OK(kvi_sim_fs_each_file(m.env.fs, "copy", note_name, &copied));
    for (size_t i = 0; i < copied.count; i++)
        cr_assert(!strstr(copied.at[i], ".log") || !is_foreign(s, copied.at[i]),
                  "SEED=%" PRIu64 ": a checkpoint has the foreign file %s", s->w.seed,
                  copied.at[i]);
    kvi_sim_env_restart(&m.env);
    kvt_secrecy_apply(&m.env, kvt_secrecy_keys(), &plan.options);
    OK(kvi_api_open("copy", &plan.options, &m.env.os, &plan.shape, &copy));
    check_contents(s, copy, "a checkpoint");
    OK(kv_close(copy));
    remove_copy(s, &m);
}

/** Returns true if the next session would leave no mark in the newest log of the closed store. */
static bool has_full_log(sharing *s)
{
    const kvi_lsm_segment *newest;
    kvt_machine m;
    bool full;

    start_copy(s, &m, &s->w.plan);
    open_copy(s, &m, "the closed store");
    newest = kvi_lsm_segment_newest(m.db->store->lsm);
    full = newest && newest->used + KVI_JOURNAL_MARK_LEN > kvi_lsm_segment_bytes(newest);
    OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
    return full;
}

/** Adds files that look like destroyed logs to the closed store, and uses copies of it. */
static void use_closed(sharing *s)
{
    kvi_sim_fs *disk = s->w.m.env.fs;
    uint64_t number;
    names all;

    for (unsigned i = has_full_log(s) ? NEAR : 0; i < NEAR; i++) {
        foreign_file f = {.filling = (enum filling)draw(s, FILLINGS), .len = PAGE * draw(s, 3)};

        kvi_file_name_log(f.name, kvi_max_u64(s->next + draw(s, 2 * NEAR), NEAR + 1) - NEAR);
        create(s, disk, &f);
    }
    read_and_copy(s, KV_READ_ONLY);
    read_and_copy(s, KV_FROZEN);
    list(&all, disk);
    for (size_t i = 0; i < all.count; i++) {
        enum kvi_file_name_kind kind = kvi_file_name_parse(all.at[i], &number);

        if (is_foreign(s, all.at[i]))
            continue;
        if (kind == KVI_FILE_NAME_IS_CURRENT || kind == KVI_FILE_NAME_IS_MANIFEST)
            salvage_without(s, all.at[i], true);
        if (kind == KVI_FILE_NAME_IS_LOG || kind == KVI_FILE_NAME_IS_MANIFEST)
            salvage_without(s, all.at[i], false);
    }
}

/* --- the workload ------------------------------------------------------------------------- */

static void between_operations(kvt_workload *w, bool last)
{
    sharing *s = KVI_CONTAINER_OF(w, sharing, w);
    kvi_sim_fs *disk = w->m.env.fs;
    kvt_machine m;

    if (last) {
        check_untouched(s, disk, "by the workload");
        use_closed(s);
        return;
    }
    if (!w->m.db) { /* the store does not exist yet */
        if (draw(s, 2))
            fill_directory(s, disk);
        return;
    }
    s->next = atomic_load(&w->m.db->store->lsm->next_file);
    if (draw(s, 8) == 0)
        create_any(s, disk);
    if (!w->cutting && draw(s, 8) == 0)
        destroy_each_log(s);
    if (draw(s, 200) == 0) {
        start_copy(s, &m, &w->plan);
        remove_copy(s, &m);
    }
}

static void run(uint32_t ops, uint64_t seeds, bool cutting)
{
    uint64_t first = kvt_env_u64("SEED", 1), refused = 0, files = 0;
    sharing *s = malloc(sizeof *s);

    cr_assert_not_null(s);
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kvt_workload_init(&s->w, seed);
        kvt_rng_init(&s->rng, ~seed);
        s->next = 2;
        s->count = s->refused = 0;
        s->w.cutting = cutting;
        s->w.life = seed % 2 ? 12 : 150;
        s->w.between = between_operations;
        s->w.plan.is_foreign = is_foreign;
        s->w.plan.foreign_user = s;
        if (seed % 5 == 0)
            s->w.plan.options.durability = KV_MEMORY;
        cr_assert(kvt_workload_run(&s->w, ops), "%s", s->w.why);
        kvt_workload_deinit(&s->w);
        refused += s->refused;
        files += s->count;
    }
    free(s);
    printf("foreign files: %" PRIu64 " seeds, %" PRIu64 " files, %" PRIu64
           " destroyed logs found\n",
           seeds, files, refused);
    cr_assert_gt(files, seeds * ops / 20);
}

Test(foreign_files, restarts)
{
    run(800, kvt_seeds(WORTH, 20), false);
}

Test(foreign_files, power_loss_at_every_change)
{
    run(200, kvt_seeds(20 * WORTH, 2), true);
}
