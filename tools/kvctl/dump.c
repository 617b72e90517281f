/*
 * kvctl dump and kvctl load: all data of a store or a cluster as one stream.
 *
 * 1. A dump replaces no file, and gets its name only when it is complete.
 */
#include "../tools.h"
#include "kvctl.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/** Returns the argument FILE, or NULL for the standard input or output. */
static const char *path_of(const kvctl *ctl)
{
    return ctl->argument_count > 0 && strcmp(ctl->arguments[0], "-") != 0 ? ctl->arguments[0]
                                                                          : NULL;
}

static void print_report(const kvctl *ctl, FILE *out, const char *verb, const kv_dump_report *r)
{
    bool keeps = kvctl_value(ctl, "if-absent") != NULL;

    kvctl_progress_end();
    if (ctl->json) {
        fprintf(out, "{\"keys\":%" PRIu64 ",\"keyspaces\":%" PRIu64 ",\"bytes\":%" PRIu64,
                r->entries, r->spaces, r->bytes);
        if (keeps)
            fprintf(out, ",\"kept\":%" PRIu64 ",\"differing\":%" PRIu64, r->kept, r->differing);
        fputs("}\n", out);
        return;
    }
    fprintf(out, "%s: keys %" PRIu64 ", keyspaces %" PRIu64 ", %s", verb, r->entries, r->spaces,
            kvctl_bytes(r->bytes).text);
    if (keeps)
        fprintf(out, "; kept %" PRIu64 ", differing %" PRIu64, r->kept, r->differing);
    fputc('\n', out);
}

/* --- dump ---------------------------------------------------------------------------------- */

typedef struct output {
    int fd;
    uint64_t done;
} output;

static int write_bytes(void *user, const void *data, size_t len)
{
    output *out = user;

    for (size_t at = 0; at < len;) {
        ssize_t written = write(out->fd, (const char *)data + at, len - at);

        if (written < 0 && errno != EINTR)
            return kv_fail(KV_EIO, strerror(errno));
        at += written > 0 ? (size_t)written : 0;
    }
    out->done += len;
    kvctl_progress("dump", out->done, 0, "bytes");
    return KV_OK;
}

/** Unlike rename(), link() replaces no file that has appeared meanwhile. FAT does not have it,
 *  and sandboxes deny it. */
static bool give_name(const char *partial, const char *path)
{
    struct stat other;

    if (link(partial, path) == 0)
        return true;
    if (lstat(path, &other) == 0)
        errno = EEXIST;
    return errno == ENOENT && rename(partial, path) == 0;
}

static int dump_to_file(kv *db, const char *path, kv_dump_report *report)
{
    struct stat old;
    output out = {0};
    char *partial;
    int code;

    if (lstat(path, &old) == 0)
        return kvctl_fail(KVCTL_FAILED, "cannot create %s: %s", path, strerror(EEXIST));
    out.fd = kvctl_create_partial(path, &partial);
    if (out.fd < 0) {
        code = kvctl_fail_system("create", path);
    } else {
        code = kvctl_check(kv_dump(db, write_bytes, &out, report), "dump");
        if (code == KVCTL_OK && (tool_sync(out.fd) != 0 || !give_name(partial, path)))
            code = kvctl_fail_system("write", path);
        close(out.fd);
        unlink(partial);
    }
    free(partial);
    return code;
}

static int run_dump(kvctl *ctl)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    const char *path = path_of(ctl);
    output out = {STDOUT_FILENO, 0};
    kv *db;
    int code;

    if (!path && isatty(STDOUT_FILENO))
        return kvctl_usage(ctl, "a dump is binary: name a file, or redirect the output");
    code = kvctl_allow_plain_output(ctl);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code == KVCTL_OK)
        code = path ? dump_to_file(db, path, &report)
                    : kvctl_check(kv_dump(db, write_bytes, &out, &report), "dump");
    if (code == KVCTL_OK)
        print_report(ctl, path ? stdout : stderr, "dumped", &report);
    return code;
}

static const kvctl_option DUMP_OPTIONS[] = {KVCTL_PLAIN_OPTION, {0}};

const kvctl_command kvctl_dump_command = {
    .name = "dump",
    .summary = "write all data as one stream",
    .arguments = "[FILE]",
    .max_arguments = 1,
    .shared = KVCTL_TARGET,
    .options = DUMP_OPTIONS,
    .help = "Writes all keyspaces with their policies, keys, values and expiry to the new file\n"
            "FILE, or to the standard output. Every later libkv can load the dump.\n",
    .examples = "kvctl dump -d data data.dump\n"
                "kvctl dump -s 10.0.0.1:7000 --key-file cluster.key | zstd >cluster.zst\n",
    .run = run_dump,
};

/* --- load ---------------------------------------------------------------------------------- */

static void show_load(uint64_t done, uint64_t total)
{
    kvctl_progress("load", done, total, "bytes");
}

static int print_differing(void *user, const char *space, const void *key, size_t key_len)
{
    (void)user;
    kvctl_progress_end();
    fputs("differs\t", stdout);
    kvctl_print_escaped(stdout, space, strlen(space));
    putchar('\t');
    kvctl_print_escaped(stdout, key, key_len);
    putchar('\n');
    return KV_OK;
}

static int print_differing_json(void *user, const char *space, const void *key, size_t key_len)
{
    json_t *line = json_object();

    (void)user;
    kvctl_progress_end();
    kvctl_json_set_bytes(line, "keyspace", space, strlen(space));
    kvctl_json_set_bytes(line, "key", key, key_len);
    kvctl_print_json(line);
    return KV_OK;
}

static int load_new_store(kvctl *ctl, const char *dir, tool_input *in, kv_dump_report *report)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_options options;
    int err, code = kvctl_target_options(ctl, &options);

    if (code != KVCTL_OK)
        return code;
    policy.mode = kvctl_value(ctl, "serializable") ? KV_SERIALIZABLE : KV_AP;
    options.layout = policy.mode || kvctl_value(ctl, "placed") ? KV_PLACED : KV_ORDERED;
    err = tool_load(dir, options, in, &policy, report);
    code = kvctl_check(err, "load %s", dir);
    if (err == KV_ESIBLINGS)
        kvctl_note("with --placed, the new store keeps all values of such a key");
    return code;
}

static int load_existing(kvctl *ctl, tool_input *in, kv_dump_report *report)
{
    kv *db;
    int code = kvctl_open(ctl, KVCTL_WRITE, &db);

    if (code == KVCTL_OK)
        code = kvctl_check(tool_load_into(db, in, report), "load");
    if (code != KVCTL_OK && report->entries > 0)
        kvctl_note("the %s keeps at least %s%" PRIu64 " keys; the load can be repeated",
                   kvctl_value(ctl, "dir") ? "store" : "cluster", in->differs ? "" : "the first ",
                   report->entries);
    return code == KVCTL_OK && kvctl_value(ctl, "dir") ? kvctl_close(ctl) : code;
}

static int run_load(kvctl *ctl)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    const char *path = path_of(ctl), *dir = kvctl_value(ctl, "dir");
    tool_input in = {
        .file = path ? fopen(path, "rb") : stdin, .progress = show_load, .is_alone = true};
    struct stat status;
    int code;

    if (!in.file)
        return kvctl_fail_system("open", path);
    if (!path && isatty(STDIN_FILENO))
        return kvctl_usage(ctl, "name the dump, or redirect the input");
    if (fstat(fileno(in.file), &status) == 0 && S_ISREG(status.st_mode))
        in.total = (uint64_t)status.st_size;
    if (kvctl_value(ctl, "if-absent"))
        in.differs = ctl->json ? print_differing_json : print_differing;
    if (dir && (!in.differs || tool_lacks_store(dir)))
        code = load_new_store(ctl, dir, &in, &report);
    else if (kvctl_value(ctl, "serializable"))
        code = kvctl_usage(ctl, "--serializable needs --dir, without a store");
    else
        code = load_existing(ctl, &in, &report);
    if (path)
        fclose(in.file);
    if (code == KVCTL_OK)
        print_report(ctl, stdout, "loaded", &report);
    return code;
}

static const kvctl_option LOAD_OPTIONS[] = {
    {"placed", 0, NULL, "make the new store a node of a new cluster"},
    {"serializable", 0, NULL, "the same, for a cluster with the calls of a standalone store"},
    {"if-absent", 0, NULL, "keep existing keys, and list those that differ"},
    KVCTL_TABLE_FORMAT_OPTION,
    {0},
};

const kvctl_command kvctl_load_command = {
    .name = "load",
    .summary = "read a dump into a new store, or into a cluster",
    .arguments = "[FILE]",
    .max_arguments = 1,
    .shared = KVCTL_TARGET,
    .options = LOAD_OPTIONS,
    .help = "Reads a dump from FILE, or from the standard input. --dir must not have a store yet,\n"
            "and has none after a failure. In a cluster, the keys of the dump replace those of\n"
            "the same name, and all others stay. A keyspace that exists keeps its policy. For\n"
            "counters in a sharded cluster, create the keyspace with --strong before the load.\n"
            "\n"
            "With --if-absent, existing keys keep their values, and --dir may have a store. Each\n"
            "key with another value in the dump is printed with its keyspace. Keys that were\n"
            "deleted since the dump return.\n",
    .examples = "kvctl load -d copy data.dump\n"
                "kvctl load -d data --if-absent data.dump\n"
                "kvctl dump -d data | kvctl load -d n1 --serializable\n"
                "kvctl dump -d data | kvctl load -s 10.0.0.1:7000 --key-file cluster.key\n",
    .run = run_load,
};
