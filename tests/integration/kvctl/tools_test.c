/*
 * kv-dump and kv-salvage, and the loads that they share with kvctl (tools/tools.h).
 */
#include "integration/kvctl/shell.h"
#include "support/tags.h"

#define TEST(...) Test(kvctl_tools, __VA_ARGS__, .init = kvt_shell_begin, .fini = kvt_shell_end)

static const char *const LOADS[] = {"kv-dump load", "kvctl load -d"};

/* The dump has two values of 300,000 bytes. The first 500,000 bytes have one of them. */
static void make_dump(void)
{
    PRINTS("", "for k in a b; do head -c 300000 /dev/zero | kvctl put -d db $k; done;"
               "kv-dump save db >dump && rm -r db");
}

TEST(questions_are_answered_and_create_nothing, TAGS(clock))
{
    PRINTS("usage: kv-dump\nusage: kv-salvage\n",
           "(kv-dump load --help && kv-salvage --help) | grep -o '^usage: [a-z-]*'");
    PRINTS("kv-dump\nkv-salvage\n", "(kv-dump --version && kv-salvage --version) | cut -d' ' -f1");
    EXITS(2, "usage:", "kv-dump load");
    EXITS(2, "usage:", "kv-salvage");
    PRINTS("", "ls -A");
}

TEST(failed_load_leaves_what_was_there_before, TAGS(clock))
{
    make_dump();
    for (size_t i = 0; i < 2; i++) {
        PRINTS("", "rm -rf new empty used; mkdir empty used; touch used/mine");
        PRINTS("", "for d in new empty used; do ! head -c 500000 dump | %s $d || exit; done",
               LOADS[i]);
        PRINTS(".\n./dump\n./empty\n./used\n./used/mine\n", "find . | LC_ALL=C sort");
        PRINTS("2\n2\n2\n",
               "for d in new empty used; do %s $d <dump >&2 && kvctl scan -d $d -c; done",
               LOADS[i]);
    }
}

/* The limit would also apply to the file for the messages, so a pipe takes them. */
TEST(load_that_cannot_create_its_store_leaves_none, TAGS(clock))
{
    make_dump();
    PRINTS("", "mkdir empty used; touch used/mine");
    for (size_t i = 0; i < 2; i++) {
        PRINTS("6\n",
               "for n in 1 20; do for d in new empty used; do (" KVT_LIMIT_FILES "$n;"
               " %s $d <dump 2>&1 || echo failed); done; done | grep -c ^failed",
               LOADS[i]);
        PRINTS("2\n",
               "for d in new empty; do (" KVT_LIMIT_FILES "0;"
               " %s $d <dump 2>&1 || echo failed); done |"
               " grep -c ^failed",
               LOADS[i]);
        PRINTS(".\n./dump\n./empty\n./used\n./used/mine\n", "find . | LC_ALL=C sort");
    }
}

TEST(failed_load_keeps_the_remains_of_another_store, TAGS(clock))
{
    make_dump();
    PRINTS("", "kv-dump load db <dump && rm db/CURRENT && cksum db/* >sums");
    EXITS(5, "CURRENT is missing", "kvctl load -d db dump");
    PRINTS("", "cksum db/* | cmp - sums");
}

/* The small dump ends within the bytes that are read ahead. */
TEST(only_kvctl_refuses_input_after_the_dump, TAGS(clock))
{
    make_dump();
    EXITS(0, "", "kvctl put -d db a b && kvctl dump -d db small && rm -r db");
    EXITS(5, "goes on after", "cat dump small | kvctl load -d new");
    EXITS(5, "goes on after", "cat small small | kvctl load -d new");
    EXITS(5, "goes on after", "(cat small; echo) | kvctl load -d new");
    PRINTS("dump\nsmall\n", "ls -A");
    PRINTS("b", "cat small small | kv-dump load new && kvctl get -d new a");
    kvt_shell_cluster();
    EXITS(5, "goes on after", "cat small small | kvctl load $CLUSTER");
}

/* A pipe holds 64 KiB, so the load has created its store when head ends. */
TEST(load_that_a_signal_ends_leaves_no_store, TAGS(clock))
{
#define LOAD_AND_KILL \
    "%s %s <pipe & exec 3>pipe; head -c 500000 dump >&3; kill -%s $!; exec 3>&-; wait $!"
    make_dump();
    PRINTS("", "mkfifo pipe; mkdir empty");
    EXITS(1, "a signal has ended", LOAD_AND_KILL, LOADS[0], "empty", "TERM");
    EXITS(3, "a signal has ended", LOAD_AND_KILL, LOADS[1], "new", "TERM");
    PRINTS(".\n./dump\n./empty\n./pipe\n", "find . | LC_ALL=C sort");
    EXITS(128 + 9, "", LOAD_AND_KILL, LOADS[0], "new", "KILL");
    PRINTS("", "test ! -e new && kv-dump load new <dump");
}

Test(kvctl_tools, largest_value_is_dumped_and_loaded, TAGS(clock), .init = kvt_shell_begin,
     .fini = kvt_shell_end)
{
    PRINTS("67108864\n", "head -c 67108864 /dev/zero | kvctl put -d db a &&"
                         "kv-dump save db | kv-dump load copy && kvctl get -d copy a | wc -c");
    EXITS(3, "more than 64.0 MiB", "head -c 67108865 /dev/zero | kvctl put -d db a");
}

TEST(salvage_finds_a_damaged_block, TAGS(clock))
{
    EXITS(0, "",
          "for k in a b; do head -c 20000 /dev/urandom | kvctl put -d db $k; done;"
          "kvctl compact -d db");
    EXITS(1, "KV_ECORRUPT",
          "printf rust | dd of=$(ls -S db/*.sst | head -n 1) bs=1 seek=9000 conv=notrunc;"
          "kv-dump save db >dump");
    PRINTS("1\n", "kv-salvage db | grep -c ^salvage-loss");
    PRINTS("b\n", "kv-dump save db | kv-dump load copy && kvctl scan -d copy --keys-only");
}
