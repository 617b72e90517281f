/*
 * The member of a client fails, restarts or is cut off (cluster/channel/channel.h).
 */
#define SUITE serializable_failover
#define WORTH 4u

#include "sim/cluster/serializable/attended.h"

/** Returns a client that has its channel. The key "a" has the value "old". */
static kv *form_with_client(uint64_t seed)
{
    form(seed, 0);
    MUST(w, put_text(open_client(CLIENT), "a", "old", NULL));
    return w->db[CLIENT];
}

static void restart(unsigned machine)
{
    w->options.policy = &w->policy;
    MUST(w, kvt_operated_open(w, machine, 0));
}

static void submit_put(kv *db, const char *value, outcome *o)
{
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_PUT, .key = {"a", 1}, .value = {value, strlen(value)}};

    MUST(w, kv_submit(db, &q, note_outcome, o, NULL));
}

SEEDED_TEST(a_get_and_an_unsent_write_go_on_at_another_member)
{
    kv *db = form_with_client(seed);
    unsigned first = member_of(db);

    kvt_operated_crash(w, first);
    expect_text(db, "a", "old", NULL);
    restart(first);
    kvt_operated_settle(w, NODES, OPERATED_MACHINES);
    expect_text(db, "a", "old", NULL);
    kvt_operated_crash(w, member_of(db));
    kv_sim_run(w->sim, 10 * SECOND);
    MUST(w, put_text(db, "a", "new", NULL));
    kvt_operated_end(w);
}

SEEDED_TEST(snapshots_end_with_their_member_and_say_so)
{
    kv *db = form_with_client(seed);
    kv_op in_snapshot = KV_OP_INIT, in_txn = KV_OP_INIT;
    const kv_request commit = {.size = sizeof commit, .call = KV_REQUEST_COMMIT, .op = &in_txn};
    unsigned member = member_of(db);
    kv_snap *snap;
    kv_iter *it;
    kv *space;
    int err;

    MUST(w, kv_space(db, "editions", NULL, &space));
    MUST(w, kv_iter_open(space, NULL, &it));
    MUST(w, kv_snapshot(db, &snap));
    in_snapshot.snapshot = snap;
    MUST(w, kv_txn_new(db, &in_txn.txn));
    expect_text(db, "a", "old", &in_txn);
    MUST(w, put_text(db, "a", "lost", &in_txn));
    kvt_operated_crash(w, member);
    if (seed % 2)
        restart(member);
    FAILS(kv_get(db, "a", 1, &in_snapshot, NULL), KV_EUNAVAILABLE, "repeat");
    FAILS(kv_get(db, "b", 1, &in_txn, NULL), KV_EUNAVAILABLE, "repeat");
    FAILS(kv_txn_commit(in_txn.txn, NULL, NULL), KV_ECONFLICT, "again");
    FAILS(kv_submit(db, &commit, note_outcome, &(outcome){0}, NULL), KV_EINVAL, "has failed");
    while ((err = kv_iter_next(it, NULL)) == KV_OK)
        continue;
    FAILS(err, KV_EUNAVAILABLE, "repeat");
    MUST(w, kv_iter_renew(it, NULL));
    MUST(w, kv_iter_next(it, NULL));
    expect_text(db, "a", "old", &in_txn);
    MUST(w, put_text(db, "a", "new", &in_txn));
    MUST(w, kv_txn_commit(in_txn.txn, NULL, NULL));
    kv_txn_free(in_txn.txn);
    kv_snapshot_free(snap);
    kv_iter_close(it);
    MUST(w, kv_close(space));
    kvt_operated_end(w);
}

SEEDED_TEST(a_snapshot_outlives_a_partition_of_its_member_from_the_others)
{
    kv *db = form_with_client(seed);
    kv_op op = KV_OP_INIT;
    kv_snap *snap;

    MUST(w, kv_snapshot(db, &snap));
    op.snapshot = snap;
    kvt_cut_off(w->sim, member_of(db), NODES);
    kv_sim_run(w->sim, 30 * SECOND);
    expect_text(db, "a", "old", &op);
    expect_text(db, "a", "old", NULL);
    kv_snapshot_free(snap);
    kvt_operated_end(w);
}

/* The member has the first put when it stops, and passes it on when it wakes up. */
SEEDED_TEST(a_write_that_a_paused_member_holds_does_not_follow_a_later_one)
{
    kv *db = form_with_client(seed);
    unsigned member = member_of(db);
    outcome held = {0};

    kvt_cut_off(w->sim, member, NODES);
    submit_put(db, "held", &held);
    kv_sim_run(w->sim, 5 * MILLI);
    kv_sim_pause(w->sim, member, true);
    kvt_cut_link(w->sim, CLIENT, member, true);
    REQUIRE(w, await_outcome(&held) == KV_EUNCERTAIN, "the put has ended with %d", held.err);
    MUST(w, put_text(db, "a", "later", NULL));
    for (unsigned other = 0; other < NODES; other++)
        kvt_cut_link(w->sim, member, other, false);
    kv_sim_pause(w->sim, member, false);
    kv_sim_run(w->sim, 20 * SECOND);
    expect_text(w->db[member], "a", "later", NULL);
    kvt_operated_end(w);
}

SEEDED_TEST(an_addition_whose_answer_is_lost_counts_once)
{
    kv *db = form_with_client(seed);
    kv_result r = KV_RESULT_INIT;

    kv_sim_cut(w->sim, member_of(db), CLIENT, true);
    FAILS(kv_add(db, "n", 1, 1, NULL, NULL), KV_EUNCERTAIN, "may or may not");
    MUST(w, kv_add(db, "n", 1, 10, NULL, &r));
    REQUIRE(w, r.sum == 11, "the sum is %d", (int)r.sum);
    kv_result_free(&r);
    kvt_operated_end(w);
}

SEEDED_TEST(lost_doubled_and_late_messages_change_no_sum)
{
    const kv_sim_network bad = {.size = sizeof bad,
                                .loss_ppm = 50000,
                                .duplicate_ppm = 300000,
                                .slow_ppm = 200000,
                                .slow_ns = 200 * MILLI};
    kv *db = form_with_client(seed);
    kv_result r = KV_RESULT_INIT;

    MUST(w, kv_sim_set_network(w->sim, &bad));
    for (int i = 1; i <= 100; i++) {
        MUST(w, kv_add(db, "n", 1, 1, NULL, &r));
        REQUIRE(w, r.sum == i, "addition %d has the sum %d", i, (int)r.sum);
    }
    kv_result_free(&r);
    kvt_operated_end(w);
}

SEEDED_TEST(a_watch_reports_only_the_differences_after_a_failover)
{
    const kv_watch_options prefix = {
        .size = sizeof prefix, .flags = KV_WATCH_PREFIX, .key = {"a", 1}};
    kv *db = form_with_client(seed);
    unsigned member = member_of(db), other = (member + 1) % NODES, changes = 0;
    kv_result r = KV_RESULT_INIT;
    kv_watch *watch;

    MUST(w, put_text(db, "a1", "kept", NULL));
    MUST(w, kv_watch_open(db, &prefix, &watch));
    while (r.event != KV_EVENT_CURRENT)
        MUST(w, kv_watch_next(watch, 5000, &r));
    kvt_operated_crash(w, member);
    MUST(w, kv_delete(w->db[other], "a", 1, NULL, NULL));
    MUST(w, put_text(w->db[other], "a2", "new", NULL));
    while (kv_watch_next(watch, 5000, &r) == KV_OK) {
        bool is_new = kvi_slice_eq(r.key, kvi_slice_of_text("a2")) && r.count == 1;
        bool is_gone = kvi_slice_eq(r.key, kvi_slice_of_text("a")) && r.count == 0;

        REQUIRE(w, r.key.len == 0 || is_new || is_gone, "event %u of a wrong key", r.event);
        changes += r.key.len > 0;
    }
    REQUIRE(w, changes == 2, "the watch has reported %u changes: %s", changes, kv_error_detail());
    kv_result_free(&r);
    kv_watch_close(watch);
    kvt_operated_end(w);
}

static void restore_all(const char *backup)
{
    for (unsigned i = 0; i < NODES; i++) {
        kvt_operated_crash(w, i);
        MUST(w, kv_sim_restore(w->sim, i, backup, i));
    }
    w->options.policy = &w->policy;
    for (unsigned i = 0; i < NODES; i++)
        MUST(w, kvt_operated_open(w, i, KV_RESTORED));
    kv_sim_run(w->sim, 30 * SECOND);
}

/* A member creates the next keyspace in the first round, and the client in the second. */
SEEDED_TEST(the_handle_of_a_keyspace_that_a_restore_has_lost_reaches_no_other)
{
    kv *db = form_with_client(seed), *lost, *other;

    for (unsigned round = 0; round < 2; round++) {
        const char *backup = round ? "second" : "first";

        for (unsigned i = 0; i < NODES; i++)
            MUST(w, kv_checkpoint(w->db[i], backup));
        MUST(w, kv_space(db, round ? "lost again" : "lost", NULL, &lost));
        restore_all(backup);
        MUST(w, kv_space(round ? db : w->db[0], round ? "new again" : "new", NULL, &other));
        MUST(w, put_text(other, "k", "kept", NULL));
        FAILS(kv_get(lost, "k", 1, NULL, NULL), KV_ENOENT, "");
        FAILS(kv_delete_range(lost, NULL, NULL, NULL), KV_ENOENT, "");
        expect_text(other, "k", "kept", NULL);
        MUST(w, kv_close(other));
        MUST(w, kv_close(lost));
    }
    kvt_operated_end(w);
}

SEEDED_TEST(without_a_majority_calls_fail_and_recover)
{
    kv *db = form_with_client(seed);
    unsigned member = member_of(db);

    kvt_operated_crash(w, (member + 1) % NODES);
    kvt_operated_crash(w, (member + 2) % NODES);
    FAILS(kv_get(db, "a", 1, NULL, NULL), KV_EUNAVAILABLE, "reports");
    FAILS(put_text(db, "a", "refused", NULL), KV_EUNAVAILABLE, "reports");
    restart((member + 1) % NODES);
    kv_sim_run(w->sim, 10 * SECOND);
    expect_text(db, "a", "old", NULL);
    kvt_operated_end(w);
}
