/*
 * See rot.h.
 */
#include "support/rot.h"

#include "engine/manifest/file_names.h"
#include "system/base/check.h"

void kvt_rot_flip(kvi_sim_fs *fs, const char *path, const char *name, uint64_t at)
{
    kvi_mem mem;
    kvi_buf bytes;
    int err;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&bytes, &mem);
    err = kvi_sim_fs_file_bytes(fs, path, name, &bytes);
    KVI_ASSERT(err == KV_OK && bytes.len > 0);
    at %= bytes.len;
    bytes.data[at] ^= 0x10;
    err = kvi_sim_fs_patch(fs, path, name, at, bytes.data + at, 1);
    KVI_ASSERT(err == KV_OK);
    kvi_buf_deinit(&bytes);
}

static void find_first(void *user, const char *name)
{
    uint64_t number, *first = user;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE && number < *first)
        *first = number;
}

void kvt_rot_first(kvi_sim_fs *fs, const char *path, uint64_t at)
{
    uint64_t first = UINT64_MAX;
    kvi_file_name name;
    int err = kvi_sim_fs_each_file(fs, path, find_first, &first);

    KVI_ASSERT(err == KV_OK && first < UINT64_MAX);
    kvi_file_name_table(name, first);
    kvt_rot_flip(fs, path, name, at);
}

/* One of the names so far, each with the same probability. */
typedef struct choice {
    kvt_rng *rng;
    uint64_t count;
    kvi_file_name name;
} choice;

static void consider(void *user, const char *name)
{
    choice *c = user;
    uint64_t number;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE &&
        kvt_rng_below(c->rng, ++c->count) == 0)
        kvi_file_name_table(c->name, number);
}

bool kvt_rot_any(kvi_sim_fs *fs, const char *path, kvt_rng *rng)
{
    choice c = {.rng = rng};
    int err = kvi_sim_fs_each_file(fs, path, consider, &c);

    KVI_ASSERT(err == KV_OK);
    if (c.count > 0)
        kvt_rot_flip(fs, path, c.name, kvt_rng_next(rng));
    return c.count > 0;
}
