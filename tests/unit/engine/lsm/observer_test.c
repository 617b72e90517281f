/*
 * Observers: which writes they see, and when.
 */
#include "engine/lsm/observer.h"

#include "unit/engine/lsm/fixture.h"

typedef struct witness {
    kvi_lsm_observer observer;
    uint64_t seq; /* of the last write that it has seen */
    bool leaves;
} witness;

static engine e;

static void setup(void)
{
    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

static void on_published(kvi_lsm_observer *self, const kvi_lsm_write *w)
{
    witness *me = KVI_CONTAINER_OF(self, witness, observer);

    cr_assert_eq(w->last_seq - w->count, me->seq, "a write was skipped or repeated");
    cr_assert_eq(kvi_lsm_last_seq(e.l), w->last_seq, "the write is not the newest readable one");
    me->seq = w->last_seq;
    if (me->leaves)
        kvi_lsm_observer_leave(self);
}

Test(lsm_observer, sees_each_write_while_it_is_registered, .init = setup, .fini = teardown)
{
    witness once = {.observer.published = on_published, .leaves = true};
    witness all = {.observer.published = on_published};

    engine_put(&e, 0, 0);
    once.seq = kvi_lsm_observer_add(e.l, &once.observer);
    all.seq = kvi_lsm_observer_add(e.l, &all.observer);
    cr_assert_eq(all.seq, 1);
    engine_put(&e, 1, 0);
    engine_delete(&e, 1);
    engine_delete_range(&e, 0, 5);
    kvi_lsm_observer_remove(e.l, &all.observer);
    engine_put(&e, 2, 0);
    cr_assert(once.seq == 2 && all.seq == 4);
}

Test(lsm_observer, sees_no_write_that_fails, .init = setup, .fini = teardown)
{
    witness all = {.observer.published = on_published};

    all.seq = kvi_lsm_observer_add(e.l, &all.observer);
    engine_fail(&e, KVI_SIM_CALL_WRITE, 0, KV_ENOSPC);
    cr_assert_eq(engine_try_put(&e, 0, 0), KV_ENOSPC);
    cr_assert(engine_failed(&e) && all.seq == 0);
    kvi_lsm_observer_remove(e.l, &all.observer);
}
