/*
 * Damage in every kind of file of a store: each byte flipped or zeroed, the file truncated there,
 * sectors and blocks at the place of others, and sectors with older contents.
 *
 * Either kv_open() returns KV_ECORRUPT and changes nothing, or each key returns the correct value
 * or KV_ECORRUPT. It never returns a wrong value, and never "not found" for an existing key. If
 * kv_verify() finds no damage, all reads are correct. The same holds after compactions have read
 * the damaged data, and with KV_MAP_FILES, which must not turn the damage into a signal.
 *
 * In one round each byte is damaged in one of the three ways. In larger tables, and in unused parts
 * of files, only some bytes are. SEED: the seed of the store. ROUND: the first round. SEEDS / WORTH
 * rounds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "engine/journal/journal_format.h"
#include "sim/engine/sample_store.h"
#include "sim/scale.h"
#include "support/tags.h"

#define WORTH     2000u
#define FILES_MAX 64u
#define WHOLE     4096u /* in larger tables, one byte in LARGE is tried in each round */
#define LARGE     16u
#define IDLE      64u /* one byte in this many, if it has as many zeros on both sides */
#define PLACES    KVT_SCALED(1000u)
#define SECTOR    ((size_t)512)

typedef struct file {
    char name[KVI_OS_NAME_MAX + 1];
    kvi_buf bytes;
} file;

typedef struct files {
    file at[FILES_MAX];
    size_t count;
} files;

typedef struct figures {
    size_t trials, refused, found;
} figures;

static void note_file(void *user, const char *name)
{
    files *all = user;
    file *f = &all->at[all->count++];

    cr_assert(all->count <= FILES_MAX && strlen(name) <= KVI_OS_NAME_MAX);
    memcpy(f->name, name, strlen(name) + 1);
}

static void files_init(files *all, kvi_sim_fs *disk)
{
    all->count = 0;
    cr_assert_eq(kvi_sim_fs_each_file(disk, KVT_STORE_PATH, note_file, all), KV_OK);
    for (size_t i = 0; i < all->count; i++) {
        kvi_buf_init(&all->at[i].bytes, kvt_machine_mem());
        cr_assert_eq(
            kvi_sim_fs_file_bytes(disk, KVT_STORE_PATH, all->at[i].name, &all->at[i].bytes), KV_OK);
    }
}

static void files_deinit(files *all)
{
    for (size_t i = 0; i < all->count; i++)
        kvi_buf_deinit(&all->at[i].bytes);
}

/* --- checks ------------------------------------------------------------------------------- */

static uint64_t hash_of(kvt_stage *g)
{
    uint64_t hash;

    cr_assert_eq(kvi_sim_fs_hash(g->m.env.fs, &hash), KV_OK);
    return hash;
}

/** Opens the second space. If its record is damaged this may fail, but must never create a new
 *  space. */
static bool open_other(kvt_stage *g)
{
    uint64_t seq = kvt_machine_last_seq(&g->m);
    int r = kv_space(g->m.db, KVT_SAMPLE_OTHER, NULL, &g->other);

    if (r != KV_OK && r != KV_ECORRUPT)
        return kvt_stage_fail(g, "a space answered %d (%s)", r, kv_error_detail());
    return seq == kvt_machine_last_seq(&g->m) || kvt_stage_fail(g, "a space was made anew");
}

static bool look(kvt_stage *g, figures *sum)
{
    unsigned how = KVT_SCAN_BACK | KVT_SCAN_GETS;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    int r = kv_verify(g->m.db, &report);

    if (r != KV_OK && r != KV_ECORRUPT)
        return kvt_stage_fail(g, "kv_verify() answered %d (%s)", r, kv_error_detail());
    sum->found += r == KV_ECORRUPT;
    return kvt_stage_look(g, r == KV_OK ? how : how | KVT_SCAN_DAMAGED);
}

static bool is_table(const file *f)
{
    return strstr(f->name, ".sst") != NULL;
}

/** Opens and checks the store. tables_only: only tables are damaged, so the store must open and
 *  lose no more than the damaged data. */
static bool judge_as(kvt_stage *g, figures *sum, bool tables_only, uint32_t flags)
{
    uint64_t before = hash_of(g);
    int r;

    g->sample->plan.options.flags = flags;
    r = kvt_machine_open(&g->m);
    if (r == KV_ECORRUPT && !tables_only) {
        sum->refused++;
        return hash_of(g) == before || kvt_stage_fail(g, "a store that was refused was changed");
    }
    if (r != KV_OK)
        return kvt_stage_fail(g, "kv_open() answered %d (%s)", r, kv_error_detail());
    if (!open_other(g) || !look(g, sum))
        return false;
    if (sum->trials % 8 > 0)
        return true;
    (void)kvi_sim_exec_run_all(&g->m.env.exec, 1000);
    return look(g, sum);
}

/* The periods have no factor in common with that of the kinds of damage. A frozen view must not
 * take damage for a race. */
static bool judge(kvt_stage *g, figures *sum, bool tables_only)
{
    uint32_t flags = ++sum->trials % 5 < 2 ? KV_MAP_FILES : 0;

    if (sum->trials % 7 == 0) {
        figures uncounted = *sum;

        if (!judge_as(g, &uncounted, tables_only, flags | KV_FROZEN))
            return false;
        if (g->m.db)
            cr_assert_eq(kvt_stage_close(g), KV_OK);
    }
    return judge_as(g, sum, tables_only, flags);
}

/* --- bytes -------------------------------------------------------------------------------- */

enum { FLIP, ZERO, CUT, KINDS };

static const char *const kind_names[KINDS] = {"flipped", "zeroed", "cut"};

/** Damages one byte. Returns false if the byte already has that value. */
static bool damage(kvi_sim_fs *disk, const file *f, size_t at, unsigned kind, kvt_rng *rng)
{
    uint8_t was = f->bytes.data[at], byte = 0;

    if (kind == CUT) {
        cr_assert_eq(kvi_sim_fs_truncate(disk, KVT_STORE_PATH, f->name, at), KV_OK);
        return true;
    }
    if (kind == FLIP)
        byte = was ^ (uint8_t)(1u << kvt_rng_below(rng, 8));
    if (byte == was)
        return false;
    cr_assert_eq(kvi_sim_fs_patch(disk, KVT_STORE_PATH, f->name, at, &byte, 1), KV_OK);
    return true;
}

static void try_byte(kvt_sample *sample, const file *f, size_t at, unsigned kind, kvt_rng *rng,
                     figures *sum)
{
    kvt_stage g;

    kvt_stage_begin(&g, sample);
    if (damage(g.m.env.fs, f, at, kind, rng))
        cr_assert(judge(&g, sum, is_table(f)), "damage: SEED=%llu, byte %zu of %s %s: %s",
                  (unsigned long long)sample->seed, at, f->name, kind_names[kind], g.why);
    kvt_stage_end(&g);
}

/** Returns whether only zeros surround this byte. */
static bool is_idle(const file *f, size_t at)
{
    size_t from = at > IDLE ? at - IDLE : 0, to = kvi_min_size(at + IDLE, f->bytes.len);

    while (from < to && f->bytes.data[from] == 0)
        from++;
    return from == to;
}

static void try_bytes(kvt_sample *sample, const files *all, uint64_t round, figures *sum)
{
    kvt_rng rng;

    kvt_rng_init(&rng, sample->seed + round);
    for (size_t i = 0; i < all->count; i++) {
        const file *f = &all->at[i];
        bool is_large = f->bytes.len > WHOLE && is_table(f);

        for (size_t at = 0; at < f->bytes.len; at++) {
            uint64_t every = is_idle(f, at) ? IDLE : is_large ? LARGE : 1;

            if ((at + round / KINDS) % (every * KVT_STRIDE) == 0)
                try_byte(sample, f, at, (at / every + round) % KINDS, &rng, sum);
        }
    }
}

static void run(void (*try)(kvt_sample *, const files *, uint64_t, figures *), const char *name,
                uint64_t seed)
{
    uint64_t first = kvt_env_u64("ROUND", 0), rounds = kvt_seeds(WORTH, 1);
    kvt_sample sample;
    figures sum = {0};
    files all;

    kvt_sample_init(&sample, seed, true);
    files_init(&all, sample.disk);
    for (uint64_t round = first; round < first + rounds; round++)
        try(&sample, &all, round, &sum);
    files_deinit(&all);
    kvt_sample_deinit(&sample);
    fprintf(stderr,
            "damage: %s: SEED=%llu, ROUND=%llu to %llu: %zu places in %zu files; %zu refused, "
            "%zu found by kv_verify()\n",
            name, (unsigned long long)sample.seed, (unsigned long long)first,
            (unsigned long long)(first + rounds - 1), sum.trials, all.count, sum.refused,
            sum.found);
}

/* Regression test: with this seed, too many of the first keys are equal. */
Test(damage, every_seed_has_a_sample_store)
{
    kvt_sample sample;

    kvt_sample_init(&sample, 1799561166, true);
    cr_assert_geq(sample.h.key_count, KVT_SAMPLE_KEYS);
    kvt_sample_deinit(&sample);
}

Test(damage, bytes)
{
    run(try_bytes, "bytes", kvt_env_u64("SEED", 1));
}

/* --- misplaced data ----------------------------------------------------------------------- */

static const size_t sizes[] = {64, 256, 512, 4096};

/** Returns whether one place has a journal's watermark and the other is in the same journal. Losing
 *  the newest record together with the watermark that covers it looks like a torn write. That is
 *  more than one fault. */
static bool hides_itself(const file *from, size_t a, const file *to, size_t b)
{
    return from == to &&
           ((a > 0 && a < KVI_JOURNAL_HEADER_LEN) || (b > 0 && b < KVI_JOURNAL_HEADER_LEN));
}

/** Copies the bytes of one place to another, in the same file or in any. In every other round the
 *  two places are exchanged. */
static void try_places(kvt_sample *sample, const files *all, uint64_t round, figures *sum)
{
    kvt_rng rng;

    kvt_rng_init(&rng, sample->seed + round);
    for (unsigned i = 0; i < PLACES; i++) {
        const file *from = &all->at[kvt_rng_below(&rng, all->count)];
        const file *to = kvt_rng_below(&rng, 2) ? from : &all->at[kvt_rng_below(&rng, all->count)];
        size_t len = sizes[kvt_rng_below(&rng, sizeof sizes / sizeof sizes[0])], a, b;
        kvt_stage g;

        if (from->bytes.len <= len || to->bytes.len <= len)
            continue;
        a = (size_t)kvt_rng_below(&rng, from->bytes.len / len) * len;
        b = (size_t)kvt_rng_below(&rng, to->bytes.len / len) * len;
        kvt_stage_begin(&g, sample);
        cr_assert_eq(
            kvi_sim_fs_patch(g.m.env.fs, KVT_STORE_PATH, to->name, b, from->bytes.data + a, len),
            KV_OK);
        if (round % 2 && !hides_itself(from, a, to, b))
            cr_assert_eq(kvi_sim_fs_patch(g.m.env.fs, KVT_STORE_PATH, from->name, a,
                                          to->bytes.data + b, len),
                         KV_OK);
        cr_assert(judge(&g, sum, is_table(to) && (is_table(from) || round % 2 == 0)),
                  "damage: SEED=%llu ROUND=%llu: %zu bytes at %zu of %s in place of "
                  "those at %zu of %s: %s",
                  (unsigned long long)sample->seed, (unsigned long long)round, len, a, from->name,
                  b, to->name, g.why);
        kvt_stage_end(&g);
    }
}

Test(damage, places)
{
    run(try_places, "places", kvt_env_u64("SEED", 1));
}

/* The tests above have one store, which is plain with the usual seed. */
Test(damage, encrypted_places)
{
    run(try_places, "encrypted places", kvt_secrecy_seed(kvt_env_u64("SEED", 1)));
}

Test(damage, encrypted_bytes, TAGS(slow))
{
    run(try_bytes, "encrypted bytes", kvt_secrecy_seed(kvt_env_u64("SEED", 1)));
}

/* --- outdated data ------------------------------------------------------------------------ */

/** Restores an earlier version of one sector, as if its last write had been lost. */
static void try_stale(kvt_sample *sample, const file *earlier, const file *now, size_t sector,
                      figures *sum)
{
    size_t at = sector * SECTOR;
    size_t len = kvi_min_size(SECTOR, kvi_min_size(earlier->bytes.len, now->bytes.len) - at);
    kvt_stage g;

    if (memcmp(earlier->bytes.data + at, now->bytes.data + at, len) == 0)
        return;
    kvt_stage_begin(&g, sample);
    cr_assert_eq(
        kvi_sim_fs_patch(g.m.env.fs, KVT_STORE_PATH, now->name, at, earlier->bytes.data + at, len),
        KV_OK);
    cr_assert(judge(&g, sum, is_table(now)), "damage: SEED=%llu, what was earlier at %zu of %s: %s",
              (unsigned long long)sample->seed, at, now->name, g.why);
    kvt_stage_end(&g);
}

Test(damage, times)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 4);
    figures sum = {0};

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        files earlier, now;
        kvi_sim_fs *disk;
        kvt_sample sample;

        kvt_sample_init(&sample, seed, seed % 2 == 0);
        kvt_sample_go_on(&sample, &disk);
        files_init(&earlier, disk);
        files_init(&now, sample.disk);
        for (size_t i = 0; i < earlier.count; i++)
            for (size_t k = 0; k < now.count; k++) {
                size_t len = kvi_min_size(earlier.at[i].bytes.len, now.at[k].bytes.len);

                for (size_t sector = 0;
                     strcmp(earlier.at[i].name, now.at[k].name) == 0 && sector * SECTOR < len;
                     sector++)
                    try_stale(&sample, &earlier.at[i], &now.at[k], sector, &sum);
            }
        files_deinit(&earlier);
        files_deinit(&now);
        kvi_sim_fs_free(disk);
        kvt_sample_deinit(&sample);
    }
    fprintf(stderr, "damage: times: SEED=%llu to %llu: %zu places; %zu refused\n",
            (unsigned long long)first, (unsigned long long)(first + seeds - 1), sum.trials,
            sum.refused);
    cr_assert(sum.trials > 0);
}
