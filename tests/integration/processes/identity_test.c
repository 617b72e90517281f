/*
 * Real processes with an unexpected identity: with the directory of another node or a copy of it,
 * from another cluster, or not a member of this one.
 */
#include <criterion/criterion.h>
#include <dirent.h>
#include <sys/wait.h>
#include <unistd.h>

#include "integration/processes/keys.h"
#include "support/tags.h"

/** Prepares `count` nodes, and starts the first three, which see each other. */
static procs *three_of(unsigned count)
{
    procs *m = procs_new(count);

    m->count = 3;
    procs_open_all(m);
    procs_meet(m, 3);
    return m;
}

Test(identity, a_directory_that_another_process_has, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    procs_request like = procs_in_time();
    procs *m = three_of(4);

    procs_write_keys(m, 1, &like);
    m->count = 4;
    memcpy(m->nodes[3].setup.dir, m->nodes[1].setup.dir, PROCS_PATH_MAX);
    cr_assert(procs_try(m, 3) == KV_EINUSE);
    cr_assert(strstr(m->nodes[3].open_detail, m->nodes[1].setup.dir), "the detail is \"%s\"",
              m->nodes[3].open_detail);
    m->count = 3;
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    m->count = 4;
    procs_free(m);
}

static void copy_directory(const char *from, const char *to)
{
    pid_t pid = fork();
    int status = 0;

    if (pid == 0) {
        (void)execlp("cp", "cp", "-r", from, to, (char *)NULL);
        _exit(127);
    }
    cr_assert(pid > 0 && waitpid(pid, &status, 0) == pid && status == 0, "cp -r %s %s", from, to);
}

/** A node's directory was copied, and both run. The copy becomes a new node beside the original,
 *  and gets its data from the others. */
Test(identity, a_directory_that_was_copied, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m = three_of(4);

    procs_write_keys(m, 1, &like);
    procs_kill(m, 2);
    copy_directory(m->nodes[2].setup.dir, m->nodes[3].setup.dir);
    procs_open(m, 2);
    procs_meet(m, 3);
    procs_write_keys(m, 2, &like);
    m->count = 4;
    procs_open(m, 3);
    procs_await_log(m, 3, "joins-as-copy");
    procs_meet(m, 4);
    for (unsigned version = 3; version < 6; version++)
        procs_write_keys(m, version, &like);
    procs_hints_delivered(m);
    procs_all_have(m, 5);
    procs_free(m);
}

/** A node's machine is gone, and a copy of its directory is opened on another machine. The copy
 *  takes the place of the node. */
Test(identity, a_copy_of_a_directory_that_is_gone, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m = three_of(4);

    procs_write_keys(m, 1, &like);
    procs_kill(m, 2);
    copy_directory(m->nodes[2].setup.dir, m->nodes[3].setup.dir);
    procs_write_keys(m, 2, &like);
    m->count = 4;
    procs_open(m, 3);
    procs_await_log(m, 3, "joins-as-copy");
    procs_meet_again(m, 3);
    procs_read_keys(m, 3, 2, KV_ALL, KV_PRIMARIES_ONLY);
    procs_write_keys(m, 3, &like);
    procs_open(m, 2); /* the original returns after all */
    procs_meet(m, 4);
    procs_all_have(m, 3);
    procs_free(m);
}

/** All nodes stop, and each restarts at the former address of another. */
Test(identity, all_nodes_swap_addresses, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    char places[3][PROCS_ADDRESS_MAX];
    procs_request like = procs_in_time();
    procs *m = procs_three();

    procs_write_keys(m, 1, &like);
    for (unsigned i = 0; i < 3; i++) {
        memcpy(places[i], m->nodes[i].setup.listen, PROCS_ADDRESS_MAX);
        procs_close(m, i);
    }
    for (unsigned i = 0; i < 3; i++) {
        procs_setup *s = &m->nodes[i].setup;

        memcpy(s->listen, places[(i + 1) % 3], PROCS_ADDRESS_MAX);
        memcpy(s->seeds, places, sizeof places);
        s->seed_count = 3;
        procs_open(m, i);
    }
    procs_meet(m, 3);
    procs_all_have(m, 1);
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    procs_free(m);
}

/* Removes the files in a directory whose names have this ending. */
static void lose_files(const char *dir, const char *ending)
{
    DIR *stream = opendir(dir);
    const struct dirent *entry;
    unsigned lost = 0;

    cr_assert(stream);
    while ((entry = readdir(stream))) {
        const char *at = strstr(entry->d_name, ending);

        if (at && strcmp(at, ending) == 0)
            lost += unlinkat(dirfd(stream), entry->d_name, 0) == 0;
    }
    (void)closedir(stream);
    cr_assert_gt(lost, 0, "%s has no *%s", dir, ending);
}

/** A node loses a file that may have had votes and writes. After a salvage it joins as a new node
 *  at the old address, and gets the data that it had acknowledged from the others. knows: it still
 *  has its old identity, so the old node is removed from the ring. */
static void salvage_node(const char *lost, unsigned node, bool knows)
{
    procs_request like = procs_in_time();
    procs *m = procs_three();

    procs_write_keys(m, 1, &like);
    procs_close(m, node);
    procs_open(m, node); /* a restart moves its data into tables */
    procs_meet(m, 3);
    like.w = KV_ALL; /* otherwise the kill may leave the third copy of a write to anti-entropy */
    procs_write_keys(m, 2, &like);
    like = procs_in_time();
    procs_kill(m, node);
    lose_files(m->nodes[node].setup.dir, lost);
    m->nodes[node].setup.salvage = true;
    procs_open(m, node);
    procs_await_log(m, node, "store-salvaged");
    procs_await_log(m, node, "joins-as-copy");
    if (knows)
        procs_meet(m, 3);
    else
        procs_meet_again(m, 3);
    procs_all_have(m, 2);
    procs_write_keys(m, 3, &like);
    procs_all_have(m, 3);
    procs_free(m);
}

Test(identity, a_salvaged_directory_without_current, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    salvage_node("CURRENT", 2, true);
}

Test(identity, a_salvaged_directory_without_log, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    salvage_node(".log", 1, false); /* its identity was in the log */
}

/** A node of another cluster runs at the address of a former member. */
Test(identity, node_of_another_cluster, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time(), hasty = {.timeout_ms = PROCS_TIMEOUT_MS};
    static procs_answer a;
    procs_setup *s;
    procs *m = three_of(5);

    procs_write_keys(m, 1, &like);
    procs_kill(m, 2);
    m->count = 4;
    s = &m->nodes[3].setup;
    memcpy(s->listen, m->nodes[2].setup.listen, PROCS_ADDRESS_MAX);
    s->seed_count = 0; /* otherwise it would join */
    s->start = KV_CREATE;
    s->has_policy = true;
    s->n = s->r = s->w = 1;
    procs_open(m, 3);
    cr_assert(procs_put(m, 3, "theirs", "text", &hasty, &a) == KV_OK, "%s", a.detail);
    for (unsigned version = 2; version < 5; version++)
        for (unsigned i = 0; i < PROCS_KEYS; i++)
            cr_assert(procs_put(m, i % 2, procs_key_of(i), procs_text_of(i, version), &like, &a) ==
                          KV_OK,
                      "%s", a.detail);
    procs_sees(m, 0, 2, KV_MEMBER_DEAD);
    /* The members still try to reach the former member there. */
    PROCS_AWAIT(m, 3, received_foreign, 1);
    procs_await_log(m, 3, "refused");
    procs_close(m, 3);
    procs_open(m, 3);
    cr_assert(procs_get(m, 3, "theirs", NULL, &a) == KV_OK);
    cr_assert(procs_get(m, 3, procs_key_of(0), NULL, &a) == KV_ENOTFOUND, "they have what is ours");
    cr_assert(procs_get(m, 0, "theirs", NULL, &a) == KV_ENOTFOUND, "we have what is theirs");
    procs_close(m, 3);
    procs_open(m, 2);
    m->count = 3;
    procs_meet(m, 3);
    procs_hints_delivered(m);
    procs_all_have(m, 4);
    procs_free(m);
}

/** A cluster that already has data accepts a new member. */
Test(identity, cluster_with_data_admits_a_new_member, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m = three_of(4);

    procs_write_keys(m, 1, &like);
    m->count = 4;
    procs_open(m, 3);
    procs_meet(m, 4);
    procs_all_have(m, 1);
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    procs_free(m);
}
