/*
 * What all commands of kvctl share: help, options, targets, exit codes, and bytes as text.
 */
#include "integration/kvctl/shell.h"

#include "support/ports.h"
#include "support/tags.h"

#include <stdio.h>
#include <stdlib.h>

#define TEST(...) Test(kvctl_frame, __VA_ARGS__, .init = kvt_shell_begin, .fini = kvt_shell_end)

#define HANDSHAKE_TIME "2s" /* enough for one on a busy machine */

/* Prints the names of all commands. */
#define COMMANDS "kvctl --help | sed -n '/^Commands:/,/^$/s/^  \\([a-z-]*\\) .*/\\1/p'"

TEST(every_command_has_help_with_an_example_and_creates_nothing, TAGS(clock))
{
    char version[64];

    PRINTS("get\n", COMMANDS " | head -n 1");
    PRINTS("", "for c in $(" COMMANDS "); do kvctl $c --help | sed '1,/^Examples:/d' |"
               " grep -q \"kvctl $c\" || echo $c; done; ls -A");
    PRINTS("1\n", "kvctl --help | grep -c '1 no .*no consent'");
    snprintf(version, sizeof version, "kvctl %s\n", kv_version());
    PRINTS(version, "kvctl --version");
}

TEST(kvctl_without_its_second_program_lacks_only_the_dashboard, TAGS(clock))
{
    PRINTS("v", "cp \"$KVT_BIN_DIR/kvctl\" . && ./kvctl put -d db k v && ./kvctl get -d db k");
    EXITS(3, "kvctl-dashboard is missing", "./kvctl dashboard");
}

TEST(an_option_may_be_abbreviated_if_no_other_begins_so, TAGS(clock))
{
    PRINTS("", "kvctl put -d db a b && kvctl delete a --di db && kvctl scan -d db");
    EXITS(2, "no option --k", "kvctl delete -d db --k a b");
}

TEST(wrong_command_line_is_named_and_creates_nothing, TAGS(clock))
{
    EXITS(2, "Usage:", "kvctl");
    EXITS(2, "no command \"gte\"", "kvctl gte");
    EXITS(2, "no option --colour", "kvctl put -d db --colour a b");
    EXITS(2, "no option -5", "kvctl put -d db a -5");
    EXITS(2, "stats works only on a cluster", "kvctl stats -d db");
    EXITS(2, "watch works only on a cluster", "kvctl watch --dir db a");
    EXITS(2, "dump has no option --keyspace;", "kvctl dump -d db -k a");
    EXITS(2, "--dir needs DIR", "kvctl put a b -d");
    EXITS(2, "--json takes no argument", "kvctl put -d db --json=1 a b");
    EXITS(2, "put needs KEY", "kvctl put -d db");
    EXITS(2, "\"c\" is one argument too many", "kvctl put -d db a b c");
    EXITS(2, "needs --dir or --seeds", "kvctl put a b");
    EXITS(2, "exclude each other", "kvctl put -d db -s unused a b");
    EXITS(2, "not a duration", "kvctl put -d db --ttl 5 a b");
    EXITS(2, "not from 1ms", "kvctl put -d db --ttl 0s a b");
    EXITS(2, "not most, all or a number", "kvctl put -s unused --write-quorum 9 a b");
    EXITS(2, "for a cluster", "kvctl put -d db --write-quorum 1 a b");
    EXITS(2, "exclude each other", "kvctl put -d db --context c --if-absent a b");
    EXITS(2, "--node needs --seeds", "KVCTL_DIR=db kvctl backup --node 10.0.0.1:7000 monday");
    EXITS(2, "not a size", "kvctl put -d db --memory 99999999999T a b");
    EXITS(2, "a backslash begins", "kvctl put -d db -e 'a\\x4' b");
    EXITS(3, "cannot open db", "kvctl get -d db a");
    EXITS(3, "cannot open db", "kvctl delete -d db a");
    PRINTS("", "ls -A");
}

static void put_get_and_delete(const char *target)
{
    PRINTS("world", "kvctl put %s hello world && kvctl get %s hello", target, target);
    EXITS(3, "no keyspace \"other\"", "kvctl get %s -k other hello", target);
    PRINTS("", "printf 'a\\0\\377\\n' >value && kvctl put %s -k other hello <value", target);
    PRINTS("", "kvctl get %s -k other hello | cmp - value", target);
    EXITS(1, "no value", "kvctl delete %s hello && kvctl get %s hello", target, target);
}

TEST(directory_keeps_values_in_keyspaces, TAGS(clock))
{
    put_get_and_delete("-d db");
    EXITS(6, "cannot put", "kvctl put -d db --if-present hello again");
    PRINTS("1\n", "kvctl put -d db --ttl 1h a b && kvctl get -d db -j a | grep -c expires_ms");
    PRINTS("b", "KVCTL_DIR=db kvctl get a");
    PRINTS("b", "KVCTL_SEEDS=unused kvctl get -d db a");
    EXITS(3, "cannot write", "kvctl get -d db a >/dev/full");
}

TEST(cluster_keeps_values_in_keyspaces, TAGS(clock))
{
    kvt_shell_cluster();
    put_get_and_delete("$CLUSTER");
}

TEST(refused_write_creates_neither_store_nor_keyspace, TAGS(clock))
{
    EXITS(2, "a key has 1 to", "kvctl put -d db '' v");
    EXITS(2, "a key has 1 to", "kvctl put -d db $(printf %%065536d 0) v");
    EXITS(2, "keyspace has 1 to", "kvctl put -d db -k '' a b");
    EXITS(2, "keyspace has 1 to", "kvctl keyspaces -d db create $(printf %%0256d 0)");
    EXITS(3, "is for a cluster", "kvctl keyspaces -d db create x --strong");
    EXITS(3, "cannot open db", "kvctl put -d db --if-present a b");
    EXITS(3, "cannot open db", /* through a pipe, for which the limit does not hold */
          "said=$(" KVT_LIMIT_FILES "20; kvctl put -d db a b 2>&1); code=$?;"
          "echo \"$said\" >&2; exit $code");
    PRINTS("", "ls -A");
    PRINTS("", "kvctl put -d db -k new --if-absent a b");
    EXITS(3, "no keyspace \"typo\"", "kvctl put -d db -k typo --if-present a b");
    PRINTS("new\n", "kvctl keyspaces -d db");
    kvt_shell_cluster();
    EXITS(3, "no keyspace \"typo\"", "kvctl put $CLUSTER -k typo --if-present a b");
    EXITS(3, "no keyspace \"new\"", "kvctl put $CLUSTER -k new --if-absent a b");
    PRINTS("", "kvctl keyspaces $CLUSTER");
    PRINTS("", "kvctl keyspaces $CLUSTER create new --strong --replicas 1 &&"
               "kvctl put $CLUSTER -k new --if-absent a b");
}

TEST(store_in_use_is_unavailable_for_writes, TAGS(clock))
{
    kv *db;

    OK(kv_open(kvt_shell_path("db"), NULL, &db));
    EXITS(4, "cannot open db", "kvctl put -d db a 1");
    cr_assert(!strstr(kvt_shell_last.err, "db: cannot open"), "%s", kvt_shell_last.err);
    OK(kv_close(db));
}

TEST(key_file_as_editors_save_it_equals_the_clean_one, TAGS(clock))
{
    OK(kv_put(kvt_shell_cluster(), "a", 1, "b", 1, NULL, NULL));
    PRINTS("b", "(cat cluster.key; echo) >k; kvctl get $SEEDS --key-file k a");
    PRINTS("b", "printf '\\357\\273\\277%%s\\r\\n' $(cat cluster.key) >k;"
                "KVCTL_KEY_FILE=k kvctl get $SEEDS a");
    PRINTS("b", "(printf '\\377\\376'; printf '%%s\\0' $(fold -w1 cluster.key) '\r' '\n') >k;"
                "kvctl get $SEEDS --key-file k a");
    PRINTS("b", "(cat cluster.key; echo; echo another-key-of-some-length) >k;"
                "kvctl get $SEEDS --key-file k a");
    EXITS(3, "16", "echo short >k; kvctl get $SEEDS --key-file k a");
    EXITS(3, "No such file", "kvctl get $SEEDS --key-file none a");
    EXITS(2, "needs --key-file", "kvctl get $SEEDS a");
    EXITS(2, "needed together", "kvctl get $SEEDS --tls-ca k a");
}

TEST(only_a_fault_that_may_pass_says_try_again, TAGS(clock))
{
    uint16_t port;

    OK(kv_put(kvt_shell_cluster(), "a", 1, "b", 1, NULL, NULL));
    kvt_free_ports(&port, 1);
    EXITS(8, "handshake failed",
          "kvctl keygen k && kvctl get $SEEDS --key-file k --timeout " HANDSHAKE_TIME " a");
    EXITS(2, "not one address", "kvctl get -s 127.0.0.1 --key-file cluster.key --timeout 1s a");
    EXITS(4, "cannot reach", "kvctl get -s 127.0.0.1:%u --key-file k --timeout 100ms a", port);
    cr_assert(!strstr(kvt_shell_last.err, "tcp-connect-failed"), "%s", kvt_shell_last.err);
    EXITS(4, "tcp-connect-failed", "kvctl get -v -s 127.0.0.1:%u --key-file k --timeout 1s a",
          port);
    PRINTS("b", "kvctl get -s 127.0.0.1:%u $CLUSTER a 2>&1", port);
}

TEST(messages_name_options_and_not_the_fields_of_the_library, TAGS(clock))
{
    static const char *const LINES[][2] = {
        {"kvctl put -d db --memory 1K a b", "--memory is 1024"},
        {"kvctl keyspaces -d db create s --strong", "--strong is only for clusters"},
        {"echo junk >c; kvctl put -d db --context c a b", "--context has 5 bytes"},
        {"kvctl serve -d n -l $A --key-file cluster.key --disk 1K", "--disk is 1024"},
        {"kvctl serve -d n -l $A --key-file cluster.key --create --read-quorum 4",
         "than --replicas"},
        {"kvctl get $SEEDS --key-file none a", "the key file \"none\""},
        {"kvctl put $CLUSTER --if-absent a b", "except in a strong keyspace"},
        {"kvctl scan $CLUSTER --from a", "--from needs a --prefix"},
        {"kvctl backup $CLUSTER monday", "(--checkpoint-dir)"},
        {"rm db/CURRENT; kvctl get -d db a", "run kvctl salvage"},
    };

    kvt_shell_cluster();
    PRINTS("", "kvctl put -d db a b");
    for (size_t i = 0; i < sizeof LINES / sizeof *LINES; i++) {
        const char *err = kvt_shell_last.err;

        cr_assert_neq(kvt_shell("A=${SEEDS#* }; %s", LINES[i][0]), 0, "%s", LINES[i][0]);
        cr_assert(strstr(err, LINES[i][1]) && !strstr(err, "kv_") && !strstr(err, "KV_"), "%s",
                  err);
    }
    EXITS(3, "file \"KV_ALL\"", "kvctl get $SEEDS --key-file KV_ALL a");
}

TEST(bytes_never_reach_a_terminal_raw, TAGS(clock))
{
#define ESCAPED "\\x1b[2J\\x00\\xff\\xc2\\x9b\\xe2\\x80\\xae\\\\\\n\xc3\xa4"
    PRINTS("", "kvctl put -d db -e k '%s' && kvctl put -d db -e c1 '\\xc2\\x9b'", ESCAPED);
    cr_assert_eq(kvt_shell_on_terminal("kvctl get -d db k; kvctl get -d db -j c1"), 0);
    cr_assert_str_eq(kvt_shell_last.out, ESCAPED "\r\n{\"key\":\"c1\",\"value\":\"\\u009B\"}\r\n");
    PRINTS("{\"key\":\"k\",\"value_base64\":\"G1sySgD/wpvigK5cCsOk\"}\n", "kvctl get -d db -j k");
    EXITS(2, "\"\\x1b[2J\"", "kvctl '\033[2J'");
}

TEST(json_has_no_raw_control_character, TAGS(clock))
{
    PRINTS("{\"key\":\"\\u007F\",\"value\":\"a\\u0080\\u009F\xc2\xa0\xc3\x80\\u001B\"}\n",
           "kvctl put -d db -e '\\x7f' 'a\\xc2\\x80\\xc2\\x9f\\xc2\\xa0\\xc3\\x80\\x1b' &&"
           "kvctl scan -d db --json");
}

TEST(completion_follows_the_table_of_commands, TAGS(clock))
{
    PRINTS("", "kvctl --complete '' >offered; " COMMANDS " | cmp - offered");
    PRINTS("--if-absent\n--if-present\n", "kvctl --complete put a --if");
    PRINTS("drop\n", "kvctl --complete keyspaces -d db d");
    PRINTS("", "kvctl --complete keyspaces -d ''; kvctl --complete keyspaces drop d");
    PRINTS("", "kvctl --complete; kvctl --complete none ''");
}
