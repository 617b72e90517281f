/*
 * Fuzzes whole directories: changes bytes anywhere in the files of a store and corrects all
 * checksums, so that the changed contents are decoded.
 *
 *   input = edits…; edit = file u8, offset u16 little-endian, length u8, the new bytes
 *
 * The store opens, perhaps with a salvage, or returns an error. It can be verified, read, written,
 * flushed and compacted, and every call returns, with any code. There must be no crash and no leak,
 * every background task must end, and memory stays below that of the largest block plus a constant.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest_format.h"
#include "sim/engine/sample_store.h"
#include "support/reseal.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define FILES_MAX  64u
#define STEPS_MAX  2000u
#define JOBS_MAX   2000u
/* Limit of memory: a block of the largest size that a trailer can claim, both stored and unpacked,
 * and the usual memory of the store. */
#define MEMORY_MAX (2 * (size_t)KVI_SST_BLOCK_MAX + ((size_t)16 << 20))
#define KEYS_EVERY 5u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

typedef struct store_file {
    kvi_file_name name;
    enum kvi_file_name_kind kind;
    uint64_t number;
    kvi_buf bytes;
} store_file;

typedef struct store {
    kvt_sample fixture;
    store_file files[FILES_MAX];
    size_t count;
    uint8_t id[16];
} store;

static void must(int err)
{
    if (err)
        abort();
}

static void note_file(void *user, const char *name)
{
    store *s = user;
    store_file *f = &s->files[s->count++];

    KVI_ASSERT(s->count <= FILES_MAX);
    (void)snprintf(f->name, sizeof f->name, "%s", name);
    f->kind = kvi_file_name_parse(name, &f->number);
}

/** Returns the store that all inputs start from. It is made once. */
static store *the_store(void)
{
    static store s;

    if (s.count > 0)
        return &s;
    kvt_sample_init(&s.fixture, 1, false);
    s.fixture.plan.options.layout = KV_ORDERED;
    must(kvi_sim_fs_each_file(s.fixture.disk, KVT_STORE_PATH, note_file, &s));
    for (size_t i = 0; i < s.count; i++) {
        store_file *f = &s.files[i];

        kvi_buf_init(&f->bytes, kvt_machine_mem());
        must(kvi_sim_fs_file_bytes(s.fixture.disk, KVT_STORE_PATH, f->name, &f->bytes));
        if (f->kind == KVI_FILE_NAME_IS_CURRENT)
            memcpy(s.id, f->bytes.data + KVI_CURRENT_AT_STORE, sizeof s.id);
    }
    return &s;
}

/* --- edits -------------------------------------------------------------------------------- */

static void reseal(const store *s, const store_file *f, uint8_t *bytes)
{
    kvi_sst_env ctx = {.mem = kvt_machine_mem(), .store_seed = kvi_hash64(s->id, sizeof s->id, 0)};
    size_t len = f->bytes.len;

    switch (f->kind) {
    case KVI_FILE_NAME_IS_CURRENT:
        kvi_put_u64(bytes + len - 8, kvi_hash64(bytes, len - 8, 0));
        break;
    case KVI_FILE_NAME_IS_MANIFEST:
        kvt_reseal_journal(KVI_JOURNAL_MANIFEST, s->id, f->number, bytes, len);
        break;
    case KVI_FILE_NAME_IS_LOG:
        kvt_reseal_journal(KVI_JOURNAL_LOG, s->id, f->number, bytes, len);
        break;
    case KVI_FILE_NAME_IS_TABLE:
        kvt_reseal(&ctx, f->number, bytes, len, KVT_RESEAL_ALL);
        break;
    case KVI_FILE_NAME_OTHER:
    case KVI_FILE_NAME_IS_LOCK:
    case KVI_FILE_NAME_IS_TMP:
    case KVI_FILE_NAME_IS_NEW:
    case KVI_FILE_NAME_IS_KEPT:
        break;
    }
}

static void edit(const store *s, kvi_sim_fs *disk, const uint8_t *data, size_t size)
{
    uint8_t *changed[FILES_MAX] = {NULL};

    while (size > 4) {
        size_t i = data[0] % s->count, at = kvi_get_u16(data + 1), len = data[3];
        const kvi_buf *was = &s->files[i].bytes;

        data += 4;
        size -= 4;
        len = kvi_min_size(len, size);
        if (was->len > 0 && !changed[i]) {
            changed[i] = malloc(was->len);
            KVI_ASSERT(changed[i]);
            memcpy(changed[i], was->data, was->len);
        }
        if (at < was->len)
            memcpy(changed[i] + at, data, kvi_min_size(len, was->len - at));
        data += len;
        size -= len;
    }
    for (size_t i = 0; i < s->count; i++) {
        const store_file *f = &s->files[i];

        if (!changed[i])
            continue;
        reseal(s, f, changed[i]);
        must(kvi_sim_fs_patch(disk, KVT_STORE_PATH, f->name, 0, changed[i], f->bytes.len));
        free(changed[i]);
    }
}

/* --- use ---------------------------------------------------------------------------------- */

static void check_memory(const kvt_machine *m)
{
    KVI_ASSERT(atomic_load(&m->env.alloc.bytes) < MEMORY_MAX);
}

static void walk(kv *db)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    if (kv_iter_open(db, NULL, &it) != KV_OK)
        return;
    for (unsigned i = 0; i < STEPS_MAX && kv_iter_next(it, &e) == KV_OK; i++)
        KVI_ASSERT(e.key.len > 0);
    for (unsigned i = 0; i < STEPS_MAX && kv_iter_prev(it, &e) == KV_OK; i++)
        KVI_ASSERT(e.key.len > 0);
    kv_iter_close(it);
}

static void read_keys(const kvt_history *h, kv *db)
{
    kv_result r = KV_RESULT_INIT;

    for (size_t key = 0; key < h->key_count; key += KEYS_EVERY) {
        int err = kv_get(db, h->keys[key].data, h->keys[key].len, NULL, &r);

        KVI_ASSERT((err == KV_OK) == (r.count == 1));
    }
    kv_result_free(&r);
}

static void write_keys(const kvt_history *h, kv *db)
{
    for (size_t key = 0; key < h->key_count; key += 3)
        (void)kv_put(db, h->keys[key].data, h->keys[key].len, "value", 5, NULL, NULL);
    (void)kv_flush(db);
}

static void use(const store *s, kvt_machine *m)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    const kvt_history *h = &s->fixture.h;
    kv *other;

    (void)kv_verify(m->db, &report);
    check_memory(m);
    for (int round = 0; round < 2; round++) {
        walk(m->db);
        read_keys(h, m->db);
        check_memory(m);
        if (kv_space(m->db, KVT_SAMPLE_OTHER, NULL, &other) == KV_OK) {
            walk(other);
            read_keys(h, other);
            (void)kv_close(other);
        }
        write_keys(h, m->db);
        KVI_ASSERT(kvi_sim_exec_run_all(&m->env.exec, JOBS_MAX) < JOBS_MAX);
        check_memory(m);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const store *s = the_store();
    kvt_plan salvage = s->fixture.plan;
    kvi_sim_fs *disk;
    kvt_machine m;

    salvage.options.flags |= KV_SALVAGE;
    must(kvi_sim_fs_crash_copy(s->fixture.disk, KVI_SIM_KEEP, 1, &disk));
    edit(s, disk, data, size);
    kvt_machine_init_on(&m, &s->fixture.plan, 1, disk, s->fixture.now_ns);
    for (int life = 0; life < 2; life++) {
        int err = kvt_machine_open(&m);

        if (err == KV_ECORRUPT) {
            kvi_sim_env_restart(&m.env);
            m.plan = &salvage;
            err = kvt_machine_open(&m);
        }
        KVI_ASSERT(err != KV_EIO && err != KV_ENOENT);
        if (err)
            break;
        use(s, &m);
        (void)kvt_machine_close(&m);
        kvi_sim_env_restart(&m.env);
    }
    kvt_machine_deinit(&m);
    return 0;
}
