/*
 * What nodes and clients report after a recovery. Restored nodes log no error. A running client
 * says that its seeds are of another cluster, if and only if they are.
 */
#define MACHINES 6 /* three nodes, the client, and two new addresses */

#include "support/sim_builder.h"
#include "unit/api/machines.h"

#define CLIENT 3u

static unsigned errors, foreign_warnings;
static char last_error[256];

static void note(void *user, int level, const char *line)
{
    (void)user;
    foreign_warnings += strstr(line, "seeds-of-another-cluster ") == line;
    if (level == KV_LOG_ERROR && ++errors)
        (void)snprintf(last_error, sizeof last_error, "%s", line);
}

static void open_as(unsigned machine, uint32_t flags)
{
    static const char *const seeds[] = {"m0", "m1", "m2", "m4", "m5"};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = flags & KV_CLIENT ? NULL : "anything";
    o.start = machine == 0 || machine == 4 ? KV_CREATE : KV_JOIN;
    o.flags = flags | KV_TRUSTED_NETWORK;
    o.seeds = seeds;
    o.seed_count = 5;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

static void begin(void)
{
    sim = kvt_sim_new_logged(0, MACHINES, 6, note, NULL);
    for (unsigned i = 0; i < 3; i++)
        open_as(i, 0);
    kv_sim_run(sim, 10 * SECOND);
    kvt_put(machines[0], "key", "value");
    errors = foreign_warnings = 0;
}

/* --- restored nodes --------------------------------------------------------------------------- */

/* The lost nodes have restarted since their backups, so the third remembers later sessions. */
static void restore_two(unsigned shift, uint64_t pause_ns)
{
    begin();
    for (unsigned i = 1; i < 3; i++) {
        OK(kv_checkpoint(machines[i], "monday"));
        close_machine(i);
        open_as(i, 0);
        kv_sim_run(sim, 10 * SECOND);
    }
    for (unsigned i = 1; i < 3; i++) {
        OK(kv_sim_crash(sim, i, KV_SIM_POWER_LOSS));
        machines[i] = NULL;
        OK(kv_sim_restore(sim, i, "monday", i + shift));
    }
    kv_sim_run(sim, pause_ns);
    errors = 0;
    for (unsigned i = 1; i < 3; i++)
        open_as(i + shift, KV_RESTORED);
    kv_sim_run(sim, 60 * SECOND);
    cr_assert(kvt_has(machines[1 + shift], "key", "value"));
    cr_assert_eq(errors, 0, "%s", last_error);
    end_cluster();
}

Test(identity_reports, restored_nodes_do_not_report_their_dead_originals)
{
    for (unsigned shift = 0; shift <= 3; shift += 3) {
        restore_two(shift, SECOND);
        restore_two(shift, 60 * SECOND);
    }
}

/* --- running clients -------------------------------------------------------------------------- */

static kv *strong;

static void begin_with_client(void)
{
    const kv_policy policy = KV_POLICY_STRONG_INIT;

    begin();
    open_as(CLIENT, KV_CLIENT);
    OK(kv_space(machines[CLIENT], "strong", &policy, &strong));
    kvt_put(strong, "key", "value");
}

static void end_with_client(void)
{
    OK(kv_close(strong));
    end_cluster();
}

#define CLIENT_TEST(name) \
    Test(identity_reports, name, .init = begin_with_client, .fini = end_with_client)

static void fails(int err, bool blames_seeds)
{
    cr_assert(err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN, "%s", kv_strerror(err));
    cr_assert_eq(strstr(kv_error_detail(), "seeds are of another cluster") != NULL, blames_seeds,
                 "%s", kv_error_detail());
}

static void all_requests_fail(bool blames_seeds)
{
    kv *db = machines[CLIENT], *space;

    kv_sim_run(sim, 20 * SECOND);
    fails(kv_put(db, "key", 3, "other", 5, NULL, NULL), blames_seeds);
    fails(kv_get(db, "key", 3, NULL, NULL), blames_seeds);
    fails(kv_delete(db, "other", 5, NULL, NULL), blames_seeds);
    fails(kv_get(strong, "key", 3, NULL, NULL), blames_seeds);
    fails(kv_add(strong, "sum", 3, 1, NULL, NULL), blames_seeds);
    fails(kv_space(db, "new", NULL, &space), blames_seeds);
    cr_assert_eq(foreign_warnings, blames_seeds);
}

CLIENT_TEST(client_says_that_its_cluster_was_created_again)
{
    for (unsigned i = 0; i < 3; i++) {
        close_machine(i);
        OK(kv_sim_wipe(sim, i));
    }
    all_requests_fail(false);
    for (unsigned i = 0; i < 3; i++)
        open_as(i, 0);
    all_requests_fail(true);
}

CLIENT_TEST(client_blames_a_foreign_seed_only_while_no_member_runs)
{
    for (unsigned i = 0; i < 3; i++)
        close_machine(i);
    open_as(4, 0);
    kv_sim_run(sim, 10 * SECOND);
    all_requests_fail(true);
    close_machine(4);
    open_as(0, 0);
    foreign_warnings = 0;
    all_requests_fail(false);
}

CLIENT_TEST(client_says_that_the_survivor_has_gone_on_without_a_majority)
{
    kv_member members[3] = {KV_MEMBER_INIT, KV_MEMBER_INIT, KV_MEMBER_INIT};
    size_t count = 3;

    OK(kv_members(machines[2], members, &count));
    close_machine(0);
    close_machine(1);
    all_requests_fail(false);
    for (size_t i = 0; i < count; i++)
        if (strcmp(members[i].address, "m2") != 0)
            cr_assert_eq(kv_ring_lose(machines[2], members[i].node, NULL), KV_EUNAVAILABLE);
    close_machine(2);
    open_as(2, KV_RESTORED);
    all_requests_fail(true);
    OK(kv_close(strong));
    strong = NULL;
    close_machine(CLIENT);
    open_as(CLIENT, KV_CLIENT);
    kvt_put(machines[CLIENT], "new", "value");
}
