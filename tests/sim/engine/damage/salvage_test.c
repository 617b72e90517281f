/*
 * Salvage (lsm/salvage.h): what remains of a store if one of its files is removed, truncated or
 * damaged.
 *
 * The test makes a random store with puts, deletes, flushes and compactions. Then it closes the
 * store, or cuts the power. Each file is damaged in each way, on a copy of the disk. Then:
 *
 * 1. The store opens with KV_SALVAGE. Each key has the value that was written last. If a log was
 *    damaged, it may have an older value, but none older than the last flush. If a table was
 *    damaged, it may have an older value if the key, or the store, is KV_ECORRUPT without the flag.
 *    No key is KV_ECORRUPT.
 * 2. A read-only open finds the same, and does not change the disk.
 * 3. If the power fails before any change that a salvage makes to the disk, the next salvage finds
 *    the same.
 * 4. If any file system call fails once, the next salvage finds the same.
 * 5. After the salvage the store opens without the flag, with the same contents.
 *
 * A placed store also loses its manifest, which has the layout. In turn, one bit in each
 * FLIP_STRIDE bytes of its table is flipped. If a salvage can open that table, the store is still a
 * placed one.
 *
 * SEED: the first seed. SEEDS / 100 stores (sim/scale.h).
 */
#include "engine/lsm/keyspace.h"
#include "engine/manifest/dir_listing.h"
#include "sim/engine/table_formats.h"
#include "sim/scale.h"
#include "support/secrecy.h"
#include "unit/engine/lsm/fixture.h"

#define KEYS        120u
#define EDITIONS    60u /* most editions of a key */
#define NONE        62u
#define DAMAGED     63u
#define COPIES_MAX  400u
#define FAIL_STRIDE 7u
#define FLIP_STRIDE 37u /* bytes */
#define WORTH       100u

typedef struct model {
    kvt_rng rng;
    uint8_t now[KEYS];  /* current edition, or NONE */
    uint8_t next[KEYS]; /* next edition */
    /* Bit set of the editions since the last flush, and of the last one before it. */
    uint64_t recent[KEYS];
} model;

static void set(model *m, unsigned key, unsigned value)
{
    m->now[key] = (uint8_t)value;
    m->recent[key] |= UINT64_C(1) << value;
}

static void step(engine *s, model *m)
{
    unsigned key = (unsigned)kvt_rng_below(&m->rng, KEYS);
    uint64_t what = kvt_rng_below(&m->rng, 100);

    if (what < 70 && m->next[key] < EDITIONS) {
        engine_put(s, key, m->next[key]);
        set(m, key, m->next[key]++);
    } else if (what < 97) {
        engine_delete(s, key);
        set(m, key, NONE);
    } else {
        OK(engine_flush(s));
        for (unsigned i = 0; i < KEYS; i++)
            m->recent[i] = UINT64_C(1) << m->now[i];
        engine_compact_at(s, what == 98 ? 1 : 100);
        engine_request_compaction(s);
        engine_idle(s);
    }
}

static uint64_t first_new_file; /* the first file number after the key change */
static bool has_old_table;      /* a table may be plain, so a salvage needs KV_ENCRYPT_EXISTING */

static kvt_table_formats formats;

static void set_keys(engine *s)
{
    s->options.keys = kvt_secrecy_keys();
    s->options.keys.accepts_plain |= has_old_table;
    kvt_secrecy_apply(&s->env, s->options.keys, NULL);
}

static void change_key(engine *s)
{
    OK(engine_close(s));
    kvt_secrecy_change(1);
    set_keys(s);
    engine_open(s);
    kvt_secrecy_settle();
    first_new_file = kvi_crypt_newest_from(s->l->store.crypt);
}

/* Makes a disk with a store that was closed, or that was synced when the power failed. */
static void draw_store(engine *s, model *m, uint64_t seed)
{
    memset(m, 0, sizeof *m);
    kvt_rng_init(&m->rng, seed);
    for (unsigned i = 0; i < KEYS; i++)
        set(m, i, NONE);
    engine_begin(s);
    set_keys(s);
    kvt_table_formats_begin(&formats, seed);
    s->options.table_format = (uint8_t)formats.least;
    engine_open(s);
    for (unsigned i = 0; i < 900; i++) {
        if (i == 600 && formats.upgrades) {
            s->options.table_format = 2;
            engine_reopen(s);
        }
        if (i == 850 && kvt_secrecy_is_on())
            change_key(s);
        step(s, m);
    }
    if (seed % 2) {
        OK(engine_close(s));
    } else {
        OK(engine_sync(s));
        engine_idle(s);
        engine_crash(s, KVI_SIM_DROP, seed);
    }
}

/* --- damage --------------------------------------------------------------------------------- */

enum harm { HARM_REMOVE, HARM_CUT, HARM_BIT, HARM_SECTOR, HARMS };

static void harm(kvi_sim_fs *fs, const char *name, enum harm how, kvt_rng *rng)
{
    static const uint8_t zeros[512];
    kvi_buf bytes;
    size_t at;

    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(fs, ENGINE_PATH, name, &bytes));
    at = bytes.len ? (size_t)kvt_rng_below(rng, bytes.len) : 0;
    if (how == HARM_REMOVE) {
        OK(kvi_sim_fs_remove_file(fs, ENGINE_PATH, name));
    } else if (how == HARM_CUT) {
        OK(kvi_sim_fs_truncate(fs, ENGINE_PATH, name, at));
    } else if (how == HARM_BIT && bytes.len) {
        bytes.data[at] ^= (uint8_t)(1u << kvt_rng_below(rng, 8));
        OK(kvi_sim_fs_patch(fs, ENGINE_PATH, name, at, bytes.data + at, 1));
    } else if (bytes.len) {
        at -= at % sizeof zeros;
        OK(kvi_sim_fs_patch(fs, ENGINE_PATH, name, at, zeros,
                            kvi_min_size(sizeof zeros, bytes.len - at)));
    }
    kvi_buf_deinit(&bytes);
}

/* --- checks --------------------------------------------------------------------------------- */

static void read_all(engine *s, uint8_t out[KEYS])
{
    for (unsigned i = 0; i < KEYS; i++) {
        unsigned edition = 0;
        int r = engine_get(s, i, KVI_LSM_SEQ_LATEST, &edition);

        cr_assert(r == KV_OK || r == KV_ENOTFOUND || r == KV_ECORRUPT, "key %u: %s", i,
                  kvi_error_detail());
        out[i] = (uint8_t)(r == KV_OK ? edition : r == KV_ENOTFOUND ? NONE : DAMAGED);
    }
}

/* plain: the results without a salvage, if a table was damaged. */
static void judge(const model *m, const uint8_t found[KEYS], const uint8_t plain[KEYS],
                  enum kvi_file_name_kind kind, const char *what)
{
    for (unsigned i = 0; i < KEYS; i++) {
        uint64_t allowed = UINT64_C(1) << m->now[i];

        if (kind == KVI_FILE_NAME_IS_LOG)
            allowed = m->recent[i];
        if (kind == KVI_FILE_NAME_IS_TABLE && plain[i] == DAMAGED)
            allowed |= ((UINT64_C(1) << m->next[i]) - 1) | UINT64_C(1) << NONE;
        cr_assert(allowed >> found[i] & 1, "%s: key %u has %u, not %u", what, i, found[i],
                  m->now[i]);
    }
}

/* Compares two salvages. */
static void same(const uint8_t a[KEYS], const uint8_t b[KEYS], const char *what, const char *when)
{
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_eq(a[i], b[i], "%s, %s: key %u has %u, not %u", what, when, i, b[i], a[i]);
}

/* --- power failures ------------------------------------------------------------------------- */

typedef struct shots {
    kvi_sim_fs *copies[COPIES_MAX];
    unsigned count;
} shots;

static void shoot(void *user, kvi_sim_fs *fs, uint64_t n)
{
    shots *s = user;

    cr_assert_lt(s->count, COPIES_MAX);
    OK(kvi_sim_fs_crash_copy(fs, (enum kvi_sim_crash)(n % KVI_SIM_CRASHES), n,
                             &s->copies[s->count++]));
}

static int try_open_on(engine *s, kvi_sim_fs *disk, bool salvage, bool read_only)
{
    engine_begin_on(s, disk, 7);
    set_keys(s);
    s->options.salvage = salvage;
    if (read_only) {
        s->options.read_only = true;
        s->options.may_create = s->options.log = false;
    }
    return engine_try_open(s);
}

static void open_on(engine *s, kvi_sim_fs *disk, bool salvage, bool read_only)
{
    OK(try_open_on(s, disk, salvage, read_only));
}

/* Reads the store without a salvage. If a table is missing, and the power failed while another was
 * written, the manifest looks like an older copy. Then the store is refused. */
static void read_plain(kvi_sim_fs *disk, uint8_t out[KEYS])
{
    engine s;
    int r = try_open_on(&s, disk, false, true);

    cr_assert(r == KV_OK || r == KV_ECORRUPT, "%s", kvi_error_detail());
    if (r == KV_OK)
        read_all(&s, out);
    else
        memset(out, DAMAGED, KEYS);
    engine_end(&s);
}

static void check_shots(shots *taken, const uint8_t wanted[KEYS], const char *what)
{
    for (unsigned i = 0; i < taken->count; i++) {
        uint8_t found[KEYS];
        char when[40];
        engine s;

        (void)snprintf(when, sizeof when, "power failed before change %u", i);
        open_on(&s, taken->copies[i], true, false);
        read_all(&s, found);
        same(wanted, found, what, when);
        engine_end(&s);
        kvi_sim_fs_free(taken->copies[i]);
    }
}

/* --- disk errors ---------------------------------------------------------------------------- */

/* Makes every FAIL_STRIDE-th call fail, with KV_EIO and KV_ENOSPC in turn. */
static void fail_calls(kvi_sim_fs *disk, const uint8_t wanted[KEYS], const char *what)
{
    bool failed = true;

    for (uint64_t n = 0; failed; n += FAIL_STRIDE) {
        uint8_t found[KEYS];
        char when[40];
        engine s;

        (void)snprintf(when, sizeof when, "call %llu failed", (unsigned long long)n);
        engine_begin_on(&s, disk, 7);
        set_keys(&s);
        s.options.salvage = true;
        engine_fail(&s, KVI_SIM_CALL_ANY, n, n % 2 ? KV_EIO : KV_ENOSPC);
        if (engine_try_open(&s) == KV_OK)
            (void)engine_close(&s);
        failed = engine_failed(&s);
        kvi_sim_env_restart(&s.env);
        engine_open(&s);
        read_all(&s, found);
        same(wanted, found, what, when);
        engine_end(&s);
    }
}

/* --- whole runs ----------------------------------------------------------------------------- */

static unsigned salvages; /* damaged stores that needed a salvage */

static void try(kvi_sim_fs *disk, const model *m, enum kvi_file_name_kind kind, const char *what)
{
    uint8_t found[KEYS], again[KEYS], plain[KEYS];
    uint64_t before, after;
    static shots taken;
    engine s;

    if (kind == KVI_FILE_NAME_IS_TABLE)
        read_plain(disk, plain);
    open_on(&s, disk, true, true);
    OK(kvi_sim_fs_hash(disk, &before));
    read_all(&s, found);
    judge(m, found, plain, kind, what);
    OK(kvi_sim_fs_hash(s.env.fs, &after));
    cr_assert_eq(before, after, "%s: reading has changed the disk", what);
    engine_end(&s);

    taken.count = 0;
    engine_begin_on(&s, disk, 7);
    set_keys(&s);
    s.options.salvage = true;
    kvi_sim_fs_set_hook(s.env.fs, shoot, &taken);
    engine_open(&s);
    kvi_sim_fs_set_hook(s.env.fs, NULL, NULL);
    salvages += s.l->salvage.begun;
    read_all(&s, again);
    same(found, again, what, "salvaged");
    s.options.salvage = false;
    engine_reopen(&s);
    read_all(&s, again);
    same(found, again, what, "opened again");
    cr_assert_eq(s.l->store.columns, formats.least == 2 || formats.upgrades,
                 "%s: the salvage has changed the table format", what);
    engine_end(&s);
    check_shots(&taken, found, what);
    fail_calls(disk, found, what);
}

static const char *const harm_names[] = {"removed", "cut", "with a flipped bit",
                                         "with a lost sector"};

static void run_seed(uint64_t seed)
{
    kvi_dir_listing files;
    kvi_os_dir *dir;
    model m;
    bool made;
    engine s;

    kvt_secrecy_begin(seed);
    draw_store(&s, &m, seed);
    kvt_secrecy_change(2); /* the salvage may also change the key */
    OK(s.env.os.fs->ops->open_dir(s.env.os.fs, ENGINE_PATH, false, &made, &dir));
    OK(kvi_dir_listing_read(&files, engine_mem(), dir));
    OK(dir->ops->close(dir));
    for (size_t i = 0; kvt_secrecy_is_on() && i < files.count; i++)
        has_old_table |=
            files.files[i].kind == KVI_FILE_NAME_IS_TABLE && files.files[i].number < first_new_file;
    for (size_t i = 0; i < files.count; i++)
        for (unsigned how = 0; how < HARMS; how++) {
            kvi_sim_fs *disk;
            kvi_file_name name;
            char what[100];

            if (files.files[i].kind == KVI_FILE_NAME_IS_LOCK)
                continue;
            kvi_dir_entry_name(&files.files[i], name);
            (void)snprintf(what, sizeof what, "SEED=%llu: %s %s", (unsigned long long)seed, name,
                           harm_names[how]);
            OK(kvi_sim_fs_crash_copy(s.env.fs, KVI_SIM_KEEP, seed, &disk));
            harm(disk, name, (enum harm)how, &m.rng);
            try(disk, &m, files.files[i].kind, what);
            kvi_sim_fs_free(disk);
        }
    kvi_dir_listing_free(&files);
    engine_end(&s);
    kvt_secrecy_end();
    has_old_table = false;
}

Test(salvage, damaged_file_loses_only_its_own_data)
{
    uint64_t first = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH, 2);

    for (uint64_t seed = first; seed < first + runs; seed++)
        run_seed(seed);
    cr_assert_gt(salvages, 0);
}

/* --- the layout ----------------------------------------------------------------------------- */

/* Makes a closed placed store with one table and no manifest. Sets the name of the table. */
static void make_placed(engine *s, kvi_file_name table)
{
    kvi_file_name manifest;

    engine_begin(s);
    s->options.layout = KV_PLACED;
    engine_open(s);
    for (unsigned copy = 0; copy < 2; copy++) {
        const kvi_lsm_op op = {KVI_KIND_PUT, kvi_keyspace_node_key(copy), kvi_slice_of("node", 4),
                               0};

        OK(engine_write_op(s, &op));
    }
    engine_put_all(s, 0, KEYS, 0);
    OK(engine_flush(s));
    cr_assert_eq(engine_tables(s), 1);
    kvi_file_name_table(table, engine_list(s, KVI_FILE_NAME_IS_TABLE).numbers[0]);
    kvi_file_name_manifest(manifest, engine_manifest(s));
    OK(engine_close(s));
    kvi_sim_env_restart(&s->env);
    OK(kvi_sim_fs_remove_file(s->env.fs, ENGINE_PATH, manifest));
}

/* Returns true if a salvage of the disk reads the table. The log has only the last few keys. */
static bool salvages_as_placed(kvi_sim_fs *disk, size_t flipped)
{
    uint8_t found[KEYS];
    unsigned count = 0;
    engine s;

    open_on(&s, disk, true, false);
    read_all(&s, found);
    for (unsigned i = 0; i < KEYS; i++)
        count += found[i] != NONE;
    cr_assert(count < KEYS / 2 || kvi_lsm_layout(s.l) == KV_PLACED,
              "damage at %zu makes the store ordered", flipped);
    engine_end(&s);
    return count >= KEYS / 2;
}

Test(salvage, placed_store_keeps_its_layout)
{
    unsigned with_data = 0;
    kvi_file_name table;
    kvi_buf bytes;
    engine s;

    make_placed(&s, table);
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(s.env.fs, ENGINE_PATH, table, &bytes));
    for (size_t at = 0; at < bytes.len; at += FLIP_STRIDE) {
        const uint8_t flipped = bytes.data[at] ^ 1;
        kvi_sim_fs *disk;

        OK(kvi_sim_fs_crash_copy(s.env.fs, KVI_SIM_KEEP, at, &disk));
        OK(kvi_sim_fs_patch(disk, ENGINE_PATH, table, at, &flipped, 1));
        with_data += salvages_as_placed(disk, at);
        kvi_sim_fs_free(disk);
    }
    cr_assert_gt(with_data, 0);
    kvi_buf_deinit(&bytes);
    engine_end(&s);
}
