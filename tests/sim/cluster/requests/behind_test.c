/*
 * A primary that was away is current as soon as all members have said that they keep no hints, and
 * never while it lacks a write that a fallback replica has acknowledged (answers/hint_poll.h).
 */
#include "sim/cluster/requests/one_key.h"

#define MS KVI_MS_NS

enum { P1, P2, P3, F1, F2 };

static void pause_p2_and_p3(void)
{
    for (unsigned place = P2; place <= P3; place++)
        kv_sim_pause(sim, machine_at[place], 1);
    kv_sim_run(sim, 700 * MS);
    for (unsigned place = P2; place <= P3; place++)
        kv_sim_pause(sim, machine_at[place], 0);
}

static void cut_from_p2_and_p3(unsigned place, bool cut)
{
    for (unsigned other = P2; other <= P3; other++) {
        kv_sim_cut(sim, machine_at[place], machine_at[other], cut);
        kv_sim_cut(sim, machine_at[other], machine_at[place], cut);
    }
}

/* Reads at P2 while only P2 and P3 run. Returns NULL if the get is refused. */
static const char *get_without_the_others(void)
{
    static char value[8];
    int err;

    isolate_machine(machine_at[P1]);
    isolate_machine(machine_at[F1]);
    isolate_machine(machine_at[F2]);
    err = kv_get(at(P2), KEY, OP(.timeout_ms = 2000), &answer);
    if (err == KV_EUNAVAILABLE)
        return NULL;
    OK(err);
    (void)snprintf(value, sizeof value, "%.*s", (int)answer.values[0].len,
                   (const char *)answer.values[0].data);
    return value;
}

static void must_get(const char *wanted)
{
    const char *value = get_without_the_others();

    cr_assert(value && strcmp(value, wanted) == 0, "the get returns %s",
              value ? value : "an error");
}

static void must_not_get(const char *stale)
{
    const char *value = get_without_the_others();

    cr_assert(!value || strcmp(value, stale) != 0, "the get is stale");
}

ONE_KEY_TEST(behind, a_pause_without_writes_ends_after_one_round)
{
    OK(put_at(P1, "old", NULL));
    pause_p2_and_p3();
    kv_sim_run(sim, 400 * MS);
    must_get("old");
}

ONE_KEY_TEST(behind, a_restart_ends_when_the_hints_have_arrived)
{
    OK(put_at(P1, "old", NULL));
    close_machine(machine_at[P2]);
    close_machine(machine_at[P3]);
    OK(put_at(P1, "new", NULL));
    cr_assert_gt(answer.fallbacks, 0);
    open_machine(machine_at[P2]);
    open_machine(machine_at[P3]);
    kv_sim_run(sim, 2 * SECOND);
    must_get("new");
}

ONE_KEY_TEST(behind, lasts_while_a_member_with_hints_is_unreachable)
{
    OK(put_at(P1, "old", NULL));
    close_machine(machine_at[P2]);
    close_machine(machine_at[P3]);
    OK(put_at(P1, "new", NULL));
    for (unsigned place = P1; place <= F2; place += place == P1 ? F1 : 1)
        cut_from_p2_and_p3(place, true);
    open_machine(machine_at[P2]);
    open_machine(machine_at[P3]);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_null(get_without_the_others());
}

/* The origin cannot reach P2 and P3. The fallback replicas can, but only with short messages, so
 * the hints stay where they are. */
static void write_past_p2_and_p3(void)
{
    static char value[4000] = "new";

    cut_from_p2_and_p3(P1, true);
    for (unsigned from = F1; from <= F2; from++)
        for (unsigned to = P2; to <= P3; to++)
            kv_sim_narrow(sim, machine_at[from], machine_at[to], 400);
    for (uint32_t i = 4, x = 1; i < sizeof value; i++)
        value[i] = (char)((x = x * 1664525 + 1013904223) >> 24);
    OK(kv_put(at(P1), KEY, value, sizeof value, NULL, &answer));
    cr_assert_gt(answer.fallbacks, 0);
}

ONE_KEY_TEST(behind, begins_again_before_a_later_hint_is_acknowledged)
{
    OK(put_at(P1, "old", NULL));
    pause_p2_and_p3();
    kv_sim_run(sim, SECOND);
    write_past_p2_and_p3();
    must_not_get("old");
}

ONE_KEY_TEST(behind, begins_again_although_the_fallback_replicas_have_restarted)
{
    OK(put_at(P1, "old", NULL));
    pause_p2_and_p3();
    kv_sim_run(sim, SECOND);
    kv_result_free(&absent);
    for (unsigned place = F1; place <= F2; place++) {
        close_machine(machine_at[place]);
        open_machine(machine_at[place]);
        kv_sim_run(sim, SECOND);
    }
    write_past_p2_and_p3();
    must_not_get("old");
}

/* Only P1 has the write afterwards, so P2 and P3 must make their readers ask it. */
ONE_KEY_TEST(behind, lasts_if_a_power_loss_may_have_destroyed_hints)
{
    OK(put_at(P1, "old", NULL));
    close_machine(machine_at[P2]);
    close_machine(machine_at[P3]);
    OK(put_at(P1, "new", OP(.durability = KV_OS)));
    kv_result_free(&absent);
    for (unsigned place = F1; place <= F2; place++) {
        OK(kv_sim_crash(sim, machine_at[place], KV_SIM_POWER_LOSS));
        open_machine(machine_at[place]);
    }
    open_machine(machine_at[P2]);
    open_machine(machine_at[P3]);
    kv_sim_run(sim, SECOND);
    must_not_get("old");
}

static void connect_p2(unsigned place)
{
    kv_sim_cut(sim, machine_at[P2], machine_at[place], 0);
    kv_sim_cut(sim, machine_at[place], machine_at[P2], 0);
}

/* P2 returns from a partition. It has met P3, which is behind too, and F2, which has an older
 * value. It still takes P1 for dead, although P1 can answer now. */
static void return_with_old_verdicts(void)
{
    OK(put_at(P1, "first", NULL));
    lose(P2, P3);
    OK(put_at(P1, "old", NULL));
    lose(F2, F2);
    OK(put_at(P1, "new", NULL));
    connect_p2(P3);
    connect_p2(F2);
    for (unsigned ms = 0; statistics_at(P2).members_alive < 3; ms++) {
        cr_assert_lt(ms, 60000);
        kv_sim_run(sim, MS);
    }
    connect_p2(P1);
}

ONE_KEY_TEST(behind, a_get_after_a_return_asks_a_primary_that_seems_dead)
{
    return_with_old_verdicts();
    OK(kv_get(at(P2), KEY, NULL, &answer));
    cr_assert(answer.values[0].len == 3 && memcmp(answer.values[0].data, "new", 3) == 0);
}
