/*
 * Sets the wall clock of a twin's machine. Each value must still live for exactly its time to live,
 * and its reported expiry must follow the clock.
 *
 * 1. Within a session, the clock goes anywhere.
 * 2. Between sessions, time passes only if a store can measure it: the clock stays as it is, or
 *    returns to its last setting. Otherwise the clock goes back, often to 1970. A clock that goes
 *    further ahead between sessions cannot be told from downtime.
 * 3. For the same reason, a session that begins with a clock that is behind sees it only return.
 */
#include "sim/engine/model/impl.h"

#define SET_ONE_IN      40u
#define RESTART_ONE_IN  4u
#define DAYS_AHEAD_MAX  20000u
#define DOWNTIME_MAX_MS (2u * KVT_SPACE_TTL_MS)
#define RECORDED_NS     (2 * KVI_SECOND_NS) /* by then a store has recorded a new setting */
#define JOBS_MAX        1000000u

static void set(kvt_twin *m, int64_t skew_ms, bool in_1970)
{
    kvt_clock_settings *c = &m->clock;

    kvi_sim_clock_jump(&m->m.env.clock, skew_ms - m->m.skew_ms);
    if (!c->in_1970)
        c->before_ms = m->m.skew_ms;
    m->m.skew_ms = skew_ms;
    c->in_1970 = in_1970;
    c->behind_in = 0;
    c->count++;
    if (in_1970)
        return;
    m->h.skew_ms = skew_ms;
    c->lowest_ms = skew_ms < c->lowest_ms ? skew_ms : c->lowest_ms;
}

static bool is_behind(const kvt_twin *m)
{
    return m->clock.in_1970 || m->clock.behind_in == m->reopened + 1;
}

static void go_back(kvt_twin *m)
{
    if (m->clock.in_1970 || kvt_twin_one_in(m, 2))
        set(m, -kvt_machine_now_ms(&m->m), true);
    else
        set(m, m->clock.lowest_ms - KVI_HOUR_MS, false);
}

/** Gives the store a value that expires, so that it has a reason to record its time. */
static bool put_expiring(kvt_twin *m)
{
    return kvt_twin_put_sized(m, kvt_twin_draw_short_key(m), 8, KVT_SPACE_TTL_MS);
}

/** Lets the store record a new setting, so that it may be killed or copied afterwards. */
static bool await_record(kvt_twin *m)
{
    bool good = put_expiring(m);

    (void)kvi_sim_exec_run_all(&m->m.env.exec, JOBS_MAX);
    kvi_sim_clock_advance(&m->m.env.clock, RECORDED_NS);
    (void)kvi_sim_exec_run_all(&m->m.env.exec, JOBS_MAX);
    return good;
}

static bool set_within_session(kvt_twin *m)
{
    /* No two settings are the same. */
    int64_t ahead_ms = (int64_t)(1 + kvt_twin_draw(m, DAYS_AHEAD_MAX)) * KVI_DAY_MS +
                       (int64_t)m->clock.count * 2 * KVI_MINUTE_MS;

    if (is_behind(m))
        set(m, m->clock.before_ms, false);
    else if (kvt_twin_one_in(m, 2))
        set(m, ahead_ms, false);
    else
        go_back(m);
    /* Values that are lent keep the dates of the earlier setting. */
    for (size_t i = 0; i < KVT_WALKS; i++)
        m->walks[i].lends = false;
    kvt_twin_forget_txn_entries(m);
    for (size_t i = 0; i < KVT_LENT; i++)
        kv_result_free(&m->lent[i].result);
    return await_record(m) && kvt_twin_scan(m, 0);
}

static bool set_between_sessions(kvt_twin *m)
{
    bool behind = is_behind(m), measured = true;

    if (!put_expiring(m) || !kvt_twin_close(m, false))
        return false;
    if (behind && kvt_twin_one_in(m, 2)) {
        measured = !m->clock.in_1970;
        set(m, m->clock.before_ms, false);
    } else if (kvt_twin_one_in(m, 2)) {
        measured = false;
        go_back(m);
        m->clock.behind_in = m->reopened + 2;
    }
    if (measured)
        kvi_sim_clock_advance(&m->m.env.clock, kvt_twin_draw(m, DOWNTIME_MAX_MS) * KVT_NS_PER_MS);
    return kvt_twin_reopen(m, 0, false) && await_record(m);
}

bool kvt_twin_set_clock(kvt_twin *m)
{
    if (!kvt_twin_one_in(m, SET_ONE_IN))
        return true;
    if (m->kind != KVT_TWIN_IN_MEMORY && kvt_twin_one_in(m, RESTART_ONE_IN))
        return set_between_sessions(m);
    return set_within_session(m);
}
