/*
 * Writes records that expire; see the header for the contract. The records are numbered in the
 * order in which they are put, and engine_store.records counts the expired ones, too.
 */
#include "engines/expiring.h"

#include <stdio.h>

#include "engines/mixes.h"
#include "engines/skipped_time.h"
#include "system/base/base.h"

#define HALF_SECONDS      (2 * ENGINE_TTL_SECONDS) /* half of the run's duration */
#define WRITEBACK_SECONDS 30u
#define GETS_MAX_NS       (ENGINE_TTL_SECONDS / 20 * KVI_SECOND_NS)
#define TURNS_MAX         1000000u /* limit of engine_ops.step calls in one second */

/** The context of the operations. */
typedef struct expiring_job {
    engine_job job; /* is first, because engine_job_run() passes its address */
    uint64_t alive; /* number of records that have not expired */
    unsigned second;
    uint64_t second_end_ns; /* by clock_ns() */
    uint64_t skipped_ns, disk_most;
} expiring_job;

/** Skips to the end of the current second, and lets a stepped store work at its deadlines. */
static int finish_second(expiring_job *j)
{
    const engine_store *s = j->job.store;
    for (unsigned turn = 0; turn < TURNS_MAX; turn++) {
        uint64_t due_ns = s->ops->step != NULL ? s->ops->step(s->db) : UINT64_MAX;
        uint64_t now = clock_ns();
        uint64_t left_ns = j->second_end_ns > now ? j->second_end_ns - now : 0;
        uint64_t skip_ns = kvi_min_u64(due_ns, left_ns);
        engine_skip_time(skip_ns);
        j->skipped_ns += skip_ns;
        if (due_ns > left_ns) {
            j->second_end_ns += KVI_SECOND_NS;
            return KV_OK;
        }
    }
    fprintf(stderr, "kv_bench: %s: the background work does not finish\n", s->ops->name);
    return KV_EBUSY;
}

static int run_second(team_member *m, uint64_t i)
{
    expiring_job *j = m->work->context;
    engine_store *s = j->job.store;
    uint64_t end = j->alive * ++j->second / ENGINE_TTL_SECONDS;
    int err = KV_OK;
    (void)i;
    for (; err == KV_OK && s->records < end; s->records++) {
        err = engine_put(m, s->records);
        if (err == KV_OK && !s->ops->expires && s->records >= j->alive)
            err = engine_delete(m, s->records - j->alive);
    }
    if (err == KV_OK)
        err = finish_second(j);
    j->disk_most = kvi_max_u64(j->disk_most, engine_store_disk(s));
    if (j->second % WRITEBACK_SECONDS == 0)
        engine_store_sync(s);
    return err;
}

static bool expire(expiring_job *j, engine_outcome *out)
{
    engine_store *s = j->job.store;
    if (!engine_store_begin(s, false))
        return false;
    s->paced = s->ops->step == NULL;
    s->scatter = shuffle_make(j->alive * (2 * HALF_SECONDS / ENGINE_TTL_SECONDS), s->seed);
    j->second_end_ns = clock_ns() + KVI_SECOND_NS;
    if (!engine_job_run(&j->job, run_second, HALF_SECONDS, true, 1, &out->team))
        return false;
    uint64_t first = s->records;
    engine_usage before = engine_usage_now();
    j->skipped_ns = j->disk_most = 0;
    if (!engine_job_run(&j->job, run_second, HALF_SECONDS, true, 1, &out->team))
        return false;
    engine_outcome_usage(out, &before);
    out->team.ns -= j->skipped_ns;
    out->team.ops = s->records - first;
    out->user_bytes = out->team.ops * (RECORD_KEY_LEN + s->value_size);
    out->live_bytes = j->alive * (RECORD_KEY_LEN + s->value_size);
    out->disk_most = j->disk_most;
    return true;
}

/** Leaves out the oldest tenth, which may expire during the gets. */
static int get_live(team_member *m, uint64_t i)
{
    const expiring_job *j = m->work->context;
    const engine_store *s = j->job.store;
    return engine_get(m, s->records - 1 - record_random(s->seed, i) % (j->alive - j->alive / 10));
}

static int get_expired(team_member *m, uint64_t number)
{
    const expiring_job *j = m->work->context;
    const engine_store *s = j->job.store;
    char key[RECORD_KEY_LEN];
    kv_slice value;
    engine_store_key(s, key, number);
    int err = s->ops->get(s->sessions[0], engine_key(key), &value);
    return err == KV_ENOTFOUND ? KV_OK : err == KV_OK ? KV_ECORRUPT : err;
}

bool engine_expiring_run(engine_store *s, const engine_amount *e, engine_outcome *out)
{
    static team_outcome gets;
    expiring_job j = {.job = {.store = s, .row = {ENGINE_EXPIRE, 1}}, .alive = e->records};
    memset(out, 0, sizeof *out);
    if (!expire(&j, out))
        return false;
    uint64_t before_ns = engine_usage_now().cpu_ns;
    j.job.limit_ns = GETS_MAX_NS;
    if (!engine_job_run(&j.job, get_live, e->reads, true, 1, &gets))
        return false;
    out->get_cpu_ns = (engine_usage_now().cpu_ns - before_ns) / gets.ops;
    return engine_job_run(&j.job, get_expired, j.alive / 10, true, 1, &gets) &&
           engine_store_drop(s);
}
