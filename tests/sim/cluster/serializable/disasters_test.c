/*
 * A KV_SERIALIZABLE cluster recovers by the steps of kv_recovery(7): from a lost majority, from
 * backups, from damaged tables and from full disks. Its stores can change their keys meanwhile.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include "sim/cluster/serializable/operated.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/rot.h"

#define WORTH  4u
#define NOBODY OPERATED_MACHINES
#define SECOND OPERATED_SECOND

#define SEEDED_TEST(name)              \
    static void name(uint64_t seed);   \
    Test(serializable_disasters, name) \
    {                                  \
        kvt_each_seed(WORTH, 3, name); \
    }                                  \
    static void name(uint64_t seed)

static kvt_operated fixture, *const w = &fixture;

static void form(uint64_t seed, unsigned count)
{
    kvt_operated_begin(w, seed);
    kvt_operated_form(w, count);
    kvt_operated_check(w);
}

static void restore(unsigned machine, uint32_t flags)
{
    MUST(w, kv_sim_restore(w->sim, machine, "backup", machine));
    MUST(w, kvt_operated_open(w, machine, flags));
}

/* Of 3 or 5 members, 1 or 2 survive. Which of them were voters depends on the seed. */
SEEDED_TEST(the_survivors_of_a_lost_majority_go_on)
{
    unsigned count = seed % 2 ? 3 : 5, left = count / 2;
    uint64_t lost[5];

    form(seed, count);
    kv_sim_run(w->sim, 20 * SECOND);
    for (unsigned i = left; i < count; i++) {
        lost[i] = kvt_operated_id(w, i);
        kvt_operated_crash(w, i);
        MUST(w, kv_sim_wipe(w->sim, i));
    }
    kv_sim_run(w->sim, 30 * SECOND);
    for (unsigned i = 0; i < left; i++)
        for (unsigned k = left; k < count; k++)
            FAILS(kv_ring_lose(w->db[i], lost[k], NULL), KV_EUNAVAILABLE, "");
    for (unsigned i = 0; i < left; i++)
        kvt_operated_close(w, i);
    for (unsigned i = 0; i < left; i++)
        MUST(w, kvt_operated_open(w, i, KV_RESTORED));
    kv_sim_run(w->sim, 30 * SECOND);
    kvt_operated_check(w);
    for (unsigned i = left; i < count; i++)
        MUST(w, kvt_operated_open(w, i, 0));
    kv_sim_run(w->sim, 5 * SECOND);
    kvt_operated_settle(w, count, 0);
    kvt_operated_check(w);
    kvt_operated_end(w);
}

/* The restored member has forgotten a write that only one other has, which is then cut off. */
SEEDED_TEST(a_restored_member_does_not_vote_for_its_old_data)
{
    unsigned edition;

    form(seed, 3);
    MUST(w, kv_checkpoint(w->db[1], "backup"));
    kvt_cut_off(w->sim, 0, 3);
    kvt_operated_write(w, 1);
    kvt_operated_close(w, 1);
    kv_sim_heal(w->sim);
    kvt_cut_off(w->sim, 2, 3);
    restore(1, KV_RESTORED);
    for (unsigned sessions = 0; sessions < 2; sessions++) { /* the mark survives a restart */
        kv_sim_run(w->sim, 20 * SECOND);
        for (unsigned i = 0; i < 2; i++)
            REQUIRE(w, kvt_operated_read(w, i, &edition) == KV_EUNAVAILABLE, "m%u reads", i);
        REQUIRE(w, kvt_operated_stats(w, 1).waits_for != 0, "the restored member is ready");
        kvt_operated_crash(w, 1);
        MUST(w, kvt_operated_open(w, 1, 0));
    }
    kv_sim_heal(w->sim);
    kvt_operated_settle(w, 3, NOBODY);
    kvt_operated_check(w);
    kvt_operated_crash(w, 2); /* its votes count again */
    kvt_operated_check(w);
    kvt_operated_end(w);
}

/* Without KV_RESTORED, the other members notice that the directory is old. */
SEEDED_TEST(a_backup_that_is_opened_like_any_store_shows_no_old_data)
{
    form(seed, 3);
    MUST(w, kv_checkpoint(w->db[1], "backup"));
    kvt_operated_check(w);
    kv_sim_run(w->sim, 70 * SECOND);
    kvt_operated_close(w, 1);
    kvt_operated_write(w, 0);
    restore(1, 0);
    kv_sim_run(w->sim, 60 * SECOND);
    kvt_operated_check(w);
    kvt_operated_end(w);
}

SEEDED_TEST(a_cluster_continues_from_the_newest_of_its_backups)
{
    unsigned first = (unsigned)(seed % 3), newest = 0;

    form(seed, 3);
    for (unsigned i = 0; i < 3; i++) {
        kvt_operated_write(w, (first + i) % 3);
        MUST(w, kv_checkpoint(w->db[(first + i) % 3], "backup"));
        newest = w->edition;
    }
    kvt_operated_check(w);
    for (unsigned i = 0; i < 3; i++)
        kvt_operated_crash(w, i);
    for (unsigned i = 0; i < 3; i++)
        restore(i, seed % 2 ? KV_RESTORED : KV_NEW_CLUSTER);
    w->edition = newest;
    kvt_operated_settle(w, 3, NOBODY);
    kvt_operated_check(w);
    kvt_operated_crash(w, first);
    kvt_operated_check(w);
    kvt_operated_end(w);
}

SEEDED_TEST(members_are_encrypted_and_change_their_keys_one_by_one)
{
    static const kv_slice keys[] = {
        {NULL, 0}, {"the first store key", 19}, {"another store key", 17}};

    form(seed, 3);
    for (unsigned k = 1; k < 3; k++) {
        w->options.old_store_key = keys[k - 1];
        w->options.store_key = keys[k];
        for (unsigned i = 0; i < 3; i++) {
            kvt_operated_close(w, i);
            kvt_operated_write(w, (i + 1) % 3);
            MUST(w, kvt_operated_open(w, i, k == 1 ? KV_ENCRYPT_EXISTING : 0));
            MUST(w, kv_compact(w->db[i], NULL, NULL, NULL, NULL));
            REQUIRE(w, kvt_operated_stats(w, i).encrypted, "m%u is not encrypted", i);
            REQUIRE(w, kvt_operated_stats(w, i).old_secret_bytes == 0, "m%u has old tables", i);
            kvt_operated_check(w);
        }
    }
    kvt_operated_close(w, 0);
    w->options.old_store_key = keys[0];
    w->options.store_key = keys[1];
    REQUIRE(w, kvt_operated_open(w, 0, 0) != KV_OK, "the old key opens the store");
    kvt_operated_end(w);
}

/* Puts keys until one is refused. Returns their number. */
static uint32_t fill(unsigned machine)
{
    uint64_t value[512];
    uint32_t key = 0;
    int err = KV_OK;

    for (; !err; key++) {
        REQUIRE(w, key < 10000, "the disks never fill up");
        for (size_t i = 0; i < sizeof value / sizeof *value; i++)
            value[i] = kvt_rng_below(&w->rng, UINT64_MAX);
        err = kv_put(w->db[machine], &key, sizeof key, value, sizeof value, NULL, NULL);
    }
    REQUIRE(w, err == KV_ENOSPC, "a put is %s: %s", kv_strerror(err), kv_error_detail());
    return key - 1;
}

SEEDED_TEST(a_full_cluster_is_emptied_by_deletes)
{
    kv_range all = KV_RANGE_INIT;
    uint32_t first, count;

    kvt_operated_begin(w, seed);
    w->options.disk = 4 << 20;
    kvt_operated_form(w, 3);
    first = count = fill(0);
    REQUIRE(w, first > 100, "only %u values fit", first);
    for (unsigned round = 0; round < 2; round++) {
        for (uint32_t key = 0; round == 0 && key < count; key++)
            MUST(w, kv_delete(w->db[key % 3], &key, sizeof key, NULL, NULL));
        if (round == 1)
            MUST(w, kv_delete_range(w->db[1], &all, NULL, NULL));
        kv_sim_run(w->sim, 120 * SECOND);
        kvt_operated_check(w);
        count = fill(round + 1);
        REQUIRE(w, count > first / 2, "%u values fit after the deletes, %u before", count, first);
    }
    kvt_operated_end(w);
}

/* Flips bits, one for each repair, until the copy has needed data of another member. */
static void damage_and_await_repair(unsigned machine)
{
    uint64_t copied = kvt_operated_stats(w, machine).copied_bytes;

    for (unsigned tries = 0; kvt_operated_stats(w, machine).copied_bytes == copied; tries++) {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;

        REQUIRE(w, tries < 200, "m%u fetches nothing", machine);
        MUST(w, kv_flush(w->db[machine]));
        REQUIRE(w, kvt_rot_any(w->sim->machines[machine].env.fs, "store", &w->rng), "no table");
        (void)kv_verify(w->db[machine], &report);
        kv_sim_run(w->sim, 10 * SECOND);
        REQUIRE(w, kvt_operated_stats(w, machine).damaged_places == 0, "m%u is not repaired",
                machine);
    }
}

/* The keys are not written again, so only the repair can bring them back. */
SEEDED_TEST(damaged_tables_are_repaired_from_the_other_members)
{
    form(seed, 3);
    for (unsigned i = 0; i < 3; i++) {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;
        unsigned edition = 0;

        MUST(w, kv_compact(w->db[i], NULL, NULL, NULL, NULL));
        damage_and_await_repair(i);
        MUST(w, kv_verify(w->db[i], &report));
        kvt_operated_crash(w, i);
        MUST(w, kvt_operated_open(w, i, 0));
        MUST(w, kvt_operated_read(w, i, &edition));
        REQUIRE(w, edition == w->edition, "m%u has edition %u", i, edition);
    }
    kvt_operated_check(w);
    kvt_operated_end(w);
}

/* A repair writes the lost keys with new sequence numbers, which an older snapshot does not see. */
SEEDED_TEST(a_snapshot_that_is_older_than_a_repair_misses_no_key)
{
    kv_op at = KV_OP_INIT;
    uint64_t copied;
    kv *space;

    form(seed, 3);
    MUST(w, kv_compact(w->db[0], NULL, NULL, NULL, NULL));
    MUST(w, kv_space(w->db[0], "editions", NULL, &space));
    MUST(w, kv_snapshot(w->db[0], &at.snapshot));
    copied = kvt_operated_stats(w, 0).copied_bytes;
    for (unsigned tries = 0; kvt_operated_stats(w, 0).copied_bytes == copied; tries++) {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;

        REQUIRE(w, tries < 200, "m0 fetches nothing");
        REQUIRE(w, kvt_rot_any(w->sim->machines[0].env.fs, "store", &w->rng), "no table");
        (void)kv_verify(w->db[0], &report);
        kv_sim_run(w->sim, 10 * SECOND);
    }
    for (uint8_t key = 0; key < OPERATED_KEYS; key++) {
        int err = kv_get(space, &key, 1, &at, NULL);

        REQUIRE(w, err == KV_OK || err == KV_ECORRUPT, "key %u: %s", key, kv_strerror(err));
        MUST(w, kv_get(space, &key, 1, NULL, NULL));
    }
    kv_snapshot_free(at.snapshot);
    MUST(w, kv_close(space));
    kv_sim_run(w->sim, 10 * SECOND);
    REQUIRE(w, kvt_operated_stats(w, 0).damaged_places == 0, "m0 is not repaired");
    kvt_operated_check(w);
    kvt_operated_end(w);
}
