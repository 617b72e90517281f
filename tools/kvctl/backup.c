/*
 * kvctl backup and kvctl restore: copy a store by kv_checkpoint(), which reports only the damage
 * that the store knows.
 *
 * 1. Both verify a backup on this machine. A new backup that fails the check is removed, and an old
 *    one is not restored.
 * 2. Neither writes to a directory that has files.
 * 3. A restored store is removed if its purpose cannot be recorded (purpose.h).
 */
#include "../tools.h"
#include "cluster.h"
#include "maintain.h"
#include "purpose.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/** Opens a backup as ctl->store, and verifies it. Sets *options, also after a failure. */
static int open_backup(kvctl *ctl, kv_options *options, kv_verify_report *report)
{
    const char *backup = ctl->arguments[0];
    int code = kvctl_target_options(ctl, options);

    options->flags = KV_READ_ONLY;
    if (code == KVCTL_OK)
        code = kvctl_check(tool_open(backup, *options, &ctl->store), "open the backup %s", backup);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_verify(ctl->store, report), "rely on the backup %s", backup);
    return code;
}

static int check_backup(kvctl *ctl)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_options options;
    int code = open_backup(ctl, &options, &report);

    if (code == KVCTL_OK)
        kvctl_print_verified(ctl, NULL, "backed up", &report);
    kvctl_close(ctl); /* it was only read */
    return code;
}

/** The numbers of copied members that report no encryption, and of those that do. */
static size_t plain_members, encrypted_members;

static int back_up_member(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    const char *name = ctl->arguments[0];
    kv_statistics stats = KV_STATISTICS_INIT;
    int err = kv_node_stats(ctl->store, member->node, op, &stats);

    if (err == KV_OK)
        err = kv_node_checkpoint(ctl->store, member->node, name, op);
    if (err == KV_OK)
        ++*(stats.encrypted ? &encrypted_members : &plain_members);
    /* The call accepts only names of printable ASCII. */
    if (err == KV_OK)
        kvctl_print_outcome(ctl, member, json_pack("{ss}", "backup", name), "backed up as %s",
                            name);
    return kvctl_check(err, "back up");
}

/** A client cannot read the copy, so the node checks the tables that it was made from. */
static int verify_member(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    return kvctl_check(kv_node_verify(ctl->store, member->node, op, &report),
                       "rely on the backup of %s", member->address);
}

/** Makes all copies first, so that they are close in time. */
static int back_up_cluster(kvctl *ctl)
{
    int code;

    plain_members = encrypted_members = 0;
    code = kvctl_each_member(ctl, "backup", back_up_member);
    if (plain_members > 0 && encrypted_members > 0)
        kvctl_note("warning: the backup is not wholly encrypted: %zu of %zu nodes are plain; "
                   "see kvctl status",
                   plain_members, plain_members + encrypted_members);
    if (code != KVCTL_OK || kvctl_value(ctl, "no-verify"))
        return code;
    code = kvctl_each_member(ctl, "verify", verify_member);
    if (code != KVCTL_OK)
        kvctl_note("the copies are kept; kvctl verify --dir checks one on its machine");
    return code;
}

static bool has_store(const char *dir)
{
    char current[PATH_MAX];

    return snprintf(current, sizeof current, "%s/CURRENT", dir) < (int)sizeof current &&
           access(current, F_OK) == 0;
}

static int run_backup(kvctl *ctl)
{
    const char *backup = ctl->arguments[0];
    bool existed = access(backup, F_OK) == 0, had_store = has_store(backup);
    kv *db;
    int code, err;

    if (!kvctl_value(ctl, "dir"))
        return back_up_cluster(ctl);
    if (kvctl_value(ctl, "no-verify"))
        return kvctl_usage(ctl, "--no-verify needs --seeds, not --dir");
    code = kvctl_open(ctl, KVCTL_READ_FILES, &db);
    if (code != KVCTL_OK)
        return code;
    err = kv_checkpoint(db, backup);
    code = kvctl_check(err, "back up to %s", backup);
    if (err != KV_OK && (err != KV_ECORRUPT || had_store || !has_store(backup)))
        return code; /* it has made no copy */
    if (code == KVCTL_OK)
        code = kvctl_close(ctl);
    if (code == KVCTL_OK)
        code = check_backup(ctl);
    if (code != KVCTL_OK &&
        kvctl_check(tool_remove(backup, existed), "remove the copy %s", backup) == KVCTL_OK)
        kvctl_note("the copy is removed; kvctl verify checks the store itself");
    return code;
}

static const kvctl_option BACKUP_OPTIONS[] = {
    KVCTL_MEMBER_OPTIONS,
    {"no-verify", 0, NULL, "in a cluster: do not verify the nodes' tables afterwards"},
    {0},
};

const kvctl_command kvctl_backup_command = {
    .name = "backup",
    .summary = "copy a store, or each node, to a new directory",
    .arguments = "BACKUP",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET,
    .options = BACKUP_OPTIONS,
    .help =
        "Copies the store to the new or empty directory BACKUP, and verifies the copy. On one\n"
        "file system both share their tables by hard links, so only a backup on another disk\n"
        "survives corruption. If a program has the store open, all tables are copied.\n"
        "\n"
        "In a cluster, BACKUP is a name. Each node makes a copy of that name in its\n"
        "--checkpoint-dir. Then each verifies its own tables, whose damage a copy would share.\n",
    .examples = "kvctl backup -d data /mnt/backups/monday\n"
                "kvctl backup -s 10.0.0.1:7000 --key-file cluster.key monday\n",
    .run = run_backup,
};

/* --- Restoring ----------------------------------------------------------------------------- */

static const struct {
    const char *name, *effect, *next;
} PURPOSES[] = {
    [KVCTL_FOR_UNKNOWN] =
        {NULL,
         "without --for, kvctl serve makes this copy join the LIVE cluster, if it has the old "
         "address or a live seed; writes to it then change live data",
         "for a drill, restore with --for drill instead (or serve once with --new-cluster); if "
         "most nodes are lost, with --for cluster (or serve once with --restored)"},
    [KVCTL_FOR_NODE] =
        {"node",
         "kvctl serve makes this copy join the live cluster as a new node, if most members run",
         "when kvctl status shows the old node as dead, run kvctl lose with its address"},
    [KVCTL_FOR_CLUSTER] =
        {"cluster",
         "kvctl serve makes this copy replace its original in the live cluster: writes since the "
         "backup are lost unless an intact node has them, and deleted keys may return",
         "restore each lost node from its own backup, and start them while the intact nodes run; "
         "never start the originals again"},
    [KVCTL_FOR_DRILL] =
        {"drill", "this copy belongs to a second cluster, which the live one refuses",
         "restore each node's backup, and serve the copies at new addresses; give them and their "
         "clients only these as seeds (also in KVCTL_SEEDS)"},
};

static int read_purpose(const kvctl *ctl, kvctl_purpose *out)
{
    const char *name = kvctl_value(ctl, "for");

    *out = KVCTL_FOR_UNKNOWN;
    for (kvctl_purpose p = KVCTL_FOR_NODE; name && p <= KVCTL_FOR_DRILL; p++)
        if (strcmp(name, PURPOSES[p].name) == 0)
            *out = p;
    if (name && *out == KVCTL_FOR_UNKNOWN)
        return kvctl_usage(ctl, "--for is \"%s\", not node, cluster or drill", name);
    return KVCTL_OK;
}

static void explain_purpose(kvctl_purpose purpose, size_t members)
{
    if (members == 0 && purpose != KVCTL_FOR_UNKNOWN) {
        kvctl_note("--for has no effect: the backup is not that of a member of a cluster");
    } else if (members == 1 && purpose == KVCTL_FOR_UNKNOWN) {
        kvctl_note("without --for, kvctl serve makes this copy go on as its cluster of one node at "
                   "the old address, and as a second cluster at any other");
    } else if (members == 1 && purpose == KVCTL_FOR_NODE) {
        kvctl_note("the backup is of a cluster of one node. If that has grown since, give kvctl "
                   "serve the other nodes as seeds: the copy then joins them");
        kvctl_note(
            "without seeds, the copy replaces its original, and writes since the backup are lost");
    } else if (members > 0) {
        kvctl_note("%s", PURPOSES[purpose].effect);
        kvctl_note("%s", PURPOSES[purpose].next);
    }
}

/** Names the keyspaces of the open backup whose later writes no other node has. */
static void warn_of_single_replicas(kv *backup)
{
    const kv_op op = {.size = sizeof op, .timeout_ms = 1}; /* a backup reaches no member */
    kvctl_redundancy spaces = {0};

    (void)kvctl_list_redundancy(backup, NULL, 0, &op, &spaces); /* the restore goes on anyway */
    for (size_t i = 0; i < spaces.count; i++)
        if (spaces.at[i].n == 1)
            kvctl_note("warning: %s%s has one replica: this node's writes to it since the backup "
                       "are lost with its disk, and kvctl status does not show that",
                       spaces.at[i].name[0] ? "keyspace " : "the default keyspace",
                       spaces.at[i].name);
    free(spaces.at);
}

/** Notes that the copy belongs to root, as it does if root restores into a directory of root. */
static void explain_owner(const char *backup, const char *dir)
{
    struct stat from, to;

    if (stat(backup, &from) == 0 && stat(dir, &to) == 0 && to.st_uid == 0 && from.st_uid != 0)
        kvctl_note("%s belongs to root, unlike the backup: another user needs chown -R", dir);
}

static int run_restore(kvctl *ctl)
{
    const char *dir = kvctl_value(ctl, "dir");
    bool existed = dir && access(dir, F_OK) == 0;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_options options;
    kvctl_purpose purpose;
    size_t members = 0;
    int err, code = read_purpose(ctl, &purpose);

    if (code == KVCTL_OK)
        code = open_backup(ctl, &options, &report);
    if (code == KVCTL_OK && (err = kv_members(ctl->store, NULL, &members)) != KV_ENOTSUP)
        code = kvctl_check(err, "list the members");
    if (code == KVCTL_OK)
        code = kvctl_check(kv_checkpoint(ctl->store, dir), "restore to %s", dir);
    if (code != KVCTL_OK)
        return code;
    if (members > 0 && purpose != KVCTL_FOR_DRILL)
        warn_of_single_replicas(ctl->store);
    kvctl_close(ctl); /* it was only read */
    if ((purpose == KVCTL_FOR_NODE ? members == 1 : members > 0) &&
        (code = kvctl_record_purpose(dir, options, purpose)) != KVCTL_OK) {
        kvctl_check(tool_remove(dir, existed), "remove the copy %s", dir);
        return code;
    }
    kvctl_print_verified(ctl, NULL, "restored", &report);
    explain_purpose(purpose, members);
    explain_owner(ctl->arguments[0], dir);
    return KVCTL_OK;
}

static const kvctl_option RESTORE_OPTIONS[] = {
    {"for", 0, "PURPOSE", "for the backup of a node: node, cluster or drill"},
    {0},
};

const kvctl_command kvctl_restore_command = {
    .name = "restore",
    .summary = "create a store from a backup: after lost disks, or for a drill",
    .arguments = "BACKUP",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_DIR,
    .options = RESTORE_OPTIONS,
    .help =
        "Verifies BACKUP, and copies it to --dir, which must be new or empty. The backup stays\n"
        "as it is. To restore a node, stop it, move its directory away, and name the purpose.\n"
        "Then start it with the usual kvctl serve, or its service.\n"
        "\n"
        "--for node: one disk is lost, and most nodes run. The copy joins the LIVE cluster,\n"
        "as it does without --for. At a new address it needs a running node among its seeds.\n"
        "When kvctl status shows the old node as dead, run kvctl lose ADDRESS. An empty\n"
        "directory works, too, if other replicas exist.\n"
        "A keyspace with one replica loses this node's writes and deletes since the backup.\n"
        "\n"
        "--for cluster: half of the disks or more are lost, such as two or three of three.\n"
        "Restore each lost node from its own backup, and leave intact nodes running. Writes since\n"
        "the backups are lost unless an intact node has them, and deleted keys may return.\n"
        "\n"
        "--for drill: the copies form a second cluster, which the live one refuses. Restore the\n"
        "backup of each node. Serve them at new addresses, and use only these as seeds.\n"
        "\n"
        "If half of the nodes or more have neither a disk nor a backup, stop them. Start each\n"
        "other node once with kvctl serve --lost ADDRESS for each of them. Then add empty nodes.\n",
    .examples = "kvctl restore -d data /mnt/backups/monday\n"
                "kvctl restore --for cluster -d /var/lib/kvctl/data /mnt/backups/monday\n"
                "kvctl restore --for drill -d copy1 backups1/monday\n",
    .run = run_restore,
};
