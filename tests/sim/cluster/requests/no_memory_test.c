/*
 * Any allocation of any machine may fail during a write to an available keyspace. The answer is
 * still true, the write takes effect at most once, and the replicas become equal. The simulator
 * checks at the end that no memory has leaked.
 */
#include "sim/cluster/requests/one_key.h"
#include "sim/sim_cluster.h"

#define ORIGIN 3u /* no primary, so that another machine issues the dots */

enum write { SIBLING, REPLACEMENT, DELETION };

static kvi_sim_alloc *allocator_at(unsigned place)
{
    return &sim->machines[machine_at[place]].env.alloc;
}

/* Lets all further allocations succeed, and returns true if one has failed. */
static bool disarm(kvi_sim_alloc *alloc)
{
    bool failed = alloc->calls > alloc->fail_at;

    kvi_sim_alloc_reset(alloc, KVI_SIM_ALLOC_NEVER, false);
    return failed;
}

static unsigned copies(const char *value)
{
    unsigned found = 0;

    for (uint32_t i = 0; i < answer.count; i++)
        found += kvi_slice_eq((kv_slice){answer.values[i].data, answer.values[i].len},
                              kvi_slice_of(value, strlen(value)));
    return found;
}

/* Writes over the value "old" while one allocation of a machine fails. Returns false if the machine
 * has made fewer allocations. */
static bool write_without_memory(kv *db, enum write write, unsigned place, size_t fail_at)
{
    const kv_op *op = write == SIBLING ? OP(.context = absent.context) : NULL;
    bool failed, applied;
    int err;

    OK(kv_put(db, KEY, "old", 3, OP(.flags = KV_OVERWRITE, .w = KV_ALL), NULL));
    kvi_sim_alloc_reset(allocator_at(place), fail_at, false);
    err = write == DELETION ? kv_delete(db, KEY, op, NULL) : kv_put(db, KEY, "new", 3, op, NULL);
    kv_sim_run(sim, SECOND / 20);
    failed = disarm(allocator_at(place));
    cr_assert(failed || err == KV_OK, "%s", kv_error_detail());
    kv_sim_run(sim, 5 * SECOND);
    (void)kv_get(db, KEY, OP(.r = KV_ALL), &answer);
    applied = write == DELETION ? answer.count == 0 : copies("new") > 0;
    cr_assert(err == KV_EUNCERTAIN || applied == (err == KV_OK),
              "write %d, place %u, allocation %zu: %s", write, place, fail_at, kv_strerror(err));
    cr_assert_eq(copies("old"), !applied || write == SIBLING);
    kv_sim_run(sim, SECOND / 20);
    (void)holders(db);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert(replicas[i].answer == KV_OK && replicas[i].version == replicas[0].version);
        cr_assert_eq(replicas[i].values, copies("old") + (applied && write != DELETION));
    }
    return failed;
}

static void fail_each_allocation(kv *db, enum write write)
{
    for (unsigned place = 0; place <= ORIGIN; place++) {
        size_t fail_at = 0;

        while (write_without_memory(db, write, place, fail_at))
            fail_at++;
        cr_assert_gt(fail_at, 0);
    }
    heal();
    for (unsigned place = 0; place < MACHINES; place++)
        cr_assert_eq(statistics_at(place).hints, 0);
}

ONE_KEY_TEST(no_memory, writes_with_siblings_take_effect_as_they_say)
{
    for (enum write write = SIBLING; write <= DELETION; write++)
        fail_each_allocation(at(ORIGIN), write);
}

ONE_KEY_TEST(no_memory, writes_with_timestamps_take_effect_as_they_say)
{
    const kv_policy policy = {.size = sizeof policy, .conflict = KV_LAST_WRITE_WINS};
    kv *stamped;

    OK(kv_space(at(ORIGIN), "stamped", &policy, &stamped));
    fail_each_allocation(stamped, REPLACEMENT);
    OK(kv_close(stamped));
}
