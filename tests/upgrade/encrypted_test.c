/*
 * The releases from before encryption at rest refuse an encrypted store, and leave it unchanged.
 * The later ones read it. The same holds for table format 2, which only 0.5.0 and later read.
 */
#include <dlfcn.h>
#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "integration/kvctl/shell.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define KEY  "no secret: the key of this test"
#define SUMS "find db -type f ! -name LOCK | sort | xargs cksum"

static int (*released_open)(const char *path, const kv_options *options, kv **out);
static int (*released_close)(kv *db);
static typeof(kv_get) *released_get;
static kv_slice store_key; /* of try_open() */

static void load_release(const char *commit)
{
    char path[PATH_MAX];
    void *library;

    (void)snprintf(path, sizeof path, "%s/../../../released/%s/libkv.so.0", getenv("KVT_BIN_DIR"),
                   commit);
    library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    cr_assert(library, "%s", dlerror());
    released_open = dlsym(library, "kv_open");
    released_close = dlsym(library, "kv_close");
    released_get = dlsym(library, "kv_get");
    cr_assert(released_open && released_close && released_get);
}

static int try_open(const char *dir, uint32_t flags)
{
    /* All releases know the fields before timeout_ms. */
    const kv_options o = {.size = store_key.data ? offsetof(kv_options, old_store_key)
                                                 : offsetof(kv_options, timeout_ms),
                          .flags = flags,
                          .store_key = store_key};
    kv *db;
    int err = released_open(kvt_shell_path(dir), &o, &db);

    return err == KV_OK ? released_close(db) : err;
}

/** The file `marked` records the format. If it is lost, a release may find no store, or a damaged
 * one, but must not salvage the store. */
static void check_refused(const char *store, uint32_t flags, const char *marked)
{
    static const char *const LOST[] = {"", "db/MANIFEST-*", "db/CURRENT",
                                       "db/CURRENT db/MANIFEST-*"};

    for (size_t i = 0; i < sizeof LOST / sizeof *LOST; i++) {
        int err;

        PRINTS("", "rm -rf db && cp -r %s db && rm -f %s && " SUMS " >sums", store, LOST[i]);
        err = try_open("db", flags);
        cr_assert(err == KV_EFORMAT || ((err == KV_ECORRUPT || err == KV_ENOENT) &&
                                        (strstr(LOST[i], "CURRENT") || strstr(LOST[i], marked))),
                  "%s without \"%s\", flags 0x%x: %s", store, LOST[i], flags, kv_strerror(err));
        PRINTS("", SUMS " | diff sums -");
    }
}

/** Each store has the key "a" in a table, and "b" in a later table or in its log. */
static void make_stores(void)
{
    EXITS(
        0, "",
        "fill() { kvctl put -d $* a 1 && kvctl compact -d $1 && kvctl put -d $1 b 2; }; "
        "old='--table-format 1' && fill plain $old && fill converted $old && "
        "fill columns && fill upgraded $old && kvctl put -d upgraded --table-format 2 c 3 && "
        "kvctl compact -d upgraded && kvctl backup -d columns backup && printf '" KEY "' >key && "
        "export KVCTL_STORE_KEY_FILE=key && "
        "fill encrypted $old && fill encrypted-columns && kvctl encrypt -d converted --no-compact");
}

/** known: the flags that the release has. */
static void check_release(const char *commit, uint32_t known)
{
    static const uint32_t FLAGS[] = {0, KV_READ_ONLY, KV_SALVAGE, KV_FROZEN};

    load_release(commit);
    kvt_shell_begin();
    make_stores();
    for (size_t i = 0; i < sizeof FLAGS / sizeof *FLAGS; i++) {
        if (FLAGS[i] & ~known)
            continue;
        cr_assert_eq(try_open("plain", FLAGS[i]), KV_OK, "%s, flags 0x%x", commit, FLAGS[i]);
        check_refused("columns", FLAGS[i], "MANIFEST");
        check_refused("upgraded", FLAGS[i], "MANIFEST");
        check_refused("backup", FLAGS[i], "MANIFEST");
        if (strcmp(commit, FIFTH) == 0)
            continue;
        check_refused("encrypted", FLAGS[i], "CURRENT");
        check_refused("converted", FLAGS[i], "CURRENT");
    }
    kvt_shell_end();
}

Test(upgrade, earlier_releases_refuse_encryption_and_table_format_2, TAGS(clock))
{
    check_release(FIRST, KV_READ_ONLY);
    check_release(SECOND, KV_READ_ONLY | KV_SALVAGE);
    check_release(THIRD, KV_READ_ONLY | KV_SALVAGE);
}

Test(upgrade, fourth_release_refuses_encryption_and_table_format_2, TAGS(clock))
{
    check_release(FOURTH, KV_READ_ONLY | KV_SALVAGE | KV_FROZEN);
}

Test(upgrade, fifth_release_refuses_table_format_2, TAGS(clock))
{
    check_release(FIFTH, KV_READ_ONLY | KV_SALVAGE | KV_FROZEN);
}

Test(upgrade, fifth_release_refuses_table_format_2_with_its_key, TAGS(clock),
     .init = kvt_shell_begin, .fini = kvt_shell_end)
{
    load_release(FIFTH);
    make_stores();
    store_key = (kv_slice){KEY, sizeof KEY - 1};
    check_refused("encrypted-columns", 0, "MANIFEST");
    check_refused("encrypted-columns", KV_SALVAGE, "MANIFEST");
    store_key = (kv_slice){NULL, 0};
}

Test(upgrade, last_release_reads_an_encrypted_store, TAGS(clock), .init = kvt_shell_begin,
     .fini = kvt_shell_end)
{
    static const char *const STORES[] = {"encrypted", "converted", "encrypted-columns"};
    const kv_options o = {.size = offsetof(kv_options, old_store_key),
                          .flags = KV_MUST_EXIST,
                          .store_key = {KEY, sizeof KEY - 1}};

    load_release(LAST);
    make_stores();
    for (size_t i = 0; i < sizeof STORES / sizeof *STORES; i++) {
        kv *db;

        cr_assert_eq(try_open(STORES[i], 0), KV_EKEY);
        cr_assert_eq(released_open(kvt_shell_path(STORES[i]), &o, &db), KV_OK);
        cr_assert_eq(released_get(db, "a", 1, NULL, NULL), KV_OK);
        cr_assert_eq(released_get(db, "b", 1, NULL, NULL), KV_OK);
        cr_assert_eq(released_close(db), KV_OK);
        PRINTS("a\t1\nb\t2\n", "kvctl scan -d %s --store-key-file key", STORES[i]);
    }
}
