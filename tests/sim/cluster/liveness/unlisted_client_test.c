/*
 * A client that does not listen. A node reaches it only after it has sent to that node
 * (sim/sim_net.h, 7), so no call may depend on the answer of a node that was not asked.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "cluster/wire/envelope.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/awaited.h"
#include "support/check.h"
#include "system/base/error.h"

#define NODES  6u
#define CLIENT NODES
#define SECOND UINT64_C(1000000000)

static const char *const seeds[] = {"m5"};
static kv_sim *sim;
static kv *db[NODES + 1];

static int open_at(unsigned machine, uint32_t flags)
{
    static const char *const first[] = {"m0"};
    kv_options o = KV_OPTIONS_INIT;

    o.flags = flags;
    o.listen = flags & KV_CLIENT ? NULL : "here";
    o.start = machine == 0 && !flags ? KV_CREATE : KV_JOIN;
    o.seeds = flags ? seeds : first;
    o.seed_count = 1;
    return kv_sim_open(sim, machine, &o, &db[machine]);
}

static void begin(void)
{
    memset(db, 0, sizeof db);
    sim = kvt_sim_new(1, NODES + 1, 0);
}

static void open_nodes(void)
{
    for (unsigned i = 0; i < NODES; i++)
        OK(open_at(i, 0));
    kv_sim_run(sim, 10 * SECOND);
}

static void end(void)
{
    kvt_sim_end(sim, db, NODES + 1);
}

static size_t members_at(unsigned machine)
{
    size_t count = 0;

    OK(kv_members(db[machine], NULL, &count));
    return count;
}

/* Opens a new client, which has connected to its seed only. */
static kv *fresh_client(void)
{
    static unsigned count;
    char address[16];

    if (db[CLIENT]) {
        OK(kv_close(db[CLIENT]));
        OK(kv_sim_wipe(sim, CLIENT));
    }
    (void)snprintf(address, sizeof address, "c%u", ++count); /* no late answer can reach it */
    OK(kv_sim_move(sim, CLIENT, address));
    OK(open_at(CLIENT, KV_CLIENT));
    return db[CLIENT];
}

static void use_keyspace(const char *name, const kv_policy *policy)
{
    kv_result result = KV_RESULT_INIT;
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *it;
    kv *space;

    for (char key = 'a'; key < 'k'; key++) {
        OK(kv_space(fresh_client(), name, policy, &space));
        OK(kv_put(space, &key, 1, "value", 5, NULL, NULL));
        OK(kv_get(space, &key, 1, NULL, &result));
        kv_result_free(&result);
        OK(kv_close(space));
    }
    OK(kv_space(fresh_client(), name, policy, &space));
    OK(kv_delete(space, "a", 1, NULL, NULL));
    OK(kv_iter_open(space, NULL, &it));
    for (unsigned i = 0; i < 9; i++)
        OK(kv_iter_next(it, &entry));
    cr_assert_eq(kv_iter_next(it, &entry), KV_ENOTFOUND);
    kv_iter_close(it);
    OK(kv_close(space));
    OK(kv_space_drop(fresh_client(), name));
}

/* Counts the messages of the client by their kinds. */
static void count_kinds(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    unsigned *sent = user;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)to;
    if (from != CLIENT)
        return;
    OK(kvi_wire_open(envelope, &header, &reader));
    while (kvi_wire_next(&reader, &m) == KV_OK)
        sent[m.kind]++;
}

Test(unlisted_client, is_answered_only_by_nodes_that_it_has_asked, .init = begin, .fini = end)
{
    kv_policy policy = KV_POLICY_INIT;

    open_nodes();
    use_keyspace("plain", &policy);
    policy.conflict = KV_LAST_WRITE_WINS;
    use_keyspace("last-write-wins", &policy);
    policy = (kv_policy)KV_POLICY_INIT;
    policy.mode = KV_STRONG;
    use_keyspace("strong", &policy);
    cr_assert_eq(sim->net.unconnected, 0);
    cr_assert_eq(members_at(0), NODES);
}

Test(unlisted_client, waits_until_it_knows_the_cluster, .init = begin, .fini = end)
{
    kv_op op = KV_OP_INIT;
    kv_member members[NODES];
    uint64_t begun = kv_sim_now(sim);

    op.timeout_ms = 2000;
    FAILS(kv_wait_cluster(fresh_client(), &op), KV_EUNAVAILABLE, "seed");
    cr_assert_geq(kv_sim_now(sim) - begun, 19 * SECOND / 10);
    cr_assert_leq(kv_sim_now(sim) - begun, 3 * SECOND);
    open_nodes();
    OK(kv_wait_cluster(db[CLIENT], NULL));
    cr_assert_eq(members_at(CLIENT), NODES, "it has not joined the forming cluster");

    begun = kv_sim_now(sim);
    OK(kv_wait_cluster(fresh_client(), NULL));
    cr_assert_eq(kvt_members(db[CLIENT], members, NODES), NODES);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(members[i].state, KV_MEMBER_ALIVE);
    cr_assert_leq(kv_sim_now(sim) - begun, SECOND / 2);
    OK(kv_wait_cluster(db[1], NULL));
}

/* Its seed is a port forward, so no member has that address. */
Test(unlisted_client, from_a_disk_names_a_wrong_key, .init = begin, .fini = end)
{
    static const char *const forward[] = {"forward"};
    kv_options o = KV_OPTIONS_INIT;

    open_nodes();
    OK(kv_put(fresh_client(), "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(db[CLIENT]));
    for (unsigned i = 0; i < NODES; i++)
        kv_sim_cut(sim, CLIENT, i, 1);
    o.flags = KV_CLIENT;
    o.seeds = forward;
    o.seed_count = 1;
    OK(kv_sim_open(sim, CLIENT, &o, &db[CLIENT]));
    OK(kv_connect_failed(sim->net.endpoints[CLIENT].inbox, "forward", KV_EACCES, "another key"));
    FAILS(kv_wait_cluster(db[CLIENT], NULL), KV_EUNAVAILABLE, "with \"forward\": another key");
    kv_sim_heal(sim);
    OK(kv_wait_cluster(db[CLIENT], NULL));
}

Test(unlisted_client, goes_on_after_all_nodes_have_restarted, .init = begin, .fini = end)
{
    kv_result result = KV_RESULT_INIT;

    open_nodes();
    OK(kv_put(fresh_client(), "key", 3, "value", 5, NULL, NULL));
    for (unsigned i = 0; i < NODES; i++)
        OK(kv_sim_crash(sim, i, KV_SIM_POWER_LOSS));
    open_nodes();
    OK(kv_get(db[CLIENT], "key", 3, NULL, &result));
    kv_result_free(&result);
    OK(kv_close(db[CLIENT]));
    OK(open_at(CLIENT, KV_CLIENT)); /* from its disk */
    OK(kv_get(db[CLIENT], "key", 3, NULL, &result));
    kv_result_free(&result);
}

/* Each try loses the request or its answer, at another moment. The client must connect again, and
 * the node must answer to the new name. */
Test(unlisted_client, a_put_outlasts_the_end_of_its_connections, .init = begin, .fini = end)
{
    kv_result result = KV_RESULT_INIT;
    kv_request put = KV_REQUEST_INIT;

    open_nodes();
    OK(kv_put(fresh_client(), "key", 3, "value", 5, NULL, NULL));
    put.call = KV_REQUEST_PUT;
    for (uint8_t i = 0; i < 40; i++) {
        int err = KV_ECANCELED;

        put.key = put.value = (kv_slice){&i, 1};
        OK(kv_submit(db[CLIENT], &put, kvt_keep_code, &err, NULL));
        kv_sim_run(sim, i * SECOND / 10000);
        for (unsigned node = 0; node < NODES; node++)
            kv_sim_cut(sim, i % 2 ? node : CLIENT, i % 2 ? CLIENT : node, 1);
        kv_sim_run(sim, SECOND / 50);
        kv_sim_heal(sim);
        kv_sim_run(sim, 3 * SECOND);
        cr_assert_eq(err, KV_OK, "put %u: %s", i, kv_strerror(err));
        OK(kv_get(db[CLIENT], &i, 1, NULL, &result));
        cr_assert_eq(result.count, 1);
        kv_result_free(&result);
    }
    cr_assert_gt(sim->net.opened, NODES + 20, "too few connections have ended");
}

Test(unlisted_client, never_asks_to_join, .init = begin, .fini = end)
{
    static unsigned sent[KVI_WIRE_KINDS]; /* the tap outlives a failed test */

    kvi_sim_net_tap(&sim->net, count_kinds, sent);
    (void)fresh_client(); /* no seed answers yet */
    kv_sim_run(sim, 3 * SECOND);
    cr_assert_eq(sent[KVI_WIRE_JOIN], 0, "the client has asked to join");
    open_nodes();
    OK(kv_put(db[CLIENT], "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(db[CLIENT]));
    for (unsigned i = 0; i < NODES; i++)
        kv_sim_cut(sim, i, CLIENT, 1);
    OK(open_at(CLIENT, KV_CLIENT)); /* no member answers, so it searches its cluster */
    kv_sim_run(sim, 10 * SECOND);
    kvi_sim_net_tap(&sim->net, NULL, NULL);
    cr_assert_gt(sent[KVI_WIRE_SESSION], 0);
    cr_assert_eq(sent[KVI_WIRE_JOIN], 0, "the client has asked to join");
}

Test(unlisted_client, is_not_opened_on_the_store_of_a_member, .init = begin, .fini = end)
{
    open_nodes();
    OK(kv_put(db[1], "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(db[1]));
    FAILS(open_at(1, KV_CLIENT), KV_EINVAL, "is that of a member");
    OK(open_at(1, 0));
    OK(kv_put(db[1], "key", 3, "other", 5, NULL, NULL));
    cr_assert_eq(members_at(1), NODES);
}

Test(unlisted_client, learns_that_a_member_which_it_suspects_is_dead, .init = begin, .fini = end)
{
    kv_member members[3];
    unsigned dead = 0;

    OK(open_at(0, 0));
    OK(open_at(1, 0));
    OK(open_at(NODES - 1, 0));
    kv_sim_run(sim, 10 * SECOND);
    OK(kv_put(fresh_client(), "key", 3, "value", 5, NULL, NULL));
    kv_sim_run(sim, 5 * SECOND);
    OK(kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS));
    db[1] = NULL;
    for (unsigned i = 0; i < 240; i++) { /* the client asks the dead member again and again */
        (void)kv_put(db[CLIENT], "key", 3, "value", 5, NULL, NULL);
        kv_sim_run(sim, SECOND / 4);
    }
    (void)kvt_members(db[CLIENT], members, 3);
    for (unsigned i = 0; i < 3; i++)
        dead += members[i].state == KV_MEMBER_DEAD;
    cr_assert_eq(dead, 1);
}

/* Each restart changes the list of members, so the other nodes have to send it again. */
Test(unlisted_client, suspects_no_member_whose_list_waits_in_a_queue, .init = begin, .fini = end)
{
    const kvi_sim_link_shape narrow = {.rate = 100000};
    kv_member members[NODES];

    open_nodes();
    (void)fresh_client();
    kv_sim_run(sim, 5 * SECOND);
    OK(kvi_sim_links_shape(&sim->net.links, &narrow));
    for (unsigned i = 1; i < NODES; i++)
        (void)kvi_sim_links_pass(&sim->net.links, i, CLIENT, 20 * narrow.rate, false,
                                 sim->world.now_ns, 0);
    OK(kv_close(db[0]));
    OK(open_at(0, 0));
    for (unsigned turn = 0; turn < 1500; turn++) {
        size_t count;

        kv_sim_run(sim, SECOND / 100);
        count = kvt_members(db[CLIENT], members, NODES);
        for (size_t i = 0; i < count; i++)
            cr_assert(members[i].state == KV_MEMBER_ALIVE || strcmp(members[i].address, "m0") == 0,
                      "the client suspects %s", members[i].address);
    }
}
