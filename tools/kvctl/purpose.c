/*
 * The purpose of a restore: see purpose.h.
 */
#include "purpose.h"
#include "../tools.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#define DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_CLOEXEC)

static const char *const FILES[] = {[KVCTL_FOR_NODE] = "RESTORED-FOR-NODE",
                                    [KVCTL_FOR_CLUSTER] = "RESTORED-FOR-CLUSTER",
                                    [KVCTL_FOR_DRILL] = "RESTORED-FOR-DRILL"};

/** Opens the store once with KV_NEW_CLUSTER, on a network that has no other node. */
static int separate(const char *dir, kv_options options)
{
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_loop *loop = NULL;
    kv *db = NULL;
    int code, err = kv_loop_new(NULL, &loop);

    options.flags = KV_NEW_CLUSTER | KV_MUST_EXIST | KV_TRUSTED_NETWORK;
    options.mode = KV_STEPPED;
    options.listen = "drill";
    options.log = NULL;
    options.transport = &transport;
    if (err == KV_OK)
        err = kv_loop_transport(loop, &transport);
    if (err == KV_OK)
        err = tool_open(dir, options, &db);
    if (err == KV_OK)
        err = kv_close(db);
    code = kvctl_check(err, "separate %s from its cluster", dir);
    kv_loop_free(loop);
    return code;
}

static int create_in(int dir_fd, const char *name)
{
    int fd = openat(dir_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    struct stat dir;

    if (fd < 0)
        return -1;
    /* The owner of the directory can find and remove the file, also if this fails. */
    if (fstat(dir_fd, &dir) == 0)
        (void)!fchown(fd, dir.st_uid, dir.st_gid);
    return close(fd);
}

static int set_file(const char *dir, const char *name, bool exists)
{
    int fd = open(dir, DIR_FLAGS), code = KVCTL_OK;

    if (fd < 0 || (exists ? create_in(fd, name) : unlinkat(fd, name, 0)) != 0 || tool_sync(fd) != 0)
        code = kvctl_fail_system("record the state of the restore in", dir);
    if (fd >= 0 && code != KVCTL_OK && exists)
        unlinkat(fd, name, 0);
    if (fd >= 0)
        close(fd);
    return code;
}

int kvctl_record_purpose(const char *dir, kv_options options, kvctl_purpose purpose)
{
    int code = purpose == KVCTL_FOR_DRILL ? separate(dir, options) : KVCTL_OK;

    return code == KVCTL_OK && FILES[purpose] ? set_file(dir, FILES[purpose], true) : code;
}

kvctl_purpose kvctl_recorded_purpose(const char *dir)
{
    kvctl_purpose found = KVCTL_FOR_UNKNOWN;
    int fd = open(dir, DIR_FLAGS);

    if (fd < 0) /* kv_open() creates the directory, or reports the error */
        return found;
    for (kvctl_purpose p = KVCTL_FOR_NODE; p <= KVCTL_FOR_DRILL; p++)
        if (faccessat(fd, FILES[p], F_OK, 0) == 0)
            found = p;
    close(fd);
    return found;
}

int kvctl_forget_purpose(const char *dir, kvctl_purpose purpose)
{
    return FILES[purpose] ? set_file(dir, FILES[purpose], false) : KVCTL_OK;
}
