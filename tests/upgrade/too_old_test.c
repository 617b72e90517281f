/*
 * Real processes of a release that is too old: this version refuses them and says why, and both
 * ways of kv_upgrading(7) keep their data.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "integration/kvctl/shell.h"
#include "integration/processes/keys.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define KEY    "0123456789abcdef0123456789abcdef"
#define REASON "runs a release before 0.6.0: upgrade it to 0.6.0 first, or stop all nodes"

static procs_answer a;

static void restart(procs *m, unsigned node, const char *release)
{
    if (m->nodes[node].pid)
        procs_close(m, node);
    m->nodes[node].release = release;
    m->nodes[node].setup.trusted = false; /* kvctl needs a key */
    m->nodes[node].setup.secret_len = strlen(strcpy(m->nodes[node].setup.secret, KEY));
    procs_open(m, node);
}

/* Starts three nodes of the release, and writes the first version of the keys. */
static procs *form(unsigned count, const char *release)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(count);

    for (unsigned i = 0; i < 3; i++)
        restart(m, i, release);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    return m;
}

static void await_refusal(procs *m, unsigned node, unsigned old)
{
    char text[2 * PROCS_ADDRESS_MAX];

    (void)snprintf(text, sizeof text, "address=%s error=\"it " REASON, m->nodes[old].setup.listen);
    procs_await_log(m, node, text);
}

static bool has_members(procs *m, void *count)
{
    kv_member members[PROCS_MEMBERS_MAX];

    return procs_members(m, 0, members) == *(size_t *)count;
}

TEST(too_old_newcomer_is_removed_and_client_refused)
{
    procs_request like = procs_in_time();
    procs *m = form(5, NULL);

    restart(m, 3, TOO_OLD);
    await_refusal(m, 0, 3);
    procs_until(m, has_members, &(size_t){3}, "the newcomer to be removed");
    cr_assert_not(procs_logged(m, 0, "plan=begun"), "a plan was to give it data");
    procs_kill(m, 3);

    *m->nodes[4].setup.dir = '\0';
    m->nodes[4].setup.durability = KV_DEFAULT;
    m->nodes[4].setup.client = true;
    restart(m, 4, TOO_OLD);
    /* A node learns the release one round trip after the client's first message. */
    (void)procs_get(m, 4, "absent", &(procs_request){.r = KV_ALL, .timeout_ms = 500}, &a);
    for (unsigned i = 0; i < 3; i++)
        await_refusal(m, i, 4);
    cr_assert_eq(procs_get(m, 4, procs_key_of(0), &like, &a), KV_EUNAVAILABLE);
    cr_assert_neq(procs_put(m, 4, procs_key_of(0), "old", &like, &a), KV_OK);
    procs_close(m, 4);

    restart(m, 3, NULL);
    procs_await_log(m, 0, "members=4 stage=serving plan=none");
    for (unsigned i = 0; i < 4; i++)
        procs_read_keys(m, i, 1, 0, 0);
    procs_free(m);
}

/* The founders of a cluster have their weight from the start. */
TEST(too_old_founder_is_removed_before_the_cluster_serves)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(4);

    for (unsigned i = 0; i < 3; i++)
        restart(m, i, i == 2 ? TOO_OLD : NULL);
    cr_assert_eq(procs_put(m, 0, "key", "value", &like, &a), KV_EUNAVAILABLE);
    await_refusal(m, 0, 2);
    procs_until(m, has_members, &(size_t){2}, "the founder to be removed");
    procs_kill(m, 2);
    restart(m, 3, NULL);
    procs_await_put(m, 0, "key", "value", &like);
    procs_free(m);
}

/* Node 0 skips the last release at first, and has to go back to it. */
TEST(too_old_cluster_is_upgraded_node_by_node_in_two_steps)
{
    procs_request like = procs_in_time();
    procs *m = form(3, TOO_OLD);
    unsigned version = 2;

    restart(m, 0, NULL);
    await_refusal(m, 0, 1);
    await_refusal(m, 0, 2);
    cr_assert_eq(procs_get(m, 0, procs_key_of(0), &like, &a), KV_EUNAVAILABLE);
    cr_assert(strstr(a.detail, REASON), "%s", a.detail);
    cr_assert_eq(procs_put(m, 0, procs_key_of(0), "early", &like, &a), KV_EUNAVAILABLE);
    cr_assert(strstr(a.detail, REASON), "%s", a.detail);
    procs_read_keys(m, 1, 1, 0, 0);
    cr_assert_eq(procs_put(m, 2, "other", "value", &like, &a), KV_OK, "%s", a.detail);
    for (unsigned step = 0; step < 6; step++) {
        restart(m, step % 3, step < 3 ? LAST : NULL);
        procs_meet(m, 3);
        procs_read_keys(m, step % 3, version - 1, 0, 0);
        procs_write_keys(m, version++, &like);
    }
    procs_all_have(m, version - 1);
    procs_free(m);
}

static void fini(void)
{
    procs_fini();
    kvt_shell_end();
}

/* Node 2 is forgotten at first. */
Test(upgrade, too_old_cluster_is_upgraded_with_all_nodes_stopped, TAGS(clock),
     .init = kvt_shell_begin, .fini = fini, .timeout = 300)
{
    procs_request like = procs_in_time();
    procs *m = form(3, TOO_OLD);
    const char *seed = m->nodes[0].setup.listen;

    procs_all_have(m, 1);
    for (unsigned i = 0; i < 3; i++)
        procs_close(m, i);
    for (unsigned i = 0; i < 3; i++)
        restart(m, i, i == 2 ? TOO_OLD : NULL);
    await_refusal(m, 0, 2);
    await_refusal(m, 1, 2);
    procs_sees(m, 0, 2, KV_MEMBER_DEAD);
    procs_read_keys(m, 0, 1, 0, 0);
    like.w = KV_ALL;
    cr_assert_neq(procs_put(m, 1, "other", "value", &like, &a), KV_OK);
    cr_assert(strstr(a.detail, REASON), "%s", a.detail);
    PRINTS("", "umask 077; printf " KEY " >key");
    PRINTS("1\n", "kvctl status --key-file key -s %s | tail -n 1 | grep -c 'at %s " REASON "'",
           seed, m->nodes[2].setup.listen);

    restart(m, 2, NULL);
    PRINTS("", "kvctl status --key-file key -s %s --wait 20s >status", seed);
    procs_all_have(m, 1);
    procs_write_keys(m, 2, &like);
    procs_free(m);
}
