/*
 * A frozen directory; see the header for the contract. The openers of a file share one object.
 */
#include "engine/lsm/recovery/frozen_dir.h"

#include <string.h>

#include "system/base/error.h"
#include "system/base/pages.h"

typedef struct frozen_file {
    /* If base.ops is NULL, calls for this file go to the writer's real directory. */
    kvi_os_file base;
    kvi_os_file *held; /* the open live file; NULL: the file is a copy in memory */
    uint8_t *bytes;    /* the contents of a copy */
    size_t len;        /* length of `bytes` */
    uint64_t size; /* size of a file that was copied to memory; bytes past `len` read as zeros */
} frozen_file;

static frozen_file *file_of(kvi_os_file *file)
{
    return KVI_CONTAINER_OF(file, frozen_file, base);
}

static int file_size(kvi_os_file *file, uint64_t *bytes)
{
    const frozen_file *f = file_of(file);

    if (f->held)
        return f->held->ops->size(f->held, bytes);
    *bytes = f->size;
    return KV_OK;
}

static int file_close(kvi_os_file *file)
{
    (void)file;
    return KV_OK;
}

static int copy_read(kvi_os_file *file, uint64_t offset, void *buf, size_t len, size_t *got)
{
    const frozen_file *f = file_of(file);
    size_t stored = offset < f->len ? kvi_min_size(len, f->len - (size_t)offset) : 0;

    *got = offset < f->size ? (size_t)kvi_min_u64(len, f->size - offset) : 0;
    if (stored > 0)
        memcpy(buf, f->bytes + offset, stored);
    if (*got > stored)
        memset((uint8_t *)buf + stored, 0, *got - stored);
    return KV_OK;
}

static int held_read(kvi_os_file *file, uint64_t offset, void *buf, size_t len, size_t *got)
{
    kvi_os_file *held = file_of(file)->held;

    return held->ops->read(held, offset, buf, len, got);
}

static bool held_read_cached(kvi_os_file *file, uint64_t offset, void *buf, size_t len)
{
    kvi_os_file *held = file_of(file)->held;

    return held->ops->read_cached && held->ops->read_cached(held, offset, buf, len);
}

static void held_prefetch(kvi_os_file *file, uint64_t offset, size_t len)
{
    kvi_os_file *held = file_of(file)->held;

    if (held->ops->prefetch)
        held->ops->prefetch(held, offset, len);
}

/* Does nothing: kvi_lsm_frozen_dir_hold() has mapped the file already. Mapping it here would be
 * unsafe, because other threads may be using the file by now. */
static void held_map(kvi_os_file *file)
{
    (void)file;
}

static const uint8_t *held_bytes(kvi_os_file *file, uint64_t offset, size_t len)
{
    kvi_os_file *held = file_of(file)->held;

    return held->ops->mapping ? held->ops->mapping->bytes(held, offset, len) : NULL;
}

static const struct kvi_os_file_ops copy_ops = {
    .read = copy_read, .size = file_size, .close = file_close};
static const struct kvi_os_map_ops held_map_ops = {.map = held_map, .bytes = held_bytes};
static const struct kvi_os_file_ops held_ops = {
    .read = held_read,
    .size = file_size,
    .prefetch = held_prefetch,
    .close = file_close,
    .read_cached = held_read_cached,
    .mapping = &held_map_ops,
};

static void file_free(const kvi_lsm_frozen_dir *d, frozen_file *f)
{
    if (!f)
        return;
    if (f->held)
        (void)f->held->ops->close(f->held); /* read-only, so an error loses nothing */
    kvi_pages_free(d->mem, f->bytes, kvi_max_size(f->len, 1));
    kvi_mem_free(d->mem, f);
}

static kvi_lsm_frozen_dir *dir_of(kvi_os_dir *dir)
{
    return KVI_CONTAINER_OF(dir, kvi_lsm_frozen_dir, base);
}

static frozen_file *find(const kvi_lsm_frozen_dir *d, const char *name)
{
    uint64_t number = 0;
    enum kvi_file_name_kind kind = kvi_file_name_parse(name, &number);

    return kind <= KVI_FILE_NAME_IS_TABLE ? kvi_map_find(&d->files[kind], number) : NULL;
}

static int dir_open(kvi_os_dir *dir, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    const kvi_lsm_frozen_dir *d = dir_of(dir);
    frozen_file *f = find(d, name);

    KVI_ASSERT(how == KVI_OS_READ);
    if (!f)
        return kvi_error_set(KV_ENOENT, "cannot open %s: there is no such file", name);
    if (!f->base.ops)
        return d->live->ops->open(d->live, name, how, out);
    *out = &f->base;
    return KV_OK;
}

static int dir_stat(kvi_os_dir *dir, const char *name, kvi_os_entry *out)
{
    const kvi_lsm_frozen_dir *d = dir_of(dir);
    frozen_file *f = find(d, name);
    int err;

    *out = (kvi_os_entry){.type = KVI_OS_ABSENT};
    err = f ? d->live->ops->stat(d->live, name, out) : KV_OK;
    if (err || !f || !f->base.ops)
        return err;
    out->type = KVI_OS_REGULAR;
    return file_size(&f->base, &out->size);
}

static int dir_list(kvi_os_dir *dir, kvi_os_list_fn *fn, void *user)
{
    const kvi_lsm_frozen_dir *d = dir_of(dir);

    for (enum kvi_file_name_kind kind = 0; kind <= KVI_FILE_NAME_IS_TABLE; kind++)
        KVI_MAP_EACH(i, &d->files[kind]) {
            kvi_file_name name;

            kvi_dir_entry_name(&(kvi_dir_entry){kvi_map_at(&d->files[kind], i)->key, kind}, name);
            fn(user, name);
        }
    return KV_OK;
}

static int dir_close(kvi_os_dir *dir)
{
    kvi_lsm_frozen_dir *d = dir_of(dir);
    kvi_os_dir *live = d->live;

    for (size_t kind = 0; kind <= KVI_FILE_NAME_IS_TABLE; kind++) {
        KVI_MAP_EACH(i, &d->files[kind])
            file_free(d, kvi_map_at(&d->files[kind], i)->value);
        kvi_map_deinit(&d->files[kind]);
    }
    kvi_mem_free(d->mem, d);
    return live->ops->close(live);
}

static const struct kvi_os_dir_ops dir_ops = {
    .open = dir_open,
    .list = dir_list,
    .close = dir_close,
    .stat = dir_stat,
};

int kvi_lsm_frozen_dir_new(const kvi_mem *mem, kvi_os_dir *live, kvi_lsm_frozen_dir **out)
{
    kvi_lsm_frozen_dir *d = kvi_mem_alloc(mem, sizeof *d);

    if (!d)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to open the store");
    *d = (kvi_lsm_frozen_dir){.base = {&dir_ops}, .mem = mem, .live = live};
    for (size_t kind = 0; kind <= KVI_FILE_NAME_IS_TABLE; kind++)
        kvi_map_init(&d->files[kind], mem);
    *out = d;
    return KV_OK;
}

/** Adds or replaces a file. On success the directory owns the resources in `contents`. */
static int add(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, frozen_file contents)
{
    frozen_file *file = kvi_mem_alloc(d->mem, sizeof *file);
    int err;

    if (!file)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to open the store");
    *file = contents;
    file_free(d, kvi_map_remove(&d->files[f->kind], f->number));
    err = kvi_map_insert(&d->files[f->kind], f->number, file);
    if (err)
        kvi_mem_free(d->mem, file);
    return err;
}

int kvi_lsm_frozen_dir_put(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, size_t len, uint64_t size,
                           uint8_t **bytes)
{
    uint8_t *pages = kvi_pages_alloc(d->mem, kvi_max_size(len, 1), 0);
    int err;

    KVI_ASSERT(len <= size);
    if (!pages)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for the copy of a file", len);
    err = add(d, f, (frozen_file){.base = {&copy_ops}, .bytes = pages, .len = len, .size = size});
    if (err)
        kvi_pages_free(d->mem, pages, kvi_max_size(len, 1));
    else
        *bytes = pages;
    return err;
}

int kvi_lsm_frozen_dir_hold(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, bool map)
{
    kvi_file_name name;
    kvi_os_file *held;
    int err;

    if (kvi_map_find(&d->files[f->kind], f->number))
        return KV_OK;
    kvi_dir_entry_name(f, name);
    err = d->live->ops->open(d->live, name, KVI_OS_READ, &held);
    if (err)
        return err;
    if (map && held->ops->mapping)
        held->ops->mapping->map(held);
    err = add(d, f, (frozen_file){.base = {&held_ops}, .held = held});
    if (err)
        (void)held->ops->close(held);
    return err;
}

int kvi_lsm_frozen_dir_pass(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f)
{
    return add(d, f, (frozen_file){.base = {NULL}});
}

void kvi_lsm_frozen_dir_retain(kvi_lsm_frozen_dir *d, enum kvi_file_name_kind kind,
                               const kvi_dir_listing *listed, uint64_t least)
{
    KVI_MAP_EACH_BACK(i, &d->files[kind]) {
        const kvi_dir_entry f = {kvi_map_at(&d->files[kind], i)->key, kind};

        if (f.number < least || !kvi_dir_entries_have(listed->files, listed->count, &f))
            file_free(d, kvi_map_remove(&d->files[kind], f.number));
    }
}
