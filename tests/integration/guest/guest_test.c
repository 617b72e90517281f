/*
 * libkv is a good guest: each variation of guest.h, in each role and mode. guest_worker prints the
 * violations, and the command that repeats its run.
 */
#include <criterion/criterion.h>

#include <stdlib.h>
#include <sys/wait.h>

#include "integration/guest/guest.h"
#include "sim/scale.h"
#include "support/child.h"
#include "support/skip.h"
#include "support/tags.h"

#define ROLES (GUEST_ROLES + 1)

static const char *const roles[ROLES] = {"standalone", "node", "client", GUEST_SERIALIZABLE};
static const char *const modes[GUEST_MODES] = {"threaded", "stepped", "workers"};

static void require_plain_build(void)
{
#ifdef KVT_SANITIZED
    SKIP("a sanitizer has threads, stacks and system calls of its own");
#elif defined(KV_WITHOUT_TCP)
    SKIP("the check needs the TCP transport");
#endif
}

static pid_t start(const char *role, enum guest_mode mode, const char *variation)
{
    char worker[GUEST_PATH_MAX];
    const char *argv[] = {worker, role, modes[mode], variation, NULL};

    cr_assert(getenv("KVT_BIN_DIR"), "run this test by make");
    (void)snprintf(worker, sizeof worker, "%s/guest_worker", getenv("KVT_BIN_DIR"));
    return kvt_child_start(argv, NULL);
}

/* Returns whether the machine could run the worker. */
static bool finish(pid_t worker)
{
    int status;

    cr_assert_eq(waitpid(worker, &status, 0), worker);
    if (WIFEXITED(status) && WEXITSTATUS(status) == GUEST_SKIPPED)
        return false;
    cr_expect_eq(status, 0, "guest_worker has found violations");
    return true;
}

static void check(const char *role, const char *variation)
{
    require_plain_build();
    for (enum guest_mode mode = 0; mode < GUEST_MODES; mode++)
        if (!finish(start(role, mode, variation)))
            SKIP("the variation needs ptrace(2) of Linux 5.3, SCHED_FIFO, or x86-64 with glibc");
}

/* Defines the test of a variation for each role. */
#define IN_EACH_ROLE(variation, name)                          \
    Test(guest, standalone_##name, TAGS(slow, clock))          \
    {                                                          \
        check("standalone", variation);                        \
    }                                                          \
    Test(guest, node_##name, TAGS(slow, clock))                \
    {                                                          \
        check("node", variation);                              \
    }                                                          \
    Test(guest, client_##name, TAGS(slow, clock))              \
    {                                                          \
        check("client", variation);                            \
    }                                                          \
    Test(guest, serializable_client_##name, TAGS(slow, clock)) \
    {                                                          \
        check(GUEST_SERIALIZABLE, variation);                  \
    }

IN_EACH_ROLE("scale", keeps_its_limits_at_any_scale)
IN_EACH_ROLE("late", limits_undelivered_results)
IN_EACH_ROLE("pause", sleeps_while_a_thread_is_paused)
IN_EACH_ROLE("priority", works_at_any_priority)
IN_EACH_ROLE("sandbox", needs_no_optional_system_call)

/* All runs wait at the same time. */
Test(guest, idle_stores_come_to_rest, TAGS(slow, clock))
{
    pid_t workers[ROLES * GUEST_MODES];
    bool could_run = true;

    require_plain_build();
    for (unsigned i = 0; i < ROLES * GUEST_MODES; i++)
        workers[i] = start(roles[i / GUEST_MODES], i % GUEST_MODES, "rest");
    for (unsigned i = 0; i < ROLES * GUEST_MODES; i++)
        could_run &= finish(workers[i]);
    if (!could_run)
        SKIP("the variation needs ptrace(2) of Linux 5.3");
}
