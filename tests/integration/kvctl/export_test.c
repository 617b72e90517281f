/*
 * kvctl export, and the property that kvctl import restores what it has written.
 */
#include "integration/kvctl/shell.h"

#include "sim/scale.h"
#include "support/rng.h"
#include "support/tags.h"

#include <inttypes.h>
#include <stdio.h>

#define TEST(...) Test(kvctl_export, __VA_ARGS__, .init = kvt_shell_begin, .fini = kvt_shell_end)

#define SEEDS_DEFAULT 2
#define SEEDS_WORTH   200 /* of SEEDS, one in 200 runs */
#define KEYS          600 /* more than the import puts at once */
#define KEY_MAX       65535
#define LONG_VALUE    150000 /* longer than two buffers of the reader */
#define DRIFT_MS      120000 /* a put counts its time to live from a later moment than kvctl */

/* Keeps only the quotes that RFC 4180 demands. The even records of awk are the text in quotes, and
   an empty odd one is a doubled quote. */
#define FEWEST_QUOTES(delimiter)                                               \
    " | LC_ALL=C awk -v RS='\"' -v ORS= 'NR % 2 == 0 { cell = cell $0; next }" \
    " $0 == \"\" { cell = cell RS RS; next }"                                  \
    " { quote = cell ~ /[\"\\n" delimiter                                      \
    "]/ ? RS : \"\"; print quote cell quote $0; cell = \"\" }'"

/** Fills out with pieces that mean something to a format, a spreadsheet or a terminal. */
static size_t random_bytes(kvt_rng *rng, char *out, size_t min, size_t max)
{
    /* clang-format off */
    static const char *const PIECES[] = {
        "a", "key", "value", "007", "1e5", "SEPT2", "true", "=", "+", "-", "@", "'", "\"", "\\",
        ",", ";", "|", "\t", " ", "\n", "{", "}", "[", "# ", "sep=", "base64", "\xc3\xab",
        "\xf0\x9f\x98\x80", "\r", "\r\n", "\033[2J", "\xc2\x9b", "\xef\xbb\xbf", "\xed\xa0\x80"};
    /* clang-format on */
    const size_t all = sizeof PIECES / sizeof *PIECES, visible = all - 6;
    uint64_t kind = kvt_rng_below(rng, 4);
    size_t len = 0;

    for (uint64_t pieces = kvt_rng_below(rng, 6); len < min || (pieces > 0 && len < max);) {
        const char *piece = PIECES[kvt_rng_below(rng, kind == 1 ? all : visible)];

        pieces -= pieces > 0;
        if (kind == 0 || strlen(piece) > max - len)
            out[len++] = (char)(kind == 0 ? kvt_rng_next(rng) : 'x');
        else
            len = (size_t)((char *)mempcpy(out + len, piece, strlen(piece)) - out);
    }
    return len;
}

static void fill(kv *db, uint64_t seed)
{
    static char key[KEY_MAX], value[LONG_VALUE];
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    for (int i = 0; i < KEYS; i++) {
        size_t key_len = random_bytes(&rng, key, i == 0 ? KEY_MAX : 1, KEY_MAX);
        size_t value_len = random_bytes(&rng, value, i % 200 == 1 ? LONG_VALUE : 0, LONG_VALUE);
        kv_op op = KV_OP_INIT;

        if (kvt_rng_below(&rng, 3) == 0)
            op.ttl_ms = 3600000 + kvt_rng_below(&rng, KV_TTL_MAX - 2 * 3600000);
        OK(kv_put(db, key, key_len, value, value_len, &op, NULL));
    }
}

/** Returns the number of keys, and requires that `other` has each with its value and expiry. */
static size_t require_subset(kv *db, kv *other, const char *what)
{
    kv_result r = KV_RESULT_INIT;
    kv_entry e = KV_ENTRY_INIT;
    size_t count = 0;
    kv_iter *iter;

    OK(kv_iter_open(db, NULL, &iter));
    for (; kv_iter_next(iter, &e) == KV_OK; count++) {
        cr_assert_eq(kv_get(other, e.key.data, e.key.len, NULL, &r), KV_OK, "%s: key", what);
        cr_assert(r.values[0].len == e.value.len &&
                      (e.value.len == 0 || !memcmp(r.values[0].data, e.value.data, e.value.len)),
                  "%s: the values differ", what);
        cr_assert(llabs(r.values[0].expires_ms - e.value.expires_ms) < DRIFT_MS, "%s: expiry",
                  what);
    }
    kv_iter_close(iter);
    kv_result_free(&r);
    return count;
}

static void require_same(kv *db, const char *dir, const char *what)
{
    kv *copy;

    OK(kv_open(kvt_shell_path(dir), NULL, &copy));
    cr_assert_gt(require_subset(db, copy, what), KEYS / 2, "%s", what);
    (void)require_subset(copy, db, what);
    OK(kv_close(copy));
}

static kv *open_source(uint64_t seed)
{
    kv_options options = KV_OPTIONS_INIT;
    kv *db;

    options.durability = KV_OS;
    OK(kv_open(kvt_shell_path("source"), &options, &db));
    fill(db, seed);
    OK(kv_close(db));
    options = (kv_options)KV_OPTIONS_INIT;
    options.flags = KV_READ_ONLY;
    OK(kv_open(kvt_shell_path("source"), &options, &db));
    return db;
}

TEST(import_restores_any_keys_values_and_expiry_times, TAGS(clock))
{
    /* The filters change the file as Windows and spreadsheets do. */
    static const char *const EXPORTS[] = {
        "-f csv",
        "-f tsv",
        "-f jsonl",
        "--bom --delimiter ';'",
        "--delimiter '|' | sed 's/$/\r/'",
        "-f tsv | iconv -f UTF-8 -t UTF-16",
        "-f csv" FEWEST_QUOTES(","),
        "--bom --delimiter ';'" FEWEST_QUOTES(";"),
    };
    uint64_t first = kvt_env_u64("SEED", 1);
    uint64_t seeds = kvt_seeds(SEEDS_WORTH, SEEDS_DEFAULT);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kv *source = open_source(seed);

        for (size_t i = 0; i < sizeof EXPORTS / sizeof *EXPORTS; i++) {
            char what[320];

            snprintf(what, sizeof what, "SEED=%" PRIu64 ", %s", seed, EXPORTS[i]);
            kvt_shell("rm -rf copy; kvctl export -d source %s | kvctl import -d copy -",
                      EXPORTS[i]);
            cr_assert(kvt_shell_last.code == 0 && !*kvt_shell_last.err, "%s: %s", what,
                      kvt_shell_last.err);
            require_same(source, "copy", what);
        }
        OK(kv_close(source));
        PRINTS("", "rm -r source");
    }
}

TEST(keys_pass_through_a_cluster_unchanged, TAGS(clock))
{
    kv *node = kvt_shell_cluster(), *source = open_source(kvt_env_u64("SEED", 1));

    PRINTS("", "kvctl export -d source a.csv && kvctl import $CLUSTER a.csv >/dev/null &&"
               " kvctl export $CLUSTER b.jsonl && kvctl import -d copy b.jsonl >/dev/null");
    (void)require_subset(source, node, "the cluster");
    require_same(source, "copy", "through the cluster");
    OK(kv_close(source));
}

TEST(cells_stay_text_in_a_spreadsheet_and_on_a_terminal, TAGS(clock))
{
    PRINTS("", "p() { kvctl put -d db -e -- \"$@\"; }; p 007 =1+1 && p SEPT2 ' -1' && p a @x &&"
               " p b 'x;=1' && p c '\\x1b[2J' && p d '\\xc2\\x9b' && p e '{\"a\":-1}' &&"
               " p true '\\t+1'");
    PRINTS("key,value,expires,key_encoding,value_encoding\n"
           "'007,'=1+1,,apostrophe,apostrophe\n"
           "'SEPT2,' -1,,apostrophe,apostrophe\n"
           "a,'@x,,,apostrophe\n"
           "b,'eDs9MQ==,,,base64\n"
           "c,'G1sySg==,,,base64\n"
           "d,'wps=,,,base64\n"
           "e,\"{\"\"a\"\":-1}\",,,\n"
           "'true,'CSsx,,apostrophe,base64\n",
           "kvctl export -d db");
    PRINTS("s,\"x \",,,\n", "kvctl put -d db s 'x ' && kvctl export -d db --prefix s | sed 1d");
    PRINTS("{\"key\":\"d\",\"value_base64\":\"wps=\",\"expires_ms\":null}\n",
           "kvctl export -d db --json --prefix d");
}

TEST(output_of_scan_can_be_imported, TAGS(clock))
{
    kv *source = open_source(kvt_env_u64("SEED", 1));

    PRINTS("", "kvctl scan -d source --json | kvctl import -d copy - >/dev/null");
    require_same(source, "copy", "scan");
    OK(kv_close(source));
}

TEST(expiry_is_written_as_the_time_in_utc, TAGS(clock))
{
    PRINTS("a,b,2400-02-29T23:59:T,,\n",
           "printf 'key,value,expires\\na,b,2400-03-01T01:29:00+01:30' | kvctl import -d db -"
           " >/dev/null && kvctl export -d db | sed '1d; s/[0-9.]*Z/T/'");
}

TEST(siblings_are_neither_dropped_nor_replaced_silently, TAGS(clock))
{
    kv *node = kvt_shell_cluster();
    kv_result first = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    OK(kv_put(node, "k", 1, "zero", 4, NULL, &first));
    op.context = first.context;
    OK(kv_put(node, "k", 1, "one", 3, &op, NULL));
    OK(kv_put(node, "k", 1, "two", 3, &op, NULL));
    kv_result_free(&first);
    EXITS(0, "keys with siblings: 1", "kvctl export $CLUSTER out.csv");
    PRINTS("k,one,,,\nk,two,,,\n", "sed 1d out.csv | sort");
    EXITS(3, "also in line 2", "kvctl import -d db out.csv");
    EXITS(6, "\"k\" has siblings", "kvctl import $CLUSTER --duplicates last out.csv");
    PRINTS("imported 1 key\n", "kvctl import $CLUSTER --duplicates last --overwrite out.csv");
    OK(kv_get(node, "k", 1, NULL, NULL));
}

TEST(name_of_another_format_is_refused, TAGS(clock))
{
    PRINTS("", "kvctl put -d db a b && echo old >x.xlsx");
    EXITS(2, "cannot write .xlsx files: export to a .csv", "kvctl export -d db x.xlsx");
    EXITS(2, "spreadsheet", "kvctl export -d db X.ODS");
    EXITS(2, "compressor", "kvctl export -d db x.csv.gz");
    EXITS(2, "convert", "kvctl export -d db --json x.parquet");
    PRINTS("old\ndb\nx.xlsx\n", "cat x.xlsx; ls -A");
    PRINTS("", "mkdir d.zip && kvctl export -d db d.zip/xls && kvctl export -d db x.txt &&"
               " kvctl export -d db -f csv x.xls && cmp x.txt x.xls && cmp x.txt d.zip/xls");
}

TEST(failed_export_leaves_the_old_file, TAGS(clock))
{
    PRINTS("", "printf '%%020000d' 0 | kvctl put -d db a && echo old >out.csv");
    PRINTS("", "seq 20000 | sed 's/.*/&,&/' | kvctl import -d bad --no-header - >/dev/null &&"
               " kvctl compact -d bad >/dev/null && t=$(ls -S bad/*.sst | head -n 1) &&"
               " echo damage | dd of=$t bs=1 seek=10000 conv=notrunc");
    EXITS(5, "cannot read on after", "kvctl export -d bad out.csv");
    EXITS(3, "cannot open typo", "kvctl export -d typo out.csv");
    EXITS(3, "the output is incomplete", "kvctl export -d db >/dev/full");
    PRINTS("old\nbad\ndb\nout.csv\n", "cat out.csv; ls -A");
    PRINTS("2\n", "ln -s out.csv link && kvctl export -d db link && grep -c '' out.csv");
}
