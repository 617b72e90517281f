/*
 * One replica of a key is down, and another has failed to sync a write of it. A get must not report
 * that write, but iterators and watches go on (kv(7)). Both read such a key by a get of their own.
 */
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"

enum { HEALTHY, FAILED, DOWN, NODES, CLIENT = NODES };

static const kv_op ONE = {.size = sizeof ONE, .w = 1};
static kv_sim *sim;
static kv *db[NODES + 1];

/* The second put makes the replicas differ. */
static void begin(void)
{
    sim = kvt_sim_new(kvt_env_u64("SEED", 1), NODES + 1, 4);
    kvt_sim_form(sim, (kvt_setup){.nodes = NODES}, db, NODES + 1, 10 * KVI_SECOND_NS);
    OK(kv_put(db[CLIENT], "key", 3, "old", 3, NULL, NULL));
    OK(kv_sim_crash(sim, DOWN, KV_SIM_PROCESS_END));
    OK(kv_put(db[CLIENT], "{tag}", 5, "old", 3, NULL, NULL));
    kv_sim_run(sim, 20 * KVI_SECOND_NS);
    kvi_sim_fs_set_faults(sim->machines[FAILED].env.fs,
                          &(kvi_sim_fs_faults){.error_ppm = {[KVI_SIM_CALL_SYNC] = 1000000}});
    cr_assert_eq(kv_put(db[CLIENT], "key", 3, "mid", 3, NULL, NULL), KV_EUNCERTAIN);
    OK(kv_put(db[CLIENT], "key", 3, "new", 3, &ONE, NULL));
    cr_assert_eq(kv_get(db[CLIENT], "key", 3, NULL, NULL), KV_EIO);
}

static void end(void)
{
    for (unsigned i = 0; i <= CLIENT; i++)
        (void)kv_sim_crash(sim, i, KV_SIM_PROCESS_END);
    kv_sim_free(sim);
}

static void check_value(const kv_value *value)
{
    cr_assert_eq(value->len, 3);
    cr_assert_arr_eq(value->data, "new", 3);
}

static const unsigned ORIGINS[] = {HEALTHY, FAILED, CLIENT};

Test(failed_sync, iterators_go_on, .init = begin, .fini = end)
{
    const kv_range range = {.size = sizeof range, .prefix = {"key", 3}};

    for (size_t i = 0; i < sizeof ORIGINS / sizeof *ORIGINS; i++) {
        kv_entry entry = KV_ENTRY_INIT;
        kv_iter *it;

        OK(kv_iter_open(db[ORIGINS[i]], &range, &it));
        OK(kv_iter_next(it, &entry));
        check_value(&entry.value);
        kv_iter_close(it);
    }
}

Test(failed_sync, watches_go_on, .init = begin, .fini = end)
{
    const kv_watch_options o = {.size = sizeof o, .key = {"key", 3}};

    for (size_t i = 0; i < sizeof ORIGINS / sizeof *ORIGINS; i++) {
        kv_result event = KV_RESULT_INIT;
        kv_watch *watch;

        OK(kv_watch_open(db[ORIGINS[i]], &o, &watch));
        OK(kv_watch_next(watch, 10000, &event));
        cr_assert_eq(event.event, KV_EVENT_VALUE);
        check_value(event.values);
        kv_result_free(&event);
        kv_watch_close(watch);
    }
}

/* The failed replica keeps the value, so no second one can confirm that it is deleted. */
Test(failed_sync, a_range_delete_relies_on_no_single_tombstone, .init = begin, .fini = end)
{
    const kv_range range = {.size = sizeof range, .prefix = {"{tag}", 5}};

    OK(kv_delete(db[CLIENT], "{tag}", 5, &ONE, NULL));
    cr_assert_neq(kv_delete_range(db[CLIENT], &range, NULL, NULL), KV_OK);
}
