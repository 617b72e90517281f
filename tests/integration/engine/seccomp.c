/* See seccomp.h. */
#include "integration/engine/seccomp.h"

#include <stdio.h>
#include <string.h>

bool kvt_calls_have(const kvt_calls *calls, const char *name)
{
    for (size_t i = 0; i < calls->count; i++)
        if (strcmp(calls->names[i], name) == 0)
            return true;
    return false;
}

/* Adds the words in backquotes, up to the end of the table's cell. */
static bool read_cell(const char *at, kvt_calls *to)
{
    for (at += strcspn(at, "`|"); *at == '`'; at += strcspn(at, "`|")) {
        size_t len = strcspn(++at, "`");

        if (at[len] != '`' || to->count == sizeof to->names / sizeof to->names[0] ||
            len >= sizeof to->names[0])
            return false;
        memcpy(to->names[to->count++], at, len);
        at += len + 1;
    }
    return true;
}

bool kvt_seccomp_read_manual(kvt_calls *for_store, kvt_calls *for_tcp, kvt_calls *optional)
{
    FILE *page = fopen("man/kv_security.md", "r");
    bool is_required = false, is_optional = false, ok = true;
    char line[1024];

    if (!page)
        return false;
    while (ok && fgets(line, sizeof line, page)) {
        if (line[0] == '#') {
            is_required = strcmp(line, "### Required calls\n") == 0;
            is_optional = strcmp(line, "### Optional calls\n") == 0;
        } else if (line[0] == '|' && is_required) {
            ok = read_cell(strchr(line + 1, '|') + 1, strstr(line, "TCP") ? for_tcp : for_store);
        } else if (line[0] == '|' && is_optional) {
            ok = read_cell(line + 1, optional);
        }
    }
    return fclose(page) == 0 && ok && for_store->count && for_tcp->count && optional->count;
}

#if KVT_HAS_SECCOMP

#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>

/* A rule matches a call if the low 32 bits of the argument, masked, equal the value. */
typedef struct rule {
    const char *name;
    uint32_t number, argument, mask, value;
} rule;

/* clang-format off */
#define CALL(name) {#name, SYS_##name, 0, 0, 0}

static const rule RULES[] = {
    CALL(accept), CALL(accept4), CALL(bind), CALL(brk), CALL(clock_gettime), CALL(clock_nanosleep),
    CALL(clone), CALL(close), CALL(connect), CALL(dup2), CALL(epoll_create1), CALL(epoll_ctl),
    CALL(epoll_pwait), CALL(epoll_wait), CALL(eventfd2), CALL(exit), CALL(faccessat),
    CALL(fadvise64), CALL(fallocate), CALL(fchown), CALL(fcntl), CALL(fdatasync), CALL(flock),
    CALL(fstat), CALL(fstatfs), CALL(fsync), CALL(ftruncate), CALL(futex), CALL(getcwd),
    CALL(getdents64), CALL(getegid), CALL(geteuid), CALL(getgid), CALL(getpeername), CALL(getpid),
    CALL(getrandom), CALL(getsockname), CALL(getsockopt), CALL(getuid), CALL(ioctl),
    CALL(linkat), CALL(listen), CALL(lseek), CALL(madvise), CALL(membarrier), CALL(mkdir),
    CALL(mmap), CALL(mprotect), CALL(mremap), CALL(munmap), CALL(newfstatat), CALL(openat),
    CALL(pipe2), CALL(ppoll), CALL(prctl), CALL(pread64), CALL(preadv2),
    CALL(prlimit64), CALL(pwrite64), CALL(pwritev2), CALL(read), CALL(readlinkat), CALL(recvfrom),
    CALL(renameat), CALL(renameat2), CALL(rmdir), CALL(rt_sigaction), CALL(rt_sigprocmask),
    CALL(sched_getaffinity), CALL(sched_getscheduler), CALL(sched_setscheduler), CALL(sched_yield),
    CALL(sendmsg), CALL(set_robust_list), CALL(setsockopt), CALL(shutdown), CALL(socket),
    CALL(statx), CALL(sync), CALL(sync_file_range), CALL(syncfs), CALL(sysinfo), CALL(uname),
    CALL(unlinkat), CALL(write),
    CALL(clock_getres), CALL(pselect6), CALL(restart_syscall),
    /* Older headers lack these. */
    {"rseq", 334, 0, 0, 0}, {"io_uring_setup", 425, 0, 0, 0}, {"io_uring_enter", 426, 0, 0, 0},
    {"clone3", 435, 0, 0, 0}, {"faccessat2", 439, 0, 0, 0},

    {"O_NOATIME", SYS_openat, 2, O_NOATIME, O_NOATIME},
    {"O_PATH", SYS_openat, 2, O_PATH, O_PATH},
    {"F_OFD_SETLK", SYS_fcntl, 1, UINT32_MAX, F_OFD_SETLK},
    {"F_OFD_GETLK", SYS_fcntl, 1, UINT32_MAX, F_OFD_GETLK},
    {"F_GET_SEALS", SYS_fcntl, 1, UINT32_MAX, F_GET_SEALS},
    {"CLOCK_BOOTTIME", SYS_clock_gettime, 0, UINT32_MAX, CLOCK_BOOTTIME},
    {"fdatasync of a file", SYS_fdatasync, 0, UINT32_C(1) << 31, 0},
};
/* clang-format on */

#define RULE_COUNT   (sizeof RULES / sizeof RULES[0])
#define LOAD(offset) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (uint32_t)(offset))
#define ALLOW        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define FAIL(errnum)          \
    BPF_STMT(BPF_RET | BPF_K, \
             (errnum) == KVT_SIGSYS ? SECCOMP_RET_TRAP : SECCOMP_RET_ERRNO | (uint32_t)(errnum))

static const rule *find(const char *name)
{
    for (size_t i = 0; i < RULE_COUNT; i++)
        if (strcmp(RULES[i].name, name) == 0)
            return &RULES[i];
    return NULL;
}

const char *kvt_seccomp_name(int number)
{
    for (size_t i = 0; i < RULE_COUNT; i++)
        if (RULES[i].number == (uint32_t)number)
            return RULES[i].name;
    return "?";
}

static bool install(struct sock_filter *program, size_t len)
{
    struct sock_fprog filter = {(unsigned short)len, program};

    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

static bool deny(const rule *r, int errnum)
{
    struct sock_filter program[] = {
        LOAD(offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, r->number, 0, 4),
        LOAD(offsetof(struct seccomp_data, args) + r->argument * sizeof(uint64_t)),
        BPF_STMT(BPF_ALU | BPF_AND | BPF_K, r->mask),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, r->value, 0, 1),
        FAIL(errnum),
        ALLOW,
    };

    return install(program, sizeof program / sizeof program[0]);
}

bool kvt_seccomp_deny(const char *name, int errnum)
{
    const rule *r = find(name);

    return r && deny(r, errnum);
}

bool kvt_seccomp_allow_only(const kvt_calls *calls, int errnum)
{
    struct sock_filter program[2 * (sizeof calls->names / sizeof calls->names[0]) + 4] = {
        LOAD(offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_exit_group, 0, 1),
        ALLOW,
    };
    size_t len = 3;

    for (size_t i = 0; i < calls->count; i++) {
        const rule *r = find(calls->names[i]);

        if (!r)
            return false;
        if (r->mask != 0)
            continue;
        program[len++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, r->number, 0, 1);
        program[len++] = (struct sock_filter)ALLOW;
    }
    program[len++] = (struct sock_filter)FAIL(errnum);
    return install(program, len);
}

#endif
