/*
 * Parses the command line.
 */
#include "common/options.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: kv_bench [--option=value …]\n"
    "  compares libkv with those of RocksDB, LevelDB and LMDB that were installed at build time:\n"
    "  all run the same work in turns, with the same memory\n"
    "  --groups=LIST       of memory, large (values of 1 KiB), cold (ten times the memory),\n"
    "                      packed (compressed), tight (also limits the system's cache),\n"
    "                      queue, accounts (transactions), crash (opening after kill -9) (all);\n"
    "                      only if named, for write amplification when compactions keep up: grown\n"
    "                      (100 times a --memory of 4M), blobs (values of 100 KB, 30 times 16M)\n"
    "  --rows=LIST         names of rows, such as readrandom or readrandom:4 (all)\n"
    "  --repeat=N          runs of each row, of which the median is shown (1)\n"
    "  --systems=LIST      of libkv,rocksdb,leveldb,lmdb, and libkv with other options: mapped\n"
    "                      (KV_MAP_FILES), aes (encrypted), and in the group packed, fast and\n"
    "                      plain (all except aes)\n"
    "  --num=N             records (200K); --sync-num=N for fillsync and transfersync (3K)\n"
    "  --reads=N           reads in each row that reads, and transfers (as many as records)\n"
    "  --write-rate=N      writes per second of the writer that runs beside readers (200K)\n"
    "  --memory=BYTES      memory budget (four times the data, or a tenth of it)\n"
    "  --values=FILE       also writes tab-separated values to FILE\n"
    "usage: kv_bench --growth=N [--option=value …]\n"
    "  grows a store of each engine in steps, from N/100 to N records: throughput, the slowest\n"
    "  puts, write and space amplification, the time of a get and the bytes that it reads, and\n"
    "  the time to open the store\n"
    "  --seconds=N         time limit, after which no further step begins (900)\n"
    "  --reads=N           reads after each step (200K)\n"
    "  --memory=BYTES      memory budget (a hundredth of the final data, at least 4M)\n"
    "  --systems, --values as above (libkv,rocksdb,leveldb,lmdb)\n"
    "usage: kv_bench --disk [--option=value …]\n"
    "  loads, overwrites and reads ten times as much data as the page cache may hold: throughput,\n"
    "  latency, and read, write and space amplification; needs root, and --db on an idle device\n"
    "  --num=N             records (4M); --value-size=BYTES (984); --memory=BYTES (64M)\n"
    "  --seconds=N         for each row that reads (10); overwrites may take 30 times as long\n"
    "  --systems           as above (libkv,rocksdb,lmdb)\n"
    "usage: kv_bench --data[=LIST] [--option=value …]\n"
    "  CPU time, bytes of the device, size after compaction and uncached reads, in Markdown\n"
    "  LIST                of packages, unihan, sources (real records of this machine), series,\n"
    "                      sorted, expiring4, expiring12 (so many budgets are alive) (all)\n"
    "  --num=N             records of series (1M) and sorted (170K); --reads=N gets (30K)\n"
    "  --memory=BYTES      memory budget for writing (64M; sorted: 16M; expiring: 4M)\n"
    "  --systems, --repeat as above (libkv,rocksdb,leveldb,lmdb)\n";

/* C limits the length of one string. */
static const char cluster_usage[] =
    "usage: kv_bench --cluster [--option=value …]\n"
    "  compares three libkv processes on loopback TCP with Redis and etcd, if installed, and\n"
    "  with a bare exchange of messages\n"
    "  --systems=LIST      of bare,libkv,tls (libkv with a cluster key),strong (libkv with a\n"
    "                      strong keyspace),tuned (libkv with KV_COMPRESS_NONE),\n"
    "                      serializable (libkv with KV_SERIALIZABLE),redis,etcd (all)\n"
    "  --figures=LIST      of os,disk (puts with this durability),get,shared (clients that write\n"
    "                      the same key),add (kv_add() to one key, beside a counter by get and\n"
    "                      put),txn (transactions of two gets and two puts),loss (of a node),\n"
    "                      large (gets beside puts of 10 MB),\n"
    "                      frames (of a 60 Hz game),overload (ten times the best rate),\n"
    "                      watch (from a put to its event),watches (10,000 of them) (all)\n"
    "  --in-flight=N       only the figures with 1, 16 or 64 requests in flight\n"
    "  --value-size=BYTES  only the figures with values of 100 or 1024 bytes\n"
    "  --loads=LIST        of plain (at one node),updates (of few keys),wide (at all nodes),\n"
    "                      follower (at a node that is not the sequencer or leader) (all)\n"
    "  --repeat=N          rounds of each figure, of which the median is shown (1)\n"
    "  --seconds=N         for each figure (1)\n"
    "  --num=N             records of each size (100K); --memory=BYTES (64M)\n"
    "  --fill              writes all records first; a figure of puts then overwrites each record\n"
    "                      once, and lasts until the compactions have ended\n"
    "usage: kv_bench --join [--option=value …]\n"
    "  adds a fourth node to three libkv processes with data and a steady load\n"
    "  --num=N             records (1M); --value-size=BYTES (1K); --memory=BYTES (256M)\n"
    "  --write-rate=N      requests per second, half of them gets (1K)\n"
    "  --seconds=N         time before the node joins (20)\n"
    "usage: kv_bench --moving [--option=value …]\n"
    "  the CPU time and write amplification of loading a cluster of libkv processes, and then of\n"
    "  a join, a leave and a scan\n"
    "  --num=N             records (200K, then 2M); --value-size=BYTES (500); --memory=BYTES "
    "(64M)\n"
    "usage: kv_bench --policy [--option=value …]\n"
    "  the cost of a change from one replica to three, beside that of the join of two nodes\n"
    "  --num=N             records (200K); --value-size=BYTES (500); --memory=BYTES (64M)\n"
    "without any option: the engines, then --cluster --figures=overload, then --moving\n"
    "all:\n"
    "  --db=DIR            directory for the stores, which are removed afterwards ($TMPDIR or "
    "/tmp)\n"
    "  --seed=N            seed for keys, values and their order (1)\n"
    "  --tsv               prints tab-separated values instead of the table\n"
    "Numbers may end in K or M: times 1,000 for counts, times 1,024 for bytes; bytes also in G.\n";

bool options_names(const char *list, const char *name)
{
    while (list != NULL && *list != '\0') {
        size_t len = strcspn(list, ",");
        if (len == strlen(name) && memcmp(list, name, len) == 0)
            return true;
        list += len + (list[len] == ',');
    }
    return list == NULL;
}

static bool complain(const char *what, const char *value)
{
    fprintf(stderr, "kv_bench: %s: %s\n%s", what, value, usage);
    return false;
}

static bool parse_number(const char *text, uint64_t unit, uint64_t min, uint64_t max, uint64_t *out)
{
    static const char suffixes[] = "KMG";
    char *end;
    errno = 0;
    unsigned long long value = strtoull(text, &end, 10);
    if (errno != 0 || end == text || *text == '-')
        return complain("not a number", text);
    uint64_t factor = 1;
    if (*end != '\0') {
        const char *suffix = strchr(suffixes, *end);
        if (suffix == NULL || end[1] != '\0')
            return complain("not a number", text);
        for (long i = suffix - suffixes; i >= 0; i--)
            factor *= unit;
    }
    if (value > max / factor || value * factor < min)
        return complain("out of range", text);
    *out = value * factor;
    return true;
}

static bool parse_count(const char *text, uint64_t min, uint64_t max, uint64_t *out)
{
    return parse_number(text, 1000, min, max, out);
}

static bool parse_size(const char *text, uint64_t min, uint64_t max, size_t *out)
{
    uint64_t value;
    if (!parse_number(text, 1024, min, max < SIZE_MAX ? max : SIZE_MAX, &value))
        return false;
    *out = (size_t)value;
    return true;
}

/** Accepts a comma-separated list in which each entry is one of words, an array that ends with
 *  NULL. */
static bool parse_words(const char *list, const char *const *words, const char **out)
{
    *out = list;
    for (;;) {
        size_t len = strcspn(list, ",");
        size_t i = 0;
        while (words[i] != NULL && (strlen(words[i]) != len || memcmp(words[i], list, len) != 0))
            i++;
        if (words[i] == NULL)
            return complain("unknown name in the list", list);
        if (list[len] == '\0')
            return true;
        list += len + 1;
    }
}

static bool parse_systems(options *o, const char *list)
{
    static const char *const words[] = {
        "bare",    "libkv", "tls",    "tuned", "strong", "redis", "etcd",         "rocksdb",
        "leveldb", "lmdb",  "mapped", "fast",  "plain",  "aes",   "serializable", NULL};
    return parse_words(list, words, &o->systems);
}

static bool parse_figures(options *o, const char *list)
{
    static const char *const words[] = {"os",      "disk",  "get",    "shared",   "add",
                                        "loss",    "large", "frames", "overload", "watch",
                                        "watches", "txn",   NULL};
    return parse_words(list, words, &o->figures);
}

static bool parse_loads(options *o, const char *list)
{
    static const char *const words[] = {"plain", "updates", "wide", "follower", NULL};
    return parse_words(list, words, &o->loads);
}

static bool parse_groups(options *o, const char *list)
{
    static const char *const words[] = {"memory",   "large", "cold",  "packed", "tight", "queue",
                                        "accounts", "crash", "grown", "blobs",  NULL};
    return parse_words(list, words, &o->groups);
}

static bool parse_data(options *o, const char *list)
{
    static const char *const words[] = {"packages", "unihan",    "sources",    "series",
                                        "sorted",   "expiring4", "expiring12", NULL};
    o->mode = BENCH_DATA;
    return list == NULL || parse_words(list, words, &o->data);
}

static bool parse_repeat(options *o, const char *text)
{
    uint64_t value;
    if (!parse_count(text, 1, BENCH_REPEAT_MAX, &value))
        return false;
    o->repeat = (unsigned)value;
    return true;
}

/** Parses an option whose value is a number. Prints the usage for any other. */
static bool parse_number_option(options *o, int option)
{
    switch (option) {
    case 'n':
        return parse_count(optarg, 1, UINT64_C(1) << 40, &o->num);
    case 'y':
        return parse_count(optarg, 1, UINT64_C(1) << 40, &o->sync_num);
    case 'r':
        return parse_count(optarg, 1, UINT64_C(1) << 40, &o->reads);
    case 'v':
        return parse_size(optarg, 0, BENCH_VALUE_MAX, &o->value_size);
    case 'm':
        return parse_size(optarg, 1, SIZE_MAX, &o->memory);
    case 's':
        return parse_count(optarg, 0, UINT64_MAX, &o->seed);
    case 'S':
        return parse_count(optarg, 1, BENCH_SECONDS_MAX, &o->seconds);
    case 'I':
        return parse_count(optarg, 1, UINT32_MAX, &o->in_flight);
    case 'N':
        return parse_repeat(o, optarg);
    case 'W':
        return parse_count(optarg, 1, UINT64_C(1) << 30, &o->write_rate);
    default:
        fputs(usage, stderr);
        fputs(cluster_usage, stderr);
        return false;
    }
}

static bool parse_option(options *o, int option)
{
    switch (option) {
    case 'd':
        o->db = optarg;
        return true;
    case 'f':
        o->fill = true;
        return true;
    case 'T':
        o->tsv = true;
        return true;
    case 'V':
        if (strlen(optarg) >= OPTIONS_PATH_MAX)
            return complain("too long", "--values");
        o->values = optarg;
        return true;
    case 'g':
        o->mode = BENCH_GROWTH;
        return parse_count(optarg, 100, UINT64_C(1) << 40, &o->growth);
    case 'D':
        o->mode = BENCH_DISK;
        return true;
    case 'a':
        return parse_data(o, optarg);
    case 'C':
        o->mode = BENCH_CLUSTER;
        return true;
    case 'J':
        o->mode = BENCH_JOIN;
        return true;
    case 'M':
        o->mode = BENCH_MOVING;
        return true;
    case 'P':
        o->mode = BENCH_POLICY;
        return true;
    case 'Y':
        return parse_systems(o, optarg);
    case 'F':
        return parse_figures(o, optarg);
    case 'L':
        return parse_loads(o, optarg);
    case 'E':
        o->mode = BENCH_ENGINES;
        return true;
    case 'G':
        return parse_groups(o, optarg);
    case 'R':
        o->rows = optarg;
        return true;
    default:
        return parse_number_option(o, option);
    }
}

/** Returns whether the mode supports all given options. `given` contains the letters of
 *  parse_option(). */
static bool check_mode(const options *o, const struct option *table, const char *given)
{
    static const char *const known[] = {
        [BENCH_ENGINES] = "EGRNYnyrWmdsTV", [BENCH_CLUSTER] = "CYFLINSfnvmdsT",
        [BENCH_JOIN] = "JSnvmdsW",          [BENCH_MOVING] = "MnvmdsT",
        [BENCH_POLICY] = "Pnvmds",          [BENCH_GROWTH] = "gYSrmdsTV",
        [BENCH_DISK] = "DYSnvmds",          [BENCH_DATA] = "aYNnrmdsT"};
    static const char *const strangers[] = {[BENCH_ENGINES] =
                                                "not an option of the comparison of engines",
                                            [BENCH_CLUSTER] = "not an option of --cluster",
                                            [BENCH_JOIN] = "not an option of --join",
                                            [BENCH_MOVING] = "not an option of --moving",
                                            [BENCH_POLICY] = "not an option of --policy",
                                            [BENCH_GROWTH] = "not an option of --growth",
                                            [BENCH_DISK] = "not an option of --disk",
                                            [BENCH_DATA] = "not an option of --data"};
    for (const char *letter = given; *letter != '\0'; letter++) {
        if (strchr(known[o->mode], *letter) != NULL)
            continue;
        while (table->val != *letter)
            table++;
        return complain(strangers[o->mode], table->name);
    }
    return true;
}

/** Sets the defaults of options that were not given. */
static void fill_in(options *o)
{
    static const uint64_t nums[] = {
        [BENCH_ENGINES] = 200000, [BENCH_CLUSTER] = 100000,
        [BENCH_JOIN] = 1000000,   [BENCH_MOVING] = 0, /* two sizes */
        [BENCH_POLICY] = 200000,  [BENCH_GROWTH] = 200000,
        [BENCH_DISK] = 4000000,   [BENCH_DATA] = 0 /* each workload has its own */};
    if (o->num == 0)
        o->num = nums[o->mode];
    if (o->sync_num == 0)
        o->sync_num = 3000;
    if (o->value_size == SIZE_MAX && o->mode != BENCH_CLUSTER)
        o->value_size = o->mode == BENCH_JOIN                                ? 1024
                        : o->mode == BENCH_MOVING || o->mode == BENCH_POLICY ? 500
                        : o->mode == BENCH_DISK ? 984 /* 1,000 with the key */
                                                : 100;
    if (o->write_rate == 0)
        o->write_rate = o->mode == BENCH_JOIN ? 1000 : 200000;
    if (o->memory == 0 && o->mode != BENCH_ENGINES && o->mode != BENCH_GROWTH &&
        o->mode != BENCH_DATA)
        o->memory = (size_t)(o->mode == BENCH_JOIN ? 256 : 64) << 20;
    if (o->systems == NULL && o->mode == BENCH_ENGINES)
        o->systems = "libkv,mapped,fast,plain,rocksdb,leveldb,lmdb";
    if (o->systems == NULL && (o->mode == BENCH_GROWTH || o->mode == BENCH_DATA))
        o->systems = "libkv,rocksdb,leveldb,lmdb";
    if (o->systems == NULL && o->mode == BENCH_DISK)
        o->systems = "libkv,rocksdb,lmdb";
    if (o->seconds == 0)
        o->seconds = o->mode == BENCH_GROWTH ? 900
                     : o->mode == BENCH_JOIN ? 20
                     : o->mode == BENCH_DISK ? 10
                                             : 1;
    if (o->reads == 0)
        o->reads = o->mode == BENCH_DATA ? 30000 : o->num;
}

bool options_parse(options *o, int argc, char **argv)
{
    static const struct option table[] = {
        {"num", required_argument, NULL, 'n'},
        {"sync-num", required_argument, NULL, 'y'},
        {"reads", required_argument, NULL, 'r'},
        {"value-size", required_argument, NULL, 'v'},
        {"memory", required_argument, NULL, 'm'},
        {"db", required_argument, NULL, 'd'},
        {"seed", required_argument, NULL, 's'},
        {"tsv", no_argument, NULL, 'T'},
        {"values", required_argument, NULL, 'V'},
        {"growth", required_argument, NULL, 'g'},
        {"disk", no_argument, NULL, 'D'},
        {"data", optional_argument, NULL, 'a'},
        {"cluster", no_argument, NULL, 'C'},
        {"join", no_argument, NULL, 'J'},
        {"moving", no_argument, NULL, 'M'},
        {"policy", no_argument, NULL, 'P'},
        {"seconds", required_argument, NULL, 'S'},
        {"systems", required_argument, NULL, 'Y'},
        {"figures", required_argument, NULL, 'F'},
        {"loads", required_argument, NULL, 'L'},
        {"fill", no_argument, NULL, 'f'},
        {"in-flight", required_argument, NULL, 'I'},
        {"engine", no_argument, NULL, 'E'}, /* the default */
        {"groups", required_argument, NULL, 'G'},
        {"repeat", required_argument, NULL, 'N'},
        {"rows", required_argument, NULL, 'R'},
        {"write-rate", required_argument, NULL, 'W'},
        {NULL, 0, NULL, 0},
    };
    *o = (options){.value_size = SIZE_MAX, .seed = 1, .repeat = 1};
    optind = 0; /* an earlier command line may have been parsed */
    char given[sizeof table / sizeof *table + 1] = "";
    for (int c; (c = getopt_long(argc, argv, "", table, NULL)) != -1;) {
        if (!parse_option(o, c))
            return false;
        if (strchr(given, c) == NULL)
            given[strlen(given)] = (char)c;
    }
    if (optind < argc)
        return complain("unexpected", argv[optind]);
    if (!check_mode(o, table, given))
        return false;
    if (o->tsv && o->values != NULL)
        return complain("these options exclude each other", "--tsv, --values");
    fill_in(o);
    return true;
}
