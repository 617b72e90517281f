/*
 * What a cluster does not wait for: a client that has stopped in the middle of a request, and, in a
 * get of a KV_AP keyspace, a disk on which the sync of a write hangs.
 */
#define MACHINES 5
#define CLIENT   4u
#define NEWCOMER 3u

#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

#define MS (SECOND / 1000)

static unsigned ended;

static void count_end(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    ended++;
}

static void submit_put(kv *db, const char *value)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_PUT;
    q.key = kvi_slice_of("key", 3);
    q.value = kvi_slice_of(value, strlen(value));
    OK(kv_submit(db, &q, count_end, NULL, NULL));
}

/** Starts three nodes and a client, which has written the key. */
static void begin_with_client(uint8_t mode, uint64_t seed)
{
    machines_mode = mode;
    ended = 0;
    sim = kvt_sim_new(seed, MACHINES, 6);
    for (unsigned i = 0; i < NEWCOMER; i++)
        open_machine(i);
    open_machine_as(CLIENT, KV_CLIENT);
    kv_sim_run(sim, 5 * SECOND);
    kvt_put(machines[CLIENT], "key", "old");
    kv_sim_run(sim, SECOND);
}

static void expect_at_once(uint64_t *since, const char *what)
{
    uint64_t took = kv_sim_now(sim) - *since;

    cr_assert_lt(took, 100 * MS, "%s has waited for %u ms", what, (unsigned)(took / MS));
    *since = kv_sim_now(sim);
}

/** Stops the client at a later moment of its put in each run, until the put has ended before. */
static void stop_client_in_a_put(uint8_t mode)
{
    bool complete = false;

    for (uint64_t run = 0; !complete; run++) {
        uint64_t since;

        begin_with_client(mode, run + 1);
        if (run % 2) /* then the client is not the last writer, and has to ask first */
            kvt_put(machines[0], "key", "other");
        submit_put(machines[CLIENT], "new");
        kv_sim_run(sim, run * MS / 4);
        complete = ended > 0 && run % 2;
        kv_sim_pause(sim, CLIENT, 1);
        since = kv_sim_now(sim);
        OK(kv_get(machines[run % NEWCOMER], "key", 3, NULL, NULL));
        expect_at_once(&since, "a get");
        kvt_put(machines[(run + 1) % NEWCOMER], "key", "last");
        expect_at_once(&since, "a put");
        kv_sim_pause(sim, CLIENT, 0);
        end_cluster();
    }
}

Test(no_waiting, requests_do_not_wait_for_a_stopped_client)
{
    stop_client_in_a_put(KV_AP);
    stop_client_in_a_put(KV_STRONG);
}

static void run_until_settled(void)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    do {
        kv_sim_run(sim, 100 * MS);
        OK(kv_ring_progress(machines[0], NULL, &status));
        cr_assert_lt(kv_sim_now(sim), 600 * SECOND, "%s", status.why);
    } while (status.stage != KV_RING_SETTLED || status.plan == 0);
}

/** Returns how long it takes to create and drop a keyspace, and for a node to join and leave. */
static uint64_t change_cluster(bool client_stopped)
{
    kv_policy strong = KV_POLICY_INIT;
    kv_op patient = KV_OP_INIT;
    uint64_t took;
    kv *space;

    strong.mode = KV_STRONG;
    patient.timeout_ms = 600000;
    begin_with_client(KV_AP, 1);
    submit_put(machines[CLIENT], "new");
    kv_sim_run(sim, MS / 4);
    kv_sim_pause(sim, CLIENT, client_stopped);
    took = kv_sim_now(sim);
    OK(kv_space(machines[0], "space", &strong, &space));
    OK(kv_close(space));
    OK(kv_space_drop(machines[1], "space"));
    open_machine(NEWCOMER);
    run_until_settled();
    OK(kv_leave(machines[2], &patient));
    took = kv_sim_now(sim) - took;
    kv_sim_pause(sim, CLIENT, 0);
    end_cluster();
    return took;
}

Test(no_waiting, changes_of_the_cluster_do_not_wait_for_a_stopped_client)
{
    uint64_t usual = change_cluster(false), stopped = change_cluster(true);

    cr_assert_lt(stopped, usual + 2 * SECOND, "%u ms instead of %u", (unsigned)(stopped / MS),
                 (unsigned)(usual / MS));
}

static void hang_disks(int hang)
{
    for (unsigned i = 0; i < NEWCOMER; i++)
        kv_sim_disk_pause(sim, i, hang);
}

Test(no_waiting, a_get_does_not_wait_for_the_sync_of_another_key)
{
    uint64_t since;

    begin_with_client(KV_AP, 1);
    kvt_put(machines[CLIENT], "other", "old");
    kv_sim_run(sim, SECOND);
    hang_disks(1);
    submit_put(machines[0], "new");
    submit_put(machines[CLIENT], "newer");
    for (unsigned i = 0; i < 12; i++) {
        int err;

        kv_sim_run(sim, (UINT64_C(1) << i) * MS / 4);
        since = kv_sim_now(sim);
        err = kv_get(machines[i % 4 == NEWCOMER ? CLIENT : i % 4], "other", 5, NULL, NULL);
        cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
        expect_at_once(&since, "a get");
    }
    cr_assert_eq(ended, 0, "a put has ended without a sync");
    hang_disks(0);
    end_cluster();
}

Test(no_waiting, a_get_does_not_wait_for_the_sync_of_one_replica)
{
    for (unsigned hung = 0; hung < NEWCOMER; hung++) {
        begin_with_client(KV_AP, 1);
        kv_sim_disk_pause(sim, hung, 1);
        kvt_put(machines[CLIENT], "key", "new");
        for (unsigned i = 0; i < 12; i++) {
            uint64_t since = kv_sim_now(sim);

            OK(kv_get(machines[i % 4 == NEWCOMER ? CLIENT : i % 4], "key", 3, NULL, NULL));
            expect_at_once(&since, "a get");
        }
        kv_sim_disk_pause(sim, hung, 0);
        end_cluster();
    }
}
