/*
 * Runs a program for a standalone store on a KV_SERIALIZABLE cluster of three processes, and kills
 * one of them meanwhile. The linker puts these functions between the program's unchanged object
 * files and libkv (--wrap).
 *
 * 1. kv_open() adds the options of a node. All other calls reach libkv as they are.
 * 2. The first kv_open() starts the other two nodes. The one that creates the cluster also makes
 *    the first write, so it is normally the sequencer.
 * 3. That node gets SIGKILL at the program's call number KILL_AT, a variable of the environment.
 *    Gets, puts, additions and submitted requests count. A program that makes fewer calls fails.
 */
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "recipe.h"

enum { VICTIM, SURVIVOR, PROGRAM, NODES };

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
typeof(kv_open) __real_kv_open, __wrap_kv_open;
typeof(kv_get) __real_kv_get, __wrap_kv_get;
typeof(kv_put) __real_kv_put, __wrap_kv_put;
typeof(kv_add) __real_kv_add, __wrap_kv_add;
typeof(kv_submit) __real_kv_submit, __wrap_kv_submit;

static const char *addresses[NODES];
static pid_t peers[PROGRAM];
static atomic_long calls_left;

/** These are all the options that a program has to change. */
static kv_options as_node(kv_options o, unsigned node)
{
    static const kv_policy serializable = {.size = sizeof serializable, .mode = KV_SERIALIZABLE};
    kv_options usual = recipe_node(addresses[node], node == VICTIM ? NULL : addresses);

    o.policy = &serializable;
    o.listen = usual.listen;
    o.cluster_key = usual.cluster_key;
    o.start = usual.start;
    o.seeds = addresses;
    o.seed_count = node == VICTIM ? 0 : PROGRAM;
    o.timeout_ms = usual.timeout_ms;
    return o;
}

[[noreturn]] static void serve(unsigned node, int ready)
{
    kv_options o = as_node((kv_options)KV_OPTIONS_INIT, node);
    kv *db;

    MUST(__real_kv_open(node == VICTIM ? "victim" : "survivor", &o, &db));
    if (node == VICTIM)
        MUST(kv_delete(db, "none", 4, NULL, NULL));
    recipe_await_members(db, NODES);
    EXPECT(write(ready, "", 1) == 1);
    for (;;)
        pause();
}

static void end_peers(void)
{
    bool as_planned = atomic_load(&calls_left) <= 0;

    for (unsigned node = 0; node < PROGRAM; node++) {
        int status = 0;

        kill(peers[node], SIGKILL);
        as_planned &= waitpid(peers[node], &status, 0) > 0 && WIFSIGNALED(status) &&
                      WTERMSIG(status) == SIGKILL;
    }
    if (!as_planned) {
        fputs("no node was killed in time, or one has ended by itself\n", stderr);
        _exit(1);
    }
}

/** Returns a pipe that gets a byte from each peer when that is ready. */
static int start_peers(void)
{
    const char *kill_at = getenv("KILL_AT");
    pid_t program = getpid();
    int ready[2];

    EXPECT(kill_at && pipe(ready) == 0 && fflush(NULL) == 0);
    atomic_store(&calls_left, strtol(kill_at, NULL, 10));
    EXPECT(atomic_load(&calls_left) > 0);
    recipe_begin();
    for (unsigned node = 0; node < NODES; node++)
        addresses[node] = recipe_address();
    for (unsigned node = 0; node < PROGRAM; node++) {
        EXPECT((peers[node] = fork()) >= 0);
        if (peers[node] == 0) {
            EXPECT(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == program);
            serve(node, ready[1]);
        }
    }
    EXPECT(close(ready[1]) == 0 && atexit(end_peers) == 0);
    return ready[0];
}

/** A stepped store works only inside calls, so this makes gets while it waits. */
static void await_peers(kv *db, int ready)
{
    kv_result r = KV_RESULT_INIT;
    char byte;

    for (unsigned left = PROGRAM; left > 0;) {
        EXPECT(__real_kv_get(db, "none", 4, NULL, &r) == KV_ENOTFOUND);
        if (poll(&(struct pollfd){ready, POLLIN, 0}, 1, 10) == 1) {
            EXPECT(read(ready, &byte, 1) == 1);
            left--;
        }
    }
    kv_result_free(&r);
    close(ready);
}

int __wrap_kv_open(const char *path, const kv_options *options, kv **out)
{
    int ready = addresses[0] ? -1 : start_peers();
    kv_options o = as_node(options ? *options : (kv_options)KV_OPTIONS_INIT, PROGRAM);
    int err = __real_kv_open(path, &o, out);

    if (err == KV_OK && ready >= 0)
        await_peers(*out, ready);
    return err;
}

static void count_call(void)
{
    if (atomic_fetch_sub(&calls_left, 1) == 1)
        EXPECT(kill(peers[VICTIM], SIGKILL) == 0);
}

int __wrap_kv_get(kv *db, const void *key, size_t key_len, const kv_op *op, kv_result *result)
{
    count_call();
    return __real_kv_get(db, key, key_len, op, result);
}

int __wrap_kv_put(kv *db, const void *key, size_t key_len, const void *value, size_t value_len,
                  const kv_op *op, kv_result *result)
{
    count_call();
    return __real_kv_put(db, key, key_len, value, value_len, op, result);
}

int __wrap_kv_add(kv *db, const void *key, size_t key_len, int64_t delta, const kv_op *op,
                  kv_result *result)
{
    count_call();
    return __real_kv_add(db, key, key_len, delta, op, result);
}

int __wrap_kv_submit(kv *db, const kv_request *request, kv_done_fn *done, void *user,
                     uint64_t *ticket)
{
    count_call();
    return __real_kv_submit(db, request, done, user, ticket);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
