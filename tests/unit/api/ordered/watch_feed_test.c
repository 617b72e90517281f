/*
 * The feed of a large range in an ordered store: a watch that has had to list catches up, although
 * the writes go on.
 */
#include "api/ordered/ordered_watch.h"
#include "unit/api/watch_fixture.h"

#define KEYS    16000u
#define CHANGES (KEYS / 5) /* during each round */

/** Takes a round, and changes keys after its first event. Returns whether the round has listed. */
static bool take_round(kvt_store *t, kv_watch *w, unsigned events)
{
    const kvi_api_ordered_watch *side = w->side;
    kv_result r = KV_RESULT_INIT;
    bool lists;

    OK(kv_watch_next(w, 0, &r));
    lists = side->rounds.listing;
    kvt_put_numbered(t->db, 0, CHANGES, "steady");
    for (; r.event != KV_EVENT_CURRENT; events--)
        OK(kv_watch_next(w, 0, &r));
    cr_assert_eq(events, 0);
    kv_result_free(&r);
    return lists;
}

Test(api_watch_feed, the_changes_during_a_listing_cause_no_further_one)
{
    kvt_store t;
    kv_watch *w;

    kvt_store_start(&t, NULL);
    kvt_put_numbered(t.db, 0, KEYS, "v");
    w = kvt_watch(t.db, "k", KV_WATCH_PREFIX);
    cr_assert(take_round(&t, w, KEYS));
    kvt_put_numbered(t.db, 0, KEYS, "burst");
    cr_assert(take_round(&t, w, KEYS));
    for (unsigned i = 0; i < 2; i++)
        cr_assert(!take_round(&t, w, CHANGES), "a listing has caused the next one");
    kv_watch_close(w);
    kvt_store_end(&t);
}
