/*
 * kvctl shell: commands from the standard input.
 */
#include "integration/kvctl/shell.h"
#include "support/tags.h"

#define TEST(...) Test(kvctl_script, __VA_ARGS__, .init = kvt_shell_begin, .fini = kvt_shell_end)

#define SCRIPT(options, lines) "kvctl shell " options " <<'END'\n" lines "END\n"

TEST(lines_share_the_target_but_not_their_options, TAGS(clock))
{
    kvt_shell_cluster();
    for (int i = 0; i < 2; i++)
        PRINTS("{\"key\":\"a\",\"value\":\"2\"}\n1\n0\nfirst\n",
               SCRIPT("%s -k first", "put a 1\n\n# a comment\nput -k second a 2\n"
                                     "get a -j -k second\nget a\ndelete a\nscan --count\n"
                                     "keyspaces drop first -y\nput b first\nget b\nexit\nget b\n"),
               i ? "$CLUSTER" : "-d db");
}

TEST(answer_comes_before_the_next_line_and_needs_no_new_connection, TAGS(clock))
{
    kvt_shell_cluster();
    PRINTS("1\n1\n", "mkfifo in out; kvctl shell $CLUSTER <in >out & exec 3>in 4<out;"
                     "printf 'put a 1\\nget a\\n' >&3; head -n 1 <&4; rm cluster.key;"
                     "printf 'get a\\nquit\\n' >&3; cat <&4; wait $!");
}

TEST(reading_a_directory_starts_no_thread, TAGS(clock))
{
    PRINTS("v\nkvctl\n", "kvctl put -d data k v; mkfifo in out;"
                         "kvctl shell -d data <in >out & exec 3>in 4<out;"
                         "echo get k >&3; head -n 1 <&4; sort -u /proc/$!/task/*/comm;"
                         "exec 3>&-; wait $!");
}

TEST(words_are_those_of_sh_and_nothing_is_expanded, TAGS(clock))
{
#define WORDS "'a \\b'\"c\\\"\\d\\$\"e\\ #f '' # comment\n"
    PRINTS("",
           SCRIPT("-d db",
                  "put " WORDS) "kvctl put -d by-sh " WORDS
                                "kvctl scan -d by-sh >expected; kvctl scan -d db | cmp - expected");
    PRINTS("$HOME;*`x`\\n\n", SCRIPT("-d db", "put -e a $HOME;*`x`'\\n'\nget a\n"));
    PRINTS("1\n", "printf '\\357\\273\\277put a 1\\r\\nget a' | kvctl shell -d db");
}

TEST(quotes_and_backslashes_continue_a_command_as_in_sh, TAGS(clock))
{
#define LINES "a#'\\\n'\\\nb \"x\\\"\ndelete a\\\n #\" \\\n# it's \\\n"
    PRINTS("",
           SCRIPT("-d db",
                  "put " LINES) "kvctl put -d by-sh " LINES
                                "kvctl scan -d by-sh >expected; kvctl scan -d db | cmp - expected");
    PRINTS("x\\ny\n", "printf 'put a \\\\\\r\\n\"x\\r\\ny\"\\r\\nget a' | kvctl shell -d db");
    EXITS(
        2, "line 4 has failed",
        "printf 'put b \"%%01048576d\\ndelete a\\n\"\\nwrong' 0 | kvctl shell -d db --keep-going");
    PRINTS("x\ny", "kvctl get -d db a");
}

TEST(failure_ends_a_script_but_a_missing_value_does_not, TAGS(clock))
{
    EXITS(6, "line 2 has failed", SCRIPT("-d db", "put a 1\nput --if-absent a 2\nput b 3\n"));
    EXITS(1, "line 1 has failed", SCRIPT("-d db", "delete --all\ny\n"));
    EXITS(1, "no value", SCRIPT("-d db", "get b\nget -j b\nadd a\n"));
    cr_assert_str_eq(kvt_shell_last.out, "\n{\"key\":\"b\"}\n2\n");
    EXITS(3, "output of line 1", SCRIPT("-d db >/dev/full", "get a\nadd a\n"));
    EXITS(2, "line 2 has failed", SCRIPT("-d db --keep-going", "get b\nget -xj a\nget a\n"));
    cr_assert_str_eq(kvt_shell_last.out, "\n2\n");
}

TEST(wrong_line_is_named_and_creates_nothing, TAGS(clock))
{
    EXITS(2, "not closed", SCRIPT("-d db", "put a 'b\nc\n"));
    EXITS(2, "ends with a backslash", SCRIPT("-d db", "put a b\\\n"));
    EXITS(2, "needs VALUE", SCRIPT("-d db", "put a\nget a\n"));
    EXITS(2, "no option --dir", SCRIPT("-d db", "put --dir other a b\n"));
    EXITS(2, "--zone is for", SCRIPT("-d db", "get --zone z a\n"));
    EXITS(2, "no \"serve\"", SCRIPT("-d db", "serve\n"));
    EXITS(3, "cannot open db", SCRIPT("-d db", "get a\n"));
    EXITS(2, "has a NUL", "printf 'put a b\\0c' | kvctl shell -d db");
    EXITS(2, "at most 1.0 MiB", "printf 'put a %%01048571d' 0 | kvctl shell -d db");
    EXITS(2, "too many",
          "(printf put; yes ' a' | head -n 524286 | tr -d '\\n') | kvctl shell -d db");
    EXITS(2, "needs --dir or --seeds", "kvctl shell");
    PRINTS("", "ls -A");
}
