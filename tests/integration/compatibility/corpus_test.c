/*
 * Stores that released versions have left, closed and killed, tests/corpus/<format>/<kind>. Today's
 * library opens them, also read-only, verifies them, finds exactly the listed entries, and can
 * write to them. They keep their table format until they are upgraded. They also open on a disk
 * that barely holds them. It refuses a newer format and leaves such a directory unchanged. A build
 * without the cluster does the same with a placed store, and one without encryption with an
 * encrypted one.
 *
 * The files never change. `make corpus` adds missing kinds (corpus_worker.c).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include <kv.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "engine/crypt/cipher.h"
#include "engine/journal/journal_check.h"
#include "engine/manifest/manifest_format.h"
#include "integration/compatibility/corpus.h"
#include "sim/engine/room.h"
#include "support/has_cluster.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

#define OK(call) cr_assert_eq((call), KV_OK, "%s: %s: %s", place, #call, kv_error_detail())

#define PAGE 4096u

typedef char path[CORPUS_PATH_MAX];

/** The store that is being checked, for error messages. */
static path place;
/** Its key, if it is encrypted. */
static kv_slice store_key;

static void write_file(const char *name, const kvi_buf *bytes)
{
    FILE *f = fopen(name, "wb");

    cr_assert(f, "%s does not open", name);
    if (bytes->len > 0) /* an empty buffer has no memory */
        cr_assert_eq(fwrite(bytes->data, bytes->len, 1, f), 1, "%s cannot be written", name);
    cr_assert_eq(fclose(f), 0, "%s cannot be written", name);
}

static void copy_file(void *to, const char *dir, const char *name)
{
    path from, target;
    kvi_buf bytes;

    corpus_join(from, dir, name);
    corpus_join(target, to, name);
    corpus_read_file(from, &bytes);
    write_file(target, &bytes);
    kvi_buf_deinit(&bytes);
}

/* --- contents ----------------------------------------------------------------------------- */

/** The space whose entries are being read from the list. The entries of a space are adjacent
 *  there. */
typedef struct reading {
    kv *db, *space; /* space equals db for the default space */
    char name[64];
    unsigned listed, lost; /* number of entries in this space */
    unsigned all_lost;
} reading;

static void check_entry(reading *r, char *line)
{
    kv_slice key = corpus_take_bytes(&line), value;
    kv_result result = KV_RESULT_INIT;

    r->listed++;
    if (*line == '!') {
        r->lost++;
        r->all_lost++;
        cr_assert_eq(kv_get(r->space, key.data, key.len, NULL, &result), KV_ECORRUPT,
                     "%s: entry %u of %s was lost by damage", place, r->listed, r->name);
        kv_result_free(&result);
        return;
    }
    value = corpus_take_bytes(&line);
    OK(kv_get(r->space, key.data, key.len, NULL, &result));
    cr_assert(result.count == 1 && result.values[0].len == value.len &&
                  (value.len == 0 || memcmp(result.values[0].data, value.data, value.len) == 0) &&
                  result.values[0].expires_ms == strtoll(line, NULL, 10),
              "%s: entry %u of %s has another value", place, r->listed, r->name);
    kv_result_free(&result);
}

/** Ends the checks of a space: deleted and expired entries must not have come back. */
static void end_space(reading *r)
{
    unsigned count = 0;
    kv_iter *it;

    if (!r->space)
        return;
    if (r->lost == 0) {
        OK(kv_iter_open(r->space, NULL, &it));
        while (kv_iter_next(it, NULL) == KV_OK)
            count++;
        kv_iter_close(it);
        cr_assert_eq(count, r->listed, "%s: %s has %u entries, and its list %u", place, r->name,
                     count, r->listed);
    }
    if (r->space != r->db)
        OK(kv_close(r->space));
}

static void begin_space(reading *r, const char *name)
{
    end_space(r);
    r->listed = r->lost = 0;
    r->space = r->db;
    (void)snprintf(r->name, sizeof r->name, "%s", name);
    if (strcmp(name, "-") != 0)
        OK(kv_space(r->db, name, NULL, &r->space));
}

/** Returns the number of entries that were lost by damage. */
static unsigned check_entries(kv *db, const char *list)
{
    reading r = {.db = db};
    char *line = NULL;
    size_t cap = 0;
    FILE *f = fopen(list, "r");

    cr_assert(f, "%s is missing", list);
    while (getline(&line, &cap, f) > 0) {
        char *rest = line;
        const char *name = strsep(&rest, " ");

        if (strcmp(name, r.name) != 0)
            begin_space(&r, name);
        check_entry(&r, rest);
    }
    cr_assert_gt(r.listed, 0, "%s is empty", list);
    end_space(&r);
    free(line);
    (void)fclose(f);
    return r.all_lost;
}

/* --- each store --------------------------------------------------------------------------- */

static void check_store(const char *dir, const char *list)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    uint64_t table_format = 0;
    unsigned lost;
    kv *db;

    o.store_key = store_key;
    for (int life = 0; life < 5; life++) {
        o.flags = life == 0 ? KV_READ_ONLY : life == 3 ? KV_UPGRADE_TABLES : KV_MUST_EXIST;
        OK(kv_open(dir, &o, &db));
        OK(kv_stats(db, &stats));
        table_format = life == 0 ? stats.table_format : life == 3 ? 2 : table_format;
        cr_assert_eq(stats.table_format, table_format, "%s has another table format", place);
        if (life == 3)
            OK(kv_compact(db, NULL, NULL, NULL, NULL));
        lost = check_entries(db, list);
        cr_assert_eq(kv_verify(db, &report), lost ? KV_ECORRUPT : KV_OK, "%s: %s", place,
                     kv_error_detail());
        cr_assert_gt(report.tables, 0);
        if (life == 1) {
            OK(kv_put(db, "new", 3, "value", 5, NULL, NULL));
            OK(kv_flush(db));
            OK(kv_delete(db, "new", 3, NULL, NULL));
        }
        OK(kv_close(db));
    }
}

static void copy_to_machine(void *machine, const char *dir, const char *name)
{
    kvt_machine *m = machine;
    kvi_buf bytes;
    path from;

    corpus_join(from, dir, name);
    corpus_read_file(from, &bytes);
    OK(kvi_sim_fs_put_file(m->env.fs, KVT_STORE_PATH, name, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
}

/** Opens a copy of the store on a disk that has only this much space left. Returns the result of a
 *  put. */
static int check_on_full_disk(const char *dir, const char *list, uint64_t left)
{
    kvt_plan plan = {.options = KV_OPTIONS_INIT};
    kvt_machine m;
    int err;

    plan.options.store_key = store_key;
    plan.options.flags = KV_MUST_EXIST;
    plan.options.mode = KV_STEPPED;
    kvt_machine_init(&m, &plan, 1);
    kvi_sim_clock_jump(&m.env.clock, (int64_t)time(NULL) * 1000 - kvt_machine_now_ms(&m));
    (void)corpus_each(dir, copy_to_machine, &m);
    kvt_room_set(m.env.fs, 0);
    kvt_room_set(m.env.fs, kvi_sim_fs_used(m.env.fs) + left);
    OK(kvi_api_open(KVT_STORE_PATH, &plan.options, &m.env.os, NULL, &m.db));
    (void)check_entries(m.db, list);
    err = kv_put(m.db, "new", 3, "value", 5, NULL, NULL);
    OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
    return err;
}

/** Requires that the node in dir reports the loss that it has reported before it was closed. */
static void check_loss(const char *dir)
{
    kv_redundancy r = KV_REDUNDANCY_INIT;
    kvi_buf listed;
    char *rest;
    path list;
    kv *db;

    corpus_join(list, place, "loss");
    corpus_read_file(list, &listed);
    OK(kvi_buf_append(&listed, "", 1));
    OK(kv_open(dir, NULL, &db));
    OK(kv_ring_redundancy(db, NULL, 0, NULL, &r, &(size_t){1}));
    cr_assert_eq(r.partitions_lost, 0, "%s: the ring still shows the loss", place);
    cr_assert_gt(r.last_loss_partitions, 0, "%s has forgotten its loss", place);
    cr_assert_eq(r.last_loss_partitions, strtoul((const char *)listed.data, &rest, 10));
    cr_assert_eq(r.last_loss_ms, strtoll(rest, NULL, 10));
    OK(kv_close(db));
    kvi_buf_deinit(&listed);
}

/** Adds a file to the hash. Skips LOCK, which names its last holder. */
static void add_hash(void *sum, const char *dir, const char *name)
{
    path file;
    kvi_buf bytes;

    if (strcmp(name, "LOCK") == 0)
        return;
    corpus_join(file, dir, name);
    corpus_read_file(file, &bytes);
    *(uint64_t *)sum += kvi_hash64(bytes.data, bytes.len, kvi_hash64(name, strlen(name), 0));
    kvi_buf_deinit(&bytes);
}

static void check_refused_with(const char *dir, uint32_t flags)
{
    kv_options o = KV_OPTIONS_INIT;
    uint64_t before = 0, after = 0;
    kv *db;

    o.flags = flags;
    o.store_key = kvi_cipher_check() ? (kv_slice){NULL, 0} : store_key;
    (void)corpus_each(dir, add_hash, &before);
    cr_assert_eq(kv_open(dir, &o, &db), KV_ENOTSUP, "%s, flags 0x%x: %s", place, flags,
                 kv_error_detail());
    cr_assert(strstr(kv_error_detail(), o.store_key.len < store_key.len ? "without encryption"
                                                                        : "without the cluster"),
              "%s", kv_error_detail());
    (void)corpus_each(dir, add_hash, &after);
    cr_assert_eq(after, before, "%s, flags 0x%x: the refused store has changed", place, flags);
}

static void remove_manifest(void *user, const char *dir, const char *name)
{
    path file;

    (void)user;
    corpus_join(file, dir, name);
    if (strstr(name, "MANIFEST-"))
        cr_assert_eq(remove(file), 0);
}

/** Requires that the store in dir is refused, also without its manifest. */
static void check_refused(const char *dir)
{
    check_refused_with(dir, 0);
    check_refused_with(dir, KV_READ_ONLY);
    check_refused_with(dir, KV_FROZEN);
    check_refused_with(dir, KV_SALVAGE);
    (void)corpus_each(dir, remove_manifest, NULL);
    check_refused_with(dir, KV_SALVAGE);
}

static void try_kind(void *user, const char *format, const char *kind)
{
    bool after_loss = strcmp(kind, "after-loss") == 0;
    path store, list, copy;

    (void)user;
    if (corpus_is_cluster(kind)) /* see cluster_corpus_test.c */
        return;
    corpus_join(place, format, kind);
    corpus_join(store, place, "store");
    corpus_join(list, place, "entries");
    kvt_tmpdir(copy, sizeof copy);
    cr_assert_gt(corpus_each(store, copy_file, copy), 3, "%s has hardly a file", store);
    store_key = strstr(kind, "encrypted") ? CORPUS_KEY : (kv_slice){NULL, 0};
    if ((!kvi_api_has_cluster() && (after_loss || strstr(kind, "placed"))) ||
        (store_key.data && kvi_cipher_check())) {
        check_refused(copy);
    } else {
        int err = check_on_full_disk(store, list, PAGE);

        cr_assert(err == KV_OK || err == KV_ENOSPC, "%s: %s", place, kv_strerror(err));
        OK(check_on_full_disk(store, list, KVT_ROOM_LEAST));
        check_store(copy, list);
        if (after_loss)
            check_loss(copy);
    }
    kvt_rmtree(copy);
}

static void try_format(void *user, const char *corpus, const char *format)
{
    path dir;

    corpus_join(dir, corpus, format);
    cr_assert_geq(corpus_each(dir, try_kind, NULL), 2, "%s has too few stores", dir);
    *(bool *)user |= strtoul(format, NULL, 10) == KVI_CURRENT_FORMAT;
}

Test(corpus, stores_of_each_format, TAGS(clock))
{
    bool has_ours = false;

    (void)corpus_each(CORPUS, try_format, &has_ours);
    cr_assert(has_ours, "there are none of format %u: run make corpus", KVI_CURRENT_FORMAT);
}

/* Only the exception in its record tells the node that "spared", which has one replica now, had two
 * at the time of the loss. */
Test(corpus, a_node_keeps_its_scan_position_and_the_exception_to_its_loss, TAGS(clock))
{
    kv_options o = {.size = sizeof o, .flags = KV_MUST_EXIST, .mode = KV_STEPPED};
    kv_redundancy r[2] = {KV_REDUNDANCY_INIT, KV_REDUNDANCY_INIT};
    const kvi_lsm_scrubber *at;
    path store, list, copy;
    kvi_buf listed;
    char *rest;
    kv *db;

    NEEDS_CLUSTER();
    corpus_join(place, CORPUS, "1-8ae4e9c/after-loss");
    corpus_join(store, place, "store");
    corpus_join(list, place, "scrubber");
    corpus_read_file(list, &listed);
    OK(kvi_buf_append(&listed, "", 1));
    kvt_tmpdir(copy, sizeof copy);
    (void)corpus_each(store, copy_file, copy);
    OK(kv_open(copy, &o, &db));
    at = &db->store->node->scrub.reached;
    cr_assert_gt(at->table, 0, "%s has forgotten the position of its scrubber", place);
    cr_assert_eq(at->table, strtoull((const char *)listed.data, &rest, 10));
    cr_assert_eq(at->last_table, strtoull(rest, &rest, 10));
    cr_assert_eq(at->block, strtoull(rest, NULL, 10));
    OK(kv_ring_redundancy(db, NULL, 0, NULL, r, &(size_t){2}));
    cr_assert_gt(r[0].last_loss_ms, 0, "%s has forgotten its loss", place);
    cr_assert_str_eq(r[1].name, "spared");
    cr_assert_eq(r[1].last_loss_ms, 0, "%s reports the loss for the wrong keyspace", place);
    OK(kv_close(db));
    kvi_buf_deinit(&listed);
    kvt_rmtree(copy);
}

/* --- newer formats ------------------------------------------------------------------------ */

/** Changes the file so that it looks like one of the next format. */
static void make_newer(void *user, const char *dir, const char *name)
{
    const char *which = *(const char **)user;
    path file;
    kvi_buf b;

    if (!strstr(name, which))
        return;
    corpus_join(file, dir, name);
    corpus_read_file(file, &b);
    if (strcmp(which, "CURRENT") == 0) {
        kvi_put_u32(b.data + KVI_CURRENT_AT_FORMAT, KVI_CURRENT_FORMAT + 1);
        kvi_put_u64(b.data + b.len - 8, kvi_hash64(b.data, b.len - 8, 0));
    } else {
        kvi_put_u32(b.data + KVI_JOURNAL_AT_FORMAT, KVI_JOURNAL_FORMAT + 1);
        kvi_put_u64(b.data + KVI_JOURNAL_AT_CHECKSUM, kvi_journal_header_sum(b.data));
    }
    write_file(file, &b);
    kvi_buf_deinit(&b);
}

Test(corpus, a_newer_format_is_refused_and_left_alone, TAGS(clock))
{
    static const char *const files[] = {"CURRENT", "MANIFEST-", ".log"};

    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        uint64_t before = 0, after = 0;
        const char *which = files[i];
        path store, copy;
        kv *db;

        (void)snprintf(store, sizeof store, "%s/%u/ordered/store", CORPUS, KVI_CURRENT_FORMAT);
        kvt_tmpdir(copy, sizeof copy);
        (void)corpus_each(store, copy_file, copy);
        (void)corpus_each(copy, make_newer, &which);
        (void)corpus_each(copy, add_hash, &before);
        cr_assert_eq(kv_open(copy, NULL, &db), KV_EFORMAT, "%s: %s", which, kv_error_detail());
        (void)corpus_each(copy, add_hash, &after);
        cr_assert_eq(after, before, "%s: the directory is not what it was", which);
        kvt_rmtree(copy);
    }
}
