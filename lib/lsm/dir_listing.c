/*
 * Listing the files of the directory; see dir_listing.h.
 */
#include "lsm/dir_listing.h"

#include <string.h>

#include "base/check.h"
#include "lsm/sort.h"

typedef struct lister {
    kvi_buf *bytes;
    int result;
} lister;

static void note(void *user, const char *name)
{
    lister *l = user;
    kvi_lsm_dir_entry f = {0, KVI_LSM_NAME_OTHER};

    f.kind = kvi_lsm_name_parse(name, &f.number);
    if (l->result == KV_OK && f.kind != KVI_LSM_NAME_OTHER)
        l->result = kvi_buf_append(l->bytes, &f, sizeof f);
}

int kvi_lsm_dir_entry_cmp(const void *a, const void *b)
{
    const kvi_lsm_dir_entry *x = a, *y = b;

    if (x->kind != y->kind)
        return x->kind > y->kind ? 1 : -1;
    return (x->number > y->number) - (x->number < y->number);
}

bool kvi_lsm_dir_entries_have(const kvi_lsm_dir_entry *files, size_t count,
                              const kvi_lsm_dir_entry *f)
{
    size_t low = 0, high = count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = kvi_lsm_dir_entry_cmp(&files[middle], f);

        if (order == 0)
            return true;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return false;
}

void kvi_lsm_dir_listing_init(kvi_lsm_dir_listing *l, const kvi_mem *mem)
{
    *l = (kvi_lsm_dir_listing){.highest = 0};
    kvi_buf_init(&l->bytes, mem);
}

int kvi_lsm_dir_listing_read(kvi_lsm_dir_listing *l, const kvi_mem *mem, kvi_os_dir *dir)
{
    lister found = {&l->bytes, KV_OK};
    int r;

    kvi_lsm_dir_listing_init(l, mem);
    r = dir->ops->list(dir, note, &found);
    if (r == KV_OK)
        r = found.result;
    if (r < 0) {
        kvi_buf_deinit(&l->bytes);
        return r;
    }
    kvi_lsm_dir_listing_sort(l);
    return KV_OK;
}

void kvi_lsm_dir_listing_sort(kvi_lsm_dir_listing *l)
{
    l->files = (const void *)l->bytes.data;
    l->count = l->bytes.len / sizeof *l->files;
    if (l->count > 0)
        kvi_lsm_sort(l->bytes.data, l->count, sizeof *l->files, kvi_lsm_dir_entry_cmp);
    for (size_t i = 0; i < l->count; i++)
        l->highest = kvi_max_u64(l->highest, l->files[i].number);
}

void kvi_lsm_dir_listing_free(kvi_lsm_dir_listing *l)
{
    kvi_buf_deinit(&l->bytes);
}

void kvi_lsm_dir_entry_name(const kvi_lsm_dir_entry *f, kvi_lsm_name out)
{
    switch (f->kind) {
    case KVI_LSM_NAME_IS_MANIFEST:
        kvi_lsm_name_manifest(out, f->number);
        return;
    case KVI_LSM_NAME_IS_LOG:
        kvi_lsm_name_log(out, f->number);
        return;
    case KVI_LSM_NAME_IS_TABLE:
        kvi_lsm_name_table(out, f->number);
        return;
    case KVI_LSM_NAME_IS_KEPT:
        kvi_lsm_name_kept(out, f->number);
        return;
    case KVI_LSM_NAME_IS_TMP:
        if (f->number > 0)
            kvi_lsm_name_log_tmp(out, f->number);
        else
            memcpy(out, KVI_LSM_NAME_CURRENT_TMP, sizeof KVI_LSM_NAME_CURRENT_TMP);
        return;
    case KVI_LSM_NAME_IS_NEW:
        if (f->number > 0)
            kvi_lsm_name_new(out, f->number);
        else
            memcpy(out, KVI_LSM_NAME_CURRENT_NEW, sizeof KVI_LSM_NAME_CURRENT_NEW);
        return;
    case KVI_LSM_NAME_IS_LOCK:
        memcpy(out, KVI_LSM_NAME_LOCK, sizeof KVI_LSM_NAME_LOCK);
        return;
    case KVI_LSM_NAME_IS_CURRENT:
        memcpy(out, KVI_LSM_NAME_CURRENT, sizeof KVI_LSM_NAME_CURRENT);
        return;
    case KVI_LSM_NAME_OTHER:
        break;
    }
    KVI_ASSERT(f->kind != KVI_LSM_NAME_OTHER);
}
