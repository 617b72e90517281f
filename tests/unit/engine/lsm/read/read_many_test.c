/*
 * Reading several keys together, from a fast disk and from a slow one, for which the reads are
 * submitted in two rounds. Also very many keys with little memory.
 */
#include "unit/engine/lsm/fixture.h"

#define COUNT 200u /* keys; every third was never written */

typedef struct slow_clock {
    kvi_os_clock base;
    kvi_os_clock *real;
    uint64_t now_ns;
} slow_clock;

/* Advances by a millisecond at each call. */
static uint64_t slow_mono_ns(kvi_os_clock *c)
{
    return ((slow_clock *)(void *)c)->now_ns += KVI_MS_NS;
}

static int64_t slow_wall_ms(kvi_os_clock *c)
{
    return kvi_os_wall_ms(((slow_clock *)(void *)c)->real);
}

static engine t;
static kvi_lsm_read reads[COUNT];
static kvi_buf copies[COUNT];
static char keys[COUNT][16];

/* Reads all keys from a table, with almost no memory for the cache. Returns the number of cache
 * misses. */
static uint64_t read_all(kvi_os_clock *clock)
{
    kv_statistics s = KV_STATISTICS_INIT;
    char value[ENGINE_VALUE_LEN];

    kvi_sim_env_restart(&t.env);
    if (clock)
        t.env.os.clock = clock;
    engine_open(&t);
    engine_check(&t, 1, 2, 1); /* opens the table */
    for (unsigned i = 0; i < COUNT; i++) {
        kvi_buf_init(&copies[i], engine_mem());
        reads[i] = (kvi_lsm_read){.key = engine_key(keys[i], i), .copy = &copies[i], .err = 1};
    }
    kvi_lsm_get_many(t.l, NULL, &(uint64_t){KVI_LSM_SEQ_LATEST}, reads, COUNT);
    for (unsigned i = 0; i < COUNT; i++) {
        cr_assert_eq(reads[i].err, i % 3 == 0 ? KV_ENOTFOUND : KV_OK, "key %u: %d", i,
                     reads[i].err);
        cr_assert(reads[i].err || kvi_slice_eq(reads[i].value.data, engine_value(value, i, 1)));
        kvi_lsm_value_release(&reads[i].value);
        kvi_buf_deinit(&copies[i]);
    }
    kvi_lsm_stats(t.l, &s);
    OK(engine_close(&t));
    return s.cache_misses;
}

Test(lsm_read_many, a_slow_disk_is_asked_in_two_rounds)
{
    slow_clock clock = {.base = {.mono_ns = slow_mono_ns, .wall_ms = slow_wall_ms}};
    uint64_t quick;

    engine_begin(&t);
    engine_open(&t);
    for (unsigned i = 0; i < COUNT; i++)
        if (i % 3 != 0)
            engine_put(&t, i, 1);
    OK(engine_flush(&t));
    OK(engine_close(&t));
    quick = read_all(NULL);
    clock.real = t.env.os.clock;
    cr_assert_gt(read_all(&clock.base), quick, "there was one round");
    t.env.os.clock = clock.real;
    engine_end(&t);
}

/* --- memory --------------------------------------------------------------------------------- */

#define MANY 20000u /* keys, with three times as much data as memory */

/* A clock that is read after each key, and records the most memory in use. */
typedef struct counting_clock {
    kvi_os_clock base;
    size_t most;
} counting_clock;

static uint64_t count_memory(kvi_os_clock *c)
{
    counting_clock *clock = (counting_clock *)(void *)c;

    clock->most = kvi_max_size(clock->most, atomic_load(&t.env.alloc.bytes));
    return 0;
}

static int64_t no_time(kvi_os_clock *c)
{
    (void)c;
    return 0;
}

Test(lsm_read_many, evicted_blocks_are_freed_during_the_call)
{
    static char names[MANY][16];
    static kvi_lsm_read many[MANY];
    counting_clock clock = {.base = {.mono_ns = count_memory, .wall_ms = no_time}};
    kvi_os_clock *real;
    kvi_buf copy;

    engine_begin(&t);
    t.memory = 1 << 20;
    engine_open(&t);
    engine_put_all(&t, 0, MANY, 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    kvi_buf_init(&copy, engine_mem());
    for (unsigned i = 0; i < MANY; i++)
        many[i] = (kvi_lsm_read){.key = engine_key(names[i], i), .copy = &copy};
    real = t.l->env.clock;
    t.l->env.clock = &clock.base;
    kvi_lsm_get_many(t.l, NULL, &(uint64_t){KVI_LSM_SEQ_LATEST}, many, MANY);
    t.l->env.clock = real;
    for (unsigned i = 0; i < MANY; i++)
        OK(many[i].err);
    cr_assert_leq(clock.most, t.memory + t.memory / 8);
    kvi_buf_deinit(&copy);
    engine_end(&t);
}
