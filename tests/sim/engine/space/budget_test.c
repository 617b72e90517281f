/*
 * The memory budget of an ordered store with the sizes of a host, under loads that need memory for
 * each table or each keyspace.
 *
 * 1. At no moment is more allocated than the budget and a quarter. The allocator counts, so memory
 *    that no account knows of counts too.
 * 2. At rest, no more is allocated than the budget.
 *
 * SEED: the seed of the keys.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

#define BUDGET ((size_t)4 << 20)

static kvt_plan plan;
static kvt_machine m;

static void begin(void)
{
    plan = (kvt_plan){.options = KV_OPTIONS_INIT};
    plan.options.memory = BUDGET;
    plan.options.durability = KV_OS;
    kvt_machine_init(&m, &plan, kvt_env_u64("SEED", 1));
    cr_assert_eq(kvt_machine_open(&m), KV_OK, "%s", kv_error_detail());
}

static void end(void)
{
    cr_assert_eq(kvt_machine_close(&m), KV_OK, "%s", kv_error_detail());
    kvt_machine_deinit(&m);
}

static void check_peak(const char *what)
{
    size_t peak = atomic_exchange(&m.env.alloc.peak, 0);

    cr_assert_leq(peak, BUDGET + BUDGET / 4, "%s allocated %zu bytes at a time", what, peak);
}

static void check_rest(const char *what)
{
    size_t bytes;

    (void)kvi_sim_exec_run_all(&m.env.exec, SIZE_MAX);
    check_peak(what);
    bytes = atomic_load(&m.env.alloc.bytes);
    cr_assert_leq(bytes, BUDGET, "after %s, %zu bytes stay allocated", what, bytes);
}

/* --- long keys ---------------------------------------------------------------------------- */

typedef struct key_load {
    size_t len; /* of each key */
    bool in_order;
    size_t bytes; /* of all keys */
} key_load;

static const void *key_of(const key_load *load, uint32_t i)
{
    static uint64_t words[KVI_LSM_KEY_MAX / 8 + 1];
    uint64_t seed = kvt_env_u64("SEED", 1) << 48;

    for (size_t w = 0; w <= load->len / 8; w++)
        words[w] = kvi_mix64(seed + ((uint64_t)i << 16) + w);
    if (load->in_order)
        kvi_put_be64((uint8_t *)words, i);
    return words;
}

/** Background work runs only while the writer waits, so level 0 is as long as it can be. */
static void run_keys(const key_load *load)
{
    uint32_t count = (uint32_t)(load->bytes / load->len), found = 0;
    kv_result got = KV_RESULT_INIT;
    kv_iter *it;

    begin();
    for (uint32_t i = 0; i < count; i++)
        cr_assert_eq(kv_put(m.db, key_of(load, i), load->len, "v", 1, NULL, NULL), KV_OK, "%s",
                     kv_error_detail());
    check_peak("writing");
    for (uint32_t i = 0; i < count; i += 16)
        cr_assert_eq(kv_get(m.db, key_of(load, i), load->len, NULL, &got), KV_OK);
    kv_result_free(&got);
    cr_assert_eq(kv_iter_open(m.db, NULL, &it), KV_OK);
    while (kv_iter_next(it, NULL) == KV_OK)
        found++;
    kv_iter_close(it);
    cr_assert_eq(found, count);
    check_rest("reading");
    cr_assert_eq(kv_compact(m.db, NULL, NULL, NULL, NULL), KV_OK, "%s", kv_error_detail());
    check_rest("compacting");
    cr_assert_eq(kvt_machine_close(&m), KV_OK);
    kvi_sim_env_restart(&m.env);
    cr_assert_eq(kvt_machine_open(&m), KV_OK, "%s", kv_error_detail());
    check_rest("opening");
    end();
}

Test(memory_budget, holds_with_long_keys)
{
    run_keys(&(key_load){.len = 32000, .bytes = 48 << 20});
    run_keys(&(key_load){.len = 32000, .bytes = 48 << 20, .in_order = true});
}

/* --- keyspaces ---------------------------------------------------------------------------- */

#define SPACES   20000u
#define NAME_LEN 200u
#define LISTED   2000u

typedef struct stream {
    kvi_buf bytes;
    size_t at;
} stream;

static int stream_write(void *user, const void *data, size_t len)
{
    return kvi_buf_append(&((stream *)user)->bytes, data, len);
}

static int stream_read(void *user, void *out, size_t capacity, size_t *len)
{
    stream *s = user;

    *len = kvi_min_size(capacity, s->bytes.len - s->at);
    memcpy(out, s->bytes.data + s->at, *len);
    s->at += *len;
    return KV_OK;
}

static void name_of(uint32_t i, char name[NAME_LEN + 1])
{
    (void)snprintf(name, NAME_LEN + 1, "%0*u", (int)NAME_LEN, i);
}

/** kv_spaces() keeps a copy of the entries that it fills, and of no others. */
static void check_list(void)
{
    static kv_space_info infos[LISTED + 1];
    char name[NAME_LEN + 1];
    size_t count = LISTED;

    for (uint32_t i = 0; i <= LISTED; i++)
        infos[i] = (kv_space_info)KV_SPACE_INFO_INIT;
    cr_assert_eq(kv_spaces(m.db, infos, &count), KV_OK, "%s", kv_error_detail());
    check_peak("kv_spaces()");
    cr_assert_eq(count, SPACES);
    for (uint32_t i = 0; i <= LISTED; i++) {
        name_of(i, name);
        if (strcmp(infos[i].name, i < LISTED ? name : "") != 0)
            cr_assert_fail("entry %u of the list is \"%s\"", i, infos[i].name);
    }
}

static void check_dump(void)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    stream s = {.at = 0};

    kvi_buf_init(&s.bytes, kvt_machine_mem());
    cr_assert_eq(kv_dump(m.db, stream_write, &s, &report), KV_OK, "%s", kv_error_detail());
    check_peak("kv_dump()");
    cr_assert_eq(report.spaces, SPACES + 1);
    cr_assert_eq(kv_load(m.db, stream_read, &s, NULL), KV_OK, "%s", kv_error_detail());
    check_peak("kv_load()");
    kvi_buf_deinit(&s.bytes);
}

/** Fills the cache. */
static void write_and_read(kv *space)
{
    static const uint8_t value[3000];
    kv_result got = KV_RESULT_INIT;

    for (uint32_t i = 0; i < BUDGET / sizeof value; i++)
        cr_assert_eq(kv_put(space, &i, sizeof i, value, sizeof value, NULL, NULL), KV_OK);
    for (uint32_t i = 0; i < 2 * (BUDGET / sizeof value); i++)
        cr_assert_eq(kv_get(space, &(uint32_t){i / 2}, sizeof i, NULL, &got), KV_OK);
    kv_result_free(&got);
}

Test(memory_budget, holds_with_many_keyspaces)
{
    static kv *handles[SPACES];
    char name[NAME_LEN + 1];

    begin();
    for (uint32_t i = 0; i < SPACES; i++) {
        name_of(i, name);
        if (kv_space(m.db, name, NULL, &handles[i]) != KV_OK)
            cr_assert_fail("%s", kv_error_detail());
    }
    write_and_read(handles[0]);
    check_rest("opening the keyspaces");
    check_list();
    check_dump();
    for (uint32_t i = 0; i < SPACES; i++)
        (void)kv_close(handles[i]);
    end();
}
