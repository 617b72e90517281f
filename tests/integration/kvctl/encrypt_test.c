/*
 * kvctl, kv-dump and kv-salvage with encrypted stores.
 */
#include "engine/crypt/cipher.h"
#include "integration/kvctl/shell.h"
#include "support/skip.h"
#include "support/tags.h"

#include <limits.h>
#include <stdlib.h>

#define TEST(name) \
    Test(kvctl_encrypt, name, TAGS(clock), .init = kvt_shell_begin, .fini = kvt_shell_end)

#define KEY    " --store-key-file key "
#define OTHER  " --store-key-file other "
#define SUMS   "find db -type f ! -name LOCK | sort | xargs cksum"
#define HIDDEN "! grep -rl CONFIDENTIAL ."

static void make_keys(void)
{
    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    PRINTS("", "kvctl keygen key && kvctl keygen other");
}

TEST(each_command_works_with_the_key_and_changes_nothing_without)
{
    static const char *const LINES[] = {
        "kvctl get -d db a",
        "kvctl put -d db b CONFIDENTIAL",
        "kvctl add -d db n",
        "kvctl delete -d db n",
        "kvctl scan -d db",
        "kvctl keyspaces -d db create s",
        "echo get a | kvctl shell -d db",
        "printf 'key,value\\nc,CONFIDENTIAL' | kvctl import -d db -",
        "kvctl export -d db --plain",
        "kvctl dump -d db --plain",
        "kvctl backup -d db backup",
        "kvctl restore -d restored backup",
        "kvctl verify -d db",
        "kvctl salvage -d db",
        "kvctl compact -d db",
        "kv-dump save db --plain",
        "kv-salvage db"};

    make_keys();
    PRINTS("", "kvctl put -d db a CONFIDENTIAL" KEY);
    for (size_t i = 0; i < sizeof LINES / sizeof *LINES; i++) {
        int refused = strstr(LINES[i], "kvctl") ? 8 : 1;

        PRINTS("", SUMS " >sums");
        EXITS(refused, "it is encrypted", "%s", LINES[i]);
        EXITS(refused, "its key is not", "%s" OTHER, LINES[i]);
        PRINTS("", SUMS " | diff sums - && %s" KEY ">/dev/null && " HIDDEN, LINES[i]);
    }
    PRINTS("a\nb\nc\n", "KVCTL_STORE_KEY_FILE=key kvctl scan -d restored --keys-only");
}

TEST(plain_output_must_be_asked_for)
{
    make_keys();
    PRINTS("", "kvctl put -d db a CONFIDENTIAL" KEY);
    EXITS(2, "--plain", "kvctl dump -d db file" KEY);
    EXITS(2, "--plain", "KVCTL_STORE_KEY_FILE=key kvctl export -d db file");
    EXITS(2, "--plain", "kv-dump save db >saved" KEY);
    PRINTS("", "test ! -e file && test ! -s saved");
    PRINTS("",
           "kvctl dump -d db --plain" KEY "| kv-dump load --store-key-file=other second && "
           "kv-dump save second --plain" OTHER "| kvctl load -d third >report" KEY "&& " HIDDEN);
    PRINTS("CONFIDENTIAL", "kvctl get -d third a" KEY);
}

TEST(unusable_key_file_creates_no_store)
{
    static const char *const FILES[] = {"empty", "short", "long", "missing/key", ".", "''"};

    make_keys();
    PRINTS("", ": >empty && printf %%15s >short && printf %%257s >long && "
               "kvctl put -d plain a b && kv-dump save plain >dump");
    for (size_t i = 0; i < sizeof FILES / sizeof *FILES; i++) {
        EXITS(3, "key file", "kvctl put -d db a b --store-key-file %s", FILES[i]);
        cr_assert_null(strstr(kvt_shell_last.err, "missing"), "the name may be a key by mistake");
        EXITS(1, "key file", "kv-dump load db --store-key-file %s <dump", FILES[i]);
    }
    EXITS(2, "usage:", "kv-dump load db --store-key-file <dump");
    EXITS(2, "needs --store-key-file", "kvctl encrypt -d plain");
    EXITS(2, "needs --store-key-file", "kvctl salvage -d plain --encrypt-existing");
    PRINTS("", "test ! -e db");
}

TEST(new_key_of_zeros_is_refused)
{
    make_keys();
    PRINTS("", "head -c 32 /dev/zero >bytes && printf '%%064d\\n' 0 >digits && "
               "printf %%032d 1 >key && kvctl put -d db a b" KEY);
    EXITS(3, "only zeros", "kvctl put -d second a b --store-key-file bytes");
    EXITS(3, "only zeros", "cat digits | kvctl put -d second a b --store-key-file /dev/stdin");
    EXITS(3, "only zeros", "kvctl encrypt -d db --old-store-key-file key --store-key-file digits");
    PRINTS("b", "test ! -e second && kvctl get -d db a" KEY);
}

TEST(missing_key_file_is_created_only_with_a_store)
{
    make_keys();
    EXITS(0, "back up the key file",
          "umask 0; kvctl put -d db a CONFIDENTIAL --store-key-file new");
    PRINTS("new\n", HIDDEN " && grep -qxE '[0-9a-f]{64}' new && find new -perm 600");
    EXITS(0, "back up the key file",
          "kv-dump save db --plain --store-key-file new | kv-dump load b --store-key-file b.key");
    PRINTS("CONFIDENTIAL", "! cmp -s new b.key && kvctl get -d b a --store-key-file b.key");
    PRINTS("", "kvctl put -d plain a b && ln -s lost link");
    EXITS(8, "only for a new store", "kvctl put -d db a b --store-key-file lost");
    EXITS(8, "kvctl keygen", "kvctl encrypt -d plain --store-key-file lost");
    EXITS(8, "does not exist", "kvctl restore -d c db --store-key-file lost");
    EXITS(8, "symbolic link", "kvctl put -d c a b --store-key-file link");
    PRINTS("", "test ! -e lost && test ! -e c && find . -name '*.tmp' -name 'key*'");
}

TEST(key_is_the_exact_bytes_of_a_file_or_pipe)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    make_keys();
    o.store_key = (kv_slice){" any\0bytes at all\r\n", 19};
    OK(kv_open(kvt_shell_path("db"), &o, &db));
    OK(kv_put(db, "a", 1, "b", 1, NULL, NULL));
    PRINTS(
        "b",
        "printf ' any\\000bytes at all\\r\\n' | tee key | "
        "kvctl backup -d db copy --store-key-file /dev/stdin >report && kvctl get -d copy a" KEY);
    OK(kv_close(db));
}

TEST(key_file_that_an_editor_has_changed_is_named_as_such)
{
    static const struct {
        const char *text, *advice;
    } FORMS[] = {{"the first line\\nthe second line\\n", "LF line ends, with one"},
                 {"the first line\\nthe second line", "LF line ends, without one"},
                 {"the first line\\r\\nthe second line\\r\\n", "CRLF line ends, with one"},
                 {"the first line\\r\\nthe second line", "CRLF line ends, without one"},
                 {"\\357\\273\\277the first line\\r\\nthe second line\\r\\n\\r\\n", NULL},
                 {"the first line\\nthe second line \\t\\n  \\n", NULL}};

    make_keys();
    for (size_t i = 0; i < sizeof FORMS / sizeof *FORMS; i++) {
        char advice[64];

        PRINTS("b",
               "rm -rf db && printf '%s' >key && kvctl put -d db a b" KEY
               "&& kvctl get -d db a" KEY,
               FORMS[i].text);
        (void)snprintf(advice, sizeof advice, "with %s", FORMS[i].advice ? FORMS[i].advice : "");
        for (size_t k = 0; FORMS[i].advice && k < sizeof FORMS / sizeof *FORMS; k++)
            if (k != i)
                EXITS(8, advice, "printf '%s' >saved && kvctl get -d db a --store-key-file saved",
                      FORMS[k].text);
    }
    EXITS(8, "--old-store-key-file differs from its key only in line ends",
          "kvctl put -d second a b" OTHER "&& tr -d '\\n' <other >saved && "
          "kvctl encrypt -d second --old-store-key-file saved" KEY);
}

/* Runs a program, and fails its syncs of one path. LeakSanitizer does not work under a tracer. */
#define FAIL_SYNC \
    "ASAN_OPTIONS=detect_leaks=0 strace -f -o trace -P \"$(pwd -P)/%s\" -e inject=fsync:error=%s "
#define LINKED " --store-key-file links/key "

static void need_strace(void)
{
    if (kvt_shell("strace -o trace -e inject=fsync:error=EIO true") != 0)
        SKIP("strace is missing, or may not trace");
}

TEST(key_file_is_synced_before_a_store_depends_on_it)
{
    static const char *const NEEDED[] = {"new/keys/key", "new/keys", "new", "hop", "links"};
    static const char *const LINES[] = {
        "kvctl put -d stores/a a b" LINKED,
        "kvctl load -d stores/b dump" LINKED,
        "kv-dump load stores/c <dump" LINKED,
        "kvctl restore -d stores/d stores/a" LINKED,
        "kvctl encrypt -d stores/plain" LINKED,
        "kvctl encrypt -d stores/other --old-store-key-file other" LINKED,
        "kvctl encrypt -d stores/other --old-store-key-file links/key" OTHER,
        "kvctl salvage -d stores/other --old-store-key-file other" LINKED,
        "kv-salvage stores/other --old-store-key-file links/key" OTHER,
        "kv-salvage stores/other --old-store-key-file other" LINKED};
    static const char *const STATE = "find stores -type f | sort | xargs cksum";

    make_keys();
    need_strace();
    PRINTS("", "mkdir -p new/keys hop links stores && cp key new/keys && "
               "ln -s \"$PWD/new/keys\" hop/keys && ln -s ../hop/keys/key links/key && "
               "kvctl put -d stores/plain a b && kvctl dump -d stores/plain >dump && "
               "kvctl put -d stores/other a b" OTHER);
    for (size_t i = 0; i < sizeof LINES / sizeof *LINES; i++) {
        PRINTS("", "cat key >new/keys/key && %s >sums", STATE);
        for (size_t n = 0; n < sizeof NEEDED / sizeof *NEEDED; n++)
            EXITS(strstr(LINES[i], "kvctl") ? 3 : 1, "cannot sync the key file", FAIL_SYNC "%s",
                  NEEDED[n], "EIO", LINES[i]);
        PRINTS("", "%s | diff sums - && %s >report", STATE, LINES[i]);
    }
    EXITS(3, "cannot sync the key file",
          FAIL_SYNC "timeout 20 kvctl serve -d node -l 127.0.0.1:0 --key-file other" KEY, "key",
          "EIO");
    PRINTS("b", "test ! -e node && " FAIL_SYNC "kvctl get -d stores/a a" KEY, "key", "EIO");
}

TEST(key_file_is_synced_again_only_after_a_change)
{
    static const char *const CHANGES[] = {"cat other >key", "cp other copy && mv copy key"};

    make_keys();
    need_strace();
    PRINTS("", "cp other key && kvctl put -d db a b" KEY);
    for (size_t i = 0; i < sizeof CHANGES / sizeof *CHANGES; i++) {
        PRINTS("", FAIL_SYNC "kvctl put -d db a b" KEY "&& %s", "key", "EIO", CHANGES[i]);
        EXITS(3, "cannot sync the key file", FAIL_SYNC "kvctl put -d db a c" KEY, "key", "EIO");
        PRINTS("b", "kvctl get -d db a" KEY "&& kvctl put -d db a b" KEY);
    }
}

/* The first process pauses at the call that gives its key file the name, until the second one has
 * made a store with another key. */
TEST(stores_that_create_one_key_file_at_once_share_the_key)
{
    static const char *const FAULTS[] = {
        "-e inject=renameat2:error=EINTR:signal=STOP:when=1",
        "-e inject=renameat2:error=ENOSYS:signal=STOP:when=1",
        "-e inject=renameat2:error=ENOSYS:signal=STOP:when=1 -e inject=linkat:error=EPERM"};

    make_keys();
    need_strace();
    for (size_t i = 0; i < sizeof FAULTS / sizeof *FAULTS; i++)
        PRINTS("12key\n",
               "rm -rf keys a b trace && mkdir keys; export KVCTL_STORE_KEY_FILE=keys/key; "
               "ASAN_OPTIONS=detect_leaks=0 strace -o trace %s "
               "sh -c 'echo $$ >pid; exec kvctl put -d a k 1' & "
               "until grep -qs 'stopped by' trace; do kill -0 $! || exit; done; "
               "kvctl put -d b k 2; kill -CONT $(cat pid); wait $! && "
               "kvctl get -d a k && kvctl get -d b k && ls keys",
               FAULTS[i]);
}

TEST(key_file_that_cannot_be_synced_is_used)
{
    static const char *const REFUSALS[] = {"EINVAL", "EROFS", "EOPNOTSUPP", "ENOSYS", "EPERM"};

    make_keys();
    need_strace();
    PRINTS("", "mkdir keys && cp key keys && mkfifo pipe");
    for (size_t i = 0; i < 2 * sizeof REFUSALS / sizeof *REFUSALS; i++)
        PRINTS("",
               FAIL_SYNC "kvctl put -d db%zu a b --store-key-file keys/key && "
                         "grep -q INJECTED trace",
               i % 2 ? "keys" : "keys/key", REFUSALS[i / 2], i);
    PRINTS("", "cat key >pipe & kvctl put -d piped a b --store-key-file pipe");
    PRINTS("", "(rm -r keys && kvctl put -d deleted a b --store-key-file /dev/stdin) <keys/key");
}

TEST(keygen_syncs_the_key_and_its_directory)
{
    need_strace();
    PRINTS("", "mkdir keys");
    for (int i = 0; i < 2; i++) {
        const char *path = i ? "keys" : "keys/key";

        EXITS(3, "cannot write", FAIL_SYNC "kvctl keygen keys/key", path, "EIO");
        PRINTS("", "ls keys");
        EXITS(3, "cannot write", FAIL_SYNC "kvctl keygen >keys/key", path, "EIO");
        PRINTS("", "rm keys/key");
    }
}

TEST(encrypt_converts_a_store_and_changes_its_key)
{
    make_keys();
    EXITS(3, "db", "kvctl encrypt -d db" KEY);
    PRINTS("", "kvctl put -d db CONFIDENTIAL 1 && kvctl compact -d db >report && "
               "kvctl put -d db b CONFIDENTIAL");
    EXITS(8, "kvctl encrypt converts it", "kvctl get -d db b" KEY);
    EXITS(8, "not encrypted", "kvctl encrypt -d db --old-store-key-file other" KEY);
    PRINTS("1\n", "kvctl encrypt -d db -j --no-compact" KEY "| grep -c ':[1-9]'");
    PRINTS("{\"old_secret_bytes\":0}\n", "kvctl encrypt -d db -j" KEY "&& " HIDDEN);
    EXITS(8, "--old-store-key-file", "kvctl encrypt -d db" OTHER);
    EXITS(2, "the same", "kvctl encrypt -d db --old-store-key-file key" KEY);
    for (int i = 0; i < 2; i++)
        PRINTS("{\"old_secret_bytes\":0}\n",
               "kvctl encrypt -d db -j --old-store-key-file key" OTHER);
    EXITS(8, "its key is not --store-key-file", "kvctl get -d db b" KEY);
    PRINTS("CONFIDENTIAL\t1\nb\tCONFIDENTIAL\n", "kvctl scan -d db" OTHER);
}

Test(kvctl_encrypt, procedures_survive_a_power_loss_at_each_mutation, TAGS(slow, clock),
     .init = kvt_shell_begin, .fini = kvt_shell_end)
{
    char script[PATH_MAX];

    make_keys();
    need_strace();
    if (kvt_shell("python3 -c 'int | None'") != 0)
        SKIP("Python 3.10 is missing");
    cr_assert(realpath("tests/support/power_loss.py", script));
    PRINTS("", "python3 -B '%s'", script);
}

TEST(encrypt_fails_if_a_plain_table_cannot_be_deleted)
{
    make_keys();
    need_strace();
    PRINTS("", "kvctl put -d db a CONFIDENTIAL && kvctl compact -d db >report");
    for (int i = 0; i < 2; i++) /* the second run finds the old table as an orphan */
        EXITS(i ? 5 : 3, "old files are left",
              "ASAN_OPTIONS=detect_leaks=0 strace -f -o ../trace -e inject=unlinkat:error=EIO "
              "-P $(cd db && ls *.sst | head -n 1) kvctl encrypt -d db" KEY);
    PRINTS("", "kvctl encrypt -d db >report" KEY "&& " HIDDEN);
}

TEST(store_with_old_tables_is_not_copied)
{
    make_keys();
    PRINTS("", "(kvctl put -d db a 1 && kvctl compact -d db && kvctl encrypt -d db --no-compact" KEY
               ") >report");
    EXITS(3, "run kvctl encrypt", "kvctl backup -d db monday" KEY);
    EXITS(3, "run kvctl encrypt", "cp -r db copy && kvctl restore -d restored copy" KEY);
    PRINTS("", "test ! -e monday && test ! -e restored && kvctl encrypt -d copy >report" KEY
               "&& kvctl restore -d restored copy >report" KEY);
    /* Each session that writes converts a table, however short it is. */
    PRINTS("", "kvctl put -d db b 2" KEY "&& kvctl backup -d db tuesday 2>&1 >report" KEY);
}

TEST(commands_keep_the_modes_of_a_shared_store)
{
    static const char *const LINES[] = {
        "kvctl encrypt -d db", "kvctl put -d db b 2", "kvctl compact -d db",
        "rm db/CURRENT && kvctl salvage -d db", "rm db/CURRENT && kv-salvage db"};

    make_keys();
    PRINTS("", "kvctl put -d db a 1 && kvctl compact -d db >report && chmod 640 db/*");
    for (size_t i = 0; i < sizeof LINES / sizeof *LINES; i++)
        PRINTS("", "umask %s; %s >report" KEY "; test -s db/CURRENT && find db -type f ! -perm 640",
               i % 2 ? "0" : "077", LINES[i]);
}

TEST(encrypt_keeps_the_size_of_tables)
{
    make_keys();
    PRINTS("",
           "(echo key,value && head -c 9000000 /dev/urandom | base64 -w 1000 | nl -nrz -s,) | "
           "kvctl import -d db --memory 4M - >report && kvctl compact -d db --memory 4M >report && "
           "kvctl encrypt -d db >report" KEY "&& find db -name '*.sst' -size +3000k");
}

TEST(encrypt_takes_a_value_that_is_far_larger_than_its_table)
{
    make_keys();
    PRINTS("", "head -c 30000000 /dev/zero >value && kvctl put -d db a <value && "
               "kvctl compact -d db >report && head -c 7000000 value | kvctl put -d db b");
    PRINTS("", "kvctl encrypt -d db >report" KEY "&& kvctl get -d db a" KEY "| cmp - value");
}

TEST(encrypt_reports_a_plain_table_that_damage_leaves_behind)
{
    make_keys();
    PRINTS("", "head -c 9000 /dev/urandom | kvctl put -d db a && kvctl get -d db a | kvctl put -d "
               "db b && kvctl compact -d db >report && "
               "printf DAMAGE | dd of=$(ls -S db/*.sst | head -n 1) bs=1 seek=15000 conv=notrunc");
    EXITS(5, "old files are left", "kvctl encrypt -d db" KEY);
}

TEST(salvage_takes_plain_tables_only_on_request)
{
    make_keys();
    PRINTS("", "(kvctl put -d db a 1 && kvctl compact -d db && kvctl encrypt -d db --no-compact" KEY
               ") >report && rm db/MANIFEST-* && cp -r db copy");
    EXITS(8, "add --encrypt-existing", "kvctl salvage -d db" KEY);
    EXITS(1, "not encrypted", "kv-salvage copy" KEY);
    PRINTS("1", "kvctl salvage -d db --encrypt-existing >report" KEY "&& kvctl get -d db a" KEY);
    PRINTS("1", "kv-salvage copy --encrypt-existing --old-store-key-file key >report" OTHER
                "&& kvctl get -d copy a" OTHER);
}

TEST(import_keeps_no_plain_copy_of_its_input)
{
    make_keys();
    PRINTS("", "mkdir tmp && mkfifo pipe && (echo key,value && seq -f %%05g,CONFIDENTIAL 30000 && "
               "printf 'long,%%0200000d\\n' 1) >input");
    /* When cat ends, kvctl has read most of the input, and waits for more. */
    PRINTS("imported 30001 keys\n",
           "TMPDIR=tmp kvctl import -d db --duplicates last pipe" KEY "& (cat input && "
           "find -L tmp /proc/$!/fd -type f | xargs grep -l CONFIDENTIAL >leaks; "
           "echo 00001,CONFIDENTIAL) >pipe; wait $! && cat leaks && ls tmp");
    PRINTS("", "(echo key,value && kvctl scan -d db" KEY "| tr '\\t' ,) | cmp - input");
}

TEST(each_tool_takes_the_key_of_the_variable)
{
    make_keys();
    PRINTS("", "kvctl put -d db a CONFIDENTIAL" KEY "&& kvctl put -d plain a b");
    EXITS(2, "--plain", "KVCTL_STORE_KEY_FILE=key kv-dump save db");
    PRINTS("CONFIDENTIAL", "export KVCTL_STORE_KEY_FILE=key; kv-dump save db --plain | "
                           "kv-dump load second && kv-salvage second >report && " HIDDEN
                           " && kvctl get -d second a");
    EXITS(1, "not encrypted", "KVCTL_STORE_KEY_FILE=key kv-salvage plain");
    PRINTS("", "KVCTL_STORE_KEY_FILE=other kv-salvage second >report" KEY);
}

TEST(client_takes_no_store_key)
{
    kvt_shell_cluster();
    EXITS(2, "needs --dir", "kvctl put $CLUSTER a b" KEY);
    EXITS(0, "KVCTL_STORE_KEY_FILE is ignored",
          "KVCTL_STORE_KEY_FILE=key kvctl dump $CLUSTER >dump");
}
