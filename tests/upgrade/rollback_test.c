/*
 * The last release opens the stores of today: plain and encrypted ones, in both table formats.
 */
#include <dlfcn.h>
#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include "integration/kvctl/shell.h"
#include "support/tags.h"
#include "upgrade/releases.h"

#define KEY "no secret: the key of this test"

static typeof(kv_open) *released_open;
static typeof(kv_close) *released_close;
static typeof(kv_get) *released_get;

static void load_release(void)
{
    char path[PATH_MAX];
    void *library;

    (void)snprintf(path, sizeof path, "%s/../../../released/" LAST "/libkv.so.0",
                   getenv("KVT_BIN_DIR"));
    library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    cr_assert(library, "%s", dlerror());
    released_open = dlsym(library, "kv_open");
    released_close = dlsym(library, "kv_close");
    released_get = dlsym(library, "kv_get");
    cr_assert(released_open && released_close && released_get);
}

/* Each store has the key "a" in a table, and "b" in a later table or in its log. */
static void read_store(const char *store, bool encrypted)
{
    kv_options o = {.size = offsetof(kv_options, old_store_key), .flags = KV_MUST_EXIST};
    kv *db;

    if (encrypted) {
        cr_assert_eq(released_open(kvt_shell_path(store), &o, &db), KV_EKEY);
        o.store_key = (kv_slice){KEY, sizeof KEY - 1};
    }
    cr_assert_eq(released_open(kvt_shell_path(store), &o, &db), KV_OK, "%s", store);
    cr_assert_eq(released_get(db, "a", 1, NULL, NULL), KV_OK);
    cr_assert_eq(released_get(db, "b", 1, NULL, NULL), KV_OK);
    cr_assert_eq(released_close(db), KV_OK);
    PRINTS("a\t1\nb\t2\n", "kvctl scan -d %s %s", store, encrypted ? "--store-key-file key" : "");
}

Test(upgrade, the_last_release_opens_the_stores_of_today, TAGS(clock), .init = kvt_shell_begin,
     .fini = kvt_shell_end)
{
    load_release();
    EXITS(0, "",
          "fill() { kvctl put -d $* a 1 && kvctl compact -d $1 && kvctl put -d $1 b 2; }; "
          "old='--table-format 1' && fill plain $old && fill converted $old && fill columns && "
          "kvctl backup -d columns backup && printf '" KEY "' >key && "
          "export KVCTL_STORE_KEY_FILE=key && fill encrypted $old && fill encrypted-columns && "
          "kvctl encrypt -d converted --no-compact");
    read_store("plain", false);
    read_store("columns", false);
    read_store("backup", false);
    read_store("encrypted", true);
    read_store("converted", true);
    read_store("encrypted-columns", true);
}
