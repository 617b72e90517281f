/*
 * The loops that run the submitted requests of a twin: the host's, and that of a threaded store's
 * thread. The twin takes the place of that thread, so a run depends only on its seed. The thread
 * runs only if it was woken or its deadline has come. So after a lost wake-up a request never ends.
 */
#include "api/submitted.h"
#include "sim/engine/model/impl.h"

#define STEPS_MAX 1000000u

void kvt_twin_play_thread(kvt_twin *m, bool plays)
{
    m->m.db->store->runner.started = plays && m->plan.options.mode == KV_THREADED;
    m->thread_due_ns = 0;
}

bool kvt_twin_has_host_loop(const kvt_twin *m)
{
    return m->plan.options.mode == KV_STEPPED || (m->plan.options.flags & KV_CALLBACKS_IN_STEP);
}

static int64_t thread_deadline(const kvt_twin *m)
{
    const kvi_api_store *s = m->m.db->store;
    uint64_t now_ns = kvi_os_mono_ns(s->env.clock);

    if (s->stepped)
        return -1;
    if (s->runner.work.set || m->thread_due_ns <= now_ns)
        return 0;
    return m->thread_due_ns == UINT64_MAX ? -1 : (int64_t)(m->thread_due_ns - now_ns);
}

int64_t kvt_twin_deadline(kvt_twin *m)
{
    return kvi_api_earlier(CALL(m, kv_next_deadline)(m->m.db), thread_deadline(m));
}

bool kvt_twin_step(kvt_twin *m, uint64_t budget_ns)
{
    kvi_api_store *s = m->m.db->store;

    if (thread_deadline(m) == 0) {
        int64_t sleep_ns = kvi_api_runner_iterate(s);

        m->thread_due_ns =
            sleep_ns < 0 ? UINT64_MAX : kvi_os_mono_ns(s->env.clock) + (uint64_t)sleep_ns;
    }
    if (!s->stepped) /* kv_step() runs the jobs of a stepped store */
        (void)kvi_sim_exec_run_all(&m->m.env.exec, (size_t)kvt_twin_draw(m, 4));
    return EXPECT(m, kvt_twin_has_host_loop(m) ? KV_OK : KV_ENOTSUP, kv_step, m->m.db, budget_ns);
}

bool kvt_twin_await(kvt_twin *m, const unsigned *ends)
{
    for (unsigned steps = 0; *ends == 0; steps++) {
        int64_t wait_ns = kvt_twin_deadline(m);

        if (steps == STEPS_MAX)
            return kvt_twin_fail(m, "a submitted request does not end");
        if (wait_ns > 0)
            kvi_sim_clock_advance(&m->m.env.clock, (uint64_t)wait_ns);
        if (!kvt_twin_step(m, kvt_twin_draw(m, 2) * KVT_NS_PER_MS))
            return false;
    }
    return true;
}

static void step_once(void *twin)
{
    kvt_twin *m = twin;
    int64_t wait_ns = kvt_twin_deadline(m);
    bool good;

    if (wait_ns > 0 && m->m.env.exec.waiting_count == 0) /* a watch has deadlines, too */
        kvi_sim_clock_advance(&m->m.env.clock, (uint64_t)wait_ns);
    good = kvt_twin_step(m, 0);
    KVI_ASSERT(good);
}

bool kvt_twin_draw_submitted(kvt_twin *m, kv *db, bool writes)
{
    kv_batch *empty = NULL;
    int err = KV_OK;

    /* A refusal for the quota is judged by its detail, which ends with the callback. */
    if (m->plan.options.disk > 0)
        return false;
    if (!kvt_twin_one_in(m, 3))
        return false;
    kvt_awaited_clear(&m->awaited);
    m->awaited = (kvt_awaited){.db = db, .step = step_once, .user = m, .limit = 1};
    if (writes && (err = kv_batch_new(db, &empty)) == KV_OK)
        err = kvt_await_batch(&m->awaited, empty, NULL);
    KVI_ASSERT(err == KV_OK);
    kv_batch_free(empty);
    return true;
}
