/*
 * Creates and settles stores, and measures their resource use.
 */
#include "engines/store.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/interrupts.h"
#include "common/memory_limit.h"
#include "system/base/base.h"

/* A store has settled when, for QUIET_NS, its process has written nothing to disk and has used at
 * most QUIET_CPU_NS of CPU time, and then no thread waits for a processor or the disk. */
#define QUIET_NS      (150 * KVI_MS_NS)
#define QUIET_CPU_NS  (6 * KVI_MS_NS)
#define SETTLE_MAX_NS (30 * KVI_MINUTE_NS)
#define BLOCK_BYTES   512u /* unit of st_blocks */

#define PACE_WAITS   16u /* waits for background work per memory budget of bytes put */
#define PACE_POLL_NS (1 * KVI_MS_NS)
#define PACE_POLLS   2u /* idle polls in a row; one may miss work that passes between threads */

/* ---- resource use ----------------------------------------------------------------------- */

/** Returns the number after a name in a file of /proc, multiplied by unit; 0: not found. */
static uint64_t read_proc(const char *path, const char *name, uint64_t unit)
{
    char line[256];
    uint64_t value = 0;
    FILE *f = fopen(path, "re");
    if (f == NULL)
        return 0;
    while (fgets(line, sizeof line, f) != NULL)
        if (strncmp(line, name, strlen(name)) == 0 &&
            sscanf(line + strlen(name), "%" SCNu64, &value) == 1)
            break;
    fclose(f);
    return value * unit;
}

static atomic_uint_fast64_t excluded_cpu_ns;

void engine_usage_exclude(uint64_t cpu_ns)
{
    atomic_fetch_add(&excluded_cpu_ns, cpu_ns);
}

engine_usage engine_usage_now(void)
{
    struct rusage u;
    getrusage(RUSAGE_SELF, &u);
    uint64_t written = read_proc("/proc/self/io", "write_bytes:", 1);
    return (engine_usage){
        .cpu_ns = ((uint64_t)u.ru_utime.tv_sec + (uint64_t)u.ru_stime.tv_sec) * KVI_SECOND_NS +
                  ((uint64_t)u.ru_utime.tv_usec + (uint64_t)u.ru_stime.tv_usec) * 1000u -
                  atomic_load(&excluded_cpu_ns),
        .written = written,
        .read = read_proc("/proc/self/io", "rchar:", 1),
        .device_written = written - read_proc("/proc/self/io", "cancelled_write_bytes:", 1),
        .device_read = read_proc("/proc/self/io", "read_bytes:", 1),
        .call_written = read_proc("/proc/self/io", "wchar:", 1)};
}

uint64_t engine_peak(void)
{
    return read_proc("/proc/self/status", "VmHWM:", 1024);
}

void engine_peak_reset(void)
{
    FILE *f = fopen("/proc/self/clear_refs", "we");
    if (f == NULL)
        return;
    fputs("5", f);
    fclose(f);
}

/* ---- the store -------------------------------------------------------------------------- */

bool engine_store_open(engine_store *s)
{
    s->db = s->ops->open(s->path, &s->settings, false);
    return s->db != NULL;
}

bool engine_store_close(engine_store *s)
{
    void *db = s->db;
    s->db = NULL;
    return db == NULL || s->ops->close(db) == KV_OK;
}

bool engine_store_drop(engine_store *s)
{
    bool closed = engine_store_close(s);
    bool removed = s->path[0] == '\0' || place_remove_store(s->path);
    s->path[0] = '\0';
    s->records = 0;
    return closed && removed;
}

bool engine_store_begin(engine_store *s, bool sync)
{
    if (!engine_store_drop(s))
        return false;
    place_store(s->place, s->number++, s->path);
    s->settings.sync = sync;
    s->least = s->latest = 0;
    s->warm = false;
    s->db = s->ops->open(s->path, &s->settings, true);
    return s->db != NULL;
}

bool engine_store_sessions(engine_store *s, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        if ((s->sessions[i] = s->ops->begin(s->db)) == NULL) {
            fprintf(stderr, "kv_bench: out of memory\n");
            return false;
        }
    return true;
}

void engine_store_end_sessions(engine_store *s)
{
    for (unsigned i = 0; i <= BENCH_THREADS_MAX; i++) {
        if (s->sessions[i] != NULL)
            s->ops->end(s->sessions[i]);
        s->sessions[i] = NULL;
    }
}

/* ---- its files -------------------------------------------------------------------------- */

/** Calls visit for each file. Returns the sum of the results. */
static uint64_t each_file(const char *path, uint64_t (*visit)(int dir, const char *name))
{
    uint64_t sum = 0;
    DIR *d = opendir(path);
    if (d == NULL)
        return 0;
    for (struct dirent *e = readdir(d); e != NULL; e = readdir(d))
        if (e->d_name[0] != '.')
            sum += visit(dirfd(d), e->d_name);
    closedir(d);
    return sum;
}

static uint64_t weigh(int dir, const char *name)
{
    struct stat st;
    return fstatat(dir, name, &st, 0) == 0 ? (uint64_t)st.st_blocks * BLOCK_BYTES : 0;
}

/** Syncs a file, so that it has no dirty pages. It may have been deleted meanwhile. */
static uint64_t clean(int dir, const char *name)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        fsync(fd);
        close(fd);
    }
    return 0;
}

uint64_t engine_store_disk(const engine_store *s)
{
    return each_file(s->path, weigh);
}

static uint64_t weigh_table(int dir, const char *name)
{
    const char *suffix = strrchr(name, '.');
    bool is_table = suffix != NULL && (strcmp(suffix, ".sst") == 0 || strcmp(suffix, ".ldb") == 0 ||
                                       strcmp(name, "data.mdb") == 0);
    return is_table ? weigh(dir, name) : 0;
}

uint64_t engine_store_tables(const engine_store *s)
{
    return each_file(s->path, weigh_table);
}

void engine_store_sync(const engine_store *s)
{
    each_file(s->path, clean);
}

/** Drops a clean file from the system's page cache. */
static uint64_t forget(int dir, const char *name)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
        close(fd);
    }
    return 0;
}

/** The system keeps pages that a process has mapped, so this unmaps those of the files in a
 *  directory. The mappings are shared, and read the files again when they are used. */
static void unmap_pages(const char *path)
{
    char dir[PATH_MAX], line[2 * PATH_MAX], access[5];
    void *begin, *end;
    FILE *f = realpath(path, dir) != NULL ? fopen("/proc/self/maps", "re") : NULL;
    if (f == NULL)
        return;
    while (fgets(line, sizeof line, f) != NULL)
        if (strstr(line, dir) != NULL && sscanf(line, "%p-%p %4s", &begin, &end, access) == 3 &&
            access[3] == 's')
            madvise(begin, (size_t)((uintptr_t)end - (uintptr_t)begin), MADV_DONTNEED);
    fclose(f);
}

void engine_store_evict(const engine_store *s)
{
    unmap_pages(s->path);
    each_file(s->path, forget);
}

bool engine_store_confine(engine_store *s, size_t bytes)
{
    engine_store_sync(s);
    engine_store_evict(s);
    s->confined = memory_limit_set(bytes);
    return s->confined;
}

static bool flush(engine_store *s)
{
    if (s->ops->flush != NULL)
        return s->ops->flush(s->db) == KV_OK;
    return !s->ops->reopens || (engine_store_close(s) && engine_store_open(s));
}

/** Returns 1 if a thread in /proc/self/task runs, or waits for a processor or the disk. */
static uint64_t has_work(int dir, const char *name)
{
    char path[PLACE_PATH_MAX], stat[64] = "";
    snprintf(path, sizeof path, "%s/stat", name);
    int fd = openat(dir, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    const char *name_end = read(fd, stat, sizeof stat - 1) > 0 ? strrchr(stat, ')') : NULL;
    close(fd);
    return name_end != NULL && (name_end[2] == 'R' || name_end[2] == 'D');
}

static bool others_have_work(void)
{
    return each_file("/proc/self/task", has_work) > 1;
}

bool engine_store_settle(engine_store *s, uint64_t *ns)
{
    const struct timespec pause = {0, (long)QUIET_NS};
    uint64_t begin = clock_ns();
    uint64_t checked;
    engine_usage old, new;
    if (!flush(s))
        return false;
    do {
        old = engine_usage_now();
        checked = clock_ns();
        if (checked - begin > SETTLE_MAX_NS) {
            fprintf(stderr, "kv_bench: %s: compaction does not finish\n", s->ops->name);
            return false;
        }
        nanosleep(&pause, NULL);
        if (interrupts_pending())
            return false;
        new = engine_usage_now();
    } while (new.cpu_ns > old.cpu_ns + QUIET_CPU_NS || new.written != old.written ||
             others_have_work());
    *ns = checked - begin;
    engine_store_sync(s);
    return true;
}

void engine_store_pace(engine_store *s)
{
    const struct timespec pause = {0, (long)PACE_POLL_NS};
    s->unpaced_bytes += RECORD_KEY_LEN + s->value_size;
    if (s->unpaced_bytes < s->settings.memory / PACE_WAITS)
        return;
    s->unpaced_bytes = 0;
    for (unsigned idle = 0; idle < PACE_POLLS && !interrupts_pending();) {
        nanosleep(&pause, NULL);
        idle = others_have_work() ? 0 : idle + 1;
    }
}

/* ---- records ---------------------------------------------------------------------------- */

void engine_store_key(const engine_store *s, char key[RECORD_KEY_LEN], uint64_t number)
{
    record_key(key, s->scatter.count > 0 ? shuffle_at(&s->scatter, number) : number);
}

void engine_store_value(const engine_store *s, unsigned char *value, uint64_t number,
                        uint32_t version)
{
    record_value(value, s->value_size, s->seed + version, number);
    if (s->value_size >= sizeof version)
        memcpy(value, &version, sizeof version);
}

bool engine_store_is_value(const engine_store *s, kv_slice value, unsigned char *scratch,
                           uint64_t number)
{
    uint32_t version = s->latest;
    if (value.len != s->value_size)
        return false;
    if (value.len >= sizeof version)
        memcpy(&version, value.data, sizeof version);
    if (version < s->least || version > s->latest)
        return false;
    engine_store_value(s, scratch, number, version);
    return value.len == 0 || memcmp(value.data, scratch, value.len) == 0;
}
