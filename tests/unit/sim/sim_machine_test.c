/* A host that ends a simulated process too early is told what it still holds. A node that spins
 * ends the simulation. */
#include <kv_sim.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "support/check.h"
#include "support/sim_builder.h"

enum mistake {
    CRASH_WITH_RESULT,
    CRASH_WITH_KEYSPACE,
    REOPEN_WITH_RESULT,
    FREE_WITH_STORE,
    SPIN_IN_STEP,
    SPIN_IN_CALL
};

static uint64_t always_due(const void *module)
{
    (void)module;
    return 0;
}

static void do_nothing(void *module)
{
    (void)module;
}

static void spin(bool in_call)
{
    static const kvi_timer STUCK = {.due_ns = always_due, .run = do_nothing};
    kv_sim *sim = kvt_sim_new(1, 2, 5);
    kv *db[2];

    kvt_sim_form(sim, (kvt_setup){0}, db, 2, 5 * KVI_SECOND_NS);
    kv_sim_pause(sim, 0, 1); /* so that the put waits */
    kvi_timers_add(&db[1]->store->node->timers, &STUCK, NULL);
    if (in_call)
        (void)kv_put(db[1], "k", 1, "v", 1, NULL, NULL);
    else
        kv_sim_run(sim, KVI_SECOND_NS);
}

static void make_mistake(enum mistake mistake)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_sim *sim;
    kv *db, *space;

    o.machines = 2;
    if (kv_sim_new(&o, &sim) || kv_sim_open(sim, 1, NULL, &db) ||
        kv_put(db, "k", 1, "v", 1, NULL, NULL) || kv_get(db, "k", 1, NULL, &r))
        return;
    if (mistake == CRASH_WITH_KEYSPACE && kv_space(db, "s", NULL, &space))
        return;
    if (mistake == FREE_WITH_STORE) {
        kv_sim_free(sim);
    } else if (mistake == REOPEN_WITH_RESULT) {
        (void)kv_close(db);
        kv_sim_run(sim, 1000000000); /* must not step the closed store */
        (void)kv_sim_open(sim, 1, NULL, &db);
    } else {
        (void)kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS);
    }
}

static void expect_abort(enum mistake mistake, const char *advice)
{
    char text[1024] = "";
    int ends[2], status;
    pid_t child;

    cr_assert_eq(pipe(ends), 0);
    child = fork();
    cr_assert_geq(child, 0);
    if (child == 0) {
        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        (void)dup2(ends[1], STDERR_FILENO);
        if (mistake >= SPIN_IN_STEP)
            spin(mistake == SPIN_IN_CALL);
        else
            make_mistake(mistake);
        _exit(0);
    }
    close(ends[1]);
    cr_assert_eq(waitpid(child, &status, 0), child);
    cr_assert_geq(read(ends[0], text, sizeof text - 1), 0);
    close(ends[0]);
    cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT, "status %d", status);
    cr_assert(strstr(text, "machine 1") && strstr(text, advice), "%s", text);
}

Test(sim_machine, abort_names_the_machine_and_what_the_host_holds)
{
    expect_abort(CRASH_WITH_RESULT, "call kv_result_free()");
    expect_abort(CRASH_WITH_KEYSPACE, "1 keyspace handles");
    expect_abort(REOPEN_WITH_RESULT, "call kv_result_free()");
    expect_abort(FREE_WITH_STORE, "close it before kv_sim_free()");
}

Test(sim_machine, node_that_spins_aborts_the_simulation)
{
    expect_abort(SPIN_IN_STEP, "spins at");
    expect_abort(SPIN_IN_CALL, "spins at");
}
