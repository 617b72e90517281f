/*
 * kv-salvage recovers the readable data of a damaged store, from the shell.
 *
 * The report has a line for each loss, one for each damaged file that was renamed, and one for the
 * contents of the repaired store.
 */
#include "tools.h"

#include <string.h>

static const char USAGE[] =
    "usage: kv-salvage [-n] [OPTION]... DIR\n"
    "Reads the whole store in DIR, prints each loss, and repairs the store with the rest.\n"
    "With -n it only reports the damage, and changes nothing.\n"
    "\n"
    "  --store-key-file FILE      the key of an encrypted store ($KVCTL_STORE_KEY_FILE)\n"
    "  --old-store-key-file FILE  also accept this key, and replace it\n"
    "  --encrypt-existing         also accept plain files, and convert the store\n"
    "\n"
    "  kv-salvage -n data\n";

static void report(void *user, int level, const char *message)
{
    (void)user;
    if (level <= KV_LOG_INFO)
        puts(message);
}

int main(int argc, char **argv)
{
    const char *key_file = tool_take_value(&argc, argv, "--store-key-file");
    const char *old_key_file = tool_take_value(&argc, argv, "--old-store-key-file");
    bool converts = tool_take_flag(&argc, argv, "--encrypt-existing");
    int only_report = argc == 3 && strcmp(argv[1], "-n") == 0;
    kv_options options = KV_OPTIONS_INIT;
    tool_key key = {0}, old_key = {0};
    kv *db = NULL;
    int err;

    if (tool_answers(argc, argv, "kv-salvage", USAGE))
        return 0;
    if (!key_file)
        key_file = tool_key_variable();
    if (argc != 2 + only_report || (!key_file && (old_key_file || converts))) {
        fputs(USAGE, stderr);
        return 2;
    }
    options.flags = KV_SALVAGE | (only_report ? KV_READ_ONLY : KV_MUST_EXIST);
    options.flags |= converts ? (uint32_t)KV_ENCRYPT_EXISTING : 0;
    options.log = report;
    err = tool_use_key(key_file, &key, &options.store_key_file, &options.store_key);
    if (err == KV_OK)
        err = tool_use_key(old_key_file, &old_key, &options.old_store_key_file,
                           &options.old_store_key);
    tool_keep_modes(argv[argc - 1], &options);
    if (err == KV_OK)
        err = tool_open(argv[argc - 1], options, &db);
    tool_wipe_key(&key);
    tool_wipe_key(&old_key);
    if (err == KV_OK)
        err = kv_close(db);
    if (err != KV_OK)
        fprintf(stderr, "%s (%s)\n", kv_error_detail(), kv_strerror(err));
    if (err == KV_EKEY)
        fputs("kv-salvage --help has the options for encrypted stores\n", stderr);
    return err != KV_OK;
}
