/*
 * A machine of a simulated cluster: schedules the steps of its store and the jobs of its disk, and
 * skews its clocks; see sim_cluster.h for the contract.
 */
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* --- clocks ------------------------------------------------------------------------------- */

#define PPM        INT64_C(1000000)
#define DRIFT_UNIT 1000u /* drift is applied in whole microseconds, to keep the products small */

static uint64_t skewed(const kvi_sim_machine *m, uint64_t ns)
{
    if (m->drift_ppm == 0)
        return ns;
    return ns + (uint64_t)((int64_t)(ns / DRIFT_UNIT) * m->drift_ppm / (PPM / DRIFT_UNIT));
}

static uint64_t mono_ns(kvi_os_clock *clock)
{
    const kvi_sim_machine *m = KVI_CONTAINER_OF(clock, kvi_sim_machine, clock);

    return m->clock_base_ns + skewed(m, m->sim->world.now_ns - m->world_base_ns);
}

static int64_t wall_ms(kvi_os_clock *clock)
{
    const kvi_sim_machine *m = KVI_CONTAINER_OF(clock, kvi_sim_machine, clock);

    return m->wall_offset_ms + (int64_t)mono_ns(clock) / (int64_t)KVI_MS_NS;
}

void kvi_sim_machine_set_drift(kvi_sim_machine *m, int64_t ppm)
{
    KVI_ASSERT(ppm > -PPM / 2 && ppm < PPM / 2);
    m->clock_base_ns = mono_ns(&m->clock);
    m->world_base_ns = m->sim->world.now_ns;
    m->drift_ppm = ppm;
}

/* --- the speed of the disk ---------------------------------------------------------------- */

#define DISK_SLICE_NS (20 * KVI_MS_NS) /* disk time for one slice of background work */

/** Extends the disk's busy time by the time needed to transfer the bytes that were read or written
 *  since the last call. */
static void charge_disk(kvi_sim_machine *m)
{
    kvi_sim_fs_traffic traffic = kvi_sim_fs_take_traffic(m->env.fs);

    m->disk_free_ns = kvi_max_u64(m->disk_free_ns, m->sim->world.now_ns);
    if (m->disk_speed.rate > 0)
        m->disk_free_ns +=
            traffic.bytes * (KVI_SECOND_NS / KVI_US_NS) / m->disk_speed.rate * KVI_US_NS;
    if (traffic.waited || m->env.exec.waiting_count == 0)
        m->latency_paid = false;
}

void kvi_sim_machine_set_disk_speed(kvi_sim_machine *m, kvi_sim_disk_speed speed)
{
    uint64_t slice = speed.rate / (KVI_SECOND_NS / DISK_SLICE_NS);

    charge_disk(m);
    m->disk_speed = speed;
    kvi_sim_env_set_slice(&m->env, (uint32_t)kvi_min_u64(slice, UINT32_MAX));
}

/* --- events ------------------------------------------------------------------------------- */

/* The iterations after which a node spins (sim_cluster.h, 5). Some work takes one iteration for
 * each keyspace, or for each of a few thousand partitions. */
#define SPINS_MAX 10000u

static void rearm_jobs(kvi_sim_machine *m)
{
    kvi_sim_world *w = &m->sim->world;
    uint64_t timer_ns = kvi_sim_exec_timer_ns(&m->env.exec);

    if (timer_ns == KVI_OS_STEP_NONE)
        kvi_sim_cancel(w, &m->timer);
    else if (!m->job_due)
        kvi_sim_schedule(w, &m->timer, w->now_ns + kvi_max_u64(timer_ns, KVI_SIM_STEP_NS));
    charge_disk(m);
    if (m->env.exec.waiting_count == 0 || kvi_heap_queued(&m->job.node) || m->job_due)
        return;
    kvi_sim_schedule(w, &m->job,
                     m->disk_free_ns + (m->latency_paid ? 0 : m->disk_speed.latency_ns) +
                         KVI_SIM_JOB_MIN_NS +
                         kvi_sim_rng_below(&w->rng, KVI_SIM_JOB_MAX_NS - KVI_SIM_JOB_MIN_NS));
    m->latency_paid = true;
}

void kvi_sim_machine_abort(const kvi_sim_machine *m, const char *reason)
{
    char text[2 * KVI_ERROR_DETAIL_MAX];

    (void)snprintf(text, sizeof text, "cannot end the process of simulated machine %u: %s",
                   m->index, reason);
    kvi_check_failed(text, __FILE__, __LINE__);
}

void kvi_sim_machine_check_released(const kvi_sim_machine *m)
{
    if (atomic_load(&m->env.alloc.blocks) > 0)
        kvi_sim_machine_abort(m, "memory of its store is still in use; call kv_result_free() on "
                                 "each kv_result of the store before kv_sim_crash() or kv_close()");
}

/* An open store always has its directory open, so if the disk has no open handles, the store was
 * closed. */
void kvi_sim_machine_detect_close(kvi_sim_machine *m)
{
    if (m->db && kvi_sim_fs_open_count(m->env.fs) == 0)
        m->db = NULL;
}

void kvi_sim_machine_schedule_step(kvi_sim_machine *m)
{
    kvi_sim_schedule(&m->sim->world, &m->step, m->sim->world.now_ns);
}

void kvi_sim_machine_schedule_events(kvi_sim_machine *m)
{
    kvi_sim_world *w = &m->sim->world;
    int64_t left;

    kvi_sim_machine_detect_close(m);
    rearm_jobs(m);
    if (!m->db || m->stepping)
        return;
    left = kv_next_deadline(m->db);
    if (left >= 0)
        kvi_sim_schedule(w, &m->step, w->now_ns + kvi_max_u64((uint64_t)left, KVI_SIM_STEP_NS));
}

uint64_t kvi_sim_machine_disk_uses(const kvi_sim_machine *m)
{
    const kvi_sim_fs_counts *c = kvi_sim_fs_get_counts(m->env.fs);

    return c->calls[KVI_SIM_CALL_ANY] - c->calls[KVI_SIM_CALL_CLOSE] + c->mapped_reads +
           c->mapped_stores - m->inspections;
}

/** Steps the store. If the store has worker threads, checks that the step itself has not used the
 *  disk. The check is skipped if other events have run during the step, as when a callback waits
 *  for another store. Those events may be this machine's jobs, which do use the disk. */
static void step_store(kvi_sim_machine *m)
{
    uint64_t uses = kvi_sim_machine_disk_uses(m), events = m->sim->world.ran;

    /* No simulated time passes during the call, so this runs all ready work. */
    (void)kv_step(m->db, 1);
    if (m->sim->workers > 0 && m->sim->world.ran == events)
        KVI_ASSERT(kvi_sim_machine_disk_uses(m) == uses);
}

/** Aborts if the node spins (sim_cluster.h, 5). A node steps its transport before each iteration of
 *  its loop, both in kv_step() and in a blocking call. */
static void check_progress(void *machine)
{
    kvi_sim_machine *m = machine;
    kvi_node *n = m->db ? m->db->store->node : NULL;
    char text[KVI_ERROR_DETAIL_MAX];

    if (!n || n->any_posts || kvi_sim_endpoint_ready(m->endpoint) ||
        kvi_storage_ready(&n->storage) || !kvi_node_has_work(n, false)) {
        m->spins = 0;
        return;
    }
    if (++m->spins < SPINS_MAX)
        return;
    (void)snprintf(
        text, sizeof text,
        "simulated machine %u spins at %llu ms of seed %llu: a timer is still due after %u "
        "iterations of its loop, although nothing else has happened",
        m->index, (unsigned long long)(m->sim->world.now_ns / KVI_MS_NS),
        (unsigned long long)m->sim->seed, SPINS_MAX);
    kvi_check_failed(text, __FILE__, __LINE__);
}

static void step(kvi_sim_event *event)
{
    kvi_sim_machine *m = KVI_CONTAINER_OF(event, kvi_sim_machine, step);

    if (m->paused || m->stepping) {
        m->step_due = true;
        return;
    }
    kvi_sim_machine_detect_close(m);
    if (!m->db)
        return;
    m->stepping = true;
    step_store(m);
    m->stepping = false;
    kvi_sim_trace_add(&m->sim->world, m->index);
    kvi_sim_machine_schedule_events(m);
}

static void job(kvi_sim_event *event)
{
    kvi_sim_machine *m = KVI_CONTAINER_OF(event, kvi_sim_machine, job);

    if (m->paused || m->disk_paused) {
        m->job_due = true;
        return;
    }
    (void)kvi_sim_exec_run_all(&m->env.exec, 1);
    m->step_due |= m->stepping; /* so that a waiting call checks the result of the job */
    kvi_sim_trace_add(&m->sim->world, ~(uint64_t)m->index);
    kvi_sim_machine_schedule_events(m);
}

/* Runs a job if a timer is due, and otherwise waits again. The event comes early if the machine's
 * clock is slow, or if the timer was postponed. */
static void timer(kvi_sim_event *event)
{
    kvi_sim_machine *m = KVI_CONTAINER_OF(event, kvi_sim_machine, timer);

    if (kvi_sim_exec_timer_ns(&m->env.exec) == 0)
        job(&m->job);
    else
        rearm_jobs(m);
}

void kvi_sim_machine_pause(kvi_sim_machine *m, bool paused)
{
    m->paused = paused;
    m->endpoint->paused = paused;
    if (paused)
        return;
    m->step_due = m->job_due = false;
    rearm_jobs(m);
    kvi_sim_machine_schedule_step(m);
}

void kvi_sim_machine_pause_disk(kvi_sim_machine *m, bool paused)
{
    bool resumed = m->disk_paused && !paused;

    m->disk_paused = paused;
    if (!resumed || m->paused)
        return; /* the executor's jobs continue when the machine resumes */
    m->job_due = false;
    rearm_jobs(m);
}

/* --- waiting ------------------------------------------------------------------------------ */

static void notify(void *user)
{
    kvi_sim_machine_schedule_step(user);
}

static bool something(void *machine)
{
    const kvi_sim_machine *m = machine;

    return m->step_due || kvi_sim_endpoint_ready(m->endpoint);
}

void kvi_sim_machine_wait(void *machine, uint64_t wait_ns)
{
    kvi_sim_machine *m = machine;
    kvi_sim_world *w = &m->sim->world;
    uint64_t wait = kvi_max_u64(wait_ns, KVI_SIM_STEP_NS);
    uint64_t end = wait > UINT64_MAX - w->now_ns ? UINT64_MAX : w->now_ns + wait;
    bool outer = m->stepping;

    KVI_ASSERT(w->now_ns < UINT64_MAX); /* otherwise no event can ever end the wait */
    m->stepping = true;                 /* the waiting call steps the store itself */
    m->step_due = false;
    rearm_jobs(m);
    kvi_sim_schedule(w, &m->step, end);
    kvi_sim_world_run(w, end, something, m);
    m->step_due = false;
    m->stepping = outer;
}

/* --- creation and destruction ------------------------------------------------------------- */

int kvi_sim_machine_init(kvi_sim_machine *m, kv_sim *sim, unsigned index)
{
    int err = kvi_sim_env_init(&m->env, &sim->mem, kvi_sim_rng_next(&sim->world.rng));

    if (err)
        return err;
    m->sim = sim;
    m->index = index;
    m->clock = (kvi_os_clock){mono_ns, wall_ms, NULL, NULL};
    m->clock_base_ns = kvi_sim_rng_below(&sim->world.rng, UINT64_C(1) << 40);
    m->wall_offset_ms = KVI_SIM_EPOCH_MS - (int64_t)m->clock_base_ns / (int64_t)KVI_MS_NS;
    m->env.os.clock = &m->clock;
    if (sim->log) {
        m->env.os.log = sim->log;
        m->env.os.log_user = sim->log_user;
    }
    m->step.fn = step;
    m->job.fn = job;
    m->timer.fn = timer;
    m->endpoint = &sim->net.endpoints[index];
    m->endpoint->notify = notify;
    m->endpoint->stepped = check_progress;
    m->endpoint->user = m;
    return KV_OK;
}

void kvi_sim_machine_deinit(kvi_sim_machine *m)
{
    kvi_sim_machine_detect_close(m);
    if (m->db)
        kvi_sim_machine_abort(m, "its store is open; close it before kv_sim_free()");
    kvi_sim_machine_check_released(m);
    kvi_sim_cancel(&m->sim->world, &m->step);
    kvi_sim_cancel(&m->sim->world, &m->job);
    kvi_sim_cancel(&m->sim->world, &m->timer);
    kvi_sim_env_deinit(&m->env);
}
