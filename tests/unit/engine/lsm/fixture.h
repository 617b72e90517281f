/*
 * The fixture for tests of the engine's modules: an engine on a simulated machine (machine.h), with
 * numbered entries, views of its directory and state, and disk errors.
 *
 * 1. A numbered entry follows from a key number and an edition number. Any other key and value are
 *    written by engine_put_pair().
 * 2. Tests read the engine's state through kvi_lsm_stats(), the functions of the modules' headers,
 *    and the helpers under "state". A test uses fields of the engine itself only for the state of
 *    the module that it tests.
 */
#ifndef KVT_UNIT_LSM_FIXTURE_H
#define KVT_UNIT_LSM_FIXTURE_H

#include "engine/manifest/file_names.h"
#include "unit/engine/lsm/machine.h"

/* --- numbered entries ----------------------------------------------------------------------- */

#define ENGINE_VALUE_LEN 100u

static inline kvi_slice engine_key(char out[16], unsigned i)
{
    int len = snprintf(out, 16, "key%06u", i);

    return kvi_slice_of(out, (size_t)len);
}

static inline kvi_slice engine_value(char out[ENGINE_VALUE_LEN], unsigned i, unsigned edition)
{
    memset(out, 'a' + (int)((i + edition) % 26), ENGINE_VALUE_LEN);
    (void)snprintf(out, ENGINE_VALUE_LEN, "%u of edition %u ", i, edition);
    return kvi_slice_of(out, ENGINE_VALUE_LEN);
}

static inline int engine_try_put(engine *e, unsigned i, unsigned edition)
{
    char key[16], value[ENGINE_VALUE_LEN];

    return engine_put_pair(e, engine_key(key, i), engine_value(value, i, edition));
}

static inline void engine_put(engine *e, unsigned i, unsigned edition)
{
    OK(engine_try_put(e, i, edition));
}

/** Puts the keys of [from, to). */
static inline void engine_put_all(engine *e, unsigned from, unsigned to, unsigned edition)
{
    for (unsigned i = from; i < to; i++)
        engine_put(e, i, edition);
}

static inline void engine_delete(engine *e, unsigned i)
{
    char key[16];
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE, .key = engine_key(key, i)};

    OK(engine_write_op(e, &op));
}

static inline int engine_try_delete_range(engine *e, unsigned from, unsigned to)
{
    char first[16], end[16];
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE_RANGE,
                     .key = engine_key(first, from),
                     .value = engine_key(end, to)};

    return engine_write_op(e, &op);
}

/** Deletes [from, to) with one range tombstone. */
static inline void engine_delete_range(engine *e, unsigned from, unsigned to)
{
    OK(engine_try_delete_range(e, from, to));
}

/** Reads key i at seq and returns the engine's result. With KV_OK, *edition is that of the value.
 *  */
static inline int engine_get(engine *e, unsigned i, uint64_t seq, unsigned *edition)
{
    char key[16], value[ENGINE_VALUE_LEN];
    kvi_lsm_get g = {.key = engine_key(key, i), .seq = seq};
    kvi_lsm_value found = {0};
    kvi_buf copy;
    int r;

    kvi_buf_init(&copy, engine_mem());
    r = kvi_lsm_get_value(e->l, &g, &copy, &found);
    if (r == KV_OK) {
        unsigned n = 0;

        while (n < 100 && !kvi_slice_eq(found.data, engine_value(value, i, n)))
            n++;
        cr_assert_lt(n, 100, "key %u has a value that nobody wrote", i);
        *edition = n;
        kvi_lsm_value_release(&found);
    }
    kvi_buf_deinit(&copy);
    return r;
}

/** Requires that each key of [from, to) has this edition at seq. */
static inline void engine_check_at(engine *e, unsigned from, unsigned to, unsigned edition,
                                   uint64_t seq)
{
    for (unsigned i = from; i < to; i++) {
        unsigned n = 0;
        int r = engine_get(e, i, seq, &n);

        cr_assert_eq(r, KV_OK, "key %u: %d", i, r);
        cr_assert_eq(n, edition, "key %u has edition %u, not %u", i, n, edition);
    }
}

static inline void engine_check(engine *e, unsigned from, unsigned to, unsigned edition)
{
    engine_check_at(e, from, to, edition, KVI_LSM_SEQ_LATEST);
}

/** Requires that no key of [from, to) is found. */
static inline void engine_check_none(engine *e, unsigned from, unsigned to)
{
    unsigned n;

    for (unsigned i = from; i < to; i++)
        cr_assert_eq(engine_get(e, i, KVI_LSM_SEQ_LATEST, &n), KV_ENOTFOUND, "key %u is there", i);
}

/* --- the directory -------------------------------------------------------------------------- */

#define ENGINE_FILES_MAX 256u

/** The numbers of the files of one kind, ascending. */
typedef struct engine_files {
    enum kvi_file_name_kind kind;
    unsigned count;
    uint64_t numbers[ENGINE_FILES_MAX];
} engine_files;

static inline void engine_note_file(void *user, const char *name)
{
    engine_files *f = user;
    uint64_t number = 0;

    if (kvi_file_name_parse(name, &number) != f->kind)
        return;
    cr_assert_lt(f->count, ENGINE_FILES_MAX);
    f->numbers[f->count++] = number;
}

static inline engine_files engine_list(engine *e, enum kvi_file_name_kind kind)
{
    engine_files f = {.kind = kind};

    OK(kvi_sim_fs_each_file(e->env.fs, ENGINE_PATH, engine_note_file, &f));
    return f;
}

static inline unsigned engine_count(engine *e, enum kvi_file_name_kind kind)
{
    return engine_list(e, kind).count;
}

static inline unsigned engine_tables(engine *e)
{
    return engine_count(e, KVI_FILE_NAME_IS_TABLE);
}

static inline bool engine_has_table(engine *e, uint64_t number)
{
    engine_files f = engine_list(e, KVI_FILE_NAME_IS_TABLE);
    unsigned i = 0;

    while (i < f.count && f.numbers[i] != number)
        i++;
    return i < f.count;
}

/** Returns a hash of everything on the disk. */
static inline uint64_t engine_hash(engine *e)
{
    uint64_t hash;

    OK(kvi_sim_fs_hash(e->env.fs, &hash));
    return hash;
}

/* --- state ---------------------------------------------------------------------------------- */

/** Returns the engine's statistics. */
static inline kv_statistics engine_stats(engine *e)
{
    kv_statistics s = KV_STATISTICS_INIT;

    kvi_lsm_stats(e->l, &s);
    return s;
}

/** Returns the current version. It is borrowed, until background tasks or a write run. */
static inline const kvi_version *engine_version(const engine *e)
{
    return atomic_load(&e->l->view)->version;
}

static inline unsigned engine_list_len(const kvi_list *list)
{
    unsigned n = 0;

    KVI_LIST_EACH(node, list)
        n++;
    return n;
}

/** Returns the number of log segments with records that may not be in tables yet, including the one
 *  that is written. */
static inline unsigned engine_segments(const engine *e)
{
    return engine_list_len(&e->l->segments);
}

/** Returns the number of full memtables that wait for their flush. */
static inline uint32_t engine_full_memtables(const engine *e)
{
    return e->l->imm_count;
}

/** Returns the last sequence number that is in tables together with all before it. */
static inline uint64_t engine_flushed_seq(const engine *e)
{
    return atomic_load(&e->l->flushed_seq);
}

/** Returns the last sequence number that is durable together with all before it. */
static inline uint64_t engine_synced_seq(const engine *e)
{
    return atomic_load(&e->l->synced_seq);
}

/** Returns the file number of the manifest. */
static inline uint64_t engine_manifest(const engine *e)
{
    return e->l->manifest.journal.file_no;
}

/** Changes the number of tables in level 0 that starts a compaction. */
static inline void engine_compact_at(engine *e, uint32_t tables)
{
    e->l->shape.level0_compact = tables;
}

/** Requests a check whether there is something to compact. */
static inline void engine_request_compaction(engine *e)
{
    kvi_lsm_task_request(&e->l->compact_task);
}

/** Makes writers believe that level 0 has this many tables, until its next change. */
static inline void engine_pretend_level0(engine *e, uint32_t tables)
{
    atomic_store(&e->l->level0_count, tables);
}

/** Opens many tables by reads from "key-000000" on, even if descriptors were missing before. */
static inline void engine_open_tables(engine *e)
{
    e->l->tables.open_max = KVI_LSM_TABLES_OPEN;
    for (unsigned i = 0; i < 2000; i += 50) {
        char key[24];

        snprintf(key, sizeof key, "key-%06u", i);
        (void)engine_has(e, text(key), KVI_LSM_SEQ_LATEST, NULL);
    }
    cr_assert_gt(e->l->tables.open_count, 2);
}

/** With no background task left: requires that the directory holds the files that the engine refers
 *  to, and no others. */
static inline void engine_check_tidy(engine *e)
{
    unsigned tables = 0, logs = e->l->ready != NULL;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        tables += engine_version(e)->level[level].count;
    logs += engine_segments(e) + engine_list_len(&e->l->spare);
    cr_assert_eq(engine_tables(e), tables, "a table too many or too few");
    cr_assert_eq(engine_count(e, KVI_FILE_NAME_IS_LOG), logs, "a log too many or too few");
    cr_assert_eq(engine_count(e, KVI_FILE_NAME_IS_MANIFEST), 1);
    cr_assert_eq(engine_count(e, KVI_FILE_NAME_IS_TMP), 0);
    cr_assert_eq(engine_count(e, KVI_FILE_NAME_IS_NEW), 0);
}

/* --- disk errors ---------------------------------------------------------------------------- */

/** Makes call number n (0: the next) of this kind fail. */
static inline void engine_fail(engine *e, enum kvi_sim_fs_call call, uint64_t n, int err)
{
    kvi_sim_fs_faults faults = {.fail_call = call, .fail_at = n, .fail_with = err};

    kvi_sim_fs_reset_counts(e->env.fs);
    kvi_sim_fs_set_faults(e->env.fs, &faults);
}

/** Ends all disk errors, and lets a second pass: then the engine retries work that failed for lack
 *  of disk space. */
static inline void engine_repair(engine *e)
{
    kvi_sim_fs_set_faults(e->env.fs, NULL);
    kvi_sim_clock_advance(&e->env.clock, KVI_SECOND_NS);
}

/** Does the same, and returns whether a call had failed. */
static inline bool engine_failed(engine *e)
{
    bool failed = kvi_sim_fs_get_counts(e->env.fs)->failed > 0;

    engine_repair(e);
    return failed;
}

#endif
