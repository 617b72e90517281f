/*
 * No copy, link, restore or cleaner loses the data of a store.
 *
 * A trial takes the directory of a store (original.h) as it is, as a copy that was not synced, or
 * with hard links to all its files in another directory. Then something happens to the files, which
 * is the subject of each test. The trial opens the store, reads, writes, cuts the power, completes
 * the copy, and opens the store again.
 *
 * 1. A store that opens has all acknowledged writes. Only a read of an incomplete table may fail.
 * 2. An open that fails names a file and the remedy, and changes nothing. It fails only if a file
 *    is incomplete, outdated or damaged, and no longer when the right files are back.
 * 3. The other directory never changes.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <stdio.h>

#include "sim/engine/files/original.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH  4u
#define TRIALS 6u /* for each seed */
#define OTHER  "other"
#define WHOLE  SIZE_MAX

#define REQUIRE(t, holds, format, ...)                                                \
    cr_assert(holds, "store_files: SEED=%llu, trial %u (%s, %s; %s): " format,        \
              (unsigned long long)(t)->o->seed, (t)->number, ENDINGS[(t)->o->ending], \
              PLACES[(t)->place], (t)->done, __VA_ARGS__)

enum place { ORIGINAL, COPY, COPY_OVER_ITSELF, LINKED, PLACE_COUNT };

static const char *const PLACES[] = {"the original", "a copy", "copied over itself", "linked"};
static const char *const ENDINGS[] = {"closed", "killed", "power lost", "a checkpoint"};

typedef struct trial {
    kvt_original *o;
    unsigned number;
    enum place place;
    kvt_plan plan;
    kvt_machine m;
    uint64_t least; /* the oldest state that the store may have */
    /* By file of the original: the bytes of it that have arrived, or WHOLE. */
    size_t arrived[KVT_FILES_MAX];
    bool harmed;      /* the open may fail */
    bool lacks_table; /* reads may fail */
    bool is_damaged;  /* a later open may fail: the first need not read the flushed part of a log */
    bool is_outdated; /* a frozen view may be old: it leaves unreferenced files to the writer */
    const char *remedy;
    char done[256]; /* what has happened to the files */
} trial;

static uint64_t draw(trial *t, uint64_t below)
{
    return kvt_original_draw(t->o, below);
}

static void note(trial *t, const char *name, const char *what)
{
    size_t len = strlen(t->done);

    (void)snprintf(t->done + len, sizeof t->done - len, "%s %s ", name, what);
    t->harmed = true;
}

/* --- what happens to the files ------------------------------------------------------------ */

/** Overwriting a file in place would change it in both directories. */
static bool draw_in_place(trial *t)
{
    return t->place != LINKED && draw(t, 2) == 0;
}

/** Returns whether a power loss may have taken the link to a log. Only that to the first is synced
 *  (lsm/log_segment.c, 7). */
static bool may_lack_link(const kvt_original *o, const kvt_file *log)
{
    return o->crash != KVI_SIM_KEEP && o->first_log < log->number;
}

/** Returns whether the store has only been created. Without CURRENT, its directory is then that of
 *  an interrupted creation, which rightly gets a new store. */
static bool is_unused(const kvt_original *o)
{
    for (const kvt_file *f = o->files.at; f < o->files.at + o->files.count; f++)
        if (f->kind == KVI_FILE_NAME_IS_LOG || f->kind == KVI_FILE_NAME_IS_TABLE)
            return false;
    return o->acked == 0;
}

static void delay(trial *t, const kvt_file *f, bool is_short)
{
    size_t len = is_short && f->bytes.len > 0 ? (size_t)draw(t, f->bytes.len) : 0;

    if (len == 0 && f->kind == KVI_FILE_NAME_IS_CURRENT && is_unused(t->o))
        return;
    if (len > 0)
        kvt_tool_copy(t->m.env.fs, KVT_STORE_PATH, f, len, draw_in_place(t));
    else
        kvt_tool_remove(t->m.env.fs, KVT_STORE_PATH, f->name);
    t->arrived[f - t->o->files.at] = len;
    if (len == 0 && f->kind == KVI_FILE_NAME_IS_LOG && may_lack_link(t->o, f)) {
        t->least = 0;
        t->arrived[f - t->o->files.at] = WHOLE; /* it stays lost, unless the open asks for it */
    }
    t->lacks_table |= f->kind == KVI_FILE_NAME_IS_TABLE;
    note(t, f->name, len > 0 ? "short" : "missing");
}

static void nothing(trial *t)
{
    (void)t;
}

static void one_is_late(trial *t)
{
    const kvt_files *files = &t->o->files;

    delay(t, &files->at[draw(t, files->count)], draw(t, 2) == 0);
}

/** A directory without any whole file of a store gets a new store, so one has always arrived. */
static void many_are_late(trial *t)
{
    const kvt_files *files = &t->o->files;
    const kvt_file *first;

    do
        first = &files->at[draw(t, files->count)];
    while (first->kind == KVI_FILE_NAME_IS_NEW);
    for (const kvt_file *f = files->at; f < files->at + files->count; f++)
        if (f != first && draw(t, 4) > 0)
            delay(t, f, draw(t, 8) == 0);
}

/** Deletes all logs, or those from some number on. */
static void clean(trial *t)
{
    const kvt_files *files = &t->o->files;
    bool begun = draw(t, 2) == 0;

    for (const kvt_file *f = files->at; f < files->at + files->count; f++)
        if (f->kind == KVI_FILE_NAME_IS_LOG && (begun |= draw(t, 2) == 0))
            delay(t, f, false);
}

/** A torn write destroys the end marker before it; after_power_loss_test.c has the bound for
 *  that. */
static void flip(trial *t)
{
    const kvt_original *o = t->o;
    uint64_t span = kvi_min_u64(o->log_checked, draw(t, 2) ? 3 : 100), at;
    const kvt_logged *w = &o->logged[span > 0 ? o->log_checked - draw(t, span) : 0];
    bool may_be_torn =
        o->crash > KVI_SIM_KEEP || (o->plan.options.flags & KV_MAP_FILES && o->acked < o->h.writes);
    const kvt_file *f;
    kvi_file_name name;
    uint8_t byte;

    if (w->log == 0 || t->place == LINKED || may_be_torn)
        return;
    kvi_file_name_log(name, w->log);
    f = kvt_files_find(&o->files, name);
    if (!f)
        return;
    at = w->from + draw(t, draw(t, 2) ? w->to - w->from : 16);
    byte = f->bytes.data[at] ^ (uint8_t)(1u << draw(t, 8));
    OK(kvi_sim_fs_patch(t->m.env.fs, KVT_STORE_PATH, name, at, &byte, 1));
    note(t, name, "flipped");
    t->is_damaged = true;
}

/** Copies a file of the backup over the store's. If an older log takes the place of one with writes
 *  that no other file knows of, the directory looks exactly as after a power loss at that time. */
static void bring_back(trial *t, const kvt_file *f, bool with_manifest)
{
    const kvt_original *o = t->o;
    bool known = o->ending == KVT_CLOSED && !with_manifest;

    kvt_tool_copy(t->m.env.fs, KVT_STORE_PATH, f, f->bytes.len, draw_in_place(t));
    note(t, f->name, "older");
    t->is_outdated = true;
    for (uint64_t w = kvi_min_u64(o->log_checked + 1, o->log_synced);
         f->kind == KVI_FILE_NAME_IS_LOG && w <= o->h.writes; w++)
        if (w <= KVT_ORIGINAL_WRITES_MAX && o->logged[w].log == f->number && !known)
            t->least = kvi_min_u64(t->least, o->backup_acked);
}

static void one_is_older(trial *t)
{
    const kvt_files *backup = &t->o->backup;
    size_t first = (size_t)draw(t, backup->count);

    for (size_t i = 0; i < backup->count && !t->harmed; i++) {
        const kvt_file *f = &backup->at[(first + i) % backup->count];

        if ((f->kind != KVI_FILE_NAME_IS_TABLE || i == 0) &&
            !kvt_file_equals(f, kvt_files_find(&t->o->files, f->name)))
            bring_back(t, f, false);
    }
}

static void restore_over(trial *t)
{
    const kvt_files *backup = &t->o->backup;

    for (const kvt_file *f = backup->at; f < backup->at + backup->count; f++)
        bring_back(t, f, true);
    t->remedy = "empty";
}

/** rsync skips a file whose size is the same, if it was changed within the second of the first
 *  pass. It deletes no file by default. CURRENT is taken to be from another second. */
static void second_pass(trial *t)
{
    const kvt_original *o = t->o;

    if (o->ending != KVT_CLOSED || o->backup_is_checkpoint)
        return;
    for (const kvt_file *f = o->backup.at; f < o->backup.at + o->backup.count; f++) {
        const kvt_file *now = kvt_files_find(&o->files, f->name);

        if (!now || (now->bytes.len == f->bytes.len && f->kind != KVI_FILE_NAME_IS_CURRENT))
            kvt_tool_copy(t->m.env.fs, KVT_STORE_PATH, f, f->bytes.len, false);
    }
}

/* --- a trial ------------------------------------------------------------------------------ */

static void begin(trial *t)
{
    const kvt_original *o = t->o;
    kvi_sim_fs *disk;

    t->place = (enum place)draw(t, PLACE_COUNT);
    t->plan = o->plan;
    t->least = o->acked;
    t->remedy = "put ";
    if (t->place == COPY) {
        OK(kvi_sim_fs_new(kvt_machine_mem(), ~o->seed, &disk));
        OK(kvi_sim_fs_make_dir(disk, KVT_STORE_PATH));
    } else {
        OK(kvi_sim_fs_crash_copy(o->disk, KVI_SIM_KEEP, ~o->seed, &disk));
    }
    for (size_t i = 0; i < o->files.count; i++) {
        t->arrived[i] = WHOLE;
        if (t->place == COPY || t->place == COPY_OVER_ITSELF)
            kvt_tool_copy(disk, KVT_STORE_PATH, &o->files.at[i], o->files.at[i].bytes.len, true);
    }
    if (t->place == LINKED)
        kvt_tool_link_all(disk, KVT_STORE_PATH, OTHER);
    kvt_machine_init_on(&t->m, &t->plan, draw(t, UINT32_MAX), disk, 0);
}

/** Opens the store, and checks what it has. Returns false if the open was rightly refused. */
static bool open_store(trial *t, uint32_t flags)
{
    static kvt_files before, after;
    const char *detail;
    char why[384];
    uint64_t state = 0;
    int err;

    t->plan.options.flags = flags;
    kvt_files_read(&before, t->m.env.fs, KVT_STORE_PATH);
    err = kvt_machine_open(&t->m);
    detail = kv_error_detail();
    if (err) {
        REQUIRE(t, t->harmed && (err == KV_ECORRUPT || err == KV_ENOENT), "%s", detail);
        REQUIRE(t,
                strstr(detail, ".log") || strstr(detail, ".sst") || strstr(detail, "MANIFEST") ||
                    strstr(detail, "CURRENT"),
                "no file is named: %s", detail);
        REQUIRE(t, strstr(detail, t->remedy), "no remedy is named: %s", detail);
        kvt_files_read(&after, t->m.env.fs, KVT_STORE_PATH);
        detail = kvt_files_difference(&before, &after);
        REQUIRE(t, !detail, "a refused open has changed %s", detail);
    } else {
        /* A reader does not write the records of a store that has never flushed them. */
        bool is_blank = kvt_machine_last_seq(&t->m) == 0;

        REQUIRE(t, is_blank || kvt_machine_find_state(&t->m, &t->o->h, &state),
                "no state has sequence %llu", (unsigned long long)kvt_machine_last_seq(&t->m));
        detail = kvt_history_compare(&t->o->h, 0, kvi_max_u64(state, t->least), 0, t->m.db, NULL,
                                     t->lacks_table ? KVT_SCAN_DAMAGED | KVT_SCAN_GETS : 0, why,
                                     sizeof why);
        REQUIRE(t, !detail, "it opens in state %llu: %s", (unsigned long long)state, detail);
        t->least = state;
    }
    kvt_files_free(&before);
    kvt_files_free(&after);
    return err == KV_OK;
}

/** Writes to the open store, and lets it do its background work. */
static void use(trial *t)
{
    static const kv_op synced = {.size = sizeof synced, .durability = KV_DISK};
    bool logs = t->plan.options.durability != KV_MEMORY;

    kvt_history_cut(&t->o->h, t->least);
    (void)kvi_sim_exec_run_all(&t->m.env.exec, 1000);
    for (uint64_t left = draw(t, draw(t, 2) ? 40 : 2) + 1; left > 0; left--)
        OK(kvt_original_write(t->o, t->m.db, logs ? &synced : NULL));
    if (!logs || draw(t, 4) == 0)
        OK(kv_flush(t->m.db));
    (void)kvi_sim_exec_run_all(&t->m.env.exec, draw(t, 2) ? 1000 : 0);
    t->least = t->o->h.writes;
    if (draw(t, 4) == 0)
        OK(kvt_machine_close(&t->m));
}

static void check_other(trial *t)
{
    static kvt_files other;
    const char *changed;

    kvt_files_read(&other, t->m.env.fs, OTHER);
    changed = kvt_files_difference(&t->o->files, &other);
    REQUIRE(t, !changed, "%s of the other directory has changed", changed);
    kvt_files_free(&other);
}

/** Requires that the lock of the open store leaves the other directory free. */
static void lock_other(trial *t)
{
    kvi_os_fs *fs = t->m.env.os.fs;
    enum kvi_os_locked holder;
    kvi_os_dir *dir;

    OK(fs->ops->open_dir(fs, OTHER, false, &(bool){false}, &dir));
    REQUIRE(t, dir->ops->lock(dir, KVI_FILE_NAME_LOCK, &holder) == KV_OK, "%s", kv_error_detail());
    OK(dir->ops->close(dir));
}

static void cut_power(trial *t)
{
    kvi_sim_fs *disk;

    OK(kvi_sim_fs_crash_copy(t->m.env.fs, (enum kvi_sim_crash)draw(t, KVI_SIM_CRASHES),
                             draw(t, UINT32_MAX), &disk));
    if (t->m.db)
        kvt_machine_kill(&t->m);
    kvt_machine_deinit(&t->m);
    kvt_machine_init_on(&t->m, &t->plan, draw(t, UINT32_MAX), disk, 0);
}

/** Lets the late files arrive. The rest of a manifest overwrites the edits made meanwhile. */
static void complete(trial *t)
{
    t->harmed = t->is_damaged;
    for (size_t i = 0; i < t->o->files.count; i++) {
        const kvt_file *f = &t->o->files.at[i];

        if (t->arrived[i] == 0 || (t->arrived[i] != WHOLE && f->kind == KVI_FILE_NAME_IS_TABLE))
            kvt_tool_copy(t->m.env.fs, KVT_STORE_PATH, f, f->bytes.len, false);
        else if (t->arrived[i] != WHOLE)
            kvt_tool_resume(t->m.env.fs, KVT_STORE_PATH, f, t->arrived[i]);
        t->harmed |= t->arrived[i] != WHOLE && f->kind == KVI_FILE_NAME_IS_MANIFEST;
    }
}

/** Follows the advice of a refused open: puts the right files back, and removes wrong ones. */
static void put_back(trial *t)
{
    static kvt_files now;
    const kvt_files *right = &t->o->files;

    kvt_files_read(&now, t->m.env.fs, KVT_STORE_PATH);
    for (const kvt_file *f = now.at; f < now.at + now.count; f++)
        if (!kvt_files_find(right, f->name))
            kvt_tool_remove(t->m.env.fs, KVT_STORE_PATH, f->name);
    for (const kvt_file *f = right->at; f < right->at + right->count; f++)
        if (!kvt_file_equals(f, kvt_files_find(&now, f->name)))
            kvt_tool_copy(t->m.env.fs, KVT_STORE_PATH, f, f->bytes.len, draw_in_place(t));
    kvt_files_free(&now);
    for (size_t i = 0; i < right->count; i++)
        t->arrived[i] = WHOLE;
    t->least = t->o->acked;
    t->harmed = t->lacks_table = t->is_damaged = false;
}

static void run_trial(trial *t, void (*harm)(trial *t))
{
    uint64_t least;

    begin(t);
    harm(t);
    least = t->least;
    if (draw(t, 4) == 0 && open_store(t, draw(t, 2) ? KV_READ_ONLY : KV_FROZEN))
        OK(kvt_machine_close(&t->m));
    t->least = least;
    if (!open_store(t, 0)) {
        put_back(t);
        (void)open_store(t, 0);
    }
    if (t->place == LINKED)
        lock_other(t);
    use(t);
    if (t->place == LINKED)
        check_other(t);
    cut_power(t);
    complete(t);
    t->lacks_table = false;
    if (open_store(t, KV_MUST_EXIST))
        OK(kvt_machine_close(&t->m));
    kvt_machine_deinit(&t->m);
}

static void run(void (*harm)(trial *t))
{
    static kvt_original o;
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 100);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        for (unsigned number = 0; number < TRIALS; number++) {
            trial t = {.o = &o, .number = number};

            kvt_original_init(&o, seed); /* a trial continues its history */
            kvt_rng_init(&o.rng, seed * TRIALS + number);
            run_trial(&t, harm);
            kvt_original_deinit(&o);
        }
}

Test(store_files, whole_copies_and_links)
{
    run(nothing);
}

Test(store_files, one_file_is_missing_or_short)
{
    run(one_is_late);
}

Test(store_files, a_copy_has_only_begun)
{
    run(many_are_late);
}

Test(store_files, a_cleaner_deletes_logs)
{
    run(clean);
}

Test(store_files, a_bit_flips_in_a_synced_log)
{
    run(flip);
}

Test(store_files, an_older_file_comes_back)
{
    run(one_is_older);
}

Test(store_files, a_backup_is_restored_over_the_store)
{
    run(restore_over);
}

Test(store_files, rsync_makes_a_second_pass)
{
    run(second_pass);
}
