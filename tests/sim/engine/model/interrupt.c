/*
 * Interrupts a call that fixes a reader's state, as another thread could: just before or after the
 * call's first lock, one key is written several times, with flushes in between. The reader may get
 * any state between the call and its return, but it must keep that state.
 */
#include "sim/engine/model/impl.h"

#define WRITES_MAX 3u

void kvt_twin_at_lock(kvi_os_jitter *hook)
{
    kvt_twin *m = KVI_CONTAINER_OF(hook, kvt_twin, interruption.hook);
    kvt_interruption *i = &m->interruption;

    if (i->countdown == 0 || --i->countdown > 0)
        return;
    for (uint64_t left = 1 + kvt_twin_draw(m, WRITES_MAX); i->good && left > 0; left--)
        i->good = (kvt_twin_one_in(m, 2) || kvt_twin_flush(m, 0)) &&
                  kvt_twin_put_lasting(m, i->space, i->key);
}

/** Reads the key with the iterator, and finds the state from `first` on that has this value. */
static bool find_state(kvt_twin *m, kv_iter *it, uint64_t first, uint64_t *state)
{
    const kvt_interruption *i = &m->interruption;
    kvi_slice k = m->h.keys[i->key];
    kv_entry e = KV_ENTRY_INIT;

    if (!EXPECT(m, KV_OK, kv_iter_seek, it, k.data, k.len) ||
        !EXPECT(m, KV_OK, kv_iter_next, it, &e))
        return false;
    for (*state = first; *state <= m->h.writes; ++*state)
        if (kvt_value_is(kvi_slice_of(e.value.data, e.value.len),
                         kvt_history_get(&m->h, i->space, i->key, *state, 0),
                         kvt_history_slot(&m->h, i->space, i->key)))
            return true;
    return kvt_twin_fail(m, "an interrupted reader has no state of the time of its call");
}

/** Makes the interrupted call. The caller releases *it and range->snapshot, even on failure. */
static bool start_reader(kvt_twin *m, kv_range *range, kv_iter **it)
{
    kv *db = m->spaces[m->interruption.space];
    uint64_t way = kvt_twin_draw(m, 4);

    if (way < 2 && !EXPECT(m, KV_OK, kv_iter_open, db, NULL, it))
        return false;
    m->interruption.countdown = 1 + (unsigned)kvt_twin_draw(m, 2);
    if (way < 2)
        return EXPECT(m, KV_OK, kv_iter_renew, *it, way == 0 ? NULL : range);
    if (way == 2 && !EXPECT(m, KV_OK, kv_snapshot, db, &range->snapshot))
        return false;
    return EXPECT(m, KV_OK, kv_iter_open, db, range, it);
}

bool kvt_twin_interrupt(kvt_twin *m, uint64_t n)
{
    kvt_interruption *i = &m->interruption;
    uint64_t first = m->h.writes + 1, state = 0, again = 0;
    kv_range range = KV_RANGE_INIT;
    kv_iter *it = NULL;
    bool good;

    (void)n;
    i->space = kvt_twin_draw_space(m);
    i->key = kvt_twin_draw_short_key(m);
    i->good = kvt_twin_put_lasting(m, i->space, i->key);
    if (!i->good || m->h.writes != first) /* a store in memory is full */
        return i->good;
    good = start_reader(m, &range, &it);
    i->countdown = 0;
    good = good && i->good && find_state(m, it, first, &state) && kvt_twin_flush(m, 0) &&
           find_state(m, it, first, &again);
    kv_iter_close(it);
    kv_snapshot_free(range.snapshot);
    m->work += 20;
    return good && (state == again ||
                    kvt_twin_fail(m, "an interrupted reader went from state %llu to state %llu",
                                  (unsigned long long)state, (unsigned long long)again));
}
