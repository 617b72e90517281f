/*
 * kvctl backup and kvctl restore: copy a store by kv_checkpoint(), which copies damage unnoticed.
 *
 * 1. Both verify a backup on this machine. A new backup that fails the check is removed, and an old
 *    one is not restored.
 * 2. Neither writes to a directory that has files.
 */
#include "../tools.h"
#include "maintain.h"

#include <unistd.h>

/** Opens and verifies a backup. Copies it to the directory `to`, unless that is NULL. */
static int use_backup(kvctl *ctl, const char *backup, const char *to)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_options options;
    kv *db = NULL;
    int code = kvctl_target_options(ctl, &options);

    options.flags = KV_READ_ONLY;
    if (code == KVCTL_OK)
        code = kvctl_check(tool_open(backup, options, &db), "open the backup %s", backup);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_verify(db, &report), "rely on the backup %s", backup);
    if (code == KVCTL_OK && to)
        code = kvctl_check(kv_checkpoint(db, to), "restore to %s", to);
    if (code == KVCTL_OK)
        kvctl_print_verified(ctl, NULL, to ? "restored" : "backed up", &report);
    kv_close(db); /* it was only read */
    return code;
}

static int back_up_member(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    const char *name = ctl->arguments[0];
    int err = kv_node_checkpoint(ctl->store, member->node, name, op);

    /* The call accepts only names of printable ASCII. */
    if (err == KV_OK)
        kvctl_print_outcome(ctl, member, json_pack("{ss}", "backup", name), "backed up as %s",
                            name);
    return kvctl_check(err, "back up");
}

static int run_backup(kvctl *ctl)
{
    const char *backup = ctl->arguments[0];
    bool existed = access(backup, F_OK) == 0;
    kv *db;
    int code;

    if (!kvctl_value(ctl, "dir"))
        return kvctl_each_member(ctl, "backup", back_up_member);
    code = kvctl_open(ctl, KVCTL_READ_FILES, &db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_checkpoint(db, backup), "back up to %s", backup);
    if (code != KVCTL_OK)
        return code;
    code = kvctl_close(ctl);
    if (code == KVCTL_OK)
        code = use_backup(ctl, backup, NULL);
    if (code != KVCTL_OK &&
        kvctl_check(tool_remove(backup, existed), "remove the copy %s", backup) == KVCTL_OK)
        kvctl_note("the copy is removed; kvctl verify checks the store itself");
    return code;
}

static const kvctl_option BACKUP_OPTIONS[] = {KVCTL_MEMBER_OPTIONS, {0}};

const kvctl_command kvctl_backup_command = {
    .name = "backup",
    .summary = "copy a store, or each node, to a new directory",
    .arguments = "BACKUP",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET,
    .options = BACKUP_OPTIONS,
    .help = "Copies the store to the new or empty directory BACKUP, and verifies the copy. On one\n"
            "file system both share their tables by hard links, so only a backup on another disk\n"
            "outlasts damage.\n"
            "\n"
            "In a cluster, BACKUP is a name. Each node makes a copy of that name in the directory\n"
            "for checkpoints that its host has set. These copies are not verified.\n",
    .examples = "kvctl backup -d data /mnt/backups/monday\n"
                "kvctl backup -s 10.0.0.1:7000 --key-file cluster.key monday\n",
    .run = run_backup,
};

static int run_restore(kvctl *ctl)
{
    return use_backup(ctl, ctl->arguments[0], kvctl_value(ctl, "dir"));
}

const kvctl_command kvctl_restore_command = {
    .name = "restore",
    .summary = "create a store from a backup",
    .arguments = "BACKUP",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_DIR,
    .help =
        "Verifies BACKUP, and copies it to --dir, which must be new or empty. The backup stays\n"
        "as it is. kv_cluster(7) explains how a restored node returns to its cluster.\n",
    .examples = "kvctl restore -d data /mnt/backups/monday\n",
    .run = run_restore,
};
