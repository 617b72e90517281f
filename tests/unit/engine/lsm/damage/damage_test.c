/*
 * Damaged tables. Their lost entries never read as wrong or as absent, compactions continue with
 * the other tables, and the damage ends when the node has written the data again from other
 * replicas.
 */
#include "engine/lsm/inspect/scrub.h"
#include "sim/scale.h"
#include "support/rot.h"
#include "unit/engine/lsm/fixture.h"

#define KEYS   1500u
#define ROUNDS 6u
#define WORTH  20u /* costs as much as this many seeds of the cluster swarm: sim/scale.h */

static engine e;
static uint8_t layout;     /* of the next setup(); only a node gives up a missing or short table */
static unsigned now[KEYS]; /* the edition of each key; 0: deleted */
static int lost_is;        /* error of a get of a lost key */

static void setup(void)
{
    memset(now, 0, sizeof now);
    lost_is = KV_ECORRUPT;
    engine_begin(&e);
    e.options.shape = kvt_small_sizes;
    e.options.layout = layout;
    e.memory = 4 << 20;
    layout = KV_ORDERED;
    engine_open(&e);
    engine_idle(&e);
}

static void teardown(void)
{
    engine_end(&e);
}

#define DAMAGE_TEST(name) Test(lsm_damage, name, .init = setup, .fini = teardown)

static kvi_slice key_of(char key[24], unsigned i)
{
    snprintf(key, 24, "key-%06u", i);
    return text(key);
}

static kvi_slice value_of(char value[120], unsigned i)
{
    snprintf(value, 120, "%05u %060u", now[i], i);
    return text(value);
}

/* Writes the key in its current edition. */
static void write_key(unsigned i)
{
    char key[24], value[120];
    kvi_lsm_op op = {KVI_KIND_DELETE, key_of(key, i), {NULL, 0}, 0};
    kvi_lsm_write w = {.ops = &op, .count = 1};

    if (now[i] > 0)
        op = put_of(op.key, value_of(value, i));
    OK(engine_write(&e, &w));
}

static void put_all(unsigned from, unsigned to, unsigned edition)
{
    for (unsigned i = from; i < to; i++) {
        now[i] = edition;
        write_key(i);
    }
}

static void settle(void)
{
    OK(engine_flush(&e));
    engine_idle(&e);
}

/* Returns whether the key can be read. If so, the result must be the model's. */
static bool reads(unsigned i)
{
    char key[24], value[120];
    const kvi_lsm_get g = {key_of(key, i), KVI_LSM_SEQ_LATEST, 0, false};
    kvi_lsm_value v;
    kvi_buf copy;
    int r;

    kvi_buf_init(&copy, &e.env.mem);
    r = kvi_lsm_get_value(e.l, &g, &copy, &v);
    if (r == KV_OK) {
        cr_assert_gt(now[i], 0, "%s is back", key);
        cr_assert(kvi_slice_eq(v.data, value_of(value, i)), "%s is wrong", key);
        kvi_lsm_value_release(&v);
    } else if (r == KV_ENOTFOUND) {
        cr_assert_eq(now[i], 0, "%s is absent", key);
    } else {
        cr_assert_eq(r, lost_is, "%s", kvi_error_detail());
    }
    kvi_buf_deinit(&copy);
    return r != lost_is;
}

static unsigned lost_keys(void)
{
    unsigned lost = 0;

    for (unsigned i = 0; i < KEYS; i++)
        lost += !reads(i);
    return lost;
}

/* --- damage ------------------------------------------------------------------------------- */

/* Writes the name of table number i of the level and returns its size. */
static uint64_t find_table(uint32_t level, uint32_t i, kvi_file_name name)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    uint64_t size;

    cr_assert_gt(v->level[level].count, i);
    size = v->level[level].files[i]->size;
    kvi_file_name_table(name, v->level[level].files[i]->number);
    kvi_version_unref(v);
    return size;
}

/* Flips a bit of a table of the level. A negative offset counts from the end. */
static void damage(uint32_t level, uint32_t i, int64_t at)
{
    kvi_file_name name;
    uint64_t size = find_table(level, i, name);

    kvt_rot_flip(e.env.fs, ENGINE_PATH, name, at < 0 ? size - (uint64_t)-at : (uint64_t)at);
}

static uint32_t deepest(void)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    uint32_t level = KVI_LSM_LEVELS - 1;

    while (level > 0 && v->level[level].count == 0)
        level--;
    kvi_version_unref(v);
    return level;
}

static uint32_t count_in(uint32_t level)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    uint32_t count = v->level[level].count;

    kvi_version_unref(v);
    return count;
}

static int verify(kv_verify_report *r)
{
    *r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
    return kvi_lsm_verify(e.l, r);
}

/* Empties all caches. */
/* Flushes, then cuts the power after a random number of background jobs. */
static void crash(kvt_rng *rng)
{
    uint64_t jobs = kvt_rng_below(rng, 12);

    OK(engine_flush(&e));
    while (jobs-- > 0 && e.env.exec.base.ops->help(&e.env.exec.base))
        ;
    engine_crash(&e, (enum kvi_sim_crash)kvt_rng_below(rng, KVI_SIM_CRASHES), kvt_rng_next(rng));
    engine_open(&e);
    engine_idle(&e);
}

/* --- repair by the owner ------------------------------------------------------------------ */

/* Does for one damaged table what a node with replicas does. The model plays the replicas. */
static bool repair_next(void)
{
    kvi_buf from, to;
    uint64_t table;
    char key[24];
    int r;

    kvi_buf_init(&from, &e.env.mem);
    kvi_buf_init(&to, &e.env.mem);
    r = kvi_lsm_lost_next(e.l, 0, &from, &to, &table);
    for (unsigned i = 0; r == KV_OK && i < KEYS; i++) {
        kvi_slice k = key_of(key, i);

        if (kvi_slice_cmp(k, kvi_buf_slice(&from)) >= 0 &&
            kvi_slice_cmp(k, kvi_buf_slice(&to)) <= 0 && now[i] > 0 && !reads(i))
            write_key(i);
    }
    if (r == KV_OK)
        kvi_lsm_lost_repaired(e.l, table);
    kvi_buf_deinit(&from);
    kvi_buf_deinit(&to);
    cr_assert(r == KV_OK || r == KV_ENOTFOUND);
    return r == KV_OK;
}

static void repair_all(void)
{
    for (unsigned tries = 0; kvi_lsm_lost_count(e.l) > 0; tries++) {
        cr_assert_lt(tries, 100, "damage is never mended");
        while (repair_next())
            ;
        engine_idle(&e);
    }
}

static void expect_whole(void)
{
    kv_verify_report r;

    cr_assert_eq(lost_keys(), 0);
    cr_assert_eq(verify(&r), KV_OK, "%s", kvi_error_detail());
}

/* --- tests -------------------------------------------------------------------------------- */

static void fill_levels(void)
{
    for (unsigned n = 1; n <= 4; n++) {
        put_all(0, KEYS, n);
        settle();
    }
    cr_assert_gt(deepest(), 1);
}

DAMAGE_TEST(a_block_is_lost_and_nothing_else)
{
    kv_statistics s = KV_STATISTICS_INIT;
    unsigned lost;

    fill_levels();
    damage(deepest(), 0, 30);
    engine_restart(&e);
    lost = lost_keys();
    cr_assert(lost > 0 && lost < 30, "%u keys of a block are lost", lost);
    engine_idle(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 1);
    cr_assert_eq(lost_keys(), lost, "setting it apart changes nothing for readers");
    kvi_lsm_stats(e.l, &s);
    engine_restart(&e);
    cr_assert_eq(lost_keys(), lost, "it outlives an opening");
    engine_idle(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 1);
    repair_all();
    expect_whole();
}

/* An ordered store has no replicas that could repair the damage. */
DAMAGE_TEST(compactions_go_on_around_it)
{
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t before;
    unsigned lost;

    fill_levels();
    put_all(0, KEYS, 5);
    OK(engine_flush(&e));
    damage(deepest(), 1, 30);
    damage(0, 0, 30);
    engine_restart(&e);
    lost = lost_keys();
    cr_assert_gt(lost, 5);
    kvi_lsm_stats(e.l, &s);
    before = s.compactions;
    for (unsigned n = 6; n < 30; n++) {
        for (unsigned i = 0; i < KEYS; i++)
            if (reads(i) && i % 3 == n % 3) {
                now[i] = n;
                write_key(i);
            }
        settle();
    }
    cr_assert_leq(count_in(0), 3, "level 0 still goes down");
    kvi_lsm_stats(e.l, &s);
    cr_assert_gt(s.compactions, before + 5);
    cr_assert_eq(lost_keys(), lost);
    for (unsigned i = 0; i < KEYS; i++)
        write_key(i);
    cr_assert_eq(lost_keys(), 0, "what is written anew is there");
    settle();
    cr_assert_eq(lost_keys(), 0);
}

/* A range tombstone covers the lost keys. */
DAMAGE_TEST(lost_keys_may_be_deleted_unread)
{
    const kvi_lsm_op op = {KVI_KIND_DELETE_RANGE, text("key-"), text("key."), 0};
    kvi_lsm_write w = {.ops = &op, .count = 1};

    fill_levels();
    damage(deepest(), 0, 30);
    engine_restart(&e);
    cr_assert_gt(lost_keys(), 0);
    engine_idle(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 1);
    OK(engine_write(&e, &w));
    memset(now, 0, sizeof now);
    settle();
    settle();
    put_all(0, 100, 1);
    settle();
    cr_assert_eq(kvi_lsm_lost_count(e.l), 0);
    expect_whole();
}

/* The footer, the properties, the index and the filter can be rebuilt from the entries. */
DAMAGE_TEST(damaged_metadata_is_repaired_at_once)
{
    static const int64_t places[] = {-10, -70, -300, -600};
    kv_statistics s = KV_STATISTICS_INIT;

    fill_levels();
    for (uint32_t i = 0; i < sizeof places / sizeof places[0]; i++)
        damage(deepest(), i, places[i]);
    engine_restart(&e);
    cr_assert_eq(lost_keys(), 0);
    engine_idle(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 0);
    kvi_lsm_stats(e.l, &s);
    cr_assert_eq(s.damaged_tables, sizeof places / sizeof places[0]);
    expect_whole();
}

/* Quarantined files count as disk usage, and are the first to be deleted when disk space is low. */
DAMAGE_TEST(quarantined_files_are_deleted_when_disk_space_is_low)
{
    kv_statistics before = KV_STATISTICS_INIT, s = KV_STATISTICS_INIT;
    kvi_sim_fs_faults full = {.capacity = 0};

    fill_levels();
    damage(deepest(), 0, 30);
    engine_restart(&e);
    cr_assert_gt(lost_keys(), 0);
    engine_idle(&e);
    kvi_lsm_stats(e.l, &s);
    cr_assert(s.damaged_files == 1 && s.damaged_bytes > 0);
    engine_restart(&e);
    kvi_lsm_stats(e.l, &before);
    cr_assert(before.damaged_files == 1 && before.damaged_bytes == s.damaged_bytes);
    full.capacity = kvi_sim_fs_used(e.env.fs) + (4 << 10);
    kvi_sim_fs_set_faults(e.env.fs, &full);
    kvi_lsm_disk_space_measure(e.l);
    engine_idle(&e);
    kvi_lsm_stats(e.l, &s);
    cr_assert(s.damaged_files == 0 && s.damaged_bytes == 0);
    cr_assert_leq(s.disk_bytes - atomic_load(&e.l->disk_space.held) + before.damaged_bytes,
                  before.disk_bytes);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    engine_idle(&e);
}

/* A scrub finds the missing ranges before a reader asks for one of the keys. */
DAMAGE_TEST(scrub_finds_missing_ranges_before_a_reader)
{
    kvi_lsm_scrubber scrubber = {0};
    uint64_t read;

    fill_levels();
    damage(deepest(), 0, 30);
    engine_restart(&e);
    cr_assert_gt(lost_keys(), 0);
    engine_idle(&e);
    engine_restart(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 0);
    cr_assert(kvi_lsm_scrubber_step(e.l, &scrubber, 1, &read));
    kvi_lsm_scrubber_stop(&scrubber);
    engine_idle(&e);
    cr_assert_eq(kvi_lsm_lost_count(e.l), 1);
}

/* An iterator that skips damage returns exactly the keys that a get can read. */
DAMAGE_TEST(iterator_may_skip_a_missing_range)
{
    const kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    unsigned met = 0, readable = 0;
    kvi_lsm_iter *it;
    kvi_lsm_entry entry;
    int err;

    fill_levels();
    put_all(100, 900, 5);
    OK(engine_flush(&e));
    damage(0, 0, 30);
    damage(deepest(), 0, 30);
    engine_restart(&e);
    OK(kvi_lsm_iter_open(e.l, &all, KVI_LSM_SEQ_LATEST, &it));
    while ((err = kvi_lsm_iter_next(it, NULL)) == KV_OK)
        ;
    cr_assert_eq(err, KV_ECORRUPT);
    kvi_lsm_iter_close(it);
    OK(kvi_lsm_iter_open_around(e.l, &all, &it));
    while ((err = kvi_lsm_iter_next(it, &entry)) == KV_OK) {
        char digits[7] = "";

        memcpy(digits, kvi_slice_bytes(entry.key) + 4, 6);
        met += reads((unsigned)strtoul(digits, NULL, 10));
    }
    cr_assert_eq(err, KV_ENOTFOUND);
    kvi_lsm_iter_close(it);
    for (unsigned i = 0; i < KEYS; i++)
        readable += reads(i);
    cr_assert(met == readable && readable < KEYS, "%u of %u", met, readable);
}

/* A table that is missing, empty, or not a table. */
Test(lsm_damage, a_table_of_a_node_may_be_lost_as_a_whole, .fini = teardown)
{
    kvi_file_name name;
    unsigned lost;

    layout = KV_PLACED;
    setup();
    for (unsigned how = 0; how < 3; how++) {
        fill_levels();
        (void)find_table(deepest(), 0, name);
        if (how == 0)
            OK(kvi_sim_fs_remove_file(e.env.fs, ENGINE_PATH, name));
        else
            OK(kvi_sim_fs_truncate(e.env.fs, ENGINE_PATH, name, 0));
        if (how == 2)
            OK(kvi_sim_fs_put_file(e.env.fs, ENGINE_PATH, name, "not a table", 11));
        engine_restart(&e);
        lost = lost_keys();
        cr_assert(lost > 50 && lost < KEYS / 2, "%u", lost);
        engine_idle(&e);
        cr_assert_eq(lost_keys(), lost);
        engine_restart(&e);
        cr_assert_eq(lost_keys(), lost);
        engine_idle(&e);
        repair_all();
        expect_whole();
    }
}

Test(lsm_damage, truncated_table_of_a_node_has_lost_its_end)
{
    unsigned before = KEYS;

    for (uint64_t eighths = 1; eighths < 8; eighths += 2) {
        kvi_file_name name;
        uint64_t size;
        unsigned lost;

        layout = KV_PLACED;
        setup();
        fill_levels();
        size = find_table(deepest(), 0, name);
        OK(kvi_sim_fs_truncate(e.env.fs, ENGINE_PATH, name, size / 8 * eighths));
        engine_restart(&e);
        lost = lost_keys();
        cr_assert_lt(lost, before);
        engine_idle(&e);
        cr_assert_eq(lost_keys(), lost);
        repair_all();
        expect_whole();
        before = lost;
        teardown();
    }
}

static void write_a_third(unsigned edition)
{
    for (unsigned i = edition % 3; i < KEYS; i += 3) {
        now[i] = edition;
        write_key(i);
    }
    settle();
}

/* Bad sectors in the entries, in the index, and in both. The disk may read them another time, so
 * nothing is given up. */
DAMAGE_TEST(unreadable_table_is_kept)
{
    enum { TABLES = 3 };
    kvi_file_name names[TABLES];
    kv_verify_report r;
    unsigned unread;

    fill_levels();
    for (uint32_t i = 0; i < TABLES; i++) {
        uint64_t size = find_table(deepest(), i, names[i]), len = i == 2 ? 9000 : 512;

        OK(kvi_sim_fs_set_bad_range(e.env.fs, ENGINE_PATH, names[i], i == 0 ? 0 : size - len, len));
    }
    engine_restart(&e);
    lost_is = KV_EIO;
    unread = lost_keys();
    cr_assert(unread > 0 && unread < 200, "%u", unread);
    for (unsigned n = 5; n < 20; n++) {
        write_a_third(n);
        cr_assert_leq(count_in(0), 3, "level 0 still goes down");
    }
    for (uint32_t i = 0; i < TABLES; i++)
        (void)!kvi_sim_fs_set_bad_range(e.env.fs, ENGINE_PATH, names[i], 0,
                                        0); /* fails if a compaction has replaced the table */
    kvi_sim_clock_advance(&e.env.clock, 61 * KVI_SECOND_NS);
    write_a_third(20);
    cr_assert_eq(lost_keys(), 0);
    cr_assert_eq(verify(&r), KV_OK, "%s", kvi_error_detail());
}

/* The table was opened while its index was unreadable, and is still open. */
DAMAGE_TEST(unreadable_table_is_read_again_when_the_disk_recovers)
{
    kvi_file_name name;
    uint64_t size;

    fill_levels();
    size = find_table(deepest(), 0, name);
    OK(kvi_sim_fs_set_bad_range(e.env.fs, ENGINE_PATH, name, size - 9000, 9000));
    engine_restart(&e);
    lost_is = KV_EIO;
    cr_assert_gt(lost_keys(), 0);
    engine_idle(&e);
    OK(kvi_sim_fs_set_bad_range(e.env.fs, ENGINE_PATH, name, 0, 0));
    kvi_sim_clock_advance(&e.env.clock, 61 * KVI_SECOND_NS);
    write_key(0);
    settle();
    cr_assert_eq(lost_keys(), 0);
}

/* The lost entries are tombstones, and no replica has a value of these keys. */
DAMAGE_TEST(older_values_under_a_missing_range_do_not_return)
{
    fill_levels();
    put_all(100, 900, 0);
    OK(engine_flush(&e)); /* in level 0, above the deleted values */
    for (int64_t at = 10; at < 4000; at += 300)
        damage(0, 0, at);
    engine_restart(&e);
    cr_assert_gt(lost_keys(), 100);
    repair_all();
    expect_whole();
    settle();
    engine_restart(&e);
    expect_whole();
}

/* Writes, damages random bytes of random tables, reopens and crashes, all in random order. */
static void live(uint64_t seed)
{
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    for (unsigned n = 1; n <= ROUNDS; n++) {
        for (unsigned i = 0; i < KEYS; i++)
            if (kvt_rng_below(&rng, 3) == 0 && (n == 1 || reads(i))) {
                now[i] = kvt_rng_below(&rng, 4) == 0 ? 0 : n;
                write_key(i);
            }
        if (kvt_rng_below(&rng, 2) == 0)
            OK(engine_flush(&e));
        else
            settle();
        for (unsigned hits = (unsigned)kvt_rng_below(&rng, 4); hits > 0; hits--) {
            uint32_t level = (uint32_t)kvt_rng_below(&rng, deepest() + 1);

            if (count_in(level) > 0)
                damage(level, (uint32_t)kvt_rng_below(&rng, count_in(level)),
                       (int64_t)kvt_rng_below(&rng, 1000));
        }
        if (kvt_rng_below(&rng, 3) == 0)
            engine_restart(&e);
        else if (kvt_rng_below(&rng, 2) == 0)
            crash(&rng);
        (void)lost_keys();
        if (kvt_rng_below(&rng, 3) == 0)
            repair_all();
        (void)lost_keys();
    }
    engine_restart(&e);
    (void)lost_keys();
    engine_idle(&e);
    for (unsigned tries = 0; tries < 5; tries++) {
        kv_verify_report r;

        (void)verify(&r);
        engine_idle(&e);
        repair_all();
    }
    expect_whole();
}

DAMAGE_TEST(nothing_is_ever_wrong)
{
    for (uint64_t seed = 1; seed <= kvt_seeds(WORTH, 12); seed++) {
        live(seed);
        teardown();
        setup();
    }
}
