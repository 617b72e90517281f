/*
 * Listing the files of the directory; see dir_listing.h.
 */
#include "engine/manifest/dir_listing.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/sort.h"

typedef struct lister {
    kvi_buf *bytes;
    int result;
} lister;

static void note(void *user, const char *name)
{
    lister *l = user;
    kvi_dir_entry f = {0, KVI_FILE_NAME_OTHER};

    f.kind = kvi_file_name_parse(name, &f.number);
    if (l->result == KV_OK && f.kind != KVI_FILE_NAME_OTHER)
        l->result = kvi_buf_append(l->bytes, &f, sizeof f);
}

int kvi_dir_entry_cmp(const void *a, const void *b)
{
    const kvi_dir_entry *x = a, *y = b;

    if (x->kind != y->kind)
        return x->kind > y->kind ? 1 : -1;
    return (x->number > y->number) - (x->number < y->number);
}

bool kvi_dir_entries_have(const kvi_dir_entry *files, size_t count, const kvi_dir_entry *f)
{
    size_t low = 0, high = count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = kvi_dir_entry_cmp(&files[middle], f);

        if (order == 0)
            return true;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return false;
}

void kvi_dir_listing_init(kvi_dir_listing *l, const kvi_mem *mem)
{
    *l = (kvi_dir_listing){.highest = 0};
    kvi_buf_init(&l->bytes, mem);
}

int kvi_dir_listing_read(kvi_dir_listing *l, const kvi_mem *mem, kvi_os_dir *dir)
{
    lister found = {&l->bytes, KV_OK};
    int r;

    kvi_dir_listing_init(l, mem);
    r = dir->ops->list(dir, note, &found);
    if (r == KV_OK)
        r = found.result;
    if (r < 0) {
        kvi_buf_deinit(&l->bytes);
        return r;
    }
    kvi_dir_listing_sort(l);
    return KV_OK;
}

void kvi_dir_listing_sort(kvi_dir_listing *l)
{
    l->files = (const void *)l->bytes.data;
    l->count = l->bytes.len / sizeof *l->files;
    if (l->count > 0)
        kvi_sort(l->bytes.data, l->count, sizeof *l->files, kvi_dir_entry_cmp);
    for (size_t i = 0; i < l->count; i++)
        l->highest = kvi_max_u64(l->highest, l->files[i].number);
}

void kvi_dir_listing_free(kvi_dir_listing *l)
{
    kvi_buf_deinit(&l->bytes);
}

void kvi_dir_entry_name(const kvi_dir_entry *f, kvi_file_name out)
{
    switch (f->kind) {
    case KVI_FILE_NAME_IS_MANIFEST:
        kvi_file_name_manifest(out, f->number);
        return;
    case KVI_FILE_NAME_IS_LOG:
        kvi_file_name_log(out, f->number);
        return;
    case KVI_FILE_NAME_IS_TABLE:
        kvi_file_name_table(out, f->number);
        return;
    case KVI_FILE_NAME_IS_KEPT:
        kvi_file_name_kept(out, f->number);
        return;
    case KVI_FILE_NAME_IS_TMP:
        if (f->number > 0)
            kvi_file_name_log_tmp(out, f->number);
        else
            memcpy(out, KVI_FILE_NAME_CURRENT_TMP, sizeof KVI_FILE_NAME_CURRENT_TMP);
        return;
    case KVI_FILE_NAME_IS_NEW:
        if (f->number > 0)
            kvi_file_name_new(out, f->number);
        else
            memcpy(out, KVI_FILE_NAME_CURRENT_NEW, sizeof KVI_FILE_NAME_CURRENT_NEW);
        return;
    case KVI_FILE_NAME_IS_LOCK:
        memcpy(out, KVI_FILE_NAME_LOCK, sizeof KVI_FILE_NAME_LOCK);
        return;
    case KVI_FILE_NAME_IS_CURRENT:
        memcpy(out, KVI_FILE_NAME_CURRENT, sizeof KVI_FILE_NAME_CURRENT);
        return;
    case KVI_FILE_NAME_OTHER:
        break;
    }
    KVI_ASSERT(f->kind != KVI_FILE_NAME_OTHER);
}
