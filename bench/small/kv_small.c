/*
 * What libkv, SQLite and LMDB need of a small partition, with default options and synced writes.
 * Prints the table "Small partitions" of RESULTS.md. small.sh calls it in a mount namespace:
 *
 *     kv_small MIB EMPTY EXT4...
 *
 * MIB is the size of the largest partition that is filled. A new tmpfs is mounted on the directory
 * EMPTY for each trial. Each EXT4 is the root of a file system on a device of its own, whose writes
 * are counted. A trial runs in its own process, and fails with its first refused write.
 */
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engines/sqlite.h"
#include "system/base/hash.h"

#define KIB          UINT64_C(1024)
#define SETTINGS     100u
#define SETTING_LEN  100u
#define RECORD_LEN   400u
#define CHANGES      10000u  /* of settings, on a partition that may be too small */
#define IDLE_CHANGES 100000u /* before the store idles */
#define IDLE_S       25u
#define AMPLE        (UINT64_C(2) << 30)
#define SECTOR       512u
#define STEP_PERCENT 5u
#define FAILED       (-1.0)

static const engine_ops *const engines[] = {&engine_kv, &engine_sqlite, &engine_lmdb};
static const char *empty_dir;

/** An open store in the current directory. */
typedef struct trial {
    const engine_ops *engine;
    void *store, *session;
    uint64_t draws;
} trial;

typedef double trial_fn(trial *t, uint64_t number);

/* --- trials ------------------------------------------------------------------------------- */

static void require(bool holds)
{
    if (!holds)
        _exit(1);
}

static uint64_t random_word(trial *t)
{
    return kvi_mix64(++t->draws);
}

/** Puts a value that does not compress. len 0: deletes the key. */
static void change(trial *t, uint64_t number, size_t len)
{
    uint64_t value[RECORD_LEN / sizeof(uint64_t)];
    char key[RECORD_KEY_LEN + 1];

    (void)snprintf(key, sizeof key, "records/%08x", (unsigned)number * 2654435761u);
    for (size_t i = 0; i * sizeof *value < len; i++)
        value[i] = random_word(t);
    require((len > 0 ? t->engine->put(t->session, engine_key(key), (kv_slice){value, len})
                     : t->engine->erase(t->session, engine_key(key))) == KV_OK);
}

static double change_settings(trial *t, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++)
        change(t, i % SETTINGS, SETTING_LEN);
    return 0;
}

/** Writes records, overwrites each twice on average, deletes them, and writes others. */
static double turn_over(trial *t, uint64_t records)
{
    for (uint64_t i = 0; i < 3 * records; i++)
        change(t, i < records ? i : random_word(t) % records, RECORD_LEN);
    for (uint64_t i = 0; i < 2 * records; i++)
        change(t, i, i < records ? 0 : RECORD_LEN);
    return 0;
}

/** Returns the number that follows `skipped` others in a file of the kernel. */
static double number_in(const char *path, unsigned skipped)
{
    FILE *f = fopen(path, "r");
    char line[256], *at = line;
    double number = 0;

    require(f && fgets(line, sizeof line, f));
    for (unsigned i = 0; i <= skipped; i++)
        number = strtod(at, &at);
    (void)fclose(f);
    return number;
}

static void change_and_idle(trial *t)
{
    (void)change_settings(t, IDLE_CHANGES);
    if (t->engine == &engine_kv) /* the others have no background work */
        (void)sleep(IDLE_S);
}

/** Returns the anonymous memory of the whole process. */
static double idle_memory_kib(trial *t, uint64_t unused)
{
    (void)unused;
    change_and_idle(t);
    return (number_in("/proc/self/statm", 1) - number_in("/proc/self/statm", 2)) *
           (double)sysconf(_SC_PAGESIZE) / KIB;
}

static double idle_disk_kib(trial *t, uint64_t unused)
{
    struct statvfs fs;

    (void)unused;
    change_and_idle(t);
    require(statvfs(".", &fs) == 0);
    return (double)((fs.f_blocks - fs.f_bfree) * fs.f_frsize) / KIB;
}

static double device_bytes(void)
{
    int root = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char path[64];
    struct stat st;

    require(root >= 0 && syncfs(root) == 0 && fstat(root, &st) == 0 && close(root) == 0);
    (void)snprintf(path, sizeof path, "/sys/dev/block/%u:%u/stat", major(st.st_dev),
                   minor(st.st_dev));
    return number_in(path, 6) * SECTOR;
}

static double kb_for_a_put(trial *t, uint64_t count)
{
    double before;

    (void)change_settings(t, SETTINGS);
    before = device_bytes();
    (void)change_settings(t, count);
    return (device_bytes() - before) / (double)count / 1000;
}

/** Runs a trial on a new store in dir. Returns its result, or FAILED. */
static double run_in(const char *dir, const engine_ops *engine, trial_fn *fn, uint64_t number)
{
    const engine_settings defaults = {.memory = 64 << 20, .compressed = true, .sync = true};
    double result = FAILED;
    int channel[2];
    pid_t child = pipe(channel) == 0 ? fork() : -1;

    require(child >= 0);
    if (child == 0) {
        trial t = {.engine = engine};

        require(chdir(dir) == 0 && freopen("/dev/null", "w", stderr));
        require((t.store = engine->open("store", &defaults, true)) != NULL);
        require((t.session = engine->begin(t.store)) != NULL);
        result = fn(&t, number);
        engine->end(t.session);
        require(engine->close(t.store) == KV_OK);
        _exit(write(channel[1], &result, sizeof result) != sizeof result);
    }
    (void)close(channel[1]);
    if (read(channel[0], &result, sizeof result) != sizeof result)
        result = FAILED;
    (void)close(channel[0]);
    require(waitpid(child, NULL, 0) == child);
    return result;
}

static double run_on_tmpfs(uint64_t bytes, const engine_ops *engine, trial_fn *fn, uint64_t number)
{
    char options[32];
    double result;

    (void)snprintf(options, sizeof options, "size=%llu", (unsigned long long)bytes);
    if (mount("small", empty_dir, "tmpfs", 0, options) != 0) {
        perror("kv_small: cannot mount a tmpfs");
        exit(1);
    }
    result = run_in(empty_dir, engine, fn, number);
    require(umount(empty_dir) == 0);
    return result;
}

/* --- rows --------------------------------------------------------------------------------- */

typedef double cell_fn(const engine_ops *engine, uint64_t bytes, const char *dir);

static double least_kib(const engine_ops *engine, uint64_t most, const char *unused)
{
    (void)unused;
    for (uint64_t bytes = 32 * KIB; bytes <= most; bytes += bytes < 256 * KIB ? 16 * KIB : bytes)
        if (run_on_tmpfs(bytes, engine, change_settings, CHANGES) >= 0)
            return (double)bytes / KIB;
    return FAILED;
}

static double live_percent(const engine_ops *engine, uint64_t bytes, const char *unused)
{
    unsigned works = 0, fails = 100 / STEP_PERCENT;

    (void)unused;
    while (works + 1 < fails) {
        unsigned steps = (works + fails) / 2;
        uint64_t records = bytes * steps * STEP_PERCENT / 100 / (RECORD_KEY_LEN + RECORD_LEN);

        *(run_on_tmpfs(bytes, engine, turn_over, records) >= 0 ? &works : &fails) = steps;
    }
    return works * STEP_PERCENT;
}

static double idle_kib(const engine_ops *engine, uint64_t bytes, const char *unused)
{
    (void)unused;
    return run_on_tmpfs(bytes, engine, idle_disk_kib, 0);
}

static double memory_kib(const engine_ops *engine, uint64_t bytes, const char *unused)
{
    (void)unused;
    return run_on_tmpfs(bytes, engine, idle_memory_kib, 0);
}

static int remove_below_root(const char *path, const struct stat *st, int type, struct FTW *at)
{
    (void)st;
    (void)type;
    return at->level > 0 ? remove(path) : 0;
}

static double put_kb(const engine_ops *engine, uint64_t unused, const char *root)
{
    char dir[4096];
    double result;

    (void)unused;
    (void)snprintf(dir, sizeof dir, "%s/trial-XXXXXX", root);
    require(mkdtemp(dir) != NULL);
    result = run_in(dir, engine, kb_for_a_put, CHANGES);
    require(nftw(dir, remove_below_root, 8, FTW_DEPTH | FTW_PHYS) == 0);
    return result;
}

static void print_row(const char *what, cell_fn *cell, uint64_t bytes, const char *dir)
{
    printf("| %s", what);
    if (cell != least_kib)
        printf(", with %g MiB free", (double)bytes / KIB / KIB);
    for (size_t i = 0; i < sizeof engines / sizeof *engines; i++) {
        double result = engines[i]->open ? cell(engines[i], bytes, dir) : FAILED;

        if (result < 0)
            printf(" | -");
        else
            printf(" | %.*f", cell == put_kb, result);
    }
    printf(" |\n");
}

int main(int argc, char **argv)
{
    uint64_t most = argc > 2 ? strtoull(argv[1], NULL, 10) * KIB * KIB : 0;

    if (most == 0) {
        fprintf(stderr, "usage: kv_small MIB EMPTY EXT4...\n");
        return 2;
    }
    empty_dir = argv[2];
    (void)setvbuf(stdout, NULL, _IONBF, 0);
    printf("| | libkv | SQLite | LMDB |\n|---|--:|--:|--:|\n");
    print_row("least partition for 100 settings, KiB", least_kib, AMPLE, NULL);
    for (uint64_t bytes = 256 * KIB; bytes <= most; bytes *= 4)
        print_row("live data, %", live_percent, bytes, NULL);
    print_row("KiB of files when idle after 100,000 overwrites", idle_kib, AMPLE, NULL);
    print_row("KiB of the process's anonymous memory then", memory_kib, AMPLE, NULL);
    for (int i = 3; i < argc; i++) {
        struct statvfs fs;

        require(statvfs(argv[i], &fs) == 0);
        print_row("device KB for a synced put on ext4", put_kb,
                  fs.f_bavail * fs.f_frsize >> 20 << 20, argv[i]);
    }
    return 0;
}
