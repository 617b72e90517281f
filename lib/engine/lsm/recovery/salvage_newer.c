/*
 * Salvages files that are newer than an intact manifest (newer_files.h); see salvage.h.
 *
 * A write is *unknown* if it is neither flushed according to the manifest, nor in a log that the
 * manifest needs. Comparing with the last recovered sequence is not enough, because a salvage
 * continues after a gap. A table that is left over from a crashed flush or salvage has no unknown
 * write.
 *
 * 1. If a newer table or log has an unknown write, the manifest is an older copy. Then all tables
 *    are merged, as without a manifest. A manifest with a higher number is not preferred: it may be
 *    from the directory over which a newer backup was copied.
 * 2. The replay then skips the records before the newest entry of any table. The logs of the
 *    skipped records are kept, because the tables that have these writes may be missing.
 * 3. Any other file with an unknown write may have writes that the store has dropped after a crash.
 *    So a salvage does not use such a file, but keeps it.
 */
#include "engine/crypt/crypt_file.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/recovery/changed_files.h"
#include "engine/lsm/recovery/recover.h"
#include "engine/lsm/write/log_record.h"
#include "engine/sstable/table.h"

/** A range of consecutive sequence numbers found in one log file. */
typedef struct run {
    uint64_t log, first, last;
} run;

typedef struct survey {
    kvi_lsm *l;
    uint64_t flushed, min_log; /* flushed_seq and min_log of the manifest */
    /* The sequence ranges of all logs, as an array of `run` in the order of the logs. Ranges that
     * are entirely flushed are left out. */
    kvi_buf runs;
} survey;

static run *runs_begin(const survey *s)
{
    return (run *)(void *)s->runs.data;
}

static size_t run_count(const survey *s)
{
    return s->runs.len / sizeof(run);
}

/* --- logs --------------------------------------------------------------------------------- */

static int note_record(survey *s, uint64_t log, const kvi_journal_record *record)
{
    run *previous = run_count(s) > 0 ? &runs_begin(s)[run_count(s) - 1] : NULL, found;
    kvi_lsm_op_reader ops;

    if (kvi_lsm_op_reader_init(&ops, record->payload, record->count) < 0)
        return KV_OK; /* the replay reports the malformed record */
    found = (run){log, ops.seq, ops.seq + record->count - 1};
    if (found.last <= s->flushed)
        return KV_OK;
    if (!previous || previous->log != log || previous->last + 1 != found.first)
        return kvi_buf_append(&s->runs, &found, sizeof found);
    previous->last = found.last;
    return KV_OK;
}

/** Adds the ranges of sequence numbers that a log contains to s. Skips damage, as the replay of a
 *  salvage does. */
static int read_records(survey *s, kvi_os_file *file, const char *name, uint64_t log)
{
    const kvi_lsm *l = s->l;
    kvi_journal_reader reader;
    kvi_journal_record record;
    int r = kvi_journal_reader_open(&reader, l->mem, file, name, KVI_JOURNAL_LOG, l->store.id, log,
                                    l->store.crypt);

    if (r == KV_ECORRUPT)
        r = kvi_journal_reader_open_headless(&reader, l->mem, file, name, KVI_JOURNAL_LOG,
                                             l->store.id, log, l->store.crypt);
    if (r < 0)
        return r;
    r = kvi_journal_reader_skip_flushed(&reader, s->flushed);
    while (r == KV_OK) {
        r = kvi_journal_reader_next(&reader, &record);
        if (r == KV_OK)
            r = note_record(s, log, &record);
        else if (r == KV_ECORRUPT)
            r = kvi_journal_reader_skip_damage(&reader);
    }
    kvi_journal_reader_close(&reader);
    return r;
}

static int read_log(survey *s, uint64_t log)
{
    kvi_os_file *file;
    kvi_file_name name;
    int r;

    kvi_file_name_log(name, log);
    r = s->l->dir->ops->open(s->l->dir, name, KVI_OS_READ, &file);
    if (r < 0)
        return r;
    r = read_records(s, file, name, log);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return r == KV_ENOTFOUND || r == KV_ECORRUPT || r == KV_EFORMAT ? KV_OK : r;
}

/** Reads the sequence ranges of the logs into s. Skips flushed logs from before a change of the
 *  encryption key, because they could be forged. The caller must call survey_end(), even after a
 *  failure. */
static int survey_begin(survey *s, kvi_lsm *l, const kvi_dir_listing *files,
                        const kvi_manifest_state *state)
{
    uint64_t from = kvi_min_u64(state->min_log, kvi_crypt_newest_from(l->store.crypt));
    int r = KV_OK;

    *s = (survey){.l = l, .flushed = state->flushed_seq, .min_log = state->min_log};
    kvi_buf_init(&s->runs, l->mem);
    for (size_t i = 0; r == KV_OK && i < files->count; i++)
        if (files->files[i].kind == KVI_FILE_NAME_IS_LOG && files->files[i].number >= from)
            r = read_log(s, files->files[i].number);
    return r;
}

static void survey_end(survey *s)
{
    kvi_buf_deinit(&s->runs);
}

/** Returns the first sequence from seq on that is neither flushed nor in a log that the manifest
 *  needs. */
static uint64_t next_unknown(const survey *s, uint64_t seq)
{
    const run *runs = runs_begin(s);

    seq = kvi_max_u64(seq, s->flushed + 1);
    for (size_t i = 0; i < run_count(s); i++)
        if (runs[i].log >= s->min_log && runs[i].first <= seq && seq <= runs[i].last)
            seq = runs[i].last + 1;
    return seq;
}

static bool log_has_unknown(const survey *s, uint64_t log)
{
    const run *runs = runs_begin(s);

    for (size_t i = 0; log < s->min_log && i < run_count(s); i++)
        if (runs[i].log == log && next_unknown(s, runs[i].first) <= runs[i].last)
            return true;
    return false;
}

/* --- tables ------------------------------------------------------------------------------- */

static int find_unknown_entry(const survey *s, kvi_sst_table *t, bool *found)
{
    const kvi_sst_meta *m = kvi_sst_table_meta(t);
    kvi_cursor *c;
    int r;

    if (next_unknown(s, m->seq_min) > m->seq_max)
        return KV_OK;
    r = kvi_sst_table_cursor(t, KVI_SST_SKIP_DAMAGED | KVI_SST_BYPASS_CACHE, &c);
    if (r < 0)
        return r;
    for (r = c->ops->first(c); r == KV_OK && c->valid && !*found; r = c->ops->next(c))
        *found = next_unknown(s, kvi_tag_seq(c->tag)) == kvi_tag_seq(c->tag);
    c->ops->close(c);
    return r;
}

static int read_table(const survey *s, const kvi_dir_entry *f, bool *found)
{
    kvi_lsm *l = s->l;
    kvi_sst_env env = l->sst;
    kvi_sst_table *t;
    kvi_os_file *file;
    kvi_file_name name;
    int r;

    env.damaged = NULL; /* do not report damage: the table is not part of the store */
    kvi_dir_entry_name(f, name);
    r = l->dir->ops->open(l->dir, name, KVI_OS_READ, &file);
    if (r < 0)
        return r;
    r = kvi_crypt_file_reader(l->store.crypt, l->mem, f->number, &file);
    if (r == KV_OK)
        r = kvi_sst_table_open(&env, file, f->number, &t);
    if (r == KV_OK) {
        r = find_unknown_entry(s, t, found);
        kvi_sst_table_close(t);
    } else if (file) {
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    }
    return r == KV_ECORRUPT || r == KV_EFORMAT ? KV_OK : r;
}

/* --- the decision ------------------------------------------------------------------------- */

/** Sets *found to whether f is a table or log that the manifest does not use, and that has a write
 *  that the manifest does not account for. */
static int has_unknown(const survey *s, const kvi_manifest_state *state, const kvi_dir_entry *f,
                       bool *found)
{
    *found = f->kind == KVI_FILE_NAME_IS_LOG && log_has_unknown(s, f->number);
    if (f->kind != KVI_FILE_NAME_IS_TABLE || kvi_lsm_salvage_has_table(state->version, f->number))
        return KV_OK;
    return read_table(s, f, found);
}

static int describe(const kvi_dir_entry *f, kvi_file_name name)
{
    kvi_dir_entry_name(f, name);
    return kvi_error_set(KV_ECORRUPT, "%s has later writes than the manifest", name);
}

/** Looks for a file whose later writes show that the manifest is an older copy, and sets *newer to
 *  that file. Lowers *min_log to the first log with such writes. */
static int find_newer(const survey *s, const kvi_dir_listing *files,
                      const kvi_manifest_state *state, kvi_dir_entry *newer, uint64_t *min_log)
{
    int r = KV_OK;

    for (size_t i = 0; r == KV_OK && i < files->count; i++) {
        const kvi_dir_entry *f = &files->files[i];
        bool is_log = f->kind == KVI_FILE_NAME_IS_LOG, found = false;

        if (is_log ? s->l->changes.copied : newer->number == 0 && f->number >= state->next_file)
            r = has_unknown(s, state, f, &found);
        if (found)
            *newer = *f;
        if (found && is_log)
            *min_log = kvi_min_u64(*min_log, f->number);
    }
    return r;
}

/** Marks each log to be kept if a replay from `state` would skip its records, because the tables
 *  that should have these writes may be missing. */
static int keep_skipped_logs(const survey *s, const kvi_manifest_state *state)
{
    const run *runs = runs_begin(s);
    uint64_t replayed = state->flushed_seq;
    int r = KV_OK;

    for (size_t i = 0; r == KV_OK && i < run_count(s); i++) {
        kvi_file_name name;

        kvi_file_name_log(name, runs[i].log);
        if (runs[i].first <= replayed)
            r = kvi_lsm_salvage_plan_to_keep(s->l, name);
        if (runs[i].log >= state->min_log)
            replayed = kvi_max_u64(replayed, runs[i].last);
    }
    return r;
}

static int replace_state(kvi_lsm *l, kvi_dir_listing *files, const kvi_dir_entry *newer,
                         kvi_manifest_state *state)
{
    kvi_manifest_state mixed;
    kvi_file_name name;
    int r;

    l->salvage.outdated = true;
    kvi_manifest_close(&l->manifest);
    r = kvi_lsm_salvage_state(l, files, describe(newer, name), &mixed);
    if (r < 0)
        return r;
    kvi_version_unref(state->version);
    *state = mixed;
    kvi_lsm_set_identity(l, &state->store);
    return KV_OK;
}

int kvi_lsm_salvage_use_newer(kvi_lsm *l, kvi_dir_listing *files, kvi_manifest_state *state)
{
    kvi_dir_entry newer = {.number = 0};
    uint64_t min_log = state->min_log;
    survey s;
    int r;

    if (!state->has_link)
        return KV_OK;
    r = survey_begin(&s, l, files, state);
    if (r == KV_OK)
        r = kvi_lsm_changes_find(l, state, files);
    if (r == KV_OK)
        r = find_newer(&s, files, state, &newer, &min_log);
    if (r == KV_OK && newer.number > 0)
        r = replace_state(l, files, &newer, state);
    if (r == KV_OK && newer.number > 0) {
        state->min_log = kvi_min_u64(state->min_log, min_log);
        r = keep_skipped_logs(&s, state);
    }
    survey_end(&s);
    return r;
}

int kvi_lsm_salvage_keep_newer(kvi_lsm *l, const kvi_dir_listing *files,
                               const kvi_manifest_state *state)
{
    survey s;
    int r = survey_begin(&s, l, files, state);

    for (size_t i = 0; r == KV_OK && i < files->count; i++) {
        kvi_file_name name;
        bool found;

        r = has_unknown(&s, state, &files->files[i], &found);
        if (r == KV_OK && found)
            r = kvi_lsm_salvage_accept_loss(l, name, describe(&files->files[i], name));
    }
    survey_end(&s);
    return r;
}
