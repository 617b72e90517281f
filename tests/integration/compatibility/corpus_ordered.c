/*
 * Ordered stores of the format corpus. All have the same history in three spaces, which ends in
 * several ways.
 *
 * The history leaves tables in several levels, log segments that are not in tables yet, batches
 * over several spaces, deleted keys and ranges, expired values, values that expire in 100 years,
 * and a value larger than a log segment. A "killed" store consists of its files in the middle of
 * that history, without any call that prepared them.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "api/store.h"
#include "engine/manifest/file_names.h"
#include "integration/compatibility/corpus.h"

#define SEED         11u
#define SPACES       3u
#define KEYS         120u
#define ROUNDS       5u
#define LARGE        8192u
#define VALUE_MAX    90u
#define TEXT_MAX     320u
#define YEARS_100_MS (UINT64_C(36525) * 24 * 3600 * 1000)

static const char *const SPACE_NAMES[SPACES] = {"-", "other", "third"};

/** The current value of a key. */
typedef struct known {
    uint32_t write; /* number of the write; 0: no value */
    uint32_t len;
    int64_t expires_ms;
} known;

typedef struct life {
    kvt_machine m;
    kv *spaces[SPACES];
    known keys[SPACES][KEYS];
    uint32_t writes;
    uint8_t value[LARGE];
} life;

typedef struct corpus_kind {
    const char *name;
    uint8_t durability;
    bool killed, damaged;
} corpus_kind;

static const corpus_kind KINDS[] = {
    {"disk-closed", KV_DISK, false, false},    {"disk-killed", KV_DISK, true, false},
    {"os-killed", KV_OS, true, false},         {"memory-closed", KV_MEMORY, false, false},
    {"memory-killed", KV_MEMORY, true, false}, {"damaged", KV_DISK, false, true},
};

/* --- writes, and the record of them --------------------------------------------------------- */

/** Returns a key. Key 0 is a long one. */
static kv_slice key_of(unsigned key, char *text)
{
    int len = snprintf(text, TEXT_MAX, key ? "key-%03u" : "key-%0300u", key);

    return (kv_slice){text, (size_t)len};
}

/** Fills half of the value with repeated bytes, and the other half with bytes that hardly
 *  compress. */
static void fill_value(life *l, uint32_t write, uint32_t len)
{
    kvi_sim_rng rng;

    kvi_sim_rng_init(&rng, write);
    for (uint32_t i = 0; i < len; i++)
        l->value[i] = i < len / 2 || len > VALUE_MAX ? (uint8_t)('a' + (write + i / 64) % 26)
                                                     : (uint8_t)kvi_sim_rng_next(&rng);
}

static void note(life *l, unsigned space, unsigned key, uint32_t len, uint64_t ttl_ms)
{
    l->keys[space][key] = (known){
        .write = ++l->writes,
        .len = len,
        .expires_ms = ttl_ms ? kvt_machine_now_ms(&l->m) + (int64_t)ttl_ms : 0,
    };
    fill_value(l, l->writes, len);
}

static void put(life *l, unsigned space, unsigned key, uint32_t len, uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;
    char text[TEXT_MAX];
    kv_slice k = key_of(key, text);

    op.ttl_ms = ttl_ms;
    note(l, space, key, len, ttl_ms);
    corpus_check(kv_put(l->spaces[space], k.data, k.len, l->value, len, &op, NULL), "put");
}

static void delete_key(life *l, unsigned space, unsigned key)
{
    char text[TEXT_MAX];
    kv_slice k = key_of(key, text);

    l->keys[space][key] = (known){0};
    corpus_check(kv_delete(l->spaces[space], k.data, k.len, NULL, NULL), "delete");
}

/** Deletes the keys with from <= key < to. batch may be NULL. */
static void delete_range(life *l, kv_batch *batch, unsigned space, unsigned from, unsigned to)
{
    kv_range range = KV_RANGE_INIT;
    char first[TEXT_MAX], last[TEXT_MAX];

    range.from = key_of(from, first);
    range.to = key_of(to, last);
    memset(&l->keys[space][from], 0, (to - from) * sizeof(known));
    corpus_check(batch ? kv_batch_delete_range(batch, &range)
                       : kv_delete_range(l->spaces[space], &range, NULL, NULL),
                 "delete a range");
}

/** Writes a batch over all spaces: puts, a deleted key, a deleted range. */
static void write_batch(life *l, unsigned first)
{
    char text[TEXT_MAX];
    kv_batch *batch;
    kv_slice k;

    corpus_check(kv_batch_new(l->m.db, &batch), "a batch");
    for (unsigned space = 0; space < SPACES; space++) {
        corpus_check(kv_batch_use(batch, l->spaces[space]), "a batch's space");
        delete_range(l, batch, space, first, first + 8);
        for (unsigned key = first + 4; key < first + 12; key++) {
            k = key_of(key, text);
            note(l, space, key, 40, 0);
            corpus_check(kv_batch_put(batch, k.data, k.len, l->value, 40, NULL), "put");
        }
        k = key_of(first + 5, text);
        l->keys[space][first + 5] = (known){0};
        corpus_check(kv_batch_delete(batch, k.data, k.len), "delete");
    }
    corpus_check(kv_batch_commit(batch, NULL, NULL), "commit");
    kv_batch_free(batch);
}

/* --- the history ---------------------------------------------------------------------------- */

static void run_jobs(life *l)
{
    (void)kvi_sim_exec_run_all(&l->m.env.exec, SIZE_MAX);
}

static void live(life *l)
{
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned space = 0; space < SPACES; space++)
            for (unsigned key = round; key < KEYS; key += 1 + round)
                put(l, space, key, (key * 7 + round) % VALUE_MAX, key % 10 ? 0 : YEARS_100_MS);
        if (round == 0)
            put(l, 0, 3, LARGE, 0);
        put(l, 1, 4, 10, 1000);
        kvi_sim_clock_advance(&l->m.env.clock, 2 * KVI_SECOND_NS);
        l->keys[1][4] = (known){0}; /* has expired */
        delete_key(l, 0, 20 + round);
        delete_range(l, NULL, 0, 40 + 5 * round, 44 + 5 * round);
        write_batch(l, 80 + 5 * round);
        corpus_check(kv_flush(l->m.db), "flush");
        if (round < ROUNDS - 1) /* the last tables stay in level 0 */
            run_jobs(l);
    }
}

/** Fails if all tables are in one level, because the corpus would be useless then. */
static void check_levels(const life *l)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    unsigned levels = 0;

    corpus_check(kv_stats(l->m.db, &stats), "stats");
    for (unsigned level = 0; level < KV_LEVELS; level++)
        levels += stats.table_files[level] > 0;
    if (levels < 2)
        corpus_fail("levels", "all tables are in one");
}

/** Fills more than one memtable and log segment, without waiting for background tasks. */
static void live_on(life *l)
{
    for (unsigned key = 0; key < KEYS; key += 2)
        put(l, key % SPACES, key, VALUE_MAX, 0);
    put(l, 2, 7, LARGE / 2, YEARS_100_MS);
    delete_key(l, 0, 30);
    delete_range(l, NULL, 1, 60, 70);
    write_batch(l, 100);
}

/* --- damage --------------------------------------------------------------------------------- */

static void note_table(void *user, const char *name)
{
    uint64_t number;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE)
        (void)snprintf(user, KVI_OS_NAME_MAX + 1, "%s", name);
}

/** Damages the last table. The store then quarantines it, and writes its readable entries to a new
 *  one. */
static void damage(life *l)
{
    char name[KVI_OS_NAME_MAX + 1] = "";
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    corpus_check(kvi_sim_fs_each_file(l->m.env.fs, KVT_STORE_PATH, note_table, name), "tables");
    corpus_check(kvi_sim_fs_patch(l->m.env.fs, KVT_STORE_PATH, name, 70, "\xa5\x5a\xa5", 3), name);
    if (kv_verify(l->m.db, &report) != KV_ECORRUPT)
        corpus_fail(name, "the damage was not found");
    run_jobs(l);
}

/* --- the list ------------------------------------------------------------------------------- */

/** Returns whether the store reports this key as lost. */
static bool is_lost(const life *l, unsigned space, kv_slice key)
{
    int err = kv_get(l->spaces[space], key.data, key.len, NULL, NULL);

    if (err != KV_ECORRUPT)
        corpus_check(err, "get");
    return err != KV_OK;
}

static void write_list(life *l, const corpus_kind *kind, FILE *f)
{
    unsigned lost = 0;
    char text[TEXT_MAX];

    for (unsigned space = 0; space < SPACES; space++)
        for (unsigned key = 0; key < KEYS; key++) {
            const known *k = &l->keys[space][key];
            kv_slice name = key_of(key, text);

            if (k->write == 0)
                continue;
            fprintf(f, "%s ", SPACE_NAMES[space]);
            corpus_write_hex(f, name);
            if (kind->damaged && is_lost(l, space, name)) {
                fputs("! 0\n", f);
                lost++;
                continue;
            }
            fill_value(l, k->write, k->len);
            corpus_write_hex(f, (kv_slice){l->value, k->len});
            fprintf(f, "%lld\n", (long long)k->expires_ms);
        }
    if (kind->damaged && lost == 0)
        corpus_fail(kind->name, "no key is lost");
}

/* --- the kinds ------------------------------------------------------------------------------ */

static void end_life(life *l)
{
    for (unsigned space = 1; space < SPACES; space++)
        corpus_check(kv_close(l->spaces[space]), "close");
    corpus_check(kvt_machine_close(&l->m), "close");
}

static void make_kind(const char *dir, const corpus_kind *kind, life *l)
{
    char store[CORPUS_PATH_MAX + 8];
    kvt_plan plan;
    FILE *f;

    kvt_plan_tiny(&plan);
    plan.shape.table_bytes = 4 << 10;
    plan.options.durability = kind->durability;
    plan.options.mode = KV_STEPPED;
    kvt_machine_init(&l->m, &plan, SEED);
    corpus_check(kvt_machine_open(&l->m), "open");
    l->spaces[0] = l->m.db;
    for (unsigned space = 1; space < SPACES; space++)
        corpus_check(kv_space(l->m.db, SPACE_NAMES[space], NULL, &l->spaces[space]), "space");
    live(l);
    check_levels(l);
    if (kind->damaged)
        damage(l);
    else
        live_on(l);
    if (kind->durability == KV_MEMORY && kind->killed) {
        /* Without a log, entries that are not flushed are lost. */
        corpus_check(kv_flush(l->m.db), "flush");
        corpus_check(kv_put(l->m.db, "lost", 4, "lost", 4, NULL, NULL), "put");
    }
    f = corpus_new_file(dir, "entries");
    write_list(l, kind, f);
    if (fclose(f) != 0)
        corpus_fail(dir, "cannot write the list");
    (void)snprintf(store, sizeof store, "%s/store", dir);
    if (kind->killed)
        corpus_copy_store(l->m.env.fs, store);
    end_life(l);
    if (!kind->killed)
        corpus_copy_store(l->m.env.fs, store);
    kvt_machine_deinit(&l->m);
}

void corpus_make_ordered(const char *dir)
{
    char path[CORPUS_PATH_MAX];

    for (size_t i = 0; i < sizeof KINDS / sizeof KINDS[0]; i++) {
        life *l;

        (void)snprintf(path, sizeof path, "%s/%s", dir, KINDS[i].name);
        if (!corpus_make_dir(path))
            continue;
        l = calloc(1, sizeof *l);
        if (!l)
            corpus_fail(path, "no memory");
        make_kind(path, &KINDS[i], l);
        free(l);
    }
}
