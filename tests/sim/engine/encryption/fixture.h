/*
 * A store on a simulated machine that a test opens with keys of its choice. All its keys and values
 * contain MARK, which must never be in the event log of an encrypted store.
 */
#ifndef KVT_ENCRYPTION_FIXTURE_H
#define KVT_ENCRYPTION_FIXTURE_H

#include "engine/crypt/cipher.h"
#include "engine/manifest/file_names.h"
#include "sim/engine/machine.h"
#include "support/check.h"
#include "support/skip.h"

#define KEY_A     "the first store key"
#define KEY_B     "the second store key"
#define MARK      "confidential"
#define FILES_MAX 256u

typedef struct vault {
    kvt_plan plan;
    kvt_machine m;
    unsigned count; /* of the keys that were put */
    kvi_file_name names[FILES_MAX];
    size_t files; /* in names */
    kvi_buf bytes;
    unsigned warnings; /* in the event log */
} vault;

static inline void vault_check_line(void *user, int level, const char *line)
{
    ((vault *)user)->warnings += level == KV_LOG_WARN;
    cr_assert(!((vault *)user)->plan.options.store_key.data || !strstr(line, MARK), "%s", line);
}

/** Starts with this disk, which it takes over. The disk has the store of `of`, unless NULL. */
static inline void vault_begin_on(vault *v, const vault *of, kvi_sim_fs *disk)
{
    *v = (vault){.plan.options = KV_OPTIONS_INIT, .count = of ? of->count : 0};
    v->plan.options.compression = KV_COMPRESS_NONE;
    v->plan.shape.memtable_bytes = v->plan.shape.segment_bytes = 32 << 10;
    v->plan.shape.level0_compact = 40;
    kvt_machine_init_on(&v->m, &v->plan, of ? 2 : 1, disk, 0);
    v->m.env.os.log = vault_check_line;
    v->m.env.os.log_user = v;
    kvi_buf_init(&v->bytes, kvt_machine_mem());
}

/** Starts with a copy of the closed store `of`, or with an empty disk if that is NULL. */
static inline void vault_begin(vault *v, const vault *of)
{
    kvi_sim_fs *disk;

    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    OK(of ? kvi_sim_fs_crash_copy(of->m.env.fs, KVI_SIM_KEEP, 1, &disk)
          : kvi_sim_fs_new(kvt_machine_mem(), 1, &disk));
    vault_begin_on(v, of, disk);
}

static inline void vault_close(vault *v)
{
    OK(kvt_machine_close(&v->m));
}

static inline void vault_end(vault *v)
{
    vault_close(v);
    kvt_machine_deinit(&v->m);
    kvi_buf_deinit(&v->bytes);
}

static inline uint64_t vault_hash(vault *v)
{
    uint64_t hash;

    OK(kvi_sim_fs_hash(v->m.env.fs, &hash));
    return hash;
}

/** Closes the store, and opens it. Requires that a refusal, or a reader, changes nothing. */
static inline int vault_open(vault *v, const char *key, const char *old_key, uint32_t flags)
{
    uint64_t before;
    int err;

    vault_close(v);
    before = vault_hash(v);
    v->plan.options.store_key = kvi_slice_of(key, key ? strlen(key) : 0);
    v->plan.options.old_store_key = kvi_slice_of(old_key, old_key ? strlen(old_key) : 0);
    v->plan.options.flags = flags;
    err = kvt_machine_open(&v->m);
    if (err == KV_EKEY || err == KV_ECORRUPT || err == KV_EBUSY ||
        flags & (KV_READ_ONLY | KV_FROZEN))
        cr_assert_eq(vault_hash(v), before, "the open has changed the disk");
    return err;
}

/** Puts more keys, each with itself as its value. */
static inline void vault_put(vault *v, unsigned more)
{
    for (char key[32]; more > 0; more--) {
        size_t len = (size_t)snprintf(key, sizeof key, MARK "%u", v->count++);

        OK(kv_put(v->m.db, key, len, key, len, NULL, NULL));
    }
}

/** Adds a table, and a few keys that are only in the log. */
static inline void vault_fill(vault *v)
{
    vault_put(v, 150);
    OK(kv_flush(v->m.db));
    vault_put(v, 3);
}

/** Returns how many gets fail with err. All others must return the right value. */
static inline unsigned vault_read(vault *v, int err)
{
    kv_result r = KV_RESULT_INIT;
    unsigned failed = 0;

    for (unsigned i = 0; i < v->count; i++) {
        char key[32];
        size_t len = (size_t)snprintf(key, sizeof key, MARK "%u", i);
        int got = kv_get(v->m.db, key, len, NULL, &r);

        failed += got != KV_OK;
        cr_assert(got ? got == err && !strstr(kv_error_detail(), MARK)
                      : r.values[0].len == len && memcmp(r.values[0].data, key, len) == 0,
                  "%s: %d: %s", key, got, kv_error_detail());
    }
    kv_result_free(&r);
    return failed;
}

static inline void vault_note_name(void *user, const char *name)
{
    vault *v = user;

    cr_assert_lt(v->files, FILES_MAX);
    (void)snprintf(v->names[v->files++], sizeof v->names[0], "%s", name);
}

static inline void vault_list(vault *v)
{
    v->files = 0;
    OK(kvi_sim_fs_each_file(v->m.env.fs, KVT_STORE_PATH, vault_note_name, v));
}

/** Reads the first file whose name contains part into v->bytes, and returns its name. */
static inline const char *vault_load(vault *v, const char *part)
{
    size_t i = 0;

    vault_list(v);
    while (i < v->files && !strstr(v->names[i], part))
        i++;
    cr_assert_lt(i, v->files, "there is no %s", part);
    OK(kvi_sim_fs_file_bytes(v->m.env.fs, KVT_STORE_PATH, v->names[i], &v->bytes));
    return v->names[i];
}

static inline void vault_store(vault *v, const char *name, const kvi_buf *bytes)
{
    OK(kvi_sim_fs_put_file(v->m.env.fs, KVT_STORE_PATH, name, bytes->data, bytes->len));
}

static inline void vault_remove(vault *v, const char *part)
{
    OK(kvi_sim_fs_remove_file(v->m.env.fs, KVT_STORE_PATH, vault_load(v, part)));
}

/** Returns whether a file has these bytes. */
static inline bool vault_shows(vault *v, const void *bytes, size_t len)
{
    vault_list(v);
    for (size_t i = 0; i < v->files; i++) {
        OK(kvi_sim_fs_file_bytes(v->m.env.fs, KVT_STORE_PATH, v->names[i], &v->bytes));
        for (size_t at = 0; at + len <= v->bytes.len; at++)
            if (memcmp(v->bytes.data + at, bytes, len) == 0)
                return true;
    }
    return false;
}

#endif
