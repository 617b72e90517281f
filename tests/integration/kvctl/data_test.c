/*
 * The commands of kvctl for many keys and for whole stores.
 */
#include "integration/kvctl/shell.h"
#include "support/tags.h"

#include <stdio.h>

#define TEST(...) Test(kvctl_data, __VA_ARGS__, .init = kvt_shell_begin, .fini = kvt_shell_end)

static void put_three(const char *target)
{
    PRINTS("", "kvctl put %s a1 x && kvctl put %s -e 'a\\xff' 'y\\tz' && kvctl put %s b ''", target,
           target, target);
}

TEST(scan_selects_and_escapes, TAGS(clock))
{
    put_three("-d db");
    PRINTS("a1\tx\na\\xff\ty\\tz\nb\t\n", "kvctl scan -d db");
    PRINTS("a\\xff\na1\n", "kvctl scan -d db --prefix a --reverse --keys-only");
    PRINTS("a\\xff\n", "kvctl scan -d db -e --from 'a\\x80' --to b --keys-only");
    PRINTS("{\"key\":\"a1\",\"value\":\"x\"}\n", "kvctl scan -d db --json --limit 1");
    PRINTS("3\n", "kvctl scan -d db --count");
    PRINTS("0\n", "kvctl scan -d db --to '' && kvctl scan -d db --to '' --count");
    EXITS(2, "not a number", "kvctl scan -d db --limit -1");
    EXITS(3, "cannot write", "kvctl scan -d db >/dev/full");
}

/* Printable ASCII is passed in groups of eight bytes, so each position in a group is tried. */
TEST(special_bytes_are_found_at_any_position, TAGS(clock))
{
    static const char *const CASES[][3] = {{"\\x1f", "\\x1f", "\\u001F"},
                                           {"\\x7f", "\\x7f", "\\u007F"},
                                           {"\\\\", "\\\\", "\\\\"},
                                           {"\\x22", "\"", "\\\""},
                                           {"\\xc2\\x85", "\\xc2\\x85", "\\u0085"},
                                           {"\\xc3\\xa9", "\xc3\xa9", "\xc3\xa9"}};
    static const char PLAIN[] = "~ !#[]01";

    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        char lines[1024], expected[2048];
        int in = 0, out = 0;

        for (int at = 0; at < 9; at++) {
            in += sprintf(lines + in, "put -e %d '%.*s%s%s'\n", at, at, PLAIN, CASES[i][0], PLAIN);
            out += sprintf(expected + out, "%d\t%.*s%s%s\n", at, at, PLAIN, CASES[i][1], PLAIN);
        }
        for (int at = 0; at < 9; at++)
            out += sprintf(expected + out, "{\"key\":\"%d\",\"value\":\"%.*s%s%s\"}\n", at, at,
                           PLAIN, CASES[i][2], PLAIN);
        PRINTS(expected,
               "kvctl put -d db 0 x && kvctl shell -d db <<'END'\n%sEND\n"
               "kvctl scan -d db && kvctl scan -d db --json",
               lines);
    }
}

TEST(prefix_is_counted_and_deleted_only_with_consent, TAGS(clock))
{
    static const char *const TARGETS[] = {"-d db", "$CLUSTER", "$CLUSTER -k strong"};

    kvt_shell_cluster();
    PRINTS("", "kvctl keyspaces $CLUSTER create strong --strong --replicas 1 &&"
               "(echo key,value; echo a,v; echo b,v; seq -f a/%%g,v 600) >keys.csv");
    for (size_t i = 0; i < sizeof TARGETS / sizeof *TARGETS; i++) {
        const char *t = TARGETS[i];

        PRINTS("", "kvctl import %s keys.csv >log", t);
        EXITS(1, "nothing was changed", "echo y | kvctl delete %s --prefix a/", t);
        PRINTS("Keys to delete: 600\n", "kvctl delete %s --prefix a/ --dry-run --yes", t);
        PRINTS("Keys to delete: 600\nKeys deleted: 600\n", "kvctl delete %s -yep 'a\\x2f'", t);
        PRINTS("Keys to delete: 0\n", "kvctl delete %s --prefix a/", t);
        PRINTS("{\"keys\":2}\n{\"deleted\":2}\n", "kvctl delete %s --all -jy", t);
        PRINTS("", "kvctl put %s {t}a v && kvctl put %s {t}b v", t, t);
        PRINTS("{t}b\n{t}a\n", "kvctl scan %s --prefix {t} --reverse --keys-only", t);
        PRINTS("Keys to delete: 2\nKeys deleted: 2\n", "kvctl delete %s -yp {t}", t);
        PRINTS("0\n", "kvctl scan %s --count", t);
    }
    put_three("$CLUSTER");
    EXITS(3, "cannot delete a key", "kvctl delete $CLUSTER --all -y --write-quorum 3");
    EXITS(2, "--prefix is empty", "kvctl delete -d db --prefix '' --yes");
    EXITS(2, "only one of them", "kvctl delete -d db --prefix a b --yes");
    EXITS(2, "--dry-run is for", "kvctl delete -d db a --dry-run");
    EXITS(2, "for one key", "kvctl delete -d db --all --context c");
}

TEST(get_prints_several_keys_and_names_the_missing_ones, TAGS(clock))
{
    kvt_shell_cluster();
    for (int i = 0; i < 2; i++) {
        const char *target = i ? "$CLUSTER" : "-d db";

        put_three(target);
        PRINTS("b\t\na\\xff\ty\\tz\nb\t\n", "kvctl get %s -e b 'a\\xff' b", target);
        EXITS(1, "\"c\" has no value", "kvctl get %s --json c a1", target);
        cr_assert_str_eq(kvt_shell_last.out, "{\"key\":\"a1\",\"value\":\"x\"}\n");
    }
    PRINTS("a1\tx\n", "kvctl get -d db --with-keys a1");
    EXITS(2, "for one key", "kvctl get -d db --context c a1 b");
    EXITS(2, "a key has 1 to", "kvctl get -d db a1 ''");
    EXITS(6, "\"b\" has several",
          "kvctl get $CLUSTER --context c b; for v in 1 2; do"
          " kvctl put $CLUSTER --context c b $v; done; kvctl get $CLUSTER c b d");
}

TEST(keyspaces_are_created_listed_and_dropped, TAGS(clock))
{
    PRINTS("a\nb\tttl=2000ms\n", "export KVCTL_DIR=db; kvctl keyspaces create b --ttl 2s &&"
                                 "kvctl keyspaces create a && kvctl keyspaces");
    EXITS(6, "cannot create b", "kvctl keyspaces -d db create b --ttl 3s");
    EXITS(2, "needs --yes", "kvctl keyspaces -d db drop a");
    EXITS(2, "takes list", "kvctl keyspaces -d db create");
    PRINTS("{\"name\":\"b\",\"ttl_ms\":2000}\n",
           "kvctl keyspaces -d db drop a --yes && kvctl keyspaces -d db list --json");
    EXITS(3, "cannot drop a", "kvctl keyspaces -d db drop a --yes");
    kvt_shell_cluster();
    PRINTS("s\treplicas=1 r=1 w=1 strong\n",
           "kvctl keyspaces $CLUSTER create s --strong --replicas 1 && kvctl keyspaces $CLUSTER");
    PRINTS("", "kvctl keyspaces $CLUSTER drop s -y && kvctl keyspaces $CLUSTER");
}

TEST(dump_goes_through_a_cluster_and_back, TAGS(clock))
{
    kvt_shell_cluster();
    put_three("-d db -k s");
    PRINTS("", "kvctl dump -d db | kvctl load $CLUSTER >log && kvctl dump $CLUSTER dump >log");
    EXITS(3, "File exists", "kvctl dump -d db dump");
    PRINTS("1\n", "kvctl load -d copy/ dump --json | grep -c '\"keys\":3,\"keyspaces\":2'");
    PRINTS("", "kvctl scan -d db -k s >all && kvctl scan -d copy -k s | cmp - all");
    PRINTS("2\n", "kvctl scan $CLUSTER -k s --prefix a --count");
    EXITS(3, "cannot load copy", "kvctl load -d copy dump");
    PRINTS("3\n", "kvctl scan -d copy -k s --count");
    EXITS(3, "No space", "kvctl dump -d db >/dev/full");
}

/* The limit on the size of files ends the program by a signal. */
TEST(output_that_a_signal_cuts_off_leaves_no_file, TAGS(clock))
{
    PRINTS("", "head -c 300000 /dev/urandom | kvctl put -d db a");
    PRINTS("", "! (ulimit -c 0;" KVT_LIMIT_FILES "100; kvctl dump -d db dump) && test ! -e dump");
    PRINTS("db\n", "! (ulimit -c 0;" KVT_LIMIT_FILES "100; kvctl export -d db out) && ls");
    PRINTS("db\ndump\n", "kvctl dump -d db dump >&2 && ls");
}

TEST(load_if_absent_keeps_keys_and_lists_those_that_differ, TAGS(clock))
{
    static const char *const TARGETS[] = {"-d db", "$CLUSTER"};

    kvt_shell_cluster();
    EXITS(0, "",
          "for k in a b 'c\\t\\xff'; do kvctl put -d old -e \"$k\" old || exit; done;"
          "kvctl put -d old -k space d old && kvctl dump -d old dump");
    for (size_t i = 0; i < 2; i++) {
        EXITS(0, "",
              "T=\"%s\"; kvctl put $T b old && kvctl put $T -e 'c\\t\\xff' new &&"
              "kvctl put $T -k space d new",
              TARGETS[i]);
        PRINTS("differs\t\tc\\t\\xff\ndiffers\tspace\td\n"
               "loaded: keys 1, keyspaces 2, 271 B; kept 3, differing 2\n",
               "kvctl load %s --if-absent dump", TARGETS[i]);
        PRINTS(
            "{\"keyspace\":\"\",\"key_base64\":\"Ywn/\"}\n{\"keyspace\":\"space\",\"key\":\"d\"}\n"
            "{\"keys\":0,\"keyspaces\":2,\"bytes\":271,\"kept\":4,\"differing\":2}\n",
            "kvctl load %s --if-absent --json <dump", TARGETS[i]);
        PRINTS("oldnew", "T=\"%s\"; kvctl get $T a && kvctl get $T -k space d", TARGETS[i]);
    }
    EXITS(5, "truncated", "head -c 200 dump | kvctl load -d db --if-absent");
    PRINTS("new", "kvctl get -d db -k space d");
    PRINTS("old", "kvctl load -d new --if-absent dump >&2 && kvctl get -d new a");
}

TEST(siblings_are_shown_dumped_and_replaced, TAGS(clock))
{
    kv *node = kvt_shell_cluster();
    kv_result before = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    cr_assert_eq(kv_get(node, "k", 1, NULL, &before), KV_ENOTFOUND);
    op.context = before.context;
    OK(kv_put(node, "k", 1, "a", 1, &op, NULL));
    OK(kv_put(node, "k", 1, "b", 1, &op, NULL));
    kv_result_free(&before);
    EXITS(6, "left 2 values", "kvctl get $CLUSTER k");
    EXITS(0, "keys with siblings: 1", "kvctl scan $CLUSTER");
    PRINTS("k\ta\nk\tb\n", "kvctl scan $CLUSTER --limit 1 2>log | sort");
    PRINTS("k\n1\n", "kvctl scan $CLUSTER --keys-only && kvctl scan $CLUSTER --count");
    EXITS(6, "--placed", "kvctl dump $CLUSTER dump && kvctl load -d db dump");
    PRINTS("a\nb\n", "kvctl load -d db --placed dump >log && kvctl get -d db k | sort");
    PRINTS("c", "kvctl put $CLUSTER k c && kvctl get $CLUSTER k");
}

TEST(write_with_a_context_replaces_only_what_was_read, TAGS(clock))
{
    EXITS(1, "no value", "kvctl put -d db other x && kvctl get -d db --context seen k");
    PRINTS("a", "kvctl put -d db --context seen k a && kvctl get -d db --context new k");
    EXITS(6, "was written since", "kvctl put -d db --context seen k b");
    EXITS(6, "was written since", "kvctl delete -d db --context seen k");
    EXITS(3, "another key", "kvctl put -d db --context new other b");
    EXITS(3, "is empty", ": >empty; kvctl delete -d db --context empty k");
    EXITS(3, "cannot write /dev/full", "kvctl get -d db --context /dev/full k");
    EXITS(1, "no value", "kvctl delete -d db --context new k && kvctl get -d db k");
    kvt_shell_cluster();
    PRINTS("ab", "kvctl put $CLUSTER k a && kvctl get $CLUSTER --zone east --context seen k &&"
                 "kvctl put $CLUSTER --context seen k b && kvctl get $CLUSTER k");
    EXITS(6, "left 2 values",
          "kvctl put $CLUSTER --context seen k c && kvctl get $CLUSTER --context seen k");
    PRINTS("bc", "kvctl put $CLUSTER --context seen k bc && kvctl get $CLUSTER k");
}

TEST(terminal_gets_a_bar_but_no_dump, TAGS(clock))
{
    EXITS(0, "", "kvctl put -d db a b && kvctl dump -d db dump && kvctl load -d quiet dump");
    cr_assert_str_empty(kvt_shell_last.err);
    cr_assert_eq(kvt_shell_on_terminal("kvctl dump -d db"), 2);
    cr_assert_eq(kvt_shell_on_terminal("kvctl load -d copy dump"), 0);
    cr_assert(strstr(kvt_shell_last.out, "##] 100%"), "%s", kvt_shell_last.out);
    cr_assert(strstr(kvt_shell_last.out, "\r\033[Kloaded: keys 1"), "%s", kvt_shell_last.out);
}

TEST(backup_is_restored_unless_it_is_damaged, TAGS(clock))
{
    put_three("-d db");
    EXITS(0, "", "kvctl compact -d db && kvctl put -d db c d && kvctl backup -d db saved");
    EXITS(3, "cannot back up", "kvctl backup -d db saved");
    EXITS(3, "cannot restore", "kvctl restore -d db saved");
    PRINTS("4\n", "rm -r db; kvctl restore -d db saved >log && kvctl scan -d db --count");
    PRINTS(
        "",
        "rm -r db; printf rust | dd of=$(ls -S saved/*.sst | head -n 1) bs=1 seek=8 conv=notrunc");
    EXITS(5, "cannot rely on the backup", "kvctl restore -d db saved");
    EXITS(5, "cannot dump", "kvctl dump -d saved dump");
    EXITS(5, "checkpoint without damage", "kvctl backup -d saved again");
    EXITS(5, "the copy is removed", "mkdir empty; kvctl backup -d saved empty");
    PRINTS("empty\nlog\nsaved\n", "ls; ls -A empty");
}

TEST(backup_finds_damage_that_the_store_has_not_met, TAGS(clock))
{
    EXITS(0, "",
          "for key in a b; do head -c 50000 /dev/urandom | kvctl put -d db $key; done && "
          "kvctl compact -d db && kvctl backup -d db saved && "
          "printf rust | dd of=$(ls -S db/*.sst | head -n 1) bs=1 seek=75000 conv=notrunc");
    EXITS(5, "cannot rely on the backup", "kvctl backup -d db again");
    /* A compaction replaces the block by a missing range. */
    EXITS(5, "missing ranges", "kvctl compact -d db 2>log; kvctl backup -d db again");
    EXITS(3, "not empty", "kvctl backup -d db saved");
    PRINTS("", "test ! -e again && test -e saved/CURRENT");
}

TEST(compact_frees_the_space_of_a_deleted_value, TAGS(clock))
{
    EXITS(0, "", "head -c 100000 /dev/urandom | kvctl put -d db a && kvctl compact -d db");
    PRINTS("1\n", "find db -name '*.sst' -size +90k | wc -l");
    EXITS(0, "", "kvctl delete -d db a && kvctl compact -d db");
    PRINTS("", "find db -name '*.sst' -size +90k");
}

TEST(table_format_is_chosen_kept_and_upgraded, TAGS(clock))
{
    EXITS(0, "",
          "seq 10000 | sed 's/.*/key&,1/' >rows.csv && "
          "kvctl import -d db --no-header --table-format 1 rows.csv && kvctl compact -d db");
    EXITS(0, "", "kvctl put -d db --table-format 1 a b && kvctl compact -d db && cp -r db old");
    EXITS(0, "", "kvctl compact -d db --table-format 2");
    PRINTS("", "test $(cat db/*.sst | wc -c) -lt $(($(cat old/*.sst | wc -c) / 2))");
    EXITS(3, "kvctl load --table-format 1", "kvctl put -d db --table-format 1 c d");
    EXITS(0, "", "kvctl dump -d db | kvctl load -d back --table-format 1");
    PRINTS("10001\n", "kvctl put -d back --table-format 1 a c && kvctl scan -d back | wc -l");
    EXITS(2, "not a number from 1 to 2", "kvctl put -d db --table-format 3 a b");
    EXITS(2, "--table-format needs --dir", "kvctl compact -s unused --table-format 2");
    EXITS(2, "not for a line", "echo 'put --table-format 2 a b' | kvctl shell -d old");
}

TEST(compact_reports_a_damaged_table, TAGS(clock))
{
#define DAMAGE_AND_COMPACT                                                                     \
    "for k in a b; do head -c 20000 /dev/urandom | kvctl put $T $k; done; kvctl compact $T ||" \
    " exit 9; printf rust | dd of=$(ls -S %s/*.sst | head -n 1) bs=1 seek=9000 conv=notrunc;"  \
    "kvctl put $T aa c; kvctl compact $T"
    EXITS(5, "a damaged table", "T='-d db';" DAMAGE_AND_COMPACT, "db");
    EXITS(5, "a damaged table", "kvctl compact -d db");
    kvt_shell_cluster_on_disk();
    EXITS(5, "a damaged table", "T=$CLUSTER;" DAMAGE_AND_COMPACT, "node");
}

TEST(running_node_is_compacted_backed_up_and_verified, TAGS(clock))
{
    kvt_shell_cluster_on_disk();
    PRINTS("", "head -c 100000 /dev/urandom >value && kvctl put $CLUSTER a <value");
    PRINTS("1\n", "kvctl compact $CLUSTER | grep -c '^127.0.0.1:[0-9]*: compacted'");
    PRINTS("1\n", "kvctl verify $CLUSTER --json | grep -c '\"problems\":0,\"member\"'");
    EXITS(0, "", "kvctl backup $CLUSTER --node ${SEEDS#* } monday");
    EXITS(0, "", "kvctl restore -d db backups/monday && kvctl get -d db a | cmp - value");
    EXITS(3, "cannot back up", "kvctl backup $CLUSTER monday");
    EXITS(3, "cannot back up", "kvctl backup $CLUSTER ../outside");
    EXITS(3, "no member has", "kvctl verify $CLUSTER --node nobody");
    EXITS(2, "needs --dir", "kvctl compact $CLUSTER -k other");
    EXITS(5, "damage: ",
          "printf rust | dd of=$(ls -S node/*.sst | head -n 1) bs=1 seek=9000 "
          "conv=notrunc; kvctl verify $CLUSTER");
}

TEST(backup_of_a_damaged_node_fails, TAGS(clock))
{
    kvt_shell_cluster_on_disk();
    EXITS(0, "", "head -c 100000 /dev/urandom | kvctl put $CLUSTER a && kvctl compact $CLUSTER");
    EXITS(0, "", "printf rust | dd of=$(ls -S node/*.sst | head -n 1) bs=1 seek=9000 conv=notrunc");
    EXITS(0, "", "kvctl backup $CLUSTER --no-verify monday");
    EXITS(5, "cannot rely on the backup of 127.0.0.1:", "kvctl backup $CLUSTER tuesday");
}

TEST(store_in_use_is_read_and_backed_up, TAGS(clock))
{
    kv *db;

    OK(kv_open(kvt_shell_path("db"), NULL, &db));
    OK(kv_put(db, "a", 1, "1", 1, NULL, NULL));
    OK(kv_flush(db));
    OK(kv_put(db, "b", 1, "2", 1, NULL, NULL));
    PRINTS("2", "kvctl get -d db b");
    PRINTS("", "for c in verify keyspaces export dump; do kvctl $c -d db >out || exit; done");
    PRINTS("a\t1\nb\t2\n", "kvctl backup -d db copy >out && kvctl scan -d copy");
    PRINTS("a\t1\nb\t2\n", "kv-dump save db | kv-dump load loaded && kvctl scan -d loaded");
    OK(kv_close(db));
}

TEST(running_node_is_read_again_for_each_line_of_a_shell, TAGS(clock))
{
    kvt_shell_cluster_on_disk();
    PRINTS("1 2\n",
           "mkfifo in out; kvctl shell -d node <in >out & exec 3>in 4<out; "
           "kvctl put $CLUSTER a 1; echo get a >&3; read x <&4; "
           "kvctl put $CLUSTER a 2; echo get a >&3; read y <&4; exec 3>&-; wait; echo $x $y");
    PRINTS("2", "kvctl backup -d node copy >said && kvctl get -d copy a");
}

/* The end of a table has its filter, its index and its footer, whose damage may lose no key. */
TEST(salvage_mends_all_that_verify_finds, TAGS(clock))
{
    static const int FROM_END[] = {4, 300, 500, 3000};
    kv_options options = KV_OPTIONS_INIT;
    unsigned without_loss = 0;
    kv *db;

    options.durability = KV_OS;
    options.compression = KV_COMPRESS_NONE;
    OK(kv_open(kvt_shell_path("sound"), &options, &db));
    for (unsigned key = 0; key < 300; key++)
        OK(kv_put(db, &key, sizeof key, "a value of thirty-two characters", 32, NULL, NULL));
    OK(kv_flush(db));
    OK(kv_close(db));
    PRINTS("losses: 0\n", "kvctl verify -d sound >log && kvctl salvage -d sound -n");
    for (size_t i = 0; i < sizeof FROM_END / sizeof *FROM_END; i++) {
        EXITS(5, "kvctl salvage --help",
              "rm -rf db; cp -r sound db; t=$(ls -S db/*.sst | head -n 1); printf rust |"
              "dd of=$t bs=1 seek=$(($(wc -c <$t) - %d)) conv=notrunc; kvctl verify -d db",
              FROM_END[i]);
        EXITS(5, "", "cksum db/* >sums; kvctl salvage -d db --dry-run");
        EXITS(0, "", "cksum db/* | cmp - sums && kvctl salvage -d db");
        if (strstr(kvt_shell_last.out, "losses: 0\n")) {
            without_loss++;
            PRINTS("300\n", "kvctl scan -d db --count");
        }
        EXITS(0, "", "kvctl verify -d db && test $(kvctl scan -d db --count) -gt 100");
    }
    cr_assert(without_loss > 0 && without_loss < sizeof FROM_END / sizeof *FROM_END);
}

TEST(reading_the_directory_of_a_node_gives_a_note, TAGS(clock))
{
    static const char *const READS[] = {"get a", "scan", "keyspaces", "export", "dump"};

    kvt_shell_cluster_on_disk();
    EXITS(0, "", "kvctl put $CLUSTER a b && kvctl backup $CLUSTER n && kvctl put -d db a b");
    for (size_t i = 0; i < sizeof READS / sizeof *READS; i++) {
        EXITS(0, "backups/n is one node of a cluster", "kvctl %s -d backups/n", READS[i]);
        EXITS(0, "", "kvctl %s -d db && kvctl %s $CLUSTER", READS[i], READS[i]);
        cr_assert(!strstr(kvt_shell_last.err, "one node"), "%s", kvt_shell_last.err);
    }
}

TEST(add_prints_the_sum, TAGS(clock))
{
    EXITS(2, "not a whole number", "kvctl add -d db n 1.5");
    EXITS(2, "not a whole number", "kvctl add -d db n ' 1'");
    EXITS(2, "not a whole number", "kvctl add -d db n 9223372036854775808");
    EXITS(2, "a key has", "kvctl add -d db ''");
    PRINTS("", "test ! -e db");
    PRINTS("1\n-4\n-4", "kvctl add -d db n && kvctl add -d db -- n -5 && kvctl get -d db n");
    PRINTS("{\"key\":\"n\",\"sum\":6}\n", "kvctl add -d db --json --if-present n +10");
    EXITS(7, "was added", "kvctl add -d db n >/dev/full");
    EXITS(6, "cannot add", "kvctl add -d db --if-present other");
    EXITS(3, "cannot add", "kvctl add -d db n 9223372036854775807");
    EXITS(3, "cannot add", "kvctl put -d db text abc && kvctl add -d db text");
    PRINTS("1\n", "kvctl add -d db t --ttl 1h >log && kvctl get -d db t --json | grep -c expires");
    kvt_shell_cluster();
    EXITS(3, "strong", "kvctl add $CLUSTER n");
    EXITS(3, "no keyspace", "kvctl add $CLUSTER -k s n");
    PRINTS("2\n", "kvctl keyspaces $CLUSTER create s --strong --replicas 1 &&"
                  "kvctl add $CLUSTER -k s n 2");
}

TEST(touch_changes_only_the_expiry, TAGS(clock))
{
    EXITS(2, "needs --ttl or --no-ttl", "kvctl touch -d db k");
    EXITS(2, "only one of them", "kvctl touch -d db k --ttl 1h --no-ttl");
    EXITS(3, "db", "kvctl touch -d db k --ttl 1h");
    PRINTS("", "test ! -e db && kvctl put -d db k v");
    EXITS(1, "the key has no value", "kvctl touch -d db other --ttl 1h");
    PRINTS("1\n", "kvctl touch -d db k --ttl 1h && kvctl get -d db k --json | grep -c expires");
    PRINTS("{\"key\":\"k\",\"value\":\"v\"}\n",
           "echo touch k --no-ttl | kvctl shell -d db && kvctl get -d db k --json");
    PRINTS("v", "kvctl get -d db k --context seen && cp seen old &&"
                " for i in 1 2; do kvctl touch -d db k --ttl 1h --context seen || exit; done");
    EXITS(6, "was written since", "kvctl touch -d db k --ttl 1h --context old");
    kvt_shell_cluster();
    EXITS(3, "strong", "kvctl touch $CLUSTER k --ttl 1h");
    PRINTS("1\n", "kvctl keyspaces $CLUSTER create s --strong --replicas 1 &&"
                  " kvctl put $CLUSTER -k s k v && kvctl touch $CLUSTER -k s k --ttl 1h &&"
                  " kvctl get $CLUSTER -k s k --json | grep -c '\"v\".*expires'");
    EXITS(1, "the key has no value", "kvctl touch $CLUSTER -k s other --no-ttl");
}

/* The shell writes when it has read the end of a round, so each change is a round of its own. */
TEST(watch_prints_the_keys_and_their_changes, TAGS(clock))
{
    kv *node = kvt_shell_cluster();
    kv_result before = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    EXITS(2, "either KEY or --prefix", "kvctl watch $CLUSTER");
    EXITS(2, "either KEY or --prefix", "kvctl watch $CLUSTER a --prefix a");
    PRINTS("", "kvctl put $CLUSTER a1 x && kvctl put $CLUSTER b y");
    PRINTS("value\ta1\tx\ncurrent\nvalue\ta\\xff\t\\x1b\\n\ncurrent\ngone\ta1\ncurrent\n",
           "n=0; kvctl watch $CLUSTER --prefix a --rounds 3 | while read -r line; do"
           " printf '%%s\\n' \"$line\"; [ \"$line\" = current ] || continue; case $((n += 1)) in"
           " 1) kvctl put $CLUSTER -e 'a\\xff' '\\x1b\\n';; 2) kvctl delete $CLUSTER a1;; esac;"
           " done");
    PRINTS("current\n", "kvctl watch $CLUSTER --prefix '' --changes -n 1");
    cr_assert_eq(kv_get(node, "k", 1, NULL, &before), KV_ENOTFOUND);
    op.context = before.context;
    OK(kv_put(node, "k", 1, "a", 1, &op, NULL));
    OK(kv_put(node, "k", 1, "b", 1, &op, NULL));
    kv_result_free(&before);
    PRINTS("value\tk\ta\tb\ncurrent\n", "kvctl watch $CLUSTER k -n 1");
    PRINTS(
        "{\"event\":\"value\",\"key\":\"k\",\"siblings\":[{\"value\":\"a\"},{\"value\":\"b\"}]}\n"
        "{\"event\":\"current\"}\n",
        "kvctl watch $CLUSTER k -n 1 --json");
    EXITS(3, "cannot write", "kvctl watch $CLUSTER b >/dev/full");
    EXITS(3, "cannot watch",
          "kvctl keyspaces $CLUSTER create s && mkfifo lines &&"
          " { { read -r line && kvctl keyspaces $CLUSTER drop s -y; cat; } <lines >log & } &&"
          " kvctl watch $CLUSTER -k s k >lines");
}
