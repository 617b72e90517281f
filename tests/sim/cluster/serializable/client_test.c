/*
 * The clients of a KV_SERIALIZABLE cluster: how they learn its mode, what their roles allow, what a
 * call costs, and what they may take of a member.
 */
#define SUITE serializable_client
#define WORTH 20u

#include "cluster/node/impl.h"
#include "sim/cluster/serializable/attended.h"

#define SMALL_MEMORY ((size_t)4 << 20)

/* --- the mode --------------------------------------------------------------------------------- */

static void first_batch(kv *db)
{
    const kv_range old = {.size = sizeof old, .from = {"b", 1}, .to = {"c", 1}};
    kv_batch *batch;

    MUST(w, kv_batch_new(db, &batch));
    MUST(w, kv_batch_put(batch, "{x}", 3, "1", 1, NULL));
    MUST(w, kv_batch_put(batch, "{y}", 3, "2", 1, NULL));
    MUST(w, kv_batch_delete_range(batch, &old));
    MUST(w, kv_batch_commit(batch, NULL, NULL));
    kv_batch_free(batch);
    expect_text(w->db[0], "{y}", "2", NULL);
    expect_text(w->db[0], "b", NULL, NULL);
}

static void first_iterator(kv *db)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    MUST(w, kv_iter_open(db, NULL, &it));
    MUST(w, kv_iter_seek(it, "b", 1));
    MUST(w, kv_iter_prev(it, &e));
    REQUIRE(w, kvi_slice_eq(e.key, kvi_slice_of_text("a")), "another key comes before b");
    kv_iter_close(it);
}

static void first_transaction(kv *db)
{
    kv_op op = KV_OP_INIT;

    MUST(w, kv_txn_new(db, &op.txn));
    expect_text(db, "a", "1", &op);
    MUST(w, put_text(db, "c", "3", &op));
    MUST(w, kv_txn_commit(op.txn, NULL, NULL));
    kv_txn_free(op.txn);
    expect_text(w->db[0], "c", "3", NULL);
}

static void first_requests(kv *db)
{
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_PUT, .key = {"d", 1}};
    outcome outcomes[10] = {0};

    for (unsigned i = 0; i < 10; i++) {
        q.value = (kv_slice){&"0123456789"[i], 1};
        MUST(w, kv_submit(db, &q, note_outcome, &outcomes[i], NULL));
    }
    expect_text(db, "d", "9", NULL);
    for (unsigned i = 0; i < 10; i++)
        MUST(w, await_outcome(&outcomes[i]));
}

static void first_watch(kv *db)
{
    kv_result r = KV_RESULT_INIT;
    kv_watch *watch;

    MUST(w,
         kv_watch_open(db, &(kv_watch_options){.size = sizeof(kv_watch_options), .key = {"a", 1}},
                       &watch));
    MUST(w, kv_watch_next(watch, 5000, &r));
    REQUIRE(w, kvi_slice_eq(r.key, kvi_slice_of_text("a")), "the watch has event %u", r.event);
    kv_result_free(&r);
    kv_watch_close(watch);
}

static void first_keyspace(kv *db)
{
    unsigned edition;

    (void)db;
    MUST(w, kvt_operated_read(w, CLIENT, &edition));
    REQUIRE(w, edition == w->edition, "the client has edition %u", edition);
}

static void first_update(kv *db)
{
    kv_result r = KV_RESULT_INIT;

    MUST(w, kv_get(w->db[0], "b", 1, NULL, &r));
    MUST(w, put_text(db, "b", "3", &(kv_op){.size = sizeof(kv_op), .context = r.context}));
    kv_result_free(&r);
}

static void first_addition(kv *db)
{
    MUST(w, kv_add(db, "n", 1, 1, NULL, NULL));
}

static void first_get(kv *db)
{
    expect_text(db, "a", "1", NULL);
}

static void first_explanation(kv *db)
{
    size_t count = 0;

    FAILS(kv_explain(db, "a", 1, NULL, NULL, &count), KV_ENOTSUP, "KV_SERIALIZABLE");
}

static void first_quorum(kv *db)
{
    FAILS(kv_get(db, "a", 1, &(kv_op){.size = sizeof(kv_op), .r = 1}, NULL), KV_EINVAL, "");
}

SEEDED_TEST(any_call_may_come_before_the_client_knows_the_mode)
{
    static void (*const calls[])(kv *) = {first_batch,       first_iterator, first_transaction,
                                          first_requests,    first_watch,    first_keyspace,
                                          first_explanation, first_quorum,   first_update,
                                          first_addition,    first_get};

    form(seed, 0);
    MUST(w, put_text(w->db[0], "a", "1", NULL));
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        kv *db = open_client(CLIENT);

        REQUIRE(w, db->store->client_state.mode == KVI_API_MODE_UNKNOWN, "it knows the mode");
        calls[i](db);
        kvt_operated_close(w, CLIENT);
        MUST(w, put_text(w->db[0], "b", "2", NULL));
    }
    kvt_operated_end(w);
}

static void prepare_in_callback(void *user, uint64_t ticket, int err, const kv_result *result)
{
    const kv_range bounded = {.size = sizeof bounded, .from = {"a", 1}};
    kv_txn *txn;
    kv_iter *it;

    FAILS(kv_txn_new(w->db[CLIENT], &txn), KV_EUNAVAILABLE, "kv_options.policy");
    FAILS(kv_iter_open(w->db[CLIENT], &bounded, &it), KV_EUNAVAILABLE, "kv_options.policy");
    note_outcome(user, ticket, err, result);
}

SEEDED_TEST(a_callback_does_not_wait_for_the_mode)
{
    const kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = {"a", 1}};
    outcome o = {0};

    form(seed, 0);
    kvt_cut_off(w->sim, CLIENT, NODES);
    MUST(w, kv_submit(open_client(CLIENT), &q, prepare_in_callback, &o, NULL));
    REQUIRE(w, await_outcome(&o) == KV_EUNAVAILABLE, "the get has ended with %d", o.err);
    kvt_operated_end(w);
}

SEEDED_TEST(a_client_that_is_told_another_policy_says_so)
{
    const kv_policy other = {.size = sizeof other, .mode = KV_SERIALIZABLE, .ttl_ms = 1000};

    form(seed, 0);
    w->options.policy = &other;
    FAILS(put_text(open_client(CLIENT), "a", "1", NULL), KV_EINVAL, "without kv_options.policy");
    expect_text(w->db[0], "a", NULL, NULL);
    kvt_operated_end(w);
}

/* --- roles ------------------------------------------------------------------------------------ */

static int write_in_transaction(kv *db)
{
    kv_op op = KV_OP_INIT;
    int err;

    MUST(w, kv_txn_new(db, &op.txn));
    expect_text(db, "a", "1", &op);
    MUST(w, put_text(db, "a", "1", &op));
    err = kv_txn_commit(op.txn, NULL, NULL);
    kv_txn_free(op.txn);
    return err;
}

static void use_role(kv *db, int role)
{
    int writes = role <= KV_ROLE_WRITER ? KV_OK : KV_EACCES;
    int drops = role <= KV_ROLE_ADMIN ? KV_OK : KV_EACCES;
    const kv_range some = {.size = sizeof some, .prefix = {"x", 1}};
    kv *space = NULL;

    first_keyspace(db);
    first_watch(db);
    REQUIRE(w, put_text(db, "a", "1", NULL) == writes, "%s", kv_error_detail());
    REQUIRE(w, kv_add(db, "n", 1, 1, NULL, NULL) == writes, "%s", kv_error_detail());
    REQUIRE(w, kv_delete_range(db, &some, NULL, NULL) == writes, "%s", kv_error_detail());
    REQUIRE(w, write_in_transaction(db) == writes, "%s", kv_error_detail());
    REQUIRE(w, kv_space(db, "new", NULL, &space) == writes, "%s", kv_error_detail());
    MUST(w, kv_close(space));
    MUST(w, kv_space(w->db[0], "new", NULL, &space));
    MUST(w, kv_close(space));
    REQUIRE(w, kv_space_drop(db, "new") == drops, "%s", kv_error_detail());
    if (drops != KV_OK)
        MUST(w, kv_space_drop(w->db[0], "new"));
}

static uint64_t denied_messages(void)
{
    uint64_t count = 0;

    kv_sim_run(w->sim, SECOND); /* nodes publish their statistics at intervals */
    for (unsigned i = 0; i < NODES; i++)
        count += kvt_operated_stats(w, i).received_denied;
    return count;
}

SEEDED_TEST(the_member_checks_the_role_whatever_the_client_believes)
{
    form(seed, 0);
    MUST(w, put_text(w->db[0], "a", "1", NULL));
    for (int role = KV_ROLE_ADMIN; role <= KV_ROLE_READER; role++) {
        uint64_t denied = denied_messages();

        MUST(w, kv_sim_set_role(w->sim, CLIENT, role));
        use_role(open_client(CLIENT), role);
        REQUIRE(w, denied_messages() == denied, "the client has sent what its role forbids");
        channel_of(w->db[CLIENT])->service->cluster->role = KV_ROLE_ADMIN;
        use_role(w->db[CLIENT], role);
        REQUIRE(w, (denied_messages() > denied) == (role != KV_ROLE_ADMIN), "role %d", role);
        kvt_operated_close(w, CLIENT);
    }
    kvt_operated_end(w);
}

/* --- costs ------------------------------------------------------------------------------------ */

static unsigned count_entries(kv *db, const kv_range *range)
{
    unsigned count = 0;
    kv_iter *it;

    MUST(w, kv_iter_open(db, range, &it));
    while (kv_iter_next(it, NULL) == KV_OK)
        count++;
    kv_iter_close(it);
    return count;
}

SEEDED_TEST(a_get_a_put_and_a_short_scan_are_one_call_each)
{
    const kv_range few = {.size = sizeof few, .to = {"\x0a", 1}};
    uint64_t before;
    kv *db, *space;

    form(seed, 0);
    db = open_client(CLIENT);
    MUST(w, kv_space(db, "editions", NULL, &space));
    before = channel_of(db)->last_id;
    MUST(w, put_text(db, "a", "1", NULL));
    expect_text(db, "a", "1", NULL);
    REQUIRE(w, count_entries(space, &few) == 10, "%s", kv_error_detail());
    REQUIRE(w, server_at(member_of(db))->snapshots == 0, "a finished scan keeps its snapshot");
    kv_sim_run(w->sim, 2 * SECOND);
    REQUIRE(w, channel_of(db)->last_id - before == 3, "they took %u calls",
            (unsigned)(channel_of(db)->last_id - before));
    MUST(w, kv_close(space));
    kvt_operated_end(w);
}

SEEDED_TEST(an_iterator_that_is_closed_before_the_next_step_costs_no_call)
{
    uint64_t before;
    kv_iter *it;
    kv *db;

    form(seed, 0);
    db = open_client(CLIENT);
    MUST(w, put_text(db, "a", "1", NULL));
    before = channel_of(db)->last_id;
    for (unsigned i = 0; i < 100; i++) {
        MUST(w, kv_iter_open(db, NULL, &it));
        kv_iter_close(it);
    }
    expect_text(db, "a", "1", NULL);
    REQUIRE(w, channel_of(db)->last_id == before + 1, "closed iterators have asked the member");
    kvt_operated_end(w);
}

/* --- limits ----------------------------------------------------------------------------------- */

/** Takes snapshots until the member refuses one. Returns their number. */
static unsigned take_all_snapshots(kv *db, kv_snap **snaps, const char *reason)
{
    unsigned count = 0;

    while (count <= KVI_API_CLIENT_SNAPSHOTS_MAX && kv_snapshot(db, &snaps[count]) == KV_OK)
        count++;
    FAILS(kv_snapshot(db, &snaps[count]), KV_EBUSY, reason);
    return count;
}

static void hold_snapshots(size_t memory, unsigned limit, const char *reason)
{
    static kv_snap *snaps[KVI_API_CLIENT_SNAPSHOTS_MAX + 2];
    kv_op op = KV_OP_INIT;
    unsigned count;
    kv *db;

    form(1, memory);
    db = open_client(CLIENT);
    MUST(w, put_text(db, "a", "old", NULL));
    count = take_all_snapshots(db, snaps, reason);
    REQUIRE(w, count == limit, "the member keeps %u snapshots", count);
    MUST(w, put_text(db, "a", "new", NULL));
    expect_text(db, "a", "new", NULL);
    op.snapshot = snaps[0];
    expect_text(db, "a", "old", &op);
    kv_snapshot_free(snaps[0]);
    MUST(w, kv_snapshot(db, &snaps[0]));
    while (count > 0)
        kv_snapshot_free(snaps[--count]);
    kv_sim_run(w->sim, 2 * SECOND);
    REQUIRE(w, server_at(member_of(db))->snapshots == 0, "an idle client has not released them");
    kvt_operated_end(w);
}

Test(SUITE, a_client_has_a_fixed_number_of_snapshots)
{
    hold_snapshots(8 * SMALL_MEMORY, KVI_API_CLIENT_SNAPSHOTS_MAX, "fixed limit");
}

Test(SUITE, the_snapshots_of_all_clients_fit_the_budget_of_the_member)
{
    hold_snapshots(SMALL_MEMORY, SMALL_MEMORY / KVI_API_SNAPSHOT_SHARE, "kv_options.memory");
}

/** A client uses the member that answers it first, which need not be its seed. */
static void open_client_of(unsigned machine, unsigned member)
{
    for (unsigned tries = 0; tries < 100; tries++) {
        MUST(w, put_text(open_client(machine), "a", "1", NULL));
        if (member_of(w->db[machine]) == member)
            return;
        kvt_operated_close(w, machine);
    }
    REQUIRE(w, false, "no client uses member %u", member);
}

/* An idle channel may exceed the limit by one call. */
SEEDED_TEST(the_calls_of_many_clients_wait_within_the_budget_of_the_member)
{
    enum { PUTS = 7, CLIENTS = OPERATED_MACHINES - NODES, LEN = 60 << 10 };
    static const uint8_t bytes[LEN];
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_PUT, .key = {"a", 1}, .value = {bytes, LEN}};
    outcome outcomes[PUTS * CLIENTS] = {0};
    size_t most = 0;

    form(seed, SMALL_MEMORY);
    w->options.seed_count = 1;
    for (unsigned i = 0; i < CLIENTS; i++)
        open_client_of(CLIENT + i, 0);
    for (unsigned i = 0; i < PUTS * CLIENTS; i++)
        MUST(w, kv_submit(w->db[CLIENT + i % CLIENTS], &q, note_outcome, &outcomes[i], NULL));
    for (unsigned i = 0; i < PUTS * CLIENTS; i++) {
        for (unsigned steps = 0; !outcomes[i].ended && steps < 100000; steps++) {
            kv_sim_run(w->sim, MILLI / 4);
            most = kvi_max_size(most, server_at(0)->channels.bytes);
        }
        MUST(w, await_outcome(&outcomes[i]));
    }
    REQUIRE(w, most > SMALL_MEMORY / 16 && most <= SMALL_MEMORY / 8 + 2 * LEN,
            "the calls took %zu bytes", most);
    kvt_operated_end(w);
}

/* --- short lives ------------------------------------------------------------------------------ */

static uint64_t keys_in_copy(unsigned machine)
{
    static const uint8_t from[] = {KVI_KEYSPACE_SERIAL}, to[] = {KVI_KEYSPACE_SERIAL + 1};
    kvi_lsm *lsm = w->db[machine]->store->lsm;
    uint64_t count = 0;
    kvi_lsm_snapshot now;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;

    kvi_lsm_snapshot_take(lsm, &now);
    MUST(w, kvi_lsm_iter_open(lsm, &(kvi_lsm_bounds){{from, 1}, {to, 1}}, now.seq, &it));
    while (kvi_lsm_iter_next(it, &e) == KV_OK)
        count++;
    kvi_lsm_iter_close(it);
    kvi_lsm_snapshot_drop_brief(lsm, &now);
    return count;
}

/** Has a client leave a snapshot and a watch at its member. Every other one then vanishes. */
static void live_shortly(unsigned life)
{
    const kv_watch_options lives = {.size = sizeof lives, .key = {"lives", 5}};
    kv *db = open_client(CLIENT);
    kv_result r = KV_RESULT_INIT;
    kv_watch *watch;
    kv_snap *snap;

    MUST(w, kv_add(db, "lives", 5, 1, NULL, &r));
    REQUIRE(w, r.sum == life, "life %u has the sum %d", life, (int)r.sum);
    MUST(w, kv_snapshot(db, &snap));
    MUST(w, kv_watch_open(db, &lives, &watch));
    MUST(w, kv_watch_next(watch, 5000, &r));
    kv_result_free(&r);
    if (life % 2 == 0)
        kvt_cut_off(w->sim, CLIENT, NODES);
    kv_watch_close(watch);
    kv_snapshot_free(snap);
    kvt_operated_close(w, CLIENT);
    kv_sim_heal(w->sim);
}

Test(SUITE, ten_thousand_short_clients_leave_nothing_at_the_members)
{
    uint64_t keys;

    form(1, 0);
    MUST(w, kv_add(w->db[0], "lives", 5, 0, NULL, NULL));
    keys = keys_in_copy(0);
    for (unsigned life = 1; life <= 10000; life++)
        live_shortly(life);
    REQUIRE(w, keys_in_copy(0) == keys, "the clients have left keys");
    kv_sim_run(w->sim, KVI_CLIENT_SESSION_TIMEOUT_NS + 30 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        const kvi_api_server *server = server_at(i);

        REQUIRE(w, kvi_map_count(&server->channels.channels) == 0, "m%u has channels", i);
        REQUIRE(w, server->channels.bytes == 0 && server->snapshots == 0, "m%u has calls", i);
        REQUIRE(w, kvi_list_empty(&server->quiet) && kvi_list_empty(&server->told), "watches");
        REQUIRE(w, w->db[i]->store->node->peers.client_count == 0, "m%u has sessions", i);
    }
    kvt_operated_end(w);
}
