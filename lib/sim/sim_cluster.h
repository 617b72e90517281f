/*
 * The internal structs of a kv_sim (kv_sim.h): virtual time, a network, and machines with one store
 * each. For the simulator's own files and for tests that inspect them.
 *
 * 1. Stepping a machine is an event. It is scheduled when a message has arrived, a job has finished
 *    or the next deadline is due. A job of the machine's executor is an event too, at a random
 *    delay after the job was submitted.
 * 2. A machine's monotonic clock is the simulation's time, with a rate and an origin of its own.
 * 3. A paused machine runs none of its events. They run when it resumes.
 * 4. A disk may have a bandwidth and a latency. No time passes inside a job, so bandwidth and
 *    latency delay the job's start instead: a job waits until the disk has transferred all earlier
 *    bytes, and then for the latency. If a job neither reads nor syncs, the next job need not wait
 *    for the latency again. There is no page cache. Jobs that a blocking call runs itself do not
 *    wait.
 * 5. A node *spins* if a timer is due after each iteration of its loop, although no request,
 *    message or result of the disk has arrived. Its step would not end, or the simulation would
 *    advance by only KVI_SIM_STEP_NS for each step. That is a bug, so the simulator aborts.
 */
#ifndef KVI_SIM_CLUSTER_H
#define KVI_SIM_CLUSTER_H

#include <kv_sim.h>

#include "api/calls/open.h"
#include "sim/sim_env.h"
#include "sim/sim_net.h"

#define KVI_SIM_JOB_MIN_NS 20000u /* a disk job takes at least this long */
#define KVI_SIM_JOB_MAX_NS 400000u
#define KVI_SIM_STEP_NS    1000u /* minimum delay until the next step, even if it is due at once */

typedef struct kvi_sim_disk_speed {
    uint64_t rate; /* bytes per second, for reads and writes together; 0: no limit */
    uint64_t latency_ns;
} kvi_sim_disk_speed;

typedef struct kvi_sim_machine {
    kv_sim *sim;
    unsigned index;
    kvi_sim_env env;
    kvi_os_clock clock; /* the clock of env.os: the simulation's time, with this machine's skew */
    uint64_t clock_base_ns, world_base_ns;
    int64_t drift_ppm;
    int64_t wall_offset_ms;
    kvi_sim_endpoint *endpoint;
    kvi_sim_event step, job, timer;
    kvi_sim_disk_speed disk_speed;
    uint64_t disk_free_ns; /* the simulated time at which the disk finishes all I/O issued so far */
    /* Number of disk accesses that a test has made to inspect the store during a step. */
    uint64_t inspections;
    /* The last job was delayed by the disk's latency, but then did not use the disk. */
    bool latency_paid;
    uint32_t spins; /* the consecutive iterations so far that only timers have caused (5) */
    kv *db;
    bool paused, stepping, lived;
    bool disk_paused; /* the executor's jobs do not run */
    /* The step event, or the job event, fired while the machine was paused or being stepped. */
    bool step_due, job_due;
} kvi_sim_machine;

struct kv_sim {
    kvi_mem mem;
    kvi_sim_world world;
    kvi_sim_net net;
    uint64_t seed;
    unsigned count;
    kvi_sim_machine *machines;
    uint8_t ring_bits;
    /* The value of kv_options.workers for the simulated stores; no thread is really started. */
    uint8_t workers;
    kv_log_fn *log;
    void *log_user;
};

/** Like kv_sim_open(), with sizes for the engine. If `shape` is NULL, the simulator's own small
 *  sizes apply. */
int kvi_sim_open_sized(kv_sim *sim, unsigned machine, const kv_options *options,
                       const kvi_lsm_sizes *shape, kv **out) KVI_NODISCARD;

/* sim_machine.c */

int kvi_sim_machine_init(kvi_sim_machine *m, kv_sim *sim, unsigned index) KVI_NODISCARD;
void kvi_sim_machine_deinit(kvi_sim_machine *m);
/** Notices if the host has closed the machine's store with kv_close(). */
void kvi_sim_machine_detect_close(kvi_sim_machine *m);
/** Aborts with a message, because the host has broken a rule of kv_sim.h at this machine. */
[[noreturn]] void kvi_sim_machine_abort(const kvi_sim_machine *m, const char *reason);
/** Aborts if the application still holds a result of the machine's closed store. The memory of a
 *  result belongs to the simulated process. */
void kvi_sim_machine_check_released(const kvi_sim_machine *m);
/** Counts the uses of the machine's disk that may block, except for a test's own reads
 *  (m->inspections). */
uint64_t kvi_sim_machine_disk_uses(const kvi_sim_machine *m);
/** Schedules a step of the machine's store now. */
void kvi_sim_machine_schedule_step(kvi_sim_machine *m);
/** Schedules the next events of a machine after the application has made calls on it. */
void kvi_sim_machine_schedule_events(kvi_sim_machine *m);
void kvi_sim_machine_pause(kvi_sim_machine *m, bool paused);
/** Stops or resumes the jobs of the machine's executor. */
void kvi_sim_machine_pause_disk(kvi_sim_machine *m, bool paused);
/** Sets the bandwidth and the latency of the machine's disk, which stay in effect across restarts.
 *  With a bandwidth, background work runs in slices, so that a flush or a compaction takes time. */
void kvi_sim_machine_set_disk_speed(kvi_sim_machine *m, kvi_sim_disk_speed speed);
/** Makes the machine's monotonic clock run faster by ppm parts per million from now on, or slower
 *  if negative. */
void kvi_sim_machine_set_drift(kvi_sim_machine *m, int64_t ppm);
/** Runs the simulation until an event has occurred for the machine, for at most wait_ns. */
void kvi_sim_machine_wait(void *machine, uint64_t wait_ns);

#endif
