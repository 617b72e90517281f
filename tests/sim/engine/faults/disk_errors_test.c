/*
 * Disk errors at every file system call that any public call of an ordered store causes, with every
 * error code, once or from then on.
 *
 * 1. The public call returns its result, with the code of the disk error or KV_EIO. Acknowledged
 *    writes are present after each kind of power loss; refused ones are not.
 * 2. Reads continue to work, except a get of a durable write whose sync has failed. After a failed
 *    write or sync of the log, nothing more is acknowledged, unless it was a lack of disk space:
 *    then writes go on.
 * 3. The next session finds a prefix of the writes and makes it durable. Pages that a failed sync
 *    left clean but not on the disk are written again.
 *
 * EINTR and short transfers do not pass the file system interface; see
 * integration/engine/system_calls_test.c. In one round each call fails in one of WAYS ways. WAYS
 * rounds try all ways on one store; then the next store follows. SEED, ROUND: where to begin. SEEDS
 * / WORTH rounds run (sim/scale.h). CALL: only this call of each step.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/engine/faults/calls.h"
#include "sim/engine/power.h"
#include "sim/scale.h"

#define WORTH    2000u
#define ERRORS   3u
/* Longer than any delay until free disk space is checked again. */
#define PAUSE_NS (2 * KVI_SECOND_NS)
#define WAYS     (4u * ERRORS) /* once or from then on; pages evicted after a failed sync or not */

static const int errors[ERRORS] = {KV_EIO, KV_ENOSPC, KV_EMFILE};

typedef struct trial {
    const kvt_deed *deed;
    kvi_sim_fs_faults faults;
    bool failed; /* the call was reached */
} trial;

/** Copies the disk as it is now. */
static void cut(kvt_stage *g, kvt_power *p)
{
    kvt_power_cut(p, g->m.env.fs, kvi_sim_fs_get_counts(g->m.env.fs)->mutations,
                  g->m.env.clock.now_ns, g->synced, g->synced, g->sample->h.writes);
}

static bool judge(kvt_stage *g, kvt_power *p)
{
    return kvt_power_judge(p) || kvt_stage_fail(g, "%s", p->why);
}

static bool is_answer(const trial *t, int r)
{
    if (r == t->deed->expected)
        return true;
    return t->failed &&
           (r == t->faults.fail_with || r == KV_EIO || (r == KV_ECORRUPT && t->deed->judges));
}

static bool act(kvt_stage *g, trial *t, int *r)
{
    kvi_sim_fs_reset_counts(g->m.env.fs);
    kvi_sim_fs_set_faults(g->m.env.fs, &t->faults);
    *r = t->deed->act(g);
    t->failed = kvi_sim_fs_get_counts(g->m.env.fs)->failed > 0;
    kvi_sim_fs_set_faults(g->m.env.fs, NULL);
    if (*r == KVT_DEED_WRONG)
        return false;
    kvt_stage_settle(g, *r == t->deed->expected ? KV_OK : *r);
    if (*r == t->deed->expected && t->deed->durable)
        g->synced = g->acked;
    if (is_answer(t, *r))
        return true;
    return kvt_stage_fail(g, "it answered %d (%s)", *r, kv_error_detail());
}

/** Puts key 40. If the disk was full, the put may need a second attempt, because free space is
 *  checked again only after a pause. */
static int put_more(kvt_stage *g, size_t value_len)
{
    kvi_slice key = g->sample->h.keys[40];
    kv_op op = KV_OP_INIT;
    uint8_t value[64];
    int r;

    op.durability = KV_DISK;
    kvt_value_fill(value, g->shown + 1, 40, value_len);
    r = kv_put(g->m.db, key.data, key.len, value, value_len, &op, NULL);
    if (r != KV_ENOSPC)
        return r;
    g->m.env.clock.now_ns += PAUSE_NS;
    return kv_put(g->m.db, key.data, key.len, value, value_len, &op, NULL);
}

/** Writes once more. Either the write is durable, together with exactly the writes that were
 *  readable before it; or it is refused, like all later ones. A full disk is never final. */
static bool write_on(kvt_stage *g, const trial *t, kvt_power *p)
{
    enum { VALUE_LEN = 40 };
    kvt_history *h = &g->sample->h;
    bool was_full = t->faults.fail_with == KV_ENOSPC;
    int synced, r;

    if (was_full)
        g->m.env.clock.now_ns += PAUSE_NS;
    synced = kv_sync(g->m.db);
    r = put_more(g, VALUE_LEN);
    if (synced == KV_OK)
        g->acked = g->synced = g->shown;
    if (synced == KV_OK && r == KV_OK) {
        kvt_history_cut(h, g->shown);
        kvt_power_forget(p);
        kvt_history_begin(h, 1);
        kvt_history_put(h, 0, 40, VALUE_LEN, 0);
        g->acked = g->synced = h->writes;
        return true;
    }
    if (!was_full && r == KV_EIO && (synced == KV_OK || synced == KV_EIO))
        return true;
    return kvt_stage_fail(g, "then a sync answered %d, and a put %d (%s)", synced, r,
                          kv_error_detail());
}

/** Ends the process and starts the next one. The state that it finds must be durable from then
 *  on. */
static bool open_again(kvt_stage *g, kvt_power *p)
{
    int r;

    if (g->m.db)
        (void)kvt_stage_close(g);
    if (!kvt_stage_is_clean(g))
        return false;
    kvi_sim_env_restart(&g->m.env);
    r = kvt_stage_open(g);
    if (r < 0)
        return kvt_stage_fail(g, "it does not open again: %d (%s)", r, kv_error_detail());
    if (!kvt_stage_check(g))
        return false;
    g->acked = g->synced = g->shown;
    cut(g, p);
    return true;
}

static bool run_stage(kvt_stage *g, trial *t, kvt_power *p)
{
    int r = t->deed->opens ? KV_OK : kvt_stage_open(g);

    if (r < 0)
        return kvt_stage_fail(g, "it does not open: %d (%s)", r, kv_error_detail());
    if (t->deed->before)
        t->deed->before(g);
    if (!act(g, t, &r))
        return false;
    kvt_stage_release(g);
    cut(g, p);
    /* These copies may have an uncertain write, which write_on() takes out of the history. */
    if (!judge(g, p))
        return false;
    if (g->m.db && g->other && !(kvt_stage_check(g) && write_on(g, t, p)))
        return false;
    cut(g, p);
    if (t->failed && t->faults.evict)
        g->acked = g->synced; /* pages that were only in memory may be lost */
    if (!open_again(g, p))
        return false;
    return judge(g, p);
}

static void run(kvt_sample *sample, trial *t, uint64_t round)
{
    kvt_stage g;
    kvt_power p;
    bool good;

    kvt_power_init(&p, &sample->plan, &sample->h, sample->seed);
    p.shallow = true;
    kvt_stage_begin(&g, sample);
    good = run_stage(&g, t, &p);
    cr_assert(good, "disk_errors: SEED=%llu ROUND=%llu CALL=%llu%s with %d in \"%s\": %s",
              (unsigned long long)sample->seed, (unsigned long long)round,
              (unsigned long long)t->faults.fail_at,
              t->faults.from_then_on ? " and all later ones" : "", t->faults.fail_with,
              t->deed->name, g.why);
    kvt_power_deinit(&p);
    kvt_stage_end(&g);
}

/** Makes each file system call of the step fail, each in one of the ways. */
static size_t run_deed(kvt_sample *sample, const kvt_deed *deed, uint64_t round)
{
    uint64_t only = kvt_env_u64("CALL", UINT64_MAX), n = only == UINT64_MAX ? 0 : only;
    trial t = {.deed = deed, .failed = true};

    for (; t.failed; n += KVT_STRIDE) {
        uint64_t way = (n + round) % WAYS;

        t.faults = (kvi_sim_fs_faults){
            .fail_call = KVI_SIM_CALL_ANY,
            .fail_at = n,
            .fail_with = errors[way % ERRORS],
            .from_then_on = way / ERRORS % 2 == 1,
            .uncertain = true,
            .evict = way / ERRORS / 2 == 1,
        };
        run(sample, &t, round);
        if (only != UINT64_MAX)
            break;
    }
    return (size_t)n / KVT_STRIDE;
}

static void run_all(bool synced)
{
    uint64_t seed = kvt_env_u64("SEED", 1), first = kvt_env_u64("ROUND", 0);
    uint64_t rounds = kvt_seeds(WORTH, 1);

    for (uint64_t round = first; round < first + rounds; round++) {
        size_t calls = 0;
        kvt_sample sample;

        kvt_sample_init(&sample, seed + round / WAYS, synced);
        for (size_t i = 0; i < kvt_deed_count; i++)
            calls += run_deed(&sample, &kvt_deeds[i], round % WAYS);
        kvt_sample_deinit(&sample);
        fprintf(stderr, "disk_errors: SEED=%llu ROUND=%llu: %zu calls failed in %zu deeds\n",
                (unsigned long long)sample.seed, (unsigned long long)round % WAYS, calls,
                kvt_deed_count);
    }
}

Test(disk_errors, synced)
{
    run_all(true);
}

Test(disk_errors, unsynced)
{
    run_all(false);
}
