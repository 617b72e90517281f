/*
 * A stepped store in memory that is filled until it is full, emptied by deletes and filled again:
 * deletes are never refused, and always make room for as much as before. On every fourth seed keys
 * have up to 65,535 bytes, so a tombstone may be as large as the entry that it hides. If keys are
 * longer than kv_production(7) advises for the budget, only the room for puts may shrink.
 *
 * On odd seeds a job may be preempted between two slices, as a thread is on a busy machine. Then
 * compactions overtake a flush.
 *
 * SEED: the first seed. SEEDS / 20 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/calls/open.h"
#include "api/layout.h"
#include "api/store.h"
#include "cluster/tombstones/gc_scan.h"
#include "engine/lsm/engine.h"
#include "sim/scale.h"
#include "sim/sim_env.h"
#include "support/has_cluster.h"
#include "support/rng.h"
#include "system/os/executor.h"

#define WORTH     20u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS     3u
#define ROUNDS    3u
#define VALUE_MAX 20000u
#define KEY_MAX   65535u
#define KEY_SHARE 256u  /* the least budget that kv_production(7) advises, in keys */
#define KEY_LONG  4096u /* with longer keys, kv_open(3) promises no share of the budget */
#define TICK_NS   UINT64_C(1000)
#define PAUSE_NS  (20 * KVI_MS_NS) /* until a refused put checks the free space again */

#define PREEMPT_NS        (10 * KVI_MS_NS)    /* at most */
#define COLLECT_NS        (3 * KVI_MINUTE_NS) /* after the grace period of tombstones */
#define COLLECT_STEPS_MAX 10000u              /* a node that retries without a pause takes more */

typedef struct memory_run {
    kvi_mem mem;
    kvi_sim_env env;
    kvi_os_env os;
    kvi_os_executor *exec;
    struct kvi_os_executor_ops ops; /* of exec, with preempt_some() */
    void (*submit)(kvi_os_executor *e, kvi_os_job *job);
    uint32_t preempt_one_in; /* jobs */
    kv *db;
    kvt_rng rng;
    uint64_t seed;
    size_t memory, key_len, value_max;
    bool snapshots;       /* one is held during the deletes */
    bool common_prefix;   /* keys differ only in their last bytes */
    uint32_t step_one_in; /* operations; 0: the host never calls kv_step() */
    uint32_t kept_one_in; /* keys that are not deleted; 0: none */
    uint64_t bytes;       /* of the keys and values there */
    uint64_t unflushed;   /* bytes in memtables after the last put that was accepted */
    uint16_t *len;        /* by key; 0: none */
} memory_run;

static uint32_t draw(memory_run *r, uint32_t n)
{
    return (uint32_t)kvt_rng_below(&r->rng, n);
}

static void preempt_some(kvi_os_executor *e, kvi_os_job *job)
{
    memory_run *r = KVI_CONTAINER_OF(e->ops, memory_run, ops);

    if (job->due_ns == 0 && draw(r, r->preempt_one_in) == 0)
        job->due_ns = kvi_os_mono_ns(r->os.clock) + draw(r, PREEMPT_NS);
    r->submit(e, job);
}

static void allow_preemption(memory_run *r)
{
    r->preempt_one_in = 4u << draw(r, 6);
    r->ops = *r->exec->ops;
    r->submit = r->ops.submit;
    r->ops.submit = preempt_some;
    r->exec->ops = &r->ops;
}

/** A node that throttles a write waits for a timer, so the simulated time must pass. */
static void pass_time(void *user, uint64_t wait_ns)
{
    memory_run *r = user;
    int64_t left = r->db ? r->db->store->layout->deadline(r->db->store) : 0;

    kvi_sim_clock_advance(&r->env.clock,
                          kvi_min_u64(kvi_min_u64((uint64_t)left, wait_ns), KVI_MS_NS));
}

static void begin(memory_run *r, uint64_t seed)
{
    kv_options o = KV_OPTIONS_INIT;
    kvi_api_open_env open_env = {.host_works = true, .idle = pass_time, .idle_user = r};

    memset(r, 0, sizeof *r);
    r->seed = seed;
    kvt_rng_init(&r->rng, seed);
    kvi_mem_init(&r->mem, NULL);
    cr_assert_eq(kvi_sim_env_init(&r->env, &r->mem, seed), KV_OK);
    r->env.clock.step_ns = TICK_NS;
    r->os = r->env.os;
    cr_assert_eq(kvi_os_step_executor_new(&r->mem, r->os.clock, NULL, NULL, &r->exec), KV_OK);
    r->os.exec = r->exec;
    open_env.env = &r->os;
    r->memory = (size_t)4 << 20 << draw(r, 3);
    r->value_max = draw(r, 2) ? VALUE_MAX : 500 + draw(r, 3000);
    r->step_one_in = draw(r, 2) ? 1 + draw(r, 100) : 0;
    r->kept_one_in = draw(r, 2) ? 4 + draw(r, 10) : 0;
    o.mode = KV_STEPPED;
    o.memory = r->memory;
    o.compression = KV_COMPRESS_NONE;
    o.layout = draw(r, 2) ? KV_ORDERED : kvt_last_layout();
    r->key_len = 8;
    if (seed % 4 == 0) {
        r->key_len = 256 + (size_t)draw(r, 256);
        r->key_len = kvi_min_size(r->key_len << draw(r, 9), KEY_MAX);
        r->value_max = draw(r, 3) ? 1 + draw(r, 100) : r->value_max;
        r->common_prefix = draw(r, 3) == 0;
        r->snapshots = o.layout == KV_ORDERED && draw(r, 3) == 0;
    }
    if (seed % 2 == 1)
        allow_preemption(r);
    cr_assert_eq(kvi_api_open_over(NULL, &o, &open_env, &r->db), KV_OK, "%s", kv_error_detail());
    r->len = calloc(r->memory / 100, sizeof *r->len);
    cr_assert_not_null(r->len);
}

static void end(memory_run *r)
{
    cr_assert_eq(kv_close(r->db), KV_OK);
    kvi_os_step_executor_free(r->exec);
    kvi_sim_env_deinit(&r->env);
    free(r->len);
}

static void maybe_step(memory_run *r)
{
    if (r->step_one_in > 0 && draw(r, r->step_one_in) == 0)
        cr_assert_eq(kv_step(r->db, 100 * TICK_NS), KV_OK);
}

/** Returns the r->key_len bytes of a key. They are valid until the next call. */
static const void *key_text(const memory_run *r, uint32_t key)
{
    static char text[KEY_MAX + 1];

    memset(text, 'k', r->key_len);
    (void)snprintf(text + (r->common_prefix ? r->key_len - 8 : 0), 9, "%08x", key * 2654435761u);
    return text;
}

/** Puts new keys until the store is full. */
static void fill(memory_run *r)
{
    static const uint8_t value[VALUE_MAX + 1];
    uint32_t key = 0;

    for (;; key++) {
        size_t len = 1 + draw(r, (uint32_t)r->value_max);
        int err;

        if (r->len[key])
            continue;
        err = kv_put(r->db, key_text(r, key), r->key_len, value, len, NULL, NULL);
        if (err) {
            cr_assert_eq(err, KV_ENOSPC, "seed %llu: %s", (unsigned long long)r->seed,
                         kv_error_detail());
            cr_assert_null(strstr(kv_error_detail(), " ;"), "a name is missing: %s",
                           kv_error_detail());
            return;
        }
        r->len[key] = (uint16_t)len;
        r->bytes += r->key_len + len;
        r->unflushed = kvi_lsm_view_unflushed_bytes(atomic_load(&r->db->store->lsm->view));
        maybe_step(r);
    }
}

/** Opens every table, which takes memory. */
static void read_all(memory_run *r)
{
    for (uint32_t key = 0; key < r->memory / 100; key++)
        if (r->len[key])
            cr_assert_eq(kv_get(r->db, key_text(r, key), r->key_len, NULL, NULL), KV_OK,
                         "seed %llu: %s", (unsigned long long)r->seed, kv_error_detail());
}

/** Deletes all keys, or most. A delete may be refused only while a snapshot is held. */
static void empty(memory_run *r)
{
    kv_snap *snap = NULL;

    if (r->snapshots)
        cr_assert_eq(kv_snapshot(r->db, &snap), KV_OK);
    for (uint32_t key = 0; key < r->memory / 100; key++) {
        int err;

        if (!r->len[key] || (r->kept_one_in > 0 && draw(r, r->kept_one_in) == 0))
            continue;
        err = kv_delete(r->db, key_text(r, key), r->key_len, NULL, NULL);
        if (err == KV_ENOSPC && snap) {
            read_all(r);
            kv_snapshot_free(snap);
            snap = NULL;
            err = kv_delete(r->db, key_text(r, key), r->key_len, NULL, NULL);
        }
        cr_assert_eq(err, KV_OK, "seed %llu: a full store refuses to delete: %s",
                     (unsigned long long)r->seed, kv_error_detail());
        r->bytes -= r->key_len + r->len[key];
        r->len[key] = 0;
        maybe_step(r);
    }
    if (snap)
        kv_snapshot_free(snap);
}

/** Lets the node of a placed store remove its tombstones, each of which has a whole key. */
static void collect(memory_run *r)
{
    unsigned steps = 0;

    kvi_sim_clock_advance(&r->env.clock, (uint64_t)KVI_GC_GRACE_MS * KVI_MS_NS);
    for (uint64_t ns = 0, pause; ns < COLLECT_NS; ns += pause) {
        cr_assert_lt(steps++, COLLECT_STEPS_MAX, "seed %llu: the node does not come to rest",
                     (unsigned long long)r->seed);
        cr_assert_eq(kv_step(r->db, 0), KV_OK);
        pause = kvi_min_u64((uint64_t)kv_next_deadline(r->db), KVI_SECOND_NS) + TICK_NS;
        kvi_sim_clock_advance(&r->env.clock, pause);
    }
}

/** Returns the memory that the node of a placed store uses beside its engine. */
static size_t node_bytes(const memory_run *r)
{
    return kvi_budget_held(&r->db->store->budget, KVI_BUDGET_NET);
}

/** Returns the bytes that must fit again into a store that is full for the first time. A byte in a
 *  table also needs a byte of the reserve, and a byte in a memtable does not yet. So a store takes
 *  more if its flushes lag. Long keys leave so little room that this may exceed a quarter of it. */
static uint64_t least_room(const memory_run *r)
{
    uint64_t least = r->bytes * 3 / 4, flushed = r->bytes - kvi_min_u64(r->unflushed, r->bytes);

    return r->key_len > KEY_LONG ? kvi_min_u64(least, flushed) : least;
}

/** Compares a full store with the first time that it was full. */
static void check_room(const memory_run *r, unsigned round, uint64_t first, uint64_t least,
                       size_t node_first)
{
    /* The node keeps buffers for the removal of tombstones, which values cannot use. */
    size_t grown = node_bytes(r) - kvi_min_size(node_bytes(r), node_first);

    cr_assert_leq(grown, r->memory / 16, "seed %llu, round %u: the node keeps %zu more bytes",
                  (unsigned long long)r->seed, round, grown);
    cr_assert_geq(r->bytes + grown + 2 * r->key_len, least,
                  "seed %llu, round %u: %llu bytes fit, %llu at first: %s",
                  (unsigned long long)r->seed, round, (unsigned long long)r->bytes,
                  (unsigned long long)first, kv_error_detail());
}

static void run(uint64_t seed)
{
    memory_run r;
    uint64_t first = 0, least = 0;
    size_t node_first = 0;

    begin(&r, seed);
    for (unsigned round = 0; round < ROUNDS; round++) {
        fill(&r);
        if (round == 0) {
            first = r.bytes;
            least = least_room(&r);
            node_first = node_bytes(&r);
        }
        if (r.key_len <= r.memory / KEY_SHARE)
            check_room(&r, round, first, least, node_first);
        empty(&r);
        if (r.db->store->traits.node_runs_calls && r.key_len > 8)
            collect(&r);
        kvi_sim_clock_advance(&r.env.clock, PAUSE_NS);
    }
    end(&r);
}

Test(full_memory, deletes_free_memory_for_puts)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run(seed + i);
}

/* Keys of 439 bytes; of 8,800 in a placed store; of 5,024 under a snapshot; of 16,224; of 65,535 in
 * a placed store; of 23,872 in one whose coordinator refuses the put. In the last one, flushes
 * fail. */
Test(full_memory, deletes_of_long_keys_free_memory)
{
    static const uint64_t seeds[] = {28, 20, 116, 76, 152, 288, 6188};

    for (size_t i = 0; i < sizeof seeds / sizeof seeds[0]; i++)
        run(seeds[i]);
}

/* Keys of 6,848 bytes under a snapshot, so the open tables take a quarter of the reserve. */
Test(full_memory, open_tables_leave_the_reserve_to_compactions)
{
    run(4);
}

/* Keys of 14,528 bytes in 4 MiB. The first fill ends with three memtables, the second with one. */
Test(full_memory, room_returns_after_a_fill_that_outran_its_flushes)
{
    run(788104000);
}
