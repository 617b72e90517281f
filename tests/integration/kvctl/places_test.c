/*
 * The tools in ordinary places that are no plain directory: a new volume, and a store whose files
 * are symbolic links.
 */
#include "integration/kvctl/shell.h"
#include "support/skip.h"
#include "support/tags.h"

#include <unistd.h>

#define TEST(name) \
    Test(kvctl_places, name, TAGS(clock), .init = kvt_shell_begin, .fini = kvt_shell_end)

TEST(a_new_volume_counts_as_empty)
{
    PRINTS("", "kvctl put -d store gold 100 && mkdir -p one/lost+found two/lost+found");
    EXITS(0, "", "kvctl backup -d store one && kvctl restore -d two one");
    PRINTS("100\n", "test -d two/lost+found && kvctl scan -d two | cut -f 2");
    PRINTS("", "mkdir -p three/lost+found three/photos");
    EXITS(1, "it contains photos", "! kvctl restore -d three one && exit 1");
    PRINTS("lost+found\nphotos\n", "ls three");
}

TEST(a_failed_creation_leaves_a_new_volume_as_it_was)
{
    PRINTS("", "kvctl put -d store gold 100 && kvctl dump -d store dump >/dev/null");
    PRINTS("lost+found\n", "mkdir -p new/lost+found; (trap '' XFSZ; " KVT_LIMIT_FILES
                           "0; ! kvctl load -d new dump) && ls new");
}

/** Makes "linked", whose files are relative links to a store with a table, and a log with a put. */
static void link_store(void)
{
    kv *db;

    OK(kv_open(kvt_shell_path("built"), NULL, &db));
    OK(kv_put(db, "in-table", 8, "1", 1, NULL, NULL));
    OK(kv_flush(db));
    OK(kv_put(db, "in-log", 6, "2", 1, NULL, NULL));
    PRINTS("", "cp -r built real && rm real/LOCK && : >real/LOCK");
    OK(kv_close(db));
    PRINTS("", "mkdir linked && cd linked && ln -s ../real/* .");
}

#define BOTH_KEYS "in-log\t2\nin-table\t1\n"

TEST(copies_of_a_linked_store_are_complete_and_independent)
{
    static const uint32_t modes[] = {KV_READ_ONLY, KV_FROZEN};
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    link_store();
    PRINTS(BOTH_KEYS, "kvctl scan -d linked");
    EXITS(0, "", "kvctl verify -d linked && kvctl backup -d linked a && kvctl restore -d b linked");
    EXITS(0, "", "kvctl dump -d linked dump && kvctl load -d c dump");
    for (size_t i = 0; i < 2; i++) {
        o.flags = modes[i];
        OK(kv_open(kvt_shell_path("linked"), &o, &db));
        OK(kv_checkpoint(db, kvt_shell_path(i ? "e" : "d")));
        OK(kv_close(db));
    }
    PRINTS("", "rm -r real linked && find . -type l");
    for (const char *copy = "abcde"; *copy; copy++)
        PRINTS(BOTH_KEYS, "kvctl scan -d %c", *copy);
}

TEST(a_linked_store_is_not_written_and_shares_the_lock_of_its_original)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db, *writer;

    link_store();
    PRINTS("", "cksum real/* >before");
    FAILS(kv_open(kvt_shell_path("linked"), NULL, &writer), KV_EIO, "needs KV_READ_ONLY");
    PRINTS("", "cksum real/* | diff before -");
    o.flags = KV_READ_ONLY;
    OK(kv_open(kvt_shell_path("linked"), &o, &db));
    cr_assert_lt(kv_open(kvt_shell_path("real"), NULL, &writer), 0);
    OK(kv_close(db));
}

/* The manifest does not name the log of a store that has crashed. */
TEST(a_writer_does_not_pass_over_a_linked_log)
{
    kv *writer;

    link_store();
    PRINTS("", "mkdir logs && mv real/*.log logs && cd real && ln -s ../logs/* .");
    FAILS(kv_open(kvt_shell_path("real"), NULL, &writer), KV_EIO, "needs KV_READ_ONLY");
    PRINTS(BOTH_KEYS, "kvctl scan -d real");
}

TEST(a_link_of_another_user_leads_only_to_files_of_that_user)
{
    if (geteuid() != 0)
        SKIP("only root can give files away");
    link_store();
    PRINTS("", "chown -h 65534 linked/*.sst && ! kvctl backup -d linked copy");
    cr_assert(strstr(kvt_shell_last.err, "cannot follow the link"), "%s", kvt_shell_last.err);
    PRINTS(BOTH_KEYS, "chown 65534 real/*.sst && kvctl scan -d linked");
}
