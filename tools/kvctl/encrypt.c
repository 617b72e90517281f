/*
 * kvctl encrypt, and the keys that all commands take for an encrypted store.
 *
 * 1. A key comes only from a file, because other users can see the arguments of a process.
 * 2. Only encrypt and salvage accept an old key or plain files. As options of serve, these
 *    would stay in its configuration, and the node would go on accepting a substituted store.
 */
#include "maintain.h"

#include <string.h>
#include <unistd.h>

#define BUDGET_TABLES 8u /* a full table has at least 1/BUDGET_TABLES of the memory budget */
#define BUDGET_LEAST  ((size_t)4 << 20)
#define TABLE_LEAST   ((size_t)2 << 20) /* the size of a full table with BUDGET_LEAST */

int kvctl_use_store_keys(kvctl *ctl, kv_options *options)
{
    const char *file = kvctl_value(ctl, "store-key-file");
    const char *old_file = kvctl_value(ctl, "old-store-key-file");
    int err;

    if (!file && (old_file || kvctl_value(ctl, "encrypt-existing")))
        return kvctl_usage(ctl, "--%s needs --store-key-file",
                           old_file ? "old-store-key-file" : "encrypt-existing");
    err = tool_use_key(file, &ctl->store_key, &options->store_key_file, &options->store_key);
    if (err != KV_OK)
        return kvctl_check(err, "use --store-key-file");
    err = tool_use_key(old_file, &ctl->old_store_key, &options->old_store_key_file,
                       &options->old_store_key);
    return kvctl_check(err, "use --old-store-key-file");
}

void kvctl_wipe_store_keys(kvctl *ctl)
{
    tool_wipe_key(&ctl->store_key);
    tool_wipe_key(&ctl->old_store_key);
}

int kvctl_allow_plain_output(const kvctl *ctl)
{
    if (!kvctl_value(ctl, "store-key-file") || kvctl_value(ctl, "plain"))
        return KVCTL_OK;
    return kvctl_usage(ctl,
                       "the output of %s is not encrypted: add --plain to write it anyway, or use "
                       "kvctl backup",
                       ctl->command->name);
}

/** Returns a budget with which tables stay as large as the store's own program has made them.
 *  Larger ones would need more free disk space, also in the program's later sessions. */
static size_t budget_for(const char *dir)
{
    uint64_t largest = tool_largest_table(dir);

    if (largest <= TABLE_LEAST + TABLE_LEAST / 8)
        return BUDGET_LEAST;
    return largest > TOOL_MEMORY / BUDGET_TABLES ? TOOL_MEMORY : (size_t)largest * BUDGET_TABLES;
}

/** libkv would take that for a change that is complete. It reports a file that cannot be read. */
static bool are_same_keys(kvctl *ctl, const char *file, const char *old_file)
{
    tool_key *key = &ctl->store_key, *old = &ctl->old_store_key;

    return tool_read_key(file, key) && tool_read_key(old_file, old) && key->len > 0 &&
           key->len == old->len && memcmp(key->bytes, old->bytes, key->len) == 0;
}

static int prepare(kvctl *ctl, kv_options *options)
{
    const char *file = kvctl_value(ctl, "store-key-file");
    const char *old_file = kvctl_value(ctl, "old-store-key-file");
    int code = kvctl_target_options(ctl, options);

    if (code != KVCTL_OK)
        return code;
    if (!file)
        return kvctl_usage(ctl, "encrypt needs --store-key-file; kvctl keygen makes one");
    if (old_file && are_same_keys(ctl, file, old_file))
        return kvctl_usage(ctl, "the old key and the new one are the same");
    options->flags = KV_MUST_EXIST | (old_file ? 0 : KV_ENCRYPT_EXISTING);
    tool_keep_modes(kvctl_value(ctl, "dir"), options);
    return KVCTL_OK;
}

/** Opens ctl->store, which changes its key, and rewrites its old tables. Sets *stats to the
 *  statistics afterwards. Returns a code of libkv. */
static int convert(kvctl *ctl, kv_options options, kv_statistics *stats)
{
    int err = tool_open(kvctl_value(ctl, "dir"), options, &ctl->store);

    if (err == KV_OK)
        err = kv_stats(ctl->store, stats);
    if (err != KV_OK || stats->old_secret_bytes == 0 || kvctl_value(ctl, "no-compact"))
        return err;
    err = kv_compact(ctl->store, NULL, kvctl_show_compaction, NULL, NULL);
    if (err != KV_OK && err != KV_ENOSPC)
        return err;
    /* Merges need more disk space than the conversion does, which may be complete without them. */
    return kv_stats(ctl->store, stats) == KV_OK && stats->old_secret_bytes == 0 ? KV_OK : err;
}

static int encrypt_store(kvctl *ctl, kv_options options, kv_statistics *stats)
{
    const char *dir = kvctl_value(ctl, "dir");
    bool guessed = options.memory == 0;
    int err, code;

    if (guessed)
        options.memory = budget_for(dir);
    err = convert(ctl, options, stats);
    if (err == KV_ENOMEM && guessed) { /* the log or a value is larger than the tables suggest */
        (void)kvctl_close(ctl);        /* the next open finds what has failed here */
        options.memory = TOOL_MEMORY;
        err = convert(ctl, options, stats);
    }
    code = ctl->store ? kvctl_check(err, "rewrite the old tables")
                      : kvctl_check(err, "encrypt %s", dir);
    if (err == KV_EKEY && access(kvctl_value(ctl, "store-key-file"), F_OK) == 0)
        kvctl_note("--old-store-key-file names the present key; leave it out for a plain store");
    /* A compaction skips corrupt tables, and still succeeds. */
    if (code == KVCTL_OK && !kvctl_value(ctl, "no-compact") && stats->damaged_tables > 0)
        code = kvctl_fail(KVCTL_DAMAGED, "an old table is damaged; see kvctl verify --help");
    if (code == KVCTL_OK && !kvctl_value(ctl, "no-compact") && stats->old_secret_bytes > 0)
        code = kvctl_fail(KVCTL_DAMAGED,
                          "an old table cannot be read or deleted; see kvctl verify --help");
    if (code != KVCTL_OK && ctl->store)
        kvctl_note("the store has the new key, but old files are left");
    return code;
}

static int run(kvctl *ctl)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_options options;
    int code = prepare(ctl, &options);

    if (code == KVCTL_OK)
        code = encrypt_store(ctl, options, &stats);
    if (stats.damaged_files > 0)
        kvctl_note("the files named *.damaged are not converted: delete them, or move them away");
    if (code == KVCTL_OK)
        code = kvctl_close(ctl);
    if (code == KVCTL_OK)
        kvctl_print_outcome(
            ctl, NULL, json_pack("{sI}", "old_secret_bytes", (json_int_t)stats.old_secret_bytes),
            "encrypted: %s of old tables left", kvctl_bytes(stats.old_secret_bytes).text);
    return code;
}

static const kvctl_option OPTIONS[] = {
    KVCTL_OLD_STORE_KEY_OPTION,
    {"no-compact", 0, NULL, "leave the old tables to the store's background work"},
    {0},
};

const kvctl_command kvctl_encrypt_command = {
    .name = "encrypt",
    .summary = "encrypt an existing store, or change its key",
    .shared = KVCTL_DIR,
    .options = OPTIONS,
    .help =
        "Gives a closed store the key of --store-key-file, and rewrites its tables. All bytes of\n"
        "the file are the key, also a line end. If the key is lost, so is the data. After a\n"
        "failure, keep both keys and repeat the command. Earlier backups are not changed.\n"
        "\n"
        "A new store needs only --store-key-file in the command that creates it. That\n"
        "command also creates the file if it is missing.\n",
    .examples = "kvctl keygen store.key && kvctl encrypt -d data --store-key-file store.key\n"
                "kvctl encrypt -d data --old-store-key-file store.key --store-key-file new.key\n",
    .run = run,
};
