/*
 * A recovery that is interrupted, and a session that builds on its remains.
 *
 * The power fails under unsynced writes that span several logs. At each sync of the recovery in
 * turn, the process is stopped or the sync fails. The next session opens the store and writes on,
 * which uses the sequence numbers of the lost writes again. After each of these writes, every kind
 * of power loss must leave exactly the new history (sim/engine/power.h).
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>

#include "sim/engine/power.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH      50u
#define WRITES_MAX 8u
#define VALUE_MAX  2000u

typedef struct trial {
    uint64_t seed;
    kvi_sim_fs_faults faults; /* of the recovery */
    kvt_plan plan;
    kvt_machine m;
    kvt_history h;
    kvt_rng rng;
} trial;

static void put(trial *t, uint32_t len_max, uint8_t durability)
{
    size_t key = (size_t)kvt_rng_below(&t->rng, t->h.key_count);
    uint32_t len = (uint32_t)kvt_rng_below(&t->rng, len_max);
    uint8_t value[VALUE_MAX];
    kv_op op = KV_OP_INIT;

    op.durability = durability;
    kvt_history_begin(&t->h, 1);
    kvt_history_put(&t->h, 0, key, len, 0);
    kvt_value_fill(value, t->h.writes, key, len);
    OK(kv_put(t->m.db, t->h.keys[key].data, t->h.keys[key].len, value, len, &op, NULL));
}

static void write_and_lose_power(trial *t)
{
    uint64_t writes = WRITES_MAX / 2 + kvt_rng_below(&t->rng, WRITES_MAX / 2 + 1);
    uint64_t variant = KVI_SIM_RANDOM + kvt_rng_below(&t->rng, KVI_SIM_CRASHES - KVI_SIM_RANDOM);

    OK(kvt_machine_open(&t->m));
    for (uint64_t i = 0; i < writes; i++) {
        put(t, VALUE_MAX, KV_OS);
        (void)kvi_sim_exec_run_all(&t->m.env.exec, (size_t)kvt_rng_below(&t->rng, 3));
    }
    OK(kvi_sim_fs_power_off(t->m.env.fs));
    (void)kvt_machine_close(&t->m);
    OK(kvi_sim_env_crash(&t->m.env, (enum kvi_sim_crash)variant, t->seed));
}

/** Returns whether the recovery has reached the call that was chosen. */
static bool interrupt_recovery(trial *t)
{
    bool reached;

    kvi_sim_fs_set_faults(t->m.env.fs, &t->faults);
    (void)kvt_machine_open(&t->m);
    reached = kvi_sim_fs_get_counts(t->m.env.fs)->failed > 0;
    kvt_machine_kill(&t->m);
    kvi_sim_fs_set_faults(t->m.env.fs, NULL);
    return reached;
}

static void write_on(trial *t)
{
    uint64_t state;
    kvt_power p;

    OK(kvt_machine_open(&t->m));
    kvt_secrecy_settle();
    cr_assert(kvt_history_find_seq(&t->h, kvt_machine_last_seq(&t->m), &state));
    kvt_history_cut(&t->h, state);
    kvt_power_init(&p, &t->plan, &t->h, t->seed);
    p.shallow = true;
    while (t->h.writes < WRITES_MAX) {
        put(t, 100, KV_DISK);
        state = t->h.writes;
        kvt_power_cut(&p, t->m.env.fs, state, t->m.env.clock.now_ns, state, state, state);
        cr_assert(kvt_power_judge(&p), "SEED=%llu, recovery %s at sync %llu of a %s: %s",
                  (unsigned long long)t->seed, t->faults.stops ? "stopped" : "failed",
                  (unsigned long long)t->faults.fail_at,
                  t->faults.fail_call == KVI_SIM_CALL_SYNC ? "file" : "directory", p.why);
    }
    kvt_power_deinit(&p);
    OK(kvt_machine_close(&t->m));
}

static bool run(uint64_t seed, const kvi_sim_fs_faults *faults)
{
    static const kvt_key_shape keys = {.count = 20, .len_max = 12, .long_len = 40, .letters = 5};
    trial t = {.seed = seed, .faults = *faults};
    bool reached;

    kvt_plan_tiny(&t.plan);
    t.plan.shape.memtable_bytes = 64 << 10; /* the writes stay in the logs */
    kvt_rng_init(&t.rng, seed);
    kvt_history_init(&t.h, &t.rng, &keys, 1, KVT_SEQ_CREATED);
    kvt_machine_init(&t.m, &t.plan, seed);
    kvt_machine_begin_secrecy(seed, &t.h);
    write_and_lose_power(&t);
    kvt_secrecy_change(2);
    reached = interrupt_recovery(&t);
    if (reached)
        write_on(&t);
    kvt_machine_deinit(&t.m);
    kvt_secrecy_end();
    kvt_history_deinit(&t.h);
    return reached;
}

static void run_all(enum kvi_sim_fs_call call)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, KVT_SCALED(40));
    uint64_t reached = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        for (int stops = 0; stops < 2; stops++) {
            kvi_sim_fs_faults faults = {.fail_call = call, .fail_with = KV_EIO, .stops = stops};

            for (; run(seed, &faults); faults.fail_at++)
                reached++;
        }
    cr_assert(reached > 0 || seeds < 5, "no recovery has made such a sync");
}

Test(power_loss_recovery, at_each_sync_of_a_file)
{
    run_all(KVI_SIM_CALL_SYNC);
}

Test(power_loss_recovery, at_each_sync_of_the_directory)
{
    run_all(KVI_SIM_CALL_SYNC_DIR);
}
