/*
 * kv-dump copies stores between layouts and versions, from the shell.
 *
 * Keyspaces keep their policies. Those of an ordered store get the policy of a new cluster if they
 * are loaded into a placed one.
 */
#include "tools.h"

#include <string.h>

static const char USAGE[] =
    "usage: kv-dump save DIR >FILE | load DIR [placed] <FILE\n"
    "save writes all data of the store in DIR, and does not change it. load creates a store\n"
    "in DIR: a standalone store, or a cluster node. A load that fails leaves no store.\n"
    "\n"
    "  --store-key-file FILE  the store is encrypted, and its key is in FILE, which load\n"
    "                         creates if it is missing; default: $KVCTL_STORE_KEY_FILE\n"
    "  --plain                save such a store, although a dump is not encrypted\n"
    "\n"
    "  kv-dump save data | zstd >data.zst\n"
    "  zstd -d <data.zst | kv-dump load node1 placed\n";

static int write_file(void *user, const void *data, size_t len)
{
    return fwrite(data, 1, len, user) == len ? KV_OK : kv_fail(KV_EIO, "cannot write the dump");
}

/* Prints the error of the last call. The detail is only valid until the next call. */
static int tell(int err)
{
    if (err != KV_OK)
        fprintf(stderr, "%s (%s)\n", kv_error_detail(), kv_strerror(err));
    if (err == KV_EKEY)
        fputs("--store-key-file names the key of an encrypted store\n", stderr);
    return err;
}

static void tell_warning(void *user, int level, const char *message)
{
    (void)user;
    if (tool_shows_event(level, message))
        fprintf(stderr, "%s\n", message);
}

static void tell_amounts(const char *dir, const kv_dump_report *report)
{
    fprintf(stderr, "%s: keys %llu, spaces %llu, bytes %llu\n", dir,
            (unsigned long long)report->entries, (unsigned long long)report->spaces,
            (unsigned long long)report->bytes);
}

static int save(const char *dir, kv_options options)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    kv *db;
    int closed, err;

    err = tell(tool_open_to_read(dir, options, &db, NULL));
    if (err != KV_OK)
        return err;
    err = tell(kv_dump(db, write_file, stdout, &report));
    tell_amounts(dir, &report);
    closed = tell(kv_close(db));
    return err != KV_OK ? err : closed;
}

static int load(const char *dir, kv_options options, bool placed)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    kv_policy policy = KV_POLICY_INIT;
    tool_input in = {.file = stdin};
    int err;

    options.layout = placed ? KV_PLACED : KV_LAYOUT_DEFAULT;
    err = tell(tool_load(dir, options, &in, &policy, &report));
    if (err != KV_OK)
        return err;
    tell_amounts(dir, &report);
    if (placed)
        fprintf(stderr, "%s: replicas %u in the default keyspace\n", dir, policy.n);
    return KV_OK;
}

int main(int argc, char **argv)
{
    const char *key_file = tool_take_value(&argc, argv, "--store-key-file");
    bool plain = tool_take_flag(&argc, argv, "--plain");
    bool saves = argc == 3 && strcmp(argv[1], "save") == 0;
    bool placed = argc == 4 && strcmp(argv[3], "placed") == 0;
    kv_options options = KV_OPTIONS_INIT;
    tool_key key = {0};
    int err;

    if (tool_answers(argc, argv, "kv-dump", USAGE))
        return 0;
    if (!saves && !(argc >= 3 && strcmp(argv[1], "load") == 0 && (argc == 3 || placed))) {
        fputs(USAGE, stderr);
        return 2;
    }
    if (!key_file)
        key_file = tool_key_variable();
    if (saves && key_file && !plain) {
        fputs("a dump is not encrypted: add --plain to write it anyway\n", stderr);
        return 2;
    }
    options.log = tell_warning;
    err = tell(tool_use_key(key_file, &key, &options.store_key_file, &options.store_key));
    if (err == KV_OK)
        err = saves ? save(argv[2], options) : load(argv[2], options, placed);
    tool_wipe_key(&key);
    if (err != KV_OK)
        return 1;
    if (fflush(stdout) != 0) { /* writes the end of the dump */
        perror("cannot write the dump");
        return 1;
    }
    return 0;
}
