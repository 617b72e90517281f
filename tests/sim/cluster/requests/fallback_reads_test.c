/*
 * A fallback replica that lacks a key does not count towards r, whichever call reads the key.
 * Otherwise the fallback replicas of a network partition would report that the key is absent.
 */
#define MACHINES 5
#define KEYS     40u

#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

static char names[KEYS][16];
static kv_slice keys[KEYS];

/** Separates machines 0 and 1 from the others. They are two replicas or fallbacks of every key. */
static void begin_partition(void)
{
    begin_cluster();
    for (unsigned i = 0; i < KEYS; i++) {
        keys[i] = kvi_slice_of(names[i], (size_t)snprintf(names[i], sizeof names[i], "{%u}", i));
        kvt_put(machines[0], names[i], "value");
    }
    kv_sim_run(sim, SECOND);
    for (unsigned i = 2; i < MACHINES; i++)
        kvt_cut_off(sim, i, 2);
    kv_sim_run(sim, 30 * SECOND);
}

static int iterate(kv_slice prefix, unsigned *found)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *it;
    int err;

    range.prefix = prefix;
    OK(kv_iter_open(machines[0], &range, &it));
    for (*found = 0; (err = kv_iter_next(it, NULL)) == KV_OK;)
        ++*found;
    kv_iter_close(it);
    return err;
}

Test(fallback_reads, no_call_takes_an_empty_fallback_replica_for_absence, .init = begin_partition,
     .fini = end_cluster)
{
    unsigned refused = 0, found;

    for (unsigned i = 0; i < KEYS; i++) {
        int err = kv_get(machines[0], keys[i].data, keys[i].len, NULL, NULL), code;
        kv_result r = KV_RESULT_INIT;

        cr_assert(err == KV_OK || err == KV_EUNAVAILABLE, "a get returns %s", kv_strerror(err));
        refused += err != KV_OK;
        (void)kv_get_many(machines[0], &keys[i], 1, NULL, &r, &code);
        cr_assert_eq(code, err, "kv_get_many() returns %s", kv_strerror(code));
        kv_result_free(&r);
        code = iterate(keys[i], &found);
        cr_assert(err ? code == err : code == KV_ENOTFOUND && found == 1,
                  "an iterator returns %s after %u keys", kv_strerror(code), found);
        code = kv_delete(machines[0], keys[i].data, keys[i].len, NULL, NULL);
        cr_assert_eq(code, err, "a delete, which reads first, returns %s", kv_strerror(code));
    }
    cr_assert(refused > KEYS / 4 && refused < KEYS, "%u", refused);
    cr_assert_eq(iterate(kvi_slice_of(NULL, 0), &found), KV_EUNAVAILABLE);
}
