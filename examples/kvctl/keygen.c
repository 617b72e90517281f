/*
 * kvctl keygen: makes a cluster key.
 *
 * 1. It never replaces a file, because that may be the only copy of a key in use.
 * 2. A key is one line of hexadecimal digits, so it survives editors and clipboards.
 */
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
    if (dprintf(fd, "%s\n", line) < 0 || fsync(fd) != 0)
        error = errno;
    if (close(fd) != 0 && !error)
        error = errno;
    if (!error)
        return KVCTL_OK;
    unlink(path);
    return kvctl_fail(KVCTL_FAILED, "cannot write %s: %s", path, strerror(error));
}

static int run(kvctl *ctl)
{
    unsigned char bytes[RANDOM_BYTES];
    char line[2 * RANDOM_BYTES + 1];

    if (getrandom(bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes)
        return kvctl_fail(KVCTL_FAILED, "cannot get random bytes: %s", strerror(errno));
    for (size_t i = 0; i < sizeof bytes; i++)
        snprintf(line + 2 * i, 3, "%02x", bytes[i]);
    if (ctl->argument_count > 0 && strcmp(ctl->arguments[0], "-") != 0)
        return write_new_file(ctl->arguments[0], line);
    if (ctl->json)
        kvctl_print_json(json_pack("{ss}", "key", line));
    else
        puts(line);
    return KVCTL_OK;
}

const kvctl_command kvctl_keygen_command = {
    .name = "keygen",
    .summary = "make a cluster key",
    .arguments = "[FILE]",
    .max_arguments = 1,
    .help = "Writes a new random key to FILE, which only its owner can read. FILE must not exist.\n"
            "Without FILE, prints the key. Give the same key to all nodes and clients.\n",
    .examples = "kvctl keygen cluster.key\n",
    .run = run,
};
