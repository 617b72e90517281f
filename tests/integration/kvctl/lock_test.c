/*
 * kvctl lock: exclusion, tokens, exit codes, signals, and the ways to lose a lock.
 */
#include "integration/kvctl/nodes.h"
#include "support/skip.h"
#include "support/tags.h"

#define TEST(...) Test(kvctl_lock, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define IN   " $CLUSTER -k locks "
#define LOCK "kvctl lock" IN

/* Starts the holder $H, and waits until its command runs. A child of the command runs `setup`, and
 * then waits until descriptor 5 is closed. Descriptor 4 has their output, so it ends with them. */
#define HOLDER(lock, setup)                                                                     \
    "rm -f in out; mkfifo in out; " lock " a -- sh -c '(" setup " echo; read x); :' <in >out &" \
    "H=$!; exec 5>in 4<out; read x <&4; "

static void begin_cluster(void)
{
    kvt_shell_cluster();
    PRINTS("", "kvctl keyspaces $CLUSTER create locks --strong --replicas 1 --ttl 1h");
}

TEST(holders_take_turns_with_rising_tokens, TAGS(clock))
{
    begin_cluster();
    PRINTS("2\n2\n3\n3\n4\n4\n",
           AWAIT HOLDER(LOCK, "") "for i in 1 2 3; do (exec 5>&-; " LOCK "a 2>>log -- sh -c"
                                  " 'echo $KVCTL_LOCK_TOKEN; echo $(kvctl get" IN
                                  "a.fencing-token)') & done;"
                                  "await '[ $(grep -c waiting log) = 3 ]'; exec 5>&-; wait");
    PRINTS("{\"key\":\"a.fencing-token\",\"value\":\"4\"}\n", "kvctl scan" IN "--json");
}

TEST(command_keeps_its_words_input_and_exit_code, TAGS(clock))
{
    begin_cluster();
    PRINTS("--help -- $x\n", LOCK "a -- echo --help -- '$x'");
    PRINTS("in\n", "echo in | " LOCK "a -- cat 2>&-");
    EXITS(42, "", LOCK "-n a -- sh -c 'exit 42'");
    EXITS(137, "", LOCK "-n a -- sh -c 'kill -9 $$'");
    EXITS(127, "cannot run ./none", LOCK "-n a -- ./none");
    EXITS(126, "cannot run ./cluster.key", LOCK "-n a -- ./cluster.key");
}

TEST(command_does_not_run_without_the_lock, TAGS(clock))
{
    begin_cluster();
    EXITS(2, "needs NAME -- COMMAND", LOCK "a touch ran");
    EXITS(2, "needs NAME -- COMMAND", LOCK "-- touch ran");
    EXITS(2, "needs NAME -- COMMAND", LOCK "a --");
    EXITS(2, "1 to 1024 bytes", LOCK "$(printf %%01025d 0) -- touch ran");
    EXITS(2, "at least 3s", LOCK "a --ttl 2s -- touch ran");
    EXITS(3, "create locks --strong", "kvctl lock $CLUSTER a -- touch ran");
    EXITS(3, "fencing-token", "kvctl put" IN "a.fencing-token text;" LOCK "a -- touch ran");
    PRINTS("", "kvctl put" IN "--if-absent a ann");
    EXITS(6, "held by \"ann\"", LOCK "a --no-wait -- touch ran");
    EXITS(0, "gave up", LOCK "a --wait 1ms --busy-code 0 -- touch ran");
    EXITS(143, "", AWAIT LOCK "a -- touch ran 2>log & await 'grep waiting log'; kill $!; wait $!");
    PRINTS("ann", "[ ! -e ran ] && kvctl scan $CLUSTER && kvctl get" IN "a");
    PRINTS("--no-wait\n", "kvctl --complete lock a --no; kvctl --complete lock a -- ls --no");
}

TEST(waiter_takes_a_lock_that_expires, TAGS(clock))
{
    begin_cluster();
    PRINTS("ran\n", "kvctl put" IN "--ttl 500ms a ann;" LOCK "a -- echo ran");
}

TEST(signal_is_passed_on_and_the_lock_outlasts_the_last_process, TAGS(clock))
{
    begin_cluster();
    EXITS(143, "",
          AWAIT HOLDER(LOCK, "trap \"\" TERM;") "kill $H; kvctl get" IN "-j a >old;"
                                                "await '! kvctl get" IN
                                                "-j a | cmp - old'; kvctl get" IN
                                                "a || exit; exec 5>&-; wait $H");
    EXITS(1, "no value", "kvctl get" IN "a");
}

/* A put of the holder's own value stands for a renewal whose answer was lost. */
TEST(holder_recognizes_its_uncertain_write, TAGS(clock))
{
    begin_cluster();
    PRINTS("", LOCK "a -- sh -c 'kvctl get" IN "a | kvctl put" IN "a'");
    EXITS(1, "no value", "kvctl get" IN "a");
}

TEST(lost_lock_ends_the_command_and_stays_with_the_next_holder, TAGS(clock))
{
    begin_cluster();
    EXITS(9, "was lost", LOCK "b -- kvctl put" IN "b bob");
    EXITS(9, "was lost",
          HOLDER(LOCK, "trap \"echo term\" TERM;") "kvctl put" IN "a ann; cat <&4; wait $H");
    cr_assert_str_eq(kvt_shell_last.out, "term\n");
    PRINTS("annbob", "kvctl get" IN "a && kvctl get" IN "b");
}

/* setsid makes the terminal the controlling one. Only its foreground group may change it. */
TEST(command_gets_the_terminal_and_gives_it_back, TAGS(clock))
{
    begin_cluster();
    if (kvt_shell("setsid -w true") != 0)
        SKIP("the machine lacks the setsid of util-linux");
    cr_assert_eq(
        kvt_shell_on_terminal("setsid -wc sh -c '" LOCK
                              "a -- sh -c \"stty -echo && kill -TSTP 0\" && stty echo' <&1"),
        0, "%s", kvt_shell_last.out);
}

TEST(command_ends_if_kvctl_is_killed, TAGS(clock))
{
    begin_cluster();
    PRINTS("term\n", HOLDER(LOCK, "trap \"echo term\" TERM;") "kill -9 $H; cat <&4");
}

TEST(command_that_ignores_sigterm_is_killed_while_kvctl_is_stopped, TAGS(clock, slow))
{
    begin_cluster();
    EXITS(
        9, "was lost",
        AWAIT HOLDER(
            LOCK "--ttl 5s",
            "trap \"\" TERM; read p x </proc/self/stat; echo $p >pid;") "kill -STOP $H; await "
                                                                        "'grep ^State:.Z "
                                                                        "/proc/$(cat pid)/status'; "
                                                                        "kill -CONT $H; wait $H");
}

TEST(command_ends_if_the_cluster_is_gone, TAGS(clock, slow))
{
    kvt_nodes_serve(1);
    PRINTS("", K "k keyspaces create locks --strong --replicas 1");
    EXITS(9, "not renewed in time",
          K HOLDER("k lock -k locks --ttl 5s --timeout 2s", "") "kill -9 $P1; wait $H");
}
