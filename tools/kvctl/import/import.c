/*
 * kvctl import: stores the records of a CSV, TSV or JSON Lines file.
 *
 * 1. The target is opened only after the whole input has been checked and spooled. So a mistake in
 *    the file changes nothing, and an export of the same directory can be piped in.
 * 2. Every record is stored, or counted in a message as a duplicate or as expired.
 * 3. A signal that ends the program does so only after the spool has been removed.
 */
#include "../request.h"
#include "import_put.h"
#include "record_options.h"
#include "record_reader.h"

#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#define PROGRESS_RECORDS 256u /* records between two checks of the position in the file */

enum duplicates { REFUSE, KEEP_FIRST, KEEP_LAST };

struct import_run {
    const char *name; /* of the input, for messages */
    FILE *in;
    struct reader_options options;
    enum duplicates rule;
    bool dry_run;
    uint64_t duplicates;
    struct spool spool;
    struct import_puts puts;
};

static const int SIGNALS[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
static volatile sig_atomic_t caught;

static void on_signal(int number)
{
    caught = number;
}

/* Leaves ignored signals alone, as under nohup. Without SA_RESTART, a signal ends a read. */
static void handle_signals(void (*handler)(int))
{
    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++) {
        struct sigaction old, action = {.sa_handler = handler};

        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
            (void)sigaction(SIGNALS[i], &action, NULL);
    }
}

static void on_note(void *user, const char *message)
{
    kvctl_note("%s: %s", ((const struct import_run *)user)->name, message);
}

static int read_options(kvctl *ctl, const char *path, struct import_run *m)
{
    const char *rule = kvctl_value(ctl, "duplicates");
    struct reader_options *o = &m->options;
    uint64_t record_bytes = 0;
    int code = record_options(ctl, path, &o->format, &o->delimiter);

    if (code == KVCTL_OK)
        code = kvctl_number(ctl, "header", 1, UINT32_MAX, &o->header_line);
    if (code == KVCTL_OK)
        code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &m->puts.op.ttl_ms);
    if (code == KVCTL_OK)
        code = kvctl_read_quorums(ctl, &m->puts.op);
    if (code == KVCTL_OK)
        code = kvctl_size(ctl, "max-record", RECORD_BYTES_DEFAULT, &record_bytes);
    if (code != KVCTL_OK)
        return code;
    o->record_bytes = (size_t)record_bytes;
    o->encoding = kvctl_value(ctl, "encoding");
    o->key = kvctl_value(ctl, "key");
    o->key_separator = kvctl_value(ctl, "key-separator");
    o->value = kvctl_value(ctl, "value");
    o->whole_row = kvctl_value(ctl, "row") != NULL;
    o->hex_key = kvctl_value(ctl, "hex") || kvctl_value(ctl, "hex-key");
    o->hex_value = kvctl_value(ctl, "hex") || kvctl_value(ctl, "hex-value");
    o->no_header = kvctl_value(ctl, "no-header") != NULL;
    o->no_quotes = kvctl_value(ctl, "no-quotes") != NULL;
    o->keep_spaces = kvctl_value(ctl, "keep-spaces") != NULL;
    o->note = on_note;
    o->user = m;
    m->puts.overwrite = kvctl_value(ctl, "overwrite") != NULL;
    m->dry_run = kvctl_value(ctl, "dry-run") != NULL;
    m->puts.stop = &caught;
    if (kvctl_value_at(ctl, "key", 1))
        kvctl_note("only the last --key counts; --key A,B makes a key of several columns");
    if (o->key_separator && !(o->key && strchr(o->key, ',')))
        return kvctl_usage(ctl, "--key-separator needs several columns, as in --key A,B");
    if (o->value && o->whole_row)
        return kvctl_usage(ctl, "--value and --row exclude each other");
    if (o->header_line && o->no_header)
        return kvctl_usage(ctl, "--header and --no-header exclude each other");
    if (rule && strcmp(rule, "first") != 0 && strcmp(rule, "last") != 0)
        return kvctl_usage(ctl, "--duplicates is \"%s\", but must be first or last", rule);
    m->rule = !rule ? REFUSE : strcmp(rule, "first") == 0 ? KEEP_FIRST : KEEP_LAST;
    return KVCTL_OK;
}

static int add(struct import_run *m, const struct record *record)
{
    uint64_t earlier;
    int code;

    if (record->expires_ms > 0 && record->expires_ms - import_now_ms() > (int64_t)KV_TTL_MAX)
        return kvctl_fail(KVCTL_FAILED,
                          "%s: line %" PRIu64 ": the expiry is more than 1,000 years ahead; leave "
                          "it out for a value that never expires",
                          m->name, record->line);
    code = spool_add(&m->spool, record, m->rule == KEEP_LAST, &earlier);
    if (code != KVCTL_OK)
        return code;
    if (earlier > 0 && m->rule == REFUSE)
        return kvctl_fail(
            KVCTL_FAILED,
            "%s: line %" PRIu64 ": the key \"%s\" is also in line %" PRIu64
            "; choose unique keys with --key A or --key A,B, or use --duplicates first or last",
            m->name, record->line, record_excerpt(record->key).text, earlier);
    if (earlier > 0)
        m->duplicates++;
    else
        m->puts.total++;
    return KVCTL_OK;
}

static void show_progress(const struct import_run *m)
{
    uint64_t records = m->puts.total + m->duplicates;
    struct stat file;

    if (records % PROGRESS_RECORDS != 0)
        return;
    if (fstat(fileno(m->in), &file) == 0 && S_ISREG(file.st_mode))
        kvctl_progress("check", (uint64_t)ftello(m->in), (uint64_t)file.st_size, "bytes");
    else
        kvctl_progress("check", records, 0, "records");
}

static int read_all(struct import_run *m, bool encrypted)
{
    struct record_reader *reader = reader_new(m->in, &m->options);
    int code =
        reader ? spool_open(&m->spool, encrypted) : kvctl_fail(KVCTL_FAILED, "out of memory");
    enum reader_step step = READER_END;
    struct record record;

    while (code == KVCTL_OK && !caught && (step = reader_next(reader, &record)) == READER_RECORD) {
        code = add(m, &record);
        show_progress(m);
    }
    if (caught)
        code = kvctl_fail(KVCTL_FAILED, "interrupted");
    else if (step == READER_FAILED)
        code = kvctl_fail(KVCTL_FAILED, "%s: %s", m->name, reader_problem(reader));
    reader_free(reader);
    return code == KVCTL_OK ? spool_rewind(&m->spool) : code;
}

static void report(const kvctl *ctl, const struct import_run *m)
{
    kvctl_progress_end();
    if (m->duplicates > 0)
        kvctl_note("records skipped because another has the same key: %" PRIu64, m->duplicates);
    if (m->puts.expired > 0)
        kvctl_note("records skipped because they have expired: %" PRIu64, m->puts.expired);
    if (ctl->json)
        kvctl_print_json(json_pack("{sIsIsIso*}", "imported", (json_int_t)m->puts.stored,
                                   "duplicates", (json_int_t)m->duplicates, "expired",
                                   (json_int_t)m->puts.expired, "dry_run",
                                   m->dry_run ? json_true() : NULL));
    else
        printf("%s %" PRIu64 " key%s\n", m->dry_run ? "would import" : "imported", m->puts.stored,
               m->puts.stored == 1 ? "" : "s");
}

static int import(kvctl *ctl, struct import_run *m)
{
    int code = read_all(m, kvctl_value(ctl, "store-key-file") || tool_key_variable());

    if (code == KVCTL_OK && m->dry_run)
        return import_count_all(&m->puts, &m->spool);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_CREATE, &m->puts.db);
    if (code != KVCTL_OK)
        return kvctl_fail(code, "nothing was imported");
    m->puts.is_ordered = !kvctl_is_sharded(ctl->store);
    code = import_put_all(&m->puts, &m->spool);
    return code == KVCTL_OK ? kvctl_close(ctl) : code;
}

static int run(kvctl *ctl)
{
    const char *path = strcmp(ctl->arguments[0], "-") != 0 ? ctl->arguments[0] : NULL;
    struct import_run m = {.name = path ? path : "standard input", .puts.op = KV_OP_INIT};
    kv_options unused;
    int code = read_options(ctl, path, &m);

    /* kvctl_open() would notice a missing target only after the whole input has been read. */
    if (code == KVCTL_OK && !m.dry_run)
        code = kvctl_target_options(ctl, &unused);
    if (code != KVCTL_OK)
        return code;
    m.in = path ? fopen(path, "re") : stdin;
    if (!m.in)
        return kvctl_fail_system("read", m.name);
    handle_signals(on_signal);
    code = import(ctl, &m);
    spool_close(&m.spool);
    handle_signals(SIG_DFL);
    if (path)
        fclose(m.in);
    if (code == KVCTL_OK) {
        report(ctl, &m);
    } else if (caught) {
        (void)kvctl_close(ctl);
        (void)raise((int)caught);
    }
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"dry-run", 'n', NULL, "only check the file; needs no store or cluster"},
    {"key", 0, "COLUMN,...", "names or numbers; default: key, else id, else the first"},
    {"key-separator", 0, "TEXT", "joins the columns of a composite key (:)"},
    {"value", 0, "COLUMN", "default: the only other, or value beside key, else --row"},
    {"row", 0, NULL, "the value is the whole row as a JSON object"},
    {"hex", 0, NULL, "keys and values are hexadecimal, with or without 0x"},
    {"hex-key", 0, NULL, "only the keys are hexadecimal"},
    {"hex-value", 0, NULL, "only the values are hexadecimal"},
    {"ttl", 0, "DURATION", "let records without an expiry expire after this time"},
    {"duplicates", 0, "WHICH", "keep the first or last record of a key; default: refuse"},
    {"overwrite", 0, NULL, "also replace keys that have siblings"},
    KVCTL_WRITE_OPTIONS,
    KVCTL_TABLE_FORMAT_OPTION,
    {"format", 'f', "FORMAT", "csv, tsv or jsonl; default: by name or contents"},
    {"encoding", 0, "NAME", "such as windows-1252; default: UTF-8 or UTF-16"},
    {"delimiter", 0, "CHAR", "the separator of columns: , ; | or tab; default: detected"},
    {"header", 0, "LINE", "the line with the names of the columns; default: detected"},
    {"no-header", 0, NULL, "the first row is data; columns are named 1, 2, ..."},
    {"no-quotes", 0, NULL, "quotes are ordinary text"},
    {"keep-spaces", 0, NULL, "keep spaces around cells; default: in quotes and exports"},
    {"max-record", 0, "SIZE", "refuse longer records; default and at most: 129M"},
    {NULL, 0, NULL, NULL},
};

const kvctl_command kvctl_import_command = {
    .name = "import",
    .summary = "store the records of a CSV, TSV or JSON Lines file",
    .arguments = "FILE",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Stores one key for each row of FILE, and replaces its old value. FILE - is the\n"
            "standard input. Creates the store and the keyspace if they are missing. Checks\n"
            "the whole file first, with a copy in $TMPDIR: a mistake in it changes nothing.\n"
            "--dry-run opens no store, so it does not check a store's limit for values.\n",
    .examples = "kvctl import -d data people.csv\n"
                "kvctl import --dry-run people.csv\n"
                "kvctl import -d data -k phones --key email --value phone people.csv\n"
                "kvctl import -d data --key country,year population.csv\n"
                "gzip -dc events.jsonl.gz | kvctl import -d data --key id --ttl 30d -\n",
    .run = run,
};
