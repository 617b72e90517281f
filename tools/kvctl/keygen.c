/*
 * kvctl keygen: makes a cluster key, or the key of an encrypted store.
 *
 * 1. It never replaces a file, because that may be the only copy of a key in use.
 * 2. A key is one line of hexadecimal digits and a role, so it survives editors and clipboards.
 * 3. It syncs the key, also if the standard output is a file, because a store may soon need it.
 */
#include "../tools.h"
#include "kvctl.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define RANDOM_BYTES 32

static int write_new_file(const char *path, const char *line)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), error = 0;

    if (fd < 0)
        return kvctl_fail(KVCTL_FAILED, "cannot create %s: %s", path, strerror(errno));
    if (dprintf(fd, "%s\n", line) < 0 || tool_sync_file(fd, path) != 0)
        error = errno;
    if (close(fd) != 0 && !error)
        error = errno;
    if (!error)
        return KVCTL_OK;
    unlink(path);
    return kvctl_fail(KVCTL_FAILED, "cannot write %s: %s", path, strerror(error));
}

static bool is_role(const char *name)
{
    return !strcmp(name, "node") || !strcmp(name, "admin") || !strcmp(name, "writer") ||
           !strcmp(name, "reader");
}

static int run(kvctl *ctl)
{
    unsigned char bytes[RANDOM_BYTES];
    const char *role = kvctl_value(ctl, "role");
    char line[2 * RANDOM_BYTES + sizeof " reader"];

    if (role && !is_role(role))
        return kvctl_fail(KVCTL_USAGE, "--role must be node, admin, writer or reader");
    if (getentropy(bytes, sizeof bytes) != 0)
        return kvctl_fail(KVCTL_FAILED, "cannot get random bytes: %s", strerror(errno));
    for (size_t i = 0; i < sizeof bytes; i++)
        snprintf(line + 2 * i, 3, "%02x", bytes[i]);
    if (role && strcmp(role, "node") != 0)
        snprintf(line + 2 * sizeof bytes, sizeof " reader", " %.6s", role);
    if (ctl->argument_count > 0 && strcmp(ctl->arguments[0], "-") != 0)
        return write_new_file(ctl->arguments[0], line);
    if (ctl->json)
        kvctl_print_json(json_pack("{ss}", "key", line));
    else
        puts(line);
    if (fflush(stdout) != 0 || tool_sync_file(STDOUT_FILENO, "/dev/stdout") != 0)
        return kvctl_fail_system("write", "the output");
    return KVCTL_OK;
}

static const kvctl_option options[] = {
    {"role", 0, "ROLE", "node (the default), admin, writer or reader"},
    {NULL, 0, NULL, NULL},
};

const kvctl_command kvctl_keygen_command = {
    .name = "keygen",
    .summary = "make a cluster key, or the key of an encrypted store",
    .arguments = "[FILE]",
    .max_arguments = 1,
    .options = options,
    .help = "Writes a new random key to FILE, which only its owner can read. FILE must not exist.\n"
            "Without FILE, prints the key. Give the same cluster key to all nodes. Make another\n"
            "key for --store-key-file.\n"
            "\n"
            "A key with another role is for a client. Add it to the key file of each node.\n"
            "A reader can only read. A writer can also put, delete and create keyspaces. An admin\n"
            "can also drop keyspaces, change the ring, and repair, verify or back up nodes.\n",
    .examples = "kvctl keygen cluster.key\n"
                "kvctl keygen --role reader reader.key && kvctl key add cluster.key reader.key\n",
    .run = run,
};
