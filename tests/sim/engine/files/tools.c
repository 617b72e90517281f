/*
 * See tools.h.
 */
#include "sim/engine/files/tools.h"

#include <stdio.h>
#include <string.h>

#include "sim/engine/machine.h"
#include "support/check.h"

static void note_file(void *user, const char *name)
{
    kvt_files *files = user;
    kvt_file *f = &files->at[files->count];

    cr_assert_lt(files->count, KVT_FILES_MAX);
    (void)snprintf(f->name, sizeof f->name, "%s", name);
    f->number = 0;
    f->kind = kvi_file_name_parse(name, &f->number);
    files->count += f->kind != KVI_FILE_NAME_IS_LOCK;
}

void kvt_files_read(kvt_files *out, kvi_sim_fs *disk, const char *path)
{
    kvt_files_free(out);
    OK(kvi_sim_fs_each_file(disk, path, note_file, out));
    for (kvt_file *f = out->at; f < out->at + out->count; f++) {
        kvi_buf_init(&f->bytes, kvt_machine_mem());
        OK(kvi_sim_fs_file_bytes(disk, path, f->name, &f->bytes));
    }
}

void kvt_files_free(kvt_files *files)
{
    while (files->count > 0)
        kvi_buf_deinit(&files->at[--files->count].bytes);
}

const kvt_file *kvt_files_find(const kvt_files *files, const char *name)
{
    for (const kvt_file *f = files->at; f < files->at + files->count; f++)
        if (strcmp(f->name, name) == 0)
            return f;
    return NULL;
}

bool kvt_file_equals(const kvt_file *a, const kvt_file *b)
{
    return a && b && kvi_slice_eq(kvi_buf_slice(&a->bytes), kvi_buf_slice(&b->bytes));
}

const char *kvt_files_difference(const kvt_files *a, const kvt_files *b)
{
    for (const kvt_file *f = a->at; f < a->at + a->count; f++)
        if (!kvt_file_equals(f, kvt_files_find(b, f->name)))
            return f->name;
    return NULL;
}

static kvi_os_dir *open_dir(kvi_sim_fs *disk, const char *path)
{
    kvi_os_fs *fs = kvi_sim_fs_os(disk);
    kvi_os_dir *dir;

    OK(fs->ops->open_dir(fs, path, false, &(bool){false}, &dir));
    return dir;
}

static void write_range(kvi_sim_fs *disk, const char *path, const kvt_file *f, size_t from,
                        size_t to, enum kvi_os_open how)
{
    kvi_os_dir *dir = open_dir(disk, path);
    kvi_os_file *file;

    if (dir->ops->open(dir, f->name, how, &file) == KV_OK) {
        if (from < to)
            OK(file->ops->write(file, from, f->bytes.data + from, to - from));
        OK(file->ops->close(file));
    }
    OK(dir->ops->close(dir));
}

void kvt_tool_copy(kvi_sim_fs *disk, const char *path, const kvt_file *f, size_t len, bool in_place)
{
    in_place = in_place && kvi_sim_fs_truncate(disk, path, f->name, 0) == KV_OK;
    if (!in_place)
        kvt_tool_remove(disk, path, f->name);
    write_range(disk, path, f, 0, len, in_place ? KVI_OS_WRITE : KVI_OS_CREATE);
}

void kvt_tool_resume(kvi_sim_fs *disk, const char *path, const kvt_file *f, size_t from)
{
    write_range(disk, path, f, from, f->bytes.len, KVI_OS_WRITE);
}

void kvt_tool_remove(kvi_sim_fs *disk, const char *path, const char *name)
{
    kvi_os_dir *dir = open_dir(disk, path);

    kvi_os_dir_unlink_quietly(dir, name);
    OK(dir->ops->close(dir));
}

void kvt_tool_link_all(kvi_sim_fs *disk, const char *from, const char *to)
{
    static kvt_files files;
    kvi_os_dir *source = open_dir(disk, from), *target;

    OK(kvi_sim_fs_make_dir(disk, to));
    target = open_dir(disk, to);
    kvt_files_read(&files, disk, from);
    for (size_t i = 0; i < files.count; i++)
        OK(source->ops->link(source, files.at[i].name, target));
    if (kvi_os_dir_lookup(source, KVI_FILE_NAME_LOCK) == KV_OK)
        OK(source->ops->link(source, KVI_FILE_NAME_LOCK, target));
    kvt_files_free(&files);
    OK(source->ops->close(source));
    OK(target->ops->close(target));
}
