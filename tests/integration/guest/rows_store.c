/*
 * The rows of the calls on a whole store: opening, keyspaces, maintenance and statistics. See
 * guest.h.
 */
#include "integration/guest/guest.h"

#include <dirent.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "support/ports.h"
#include "support/tmpdir.h"

#define STORES_MAX GUEST_SCALE

static void statistics(guest_actor *a)
{
    kv_stat stat = KV_STAT_INIT;

    a->stats.size = sizeof a->stats;
    MUST(kv_stats(guest.db, &a->stats));
    MUST(kv_stat_at(&a->stats, 0, &stat));
    DO(kv_latency_percentile(&a->stats.get_latency, 99));
    DO(kv_version());
    DO(kv_strerror(KV_EIO));
    DO(kv_error_detail());
}

static void keyspaces(guest_actor *a)
{
    kv_space_info info = KV_SPACE_INFO_INIT;
    kv_policy policy = KV_POLICY_INIT;
    const char *name = a->number ? "second" : "first";
    size_t count = 1;
    kv *space = NULL;

    MUST(kv_space(guest.db, name, NULL, &space));
    MUST(kv_space_policy(space, &policy));
    MUST(kv_spaces(guest.db, &info, &count));
    MUST(kv_close(space));
    MUST(kv_space_drop(guest.db, name));
}

static void write_unsynced(guest_actor *a)
{
    kv_slice key = guest_written_key(a, 2), value = guest_value();
    kv_op op = KV_OP_INIT;

    op.durability = KV_OS;
    MUST(kv_put(guest.db, key.data, key.len, value.data, value.len, &op, NULL));
}

static void sync_log(guest_actor *a)
{
    write_unsynced(a);
    WITH_DATA_ONLY(kv_sync(guest.db));
}

static void flush(guest_actor *a)
{
    write_unsynced(a);
    WITH_DATA_ONLY(kv_flush(guest.db));
}

static void compact(guest_actor *a)
{
    write_unsynced(a);
    WITH_DATA_ONLY(kv_compact(guest.db, NULL, NULL, NULL, NULL));
}

static void verify(guest_actor *a)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    WITH_DATA_ONLY(kv_verify(guest.db, &report));
}

/* Presents each file of a directory as a symbolic link in a new one, as some packagings do. */
static void link_files(const char *from, const char *to)
{
    DIR *dir = opendir(from);

    (void)mkdir(to, 0700);
    for (const struct dirent *e; dir && (e = readdir(dir));) {
        char *file = NULL, *link = NULL;

        if (e->d_name[0] != '.' &&
            (asprintf(&file, "%s/%s", from, e->d_name) < 0 ||
             asprintf(&link, "%s/%s", to, e->d_name) < 0 || symlink(file, link) < 0))
            guest_violation("cannot make a link in %s", to);
        free(file);
        free(link);
    }
    if (dir)
        (void)closedir(dir);
}

/* The backup goes to a fresh volume, and is read through symbolic links. */
static void checkpoint(guest_actor *a)
{
    char *volume = strdup(guest_path(a, "volume", 0));
    kv_options o = guest_options(GUEST_STANDALONE, NULL);
    kv *copy = NULL;

    o.flags = KV_READ_ONLY;
    (void)mkdir(volume, 0700);
    (void)snprintf(a->path, sizeof a->path, "%s/lost+found", volume);
    (void)mkdir(a->path, 0700);
    if (WITH_DATA_ONLY(kv_checkpoint(guest.db, volume)) == KV_OK) {
        link_files(volume, guest_path(a, "links", 0));
        if (MUST(kv_open(a->path, &o, &copy)) == KV_OK && guest.role == GUEST_STANDALONE) {
            kv_slice key = guest_cold_key(a);

            MUST(kv_get(copy, key.data, key.len, NULL, NULL));
        }
        MUST(kv_close(copy));
        kvt_rmtree(a->path);
    }
    ONLY_IF(guest.role != GUEST_CLIENT, KV_ENOENT, kv_remove(volume));
    kvt_rmtree(volume);
    free(volume);
}

static int write_to(void *file, const void *data, size_t len)
{
    return !file || fwrite(data, 1, len, file) == len ? KV_OK : KV_EIO;
}

static int read_from(void *file, void *out, size_t capacity, size_t *len)
{
    *len = fread(out, 1, capacity, file);
    return KV_OK;
}

static void dump(guest_actor *a)
{
    MUST(kv_dump(guest.db, write_to, NULL, NULL));
}

static void load_keys(guest_actor *a, bool only_missing)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_slice value = guest_value();
    char *bytes = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&bytes, &len);
    kv *source = NULL;

    o.mode = KV_STEPPED;
    MUST(kv_open(NULL, &o, &source));
    for (unsigned i = 0; i < GUEST_INPUT(KEYS) / 2; i++) {
        kv_slice key = guest_stored_key(a, i);

        MUST(kv_put(source, key.data, key.len, value.data, value.len, NULL, NULL));
    }
    MUST(kv_dump(source, write_to, file, NULL));
    MUST(kv_close(source));
    (void)fclose(file);
    MUST(kv_dump_policy(bytes, KV_DUMP_HEAD, &policy));
    file = fmemopen(bytes, len, "r");
    if (only_missing)
        MUST(kv_load_missing(guest.db, read_from, NULL, file, NULL));
    else
        MUST(kv_load(guest.db, read_from, file, NULL));
    (void)fclose(file);
    free(bytes);
}

static void load(guest_actor *a)
{
    load_keys(a, false);
}

static void load_missing(guest_actor *a)
{
    load_keys(a, true);
}

/* Opens another store in the guest's role. A standalone one is a copy, so that it has tables. */
static kv *open_another(guest_actor *a, unsigned number)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    char address[32];
    uint16_t port;
    kv_options o;
    kv *db = NULL;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    o = guest_options(guest.role, address);
    if (guest.role == GUEST_NODE) {
        o.start = KV_CREATE;
        o.seed_count = 0;
        o.policy = &guest_one_replica;
    }
    if (guest.role == GUEST_STANDALONE)
        MUST(kv_checkpoint(guest.db, guest_path(a, "other", number)));
    if (MUST(kv_open(guest_path(a, "other", number), &o, &db)))
        return NULL;
    if (guest.role == GUEST_STANDALONE)
        MUST(kv_verify(db, &report));
    for (unsigned i = 0; i < (guest.role == GUEST_STANDALONE ? GUEST_KEYS / 2 : 1); i++) {
        kv_slice key = guest_cold_key(a);

        MAY(KV_ENOTFOUND, kv_get(db, key.data, key.len, NULL, NULL));
    }
    return db;
}

static void open_stores(guest_actor *a)
{
    kv *stores[STORES_MAX];

    for (unsigned i = 0; i < GUEST_INPUT(STORES); i++)
        stores[i] = open_another(a, i);
    if (GUEST_INPUT(STORES) > 1)
        guest_measure_process(GUEST_INPUT(STORES) + 1, GUEST_DESCRIPTORS);
    for (unsigned i = 0; i < GUEST_INPUT(STORES); i++) {
        MUST(kv_close(stores[i]));
        MUST(kv_remove(guest_path(a, "other", i)));
    }
}

const guest_row guest_store_rows[] = {
    {"statistics", statistics, 0},
    {"keyspaces", keyspaces, 0},
    {"sync", sync_log, 0},
    {"flush", flush, 0},
    {"open", open_stores, GUEST_USES(STORES)},
    {"compact", compact, GUEST_USES(VALUE)},
    {"verify", verify, GUEST_USES(VALUE)},
    {"checkpoint", checkpoint, 0},
    {"dump", dump, GUEST_USES(VALUE)},
    {"load", load, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"load_missing", load_missing, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {NULL, NULL, 0},
};
