/*
 * One simulated machine: a disk, a clock, an executor, an allocator and randomness, all derived
 * from one seed and bundled as the environment in which a store is opened. The disk survives
 * restarts and crashes. Executor and allocator are new for each process.
 *
 *     kvi_sim_env_init; open a store on &env.os, use it, close it
 *     kvi_sim_env_restart; open, use, close as often as you like
 *     kvi_sim_fs_power_off while one is in use; close it, which fails; kvi_sim_env_crash; open …
 *
 * 1. The struct must not move, because its parts point to each other.
 * 2. restart and crash assert that the previous process left no memory, job or open file.
 *
 * One thread.
 */
#ifndef KVI_SIM_ENV_H
#define KVI_SIM_ENV_H

#include "sim/sim_alloc.h"
#include "sim/sim_clock.h"
#include "sim/sim_exec.h"
#include "sim/sim_fs.h"
#include "sim/sim_rand.h"
#include "system/os/env.h"

/** Wall time at the start: a day in 2023. */
#define KVI_SIM_EPOCH_MS INT64_C(1700000000000)

#define KVI_SIM_LOG_MAX 255

typedef struct kvi_sim_env {
    kvi_os_env os;       /* pass this to the code under test */
    const kvi_mem *real; /* the allocator for the simulator's own memory */
    kvi_sim_fs *fs;
    kvi_sim_clock clock;
    kvi_sim_exec exec;
    kvi_sim_alloc alloc;
    kvi_mem mem; /* allocates from `alloc`; os.mem points here */
    kvi_sim_rand rand;
    kvi_sim_rng seeds; /* seeds for later restarts */
    uint32_t slice;    /* bytes that a background job handles in one run; kept over restarts */
    uint64_t log_counts[KV_LOG_DEBUG + 1]; /* number of logged lines by level */
    char log_last[KVI_SIM_LOG_MAX + 1];
} kvi_sim_env;

/** Initializes a machine with an empty disk. mem is borrowed. KV_OK or KV_ENOMEM. */
int kvi_sim_env_init(kvi_sim_env *e, const kvi_mem *mem, uint64_t seed) KVI_NODISCARD;

/** Initializes a machine with this disk, and takes ownership of the disk. */
void kvi_sim_env_init_on(kvi_sim_env *e, const kvi_mem *mem, uint64_t seed, kvi_sim_fs *disk);

/** Makes background jobs work in slices of that many bytes, as in a store that the application
 *  drives with kv_step(); 0: long steps. */
void kvi_sim_env_set_slice(kvi_sim_env *e, uint32_t bytes);

/** Asserts that no memory, job or open file is left, and frees the disk. */
void kvi_sim_env_deinit(kvi_sim_env *e);

/** Simulates the end of the process and the start of a new one. Disk, clock and randomness
 *  continue. The settings of executor and allocator are reset. */
void kvi_sim_env_restart(kvi_sim_env *e);

/** Simulates a power failure and a restart with the surviving part of the disk. On failure
 *  (KV_ENOMEM) nothing has changed. */
int kvi_sim_env_crash(kvi_sim_env *e, enum kvi_sim_crash variant, uint64_t seed) KVI_NODISCARD;

#endif
