/*
 * kvctl export: writes the keys of a keyspace as CSV, TSV or JSON Lines.
 *
 * 1. Each sibling of a key becomes a record, and a message counts these keys.
 * 2. A regular file gets its name only when it is complete and synced. So a failed export leaves
 *    the old file of that name as it was.
 */
#include "../../tools.h"
#include "record_options.h"
#include "record_writer.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

struct export_run {
    kv *db;
    struct record_writer writer;
    const char *path; /* NULL: the standard output */
    char *partial;    /* the name of the file until it is complete; NULL: path */
    uint64_t keys, keys_with_siblings;
};

static int fail_to_write(const struct export_run *e)
{
    return kvctl_fail_system("write", e->path ? e->path : "the output");
}

static int open_output(struct export_run *e)
{
    struct stat old;
    int fd, code;

    if (!e->path) {
        e->writer.out = stdout;
        return KVCTL_OK;
    }
    /* A rename would replace a device, a pipe or a symbolic link instead of writing to it. */
    if (lstat(e->path, &old) == 0 && !S_ISREG(old.st_mode)) {
        e->writer.out = fopen(e->path, "we");
        return e->writer.out ? KVCTL_OK : fail_to_write(e);
    }
    fd = kvctl_create_partial(e->path, &e->partial);
    e->writer.out = fd < 0 ? NULL : fdopen(fd, "w");
    if (e->writer.out)
        return KVCTL_OK;
    code = fail_to_write(e);
    if (fd >= 0) {
        close(fd);
        unlink(e->partial);
    }
    return code;
}

/* code is the result of the export so far. */
static int close_output(struct export_run *e, int code)
{
    FILE *out = e->writer.out;

    if (code == KVCTL_OK && (fflush(out) != 0 || (e->partial && tool_sync(fileno(out)) != 0)))
        code = fail_to_write(e);
    if (e->path && fclose(out) != 0 && code == KVCTL_OK)
        code = fail_to_write(e);
    if (code == KVCTL_OK && e->partial && e->path && rename(e->partial, e->path) != 0)
        code = fail_to_write(e);
    if (code != KVCTL_OK && e->partial)
        unlink(e->partial);
    else if (code != KVCTL_OK)
        kvctl_note("the output is incomplete");
    return code;
}

static int write_entry(struct export_run *e, const kv_entry *entry)
{
    const kv_value *value = &entry->value;
    struct record record = {entry->key, {value->data, value->len}, value->expires_ms, 0};

    if (!record_write(&e->writer, &record))
        return fail_to_write(e);
    if (!(entry->flags & KV_ENTRY_MORE_SIBLINGS)) {
        e->keys++;
        e->keys_with_siblings += (entry->flags & KV_ENTRY_SIBLINGS) != 0;
    }
    return KVCTL_OK;
}

static int write_all(struct export_run *e, kv_iter *iter)
{
    bool shows_progress = !isatty(fileno(e->writer.out));
    int err = KV_OK, code = record_writer_start(&e->writer) ? KVCTL_OK : fail_to_write(e);
    kv_entry entry = KV_ENTRY_INIT;

    while (code == KVCTL_OK && (err = kv_iter_next(iter, &entry)) == KV_OK) {
        code = write_entry(e, &entry);
        if (shows_progress)
            kvctl_progress("export", e->keys, 0, "keys");
    }
    kvctl_progress_end();
    if (code != KVCTL_OK || err == KV_ENOTFOUND)
        return code;
    return kvctl_check(err, "read on after %" PRIu64 " keys", e->keys);
}

static void report(const kvctl *ctl, const struct export_run *e)
{
    if (e->keys_with_siblings > 0)
        kvctl_note("keys with siblings: %" PRIu64 "; each sibling is a record of its own",
                   e->keys_with_siblings);
    if (e->path && ctl->json)
        kvctl_print_json(json_pack("{sIsI}", "exported", (json_int_t)e->keys, "with_siblings",
                                   (json_int_t)e->keys_with_siblings));
    else if (e->path)
        kvctl_note("exported %" PRIu64 " key%s", e->keys, e->keys == 1 ? "" : "s");
}

/* Refuses a name that promises another format, because its program could not open the file. */
static int check_extension(const kvctl *ctl, const char *path)
{
    static const struct {
        const char *advice, *extensions[12];
    } OTHERS[] = {
        {"export to a .csv file with --bom, and open that in the spreadsheet",
         {"xlsx", "xls", "xlsm", "xlsb", "ods", "fods", "numbers"}},
        {"export to the standard output, and pipe that through the compressor",
         {"gz", "zst", "bz2", "xz", "lz4", "zip", "7z", "tgz"}},
        {"export to a .csv, .tsv or .jsonl file, and convert that",
         {"parquet", "avro", "sqlite", "sqlite3", "sql", "xml", "html", "yaml", "yml", "pdf"}},
    };
    const char *dot = strrchr(path, '.');

    for (size_t i = 0; dot && i < sizeof OTHERS / sizeof *OTHERS; i++)
        for (const char *const *name = OTHERS[i].extensions; *name; name++)
            if (strcasecmp(dot + 1, *name) == 0)
                return kvctl_usage(ctl, "cannot write %s files: %s", dot, OTHERS[i].advice);
    return KVCTL_OK;
}

static int read_options(kvctl *ctl, struct export_run *e)
{
    struct record_writer *w = &e->writer;
    int code;

    if (ctl->argument_count > 0 && strcmp(ctl->arguments[0], "-") != 0)
        e->path = ctl->arguments[0];
    code = record_options(ctl, e->path, &w->format, &w->delimiter);
    if (code == KVCTL_OK && e->path && w->format == RECORD_ANY)
        code = check_extension(ctl, e->path);
    if (code != KVCTL_OK)
        return code;
    if (w->format == RECORD_ANY)
        w->format = ctl->json && !e->path ? RECORD_JSONL : RECORD_CSV;
    w->bom = kvctl_value(ctl, "bom") != NULL;
    if (w->format == RECORD_JSONL && (w->bom || w->delimiter))
        return kvctl_usage(ctl, "--bom and --delimiter do not apply to JSON Lines");
    return KVCTL_OK;
}

static int run(kvctl *ctl)
{
    const char *prefix = kvctl_value(ctl, "prefix");
    struct export_run e = {0};
    kv_range range = KV_RANGE_INIT;
    kv_iter *iter = NULL;
    int code = read_options(ctl, &e);

    if (prefix)
        range.prefix = (kv_slice){prefix, strlen(prefix)};
    if (code == KVCTL_OK)
        code = kvctl_allow_plain_output(ctl);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &e.db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_iter_open(e.db, &range, &iter), "read the keys");
    if (code == KVCTL_OK)
        code = open_output(&e);
    if (code == KVCTL_OK)
        code = close_output(&e, write_all(&e, iter));
    if (code == KVCTL_OK)
        report(ctl, &e);
    kv_iter_close(iter);
    record_writer_deinit(&e.writer);
    free(e.partial);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"format", 'f', "FORMAT", "csv, tsv or jsonl; default: by the name of FILE, or csv"},
    {"prefix", 'p', "TEXT", "only the keys that begin with this"},
    {"delimiter", 0, "CHAR", "the separator of columns: , ; | or tab"},
    {"bom", 0, NULL, "begin with a byte order mark, by which Excel knows UTF-8"},
    KVCTL_PLAIN_OPTION,
    KVCTL_ZONE_OPTION,
    {NULL, 0, NULL, NULL},
};

const kvctl_command kvctl_export_command = {
    .name = "export",
    .summary = "write the keys of a keyspace as CSV, TSV or JSON Lines",
    .arguments = "[FILE]",
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Writes each key with its value and expiry to FILE, or to the standard output.\n"
            "kvctl import restores them exactly, except siblings: each is a record, and\n"
            "import --duplicates keeps only one. Binary data becomes base64. In CSV and\n"
            "TSV, text that a spreadsheet would calculate or convert gets an apostrophe.\n"
            "Without --format, a name of another format, such as x.xlsx, is refused.\n",
    .examples = "kvctl export -d data keys.csv\n"
                "kvctl export -d data --bom --delimiter ';' for-excel.csv\n"
                "kvctl export -d data -k users --format jsonl | jq .value\n",
    .run = run,
};
