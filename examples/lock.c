/*
 * A lock that expires, with a fencing token, in a strong keyspace.
 *
 * No client can know for certain that it still has a lock: it may have been paused until the lock
 * has expired and another client has taken it. So each holder gets a token, and passes it on with
 * every write to the resource that the lock protects. The resource refuses a token if it has seen a
 * greater one.
 *
 * The three nodes run in the simulator, where the minutes of this example take no time.
 *
 * Exit status: 0 if the lock and the resource behave as described, otherwise 1.
 */
#include <kv_sim.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#define NODES  3
#define SECOND UINT64_C(1000000000)

static const char LOCK[] = "printer";
static const char TOKEN[] = "printer/token"; /* the last token; never deleted */

/* --- the lock --------------------------------------------------------------------------------- */

/** Releases the lock. KV_ECONFLICT: it had expired. KV_EINVAL: it was not taken, so the result is
 *  that of a failed put, or is still empty. */
static int release(kv *locks, const kv_result *lock)
{
    kv_op if_mine = KV_OP_INIT;

    if_mine.flags = KV_REQUIRE_CONTEXT;
    if_mine.context = lock->context;
    return kv_delete(locks, LOCK, strlen(LOCK), &if_mine, NULL);
}

/**
 * Takes the lock for 10 seconds. KV_ECONFLICT: another client was faster. After any other error,
 * the lock may remain taken until it expires.
 *
 * The last token is read before the lock is taken, and the new one is stored only if no other
 * client has stored one since. So a client that is paused between the two until its lock has
 * expired cannot get a greater token than the next holder.
 */
static int take(kv *locks, uint64_t *token, kv_result *lock)
{
    kv_result last = KV_RESULT_INIT;
    kv_op if_free = KV_OP_INIT, if_same = KV_OP_INIT;
    uint64_t next = 1;
    int err = kv_get(locks, TOKEN, strlen(TOKEN), NULL, &last);

    if (err == KV_OK) {
        memcpy(&next, last.values->data, sizeof next);
        next++;
    }
    if_free.condition = KV_IF_ABSENT;
    if_free.ttl_ms = 10000;
    if (err == KV_OK || err == KV_ENOTFOUND)
        err = kv_put(locks, LOCK, strlen(LOCK), "", 0, &if_free, lock);
    if (err == KV_OK) {
        if_same.context = last.context;
        if_same.ttl_ms = KV_TTL_NONE;
        err = kv_put(locks, TOKEN, strlen(TOKEN), &next, sizeof next, &if_same, NULL);
        if (err == KV_OK)
            *token = next;
        else
            (void)release(locks, lock);
    }
    kv_result_free(&last);
    return err;
}

/* --- the resource ----------------------------------------------------------------------------- */

struct printer {
    uint64_t newest; /* token */
    const char *page;
};

/** Returns 0 if a newer holder of the lock has used the printer. */
static int print(struct printer *p, uint64_t token, const char *page)
{
    if (token < p->newest)
        return 0;
    p->newest = token;
    p->page = page;
    return 1;
}

/* --- two clients ------------------------------------------------------------------------------ */

static int failed;

static void expect(int is_true, const char *what)
{
    printf("%s: %s\n", is_true ? "ok" : "WRONG", what);
    if (!is_true)
        failed = 1;
}

static void compete(kv_sim *sim, kv *const locks[NODES])
{
    kv_result first = KV_RESULT_INIT, second = KV_RESULT_INIT;
    uint64_t first_token = 0, second_token = 0, last = 0;
    struct printer printer = {0, ""};

    expect(take(locks[0], &first_token, &first) == KV_OK, "the first client takes the lock");
    expect(take(locks[1], &second_token, &second) == KV_ECONFLICT, "the second cannot take it");
    expect(release(locks[1], &second) == KV_EINVAL, "nor can it release it");
    expect(print(&printer, first_token, "first 1"), "the first prints");

    kv_sim_pause(sim, 0, 1); /* the first machine, for longer than it has the lock */
    kv_sim_run(sim, 15 * SECOND);
    expect(take(locks[1], &second_token, &second) == KV_OK,
           "the lock has expired, and the second client takes it");
    expect(second_token > first_token, "its token is greater");
    expect(print(&printer, second_token, "second 1"), "the second prints");

    kv_sim_pause(sim, 0, 0); /* the first client does not know that time has passed */
    expect(!print(&printer, first_token, "first 2"),
           "the printer refuses the first one's old token");
    expect(strcmp(printer.page, "second 1") == 0, "the page of the second is untouched");
    expect(release(locks[0], &first) == KV_ECONFLICT,
           "the first cannot release the lock of the second");
    expect(take(locks[2], &last, &first) == KV_ECONFLICT, "the second still has it");
    expect(release(locks[1], &second) == KV_OK, "the second releases it");

    kv_sim_run(sim, 1800 * SECOND); /* by then no node has a trace of the lock */
    expect(take(locks[2], &last, &first) == KV_OK && last > second_token,
           "later tokens are greater");
    kv_result_free(&first);
    kv_result_free(&second);
}

static int open_node(kv_sim *sim, unsigned i, kv **node, kv **locks)
{
    static const char *const first[] = {"m0"};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy strong = KV_POLICY_STRONG_INIT;
    int err;

    o.listen = "m";
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = first;
    o.seed_count = i > 0;
    err = kv_sim_open(sim, i, &o, node);
    return err ? err : kv_space(*node, "locks", &strong, locks);
}

int main(void)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv *node[NODES] = {NULL}, *locks[NODES] = {NULL};
    kv_sim *sim;
    int err;

    o.machines = NODES;
    err = kv_sim_new(&o, &sim);
    for (unsigned i = 0; i < NODES && !err; i++)
        err = open_node(sim, i, &node[i], &locks[i]);
    if (err) {
        fprintf(stderr, "%s\n", kv_error_detail());
        return 1;
    }
    compete(sim, locks);
    for (unsigned i = 0; i < NODES; i++)
        if (kv_close(locks[i]) || kv_close(node[i]))
            failed = 1;
    kv_sim_free(sim);
    return failed;
}
