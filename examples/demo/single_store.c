/*
 * A tour of a single store with real data. Every answer of the store is compared with the input,
 * which is kept in memory.
 *
 *     single_store [--memory MIB] [--keep] [--seed N] [FILE]
 *
 * Loads the package index of a Debian system, or FILE. If the input begins with "Package:", each
 * stanza is stored under its package name; otherwise each line is stored under its number. Then
 * reads everything back in random order, scans, looks up missing keys, deletes a tenth of the
 * records, closes and reopens the store, checks everything again, and prints the measurements.
 *
 * Exit status: 0 all answers were correct, 1 an answer was wrong, 2 the tour could not start.
 */
#include "single_store_phases.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SYNCED_MAX     1000u          /* limit of records loaded with a sync each */
#define SYNCED_MAX_NS  (3 * NS_PER_S) /* and of the time that this takes */
#define PATH_MAX_BYTES 4096

/** Measurements that are taken once. */
typedef struct outline {
    uint64_t create_ns, flush_ns, close_ns, open_ns;
    kv_statistics loaded; /* after the load and a flush */
    kv_statistics read;   /* before the deletes */
    uint64_t closed_bytes;
} outline;

/* ---- files ------------------------------------------------------------------------------ */

/** Adds up the sizes of the store's files, and deletes the files if remove_them is set. Returns
 *  false if some could not be deleted. */
static bool visit_files(const char *dir, bool remove_them, uint64_t *bytes)
{
    DIR *d = opendir(dir);
    if (d == NULL)
        return errno == ENOENT;
    bool ok = true;
    for (struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
        char path[PATH_MAX_BYTES + 300];
        struct stat st;
        snprintf(path, sizeof path, "%s/%s", dir, e->d_name);
        if (stat(path, &st) != 0 || !S_ISREG(st.st_mode))
            continue;
        *bytes += (uint64_t)st.st_size;
        if (remove_them && unlink(path) != 0)
            ok = false;
    }
    closedir(d);
    return ok && (!remove_them || rmdir(dir) == 0);
}

static uint64_t directory_bytes(const char *dir)
{
    uint64_t bytes = 0;
    visit_files(dir, false, &bytes);
    return bytes;
}

/** Creates a new directory. store becomes the path of the store in it. */
static bool make_place(char dir[PATH_MAX_BYTES], char store[PATH_MAX_BYTES])
{
    const char *tmp = getenv("TMPDIR");
    if (tmp == NULL || *tmp == '\0')
        tmp = "/tmp";
    int len = snprintf(dir, PATH_MAX_BYTES, "%s/kv-single-XXXXXX", tmp);
    if (len < 0 || len > PATH_MAX_BYTES - 10 || mkdtemp(dir) == NULL) {
        fprintf(stderr, "single_store: cannot create a directory in %s: %s\n", tmp,
                strerror(errno));
        return false;
    }
    memcpy(store, dir, (size_t)len);
    memcpy(store + len, "/store", sizeof "/store");
    return true;
}

/* ---- the tour --------------------------------------------------------------------------- */

static bool open_store(alone *d, unsigned flags, uint64_t *ns)
{
    kv_options o = KV_OPTIONS_INIT;
    o.flags = flags;
    o.memory = d->memory;
    uint64_t begin = now_ns();
    int err = kv_open(d->path, &o, &d->db);
    *ns = now_ns() - begin;
    if (err != KV_OK)
        tour_wrong_answer(d, NULL, "kv_open", err);
    return err == KV_OK;
}

static bool close_store(alone *d, uint64_t *ns)
{
    uint64_t begin = now_ns();
    int err = kv_close(d->db);
    *ns = now_ns() - begin;
    if (err != KV_OK)
        tour_wrong_answer(d, NULL, "kv_close", err);
    return err == KV_OK;
}

static void take_stats(alone *d, kv_statistics *stats)
{
    *stats = (kv_statistics)KV_STATISTICS_INIT;
    int err = kv_stats(d->db, stats);
    if (err != KV_OK)
        tour_wrong_answer(d, NULL, "kv_stats", err);
}

/** Writes everything to tables, so that later reads come from disk or from the cache. */
static void flush_store(alone *d, outline *o)
{
    uint64_t begin = now_ns();
    int err = kv_flush(d->db);
    o->flush_ns = now_ns() - begin;
    if (err != KV_OK)
        tour_wrong_answer(d, NULL, "kv_flush", err);
    take_stats(d, &o->loaded);
}

/** Chooses a prefix to scan: "lib" if a key has it, otherwise a prefix of the middle key. */
static record choose_prefix(const input *in)
{
    static const char lib[] = "lib";
    size_t at = input_lower_bound(in, lib, 3);
    if (at < in->unique && has_prefix(in->sorted[at], lib, 3))
        return (record){lib, NULL, 3, 0};
    const record *middle = in->sorted[in->unique / 2];
    return (record){middle->key, NULL, middle->key_len > 3 ? middle->key_len - 3 : 1, 0};
}

static void first_half(alone *d, outline *o)
{
    record prefix = choose_prefix(d->in);
    char scan[48], back[48];
    int shown = prefix.key_len < 12 ? (int)prefix.key_len : 12;
    snprintf(scan, sizeof scan, "scan prefix \"%.*s\"", shown, prefix.key);
    snprintf(back, sizeof back, "the same backwards");

    size_t synced = d->in->count / 10 + 1;
    tour_load(d, "put, KV_DISK", KV_DISK, synced < SYNCED_MAX ? synced : SYNCED_MAX, SYNCED_MAX_NS);
    if (!interrupted())
        tour_load(d, "put, KV_OS", KV_OS, SIZE_MAX, UINT64_MAX);
    if (!interrupted())
        flush_store(d, o);
    if (!interrupted())
        tour_read_all(d, "get, random order", "block cache hits, reading all records");
    if (!interrupted())
        tour_scan(d, scan, prefix.key, prefix.key_len, false);
    if (!interrupted())
        tour_scan(d, back, prefix.key, prefix.key_len, true);
    if (!interrupted())
        tour_read_missing(d, "get, missing keys");
    take_stats(d, &o->read);
    if (!interrupted())
        tour_delete_some(d, "delete a tenth, KV_OS");
    if (!interrupted())
        tour_read_all(d, "get after the deletes", NULL);
}

static void second_half(alone *d)
{
    tour_read_all(d, "get after reopening", "block cache hits, after reopening");
    if (!interrupted())
        tour_scan(d, "scan all", "", 0, false);
}

/** Returns true if all phases ran, even if they found wrong answers. */
static bool tour(alone *d, outline *o)
{
    uint64_t ignored;
    if (!open_store(d, KV_MUST_CREATE, &o->create_ns))
        return false;
    first_half(d, o);
    if (!close_store(d, &o->close_ns) || interrupted())
        return false;
    o->closed_bytes = directory_bytes(d->path);
    if (!open_store(d, KV_MUST_EXIST, &o->open_ns))
        return false;
    second_half(d);
    return close_store(d, &ignored) && !interrupted();
}

/* ---- the report ------------------------------------------------------------------------- */

static void print_size(const char *what, uint64_t bytes, uint64_t input_bytes)
{
    number size, share;
    printf("  %-56s %12s %9s\n", what, show_bytes(size, bytes),
           show_share(share, bytes, input_bytes));
}

static uint64_t table_bytes(const kv_statistics *s)
{
    uint64_t bytes = 0;
    for (int level = 0; level < KV_LEVELS; level++)
        bytes += s->table_bytes[level];
    return bytes;
}

static void report(const alone *d, const outline *o)
{
    const kv_statistics *s = &o->loaded;
    number n;

    printf("\n");
    print_rows(d->rows, d->row_count);
    printf("\nSize, relative to the input\n");
    print_size("input: keys and values", d->in->bytes, d->in->bytes);
    print_size("tables after the load", table_bytes(s), d->in->bytes);
    print_size("tables after further compaction, before the deletes", table_bytes(&o->read),
               d->in->bytes);
    print_size("all files at that time, with log and manifest", o->read.disk_bytes, d->in->bytes);
    print_size("all files after closing", o->closed_bytes, d->in->bytes);
    print_size("written during the load: log, flushes, compactions",
               s->log_bytes + s->flush_bytes + s->compaction_write_bytes, s->user_bytes_written);
    printf("\n%-58s %12s %9s\n", "Hit rates", "total", "share");
    for (size_t i = 0; i < d->rate_count; i++)
        printf("  %-56s %12s %9s\n", d->rates[i].name, show_count(n, d->rates[i].whole),
               show_share((number){0}, d->rates[i].part, d->rates[i].whole));
    printf("\nTime\n");
    printf("  %-56s %12s\n", "open a new store", show_seconds(n, o->create_ns));
    printf("  %-56s %12s\n", "flush after the load", show_seconds(n, o->flush_ns));
    printf("  %-56s %12s\n", "close", show_seconds(n, o->close_ns));
    printf("  %-56s %12s\n", "reopen", show_seconds(n, o->open_ns));
}

static int judge(const alone *d, bool finished)
{
    number n, gone;
    if (interrupted()) {
        printf("\nInterrupted.\n");
        return 1;
    }
    if (d->wrong > 0 || !finished) {
        printf("\nFAILED: %s wrong answers.\n", show_count(n, d->wrong));
        return 1;
    }
    printf("\nAll %s records were correct at every step, and the %s deleted ones were missing.\n",
           show_count(n, d->in->unique), show_count(gone, d->deleted_count));
    return 0;
}

/* ---- main ------------------------------------------------------------------------------- */

static int run(const settings *s, const input *in)
{
    char dir[PATH_MAX_BYTES], store[PATH_MAX_BYTES];
    number more;
    alone d;
    outline o = {0};
    if (!make_place(dir, store))
        return 2;
    if (!tour_init(&d, in)) {
        tour_deinit(&d);
        rmdir(dir);
        return 2;
    }
    d.path = store;
    d.memory = s->memory;
    d.random = s->seed;
    printf("libkv %s, with %zu MiB of memory, in %s\n", kv_version(), s->memory >> 20, store);
    input_print(in);
    if (in->count > in->unique)
        printf(", plus %s older versions", show_count(more, in->count - in->unique));
    printf("\n\n");

    bool finished = tour(&d, &o);
    if (finished)
        report(&d, &o);
    int status = judge(&d, finished);
    tour_deinit(&d);

    uint64_t ignored = 0;
    if (s->keep)
        printf("The store is kept in %s\n", store);
    else if (!visit_files(store, true, &ignored) || rmdir(dir) != 0)
        fprintf(stderr, "single_store: cannot remove %s\n", dir);
    return status;
}

int main(int argc, char **argv)
{
    settings s;
    input in;
    if (!settings_parse(&s, argc, argv, "single_store", true))
        return 2;
    catch_interrupts();
    int status = input_load(&in, s.file, argv[0]) ? run(&s, &in) : 2;
    input_free(&in);
    return status;
}
