/*
 * One gossip instance hears false records of itself, and records of other sessions of its node
 * (gossip.h, 3 and 7).
 */
#include "recorder.h"

/* A false record could use up all incarnations. */
Test(gossip, bounds_incarnation_leaps)
{
    recorder r;

    recorder_init(&r);
    tell(&r, 2, record(1, UINT32_MAX - 1, KVI_GOSSIP_DEAD));
    tell(&r, 2, record(1, 5 + 65537, KVI_GOSSIP_DEAD));
    cr_assert_eq(r.persist, 0);
    tell(&r, 2, record(1, 5 + 65536, KVI_GOSSIP_DEAD));
    cr_assert_eq(r.persist, 5 + 65538);
    recorder_deinit(&r);
}

static void announce_session(recorder *r, uint64_t session_id, uint32_t incarnation)
{
    kvi_gossip_record other = record(1, incarnation, KVI_GOSSIP_ALIVE);

    other.session_id = session_id;
    r->claimed = r->persist = 0;
    tell(r, 2, other);
}

Test(gossip, of_two_directories_with_one_identity_the_later_stops)
{
    recorder r;

    recorder_init(&r);
    announce_session(&r, 7, 4);
    cr_assert(r.claimed == 0 && r.persist == 0, "an opening before this one");
    announce_session(&r, 7, 6);
    cr_assert(r.claimed == 7 && r.stop && r.persist == 0, "it was there first, and is not refuted");
    announce_session(&r, 77, 5);
    cr_assert(r.claimed == 77 && !r.stop && r.persist == 6);
    kvi_gossip_persisted(r.g, 6);
    announce_session(&r, 78, 9);
    cr_assert(r.claimed == 78 && !r.stop && r.persist == 10, "a copy that was opened often");
    recorder_deinit(&r);
}

Test(gossip, earlier_session_with_an_odd_incarnation_must_prove_that_it_runs)
{
    recorder r;

    recorder_init(&r);
    for (uint32_t incarnation = 7; incarnation < 19; incarnation += 4) {
        announce_session(&r, 7, incarnation);
        cr_assert(r.claimed == 0 && kvi_gossip_incarnation(r.g) == incarnation + 2);
    }
    announce_session(&r, 7, 19);
    cr_assert(r.claimed == 7 && r.stop && r.persist == 0);
    recorder_deinit(&r);
}

Test(gossip, later_session_that_has_ended_is_refuted_but_not_reported)
{
    kvi_gossip_record dead = record(1, 5, KVI_GOSSIP_DEAD), here = record(1, 7, KVI_GOSSIP_ALIVE);
    recorder r;

    recorder_init(&r);
    dead.session_id = here.session_id = 77;
    here.address = kvi_slice_of("me", 2);
    tell(&r, 2, dead);
    cr_assert(r.claimed == 0 && r.persist == 7);
    tell(&r, 2, here);
    cr_assert(r.claimed == 0 && r.persist == 9);
    recorder_deinit(&r);
}

Test(gossip, others_keep_the_first_session)
{
    kvi_gossip_record first = record(3, 4, KVI_GOSSIP_ALIVE), copy = first;
    recorder r;

    copy.session_id = 40;
    recorder_init(&r);
    tell(&r, 2, copy);
    cr_assert_eq(kvi_gossip_session_id(r.g, 3), 40);
    tell(&r, 2, first);
    cr_assert_eq(kvi_gossip_session_id(r.g, 3), 31);
    tell(&r, 2, copy);
    cr_assert_eq(kvi_gossip_session_id(r.g, 3), 31);
    copy.incarnation++;
    tell(&r, 2, copy);
    cr_assert_eq(kvi_gossip_session_id(r.g, 3), 40, "the next opening");
    recorder_deinit(&r);
}

Test(gossip, refutes_a_suspicion_at_once)
{
    recorder r;

    recorder_init(&r);
    tell(&r, 2, record(1, 4, KVI_GOSSIP_DEAD));
    cr_assert_eq(r.persist, 0, "an older incarnation was meant");
    tell(&r, 2, record(1, 7, KVI_GOSSIP_SUSPECT));
    cr_assert(r.persist == 9 && kvi_gossip_incarnation(r.g) == 9);
    r.persist = 0;
    tell(&r, 2, record(1, 7, KVI_GOSSIP_DEAD));
    cr_assert_eq(r.persist, 0, "asked twice");
    cr_assert(kvi_gossip_deadline(r.g) <= r.now);
    r.sent_count = 0;
    kvi_gossip_tick(r.g, r.now, &r.port);
    cr_assert_not_null(find_sent(&r, KVI_GOSSIP_TELL, 2));
    cr_assert_eq(r.sent[0].m.sender.incarnation, 9);
    recorder_deinit(&r);
}

Test(gossip, refutes_a_copy_once_that_is_durable_or_overdue)
{
    recorder r;

    recorder_init(&r);
    announce_session(&r, 77, 6);
    cr_assert(r.persist == 8 && kvi_gossip_incarnation(r.g) == 5, "told before it was durable");
    announce_session(&r, 77, 6);
    cr_assert_eq(r.persist, 0, "asked twice");
    kvi_gossip_persisted(r.g, 9);
    cr_assert_eq(kvi_gossip_incarnation(r.g), 5, "not asked for");
    kvi_gossip_persisted(r.g, 8);
    cr_assert(kvi_gossip_incarnation(r.g) == 8 && kvi_gossip_deadline(r.g) <= r.now);
    announce_session(&r, 77, 9);
    cr_assert(r.persist == 10 && kvi_gossip_incarnation(r.g) == 8);
    r.now += KVI_GOSSIP_PERIOD_NS;
    announce_session(&r, 77, 9);
    cr_assert(r.persist == 11 && kvi_gossip_incarnation(r.g) == 11);
    recorder_deinit(&r);
}
