/*
 * A storage engine on a simulated machine (sim/sim_env.h): opening, closing, waiting and writing.
 * Tests include fixture.h, which adds the rest.
 *
 * 1. The machine has one thread. Background tasks run only in engine_idle(), and while a helper
 *    here waits for the engine.
 * 2. A test can run code where another thread could run: see in_between and while_writing.
 */
#ifndef KVT_UNIT_LSM_MACHINE_H
#define KVT_UNIT_LSM_MACHINE_H

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/storage/traits.h"
#include "engine/lsm/engine.h"
#include "sim/sim_env.h"
#include "support/check.h"
#include "support/mutex.h"
#include "support/small_sizes.h"
#include "support/text.h"
#include "system/base/bytes.h"

#define ENGINE_PATH     "store"
#define ENGINE_RUNS_MAX 100000u /* background jobs that engine_idle() runs at most */

typedef struct engine {
    kvi_sim_env env;
    kvi_budget budget;
    kvi_lsm_options options; /* for the next open, which sets env and budget itself */
    size_t memory;           /* the budget of the next open, in bytes */
    kvi_lsm *l;              /* NULL: not open */
    kvi_os_jitter jitter;
    /* Called before each lock that the engine takes and after each that it releases. NULL: no call.
     * Not called while it runs itself. */
    void (*in_between)(void);
    /* Called once, at the first such moment when a write has its sequence number, is not published,
     * and write_lock is free. Then reset to NULL. */
    void (*while_writing)(void);
} engine;

/** Compactions start only after engine_compact_at() and engine_request_compaction(). */
static const kvi_lsm_sizes manual_shape = {
    .memtable_bytes = 64 << 10,
    .segment_bytes = 8 << 10,
    .block_bytes = 512,
    .table_bytes = 8 << 10,
    .merge_tables = 4,
    .level0_compact = 100,
    .level0_stall = 200,
    .overwrite_percent = UINT32_MAX,
};

/** Returns the allocator of the simulator and of the tests. */
static inline const kvi_mem *engine_mem(void)
{
    static kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    return &mem;
}

static inline void engine_yield(kvi_os_jitter *j)
{
    engine *e = KVI_CONTAINER_OF(j, engine, jitter);
    void (*always)(void) = e->in_between, (*once)(void) = e->while_writing;

    if (!e->l)
        return;
    if (once && kvt_is_free(&e->l->write_lock) && !kvi_list_empty(&e->l->order)) {
        e->while_writing = NULL;
        once();
    }
    if (always) {
        e->in_between = NULL;
        always();
        e->in_between = always;
    }
}

/* --- opening and closing -------------------------------------------------------------------- */

static inline void engine_set(engine *e)
{
    e->options = (kvi_lsm_options){
        .path = ENGINE_PATH, .may_create = true, .log = true, .compression = KV_COMPRESS_NONE};
    e->options.shape = manual_shape;
    e->options.placed = &kvi_storage_traits;
    e->memory = 8 << 20;
    e->l = NULL;
    e->in_between = e->while_writing = NULL;
    e->jitter.yield = engine_yield;
}

/** Starts the machine with an empty disk. The engine is not open: change `options` and `memory`,
 *  then call engine_open(). */
static inline void engine_begin(engine *e)
{
    engine_set(e);
    OK(kvi_sim_env_init(&e->env, engine_mem(), 1));
}

/** The same with a copy of this disk. */
static inline void engine_begin_on(engine *e, kvi_sim_fs *disk, uint64_t seed)
{
    kvi_sim_fs *copy;

    engine_set(e);
    OK(kvi_sim_fs_crash_copy(disk, KVI_SIM_KEEP, seed, &copy));
    kvi_sim_env_init_on(&e->env, engine_mem(), seed, copy);
}

/** Opens the engine and returns the result. A failed open must leave no file open. */
static inline int engine_try_open(engine *e)
{
    bool created;
    int r;

    kvi_budget_init(&e->budget, e->memory);
    e->options.env = &e->env.os;
    e->options.budget = &e->budget;
    e->env.os.jitter = &e->jitter;
    r = kvi_lsm_open(&e->options, &e->l, &created);
    if (r < 0) {
        e->l = NULL;
        cr_assert_eq(kvi_sim_fs_open_count(e->env.fs), 0, "a failed open left something open");
    }
    return r;
}

static inline void engine_open(engine *e)
{
    OK(engine_try_open(e));
}

/** Closes the engine and returns the result. All memory must be back in the budget. */
static inline int engine_close(engine *e)
{
    int r = kvi_lsm_close(e->l);

    e->l = NULL;
    cr_assert_eq(atomic_load(&e->budget.used), 0);
    return r;
}

/** Closes the engine and opens it in a new process. */
static inline void engine_reopen(engine *e)
{
    OK(engine_close(e));
    kvi_sim_env_restart(&e->env);
    engine_open(e);
}

/** Cuts the power and closes the engine. The engine stays closed; the disk holds what the variant
 *  of the crash leaves. */
static inline void engine_crash(engine *e, enum kvi_sim_crash variant, uint64_t seed)
{
    kvi_sim_fs_set_faults(e->env.fs, NULL);
    OK(kvi_sim_fs_power_off(e->env.fs));
    if (e->l)
        (void)engine_close(e);
    OK(kvi_sim_env_crash(&e->env, variant, seed));
}

static inline void engine_end(engine *e)
{
    if (e->l)
        OK(engine_close(e));
    kvi_sim_env_deinit(&e->env);
}

/** Runs background tasks until none is left. */
static inline void engine_idle(engine *e)
{
    cr_assert_lt(kvi_sim_exec_run_all(&e->env.exec, ENGINE_RUNS_MAX), ENGINE_RUNS_MAX);
}

/** Begins, opens with this budget and shape, and runs the background tasks. */
static inline void engine_start(engine *e, size_t memory, kvi_lsm_sizes shape)
{
    engine_begin(e);
    e->memory = memory;
    e->options.shape = shape;
    engine_open(e);
    engine_idle(e);
}

/** Reopens and runs the background tasks. */
static inline void engine_restart(engine *e)
{
    engine_reopen(e);
    engine_idle(e);
}

/* --- waiting -------------------------------------------------------------------------------- */

typedef struct engine_waiter {
    kvi_lsm_waiter waiter;
    int woken; /* number of calls */
    int result;
} engine_waiter;

static inline void engine_wake(kvi_lsm_waiter *w, int result)
{
    engine_waiter *self = KVI_CONTAINER_OF(w, engine_waiter, waiter);

    self->woken++;
    self->result = result;
}

static inline engine_waiter engine_waiter_new(void)
{
    return (engine_waiter){.waiter = {.wake = engine_wake}};
}

/** Returns r, the result of a call with this waiter. If r is KVI_PENDING, runs background tasks
 *  until the waiter is woken, and returns what it was told. */
static inline int engine_await(engine *e, engine_waiter *w, int r)
{
    if (r != KVI_PENDING)
        return r;
    while (!w->woken)
        cr_assert_eq(kvi_sim_exec_run_all(&e->env.exec, 1), 1, "nobody wakes the waiter");
    cr_assert_eq(w->woken, 1);
    return w->result < 0 ? kvi_lsm_restore_failure_detail(e->l, w->result) : w->result;
}

/* --- writing -------------------------------------------------------------------------------- */

/** Writes, and tries again after each stall. */
static inline int engine_write(engine *e, kvi_lsm_write *write)
{
    int r, tries = 0;

    do {
        engine_waiter w = engine_waiter_new();

        write->waiter = &w.waiter;
        cr_assert_lt(tries++, 1000, "a write is stalled for ever");
        r = engine_await(e, &w, kvi_lsm_write_ops(e->l, write));
    } while (r == KVI_AGAIN);
    return r;
}

static inline int engine_write_op(engine *e, const kvi_lsm_op *op)
{
    kvi_lsm_write write = {.ops = op, .count = 1};

    return engine_write(e, &write);
}

static inline kvi_lsm_op put_of(kvi_slice key, kvi_slice value)
{
    return (kvi_lsm_op){KVI_KIND_PUT, key, value, 0};
}

static inline int engine_put_pair(engine *e, kvi_slice key, kvi_slice value)
{
    kvi_lsm_op op = put_of(key, value);

    return engine_write_op(e, &op);
}

static inline int engine_sync(engine *e)
{
    engine_waiter w = engine_waiter_new();

    return engine_await(e, &w, kvi_lsm_sync(e->l, kvi_lsm_last_seq(e->l), &w.waiter));
}

static inline int engine_flush(engine *e)
{
    int r;

    do {
        engine_waiter w = engine_waiter_new();

        r = engine_await(e, &w, kvi_lsm_flush(e->l, &w.waiter));
    } while (r == KVI_AGAIN);
    return r;
}

/** Returns whether a reader at seq finds this value. value NULL: whether it finds none. */
static inline bool engine_has(engine *e, kvi_slice key, uint64_t seq, const char *value)
{
    const kvi_lsm_get g = {key, seq, kvi_os_wall_ms(e->env.os.clock), false};
    kvi_lsm_value v;
    kvi_buf copy;
    bool has;
    int r;

    kvi_buf_init(&copy, &e->env.mem);
    r = kvi_lsm_get_value(e->l, &g, &copy, &v);
    cr_assert(r == KV_OK || r == KV_ENOTFOUND, "%s", kvi_error_detail());
    has = value ? r == KV_OK && kvi_slice_eq(v.data, text(value)) : r == KV_ENOTFOUND;
    if (r == KV_OK)
        kvi_lsm_value_release(&v);
    kvi_buf_deinit(&copy);
    return has;
}

#endif
